/* SPDX-License-Identifier: Apache-2.0 */
/* Subscriptions of a client, and deliveries to it: router_publish calls the sink, which encodes directly into the
 * conn's output. The checks here run for every copy of a message, so the common case is a few loads. */
#include "client_internal.h"

#include "thebes/auth_receive.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/auth_viewer.h"
#include "thebes/congestion.h"
#include "thebes/lease_header.h"
#include "thebes/no_responders.h"

static struct slice client_sub_sid(const struct client_sub *cs) { return slice_of(cs->sid, cs->sid_bytes); }

struct slice client_sub_key(const void *item) { return client_sub_sid(item); }

enum err client_sub_add(struct client *c, struct slice sid, struct slice subject, struct slice queue)
{
	ASSERT(sid.n <= UINT16_MAX && c->session.account);
	struct client_sub *cs = mem_zalloc(sizeof *cs + sid.n);
	cs->sub.sink = &c->sink;
	cs->sid_bytes = (uint16_t)sid.n;
	memcpy(cs->sid, sid.p, sid.n);
	/* Into the map first: the router may notify watchers of the new interest, and they may deliver at once. */
	void *old = map_put(&c->subs, cs);
	ASSERT(old == NULL);
	enum err e = router_subscribe(&c->session.account->router, &cs->sub, subject, queue);
	if (e != OK) {
		map_del(&c->subs, sid);
		mem_free(cs);
	}
	return e;
}

void client_sub_drop(struct client *c, struct client_sub *cs)
{
	map_del(&c->subs, client_sub_sid(cs));
	router_unsubscribe(&cs->sub);
	client_sub_forget_fetch(cs);
	mem_free(cs);
}

bool client_drop_subs(struct client *c)
{
	/* Measured in bytes of subjects, because the cost grows with their tokens: some milliseconds. */
	enum { BYTES_MAX = 64 * 1024, BYTES_EACH = 16, LARGE_BYTES = 4096 };
	struct client_sub *cs;
	size_t bytes = 0;
	while (bytes < BYTES_MAX && (cs = map_next(&c->subs, &c->subs_at)) != NULL) {
		bytes += BYTES_EACH + cs->sub.subject.n;
		router_unsubscribe(&cs->sub);
		client_sub_forget_fetch(cs);
		mem_free(cs);
	}
	/* Makes malloc merge the freed small blocks now. It would do so at the next large allocation, which takes a
	 * second after a million subscriptions. */
	mem_free(mem_alloc(LARGE_BYTES));
	if (bytes >= BYTES_MAX) return false;
	uint64_t seed = c->subs.seed;
	map_deinit(&c->subs);
	map_init(&c->subs, seed, client_sub_key);
	c->subs_at = 0;
	return true;
}

bool client_end_subs(struct client *c)
{
	enum { SUBS_EACH_TURN = 2048 };
	size_t at = 0;
	for (unsigned i = 0; i < SUBS_EACH_TURN && c->state == CLIENT_OPEN; i++) {
		struct client_sub *cs = map_next(&c->subs, &at);
		if (!cs) break;
		client_sub_drop(c, cs);
	}
	return c->state != CLIENT_OPEN || c->subs.count == 0;
}

/* Client libraries find their subscription by the subject and the queue in the error. */
static void client_send_revoked(struct client *c, const struct client_sub *cs)
{
	const struct slice plain[] = { cs->sub.subject, client_sub_sid(cs) },
			   queue[] = { cs->sub.subject, cs->sub.queue, client_sub_sid(cs) };
	struct buf *line = &c->clients->line;
	buf_clear(line);
	if (cs->sub.queue.n)
		wire_error_append_all(line, WIRE_ERROR_QUEUE_REVOKED, queue, COUNT_OF(queue));
	else
		wire_error_append_all(line, WIRE_ERROR_SUBSCRIPTION_REVOKED, plain, COUNT_OF(plain));
	conn_write(&c->conn, buf_slice(line));
}

static void client_sub_revoke(struct client *c, struct client_sub *cs)
{
	struct slice queue = cs->sub.queue;
	client_line(c, DIAG_INFO, "Removed sub \"%.*s\"%s%.*s%s (sid \"%.*s\") for User \"%.*s\" - not authorized",
		SLICE_FMT(cs->sub.subject), queue.n ? " using queue \"" : "", SLICE_FMT(queue), queue.n ? "\"" : "",
		SLICE_FMT(client_sub_sid(cs)), SLICE_FMT(client_user(c)));
	client_send_revoked(c, cs);
	client_sub_drop(c, cs);
}

