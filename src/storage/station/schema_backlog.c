/* SPDX-License-Identifier: Apache-2.0 */
/* The backlog of a station: messages that wait for the schema, for a worker, for the value of a counter, for the end of the
 * job that has their id, or for earlier
 * messages that were acknowledged early, and all that arrive behind them. They enter the stages again in order of arrival, so nothing is reordered, and each sees the
 * version that is attached then. */
#include "origin_request.h"
#include "schema_internal.h"

#define SCHEMA_WAIT_NS SECONDS(4) /* for the catalogue and the compiler; clients commonly wait five seconds */
#define WORKER_WAIT_NS SECONDS(30)
#define POLL_NS MILLIS(2)
#define BACKLOG_BYTES_SLOW (4 * MIB)
#define BACKLOG_BYTES_MAX (64 * MIB)
/* A job ends after the message that exceeds its work, so that other stations and logins get the workers too. */
enum { JOB_MSGS_MAX = 1024, JOB_WORK = 20 * 1000 * 1000 };
enum { RELEASE_WORK = 2000 }; /* about nanoseconds to admit a message, and one more for each byte */

static void backlog_release(struct station_checks *checks);

/* ---- messages ---- */

static struct slice waiting_msg_copy(uint8_t **at, struct slice from)
{
	struct slice copy = slice_of(*at, from.n);
	if (from.n) memcpy(*at, from.p, from.n);
	*at += from.n;
	return copy;
}

static struct waiting_msg *waiting_msg_new(struct station *s, const struct msg *m, struct reply_to to, size_t bytes)
{
	struct waiting_msg *w = mem_alloc(bytes);
	uint8_t *at = w->text;
	*w = (struct waiting_msg) { .msg.account = m->account,
		.msg.flags = m->flags & MSG_MAY_ACK_EARLY,
		.to.audience = to.audience,
		.term = stream_leader_term(s->stream),
		.arrival_ns = io_now_ns(s->stations->io),
		.bytes = bytes };
	w->msg.subject = waiting_msg_copy(&at, m->subject);
	w->msg.reply = waiting_msg_copy(&at, m->reply);
	w->msg.header = waiting_msg_copy(&at, m->header);
	w->msg.payload = waiting_msg_copy(&at, m->payload);
	w->to.subject = waiting_msg_copy(&at, to.subject);
	if (m->lineage) w->lineage = waiting_msg_copy(&at, *m->lineage);
	w->msg.lineage = &w->lineage;
	return w;
}

static void waiting_msg_free(struct mem_quota *memory, struct waiting_msg *w)
{
	list_remove_if_linked(&w->link);
	mem_quota_release(memory, w->bytes);
	mem_free(w->error);
	for (size_t i = 0; w->output_errors && i < ORIGIN_OUTPUTS_MAX; i++) mem_free(w->output_errors[i]);
	mem_free(w->output_errors);
	mem_free(w);
}

static struct waiting_msg *waiting_msg_first(const struct list *list)
{
	return list_is_empty(list) ? NULL : CONTAINER_OF(list->next, struct waiting_msg, link);
}

/* e NULL: this node does not lead. */
static void waiting_msg_refuse(struct station *s, const struct waiting_msg *w, const struct js_error *e)
{
	if (w->resend)
		station_resend_finish(w->resend, e ? ERR_AGAIN : ERR_NOT_LEADER);
	else
		station_refuse(s, w->to, e);
}

bool station_has_backlog(const struct station *s) { return s->checks && s->checks->waiting_bytes > 0; }

bool station_is_releasing(const struct station *s) { return s->checks && s->checks->released; }

void station_backlog_resume(struct station *s)
{
	if (s->checks && !s->checks->job) io_timer_start(s->stations->io, &s->checks->timer, 0);
}

/* A stream with counters checks no schema, so its messages wait only for values. */
static bool backlog_is_for_counters(const struct station *s) { return stream_config(s->stream)->allow_msg_counter; }

static void backlog_add(
	struct station *s, const struct msg *m, struct reply_to to, struct station_resend *resend, bool is_origin)
{
	struct station_checks *checks = station_checks_get(s);
	size_t bytes = sizeof(struct waiting_msg) + m->subject.n + m->reply.n + m->header.n + m->payload.n +
		       to.subject.n + (m->lineage ? m->lineage->n : 0);
	if (checks->waiting_bytes >= BACKLOG_BYTES_SLOW) station_slow_publisher(s, m);
	if (checks->waiting_bytes >= BACKLOG_BYTES_MAX || !mem_quota_charge(&s->store_account->memory, bytes)) {
		struct js_error e;
		(void)js_error_set(&e, JS_SCHEMA_UNAVAILABLE, "too many messages wait for the schema: send it again");
		if (backlog_is_for_counters(s)) (void)js_error_set(&e, JS_INSUFFICIENT_RESOURCES, NULL);
		waiting_msg_refuse(s, &(struct waiting_msg) { .to = to, .resend = resend }, &e);
		return;
	}
	struct waiting_msg *w = waiting_msg_new(s, m, to, bytes);
	w->resend = resend;
	w->is_origin = is_origin;
	list_push_back(&checks->waiting, &w->link);
	checks->waiting_bytes += bytes;
	if (stream_has_early_acks(s->stream, UINT64_MAX))
		stream_hurry_early_acks(s->stream);
	else if (!backlog_is_for_counters(s) && !s->job_ids.awaits_job_end)
		diag_count(s->stations->diag, COUNTER_schema_waits);
	if (!checks->job && !io_timer_is_armed(&checks->timer)) io_timer_start(s->stations->io, &checks->timer, 0);
}

