/* SPDX-License-Identifier: Apache-2.0 */
/* A hub with spokes that the test plays. A spoke fails at a line that would mislead nats-server: a repeated LS+ without
 * a queue, or an LS- for interest that it does not have. */
#include "../../../fuzz/fake_io.h"
#include "check.h"
#include "leaf_internal.h"

enum { SPOKES_MAX = 300, KEYS_MAX = 8000, TURNS_MAX = 100000 };

/* Key 2n is the subject `s.n`, and key 2n + 1 the same with the queue `q`. */
struct spoke {
	struct fake_stream stream;
	bool is_connected, is_isolated;
	int cluster; /* 0: it names none */
	size_t line_count, msg_count;
	uint32_t weights[KEYS_MAX]; /* as the hub has announced them */
	uint32_t weight_at_msg;     /* of bed.watched_key, when the last message came */
};

struct bed {
	struct fake_io fake;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct auth auth;
	struct conf conf;
	struct wire_info info;
	uint64_t id_last;
	struct leafs *leafs;
	struct buf text;
	size_t watched_key;
	struct sub subs[KEYS_MAX]; /* of clients of the hub */
	struct spoke spokes[SPOKES_MAX];
};

static struct bed *bed_new(uint64_t pending_bytes_max)
{
	struct bed *b = NEW(struct bed);
	fake_init(&b->fake);
	diag_init(&b->diag, DIAG_FATAL, NULL, NULL);
	mem_quota_init(&b->memory, NULL, 0);
	net_init(&b->net, &b->fake.io, &b->diag, SECONDS(1000));
	auth_init(&b->auth, &b->fake.io, 1);
	auth_set_memory(&b->auth, &b->memory);
	b->conf.leaf = (struct conf_leaf) {
		.listen.host = "", .auth_timeout_ns = SECONDS(2), .pings = { .interval_ns = SECONDS(1000), .max = 2 }
	};
	b->conf.cluster.name = "hub";
	b->conf.max_payload_bytes = 1024;
	b->conf.max_pending_bytes = pending_bytes_max;
	b->info = (struct wire_info) { .server_id = SLICE("S"), .server_name = SLICE("S"), .version = SLICE("2.9.0") };
	const struct leaf_host host = { .conf = &b->conf,
		.net = &b->net,
		.auth = &b->auth,
		.memory = &b->memory,
		.info = &b->info,
		.id_last = &b->id_last };
	b->leafs = leafs_new(&host, &(struct leaf_files) { 0 });
	return b;
}

static void spoke_take_interest(struct spoke *s, const struct leaf_op *op)
{
	uint64_t number;
	if (!slice_has_prefix(op->subject, SLICE("s."))) return;
	assert_int_equal(slice_to_u64(slice_from(op->subject, 2), &number), OK);
	uint32_t *weight = &s->weights[2 * number + (op->queues.n > 0)];
	assert_true(op->verb == LEAF_SUB ? op->queues.n || *weight == 0 : *weight > 0);
	*weight = op->verb == LEAF_UNSUB ? 0 : op->queues.n ? op->members : 1;
	s->line_count++;
}

static void spoke_read(const struct bed *b, struct spoke *s)
{
	struct leaf_parser parser = { .line_bytes_max = LEAF_LINE_BYTES_MAX, .body_bytes_max = 1024 };
	struct leaf_op op;
	for (struct slice left = buf_slice(&s->stream.out); left.n; left = slice_from(left, op.bytes)) {
		assert_int_equal(leaf_parse(&parser, left, &op), WIRE_OP);
		if (op.verb == LEAF_SUB || op.verb == LEAF_UNSUB) spoke_take_interest(s, &op);
		if (op.verb == LEAF_MSG) s->weight_at_msg = s->weights[b->watched_key];
		s->msg_count += op.verb == LEAF_MSG;
	}
	buf_clear(&s->stream.out);
}

/* Returns the number of bytes that the hub has written. */
static size_t bed_turn(struct bed *b)
{
	size_t bytes = 0;
	fake_pass(&b->fake, MILLIS(1));
	net_turn_end(&b->net);
	for (struct spoke *s = b->spokes; s < b->spokes + SPOKES_MAX; s++) {
		bytes += s->stream.out.n;
		spoke_read(b, s);
	}
	return bytes;
}

