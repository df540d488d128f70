/* SPDX-License-Identifier: Apache-2.0 */
/* Push consumers: messages go to the deliver subject as long as it has a subscriber. The subscriber is
 * represented by a request for any number of messages, so that deliver.c serves both kinds of consumer alike. The
 * request exists only while messages may be sent:
 *
 *   subscriber ── flow control window is open ── rate limit and slow subscribers allow it ──> [request] ─> deliver.c
 *
 * Flow control: after half a window the subscriber gets a request for an answer. Without the answer, deliveries stop
 * when the window is full. A prompt answer doubles the window and a late one halves it, so that a slow link does not
 * queue much in front of its other traffic. Where the answers are the acks, a request is outstanding as long as a
 * message is. */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/requests.h"
#include "scheduling/scheduling.h"

#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/backoff.h"
#include "thebes/stream/epochs.h"
#include "thebes/stream/schedules.h"
#include "thebes/stream/sources.h"
#include "thebes/consumer_status.h"

enum { WINDOW_BYTES = 2 * 1024 * 1024, WINDOW_BYTES_MAX = 32 * 1024 * 1024 };
#define PROMPT_ANSWER_NS SECONDS(1)
#define LATE_ANSWER_NS SECONDS(4)
/* Sending may be ahead of the rate limit by this time, because timers are not exact. */
#define RATE_AHEAD_NS MILLIS(10)
/* It makes up for a delay of this length, so that a busy server keeps the rate. */
#define RATE_BEHIND_NS MILLIS(250)
/* Pause before the next message to a slow subscriber; doubled as long as it is slow. */
#define SLOW_PAUSE_NS MILLIS(2)
#define SLOW_PAUSE_NS_MAX MILLIS(256)

struct push {
	struct consumer *consumer; /* borrowed */
	struct sink sink;
	struct router_watch watch; /* of the deliver subject */
	struct msg delivery;       /* for the watch; its subjects are in `subjects` */
	struct buf subjects;
	struct request *request; /* borrowed from consumer->leader.waiting; NULL while deliveries must wait */
	struct io_timer heartbeat_timer, resume_timer;
	uint64_t active_ns; /* last message or heartbeat */
	uint64_t resume_ns; /* deliveries wait until then */
	uint64_t slow_ns;   /* pause after the last message; 0: the subscriber kept up */
	bool is_slow;       /* reported since the last message */
	uint64_t rate_ns;   /* the rate limit allows everything that was sent by then */
	bool is_suspended;  /* its owner has lost the right to it: it behaves as without a subscriber */
	uint64_t epoch_id;  /* the newest that the subscriber has got */
	/* flow control */
	uint64_t window, unconfirmed; /* bytes; window 0: no flow control */
	uint64_t asked;               /* bytes that the next answer confirms */
	uint64_t asked_ns;
	struct buf answer_subject; /* of the outstanding request for an answer; empty: none */
};

/* ---- state ---- */

bool consumer_push_is_bound(const struct consumer *c)
{
	return c->push && c->push->watch.interested && !c->push->is_suspended;
}

bool consumer_push_is_suspended(const struct consumer *c) { return c->push && c->push->is_suspended; }

struct sink *consumer_push_sink(const struct consumer *c) { return c->push ? &c->push->sink : NULL; }

void consumer_push_request_freed(struct consumer *c, const struct request *q)
{
	if (c->push && c->push->request == q) c->push->request = NULL;
}

static void push_wake(struct push *p)
{
	consumer_mark_dirty(p->consumer);
	consumer_wake(p->consumer);
}

static void push_resume_fired(struct io_timer *t) { push_wake(CONTAINER_OF(t, struct push, resume_timer)); }

/* A consumer can have a subject of the SDKs if it was restored, or created before they were enabled. */
static bool push_has_receiver(const struct push *p)
{
	const struct consumer *c = p->consumer;
	return consumer_push_is_bound(c) &&
	       !account_is_sdk_subject(c->set->account, slice_of_str(c->config.deliver_subject));
}

static bool push_is_open(const struct push *p)
{
	return push_has_receiver(p) && (p->window == 0 || p->unconfirmed <= p->window);
}

void consumer_push_update(struct consumer *c)
{
	struct push *p = c->push;
	if (!p) return;
	uint64_t now = io_now_ns(c->set->io);
	bool waits = push_is_open(p) && p->resume_ns > now;
	if (waits) io_timer_start(c->set->io, &p->resume_timer, p->resume_ns - now);
	bool may_send = push_is_open(p) && !waits && !c->leader.deleting;
	if (may_send && !p->request) {
		p->request = request_make(c, slice_of_str(c->config.deliver_subject), INT64_MAX);
		request_enqueue(p->request);
	}
	if (!may_send && p->request) request_free(p->request);
}

/* ---- interest ---- */

