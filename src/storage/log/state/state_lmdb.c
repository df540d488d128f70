/* SPDX-License-Identifier: Apache-2.0 */
/* state_lmdb — the state store on LMDB: one environment file, one unnamed database, one write transaction per
 * checkpoint.
 *
 * Order of calls: state_lmdb_check (a child process checks the file) -> open -> one commit per checkpoint; get and
 * each run in jobs of the checkpoint pool. The loop also reads when it opens a group after the log's first turn: for a
 * row that a single node applies late, and for the catalogue in `cluster leave`.
 *
 * Flags: NOLOCK, because DIR/lock keeps other processes out and a mutex other threads; so there is one file
 * less that can be damaged. NOTLS, because LMDB must not keep state in a pool's thread. NORDAHEAD, because values
 * are small and far apart. Never NOSYNC or NOMETASYNC: a commit is durable when it returns. WRITEMAP only during a
 * large commit, so that at other times a stray write of this process cannot reach the file.
 *
 * The map is far larger than the file will ever be, because a full map refuses even deletes (S16). Address space is
 * cheap, and the file grows only with its content; state_space.h makes it smaller. After a transaction LMDB keeps the memory of all pages that it
 * changed, for the next transaction. So the environment is reopened after a large checkpoint. */
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <lmdb.h>
#include <pthread.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "state/state_lmdb.h"
#include "thebes/io_inode.h"

enum { MAP_BYTES_MIN = 1 << 30, REOPEN_AFTER_BYTES = 4 << 20, RESERVE_BYTES = 1 << 20 };
/* Of the blocks behind the last page, a file keeps enough for small commits, and returns the others if they are many. */
enum { TAIL_KEPT_BYTES = 2 * RESERVE_BYTES, TAIL_BYTES_MAX = 8 * RESERVE_BYTES };
/* Free space for the other files, which may grow during a mapped commit. */
enum { MAPPING_SPARE_BYTES = 64 << 20 };
enum {
	NODE_EXTRA_BYTES = 10 + STATE_PREFIX_BYTES + STATE_CRC_BYTES
}; /* a value's share of its page, beside key and value */

enum { RC_SOURCE_FAILED = -1 }; /* neither an errno nor a code of LMDB */

/* A commit that may write more goes through a writable map. Some tests set it to 0. */
#ifndef THEBES_HEAP_COMMIT_BYTES_MAX
#define THEBES_HEAP_COMMIT_BYTES_MAX (16 * MIB)
#endif

struct state_of_lmdb {
	struct state base;
	pthread_mutex_t mutex; /* of the members below; recursive, because a callback of `each` may read */
	MDB_env *env;          /* owned */
	int fd;                /* of the same file: reserves space */
	uint64_t reserved_to;  /* blocks are reserved up to this offset */
	MDB_dbi dbi;
	char *path; /* owned */
	uint64_t map_bytes;
	uint64_t file_bytes;    /* after the last commit */
	uint64_t end_bytes;     /* of the last page */
	uint64_t tree_bytes;    /* of the pages that are not free */
	uint64_t path_bytes;    /* of a leaf and the branches above it */
	struct state_head head; /* of the last commit; checkpoint 0: unknown */
	unsigned views;         /* read transactions: with NOLOCK none may be open during a write */
};

static struct state_of_lmdb *lmdb_of(struct state *s) { return CONTAINER_OF(s, struct state_of_lmdb, base); }

enum err state_lmdb_err(int rc)
{
	static const struct {
		int rc;
		enum err e;
	} rows[] = {
		{ MDB_SUCCESS, OK },
		{ MDB_NOTFOUND, ERR_NOT_FOUND },
		{ RC_SOURCE_FAILED, ERR_CANCELLED },
		{ MDB_MAP_FULL, ERR_NO_SPACE },
		{ MDB_TXN_FULL, ERR_NO_SPACE },
		{ ENOSPC, ERR_NO_SPACE },
		{ EDQUOT, ERR_NO_SPACE },
		{ EFBIG, ERR_NO_SPACE },
		{ ENOENT, ERR_NOT_FOUND },
		{ EACCES, ERR_ACCESS },
		{ EPERM, ERR_ACCESS },
		{ EROFS, ERR_ACCESS },
		{ EMFILE, ERR_FILES },
		{ ENFILE, ERR_FILES },
		{ ENOMEM, ERR_NO_MEMORY },
		{ MDB_CORRUPTED, ERR_CORRUPT },
		{ MDB_PAGE_NOTFOUND, ERR_CORRUPT },
		{ MDB_INVALID, ERR_CORRUPT },
		{ MDB_VERSION_MISMATCH, ERR_CORRUPT },
		{ MDB_INCOMPATIBLE, ERR_CORRUPT },
	};
	for (size_t i = 0; i < COUNT_OF(rows); i++)
		if (rows[i].rc == rc) return rows[i].e;
	return ERR_IO;
}

