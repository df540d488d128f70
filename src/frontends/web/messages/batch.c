/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the body of a batch. */
#include "messages/batch.h"

#include "thebes/own_headers.h"
#include "thebes/priorities.h"
#include "thebes/station_messages.h"
#include "thebes/stream/schedules.h"
#include "thebes/wire.h"

enum { DEPTH_MAX = 128 };

void web_batch_deinit(struct web_batch *b)
{
	buf_deinit(&b->bytes);
	array_deinit(b);
	*b = (struct web_batch) { 0 };
}

struct batch_span web_batch_keep(struct web_batch *b, struct slice bytes)
{
	struct batch_span span = { b->bytes.n, bytes.n };
	buf_append_slice(&b->bytes, bytes);
	return span;
}

void web_batch_add(struct web_batch *b, const struct batch_item *item) { array_push(b, *item); }

bool message_header_add(struct buf *block, struct slice name, struct slice value)
{
	for (size_t i = 0; i < value.n; i++)
		if (value.p[i] < ' ' && value.p[i] != '\t') return false;
	const struct slice normal = header_name_normal(name);
	return (!slice_eq(normal, SLICE(KEY_HEADER)) || message_key_is_valid(value)) &&
	       header_append(block, name, value);
}

const char *message_timing_problem(struct slice block)
{
	int64_t at_ns;
	const bool has_timing =
		header_get(block, SLICE(DELAY_HEADER)).p || header_get(block, SLICE(DELIVER_AT_HEADER)).p;
	if (!has_timing || delay_parse(block, 0, &at_ns)) return NULL;
	return "give either a delay such as 90s or 2d, or a time such as 2030-01-31T08:00:00Z";
}

/* ---- JSON ---- */

struct parser {
	struct web_batch *batch; /* borrowed */
	struct buf *problem;     /* borrowed; empty after a syntax error */
	struct slice rest;
	unsigned depth;
	bool has_messages, has_too_many;
	struct buf name, text; /* the last key and the last string */
	/* of the current message */
	struct batch_item item;
	struct buf header;
	bool has_payload, is_base64, has_timing;
};
typedef bool parser_fn(struct parser *p);

static uint8_t parser_peek(struct parser *p)
{
	size_t n = 0;
	while (n < p->rest.n && p->rest.p[n] <= ' ' && slice_find(SLICE(" \n\r\t"), p->rest.p[n]) >= 0) n++;
	p->rest = slice_from(p->rest, n);
	return p->rest.n ? p->rest.p[0] : 0;
}

static bool parser_accept(struct parser *p, uint8_t c)
{
	if (parser_peek(p) != c) return false;
	p->rest = slice_from(p->rest, 1);
	return true;
}

static bool parser_word(struct parser *p, struct slice word)
{
	if (!slice_has_prefix(p->rest, word)) return false;
	p->rest = slice_from(p->rest, word.n);
	return true;
}

static struct slice parser_digits(struct parser *p)
{
	size_t n = 0;
	while (n < p->rest.n && p->rest.p[n] >= '0' && p->rest.p[n] <= '9') n++;
	struct slice digits = slice_first(p->rest, n);
	p->rest = slice_from(p->rest, n);
	return digits;
}

static bool parser_string(struct parser *p, struct buf *to)
{
	buf_clear(to);
	return parser_peek(p) == '"' && json_string_parse(&p->rest, to);
}

/* Calls `each` at every value of the array or object that begins with `open`. A key is in p->name. */
static bool parser_items(struct parser *p, uint8_t open, parser_fn *each)
{
	uint8_t close = open == '[' ? ']' : '}';
	if (!parser_accept(p, open)) return false;
	if (parser_accept(p, close)) return true;
	do {
		if (open == '{' && !(parser_string(p, &p->name) && parser_accept(p, ':'))) return false;
		if (!each(p)) return false;
	} while (parser_accept(p, ','));
	return parser_accept(p, close);
}

static bool parser_skip_number(struct parser *p)
{
	(void)parser_word(p, SLICE("-"));
	if (!parser_word(p, SLICE("0")) && parser_digits(p).n == 0) return false;
	if (parser_word(p, SLICE(".")) && parser_digits(p).n == 0) return false;
	if (!parser_word(p, SLICE("e")) && !parser_word(p, SLICE("E"))) return true;
	if (!parser_word(p, SLICE("+"))) (void)parser_word(p, SLICE("-"));
	return parser_digits(p).n > 0;
}

