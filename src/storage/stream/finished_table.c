/* SPDX-License-Identifier: Apache-2.0 */
/* A block in the state store: {first sequence u64 | last sequence u64 | time i64 | bytes u32 | place in the block u16 |
 * outcome u16}… */
#include "finished_table.h"

enum { FINISHED_BLOCK_SHIFT = 8, FINISHED_ROW_BYTES = 32 };

enum { SPARE_SLOTS_MAX = 4096 };

/* Entries that come and go in their hundreds would fragment the heap, and slow down every other allocation. */
union finished_slot {
	struct finished_entry entry;
	union finished_slot *next;
};

static struct finished_entry *finished_slot_take(struct finished_table *t)
{
	union finished_slot *slot = t->spare;
	if (!slot) return mem_alloc(sizeof *slot);
	t->spare = slot->next;
	t->spare_count--;
	return &slot->entry;
}

static void finished_slots_trim(struct finished_table *t, size_t count_max)
{
	while (t->spare_count > count_max) mem_free(finished_slot_take(t));
}

static void finished_slot_release(struct finished_table *t, const struct finished_entry *entry)
{
	union finished_slot *slot = (union finished_slot *)(uintptr_t)entry;
	slot->next = t->spare;
	t->spare = slot;
	t->spare_count++;
	finished_slots_trim(t, size_min(SPARE_SLOTS_MAX, t->by_seq.count / 16));
}

void finished_table_deinit(struct finished_table *t)
{
	struct finished_entry *e;
	for (uint64_t seq = 0; (e = sorted_map_next(&t->by_seq, seq + 1)) != NULL; mem_free(e)) seq = e->seq;
	finished_slots_trim(t, 0);
	sorted_map_deinit(&t->by_seq);
	sorted_map_deinit(&t->by_job);
	dirty_set_deinit(&t->dirty);
	*t = (struct finished_table) { 0 };
}

static void finished_table_touch(struct finished_table *t, uint64_t seq)
{
	if (dirty_set_mark(&t->dirty, seq >> FINISHED_BLOCK_SHIFT))
		finished_table_write(t, seq >> FINISHED_BLOCK_SHIFT, &t->dirty.early);
}

static void finished_class_add(struct finished_table *t, const struct finished_entry *e)
{
	struct finished_class *class = &t->classes[e->has_id];
	if (class->count++ == 0 || e->seq < class->from_seq) class->from_seq = e->seq;
	class->bytes += e->bytes;
}

static void finished_class_remove(struct finished_table *t, const struct finished_entry *e)
{
	struct finished_class *class = &t->classes[e->has_id];
	ASSERT(class->count > 0 && class->bytes >= e->bytes);
	class->count--;
	class->bytes -= e->bytes;
}

bool finished_table_add(struct finished_table *t, const struct finished_entry *entry)
{
	const bool has_fired = entry->first_seq != entry->last_seq;
	if (entry->first_seq == 0 || entry->first_seq > entry->last_seq || entry->last_seq >= entry->seq) return false;
	if (sorted_map_get(&t->by_job, entry->last_seq)) return false;
	if (has_fired && sorted_map_get(&t->by_job, entry->first_seq)) return false;

	struct finished_entry *e = finished_slot_take(t);
	*e = *entry;
	finished_table_touch(t, e->seq);
	sorted_map_put(&t->by_seq, e->seq, e);
	sorted_map_put(&t->by_job, e->last_seq, e);
	if (has_fired) sorted_map_put(&t->by_job, e->first_seq, e);
	t->totals.counts[e->outcome]++;
	t->totals.bytes += e->bytes;
	finished_class_add(t, e);
	return true;
}

void finished_table_remove(struct finished_table *t, const struct finished_entry *entry)
{
	ASSERT(t->totals.counts[entry->outcome] > 0 && t->totals.bytes >= entry->bytes);
	finished_table_touch(t, entry->seq);
	t->totals.counts[entry->outcome]--;
	t->totals.bytes -= entry->bytes;
	finished_class_remove(t, entry);
	sorted_map_del(&t->by_seq, entry->seq);
	sorted_map_del(&t->by_job, entry->last_seq);
	if (entry->first_seq != entry->last_seq) sorted_map_del(&t->by_job, entry->first_seq);
	finished_slot_release(t, entry);
	ASSERT(t->by_seq.count <= t->by_job.count && t->by_job.count <= 2 * t->by_seq.count);
}

