/* SPDX-License-Identifier: Apache-2.0 */
/* Aggregates in cluster_sim. `W` counts the subjects of Q0 and P in overlapping windows. `WT` keeps totals of Q0, and has
 * too few keys. In the end each message is either a dead letter or counted once, and no window is written twice. */
#include "sim/cluster/cluster_world.h"
#include "thebes/dead_letters.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"

#include <jansson.h>

#define STEP_NS ((int64_t)SECONDS(1))
enum { OVERLAP = 2, TOTAL_KEYS = 11 };

void window_world_create(struct world *w)
{
	world_request(w, "$JS.API.STREAM.CREATE.W", "{\"name\":\"W\",\"num_replicas\":3}", "config");
	world_request(w, "$JS.API.STREAM.CREATE.WT", "{\"name\":\"WT\",\"num_replicas\":3}", "config");
	world_request(w, "$JS.API.THEBES.OBJECT.PUT.flow.W",
		"{\"fields\":{\"from\":[\"Q0\",\"P\"],\"to\":\"W\",\"select\":[\"n = "
		"count(*)\"],\"group_by\":[\"subject\"],"
		"\"window\":\"2s\",\"every\":\"1s\",\"grace\":\"0s\",\"max_keys\":32}}",
		"success");
	world_request(w, "$JS.API.THEBES.OBJECT.PUT.flow.WT",
		"{\"fields\":{\"from\":[\"Q0\"],\"to\":\"WT\",\"select\":[\"n = count(*)\","
		"\"lengths = count(DISTINCT length(payload) % 11)\",\"wide = sum(1e40) / 1e40\"],"
		"\"group_by\":[\"length(payload) % 11\"],\"window\":\"none\",\"max_keys\":9}}",
		"success");
}

struct window_audit {
	struct world *world;
	bool is_totals;
	struct slice group;
	json_t *wanted, *written; /* owned: counts by "WINDOW KEY" */
	struct buf name;
};

static void audit_each(struct window_audit *a, const char *stream,
	void (*each)(struct window_audit *a, struct stream *s, const struct stream_msg *m))
{
	struct machine *m = stream_leader_machine(a->world, stream);
	struct stream_state state = { 0 };
	if (m) stream_state(replica_of(m, stream), &state);
	for (uint64_t seq = u64_max(state.first_seq, 1); seq <= state.last_seq;) {
		struct stream_read read = { .from = seq, .max_msgs = 256, .max_bytes = MIB };
		if (!replica_read(m, replica_of(m, stream), &read)) break;
		for (uint32_t i = 0; i < read.count; i++) each(a, replica_of(m, stream), &read.msgs[i]);
		seq += read.count;
		stream_read_release(&read);
	}
}

static json_int_t count_of(const json_t *counts, const char *name)
{
	return json_integer_value(json_object_get(counts, name));
}

static void audit_input(struct window_audit *a, struct stream *s, const struct stream_msg *m)
{
	const struct dead_letter *letter = dead_letters_find(stream_dead_letters(s), a->group, m->seq);
	if (letter && !a->is_totals && !sim_counted(a->world->sim, "node wall jump"))
		world_violated(a->world, "WINDOW EARLY: message %llu of %s is a dead letter: %.*s",
			(unsigned long long)m->seq, stream_config(s)->name, SLICE_FMT(letter->reason));
	sim_count(a->world->sim, letter ? "input refused by an aggregate" : "input of an aggregate");
	for (int i = 0; !letter && i < (a->is_totals ? 1 : OVERLAP); i++) {
		buf_clear(&a->name);
		if (a->is_totals)
			buf_printf(&a->name, "total %zu", m->payload.n % TOTAL_KEYS);
		else
			buf_printf(&a->name, "%lld %.*s", (long long)(m->time_ns / STEP_NS - i), SLICE_FMT(m->subject));
		const char *name = buf_str(&a->name);
		(void)json_object_set_new(a->wanted, name, json_integer(count_of(a->wanted, name) + 1));
	}
}

static void audit_result(struct window_audit *a, struct stream *s, const struct stream_msg *m)
{
	json_t *result = js_json_load_reply(m->payload);
	const json_int_t count = json_get_number(result, "n");
	(void)s;
	buf_clear(&a->name);
	if (a->is_totals)
		buf_printf(&a->name, "total %lld", (long long)json_get_number(result, "key"));
	else
		buf_printf(&a->name, "%lld %s", (long long)(json_get_time_ns(result, "window_start") / STEP_NS),
			json_get_text(result, "key"));
	const char *name = buf_str(&a->name);
	if (count_of(a->written, name) >= (a->is_totals ? count : 1))
		world_violated(a->world, "WINDOW REPEATED: %.*s", SLICE_FMT(m->payload));
	if (a->is_totals && (json_get_number(result, "lengths") != 1 || json_get_number(result, "wide") != count))
		world_violated(a->world, "WINDOW MISCOUNTED: %.*s", SLICE_FMT(m->payload));
	(void)json_object_set_new(a->written, name, json_integer(count));
	json_decref(result);
}

static void counts_compare(json_t *more, const json_t *fewer, const char *fault, struct buf *what)
{
	const char *name;
	json_t *count;
	json_object_foreach(more, name, count)
	{
		const json_int_t excess = json_integer_value(count) - count_of(fewer, name);
		if (excess > 0 && !what->n)
			buf_printf(what, "WINDOW %s: %lld messages of %s", fault, (long long)excess, name);
	}
}

static void aggregate_compare(struct world *w, bool is_totals, struct buf *what)
{
	struct window_audit a = { w, is_totals, is_totals ? SLICE("flow~WT") : SLICE("flow~W"), json_object(),
		json_object(), { 0 } };
	audit_each(&a, "Q0", audit_input);
	if (!is_totals) audit_each(&a, "P", audit_input);
	audit_each(&a, is_totals ? "WT" : "W", audit_result);
	counts_compare(a.written, a.wanted, "DOUBLED", what);
	counts_compare(a.wanted, a.written, "LOST", what);
	json_decref(a.wanted);
	json_decref(a.written);
	buf_deinit(&a.name);
}

static bool windows_lack_results(struct world *w, struct buf *what)
{
	world_run(w, SECONDS(3), false);
	aggregate_compare(w, true, what);
	aggregate_compare(w, false, what);
	return what->n > 0;
}

/* A window that a fast clock has opened stays open until all clocks reach it. */
void window_world_audit(struct world *w)
{
	const uint64_t jumps = sim_counted(w->sim, "node wall jump");
	for (unsigned i = 0; jumps && i < w->machine_count; i++)
		sim_node_wall_jump(w->machines[i].sim, (int64_t)(jumps * SECONDS(60)));
	world_await(w, true, windows_lack_results);
	const struct machine *m = stream_leader_machine(w, "flow~W");
	if (m && stream_inflight_subject(replica_of(m, "flow~W"), SLICE("flow~W.state.base"), NULL))
		sim_count(w->sim, "state of an aggregate copied");
}
