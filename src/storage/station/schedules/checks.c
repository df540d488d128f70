/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the headers that make a message a schedule, cancel a schedule, or delay a message. */
#include "schedules/replacing.h"
#include "schedules/schedules_internal.h"

#include "thebes/auth_manage.h"
#include "thebes/expr_time.h"

static struct slice subject_in(struct slice header, const char *key) { return header_get(header, slice_of_str(key)); }

static bool is_publish_subject(struct slice subject)
{
	return subject.n && subject.n <= SUBJECT_BYTES_MAX && subject_is_valid(subject) && subject_is_literal(subject);
}

/* ---- on the node of the client ---- */

bool station_sender_may_roll_up(const struct station *s, const struct msg *m, struct js_error *e)
{
	const struct auth_session *session = sink_origin(m->from).session;
	if (!auth_denies_rollup(session, m, station_stream_name(s))) return true;

	struct buf right = { 0 };
	auth_print_missing_manage(session, station_stream_name(s), &right);
	(void)js_error_set(e, JS_STATION_DENIED, "Permissions Violation for a rollup of \"%.*s\" %s",
		SLICE_FMT(slice_first(m->subject, 100)), buf_str(&right));
	buf_deinit(&right);
	return false;
}

bool station_sender_may_schedule(const struct station *s, const struct msg *m, struct js_error *e)
{
	const struct auth_session *session = sink_origin(m->from).session;
	if (!session || !auth_has_station_rights(session)) return true;
	const struct slice written[] = { subject_in(m->header, "Nats-Schedule-Target"),
		header_get(m->header, SCHEDULER_KEY) };
	const struct slice source = subject_in(m->header, "Nats-Schedule-Source");
	for (size_t i = 0; i < COUNT_OF(written); i++) {
		if (!is_publish_subject(written[i]) || auth_may_write(session, written[i])) continue;
		return js_error_set(e, JS_STATION_DENIED, "Permissions Violation for Publish to \"%.*s\"",
			SLICE_FMT(slice_first(written[i], 200)));
	}
	return !is_publish_subject(source) || auth_may_get_last(session, station_stream_name(s), source) ||
	       js_error_set(e, JS_STATION_DENIED, "Permissions Violation: the user may not read \"%.*s\"",
		       SLICE_FMT(slice_first(source, 200)));
}

/* ---- on the leader ---- */

struct slice schedule_header(struct slice header, struct buf *out)
{
	if (!header_get(header, SCHEDULE_KEY).n || header_get(header, SLICE("Nats-Rollup")).p) return header;
	struct buf longer = { 0 };
	header_resume(&longer, header);
	(void)header_append(&longer, SLICE("Nats-Rollup"), SLICE("sub"));
	buf_deinit(out);
	*out = longer;
	return buf_slice(out);
}

/* The rules are those of expressions. NATS takes only names of zones; stored schedules may have posix/ before them. */
bool schedule_timing_read(struct slice header, struct schedule_timing *out, struct js_error *e)
{
	struct slice zone = header_get(header, SLICE("Nats-Schedule-Time-Zone"));
	out->zone = (struct time_zone) { 0 };
	if (slice_has_prefix(zone, SLICE("posix/"))) zone = slice_from(zone, strlen("posix/"));
	if (zone.p && (!time_zone_name_is_valid(zone) || strchr("+-", zone.p[0]) || !expr_zone_init(&out->zone, zone)))
		return js_error_set(e, JS_SCHEDULE_TIME_ZONE, NULL);
	return (schedule_pattern_parse(&out->pattern, header_get(header, SCHEDULE_KEY)) &&
		       (!zone.p || out->pattern.kind == PATTERN_CRON)) ||
	       js_error_set(e, JS_SCHEDULE_PATTERN, NULL);
}

/* Estimated cost of the longest search for a firing, in units of router_stats.work. */
enum { SEARCH_WORK = 500 };

static enum js_error_id schedule_problem(
	struct station *s, const struct msg *m, const struct admission *a, const struct schedule_timing *timing)
{
	const struct stream_config *c = stream_config(s->stream);
	struct slice ttl = header_get(m->header, SLICE("Nats-Schedule-TTL"));
	struct slice rollup = header_get(m->header, SLICE("Nats-Schedule-Rollup"));
	struct slice target = subject_in(m->header, "Nats-Schedule-Target");
	struct slice source = subject_in(m->header, "Nats-Schedule-Source");
	int64_t seconds;
	if (timing->pattern.kind == PATTERN_CRON) s->account->router.stats.work += SEARCH_WORK;
	if (timing->pattern.kind != PATTERN_AT &&
		!schedule_pattern_next(&timing->pattern, &timing->zone, io_wall_ns(s->stations->io)))
		return JS_SCHEDULE_PATTERN;
	if (ttl.n && !ttl_parse(ttl, &seconds)) return JS_SCHEDULE_TTL;
	if (rollup.n && !slice_eq(rollup, SLICE("sub"))) return JS_SCHEDULE_ROLLUP;
	if (ttl.n && !c->allow_msg_ttl) return JS_MESSAGE_TTL_DISABLED;
	if (!is_publish_subject(target) || slice_eq(target, m->subject) || !stream_config_overlaps(c, target))
		return JS_SCHEDULE_TARGET;
	if (source.n && (!is_publish_subject(source) || slice_eq(source, target) || slice_eq(source, m->subject) ||
				!stream_config_overlaps(c, source)))
		return JS_SCHEDULE_SOURCE;
	if (!subject_is_literal(m->subject) || !slice_eq_nocase(a->rollup, SLICE("sub"))) return JS_SCHEDULE_ROLLUP;
	return JS_OK;
}

