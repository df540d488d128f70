/* SPDX-License-Identifier: Apache-2.0 */
/* The requests $JS.API.DLS.* (docs/use/dead-letters.md). Each waits until everything in flight is applied, so it sees the
 * effect of every ack that was confirmed before it. */
#include <jansson.h>
#include <stdio.h>

#include "thebes/api_rights.h"
#include "thebes/auth_by_name.h"
#include "thebes/auth_manage.h"
#include "thebes/station_job_ids.h"
#include "thebes/consumer_local.h"
#include "thebes/consumer_status.h"
#include "thebes/nak_reason.h"
#include "thebes/requests/stations.h"
#include "thebes/station_input.h"
#include "thebes/station_overwrites.h"
#include "thebes/station_partitions.h"
#include "thebes/stream/clock.h"
#include "thebes/stream/outdated_letters.h"
#include "thebes/stream/dialect.h"

enum { DLS_LIST_DEFAULT = 100, DLS_NAME_BYTES_MAX = 255 };

static const char *const job_actions[DEAD_JOB_ACTION_COUNT] = { "resend_to_group", "resend_to_station", "drop" };
static const char *const job_states[DEAD_JOB_STATE_COUNT] = { "", "running", "done", "cancelled" };

/* ---- printing ---- */

static void dls_print_text(struct buf *b, const char *key, struct slice value)
{
	if (value.n == 0) return;
	json_put_text(b, key, value);
}

static void dls_print_time(struct buf *b, const char *key, int64_t ns)
{
	if (ns == 0) return;
	json_key(b, key);
	api_time_print(b, ns);
}

static void dls_print_letter(struct buf *b, const struct dead_letter *l)
{
	json_begin(b);
	json_put_u64(b, "id", l->id);
	json_put_str(b, "cause", dead_cause_name(l->cause));
	dls_print_text(b, "reason", l->reason);
	nak_reason_put_line(b, "reason_line", l->reason);
	dls_print_text(b, "group", l->group);
	dls_print_time(b, "time", l->time_ns);
	dls_print_text(b, "subject", l->subject);
	json_put_u64(b, "seq", l->seq);
	json_put_u64(b, "bytes", l->bytes);
	json_put_u64(b, "deliveries", l->deliveries);
	json_put_u64(b, "resends", l->resends);
	dls_print_time(b, "resent", l->resent_ns);
	json_end_object(b);
}

static void dls_print_job(struct buf *b, const struct dead_job *job)
{
	if (job->state == DEAD_JOB_NONE) return;
	json_begin_object(b, "job");
	json_put_str(b, "action", job_actions[job->action]);
	json_put_str(b, "state", job_states[job->state]);
	json_put_u64(b, "number", job->number);
	dls_print_text(b, "group", job->filter.group);
	dls_print_text(b, "cause", slice_of_str(dead_cause_name(job->filter.cause)));
	json_put_u64(b, "total", job->total);
	json_put_u64(b, "done", job->done);
	json_put_u64(b, "skipped", job->skipped);
	dls_print_time(b, "started", job->started_ns);
	dls_print_time(b, "ended", job->ended_ns);
	json_end_object(b);
}

void api_dead_letters_print(struct buf *b, struct stream *s)
{
	const struct dead_letters_state *state = dead_letters_state(stream_dead_letters(s));
	if (state->count == 0) return;
	json_put_u64(b, "num_dead_letters", state->count);
	json_put_u64(b, "dead_letter_bytes", state->bytes);
}

/* ---- requests ---- */

struct dls_body {
	struct slice group, cause, to, subject;
};

/* Returns what is wrong with the request, or NULL. */
static const char *dls_body_take(struct api_request *r, const struct dls_body *body)
{
	struct api_dls *q = &r->dls;
	while (q->cause < DEAD_CAUSE_COUNT && !slice_eq_str(body->cause, dead_cause_name(q->cause))) q->cause++;
	if (q->cause == DEAD_CAUSE_COUNT) return "cause must be max_deliver, refused, schema or expired";
	q->is_to_station = slice_eq(body->to, SLICE("station"));
	if (body->to.n && !q->is_to_station && !slice_eq(body->to, SLICE("group")))
		return "to must be group or station";
	if (body->group.n > DLS_NAME_BYTES_MAX || (body->group.n && slice_find(body->group, '\0') >= 0))
		return "group is not the name of a consumer";
	if (body->subject.n && (!subject_is_literal(body->subject) || body->subject.n > UINT16_MAX ||
				       slice_find(body->subject, '\0') >= 0))
		return "subject is invalid or has wildcards";
	if (q->id && (q->is_all || q->cause || body->group.n)) return "id excludes all, group and cause";
	if (q->may_overwrite && q->is_all) return "overwrite goes with an id, and not with all";
	r->consumer = api_text(body->group);
	r->tail = api_text(body->subject);
	return NULL;
}

