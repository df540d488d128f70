/* SPDX-License-Identifier: Apache-2.0 */
/* trace — the journey of a message (docs/internals/lineage.md).
 *
 *   TRACE.JOURNEY, on the client's node ─┬─> TRACE.MESSAGE, on a stream's leader: the message, its groups, its targets
 *                                        └─> TRACE.SEARCH, on a target's leader: the messages whose lineage names it
 *
 * The last two name other streams only by id, or as a header does.
 * JOURNEY turns an id into a name if its sender may read that stream. */
#ifndef THEBES_API_TRACE_H
#define THEBES_API_TRACE_H

#include "thebes/api_request.h"
#include "thebes/lineage.h"

enum {
	TRACE_MESSAGES_MAX = 32, /* of a journey */
	TRACE_GROUPS_MAX = 256,  /* of a message */
	TRACE_TARGETS_MAX = 16,  /* of a message */
	TRACE_JOURNEYS_MAX = 16, /* in progress for one account on one node */
	TRACE_SEARCH_DEFAULT = 100000,
	/* A search for the messages of applications ends after so many that are unrelated. */
	TRACE_CAUSE_REACH = 1000,
	TRACE_CONTEXT_REACH = 10000,
	TRACE_SCANS_COST_MAX = 500000, /* of all such searches of a journey */
};

/* The ways through applications; the others are the names of enum lineage_kind. */
#define TRACE_VIA_CAUSE "cause"
#define TRACE_VIA_CONTEXT "trace"

const struct station *trace_cause_stream(const struct api_request *r, struct slice name); /* NULL: there is none */

/* Appends the member `targets`: where messages that came from this one may be. A target has `stream_id` and `via`, and
 * either `seq` or the body of a TRACE.SEARCH. `m` is NULL if the message is no longer stored. */
void trace_targets_print(
	struct buf *b, const struct api *a, const struct station *s, uint64_t seq, const struct stream_msg *m);

#endif
