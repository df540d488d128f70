/* SPDX-License-Identifier: Apache-2.0 */
/* A cluster must get a message once, but the router offers it to each remote sub that matches. So these subs are
 * collected, and when all receivers are chosen, each cluster gets the message with the names of its queue groups. A
 * receiver may publish while it is served, so the collection is a stack. */
#include "gateway_internal.h"

#include "thebes/congestion.h"
#include "thebes/msg_trace.h"

enum { SUBJECTS_BYTES_MAX = LEAF_LINE_BYTES_MAX / 2 - 2048 }; /* of a line, which also has an account and prefixes */

/* Borrowed during router_publish: only the input and the timers of its connection free a sub. */
struct gateway_pick {
	const struct msg *msg;         /* identifies the message */
	const struct gateway_sub *sub; /* NULL: already sent */
};

static struct gateway *gateway_of_sink(struct sink *sink) { return CONTAINER_OF(sink, struct gateway, sink); }
static struct slice msg_wire_subject(const struct msg *m) { return m->to.n ? m->to : m->subject; }

/* ---- choosing ---- */

static bool gateway_may_send(const struct gateway *g, struct sub *s, const struct msg *m)
{
	struct slice subject = msg_wire_subject(m);
	if (g->state != GATEWAY_OPEN || !CONTAINER_OF(s, struct gateway_sub, sub)->account->is_shared) return false;
	if (m->audience == MSG_FOR_NOBODY || gateway_keeps(g->gateways, subject)) return false;
	if (subject.p[0] == '$' && object_subject_is_local(s->router, subject)) return false;
	/* nats-server imports streams where the subscriber is, so it gets the message in the exporter's account. */
	if ((m->flags & MSG_BY_STREAM) && !g->other.is_thebes) return false;
	/* There it would go to a second member of an importer's queue group. */
	if (s->queue.n && !g->other.is_thebes && router_was_imported(s->router, s->queue)) return false;
	/* It would also take a short ack for one of its own consumer with the same name. */
	if (!g->other.is_thebes && gateway_ack_is_short(subject)) return false;
	/* The other side takes everything for a request. But no permission was checked for the subject of a delivery, an
	 * answer, or a republished message. */
	return !gateway_subject_is_request(subject) || (m->to.n == 0 && m->from && m->from->ops->origin);
}

/* The other side would close the connection for a line or a message that is too long. */
static bool gateway_can_carry(struct gateway *g, const struct msg *m)
{
	size_t bytes = m->payload.n + (g->other.is_thebes ? 0 : m->header.n);
	if (m->subject.n + m->to.n + m->reply.n <= SUBJECTS_BYTES_MAX &&
		(g->other.payload_bytes_max == 0 || bytes <= g->other.payload_bytes_max))
		return true;
	gateway_note_drop(g, "Too large for the other cluster (its max_payload)", m->subject);
	return false;
}

static bool gateway_has_space(struct gateway *g, const struct msg *m)
{
	const struct conf *conf = g->gateways->host.conf;
	size_t bytes = m->header.n + m->payload.n;
	if (conn_pending_bytes_max(&g->conn) + bytes <= conf->max_pending_bytes / 2) return true;
	return gateway_check_pending(g, conn_pending_bytes(&g->conn) + bytes);
}

static bool gateway_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct gateway *g = gateway_of_sink(sink);
	struct gateways *s = g->gateways;
	ASSERT(g->is_outbound && !(m->flags & (MSG_FROM_GATEWAY | MSG_FROM_PEER | MSG_FROM_HUB))); /* it crosses once */
	if (!gateway_may_send(g, sub, m) || !gateway_can_carry(g, m) || !gateway_has_space(g, m)) return false;
	array_push(&s->picks, (struct gateway_pick) { m, CONTAINER_OF(sub, struct gateway_sub, sub) });
	if (m->reply.n && sub->subject.p[0] == '$') pull_tracker_add(&s->pulls, (struct pull_way) { .link = g->id }, m);
	return true;
}

static struct msg_trace_peer gateway_trace_peer(const struct gateway *g)
{
	return (struct msg_trace_peer) { MSG_TRACE_GATEWAY, g->id, buf_slice(&g->other.server_name) };
}