static struct dead_letters *dls_of(const struct station *s) { return stream_dead_letters(station_stream(s)); }

/* Returns true if the request selects only dead letters of a local group. */
static bool dls_selects_local(const struct api_request *r, const struct station *s)
{
	const struct dead_letter_filter group = { .group = slice_of_str(r->consumer) };
	if (!r->dls.is_all) return dead_id_is_local(r->dls.id);
	if (group.group.n == 0) return false;
	const uint64_t count = dead_letters_local_count(dls_of(s), group.group);
	return consumer_is_local(consumers_find(station_consumers(s), group.group)) ||
	       (count && count == dead_letters_count(dls_of(s), &group));
}

/* Returns true after refusing a sender who may read only other groups. An empty group stands for all. */
static bool dls_refuses_group(struct api_request *r, struct slice group)
{
	struct auth_session s;
	if (!(r->rights & RELAY_LIMITED)) return false;
	const struct slice stream = slice_of_str(r->stream);
	const bool is_known = api_sender_session(r, &s), is_refused = !is_known || !auth_reads_group(&s, stream, group);
	if (is_refused) {
		struct buf right = { 0 };
		auth_print_missing_read(is_known ? &s : NULL, stream, group, &right);
		(void)js_error_set(&r->error, JS_STATION_DENIED, "Permissions Violation for dead letters of \"%s\" %s",
			r->stream, buf_str(&right));
		if (is_known) /* a user who has been removed must not learn the group of a dead letter */
			js_error_add_right(&r->error, "read", partition_station(stream), group.n ? group : SLICE("*"));
		buf_deinit(&right);
	}
	if (is_known) auth_session_release(&s);
	if (is_refused) api_fail(r);
	return is_refused;
}

/* Parses the body, which has the same members in all requests, and calls `then` when the stream is up to date. */
static void dls_begin(struct api_request *r, bool changes, void (*then)(struct stream_req *q))
{
	struct dls_body body = { 0 };
	const struct js_param params[] = { { "id", JS_U64, &r->dls.id }, { "all", JS_BOOL, &r->dls.is_all },
		{ "from", JS_U64, &r->dls.from }, { "limit", JS_U64, &r->dls.limit }, { "group", JS_TEXT, &body.group },
		{ "end_id", JS_U64, &r->dls.end_id }, { "cause", JS_TEXT, &body.cause }, { "to", JS_TEXT, &body.to },
		{ "subject", JS_TEXT, &body.subject }, { "once", JS_BOOL, &r->dls.is_once },
		{ "follow_key", JS_BOOL, &r->dls.follows_key }, { "overwrite", JS_BOOL, &r->dls.may_overwrite } };
	json_t *root;
	struct station *s = api_station(r);
	if (!s || !api_body(r, params, COUNT_OF(params), &root)) return;
	const char *problem = dls_body_take(r, &body);
	json_decref(root);
	if (problem)
		api_refuse(r, JS_DEAD_LETTER_REQUEST, problem);
	else if (r->is_read_only && (r->dls.is_to_station || !dls_selects_local(r, s)))
		api_refuse(r, JS_REGION_READ_ONLY, NULL);
	else if (!changes || api_may_change(r, s))
		api_after_sync(r, s, then);
}

/* Returns the request and its station, or NULL if the request is answered. */
static struct api_request *dls_resume(struct stream_req *q, struct station **s)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return NULL;
	}
	*s = api_station(r);
	return *s ? r : NULL;
}

static struct dead_letter_filter dls_filter(const struct api_request *r)
{
	return (struct dead_letter_filter) { slice_of_str(r->consumer), r->dls.cause };
}

/* Returns what a job for the request's filter would cover. The group may have been renamed since dls_begin. */
static struct dead_job_scope dls_scope(const struct api_request *r, const struct station *s)
{
	return (struct dead_job_scope) { dls_filter(r), r->is_read_only || dls_selects_local(r, s), r->dls.end_id };
}

