/* SPDX-License-Identifier: Apache-2.0 */
/* The epochs of a stream. A leader begins one with the first sequence that it assigns; a copy takes over those of its origin.
 * The payload of a RECORD_EPOCHS is a list in the format of epochs_encode. It continues the stream's list, or with
 * MACHINE_EPOCHS_REPLACE replaces it. The value `g` of the state store is the whole list. */
#include "stream_internal.h"
#include "thebes/stream/sources.h"

/* ---- the state ---- */

bool epochs_record_is_whole(struct slice payload)
{
	struct epochs e;
	return epochs_take(&payload, &e) && payload.n == 0;
}

void machine_forget_epochs(struct machine *m)
{
	m->epochs_dirty |= m->epochs.count > 0;
	m->epochs_captured = false;
	m->epochs = (struct epochs) { 0 };
}

void machine_apply_epochs(struct machine *m, const struct record *r)
{
	struct slice payload = r->payload;
	struct epochs added;
	if (!epochs_take(&payload, &added)) return; /* behind a gap, records are not checked first */
	if (r->flags & MACHINE_EPOCHS_REPLACE) machine_forget_epochs(m);
	/* A promoted copy assigns the sequences that its origin has skipped, if it has not reached them. */
	if (added.count && added.at[0].first_seq > m->seqs.last_seq) skip_list_cut(&m->skips, m->seqs.last_seq);
	for (uint64_t i = 0; i < added.count; i++) epochs_add(&m->epochs, added.at[i]);
	m->epochs_dirty = true;
	m->epochs_captured = false;
}

void stream_epochs(const struct stream *s, struct epochs *out)
{
	*out = s->machine.epochs;
	out->last_seq = s->machine.seqs.last_seq;
	out->last_ns = s->machine.last_time_ns;
}

uint64_t stream_epoch_id(const struct stream *s) { return epochs_newest_id(&s->machine.epochs); }

void stream_print_epochs_header(struct buf *b, const struct stream *s)
{
	struct epochs e;
	stream_epochs(s, &e);
	if (e.count == 0 && e.last_ns) return; /* an empty list means that there has been no message */
	buf_append_str(b, SOURCE_EPOCHS_KEY ": ");
	epochs_print(b, &e);
	buf_append_str(b, "\r\n");
}

/* ---- proposing ---- */

void stream_add_epochs(struct stream *s, const struct epochs *added, uint8_t flags)
{
	struct buf payload = { 0 };
	struct stream_batch *b = stream_batch_open(s);
	epochs_encode(&payload, added);
	batch_add(&b->body, &(struct record) { .kind = RECORD_EPOCHS, .flags = flags, .payload = buf_slice(&payload) });
	b->records++;
	b->has_epochs = true;
	s->inflight.epoch_id = epochs_newest_id(added);
	buf_deinit(&payload);
}

void stream_begin_epoch(struct stream *s, int64_t time_ns)
{
	const struct epochs own = { .count = 1,
		.at = { { io_random_u64(s->options.io) | 1, s->inflight.last_seq + 1, time_ns } } };
	stream_add_epochs(s, &own, 0);
	s->inflight.has_own_epoch = true;
}

/* An epoch of the origin begins here with the first sequence that is copied under its name: a reader of this stream may have
 * got the earlier ones without an epoch. */
void stream_copy_epochs(struct stream *s, const struct epochs *of_origin, uint64_t last_seq)
{
	const uint64_t first_seq = s->held_after_seq + 1;
	struct epochs added = { 0 };
	ASSERT(s->is_batch_held);
	if (last_seq < first_seq) return;
	stream_copy_skips(s, of_origin, last_seq);
	for (const struct epoch *e = of_origin->at; e < of_origin->at + of_origin->count; e++)
		if (e->first_seq <= last_seq)
			epochs_add(&added, (struct epoch) { e->id, u64_max(e->first_seq, first_seq), e->began_ns });
	const bool is_covered = added.count && added.at[0].first_seq == first_seq;
	s->inflight.has_own_epoch = false;
	const bool is_one_range = added.count == 0 || (added.count == 1 && is_covered);
	if (is_one_range && epochs_newest_id(&added) == s->inflight.epoch_id) return;
	stream_add_epochs(s, &added, is_covered ? 0 : MACHINE_EPOCHS_REPLACE);
}

enum err stream_restore_epochs(struct stream *s, const struct epochs *saved, uint64_t last_seq)
{
	struct epochs kept = *saved;
	epochs_cut(&kept, last_seq);
	if (kept.count == 0) return OK;
	enum err e = stream_entry_begin(s, 0, 0);
	if (e != OK) return e;
	stream_add_epochs(s, &kept, MACHINE_EPOCHS_REPLACE);
	stream_entry_end(s);
	return OK;
}
