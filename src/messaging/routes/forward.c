/* SPDX-License-Identifier: Apache-2.0 */
/* forward — messages to and from other nodes. The router offers a message to each remote sub that matches. These are
 * collected, and when all receivers are chosen, each node gets the message once, with the names of the queue groups of
 * which it serves a member. A receiver may publish while it is served, so the collection is a stack.
 *
 * A message that another node or a hub has sent here is offered only for the queue groups that have no member here any
 * more. It leaves as a redirect, which the next node gives to those groups alone. */
#include "cluster_internal.h"

#include "thebes/auth_receive.h"
#include "thebes/auth_sender.h"
#include "thebes/msg_trace.h"

#define DROPPED_LINE_NS SECONDS(10)

struct forward_pick {
	const struct msg *msg; /* borrowed during router_publish; identifies the message */
	struct route *route;   /* borrowed during router_publish; NULL: already sent */
	struct cluster_account *account;
	size_t queue_at, queue_bytes; /* the group's name in cluster.pick_queues; no bytes for a plain sub */
	bool is_for_hub;
};

/* ---- to other nodes ---- */

static void forward_count_dropped(struct route *r)
{
	struct cluster *c = r->cluster;
	uint64_t now = io_now_ns(c->io);
	r->stats.dropped_msgs++;
	c->stats.dropped_msgs++;
	if (r->dropped_logged_ns && now - r->dropped_logged_ns < DROPPED_LINE_NS) return;
	r->dropped_logged_ns = now;
	diag_line(c->diag, DIAG_WARN,
		"Node %s reads too slowly: messages to it are dropped while more than %llu bytes wait (max_pending); "
		"%llu so far",
		r->node_name, (unsigned long long)c->host.conf->max_pending_bytes,
		(unsigned long long)r->stats.dropped_msgs);
}

static void forward_count_cut(struct route *r, const struct msg *m, const char *why)
{
	r->stats.dropped_msgs++;
	r->cluster->stats.dropped_msgs++;
	diag_warn_seldom(r->cluster->diag, "A message to \"%.*s\" is dropped for receivers on node %s: %s",
		SLICE_FMT(slice_first(m->subject, LOGGED_BYTES_MAX)), r->node_name, why);
}

static bool forward_pauses_deliveries(struct route *r, struct lane_owner *owner)
{
	return fair_queue_pauses_deliveries(&r->queue, owner, r->cluster->host.conf->max_pending_bytes / 2);
}

static bool forward_is_congested(struct sink *sink, const struct sub *s)
{
	struct route *r = CONTAINER_OF(sink, struct route, sink);
	if (r->state != ROUTE_OPEN) return true; /* its interest is about to be removed */
	return forward_pauses_deliveries(
		r, &CONTAINER_OF((uintptr_t)s, struct remote_sub, sub)->account->account->lanes);
}

/* Returns true if the message may still be added. The publishers of a backlog wait for a slow route. A stalled one slows
 * them down until it is full. */
static bool forward_has_space(struct route *r, const struct msg *m, size_t bytes)
{
	const struct conf *conf = r->cluster->host.conf;
	if (!route_is_bridged(r) && conn_pending_bytes_max(&r->conn) + bytes <= backlog_mark_bytes(r->cluster) / 2)
		return true;
	const struct lane_label label = msg_lane(m, false);
	if (m->flags & (MSG_RECEIPT | MSG_IS_URGENT) || (m->to.n && !forward_pauses_deliveries(r, label.owner)))
		return true;

	const bool fits = route_pending_bytes(r) + bytes <= conf->max_pending_bytes ||
			  fair_queue_is_light(&r->queue, &label, bytes);
	struct congestion *queue = conf->no_fast_producer_stall ? NULL : fair_queue_congestion(&r->queue, &label);
	if (queue && (fits || congestion_needs_wait(queue))) msg_slow_publisher(m, queue);
	if (!fits) forward_count_dropped(r);
	return fits;
}

