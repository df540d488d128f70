/* SPDX-License-Identifier: Apache-2.0 */
/* state_lmdb_check — checks LMDB's file before LMDB may map it (S10). LMDB has no checksums and trusts its file:
 * most truncations end in SIGBUS, a flipped page number makes it read arbitrary pages, a damaged list of free pages
 * breaks a commit much later.
 *
 * This file has a separate reader for the format (LMDB 0.9, 64 bits, little-endian) that uses pread and checks all
 * bounds. state_lmdb_child.c runs it in a child process and then lets LMDB walk the file too.
 *
 *   page 0, 1   two meta pages, written in turn: roots of two trees, last page, transaction id
 *   free tree   transaction id -> list of pages that it freed
 *   main tree   our keys -> our values, large ones on overflow pages
 *
 * The whole structure must be consistent: each page is referred to at most once, is in range and has the right
 * number; nodes fill their page without overlap; keys rise; counts agree with the meta page. Any deviation could
 * cause a failure later, and a file without deviations cannot.
 *
 * If the newer meta page or its trees are damaged, the older meta page still has the complete state of the
 * checkpoint before. The journal can replay the difference (S13). */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "state/state_lmdb.h"

enum { META_COUNT = 2, PAGE_HEAD_BYTES = 16, NODE_HEAD_BYTES = 8, DEPTH_MAX = 32 };
enum { PAGE_BRANCH = 1, PAGE_LEAF = 2, PAGE_OVERFLOW = 4, PAGE_META = 8 };
enum { UNWRITTEN_BYTES_MAX = 64 * 1024 * 1024 };
enum { NODE_BIG = 1 };
enum { WINDOW_BYTES = 1024 * 1024, WINDOW_USED_PART = 8 };
enum {
	TREE_INTEGER_KEYS = 0x8,
	TREE_FLAGS_OF_ENV = 0x4000 /* MDB_NOSUBDIR lands here */,
	TREE_PAGE_BYTES_MIN = 512,
	TREE_PAGE_BYTES_MAX = 32768
};
#define META_MAGIC 0xBEEFC0DEU
#define NO_PAGE UINT64_MAX

struct tree {
	uint32_t pad;
	uint16_t flags, depth;
	uint64_t branches, leaves, overflows, entries, root;
};
struct meta {
	bool is_good;
	struct tree free, main;
	uint64_t last_page, txn;
	uint32_t page_bytes;
};
/* The file in ranges of WINDOW_BYTES, each of which is read as a whole at its first use. */
struct window {
	uint8_t *p;     /* owned: the range that was read last; NULL: each page is read by itself */
	uint64_t at, n; /* its offset and length */
	uint64_t end;   /* of the last page */
	bool *was_read; /* owned: for each range */
};
struct walked_file {
	int fd;
	enum err obstacle; /* a read has failed for lack of memory or permission */
};

struct walk {
	struct walked_file *file; /* borrowed */
	struct window window;
	struct meta meta;
	uint8_t *seen;           /* owned: a bit per page */
	const struct tree *tree; /* the one being walked */
	struct tree counted;
	bool is_main;
	uint64_t sum, values;
	struct state_head head;
	bool has_head;
	struct buf key_last; /* owned: the last key of the previous leaf */
	struct buf *metas;   /* borrowed, or NULL */
	struct buf *bad;     /* borrowed: collects keys of damaged owner values; NULL: such a value ends the walk */
	uint64_t at;         /* file offset of the current page */
	const char *why;
};

static void walked_file_note_errno(struct walked_file *f)
{
	const enum err e = state_lmdb_err(errno);
	if (io_is_obstacle(e)) f->obstacle = e;
}

static bool walk_fail(struct walk *w, const char *why)
{
	if (!w->why) w->why = why;
	return false;
}

/* Sets f->obstacle if the failure is no evidence about the file. */
static bool pread_all(struct walked_file *f, void *p, size_t n, uint64_t at)
{
	for (uint8_t *to = p; n;) {
		ssize_t got = pread(f->fd, to, n, (off_t)at);
		if (got < 0 && errno == EINTR) continue;
		if (got < 0) walked_file_note_errno(f);
		if (got <= 0) return false;
		to += got;
		at += (size_t)got;
		n -= (size_t)got;
	}
	return true;
}

