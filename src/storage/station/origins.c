/* SPDX-License-Identifier: Apache-2.0 */
/* Requests about origins: the checks on the writer's node, and the admission on the leader. All outputs of a write pass
 * the stages before the first one is proposed. */
#include "origin_request.h"
#include "thebes/station_acks.h"
#include "publishing_internal.h"
#include "schema_internal.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/consumer_local.h"
#include "thebes/own_headers.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/schedules.h"
#include "thebes/stream/sources.h"

/* ---- answers ---- */

/* A request between its admission and its answer. */
struct origin_call {
	struct stream_req req;
	struct station *station; /* borrowed: its stream completes `req` before it closes */
	struct origin origin;    /* into text, like `to` */
	struct reply_to to;
	struct epochs of_source; /* of a writer that publishes */
	struct origin_answer answer;
	bool is_proposed; /* else the answer has the position that is stored when `req` is done */
	uint8_t text[];
};

static void origin_call_read(struct origin_call *c)
{
	const struct origin_reading reading = stream_origin_for(c->station->stream, c->origin, &c->of_source);
	c->answer.stored = reading.stored;
	c->answer.lost_seq = reading.lost_seq;
	c->answer.unproven_ns = reading.unproven_ns;
}

static void origin_call_done(struct stream_req *r)
{
	struct origin_call *c = CONTAINER_OF(r, struct origin_call, req);
	struct buf b = { 0 };
	if (r->result == OK) {
		if (!c->is_proposed) origin_call_read(c);
		origin_answer_print(&b, &c->answer);
		station_reply(c->station, c->to, buf_slice(&b));
	} else {
		station_reply_failure(c->station, c->to, r->result, !c->is_proposed || r->result == ERR_NOT_LEADER);
	}
	buf_deinit(&b);
	mem_free(c);
}

/* Planted bug: the writer takes an early acknowledgement as a reason to acknowledge its input. */
static void origin_call_received(struct stream_req *r)
{
	struct origin_call *c = CONTAINER_OF(r, struct origin_call, req);
	struct buf b = { 0 };
	origin_answer_print(&b, &c->answer);
	station_reply(c->station, c->to, buf_slice(&b));
	buf_deinit(&b);
	c->to.subject.n = 0;
}

static struct origin_call *origin_call_new(struct station *s, struct origin origin, struct reply_to to)
{
	struct origin_call *c = mem_alloc(sizeof *c + origin.name.n + to.subject.n);
	*c = (struct origin_call) { .req.done = origin_call_done,
		.station = s,
		.origin = { slice_of(c->text, origin.name.n), origin.source },
		.to = { slice_of(c->text + origin.name.n, to.subject.n), to.audience },
		.answer.refused_output = -1 };
	memcpy(c->text, origin.name.p, origin.name.n);
	if (to.subject.n) memcpy(c->text + origin.name.n, to.subject.p, to.subject.n);
	return c;
}

/* ---- admission ---- */

enum { LINEAGE_RECORD_BYTES = 32 }; /* of a message that a flow has made, with its length and padding */

struct admitted_output {
	struct prepared_msg prepared;
	struct admission admission;
	enum admit_verdict verdict;
	struct lineage_bytes lineage;
};

/* The origin has accepted the message, so a header that this stream does not allow is stored without an effect. */
static enum admit_verdict copy_admit(
	struct station *s, const struct msg *m, bool is_mirror, struct admission *a, struct js_error *e)
{
	static stage_fn *const stages[] = {
#define STAGE(name) stage_##name,
#include "thebes/stages.def"
#undef STAGE
	};
	bool is_rollup_valid;
	admission_init(a, m);
	is_rollup_valid = slice_eq_nocase(a->rollup, SLICE("sub")) ||
			  (slice_eq_nocase(a->rollup, SLICE("all")) && !stream_config(s->stream)->stages.is_protected);
	/* Expectations, times to live and features are not checked again. */
	*a = (struct admission) { .publish = a->publish,
		.rollup = is_rollup_valid && stream_config(s->stream)->allow_rollup_hdrs ? a->rollup : SLICE_NULL };
	for (size_t i = 0; i < COUNT_OF(stages); i++) {
		a->stage = (enum stage)i;
		if (is_mirror && (i == STAGE_duplicate_id || i == STAGE_duplicate_content || i == STAGE_schema))
			continue;
		enum admit_verdict v = stages[i](s, m, a, e);
		if (v != ADMIT_PASS) return v;
	}
	return ADMIT_PASS;
}

