/* SPDX-License-Identifier: Apache-2.0 */
/* Clients publish faster than the links between the nodes carry. They must be slowed down: no message is refused,
 * dropped or reordered, no link is cut, and no leader is deposed. */
#include <stdio.h>

#include "check.h"
#include "links/watch.h"
#include "sim/slow_links_bed.h"

#define ROUTES                                                                                                         \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"
#define STORE "jetstream { store_dir: \"data\" }\njournal { slot_size: 16MB, slot_count: 4 }\n"
#define SMALL_QUEUES "max_pending: 1MB\nmax_payload: 256KB\n"
#define SMALL_BUDGET "memory_budget: 32MB\n"
#define NEVER_NS SECONDS(3600)

enum { CHUNK_BYTES = 128 * 1024, KBIT_500 = 62500, MBIT_8 = 1000 * 1000 };
enum { LEADER, FOLLOWER, OTHER_FOLLOWER, WITHOUT_JETSTREAM };

/* The answers to pipelined publishes, or the messages of a subscription. */
struct tally {
	unsigned sent_count, ok_count, error_count, no_responders_count, misplaced_count;
	uint64_t latency_ns; /* of the last PubAck */
};

static unsigned tally_answer_count(const struct tally *t)
{
	return t->ok_count + t->error_count + t->no_responders_count;
}

static void tally_on_answer(struct peer_call *call, const struct wire_op *op)
{
	if (!op) return;
	struct tally *t = call->a;
	uint64_t seq = 0;
	if (op->payload.n == 0) {
		t->no_responders_count++;
	} else if (json_number(op->payload, "seq", &seq) && seq) {
		t->ok_count++;
		t->misplaced_count += seq != call->n;
		t->latency_ns = sim_now_ns(call->peer->s) - call->sent_ns;
	} else {
		t->error_count++;
	}
}

static void tally_on_message(struct peer_call *call, const struct wire_op *op)
{
	if (!op) return;
	struct tally *t = call->a;
	t->misplaced_count += le64_get(op->payload.p) != t->ok_count++;
}

static struct slice chunk_numbered(uint8_t *chunk, uint64_t number, size_t bytes)
{
	memset(chunk, 'x', bytes);
	le64_put(chunk, number);
	return slice_of(chunk, bytes);
}

static void upload(struct peer *client, const char *subject, struct tally *t, unsigned count, size_t bytes)
{
	uint8_t *chunk = mem_alloc(bytes);
	for (unsigned i = 0; i < count; i++) {
		const struct slice payload = chunk_numbered(chunk, t->sent_count, bytes);
		struct peer_call *call =
			peer_call(client, slice_of_str(subject), SLICE_NULL, payload, NEVER_NS, tally_on_answer, 0);
		call->a = t;
		call->n = ++t->sent_count;
	}
	mem_free(chunk);
}

static void await_answers(struct bed *b, const struct tally *t, unsigned seconds_max)
{
	for (unsigned s = 0; s < seconds_max && tally_answer_count(t) < t->sent_count; s++) bed_run_for(b, SECONDS(1));
}

static void expect_all_in_order(const struct tally *t)
{
	assert_int_equal(t->no_responders_count, 0);
	assert_int_equal(t->error_count, 0);
	assert_int_equal(t->misplaced_count, 0);
	assert_int_equal(t->ok_count, t->sent_count);
}

/* ---- uploads to a replicated stream ---- */

/* Returns a client of the leader of the streams `bulk` and `light`. */
static struct peer *boot_cluster(struct bed *b, const char *settings)
{
	for (unsigned i = 0; i < 3; i++)
		bed_boot(b, ROUTES STORE "healing { balance_leaders: false }\nserver_tags: [n%u]\n%s", i, settings);
	bed_boot(b, ROUTES "%s", settings);
	bed_run_for(b, SECONDS(5));
	struct peer *client = bed_connect(b, LEADER);
	bed_add_stream(b, client, "bulk");
	bed_add_stream(b, client, "light");
	return client;
}

/* Another stream gets a small message each second, from the same node. */
static void expect_upload_to_succeed(struct bed *b, unsigned node, uint64_t bytes_per_s, unsigned count, size_t bytes)
{
	struct tally bulk = { 0 }, light = { 0 };
	struct peer *uploader = bed_connect(b, node), *neighbour = bed_connect(b, node);
	const uint64_t election_count = bed_counter_sum(b, COUNTER_raft_elections);
	const uint64_t seconds_max = count * bytes / bytes_per_s * 3 / 2 + 2 * bytes / bytes_per_s + 5;
	bed_limit_links(b, bytes_per_s);

	upload(uploader, "bulk", &bulk, count, bytes);
	for (unsigned s = 0; s < seconds_max && tally_answer_count(&bulk) < count; s++) {
		upload(neighbour, "light", &light, 1, 8);
		bed_run_for(b, SECONDS(1));
	}
	await_answers(b, &light, 30);

	expect_all_in_order(&bulk);
	expect_all_in_order(&light);
	assert_int_equal(bed_counter_sum(b, COUNTER_raft_elections), election_count);
	assert_false(bed_has_logged(b, "does not answer"));
	assert_false(bed_has_logged(b, "is closed"));
}

