/* SPDX-License-Identifier: Apache-2.0 */
/* Whole nodes whose measured memory the test sets: what is refused at each pressure, what is never refused, and when the
 * refusals end (docs/internals/memory.md). */
#include <stdio.h>

#include "check.h"
#include "sim/slow_links_bed.h"
#include "thebes/station_status.h"
#include "thebes/stream/memory.h"

#define ROUTES                                                                                                         \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"
#define STORE "jetstream { store_dir: \"data\" }\njournal { slot_size: 16MB, slot_count: 4 }\n"
#define STEADY "healing { balance_leaders: false }\n"
#define BUCKET "\"subjects\":[\"kv.>\"],\"max_msgs_per_subject\":1"
#define STORED "\"seq\":"
#define REFUSED "\"err_code\":10023"

enum { NODES = 3, FOLLOWER = 2 };
enum { ROOMY = 30, FULL = 70, EXHAUSTED = 85 };         /* percent of the limit */
enum { KEY_BYTES_LONG = 3000, LARGE_KEY_COUNT = 3800 }; /* a little more than a hundredth of the limit */

/* ---- the bed ---- */

static void boot(struct bed *b, unsigned node_count)
{
	for (unsigned i = 0; i < node_count; i++) bed_boot(b, "%s" STORE, node_count > 1 ? ROUTES STEADY : "");
	bed_run_for(b, SECONDS(5));
	(void)bed_connect(b, 0);
}

/* The PING makes an idle node take a turn. */
static void set_heap(struct bed *b, unsigned node, unsigned resident_percent, unsigned heap_percent)
{
	b->nodes[node].resident_bytes = GIB / 100 * resident_percent;
	b->nodes[node].heap_bytes = GIB / 100 * heap_percent;
	bed_run_for(b, MILLIS(1500));
	sim_client_send(b->clients[0].c, SLICE("PING\r\n"));
	bed_run_for(b, MILLIS(500));
}

static void set_memory(struct bed *b, unsigned node, unsigned percent) { set_heap(b, node, percent, percent); }

static const char *ask(struct bed *b, const char *subject, const char *payload)
{
	(void)bed_request(b, &b->clients[0], subject, payload);
	return buf_str(&b->answer);
}

static void expect_answer(struct bed *b, const char *subject, const char *payload, const char *part)
{
	const char *answer = ask(b, subject, payload);
	const bool expects_error = strstr(part, "err_code") || strstr(part, "memory");
	if (!strstr(answer, part) || expects_error != (strstr(answer, "\"error\"") != NULL))
		fail_msg("%.60s: expected %s, got %s", subject, part, answer);
}

static void add_stream(struct bed *b, const char *name, unsigned replicas, const char *members)
{
	char subject[80], config[400];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", name);
	(void)snprintf(config, sizeof config, "{\"name\":\"%s\",\"num_replicas\":%u,%s}", name, replicas, members);
	expect_answer(b, subject, config, "\"created\"");
	bed_run_for(b, SECONDS(1));
}

static struct stream *stream_at(struct bed *b, unsigned node, const char *name)
{
	struct station *s =
		stations_find(&b->nodes[node].node.jetstream.stations, AUTH_ACCOUNT_GLOBAL, slice_of_str(name));
	assert_non_null(s);
	return station_stream(s);
}

static struct stream_state state_at(struct bed *b, unsigned node, const char *name)
{
	struct stream_state state;
	stream_state(stream_at(b, node, name), &state);
	return state;
}

static void ignore_answer(struct peer_call *call, const struct wire_op *op)
{
	(void)call;
	(void)op;
}

static void publish_with_header(struct bed *b, const char *subject, const char *line)
{
	char header[120];
	(void)snprintf(header, sizeof header, "NATS/1.0\r\n%s\r\n\r\n", line);
	(void)peer_call(
		&b->clients[0], slice_of_str(subject), slice_of_str(header), SLICE("x"), SECONDS(10), ignore_answer, 0);
}

