/* SPDX-License-Identifier: Apache-2.0 */
/* Fires a recurring job: writes its message as its owner, with the position of an origin, and then records the next time.
 *
 *   due ─(with a key or job id: record the partition)─> write ─stored, now or before─> record the next time
 *                                                         ├─ its job id is taken: skipped ─────┘
 *                                                         └─ refused, or no answer: it stays due, and has a problem
 *
 * The partition is recorded first, because a station that grows moves keys, and only the former partition has the position. */
#include "schedules/recurring_internal.h"

#include "thebes/backoff.h"
#include "thebes/local_owner.h"
#include "thebes/origins.h"
#include "thebes/partition_count.h"
#include "thebes/quota_payer.h"
#include "thebes/station_by_name.h"
#include "thebes/station_partitions.h"
#include "thebes/stream/clock.h"

#define RECURRING_CALL_NS SECONDS(3)
#define RECURRING_RETRY_MIN_NS SECONDS(1)
#define RECURRING_RETRY_MAX_NS SECONDS(8)
enum { RECURRING_WRITES_MAX = 64 }; /* in flight, for one station */

static void recurring_job_log(const struct recurring_job *j, enum diag_level level, const char *event, const char *why)
{
	const struct station *s = j->table->station;
	struct buf station = { 0 }, clean = { 0 };
	station_name_external(&station, station_stream_name(s), NULL);
	if (!slice_eq(s->account->name, AUTH_ACCOUNT_GLOBAL))
		buf_printf(&station, " of account %.*s", SLICE_FMT(s->account->name));
	buf_append_clean(&clean, slice_of_str(why));
	diag_line(s->stations->diag, level, "station %s: the recurring job %s %s%s", buf_str(&station),
		recurring_job_name(j), event, buf_str(&clean));
	buf_deinit(&station);
	buf_deinit(&clean);
}

static void recurring_job_pause(struct recurring_job *j)
{
	j->retry_ns = backoff_next(j->retry_ns, RECURRING_RETRY_MIN_NS, RECURRING_RETRY_MAX_NS);
	j->retry_at_ns = io_now_ns(j->table->station->stations->io) + j->retry_ns;
}

void recurring_job_refuse(struct recurring_job *j, const char *problem)
{
	recurring_job_pause(j);
	if (slice_eq_str(buf_slice(&j->problem), problem)) return;
	if (j->problem.n == 0) diag_count(j->table->station->stations->diag, COUNTER_schedules_refused);
	recurring_job_log(j, DIAG_WARN, "waits, and is tried again: ", problem);
	buf_clear(&j->problem);
	buf_append_str(&j->problem, problem);
}

/* Those who may list the jobs need not be allowed to read them, and the error of a schema quotes the payload. */
static void recurring_job_refuse_with(struct recurring_job *j, const struct js_error *e)
{
	const char *problem = e->text;
	if (e->id == JS_SCHEMA_VIOLATION) problem = "its payload does not match the station's schema";
	if (e->id == JS_STATION_NO_GROUP) problem = "the station has no group, so it would not keep the job";
	if (e->id == JS_ORIGIN_DENIED) problem = RECURRING_OWNER_DENIED;
	recurring_job_refuse(j, problem);
}

/* ---- records ---- */

void recurring_record_plan(json_t *record, int64_t due_ns, int64_t now_ns)
{
	json_field_set(record, "due", json_integer(due_ns));
	json_field_set(record, "planned", json_integer(now_ns));
	(void)json_object_del(record, "firing");
	(void)json_object_del(record, "partition");
}

/* The job stays if the log refuses the entry, so it pauses in any case. */
static void recurring_job_replace(struct recurring_job *j, json_t *record /* taken; NULL removes the job */)
{
	enum err e = recurring_propose(j->table, record, j, NULL);
	json_decref(record);
	if (e == OK || e == ERR_NOT_LEADER || e == ERR_AGAIN)
		recurring_job_pause(j);
	else
		recurring_job_refuse(j, err_text(e));
}

static int64_t recurring_job_next(const struct recurring_job *j, int64_t after_ns)
{
	return schedule_pattern_next(&j->timing.pattern, &j->timing.zone, after_ns);
}

