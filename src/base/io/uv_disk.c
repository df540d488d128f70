/* SPDX-License-Identifier: Apache-2.0 */
/* Files in production: blocking system calls, made by workers and during the start. This code continues after
 * signals and short counts, converts errno to enum err, and makes locks work within one process. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "uv_io.h"

struct uv_file {
	struct io_file base;
	int fd; /* owned */
};

enum {
	DISK_IOV_MAX = 64,
	DISK_ZERO_BYTES = 64 * 1024, /* size of one write of zeroes, if fallocate is not supported */
	DISK_EXTENTS_MAX = 64,       /* extents that are examined to find the last one */
};

static int file_fd(struct io_file *f) { return CONTAINER_OF(f, struct uv_file, base)->fd; }

/* ---- open and close ---- */

static int open_flags(unsigned flags)
{
	const bool reads = flags & IO_OPEN_READ, writes = flags & IO_OPEN_WRITE;
	int bits = O_CLOEXEC | (reads && writes ? O_RDWR : writes ? O_WRONLY : O_RDONLY);
	if (flags & IO_OPEN_CREATE) bits |= O_CREAT;
	if (flags & IO_OPEN_EXCLUSIVE) bits |= O_EXCL;
	if (flags & IO_OPEN_APPEND) bits |= O_APPEND;
	return bits;
}

static int open_retry(const char *path, int flags, mode_t mode)
{
	int fd;
	do fd = open(path, flags, mode);
	while (fd < 0 && errno == EINTR);
	return fd;
}

/* The lock belongs to the open file, so a second open in the same process is refused like one of another process.
 * The file is truncated only after locking, because another holder's data must stay. */
static enum err open_finish(int fd, unsigned flags)
{
	struct stat st;
	if (fstat(fd, &st) != 0) return uv_err(errno);
	if (S_ISDIR(st.st_mode)) return ERR_INVALID;
	if ((flags & IO_OPEN_LOCK) && flock(fd, LOCK_EX | LOCK_NB) != 0)
		return errno == EWOULDBLOCK ? ERR_LOCKED : uv_err(errno);
	if ((flags & IO_OPEN_TRUNCATE) && ftruncate(fd, 0) != 0) return uv_err(errno);
	return OK;
}

enum err uv_disk_open(struct io *io, const char *path, unsigned flags, struct io_file **out)
{
	const int fd = open_retry(path, open_flags(flags), flags & IO_OPEN_SHARED ? 0640 : 0600);
	if (fd < 0) return uv_err(errno);
	enum err e = open_finish(fd, flags);
	if (e != OK) {
		(void)close(fd);
		return e;
	}
	struct uv_file *f = NEW(struct uv_file);
	*f = (struct uv_file) { .base.io = io, .fd = fd };
	*out = &f->base;
	return OK;
}

void uv_disk_close(struct io_file *file)
{
	struct uv_file *f = CONTAINER_OF(file, struct uv_file, base);
	(void)close(f->fd); /* closing promises no durability, so errors do not matter */
	mem_free(f);
}

/* ---- bytes ---- */

/* Removes n written bytes from the front of the vector. Returns the first entry with bytes left. */
static unsigned iov_advance(struct iovec *iov, unsigned at, unsigned count, size_t n)
{
	while (at < count && n >= iov[at].iov_len) n -= iov[at++].iov_len;
	if (at < count) {
		iov[at].iov_base = (uint8_t *)iov[at].iov_base + n;
		iov[at].iov_len -= n;
	}
	return at;
}

static enum err iov_write(int fd, uint64_t at, struct iovec *iov, unsigned count)
{
	/* Empty entries at the end would make the loop endless. */
	unsigned i = iov_advance(iov, 0, count, 0);
	while (i < count) {
		ssize_t n = pwritev(fd, iov + i, (int)(count - i), (off_t)at);
		if (n < 0 && errno == EINTR) continue;
		if (n < 0) return uv_err(errno);
		if (n == 0) return ERR_IO;
		at += (uint64_t)n;
		i = iov_advance(iov, i, count, (size_t)n);
	}
	return OK;
}

static bool range_is_valid(uint64_t at, uint64_t n) { return at <= INT64_MAX && n <= INT64_MAX - at; }

