/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the certificates and credentials that the leafnodes block names. */
#include "node_internal.h"

static enum err remote_check_subjects(const struct conf_strings *list, const char *key, struct buf *why)
{
	for (size_t i = 0; i < list->count; i++) {
		if (subject_is_valid(slice_of_str(list->at[i]))) continue;
		buf_printf(why, "leafnodes.remotes[].%s: expected subjects, found \"%.60s\"", key, list->at[i]);
		return ERR_INVALID;
	}
	return OK;
}

static enum err remote_files_read(
	struct io *io, const struct conf_leaf_remote *c, struct leaf_remote_files *out, struct buf *why)
{
	enum err e = c->credentials ? node_read_file(io, c->credentials, &out->credentials) : OK;
	if (e != OK) buf_printf(why, "leafnodes.remotes[].credentials: %s: %s", c->credentials, err_text(e));
	return e;
}

static enum err remote_tls_read(
	struct io *io, const struct conf_leaf_remote *c, struct tls_context **out, struct buf *why)
{
	struct conf_tls tls = c->tls;
	tls.verify = !c->is_insecure;
	return settings_tls(io, &tls, "leafnodes.remotes[].tls", out, why);
}

static uint64_t file_hash(struct io *io, const char *path, uint64_t seed)
{
	struct buf text = { 0 };
	uint64_t hash =
		path && node_read_file(io, path, &text) == OK && text.n ? hash_bytes(text.p, text.n, seed) : seed;
	if (text.p) explicit_bzero(text.p, text.n);
	buf_deinit(&text);
	return hash;
}

/* A context may hold the system's authorities, which are too large to parse for each attempt to connect. */
static uint64_t tls_files_hash(struct io *io, const struct conf_tls *c)
{
	uint64_t hash = file_hash(io, c->ca_file, file_hash(io, c->key_file, file_hash(io, c->cert_file, 0)));
	hash = file_hash(io, c->crl_file, hash);
	for (size_t i = 0; i < c->certs.count; i++) hash = file_hash(io, c->certs.at[i], hash);
	return hash;
}

void leaf_remote_read(struct io *io, const struct conf_leaf_remote *c, struct leaf_remote_files *out, struct buf *why)
{
	if (remote_files_read(io, c, out, why) != OK) buf_deinit(&out->credentials);
	uint64_t hash = tls_files_hash(io, &c->tls);
	if (hash == out->tls_hash) return;
	struct buf tls_why = { 0 };
	if (remote_tls_read(io, c, &out->tls, &tls_why) == OK) out->tls_hash = hash;
	if (tls_why.n) buf_printf(why, "%s%s", why->n ? "; " : "", buf_str(&tls_why));
	buf_deinit(&tls_why);
}

enum err leaf_files_read(struct io *io, const struct conf_leaf *c, struct leaf_files *out, struct buf *why)
{
	struct tls_context *plain =
		NULL; /* shared by the remotes without a tls map: the system's authorities are large */
	*out = (struct leaf_files) { .remotes = mem_zalloc((c->remote_count + 1) * sizeof *out->remotes),
		.remote_count = c->remote_count };
	enum err e = settings_tls(io, &c->tls, "leafnodes.tls", &out->tls, why);
	for (size_t i = 0; e == OK && i < c->remote_count; i++) {
		const struct conf_leaf_remote *remote = &c->remotes[i];
		struct leaf_remote_files *files = &out->remotes[i];
		if (plain && !remote->has_tls)
			files->tls = tls_context_ref(plain);
		else
			e = remote_tls_read(io, remote, &files->tls, why);
		if (!remote->has_tls) plain = files->tls;
		if (e == OK) e = remote_check_subjects(&remote->deny_imports, "deny_imports", why);
		if (e == OK) e = remote_check_subjects(&remote->deny_exports, "deny_exports", why);
		if (e == OK && !remote->is_disabled) e = remote_files_read(io, remote, files, why);
	}
	if (e != OK) leaf_files_deinit(out);
	return e;
}
