/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the state machine to the state store and restores it. A capture writes everything that changed since the
 * last durable capture. Items stay marked until machine_checkpointed, so an aborted checkpoint loses nothing. A
 * capture runs over many turns and shows the state at its begin (dirty_set.h). */
#include "machine.h"
#include "state_table.h"

/* ---- tables ---- */

static void *table_in(struct machine *m, const struct state_table *t) { return (char *)m + t->offset; }

static struct dirty_set *table_dirty_in(struct machine *m, const struct state_table *t)
{
	ASSERT(t->items.key);
	return (void *)((char *)m + t->items.dirty_offset);
}

void machine_tables_init(struct machine *m, uint64_t seed)
{
	for (const struct state_table *t = state_tables; t < state_tables_end; t++)
		if (t->init) t->init(table_in(m, t), t->items.key, seed);
}

void machine_tables_deinit(struct machine *m)
{
	for (const struct state_table *t = state_tables; t < state_tables_end; t++)
		if (t->deinit) t->deinit(table_in(m, t));
}

/* ---- capture ---- */

/* Writes the table's values, and returns an upper estimate of the size of its changed items. */
static size_t table_begin_capture(struct machine *m, const struct state_table *t, struct state_batch *batch, bool all)
{
	void *table = table_in(m, t);
	if (all && t->mark_all) t->mark_all(table);
	if (t->capture) t->capture(table, batch);
	if (!t->items.key) return 0;

	const size_t count = dirty_set_begin_capture(table_dirty_in(m, t));
	return t->items.estimate_bytes ? t->items.estimate_bytes(table, count) : 0;
}

void machine_capture(struct machine *m, struct state_batch *batch, bool all)
{
	size_t item_bytes = 0;
	subjects_end_capture(&m->subjects); /* an aborted one */
	cancel_trim_freed(m);
	for (const struct state_table *t = state_tables; t < state_tables_end; t++)
		item_bytes += table_begin_capture(m, t, batch, all);
	/* A batch that grows to many MiB would be copied each time it doubles. */
	(void)buf_reserve(&batch->ops, item_bytes);
	if (m->consumers) m->consumers->capture(m->consumers_arg, batch, all);
}

/* About nanoseconds. Most of it is waiting for memory: items that are not in the CPU cache, and new pages. */
enum { ITEM_WORK = 150, EIGHT_BYTES_WORK = 4 };

/* Returns true if all items of the table are written. */
static bool table_capture_more(
	struct machine *m, const struct state_table *t, struct state_batch *batch, uint64_t *work)
{
	const void *table = table_in(m, t);
	struct dirty_set *dirty = table_dirty_in(m, t);
	state_changes_join(batch, &dirty->early);
	while (*work) {
		const size_t before = batch->ops.n;
		uint64_t number;
		if (!dirty_set_next(dirty, &number)) return true;
		t->items.write(table, number, batch);
		*work -= u64_min(*work, ITEM_WORK + (batch->ops.n - before) / 8 * EIGHT_BYTES_WORK);
	}
	return false;
}

/* Visits every table, also when the budget is spent: items that were written early must join this slice, or they would
 * miss the last one. */
bool machine_capture_more(struct machine *m, struct state_batch *batch, uint64_t *work)
{
	bool is_complete = true;
	for (const struct state_table *t = state_tables; t < state_tables_end; t++)
		if (t->items.key) is_complete &= table_capture_more(m, t, batch, work);
	if (m->consumers && m->consumers->capture_more)
		is_complete &= m->consumers->capture_more(m->consumers_arg, batch, work);
	if (is_complete) subjects_end_capture(&m->subjects);
	return is_complete;
}

void machine_checkpointed(struct machine *m)
{
	if (m->consumers) m->consumers->checkpointed(m->consumers_arg);
	for (const struct state_table *t = state_tables; t < state_tables_end; t++) {
		if (t->checkpointed) t->checkpointed(table_in(m, t));
		if (t->items.key) dirty_set_captured(table_dirty_in(m, t));
	}
}

/* ---- restore ---- */

enum { ITEM_KEY_BYTES = 9 };

static enum err machine_restore_item(struct machine *m, struct slice key, struct slice value)
{
	const uint64_t number = __builtin_bswap64(le64_get(key.p + 1));
	for (const struct state_table *t = state_tables; t < state_tables_end; t++)
		if (t->items.key == key.p[0]) return t->items.restore(table_in(m, t), number, value);
	return ERR_CORRUPT;
}

static enum err machine_restore_value(struct machine *m, struct slice key, struct slice value)
{
	for (const struct state_table *t = state_tables; t < state_tables_end; t++)
		for (const struct state_value *v = t->values; v < t->values + COUNT_OF(t->values) && v->key; v++)
			if (slice_eq_str(key, v->key)) return v->restore(table_in(m, t), value);
	return ERR_CORRUPT;
}

enum err machine_restore(struct machine *m, struct slice key, struct slice value)
{
	if (key.n == 0) return ERR_CORRUPT;
	if (key.p[0] == 0 || key.p[0] == 'k') return OK; /* raft's, and the consumers', which stream.c passes on */
	return key.n == ITEM_KEY_BYTES ? machine_restore_item(m, key, value) : machine_restore_value(m, key, value);
}

enum err machine_restored(struct machine *m)
{
	for (const struct state_table *t = state_tables; t < state_tables_end; t++) {
		if (t->items.unmarks_restored) dirty_set_deinit(table_dirty_in(m, t));
		if (t->restored && t->restored(table_in(m, t)) != OK) return ERR_CORRUPT;
	}

	uint64_t counted = 0;
	for (uint32_t i = 0; i < m->subjects.table.id_next; i++) {
		const struct subject_entry *e = subjects_by_id(&m->subjects, i);
		if (!e) continue;
		counted += subject_msg_count(e);
		/* a newest message that was unknown when it was captured is unknown again */
		if (!seq_index_is_live(&m->seqs, subject_last_seq(e))) subjects_note_last_removed(&m->subjects, i);
	}
	return machine_check_subjects(m) && counted == m->seqs.live ? OK : ERR_CORRUPT;
}

bool machine_check_subjects(struct machine *m)
{
	const struct seq_block *k;
	for (uint64_t from = 0; (k = seq_index_block_from(&m->seqs, from)) != NULL; from = k->number + 1) {
		for (uint32_t i = 0; i < k->subject_count; i++) {
			const struct subject_entry *e = subjects_by_id(&m->subjects, seq_block_subjects(k)[i].id);
			if (!e) return false;
			m->subjects.has_wrong_bounds |= k->number < subject_first_seq_hint(e) >> SEQ_BLOCK_SHIFT ||
							k->number > subject_last_seq(e) >> SEQ_BLOCK_SHIFT;
		}
	}
	return true;
}
