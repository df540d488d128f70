/* SPDX-License-Identifier: Apache-2.0 */
/* series — the SERIES rows of metrics.def. The format of Prometheus keeps all samples of a name together, so the values of
 * each stream and group are stored in a table first, and printed column by column. */
#ifndef THEBES_MONITOR_PROMETHEUS_SERIES_H
#define THEBES_MONITOR_PROMETHEUS_SERIES_H

#include "links/watch.h"
#include "station_walk.h"

/* What a series describes, and so its labels. From SERIES_VARZ on, names and labels are those of the exporter. */
enum series_scope {
	SERIES_NODE,
	SERIES_LINK,
	SERIES_STREAM,
	SERIES_GROUP,
	SERIES_VARZ,
	SERIES_JSZ,
	SERIES_ACCOUNT,
	SERIES_REPLICA,
	SERIES_CONSUMER,
	SERIES_SCOPE_COUNT
};

/* Sums over all stations, also those without series. */
struct series_totals {
	uint64_t replicas, consumers, messages, bytes; /* on this node */
	uint64_t led, leaderless;
	uint64_t omitted_accounts, omitted_streams, omitted_groups;
	uint64_t omitted_links, impaired_links;
};

/* The `v` of metrics.def. A scope uses only the members that it has. */
struct series_source {
	const struct monitor *m;
	int64_t now_ns;
	struct process_usage usage;
	const struct series_totals *totals;
	const struct station_limits *limits; /* of the account */
	uint64_t account_bytes[2];           /* by enum stream_storage */
	const struct link_status *link;
	const struct station *station;
	const struct station_status *stream;
	const struct consumer_status *group;
};

struct series_table {
	struct buf shared_labels; /* of all rows */
	struct buf labels;        /* of each row, one after the other */
	struct buf rows;          /* for each: the end of its labels as a double, then a double for each series */
	size_t row_count;
};
/* Adds a row, whose labels the caller has appended. */
void series_table_add(struct series_table *t, enum series_scope scope, const struct series_source *v);
void series_table_deinit(struct series_table *t);

/* Zeroed, it is at the beginning. */
struct series_cursor {
	size_t series, row;
};
/* Prints the next few lines. `prefix` replaces the first word of the exporter's names, unless it is empty. Returns false
 * at the end. */
bool series_print(struct buf *b, const struct series_table tables[SERIES_SCOPE_COUNT], struct slice prefix,
	struct series_cursor *at);

#endif
