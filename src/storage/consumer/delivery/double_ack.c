/* SPDX-License-Identifier: Apache-2.0 */
/* A double ack is confirmed when its record is applied. While that record cannot be built, because the message is being
 * read (ack_lookup.c) or the log has just refused another one (state_log.c), the answer waits in `answers`. */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"

#include "thebes/consumer_message.h"
#include "thebes/lease_header.h"

enum { ANSWERS_MAX = 64 * 1024 }; /* that wait for the record of one consumer */

/* A failure is answered with 503: clients raise the same error as without a server, and need not wait for their
 * time-out. An unknown outcome is not answered. */
static void double_ack_end(struct ack_answer *a, enum err result)
{
	struct msg m = {
		.subject = slice_of(a->reply, a->reply_n), .account = a->set->account, .audience = a->audience
	};
	if (a->is_lost) m.header = SLICE("NATS/1.0 " LEASE_LOST_STATUS "\r\n\r\n");
	if (result != OK) m.header = SLICE("NATS/1.0 503\r\n\r\n");

	if (a->waiter) {
		a->waiter->result = result;
		a->waiter->done(a->waiter);
	} else if (result != ERR_UNKNOWN_OUTCOME) {
		(void)router_publish(&a->set->account->router, &m);
	}
	mem_free(a);
}

/* The record may have been in an earlier batch than the request that waits for it. */
static bool double_ack_is_applied(const struct ack_answer *a)
{
	const struct consumer *c = consumer_by_id(a->set, a->id);
	const struct pending *p = c ? pending_find(c, a->sseq) : NULL;
	if (p) return a->leaves_open ? !p->changed || a->refusal_count == c->log.refusal_count : !pending_is_ending(p);

	const bool is_dead = c && a->is_ack && consumer_dead_letter(c, a->sseq);
	return !is_dead || diag_fault(a->set->diag, FAULT_bug_dead_letter_outlives_ack);
}

static void double_ack_done(struct stream_req *r)
{
	struct ack_answer *a = CONTAINER_OF(r, struct ack_answer, req);
	bool leads = a->set->leading && a->lead == a->set->lead; /* else the ack was discarded when leadership ended */
	if (!leads)
		double_ack_end(a, stream_doubt(a->set->stream) ? ERR_DOUBT : ERR_UNKNOWN_OUTCOME);
	else if (r->result != OK)
		double_ack_end(a, r->result == ERR_UNKNOWN_OUTCOME ? ERR_NOT_LEADER : r->result);
	else
		double_ack_end(a, double_ack_is_applied(a) ? OK : ERR_FULL);
}

bool consumer_has_forgotten(const struct consumer *c, uint64_t sseq)
{
	return !consumer_has_taken(c, sseq) && stream_is_live(c->set->stream, sseq) && !pending_find(c, sseq);
}

static void double_ack_postpone(struct consumer *c, struct ack_answer *a)
{
	if (c->log.answer_count == ANSWERS_MAX) {
		double_ack_end(a, ERR_FULL);
		return;
	}
	list_push_back(&c->log.answers, &a->req.link);
	c->log.answer_count++;
	consumer_mark_dirty(c);
}

static struct ack_answer *double_ack_new(struct consumer *c, uint64_t sseq, struct slice reply)
{
	struct ack_answer *a = mem_zalloc(sizeof *a + reply.n);
	*a = (struct ack_answer) { .req = { .done = double_ack_done },
		.set = c->set,
		.lead = c->set->lead,
		.sseq = sseq,
		.id = c->id,
		.refusal_count = c->log.refusal_count,
		.reply_n = (uint32_t)reply.n };
	if (reply.n) memcpy(a->reply, reply.p, reply.n);
	return a;
}

static void double_ack_await_record(struct consumer *c, struct ack_answer *a)
{
	const struct pending *p = pending_find(c, a->sseq);
	a->leaves_open = p && !pending_is_ending(p);
	if (consumer_log_is_waiting(c) || (p && pending_is_ending(p) && pending_lacks_msg_meta(p))) {
		double_ack_postpone(c, a);
		return;
	}
	consumer_log(c);
	stream_sync(c->set->stream, &a->req);
}

void double_ack_answer(
	struct consumer *c, uint64_t sseq, enum answered what, struct slice reply, enum msg_audience audience)
{
	if (reply.n == 0) return;
	/* Delivered before a restart, and not in a record: the message is delivered again, so its ack cannot be
	 * confirmed. */
	if (what != ANSWERED_LOST_LEASE && consumer_has_forgotten(c, sseq)) return;

	struct ack_answer *a = double_ack_new(c, sseq, reply);
	a->is_ack = what == ANSWERED_ACK;
	a->is_lost = what == ANSWERED_LOST_LEASE;
	a->audience = audience;
	if (diag_fault(c->set->diag, FAULT_bug_double_ack_early))
		double_ack_end(a, OK);
	else
		double_ack_await_record(c, a);
}

void consumer_sync_message(struct consumer *c, uint64_t seq, struct stream_req *r)
{
	struct ack_answer *a = double_ack_new(c, seq, SLICE_NULL);
	a->waiter = r;
	double_ack_await_record(c, a);
}

/* Moves the answers to `to`, because their receivers may add further ones. */
static void double_acks_take(struct consumer *c, struct list *to)
{
	ASSERT(c->log.answer_count <= ANSWERS_MAX && (c->log.answer_count == 0) == list_is_empty(&c->log.answers));
	list_init(to);
	list_splice_back(to, &c->log.answers);
	c->log.answer_count = 0;
}

void consumer_log_and_answer(struct consumer *c)
{
	if (c->log.answer_count == 0 || consumer_log_is_waiting(c) || !list_is_empty(&c->log.awaiting_meta)) {
		consumer_log(c);
		return;
	}

	struct list answers;
	const uint32_t refusal_count = c->log.refusal_count;
	double_acks_take(c, &answers);
	consumer_log(c);
	for (struct list *node; (node = list_pop_front(&answers)) != NULL;) {
		struct ack_answer *a = CONTAINER_OF(node, struct ack_answer, req.link);
		a->refusal_count = refusal_count;
		stream_sync(c->set->stream, &a->req);
	}
}

void double_acks_refuse(struct consumer *c)
{
	struct list answers;
	double_acks_take(c, &answers);
	for (struct list *node; (node = list_pop_front(&answers)) != NULL;)
		double_ack_end(CONTAINER_OF(node, struct ack_answer, req.link), ERR_NOT_LEADER);
}
