/* SPDX-License-Identifier: Apache-2.0 */
/* If an ack removes the message from its stream, the record must contain the subject and size of the message. They
 * are not known if the delivery was restored from the state store, or made by another leader. Then the message is
 * read first, and the ack waits. The record of a finished job needs the id from the same read.
 *
 *   pending_end ─> awaiting_meta ─read─> pending_set_msg_meta ─> unlogged ─> record */
#include "delivery/acks.h"
#include "delivery/lifecycle.h"

enum { META_READ_BYTES = 64 * 1024, LOOKUP_RETRY_MS = 1000 };

bool pending_lacks_msg_meta(const struct pending *p)
{
	if (diag_fault(p->consumer->set->diag, FAULT_bug_ack_leaves_message)) return false;
	if (p->completes && !p->knows_job) return true;
	return !p->subject && p->ending == ENDING_ACKED && (p->failure || consumers_need_msg_meta(p->consumer->set));
}

void pending_set_msg_meta(struct pending *p, const struct stream_msg *m)
{
	struct consumer *c = p->consumer;
	if (p->completes || stream_config(c->set->stream)->stages.keep_finished_ns) pending_note_job(p, m);
	if ((!p->failure && !consumers_need_msg_meta(c->set)) || p->subject) return;
	ASSERT(m->seq == p->sseq);
	p->bytes = (uint32_t)stream_msg_bytes(stream_config(c->set->stream), m->subject.n, m->header.n, m->payload.n);
	pending_set_subject(p, m->subject);
}

static void meta_read_retry(struct io_timer *t)
{
	consumer_mark_dirty(CONTAINER_OF(t, struct consumer, log.meta_timer));
	consumer_wake(CONTAINER_OF(t, struct consumer, log.meta_timer));
}

/* Completes the oldest waiting ack. Stores the message's subject and size, unless the message has left the stream. */
static void ack_meta_found(struct consumer *c, const struct stream_read *r)
{
	struct pending *p = CONTAINER_OF(c->log.awaiting_meta.next, struct pending, link_by_log);
	if (list_is_empty(&c->log.awaiting_meta) || p->sseq != r->from) return; /* removed during the read */
	ASSERT(pending_is_ending(p) && p->ending == ENDING_ACKED);
	list_remove(&p->link_by_log);
	bool is_there = r->result == OK && r->msgs[0].seq == p->sseq;
	/* without a logged delivery the ack may be for a message that the consumer never delivered */
	if (is_there && (p->logged || p->subject || consumer_matches(c, r->msgs[0].subject)))
		pending_set_msg_meta(p, &r->msgs[0]);
	else if (!p->subject)
		pending_set_end(p, ENDING_VOID, p->failure);
	p->completes = p->completes && p->knows_job;
	list_push_back(&c->log.unlogged, &p->link_by_log);
	c->log.is_due = true;
}

static void ack_meta_read_done(struct stream_read *r)
{
	struct consumer *c = CONTAINER_OF(r, struct consumer, log.meta_read);
	ASSERT(c->log.is_reading_meta);
	c->log.is_reading_meta = false;
	if (r->result == ERR_CLOSED) return;
	if (r->result == OK || r->result == ERR_NOT_FOUND) {
		ack_meta_found(c, r);
		consumer_mark_dirty(c);
		consumer_wake(c);
	} else {
		c->log.meta_timer.fire = meta_read_retry;
		io_timer_start(c->set->io, &c->log.meta_timer, MILLIS(LOOKUP_RETRY_MS));
	}
	stream_read_release(r);
}

/* Looks up messages in memory at once, and reads the others from disk, one at a time. Call it at the end of the
 * turn. */
void consumer_lookup_meta(struct consumer *c)
{
	while (!c->log.is_reading_meta && !list_is_empty(&c->log.awaiting_meta) &&
		!io_timer_is_armed(&c->log.meta_timer)) {
		const struct pending *p = CONTAINER_OF(c->log.awaiting_meta.next, struct pending, link_by_log);
		struct stream_read *r = &c->log.meta_read;
		*r = (struct stream_read) { .done = ack_meta_read_done,
			.from = p->sseq,
			.is_exact = p->completes,
			.max_msgs = 1,
			.max_bytes = META_READ_BYTES };
		r->result = stream_read_now(c->set->stream, r);
		if (r->result == ERR_AGAIN) {
			c->log.is_reading_meta = true;
			stream_read_start(c->set->stream, r);
			return;
		}
		ack_meta_found(c, r);
		if (r->result == OK) stream_read_release(r);
	}
}

/* Call it when leadership ends or the consumer is deleted. */
void consumer_stop_lookup(struct consumer *c)
{
	if (c->log.is_reading_meta) stream_read_cancel(&c->log.meta_read);
	c->log.is_reading_meta = false;
	io_timer_stop(c->set->io, &c->log.meta_timer);
}
