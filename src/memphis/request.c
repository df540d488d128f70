/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the steps of a request, and its calls of the JetStream API. A call is an ordinary message, checked against the
 * permissions of the request's sender, so an SDK can do exactly what its user could do with a NATS client. */
#include "memphis_internal.h"

#include "thebes/auth_requests.h"
#include "thebes/station_schema.h"

#define CALL_ATTEMPT_NS SECONDS(4) /* a request whose outcome is unknown gets no answer */
#define CALL_PAUSE_NS MILLIS(100)
#define CALL_TOTAL_NS SECONDS(15) /* SDKs wait for 20 s */
#define WAIT_STEP_NS MILLIS(10)
#define YIELD_NS MILLIS(1)
enum { CALLS_IN_FLIGHT_MAX = 16, ITEMS_PER_TURN = 256 };

struct sdk_call {
	struct list link; /* in sdk_request.calls */
	struct sdk_request *request;
	uint64_t number;
	unsigned item;
	sdk_answer_fn *done;
	struct buf subject, body, answer;
	struct io_timer timer;
	uint64_t until_ns;
	bool is_answered;
};

static void request_run(struct sdk_request *r);

static struct io *request_io(const struct sdk_request *r) { return r->tenant->memphis->io; }

/* Schemas, messages and long lists take milliseconds to parse and to print, and many may be ready together. */
static bool turn_has_room(const struct memphis *m)
{
	return schema_texts_have_room(m->parts.stations, SCHEMA_TEXT_SDK);
}

void sdk_text_charge(const struct memphis *m, size_t bytes)
{
	schema_texts_charge(m->parts.stations, SCHEMA_TEXT_SDK, bytes);
}

/* ---- calls ---- */

struct slice sdk_call_key(const void *item) { return map_key_u64(&((const struct sdk_call *)item)->number); }

/* Clients may use `_GR_.` neither as a subject nor as a reply subject, so they cannot forge an answer. */
void sdk_inbox_print(struct buf *b, const struct memphis *m)
{
	buf_printf(b, "_GR_.memphis.%016llx.", (unsigned long long)m->inbox);
}

static void call_free(struct sdk_call *c)
{
	io_timer_stop(request_io(c->request), &c->timer);
	map_del(&c->request->tenant->memphis->calls, sdk_call_key(c));
	list_remove(&c->link);
	c->request->call_count--;
	buf_deinit(&c->subject);
	buf_deinit(&c->body);
	buf_deinit(&c->answer);
	mem_free(c);
}

/* The API parses the body while it is sent, so a large one is sent by the timer, in a turn with room. */
static bool call_is_large(const struct sdk_call *c) { return c->body.n > JS_JSON_SMALL_BYTES; }

static void call_send(struct sdk_call *c)
{
	struct sdk_request *r = c->request;
	struct buf reply = { 0 };
	sdk_inbox_print(&reply, r->tenant->memphis);
	buf_append_u64(&reply, c->number);
	const struct msg m = { .subject = buf_slice(&c->subject),
		.reply = buf_slice(&reply),
		.payload = buf_slice(&c->body),
		.from = &r->sink,
		.account = r->tenant->account };
	io_timer_start(request_io(r), &c->timer, CALL_ATTEMPT_NS);
	if (call_is_large(c)) sdk_text_charge(r->tenant->memphis, c->body.n);
	(void)account_publish(r->tenant->account, &m);
	buf_deinit(&reply);
}

/* The answer may arrive inside a function of the API, which must not be entered again: the timer continues. */
static bool answer_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct tenant *t = CONTAINER_OF(sink, struct tenant, answer_sink);
	uint64_t number;
	if (m->to.n || slice_to_u64(slice_from(m->subject, sub->subject.n - 1), &number) != OK) return false;
	struct sdk_call *c = map_get(&t->memphis->calls, map_key_u64(&number));
	if (!c || c->request->tenant != t || c->is_answered) return false;
	c->is_answered = true;
	buf_append_slice(&c->answer, m->payload);
	io_timer_start(t->memphis->io, &c->timer, 0);
	return true;
}

const struct sink_ops sdk_answer_sink_ops = { .deliver = answer_deliver };

/* Returns NULL if the call must be repeated. */
static json_t *call_take_answer(struct sdk_call *c)
{
	json_t *answer = js_json_load_reply(buf_slice(&c->answer));
	sdk_text_charge(c->request->tenant->memphis, c->answer.n);
	c->is_answered = false;
	buf_clear(&c->answer);
	if (!sdk_answer_is(answer, JS_UNAVAILABLE)) return answer;
	json_decref(answer);
	return NULL;
}

