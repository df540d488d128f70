/* SPDX-License-Identifier: Apache-2.0 */
/* Priorities in the publish pipeline: the header of a message chooses the subject under which it is stored. */
#include "thebes/priorities.h"

#include "station_internal.h"
#include "thebes/consumer_queue.h"

/* Other clients cannot be expected to handle a refusal, so a queue accepts their jobs, and the doctor reports them. */
void station_note_priority(struct station *s)
{
	const struct stream_config *c = stream_config(s->stream);
	if (stream_config_is_for_jobs(c) && !c->stages.has_priorities)
		s->ignored_priority_ns = io_now_ns(s->stations->io);
}

/* A schedule is identified by its subject, and a copy keeps that of its origin. */
void station_apply_priority(const struct station *s, struct msg *m, struct buf *subject)
{
	const struct stream_config *c = stream_config(s->stream);
	const unsigned priority = priority_of_header(m->header);
	ASSERT(c->stages.has_priorities);
	if (c->frozen_settings || c->is_mirror || (m->header.n && header_get(m->header, SLICE("Nats-Schedule")).n))
		return;
	buf_clear(subject);
	priority_subject_print(subject, c->name, priority ? priority : PRIORITY_DEFAULT);
	m->subject = buf_slice(subject);
}

/* A delayed message may be from before the station had priorities. It is confirmed, so it gets the default. */
bool station_check_priority(const struct station *s, const struct msg *m, struct js_error *e)
{
	const unsigned priority = priority_of_header(m->header);
	if (priority == 0)
		return station_is_firing(s) ||
		       js_error_set(e, JS_STATION_REQUEST, "the header " PRIORITY_HEADER " must be " PRIORITY_FORM);
	return priority == PRIORITY_DEFAULT || consumers_cover_lane(s->consumers, m->subject, e);
}