/* ---- reading ---- */

/* A read for each page would cost a system call, and a request to the device unless the pages are in the order of their
 * keys: message ids, for instance, are written from the newest to the oldest. If most pages are free, it is still cheaper. */
static void window_init(struct window *v, const struct meta *m)
{
	const struct tree *t = &m->main;
	uint64_t pages = m->last_page + 1, used = t->branches + t->leaves + t->overflows;
	*v = (struct window) { .end = pages * m->page_bytes };
	if (used < pages / WINDOW_USED_PART) return;

	/* On AMD Zen 3 the kernel copies a file five times slower to an address 16 bytes after a page, which malloc returns. */
	v->p = mem_zalloc_aligned(u64_min(WINDOW_BYTES, v->end), TREE_PAGE_BYTES_MIN);
	v->was_read = mem_zalloc(v->end / WINDOW_BYTES + 1);
}

static void window_deinit(struct window *v)
{
	mem_free(v->p);
	mem_free(v->was_read);
}

/* Moves the window to the range of `at`, unless it has been there: that range is in the kernel's cache. While the walk
 * checks a range, the kernel reads the next one. */
static void window_move(struct window *v, int fd, uint64_t at)
{
	ASSERT(at < v->end);
	if (!v->p || v->was_read[at / WINDOW_BYTES]) return;
	v->was_read[at / WINDOW_BYTES] = true;
	v->at = at - at % WINDOW_BYTES;

	/* The bytes that this read lacks are read again when they are needed, so an error in a free page has no effect. */
	ssize_t got = pread(fd, v->p, u64_min(WINDOW_BYTES, v->end - v->at), (off_t)v->at);
	v->n = got > 0 ? (uint64_t)got : 0;
}

/* Reads bytes that begin in a page up to the last one. */
static bool walk_read(struct walk *w, void *p, size_t n, uint64_t at)
{
	struct window *v = &w->window;
	window_move(v, w->file->fd, at);
	bool is_in_window = v->n && at >= v->at && at + n <= v->at + v->n;
	if (!is_in_window) return pread_all(w->file, p, n, at);
	memcpy(p, v->p + (at - v->at), n);
	return true;
}

/* Marks pages as used. Returns false if one is out of range or was already used. */
static bool pages_take(struct walk *w, uint64_t page, uint64_t count)
{
	if (page < META_COUNT || page > w->meta.last_page || count > w->meta.last_page - page + 1)
		return walk_fail(w, "a page number is out of range");
	for (; count; count--, page++) {
		uint8_t bit = (uint8_t)(1U << page % 8);
		if (w->seen[page / 8] & bit) return walk_fail(w, "a page is used twice");
		w->seen[page / 8] |= bit;
	}
	return true;
}

/* ---- meta pages ---- */

static void tree_decode(const uint8_t *p, struct tree *out)
{
	*out = (struct tree) { le32_get(p), le16_get(p + 4), le16_get(p + 6), le64_get(p + 8), le64_get(p + 16),
		le64_get(p + 24), le64_get(p + 32), le64_get(p + 40) };
}

/* Checks the number of the last page. A file may end before that page: a page that was allocated and freed within
 * one transaction is never written, and if the file system cannot allocate space nothing else extends the file.
 * Pages in use must exist, and the walk fails if one does not. */
static bool last_page_is_possible(uint64_t last_page, uint32_t page_bytes, uint64_t file_bytes)
{
	return last_page >= 1 && last_page < INT64_MAX / page_bytes &&
	       (last_page + 1) * page_bytes <= file_bytes + UNWRITTEN_BYTES_MAX;
}

