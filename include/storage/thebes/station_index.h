/* SPDX-License-Identifier: Apache-2.0 */
/* station_index — finds and sums up the stations of an account without a visit to each. Part of the station module.
 *
 * Arrays have struct station in order of name. They are borrowed until a station opens, closes or changes. */
#ifndef THEBES_STATION_INDEX_H
#define THEBES_STATION_INDEX_H

#include "thebes/station.h"

/* Returns the stations whose streams have names with the prefix, which may be empty. */
struct sorted_array stations_named(const struct stations *t, struct slice account, struct slice prefix);
/* Returns the stations that a list may have to leave out: internal ones, and those that are being restored. */
struct sorted_array stations_concealable(const struct stations *t, struct slice account);
/* Returns the number of the stations, which are of one account, whose streams have names below this one. */
size_t stations_position(const struct sorted_array *stations, struct slice name);

/* Fills the empty *out with the stations that have a subject which overlaps the pattern. Returns false, and leaves *out
 * empty, if the pattern is too broad for the index: stream_config_overlaps for each station is faster then. */
must_check bool stations_search(
	const struct stations *t, struct slice account, struct slice pattern, struct sorted_array *out);

struct station_usage {
	uint64_t memory, storage, streams, consumers, reserved_memory, reserved_storage; /* bytes and counts */
};
enum usage_scope {
	USAGE_ALL, /* bytes and consumers are those of the replicas on this node */
	USAGE_LED, /* the streams that this node leads in a cluster */
};
/* Returns the usage of the account's streams in one station_config_tier; with 0, in all. */
struct station_usage stations_usage(
	const struct stations *t, struct slice account, enum usage_scope scope, unsigned tier);
/* Returns the usage of the streams of all accounts that have a replica on this node. */
struct station_usage stations_local_usage(const struct stations *t);

struct step_share *stations_step_share(struct stations *t, const struct account *account);

#endif
