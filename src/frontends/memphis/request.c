/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the steps of a request, and its calls of the JetStream API. They go through a local client with the
 * session of the request's sender, so an SDK can do exactly what its user could do with a NATS client. */
#include "memphis_internal.h"

#include "thebes/station_schema.h"

#define CALL_ATTEMPT_NS SECONDS(4) /* a request whose outcome is unknown gets no answer */
#define CALL_TOTAL_NS SECONDS(15)  /* SDKs wait for 20 s */
#define WAIT_STEP_NS MILLIS(10)
#define YIELD_NS MILLIS(1)
enum { CALLS_IN_FLIGHT_MAX = 16, ITEMS_PER_TURN = 256 };

struct sdk_call {
	struct list link; /* in sdk_request.calls */
	struct sdk_request *request;
	unsigned item;
	sdk_answer_fn *done;
	struct buf subject;
	struct local_call call;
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

static void call_free(struct sdk_call *c)
{
	local_call_cancel(&c->call);
	list_remove(&c->link);
	c->request->call_count--;
	buf_deinit(&c->subject);
	mem_free(c);
}

/* The API parses a body while it is sent, and call_done parses the answer. */
static bool call_has_room(struct local_client *client, size_t bytes)
{
	const struct memphis *m = CONTAINER_OF(client, struct sdk_request, client)->tenant->memphis;
	if (!turn_has_room(m)) return false;
	sdk_text_charge(m, bytes);
	return true;
}

static void call_print_failure(struct buf *to, struct sdk_request *r, struct slice subject, enum err result)
{
	if (result == ERR_DENIED) {
		buf_printf(to, "user %.*s ", SLICE_FMT(sdk_user_name(r)));
		local_denial_print(to, &r->client, subject);
	} else {
		buf_printf(
			to, "no leader answered %.*s: try again when a majority of the nodes runs", SLICE_FMT(subject));
	}
}

/* Takes over `answer`, which is NULL unless the result is OK. */
static void call_end(struct sdk_call *c, enum err result, json_t *answer)
{
	struct sdk_request *r = c->request;
	struct buf why = { 0 };
	if (!answer) call_print_failure(&why, r, buf_slice(&c->subject), result);
	if (why.n)
		sdk_fail(r, "%s", buf_str(&why));
	else if (c->done)
		c->done(r, c->item, answer);
	else
		(void)sdk_answer_check(r, answer);
	buf_deinit(&why);
	json_decref(answer);
	call_free(c);
}

static void call_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct sdk_call *c = CONTAINER_OF(q, struct sdk_call, call);
	struct sdk_request *r = c->request;
	call_end(c, result, m ? js_json_load_reply(m->payload) : NULL);
	request_run(r);
}

bool sdk_may(struct sdk_request *r, const char *format, ...)
{
	struct buf subject = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&subject, format, ap);
	va_end(ap);
	bool may = local_may_publish(&r->client, buf_slice(&subject));
	if (!may) {
		buf_clear(&r->denied);
		buf_append_slice(&r->denied, buf_slice(&subject));
	}
	buf_deinit(&subject);
	return may;
}

static struct sdk_call *call_new(struct sdk_request *r)
{
	struct sdk_call *c = NEW(struct sdk_call);
	c->request = r;
	c->call = (struct local_call) {
		.done = call_done, .timeout_ns = CALL_ATTEMPT_NS, .repeat_for_ns = CALL_TOTAL_NS
	};
	buf_append_str(&c->subject, "$JS.API.");
	list_push_back(&r->calls, &c->link);
	r->call_count++;
	return c;
}

/* Takes over `body`, which may be NULL. */
static void call_send(struct sdk_call *c, json_t *body)
{
	struct buf text = { 0 };
	if (body) sdk_json_append(&text, body);
	if (text.n > JS_JSON_SMALL_BYTES) sdk_text_charge(c->request->tenant->memphis, text.n);
	const struct local_msg m = { .subject = buf_slice(&c->subject), .payload = buf_slice(&text) };
	if (local_request(&c->request->client, &c->call, &m) != OK) call_end(c, ERR_DENIED, NULL);
	buf_deinit(&text);
}

