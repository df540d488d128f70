/* SPDX-License-Identifier: Apache-2.0 */
/* `--call nats:SUBJECT`: requests of the flow's user, whose answers arrive at `PREFIX.RANDOM.NUMBER`. Connections cannot
 * answer a local_request. No number is used twice, so a late or second answer is ignored. */
#include "call.h"

#include "flow_internal.h"
#include "thebes/base/text.h"
#include "thebes/conf.h"
#include "thebes/wire.h"

#define OVERLAP_CHECK_NS SECONDS(1)
enum { ERROR_TEXT_BYTES_MAX = 400 };

struct nats_caller {
	struct flow_port *port; /* borrowed, like the next */
	struct io *io;
	struct nats_service service;
	struct local_sub answers;
	struct buf inbox; /* with the dot before the number */
	struct list sent; /* of nats_request.link (owned), the oldest first */
	uint64_t last_number;
	uint64_t checked_until_ns;
	struct buf problem; /* why the first request of this round was postponed */
	struct io_timer timer;
};

struct nats_request {
	struct list link;
	struct flow_request *request; /* borrowed */
	uint64_t number, deadline_ns;
};

static struct nats_request *nats_request_of(struct list *link) { return CONTAINER_OF(link, struct nats_request, link); }

static struct flow_request *nats_request_take(struct nats_request *sent)
{
	struct flow_request *q = sent->request;
	list_remove(&sent->link);
	mem_free(sent);
	return q;
}

static printf_like(3, 4) void caller_postpone(struct nats_caller *c, struct flow_request *q, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	if (c->problem.n == 0) buf_vprintf(&c->problem, format, ap);
	va_end(ap);
	flow_request_postpone(q);
}

/* ---- requests ---- */

static void caller_publish(struct nats_caller *c, struct flow_request *q, struct slice header, struct slice payload)
{
	struct buf reply = { 0 };
	buf_append_slice(&reply, buf_slice(&c->inbox));
	buf_append_u64(&reply, ++c->last_number);
	const struct local_msg m = {
		.subject = c->service.subject, .reply = buf_slice(&reply), .header = header, .payload = payload
	};
	const enum err e = local_publish_to_responders(c->port->client, &m);
	buf_deinit(&reply);
	if (e != OK) {
		caller_postpone(c, q,
			e == ERR_NOT_FOUND ? "nobody listens on this subject"
					   : "the flow's user may not send requests to it");
		return;
	}
	struct nats_request *sent = NEW(struct nats_request);
	*sent = (struct nats_request) {
		.request = q, .number = c->last_number, .deadline_ns = io_now_ns(c->io) + SECONDS(c->service.timeout_s)
	};
	list_push_back(&c->sent, &sent->link);
}

static void caller_send(struct nats_caller *c, struct flow_request *q, const struct flow_msg *m)
{
	const struct flows *flows = c->port->context;
	const size_t bytes_max = size_min(flow_port_payload_bytes_max(c->port), (size_t)flows->conf->max_payload_bytes);
	struct buf header = { 0 };
	buf_append_slice(&header, m->header);
	(void)header_append(&header, SLICE("Idempotency-Key"), m->key);
	(void)header_append(&header, SLICE("Thebes-Subject"), m->subject);
	if (header.n + m->payload.n > bytes_max)
		flow_request_refuse(q, "with its headers the request exceeds the max_payload of %zu bytes", bytes_max);
	else
		caller_publish(c, q, buf_slice(&header), m->payload);
	buf_deinit(&header);
}

static void caller_continue(struct nats_caller *c)
{
	struct flow_msg m;
	for (struct flow_request *q; (q = flow_request_next(c->port, &m)) != NULL;) caller_send(c, q, &m);
	io_timer_stop(c->io, &c->timer);
	if (!list_is_empty(&c->sent)) {
		const uint64_t deadline_ns = nats_request_of(c->sent.next)->deadline_ns;
		io_timer_start(c->io, &c->timer, deadline_ns - u64_min(deadline_ns, io_now_ns(c->io)));
	} else if (c->problem.n) {
		flow_port_wait(c->port, "%s", buf_str(&c->problem));
	} else {
		flow_port_done(c->port);
	}
}

static void caller_on_timeout(struct io_timer *timer)
{
	struct nats_caller *c = CONTAINER_OF(timer, struct nats_caller, timer);
	caller_postpone(c, nats_request_take(nats_request_of(c->sent.next)), "no answer within timeout_s=%llu",
		(unsigned long long)c->service.timeout_s);
	caller_continue(c);
}

/* ---- answers ---- */

