/* SPDX-License-Identifier: Apache-2.0 */
/* The requests, answers and deliveries between a feed and its origin. */
#include "protocol.h"

#include "thebes/auth_delegation.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/origins.h"
#include "thebes/wire.h"

#define INACTIVE_NS SECONDS(10) /* the origin removes a consumer without acks after that */

/* ---- the consumer ---- */

void source_api_subject_print(struct buf *b, const struct stream_source *source, const char *request)
{
	buf_printf(b, "%s.%s.%s", source->api_prefix ? source->api_prefix : "$JS.API", request, source->name);
}

/* Returns NULL if there is none, or several. */
static const char *source_single_filter(const struct stream_source *source)
{
	return source->transform_count == 1 ? source->transforms[0].src : source->filter;
}

bool source_is_denied_to(const struct auth_session *session, const struct stream_source *source)
{
	const struct auth_origin origin = { .api = slice_of_str(source->api_prefix),
		.stream = slice_of_str(source->name),
		.filter = slice_of_str(source_single_filter(source)),
		.consumer = slice_of_str(source->consumer) };
	return auth_denies_origin(session, &origin);
}

static void request_print_start(struct buf *body, const struct source_request *q)
{
	const char *policy = q->start_time_ns ? "by_start_time" : "all";
	json_put_str(body, "deliver_policy", q->start_seq ? "by_start_sequence" : policy);
	if (q->start_seq) {
		json_put_u64(body, "opt_start_seq", q->start_seq);
	} else if (q->start_time_ns) {
		json_key(body, "opt_start_time");
		js_json_time_print(body, q->start_time_ns);
	}
}

void source_request_print(
	struct buf *subject, struct buf *body, const struct stream_source *source, const struct source_request *q)
{
	if (source->has_consumer) {
		source_api_subject_print(subject, source, "CONSUMER.RESET");
		buf_printf(subject, ".%s", source->consumer);
		return;
	}
	/* Exports and permissions can enforce a single filter, because it is part of the subject. */
	const char *filter = source_single_filter(source);
	source_api_subject_print(subject, source, "CONSUMER.CREATE");
	if (filter) buf_printf(subject, ".%.*s.%s", SLICE_FMT(q->consumer), filter);
	json_begin(body);
	json_put_str(body, "stream_name", source->name);
	json_begin_object(body, "config");
	json_put_text(body, "name", q->consumer);
	json_put_text(body, "deliver_subject", q->deliver_subject);
	request_print_start(body, q);
	if (filter) json_put_str(body, "filter_subject", filter);
	if (source->transform_count > 1) {
		json_begin_array(body, "filter_subjects");
		for (size_t i = 0; i < source->transform_count; i++)
			json_put_str(body, NULL, source->transforms[i].src);
		json_end_array(body);
	}
	json_put_str(body, "ack_policy", "none");
	json_put_u64(body, "max_deliver", 1);
	json_put_u64(body, "idle_heartbeat", SOURCE_HEARTBEAT_NS);
	if (q->limits.has_ack_limit) json_put_i64(body, "max_ack_pending", -1);
	if (!q->limits.has_idle_limit) json_put_u64(body, "inactive_threshold", INACTIVE_NS + q->answer_delay_ns);
	json_put_bool(body, "flow_control", true);
	json_put_bool(body, "direct", true);
	if (q->is_sourcing) json_put_bool(body, "sourcing", true);
	json_end_object(body);
	json_end_object(body);
}

static bool answer_parse_error(const json_t *error, struct source_answer *out)
{
	uint64_t code;
	if (!js_json_u64(json_object_get(error, "err_code"), &code) || code == 0 || code > UINT16_MAX) return false;
	out->error_code = (unsigned)code;
	struct slice text = slice_first(json_get_slice(error, "description"), sizeof out->error.text - 1);
	if (text.n) memcpy(out->error.text, text.p, text.n);
	for (int id = JS_ERROR_COUNT - 1; id > JS_OK; id--)
		if (js_error_code((enum js_error_id)id) == code) out->error.id = (enum js_error_id)id;
	return true;
}

