/* SPDX-License-Identifier: Apache-2.0 */
/* station_growth — `thebes station add` with more partitions than the station has. */
#ifndef THEBES_CLI_STATION_GROWTH_H
#define THEBES_CLI_STATION_GROWTH_H

#include "cli_internal.h"

struct station_extent {
	uint64_t count; /* of partitions; 0: the station is new, or the user may not see enough of it */
	json_t *first;  /* owned: the information of partition 1; may be NULL */
	bool is_used;   /* a partition has had messages, or has a consumer */
};
/* Looks up the station of the first argument. */
struct station_extent station_extent_find(struct nats_conn *conn, const struct options *o);
/* Adds the partitions up to o->partitions, with the settings, the schema and the groups of partition 1. Replaces *info
 * by the information of the last one. Returns an exit code. */
must_check int station_grow(
	struct nats_conn *conn, const struct options *o, const struct station_extent *found, json_t **info);

#endif
