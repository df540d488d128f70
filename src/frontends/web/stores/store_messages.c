/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and writes single messages of a store. A read is a direct get, as that of the NATS clients, whose permissions may
 * name single keys; if the user or the stream does not allow it, it is a request to the leader. */
#include "store.h"

#include "thebes/base/units.h"

/* ---- reads ---- */

static json_t *read_request(struct store *s)
{
	if (s->position == STORE_LAST) return json_pack("{s:s}", "last_by_subj", buf_str(&s->subject));
	return json_pack("{s:I,s:s}", "seq", (json_int_t)s->seq, "next_by_subj", buf_str(&s->subject));
}

static void read_answered_by_leader(struct web_call *c, json_t *answer, size_t tag)
{
	struct store *s = c->state;
	(void)tag;
	if (reply_is_error(answer, JS_NO_MESSAGE) ||
		(s->skips_denied && json_get_number(answer, "error.code") == 403)) {
		s->on_read(c, NULL);
		return;
	}
	if (store_fail_answer(s, answer)) return;
	struct buf header = { 0 }, payload = { 0 };
	(void)base64_decode(&header, slice_of_str(json_get_text(answer, "message.hdrs")));
	(void)base64_decode(&payload, slice_of_str(json_get_text(answer, "message.data")));
	struct store_msg m = { .seq = (uint64_t)json_get_number(answer, "message.seq"),
		.time_ns = json_get_time_ns(answer, "message.time"),
		.subject = slice_of_str(json_get_text(answer, "message.subject")),
		.header = buf_slice(&header),
		.payload = buf_slice(&payload) };
	s->on_read(c, &m);
	buf_deinit(&header);
	buf_deinit(&payload);
}

static void read_from_leader(struct store *s)
{
	web_api_try(s->call, read_answered_by_leader, 0, read_request(s), "STREAM.MSG.GET.%s", buf_str(&s->stream));
}

static void read_answered(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct store *s = CONTAINER_OF(q, struct store, request);
	if (result != OK) {
		web_fail_local(s->call, result, buf_slice(&s->subject));
		return;
	}
	if (answer->status == 404) {
		s->on_read(s->call, NULL);
		return;
	}
	struct store_msg m = { .subject = header_get(answer->header, SLICE("Nats-Subject")),
		.header = answer->header,
		.payload = answer->payload };
	if (!answer->status && slice_to_u64(header_get(answer->header, SLICE("Nats-Sequence")), &m.seq) == OK &&
		time_parse(header_get(answer->header, SLICE("Nats-Time-Stamp")), &m.time_ns) == OK) {
		s->on_read(s->call, &m);
		return;
	}
	s->lacks_direct_get = true; /* the leader has the message, or says why not */
	read_from_leader(s);
}

static enum err read_directly(struct store *s)
{
	struct buf subject = { 0 }, body = { 0 };
	buf_printf(&subject, "$JS.API.DIRECT.GET.%s", buf_str(&s->stream));
	if (s->position == STORE_LAST) {
		buf_printf(&subject, ".%s", buf_str(&s->subject));
	} else {
		json_begin(&body);
		json_put_u64(&body, "seq", s->seq);
		json_put_text(&body, "next_by_subj", buf_slice(&s->subject));
		json_end_object(&body);
	}
	s->request = (struct local_call) { .done = read_answered, .timeout_ns = WEB_TIMEOUT_NS };
	enum err e = local_request(&s->call->client, &s->request,
		&(struct local_msg) { .subject = buf_slice(&subject), .payload = buf_slice(&body) });
	buf_deinit(&subject);
	buf_deinit(&body);
	return e;
}

void store_read(struct store *s, enum store_position position, uint64_t seq, store_read_fn *then)
{
	ASSERT(!local_call_is_pending(&s->request));
	s->position = position;
	s->seq = seq;
	s->on_read = then;
	if (s->lacks_direct_get || read_directly(s) != OK) read_from_leader(s);
}

/* ---- writes ---- */

static void write_explained(struct web_call *c, json_t *info, size_t tag)
{
	struct store *s = c->state;
	(void)tag;
	if (reply_is_error(info, JS_STREAM_NOT_FOUND))
		(void)store_fail_answer(s, info);
	else
		web_fail(c, 503, "the %s %s takes no messages at the moment", store_noun(s->kind), buf_str(&s->name));
}

static uint64_t write_outcome(struct store *s, json_t *ack)
{
	if (store_fail_answer(s, ack)) return 0;
	long long seq = json_get_number(ack, "seq");
	if (seq > 0 && json_field_is(ack, "stream", buf_str(&s->stream))) return (uint64_t)seq;
	web_fail(s->call, 409, "the message for the %s %s was answered by something else that listens on its subject",
		store_noun(s->kind), buf_str(&s->name));
	return 0;
}

uint64_t store_written_seq(struct store *s, enum err result, const struct local_msg *answer)
{
	if (result != OK || answer->status) {
		web_fail_local(s->call, result != OK ? result : ERR_NOT_FOUND, buf_slice(&s->subject));
		return 0;
	}
	json_t *ack = js_json_load_reply(answer->payload);
	uint64_t seq = write_outcome(s, ack);
	json_decref(ack);
	return seq;
}

static void write_answered(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct store *s = CONTAINER_OF(q, struct store, request);
	if (result != OK) {
		web_fail_local(s->call, result, buf_slice(&s->subject));
		return;
	}
	if (answer->status) {
		web_api_try(s->call, write_explained, 0, NULL, "STREAM.INFO.%s", buf_str(&s->stream));
		return;
	}
	json_t *ack = js_json_load_reply(answer->payload);
	bool is_unexpected = reply_is_error(ack, JS_LAST_SEQUENCE_WRONG);
	uint64_t seq = is_unexpected ? 0 : write_outcome(s, ack);
	json_decref(ack);
	if (seq || is_unexpected) s->on_written(s->call, seq);
}

void store_write(
	struct store *s, struct buf *header, struct slice payload, uint64_t expected_seq, store_written_fn *then)
{
	ASSERT(!local_call_is_pending(&s->request));
	if (expected_seq != STORE_ANY_SEQ) {
		struct buf number = { 0 };
		buf_append_u64(&number, expected_seq);
		if (header->n == 0) header_start(header, 0, NULL);
		(void)header_append(header, SLICE("Nats-Expected-Last-Subject-Sequence"), buf_slice(&number));
		buf_deinit(&number);
	}
	s->on_written = then;
	s->request = (struct local_call) { .done = write_answered, .timeout_ns = WEB_TIMEOUT_NS };
	struct local_msg m = { .subject = buf_slice(&s->subject), .header = buf_slice(header), .payload = payload };
	enum err e = m.header.n + m.payload.n > web_payload_bytes_max(s->call)
			     ? ERR_TOO_LARGE
			     : local_request(&s->call->client, &s->request, &m);
	if (e != OK) web_fail_local(s->call, e, m.subject);
}
