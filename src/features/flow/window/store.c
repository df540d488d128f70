/* SPDX-License-Identifier: Apache-2.0 */
/* The messages of the state begin with the format and a number (u64 each), so that a missing one is noticed:
 *
 *   flow~NAME.state.log    its number in the log, whole changes; in one entry with the results that they take
 *   flow~NAME.state.copy   its number in the copy, the next bytes of the copy
 *   flow~NAME.state.base   the next number of the log, the first sequence and the count of a complete copy
 *
 * The epochs of each source are those of the origin flow~NAME.read, whose first word is the generation of its plan. */
#include "store.h"

#include "thebes/stream/frozen.h"
#include "thebes/stream/reserve.h"

#define BUSY_NS MILLIS(5)
#define COST_MIN_BYTES (16 * MIB)
enum { STORE_FORMAT = 1, IN_FLIGHT_MAX = 16, FULL_BYTES = 128 * 1024, RESULT_MORE_BYTES = 320, READ_MSGS_MAX = 256 };
enum { ENTRY_COST = 1024, WORK_COST = 16, COST_FACTOR = 4 };

/* A request to the stream. It cannot be cancelled, so it may outlive its store. */
struct store_wait {
	struct list link;
	struct window_store *store; /* borrowed; NULL: it is closed */
	struct stream_req req;
};

static void store_enter(struct window_store *w, enum store_phase to)
{
	ASSERT(to == w->phase + 1 || to == STORE_FAILED || (w->phase == STORE_COPYING && to == STORE_LOGGING));
	w->phase = to;
}

static void store_resume(struct window_store *w, uint64_t delay_ns)
{
	io_timer_start(w->task->stations->io, w->timer, delay_ns);
}

static void store_fail(struct window_store *w, enum err why)
{
	if (w->phase != STORE_FAILED) w->failure = why;
	store_enter(w, STORE_FAILED);
	store_resume(w, 0);
}

static void store_wait_done(struct stream_req *r)
{
	struct store_wait *wait = CONTAINER_OF(r, struct store_wait, req);
	struct window_store *w = wait->store;
	if (w) {
		list_remove(&wait->link);
		if (r->result != OK) store_fail(w, r->result);
		w->applied_count += w->phase != STORE_FAILED;
		store_resume(w, 0);
	}
	mem_free(wait);
}

/* With NULL nobody waits for the result. */
static struct stream_req *store_wait_new(struct window_store *w)
{
	struct store_wait *wait = NEW(struct store_wait);
	*wait = (struct store_wait) { .store = w, .req.done = store_wait_done };
	if (w) {
		list_push_back(&w->waits, &wait->link);
		w->proposed_count++;
	}
	return &wait->req;
}

/* A row may be short, and still enter a hundred windows. */
static void store_add_cost(struct window_store *w, uint64_t bytes)
{
	w->cost += ENTRY_COST + bytes + (w->state->work - w->counted_work) * WORK_COST;
	w->counted_work = w->state->work;
}

/* If this fails, the next copy removes the messages. */
static void store_trim(struct window_store *w, struct station *inbox)
{
	stream_purge(
		station_stream(inbox), buf_slice(&w->subjects[STORE_ANY]), w->copy.first_seq, 0, store_wait_new(NULL));
	station_mark_dirty(inbox);
}

/* ---- loading ---- */

/* Pieces behind the base are those of a copy that was not completed. */
static bool store_take_msg(struct window_store *w, const struct stream_msg *m)
{
	struct slice body = m->payload;
	uint64_t head[2], base[2];
	if (!window_words_take(&body, head, COUNT_OF(head)) || head[0] != STORE_FORMAT) return false;
	store_add_cost(w, body.n);
	if (w->phase == STORE_FINDING) {
		if (!window_words_take(&body, base, COUNT_OF(base))) return false;
		w->log_number = head[1];
		w->copy.first_seq = base[0];
		w->copy.count = base[1];
		return m->seq == w->copy.base_seq && base[0] > 0 && base[0] < m->seq;
	}
	const bool is_copy = m->seq < w->copy.base_seq;
	if (!slice_eq(m->subject, buf_slice(&w->subjects[is_copy ? STORE_COPY : STORE_LOG]))) return !is_copy;
	buf_append_slice(&w->changes, body);
	return head[1] == (is_copy ? w->copy.loaded_count++ : w->log_number++);
}

