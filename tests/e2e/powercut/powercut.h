/* SPDX-License-Identifier: Apache-2.0 */
/* What the two parts of the library share: powercut.c models calls, unknown.c refuses the others. */
#ifndef THEBES_TESTS_POWERCUT_H
#define THEBES_TESTS_POWERCUT_H

#include <dlfcn.h>
#include <sys/stat.h>

/* The libc's own functions: NEXT(int, fsync, (int)) declares next_fsync. */
#define NEXT(type, name, args)                                                                                         \
	static type(*next_##name(void)) args                                                                           \
	{                                                                                                              \
		static type(*found) args;                                                                              \
		if (!found) *(void **)(&found) = dlsym(RTLD_NEXT, #name);                                              \
		return found;                                                                                          \
	}
/* Another name of the same function: with 64-bit offsets, or as the headers' checks call it. */
#define ALIAS(type, name, args, real) type name args __attribute__((alias(#real)));

/* Every exported name counts as a call that the library knows (powercut_calls.py). */
#pragma GCC visibility push(hidden)

/* Ends the process. The reason is also stored beside the log, so that the cut fails in a test that expects the process to die. */
__attribute__((noreturn, format(printf, 1, 2))) void stop(const char *format, ...);
/* Returns false if the environment names no store. Then every call passes through. */
bool active(void);
/* Returns whether this is a regular file of the store; fills st. */
bool fd_is_tracked(int fd, struct stat *st);
/* Returns whether the name is in the store. `path` has PATH_MAX bytes, and receives the absolute path. */
bool name_is_tracked(int at, const char *name, char *path);

#pragma GCC visibility pop

#endif
