/* SPDX-License-Identifier: Apache-2.0 */
/* The other side must get a message once, but the router offers it to each remote sub that matches. So these subs
 * are collected, and when all receivers are chosen, each connection gets the message with the names of its queue
 * groups. A receiver may publish while it is served, so the collection is a stack. This file also receives the
 * messages of the other side. */
#include "leaf_internal.h"

#include "thebes/auth_by_name.h"
#include "thebes/auth_delegation.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/congestion.h"
#include "thebes/msg_trace.h"

#define DENIAL_LINE_NS SECONDS(10)
enum { PERMISSION_WORK = 2 };

struct leaf_pick {
	const struct msg *msg;        /* borrowed during router_publish; identifies the message */
	struct leaf *leaf;            /* borrowed during router_publish; NULL: a further queue of an earlier pick */
	size_t outer_at;              /* leaf.pick_at before this message */
	size_t next_at;               /* 1 + index of a further queue for the same connection; 0: none */
	size_t queue_at, queue_bytes; /* the group's name in leafs.pick_queues; no bytes for a plain sub */
};

static bool leaf_passes(struct leaf *l, const struct leaf_rules *rules, struct slice subject)
{
	if (leaf_rules_are_empty(rules)) return true;
	l->conn.net->work += (rules->allow.n + rules->deny.n) / RULE_BYTES_EACH_WORK;
	return leaf_rules_allow(rules, subject);
}

/* Counts a message that does not cross, and logs one in ten seconds. */
static void leaf_deny(struct leaf *l, const char *what, struct slice subject)
{
	uint64_t now = io_now_ns(l->leafs->io);
	l->leafs->stats.denied_msgs++;
	if (l->denial_logged_ns && now - l->denial_logged_ns < DENIAL_LINE_NS) return;
	l->denial_logged_ns = now;
	leaf_line(l, DIAG_ERROR, "%s \"%.*s\": the message is dropped", what,
		SLICE_FMT(slice_first(subject, LEAF_NAME_BYTES_MAX)));
}

/* ---- to the other side ---- */

bool leaf_keeps_both_ways(const struct leaf *l, struct slice subject)
{
	const struct account *account = l->home->account;
	if (!leaf_subject_is_local(subject, account->is_system)) return false;
	const bool is_of_jetstream = slice_has_prefix(subject, SLICE("$JS.API.")) ||
				     slice_has_prefix(subject, SLICE("$KV.")) ||
				     slice_has_prefix(subject, SLICE("$OBJ."));
	return !is_of_jetstream || !conf_has_empty_default_domain(l->leafs->host.conf, account->name) ||
	       subject_is_private_request(subject);
}

bool leaf_keeps(const struct leaf *l, struct slice subject)
{
	const struct buf *domain = &l->leafs->domain_prefix;
	if (subject.p[0] != '$' && subject.p[0] != '_') return false;
	return leaf_keeps_both_ways(l, subject) || (domain->n && slice_has_prefix(subject, buf_slice(domain))) ||
	       leaf_subject_is_of_streaming(subject, l->leafs->host.conf->streaming.cluster_id);
}

static bool leaf_may_send(struct leaf *l, const struct sub *s, const struct msg *m)
{
	struct slice subject = m->to.n ? m->to : m->subject, from = msg_leaf_cluster(m);
	if (m->from == &l->sink || (from.n && slice_eq(from, buf_slice(&l->other.cluster)))) return false;
	if (m->audience == MSG_FOR_NOBODY || leaf_keeps(l, subject)) return false;
	if (m->to.n && !leaf_sub_allows(s, m)) return false;
	if (subject.p[0] == '$') {
		if (object_subject_is_local(s->router, subject)) return false;
		subject = object_subject_plain(subject); /* as rules and permissions name it */
	}
	if (!leaf_passes(l, &l->sends, subject)) return false;
	if (!msg_may_cross_leaf(m)) return false;
	const struct slice queue = slice_eq(s->queue, JOB_SITES_QUEUE) ? SLICE_NULL : s->queue;
	if (!l->session.permissions)
		return !l->home->account->hosts_callout || auth_can_deliver(&l->session, subject, queue);
	l->conn.net->work += PERMISSION_WORK;
	/* Rights on stations allow an inbox only to a subscription that spells its random token out. */
	if (auth_has_station_rights(&l->session) && slice_has_prefix(subject, SLICE("_INBOX.")) &&
		!auth_can_subscribe(&l->session, s->subject, queue, NULL))
		return false;
	return (auth_can_subscribe(&l->session, subject, queue, NULL) || leaf_takes_ack_by_name(l, s, subject)) &&
	       auth_accepts(&l->session, m, queue, true);
}