static void store_read_done(struct stream_read *r)
{
	struct window_store *w = CONTAINER_OF(r, struct window_store, read);
	enum err e = r->result;
	w->is_reading = false;
	for (uint32_t i = 0; e == OK && i < r->count; i++)
		if (!store_take_msg(w, &r->msgs[i])) e = ERR_CORRUPT;
	const uint64_t next = w->phase == STORE_FINDING ? w->copy.first_seq : r->next;
	stream_read_release(r);
	r->from = next;
	w->has_read_all = e == ERR_NOT_FOUND && w->phase == STORE_LOADING;
	if (e != OK && !w->has_read_all) store_fail(w, e);
	if (w->phase == STORE_FINDING) store_enter(w, STORE_LOADING);
	store_resume(w, 0);
}

static void store_read(struct window_store *w, struct station *inbox, uint64_t from, uint32_t count)
{
	w->read = (struct stream_read) { .done = store_read_done,
		.from = from,
		.filters = &w->filter,
		.filter_count = 1,
		.max_msgs = count,
		.max_bytes = MIB };
	w->is_reading = true;
	stream_read_start(station_stream(inbox), &w->read);
}

/* Everything that an earlier task of this leader has proposed is applied by now. */
static void store_find_base(struct window_store *w, struct station *inbox)
{
	w->copy.base_seq = stream_inflight_subject(station_stream(inbox), buf_slice(&w->subjects[STORE_BASE]), NULL);
	store_enter(w, STORE_FINDING);
	if (!w->copy.base_seq) store_enter(w, STORE_LOADING);
	store_read(w, inbox, u64_max(w->copy.base_seq, 1), 1);
}

static void store_load(struct window_store *w, struct station *inbox)
{
	struct slice rest = buf_slice(&w->changes);
	enum err e = OK;
	for (const uint64_t end = w->state->work + WINDOW_TURN_WORK; e == OK && w->state->work < end;)
		e = window_state_apply(w->state, &rest);
	if (rest.n < w->changes.n) buf_consume(&w->changes, w->changes.n - rest.n);
	if (e == OK) {
		store_resume(w, 0);
	} else if (e == ERR_AGAIN && !w->has_read_all) {
		store_read(w, inbox, w->read.from, READ_MSGS_MAX);
	} else if (e != ERR_AGAIN || rest.n || w->copy.loaded_count != w->copy.count) {
		store_fail(w, ERR_CORRUPT);
	} else {
		buf_deinit(&w->changes);
		if (w->copy.base_seq) store_trim(w, inbox);
		store_enter(w, STORE_LOGGING);
		store_resume(w, 0);
	}
}

static struct origin store_origin(const struct window_store *w, uint64_t group)
{
	return (struct origin) { buf_slice(&w->origin_name), group };
}

/* A region keeps its origins while it copies the state of another, whose plan has another generation. Their epochs are
 * then older than the position, and would make repeated rows look like those of a new history. */
void window_store_read_epochs(struct window_store *w, struct window_source *source, uint64_t group)
{
	const struct origin_note note =
		stream_origin_note(station_stream(task_station(w->task)), store_origin(w, group));
	source->group = group;
	source->epochs_generation = note.words[0];
	source->epochs = note.words[0] == source->generation ? note.epochs : (struct epochs) { 0 };
}

/* ---- writing ---- */

