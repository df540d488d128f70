/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.QUEUE_PURGE: a purge that also removes delayed jobs, as in SQS and BullMQ. They go first, so that one which
 * becomes due meanwhile is purged with the others. Dead letters and recurring jobs stay. */
#include "job.h"

enum { DELAYED_PAGE_ENTRIES = 1000 };

static void preview_delayed(struct station_job *job)
{
	for (unsigned i = 0; i < job->part_count; i++)
		loss_add(job_loss(job), "delayed_messages", json_get_number(job->parts[i].info, "state.delayed"));
}

static void delayed_cancelled(struct station_job *job, unsigned part, json_t *answer)
{
	(void)part;
	if (!reply_is_error(answer, JS_SCHEDULE_NOT_FOUND) && job_check(job, answer, "delayed"))
		json_field_set(job->result, "delayed", json_integer(json_get_number(job->result, "delayed") + 1));
}

static job_answer_fn delayed_listed;

static void delayed_list(struct station_job *job, unsigned part, json_int_t from)
{
	job_call(job, part, json_pack("{s:I,s:i}", "from", from, "limit", DELAYED_PAGE_ENTRIES), delayed_listed,
		"THEBES.SCHEDULE.LIST.%s", job->parts[part].stream);
}

/* Jobs that were added after the lookup stay, so the request ends while producers go on. */
static void delayed_listed(struct station_job *job, unsigned part, json_t *answer)
{
	const struct job_part *p = &job->parts[part];
	const json_int_t last = json_get_number(p->info, "state.last_seq"), next = json_get_number(answer, "next");
	json_t *entries = json_object_get(answer, "schedules");
	if (!job_check(job, answer, "delayed")) return;

	for (size_t i = 0; i < json_array_size(entries); i++) {
		const json_int_t seq = json_get_number(json_array_get(entries, i), "seq");
		if (json_field_is(json_array_get(entries, i), "kind", "delayed") && seq <= last)
			job_call(job, part, json_pack("{s:I}", "seq", seq), delayed_cancelled,
				"THEBES.SCHEDULE.CANCEL.%s", p->stream);
	}
	if (next && next <= last) delayed_list(job, part, next);
}

static void part_cancel_delayed(struct station_job *job, unsigned part)
{
	if (json_get_number(job->parts[part].info, "state.delayed")) delayed_list(job, part, 1);
}

static void parts_cancel_delayed(struct station_job *job)
{
	json_field_set(job->result, "delayed", json_integer(0));
	job_each(job, 0, job->part_count, part_cancel_delayed);
}

static void queue_purge_report(struct station_job *job)
{
	json_int_t purged = json_get_number(job->result, "delayed"), dead = 0, recurring = 0;
	for (unsigned i = 0; i < job->part_count; i++) {
		purged += json_get_number(json_array_get(job->items, i), "purged");
		dead += json_get_number(job->parts[i].info, "state.num_dead_letters");
		recurring += json_get_number(job->parts[i].info, "state.recurring");
	}
	json_field_set(job->result, "queue",
		json_pack("{s:s,s:I,s:I,s:{s:I,s:I}}", "queue", json_get_text(job->result, "station"), "purged", purged,
			"delayed", json_get_number(job->result, "delayed"), "kept", "dead", dead, "recurring",
			recurring));
}

job_step *const queue_purge_steps[] = { STATION_FIND_STEPS(to_change), queue_demand, preview_purge, preview_delayed,
	job_refuse_protected, job_end_preview, parts_cancel_delayed, partitions_purge, queue_purge_report, NULL };