static struct sink_leaf forward_leaf(struct sink *sink, const struct sub *s)
{
	if (s) return CONTAINER_OF((uintptr_t)s, struct remote_sub, sub)->source;
	return (struct sink_leaf) { .cluster = CONTAINER_OF(sink, struct route, sink)->leaf_cluster };
}

static bool forward_has_interest(struct sink *sink, const struct sub *s, const struct msg *m)
{
	const struct buf *guards = &CONTAINER_OF((uintptr_t)s, struct remote_sub, sub)->guards;
	(void)sink;
	return guards->n == 0 || auth_guards_allow(buf_slice(guards), m);
}

static void forward_print_guard(struct sink *sink, const struct sub *s, struct buf *to)
{
	const struct buf *guards = &CONTAINER_OF((uintptr_t)s, struct remote_sub, sub)->guards;
	(void)sink;
	if (guards->n) buf_append_slice(to, buf_slice(guards));
}

/* A deposed leader of MQTT's store publishes its last committed messages, which its successor has loaded. */
static bool forward_would_return_to_mqtt(const struct sub *s, const struct msg *m)
{
	return m->flags & MSG_FROM_MQTT && s->leaf == SUB_NO_LEAF &&
	       slice_has_prefix(s->queue, QUEUE_WITHOUT_DELIVERIES);
}

static uint8_t forward_redirect_count(const struct msg *m)
{
	return (uint8_t)(m->redirect_count + msg_is_for_this_node(m));
}

static bool forward_deliver(struct sink *sink, struct sub *s, const struct msg *m)
{
	struct route *r = CONTAINER_OF(sink, struct route, sink);
	struct cluster *c = r->cluster;
	if (r->state != ROUTE_OPEN || m->audience == MSG_FOR_NOBODY) return false;
	if (forward_redirect_count(m) && !(r->features & ROUTE_TAKES_REDIRECTS)) return false;
	if (s->queue.n && !forward_has_interest(sink, s, m)) return false; /* another member gets it */
	if (forward_would_return_to_mqtt(s, m)) return false;
	if (s->leaf != SUB_NO_LEAF && msg_leaf_cluster(m).n &&
		slice_eq(msg_leaf_cluster(m), forward_leaf(sink, s).cluster))
		return false;
	if (s->leaf != SUB_NO_LEAF && !msg_may_cross_leaf(m)) return false;
	/* A stored consumer can have a deliver subject that is refused for a new one. */
	if (m->subject.n > SUBJECT_BYTES_MAX || m->to.n > SUBJECT_BYTES_MAX || m->reply.n > SUBJECT_BYTES_MAX) {
		forward_count_cut(r, m, "a subject has more than 65,535 bytes");
		return false;
	}
	const struct account *account = CONTAINER_OF(s, struct remote_sub, sub)->account->account;
	if (!permissions_let_msg_pass(c, CLUSTER_EXPORT, account, m->to.n ? m->to : m->subject)) return false;
	if (!forward_has_space(r, m, m->header.n + m->payload.n)) {
		router_note_congestion(s->router, m);
		return false;
	}
	if (r->holds) holds_slow_publisher(r, account->name, m);
	*array_add(&c->picks) = (struct forward_pick) {
		.msg = m,
		.route = r,
		.account = CONTAINER_OF(s, struct remote_sub, sub)->account,
		.queue_at = c->pick_queues.n,
		.queue_bytes = s->queue.n,
		.is_for_hub = s->leaf == SUB_PEER_HUB && s->queue.n == 0,
	};
	if (s->queue.n) buf_append_slice(&c->pick_queues, s->queue);
	return true;
}

static struct msg_trace_peer route_trace_peer(const struct route *r)
{
	return (struct msg_trace_peer) { MSG_TRACE_ROUTE, 0, slice_of_str(r->node_name) };
}

