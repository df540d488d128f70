/* SPDX-License-Identifier: Apache-2.0 */
/* API requests about single messages: get and delete. */
#include "jetstream_internal.h"

#include <jansson.h>
#include <stdio.h>

#include "thebes/stream/finished.h"

/* Refuses a request for a message that does not exist, with another error if damage removed it or may have removed
 * it. */
static void refuse_lost(struct api_request *r, const char *damaged)
{
	struct station *s = api_station(r);
	if (!s) return;
	const char *doubt = damaged ? stream_doubt(station_stream(s)) : stream_doubt_about(station_stream(s), r->seq);
	if ((damaged || doubt) && !diag_fault(r->api->diag, FAULT_bug_doubt_hidden)) {
		api_refuse(r, JS_STORE_FAILED, doubt ? doubt : damaged);
	} else {
		api_refuse(r, JS_NO_MESSAGE, NULL);
	}
}

/* Returns true if the message exists in the index. An entry that cannot be found then is lost by damage. */
static bool is_live(struct api_request *r)
{
	struct station *s =
		r->filter.n ? NULL : stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	return s && stream_is_live(station_stream(s), r->seq);
}

/* A read error is temporary, unless the stream is in doubt by now. */
static void refuse_unreadable(struct api_request *r)
{
	struct station *s = api_station(r);
	const char *doubt = s ? stream_doubt(station_stream(s)) : NULL;
	if (doubt) {
		api_refuse(r, JS_STORE_FAILED, doubt);
	} else if (s) {
		api_refuse(r, JS_UNAVAILABLE, "the message cannot be read at the moment");
	}
}

void api_direct_header(struct buf *header, const struct api_request *r, const struct stream_msg *m)
{
	enum { ADDED_BYTES = 192 }; /* usually enough, so that the buffer is allocated once */
	(void)buf_reserve(header, m->header.n + m->subject.n + ADDED_BYTES);
	header_resume(header, m->header);
	header->n -= strlen("\r\n"); /* the blank line */
	buf_append_slice(header, SLICE("Nats-Stream: "));
	buf_append_str(header, r->stream);
	if (slice_find(m->subject, '\r') < 0 && slice_find(m->subject, '\n') < 0) {
		buf_append_slice(header, SLICE("\r\nNats-Subject: "));
		buf_append_slice(header, m->subject);
	}
	buf_append_slice(header, SLICE("\r\nNats-Sequence: "));
	buf_append_u64(header, m->seq);
	buf_append_slice(header, SLICE("\r\nNats-Time-Stamp: "));
	time_print(header, m->time_ns);
	buf_append_slice(header, SLICE("\r\n\r\n"));
}

/* Sends the message as it was published. With no_hdr it sends only the payload. */
static void answer_direct(struct api_request *r, const struct stream_msg *m)
{
	struct buf header = { 0 };
	api_direct_header(&header, r, m);
	struct msg out = { .subject = api_reply(r),
		.header = r->get.no_header ? SLICE_NULL : buf_slice(&header),
		.payload = m->payload,
		.account = r->account,
		.audience = r->audience };
	if (!r->api->closing) (void)router_publish(&r->account->router, &out);
	buf_deinit(&header);
}

static void get_read(struct api_request *r, struct station *s);
static void get_last(struct api_request *r, struct stream *s);

enum { SEARCHES_MAX = 16 }; /* each one needs another deletion during the request */

/* Continues a request for the last message of a subject, if that message left the stream between search and read.
 * The subject may never have been empty: a newer message replaces it, or else an older one is the last again. Returns
 * false if the message is missing for another reason. */
static bool get_last_again(struct api_request *r)
{
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (!s || !r->get.is_last || is_live(r) || r->get.searches == SEARCHES_MAX) return false;
	if (r->filter.n) { /* there is no newer one */
		r->get.searches++;
		get_last(r, station_stream(s));
	} else {
		r->filter = r->get.subject;
		get_read(r, s);
	}
	return true;
}

static void msg_read_done(struct stream_read *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, read);
	enum err e = q->result;
	bool exact = r->filter.n || (e == OK && q->msgs[0].seq == r->seq);
	if (e == ERR_CLOSED) {
		api_refuse_closed(r);
		return;
	}
	if (e == ERR_IO) { /* a read error does not prove that the message is lost */
		stream_read_release(q);
		refuse_unreadable(r);
		return;
	}
	if (e == ERR_CORRUPT) {
		stream_read_release(q);
		refuse_lost(r, "the message is damaged");
		return;
	}
	if (e != OK || !exact) {
		stream_read_release(q);
		if (!get_last_again(r)) refuse_lost(r, is_live(r) ? "the message is lost" : NULL);
		return;
	}
	const struct stream_msg *m = &q->msgs[0];
	if (!api_may_get(r, m->subject)) {
		stream_read_release(q);
		api_fail(r);
		return;
	}
	if (r->is_direct) {
		answer_direct(r, m);
		stream_read_release(q);
		api_drop(r);
		return;
	}
	struct buf b = { 0 };
	api_message_print(&b, m, !r->get.no_header);
	stream_read_release(q);
	api_answer_message(r, &b);
}

