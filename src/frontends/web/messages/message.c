/* SPDX-License-Identifier: Apache-2.0 */
/* Prints messages, and makes the headers of a new one. */
#include "messages/message.h"

#include "headers.h"
#include "messages/batch.h"
#include "thebes/station_messages.h"

/* ---- payloads ---- */

void web_payload_print(struct buf *to, struct slice payload, size_t bytes_max)
{
	json_put_payload(to, payload, payload.n, bytes_max);
}

/* ---- headers ---- */

static void header_print_as(struct buf *to, const char *member, struct slice block, struct slice name)
{
	struct slice value = block.n ? header_get(block, name) : SLICE_NULL;
	if (value.p) json_put_text(to, member, value);
}

void web_headers_print(struct buf *to, struct slice block)
{
	json_put_headers(to, block);
	header_print_as(to, "id", block, SLICE("Nats-Msg-Id"));
	header_print_as(to, "key", block, SLICE(KEY_HEADER));
}

/* ---- stored messages ---- */

void web_message_read(struct web_message *m, json_t *stored)
{
	m->seq = (uint64_t)json_get_number(stored, "seq");
	m->time_ns = json_get_time_ns(stored, "time");
	buf_append_str(&m->subject, json_get_text(stored, "subject"));
	(void)base64_decode(&m->header, slice_of_str(json_get_text(stored, "hdrs")));
	(void)base64_decode(&m->payload, slice_of_str(json_get_text(stored, "data")));
	m->size = u64_max((uint64_t)json_get_number(stored, "size"), m->payload.n);
}

void web_message_copy(struct web_message *m, const struct scanned_msg *scanned)
{
	m->seq = scanned->seq;
	m->time_ns = scanned->time_ns;
	m->size = scanned->size;
	buf_append_slice(&m->subject, scanned->subject);
	buf_append_slice(&m->header, scanned->header);
	buf_append_slice(&m->payload, scanned->payload);
}

void web_message_print(struct buf *to, const struct web_message *m, size_t payload_bytes_max)
{
	json_put_u64(to, "partition", m->partition);
	json_put_u64(to, "seq", m->seq);
	json_put_time(to, "time", m->time_ns);
	json_put_text(to, "subject", buf_slice(&m->subject));
	web_headers_print(to, buf_slice(&m->header));
	json_put_payload(to, buf_slice(&m->payload), m->size, payload_bytes_max);
}

void web_message_deinit(struct web_message *m)
{
	buf_deinit(&m->subject);
	buf_deinit(&m->header);
	buf_deinit(&m->payload);
	buf_deinit(&m->place);
}

void web_messages_deinit(struct web_messages *all)
{
	for (size_t i = 0; i < all->count; i++) web_message_deinit(&all->items[i]);
	array_deinit(all);
}

/* ---- new messages ---- */

bool request_header_next(struct slice *lines, struct slice *name, struct slice *value)
{
	if (lines->n == 0) return false;
	struct slice line = http_split(lines, '\n');
	*name = http_split(&line, ':');
	*value = text_without_blanks(http_split(&line, '\r'));
	return true;
}

static bool request_header_add(struct web_call *c, struct buf *block, struct slice name, struct slice value)
{
	if (message_header_add(block, name, value)) return true;
	web_fail(c, 400, "the message cannot have the header \"%.*s\" with this value", SLICE_FMT(utf8_cut(name, 100)));
	return false;
}

bool message_headers_of_request(struct web_call *c, struct buf *block)
{
	const struct slice prefix = SLICE("Thebes-Header-"), traced[] = { SLICE("traceparent"), SLICE("tracestate") };
	struct slice name, value;
	const char *text;
	for (size_t i = 0; (text = web_text_at(c, "header", i)) != NULL; i++) {
		const char *colon = strchr(text, ':');
		if (!colon) {
			web_fail(c, 400, "the parameter header must be NAME:VALUE");
			return false;
		}
		value = slice_of_str(colon + 1 + strspn(colon + 1, " "));
		if (!request_header_add(c, block, slice_of(text, (size_t)(colon - text)), value)) return false;
	}
	for (struct slice lines = http_header_lines(c->exchange); request_header_next(&lines, &name, &value);) {
		bool is_named = slice_eq_nocase(slice_first(name, prefix.n), prefix);
		if (is_named && !request_header_add(c, block, slice_from(name, prefix.n), value)) return false;
		for (size_t i = 0; i < COUNT_OF(traced); i++)
			if (slice_eq_nocase(name, traced[i]) && !request_header_add(c, block, traced[i], value))
				return false;
	}
	return true;
}

bool message_fits(struct web_call *c, size_t bytes)
{
	if (bytes <= web_payload_bytes_max(c)) return true;
	web_fail(c, 413, "a message has %zu bytes with its headers; the limit is %zu (max_payload)", bytes,
		web_payload_bytes_max(c));
	return false;
}

bool message_check_trace(struct web_call *c, struct slice header)
{
	if (header.n == 0 || !header_get_in_any_case(header, SLICE("Nats-Trace-Only")).p) return true;
	web_fail(c, 400, "nothing was sent: Nats-Trace-Only needs a NATS client, such as `nats trace`");
	return false;
}