static bool parser_skip(struct parser *p)
{
	uint8_t first = parser_peek(p);
	if (first == '"') return parser_string(p, &p->text);
	if (first != '{' && first != '[')
		return parser_word(p, SLICE("true")) || parser_word(p, SLICE("false")) ||
		       parser_word(p, SLICE("null")) || parser_skip_number(p);
	if (++p->depth > DEPTH_MAX) buf_printf(p->problem, "a message is nested more than %d levels deep", DEPTH_MAX);
	bool is_good = p->depth <= DEPTH_MAX && parser_items(p, first, parser_skip);
	p->depth--;
	return is_good;
}

/* ---- messages ---- */

/* Reports a problem of the member p->name. */
static bool parser_fail(struct parser *p, const char *problem)
{
	buf_printf(p->problem, "message %zu: \"%.*s\" %s", p->batch->count + 1,
		SLICE_FMT(slice_first(buf_slice(&p->name), 100)), problem);
	return false;
}

static bool parser_add(struct parser *p, const struct batch_item *item)
{
	p->has_too_many = p->batch->count == WEB_BATCH_MSGS_MAX;
	if (p->has_too_many)
		buf_printf(p->problem, "a batch has at most %d messages", WEB_BATCH_MSGS_MAX);
	else
		web_batch_add(p->batch, item);
	return !p->has_too_many;
}

static bool parser_text(struct parser *p)
{
	return parser_peek(p) == '"' ? parser_string(p, &p->text) : parser_fail(p, "must be a string");
}

/* The name of a header is repeated for each of its values, so a small body could make a large block. */
static bool parser_header_as(struct parser *p, struct slice name)
{
	if (!parser_text(p)) return false;
	if (!message_header_add(&p->header, name, buf_slice(&p->text)))
		return parser_fail(p, "has a character that a header cannot have there");
	return p->batch->bytes.n + p->header.n <= 4 * WEB_BATCH_BYTES_MAX || parser_fail(p, "has too many values");
}

static bool parser_header_value(struct parser *p) { return parser_header_as(p, buf_slice(&p->name)); }

static bool parser_header(struct parser *p)
{
	return parser_peek(p) == '[' ? parser_items(p, '[', parser_header_value) : parser_header_value(p);
}

static bool parser_span(struct parser *p, struct batch_span *span)
{
	if (parser_peek(p) != '"') return parser_fail(p, "must be a string");
	span->at = p->batch->bytes.n;
	bool is_good = json_string_parse(&p->rest, &p->batch->bytes);
	span->n = p->batch->bytes.n - span->at;
	return is_good;
}

static bool parser_encoding(struct parser *p)
{
	if (!parser_text(p)) return false;
	p->is_base64 = slice_eq(buf_slice(&p->text), SLICE("base64"));
	return p->is_base64 || slice_eq(buf_slice(&p->text), SLICE("utf8")) || parser_fail(p, "must be utf8 or base64");
}

static bool parser_partition(struct parser *p)
{
	return (parser_peek(p) != '0' && slice_to_u64(parser_digits(p), &p->item.partition) == OK) ||
	       parser_fail(p, "must be a whole number from 1");
}

static bool parser_priority(struct parser *p)
{
	const bool is_text = parser_peek(p) == '"';
	if (is_text && !parser_text(p)) return false;
	const struct slice level = is_text ? buf_slice(&p->text) : parser_digits(p);
	p->batch->needs_priorities = true;
	const bool is_valid = level.n == 1 && level.p[0] >= '1' && level.p[0] <= '0' + PRIORITY_LAST;
	return is_valid ? header_append(&p->header, SLICE(PRIORITY_HEADER), level)
			: parser_fail(p, "must be " PRIORITY_FORM);
}

