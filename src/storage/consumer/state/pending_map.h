/* SPDX-License-Identifier: Apache-2.0 */
/* pending_map — the pending messages of a consumer by sequence. Most are neighbours in the stream, so the low bits of a
 * sequence select its slot in a ring, without hashing or probing. A message whose slot is taken goes to a hash map. */
#ifndef THEBES_CONSUMER_STATE_PENDING_MAP_H
#define THEBES_CONSUMER_STATE_PENDING_MAP_H

#include "thebes/base.h"

struct pending;

struct pending_map {
	size_t count;
	struct pending **ring; /* owned; NULL before the first message. The messages are borrowed */
	size_t slot_count;     /* a power of two */
	struct map others;
};

void pending_map_init(struct pending_map *m, uint64_t seed);
void pending_map_clear(struct pending_map *m);                               /* frees its memory, but no message */
struct pending *pending_map_get(const struct pending_map *m, uint64_t sseq); /* NULL if absent */
void pending_map_add(struct pending_map *m, struct pending *p);              /* its sequence is absent */
void pending_map_remove(struct pending_map *m, const struct pending *p);

#endif
