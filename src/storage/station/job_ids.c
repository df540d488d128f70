/* SPDX-License-Identifier: Apache-2.0 */
/* Admits the id of a job (docs/internals/job-ids.md), and keeps copies of a message from claiming it. */
#include "station_internal.h"

#include "thebes/stream/job_ids.h"
#include "thebes/stream/schedules.h"

static bool station_allows_job_id(const struct station *s, struct slice id, struct js_error *e)
{
	const char *refusal = log_format_level_refusal(s->stations->groups->log, JOB_IDS_FORMAT_LEVEL);
	const char *problem = job_id_problem(id);
	if (!stream_config_has_job_ids(stream_config(s->stream)))
		return js_error_set(e, JS_JOB_ID_INVALID, "needs a queue, or another station with retention ack");
	if (problem) return js_error_set(e, JS_JOB_ID_INVALID, "%s", problem);
	return !refusal || js_error_set(e, JS_FORMAT_LEVEL, "%s", refusal);
}

static const char *job_holder_state_name(const struct station *s, struct job_id_holder holder)
{
	(void)s;
	return holder.state == JOB_ID_DELAYED ? "delayed" : "waiting";
}

static bool job_id_refuse_taken(const struct station *s, struct job_id_holder holder, struct js_error *e)
{
	return js_error_set(e, JS_JOB_ID_TAKEN, "is %s, and has the sequence %llu", job_holder_state_name(s, holder),
		(unsigned long long)holder.seq);
}

enum admit_verdict station_admit_job_id(struct station *s, struct admission *a, struct js_error *e)
{
	/* A firing takes over the id of its delayed job, and is never refused for it. */
	if (station_is_firing(s) || !stream_config_is_of_station(stream_config(s->stream))) return ADMIT_PASS;
	if (s->dead_letters.is_readmitting && !station_allows_job_id(s, a->job_id, e)) return ADMIT_PASS;
	if (!station_allows_job_id(s, a->job_id, e)) return ADMIT_REJECT;

	const struct job_id_holder holder = stream_request_job_id(s->stream, &a->publish, a->job_id);
	if (job_id_is_taken(holder)) {
		(void)job_id_refuse_taken(s, holder, e);
		return ADMIT_REJECT;
	}
	return s->dead_letters.is_readmitting || stream_job_ids_may_grow(s->stream, e) ? ADMIT_PASS : ADMIT_REJECT;
}
