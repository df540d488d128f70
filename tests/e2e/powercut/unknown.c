/* SPDX-License-Identifier: Apache-2.0 */
/* Functions that the server uses for other purposes, and that could also change the store without a record in the undo log.
 * Such a use ends the process. powercut_calls.py finds the functions that the library does not have at all. */
#undef _FORTIFY_SOURCE /* its headers define dprintf */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "powercut.h"

NEXT(FILE *, fopen, (const char *, const char *))
NEXT(int, fchmod, (int, mode_t))
NEXT(int, ioctl, (int, unsigned long, ...))
NEXT(long, syscall, (long, ...))

static void refuse_if_tracked(int fd, const char *call)
{
	struct stat st;
	if (fd_is_tracked(fd, &st)) stop("%s on a file of the store is not modelled", call);
}

/* The streams of libc write by an internal function, which cannot be replaced. */
FILE *fopen(const char *name, const char *mode)
{
	char path[PATH_MAX];
	if (strpbrk(mode, "wa+") && name_is_tracked(AT_FDCWD, name, path))
		stop("fopen for writing is not modelled: %s", path);
	return next_fopen()(name, mode);
}
ALIAS(FILE *, fopen64, (const char *, const char *), fopen)

int dprintf(int fd, const char *format, ...)
{
	va_list args;
	refuse_if_tracked(fd, "dprintf");
	va_start(args, format);
	int n = vdprintf(fd, format, args);
	va_end(args);
	return n;
}

int __dprintf_chk(int fd, int level, const char *format, ...);
int __dprintf_chk(int fd, int level, const char *format, ...)
{
	va_list args;
	(void)level;
	refuse_if_tracked(fd, "dprintf");
	va_start(args, format);
	int n = vdprintf(fd, format, args);
	va_end(args);
	return n;
}

int fchmod(int fd, mode_t mode)
{
	refuse_if_tracked(fd, "fchmod");
	return next_fchmod()(fd, mode);
}

int ioctl(int fd, unsigned long request, ...)
{
	/* The flags decide where btrfs places blocks, not what they contain. Python makes the other requests for each file. */
	static const unsigned long harmless[] = { FS_IOC_GETFLAGS, FS_IOC_SETFLAGS, FIOCLEX, FIONCLEX, TCGETS };
	va_list args;
	va_start(args, request);
	void *argument = va_arg(args, void *);
	va_end(args);
	bool is_harmless = false;
	for (size_t i = 0; i < sizeof harmless / sizeof *harmless; i++) is_harmless |= request == harmless[i];
	if (!is_harmless) refuse_if_tracked(fd, "ioctl");
	return next_ioctl()(fd, request, argument);
}

static bool syscall_is_harmless(long number)
{
	static const long harmless[] = { SYS_capget, SYS_capset, SYS_execve, SYS_futex, SYS_getrandom, SYS_gettid,
		SYS_landlock_add_rule, SYS_landlock_create_ruleset, SYS_landlock_restrict_self, SYS_membarrier,
		SYS_mlock2, SYS_preadv, SYS_read, SYS_recvmmsg, SYS_sendmmsg, SYS_statx };
	for (size_t i = 0; i < sizeof harmless / sizeof *harmless; i++)
		if (number == harmless[i]) return true;
	return false;
}

static bool address_is_in_libuv(const void *address)
{
	Dl_info info;
	return dladdr(address, &info) && strstr(info.dli_fname, "/libuv.so");
}

/* libuv and the allocator of Python make some calls themselves. */
long syscall(long number, ...)
{
	long a[6];
	va_list args;
	va_start(args, number);
	for (int i = 0; i < 6; i++) a[i] = va_arg(args, long);
	va_end(args);
	if (!active() || syscall_is_harmless(number)) return next_syscall()(number, a[0], a[1], a[2], a[3], a[4], a[5]);
	if (number == SYS_open) return open((const char *)a[0], (int)a[1], (mode_t)a[2]);
	if (number == SYS_close) return close((int)a[0]);
	if (number == SYS_dup3) return dup3((int)a[0], (int)a[1], (int)a[2]);
	if (number == SYS_pwritev) return pwritev((int)a[0], (const struct iovec *)a[1], (int)a[2], (off_t)a[3]);
	if (number == SYS_pwritev2)
		return pwritev2((int)a[0], (const struct iovec *)a[1], (int)a[2], (off_t)a[3], (int)a[5]);
	if (number == SYS_fdatasync) return fdatasync((int)a[0]);
	if (number == SYS_fsync) return fsync((int)a[0]);
	if (number == SYS_syncfs) return syncfs((int)a[0]);
	/* Since 1.45 every loop of libuv asks for a ring, and works without one. */
	if (number == SYS_io_uring_setup && address_is_in_libuv(__builtin_return_address(0))) {
		errno = ENOSYS;
		return -1;
	}
	stop("system call %ld is not modelled", number); /* powercut.py adds its name */
}
