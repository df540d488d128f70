/* SPDX-License-Identifier: Apache-2.0 */
/* Direct gets with `batch` or `multi_last`: parses them, and sends their messages as fast as the receiver takes them.
 * An answer ends at the sequence that was the last one when it began, so it never overtakes an atomic batch. */
#include "direct/direct_internal.h"

#include "thebes/json.h"

#define BYTES_DEFAULT (64 * MIB)
#define STALL_POLL_NS MILLIS(5)
#define STALL_MAX_NS SECONDS(10)
enum { ACCOUNT_BATCHES_MAX = 4096 };
enum { BATCH_WORK = 1000 }; /* estimated cost of a step, in units of router_stats.work */

/* ---- steps ---- */

static void direct_free(struct api_extension *x)
{
	struct direct_batch *d = CONTAINER_OF(x, struct direct_batch, extension);
	struct api_request *r = d->request;
	if (!r->api->closing) r->home->direct_batches--;
	io_timer_stop(r->api->io, &d->rest);
	fair_step_cancel(&d->step);
	stream_count_end(&d->counter);
	last_search_free(d->search);
	json_decref(d->body);
	mem_free(d->filters);
	mem_free(d->seqs);
	mem_free(d);
}

static struct direct_batch *direct_of(struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct direct_batch, extension);
}

void direct_resume(struct direct_batch *d, enum err result)
{
	struct api_request *r = d->request;
	const struct station *s =
		r->api->closing ? NULL : stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	const char *doubt = s ? stream_doubt_about(station_stream(s), 0) : NULL;
	bool is_gone = result == ERR_CLOSED || !s || station_group(s) != d->group;
	if (!is_gone && !doubt && result == OK) {
		d->next(d, station_stream(s));
		return;
	}
	stream_read_release(&r->read);
	if (is_gone)
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
	else if (doubt || result == ERR_CORRUPT)
		api_refuse(r, JS_STORE_FAILED, doubt ? doubt : "a message is damaged");
	else
		api_refuse(r, JS_UNAVAILABLE, NULL);
}

static void direct_step(struct fair_step *step) { direct_resume(CONTAINER_OF(step, struct direct_batch, step), OK); }

void direct_queue(struct direct_batch *d, direct_step_fn *next)
{
	d->next = next;
	fair_step_queue(d->share, &d->step);
}

static void direct_rest_fire(struct io_timer *t)
{
	struct direct_batch *d = CONTAINER_OF(t, struct direct_batch, rest);
	direct_queue(d, d->next);
}

static void direct_read_done(struct stream_read *q)
{
	direct_resume(
		direct_of(CONTAINER_OF(q, struct api_request, read)), q->result == ERR_NOT_FOUND ? OK : q->result);
}

void direct_read(struct direct_batch *d, struct stream *s, uint64_t from, direct_step_fn *next)
{
	d->next = next;
	d->request->read = (struct stream_read) { .done = direct_read_done,
		.from = u64_max(from, 1),
		.filters = d->filters,
		.filter_count = d->filter_count,
		.max_msgs = DIRECT_READ_MSGS,
		.max_bytes = DIRECT_READ_BYTES };
	stream_read_start(s, &d->request->read);
}

/* ---- sending ---- */

static void direct_publish(const struct direct_batch *d, struct buf *header, struct slice payload)
{
	const struct api_request *r = d->request;
	const struct msg m = { .subject = api_reply(r),
		.header = buf_slice(header),
		.payload = payload,
		.account = r->account,
		.audience = r->audience };
	if (!r->api->closing) (void)router_publish(&r->account->router, &m);
	buf_deinit(header);
}

static void header_append_number(struct buf *header, const char *key, uint64_t value)
{
	char digits[U64_TEXT_MAX];
	(void)header_append(header, slice_of_str(key), slice_of(digits, u64_text(digits, value)));
}

static void direct_progress_append(struct buf *header, const struct direct_batch *d)
{
	header_append_number(header, "Nats-Num-Pending", d->pending);
	header_append_number(header, "Nats-Last-Sequence", d->last_sent);
}

void direct_end(struct direct_batch *d, const char *status)
{
	struct buf header = { 0 };
	buf_printf(&header, "NATS/1.0 %s\r\n\r\n", status);
	direct_publish(d, &header, SLICE_NULL);
	api_drop(d->request);
}