static bool forward_deliver_traced(struct sink *sink, struct sub *s, const struct msg *m)
{
	const struct route *r = CONTAINER_OF(sink, struct route, sink);
	return msg_trace_may_hop(m, route_trace_peer(r), true) && forward_deliver(sink, s, m);
}

/* Sends the message to the node of the first pick, with the queues of all later picks of that node. */
static void forward_send(struct cluster *c, const struct forward_pick *first, const struct msg *m)
{
	struct route *r = first->route;
	struct route_message out = {
		.account = first->account->account->name,
		.subject = m->subject,
		.to = m->to,
		.reply = m->reply,
		.header = m->header,
		.payload = m->payload,
		.audience = m->audience,
		.redirect_count = forward_redirect_count(m),
		.leaf_cluster = msg_leaf_cluster(m),
	};
	struct buf mark = { 0 }; /* for the leaf connections of that node */
	buf_clear(&c->queues);
	if (msg_needs_sender_mark(m)) {
		sender_mark_print(&mark, sink_origin(m->from));
		buf_append(&c->queues, &(struct slice) { mark.p, mark.n }, sizeof(struct slice));
	}
	if (m->job_link && msg_is_job_of_other(m, &r->sink)) out.audience = MSG_FOR_CLIENTS;
	if (m->flags & MSG_IS_JOB && out.audience == MSG_FOR_CLIENTS) /* each node knows the queues of its cluster */
		buf_append(&c->queues, &JOB_MARK, sizeof(struct slice));
	for (struct forward_pick *p = c->picks.items + (first - c->picks.items); p < c->picks.items + c->picks.count;
		p++) {
		if (p->route != r) continue;
		ASSERT(p->queue_bytes || out.redirect_count == 0); /* plain subscribers have the first copy */
		if (p->queue_bytes) {
			struct slice queue = slice_of(c->pick_queues.p + p->queue_at, p->queue_bytes);
			buf_append(&c->queues, &queue, sizeof queue);
		}
		out.is_for_hub |= p->is_for_hub;
		p->route = NULL;
	}
	out.queues = (const struct slice *)(const void *)c->queues.p;
	out.queue_count = c->queues.n / sizeof *out.queues;
	if (r->state != ROUTE_OPEN) {
		buf_deinit(&mark);
		return;
	}
	if (out.queue_count > UINT16_MAX) {
		forward_count_cut(r, m, "only 65,535 queue groups get it");
		out.queue_count = UINT16_MAX;
	}
	struct buf traced_header = { 0 };
	if (m->trace) {
		out.header = msg_trace_hop(m, route_trace_peer(r), true, &traced_header);
		out.trace_account = m->trace->home->name;
	}
	buf_clear(&c->body);
	route_message_append(&c->body, &out);
	if (mark.p) buf_deinit(&mark);
	const struct slice parts[] = { buf_slice(&c->body), out.header, m->payload };
	const uint64_t written_bytes = r->written_bytes;
	if (m->flags & MSG_IS_URGENT || backlog_may_bypass(r)) {
		route_write(r, ROUTE_MESSAGE, parts, COUNT_OF(parts));
	} else {
		const struct lane_label label = msg_lane(m, false);
		backlog_send(r, &label, ROUTE_MESSAGE, parts, COUNT_OF(parts));
	}
	if (!m->to.n && !(m->flags & MSG_RECEIPT)) r->unsent.core_bytes += r->written_bytes - written_bytes;
	if (m->trace) buf_deinit(&traced_header);
	r->stats.out_msgs++;
	r->stats.out_bytes += m->header.n + m->payload.n;
	link_traffic_count(&first->account->account->sent[LINK_ROUTE], m->header.n + m->payload.n);
}

static void forward_chosen(struct sink *sink, const struct msg *m)
{
	struct cluster *c = CONTAINER_OF(sink, struct route, sink)->cluster;
	size_t first = c->picks.count;
	while (first > 0 && c->picks.items[first - 1].msg == m) first--;
	if (first == c->picks.count) return;
	size_t queues_at = c->picks.items[first].queue_at;
	for (size_t i = first; i < c->picks.count; i++)
		if (c->picks.items[i].route) forward_send(c, &c->picks.items[i], m);
	c->picks.count = first;
	c->pick_queues.n = queues_at;
	if (net_is_flooded(c->host.memory)) net_end_slowest(c->host.net, c->host.memory);
}

