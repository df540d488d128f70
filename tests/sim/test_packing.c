/* SPDX-License-Identifier: Apache-2.0 */
/* A leader packs batches on request, and while a disk or a link is the limit. Clients see no difference. */
#include <stdio.h>

#include "check.h"
#include "sim/sim_store.h"
#include "sim/slow_links_bed.h"

#define JOURNAL "journal { slot_size: 16MB, slot_count: 6 }\n"
#define STORE "jetstream { store_dir: \"data\" }\n" JOURNAL
#define ROUTES                                                                                                         \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"

enum { MESSAGE_BYTES = 4000 };

struct load {
	struct bed *bed;
	struct peer *client;
	bool is_random, is_blank;
	uint64_t sent_count, acked_count;
};

static void load_on_ack(struct peer_call *call, const struct wire_op *op)
{
	uint64_t seq = 0;
	assert_true(op && json_number(op->payload, "seq", &seq));
	assert_int_equal(seq, call->n);
	((struct load *)call->a)->acked_count++;
}

/* A payload that is neither random nor blank has a random tenth. */
static void load_send(struct load *l, uint64_t count)
{
	uint8_t payload[MESSAGE_BYTES] = { 0 };
	const size_t random_bytes = l->is_random ? sizeof payload : l->is_blank ? 0 : sizeof payload / 10;
	struct prng random;
	for (uint64_t i = 0; i < count; i++) {
		prng_init(&random, ++l->sent_count);
		for (size_t at = 0; at < random_bytes; at += 8) le64_put(payload + at, prng_next(&random));
		struct peer_call *call = peer_call(l->client, SLICE("s"), SLICE_NULL, slice_of(payload, sizeof payload),
			SECONDS(600), load_on_ack, 0);
		call->a = l;
		call->n = l->sent_count;
	}
}

/* Keeps up to `window` messages unacknowledged for that time, and then waits for the rest. */
static void load_run(struct load *l, uint64_t window, uint64_t ns)
{
	for (const uint64_t end_ns = sim_now_ns(l->bed->sim) + ns; sim_now_ns(l->bed->sim) < end_ns;) {
		load_send(l, window - (l->sent_count - l->acked_count));
		bed_run_for(l->bed, MILLIS(20));
	}
	while (l->acked_count < l->sent_count) bed_run_for(l->bed, MILLIS(20));
}

static void allow_packing(struct bed *b)
{
	for (unsigned i = 0; i < b->node_count; i++)
		assert_int_equal(
			diag_fault_set(&b->nodes[i].node.diag, SLICE("packing_only_on_request"), SLICE("off")), OK);
}

static void set_sync_time(struct bed *b, uint64_t ns)
{
	struct sim_disk *disk = sim_disk(b->nodes[0].machine);
	disk->sync_delay_min_ns = disk->sync_delay_max_ns = ns;
	disk->stall_ppm = 0;
}

static struct load boot_single(struct bed *b, const char *store, const char *stream)
{
	bed_boot(b, "%s", store);
	set_sync_time(b, MILLIS(1) / 10);
	bed_run_for(b, SECONDS(2));
	allow_packing(b);
	struct peer *client = bed_connect(b, 0);
	uint64_t code = 0;
	assert_false(json_number(bed_request(b, client, "$JS.API.STREAM.CREATE.s", stream), "err_code", &code));
	return (struct load) { .bed = b, .client = client };
}

/* The simulated disk has no bandwidth. With syncs that become slow when the blocks become large, it seems to. */
static void load_on_slow_disk(struct load *l, uint64_t window)
{
	set_sync_time(l->bed, MILLIS(30));
	load_run(l, window, SECONDS(1));
}

static uint64_t packed_percent(const struct load *l)
{
	return bed_counter_sum(l->bed, COUNTER_pack_plain_bytes) * 100 / u64_max(l->sent_count * MESSAGE_BYTES, 1);
}

static void a_slow_disk_gets_packed_batches(void **state)
{
	struct load l = boot_single(*state, STORE, "{\"name\":\"s\"}");
	load_on_slow_disk(&l, 200);
	assert_true(packed_percent(&l) > 50);
	assert_true(bed_counter_sum(l.bed, COUNTER_pack_stored_bytes) * 5 <
		    bed_counter_sum(l.bed, COUNTER_pack_plain_bytes));

	/* Limits and reports count what they count for a plain message: 30 bytes, subject and payload. */
	uint64_t bytes = 0;
	assert_true(json_number(bed_request(l.bed, l.client, "$JS.API.STREAM.INFO.s", ""), "bytes", &bytes));
	assert_int_equal(bytes, l.sent_count * (30 + 1 + MESSAGE_BYTES));
}

