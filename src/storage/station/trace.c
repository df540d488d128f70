/* SPDX-License-Identifier: Apache-2.0 */
/* Shows a stream in the trace of a message (thebes/msg_trace.h). */
#include "station_internal.h"

#include "thebes/msg_trace.h"
#include "thebes/own_headers.h"

/* Only the leader has the state for the checks. Any other node reports the stream and the subject as it was sent. */
static void station_add_to_trace(struct station *s, const struct msg *m)
{
	if (!s->stream || !stream_is_leader(s->stream)) {
		msg_trace_stream(m, station_stream_name(s), m->subject, true, NULL);
		return;
	}
	struct buf subject = { 0 }, normal = { 0 }, header = { 0 };
	struct admission a;
	struct js_error e = { 0 };
	struct msg clean = *m;
	clean.subject = station_transform(s, m->subject, &subject);
	clean.header = station_header(s, header_normalize(m->header, &normal), &header);
	if (stream_config(s->stream)->stages.keys.is_on) station_apply_key(s, &clean, &subject, &header);
	if (stream_config(s->stream)->stages.has_priorities) station_apply_priority(s, &clean, &subject);
	enum admit_verdict verdict = station_admit(s, &clean, &a, &e);
	const char *error = verdict == ADMIT_REJECT || verdict == ADMIT_DEAD_LETTER ? e.text : NULL;
	if (verdict == ADMIT_DUPLICATE) error = "duplicate message id";
	msg_trace_stream(m, station_stream_name(s), clean.subject, stream_would_store(s->stream, clean.subject), error);
	buf_deinit(&subject);
	buf_deinit(&normal);
	buf_deinit(&header);
}

bool station_deliver_traced(struct sink *sink, struct sub *sub, const struct msg *m)
{
	if (m->to.n || m->audience != MSG_FOR_ALL || m->flags & MSG_FROM_PEER) return false;
	struct station *s = CONTAINER_OF(sink, struct station, sink);
	if (sub_is_of_name(s, sub)) return station_deliver(sink, sub, m); /* the chosen partition shows in the trace */
	station_add_to_trace(s, m);
	if (m->flags & MSG_TRACE_ONLY) return true;
	/* Otherwise each delivery of the stored message would be traced again. */
	struct buf header = { 0 };
	const struct msg untraced = msg_without_trace(m, &header);
	bool is_accepted = station_deliver(sink, sub, &untraced);
	buf_deinit(&header);
	return is_accepted;
}
