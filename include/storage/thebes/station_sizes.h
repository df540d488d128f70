/* SPDX-License-Identifier: Apache-2.0 */
/* station_sizes — the storage limits of an account hold for the cluster, so a node needs the sizes of the streams of which
 * it has no replica. Part of the station module; thebes/account_usage.h carries the sizes between nodes. */
#ifndef THEBES_STATION_SIZES_H
#define THEBES_STATION_SIZES_H

#include "thebes/station.h"

enum { STATION_SIZE_BYTES = 16 }; /* u64 group, u64 bytes of one replica */

/* Appends the sizes that other nodes need of the streams that this node leads: all of them, or those that have changed
 * since the last call. */
void stations_print_sizes(struct stations *t, bool only_changed, struct buf *to);
/* Records the sizes that another node has printed. Ignores those of unknown streams. */
void stations_note_sizes(struct stations *t, struct slice sizes);
/* Returns the bytes that the account's limit counts in addition to stations_used_bytes. */
uint64_t stations_remote_bytes(const struct stations *t, const struct account *account, enum stream_storage storage);

#endif
