/* SPDX-License-Identifier: Apache-2.0 */
/* identity — the ids and the journal's geometry of a store (docs/reference/formats.md#identity). They are in two
 * copies of one small file, which are written when the store is created, when a cluster uuid is adopted, when the
 * format level rises, when the journal grows or moves, and when the key changes. One undamaged copy is enough. The newer
 * undamaged copy is used, and repairs the other. */
#include <stdio.h>

#include "identity.h"
#include "journal/block.h"
#include "thebes/cipher_text.h"

enum {
	IDENTITY_MAGIC = 0x44494254, /* "TBID" */
	AT_MAGIC = 0,
	AT_LEVEL = 4,
	AT_COUNTER = 8,
	AT_SLOT_BYTES = 16,
	AT_SLOT_COUNT = 24,
	AT_FLAGS = 28,
	AT_RAFT_ID = 32,
	AT_CLUSTER = 40,
	AT_STORE = 56,
	AT_SECRET = 72,
	AT_CRC = 88,
	AT_ZERO_END = 92,
	AT_WRAPPED_KEY = IDENTITY_BYTES,
	AT_KEY_CRC = AT_WRAPPED_KEY + IDENTITY_WRAPPED_KEY_BYTES,
	AT_ROUNDS = AT_KEY_CRC + 4,
	AT_END = AT_ROUNDS + 4,
};
enum { FLAG_LEFT_LEVEL_5 = 1, FLAG_KEY_ROUNDS = 2 };
/* Bits of the level, because older versions ignore unknown flags, and refuse a higher level (S20). */
#define LEVEL_ENCRYPTED 0x10000u
#define LEVEL_JOURNAL_APART 0x20000u
static_assert(AT_ZERO_END + 4 == IDENTITY_BYTES, "docs/internals/storage.md#identity");

void identity_encode(const struct identity *i, uint8_t out[IDENTITY_BYTES])
{
	le32_put(out + AT_MAGIC, IDENTITY_MAGIC);
	le32_put(out + AT_LEVEL, i->id.format_level | (i->is_encrypted ? LEVEL_ENCRYPTED : 0) |
					 (i->has_journal_apart ? LEVEL_JOURNAL_APART : 0));
	le64_put(out + AT_COUNTER, i->counter);
	le64_put(out + AT_SLOT_BYTES, i->slot_bytes);
	le32_put(out + AT_SLOT_COUNT, i->slot_count);
	le32_put(out + AT_FLAGS, (i->has_left_level_5 ? FLAG_LEFT_LEVEL_5 : 0) | (i->key_rounds ? FLAG_KEY_ROUNDS : 0));
	le64_put(out + AT_RAFT_ID, i->id.raft_id);
	memcpy(out + AT_CLUSTER, i->id.cluster_uuid, 16);
	memcpy(out + AT_STORE, i->id.store_uuid, 16);
	memcpy(out + AT_SECRET, i->secret, 16);
	le32_put(out + AT_CRC, crc32c(0, out, AT_CRC));
	le32_put(out + AT_ZERO_END, 0);
}

enum err identity_decode(const uint8_t in[IDENTITY_BYTES], struct identity *out)
{
	if (le32_get(in + AT_MAGIC) != IDENTITY_MAGIC) return ERR_CORRUPT;
	if (le32_get(in + AT_CRC) != crc32c(0, in, AT_CRC)) return ERR_CORRUPT;
	const unsigned level = le32_get(in + AT_LEVEL) & ~(LEVEL_ENCRYPTED | LEVEL_JOURNAL_APART);
	if (level > log_format_level_max()) return ERR_FORMAT;
	*out = (struct identity) {
		.counter = le64_get(in + AT_COUNTER),
		.slot_bytes = le64_get(in + AT_SLOT_BYTES),
		.slot_count = le32_get(in + AT_SLOT_COUNT),
		.has_left_level_5 = (le32_get(in + AT_FLAGS) & FLAG_LEFT_LEVEL_5) != 0,
		.is_encrypted = (le32_get(in + AT_LEVEL) & LEVEL_ENCRYPTED) != 0,
		.has_journal_apart = (le32_get(in + AT_LEVEL) & LEVEL_JOURNAL_APART) != 0,
		.id.format_level = level,
		.id.raft_id = le64_get(in + AT_RAFT_ID),
	};
	memcpy(out->id.cluster_uuid, in + AT_CLUSTER, 16);
	memcpy(out->id.store_uuid, in + AT_STORE, 16);
	memcpy(out->secret, in + AT_SECRET, 16);
	bool is_sane = out->slot_bytes && out->slot_bytes % BLOCK_ALIGN == 0 && out->slot_count >= LOG_SLOTS_MIN &&
		       out->slot_count <= LOG_SLOTS_MAX && out->id.raft_id;
	return is_sane ? OK : ERR_CORRUPT;
}

static bool identity_file_has_rounds(const uint8_t *file) { return le32_get(file + AT_FLAGS) & FLAG_KEY_ROUNDS; }

/* The checksum before the key is left out: with it, the result would not depend on the bytes that it covers. */
static uint32_t identity_key_crc(const uint8_t *file)
{
	const uint32_t crc = crc32c(crc32c(0, file, AT_CRC), file + AT_WRAPPED_KEY, IDENTITY_WRAPPED_KEY_BYTES);
	return identity_file_has_rounds(file) ? crc32c(crc, file + AT_ROUNDS, AT_END - AT_ROUNDS) : crc;
}