/* The other side would close the connection for a line or a message that is too long. */
static bool leaf_can_carry(struct leaf *l, const struct msg *m)
{
	size_t bytes = m->payload.n + (l->other.is_thebes ? 0 : m->header.n);
	if (m->subject.n + m->to.n + m->reply.n <= LEAF_LINE_BYTES_MAX / 2 &&
		(l->other.payload_bytes_max == 0 || bytes <= l->other.payload_bytes_max))
		return true;
	leaf_deny(l, "Too large for the other server (its max_payload): a message to", m->subject);
	return false;
}

static bool leaf_is_congested(struct sink *sink)
{
	const struct leaf *l = CONTAINER_OF(sink, struct leaf, sink);
	uint64_t limit = l->leafs->host.conf->max_pending_bytes / 2;
	if (l->state != LEAF_OPEN) return true; /* its interest is about to be removed */
	return conn_pending_bytes_max(&l->conn) > limit && conn_pending_bytes(&l->conn) > limit;
}

static bool leaf_has_space(struct leaf *l, const struct msg *m)
{
	uint64_t limit = l->leafs->host.conf->max_pending_bytes;
	size_t bytes = m->header.n + m->payload.n;
	if (conn_pending_bytes_max(&l->conn) + bytes <= limit / 2) return true;
	size_t pending = conn_pending_bytes(&l->conn) + bytes;
	struct congestion *queue = conn_congestion(&l->conn, limit / 4 * 3);
	if (!l->leafs->host.conf->no_fast_producer_stall && !congestion_has_room(queue)) msg_slow_publisher(m, queue);
	return leaf_check_pending(l, pending);
}

static void leaf_pick_add(struct leaf *l, const struct msg *m, struct slice queue)
{
	struct leafs *s = l->leafs;
	bool is_picked = l->pick_at && s->picks.items[l->pick_at - 1].msg == m;
	if (is_picked && queue.n == 0) return;
	struct leaf_pick *p = array_add(&s->picks);
	*p = (struct leaf_pick) { m, is_picked ? NULL : l, l->pick_at, 0, s->pick_queues.n, queue.n };
	if (queue.n) buf_append_slice(&s->pick_queues, queue);
	if (is_picked) {
		p->next_at = s->picks.items[l->pick_at - 1].next_at;
		s->picks.items[l->pick_at - 1].next_at = s->picks.count;
	} else {
		l->pick_at = s->picks.count;
	}
}

static bool leaf_deliver(struct sink *sink, struct sub *s, const struct msg *m)
{
	struct leaf *l = CONTAINER_OF(sink, struct leaf, sink);
	if (l->state != LEAF_OPEN || !leaf_may_send(l, s, m) || !leaf_can_carry(l, m) || !leaf_has_space(l, m))
		return false;
	leaf_pick_add(l, m, s->queue);
	if (m->reply.n && s->subject.p[0] == '$')
		pull_tracker_add(&l->leafs->waiting_pulls, (struct pull_way) { .link = l->id }, m);
	return true;
}

static bool leaf_has_interest(struct sink *sink, const struct sub *s, const struct msg *m)
{
	return m->to.n == 0 || leaf_may_send(CONTAINER_OF(sink, struct leaf, sink), s, m);
}

static struct msg_trace_peer leaf_trace_peer(const struct leaf *l)
{
	return (struct msg_trace_peer) { MSG_TRACE_LEAF, l->id, buf_slice(&l->other.name) };
}

/* The other server reports into the account of the connection, so a trace from another account ends here. */
static bool leaf_can_trace(const struct leaf *l, const struct msg *m)
{
	return l->other.has_traces && l->other.has_headers && m->trace->home == l->home->account;
}