static void direct_end_of_batch(struct direct_batch *d)
{
	struct buf header = { 0 };
	header_start(&header, 204, "EOB");
	direct_progress_append(&header, d);
	if (d->is_multi) header_append_number(&header, "Nats-UpTo-Sequence", d->up_to);
	direct_publish(d, &header, SLICE_NULL);
	api_drop(d->request);
}

/* Returns false, with the request's error set, if the user may not get the message. */
static bool direct_send(struct direct_batch *d, const struct stream_msg *m)
{
	struct api_request *r = d->request;
	struct buf header = { 0 };
	if (!api_may_get(r, m->subject)) return false;
	mem_free(r->replica_subject); /* from now on the leader must not answer in place of this replica */
	r->replica_subject = NULL;
	d->pending -= d->pending > 0;
	if (d->has_header) {
		api_direct_header(&header, r, m);
		direct_progress_append(&header, d);
	}
	direct_publish(d, &header, m->payload);
	d->last_sent = m->seq;
	d->sent++;
	d->sent_bytes += m->subject.n + m->header.n + m->payload.n;
	return true;
}

static bool direct_is_full(const struct direct_batch *d)
{
	return d->sent_bytes >= d->bytes_max || (d->msgs_max && d->sent >= d->msgs_max);
}

/* Returns true if the receiver takes messages. Else `again` follows, or the request has ended. */
static bool direct_may_send(struct direct_batch *d, direct_step_fn *again)
{
	struct api_request *r = d->request;
	uint64_t now = io_now_ns(r->api->io);
	if (d->sent && !router_has_interest(&r->account->router, api_reply(r), SLICE_NULL)) {
		api_drop(r);
		return false;
	}
	if (!router_is_backed_up(&r->account->router, api_reply(r))) {
		d->stalled_ns = 0;
		return true;
	}
	if (d->stalled_ns == 0) d->stalled_ns = now;
	d->next = again;
	if (now - d->stalled_ns >= STALL_MAX_NS)
		direct_end_of_batch(d);
	else
		io_timer_start(r->api->io, &d->rest, STALL_POLL_NS);
	return false;
}

/* ---- batch ---- */

static direct_step_fn range_read;

static void range_send(struct direct_batch *d, struct stream *s)
{
	struct api_request *r = d->request;
	bool is_allowed = true, is_over = r->read.count == 0;
	(void)s;
	for (uint32_t i = 0; i < r->read.count && is_allowed && !is_over && !direct_is_full(d); i++) {
		is_over = r->read.msgs[i].seq > d->up_to;
		if (!is_over) is_allowed = direct_send(d, &r->read.msgs[i]);
	}
	d->from = r->read.next;
	stream_read_release(&r->read);
	if (is_over || (d->from > d->up_to && !direct_is_full(d))) d->pending = 0;
	if (!is_allowed)
		api_fail(r);
	else if (d->sent == 0)
		api_refuse(r, JS_NO_MESSAGE, NULL);
	else if (is_over || d->from > d->up_to || direct_is_full(d))
		direct_end_of_batch(d);
	else
		direct_queue(d, range_read);
}

static void range_read(struct direct_batch *d, struct stream *s)
{
	if (!direct_may_send(d, range_read)) return;
	direct_read(d, s, d->from, range_send);
}

static void range_count(struct direct_batch *d, struct stream *s)
{
	const uint64_t allowed = step_share_allowance(d->share);
	uint64_t work = allowed;
	const bool is_done = stream_count_more(s, &d->counter, &work);
	step_share_spend(d->share, allowed - work);
	if (!is_done) {
		direct_queue(d, range_count);
		return;
	}
	d->pending += d->counter.n;
	stream_count_end(&d->counter);
	range_read(d, s);
}

/* The index counts whole blocks, so the messages in the rest of the first one are read. */
static void range_count_first_block(struct direct_batch *d, struct stream *s)
{
	struct stream_read *q = &d->request->read;
	uint64_t end = (d->from / STREAM_BLOCK_SEQS + 1) * STREAM_BLOCK_SEQS, next = q->count ? q->next : end;
	for (uint32_t i = 0; i < q->count; i++) d->pending += q->msgs[i].seq < end;
	stream_read_release(q);
	if (next < end)
		direct_read(d, s, next, range_count_first_block);
	else
		range_count(d, s);
}

