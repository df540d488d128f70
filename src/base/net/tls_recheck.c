/* SPDX-License-Identifier: Apache-2.0 */
/* A connection must not outlive the trust in its peer. A reload gives each conn the new context of its port, and a timer
 * checks the peers against these contexts, in slices, for all protocols. A handshake that is under way is checked when it
 * ends. A conn that passes lets go of its old context, which may hold large revocation lists.
 *
 * The same file limits the log lines about refused peers, which anybody who reaches a port can cause. */
#include "conn.h"
#include "tls.h"
#include "tls_session.h"

#define REFUSALS_PERIOD_NS SECONDS(10)

enum {
	REFUSAL_LINES_MAX = 100, /* in a period */
	RECHECK_WORK = 50,       /* in units of net.work: of each peer */
	RECHECK_SLOW_WORK = 2000 /* of one whose signatures were verified, or that is closed */
};

/* ---- log lines ---- */

void tls_refusals_timer_fired(struct io_timer *timer)
{
	struct net *n = CONTAINER_OF(timer, struct net, refusals.timer);
	uint64_t omitted = 0;
	for (size_t i = 0; i < COUNT_OF(n->refusals.counts); i++) {
		omitted += n->refusals.counts[i] - u64_min(n->refusals.counts[i], REFUSAL_LINES_MAX);
		n->refusals.counts[i] = 0;
	}
	if (omitted)
		diag_line(n->diag, DIAG_ERROR,
			"TLS has refused %llu more peers in the last %u seconds; debug logs each",
			(unsigned long long)omitted, (unsigned)(REFUSALS_PERIOD_NS / NS_PER_S));
}

/* Peers with a certificate have a limit of their own, so that a port scanner does not displace their lines. */
enum diag_level conn_count_refusal(struct conn *c)
{
	struct net *n = c->net;
	if (!io_timer_is_armed(&n->refusals.timer)) io_timer_start(n->io, &n->refusals.timer, REFUSALS_PERIOD_NS);
	const bool has_certificate = c->tls && c->tls->peer.certificate;
	return ++n->refusals.counts[has_certificate] <= REFUSAL_LINES_MAX ? DIAG_ERROR : DIAG_DEBUG;
}

void conn_log_refusal(struct conn *c, const char *what)
{
	struct io_addr peer;
	const char *name = c->tls->context->name;
	if (c->ops->get_peer)
		peer = c->ops->get_peer(c);
	else
		io_stream_peer(c->stream, &peer);
	const bool is_v6 = strchr(peer.host, ':') != NULL;
	diag_line(c->net->diag, conn_count_refusal(c), "%s%s%s:%u - %s - %s: %s", is_v6 ? "[" : "", peer.host,
		is_v6 ? "]" : "", peer.port, name ? name : "TLS", what, conn_tls_error(c));
}

/* ---- checks ---- */

bool recheck_passes(struct tls *t)
{
	ASSERT(t->is_done);
	if (!t->successor) return true;
	staple_set_free(t->staples); /* borrows the context; only the handshake needs either */
	t->staples = NULL;
	tls_context_unref(t->context);
	t->context = t->successor;
	t->successor = NULL;
	if (trust_check(t, t->context, &t->peer.verified_chain, &t->refusal)) return true;
	certificate_describe(&t->refusal, t->peer.certificate);
	return false;
}

/* Returns the work. */
static uint64_t recheck_conn(struct conn *c)
{
	if (!conn_is_open(c) || !conn_is_secure(c) || !c->tls->successor) return 1;
	const uintptr_t chain = (uintptr_t)c->tls->peer.verified_chain; /* a new one is made before this is freed */
	if (recheck_passes(c->tls))
		return chain == (uintptr_t)c->tls->peer.verified_chain ? RECHECK_WORK : RECHECK_SLOW_WORK;
	conn_log_refusal(c, "closed after the reload");
	conn_end(c, CONN_END_UNTRUSTED);
	return RECHECK_SLOW_WORK;
}

/* Visited and new conns go to the end of the list, so those that are left stay at its front. */
void tls_recheck_timer_fired(struct io_timer *timer)
{
	struct net *n = CONTAINER_OF(timer, struct net, recheck.timer);
	for (uint64_t work = 0; n->recheck.left_count > 0 && work < NET_TURN_WORK_MAX; n->recheck.left_count--) {
		struct list *link = list_pop_front(&n->conns);
		if (!link) continue;
		list_push_back(&n->conns, link);
		work += recheck_conn(CONTAINER_OF(link, struct conn, link_by_net));
	}
	if (n->recheck.left_count > 0) io_timer_start(n->io, timer, 0);
}

void conn_recheck_peer(struct conn *c, struct tls_context *fresh)
{
	if (!c->tls || !fresh) return;
	tls_context_ref(fresh);
	tls_context_unref(c->tls->successor);
	c->tls->successor = fresh;
	c->net->recheck.left_count = c->net->conn_count;
	if (!io_timer_is_armed(&c->net->recheck.timer)) io_timer_start(c->net->io, &c->net->recheck.timer, 0);
}

void net_recheck_peers(struct net *n, struct tls_context *fresh)
{
	if (!fresh) return;
	ASSERT(fresh->name);
	LIST_EACH (at, &n->conns) {
		struct conn *c = CONTAINER_OF(at, struct conn, link_by_net);
		const char *name = c->tls ? c->tls->context->name : NULL;
		if (name && strcmp(name, fresh->name) == 0) conn_recheck_peer(c, fresh);
	}
}
