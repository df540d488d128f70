/* SPDX-License-Identifier: Apache-2.0 */
/* Queues are no kind of their own. An entry of the section `queues` is a station and its group `workers`, with the
 * defaults of `thebes queue add`. An export leaves out what that section implies. */
#include "apply_internal.h"

#include "thebes/station_queue.h"

static bool fields_are_of_queue(json_t *fields)
{
	return settings_are_of_queue(fields) && json_get_flag(fields, "by_name");
}

/* The plan names the job timeout that a new group inherits, because `workers` may get its own only later. */
static json_int_t group_timeout_ns(const struct apply_entry *e, const struct apply_entry *workers /* may be NULL */)
{
	if (e->current) return json_get_number(e->current, "auto_renew");
	if (workers && json_object_get(workers->wanted, "auto_renew"))
		return json_get_number(workers->wanted, "auto_renew");
	return workers && workers->current ? json_get_number(workers->current, "auto_renew")
					   : (json_int_t)QUEUE_AUTO_RENEW_NS;
}

void apply_queue_settle_group(struct apply_entry *e)
{
	const struct apply_entry *station = e->station;
	const bool is_of_queue = station->is_queue || station->has_queue_field || fields_are_of_queue(station->wanted);
	if (!is_of_queue || json_object_get(e->wanted, "auto_renew")) return;
	json_field_set(e->wanted, "auto_renew", json_integer(group_timeout_ns(e, station->workers)));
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
	if (!fields_are_of_queue(e->current) || !e->has_groups) return;
	while (++at < op->entries.count && op->entries.items[at]->station == e) {
		struct apply_entry *group = op->entries.items[at];
		if (group->kind != APPLY_GROUP || group->is_left_out) continue;
		group_count++;
		/* Also a job timeout of 0s is written, because a new group would get another one. */
		json_field_set(
			group->current, "auto_renew", json_integer(json_get_number(group->current, "auto_renew")));
		if (strcmp(group->name, QUEUE_GROUP) == 0) workers = group;
	}
	if (!workers) return;

	for (size_t i = 0; i < COUNT_OF(implied); i++) (void)json_object_del(e->current, implied[i]);
	e->is_queue = workers->is_left_out = true;
	e->workers = workers;
	e->has_groups = group_count > 1;
}