static void range_begin(struct direct_batch *d, struct stream *s)
{
	struct stream_state state;
	stream_state(s, &state);
	d->up_to = state.last_seq;
	if (stream_count_begin(s, &d->counter, d->filters, d->filter_count, d->from) == ERR_AGAIN)
		direct_read(d, s, d->from, range_count_first_block);
	else
		range_count(d, s);
}

/* ---- multi_last ---- */

/* Sends the message of the read, and releases it. Returns false if the request has ended. A message that has left the
 * stream cannot be replaced by a later one, because all results belong to one moment. */
static bool listed_send(struct direct_batch *d)
{
	struct api_request *r = d->request;
	bool is_sent = r->read.count && r->read.msgs[0].seq == r->read.from
			       ? direct_send(d, &r->read.msgs[0])
			       : js_error_set(&r->error, JS_NO_MESSAGE, NULL);
	stream_read_release(&r->read);
	if (!is_sent) api_fail(r);
	return is_sent;
}

static void listed_on_read(struct direct_batch *d, struct stream *s)
{
	(void)s;
	if (listed_send(d)) direct_queue(d, direct_send_listed);
}

void direct_send_listed(struct direct_batch *d, struct stream *s)
{
	struct stream_read *q = &d->request->read;
	const uint64_t turn_end_bytes = d->sent_bytes + (uint64_t)4 * DIRECT_READ_BYTES;
	ASSERT(d->pending <= d->seq_count);
	if (d->pending && !direct_is_full(d) && !direct_may_send(d, direct_send_listed)) return;
	while (d->pending && !direct_is_full(d)) {
		if (d->sent_bytes >= turn_end_bytes) {
			direct_queue(d, direct_send_listed);
			return;
		}
		*q = (struct stream_read) {
			.done = direct_read_done, .from = d->seqs[d->seq_count - d->pending], .max_msgs = 1
		};
		enum err e = stream_read_now(s, q);
		if (e != OK && e != ERR_NOT_FOUND) {
			d->next = listed_on_read;
			stream_read_start(s, q);
			return;
		}
		if (!listed_send(d)) return;
	}
	direct_end_of_batch(d);
}

/* ---- the request ---- */

static void direct_time_found(struct stream_time_search *q)
{
	direct_resume(direct_of(CONTAINER_OF(q, struct api_request, get.time_search)), q->result);
}

static void direct_find_time(struct direct_batch *d, struct stream *s, int64_t time_ns, direct_step_fn *next)
{
	struct stream_time_search *q = &d->request->get.time_search;
	*q = (struct stream_time_search) { .time_ns = time_ns, .done = direct_time_found };
	d->next = next;
	if (stream_time_search_start(s, q)) direct_time_found(q);
}

static void direct_on_start_time(struct direct_batch *d, struct stream *s)
{
	d->from = d->request->get.time_search.seq;
	range_begin(d, s);
}

static void direct_on_up_to_time(struct direct_batch *d, struct stream *s)
{
	struct stream_state state;
	uint64_t behind = d->request->get.time_search.seq;
	stream_state(s, &state);
	d->up_to = behind - 1;
	if (behind <= u64_max(state.first_seq, 1))
		direct_end(d, "404 No Results");
	else
		direct_queue(d, last_search_begin);
}

static void direct_begin(struct direct_batch *d, struct stream *s)
{
	if (d->is_multi && d->has_up_to_time)
		direct_find_time(d, s, d->up_to_ns, direct_on_up_to_time);
	else if (d->is_multi)
		direct_queue(d, last_search_begin);
	else if (d->has_start_time)
		direct_find_time(d, s, d->start_ns, direct_on_start_time);
	else
		range_begin(d, s);
}

static void direct_synced(struct stream_req *sync)
{
	struct api_request *r = CONTAINER_OF(sync, struct api_request, stream_req);
	if (sync->result == OK)
		direct_resume(direct_of(r), OK);
	else
		api_refuse_err(r, sync->result);
}

