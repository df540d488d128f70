/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_tombstones — the consumers for which a stream with retention by key keeps its tombstones: durable groups, and
 * those of flows, mirrors and sources. Part of the module consumer. */
#ifndef THEBES_CONSUMER_TOMBSTONES_H
#define THEBES_CONSUMER_TOMBSTONES_H

#include "thebes/stream/tombstones.h"

struct consumers;

/* On the leader. In a region's copy, it leaves out the consumers that the other region has too. */
struct tombstone_reader consumers_slowest_reader(const struct consumers *consumers);
struct slice consumers_name_of_id(const struct consumers *consumers, uint32_t id); /* empty: it is gone */

#endif
