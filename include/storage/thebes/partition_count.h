/* SPDX-License-Identifier: Apache-2.0 */
/* partition_count — the number of partitions that a station should have. Part of the station module.
 *
 * Counting the streams cannot show that the last one is missing, so partition 1 has the number in its metadata. It is
 * written with that partition, and raised after a growth. So it is a lower bound: further partitions may exist. */
#ifndef THEBES_PARTITION_COUNT_H
#define THEBES_PARTITION_COUNT_H

struct json_t;
struct stream_config;

/* Stations by name were the first to store it. All use their key. */
#define PARTITION_COUNT_KEY "thebes.by_name.partitions"
#define SDK_PARTITIONS_KEY "memphis.partitions" /* the number with which a Memphis SDK has created the station */

/* Both take the configuration of partition 1, and return 1 if it has no number. */
unsigned partition_count_stored(const struct stream_config *first);
unsigned partition_count_of_json(const struct json_t *first /* may be NULL */);

#endif