/* Returns the id of the next dead letter that this job would cover. */
static uint64_t dls_next_id(const struct api_request *r, const struct station *s)
{
	const struct dead_letters_state *state = dead_letters_state(dls_of(s));
	return (dls_scope(r, s).is_local ? DEAD_LOCAL_BASE + state->local.last : state->last_id) + 1;
}

static void dls_refuse_missing(struct api_request *r)
{
	char id[U64_TEXT_MAX + 1];
	(void)snprintf(id, sizeof id, "%llu", (unsigned long long)r->dls.id);
	if (r->dls.id)
		api_refuse(r, JS_DEAD_LETTER_NOT_FOUND, id);
	else
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "the id is missing");
}

/* Returns the dead letter that the request names, or NULL if the request is answered. */
static const struct dead_letter *dls_letter(struct api_request *r, const struct station *s)
{
	const struct dead_letter *l = dead_letters_get(dls_of(s), r->dls.id);
	if (!l) dls_refuse_missing(r);
	return l && !dls_refuses_group(r, l->group) ? l : NULL;
}

static void dls_proposed(struct api_request *r, struct station *s, enum err e)
{
	station_mark_dirty(s);
	if (e != OK) api_refuse_err(r, e);
}

static void dls_succeeded(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	struct buf b = { 0 };
	if (!r) return;
	json_put_bool(&b, "success", true);
	api_answer(r, &b);
}

/* ---- info and list ---- */

/* Prints what STATION.UPDATE needs, beside the totals, to find out whether other limits would discard something. */
static void dls_print_usage(struct buf *b, struct station *s, int64_t now_ns)
{
	const struct dead_letters_state *state = dead_letters_state(dls_of(s));
	const int64_t oldest_ns = dead_letters_oldest_ns(dls_of(s));
	json_begin_object(b, "usage");
	if (oldest_ns && !time_is_ahead(oldest_ns, now_ns)) {
		json_key(b, "oldest_time");
		api_time_print(b, oldest_ns);
	}
	json_put_u64(b, "held", consumers_parked_count(station_consumers(s)));
	json_put_u64(b, "local_count", state->local.count);
	json_put_u64(b, "local_bytes", state->local.bytes);
	json_end_object(b);
}

static void dls_info_synced(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	struct buf b = { 0 };
	if (!r) return;
	const struct stream_config *config = stream_config(station_stream(s));
	const struct dead_letters_state *state = dead_letters_state(dls_of(s));
	const struct dead_letters_policy policy = dead_letters_policy(config);
	json_put_bool(&b, "enabled", config->stages.dead_letters.is_on);
	json_put_u64(&b, "count", state->count);
	json_put_u64(&b, "bytes", state->bytes);
	json_begin_object(&b, "causes");
	for (enum dead_cause cause = DEAD_NONE + 1; cause < DEAD_CAUSE_COUNT; cause++)
		json_put_u64(&b, dead_cause_name(cause),
			dead_letters_count(dls_of(s), &(struct dead_letter_filter) { .cause = cause }));
	json_end_object(&b);
	json_put_u64(&b, "discarded", state->discarded + state->local.discarded);
	json_put_u64(&b, "max_age", (uint64_t)policy.max_age_ns);
	json_put_u64(&b, "max_count", policy.max_count);
	json_put_u64(&b, "max_bytes", policy.max_bytes);
	if (policy.holds) json_put_bool(&b, "holds", true);
	dls_print_usage(&b, s, io_wall_ns(r->api->io));
	dls_print_job(&b, &state->job);
	api_answer(r, &b);
}

void api_dls_info(struct api_request *r) { dls_begin(r, false, dls_info_synced); }

enum { DLS_PAGE_BYTES_MAX = 512 * 1024 };

struct dls_page {
	struct buf letters;
	uint64_t next; /* the first one that did not fit */
};

static void dls_page_add(void *arg, const struct dead_letter *l)
{
	struct dls_page *page = arg;
	if (page->letters.n > DLS_PAGE_BYTES_MAX) {
		if (!page->next) page->next = l->id;
		return;
	}
	if (page->letters.n) buf_append_byte(&page->letters, ',');
	dls_print_letter(&page->letters, l);
}

