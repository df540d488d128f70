/* SPDX-License-Identifier: Apache-2.0 */
/* heap — intrusive pairing heap with a 64-bit key. Equal keys leave the heap in the order of insertion, so that a
 * simulation depends only on its seed. Does not allocate. */
#ifndef THEBES_BASE_HEAP_H
#define THEBES_BASE_HEAP_H

#include <stdint.h>

struct heap_node {
	struct heap_node *child, *next, *prev; /* borrowed; prev is the parent for a first child */
	uint64_t key, order;
};
struct heap {
	struct heap_node *root; /* borrowed */
	struct heap_node *last; /* borrowed, or NULL: the end of a chain of rising keys */
	uint64_t order_next, root_link_count;
	uint64_t count;
};

void heap_insert(struct heap *h, struct heap_node *n, uint64_t key); /* n must be zeroed or removed */
void heap_remove(struct heap *h, struct heap_node *n);
static inline struct heap_node *heap_min(const struct heap *h) { return h->root; }
/* Returns true while the node is in a heap (there, order is never 0). */
static inline bool heap_is_linked(const struct heap_node *n) { return n->order != 0; }

#endif