/* The permissions of a publisher on another node are unknown here, so no stream stores a reply to it. */
static enum msg_audience forward_audience(struct sink *sink, struct slice reply)
{
	(void)sink;
	(void)reply;
	return MSG_FOR_CLIENTS;
}

static void forward_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	struct route *r = CONTAINER_OF(sink, struct route, sink);
	(void)bytes;
	if (r->arriving && r->state == ROUTE_OPEN && queue) holds_on_congestion(r, r->arriving, queue);
}

const struct sink_ops forward_sink_ops = { .deliver = forward_deliver,
	.trace = forward_deliver_traced,
	.chosen = forward_chosen,
	.slow = forward_slow,
	.has_interest = forward_has_interest,
	.print_guard = forward_print_guard,
	.audience = forward_audience,
	.leaf = forward_leaf,
	.is_congested_for = forward_is_congested };

/* ---- from other nodes ---- */

static struct cluster_account *message_account(struct route *r, struct slice name)
{
	if (!r->account_last || !slice_eq(r->account_last->account->name, name))
		r->account_last = cluster_account_get(r->cluster, name);
	return r->account_last;
}

static void forward_publish_traced(struct route *r, struct msg m, struct slice trace_account)
{
	struct msg_trace trace;
	struct account *home = cluster_account_get(r->cluster, trace_account)->account;
	if (msg_trace_continue(&trace, &m, route_trace_peer(r), home) == MSG_TRACE_PASS)
		(void)router_publish(&m.account->router, &m);
	msg_trace_end(&trace);
}

void forward_on_frame(struct route *r, struct slice body)
{
	struct cluster *c = r->cluster;
	struct route_message in;
	if (!route_message_decode(body, &in, &c->queues)) {
		route_close(r, "it sent a malformed frame");
		return;
	}
	struct account *account = message_account(r, in.account)->account;
	if (!permissions_let_msg_pass(c, CLUSTER_IMPORT, account, in.to.n ? in.to : in.subject)) return;
	/* Receivers may publish to other nodes, which uses cluster.queues. */
	struct slice few[8],
		*queues = in.queue_count <= COUNT_OF(few) ? few : mem_alloc(in.queue_count * sizeof *queues);
	if (in.queue_count) memcpy(queues, in.queues, in.queue_count * sizeof *queues);
	const bool is_job = in.queue_count && in.audience == MSG_FOR_CLIENTS && slice_eq(queues[0], JOB_MARK);
	const struct msg m = {
		.subject = in.subject,
		.to = in.to,
		.reply = in.reply,
		.header = in.header,
		.payload = in.payload,
		.from = &r->sink,
		.account = account,
		.queues = queues,
		.queue_count = in.queue_count,
		.flags = MSG_FROM_PEER | (in.is_for_hub ? MSG_TO_HUB : 0) | (is_job ? MSG_IS_JOB : 0),
		.audience = in.audience,
		.redirect_count = in.redirect_count,
	};
	uint64_t work = account->router.stats.work;
	r->stats.in_msgs++;
	r->stats.in_bytes += in.header.n + in.payload.n;
	link_traffic_count(&account->received[LINK_ROUTE], in.header.n + in.payload.n);
	r->leaf_cluster = in.leaf_cluster;
	r->arriving = &in;
	if (in.trace_account.n)
		forward_publish_traced(r, m, in.trace_account);
	else
		(void)router_publish(&account->router, &m);
	r->leaf_cluster = SLICE_NULL;
	r->arriving = NULL;
	c->host.net->work += account->router.stats.work - work;
	if (queues != few) mem_free(queues);
}
