/* SPDX-License-Identifier: Apache-2.0 */
/* inventory — the metrics of all streams and groups of an account, as one user may see them (docs/reference/api.md).
 *
 *   THEBES.CLUSTER.INVENTORY ──for each bucket──> the report "inventory" of each node ──rows──> added up, sorted, paged
 *
 * A bucket is a range of stream names, so no report is large, and none depends on a cursor. It begins with `from` and
 * ends before `to`, if there is one.
 *
 * This header has the layout of the report's rows, which are JSON arrays: the name of the stream, for a group also that
 * of the consumer, then the metrics. Zeros at the end are left out. Nodes of different versions exchange them: only
 * append. */
#ifndef THEBES_INVENTORY_H
#define THEBES_INVENTORY_H

#include "thebes/job_state.h"

enum inventory_metric {
	METRIC_FLAGS,
	METRIC_GROUPS, /* durable consumers */
	METRIC_MESSAGES,
	METRIC_BYTES,
	METRIC_STORED, /* ever */
	METRIC_LAST_MESSAGE_NS,
	METRIC_DELIVERED,
	METRIC_LAG, /* of a stream: that of its slowest group */
	METRIC_UNACKNOWLEDGED,
	METRIC_RATE, /* messages in 1,000 seconds */
	METRIC_DEAD_LETTERS,
	METRIC_DEAD_LETTERS_TOTAL,
	METRIC_REDELIVERED, /* this and the next two: only of a group */
	METRIC_MEMBERS,
	METRIC_STATE, /* enum group_health */
	METRIC_JOBS,  /* one for each enum job_state but the last. Of a stream: the sums of its groups */
	METRIC_COUNT = METRIC_JOBS + JOB_GONE
};

enum inventory_flag {
	INVENTORY_LISTED = 1, /* the row is from the node that asks, which lists the streams that others lead too */
	INVENTORY_LEADS = 2,  /* the row is from the leader, and has the metrics */
	INVENTORY_DAMAGED = 4,
	INVENTORY_PAUSED = 8,
	INVENTORY_TEMPORARY = 16,
	INVENTORY_REPLICA_DOWN = 32,
};

enum inventory_groups { INVENTORY_NO_GROUPS, INVENTORY_LAGGING_GROUPS, INVENTORY_ALL_GROUPS }; /* that get rows */

struct api;
struct auth_session;
struct station;
/* Returns true if the user's inventory has this stream of the user's account. */
bool inventory_shows_station(const struct api *api, const struct auth_session *viewer, const struct station *s);

#endif
