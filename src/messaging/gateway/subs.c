/* SPDX-License-Identifier: Apache-2.0 */
/* subs — the interest of another cluster becomes remote subs in the routers of this node. Routes do not announce them:
 * each node has its own connection. */
#include "gateway_internal.h"

enum { GATEWAY_EXPECTED_MAX = 100000, GATEWAY_STORED_COMPARED_MAX = 10000 };
enum { GATEWAY_INTEREST_MIB_MAX = 2048 }; /* of one connection */
#define EXCESS_PAUSE_NS SECONDS(30)

struct slice gateway_sub_key(const void *item)
{
	const struct gateway_sub *s = item;
	return slice_of(s->key, s->key_bytes);
}

static struct slice sub_key_make(struct gateways *s, struct slice account, struct slice subject, struct slice queue)
{
	buf_clear(&s->key);
	buf_append_slice(&s->key, account);
	buf_append_byte(&s->key, ' ');
	buf_append_slice(&s->key, subject);
	if (queue.n) buf_append_byte(&s->key, ' ');
	if (queue.n) buf_append_slice(&s->key, queue);
	return buf_slice(&s->key);
}

/* The router has a second copy of the texts, and a node for each token of a pattern. */
static size_t gateway_sub_bytes(const struct gateway_sub *s)
{
	enum { SUB_BYTES = 384, TOKEN_BYTES = 96 };
	const size_t tokens = subject_is_literal(s->subject) ? 0 : subject_token_count(s->subject);
	return SUB_BYTES + 2 * s->key_bytes + tokens * TOKEN_BYTES;
}

/* The sub is not subscribed yet, because the router may notify watchers at once. */
static struct gateway_sub *gateway_sub_new(
	struct gateway *g, struct gateway_account *a, struct slice key, size_t subject_bytes)
{
	ASSERT(g->is_outbound && a->is_shared && a->account->name.n + 1 + subject_bytes <= key.n);
	struct gateway_sub *s = mem_zalloc(sizeof *s + key.n);
	s->sub = (struct sub) { .sink = &g->sink, .is_remote = true, .leaf = SUB_GATEWAY };
	s->account = a;
	s->key_bytes = key.n;
	memcpy(s->key, key.p, key.n);
	s->subject = slice_of(s->key + a->account->name.n + 1, subject_bytes);
	map_put(&g->subs, s);
	g->subs_bytes += gateway_sub_bytes(s);
	return s;
}

static void gateway_sub_subscribe(struct gateway_sub *s, struct slice queue)
{
	enum err e = router_subscribe(&s->account->account->router, &s->sub, s->subject, queue);
	ASSERT(e == OK); /* the subject was checked */
}

static void gateway_sub_free(struct gateway_sub *s)
{
	struct gateway *g = CONTAINER_OF(s->sub.sink, struct gateway, sink);
	const size_t bytes = gateway_sub_bytes(s);
	ASSERT(g->subs_bytes >= bytes);
	g->subs_bytes -= bytes;
	list_remove_if_linked(&s->link);
	router_unsubscribe(&s->sub);
	mem_free(s);
}

/* ---- announced interest ---- */

static void gateway_sub_add(struct gateway *g, struct slice key, const struct leaf_op *op)
{
	bool is_of_stream = slice_eq(op->queues, GATEWAY_STREAM_QUEUE);
	if (!subject_is_valid(op->subject) || gateway_keeps(g->gateways, op->subject)) return;
	if (!is_of_stream &&
		(slice_eq(op->queues, RESERVED_QUEUE) || slice_has_prefix(op->queues, GATEWAY_QUEUE_PREFIX)))
		return;
	struct gateway_account *a = gateway_account_get(g->gateways, op->account);
	if (!a || !a->is_shared) return;
	struct gateway_sub *s = gateway_sub_new(g, a, key, op->subject.n);
	s->is_announced = true;
	if (is_of_stream)
		list_push_back(&a->stored, &s->link);
	else
		gateway_sub_subscribe(s, op->queues);
}

/* The acks for nats-server name its cluster here, so its own interest does not match them. One sub stands for all
 * consumers of the account, until the connection ends. */
