/* SPDX-License-Identifier: Apache-2.0 */
/* The TLS contexts of links that run in the server. The links of one connector share theirs. */
#include "connector_internal.h"
#include "thebes/tls_client.h"

struct link_tls {
	struct list link;       /* in connectors.contexts */
	struct connectors *all; /* borrowed */
	unsigned refs;          /* links, and the job */
	struct buf ca, cert, key;
	struct io_job job;
	bool is_loading;             /* the job uses the fields below */
	struct tls_context *context; /* shared (ref); NULL after a failure */
	struct buf why;
};

struct tls_options connector_tls_options(const struct connector_definition *d)
{
	return (struct tls_options) { .ca = slice_of_str(d->tls_ca),
		.cert = slice_of_str(d->tls_cert),
		.key = slice_of_str(d->tls_key),
		.verify = true,
		.is_client = true };
}

static void link_tls_unref(struct link_tls *t)
{
	struct buf *owned[] = { &t->ca, &t->cert, &t->key, &t->why };
	if (--t->refs > 0) return;
	list_remove(&t->link);
	tls_context_unref(t->context);
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	mem_free(t);
}

static void link_tls_load(struct io_job *job)
{
	struct link_tls *t = CONTAINER_OF(job, struct link_tls, job);
	const struct tls_identity own = { buf_slice(&t->cert), buf_slice(&t->key) };
	t->context = tls_client_context_new(buf_slice(&t->ca), &own, &t->why);
}

static void link_tls_load_done(struct io_job *job)
{
	struct link_tls *t = CONTAINER_OF(job, struct link_tls, job);
	t->is_loading = false;
	LIST_EACH (at, &t->all->links) {
		struct link *l = CONTAINER_OF(at, struct link, link_by_all);
		if (l->shared_tls == t) link_schedule(l);
	}
	link_tls_unref(t);
}

static struct link_tls *link_tls_find(struct connectors *all, const struct tls_options *options)
{
	LIST_EACH (at, &all->contexts) {
		struct link_tls *t = CONTAINER_OF(at, struct link_tls, link);
		if (slice_eq(buf_slice(&t->ca), options->ca) && slice_eq(buf_slice(&t->cert), options->cert) &&
			slice_eq(buf_slice(&t->key), options->key) && (t->is_loading || t->context))
			return t;
	}
	struct link_tls *t = NEW(struct link_tls);
	*t = (struct link_tls) {
		.all = all, .refs = 1, .job = { .run = link_tls_load, .done = link_tls_load_done }, .is_loading = true
	};
	buf_append_slice(&t->ca, options->ca);
	buf_append_slice(&t->cert, options->cert);
	buf_append_slice(&t->key, options->key);
	list_push_back(&all->contexts, &t->link);
	io_job_submit(all->parts.net->io, IO_POOL_CPU, &t->job);
	return t;
}

bool link_tls_get(struct link *l, struct buf *why)
{
	if (!l->shared_tls) {
		const struct tls_options options = connector_tls_options(&l->definition);
		l->shared_tls = link_tls_find(l->all, &options);
		l->shared_tls->refs++;
	}
	if (l->shared_tls->is_loading) return false;
	l->tls = l->shared_tls->context;
	if (l->tls) return true;
	buf_printf(why, "the certificates cannot be loaded: %s", buf_str(&l->shared_tls->why));
	link_tls_release(l);
	return true;
}

void link_tls_release(struct link *l)
{
	if (l->shared_tls) link_tls_unref(l->shared_tls);
	l->shared_tls = NULL;
	l->tls = NULL;
}