static MDB_val val_of(struct slice s) { return (MDB_val) { s.n, (void *)(uintptr_t)s.p }; }
static struct slice slice_of_val(MDB_val v) { return slice_of(v.mv_data, v.mv_size); }

/* ---- keys ---- */

static struct slice key_make(uint8_t *out, uint64_t group, uint8_t tag, struct slice key)
{
	for (int i = 0; i < 8; i++) out[i] = (uint8_t)(group >> (56 - 8 * i));
	out[8] = tag;
	if (key.n) memcpy(out + STATE_PREFIX_BYTES, key.p, key.n);
	return slice_of(out, STATE_PREFIX_BYTES + key.n);
}
enum { KEY_BYTES_MAX = STATE_PREFIX_BYTES + STATE_KEY_MAX };
static_assert(KEY_BYTES_MAX <= 511, "LMDB's largest key");

/* ---- opening ---- */

static int env_open_once(const char *path, uint64_t map_bytes, unsigned flags, MDB_env **out)
{
	int rc = mdb_env_create(out);
	if (rc) return rc;
	rc = mdb_env_set_mapsize(*out, map_bytes);
	if (rc == 0) rc = mdb_env_open(*out, path, MDB_NOSUBDIR | MDB_NOLOCK | MDB_NOTLS | flags, 0600);
	if (rc == 0) return 0;
	mdb_env_close(*out);
	*out = NULL;
	return rc;
}

/* Opens the environment, with a smaller map if the address space is limited (ulimit -v, a sanitizer). */
static int env_open(const char *path, uint64_t map_bytes, unsigned flags, MDB_env **out)
{
	flags |= MDB_NORDAHEAD;
	int rc = env_open_once(path, map_bytes, flags, out);
	while (rc == ENOMEM && map_bytes / 2 >= MAP_BYTES_MIN) {
		map_bytes /= 2;
		rc = env_open_once(path, map_bytes, flags, out);
	}
	return rc;
}

static int dbi_open(MDB_env *env, MDB_dbi *dbi)
{
	MDB_txn *txn;
	int rc = mdb_txn_begin(env, NULL, MDB_RDONLY, &txn);
	if (rc) return rc;
	rc = mdb_dbi_open(txn, NULL, 0, dbi);
	mdb_txn_abort(txn);
	return rc;
}

static uint64_t file_bytes(const struct state_of_lmdb *s)
{
	struct stat st;
	return s->fd >= 0 && fstat(s->fd, &st) == 0 ? (uint64_t)st.st_size : s->file_bytes;
}

/* Cuts the file, which does not shrink otherwise. No meta page refers to anything behind end_bytes. */
static void store_trim(struct state_of_lmdb *s, uint64_t bytes)
{
	if (ftruncate(s->fd, (off_t)bytes) == 0) s->reserved_to = u64_min(s->reserved_to, bytes);
	s->file_bytes = file_bytes(s);
}

/* Notes the sizes after a commit, and returns the reserved blocks that it did not need. */
static void store_measure(struct state_of_lmdb *s)
{
	MDB_envinfo info;
	MDB_stat stat;
	s->file_bytes = file_bytes(s);
	if (mdb_env_info(s->env, &info) != 0 || mdb_env_stat(s->env, &stat) != 0) return;
	s->end_bytes = ((uint64_t)info.me_last_pgno + 1) * stat.ms_psize;
	s->tree_bytes = (uint64_t)(stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages) * stat.ms_psize;
	s->path_bytes = ((uint64_t)stat.ms_depth + 1) * stat.ms_psize;
	if (s->file_bytes > s->end_bytes + TAIL_BYTES_MAX)
		store_trim(s, round_up(s->end_bytes, RESERVE_BYTES) + TAIL_KEPT_BYTES);
}

static enum err store_open(struct state_of_lmdb *s)
{
	if (s->fd < 0) s->fd = open(s->path, O_RDWR | O_CLOEXEC);
	if (s->fd < 0) return state_lmdb_err(errno);
	int rc = s->env ? 0 : env_open(s->path, s->map_bytes, 0, &s->env);
	if (rc == 0) rc = dbi_open(s->env, &s->dbi);
	s->file_bytes = file_bytes(s);
	if (rc == 0) store_measure(s);
	return state_lmdb_err(rc);
}

/* Opens the environment again if an earlier commit closed it and could not reopen it. ERR_CORRUPT: the file has been
 * truncated, and access to its mapped pages would raise SIGBUS. */
