/* SPDX-License-Identifier: Apache-2.0 */
/* station_inbox — the stream in which a flow stores what it has read from a connector (docs/internals/flows.md), or the
 * state and the results of its aggregate (docs/internals/windows.md). It belongs
 * to the server: it receives no published messages, and the API reserves its name. Part of the station module. */
#ifndef THEBES_STATION_INBOX_H
#define THEBES_STATION_INBOX_H

#include "thebes/station.h"

#define INBOX_NAME_PREFIX "flow~"                      /* and the flow's name */
#define INBOX_DESCRIPTION "inbox of a flow, revision " /* and the flow's first revision */

static inline bool stream_name_is_of_inbox(struct slice name)
{
	return slice_has_prefix(name, SLICE(INBOX_NAME_PREFIX));
}

/* Returns false for a stream with such a name that a client has created under an earlier version. */
static inline bool stream_is_inbox(struct slice name, struct slice description)
{
	return stream_name_is_of_inbox(name) && slice_has_prefix(description, SLICE(INBOX_DESCRIPTION));
}

static inline bool station_is_inbox(const struct station *s)
{
	return stream_is_inbox(station_stream_name(s), slice_of_str(station_listed_config(s)->description));
}

/* The description of an aggregate's inbox continues with "; aggregate HASH from FIRST-SOURCE". Revisions differ between
 * regions, so a copy has this beginning until a flow with that name and aggregate claims it. */
#define INBOX_UNCLAIMED INBOX_DESCRIPTION "0"
#define INBOX_AGGREGATE_FORMAT "; aggregate %016llx from %.*s"

/* Both return an empty text for the description of any other stream. */
static inline struct slice inbox_aggregate(struct slice description)
{
	const ptrdiff_t at =
		slice_has_prefix(description, SLICE(INBOX_DESCRIPTION)) ? slice_find(description, ';') : -1;
	return at < 0 ? SLICE_NULL : slice_from(description, (size_t)at);
}
static inline struct slice inbox_first_source(struct slice description)
{
	return slice_from(inbox_aggregate(description), strlen("; aggregate 0123456789abcdef from "));
}

static inline bool inbox_is_unclaimed(const struct station *s)
{
	const struct slice description = slice_of_str(station_listed_config(s)->description);
	return slice_eq(description, SLICE(INBOX_UNCLAIMED)) ||
	       slice_has_prefix(description, SLICE(INBOX_UNCLAIMED ";"));
}

#endif