static void gateway_sub_add_acks(struct gateway *g, struct slice account)
{
	struct buf pattern = { 0 };
	buf_printf(&pattern, "%s>", buf_str(&g->other.ack_prefix));
	const struct leaf_op op = { .verb = LEAF_SUB, .account = account, .subject = buf_slice(&pattern) };
	struct slice key = sub_key_make(g->gateways, account, op.subject, SLICE_NULL);
	if (!map_get(&g->subs, key)) gateway_sub_add(g, key, &op);
	buf_deinit(&pattern);
}

/* A connection with a part of the interest would lose messages silently. A closed one shows as down, with this reason. */
static void gateway_refuse_excess(struct gateway *g)
{
	struct gateway_remote *r = g->remote;
	gateway_line(g, DIAG_ERROR,
		"Cluster %s has %zu subscriptions, which take more than %d MiB here. It gets no messages from this "
		"node "
		"until it has fewer",
		buf_str(&g->other.cluster), g->subs.count, GATEWAY_INTEREST_MIB_MAX);
	gateway_refuse(g, "the subscriptions of cluster %s exceed the limit of %d MiB", buf_str(&g->other.cluster),
		GATEWAY_INTEREST_MIB_MAX);
	if (r) redial_wait(&r->redial, EXCESS_PAUSE_NS);
}

void gateway_on_interest(struct gateway *g, const struct leaf_op *op)
{
	if (!g->other.is_thebes && op->verb == LEAF_SUB && slice_has_prefix(op->subject, GATEWAY_ACK_PREFIX))
		gateway_sub_add_acks(g, op->account);
	if (g->state != GATEWAY_OPEN) return; /* a watcher has made it too slow */
	if (op->verb == LEAF_SUB && g->subs_bytes > (size_t)GATEWAY_INTEREST_MIB_MAX << 20) {
		gateway_refuse_excess(g);
		return;
	}
	struct slice key = sub_key_make(g->gateways, op->account, op->subject, op->queues);
	struct gateway_sub *s = map_get(&g->subs, key);
	g->conn.net->work += 4 + op->subject.n / 8; /* as for a client's subscription */
	if (!s) {
		if (op->verb == LEAF_SUB) gateway_sub_add(g, key, op);
		return;
	}
	s->is_announced = op->verb == LEAF_SUB;
	if (!s->is_announced && s->expires_ns == 0) gateway_sub_free(map_del(&g->subs, key));
}

bool gateway_sub_may_be_stream(struct sink *sink, const struct sub *sub)
{
	const struct gateway *g = CONTAINER_OF(sink, struct gateway, sink);
	const struct gateway_sub *s = CONTAINER_OF((uintptr_t)sub, struct gateway_sub, sub);
	if (g->state != GATEWAY_OPEN || sub->queue.n) return false;
	return !g->other.is_thebes || map_get(&g->subs, sub_key_make(g->gateways, s->account->account->name, s->subject,
								GATEWAY_STREAM_QUEUE));
}

bool gateway_subs_drop(struct gateway *g)
{
	enum { BYTES_MAX = 64 * 1024, BYTES_EACH = 16 };
	struct gateway_sub *s;
	size_t bytes = 0;
	ASSERT(g->state == GATEWAY_CLOSED);
	while (bytes < BYTES_MAX && (s = map_next(&g->subs, &g->subs_at)) != NULL) {
		bytes += BYTES_EACH + s->key_bytes;
		gateway_sub_free(s);
	}
	return bytes < BYTES_MAX;
}

/* ---- expected answers ---- */

static void gateway_end_oldest_expected(struct gateway *g)
{
	ASSERT(g->expected_count > 0 && !list_is_empty(&g->expected));
	struct gateway_sub *s = CONTAINER_OF(list_pop_front(&g->expected), struct gateway_sub, link);
	ASSERT(s->expires_ns > 0);
	g->expected_count--;
	s->expires_ns = 0;
	if (!s->is_announced) gateway_sub_free(map_del(&g->subs, gateway_sub_key(s)));
}

