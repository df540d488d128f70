/* SPDX-License-Identifier: Apache-2.0 */
/* tags — what the tags of nodes and streams mean (docs/operate/placement.md). As in nats-server, letter case does not matter, a
 * stream's tag `!x` excludes the nodes with `x`, and a stream that names a zone is not spread over zones. */
#include "plan.h"

#define DEDICATED_PREFIX SLICE("dedicated:")

bool tags_next(struct slice *tags, struct slice *tag)
{
	ptrdiff_t end = tags->n ? slice_find(*tags, '\0') : -1;
	if (end < 0) return false;
	*tag = slice_first(*tags, (size_t)end);
	*tags = slice_from(*tags, (size_t)end + 1);
	return true;
}

static bool tag_has_prefix(struct slice tag, struct slice prefix)
{
	return prefix.n && tag.n >= prefix.n && slice_eq_nocase(slice_first(tag, prefix.n), prefix);
}

/* Returns the first tag with the prefix; empty if there is none. */
static struct slice tags_find_prefix(struct slice tags, struct slice prefix)
{
	for (struct slice tag; tags_next(&tags, &tag);)
		if (tag_has_prefix(tag, prefix)) return tag;
	return SLICE_NULL;
}

static bool tags_contain(struct slice tags, struct slice wanted)
{
	for (struct slice tag; tags_next(&tags, &tag);)
		if (slice_eq_nocase(tag, wanted)) return true;
	return false;
}

/* The names of accounts differ by case. */
static bool tags_name_account(struct slice tags, struct slice account)
{
	for (struct slice tag; tags_next(&tags, &tag);)
		if (tag_has_prefix(tag, DEDICATED_PREFIX) && slice_eq(slice_from(tag, DEDICATED_PREFIX.n), account))
			return true;
	return false;
}

struct slice plan_zone_tag(const struct plan_cluster *c, int number)
{
	return tags_find_prefix(c->nodes[number].tags, c->unique_tag);
}

/* A node whose tags are not known has not announced them yet. It is a zone of its own, so that streams can be created
 * meanwhile. */
void plan_read_tags(struct plan_cluster *c)
{
	struct slice zones[PLAN_NODES_MAX];
	c->dedicated = c->closed = c->zoneless = 0;
	for (int i = 0; i < (int)c->node_count; i++) {
		struct plan_node *n = &c->nodes[i];
		zones[i] = plan_zone_tag(c, i);
		n->zone = 0;
		if (!n->is_removed && tags_find_prefix(n->tags, DEDICATED_PREFIX).n) c->dedicated |= node_bit(i);
		if (tags_contain(n->tags, SLICE("!jetstream"))) c->closed |= node_bit(i);
		if (n->has_known_tags && !zones[i].n) c->zoneless |= node_bit(i);
		for (int k = 0; zones[i].n && k < i; k++) {
			if (!slice_eq_nocase(zones[i], zones[k])) continue;
			n->zone |= node_bit(k);
			c->nodes[k].zone |= node_bit(i);
		}
	}
}

void plan_match_tags(const struct plan_cluster *c, struct slice account, struct slice tags, struct plan_need *need)
{
	unsigned own = 0;
	for (int i = 0; c->dedicated >> i; i++)
		if (nodes_have(c->dedicated, i) && tags_name_account(c->nodes[i].tags, account)) own |= node_bit(i);
	unsigned allowed = (own ? own : ((1u << c->node_count) - 1) & ~(unsigned)c->dedicated) & ~(unsigned)c->closed;
	need->spreads = c->unique_tag.n > 0;
	for (struct slice tag; tags_next(&tags, &tag);) {
		bool excludes = slice_has_prefix(tag, SLICE("!"));
		if (excludes) tag = slice_from(tag, 1);
		if (!excludes && tag_has_prefix(tag, c->unique_tag)) need->spreads = false;
		for (int i = 0; allowed >> i; i++)
			if (tags_contain(c->nodes[i].tags, tag) == excludes) allowed &= ~(unsigned)node_bit(i);
	}
	need->allowed = (uint16_t)(need->spreads ? allowed & ~(unsigned)c->zoneless : allowed);
}
