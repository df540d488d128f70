/* SPDX-License-Identifier: Apache-2.0 */
/* A publisher should not have to know partitions. So partition 1 of a station by name also subscribes to the station's
 * name, and passes each such message to a partition as `orders$N.final`, on the publisher's node. */
#include "thebes/station_by_name.h"

#include "fast_batch_reply.h"
#include "station_internal.h"
#include "thebes/auth_by_name.h"
#include "thebes/msg_trace.h"
#include "thebes/station_partitions.h"
#include "thebes/stream/schedules.h"

#define EXPECTED_STREAM_HEADER SLICE("Nats-Expected-Stream")

enum { PARTITION_SUBJECT_BYTES_MAX = STATION_NAME_MAX + sizeof "$.final" + U64_TEXT_MAX };

/* ---- names ---- */

struct slice config_by_name(const struct stream_config *c)
{
	const struct slice stream = slice_of_str(c->name);
	if (!c->stages.by_name.is_on || stream.n < 3 || stream.n > STATION_NAME_MAX + 2) return SLICE_NULL;
	return slice_eq(slice_from(stream, stream.n - 2), SLICE("$1")) ? slice_first(stream, stream.n - 2) : SLICE_NULL;
}

static unsigned config_named_partitions(const struct stream_config *c)
{
	return (unsigned)u64_max((uint64_t)c->stages.by_name.partitions, 1);
}

bool subject_is_station_name(struct slice subject, struct slice name)
{
	if (subject.n != name.n) return false;
	for (size_t i = 0; i < name.n; i++)
		if (subject.p[i] != (name.p[i] == '#' ? '.' : name.p[i])) return false;
	return name.n > 0;
}

static bool config_has_name_subject(const struct stream_config *c)
{
	for (size_t i = 0; i < c->subject_count; i++)
		if (subject_is_station_name(slice_of_str(c->subjects[i]), config_by_name(c))) return true;
	return false;
}

/* Writes `orders$N` and the suffix. Runs for each message, so it allocates nothing. */
static struct slice partition_text(
	uint8_t text[PARTITION_SUBJECT_BYTES_MAX], struct slice name, unsigned number, struct slice suffix)
{
	ASSERT(name.n > 0 && name.n <= STATION_NAME_MAX);
	memcpy(text, name.p, name.n);
	size_t n = name.n;
	text[n++] = '$';
	n += wire_u64_print(text + n, number);
	if (suffix.n) memcpy(text + n, suffix.p, suffix.n);
	return slice_of(text, n + suffix.n);
}

struct station *stations_find_partition(
	const struct stations *t, struct slice account, struct slice name, unsigned number)
{
	uint8_t text[PARTITION_SUBJECT_BYTES_MAX];
	if (name.n == 0 || name.n > STATION_NAME_MAX) return NULL;
	return stations_find(t, account, partition_text(text, name, number, SLICE_NULL));
}

/* A stream with the name wins: a region's copy, or a concurrent request, may have made both. */
struct station *stations_find_by_name(const struct stations *t, struct slice account, struct slice name)
{
	struct station *first = stations_find_partition(t, account, name, 1);
	if (!first || !station_listed_config(first)->stages.by_name.is_on) return NULL;
	return stations_find_any(t, account, name) ? NULL : first;
}

unsigned stations_by_name(const struct stations *t, struct slice account, struct slice name)
{
	const struct station *first = stations_find_by_name(t, account, name);
	return first ? config_named_partitions(station_listed_config(first)) : 0;
}

/* ---- the configuration ---- */

static bool name_check(const struct stations *t, struct slice account, const struct stream_config *c,
	struct slice subject, struct js_error *e)
{
	const char *rival = c->is_mirror ? NULL : stations_overlap(t, account, subject, slice_of_str(c->name));
	if (stations_find_any(t, account, config_by_name(c)))
		return js_error_set(e, JS_BY_NAME,
			"station %.*s cannot be used by name, because a stream has that name", SLICE_FMT(subject));
	if (rival)
		return js_error_set(e, JS_BY_NAME,
			"station %.*s cannot be used by name, because stream %.100s stores that subject",
			SLICE_FMT(subject), rival);
	return c->is_mirror || config_has_name_subject(c) ||
	       js_error_set(e, JS_BY_NAME,
		       "a station by name needs the subject %.*s: `thebes station set` switches both with --by-name "
		       "and "
		       "--no-by-name",
		       SLICE_FMT(subject));
}