/* Other streams accept the two headers of a fired message that a client forwards, unless they ask for a cancellation. */
static enum js_error_id cancellation_problem(const struct station *s, const struct msg *m)
{
	struct slice next = header_get(m->header, SCHEDULE_NEXT_KEY), scheduler = header_get(m->header, SCHEDULER_KEY);
	bool is_allowed = stream_config(s->stream)->allow_msg_schedules;
	if (!slice_eq(next, SLICE("purge")))
		return (is_allowed && next.n) || (scheduler.n && !next.n) ? JS_SCHEDULE_SCHEDULER : JS_OK;
	if (!is_publish_subject(scheduler) || slice_eq(scheduler, m->subject)) return JS_SCHEDULE_SCHEDULER;
	if (!is_allowed) return JS_MESSAGE_SCHEDULES_DISABLED;
	uint64_t last = stream_inflight_subject(s->stream, scheduler, NULL);
	bool is_other = stream_is_live(s->stream, last) && !stream_schedule_find(s->stream, last, NULL);
	return is_other ? JS_SCHEDULE_SCHEDULER : JS_OK;
}

static bool delay_check(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	const struct stream_config *c = stream_config(s->stream);
	struct stream_state state;
	enum js_error_id full;
	int64_t at_ns;
	stream_state(s->stream, &state);
	if (!delay_parse(m->header, io_wall_ns(s->stations->io), &at_ns) || at_ns == RECURRING_AT_NS)
		return js_error_set(e, JS_DELAY_INVALID,
			"give either Thebes-Delay, such as 10m, or Thebes-Deliver-At, such as 2030-01-31T08:00:00Z");
	if (header_get(m->header, SCHEDULE_KEY).n || header_get(m->header, SCHEDULE_NEXT_KEY).n || c->allow_msg_counter)
		return js_error_set(e, JS_DELAY_INVALID, "schedules, cancellations and increments cannot be delayed");
	if (state.scheduled_count >= SCHEDULES_MAX)
		return js_error_set(e, JS_DELAY_INVALID, "the stream has %d delayed messages", SCHEDULES_MAX);
	if (!station_can_grow(s, stream_msg_bytes(c, m->subject.n, m->header.n, m->payload.n), &full))
		return js_error_set(e, full, NULL);
	a->publish.is_delayed = true;
	a->publish.rollup = STREAM_ROLLUP_NONE; /* until it is due */
	return true;
}

static enum admit_verdict schedule_check(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	struct schedule_timing timing = { 0 };
	enum js_error_id id = JS_MESSAGE_SCHEDULES_DISABLED;
	if (stream_config(s->stream)->allow_msg_schedules) {
		const bool is_read = schedule_timing_read(m->header, &timing, e);
		if (is_read) id = schedule_problem(s, m, a, &timing);
		time_zone_deinit(&timing.zone);
		if (!is_read) return ADMIT_REJECT;
	}
	return id == JS_OK || js_error_set(e, id, NULL) ? schedule_check_replaced(s, m, a, e) : ADMIT_REJECT;
}

enum admit_verdict station_check_schedule(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	/* A client cancels only if the schedule has not fired, by expecting its sequence. */
	if (a->has_last_subject_seq && stream_schedule_find(s->stream, a->expected_last_subject_seq, NULL) &&
		stream_schedule_is_ending(s->stream, a->expected_last_subject_seq)) {
		(void)js_error_set(e, JS_LAST_SEQUENCE_WRONG, "0");
		return ADMIT_REJECT;
	}
	if (!a->has_schedule_header || station_is_firing(s)) return ADMIT_PASS;
	if (header_has_delay(m->header)) return delay_check(s, m, a, e) ? ADMIT_PASS : ADMIT_REJECT;
	struct slice pattern = header_get(m->header, SCHEDULE_KEY);
	bool is_off = slice_eq(pattern, SLICE("0")) && !stream_config(s->stream)->allow_msg_schedules;
	enum admit_verdict verdict = pattern.n && !is_off ? schedule_check(s, m, a, e) : ADMIT_PASS;
	if (verdict != ADMIT_PASS) return verdict;
	enum js_error_id id = cancellation_problem(s, m);
	return id == JS_OK || js_error_set(e, id, NULL) ? ADMIT_PASS : ADMIT_REJECT;
}