enum err uv_disk_write(struct io_file *f, uint64_t at, const struct slice *v, unsigned count)
{
	uint64_t total = 0;
	for (unsigned i = 0; i < count; i++) total += v[i].n;
	if (!range_is_valid(at, total)) return ERR_INVALID;
	while (count > 0) {
		struct iovec iov[DISK_IOV_MAX];
		const unsigned n = count < DISK_IOV_MAX ? count : DISK_IOV_MAX;
		uint64_t bytes = 0;
		for (unsigned i = 0; i < n; i++) {
			/* struct iovec has no const; pwritev only reads. */
			iov[i] = (struct iovec) { (void *)(uintptr_t)v[i].p, v[i].n };
			bytes += v[i].n;
		}
		enum err e = iov_write(file_fd(f), at, iov, n);
		if (e != OK) return e;
		at += bytes;
		v += n;
		count -= n;
	}
	return OK;
}

enum err uv_disk_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got)
{
	if (!range_is_valid(at, n)) return ERR_INVALID;
	while (*got < n) {
		ssize_t r = pread(file_fd(f), (uint8_t *)p + *got, n - *got, (off_t)(at + *got));
		if (r < 0 && errno == EINTR) continue;
		if (r < 0) return uv_err(errno);
		if (r == 0) break;
		*got += (size_t)r;
	}
	return OK;
}

enum err uv_disk_sync(struct io_file *f)
{
	/* Never repeated, not even after EINTR: the kernel may have dropped the pages that failed. */
	return fdatasync(file_fd(f)) == 0 ? OK : uv_err(errno);
}

enum err uv_disk_size(struct io_file *f, uint64_t *bytes)
{
	struct stat st;
	if (fstat(file_fd(f), &st) != 0) return uv_err(errno);
	*bytes = (uint64_t)st.st_size;
	return OK;
}

enum err uv_disk_data_end(struct io_file *f, uint64_t *bytes)
{
	enum err e = uv_disk_size(f, bytes);
	off_t end = 0;
	for (unsigned i = 0; e == OK && i < DISK_EXTENTS_MAX; i++) {
		const off_t data = lseek(file_fd(f), end, SEEK_DATA);
		if (data < 0 && errno == ENXIO) {
			*bytes = (uint64_t)end;
			return OK;
		}
		end = data < 0 ? data : lseek(file_fd(f), data, SEEK_HOLE);
		if (end < 0) break; /* not supported by the file system */
	}
	return e;
}

enum err uv_disk_truncate(struct io_file *f, uint64_t bytes)
{
	if (!range_is_valid(bytes, 0)) return ERR_INVALID;
	int r;
	do r = ftruncate(file_fd(f), (off_t)bytes);
	while (r != 0 && errno == EINTR);
	return r == 0 ? OK : uv_err(errno);
}

static enum err zero_fill(struct io_file *f, uint64_t at, uint64_t n)
{
	uint8_t *zeroes = mem_zalloc(DISK_ZERO_BYTES);
	enum err e = OK;
	while (e == OK && n > 0) {
		struct slice piece = slice_of(zeroes, size_min(DISK_ZERO_BYTES, n));
		e = uv_disk_write(f, at, &piece, 1);
		at += piece.n;
		n -= piece.n;
	}
	mem_free(zeroes);
	return e;
}

/* btrfs writes to new blocks unless this flag was set while the file was empty. Without it, allocated space is not
 * guaranteed on a full disk. Other file systems do not know the flag. */
static void overwrite_in_place(int fd)
{
	struct stat st;
	int flags = 0;
	if (fstat(fd, &st) != 0 || st.st_size != 0 || ioctl(fd, FS_IOC_GETFLAGS, &flags) != 0) return;
	flags |= FS_NOCOW_FL;
	(void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
}

enum err uv_disk_allocate(struct io_file *f, uint64_t at, uint64_t n)
{
	if (!range_is_valid(at, n)) return ERR_INVALID;
	if (n == 0) return OK;
	int r;
	overwrite_in_place(file_fd(f));
	do r = fallocate(file_fd(f), FALLOC_FL_ZERO_RANGE, (off_t)at, (off_t)n);
	while (r != 0 && errno == EINTR);
	if (r == 0) return OK;
	return errno == EOPNOTSUPP || errno == ENOSYS ? zero_fill(f, at, n) : uv_err(errno);
}

enum err uv_disk_drop_cache(struct io_file *f)
{
	const int r = posix_fadvise(file_fd(f), 0, 0, POSIX_FADV_DONTNEED); /* returns errno */
	return r == 0 ? OK : uv_err(r);
}

/* Linux grants a write lease only to the sole opener of a file. An open during the lease would raise SIGIO, which ends the
 * process, so the lease gets a signal that is ignored. */
bool uv_disk_is_last_reference(struct io_file *f)
{
	const int fd = file_fd(f);
	struct stat st;
	if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_nlink > 0) return false;
	if (fcntl(fd, F_SETSIG, SIGURG) != 0 || fcntl(fd, F_SETLEASE, F_WRLCK) != 0) return false;
	return fcntl(fd, F_SETLEASE, F_UNLCK) == 0;
}

