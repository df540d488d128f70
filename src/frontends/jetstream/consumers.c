/* SPDX-License-Identifier: Apache-2.0 */
/* API requests about consumers. */
#include "jetstream_internal.h"
#include "source_identity.h"

#include <jansson.h>

#include "thebes/api_queue.h"
#include "thebes/auth_requests.h"
#include "thebes/consumer_queue.h"
#include "thebes/group_state.h"
#include "thebes/job_report.h"
#include "thebes/local.h"
#include "thebes/requests/audit.h"
#include "thebes/requests/stations.h"
#include "thebes/station_requests.h"

/* NATS clients get no additional member. The reply subject identifies the server's own requests, because a relayed request
 * has no header. */
static void consumer_put_state(struct buf *b, const struct api_request *r, struct station *s, struct consumer *c)
{
	struct consumer_status status;
	if (!slice_has_prefix(api_reply(r), SLICE(LOCAL_INBOX_PREFIX))) return;
	consumer_counts(c, &status);
	json_put_str(b, GROUP_STATE_KEY, group_state_name(group_judge(r->api, s, c, &status, 0).state));
	job_counts_put(b, JOB_COUNTS_KEY, status.jobs);
	json_put_u64(b, JOBS_RUNNABLE_KEY, consumer_runnable_count(c, &status));
}

static void num_pending_counted(struct num_pending_waiter *w, struct consumer *c)
{
	struct api_request *r = CONTAINER_OF(w, struct api_request, num_pending_waiter);
	struct buf b = { 0 };
	if (!c) {
		api_refuse(r, JS_CONSUMER_NOT_FOUND, NULL);
		return;
	}
	consumer_info_print(&b, c);
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (s) consumer_put_state(&b, r, s, c);
	if (s) station_cluster_print(&b, s);
	if (s) api_identity_answer(r, s, c);
	if (r->consumer_req.reset_seq) json_put_u64(&b, "reset_seq", r->consumer_req.reset_seq);
	if (r->previous_seq && !r->consumer_req.reset_seq) json_put_u64(&b, GROUP_PREVIOUS_KEY, r->previous_seq);
	api_answer(r, &b);
}

/* num_pending must be exact, because clients use it to detect the end of the stream. */
static void answer_info(struct api_request *r, struct consumer *c)
{
	r->num_pending_waiter = (struct num_pending_waiter) { .done = num_pending_counted };
	struct station *s = api_station(r);
	if (!s) return;
	if (consumer_is_counted(c) || stream_doubt(station_stream(s))) {
		num_pending_counted(&r->num_pending_waiter, c);
	} else {
		consumer_when_counted(c, &r->num_pending_waiter);
	}
}

static void consumer_created(struct consumer_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, consumer_req);
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else if (q->error.id != JS_OK) {
		r->error = q->error;
		api_fail(r);
	} else {
		api_change_after_consumer(r, q->consumer);
		answer_info(r, q->consumer);
	}
}

/* With retention ack, the messages that such a consumer is meant for would be dropped. */
static bool consumer_filter_check(struct api_request *r, const struct station *s)
{
	if (!station_listed_config(s)->stages.by_name.is_on) return true;
	json_t *root = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	const bool misses = consumer_misses_named_messages(js_json_get(root, "config"), r->stream);
	json_decref(root);
	return !misses || js_error_set(&r->error, JS_BY_NAME,
				  "a filter with the station's name would get no message, since those are stored as "
				  "%.130s.final: leave the filter out",
				  r->stream);
}

/* A group that lacks its consumer during a reset by the command line still exists. */
static bool request_may_add_group(const struct api_request *r, struct station *s)
{
	if (!stream_config_is_for_jobs(station_listed_config(s))) return true;

	struct buf guard = { 0 };
	json_t *root = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	buf_printf(&guard, "%s" GUARD_SUFFIX, r->consumer ? r->consumer : "");
	const bool may_add = json_is_true(js_json_get(root, JS_ADD_GROUP)) ||
			     consumers_find(station_consumers(s), buf_slice(&guard)) != NULL;
	json_decref(root);
	buf_deinit(&guard);
	return may_add;
}

static void create_consumer(struct api_request *r, enum consumer_via via)
{
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	if (!api_identity_check(r, s) || !consumer_filter_check(r, s)) {
		api_fail(r);
		return;
	}

	struct buf station = { 0 }, creator = { 0 };
	api_choose_group_creator(r, &creator);
	if (!request_may_add_group(r, s)) station_name_external(&station, slice_of_str(r->stream), NULL);
	r->consumer_req = (struct consumer_req) { .done = consumer_created,
		.next_seq = r->end.next_seq,
		.owner = buf_slice(&r->sender),
		.creator = buf_slice(&creator),
		.worker_of = buf_slice(&station) };
	api_change_before_consumer(r, s);
	consumers_create(station_consumers(s), via, slice_of_str(r->consumer), slice_of_str(r->tail),
		buf_slice(&r->body), &r->consumer_req);
	buf_deinit(&station);
	buf_deinit(&creator);
	station_mark_dirty(s);
}

