/* SPDX-License-Identifier: Apache-2.0 */
/* What a region copies of a stream besides its messages. A RECORD_SKIP with a trailer has the fingerprint of a message id
 * there. */
#include "thebes/stream/frozen.h"

#include "stream_internal.h"

/* ---- the duplicate window ---- */

static bool block_ends_before(const struct dedup_block *b, uint64_t seq)
{
	return b->applied && dedup_block_seq(b, b->applied - 1u) < seq;
}

bool stream_next_remembered_id(const struct stream *s, uint64_t from, struct remembered_id *out)
{
	const struct dedup *d = &s->machine.ids;
	size_t low = 0, high = d->block_count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (block_ends_before(&d->blocks[d->at + middle], from))
			low = middle + 1;
		else
			high = middle;
	}
	const struct dedup_block *b = low < d->block_count ? &d->blocks[d->at + low] : NULL;
	if (!b || b->applied == 0) return false;
	uint32_t first = 0, last = b->applied - 1u;
	while (first < last) {
		uint32_t middle = first + (last - first) / 2;
		if (dedup_block_seq(b, middle) < from)
			first = middle + 1;
		else
			last = middle;
	}
	*out = (struct remembered_id) { dedup_block_seq(b, first),
		b->first_time_ns + (int64_t)(dedup_block_ticks(b, first) * DEDUP_TICK_NS),
		fingerprint_get(dedup_block_fingerprint(b, first)) };
	return true;
}

enum err stream_restore_id(struct stream *s, uint64_t *last_seq, const struct remembered_id *id)
{
	uint8_t trailer[FINGERPRINT_BYTES];
	ASSERT(s->is_batch_held);
	if (id->seq <= *last_seq || s->inflight.last_seq != *last_seq) return ERR_INVALID;
	enum err e = id->seq > *last_seq + 1 ? stream_restore_skip(s, last_seq, id->seq - 1, NULL) : OK;
	fingerprint_put(trailer, id->fingerprint);
	struct record r = { .kind = RECORD_SKIP,
		.seq = id->seq,
		.time_ns = id->time_ns,
		.trailer = slice_of(trailer, sizeof trailer) };
	if (e == OK) e = stream_add_record(s, &r, NULL, true);
	if (e != OK) return e;
	*last_seq = s->inflight.last_seq = s->open->seq_last = id->seq;
	dedup_inflight_add(&s->machine.ids, id->fingerprint, id->seq, id->time_ns);
	buf_clear(&s->inflight.last_id);
	return OK;
}

/* ---- removals ---- */

void stream_drop_add(struct buf *list, const struct stream *s, const struct stream_msg *m)
{
	drop_add(list, m->seq, stream_msg_bytes(&s->machine.config, m->subject.n, m->header.n, m->payload.n),
		m->subject);
}

struct slice stream_drop_cut(struct slice *list, size_t bytes)
{
	const struct slice all = *list;
	for (struct dropped msg; all.n - list->n < bytes && drop_next(list, &msg);) continue;
	return slice_first(all, all.n - list->n);
}

/* No admission counts on the record, because the stream is frozen. */
enum err stream_restore_drop(struct stream *s, uint64_t end, struct slice list)
{
	struct buf payload = { 0 };
	ASSERT(end <= s->inflight.last_seq);
	drop_begin(&payload, end >> SEQ_BLOCK_SHIFT);
	buf_append_slice(&payload, list);
	enum err e = stream_propose_drop(s, buf_slice(&payload), 0, 0, 0, NULL);
	buf_deinit(&payload);
	return e;
}

/* ---- origins ---- */

enum err stream_restore_origin(
	struct stream *s, struct origin origin, struct origin_position at, const struct origin_note *note)
{
	return stream_add_origin(s, origin, at, note, NULL);
}

/* ---- sequences ---- */

uint64_t stream_live_count_after(const struct stream *s, uint64_t seq)
{
	const struct seq_index *ix = &s->machine.seqs;
	uint64_t count = 0, block_end = (seq | (SEQ_BLOCK_SEQS - 1)) + 1;
	if (seq >= ix->last_seq) return 0;
	for (uint64_t at = seq / 64 * 64; at < block_end; at += 64) {
		uint64_t above = at > seq ? UINT64_MAX : UINT64_MAX << seq % 64 << 1;
		count += (uint64_t)__builtin_popcountll(stream_live_mask(s, at) & above);
	}
	return count + seq_index_count(ix, block_end >> SEQ_BLOCK_SHIFT, NULL, NULL);
}

uint64_t stream_next_live(const struct stream *s, uint64_t from)
{
	return seq_index_next(&s->machine.seqs, from, NULL, NULL);
}

uint64_t stream_next_delayed(const struct stream *s, uint64_t from)
{
	const struct expiry *e = expiries_next(&s->machine.delayed, from);
	return e ? e->seq : 0;
}

/* ---- dead letters ---- */

uint64_t dead_letters_next_id(const struct dead_letters *d, uint64_t from)
{
	const struct dead_entry *e = sorted_map_next(&d->by_id, from);
	return e && !dead_id_is_local(e->letter.id) ? e->letter.id : 0;
}

const struct dead_letter *dead_letters_next_changed(const struct dead_letters *d, uint64_t *order)
{
	const struct dead_entry *first = NULL;
	for (size_t rank = 0; rank < RANK_COUNT && *order < UINT64_MAX; rank++) {
		const struct dead_entry *e = sorted_map_next(&d->by_order[rank], *order + 1);
		if (e && (!first || e->order < first->order)) first = e;
	}
	if (!first) return NULL;
	*order = first->order;
	return &first->letter;
}

bool dead_letters_have(const struct dead_letters *d, const struct dead_letter *l, uint64_t order)
{
	const struct dead_entry *e = sorted_map_get(&d->by_id, l->id);
	return e && e->order == order && e->letter.seq == l->seq && e->letter.time_ns == l->time_ns &&
	       e->letter.resent_ns == l->resent_ns && slice_eq(e->letter.group, l->group) &&
	       slice_eq(e->letter.reason, l->reason);
}

enum err dead_letters_replace(struct stream *s, const struct dead_letter *l, uint64_t order)
{
	const uint64_t numbers[] = { l->id, order, l->seq, l->group.n };
	struct buf text = { 0 }, payload = { 0 };
	buf_append_slice(&text, l->group);
	dead_letter_encode(&text, l, order);
	dead_record_encode(&payload, DEAD_OP_REPLACE, numbers, COUNT_OF(numbers), buf_slice(&text));
	struct record r = { .kind = RECORD_DEAD_LETTERS, .payload = buf_slice(&payload) };
	enum err e = stream_add_record(s, &r, NULL, true);
	buf_deinit(&text);
	buf_deinit(&payload);
	return e;
}
