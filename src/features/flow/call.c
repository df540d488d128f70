/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of a flow to its service. A result is kept until its message has ended, so a round that is shortened or
 * repeated does not ask again.
 *
 *   DUE ──flow_request_next──> SENT ──> ANSWERED or REFUSED
 *    └──<──postponed, or cancelled──┘ */
#include "call.h"

#include "flow_internal.h"
#include "thebes/base/text.h"
#include "thebes/lineage_cause.h"
#include "thebes/station_messages.h"
#include "thebes/wire.h"

#define ROUND_NS SECONDS(1) /* then no request begins until the answers are written */
#define TEST_ROUND_NS SECONDS(10)
#define TEST_HEADER "Thebes-Flow-Test"
enum { RESULTS_BYTES_MAX = 4 * 1024 * 1024 }; /* the same */

enum request_state { REQUEST_DUE, REQUEST_SENT, REQUEST_ANSWERED, REQUEST_REFUSED };

struct flow_request {
	struct call_step *call; /* borrowed */
	struct list link;
	uint64_t id;  /* the sequence; in a test, which has several streams, the index */
	size_t index; /* in the batch of this round */
	enum request_state state;
	uint64_t sent_ns;
	struct buf
		result; /* header and payload of the new message, or the reason of the refusal. Empty: it is dropped */
	size_t header_bytes;
};

struct call_step {
	struct flow_port_owner service;
	struct flow_port_owner *step; /* borrowed, like the next two */
	struct flow_batch *batch;
	struct mem_quota *memory; /* may be NULL */
	struct list requests;     /* of flow_request.link (owned), in the order of the batch */
	struct map by_id;
	struct list *next; /* no request before it begins in this round */
	size_t sent_count, result_bytes;
	uint64_t until_ns;
	uint64_t source;   /* in the keys */
	bool is_postponed; /* in this round */
	bool is_probing;   /* after a problem, one request is in flight until the service answers */
	struct buf header, key;
	struct expr_input *input; /* owned */
};

void flows_set_caller(struct flows *flows, const struct flow_call_ops *ops, const struct conf *conf)
{
	flows->caller = ops;
	flows->conf = conf;
}

/* The login and the method are the same for all messages, and so is a path that is not computed. An answer about those is not
 * about this message. */
bool flow_status_refuses_message(unsigned status, bool may_be_unknown)
{
	static const unsigned of_endpoint[] = { 401, 402, 403, 404, 405, 407, 408, 410, 421, 425, 426, 429 };
	if (may_be_unknown && (status == 404 || status == 405 || status == 410)) return true;
	for (size_t i = 0; i < COUNT_OF(of_endpoint); i++)
		if (status == of_endpoint[i]) return false;
	return status / 100 == 4;
}

static bool call_is_test(const struct call_step *c) { return c->step->run == NULL; }

static void call_count(const struct call_step *c, enum flow_count count, uint64_t n)
{
	if (!call_is_test(c)) c->step->run->activity->counts[count] += n;
}

/* ---- a request ---- */

static struct flow_request *flow_request_of(struct list *link) { return CONTAINER_OF(link, struct flow_request, link); }
static struct slice flow_request_key(const void *item) { return map_key_u64(&((const struct flow_request *)item)->id); }
static bool flow_request_has_result(const struct flow_request *q) { return q->state >= REQUEST_ANSWERED; }

static void flow_request_free(struct flow_request *q)
{
	struct call_step *c = q->call;
	(void)map_del(&c->by_id, flow_request_key(q));
	list_remove(&q->link);
	c->result_bytes -= q->result.n;
	if (c->memory) mem_quota_release(c->memory, q->result.n);
	buf_deinit(&q->result);
	mem_free(q);
}

/* A service relies on the headers that the flow sets, so those of a producer are left out. */
static bool header_is_for_service(struct slice name)
{
	static const char *const own[] = { "Idempotency-Key", "Thebes-Subject", TEST_HEADER, CAUSE_HEADER };
	for (size_t i = 0; i < COUNT_OF(own); i++)
		if (slice_eq_nocase(name, slice_of_str(own[i]))) return false;
	return !slice_has_prefix(name, SLICE("Nats-Trace-"));
}