/* A run that was stored or skipped now stands for all missed times. One that a former leader has stored does not. */
static void recurring_job_advance(struct recurring_job *j, int64_t now_ns)
{
	json_t *record = json_copy(j->record);
	const int64_t due_ns = json_get_number(record, "due");
	int64_t next_ns = recurring_job_next(j, due_ns);
	if (next_ns && next_ns <= now_ns && j->outcome != FIRING_STORED_BEFORE) next_ns = recurring_job_next(j, now_ns);
	recurring_record_plan(record, next_ns, now_ns);
	if (j->outcome == FIRING_SKIPPED) {
		json_field_set(record, "skipped",
			json_integer((json_int_t)u64_min(json_get_count(record, "skipped"), INT32_MAX) + 1));
	} else {
		json_field_set(record, "last", json_integer(j->outcome == FIRING_STORED_NOW ? now_ns : due_ns));
		(void)json_object_del(record, "skipped");
	}
	recurring_job_replace(j, record);
}

/* A job keeps its time if a clock that was ahead has fired it only once too early: that firing must not repeat. */
static void recurring_job_review(struct recurring_job *j, int64_t now_ns)
{
	if (!time_is_ahead(json_get_number(j->record, "planned"), now_ns)) return;
	const int64_t next_ns = recurring_job_next(j, now_ns), second_ns = next_ns ? recurring_job_next(j, next_ns) : 0;
	if (!second_ns || !time_is_ahead(json_get_number(j->record, "due"), second_ns)) return;
	json_t *record = json_copy(j->record);
	recurring_record_plan(record, next_ns, now_ns);
	recurring_job_replace(j, record);
}

/* Replaces the content of `subject` by that of the partition. Returns NULL if it does not exist. */
static struct station *recurring_partition(const struct station *first, uint64_t number, struct buf *subject)
{
	const struct slice name = station_stream_name(first);
	buf_clear(subject);
	buf_printf(subject, "%.*s%llu", SLICE_FMT(slice_first(name, name.n - 1)), (unsigned long long)number);
	struct station *s = stations_find(first->stations, first->account->name, buf_slice(subject));
	buf_append_str(subject, ".final");
	return s;
}

/* A station by name counts a new partition only when that has all groups. */
static unsigned recurring_partition_count(const struct station *first)
{
	const struct slice name = station_stream_name(first);
	unsigned count =
		stations_by_name(first->stations, first->account->name, slice_first(name, name.n - strlen("$1")));
	struct buf subject = { 0 };
	if (count) return count;
	count = partition_count_stored(station_listed_config(first));
	while (recurring_partition(first, count + 1, &subject)) count++;
	buf_deinit(&subject);
	return count;
}

static void recurring_job_choose_partition(struct recurring_job *j)
{
	const struct partition_choice choice = { .partition_count = recurring_partition_count(j->table->station) };
	json_t *record = json_copy(j->record);
	struct buf id = { 0 };
	recurring_job_id_print(&id, json_object_get(record, "definition"));
	const struct partition_msg m = { .key = json_get_slice(record, "definition.key"), .job_id = buf_slice(&id) };
	json_field_set(record, "partition", json_integer(partition_choose(choice, m, 0) + 1));
	(void)json_object_del(record, "firing");
	buf_deinit(&id);
	recurring_job_replace(j, record);
}

bool recurring_job_is_routed(const struct recurring_job *j)
{
	const json_t *definition = json_object_get(j->record, "definition");
	return json_get_field(definition, "key") || recurring_skips_overlap(j->table->station, definition);
}

/* ---- the write ---- */

static uint64_t recurring_job_position(const struct recurring_job *j)
{
	const uint64_t firing = json_get_count(j->record, "firing");
	return firing && firing < j->seq ? firing : j->seq;
}

void recurring_job_stop(struct recurring_job *j)
{
	if (j->client.authority == LOCAL_CLOSED) return;
	local_close(&j->client);
	j->table->writing_count--;
}

static void recurring_job_on_answer(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct recurring_job *j = CONTAINER_OF(call, struct recurring_job, call);
	struct origin_answer answer;
	if (result != OK || !origin_answer_parse(m->payload, &answer)) {
		recurring_job_refuse(j, "its partition has no leader that answers");
	} else if (answer.error.id == JS_OK) {
		j->outcome = FIRING_STORED_NOW;
		diag_count(j->table->station->stations->diag, COUNTER_schedules_fired);
		if (j->problem.n) recurring_job_log(j, DIAG_INFO, "has fired", "");
	} else if (answer.error.id == JS_JOB_ID_TAKEN) {
		j->outcome = FIRING_SKIPPED;
		diag_count(j->table->station->stations->diag, COUNTER_schedules_skipped);
	} else if (answer.error.id ==
		   JS_JOB_ID_MISROUTED) { /* the position was checked first, so it is not stored there */
		j->is_misrouted = true;
		recurring_job_pause(j);
	} else if (answer.error.id != JS_ORIGIN_POSITION) {
		recurring_job_refuse_with(j, &answer.error);
	} else if (answer.stored.position >= recurring_job_position(j)) {
		j->outcome = FIRING_STORED_BEFORE;
	} else {
		j->predecessor = answer.stored.position;
	}
	if (j->outcome != FIRING_UNSTORED) buf_clear(&j->problem);
	recurring_job_stop(j);
	recurring_table_wake(j->table);
}

