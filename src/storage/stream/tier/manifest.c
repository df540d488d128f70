/* SPDX-License-Identifier: Apache-2.0 */
/* Applies, captures and restores the manifest.
 *
 *   object   first, last, term u64 | first time, last time i64 | attempt, bytes, head crc, parts, messages, erased at u32
 *   record   op u32 | zero u32 | object | folder (TIER_BEGIN), or more objects (TIER_FORGET)
 *   key 'm'  uploaded to, released to u64 | erase count, tail erased at u32 | folder
 *   key 'mt' tracked term, claimed term u64 | the announced object, or zeros | the retired objects */
#include "machine.h"

enum { OBJECT_BYTES = TIER_OBJECT_ENCODED_BYTES, RECORD_BYTES = 8 + OBJECT_BYTES };
enum { MANIFEST_HEAD_BYTES = 24, TRACKING_BYTES = 16 + OBJECT_BYTES };

void manifest_deinit(struct manifest *t)
{
	buf_deinit(&t->folder);
	mem_free(t->objects);
	array_deinit(&t->retired);
	dirty_set_deinit(&t->dirty);
	*t = (struct manifest) { 0 };
}

static size_t manifest_position(const struct manifest *t, uint64_t seq)
{
	size_t low = 0, high = t->count;
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (t->objects[mid].last < seq)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

const struct tier_object *manifest_object_from(const struct manifest *t, uint64_t seq)
{
	size_t at = manifest_position(t, seq);
	return at < t->count ? &t->objects[at] : NULL;
}

/* ---- encoding ---- */

#define PARTS_ENCRYPTED 0x80000000u /* a bit of the stored part_count */

void tier_object_encode(struct buf *b, const struct tier_object *o)
{
	const uint64_t wide[] = { o->first, o->last, o->term, (uint64_t)o->first_time_ns, (uint64_t)o->last_time_ns };
	const uint32_t parts = o->part_count | (o->is_encrypted ? PARTS_ENCRYPTED : 0);
	const uint32_t narrow[] = { o->attempt, o->bytes, o->head_crc, parts, o->msgs, o->erased_at };
	for (size_t i = 0; i < COUNT_OF(wide); i++) buf_append_le64(b, wide[i]);
	for (size_t i = 0; i < COUNT_OF(narrow); i++) buf_append_le32(b, narrow[i]);
}

struct tier_object tier_object_decode(const uint8_t *p)
{
	const uint32_t parts = le32_get(p + 52);
	return (struct tier_object) { le64_get(p), le64_get(p + 8), le64_get(p + 16), (int64_t)le64_get(p + 24),
		(int64_t)le64_get(p + 32), le32_get(p + 40), le32_get(p + 44), le32_get(p + 48),
		parts & ~PARTS_ENCRYPTED, le32_get(p + 56), le32_get(p + 60), (parts & PARTS_ENCRYPTED) != 0 };
}

static bool tier_range_is_valid(const struct tier_object *o)
{
	return o->first > 0 && o->first <= o->last && o->last < UINT64_MAX;
}

void manifest_record_encode(struct buf *b, enum tier_op op, const struct tier_object *object, struct slice more)
{
	buf_append_le64(b, op);
	tier_object_encode(b, object);
	buf_append_slice(b, more);
}

bool manifest_record_is_whole(struct slice payload)
{
	if (payload.n < RECORD_BYTES) return false;
	uint64_t op = le64_get(payload.p);
	struct tier_object o = tier_object_decode(payload.p + 8);
	if (op == TIER_BEGIN) return payload.n > RECORD_BYTES && payload.n <= RECORD_BYTES + TIER_FOLDER_BYTES_MAX;
	size_t more_bytes = payload.n - RECORD_BYTES, more_max = op == TIER_FORGET ? TIER_FORGOTTEN_MAX - 1 : 0;
	return op > TIER_BEGIN && op < TIER_OP_END && more_bytes % OBJECT_BYTES == 0 &&
	       more_bytes / OBJECT_BYTES <= more_max && tier_range_is_valid(&o);
}

/* ---- applying ---- */

/* Marks an object for the next capture. Call it before the object is changed, added or removed. */
static void manifest_touch(struct manifest *t, uint64_t first)
{
	if (dirty_set_mark(&t->dirty, first)) manifest_write(t, first, &t->dirty.early);
}

static void manifest_append(struct manifest *t, const struct tier_object *o)
{
	if (t->count == t->cap) {
		t->cap += t->cap / 4 + 4;
		t->objects = mem_realloc(t->objects, t->cap * sizeof *t->objects);
	}
	t->objects[t->count++] = *o;
	t->object_bytes += o->bytes;
}

/* The leader stays below the limit. An object beyond it would stay in the bucket, as an unknown one. */
static void manifest_retire(struct manifest *t, const struct tier_object *o)
{
	if (!t->tracked_term || t->retired.count == TIER_RETIRED_MAX) return;
	array_push(&t->retired, *o);
}

static void manifest_forget(struct manifest *t, struct slice objects)
{
	for (; objects.n; objects = slice_from(objects, OBJECT_BYTES)) {
		const struct tier_object o = tier_object_decode(objects.p);
		size_t left = 0;
		for (size_t i = 0; i < t->retired.count; i++)
			if (!tier_object_is_same(&t->retired.items[i], &o))
				t->retired.items[left++] = t->retired.items[i];
		t->retired.count = left;
	}
}

/* Only an explicit record retires an upload. After an accepted loss, the record that has committed it may be missing. */
static void manifest_end_announcement(struct manifest *t, struct tier_object o, bool is_abandoned)
{
	if (!tier_object_is_same(&t->announced, &o)) return;
	t->announced = (struct tier_object) { 0 };
	o.bytes = 0;
	if (is_abandoned) manifest_retire(t, &o);
}

/* An object that was read before a secure delete in its range has to be rewritten. */
static uint32_t erasure_missed(const struct tier_object *proposed, uint32_t erased_at)
{
	return erased_at > proposed->erased_at ? erased_at : 0;
}

static void manifest_add(struct machine *m, struct tier_object o)
{
	struct manifest *t = &m->manifest;
	if (t->folder.n == 0 || o.first != t->uploaded_to + 1 || o.last > m->seqs.last_seq) return;
	o.erased_at = erasure_missed(&o, t->tail_erased_at);
	manifest_touch(t, o.first);
	manifest_append(t, &o);
	t->uploaded_to = o.last;
}

static void manifest_replace(struct manifest *t, struct tier_object o)
{
	size_t at = manifest_position(t, o.first);
	if (at == t->count || t->objects[at].first != o.first || t->objects[at].last != o.last) return;
	o.erased_at = erasure_missed(&o, t->objects[at].erased_at);
	manifest_touch(t, o.first);
	t->object_bytes = t->object_bytes - t->objects[at].bytes + o.bytes;
	manifest_retire(t, &t->objects[at]);
	t->objects[at] = o;
}

static bool machine_stores_in(const struct machine *m, const struct tier_object *o)
{
	uint64_t live = seq_index_next(&m->seqs, o->first, NULL, NULL), held = machine_next_held(m, o->first);
	return (live && live <= o->last) || (held && held <= o->last);
}

static void manifest_remove(struct machine *m, const struct tier_object *range)
{
	struct manifest *t = &m->manifest;
	size_t from = manifest_position(t, range->first), to = from;
	for (; to < t->count && t->objects[to].last <= range->last && !machine_stores_in(m, &t->objects[to]); to++) {
		manifest_touch(t, t->objects[to].first);
		manifest_retire(t, &t->objects[to]);
		t->object_bytes -= t->objects[to].bytes;
	}
	if (to > from) memmove(t->objects + from, t->objects + to, (t->count - to) * sizeof *t->objects);
	t->count -= to - from;
}

void manifest_apply(struct machine *m, struct slice payload)
{
	struct manifest *t = &m->manifest;
	if (!manifest_record_is_whole(payload)) return;
	const struct tier_object o = tier_object_decode(payload.p + 8);
	enum tier_op op = (enum tier_op)le64_get(payload.p);
	if (op == TIER_ADD || op == TIER_REPLACE) manifest_end_announcement(t, o, false);
	if (op > TIER_TRACK && !t->tracked_term) return;
	switch (op) {
	case TIER_BEGIN:
		if (t->folder.n == 0) buf_append_slice(&t->folder, slice_from(payload, RECORD_BYTES));
		break;
	case TIER_ADD: manifest_add(m, o); break;
	case TIER_REPLACE: manifest_replace(t, o); break;
	case TIER_RELEASE:
		t->released_to = u64_max(t->released_to, u64_min(o.last, t->uploaded_to));
		manifest_count_released(m);
		break;
	case TIER_REMOVE: manifest_remove(m, &o); break;
	case TIER_TRACK:
		if (t->folder.n && !t->tracked_term) t->tracked_term = o.term;
		break;
	case TIER_ANNOUNCE: t->announced = o; break;
	case TIER_ABANDON: manifest_end_announcement(t, o, true); break;
	case TIER_FORGET: manifest_forget(t, slice_from(payload, RECORD_BYTES - OBJECT_BYTES)); break;
	case TIER_CLAIM: t->claimed_term = o.term; break;
	case TIER_OP_END: break;
	}
}

void manifest_note_erasure(struct manifest *t, uint64_t seq)
{
	if (t->folder.n == 0) return;
	size_t at = manifest_position(t, seq);
	t->erase_count++;
	if (seq > t->uploaded_to) t->tail_erased_at = t->erase_count;
	if (at == t->count || t->objects[at].first > seq) return;
	manifest_touch(t, t->objects[at].first);
	t->objects[at].erased_at = t->erase_count;
}

void manifest_note_removal(struct manifest *t, uint64_t seq, uint64_t bytes)
{
	if (seq <= t->released_to) t->released_bytes -= u64_min(t->released_bytes, bytes);
}

void manifest_count_released(struct machine *m)
{
	uint64_t local_bytes;
	if (m->manifest.released_to == 0) return;
	(void)seq_index_live_in(&m->seqs, m->manifest.released_to, m->seqs.last_seq, &local_bytes);
	m->manifest.released_bytes = m->seqs.bytes - u64_min(m->seqs.bytes, local_bytes);
}

/* ---- the state store ---- */

static void manifest_capture_tracking(const struct manifest *t, struct state_batch *batch)
{
	struct buf value = { 0 };
	buf_append_le64(&value, t->tracked_term);
	buf_append_le64(&value, t->claimed_term);
	tier_object_encode(&value, &t->announced);
	for (size_t i = 0; i < t->retired.count; i++) tier_object_encode(&value, &t->retired.items[i]);
	state_batch_put(batch, SLICE("mt"), buf_slice(&value));
	buf_deinit(&value);
}

void manifest_mark_all(struct manifest *t)
{
	for (size_t i = 0; i < t->count; i++) (void)dirty_set_mark(&t->dirty, t->objects[i].first);
}

void manifest_capture(const struct manifest *t, struct state_batch *batch)
{
	struct buf head = { 0 };
	if (t->folder.n == 0) return;
	buf_append_le64(&head, t->uploaded_to);
	buf_append_le64(&head, t->released_to);
	buf_append_le32(&head, t->erase_count);
	buf_append_le32(&head, t->tail_erased_at);
	buf_append_slice(&head, buf_slice(&t->folder));
	state_batch_put(batch, SLICE("m"), buf_slice(&head));
	buf_deinit(&head);
	if (t->tracked_term) manifest_capture_tracking(t, batch);
}

void manifest_write(const struct manifest *t, uint64_t first, struct state_batch *batch)
{
	const struct tier_object *o = manifest_object_from(t, first);
	struct buf value = { 0 };
	if (o && o->first == first) tier_object_encode(&value, o);
	state_change_write(batch, 'n', first, buf_slice(&value));
	buf_deinit(&value);
}

enum err manifest_restore_head(struct manifest *t, struct slice value)
{
	if (value.n <= MANIFEST_HEAD_BYTES || value.n > MANIFEST_HEAD_BYTES + TIER_FOLDER_BYTES_MAX || t->folder.n)
		return ERR_CORRUPT;
	t->uploaded_to = le64_get(value.p);
	t->released_to = le64_get(value.p + 8);
	t->erase_count = le32_get(value.p + 16);
	t->tail_erased_at = le32_get(value.p + 20);
	buf_append_slice(&t->folder, slice_from(value, MANIFEST_HEAD_BYTES));
	return t->released_to <= t->uploaded_to && t->uploaded_to < UINT64_MAX ? OK : ERR_CORRUPT;
}

enum err manifest_restore_tracking(struct manifest *t, struct slice value)
{
	struct slice retired = slice_from(value, TRACKING_BYTES);
	if (value.n < TRACKING_BYTES || retired.n % OBJECT_BYTES || t->tracked_term) return ERR_CORRUPT;
	t->tracked_term = le64_get(value.p);
	t->claimed_term = le64_get(value.p + 8);
	t->announced = tier_object_decode(value.p + 16);
	for (; retired.n; retired = slice_from(retired, OBJECT_BYTES)) {
		const struct tier_object o = tier_object_decode(retired.p);
		if (!tier_range_is_valid(&o)) return ERR_CORRUPT;
		manifest_retire(t, &o);
	}
	return t->tracked_term && (!t->announced.first || tier_range_is_valid(&t->announced)) ? OK : ERR_CORRUPT;
}

enum err manifest_restore_object(struct manifest *t, uint64_t first, struct slice value)
{
	if (value.n != OBJECT_BYTES) return ERR_CORRUPT;
	const struct tier_object o = tier_object_decode(value.p);
	if (!tier_range_is_valid(&o) || o.first != first || o.last > t->uploaded_to ||
		(t->count && t->objects[t->count - 1].last >= first))
		return ERR_CORRUPT;
	manifest_append(t, &o);
	return OK;
}
