/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of a dispatcher to single partitions, and their answers. Each request has an inbox of its own, so an answer
 * that comes late is never taken for that of a later request.
 *
 *   open ──all messages, or a status──> ended
 *     └──a silent second──> lapsed: its credit is free again ──> ended, or forgotten */
#include "pulls/dispatcher.h"

#include <stdio.h>

#include "thebes/local.h"
#include "thebes/station_messages.h"

#define SILENCE_NS SECONDS(1)
#define WATCH_NS SECONDS(4)         /* short, because not every loss of a probe is noticed */
#define LAPSED_NS SECONDS(30)       /* for so long, late messages are returned */
#define SUCCESSOR_NS MILLIS(10)     /* a leader with a full disk may end each request at once */
enum { SUB_PULL_TEXT_BYTES = 700 }; /* two names of up to 255 bytes, and a prefix */

static struct slice sub_pull_key(const void *item) { return map_key_u64(&((const struct sub_pull *)item)->number); }

/* ---- the end of a request ---- */

/* Frees the credit of the request, and lets its partition get another probe. */
static void sub_pull_release(struct dispatcher *d, struct sub_pull *s, uint64_t credit)
{
	struct dispatcher_part *part = &d->parts[s->index];
	if (part->poll == s->number) part->poll = 0;
	if (part->watch == s->number) part->watch = 0;
	if (s->has_lapsed) return;
	ASSERT(part->lent >= credit && (!s->pull || s->pull->lent >= credit));
	part->lent -= credit;
	if (s->pull) s->pull->lent -= credit;
}

static void sub_pull_free(struct dispatcher *d, struct sub_pull *s)
{
	sub_pull_release(d, s, s->left);
	(void)map_del(&d->by_number, sub_pull_key(s));
	list_remove(&s->link);
	list_remove_if_linked(&s->link_by_pull);
	mem_free(s);
}

void sub_pulls_detach(struct client_pull *p)
{
	for (struct list *at; (at = list_pop_front(&p->sub_pulls)) != NULL;)
		CONTAINER_OF(at, struct sub_pull, link_by_pull)->pull = NULL;
}

static void part_settle(struct dispatcher *d, const struct sub_pull *s, enum part_state state)
{
	struct dispatcher_part *part = &d->parts[s->index];
	part->state = state;
	part->ready = 0;
	part->is_full = part->is_withholding = false;
	part->settled = u64_max(part->settled, s->number);
}

static void part_fail(struct dispatcher *d, const struct sub_pull *s, enum part_state state, uint64_t pause_ns)
{
	part_settle(d, s, state);
	part_set_pending(d, s, 0);
	d->parts[s->index].retry_ns = io_now_ns(dispatcher_io(d)) + pause_ns;
	dispatcher_tick_within(d, pause_ns);
}

bool sub_pulls_check(struct dispatcher *d)
{
	const uint64_t now = io_now_ns(dispatcher_io(d));
	bool awaits_messages = false;
	LIST_EACH_SAFE (at, &d->sub_pulls) {
		struct sub_pull *s = CONTAINER_OF(at, struct sub_pull, link);
		if (now >= s->until_ns && (s->has_lapsed || s->kind == SUB_PULL_WATCH)) {
			sub_pull_free(d, s);
			continue;
		}
		awaits_messages |= s->kind == SUB_PULL_TAKE;
		if (now < s->until_ns) continue;
		diag_count(dispatcher_diag(d), COUNTER_dispatcher_silences);
		sub_pull_release(d, s, s->left);
		s->has_lapsed = true;
		s->until_ns = now + LAPSED_NS;
		part_fail(d, s, PART_UNREACHABLE, DISPATCHER_TICK_NS);
	}
	return awaits_messages;
}

/* ---- statuses ---- */

static void probe_note_limits(struct dispatcher *d, const struct sub_pull *s, struct slice header)
{
	struct slice rest = header_get(header, SLICE(PULL_LIMITS_HEADER));
	int64_t *const values[] = { &d->limits.batch, &d->limits.expires_ns, &d->limits.bytes, &d->limits.waiting };
	for (size_t i = 0; i < COUNT_OF(values); i++) {
		const ptrdiff_t blank = slice_find(rest, ' ');
		if (slice_to_i64(blank < 0 ? rest : slice_first(rest, (size_t)blank), values[i]) != OK) *values[i] = 0;
		rest = blank < 0 ? SLICE_NULL : slice_from(rest, (size_t)blank + 1);
	}
	d->limits_number = u64_max(d->limits_number, s->number);
}