/* A trace ends at the gateway. */
static bool gateway_deliver_traced(struct sink *sink, struct sub *s, const struct msg *m)
{
	const struct gateway *g = gateway_of_sink(sink);
	return gateway_may_send(g, s, m) && msg_trace_may_hop(m, gateway_trace_peer(g), false) &&
	       gateway_deliver(sink, s, m);
}

/* ---- sending ---- */

/* The other cluster publishes a message with a return path afresh, also to this one. So the path is used only if nobody
 * else has the message, and never for one that has come by such a path. */
static struct slice send_subject(struct gateway *g, const struct gateway_sub *sub, const struct msg *m)
{
	struct buf *subject = &g->gateways->subject;
	if (!g->other.is_thebes && slice_has_prefix(msg_wire_subject(m), buf_slice(&g->other.ack_prefix))) {
		buf_clear(subject); /* undoes arrival_lengthen_ack */
		buf_append_slice(subject, GATEWAY_ACK_PREFIX);
		buf_append_slice(subject, slice_from(msg_wire_subject(m), g->other.ack_prefix.n));
		return buf_slice(subject);
	}
	if (msg_wire_subject(m).p[0] == '$' && sub->is_announced) return object_subject_outside(msg_wire_subject(m));
	if (sub->is_announced || !sub->sub.router->is_only_receiver ||
		(m->flags & (MSG_FROM_LEAF | MSG_BY_STREAM | MSG_BY_SERVICE)) || gateway_is_sender(m->from))
		return msg_wire_subject(m);
	buf_clear(subject);
	buf_printf(subject, "_GR_.%s.%.*s.", buf_str(&g->other.hash),
		SLICE_FMT(slice_of(sub->server, sizeof sub->server)));
	buf_append_slice(subject, msg_wire_subject(m));
	return buf_slice(subject);
}

/* The acks of this cluster's consumers get the long form, which names the cluster: the short one would also reach a
 * consumer of the same name where the client is. But the ordered consumers of nats-py, which do not acknowledge, read
 * only the short form. */
static struct slice send_reply(struct gateway_account *a, const struct msg *m)
{
	struct gateways *s = a->gateways;
	struct slice prefix, rest = m->reply;
	if (rest.n == 0 || slice_has_prefix(rest, SLICE("_GR_."))) return SLICE_NULL; /* no answer could come back */
	if (slice_has_prefix(rest, GATEWAY_ACK_PREFIX)) {
		if ((m->flags & (MSG_FROM_LEAF | MSG_NEEDS_NO_ACK)) || gateway_is_sender(m->from) ||
			!gateway_ack_is_short(rest))
			return rest;
		prefix = buf_slice(&s->ack_prefix);
		rest = slice_from(rest, GATEWAY_ACK_PREFIX.n);
	} else if (announce_is_recent(a, rest) && leaf_reply_is_inbox(a->account, rest)) {
		prefix = buf_slice(&s->return_path);
	} else {
		return rest;
	}
	buf_clear(&s->reply);
	buf_append_slice(&s->reply, prefix);
	buf_append_slice(&s->reply, rest);
	return buf_slice(&s->reply);
}

/* Returns the restrictions, and the queues of all picks of the connection from `first` on, which then count as sent. */
static struct slice send_queues(struct gateway *g, struct gateway_pick *first, struct gateway_restrictions restrictions)
{
	struct gateways *s = g->gateways;
	const bool names_sender = g->other.is_thebes && msg_needs_sender_mark(first->msg);
	buf_clear(&s->queues);
	if (names_sender ||
		(g->other.is_thebes && (restrictions.rights || restrictions.audience || restrictions.reply_audience))) {
		buf_append_slice(&s->queues, GATEWAY_QUEUE_PREFIX);
		gateway_restrictions_print(&s->queues, restrictions);
		buf_append_byte(&s->queues, ' ');
	}
	if (names_sender) {
		sender_mark_print(&s->queues, sink_origin(first->msg->from));
		buf_append_byte(&s->queues, ' ');
	}
	for (struct gateway_pick *p = first; p < s->picks.items + s->picks.count; p++) {
		if (!p->sub || p->sub->sub.sink != &g->sink) continue;
		struct slice queue = p->sub->sub.queue;
		p->sub = NULL;
		if (queue.n == 0) continue;
		buf_append_slice(&s->queues, queue);
		buf_append_byte(&s->queues, ' ');
	}
	return buf_slice(&s->queues);
}

