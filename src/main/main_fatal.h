/* SPDX-License-Identifier: Apache-2.0 */
/* main_fatal — handles fatal signals that a bug of this program caused: records the current operation
 * (assert_crashed), then lets the process end as usual, with a core file or a sanitizer's report. */
#ifndef THEBES_MAIN_FATAL_H
#define THEBES_MAIN_FATAL_H

#include <stdint.h>

/* For the loop thread, in memory that outlives it. */
struct main_fatal {
	bool has_stack;
	uint8_t stack[64 * 1024]; /* for the handler, because the thread's own stack may have overflowed */
};
void main_fatal_watch(struct main_fatal *f);
/* The handlers stay; the caller may reuse the stack. */
void main_fatal_end(struct main_fatal *f);

#endif
