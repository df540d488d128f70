/* SPDX-License-Identifier: Apache-2.0 */
/* heap — pairing heap: insert links in O(1), remove merges the children in two passes, O(log n) amortised.
 *
 *        root                 children of a node are a list: node->child is the first, ->next the following ones;
 *       /                     ->prev is the previous one, for the first child the parent
 *   child ── next ── next */
#include <stddef.h>

#include "thebes/base/assert.h"
#include "thebes/base/heap.h"

enum { HEAP_SMALL_COUNT = 4096 };

static bool heap_is_before(const struct heap_node *a, const struct heap_node *b)
{
	return a->key != b->key ? a->key < b->key : a->order < b->order;
}

static void heap_adopt(struct heap_node *parent, struct heap_node *child)
{
	child->next = parent->child;
	if (child->next) child->next->prev = child;
	child->prev = parent;
	parent->child = child;
}

/* Links two roots (either may be NULL): the later one becomes the first child of the earlier one. */
static struct heap_node *heap_link(struct heap_node *a, struct heap_node *b)
{
	if (!a) return b;
	if (!b) return a;
	if (heap_is_before(b, a)) {
		struct heap_node *swap = a;
		a = b;
		b = swap;
	}
	heap_adopt(a, b);
	a->next = a->prev = NULL;
	return a;
}

/* Links the siblings in pairs from left to right, then the pairs from right to left. Uses loops, because the list of
 * siblings may be as long as the heap. */
static struct heap_node *heap_merge(struct heap_node *first)
{
	struct heap_node *pairs = NULL;
	while (first) {
		struct heap_node *a = first, *b = a->next;
		first = b ? b->next : NULL;
		a->next = a->prev = NULL;
		if (b) b->next = b->prev = NULL;
		struct heap_node *pair = heap_link(a, b);
		pair->next = pairs;
		pairs = pair;
	}
	struct heap_node *root = NULL;
	while (pairs) {
		struct heap_node *next = pairs->next;
		pairs->next = NULL;
		root = heap_link(root, pairs);
		pairs = next;
	}
	return root;
}

/* New keys mostly become children of the root, and its removal would visit each of them: a million at once. So a large
 * heap links the newest children like the carries of a binary counter, which leaves the root about log n of them. */
static void heap_carry(struct heap *h)
{
	struct heap_node *root = h->root;
	for (uint64_t bits = h->root_link_count; bits % 2 == 0 && root->child && root->child->next; bits /= 2) {
		struct heap_node *rest = root->child->next->next, *pair = heap_link(root->child, root->child->next);
		pair->prev = root;
		pair->next = rest;
		if (rest) rest->prev = pair;
		root->child = pair;
	}
}

/* Deadlines mostly rise. Such nodes form a chain, from which any one is removed without a comparison. */
void heap_insert(struct heap *h, struct heap_node *n, uint64_t key)
{
	ASSERT(!heap_is_linked(n));
	*n = (struct heap_node) { .key = key, .order = ++h->order_next };
	h->count++;
	if (h->last && key >= h->last->key) {
		heap_adopt(h->last, n);
		h->last = n;
		return;
	}

	if (!h->last) h->last = n;
	h->root = heap_link(h->root, n);
	h->root_link_count++;
	if (h->count > HEAP_SMALL_COUNT) heap_carry(h);
}

/* Puts a root, which may be NULL, in the place of n among its siblings. */
static void heap_replace(const struct heap_node *n, struct heap_node *with)
{
	struct heap_node **link = n->prev->child == n ? &n->prev->child : &n->prev->next;
	*link = with ? with : n->next;
	if (n->next) n->next->prev = with ? with : n->prev;
	if (!with) return;
	with->prev = n->prev;
	with->next = n->next;
}

void heap_remove(struct heap *h, struct heap_node *n)
{
	ASSERT(heap_is_linked(n));
	ASSERT(h->count > 0);
	struct heap_node *children = heap_merge(n->child);
	if (n == h->root) {
		h->root = children;
	} else {
		ASSERT(n->prev != NULL);
		heap_replace(n, children);
	}
	if (n == h->last) h->last = NULL;
	h->count--;
	*n = (struct heap_node) { 0 };
}