static bool leaf_deliver_traced(struct sink *sink, struct sub *s, const struct msg *m)
{
	struct leaf *l = CONTAINER_OF(sink, struct leaf, sink);
	return l->state == LEAF_OPEN && leaf_may_send(l, s, m) &&
	       msg_trace_may_hop(m, leaf_trace_peer(l), leaf_can_trace(l, m)) && leaf_deliver(sink, s, m);
}

/* The node of the client has put the mark first. */
static void leaf_mark_print(struct buf *to, const struct msg *m)
{
	if (!(m->flags & MSG_FROM_PEER))
		sender_mark_print(to, sink_origin(m->from));
	else
		buf_append_slice(to,
			m->queue_count && sender_is_mark(m->queues[0]) ? m->queues[0] : SENDER_MARK_OF_EARLIER_VERSION);
	buf_append_byte(to, ' ');
}

static bool leaf_marks(const struct leaf *l, const struct msg *m)
{
	return msg_needs_sender_mark(m) && l->other.is_thebes;
}

static bool leaf_marks_jobs(struct sink *sink) { return CONTAINER_OF(sink, struct leaf, sink)->other.is_thebes; }
static bool leaf_marks_as_job(const struct leaf *l, const struct msg *m)
{
	return msg_is_job_of_other(m, &l->sink) && l->other.is_thebes;
}

static bool leaf_marks_redirects(struct sink *sink)
{
	return CONTAINER_OF(sink, struct leaf, sink)->other.marks_redirects;
}

static struct slice picks_list_queues(const struct leaf *l, const struct leaf_pick *p, const struct msg *m)
{
	struct leafs *s = l->leafs;
	buf_clear(&s->queues);
	if (leaf_marks(l, m)) leaf_mark_print(&s->queues, m);
	if (leaf_marks_as_job(l, m)) buf_printf(&s->queues, "%.*s ", SLICE_FMT(JOB_MARK));
	if (l->other.marks_redirects && msg_is_redirect_for_link(m, l->is_spoke))
		buf_printf(&s->queues, "%.*s ", SLICE_FMT(REDIRECT_MARK));
	for (; p; p = p->next_at ? &s->picks.items[p->next_at - 1] : NULL) {
		if (p->queue_bytes == 0) continue;
		buf_append(&s->queues, s->pick_queues.p + p->queue_at, p->queue_bytes);
		buf_append_byte(&s->queues, ' ');
	}
	return buf_slice(&s->queues);
}

void leaf_write_msg(struct leaf *l, const struct leaf_msg *out)
{
	size_t bytes = leaf_line_bytes_max(out) + out->header.n + out->payload.n;
	l->traffic.out_msgs++;
	l->traffic.out_bytes += out->header.n + out->payload.n;
	if (l->home) link_traffic_count(&l->home->account->sent[LINK_LEAF], out->header.n + out->payload.n);
	if (bytes <= CONN_RESERVE_MAX) {
		conn_commit(&l->conn, leaf_msg_encode(conn_reserve(&l->conn, bytes), out));
		return;
	}
	struct buf *line = &l->leafs->line;
	buf_clear(line);
	line->n = leaf_msg_line(buf_reserve(line, leaf_line_bytes_max(out)), out);
	conn_write(&l->conn, buf_slice(line));
	conn_write(&l->conn, out->header);
	conn_write(&l->conn, out->payload);
	conn_write(&l->conn, WIRE_CRLF);
}

/* Sends the queue groups that do not fit into the line of the message, and returns the others. */
static struct slice leaf_send_queues(struct leaf *l, const struct leaf_pick *p, const struct msg *m)
{
	struct leaf_queues_split split = leaf_queues_split(picks_list_queues(l, p, m), l->other.is_thebes);
	while (split.further.n) {
		leaf_write_msg(l, &(struct leaf_msg) { .subject = LEAF_QUEUES_SUBJECT,
					  .queues = leaf_queues_next_line(&split.further) });
		l->traffic.out_msgs--;
	}
	if (split.lost_count == 0) return split.own;
	l->leafs->stats.denied_msgs++;
	diag_warn_seldom(l->leafs->diag,
		"A message to \"%.*s\" is dropped for %zu queue groups behind the leaf connection to %s: they are too "
		"many, or their names too long",
		SLICE_FMT(slice_first(m->subject, LOGGED_SUBJECT_BYTES_MAX)), split.lost_count,
		buf_str(&l->other.name));
	return split.own;
}

