/* SPDX-License-Identifier: Apache-2.0 */
/* Early acknowledgements pause when 4 MiB of them are not synced. They also pause when the oldest one is a second old,
 * so only virtual time can show that they do not pause too soon. */
#include "sim/node/node_fixture.h"

enum { MESSAGE_BYTES = 64 * 1024, MESSAGE_COUNT = 200 };
#define SYNC_NS MILLIS(800)

static struct bed bed;
static unsigned acked_count;

static void on_puback(struct peer_call *c, const struct wire_op *op)
{
	uint64_t seq = 0;
	(void)c;
	assert_true(op && json_number(op->payload, "seq", &seq));
	assert_int_equal(seq, ++acked_count);
}

static bool is_all_acked(void *arg)
{
	(void)arg;
	assert_true(peer_poll(&bed.p));
	return acked_count == MESSAGE_COUNT;
}

static void the_limit_counts_the_bytes_before_compression(void **state)
{
	static const uint8_t zeroes[MESSAGE_BYTES];
	(void)state;
	/* The slots are large enough for more than 4 MiB in flight. */
	bed = (struct bed) { .w = { .s = sim_new(1), .slot_bytes = 32 * MIB, .slot_count = 4 } };
	bed.w.n = sim_node_new(bed.w.s);
	peer_init(&bed.p, bed.w.s, 0, sim_node_host(bed.w.n));
	bed_boot(&bed);
	bed_make(&bed, ",\"compression\":\"s2\",\"metadata\":{\"thebes.acks\":\"early\"}", NULL);
	sim_run_for(bed.w.s, SECONDS(6)); /* the new stream causes a checkpoint */
	sim_net(bed.w.s)->split_ppm = 0;
	sim_net(bed.w.s)->segment_bytes_max = GIB;
	const struct sim_disk usual = *sim_disk(bed.w.n);
	sim_disk(bed.w.n)->sync_delay_min_ns = sim_disk(bed.w.n)->sync_delay_max_ns = SYNC_NS;

	const struct slice payload = slice_of(zeroes, sizeof zeroes);
	for (unsigned i = 0; i < MESSAGE_COUNT; i++)
		peer_call(&bed.p, SLICE("s.a"), SLICE_NULL, payload, SECONDS(30), on_puback, 0);
	assert_false(sim_run_until(bed.w.s, is_all_acked, NULL, SYNC_NS - MILLIS(100)));
	assert_in_range((uint64_t)acked_count * MESSAGE_BYTES, 3 * MIB + 1, 4 * MIB);
	assert_int_equal(server_node(&bed.w)->diag.counter[COUNTER_early_acks_paused], 1);

	*sim_disk(bed.w.n) = usual;
	assert_true(sim_run_until(bed.w.s, is_all_acked, NULL, SECONDS(10)));
	bed_close(&bed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_limit_counts_the_bytes_before_compression),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
