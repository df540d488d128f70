/* SPDX-License-Identifier: Apache-2.0 */
/* The tables of the machine, as rows (state_table.h). The rows are at the end, behind the functions that they name. */
#include "machine.h"
#include "state_table.h"

/* ---- sequences and subjects ---- */

enum { INDEX_ITEM_BYTES = 100 }; /* of a block or a subject; a subject is counted in a block, too */

static size_t index_on_estimate(const void *t, size_t count)
{
	(void)t;
	return count * INDEX_ITEM_BYTES;
}

static void seqs_on_init(void *t, uint8_t key, uint64_t seed)
{
	(void)key, (void)seed;
	seq_index_init(t);
}

static void seqs_on_mark_all(void *t)
{
	struct seq_index *ix = t;
	const struct seq_block *k;
	for (uint64_t from = 0; (k = seq_index_block_from(ix, from)) != NULL; from = k->number + 1)
		(void)dirty_set_mark(&ix->dirty, k->number);
}

static void seqs_on_deinit(void *t) { seq_index_deinit(t); }
static void seqs_on_write(const void *t, uint64_t n, struct state_batch *b) { seq_index_write(t, n, b); }
static enum err seqs_on_restore(void *t, uint64_t n, struct slice v) { return seq_index_decode_block(t, n, v); }

static void subjects_on_init(void *t, uint8_t key, uint64_t seed)
{
	(void)key;
	subjects_init(t, seed);
}

static void subjects_on_mark_all(void *t)
{
	struct subjects *subjects = t;
	for (uint32_t i = 0; i < subjects->table.id_next; i++)
		if (subjects_by_id(subjects, i)) (void)dirty_set_mark(&subjects->dirty, i);
}

static enum err subjects_on_restore(void *t, uint64_t id, struct slice v)
{
	return id < UINT32_MAX ? subjects_restore(t, (uint32_t)id, v) : ERR_CORRUPT;
}

static void subjects_on_deinit(void *t) { subjects_deinit(t); }
static void subjects_on_write(const void *t, uint64_t id, struct state_batch *b) { subjects_write(t, (uint32_t)id, b); }
static enum err subjects_on_restored(void *t) { return subjects_restored(t); }

/* ---- duplicate windows ---- */

static size_t dedup_on_estimate(const void *t, size_t blocks)
{
	const struct dedup *d = t;
	return u64_min(d->count, blocks * DEDUP_BLOCK_ENTRIES) * (FINGERPRINT_BYTES + 8) + blocks * 64;
}

static enum err dedup_on_restore(void *t, uint64_t n, struct slice v)
{
	struct dedup *d = t;
	/* One capture replaces the ids of level 1 by blocks, so a state never has both. */
	const bool has_level1_ids = !dedup_table_is_empty(&d->table);
	return has_level1_ids ? ERR_CORRUPT : dedup_restore(d, n, v);
}

static enum err dedup_on_restored(void *t)
{
	dedup_index_build(t);
	return OK;
}

static void dedup_on_init(void *t, uint8_t key, uint64_t seed) { dedup_init(t, key, seed ^ 0x9e3779b97f4a7c15u); }
static void dedup_on_deinit(void *t) { dedup_deinit(t); }
static void dedup_on_mark_all(void *t) { dedup_mark_all(t); }
static void dedup_on_write(const void *t, uint64_t n, struct state_batch *b) { dedup_write(t, n, b); }

/* Format level 1 stored each id under its sequence: time i64 | id. It moves into a block, and its key is deleted. */
static enum err level1_ids_on_restore(void *t, uint64_t seq, struct slice v)
{
	struct machine *m = CONTAINER_OF(t, struct machine, level1_ids);
	if (v.n < 9) return ERR_CORRUPT;
	dedup_add(&m->ids, fingerprint_of_id(slice_from(v, 8)), seq, (int64_t)le64_get(v.p));
	(void)dirty_set_mark(&m->level1_ids, seq);
	return OK;
}