static enum err store_ensure(struct state_of_lmdb *s)
{
	if (s->fd >= 0 && file_bytes(s) < s->file_bytes) return ERR_CORRUPT;
	return s->env ? OK : store_open(s);
}

static int head_put(MDB_txn *txn, MDB_dbi dbi, const struct state_head *head)
{
	uint8_t key[KEY_BYTES_MAX], stored[STATE_CRC_BYTES + STATE_HEAD_BYTES];
	struct slice k = key_make(key, 0, STATE_TAG_META, SLICE_NULL);
	le64_put(stored + STATE_CRC_BYTES, head->checkpoint);
	le64_put(stored + STATE_CRC_BYTES + 8, head->sum);
	le32_put(stored, state_value_crc(k, slice_of(stored + STATE_CRC_BYTES, STATE_HEAD_BYTES)));
	MDB_val mk = val_of(k), mv = { sizeof stored, stored };
	return mdb_put(txn, dbi, &mk, &mv, 0);
}

static int head_first_commit(MDB_env *env)
{
	MDB_txn *txn;
	MDB_dbi dbi;
	int rc = mdb_txn_begin(env, NULL, 0, &txn);
	if (rc) return rc;
	rc = mdb_dbi_open(txn, NULL, 0, &dbi);
	if (rc == 0) rc = head_put(txn, dbi, &(struct state_head) { 0 });
	if (rc == 0) return mdb_txn_commit(txn);
	mdb_txn_abort(txn);
	return rc;
}

static void path_of_dir(const char *path, struct buf *out)
{
	const char *slash = strrchr(path, '/');
	buf_clear(out);
	if (slash)
		buf_append(out, path, (size_t)(slash - path) + (slash == path));
	else
		buf_append_byte(out, '.');
}

static enum err path_rename_durably(struct io *io, const char *from, const char *to)
{
	struct buf dir = { 0 };
	path_of_dir(to, &dir);
	enum err e = io_path_rename(io, from, to);
	if (e == OK) e = io_dir_sync(io, buf_str(&dir));
	buf_deinit(&dir);
	return e;
}

static bool path_exists(struct io *io, const char *path)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	io_file_close(f);
	return e != ERR_NOT_FOUND;
}

/* Creates an empty file, which LMDB treats as a new store. Allocating a block once makes btrfs overwrite the file in
 * place. */
static enum err file_create(struct io *io, const char *path)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &f);
	if (e == OK) e = io_file_allocate(f, 0, 4096);
	if (e == OK) e = io_file_truncate(f, 0);
	io_file_close(f);
	return e;
}

/* Creates a store under another name and renames it when it is complete, with checkpoint 0 committed. A crash leaves
 * either no store or a complete one. *env stays open, also after an error: LMDB allocates 2 MiB of zeros for each
 * environment, which cost no memory unless the allocator has used them before. */
static enum err store_create(struct io *io, const char *path, uint64_t map_bytes, MDB_env **env)
{
	struct buf path_new = { 0 };
	buf_printf(&path_new, "%s.new", path);
	enum err e = io_path_unlink(io, buf_str(&path_new));
	if (e == OK || e == ERR_NOT_FOUND) e = file_create(io, buf_str(&path_new));
	if (e == OK) e = state_lmdb_err(env_open(buf_str(&path_new), map_bytes, 0, env));
	if (e == OK) e = state_lmdb_err(head_first_commit(*env));
	if (e == OK) e = path_rename_durably(io, buf_str(&path_new), path);
	buf_deinit(&path_new);
	return e;
}

static void lmdb_close(struct state *state)
{
	struct state_of_lmdb *s = lmdb_of(state);
	ASSERT(s->views == 0);
	pthread_mutex_destroy(&s->mutex);
	if (s->env) mdb_env_close(s->env);
	if (s->fd >= 0) (void)close(s->fd);
	mem_free(s->path);
	mem_free(s);
}

enum err state_lmdb_open_sized(struct io *io, const char *path, uint64_t map_bytes, struct state **out)
{
	*out = NULL;
	struct state_of_lmdb *s = NEW(struct state_of_lmdb);
	s->base.ops = &state_lmdb;
	s->mutex = (pthread_mutex_t)PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;
	s->fd = -1;
	s->path = mem_strdup(path);
	s->map_bytes = map_bytes;
	enum err e = path_exists(io, path) ? OK : store_create(io, path, map_bytes, &s->env);
	if (e == OK) e = store_open(s);
	if (e == OK)
		*out = &s->base;
	else
		lmdb_close(&s->base);
	return e;
}

static enum err lmdb_open(struct io *io, const char *path, struct state **out)
{
	return state_lmdb_open_sized(io, path, STATE_MAP_BYTES, out);
}