static void call_fire(struct io_timer *t)
{
	struct sdk_call *c = CONTAINER_OF(t, struct sdk_call, timer);
	struct sdk_request *r = c->request;
	bool was_answered = c->is_answered;
	if ((was_answered || call_is_large(c)) && !turn_has_room(r->tenant->memphis)) {
		io_timer_start(request_io(r), t, YIELD_NS);
		return;
	}
	json_t *answer = was_answered ? call_take_answer(c) : NULL;
	if (!answer && io_now_ns(request_io(r)) < c->until_ns) {
		if (was_answered)
			io_timer_start(request_io(r), t, CALL_PAUSE_NS);
		else
			call_send(c);
		return;
	}
	if (!answer)
		sdk_fail(r, "no leader answered %s: try again when a majority of the nodes runs", buf_str(&c->subject));
	else if (c->done)
		c->done(r, c->item, answer);
	else
		(void)sdk_answer_check(r, answer);
	json_decref(answer);
	call_free(c);
	request_run(r);
}

bool sdk_may(struct sdk_request *r, const char *format, ...)
{
	struct buf subject = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&subject, format, ap);
	va_end(ap);
	bool may = subject_is_literal(buf_slice(&subject)) &&
		   auth_can_publish(&r->user, buf_slice(&subject), io_now_ns(request_io(r)));
	buf_deinit(&subject);
	return may;
}

static void request_fail_denied(struct sdk_request *r, struct buf *subject)
{
	struct buf right = { 0 };
	if (auth_missing_right(&r->user, buf_slice(subject), &right))
		sdk_fail(r, "user %.*s is not allowed to %s", SLICE_FMT(sdk_user_name(r)), buf_str(&right));
	else
		sdk_fail(r, "user %.*s is not allowed to publish to %s", SLICE_FMT(sdk_user_name(r)), buf_str(subject));
	buf_deinit(&right);
}

void sdk_call(struct sdk_request *r, unsigned item, json_t *body, sdk_answer_fn *done, const char *format, ...)
{
	struct memphis *m = r->tenant->memphis;
	struct sdk_call *c = NEW(struct sdk_call);
	*c = (struct sdk_call) { .request = r,
		.number = ++m->call_number,
		.item = item,
		.done = done,
		.timer.fire = call_fire,
		.until_ns = io_now_ns(m->io) + CALL_TOTAL_NS };
	va_list ap;
	va_start(ap, format);
	buf_append_str(&c->subject, "$JS.API.");
	buf_vprintf(&c->subject, format, ap);
	va_end(ap);
	if (body) sdk_json_append(&c->body, body);
	list_push_back(&r->calls, &c->link);
	r->call_count++;
	map_put(&m->calls, c);
	if (sdk_may(r, "%s", buf_str(&c->subject))) {
		if (call_is_large(c)) {
			sdk_text_charge(m, c->body.n);
			io_timer_start(m->io, &c->timer, YIELD_NS);
		} else {
			call_send(c);
		}
		return;
	}
	request_fail_denied(r, &c->subject);
	call_free(c);
}

bool sdk_answer_is(const json_t *answer, enum js_error_id id)
{
	return json_integer_value(json_object_get(json_object_get(answer, "error"), "err_code")) == js_error_code(id);
}

bool sdk_answer_check(struct sdk_request *r, const json_t *answer)
{
	const json_t *error = json_object_get(answer, "error");
	const char *description = json_string_value(json_object_get(error, "description"));
	if (error) sdk_fail(r, "%s", description && *description ? description : "the request failed");
	return !error;
}

size_t sdk_push(struct tenant *t, struct slice subject, struct slice header, struct slice payload)
{
	const struct msg m = { .subject = subject,
		.header = header,
		.payload = payload,
		.account = t->account,
		.audience = MSG_FOR_CLIENTS };
	return router_publish(&t->account->router, &m);
}

/* ---- steps ---- */

void sdk_fail(struct sdk_request *r, const char *format, ...)
{
	if (sdk_has_failed(r)) return;
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&r->error, format, ap);
	va_end(ap);
}

void sdk_each(struct sdk_request *r, unsigned first, unsigned last, sdk_item_step *each)
{
	r->each = each;
	r->each_next = first;
	r->each_last = last;
}

void sdk_wait(struct sdk_request *r, sdk_step *step)
{
	uint64_t now = io_now_ns(request_io(r));
	if (!r->wait_until_ns) r->wait_until_ns = now + CALL_TOTAL_NS;
	r->next = step;
	if (now < r->wait_until_ns)
		io_timer_start(request_io(r), &r->timer, WAIT_STEP_NS);
	else
		sdk_fail(r, "this node is behind the others, or the station was removed meanwhile: try again");
}

void sdk_pause(struct sdk_request *r, uint64_t time_ns, sdk_step *step)
{
	r->next = step;
	io_timer_start(request_io(r), &r->timer, time_ns);
}

void sdk_resume(struct sdk_request *r)
{
	if (io_timer_is_armed(&r->timer)) io_timer_start(request_io(r), &r->timer, 0);
}

bool sdk_yield(struct sdk_request *r, sdk_step *step)
{
	if (turn_has_room(r->tenant->memphis)) return false;
	r->next = step;
	io_timer_start(request_io(r), &r->timer, YIELD_NS);
	return true;
}