static void level1_ids_on_write(const void *t, uint64_t seq, struct state_batch *b)
{
	(void)t;
	state_change_write(b, 'd', seq, SLICE_NULL);
}

static void level1_ids_on_deinit(void *t) { dirty_set_deinit(t); }

static void payload_key_on_capture(void *t, struct state_batch *b)
{
	const struct fingerprint *key = t;
	uint8_t value[FINGERPRINT_BYTES];
	fingerprint_put(value, *key);
	if (fingerprint_is_set(*key)) state_batch_put(b, SLICE("f"), slice_of(value, sizeof value));
}

static enum err payload_key_on_restore(void *t, struct slice v)
{
	if (v.n != FINGERPRINT_BYTES) return ERR_CORRUPT;
	*(struct fingerprint *)t = fingerprint_get(v.p);
	return OK;
}

/* ---- times to live, schedules, delayed messages and freed sequences ---- */

static void expiries_on_init(void *t, uint8_t key, uint64_t seed)
{
	(void)seed;
	((struct expiries *)t)->key = key;
}

static void expiries_on_deinit(void *t) { expiries_deinit(t); }
static void expiries_on_mark_all(void *t) { expiries_mark_all(t); }
static void expiries_on_write(const void *t, uint64_t n, struct state_batch *b) { expiries_write(t, n, b); }
static enum err expiries_on_restore(void *t, uint64_t n, struct slice v) { return expiries_restore(t, n, v); }

static enum err ttls_on_restore(void *t, uint64_t n, struct slice v)
{
	struct machine *m = CONTAINER_OF(t, struct machine, expiries);
	const enum err e = expiries_restore(&m->expiries, n, v);
	if (e != OK) return e;

	const struct expiry_block *b = &m->expiries.blocks[m->expiries.block_count - 1];
	for (uint32_t i = 0; i < b->count; i++)
		if (!seq_index_is_live(&m->seqs, b->entries[i].seq) ||
			!subjects_by_id(&m->subjects, b->entries[i].subject))
			return ERR_CORRUPT;
	return OK;
}

static enum err delayed_on_restore(void *t, uint64_t n, struct slice v)
{
	return schedules_restore_delayed(CONTAINER_OF(t, struct machine, delayed), n, v);
}

/* ---- the manifest of a tier ---- */

static enum err manifest_on_restored(void *t)
{
	manifest_count_released(CONTAINER_OF(t, struct machine, manifest));
	return OK;
}

static void manifest_on_deinit(void *t) { manifest_deinit(t); }
static void manifest_on_mark_all(void *t) { manifest_mark_all(t); }
static void manifest_on_capture(void *t, struct state_batch *b) { manifest_capture(t, b); }
static void manifest_on_write(const void *t, uint64_t first, struct state_batch *b) { manifest_write(t, first, b); }
static enum err manifest_on_restore(void *t, uint64_t n, struct slice v) { return manifest_restore_object(t, n, v); }
static enum err manifest_on_head(void *t, struct slice v) { return manifest_restore_head(t, v); }
static enum err manifest_on_tracking(void *t, struct slice v) { return manifest_restore_tracking(t, v); }

/* ---- job ids, finished jobs and dead letters ---- */

static void job_ids_on_init(void *t, uint8_t key, uint64_t seed)
{
	(void)key;
	job_table_init(t, seed);
}

static void job_ids_on_deinit(void *t) { job_table_deinit(t); }
static void job_ids_on_mark_all(void *t) { job_table_mark_all(t); }
static void job_ids_on_write(const void *t, uint64_t n, struct state_batch *b) { job_table_write(t, n, b); }
static enum err job_ids_on_restore(void *t, uint64_t n, struct slice v) { return job_table_restore(t, n, v); }
static enum err job_ids_on_restored(void *t) { return job_ids_restored(CONTAINER_OF(t, struct machine, job_ids)); }