static void leaf_prepare_reply(struct leaf *l, const struct msg *m, struct leaf_msg *out)
{
	if (slice_has_prefix(m->reply, SLICE("_GR_."))) return; /* no answer could come back */
	out->reply = m->reply;
	if (m->to.n && slice_has_prefix(m->reply, SLICE("$JS.ACK."))) out->stored_subject = m->subject;
	if (leaf_subject_is_ack(m->reply) && !(m->flags & MSG_FROM_LEAF) && msg_leaf_cluster(m).n == 0)
		announce_acks(l, m->reply);
	if (leaf_marks(l, m)) sent_pulls_note(l, m);
	if (auth_tracks_replies(&l->session)) auth_note_reply(&l->session, m->reply, io_now_ns(l->leafs->io));
}

static void leaf_send(struct leaf *l, const struct leaf_pick *p, const struct msg *m)
{
	struct leaf_msg out;
	if (announce_is_behind(l)) announce_catch_up(l, m->reply);
	out.subject = m->to.n ? m->to : m->subject;
	struct buf named_ack = { 0 };
	if (out.subject.p[0] == '$') out.subject = object_subject_outside(out.subject);
	if (out.subject.p[0] == '$' && l->session.permissions) {
		const struct slice queue =
			p->queue_bytes ? slice_of(l->leafs->pick_queues.p + p->queue_at, p->queue_bytes) : SLICE_NULL;
		out.subject = leaf_ack_to_send(l, out.subject, queue, &named_ack);
	}
	out.reply = out.stored_subject = SLICE_NULL;
	out.header = m->header;
	out.payload = m->payload;
	out.tail = m->tail;
	struct buf traced_header = { 0 };
	if (m->trace) {
		out.header = msg_trace_hop(m, leaf_trace_peer(l), leaf_can_trace(l, m), &traced_header);
		out.tail = SLICE_NULL;
	}
	if (out.header.n && !l->other.has_headers) out.header = out.tail = SLICE_NULL;
	if (m->reply.n) leaf_prepare_reply(l, m, &out);
	const bool has_mark = leaf_marks(l, m) || leaf_marks_as_job(l, m);
	out.queues = p->queue_bytes || p->next_at || has_mark ? leaf_send_queues(l, p, m) : SLICE_NULL;
	leaf_write_msg(l, &out);
	if (diag_is_on(l->leafs->diag, DIAG_TRACE))
		leaf_line(l, DIAG_TRACE, "->> [LMSG %.*s %zu]", SLICE_FMT(out.subject), out.header.n + out.payload.n);
	if (m->trace) buf_deinit(&traced_header);
	if (named_ack.p) buf_deinit(&named_ack);
}

static void leaf_chosen(struct sink *sink, const struct msg *m)
{
	struct leafs *s = CONTAINER_OF(sink, struct leaf, sink)->leafs;
	size_t first = s->picks.count;
	while (first > 0 && s->picks.items[first - 1].msg == m) first--;
	ASSERT(first < s->picks.count);
	for (const struct leaf_pick *p = &s->picks.items[first]; p < s->picks.items + s->picks.count; p++) {
		if (!p->leaf) continue;
		p->leaf->pick_at = p->outer_at;
		if (p->leaf->state == LEAF_OPEN) leaf_send(p->leaf, p, m);
	}
	s->pick_queues.n = s->picks.items[first].queue_at;
	s->picks.count = first;
	if (net_is_flooded(s->host.memory)) net_end_slowest(s->host.net, s->host.memory);
}

/* ---- the other side as a publisher ---- */