void station_backlog_add(struct station *s, const struct msg *m, struct reply_to to, struct station_resend *resend)
{
	backlog_add(s, m, to, resend, false);
}

void station_backlog_add_origin(struct station *s, struct slice encoded, struct reply_to to)
{
	backlog_add(s, &(struct msg) { .payload = encoded, .account = s->account }, to, NULL, true);
}

/* ---- validating on a worker ---- */

struct validation_job {
	struct schema_job job;
	struct station_checks *checks;    /* borrowed; NULL: the station is closed */
	struct mem_quota *memory;         /* borrowed of the stations */
	struct compiled_schema *compiled; /* shared (ref) */
	struct list msgs;                 /* of struct waiting_msg (owned): the beginning of the backlog */
};

/* Replaces *out, and returns the work. */
static uint64_t payload_validate(
	const struct schema *schema, struct schema_scratch *scratch, struct slice payload, struct schema_error **out)
{
	struct schema_error error;
	enum schema_result result = schema_validate(schema, scratch, payload, SCHEMA_BUDGET_WORKER, &error);
	if (result == SCHEMA_OUT_OF_BUDGET)
		error = (struct schema_error) { .reason = "checking it exceeds the limit of work for a message" };
	mem_free(*out);
	*out = result == SCHEMA_VALID ? NULL : mem_dup(&error, sizeof error);
	return schema_work_used(scratch);
}

static uint64_t outputs_validate(const struct schema *schema, struct schema_scratch *scratch, struct waiting_msg *w)
{
	struct origin_decoded in;
	uint64_t work = 0;
	if (!origin_request_decode(w->msg.payload, &in)) return 0; /* it is refused when it is released */
	if (!w->output_errors) w->output_errors = mem_zalloc(ORIGIN_OUTPUTS_MAX * sizeof(struct schema_error *));
	for (size_t i = 0; i < in.request.output_count; i++)
		work += payload_validate(schema, scratch, in.outputs[i].payload, &w->output_errors[i]);
	return work;
}

static void validation_job_run(struct schema_job *job)
{
	const struct validation_job *v = CONTAINER_OF(job, struct validation_job, job);
	struct schema_scratch *scratch = schema_scratch_new();
	uint64_t work = 0;
	LIST_EACH (node, &v->msgs) {
		struct waiting_msg *w = CONTAINER_OF(node, struct waiting_msg, link);
		const struct schema *schema = v->compiled->schema;
		if (work >= JOB_WORK) break;
		if (w->checked_id == v->compiled->id) continue;
		work += w->is_origin ? outputs_validate(schema, scratch, w)
				     : payload_validate(schema, scratch, w->msg.payload, &w->error);
		w->checked_id = v->compiled->id;
	}
	schema_scratch_free(scratch);
}

static void validation_job_done(struct schema_job *job)
{
	struct validation_job *v = CONTAINER_OF(job, struct validation_job, job);
	struct station_checks *checks = v->checks;
	if (!checks) return;
	checks->job = NULL;
	list_splice_back(&v->msgs, &checks->waiting);
	list_splice_back(&checks->waiting, &v->msgs);
	backlog_release(checks);
}

static void validation_job_free(struct schema_job *job)
{
	struct validation_job *v = CONTAINER_OF(job, struct validation_job, job);
	LIST_EACH_SAFE (node, &v->msgs) waiting_msg_free(v->memory, CONTAINER_OF(node, struct waiting_msg, link));
	compiled_schema_unref(job->stations, v->compiled);
	mem_free(v);
}

static void validation_job_start(struct station_checks *checks, struct compiled_schema *compiled)
{
	struct station *s = checks->station;
	struct validation_job *v = NEW(struct validation_job);
	*v = (struct validation_job) { .checks = checks, .memory = &s->store_account->memory, .compiled = compiled };
	v->job = (struct schema_job) {
		.run = validation_job_run, .done = validation_job_done, .free = validation_job_free
	};
	compiled->refs++;
	list_init(&v->msgs);
	for (unsigned i = 0; i < JOB_MSGS_MAX && !list_is_empty(&checks->waiting); i++)
		list_push_back(&v->msgs, list_pop_front(&checks->waiting));
	checks->job = v;
	schema_job_submit(s->stations, &v->job);
}