static void an_upload_at_a_follower_is_slowed_down(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, FOLLOWER, MBIT_8, 96, CHUNK_BYTES);
}

static void an_upload_at_the_leader_is_slowed_down(void **state)
{
	(void)boot_cluster(*state, "memory_budget: 32MB\n");
	expect_upload_to_succeed(*state, LEADER, MBIT_8, 160, CHUNK_BYTES);
}

static void an_upload_delays_other_streams_only_briefly(void **state)
{
	struct bed *b = *state;
	struct tally bulk = { 0 }, light = { 0 };
	struct peer *uploader = boot_cluster(b, ""), *neighbour = bed_connect(b, LEADER);
	bed_limit_links(b, MBIT_8);
	upload(uploader, "bulk", &bulk, 144, CHUNK_BYTES);
	bed_run_for(b, SECONDS(10));

	upload(neighbour, "light", &light, 1, 8);
	await_answers(b, &light, 10);
	expect_all_in_order(&light);
	assert_in_range(light.latency_ns, 0, MILLIS(1500));
	assert_true(bulk.ok_count < bulk.sent_count);
}

static void an_upload_at_a_node_without_jetstream_is_slowed_down(void **state)
{
	(void)boot_cluster(*state, "max_pending: 4MB\n");
	expect_upload_to_succeed(*state, WITHOUT_JETSTREAM, MBIT_8, 64, CHUNK_BYTES);
}

static void a_node_without_jetstream_keeps_its_slow_upstream(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, WITHOUT_JETSTREAM, KBIT_500, 16, CHUNK_BYTES);
}

static void an_upload_at_a_follower_survives_500_kbit(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, FOLLOWER, KBIT_500, 24, CHUNK_BYTES);
}

/* Each route is full in both directions, and its PINGs wait behind the uploads. */
static void uploads_in_opposite_directions_both_finish(void **state)
{
	struct bed *b = *state;
	struct tally there = { 0 }, back = { 0 };
	struct peer *at_n0 = boot_cluster(b, "ping_interval: \"1s\"\n"), *at_n1 = bed_connect(b, FOLLOWER);
	(void)bed_request(b, at_n0, "$JS.API.STREAM.LEADER.STEPDOWN.light", "{\"placement\":{\"preferred\":\"n1\"}}");
	bed_run_for(b, SECONDS(1));
	bed_limit_links(b, KBIT_500);

	upload(at_n0, "light", &there, 16, CHUNK_BYTES);
	upload(at_n1, "bulk", &back, 16, CHUNK_BYTES);
	await_answers(b, &there, 90);
	await_answers(b, &back, 30);
	expect_all_in_order(&there);
	expect_all_in_order(&back);
	assert_false(bed_has_logged(b, "is closed"));
}

static void a_message_may_take_longer_than_an_election(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, LEADER, KBIT_500, 1, 1000000);
}

static void a_leader_that_vanishes_from_a_saturated_link_is_replaced(void **state)
{
	struct bed *b = *state;
	struct tally bulk = { 0 };
	struct peer *uploader = boot_cluster(b, ""), *other = bed_connect(b, FOLLOWER);
	bed_limit_links(b, KBIT_500);
	upload(uploader, "bulk", &bulk, 16, CHUNK_BYTES);
	bed_run_for(b, SECONDS(5));

	sim_net_isolate(b->sim, b->nodes[LEADER].machine, SIM_CUT_STALL);
	bed_run_for(b, SECONDS(4));
	uint64_t seq = 0;
	assert_true(json_number(bed_request(b, other, "light", "x"), "seq", &seq));
	assert_int_equal(seq, 1);
}

/* ---- a leader that stores more slowly than its routes deliver ---- */

/* All of it would exceed the leader's memory budget, of which large messages get half. */
static void expect_to_be_paced_by_the_leader(struct bed *b, unsigned node, unsigned publisher_count, size_t bytes)
{
	struct tally t = { 0 };
	struct peer *publishers[BED_CLIENTS_MAX];
	for (unsigned i = 0; i < publisher_count; i++) publishers[i] = bed_connect(b, node);
	const unsigned count = (unsigned)((bytes < CHUNK_BYTES ? 40 : 24) * MIB / (bytes + 256) / publisher_count);
	for (unsigned i = 0; i < publisher_count; i++) upload(publishers[i], "bulk", &t, count, bytes);
	await_answers(b, &t, 60);
	if (publisher_count > 1) t.misplaced_count = 0;
	expect_all_in_order(&t);
}

static void slow_down_disks(struct bed *b)
{
	for (unsigned i = 0; i < 3; i++)
		sim_disk(b->nodes[i].machine)->sync_delay_min_ns = sim_disk(b->nodes[i].machine)->sync_delay_max_ns =
			MILLIS(300);
}

static void slow_down_replication(struct bed *b)
{
	sim_path(b->nodes[LEADER].machine, b->nodes[FOLLOWER].machine)->bytes_per_s = 2 * (uint64_t)MBIT_8;
	sim_path(b->nodes[LEADER].machine, b->nodes[OTHER_FOLLOWER].machine)->bytes_per_s = 2 * (uint64_t)MBIT_8;
}

