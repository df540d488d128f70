/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/operation_runner.h"

#include "thebes/station_requests.h"

struct runner_call {
	struct list link; /* in runner->calls */
	struct operation_runner *runner;
	struct operation_call *call; /* borrowed from the operation */
	struct buf subject;
	struct local_call pending;
	struct io_timer delay;
};

static void runner_call_free(struct runner_call *c)
{
	ASSERT(c->runner->call_count > 0);
	local_call_cancel(&c->pending);
	io_timer_stop(c->runner->io, &c->delay);
	list_remove(&c->link);
	c->runner->call_count--;
	buf_deinit(&c->subject);
	mem_free(c);
}

static void runner_schedule_step(struct operation_runner *r)
{
	if (r->share)
		fair_step_queue(r->share, &r->step);
	else if (!io_timer_is_armed(&r->timer))
		io_timer_start(r->io, &r->timer, 0);
}

static void runner_call_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct runner_call *c = CONTAINER_OF(q, struct runner_call, pending);
	struct operation_runner *r = c->runner;
	if (c->call == r->large) r->large = NULL;
	operation_answer(r->op, c->call, r->ops->read_answer(r, buf_slice(&c->subject), result, m), io_now_ns(r->io));
	runner_call_free(c);
	runner_schedule_step(r);
}

static void runner_call_send(struct io_timer *t)
{
	struct runner_call *c = CONTAINER_OF(t, struct runner_call, delay);
	const size_t subject_bytes_max = c->runner->ops->subject_bytes_max;
	struct buf body = { 0 };
	if (c->call->body && !json_dump_append(&body, c->call->body, JSON_COMPACT)) buf_clear(&body);

	const struct local_msg m = { .subject = buf_slice(&c->subject), .payload = buf_slice(&body) };
	const bool is_too_long = subject_bytes_max && m.subject.n > subject_bytes_max;
	const enum err e = is_too_long ? ERR_INVALID : local_request(c->runner->client, &c->pending, &m);
	buf_deinit(&body);
	if (e != OK) runner_call_done(&c->pending, e, NULL);
}

static void runner_call_start(struct operation_runner *r, struct operation_call *call)
{
	struct runner_call *c = NEW(struct runner_call);
	*c = (struct runner_call) { .runner = r,
		.call = call,
		.pending = { .done = runner_call_done,
			.timeout_ns = r->timeout_ns + call->wait_ns,
			.repeat_for_ns = r->repeat_for_ns },
		.delay.fire = runner_call_send };
	buf_printf(&c->subject, "$JS.API.%s", buf_str(&call->subject));
	list_push_back(&r->calls, &c->link);
	r->call_count++;

	if (call->delay_ns)
		io_timer_start(r->io, &c->delay, call->delay_ns);
	else
		runner_call_send(&c->delay);
}

static void runner_end_operation(struct operation_runner *r)
{
	if (!r->op) return;
	LIST_EACH_SAFE (node, &r->calls) runner_call_free(CONTAINER_OF(node, struct runner_call, link));
	io_timer_stop(r->io, &r->timer);
	io_timer_stop(r->io, &r->patience);
	fair_step_cancel(&r->step);
	r->op = NULL;
	r->large = NULL;
}

/* The operation gets an error for its call, so that it ends as after any other failure. */
static void runner_refuse_large(struct io_timer *t)
{
	struct operation_runner *r = CONTAINER_OF(t, struct operation_runner, patience);
	struct operation_call *call = r->large;
	ASSERT(call && !r->is_large_sent);
	permit_release(&r->permit);
	r->large = NULL;
	r->is_refused = true;
	operation_answer(r->op, call,
		station_error_new(JS_INSUFFICIENT_RESOURCES, "too many large lists are being made: try again later"),
		io_now_ns(r->io));
	runner_schedule_step(r);
}

static void runner_send_large(struct operation_runner *r)
{
	if (r->is_large_sent) return;
	if (r->is_refused ||
		(r->permits && !permit_take(&r->permit, r->permits, r->io, (uintptr_t)r->client->account))) {
		if (!io_timer_is_armed(&r->patience))
			io_timer_start(r->io, &r->patience, r->is_refused ? 0 : PERMIT_WAIT_NS_MAX);
		return;
	}
	io_timer_stop(r->io, &r->patience);
	r->is_large_sent = true;
	runner_call_start(r, r->large);
}

/* No call follows a large one before its answer, so that one turn does not have to parse many of those. */
static void runner_step(struct operation_runner *r)
{
	for (unsigned count = r->call_count; count < r->ops->calls_max && !r->large; count++) {
		struct operation_call *call = operation_next(r->op);
		if (r->ops->on_step && !r->ops->on_step(r)) {
			operation_runner_stop(r);
			return;
		}
		if (!call) break;
		if (call->is_large) {
			r->large = call;
			r->is_large_sent = false;
		} else {
			runner_call_start(r, call);
		}
	}
	if (r->large) runner_send_large(r);
	const bool is_scheduled = io_timer_is_armed(&r->timer) || fair_step_is_queued(&r->step);
	if (r->call_count || r->large || is_scheduled) return; /* an answer or the permit leads to the next step */

	json_t *result = operation_result(r->op);
	if (result) {
		runner_end_operation(r);
		r->ops->done(r, result);
	} else {
		runner_schedule_step(r);
	}
}

static void runner_on_timer(struct io_timer *t) { runner_step(CONTAINER_OF(t, struct operation_runner, timer)); }
static void runner_on_step(struct fair_step *s) { runner_step(CONTAINER_OF(s, struct operation_runner, step)); }
static void runner_on_permit(struct permit *s)
{
	runner_schedule_step(CONTAINER_OF(s, struct operation_runner, permit));
}

void operation_runner_start(struct operation_runner *r, struct operation *op)
{
	ASSERT(!r->op && r->ops->calls_max > 0);
	r->op = op;
	r->timer.fire = runner_on_timer;
	r->patience.fire = runner_refuse_large;
	r->is_refused = false;
	r->step.run = runner_on_step;
	r->permit.granted = runner_on_permit;
	list_init(&r->calls);
	runner_schedule_step(r);
}

void operation_runner_stop(struct operation_runner *r)
{
	runner_end_operation(r);
	permit_release(&r->permit);
}
