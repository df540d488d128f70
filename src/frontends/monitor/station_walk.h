/* SPDX-License-Identifier: Apache-2.0 */
/* station_walk — visits the stations of a node and their groups, oldest first, in the small steps of a long report, so that
 * clients are served in between. It keeps names, not pointers: a station or group that is removed meanwhile is skipped.
 *
 *   next station ──on_station──> next group ──takes_group──> its status is complete? ──yes──> on_group
 *                                                                   └─no─> waits for the disk, beside others ─┘
 *
 * The walk waits for the disk only during its first half second. Later groups lack the values that are not in memory. */
#ifndef THEBES_MONITOR_STATION_WALK_H
#define THEBES_MONITOR_STATION_WALK_H

#include "thebes/consumer_status.h"
#include "thebes/monitor.h"
#include "thebes/station_status.h"

struct station_walk;

/* Borrowed for the call. */
struct walk_item {
	struct station *station;
	const struct station_status *stream;
	struct consumer *consumer; /* NULL in on_station, like `group` */
	const struct consumer_status *group;
};

struct station_walk_ops {
	bool (*on_station)(struct station_walk *w, const struct walk_item *item); /* true: visit its groups */
	bool (*takes_group)(struct station_walk *w);                              /* in order of age; NULL: all */
	void (*on_group)(struct station_walk *w, const struct walk_item *item);
	bool only_counts; /* groups lack their oldest message, never wait, and follow their station */
};

enum { WALK_WAITING_MAX = 16 };
/* The caller's memory; the fields are private. */
struct station_walk {
	const struct monitor *monitor; /* borrowed */
	const struct station_walk_ops *ops;
	struct buf names; /* account NUL stream NUL, for each station */
	size_t at;        /* of the current station in `names` */
	bool is_in_groups;
	uint64_t group_cursor;
	struct walk_waiting {
		size_t station_at;
		struct buf group;
	} waiting[WALK_WAITING_MAX];
	unsigned waiting_count;
	uint64_t waits_until_ns;
};
void station_walk_init(struct station_walk *w, const struct monitor *m, const struct station_walk_ops *ops);
/* Visits only these stations, in their order. */
void station_walk_init_among(struct station_walk *w, const struct monitor *m, const struct station_walk_ops *ops,
	const struct sorted_array *stations);
void station_walk_deinit(struct station_walk *w);

enum walk_progress {
	WALK_CONTINUES,
	WALK_WAITS, /* for the disk: take the next step in a later turn */
	WALK_DONE,  /* and log_space is current */
};
/* Visits one station, or a few of its groups. */
enum walk_progress station_walk_step(struct station_walk *w);

#endif
