/* SPDX-License-Identifier: Apache-2.0 */
/* A position in a target shows which messages are stored only if a retry chooses the same targets. So a flow keeps a
 * plan for each partition, with all that this choice depends on. The plan is stored as JSON in the annotation of its pump
 * (docs/internals/flows.md#the-plan). */
#include "flow_internal.h"

#include <stdlib.h>

#include "thebes/flow_restore.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/schedules.h"

enum { LAYOUT_PLAIN = 1, LAYOUT_DEDUPS = 2, LAYOUT_PARTITION = 4, UNUSED_SKIPS_MAX = 1024 };

static uint64_t json_count(const json_t *number) { return (uint64_t)json_integer_value(number); }

static json_t *member_or(const json_t *object, const char *key, json_t *empty)
{
	json_t *value = json_object_get(object, key);
	if (!value || json_typeof(value) != json_typeof(empty)) return empty;
	json_decref(empty);
	return json_incref(value);
}

static enum expr_dialect plan_read_dialect(const json_t *root)
{
	if (json_is_true(json_object_get(root, "checked"))) return EXPR_DIALECT_CHECKED;
	if (json_is_true(json_object_get(root, "strict"))) return EXPR_DIALECT_STRICT;
	if (json_is_true(json_object_get(root, "types"))) return EXPR_DIALECT_TYPED;
	return json_is_true(json_object_get(root, "doubles")) ? EXPR_DIALECT_DOUBLES : EXPR_DIALECT_EXACT;
}

void plan_init(struct flow_plan *p, struct slice annotation)
{
	json_t *root = annotation.n ? json_loadb((const char *)annotation.p, annotation.n, 0, NULL) : NULL;
	*p = (struct flow_plan) { .generation = json_count(json_object_get(root, "generation")),
		.route = member_or(root, "route", json_object()),
		.targets = member_or(root, "targets", json_object()),
		.choices = json_incref(json_object_get(root, "choices")),
		.stored = json_incref(json_object_get(root, FLOW_STORED_KEY)),
		.totals = json_incref(json_object_get(root, "totals")),
		.dialect = plan_read_dialect(root),
		.resent = member_or(root, "resent", json_array()),
		.resent_base = json_count(json_object_get(root, "resent_base")),
		.ranges = member_or(root, "missed_ranges", json_array()),
		.missed_count = json_count(json_object_get(root, "missed")),
		.missed_ns = json_integer_value(json_object_get(root, "missed_ns")) };
	p->missed_through = json_count(json_array_get(json_array_get(p->ranges, json_array_size(p->ranges) - 1), 1));
	json_decref(root);
}

void plan_deinit(struct flow_plan *p)
{
	json_decref(p->route);
	json_decref(p->targets);
	json_decref(p->resent);
	json_decref(p->choices);
	json_decref(p->stored);
	json_decref(p->ranges);
	json_decref(p->totals);
	*p = (struct flow_plan) { 0 };
}

void plan_print(struct buf *b, const struct flow_plan *p)
{
	json_t *root = json_pack("{s:I,s:O,s:O,s:O,s:I,s:O,s:I}", "generation", (json_int_t)p->generation, "route",
		p->route, "targets", p->targets, "resent", p->resent, "resent_base", (json_int_t)p->resent_base,
		"missed_ranges", p->ranges, "missed", (json_int_t)p->missed_count);
	if (p->choices) (void)json_object_set(root, "choices", p->choices);
	if (p->stored) (void)json_object_set(root, FLOW_STORED_KEY, p->stored);
	if (expr_dialect_has_doubles(p->dialect)) (void)json_object_set_new(root, "doubles", json_true());
	if (expr_dialect_has_hints(p->dialect)) (void)json_object_set_new(root, "types", json_true());
	if (expr_dialect_is_strict(p->dialect)) (void)json_object_set_new(root, "strict", json_true());
	if (p->dialect == EXPR_DIALECT_CHECKED) (void)json_object_set_new(root, "checked", json_true());
	if (p->totals) (void)json_object_set(root, "totals", p->totals);
	if (p->missed_ns) (void)json_object_set_new(root, "missed_ns", json_integer(p->missed_ns));
	bool is_printed = json_dump_append(b, root, JSON_COMPACT);
	ASSERT(is_printed);
	json_decref(root);
}

bool plan_has_route(const struct flow_plan *p, const struct flow_definition *d)
{
	json_t *route = flow_definition_route(d);
	bool is_same = json_equal(route, p->route);
	json_decref(route);
	return is_same;
}

void plan_renew(
	struct flow_plan *p, const struct flow_definition *d, enum expr_dialect dialect, uint64_t generation_min)
{
	p->generation = u64_max(p->generation + 1, generation_min);
	json_decref(p->route);
	p->route = flow_definition_route(d);
	(void)json_object_clear(p->targets);
	json_decref(p->choices);
	json_decref(p->stored);
	p->choices = p->stored = NULL;
	(void)json_array_clear(p->resent);
	p->resent_base = 0;
	p->dialect = dialect;
	p->is_changed = true;
}

/* ---- targets ---- */

struct flow_layout plan_layout(const struct flow_plan *p, struct slice name)
{
	uint64_t code = json_count(json_object_getn(p->targets, (const char *)name.p, name.n));
	return (struct flow_layout) { (unsigned)u64_min(code / LAYOUT_PARTITION, STATION_PARTITIONS_MAX),
		(code & LAYOUT_PLAIN) != 0, (code & LAYOUT_DEDUPS) != 0 };
}