static void push_forget_window(struct push *p)
{
	p->window = p->consumer->config.flow_control ? WINDOW_BYTES : 0;
	p->unconfirmed = p->asked = 0;
	buf_clear(&p->answer_subject);
}

static void push_interest_changed(struct router_watch *w, bool interested)
{
	struct push *p = CONTAINER_OF(w, struct push, watch);
	if (interested) push_forget_window(p); /* a new subscriber does not know earlier requests */
	p->epoch_id = 0;
	consumer_restart_idle_timer(p->consumer);
	push_wake(p);
}

/* ---- the owner ---- */

static struct auth_consumer consumer_for_auth(const struct consumer *c)
{
	const struct consumer_config *config = &c->config;
	return (struct auth_consumer) { .stream = slice_of_str(stream_config(c->set->stream)->name),
		.name = consumer_name(c),
		.filter = config->filter_count == 1 ? slice_of_str(config->filters[0]) : SLICE_NULL,
		.deliver_subject = slice_of_str(config->deliver_subject),
		.is_durable = config->durable != NULL };
}

bool consumer_is_allowed_to(const struct consumer *c, struct slice user)
{
	const struct auth_consumer asked = consumer_for_auth(c);
	return user.n == 0 || auth_user_may_create(c->set->account, user, &asked);
}

struct slice consumer_push_owner(const struct consumer *c, bool *is_suspended)
{
	*is_suspended = consumer_push_is_suspended(c);
	return c->push ? slice_of_str(c->config.owner) : SLICE_NULL;
}

/* The consumer is kept: it may be the only holder of unacknowledged messages, and the right may return. */
void consumer_push_check_owner(struct consumer *c)
{
	struct push *p = c->push;
	if (!p) return;
	const struct auth_consumer asked = consumer_for_auth(c);
	const struct slice owner = slice_of_str(c->config.owner);
	if (p->is_suspended != (owner.n == 0 || auth_owner_may_create(c->set->account, owner, &asked))) return;
	p->is_suspended = !p->is_suspended;
	diag_line(c->set->diag, p->is_suspended ? DIAG_WARN : DIAG_INFO,
		p->is_suspended
			? "push consumer %s of stream %s is suspended, because user \"%.*s\" has lost permission to "
			  "use it: remove it, or create it again as another user"
			: "push consumer %s of stream %s delivers again, because user \"%.*s\" has permission to use "
			  "it",
		c->config.name, stream_config(c->set->stream)->name, SLICE_FMT(principal_name(owner)));
	consumer_push_update(c);
	push_interest_changed(&p->watch, consumer_push_is_bound(c));
}

/* ---- heartbeats ---- */

/* A mirror takes over the end of the stream, also where the last sequences have no message for it. */
static uint64_t push_passed_sseq(struct consumer *c)
{
	struct stream_state state;
	if (!consumer_serves_source(&c->config) || !consumer_is_counted(c) || consumer_num_pending(c))
		return consumer_highest_taken(c);
	stream_state(c->set->stream, &state);
	return u64_max(c->leader.sent_sseq, state.last_seq);
}

static void push_ask_for_answer(struct push *p);

static bool push_lacks_acks(const struct push *p)
{
	const struct consumer *c = p->consumer;
	return c->config.ack_policy == ACK_FLOW_CONTROL && !p->answer_subject.n &&
	       c->pending.map.count > c->pending.ending_count;
}

/* Appends the headers for the sequences behind the last delivery, up to `last`. Returns false if none is unused. */
static bool push_print_unused(struct buf *b, const struct consumer *c, uint64_t last)
{
	if (!c->config.sourcing || c->config.filter_count || c->where.condition || last <= c->leader.sent_sseq)
		return false;
	uint64_t first = stream_unused_from(c->set->stream, c->leader.sent_sseq + 1, last);
	if (first > last) return false;
	buf_printf(b, SOURCE_UNUSED_FIRST_KEY ": %llu\r\n" SOURCE_UNUSED_LAST_KEY ": %llu\r\n",
		(unsigned long long)first, (unsigned long long)last);
	return true;
}

void consumer_push_explain_gap(struct consumer *c, uint64_t seq)
{
	struct buf b = { 0 };
	if (!c->config.sourcing || c->config.filter_count || !c->push->request) return;
	buf_append_str(&b, "NATS/1.0 100 Unused Sequences\r\n");
	if (push_print_unused(&b, c, seq - 1)) {
		buf_append_str(&b, "\r\n");
		consumer_send_status(c, (struct reply_to) { slice_of_str(c->config.deliver_subject), MSG_FOR_CLIENTS },
			SLICE_NULL, buf_slice(&b));
	}
	buf_deinit(&b);
}

