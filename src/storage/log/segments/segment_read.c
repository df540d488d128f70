/* SPDX-License-Identifier: Apache-2.0 */
/* segment_read — finds and reads entries of one segment.
 *
 * A read without errors: a search in the .idx reads small parts of it, never the whole file. The row found
 * refers to an entry, and the entry's own head confirms its index. From there entries are read in order through a
 * window, and the checksums of each are verified.
 *
 * The .idx is not trusted, because its writes are not synced while the segment grows. An entry with the requested
 * index is proof enough. If the entry found has a higher index (a hole, or a search by sequence), the entry of the
 * row before must end where it begins, so that no other entry can lie between. If a row contradicts the segment, the
 * segment is scanned from its start and the .idx is reported as bad. If the rows agree with each other and the entry
 * is unreadable, the entry is damaged. */
#include "segments/segment_file.h"

enum err segment_file_read(struct io_file *f, uint64_t at, void *p, size_t n)
{
	size_t got = 0;
	enum err e = io_file_read(f, at, p, n, &got);
	if (e == ERR_IO) e = io_file_read(f, at, p, n, &got); /* one retry: a second failure counts as damage */
	if (e == ERR_IO) return ERR_CORRUPT;
	return e == OK && got < n ? ERR_CORRUPT : e;
}

/* ---- the scan ---- */

void segment_scan_init(
	struct segment_scan *s, struct io_file *f, const struct segment_info *info, uint64_t group, size_t chunk)
{
	*s = (struct segment_scan) {
		.file = f, .info = info, .group = group, .at = SEGMENT_HEAD_BYTES, .chunk = chunk
	};
}

void segment_scan_deinit(struct segment_scan *s) { buf_deinit(&s->window); }

struct segment_range segment_rest(const struct segment_info *s, uint64_t from)
{
	return (struct segment_range) { from <= s->last_index ? from : s->first_index, s->last_index };
}

/* Returns n bytes at `at`, through the window. The caller has checked that they lie inside the segment. The rest of
 * the window moves to its front only when more must be read. */
static enum err scan_window(struct segment_scan *s, uint64_t at, uint64_t n, const uint8_t **p)
{
	ASSERT(at <= s->info->bytes && n <= s->info->bytes - at);
	uint64_t end = s->window_at + s->window.n;
	if (at < s->window_at || at + n > end) {
		uint64_t have = at >= s->window_at && at < end ? end - at : 0;
		if (have && at - s->window_at != s->kept)
			memmove(s->window.p + s->kept, s->window.p + (at - s->window_at), have);
		s->window.n = s->kept + have;
		s->window_at = at - s->kept;
		uint64_t need = n - have, want = u64_min(u64_max(n, s->chunk), s->info->bytes - at) - have;
		if (s->kept) want = u64_max(need, u64_min(want, s->window.cap - s->window.n));
		uint8_t *to = buf_reserve(&s->window, want);
		enum err e = segment_file_read(s->file, at + have, to, want);
		/* Ignore damage in bytes that were only read ahead. */
		if (e == ERR_CORRUPT && need < want) {
			want = need;
			e = segment_file_read(s->file, at + have, to, need);
		}
		if (e != OK) return e;
		s->window.n += want;
	}
	*p = s->window.p + (at - s->window_at);
	return OK;
}

/* Moves s->at to the start of the next entry: skips the zeros at the end of a checkpoint. Damage to the first eight
 * of the zeros does not hide the entries behind them, because no entry has zeros behind its crcs, where its kind is. */
static enum err scan_skip_zeros(struct segment_scan *s)
{
	const uint8_t *p;
	uint64_t boundary = round_up(s->at, SEGMENT_ALIGN), left = s->info->bytes - s->at;
	if (s->at % SEGMENT_ALIGN == 0 || left < 8) return OK;
	enum err e = scan_window(s, s->at, 8, &p);
	if (e != OK) return e;
	if (le64_get(p) != 0) {
		if (boundary - s->at < 16 || boundary >= s->info->bytes) return OK;
		e = scan_window(s, s->at, 16, &p);
		if (e != OK || !slice_is_zero(slice_of(p + 8, 8))) return e;
		e = scan_window(s, s->at, boundary - s->at, &p);
		if (e != OK || !slice_is_zero(slice_of(p + 8, boundary - s->at - 8))) return e;
	} else if (boundary >= s->info->bytes) {
		return ERR_CORRUPT;
	}
	s->at = boundary;
	return OK;
}

