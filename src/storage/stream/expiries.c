/* SPDX-License-Identifier: Apache-2.0 */
#include "expiries.h"

#include "thebes/stream.h"
#include "thebes/wire.h"

static void expiries_touch(struct expiries *x, uint64_t number)
{
	if (dirty_set_mark(&x->dirty, number)) expiries_write(x, number, &x->dirty.early);
}

/* Returns the index of the first block with at least this number. */
static size_t expiry_block_find(const struct expiries *x, uint64_t number)
{
	size_t low = 0, high = x->block_count;
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (x->blocks[mid].number < number)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

static struct expiry_block *expiry_block_get(const struct expiries *x, uint64_t number)
{
	size_t i = expiry_block_find(x, number);
	return i < x->block_count && x->blocks[i].number == number ? &x->blocks[i] : NULL;
}

static uint32_t entry_find(const struct expiry_block *b, uint64_t seq)
{
	uint32_t low = 0, high = b->count;
	while (low < high) {
		uint32_t mid = low + (high - low) / 2;
		if (b->entries[mid].seq < seq)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

void expiries_clear(struct expiries *x)
{
	for (size_t i = 0; i < x->block_count; i++) {
		if (x->blocks[i].count) expiries_touch(x, x->blocks[i].number);
		mem_free(x->blocks[i].entries);
		x->blocks[i] = (struct expiry_block) { .number = x->blocks[i].number }; /* expiries_touch reads it */
	}
	x->block_count = x->empty_count = 0;
	x->count = x->bytes = 0;
	x->next_at_ns = EXPIRY_NEVER;
}

void expiries_deinit(struct expiries *x)
{
	for (size_t i = 0; i < x->block_count; i++) mem_free(x->blocks[i].entries);
	mem_free(x->blocks);
	dirty_set_deinit(&x->dirty);
	*x = (struct expiries) { .key = x->key };
}

/* ---- changes ---- */

static struct expiry_block *expiry_block_add(struct expiries *x, size_t at, uint64_t number)
{
	ASSERT(at == 0 || x->blocks[at - 1].number < number);
	if (x->block_count == x->block_cap) {
		x->block_cap = x->block_cap ? x->block_cap * 2 : 8;
		x->blocks = mem_realloc(x->blocks, x->block_cap * sizeof *x->blocks);
	}
	struct expiry_block *b = &x->blocks[at];
	memmove(b + 1, b, (x->block_count++ - at) * sizeof *b);
	*b = (struct expiry_block) { .number = number, .next_at_ns = EXPIRY_NEVER };
	x->empty_count++;
	return b;
}

static void expiry_block_put(struct expiries *x, struct expiry_block *b, uint32_t at, const struct expiry *e)
{
	ASSERT(at == 0 || b->entries[at - 1].seq < e->seq);
	if (b->count == 0) x->empty_count--;
	if (b->count == b->cap) {
		b->cap = b->cap ? b->cap * 2 : 4;
		b->entries = mem_realloc(b->entries, b->cap * sizeof *b->entries);
	}
	if (at < b->count) memmove(b->entries + at + 1, b->entries + at, (b->count - at) * sizeof *e);
	b->entries[at] = *e;
	b->count++;
	b->bytes += e->bytes;
	x->bytes += e->bytes;
	if (x->count++ == 0) x->next_at_ns = e->at_ns;
	if (e->at_ns < b->next_at_ns) b->next_at_ns = e->at_ns;
	if (e->at_ns < x->next_at_ns) x->next_at_ns = e->at_ns;
}

void expiries_add(struct expiries *x, const struct expiry *e)
{
	uint64_t number = e->seq >> EXPIRY_BLOCK_SHIFT;
	struct expiry_block *b = x->block_count ? &x->blocks[x->block_count - 1] : NULL;
	expiries_touch(x, number);
	if (!b || b->number != number) b = expiry_block_add(x, x->block_count, number);
	expiry_block_put(x, b, b->count, e);
}

void expiries_insert(struct expiries *x, uint64_t seq)
{
	const uint64_t number = seq >> EXPIRY_BLOCK_SHIFT;
	struct expiry_block *b = expiry_block_get(x, number);
	ASSERT(!expiries_find(x, seq));
	expiries_touch(x, number);
	if (!b) b = expiry_block_add(x, expiry_block_find(x, number), number);
	expiry_block_put(x, b, entry_find(b, seq), &(struct expiry) { .seq = seq, .at_ns = EXPIRY_NEVER });
}

/* Removes empty blocks when they are the majority. */
static void remove_empty_blocks(struct expiries *x)
{
	size_t kept = 0;
	if (x->empty_count < 8 || x->empty_count < x->block_count / 2) return;
	for (size_t i = 0; i < x->block_count; i++) {
		if (x->blocks[i].count)
			x->blocks[kept++] = x->blocks[i];
		else
			mem_free(x->blocks[i].entries);
	}
	x->block_count = kept;
	x->empty_count = 0;
}

static void expiry_block_changed(struct expiries *x, struct expiry_block *b)
{
	if (b->count == 0) {
		mem_free(b->entries);
		b->entries = NULL;
		b->cap = 0;
		b->next_at_ns = EXPIRY_NEVER;
		x->empty_count++;
	} else if (b->count < b->cap / 4) {
		b->cap /= 2;
		b->entries = mem_realloc(b->entries, b->cap * sizeof *b->entries);
	}
}

void expiries_remove(struct expiries *x, uint64_t seq)
{
	struct expiry_block *b = x->count ? expiry_block_get(x, seq >> EXPIRY_BLOCK_SHIFT) : NULL;
	uint32_t i = b ? entry_find(b, seq) : 0;
	if (!b || i == b->count || b->entries[i].seq != seq) return;
	expiries_touch(x, b->number);
	b->bytes -= b->entries[i].bytes;
	x->bytes -= b->entries[i].bytes;
	memmove(b->entries + i, b->entries + i + 1, (b->count - i - 1) * sizeof *b->entries);
	b->count--;
	x->count--;
	expiry_block_changed(x, b);
	remove_empty_blocks(x);
}

void expiries_remove_below(struct expiries *x, uint64_t seq)
{
	for (size_t i = 0; i < x->block_count && x->blocks[i].number <= seq >> EXPIRY_BLOCK_SHIFT; i++) {
		struct expiry_block *b = &x->blocks[i];
		uint32_t n = entry_find(b, seq);
		if (n == 0) continue;
		expiries_touch(x, b->number);
		for (uint32_t k = 0; k < n; k++) {
			b->bytes -= b->entries[k].bytes;
			x->bytes -= b->entries[k].bytes;
		}
		memmove(b->entries, b->entries + n, (b->count - n) * sizeof *b->entries);
		b->count -= n;
		x->count -= n;
		expiry_block_changed(x, b);
	}
	remove_empty_blocks(x);
}

void expiries_move(struct expiries *x, uint64_t seq, int64_t at_ns)
{
	struct expiry_block *b = expiry_block_get(x, seq >> EXPIRY_BLOCK_SHIFT);
	ASSERT(b != NULL && expiries_find(x, seq) != NULL);
	struct expiry *e = &b->entries[entry_find(b, seq)];
	expiries_touch(x, b->number);
	e->at_ns = at_ns;
	e->is_marker = false;
	if (at_ns < b->next_at_ns) b->next_at_ns = at_ns;
	if (at_ns < x->next_at_ns) x->next_at_ns = at_ns;
}

/* ---- queries ---- */

const struct expiry *expiries_find(const struct expiries *x, uint64_t seq)
{
	const struct expiry_block *b = x->count ? expiry_block_get(x, seq >> EXPIRY_BLOCK_SHIFT) : NULL;
	uint32_t i = b ? entry_find(b, seq) : 0;
	return b && i < b->count && b->entries[i].seq == seq ? &b->entries[i] : NULL;
}

const struct expiry *expiries_next(const struct expiries *x, uint64_t from)
{
	for (size_t i = expiry_block_find(x, from >> EXPIRY_BLOCK_SHIFT); x->count && i < x->block_count; i++) {
		uint32_t at = entry_find(&x->blocks[i], from);
		if (at < x->blocks[i].count) return &x->blocks[i].entries[at];
	}
	return NULL;
}

uint64_t expiries_count_in(const struct expiries *x, uint64_t first, uint64_t last, uint64_t *bytes)
{
	uint64_t count = 0;
	*bytes = 0;
	for (size_t i = expiry_block_find(x, first >> EXPIRY_BLOCK_SHIFT); i < x->block_count; i++) {
		const struct expiry_block *b = &x->blocks[i];
		if (b->number > last >> EXPIRY_BLOCK_SHIFT) break;
		if (b->number > first >> EXPIRY_BLOCK_SHIFT && b->number < last >> EXPIRY_BLOCK_SHIFT) {
			count += b->count;
			*bytes += b->bytes;
			continue;
		}
		for (uint32_t at = entry_find(b, first); at < b->count && b->entries[at].seq <= last; at++) {
			count++;
			*bytes += b->entries[at].bytes;
		}
	}
	return count;
}

bool expiries_has_exempt(const struct expiries *x, uint64_t seq)
{
	const struct expiry *e = expiries_find(x, seq);
	return e && e->at_ns == EXPIRY_NEVER;
}

/* Copies the expired entries of a block, and finds when the next one expires. Returns their number. */
static size_t expiry_block_due(struct expiry_block *b, int64_t now_ns, struct expiry *out, size_t max)
{
	size_t n = 0;
	int64_t next = EXPIRY_NEVER;
	for (uint32_t i = 0; i < b->count; i++) {
		const struct expiry *e = &b->entries[i];
		if (e->at_ns <= now_ns && n < max) out[n++] = *e;
		if (e->at_ns < next) next = e->at_ns;
	}
	b->next_at_ns = next; /* those in `out` stay until a record removes them */
	return n;
}

size_t expiries_due_in_turn(struct expiries *x, int64_t now_ns, struct expiry *out, size_t max)
{
	size_t n = 0, i = x->turn;
	int64_t next = EXPIRY_NEVER;
	for (size_t seen = 0; seen < x->block_count; seen++, i++) {
		if (i >= x->block_count) i = 0;
		struct expiry_block *b = &x->blocks[i];
		if (b->next_at_ns <= now_ns && n < max) {
			n += expiry_block_due(b, now_ns, out + n, max - n);
			x->turn = i;
		}
		if (b->next_at_ns < next) next = b->next_at_ns;
	}
	x->next_at_ns = next;
	return n;
}

size_t expiries_due(struct expiries *x, int64_t now_ns, struct expiry *out, size_t max)
{
	x->turn = 0;
	return expiries_due_in_turn(x, now_ns, out, max);
}

/* ---- headers ---- */

bool ttl_parse(struct slice value, int64_t *seconds)
{
	int64_t ns;
	uint64_t number;
	*seconds = -1;
	if (slice_eq_nocase(value, SLICE("never"))) return true;
	if (slice_to_u64(value, &number) == OK) {
		*seconds = (int64_t)u64_min(number, INT64_MAX);
		return number > 0;
	}
	if (duration_parse(value, &ns) != OK || ns < (int64_t)NS_PER_S) return false;
	*seconds = ns / (int64_t)NS_PER_S;
	return true;
}

bool header_is_marker(struct slice headers)
{
	return headers.n && (header_get(headers, SLICE("Nats-Marker-Reason")).n > 0 ||
				    slice_eq(header_get(headers, SLICE("KV-Operation")), SLICE("PURGE")));
}

/* ---- captures ---- */

void expiries_mark_all(struct expiries *x)
{
	for (size_t i = 0; i < x->block_count; i++)
		if (x->blocks[i].count) (void)dirty_set_mark(&x->dirty, x->blocks[i].number);
}

/* {place in the block u32, subject u32, bytes and marker u32, zero u32, at u64}… */
enum { ENTRY_BYTES = 24 };
#define MARKER_BIT 0x80000000u

void expiries_write(const struct expiries *x, uint64_t number, struct state_batch *batch)
{
	const struct expiry_block *b = expiry_block_get(x, number);
	struct buf value = { 0 };
	for (uint32_t i = 0; b && i < b->count; i++) {
		const struct expiry *e = &b->entries[i];
		buf_append_le32(&value, (uint32_t)(e->seq - (number << EXPIRY_BLOCK_SHIFT)));
		buf_append_le32(&value, e->subject);
		buf_append_le32(&value, e->bytes | (e->is_marker ? MARKER_BIT : 0));
		buf_append_le32(&value, 0);
		buf_append_le64(&value, (uint64_t)e->at_ns);
	}
	state_change_write(batch, x->key ? x->key : 't', number, value.n ? buf_slice(&value) : SLICE_NULL);
	buf_deinit(&value);
}

enum err expiries_restore(struct expiries *x, uint64_t number, struct slice value)
{
	if (value.n == 0 || value.n % ENTRY_BYTES || number > UINT64_MAX >> EXPIRY_BLOCK_SHIFT) return ERR_CORRUPT;
	uint64_t first = number << EXPIRY_BLOCK_SHIFT, next = 0;
	if (x->block_count && x->blocks[x->block_count - 1].number >= number) return ERR_CORRUPT;
	for (; value.n; value = slice_from(value, ENTRY_BYTES)) {
		uint64_t place = le32_get(value.p);
		uint32_t bytes = le32_get(value.p + 8);
		if (place < next || place >> EXPIRY_BLOCK_SHIFT) return ERR_CORRUPT;
		expiries_add(x, &(struct expiry) { .seq = first + place,
					.subject = le32_get(value.p + 4),
					.bytes = bytes & ~MARKER_BIT,
					.is_marker = (bytes & MARKER_BIT) != 0,
					.at_ns = (int64_t)le64_get(value.p + 16) });
		next = place + 1;
	}
	return OK;
}