static bool note_last_msg(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last)
{
	struct api_request *r = arg;
	(void)subject;
	(void)first_hint;
	if (count && last > r->seq) r->seq = last;
	return true;
}

static void get_read(struct api_request *r, struct station *s)
{
	r->read = (struct stream_read) { .done = msg_read_done, .from = r->seq, .max_msgs = 1 };
	if (r->filter.n) {
		r->read.filters = &r->filter;
		r->read.filter_count = 1;
	}
	stream_read_start(station_stream(s), &r->read);
}

static void get_synced(struct stream_req *sync);

/* Searches the log, because the index does not have the last message of a subject. */
static void get_find_last(struct api_request *r, struct stream *s)
{
	if (r->replica_subject) { /* only a leader searches */
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	r->stream_req = (struct stream_req) { .done = get_synced };
	stream_find_last(s, r->get.subject, &r->stream_req);
}

/* Reads the last message of the subject: r->seq, or 0 if there is none. The index may name a removed message for a subject,
 * but never too low a sequence. So the highest one is right if it is live. */
static void get_last_known(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s) return;
	r->filter = SLICE_NULL;
	if (r->seq == 0) {
		api_refuse(r, JS_NO_MESSAGE, NULL);
	} else if (!stream_is_live(station_stream(s), r->seq) &&
		   !stream_last_is_known_cached(station_stream(s), r->get.subject) && r->get.searches < SEARCHES_MAX) {
		r->get.searches++;
		get_find_last(r, station_stream(s));
	} else {
		get_read(r, s);
	}
}

static void last_scanned(struct stream_subject_scan *w)
{
	struct api_request *r = CONTAINER_OF(w, struct api_request, walk);
	if (w->result == OK)
		get_last_known(r);
	else
		api_refuse_err(r, w->result);
}

/* Gets the last message of a subject. The subject may have wildcards, so the subjects of the stream are scanned. */
static void get_last(struct api_request *r, struct stream *s)
{
	const char *doubt = stream_doubt_about(s, 0);
	if (doubt) { /* a newer message may be lost */
		api_refuse(r, JS_STORE_FAILED, doubt);
		return;
	}
	if (subject_is_literal(r->get.subject) && !stream_last_is_known(s, r->get.subject)) {
		get_find_last(r, s);
		return;
	}
	r->seq = 0;
	r->walk = (struct stream_subject_scan) {
		.filters = &r->get.subject, .filter_count = 1, .each = note_last_msg, .arg = r, .done = last_scanned
	};
	if (stream_subject_scan_start(s, &r->walk)) get_last_known(r);
}

static void get_time_found(struct stream_time_search *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, get.time_search);
	if (q->result == ERR_CLOSED) {
		api_refuse_closed(r);
	} else if (q->result == ERR_CORRUPT) {
		refuse_lost(r, "a message is damaged");
	} else if (q->result != OK) {
		refuse_unreadable(r);
	} else {
		struct station *s = api_station(r);
		if (!s) return;
		r->seq = q->seq;
		r->filter =
			r->get.subject.n ? r->get.subject : SLICE(">"); /* message q->seq may be removed meanwhile */
		get_read(r, s);
	}
}

static void get_synced(struct stream_req *sync)
{
	struct api_request *r = CONTAINER_OF(sync, struct api_request, stream_req);
	struct station *s = api_station(r);
	if (!s) return;
	if (sync->result == ERR_CORRUPT) { /* damage was found in the search for the last message */
		refuse_unreadable(r);
	} else if (sync->result != OK) {
		api_refuse_err(r, sync->result);
	} else if (r->get.is_last) {
		get_last(r, station_stream(s));
	} else if (r->get.has_start_time) {
		r->get.time_search.done = get_time_found;
		if (stream_time_search_start(station_stream(s), &r->get.time_search))
			get_time_found(&r->get.time_search);
	} else {
		r->filter = r->get.subject;
		get_read(r, s);
	}
}

/* Copies the subject to r->tail, because reads and scans borrow it. */
static void get_keep_subject(struct api_request *r, struct slice subject)
{
	char *tail = api_text(subject);
	mem_free(r->tail);
	r->tail = tail;
	r->get.subject = slice_of(tail, subject.n);
}