void gateway_expire(struct io_timer *t)
{
	enum { EACH_TURN_MAX = 4096 };
	struct gateway *g = CONTAINER_OF(t, struct gateway, expiry_timer);
	uint64_t now = io_now_ns(g->gateways->io);
	for (size_t count = 0; g->state == GATEWAY_OPEN && g->expected_count; count++) {
		uint64_t due_ns = CONTAINER_OF(g->expected.next, struct gateway_sub, link)->expires_ns;
		if (due_ns > now || count == EACH_TURN_MAX) {
			io_timer_start(g->gateways->io, t, due_ns > now ? u64_max(due_ns - now, MILLIS(10)) : 0);
			return;
		}
		gateway_end_oldest_expected(g);
	}
}

void gateway_expect(struct gateway *g, struct gateway_account *a, struct slice reply, struct slice server)
{
	struct io *io = g->gateways->io;
	ASSERT(server.n == GATEWAY_HASH_BYTES && g->expected_count <= GATEWAY_EXPECTED_MAX);
	if (!a->is_shared) return;
	if (g->expected_count == GATEWAY_EXPECTED_MAX) {
		diag_warn_seldom(g->gateways->diag,
			"Cluster %s has sent requests from more than %d new inboxes within two seconds: an answer that "
			"is "
			"faster than the interest in its inbox may be dropped",
			buf_str(&g->other.cluster), GATEWAY_EXPECTED_MAX);
		gateway_end_oldest_expected(g);
	}
	if (g->state != GATEWAY_OPEN) return; /* a watcher has made it too slow */
	struct slice key = sub_key_make(g->gateways, a->account->name, reply, SLICE_NULL);
	struct gateway_sub *s = map_get(&g->subs, key);
	if (!s) s = gateway_sub_new(g, a, key, reply.n);
	g->expected_count += s->expires_ns == 0;
	s->expires_ns = io_now_ns(io) + GATEWAY_RECENT_NS;
	memcpy(s->server, server.p, sizeof s->server);
	list_remove_if_linked(&s->link);
	list_push_back(&g->expected, &s->link);
	if (!io_timer_is_armed(&g->expiry_timer)) io_timer_start(io, &g->expiry_timer, GATEWAY_RECENT_NS);
	g->conn.net->work += 4 + reply.n / 8;
	if (!sub_is_active(&s->sub)) gateway_sub_subscribe(s, SLICE_NULL);
}

/* ---- for monitoring ---- */

void gateway_each_account(const struct gateway *g, gateway_account_fn *each, void *arg)
{
	const struct gateway_sub *s;
	struct gateway_account *a;
	for (size_t at = 0; (s = map_next(&g->subs, &at)) != NULL;) {
		s->account->counted_subs += sub_is_active(&s->sub);
		s->account->counted_queues += s->sub.queue.n > 0;
	}
	for (size_t at = 0; (a = map_next(&g->gateways->accounts, &at)) != NULL;) {
		if (a->counted_subs) each(arg, a->account->name, a->counted_subs, a->counted_queues);
		a->counted_subs = a->counted_queues = 0;
	}
}

bool gateways_find_stored(const struct gateways *s, const struct account *account, struct slice pattern,
	struct slice *cluster, struct slice *subject)
{
	struct gateway_account *a = s ? map_get(&s->accounts, account->name) : NULL;
	size_t count = 0;
	if (!a || gateway_keeps(s, pattern)) return false;
	LIST_EACH (at, &a->stored) {
		const struct gateway_sub *stored = CONTAINER_OF(at, struct gateway_sub, link);
		if (count++ == GATEWAY_STORED_COMPARED_MAX) {
			diag_warn_seldom(s->diag,
				"Other clusters store more than %d subjects of account %.*s: the doctor compares no "
				"more",
				GATEWAY_STORED_COMPARED_MAX, SLICE_FMT(account->name));
			break;
		}
		if (!subject_overlaps(stored->subject, pattern)) continue;
		*cluster = sink_leaf(stored->sub.sink, NULL).cluster;
		*subject = stored->subject;
		return true;
	}
	return false;
}
