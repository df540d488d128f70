/* SPDX-License-Identifier: Apache-2.0 */
/* Limits for the effect of one session on others: throttled producers, slow consumers, long turns, and memory. */
#include "session_fixture.h"

#include "sim/slow_cpu.h"
#include "thebes/congestion.h"

/* ---- consumers that are too slow ---- */

/* Peer 0 subscribes and then stops reading. Returns the session of peer 1, which will publish. */
static struct client *join_slow_and_fast(struct bed *b, const char *subs)
{
	join_quietly(b, 0);
	struct client *fast = join_quietly(b, 1);
	say(b, 0, subs);
	say(b, 0, "PING\r\n");
	hear(b, 0, "PONG\r\n");
	sim_client_read(b->peer[0], false);
	return fast;
}

static bool producer_has_rested(void *arg) { return ((struct bed *)arg)->clients.stats.stalls > 0; }

static void a_producer_is_throttled_for_a_slow_consumer(void **state)
{
	struct bed *b = *state;
	b->options.max_pending_bytes = 4 * 1024 * 1024;
	options_set(b);
	struct client *fast = join_slow_and_fast(b, "SUB foo 1\r\n");
	publish_bytes(b, 1, 60, 64 * 1024);
	assert_true(sim_run_until(b->sim, producer_has_rested, b, SECONDS(5)));
	assert_true(fast->conn.paused & CONN_PAUSE_STALL);
	assert_int_equal(fast->stalls, 1);
	sim_client_read(b->peer[0], true);
	say(b, 1, "PING\r\n");
	hear_within(b, 1, "PONG\r\n", SECONDS(5));
	assert_int_equal(b->clients.stats.slow_consumers, 0);
}

/* Deliveries of a stream also meet slow consumers. */
static void a_producer_is_not_throttled_for_messages_of_others(void **state)
{
	struct bed *b = *state;
	static uint8_t payload[64 * 1024];
	b->options.max_pending_bytes = 4 * 1024 * 1024;
	options_set(b);
	struct client *fast = join_slow_and_fast(b, "SUB foo 1\r\n");
	struct msg m = { .subject = SLICE("foo"), .payload = slice_of(payload, sizeof payload) };
	for (int i = 0; i < 60; i++) assert_int_equal(router_publish(&b->auth.global->router, &m), 1);
	net_turn_end(&b->net);
	say(b, 1, "PUB other 0\r\n\r\nPING\r\n");
	hear(b, 1, "PONG\r\n");
	assert_int_equal(fast->stalls, 0);
}

static void a_producer_is_not_throttled_with_no_stall(void **state)
{
	struct bed *b = *state;
	b->options.max_pending_bytes = 4 * 1024 * 1024;
	b->options.no_stall = true;
	options_set(b);
	(void)join_slow_and_fast(b, "SUB foo 1\r\n");
	publish_bytes(b, 1, 60, 64 * 1024);
	say(b, 1, "PING\r\n");
	hear_within(b, 1, "PONG\r\n", SECONDS(5));
	assert_int_equal(b->clients.stats.stalls, 0);
}

static void a_consumer_that_is_too_slow_is_closed(void **state)
{
	struct bed *b = *state;
	b->options.max_pending_bytes = 1024 * 1024;
	options_set(b);
	(void)join_slow_and_fast(b, "SUB foo 1\r\nSUB foo.> 2\r\n");
	publish_bytes(b, 1, 40, 64 * 1024);
	say(b, 1, "PING\r\n");
	hear_within(b, 1, "PONG\r\n", SECONDS(5));
	assert_int_equal(b->clients.stats.slow_pending, 1);
	assert_int_equal(last_reason(b), CLOSE_SLOW_PENDING);
	assert_int_equal(b->auth.global->router.sub_count, 0);
	assert_non_null(strstr(buf_str(&b->log), "Slow Consumer Detected: MaxPending of 1048576 Exceeded"));
	assert_int_equal(b->clients.count, 1);
}

