/* SPDX-License-Identifier: Apache-2.0 */
/* station_by_name — a station that NATS clients use like one stream (docs/internals/by-name.md). Part of the station
 * module.
 *
 * The station `orders.eu` then has the subject `orders.eu` and the stream name `orders#eu`. Only the configuration of
 * partition 1 counts: it has the switch, the subject, and the number of partitions that are ready. */
#ifndef THEBES_STATION_BY_NAME_H
#define THEBES_STATION_BY_NAME_H

#include "thebes/station.h"

#define BY_NAME_KEY "thebes.by_name"
#define BY_NAME_TAKEN_FORMAT "%s is a station that clients use by its name: `thebes station set` changes it"

/* Returns the number of partitions of the station that has this stream name (`orders#eu`), or 0 if the account has no
 * such station by name. One of the partitions may be missing, as during the station's removal. */
unsigned stations_by_name(const struct stations *t, struct slice account, struct slice name);
/* Returns partition 1 of that station, or NULL. */
struct station *stations_find_by_name(const struct stations *t, struct slice account, struct slice name);
/* Returns the partition with this number, from 1; NULL if it does not exist. */
struct station *stations_find_partition(
	const struct stations *t, struct slice account, struct slice name, unsigned number);
/* Returns the stream name of the station (`orders#eu`) if `c` is partition 1 of a station by name; else it is empty.
 * Borrowed from `c`. */
struct slice config_by_name(const struct stream_config *c);
bool subject_is_station_name(struct slice subject, struct slice name); /* `orders.eu` for `orders#eu` */
/* Checks a new or changed stream against the names of the account. Returns false with *e set to refuse it. */
must_check bool stations_check_by_name(
	const struct stations *t, struct slice account, const struct stream_config *c, struct js_error *e);

#endif