static struct flow_msg call_describe(struct call_step *c, const struct flow_item *item, uint64_t id)
{
	struct buf kept = { 0 }, cause = { 0 };
	struct slice name, value;
	buf_clear(&c->header);
	buf_clear(&c->key);
	for (size_t at = 0; header_next(item->edited.header, &at, &name, &value);)
		if (header_is_for_service(name)) (void)header_append(&kept, name, value);
	dead_letter_header(&c->header, buf_slice(&kept));
	if (call_is_test(c)) {
		(void)header_append(&c->header, SLICE(TEST_HEADER), SLICE("true"));
	} else {
		cause_print(&cause, c->step->run->task->stream, item->seq);
		(void)header_append(&c->header, SLICE(CAUSE_HEADER), buf_slice(&cause));
	}
	buf_append_slice(&c->key, c->service.port.flow);
	if (!window_result_id_print(&c->key, call_is_test(c) ? 0 : c->step->run->keys.windows, item))
		buf_printf(&c->key, ":%llu:%llu:%lld", (unsigned long long)c->source, (unsigned long long)id,
			(long long)item->time_ns);
	buf_append_str(&c->key, ":call");
	buf_deinit(&kept);
	buf_deinit(&cause);
	return (struct flow_msg) { .header = buf_slice(&c->header),
		.payload = item->edited.payload,
		.subject = item->in.subject,
		.key = buf_slice(&c->key) };
}

/* The first request always begins, so that each round makes progress. */
static bool call_has_room(const struct call_step *c)
{
	if (c->next == c->requests.next) return true;
	return !c->is_postponed && c->sent_count < (c->is_probing ? 1 : c->step->definition->call.parallel) &&
	       c->result_bytes < RESULTS_BYTES_MAX && io_now_ns(c->service.io) < c->until_ns &&
	       !(c->memory && mem_quota_is_full(c->memory));
}

struct flow_request *flow_request_next(struct flow_port *port, struct flow_msg *m)
{
	struct call_step *c = CONTAINER_OF(port->owner, struct call_step, service);
	ASSERT(c->service.outcome == PORT_BUSY);
	while (c->next != &c->requests && flow_request_has_result(flow_request_of(c->next))) c->next = c->next->next;
	if (c->next == &c->requests || !call_has_room(c)) return NULL;
	struct flow_request *q = flow_request_of(c->next);
	c->next = c->next->next;
	c->sent_count++;
	q->state = REQUEST_SENT;
	q->sent_ns = io_now_ns(c->service.io);
	*m = call_describe(c, &c->batch->items[q->index], q->id);
	return q;
}

static void flow_request_end(struct flow_request *q, enum request_state state)
{
	struct call_step *c = q->call;
	ASSERT(q->state == REQUEST_SENT && c->service.outcome == PORT_BUSY);
	q->state = state;
	c->sent_count--;
	c->is_postponed |= state == REQUEST_DUE;
	c->is_probing = c->is_postponed;
	c->result_bytes += q->result.n;
	if (c->memory) mem_quota_charge_unchecked(c->memory, q->result.n);
	call_count(c, FLOW_COUNT_calls, 1);
	call_count(c, FLOW_COUNT_call_errors, state != REQUEST_ANSWERED);
	call_count(c, FLOW_COUNT_call_us, (io_now_ns(c->service.io) - q->sent_ns) / 1000);
}

void flow_request_postpone(struct flow_request *q) { flow_request_end(q, REQUEST_DUE); }

void flow_request_refuse(struct flow_request *q, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&q->result, format, ap);
	va_end(ap);
	flow_request_end(q, REQUEST_REFUSED);
}

static void header_print_with_type(struct buf *to, struct slice block, struct slice content_type)
{
	struct slice name, value;
	for (size_t at = 0; header_next(block, &at, &name, &value);)
		if (!slice_eq_nocase(name, SLICE("Content-Type"))) (void)header_append(to, name, value);
	(void)header_append(to, SLICE("Content-Type"), content_type);
}