static void slow_replication_pauses_a_publisher_at_a_follower(void **state)
{
	(void)boot_cluster(*state, SMALL_BUDGET);
	slow_down_replication(*state);
	expect_to_be_paced_by_the_leader(*state, FOLLOWER, 1, CHUNK_BYTES);
}

static void slow_replication_pauses_a_publisher_at_a_node_without_jetstream(void **state)
{
	(void)boot_cluster(*state, SMALL_BUDGET);
	slow_down_replication(*state);
	expect_to_be_paced_by_the_leader(*state, WITHOUT_JETSTREAM, 1, CHUNK_BYTES);
}

static void slow_replication_pauses_many_publishers(void **state)
{
	(void)boot_cluster(*state, SMALL_BUDGET);
	slow_down_replication(*state);
	expect_to_be_paced_by_the_leader(*state, FOLLOWER, 32, CHUNK_BYTES);
}

static void slow_disks_pause_a_publisher_of_small_messages(void **state)
{
	(void)boot_cluster(*state, SMALL_BUDGET);
	slow_down_disks(*state);
	expect_to_be_paced_by_the_leader(*state, FOLLOWER, 1, 2000);
}

static void worker_on_confirmation(struct peer_call *call, const struct wire_op *op)
{
	struct tally *t = call->a;
	if (op) t->ok_count += op->header.n == 0;
	if (op) t->no_responders_count += op->header.n > 0;
}

static void worker_on_job(struct peer_call *call, const struct wire_op *op)
{
	enum { RESULT_BYTES = 30 * 1000 };
	struct buf header = { 0 };
	if (!op || op->reply.n == 0) return;

	buf_printf(&header, "NATS/1.0\r\nThebes-Result: \"%0*d\"\r\n\r\n", RESULT_BYTES, 0);
	struct peer_call *ack = peer_call(
		call->peer, op->reply, buf_slice(&header), SLICE("+ACK"), NEVER_NS, worker_on_confirmation, 0);
	ack->a = call->a;
	buf_deinit(&header);
}

/* Its results together exceed the leader's memory budget. */
static void expect_worker_to_be_paced(struct bed *b, unsigned node)
{
	enum { JOB_COUNT = 1200 };
	struct tally jobs = { 0 }, acks = { .sent_count = JOB_COUNT };
	struct peer *client = boot_cluster(b, SMALL_BUDGET), *worker = bed_connect(b, node);
	(void)bed_request(b, client, "$JS.API.CONSUMER.DURABLE.CREATE.bulk.workers",
		"{\"stream_name\":\"bulk\",\"config\":{\"durable_name\":\"workers\",\"ack_policy\":\"explicit\","
		"\"max_ack_pending\":-1,\"ack_wait\":600000000000}}");
	const struct slice updated = bed_request(b, client, "$JS.API.STREAM.UPDATE.bulk",
		"{\"name\":\"bulk\",\"num_replicas\":3,\"retention\":\"interest\","
		"\"metadata\":{\"thebes.keep_finished\":\"1h\"}}");
	assert_true(slice_eq(json_text(updated, "thebes.keep_finished"), SLICE("1h")));
	upload(client, "bulk", &jobs, JOB_COUNT, 8);
	await_answers(b, &jobs, 10);

	slow_down_replication(b);
	const struct slice next = SLICE("$JS.API.CONSUMER.MSG.NEXT.bulk.workers");
	peer_pull(worker, next, SLICE("1200"), NEVER_NS, worker_on_job)->a = &acks;
	await_answers(b, &acks, 60);
	expect_all_in_order(&acks);
	assert_int_equal(bed_counter_sum(b, COUNTER_job_results_dropped), 0);
}

static void large_results_pause_a_worker_at_the_leader(void **state) { expect_worker_to_be_paced(*state, LEADER); }
static void large_results_pause_a_worker_at_a_follower(void **state) { expect_worker_to_be_paced(*state, FOLLOWER); }

static void large_results_pause_a_worker_at_a_node_without_jetstream(void **state)
{
	expect_worker_to_be_paced(*state, WITHOUT_JETSTREAM);
}

static void worker_on_job_to_ack(struct peer_call *call, const struct wire_op *op)
{
	if (!op || op->reply.n == 0) return;
	((struct tally *)call->a)->ok_count++;
	peer_publish(call->peer, op->reply, SLICE("+ACK"));
}

