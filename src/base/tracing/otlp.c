/* SPDX-License-Identifier: Apache-2.0 */
/* Prints spans. Ids are hexadecimal, and numbers of 64 bits are strings. Attributes follow OpenTelemetry's conventions
 * for messaging where these have one. */
#include "otlp.h"

#include "thebes/base/inbox_tokens.h"
#include "thebes/base/text.h"
#include "thebes/json_writer.h"

enum { OTLP_INTERNAL = 1, OTLP_SERVER = 2, OTLP_PRODUCER = 4, OTLP_STATUS_ERROR = 2 };
enum { ATTRIBUTE_BYTES_MAX = 512 };

static const struct {
	const char *name;
	unsigned otlp_kind;
} span_kinds[] = { [SPAN_PUBLISH] = { "publish", OTLP_SERVER },
	[SPAN_STORE] = { "store", OTLP_INTERNAL },
	[SPAN_DELIVER] = { "deliver", OTLP_PRODUCER },
	[SPAN_ACK] = { "ack", OTLP_INTERNAL } };

static void otlp_put_id(struct buf *b, const char *key, const uint8_t *id, size_t bytes)
{
	json_key(b, key);
	buf_append_byte(b, '"');
	hex_encode(b, slice_of(id, bytes));
	buf_append_byte(b, '"');
}

static void otlp_put_span_id(struct buf *b, const char *key, uint64_t id)
{
	uint8_t bytes[8];
	le64_put(bytes, id);
	otlp_put_id(b, key, bytes, sizeof bytes);
}

static void otlp_put_u64(struct buf *b, const char *key, uint64_t value)
{
	char digits[U64_TEXT_MAX];
	json_put_text(b, key, slice_of(digits, u64_text(digits, value)));
}

static void attribute_put(struct buf *b, const char *key, const char *type, struct slice value)
{
	if (value.n == 0) return;
	json_begin_object(b, NULL);
	json_put_str(b, "key", key);
	json_begin_object(b, "value");
	json_put_text(b, type, slice_first(value, ATTRIBUTE_BYTES_MAX));
	json_end_object(b);
	json_end_object(b);
}

static void attribute_put_text(struct buf *b, const char *key, struct slice value)
{
	attribute_put(b, key, "stringValue", value);
}

static void attribute_put_number(struct buf *b, const char *key, uint64_t value)
{
	char digits[U64_TEXT_MAX];
	if (value) attribute_put(b, key, "intValue", slice_of(digits, u64_text(digits, u64_min(value, INT64_MAX))));
}

void otlp_begin(struct buf *b, struct slice service_name, struct slice server_name)
{
	json_begin(b);
	json_begin_array(b, "resourceSpans");
	json_begin_object(b, NULL);
	json_begin_object(b, "resource");
	json_begin_array(b, "attributes");
	attribute_put_text(b, "service.name", service_name);
	attribute_put_text(b, "service.instance.id", server_name);
	attribute_put_text(b, "service.version", SLICE(THEBES_VERSION));
	json_end_array(b);
	json_end_object(b);
	json_begin_array(b, "scopeSpans");
	json_begin_object(b, NULL);
	json_begin_object(b, "scope");
	json_put_str(b, "name", "thebes");
	json_end_object(b);
	json_begin_array(b, "spans");
}

void otlp_end(struct buf *b)
{
	enum { OPEN_LISTS = 3 }; /* spans, scopeSpans, resourceSpans */
	for (unsigned i = 0; i < OPEN_LISTS; i++) {
		json_end_array(b);
		json_end_object(b);
	}
}

static void otlp_put_attributes(struct buf *b, const struct span *span)
{
	struct buf room = { 0 };
	json_begin_array(b, "attributes");
	attribute_put_text(b, "messaging.system", SLICE("thebes"));
	attribute_put_text(b, "messaging.operation.name", slice_of_str(span_kinds[span->kind].name));
	attribute_put_text(b, "messaging.destination.name", span->stream);
	attribute_put_text(b, "messaging.consumer.group.name", span->group);
	attribute_put_number(b, "messaging.message.body.size", span->payload_bytes);
	attribute_put_text(b, "thebes.account", span->account);
	attribute_put_text(b, "thebes.subject", inbox_tokens_hide(span->subject, &room));
	attribute_put_number(b, "thebes.sequence", span->seq);
	attribute_put_number(b, "thebes.deliveries", span->deliveries);
	attribute_put_text(b, "thebes.outcome", slice_of_str(span->outcome));
	json_end_array(b);
	buf_deinit(&room);
}

/* A span may begin by the clock of another node, so its end is raised to its start. */
void otlp_add_span(struct buf *b, const struct span *span)
{
	json_begin_object(b, NULL);
	otlp_put_id(b, "traceId", span->parent.trace_id, sizeof span->parent.trace_id);
	otlp_put_span_id(b, "spanId", span->id);
	otlp_put_span_id(b, "parentSpanId", span->parent.span_id);
	json_put_format(b, "name", "%s %.*s", span_kinds[span->kind].name, SLICE_FMT(span->stream));
	json_put_u64(b, "kind", span_kinds[span->kind].otlp_kind);
	otlp_put_u64(b, "startTimeUnixNano", (uint64_t)span->start_ns);
	otlp_put_u64(b, "endTimeUnixNano", u64_max((uint64_t)span->start_ns, (uint64_t)span->end_ns));
	otlp_put_attributes(b, span);
	if (span->error) {
		json_begin_object(b, "status");
		json_put_u64(b, "code", OTLP_STATUS_ERROR);
		json_put_str(b, "message", span->error);
		json_end_object(b);
	}
	json_end_object(b);
}