static bool parser_message_member(struct parser *p)
{
	struct slice name = buf_slice(&p->name);
	if (slice_eq(name, SLICE("payload")) || slice_eq(name, SLICE("data"))) {
		p->has_payload = true;
		return parser_span(p, &p->item.payload);
	}
	if (slice_eq(name, SLICE("id"))) return parser_header_as(p, SLICE("Nats-Msg-Id"));
	if (slice_eq(name, SLICE("priority"))) return parser_priority(p);
	for (const struct own_header *h = own_headers; h->name; h++) {
		if (!h->field || !slice_eq_str(name, h->field)) continue;
		p->has_timing |= h->is_timing;
		return parser_header_as(p, slice_of_str(h->name));
	}
	if (slice_eq(name, SLICE("encoding"))) return parser_encoding(p);
	if (slice_eq(name, SLICE("subject"))) return parser_span(p, &p->item.subject);
	if (slice_eq(name, SLICE("partition"))) return parser_partition(p);
	if (!slice_eq(name, SLICE("headers"))) return parser_fail(p, "is not a member of a message");
	return parser_peek(p) == '{' ? parser_items(p, '{', parser_header) : parser_fail(p, "must be an object");
}

static bool parser_message(struct parser *p)
{
	p->item = (struct batch_item) { 0 };
	p->has_payload = p->is_base64 = p->has_timing = false;
	buf_clear(&p->header);
	if (!parser_items(p, '{', parser_message_member)) return false;
	buf_clear(&p->text);
	if (!p->has_payload || (p->is_base64 && !base64_decode(&p->text, web_batch_slice(p->batch, p->item.payload)))) {
		buf_printf(p->problem, "message %zu: \"payload\" is %s", p->batch->count + 1,
			p->has_payload ? "not base64" : "missing");
		return false;
	}
	const char *problem = p->has_timing ? message_timing_problem(buf_slice(&p->header)) : NULL;
	if (problem) {
		buf_printf(p->problem, "message %zu: %s", p->batch->count + 1, problem);
		return false;
	}
	if (p->is_base64) p->item.payload = web_batch_keep(p->batch, buf_slice(&p->text));
	p->item.header = web_batch_keep(p->batch, buf_slice(&p->header));
	return parser_add(p, &p->item);
}

static bool parser_body_member(struct parser *p)
{
	p->has_messages = slice_eq(buf_slice(&p->name), SLICE("messages"));
	if (!p->has_messages)
		buf_printf(p->problem, "\"%.*s\" is not a member of a batch",
			SLICE_FMT(slice_first(buf_slice(&p->name), 100)));
	return p->has_messages && parser_items(p, '[', parser_message);
}

static bool parser_object(struct parser *p)
{
	if (parser_peek(p) != '{') return false;
	struct slice text = p->rest;
	if (!parser_skip(p)) return false;
	return parser_add(
		p, &(struct batch_item) { .payload = web_batch_keep(p->batch, slice_first(text, text.n - p->rest.n)) });
}

static bool parser_lines(struct parser *p)
{
	while (p->rest.n > 0) {
		ptrdiff_t end = p->rest.p[0] == '\n' ? 0 : slice_find(p->rest, '\n');
		struct slice line = slice_first(p->rest, end < 0 ? p->rest.n : (size_t)end);
		p->rest = slice_from(p->rest, line.n + 1);
		if (line.n && line.p[line.n - 1] == '\r') line.n--;
		if (line.n && !parser_add(p, &(struct batch_item) { .payload = web_batch_keep(p->batch, line) }))
			return false;
	}
	return true;
}

enum err web_batch_parse(struct web_batch *b, enum batch_format format, struct slice body, struct buf *problem)
{
	struct parser p = { .batch = b, .problem = problem, .rest = body };
	(void)buf_reserve(&b->bytes, body.n);
	bool is_good = format == BATCH_LINES     ? parser_lines(&p)
		       : format == BATCH_OBJECTS ? parser_items(&p, '[', parser_object)
						 : parser_items(&p, '{', parser_body_member) && p.has_messages;
	(void)parser_peek(&p);
	buf_deinit(&p.name);
	buf_deinit(&p.text);
	buf_deinit(&p.header);
	if (is_good && p.rest.n == 0) return OK;
	if (problem->n == 0)
		buf_printf(problem, "the body must be JSON of the form %s; it differs after %zu bytes",
			format == BATCH_OBJECTS ? "[{...}, ...]" : "{\"messages\": [{\"payload\": \"...\"}, ...]}",
			body.n - p.rest.n);
	return p.has_too_many ? ERR_TOO_LARGE : ERR_PARSE;
}
