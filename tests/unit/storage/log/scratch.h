/* SPDX-License-Identifier: Apache-2.0 */
/* scratch — where the tests of the log keep their files. */
#ifndef THEBES_TESTS_SCRATCH_H
#define THEBES_TESTS_SCRATCH_H

#include <sys/statvfs.h>
#include <unistd.h>

#include "thebes/base.h"

/* Returns a file system in memory if there is one with space for parallel tests. A container's has only 64 MiB. */
static inline const char *scratch_root(void)
{
	struct statvfs memory;
	if (access("/dev/shm", W_OK) != 0 || statvfs("/dev/shm", &memory) != 0) return "/tmp";
	return (uint64_t)memory.f_bavail * memory.f_frsize >= GIB ? "/dev/shm" : "/tmp";
}

#endif
