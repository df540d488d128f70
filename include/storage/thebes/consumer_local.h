/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_local — groups that belong to one region (docs/internals/regions.md). A group is local for life if it was
 * created on a frozen stream. No region copies it, no retention waits for it, and its acks remove nothing. Part of the module
 * consumer. Loop thread only. */
#ifndef THEBES_CONSUMER_LOCAL_H
#define THEBES_CONSUMER_LOCAL_H

#include "thebes/consumer.h"

struct json_t;

enum { LOCAL_GROUPS_MAX = 256 }; /* of a stream */
enum {
	LOCAL_GROUP_CONFIG_BYTES_MAX = 16 * 1024
}; /* an object of the catalogue keeps it while its stream is replaced */

bool consumer_is_local(const struct consumer *c); /* NULL allowed */

struct local_totals {
	uint64_t count, missed;
};
struct local_totals consumers_local_totals(const struct consumers *consumers);

/* ---- while a stream is removed and copied again; on its leader ---- */

/* Appends the members of a JSON object from which the group continues in another stream that has the same messages up to
 * `common`. Its dead letters do not outlast the stream, and count as missed. */
void consumer_local_print(struct buf *b, const struct consumer *c, uint64_t common);
/* Refuses new local groups for some seconds, because they would be lost with the stream. */
void consumers_close_to_local(struct consumers *consumers);
/* Proposes the group of such an object. */
must_check enum err consumers_restore_local(struct consumers *consumers, struct json_t *saved);

#endif