static void dls_list_synced(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	struct dls_page page = { 0 };
	struct buf b = { 0 };
	if (!r || dls_refuses_group(r, slice_of_str(r->consumer))) return;
	const struct dead_letter_filter filter = dls_filter(r);
	size_t limit = r->dls.limit ? (size_t)u64_min(r->dls.limit, DEAD_LETTER_IDS_MAX) : DLS_LIST_DEFAULT;
	uint64_t next = dead_letters_list(dls_of(s), &filter, r->dls.from, limit, dls_page_add, &page);
	json_put_u64(&b, "total", dead_letters_count(dls_of(s), &filter));
	if (r->dls.is_all) json_put_u64(&b, "end_id", dls_next_id(r, s));
	if (page.next || next) json_put_u64(&b, "next", page.next ? page.next : next);
	json_begin_array(&b, "dead_letters");
	buf_append_slice(&b, buf_slice(&page.letters));
	json_end_array(&b);
	buf_deinit(&page.letters);
	api_answer_message(r, &b);
}

void api_dls_list(struct api_request *r) { dls_begin(r, false, dls_list_synced); }

/* ---- get and copy ---- */

struct dls_condition {
	struct api_extension extension;
	struct buf text;
};

static void dls_condition_free(struct api_extension *x)
{
	struct dls_condition *c = CONTAINER_OF(x, struct dls_condition, extension);
	buf_deinit(&c->text);
	mem_free(c);
}

/* Prints nothing unless the station has a binary schema: the sender can test the message itself then. */
static void dls_print_match(struct buf *b, struct station *s, struct slice where, const struct stream_msg *m)
{
	struct buf name = { 0 };
	struct expr_source source;
	const char *problem = station_input_source(s, &name, &source);
	struct expr *x = source.schema ? expr_compile(where, EXPR_CONDITION, &(struct expr_error) { 0 }) : NULL;
	if (source.schema && !x) problem = "the leader cannot compile the condition";
	if (problem) json_put_str(b, "undecided", problem);
	if (x) {
		struct expr_input *in = expr_input_new();
		if (!stream_expr_checks_refusal(station_stream(s))) expr_input_set_dialect(in, EXPR_DIALECT_SEARCH);
		expr_input_set_source(in, &source);
		expr_input_set(in, m->subject, m->header, m->payload);
		expr_input_set_time(in, m->time_ns);
		enum expr_truth truth;
		const char *failure = expr_test(x, in, &truth);
		json_put_bool(b, "matches", truth == EXPR_TRUE);
		if (truth != EXPR_TRUE && expr_input_warning(in)) json_put_bool(b, "is_unevaluated", true);
		if (failure) json_put_str(b, "where_failure", failure);
		expr_input_free(in);
	}
	expr_free(x);
	buf_deinit(&name);
}

static void dls_answer_message(
	struct api_request *r, struct station *s, const struct dead_letter *l, const struct stream_msg *m)
{
	struct buf b = { 0 };
	json_key(&b, "dead_letter");
	dls_print_letter(&b, l);
	api_message_print(&b, m, true);
	if (r->extension)
		dls_print_match(
			&b, s, buf_slice(&CONTAINER_OF(r->extension, struct dls_condition, extension)->text), m);
	api_answer_message(r, &b);
}

static void dls_read_done(struct stream_read *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, read);
	struct stream_read read = *q; /* the answer frees the request */
	struct station *s = read.result == ERR_CLOSED ? NULL : api_station(r);
	const struct dead_letter *l = s ? dls_letter(r, s) : NULL;
	if (read.result == ERR_CLOSED)
		api_refuse_closed(r);
	else if (l && read.result != OK)
		api_refuse(r, JS_STORE_FAILED, "the message of the dead letter cannot be read");
	else if (l && r->dls.is_copy)
		api_dls_copy_message(r, s, l, &read.msgs[0]);
	else if (l)
		dls_answer_message(r, s, l, &read.msgs[0]);
	stream_read_release(&read);
}

static void dls_read_synced(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	const struct dead_letter *l = r ? dls_letter(r, s) : NULL;
	if (!l) return;
	r->read = (struct stream_read) { .done = dls_read_done, .from = l->seq, .is_exact = true, .max_msgs = 1 };
	stream_read_start(station_stream(s), &r->read);
}

void api_dls_get(struct api_request *r)
{
	struct slice where = SLICE_NULL;
	json_t *root;
	if (!api_station(r) || !api_body(r, &(struct js_param) { "where", JS_TEXT, &where }, 1, &root)) return;
	if (where.n && !r->extension) {
		struct dls_condition *c = NEW(struct dls_condition);
		c->extension.free = dls_condition_free;
		buf_append_slice(&c->text, slice_first(where, EXPR_TEXT_BYTES_MAX + 1));
		r->extension = &c->extension;
	}
	json_decref(root);
	dls_begin(r, false, dls_read_synced);
}

