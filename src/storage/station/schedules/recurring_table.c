/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the leader's copy of the recurring jobs equal to the applied records, and changes these. A job changes by a new
 * record, in one entry with the removal of the old one.
 *
 *   settled ──a visit or a request proposes──> syncing ──applied──> drops the old jobs, reads the new ones ──> settled
 *
 * Only a settled table proposes, so no name gets two records. */
#include "schedules/recurring_internal.h"

#include "publishing_internal.h"
#include "thebes/local_owner.h"
#include "thebes/station_partitions.h"
#include "thebes/js_refusals.h"

#define RECURRING_READ_RETRY_NS SECONDS(1)
#define RECURRING_TIMER_MAX_NS SECONDS(60) /* the wall clock may be set while the timer runs */
enum { RECURRING_GROWTH_BYTES = 160 };     /* of a record, by the members that a firing adds */

static struct recurring_job *recurring_job_at(struct list *node)
{
	return CONTAINER_OF(node, struct recurring_job, link);
}

static void recurring_job_free(struct recurring_job *j)
{
	recurring_job_stop(j);
	list_remove(&j->link);
	j->table->count--;
	json_decref(j->record);
	time_zone_deinit(&j->timing.zone);
	buf_deinit(&j->problem);
	mem_free(j);
}

/* Returns the latest record with the name, or NULL. */
static struct recurring_job *recurring_job_named(const struct recurring_table *k, struct slice name)
{
	for (struct list *node = k->jobs.prev; node != &k->jobs; node = node->prev)
		if (recurring_job_at(node)->record && slice_eq_str(name, recurring_job_name(recurring_job_at(node))))
			return recurring_job_at(node);
	return NULL;
}

void recurring_table_wake(struct recurring_table *k)
{
	k->needs_visit = true;
	if (!k->station->is_closing) station_mark_dirty(k->station);
}

/* ---- following the applied state ---- */

static uint64_t recurring_table_last_seq(const struct recurring_table *k)
{
	return k->count ? recurring_job_at(k->jobs.prev)->seq : 0;
}

/* A backup may contain any record. A region that was promoted within an update may have two with one name. */
static void recurring_job_load(struct recurring_table *k, const struct stream_msg *m)
{
	struct recurring_job *j = NEW(struct recurring_job);
	struct js_error e = { 0 };
	json_t *record = json_loadb((const char *)m->payload.p, m->payload.n, 0, NULL);
	json_t *definition = recurring_definition_new(json_object_get(record, "definition"), &e);
	*j = (struct recurring_job) { .table = k, .seq = m->seq, .bytes = m->payload.n };
	const bool is_valid = definition && recurring_timing_read(definition, &j->timing, &e);
	struct recurring_job *older = recurring_job_named(k, json_get_slice(record, "definition.name"));
	if (older) older->is_superseded = true;
	j->record = record;
	j->is_invalid = !is_valid;
	list_push_back(&k->jobs, &j->link);
	k->count++;
	if (!is_valid) recurring_job_refuse(j, e.text);
	json_decref(definition);
}

static void recurring_read_done(struct stream_read *r)
{
	struct recurring_table *k = CONTAINER_OF(r, struct recurring_table, read);
	k->is_reading = false;
	if (r->result == OK)
		recurring_job_load(k, &r->msgs[0]);
	else
		k->read_at_ns = io_now_ns(k->station->stations->io) + RECURRING_READ_RETRY_NS;
	stream_read_release(r);
	recurring_table_wake(k);
}

static void recurring_synced(struct stream_req *r)
{
	struct recurring_table *k = CONTAINER_OF(r, struct recurring_table, sync);
	k->is_syncing = false;
	recurring_table_wake(k);
}

/* New records have higher sequences, so the count and the last one show each difference. */
static bool recurring_table_is_settled(const struct recurring_table *k)
{
	const struct stream *s = k->station->stream;
	return !k->has_proposed && !k->is_syncing && !k->is_reading && k->count == stream_recurring_count(s) &&
	       stream_recurring_next(s, recurring_table_last_seq(k) + 1) == 0;
}

