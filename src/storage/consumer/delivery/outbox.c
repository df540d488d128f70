/* SPDX-License-Identifier: Apache-2.0 */
/* A new leader repeats the deliveries that no record has. That would run a job after its last attempt, or beside the
 * only one that max_ack_pending allows. So such a delivery is made as usual, and charged to its request and to flow
 * control, but its message waits here until its record is applied:
 *
 *   consumer_send ─> [ outbox ] ─┬─ the record is applied ─┬─> sent; the ack wait begins
 *                                │                         └─> the receiver has left: released
 *                                ├─ handover or shutdown ────> released
 *                                └─ leadership is lost ──────> discarded; it counts if its record survives
 *
 * To everything else the outbox is a part of the network. Later deliveries and statuses for an inbox queue behind its
 * waiting ones, so that a client sees the order and the numbers that it would see without the wait. */
#include "delivery/outbox.h"

#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/requests.h"
#include "scheduling/scheduling.h"

constexpr size_t OUTBOX_BYTES_MAX = 2 * MIB; /* the last delivery may exceed it */
constexpr size_t OUTBOX_STATUSES_MAX = 4096; /* further ones overtake the deliveries */

struct outbox_entry {
	struct list link;
	struct msg msg;      /* its slices are in `text` */
	uint64_t sseq, cseq; /* 0: it is a status */
	size_t bytes;
	bool needs_record;
	uint8_t text[];
};

struct outbox {
	struct list entries;      /* of struct outbox_entry (owned), oldest first; never empty */
	struct map last_by_inbox; /* the newest entry of each */
	uint64_t stored_cseq;
	size_t bytes, status_count;
};

/* ---- entries ---- */

static struct slice outbox_inbox_of(const struct msg *m) { return m->to.n ? m->to : m->subject; }
static struct slice outbox_entry_key(const void *item)
{
	return outbox_inbox_of(&((const struct outbox_entry *)item)->msg);
}
static struct outbox_entry *outbox_first(const struct outbox *o)
{
	return CONTAINER_OF(o->entries.next, struct outbox_entry, link);
}

static bool outbox_has_inbox(const struct consumer *c, const struct msg *m)
{
	return c->outbox && map_get(&c->outbox->last_by_inbox, outbox_inbox_of(m));
}

static struct outbox_entry *outbox_entry_new(const struct msg *m)
{
	const size_t bytes =
		sizeof(struct outbox_entry) + m->subject.n + m->to.n + m->reply.n + m->header.n + m->payload.n;
	struct outbox_entry *e = mem_alloc(bytes);
	*e = (struct outbox_entry) { .msg = *m, .bytes = bytes };
	e->msg.from = nullptr; /* an update replaces the sink of a push consumer */

	struct slice *const parts[] = { &e->msg.subject, &e->msg.to, &e->msg.reply, &e->msg.header, &e->msg.payload };
	uint8_t *at = e->text;
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		if (parts[i]->n == 0) {
			*parts[i] = SLICE_NULL;
			continue;
		}
		parts[i]->p = memcpy(at, parts[i]->p, parts[i]->n);
		at += parts[i]->n;
	}
	return e;
}

static struct outbox_entry *outbox_push(struct consumer *c, const struct msg *m)
{
	if (!c->outbox) {
		c->outbox = NEW(struct outbox);
		list_init(&c->outbox->entries);
		map_init(&c->outbox->last_by_inbox, c->set->by_name.seed, outbox_entry_key);
	}
	struct outbox_entry *e = outbox_entry_new(m);
	list_push_back(&c->outbox->entries, &e->link);
	(void)map_put(&c->outbox->last_by_inbox, e);
	c->outbox->bytes += e->bytes;
	mem_quota_charge_unchecked(&c->set->account->memory, e->bytes);
	return e;
}

/* Returns the oldest entry (owned). */
static struct outbox_entry *outbox_pop(struct consumer *c)
{
	struct outbox *o = c->outbox;
	struct outbox_entry *e = outbox_first(o);
	list_remove(&e->link);
	if (map_get(&o->last_by_inbox, outbox_entry_key(e)) == e) (void)map_del(&o->last_by_inbox, outbox_entry_key(e));
	o->bytes -= e->bytes;
	o->status_count -= e->cseq == 0;
	mem_quota_release(&c->set->account->memory, e->bytes);
	if (!list_is_empty(&o->entries)) return e;