/* Parses the request into r->seq and r->get. Returns false if it is invalid, and answered, or if it is a scan or a batch. */
static bool get_parse(struct api_request *r, struct station *s)
{
	struct slice last = SLICE_NULL, next = SLICE_NULL;
	const struct js_param params[] = { { "seq", JS_U64, &r->seq }, { "last_by_subj", JS_TEXT, &last },
		{ "next_by_subj", JS_TEXT, &next }, { "no_hdr", JS_BOOL, &r->get.no_header },
		{ "start_time", JS_TIME, &r->get.time_search.time_ns } };
	if (r->tail && r->body.n == 0) { /* a key of a bucket, as the clients request it */
		r->get.is_last = true;
		r->get.subject = slice_of_str(r->tail);
		return true;
	}

	json_t *root; /* `last` and `next` point into it */
	if (!api_body(r, params, COUNT_OF(params), &root)) return false;
	if (r->is_direct && api_direct_is_batch(root)) {
		api_direct_batch(r, s, root);
		return false;
	}
	json_t *scan = r->is_direct ? NULL : js_json_get(root, "thebes_scan");
	if (scan) {
		api_scan(r, s, scan);
		json_decref(root);
		return false;
	}
	r->get.has_start_time = js_json_get(root, "start_time") != NULL;
	/* The subject of a direct get may name the message. Permissions rely on it, so the body must name no other. */
	unsigned starts = (unsigned)(r->seq != 0) + r->get.has_start_time;
	unsigned selections = (starts ? starts : next.n != 0) + (last.n != 0) + (r->tail != NULL);
	if (r->tail) last = slice_of_str(r->tail);
	r->get.is_last = last.n != 0;
	get_keep_subject(r, last.n ? last : next);
	json_decref(root);
	if (selections == 0) r->body.n = 0; /* answered like an empty request */
	if (selections != 1) api_refuse(r, JS_BAD_REQUEST, NULL);
	return selections == 1;
}

void api_msg_get(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s || !get_parse(r, s)) return;
	if (r->sender.n && subject_is_literal(r->get.subject) && !api_may_get(r, r->get.subject))
		api_fail(r); /* whether there is such a message or not */
	else if (r->replica_subject)
		get_synced(&r->stream_req); /* the leader has confirmed that this replica is current */
	else
		api_read_after_sync(r, s, get_synced);
}

/* ---- delete ---- */

static void delete_known(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	api_answer(r, &b);
}

static void msg_deleted(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	char seq[24];
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else if (q->seq == 0) {
		(void)snprintf(seq, sizeof seq, "%llu", (unsigned long long)r->seq);
		api_refuse(r, JS_SEQUENCE_NOT_FOUND, seq);
	} else {
		struct station *s = api_station(r);
		if (!s) return;
		/* the next request may be for the last message of the subject */
		r->stream_req = (struct stream_req) { .done = delete_known };
		if (stream_config(station_stream(s))->retention == STREAM_LIMITS &&
			!stream_last_is_known_cached(station_stream(s), SLICE_NULL)) {
			stream_find_last(station_stream(s), SLICE_NULL, &r->stream_req);
		} else {
			delete_known(&r->stream_req);
		}
	}
}

static void delete_synced(struct stream_req *sync)
{
	struct api_request *r = CONTAINER_OF(sync, struct api_request, stream_req);
	struct station *s = api_station(r);
	struct stream_state st;
	if (!s) return;
	stream_state(station_stream(s), &st);
	/* for a memory store, nats-server reports a sequence that was not found instead */
	bool has_ends = stream_config(station_stream(s))->storage == STREAM_FILE;
	bool is_held = !r->no_erase && (dead_letters_hold(stream_dead_letters(station_stream(s)), r->seq) ||
					       stream_finished_find(station_stream(s), r->seq));
	const bool is_later = api_seq_is_later(r, r->seq) || r->seq > st.last_seq;
	if (has_ends && (is_later || (!is_held && r->seq < u64_max(st.first_seq, 1)))) {
		api_refuse(r, JS_STREAM_MSG_DELETE, is_later ? "stream store EOF" : "no message found");
		return;
	}
	r->stream_req = (struct stream_req) { .done = msg_deleted };
	if (is_later) {
		msg_deleted(&r->stream_req);
		return;
	}
	stream_delete_msg(station_stream(s), r->seq, !r->no_erase, &r->stream_req);
	station_mark_dirty(s);
}

void api_msg_delete(struct api_request *r)
{
	struct station *s = api_station(r);
	if (!s) return;
	const struct stream_config *c = stream_config(station_stream(s));
	const struct js_param params[] = { { "seq", JS_U64, &r->seq }, { "no_erase", JS_BOOL, &r->no_erase } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	bool empty = json_object_size(root) == 0;
	json_decref(root);
	if (empty) {
		api_refuse(r, JS_BAD_REQUEST, NULL);
	} else if (c->sealed) {
		api_refuse(r, JS_STREAM_SEALED, NULL);
	} else if (c->deny_delete) {
		api_refuse(r, JS_STREAM_MSG_DELETE, "message delete not permitted");
	} else if (api_may_change(r, s)) {
		api_after_sync(r, s, delete_synced);
	}
}
