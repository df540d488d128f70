/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD, behind that of the power cut: pwritev writes, but returns only when the file that
 * HELD_WRITE_FILE names exists. */
#include <dlfcn.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwritev(int fd, const struct iovec *iovec, int count, off_t offset)
{
	ssize_t (*next)(int, const struct iovec *, int, off_t) = dlsym(RTLD_NEXT, "pwritev");
	const char *path = getenv("HELD_WRITE_FILE"); // NOLINT(concurrency-mt-unsafe): nothing sets a variable
	ssize_t written = next(fd, iovec, count, offset);

	while (path && access(path, F_OK) != 0) (void)poll(NULL, 0, 1);
	return written;
}