/* Computes the value of a counter. An output that repeats an earlier one of the write must not count for later ones. */
static enum admit_verdict output_count(struct station *s, const struct admitted_output *first,
	struct admitted_output *out, bool is_copy, struct js_error *e)
{
	const struct msg *m = &out->prepared.msg, *earlier = NULL;
	struct slice id = stream_msg_id(m->header);
	for (const struct admitted_output *o = first; o < out; o++) {
		if (o->verdict != ADMIT_PASS) continue;
		if (slice_eq(o->prepared.msg.subject, m->subject)) earlier = &o->prepared.msg;
		if (id.n == 0 || !slice_eq(o->admission.publish.msg_id, id)) continue;
		out->admission.stage = STAGE_duplicate_id;
		return ADMIT_DUPLICATE;
	}
	return counter_apply(s, &out->prepared, earlier, is_copy, e);
}

static bool origin_is_recurring(const struct origin_request *request)
{
	return request->mode == ORIGIN_PUBLISHES &&
	       slice_has_prefix(request->origin.name, SLICE(RECURRING_ORIGIN_PREFIX));
}

/* A copy claims no job id, because a refusal would lose it or stop its writer. A flow, whose outputs have lineage, sends only
 * the ids that it has set itself, and makes a dead letter of a refusal. A recurring job skips that run. */
static void output_disclaim_job_id(
	const struct station *s, const struct origin_request *request, struct prepared_msg *p)
{
	const struct stream_config *c = stream_config(s->stream);
	struct buf header = { 0 };
	if (header_job_id(p->msg.header).n == 0 || !stream_config_is_of_station(c)) return;
	if (request->has_lineage && stream_config_has_job_ids(c)) return;
	if (origin_is_recurring(request) && station_takes_recurring_id(s, header_job_id(p->msg.header))) return;
	header_disclaim_job_id(&header, p->msg.header);
	prepared_msg_set_header(p, &header);
}

/* `out` is the output with this index, and follows the earlier ones of the write. */
static enum admit_verdict output_check_resent(struct station *s, const struct origin_request *request, size_t index,
	struct admitted_output *out, struct js_error *e)
{
	const struct origin_output *in = &request->outputs[index];
	const struct provenance resent = { LINEAGE_FLOW, request->origin.source, in->seq, in->time_ns };
	const struct admitted_output *first = out - index;
	bool is_replaced;
	if (!config_has_current_values(stream_config(s->stream)) || stream_config(s->stream)->allow_msg_counter)
		return ADMIT_PASS;
	out->admission.stage = STAGE_expectations; /* which counts the refusal */
	const enum admit_verdict verdict =
		station_find_newer_value(s, out->prepared.msg.subject, resent, &is_replaced, e);
	if (verdict != ADMIT_PASS) return verdict;

	for (size_t i = 0; i < index; i++)
		is_replaced |= first[i].verdict == ADMIT_PASS && request->outputs[i].seq > in->seq &&
			       slice_eq(first[i].prepared.msg.subject, out->prepared.msg.subject);
	if (!is_replaced) return ADMIT_PASS;
	(void)js_error_set(e, JS_STATION_REQUEST, NEWER_VALUE_TEXT);
	return ADMIT_REJECT;
}

/* The stages see only the job ids of earlier writes. */
static bool output_repeats_job_id(const struct admitted_output *first, const struct admitted_output *out)
{
	const struct slice id = out->admission.job_id;
	for (const struct admitted_output *o = first; id.n && o < out; o++)
		if (o->verdict == ADMIT_PASS && slice_eq(o->admission.job_id, id)) return true;
	return false;
}