	ASSERT(o->bytes == 0 && o->status_count == 0);
	map_deinit(&o->last_by_inbox);
	mem_free(o);
	c->outbox = nullptr;
	return e;
}

/* Returns NULL if the message has been acknowledged, removed or scheduled again since this delivery. */
static struct pending *outbox_find_running(const struct consumer *c, const struct outbox_entry *e)
{
	struct pending *p = e->cseq && c->set->leading ? pending_find(c, e->sseq) : nullptr;
	return p && p->status == PENDING_RUNNING && p->lease_cseq == e->cseq ? p : nullptr;
}

/* ---- waiting ---- */

bool outbox_add_delivery(struct consumer *c, const struct msg *m, uint64_t sseq, bool needs_record)
{
	if (!needs_record && !outbox_has_inbox(c, m)) return false;
	struct outbox_entry *e = outbox_push(c, m);
	e->sseq = sseq;
	e->cseq = c->leader.sent_cseq;
	e->needs_record = needs_record;
	if (needs_record) c->log.is_due = true;

	struct pending *p = outbox_find_running(c, e);
	if (p) (void)pending_set_due(p, SECONDS(INT32_MAX), true); /* its ack wait begins when it is sent */
	return true;
}

bool outbox_add_status(struct consumer *c, const struct msg *m)
{
	if (!outbox_has_inbox(c, m) || c->outbox->status_count == OUTBOX_STATUSES_MAX) return false;
	(void)outbox_push(c, m);
	c->outbox->status_count++;
	return true;
}

bool outbox_has_reached_limit(const struct outbox *o) { return o->bytes >= OUTBOX_BYTES_MAX; }

void outbox_on_stored(struct consumer *c, uint64_t cseq)
{
	c->outbox->stored_cseq = u64_max(c->outbox->stored_cseq, cseq);
	consumer_mark_dirty(c);
	consumer_wake(c);
}

/* ---- sending ---- */

static bool outbox_can_send(const struct outbox *o)
{
	return o && (!outbox_first(o)->needs_record || outbox_first(o)->cseq <= o->stored_cseq);
}

/* A delivery whose job has ended is sent all the same, because its client counts on the message. */
static void outbox_entry_send(struct consumer *c, struct outbox_entry *e)
{
	struct router *router = &c->set->account->router;
	struct pending *p = outbox_find_running(c, e);
	if (p && !router_has_receiver(router, &e->msg)) {
		pending_release(p, 0);
		return;
	}
	if (p) {
		p->time_ns = io_wall_ns(c->set->io);
		(void)pending_set_due(p, 0, true);
	}
	if (e->cseq) e->msg.from = consumer_push_sink(c);
	(void)router_publish(router, &e->msg);
}

void outbox_send(struct consumer *c)
{
	if (!outbox_can_send(c->outbox)) return;
	do {
		struct outbox_entry *e = outbox_pop(c);
		outbox_entry_send(c, e);
		mem_free(e);
	} while (outbox_can_send(c->outbox));

	/* Both timers depend on the ack waits that have now begun. */
	if (!c->set->leading) return;
	consumer_arm_due(c);
	if (!c->push) consumer_restart_idle_timer(c);
}

/* ---- giving up ---- */

/* Returns the request that is now owed this message. `previous` is the result of the last call, or NULL. */
static struct request *outbox_refund(struct consumer *c, const struct outbox_entry *e, struct request *previous)
{
	if (previous && slice_eq(request_reply(previous), e->msg.to)) {
		previous->left++;
		return previous;
	}
	struct request *q = request_make(c, e->msg.to, 1);
	q->audience = e->msg.audience;
	request_enqueue(q);
	return q;
}

static void outbox_empty(struct consumer *c, bool releases)
{
	for (struct request *refunded = nullptr; c->outbox;) {
		struct outbox_entry *e = outbox_pop(c);
		struct pending *p = releases ? outbox_find_running(c, e) : nullptr;
		if (p) pending_release(p, 0);
		if (e->cseq == 0) {
			refunded = nullptr; /* the receiver may end it */
			(void)router_publish(&c->set->account->router, &e->msg);
		} else if (!c->config.deliver_subject) {
			refunded = outbox_refund(c, e, refunded);
		}
		mem_free(e);
	}
}

void outbox_take_back(struct consumer *c)
{
	outbox_send(c);
	if (!c->outbox) return;
	outbox_empty(c, true);
	consumer_end_requests_for_successor(c);
}

void outbox_discard(struct consumer *c)
{
	outbox_send(c);
	outbox_empty(c, false);
}
