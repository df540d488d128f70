/* SPDX-License-Identifier: Apache-2.0 */
/* A library that is preloaded into a server, so that a test can remove unsynced data, as a power cut does.
 *
 *   POWERCUT_DIR  the server's store        POWERCUT_LOG  where to keep the undo log        POWERCUT_SHADOW  where unlinked files are kept
 *
 * Before every write below POWERCUT_DIR the old bytes are written to the undo log. Before every unlink or replacing rename the file gets a second
 * name in POWERCUT_SHADOW. After every sync a record lists the earlier records that it covers. Then the server may be killed at any moment
 * with kill -9. powercut.py reads the log and restores old bytes and names that no sync covers. The log is written with plain writes, so it
 * remains after the process has ended, and the next process continues it: data that the first one left in the page cache is still unsynced
 * for the second.
 *
 * A name is safe once its directory has been synced; bytes and length are safe once their file has been; syncfs does both for a whole
 * device. A record is in the log before its operation starts; a sync covers the records whose operations had ended when it began.
 * unknown.c and powercut_calls.py detect the calls that are not modelled here.
 *
 *   POWERCUT_IGNORE_SYNC    no sync covers anything
 *   POWERCUT_IGNORE_SYNCFS  syncfs covers nothing
 *   POWERCUT_SYNC_US        each sync of a file begins so many microseconds late
 *   POWERCUT_FILE_SYSTEM    the f_type that statfs returns, in hex
 *   POWERCUT_KILL           "before" or "after", then "syncfs", "msync" or "msync of a part": the process kills itself
 *                           there */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/falloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include "powercut.h"

/* powercut.py uses these numbers. */
enum kind {
	KIND_WRITE = 1, /* bytes of `path` at offset: `data` are the old ones */
	KIND_TRUNCATE,  /* the same, and the length becomes `offset` */
	KIND_SYNC, /* everything of this inode before log position `upto`, except the operations in `data`, which had not ended */
	KIND_SYNC_ONE, /* of this inode, the records of operation `op` */
	KIND_SYNC_DIR, /* every name in directory `path` before `upto`, as KIND_SYNC */
	KIND_CREATE,   /* `path` */
	KIND_UNLINK,   /* `path`; shadow/<inode> keeps the file */
	KIND_RENAME,   /* `path` becomes `to`; shadow/<inode> keeps the replaced file, if there was one */
	KIND_MKDIR,
	KIND_RMDIR,
	KIND_VOID,       /* the operation of the record at log position `upto` failed */
	KIND_SYNC_FS,    /* all bytes and names on the device of `path` before `upto`, as KIND_SYNC */
	KIND_SYNC_RANGE, /* the present bytes of this inode at `offset`, and its length */
};

/* The log's records: this, the path, a second path, the old bytes. All-zero old bytes are left out. */
struct record {
	uint32_t magic, kind;
	uint64_t ino, offset, length, old_size, upto;
	uint32_t path_n, to_n, data_n, op; /* op: the records of one operation have the same, never 0 */
};
#define MAGIC 0x43575031u

enum { INFLIGHT_MAX = 256, PIECE = 1 << 20, MAPPINGS_MAX = 4, MAPPING_OPS_MAX = 8 };

/* A writable, shared mapping of a file of the store. */
struct mapping {
	char *start; /* NULL: unused */
	size_t n;
	uint64_t offset;
	int fd;                          /* owned */
	unsigned slots[MAPPING_OPS_MAX]; /* of its operations, which end only with it */
	unsigned slot_count;
};

/* A preloaded library receives no context, so this variable contains the whole state. */
static struct {
	pthread_once_t once;
	pthread_mutex_t lock;
	char dir[PATH_MAX], shadow[PATH_MAX];
	size_t dir_n;
	int log;                         /* -1: not configured, everything passes through */
	uint32_t inflight[INFLIGHT_MAX]; /* operations that have not ended; 0: free */
	uint32_t op_last;
	struct mapping mappings[MAPPINGS_MAX];
} g = { .once = PTHREAD_ONCE_INIT, .lock = PTHREAD_MUTEX_INITIALIZER, .log = -1 };

