/* SPDX-License-Identifier: Apache-2.0 */
/* Admits the id of a job (docs/internals/job-ids.md). */
#include "thebes/station_job_ids.h"

#include "schema_internal.h"
#include "thebes/consumer_pending.h"
#include "thebes/station_by_name.h"
#include "thebes/station_partitions.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/schedules.h"

#define GROWTH_PAUSE_NS SECONDS(10) /* for a growth that has failed */
#define JOB_END_WAIT_NS SECONDS(2)  /* for the record of an ack, which a full disk may delay */

/* ---- partitions ---- */

/* A station by name uses new partitions only when they have all groups. */
static unsigned station_routed_partitions(struct station *s)
{
	const struct slice stream = station_stream_name(s);
	const struct slice name =
		slice_first(stream, (size_t)((const uint8_t *)memrchr(stream.p, '$', stream.n) - stream.p));
	const unsigned by_name = stations_by_name(s->stations, s->account->name, name);
	s->job_ids.partition_count = by_name ? by_name : station_count_partitions(s, s->job_ids.partition_count);
	return s->job_ids.partition_count;
}

void station_pause_job_ids(struct station *s, unsigned partition_count)
{
	s->job_ids.awaited_partitions = partition_count;
	s->job_ids.paused_until_ns = io_now_ns(s->stations->io) + GROWTH_PAUSE_NS;
	s->job_ids.pauses_keys = false;
}

void station_pause_keys(struct station *s)
{
	s->job_ids.pauses_keys = stream_config_is_of_station(stream_config(s->stream));
}

static bool station_awaits_growth(const struct station *s, unsigned partition_count)
{
	return partition_count < s->job_ids.awaited_partitions &&
	       io_now_ns(s->stations->io) < s->job_ids.paused_until_ns;
}

/* A job that is stored now could be overtaken by the next one of its key, in another partition. */
bool station_check_paused_key(struct station *s, const struct msg *m, struct js_error *e)
{
	s->job_ids.pauses_keys = station_awaits_growth(s, station_routed_partitions(s));
	if (!s->job_ids.pauses_keys || station_is_firing(s) || s->dead_letters.is_readmitting) return true;
	return header_get(m->header, SLICE(KEY_HEADER)).n == 0 || js_error_set(e, JS_KEYS_PAUSED, NULL);
}

/* A partition knows only its own ids, so all jobs with one id must meet in one partition. */
static bool job_id_check_partition(struct station *s, const struct admission *a, struct js_error *e)
{
	const struct partition_choice choice = { .partition_count = station_routed_partitions(s) };
	if (station_awaits_growth(s, choice.partition_count)) return js_error_set(e, JS_JOB_IDS_PAUSED, NULL);

	const struct partition_msg m = { .key = header_get(a->publish.header, SLICE(KEY_HEADER)), .job_id = a->job_id };
	const unsigned wanted = partition_choose(choice, m, 0) + 1;
	return wanted == config_partition(stream_config(s->stream)) ||
	       js_error_set(e, JS_JOB_ID_MISROUTED, "%u of %u", wanted, choice.partition_count);
}

/* ---- admission ---- */

static bool station_allows_job_id(const struct station *s, struct slice id, struct js_error *e)
{
	const char *problem = job_id_problem(id);
	if (!stream_config_has_job_ids(stream_config(s->stream)))
		return js_error_set(e, JS_JOB_ID_INVALID, "needs a queue, or another station with retention ack");
	return !problem || js_error_set(e, JS_JOB_ID_INVALID, "%s", problem);
}

const char *station_job_state_name(struct station *s, struct job_id_holder holder)
{
	if (holder.state == JOB_ID_DELAYED) return job_state_name(JOB_DELAYED);
	return job_state_name(consumers_unfinished_state(station_consumers(s), holder.seq));
}

static bool job_id_refuse(struct station *s, struct job_id_holder holder, const char *remark, struct js_error *e)
{
	const char *where = stream_finished_find(s->stream, holder.seq) ? " in another group" : "";
	const char *state = station_job_state_name(s, holder);
	const unsigned partition = config_partition(stream_config(s->stream));
	const unsigned long long seq = holder.seq;
	if (partition == 1 && station_routed_partitions(s) == 1)
		return js_error_set(e, JS_JOB_ID_TAKEN, "is %s%s%s: @%llu", state, where, remark, seq);
	return js_error_set(e, JS_JOB_ID_TAKEN, "is %s%s%s: @%u:%llu", state, where, remark, partition, seq);
}

bool station_refuse_job_id(struct station *s, struct job_id_holder holder, struct js_error *e)
{
	return job_id_refuse(s, holder, "", e);
}

bool station_refuse_replacement(struct station *s, struct job_id_holder holder, struct js_error *e)
{
	return job_id_refuse(s, holder, " and cannot be replaced, because it has been delivered", e);
}

/* A worker may ack a job and add its id again without waiting for a confirmation. */
static bool job_id_is_about_to_be_free(struct station *s, struct job_id_holder holder)
{
	const struct waiting_msg *released = s->checks ? s->checks->released : NULL;
	if (released && io_now_ns(s->stations->io) - released->arrival_ns >= JOB_END_WAIT_NS) return false;
	return consumers_are_ending_job(station_consumers(s), holder.seq);
}

enum admit_verdict station_admit_job_id(struct station *s, struct admission *a, struct js_error *e)
{
	/* A firing takes over the id of its delayed job. Like a dead letter, that job was confirmed earlier. */
	const bool is_resent = s->dead_letters.is_readmitting;
	if (station_is_firing(s) || !stream_config_is_of_station(stream_config(s->stream))) return ADMIT_PASS;
	if (!station_allows_job_id(s, a->job_id, e)) return is_resent ? ADMIT_PASS : ADMIT_REJECT;

	const struct job_id_holder holder = stream_request_job_id(s->stream, &a->publish, a->job_id);
	if (a->replaces_job) return job_id_check_partition(s, a, e) ? ADMIT_PASS : ADMIT_REJECT;
	if (job_id_is_taken(holder)) {
		s->job_ids.awaits_job_end = job_id_is_about_to_be_free(s, holder);
		if (s->job_ids.awaits_job_end) return ADMIT_WAIT;
		(void)station_refuse_job_id(s, holder, e);
		return ADMIT_REJECT;
	}
	if (is_resent) return ADMIT_PASS;
	return job_id_check_partition(s, a, e) && stream_job_ids_may_grow(s->stream, e) ? ADMIT_PASS : ADMIT_REJECT;
}

/* ---- copies ---- */

void header_disclaim_job_id(struct buf *out, struct slice header)
{
	struct slice name, value;
	size_t copied = 0;
	for (size_t at = 0; header_next(header, &at, &name, &value);) {
		if (!slice_eq_nocase(name, SLICE(JOB_ID_HEADER))) continue;
		const size_t name_at = (size_t)(name.p - header.p);
		buf_append(out, header.p + copied, name_at - copied);
		buf_append_str(out, ORIGINAL_JOB_ID_HEADER);
		copied = name_at + name.n;
	}
	if (copied) buf_append_slice(out, slice_from(header, copied));
}
