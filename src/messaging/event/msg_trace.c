/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a message is traced, collects its events, and publishes the report in the format of nats-server. */
#include "thebes/msg_trace.h"

#include <stdio.h>

#include "thebes/base/inbox_tokens.h"
#include "thebes/json_writer.h"
#include "thebes/wire.h"

#define DESTINATION_KEY SLICE("Nats-Trace-Dest")
#define HOP_KEY SLICE("Nats-Trace-Hop")
#define DISABLED SLICE("trace disabled") /* as a destination; it is no subject */
enum { REQUEST_HEADERS_MAX = 256, HOP_BYTES_MAX = 256 };

/* ---- headers ---- */

static struct slice header_with(struct buf *to, struct slice header, struct slice name, struct slice text)
{
	struct slice key, value, reason = SLICE_NULL;
	unsigned status = header_status(header, &reason);
	char reason_text[128];
	(void)snprintf(reason_text, sizeof reason_text, "%.*s", SLICE_FMT(reason));
	buf_clear(to);
	header_start(to, status, reason.n ? reason_text : NULL);
	for (size_t at = 0; header_next(header, &at, &key, &value);)
		if (!slice_eq(key, name)) (void)header_append(to, key, value);
	(void)header_append(to, name, text);
	return buf_slice(to);
}

struct msg msg_without_trace(const struct msg *m, struct buf *header)
{
	ASSERT(!(m->flags & MSG_TRACE_ONLY));
	struct msg copy = *m;
	copy.header = header_with(header, m->header, DESTINATION_KEY, DISABLED);
	copy.tail = SLICE_NULL;
	copy.preview = NULL;
	copy.trace = NULL;
	return copy;
}

static bool header_asks_only_trace(struct slice header)
{
	struct slice only = header_get(header, SLICE("Nats-Trace-Only"));
	return slice_eq(only, SLICE("1")) || slice_eq_nocase(only, SLICE("true")) || slice_eq_nocase(only, SLICE("on"));
}

/* The last digit of a W3C traceparent has the flag "sampled". */
static bool header_has_sampled_parent(struct slice header)
{
	struct slice key, value;
	for (size_t at = 0; header_next(header, &at, &key, &value);)
		if (slice_eq_nocase(key, SLICE("traceparent")) && value.n > 3 && value.p[value.n - 3] == '-' &&
			slice_find(SLICE("13579bdfBDF"), value.p[value.n - 1]) >= 0)
			return true;
	return false;
}

/* Writes the headers as an object of lists. */
static void request_put_headers(struct buf *b, struct slice header)
{
	struct slice keys[REQUEST_HEADERS_MAX], values[REQUEST_HEADERS_MAX];
	size_t count = 0;
	for (size_t at = 0; count < REQUEST_HEADERS_MAX && header_next(header, &at, &keys[count], &values[count]);)
		count += values[count].n > 0;
	struct buf name = { 0 };
	json_begin_object(b, "header");
	for (size_t i = 0; i < count && b->n < MSG_TRACE_REPORT_BYTES_MAX; i++) {
		if (values[i].n == 0) continue; /* listed with an earlier one */
		buf_clear(&name);
		buf_append_slice(&name, keys[i]);
		json_begin_array(b, buf_str(&name));
		const size_t start = b->n;
		for (size_t k = i; k < count; k++) {
			if (!slice_eq(keys[k], keys[i])) continue;
			json_put_text(
				b, NULL, slice_first(values[k], MSG_TRACE_REPORT_BYTES_MAX / REQUEST_HEADERS_MAX));
			values[k] = SLICE_NULL;
		}
		json_end_array(b);
		if (!slice_eq(keys[i], DESTINATION_KEY)) inbox_tokens_hide_from(b, start); /* the report goes there */
	}
	json_end_object(b);
	buf_deinit(&name);
}

/* ---- events ---- */

/* Returns NULL if the report is full. */
static struct buf *event_begin(const struct msg *m, const char *type)
{
	struct msg_trace *t = m->trace;
	ASSERT(t);
	if (t->events.n >= MSG_TRACE_REPORT_BYTES_MAX) return NULL;
	json_begin_object(&t->events, NULL);
	json_put_str(&t->events, "type", type);
	json_put_time(&t->events, "ts", io_wall_ns(t->home->auth->io));
	return &t->events;
}