static void acks_that_full_followers_cannot_store_pause_deliveries(void **state)
{
	enum { JOB_COUNT = 8000, ACK_BACKLOG = 4096, MAX_ACK_PENDING = 1000 };
	struct bed *b = *state;
	struct tally jobs = { 0 }, delivered = { 0 };
	struct peer *worker = boot_cluster(b, "");
	(void)bed_request(b, worker, "$JS.API.CONSUMER.DURABLE.CREATE.bulk.workers",
		"{\"stream_name\":\"bulk\",\"config\":{\"durable_name\":\"workers\",\"ack_policy\":\"explicit\"}}");
	upload(worker, "bulk", &jobs, JOB_COUNT, 8);
	await_answers(b, &jobs, 10);
	const uint64_t capacity_bytes = sim_disk(b->nodes[FOLLOWER].machine)->capacity_bytes;
	for (unsigned i = FOLLOWER; i <= OTHER_FOLLOWER; i++)
		sim_disk(b->nodes[i].machine)->capacity_bytes = sim_disk_used_bytes(b->nodes[i].machine) + 16 * MIB;
	bed_run_for(b, SECONDS(8));

	const struct slice next = SLICE("$JS.API.CONSUMER.MSG.NEXT.bulk.workers");
	peer_pull(worker, next, SLICE("8000"), NEVER_NS, worker_on_job_to_ack)->a = &delivered;
	bed_run_for(b, SECONDS(5));
	assert_in_range(delivered.ok_count, ACK_BACKLOG, ACK_BACKLOG + MAX_ACK_PENDING);

	for (unsigned i = FOLLOWER; i <= OTHER_FOLLOWER; i++)
		sim_disk(b->nodes[i].machine)->capacity_bytes = capacity_bytes;
	bed_run_for(b, SECONDS(10));
	assert_int_equal(delivered.ok_count, JOB_COUNT);
}

static void publishers_at_the_leader_do_not_starve_those_at_a_follower(void **state)
{
	struct bed *b = *state;
	struct tally near = { 0 }, far = { 0 };
	struct peer *at_leader = boot_cluster(b, ""), *at_follower = bed_connect(b, FOLLOWER);
	slow_down_replication(b);
	upload(at_leader, "bulk", &near, 320, CHUNK_BYTES);
	upload(at_follower, "bulk", &far, 320, CHUNK_BYTES);
	bed_run_for(b, SECONDS(15));
	assert_in_range(near.ok_count, 40, 320);
	assert_in_range(far.ok_count, 40, 320);
}

static void a_frozen_leader_releases_the_publishers_that_wait_for_its_credit(void **state)
{
	struct bed *b = *state;
	struct tally bulk = { 0 };
	(void)boot_cluster(b, "");
	struct peer *uploader = bed_connect(b, FOLLOWER);
	slow_down_replication(b);
	upload(uploader, "bulk", &bulk, 240, CHUNK_BYTES);
	bed_run_for(b, SECONDS(3));
	assert_true(sim_client_is_sending(uploader->c));

	sim_node_pause(b->nodes[LEADER].machine, SECONDS(10));
	bed_run_for(b, SECONDS(9));
	assert_false(sim_client_is_sending(uploader->c));
}

/* ---- a node that returns ---- */

enum { RETURN_STREAM_COUNT = 8, RETURNING = OTHER_FOLLOWER };
static const char *const return_streams[RETURN_STREAM_COUNT] = { "s0", "s1", "s2", "s3", "s4", "s5", "s6", "s7" };

static uint64_t bytes_sent_to_returning(const struct bed *b)
{
	const struct sim_node *to = b->nodes[RETURNING].machine;
	return sim_path(b->nodes[LEADER].machine, to)->sent_bytes +
	       sim_path(b->nodes[FOLLOWER].machine, to)->sent_bytes;
}

/* A node misses `count` messages of each stream, and starts again behind slow links. */
static struct peer *return_after_absence(struct bed *b, uint64_t bytes_per_s, unsigned count, size_t bytes)
{
	for (unsigned i = 0; i < 3; i++) bed_boot(b, ROUTES STORE "healing { delay: \"1s\" }\n");
	bed_run_for(b, SECONDS(5));
	struct peer *client = bed_connect(b, LEADER);
	char subject[80];
	for (unsigned i = 0; i < RETURN_STREAM_COUNT; i++) {
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", return_streams[i]);
		char config[80];
		(void)snprintf(config, sizeof config, "{\"name\":\"%s\",\"num_replicas\":3}", return_streams[i]);
		(void)bed_request(b, client, subject, config);
	}
	bed_run_for(b, SECONDS(1));
	bed_stop(b, RETURNING);
	bed_run_for(b, SECONDS(5));

	for (unsigned i = 0; i < RETURN_STREAM_COUNT; i++) {
		struct tally missed = { 0 };
		upload(client, return_streams[i], &missed, count, bytes);
		await_answers(b, &missed, 10);
		expect_all_in_order(&missed);
	}
	sim_net(b->sim)->segment_bytes_max = 8 * KIB;
	for (unsigned i = 0; i < RETURNING; i++)
		*sim_path(b->nodes[i].machine, b->nodes[RETURNING].machine) =
			(struct sim_path) { .bytes_per_s = bytes_per_s };
	bed_restart(b, RETURNING);
	return client;
}

static unsigned count_groups_led_by_returning(struct bed *b, struct peer *client)
{
	unsigned count = 0;
	char subject[80];
	for (unsigned i = 0; i < RETURN_STREAM_COUNT; i++) {
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.%s", return_streams[i]);
		count += slice_eq(json_text(bed_request(b, client, subject, ""), "leader"), SLICE("n2"));
	}
	return count;
}

