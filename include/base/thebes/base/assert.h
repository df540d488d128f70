/* SPDX-License-Identifier: Apache-2.0 */
/* assert — checks that stay on in every build. ASSERT is for conditions that only a bug of this program can violate.
 * Input from sockets and disks is checked and handled, never asserted. A failing assertion prints expression and
 * place, then the output of the thread's context (the node's trace ring), and aborts. */
#ifndef THEBES_BASE_ASSERT_H
#define THEBES_BASE_ASSERT_H

#include <stddef.h>

#define ASSERT(expr) ((expr) ? (void)0 : assert_failed(#expr, __FILE__, __LINE__, __func__))
#define UNREACHABLE() assert_failed("unreachable", __FILE__, __LINE__, __func__)

#define must_check [[nodiscard]]
#define printf_like(at, first) __attribute__((format(printf, at, first)))
#define CONTAINER_OF(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

[[noreturn]] void assert_failed(const char *expr, const char *file, int line, const char *func);

/* Sets what a failing assertion on this thread prints besides its place: `print(arg)` is called once, before
 * abort(). The node sets it at the start of each turn, so that a process with three nodes prints the ring of the
 * right one. NULL clears it. */
typedef void assert_print_fn(void *arg);
void assert_context_set(assert_print_fn *print, void *arg);

/* Sets a function that records a crash on disk: `note(arg)` is called once, by a failing assertion after printing,
 * or by assert_crashed. Async-signal-safe. NULL clears it. */
typedef void assert_note_fn(void *arg);
void assert_note_set(assert_note_fn *note, void *arg);
/* For the process's handler of fatal signals that this thread caused. Async-signal-safe. */
void assert_crashed(void);

#endif