static bool config_check_switch(
	const struct stations *t, struct slice account, const struct stream_config *c, struct js_error *e)
{
	struct buf external = { 0 }, internal = { 0 };
	unsigned number;
	station_name_external(&external, slice_of_str(c->name), &number);
	station_name_internal(&internal, buf_slice(&external), number);
	bool is_valid = number > 0 && !station_name_problem(buf_slice(&external)) &&
			slice_eq_str(buf_slice(&internal), c->name);
	if (!is_valid)
		(void)js_error_set(
			e, JS_BY_NAME, "%.100s is no station: clients use a stream by its name anyway", c->name);
	else if (number == 1)
		is_valid = name_check(t, account, c, buf_slice(&external), e);
	buf_deinit(&external);
	buf_deinit(&internal);
	return is_valid;
}

bool stations_check_by_name(
	const struct stations *t, struct slice account, const struct stream_config *c, struct js_error *e)
{
	for (size_t i = 0; i < c->subject_count; i++)
		if (slice_has_prefix(slice_of_str(c->subjects[i]), SLICE(BY_NAME_MARKER_PREFIX)))
			return js_error_set(
				e, JS_STREAM_CONFIG, "subjects under " BY_NAME_MARKER_PREFIX " are reserved");
	if (stations_by_name(t, account, slice_of_str(c->name)))
		return js_error_set(e, JS_BY_NAME, BY_NAME_TAKEN_FORMAT, c->name);
	return !c->stages.by_name.is_on || config_check_switch(t, account, c, e);
}

/* ---- subscriptions ---- */

struct partition_marker {
	struct sub sub;
	struct partition_marker *lower; /* owned; NULL for that of partition 2 */
};

struct name_markers {
	struct station *first; /* borrowed */
	struct sink sink;
	struct sub taken;                 /* active while a stream has the name too */
	struct partition_marker *highest; /* owned */
	unsigned count;                   /* of partitions with a marker, including the first */
	unsigned changed_count;           /* of partitions whose owners the timer checks */
	struct io_timer timer;
};

static bool marker_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	(void)sink;
	(void)sub;
	(void)m;
	return false;
}

/* A waiting pull or a push consumer of a partition may depend on a permission for the name. */
static void markers_check_owners(struct io_timer *t)
{
	struct name_markers *all = CONTAINER_OF(t, struct name_markers, timer);
	const struct slice stream = station_stream_name(all->first),
			   name = slice_first(stream, stream.n - strlen("$1"));
	for (; all->changed_count; all->changed_count--) {
		struct station *s = stations_find_partition(
			all->first->stations, all->first->account->name, name, all->changed_count);
		if (s) consumers_check_owners(station_consumers(s));
	}
}

static void markers_resize(struct name_markers *all, struct slice name, unsigned count)
{
	struct buf subject = { 0 };
	for (; all->count > count; all->count--) {
		struct partition_marker *marker = all->highest;
		if (!marker) continue;
		all->highest = marker->lower;
		router_unsubscribe(&marker->sub);
		mem_free(marker);
	}
	while (all->count < count) {
		if (++all->count == 1) continue;
		struct partition_marker *marker = NEW(struct partition_marker);
		*marker = (struct partition_marker) { { .sink = &all->sink, .is_private = true, .is_of_copy = true },
			all->highest };
		all->highest = marker;
		buf_clear(&subject);
		buf_printf(&subject, BY_NAME_MARKER_PREFIX "%.*s.%u", SLICE_FMT(name), all->count);
		enum err e =
			router_subscribe(&all->first->account->router, &marker->sub, buf_slice(&subject), SLICE_NULL);
		ASSERT(e == OK);
	}
	buf_deinit(&subject);
}

static void markers_set_taken(struct name_markers *all, struct slice name, bool is_taken)
{
	struct buf subject = { 0 };
	if (!is_taken) router_unsubscribe(&all->taken);
	if (!is_taken || sub_is_active(&all->taken)) return;
	all->taken = (struct sub) { .sink = &all->sink, .is_private = true, .is_of_copy = true };
	buf_printf(&subject, BY_NAME_MARKER_PREFIX "%.*s." BY_NAME_TAKEN_TOKEN, SLICE_FMT(name));
	enum err e = router_subscribe(&all->first->account->router, &all->taken, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);
}