static void recurring_job_send(struct recurring_job *j, struct station *target, const struct origin_output *output)
{
	struct station *s = j->table->station;
	struct buf name = { 0 };
	struct js_error e;
	buf_printf(&name, RECURRING_ORIGIN_PREFIX "%llu", (unsigned long long)json_get_count(j->record, "slot"));
	if (diag_fault(s->stations->diag, FAULT_bug_recurring_position_of_term))
		buf_append_u64(&name, stream_leader_term(s->stream));
	const struct origin origin = { buf_slice(&name), s->group };
	const uint64_t position = recurring_job_position(j);
	const struct origin_request request = { .op = ORIGIN_WRITE,
		.origin = origin,
		.to = { 1, position },
		.predecessor = j->predecessor,
		.outputs = output,
		.output_count = 1 };
	ASSERT(j->predecessor < position);
	j->call = (struct local_call) { .done = recurring_job_on_answer, .timeout_ns = RECURRING_CALL_NS };
	if (!station_origin_send(target, &j->client.sink, &request, local_expect(&j->client, &j->call).subject, &e)) {
		recurring_job_stop(j);
		recurring_job_refuse_with(j, &e);
	}
	buf_deinit(&name);
}

/* The first write of a firing usually only learns the predecessor, so a firing pays once. */
static bool recurring_job_pay(struct recurring_job *j, uint64_t bytes)
{
	const struct slice user = principal_name(json_get_slice(j->record, "owner"));
	j->has_paid = j->has_paid || !quota_admit_firing(j->table->station->account, user, bytes).by;
	return j->has_paid;
}

static void recurring_job_write(struct recurring_job *j)
{
	struct station *s = j->table->station;
	struct buf subject = { 0 }, header = { 0 }, payload = { 0 };
	struct station *target = recurring_partition(s, u64_max(json_get_count(j->record, "partition"), 1), &subject);
	recurring_message_print(
		json_object_get(j->record, "definition"), json_get_number(j->record, "due"), &header, &payload);
	if (!target) {
		recurring_job_refuse(j, "the partition of its key is missing");
	} else if (s->store_account->is_disabled || !s->account->is_configured) {
		recurring_job_refuse(j, "its account is removed");
	} else if (!recurring_job_pay(j, subject.n + header.n + payload.n)) {
		recurring_job_refuse(j, "its account or user has reached a quota (`thebes quota ls`)");
	} else if (!local_open_as_owner(
			   &j->client, s->stations->locals, s->account, json_get_slice(j->record, "owner"))) {
		recurring_job_refuse(j, RECURRING_OWNER_GONE);
	} else {
		j->table->writing_count++;
		recurring_job_send(j, target,
			&(struct origin_output) { .subject = buf_slice(&subject),
				.header = buf_slice(&header),
				.payload = buf_slice(&payload) });
	}
	buf_deinit(&subject);
	buf_deinit(&header);
	buf_deinit(&payload);
}

void recurring_job_visit(struct recurring_job *j, int64_t now_ns)
{
	const int64_t due_ns = json_get_number(j->record, "due");
	if (local_call_is_pending(&j->call) || stream_schedule_is_ending(j->table->station->stream, j->seq)) return;
	if (j->is_superseded)
		recurring_job_replace(j, NULL);
	else if (j->is_invalid || due_ns <= 0)
		return;
	else if (j->outcome != FIRING_UNSTORED)
		recurring_job_advance(j, now_ns);
	else if (due_ns > now_ns)
		recurring_job_review(j, now_ns);
	else if (stream_config(j->table->station->stream)->stages.pauses_schedules)
		buf_clear(&j->problem);
	else if (j->is_misrouted || (!json_get_field(j->record, "partition") && recurring_job_is_routed(j)))
		recurring_job_choose_partition(j);
	else if (j->table->writing_count < RECURRING_WRITES_MAX)
		recurring_job_write(j);
}
