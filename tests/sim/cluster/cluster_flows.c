/* SPDX-License-Identifier: Apache-2.0 */
/* Flows in cluster_sim. `split` divides Q0 between F0 and F1 by a condition that keeps changing, and `join` writes both into
 * G. In the end, on every replica, F0 and F1 together have each message of Q0 once, and G has those of each in their
 * order. The lineage of an output names its input. */
#include "sim/cluster/cluster_world.h"
#include "thebes/flow.h"
#include "thebes/lineage.h"

#include <stdio.h>

struct flow_world {
	struct world *world;
	struct object_req puts[1024];
	size_t put_count;
	uint64_t put_at_ns;
};

static void put_done(struct object_req *r) { (void)r; }

static void flow_world_change(struct flow_world *fw)
{
	struct world *w = fw->world;
	char json[200];
	(void)snprintf(json, sizeof json,
		"{\"from\":[\"Q0\"],\"where\":\"length(payload) %% 7 < %u\",\"to\":\"F0\",\"else\":\"F1\"}",
		(unsigned)(2 + sim_below(w->sim, 4)));
	const struct object_change change = { .kind = SLICE(FLOW_KIND),
		.account = SLICE("$G"),
		.name = SLICE("split"),
		.json = slice_of_str(json),
		.expected_revision = OBJECT_ANY_REVISION };
	for (unsigned i = 0; i < w->machine_count && fw->put_count < COUNT_OF(fw->puts); i++) {
		const struct node *n = machine_node(&w->machines[i]);
		if (!n || !catalogue_is_leader(n->jetstream.catalogue)) continue;
		fw->puts[fw->put_count].done = put_done;
		object_put(n->jetstream.catalogue, &change, &fw->puts[fw->put_count++]);
		sim_count(w->sim, "flow changed");
	}
}

struct flow_world *flow_world_new(struct world *w)
{
	static const char *const targets[] = { "F0", "F1", "G" };
	struct flow_world *fw = NEW(struct flow_world);
	char subject[40], config[100];
	fw->world = w;
	for (size_t i = 0; i < COUNT_OF(targets); i++) {
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", targets[i]);
		/* With one replica, a target can lose an output while the others store the ack of its input. */
		(void)snprintf(config, sizeof config, "{\"name\":\"%s\",%s}", targets[i],
			w->early ? "\"num_replicas\":1," EARLY_METADATA : "\"num_replicas\":3");
		world_request(w, subject, config, "config");
	}
	world_request(
		w, "$JS.API.THEBES.OBJECT.PUT.flow.split", "{\"fields\":{\"from\":[\"Q0\"],\"to\":\"F0\"}}", "success");
	world_request(w, "$JS.API.THEBES.OBJECT.PUT.flow.join", "{\"fields\":{\"from\":[\"F0\",\"F1\"],\"to\":\"G\"}}",
		"success");
	return fw;
}

void flow_world_step(struct flow_world *fw)
{
	struct sim *sim = fw->world->sim;
	if (fw->world->is_ending || sim_now_ns(sim) < fw->put_at_ns) return;
	fw->put_at_ns = sim_now_ns(sim) + sim_below(sim, SECONDS(3));
	flow_world_change(fw);
}

/* ---- the audit ---- */

static uint64_t replica_last_seq(const struct machine *m, const char *name)
{
	const struct stream *s = replica_of(m, name);
	struct stream_state state = { 0 };
	if (s) stream_state(s, &state);
	return state.last_seq;
}

static uint64_t highest_seq(const struct world *w, const char *name)
{
	uint64_t highest = 0;
	for (unsigned i = 0; i < w->machine_count; i++)
		highest = u64_max(highest, replica_last_seq(&w->machines[i], name));
	return highest;
}

static bool flows_lack_progress(struct world *w, struct buf *what)
{
	static const char *const names[] = { "F0", "F1", "G" };
	uint64_t wanted = w->queues[0].acked_count, split = highest_seq(w, "F0") + highest_seq(w, "F1"),
		 joined = highest_seq(w, "G");
	if (split != wanted || joined != wanted)
		buf_printf(what, "FLOW %s: of %llu messages, F0 and F1 have %llu, and G has %llu",
			split > wanted || joined > wanted ? "DOUBLED" : "LOST", (unsigned long long)wanted,
			(unsigned long long)split, (unsigned long long)joined);
	for (size_t k = 0; k < COUNT_OF(names); k++)
		for (unsigned i = 0; i < w->machine_count && !what->n; i++)
			if (replica_of(&w->machines[i], names[k]) &&
				replica_last_seq(&w->machines[i], names[k]) != highest_seq(w, names[k]))
				buf_printf(what, "STUCK: %s is behind on n%u", names[k], i);
	return what->n > 0;
}

/* Returns the input of a stored output. The inputs of F0 and F1 are counted from the base of Q0. */
static struct lineage output_lineage(struct world *w, struct machine *m, const char *name, uint64_t seq)
{
	struct stream_read read = { .from = seq, .max_msgs = 1, .max_bytes = MIB };
	struct lineage l = { 0 };
	if (replica_read(m, replica_of(m, name), &read)) l = lineage_decode(read.msgs[0].lineage);
	stream_read_release(&read);
	if (name[0] == 'F') l.seq = age_seq_number(w->queues[0].base, l.seq);
	if (l.kind != LINEAGE_FLOW || l.seq == 0 || l.seq >= SEQS_MAX)
		world_violated(w, "FLOW: message %llu of %s is no output", (unsigned long long)seq, name);
	sim_count(w->sim, "output of a flow");
	return l;
}

/* The counts are right, so no input is lost unless another one is there twice. */
static void split_audit(struct world *w)
{
	static const char *const names[] = { "F0", "F1" };
	bool *is_seen = mem_zalloc(SEQS_MAX * sizeof *is_seen);
	for (size_t k = 0; k < COUNT_OF(names); k++) {
		struct machine *m = w->machines;
		while (!replica_of(m, names[k])) m++;
		for (uint64_t seq = 1; seq <= highest_seq(w, names[k]) && !w->violation[0]; seq++) {
			uint64_t input = output_lineage(w, m, names[k], seq).seq % SEQS_MAX;
			if (is_seen[input])
				world_violated(w, "FLOW DOUBLED: message %llu of Q0", (unsigned long long)input);
			is_seen[input] = true;
		}
	}
	mem_free(is_seen);
}

static void join_audit(struct world *w, struct machine *m)
{
	struct {
		uint64_t stream_id, seq;
	} last[2] = { 0 };
	for (uint64_t seq = 1; seq <= w->queues[0].acked_count && !w->violation[0]; seq++) {
		const struct lineage l = output_lineage(w, m, "G", seq);
		size_t k = last[0].stream_id && last[0].stream_id != l.stream_id;
		if (l.seq != last[k].seq + 1)
			world_violated(w, "FLOW ORDER: message %llu of G is input %llu, after %llu",
				(unsigned long long)seq, (unsigned long long)l.seq, (unsigned long long)last[k].seq);
		last[k].stream_id = l.stream_id;
		last[k].seq = l.seq;
	}
}

void flow_world_audit(struct flow_world *fw)
{
	struct world *w = fw->world;
	world_await(w, true, flows_lack_progress);
	if (highest_seq(w, "F0") && highest_seq(w, "F1")) sim_count(w->sim, "flow with two targets");
	if (!w->violation[0]) split_audit(w);
	for (unsigned i = 0; i < w->machine_count; i++)
		if (replica_of(&w->machines[i], "G")) join_audit(w, &w->machines[i]);
}
