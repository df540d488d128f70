/* SPDX-License-Identifier: Apache-2.0 */
/* Resolves names on a worker, and connects to one address after the other. A cancelled operation lives on until its job
 * or stream has ended; net.dial_count includes it. */
#include "thebes/dial.h"

#include <stdio.h>

/* ---- lookups ---- */

struct net_lookup {
	struct net *net;     /* borrowed */
	net_lookup_fn *done; /* NULL: cancelled */
	void *arg;
	struct io_job job;
	struct io_task task; /* instead of the job, for a numeric address */
	char *host;          /* owned */
	uint16_t port;
	enum err error;
	struct io_addr addrs[NET_ADDRS_MAX];
	unsigned count;
};

bool net_host_is_numeric(const char *host) { return strchr(host, ':') || strspn(host, "0123456789.") == strlen(host); }

static void lookup_finish(struct net_lookup *l)
{
	if (l->error == OK && l->count == 0) l->error = ERR_RESOLVE;
	if (l->done) l->done(l->arg, l->error, l->addrs, l->error == OK ? l->count : 0);
	l->net->dial_count--;
	mem_free(l->host);
	mem_free(l);
}

static void lookup_run(struct io_job *j)
{
	struct net_lookup *l = CONTAINER_OF(j, struct net_lookup, job);
	l->error = l->net->resolve(l->net->resolve_arg, l->host, l->port, l->addrs, NET_ADDRS_MAX, &l->count);
}

static void lookup_job_done(struct io_job *j) { lookup_finish(CONTAINER_OF(j, struct net_lookup, job)); }
static void lookup_on_task(struct io_task *t) { lookup_finish(CONTAINER_OF(t, struct net_lookup, task)); }

struct net_lookup *net_lookup(struct net *n, const char *host, uint16_t port, net_lookup_fn *done, void *arg)
{
	struct net_lookup *l = NEW(struct net_lookup);
	*l = (struct net_lookup) { .net = n, .done = done, .arg = arg, .host = mem_strdup(host), .port = port };
	n->dial_count++;
	if (n->resolve && !net_host_is_numeric(host)) {
		l->job = (struct io_job) { .run = lookup_run, .done = lookup_job_done };
		io_job_submit(n->io, IO_POOL_NAMES, &l->job);
		return l;
	}
	l->addrs[0].port = port;
	l->count = (size_t)snprintf(l->addrs[0].host, sizeof l->addrs[0].host, "%s", host) < sizeof l->addrs[0].host;
	l->task.run = lookup_on_task;
	io_defer(n->io, &l->task);
	return l;
}

void net_lookup_cancel(struct net_lookup *l) { l->done = NULL; }

/* ---- connecting ---- */

struct net_dial {
	struct net *net;   /* borrowed */
	net_dial_fn *done; /* NULL: cancelled */
	void *arg;
	bool is_trusted;
	uint64_t attempt_ns;
	struct net_lookup *lookup; /* borrowed while it runs */
	struct io_stream *stream;  /* owned: the current attempt, until it has connected or is closed */
	struct io_timer timer;     /* ends the attempt */
	enum err error;            /* of the last attempt */
	struct io_addr addrs[NET_ADDRS_MAX];
	unsigned count, next;
};

static void dial_try_next(struct net_dial *d);

static void dial_finish(struct net_dial *d, enum err e, struct io_stream *s)
{
	io_timer_stop(d->net->io, &d->timer);
	if (d->done) d->done(d->arg, e, s);
	d->net->dial_count--;
	mem_free(d);
}

static void dial_end_attempt(struct net_dial *d, enum err why)
{
	d->error = why;
	io_timer_stop(d->net->io, &d->timer);
	io_stream_close(d->stream);
}

static void dial_timed_out(struct io_timer *t)
{
	dial_end_attempt(CONTAINER_OF(t, struct net_dial, timer), ERR_TIMEOUT);
}

/* The stream has another owner before it reads. */
static void dial_on_read(void *owner, const uint8_t *p, size_t n)
{
	(void)owner;
	(void)p;
	(void)n;
	UNREACHABLE();
}

/* A connected stream outlives its dial, whose pointer is then replaced by NULL. */
static void dial_on_end(void *owner, enum err why)
{
	if (owner) dial_end_attempt(owner, why);
}

static void dial_on_close(void *owner)
{
	struct net_dial *d = owner;
	if (!d) return;
	d->stream = NULL;
	dial_try_next(d);
}

static void dial_on_connect(void *owner, enum err e);

static const struct io_stream_ops dial_ops = {
	.on_connect = dial_on_connect,
	.on_read = dial_on_read,
	.on_end = dial_on_end,
	.on_close = dial_on_close,
};

static void dial_on_connect(void *owner, enum err e)
{
	struct net_dial *d = owner;
	if (e != OK || !d->done) {
		dial_end_attempt(d, e);
		return;
	}
	io_stream_own(d->stream, &dial_ops, NULL);
	dial_finish(d, OK, d->stream);
}

static void dial_try_next(struct net_dial *d)
{
	ASSERT(!d->stream && !d->lookup);
	while (d->done && d->next < d->count) {
		const struct io_addr *a = &d->addrs[d->next++];
		if (!d->is_trusted && !net_is_allowed(&d->net->outbound, a->host)) continue;
		d->error = io_connect(d->net->io, a->host, a->port, &dial_ops, d, &d->stream);
		if (d->error != OK) continue;
		if (d->attempt_ns) io_timer_start(d->net->io, &d->timer, d->attempt_ns);
		return;
	}
	dial_finish(d, d->error, NULL);
}

static void dial_lookup_done(void *arg, enum err e, const struct io_addr *addrs, unsigned count)
{
	struct net_dial *d = arg;
	d->lookup = NULL;
	d->error = e == OK ? ERR_DENIED : e;
	d->count = count;
	memcpy(d->addrs, addrs, count * sizeof *addrs);
	dial_try_next(d);
}

struct net_dial *net_dial(struct net *n, const struct net_target *to, net_dial_fn *done, void *arg)
{
	struct net_dial *d = NEW(struct net_dial);
	*d = (struct net_dial) { .net = n,
		.done = done,
		.arg = arg,
		.is_trusted = to->is_trusted,
		.attempt_ns = to->attempt_ns,
		.timer.fire = dial_timed_out };
	n->dial_count++;
	d->lookup = net_lookup(n, to->host, to->port, dial_lookup_done, d);
	return d;
}

void net_dial_cancel(struct net_dial *d)
{
	d->done = NULL;
	if (d->stream) dial_end_attempt(d, ERR_CANCELLED);
}