enum err segment_scan_next(
	struct segment_scan *s, struct entry_head *h, struct slice *entry, uint64_t *offset, bool *head_is_good)
{
	*head_is_good = s->may_hide_entries = false;
	if (s->at >= s->info->bytes) return ERR_EOF;
	const uint64_t end_before = s->at, expected = s->index_last ? s->index_last + 1 : s->info->first_index;
	enum err e = scan_skip_zeros(s);
	if (e != OK) return e;
	const uint8_t *p;
	uint64_t left = s->info->bytes - s->at;
	if (left < ENTRY_HEAD_BYTES) return ERR_CORRUPT;
	if ((e = scan_window(s, s->at, ENTRY_HEAD_BYTES, &p)) != OK) return e;
	if (entry_head_decode(slice_of(p, ENTRY_HEAD_BYTES), h) != OK) return ERR_CORRUPT;
	uint64_t bytes = entry_bytes(h->body_bytes);
	if (h->group != s->group || h->index <= s->index_last || h->index > s->info->last_index || bytes > left)
		return ERR_CORRUPT;
	*head_is_good = true;
	if ((e = scan_window(s, s->at, bytes, &p)) != OK) return e;
	struct slice in = slice_of(p, bytes), body;
	if (entry_next(&in, h, &body) != OK) return ERR_CORRUPT;
	*offset = s->at;
	*entry = slice_of(p, bytes);
	s->may_hide_entries = s->at > end_before && h->index > expected;
	s->at += bytes;
	s->index_last = h->index;
	return OK;
}

/* A scan does not search for the next entry behind a damaged head, because a client's message may look like an
 * entry. */
void segment_scan_pass(struct segment_scan *s, const struct entry_head *h)
{
	s->at += entry_bytes(h->body_bytes);
	s->index_last = h->index;
}

/* ---- opening ---- */

static enum err reader_open_idx(struct segment_reader *r, struct buf *path)
{
	enum err e = segment_file_open(
		r->io, segment_path(&r->place, &r->info, SEGMENT_FILE_IDX, path), IO_OPEN_READ, &r->idx);
	if (!segment_is_lost(e)) return e;
	r->index_is_bad = true;
	return OK;
}

static enum err reader_check_head(struct segment_reader *r)
{
	uint8_t bytes[SEGMENT_HEAD_BYTES];
	struct segment_head h;
	enum err e = segment_file_read(r->seg, 0, bytes, sizeof bytes);
	if (e == OK) e = segment_head_decode(bytes, &h);
	if (e == ERR_CORRUPT) {
		r->head_is_bad = true;
		return OK;
	}
	if (e != OK) return e;
	bool is_ours = h.magic == SEGMENT_MAGIC && h.group == r->place.group && h.generation == r->place.generation &&
		       h.first_index == r->info.first_index && h.store == r->place.store;
	return is_ours ? OK : ERR_CORRUPT;
}

enum err segment_open(
	struct segment_reader *r, struct io *io, const struct segment_place *p, const struct segment_info *s)
{
	*r = (struct segment_reader) { .io = io, .place = segment_place_of(p, s), .info = *s };
	struct buf path = { 0 };
	enum err e = segment_file_open(io, segment_path(p, s, SEGMENT_FILE_SEG, &path), IO_OPEN_READ, &r->seg);
	if (segment_is_lost(e) && e != ERR_NOT_FOUND) e = ERR_CORRUPT;
	if (e == OK) e = reader_check_head(r);
	if (e == OK) e = reader_open_idx(r, &path);
	if (e == ERR_CORRUPT || e == ERR_NOT_FOUND) r->bad = (struct segment_range) { s->first_index, s->last_index };
	buf_deinit(&path);
	return e;
}