/* It waits only for links. If servers wait for each other in a circle, their links stall, and that resumes them. */
static void leaf_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	struct leaf *l = CONTAINER_OF(sink, struct leaf, sink);
	if (l->state != LEAF_OPEN) return;

	const bool is_link = queue && queue->kind != CONGESTION_OF_STREAM;
	if (is_link && conn_wait_as_link(&l->conn, queue,
			       l->congested_msg == l->traffic.in_msgs ? 0 : bytes + CONGESTION_MSG_BYTES))
		l->congested_msg = l->traffic.in_msgs;
	else if (!is_link || !conn_pace(&l->conn, queue, bytes))
		conn_stall(&l->conn, MILLIS(2) + io_random_u64(l->leafs->io) % MILLIS(3));
}

static enum msg_audience leaf_audience(struct sink *sink, struct slice reply)
{
	struct leaf *l = CONTAINER_OF(sink, struct leaf, sink);
	return l->state == LEAF_OPEN ? auth_audience(&l->session, reply, l->ping.input_ns) : MSG_FOR_NOBODY;
}

static struct sink_origin leaf_origin(struct sink *sink)
{
	return auth_session_origin(&CONTAINER_OF(sink, struct leaf, sink)->session);
}

static struct sink_leaf leaf_identify(struct sink *sink, const struct sub *s)
{
	const struct leaf *l = CONTAINER_OF(sink, struct leaf, sink);
	(void)s;
	return (struct sink_leaf) { buf_slice(&l->other.cluster), l->id };
}

/* Only a cluster of spokes announces its streams as a queue group. */
static bool leaf_may_be_stream(struct sink *sink, const struct sub *s)
{
	(void)sink;
	return s->queue.n == 0 || slice_has_prefix(s->queue, SLICE(STREAM_QUEUE_PREFIX));
}

const struct sink_ops leaf_sink_ops = { .deliver = leaf_deliver,
	.trace = leaf_deliver_traced,
	.chosen = leaf_chosen,
	.slow = leaf_slow,
	.is_congested = leaf_is_congested,
	.has_interest = leaf_has_interest,
	.print_guard = leaf_print_guard,
	.audience = leaf_audience,
	.origin = leaf_origin,
	.leaf = leaf_identify,
	.may_be_stream = leaf_may_be_stream,
	.marks_jobs = leaf_marks_jobs,
	.marks_redirects = leaf_marks_redirects };

/* ---- from the other side ---- */

/* The subject of an ack may be replaced by one in `text`. */
static bool leaf_check_message(struct leaf *l, struct msg *m, struct buf *text)
{
	struct slice subject = m->subject.p[0] == '$' ? object_subject_plain(m->subject) : m->subject;
	struct slice *checked = subject.n == m->subject.n ? &m->subject : &subject;
	/* The rules of an accepted connection only mirror its permissions. */
	if (leaf_keeps_both_ways(l, subject) || (l->is_dialed && !leaf_passes(l, &l->receives, subject))) {
		l->leafs->stats.denied_msgs++;
		return false;
	}
	if (l->session.permissions) l->conn.net->work += PERMISSION_WORK;
	if (auth_check_publish(&l->session, checked, SLICE_NULL, l->ping.input_ns) != AUTH_PUBLISH_ALLOWED) {
		if (!auth_ack_needs_name(&l->session, subject, text)) {
			leaf_deny(l, "Publish Violation - Subject", subject);
			return false;
		}
		m->subject = buf_slice(text);
	}
	if (m->reply.n == 0 || leaf_reply_accept(m)) return true;
	leaf_deny(l, "Publish Violation - Reply", m->reply);
	return false;
}

bool leaf_may_pull(struct leaf *l, struct slice ack_prefix)
{
	struct slice names = slice_from(slice_first(ack_prefix, ack_prefix.n - 1), strlen("$JS."));
	struct buf pull = { 0 };
	const bool is_plain = conf_has_empty_default_domain(l->leafs->host.conf, l->home->account->name);
	const struct slice prefix = is_plain ? SLICE("$JS.API.") : buf_slice(&l->leafs->domain_prefix);
	if (prefix.n == 0) return false;
	names = slice_from(names, (size_t)slice_find(names, '.') + 1);
	buf_printf(&pull, "%.*sCONSUMER.MSG.NEXT.%.*s", SLICE_FMT(prefix), SLICE_FMT(names));
	struct slice subject = buf_slice(&pull);
	bool may = (!l->is_dialed || leaf_passes(l, &l->receives, subject)) &&
		   auth_check_publish(&l->session, &subject, SLICE_NULL, l->ping.input_ns) == AUTH_PUBLISH_ALLOWED;
	buf_deinit(&pull);
	return may;
}

