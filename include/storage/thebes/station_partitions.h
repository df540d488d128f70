/* SPDX-License-Identifier: Apache-2.0 */
/* station_partitions — chooses the partition of a message, for everything that stores messages in a station
 * (src/storage/station/partitions.c). Part of the station module. */
#ifndef THEBES_STATION_PARTITIONS_H
#define THEBES_STATION_PARTITIONS_H

#include "thebes/base.h"

struct partition_choice {
	unsigned partition_count;
	bool dedups_content; /* the station stores equal payloads once */
};
/* What decides about a message, in this order. Each may be empty. */
struct partition_msg {
	struct slice key, job_id, payload, id;
};
struct partition_msg partition_msg_of(struct slice header, struct slice payload);
/* Returns the partition of a message, from 0. If nothing in it decides, `turn` does. */
unsigned partition_choose(struct partition_choice station, struct partition_msg m, uint64_t turn);

struct station;
struct stations;
struct sink;
/* Returns the stream for a copy of a message that is addressed to `subject`, which `named` stores, and appends the subject
 * for that stream. They differ only if the subject is `<partition>.final`, and the message belongs to another partition of
 * that station. A copy gets an id of its own, so its original id does not decide. */
struct station *station_choose_for_copy(struct station *named, struct slice subject, struct slice header,
	struct slice payload, struct buf *subject_out);
/* Returns true if the group belongs to the stream, or to another partition of its station. */
bool station_has_partition_group(const struct station *s, uint64_t group);
/* Returns true if the sender may publish to each subject that station_choose_for_copy can put in the place of this one. */
bool stations_may_copy_to(const struct stations *t, struct slice account, struct slice subject, struct sink *from);

/* Returns true if neither the order of a key nor the search for duplicates depends on the partition. */
static inline bool partition_may_be_any(struct partition_choice choice, struct partition_msg m)
{
	return !(m.key.n || m.job_id.n || m.id.n || choice.dedups_content);
}

#endif