/* It is its own consumer: the session is closed during its own publish. */
static void a_publisher_may_be_its_own_slow_consumer(void **state)
{
	struct bed *b = *state;
	b->options.max_pending_bytes = 300 * 1024;
	options_set(b);
	join_as(b, 0, "CONNECT {\"verbose\":true,\"headers\":true,\"no_responders\":true}");
	say(b, 0, "SUB foo 1\r\nSUB foo 2\r\nSUB foo q 3\r\nPING\r\n");
	hear(b, 0, "PONG\r\n");
	sim_client_read(b->peer[0], false);
	publish_bytes(b, 0, 20, 64 * 1024);
	sim_run_for(b->sim, SECONDS(5));
	assert_int_equal(b->clients.count, 0);
	assert_int_equal(last_reason(b), CLOSE_SLOW_PENDING);
}

/* Later subscribers still get the message, which is in the input buffer of the closed session. */
static void a_message_outlives_its_publisher(void **state)
{
	enum { BYTES = 500 * 1024 };
	struct bed *b = *state;
	b->options.max_pending_bytes = 600 * 1024;
	options_set(b);
	join_quietly(b, 0);
	join_quietly(b, 1);
	say(b, 0, "SUB foo 1\r\nSUB foo 2\r\nPING\r\n");
	hear(b, 0, "PONG\r\n");
	say(b, 1, "SUB foo 1\r\nPING\r\n");
	hear(b, 1, "PONG\r\n");
	publish_bytes(b, 0, 1, BYTES);
	hear(b, 1, "MSG foo 1 512000\r\n");
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(last_reason(b), CLOSE_SLOW_PENDING);
	struct slice got = sim_client_received(b->peer[1]);
	assert_int_equal(got.n, BYTES + 2);
	for (size_t i = 0; i < BYTES; i++) assert_int_equal(got.p[i], 'x');
}

static void a_client_that_never_reads_replies_is_closed(void **state)
{
	struct bed *b = *state;
	b->options.max_pending_bytes = 128 * 1024;
	options_set(b);
	join_quietly(b, 0);
	sim_client_read(b->peer[0], false);
	struct buf pings = { 0 };
	for (int i = 0; i < 100000; i++) buf_append_str(&pings, "PING\r\n");
	sim_client_send(b->peer[0], buf_slice(&pings));
	sim_run_for(b->sim, SECONDS(5));
	assert_int_equal(b->clients.count, 0);
	assert_int_equal(last_reason(b), CLOSE_SLOW_PENDING);
	assert_int_equal(b->clients.stats.slow_pending, 1);
	buf_deinit(&pings);
}

static void a_client_that_reads_nothing_is_closed_after_the_write_deadline(void **state)
{
	struct bed *b = *state;
	(void)join_slow_and_fast(b, "SUB foo 1\r\n");
	publish_bytes(b, 1, 10, 64 * 1024);
	sim_run_for(b->sim, SECONDS(12));
	assert_int_equal(b->clients.stats.slow_deadline, 1);
	assert_int_equal(last_reason(b), CLOSE_SLOW_DEADLINE);
}

static void a_slow_reader_stays_unless_it_slows_down_its_publishers(void **state)
{
	struct bed *b = *state;
	b->options.max_pending_bytes = 4 * 1024 * 1024;
	options_set(b);
	struct client *slow = join_quietly(b, 0);
	say(b, 0, "SUB foo 1\r\nPING\r\n");
	hear(b, 0, "PONG\r\n");
	sim_net(b->sim)->bytes_per_s = 10000;
	sim_net(b->sim)->segment_bytes_max = 1500;

	static const uint8_t payload[64 * 1024];
	const struct msg m = { .subject = SLICE("foo"), .payload = slice_of(payload, sizeof payload) };
	for (int i = 0; i < 40; i++) assert_int_equal(router_publish(&b->auth.global->router, &m), 1);
	net_turn_end(&b->net);
	sim_run_for(b->sim, SECONDS(30));
	assert_int_equal(b->clients.stats.slow_consumers, 0);

	while (conn_pending_bytes(&slow->conn) < 3600 * KIB) (void)router_publish(&b->auth.global->router, &m);
	net_turn_end(&b->net);
	sim_run_for(b->sim, SECONDS(11));
	assert_int_equal(last_reason(b), CLOSE_SLOW_DEADLINE);
}

/* ---- congested queues ---- */

/* Receives the messages to `foo`, and shrinks only when the test drains it. */
struct queue {
	struct sink sink;
	struct sub sub[2];
	struct congestion congestion;
	struct bed *bed;
	int64_t bytes, peak_bytes, drained_bytes;
	uint64_t progress_ns;
	unsigned counts[2]; /* of messages, by sub */
};
enum { QUEUE_MARK_BYTES = 200 * 1000, QUEUE_MSG_BYTES = 20 * 1000 };

