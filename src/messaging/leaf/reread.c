/* SPDX-License-Identifier: Apache-2.0 */
/* reread — reads the credentials and certificates of a remote again, because they may be renewed without a reload. The
 * attempt to connect does not wait for it: if the files are slower than the other server, the next attempt has them. */
#include "leaf_internal.h"

struct leaf_reread {
	struct io_job job;
	struct leafs *leafs;        /* borrowed */
	struct leaf_remote *remote; /* borrowed; NULL: the result is not needed any more */
	leaf_remote_read_fn *read;
	struct conf_leaf_remote conf; /* the settings for files only; in `arena`, as a reload frees the original */
	struct arena arena;
	struct leaf_remote_files files;
	struct buf why;
};

static const char *reread_copy_text(struct arena *a, const char *text)
{
	if (!text) return NULL;
	size_t bytes = strlen(text) + 1;
	return memcpy(arena_alloc(a, bytes), text, bytes);
}

static struct conf_strings reread_copy_texts(struct arena *a, struct conf_strings list)
{
	if (list.count == 0) return (struct conf_strings) { 0 };
	const char **at = (const char **)arena_alloc(a, list.count * sizeof *at);
	for (size_t i = 0; i < list.count; i++) at[i] = reread_copy_text(a, list.at[i]);
	list.at = at;
	return list;
}

static void reread_copy_conf(struct leaf_reread *j, const struct conf_leaf_remote *from)
{
	struct conf_tls *tls = &j->conf.tls;
	j->conf = (struct conf_leaf_remote) { .credentials = reread_copy_text(&j->arena, from->credentials),
		.tls = from->tls,
		.has_tls = from->has_tls,
		.is_insecure = from->is_insecure };
	const char **texts[] = { &tls->cert_file, &tls->key_file, &tls->ca_file, &tls->crl_file, &tls->min_version };
	struct conf_strings *lists[] = { &tls->certs, &tls->cipher_suites, &tls->curve_preferences,
		&tls->pinned_certs };
	for (size_t i = 0; i < COUNT_OF(texts); i++) *texts[i] = reread_copy_text(&j->arena, *texts[i]);
	for (size_t i = 0; i < COUNT_OF(lists); i++) *lists[i] = reread_copy_texts(&j->arena, *lists[i]);
}

static void reread_run(struct io_job *job)
{
	struct leaf_reread *j = CONTAINER_OF(job, struct leaf_reread, job);
	j->read(job->io, &j->conf, &j->files, &j->why);
}

/* Exchanges the remote's files for those that were read. */
static void reread_apply(struct leaf_reread *j)
{
	struct leaf_remote *r = j->remote;
	const struct leaf_remote_files old = *r->files;
	if (j->files.credentials.n) {
		r->files->credentials = j->files.credentials;
		j->files.credentials = old.credentials;
	}
	if (j->files.tls) {
		r->files->tls = j->files.tls;
		r->files->tls_hash = j->files.tls_hash;
		j->files.tls = old.tls;
	}
	if (j->why.n && !r->has_unreadable_file)
		diag_line(j->leafs->diag, DIAG_WARN, "%s; the remote uses what was read before", buf_str(&j->why));
	r->has_unreadable_file = j->why.n > 0;
	r->reread = NULL;
}

static void reread_done(struct io_job *job)
{
	struct leaf_reread *j = CONTAINER_OF(job, struct leaf_reread, job);
	if (j->remote) reread_apply(j);
	j->leafs->reread_count--;
	leaf_remote_files_deinit(&j->files);
	buf_deinit(&j->why);
	arena_deinit(&j->arena);
	mem_free(j);
}

void reread_start(struct leaf_remote *r)
{
	struct leafs *s = r->leafs;
	if (r->reread || r->link_ops || !s->host.read_remote || (!r->conf->credentials && !r->conf->has_tls)) return;
	struct leaf_reread *j = r->reread = NEW(struct leaf_reread);
	*j = (struct leaf_reread) { .job = { .run = reread_run, .done = reread_done },
		.leafs = s,
		.remote = r,
		.read = s->host.read_remote,
		.files.tls_hash = r->files->tls_hash };
	arena_init(&j->arena, 0);
	reread_copy_conf(j, r->conf);
	s->reread_count++;
	io_job_submit(s->io, IO_POOL_DISK, &j->job);
}

void reread_abandon(struct leaf_remote *r)
{
	if (r->reread) r->reread->remote = NULL;
	r->reread = NULL;
}