static void put_long_keys(struct bed *b, unsigned count)
{
	char subject[KEY_BYTES_LONG + 1];
	for (unsigned i = 0; i < count; i++) {
		(void)snprintf(subject, sizeof subject, "kv.%0*u", KEY_BYTES_LONG - 3, i);
		peer_publish(&b->clients[0], slice_of_str(subject), SLICE("x"));
		if (i % 200 == 0) bed_run_for(b, MILLIS(100));
	}
	bed_run_for(b, SECONDS(2));
}

/* The bucket KV has a large index and the key kv.old; the stream `small` has a small one. */
static void add_large_and_small(struct bed *b)
{
	add_stream(b, "KV", b->node_count, BUCKET);
	add_stream(b, "small", b->node_count, "\"subjects\":[\"small\"]");
	put_long_keys(b, LARGE_KEY_COUNT);
	expect_answer(b, "kv.old", "x", STORED);
	bed_run_for(b, SECONDS(1));
	assert_int_equal(state_at(b, 0, "KV").msgs, LARGE_KEY_COUNT + 1);
}

/* ---- refusals ---- */

static void expect_refusals_by_pressure(struct bed *b, unsigned node)
{
	char create[80], named[40];
	(void)snprintf(create, sizeof create, "{\"name\":\"NEW\",\"num_replicas\":%u}", b->node_count);
	(void)snprintf(named, sizeof named, "the memory of node n%u is full", node);
	add_large_and_small(b);

	set_memory(b, node, FULL);
	expect_answer(b, "kv.new", "x", REFUSED);
	expect_answer(b, "kv.new", "x", named);
	expect_answer(b, "$JS.API.STREAM.CREATE.NEW", create, named);
	expect_answer(b, "kv.old", "y", STORED);
	expect_answer(b, "small", "x", STORED);
	assert_true(bed_has_logged(b, "Memory is full"));

	set_memory(b, node, EXHAUSTED);
	expect_answer(b, "kv.old", "z", REFUSED);
	expect_answer(b, "small", "x", REFUSED);
	add_stream(b, "small", b->node_count, "\"subjects\":[\"small\"]"); /* a worker that starts declares it again */
	expect_answer(b, "$JS.API.STREAM.PURGE.KV", "", "\"purged\":3801");
	expect_answer(b, "$JS.API.STREAM.DELETE.small", "", "\"success\":true");

	set_memory(b, node, ROOMY);
	expect_answer(b, "kv.new", "x", STORED);
	expect_answer(b, "$JS.API.STREAM.CREATE.NEW", create, "\"created\"");
	assert_true(bed_has_logged(b, "Memory is no longer full"));
}

static void a_single_node_refuses_growth(void **state)
{
	boot(*state, 1);
	expect_refusals_by_pressure(*state, 0);
}

static void a_cluster_refuses_growth_for_one_full_node(void **state)
{
	boot(*state, NODES);
	expect_refusals_by_pressure(*state, FOLLOWER);
}

static void a_full_follower_counts_only_while_it_is_connected(void **state)
{
	struct bed *b = *state;
	boot(b, NODES);
	bed_add_stream(b, &b->clients[0], "small");
	set_memory(b, FOLLOWER, EXHAUSTED);
	expect_answer(b, "small", "x", REFUSED);

	sim_net_isolate(b->sim, b->nodes[FOLLOWER].machine, SIM_CUT_RESET);
	bed_run_for(b, SECONDS(10));
	expect_answer(b, "small", "x", STORED);

	sim_net_heal(b->sim);
	bed_run_for(b, SECONDS(20));
	expect_answer(b, "small", "x", REFUSED);
}

static void a_new_stream_avoids_a_full_node(void **state)
{
	struct bed *b = *state;
	boot(b, NODES);
	set_memory(b, FOLLOWER, EXHAUSTED);
	add_stream(b, "a", 2, "\"subjects\":[\"a\"]");
	add_stream(b, "b", 2, "\"subjects\":[\"b\"]");
	expect_answer(b, "a", "x", STORED);
	expect_answer(b, "b", "x", STORED);
}

/* ---- measuring ---- */

