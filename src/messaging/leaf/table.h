/* SPDX-License-Identifier: Apache-2.0 */
/* table — the interest of one account, shared by all its leaf connections. A hub announces the subjects of each site to
 * all others, so a copy for each connection would grow with the square of their number.
 *
 *   log, by the last change:   [ a ][   ][ c ][ b q ][ d ]      a changed entry moves to the end, and leaves a hole
 *                                      ^               ^
 *                                   cursor          cursor      a position, and two bits for each entry
 *
 * An entry counts its members by kind and by origin, so each connection derives its own count in constant time. The bits
 * record what a connection has sent: nats-server counts a repeated LS+ twice, and an LS- would disclose a subject that
 * the other side may not see. An entry without members lasts until each cursor that has sent it has withdrawn it. */
#ifndef THEBES_LEAF_TABLE_H
#define THEBES_LEAF_TABLE_H

#include "thebes/base.h"

/* Subs of one kind are announced to the same connections. Only the first three kinds may have an origin. */
enum leaf_kind {
	LEAF_KIND_SPOKE,        /* of a spoke of this node */
	LEAF_KIND_DISTANT,      /* of a hub, or of a spoke of another node */
	LEAF_KIND_REMOTE,       /* of another node, or behind a gateway */
	LEAF_KIND_LOCAL,        /* of a client of this node */
	LEAF_KIND_PRIVATE,      /* private, with a queue or as a shadow */
	LEAF_KIND_STREAM,       /* other private subs: of streams and the API */
	LEAF_KIND_STREAM_QUEUE, /* the same subs as members of leafs.stream_queue */
	LEAF_KIND_COUNT,
	LEAF_KINDS_WITH_ORIGIN = LEAF_KIND_LOCAL,
};

struct leaf_source {
	uint64_t origin; /* identifies the cluster from which the interest came; 0: none */
	enum leaf_kind kind;
};

/* The sources that a connection announces: these kinds, of every origin but its own. */
struct leaf_view {
	uint64_t origin;
	unsigned kinds; /* a bit for each */
};
static inline bool leaf_view_includes(struct leaf_view v, struct leaf_source s)
{
	return v.kinds >> s.kind & 1 && s.origin != v.origin;
}

struct leaf_entry {
	uint64_t members[LEAF_KIND_COUNT];
	uint64_t version;         /* of the last change; 0: it is not in the log */
	struct leaf_source last;  /* of that change */
	uint64_t earlier_version; /* of the last change by another source */
	uint32_t id;
	uint32_t refs; /* marks of cursors, and leaf_table_ref */
	uint32_t subject_bytes, key_bytes;
	uint8_t key[]; /* "subject" or "subject queue" */
};
static inline struct slice leaf_entry_key(const struct leaf_entry *e) { return slice_of(e->key, e->key_bytes); }
static inline struct slice leaf_entry_subject(const struct leaf_entry *e) { return slice_of(e->key, e->subject_bytes); }
static inline struct slice leaf_entry_queue(const struct leaf_entry *e)
{
	return e->key_bytes > e->subject_bytes ? slice_from(leaf_entry_key(e), e->subject_bytes + 1) : SLICE_NULL;
}

struct leaf_change;
struct leaf_table {
	uint64_t version;              /* of the last change */
	struct map entries;            /* key -> struct leaf_entry (owned) */
	struct map shares;             /* entry and origin -> struct leaf_share (owned) */
	ARRAY(struct leaf_change) log; /* by version */
	size_t hole_count;
	struct leaf_entry **by_id; /* owned array; NULL for a free id */
	uint32_t *free_ids;        /* owned */
	uint32_t id_count, id_cap, free_count;
	size_t dropped_entries_at, dropped_shares_at;
	struct buf key; /* scratch */
};
void leaf_table_init(struct leaf_table *t, uint64_t seed);
/* Frees up to `count` items of a table without cursors, which is unusable from then on. Returns true after the last. */
bool leaf_table_drop(struct leaf_table *t, size_t count);
/* Records that a sub stands for `now` members instead of `before`. Equal numbers mean that its guard has changed. */
void leaf_table_count(struct leaf_table *t, struct slice subject, struct slice queue, struct leaf_source source,
	uint32_t before, uint32_t now);
struct leaf_entry *leaf_table_find(struct leaf_table *t, struct slice subject, struct slice queue); /* or NULL */
struct leaf_entry *leaf_table_ref(struct leaf_table *t, struct slice subject, struct slice queue);  /* may create it */
void leaf_table_unref(struct leaf_table *t, struct leaf_entry *e);
uint64_t leaf_table_members(const struct leaf_table *t, const struct leaf_entry *e, struct leaf_view view);

enum leaf_mark { LEAF_MARK_NONE, LEAF_MARK_SENT, LEAF_MARK_GUARDED /* sent with guards */ };

/* Zeroed: at the start of the log, without marks. */
struct leaf_cursor {
	uint64_t version;         /* it has passed all changes up to this one */
	uint64_t settled_version; /* of the table when it last reached the end */
	size_t at;                /* its index in the log, unless that was compacted since */
	struct buf marks;         /* by entry id */
};
static inline bool leaf_cursor_is_behind(const struct leaf_cursor *c, const struct leaf_table *t)
{
	return c->version < t->version;
}
static inline void leaf_cursor_rewind(struct leaf_cursor *c) { c->version = c->settled_version = 0; }
/* Returns the next changed entry; NULL at the end. *is_news is false if the view has no part in the changes. */
struct leaf_entry *leaf_cursor_next(
	struct leaf_cursor *c, const struct leaf_table *t, struct leaf_view view, bool *is_news);
enum leaf_mark leaf_cursor_mark(const struct leaf_cursor *c, const struct leaf_entry *e);
/* LEAF_MARK_NONE may free the entry. */
void leaf_cursor_set_mark(struct leaf_cursor *c, struct leaf_table *t, struct leaf_entry *e, enum leaf_mark mark);
/* Removes the marks of about `count` entries. Returns true after the last; the cursor then holds no memory. */
bool leaf_cursor_drop(struct leaf_cursor *c, struct leaf_table *t, size_t count);

#endif