static const struct queue *queue_of(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct queue, congestion);
}

static int64_t queue_room_bytes(const struct congestion *q) { return QUEUE_MARK_BYTES - queue_of(q)->bytes; }

static uint64_t queue_idle_ns(const struct congestion *q)
{
	return io_now_ns(queue_of(q)->bed->io) - queue_of(q)->progress_ns;
}

static int64_t queue_drained_bytes(const struct congestion *q) { return queue_of(q)->drained_bytes; }

static bool queue_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct queue *q = CONTAINER_OF(sink, struct queue, sink);
	q->counts[sub - q->sub]++;
	q->bytes += (int64_t)m->payload.n;
	if (q->bytes > q->peak_bytes) q->peak_bytes = q->bytes;
	if (congestion_needs_wait(&q->congestion)) msg_slow_publisher(m, &q->congestion);
	return true;
}

static void queue_open(struct queue *q, struct bed *b, struct account *first, struct account *second)
{
	static const struct sink_ops sink_ops = { .deliver = queue_deliver };
	static const struct congestion_ops congestion_ops = { queue_room_bytes, queue_idle_ns, queue_drained_bytes };
	struct account *accounts[] = { first, second };
	*q = (struct queue) { .sink.ops = &sink_ops, .congestion.ops = &congestion_ops, .bed = b };
	q->progress_ns = io_now_ns(b->io);
	for (size_t i = 0; i < COUNT_OF(accounts) && accounts[i]; i++) {
		q->sub[i].sink = &q->sink;
		assert_int_equal(router_subscribe(&accounts[i]->router, &q->sub[i], SLICE("foo"), SLICE_NULL), OK);
	}
}

static void queue_close(struct queue *q)
{
	router_unsubscribe(&q->sub[0]);
	router_unsubscribe(&q->sub[1]);
	congestion_deinit(&q->congestion);
}

/* Takes one message each second. */
static void queue_drain(struct queue *q, unsigned seconds)
{
	for (unsigned i = 0; i < seconds; i++) {
		sim_run_for(q->bed->sim, SECONDS(1));
		q->bytes -= QUEUE_MSG_BYTES;
		q->drained_bytes += QUEUE_MSG_BYTES;
		q->progress_ns = io_now_ns(q->bed->io);
	}
}

static void a_publisher_waits_while_its_queue_makes_progress(void **state)
{
	struct bed *b = *state;
	struct queue q;
	b->options.ping_interval_ns = SECONDS(5); /* the paused client answers none */
	options_set(b);
	queue_open(&q, b, b->auth.global, NULL);
	join_quietly(b, 0);
	publish_bytes(b, 0, 100, QUEUE_MSG_BYTES);

	queue_drain(&q, 61);
	assert_int_equal(q.counts[0], 70);
	assert_int_equal(q.peak_bytes, QUEUE_MARK_BYTES);
	assert_int_equal(b->clients.stats.stale, 0);

	sim_run_for(b->sim, CONGESTION_STALL_NS - MILLIS(100));
	assert_int_equal(q.counts[0], 71);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(q.counts[0], 100);
	queue_close(&q);
}

static void a_queue_that_others_keep_full_starves_no_client(void **state)
{
	enum { BULK, LIGHT };
	struct bed *b = *state;
	struct queue q;
	queue_open(&q, b, b->auth.global, NULL);
	q.bytes = 100 * (int64_t)QUEUE_MARK_BYTES;
	join_quietly(b, BULK);
	join_quietly(b, LIGHT);
	publish_bytes(b, BULK, 100, QUEUE_MSG_BYTES);
	queue_drain(&q, 41);
	assert_in_range(q.counts[0], 13, 21);

	publish_bytes(b, LIGHT, 10, 100);
	say(b, LIGHT, "PING\r\n");
	hear_within(b, LIGHT, "PONG\r\n", MILLIS(100));
	queue_close(&q);
}

