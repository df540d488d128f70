/* SPDX-License-Identifier: Apache-2.0 */
/* router_internal — declarations shared by the files of the router.
 *
 *   pattern ──map──> topic ─── plain members, queue groups of members (all as slots)
 *                      └── a topic with wildcards is also in the trie
 *   subject ──cache──> match: the slots of all receivers in one array, made from the matching topics */
#ifndef THEBES_ROUTER_INTERNAL_H
#define THEBES_ROUTER_INTERNAL_H

#include "thebes/router.h"
#include "thebes/wire.h"

/* ---- topic.c: patterns and their members ---- */

/* Slots. Most topics have one member, which is stored without an allocation. */
struct members {
	uint32_t *slots; /* owned, NULL if there is at most one member (`one`) */
	uint32_t count, cap, one;
};
static inline const uint32_t *members_slots(const struct members *m) { return m->slots ? m->slots : &m->one; }

struct queue_group {
	struct members members;
	uint32_t local_count;
	struct slice name; /* into text */
	uint8_t text[];
};
struct topic {
	struct members plain;
	uint32_t plain_local_count;
	bool is_wildcard;
	struct map groups;             /* name -> struct queue_group (owned) */
	struct router_trie_node *node; /* borrowed: its node in the trie, for wildcards */
	struct slice pattern;          /* into text */
	uint8_t text[];
};
struct slice topic_key(const void *item);
/* Returns the topic of a valid pattern; creates it if needed. */
struct topic *topic_get(struct router *r, struct slice pattern);
bool topic_is_empty(const struct topic *t);
void topic_free(struct router *r, struct topic *t);
/* Returns the group of that name; creates it if needed. */
struct queue_group *topic_group(struct topic *t, struct slice name);
/* Adds or removes s; both keep s->at of all members correct. */
void members_add(struct members *m, struct sub *s);
void members_remove(struct router *r, struct members *m, struct sub *s);

uint32_t slot_alloc(struct router *r, struct sub *s);
void slot_release(struct router *r, uint32_t slot);

/* ---- trie.c: patterns with wildcards ---- */

void trie_insert(struct router *r, struct topic *t);
void trie_remove(struct router *r, struct topic *t);
/* Appends every topic that matches the subject (all tokens non-empty) to r->found. Returns the length of the
 * prefix that has decided, with its last dot: of the other tokens only the number counts. */
size_t trie_find(struct router *r, struct slice subject);
void trie_free(struct router *r);
void found_add(struct router *r, struct topic *t);

static inline bool sub_is_of_own_link(const struct sub *s) /* a leaf connection or gateway of this node */
{
	return s->leaf == SUB_SPOKE || s->leaf == SUB_HUB || s->leaf == SUB_GATEWAY;
}

/* ---- cache.c: the receivers of a subject ---- */

struct match_group {
	uint32_t from, local_count, count; /* in match.slots: local members first */
	uint32_t local_weight;             /* the local members that are no shadows */
};
struct match {
	struct match *next_free;
	uint32_t pins;        /* publishes that use it now */
	uint32_t entry_count; /* entries of the cache that refer to it */
	uint32_t plain_count, slot_count, slot_cap, group_count, group_cap;
	bool exports_jobs;            /* it has `job_sites`, or a queue's sub and one of a link to another cluster */
	bool has_queue;               /* with exports_jobs: of this cluster */
	struct match_group job_sites; /* JOB_SITES_QUEUE, which is not among `groups` */
	uint32_t *slots;              /* owned: plain_count plain members, then those of the groups */
	struct match_group *groups;   /* owned */
};
/* Returns the match of a subject, pinned: release it with match_unpin. */
struct match *match_pin(struct router *r, struct slice subject);
void match_unpin(struct router *r, struct match *m);
/* Invalidates the cached matches of subjects that this pattern covers, after its members changed. */
void cache_invalidate(struct router *r, struct slice pattern, bool is_wildcard);
/* Counts a literal topic that is added (1) or removed (-1). */
void cache_count_literal(struct router *r, struct slice pattern, int change);
void cache_free(struct router *r);

/* ---- watch.c ---- */

static inline bool sub_has_interest(const struct sub *s, const struct msg *m)
{
	if (m->to.n && s->queue.n && slice_has_prefix(s->queue, QUEUE_WITHOUT_DELIVERIES)) return false;
	if (m->reply.n && slice_has_prefix(s->queue, QUEUE_OF_OBSERVERS)) return false;
	return !s->sink->ops->has_interest || s->sink->ops->has_interest(s->sink, s, m);
}
/* Only push consumers wait for guards to allow them, and only the subscription to an inbox outlasts the right to read.
 * But a leaf connection keeps any subscription of the other side, also one that is not allowed. */
static inline bool sub_may_have_guard(const struct sub *s)
{
	return !s->topic->is_wildcard && (s->is_remote || slice_has_prefix(s->subject, SLICE("_INBOX")));
}
/* Collects the watches of a subject whose subscriptions have changed. */
void watch_mark_due(struct router *r, struct slice subject);
/* Calls the collected watches. They may call the router, so this must be the last step of a public function. */
void watch_notify(struct router *r);
/* Reports the number of local members to the links. */
void interest_changed(struct router *r, const struct topic *t, const struct queue_group *g);
static inline uint32_t sub_members_count(const struct sub *s) { return s->weight ? s->weight : 1; }
void interest_sub_changed(struct router *r, const struct sub *s, uint32_t before, uint32_t now);

#endif