/* Before version 2.14 nats-server asks without `sourcing`. */
static bool consumer_sends_details(const struct consumer *c)
{
	return consumer_feeds_source(c) && (c->config.sourcing || !c->config.direct);
}

void consumer_push_announce_epochs(struct consumer *c)
{
	struct buf b = { 0 };
	if (c->push->epoch_id == stream_epoch_id(c->set->stream)) return;
	c->push->epoch_id = stream_epoch_id(c->set->stream);
	if (!consumer_sends_details(c)) return;
	buf_append_str(&b, "NATS/1.0 100 Epochs\r\n");
	stream_print_epochs_header(&b, c->set->stream);
	buf_append_str(&b, "\r\n");
	consumer_send_status(c, (struct reply_to) { slice_of_str(c->config.deliver_subject), MSG_FOR_CLIENTS },
		SLICE_NULL, buf_slice(&b));
	buf_deinit(&b);
}

/* Returns a time before which the subscriber has got all messages; 0: none. Those in flight have their times already. */
static int64_t push_complete_ns(struct consumer *c)
{
	const struct stream *s = c->set->stream;
	struct stream_state state;
	if (!consumer_is_counted(c) || consumer_num_pending(c)) return 0;
	stream_state(s, &state);
	const bool has_in_flight = stream_inflight_last_seq(s) > state.last_seq;
	return stream_complete_ns(s, has_in_flight ? state.last_time_ns : io_wall_ns(c->set->io));
}

static void push_send_heartbeat(struct push *p)
{
	struct consumer *c = p->consumer;
	struct buf b = { 0 };
	uint64_t passed = push_passed_sseq(c), delayed = c->config.sourcing ? stream_delayed_count(c->set->stream) : 0;
	buf_printf(&b, "NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: %llu\r\nNats-Last-Stream: %llu\r\n",
		(unsigned long long)c->leader.sent_cseq, (unsigned long long)passed);
	(void)push_print_unused(&b, c, passed);
	if (consumer_sends_details(c)) {
		buf_printf(&b, SOURCE_PENDING_KEY ": %llu\r\n", (unsigned long long)consumer_num_pending(c));
		buf_printf(&b, SOURCE_COMPLETE_KEY ": %lld\r\n", (long long)push_complete_ns(c));
		stream_print_epochs_header(&b, c->set->stream);
	}
	if (delayed) buf_printf(&b, SOURCE_DELAYED_KEY ": %llu\r\n", (unsigned long long)delayed);
	if (p->answer_subject.n) /* the subscriber may have missed the request for an answer */
		buf_printf(&b, "Nats-Consumer-Stalled: %.*s\r\n", SLICE_FMT(buf_slice(&p->answer_subject)));
	buf_append_str(&b, "\r\n");
	consumer_send_status(c, (struct reply_to) { slice_of_str(c->config.deliver_subject), MSG_FOR_CLIENTS },
		SLICE_NULL, buf_slice(&b));
	buf_deinit(&b);
}

static void push_heartbeat_fired(struct io_timer *t)
{
	struct push *p = CONTAINER_OF(t, struct push, heartbeat_timer);
	struct io *io = p->consumer->set->io;
	uint64_t now = io_now_ns(io), interval = (uint64_t)p->consumer->config.idle_heartbeat_ns;
	if (now - p->active_ns >= interval) {
		p->active_ns = now;
		if (push_has_receiver(p)) push_send_heartbeat(p);
		if (push_has_receiver(p) && push_lacks_acks(p)) push_ask_for_answer(p);
	}
	io_timer_start(io, &p->heartbeat_timer, p->active_ns + interval - now);
}

/* ---- flow control ---- */

static void push_ask_for_answer(struct push *p)
{
	struct consumer *c = p->consumer;
	ASSERT(p->answer_subject.n == 0 && p->asked == 0);
	/* Only the id tells the answer from one for a namesake in another domain or account. */
	buf_printf(&p->answer_subject, "$JS.FC.%s.%s.%016llx", stream_config(c->set->stream)->name, c->config.name,
		(unsigned long long)io_random_u64(c->set->io));
	p->asked = p->unconfirmed;
	p->asked_ns = io_now_ns(c->set->io);
	consumer_send_status(c, (struct reply_to) { slice_of_str(c->config.deliver_subject), MSG_FOR_CLIENTS },
		buf_slice(&p->answer_subject), SLICE("NATS/1.0 100 FlowControl Request\r\n\r\n"));
}

