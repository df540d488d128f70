/* SPDX-License-Identifier: Apache-2.0 */
/* Puts what a change removes or stops protecting (thebes/station_loss.h) into its row of the plan. The owner of the
 * operation lets it proceed only if each such loss is confirmed. */
#include "apply_internal.h"

#include "thebes/station_loss.h"

void apply_loss_take(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	json_t *loss = json_object_get(answer, "loss");
	(void)op;
	if (!loss_is_empty(loss)) json_field_set(e->change, "loss", json_incref(loss));
}

void apply_loss_preview(struct apply_operation *op, struct apply_entry *e, json_t *body, const char *subject)
{
	json_field_set(body, "dry_run", json_true());
	apply_send(op, e, body, apply_loss_take, "%s", subject);
}

void apply_loss_note(struct apply_entry *e, json_t *loss)
{
	loss_describe(loss, e->station && json_get_flag(e->station->current, "protect"));
	if (!loss_is_empty(loss)) json_field_set(e->change, "loss", json_incref(loss));
	json_decref(loss);
}

/* A station that this file protects is changed before its groups are. */
json_t *apply_loss_confirm(const struct apply_entry *e, json_t *body)
{
	const struct apply_entry *station = e->station;
	const bool gets_protection =
		station && json_get_flag(station->wanted, "protect") && !json_get_flag(station->current, "protect");
	if (gets_protection || loss_needs_confirmation(json_object_get(e->change, "loss")))
		json_field_set(body, "accept_loss", json_true());
	return body;
}

json_t *apply_plan_find_loss(json_t *plan)
{
	json_t *changes = json_object_get(plan, "changes"), *first = NULL;
	for (size_t i = 0; i < json_array_size(changes); i++) {
		json_t *change = json_array_get(changes, i), *loss = json_object_get(change, "loss");
		if (!loss_needs_confirmation(loss)) continue;
		if (json_get_flag(loss, "is_protected")) return change;
		if (!first) first = change;
	}
	return first;
}

json_t *apply_plan_revision_new(json_t *plan)
{
	static const char *const paths[] = { "action", "kind", "name", "fields", "loss.effects", "loss.is_protected" };
	json_t *changes = json_get_field(plan, "changes"), *basis = json_array();
	struct buf text = { 0 };
	for (size_t i = 0; i < json_array_size(changes); i++) {
		json_t *change = json_array_get(changes, i), *loss = json_object_get(change, "loss");
		for (size_t k = 0; k < COUNT_OF(paths); k++)
			(void)json_array_append(basis, json_get_field(change, paths[k]));
		if (!loss) continue;
		loss_print_kinds(&text, loss);
		(void)json_array_append_new(basis, json_string(buf_str(&text)));
		buf_clear(&text);
	}
	plan_print_revision(&text, basis);

	json_t *revision = json_string(buf_str(&text));
	buf_deinit(&text);
	json_decref(basis);
	return revision;
}