/* Returns the most bytes of one turn. */
static size_t bed_settle(struct bed *b)
{
	enum { QUIET_TURNS = 30 };
	size_t most_bytes = 0;
	for (int turn = 0, quiet = 0; quiet < QUIET_TURNS; turn++) {
		const size_t bytes = bed_turn(b);
		assert_true(turn < TURNS_MAX);
		quiet = bytes || io_timer_is_armed(&b->leafs->steps.next_turn) ? 0 : quiet + 1;
		most_bytes = size_max(most_bytes, bytes);
	}
	return most_bytes;
}

static void spoke_send(struct bed *b, struct spoke *s)
{
	while (!s->stream.reads) (void)bed_turn(b);
	fake_stream_feed(&s->stream, buf_slice(&b->text));
	buf_clear(&b->text);
}

static struct spoke *spoke_connect(struct bed *b, size_t index, int cluster, bool is_isolated)
{
	struct spoke *s = &b->spokes[index];
	*s = (struct spoke) {
		.stream.base.io = &b->fake.io, .is_connected = true, .is_isolated = is_isolated, .cluster = cluster
	};
	b->leafs->listener.inner = (struct io_listener *)(void *)b; /* only compared with NULL */
	accept_stream(&b->leafs->listener, &s->stream.base);
	b->leafs->listener.inner = NULL;
	buf_printf(&b->text, "CONNECT {\"isolate\":%s", is_isolated ? "true" : "false");
	if (cluster) buf_printf(&b->text, ",\"cluster\":\"c%d\"", cluster);
	buf_append_str(&b->text, "}\r\n");
	spoke_send(b, s);
	return s;
}

static void spoke_announce(struct bed *b, struct spoke *s, size_t key, uint32_t weight)
{
	buf_printf(&b->text, "LS%c s.%zu%s", weight ? '+' : '-', key / 2, key % 2 ? " q" : "");
	if (key % 2 && weight) buf_printf(&b->text, " %u", weight);
	buf_append_str(&b->text, "\r\n");
	spoke_send(b, s);
}

static void spoke_resume_reading(struct spoke *s)
{
	s->stream.takes_late = false;
	fake_stream_drain(&s->stream);
}

static void spoke_disconnect(struct spoke *s)
{
	s->is_connected = false;
	s->stream.base.ops->on_end(s->stream.base.owner, ERR_IO);
	fake_stream_end(&s->stream);
}

static void client_subscribe(struct bed *b, size_t key)
{
	b->subs[key].sink = &b->leafs->idle_sink;
	buf_printf(&b->text, "s.%zu", key / 2);
	const struct slice queue = key % 2 ? SLICE("q") : SLICE_NULL;
	assert_int_equal(router_subscribe(&b->auth.global->router, &b->subs[key], buf_slice(&b->text), queue), OK);
	buf_clear(&b->text);
}

static void client_publish(struct bed *b, const char *subject, const char *reply)
{
	const struct msg m = {
		.subject = slice_of_str(subject), .reply = slice_of_str(reply), .account = b->auth.global
	};
	assert_true(router_publish(&b->auth.global->router, &m) > 0);
}

static const struct leaf_table *bed_table(const struct bed *b)
{
	const struct leaf_account *a = map_get(&b->leafs->accounts, b->auth.global->name);
	return &a->table;
}

static void bed_free(struct bed *b)
{
	for (struct spoke *s = b->spokes; s < b->spokes + SPOKES_MAX; s++)
		if (s->is_connected) spoke_disconnect(s);
	leafs_close(b->leafs);
	for (int turn = 0; turn < TURNS_MAX && !leafs_are_closed(b->leafs); turn++) (void)bed_turn(b);
	for (size_t key = 0; key < KEYS_MAX; key++) router_unsubscribe(&b->subs[key]);
	leafs_free(b->leafs);
	assert_int_equal(b->auth.global->router.sub_count, 0);
	net_deinit(&b->net);
	auth_deinit(&b->auth);
	mem_quota_deinit(&b->memory);
	diag_deinit(&b->diag);
	buf_deinit(&b->text);
	mem_free(b);
}