static void pressure_follows_the_lower_of_two_measurements(void **state)
{
	static const struct {
		unsigned resident, heap;
		enum memory_pressure pressure;
	} steps[] = {
		{ 80, 50, MEMORY_NORMAL },                                                   /* freed memory */
		{ 50, 95, MEMORY_NORMAL },                                                   /* untouched pages */
		{ 64, 64, MEMORY_NORMAL }, { 66, 66, MEMORY_FULL }, { 64, 64, MEMORY_FULL }, /* hysteresis */
		{ 81, 81, MEMORY_EXHAUSTED }, { 81, 70, MEMORY_FULL }, { 81, 62, MEMORY_NORMAL },
		{ 91, 40, MEMORY_EXHAUSTED }, /* fragmentation */
	};
	struct bed *b = *state;
	boot(b, 1);
	for (size_t i = 0; i < COUNT_OF(steps); i++) {
		set_heap(b, 0, steps[i].resident, steps[i].heap);
		assert_int_equal(b->nodes[0].node.memory_watch.use.pressure, steps[i].pressure);
	}
}

static void the_message_budget_takes_what_is_left_below_85_percent(void **state)
{
	struct bed *b = *state;
	const struct mem_quota *budget = &b->nodes[0].node.memory;
	boot(b, 1);
	set_memory(b, 0, 60);
	assert_in_range(budget->limit_bytes, GIB / 100 * 25, GIB / 100 * 26);
	set_memory(b, 0, 90);
	assert_int_equal(budget->limit_bytes, GIB / 32);
	set_memory(b, 0, ROOMY);
	assert_int_equal(budget->limit_bytes, GIB / 2);
}

/* ---- state that grows without a publisher, or shrinks only with one ---- */

static void message_ids_expire_while_their_stream_is_refused(void **state)
{
	enum { ID_COUNT = 3500 };
	struct bed *b = *state;
	boot(b, NODES);
	add_stream(b, "ids", NODES, "\"subjects\":[\"ids\"],\"duplicate_window\":20000000000");
	for (unsigned i = 0; i < ID_COUNT; i++) {
		char line[40];
		(void)snprintf(line, sizeof line, "Nats-Msg-Id: %u", i);
		publish_with_header(b, "ids", line);
		if (i % 200 == 0) bed_run_for(b, MILLIS(100));
	}

	set_memory(b, FOLLOWER, EXHAUSTED);
	const uint64_t bytes = stream_memory(stream_at(b, FOLLOWER, "ids")).duplicates;
	bed_run_for(b, SECONDS(5));
	assert_true(bytes > 0);
	assert_int_equal(stream_memory(stream_at(b, FOLLOWER, "ids")).duplicates, bytes);
	bed_run_for(b, SECONDS(20));
	for (unsigned i = 0; i < NODES; i++) assert_int_equal(stream_memory(stream_at(b, i, "ids")).duplicates, 0);
}

static void answer_job(struct peer_call *call, const struct wire_op *op)
{
	if (op && op->reply.n) peer_publish(call->peer, op->reply, slice_of_str(call->a));
}

static void work(struct bed *b, char *answer, unsigned count)
{
	char body[60];
	(void)snprintf(body, sizeof body, "{\"batch\":%u,\"expires\":3000000000}", count);
	peer_pull(&b->clients[0], SLICE("$JS.API.CONSUMER.MSG.NEXT.jobs.w"), slice_of_str(body), SECONDS(4), answer_job)
		->a = answer;
	bed_run_for(b, SECONDS(5));
}

static void add_queue(struct bed *b, const char *members, unsigned job_count)
{
	add_stream(b, "jobs", 1, members);
	expect_answer(b, "$JS.API.CONSUMER.CREATE.jobs.w",
		"{\"stream_name\":\"jobs\",\"config\":{\"durable_name\":\"w\",\"ack_policy\":\"explicit\","
		"\"max_ack_pending\":-1,\"ack_wait\":600000000000}}",
		"\"created\"");
	for (unsigned i = 0; i < job_count; i++) peer_publish(&b->clients[0], SLICE("jobs"), SLICE("x"));
	bed_run_for(b, SECONDS(1));
}

static uint64_t dead_letter_count(struct bed *b)
{
	return dead_letters_state(stream_dead_letters(stream_at(b, 0, "jobs")))->count;
}