static void meta_read(struct walked_file *f, unsigned which, uint32_t page_bytes, uint64_t file_bytes, struct meta *out)
{
	uint8_t p[PAGE_HEAD_BYTES + 136];
	*out = (struct meta) { 0 };
	if (!pread_all(f, p, sizeof p, (uint64_t)which * page_bytes)) return;
	const uint8_t *m = p + PAGE_HEAD_BYTES;
	tree_decode(m + 24, &out->free);
	tree_decode(m + 72, &out->main);
	out->last_page = le64_get(m + 120);
	out->txn = le64_get(m + 128);
	out->page_bytes = out->free.pad;
	bool is_meta = le64_get(p) == which && le16_get(p + 10) == PAGE_META && le32_get(m) == META_MAGIC &&
		       le32_get(m + 4) == 1 && le64_get(m + 8) == 0;
	bool is_ours = (out->free.flags & ~TREE_FLAGS_OF_ENV) == TREE_INTEGER_KEYS && out->main.flags == 0 &&
		       out->main.pad == 0;
	bool is_possible =
		out->page_bytes == page_bytes && last_page_is_possible(out->last_page, page_bytes, file_bytes);
	out->is_good = is_meta && is_ours && is_possible;
}

/* Finds the page size, which is stored in the meta pages. The second meta page begins after one page of that size,
 * so all possible sizes are tried. */
static uint32_t page_bytes_find(struct walked_file *f)
{
	uint8_t p[PAGE_HEAD_BYTES + 28];
	for (uint32_t n = 0; n <= TREE_PAGE_BYTES_MAX; n = n ? n * 2 : TREE_PAGE_BYTES_MIN) {
		if (!pread_all(f, p, sizeof p, n)) continue;
		uint32_t bytes = le32_get(p + PAGE_HEAD_BYTES + 24);
		bool is_power =
			bytes >= TREE_PAGE_BYTES_MIN && bytes <= TREE_PAGE_BYTES_MAX && (bytes & (bytes - 1)) == 0;
		if (le32_get(p + PAGE_HEAD_BYTES) == META_MAGIC && is_power && (n == 0 || n == bytes)) return bytes;
	}
	return 0;
}

/* ---- pages ---- */

static uint32_t node_data_bytes(const uint8_t *node)
{
	return (uint32_t)le16_get(node) | (uint32_t)le16_get(node + 2) << 16;
}
static uint64_t node_child(const uint8_t *node) { return node_data_bytes(node) | (uint64_t)le16_get(node + 4) << 32; }
static struct slice node_key(const uint8_t *node) { return slice_of(node + NODE_HEAD_BYTES, le16_get(node + 6)); }

/* Compares keys in LMDB's order: as bytes, or as numbers in the free tree. */
static int key_compare(const struct walk *w, struct slice a, struct slice b)
{
	if (w->is_main) return slice_cmp(a, b);
	uint64_t x = a.n == 8 ? le64_get(a.p) : 0, y = b.n == 8 ? le64_get(b.p) : 0;
	return x < y ? -1 : x > y;
}

/* Checks a page's layout. Nodes lie from `upper` to the page's end, without gaps or overlap. Their offsets lie
 * between the page's head and `lower`. */
static bool page_nodes_check(struct walk *w, const uint8_t *page, bool is_leaf, unsigned *count)
{
	uint32_t size = w->meta.page_bytes, lower = le16_get(page + 12), upper = le16_get(page + 14);
	if (lower < PAGE_HEAD_BYTES || lower % 2 || lower > upper || upper > size)
		return walk_fail(w, "a page's bounds are damaged");
	*count = (lower - PAGE_HEAD_BYTES) / 2;
	if (*count == 0 || *count > size / (NODE_HEAD_BYTES + 2))
		return walk_fail(w, "a page's number of entries is damaged");
	uint16_t node_bytes[TREE_PAGE_BYTES_MAX / 2]; /* by half of the offset; 0: no node begins there */
	memset(node_bytes, 0, size / 2 * sizeof *node_bytes);
	for (unsigned i = 0; i < *count; i++) {
		uint32_t at = le16_get(page + PAGE_HEAD_BYTES + 2 * (size_t)i);
		if (at < upper || at % 2 || at + NODE_HEAD_BYTES > size)
			return walk_fail(w, "an entry lies outside of its page");
		const uint8_t *node = page + at;
		uint64_t data = !is_leaf ? 0 : le16_get(node + 4) & NODE_BIG ? 8 : node_data_bytes(node);
		uint64_t bytes = round_up(NODE_HEAD_BYTES + (uint64_t)le16_get(node + 6) + data, 2);
		if (bytes > size - at) return walk_fail(w, "an entry is longer than its page");
		node_bytes[at / 2] = (uint16_t)bytes;
	}
	uint32_t next = upper;
	for (unsigned i = 0; i < *count; next += node_bytes[next / 2], i++)
		if (next == size || node_bytes[next / 2] == 0) return walk_fail(w, "entries of a page overlap");
	return next == size || walk_fail(w, "a page's entries do not fill it");
}