void flow_request_answer(struct flow_request *q, struct slice content_type, struct slice payload)
{
	const struct call_step *c = q->call;
	const struct flow_msg *asked = &c->batch->items[q->index].edited;
	const struct expr *into = c->step->definition->call.into;
	if (into && payload.n == 0) payload = SLICE("null");
	struct expr_edited edited = { .payload = payload };
	if (payload.n == 0 && c->step->definition->dialect == EXPR_DIALECT_CHECKED) {
		flow_request_refuse(q, "its answer is empty, so it cannot replace the payload");
		return;
	}
	if (payload.n == 0) { /* an older flow drops the message */
		flow_request_end(q, REQUEST_ANSWERED);
		return;
	}
	if (into && !expr_field_put(into, c->input, asked->payload, payload, &edited)) {
		flow_request_refuse(q, "its answer cannot become a field: %s", edited.problem);
		return;
	}
	if (!into && flow_text_is_line(content_type))
		header_print_with_type(&q->result, asked->header, content_type);
	else
		buf_append_slice(&q->result, asked->header);
	q->header_bytes = q->result.n;
	buf_append_slice(&q->result, edited.payload);
	flow_request_end(q, REQUEST_ANSWERED);
}

/* ---- a round ---- */

void call_prepare_item(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d)
{
	if (!d->call.into || item->is_tombstone || item->failure.n || item->edited.payload.p != item->in.payload.p)
		return;
	struct slice json;
	const char *problem = expr_payload_json(b->input, &json);
	if (problem)
		flow_item_fail(b, item, "it cannot take the answer as a field: %s", problem);
	else if (json.p != item->in.payload.p)
		item->edited.payload = flow_batch_copy(b, json);
}

/* A tombstone passes without a call: the empty answer to it would fail it, and its key would stay in the target. */
static void call_list_requests(struct call_step *c)
{
	struct list earlier;
	list_init(&earlier);
	list_splice_back(&earlier, &c->requests);
	for (size_t i = 0; i < c->batch->count; i++) {
		const struct flow_item *item = &c->batch->items[i];
		const uint64_t id = call_is_test(c) ? i : item->seq;
		if (!flow_item_is_open(item) || item->way != WAY_TO || item->is_tombstone) continue;
		struct flow_request *q = map_get(&c->by_id, map_key_u64(&id));
		if (!q) {
			q = NEW(struct flow_request);
			*q = (struct flow_request) { .call = c, .id = id };
			(void)map_put(&c->by_id, q);
		}
		if (q->state == REQUEST_SENT) q->state = REQUEST_DUE;
		q->index = i;
		list_remove_if_linked(&q->link);
		list_push_back(&c->requests, &q->link);
	}
	while (!list_is_empty(&earlier)) flow_request_free(flow_request_of(earlier.next));
}

/* Returns false, and changes nothing, if the first request has no result. */
static bool call_apply(struct call_step *c)
{
	struct flow_batch *b = c->batch;
	LIST_EACH (at, &c->requests) {
		const struct flow_request *q = flow_request_of(at);
		const struct slice result = buf_slice(&q->result);
		struct flow_item *item = &b->items[q->index];
		if (!flow_request_has_result(q)) {
			if (at == c->requests.next) return false;
			b->count = q->index;
			break;
		}
		if (q->state == REQUEST_REFUSED) {
			item->is_stepped = true;
			flow_item_fail(b, item, "%s %.*s: %.*s", c->service.noun, SLICE_FMT(c->service.port.name),
				SLICE_FMT(result));
		} else if (result.n == 0) {
			item->is_dropped = true;
		} else {
			item->edited.header = flow_batch_copy(b, slice_first(result, q->header_bytes));
			item->edited.payload = flow_batch_copy(b, slice_from(result, q->header_bytes));
			item->edited.hints = SLICE_NULL;
		}
	}
	return true;
}

static void call_on_end(struct flow_port_owner *service)
{
	struct call_step *c = CONTAINER_OF(service, struct call_step, service);
	struct flow_port_owner *step = c->step;
	const bool waits = service->outcome == PORT_WAITS;
	if ((waits && call_is_test(c)) || !call_apply(c)) {
		ASSERT(waits);
		step->port.trouble = service->port.trouble;
		buf_clear(&step->reason);
		buf_append_slice(&step->reason, buf_slice(&service->reason));
		port_end(step, PORT_WAITS);
		return;
	}
	if (waits) step->log(step, buf_slice(&service->reason));
	step->outcome = PORT_DONE;
	if (!port_run_function(step, c->batch)) step->ended(step);
}

