/* SPDX-License-Identifier: Apache-2.0 */
/* Several threads use one file at a time, so each call has a buffer of its own. The buffer begins with a sector, because
 * XTS counts blocks from there; the blocks before the wanted ones are neither read nor written. */
#include "thebes/cipher_file.h"
#include "thebes/io_impl.h"

enum { BLOCK = CIPHER_BLOCK_BYTES, SECTOR = CIPHER_SECTOR_BYTES, PIECE_BYTES = 30 * SECTOR /* below malloc's mmap */ };

struct cipher_file {
	struct io_file base;
	struct io io;           /* only its `ops` */
	struct io_file *stored; /* owned */
	struct cipher_xts_key key;
	enum cipher_layout layout;
};

static struct cipher_file *cipher_file_of(struct io_file *f) { return CONTAINER_OF(f, struct cipher_file, base); }

/* The first part of a range of the file. The offsets in `p` are: first <= from <= to <= last. */
struct piece {
	uint8_t *p;         /* owned */
	uint64_t at;        /* of p[0] in the file */
	size_t from, to;    /* the wanted bytes */
	size_t first, last; /* their blocks */
};

/* The first piece of a range is its largest one. */
static void piece_place(struct piece *piece, uint64_t at, uint64_t n)
{
	piece->from = at % SECTOR;
	piece->at = at - piece->from;
	piece->to = (size_t)u64_min(piece->from + n, PIECE_BYTES);
	piece->first = piece->from - piece->from % BLOCK;
	piece->last = round_up(piece->to, BLOCK);
	if (!piece->p) piece->p = mem_alloc(piece->last + BLOCK);
	memset(piece->p, 0, piece->from);
}

/* Returns true if the cipher can work on the caller's bytes, which saves a copy. */
static bool piece_is_aligned(const struct piece *piece) { return piece->from == 0 && piece->to == piece->last; }

static enum err cipher_file_size(struct io_file *file, uint64_t *bytes)
{
	struct cipher_file *f = cipher_file_of(file);
	enum err e = io_file_size(f->stored, bytes);
	if (e != OK || *bytes % BLOCK == 0) return e;
	*bytes -= f->layout == CIPHER_LAYOUT_APPENDED ? u64_min(*bytes, BLOCK) : *bytes % BLOCK;
	return OK;
}

static enum err cipher_file_read_blocks(struct cipher_file *f, uint64_t at, uint8_t *p, size_t n, size_t *got)
{
	struct piece piece = { 0 };
	enum err e = OK;
	for (*got = 0; *got < n;) {
		size_t stored = 0;
		piece_place(&piece, at + *got, n - *got);
		uint8_t *blocks = piece_is_aligned(&piece) ? p + *got : piece.p;
		e = io_file_read(
			f->stored, piece.at + piece.first, blocks + piece.first, piece.last - piece.first, &stored);
		if (e != OK || stored < BLOCK) break;
		size_t end = piece.first + stored - stored % BLOCK, bytes = size_min(end, piece.to) - piece.from;
		cipher_xts_decrypt(&f->key, piece.at / SECTOR, blocks, end);
		if (blocks == piece.p) memcpy(p + *got, piece.p + piece.from, bytes);
		*got += bytes;
		if (end < piece.last) break;
	}
	mem_free(piece.p);
	return e;
}

static enum err cipher_file_read(struct io_file *file, uint64_t at, void *p, size_t n, size_t *got)
{
	struct cipher_file *f = cipher_file_of(file);
	uint64_t size = UINT64_MAX;
	enum err e = f->layout == CIPHER_LAYOUT_APPENDED ? cipher_file_size(file, &size) : OK;
	return e != OK || at >= size ? e : cipher_file_read_blocks(f, at, p, (size_t)u64_min(n, size - at), got);
}

static void slices_copy(const struct slice *v, uint64_t skip, uint8_t *to, size_t n)
{
	for (; n; v++) {
		size_t skipped = (size_t)u64_min(skip, v->n), bytes = size_min(n, v->n - skipped);
		if (bytes) memcpy(to, v->p + skipped, bytes);
		skip -= skipped;
		to += bytes;
		n -= bytes;
	}
}

