/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the schedules of a writer from removing ordinary messages (replacing.h). */
#include "schedules/replacing.h"

#include "schedules/schedules_internal.h"

#include "thebes/auth_manage.h"

/* Like all headers with this prefix, it is left out of the fired messages. */
#define REPLACES_KEY SLICE("Nats-Schedule-Replaces")

bool schedule_mark_limited(const struct station *s, const struct msg *m, struct buf *out)
{
	if (!header_get(m->header, SCHEDULE_KEY).n ||
		!auth_lacks_manage(sink_origin(m->from).session, m->subject, station_stream_name(s)))
		return false;

	struct slice key, value;
	header_start(out, 0, NULL);
	(void)header_append(out, REPLACES_KEY, SLICE("schedule"));
	for (size_t at = 0; header_next(m->header, &at, &key, &value);)
		if (!slice_eq(key, REPLACES_KEY)) (void)header_append(out, key, value);
	return true;
}

/* If the last message is a schedule, it has already rolled the earlier ones up. */
enum admit_verdict schedule_check_replaced(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	(void)a;
	if (!header_get(m->header, REPLACES_KEY).n) return ADMIT_PASS;
	uint64_t count;
	const uint64_t last = stream_inflight_subject(s->stream, m->subject, &count);
	if (count == 0 || stream_schedule_find(s->stream, last, NULL)) return ADMIT_PASS;

	struct stream_state state;
	stream_state(s->stream, &state);
	if (last > state.last_seq) return ADMIT_WAIT; /* its kind is known when it is applied */

	struct buf right = { 0 };
	auth_print_missing_manage(NULL, station_stream_name(s), &right);
	(void)js_error_set(e, JS_STATION_DENIED,
		"Permissions Violation for a schedule that would remove the messages of \"%.*s\" %s",
		SLICE_FMT(slice_first(m->subject, 100)), buf_str(&right));
	buf_deinit(&right);
	return ADMIT_REJECT;
}