/* Each stream gets a small message each second, and must answer it within that second. */
static void expect_streams_to_answer(struct bed *b, struct peer *client, uint64_t seconds)
{
	for (uint64_t s = 0; s < seconds; s++) {
		struct tally t = { 0 };
		for (unsigned i = 0; i < RETURN_STREAM_COUNT; i++) upload(client, return_streams[i], &t, 1, 8);
		bed_run_for(b, SECONDS(1));
		assert_int_equal(t.ok_count, RETURN_STREAM_COUNT);
	}
}

static void expect_quiet_return(struct bed *b, uint64_t bytes_per_s, unsigned count, size_t bytes)
{
	const uint64_t missed_bytes = (uint64_t)RETURN_STREAM_COUNT * count * bytes;
	struct peer *client = return_after_absence(b, bytes_per_s, count, bytes);
	expect_streams_to_answer(b, client, missed_bytes / bytes_per_s + 10);
	assert_in_range(bytes_sent_to_returning(b), missed_bytes, missed_bytes * 12 / 10);
	assert_true(count_groups_led_by_returning(b, client) > 0);
}

static void a_returning_node_stops_no_stream_and_gets_each_entry_once(void **state)
{
	expect_quiet_return(*state, MBIT_8 / 2, 6, 300000);
}

static void a_chunk_may_take_longer_than_every_timeout(void **state)
{
	expect_quiet_return(*state, KBIT_500, 1, 1000000);
}

/* The load takes 60 % of the link, so the node lags by many seconds when it has what it missed. */
static void a_node_under_load_is_ready_only_when_another_may_stop(void **state)
{
	struct bed *b = *state;
	struct peer *client = return_after_absence(b, MBIT_8 / 4, 6, 150000);
	struct tally load = { 0 };
	bool is_ready = false;
	for (unsigned i = 0; i < 900 && !is_ready; i++) {
		upload(client, "s0", &load, 1, 15000);
		bed_run_for(b, MILLIS(100));
		is_ready = i > 20 && bed_is_ready(b, RETURNING);
	}
	assert_true(is_ready);

	bed_stop(b, FOLLOWER);
	expect_streams_to_answer(b, client, 5);
	bed_restart(b, FOLLOWER);
	bed_run_for(b, SECONDS(5));
}

static void a_step_down_waits_for_a_successor_that_catches_up(void **state)
{
	struct bed *b = *state;
	struct peer *client = return_after_absence(b, MBIT_8 / 4, 5, 300000);
	bed_run_for(b, SECONDS(15));
	(void)bed_request(b, client, "$JS.API.STREAM.LEADER.STEPDOWN.s5", "{\"placement\":{\"preferred\":\"n2\"}}");
	assert_non_null(strstr(buf_str(&b->answer), "\"success\":true"));

	expect_streams_to_answer(b, client, 40);
	assert_true(slice_eq(json_text(bed_request(b, client, "$JS.API.STREAM.INFO.s5", ""), "leader"), SLICE("n2")));
}

/* ---- refusals ---- */

static void only_a_missing_leader_is_answered_with_no_responders(void **state)
{
	struct bed *b = *state;
	struct tally bulk = { 0 };
	(void)boot_cluster(b, "");
	struct peer *client = bed_connect(b, FOLLOWER);
	sim_net_isolate(b->sim, b->nodes[FOLLOWER].machine, SIM_CUT_RESET);
	sim_net_reset(b->sim, b->nodes[FOLLOWER].machine, b->nodes[LEADER].machine);
	bed_run_for(b, SECONDS(5));

	upload(client, "bulk", &bulk, 16, CHUNK_BYTES);
	await_answers(b, &bulk, 6);
	assert_int_equal(bulk.no_responders_count, 16);
}

static void a_stream_without_a_leader_pauses_only_its_own_publishers(void **state)
{
	struct bed *b = *state;
	struct tally stuck = { 0 }, light = { 0 };
	struct peer *uploader = boot_cluster(b, ""), *neighbour = bed_connect(b, FOLLOWER);
	(void)bed_request(
		b, uploader, "$JS.API.STREAM.CREATE.lone", "{\"name\":\"lone\",\"placement\":{\"tags\":[\"n2\"]}}");
	bed_stop(b, OTHER_FOLLOWER);
	bed_run_for(b, SECONDS(5));

	upload(uploader, "lone", &stuck, 64, CHUNK_BYTES);
	bed_run_for(b, SECONDS(1));
	upload(neighbour, "light", &light, 1, 8);
	bed_run_for(b, MILLIS(100));
	expect_all_in_order(&light);
	assert_true(sim_client_is_sending(uploader->c));
	assert_int_equal(tally_answer_count(&stuck), 0);
	bed_restart(b, OTHER_FOLLOWER);
	bed_run_for(b, SECONDS(5));
}