static bool answer_parse_consumer(
	const json_t *root, struct slice header, struct slice deliver_subject, struct source_answer *out)
{
	const json_t *config = json_object_get(root, "config");
	struct slice name = json_get_slice(root, "name"), identity = header_get(header, SLICE(SOURCE_IDENTITY_KEY));
	uint64_t delivered;
	if (name.n == 0 || name.n > SOURCE_CONSUMER_BYTES_MAX ||
		!js_json_u64(json_object_get(json_object_get(root, "delivered"), "stream_seq"), &delivered) ||
		delivered > ORIGIN_SEQ_MAX || !js_json_u64(json_object_get(root, "num_pending"), &out->pending))
		return false;
	memcpy(out->consumer, name.p, name.n);
	out->start_seq = delivered + 1;
	out->is_unused =
		epochs_parse(header_get(header, SLICE(SOURCE_EPOCHS_KEY)), &out->epochs) && out->epochs.count == 0;
	out->identity = identity.n ? hash_bytes(identity.p, identity.n, 0) | 1 : 0;
	out->has_acks = slice_eq(json_get_slice(config, "ack_policy"), SLICE("flow_control"));
	out->is_sourcing = json_is_true(json_object_get(config, "sourcing"));
	out->is_for_request = slice_eq(json_get_slice(config, "deliver_subject"), deliver_subject);
	return true;
}

bool source_answer_parse(
	struct slice header, struct slice payload, struct slice deliver_subject, struct source_answer *out)
{
	*out = (struct source_answer) { 0 };
	json_t *root = js_json_load(payload, &(struct js_error) { 0 });
	const json_t *error = json_object_get(root, "error");
	bool is_answer =
		error ? answer_parse_error(error, out) : answer_parse_consumer(root, header, deliver_subject, out);
	json_decref(root);
	return is_answer;
}

/* ---- deliveries ---- */

/* $JS.ACK.[domain.account.]stream.consumer.deliveries.seq.consumer_seq.time.pending[.more] */
bool source_delivery_parse(struct slice reply, struct source_delivery *out)
{
	enum { SHORT_TOKENS = 7, LONG_TOKENS = 9 };
	const struct slice prefix = SLICE("$JS.ACK.");
	struct slice tokens[LONG_TOKENS];
	size_t count = 0;
	uint64_t time;
	if (!slice_has_prefix(reply, prefix)) return false;
	for (size_t at = prefix.n, from = at; at <= reply.n && count < LONG_TOKENS; at++) {
		if (at < reply.n && reply.p[at] != '.') continue;
		tokens[count++] = slice_of(reply.p + from, at - from);
		from = at + 1;
	}
	if (count != SHORT_TOKENS && count != LONG_TOKENS) return false;
	const struct slice *t = tokens + count - SHORT_TOKENS;
	out->consumer = t[1];
	if (slice_to_u64(t[3], &out->seq) != OK || slice_to_u64(t[4], &out->consumer_seq) != OK ||
		slice_to_u64(t[5], &time) != OK || slice_to_u64(t[6], &out->pending) != OK)
		return false;
	out->time_ns = (int64_t)u64_min(time, ORIGIN_TIME_MAX_NS);
	return out->seq > 0 && out->seq <= ORIGIN_SEQ_MAX;
}

/* ---- headers ---- */

static bool header_line_is_dropped(struct slice line, bool is_marked)
{
	return slice_has_prefix(line, SLICE("Nats-Expected-")) || slice_has_prefix(line, SLICE("Nats-Batch-")) ||
	       (is_marked && slice_has_prefix(line, SLICE("Nats-Stream-Source:")));
}

void source_header_print(struct buf *b, struct slice header, struct slice mark)
{
	const struct slice first_line = SLICE("NATS/1.0\r\n");
	size_t start = b->n;
	bool has_dropped = false;
	for (struct slice rest = header; rest.n;) {
		ptrdiff_t end = slice_find(rest, '\n');
		struct slice line = slice_first(rest, (size_t)(end + 1));
		if (line.n <= 2) break; /* the empty line, or a malformed end */
		rest = slice_from(rest, line.n);
		if (header_line_is_dropped(line, mark.n > 0))
			has_dropped = true;
		else
			buf_append_slice(b, line);
	}
	if (mark.n) {
		if (b->n == start) buf_append_slice(b, first_line);
		buf_append_str(b, "Nats-Stream-Source: ");
		buf_append_slice(b, mark);
		buf_append_str(b, "\r\n\r\n");
	} else if (has_dropped && b->n - start > first_line.n) {
		buf_append_str(b, "\r\n");
	} else {
		b->n = start;
		if (!has_dropped) buf_append_slice(b, header);
	}
}

bool source_mark_parse(struct slice mark, struct slice *label, uint64_t *seq, struct slice *filters)
{
	struct slice fields[4];
	for (size_t i = 0; i < COUNT_OF(fields); i++) {
		ptrdiff_t space = slice_find(mark, ' ');
		fields[i] = space < 0 ? mark : slice_first(mark, (size_t)space);
		if (fields[i].n == 0) return false;
		mark = slice_from(mark, fields[i].n + 1);
	}
	*label = fields[0];
	*filters = slice_of(fields[2].p, fields[2].n + 1 + fields[3].n);
	return slice_to_u64(fields[1], seq) == OK && *seq <= ORIGIN_SEQ_MAX;
}