/* Only the worker knows `b`, so its mutex is not needed. */
static void lmdb_exchange(struct state *a, struct state *b)
{
	enum { FILE_AT = offsetof(struct state_of_lmdb, env), FILE_BYTES = sizeof(struct state_of_lmdb) - FILE_AT };
	struct state_of_lmdb *x = lmdb_of(a), *y = lmdb_of(b);
	uint8_t was[FILE_BYTES];
	pthread_mutex_lock(&x->mutex);
	ASSERT(a->ops == b->ops && x->views == 0 && y->views == 0);
	memcpy(was, (uint8_t *)x + FILE_AT, FILE_BYTES);
	memcpy((uint8_t *)x + FILE_AT, (uint8_t *)y + FILE_AT, FILE_BYTES);
	memcpy((uint8_t *)y + FILE_AT, was, FILE_BYTES);
	pthread_mutex_unlock(&x->mutex);
}

static enum err lmdb_set_aside(struct io *io, const char *path)
{
	struct buf to = { 0 };
	for (unsigned n = 1;; n++) {
		buf_clear(&to);
		buf_printf(&to, "%s.damaged-%u", path, n);
		if (!path_exists(io, buf_str(&to))) break;
	}
	enum err e = path_rename_durably(io, path, buf_str(&to));
	buf_deinit(&to);
	return e;
}

static enum err lmdb_remove(struct io *io, const char *path)
{
	struct buf dir = { 0 };
	path_of_dir(path, &dir);
	enum err e = io_path_unlink(io, path);
	if (e == OK) e = io_dir_sync(io, buf_str(&dir));
	buf_deinit(&dir);
	return e == ERR_NOT_FOUND ? OK : e;
}

static enum err lmdb_probe(struct io *io, const char *path)
{
	struct io_inode unused;
	return io_path_inode(io, path, &unused);
}

/* ---- committing ---- */

struct commit {
	MDB_txn *txn;
	MDB_dbi dbi;
	/* Freed with the transaction. Most keys of a batch are in order, and a cursor searches its own page first. */
	MDB_cursor *cursor;
	uint64_t sum, bytes;
};

/* Moves the cursor to the key, and subtracts the checksum of its value from the sum. MDB_NOTFOUND: it has no value. */
static int commit_forget(struct commit *c, MDB_val *key)
{
	MDB_val old;
	int rc = mdb_cursor_get(c->cursor, key, &old, MDB_SET);
	if (rc == 0 && old.mv_size < STATE_CRC_BYTES) return MDB_CORRUPTED;
	if (rc == 0) c->sum -= le32_get(old.mv_data);
	return rc;
}

static int commit_put(struct commit *c, struct slice key, struct slice value)
{
	uint32_t crc = state_value_crc(key, value);
	MDB_val k = val_of(key), v = { STATE_CRC_BYTES + value.n, NULL };
	int rc = commit_forget(c, &k);
	if (rc == 0 || rc == MDB_NOTFOUND) rc = mdb_cursor_put(c->cursor, &k, &v, MDB_RESERVE);
	if (rc) return rc;
	le32_put(v.mv_data, crc);
	if (value.n) memcpy((uint8_t *)v.mv_data + STATE_CRC_BYTES, value.p, value.n);
	c->sum += crc;
	c->bytes += key.n + v.mv_size;
	return 0;
}

static int commit_del(struct commit *c, struct slice key)
{
	MDB_val k = val_of(key);
	int rc = commit_forget(c, &k);
	if (rc == 0) rc = mdb_cursor_del(c->cursor, 0);
	c->bytes += key.n;
	return rc == MDB_NOTFOUND ? 0 : rc;
}

/* Deletes all values of the group. */
static int commit_drop(struct commit *c, uint64_t group)
{
	uint8_t from[KEY_BYTES_MAX];
	MDB_cursor *cursor;
	MDB_val k = val_of(key_make(from, group, STATE_TAG_META, SLICE_NULL)), v;
	int rc = mdb_cursor_open(c->txn, c->dbi, &cursor);
	if (rc) return rc;
	rc = mdb_cursor_get(cursor, &k, &v, MDB_SET_RANGE);
	while (rc == 0 && k.mv_size >= STATE_PREFIX_BYTES && state_key_group(slice_of_val(k)) == group) {
		if (v.mv_size < STATE_CRC_BYTES)
			rc = MDB_CORRUPTED;
		else
			c->sum -= le32_get(v.mv_data);
		c->bytes += k.mv_size;
		if (rc == 0) rc = mdb_cursor_del(cursor, 0);
		/* After a delete MDB_NEXT returns the key that took the place of the deleted one. */
		if (rc == 0) rc = mdb_cursor_get(cursor, &k, &v, MDB_NEXT);
	}
	mdb_cursor_close(cursor);
	return rc == MDB_NOTFOUND ? 0 : rc;
}

