/* SPDX-License-Identifier: Apache-2.0 */
/* Live sequences in blocks. In the common case messages are stored at the end and removed at the front; a removal
 * elsewhere costs a bitmap for its block. */
#include "seq_index.h"

static uint64_t number_of(uint64_t seq) { return seq >> SEQ_BLOCK_SHIFT; }
static uint32_t seq_block_slot(uint64_t seq) { return (uint32_t)(seq & (SEQ_BLOCK_SEQS - 1)); }

void seq_index_init(struct seq_index *ix) { *ix = (struct seq_index) { 0 }; }

static void seq_block_free(struct seq_block *k)
{
	if (!k) return;
	mem_free(k->subjects);
	mem_free(k->deleted);
	mem_free(k);
}

void seq_index_deinit(struct seq_index *ix)
{
	for (size_t i = 0; i < ix->count; i++) seq_block_free(ix->blocks[ix->head + i]);
	mem_free(ix->blocks);
	dirty_set_deinit(&ix->dirty);
	*ix = (struct seq_index) { 0 };
}

/* Marks a block for the next capture. Call it before the block is changed, added or removed. */
static void seq_block_touch(struct seq_index *ix, uint64_t number)
{
	if (dirty_set_mark(&ix->dirty, number)) seq_index_write(ix, number, &ix->dirty.early);
}

struct seq_block *seq_index_block(const struct seq_index *ix, uint64_t number)
{
	if (number < ix->base || number - ix->base >= ix->count) return NULL;
	return ix->blocks[ix->head + (size_t)(number - ix->base)];
}

static void seq_index_reserve(struct seq_index *ix, size_t more)
{
	if (ix->head + ix->count + more <= ix->cap) return;
	if (ix->head > ix->count + more) {
		memmove(ix->blocks, ix->blocks + ix->head, ix->count * sizeof(struct seq_block *));
		ix->head = 0;
		return;
	}
	ix->cap = (ix->head + ix->count + more) * 2;
	ix->blocks = mem_realloc(ix->blocks, ix->cap * sizeof(struct seq_block *));
}

static struct seq_block *seq_block_new(struct seq_index *ix, uint64_t number)
{
	if (ix->count == 0) {
		ix->base = number;
		ix->head = 0;
	}
	ASSERT(number >= ix->base);
	size_t more = (size_t)(number - ix->base) + 1 > ix->count ? (size_t)(number - ix->base) + 1 - ix->count : 0;
	seq_index_reserve(ix, more);
	for (size_t i = 0; i < more; i++) ix->blocks[ix->head + ix->count++] = NULL;
	struct seq_block **at = &ix->blocks[ix->head + (size_t)(number - ix->base)];
	if (!*at) {
		*at = NEW(struct seq_block);
		(*at)->number = number;
	}
	return *at;
}

static void block_add_subject(struct seq_block *k, uint32_t subject)
{
	/* successive messages often have the same subjects: search from the back */
	for (uint32_t i = k->subject_count; i-- > 0;) {
		if (k->subjects[i].id != subject) continue;
		k->subjects[i].count++;
		return;
	}
	if (k->subject_count == k->subject_cap) {
		k->subject_cap = k->subject_cap ? k->subject_cap * 2 : 4;
		k->subjects = mem_realloc(k->subjects, k->subject_cap * sizeof *k->subjects);
	}
	k->subjects[k->subject_count++] = (struct seq_block_subject) { subject, 1 };
}

static void uncount_subject(struct seq_block *k, uint32_t subject)
{
	for (uint32_t i = 0; i < k->subject_count; i++) {
		if (k->subjects[i].id != subject) continue;
		ASSERT(k->subjects[i].count > 0);
		if (--k->subjects[i].count == 0) k->subjects[i] = k->subjects[--k->subject_count];
		return;
	}
	UNREACHABLE();
}

static void set_deleted(struct seq_block *k, uint32_t slot)
{
	if (!k->deleted) { k->deleted = mem_zalloc(SEQ_BLOCK_WORDS * sizeof *k->deleted); }
	k->deleted[slot / 64] |= (uint64_t)1 << (slot % 64);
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
	ix->blocks[ix->head + (size_t)(k->number - ix->base)] = NULL;
	seq_block_free(k);
	while (ix->count && !ix->blocks[ix->head]) {
		ix->head++;
		ix->base++;
		ix->count--;
	}
}

static void extend(struct seq_index *ix, uint64_t seq)
{
	ASSERT(seq == ix->last_seq + 1 || (ix->live == 0 && seq > ix->last_seq));
	ix->last_seq = seq;
}

void seq_index_store(struct seq_index *ix, uint64_t seq, uint32_t subject, uint64_t bytes)
{
	extend(ix, seq);
	if (ix->live == 0) ix->first_seq = seq;
	seq_block_touch(ix, number_of(seq));
	struct seq_block *k = seq_block_new(ix, number_of(seq));
	k->assigned = seq_block_slot(seq) + 1;
	k->live++;
	k->bytes += bytes;
	block_add_subject(k, subject);
	ix->live++;
	ix->bytes += bytes;
}

void seq_index_skip(struct seq_index *ix, uint64_t seq)
{
	extend(ix, seq);
	seq_block_touch(ix, number_of(seq));
	struct seq_block *k = seq_block_new(ix, number_of(seq));
	k->assigned = seq_block_slot(seq) + 1;
	set_deleted(k, seq_block_slot(seq));
	if (ix->live == 0) ix->first_seq = seq + 1;
	free_if_empty(ix, k);
}