static void recurring_table_settle(struct recurring_table *k)
{
	struct stream *s = k->station->stream;
	struct io *io = k->station->stations->io;
	if (k->is_syncing || k->is_reading) return;
	if (k->has_proposed) {
		k->has_proposed = false;
		k->is_syncing = true;
		k->sync = (struct stream_req) { .done = recurring_synced };
		stream_sync(s, &k->sync);
		return;
	}
	const uint64_t unknown = stream_recurring_next(s, recurring_table_last_seq(k) + 1);
	if (unknown && io_now_ns(io) < k->read_at_ns) {
		io_timer_start(io, &k->timer, k->read_at_ns - io_now_ns(io));
	} else if (unknown) {
		k->is_reading = true;
		k->read = (struct stream_read) {
			.done = recurring_read_done, .from = unknown, .is_exact = true, .is_lone = true, .max_msgs = 1
		};
		stream_read_start(s, &k->read);
	} else {
		LIST_EACH_SAFE (node, &k->jobs)
			if (stream_recurring_next(s, recurring_job_at(node)->seq) != recurring_job_at(node)->seq)
				recurring_job_free(recurring_job_at(node));
		k->needs_visit = true;
	}
}

static void recurring_table_clear(struct recurring_table *k)
{
	if (k->is_reading) stream_read_cancel(&k->read);
	k->is_reading = k->has_proposed = false;
	LIST_EACH_SAFE (node, &k->jobs) recurring_job_free(recurring_job_at(node));
	io_timer_stop(k->station->stations->io, &k->timer);
}

/* ---- turns ---- */

static void recurring_timer_fire(struct io_timer *t)
{
	recurring_table_wake(CONTAINER_OF(t, struct recurring_table, timer));
}

static struct recurring_table *recurring_table_of(struct station *s)
{
	if (s->recurring) return s->recurring;
	s->recurring = NEW(struct recurring_table);
	*s->recurring = (struct recurring_table) { .station = s, .timer.fire = recurring_timer_fire };
	list_init(&s->recurring->jobs);
	return s->recurring;
}

static void recurring_table_visit(struct recurring_table *k)
{
	struct io *io = k->station->stations->io;
	const int64_t now = io_wall_ns(io);
	const uint64_t steady_ns = io_now_ns(io);
	uint64_t wait_ns = RECURRING_TIMER_MAX_NS;
	k->needs_visit = false;
	k->next_due_ns = SCHEDULE_NEVER;
	LIST_EACH (node, &k->jobs) {
		struct recurring_job *j = recurring_job_at(node);
		const int64_t due_ns = json_get_number(j->record, "due");
		if (j->retry_at_ns <= steady_ns) recurring_job_visit(j, now);
		if (j->retry_at_ns > steady_ns) wait_ns = u64_min(wait_ns, j->retry_at_ns - steady_ns);
		if (due_ns > now && due_ns < k->next_due_ns) k->next_due_ns = due_ns;
	}
	if (k->next_due_ns != SCHEDULE_NEVER) wait_ns = u64_min(wait_ns, (uint64_t)(k->next_due_ns - now));
	if (k->count) io_timer_start(io, &k->timer, u64_max(wait_ns, NS_PER_MS));
}

/* A backup may be restored under any name. */
static bool station_is_first_partition(const struct station *s)
{
	const struct slice name = station_stream_name(s);
	return name.n > strlen("$1") && slice_eq(slice_from(name, name.n - strlen("$1")), SLICE("$1"));
}

void station_recurring_turn_end(struct station *s)
{
	if (!s->recurring && (stream_recurring_count(s->stream) == 0 || !station_is_first_partition(s))) return;
	const struct stream_config *c = stream_config(s->stream);
	struct recurring_table *k = recurring_table_of(s);
	if (s->is_closing || !stream_is_leader(s->stream) || c->is_restoring || c->sealed || c->frozen_settings) {
		recurring_table_clear(k);
		return;
	}
	if (!recurring_table_is_settled(k)) recurring_table_settle(k);
	k->needs_visit |= k->is_paused && !c->stages.pauses_schedules;
	k->is_paused = c->stages.pauses_schedules;
	if (recurring_table_is_settled(k) && (k->needs_visit || io_wall_ns(s->stations->io) >= k->next_due_ns))
		recurring_table_visit(k);
	if (k->has_proposed) recurring_table_settle(k);
}