struct commit_group {
	struct commit *commit;
	uint64_t group;
	int rc;
};

static bool commit_piece(void *arg, struct slice in)
{
	struct commit_group *g = arg;
	uint8_t buffer[KEY_BYTES_MAX];
	struct slice key, value;
	bool put;
	enum err e = OK;
	while (g->rc == 0 && (e = state_batch_next(&in, &put, &key, &value)) == OK) {
		struct slice k = key_make(buffer, g->group, STATE_TAG_OWNER, key);
		g->rc = put ? commit_put(g->commit, k, value) : commit_del(g->commit, k);
	}
	/* Batches are made by state_batch_put, or were checked when received from a peer. */
	ASSERT(e == OK || e == ERR_EOF);
	return g->rc == 0;
}

static int commit_change(struct commit *c, const struct state_change *change)
{
	uint8_t buffer[KEY_BYTES_MAX];
	ASSERT(change->group > 0);
	struct commit_group g = { c, change->group, change->drop ? commit_drop(c, change->group) : 0 };
	if (g.rc == 0 && change->source && !change->source->read(change->source, commit_piece, &g))
		return RC_SOURCE_FAILED;

	int rc = commit_piece(&g, change->batch) ? 0 : g.rc;
	if (rc == 0 && change->meta.p)
		rc = commit_put(c, key_make(buffer, change->group, STATE_TAG_META, SLICE_NULL), change->meta);
	return rc;
}

static int head_get(MDB_txn *txn, MDB_dbi dbi, struct state_head *head)
{
	uint8_t buffer[KEY_BYTES_MAX];
	struct slice key = key_make(buffer, 0, STATE_TAG_META, SLICE_NULL), value;
	uint32_t crc;
	MDB_val k = val_of(key), v;
	int rc = mdb_get(txn, dbi, &k, &v);
	if (rc) return rc == MDB_NOTFOUND ? MDB_CORRUPTED : rc;
	if (!state_value_open(key, slice_of_val(v), &value, &crc) || value.n != STATE_HEAD_BYTES) return MDB_CORRUPTED;
	*head = (struct state_head) { le64_get(value.p), le64_get(value.p + 8) };
	return 0;
}

/* Runs the write transaction. It commits all changes or none. */
static int commit_run(struct state_of_lmdb *s, const struct state_change *changes, unsigned count,
	struct state_head *head, uint64_t *bytes)
{
	struct commit c = { .dbi = s->dbi };
	struct state_head before = { 0 };
	int rc = mdb_txn_begin(s->env, NULL, 0, &c.txn);
	if (rc) return rc;
	rc = mdb_cursor_open(c.txn, c.dbi, &c.cursor);
	if (rc == 0) rc = head_get(c.txn, c.dbi, &before);
	/* LMDB silently returns to the previous commit if the newer meta page is damaged. */
	bool is_last = before.checkpoint == s->head.checkpoint && before.sum == s->head.sum;
	if (rc == 0 && s->head.checkpoint && !is_last) rc = MDB_CORRUPTED;
	c.sum = before.sum;
	for (unsigned i = 0; rc == 0 && i < count; i++) rc = commit_change(&c, &changes[i]);
	struct state_head after = { head->checkpoint, c.sum };
	if (rc == 0) rc = head_put(c.txn, c.dbi, &after);
	if (rc) {
		mdb_txn_abort(c.txn);
		return rc;
	}
	if ((rc = mdb_txn_commit(c.txn)) == 0) {
		s->head = after;
		store_measure(s);
		head->sum = after.sum;
	}
	*bytes = c.bytes;
	return rc;
}

/* Returns the bytes of the new pages that a commit may need. `appends`: all its keys lie behind the last one, as in
 * state_fill, whose commits have checkpoint 0. Each change may copy a leaf and the branches above it, but no
 * more pages than the tree has. New values may fill their pages by half. The list of free pages has 8 bytes for each. */
static uint64_t commit_bytes_max(
	const struct state_of_lmdb *s, const struct state_change *changes, unsigned count, bool appends)
{
	uint64_t bytes = 0, rows = 1;
	for (unsigned i = 0; i < count; i++) {
		struct state_tally t = changes[i].source ? changes[i].source->tally : (struct state_tally) { 0 };
		(void)state_tally_add(&t, changes[i].batch, SIZE_MAX);
		bytes += changes[i].meta.n + t.put_bytes + (t.put_count + 1) * NODE_EXTRA_BYTES;
		rows += t.count + 2;
	}
	return 2 * bytes + u64_min((appends ? 2 : rows) * s->path_bytes, s->tree_bytes) + s->tree_bytes / 256;
}

