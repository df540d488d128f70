/* SPDX-License-Identifier: Apache-2.0 */
/* state_lmdb — declarations shared by state_lmdb.c (the store), state_lmdb_check.c (the check of a file before it is
 * used, S10) and state_lmdb_child.c (the process in which that check runs).
 *
 *   key    group u64 big-endian | 0x00                     the log's meta of the group (group 0: head of the store)
 *          group u64 big-endian | 0x01 | the owner's key
 *   value  crc32c over key and value u32 | value           docs/reference/formats.md#state-store */
#ifndef THEBES_LOG_STATE_LMDB_H
#define THEBES_LOG_STATE_LMDB_H

#include "thebes/io_access.h"
#include "thebes/state.h"

enum { STATE_TAG_META = 0, STATE_TAG_OWNER = 1, STATE_PREFIX_BYTES = 9, STATE_CRC_BYTES = 4, STATE_HEAD_BYTES = 16 };

static inline uint32_t state_value_crc(struct slice key, struct slice value)
{
	return crc32c(crc32c(0, key.p, key.n), value.p, value.n);
}
/* Splits a stored value into checksum and value. Returns false if the checksum is wrong. */
static inline bool state_value_open(struct slice key, struct slice stored, struct slice *value, uint32_t *crc)
{
	if (key.n < STATE_PREFIX_BYTES || stored.n < STATE_CRC_BYTES) return false;
	*value = slice_from(stored, STATE_CRC_BYTES);
	*crc = le32_get(stored.p);
	return *crc == state_value_crc(key, *value);
}
/* Returns true for the key of the store's head, the only key that belongs to no group. */
static inline bool state_key_is_head(struct slice key)
{
	static const uint8_t head[STATE_PREFIX_BYTES];
	return key.n == STATE_PREFIX_BYTES && memcmp(key.p, head, sizeof head) == 0;
}

/* Translates errno and LMDB's codes. */
enum err state_lmdb_err(int rc);

/* Opens the store with a map of that size. Production uses STATE_MAP_BYTES. */
#define STATE_MAP_BYTES (1024 * GIB)
must_check enum err state_lmdb_open_sized(struct io *io, const char *path, uint64_t map_bytes, struct state **out);

/* Result of a walk through the file. The size is fixed because the child sends it through a pipe. */
struct state_walk {
	enum err result;
	struct state_head head;
	uint64_t pages, values;
	uint32_t page_bytes;
	int good_meta;          /* 0 or 1: the valid meta page */
	bool is_other_meta_bad; /* the other meta page must be replaced by a copy, else LMDB refuses the file */
	uint64_t bad_at;        /* file offset of the problem in `why` */
	char why[96];
};
/* Checks the file with a separate reader for LMDB's format that checks every length: meta pages, trees, order of
 * keys, overflow pages, list of free pages, every value's crc, the sum. It reads with pread alone, so no damage can
 * crash it. */
void state_walk_file(int fd, struct state_walk *out);
/* Does the same as state_walk_file, and appends the metas of all groups to `metas` (may be NULL):
 * u64 group | u32 bytes | meta. */
void state_walk_file_metas(int fd, struct state_walk *out, struct buf *metas);
/* Does the same as state_walk_file_metas, but accepts damaged values of owners. Appends their keys to `bad`:
 * u32 bytes | key.
 * The sum includes the stored checksums of the damaged values. If it is right, these checksums are undamaged and no
 * value is missing. */
void state_walk_file_repairable(int fd, struct state_walk *out, struct buf *metas, struct buf *bad);
/* See state_ops.repair. */
must_check enum err state_lmdb_repair(
	struct io *io, const char *path, uint64_t recorded, state_lose_fn *lose, void *arg);
/* Appends to `metas` the metas that state_lmdb_repair would leave, in the format of state_walk_file_metas.
 * ERR_CORRUPT: the file cannot be repaired. */
must_check enum err state_repair_preview(
	int fd, struct state_walk *out, struct buf *metas, state_lose_fn *lose, void *arg);
/* Checks the file without repairing it, for log_check. */
must_check enum err state_lmdb_verify(struct io *io, const char *path, state_group_fn *each, state_lose_fn *lose,
	void *arg, struct state_verdict *out);
/* Replaces the other meta page by a copy of the good one. */
must_check enum err state_walk_repair(int fd, const struct state_walk *walked);
/* Runs `work` in a child process and returns its result in `out`. Blocks. ERR_CORRUPT: the child crashed because of
 * the file's data. ERR_HELPER: the child could not be started, or ended without a result for another reason.
 * ERR_FILES: no descriptors are left. */
typedef void state_child_fn(const char *path, struct state_walk *out);
must_check enum err state_child_run(state_child_fn *work, const char *path, struct state_walk *out);
enum { STATE_CHILD_ASSERTED = 7 }; /* exit status of a child in which LMDB's assertion failed */
/* Runs state_walk_file in a child process, which then lets LMDB itself walk the file. Repairs a meta page if nothing
 * else is damaged. */
must_check enum err state_lmdb_check(struct io *io, const char *path, struct state_head *head);
/* See state_ops.inspect. */
must_check enum err state_lmdb_inspect(struct io *io, const char *path, struct state_head *head);
/* Walks the file with LMDB: values, crcs, sum. Runs in the child, which exits with STATE_CHILD_ASSERTED if an
 * assertion of LMDB fails. */
must_check enum err state_lmdb_walk(const char *path, struct state_head *head);
/* Returns the group at the start of a key. */
static inline uint64_t state_key_group(struct slice key)
{
	uint64_t group = 0;
	for (int i = 0; i < 8; i++) group = group << 8 | key.p[i];
	return group;
}

#endif