/* ---- values in the leaves ---- */

static void meta_append(struct buf *metas, struct slice key, struct slice value)
{
	uint64_t group = 0;
	for (int i = 0; i < 8; i++) group = group << 8 | key.p[i];
	buf_append_le64(metas, group);
	buf_append_le32(metas, (uint32_t)value.n);
	buf_append_slice(metas, value);
}

static bool value_check(struct walk *w, struct slice key, struct slice stored)
{
	struct slice value;
	uint32_t crc;
	if (!state_value_open(key, stored, &value, &crc)) {
		bool is_owners = key.n > STATE_PREFIX_BYTES && key.p[8] == STATE_TAG_OWNER;
		if (!w->bad || !is_owners || stored.n < STATE_CRC_BYTES)
			return walk_fail(w, "a value's checksum is wrong");
		buf_append_le32(w->bad, (uint32_t)key.n);
		buf_append_slice(w->bad, key);
		crc = le32_get(stored.p);
		value = slice_from(stored, STATE_CRC_BYTES);
	}
	w->values++;
	if (!state_key_is_head(key)) {
		w->sum += crc;
		if (w->metas && key.p[8] == STATE_TAG_META && key.n == STATE_PREFIX_BYTES)
			meta_append(w->metas, key, value);
		return true;
	}
	if (value.n != STATE_HEAD_BYTES) return walk_fail(w, "the head has another length");
	w->head = (struct state_head) { le64_get(value.p), le64_get(value.p + 8) };
	w->has_head = true;
	return true;
}

/* Checks a list of freed pages: a count, then page numbers in descending order. */
static bool free_list_check(struct walk *w, struct slice key, struct slice list)
{
	if (key.n != 8 || list.n < 8 || list.n % 8) return walk_fail(w, "a list of free pages is damaged");
	uint64_t count = le64_get(list.p), before = UINT64_MAX;
	if (count > list.n / 8 - 1 || le64_get(key.p) > w->meta.txn)
		return walk_fail(w, "a list of free pages is damaged");
	for (uint64_t i = 1; i <= count; i++) {
		uint64_t page = le64_get(list.p + 8 * i);
		if (page >= before) return walk_fail(w, "a list of free pages is out of order");
		before = page;
		if (!pages_take(w, page, 1)) return false;
	}
	return true;
}

/* Checks a value on overflow pages. There may be more pages than it needs: a value that shrank in the transaction
 * that wrote it keeps its pages. */
static bool big_check(struct walk *w, struct slice key, uint64_t first, uint32_t bytes)
{
	uint8_t head[PAGE_HEAD_BYTES];
	uint64_t size = w->meta.page_bytes, pages_min = (PAGE_HEAD_BYTES + (uint64_t)bytes + size - 1) / size;
	if (first < META_COUNT || first > w->meta.last_page) return walk_fail(w, "a page number is out of range");
	w->at = first * size;
	if (!walk_read(w, head, sizeof head, first * size)) return walk_fail(w, "a page cannot be read");
	uint64_t pages = le32_get(head + 12);
	if (le64_get(head) != first || le16_get(head + 10) != PAGE_OVERFLOW || pages < pages_min)
		return walk_fail(w, "the head of an overflow page is damaged");
	if (!pages_take(w, first, pages)) return false;
	w->counted.overflows += pages;
	struct buf b = { 0 };
	bool is_good = walk_read(w, buf_reserve(&b, bytes), bytes, first * size + PAGE_HEAD_BYTES);
	struct slice data = slice_of(b.p, bytes);
	if (!is_good)
		walk_fail(w, "a page cannot be read");
	else
		is_good = w->is_main ? value_check(w, key, data) : free_list_check(w, key, data);
	buf_deinit(&b);
	return is_good;
}