/* A client would repeat a chunk that got "no responders", behind the chunks that the next leader has stored. */
static void a_change_of_leader_never_invites_a_retry_of_a_chunk(void **state)
{
	struct bed *b = *state;
	struct tally chunks = { 0 };
	struct peer *admin = boot_cluster(b, ""), *uploader = bed_connect(b, FOLLOWER);
	bed_add_stream(b, admin, "OBJ_files");
	bed_limit_links(b, MBIT_8);
	upload(uploader, "OBJ_files", &chunks, 48, CHUNK_BYTES);
	bed_run_for(b, SECONDS(2));

	(void)bed_request(
		b, admin, "$JS.API.STREAM.LEADER.STEPDOWN.OBJ_files", "{\"placement\":{\"preferred\":\"n2\"}}");
	await_answers(b, &chunks, 20);
	assert_int_equal(chunks.no_responders_count, 0);
	assert_true(chunks.misplaced_count > 0 && chunks.error_count > 0);
}

/* ---- core messages ---- */

/* Publishes a burst at n0 for a subscriber at n1, and returns what has arrived after the time that the link needs. */
static struct tally burst(struct bed *b, uint64_t bytes_per_s, unsigned count, size_t bytes)
{
	struct tally t = { .sent_count = count };
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0), *subscriber = bed_connect(b, 1);
	struct peer_call *subscription = peer_subscribe(subscriber, SLICE("frames"), NEVER_NS, tally_on_message);
	subscription->a = &t;
	bed_run_for(b, SECONDS(1));

	uint8_t *chunk = mem_alloc(bytes);
	bed_limit_links(b, bytes_per_s);
	for (unsigned i = 0; i < count; i++) peer_publish(publisher, SLICE("frames"), chunk_numbered(chunk, i, bytes));
	mem_free(chunk);
	await_answers(b, &t, (unsigned)(count * bytes / bytes_per_s * 5 / 4 + 5));
	peer_call_end(subscription);
	return t;
}

static void expect_burst_to_arrive(struct bed *b)
{
	const struct tally t = burst(b, KBIT_500, 300, 10000);
	expect_all_in_order(&t);
	assert_false(bed_has_logged(b, "is closed"));
}

static void a_burst_crosses_a_slow_route(void **state)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(*state, SMALL_QUEUES ROUTES);
	expect_burst_to_arrive(*state);
}

static void tally_on_job(struct peer_call *call, const struct wire_op *op)
{
	if (op) ((struct tally *)call->a)->ok_count += slice_eq(op->payload, SLICE("job"));
}

static void a_burst_does_not_starve_the_deliveries_of_a_consumer(void **state)
{
	struct bed *b = *state;
	struct tally frames = { 0 }, jobs = { 0 };
	struct peer *publisher = boot_cluster(b, SMALL_QUEUES), *subscriber = bed_connect(b, FOLLOWER);
	(void)bed_request(b, publisher, "light", "job");
	(void)bed_request(b, publisher, "$JS.API.CONSUMER.DURABLE.CREATE.light.w",
		"{\"stream_name\":\"light\",\"config\":{\"durable_name\":\"w\",\"ack_policy\":\"explicit\"}}");
	struct peer_call *subscription = peer_subscribe(subscriber, SLICE("frames"), NEVER_NS, tally_on_message);
	subscription->a = &frames;
	bed_run_for(b, SECONDS(1));

	uint8_t chunk[10000];
	bed_limit_links(b, MBIT_8);
	for (unsigned i = 0; i < 1500; i++)
		peer_publish(publisher, SLICE("frames"), chunk_numbered(chunk, i, sizeof chunk));
	bed_run_for(b, SECONDS(2));
	struct peer_call *pull =
		peer_pull(subscriber, SLICE("$JS.API.CONSUMER.MSG.NEXT.light.w"), SLICE("1"), NEVER_NS, tally_on_job);
	pull->a = &jobs;
	bed_run_for(b, SECONDS(2));
	assert_int_equal(jobs.ok_count, 1);
	assert_in_range(frames.ok_count, 1, 600);
	peer_call_end(pull);
	peer_call_end(subscription);
}

static void a_burst_crosses_a_slow_leaf_connection(void **state)
{
	bed_boot(*state,
		SMALL_QUEUES "ping_interval: \"3s\"\nleafnodes { remotes: [{ url: \"nats://10.0.0.2:7422\" }] }\n");
	bed_boot(*state, SMALL_QUEUES "leafnodes { port: 7422 }\n");
	expect_burst_to_arrive(*state);
}

static void a_burst_crosses_a_slow_gateway(void **state)
{
	for (unsigned i = 0; i < 2; i++)
		bed_boot(*state,
			SMALL_QUEUES "gateway { name: g%u, port: 7222, gateways: [{ name: g%u, url: "
				     "\"nats://10.0.0.%u:7222\" }] }\n",
			i, 1 - i, 2 - i);
	expect_burst_to_arrive(*state);
}

static void no_fast_producer_stall_drops_instead(void **state)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(*state, SMALL_QUEUES ROUTES "no_fast_producer_stall: true\n");
	const struct tally t = burst(*state, KBIT_500, 300, 10000);
	assert_in_range(t.ok_count, 100, 150);
}

