/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/subject_index.h"

#include "thebes/wire.h"

/* Later tokens are only compared. This bounds the recursion, and the memory for a subject of thousands of tokens. */
enum { DEPTH_MAX = 16 };

struct subject_node {
	struct subject_node *parent; /* borrowed; NULL: the root */
	struct map children;         /* token, also `*` and `>` -> struct subject_node (owned) */
	struct list subjects;        /* of struct indexed_subject that end here, or continue below DEPTH_MAX */
	size_t token_bytes;
	uint8_t token[];
};

struct indexed_subject {
	struct list link;
	struct indexed_subject *next; /* owned: of the same owner */
	struct subject_node *node;    /* borrowed */
	void *owner;                  /* borrowed */
	size_t pattern_bytes;
	uint8_t pattern[];
};

static struct slice subject_node_token(const void *item)
{
	const struct subject_node *node = item;
	return slice_of(node->token, node->token_bytes);
}

static struct subject_node *subject_node_new(struct subject_node *parent, struct slice token, uint64_t seed)
{
	struct subject_node *node = mem_zalloc(sizeof *node + token.n);
	node->parent = parent;
	map_init(&node->children, seed, subject_node_token);
	list_init(&node->subjects);
	node->token_bytes = token.n;
	if (token.n) memcpy(node->token, token.p, token.n);
	if (parent) (void)map_put(&parent->children, node);
	return node;
}

void subject_index_add(struct subject_index *index, struct slice pattern, void *owner, struct indexed_subject **owned)
{
	if (!index->root) index->root = subject_node_new(NULL, SLICE_NULL, index->seed);
	struct subject_node *node = index->root;
	struct slice token;
	for (size_t at = 0, depth = 0; depth < DEPTH_MAX && subject_next(pattern, &at, &token); depth++) {
		struct subject_node *child = map_get(&node->children, token);
		node = child ? child : subject_node_new(node, token, index->seed);
	}
	struct indexed_subject *s = mem_alloc(sizeof *s + pattern.n);
	*s = (struct indexed_subject) { .next = *owned, .node = node, .owner = owner, .pattern_bytes = pattern.n };
	memcpy(s->pattern, pattern.p, pattern.n);
	list_push_back(&node->subjects, &s->link);
	*owned = s;
}

/* Frees the node and those above it, as far as nothing is left in them. */
static void subject_node_prune(struct subject_index *index, struct subject_node *node)
{
	while (node && node->children.count == 0 && list_is_empty(&node->subjects)) {
		struct subject_node *parent = node->parent;
		if (parent)
			(void)map_del(&parent->children, subject_node_token(node));
		else
			index->root = NULL;
		map_deinit(&node->children);
		mem_free(node);
		node = parent;
	}
}

void subject_index_remove(struct subject_index *index, struct indexed_subject **owned)
{
	for (struct indexed_subject *s; (s = *owned) != NULL; mem_free(s)) {
		*owned = s->next;
		list_remove(&s->link);
		subject_node_prune(index, s->node);
	}
}

static bool overlap_search_may_visit(struct overlap_search *q)
{
	return ++q->visit_count <= q->visits_max || q->visits_max == 0;
}

/* Searches the node and the branches below it that the tokens of the pattern from `at` on can reach. */
static bool subject_node_search(const struct subject_node *node, struct overlap_search *q, size_t at)
{
	if (!overlap_search_may_visit(q)) return false;
	LIST_EACH (link, &node->subjects) {
		const struct indexed_subject *s = CONTAINER_OF(link, struct indexed_subject, link);
		if (!overlap_search_may_visit(q)) return false;
		if (subject_overlaps(slice_of(s->pattern, s->pattern_bytes), q->pattern) && !q->each(q->arg, s->owner))
			return false;
	}

	struct slice token;
	size_t next = at;
	if (!subject_next(q->pattern, &next, &token)) return true;

	const struct subject_node *child;
	const bool is_rest = slice_eq(token, SLICE(">"));
	if (is_rest || slice_eq(token, SLICE("*"))) {
		for (size_t i = 0; (child = map_next(&node->children, &i)) != NULL;)
			if (!subject_node_search(child, q, is_rest ? at : next)) return false;
		return true;
	}

	const struct slice tokens[] = { token, SLICE("*"), SLICE(">") };
	for (size_t i = 0; i < COUNT_OF(tokens); i++)
		if ((child = map_get(&node->children, tokens[i])) != NULL && !subject_node_search(child, q, next))
			return false;
	return true;
}

bool subject_index_search(const struct subject_index *index, struct overlap_search *q)
{
	return !index->root || subject_node_search(index->root, q, 0);
}