static bool leaf_check(struct walk *w, const uint8_t *page, unsigned count, struct slice low)
{
	struct slice before = buf_slice(&w->key_last);
	for (unsigned i = 0; i < count; i++) {
		const uint8_t *node = page + le16_get(page + PAGE_HEAD_BYTES + 2 * (size_t)i);
		struct slice key = node_key(node);
		if (w->counted.entries && key_compare(w, before, key) >= 0)
			return walk_fail(w, "keys are out of order");
		if (i == 0 && low.p && key_compare(w, key, low) < 0)
			return walk_fail(w, "a key lies outside of its branch");
		w->counted.entries++;
		before = key;
		const uint8_t *data = key.p + key.n;
		uint32_t bytes = node_data_bytes(node);
		uint16_t flags = le16_get(node + 4);
		if (flags & ~NODE_BIG) return walk_fail(w, "an entry's flags are damaged");
		bool is_good = flags & NODE_BIG ? big_check(w, key, le64_get(data), bytes)
			       : w->is_main     ? value_check(w, key, slice_of(data, bytes))
						: free_list_check(w, key, slice_of(data, bytes));
		if (!is_good) return false;
	}
	buf_clear(&w->key_last);
	buf_append_slice(&w->key_last, before);
	return true;
}

/* Walks a page and the pages below it. No key there may be less than `low`; low.p is NULL at a tree's left edge. */
static bool page_walk(struct walk *w, uint64_t number, unsigned depth, struct slice low);

/* Walks the children of a branch page. Every key below child i lies in [key i, key i + 1). The parent's key replaces
 * the first key of the page. */
static bool branch_walk(struct walk *w, const uint8_t *page, unsigned count, unsigned depth, struct slice low)
{
	for (unsigned i = 0; i < count; i++) {
		const uint8_t *node = page + le16_get(page + PAGE_HEAD_BYTES + 2 * (size_t)i);
		struct slice key = i ? node_key(node) : low;
		if (i && w->counted.entries && key_compare(w, buf_slice(&w->key_last), key) >= 0)
			return walk_fail(w, "keys of a branch are out of order");
		if (!page_walk(w, node_child(node), depth + 1, key)) return false;
	}
	return true;
}

static bool page_walk(struct walk *w, uint64_t number, unsigned depth, struct slice low)
{
	if (depth > w->tree->depth || depth > DEPTH_MAX) return walk_fail(w, "a tree is deeper than its head states");
	if (!pages_take(w, number, 1)) return false;
	w->at = number * w->meta.page_bytes;
	uint8_t *page = mem_alloc(w->meta.page_bytes);
	unsigned count = 0;
	bool is_leaf = depth == w->tree->depth;
	bool is_good = walk_read(w, page, w->meta.page_bytes, number * w->meta.page_bytes);
	if (!is_good) walk_fail(w, "a page cannot be read");
	if (is_good && (le64_get(page) != number || le16_get(page + 10) != (is_leaf ? PAGE_LEAF : PAGE_BRANCH)))
		is_good = walk_fail(w, "the head of a page is damaged");
	if (is_good) is_good = page_nodes_check(w, page, is_leaf, &count);
	if (is_good) is_good = is_leaf ? leaf_check(w, page, count, low) : branch_walk(w, page, count, depth, low);
	if (is_leaf)
		w->counted.leaves++;
	else
		w->counted.branches++;
	mem_free(page);
	return is_good;
}

/* ---- the whole ---- */

static bool tree_walk(struct walk *w, const struct tree *t, bool is_main)
{
	w->tree = t;
	w->is_main = is_main;
	w->counted = (struct tree) { 0 };
	if (t->root == NO_PAGE) {
		bool is_empty = t->depth == 0 && t->entries == 0;
		return is_empty || walk_fail(w, "an empty tree is marked as not empty");
	}
	if (t->depth == 0) return walk_fail(w, "a tree's depth is damaged");
	if (!page_walk(w, t->root, 1, SLICE_NULL)) return false;
	const struct tree *c = &w->counted;
	bool adds_up = c->branches == t->branches && c->leaves == t->leaves && c->overflows == t->overflows &&
		       c->entries == t->entries;
	return adds_up || walk_fail(w, "a tree does not match the meta page");
}

