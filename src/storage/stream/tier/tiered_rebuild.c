/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the messages that are only in the bucket when an operator accepts the loss of local data. The index is rebuilt
 * from the messages on the disk, so the blocks up to released_to are copied from the old one.
 *
 * One block may have messages of both kinds: the edge. It has only sums, so nothing tells the subject and the size of a
 * lost message from those of the released ones. If it has lost a message, only its readable local messages stay. */
#include "machine.h"

static struct subject_entry *rebuild_subject(const struct machine *m, struct machine_rebuild *v, uint32_t old_id)
{
	return subjects_get(&v->subjects, subjects_name(&m->subjects, subjects_by_id(&m->subjects, old_id)));
}

/* Any assignment of the block's subjects and bytes to its sequences results in the same block, except for the slots. */
static void rebuild_copy_block(const struct machine *m, struct machine_rebuild *v, const struct seq_block *k)
{
	uint64_t seq = k->number << SEQ_BLOCK_SHIFT, bytes = k->bytes;
	for (uint32_t i = 0; i < k->subject_count; i++) {
		const struct seq_block_subject row = seq_block_subjects(k)[i];
		const struct subject_entry *old = subjects_by_id(&m->subjects, row.id);
		struct subject_entry *e = rebuild_subject(m, v, row.id);
		for (uint32_t n = 0; n < row.count; n++, seq++, bytes = 0) {
			seq = seq_index_next(&m->seqs, seq, NULL, NULL);
			if (v->seqs.live) seq_index_skip_to(&v->seqs, seq - 1);
			seq_index_store(&v->seqs, seq, subjects_id(&v->subjects, e), bytes);
			subjects_added(&v->subjects, e, seq, 0, false);
		}
		subjects_set_bounds(&v->subjects, e, subject_first_seq_hint(old), subject_last_seq(old));
	}
	if (k->live) seq_index_forget_slots(&v->seqs, k->number);
}

void machine_rebuild_released(const struct machine *m, struct machine_rebuild *v)
{
	uint64_t to = m->manifest.released_to;
	const struct seq_block *k;
	const struct expiry *x;
	if (to == 0) return;
	v->edge_last = to | (SEQ_BLOCK_SEQS - 1);
	for (uint64_t n = 0; (k = seq_index_block_from(&m->seqs, n)) != NULL && k->number <= to >> SEQ_BLOCK_SHIFT;
		n = k->number + 1)
		rebuild_copy_block(m, v, k);
	for (uint64_t seq = 1; (x = expiries_next(&m->expiries, seq)) != NULL && x->seq <= v->edge_last;
		seq = x->seq + 1) {
		struct expiry copy = *x;
		copy.subject = subjects_id(&v->subjects, rebuild_subject(m, v, x->subject));
		expiries_add(&v->expiries, &copy);
	}
	for (uint64_t seq = 0; (seq = machine_next_held(m, seq + 1)) != 0 && seq <= to;)
		sorted_map_put(&v->held, seq, v);
	subjects_doubt_all_last(&v->subjects); /* the newest message of a subject may be lost */
}

void machine_rebuild_edge_msg(const struct machine *m, struct machine_rebuild *v, const struct record *r)
{
	const struct subject_entry *e = subjects_find(&v->subjects, r->subject);
	if (r->seq <= m->manifest.released_to || !e) return;
	if (!v->edge) v->edge = mem_zalloc(SEQ_BLOCK_SEQS * sizeof *v->edge);
	v->edge[r->seq % SEQ_BLOCK_SEQS] =
		(struct rebuild_edge_msg) { subjects_id(&v->subjects, e), machine_msg_bytes(m, r) };
}

static bool edge_has_read(const struct machine_rebuild *v, uint64_t seq)
{
	return v->edge && v->edge[seq % SEQ_BLOCK_SEQS].bytes > 0;
}

/* Returns a subject of which the edge has more messages than were read. */
static uint32_t edge_unread_subject(const struct machine_rebuild *v, const struct seq_block *k)
{
	for (uint32_t i = 0; i < k->subject_count; i++) {
		const struct seq_block_subject row = seq_block_subjects(k)[i];
		uint32_t read = 0;
		for (uint32_t at = 0; v->edge && at < SEQ_BLOCK_SEQS; at++)
			read += v->edge[at].bytes > 0 && v->edge[at].subject == row.id;
		if (row.count > read) return row.id;
	}
	UNREACHABLE();
}

void machine_rebuild_edge_end(const struct machine *m, struct machine_rebuild *v)
{
	uint64_t number = v->edge_last >> SEQ_BLOCK_SHIFT, read_bytes = 0;
	bool has_lost = false;
	for (uint64_t seq = m->manifest.released_to + 1; seq <= v->edge_last && seq != 0; seq++) {
		has_lost |= seq_index_is_live(&v->seqs, seq) && !edge_has_read(v, seq);
		if (edge_has_read(v, seq)) read_bytes += v->edge[seq % SEQ_BLOCK_SEQS].bytes;
	}
	for (uint32_t slot = 0; has_lost && slot < SEQ_BLOCK_SEQS; slot++) {
		uint64_t seq = number << SEQ_BLOCK_SHIFT | slot;
		if (!seq_index_is_live(&v->seqs, seq) || edge_has_read(v, seq)) continue;
		const struct seq_block *k = seq_index_block(&v->seqs, number);
		struct subject_entry *e = subjects_by_id(&v->subjects, edge_unread_subject(v, k));
		seq_index_remove(&v->seqs, seq, subjects_id(&v->subjects, e), k->bytes - u64_min(k->bytes, read_bytes));
		subjects_removed(&v->subjects, e, 0, 0, 1);
		expiries_remove(&v->expiries, seq);
	}
	mem_free(v->edge);
	v->edge = NULL;
}