static void a_stalled_route_releases_its_publishers_without_denying_the_responder(void **state)
{
	struct bed *b = *state;
	struct tally requests = { 0 };
	for (unsigned i = 0; i < 2; i++) bed_boot(b, SMALL_QUEUES ROUTES);
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0), *subscriber = bed_connect(b, 1);
	sim_client_send(subscriber->c, SLICE("SUB service workers 9\r\n"));
	bed_run_for(b, SECONDS(1));

	sim_net_cut(b->sim, b->nodes[0].machine, b->nodes[1].machine, SIM_CUT_STALL);
	upload(publisher, "service", &requests, 300, 10000);
	bed_run_for(b, SECONDS(1));
	assert_true(sim_client_is_sending(publisher->c));

	bed_run_for(b, SECONDS(2));
	assert_false(sim_client_is_sending(publisher->c));
	assert_true(b->nodes[0].node.cluster.stats.dropped_msgs > 0);
	assert_int_equal(requests.no_responders_count, 0);
}

/* ---- a link that breaks under a backlog ---- */

/* Starts a burst from n0 to n1 that takes 6 s, and returns its subscription after the first second. */
static struct peer_call *start_burst(struct bed *b, struct tally *t)
{
	uint8_t chunk[20000];
	*t = (struct tally) { .sent_count = 300 };
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0);
	struct peer_call *subscription = peer_subscribe(bed_connect(b, 1), SLICE("frames"), NEVER_NS, tally_on_message);
	subscription->a = t;
	bed_run_for(b, SECONDS(1));

	bed_limit_links(b, MBIT_8);
	for (unsigned i = 0; i < t->sent_count; i++)
		peer_publish(publisher, SLICE("frames"), chunk_numbered(chunk, i, sizeof chunk));
	bed_run_for(b, SECONDS(1));
	return subscription;
}

static void break_link_for(struct bed *b, enum sim_cut cut, uint64_t ns)
{
	sim_net_cut(b->sim, b->nodes[0].machine, b->nodes[1].machine, cut);
	sim_net_cut(b->sim, b->nodes[1].machine, b->nodes[0].machine, cut);
	bed_run_for(b, ns);
	sim_net_heal(b->sim);
}

static uint64_t count_dropped_by_links(struct bed *b)
{
	const struct link_watch *watch = monitor_links(&b->nodes[0].node.monitor);
	const struct list *at = NULL;
	uint64_t sum = 0;
	for (const struct link_status *l; (l = link_watch_next(watch, &at)) != NULL;) sum += l->recent_dropped_msgs;
	return sum;
}

static void a_backlog_of_core_messages_survives_a_short_break(void **state)
{
	struct bed *b = *state;
	struct tally t;
	(void)boot_cluster(b, "");
	struct peer_call *subscription = start_burst(b, &t);
	break_link_for(b, SIM_CUT_STALL, SECONDS(5));
	await_answers(b, &t, 10);
	peer_call_end(subscription);
	expect_all_in_order(&t);
	assert_int_equal(count_dropped_by_links(b), 0);
}

static void a_route_without_a_backlog_is_bridged_early_and_drops_nothing(void **state)
{
	struct bed *b = *state;
	(void)boot_cluster(b, "");
	bed_limit_links(b, MBIT_8);
	break_link_for(b, SIM_CUT_STALL, MILLIS(2750));
	assert_true(bed_has_logged(b, "it is silent"));
	bed_run_for(b, SECONDS(5));
	assert_int_equal(count_dropped_by_links(b), 0);
}

static void expect_lost_backlog_to_be_counted(struct bed *b, enum sim_cut cut, uint64_t break_ns)
{
	struct tally t;
	struct peer_call *subscription = start_burst(b, &t);
	break_link_for(b, cut, break_ns);
	bed_run_for(b, SECONDS(5));
	peer_call_end(subscription);

	const unsigned lost_count = t.sent_count - t.ok_count;
	assert_true(lost_count > 200);
	assert_in_range(count_dropped_by_links(b), lost_count * 9 / 10, lost_count * 11 / 10);
}

static void a_backlog_that_a_bridge_discards_is_counted(void **state)
{
	(void)boot_cluster(*state, "");
	expect_lost_backlog_to_be_counted(*state, SIM_CUT_STALL, MILLIS(9750));
	assert_true(bed_has_logged(*state, "it is silent"));
}

static void the_backlog_of_a_reset_route_is_counted(void **state)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(*state, ROUTES);
	expect_lost_backlog_to_be_counted(*state, SIM_CUT_RESET, SECONDS(1));
}

static void the_backlog_of_a_reset_leaf_connection_is_counted(void **state)
{
	bed_boot(*state, "leafnodes { remotes: [{ url: \"nats://10.0.0.2:7422\" }] }\n");
	bed_boot(*state, "leafnodes { port: 7422 }\n");
	expect_lost_backlog_to_be_counted(*state, SIM_CUT_RESET, SECONDS(1));
}

static void the_backlog_of_a_reset_gateway_is_counted(void **state)
{
	for (unsigned i = 0; i < 2; i++)
		bed_boot(*state,
			"gateway { name: g%u, port: 7222, gateways: [{ name: g%u, url: \"nats://10.0.0.%u:7222\" }] "
			"}\n",
			i, 1 - i, 2 - i);
	expect_lost_backlog_to_be_counted(*state, SIM_CUT_RESET, SECONDS(1));
}

