/* SPDX-License-Identifier: Apache-2.0 */
/* Live sequences in blocks. In the common case messages are stored at the end and removed at the front; a removal
 * elsewhere costs a bitmap for its block. */
#include "seq_index.h"

static uint64_t number_of(uint64_t seq) { return seq >> SEQ_BLOCK_SHIFT; }

static_assert(sizeof(struct seq_block_subject) == 8, "a bucket has one for each key");
enum { LAST_SLOT = SEQ_BLOCK_SEQS - 1, COUNT_MASK = 2 * SEQ_BLOCK_SEQS - 1 };

void seq_index_init(struct seq_index *ix) { *ix = (struct seq_index) { 0 }; }

static void seq_block_free(struct seq_block *k)
{
	if (k->subject_cap) mem_free(k->subjects.many);
	mem_free(k->deleted);
	*k = (struct seq_block) { .number = k->number };
}

void seq_index_deinit(struct seq_index *ix)
{
	for (size_t i = 0; i < ix->count; i++) seq_block_free(&ix->rows[ix->head + i]);
	mem_free(ix->rows);
	dirty_set_deinit(&ix->dirty);
	*ix = (struct seq_index) { 0 };
}

/* Marks a block for the next capture. Call it before the block is changed, added or removed. */
static void seq_block_touch(struct seq_index *ix, uint64_t number)
{
	if (dirty_set_mark(&ix->dirty, number)) seq_index_write(ix, number, &ix->dirty.early);
}

static struct seq_block *seq_index_row(const struct seq_index *ix, size_t at) { return &ix->rows[ix->head + at]; }

/* Returns NULL if the block has become empty. */
static struct seq_block *seq_index_at(const struct seq_index *ix, size_t at)
{
	return seq_index_row(ix, at)->assigned ? seq_index_row(ix, at) : NULL;
}