static void a_fast_disk_does_not(void **state)
{
	struct load l = boot_single(*state, STORE, "{\"name\":\"s\"}");
	load_run(&l, 100, SECONDS(1));
	assert_int_equal(bed_counter_sum(l.bed, COUNTER_pack_batches), 0);
}

static void a_lone_publisher_does_not(void **state)
{
	struct load l = boot_single(*state, STORE, "{\"name\":\"s\"}");
	load_on_slow_disk(&l, 1);
	assert_int_equal(bed_counter_sum(l.bed, COUNTER_pack_batches), 0);
}

static void an_encrypted_store_packs_only_on_request(void **state)
{
	struct load l = boot_single(
		*state, "jetstream { store_dir: \"data\", key: \"" SIM_STORE_KEY "\" }\n" JOURNAL, "{\"name\":\"s\"}");
	load_on_slow_disk(&l, 200);
	assert_int_equal(bed_counter_sum(l.bed, COUNTER_pack_batches), 0);

	(void)bed_request(l.bed, l.client, "$JS.API.STREAM.UPDATE.s", "{\"name\":\"s\",\"compression\":\"s2\"}");
	load_run(&l, 1, MILLIS(1));
	assert_int_equal(bed_counter_sum(l.bed, COUNTER_pack_batches), 1);
}

static void payloads_that_do_not_shrink_are_rarely_tried(void **state)
{
	struct load l = boot_single(*state, STORE, "{\"name\":\"s\"}");
	l.is_random = true;
	load_on_slow_disk(&l, 200);
	assert_int_equal(bed_counter_sum(l.bed, COUNTER_pack_batches), 0);
	assert_in_range(bed_counter_sum(l.bed, COUNTER_pack_batches_unshrunk), 1,
		bed_counter_sum(l.bed, COUNTER_raft_proposals) / 8);
}

static void a_slow_link_gets_packed_batches(void **state)
{
	struct bed *b = *state;
	for (unsigned i = 0; i < 3; i++) bed_boot(b, ROUTES STORE "server_tags: [n%u]\n", i);
	bed_run_for(b, SECONDS(5));
	struct load l = { .bed = b, .client = bed_connect(b, 0) };
	bed_add_stream(b, l.client, "s");
	allow_packing(b);
	bed_limit_links(b, 1000000);

	load_run(&l, 1000, SECONDS(8));
	assert_true(packed_percent(&l) > 50);
	assert_true(l.acked_count * MESSAGE_BYTES > 24000000);
}

/* The messages take twelve slots unpacked, and less than one as they are stored. Restarts must not reset the count. */
static void checkpoints_follow_the_plain_size(void **state)
{
	enum { SLOT_BYTES = 4 << 20, PART_COUNT = 4, PART_MESSAGES = 3 * SLOT_BYTES / MESSAGE_BYTES };
	struct bed *b = *state;
	struct load l = boot_single(b, "jetstream { store_dir: \"data\" }\njournal { slot_size: 4MB, slot_count: 6 }\n",
		"{\"name\":\"s\",\"compression\":\"s2\"}");
	l.is_blank = true;
	bed_run_for(b, SECONDS(5)); /* the new stream gets a checkpoint of its own */

	uint64_t checkpoint_count = 0;
	for (uint64_t part = 1; part <= PART_COUNT; part++) {
		const uint64_t before_count = bed_counter_sum(b, COUNTER_log_rounds);
		while (l.sent_count < part * PART_MESSAGES) load_run(&l, 100, 1);
		bed_run_for(b, SECONDS(1));
		checkpoint_count += bed_counter_sum(b, COUNTER_log_rounds) - before_count;
		assert_int_equal(checkpoint_count, part / 2);

		peer_close(l.client);
		bed_stop(b, 0);
		while (sim_node_state(b->nodes[0].machine) != SIM_DOWN) sim_run_for(b->sim, MILLIS(100));
		bed_restart(b, 0);
		bed_run_for(b, SECONDS(5));
		l.client = bed_connect(b, 0);
	}
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(a_slow_disk_gets_packed_batches),
		CASE(a_fast_disk_does_not),
		CASE(a_lone_publisher_does_not),
		CASE(an_encrypted_store_packs_only_on_request),
		CASE(payloads_that_do_not_shrink_are_rarely_tried),
		CASE(a_slow_link_gets_packed_batches),
		CASE(checkpoints_follow_the_plain_size),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
