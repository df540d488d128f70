/* SPDX-License-Identifier: Apache-2.0 */
/* Announces the creator of a partition to the permission checks of all nodes (thebes/auth_creator.h). */
#include "station_internal.h"

#include "thebes/auth_creator.h"

struct creator_marker {
	struct sink sink;
	struct sub sub;
};

static bool creator_marker_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	(void)sink;
	(void)sub;
	(void)m;
	return false;
}

void station_creator_unsubscribe(struct station *s)
{
	if (!s->creator_marker) return;
	router_unsubscribe(&s->creator_marker->sub);
	mem_free(s->creator_marker);
	s->creator_marker = NULL;
}

void station_creator_subscribe(struct station *s)
{
	static const struct sink_ops ops = { .deliver = creator_marker_deliver };
	const char *creator = station_listed_config(s)->creator;
	if (!creator || s->is_closing) {
		station_creator_unsubscribe(s);
		return;
	}

	struct buf subject = { 0 };
	creator_marker_print(&subject, station_stream_name(s), slice_of_str(creator));
	if (!s->creator_marker || !slice_eq(s->creator_marker->sub.subject, buf_slice(&subject))) {
		station_creator_unsubscribe(s);
		struct creator_marker *marker = s->creator_marker = NEW(struct creator_marker);
		marker->sink.ops = &ops;
		marker->sub = (struct sub) { .sink = &marker->sink, .is_private = true, .is_of_copy = true };
		enum err e = router_subscribe(&s->account->router, &marker->sub, buf_slice(&subject), SLICE_NULL);
		ASSERT(e == OK); /* the name of a stream is a token */
	}
	buf_deinit(&subject);
}