/* A message may have come for another subscriber than a stream or the API. */
static bool leaf_is_for_streams(struct leaf *l, const struct msg *m)
{
	if (leaf_subject_is_ack(m->subject) && !announce_has_acks(l, m->subject)) return false;
	for (size_t i = 0; l->shares_streams && i < m->queue_count; i++)
		if (slice_eq(m->queues[i], buf_slice(&l->leafs->stream_queue))) return true;
	return !l->shares_streams;
}

/* The other side has chosen nodes and queue groups for the old subject, so a mapped message starts afresh. Of the copies
 * that the nodes of a cluster get from a hub, that for the streams counts. */
static void leaf_publish_mapped(struct msg m)
{
	struct buf subject = { 0 };
	if (!account_map(m.account, m.subject, &subject)) {
		(void)account_publish(m.account, &m);
	} else if (subject.n && !(m.flags & MSG_NOT_PRIVATE) &&
		   !auth_is_for_server(&(struct msg) { .subject = buf_slice(&subject) })) {
		if (m.trace) msg_trace_mapping(&m, buf_slice(&subject));
		m.subject = buf_slice(&subject);
		m.flags = (m.flags & (MSG_TRACE_ONLY | MSG_IS_JOB)) | MSG_MAPPED_FROM_LEAF;
		(void)account_publish(m.account, &m);
	}
	buf_deinit(&subject);
}

static void leaf_publish(struct leaf *l, struct msg *m)
{
	struct router *r = &m->account->router;
	uint64_t work = r->stats.work;
	if (!leaf_is_for_streams(l, m)) m->flags |= MSG_NOT_PRIVATE;
	/* The subject of a delivery has not been checked, so it must not be taken for a request. Mappings have had
	 * the first copy of a redirected message. */
	if (m->to.n || m->redirect_count)
		(void)router_publish(r, m);
	else if (m->account->mapper)
		leaf_publish_mapped(*m);
	else
		(void)account_publish(m->account, m);
	l->conn.net->work += r->stats.work - work;
}

static void leaf_publish_traced(struct leaf *l, struct msg m)
{
	struct msg_trace trace;
	enum msg_trace_verdict verdict = msg_trace_begin(&trace, &m, leaf_trace_peer(l), &l->session);
	if (verdict == MSG_TRACE_PASS) leaf_publish(l, &m);
	if (verdict == MSG_TRACE_DENIED) leaf_deny(l, "Publish Violation - Trace Destination", trace.destination);
	msg_trace_end(&trace);
}

/* Publishes a message with queues or reserved headers. Receivers use the scratch buffers, so it has its own. */
static void leaf_publish_prepared(struct leaf *l, struct msg *m, struct slice queues)
{
	struct slice few[8],
		*names = queues.n <= 2 * COUNT_OF(few) ? few : mem_alloc((queues.n / 2 + 1) * sizeof *names);
	struct buf header = { 0 };
	for (struct slice name; (name = leaf_word_next(&queues)).n;) names[m->queue_count++] = name;
	m->queues = names;
	l->conn.net->work += m->queue_count;
	for (size_t i = 0; i < m->queue_count; i++) {
		if (l->other.marks_redirects && slice_eq(names[i], REDIRECT_MARK)) m->redirect_count = 1;
		if (!slice_eq(names[i], JOB_MARK)) continue;
		m->flags |= MSG_IS_JOB;
		m->audience = MSG_FOR_CLIENTS;
	}
	if (m->header.n && header_has_owned(m->header, HEADER_EDGE_PUBLISH)) {
		uint8_t *to = buf_reserve(&header, m->header.n + 2);
		m->header = slice_of(to, header_strip(to, m->header, HEADER_EDGE_PUBLISH));
		m->tail = SLICE_NULL;
	}
	if (m->to.n == 0 && msg_trace_is_possible(m->account, m->header))
		leaf_publish_traced(l, *m);
	else
		leaf_publish(l, m);
	m->queues = NULL;
	buf_deinit(&header);
	if (names != few) mem_free(names);
}