void segment_close(struct segment_reader *r)
{
	io_file_close(r->seg);
	io_file_close(r->idx);
	buf_deinit(&r->page);
	buf_deinit(&r->entry);
	r->seg = r->idx = NULL;
}

enum err segment_drop_cache(struct segment_reader *r)
{
	enum err e = io_file_drop_cache(r->seg);
	return e == OK && r->idx ? io_file_drop_cache(r->idx) : e;
}

/* ---- rows ---- */

enum { ROWS_PER_PAGE = 4096 / SEGMENT_ROW_BYTES, ROWS_PER_PROBE = 16 };

/* Reads row k with the aligned run of so many rows that contains it. Returns ERR_NOT_FOUND if the .idx does not have it. */
static enum err reader_row_among(struct segment_reader *r, uint32_t k, uint32_t rows, struct segment_row *out)
{
	if (!r->idx) return ERR_NOT_FOUND;
	if (k < r->page_first || k - r->page_first >= r->page.n / SEGMENT_ROW_BYTES) {
		size_t got = 0, bytes = (size_t)rows * SEGMENT_ROW_BYTES;
		buf_clear(&r->page);
		r->page_first = k / rows * rows;
		enum err e =
			io_file_read(r->idx, segment_row_at(r->page_first), buf_reserve(&r->page, bytes), bytes, &got);
		if (e != OK && e != ERR_IO) return e;
		r->page.n = e == OK ? got : 0;
	}
	const size_t at = k - r->page_first;
	if (r->page.n < (at + 1) * SEGMENT_ROW_BYTES) return ERR_NOT_FOUND;
	segment_row_decode(r->page.p + at * SEGMENT_ROW_BYTES, out);
	return OK;
}

/* A caller that has come to the end of the rows in memory probably reads on. */
enum err segment_reader_row(struct segment_reader *r, uint32_t k, struct segment_row *out)
{
	const bool is_next = k == r->page_first + r->page.n / SEGMENT_ROW_BYTES && k % ROWS_PER_PAGE == 0;
	return reader_row_among(r, k, is_next ? ROWS_PER_PAGE : ROWS_PER_PROBE, out);
}

/* The key of a search: an index or a stream sequence. */
struct target {
	bool by_seq;
	uint64_t value;
};
static uint64_t row_key(const struct segment_row *row, struct target t)
{
	return t.by_seq ? row->seq_last : row->index;
}

enum { GUESSES_MAX = 6 };

struct row_bounds {
	uint32_t low, high;            /* the result is one of these positions, or between them */
	uint64_t key_before, key_high; /* of the rows low - 1 and high, or of the last row */
};

/* Each probe is a read, and keys mostly rise evenly. The first row shows where they begin. */
static uint32_t rows_guess(const struct row_bounds *b, uint64_t key)
{
	if (b->low == 0 || key > b->key_high) return b->low;
	const __uint128_t before = key - b->key_before - 1;
	const uint64_t distance = (uint64_t)(before * (b->high - b->low + 1) / (b->key_high - b->key_before));
	return (uint32_t)u64_min(b->low + distance, b->high - 1);
}

/* Finds the position of the first row whose key is at least the target's. */
static enum err reader_search(struct segment_reader *r, struct target t, uint32_t *k)
{
	struct row_bounds b = { .high = r->info.entry_count,
		.key_high = t.by_seq ? r->info.seq_last : r->info.last_index };
	if (t.by_seq && t.value && t.value == r->found_seq) b.low = b.high = r->found_row;
	for (unsigned probes = 0; b.low < b.high; probes++) {
		const uint32_t at = probes < GUESSES_MAX ? rows_guess(&b, t.value) : b.low + (b.high - b.low) / 2;
		struct segment_row row;
		enum err e = reader_row_among(r, at, ROWS_PER_PROBE, &row);
		if (e != OK) return e;
		if (row_key(&row, t) < t.value)
			b = (struct row_bounds) { at + 1, b.high, row_key(&row, t), b.key_high };
		else
			b = (struct row_bounds) { b.low, at, b.key_before, row_key(&row, t) };
	}

