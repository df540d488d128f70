/* SPDX-License-Identifier: Apache-2.0 */
/* missed — struct consumer_missed as a value: its ranges, and its encodings. Pure functions. */
#ifndef THEBES_CONSUMER_MISSED_H
#define THEBES_CONSUMER_MISSED_H

#include "thebes/consumer.h"

struct json_t;

/* Adds sequences. If there are too many ranges, the two lowest become one, which is not exact. */
void missed_add_range(struct consumer_missed *m, struct missed_range range);
const struct missed_range *missed_find_range(const struct consumer_missed *m, uint64_t seq); /* NULL: none */

/* Returns true if there is more than a local group's count. */
static inline bool missed_has_details(const struct consumer_missed *m)
{
	return m->range_count || m->acknowledged_count || m->is_upper_bound;
}

/* For the state store and records. Decoding returns false if the bytes are invalid. */
void missed_encode(const struct consumer_missed *m, struct buf *b);
must_check bool missed_decode(struct consumer_missed *m, struct slice in);

/* For backups and regions: members of an object. Invalid details are ignored. */
void missed_put_json(struct buf *b, const struct consumer_missed *m);
void missed_parse_json(struct consumer_missed *m, struct json_t *object);

#endif