/* Reserves blocks behind the last page, because LMDB cannot report a full disk: it returns EIO for a short write, and an EIO
 * ends the process (S17). LMDB accepts a file that is longer than its content. */
static enum err commit_reserve(struct state_of_lmdb *s, uint64_t bytes)
{
	const uint64_t end = s->end_bytes, to = round_up(end + bytes, RESERVE_BYTES) + RESERVE_BYTES;
	int rc;
	if (to <= s->reserved_to) return OK;
	while ((rc = fallocate(s->fd, 0, (off_t)end, (off_t)(to - end))) != 0 && errno == EINTR) {}
	if (rc && errno != EOPNOTSUPP && errno != ENOSYS) {
		const enum err e = state_lmdb_err(errno);
		store_trim(s, s->file_bytes); /* ext4 and XFS keep the blocks that they found: all of the disk */
		return e;
	}
	s->reserved_to = to;
	return OK;
}

/* Returns true if the disk has less space than a transaction may need. Reserved blocks are no guarantee on file
 * systems that copy on write. */
static bool disk_is_full(const struct state_of_lmdb *s, uint64_t bytes)
{
	struct statvfs vfs;
	return fstatvfs(s->fd, &vfs) == 0 && (uint64_t)vfs.f_bavail * vfs.f_frsize < 2 * bytes + RESERVE_BYTES;
}

static void env_close(struct state_of_lmdb *s)
{
	if (s->env) mdb_env_close(s->env);
	s->env = NULL;
}

/* Does not change the result of a commit. If it fails, the next call tries again and returns the error. */
static void env_reopen(struct state_of_lmdb *s)
{
	env_close(s);
	if (store_open(s) != OK) env_close(s);
}

/* LMDB holds a copy of each changed page on the heap until the commit. */
static enum err commit_on_heap(
	struct state_of_lmdb *s, const struct state_change *changes, unsigned count, struct state_head *head)
{
	uint64_t bytes = 0;
	int rc = commit_run(s, changes, count, head, &bytes);

	/* LMDB reports a short write as an I/O error. The transaction had no effect, and the next one writes all of
	 * its pages again. */
	bool is_cut = rc == EIO && disk_is_full(s, bytes);
	if (is_cut) rc = ENOSPC;

	if (bytes >= REOPEN_AFTER_BYTES || rc == MDB_PANIC || is_cut) env_reopen(s);
	return state_lmdb_err(rc);
}

/* Returns true if `bytes` can be written through a map of `map_bytes` without meeting a full disk, which would raise
 * SIGBUS. Only ext4 and tmpfs are known to overwrite allocated blocks in place. Elsewhere a block may be shared with a
 * reflink copy or a snapshot, and a write to one page copies megabytes around it, so the whole file may be copied. */
static bool mapping_is_safe(const struct state_of_lmdb *s, uint64_t map_bytes, uint64_t bytes)
{
	struct statfs fs;
	if (fstatfs(s->fd, &fs) != 0) return false;

	/* A file that was copied or restored may have holes. */
	const bool writes_in_place = fs.f_type == EXT4_SUPER_MAGIC || fs.f_type == TMPFS_MAGIC;
	if (writes_in_place && fallocate(s->fd, 0, 0, (off_t)map_bytes) == 0) return true;
	if ((uint64_t)fs.f_bavail * (uint64_t)fs.f_frsize < map_bytes + bytes + MAPPING_SPARE_BYTES) return false;

	/* XFS can copy the shared blocks beforehand, so that other writers cannot take their space. */
	return fs.f_type != XFS_SUPER_MAGIC || fallocate(s->fd, FALLOC_FL_UNSHARE_RANGE, 0, (off_t)map_bytes) == 0;
}

/* Changes the pages in the page cache, which the kernel can write and evict under memory pressure. The map ends with
 * the reserved space, and has read-ahead because most of the file is touched. Returns ERR_AGAIN, with the store
 * unchanged, if the commit has to use the heap. */
static enum err commit_mapped(struct state_of_lmdb *s, const struct state_change *changes, unsigned count,
	struct state_head *head, uint64_t bytes_max)
{
	const uint64_t map_bytes = u64_max(file_bytes(s), s->reserved_to); /* LMDB gives the file this length */
	if (map_bytes > s->map_bytes || !mapping_is_safe(s, map_bytes, bytes_max)) return ERR_AGAIN;

	uint64_t bytes = 0;
	env_close(s);
	const bool is_mapped =
		env_open_once(s->path, map_bytes, MDB_WRITEMAP, &s->env) == 0 && dbi_open(s->env, &s->dbi) == 0;
	const int rc = is_mapped ? commit_run(s, changes, count, head, &bytes) : MDB_MAP_FULL;
	env_reopen(s);