/* A user with permissions on stations also learns which one would let it publish to `subject`. */
static void dls_refuse_publish(struct api_request *r, const char *described, struct slice subject)
{
	struct auth_session s;
	struct buf right = { 0 }, text = { 0 };
	buf_append_str(&text, described);
	if (subject_is_literal(subject) && api_sender_session(r, &s)) {
		if (!auth_may_write(&s, subject) && auth_missing_right(&s, subject, &right))
			buf_printf(&text, " (missing right: \"%s\")", buf_str(&right));
		auth_session_release(&s);
	}
	api_refuse(r, JS_DEAD_LETTER_DENIED, buf_str(&text));
	buf_deinit(&right);
	buf_deinit(&text);
}

static void dls_copy_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	r->dls.is_copy = true;
	if (!*r->tail)
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "the subject is missing");
	else if (!(r->rights & RELAY_MAY_PUBLISH))
		dls_refuse_publish(r, "the subject of the copy", slice_of_str(r->tail));
	else
		dls_read_synced(q);
}

void api_dls_copy(struct api_request *r) { dls_begin(r, false, dls_copy_synced); }

/* ---- jobs ---- */

static void dls_job_applied(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	struct buf b = { 0 };
	if (!r) return;
	const struct dead_job *job = &dead_letters_state(dls_of(s))->job;
	if (!r->dls.is_cancel && job->started_ns != q->time_ns) {
		api_refuse(r, JS_DEAD_LETTER_BUSY, NULL);
		return;
	}
	dls_print_job(&b, job);
	api_answer(r, &b);
}

static void dls_job_start(struct api_request *r, struct station *s, enum dead_job_action action)
{
	if (dls_refuses_group(r, slice_of_str(r->consumer))) return;
	const struct dead_job_scope scope = dls_scope(r, s);
	r->stream_req = (struct stream_req) { .done = dls_job_applied };
	dls_proposed(r, s, dead_job_start(station_stream(s), action, &scope, &r->stream_req));
}

static void dls_cancel_synced(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	if (!r) return;
	r->stream_req = (struct stream_req) { .done = dls_job_applied };
	dls_proposed(r, s, dead_job_cancel(station_stream(s), &r->stream_req));
}

void api_dls_cancel(struct api_request *r)
{
	r->dls.is_cancel = true;
	dls_begin(r, true, dls_cancel_synced);
}

/* ---- drop ---- */

static void dls_drop_synced(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	if (!r) return;
	if (r->dls.is_all) {
		dls_job_start(r, s, DEAD_JOB_DROP);
	} else if (dls_letter(r, s)) {
		r->stream_req = (struct stream_req) { .done = dls_succeeded };
		dls_proposed(r, s, dead_letters_drop(station_stream(s), &r->dls.id, 1, &r->stream_req));
	}
}

void api_dls_drop(struct api_request *r) { dls_begin(r, true, dls_drop_synced); }

/* ---- resend ---- */

static void dls_resent_to_station(struct station_resend *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, dls.resend);
	struct buf b = { 0 };
	if (q->result == OK) {
		json_put_bool(&b, "success", true);
		json_put_u64(&b, "seq", q->seq);
		api_answer(r, &b);
	} else if (q->result == ERR_INVALID) {
		r->error = q->error;
		api_fail(r);
	} else if (q->result == ERR_NOT_FOUND) {
		dls_refuse_missing(r);
	} else if (q->result == ERR_BUSY) {
		api_refuse(r, JS_DEAD_LETTER_UNSENT, "another request is resending it");
	} else {
		api_refuse_err(r, q->result);
	}
}

/* Returns true after refusing the request, because another job has taken the id of the dead one. */
static bool dls_refuses_taken_id(struct api_request *r, struct station *s, const struct dead_letter *l)
{
	if (!l || l->resent_ns || dead_id_is_local(l->id)) return false;
	const struct job_id_holder rival = stream_job_id_rival(station_stream(s), l->seq);
	if (rival.seq == 0) return false;
	(void)station_refuse_job_id(s, rival, &r->error);
	api_fail(r);
	return true;
}

/* Returns true after refusing the request, because the key of the dead letter may have changed. */
static bool dls_refuses_outdated(struct api_request *r, const struct station *s, const struct dead_letter *l)
{
	if (!l || l->resent_ns || r->dls.may_overwrite || !dead_letter_is_outdated(station_stream(s), l->seq))
		return false;
	api_refuse(r, JS_DEAD_LETTER_UNSENT, OUTDATED_LETTER_TEXT);
	return true;
}