static enum err piece_write(struct cipher_file *f, const struct piece *piece)
{
	size_t got, end = piece->last + piece->to % BLOCK;
	enum err e = cipher_file_read_blocks(
		f, piece->at + piece->first, piece->p + piece->first, piece->from - piece->first, &got);
	if (e != OK) return e;
	memset(piece->p + piece->to, 0, end - piece->to);
	cipher_xts_encrypt(&f->key, piece->at / SECTOR, piece->p, piece->last);
	const struct slice bytes = slice_of(piece->p + piece->first, end - piece->first);
	e = io_file_write(f->stored, piece->at + piece->first, &bytes, 1);
	/* A write that only completes the last block leaves the zeros that gave its length. */
	if (e == OK && piece->from > piece->first && bytes.n == BLOCK) e = io_file_truncate(f->stored, piece->at + end);
	return e;
}

static enum err piece_write_aligned(struct cipher_file *f, const struct piece *piece, const uint8_t *plain)
{
	const struct slice bytes = slice_of(piece->p, piece->to);
	cipher_xts_encrypt_copy(&f->key, piece->at / SECTOR, slice_of(plain, piece->to), piece->p);
	return io_file_write(f->stored, piece->at, &bytes, 1);
}

static enum err cipher_file_write(struct io_file *file, uint64_t at, const struct slice *v, unsigned count)
{
	struct cipher_file *f = cipher_file_of(file);
	struct piece piece = { 0 };
	uint64_t n = 0;
	enum err e = OK;
	for (unsigned i = 0; i < count; i++) n += v[i].n;
	ASSERT(f->layout == CIPHER_LAYOUT_APPENDED || (at % BLOCK == 0 && n % BLOCK == 0));
	for (uint64_t done = 0; e == OK && done < n; done += piece.to - piece.from) {
		piece_place(&piece, at + done, n - done);
		if (count == 1 && piece_is_aligned(&piece)) {
			e = piece_write_aligned(f, &piece, v->p + done);
		} else {
			slices_copy(v, done, piece.p + piece.from, piece.to - piece.from);
			e = piece_write(f, &piece);
		}
	}
	mem_free(piece.p);
	return e;
}

static void cipher_file_close(struct io_file *file)
{
	struct cipher_file *f = cipher_file_of(file);
	io_file_close(f->stored);
	explicit_bzero(&f->key, sizeof f->key);
	mem_free(f);
}

static struct io_file *cipher_file_blocks(struct io_file *file)
{
	ASSERT(cipher_file_of(file)->layout == CIPHER_LAYOUT_BLOCKS);
	return cipher_file_of(file)->stored;
}

static enum err cipher_file_truncate(struct io_file *f, uint64_t bytes)
{
	ASSERT(bytes % BLOCK == 0);
	return io_file_truncate(cipher_file_blocks(f), bytes);
}

static enum err cipher_file_allocate(struct io_file *f, uint64_t at, uint64_t n)
{
	return io_file_allocate(cipher_file_blocks(f), at, n);
}

static enum err cipher_file_data_end(struct io_file *f, uint64_t *bytes)
{
	return io_file_data_end(cipher_file_blocks(f), bytes);
}

static enum err cipher_file_sync(struct io_file *f) { return io_file_sync(cipher_file_of(f)->stored); }
static enum err cipher_file_drop_cache(struct io_file *f) { return io_file_drop_cache(cipher_file_of(f)->stored); }

static enum err cipher_file_inode(struct io_file *f, struct io_inode *out)
{
	return io_file_inode(cipher_file_of(f)->stored, out);
}

struct io_file *cipher_file_new(struct io_file *stored, const struct cipher_xts_key *key, enum cipher_layout layout)
{
	static const struct io_ops ops = {
		.file_close = cipher_file_close,
		.file_write = cipher_file_write,
		.file_read = cipher_file_read,
		.file_sync = cipher_file_sync,
		.file_size = cipher_file_size,
		.file_data_end = cipher_file_data_end,
		.file_truncate = cipher_file_truncate,
		.file_allocate = cipher_file_allocate,
		.file_drop_cache = cipher_file_drop_cache,
		.file_inode = cipher_file_inode,
	};
	struct cipher_file *f = NEW(struct cipher_file);
	*f = (struct cipher_file) {
		.base.io = &f->io, .io.ops = &ops, .stored = stored, .key = *key, .layout = layout
	};
	return &f->base;
}
