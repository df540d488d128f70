/* SPDX-License-Identifier: Apache-2.0 */
/* extent — 2 MiB of zeroed memory, in one huge page if the system has one. For large tables that are read at random: with
 * small pages, finding the page costs as much as reading from it. */
#ifndef THEBES_BASE_EXTENT_H
#define THEBES_BASE_EXTENT_H

enum { EXTENT_BYTES = 2 * 1024 * 1024 };

/* Never NULL; aborts like mem_alloc. The system supplies the memory when it is first written. */
void *extent_alloc(void) __attribute__((returns_nonnull));
void extent_free(void *extent); /* NULL allowed */

#endif
