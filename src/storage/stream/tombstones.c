/* SPDX-License-Identifier: Apache-2.0 */
/* A tombstone must outlast its age and its slowest reader, and both change while it is stored. The index does not know
 * which messages are tombstones. So the leader moves a cursor through the messages that are older than the age:
 *
 *   IDLE ──a message is old──> READING ──it has found tombstones──> DROPPING ──applied──> IDLE
 *                                 └──none──> IDLE
 *
 * A run stops at a young message, or at a tombstone that a reader needs. An origin stores the cursor. */
#include "stream_internal.h"

#include "thebes/stream/frozen.h"
#include "thebes/stream/tombstones.h"

constexpr unsigned TOMBSTONE_READERS_FORMAT_LEVEL = 11;
constexpr size_t TOMBSTONE_DROP_BYTES_MAX = 48 * KIB;
constexpr uint32_t TOMBSTONE_READ_MSGS = 256;
constexpr uint32_t TOMBSTONE_READ_BYTES = 256 * 1024;
constexpr uint32_t TOMBSTONE_RUN_READS_MAX = 16;
constexpr uint64_t TOMBSTONE_UNSTORED_SEQS_MAX = 4096; /* a new leader reads these again */
#define TOMBSTONE_PAUSE_NS SECONDS(1)                  /* between runs: tombstones that age one by one share a write */
#define TOMBSTONE_READER_POLL_NS SECONDS(2)            /* the end of a count or of a region causes no turn */
#define TOMBSTONE_SLEEP_MAX_NS SECONDS(600)            /* the wall clock may be set while the timer runs */

/* No tombstone is at or below its position. */
#define TOMBSTONE_CURSOR_ORIGIN ((struct origin) { SLICE(".tombstones"), 0 })
enum tombstone_cursor_word { CURSOR_REMOVED_TIME, CURSOR_HELD_SEQ, CURSOR_HOLDER_ID, CURSOR_HOLDER_IS_REGION };
#define REGION_READER_NAME SLICE(".reader") /* its source is the side of the region */
enum region_reader_word { REGION_READER_TENURE, REGION_READER_TIME };

struct tombstone_run {
	struct tombstone_reader reader; /* as at its start */
	int64_t age_ns;
	uint64_t next_seq;
	uint64_t msgs, bytes; /* in `drop` */
	int64_t newest_ns;    /* of these */
	uint32_t read_count;
	bool has_stopped; /* else more messages may be old */
};

/* Zeroed when leadership begins or ends. */
struct tombstone_cursor {
	uint64_t next_seq;      /* 0: not loaded */
	uint64_t lettered_seq;  /* the first tombstone that it has passed because a dead letter names it; 0: none */
	uint64_t held_seq;      /* the tombstone at which it waits for a reader; 0: none */
	uint64_t young_seq;     /* the message for whose age it waits; 0: none */
	int64_t young_ns;       /* its time */
	uint64_t not_before_ns; /* of the next run */
};

struct tombstone_removal {
	struct stream *stream; /* borrowed */
	enum : uint8_t { TOMBSTONES_IDLE, TOMBSTONES_READING, TOMBSTONES_DROPPING } phase;
	struct tombstone_cursor cursor;
	struct tombstone_run run;
	struct buf drop;
	struct stream_read read;
	struct stream_req req;
	struct age_search search;
	struct io_timer timer;
	uint64_t wake_ns;
};

bool stream_keeps_tombstones_for_readers(const struct stream *s)
{
	return s->machine.config.stages.keys.is_on &&
	       !log_format_level_refusal(s->options.groups->log, TOMBSTONE_READERS_FORMAT_LEVEL);
}

static bool tombstones_may_be_removed(const struct stream *s)
{
	const struct stream_config *c = &s->machine.config;
	const bool is_read_only =
		c->sealed || c->is_restoring || c->frozen_settings || s->catalogue_config.frozen_settings;
	return s->leading && !is_read_only && stream_keeps_tombstones_for_readers(s);
}

/* An update that raises the age is confirmed when the catalogue has it. */
static int64_t tombstones_age_ns(const struct stream *s)
{
	const int64_t applied_ns = s->machine.config.stages.keys.tombstone_age_ns;
	const int64_t listed_ns = s->catalogue_config.stages.keys.tombstone_age_ns;
	return applied_ns > listed_ns ? applied_ns : listed_ns;
}

static bool tombstones_may_store_origin(const struct stream *s, struct origin_position stored)
{
	return !s->is_out_of_space && (stored.generation || s->machine.origins.count < STREAM_ORIGINS_MAX);
}

/* ---- the cursor ---- */

