/* SPDX-License-Identifier: Apache-2.0 */
/* A planned switch must not repeat finished jobs, so it cannot end while a group is rewound in the copy
 * (large_groups.h). The controller fences the old side only after each copier has checked its groups, and gives the
 * switch up when one reports a rewound group. */
#include "controller.h"

enum { SHOWN_NAME_BYTES_MAX = 64 }; /* two names and the advice fit into an error */

/* Returns the report of the copier that runs with the present role; NULL: there is none yet. */
static json_t *controller_copier_report(const struct controller *ctl, const struct station *s)
{
	json_t *report = controller_report(ctl, s);
	return json_get_count(report, "revision") == ctl->state.revision ? report : NULL;
}

bool controller_has_checked_groups(const struct controller *ctl)
{
	size_t count;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	bool has_checked = ctl->origin && ctl->change_count == 0;
	for (size_t i = 0; i < count && has_checked; i++) {
		json_t *report = controller_copier_report(ctl, all[i]);
		if (station_is_copy(all[i])) has_checked = report && !json_get_flag(report, "checks_groups");
	}
	mem_free(all);
	return has_checked;
}

static void refusal_print(struct buf *b, const struct controller *ctl, const struct station *s, json_t *report)
{
	const struct slice group = json_get_slice(json_array_get(json_object_get(report, "large_groups"), 0), "name");
	struct buf station = { 0 };
	station_name_external(&station, station_stream_name(s), &(unsigned) { 0 });
	buf_printf(b, "group %.*s of station %.*s has more unfinished jobs than can be copied. ",
		SLICE_FMT(slice_first(group, SHOWN_NAME_BYTES_MAX)),
		SLICE_FMT(slice_first(buf_slice(&station), SHOWN_NAME_BYTES_MAX)));
	buf_deinit(&station);

	if (json_field_is(ctl->origin, "role", "fenced"))
		buf_append_str(b, "The old side is fenced already, so neither region is writable. To go back without a "
				  "loss, run `thebes region promote --force` on the old side. ");
	else
		buf_append_str(
			b, "Let its workers finish them, or remove some with `thebes cancel`, and promote again. ");
	buf_append_str(b, "With --force here, the group repeats finished jobs");
}

bool controller_refuses_switch(const struct controller *ctl, bool needs_check, struct buf *why)
{
	size_t count;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	for (size_t i = 0; i < count && why->n == 0; i++) {
		json_t *report = needs_check ? controller_copier_report(ctl, all[i]) : controller_report(ctl, all[i]);
		if (!station_is_copy(all[i]) || (needs_check && json_get_flag(report, "checks_groups"))) continue;
		if (json_get_count(report, "rewound_ns")) refusal_print(why, ctl, all[i], report);
	}
	mem_free(all);
	return why->n > 0;
}

bool controller_has_large_groups(const struct controller *ctl)
{
	const struct stream_report *r;
	for (size_t at = 0; (r = map_next(&ctl->reports, &at)) != NULL;)
		if (json_object_get(r->status, "large_groups")) return true;
	return false;
}

void controller_groups_print(struct buf *b, const struct controller *ctl, struct station **all, size_t count)
{
	struct buf why = { 0 };
	if (!controller_has_large_groups(ctl)) return;
	if (region_role_copies(ctl->state.role) && controller_refuses_switch(ctl, false, &why))
		json_put_text(b, "switch_refusal", buf_slice(&why));
	buf_deinit(&why);

	json_begin_array(b, "incomplete_groups");
	for (size_t i = 0, listed = 0; i < count; i++) {
		const json_t *groups = json_object_get(controller_report(ctl, all[i]), "large_groups");
		for (size_t k = 0; k < json_array_size(groups) && listed < REGION_LISTED_MAX; k++, listed++) {
			json_t *group = json_array_get(groups, k);
			json_begin_object(b, NULL);
			stream_names_print(b, all[i]);
			json_put_text(b, "group", json_get_slice(group, "name"));
			json_put_str(b, "lacks", json_get_flag(group, "rewound") ? "progress" : "last_errors");
			json_end_object(b);
		}
	}
	json_end_array(b);
}