static void finished_on_deinit(void *t) { finished_table_deinit(t); }
static void finished_on_mark_all(void *t) { finished_table_mark_all(t); }
static void finished_on_capture(void *t, struct state_batch *b) { finished_table_capture(t, b); }
static void finished_on_write(const void *t, uint64_t n, struct state_batch *b) { finished_table_write(t, n, b); }
static enum err finished_on_restore(void *t, uint64_t n, struct slice v) { return finished_table_restore(t, n, v); }
static enum err finished_on_restored(void *t)
{
	finished_table_note_ids(t, &CONTAINER_OF(t, struct machine, finished)->job_ids);
	return OK;
}
static enum err finished_on_taken(void *t, struct slice v) { return finished_table_restore_taken(t, v); }

static void dead_on_init(void *t, uint8_t key, uint64_t seed)
{
	(void)key;
	dead_letters_init(t, seed);
}

static void dead_on_deinit(void *t) { dead_letters_deinit(t); }
static void dead_on_mark_all(void *t) { dead_letters_mark_all(t); }
static void dead_on_capture(void *t, struct state_batch *b) { dead_letters_capture(t, b); }
static void dead_on_write(const void *t, uint64_t id, struct state_batch *b) { dead_letters_write(t, id, b); }
static enum err dead_on_restore(void *t, uint64_t id, struct slice v) { return dead_letters_restore(t, id, v); }
static enum err dead_on_head(void *t, struct slice v) { return dead_letters_restore_head(t, v); }
static enum err dead_on_local_head(void *t, struct slice v) { return dead_letters_restore_local_head(t, v); }
static enum err dead_on_discard_time(void *t, struct slice v) { return dead_letters_restore_discard_time(t, v); }

/* ---- the configuration ---- */

static void config_on_mark_all(void *t) { ((struct machine *)t)->config_dirty = true; }

static void config_on_capture(void *t, struct state_batch *b)
{
	struct machine *m = t;
	struct buf value = { 0 };
	if (!m->config_dirty) return;
	stream_config_encode(&value, &m->config);
	state_batch_put(b, SLICE("c"), buf_slice(&value));
	m->config_captured = true;
	buf_deinit(&value);
}

static void config_on_checkpointed(void *t)
{
	struct machine *m = t;
	if (m->config_captured) m->config_dirty = m->config_captured = false;
}

static enum err config_on_restore(void *t, struct slice v)
{
	const struct record r = { .kind = RECORD_CONFIG, .payload = v };
	return machine_apply(t, 0, &r, &(struct machine_event) { 0 });
}

static enum err config_on_restored(void *t)
{
	struct machine *m = t;
	m->config_dirty = m->config_captured = false;
	return OK;
}

static void config_on_deinit(void *t) { stream_config_deinit(&((struct machine *)t)->config); }

/* ---- the header ----
 * version u32 | zero u32 | first, last, live, bytes, time, first time, last time, hash (8 x u64) | subject id next u32 |
 * last id n u32 | last id */

enum { HEADER_VERSION = 1, HEADER_BYTES = 80 };

static void header_on_capture(void *t, struct state_batch *b)
{
	const struct machine *m = t;
	const uint64_t words[8] = { m->seqs.first_seq, m->seqs.last_seq, m->seqs.live, m->seqs.bytes,
		(uint64_t)m->time_ns, (uint64_t)m->first_time_ns, (uint64_t)m->last_time_ns, m->hash };
	struct buf value = { 0 };
	buf_append_le32(&value, HEADER_VERSION);
	buf_append_le32(&value, 0);
	for (size_t i = 0; i < COUNT_OF(words); i++) buf_append_le64(&value, words[i]);
	buf_append_le32(&value, m->subjects.table.id_next);
	buf_append_le32(&value, (uint32_t)m->last_msg_id.n);
	buf_append_slice(&value, buf_slice(&m->last_msg_id));

	state_batch_put(b, SLICE("h"), buf_slice(&value));
	buf_deinit(&value);
}