/* ---- names ---- */

static struct io_inode inode_of(const struct stat *st)
{
	return (struct io_inode) { .device = st->st_dev, .number = st->st_ino, .is_unlinked = st->st_nlink == 0 };
}

enum err uv_disk_file_inode(struct io_file *f, struct io_inode *out)
{
	struct stat st;
	if (fstat(file_fd(f), &st) != 0) return uv_err(errno);
	*out = inode_of(&st);
	return OK;
}

enum err uv_disk_path_inode(struct io *io, const char *path, struct io_inode *out)
{
	struct stat st;
	(void)io;
	if (stat(path, &st) != 0) return uv_err(errno);
	*out = inode_of(&st);
	return OK;
}

static enum err name_result(int r) { return r == 0 ? OK : uv_err(errno); }

enum err uv_disk_unlink(struct io *io, const char *path)
{
	(void)io;
	return name_result(unlink(path));
}

enum err uv_disk_rename(struct io *io, const char *from, const char *to)
{
	(void)io;
	return name_result(rename(from, to));
}

enum err uv_disk_dir_make(struct io *io, const char *path)
{
	(void)io;
	return name_result(mkdir(path, 0700));
}

enum err uv_disk_dir_remove(struct io *io, const char *path)
{
	(void)io;
	return name_result(rmdir(path));
}

enum err uv_disk_dir_sync(struct io *io, const char *path)
{
	(void)io;
	const int fd = open_retry(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0);
	if (fd < 0) return uv_err(errno);
	const enum err e = fsync(fd) == 0 ? OK : uv_err(errno);
	(void)close(fd);
	return e;
}

/* ---- whole file systems ---- */

bool uv_disk_syncfs_reports_errors(const char *release)
{
	char *end;
	unsigned long major = strtoul(release, &end, 10), minor = *end == '.' ? strtoul(end + 1, NULL, 10) : 0;
	return major > 5 || (major == 5 && minor >= 8);
}

/* syncfs returns 0 on a file system that does not implement it: FUSE does not pass it to its server. On overlayfs it depends
 * on the file system below, which cannot be seen. tmpfs has nothing to sync. */
bool uv_disk_syncfs_is_complete(uint32_t magic)
{
	return magic == EXT4_SUPER_MAGIC || magic == XFS_SUPER_MAGIC || magic == BTRFS_SUPER_MAGIC ||
	       magic == TMPFS_MAGIC;
}

enum err uv_disk_tree_watch(struct io *io, const char *path)
{
	struct uv_io *u = CONTAINER_OF(io, struct uv_io, io);
	struct utsname system;
	struct statfs fs;
	if (u->tree_fd >= 0) (void)close(u->tree_fd);
	u->tree_fd = -1;
	if (uname(&system) != 0 || !uv_disk_syncfs_reports_errors(system.release)) return ERR_INVALID;
	if (statfs(path, &fs) != 0) return uv_err(errno);
	if (!uv_disk_syncfs_is_complete((uint32_t)fs.f_type)) return ERR_INVALID;
	u->tree_fd = open_retry(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0);
	return u->tree_fd < 0 ? uv_err(errno) : OK;
}

enum err uv_disk_tree_sync(struct io *io, const char *path)
{
	struct uv_io *u = CONTAINER_OF(io, struct uv_io, io);
	const int fd = u->tree_fd;
	(void)path;
	if (fd < 0) return ERR_INVALID;
	u->tree_fd = -1;
	const enum err e = syncfs(fd) == 0 ? OK : uv_err(errno);
	(void)close(fd);
	return e;
}