void client_subs_recheck(struct client *c)
{
	struct buf sids = { 0 };
	struct client_sub *cs;
	c->is_filtered = false;
	for (size_t at = 0; (cs = map_next(&c->subs, &at)) != NULL;) {
		bool filtered, allowed = auth_can_subscribe(&c->session, cs->sub.subject, cs->sub.queue, &filtered);
		c->is_filtered |= filtered;
		if (allowed && !subject_is_literal(cs->sub.subject)) continue;
		buf_append_slice(&sids, client_sub_sid(cs));
		buf_append_byte(&sids, ' '); /* no sid contains a blank */
	}
	/* By sid, because a watcher of the changed interest may close other subscriptions or the session. */
	for (struct slice left = buf_slice(&sids); left.n && c->state == CLIENT_OPEN;) {
		struct slice sid = slice_first(left, (size_t)slice_find(left, ' '));
		left = slice_from(left, sid.n + 1);
		if ((cs = map_get(&c->subs, sid)) == NULL) continue;
		if (auth_can_subscribe(&c->session, cs->sub.subject, cs->sub.queue, NULL))
			router_rights_changed(&cs->sub);
		else
			client_sub_revoke(c, cs);
	}
	buf_deinit(&sids);
}

bool client_subs_in_other_account(const struct client *c)
{
	size_t at = 0;
	const struct client_sub *any = map_next(&c->subs, &at);
	return any && any->sub.router != &c->session.account->router;
}

/* ---- delivery ---- */

/* Pauses the publisher: a client after its current operation, a push consumer at once. */
static void client_slow_down(struct client *c, struct sink *from)
{
	c->clients->should_stall = true;
	if (!client_of_sink(from)) sink_slow(from, NULL, 0);
}

static uint64_t client_stall_bytes(const struct client *c) { return c->clients->options.max_pending_bytes / 4 * 3; }

bool client_slows_publishers(const struct client *c) { return conn_pending_bytes(&c->conn) > client_stall_bytes(c); }

/* Much output is pending. Returns true if the message may still be added. */
static bool client_has_space(struct client *c, struct sink *from, size_t bytes)
{
	size_t pending = conn_pending_bytes(&c->conn) + bytes;
	if (pending > client_stall_bytes(c)) client_slow_down(c, from);
	return client_check_pending(c, pending);
}

bool client_check_pending(struct client *c, size_t pending)
{
	uint64_t limit = c->clients->options.max_pending_bytes;
	if (pending <= limit) return true;
	c->clients->stats.slow_consumers++;
	c->clients->stats.slow_pending++;
	client_line(c, DIAG_INFO, "Slow Consumer Detected: MaxPending of %llu Exceeded", (unsigned long long)limit);
	client_close(c, CLOSE_SLOW_PENDING);
	return false;
}

/* Loads the memory that the next message of this size will take. The processor does that by itself only for a few
 * receivers at a time. An address beyond the chunk is harmless. */
static void output_prefetch(uintptr_t end, size_t bytes)
{
	enum { LINE_BYTES = 64, AHEAD_BYTES_MAX = 1024 };
	for (size_t at = 0; at < size_min(bytes, AHEAD_BYTES_MAX); at += LINE_BYTES)
		__builtin_prefetch((const void *)(end + LINE_BYTES + at), 1);
}

static __attribute__((noinline)) void client_send_large(struct client *c, const struct wire_msg *m)
{
	struct buf *line = &c->clients->line; /* two long names and a reply subject may exceed any reservation */
	buf_clear(line);
	line->n = wire_msg_line(buf_reserve(line, wire_line_bytes_max(m)), m);
	conn_write(&c->conn, buf_slice(line));
	conn_write(&c->conn, m->header);
	conn_write(&c->conn, m->payload);
	conn_write(&c->conn, WIRE_CRLF);
}

static inline __attribute__((always_inline)) void client_send(struct client *c, const struct wire_msg *m)
{
	size_t bytes = wire_encode_bytes_max(m);
	if (bytes > CONN_RESERVE_MAX) {
		client_send_large(c, m);
		return;
	}
	uint8_t *to = conn_reserve(&c->conn, bytes);
	size_t n = wire_msg_encode(to, m);
	output_prefetch((uintptr_t)(to + n), n);
	conn_commit(&c->conn, n);
}

