/* SPDX-License-Identifier: Apache-2.0 */
/* Local groups in cluster_sim --regions 1. The first cluster gets the group V on the streams L and K while it follows, and
 * keeps it when it is promoted, and when its streams are copied again. Its worker acknowledges or refuses, and nothing else may notice: cluster_regions.c
 * compares both sides without the local dead letters.
 *
 *   K  replaces its messages, so each sequence is delivered, or counted as missed. All replicas count the same
 *   L  keeps them, so each message of the final history is delivered, also after the stream was copied again */
#include "sim/cluster/cluster_world.h"
#include "thebes/consumer_local.h"
#include "thebes/consumer_status.h"
#include "thebes/stream/frozen.h"

enum { LOCAL_KINDS = 2, LOCAL_SEQS_MAX = 32768 };
static const char *const local_streams[LOCAL_KINDS] = { "L", "K" };

struct region_locals {
	struct world *world;
	struct peer *worker;
	bool is_pulling[LOCAL_KINDS];
	struct local_delivery {
		uint64_t seq;
		uint32_t number;                   /* message + 1 that was last delivered under the sequence */
	} deliveries[LOCAL_KINDS][LOCAL_SEQS_MAX]; /* hash tables, because a put-back may skip sequences */
};

static uint32_t *local_number(struct region_locals *l, unsigned kind, uint64_t seq)
{
	for (uint64_t probes = 0; probes < LOCAL_SEQS_MAX; probes++) {
		struct local_delivery *d = &l->deliveries[kind][(seq * 40503 + probes) % LOCAL_SEQS_MAX];
		if (!d->number) d->seq = seq;
		if (d->seq == seq) return &d->number;
	}
	UNREACHABLE();
}

struct region_locals *region_locals_new(struct world *world, struct peer *worker)
{
	struct region_locals *l = NEW(struct region_locals);
	l->world = world;
	l->worker = worker;
	return l;
}

static void local_ack_done(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	(void)op;
}

static void local_on_message(struct peer_call *c, const struct wire_op *op)
{
	struct region_locals *l = c->a;
	struct slice token = SLICE_NULL;
	uint64_t seq = 0;
	if (!op || op->reply.n == 0 || op->payload.n < 4) {
		l->is_pulling[c->m] = false;
		if (op) peer_call_end(c);
		return;
	}
	for (size_t at = 0, i = 0; i < 6; i++) (void)subject_next(op->reply, &at, &token);
	if (slice_to_u64(token, &seq) == OK) *local_number(l, (unsigned)c->m, seq) = le32_get(op->payload.p) + 1;
	const bool refuses = sim_chance(l->world->sim, PPM / 8);
	sim_count(l->world->sim, refuses ? "refusal of a local group" : "ack of a local group");
	(void)peer_call(l->worker, op->reply, SLICE_NULL, refuses ? SLICE("+TERM") : SLICE("+ACK"), SECONDS(2),
		local_ack_done, 0);
}

void region_locals_step(struct region_locals *l)
{
	for (unsigned kind = 0; l && kind < LOCAL_KINDS; kind++) {
		char subject[48];
		if (!l->worker->has_greeted || l->is_pulling[kind] || !sim_chance(l->world->sim, PPM / 16)) continue;
		(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.MSG.NEXT.%s.V", local_streams[kind]);
		struct peer_call *c = peer_pull(l->worker, slice_of_str(subject),
			SLICE("{\"batch\":500,\"expires\":300000000}"), SECONDS(1), local_on_message);
		c->a = l;
		c->m = kind;
		l->is_pulling[kind] = true;
	}
}

static bool local_status(const struct machine *m, const char *name, struct consumer_status *out)
{
	const struct station *s =
		machine_node(m) ? stations_find(&machine_node(m)->jetstream.stations, SLICE("$G"), slice_of_str(name))
				: NULL;
	struct consumer *c = s ? consumers_find(station_consumers(s), SLICE("V")) : NULL;
	if (consumer_is_local(c)) consumer_counts(c, out);
	return consumer_is_local(c);
}

void region_locals_find_lag(struct region_locals *l, struct buf *what)
{
	for (unsigned kind = 0; l && kind < LOCAL_KINDS && !what->n; kind++) {
		struct consumer_status first = { 0 }, other = { 0 };
		struct stream_state state;
		for (unsigned i = 0; i < l->world->machine_count && !what->n; i++) {
			const struct machine *m = &l->world->machines[i];
			if (!local_status(m, local_streams[kind], &other)) {
				buf_printf(what, "the local group of %s is gone", local_streams[kind]);
				break;
			}
			if (i == 0) first = other;
			const struct stream *s = replica_of(m, local_streams[kind]);
			stream_state(s, &state);
			if (other.missed != first.missed || other.floor_sseq < stream_last_unskipped(s, state.last_seq))
				buf_printf(what, "the local group of %s is behind, or its replicas differ",
					local_streams[kind]);
		}
	}
}

/* Call it when region_locals_find_lag finds nothing. */
void region_locals_check(struct region_locals *l, struct world *w, uint64_t k_began_after)
{
	struct machine *m = &l->world->machines[0];
	struct consumer_status status = { 0 };
	struct stream_state state;
	uint64_t undelivered = 0;
	stream_state(replica_of(m, "K"), &state);
	(void)local_status(m, "K", &status);
	for (uint64_t seq = state.last_seq; (seq = stream_last_unskipped(replica_of(m, "K"), seq)) > k_began_after;
		seq--)
		undelivered += !*local_number(l, 1, seq);
	if (status.missed > LOCAL_SEQS_MAX)
		world_violated(w, "REGION COUNTED: a local group has missed skipped sequences");
	if (undelivered > status.missed)
		world_violated(w, "REGION SKIPPED: a local group never got %llu messages, and counts %llu",
			(unsigned long long)undelivered, (unsigned long long)status.missed);
	if (undelivered) sim_count(w->sim, "local group that missed messages");
	for (uint64_t seq = 1; (seq = stream_next_live(replica_of(m, "L"), seq)) != 0 && !w->violation[0]; seq++) {
		struct stream_read read = { .from = seq, .max_msgs = 256, .max_bytes = MIB };
		const bool is_read = replica_read(m, replica_of(m, "L"), &read);
		for (const struct stream_msg *msg = read.msgs; is_read && msg < read.msgs + read.count;
			seq = msg++->seq)
			if (*local_number(l, 0, msg->seq) != le32_get(msg->payload.p) + 1)
				world_violated(w, "REGION SKIPPED: a local group never got sequence %llu of L",
					(unsigned long long)msg->seq);
		stream_read_release(&read);
	}
}