/* ---- requests that ask all nodes ---- */

/* Nothing passes a message that is being sent. This one occupies the route from n0 to n1 for the given time. */
static struct peer_call *occupy_route(struct bed *b, struct tally *t, unsigned seconds)
{
	const size_t bytes = (size_t)seconds * KBIT_500;
	struct peer *publisher = bed_connect(b, 0);
	struct peer_call *subscription = peer_subscribe(bed_connect(b, 1), SLICE("frames"), NEVER_NS, tally_on_message);
	subscription->a = t;
	bed_run_for(b, SECONDS(1));

	uint8_t *chunk = mem_alloc(bytes);
	bed_limit_links(b, KBIT_500);
	peer_publish(publisher, SLICE("frames"), chunk_numbered(chunk, 0, bytes));
	mem_free(chunk);
	bed_run_for(b, MILLIS(500));
	return subscription;
}

static void the_usage_of_an_account_waits_for_a_leader_behind_a_backlog(void **state)
{
	struct bed *b = *state;
	struct tally t = { 0 }, stored = { 0 };
	uint64_t bytes = 0;
	upload(boot_cluster(b, ""), "bulk", &stored, 1, 1000);
	struct peer *client = bed_connect(b, FOLLOWER);
	struct peer_call *subscription = occupy_route(b, &t, 3);
	assert_true(json_number(bed_request(b, client, "$JS.API.INFO", ""), "storage", &bytes));
	peer_call_end(subscription);
	assert_true(bytes >= 1000);
}

static void a_node_behind_a_backlog_is_late_and_not_down(void **state)
{
	struct bed *b = *state;
	struct tally t = { 0 };
	(void)boot_cluster(b, "");
	struct peer *client = bed_connect(b, FOLLOWER);
	struct peer_call *subscription = occupy_route(b, &t, 6);
	(void)bed_request(b, client, "$JS.API.THEBES.CLUSTER.LINKS", "");
	peer_call_end(subscription);
	assert_non_null(strstr(buf_str(&b->answer), "\"late\":[\"n0\"]"));
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		CASE(an_upload_at_a_follower_is_slowed_down),
		CASE(an_upload_at_the_leader_is_slowed_down),
		CASE(an_upload_delays_other_streams_only_briefly),
		CASE(an_upload_at_a_node_without_jetstream_is_slowed_down),
		CASE(a_node_without_jetstream_keeps_its_slow_upstream),
		CASE(an_upload_at_a_follower_survives_500_kbit),
		CASE(uploads_in_opposite_directions_both_finish),
		CASE(a_message_may_take_longer_than_an_election),
		CASE(a_leader_that_vanishes_from_a_saturated_link_is_replaced),
		CASE(slow_replication_pauses_a_publisher_at_a_follower),
		CASE(slow_replication_pauses_a_publisher_at_a_node_without_jetstream),
		CASE(slow_replication_pauses_many_publishers),
		CASE(slow_disks_pause_a_publisher_of_small_messages),
		CASE(large_results_pause_a_worker_at_the_leader),
		CASE(large_results_pause_a_worker_at_a_follower),
		CASE(large_results_pause_a_worker_at_a_node_without_jetstream),
		CASE(acks_that_full_followers_cannot_store_pause_deliveries),
		CASE(publishers_at_the_leader_do_not_starve_those_at_a_follower),
		CASE(a_frozen_leader_releases_the_publishers_that_wait_for_its_credit),
		CASE(a_returning_node_stops_no_stream_and_gets_each_entry_once),
		CASE(a_chunk_may_take_longer_than_every_timeout),
		CASE(a_node_under_load_is_ready_only_when_another_may_stop),
		CASE(a_step_down_waits_for_a_successor_that_catches_up),
		CASE(only_a_missing_leader_is_answered_with_no_responders),
		CASE(a_stream_without_a_leader_pauses_only_its_own_publishers),
		CASE(a_change_of_leader_never_invites_a_retry_of_a_chunk),
		CASE(a_burst_crosses_a_slow_route),
		CASE(a_burst_does_not_starve_the_deliveries_of_a_consumer),
		CASE(a_burst_crosses_a_slow_leaf_connection),
		CASE(a_burst_crosses_a_slow_gateway),
		CASE(no_fast_producer_stall_drops_instead),
		CASE(a_stalled_route_releases_its_publishers_without_denying_the_responder),
		CASE(a_backlog_of_core_messages_survives_a_short_break),
		CASE(a_route_without_a_backlog_is_bridged_early_and_drops_nothing),
		CASE(a_backlog_that_a_bridge_discards_is_counted),
		CASE(the_backlog_of_a_reset_route_is_counted),
		CASE(the_backlog_of_a_reset_leaf_connection_is_counted),
		CASE(the_backlog_of_a_reset_gateway_is_counted),
		CASE(the_usage_of_an_account_waits_for_a_leader_behind_a_backlog),
		CASE(a_node_behind_a_backlog_is_late_and_not_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