static bool status_is(struct slice status, const char *text) { return slice_has_prefix(status, slice_of_str(text)); }

/* Returns false unless the status is an ordinary end of the request. */
static bool sub_pull_on_result(struct dispatcher *d, const struct sub_pull *s, struct slice status, struct slice header)
{
	struct dispatcher_part *part = &d->parts[s->index];
	const bool is_full = status_is(status, PULL_STATUS_FULL);
	const bool is_withholding = is_full || status_is(status, PULL_STATUS_WITHHELD);
	const bool is_ready = status_is(status, PULL_STATUS_READY) || status_is(status, PULL_STATUS_TOO_LARGE);
	struct client_pull *p = s->has_lapsed ? NULL : s->pull;
	uint64_t pending;
	if (slice_to_u64(header_get(header, SLICE(PULL_PENDING_HEADER)), &pending) != OK) pending = 0;
	part_set_pending(d, s, pending);

	if (is_ready) {
		uint64_t count = 0;
		if (slice_to_u64(header_get(header, SLICE(PULL_READY_HEADER)), &count) != OK) count = 0;
		part->state = PART_SERVING;
		part->is_full = part->is_withholding = false;
		part->ready = u64_max(count - u64_min(count, part->lent), 1);
		if (p) client_pull_stop(p, PULL_STATUS_TOO_LARGE);
	} else if (is_withholding || status_is(status, "404") || status_is(status, "408")) {
		if (s->kind == SUB_PULL_WATCH) return true; /* it has expired */
		part_settle(d, s, PART_SERVING);
		part->is_full = is_full;
		part->is_withholding = is_withholding;
		/* An ordered group holds messages back until the client has acknowledged those that it has. */
		if (p && p->has_messages && status_is(status, PULL_STATUS_TIMEOUT))
			client_pull_stop(p, PULL_STATUS_TIMEOUT);
	} else {
		return false;
	}
	return true;
}

static void sub_pull_on_failure(struct dispatcher *d, const struct sub_pull *s, struct slice status)
{
	if (status_is(status, PULL_STATUS_DELETED)) {
		part_fail(d, s, PART_MISSING, DISPATCHER_TICK_NS);
		LIST_EACH (at, &d->pulls) client_pull_stop(client_pull_at(at), PULL_STATUS_DELETED);
	} else if (status_is(status, PULL_LEADERSHIP_CHANGE) || status_is(status, PULL_STATUS_SHUTDOWN)) {
		part_fail(d, s, PART_UNREACHABLE, SUCCESSOR_NS);
	} else if (status_is(status, "503")) { /* from the leader, or from the relay for want of one */
		const struct station *partition = dispatcher_partition(d, s->index);
		const struct relay *relay = d->home->api->stations->relay;
		const bool lacks_leader = partition && relay && !relay_leader(relay, station_group(partition));
		part_fail(d, s, lacks_leader ? PART_UNREACHABLE : PART_MISSING, DISPATCHER_TICK_NS);
	} else {
		buf_clear(&d->refusal);
		buf_append_slice(&d->refusal, status);
		part_fail(d, s, PART_REFUSING, DISPATCHER_TICK_NS);
		if (!status_is(status, "409 Exceeded MaxRequest")) return;
		d->limits_number = 0; /* they have changed */
		if (!s->pull) return;
		s->pull->is_refused = true;
		client_pull_activate(s->pull);
	}
}

static void sub_pull_on_status(struct dispatcher *d, struct sub_pull *s, struct slice header)
{
	const struct slice line = slice_from(header, size_min(header.n, strlen("NATS/1.0 ")));
	const ptrdiff_t end = slice_find(line, '\r');
	const struct slice status = end < 0 ? line : slice_first(line, (size_t)end);
	if (!sub_pull_on_result(d, s, status, header))
		sub_pull_on_failure(d, s, status);
	else if (s->kind != SUB_PULL_TAKE)
		probe_note_limits(d, s, header);
	sub_pull_free(d, s);
}

/* ---- messages ---- */

/* The estimate grows with what a partition has delivered, not at once to its backlog: at max_ack_pending every waiting pull
 * would ask for the one free place. A redelivery does not tell how many more are due. */
static void part_note_served(struct dispatcher_part *part, const struct sub_pull *s, const struct delivery *last)
{
	const uint64_t unclaimed = last->pending - u64_min(last->pending, part->lent);
	part->state = PART_SERVING;
	part->ready = u64_min(part->ready + 2 * s->batch, last->count > 1 ? UINT32_MAX : unclaimed);
}