void station_recurring_deinit(struct station *s)
{
	if (!s->recurring) return;
	recurring_table_clear(s->recurring);
	mem_free(s->recurring);
	s->recurring = NULL;
}

/* ---- changes ---- */

enum err recurring_propose(
	struct recurring_table *k, const json_t *record, const struct recurring_job *old, struct stream_req *r)
{
	struct buf text = { 0 };
	if (record) (void)json_dump_append(&text, record, JSON_COMPACT);
	enum err e = stream_propose_recurring(k->station->stream, buf_slice(&text), old ? old->seq : 0, r);
	k->has_proposed |= e == OK;
	buf_deinit(&text);
	return e;
}

/* A change waits for the job's firing, so that none is stored after the answer. */
static enum err recurring_job_take(struct station *s, struct slice name, struct recurring_job **out)
{
	struct recurring_table *k = recurring_table_of(s);
	station_mark_dirty(s);
	if (!recurring_table_is_settled(k)) return ERR_AGAIN;
	const struct recurring_job *j = *out = recurring_job_named(k, name);
	if (!j) return ERR_NOT_FOUND;
	return local_call_is_pending(&j->call) || j->outcome != FIRING_UNSTORED ||
			       stream_schedule_is_ending(s->stream, j->seq)
		       ? ERR_AGAIN
		       : OK;
}

enum err recurring_find(struct station *s, struct slice name, uint64_t *seq)
{
	struct recurring_job *j;
	enum err e = stream_recurring_count(s->stream) && station_is_first_partition(s)
			     ? recurring_job_take(s, name, &j)
			     : ERR_NOT_FOUND;
	if (e == OK) *seq = j->seq;
	return e;
}

static json_int_t recurring_free_slot(const struct recurring_table *k)
{
	bool is_taken[STATION_RECURRING_MAX + 1] = { 0 };
	json_int_t slot = 0;
	LIST_EACH (node, &k->jobs)
		is_taken[u64_min(json_get_count(recurring_job_at(node)->record, "slot"), STATION_RECURRING_MAX)] = true;
	while (slot < STATION_RECURRING_MAX && is_taken[slot]) slot++;
	return slot;
}

static bool recurring_fits(
	const struct recurring_table *k, const json_t *record, const struct recurring_job *old, struct js_error *e)
{
	const uint64_t bytes = json_dumpb(record, NULL, 0, JSON_COMPACT) + RECURRING_GROWTH_BYTES;
	uint64_t total = bytes;
	enum js_error_id full;
	LIST_EACH (node, &k->jobs) total += recurring_job_at(node)->bytes;
	if (old) total -= old->bytes;
	if ((!old && k->count >= STATION_RECURRING_MAX) || total > STATION_RECURRING_BYTES_MAX)
		return js_error_set(e, JS_RECURRING_INVALID, "a station has at most %d, with %d MiB in all",
			STATION_RECURRING_MAX, STATION_RECURRING_BYTES_MAX >> 20);
	if (bytes + RECURRING_GROWTH_BYTES > stream_entry_bytes_max(k->station->stream, 2))
		return js_error_set(e, JS_MESSAGE_TOO_LARGE, NULL);
	return station_can_grow(k->station, bytes - u64_min(bytes, old ? old->bytes : 0), &full) ||
	       js_error_set(e, full, NULL);
}

static bool station_allows_overlap(const struct station *s, const json_t *definition, struct js_error *e)
{
	if (!json_get_field(definition, "overlap") || recurring_skips_overlap(s, definition)) return true;
	return js_error_set(e, JS_RECURRING_INVALID,
		stream_config_has_job_ids(stream_config(s->stream))
			? "overlap skip needs a valid job id in the header " JOB_ID_HEADER ", or none"
			: "overlap skip needs a queue, or another station with retention ack");
}

