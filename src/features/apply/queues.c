/* SPDX-License-Identifier: Apache-2.0 */
/* Queues are no kind of their own. An entry of the section `queues` is a station and its group `workers`, with the
 * defaults of `thebes queue add`. An export leaves out what that section implies. */
#include "apply_internal.h"

#include "thebes/station_queue.h"

void apply_queue_settle_group(struct apply_entry *e)
{
	const struct apply_entry *station = e->station;
	const bool is_of_workers = station->is_queue ? e == station->workers : station->has_queue_field;
	if (!is_of_workers || json_object_get(e->wanted, "auto_renew")) return;
	const json_int_t timeout_ns =
		e->current ? json_get_number(e->current, "auto_renew") : (json_int_t)QUEUE_AUTO_RENEW_NS;
	json_field_set(e->wanted, "auto_renew", json_integer(timeout_ns));
}

bool apply_station_may_be_queue(const struct apply_entry *e)
{
	return json_field_is(e->current, "retention", "ack") && json_get_flag(e->current, "by_name");
}

void apply_queue_abbreviate(struct apply_operation *op, size_t at)
{
	static const char *const implied[] = { "retention", "needs_group", "by_name" };
	struct apply_entry *e = op->entries.items[at], *workers = NULL;
	size_t group_count = 0;
	if (!settings_are_of_queue(e->current) || !json_get_flag(e->current, "by_name") || !e->has_groups) return;
	while (++at < op->entries.count && op->entries.items[at]->station == e) {
		struct apply_entry *group = op->entries.items[at];
		if (group->kind != APPLY_GROUP || group->is_left_out) continue;
		group_count++;
		if (strcmp(group->name, QUEUE_GROUP) == 0) workers = group;
	}
	if (!workers) return;

	for (size_t i = 0; i < COUNT_OF(implied); i++) (void)json_object_del(e->current, implied[i]);
	/* Also a job timeout of 0s is written, because a new queue would get another one. */
	json_field_set(workers->current, "auto_renew", json_integer(json_get_number(workers->current, "auto_renew")));
	e->is_queue = workers->is_left_out = true;
	e->workers = workers;
	e->has_groups = group_count > 1;
}
