/* SPDX-License-Identifier: Apache-2.0 */
#include "messages/result_file.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "thebes/lease_header.h"
#include "thebes/stream/finished.h"
#include "thebes/wire.h"

#define FILE_BYTES_MAX (2 * (size_t)RESULT_BYTES_MAX) /* with line breaks and tabs */
#define RESULT_START "NATS/1.0\r\n" RESULT_HEADER ": "
#define RESULT_END "\r\n\r\n"
#define RESULT_TOO_LARGE "it exceeds 32 KiB"

/* A container with a read-only root usually still has /dev/shm. */
int result_file_create(struct buf *path)
{
	const char *const folders[] = { getenv("TMPDIR"), "/tmp", "/dev/shm" };
	uint64_t random;
	int error = 0;
	if (getrandom(&random, sizeof random, 0) != (ssize_t)sizeof random) return errno;

	for (size_t i = 0; i < COUNT_OF(folders); i++) {
		if (!folders[i] || folders[i][0] != '/') continue; /* the command may change its directory */
		buf_printf(path, "%s/thebes-result-%016llx", folders[i], (unsigned long long)random);
		const int fd = open(buf_str(path), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
		if (fd >= 0) {
			(void)close(fd);
			return 0;
		}
		if (!error) error = errno;
		buf_clear(path);
	}
	return error;
}

/* Reads a little more than a result may have. Returns NULL, or the problem. */
static const char *result_file_load(const char *path, struct buf *text)
{
	const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0) return errno == ENOENT ? NULL : strerror(errno);

	uint8_t part[4 * KIB];
	ssize_t n = 0;
	while (text->n <= FILE_BYTES_MAX && (n = read(fd, part, sizeof part)) > 0) buf_append(text, part, (size_t)n);
	const char *problem = n < 0 ? strerror(errno) : n > 0 ? RESULT_TOO_LARGE : NULL;
	(void)close(fd);
	return problem;
}

/* Copies JSON onto one line, so that its numbers keep all their digits. Other text becomes a string. */
static void result_print(struct buf *to, struct slice text)
{
	const size_t flags = JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL;
	json_t *value = json_loadb((const char *)text.p, text.n, flags, NULL);
	if (value) {
		for (size_t i = 0; i < text.n; i++)
			if (text.p[i] >= ' ') buf_append_byte(to, text.p[i]);
	} else {
		json_string_print(to, text);
	}
	json_decref(value);
}

const char *result_file_read(const char *path, uint64_t payload_max, struct buf *header)
{
	struct buf content = { 0 }, json = { 0 };
	const char *problem = result_file_load(path, &content);
	struct slice text = buf_slice(&content);
	while (text.n && (text.p[text.n - 1] == '\n' || text.p[text.n - 1] == '\r')) text.n--;

	if (!problem && !utf8_is_valid(text)) problem = "it is not UTF-8 text";
	if (!problem && text.n) result_print(&json, text);
	if (json.n > RESULT_BYTES_MAX) problem = RESULT_TOO_LARGE;
	if (!problem && json.n && payload_max && json.n + sizeof(RESULT_START RESULT_END "+ACK") > payload_max)
		problem = "it exceeds the server's max_payload";

	/* The server records a value that is no JSON as a dropped result. */
	if (problem || json.n) buf_printf(header, RESULT_START "%s" RESULT_END, problem ? "dropped" : buf_str(&json));
	buf_deinit(&content);
	buf_deinit(&json);
	return problem;
}

/* The command may overwrite the file, or append to it. */
void progress_file_read(const char *path, struct buf *header)
{
	uint8_t tail[2 * PROGRESS_BYTES_MAX];
	struct stat status;
	const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0) return;
	const off_t size = fstat(fd, &status) == 0 ? status.st_size : 0;
	const off_t from = size > (off_t)sizeof tail ? size - (off_t)sizeof tail : 0;
	const ssize_t n = pread(fd, tail, sizeof tail, from);
	(void)close(fd);

	size_t end = n > 0 ? (size_t)n : 0;
	while (end && (tail[end - 1] == '\n' || tail[end - 1] == '\r')) end--;
	size_t start = end;
	while (start && tail[start - 1] != '\n' && tail[start - 1] != '\r') start--;
	const bool is_whole = start > 0 || from == 0;
	if (is_whole && end > start && end - start <= PROGRESS_BYTES_MAX)
		(void)header_append(header, SLICE(PROGRESS_HEADER), slice_of(tail + start, end - start));
}

void result_file_remove(struct buf *path)
{
	if (path->n) (void)unlink(buf_str(path));
	buf_clear(path);
}
