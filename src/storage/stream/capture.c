/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the state machine to the state store and restores it. A capture writes everything that changed since the
 * last durable capture. Items stay marked until machine_checkpointed, so an aborted checkpoint loses nothing. A
 * capture runs over many turns and shows the state at its begin (dirty_set.h). */
#include "machine.h"

enum { HEADER_VERSION = 1, HEADER_BYTES = 80 };

static uint64_t state_key_number(struct slice key)
{
	ASSERT(key.n == 9);
	return __builtin_bswap64(le64_get(key.p + 1));
}

/* header: version u32 | zero u32 | first, last, live, bytes, time, first time, last time, hash (8 x u64) | subject
 * id next u32 | last id n u32 | last id */
static void capture_header(struct machine *m, struct state_batch *batch)
{
	struct buf b = { 0 };
	buf_append_le32(&b, HEADER_VERSION);
	buf_append_le32(&b, 0);
	const uint64_t words[8] = { m->seqs.first_seq, m->seqs.last_seq, m->seqs.live, m->seqs.bytes,
		(uint64_t)m->time_ns, (uint64_t)m->first_time_ns, (uint64_t)m->last_time_ns, m->hash };
	for (size_t i = 0; i < COUNT_OF(words); i++) buf_append_le64(&b, words[i]);
	buf_append_le32(&b, m->subjects.table.id_next);
	buf_append_le32(&b, (uint32_t)m->last_msg_id.n);
	buf_append_slice(&b, buf_slice(&m->last_msg_id));
	state_batch_put(batch, SLICE("h"), buf_slice(&b));
	buf_deinit(&b);
}

uint64_t machine_header_last_seq(struct slice value)
{
	return value.n >= HEADER_BYTES && le32_get(value.p) == HEADER_VERSION ? le64_get(value.p + 16) : 0;
}

static void capture_erasures(struct machine *m, struct state_batch *batch)
{
	erasure_history_capture(&m->erasure_history, batch);
	lost_ranges_capture(m, batch);
	if (!m->erasures_dirty) return;
	erasures_capture(&m->erasures, batch);
	m->erasures_captured = true;
}

static void capture_payload_key(const struct machine *m, struct state_batch *batch)
{
	uint8_t key[FINGERPRINT_BYTES];
	fingerprint_put(key, m->payload_key);
	if (fingerprint_is_set(m->payload_key)) state_batch_put(batch, SLICE("f"), slice_of(key, sizeof key));
}

/* Begins the capture of a duplicate window, and returns an upper estimate of its size. */
static size_t fingerprints_begin_capture(struct dedup *d)
{
	size_t blocks = dirty_set_begin_capture(&d->dirty);
	return u64_min(d->count, blocks * DEDUP_BLOCK_ENTRIES) * (FINGERPRINT_BYTES + 8) + blocks * 64;
}

/* Marks everything, for a snapshot. */
static void note_all(struct machine *m)
{
	m->config_dirty = m->erasures_dirty = true;
	m->erasure_history.is_stored = false;
	const struct seq_block *k;
	for (uint64_t from = 0; (k = seq_index_block_from(&m->seqs, from)) != NULL; from = k->number + 1)
		(void)dirty_set_mark(&m->seqs.dirty, k->number);
	for (uint32_t i = 0; i < m->subjects.table.id_next; i++)
		if (subjects_by_id(&m->subjects, i)) (void)dirty_set_mark(&m->subjects.dirty, i);
	expiries_mark_all(&m->expiries);
	expiries_mark_all(&m->schedules);
	expiries_mark_all(&m->delayed);
	expiries_mark_all(&m->freed);
	job_table_mark_all(&m->job_ids);
	finished_table_mark_all(&m->finished);
	dedup_mark_all(&m->ids);
	dedup_mark_all(&m->payloads);
}

enum { DELETION_BYTES = 16, BLOCK_BYTES = 100, SUBJECT_BYTES = 100 }; /* a subject is counted in a block, too */