/* A refused record only makes the next leader read more. */
static void tombstones_store_cursor(struct tombstone_removal *t, int64_t removed_ns)
{
	struct stream *s = t->stream;
	const struct tombstone_cursor *c = &t->cursor;
	const uint64_t position = (c->lettered_seq ? u64_min(c->lettered_seq, c->next_seq) : c->next_seq) - 1;
	struct origin_note before;
	const struct origin_position stored = stream_origin_inflight(s, TOMBSTONE_CURSOR_ORIGIN, &before);
	const struct origin_note note = {
		.words = { [CURSOR_REMOVED_TIME] = u64_max(before.words[CURSOR_REMOVED_TIME], (uint64_t)removed_ns),
			[CURSOR_HELD_SEQ] = c->held_seq,
			[CURSOR_HOLDER_ID] = c->held_seq ? t->run.reader.consumer_id : 0,
			[CURSOR_HOLDER_IS_REGION] = c->held_seq && t->run.reader.is_region }
	};

	const bool has_moved = position >= stored.position + TOMBSTONE_UNSTORED_SEQS_MAX;
	const bool has_news = memcmp(note.words, before.words, sizeof note.words) != 0;
	if ((has_moved || has_news) && tombstones_may_store_origin(s, stored))
		(void)stream_add_origin(
			s, TOMBSTONE_CURSOR_ORIGIN, (struct origin_position) { 1, position }, &note, nullptr);
}

static void tombstones_load_cursor(struct tombstone_removal *t)
{
	struct tombstone_cursor *c = &t->cursor;
	if (!c->next_seq) c->next_seq = stream_origin(t->stream, TOMBSTONE_CURSOR_ORIGIN).position + 1;
	if (!c->lettered_seq) return;
	if (!stream_is_live(t->stream, c->lettered_seq) ||
		!dead_letters_hold(&t->stream->machine.dead_letters, c->lettered_seq))
		*c = (struct tombstone_cursor) { .next_seq = u64_min(c->next_seq, c->lettered_seq) };
}

/* Returns how long the message stays young; 0 or less if it is old. */
static int64_t tombstones_time_left_ns(const struct tombstone_removal *t, uint64_t seq, int64_t time_ns, int64_t age_ns)
{
	const int64_t now_ns = io_wall_ns(t->stream->options.io),
		      stored_age_ns = now_ns > time_ns ? now_ns - time_ns : 0;
	const int64_t least_age_ns = clock_least_age_ns(t->stream, &t->search, seq);
	return age_ns - (stored_age_ns > least_age_ns ? stored_age_ns : least_age_ns);
}

/* ---- a run ---- */

static void tombstones_request_turn(const struct stream *s)
{
	if (s->applied && s->leading) s->applied(s->applied_arg);
}

/* The cursor passes tombstones only after their removal is applied. */
static void tombstones_end_run(struct tombstone_removal *t, bool is_done)
{
	struct stream *s = t->stream;
	struct tombstone_cursor *c = &t->cursor;
	t->phase = TOMBSTONES_IDLE;
	buf_deinit(&t->drop);
	if (is_done && c->next_seq && tombstones_may_be_removed(s)) {
		c->next_seq = t->run.next_seq;
		tombstones_store_cursor(t, t->run.newest_ns);
	} else {
		c->held_seq = c->young_seq = 0;
	}

	if (!is_done || t->run.has_stopped) c->not_before_ns = io_now_ns(s->options.io) + TOMBSTONE_PAUSE_NS;
	tombstones_request_turn(s);
}

static void tombstones_drop_done(struct stream_req *r)
{
	tombstones_end_run(CONTAINER_OF(r, struct tombstone_removal, req), r->result == OK);
}

static void tombstones_propose_drop(struct tombstone_removal *t)
{
	struct stream *s = t->stream;
	const bool is_valid = tombstones_may_be_removed(s) && tombstones_age_ns(s) <= t->run.age_ns;
	t->phase = TOMBSTONES_DROPPING;
	t->req = (struct stream_req) { .done = tombstones_drop_done };
	if (is_valid && stream_reserve_for_drop(s, t->drop.n) &&
		stream_propose_drop(s, buf_slice(&t->drop), 0, t->run.msgs, t->run.bytes, &t->req) == OK)
		tombstones_request_turn(s);
	else
		tombstones_end_run(t, false);
}

