/* SPDX-License-Identifier: Apache-2.0 */
/* timeline — after an incident, operators need to know what happened and when. Each node keeps its events within fixed
 * limits (docs/internals/timeline.md). No I/O.
 *
 *   timeline ─> account ─> topic ─> events, oldest first
 *
 * A full timeline drops the oldest event of the largest topic of the largest account, so a storm displaces only itself. */
#ifndef THEBES_TIMELINE_H
#define THEBES_TIMELINE_H

#include "thebes/json.h"

enum {
	TIMELINE_BYTES_MAX = 2 * 1024 * 1024,
	TIMELINE_EVENT_BYTES_MAX = 8 * 1024,
	TIMELINE_KEY_EVENTS_MAX = 64, /* of one key; the first quarter and the newest ones stay */
	TIMELINE_PAGE_BYTES = 128 * 1024,
};
#define TIMELINE_AGE_MAX_NS SECONDS((uint64_t)30 * 86400)
#define TIMELINE_FOLD_NS SECONDS(10)

enum timeline_topic {
	TOPIC_RUNS,
	TOPIC_NODES,
	TOPIC_LEADERS,
	TOPIC_GROUPS,
	TOPIC_FLOWS,
	TOPIC_ALERTS,
	TOPIC_DISKS,
	TOPIC_REPAIRS,
	TOPIC_PROBLEMS,
	TOPIC_CHANGES, /* of the audit log; never stored here */
	TOPIC_COUNT
};
struct timeline_kind {
	const char *name;
	enum timeline_topic topic;
	enum { EVENT_HAPPENS, EVENT_BEGINS, EVENT_ENDS } phase;
};
const struct timeline_kind *timeline_kind_find(struct slice name); /* NULL: unknown */
const struct timeline_kind *timeline_kind_of_end(const struct timeline_kind *beginning);

struct timeline *timeline_new(uint64_t seed);
void timeline_free(struct timeline *t);
/* Copies an event, which needs "ns", a known "kind", and a "key" that names its condition or object. Appends its block to
 * `file`, which may be NULL. Returns the number of events that were dropped, including an invalid one. */
unsigned timeline_add(struct timeline *t, const json_t *event, struct buf *file);
void timeline_expire(struct timeline *t, int64_t wall_ns);
/* Removes the events of an account up to a time. Returns true if there were any. */
bool timeline_forget_account(struct timeline *t, struct slice account, int64_t until_ns);
/* Calls `each` with the last event of every key. The event may be referenced. */
void timeline_each_last(const struct timeline *t, void (*each)(void *arg, json_t *event), void *arg);

/* Appends to an array about a page of the events that were added after the one with the number *serial (0: none), in that
 * order, and advances *serial. Returns true if more follow. */
bool timeline_read_after(const struct timeline *t, uint64_t *serial, json_t *events);

void timeline_encode(const struct timeline *t, struct buf *file);
void timeline_decode(struct timeline *t, struct slice file); /* up to the first damaged block */

/* A query has "since" and "until" in nanoseconds, "topics" as bits, and may have "account", "station", "group", "flow" and
 * "node". An account also selects the events that have none. */
bool timeline_query_has_names_of(const json_t *query, const json_t *event);
/* Returns {"events":[…]}, newest first. A page that is cut has "horizon": it is complete from that time on. */
json_t *timeline_page(const struct timeline *t, const json_t *query);
/* Returns the events of several nodes newest first, without the repeated beginnings and ends of a condition. */
json_t *timeline_merge(const json_t *events);
/* Joins events that have the same "change" and different "partition", and follow each other within TIMELINE_FOLD_NS. Both
 * arrays are newest first. A joined event is that of its lowest partition, with "ns" of the newest, "first_ns" of the
 * oldest, and all of them in "parts", by partition. */
json_t *timeline_fold(const json_t *events);

#endif