static void station_mark_partitions(struct station *s, struct slice name, unsigned count)
{
	static const struct sink_ops ops = { .deliver = marker_deliver };
	struct name_markers *all = s->name.further;
	const bool is_taken = count && stations_find_any(s->stations, s->account->name, name);
	if (all ? count == all->count && is_taken == sub_is_active(&all->taken) : count == 0) return;
	if (!all) {
		all = s->name.further = NEW(struct name_markers);
		*all = (struct name_markers) { .first = s, .sink.ops = &ops, .timer.fire = markers_check_owners };
	}
	all->changed_count = (unsigned)u64_max(all->changed_count, u64_max(all->count, count));
	markers_set_taken(all, name, is_taken);
	markers_resize(all, name, count);
	io_timer_start(s->stations->io, &all->timer, 0);
}

void station_name_unsubscribe(struct station *s)
{
	router_unsubscribe(&s->name.marker);
	if (!s->name.further) return;
	markers_resize(s->name.further, SLICE_NULL, 0);
	router_unsubscribe(&s->name.further->taken);
	io_timer_stop(s->stations->io, &s->name.further->timer);
	mem_free(s->name.further);
	s->name.further = NULL;
}

void station_name_subscribe(struct station *s)
{
	const struct stream_config *c = station_listed_config(s);
	const struct slice name = config_by_name(c);
	struct buf marker = { 0 };
	for (size_t i = 0; i < s->sub_count; i++)
		if (subject_is_station_name(s->subs[i].subject, name)) s->name.sub = &s->subs[i];
	if (name.n == 0 || c->is_restoring || s->is_closing || s->store_account->is_disabled) {
		router_unsubscribe(&s->name.marker);
		station_mark_partitions(s, name, 0);
		return;
	}
	station_mark_partitions(s, name, (unsigned)u64_min(config_named_partitions(c), STATION_PARTITIONS_MAX));
	if (sub_is_active(&s->name.marker)) return;
	buf_printf(&marker, BY_NAME_MARKER_PREFIX "%.*s", SLICE_FMT(name));
	s->name.marker = (struct sub) { .sink = &s->sink, .is_private = true, .is_of_copy = true };
	enum err e = router_subscribe(&s->account->router, &s->name.marker, buf_slice(&marker), SLICE_NULL);
	ASSERT(e == OK); /* the name of a stream is a token */
	buf_deinit(&marker);
}

void station_name_note_stream(const struct station *s)
{
	const struct slice account = s->account->name, name = slice_from(buf_slice(&s->key), s->account_n + 1);
	struct station *first = stations_find_partition(s->stations, account, name, 1);
	if (first && first->name.further && !s->stations->closing) station_name_subscribe(first);
}

/* ---- messages ---- */

/* Returns the first header that refers to the state of one partition; empty if there is none. */
static struct slice header_for_one_partition(struct slice header)
{
	struct slice key, value;
	for (size_t at = 0; header_next(header, &at, &key, &value);) {
		if (value.n == 0 || !slice_has_prefix(key, SLICE("Nats-"))) continue;
		if (slice_has_prefix(key, SLICE("Nats-Expected-Last-")) || slice_eq(key, SLICE("Nats-Batch-Id")) ||
			slice_eq(key, SLICE("Nats-Rollup")) || slice_eq(key, SLICE("Nats-Incr")) ||
			slice_eq(key, SCHEDULE_KEY) ||
			(slice_eq(key, SCHEDULE_NEXT_KEY) && slice_eq(value, SLICE("purge"))))
			return key;
	}
	return SLICE_NULL;
}

/* Also with one partition, so that a publisher does not begin to fail when the station grows. */
static bool named_msg_check(const struct msg *m, struct slice name, struct js_error *e)
{
	if (fast_reply_is_marked(m->reply))
		return js_error_set(
			e, JS_BY_NAME, "a batch needs one partition: publish to %.*s$1.final", SLICE_FMT(name));
	if (m->header.n == 0) return true;
	const struct slice key = header_for_one_partition(m->header);
	const struct slice expected = header_get(m->header, EXPECTED_STREAM_HEADER);
	if (key.n)
		return js_error_set(e, JS_BY_NAME, "the header %.*s needs one partition: publish to %.*s$1.final",
			SLICE_FMT(slice_first(key, 60)), SLICE_FMT(name));
	return expected.n == 0 || slice_eq(expected, name) || subject_is_station_name(expected, name) ||
	       js_error_set(e, JS_STREAM_NOT_MATCH, NULL);
}