/* Returns false if the run stops before the message. */
static bool tombstones_examine(struct tombstone_removal *t, const struct stream_msg *m)
{
	const struct stream *s = t->stream;
	struct tombstone_cursor *c = &t->cursor;
	if (!stream_is_live(s, m->seq)) return true;
	if (tombstones_time_left_ns(t, m->seq, m->time_ns, t->run.age_ns) > 0) {
		c->young_seq = m->seq;
		c->young_ns = m->time_ns;
		return false;
	}
	if (m->payload.n) return true;
	if (m->seq > t->run.reader.passed_seq && !diag_fault(s->options.diag, FAULT_bug_tombstone_ignores_readers)) {
		c->held_seq = m->seq;
		return false;
	}

	/* A redrive needs it live. The later tombstones must not wait for a person who resolves the dead letter. */
	if (dead_letters_hold(&s->machine.dead_letters, m->seq)) {
		if (!c->lettered_seq) c->lettered_seq = m->seq;
		return true;
	}
	stream_drop_add(&t->drop, s, m);
	t->run.msgs++;
	t->run.bytes += stream_msg_bytes(&s->machine.config, m->subject.n, m->header.n, 0);
	if (m->time_ns > t->run.newest_ns) t->run.newest_ns = m->time_ns;
	return true;
}

static void tombstones_take_read(struct tombstone_removal *t, const struct stream_read *r)
{
	for (const struct stream_msg *m = r->msgs; m < r->msgs + r->count; m++) {
		t->run.next_seq = m->seq;
		if (t->drop.n >= TOMBSTONE_DROP_BYTES_MAX) return;
		t->run.has_stopped = !tombstones_examine(t, m);
		if (t->run.has_stopped) return;
	}
	t->run.next_seq = r->next;
}

static void tombstones_read_done(struct stream_read *r);

static void tombstones_read(struct tombstone_removal *t)
{
	t->run.read_count++;
	t->read = (struct stream_read) { .done = tombstones_read_done,
		.from = t->run.next_seq,
		.max_msgs = TOMBSTONE_READ_MSGS,
		.max_bytes = TOMBSTONE_READ_BYTES };
	stream_read_start(t->stream, &t->read);
}

static void tombstones_read_done(struct stream_read *r)
{
	struct tombstone_removal *t = CONTAINER_OF(r, struct tombstone_removal, read);
	struct tombstone_run *run = &t->run;
	ASSERT(t->phase == TOMBSTONES_READING);
	if (r->result == OK)
		tombstones_take_read(t, r);
	else
		run->has_stopped = true;
	stream_read_release(r);

	run->has_stopped |= stream_next_live(t->stream, run->next_seq) == 0;
	if (!run->has_stopped && t->drop.n < TOMBSTONE_DROP_BYTES_MAX && run->read_count < TOMBSTONE_RUN_READS_MAX)
		tombstones_read(t);
	else if (run->msgs)
		tombstones_propose_drop(t);
	else
		tombstones_end_run(t, true);
}

static void tombstones_begin_run(struct tombstone_removal *t, struct tombstone_reader reader)
{
	t->phase = TOMBSTONES_READING;
	t->cursor.held_seq = t->cursor.young_seq = 0;
	t->run = (struct tombstone_run) {
		.reader = reader, .age_ns = tombstones_age_ns(t->stream), .next_seq = t->cursor.next_seq
	};
	drop_begin(&t->drop, 0);
	tombstones_read(t);
}

/* ---- waiting ---- */

static void tombstones_timer_fire(struct io_timer *timer)
{
	tombstones_request_turn(CONTAINER_OF(timer, struct tombstone_removal, timer)->stream);
}

static void tombstones_sleep(struct tombstone_removal *t, uint64_t ns)
{
	struct io *io = t->stream->options.io;
	ns = u64_min(ns + NS_PER_MS, TOMBSTONE_SLEEP_MAX_NS);
	if (io_timer_is_armed(&t->timer) && t->wake_ns <= io_now_ns(io) + ns + TOMBSTONE_PAUSE_NS / 10) return;
	t->wake_ns = io_now_ns(io) + ns;
	io_timer_start(io, &t->timer, ns);
}

/* Returns the time until a run can move the cursor, as far as the clock decides that. */
static uint64_t tombstones_wait_ns(struct tombstone_removal *t)
{
	struct stream *s = t->stream;
	const struct tombstone_cursor *c = &t->cursor;
	const uint64_t pause_ns = c->not_before_ns - u64_min(c->not_before_ns, io_now_ns(s->options.io));
	if (!c->young_seq) return pause_ns;

	if (time_is_ahead(c->young_ns, io_wall_ns(s->options.io))) (void)age_search_covers(s, &t->search, c->young_seq);
	const int64_t left_ns = tombstones_time_left_ns(t, c->young_seq, c->young_ns, tombstones_age_ns(s));
	return left_ns > 0 ? u64_max((uint64_t)left_ns, pause_ns) : pause_ns;
}

static bool tombstones_await_same_reader(const struct tombstone_removal *t, struct tombstone_reader reader)
{
	const bool is_same =
		reader.consumer_id == t->run.reader.consumer_id && reader.is_region == t->run.reader.is_region;
	return is_same && t->cursor.held_seq > reader.passed_seq && stream_is_live(t->stream, t->cursor.held_seq) &&
	       t->run.age_ns == tombstones_age_ns(t->stream);
}

