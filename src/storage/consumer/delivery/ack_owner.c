/* SPDX-License-Identifier: Apache-2.0 */
/* An ack that may be meant for a namesake in another domain or account counts only if the stored time in its subject is
 * that of the message here. A leader knows the time of the messages that it has delivered. It reads any other message
 * first, and holds the ack meanwhile (docs/internals/acks.md). */
#include "delivery/acks.h"
#include "delivery/lifecycle.h"
#include "delivery/requests.h"
#include "retention/retention.h"

enum { HELD_ACKS_BYTES_MAX = 8 * 1024 * 1024 }; /* of a consumer; further acks are dropped */
constexpr uint64_t OWNER_READ_BYTES = 64 * KIB;

/* A copy of an ack, and of what consumers ask about its sender. */
struct held_ack {
	struct list link;
	struct consumer *consumer; /* borrowed */
	struct ack ack;            /* points into `text`, and to `sender` */
	struct sink sender;
	struct sink_origin origin;
	enum msg_audience audience;
	struct stream_read read;
	bool is_reading;
	size_t bytes;
	uint8_t text[];
};

/* ---- the verdict ---- */

/* Returns true if a link or an import of this account passes the ack on. */
static bool ack_goes_elsewhere(struct consumer *c, const struct ack *ack)
{
	struct buf subject = { 0 };
	buf_append_slice(&subject, consumer_ack_prefix(c));
	buf_append_slice(&subject, ack->tokens);
	const bool goes = router_passes_request_on(&c->set->account->router, buf_slice(&subject));
	buf_deinit(&subject);
	return goes;
}

/* Clients take the first answer, so a refusal must not overtake the confirmation of the true owner. */
static void ack_reject(struct consumer *c, const struct ack *ack)
{
	diag_count(c->set->diag, COUNTER_acks_stale);
	if (ack->reply.n && ack->path != ACK_PATH_CROSSED && !ack_goes_elsewhere(c, ack))
		consumer_refuse_stale_ack(c, ack->reply, sink_audience(ack->from, ack->reply));
}

/* The message has left the stream without a record, so nothing proves whose ack this is. It changes nothing, but may
 * be the repetition of a double ack whose answer was lost. */
static void ack_without_message(struct consumer *c, const struct ack *ack)
{
	const struct delivery *d = &ack->delivery;
	const bool is_unknown = !consumer_has_taken(c, d->sseq) || ack_precedes_epoch(c, d->sseq, d->stored_ns);
	const struct pending *earlier = consumer_find_acked(c, ack); /* with ack policy `all` */
	if (is_unknown || (earlier && !pending_is_ending(earlier)) || ack_goes_elsewhere(c, ack)) {
		ack_reject(c, ack);
		return;
	}

	/* "Lease lost" would stop a job of the true owner, and a pull would hand out a job that nobody asked for. */
	const bool asks_for_more = ack_is_heartbeat(ack) || ack->kind == ACK_KIND_NEXT;
	if (ack->path == ACK_PATH_CROSSED && asks_for_more) return;
	consumer_handle_ack(c, nullptr, ack);
}

/* `stored_ns` is that of the message here; 0: there is none. */
static void ack_decide(struct consumer *c, const struct ack *ack, int64_t stored_ns)
{
	if (stored_ns == 0)
		ack_without_message(c, ack);
	else if (stored_ns != ack->delivery.stored_ns)
		ack_reject(c, ack);
	else
		consumer_handle_ack(c, consumer_find_acked(c, ack), ack);
}

/* ---- reading the stored time ---- */

/* Returns the sequence of the message, or of the record of its finished job; 0: the stream has neither. */
static uint64_t stored_time_seq(const struct consumer *c, uint64_t sseq)
{
	const struct stream *s = c->set->stream;
	if (stream_is_live(s, sseq) || pending_find(c, sseq) || consumer_has_failed(c, sseq)) return sseq;
	const struct finished_entry *job = stream_finished_find(s, sseq);
	return job && job->last_seq == sseq ? job->seq : 0;
}

static struct held_ack *held_ack_first(const struct consumer *c)
{
	return list_is_empty(&c->log.held_acks) ? nullptr : CONTAINER_OF(c->log.held_acks.next, struct held_ack, link);
}

static void held_ack_unlink(struct held_ack *h)
{
	list_remove(&h->link);
	h->consumer->log.held_ack_bytes -= h->bytes;
}