/* Without it, a restart would make the sequences of delivered delayed messages look like those of removed messages. */
static void capture_intact_from(struct machine *m, struct state_batch *batch)
{
	uint8_t value[sizeof m->intact_from];
	m->stores_intact_from |= m->intact_from != 0;
	if (!m->stores_intact_from) return;
	le64_put(value, m->intact_from);
	state_batch_put(batch, SLICE("vi"), slice_of(value, sizeof value));
}

/* Small parts are written at once. */
void machine_capture(struct machine *m, struct state_batch *batch, bool all)
{
	struct buf value = { 0 };
	cancel_trim_freed(m);
	if (all) note_all(m);
	if (m->config_dirty) {
		stream_config_encode(&value, &m->config);
		state_batch_put(batch, SLICE("c"), buf_slice(&value));
		m->config_captured = true;
	}
	capture_header(m, batch);
	capture_payload_key(m, batch);
	capture_erasures(m, batch);
	origin_table_capture(&m->origins, batch, all);
	machine_capture_epochs(m, batch, all);
	capture_intact_from(m, batch);
	manifest_capture(&m->manifest, batch, all);
	buf_deinit(&value);
	/* Reserve about the size of the batch: a batch that grows to many MiB would be copied each time it doubles. */
	size_t blocks = dirty_set_begin_capture(&m->seqs.dirty), subjects = dirty_set_begin_capture(&m->subjects.dirty);
	size_t dedup_bytes = fingerprints_begin_capture(&m->ids) + fingerprints_begin_capture(&m->payloads) +
			     dirty_set_begin_capture(&m->level1_ids) * DELETION_BYTES;
	(void)buf_reserve(&batch->ops, blocks * BLOCK_BYTES + subjects * SUBJECT_BYTES + dedup_bytes);
	(void)dirty_set_begin_capture(&m->expiries.dirty);
	(void)dirty_set_begin_capture(&m->schedules.dirty);
	(void)dirty_set_begin_capture(&m->delayed.dirty);
	(void)dirty_set_begin_capture(&m->freed.dirty);
	(void)dirty_set_begin_capture(&m->job_ids.dirty);
	finished_table_begin_capture(&m->finished, batch);
	dead_letters_capture(&m->dead_letters, batch, all);
	if (m->consumers) m->consumers->capture(m->consumers_arg, batch, all);
}

/* About nanoseconds. Most of it is waiting for memory: items that are not in the CPU cache, and new pages. */
enum { THING_WORK = 150, EIGHT_BYTES_WORK = 4 };

static void capture_spend(uint64_t *work, const struct state_batch *batch, size_t before)
{
	*work -= u64_min(*work, THING_WORK + (batch->ops.n - before) / 8 * EIGHT_BYTES_WORK);
}

static bool blocks_more(struct seq_index *ix, struct state_batch *batch, uint64_t *work)
{
	uint64_t number;
	state_changes_join(batch, &ix->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&ix->dirty, &number)) return true;
		seq_index_write(ix, number, batch);
	}
	return false;
}

static bool subjects_more(struct subjects *t, struct state_batch *batch, uint64_t *work)
{
	uint64_t id;
	state_changes_join(batch, &t->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&t->dirty, &id)) return true;
		subjects_write(t, (uint32_t)id, batch);
	}
	return false;
}

static bool fingerprints_more(struct dedup *d, struct state_batch *batch, uint64_t *work)
{
	uint64_t number;
	state_changes_join(batch, &d->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&d->dirty, &number)) return true;
		dedup_write(d, number, batch);
	}
	return false;
}

static bool level1_ids_more(struct dirty_set *ids, struct state_batch *batch, uint64_t *work)
{
	uint64_t seq;
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(ids, &seq)) return true;
		state_change_write(batch, 'd', seq, SLICE_NULL);
	}
	return false;
}

static bool expiries_more(struct expiries *x, struct state_batch *batch, uint64_t *work)
{
	uint64_t number;
	state_changes_join(batch, &x->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&x->dirty, &number)) return true;
		expiries_write(x, number, batch);
	}
	return false;
}