void stream_remove_tombstones(struct stream *s, slowest_reader_fn *slowest, void *arg)
{
	if (!tombstones_may_be_removed(s)) return;
	if (!s->tombstones) {
		s->tombstones = NEW(struct tombstone_removal);
		*s->tombstones = (struct tombstone_removal) { .stream = s, .timer.fire = tombstones_timer_fire };
	}
	struct tombstone_removal *t = s->tombstones;
	if (t->phase != TOMBSTONES_IDLE) return;

	tombstones_load_cursor(t);
	if (!t->cursor.young_seq && !stream_next_live(s, t->cursor.next_seq)) return;
	const uint64_t wait_ns = tombstones_wait_ns(t);
	if (wait_ns) {
		tombstones_sleep(t, wait_ns);
		return;
	}

	const struct tombstone_reader reader = slowest(arg);
	if (!tombstones_await_same_reader(t, reader)) {
		tombstones_begin_run(t, reader);
		return;
	}
	t->cursor.not_before_ns = io_now_ns(s->options.io) + TOMBSTONE_PAUSE_NS;
	tombstones_sleep(t, TOMBSTONE_READER_POLL_NS);
}

void tombstones_reset(struct stream *s)
{
	struct tombstone_removal *t = s->tombstones;
	if (!t) return;
	if (t->phase == TOMBSTONES_READING) {
		stream_read_cancel(&t->read);
		t->phase = TOMBSTONES_IDLE;
		buf_deinit(&t->drop);
	}
	age_search_reset(&t->search);
	io_timer_stop(s->options.io, &t->timer);
	t->cursor = (struct tombstone_cursor) {};
}

void tombstones_deinit(struct stream *s)
{
	tombstones_reset(s);
	if (s->tombstones) buf_deinit(&s->tombstones->drop);
	mem_free(s->tombstones);
	s->tombstones = nullptr;
}

/* ---- the stored cursor, for others ---- */

bool stream_tombstone_holder(const struct stream *s, struct tombstone_reader *out)
{
	const struct origin_note note = stream_origin_note(s, TOMBSTONE_CURSOR_ORIGIN);
	const uint64_t held_seq = note.words[CURSOR_HELD_SEQ];
	if (!held_seq || !stream_is_live(s, held_seq) || s->machine.config.frozen_settings) return false;
	*out = (struct tombstone_reader) { .passed_seq = held_seq - 1,
		.consumer_id = (uint32_t)note.words[CURSOR_HOLDER_ID],
		.is_region = note.words[CURSOR_HOLDER_IS_REGION] != 0 };
	return true;
}

int64_t stream_removed_tombstone_ns(const struct stream *s)
{
	struct origin_note note;
	(void)stream_origin_inflight(s, TOMBSTONE_CURSOR_ORIGIN, &note);
	return (int64_t)note.words[CURSOR_REMOVED_TIME];
}

/* ---- regions ---- */

void stream_note_region_reader(struct stream *s, uint64_t side, uint64_t tenure, uint64_t passed_seq)
{
	if (!tenure || !tombstones_may_be_removed(s)) return;
	const struct origin region = { REGION_READER_NAME, side };
	const uint64_t now_ns = (uint64_t)io_wall_ns(s->options.io);
	struct origin_note note;
	const struct origin_position stored = stream_origin_inflight(s, region, &note);
	passed_seq = u64_min(passed_seq, s->machine.seqs.last_seq);

	const bool is_known = note.words[REGION_READER_TENURE] == tenure;
	const bool is_recent = now_ns - note.words[REGION_READER_TIME] < TOMBSTONE_PAUSE_NS;
	if (is_known && (passed_seq == stored.position || (passed_seq > stored.position && is_recent))) return;
	note = (struct origin_note) { .words = { [REGION_READER_TENURE] = tenure, [REGION_READER_TIME] = now_ns } };
	if (tombstones_may_store_origin(s, stored))
		(void)stream_add_origin(s, region, (struct origin_position) { 1, passed_seq }, &note, nullptr);
}

struct tombstone_reader stream_slowest_region(const struct stream *s, uint64_t tenure)
{
	struct tombstone_reader slowest = { .passed_seq = UINT64_MAX, .is_region = true };
	struct origin origin;
	for (size_t i = 0; tenure && stream_origin_at(s, i, &origin); i++)
		if (slice_eq(origin.name, REGION_READER_NAME) &&
			stream_origin_note(s, origin).words[REGION_READER_TENURE] == tenure)
			slowest.passed_seq = u64_min(slowest.passed_seq, stream_origin(s, origin).position);
	return slowest;
}