static void a_wait_ends_with_its_queue_or_its_connection(void **state)
{
	struct bed *b = *state;
	struct queue q;
	queue_open(&q, b, b->auth.global, NULL);
	struct client *closed = join_quietly(b, 0);
	join_quietly(b, 1);
	publish_bytes(b, 0, 20, QUEUE_MSG_BYTES);
	publish_bytes(b, 1, 20, QUEUE_MSG_BYTES);
	say(b, 1, "PING\r\n");
	queue_drain(&q, 1);

	assert_non_null(closed->conn.wait);
	client_close(closed, CLOSE_KICKED);
	queue_close(&q);
	assert_true(list_is_empty(&b->net.congestions));
	hear(b, 1, "PONG\r\n");
}

/* ---- long turns ---- */

enum { ASKS_A_TURN = 110000 };

/* Maximum work of the router in a turn, and the turns that left input. */
struct meter {
	struct io_turn_hook hook;
	const struct router *router;
	const struct net *net;
	uint64_t last, most;
	unsigned busy_turns;
};

static void meter_turn_end(struct io_turn_hook *h)
{
	struct meter *m = CONTAINER_OF(h, struct meter, hook);
	m->most = u64_max(m->most, m->router->stats.work - m->last);
	m->last = m->router->stats.work;
	m->busy_turns += m->net->busy_turns > 0;
}

#define METER(b)                                                                                                       \
	{                                                                                                              \
		.hook.turn_end = meter_turn_end, .router = &(b)->auth.global->router, .net = &(b)->net                 \
	}

/* A publisher that causes much work shares the loop with others, even if it receives nothing. */
static void a_publisher_shares_the_loop(void **state)
{
	enum { SUBS = 1000, MSGS = 3000 };
	struct bed *b = *state;
	struct client *c = join_as(b, 0, "CONNECT {\"verbose\":false,\"pedantic\":false,\"echo\":false}");
	struct buf subs = { 0 };
	for (int i = 0; i < SUBS; i++) buf_printf(&subs, "SUB foo %d\r\n", i);
	say(b, 0, buf_str(&subs));
	struct meter m = METER(b);
	io_turn_hook_add(b->io, &m.hook);
	publish_bytes(b, 0, MSGS, 1);
	say(b, 0, "PING\r\n");
	hear(b, 0, "PONG\r\n");
	io_turn_hook_remove(b->io, &m.hook);
	assert_int_equal(c->in_msgs, MSGS);
	assert_int_equal(m.router->stats.work, (SUBS + 1) * MSGS);
	assert_in_range(m.most, 1, ASKS_A_TURN);
	buf_deinit(&subs);
}

/* No-responders replies and repeated CONNECTs count as work, too. */
static void small_requests_count_as_work(void **state)
{
	enum { SUBS = 1000, MSGS = 3000 };
	struct bed *b = *state;
	struct buf text = { 0 };
	join_quietly(b, 0);
	join_as(b, 1, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}");
	for (int i = 0; i < SUBS; i++) buf_printf(&text, "SUB reply %d\r\n", i);
	say(b, 0, buf_str(&text));
	say(b, 0, "PING\r\n");
	hear(b, 0, "PONG\r\n");
	say(b, 1, buf_str(&text));
	buf_clear(&text);
	for (int i = 0; i < MSGS; i++) buf_append_str(&text, "PUB nobody reply 0\r\n\r\n");
	struct meter m = METER(b);
	io_turn_hook_add(b->io, &m.hook);
	say(b, 1, buf_str(&text));
	say(b, 1, "PING\r\n");
	hear(b, 1, "PONG\r\n");
	assert_in_range(m.most, 1, ASKS_A_TURN);
	assert_true(m.router->stats.work >= SUBS * MSGS);
	io_turn_hook_remove(b->io, &m.hook);
	buf_deinit(&text);
}

static void repeated_logins_count_as_work(void **state)
{
	enum { SUBS = 1000, LOGINS = 1000, TURNS = SUBS * LOGINS / ASKS_A_TURN };
	struct bed *b = *state;
	struct buf text = { 0 };
	join_quietly(b, 0);
	for (int i = 0; i < SUBS; i++) buf_printf(&text, "SUB reply %d\r\n", i);
	for (int i = 0; i < LOGINS; i++) buf_append_str(&text, "CONNECT {\"verbose\":false}\r\n");
	struct meter m = METER(b);
	io_turn_hook_add(b->io, &m.hook);
	say(b, 0, buf_str(&text));
	say(b, 0, "PING\r\n");
	hear(b, 0, "PONG\r\n");
	io_turn_hook_remove(b->io, &m.hook);
	assert_true(m.busy_turns >= TURNS);
	buf_deinit(&text);
}

