/* SPDX-License-Identifier: Apache-2.0 */
/* partitions — the streams that the name of a station means. Every node has the configuration of all streams, so the
 * lookup takes no request. It follows the rules of src/features/stations/find.c for reading. */
#ifndef THEBES_WEB_PARTITIONS_H
#define THEBES_WEB_PARTITIONS_H

#include "thebes/station.h"
#include "web_call.h"

enum { PARTITIONS_MERGED_MAX = 256 }; /* that one request reads together */

struct partitions {
	struct buf name;   /* the internal name of the station, or that of a plain stream */
	struct buf stream; /* see partitions_stream */
	bool is_plain;
	unsigned count;   /* the number of the last partition; 1 for a plain stream */
	unsigned missing; /* the first one below it that does not exist; 0: none */
};

/* What the caller is about to do. A user who may neither do that nor see the station does not learn whether it exists. */
struct partition_use {
	const char *verb;            /* for the error */
	const char *prefix, *suffix; /* of the subject, around the stream's name */
	struct slice subject;        /* to write to a plain stream: the subject, if the request names one */
};
#define PARTITION_USE_WRITE ((struct partition_use) { .verb = "write", .prefix = "", .suffix = ".final" })
#define PARTITION_USE_READ                                                                                             \
	((struct partition_use) { .verb = "read", .prefix = "$JS.API.STREAM.MSG.GET.", .suffix = "" })

/* Fills a zeroed `p`. Returns false if there is no such station. */
bool partitions_look_up(struct partitions *p, const struct web_call *c, const char *name);
/* The same, and ends the call with 403 or 404 if it returns false. */
must_check bool partitions_find(struct partitions *p, struct web_call *c, const char *name, struct partition_use use);
/* Ends the call with 403, the permission that the use needs, and how to grant it. */
void partitions_refuse(struct web_call *c, const char *name, struct partition_use use);
void partitions_deinit(struct partitions *p);

/* An index counts from 0. The name is borrowed until the next call with `p`. */
const char *partitions_stream(struct partitions *p, unsigned index);
const struct station *partitions_station(struct partitions *p, const struct web_call *c, unsigned index); /* or NULL */
/* Returns true if the partition exists, and this node reaches no leader of it. */
bool partitions_lack_leader(struct partitions *p, const struct web_call *c, unsigned index);
/* Appends the members "partial" and "unavailable" of `lack`, if it is marked (partial_mark). */
void partitions_print_lack(struct buf *to, struct json_t *lack);
void partitions_fail_lack(struct web_call *c, struct json_t *lack); /* ends the call with 503 */
static inline unsigned partitions_number(const struct partitions *p, unsigned index)
{
	return p->is_plain ? 0 : index + 1;
}
/* Returns false, and ends the call, unless `number` is 0 or that of a partition. */
must_check bool partitions_check_number(const struct partitions *p, struct web_call *c, uint64_t number);
/* Selects one partition, or all for the number 0. Returns false if it has ended the call. */
must_check bool partitions_select(
	const struct partitions *p, struct web_call *c, uint64_t number, unsigned *first, unsigned *count);

#endif