void finished_table_note_id(struct finished_table *t, uint64_t seq)
{
	struct finished_entry *e = sorted_map_get(&t->by_seq, seq);
	ASSERT(e != nullptr);
	finished_class_remove(t, e);
	e->has_id = true;
	finished_class_add(t, e);
}

void finished_table_note_ids(struct finished_table *t, const struct job_table *ids)
{
	if (ids->count == 0) return;
	for (const struct finished_entry *e = finished_table_next(t, 1); e; e = finished_table_next(t, e->seq + 1))
		if (job_table_get(ids, e->seq)) finished_table_note_id(t, e->seq);
}

/* Remembers where the class begins, so that evictions pass the older entries of the other class only once. */
const struct finished_entry *finished_table_next_of(struct finished_table *t, bool has_id, uint64_t from)
{
	struct finished_class *class = &t->classes[has_id];
	if (class->count == 0) return nullptr;
	const struct finished_entry *e = finished_table_next(t, u64_max(from, class->from_seq));
	while (e && e->has_id != has_id) e = finished_table_next(t, e->seq + 1);
	if (e && from <= class->from_seq) class->from_seq = e->seq;
	return e;
}

const struct finished_entry *finished_table_find(const struct finished_table *t, uint64_t seq)
{
	if (t->by_seq.count == 0) return NULL;
	const struct finished_entry *e = sorted_map_get(&t->by_job, seq);
	return e ? e : sorted_map_get(&t->by_seq, seq);
}

/* ---- captures ---- */

void finished_table_mark_all(struct finished_table *t)
{
	for (const struct finished_entry *e = finished_table_next(t, 1); e; e = finished_table_next(t, e->seq + 1))
		(void)dirty_set_mark(&t->dirty, e->seq >> FINISHED_BLOCK_SHIFT);
}

void finished_table_capture(const struct finished_table *t, struct state_batch *batch)
{
	uint8_t value[sizeof t->totals.taken_seqs];
	le64_put(value, t->totals.taken_seqs);
	if (t->totals.taken_seqs) state_batch_put(batch, SLICE(FINISHED_TAKEN_KEY), slice_of(value, sizeof value));
}

enum err finished_table_restore_taken(struct finished_table *t, struct slice value)
{
	if (value.n != sizeof t->totals.taken_seqs) return ERR_CORRUPT;
	t->totals.taken_seqs = le64_get(value.p);
	return OK;
}

void finished_table_write(const struct finished_table *t, uint64_t number, struct state_batch *batch)
{
	struct buf value = { 0 };
	const uint64_t first = number << FINISHED_BLOCK_SHIFT;
	for (const struct finished_entry *e = finished_table_next(t, first);
		e && e->seq >> FINISHED_BLOCK_SHIFT == number; e = finished_table_next(t, e->seq + 1)) {
		uint8_t *p = buf_reserve(&value, FINISHED_ROW_BYTES);
		le64_put(p, e->first_seq);
		le64_put(p + 8, e->last_seq);
		le64_put(p + 16, (uint64_t)e->finished_ns);
		le32_put(p + 24, e->bytes);
		le16_put(p + 28, (uint16_t)(e->seq - first));
		le16_put(p + 30, (uint16_t)e->outcome);
		value.n += FINISHED_ROW_BYTES;
	}
	state_change_write(batch, FINISHED_KEY, number, value.n ? buf_slice(&value) : SLICE_NULL);
	buf_deinit(&value);
}

enum err finished_table_restore(struct finished_table *t, uint64_t number, struct slice value)
{
	if (value.n == 0 || value.n % FINISHED_ROW_BYTES || number > UINT64_MAX >> FINISHED_BLOCK_SHIFT)
		return ERR_CORRUPT;
	for (; value.n; value = slice_from(value, FINISHED_ROW_BYTES)) {
		const uint16_t place = le16_get(value.p + 28), outcome = le16_get(value.p + 30);
		if (place >> FINISHED_BLOCK_SHIFT || outcome >= OUTCOME_COUNT) return ERR_CORRUPT;

		const struct finished_entry e = { .seq = (number << FINISHED_BLOCK_SHIFT) + place,
			.first_seq = le64_get(value.p),
			.last_seq = le64_get(value.p + 8),
			.finished_ns = (int64_t)le64_get(value.p + 16),
			.bytes = le32_get(value.p + 24),
			.outcome = (enum job_outcome)outcome };
		if (e.seq == UINT64_MAX || finished_table_next(t, e.seq) || !finished_table_add(t, &e))
			return ERR_CORRUPT;
	}
	return OK;
}