void seq_index_skip_to(struct seq_index *ix, uint64_t seq)
{
	while (ix->live && ix->last_seq < seq) {
		bool is_block = seq_block_slot(ix->last_seq + 1) == 0 && seq - ix->last_seq >= SEQ_BLOCK_SEQS;
		if (is_block) /* the block never existed */
			ix->last_seq += SEQ_BLOCK_SEQS;
		else
			seq_index_skip(ix, ix->last_seq + 1);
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
	uncount_subject(k, subject);
	free_if_empty(ix, k);
	if (seq == ix->first_seq) raise_first(ix);
}

void seq_index_drop_blocks(struct seq_index *ix, uint64_t number, seq_block_each_fn *each, void *arg)
{
	while (ix->count && ix->base < number) {
		struct seq_block *k = ix->blocks[ix->head];
		if (k) {
			seq_block_touch(ix, k->number);
			for (uint32_t i = 0; i < k->subject_count; i++)
				each(arg, k->subjects[i].id, k->subjects[i].count);
			ix->live -= k->live;
			ix->bytes -= k->bytes;
			seq_block_free(k);
		}
		ix->head++;
		ix->base++;
		ix->count--;
	}
	uint64_t least = number << SEQ_BLOCK_SHIFT;
	if (ix->first_seq < least) ix->first_seq = least <= ix->last_seq ? least : ix->last_seq + 1;
	raise_first(ix);
}

void seq_index_clear(struct seq_index *ix)
{
	for (size_t i = 0; i < ix->count; i++) {
		struct seq_block *k = ix->blocks[ix->head + i];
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
	k->assigned = seq_block_slot(ix->last_seq) + 1;
	for (uint32_t i = 0; i < k->assigned; i++) set_deleted(k, i);
}

static bool seq_block_has(const struct seq_block *k, seq_match_fn *matches, void *arg)
{
	if (!matches) return k->live > 0;
	for (uint32_t i = 0; i < k->subject_count; i++)
		if (matches(arg, k->subjects[i].id)) return true;
	return false;
}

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

uint64_t seq_index_next(const struct seq_index *ix, uint64_t seq, seq_match_fn *matches, void *arg)
{
	if (seq < ix->first_seq) seq = ix->first_seq;
	if (ix->live == 0 || seq == 0) return 0;
	uint64_t number = number_of(seq), end = ix->base + ix->count;
	if (number < ix->base) {
		number = ix->base;
		seq = number << SEQ_BLOCK_SHIFT;
	}
	for (; number < end; number++, seq = number << SEQ_BLOCK_SHIFT) {
		const struct seq_block *k = ix->blocks[ix->head + (size_t)(number - ix->base)];
		if (!k || !seq_block_has(k, matches, arg)) continue;
		uint64_t found = next_in_block(k, seq_block_slot(seq));
		if (found) return found;
	}
	return 0;
}

uint64_t seq_index_count(const struct seq_index *ix, uint64_t number, seq_match_fn *matches, void *arg)
{
	uint64_t n = 0;
	for (uint64_t at = u64_max(number, ix->base); at < ix->base + ix->count; at++) {
		const struct seq_block *k = ix->blocks[ix->head + (size_t)(at - ix->base)];
		if (!k) continue;
		if (!matches) n += k->live;
		for (uint32_t i = 0; matches && i < k->subject_count; i++)
			if (matches(arg, k->subjects[i].id)) n += k->subjects[i].count;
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
	for (uint64_t at = u64_max(number_of(from), ix->base); at <= number_of(to) && at < ix->base + ix->count; at++) {
		const struct seq_block *k = ix->blocks[ix->head + (size_t)(at - ix->base)];
		if (!k || k->live == 0) continue;
		uint32_t live = live_in_block(k, at == number_of(from) ? seq_block_slot(from) : 0,
			at == number_of(to) ? seq_block_slot(to) + 1 : SEQ_BLOCK_SEQS);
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

/* live u32 | assigned u32 | bytes u64 | subjects u32 | has bitmap u32 | {id u32, count u32}… | bitmap */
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
		le32_put(p, k->subjects[i].id);
		le32_put(p + 4, k->subjects[i].count);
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
	if (bytes.n < 24) return ERR_CORRUPT;
	uint32_t live = le32_get(p), assigned = le32_get(p + 4), subjects = le32_get(p + 16),
		 has_bitmap = le32_get(p + 20);
	uint64_t want = 24 + (uint64_t)subjects * 8 + (has_bitmap ? SEQ_BLOCK_WORDS * 8 : 0);
	if (assigned == 0 || assigned > SEQ_BLOCK_SEQS || live > assigned || subjects > live || has_bitmap > 1 ||
		want != bytes.n)
		return ERR_CORRUPT;
	if (ix->count && number < ix->base + ix->count) return ERR_CORRUPT; /* keys come in order */
	struct seq_block *k = seq_block_new(ix, number);
	k->live = live;
	k->assigned = assigned;
	k->bytes = le64_get(p + 8);
	k->subject_count = k->subject_cap = subjects;
	k->subjects = mem_alloc((subjects + 1) * sizeof *k->subjects);
	for (uint32_t i = 0; i < subjects; i++)
		k->subjects[i] = (struct seq_block_subject) { le32_get(p + 24 + (size_t)i * 8),
			le32_get(p + 28 + (size_t)i * 8) };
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
