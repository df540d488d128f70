/* SPDX-License-Identifier: Apache-2.0 */
/* Time passes between a preview and its confirmation. So a preview has the member "plan", which the confirmation returns
 * as "expected_plan". The request then fails if the station has other settings, and a purge leaves what came later.
 *
 *   REVISION.KINDS             an update or a deletion: a hash of the settings of the partitions and of the group, and
 *                              the kinds of loss that the preview has shown. A further kind is refused, with a new
 *                              plan. Until level 11, a plan of 0.7.0 may lack them
 *   REVISION.TIME.SEQ.SEQ...   a purge or a reset: the time of the preview, and the last sequence that it covers in
 *                              each partition
 *   REVISION.TIME.ID.ID...     a drop of dead letters: the first id of each partition that stays */
#include "station_operation.h"

#include <stdlib.h>

#include "thebes/base/map.h"
#include "thebes/wire.h"

void plan_print_revision(struct buf *to, json_t *basis)
{
	char *text = json_dumps(basis, JSON_COMPACT | JSON_SORT_KEYS);
	ASSERT(text != NULL);
	buf_printf(to, "%016llx", (unsigned long long)hash_bytes(text, strlen(text), 0));
	free(text);
}

/* A station or group that was removed and created again has another time of creation. The effects of a group's removal
 * also depend on the other groups. */
static void operation_print_revision(struct buf *to, const struct station_operation *op)
{
	json_t *basis = json_array();
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++)
		(void)json_array_append_new(basis,
			json_pack("{s:O*,s:O*,s:O*,s:O*}", "config", json_object_get(p->info, "config"), "created",
				json_object_get(p->info, "created"), "group", json_object_get(p->group, "config"),
				"group_created", json_object_get(p->group, "created")));
	if (op->kind == REQUEST_GROUP_DELETE)
		(void)json_array_append(basis, json_get_field(op->result, "loss.effects"));
	if (purge_keeps(op)) (void)json_array_append_new(basis, json_true()); /* its preview has no delayed jobs */
	plan_print_revision(to, basis);
	json_decref(basis);
}

static bool plan_has_bounds(const struct station_operation *op)
{
	return op->kind == REQUEST_STATION_PURGE || op->kind == REQUEST_QUEUE_PURGE ||
	       op->kind == REQUEST_GROUP_RESET || op->kind == REQUEST_DLS_DROP;
}

static json_int_t part_bound(const struct station_operation *op, const struct operation_part *p)
{
	if (purge_keeps(op)) return p->first_kept_seq - 1;
	return op->kind == REQUEST_DLS_DROP ? p->previewed_seq : json_get_number(p->info, "state.last_seq");
}

static void operation_print_bounds(struct buf *to, const struct station_operation *op)
{
	int64_t earliest_ns = INT64_MAX;
	for (unsigned i = 0; i < op->part_count; i++) {
		const int64_t time_ns = json_get_time_ns(op->parts[i].info, "ts");
		if (time_ns < earliest_ns) earliest_ns = time_ns;
	}
	buf_printf(to, ".%lld", (long long)earliest_ns);
	for (unsigned i = 0; i < op->part_count; i++) buf_printf(to, ".%lld", part_bound(op, &op->parts[i]));
}

void plan_note(struct station_operation *op)
{
	struct buf plan = { 0 };
	operation_print_revision(&plan, op);
	if (plan_has_bounds(op)) operation_print_bounds(&plan, op);
	json_field_set(op->result, "plan", json_string(buf_str(&plan)));
	buf_deinit(&plan);
}

static bool plan_next_number(struct slice plan, size_t *at, uint64_t *number)
{
	struct slice token;
	return subject_next(plan, at, &token) && slice_to_u64(token, number) == OK && *number <= INT64_MAX;
}

/* A purge beyond the end of a stream would skip sequences, so a bound is at most the last sequence. */
static bool plan_take_bounds(struct station_operation *op, struct slice plan, size_t *at)
{
	uint64_t time_ns, seq;
	if (!plan_next_number(plan, at, &time_ns)) return false;
	op->previewed_ns = (int64_t)time_ns;
	for (struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		if (!plan_next_number(plan, at, &seq)) return false;
		if (op->kind != REQUEST_DLS_DROP)
			seq = u64_min(seq, json_get_count(p->info, "state.last_seq"));
		else if (seq == 0) /* a partition takes it for no bound */
			return false;
		p->previewed_seq = (json_int_t)seq;
	}
	return true;
}

void plan_check(struct station_operation *op)
{
	if (!operation_has_plan(op)) return;
	const struct slice plan = json_get_slice(op->request, "expected_plan");
	struct buf revision = { 0 };
	struct slice token;
	size_t at = 0;
	operation_print_revision(&revision, op);
	const bool is_current = plan.n && subject_next(plan, &at, &token) && slice_eq(token, buf_slice(&revision));
	buf_deinit(&revision);

	if (!is_current) {
		operation_fail(op, JS_CONFIG_CHANGED, "%s", "");
		json_field_set(json_get_field(op->result, "error"), "description",
			json_sprintf("another request has changed %s since the preview: review the change again",
				json_get_text(op->result, "station")));
	} else if (plan_has_bounds(op) && !plan_take_bounds(op, plan, &at)) {
		operation_fail(op, JS_STATION_REQUEST, "\"expected_plan\" is not the plan of such a change");
	}
}

/* ---- the kinds of loss ---- */

static struct slice plan_expected_kinds(const struct station_operation *op)
{
	const struct slice plan = json_get_slice(op->request, "expected_plan");
	const ptrdiff_t dot = slice_find(plan, '.');
	return dot < 0 || plan_has_bounds(op) ? SLICE_NULL : slice_from(plan, (size_t)dot + 1);
}

bool plan_limits_loss(const struct station_operation *op) { return plan_expected_kinds(op).n > 0; }

void plan_bind_loss(struct station_operation *op)
{
	json_t *loss = operation_loss(op);
	struct buf plan = { 0 };
	buf_printf(&plan, "%s.", json_get_text(op->result, "plan"));
	loss_print_kinds(&plan, loss);
	json_field_set(op->result, "plan", json_string(buf_str(&plan)));
	buf_deinit(&plan);
	if (!plan_limits_loss(op) || loss_is_within_kinds(loss, plan_expected_kinds(op))) return;

	const char *station = json_get_text(op->result, "station");
	const json_int_t groups = json_get_number(loss, "groups");
	struct buf text = { 0 };
	loss_describe(loss, operation_is_protected(op));
	buf_printf(&text,
		"%s would lose more than the preview has shown, so nothing was changed: review the change again. "
		"It now %s",
		station, json_get_text(loss, "text"));
	if (groups) buf_printf(&text, "; removes %lld group%s", groups, groups == 1 ? "" : "s");
	operation_fail(op, JS_STATION_LOSS, "%s", station);
	json_field_set(json_get_field(op->result, "error"), "description", json_string(buf_str(&text)));
	buf_deinit(&text);
}
