/* SPDX-License-Identifier: Apache-2.0 */
/* internal_streams — the streams that the server keeps for itself: the inboxes of flows, and the store of MQTT. They are
 * neither stations nor traffic, so lists, counts and rates leave them out. Views of replicas, disks and damage include
 * them. Part of the station module. */
#ifndef THEBES_INTERNAL_STREAMS_H
#define THEBES_INTERNAL_STREAMS_H

#include "thebes/mqtt_store_name.h"
#include "thebes/station_inbox.h"

/* For a stream of which only a reply of the API is known. */
static inline bool stream_is_internal(struct slice name, struct slice description)
{
	return stream_name_is_of_mqtt(name) || stream_is_inbox(name, description);
}

static inline bool station_is_internal(const struct station *s)
{
	return stream_is_internal(station_stream_name(s), slice_of_str(station_listed_config(s)->description));
}

/* Returns true if a new stream with this name can only be an internal one. */
static inline bool stream_name_is_reserved(struct slice name)
{
	return stream_is_internal(name, SLICE(INBOX_DESCRIPTION));
}

#endif