/* Returns the step that follows, or NULL. */
static sdk_step *request_take_step(struct sdk_request *r)
{
	sdk_step *step = r->next;
	r->next = NULL;
	r->each = NULL;
	if (!sdk_has_failed(r) || r->is_undoing) return step;
	r->is_undoing = r->undo != NULL;
	return r->undo;
}

static void request_run(struct sdk_request *r)
{
	for (unsigned items = 0; !io_timer_is_armed(&r->timer);) {
		bool has_item = r->each && r->each_next <= r->each_last && (!sdk_has_failed(r) || r->is_undoing);
		if (has_item && r->call_count < CALLS_IN_FLIGHT_MAX) {
			r->each(r, r->each_next++);
			if (++items == ITEMS_PER_TURN) io_timer_start(request_io(r), &r->timer, 0);
			continue;
		}
		if (r->call_count) return;
		sdk_step *step = request_take_step(r);
		if (!step) {
			r->reply(r);
			sdk_request_free(r);
			return;
		}
		step(r);
	}
}

static void request_fire(struct io_timer *t) { request_run(CONTAINER_OF(t, struct sdk_request, timer)); }

static enum msg_audience request_audience(struct sink *sink, struct slice reply)
{
	struct sdk_request *r = CONTAINER_OF(sink, struct sdk_request, sink);
	if (subject_match(r->tenant->answers.subject, reply)) return MSG_FOR_CLIENTS;
	return auth_audience(&r->user, reply, io_now_ns(request_io(r)));
}

static bool request_manages_users(struct sink *sink, struct sink_user *user)
{
	const struct auth_session *session = &CONTAINER_OF(sink, struct sdk_request, sink)->user;
	*user = auth_session_stored_user(session);
	return auth_session_manages_users(session);
}

static struct sink_origin request_origin(struct sink *sink)
{
	const struct auth_session *session = &CONTAINER_OF(sink, struct sdk_request, sink)->user;
	return (struct sink_origin) { auth_session_name(session), session };
}

static const struct sink_ops request_sink_ops = {
	.audience = request_audience, .origin = request_origin, .manages_users = request_manages_users
};

struct sdk_request *sdk_request_new(struct tenant *t, const struct auth_session *user, sdk_step *reply)
{
	struct sdk_request *r = NEW(struct sdk_request);
	r->tenant = t;
	r->sink.ops = &request_sink_ops;
	r->reply = reply;
	r->notes = json_object();
	r->timer.fire = request_fire;
	auth_session_copy(&r->user, user);
	list_init(&r->calls);
	list_push_back(&t->memphis->requests, &r->link);
	t->request_count++;
	return r;
}

/* The lists of ids in HTTP calls may have any length. */
static void request_parse(struct sdk_request *r, struct slice body)
{
	struct js_error why;
	r->body = r->control ? js_json_load_with_text(body, &why) : js_json_load(body, &why);
	if (!r->body) sdk_fail(r, "the request is not a JSON object");
}

static void request_parse_large(struct sdk_request *r)
{
	if (sdk_yield(r, request_parse_large)) return;
	request_parse(r, buf_slice(&r->unparsed));
	sdk_text_charge(r->tenant->memphis, r->unparsed.n);
	buf_deinit(&r->unparsed);
	if (!sdk_yield(r, r->first)) r->next = r->first;
}

void sdk_request_start(struct sdk_request *r, struct slice body, size_t bytes_max, sdk_step *first)
{
	r->next = r->first = first;
	size_t bytes = 3 * body.n; /* the parsed body, and a call with its content */
	if (body.n > bytes_max) {
		sdk_fail(r, "the request is larger than %zu bytes", bytes_max);
	} else if (r->tenant->request_count > SDK_REQUESTS_MAX ||
		   !mem_quota_charge(r->tenant->memphis->parts.clients->mem_quota, bytes)) {
		sdk_fail(r, "too many requests are in progress: try again");
	} else if (body.n > JS_JSON_SMALL_BYTES) { /* by the timer, so that it cannot overtake those that wait */
		r->charged_bytes = bytes;
		buf_append_slice(&r->unparsed, body);
		r->next = request_parse_large;
		io_timer_start(request_io(r), &r->timer, YIELD_NS);
	} else {
		r->charged_bytes = bytes;
		request_parse(r, body);
	}
	request_run(r);
}

void sdk_request_free(struct sdk_request *r)
{
	sdk_roll_call_end(r);
	LIST_EACH_SAFE (at, &r->calls) call_free(CONTAINER_OF(at, struct sdk_call, link));
	io_timer_stop(request_io(r), &r->timer);
	list_remove(&r->link);
	r->tenant->request_count--;
	mem_quota_release(r->tenant->memphis->parts.clients->mem_quota, r->charged_bytes);
	auth_session_release(&r->user);
	json_decref(r->body);
	json_decref(r->notes);
	struct buf *texts[] = { &r->reply_subject, &r->answer, &r->error, &r->station, &r->group, &r->unparsed,
		&r->connection };
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	mem_free(r);
}