	r->found_seq = t.by_seq ? t.value : 0;
	*k = r->found_row = b.low;
	return OK;
}

enum err segment_reader_search(struct segment_reader *r, bool by_seq, uint64_t value, uint32_t *k)
{
	return reader_search(r, (struct target) { by_seq, value }, k);
}

enum row_verdict {
	ROW_AGREES,
	ROW_LIES,         /* it contradicts the segment, or is not a row */
	ROW_ENTRY_IS_BAD, /* the entry that it refers to is unreadable */
};

static bool row_is_possible(const struct segment_reader *r, const struct segment_row *row)
{
	return row->offset >= SEGMENT_HEAD_BYTES && row->offset % 8 == 0 && row->offset < r->info.bytes &&
	       row->entry_bytes >= ENTRY_HEAD_BYTES && row->entry_bytes <= r->info.bytes - row->offset;
}

bool segment_reader_row_of_seq(struct segment_reader *r, uint64_t seq, struct segment_row *out)
{
	uint32_t k;
	if (reader_search(r, (struct target) { true, seq }, &k) != OK || k == r->info.entry_count) return false;
	return segment_reader_row(r, k, out) == OK && row_is_possible(r, out);
}

/* Compares the row with the first `bytes` of its entry: the head (index, sequence, length), or all of it. */
static enum err row_compare(struct segment_reader *r, const struct segment_row *row, struct buf *entry, size_t bytes,
	enum row_verdict *verdict)
{
	*verdict = ROW_LIES;
	buf_clear(entry);
	if (!row_is_possible(r, row)) return OK;
	struct entry_head h;
	enum err e = segment_file_read(r->seg, row->offset, buf_reserve(entry, bytes), bytes);
	if (e == OK) entry->n = bytes;
	if (e == OK) e = entry_head_decode(buf_slice(entry), &h);
	if (e == ERR_CORRUPT) *verdict = ROW_ENTRY_IS_BAD;
	if (e != OK) return e == ERR_CORRUPT ? OK : e;
	if (h.group != r->place.group || h.index != row->index || h.seq_last != row->seq_last ||
		(uint32_t)h.term != row->term || entry_bytes(h.body_bytes) != row->entry_bytes)
		return OK;
	struct slice in = buf_slice(entry), body;
	*verdict = bytes < row->entry_bytes || entry_next(&in, &h, &body) == OK ? ROW_AGREES : ROW_ENTRY_IS_BAD;
	return OK;
}

/* Compares the row with the whole entry, and verifies the entry's checksums. */
static enum err row_judge(struct segment_reader *r, const struct segment_row *row, enum row_verdict *verdict)
{
	r->entry_offset = row->offset;
	return row_compare(r, row, &r->entry, row->entry_bytes, verdict);
}

enum err segment_reader_row_agrees(struct segment_reader *r, const struct segment_row *row, bool *agrees)
{
	enum row_verdict verdict;
	enum err e = row_judge(r, row, &verdict);
	*agrees = e == OK && verdict == ROW_AGREES;
	return e;
}

/* Sets *join if the entry at offset_b begins where the entry of row a ends, or behind the zeros at a checkpoint's
 * end. */
static enum err rows_join(struct segment_reader *r, const struct segment_row *a, uint64_t offset_b, bool *join)
{
	uint64_t end = a->offset + a->entry_bytes;
	*join = end == offset_b;
	if (*join || offset_b != round_up(end, SEGMENT_ALIGN) || offset_b - end < 8) return OK;
	uint8_t p[8];
	enum err e = segment_file_read(r->seg, end, p, sizeof p);
	*join = e == OK && le64_get(p) == 0;
	return e == ERR_CORRUPT ? OK : e;
}

/* Sets *is_proven if the entry of row k directly follows the one of the row before, or the segment's head. Then no
 * entry without a row can lie between them. *is_proven stays false if the rows contradict each other or the segment. */