static inline __attribute__((always_inline)) bool client_accepts(
	struct client *c, struct client_sub *cs, const struct msg *m)
{
	if (c->state != CLIENT_OPEN || auth_is_for_server(m)) return false;
	if (m->from == &c->sink && !c->connect.echo) return false;
	if (c->is_filtered) c->conn.net->work += PERMISSION_WORK;
	return auth_accepts(&c->session, m, cs->sub.queue, c->is_filtered);
}

/* The subscriber of a push consumer sends no request that names it, so its first delivery does. */
static void client_note_delivery(struct client *c, struct slice reply)
{
	struct sink_role role = { 0 };
	size_t at = strlen("$JS.ACK.");
	if (slice_has_prefix(reply, SLICE("$JS.ACK.")) && subject_next(reply, &at, &role.stream) &&
		subject_next(reply, &at, &role.group))
		client_roles_note(&c->roles, &role, SLICE_NULL, io_now_ns(c->clients->io));
}

static inline __attribute__((always_inline)) bool client_deliver_accepted(
	struct client *c, struct client_sub *cs, const struct msg *m)
{
	struct wire_msg out = {
		.subject = m->subject,
		.sid = client_sub_sid(cs),
		.reply = m->reply,
		.header = m->header,
		.payload = m->payload,
		.tail = m->tail,
	};
	if (!c->connect.headers && out.header.n) out.header = out.tail = SLICE_NULL;
	size_t bytes = out.header.n + out.payload.n;
	if (conn_pending_bytes_max(&c->conn) + bytes > c->clients->options.max_pending_bytes / 2 &&
		!client_has_space(c, m->from, bytes))
		return false;
	c->out_msgs++;
	c->out_bytes += bytes;
	if (out.reply.n && auth_tracks_replies(&c->session))
		auth_note_reply(&c->session, out.reply, io_now_ns(c->clients->io));
	client_send(c, &out);
	if (diag_is_on(c->clients->diag, DIAG_TRACE)) client_trace_out(c, &out);
	if (header_has_lease(m->header) && c->has_pulled) client_add_lease(c, cs, m);
	if (cs->delivered == 0 && m->to.n) client_note_delivery(c, m->reply);
	if (++cs->delivered == cs->max) client_sub_drop(c, cs);
	if (net_is_flooded(c->clients->mem_quota)) /* may close this client, with its subscriptions */
		net_end_slowest(c->clients->net, c->clients->mem_quota);
	return true;
}

static __attribute__((noinline)) bool client_deliver_masked(
	struct client *c, struct client_sub *cs, const struct msg *m)
{
	struct msg shown = *m;
	struct buf masked = { 0 };
	if (auth_mask_answer(&c->session, m, &masked)) {
		shown.payload = buf_slice(&masked);
		shown.tail = SLICE_NULL;
	}
	bool is_delivered = client_deliver_accepted(c, cs, &shown);
	buf_deinit(&masked);
	return is_delivered;
}

static inline __attribute__((always_inline)) bool client_deliver_shown(
	struct client *c, struct client_sub *cs, const struct msg *m)
{
	if (c->session.permissions && auth_may_mask(&c->session, m)) return client_deliver_masked(c, cs, m);
	return client_deliver_accepted(c, cs, m);
}

static __attribute__((noinline)) bool client_deliver_adapted(
	struct client *c, struct client_sub *cs, const struct msg *m)
{
	struct msg adapted = *m;
	struct buf header = { 0 };
	if (!client_adapt_to_failover(c, cs, m, &header)) return true;
	if (header.n) {
		adapted.header = buf_slice(&header);
		adapted.tail = SLICE_NULL;
	}
	bool is_delivered = client_deliver_shown(c, cs, &adapted);
	buf_deinit(&header);
	return is_delivered;
}

static bool client_deliver(struct sink *sink, struct sub *s, const struct msg *m)
{
	struct client *c = CONTAINER_OF(sink, struct client, sink);
	struct client_sub *cs = CONTAINER_OF(s, struct client_sub, sub);
	if (!client_accepts(c, cs, m)) return false;
	if (cs->fetch || (m->payload.n == 0 && m->header.n)) return client_deliver_adapted(c, cs, m);
	return client_deliver_shown(c, cs, m);
}

struct msg_trace_peer client_trace_peer(const struct client *c)
{
	return (struct msg_trace_peer) { MSG_TRACE_CLIENT, c->id, c->connect.name };
}