/* Sources beyond the limit of origins are compared by their times. */
static void store_propose_epochs(struct window_store *w, struct stream *s)
{
	const struct epochs *epochs = &w->moved->epochs;
	const struct origin_note note = { .words = { w->moved->epochs_generation }, .epochs = *epochs };
	const struct origin origin = store_origin(w, w->moved->group);
	w->moved = NULL;
	if (!stream_origin(s, origin).generation &&
		stream_origin_at(s, STREAM_ORIGINS_MAX - IN_FLIGHT_MAX, &(struct origin) { 0 }))
		return;
	enum err e = stream_restore_origin(
		s, origin, (struct origin_position) { epochs->count > 0, epochs->last_seq }, &note);
	ASSERT(e == OK); /* stream_entry_begin has made space */
}

void window_store_add_result(struct window_store *w, struct slice header, struct slice payload)
{
	ASSERT(w->phase == STORE_LOGGING && payload.n <= w->piece_bytes);
	buf_append_le32(&w->results, (uint32_t)header.n);
	buf_append_le32(&w->results, (uint32_t)payload.n);
	buf_append_slice(&w->results, header);
	buf_append_slice(&w->results, payload);
	w->result_count++;
}

bool window_store_is_full(const struct window_store *w)
{
	return w->changes.n + w->results.n + w->result_count * RESULT_MORE_BYTES >=
	       size_min(w->piece_bytes, FULL_BYTES);
}

static void store_propose_results(struct window_store *w, struct stream *s)
{
	for (struct slice rest = buf_slice(&w->results); rest.n;) {
		const struct slice header = slice_of(rest.p + 8, le32_get(rest.p));
		const struct stream_publish m = { .subject = buf_slice(&w->subjects[STORE_RESULT]),
			.header = header,
			.payload = slice_of(header.p + header.n, le32_get(rest.p + 4)) };
		uint64_t seq;
		enum err e = stream_propose_msg(s, &m, NULL, &seq);
		ASSERT(e == OK); /* stream_entry_begin has made space */
		rest = slice_from(rest, 8 + header.n + m.payload.n);
	}
	buf_clear(&w->results);
	w->result_count = 0;
}

/* Proposes one entry with the message and the results. Returns the message's sequence, or 0 if nothing is proposed. */
static uint64_t store_propose(
	struct window_store *w, struct station *inbox, enum store_subject subject, uint64_t number, struct slice body)
{
	struct stream *s = station_stream(inbox);
	struct buf payload = { 0 };
	const uint64_t bytes = w->subjects[subject].n + 2 * sizeof number + body.n + w->results.n +
			       w->result_count * w->subjects[STORE_RESULT].n;
	uint64_t seq = 0;
	if (w->proposed_count - w->applied_count >= IN_FLIGHT_MAX) return 0;
	/* A refused write would void the state, which each further attempt would have to load again. */
	w->lacks_space = stream_needs_reserve(s);
	if (w->lacks_space) return 0;
	enum err e = stream_entry_begin(s, w->result_count + 1, bytes);
	if (e == ERR_FULL || e == ERR_AGAIN)
		store_resume(w, BUSY_NS);
	else if (e != OK)
		store_fail(w, e);
	if (e != OK) return 0;
	ASSERT(w->phase != STORE_FAILED);
	buf_append_le64(&payload, STORE_FORMAT);
	buf_append_le64(&payload, number);
	buf_append_slice(&payload, body);
	const struct stream_publish m = { .subject = buf_slice(&w->subjects[subject]), .payload = buf_slice(&payload) };
	e = stream_propose_msg(s, &m, store_wait_new(w), &seq);
	ASSERT(e == OK);
	store_propose_results(w, s);
	if (w->moved) store_propose_epochs(w, s);
	stream_entry_end(s);
	station_mark_dirty(inbox);
	store_add_cost(w, bytes);
	buf_deinit(&payload);
	return seq;
}

static bool store_log(struct window_store *w, struct station *inbox)
{
	if (w->changes.n == 0) return true;
	if (!store_propose(w, inbox, STORE_LOG, w->log_number, buf_slice(&w->changes))) return false;
	w->log_number++;
	buf_clear(&w->changes);
	return true;
}