static void failed_jobs_wait_for_memory_while_others_are_drained(void **state)
{
	struct bed *b = *state;
	char term[] = "+TERM", ack[] = "+ACK";
	boot(b, 1);
	add_queue(b, "\"retention\":\"workqueue\",\"metadata\":{\"thebes.dead_letters\":\"on\"}", 2500);
	work(b, term, 1200);

	set_memory(b, 0, EXHAUSTED);
	work(b, term, 1000);
	assert_int_equal(dead_letter_count(b), 2200);
	work(b, term, 100);
	work(b, ack, 200);
	assert_int_equal(dead_letter_count(b), 2200);
	assert_int_equal(state_at(b, 0, "jobs").msgs, 100);

	set_memory(b, 0, ROOMY);
	bed_run_for(b, SECONDS(2));
	assert_int_equal(dead_letter_count(b), 2300);
}

static void expiry_waits_for_the_memory_of_its_dead_letters(void **state)
{
	struct bed *b = *state;
	char term[] = "+TERM";
	boot(b, 1);
	add_queue(b, "\"max_age\":20000000000,\"metadata\":{\"thebes.dead_letters\":\"on\"}", 1500);
	set_memory(b, 0, EXHAUSTED);
	work(b, term, 1000);

	bed_run_for(b, SECONDS(30));
	assert_int_equal(dead_letter_count(b), 1000);
	assert_int_equal(state_at(b, 0, "jobs").msgs, 500); /* the others needed no further dead letter */

	set_memory(b, 0, ROOMY);
	bed_run_for(b, SECONDS(2));
	assert_int_equal(dead_letter_count(b), 1500);
}

static void delayed_jobs_fire_as_workers_take_them(void **state)
{
	struct bed *b = *state;
	char ack[] = "+ACK";
	boot(b, 1);
	add_queue(b, "\"retention\":\"workqueue\",\"allow_msg_schedules\":true", 0);
	for (unsigned i = 0; i < 10; i++) publish_with_header(b, "jobs", "Thebes-Delay: 10s");

	set_memory(b, 0, EXHAUSTED);
	bed_run_for(b, SECONDS(20));
	assert_int_equal(state_at(b, 0, "jobs").scheduled_count, 10);
	work(b, ack, 10);
	assert_int_equal(state_at(b, 0, "jobs").scheduled_count, 0);
	assert_int_equal(state_at(b, 0, "jobs").msgs, 0);
}

static void a_schedule_fires_for_a_worker_if_that_ends_it(void **state)
{
	struct bed *b = *state;
	char ack[] = "+ACK";
	struct buf lines = { 0 };
	boot(b, 1);
	add_queue(b, "\"subjects\":[\"jobs\",\"later\"],\"allow_msg_schedules\":true", 0);
	buf_append_str(&lines, "Nats-Schedule-Target: jobs\r\nNats-Schedule: @at ");
	time_print(&lines, io_wall_ns(b->nodes[0].node.io) + (int64_t)SECONDS(10));
	publish_with_header(b, "later", buf_str(&lines));
	buf_deinit(&lines);

	set_memory(b, 0, EXHAUSTED);
	bed_run_for(b, SECONDS(20));
	work(b, ack, 10);
	assert_int_equal(state_at(b, 0, "jobs").last_seq, 2);
}

