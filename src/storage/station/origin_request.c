/* SPDX-License-Identifier: Apache-2.0 */
/* The formats of a request about an origin and of its answer. */
#include "origin_request.h"

#include <jansson.h>
#include <stdio.h>

#include "thebes/js_json.h"
#include "thebes/wire.h"

enum { REQUEST_HEAD_BYTES = 40, OUTPUT_HEAD_BYTES = 12, OUTPUT_PLACE_BYTES = 16 };

/* Consumers receive the header as it is stored, in front of the payload. */
static bool output_header_is_whole(struct slice header)
{
	return header.n == 0 || (slice_has_prefix(header, SLICE("NATS/1.0")) &&
					slice_eq(slice_from(header, header.n - 4), SLICE("\r\n\r\n")));
}

/* A copy has the subject and the header that another stream has stored, whatever they are. */
static const char *copies_problem(const struct origin_request *request)
{
	bool is_mirror = request->mode == ORIGIN_MIRRORS;
	uint64_t seq = 0;
	if (is_mirror && request->to.position > ORIGIN_SEQ_MAX) return "the sequence is too high";
	for (size_t i = 0; i < request->output_count; i++) {
		const struct origin_output *o = &request->outputs[i];
		if (o->subject.n == 0 || o->subject.n > SUBJECT_BYTES_MAX) return "an output has an invalid subject";
		if (is_mirror && (o->seq <= seq || o->seq > request->to.position)) return "the sequences must rise";
		if (is_mirror && (o->time_ns < 0 || o->time_ns > ORIGIN_TIME_MAX_NS))
			return "an output has an invalid time";
		seq = o->seq;
	}
	return NULL;
}

const char *origin_request_problem(const struct origin_request *request)
{
	bool is_write = request->op == ORIGIN_WRITE;
	if (request->origin.name.n == 0 || request->origin.name.n > ORIGIN_NAME_BYTES_MAX)
		return "the name of the origin is empty or too long";
	if (request->op != ORIGIN_READ && request->to.generation == 0) return "generations begin at 1";
	bool may_stay = request->mode != ORIGIN_PUBLISHES && request->output_count == 0;
	bool may_fall = may_stay && request->mode == ORIGIN_COPIES && request->note.epochs.count;
	if (is_write && request->to.position <= request->predecessor && !may_fall &&
		!(may_stay && request->to.position == request->predecessor))
		return "the position must rise";
	if (request->output_count > (is_write ? ORIGIN_OUTPUTS_MAX : 0)) return "there are too many outputs";
	if (request->has_lineage && request->mode != ORIGIN_PUBLISHES) return "a copy has no lineage";
	if (request->mode != ORIGIN_PUBLISHES) return copies_problem(request);
	for (size_t i = 0; i < request->output_count; i++) {
		struct slice subject = request->outputs[i].subject;
		if (subject.n > SUBJECT_BYTES_MAX || !subject_is_valid(subject) || !subject_is_literal(subject))
			return "an output has an invalid subject, or one with wildcards";
		if (!output_header_is_whole(request->outputs[i].header)) return "an output has an invalid header";
	}
	return NULL;
}

uint64_t origin_request_bytes(const struct origin_request *request)
{
	uint64_t bytes = 0;
	for (size_t i = 0; i < request->output_count; i++)
		bytes += request->outputs[i].subject.n + request->outputs[i].header.n + request->outputs[i].payload.n;
	return bytes;
}

static bool request_has_resent_times(const struct origin_request *request)
{
	for (size_t i = 0; request->has_lineage && i < request->output_count; i++)
		if (request->outputs[i].time_ns) return true;
	return false;
}

void origin_request_encode(struct buf *b, const struct origin_request *request)
{
	const bool has_times = request_has_resent_times(request);
	const uint8_t head[8] = { (uint8_t)request->op, (uint8_t)request->origin.name.n, (uint8_t)request->output_count,
		(uint8_t)request->mode, request->has_lineage, request->note.epochs.count > 0, has_times };
	buf_append(b, head, sizeof head);
	buf_append_le64(b, request->origin.source);
	buf_append_le64(b, request->to.generation);
	buf_append_le64(b, request->to.position);
	buf_append_le64(b, request->predecessor);
	buf_append_slice(b, request->origin.name);
	for (size_t i = 0; request->mode != ORIGIN_PUBLISHES && i < ORIGIN_NOTE_WORDS; i++)
		buf_append_le64(b, request->note.words[i]);
	if (request->note.epochs.count) epochs_encode(b, &request->note.epochs);
	for (size_t i = 0; i < request->output_count; i++) {
		const struct origin_output *o = &request->outputs[i];
		const struct slice parts[] = { o->subject, o->header, o->payload };
		if (request->mode == ORIGIN_MIRRORS || has_times) {
			buf_append_le64(b, o->seq);
			buf_append_le64(b, (uint64_t)o->time_ns);
		} else if (request->has_lineage) {
			buf_append_le64(b, o->seq);
		}
		for (size_t k = 0; k < COUNT_OF(parts); k++) buf_append_le32(b, (uint32_t)parts[k].n);
		for (size_t k = 0; k < COUNT_OF(parts); k++) buf_append_slice(b, parts[k]);
	}
}