/* Applying the resend checks both again: a dead letter with the id may have been resent, or the key written, just before. */
static void dls_resent_to_group(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	if (!r) return;
	const struct dead_letter *l = dead_letters_get(dls_of(s), r->dls.id);
	if (!dls_refuses_taken_id(r, s, l) && !dls_refuses_outdated(r, s, l)) dls_succeeded(q);
}

static void dls_resend_one(struct api_request *r, struct station *s, const struct dead_letter *l)
{
	const struct consumer *c = l->group.n ? consumers_find(station_consumers(s), l->group) : NULL;
	if (r->dls.is_to_station) {
		r->dls.resend = (struct station_resend) {
			.id = l->id, .done = dls_resent_to_station, .may_overwrite = r->dls.may_overwrite
		};
		station_resend(s, &r->dls.resend);
	} else if (l->group.n == 0) {
		api_refuse(r, JS_DEAD_LETTER_UNSENT, "it has no group, so it can only be resent to the station");
	} else if (!c || !consumer_takes_resends(c)) {
		api_refuse(r, JS_DEAD_LETTER_UNSENT, "its group does not exist, or does not acknowledge messages");
	} else if (!dls_refuses_taken_id(r, s, l) && !dls_refuses_outdated(r, s, l)) {
		if (r->dls.may_overwrite) station_confirm_overwrite(s, l);
		r->stream_req = (struct stream_req) { .done = dls_resent_to_group };
		dls_proposed(r, s,
			r->dls.may_overwrite ? dead_letter_resend_outdated(station_stream(s), l->id, &r->stream_req)
					     : dead_letters_resend(station_stream(s), &r->dls.id, 1, &r->stream_req));
	}
}

static void dls_resend_synced(struct stream_req *q)
{
	struct station *s;
	struct api_request *r = dls_resume(q, &s);
	if (!r) return;
	if (r->dls.is_to_station && !(r->rights & RELAY_MAY_PUBLISH)) {
		struct buf subject = { 0 };
		buf_printf(&subject, "%s.final", r->stream);
		dls_refuse_publish(r, "all subjects of the stream", buf_slice(&subject));
		buf_deinit(&subject);
	} else if (r->dls.is_all) {
		dls_job_start(r, s, r->dls.is_to_station ? DEAD_JOB_TO_STATION : DEAD_JOB_TO_GROUP);
	} else {
		const struct dead_letter *l = dls_letter(r, s);
		if (l) dls_resend_one(r, s, l);
	}
}

void api_dls_resend(struct api_request *r) { dls_begin(r, true, dls_resend_synced); }

/* ---- permissions, on the node of the client ---- */

/* Grants publishing to the subject of the copy. */
bool api_rights_copy(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	struct slice subject = SLICE_NULL;
	json_t *root = js_json_load_with_text(q->msg->payload, e); /* the handler reports errors */
	if (root && js_json_params(root, &(struct js_param) { "subject", JS_TEXT, &subject }, 1, e) &&
		subject_is_literal(subject) && sink_audience(q->msg->from, subject) == MSG_FOR_ALL)
		rights->granted = RELAY_MAY_PUBLISH;
	if (rights->granted && json_is_true(js_json_get(root, "follow_key")) &&
		stations_may_copy_to(q->home->api->stations, q->home->account->name, subject, q->msg->from))
		rights->granted |= RELAY_MAY_PUBLISH_TO_STATION;
	if (!rights->granted) rights->sender.name = sink_origin(q->msg->from).user; /* for dls_refuse_publish */
	json_decref(root);
	return true;
}

/* Grants publishing to all subjects of the stream. */
bool api_rights_resend(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	(void)e;
	const struct station *s = stations_find(q->home->api->stations, q->home->account->name, q->names);
	const struct stream_config *c = s ? station_listed_config(s) : NULL;
	bool may = c != NULL;
	for (size_t i = 0; may && i < c->subject_count; i++)
		may = sink_audience(q->msg->from, slice_of_str(c->subjects[i])) == MSG_FOR_ALL;
	rights->granted = may ? RELAY_MAY_PUBLISH : 0;
	if (!may) rights->sender.name = sink_origin(q->msg->from).user; /* for dls_refuse_publish */
	return true;
}
