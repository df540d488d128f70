/* SPDX-License-Identifier: Apache-2.0 */
/* packing — decides which batches a leader packs (docs/internals/storage.md#packed-batches).
 *
 *   stream_flush ─> inflight.deferred ─> a worker packs ─> proposed, in order ─> applied from the plain form
 *
 * The leader keeps the plain form until the batch is done: a refusal takes its records back, and applying it then needs
 * no unpacking. */
#include "stream_internal.h"

enum { REQUESTED_BYTES_MIN = 256 };  /* of a batch with `compression: s2`: less does not shrink */
enum { AUTOMATIC_BYTES_MIN = 2048 }; /* of another batch: for less, the job costs more than it saves */
enum { PAUSE_BATCHES_MAX = 255 };
enum { SAVED_PARTS_MIN = 16 }; /* a smaller part of the batch is not worth unpacking */

static bool packing_is_forced(const struct stream *s) { return diag_fault(s->options.diag, FAULT_all_batches_packed); }

static bool packing_relieves_limit(const struct stream *s)
{
	const struct log_packing log = log_packing(s->options.groups->log);
	if (log.is_encrypted || diag_fault(s->options.diag, FAULT_packing_only_on_request)) return false;
	return log.is_disk_limit || group_is_link_limited(s->group);
}

bool packing_is_wanted(struct stream *s, struct stream_batch *b)
{
	const struct raft_groups *groups = s->options.groups;
	/* The refusal of a deferred batch takes all later ones with it, also those that free space (S16). */
	if (s->is_out_of_space) return false;
	if (b->body.n > groups->options.entry_bytes_max) return false; /* it is refused at once */

	b->pack.effort = PACK_ALL;
	if (packing_is_forced(s)) return true;
	if (b->seq_last == 0) return false;
	if (s->machine.config.compression == STREAM_S2) return b->body.n >= REQUESTED_BYTES_MIN;
	if (b->body.n < AUTOMATIC_BYTES_MIN || !packing_relieves_limit(s)) return false;
	if (s->packing.pause_left == 0) return true;

	s->packing.pause_left--;
	b->pack.effort = PACK_HEADS;
	return (size_t)b->records * RECORD_HEAD_BYTES > b->body.n / SAVED_PARTS_MIN;
}

static void packing_note_payloads(struct stream_packing *p, bool have_shrunk)
{
	p->pause_count = have_shrunk ? 0 : (uint8_t)u64_min(2 * (uint64_t)p->pause_count + 1, PAUSE_BATCHES_MAX);
	p->pause_left = p->pause_count;
}

static void packing_done(struct log_pack_req *r)
{
	struct stream_batch *b = CONTAINER_OF(r, struct stream_batch, pack);
	struct stream *s = b->stream;
	const size_t bytes_max = b->body.n - (packing_is_forced(s) ? 0 : b->body.n / SAVED_PARTS_MIN);
	if (r->effort == PACK_ALL) packing_note_payloads(&s->packing, r->has_shrunk_payloads);
	if (r->packed.n > bytes_max) {
		diag_count(s->options.diag, COUNTER_pack_batches_unshrunk);
		buf_deinit(&r->packed);
	}
	mem_quota_charge_unchecked(&s->memory, r->packed.n);
	b->charged += r->packed.n;

	stream_propose_deferred(s);
	if (s->applied) s->applied(s->applied_arg);
}

void packing_start(struct stream *s, struct stream_batch *b)
{
	b->pack.done = packing_done;
	b->pack.body = buf_slice(&b->body);
	log_pack(s->options.groups->log, &b->pack);
}

struct slice packing_plain_body(struct stream *s, uint64_t index, uint64_t term, struct slice body, struct buf *room)
{
	if (!batch_is_packed(body)) return body;
	if (diag_fault(s->options.diag, FAULT_bug_pack_applies_newest) && !list_is_empty(&s->inflight.batches))
		return buf_slice(&CONTAINER_OF(s->inflight.batches.prev, struct stream_batch, link_by_inflight)->body);

	LIST_EACH (node, &s->inflight.batches) {
		const struct stream_batch *b = CONTAINER_OF(node, struct stream_batch, link_by_inflight);
		if (b->proposal.index == index && b->proposal.term == term && b->body.n) return buf_slice(&b->body);
	}
	return batch_plain(s->options.groups ? log_packing(s->options.groups->log).packer : NULL, body, room);
}