static bool direct_filters_parse(struct direct_batch *d, struct slice next, struct js_error *e)
{
	const json_t *multi = js_json_get(d->body, "multi_last");
	if (multi && !json_is_array(multi)) return js_error_set(e, JS_INVALID_JSON, "multi_last must be an array");
	d->is_multi = json_array_size(multi) > 0;
	d->filters = mem_zalloc((json_array_size(multi) + 1) * sizeof *d->filters);
	for (size_t i = 0; i < json_array_size(multi); i++) {
		const json_t *filter = json_array_get(multi, i);
		if (!json_is_string(filter) && !json_is_null(filter))
			return js_error_set(e, JS_INVALID_JSON, "multi_last must have strings");
		d->filters[d->filter_count++] = json_slice(filter);
	}
	if (next.n && !d->is_multi) d->filters[d->filter_count++] = next;
	return true;
}

static bool direct_parse(struct direct_batch *d, struct js_error *e)
{
	struct api_request *r = d->request;
	struct slice last = SLICE_NULL, next = SLICE_NULL;
	const struct js_param params[] = { { "seq", JS_U64, &d->from }, { "last_by_subj", JS_TEXT, &last },
		{ "next_by_subj", JS_TEXT, &next }, { "batch", JS_OFFSET, &d->msgs_max },
		{ "max_bytes", JS_OFFSET, &d->bytes_max }, { "start_time", JS_TIME, &d->start_ns },
		{ "up_to_seq", JS_U64, &d->up_to }, { "up_to_time", JS_TIME, &d->up_to_ns } };
	if (!js_json_params(d->body, params, COUNT_OF(params), e) || !direct_filters_parse(d, next, e)) return false;
	d->has_start_time = js_json_get(d->body, "start_time") != NULL;
	d->has_up_to_time = js_json_get(d->body, "up_to_time") != NULL;
	d->has_header = d->is_multi || !r->get.no_header;
	if (d->bytes_max == 0) d->bytes_max = BYTES_DEFAULT;
	/* Permissions rely on the subject of a request that names a message, so its body must name no others. */
	if (r->tail || last.n || (d->from && d->has_start_time) || (d->is_multi && next.n) ||
		(d->up_to && d->has_up_to_time))
		return js_error_set(e, JS_BAD_REQUEST, NULL);
	if (d->from == 0 && d->filter_count == 0 && !d->has_start_time) {
		r->body.n = 0; /* answered like an empty request */
		return js_error_set(e, JS_BAD_REQUEST, NULL);
	}
	for (size_t i = 0; r->sender.n && i < u64_min(d->filter_count, DIRECT_LAST_MAX); i++)
		if (subject_is_literal(d->filters[i]) && !api_may_get(r, d->filters[i])) return false;
	return true;
}

bool api_direct_is_batch(const json_t *body)
{
	const json_t *batch = js_json_get(body, "batch"), *multi = js_json_get(body, "multi_last");
	return (batch && !(json_is_integer(batch) && json_integer_value(batch) <= 0)) ||
	       (multi && !(json_is_array(multi) && json_array_size(multi) == 0));
}

void api_direct_batch(struct api_request *r, struct station *s, json_t *body)
{
	struct direct_batch *d = NEW(struct direct_batch);
	*d = (struct direct_batch) { .extension.free = direct_free,
		.request = r,
		.group = station_group(s),
		.share = stream_step_share(station_stream(s)),
		.step.run = direct_step,
		.rest.fire = direct_rest_fire,
		.next = direct_begin,
		.body = body };
	ASSERT(r->is_direct && !r->extension);
	r->extension = &d->extension;
	r->home->direct_batches++;
	r->account->router.stats.work += BATCH_WORK;
	diag_count(r->api->diag, COUNTER_direct_batches);
	if (!direct_parse(d, &r->error))
		api_fail(r);
	else if (d->filter_count > DIRECT_LAST_MAX)
		direct_end(d, "413 Too Many Results");
	else if (r->home->direct_batches > ACCOUNT_BATCHES_MAX)
		direct_end(d, "429 Too Many Requests");
	else if (r->replica_subject)
		direct_resume(d, OK); /* the leader has confirmed that this replica is current */
	else
		api_read_after_sync(r, s, direct_synced);
}