/* The numbers are those of statfs(2). The headers of Linux lack several of them. */
enum io_file_system uv_disk_file_system(struct io *io, const char *path)
{
	static const struct {
		uint32_t magic;
		enum io_file_system kind;
	} rows[] = {
		{ TMPFS_MAGIC, IO_FILE_SYSTEM_TMPFS }, { RAMFS_MAGIC, IO_FILE_SYSTEM_TMPFS },
		{ 0x65735546, IO_FILE_SYSTEM_FUSE }, { NFS_SUPER_MAGIC, IO_FILE_SYSTEM_NFS },
		{ OVERLAYFS_SUPER_MAGIC, IO_FILE_SYSTEM_OVERLAY }, { 0x61756673, IO_FILE_SYSTEM_OVERLAY }, /* aufs */
		{ SMB_SUPER_MAGIC, IO_FILE_SYSTEM_SMB }, { 0xff534d42, IO_FILE_SYSTEM_SMB },               /* CIFS */
		{ 0xfe534d42, IO_FILE_SYSTEM_SMB },                                              /* SMB 2 and 3 */
		{ V9FS_MAGIC, IO_FILE_SYSTEM_9P }, { 0x786f4256, IO_FILE_SYSTEM_SHARED_FOLDER }, /* VirtualBox */
		{ 0xbacbacbc, IO_FILE_SYSTEM_SHARED_FOLDER },                                    /* VMware */
		{ 0x7c7c6673, IO_FILE_SYSTEM_SHARED_FOLDER },                                    /* Parallels */
	};
	struct statfs fs;
	(void)io;
	if (statfs(path, &fs) != 0) return IO_FILE_SYSTEM_OTHER;

	for (size_t i = 0; i < COUNT_OF(rows); i++)
		if (rows[i].magic == (uint32_t)fs.f_type) return rows[i].kind;
	return IO_FILE_SYSTEM_OTHER;
}

/* ---- listing ---- */

struct dir_entry {
	char *name; /* owned */
	bool is_dir;
};
struct dir_entries {
	ARRAY(struct dir_entry);
};

static int dir_entry_cmp(const void *a, const void *b)
{
	return strcmp(((const struct dir_entry *)a)->name, ((const struct dir_entry *)b)->name);
}

static bool dir_entry_is_dir(DIR *dir, const struct dirent *d)
{
	struct stat st;
	if (d->d_type != DT_UNKNOWN) return d->d_type == DT_DIR;
	/* Some file systems do not return the type. An entry that was deleted meanwhile is not a directory. */
	const int fd = dirfd(dir);
	return fd >= 0 && fstatat(fd, d->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode);
}

static enum err dir_collect(DIR *dir, struct dir_entries *found)
{
	for (;;) {
		errno = 0;
		const struct dirent *d = readdir(dir);
		if (!d) return uv_err(errno);
		if (strcmp(d->d_name, ".") == 0 || strcmp(d->d_name, "..") == 0) continue;
		array_push(found, (struct dir_entry) { mem_strdup(d->d_name), dir_entry_is_dir(dir, d) });
	}
}

enum err uv_disk_dir_list(struct io *io, const char *path, io_dir_each_fn *each, void *arg)
{
	(void)io;
	DIR *dir = opendir(path);
	if (!dir) return uv_err(errno);
	struct dir_entries found = { 0 };
	const enum err e = dir_collect(dir, &found);
	(void)closedir(dir);
	if (e == OK && found.count > 0) qsort(found.items, found.count, sizeof *found.items, dir_entry_cmp);
	for (size_t i = 0; i < found.count; i++) {
		if (e == OK) each(arg, found.items[i].name, found.items[i].is_dir);
		mem_free(found.items[i].name);
	}
	array_deinit(&found);
	return e;
}

enum err uv_disk_space(struct io *io, const char *path, uint64_t *free_bytes, uint64_t *total_bytes)
{
	(void)io;
	struct statvfs vfs;
	if (statvfs(path, &vfs) != 0) return uv_err(errno);
	*free_bytes = (uint64_t)vfs.f_bavail * vfs.f_frsize;
	*total_bytes = (uint64_t)vfs.f_blocks * vfs.f_frsize;
	return OK;
}