/* Whatever a client sends, the loop serves others after a limited part of it. */
static void every_operation_counts_as_work(void **state)
{
	static const struct {
		const char *text;
		unsigned turns; /* for BYTES of it */
	} loads[] = {
		{ "PING\r\n", 5 },
		{ "PUB nobody 0\r\n\r\n", 2 },
		{ "SUB foo.bar.baz 1\r\nUNSUB 1\r\n", 12 },
		{ "SUB foo..bar 1\r\n", 40 }, /* an error for each */
		{ "CONNECT {\"verbose\":false}\r\n", 100 },
	};
	enum { BYTES = 4000000 };
	struct bed *b = *state;
	struct buf text = { 0 };
	sim_net(b->sim)->window_bytes = sim_net(b->sim)->segment_bytes_max = 2 * BYTES;
	sim_net(b->sim)->split_ppm = 0;
	join_quietly(b, 0);
	for (size_t i = 0; i < COUNT_OF(loads); i++) {
		buf_clear(&text);
		while (text.n < BYTES) buf_append_str(&text, loads[i].text);
		b->work_sum = b->work_most = 0;
		say(b, 0, buf_str(&text));
		sim_run_for(b->sim, SECONDS(5));
		assert_int_equal(b->net.busy_turns, 0);
		assert_in_range(b->work_sum / NET_TURN_WORK_MAX, loads[i].turns, UINT32_MAX);
		assert_in_range(b->work_most, 1, NET_TURN_WORK_MAX + 2 * NET_INPUT_WORK_MIN);
	}
	buf_deinit(&text);
}

/* There is no match, but the search is long: each subject is new to the cache. */
static void long_searches_share_the_loop(void **state)
{
	enum { TOKENS = 10, MSGS = 3000 };
	struct bed *b = *state;
	struct buf text = { 0 };
	join_quietly(b, 0);
	for (unsigned i = 0; i < 1 << TOKENS; i++) {
		buf_append_str(&text, "SUB ");
		for (unsigned k = 0; k < TOKENS; k++) buf_append_str(&text, i >> k & 1 ? "a." : "*.");
		buf_printf(&text, "b %u\r\n", i);
	}
	say(b, 0, buf_str(&text));
	buf_clear(&text);
	for (unsigned i = 0; i < MSGS; i++) buf_printf(&text, "PUB a.a.a.a.a.a.a.a.a.a.%u 0\r\n\r\n", i);
	struct meter m = METER(b);
	io_turn_hook_add(b->io, &m.hook);
	say(b, 0, buf_str(&text));
	say(b, 0, "PING\r\n");
	hear(b, 0, "PONG\r\n");
	io_turn_hook_remove(b->io, &m.hook);
	assert_true(m.router->stats.work > (uint64_t)MSGS << TOKENS);
	assert_in_range(m.most, 1, ASKS_A_TURN);
	buf_deinit(&text);
}

/* ---- memory ---- */

/* The conn is being read, so it does not count as waiting for memory; but others wait for the memory that it holds. */
static void an_unfinished_large_message_closes_its_client_when_memory_is_short(void **state)
{
	struct bed *b = *state;
	enum { ELSEWHERE = 1500 * 1000 };
	static uint8_t payload[900 * 1000];
	b->memory.limit_bytes = 2000 * 1000;
	join_quietly(b, 0);
	join_quietly(b, 1);
	say(b, 0, "PUB foo 1000000\r\n");
	sim_client_send(b->peer[0], slice_of(payload, sizeof payload));
	sim_run_for(b->sim, SECONDS(1));
	assert_false(mem_quota_is_full(&b->memory));
	mem_quota_charge_unchecked(&b->memory, ELSEWHERE);
	assert_true(mem_quota_is_full(&b->memory));
	say(b, 1, "PING\r\nPUB foo 10\r\n");
	sim_run_for(b->sim, MILLIS(100));
	say(b, 1, "0123456789\r\nPING\r\n");
	hear(b, 1, "PONG\r\nPONG\r\n");
	hear_the_end(b, 0);
	assert_int_equal(last_reason(b), CLOSE_READ_ERROR);
	mem_quota_release(&b->memory, ELSEWHERE);
}