static void many_consumers_are_refused(void **state)
{
	enum { DESCRIPTION_BYTES = 4000, CONSUMERS_MAX = 3000 };
	struct bed *b = *state;
	char subject[60], config[DESCRIPTION_BYTES + 100];
	unsigned count = 0;
	boot(b, 1);
	add_queue(b, "\"retention\":\"limits\"", 0);
	set_memory(b, 0, EXHAUSTED);

	do {
		(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.CREATE.jobs.c%u", count);
		(void)snprintf(config, sizeof config,
			"{\"stream_name\":\"jobs\",\"config\":{\"durable_name\":\"c%u\",\"description\":\"%0*u\"}}",
			count, DESCRIPTION_BYTES, 0);
	} while (!strstr(ask(b, subject, config), REFUSED) && ++count < CONSUMERS_MAX);
	assert_in_range(count, 1000, CONSUMERS_MAX - 1);

	expect_answer(b, "$JS.API.CONSUMER.DELETE.jobs.c0", "", "\"success\":true");
	expect_answer(b, subject, config, "\"created\"");
}

/* ---- catch-up ---- */

static void a_replica_postpones_a_snapshot_that_does_not_fit(void **state)
{
	enum { KEY_COUNT = 2000 };
	struct bed *b = *state;
	boot(b, NODES);
	set_memory(b, FOLLOWER, EXHAUSTED);
	add_stream(b, "KV", 2, BUCKET);
	put_long_keys(b, KEY_COUNT);

	expect_answer(b, "$JS.API.STREAM.UPDATE.KV", "{\"name\":\"KV\",\"num_replicas\":3," BUCKET "}", "\"created\"");
	bed_run_for(b, SECONDS(30));
	assert_true(bed_has_logged(b, "does not fit into the memory of this node"));
	assert_int_equal(state_at(b, FOLLOWER, "KV").msgs, 0);
	expect_answer(b, "kv.new", "x", STORED);

	set_memory(b, FOLLOWER, ROOMY);
	bed_run_for(b, SECONDS(30));
	assert_int_equal(state_at(b, FOLLOWER, "KV").msgs, KEY_COUNT + 1);
}

static void an_exhausted_replica_gets_no_backfill_until_a_purge(void **state)
{
	enum { KEY_COUNT = 2000 };
	struct bed *b = *state;
	boot(b, NODES);
	bed_add_stream(b, &b->clients[0], "KV");
	expect_answer(b, "$JS.API.STREAM.UPDATE.KV", "{\"name\":\"KV\",\"num_replicas\":3," BUCKET "}", "\"created\"");
	sim_net_isolate(b->sim, b->nodes[FOLLOWER].machine, SIM_CUT_RESET);
	bed_run_for(b, SECONDS(10));
	put_long_keys(b, KEY_COUNT);
	for (unsigned i = 0; i < 2000; i++) expect_answer(b, "kv.old", "x", STORED); /* more than libraft keeps */

	set_memory(b, FOLLOWER, EXHAUSTED);
	sim_net_heal(b->sim);
	bed_run_for(b, SECONDS(30));
	assert_true(bed_has_logged(b, "does not fit into the memory of this node"));
	assert_int_equal(state_at(b, FOLLOWER, "KV").msgs, 0);

	expect_answer(b, "$JS.API.STREAM.PURGE.KV", "{\"keep\":1}", "\"success\":true");
	bed_run_for(b, SECONDS(90));
	assert_int_equal(state_at(b, FOLLOWER, "KV").msgs, 1);
}

/* ---- answers and subscriptions ---- */

struct tally {
	unsigned large, refused;
};

static void tally_answer(struct peer_call *call, const struct wire_op *op)
{
	struct tally *tally = call->a;
	uint64_t code = 0;
	if (!op) return;
	tally->large += op->payload.n > MIB;
	tally->refused += json_number(op->payload, "err_code", &code) && code == 10023;
}

static struct tally list_keys_at_once(struct bed *b, unsigned count)
{
	struct tally tally = { 0 };
	for (unsigned i = 0; i < count; i++)
		peer_call(&b->clients[0], SLICE("$JS.API.STREAM.INFO.KV"), SLICE_NULL,
			SLICE("{\"subjects_filter\":\">\"}"), SECONDS(20), tally_answer, 0)
			->a = &tally;
	bed_run_for(b, SECONDS(21));
	return tally;
}

static void large_answers_wait_for_the_budget(void **state)
{
	enum { KEY_COUNT = 1000, REQUEST_COUNT = 24 }; /* answers of 3 MB, for a budget of 32 MiB */
	struct bed *b = *state;
	const struct mem_quota *memory = &b->nodes[0].node.memory;
	boot(b, 1);
	add_stream(b, "KV", 1, BUCKET);
	put_long_keys(b, KEY_COUNT);
	set_memory(b, 0, EXHAUSTED);

	assert_int_equal(list_keys_at_once(b, REQUEST_COUNT).large, REQUEST_COUNT);
	assert_in_range(memory->peak_bytes, 0, 2 * memory->limit_bytes);
	assert_in_range(memory->used_bytes, 0, MIB);
}

static void an_answer_beyond_the_budget_is_refused(void **state)
{
	struct bed *b = *state;
	bed_boot(b, "memory_budget: 16MB\n" STORE);
	bed_run_for(b, SECONDS(5));
	(void)bed_connect(b, 0);
	add_large_and_small(b);

	assert_int_equal(list_keys_at_once(b, 1).refused, 1);
	expect_answer(b, "$JS.API.STREAM.INFO.KV", "{\"subjects_filter\":\"kv.old\"}", "{\"kv.old\":1}");
}

/* Returns false if one of them was refused. */
static bool subscribe_long(struct bed *b, struct peer *client, unsigned first, unsigned count)
{
	char line[KEY_BYTES_LONG + 40];
	client->error[0] = '\0';
	for (unsigned i = first; i < first + count; i++) {
		(void)snprintf(line, sizeof line, "SUB %0*u s%u\r\n", KEY_BYTES_LONG, i, i);
		sim_client_send(client->c, slice_of_str(line));
		if (i % 200 == 0) bed_run_for(b, MILLIS(100));
	}
	bed_run_for(b, SECONDS(1));
	return !strstr(client->error, "maximum subscriptions exceeded");
}

static void many_subscriptions_are_refused_for_a_full_peer(void **state)
{
	struct bed *b = *state;
	boot(b, NODES);
	struct peer *leaking = bed_connect(b, 0), *worker = bed_connect(b, 0);
	set_memory(b, FOLLOWER, FULL);
	assert_true(subscribe_long(b, leaking, 0, 100));
	assert_false(subscribe_long(b, leaking, 100, LARGE_KEY_COUNT));
	assert_true(subscribe_long(b, worker, 0, 10));
	assert_non_null(strstr(ask(b, "$JS.API.THEBES.DOCTOR", ""), "subscription_memory"));

	set_memory(b, FOLLOWER, ROOMY);
	assert_true(subscribe_long(b, leaking, 2 * LARGE_KEY_COUNT, 100));
}

/* Entries that wait for the disk still reduce the budget. */
static void the_write_path_is_no_data(void **state)
{
	struct bed *b = *state;
	struct node *n = &b->nodes[0].node;
	boot(b, 1);
	n->jetstream.groups.received_bytes += GIB / 100 * (FULL - ROOMY);
	set_memory(b, 0, FULL);
	n->jetstream.groups.received_bytes -= GIB / 100 * (FULL - ROOMY);

	assert_int_equal(n->memory_watch.use.pressure, MEMORY_NORMAL);
	assert_in_range(n->memory.limit_bytes, 0, GIB / 100 * (EXHAUSTED - FULL + 1));
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		CASE(a_single_node_refuses_growth),
		CASE(a_cluster_refuses_growth_for_one_full_node),
		CASE(a_full_follower_counts_only_while_it_is_connected),
		CASE(a_new_stream_avoids_a_full_node),
		CASE(pressure_follows_the_lower_of_two_measurements),
		CASE(the_message_budget_takes_what_is_left_below_85_percent),
		CASE(message_ids_expire_while_their_stream_is_refused),
		CASE(failed_jobs_wait_for_memory_while_others_are_drained),
		CASE(expiry_waits_for_the_memory_of_its_dead_letters),
		CASE(delayed_jobs_fire_as_workers_take_them),
		CASE(a_schedule_fires_for_a_worker_if_that_ends_it),
		CASE(many_consumers_are_refused),
		CASE(large_answers_wait_for_the_budget),
		CASE(an_answer_beyond_the_budget_is_refused),
		CASE(many_subscriptions_are_refused_for_a_full_peer),
		CASE(the_write_path_is_no_data),
		CASE(a_replica_postpones_a_snapshot_that_does_not_fit),
		CASE(an_exhausted_replica_gets_no_backfill_until_a_purge),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