/* ---- releasing ---- */

/* Returns true if the increment is refused, because it has waited too long. */
static bool backlog_wait_for_counter(struct station_checks *checks, const struct waiting_msg *w)
{
	struct station *s = checks->station;
	struct js_error e;
	if (io_now_ns(s->stations->io) - w->arrival_ns >= WORKER_WAIT_NS) {
		(void)js_error_set(&e, JS_UNAVAILABLE, NULL);
		waiting_msg_refuse(s, w, &e);
		return true;
	}
	if (!counters_are_loading(s)) io_timer_start(s->stations->io, &checks->timer, POLL_NS);
	return false;
}

/* Continues with a message that the stage cannot decide on the loop. Returns true if it is refused, because it has
 * waited too long. */
static bool backlog_wait_or_refuse(struct station_checks *checks, const struct waiting_msg *w)
{
	struct station *s = checks->station;
	struct compiled_schema *compiled = station_ready_schema(s);
	struct js_error e;
	if (io_now_ns(s->stations->io) - w->arrival_ns >= (compiled ? WORKER_WAIT_NS : SCHEMA_WAIT_NS)) {
		(void)js_error_set(&e, JS_SCHEMA_UNAVAILABLE, "%s: send it again",
			compiled ? "earlier messages took too long" : "this node has not loaded the schema yet");
		waiting_msg_refuse(s, w, &e);
		return true;
	}
	if (compiled)
		validation_job_start(checks, compiled);
	else
		io_timer_start(s->stations->io, &checks->timer, POLL_NS);
	return false;
}

/* Returns false if the message waits on. A message of an earlier term is not stored: its publisher may have sent later
 * ones to another leader. */
static bool backlog_release_one(struct station_checks *checks, const struct waiting_msg *w)
{
	struct station *s = checks->station;
	struct io *io = s->stations->io;
	if (w->term != stream_leader_term(s->stream)) {
		waiting_msg_refuse(s, w, NULL);
		return true;
	}
	if (stream_is_behind(s->stream) && io_now_ns(io) - w->arrival_ns < WORKER_WAIT_NS) {
		io_timer_start(io, &checks->timer, POLL_NS);
		return false;
	}
	checks->released = w;
	s->job_ids.awaits_job_end = false;
	bool is_decided = w->is_origin ? station_try_origin(s, w->msg.payload, w->to)
			  : w->resend  ? station_try_resend(w->resend, &w->msg)
				       : station_try_accept(s, &w->msg, w->to);
	checks->released = NULL;
	if (is_decided) return true;
	if (s->job_ids.awaits_job_end || stream_has_early_acks(s->stream, UINT64_MAX)) {
		io_timer_start(io, &checks->timer, POLL_NS);
		return false;
	}
	const bool awaits_value = backlog_is_for_counters(s) || counters_are_loading(s);
	return awaits_value ? backlog_wait_for_counter(checks, w) : backlog_wait_or_refuse(checks, w);
}

/* The message stays in the list while it is in the stages: its answer may be a new message for this station. */
static void backlog_release(struct station_checks *checks)
{
	struct station *s = checks->station;
	struct schema_cache *cache = s->stations->schemas;
	struct waiting_msg *w;
	while (!checks->job && (w = waiting_msg_first(&checks->waiting)) != NULL && backlog_release_one(checks, w)) {
		counters_forget_loaded(s);
		cache->turn_work += RELEASE_WORK + w->bytes;
		checks->waiting_bytes -= w->bytes;
		waiting_msg_free(&s->store_account->memory, w);
		if (cache->turn_work < SCHEMA_TURN_WORK) continue;
		io_timer_start(s->stations->io, &checks->timer, 0);
		return;
	}
}

static void backlog_timer_fire(struct io_timer *t) { backlog_release(CONTAINER_OF(t, struct station_checks, timer)); }

void backlog_init(struct station_checks *checks)
{
	list_init(&checks->waiting);
	checks->timer.fire = backlog_timer_fire;
}

static void backlog_answer_all(struct station *s, const struct list *msgs)
{
	struct js_error e;
	(void)js_error_set(&e, s->is_deleted ? JS_STREAM_NOT_FOUND : JS_UNAVAILABLE, NULL);
	LIST_EACH (node, msgs) waiting_msg_refuse(s, CONTAINER_OF(node, struct waiting_msg, link), &e);
}

void backlog_clear(struct station_checks *checks, bool answers)
{
	struct station *s = checks->station;
	if (answers && checks->job) backlog_answer_all(s, &checks->job->msgs); /* the worker does not change `to` */
	if (answers) backlog_answer_all(s, &checks->waiting);
	if (checks->job) checks->job->checks = NULL;
	LIST_EACH_SAFE (node, &checks->waiting)
		waiting_msg_free(&s->store_account->memory, CONTAINER_OF(node, struct waiting_msg, link));
	io_timer_stop(s->stations->io, &checks->timer);
}