/* Decides by the result of the read, and frees the ack. After a failed read the message is delivered again. */
static void held_ack_finish(struct held_ack *h)
{
	struct consumer *c = h->consumer;
	struct stream_read *r = &h->read;
	int64_t stored_ns = 0;
	struct finished_job job;
	if (r->result == OK && r->msgs[0].seq == h->ack.delivery.sseq)
		stored_ns = r->msgs[0].time_ns;
	else if (r->result == OK && r->msgs[0].seq == r->from && finished_job_parse(&r->msgs[0], &job))
		stored_ns = job.stored_ns;
	if (r->result == OK) stream_read_release(r);

	struct pending *p = pending_find(c, h->ack.delivery.sseq);
	if (p && !p->stored_ns) p->stored_ns = stored_ns;
	const bool is_read = r->result == OK || r->result == ERR_NOT_FOUND;
	held_ack_unlink(h);
	if (is_read && !c->leader.deleting && !consumer_is_frozen(c)) ack_decide(c, &h->ack, stored_ns);
	mem_free(h);
}

static void held_acks_resume(struct consumer *c);

static void held_ack_read_done(struct stream_read *r)
{
	struct held_ack *h = CONTAINER_OF(r, struct held_ack, read);
	struct consumer *c = h->consumer;
	h->is_reading = false;
	if (r->result == ERR_CLOSED) return;

	held_ack_finish(h);
	held_acks_resume(c);
}

/* Finishes the held acks in their order, up to the first whose message has to be read from disk. */
static void held_acks_resume(struct consumer *c)
{
	for (struct held_ack *h; (h = held_ack_first(c)) && !h->is_reading;) {
		h->read = (struct stream_read) { .done = held_ack_read_done,
			.from = stored_time_seq(c, h->ack.delivery.sseq),
			.is_exact = true,
			.max_msgs = 1,
			.max_bytes = OWNER_READ_BYTES };
		h->read.result = h->read.from ? stream_read_now(c->set->stream, &h->read) : ERR_NOT_FOUND;
		if (h->read.result == ERR_AGAIN) {
			h->is_reading = true;
			stream_read_start(c->set->stream, &h->read);
			return;
		}
		held_ack_finish(h);
	}
}

/* ---- holding ---- */

static enum msg_audience held_ack_audience(struct sink *sink, struct slice)
{
	return CONTAINER_OF(sink, struct held_ack, sender)->audience;
}

static struct sink_origin held_ack_origin(struct sink *sink)
{
	return CONTAINER_OF(sink, struct held_ack, sender)->origin;
}

static void ack_hold(struct consumer *c, struct ack ack)
{
	static const struct sink_ops ops = { .audience = held_ack_audience, .origin = held_ack_origin };
	struct sink_origin origin = sink_origin(ack.from);
	const enum msg_audience audience = ack.reply.n ? sink_audience(ack.from, ack.reply) : MSG_FOR_NOBODY;
	struct slice *const texts[] = { &ack.tokens, &ack.rest, &ack.reason, &ack.reply, &ack.header, &origin.user,
		&origin.actor };
	size_t bytes = sizeof(struct held_ack);
	for (size_t i = 0; i < COUNT_OF(texts); i++) bytes += texts[i]->n;
	if (c->log.held_ack_bytes + bytes > HELD_ACKS_BYTES_MAX) return;

	struct held_ack *h = mem_alloc(bytes);
	*h = (struct held_ack) { .consumer = c, .sender = { &ops }, .audience = audience, .bytes = bytes };
	uint8_t *to = h->text;
	for (size_t i = 0; i < COUNT_OF(texts); to += texts[i++]->n)
		if (texts[i]->n) texts[i]->p = memcpy(to, texts[i]->p, texts[i]->n);
	h->ack = ack;
	h->ack.object = nullptr;
	h->ack.from = &h->sender;
	h->origin = (struct sink_origin) { .kind = SENDER_RELAYED, .user = origin.user, .actor = origin.actor };

	list_push_back(&c->log.held_acks, &h->link);
	c->log.held_ack_bytes += bytes;
	held_acks_resume(c);
}

bool consumer_shares_ack_subject(struct consumer *c, const struct ack *ack)
{
	return ack->path != ACK_PATH_LOCAL || ack_goes_elsewhere(c, ack);
}

void consumer_check_ack_owner(struct consumer *c, const struct ack *ack)
{
	const struct delivery *d = &ack->delivery;
	const struct pending *p = pending_find(c, d->sseq);
	if (p && p->stored_ns)
		ack_decide(c, ack, p->stored_ns);
	else if (!p && d->sseq == c->leader.sent_sseq && d->stored_ns == c->replay.time_ns)
		ack_decide(c, ack, c->replay.time_ns); /* the newest delivery, even if its message has left */
	else
		ack_hold(c, *ack);
}

void held_acks_drop(struct consumer *c)
{
	for (struct held_ack *h; (h = held_ack_first(c));) {
		if (h->is_reading) stream_read_cancel(&h->read);
		held_ack_unlink(h);
		mem_free(h);
	}
}