void identity_file_encode(const struct identity *i, uint8_t out[IDENTITY_FILE_BYTES])
{
	memset(out, 0, IDENTITY_FILE_BYTES);
	identity_encode(i, out);
	if (!i->is_encrypted) return;
	memcpy(out + AT_WRAPPED_KEY, i->wrapped_key, sizeof i->wrapped_key);
	le32_put(out + AT_ROUNDS, i->key_rounds);
	le32_put(out + AT_KEY_CRC, identity_key_crc(out));
}

enum err identity_file_decode(struct slice in, struct identity *out)
{
	enum err e = in.n >= IDENTITY_BYTES ? identity_decode(in.p, out) : ERR_CORRUPT;
	if (e != OK || !out->is_encrypted) return e;
	if (in.n < AT_END || le32_get(in.p + AT_KEY_CRC) != identity_key_crc(in.p)) return ERR_CORRUPT;
	memcpy(out->wrapped_key, in.p + AT_WRAPPED_KEY, sizeof out->wrapped_key);
	out->key_rounds = identity_file_has_rounds(in.p) ? le32_get(in.p + AT_ROUNDS) : 0;
	return out->key_rounds <= CIPHER_ROUNDS_MAX ? OK : ERR_CORRUPT;
}

uint64_t identity_store_low(const struct identity *i) { return le64_get(i->id.store_uuid); }

static const char *identity_path(struct buf *path, const char *dir, unsigned copy)
{
	buf_clear(path);
	buf_printf(path, "%s/identity.%u", dir, copy);
	return buf_str(path);
}

static enum err identity_read(struct io *io, const char *path, struct identity *out)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	if (e != OK) return e;
	uint8_t bytes[AT_END];
	size_t got = 0;
	e = io_file_sync(f); /* S5: read from the device, not from the page cache */
	if (e == OK) e = io_file_drop_cache(f);
	if (e == OK) e = io_file_read(f, 0, bytes, sizeof bytes, &got);
	if (e == OK) e = identity_file_decode(slice_of(bytes, got), out);
	io_file_close(f);
	return e;
}

static enum err identity_write(struct io *io, const char *path, const struct identity *i)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &f);
	if (e != OK) return e;
	uint8_t *bytes = mem_alloc(IDENTITY_FILE_BYTES);
	identity_file_encode(i, bytes);
	struct slice v = slice_of(bytes, IDENTITY_FILE_BYTES);
	e = io_file_write(f, 0, &v, 1);
	if (e == OK) e = io_file_sync(f);
	mem_free(bytes);
	io_file_close(f);
	return e;
}

enum err identity_store(struct io *io, const char *dir, const struct identity *i)
{
	struct buf path = { 0 };
	enum err e = OK;
	for (unsigned copy = 0; e == OK && copy < 2; copy++) e = identity_write(io, identity_path(&path, dir, copy), i);
	buf_deinit(&path);
	return e == OK ? io_dir_sync(io, dir) : e;
}

static bool is_damage(enum err e) { return e == ERR_NOT_FOUND || e == ERR_CORRUPT || e == ERR_IO; }

enum err identity_verify_copy(struct io *io, const char *dir, unsigned copy)
{
	struct buf path = { 0 };
	struct identity found;
	enum err e = identity_read(io, identity_path(&path, dir, copy), &found);
	buf_deinit(&path);
	return is_damage(e) ? ERR_CORRUPT : e;
}

enum err identity_store_copy(struct io *io, const char *dir, unsigned copy, const struct identity *i)
{
	struct buf path = { 0 };
	enum err e = identity_write(io, identity_path(&path, dir, copy), i);
	buf_deinit(&path);
	return e == OK ? io_dir_sync(io, dir) : e;
}

enum err identity_find(struct io *io, const char *dir, struct identity *out, int *stale)
{
	struct buf path = { 0 };
	struct identity copy[2];
	enum err e[2];
	*stale = -1;
	for (unsigned i = 0; i < 2; i++) e[i] = identity_read(io, identity_path(&path, dir, i), &copy[i]);
	buf_deinit(&path);
	for (unsigned i = 0; i < 2; i++)
		if (e[i] != OK && !is_damage(e[i])) return e[i]; /* ERR_FORMAT, ERR_ACCESS, ERR_CRASHED, … */
	if (e[0] != OK && e[1] != OK)
		return e[0] == ERR_NOT_FOUND && e[1] == ERR_NOT_FOUND ? ERR_NOT_FOUND : ERR_CORRUPT;
	unsigned good = e[0] != OK || (e[1] == OK && copy[1].counter > copy[0].counter);
	*out = copy[good];
	if (e[0] == OK && e[1] == OK && copy[0].counter == copy[1].counter) return OK;
	/* One copy is damaged, or a crash came between the two writes. Only the other copy is written, never the
	 * good one. */
	*stale = !good;
	return OK;
}

enum err identity_load(struct io *io, const char *dir, struct identity *out, bool *repaired)
{
	int stale;
	enum err e = identity_find(io, dir, out, &stale);
	*repaired = stale >= 0;
	return *repaired ? identity_store_copy(io, dir, (unsigned)stale, out) : e;
}