static bool origin_bytes_take(struct slice *in, size_t n, struct slice *out)
{
	*out = slice_first(*in, n);
	*in = slice_from(*in, n);
	return out->n == n;
}

static bool origin_output_decode(
	struct slice *in, const struct origin_request *r, bool has_times, struct origin_output *o)
{
	struct slice head;
	*o = (struct origin_output) { 0 };
	if (r->mode == ORIGIN_MIRRORS || has_times) {
		if (!origin_bytes_take(in, OUTPUT_PLACE_BYTES, &head)) return false;
		o->seq = le64_get(head.p);
		o->time_ns = (int64_t)le64_get(head.p + 8);
	} else if (r->has_lineage) {
		if (!origin_bytes_take(in, sizeof o->seq, &head)) return false;
		o->seq = le64_get(head.p);
	}
	return origin_bytes_take(in, OUTPUT_HEAD_BYTES, &head) &&
	       origin_bytes_take(in, le32_get(head.p), &o->subject) &&
	       origin_bytes_take(in, le32_get(head.p + 4), &o->header) &&
	       origin_bytes_take(in, le32_get(head.p + 8), &o->payload);
}

bool origin_request_decode(struct slice in, struct origin_decoded *out)
{
	struct slice head;
	struct origin_request *r = &out->request;
	if (!origin_bytes_take(&in, REQUEST_HEAD_BYTES, &head)) return false;
	if (head.p[0] > ORIGIN_FORGET || head.p[2] > ORIGIN_OUTPUTS_MAX || head.p[3] > ORIGIN_MIRRORS ||
		head.p[4] > 1 || head.p[5] > 1 || head.p[6] > head.p[4] || head.p[7])
		return false;
	const bool has_epochs = head.p[5], has_times = head.p[6];
	*r = (struct origin_request) { .op = (enum origin_op)head.p[0],
		.origin.source = le64_get(head.p + 8),
		.to = { le64_get(head.p + 16), le64_get(head.p + 24) },
		.predecessor = le64_get(head.p + 32),
		.outputs = out->outputs,
		.output_count = head.p[2],
		.mode = (enum origin_mode)head.p[3],
		.has_lineage = head.p[4] };
	if (!origin_bytes_take(&in, head.p[1], &r->origin.name)) return false;
	for (size_t i = 0; r->mode != ORIGIN_PUBLISHES && i < ORIGIN_NOTE_WORDS; i++) {
		if (!origin_bytes_take(&in, 8, &head)) return false;
		r->note.words[i] = le64_get(head.p);
	}
	if (has_epochs && (!epochs_take(&in, &r->note.epochs) || r->note.epochs.count == 0)) return false;
	for (size_t i = 0; i < r->output_count; i++)
		if (!origin_output_decode(&in, r, has_times, &out->outputs[i])) return false;
	return in.n == 0 && has_times == request_has_resent_times(r) && origin_request_problem(r) == NULL;
}

/* ---- answers ---- */

void origin_answer_print(struct buf *b, const struct origin_answer *answer)
{
	json_begin(b);
	json_put_u64(b, "generation", answer->stored.generation);
	json_put_u64(b, "position", answer->stored.position);
	if (answer->lost_seq) json_put_u64(b, "lost", answer->lost_seq);
	if (answer->unproven_ns) json_put_i64(b, "unproven", answer->unproven_ns);
	if (answer->refused_output >= 0) json_put_i64(b, "output", answer->refused_output);
	if (answer->error.id != JS_OK) {
		json_begin_object(b, "error");
		json_put_u64(b, "code", js_error_http(answer->error.id));
		json_put_u64(b, "err_code", js_error_code(answer->error.id));
		json_put_str(b, "description", answer->error.text);
		json_end_object(b);
	}
	json_end_object(b);
}

/* The code of a newer leader may be unknown here. */
static bool origin_error_parse(const json_t *error, struct js_error *out)
{
	uint64_t code;
	const char *text = json_string_value(json_object_get(error, "description"));
	if (!text || !js_json_u64(json_object_get(error, "err_code"), &code)) return false;
	*out = (struct js_error) { .id = JS_STORE_FAILED };
	for (int id = JS_ERROR_COUNT - 1; id > JS_OK; id--)
		if (js_error_code((enum js_error_id)id) == code) out->id = (enum js_error_id)id;
	(void)snprintf(out->text, sizeof out->text, "%s", text);
	return true;
}

bool origin_answer_parse(struct slice payload, struct origin_answer *out)
{
	uint64_t output;
	*out = (struct origin_answer) { .refused_output = -1 };
	json_t *root = js_json_load(payload, &(struct js_error) { 0 });
	const json_t *error = json_object_get(root, "error");
	bool has_position = js_json_u64(json_object_get(root, "generation"), &out->stored.generation) &&
			    js_json_u64(json_object_get(root, "position"), &out->stored.position);
	bool is_answer = error ? origin_error_parse(error, &out->error) : has_position;
	if (!js_json_u64(json_object_get(root, "lost"), &out->lost_seq)) out->lost_seq = 0;
	out->unproven_ns = json_integer_value(json_object_get(root, "unproven"));
	if (js_json_u64(json_object_get(root, "output"), &output) && output < ORIGIN_OUTPUTS_MAX)
		out->refused_output = (int)output;
	json_decref(root);
	return is_answer;
}