static bool job_ids_more(struct job_table *t, struct state_batch *batch, uint64_t *work)
{
	uint64_t number;
	state_changes_join(batch, &t->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&t->dirty, &number)) return true;
		job_table_write(t, number, batch);
	}
	return false;
}

static bool finished_more(struct finished_table *t, struct state_batch *batch, uint64_t *work)
{
	uint64_t number;
	state_changes_join(batch, &t->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&t->dirty, &number)) return true;
		finished_table_write(t, number, batch);
	}
	return false;
}

static bool dead_letters_more(struct dead_letters *d, struct state_batch *batch, uint64_t *work)
{
	uint64_t id;
	state_changes_join(batch, &d->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&d->dirty, &id)) return true;
		dead_letters_write(d, id, batch);
	}
	return false;
}

static bool manifest_more(struct manifest *t, struct state_batch *batch, uint64_t *work)
{
	uint64_t first;
	state_changes_join(batch, &t->dirty.early);
	for (size_t before; *work; capture_spend(work, batch, before)) {
		before = batch->ops.n;
		if (!dirty_set_next(&t->dirty, &first)) return true;
		manifest_write(t, first, batch);
	}
	return false;
}

bool machine_capture_more(struct machine *m, struct state_batch *batch, uint64_t *work)
{
	/* Call all of them each time: items that were written early must join this slice, or they would miss the last
	 * one. */
	bool blocks = blocks_more(&m->seqs, batch, work), subjects = subjects_more(&m->subjects, batch, work),
	     ids = fingerprints_more(&m->ids, batch, work), payloads = fingerprints_more(&m->payloads, batch, work),
	     level1_ids = level1_ids_more(&m->level1_ids, batch, work),
	     expiries = expiries_more(&m->expiries, batch, work), schedules = expiries_more(&m->schedules, batch, work),
	     delayed = expiries_more(&m->delayed, batch, work), freed = expiries_more(&m->freed, batch, work),
	     manifest = manifest_more(&m->manifest, batch, work);
	const bool job_ids = job_ids_more(&m->job_ids, batch, work);
	const bool finished = finished_more(&m->finished, batch, work);
	const bool consumers = !m->consumers || !m->consumers->capture_more ||
			       m->consumers->capture_more(m->consumers_arg, batch, work);
	return dead_letters_more(&m->dead_letters, batch, work) && consumers && blocks && subjects && ids && payloads &&
	       level1_ids && expiries && schedules && delayed && freed && manifest && job_ids && finished;
}

void machine_checkpointed(struct machine *m)
{
	if (m->consumers) m->consumers->checkpointed(m->consumers_arg);
	if (m->config_captured) m->config_dirty = m->config_captured = false;
	if (m->erasures_captured) m->erasures_dirty = m->erasures_captured = false;
	if (m->epochs_captured) m->epochs_dirty = m->epochs_captured = false;
	erasure_history_checkpointed(&m->erasure_history);
	origin_table_checkpointed(&m->origins);
	dirty_set_captured(&m->seqs.dirty);
	dirty_set_captured(&m->subjects.dirty);
	dirty_set_captured(&m->expiries.dirty);
	dirty_set_captured(&m->schedules.dirty);
	dirty_set_captured(&m->delayed.dirty);
	dirty_set_captured(&m->freed.dirty);
	dirty_set_captured(&m->dead_letters.dirty);
	dirty_set_captured(&m->job_ids.dirty);
	dirty_set_captured(&m->manifest.dirty);
	dirty_set_captured(&m->finished.dirty);
	dirty_set_captured(&m->ids.dirty);
	dirty_set_captured(&m->payloads.dirty);
	dirty_set_captured(&m->level1_ids);
}

/* ---- restore: keys come in order of their bytes: b, c, d, e, f, g, h, i, j, k, l, m, n, o, p, s, t, u, v ---- */