static void delivery_return(struct dispatcher *d, struct slice ack_subject)
{
	const struct msg ack = {
		.subject = ack_subject, .payload = SLICE(ACK_RETURN), .from = &d->sink, .account = d->home->account
	};
	diag_count(dispatcher_diag(d), COUNTER_dispatcher_returns);
	(void)api_handle_ack(d->home, &ack);
}

/* A late message still goes to its pull, if that has credit which no other sub-pull holds. Otherwise a partition that needs
 * more than a second for each answer would deliver nothing. */
static bool sub_pull_may_forward(const struct sub_pull *s)
{
	if (!s->pull || !s->has_lapsed) return s->pull != NULL;
	return s->pull->terms.max_bytes ? s->pull->lent == 0 : s->pull->lent < s->pull->left;
}

static void sub_pull_on_message(struct dispatcher *d, struct sub_pull *s, const struct msg *m)
{
	struct client_pull *p = s->pull;
	if (s->has_lapsed && d->pull_count && diag_fault(dispatcher_diag(d), FAULT_bug_dispatcher_trusts_late)) {
		client_pull_at(d->pulls.next)->left++;
		if (client_pull_forward(client_pull_at(d->pulls.next), m, m->reply)) return;
	}
	char text[ACK_SUBJECT_BYTES];
	struct delivery delivery;
	(void)delivery_parse(&delivery, m->reply);
	part_set_pending(d, s, delivery.pending);

	const bool is_forwarded =
		sub_pull_may_forward(s) && client_pull_forward(p, m, delivery_count_all(d, s, m->reply, text));
	/* The leader counts with its own ack subject, which may be shorter. */
	const bool is_out_of_bytes = p && p->terms.max_bytes && (p->bytes_left == 0 || !is_forwarded);
	sub_pull_release(d, s, 1);
	ASSERT(!p || p->lent <= p->left);
	if (!s->has_lapsed) s->until_ns = io_now_ns(dispatcher_io(d)) + SILENCE_NS;
	if (--s->left == 0 || (is_out_of_bytes && !s->has_lapsed)) { /* no status is needed */
		part_note_served(&d->parts[s->index], s, &delivery);
		sub_pull_free(d, s);
		dispatcher_wake(d);
	} else if (s->has_lapsed) {
		dispatcher_wake(d);
	}
	if (!is_forwarded) delivery_return(d, m->reply);
}

static bool sub_pulls_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct dispatcher *d = CONTAINER_OF(sink, struct dispatcher, sink);
	uint64_t number = 0;
	if (slice_to_u64(slice_from(m->to.n ? m->to : m->subject, sub->subject.n - 1), &number) != OK) return false;
	struct sub_pull *s = map_get(&d->by_number, map_key_u64(&number));
	if (m->to.n && slice_has_prefix(m->reply, SLICE("$JS.ACK."))) {
		if (s && s->kind == SUB_PULL_TAKE)
			sub_pull_on_message(d, s, m);
		else
			delivery_return(d, m->reply);
	} else if (s && m->header.n && header_status(m->header, NULL) >= 400) {
		sub_pull_on_status(d, s, m->header);
		dispatcher_wake(d);
	}
	return true;
}

/* ---- sending ---- */

/* The rights of the client are checked here, so the leader gets only its identity, for the messages that it holds. */
static struct sink_origin sub_pulls_origin(struct sink *sink)
{
	return (struct sink_origin) { .kind = SENDER_SERVER,
		.actor = CONTAINER_OF(sink, struct dispatcher, sink)->actor };
}

static enum msg_audience sub_pulls_audience(struct sink *sink, struct slice reply)
{
	(void)sink;
	(void)reply;
	return MSG_FOR_CLIENTS;
}

static struct sub_pull *sub_pull_new(struct dispatcher *d, unsigned index, enum sub_pull_kind kind)
{
	struct sub_pull *s = NEW(struct sub_pull);
	*s = (struct sub_pull) { .number = ++d->last_number,
		.kind = kind,
		.index = index,
		.until_ns = io_now_ns(dispatcher_io(d)) + SILENCE_NS + (kind == SUB_PULL_WATCH ? WATCH_NS : 0) };
	list_push_back(&d->sub_pulls, &s->link);
	map_put(&d->by_number, s);
	return s;
}

