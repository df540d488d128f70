/* SPDX-License-Identifier: Apache-2.0 */
/* Flows in cluster_sim. `split` divides Q0 between F0 and F1 by a condition that keeps changing, and `join` writes both into
 * G. In the end, on every replica, F0 and F1 together have each message of Q0 once, and G has those of each in their
 * order. The lineage of an output names its input.
 *
 * `load` writes Q0 into the table T0, and `view` filters that into the table T1, which in the end has the same keys as the
 * filter applied to T0. */
#include "sim/cluster/cluster_world.h"
#include "thebes/flow.h"
#include "thebes/lineage.h"
#include "thebes/station_keys.h"

#include <stdio.h>

enum { TABLE_KEYS = 11 };

struct flow_world {
	struct world *world;
	struct object_req puts[1024];
	size_t put_count;
	uint64_t put_at_ns;
};

static void put_done(struct object_req *r) { (void)r; }

static void flow_world_put(struct flow_world *fw, const char *name, const char *json)
{
	struct world *w = fw->world;
	const struct object_change change = { .kind = SLICE(FLOW_KIND),
		.account = SLICE("$G"),
		.name = slice_of_str(name),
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

/* The condition is the same in each spelling, but a new one makes the flow settle. */
static void view_fields_print(char *json, size_t size, unsigned spelling)
{
	(void)snprintf(json, size,
		"{\"from\":[\"T0$1\"],\"where\":\"length(payload) %% 3 + %u = %u\",\"to\":\"T1$1\","
		"\"naming\":{\"tables\":\"table\"}}",
		spelling, spelling);
}

static void flow_world_change(struct flow_world *fw)
{
	const unsigned bound = (unsigned)(2 + sim_below(fw->world->sim, 4));
	char json[200];
	(void)snprintf(json, sizeof json,
		"{\"from\":[\"Q0\"],\"where\":\"length(payload) %% 7 < %u\",\"to\":\"F0\",\"else\":\"F1\"}", bound);
	flow_world_put(fw, "split", json);
	view_fields_print(json, sizeof json, bound);
	if (!fw->world->early) flow_world_put(fw, "view", json);
}

static void tables_create(struct world *w)
{
	char subject[40], fields[200], body[300];
	for (unsigned i = 0; i < 2; i++) {
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.T%u$1", i);
		(void)snprintf(body, sizeof body,
			"{\"name\":\"T%u$1\",\"subjects\":[\"T%u$1.>\"],\"num_replicas\":3,\"max_msgs_per_subject\":1,"
			"\"allow_msg_ttl\":true,\"metadata\":{\"" RETENTION_KEY "\":\"key\"}}",
			i, i);
		world_request(w, subject, body, "config");
	}

	(void)snprintf(body, sizeof body,
		"{\"fields\":{\"from\":[\"Q0\"],\"key\":\"length(payload) %% %d\",\"to\":\"T0$1\"}}", TABLE_KEYS);
	world_request(w, "$JS.API.THEBES.OBJECT.PUT.flow.load", body, "success");
	view_fields_print(fields, sizeof fields, 0);
	(void)snprintf(body, sizeof body, "{\"fields\":%s}", fields);
	world_request(w, "$JS.API.THEBES.OBJECT.PUT.flow.view", body, "success");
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
	if (!w->early) tables_create(w);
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

/* Appends the value of a key in the table's leader; nothing if it has none. Returns false without a leader. */
static bool table_read(struct world *w, const char *table, unsigned key, struct buf *value)
{
	struct machine *m = stream_leader_machine(w, table);
	char subject[40];
	if (!m) return false;
	(void)snprintf(subject, sizeof subject, "%s.key.%u", table, key);

	struct stream *s = replica_of(m, table);
	struct stream_read read = {
		.from = stream_inflight_subject(s, slice_of_str(subject), nullptr), .max_msgs = 1, .max_bytes = MIB
	};
	if (read.from == 0) return true;
	const bool is_read = replica_read(m, s, &read);
	if (is_read) buf_append_slice(value, read.msgs[0].payload);
	stream_read_release(&read);
	return is_read;
}

static bool view_differs(struct world *w, struct buf *what)
{
	struct buf wanted = {}, found = {};
	if (highest_seq(w, "T0$1") != w->queues[0].acked_count) buf_append_str(what, "STUCK: T0 lacks messages of Q0");
	for (unsigned key = 0; key < TABLE_KEYS && !what->n; key++) {
		buf_clear(&wanted);
		buf_clear(&found);
		const bool are_read = table_read(w, "T0$1", key, &wanted) && table_read(w, "T1$1", key, &found);
		if (wanted.n % 3) buf_clear(&wanted);
		if (!are_read)
			buf_printf(what, "STUCK: key %u of a table cannot be read", key);
		else if (!slice_eq(buf_slice(&wanted), buf_slice(&found)))
			buf_printf(what, "FLOW VIEW: key %u of T1 has %zu bytes, and its query %zu", key, found.n,
				wanted.n);
	}
	buf_deinit(&wanted);
	buf_deinit(&found);
	return what->n > 0;
}

void flow_world_audit(struct flow_world *fw)
{
	struct world *w = fw->world;
	world_await(w, true, flows_lack_progress);
	if (highest_seq(w, "F0") && highest_seq(w, "F1")) sim_count(w->sim, "flow with two targets");
	if (!w->violation[0]) split_audit(w);
	for (unsigned i = 0; i < w->machine_count; i++)
		if (replica_of(&w->machines[i], "G")) join_audit(w, &w->machines[i]);
	if (!w->early) world_await(w, true, view_differs);
}