static enum err restore_header(struct machine *m, struct slice v)
{
	if (v.n < HEADER_BYTES || le32_get(v.p) != HEADER_VERSION) return ERR_CORRUPT;
	uint64_t live = le64_get(v.p + 24), bytes = le64_get(v.p + 32);
	uint32_t id_n = le32_get(v.p + 76);
	if (v.n != HEADER_BYTES + (size_t)id_n || live != m->seqs.live || bytes != m->seqs.bytes) return ERR_CORRUPT;
	seq_index_restore(&m->seqs, le64_get(v.p + 8), le64_get(v.p + 16));
	m->time_ns = (int64_t)le64_get(v.p + 40);
	m->first_time_ns = (int64_t)le64_get(v.p + 48);
	m->last_time_ns = (int64_t)le64_get(v.p + 56);
	m->hash = le64_get(v.p + 64);
	buf_append(&m->last_msg_id, v.p + HEADER_BYTES, id_n);
	return OK;
}

/* time i64 | id */
static enum err restore_level1_id(struct machine *m, uint64_t seq, struct slice v)
{
	if (v.n < 9) return ERR_CORRUPT;
	dedup_add(&m->ids, fingerprint_of_id(slice_from(v, 8)), seq, (int64_t)le64_get(v.p));
	(void)dirty_set_mark(&m->level1_ids, seq);
	return OK;
}

static enum err restore_fingerprints(struct dedup *d, struct slice key, struct slice v)
{
	bool has_level1_ids =
		!dedup_table_is_empty(&d->table); /* one capture replaces them, so a state never has both */
	return key.n == 9 && !has_level1_ids ? dedup_restore(d, state_key_number(key), v) : ERR_CORRUPT;
}

static enum err restore_payload_key(struct machine *m, struct slice v)
{
	if (v.n != FINGERPRINT_BYTES) return ERR_CORRUPT;
	m->payload_key = fingerprint_get(v.p);
	return OK;
}

static enum err restore_intact_from(struct machine *m, struct slice v)
{
	if (v.n != sizeof m->intact_from) return ERR_CORRUPT;
	m->intact_from = le64_get(v.p);
	m->stores_intact_from = true;
	return OK;
}

static enum err restore_erasures(struct machine *m, struct slice key, struct slice v)
{
	if (slice_eq(key, ERASURE_HISTORY_KEY)) return erasure_history_restore(&m->erasure_history, v);
	if (slice_eq(key, LOST_RANGES_KEY)) return lost_ranges_restore(m, v);
	return key.n == 1 ? erasures_restore(&m->erasures, v) : ERR_CORRUPT;
}

static enum err restore_expiries(struct machine *m, uint64_t number, struct slice v)
{
	enum err e = expiries_restore(&m->expiries, number, v);
	if (e != OK) return e;
	const struct expiry_block *b = &m->expiries.blocks[m->expiries.block_count - 1];
	for (uint32_t i = 0; i < b->count; i++)
		if (!seq_index_is_live(&m->seqs, b->entries[i].seq) ||
			!subjects_by_id(&m->subjects, b->entries[i].subject))
			return ERR_CORRUPT;
	return OK;
}