static void unfinished_messages_do_not_block_each_other(void **state)
{
	struct bed *b = *state;
	static uint8_t payload[600 * 1000];
	enum { LARGE = 3 };
	for (int i = 0; i <= LARGE; i++) join_quietly(b, i);
	for (int i = 0; i < LARGE; i++) {
		say(b, i, "PUB foo 1000000\r\n");
		sim_client_send(b->peer[i], slice_of(payload, sizeof payload));
	}
	sim_run_for(b->sim, SECONDS(1));
	b->memory.limit_bytes = b->memory.used_bytes;
	for (int i = 0; i < LARGE; i++) sim_client_send(b->peer[i], slice_of(payload, 1000));
	sim_run_for(b->sim, MILLIS(100));
	assert_int_equal(b->diag.counter[COUNTER_conns_starved], LARGE);
	for (int i = 0; i < 2; i++) { /* one read is answered even then */
		say(b, LARGE, "PING\r\n");
		hear(b, LARGE, "PONG\r\n");
	}
	assert_int_equal(b->clients.count, LARGE); /* one was closed */
}

/* All copies of a message are made before any receiver could be slowed down. */
static void one_message_for_many_slow_clients_stays_within_memory(void **state)
{
	struct bed *b = *state;
	enum { SUBSCRIBERS = 3, BYTES = 1000 * 1000 };
	sim_net(b->sim)->window_bytes = 16384;
	for (int i = 0; i < SUBSCRIBERS; i++) {
		join_quietly(b, i);
		say(b, i, "SUB foo 1\r\nPING\r\n");
		hear(b, i, "PONG\r\n");
		sim_client_read(b->peer[i], false);
	}
	join_quietly(b, SUBSCRIBERS);
	b->memory.limit_bytes = BYTES * 2;
	publish_bytes(b, SUBSCRIBERS, 1, BYTES);
	say(b, SUBSCRIBERS, "PING\r\n");
	hear_within(b, SUBSCRIBERS, "PONG\r\n", SECONDS(5));
	/* the limit, an eighth more, and the copy that exceeded it */
	assert_in_range(b->memory.peak_bytes, BYTES * 2, BYTES * 2 / 8 * 9 + BYTES + 65536);
	assert_int_equal(last_reason(b), CLOSE_SLOW_PENDING);
	assert_int_equal(
		b->clients.open_count, SUBSCRIBERS - 1); /* besides the message itself there is memory for one copy */
	assert_non_null(strstr(buf_str(&b->log), "pending while memory_budget is used up"));
}

enum { STUCK, LOUD, CALM, CALM_TOO };

static void join_tenant(struct bed *b, int peer, const char *user)
{
	char connect[100];
	(void)snprintf(connect, sizeof connect, "CONNECT {\"verbose\":false,\"user\":\"%s\",\"pass\":\"p\"}", user);
	join_as(b, peer, connect);
}

static void subscribe_and_stop_reading(struct bed *b, int peer)
{
	say(b, peer, "SUB foo 1\r\nPING\r\n");
	hear(b, peer, "PONG\r\n");
	sim_client_read(b->peer[peer], false);
}

