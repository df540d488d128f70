/* SPDX-License-Identifier: Apache-2.0 */
/* The life of a call, from the checks of its request to its destructor. */
#include "web_internal.h"

#define LEFT_NS_MAX SECONDS(60)

/* ---- timers ---- */

static void call_timer_fire(struct io_timer *timer)
{
	struct call_timer *t = CONTAINER_OF(timer, struct call_timer, timer);
	t->then(&t->call->public);
}

void call_timer_start(struct call_timer *t, uint64_t delay_ns, web_handler_fn *then)
{
	if (t->call->state == CALL_OVER) return;
	t->then = then;
	t->timer.fire = call_timer_fire;
	io_timer_start(t->call->public.parts->io, &t->timer, delay_ns);
}

void web_after(struct web_call *c, uint64_t delay_ns, web_handler_fn *then)
{
	call_timer_start(&call_of(c)->after, delay_ns, then);
}

/* ---- the end ---- */

static void call_free(struct io_task *t)
{
	struct call *k = CONTAINER_OF(t, struct call, task);
	struct web_call *c = &k->public;
	local_close(&c->client);
	call_requests_free(k);
	if (k->state_deinit) k->state_deinit(c->state);
	mem_free(c->state);
	json_decref(c->json);
	call_values_free(k);
	buf_deinit(&k->body);
	buf_deinit(&k->warning);
	mem_quota_release(k->body_memory, k->body_claim.amount);
	fair_release(&k->web->bodies, &k->body_claim);
	list_remove(&k->link);
	mem_free(k);
}

static void call_drop_exchange(struct call *k)
{
	struct web_call *c = &k->public;
	if (k->state == CALL_EVENTS) c->parts->monitor->web_event_stream_count--;
	fair_release(&k->web->streams, &k->stream_claim);
	web_attempt_cancel(&k->attempt);
	io_timer_stop(c->parts->io, &k->room.timer);
	io_timer_stop(c->parts->io, &k->watch.timer);
	c->exchange = NULL;
}

void call_end(struct call *k)
{
	if (k->state == CALL_OVER) return;
	call_drop_exchange(k);
	io_timer_stop(k->public.parts->io, &k->after.timer);
	k->state = CALL_OVER;
	k->task.run = call_free;
	io_defer(k->public.parts->io, &k->task);
}

static void call_give_up(struct web_call *c) { call_end(call_of(c)); }

static void call_on_cancel(void *arg)
{
	struct call *k = arg;
	if (!k->public.on_leave) {
		call_end(k);
		return;
	}
	call_drop_exchange(k);
	k->state = CALL_LEFT;
	call_timer_start(&k->watch, LEFT_NS_MAX, call_give_up);
	k->public.on_leave(&k->public);
}

void calls_close(struct web *w)
{
	LIST_EACH_SAFE (at, &w->calls) {
		struct call *k = CONTAINER_OF(at, struct call, link);
		ASSERT(web_has_ended(&k->public));
		call_end(k);
		list_remove_if_linked(&k->task.link);
		call_free(&k->task);
	}
}

/* ---- a streamed body ---- */

static void call_on_body(struct http_exchange *x, struct slice part, bool is_last)
{
	struct call *k = x->arg;
	ASSERT(k->on_part || (is_last && part.n == 0));
	if (k->on_part)
		k->on_part(&k->public, part, is_last);
	else
		k->has_last_part = true;
}

void web_body_read(struct web_call *c, web_part_fn *on_part)
{
	ASSERT(c->route->body == WEB_BODY_STREAMED);
	call_of(c)->on_part = on_part;
}

void web_body_pause(struct web_call *c, bool is_paused)
{
	call_of(c)->is_paused = is_paused;
	if (c->exchange) http_body_pause(c->exchange, is_paused);
}

/* ---- the start ---- */

void *web_state(struct web_call *c, size_t bytes, void (*deinit)(void *state))
{
	ASSERT(!c->state);
	call_of(c)->state_deinit = deinit;
	c->state = mem_zalloc(bytes);
	return c->state;
}

struct call *call_new(struct web *w, struct http_exchange *x, const struct web_route *route)
{
	struct call *k = NEW(struct call);
	k->public.parts = &w->parts;
	k->public.route = route;
	k->public.exchange = x;
	k->public.timeout_ns = WEB_TIMEOUT_NS;
	k->web = w;
	k->after.call = k->room.call = k->watch.call = k;
	list_init(&k->requests);
	list_push_back(&w->calls, &k->link);
	x->arg = k;
	x->on_cancel = call_on_cancel;
	return k;
}

static void call_run_handler(struct web_call *c)
{
	c->body = buf_slice(&call_of(c)->body);
	if (call_read_body(call_of(c))) c->route->handler(c);
}

/* A large body is read only after the login and call_admit_body, so that strangers cannot fill the memory. */
static void call_collect_body(struct web_call *c, struct slice part, bool is_last)
{
	struct call *k = call_of(c);
	if (!call_admit_part(k, part.n)) return;
	buf_append_slice(&k->body, part);
	if (is_last) call_run_handler(c);
}

static void call_read_input(struct web_call *c)
{
	struct call *k = call_of(c);
	bool is_streamed = c->exchange->is_streamed;
	if (!call_read_params(k) || (c->route->answer == WEB_ANSWER_EVENTS && !call_admit_stream(k))) return;
	if (!is_streamed || c->route->body == WEB_BODY_STREAMED)
		call_run_handler(c);
	else if (call_admit_body(k))
		k->on_part = call_collect_body;
	if (!is_streamed || web_has_ended(c)) return;
	ASSERT(k->on_part);
	if (k->has_last_part)
		k->on_part(c, SLICE_NULL, true);
	else
		http_body_pause(c->exchange, k->is_paused);
}

void call_start(struct web *w, struct http_exchange *x)
{
	const struct web_route *route = x->route->data;
	struct call *k = call_new(w, x, route);
	struct web_call *c = &k->public;
	const char *why = route->is_probe ? NULL : guard_host_refusal(w, x), *foreign = guard_origin_refusal(w, x);
	if (!why && !(route->is_public && strcmp(route->method, "GET") == 0)) why = foreign;
	if (why) {
		web_fail(c, 403, "%s", why);
		return;
	}
	if (x->is_streamed) {
		x->on_body = call_on_body;
		http_body_pause(x, true);
	} else {
		k->body = http_body_take(x);
	}
	if (route->is_public)
		call_read_input(c);
	else
		call_log_in(k, call_read_input);
}