/* ---- life ---- */

static void call_on_log(struct flow_port_owner *service, struct slice line)
{
	struct flow_port_owner *step = CONTAINER_OF(service, struct call_step, service)->step;
	step->log(step, line);
}

static void port_init_service(struct flow_port_owner *o, const struct flow_port_owner *step)
{
	const struct call_definition *d = &step->definition->call;
	const struct flows *flows = step->flows;
	*o = (struct flow_port_owner) { .io = step->io,
		.ended = call_on_end,
		.log = call_on_log,
		.noun = "connector",
		.ops = flows->caller ? &flows->caller->port : NULL,
		.port = { .context = flows->connector_context,
			.name = d->connector,
			.resource = d->resource,
			.owner = o } };
	port_bind(o, step->port.client, step->port.flow);
	if (!slice_eq(d->connector, SLICE(FLOW_CALL_NATS))) return;
	const ptrdiff_t options = slice_find(d->resource, '?');
	o->noun = "service";
	o->ops = &nats_call_ops.port;
	o->port.context = flows_of(&flows->kind);
	o->port.name = options < 0 ? d->resource : slice_first(d->resource, (size_t)options);
}

static bool step_has_call(const struct flow_port_owner *step)
{
	return step->definition && step->definition->call.connector.n;
}

bool call_step_check(const struct flow_port_owner *step, struct js_error *e)
{
	struct flow_port_owner service;
	if (!step_has_call(step)) return true;
	if (step->call) return port_check(&step->call->service, e);
	port_init_service(&service, step);
	return port_check(&service, e);
}

/* A test has keys of its own, so that a service does not take the real request for a repeat. */
static struct call_step *call_step_new(struct flow_port_owner *step)
{
	const struct auth *auth = step->flows->stations->auth;
	const struct slice stream = step->run ? step->run->task->stream : SLICE_NULL;
	struct call_step *c = NEW(struct call_step);
	c->step = step;
	c->input = expr_input_new();
	c->memory = auth->memory;
	c->source = (stream.n ? hash_bytes(stream.p, stream.n, 0) : io_random_u64(step->io)) >> 1;
	list_init(&c->requests);
	map_init(&c->by_id, auth->seed, flow_request_key);
	port_init_service(&c->service, step);
	return c;
}

bool call_step_start(struct flow_port_owner *step, struct flow_batch *b)
{
	if (!step_has_call(step)) return false;
	if (!step->call) step->call = call_step_new(step);
	struct call_step *c = step->call;
	ASSERT(step->outcome != PORT_BUSY && c->service.outcome != PORT_BUSY);
	c->batch = b;
	call_list_requests(c);
	if (call_apply(c)) return false;
	c->next = c->requests.next;
	c->sent_count = 0;
	c->is_postponed = false;
	c->until_ns = io_now_ns(step->io) + (call_is_test(c) ? TEST_ROUND_NS : ROUND_NS);
	port_open(&c->service);
	step->outcome = c->service.outcome = PORT_BUSY;
	((const struct flow_call_ops *)c->service.ops)->ask(&c->service.port);
	return true;
}

void call_step_forget(struct flow_port_owner *step, uint64_t seq)
{
	struct flow_request *q = step->call ? map_get(&step->call->by_id, map_key_u64(&seq)) : NULL;
	if (!q) return;
	ASSERT(step->call->service.outcome != PORT_BUSY);
	flow_request_free(q);
}

void call_step_close(struct flow_port_owner *step)
{
	struct call_step *c = step->call;
	if (!c) return;
	port_close(&c->service);
	while (!list_is_empty(&c->requests)) flow_request_free(flow_request_of(c->requests.next));
	map_deinit(&c->by_id);
	buf_deinit(&c->header);
	buf_deinit(&c->key);
	expr_input_free(c->input);
	mem_free(c);
	step->call = NULL;
}
