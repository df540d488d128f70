/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/base/extent.h"

#include <sys/mman.h>

#include "thebes/base/mem.h"

enum { PAGE_BYTES_MIN = 4096 };

/* Keeps the highest aligned part of a larger mapping. Mappings grow downwards, so that part joins the extent before it,
 * and the number of mappings stays small. */
static uint8_t *extent_map(void)
{
	uint8_t *p = mmap(NULL, (size_t)2 * EXTENT_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (p == MAP_FAILED) mem_abort(EXTENT_BYTES);
	size_t after = (uintptr_t)p % EXTENT_BYTES, before = EXTENT_BYTES - after;
	(void)munmap(p, before);
	if (after) (void)munmap(p + before + EXTENT_BYTES, after);
	return p + before;
}

static void page_touch(volatile uint8_t *p) { *p = 0; }

void *extent_alloc(void)
{
	uint8_t *extent = extent_map();
	(void)madvise(extent, EXTENT_BYTES, MADV_HUGEPAGE);
	for (size_t at = 0; at < EXTENT_BYTES; at += PAGE_BYTES_MIN) page_touch(extent + at);
	return extent;
}

/* Touches a page before madvise: that keeps later faults from waiting for a huge page. */
void *extent_alloc_lazily(void)
{
	uint8_t *extent = extent_map();
	page_touch(extent);
	(void)madvise(extent, EXTENT_BYTES, MADV_HUGEPAGE);
	return extent;
}

void extent_free(void *extent)
{
	if (extent) (void)munmap(extent, EXTENT_BYTES);
}
