/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/base/extent.h"

#include <sys/mman.h>

#include "thebes/base/mem.h"

/* Keeps the highest aligned part of a larger mapping. Mappings grow downwards, so that part joins the extent before it,
 * and the number of mappings stays small. */
void *extent_alloc(void)
{
	const size_t mapped = (size_t)2 * EXTENT_BYTES;
	uint8_t *p = mmap(NULL, mapped, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (p == MAP_FAILED) mem_abort(EXTENT_BYTES);
	size_t after = (uintptr_t)p % EXTENT_BYTES, before = EXTENT_BYTES - after;
	(void)munmap(p, before);
	if (after) (void)munmap(p + before + EXTENT_BYTES, after);
	(void)madvise(p + before, EXTENT_BYTES, MADV_HUGEPAGE);
	return p + before;
}

void extent_free(void *extent)
{
	if (extent) (void)munmap(extent, EXTENT_BYTES);
}