/* Refuses now what the stages would refuse at each firing. A key may belong to another partition, and a job id be taken. */
static bool recurring_is_admissible(struct station *s, const json_t *definition, struct js_error *e)
{
	struct buf subject = { 0 }, header = { 0 }, payload = { 0 }, without_id = { 0 };
	struct prepared_msg prepared;
	struct admission a;
	struct js_error why = { 0 };
	buf_printf(&subject, "%.*s.final", SLICE_FMT(station_stream_name(s)));
	recurring_message_print(definition, 0, &header, &payload);
	header_disclaim_job_id(&without_id, buf_slice(&header));
	prepared_msg_init(&prepared, s,
		&(struct msg) { .subject = buf_slice(&subject),
			.header = buf_slice(without_id.n ? &without_id : &header),
			.payload = buf_slice(&payload),
			.account = s->account });
	const enum admit_verdict verdict = station_readmit(s, &prepared.msg, &a, &why);
	const bool is_refused = (verdict == ADMIT_REJECT || verdict == ADMIT_DEAD_LETTER) &&
				js_code_refuses_message(js_error_code(why.id)) &&
				(why.id != JS_STATION_REQUEST || !json_get_field(definition, "key"));
	if (is_refused) *e = why;
	prepared_msg_deinit(&prepared);
	buf_deinit(&subject);
	buf_deinit(&header);
	buf_deinit(&without_id);
	buf_deinit(&payload);
	return !is_refused;
}

static bool recurring_members_equal(const json_t *a, const json_t *b, const char *key)
{
	return slice_eq(json_get_slice(a, key), json_get_slice(b, key));
}

/* Returns NULL with *e set. With the same times and key, the job keeps its next firing, which may be stored already. */
static json_t *recurring_record_new(
	const struct recurring_table *k, const json_t *definition, const struct recurring_job *old, struct js_error *e)
{
	const json_t *was = old && !old->is_invalid ? json_object_get(old->record, "definition") : NULL;
	const int64_t now = io_wall_ns(k->station->stations->io);
	struct schedule_timing timing;
	int64_t due_ns = recurring_timing_read(definition, &timing, e)
				 ? schedule_pattern_next(&timing.pattern, &timing.zone, now)
				 : 0;
	time_zone_deinit(&timing.zone);
	if (!due_ns) {
		(void)js_error_set(e, JS_RECURRING_INVALID, "cron names no time within the next five years");
		return NULL;
	}
	json_t *record = was ? json_copy(old->record) : json_pack("{s:I}", "slot", recurring_free_slot(k));
	const bool keeps_times = was && recurring_members_equal(was, definition, "cron") &&
				 recurring_members_equal(was, definition, "time_zone");
	if (keeps_times) due_ns = json_get_number(record, "due");
	if (!keeps_times || !recurring_members_equal(was, definition, "key"))
		recurring_record_plan(record, due_ns, now);
	else if (!json_get_field(record, "firing"))
		json_field_set(record, "firing", json_integer((json_int_t)old->seq));
	json_field_set(record, "definition", json_deep_copy(definition));
	return record;
}

static bool station_takes_recurring(const struct station *s, struct js_error *e)
{
	const struct stream_config *c = stream_config(s->stream);
	struct buf subject = { 0 };
	buf_printf(&subject, "%.*s.final", SLICE_FMT(station_stream_name(s)));
	const bool is_writable =
		station_is_first_partition(s) && !c->is_mirror && stream_config_overlaps(c, buf_slice(&subject));
	buf_deinit(&subject);
	if (c->frozen_settings) return js_error_set(e, JS_REGION_READ_ONLY, NULL);
	if (c->sealed) return js_error_set(e, JS_STREAM_SEALED, NULL);
	return is_writable || js_error_set(e, JS_RECURRING_INVALID,
				      "it needs a station that takes messages, not a mirror or a plain stream");
}

