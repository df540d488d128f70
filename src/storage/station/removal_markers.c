/* SPDX-License-Identifier: Apache-2.0 */
/* Clients delete a key or an object by publishing a marker, which a full disk would refuse like any message. A small
 * marker that replaces a stored message frees space, so it may use the upper half of the reserve (S16). */
#include "publishing_internal.h"

#include <jansson.h>

#include "thebes/json.h"
#include "thebes/stream/reserve.h"

static bool publish_deletes_object(const struct station *s, const struct stream_publish *m)
{
	if (!station_holds_objects(s)) return false;
	json_t *description = json_loadb((const char *)m->payload.p, m->payload.n, 0, nullptr);
	const bool is_deleted = json_get_flag(description, "deleted");
	json_decref(description);
	return is_deleted;
}

static bool publish_is_removal_marker(const struct station *s, const struct stream_publish *m)
{
	constexpr size_t MARKER_BYTES_MAX = 4 * KIB;
	uint64_t count, bytes;
	if (m->is_delayed || m->header.n + m->payload.n > MARKER_BYTES_MAX) return false;
	if (m->payload.n && !publish_deletes_object(s, m)) return false;

	if (m->rollup == STREAM_ROLLUP_NONE)
		return stream_config(s->stream)->max_msgs_per_subject > 0 &&
		       stream_inflight_evicted(s->stream, m->subject, &bytes) > 0;
	return m->rollup == STREAM_ROLLUP_SUBJECT && stream_inflight_subject(s->stream, m->subject, &count) > 0;
}

enum err station_propose_single(struct station *s, const struct receipt *receipt, const struct stream_publish *m)
{
	const bool may_be_marker = m->payload.n == 0 || m->rollup == STREAM_ROLLUP_SUBJECT;
	if (!may_be_marker || !stream_needs_reserve(s->stream) || !publish_is_removal_marker(s, m))
		return station_propose(s, receipt, m);

	enum err e = stream_entry_begin_in_reserve(s->stream, m->subject.n + m->header.n + m->payload.n + m->lineage.n);
	if (e != OK) return e == ERR_AGAIN ? ERR_NO_SPACE : e; /* its admission has counted refused messages */
	e = station_propose(s, receipt, m);
	stream_entry_end(s->stream);
	return e;
}