	if (rc == MDB_MAP_FULL) return ERR_AGAIN;
	/* The only system call of LMDB in the transaction is msync. If that fails, the page cache may show a commit that the
	 * disk lacks (S17). */
	return rc > 0 && rc != ENOMEM ? ERR_IO : state_lmdb_err(rc);
}

static enum err store_commit(
	struct state_of_lmdb *s, const struct state_change *changes, unsigned count, struct state_head *head)
{
	ASSERT(s->views == 0);
	enum err e = store_ensure(s);
	if (e != OK) return e;

	const uint64_t bytes_max = commit_bytes_max(s, changes, count, head->checkpoint == 0);
	if ((e = commit_reserve(s, bytes_max)) != OK) return e;

	if (bytes_max > THEBES_HEAP_COMMIT_BYTES_MAX) {
		if ((e = commit_mapped(s, changes, count, head, bytes_max)) != ERR_AGAIN) return e;
		/* Reopening may have returned the reserved space. */
		if ((e = store_ensure(s)) != OK || (e = commit_reserve(s, bytes_max)) != OK) return e;
	}
	return commit_on_heap(s, changes, count, head);
}

static enum err lmdb_commit(
	struct state *state, const struct state_change *changes, unsigned count, struct state_head *head)
{
	struct state_of_lmdb *s = lmdb_of(state);
	pthread_mutex_lock(&s->mutex);
	enum err e = store_commit(s, changes, count, head);
	pthread_mutex_unlock(&s->mutex);
	return e;
}

static struct state_size lmdb_size(struct state *state)
{
	const struct state_of_lmdb *s = lmdb_of(state);
	return (struct state_size) { s->file_bytes, round_up(s->tree_bytes, RESERVE_BYTES) + TAIL_KEPT_BYTES };
}

/* ---- reading ---- */

/* Loads the memory of later keys. LMDB fills a page from its end, and the processor does not predict that order. */
static void node_prefetch_next(MDB_val key)
{
	enum { PAGE_BYTES = 4096, LINE_BYTES = 64 };
	uintptr_t ahead = (uintptr_t)key.mv_data + PAGE_BYTES;
	__builtin_prefetch((const void *)ahead);
	__builtin_prefetch((const void *)(ahead + LINE_BYTES));
}

/* A read transaction with a cursor. */
struct view {
	struct state_of_lmdb *s;
	MDB_txn *txn;
	MDB_cursor *cursor;
};

static enum err view_begin(struct view *v, struct state *state)
{
	*v = (struct view) { .s = lmdb_of(state) };
	pthread_mutex_lock(&v->s->mutex);
	v->s->views++;
	enum err e = store_ensure(v->s);
	if (e == OK) e = state_lmdb_err(mdb_txn_begin(v->s->env, NULL, MDB_RDONLY, &v->txn));
	if (e == OK) e = state_lmdb_err(mdb_cursor_open(v->txn, v->s->dbi, &v->cursor));
	return e;
}

static void view_end(struct view *v)
{
	if (v->cursor) mdb_cursor_close(v->cursor);
	if (v->txn) mdb_txn_abort(v->txn);
	v->s->views--;
	pthread_mutex_unlock(&v->s->mutex);
}

/* Moves the cursor and returns the key and the checked value. Returns ERR_NOT_FOUND at the end. */
static enum err view_move(struct view *v, struct slice *key, struct slice *value, MDB_cursor_op op)
{
	MDB_val k = val_of(*key), stored;
	uint32_t crc;
	int rc = mdb_cursor_get(v->cursor, &k, &stored, op);
	if (rc) return state_lmdb_err(rc);
	*key = slice_of_val(k);
	node_prefetch_next(k);
	return state_value_open(*key, slice_of_val(stored), value, &crc) ? OK : ERR_CORRUPT;
}

static enum err lmdb_head(struct state *state, struct state_head *head)
{
	struct view v;
	enum err e = view_begin(&v, state);
	if (e == OK) e = state_lmdb_err(head_get(v.txn, v.s->dbi, head));
	view_end(&v);
	return e;
}

static enum err lmdb_groups(struct state *state, state_group_fn *each, void *arg)
{
	struct view v;
	uint8_t buffer[KEY_BYTES_MAX];
	enum err e = view_begin(&v, state);
	for (uint64_t group = 1; e == OK;) {
		struct slice key = key_make(buffer, group, STATE_TAG_META, SLICE_NULL), value = SLICE_NULL;
		e = view_move(&v, &key, &value, MDB_SET_RANGE);
		if (e != OK) break;
		group = state_key_group(key);
		bool is_meta = key.n == STATE_PREFIX_BYTES && key.p[8] == STATE_TAG_META;
		if (!each(arg, group, is_meta ? value : SLICE_NULL) || group == UINT64_MAX) break;
		group++;
	}
	view_end(&v);
	return e == ERR_NOT_FOUND ? OK : e;
}

