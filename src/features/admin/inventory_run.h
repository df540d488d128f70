/* SPDX-License-Identifier: Apache-2.0 */
/* inventory_run — one request THEBES.CLUSTER.INVENTORY (thebes/inventory.h). inventory.c adds up the reports of the nodes, and
 * inventory_views.c makes the answer. */
#ifndef THEBES_API_INVENTORY_RUN_H
#define THEBES_API_INVENTORY_RUN_H

#include "thebes/api_request.h"
#include "thebes/inventory.h"
#include "thebes/js_reply.h"

/* A station, a group or a stream, with the metrics of its partitions added up. */
struct inventory_row {
	uint64_t metrics[METRIC_COUNT];
	unsigned listed_count, led_count; /* of its partitions */
	unsigned first_partition;         /* 0: a plain stream */
	bool is_internal;                 /* of its stream */
	json_t *placement;                /* owned, may be NULL: the members "leader" and "replicas" of a stream */
	struct slice name, group;         /* into `key`, as users see them */
	size_t key_bytes;
	uint8_t key[];
};

struct inventory;
struct inventory_view {
	const char *name;
	enum inventory_groups groups;
	bool is_of_streams; /* partitions are not added up */
	void (*print)(struct buf *b, struct inventory *v);
};
const struct inventory_view *inventory_view_find(struct slice name); /* NULL if there is none */

struct inventory {
	struct api_request *request; /* borrowed */
	const struct inventory_view *view;
	struct slice search, kind;  /* borrowed from the body; empty: all */
	enum inventory_metric sort; /* METRIC_FLAGS: by name */
	bool is_descending;
	uint64_t offset, limit;
	struct map stations, groups; /* of struct inventory_row (owned) */
	json_t *nodes;               /* owned: the metrics of each node by its name; null if it has not answered */
	bool is_cut;                 /* rows are missing */
};
/* Returns false unless it is the key of a metric, "name" or empty. */
bool inventory_sort_parse(struct slice key, enum inventory_metric *sort);

#endif