void consumers_flow_control(
	struct consumers *consumers, struct slice consumer, struct slice subject, struct slice header)
{
	struct consumer *c = consumers_find(consumers, consumer);
	uint64_t stored;
	struct push *p = c ? c->push : NULL;
	if (!p || !p->answer_subject.n || !slice_eq(buf_slice(&p->answer_subject), subject)) return;
	ASSERT(p->asked <= p->unconfirmed);
	const uint64_t waited_ns = io_now_ns(c->set->io) - p->asked_ns;
	if (waited_ns < PROMPT_ANSWER_NS) p->window = u64_min(p->window * 2, WINDOW_BYTES_MAX);
	if (waited_ns > LATE_ANSWER_NS) p->window = u64_max(p->window / 2, WINDOW_BYTES);
	p->unconfirmed -= p->asked;
	p->asked = 0;
	buf_clear(&p->answer_subject);
	if (c->config.ack_policy == ACK_FLOW_CONTROL &&
		slice_to_u64(header_get(header, SLICE("Nats-Last-Stream")), &stored) == OK)
		consumer_ack_through(c, stored);
	push_wake(p);
	if (p->unconfirmed > p->window || (p->unconfirmed && push_lacks_acks(p))) push_ask_for_answer(p);
}

/* ---- sending ---- */

static void push_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	(void)queue;
	(void)bytes;
	CONTAINER_OF(sink, struct push, sink)->is_slow = true;
}

static const struct sink_ops push_sink_ops = { .slow = push_slow };

/* Without flow control, a subscriber that reads slowly would be disconnected because of too much pending output. */
static void push_pause_if_slow(struct push *p, uint64_t now)
{
	p->slow_ns = p->is_slow ? backoff_next(p->slow_ns, SLOW_PAUSE_NS, SLOW_PAUSE_NS_MAX) : 0;
	if (p->is_slow) p->resume_ns = u64_max(p->resume_ns, now + p->slow_ns);
	p->is_slow = false;
}

static void push_apply_rate(struct push *p, uint64_t now, uint64_t size)
{
	uint64_t bps = p->consumer->config.rate_limit_bps;
	if (bps == 0) return;
	const uint64_t start_ns = p->rate_ns ? u64_max(p->rate_ns, now - u64_min(now, RATE_BEHIND_NS)) : now;
	p->rate_ns = start_ns + size * 8 * NS_PER_S / bps;
	if (p->rate_ns > now + RATE_AHEAD_NS) p->resume_ns = u64_max(p->resume_ns, p->rate_ns);
}

void consumer_push_sent(struct consumer *c, uint64_t size)
{
	struct push *p = c->push;
	uint64_t now = io_now_ns(c->set->io);
	p->active_ns = now;
	push_pause_if_slow(p, now);
	push_apply_rate(p, now, size);
	if (p->window) p->unconfirmed += size;
	bool is_due = p->unconfirmed > p->window / 2 || c->config.ack_policy == ACK_FLOW_CONTROL;
	if (p->window && !p->answer_subject.n && is_due) push_ask_for_answer(p);
	consumer_push_update(c);
}

void consumer_redeliver_all(struct consumer *c)
{
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!c->retry_delays || p->phase == DELIVERY_RUNNING) consumer_schedule(p, 1);
	}
}

/* ---- lifecycle ---- */

void consumer_push_begin(struct consumer *c)
{
	if (!c->config.deliver_subject || c->push) return;
	struct push *p = NEW(struct push);
	*p = (struct push) { .consumer = c,
		.sink = { &push_sink_ops },
		.watch.on_change = push_interest_changed,
		.heartbeat_timer.fire = push_heartbeat_fired,
		.resume_timer.fire = push_resume_fired,
		.active_ns = io_now_ns(c->set->io) };
	c->push = p;
	push_forget_window(p);
	/* An update replaces the texts of the configuration. */
	const size_t to_bytes = strlen(c->config.deliver_subject);
	buf_printf(&p->subjects, "%s%.*s", c->config.deliver_subject, SLICE_FMT(consumer_ack_prefix(c)));
	p->delivery = consumer_any_delivery(c, slice_first(buf_slice(&p->subjects), to_bytes));
	p->delivery.reply = slice_from(buf_slice(&p->subjects), to_bytes);
	p->watch.delivery = &p->delivery;
	(void)router_watch_add(&c->set->account->router, &p->watch, slice_of_str(c->config.deliver_subject),
		slice_of_str(c->config.deliver_group ? c->config.deliver_group : ""));
	if (c->config.idle_heartbeat_ns)
		io_timer_start(c->set->io, &p->heartbeat_timer, (uint64_t)c->config.idle_heartbeat_ns);
	consumer_push_check_owner(c);
	push_wake(p);
}

void consumer_push_end(struct consumer *c)
{
	struct push *p = c->push;
	if (!p) return;
	if (p->request) request_free(p->request);
	ASSERT(!p->request);
	c->push = NULL;
	io_timer_stop(c->set->io, &p->heartbeat_timer);
	io_timer_stop(c->set->io, &p->resume_timer);
	router_watch_remove(&p->watch);
	buf_deinit(&p->answer_subject);
	buf_deinit(&p->subjects);
	mem_free(p);
}