static void send_append_line(struct buf *to, struct slice account, const struct leaf_msg *out)
{
	uint8_t *at = buf_reserve(to, leaf_line_bytes_max(out) + account.n + 1);
	to->n += leaf_msg_line_with_account(at, account, out);
}

/* gateways.line has the lines that precede the message. */
static void gateway_write_msg(struct gateway *g, struct slice account, const struct leaf_msg *out)
{
	struct buf *line = &g->gateways->line;
	size_t line_bytes = leaf_line_bytes_max(out) + account.n + 1, body_bytes = out->header.n + out->payload.n;
	if (line->n == 0 && line_bytes + body_bytes <= CONN_RESERVE_MAX) {
		uint8_t *to = conn_reserve(&g->conn, line_bytes + body_bytes);
		size_t n = leaf_msg_line_with_account(to, account, out);
		if (out->header.n) memcpy(to + n, out->header.p, out->header.n);
		if (out->payload.n) memcpy(to + n + out->header.n, out->payload.p, out->payload.n);
		to[n + body_bytes] = '\r';
		to[n + body_bytes + 1] = '\n';
		conn_commit(&g->conn, n + body_bytes + 2);
		return;
	}
	send_append_line(line, account, out);
	conn_write(&g->conn, buf_slice(line));
	conn_write(&g->conn, out->header);
	conn_write(&g->conn, out->payload);
	conn_write(&g->conn, WIRE_CRLF);
}

/* The same for a slow link. Those lines and the message are one frame, so that no other account comes between them. */
static void gateway_queue_msg(
	struct gateway *g, struct slice account, const struct leaf_msg *out, const struct msg *m, bool is_for_stream)
{
	struct buf *line = &g->gateways->line;
	const struct lane_label label = msg_lane(m, is_for_stream);
	const struct slice parts[] = { out->header, out->payload, WIRE_CRLF };
	send_append_line(line, account, out);
	(void)fair_queue_add(&g->queue, &label, buf_slice(line), parts, COUNT_OF(parts));

	struct congestion *queue = fair_queue_congestion(&g->queue, &label);
	if (queue && !g->gateways->host.conf->no_fast_producer_stall) msg_slow_publisher(m, queue);
}

/* Only Thebes announces which subjects are those of streams. */
static bool send_is_for_stream(struct gateway *g, const struct gateway_pick *first)
{
	if (!g->other.is_thebes || first->msg->to.n) return false;
	for (const struct gateway_pick *p = first; p < g->gateways->picks.items + g->gateways->picks.count; p++)
		if (p->sub && p->sub->sub.sink == &g->sink && gateway_sub_may_be_stream(&g->sink, &p->sub->sub))
			return true;
	return false;
}

/* Appends the queue groups that do not fit into the line of the message to gateways.line, and returns the others. */
static struct slice send_further_queues(
	struct gateway *g, struct slice account, struct slice queues, struct slice subject)
{
	struct leaf_queues_split split = leaf_queues_split(queues, g->other.is_thebes);
	while (split.further.n) {
		send_append_line(&g->gateways->line, account,
			&(struct leaf_msg) {
				.subject = LEAF_QUEUES_SUBJECT, .queues = leaf_queues_next_line(&split.further) });
		buf_append_slice(&g->gateways->line, WIRE_CRLF);
	}
	if (split.lost_count == 0) return split.own;
	g->gateways->stats.dropped_msgs++;
	diag_warn_seldom(g->gateways->diag,
		"A message to \"%.*s\" is dropped for %zu queue groups at the gateway of cluster %s: they are too "
		"many, "
		"or their names too long",
		SLICE_FMT(slice_first(subject, LOGGED_SUBJECT_BYTES_MAX)), split.lost_count,
		buf_str(&g->other.cluster));
	return split.own;
}