enum { FEW_SPOKES = 7, FEW_KEYS = 60 };

static void bed_check_weights(const struct bed *b, uint32_t own[FEW_SPOKES][FEW_KEYS])
{
	for (const struct spoke *s = b->spokes; s < b->spokes + FEW_SPOKES; s++) {
		for (size_t key = 0; key < FEW_KEYS; key++) {
			uint32_t members = sub_is_active(&b->subs[key]);
			for (size_t i = 0; i < FEW_SPOKES && !s->is_isolated; i++)
				if (&b->spokes[i] != s && (s->cluster == 0 || s->cluster != b->spokes[i].cluster))
					members += own[i][key];
			assert_int_equal(s->weights[key], key % 2 ? members : members > 0);
		}
	}
}

static void each_spoke_gets_the_interest_of_all_other_clusters(void **state)
{
	static const int clusters[FEW_SPOKES] = { 0, 0, 1, 1, 2, 2, 3 };
	struct bed *b = bed_new(1024); /* a window of some lines */
	uint32_t own[FEW_SPOKES][FEW_KEYS] = { 0 };
	(void)state;
	for (size_t i = 0; i < FEW_SPOKES; i++) (void)spoke_connect(b, i, clusters[i], i == 5);

	for (int change = 1; change <= 20000; change++) {
		const size_t i = io_random_u64(&b->fake.io) % FEW_SPOKES, key = io_random_u64(&b->fake.io) % FEW_KEYS;
		const uint64_t action = io_random_u64(&b->fake.io) % 100;
		struct spoke *s = &b->spokes[i];
		if (action < 60) {
			own[i][key] = action < 40 ? 0 : key % 2 ? (uint32_t)action - 39 : 1;
			spoke_announce(b, s, key, own[i][key]);
		} else if (action < 75) {
			router_unsubscribe(&b->subs[key]);
			if (action < 65) client_subscribe(b, key);
		} else if (action < 78) {
			s->stream.takes_late = true;
		} else if (action < 79) {
			spoke_disconnect(s);
			(void)bed_turn(b);
			memset(own[i], 0, sizeof own[i]);
			(void)spoke_connect(b, i, clusters[i], i == 5);
		} else {
			(void)bed_turn(b);
		}
		if (change % 500) continue;

		for (size_t k = 0; k < FEW_SPOKES; k++) spoke_resume_reading(&b->spokes[k]);
		(void)bed_settle(b);
		bed_check_weights(b, own);
	}
	bed_free(b);
}

static void a_change_of_weight_is_not_sent_back_to_its_origin(void **state)
{
	struct bed *b = bed_new(64 * MIB);
	(void)state;
	client_subscribe(b, 1);
	struct spoke *origin = spoke_connect(b, 0, 1, false), *other = spoke_connect(b, 1, 2, false);
	for (uint32_t weight = 0; weight < 5; weight++) {
		spoke_announce(b, origin, 1, weight);
		(void)bed_settle(b);
		assert_int_equal(other->weights[1], 1 + weight);
	}
	assert_int_equal(origin->line_count, 1);
	bed_free(b);
}

static void neither_a_turn_nor_a_spoke_that_does_not_read_holds_the_whole_table(void **state)
{
	struct bed *b = bed_new(64 * MIB);
	(void)state;
	for (size_t key = 0; key < KEYS_MAX; key++) client_subscribe(b, key);
	for (size_t i = 0; i < SPOKES_MAX; i++) spoke_connect(b, i, (int)i + 1, false)->stream.takes_late = i % 30;

	assert_true(bed_settle(b) < (size_t)256 * 1024); /* of 30 MiB */
	for (size_t i = 0; i < SPOKES_MAX; i++) {
		const struct spoke *s = &b->spokes[i];
		assert_true(s->stream.takes_late ? s->line_count < KEYS_MAX / 2 : s->line_count == KEYS_MAX);
	}
	LIST_EACH (at, &b->leafs->all)
		assert_true(conn_pending_bytes(&CONTAINER_OF(at, struct leaf, link)->conn) < (size_t)60 * 1024);

	spoke_resume_reading(&b->spokes[1]);
	(void)bed_settle(b);
	assert_int_equal(b->spokes[1].line_count, KEYS_MAX);
	bed_free(b);
}