/* If a worker has validated the request, the schema stage gets the result for this output. */
static enum admit_verdict output_admit(struct station *s, const struct origin_request *request, size_t index,
	struct admitted_output *out, struct js_error *e)
{
	const struct origin_output *in = &request->outputs[index];
	const struct waiting_msg *released = s->checks ? s->checks->released : NULL;
	struct waiting_msg checked = { 0 };
	const struct msg raw = {
		.subject = in->subject, .header = in->header, .payload = in->payload, .account = s->account
	};
	prepared_msg_init(&out->prepared, s, &raw);
	if (raw.header.n && request->mode != ORIGIN_MIRRORS) output_disclaim_job_id(s, request, &out->prepared);
	if (stream_config(s->stream)->allow_msg_counter) {
		out->verdict = output_count(s, out - index, out, request->mode != ORIGIN_PUBLISHES, e);
		if (out->verdict != ADMIT_PASS) return out->verdict;
	}
	if (released) {
		checked.checked_id = released->checked_id;
		checked.error = released->output_errors ? released->output_errors[index] : NULL;
		s->checks->released = &checked;
	}
	out->verdict = request->mode == ORIGIN_PUBLISHES
			       ? station_admit(s, &out->prepared.msg, &out->admission, e)
			       : copy_admit(s, &out->prepared.msg, request->mode == ORIGIN_MIRRORS, &out->admission, e);
	if (out->verdict == ADMIT_PASS && output_repeats_job_id(out - index, out) &&
		stream_config_has_job_ids(stream_config(s->stream))) {
		(void)js_error_set(e, JS_JOB_ID_TAKEN, "the flow adds just before it");
		out->admission.stage = STAGE_expectations;
		out->verdict = ADMIT_REJECT;
	}
	/* The firings of a recurring job have equal payloads. */
	if (out->verdict == ADMIT_DUPLICATE && out->admission.stage == STAGE_duplicate_content &&
		origin_is_recurring(request))
		out->verdict = station_readmit(s, &out->prepared.msg, &out->admission, e);
	if (request->has_lineage)
		out->admission.publish.lineage =
			lineage_encode_message(&out->lineage, LINEAGE_FLOW, request->origin.source, in->seq);
	else
		out->admission.publish.seq = in->seq;
	if (!request->has_lineage)
		out->admission.publish.time_ns = in->time_ns;
	else if (in->time_ns && out->verdict == ADMIT_PASS)
		out->verdict = output_check_resent(s, request, index, out, e);
	if (released) s->checks->released = released;
	return out->verdict;
}

/* The stages have seen each output without the others. With discard new, the stream must not remove old messages for
 * their sum either. This counts an output that replaces a message as a further one. */
