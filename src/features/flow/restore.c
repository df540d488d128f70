/* SPDX-License-Identifier: Apache-2.0 */
/* A backup may catch a flow in a batch, of which the targets have a part. So it saves the plan with the group, and the
 * positions with the targets. A restore ties the groups and the inbox to the flow of the same name, which settles that
 * batch first. */
#include "thebes/flow_restore.h"

#include "flow_internal.h"
#include "thebes/consumer_pending.h"
#include "thebes/js_json.h"
#include "thebes/json_writer.h"

static const struct object *flow_of_name(const struct catalogue *catalogue, struct slice account, struct slice name)
{
	if (!slice_has_prefix(name, SLICE(FLOW_PREFIX))) return NULL;
	return object_find(catalogue, SLICE(FLOW_KIND), account, slice_from(name, strlen(FLOW_PREFIX)));
}

/* Appends nothing if no message was missed. */
static void plan_print_missed(struct buf *b, const json_t *saved)
{
	struct flow_plan plan;
	plan_init_restored(&plan, saved);
	if (plan.missed_count) plan_print(b, &plan);
	plan_deinit(&plan);
}

void flow_annotation_print_missed(struct buf *b, struct slice annotation)
{
	json_auto_t *saved = annotation.n ? js_json_load_reply(annotation) : nullptr;
	plan_print_missed(b, saved);
}

/* ---- saving ---- */

/* Between two batches, only the missed messages matter. */
void flow_group_save_plan(struct buf *b, const struct consumer *group)
{
	struct buf plan = {};
	if (consumer_pending_count(group) && slice_has_prefix(consumer_name(group), SLICE(FLOW_PREFIX)))
		buf_append_slice(&plan, pump_annotation_of(group));
	else
		flow_annotation_print_missed(&plan, pump_annotation_of(group));

	if (plan.n) {
		b->n--; /* the closing brace */
		json_put_raw(b, FLOW_SAVED_PLAN_KEY, buf_slice(&plan));
		json_end_object(b);
	}
	buf_deinit(&plan);
}

/* The source is named, because it gets another id in a restore. Other origins of a flow are those of its inbox. */
static void flow_position_print(struct buf *b, const struct stations *stations, struct stream *target, struct origin o)
{
	const ptrdiff_t dot = slice_find(o.name, '.');
	const bool is_resent = dot >= 0 && slice_eq(slice_from(o.name, (size_t)dot), SLICE(FLOW_RESENT_SUFFIX));
	if (!slice_has_prefix(o.name, SLICE(FLOW_PREFIX)) || (dot >= 0 && !is_resent)) return;
	const struct station *source = stations_find_group(stations, o.source);
	if (!source) return;

	const struct origin_position at = stream_origin(target, o);
	struct epochs epochs = stream_origin_note(target, o).epochs;
	epochs.last_seq = at.position & ~ORIGIN_SEALED;
	json_begin_object(b, nullptr);
	json_put_text(b, "group", is_resent ? slice_first(o.name, (size_t)dot) : o.name);
	json_put_text(b, "source", station_stream_name(source));
	if (is_resent) json_put_bool(b, "resent", true);
	json_put_u64(b, "generation", at.generation);
	json_put_u64(b, "position", at.position & ~ORIGIN_SEALED);
	if (epochs.count) epochs_put(b, "epochs", &epochs);
	json_end_object(b);
}

void flow_positions_print(struct buf *b, const struct stations *stations, const struct station *s)
{
	const size_t before = b->n;
	json_begin_array(b, FLOW_POSITIONS_KEY);
	const size_t empty = b->n;
	struct origin origin;
	for (size_t i = 0; stream_origin_at(station_stream(s), i, &origin); i++)
		flow_position_print(b, stations, station_stream(s), origin);
	if (b->n == empty)
		b->n = before;
	else
		json_end_array(b);
}

/* ---- restoring ---- */