static void a_spoke_that_does_not_read_keeps_only_the_entries_that_it_was_sent(void **state)
{
	struct bed *b = bed_new(4096);
	(void)state;
	struct spoke *s = spoke_connect(b, 0, 1, false);
	s->stream.takes_late = true;
	for (size_t key = 0; key < KEYS_MAX; key++) {
		client_subscribe(b, key);
		(void)bed_turn(b);
		router_unsubscribe(&b->subs[key]);
	}
	assert_true(bed_table(b)->entries.count <= 2 && bed_table(b)->log.count <= 4);

	spoke_resume_reading(s);
	(void)bed_settle(b);
	for (size_t key = 0; key < KEYS_MAX; key++) assert_int_equal(s->weights[key], 0);
	assert_int_equal(bed_table(b)->entries.count, 1); /* for loops */
	bed_free(b);
}

static void interest_precedes_a_later_message(void **state)
{
	struct bed *b = bed_new(64 * MIB);
	(void)state;
	struct spoke *s = spoke_connect(b, 0, 1, false);
	spoke_announce(b, s, 0, 1);
	for (size_t key = 1; key < KEYS_MAX; key++) client_subscribe(b, key);
	b->watched_key = KEYS_MAX - 1;
	client_publish(b, "s.0", "");
	(void)bed_settle(b);
	assert_true(s->msg_count == 1 && s->weight_at_msg == 1);
	bed_free(b);
}

static void interest_in_a_reply_subject_overtakes_a_backlog(void **state)
{
	struct bed *b = bed_new(4096);
	(void)state;
	for (size_t key = 2; key < KEYS_MAX; key++) client_subscribe(b, key);
	struct spoke *s = spoke_connect(b, 0, 1, false);
	spoke_announce(b, s, 0, 1);
	while (!router_has_topic(&b->auth.global->router, SLICE("s.0"))) (void)bed_turn(b);

	b->watched_key = KEYS_MAX - 2;
	assert_int_equal(s->weights[b->watched_key], 0);
	client_publish(b, "s.0", "s.3999");
	(void)bed_settle(b);
	assert_int_equal(s->msg_count, 1);
	assert_int_equal(s->weight_at_msg, 1);
	for (size_t key = 2; key < KEYS_MAX; key++) assert_int_equal(s->weights[key], 1);
	bed_free(b);
}

static void subs_may_change_while_the_table_is_filled(void **state)
{
	struct bed *b = bed_new(64 * MIB);
	(void)state;
	for (size_t key = 0; key < KEYS_MAX; key++) client_subscribe(b, key);
	struct spoke *s = spoke_connect(b, 0, 1, false);
	assert_true(bed_table(b)->entries.count < KEYS_MAX / 2);
	for (size_t key = 0; key < KEYS_MAX; key += 3) router_unsubscribe(&b->subs[key]);
	for (size_t key = 0; key < KEYS_MAX; key += 9) client_subscribe(b, key);

	(void)bed_settle(b);
	for (size_t key = 0; key < KEYS_MAX; key++) assert_int_equal(s->weights[key], sub_is_active(&b->subs[key]));
	bed_free(b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_spoke_gets_the_interest_of_all_other_clusters),
		cmocka_unit_test(a_change_of_weight_is_not_sent_back_to_its_origin),
		cmocka_unit_test(neither_a_turn_nor_a_spoke_that_does_not_read_holds_the_whole_table),
		cmocka_unit_test(a_spoke_that_does_not_read_keeps_only_the_entries_that_it_was_sent),
		cmocka_unit_test(interest_precedes_a_later_message),
		cmocka_unit_test(interest_in_a_reply_subject_overtakes_a_backlog),
		cmocka_unit_test(subs_may_change_while_the_table_is_filled),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