static bool outputs_fit(
	const struct station *s, const struct admitted_output *outputs, size_t count, struct js_error *e)
{
	const struct stream_config *c = stream_config(s->stream);
	uint64_t msgs = stream_inflight_msgs(s->stream), bytes = stream_inflight_bytes(s->stream), passed = 0;
	if (c->discard != STREAM_DISCARD_NEW) return true;
	for (size_t i = 0; i < count; i++) {
		const struct msg *m = &outputs[i].prepared.msg;
		uint64_t of_subject = 0;
		if (outputs[i].verdict != ADMIT_PASS) continue;
		passed++;
		bytes += stream_msg_bytes(c, m->subject.n, m->header.n, m->payload.n);
		if (!c->discard_new_per_subject || outputs[i].admission.publish.rollup != STREAM_ROLLUP_NONE) continue;
		(void)stream_inflight_subject(s->stream, m->subject, &of_subject);
		for (size_t k = 0; k < i; k++)
			of_subject += outputs[k].verdict == ADMIT_PASS &&
				      slice_eq(outputs[k].prepared.msg.subject, m->subject);
		if (of_subject >= (uint64_t)c->max_msgs_per_subject)
			return js_error_set_cause(
				e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum messages per subject exceeded");
	}
	if (passed < 2) return true;
	if (c->max_msgs > 0 && msgs + passed > (uint64_t)c->max_msgs)
		return js_error_set_cause(e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum messages exceeded");
	return c->max_bytes <= 0 || bytes <= (uint64_t)c->max_bytes ||
	       js_error_set_cause(e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum bytes exceeded");
}

/* A source that was removed must not write, least of all the mirror of a promoted stream. A purge may have moved the end
 * of a mirror. */
static bool copy_is_current(const struct station *s, const struct origin_request *request)
{
	if (!stream_source_find(stream_catalogue_config(s->stream), request->origin.source)) return false;
	uint64_t before = request->output_count ? request->outputs[0].seq - 1 : request->to.position;
	return request->mode != ORIGIN_MIRRORS || before >= stream_inflight_last_seq(s->stream);
}

/* With retention ack and no group, or only local ones, the stream would confirm the outputs and drop them. A mirror or a
 * source copies anyway, as in NATS. */
static bool outputs_are_kept(const struct station *s, const struct origin_request *request, struct js_error *e)
{
	struct stream_state state;
	if (request->mode != ORIGIN_PUBLISHES || request->output_count == 0 ||
		stream_config(s->stream)->retention != STREAM_INTEREST)
		return true;
	stream_state(s->stream, &state);
	return (state.consumer_count && state.consumer_count > consumers_local_totals(station_consumers(s)).count) ||
	       js_error_set(e, JS_STATION_NO_GROUP, "it");
}

/* Returns ADMIT_PASS, ADMIT_WAIT, or ADMIT_REJECT with the answer's error set. An output that the schema would make a
 * dead letter is rejected too: the writer still has its input. */
static enum admit_verdict origin_admit(struct station *s, const struct origin_request *request,
	struct admitted_output *outputs, struct origin_answer *answer)
{
	enum err e = stream_origin_check(s->stream, request);
	if (e == OK && request->mode != ORIGIN_PUBLISHES && !copy_is_current(s, request)) e = ERR_EXISTS;
	if (e == ERR_LIMIT) (void)js_error_set(&answer->error, JS_ORIGIN_LIMIT, "%d", STREAM_ORIGINS_MAX);
	if (e == ERR_EXISTS) (void)js_error_set(&answer->error, JS_ORIGIN_POSITION, NULL);
	if (e != OK || !outputs_are_kept(s, request, &answer->error)) return ADMIT_REJECT;
	bool waits = false;
	for (size_t i = 0; i < request->output_count; i++) {
		struct js_error why;
		admission_error_init(&why);
		enum admit_verdict v = output_admit(s, request, i, &outputs[i], &why);
		if (v == ADMIT_PASS || v == ADMIT_DUPLICATE) continue;
		waits |= v == ADMIT_WAIT;
		if (waits && stream_config(s->stream)->allow_msg_counter) continue; /* one round reads all values */
		if (waits) return v;
		answer->error = why;
		answer->refused_output = (int)i;
		if (why.id == JS_JOB_ID_TAKEN && origin_is_recurring(request))
			return ADMIT_REJECT; /* as it has asked */
		station_count_verdict(s, &outputs[i].admission, ADMIT_REJECT);
		station_schema_count(s, &outputs[i].admission);
		diag_count(s->stations->diag, COUNTER_publishes_rejected);
		return ADMIT_REJECT;
	}
	if (waits) return ADMIT_WAIT;
	return outputs_fit(s, outputs, request->output_count, &answer->error) ? ADMIT_PASS : ADMIT_REJECT;
}

/* Returns the source of the write if the stream republishes, and the source's owner may not publish to the destination.
 * That user could choose the destination through a transform, here or in the origin. */
static const struct stream_source *copy_find_confined_source(
	const struct station *s, const struct origin_request *request)
{
	const struct subject_transform *republish = stream_config(s->stream)->republish.compiled;
	if (!republish || request->mode == ORIGIN_PUBLISHES) return NULL;
	const struct stream_source *source =
		stream_source_find(stream_catalogue_config(s->stream), request->origin.source);
	struct auth_session owner;
	struct buf pattern = { 0 };
	if (!source || !source->owner) return NULL;
	if (!auth_session_of_owner(&owner, s->account, slice_of_str(source->owner))) return source;
	subject_transform_pattern(republish, &pattern);
	bool may_publish = auth_audience(&owner, buf_slice(&pattern), io_now_ns(s->stations->io)) == MSG_FOR_ALL;
	buf_deinit(&pattern);
	auth_session_release(&owner);
	return may_publish ? NULL : source;
}

/* The earlier outputs of the write are in flight by now. */
static bool output_deletes_nothing(const struct station *s, const struct msg *m)
{
	uint64_t count;
	if (m->payload.n || !stream_config(s->stream)->stages.keys.is_on) return false;
	return header_get(m->header, SLICE(FILTERED_HEADER)).p &&
	       stream_inflight_subject(s->stream, m->subject, &count) == 0 && count == 0;
}

/* An output may be a duplicate of an earlier one of the same write. */
static void output_propose(struct station *s, struct admitted_output *o, bool may_repeat, bool may_republish)
{
	struct admission *a = &o->admission;
	if (o->verdict == ADMIT_PASS && may_repeat) {
		a->stage = STAGE_duplicate_id;
		o->verdict = stage_duplicate_id(s, &o->prepared.msg, a, NULL);
	}
	if (o->verdict == ADMIT_PASS && may_repeat) {
		a->stage = STAGE_duplicate_content;
		o->verdict = stage_duplicate_content(s, &o->prepared.msg, a, NULL);
	}
	station_count_verdict(s, a, o->verdict);
	station_schema_count(s, a);
	if (o->verdict == ADMIT_DUPLICATE) {
		diag_count(s->stations->diag, COUNTER_publishes_duplicate);
		return;
	}
	enum err e = may_republish ? station_store_unanswered(s, &a->publish)
				   : station_store_without_republish(s, &a->publish);
	ASSERT(e == OK); /* stream_origin_begin has made space */
}

static enum err origin_propose(
	const struct origin_request *request, struct admitted_output *outputs, struct origin_call *c)
{
	struct station *s = c->station;
	uint64_t bytes = 0;
	for (size_t i = 0; i < request->output_count; i++)
		bytes += outputs[i].prepared.msg.subject.n + outputs[i].prepared.msg.header.n +
			 outputs[i].prepared.msg.payload.n + (request->has_lineage ? LINEAGE_RECORD_BYTES : 0);
	enum err e = stream_origin_begin(s->stream, request->output_count, bytes);
	if (e != OK) return e;
	const struct stream_source *confined = copy_find_confined_source(s, request);
	for (size_t i = 0; i < request->output_count; i++) {
		const struct slice subject = request->outputs[i].subject;
		bool may_republish = !confined || subject_is_of_stream(subject, slice_of_str(confined->name)) ||
				     subject_is_of_stream(subject, station_stream_name(s));
		if (request->has_lineage && output_deletes_nothing(s, &outputs[i].prepared.msg)) continue;
		output_propose(s, &outputs[i], i > 0 && request->mode != ORIGIN_MIRRORS, may_republish);
	}
	c->is_proposed = true;
	if (request->op == ORIGIN_WRITE) c->answer.stored = request->to;
	if (diag_fault(s->stations->diag, FAULT_bug_early_ack_of_flows) && station_acks_early(s))
		c->req.received = origin_call_received;
	stream_origin_end(s->stream, request, &c->req);
	return OK;
}

/* Returns OK if the call is in flight, ERR_BUSY if the request has to wait, or an error of stream_origin_begin. A
 * refusal reports the state of the stream, so it is a read. */
static enum err origin_change(const struct origin_request *request, struct origin_call *c)
{
	struct admitted_output *outputs = mem_zalloc((request->output_count + 1) * sizeof *outputs);
	enum admit_verdict v = origin_admit(c->station, request, outputs, &c->answer);
	enum err e = v == ADMIT_WAIT ? ERR_BUSY : OK;
	if (v == ADMIT_PASS) e = origin_propose(request, outputs, c);
	if (v == ADMIT_REJECT) stream_sync_confirmed(c->station->stream, &c->req);
	for (size_t i = 0; i < request->output_count; i++) prepared_msg_deinit(&outputs[i].prepared);
	mem_free(outputs);
	return e;
}

static bool station_takes_origins(const struct station *s, struct js_error *e)
{
	if (stream_config(s->stream)->frozen_settings) return js_error_set(e, JS_REGION_READ_ONLY, NULL);
	return (!s->store_account->is_disabled && !station_is_restoring(s)) ||
	       js_error_set(e, JS_STREAM_NOT_FOUND, NULL);
}

bool station_try_origin(struct station *s, struct slice encoded, struct reply_to to)
{
	struct origin_decoded in;
	struct js_error why = { 0 };
	if (!origin_request_decode(encoded, &in)) (void)js_error_set(&why, JS_ORIGIN_INVALID, "it is malformed");
	if (why.id != JS_OK || !station_takes_origins(s, &why) || !stream_is_leader(s->stream)) {
		station_refuse(s, to, why.id == JS_OK ? NULL : &why);
		return true;
	}
	struct origin_call *c = origin_call_new(s, in.request.origin, to);
	if (in.request.mode == ORIGIN_PUBLISHES) c->of_source = in.request.note.epochs;
	enum err e = in.request.op == ORIGIN_READ ? OK : ERR_AGAIN;
	if (e == OK) stream_sync_confirmed(s->stream, &c->req);
	while (e == ERR_AGAIN) e = origin_change(&in.request, c);
	if (e != OK) mem_free(c);
	if (e != OK && e != ERR_BUSY) station_reply_failure(s, to, e, true);
	station_mark_dirty(s);
	return e != ERR_BUSY;
}

void station_accept_origin(struct station *s, struct slice encoded, struct reply_to to)
{
	if (station_has_backlog(s) || !station_try_origin(s, encoded, to)) station_backlog_add_origin(s, encoded, to);
}

/* ---- on the writer's node ---- */

static bool origin_request_is_allowed(
	const struct station *s, struct sink *from, const struct origin_request *request, struct js_error *e)
{
	const char *problem = origin_request_problem(request);
	if (problem) return js_error_set(e, JS_ORIGIN_INVALID, "%s", problem);
	if (origin_request_bytes(request) > s->stations->groups->options.entry_bytes_max)
		return js_error_set(e, JS_MESSAGE_TOO_LARGE, NULL);
	if (request->mode != ORIGIN_PUBLISHES) /* the right to copy was checked with the configuration */
		return !sink_origin(from).session ||
		       js_error_set(e, JS_ORIGIN_INVALID, "only the server copies messages");
	for (size_t i = 0; i < request->output_count; i++) {
		struct slice subject = request->outputs[i].subject;
		if (sink_audience(from, subject) != MSG_FOR_ALL)
			return js_error_set(e, JS_ORIGIN_DENIED, "%.*s", SLICE_FMT(subject));
		if (!stream_config_overlaps(station_listed_config(s), subject)) /* permissions name subjects */
			return js_error_set(
				e, JS_ORIGIN_INVALID, "the stream does not have the subject %.*s", SLICE_FMT(subject));
	}
	return true;
}

bool station_origin_send(struct station *s, struct sink *from, const struct origin_request *request, struct slice reply,
	struct js_error *e)
{
	struct buf encoded = { 0 };
	ASSERT(from && reply.n > 0 && reply.n <= SUBJECT_BYTES_MAX);
	if (!station_takes_origins(s, e) || !origin_request_is_allowed(s, from, request, e)) return false;
	const struct reply_to to = { reply, MSG_FOR_CLIENTS };
	const struct relay *relay = s->stations->relay;
	origin_request_encode(&encoded, request);
	if (relay && !relay_is_local(relay, s->group))
		station_relay_origin(s, buf_slice(&encoded), to);
	else
		station_accept_origin(s, buf_slice(&encoded), to);
	buf_deinit(&encoded);
	return true;
}