static struct slice header_expecting(struct slice header, const struct station *partition, struct buf *out)
{
	struct slice key, value;
	if (header.n == 0 || !header_get(header, EXPECTED_STREAM_HEADER).n || !header_is_valid(header)) return header;
	header_start(out, 0, NULL);
	for (size_t at = 0; header_next(header, &at, &key, &value);)
		(void)header_append(
			out, key, slice_eq(key, EXPECTED_STREAM_HEADER) ? station_stream_name(partition) : value);
	return buf_slice(out);
}

static bool partition_is_writable(const struct station *s)
{
	if (!s || stream_doubt(s->stream)) return false;
	return s->stations->relay ? relay_leader(s->stations->relay, s->group) != 0 : stream_is_leader(s->stream);
}

static unsigned named_partition_count(const struct station *first, struct slice name)
{
	const struct stations *t = first->stations;
	unsigned count = config_named_partitions(station_listed_config(first));
	while (diag_fault(t->diag, FAULT_bug_by_name_uses_unready_partition) &&
		stations_find_partition(t, first->account->name, name, count + 1))
		count++;
	return count;
}

/* Sets *number, and returns NULL if that partition is missing. Only a message that may go anywhere avoids a partition
 * without a leader: another partition would not recognise a repetition, nor keep the order of a key. */
static struct station *named_msg_choose(struct station *first, struct slice name, const struct msg *m, unsigned *number)
{
	const struct stations *t = first->stations;
	const struct partition_choice choice = { named_partition_count(first, name),
		station_listed_config(first)->stages.dedup_content_ns > 0 };
	struct partition_msg decisive = partition_msg_of(m->header, m->payload);
	const bool may_move =
		partition_may_be_any(choice, decisive) || diag_fault(t->diag, FAULT_bug_by_name_moves_ids);
	for (unsigned tries = 1;; tries++) {
		*number = partition_choose(choice, decisive, first->name.turn) + 1;
		if (may_move) first->name.turn++;
		struct station *s =
			*number == 1 ? first : stations_find_partition(t, first->account->name, name, *number);
		if (!may_move || tries >= choice.partition_count || partition_is_writable(s)) return s;
		decisive = (struct partition_msg) { 0 };
	}
}

static void named_msg_refuse(struct station *first, const struct msg *m, const struct js_error *e)
{
	if (m->trace) msg_trace_stream(m, station_stream_name(first), m->subject, true, e->text);
	if (m->flags & MSG_TRACE_ONLY || !m->reply.n || station_listed_config(first)->no_ack) return;
	station_refuse(first, (struct reply_to) { m->reply, sink_audience(m->from, m->reply) }, e);
}

bool station_deliver_by_name(struct station *first, const struct msg *m)
{
	const struct slice name = config_by_name(station_listed_config(first));
	struct js_error e;
	unsigned number;
	if (!first->name.sub || !subject_is_station_name(m->subject, name)) return false;
	if (!named_msg_check(m, name, &e)) {
		named_msg_refuse(first, m, &e);
		return true;
	}

	struct station *s = named_msg_choose(first, name, m, &number);
	if (!s) {
		(void)js_error_set(&e, JS_STORE_FAILED, "partition %u of station %.*s does not exist", number,
			SLICE_FMT(m->subject));
		named_msg_refuse(first, m, &e);
		return true;
	}

	uint8_t subject[PARTITION_SUBJECT_BYTES_MAX];
	struct buf header = { 0 };
	struct msg renamed = *m;
	renamed.subject = partition_text(subject, name, number, SLICE(".final"));
	renamed.header = header_expecting(m->header, s, &header);
	if (s != first) renamed.preview = NULL; /* it was made for the duplicate window of partition 1 */
	const bool is_accepted =
		m->trace ? station_deliver_traced(&s->sink, NULL, &renamed) : station_deliver(&s->sink, NULL, &renamed);
	if (header.p) buf_deinit(&header);
	return is_accepted;
}
