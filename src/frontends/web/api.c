/* SPDX-License-Identifier: Apache-2.0 */
/* Requests of the JetStream API that a handler sends, and operations that it runs, as the caller. */
#include "web_internal.h"
#include "thebes/job_reply.h"
#include "thebes/station_loss.h"

#include "thebes/scanned_msg.h"

struct api_call {
	struct list link; /* in call.requests */
	struct call *call;
	struct local_call local;
	struct io_timer timer; /* reports `refusal` */
	enum err refusal;
	web_answer_fn *on_answer;
	web_outcome_fn *on_outcome;
	size_t tag;
	bool is_scan;
	struct buf subject;
};

static void api_call_free(struct api_call *q)
{
	local_call_cancel(&q->local);
	io_timer_stop(q->call->public.parts->io, &q->timer);
	list_remove(&q->link);
	buf_deinit(&q->subject);
	mem_free(q);
}

void call_requests_free(struct call *k)
{
	LIST_EACH_SAFE (at, &k->requests) api_call_free(CONTAINER_OF(at, struct api_call, link));
	operation_runner_stop(&k->runner);
	permit_release(&k->permit);
}

static json_t *api_call_failure(struct web_call *c, struct slice subject, enum err e)
{
	struct buf message = { 0 }, text = { 0 };
	json_begin(&text);
	json_begin_object(&text, "error");
	json_put_u64(&text, "code", local_error_describe(c, e, subject, &message));
	json_put_u64(&text, "err_code", 0);
	json_put_text(&text, "description", buf_slice(&message));
	buf_append_str(&text, "}}");
	json_t *answer = js_json_load_reply(buf_slice(&text));
	if (e == ERR_DENIED && c->client.authority != LOCAL_ENDED)
		denial_add_right(json_object_get(answer, "error"), &c->client.session, subject);
	buf_deinit(&message);
	buf_deinit(&text);
	return answer;
}

static json_t *api_call_answer_new(
	struct web_call *c, struct slice subject, enum err result, const struct local_msg *m, bool is_scan)
{
	json_t *answer = !m                              ? nullptr
			 : is_scan                       ? scan_answer_load(m->payload)
			 : request_returns_jobs(subject) ? job_reply_load(m->payload)
							 : js_json_load_reply(m->payload);
	if (!json_is_object(answer)) {
		json_decref(answer);
		answer = api_call_failure(c, subject, !m ? result : m->status == 503 ? ERR_NOT_FOUND : ERR_PARSE);
	}
	(void)json_object_del(answer, "type");
	return answer;
}

static void api_call_reply_jobs(struct web_call *c, json_t *answer)
{
	struct buf text = {};
	const bool is_printed = job_reply_append(&text, answer, JSON_COMPACT);
	ASSERT(is_printed);
	web_reply_text(c, 200, buf_slice(&text));
	buf_deinit(&text);
}

static void api_call_done(struct local_call *local, enum err result, const struct local_msg *m)
{
	struct api_call *q = CONTAINER_OF(local, struct api_call, local);
	struct web_call *c = &q->call->public;
	json_t *answer = api_call_answer_new(c, buf_slice(&q->subject), result, m, q->is_scan);
	if (q->call->state == CALL_OVER) {
		/* It has ended in this turn. */
	} else if (q->on_outcome) {
		q->on_outcome(c, answer, q->tag);
	} else if (!web_fail_answer(c, answer)) {
		if (q->on_answer)
			q->on_answer(c, answer);
		else if (request_returns_jobs(buf_slice(&q->subject)))
			api_call_reply_jobs(c, answer);
		else
			web_reply(c, json_incref(answer));
	}
	json_decref(answer);
	api_call_free(q);
}

static void api_call_refused(struct io_timer *t)
{
	struct api_call *q = CONTAINER_OF(t, struct api_call, timer);
	api_call_done(&q->local, q->refusal, NULL);
}