static void event_end(struct buf *b, const char *error)
{
	if (error) json_put_str(b, "error", error);
	json_end_object(b);
}

static void event_put_peer(struct buf *b, struct msg_trace_peer peer)
{
	json_put_u64(b, "kind", peer.kind);
	json_put_u64(b, "cid", peer.id);
	if (peer.name.n) json_put_text(b, "name", peer.name);
}

void msg_trace_refused(const struct msg *m, struct slice error)
{
	struct buf *b = &m->trace->events;
	ASSERT(b->n > 0 && b->p[b->n - 1] == '}');
	b->n--;
	json_put_text(b, "error", error);
	json_end_object(b);
}

static struct buf *egress_begin(const struct msg *m, struct msg_trace_peer to)
{
	struct buf *b = event_begin(m, "eg");
	if (b) event_put_peer(b, to);
	if (b && to.kind != MSG_TRACE_ROUTE && m->account != m->trace->entered)
		json_put_text(b, "acc", m->account->name);
	return b;
}

void msg_trace_egress(const struct msg *m, struct msg_trace_peer to, const struct sub *s, const char *error)
{
	struct buf *b = egress_begin(m, to);
	if (!b) return;
	if (s) json_put_text(b, "sub", s->subject);
	if (s && s->queue.n) json_put_text(b, "queue", s->queue);
	event_end(b, error);
}

bool msg_trace_may_hop(const struct msg *m, struct msg_trace_peer to, bool can_continue)
{
	if (can_continue || !(m->flags & MSG_TRACE_ONLY)) return true;
	msg_trace_egress(m, to, NULL, "Not delivered because remote does not support message tracing");
	return false;
}

struct slice msg_trace_hop(const struct msg *m, struct msg_trace_peer to, bool can_continue, struct buf *to_header)
{
	struct msg_trace *t = m->trace;
	if (!can_continue) {
		msg_trace_egress(m, to, NULL,
			"Message delivered but remote does not support message tracing so no trace event generated "
			"from "
			"there");
		return msg_without_trace(m, to_header).header;
	}
	char hop[HOP_BYTES_MAX + 16];
	(void)snprintf(hop, sizeof hop, "%.*s%s%u", SLICE_FMT(t->hop), t->hop.n ? "." : "", ++t->hop_count);
	struct buf *b = egress_begin(m, to);
	if (b) json_put_str(b, "hop", hop);
	if (b) event_end(b, NULL);
	return header_with(to_header, m->header, HOP_KEY, slice_of_str(hop));
}

void msg_trace_stream(
	const struct msg *m, struct slice stream, struct slice subject, bool has_interest, const char *error)
{
	struct buf *b = event_begin(m, "js");
	if (!b) return;
	json_put_text(b, "stream", stream);
	if (!error) json_put_text(b, "subject", subject);
	if (!error && !has_interest) json_put_bool(b, "nointerest", true);
	event_end(b, error);
}

static void event_add_move(
	const struct msg *m, const char *type, const struct account *account, bool has_from, struct slice to)
{
	struct buf *b = event_begin(m, type);
	if (!b) return;
	if (account) json_put_text(b, "acc", account->name);
	if (has_from) json_put_text(b, "from", m->subject);
	json_put_text(b, "to", to);
	event_end(b, NULL);
}

void msg_trace_mapping(const struct msg *m, struct slice to) { event_add_move(m, "sm", NULL, false, to); }

void msg_trace_stream_export(const struct msg *m, const struct account *importer, struct slice to)
{
	event_add_move(m, "se", importer, false, to);
}

void msg_trace_service_import(const struct msg *m, const struct account *exporter, struct slice to)
{
	event_add_move(m, "si", exporter, true, to);
}

/* ---- beginning and end ---- */

bool msg_trace_is_possible(const struct account *account, struct slice header)
{
	return header.n && (account->trace.destination.n || memmem(header.p, header.n, "Nats-Trace-Dest", 15));
}

/* Sets the destination, unless the message is not to be traced. Returns true if it is that of the account. */
static bool trace_find_destination(struct msg_trace *t, const struct msg *m)
{
	struct slice named = header_get(m->header, DESTINATION_KEY);
	if (named.n || !header_has_sampled_parent(m->header)) {
		t->destination = slice_eq(named, DISABLED) ? SLICE_NULL : named;
		return false;
	}
	t->destination = buf_slice(&t->home->trace.destination);
	return true;
}