/* Returns the position of the first row with at least this number, or ix->count. */
static size_t seq_index_find(const struct seq_index *ix, uint64_t number)
{
	size_t low = 0, high = ix->count;
	if (high == 0 || number <= ix->base) return 0;
	uint64_t last = seq_index_row(ix, high - 1)->number;
	if (number > last) return high;
	/* without gaps behind it, the position follows from the number */
	if (last - number < high) low = high - 1 - (size_t)(last - number);
	if (seq_index_row(ix, low)->number == number) return low;
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (seq_index_row(ix, mid)->number < number)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

struct seq_block *seq_index_block(const struct seq_index *ix, uint64_t number)
{
	size_t at = seq_index_find(ix, number);
	return at < ix->count && seq_index_row(ix, at)->number == number ? seq_index_at(ix, at) : NULL;
}

struct seq_block *seq_index_block_from(const struct seq_index *ix, uint64_t number)
{
	for (size_t at = seq_index_find(ix, number); at < ix->count; at++)
		if (seq_index_at(ix, at)) return seq_index_at(ix, at);
	return NULL;
}

struct seq_block *seq_index_block_until(const struct seq_index *ix, uint64_t number)
{
	for (size_t at = seq_index_find(ix, number + 1); at-- > 0;)
		if (seq_index_at(ix, at)) return seq_index_at(ix, at);
	return NULL;
}

/* Makes space for a row. Blocks that have become empty lose theirs: behind one old message there may be millions. */
static void seq_index_pack(struct seq_index *ix)
{
	size_t count = 0;
	for (size_t at = 0; at < ix->count; at++)
		if (seq_index_at(ix, at)) ix->rows[count++] = *seq_index_row(ix, at);
	ix->head = 0;
	ix->count = count;
	if (count < ix->cap / 2) return;
	ix->cap = (ix->cap + 1) * 2;
	ix->rows = mem_realloc(ix->rows, ix->cap * sizeof *ix->rows);
}

static void seq_index_append_row(struct seq_index *ix, uint64_t number)
{
	if (ix->head + ix->count == ix->cap) seq_index_pack(ix);
	if (ix->count == 0) ix->head = 0;
	*seq_index_row(ix, ix->count++) = (struct seq_block) { .number = number };
	ix->base = seq_index_row(ix, 0)->number;
}

static void seq_index_pop_row(struct seq_index *ix)
{
	ix->base = ix->count > 1 ? seq_index_row(ix, 1)->number : ix->base + 1;
	ix->head++;
	ix->count--;
}

static struct seq_block *seq_block_new(struct seq_index *ix, uint64_t number)
{
	size_t at = seq_index_find(ix, number);
	if (at == ix->count) {
		seq_index_append_row(ix, number);
		at = ix->count - 1;
	}
	ASSERT(seq_index_row(ix, at)->number == number);
	return seq_index_row(ix, at);
}

/* ---- the subjects of a block ---- */

static struct seq_block_subject *block_subjects(struct seq_block *k)
{
	return k->subject_cap ? k->subjects.many : &k->subjects.one;
}

/* The search for a rare subject passes every block. With a byte of a Bloom filter for each subject, it compares the ids
 * of only one block in 25. */
enum { FILTERED_SUBJECTS_MIN = 64, SUBJECTS_PER_FILTER_WORD = 8 };

static size_t block_filter_word_count(size_t cap)
{
	return cap < FILTERED_SUBJECTS_MIN ? 0 : cap / SUBJECTS_PER_FILTER_WORD;
}

/* Returns the word of the filter for a subject, and sets its bits. */
static uint64_t *block_filter_word(const struct seq_block *k, uint32_t subject, uint64_t *bits)
{
	uint64_t hash = subject * 0x9e3779b97f4a7c15u;
	hash = (hash ^ hash >> 32) * 0xd6e8feb86659fd93u;
	*bits = 1ULL << (hash >> 58) | 1ULL << (hash >> 52) % 64 | 1ULL << (hash >> 46) % 64;
	uint64_t *words = (void *)(k->subjects.many + k->subject_cap);
	return &words[(hash >> 30 & UINT16_MAX) * block_filter_word_count(k->subject_cap) >> 16];
}

static void block_filter_add(struct seq_block *k, uint32_t subject)
{
	uint64_t bits;
	if (k->subject_cap < FILTERED_SUBJECTS_MIN) return;
	uint64_t *word = block_filter_word(k, subject, &bits);
	*word |= bits;
}

static bool block_may_have(const struct seq_block *k, uint32_t subject)
{
	uint64_t bits;
	if (k->subject_cap < FILTERED_SUBJECTS_MIN) return true;
	const uint64_t word = *block_filter_word(k, subject, &bits);
	return (word & bits) == bits;
}

static void block_reserve_subjects(struct seq_block *k, size_t cap)
{
	const struct seq_block_subject one = k->subjects.one;
	const size_t filter_bytes = block_filter_word_count(cap) * sizeof(uint64_t);
	k->subjects.many = mem_realloc(k->subject_cap ? k->subjects.many : NULL, cap * sizeof one + filter_bytes);
	if (k->subject_cap == 0) k->subjects.many[0] = one;
	k->subject_cap = (uint16_t)cap;

	memset(k->subjects.many + cap, 0, filter_bytes);
	for (uint32_t i = 0; filter_bytes && i < k->subject_count; i++) block_filter_add(k, k->subjects.many[i].id);
}

static void block_append_subject(struct seq_block *k, struct seq_block_subject subject)
{
	if (k->subject_count == u64_max(k->subject_cap, 1)) block_reserve_subjects(k, 2 * (size_t)k->subject_count);
	block_subjects(k)[k->subject_count++] = subject;
	block_filter_add(k, subject.id);
}

static void block_append_first_msg(struct seq_block *k, uint32_t subject, uint32_t slot)
{
	block_append_subject(k, (struct seq_block_subject) { subject, 1, slot & LAST_SLOT, slot & LAST_SLOT, true });
}

static void block_add_subject(struct seq_block *k, uint32_t subject, uint32_t slot)
{
	/* successive messages often have the same subjects: search from the back */
	struct seq_block_subject *all = block_subjects(k);
	for (uint32_t i = block_may_have(k, subject) ? k->subject_count : 0; i-- > 0;) {
		if (all[i].id != subject) continue;
		all[i].count++;
		all[i].last = slot & LAST_SLOT;
		return;
	}
	block_append_first_msg(k, subject, slot);
}

const struct seq_block_subject *seq_block_find(const struct seq_block *k, uint32_t subject, uint64_t *compared_count)
{
	const struct seq_block_subject *all = seq_block_subjects(k);
	uint32_t i = 0;
	if (!block_may_have(k, subject)) return NULL;
	while (i < k->subject_count && all[i].id != subject) i++;
	*compared_count += i;
	return i < k->subject_count ? &all[i] : NULL;
}

void seq_index_forget_slots(struct seq_index *ix, uint64_t number)
{
	struct seq_block *k = seq_index_block(ix, number);
	ASSERT(k != NULL);
	seq_block_touch(ix, number);
	for (struct seq_block_subject *s = block_subjects(k); s < block_subjects(k) + k->subject_count; s++)
		*s = (struct seq_block_subject) { .id = s->id, .count = s->count, .last = LAST_SLOT };
}

/* A block of a bucket has hundreds of subjects. Each was appended at the slot of its message or before it, and has only
 * moved to the front since. So the search goes backward from that slot. */
static struct seq_block_subject *block_find_subject(struct seq_block *k, uint32_t subject, uint32_t slot)
{
	struct seq_block_subject *all = block_subjects(k);
	const uint32_t start = (uint32_t)u64_min(slot + 1, k->subject_count);
	for (uint32_t i = start; i-- > 0;)
		if (all[i].id == subject) return &all[i];
	for (uint32_t i = start; i < k->subject_count; i++) /* a stored block may have any order */
		if (all[i].id == subject) return &all[i];
	UNREACHABLE();
}

static void uncount_subject(struct seq_block *k, uint32_t subject, uint32_t slot)
{
	struct seq_block_subject *found = block_find_subject(k, subject, slot);
	ASSERT(found->count > 0);
	if (--found->count == 0) {
		*found = block_subjects(k)[--k->subject_count];
	} else if (found->is_exact && found->count == 1) {
		found->first = found->last = (slot == found->first ? found->last : found->first) & LAST_SLOT;
	} else if (slot == found->first || slot == found->last) {
		found->is_exact = false;
	}
}

/* ---- changes ---- */

static void set_deleted(struct seq_block *k, uint32_t slot)
{
	if (!k->deleted) { k->deleted = mem_zalloc(SEQ_BLOCK_WORDS * sizeof *k->deleted); }
	k->deleted[slot / 64] |= (uint64_t)1 << (slot % 64);
}

/* Marks the slots [from, to). */
static void set_deleted_range(struct seq_block *k, uint32_t from, uint32_t to)
{
	while (from < to) {
		set_deleted(k, from);
		bool is_word = from % 64 == 0 && to - from >= 64;
		if (is_word) k->deleted[from / 64] = UINT64_MAX;
		from += is_word ? 64 : 1;
	}
}

static bool is_deleted(const struct seq_block *k, uint32_t slot)
{
	return k->deleted && (k->deleted[slot / 64] >> (slot % 64) & 1);
}

/* Returns true if all sequences of the block are in use. An empty block is freed only then. */
static bool is_whole(const struct seq_index *ix, const struct seq_block *k)
{
	return number_of(ix->last_seq) > k->number || seq_block_slot(ix->last_seq) == SEQ_BLOCK_SEQS - 1;
}

static void free_if_empty(struct seq_index *ix, struct seq_block *k)
{
	if (k->live || !is_whole(ix, k)) return;
	seq_block_free(k);
	while (ix->count && !seq_index_at(ix, 0)) seq_index_pop_row(ix);
}

static void extend(struct seq_index *ix, uint64_t seq)
{
	ASSERT(seq == ix->last_seq + 1 || (ix->live == 0 && seq > ix->last_seq));
	ix->last_seq = seq;
}

void seq_index_store(struct seq_index *ix, uint64_t seq, uint32_t subject, uint64_t bytes)
{
	seq_index_store_after(ix, seq, subject, bytes, seq);
}

void seq_index_store_after(struct seq_index *ix, uint64_t seq, uint32_t subject, uint64_t bytes, uint64_t previous_seq)
{
	extend(ix, seq);
	if (ix->live == 0) ix->first_seq = seq;
	seq_block_touch(ix, number_of(seq));
	struct seq_block *k = seq_block_new(ix, number_of(seq));
	k->assigned = (uint16_t)(seq_block_slot(seq) + 1);
	k->live++;
	k->bytes += bytes;
	if (number_of(previous_seq) < k->number)
		block_append_first_msg(k, subject, seq_block_slot(seq));
	else
		block_add_subject(k, subject, seq_block_slot(seq));
	ix->live++;
	ix->bytes += bytes;
}

void seq_index_skip(struct seq_index *ix, uint64_t seq)
{
	extend(ix, seq);
	seq_block_touch(ix, number_of(seq));
	struct seq_block *k = seq_block_new(ix, number_of(seq));
	k->assigned = (uint16_t)(seq_block_slot(seq) + 1);
	set_deleted(k, seq_block_slot(seq));
	if (ix->live == 0) ix->first_seq = seq + 1;
	free_if_empty(ix, k);
}

/* Skips the next sequences up to `last`, which are in one block. */
static void seq_index_skip_in_block(struct seq_index *ix, uint64_t last)
{
	seq_block_touch(ix, number_of(last));
	struct seq_block *k = seq_block_new(ix, number_of(last));
	k->assigned = (uint16_t)(seq_block_slot(last) + 1);
	set_deleted_range(k, seq_block_slot(ix->last_seq + 1), k->assigned);
	ix->last_seq = last;
	free_if_empty(ix, k);
}

void seq_index_skip_to(struct seq_index *ix, uint64_t seq)
{
	while (ix->live && ix->last_seq < seq) {
		uint64_t next = ix->last_seq + 1, whole_blocks = (seq - ix->last_seq) >> SEQ_BLOCK_SHIFT;
		if (seq_block_slot(next) == 0 && whole_blocks) /* they never exist */
			ix->last_seq += whole_blocks << SEQ_BLOCK_SHIFT;
		else
			seq_index_skip_in_block(ix, u64_min(seq, next | (SEQ_BLOCK_SEQS - 1)));
	}
	if (ix->last_seq >= seq) return;
	seq_index_clear(ix);
	ix->last_seq = seq;
	seq_index_clear(ix);
}

bool seq_index_is_live(const struct seq_index *ix, uint64_t seq)
{
	if (seq < ix->first_seq || seq > ix->last_seq || seq == 0) return false;
	const struct seq_block *k = seq_index_block(ix, number_of(seq));
	return k && seq_block_slot(seq) < k->assigned && !is_deleted(k, seq_block_slot(seq));
}

uint64_t seq_index_mask(const struct seq_index *ix, uint64_t first)
{
	ASSERT(first % 64 == 0);
	const struct seq_block *k = seq_index_block(ix, number_of(first));
	uint32_t slot = seq_block_slot(first);
	if (!k || slot >= k->assigned) return 0;
	uint64_t mask = k->deleted ? ~k->deleted[slot / 64] : UINT64_MAX;
	if (k->assigned - slot < 64) mask &= ((uint64_t)1 << (k->assigned - slot)) - 1;
	if (first < ix->first_seq) mask &= ix->first_seq - first < 64 ? UINT64_MAX << (ix->first_seq - first) : 0;
	return mask;
}

static void raise_first(struct seq_index *ix)
{
	uint64_t next = seq_index_next(ix, ix->first_seq, NULL, NULL);
	ix->first_seq = next ? next : ix->last_seq + 1;
}

void seq_index_remove(struct seq_index *ix, uint64_t seq, uint32_t subject, uint64_t bytes)
{
	ASSERT(seq_index_is_live(ix, seq));
	struct seq_block *k = seq_index_block(ix, number_of(seq));
	ASSERT(k->bytes >= bytes && ix->bytes >= bytes);
	seq_block_touch(ix, k->number);
	set_deleted(k, seq_block_slot(seq));
	k->live--;
	k->bytes -= bytes;
	ix->live--;
	ix->bytes -= bytes;
	uncount_subject(k, subject, seq_block_slot(seq));
	free_if_empty(ix, k);
	if (seq == ix->first_seq) raise_first(ix);
}

void seq_index_drop_blocks(struct seq_index *ix, uint64_t number, seq_block_each_fn *each, void *arg)
{
	while (ix->count && (ix->base < number || !seq_index_at(ix, 0))) {
		struct seq_block *k = seq_index_at(ix, 0);
		if (k) {
			seq_block_touch(ix, k->number);
			for (uint32_t i = 0; i < k->subject_count; i++)
				each(arg, seq_block_subjects(k)[i].id, seq_block_subjects(k)[i].count);
			ix->live -= k->live;
			ix->bytes -= k->bytes;
			seq_block_free(k);
		}
		seq_index_pop_row(ix);
	}
	uint64_t least = number << SEQ_BLOCK_SHIFT;
	if (ix->first_seq < least) ix->first_seq = least <= ix->last_seq ? least : ix->last_seq + 1;
	raise_first(ix);
}

void seq_index_clear(struct seq_index *ix)
{
	for (size_t i = 0; i < ix->count; i++) {
		struct seq_block *k = seq_index_at(ix, i);
		if (!k) continue;
		seq_block_touch(ix, k->number);
		seq_block_free(k);
	}
	ix->count = ix->head = 0;
	ix->live = ix->bytes = 0;
	ix->first_seq = ix->last_seq + 1;
	if (seq_block_slot(ix->last_seq) == SEQ_BLOCK_SEQS - 1 || ix->last_seq == 0) return;
	/* the block that is being filled starts with all its sequences deleted */
	seq_block_touch(ix, number_of(ix->last_seq));
	struct seq_block *k = seq_block_new(ix, number_of(ix->last_seq));
	k->assigned = (uint16_t)(seq_block_slot(ix->last_seq) + 1);
	set_deleted_range(k, 0, k->assigned);
}

/* ---- searches ---- */

static uint64_t next_in_block(const struct seq_block *k, uint32_t slot)
{
	for (; slot < k->assigned; slot++) {
		if (k->deleted && slot % 64 == 0 && k->deleted[slot / 64] == UINT64_MAX) {
			slot += 63;
			continue;
		}
		if (!is_deleted(k, slot)) return (k->number << SEQ_BLOCK_SHIFT) + slot;
	}
	return 0;
}

uint64_t seq_block_next(const struct seq_block *k, uint32_t slot, seq_match_fn *matches, void *arg)
{
	const uint64_t live = k->live ? next_in_block(k, slot) : 0;
	if (live == 0 || !matches) return live;

	/* If each message has a subject of its own, that of a slot is at the same place of the array. */
	const struct seq_block_subject *all = seq_block_subjects(k);
	uint32_t best = SEQ_BLOCK_SEQS;
	slot = seq_block_slot(live);
	for (uint32_t n = 0, i = slot; n < k->subject_count && best > slot; n++, i++) {
		if (i >= k->subject_count) i = 0;
		const uint32_t next = seq_block_subject_next(all[i], slot);
		if (next < best && matches(arg, all[i].id)) best = next;
	}
	return next_in_block(k, best);
}

uint64_t seq_index_next(const struct seq_index *ix, uint64_t seq, seq_match_fn *matches, void *arg)
{
	if (seq < ix->first_seq) seq = ix->first_seq;
	if (ix->live == 0 || seq == 0) return 0;
	for (size_t at = seq_index_find(ix, number_of(seq)); at < ix->count; at++) {
		const struct seq_block *k = seq_index_at(ix, at);
		if (!k) continue;
		uint64_t found = seq_block_next(k, k->number == number_of(seq) ? seq_block_slot(seq) : 0, matches, arg);
		if (found) return found;
	}
	return 0;
}

uint64_t seq_index_count(const struct seq_index *ix, uint64_t number, seq_match_fn *matches, void *arg)
{
	uint64_t n = 0;
	for (size_t at = seq_index_find(ix, number); at < ix->count; at++) {
		const struct seq_block *k = seq_index_at(ix, at);
		if (!k) continue;
		if (!matches) n += k->live;
		for (uint32_t i = 0; matches && i < k->subject_count; i++)
			if (matches(arg, seq_block_subjects(k)[i].id)) n += seq_block_subjects(k)[i].count;
	}
	return n;
}

/* Returns the number of live sequences of a block in slots [from, to). */
static uint32_t live_in_block(const struct seq_block *k, uint32_t from, uint32_t to)
{
	uint32_t n = 0;
	to = (uint32_t)u64_min(to, k->assigned);
	if (from == 0 && to == k->assigned) return k->live;
	for (uint32_t slot = from; slot < to; slot = (slot / 64 + 1) * 64) {
		uint64_t mask = k->deleted ? ~k->deleted[slot / 64] : UINT64_MAX;
		uint32_t first = slot / 64 * 64;
		mask &= UINT64_MAX << (slot - first);
		if (to - first < 64) mask &= ((uint64_t)1 << (to - first)) - 1;
		n += (uint32_t)__builtin_popcountll(mask);
	}
	return n;
}

uint64_t seq_index_live_in(const struct seq_index *ix, uint64_t before, uint64_t last, uint64_t *bytes)
{
	uint64_t from = u64_max(before + 1, ix->first_seq), to = u64_min(last, ix->last_seq), n = 0;
	*bytes = 0;
	if (ix->live == 0 || from > to) return 0;
	size_t end = seq_index_find(ix, number_of(to) + 1);
	for (size_t at = seq_index_find(ix, number_of(from)); at < end; at++) {
		const struct seq_block *k = seq_index_at(ix, at);
		if (!k || k->live == 0) continue;
		uint32_t live = live_in_block(k, k->number == number_of(from) ? seq_block_slot(from) : 0,
			k->number == number_of(to) ? seq_block_slot(to) + 1 : SEQ_BLOCK_SEQS);
		n += live;
		*bytes += k->bytes * live / k->live;
	}
	return n;
}

uint64_t seq_index_deleted_count(const struct seq_index *ix)
{
	return ix->live ? ix->last_seq - ix->first_seq + 1 - ix->live : 0;
}

/* ---- capture ---- */

/* From the low bits: count (11), first slot (10), distance of the last slot to the block's end (10), is exact (1). So a
 * count alone spans the block. */
static uint32_t block_subject_encode(struct seq_block_subject s)
{
	return s.count | (uint32_t)s.first << 11 | (uint32_t)(LAST_SLOT - s.last) << 21 | (uint32_t)s.is_exact << 31;
}

static struct seq_block_subject block_subject_decode(const uint8_t *p)
{
	const uint32_t word = le32_get(p + 4);
	return (struct seq_block_subject) { .id = le32_get(p),
		.count = word & COUNT_MASK,
		.first = word >> 11 & LAST_SLOT,
		.last = ~word >> 21 & LAST_SLOT,
		.is_exact = word >> 31 != 0 };
}

/* live u32 | assigned u32 | bytes u64 | subjects u32 | has bitmap u32 | {id u32, count and slots u32}… | bitmap */
void seq_block_encode(struct buf *b, const struct seq_block *k)
{
	size_t n = 24 + (size_t)k->subject_count * 8 + (k->deleted ? SEQ_BLOCK_WORDS * 8 : 0);
	uint8_t *p = buf_reserve(b, n);
	le32_put(p, k->live);
	le32_put(p + 4, k->assigned);
	le64_put(p + 8, k->bytes);
	le32_put(p + 16, k->subject_count);
	le32_put(p + 20, k->deleted != NULL);
	p += 24;
	for (uint32_t i = 0; i < k->subject_count; i++, p += 8) {
		le32_put(p, seq_block_subjects(k)[i].id);
		le32_put(p + 4, block_subject_encode(seq_block_subjects(k)[i]));
	}
	for (int i = 0; k->deleted && i < SEQ_BLOCK_WORDS; i++, p += 8) le64_put(p, k->deleted[i]);
	b->n += n;
}

void seq_index_write(const struct seq_index *ix, uint64_t number, struct state_batch *batch)
{
	const struct seq_block *k = seq_index_block(ix, number);
	struct buf value = { 0 };
	if (k) seq_block_encode(&value, k);
	state_change_write(batch, 'b', number, buf_slice(&value));
	buf_deinit(&value);
}

enum err seq_index_decode_block(struct seq_index *ix, uint64_t number, struct slice bytes)
{
	const uint8_t *p = bytes.p;
	if (bytes.n < 24 || number > number_of(UINT64_MAX)) return ERR_CORRUPT;
	uint32_t live = le32_get(p), assigned = le32_get(p + 4), subjects = le32_get(p + 16),
		 has_bitmap = le32_get(p + 20);
	uint64_t want = 24 + (uint64_t)subjects * 8 + (has_bitmap ? SEQ_BLOCK_WORDS * 8 : 0);
	if (assigned == 0 || assigned > SEQ_BLOCK_SEQS || live > assigned || subjects > live || has_bitmap > 1 ||
		want != bytes.n)
		return ERR_CORRUPT;
	if (seq_index_find(ix, number) < ix->count) return ERR_CORRUPT; /* keys come in order */
	struct seq_block *k = seq_block_new(ix, number);
	k->live = (uint16_t)live;
	k->assigned = (uint16_t)assigned;
	k->bytes = le64_get(p + 8);
	if (subjects > 1) block_reserve_subjects(k, subjects);
	for (size_t i = 0; i < subjects; i++) {
		const struct seq_block_subject subject = block_subject_decode(p + 24 + i * 8);
		if (subject.first > subject.last || subject.count > subject.last - subject.first + 1)
			return ERR_CORRUPT;
		block_append_subject(k, subject);
	}
	if (has_bitmap) {
		k->deleted = mem_alloc(SEQ_BLOCK_WORDS * sizeof *k->deleted);
		for (size_t i = 0; i < SEQ_BLOCK_WORDS; i++)
			k->deleted[i] = le64_get(p + 24 + (size_t)subjects * 8 + i * 8);
	}
	ix->live += live;
	ix->bytes += k->bytes;
	return OK;
}

void seq_index_restore(struct seq_index *ix, uint64_t first_seq, uint64_t last_seq)
{
	ix->first_seq = first_seq;
	ix->last_seq = last_seq;
}
