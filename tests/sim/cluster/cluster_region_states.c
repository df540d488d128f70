/* SPDX-License-Identifier: Apache-2.0 */
/* The states of a region's copy in cluster_sim. The stream B keeps one message for each key, and gets atomic batches of
 * three: the hot key, and the next two of the cold ones. Each batch expects the last sequence, so the messages that B has
 * follow from that sequence alone, less the skipped ones. Every replica of both sides must have just these at all times, unless its position
 * records that it is between two states. */
#include "sim/cluster/cluster_world.h"

#include "region_internal.h"

enum { BATCH_MSGS = 3, KEPT_BATCHES = 48, VALUE_BYTES = 1500 }; /* together they take several chunks */

static void batch_publish(struct world *w, struct account *account, uint64_t last_seq, uint64_t count)
{
	static const struct sink_ops all_permissions = { 0 };
	static const uint8_t value[VALUE_BYTES];
	struct sink publisher = { .ops = &all_permissions };
	struct buf header = { 0 }, subject = { 0 };
	unsigned long long id = sim_below(w->sim, UINT32_MAX);
	for (unsigned part = 0; part < BATCH_MSGS; part++, buf_clear(&header), buf_clear(&subject)) {
		buf_printf(&subject, "B.%u-%u", part, part ? (unsigned)(count / BATCH_MSGS % KEPT_BATCHES) : 0);
		buf_printf(&header, "NATS/1.0\r\nNats-Batch-Id: %llu\r\nNats-Batch-Sequence: %u\r\n", id, part + 1);
		if (part == 0)
			buf_printf(&header, "Nats-Expected-Last-Sequence: %llu\r\n", (unsigned long long)last_seq);
		buf_append_str(&header, part + 1 == BATCH_MSGS ? "Nats-Batch-Commit: 1\r\n\r\n" : "\r\n");
		const struct msg m = { .subject = buf_slice(&subject),
			.header = buf_slice(&header),
			.payload = slice_of(value, sizeof value),
			.from = &publisher,
			.account = account };
		(void)router_publish(&account->router, &m);
	}
	buf_deinit(&header);
	buf_deinit(&subject);
}

static void publisher_turn(struct io_timer *t) { mem_free(t); }

void region_states_publish(struct machine *m)
{
	const struct stream *s = replica_of(m, "B");
	if (!s || !stream_is_synced(s) || stream_config(s)->frozen_settings || !sim_chance(m->world->sim, PPM / 5))
		return;
	struct station *station = stations_find(&machine_node(m)->jetstream.stations, SLICE("$G"), SLICE("B"));
	const uint64_t last_seq = stream_inflight_last_seq(s);
	batch_publish(m->world, station_account(station), last_seq, last_seq - stream_skipped_in(s, 1, last_seq));
	struct io_timer *turn = NEW(struct io_timer); /* the end of a turn proposes them */
	turn->fire = publisher_turn;
	io_timer_start(sim_node_io(m->sim), turn, 0);
}

/* A promoted stream removes the first old value of each key a moment after the new one (subject_limits.c). */
static bool replica_has_state(const struct stream *s, const struct stream_state *state, bool has_switched)
{
	const uint64_t count = state->last_seq - state->skipped_count,
		       batches = u64_min(count / BATCH_MSGS, KEPT_BATCHES);
	uint64_t seq = state->last_seq;
	for (uint64_t number = count; number > count - batches * BATCH_MSGS; number--, seq--) {
		seq = stream_last_unskipped(s, seq);
		if (!stream_is_live(s, seq) && (number % BATCH_MSGS != 1 || number + BATCH_MSGS > count)) return false;
	}
	return count % BATCH_MSGS == 0 && (has_switched || state->msgs == (BATCH_MSGS - 1) * batches + (batches > 0));
}

bool region_states_check(struct world *w, const struct machine *m, bool has_switched)
{
	const struct stream *s = replica_of(m, "B");
	struct stream_state state;
	if (!s) return true;
	const struct copy_position position = copy_position_get(s);
	stream_state(s, &state);
	if (position.writer && !position.is_whole) return false;
	if (!replica_has_state(s, &state, has_switched))
		world_violated(w, "REGION TORN: B on n%u has %llu messages up to %llu, which no origin had",
			sim_node_index(m->sim), (unsigned long long)state.msgs, (unsigned long long)state.last_seq);
	return true;
}