static void gateway_send(
	struct gateway_pick *first, const struct msg *m, struct slice reply, struct gateway_restrictions restrictions)
{
	const struct gateway_sub *sub = first->sub;
	struct gateway *g = gateway_of_sink(sub->sub.sink);
	if (msg_is_job_of_other(m, &g->sink)) {
		restrictions.is_job = true;
		restrictions.audience = MSG_FOR_CLIENTS;
	}
	const bool is_queued = g->state == GATEWAY_OPEN && !fair_queue_may_bypass(&g->queue);
	const bool is_for_stream = is_queued && send_is_for_stream(g, first);
	struct leaf_msg out = { .subject = send_subject(g, sub, m),
		.reply = reply,
		.queues = send_queues(g, first, restrictions),
		.header = m->header,
		.payload = m->payload };
	struct buf traced_header = { 0 };
	if (g->state != GATEWAY_OPEN) return;
	if (m->to.n && slice_has_prefix(reply, GATEWAY_ACK_PREFIX)) out.stored_subject = m->subject;
	if (m->trace) out.header = msg_trace_hop(m, gateway_trace_peer(g), false, &traced_header);
	if (!g->other.has_headers) out.header = SLICE_NULL;
	buf_clear(&g->gateways->line);
	if (out.queues.n) out.queues = send_further_queues(g, sub->account->account->name, out.queues, m->subject);
	g->traffic.out_msgs++;
	g->traffic.out_bytes += out.header.n + out.payload.n;
	link_traffic_count(&sub->account->account->sent[LINK_GATEWAY], out.header.n + out.payload.n);
	if (is_queued)
		gateway_queue_msg(g, sub->account->account->name, &out, m, is_for_stream);
	else
		gateway_write_msg(g, sub->account->account->name, &out);
	if (diag_is_on(g->gateways->diag, DIAG_TRACE))
		gateway_line(g, DIAG_TRACE, "->> [RMSG %.*s %.*s %zu]", SLICE_FMT(sub->account->account->name),
			SLICE_FMT(out.subject), out.header.n + out.payload.n);
	if (m->trace) buf_deinit(&traced_header);
}

static void gateway_chosen(struct sink *sink, const struct msg *m)
{
	struct gateways *s = gateway_of_sink(sink)->gateways;
	size_t first = s->picks.count;
	while (first > 0 && s->picks.items[first - 1].msg == m) first--;
	ASSERT(first < s->picks.count);
	const struct gateway_restrictions restrictions = gateway_restrictions_of(m);
	const struct slice reply = send_reply(s->picks.items[first].sub->account, m);
	for (struct gateway_pick *p = &s->picks.items[first]; p < s->picks.items + s->picks.count; p++)
		if (p->sub) gateway_send(p, m, reply, restrictions);
	s->picks.count = first;
	if (net_is_flooded(s->host.memory)) net_end_slowest(s->host.net, s->host.memory);
}

static uint64_t gateway_mark_bytes(const struct fair_queue *q)
{
	return CONTAINER_OF((uintptr_t)q, struct gateway, queue)->gateways->host.conf->max_pending_bytes / 4 * 3;
}

const struct fair_queue_ops gateway_queue_ops = { .mark_bytes = gateway_mark_bytes, .kind = CONGESTION_OF_SITE };

/* ---- questions of the router ---- */

static bool gateway_is_congested(struct sink *sink, const struct sub *s)
{
	struct gateway *g = gateway_of_sink(sink);
	struct account *account = CONTAINER_OF((uintptr_t)s, struct gateway_sub, sub)->account->account;
	if (g->state != GATEWAY_OPEN) return true; /* its interest is about to be removed */
	return fair_queue_pauses_deliveries(&g->queue, &account->lanes, g->gateways->host.conf->max_pending_bytes / 2);
}

static bool gateway_has_interest(struct sink *sink, const struct sub *s, const struct msg *m)
{
	const struct slice subject = msg_wire_subject(m);
	(void)s;
	return subject.n && !gateway_keeps(gateway_of_sink(sink)->gateways, subject);
}

static struct sink_leaf gateway_identify(struct sink *sink, const struct sub *s)
{
	const struct gateway *g = gateway_of_sink(sink);
	(void)s;
	return (struct sink_leaf) { buf_slice(&g->other.cluster), g->id };
}

static uint64_t gateway_round_trip_ns(struct sink *sink)
{
	uint64_t ns = gateway_of_sink(sink)->round_trip.last_ns;
	return ns ? ns : UINT64_MAX;
}

static bool gateway_marks_jobs(struct sink *sink) { return gateway_of_sink(sink)->other.is_thebes; }

const struct sink_ops gateway_sink_ops = { .deliver = gateway_deliver,
	.trace = gateway_deliver_traced,
	.chosen = gateway_chosen,
	.is_congested_for = gateway_is_congested,
	.has_interest = gateway_has_interest,
	.leaf = gateway_identify,
	.round_trip_ns = gateway_round_trip_ns,
	.may_be_stream = gateway_sub_may_be_stream,
	.marks_jobs = gateway_marks_jobs };