/* Returns the share of the account `loud`, whose subscriber has stopped reading. */
static struct mem_quota *join_tenants(struct bed *b, const char *other_user)
{
	const struct auth_account_conf accounts[] = {
		{ .name = SLICE("loud"), .max_connections = -1, .max_subscriptions = -1, .max_payload = -1 },
		{ .name = SLICE("calm"), .max_connections = -1, .max_subscriptions = -1, .max_payload = -1 },
	};
	const struct auth_user_conf users[] = {
		{ .user = SLICE("loud"), .password = SLICE("p"), .account = SLICE("loud") },
		{ .user = SLICE("calm"), .password = SLICE("p"), .account = SLICE("calm") },
	};
	const struct auth_conf conf = { .users = users, .user_count = 2, .accounts = accounts, .account_count = 2 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	buf_deinit(&why);
	sim_net(b->sim)->window_bytes = 16384;
	join_tenant(b, STUCK, "loud");
	join_tenant(b, LOUD, "loud");
	join_tenant(b, CALM, other_user);
	subscribe_and_stop_reading(b, STUCK);
	return &auth_account(&b->auth, SLICE("loud"))->memory;
}

static bool a_conn_is_starved(void *arg) { return ((struct bed *)arg)->diag.counter[COUNTER_conns_starved] > 0; }

static void an_account_that_fills_the_memory_pauses_only_itself(void **state)
{
	struct bed *b = *state;
	(void)join_tenants(b, "calm");
	b->memory.limit_bytes = 1000 * 1000;
	publish_bytes(b, LOUD, 1200, 1000);
	say(b, LOUD, "PING\r\n");
	assert_true(sim_run_until(b->sim, a_conn_is_starved, b, SECONDS(5)));
	join_tenant(b, CALM_TOO, "calm");
	for (int i = 0; i < 3; i++) {
		say(b, CALM, "PING\r\n");
		hear(b, CALM, "PONG\r\n");
	}
	assert_int_equal(b->diag.counter[COUNTER_conns_starved], 1);
	assert_int_equal(b->clients.stats.slow_consumers, 0);
	hear(b, LOUD, "PONG\r\n"); /* long before the write deadline, although little output waits */
	assert_int_equal(b->clients.stats.slow_pending, 1);
}

static void a_single_account_keeps_a_subscriber_with_little_output(void **state)
{
	struct bed *b = *state;
	(void)join_tenants(b, "loud");
	b->memory.limit_bytes = 1000 * 1000;
	publish_bytes(b, LOUD, 1200, 1000);
	say(b, LOUD, "PING\r\n");
	sim_run_for(b->sim, SECONDS(5));
	assert_true(a_conn_is_starved(b));
	sim_client_read(b->peer[STUCK], true);
	hear(b, LOUD, "PONG\r\n");
	assert_int_equal(b->clients.stats.slow_consumers, 0);
}

/* The slowest subscriber of all belongs to an account that is within its share. */
static void the_account_with_the_most_memory_loses_a_subscriber(void **state)
{
	enum { ELSEWHERE = 6 * 1000 * 1000 };
	struct bed *b = *state;
	struct mem_quota *loud = join_tenants(b, "calm");
	join_tenant(b, CALM_TOO, "calm");
	subscribe_and_stop_reading(b, CALM_TOO);
	b->memory.limit_bytes = ELSEWHERE;
	publish_bytes(b, LOUD, 3, 100 * 1000);
	sim_run_for(b->sim, SECONDS(1));
	mem_quota_charge_unchecked(loud, ELSEWHERE);
	publish_bytes(b, CALM, 20, 100 * 1000);
	say(b, CALM, "PING\r\n");
	hear_within(b, CALM, "PONG\r\n", SECONDS(5));
	assert_int_equal(b->clients.stats.slow_pending, 1);
	assert_int_equal(auth_account(&b->auth, SLICE("loud"))->connection_count, 1);
	assert_int_equal(auth_account(&b->auth, SLICE("calm"))->connection_count, 2);
	mem_quota_release(loud, ELSEWHERE);
}

static void accounts_share_a_congested_queue_equally(void **state)
{
	struct bed *b = *state;
	struct queue q;
	(void)join_tenants(b, "calm");
	join_tenant(b, CALM_TOO, "calm");
	client_close(clients_find(&b->clients, 1), CLOSE_KICKED); /* STUCK */
	sim_net(b->sim)->window_bytes = 128 * KIB;
	queue_open(&q, b, auth_account(&b->auth, SLICE("loud")), auth_account(&b->auth, SLICE("calm")));
	publish_bytes(b, LOUD, 100, QUEUE_MSG_BYTES);
	publish_bytes(b, CALM, 100, QUEUE_MSG_BYTES);
	publish_bytes(b, CALM_TOO, 100, QUEUE_MSG_BYTES);
	queue_drain(&q, 5);

	q.counts[0] = q.counts[1] = 0;
	queue_drain(&q, 60);
	assert_in_range(q.counts[0], 27, 33);
	assert_in_range(q.counts[1], 27, 33);
	assert_in_range(q.peak_bytes, QUEUE_MARK_BYTES, QUEUE_MARK_BYTES + 2 * QUEUE_MSG_BYTES);
	queue_close(&q);
}

static void memory_is_released(void **state)
{
	struct bed *b = *state;
	for (int i = 0; i < PEERS; i++) join_quietly(b, i);
	assert_int_equal(b->memory.used_bytes, 0);
	say(b, 0, "PUB foo 100\r\nnot all of it");
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(
		b->memory.used_bytes, strlen("PUB foo 100\r\n") + 100 + 2); /* no more than the whole message */
	sim_client_free(b->peer[0]);
	b->peer[0] = NULL;
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(b->memory.used_bytes, 0);
	assert_int_equal(last_reason(b), CLOSE_CLIENT);
}

static void slow_input_of_many_clients_takes_several_turns(void **state)
{
	struct bed *b = *state;
	struct sim_client *crowd[90];
	struct slow_cpu cpu;
	for (size_t i = 0; i < COUNT_OF(crowd); i++) {
		join_quietly(b, 0);
		crowd[i] = b->peer[0];
	}

	slow_cpu_begin(&cpu, b->io);
	b->work_most = b->work_sum = 0;
	sim_node_pause(b->node, MILLIS(100));
	for (size_t i = 0; i < COUNT_OF(crowd); i++) sim_client_send(crowd[i], SLICE("PUB a 0\r\n\r\nPING\r\n"));
	for (size_t i = 0; i < COUNT_OF(crowd); i++) {
		b->peer[0] = crowd[i];
		hear(b, 0, "PONG\r\n");
	}
	slow_cpu_end(&cpu, b->io);

	assert_in_range(b->work_most, 1, b->work_sum / 4);
	for (size_t i = 0; i + 1 < COUNT_OF(crowd); i++) sim_client_free(crowd[i]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_producer_is_throttled_for_a_slow_consumer, setup, teardown),
		cmocka_unit_test_setup_teardown(a_producer_is_not_throttled_for_messages_of_others, setup, teardown),
		cmocka_unit_test_setup_teardown(a_producer_is_not_throttled_with_no_stall, setup, teardown),
		cmocka_unit_test_setup_teardown(a_consumer_that_is_too_slow_is_closed, setup, teardown),
		cmocka_unit_test_setup_teardown(a_publisher_may_be_its_own_slow_consumer, setup, teardown),
		cmocka_unit_test_setup_teardown(a_publisher_shares_the_loop, setup, teardown),
		cmocka_unit_test_setup_teardown(long_searches_share_the_loop, setup, teardown),
		cmocka_unit_test_setup_teardown(small_requests_count_as_work, setup, teardown),
		cmocka_unit_test_setup_teardown(repeated_logins_count_as_work, setup, teardown),
		cmocka_unit_test_setup_teardown(every_operation_counts_as_work, setup, teardown),
		cmocka_unit_test_setup_teardown(a_message_outlives_its_publisher, setup, teardown),
		cmocka_unit_test_setup_teardown(a_client_that_never_reads_replies_is_closed, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_client_that_reads_nothing_is_closed_after_the_write_deadline, setup, teardown),
		cmocka_unit_test_setup_teardown(
			an_unfinished_large_message_closes_its_client_when_memory_is_short, setup, teardown),
		cmocka_unit_test_setup_teardown(unfinished_messages_do_not_block_each_other, setup, teardown),
		cmocka_unit_test_setup_teardown(one_message_for_many_slow_clients_stays_within_memory, setup, teardown),
		cmocka_unit_test_setup_teardown(an_account_that_fills_the_memory_pauses_only_itself, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_single_account_keeps_a_subscriber_with_little_output, setup, teardown),
		cmocka_unit_test_setup_teardown(the_account_with_the_most_memory_loses_a_subscriber, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_slow_reader_stays_unless_it_slows_down_its_publishers, setup, teardown),
		cmocka_unit_test_setup_teardown(a_publisher_waits_while_its_queue_makes_progress, setup, teardown),
		cmocka_unit_test_setup_teardown(a_queue_that_others_keep_full_starves_no_client, setup, teardown),
		cmocka_unit_test_setup_teardown(a_wait_ends_with_its_queue_or_its_connection, setup, teardown),
		cmocka_unit_test_setup_teardown(accounts_share_a_congested_queue_equally, setup, teardown),
		cmocka_unit_test_setup_teardown(slow_input_of_many_clients_takes_several_turns, setup, teardown),
		cmocka_unit_test_setup_teardown(memory_is_released, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