static struct api_call *api_call_send(struct web_call *c, json_t *body, const char *subject_format, va_list ap)
{
	struct api_call *q = NEW(struct api_call);
	struct buf payload = { 0 };
	q->call = call_of(c);
	q->local = (struct local_call) {
		.done = api_call_done, .timeout_ns = c->timeout_ns, .repeat_for_ns = c->repeat_for_ns
	};
	q->timer.fire = api_call_refused;
	list_push_back(&q->call->requests, &q->link);
	buf_append_str(&q->subject, "$JS.API.");
	buf_vprintf(&q->subject, subject_format, ap);
	if (body) web_json_append(&payload, body);
	/* A longer subject would not fit into a line of the protocol between nodes. */
	q->refusal = q->subject.n > WEB_SUBJECT_BYTES_MAX
			     ? ERR_INVALID
			     : local_request(&c->client, &q->local,
				       &(struct local_msg) {
					       .subject = buf_slice(&q->subject), .payload = buf_slice(&payload) });
	if (q->refusal != OK) io_timer_start(c->parts->io, &q->timer, 0);
	buf_deinit(&payload);
	return q;
}

void web_api(struct web_call *c, web_answer_fn *then, json_t *body, const char *subject_format, ...)
{
	va_list ap;
	va_start(ap, subject_format);
	api_call_send(c, body, subject_format, ap)->on_answer = then;
	va_end(ap);
}

void web_api_try(struct web_call *c, web_outcome_fn *then, size_t tag, json_t *body, const char *subject_format, ...)
{
	va_list ap;
	va_start(ap, subject_format);
	struct api_call *q = api_call_send(c, body, subject_format, ap);
	va_end(ap);
	q->on_outcome = then;
	q->tag = tag;
}

void web_scan(struct web_call *c, web_outcome_fn *then, size_t tag, json_t *scan, const char *stream)
{
	json_field_set(scan, "binary", json_true());
	web_api_try(c, then, tag, json_pack("{s:o}", "thebes_scan", scan), "STREAM.MSG.GET.%s", stream);
	CONTAINER_OF(call_of(c)->requests.prev, struct api_call, link)->is_scan = true;
}

/* ---- operations ---- */

json_t *web_denial_new(struct web_call *c, struct slice subject)
{
	return api_call_answer_new(c, subject, ERR_DENIED, NULL, false);
}

static json_t *web_run_read_answer(
	struct operation_runner *runner, struct slice subject, enum err result, const struct local_msg *m)
{
	struct call *k = CONTAINER_OF(runner, struct call, runner);
	json_t *answer = api_call_answer_new(&k->public, subject, result, m, false);
	if (k->run_ops->on_answer) k->run_ops->on_answer(subject, answer);
	return answer;
}

static bool web_run_on_step(struct operation_runner *runner)
{
	struct call *k = CONTAINER_OF(runner, struct call, runner);
	if (k->state != CALL_OVER && k->run_ops->on_step) k->run_ops->on_step(&k->public);
	return k->state != CALL_OVER;
}

static void web_run_done(struct operation_runner *runner, json_t *result)
{
	struct call *k = CONTAINER_OF(runner, struct call, runner);
	k->run_ops->done(&k->public, result);
}

static void call_on_permit(struct permit *p)
{
	struct call *k = CONTAINER_OF(p, struct call, permit);
	io_timer_stop(k->public.parts->io, &k->after.timer);
	if (k->state != CALL_OVER) k->on_permitted(&k->public);
}

static void call_lacks_permit(struct web_call *c)
{
	web_fail(c, 503, "too many large requests are in progress: try again later");
}

void web_when_permitted(struct web_call *c, web_handler_fn *then)
{
	struct call *k = call_of(c);
	k->on_permitted = then;
	k->permit.granted = call_on_permit;
	if (permit_take(&k->permit, &k->web->permits, c->parts->io, (uintptr_t)c->client.account))
		then(c);
	else
		web_after(c, PERMIT_WAIT_NS_MAX, call_lacks_permit);
}

void web_run(struct web_call *c, struct operation *op, const struct web_operation_ops *ops)
{
	static const struct operation_runner_ops runner_ops = { .calls_max = 1,
		.subject_bytes_max = WEB_SUBJECT_BYTES_MAX,
		.read_answer = web_run_read_answer,
		.on_step = web_run_on_step,
		.done = web_run_done };
	struct call *k = call_of(c);
	ASSERT(!k->runner.op);
	k->run_ops = ops;
	/* A further operation of the call keeps the permit. */
	k->runner.ops = &runner_ops;
	k->runner.io = c->parts->io;
	k->runner.client = &c->client;
	k->runner.permits = k->on_permitted ? NULL : &k->web->permits;
	k->runner.timeout_ns = c->timeout_ns;
	k->runner.repeat_for_ns = c->repeat_for_ns;
	operation_runner_start(&k->runner, op);
}