/* Returns false if the message is for an object store of the other side. */
static bool leaf_direct_object(struct leaf *l, struct msg *m, struct buf *text)
{
	const struct object_sender link = { &m->account->router, buf_slice(&l->leafs->domain_prefix), true,
		buf_slice(&l->other.cluster), m->payload };
	if (leaf_route_object(&l->object_routes, &link, l->leafs->diag, &m->subject, text) == OBJECT_PASSES)
		return true;
	l->leafs->stats.denied_msgs++;
	return false;
}

static inline void leaf_accept_message(struct leaf *l, struct msg *m, struct slice queues)
{
	struct buf text = { 0 };
	const bool is_allowed = leaf_check_message(l, m, &text) && (m->to.n || !auth_refuses_body(&l->session, m));
	if (slice_eq(m->subject, AUTH_CALLOUT_SUBJECT)) m->audience = MSG_FOR_CLIENTS; /* no stream stores passwords */
	const bool passes =
		is_allowed && (m->subject.p[0] != '$' || m->to.n || text.p || leaf_direct_object(l, m, &text));
	if (passes && (queues.n || m->header.n))
		leaf_publish_prepared(l, m, queues);
	else if (passes)
		leaf_publish(l, m);
	if (text.p) buf_deinit(&text);
}

static void leaf_accept_marked(struct leaf *l, struct msg *m, struct slice queues)
{
	const struct lineage_bytes of_link = l->session.actor;
	struct slice rest = queues;
	const struct slice mark = leaf_word_next(&rest);
	auth_session_take_mark(&l->session, mark, buf_slice(l->other.cluster.n ? &l->other.cluster : &l->other.name));
	leaf_accept_message(l, m, sender_is_mark(mark) ? rest : queues);
	l->session.actor = of_link;
}

static void leaf_receive(struct leaf *l, const struct leaf_op *op)
{
	struct account *account = l->home->account;
	l->traffic.in_msgs++;
	l->traffic.in_bytes += op->header.n + op->payload.n;
	link_traffic_count(&account->received[LINK_LEAF], op->header.n + op->payload.n);
	if (diag_is_on(l->leafs->diag, DIAG_TRACE))
		leaf_line(l, DIAG_TRACE, "<<- [LMSG %.*s %zu]", SLICE_FMT(op->subject), op->header.n + op->payload.n);
	if (op->payload.n > l->payload_bytes_max) {
		leaf_deny(l, "Maximum Payload Violation - Subject", op->subject);
		return;
	}
	struct msg m = { .subject = op->subject,
		.reply = op->reply,
		.header = op->header,
		.payload = op->payload,
		.tail = op->tail,
		.from = &l->sink,
		.account = account,
		.flags = MSG_FROM_LEAF | (l->is_spoke ? MSG_FROM_HUB : 0) | l->publish_flags };
	l->session.remote = AUTH_REMOTE_UNKNOWN; /* unless Thebes has marked the message (thebes/auth_sender.h) */
	if (op->queues.n && leaf_marks(l, &m))
		leaf_accept_marked(l, &m, op->queues);
	else
		leaf_accept_message(l, &m, op->queues);
}

void leaf_on_message(struct leaf *l, const struct leaf_op *op)
{
	if (!leaf_queues_concern(&l->further_queues, op)) {
		leaf_receive(l, op);
		return;
	}
	struct leaf_op whole = *op;
	const enum leaf_queues_verdict verdict = leaf_queues_receive(&l->further_queues, &whole);
	l->conn.net->work += op->queues.n / RULE_BYTES_EACH_WORK;
	if (verdict == LEAF_QUEUES_MESSAGE) leaf_receive(l, &whole);
	if (verdict == LEAF_QUEUES_EXCESS) leaf_refuse(l, "Protocol Violation", "a message has too many queue groups");
}