void api_consumer_create(struct api_request *r)
{
	create_consumer(r, r->consumer ? CONSUMER_VIA_NAMED : CONSUMER_VIA_EPHEMERAL);
}
void api_consumer_durable_create(struct api_request *r) { create_consumer(r, CONSUMER_VIA_DURABLE); }

/* A reset forgets the position, so the answer and the audit log keep it: the first message that was not acknowledged. */
static void request_note_position(struct api_request *r, struct station *s)
{
	struct consumer *c = consumers_find(station_consumers(s), slice_of_str(r->consumer));
	struct consumer_status status;
	if (!c) return;
	consumer_counts(c, &status);
	r->previous_seq = status.floor_sseq + 1;

	struct buf *details =
		&r->change.details; /* may have the confirmation of a loss, and the note of an earlier run */
	const char *text = buf_str(details), *earlier = strstr(text, "previous_seq");
	if (earlier)
		details->n = (size_t)(earlier - text);
	else if (details->n)
		buf_append_str(details, ", ");
	buf_printf(details, "previous_seq %llu", (unsigned long long)r->previous_seq);
}

void api_consumer_reset(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	r->consumer_req = (struct consumer_req) {
		.done = consumer_created, .owner = buf_slice(&r->sender), .next_seq = r->end.next_seq
	};
	request_note_position(r, s);
	consumers_reset(station_consumers(s), slice_of_str(r->consumer), buf_slice(&r->body), &r->consumer_req);
	station_mark_dirty(s);
}

/* A user who has the request only by a right on the station also needs the right to reset a group. */
bool api_rights_rewind(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct auth_session *session = sink_origin(q->msg->from).session;
	return !session || !auth_is_confined(session, q->msg->subject) || api_rights_reset(q, rights, e);
}

void api_consumer_rewind(struct api_request *r)
{
	const struct js_param params[] = { { "seq", JS_U64, &r->seq } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	r->consumer_req = (struct consumer_req) { .done = consumer_created, .owner = buf_slice(&r->sender) };
	request_note_position(r, s);
	consumers_rewind(station_consumers(s), slice_of_str(r->consumer), r->seq, &r->consumer_req);
	station_mark_dirty(s);
}

static void consumer_deleted(struct consumer_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, consumer_req);
	struct buf b = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else if (q->error.id != JS_OK) {
		r->error = q->error;
		api_fail(r);
	} else {
		json_put_bool(&b, "success", true);
		api_answer(r, &b);
	}
}

void api_consumer_delete(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	r->consumer_req = (struct consumer_req) { .done = consumer_deleted };
	api_change_before_consumer(r, s);
	consumers_delete(station_consumers(s), slice_of_str(r->consumer), &r->consumer_req);
	station_mark_dirty(s);
}

/* ---- pause ---- */

static void consumer_paused(struct consumer_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, consumer_req);
	struct buf b = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else if (q->error.id != JS_OK) {
		r->error = q->error;
		api_fail(r);
	} else {
		int64_t now = io_wall_ns(r->api->io), until = r->pause_until_ns;
		json_put_bool(&b, "paused", until > now);
		json_key(&b, "pause_until");
		js_json_time_print(&b, until ? until : INT64_MIN);
		if (until > now) json_put_i64(&b, "pause_remaining", (until - now));
		api_answer(r, &b);
	}
}

void api_consumer_pause(struct api_request *r)
{
	const struct js_param params[] = { { "pause_until", JS_TIME, &r->pause_until_ns } };
	json_t *root;
	if (!api_optional_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	r->consumer_req = (struct consumer_req) { .done = consumer_paused };
	consumers_pause(station_consumers(s), slice_of_str(r->consumer), r->pause_until_ns, &r->consumer_req);
	station_mark_dirty(s);
}

void api_consumer_unpin(struct api_request *r)
{
	struct slice group = SLICE_NULL;
	const struct js_param params[] = { { "group", JS_TEXT, &group } };
	struct station *s;
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	struct consumer *c = NULL;
	if (group.n == 0)
		api_refuse(r, JS_INVALID_JSON, "consumer group not specified");
	else if (!priority_group_is_valid(group))
		api_refuse(r, JS_CONSUMER_GROUP_NAME, NULL);
	else
		c = api_consumer(r, &s);
	if (c && consumer_unpin(c, group))
		api_answer(r, NULL);
	else if (c)
		api_refuse(r, JS_CONSUMER_GROUP_UNKNOWN, NULL);
	json_decref(root);
}

static void consumer_info_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct station *s;
	struct consumer *c = api_consumer(r, &s);
	if (c) answer_info(r, c);
}

