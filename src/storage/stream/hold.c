/* SPDX-License-Identifier: Apache-2.0 */
/* The holds on the tasks of a stream's leader. */
#include "thebes/stream/hold.h"

#include "stream_internal.h"

void stream_hold_begin(struct stream *s, struct stream_hold *h)
{
	ASSERT(s->leading);
	h->stream = s;
	list_push_back(&s->holds, &h->link);
}

void stream_hold_end(struct stream_hold *h)
{
	if (h->stream) list_remove(&h->link);
	h->stream = NULL;
}

bool stream_is_held(const struct stream *s) { return !list_is_empty(&s->holds); }

bool stream_has_settled_hold(const struct stream *s)
{
	LIST_EACH (at, &s->holds)
		if (CONTAINER_OF(at, struct stream_hold, link)->is_settled) return true;
	return false;
}

void holds_end_all(struct stream *s)
{
	while (stream_is_held(s)) stream_hold_end(CONTAINER_OF(s->holds.next, struct stream_hold, link));
}