/* The headers of an error are those of ADR-32. Its code need not be a status of HTTP. */
static void caller_take_answer(struct nats_caller *c, struct flow_request *q, const struct local_msg *m)
{
	const struct slice code = header_get(m->header, SLICE("Nats-Service-Error-Code"));
	const struct slice description = header_get(m->header, SLICE("Nats-Service-Error"));
	struct buf text = { 0 };
	uint64_t status;
	if (m->status >= 300) {
		caller_postpone(c, q, "status %u", m->status);
		return;
	}
	if (!code.p && !description.p) {
		flow_request_answer(q, header_get(m->header, SLICE("Content-Type")), m->payload);
		return;
	}
	buf_append_str(&text, code.n ? "error " : "error");
	buf_append_clean(&text, slice_first(code, ERROR_TEXT_BYTES_MAX));
	if (description.n) buf_append_str(&text, ": ");
	buf_append_clean(&text, slice_first(description, ERROR_TEXT_BYTES_MAX));
	if (slice_to_u64(code, &status) == OK && status >= 400 && status < 600 &&
		!flow_status_refuses_message((unsigned)status, true))
		caller_postpone(c, q, "%s", buf_str(&text));
	else
		flow_request_refuse(q, "%s", buf_str(&text));
	buf_deinit(&text);
}

static void caller_on_answer(struct local_sub *sub, const struct local_msg *m)
{
	struct nats_caller *c = CONTAINER_OF(sub, struct nats_caller, answers);
	uint64_t number;
	if (!slice_has_prefix(m->subject, buf_slice(&c->inbox)) ||
		slice_to_u64(slice_from(m->subject, c->inbox.n), &number) != OK)
		return;
	LIST_EACH (at, &c->sent) {
		if (nats_request_of(at)->number != number) continue;
		caller_take_answer(c, nats_request_take(nats_request_of(at)), m);
		caller_continue(c);
		return;
	}
}

static void caller_on_inbox_end(struct local_sub *sub, enum err why)
{
	struct nats_caller *c = CONTAINER_OF(sub, struct nats_caller, answers);
	if (list_is_empty(&c->sent)) return;
	while (!list_is_empty(&c->sent))
		caller_postpone(c, nats_request_take(nats_request_of(c->sent.next)),
			why == ERR_DENIED ? "the flow's user may not receive its answers"
					  : "there is no memory for its answers");
	caller_continue(c);
}

/* ---- the port ---- */

static void caller_ask(struct flow_port *port)
{
	struct nats_caller *c = port->state;
	struct buf pattern = { 0 };
	buf_clear(&c->problem);
	buf_printf(&pattern, "%s*", buf_str(&c->inbox));
	if (local_sub_is_active(&c->answers) ||
		local_subscribe(port->client, &c->answers, buf_slice(&pattern), SLICE_NULL) == OK)
		caller_continue(c);
	else
		flow_port_wait(port,
			"the flow's user may not subscribe below %.*s: allow that, or set the option inbox_prefix",
			SLICE_FMT(c->service.inbox_prefix));
	buf_deinit(&pattern);
}

/* The PubAck of a stream would be taken for the answer. The search visits all streams, so it is not made for each batch. */
static bool caller_check_overlap(const struct flow_port *port, struct js_error *e)
{
	const struct stations *stations = ((const struct flows *)port->context)->stations;
	struct nats_caller *c = port->state;
	if (c && io_now_ns(c->io) < c->checked_until_ns) return true;
	const char *name = stations_overlap(stations, port->account, port->name, SLICE_NULL);
	const struct station *s = name ? stations_find(stations, port->account, slice_of_str(name)) : NULL;
	if (s && !station_listed_config(s)->no_ack)
		return js_error_set(e, JS_FLOW_INVALID,
			"call: a stream stores the subject %.*s, and would answer in place of the service",
			SLICE_FMT(port->name));
	if (c) c->checked_until_ns = io_now_ns(c->io) + OVERLAP_CHECK_NS;
	return true;
}

static bool caller_check(const struct flow_port *port, struct js_error *e)
{
	struct buf why = { 0 };
	if (flow_may_publish(port->client, port->name, &why)) return caller_check_overlap(port, e);
	(void)js_error_set(e, JS_STATION_DENIED, "%s", buf_str(&why));
	buf_deinit(&why);
	return false;
}

static void caller_open(struct flow_port *port)
{
	const struct stations *stations = ((const struct flows *)port->context)->stations;
	struct nats_caller *c = port->state = NEW(struct nats_caller);
	*c = (struct nats_caller) { .port = port,
		.io = stations->io,
		.answers = { .on_msg = caller_on_answer, .on_end = caller_on_inbox_end },
		.timer.fire = caller_on_timeout };
	const bool is_valid = nats_service_parse(&c->service, port->resource, &(struct js_error) { 0 });
	ASSERT(is_valid);
	list_init(&c->sent);
	buf_printf(&c->inbox, "%.*s.%016llx.", SLICE_FMT(c->service.inbox_prefix),
		(unsigned long long)io_random_u64(c->io));
}

static void caller_close(struct flow_port *port)
{
	struct nats_caller *c = port->state;
	local_unsubscribe(&c->answers);
	io_timer_stop(c->io, &c->timer);
	for (struct list *at; (at = list_pop_front(&c->sent)) != NULL;) mem_free(nats_request_of(at));
	buf_deinit(&c->inbox);
	buf_deinit(&c->problem);
	mem_free(c);
}

const struct flow_call_ops nats_call_ops = { { caller_check, caller_open, caller_close }, caller_ask };