void api_consumer_info(struct api_request *r)
{
	struct station *s = api_station(r);
	struct consumer *c = s ? consumers_find(station_consumers(s), slice_of_str(r->consumer)) : NULL;
	if (c) consumer_log_acks(c);
	if (s) api_after_sync(r, s, consumer_info_synced);
}

struct consumer_listing {
	struct buf b;
	const struct api_request *request;
	struct station *station;
	uint64_t offset, total, shown, limit;
	bool names, is_exact;       /* is_exact: show the number as far as it is known */
	struct slice waited_for;    /* the last consumer whose count was awaited; those after it are complete */
	struct consumer *uncounted; /* the last consumer before it that is not counted */
};

/* Estimated times in nanoseconds. */
enum { CONSUMER_NAME_WORK = 100, CONSUMER_INFO_WORK = 6000 };

static void consumer_list_one(struct consumer_listing *l, struct consumer *c)
{
	bool is_late = !l->names && !l->is_exact && !consumer_is_counted(c); /* also starts the count */
	if (is_late && (!l->waited_for.n || slice_cmp(consumer_name(c), l->waited_for) < 0)) l->uncounted = c;
	if (l->shown++) buf_append_byte(&l->b, ',');
	if (l->names) {
		json_string_print(&l->b, consumer_name(c));
	} else {
		json_begin(&l->b);
		consumer_info_print(&l->b, c);
		consumer_put_state(&l->b, l->request, l->station, c);
		station_cluster_print(&l->b, l->station);
		json_end_object(&l->b);
	}
}

static void list_consumers(struct api_request *r, bool names);

static void list_resume(struct num_pending_waiter *w, struct consumer *c)
{
	(void)c;
	list_consumers(CONTAINER_OF(w, struct api_request, num_pending_waiter), false);
}

/* Waits once for each consumer; one that cannot be counted is shown as far as it is known. All counts started in
 * order of name, so this waits for the last one first. When it is complete the others nearly always are, and the
 * list is not repeated for each of them. */
static void wait_for_num_pending(struct api_request *r, struct consumer *c)
{
	mem_free(r->consumer);
	r->consumer = api_text(consumer_name(c));
	r->num_pending_waiter = (struct num_pending_waiter) { .done = list_resume };
	consumer_when_counted(c, &r->num_pending_waiter);
}

static void list_consumers(struct api_request *r, bool names)
{
	struct consumer_listing l = { .request = r, .names = names, .limit = names ? NAMES_LIMIT : LIST_LIMIT };
	struct station *s = api_station(r);
	if (!s) return;
	l.station = s;
	l.is_exact = stream_doubt(station_stream(s)) != NULL;
	if (r->consumer) l.waited_for = slice_of_str(r->consumer);
	bool only_jobs = false;
	const struct js_param params[] = { { "offset", JS_OFFSET, &l.offset }, { ONLY_JOBS_KEY, JS_BOOL, &only_jobs } };
	json_t *root;
	if (!api_optional_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	if (only_jobs && !names) {
		api_count_jobs_of_groups(r, s);
		return;
	}

	const struct sorted_array all = consumers_in_order(station_consumers(s));
	const uint64_t page_count = u64_min(all.count - u64_min(all.count, l.offset), l.limit);
	const uint64_t work = page_count * (names ? CONSUMER_NAME_WORK : CONSUMER_INFO_WORK);
	if (!api_queue_admit(r, work, names ? api_consumer_names : api_consumer_list)) return;

	l.total = all.count;
	for (uint64_t i = 0; i < page_count; i++) consumer_list_one(&l, all.items[l.offset + i]);
	if (l.uncounted) {
		buf_deinit(&l.b);
		wait_for_num_pending(r, l.uncounted);
		return;
	}
	struct buf b = { 0 };
	json_put_u64(&b, "total", l.total);
	json_put_u64(&b, "offset", u64_min(l.offset, l.total));
	json_put_u64(&b, "limit", l.limit);
	json_begin_array(&b, "consumers");
	buf_append_slice(&b, buf_slice(&l.b));
	json_end_array(&b);
	buf_deinit(&l.b);
	api_answer(r, &b);
}

void api_consumer_names(struct api_request *r) { list_consumers(r, true); }
void api_consumer_list(struct api_request *r) { list_consumers(r, false); }