static enum err header_on_restore(void *t, struct slice v)
{
	struct machine *m = t;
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

static void header_on_deinit(void *t) { buf_deinit(&((struct machine *)t)->last_msg_id); }

uint64_t machine_header_last_seq(struct slice value)
{
	return value.n >= HEADER_BYTES && le32_get(value.p) == HEADER_VERSION ? le64_get(value.p + 16) : 0;
}

/* Without it, a restart would make the sequences of delivered delayed messages look like those of removed messages. */
static void intact_from_on_capture(void *t, struct state_batch *b)
{
	struct machine *m = t;
	uint8_t value[sizeof m->intact_from];
	m->stores_intact_from |= m->intact_from != 0;
	le64_put(value, m->intact_from);
	if (m->stores_intact_from) state_batch_put(b, SLICE("vi"), slice_of(value, sizeof value));
}

static enum err intact_from_on_restore(void *t, struct slice v)
{
	struct machine *m = t;
	if (v.n != sizeof m->intact_from) return ERR_CORRUPT;
	m->intact_from = le64_get(v.p);
	m->stores_intact_from = true;
	return OK;
}

/* ---- erasures and lost ranges ---- */

static void erasures_on_capture(void *t, struct state_batch *b)
{
	struct machine *m = t;
	if (!m->erasures_dirty) return;
	erasures_capture(&m->erasures, b);
	m->erasures_captured = true;
}

static void erasures_on_checkpointed(void *t)
{
	struct machine *m = t;
	if (m->erasures_captured) m->erasures_dirty = m->erasures_captured = false;
}

static void erasures_on_deinit(void *t) { erasures_deinit(&((struct machine *)t)->erasures); }
static void erasures_on_mark_all(void *t) { ((struct machine *)t)->erasures_dirty = true; }
static enum err erasures_on_restore(void *t, struct slice v)
{
	return erasures_restore(&((struct machine *)t)->erasures, v);
}

static void erased_on_deinit(void *t) { erasure_history_deinit(t); }
static void erased_on_mark_all(void *t) { ((struct erasure_history *)t)->is_stored = false; }
static void erased_on_capture(void *t, struct state_batch *b) { erasure_history_capture(t, b); }
static void erased_on_checkpointed(void *t) { erasure_history_checkpointed(t); }
static enum err erased_on_restore(void *t, struct slice v) { return erasure_history_restore(t, v); }

static void lost_on_deinit(void *t) { buf_deinit(&((struct machine *)t)->lost_ranges); }
static void lost_on_capture(void *t, struct state_batch *b) { lost_ranges_capture(t, b); }
static enum err lost_on_restore(void *t, struct slice v) { return lost_ranges_restore(t, v); }

/* ---- origins, epochs and skips ---- */

static void origins_on_deinit(void *t) { origin_table_deinit(t); }
static void origins_on_mark_all(void *t) { origin_table_mark_all(t); }
static void origins_on_capture(void *t, struct state_batch *b) { origin_table_capture(t, b); }
static void origins_on_checkpointed(void *t) { origin_table_checkpointed(t); }
static enum err origins_on_restore(void *t, struct slice v) { return origin_table_restore(t, v); }

/* A stream that never had an epoch has no value. */
static void epochs_on_mark_all(void *t)
{
	struct machine *m = t;
	m->epochs_dirty |= m->epochs.count > 0;
}

static void epochs_on_capture(void *t, struct state_batch *b)
{
	struct machine *m = t;
	struct buf value = { 0 };
	if (!m->epochs_dirty) return;
	epochs_encode(&value, &m->epochs);
	state_batch_put(b, SLICE("g"), buf_slice(&value));
	m->epochs_captured = true;
	buf_deinit(&value);
}

static void epochs_on_checkpointed(void *t)
{
	struct machine *m = t;
	if (m->epochs_captured) m->epochs_dirty = m->epochs_captured = false;
}

static enum err epochs_on_restore(void *t, struct slice v)
{
	struct machine *m = t;
	return epochs_take(&v, &m->epochs) && v.n == 0 ? OK : ERR_CORRUPT;
}

/* The list is short, and most streams have none, so each capture writes it. */
static void skips_on_capture(void *t, struct state_batch *b)
{
	const struct skip_list *skips = t;
	struct buf value = { 0 };
	if (!skips->labels && !skips->ranges) return;
	skip_list_encode(&value, skips);
	state_batch_put(b, SLICE("gs"), buf_slice(&value));
	buf_deinit(&value);
}

static void skips_on_deinit(void *t) { skip_list_deinit(t); }
static enum err skips_on_restore(void *t, struct slice v) { return skip_list_add_encoded(t, v) ? OK : ERR_CORRUPT; }

/* ---- the rows ---- */

#define AT(member) offsetof(struct machine, member)

/* A restore searches the rows in this order, so those with many items come first. It gets the keys in the order of their
 * bytes, so a `restore` may rely on the tables with lower keys. The first byte 0 belongs to raft, and 'k' to consumers. */
/* clang-format off */
const struct state_table state_tables[] = {
	{ .offset = AT(seqs), .init = seqs_on_init, .deinit = seqs_on_deinit, .mark_all = seqs_on_mark_all,
	  .items = { 'b', AT(seqs.dirty), .write = seqs_on_write, .restore = seqs_on_restore,
		     .estimate_bytes = index_on_estimate } },

	{ .offset = AT(subjects), .init = subjects_on_init, .deinit = subjects_on_deinit,
	  .mark_all = subjects_on_mark_all, .restored = subjects_on_restored,
	  .items = { 's', AT(subjects.dirty), .write = subjects_on_write, .restore = subjects_on_restore,
		     .estimate_bytes = index_on_estimate } },

	{ .offset = AT(ids), .init = dedup_on_init, .deinit = dedup_on_deinit,
	  .mark_all = dedup_on_mark_all, .restored = dedup_on_restored,
	  .items = { 'i', AT(ids.dirty), .write = dedup_on_write, .restore = dedup_on_restore,
		     .estimate_bytes = dedup_on_estimate } },

	{ .offset = AT(payloads), .init = dedup_on_init, .deinit = dedup_on_deinit,
	  .mark_all = dedup_on_mark_all, .restored = dedup_on_restored,
	  .items = { 'p', AT(payloads.dirty), .write = dedup_on_write, .restore = dedup_on_restore,
		     .estimate_bytes = dedup_on_estimate } },

	{ .offset = AT(level1_ids), .deinit = level1_ids_on_deinit,
	  .items = { 'd', AT(level1_ids), .write = level1_ids_on_write, .restore = level1_ids_on_restore } },

	{ .offset = AT(expiries), .init = expiries_on_init, .deinit = expiries_on_deinit,
	  .mark_all = expiries_on_mark_all,
	  .items = { 't', AT(expiries.dirty), .write = expiries_on_write, .restore = ttls_on_restore,
		     .unmarks_restored = true } },

	{ .offset = AT(schedules), .init = expiries_on_init, .deinit = expiries_on_deinit,
	  .mark_all = expiries_on_mark_all,
	  .items = { 'u', AT(schedules.dirty), .write = expiries_on_write, .restore = expiries_on_restore,
		     .unmarks_restored = true } },

	{ .offset = AT(delayed), .init = expiries_on_init, .deinit = expiries_on_deinit,
	  .mark_all = expiries_on_mark_all,
	  .items = { 'v', AT(delayed.dirty), .write = expiries_on_write, .restore = delayed_on_restore,
		     .unmarks_restored = true } },

	{ .offset = AT(freed), .init = expiries_on_init, .deinit = expiries_on_deinit,
	  .mark_all = expiries_on_mark_all,
	  .items = { 'w', AT(freed.dirty), .write = expiries_on_write, .restore = expiries_on_restore,
		     .unmarks_restored = true } },

	{ .offset = AT(manifest), .deinit = manifest_on_deinit,
	  .mark_all = manifest_on_mark_all, .capture = manifest_on_capture, .restored = manifest_on_restored,
	  .values = { { "m", manifest_on_head }, { "mt", manifest_on_tracking } },
	  .items = { 'n', AT(manifest.dirty), .write = manifest_on_write, .restore = manifest_on_restore } },

	{ .offset = AT(job_ids), .init = job_ids_on_init, .deinit = job_ids_on_deinit,
	  .mark_all = job_ids_on_mark_all, .restored = job_ids_on_restored,
	  .items = { JOB_TABLE_KEY, AT(job_ids.dirty), .write = job_ids_on_write, .restore = job_ids_on_restore } },

	{ .offset = AT(finished), .deinit = finished_on_deinit,
	  .mark_all = finished_on_mark_all, .capture = finished_on_capture, .restored = finished_on_restored,
	  .values = { { FINISHED_TAKEN_KEY, finished_on_taken } },
	  .items = { FINISHED_KEY, AT(finished.dirty), .write = finished_on_write, .restore = finished_on_restore,
		     .unmarks_restored = true } },

	{ .offset = AT(dead_letters), .init = dead_on_init, .deinit = dead_on_deinit,
	  .mark_all = dead_on_mark_all, .capture = dead_on_capture,
	  .values = { { "j", dead_on_head }, { "jd", dead_on_discard_time }, { "jl", dead_on_local_head } },
	  .items = { 'l', AT(dead_letters.dirty), .write = dead_on_write, .restore = dead_on_restore,
		     .unmarks_restored = true } },

	{ .deinit = config_on_deinit, .mark_all = config_on_mark_all, .capture = config_on_capture,
	  .checkpointed = config_on_checkpointed, .restored = config_on_restored,
	  .values = { { "c", config_on_restore } } },

	{ .deinit = header_on_deinit, .capture = header_on_capture, .values = { { "h", header_on_restore } } },

	{ .offset = AT(payload_key), .capture = payload_key_on_capture, .values = { { "f", payload_key_on_restore } } },

	{ .capture = intact_from_on_capture, .values = { { "vi", intact_from_on_restore } } },

	{ .deinit = erasures_on_deinit, .mark_all = erasures_on_mark_all, .capture = erasures_on_capture,
	  .checkpointed = erasures_on_checkpointed, .values = { { "e", erasures_on_restore } } },

	{ .offset = AT(erasure_history), .deinit = erased_on_deinit, .mark_all = erased_on_mark_all,
	  .capture = erased_on_capture, .checkpointed = erased_on_checkpointed,
	  .values = { { ERASURE_HISTORY_KEY, erased_on_restore } } },

	{ .deinit = lost_on_deinit, .capture = lost_on_capture, .values = { { LOST_RANGES_KEY, lost_on_restore } } },

	{ .offset = AT(origins), .deinit = origins_on_deinit, .mark_all = origins_on_mark_all,
	  .capture = origins_on_capture, .checkpointed = origins_on_checkpointed,
	  .values = { { "o", origins_on_restore } } },

	{ .mark_all = epochs_on_mark_all, .capture = epochs_on_capture, .checkpointed = epochs_on_checkpointed,
	  .values = { { "g", epochs_on_restore } } },

	{ .offset = AT(skips), .deinit = skips_on_deinit, .capture = skips_on_capture,
	  .values = { { "gs", skips_on_restore } } },
};
/* clang-format on */
#undef AT
const struct state_table *const state_tables_end = state_tables + COUNT_OF(state_tables);
