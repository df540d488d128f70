/* SPDX-License-Identifier: Apache-2.0 */
/* stream/read_cache — the entries that the streams of a node have read from disk. They use memory that the budget has to
 * spare, and the least recently used ones are evicted when messages need it. */
#ifndef THEBES_STREAM_READ_CACHE_H
#define THEBES_STREAM_READ_CACHE_H

#include "thebes/base.h"

/* It must outlive its streams. */
struct read_cache {
	const struct mem_quota *memory; /* borrowed: of the node, set by the owner; NULL: no limit */
	struct list by_use;             /* of chunks, last used at the back */
	size_t bytes;
	size_t stream_count; /* those with chunks */
};

void read_cache_init(struct read_cache *all);
/* Evicts chunks until the rest fits beside the other users of the budget. For the end of each turn. */
void read_cache_trim(struct read_cache *all);

#endif