static enum err reader_prove(struct segment_reader *r, uint32_t k, const struct segment_row *row, bool *is_proven)
{
	*is_proven = false;
	if (k == 0) {
		*is_proven = row->offset == SEGMENT_HEAD_BYTES;
		return OK;
	}
	struct segment_row before;
	enum row_verdict verdict;
	enum err e = segment_reader_row(r, k - 1, &before);
	if (e == ERR_NOT_FOUND) return OK;
	struct buf head = { 0 };
	if (e == OK) e = row_compare(r, &before, &head, ENTRY_HEAD_BYTES, &verdict);
	buf_deinit(&head);
	if (e != OK || verdict == ROW_LIES) return e;
	if (before.index >= row->index || before.seq_last > row->seq_last) return OK;
	return rows_join(r, &before, row->offset, is_proven);
}

/* Sets r->bad to the range that a damaged entry at row k may cover: from behind the row before to before the next
 * good row. */
static enum err reader_bad_range(struct segment_reader *r, uint32_t k)
{
	struct segment_row row;
	enum row_verdict verdict;
	r->bad = (struct segment_range) { r->info.first_index, r->info.last_index };
	enum err e = k ? segment_reader_row(r, k - 1, &row) : ERR_NOT_FOUND;
	if (e == OK) r->bad.from = row.index + 1;
	for (k++; k < r->info.entry_count && (e == OK || e == ERR_NOT_FOUND); k++) {
		if ((e = segment_reader_row(r, k, &row)) != OK) break;
		if ((e = row_judge(r, &row, &verdict)) != OK || verdict != ROW_AGREES) continue;
		r->bad.to = row.index - 1;
		break;
	}
	if (r->bad.to < r->bad.from) r->bad.to = r->bad.from;
	return e == OK || e == ERR_NOT_FOUND ? ERR_CORRUPT : e;
}

/* ---- finding ---- */

struct found {
	uint64_t offset, index_before;
	uint32_t entry_bytes;
};

/* Counts the remaining entries of a scan that has passed `count` entries, some of which may be missing. Returns
 * ERR_CORRUPT if the total differs from the meta's. */
static enum err reader_count(struct segment_reader *r, struct segment_scan *s, uint32_t count)
{
	struct entry_head h;
	struct slice entry;
	uint64_t offset;
	bool head_is_good;
	enum err e;
	for (;; count++) {
		e = segment_scan_next(s, &h, &entry, &offset, &head_is_good);
		if (e == ERR_CORRUPT && head_is_good)
			segment_scan_pass(s, &h);
		else if (e != OK)
			break;
	}
	if (e != ERR_EOF) return e;
	r->is_whole = count == r->info.entry_count;
	return r->is_whole ? OK : ERR_CORRUPT;
}

/* Finds the entry without the .idx: scans from the segment's first entry. */
static enum err reader_find_by_scan(struct segment_reader *r, struct target t, struct found *out)
{
	struct segment_scan s;
	struct entry_head h;
	struct slice entry;
	uint64_t offset = 0, before = 0;
	uint32_t count = 0;
	bool head_is_good;
	enum err e;
	r->index_is_bad = true;
	segment_scan_init(&s, r->seg, &r->info, r->place.group, SEGMENT_CHUNK);
	for (;;) {
		e = segment_scan_next(&s, &h, &entry, &offset, &head_is_good);
		if (e != OK && (e != ERR_CORRUPT || !head_is_good)) break;
		if ((t.by_seq ? h.seq_last : h.index) >= t.value) break;
		before = h.index;
		count++;
		if (e == ERR_CORRUPT) segment_scan_pass(&s, &h);
	}
	if (e == OK) *out = (struct found) { offset, before, (uint32_t)entry.n };
	const bool is_hidden = e == OK && s.may_hide_entries && !r->is_whole && (t.by_seq || h.index != t.value);
	if (is_hidden) e = reader_count(r, &s, count + 1);
	if (is_hidden && e == ERR_CORRUPT) {
		r->bad = (struct segment_range) { before ? before + 1 : r->info.first_index, h.index - 1 };
		segment_scan_deinit(&s);
		return e;
	}
	/* By the meta's last index and sequence the target exists: an earlier end is damage too. */
	if (e == ERR_EOF) e = ERR_CORRUPT;
	if (e == ERR_CORRUPT)
		r->bad = (struct segment_range) { before + 1, head_is_good ? h.index : r->info.last_index };
	segment_scan_deinit(&s);
	return e;
}

