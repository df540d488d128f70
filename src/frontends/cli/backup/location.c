/* SPDX-License-Identifier: Apache-2.0 */
/* The files of backups in a directory. Only their owner may read them: they have messages and hashes of passwords. */
#include "backup.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/rand.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "key_file.h"

enum { PATH_BYTES = 128 }; /* inside the directory */

bool location_fail(struct location *l, const char *fmt, ...)
{
	va_list ap;
	buf_clear(&l->why);
	va_start(ap, fmt);
	buf_vprintf(&l->why, fmt, ap);
	va_end(ap);
	return false;
}

bool location_fail_file(struct location *l, const char *folder, const char *name, const char *what, const char *why)
{
	size_t n = strlen(l->text);
	return location_fail(l, "%.*s/%s/%s %s%s%s", (int)(n - (l->text[n - 1] == '/')), l->text, folder, name, what,
		*why ? ": " : "", why);
}

static bool folder_sync(const struct location *l, const char *folder)
{
	int fd = openat(l->fd, folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool is_synced = fd >= 0 && (fsync(fd) == 0 || errno == EINVAL); /* some file systems cannot */
	int code = errno;
	if (fd >= 0) (void)close(fd);
	errno = code;
	return is_synced;
}

/* An empty path, as from a variable that is not set, must not give a plain backup. */
static bool location_read_key(struct location *l, const struct options *o)
{
	struct backup_key_random random;
	struct buf text = { 0 };
	if (RAND_bytes((uint8_t *)&random, sizeof random) != 1)
		return location_fail(l, "the system has no random numbers");
	if (cli_key_read(o, option_text(o, "key-file"), &text)) l->key = backup_key_new(buf_slice(&text), &random);
	buf_deinit(&text);
	return l->key || location_fail(l, "--key-file gives no key; `openssl rand -hex 32` makes one");
}

bool location_open(struct location *l, const struct options *o, bool writes)
{
	*l = (struct location) { .text = o->args[0], .options = o, .fd = -1 };
	if (option_is_given(o, "key-file") && !location_read_key(l, o)) return false;
	if (slice_has_prefix(slice_of_str(l->text), SLICE("s3://"))) return location_bucket_open(l, o);
	if (!*l->text || strstr(l->text, "://")) return location_fail(l, "name a directory, or s3://BUCKET/PREFIX");
	if (writes && mkdir(l->text, 0700) != 0 && errno != EEXIST)
		return location_fail(l, "the directory %s cannot be created: %s", l->text, strerror(errno));
	l->fd = open(l->text, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (l->fd < 0) return location_fail(l, "the directory %s cannot be opened: %s", l->text, strerror(errno));
	if (flock(l->fd, (writes ? LOCK_EX : LOCK_SH) | LOCK_NB) != 0 && errno == EWOULDBLOCK)
		return location_fail(l, "another backup or restore uses %s: wait until it has ended", l->text);
	if (!writes) return true;
	bool is_ready = (mkdirat(l->fd, MANIFEST_FOLDER, 0700) == 0 || errno == EEXIST) &&
			(mkdirat(l->fd, DATA_FOLDER, 0700) == 0 || errno == EEXIST) && folder_sync(l, ".");
	(void)folder_sync(l, ".."); /* it need not be readable */
	return is_ready || location_fail(l, "the directory %s cannot be written: %s", l->text, strerror(errno));
}

void location_close(struct location *l)
{
	if (l->bucket) location_bucket_close(l);
	if (l->fd >= 0) (void)close(l->fd);
	backup_key_free(l->key);
	buf_deinit(&l->why);
}

/* Drops the pages, so that the verification reads the device. */
static bool file_fill(int fd, struct slice bytes)
{
	while (bytes.n) {
		ssize_t n = write(fd, bytes.p, bytes.n);
		if (n < 0 && errno != EINTR) return false;
		if (n > 0) bytes = slice_from(bytes, (size_t)n);
	}
	if (fsync(fd) != 0) return false;
	(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
	return true;
}

bool location_put(struct location *l, const char *folder, const char *name, struct slice bytes)
{
	char path[PATH_BYTES], partial[PATH_BYTES];
	if (l->on_wait) l->on_wait(l->wait_arg);
	if (l->bucket) return location_bucket_put(l, folder, name, bytes);
	(void)snprintf(path, sizeof path, "%s/%s", folder, name);
	(void)snprintf(partial, sizeof partial, "%s/partial", folder);
	(void)unlinkat(l->fd, partial, 0);
	int fd = openat(l->fd, partial, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	bool is_stored =
		fd >= 0 && file_fill(fd, bytes) && renameat(l->fd, partial, l->fd, path) == 0 && folder_sync(l, folder);
	if (!is_stored) {
		(void)location_fail_file(l, folder, name, "cannot be written", strerror(errno));
		(void)unlinkat(l->fd, partial, 0);
	}
	if (fd >= 0) (void)close(fd);
	return is_stored;
}

static enum err file_read_all(int fd, struct buf *to)
{
	for (;;) {
		ssize_t n = read(fd, buf_reserve(to, MIB), MIB);
		if (n == 0) return OK;
		if (n < 0 && errno != EINTR) return ERR_IO;
		if (n > 0) to->n += (size_t)n;
		if (to->n > BACKUP_FILE_BYTES_MAX) return ERR_TOO_LARGE;
	}
}

enum err location_get(struct location *l, const char *folder, const char *name, struct buf *to)
{
	char path[PATH_BYTES];
	buf_clear(to);
	if (l->on_wait) l->on_wait(l->wait_arg);
	if (l->bucket) return location_bucket_get(l, folder, name, to);
	(void)snprintf(path, sizeof path, "%s/%s", folder, name);
	int fd = openat(l->fd, path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	enum err e = fd >= 0 ? file_read_all(fd, to) : errno == ENOENT ? ERR_NOT_FOUND : ERR_IO;
	if (e == ERR_NOT_FOUND)
		(void)location_fail_file(l, folder, name, "is missing", "");
	else if (e != OK)
		(void)location_fail_file(l, folder, name, "cannot be read", strerror(e == ERR_IO ? errno : EFBIG));
	if (fd >= 0) (void)close(fd);
	return e;
}

json_t *location_list(struct location *l, const char *folder)
{
	if (l->bucket) return location_bucket_list(l, folder);
	int fd = openat(l->fd, folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0 && errno == ENOENT) return json_object();
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	json_t *files = json_object();
	for (const struct dirent *entry; dir && (errno = 0, entry = readdir(dir)) != NULL;) {
		struct stat status;
		bool is_found = fstatat(fd, entry->d_name, &status, 0) == 0;
		/* A manifest that the list lacks would be overwritten, or lose its files. */
		if (!is_found && errno != ENOENT) break;
		if (is_found && S_ISREG(status.st_mode))
			(void)json_object_set_new(
				files, entry->d_name, json_pack("{s:I}", "bytes", (json_int_t)status.st_size));
	}
	if (!dir || errno) {
		(void)location_fail_file(l, folder, "", "cannot be listed", strerror(errno));
		json_decref(files);
		files = NULL;
	}
	if (fd >= 0) (void)(dir ? closedir(dir) : close(fd));
	return files;
}

bool location_remove(struct location *l, const char *folder, const char *name)
{
	char path[PATH_BYTES];
	if (l->bucket) return location_bucket_remove(l, folder, name);
	(void)snprintf(path, sizeof path, "%s/%s", folder, name);
	bool is_removed = unlinkat(l->fd, path, 0) == 0 || errno == ENOENT;
	/* A manifest must not come back without its files. */
	if (is_removed && strcmp(folder, MANIFEST_FOLDER) == 0) is_removed = folder_sync(l, folder);
	return is_removed || location_fail_file(l, folder, name, "cannot be removed", strerror(errno));
}