NEXT(int, open, (const char *, int, ...))
NEXT(int, openat, (int, const char *, int, ...))
NEXT(int, close_range, (unsigned, unsigned, int))
NEXT(ssize_t, write, (int, const void *, size_t))
NEXT(ssize_t, writev, (int, const struct iovec *, int))
NEXT(ssize_t, pwrite, (int, const void *, size_t, off_t))
NEXT(ssize_t, pwritev, (int, const struct iovec *, int, off_t))
NEXT(ssize_t, pwritev2, (int, const struct iovec *, int, off_t, int))
NEXT(int, fsync, (int))
NEXT(int, fdatasync, (int))
NEXT(int, syncfs, (int))
NEXT(void *, mmap, (void *, size_t, int, int, int, off_t))
NEXT(int, msync, (void *, size_t, int))
NEXT(int, munmap, (void *, size_t))
NEXT(int, statfs, (const char *, struct statfs *))
NEXT(int, ftruncate, (int, off_t))
NEXT(int, fallocate, (int, int, off_t, off_t))
NEXT(int, mkdirat, (int, const char *, mode_t))
NEXT(int, unlinkat, (int, const char *, int))
NEXT(int, renameat, (int, const char *, int, const char *))

void stop(const char *format, ...)
{
	char reason[2 * PATH_MAX], path[PATH_MAX];
	va_list args;
	va_start(args, format);
	vsnprintf(reason, sizeof reason, format, args);
	va_end(args);
	fprintf(stderr, "powercut: %s\n", reason);
	snprintf(path, sizeof path, "%s.stopped", getenv("POWERCUT_LOG"));
	int fd = next_open()(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	if (fd >= 0) next_write()(fd, reason, strlen(reason));
	abort();
}

static void start(void)
{
	const char *dir = getenv("POWERCUT_DIR"), *log = getenv("POWERCUT_LOG"), *shadow = getenv("POWERCUT_SHADOW");
	if (!dir || !log || !shadow) return;
	if (!realpath(dir, g.dir) || !realpath(shadow, g.shadow)) stop("%s and %s must exist", dir, shadow);
	g.dir_n = strlen(g.dir);
	g.log = next_open()(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	if (g.log < 0) stop("%s: %s", log, strerror(errno));
	/* A record is longer than 1, so no operation of a process before had this number or a later one. */
	g.op_last = (uint32_t)lseek(g.log, 0, SEEK_END);
	/* Far above the descriptors that the server uses. */
	int high = fcntl(g.log, F_DUPFD_CLOEXEC, 500);
	if (high >= 0) {
		close(g.log);
		g.log = high;
	}
}

bool active(void)
{
	pthread_once(&g.once, start);
	return g.log >= 0;
}

/* ---- the log ---- */

/* Marks the thread's next change or sync of the store as modelled, for powercut_calls.py, which reads the output of strace. */
static void log_announce(void) { (void)lseek(g.log, 0, SEEK_CUR); }

/* Appends one record and returns its position. The lock is held. */
static uint64_t log_append(struct record *r, const char *path, const char *to, const void *data)
{
	r->magic = MAGIC;
	r->path_n = path ? (uint32_t)strlen(path) : 0;
	r->to_n = to ? (uint32_t)strlen(to) : 0;
	struct iovec v[4] = { { r, sizeof *r }, { (void *)(uintptr_t)path, r->path_n },
		{ (void *)(uintptr_t)to, r->to_n }, { (void *)(uintptr_t)data, r->data_n } };
	off_t at = lseek(g.log, 0, SEEK_END);
	ssize_t want = (ssize_t)(sizeof *r + r->path_n + r->to_n + r->data_n);
	if (at < 0 || next_writev()(g.log, v, 4) != want) stop("the undo log: %s", strerror(errno));
	return (uint64_t)at;
}

/* Logs an operation that is about to start; the result, its slot, is for op_end. */
static unsigned op_begin(struct record *r, const char *path, const char *to, const void *data, uint64_t *position)
{
	pthread_mutex_lock(&g.lock);
	if (++g.op_last == 0) g.op_last = 1;
	r->op = g.op_last;
	uint64_t at = log_append(r, path, to, data);
	unsigned slot = 0;
	while (slot < INFLIGHT_MAX && g.inflight[slot]) slot++;
	if (slot == INFLIGHT_MAX) stop("more than %d operations at once", INFLIGHT_MAX);
	g.inflight[slot] = r->op;
	pthread_mutex_unlock(&g.lock);
	if (position) *position = at;
	log_announce();
	return slot;
}

static void op_end(unsigned slot)
{
	pthread_mutex_lock(&g.lock);
	g.inflight[slot] = 0;
	pthread_mutex_unlock(&g.lock);
}

/* The records that a sync starting now covers: those below this position, except the operations in `open`, which have not ended. */
static uint64_t covered_now(uint32_t open[INFLIGHT_MAX], uint32_t *count)
{
	*count = 0;
	pthread_mutex_lock(&g.lock);
	uint64_t upto = (uint64_t)lseek(g.log, 0, SEEK_END);
	for (unsigned i = 0; i < INFLIGHT_MAX; i++)
		if (g.inflight[i]) open[(*count)++] = g.inflight[i];
	pthread_mutex_unlock(&g.lock);
	log_announce();
	return upto;
}

static void log_note(struct record r, const char *path, const void *data)
{
	pthread_mutex_lock(&g.lock);
	log_append(&r, path, NULL, data);
	pthread_mutex_unlock(&g.lock);
}

/* ---- tracked files ---- */

static bool path_is_tracked(const char *path)
{
	return !strncmp(path, g.dir, g.dir_n) && (path[g.dir_n] == '/' || !path[g.dir_n]);
}

/* The absolute path of a name whose directory exists: out has PATH_MAX bytes. */
static bool path_resolve(int at, const char *name, char *out)
{
	char joined[PATH_MAX], parent[PATH_MAX];
	if (name[0] == '/' || at == AT_FDCWD) {
		snprintf(joined, sizeof joined, "%s", name);
	} else {
		char link[64];
		snprintf(link, sizeof link, "/proc/self/fd/%d", at);
		ssize_t n = readlink(link, parent, sizeof parent - 1);
		if (n < 0) return false;
		parent[n] = 0;
		if ((size_t)snprintf(joined, sizeof joined, "%s/%s", parent, name) >= sizeof joined) return false;
	}
	char *slash = strrchr(joined, '/');
	const char *last = slash ? slash + 1 : joined;
	char base[NAME_MAX + 1];
	if ((size_t)snprintf(base, sizeof base, "%s", last) >= sizeof base) return false;
	if (slash) *slash = 0;
	if (!realpath(slash ? (joined[0] ? joined : "/") : ".", parent)) return false;
	return (size_t)snprintf(out, PATH_MAX, "%s/%s", parent, base) < PATH_MAX;
}

bool name_is_tracked(int at, const char *name, char *path)
{
	return active() && path_resolve(at, name, path) && path_is_tracked(path);
}

static bool fd_path(int fd, char *out)
{
	char link[64];
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	ssize_t n = readlink(link, out, PATH_MAX - 1);
	if (n < 0) return false;
	out[n] = 0;
	return true;
}

/* The result is not cached, because libc also opens and closes descriptors without a call of this library. */
bool fd_is_tracked(int fd, struct stat *st)
{
	char path[PATH_MAX];
	return active() && !fstat(fd, st) && S_ISREG(st->st_mode) && fd_path(fd, path) && path_is_tracked(path);
}

/* ---- bytes ---- */

static bool all_zero(const char *p, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (p[i]) return false;
	return true;
}

/* An operation on bytes in progress. Its slot keeps its records uncovered until it has ended. */
struct undo {
	unsigned slot;
	uint32_t op;
};

/* Logs the bytes at [offset, offset + n) of the file, in pieces of one operation. */
static struct undo undo_begin(int fd, const struct stat *st, enum kind kind, uint64_t offset, uint64_t n)
{
	/* The descriptor may be open for writing only, so the bytes are read through another one. */
	char link[64], path[PATH_MAX], *old = malloc(PIECE);
	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	int reader = next_open()(link, O_RDONLY | O_CLOEXEC);
	if (!old || reader < 0 || !fd_path(fd, path)) stop("%s cannot be read: %s", link, strerror(errno));
	struct undo u = { .slot = INFLIGHT_MAX };
	uint64_t size = (uint64_t)st->st_size, done = 0;
	do {
		uint64_t at = offset + done, piece = n - done < PIECE ? n - done : PIECE;
		/* There were no bytes after the end of the file: one record covers the rest. */
		if (at >= size) piece = n - done;
		ssize_t got = at < size && piece ? pread(reader, old, piece, (off_t)at) : 0;
		if (got < 0) stop("reading old bytes: %s", strerror(errno));
		struct record r = { .kind = kind, .ino = st->st_ino, .offset = at, .length = piece, .old_size = size };
		r.data_n = all_zero(old, (size_t)got) ? 0 : (uint32_t)got;
		if (u.slot == INFLIGHT_MAX) {
			u.slot = op_begin(&r, path, NULL, old, NULL);
			u.op = r.op;
		} else {
			r.op = u.op;
			log_note(r, path, old);
		}
		done += piece;
	} while (done < n);
	close(reader);
	free(old);
	return u;
}

/* With O_DSYNC or O_SYNC a write has been synced when it returns. */
static void after_write(int fd, const struct stat *st, struct undo u, bool synced, ssize_t result)
{
	int saved = errno;
	op_end(u.slot);
	int flags = fcntl(fd, F_GETFL);
	if (result >= 0 && (synced || (flags >= 0 && (flags & O_DSYNC))))
		log_note((struct record) { .kind = KIND_SYNC_ONE, .ino = st->st_ino, .op = u.op }, NULL, NULL);
	errno = saved;
}

static size_t iov_bytes(const struct iovec *v, int count)
{
	size_t n = 0;
	for (int i = 0; i < count; i++) n += v[i].iov_len;
	return n;
}

/* Returns the offset at which write() will write. */
static uint64_t write_offset(int fd, const struct stat *st)
{
	int flags = fcntl(fd, F_GETFL);
	if (flags >= 0 && (flags & O_APPEND)) return (uint64_t)st->st_size;
	off_t at = lseek(fd, 0, SEEK_CUR);
	return at < 0 ? 0 : (uint64_t)at;
}

ssize_t write(int fd, const void *bytes, size_t n)
{
	struct stat st;
	if (!fd_is_tracked(fd, &st)) return next_write()(fd, bytes, n);
	struct undo u = undo_begin(fd, &st, KIND_WRITE, write_offset(fd, &st), n);
	ssize_t r = next_write()(fd, bytes, n);
	after_write(fd, &st, u, false, r);
	return r;
}

ssize_t writev(int fd, const struct iovec *v, int count)
{
	struct stat st;
	if (!fd_is_tracked(fd, &st)) return next_writev()(fd, v, count);
	struct undo u = undo_begin(fd, &st, KIND_WRITE, write_offset(fd, &st), iov_bytes(v, count));
	ssize_t r = next_writev()(fd, v, count);
	after_write(fd, &st, u, false, r);
	return r;
}

ssize_t pwrite(int fd, const void *bytes, size_t n, off_t offset)
{
	struct stat st;
	if (!fd_is_tracked(fd, &st)) return next_pwrite()(fd, bytes, n, offset);
	struct undo u = undo_begin(fd, &st, KIND_WRITE, (uint64_t)offset, n);
	ssize_t r = next_pwrite()(fd, bytes, n, offset);
	after_write(fd, &st, u, false, r);
	return r;
}

ssize_t pwritev(int fd, const struct iovec *v, int count, off_t offset)
{
	struct stat st;
	if (!fd_is_tracked(fd, &st)) return next_pwritev()(fd, v, count, offset);
	struct undo u = undo_begin(fd, &st, KIND_WRITE, (uint64_t)offset, iov_bytes(v, count));
	ssize_t r = next_pwritev()(fd, v, count, offset);
	after_write(fd, &st, u, false, r);
	return r;
}

ssize_t pwritev2(int fd, const struct iovec *v, int count, off_t offset, int flags)
{
	struct stat st;
	if (!fd_is_tracked(fd, &st)) return next_pwritev2()(fd, v, count, offset, flags);
	uint64_t at = offset == -1 ? write_offset(fd, &st) : (uint64_t)offset;
	struct undo u = undo_begin(fd, &st, KIND_WRITE, at, iov_bytes(v, count));
	ssize_t r = next_pwritev2()(fd, v, count, offset, flags);
	after_write(fd, &st, u, flags & (RWF_DSYNC | RWF_SYNC), r);
	return r;
}

/* Growing and shrinking: logs the bytes after the new end, and the old length. */
int ftruncate(int fd, off_t size)
{
	struct stat st;
	if (!fd_is_tracked(fd, &st) || size < 0) return next_ftruncate()(fd, size);
	uint64_t cut = size < st.st_size ? (uint64_t)(st.st_size - size) : 0;
	struct undo u = undo_begin(fd, &st, KIND_TRUNCATE, (uint64_t)size, cut);
	int r = next_ftruncate()(fd, size);
	op_end(u.slot);
	return r;
}

int fallocate(int fd, int mode, off_t offset, off_t n)
{
	struct stat st;
	if (!fd_is_tracked(fd, &st)) return next_fallocate()(fd, mode, offset, n);
	if (mode & (FALLOC_FL_COLLAPSE_RANGE | FALLOC_FL_INSERT_RANGE))
		stop("fallocate mode %d moves bytes, which is not tracked", mode);
	/* A plain allocation changes only the length. */
	bool changes = mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE);
	uint64_t from = changes || offset > st.st_size ? (uint64_t)offset : (uint64_t)st.st_size;
	uint64_t end = (uint64_t)(offset + n);
	struct undo u = undo_begin(fd, &st, KIND_WRITE, from, end > from ? end - from : 0);
	int r = next_fallocate()(fd, mode, offset, n);
	op_end(u.slot);
	return r;
}

int posix_fallocate(int fd, off_t offset, off_t n) { return fallocate(fd, 0, offset, n) ? errno : 0; }

/* ---- syncs ---- */

static int sync_with(int fd, int (*sync)(int))
{
	struct stat st;
	if (!active() || fstat(fd, &st)) return sync(fd);
	char path[PATH_MAX];
	bool is_dir = S_ISDIR(st.st_mode);
	if (is_dir ? !(fd_path(fd, path) && path_is_tracked(path)) : !fd_is_tracked(fd, &st)) return sync(fd);
	uint32_t open[INFLIGHT_MAX], count;
	uint64_t upto = covered_now(open, &count);
	const char *delay_us = getenv("POWERCUT_SYNC_US");
	if (delay_us) (void)usleep((useconds_t)strtoul(delay_us, NULL, 10));
	int r = sync(fd), saved = errno;
	if (!r && !getenv("POWERCUT_IGNORE_SYNC"))
		log_note((struct record) { .kind = is_dir ? KIND_SYNC_DIR : KIND_SYNC,
				 .ino = st.st_ino,
				 .upto = upto,
				 .data_n = count * (uint32_t)sizeof *open },
			is_dir ? path : NULL, open);
	errno = saved;
	return r;
}

int fsync(int fd) { return sync_with(fd, next_fsync()); }
int fdatasync(int fd) { return sync_with(fd, next_fdatasync()); }

static void kill_if_requested(const char *moment)
{
	const char *requested = getenv("POWERCUT_KILL");
	if (requested && !strcmp(requested, moment)) raise(SIGKILL);
}

/* Any descriptor of the store's file system will do, also one outside the store. */
int syncfs(int fd)
{
	struct stat st, store;
	char path[PATH_MAX];
	if (!active() || fstat(fd, &st) || stat(g.dir, &store) || st.st_dev != store.st_dev || !fd_path(fd, path))
		return next_syncfs()(fd);
	kill_if_requested("before syncfs");
	uint32_t open[INFLIGHT_MAX], count;
	uint64_t upto = covered_now(open, &count);
	int r = next_syncfs()(fd), saved = errno;
	struct record note = { .kind = KIND_SYNC_FS, .upto = upto, .data_n = count * (uint32_t)sizeof *open };
	if (!r && !getenv("POWERCUT_IGNORE_SYNC") && !getenv("POWERCUT_IGNORE_SYNCFS")) log_note(note, path, open);
	kill_if_requested("after syncfs");
	errno = saved;
	return r;
}

/* The server calls syncfs only on some file systems. The tests must not depend on the one that they run on. */
int statfs(const char *path, struct statfs *out)
{
	const char *type = getenv("POWERCUT_FILE_SYSTEM");
	int r = next_statfs()(path, out);
	if (!r && type) out->f_type = strtol(type, NULL, 16);
	return r;
}

/* ---- mappings: any byte may change at any time, so each is one long write ---- */

/* Returns the mapping that contains the address, or NULL. */
static struct mapping *mapping_find(const void *address)
{
	for (struct mapping *m = g.mappings; m < g.mappings + MAPPINGS_MAX; m++)
		if (m->start && (uintptr_t)address - (uintptr_t)m->start < m->n) return m;
	return NULL;
}

/* Logs the present bytes of a range, to which a cut may return. */
static void mapping_save(struct mapping *m, uint64_t offset, uint64_t n)
{
	struct stat st;
	if (fstat(m->fd, &st) || m->slot_count == MAPPING_OPS_MAX) stop("so many syncs of a mapping are not modelled");
	m->slots[m->slot_count++] = undo_begin(m->fd, &st, KIND_WRITE, offset, n).slot;
}

void *mmap(void *hint, size_t n, int protection, int flags, int fd, off_t offset)
{
	struct stat st;
	if (!(flags & MAP_SHARED) || !(protection & PROT_WRITE) || !fd_is_tracked(fd, &st))
		return next_mmap()(hint, n, protection, flags, fd, offset);

	struct mapping made = { .n = n, .offset = (uint64_t)offset, .fd = fcntl(fd, F_DUPFD_CLOEXEC, 0) };
	mapping_save(&made, made.offset, n);
	made.start = next_mmap()(hint, n, protection, flags, fd, offset);
	if (made.start == MAP_FAILED) stop("a failed mmap is not modelled: %s", strerror(errno));

	pthread_mutex_lock(&g.lock);
	struct mapping *m = g.mappings;
	while (m < g.mappings + MAPPINGS_MAX && m->start) m++;
	if (m == g.mappings + MAPPINGS_MAX) stop("more than %d mappings at once", MAPPINGS_MAX);
	*m = made;
	pthread_mutex_unlock(&g.lock);
	return made.start;
}

/* Syncs only the range, whose bytes may then change again. */
int msync(void *address, size_t n, int flags)
{
	struct stat st;
	char path[PATH_MAX];
	struct mapping *m = mapping_find(address);
	if (!m || !(flags & MS_SYNC)) return next_msync()(address, n, flags);

	kill_if_requested(n < m->n ? "before msync of a part" : "before msync");
	if (next_msync()(address, n, flags)) return -1;
	if (getenv("POWERCUT_IGNORE_SYNC")) return 0;

	if (fstat(m->fd, &st) || !fd_path(m->fd, path)) stop("the file of a mapping: %s", strerror(errno));
	const uint64_t offset = m->offset + (uint64_t)((char *)address - m->start);
	log_note((struct record) { .kind = KIND_SYNC_RANGE, .ino = st.st_ino, .offset = offset, .length = n }, path,
		NULL);
	mapping_save(m, offset, n);
	kill_if_requested(n < m->n ? "after msync of a part" : "after msync");
	return 0;
}

int munmap(void *address, size_t n)
{
	struct mapping *m = mapping_find(address);
	if (m) {
		if (address != m->start || n != m->n) stop("munmap of a part is not modelled");
		for (unsigned i = 0; i < m->slot_count; i++) op_end(m->slots[i]);
		close(m->fd);
		m->start = NULL;
	}
	return next_munmap()(address, n);
}

/* ---- names ---- */

/* Gives a file that is about to lose its name a second one, so that its inode and bytes stay. Returns its inode, 0 when there is none. */
static uint64_t shadow_keep(const char *path)
{
	struct stat st;
	char name[PATH_MAX + 32];
	if (lstat(path, &st) || !S_ISREG(st.st_mode)) return 0;
	snprintf(name, sizeof name, "%s/%llu", g.shadow, (unsigned long long)st.st_ino);
	if (link(path, name) && errno != EEXIST) stop("%s: %s", name, strerror(errno));
	return st.st_ino;
}

/* An operation on names in progress. */
struct name_op {
	unsigned slot;
	uint64_t position;
};

static struct name_op name_begin(enum kind kind, const char *path, const char *to, uint64_t ino)
{
	struct record r = { .kind = kind, .ino = ino };
	struct name_op op;
	op.slot = op_begin(&r, path, to, NULL, &op.position);
	return op;
}

/* Returns the operation's result, with its errno. */
static int name_end(struct name_op op, int result)
{
	int saved = errno;
	op_end(op.slot);
	if (result < 0) log_note((struct record) { .kind = KIND_VOID, .upto = op.position }, NULL, NULL);
	errno = saved;
	return result;
}

/* open with O_CREAT or O_TRUNC changes the store; every other open only makes a new descriptor. */
static int open_tracked(int at, const char *name, int flags, mode_t mode)
{
	char path[PATH_MAX];
	struct stat st;
	if (!(flags & (O_CREAT | O_TRUNC)) || !name_is_tracked(at, name, path))
		return next_openat()(at, name, flags, mode);
	if (stat(path, &st)) {
		struct name_op op = name_begin(KIND_CREATE, path, NULL, 0);
		return name_end(op, next_openat()(at, name, flags, mode));
	}
	if ((flags & O_TRUNC) && !((flags & O_CREAT) && (flags & O_EXCL))) {
		int fd = next_openat()(at, name, O_WRONLY | O_CLOEXEC, 0);
		if (fd >= 0) {
			if (ftruncate(fd, 0)) stop("%s: %s", path, strerror(errno));
			close(fd);
		}
	}
	log_announce();
	return next_openat()(at, name, flags, mode);
}

#define MODE_OF(flags)                                                                                                 \
	mode_t mode = 0;                                                                                               \
	if (((flags)&O_CREAT) || ((flags)&O_TMPFILE) == O_TMPFILE) {                                                   \
		va_list args;                                                                                          \
		va_start(args, flags);                                                                                 \
		mode = va_arg(args, mode_t);                                                                           \
		va_end(args);                                                                                          \
	}

int open(const char *name, int flags, ...)
{
	MODE_OF(flags)
	return open_tracked(AT_FDCWD, name, flags, mode);
}

int openat(int at, const char *name, int flags, ...)
{
	MODE_OF(flags)
	return open_tracked(at, name, flags, mode);
}

int creat(const char *name, mode_t mode) { return open_tracked(AT_FDCWD, name, O_CREAT | O_WRONLY | O_TRUNC, mode); }

/* The undo log stays open: a child that closes all other descriptors still writes below POWERCUT_DIR. */
int close_range(unsigned first, unsigned last, int flags)
{
	if (!active() || (unsigned)g.log < first || (unsigned)g.log > last)
		return next_close_range()(first, last, flags);
	unsigned log = (unsigned)g.log;
	int below = log > first ? next_close_range()(first, log - 1, flags) : 0;
	int above = log < last ? next_close_range()(log + 1, last, flags) : 0;
	return below ? below : above;
}

int renameat(int from_at, const char *from, int to_at, const char *to)
{
	char old_path[PATH_MAX], new_path[PATH_MAX];
	if (!active() || !path_resolve(from_at, from, old_path) || !path_resolve(to_at, to, new_path))
		return next_renameat()(from_at, from, to_at, to);
	if (!path_is_tracked(new_path)) {
		if (path_is_tracked(old_path)) stop("rename out of the store is not modelled: %s", old_path);
		return next_renameat()(from_at, from, to_at, to);
	}
	struct name_op op = name_begin(KIND_RENAME, old_path, new_path, shadow_keep(new_path));
	return name_end(op, next_renameat()(from_at, from, to_at, to));
}

int unlinkat(int at, const char *name, int flags)
{
	char path[PATH_MAX];
	if (!name_is_tracked(at, name, path)) return next_unlinkat()(at, name, flags);
	struct name_op op = flags & AT_REMOVEDIR ? name_begin(KIND_RMDIR, path, NULL, 0)
						 : name_begin(KIND_UNLINK, path, NULL, shadow_keep(path));
	return name_end(op, next_unlinkat()(at, name, flags));
}

int mkdirat(int at, const char *name, mode_t mode)
{
	char path[PATH_MAX];
	if (!name_is_tracked(at, name, path)) return next_mkdirat()(at, name, mode);
	struct name_op op = name_begin(KIND_MKDIR, path, NULL, 0);
	return name_end(op, next_mkdirat()(at, name, mode));
}

int rename(const char *from, const char *to) { return renameat(AT_FDCWD, from, AT_FDCWD, to); }
int unlink(const char *name) { return unlinkat(AT_FDCWD, name, 0); }
int rmdir(const char *name) { return unlinkat(AT_FDCWD, name, AT_REMOVEDIR); }
int mkdir(const char *name, mode_t mode) { return mkdirat(AT_FDCWD, name, mode); }

int remove(const char *name)
{
	struct stat st;
	return !lstat(name, &st) && S_ISDIR(st.st_mode) ? rmdir(name) : unlink(name);
}

ALIAS(int, open64, (const char *, int, ...), open)
ALIAS(int, openat64, (int, const char *, int, ...), openat)
ALIAS(int, creat64, (const char *, mode_t), creat)
ALIAS(ssize_t, pwrite64, (int, const void *, size_t, off64_t), pwrite)
ALIAS(ssize_t, pwritev64, (int, const struct iovec *, int, off64_t), pwritev)
ALIAS(ssize_t, pwritev64v2, (int, const struct iovec *, int, off64_t, int), pwritev2)
ALIAS(void *, mmap64, (void *, size_t, int, int, int, off64_t), mmap)
ALIAS(int, ftruncate64, (int, off64_t), ftruncate)
ALIAS(int, fallocate64, (int, int, off64_t, off64_t), fallocate)
ALIAS(int, posix_fallocate64, (int, off64_t, off64_t), posix_fallocate)

int __open_2(const char *name, int flags);
int __open64_2(const char *name, int flags);
int __openat_2(int at, const char *name, int flags);
int __openat64_2(int at, const char *name, int flags);
int __open_2(const char *name, int flags) { return open_tracked(AT_FDCWD, name, flags, 0); }
int __open64_2(const char *name, int flags) { return open_tracked(AT_FDCWD, name, flags, 0); }
int __openat_2(int at, const char *name, int flags) { return open_tracked(at, name, flags, 0); }
int __openat64_2(int at, const char *name, int flags) { return open_tracked(at, name, flags, 0); }
