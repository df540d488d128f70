/* SPDX-License-Identifier: Apache-2.0 */
/* Stored work whose owner is removed, or has lost a right, equals its definition and does not run. That is a difference
 * too, and the change takes the work over. As with the other commands, an edit of the work does not: it must not undo
 * the removal of a right by the way. A recurring job always belongs to the user who has added it last. */
#include "apply_internal.h"

void apply_entry_set_owner_problem(struct apply_entry *e, struct slice owner, const char *problem)
{
	if (!*problem) return;
	json_decref(e->owner);
	e->owner = json_pack("{s:o,s:s}", "user", json_text_new(owner), "problem", problem);
}

/* Returns what the file does to the user with the owner's name. */
static enum apply_action owner_action(struct apply_operation *op, const struct apply_entry *e)
{
	struct apply_entry *user = apply_find(op, APPLY_USER, json_get_text(e->owner, "user"));
	if (!user || !user->wanted) return APPLY_KEEP;
	apply_entry_compare(op, user);
	return user->action;
}

void apply_owner_compare(struct apply_operation *op, struct apply_entry *e)
{
	const char *problem = json_get_text(e->owner, "problem"), *user = json_get_text(e->owner, "user");
	if (!e->owner || apply_entry_changes(e, "run_as") || json_get_flag(e->wanted, "paused")) return;
	const enum apply_action action = owner_action(op, e);
	const bool has_run_as = json_get_field(e->wanted, "run_as") != NULL;
	if (action == APPLY_UPDATE) return;
	if (has_run_as && action != APPLY_CREATE) { /* saving the work gives it to a new user of that name */
		apply_warn(op, e, "it cannot run: %s. Correct that, or name another user in run_as", problem);
		return;
	}
	if (json_object_size(e->changed) && e->kind != APPLY_SCHEDULE && !has_run_as) {
		apply_warn(
			op, e, "it cannot run: %s. This change keeps that user; the next apply takes it over", problem);
		return;
	}
	json_field_set(e->changed, APPLY_OWNER_KEY,
		json_pack("{s:s,s:o,s:s}", "field", APPLY_OWNER_KEY, "before",
			json_sprintf("%s (cannot run it)", *user ? user : "nobody"), "after",
			has_run_as ? user : "you"));
}

static void user_work_listed(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	json_t *work = json_object_get(answer, "work");
	for (size_t i = 0; i < json_array_size(work); i++)
		apply_warn(op, e, "its removal stops the %s", json_get_text(json_array_get(work, i), "text"));
}

void apply_user_warn_of_work(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, json_pack("{s:s}", "name", e->name), user_work_listed, "USER.WORK");
}
