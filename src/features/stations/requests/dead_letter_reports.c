/* SPDX-License-Identifier: Apache-2.0 */
/* The requests with which a client reports a failure that the server has not seen (docs/use/dead-letters.md): the reason of
 * a refusal, and a message that the client's own validation has rejected. */
#include <jansson.h>

#include "thebes/api_request.h"
#include "thebes/api_handlers.h"
#include "thebes/consumer_local.h"
#include "thebes/consumer_message.h"

static void report_stored(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	json_put_bool(&b, "success", true);
	api_answer(r, &b);
}

static void refusal_answer_when_stored(struct api_request *r, struct station *s, struct consumer *c)
{
	r->stream_req = (struct stream_req) { .done = report_stored };
	station_mark_dirty(s);
	consumer_sync_message(c, r->seq, &r->stream_req);
}

/* The record of a refusal may wait for a read of the message, so the answer has the state that is applied by now. */
static void give_up_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	struct station *s;
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	const struct consumer *c = api_consumer(r, &s);
	if (!c) return;
	json_put_str(&b, "state", message_state_name(consumer_message_progress(c, r->seq, NULL).state));
	api_answer(r, &b);
}

void api_dls_refuse(struct api_request *r)
{
	struct slice reason = SLICE_NULL;
	bool gives_up = false, accepts_loss = false, is_poll = false;
	const struct js_param params[] = { { "seq", JS_U64, &r->seq }, { "reason", JS_TEXT, &reason },
		{ "give_up", JS_BOOL, &gives_up }, { "accept_loss", JS_BOOL, &accepts_loss },
		{ "poll", JS_BOOL, &is_poll } };
	struct station *s;
	struct consumer *c = api_consumer(r, &s);
	json_t *root;
	if (c && r->is_read_only && !consumer_is_local(c)) {
		api_refuse(r, JS_REGION_READ_ONLY, NULL);
		return;
	}
	if (!c || !api_may_change(r, s) || !api_body(r, params, COUNT_OF(params), &root)) return;
	r->change.is_settled = !gives_up; /* the audit log leaves out the refusals of members */
	const char *problem = gives_up ? consumer_give_up_message(c, r->seq, reason, accepts_loss) : NULL;
	if (problem)
		api_refuse(r, JS_DEAD_LETTER_REQUEST, problem);
	else if (gives_up || is_poll)
		api_after_sync(r, s, give_up_synced);
	else if (consumer_refuse_message(c, r->seq, reason))
		refusal_answer_when_stored(r, s, c);
	else
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "dead letters are off, or the group does not hold this message");
	json_decref(root);
}

/* Leaves out the headers with a meaning for the server, and those that are no valid line. */
static void report_header_encode(struct buf *out, json_t *headers)
{
	for (void *at = json_object_iter(headers); at; at = json_object_iter_next(headers, at)) {
		struct slice key = slice_of_str(json_object_iter_key(at));
		const char *value = json_string_value(json_object_iter_value(at));
		if (value && !slice_has_prefix(key, SLICE("Nats-"))) (void)header_append(out, key, slice_of_str(value));
	}
}

static void report_store(struct api_request *r, struct station *s, const struct stream_publish *m, struct slice reason)
{
	r->stream_req = (struct stream_req) { .done = report_stored };
	enum err e = station_store_dead_letter(s, m, reason, &r->stream_req);
	if (e == ERR_TOO_LARGE || e == ERR_INVALID)
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "the message is too large, or the stream is sealed");
	else if (e != OK)
		api_refuse_err(r, e);
}

void api_dls_reject(struct api_request *r)
{
	struct slice subject = SLICE_NULL, reason = SLICE_NULL, hex = SLICE_NULL;
	const struct js_param params[] = { { "subject", JS_TEXT, &subject }, { "reason", JS_TEXT, &reason },
		{ "data_hex", JS_TEXT, &hex } };
	struct buf header = { 0 }, payload = { 0 };
	struct station *s = api_station(r);
	json_t *root;
	if (!s || !api_may_change(r, s) || !api_body(r, params, COUNT_OF(params), &root)) return;
	report_header_encode(&header, js_json_get(root, "headers"));
	if (!subject_is_literal(subject) || !stream_config_overlaps(station_listed_config(s), subject))
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "subject is not a subject of the stream");
	else if (!(r->rights & RELAY_MAY_PUBLISH))
		api_refuse(r, JS_DEAD_LETTER_DENIED, "the subject of the message");
	else if (!hex_decode(&payload, hex))
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "data_hex must have two hexadecimal digits for each byte");
	else
		report_store(r, s,
			&(struct stream_publish) {
				.subject = subject, .header = buf_slice(&header), .payload = buf_slice(&payload) },
			reason);
	buf_deinit(&header);
	buf_deinit(&payload);
	json_decref(root);
}
