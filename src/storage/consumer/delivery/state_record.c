/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the content of the leader's next STATE record (state/records.h). */
#include "delivery/acks.h"
#include "retention/queue_groups.h"
#include "retention/retention.h"
#include "state/records.h"

enum { STATE_BYTES_MAX = 48 * 1024 };

struct record_content {
	struct list pendings; /* by link_by_log */
	uint64_t cseq, sseq;  /* the delivered sequences that the record sets */
	bool is_last;         /* nothing is left for a further record */
};

/* New deliveries ascend in `unlogged`. So a record that is not the last one sets the delivered sequences only as far as
 * it goes, and another leader would deliver the rest. With lanes they do not ascend, so only the last record moves the
 * position. */
static void record_content_take(struct record_content *r, struct consumer *c)
{
	size_t bytes = 0,
	       bytes_max = c->lanes ? STATE_BYTES_MAX * 2 / 3 : STATE_BYTES_MAX; /* leaves room for `ahead` */
	if (diag_fault(c->set->diag, FAULT_small_batches)) bytes_max = 1;
	*r = (struct record_content) { 0 };
	list_init(&r->pendings);

	while (bytes < bytes_max && !list_is_empty(&c->log.unlogged)) {
		struct list *node = c->log.unlogged.next;
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_log);
		if (p->completes) bytes += pending_outcome_bytes(p);
		if (bytes >= bytes_max && !list_is_empty(&r->pendings)) break;
		list_remove(node);
		bytes += pending_record_bytes(p);
		r->cseq = u64_max(r->cseq, pending_replicated_cseq(p));
		if (!p->is_resent) r->sseq = u64_max(r->sseq, p->sseq);
		list_push_back(&r->pendings, node);
	}

	r->is_last = list_is_empty(&c->log.unlogged);
	if (c->lanes && !diag_fault(c->set->diag, FAULT_bug_part_moves_position)) r->sseq = 0;
	if (!r->is_last) return;
	r->cseq = c->leader.sent_cseq;
	r->sseq = c->leader.sent_sseq;
}

/* A message is taken by the record that has its delivery or end. An earlier one would lose it in a crash, and a later
 * one repeat it after its ack. */
static struct state_writer record_content_begin(struct buf *b, const struct consumer *c, struct record_content *r)
{
	if (!c->lanes || consumer_highest_taken(c) <= r->sseq) return state_writer_begin(b, c->id, NULL);

	const struct ahead head =
		r->is_last ? lanes_positions(c) : (struct ahead) { .highest_sseq = consumer_highest_taken(c) };
	struct state_writer w = state_writer_begin(b, c->id, &head);
	LIST_EACH (node, &r->pendings) {
		const uint64_t seq = CONTAINER_OF(node, struct pending, link_by_log)->sseq;
		if (seq > r->sseq && consumer_has_taken(c, seq) && !consumer_has_applied(c, seq))
			state_writer_add_ahead(&w, seq);
	}
	return w;
}

void record_state(struct buf *b, struct buf *outcomes, struct consumer *c)
{
	const int64_t now_ns = io_wall_ns(c->set->io);
	struct record_content r;
	record_content_take(&r, c);
	struct state_writer w = record_content_begin(b, c, &r);
	state_writer_add_position(&w, r.cseq, r.sseq);

	LIST_EACH (node, &r.pendings) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_log);
		if (pending_is_ending(p) || diag_fault(c->set->diag, FAULT_bug_delivery_not_logged)) continue;
		state_writer_add_delivery(&w, p, pending_replicated_cseq(p), now_ns);
	}
	for (struct list *node; (node = list_pop_front(&r.pendings)) != NULL;) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_log);
		if (!pending_is_ending(p)) continue;
		state_writer_add_ack(&w, p, work_queue_keeps(p) || queue_keeps(p));
		if (p->completes) pending_append_outcome(outcomes, p);
	}
	state_writer_end(&w, r.is_last ? c->where.unevaluated_count : 0);

	c->log.proposed_cseq = r.is_last ? r.cseq : u64_max(c->log.proposed_cseq, r.cseq);
	/* NOLINTNEXTLINE(clang-analyzer-core.StackAddressEscape): the loop above has emptied r.pendings */
	if (r.is_last) c->log.has_unlogged_skips = false;
}