enum err recurring_set(struct station *s, const json_t *definition, struct slice owner, struct stream_req *r,
	json_t *outcome, struct js_error *e)
{
	struct recurring_job *old = NULL;
	if (!station_takes_recurring(s, e) || !station_allows_overlap(s, definition, e)) return ERR_INVALID;
	if (!stream_is_leader(s->stream)) return ERR_NOT_LEADER;
	if (recurring_job_take(s, json_get_slice(definition, "name"), &old) == ERR_AGAIN) return ERR_AGAIN;
	json_t *record = recurring_record_new(s->recurring, definition, old, e);
	if (!record) return ERR_INVALID;
	json_field_set(record, "owner", json_text_new(owner));
	const bool is_same = old && json_equal(definition, json_object_get(old->record, "definition")) &&
			     recurring_members_equal(record, old->record, "owner");
	json_field_set(outcome, "change", json_string(is_same ? "unchanged" : old ? "changed" : "created"));
	if (json_get_number(record, "due") > 0)
		json_field_set(outcome, "due", json_time_new(json_get_number(record, "due")));
	if (recurring_skips_overlap(s, definition)) json_field_set(outcome, "overlap", json_string("skip"));
	enum err result = OK;
	if (is_same)
		stream_sync_confirmed(s->stream, r);
	else if (recurring_is_admissible(s, definition, e) && recurring_fits(s->recurring, record, old, e))
		result = recurring_propose(s->recurring, record, old, r);
	else
		result = ERR_INVALID;
	json_decref(record);
	return result;
}

/* ---- reports ---- */

static struct recurring_job *recurring_job_of_seq(const struct station *s, uint64_t seq)
{
	if (!s->recurring) return NULL;
	LIST_EACH (node, &s->recurring->jobs)
		if (recurring_job_at(node)->seq == seq) return recurring_job_at(node);
	return NULL;
}

static enum owner_state recurring_job_owner_state(const struct recurring_job *j)
{
	const struct station *s = j->table->station;
	struct local_client owner = { 0 };
	struct buf subject = { 0 };
	if (!local_open_as_owner(&owner, s->stations->locals, s->account, json_get_slice(j->record, "owner")))
		return OWNER_GONE;

	buf_printf(&subject, "%.*s.final", SLICE_FMT(station_stream_name(s)));
	const bool may_write =
		recurring_job_is_routed(j)
			? stations_may_copy_to(s->stations, s->account->name, buf_slice(&subject), &owner.sink)
			: sink_audience(&owner.sink, buf_slice(&subject)) == MSG_FOR_ALL;
	buf_deinit(&subject);
	local_close(&owner);
	return may_write ? OWNER_HAS_RIGHTS : OWNER_DENIED;
}

enum owner_state recurring_owner(const struct station *s, uint64_t seq, struct slice *owner)
{
	const struct recurring_job *j = recurring_job_of_seq(s, seq);
	*owner = j ? json_get_slice(j->record, "owner") : SLICE_NULL;
	return j ? recurring_job_owner_state(j) : OWNER_HAS_RIGHTS;
}

void recurring_each_owner(const struct station *s, recurring_owner_fn *each, void *arg)
{
	if (!s->recurring) return;
	LIST_EACH (node, &s->recurring->jobs) {
		const struct recurring_job *j = recurring_job_at(node);
		if (!j->is_invalid && !j->is_superseded)
			each(arg, recurring_job_name(j), json_get_slice(j->record, "owner"),
				recurring_job_owner_state(j));
	}
}

const char *recurring_problem(const struct station *s, uint64_t seq)
{
	struct recurring_job *j = recurring_job_of_seq(s, seq);
	if (!j || j->problem.n) return j ? buf_str(&j->problem) : NULL;
	const enum owner_state state = recurring_job_owner_state(j);
	return state == OWNER_GONE ? RECURRING_OWNER_GONE : state == OWNER_DENIED ? RECURRING_OWNER_DENIED : NULL;
}

struct recurring_refusals recurring_refusals_of(const struct station *s)
{
	struct recurring_refusals refusals = { 0 };
	if (!s->recurring) return refusals;
	LIST_EACH (node, &s->recurring->jobs) {
		struct recurring_job *j = recurring_job_at(node);
		if (j->problem.n == 0 || refusals.count++) continue;
		refusals.name = recurring_job_name(j);
		refusals.problem = buf_str(&j->problem);
	}
	return refusals;
}
