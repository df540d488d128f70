/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD: a disk that takes 1 MB a second while the file that SLOW_WRITES_FILE names exists. */
#include <dlfcn.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

constexpr ssize_t BYTES_PER_MS = 1000;

ssize_t pwritev(int fd, const struct iovec *iovec, int count, off_t offset)
{
	ssize_t (*next)(int, const struct iovec *, int, off_t) = dlsym(RTLD_NEXT, "pwritev");
	const char *path = getenv("SLOW_WRITES_FILE"); // NOLINT(concurrency-mt-unsafe): nothing sets a variable
	const ssize_t written = next(fd, iovec, count, offset);

	if (written > 0 && path && access(path, F_OK) == 0) (void)poll(nullptr, 0, (int)(written / BYTES_PER_MS));
	return written;
}