/* Handles a row k that agrees with the row before and refers to unreadable bytes. This is damage, unless the row
 * belongs to a checkpoint that a crash undid: then the scan finds the entry elsewhere. */
static enum err reader_find_damaged(struct segment_reader *r, struct target t, uint32_t k, struct found *out)
{
	bool was_bad = r->index_is_bad;
	enum err e = reader_find_by_scan(r, t, out);
	if (e != ERR_CORRUPT) return e;
	r->index_is_bad = was_bad;
	return reader_bad_range(r, k);
}

/* Finds the first entry whose key is at least the target's. The caller has checked in the meta that there is one. */
static enum err reader_find(struct segment_reader *r, struct target t, struct found *out)
{
	uint32_t k = 0;
	struct segment_row row = { 0 }, before = { 0 };
	enum row_verdict verdict = ROW_LIES;
	enum err e = reader_search(r, t, &k);
	if (e == OK && k < r->info.entry_count) e = segment_reader_row(r, k, &row);
	if (e == OK && k < r->info.entry_count) e = row_judge(r, &row, &verdict);
	if (e != OK && e != ERR_NOT_FOUND) return e;
	if (e != OK || k == r->info.entry_count || verdict == ROW_LIES) return reader_find_by_scan(r, t, out);

	bool is_exact = !t.by_seq && row.index == t.value, is_proven = false;
	if (!is_exact || verdict == ROW_ENTRY_IS_BAD) {
		if ((e = reader_prove(r, k, &row, &is_proven)) != OK) return e;
		if (!is_proven) return reader_find_by_scan(r, t, out);
	}
	if (verdict == ROW_ENTRY_IS_BAD) return reader_find_damaged(r, t, k, out);
	e = k ? segment_reader_row(r, k - 1, &before) : OK;
	*out = (struct found) { row.offset, k ? before.index : 0, row.entry_bytes };
	return e == ERR_NOT_FOUND ? OK : e;
}

/* ---- reading ---- */

/* Moves a new scan to the entry that was found, and gives it the bytes that the search has read there. Its window
 * becomes the result, with space for `bytes`. */
static void scan_start_at(struct segment_scan *s, struct segment_reader *r, const struct found *at, uint64_t bytes)
{
	s->at = s->window_at = at->offset;
	if (r->entry_offset == at->offset) {
		s->window = r->entry;
		r->entry = (struct buf) { 0 };
	}
	bytes = u64_min(bytes, r->info.bytes - at->offset);
	if (bytes > s->window.n) (void)buf_reserve(&s->window, bytes - s->window.n);
}

/* Collects the entry that the scan returned last. It has to move only behind the zeros at the end of a checkpoint. */
static void scan_keep(struct segment_scan *s, struct slice entry)
{
	if (entry.p != s->window.p + s->kept) memmove(s->window.p + s->kept, entry.p, entry.n);
	s->kept += entry.n;
}

/* Ends the scan, and appends the collected entries. They are moved instead of copied if `out` is empty. */
static void scan_end(struct segment_scan *s, struct buf *out)
{
	if (out->n || s->kept == 0) {
		buf_append(out, s->window.p, s->kept);
		segment_scan_deinit(s);
		return;
	}
	buf_deinit(out);
	*out = s->window;
	out->n = s->kept;
}

enum { WINDOW_RESERVED_MAX = 1024 * 1024 }; /* a larger window grows with the entries */

enum err segment_read(struct segment_reader *r, uint64_t from, uint64_t to, uint64_t bytes_max, bool holes,
	struct buf *out, uint64_t *next)
{
	*next = from;
	from = u64_max(from, r->info.first_index);
	if (from > *next && holes) *next = from;
	if (from > *next || from > r->info.last_index) return OK;

