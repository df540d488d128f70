/* SPDX-License-Identifier: Apache-2.0 */
/* Ties the groups and the inbox in a backup to the flow of the same name, so that the flow continues from them. */
#include "flow_internal.h"

#include "thebes/js_json.h"
#include "thebes/json_writer.h"

#define SAVED_PLAN_KEY "thebes_flow"

static const struct object *flow_of_name(const struct catalogue *catalogue, struct slice account, struct slice name)
{
	if (!slice_has_prefix(name, SLICE(FLOW_PREFIX))) return NULL;
	return object_find(catalogue, SLICE(FLOW_KIND), account, slice_from(name, strlen(FLOW_PREFIX)));
}

/* Appends nothing if no message was missed. The rest of a plan is about the positions in the targets, which a backup does
 * not have. */
static void plan_print_missed(struct buf *b, struct slice json, const char *key)
{
	json_t *root = json.n ? js_json_load_reply(json) : NULL;
	struct flow_plan plan;
	plan_init_restored(&plan, key ? json_object_get(root, key) : root);
	if (plan.missed_count) plan_print(b, &plan);
	plan_deinit(&plan);
	json_decref(root);
}

void flow_annotation_print_missed(struct buf *b, struct slice annotation) { plan_print_missed(b, annotation, NULL); }

void flow_group_save_missed(struct buf *b, const struct consumer *group)
{
	struct buf plan = { 0 };
	flow_annotation_print_missed(&plan, pump_annotation_of(group));
	if (plan.n) {
		b->n--; /* the closing brace */
		json_put_raw(b, SAVED_PLAN_KEY, buf_slice(&plan));
		json_end_object(b);
	}
	buf_deinit(&plan);
}

void flow_restored_annotation_print(struct buf *b, const struct catalogue *catalogue, struct slice account,
	struct slice stream, struct slice group, struct slice saved)
{
	const struct object *o = flow_of_name(catalogue, account, group);
	struct flow_definition d;
	struct js_error ignored; /* such a flow does not run */
	if (!o) return;
	json_t *fields = flow_object_fields(o);
	if (flow_definition_init(&d, fields, &ignored)) {
		pump_annotation_print_first(b, o, flow_epoch(o, &d, slice_eq(stream, group)));
		plan_print_missed(b, saved, SAVED_PLAN_KEY);
	}
	flow_definition_deinit(&d);
	json_decref(fields);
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
