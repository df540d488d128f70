/* SPDX-License-Identifier: Apache-2.0 */
#include "state/batch_file.h"

enum { SCAN_BYTES = STATE_VALUE_MAX + 4096 };
static_assert(STATE_KEY_MAX + STATE_SEAL_BYTES_MAX < 4000, "each read of a scan has a whole change");

static enum err batch_file_scan_pieces(struct batch_file *b, struct io_file *file, uint64_t bytes, uint32_t crc)
{
	uint8_t *window = mem_alloc((size_t)u64_min(bytes, SCAN_BYTES));
	uint32_t found_crc = 0;
	enum err e = OK;
	for (uint64_t at = 0; e == OK && at < bytes;) {
		size_t got = 0;
		e = io_file_read(file, at, window, (size_t)u64_min(bytes - at, SCAN_BYTES), &got);
		if (e != OK) break;

		const size_t whole = state_pieces_add(&b->pieces, at, slice_of(window, got), BATCH_FILE_PIECE_BYTES);
		if (whole == 0) e = ERR_CORRUPT;
		found_crc = crc32c(found_crc, window, whole);
		at += whole;
	}
	mem_free(window);
	return e == OK && found_crc != crc ? ERR_CORRUPT : e;
}

enum err batch_file_scan(struct batch_file *b, struct io *io, const char *path, uint64_t bytes, uint32_t crc)
{
	struct io_file *file = NULL;
	ASSERT(!b->path && b->pieces.count == 0);
	if (bytes == 0) return OK;

	b->path = mem_strdup(path);
	enum err e = io_file_open(io, path, IO_OPEN_READ, &file);
	if (e == OK) e = batch_file_scan_pieces(b, file, bytes, crc);
	io_file_close(file);
	if (e != OK) state_pieces_deinit(&b->pieces);
	return e;
}

/* Each reading uses the same nonces, so that both files of the state store get the same bytes. A piece is verified
 * before it is sealed, so a nonce never meets a second plaintext. */
static enum err batch_file_read_pieces(
	const struct batch_file *b, struct io_file *file, state_piece_fn *each, void *arg)
{
	struct buf plain = { 0 };
	struct state_batch sealed = { 0 };
	uint8_t nonce[CIPHER_NONCE_BYTES];
	enum err e = OK;
	memcpy(nonce, b->nonce, sizeof nonce);

	for (uint32_t i = 0; i < b->pieces.count; i++) {
		e = state_piece_read(file, &b->pieces.items[i], &plain);
		if (e != OK) break;
		if (b->encryption) encryption_seal_piece(b->encryption, b->group, nonce, buf_slice(&plain), &sealed);
		if (!each(arg, buf_slice(b->encryption ? &sealed.ops : &plain))) break;
	}

	buf_deinit(&plain);
	state_batch_deinit(&sealed);
	return e;
}

static bool batch_file_read(struct state_source *source, state_piece_fn *each, void *arg)
{
	struct batch_file *b = CONTAINER_OF(source, struct batch_file, source);
	struct io_file *opened = NULL;
	enum err e = b->spool ? OK : io_file_open(b->io, b->path, IO_OPEN_READ, &opened);
	if (e == OK) e = batch_file_read_pieces(b, b->spool ? b->spool : opened, each, arg);
	io_file_close(opened);
	if (e != OK) b->error = e;
	return e == OK;
}

struct state_source *batch_file_source(struct batch_file *b, struct io *io, struct encryption *c, uint64_t group)
{
	if (b->pieces.count == 0) return NULL;

	b->source = (struct state_source) { .tally = b->pieces.tally, .read = batch_file_read };
	b->io = io;
	b->encryption = c;
	b->group = group;
	if (c) encryption_reserve(c, &b->source.tally, b->nonce);
	return &b->source;
}

void batch_file_deinit(struct batch_file *b)
{
	state_pieces_deinit(&b->pieces);
	mem_free(b->path);
	*b = (struct batch_file) { 0 };
}