/* The request may be answered, and freed, before this returns. */
static void sub_pull_send(struct dispatcher *d, struct sub_pull *s, const char *body)
{
	char subject[SUB_PULL_TEXT_BYTES], inbox[SUB_PULL_TEXT_BYTES];
	(void)snprintf(subject, sizeof subject, PULL_SUBJECT_PREFIX "%.*s$%u.%.*s", SLICE_FMT(d->station), s->index + 1,
		SLICE_FMT(d->group));
	(void)snprintf(inbox, sizeof inbox, "%.*s%llu", (int)d->inbox.subject.n - 1, (const char *)d->inbox.subject.p,
		(unsigned long long)s->number);
	const struct msg m = { .subject = slice_of_str(subject),
		.reply = slice_of_str(inbox),
		.payload = slice_of_str(body),
		.from = &d->sink,
		.account = d->home->account };
	if (api_handle_request(d->home, strlen("$JS.API."), &m)) return;
	sub_pull_on_status(d, s, SLICE("NATS/1.0 503\r\n\r\n"));
	dispatcher_wake(d);
}

void sub_pull_take(struct dispatcher *d, unsigned index, struct client_pull *p, uint64_t batch)
{
	char body[160];
	struct dispatcher_part *part = &d->parts[index];
	ASSERT(batch > 0 && batch <= p->left - p->lent && (!p->terms.max_bytes || (p->lent == 0 && p->bytes_left > 0)));
	struct sub_pull *s = sub_pull_new(d, index, SUB_PULL_TAKE);
	s->pull = p;
	s->batch = s->left = batch;
	list_push_back(&p->sub_pulls, &s->link_by_pull);
	p->lent += batch;
	p->has_asked = true;
	client_pull_activate(p);
	part->lent += batch;
	part->ready -= u64_min(part->ready, batch);
	if (p->bytes_left) /* parsing is much of the cost of a pull for one message */
		(void)snprintf(body, sizeof body, "{\"batch\":%llu,\"max_bytes\":%llu,\"thebes_now\":true}",
			(unsigned long long)batch, (unsigned long long)p->bytes_left);
	else
		(void)snprintf(body, sizeof body, "{\"batch\":%llu,\"thebes_now\":true}", (unsigned long long)batch);
	diag_count(dispatcher_diag(d), COUNTER_dispatcher_sub_pulls);
	d->actor = p->actor;
	sub_pull_send(d, s, body);
	d->actor = SLICE_NULL;
}

void sub_pull_probe(struct dispatcher *d, unsigned index, enum sub_pull_kind kind)
{
	char body[160];
	struct sub_pull *s = sub_pull_new(d, index, kind);
	*(kind == SUB_PULL_WATCH ? &d->parts[index].watch : &d->parts[index].poll) = s->number;
	(void)snprintf(body, sizeof body, "{\"thebes_probe\":true,\"expires\":%llu}", (unsigned long long)WATCH_NS);
	diag_count(dispatcher_diag(d), COUNTER_dispatcher_probes);
	sub_pull_send(d, s, kind == SUB_PULL_WATCH ? body : "{\"thebes_probe\":true,\"thebes_now\":true}");
}

/* ---- life ---- */

/* One subscription serves all inboxes, so a request announces no interest to the other nodes. */
void sub_pulls_open(struct dispatcher *d)
{
	static const struct sink_ops ops = {
		.deliver = sub_pulls_deliver, .audience = sub_pulls_audience, .origin = sub_pulls_origin
	};
	char pattern[64];
	const uint64_t id = io_random_u64(dispatcher_io(d));
	list_init(&d->sub_pulls);
	map_init(&d->by_number, id, sub_pull_key);
	d->sink.ops = &ops;
	d->inbox.sink = &d->sink;
	buf_printf(&d->ack_prefix, "$JS.ACK.%.*s$1.%.*s.", SLICE_FMT(d->station), SLICE_FMT(d->group));
	(void)snprintf(pattern, sizeof pattern, LOCAL_INBOX_PREFIX "%016llx.*", (unsigned long long)id);
	const enum err e = router_subscribe(&d->home->account->router, &d->inbox, slice_of_str(pattern), SLICE_NULL);
	ASSERT(e == OK);
}

void sub_pulls_close(struct dispatcher *d)
{
	router_unsubscribe(&d->inbox);
	LIST_EACH_SAFE (at, &d->sub_pulls) sub_pull_free(d, CONTAINER_OF(at, struct sub_pull, link));
	map_deinit(&d->by_number);
	buf_deinit(&d->ack_prefix);
}