bool plan_add_target(struct flow_plan *p, struct slice name, struct flow_layout layout)
{
	json_int_t code = (json_int_t)layout.partitions * LAYOUT_PARTITION + (layout.is_plain ? LAYOUT_PLAIN : 0) +
			  (layout.dedups_content ? LAYOUT_DEDUPS : 0);
	if (json_object_size(p->targets) == PLAN_TARGETS_MAX) return false;
	int failed = json_object_setn_new(p->targets, (const char *)name.p, name.n, json_integer(code));
	ASSERT(!failed); /* the name of a stream is UTF-8 */
	p->is_changed = true;
	return true;
}

uint64_t plan_stored_position(const struct flow_plan *p, struct slice stream, bool is_resent)
{
	return json_count(json_array_get(json_object_getn(p->stored, (const char *)stream.p, stream.n), is_resent));
}

/* ---- resent dead letters ---- */

uint64_t plan_resent_position(const struct flow_plan *p, const struct pump_msg *m)
{
	for (size_t i = 0; i < json_array_size(p->resent); i++) {
		const json_t *pair = json_array_get(p->resent, i);
		if (json_count(json_array_get(pair, 0)) == m->dead_letter_id &&
			json_count(json_array_get(pair, 1)) == m->resends)
			return p->resent_base + i + 1;
	}
	return 0;
}

/* The plan goes back with its stream. The time keeps the positions above those that the targets have got since. */
void plan_list_resent(struct flow_plan *p, const struct pump_msg *msgs, size_t count, int64_t now_ns)
{
	p->resent_base = u64_max(p->resent_base + json_array_size(p->resent), (uint64_t)now_ns / 1000);
	(void)json_array_clear(p->resent);
	for (size_t i = 0; i < count && json_array_size(p->resent) < PLAN_RESENT_MAX; i++)
		if (msgs[i].dead_letter_id)
			(void)json_array_append_new(p->resent,
				json_pack("[I,I]", (json_int_t)msgs[i].dead_letter_id, (json_int_t)msgs[i].resends));
	p->is_changed = true;
}

/* ---- messages that retention has taken ---- */

static void note_rejected(void *arg, const struct dead_letter *l, uint64_t order)
{
	(void)order;
	*(bool *)arg |= l->cause == DEAD_SCHEMA;
}

/* A delayed message, a finished job, and a message that the schema has refused, takes a sequence and never is a message under it. */
static bool seq_is_unused(struct stream *s, uint64_t seq)
{
	bool is_rejected = false;
	dead_letters_each_of_message(stream_dead_letters(s), seq, note_rejected, &is_rejected);
	return is_rejected || stream_schedule_find(s, seq, NULL) || stream_finished_next(s, seq) == seq;
}

/* Returns the lowest sequence from `seq` on that the stream has not skipped after a put-back. */
static uint64_t seq_after_skip(const struct stream *s, uint64_t seq)
{
	const struct stream_range skip = stream_next_skip(s, seq);
	return skip.first && skip.first <= seq ? skip.last + 1 : seq;
}

/* The range ends before the next skip, and with `splits` before the next message that is still delayed. */
static struct flow_range plan_find_missed(
	const struct flow_plan *p, struct stream *s, uint64_t after, uint64_t before, bool splits)
{
	struct stream_state state;
	stream_state(s, &state);
	uint64_t first = u64_max(after, p->missed_through) + 1, end = u64_min(before, state.first_seq);
	if (first < end) end = stream_unused_from(s, first, end - 1);
	first = seq_after_skip(s, first);
	for (unsigned i = 0; i < UNUSED_SKIPS_MAX && first < end && seq_is_unused(s, first); i++)
		first = seq_after_skip(s, first + 1);
	if (first >= end) return (struct flow_range) { 0 };

	const struct stream_range skip = stream_next_skip(s, first);
	if (skip.first) end = u64_min(end, skip.first);
	struct stream_schedule delayed;
	if (splits && stream_schedule_next(s, first + 1, &delayed)) end = u64_min(end, delayed.seq);
	return (struct flow_range) { first, end - 1 };
}

static void plan_add_missed(struct flow_plan *p, struct flow_range range, int64_t now_ns)
{
	ASSERT(range.first > p->missed_through && range.last >= range.first);
	if (json_array_size(p->ranges) >= PLAN_RANGES_MAX) (void)json_array_remove(p->ranges, 0);
	(void)json_array_append_new(p->ranges, json_pack("[I,I]", (json_int_t)range.first, (json_int_t)range.last));
	p->missed_count += range.last - range.first + 1;
	p->missed_through = range.last;
	p->missed_ns = now_ns;
	p->is_changed = true;
}

struct flow_range plan_note_missed(
	struct flow_plan *p, struct stream *s, uint64_t after, uint64_t before, int64_t now_ns)
{
	struct flow_range all = { 0 };
	for (unsigned i = 0; i <= UNUSED_SKIPS_MAX; i++) {
		const struct flow_range range = plan_find_missed(p, s, after, before, i < UNUSED_SKIPS_MAX);
		if (!range.first) break;
		plan_add_missed(p, range, now_ns);
		all = (struct flow_range) { all.first ? all.first : range.first, range.last };
	}
	return all;
}

void plan_init_restored(struct flow_plan *p, const json_t *saved)
{
	const json_t *ranges = json_object_get(saved, "missed_ranges");
	const uint64_t count = json_count(json_object_get(saved, "missed"));
	plan_init(p, SLICE_NULL);
	for (size_t i = 0; i < json_array_size(ranges); i++) {
		const json_t *pair = json_array_get(ranges, i);
		const struct flow_range range = { json_count(json_array_get(pair, 0)),
			json_count(json_array_get(pair, 1)) };
		if (range.first > p->missed_through && range.last >= range.first && range.last < ORIGIN_SEALED)
			plan_add_missed(p, range, json_integer_value(json_object_get(saved, "missed_ns")));
	}
	p->missed_count = u64_max(p->missed_count, u64_min(count, p->missed_through));
}