enum err machine_restore(struct machine *m, struct slice key, struct slice value)
{
	if (key.n == 0) return ERR_CORRUPT;
	switch (key.p[0]) {
	case 0: return OK; /* the raft module's */
	case 'b': return key.n == 9 ? seq_index_decode_block(&m->seqs, state_key_number(key), value) : ERR_CORRUPT;
	case 'c':
		return machine_apply(m, 0, &(struct record) { .kind = RECORD_CONFIG, .payload = value },
			&(struct machine_event) { 0 });
	case 'd': return key.n == 9 ? restore_level1_id(m, state_key_number(key), value) : ERR_CORRUPT;
	case 'e': return restore_erasures(m, key, value);
	case 'f': return key.n == 1 ? restore_payload_key(m, value) : ERR_CORRUPT;
	case 'g':
		if (slice_eq(key, SKIP_LIST_KEY)) return skip_list_add_encoded(&m->skips, value) ? OK : ERR_CORRUPT;
		return key.n == 1 && epochs_take(&value, &m->epochs) && value.n == 0 ? OK : ERR_CORRUPT;
	case 'i': return restore_fingerprints(&m->ids, key, value);
	case 'p': return restore_fingerprints(&m->payloads, key, value);
	case 'h': return restore_header(m, value);
	case 'j':
		if (slice_eq(key, SLICE("jd"))) return dead_letters_restore_discard_time(&m->dead_letters, value);
		if (slice_eq(key, SLICE("jl"))) return dead_letters_restore_local_head(&m->dead_letters, value);
		return key.n == 1 ? dead_letters_restore_head(&m->dead_letters, value) : ERR_CORRUPT;
	case 'l':
		return key.n == 9 ? dead_letters_restore(&m->dead_letters, state_key_number(key), value) : ERR_CORRUPT;
	case 'm':
		if (slice_eq(key, SLICE("mt"))) return manifest_restore_tracking(&m->manifest, value);
		return key.n == 1 ? manifest_restore_head(&m->manifest, value) : ERR_CORRUPT;
	case 'n': return key.n == 9 ? manifest_restore_object(&m->manifest, state_key_number(key), value) : ERR_CORRUPT;
	case 'o': return key.n == 1 ? origin_table_restore(&m->origins, value) : ERR_CORRUPT;
	case 'k': return OK; /* the consumer module's: stream.c passes them on */
	case 's':
		return key.n == 9 && state_key_number(key) < UINT32_MAX
			       ? subjects_restore(&m->subjects, (uint32_t)state_key_number(key), value)
			       : ERR_CORRUPT;
	case 't': return key.n == 9 ? restore_expiries(m, state_key_number(key), value) : ERR_CORRUPT;
	case 'u': return key.n == 9 ? expiries_restore(&m->schedules, state_key_number(key), value) : ERR_CORRUPT;
	case 'v':
		if (slice_eq(key, SLICE("vi"))) return restore_intact_from(m, value);
		return key.n == 9 ? schedules_restore_delayed(m, state_key_number(key), value) : ERR_CORRUPT;
	case 'w': return key.n == 9 ? expiries_restore(&m->freed, state_key_number(key), value) : ERR_CORRUPT;
	case JOB_TABLE_KEY:
		return key.n == 9 ? job_table_restore(&m->job_ids, state_key_number(key), value) : ERR_CORRUPT;
	case FINISHED_KEY:
		if (slice_eq(key, FINISHED_TAKEN_KEY)) return finished_table_restore_taken(&m->finished, value);
		return key.n == 9 ? finished_table_restore(&m->finished, state_key_number(key), value) : ERR_CORRUPT;
	default: return ERR_CORRUPT;
	}
}

enum err machine_restored(struct machine *m)
{
	m->config_dirty = m->config_captured = false;
	dirty_set_deinit(&m->expiries.dirty);
	dirty_set_deinit(&m->schedules.dirty);
	dirty_set_deinit(&m->delayed.dirty);
	dirty_set_deinit(&m->freed.dirty);
	dirty_set_deinit(&m->dead_letters.dirty);
	dirty_set_deinit(&m->finished.dirty);
	if (subjects_restored(&m->subjects) != OK || job_ids_restored(m) != OK) return ERR_CORRUPT;
	manifest_count_released(m);
	dedup_index_build(&m->ids);
	dedup_index_build(&m->payloads);
	uint64_t counted = 0;
	for (uint32_t i = 0; i < m->subjects.table.id_next; i++) {
		const struct subject_entry *e = subjects_by_id(&m->subjects, i);
		if (!e) continue;
		counted += subject_msg_count(e);
		/* a newest message that was unknown when it was captured is unknown again */
		m->subjects.last_removed_count += !seq_index_is_live(&m->seqs, subject_last_seq(e));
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