static void trace_start(struct msg_trace *t, struct msg *m, struct msg_trace_peer from, bool is_only)
{
	t->entered = m->account;
	if (from.kind != MSG_TRACE_CLIENT) t->hop = slice_first(header_get(m->header, HOP_KEY), HOP_BYTES_MAX);
	buf_append_str(&t->request, "{");
	request_put_headers(&t->request, m->header);
	json_put_u64(&t->request, "msgsize", m->header.n + m->payload.n);
	json_end_object(&t->request);
	m->trace = t;
	m->flags |= is_only ? MSG_TRACE_ONLY : 0;
	m->preview = NULL;
	buf_append_byte(&t->events, '[');
	struct buf *b = event_begin(m, "in");
	ASSERT(b);
	event_put_peer(b, from);
	json_put_text(b, "acc", m->account->name);
	json_put_text(b, "subj", m->subject);
	event_end(b, NULL);
}

/* The server publishes the report with its own rights, so its requests and reserved subjects are no destination. A
 * server behind a leaf connection uses `_R_.` for a trace through one of its imports. */
static bool destination_is_allowed(const struct msg_trace *t, struct msg_trace_peer from, struct auth_session *session)
{
	bool is_import = from.kind == MSG_TRACE_LEAF && slice_has_prefix(t->destination, SLICE("_R_."));
	return (is_import || auth_can_reply(t->destination)) && !account_is_sdk_subject(t->home, t->destination) &&
	       auth_can_publish(session, t->destination, io_now_ns(t->home->auth->io));
}

enum msg_trace_verdict msg_trace_begin(
	struct msg_trace *t, struct msg *m, struct msg_trace_peer from, struct auth_session *session)
{
	ASSERT(from.kind != MSG_TRACE_ROUTE && !m->trace);
	*t = (struct msg_trace) { .home = m->account };
	bool is_of_account = trace_find_destination(t, m);
	if (t->destination.n == 0) return MSG_TRACE_PASS;
	bool is_only = !is_of_account && header_asks_only_trace(m->header);
	unsigned percent = t->home->trace.percent;
	if (is_of_account && from.kind == MSG_TRACE_CLIENT && io_random_u64(t->home->auth->io) % 100 >= percent) {
		*m = msg_without_trace(m, &t->header);
		return MSG_TRACE_PASS;
	}
	if (t->destination.n > SUBJECT_BYTES_MAX || !subject_is_literal(t->destination))
		return is_only ? MSG_TRACE_DROP : MSG_TRACE_PASS;
	if (!is_of_account && !destination_is_allowed(t, from, session)) return MSG_TRACE_DENIED;
	trace_start(t, m, from, is_only);
	return MSG_TRACE_PASS;
}

enum msg_trace_verdict msg_trace_continue(
	struct msg_trace *t, struct msg *m, struct msg_trace_peer from, struct account *home)
{
	ASSERT(from.kind == MSG_TRACE_ROUTE && !m->trace);
	*t = (struct msg_trace) { .home = home };
	bool is_only = !trace_find_destination(t, m) && header_asks_only_trace(m->header);
	if (!subject_is_literal(t->destination)) return is_only ? MSG_TRACE_DROP : MSG_TRACE_PASS;
	trace_start(t, m, from, is_only);
	return MSG_TRACE_PASS;
}

static void trace_report(const struct msg_trace *t)
{
	const struct auth *auth = t->home->auth;
	struct buf report = { 0 };
	json_begin(&report);
	if (auth->describe_server) {
		json_key(&report, "server");
		auth->describe_server(auth->describe_server_arg, &report);
	}
	json_put_raw(&report, "request", buf_slice(&t->request));
	if (t->hop_count) json_put_u64(&report, "hops", t->hop_count);
	const size_t events_at = report.n;
	json_put_raw(&report, "events", buf_slice(&t->events));
	inbox_tokens_hide_from(&report, events_at);
	json_end_array(&report);
	json_end_object(&report);
	const struct msg m = { .subject = t->destination, .payload = buf_slice(&report), .account = t->home };
	(void)router_publish(&t->home->router, &m);
	buf_deinit(&report);
}

void msg_trace_end(struct msg_trace *t)
{
	if (t->entered) trace_report(t);
	buf_deinit(&t->request);
	buf_deinit(&t->events);
	buf_deinit(&t->header);
}
