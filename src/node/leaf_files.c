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
		struct conf_tls tls = remote->tls;
		tls.verify = !remote->is_insecure;
		if (plain && !remote->has_tls)
			files->tls = tls_context_ref(plain);
		else
			e = settings_tls(io, &tls, "leafnodes.remotes[].tls", &files->tls, why);
		if (!remote->has_tls) plain = files->tls;
		if (e == OK) e = remote_check_subjects(&remote->deny_imports, "deny_imports", why);
		if (e == OK) e = remote_check_subjects(&remote->deny_exports, "deny_exports", why);
		if (e == OK && !remote->is_disabled) e = remote_files_read(io, remote, files, why);
	}
	if (e != OK) leaf_files_deinit(out);
	return e;
}