/* Walks both trees of one meta page. */
static bool meta_walk(
	struct walked_file *f, const struct meta *m, struct state_walk *out, struct buf *metas, struct buf *bad)
{
	struct walk w = { .file = f, .meta = *m, .metas = metas, .bad = bad };
	size_t metas_before = metas ? metas->n : 0;
	w.seen = mem_zalloc(m->last_page / 8 + 1);
	window_init(&w.window, m);
	bool is_good = tree_walk(&w, &m->free, false) && tree_walk(&w, &m->main, true);
	if (is_good && !w.has_head) is_good = walk_fail(&w, "the head is missing");
	if (is_good && w.sum != w.head.sum) is_good = walk_fail(&w, "the sum of all checksums is wrong");
	out->head = w.head;
	out->values = w.values;
	out->pages = m->last_page + 1;
	if (!is_good) {
		(void)snprintf(out->why, sizeof out->why, "%s", w.why);
		out->bad_at = w.at;
		if (metas) metas->n = metas_before;
	}
	mem_free(w.seen);
	window_deinit(&w.window);
	buf_deinit(&w.key_last);
	return is_good;
}

void state_walk_file(int fd, struct state_walk *out) { state_walk_file_metas(fd, out, NULL); }

static void walk_metas(struct walked_file *f, struct state_walk *out, struct buf *metas, struct buf *bad)
{
	struct meta pages[META_COUNT];
	struct stat st;
	*out = (struct state_walk) { .result = ERR_CORRUPT, .why = "both meta pages are damaged, or the file is cut" };
	uint32_t page_bytes = page_bytes_find(f);
	if (page_bytes == 0) return;
	if (fstat(f->fd, &st) != 0) {
		walked_file_note_errno(f);
		return;
	}
	for (unsigned i = 0; i < META_COUNT; i++) meta_read(f, i, page_bytes, (uint64_t)st.st_size, &pages[i]);
	/* LMDB uses the newer one. */
	int newer = pages[1].is_good && (!pages[0].is_good || pages[0].txn < pages[1].txn);
	for (int k = 0; k < META_COUNT; k++) {
		int which = k ? !newer : newer;
		if (!pages[which].is_good || !meta_walk(f, &pages[which], out, metas, bad)) continue;
		out->result = OK;
		out->page_bytes = page_bytes;
		out->good_meta = which;
		out->is_other_meta_bad = k || !pages[!which].is_good;
		return;
	}
}

static void walk_file(int fd, struct state_walk *out, struct buf *metas, struct buf *bad)
{
	struct walked_file f = { .fd = fd };
	walk_metas(&f, out, metas, bad);
	if (f.obstacle != OK) *out = (struct state_walk) { .result = f.obstacle };
}

void state_walk_file_metas(int fd, struct state_walk *out, struct buf *metas) { walk_file(fd, out, metas, NULL); }

void state_walk_file_repairable(int fd, struct state_walk *out, struct buf *metas, struct buf *bad)
{
	walk_file(fd, out, metas, bad);
	/* Accept only the newer meta page: `bad` may contain keys from its failed walk, which do not belong to the
	 * older one. */
	if (out->is_other_meta_bad) out->result = ERR_CORRUPT;
}

enum err state_walk_repair(int fd, const struct state_walk *walked)
{
	uint8_t *page = mem_alloc(walked->page_bytes);
	uint64_t from = (uint64_t)walked->good_meta * walked->page_bytes,
		 to = (uint64_t)!walked->good_meta * walked->page_bytes;
	errno = EIO; /* a short read or write does not set errno */
	bool is_good = pread_all(&(struct walked_file) { .fd = fd }, page, walked->page_bytes, from);
	le64_put(page, (uint64_t)!walked->good_meta);
	is_good = is_good && pwrite(fd, page, walked->page_bytes, (off_t)to) == (ssize_t)walked->page_bytes &&
		  fdatasync(fd) == 0;
	enum err e = is_good ? OK : state_lmdb_err(errno);
	mem_free(page);
	return e;
}

enum err state_lmdb_inspect(struct io *io, const char *path, struct state_head *head)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	io_file_close(f);
	if (e != OK) return e;
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0) return state_lmdb_err(errno);
	struct state_walk walked;
	state_walk_file(fd, &walked);
	(void)close(fd);
	if (walked.result != OK) return walked.result;
	if (walked.is_other_meta_bad) return ERR_CORRUPT;
	*head = walked.head;
	return OK;
}