static bool client_deliver_traced(struct sink *sink, struct sub *s, const struct msg *m)
{
	struct client *c = CONTAINER_OF(sink, struct client, sink);
	const char *error = NULL;
	if (c->state != CLIENT_OPEN)
		error = "Not delivered because client is closed";
	else if (m->from == sink && !c->connect.echo)
		error = "Not delivered because of no echo";
	else if (!client_accepts(c, CONTAINER_OF(s, struct client_sub, sub), m))
		error = "Not delivered because subscription denies this subject";
	msg_trace_egress(m, client_trace_peer(c), s, error);
	return !error && (m->flags & MSG_TRACE_ONLY || client_deliver(sink, s, m));
}

/* Random, so that throttled clients do not all resume at once. */
void client_throttle(struct client *c) { conn_stall(&c->conn, MILLIS(2) + io_random_u64(c->clients->io) % MILLIS(3)); }

/* A stream or a link is congested: reads its publishers slower instead of refusing their messages. */
static void client_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	struct client *c = CONTAINER_OF(sink, struct client, sink);
	const size_t counted_bytes = c->congested_msg == c->in_msgs ? 0 : bytes + CONGESTION_MSG_BYTES;
	if (queue && conn_wait(&c->conn, queue, counted_bytes))
		c->congested_msg = c->in_msgs;
	else if (!queue || !conn_pace(&c->conn, queue, bytes))
		client_throttle(c);
}

static bool client_is_backed_up(struct sink *sink)
{
	const struct client *c = CONTAINER_OF(sink, struct client, sink);
	return conn_pending_bytes(&c->conn) > u64_min(c->clients->options.max_pending_bytes / 4, 4 * MIB);
}

static enum msg_audience client_audience(struct sink *sink, struct slice reply)
{
	struct client *c = CONTAINER_OF(sink, struct client, sink);
	return auth_audience(&c->session, reply, c->clients->now_ns);
}

static bool client_manages_users(struct sink *sink, struct sink_user *user)
{
	const struct auth_session *session = &CONTAINER_OF(sink, struct client, sink)->session;
	*user = auth_session_stored_user(session);
	return auth_session_manages_users(session);
}

static struct sink_origin client_origin(struct sink *sink)
{
	return auth_session_origin(&CONTAINER_OF(sink, struct client, sink)->session);
}

static uint64_t client_sink_id(struct sink *sink) { return CONTAINER_OF(sink, struct client, sink)->id; }

static bool client_has_interest(struct sink *sink, const struct sub *s, const struct msg *m)
{
	struct client *c = CONTAINER_OF(sink, struct client, sink);
	return m->to.n == 0 || (!auth_is_for_server(m) && auth_accepts(&c->session, m, s->queue, c->is_filtered));
}

static void client_print_guard(struct sink *sink, const struct sub *s, struct buf *to)
{
	auth_guard_print(&CONTAINER_OF(sink, struct client, sink)->session, s->subject, to);
}

/* A producer of a Memphis SDK does not register again after a reconnect, but names itself in each message. */
static void client_note_role(struct sink *sink, const struct sink_role *role)
{
	struct client *c = CONTAINER_OF(sink, struct client, sink);
	if (c->state != CLIENT_OPEN) return;
	bool may_be_named = role->header.n && c->session.account->serves_sdks;
	struct slice name = may_be_named ? header_get(role->header, SLICE("$memphis_producedBy")) : SLICE_NULL;
	client_roles_note(&c->roles, role, name, c->clients->now_ns);
}

const struct sink_ops client_sink_ops = {
	.deliver = client_deliver,
	.trace = client_deliver_traced,
	.slow = client_slow,
	.is_backed_up = client_is_backed_up,
	.has_interest = client_has_interest,
	.print_guard = client_print_guard,
	.audience = client_audience,
	.manages_users = client_manages_users,
	.origin = client_origin,
	.client_id = client_sink_id,
	.request_previews = client_request_previews,
	.note_role = client_note_role,
};

struct client *client_of_sink(struct sink *sink)
{
	return sink && sink->ops == &client_sink_ops ? CONTAINER_OF(sink, struct client, sink) : NULL;
}

bool client_send_answer(struct client *c, struct slice reply, struct slice header, struct slice payload)
{
	struct sub *s = router_find(&c->session.account->router, &c->sink, reply);
	if (!s) return false;
	struct wire_msg out = {
		.subject = reply,
		.sid = client_sub_sid(CONTAINER_OF(s, struct client_sub, sub)),
		.header = header,
		.payload = payload,
	};
	client_send(c, &out);
	return true;
}

void client_send_no_responders(struct client *c, struct slice subject, struct slice reply)
{
	struct buf header = {};
	(void)client_send_answer(c, reply, no_responders_print(&header, subject, reply), SLICE_NULL);
	buf_deinit(&header);
}
