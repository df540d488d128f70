/* SPDX-License-Identifier: Apache-2.0 */
/* The two forms of the messages of a scan; scanned_msg.h states why. */
#include "thebes/scanned_msg.h"

#include "thebes/base/byte_reader.h"
#include "thebes/base/text.h"
#include "thebes/js_json.h"
#include "thebes/json_writer.h"

#define RECORDS_KEY "records" /* of a loaded answer */
enum { SCANNED_HEAD_BYTES = 36 };

void scanned_msg_print(struct buf *to, const struct scanned_msg *m)
{
	json_begin_object(to, NULL);
	json_put_text(to, "subject", m->subject);
	json_put_u64(to, "seq", m->seq);
	if (m->header.n) json_put_base64(to, "hdrs", m->header);
	if (m->payload.n) json_put_base64(to, "data", m->payload);
	json_put_u64(to, "size", m->size);
	json_put_time(to, "time", m->time_ns);
	json_end_object(to);
}

void scanned_msg_append(struct buf *to, const struct scanned_msg *m)
{
	uint8_t *head = buf_reserve(to, SCANNED_HEAD_BYTES + m->subject.n + m->header.n + m->payload.n);
	le64_put(head, m->seq);
	le64_put(head + 8, (uint64_t)m->time_ns);
	le64_put(head + 16, m->size);
	le32_put(head + 24, (uint32_t)m->subject.n);
	le32_put(head + 28, (uint32_t)m->header.n);
	le32_put(head + 32, (uint32_t)m->payload.n);
	to->n += SCANNED_HEAD_BYTES;

	buf_append_slice(to, m->subject);
	buf_append_slice(to, m->header);
	buf_append_slice(to, m->payload);
}

bool scanned_msg_take(struct slice *records, struct scanned_msg *m)
{
	struct byte_reader r = { .rest = *records };
	m->seq = byte_reader_le64(&r);
	m->time_ns = (int64_t)byte_reader_le64(&r);
	m->size = byte_reader_le64(&r);
	const uint32_t subject_n = byte_reader_le32(&r);
	const uint32_t header_n = byte_reader_le32(&r);
	const uint32_t payload_n = byte_reader_le32(&r);

	m->subject = byte_reader_take(&r, subject_n);
	m->header = byte_reader_take(&r, header_n);
	m->payload = byte_reader_take(&r, payload_n);
	*records = r.rest;
	return !r.has_failed && m->seq < INT64_MAX && m->size >= payload_n;
}

json_t *scan_answer_load(struct slice text)
{
	const ptrdiff_t end = slice_find(text, 0);
	if (end < 0) return js_json_load_reply(text);

	const struct slice records = slice_from(text, (size_t)end + 1);
	struct scanned_msg m;
	for (struct slice rest = records; rest.n;)
		if (!scanned_msg_take(&rest, &m)) return NULL;

	json_t *answer = js_json_load_reply(slice_first(text, (size_t)end));
	if (json_is_object(answer) && records.n)
		json_field_set(answer, RECORDS_KEY, json_stringn_nocheck((const char *)records.p, records.n));
	return answer;
}

json_t *scan_answer_records_new(json_t *answer)
{
	if (json_is_string(json_object_get(answer, RECORDS_KEY)))
		return json_incref(json_object_get(answer, RECORDS_KEY));

	const json_t *messages = json_object_get(answer, "messages");
	struct buf records = { 0 }, header = { 0 }, payload = { 0 };
	for (size_t i = 0; i < json_array_size(messages); i++) {
		const json_t *message = json_array_get(messages, i);
		buf_clear(&header);
		buf_clear(&payload);
		(void)base64_decode(&header, json_get_slice(message, "hdrs"));
		(void)base64_decode(&payload, json_get_slice(message, "data"));
		const struct scanned_msg m = { .seq = json_get_count(message, "seq"),
			.time_ns = json_get_time_ns(message, "time"),
			.size = u64_max(json_get_count(message, "size"), payload.n),
			.subject = json_get_slice(message, "subject"),
			.header = buf_slice(&header),
			.payload = buf_slice(&payload) };
		scanned_msg_append(&records, &m);
	}

	json_t *string = json_stringn_nocheck(buf_str(&records), records.n);
	buf_deinit(&records);
	buf_deinit(&header);
	buf_deinit(&payload);
	return string;
}
