/* SPDX-License-Identifier: Apache-2.0 */
/* memory_stations — the start of a single node empties a station in memory, but keeps its groups if Memphis SDKs are
 * served: their consumers reconnect without creating the group again (decision 2). */
#ifndef THEBES_NODE_MEMORY_STATIONS_H
#define THEBES_NODE_MEMORY_STATIONS_H

#include "thebes/jetstream.h"

/* Returns true if the stream, in case it is in memory, is purged at a start instead of being reset. */
bool memory_station_keeps_groups(const struct jetstream *js, struct slice stream_name);
/* Purges these streams, deletes the ordered consumers of all streams, and counts both in js->resets_in_flight. Call it
 * once, before clients are accepted. */
void memory_stations_purge(struct jetstream *js);

#endif