	struct found at;
	struct segment_scan s;
	enum err e = reader_find(r, (struct target) { false, from }, &at);
	if (e != OK) return e;
	segment_scan_init(&s, r->seg, &r->info, r->place.group,
		from == to ? at.entry_bytes : size_min(size_max(at.entry_bytes, bytes_max), SEGMENT_CHUNK));
	scan_start_at(&s, r, &at, from == to ? 0 : u64_min(bytes_max, WINDOW_RESERVED_MAX));
	s.index_last = from - 1;

	for (;;) {
		struct entry_head h;
		struct slice entry;
		uint64_t offset;
		bool head_is_good;
		e = segment_scan_next(&s, &h, &entry, &offset, &head_is_good);
		if (e == OK && s.may_hide_entries && holes && !r->is_whole) {
			e = reader_find(r, (struct target) { false, *next }, &at);
			if (e != OK) break; /* reader_find has set r->bad */
		}
		if (e != OK || h.index > to || (!holes && h.index != *next)) {
			if (e == OK && holes) *next = u64_min(h.index, to + 1);
			break;
		}
		if (s.kept && s.kept + entry.n > bytes_max) break;
		scan_keep(&s, entry);
		*next = h.index + 1;
		if (s.kept + entry.n > bytes_max)
			break; /* the next one is probably as large, and would be read in vain */
	}
	if (e == ERR_CORRUPT && !s.may_hide_entries) r->bad = (struct segment_range) { *next, r->info.last_index };
	scan_end(&s, out);
	if (e == ERR_EOF) return OK;
	if (e != ERR_CORRUPT) return e;
	return s.kept ? OK : ERR_CORRUPT;
}

enum err segment_read_seq(struct segment_reader *r, uint64_t seq, struct buf *out)
{
	if (seq > r->info.seq_last) return ERR_NOT_FOUND;
	struct found at;
	enum err e = reader_find(r, (struct target) { true, seq }, &at);
	if (e != OK) return e;
	struct segment_scan s;
	struct entry_head h;
	struct slice entry;
	uint64_t offset;
	bool head_is_good;
	segment_scan_init(&s, r->seg, &r->info, r->place.group, at.entry_bytes);
	scan_start_at(&s, r, &at, 0);
	s.index_last = at.index_before;
	e = segment_scan_next(&s, &h, &entry, &offset, &head_is_good);
	if (e == OK) scan_keep(&s, entry);
	scan_end(&s, out);
	if (e == ERR_CORRUPT || e == ERR_EOF) {
		e = ERR_CORRUPT;
		r->bad = (struct segment_range) { at.index_before + 1, r->info.last_index };
	}
	return e;
}

enum err segment_each(struct segment_reader *r, uint64_t from, segment_each_fn *each, void *arg)
{
	struct segment_scan s;
	struct found at = { .offset = SEGMENT_HEAD_BYTES };
	enum err e = OK;
	if (from > r->info.last_index) return OK;
	if (from > r->info.first_index) e = reader_find(r, (struct target) { false, from }, &at);
	if (e != OK) return e;
	segment_scan_init(&s, r->seg, &r->info, r->place.group, SEGMENT_CHUNK);
	s.at = at.offset;
	s.index_last = at.index_before;
	struct entry_head h;
	struct slice entry;
	uint64_t offset;
	bool head_is_good;
	for (;;) {
		uint64_t expected = s.index_last ? s.index_last + 1 : r->info.first_index;
		e = segment_scan_next(&s, &h, &entry, &offset, &head_is_good);
		if (e == ERR_CORRUPT) r->bad = segment_rest(&r->info, expected);
		if (e == OK && s.may_hide_entries && !r->is_whole)
			e = reader_find(r, (struct target) { false, expected }, &at);
		if (e != OK || !each(arg, &h, entry)) break;
	}
	segment_scan_deinit(&s);
	return e == ERR_EOF ? OK : e;
}
