/* SPDX-License-Identifier: Apache-2.0 */
/* inventory_run — one request THEBES.CLUSTER.INVENTORY (thebes/inventory.h). inventory.c gathers the reports of
 * the nodes, inventory_rows.c adds them up, and inventory_views.c makes the answer. */
#ifndef THEBES_API_INVENTORY_RUN_H
#define THEBES_API_INVENTORY_RUN_H

#include "thebes/api_request.h"
#include "thebes/inventory.h"
#include "thebes/js_reply.h"
#include "thebes/json_tape.h"

/* Positions among the streams of the account, in order of name. `end` follows the last. */
struct stream_span {
	size_t first, end;
};

/* A station, a group or a stream, with the metrics of its partitions added up. */
struct inventory_row {
	uint64_t metrics[METRIC_COUNT];
	unsigned listed_count, led_count; /* of its partitions */
	unsigned first_partition;         /* 0: a plain stream */
	bool is_internal;                 /* of its stream */
	struct stream_span span;          /* that has its partitions; only during inventory_choose_page */
	json_t *placement;                /* borrowed, may be NULL: a stream's members "leader" and "replicas" */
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
	struct map stations, groups; /* of struct inventory_row */
	struct arena rows;           /* owns them: freeing each would make the last turn long */
	json_t *placements;          /* owned: those of the rows */
	json_t *nodes;               /* owned: the metrics of each node by its name; null if it has not answered */
	bool is_cut;                 /* rows are missing, or the figures of a station outside the page */
	bool is_page_chosen;         /* `stations` has the rows of the page, and takes no others */
	uint64_t total;              /* then: the rows of all pages */
	struct buf key;              /* scratch */
	struct json_tape tape;       /* scratch */
};

/* ---- inventory_rows.c ---- */

void inventory_init(struct inventory *v, struct api_request *r);
void inventory_deinit(struct inventory *v);
/* Adds up the rows in the answer of a node. Returns {"node":NAME,"metrics":{…}}; without metrics if the node refused,
 * and NULL if the text is no answer. */
json_t *inventory_add_answer(struct inventory *v, struct slice answer);
/* Every node has the names of all streams, so a page of stations by name needs only the figures of its own rows.
 * Chooses these among `streams`, which are all of the account, and returns the span that has their partitions. */
struct stream_span inventory_choose_page(
	struct inventory *v, const struct auth_session *viewer, const struct sorted_array *streams);

/* ---- inventory_views.c ---- */

struct row_list {
	struct inventory_row **at; /* owned; the rows are borrowed */
	size_t count;
	size_t total; /* of the rows from which these were chosen */
};
/* Returns the rows of the requested page, in order. */
struct row_list inventory_page(const struct inventory *v, const struct map *rows);
/* Returns false unless it is the key of a metric, "name" or empty. */
bool inventory_sort_parse(struct slice key, enum inventory_metric *sort);

#endif