static enum err lmdb_each(
	struct state *state, uint64_t group, struct slice prefix, struct slice from, state_each_fn *each, void *arg)
{
	struct view v;
	uint8_t buffer[KEY_BYTES_MAX], prefix_buffer[KEY_BYTES_MAX];
	ASSERT(group > 0 && prefix.n <= STATE_KEY_MAX && from.n <= STATE_KEY_MAX);
	struct slice start = slice_cmp(from, prefix) > 0 ? from : prefix, value = SLICE_NULL;
	struct slice whole = key_make(prefix_buffer, group, STATE_TAG_OWNER, prefix);
	struct slice key = key_make(buffer, group, STATE_TAG_OWNER, start);
	enum err e = view_begin(&v, state);
	if (e == OK) e = view_move(&v, &key, &value, MDB_SET_RANGE);
	while (e == OK && slice_has_prefix(key, whole) && each(arg, slice_from(key, STATE_PREFIX_BYTES), value))
		e = view_move(&v, &key, &value, MDB_NEXT);
	view_end(&v);
	return e == ERR_NOT_FOUND ? OK : e;
}

static enum err lmdb_get(struct state *state, uint64_t group, struct slice key, struct buf *value)
{
	struct view v;
	uint8_t buffer[KEY_BYTES_MAX];
	ASSERT(group > 0 && key.n <= STATE_KEY_MAX);
	struct slice k = key_make(buffer, group, STATE_TAG_OWNER, key), found = SLICE_NULL;
	enum err e = view_begin(&v, state);
	if (e == OK) e = view_move(&v, &k, &found, MDB_SET);
	if (e == OK) {
		buf_clear(value);
		if (found.n) buf_append_slice(value, found);
	}
	view_end(&v);
	return e;
}

/* ---- LMDB's own view of a file, for the child of the check ---- */

static int walk_values(MDB_txn *txn, MDB_dbi dbi, uint64_t *sum)
{
	MDB_cursor *cursor;
	MDB_val k, stored;
	int rc = mdb_cursor_open(txn, dbi, &cursor);
	if (rc) return rc;
	for (rc = mdb_cursor_get(cursor, &k, &stored, MDB_FIRST); rc == 0;
		rc = mdb_cursor_get(cursor, &k, &stored, MDB_NEXT)) {
		struct slice value;
		uint32_t crc;
		node_prefetch_next(k);
		if (!state_value_open(slice_of_val(k), slice_of_val(stored), &value, &crc)) break;
		if (!state_key_is_head(slice_of_val(k))) *sum += crc;
	}
	mdb_cursor_close(cursor);
	return rc == MDB_NOTFOUND ? 0 : rc ? rc : MDB_CORRUPTED;
}

static void walk_asserted(MDB_env *env, const char *what)
{
	(void)env;
	(void)what;
	_exit(STATE_CHILD_ASSERTED);
}

enum err state_lmdb_walk(const char *path, struct state_head *head)
{
	MDB_env *env = NULL;
	MDB_txn *txn = NULL;
	MDB_dbi dbi = 0;
	uint64_t sum = 0;
	int rc = env_open(path, STATE_MAP_BYTES, MDB_RDONLY, &env);
	if (rc == 0) rc = mdb_env_set_assert(env, walk_asserted);
	if (rc == 0) rc = mdb_txn_begin(env, NULL, MDB_RDONLY, &txn);
	if (rc == 0) rc = mdb_dbi_open(txn, NULL, 0, &dbi);
	if (rc == 0) rc = head_get(txn, dbi, head);
	if (rc == 0) rc = walk_values(txn, dbi, &sum);
	if (rc == 0 && sum != head->sum) rc = MDB_CORRUPTED;
	if (txn) mdb_txn_abort(txn);
	if (env) mdb_env_close(env);
	/* LMDB's own codes are negative. Without writes, only the file's content can cause them. */
	return rc < 0 ? ERR_CORRUPT : state_lmdb_err(rc);
}

const struct state_ops state_lmdb = {
	.check = state_lmdb_check,
	.inspect = state_lmdb_inspect,
	.verify = state_lmdb_verify,
	.repair = state_lmdb_repair,
	.open = lmdb_open,
	.close = lmdb_close,
	.exchange = lmdb_exchange,
	.set_aside = lmdb_set_aside,
	.remove = lmdb_remove,
	.probe = lmdb_probe,
	.commit = lmdb_commit,
	.head = lmdb_head,
	.size = lmdb_size,
	.groups = lmdb_groups,
	.each = lmdb_each,
	.get = lmdb_get,
};