/* The targets have a part of the batch, or an aggregate may have counted its resent dead letters. */
static bool saved_plan_needs_settling(const json_t *saved)
{
	const uint64_t generation = json_get_count(saved, "generation");
	const uint64_t resent_base = (uint64_t)json_get_number(saved, "resent_base");
	if (generation == 0 || generation >= ORIGIN_SEALED || resent_base >= ORIGIN_SEALED / 2) return false;
	return json_object_size(json_object_get(saved, FLOW_STORED_KEY)) ||
	       json_array_size(json_object_get(saved, "resent"));
}

/* Leaves only the fields of a route. Returns false if they are invalid. */
static bool saved_plan_check_route(json_t *saved)
{
	struct flow_definition d;
	const bool is_valid = flow_definition_init(&d, json_object_get(saved, "route"), &(struct js_error) {});
	if (is_valid) json_field_set(saved, "route", flow_definition_route(&d));
	flow_definition_deinit(&d);
	return is_valid;
}

/* plan_init accepts any members, except for those about missed messages. The counts begin again. */
static void saved_plan_print_whole(struct buf *b, json_t *saved)
{
	struct flow_plan missed;
	plan_init_restored(&missed, saved);
	json_field_set(saved, "missed_ranges", json_incref(missed.ranges));
	json_field_set(saved, "missed", json_integer((json_int_t)missed.missed_count));
	plan_deinit(&missed);

	(void)json_object_del(saved, "totals");
	if (!json_is_object(json_object_get(saved, FLOW_STORED_KEY)))
		json_field_set(saved, FLOW_STORED_KEY, json_object());
	(void)json_dump_append(b, saved, JSON_COMPACT);
}

bool flow_reads_restored_group(const struct catalogue *catalogue, const struct restored_group *group)
{
	const struct object *o = flow_of_name(catalogue, group->account, group->name);
	if (!o) return false;
	if (slice_eq(group->stream, group->name) || flow_names_partition(o, group->stream)) return true;

	json_auto_t *fields = flow_object_fields(o);
	const json_t *from = json_object_get(fields, "from");
	for (size_t i = 0; i < json_array_size(from); i++)
		if (slice_eq(json_slice(json_array_get(from, i)), group->stream)) return true;
	return false;
}

void flow_restored_annotation_print(
	struct buf *b, const struct catalogue *catalogue, const struct log *log, const struct restored_group *group)
{
	const struct object *o = flow_of_name(catalogue, group->account, group->name);
	if (!o) return;
	json_auto_t *fields = flow_object_fields(o);
	json_auto_t *root = js_json_load_reply(group->saved);
	json_t *saved = json_object_get(root, FLOW_SAVED_PLAN_KEY);

	struct flow_definition d;
	struct js_error ignored; /* such a flow does not run */
	if (flow_definition_init(&d, fields, &ignored)) {
		pump_annotation_print_first(b, o, flow_epoch(o, &d, slice_eq(group->stream, group->name)));
		if (saved_plan_needs_settling(saved) && !log_format_level_refusal(log, FLOW_RESTORE_FORMAT_LEVEL) &&
			saved_plan_check_route(saved))
			saved_plan_print_whole(b, saved);
		else
			plan_print_missed(b, saved);
	}
	flow_definition_deinit(&d);
}

bool flow_restored_has_sink(const struct catalogue *catalogue, struct slice account, struct slice group)
{
	const struct object *o = flow_of_name(catalogue, account, group);
	json_t *fields = o ? flow_object_fields(o) : NULL;
	const bool has_sink = flow_place_of(json_get_slice(fields, "to")).connector.n > 0;
	json_decref(fields);
	return has_sink;
}

void flow_restored_inbox_describe(
	struct buf *b, const struct catalogue *catalogue, struct slice account, struct slice stream, struct slice saved)
{
	const struct object *o = flow_of_name(catalogue, account, stream);
	const size_t start = b->n;
	if (o) flow_inbox_describe(b, o);
	if (!slice_eq(inbox_aggregate(slice_from(buf_slice(b), start)), inbox_aggregate(saved))) b->n = start;
}