/* ---- copying ---- */

bool window_store_compact(struct window_store *w)
{
	const struct aggregate_usage usage = aggregate_table_usage(w->state->table);
	const uint64_t copy_cost = w->copy.summary_bytes + usage.encoded_bytes + usage.entries * WORK_COST;
	ASSERT(w->phase == STORE_LOGGING && w->changes.n == 0);
	if (w->cost < u64_min(COST_MIN_BYTES, 2 * w->piece_bytes) + COST_FACTOR * copy_cost ||
		(!w->state->every_ns && usage.changed))
		return false;
	window_copy_begin(w->state, &w->changes);
	w->copy = (struct store_copy) { .summary_bytes = w->changes.n, .is_walking = true };
	w->cost = 0;
	store_enter(w, STORE_COPYING);
	return true;
}

static void store_copy(struct window_store *w, struct station *inbox)
{
	struct store_copy *c = &w->copy;
	while (c->is_walking && !window_store_is_full(w)) c->is_walking = window_copy_more(w->state, &w->changes);
	if (w->changes.n) {
		const struct slice piece = slice_first(buf_slice(&w->changes), w->piece_bytes);
		const uint64_t seq = store_propose(w, inbox, STORE_COPY, c->count, piece);
		if (!seq) return;
		if (c->count++ == 0) c->first_seq = seq;
		buf_consume(&w->changes, piece.n);
		store_resume(w, 0);
	} else if (!c->base_seq) {
		uint8_t base[16];
		le64_put(base, c->first_seq);
		le64_put(base + 8, c->count);
		c->base_seq = store_propose(w, inbox, STORE_BASE, w->log_number, slice_of(base, sizeof base));
	} else if (w->applied_count == w->proposed_count) {
		store_enter(w, STORE_LOGGING);
		store_trim(w, inbox);
		store_resume(w, 0);
	}
}

/* ---- life ---- */

bool window_store_run(struct window_store *w, struct station *inbox)
{
	if (w->phase == STORE_LOGGING) return store_log(w, inbox);
	if (w->phase == STORE_SYNCING && w->applied_count)
		store_find_base(w, inbox);
	else if (w->phase == STORE_LOADING && !w->is_reading)
		store_load(w, inbox);
	else if (w->phase == STORE_COPYING)
		store_copy(w, inbox);
	return false;
}

void window_store_open(struct window_store *w)
{
	static const char *const endings[STORE_SUBJECTS] = { [STORE_LOG] = "state.log",
		[STORE_COPY] = "state.copy",
		[STORE_BASE] = "state.base",
		[STORE_ANY] = "state.*",
		[STORE_RESULT] = "in" };
	struct station *inbox = task_station(w->task);
	for (size_t i = 0; i < STORE_SUBJECTS; i++)
		buf_printf(&w->subjects[i], "%.*s.%s", SLICE_FMT(w->task->stream), endings[i]);
	buf_printf(&w->origin_name, "%.*s.read", SLICE_FMT(w->task->stream));
	w->filter = buf_slice(&w->subjects[STORE_ANY]);
	w->piece_bytes = stream_entry_bytes_max(station_stream(inbox), 1) / 3;
	list_init(&w->waits);
	stream_sync(station_stream(inbox), store_wait_new(w));
	station_mark_dirty(inbox);
}

void window_store_close(struct window_store *w)
{
	for (struct list *at; (at = list_pop_front(&w->waits)) != NULL;)
		CONTAINER_OF(at, struct store_wait, link)->store = NULL;
	if (w->is_reading) stream_read_cancel(&w->read);
	for (size_t i = 0; i < STORE_SUBJECTS; i++) buf_deinit(&w->subjects[i]);
	buf_deinit(&w->changes);
	buf_deinit(&w->results);
	buf_deinit(&w->origin_name);
}
