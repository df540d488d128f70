/* SPDX-License-Identifier: Apache-2.0 */
/* extent — 2 MiB of zeroed memory, in one huge page if the system has one. For large tables that are read at random: with
 * small pages, finding the page costs as much as reading from it. The loop takes its extents from an extent_pool. */
#ifndef THEBES_BASE_EXTENT_H
#define THEBES_BASE_EXTENT_H

enum { EXTENT_BYTES = 2 * 1024 * 1024 };

/* Aborts like mem_alloc. May take many milliseconds, while the kernel makes space for a huge page. */
void *extent_alloc(void) __attribute__((returns_nonnull));
/* The same without that wait: the extent has small pages, which the kernel may join later. */
void *extent_alloc_lazily(void) __attribute__((returns_nonnull));
void extent_free(void *extent); /* NULL allowed */

#endif