void sdk_call(struct sdk_request *r, unsigned item, json_t *body, sdk_answer_fn *done, const char *format, ...)
{
	struct sdk_call *c = call_new(r);
	c->item = item;
	c->done = done;
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&c->subject, format, ap);
	va_end(ap);
	call_send(c, body);
}

static json_t *name_as_external(const struct buf *internal)
{
	struct buf name = { 0 };
	station_name_external(&name, buf_slice(internal), NULL);
	json_t *text = sdk_json_text(buf_slice(&name));
	buf_deinit(&name);
	return text;
}

static json_t *request_read_answer(
	struct operation_runner *runner, struct slice subject, enum err result, const struct local_msg *m)
{
	json_t *answer = m ? js_json_load_reply(m->payload) : NULL;
	if (answer) return answer;

	struct buf why = { 0 };
	const bool is_denied = result == ERR_DENIED || result == ERR_INVALID;
	call_print_failure(
		&why, CONTAINER_OF(runner, struct sdk_request, runner), subject, is_denied ? ERR_DENIED : result);
	answer = station_error_new(is_denied ? JS_STATION_DENIED : JS_STATION_NO_ANSWER, "");
	json_field_set(json_object_get(answer, "error"), "description", sdk_json_text(buf_slice(&why)));
	buf_deinit(&why);
	return answer;
}

static void request_operation_done(struct operation_runner *runner, json_t *result)
{
	struct sdk_request *r = CONTAINER_OF(runner, struct sdk_request, runner);
	struct operation *op = r->op;
	r->op = NULL;
	if (r->op_done)
		r->op_done(r, 0, result);
	else
		(void)sdk_answer_check(r, result);
	operation_free(op);
	request_run(r);
}

static const struct operation_runner_ops request_runner_ops = {
	.calls_max = CALLS_IN_FLIGHT_MAX, .read_answer = request_read_answer, .done = request_operation_done
};

void sdk_operation(struct sdk_request *r, enum station_request request, json_t *body, sdk_answer_fn *done)
{
	ASSERT(!r->op && r->partitions > 0);
	json_field_set(body, "station", name_as_external(&r->station));
	if (r->group.n) json_field_set(body, "group", name_as_external(&r->group));
	if (!json_object_get(body, "known_partitions"))
		json_field_set(body, "known_partitions", json_integer(r->partitions));
	if (sdk_has_failed(r) && !r->is_undoing) {
		json_decref(body);
		return;
	}

	r->op = station_operation_new(request, body);
	r->op_done = done;
	r->runner = (struct operation_runner) { .ops = &request_runner_ops,
		.io = request_io(r),
		.client = &r->client,
		.timeout_ns = CALL_ATTEMPT_NS,
		.repeat_for_ns = CALL_TOTAL_NS };
	operation_runner_start(&r->runner, r->op);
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
		if (r->call_count || r->op) return;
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

struct sdk_request *sdk_request_new(struct tenant *t, const struct auth_session *user, sdk_step *reply)
{
	struct sdk_request *r = NEW(struct sdk_request);
	r->tenant = t;
	r->reply = reply;
	r->notes = json_object();
	r->timer.fire = request_fire;
	r->client.has_room = call_has_room;
	r->client.large_bytes = JS_JSON_SMALL_BYTES;
	local_open(&r->client, t->memphis->parts.stations->locals, user);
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
		   !mem_quota_charge(&r->tenant->account->memory, bytes)) {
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
	operation_runner_stop(&r->runner);
	operation_free(r->op);
	io_timer_stop(request_io(r), &r->timer);
	list_remove(&r->link);
	r->tenant->request_count--;
	mem_quota_release(&r->tenant->account->memory, r->charged_bytes);
	local_close(&r->client);
	json_decref(r->body);
	json_decref(r->notes);
	struct buf *texts[] = { &r->reply_subject, &r->answer, &r->error, &r->denied, &r->station, &r->group,
		&r->unparsed, &r->connection };
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	mem_free(r);
}
