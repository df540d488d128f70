/* SPDX-License-Identifier: Apache-2.0 */
/* A frozen stream has to follow its origin in another region, over a link that may fail at any time. So each round
 * of its copier requests a chunk from the copy's position on, and checks that it continues the copy's history.
 * copier.h has the phases. */
#include "copier.h"
#include "group_parts.h"

#include "thebes/backoff.h"
#include "thebes/consumer_tombstones.h"
#include "thebes/setbacks.h"
#include "thebes/stored_user.h"
#include "thebes/stream/sources.h"

#define PAUSE_NS MILLIS(40) /* between rounds that reach the end: each replaces the consumers that have moved */
#define END_STORE_NS SECONDS(1)
#define RETRY_NS MILLIS(50) /* doubled after each failure */
#define RETRY_MAX_NS SECONDS(1)
#define LOCAL_READ_NS SECONDS(10)
#define SLOW_CHUNK_NS SECONDS(2)
enum { BYTES_MIN = 64 * 1024, BYTES_MAX = 4 * 1024 * 1024, FAILURES_UNLOGGED = 8 };

/* A stream_sync, which may outlive its task. */
struct copier_sync {
	struct copier *copier; /* borrowed; NULL: the task has stopped */
	struct stream_req req;
};

static struct io *copier_io(const struct copier *c) { return c->task->stations->io; }

static void copier_enter(struct copier *c, enum copier_phase to)
{
	ASSERT(to == COPIER_IDLE || (to == COPIER_DIVERGED ? c->phase == COPIER_ASKING : to == c->phase + 1));
	ASSERT(!c->sync && !c->call.link && !local_call_is_pending(&c->local_call));
	ASSERT(c->update || (to != COPIER_ORDERING && to != COPIER_STORING));
	ASSERT(!c->update || !list_is_linked(&c->update->storing.link));
	c->phase = to;
}

static void copier_rest(struct copier *c, uint64_t ns)
{
	copier_enter(c, COPIER_IDLE);
	io_timer_start(copier_io(c), &c->timer, ns);
}

static void copier_forget_consumers(struct copier *c)
{
	buf_clear(&c->known);
	buf_clear(&c->group_cursors);
}

/* The results of the searches are lost with it, and so is what the origin has listed up to the cursor. */
static void copier_discard_update(struct copier *c)
{
	ASSERT(!c->update || !list_is_linked(&c->update->storing.link));
	local_call_cancel(&c->order.call);
	update_free(c->update);
	c->update = NULL;
	memset(c->searches, 0, sizeof c->searches);
	c->cursor = (struct removals_cursor) { 0 };
	c->is_current = c->is_drained = c->has_checked_time = false;
	c->seen_index = 0;
}

/* c->problem has the reason. */
static void copier_retry(struct copier *c)
{
	const struct task *t = c->task;
	if (c->failures == FAILURES_UNLOGGED)
		diag_line(t->stations->diag, DIAG_WARN, "region of account %.*s: stream %.*s is not copied: %s",
			SLICE_FMT(t->account), SLICE_FMT(t->stream), buf_str(&c->problem));
	c->is_current = c->is_drained = c->has_checked_time = false;
	c->seen_index = 0;
	c->cursor = (struct removals_cursor) { 0 };
	c->asks_for_times = c->reports_reader = false;
	c->bytes_max = u64_max(c->bytes_max / 2, BYTES_MIN);
	copier_forget_consumers(c);
	copier_rest(c, backoff_delay(c->failures++, RETRY_NS, RETRY_MAX_NS));
}

static void copier_fail_storing(struct copier *c, enum err e)
{
	buf_clear(&c->problem);
	buf_printf(&c->problem, "it cannot be stored here: %s",
		e == ERR_TOO_LARGE   ? "a message or a group is larger than max_payload allows"
		: e == ERR_NO_SPACE  ? "the disk or the account's storage is full"
		: e == ERR_NO_MEMORY ? "the memory of a node is full"
				     : err_text(e));
	copier_discard_update(c);
	copier_retry(c);
}

/* Returns NULL while the stream is not frozen on this leader. The controller thaws it, and the task stops soon after. */
static struct station *copier_station(const struct copier *c)
{
	struct station *s = task_station(c->task);
	return s && station_is_frozen(s) && stream_config(station_stream(s))->frozen_settings ? s : NULL;
}

/* ---- the answer ---- */

static void copier_diverge(struct copier *c, uint64_t common)
{
	copier_discard_update(c);
	c->common = common;
	c->failures = 0;
	copier_enter(c, COPIER_DIVERGED);
}

static void copier_store(struct copier *c, struct station *s, const struct update_plan *plan)
{
	copier_enter(c, COPIER_ORDERING);
	c->plan = *plan;
	c->plan.position.origin_group = c->origin.group;
	c->plan.position.epochs = c->origin.epochs;
	copier_order_begin(c, station_stream(s));
	io_timer_start(copier_io(c), &c->timer, 0);
}

/* The request was made with the copy's position in another writer, so the chunk is dropped. */
static void copier_adopt_writer(struct copier *c, struct station *station, const struct chunk_head *h)
{
	struct stream_state state;
	stream_state(station_stream(station), &state);
	struct update_plan plan = { .position = { .through = state.last_seq,
					    .writer = h->history.own,
					    .origin_last = h->history.last,
					    .current_ns = c->position.current_ns,
					    .is_whole = state.last_seq == 0 } };
	if (state.last_seq && !plan.position.current_ns)
		plan.position.current_ns = state.last_time_ns > 0 ? state.last_time_ns : 1;
	copier_discard_update(c);
	copier_forget_consumers(c);
	c->reaches_origin = false;
	const uint64_t copied_seq = u64_min(h->end_seq, u64_max(state.last_seq, h->first_seq - 1));
	c->lag = h->end_seq - copied_seq - epochs_count_skipped(&c->origin.epochs, copied_seq + 1, h->end_seq);
	c->update = update_new(regions_of(c->task), station, state.last_seq, &c->timer);
	c->update->head.lag = c->lag;
	copier_store(c, station, &plan);
}

/* An update that is still being collected is lost with the copier. The position then shows how much a promotion lacks. */
static void copier_store_origin_end(struct copier *c, struct station *station)
{
	struct stream *s = station_stream(station);
	struct copy_position p = copy_position_get(s);
	uint64_t now_ns = io_now_ns(copier_io(c));
	bool is_recent = p.origin_last > p.through && now_ns - c->end_stored_ns < END_STORE_NS;
	if (c->origin_last <= p.origin_last || is_recent || stream_origin_begin(s, 0, 0) != OK) return;
	p.origin_last = c->origin_last;
	c->end_stored_ns = now_ns;
	copy_position_propose(s, &p, NULL);
	station_mark_dirty(station);
}

static void copier_decide(struct copier *c, struct station *s)
{
	const struct chunk_head *h = &c->update->head;
	struct update_plan plan;
	c->lag = update_lag(c->update);
	enum copier_choice choice = copier_plan(c, station_stream(s), &plan);
	c->is_current &= c->reaches_origin && h->index == c->seen_index;
	c->is_drained &= c->reaches_origin;
	c->seen_index = 0;
	if (choice == COPIER_STORES) {
		copier_store(c, s, &plan);
		return;
	}
	c->failures = 0;
	c->has_progressed = true;
	copier_store_origin_end(c, s);
	copier_rest(c, h->through >= h->history.last && (h->flags & CHUNK_HAS_LETTERS) ? MILLIS(5) : 0);
	if (choice == COPIER_COLLECTS) return;
	c->is_outrun = true;
	copier_discard_update(c);
}

/* An origin that was put back may have messages again that it had removed, and other dead letters, without a new epoch. So
 * each of its leaders is compared in full. Returns false if the chunk was requested with what another one had sent. */
static bool copier_note_history(struct copier *c, struct slice items)
{
	const int64_t since_ns = c->origin.leader_since_ns;
	(void)chunk_history_find(items, &c->origin);
	if (since_ns == 0 || since_ns == c->origin.leader_since_ns) return true;
	copier_discard_update(c);
	c->has_letters = false;
	return false;
}

/* Returns false if the round has ended. */
static bool copier_check_history(
	struct copier *c, struct station *station, const struct chunk_head *h, struct slice items)
{
	const struct stream *s = station_stream(station);
	const uint64_t last = history_get(s).last;
	const bool is_same_leader = copier_note_history(c, items), has_asked = c->asks_for_times;
	const struct copier_match match = copier_match_history(c, s, h);
	const uint64_t kept_seq = copier_seq_before_loss(s, items);
	c->asks_for_times = is_same_leader && match.needs_times && !has_asked;
	if (!is_same_leader || c->asks_for_times) {
		copier_rest(c, 0);
	} else if (match.shared_seq == last && kept_seq >= last) {
		return true;
	} else if (kept_seq >= last && copier_awaits_mirror(s, h, match)) {
		buf_clear(&c->problem);
		buf_append_str(&c->problem, "the mirror in the other region has gone back, and has not caught up yet");
		copier_retry(c);
	} else {
		if (match.is_same_stream && match.shared_seq < last)
			setback_report(
				station, (struct setback) { .reader = SETBACK_REGION,
						 .shared_seq = match.shared_seq,
						 .last_seq = last,
						 .skipped_count = stream_skipped_in(s, match.shared_seq + 1, last),
						 .is_estimate = !match.is_proven });
		copier_diverge(c, u64_min(match.shared_seq, kept_seq));
	}
	return false;
}

/* All other answers wait behind a chunk, so it must not occupy a slow link for long. */
static void copier_adapt_size(struct copier *c, uint64_t bytes, uint64_t took_ns)
{
	const uint64_t next_bytes = took_ns < SLOW_CHUNK_NS       ? 2 * bytes
				    : took_ns < 2 * SLOW_CHUNK_NS ? bytes
								  : bytes / 2;
	c->bytes_max = u64_max(BYTES_MIN, u64_min(next_bytes, BYTES_MAX));
}

static void copier_take_chunk(struct copier *c, struct station *station, const struct chunk_head *h, struct slice items)
{
	struct stream *s = station_stream(station);
	const struct update *u = c->update;
	uint64_t last = history_get(s).last;
	bool saves = stream_config(s)->frozen_saves != NULL;
	c->answered_ns = io_now_ns(copier_io(c));
	c->origin_last = h->end_seq;
	c->reports_reader = (h->flags & CHUNK_ASKS_READER) != 0;
	if (!saves && !copier_check_history(c, station, h, items)) return;
	c->has_checked_time = true;
	c->cursor = chunk_cursor(items);
	copier_adapt_size(
		c, h->through >= h->end_seq ? items.n : c->bytes_max, saves ? 0 : c->answered_ns - c->call.sent_ns);
	if (!saves && h->history.own != c->position.writer) {
		copier_adopt_writer(c, station, h);
	} else if (h->after > u->after && (h->after > h->history.last || chunk_has_other_time(h, u->last_time_ns))) {
		copier_discard_update(c);
		copier_rest(c, 0);
	} else if (!update_add(c->update, s, h, items) && !saves) {
		copier_diverge(c, last);
	} else {
		copier_decide(c, station);
	}
}

static void copier_on_answer(struct copier *c, struct slice answer)
{
	struct station *s = copier_station(c);
	struct slice items = answer;
	struct chunk_head head;
	ASSERT(c->phase == COPIER_ASKING && c->update);
	const bool is_chunk = chunk_open(&items, &head) && head.after == c->update->head.through;
	c->is_origin_outdated = s && is_chunk && !stream_config(station_stream(s))->frozen_saves &&
				(region_link_is_outdated(c->link) || chunk_is_outdated(&head, items));

	if (!s) {
		copier_rest(c, RETRY_NS);
	} else if (!is_chunk) {
		region_failure_print(&c->problem, c->link, answer);
		copier_retry(c);
	} else if (c->is_origin_outdated) {
		buf_clear(&c->problem);
		buf_append_str(&c->problem, REGION_OUTDATED_TEXT);
		copier_retry(c);
	} else {
		copier_take_chunk(c, s, &head, items);
	}
}

static void copier_call_done(struct region_call *q, struct slice answer)
{
	copier_on_answer(CONTAINER_OF(q, struct copier, call), answer);
}

static void copier_local_call_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	copier_on_answer(CONTAINER_OF(q, struct copier, local_call), result == OK ? m->payload : SLICE_NULL);
}

/* ---- the request ---- */

static void copier_print_request(struct buf *b, struct copier *c, struct stream *s)
{
	bool saves = stream_config(s)->frozen_saves != NULL;
	const uint64_t flags = READ_IS_SUPPORTED | (c->has_checked_time ? 0 : READ_CHECKS_TIME | READ_ASKS_LOST);
	const struct read_head head = { .id = c->state.id,
		.epoch = c->state.epoch,
		.flags = saves ? READ_SAVES : flags,
		.after = c->update->head.through,
		.after_order = c->update->head.order,
		.seen_index = c->seen_index,
		.bytes_max = c->bytes_max };
	read_head_append(b, &head);
	for (enum copy_set set = 0; set < SET_COUNT && !saves; set++) {
		struct copier_search *search = &c->searches[set];
		const struct set_view view = update_view(c->update, s, set);
		bool is_needed = search->differs || !search->has_ended;
		search->next_word = is_needed ? set_window_append(b, &view, search->word) : 0;
	}
	numbers_sort(&c->known);
	item_append(b, &(struct item) { .kind = ITEM_KNOWN, .bytes = buf_slice(&c->known) });
	if (c->cursor.term) item_append(b, &(struct item) { .kind = ITEM_CURSOR, .cursor = c->cursor });
	if (!c->asks_for_times) return;
	struct chunk_history own = { 0 };
	stream_epochs(s, &own.epochs);
	chunk_history_append(b, &own);
}

/* The chunks of an update do not count, because a restart loses them. */
static void copier_print_reader(struct buf *b, const struct copier *c, const struct station *s)
{
	struct stream_state stored;
	stream_state(station_stream(s), &stored);
	const uint64_t passed_seq = u64_min(stored.last_seq, consumers_slowest_reader(station_consumers(s)).passed_seq);
	item_append(b, &(struct item) { .kind = ITEM_READER, .reader = { c->state.side, passed_seq } });
}

/* Loads the position, and makes sure that the update begins at the stream's end. */
static void copier_open_update(struct copier *c, struct station *station)
{
	const struct stream *s = station_stream(station);
	uint64_t from = stream_config(s)->frozen_from, after = u64_max(stream_inflight_last_seq(s), from - (from > 0));
	int64_t current_ns = c->position.current_ns;
	c->position = copy_position_get(s);
	if (current_ns > c->position.current_ns) c->position.current_ns = current_ns;
	stream_note_complete(station_stream(station), c->position.current_ns);
	if (c->update && (c->update->after != after || c->update->term != stream_leader_term(s)))
		copier_discard_update(c);
	if (c->update) return;
	c->update = update_new(regions_of(c->task), station, after, &c->timer);
	if (!c->has_letters) c->update->head.order = 0;
}

static void copier_ask(struct copier *c, struct station *station)
{
	struct stream *s = station_stream(station);
	const char *saved = stream_config(s)->frozen_saves;
	struct buf subject = { 0 }, body = { 0 };
	copier_enter(c, COPIER_ASKING);
	copier_open_update(c, station);
	c->asked_wall_ns = io_wall_ns(copier_io(c));
	c->bytes_max = u64_min(c->bytes_max, BYTES_MIN + region_link_spare_bytes(c->link));
	ASSERT(BYTES_MIN <= c->bytes_max && c->bytes_max <= BYTES_MAX);
	c->call.bytes = c->bytes_max - BYTES_MIN;
	copier_print_request(&body, c, s);
	if (c->reports_reader) copier_print_reader(&body, c, station);
	group_cursors_append(&body, station, buf_slice(&c->group_cursors));
	if (saved)
		buf_printf(&subject, REGION_API "LINK.READ.%s", saved);
	else
		buf_printf(&subject, "READ.%.*s", SLICE_FMT(c->task->stream));
	if (!c->link) c->link = region_link_ref(regions_of(c->task), c->task->account, &c->state);
	const struct local_msg m = { .subject = buf_slice(&subject), .payload = buf_slice(&body) };
	if (saved ? local_request(&c->task->client, &c->local_call, &m) != OK
		  : !region_call(c->link, &c->call, m.subject, m.payload)) {
		region_failure_print(&c->problem, c->link, SLICE_NULL);
		copier_retry(c);
	}
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* ---- a round ---- */

static void copier_sync_done(struct stream_req *r)
{
	struct copier_sync *sync = CONTAINER_OF(r, struct copier_sync, req);
	struct copier *c = sync->copier;
	enum err result = r->result;
	ASSERT(!c || (c->phase == COPIER_SYNCING && c->sync == sync));
	mem_free(sync);
	if (!c) return;
	c->sync = NULL;
	if (result == OK)
		io_timer_start(copier_io(c), &c->timer, 0);
	else
		copier_fail_storing(c, result);
}

static void copier_begin_round(struct copier *c, struct station *s)
{
	copier_enter(c, COPIER_SYNCING);
	if (!c->has_checked_time && !copy_position_get(station_stream(s)).writer)
		(void)local_groups_restore(regions_of(c->task), s);
	c->sync = NEW(struct copier_sync);
	*c->sync = (struct copier_sync) { .copier = c, .req.done = copier_sync_done };
	stream_sync(station_stream(s), &c->sync->req);
	station_mark_dirty(s);
}

static void copier_begin_storing(struct copier *c, struct station *s)
{
	if (!copier_order_allows(c)) {
		c->has_progressed = true; /* the copy of the mirrored stream may need the fence to catch up */
		return;
	}
	copier_enter(c, COPIER_STORING);
	update_store(c->update, s, &c->plan);
}

static void copier_end_storing(struct copier *c)
{
	struct update *u = c->update;
	const struct update_plan *plan = &u->storing.plan;
	bool is_equal = c->reaches_origin && !u->is_partial;
	ASSERT(u->storing.step == STEP_END && list_is_empty(&u->storing.ops));
	if (plan->has_state) {
		copier_forget_consumers(c);
		buf_append_slice(&c->known, buf_slice(&u->known));
		buf_append_slice(&c->group_cursors, buf_slice(&u->group_cursors));
		c->has_letters = true;
	} else if (!plan->is_divisible) {
		memset(c->searches, 0, sizeof c->searches); /* their results are not stored */
	}
	c->position = plan->position;
	c->lag = u->head.lag;
	c->is_current = is_equal;
	c->is_drained = is_equal && !u->is_rewound && (u->head.flags & CHUNK_IS_FINAL);
	c->seen_index = is_equal ? u->head.index : 0;
	c->failures = 0;
	c->has_progressed = true;
	c->is_outrun &= !is_equal;
	copier_rest(c, plan->has_state && u->head.through >= u->head.history.last ? PAUSE_NS : 0);
	update_free(u);
	c->update = NULL;
}

/* An update of an earlier copier may still be stored. */
static void copier_advance(struct copier *c)
{
	struct station *s = copier_station(c);
	if (c->sync || c->phase == COPIER_ASKING || c->phase == COPIER_DIVERGED) return;
	if (c->update && update_is_busy(c->update)) return;
	if (c->update && c->update->error != OK)
		copier_fail_storing(c, c->update->error);
	else if (c->update && c->phase == COPIER_STORING)
		copier_end_storing(c);
	else if (!s || regions_are_storing(regions_of(c->task), s))
		copier_rest(c, RETRY_NS);
	else if (c->phase == COPIER_IDLE)
		copier_begin_round(c, s);
	else if (c->phase == COPIER_ORDERING)
		copier_begin_storing(c, s);
	else
		copier_ask(c, s);
}

static void copier_on_timer(struct io_timer *t)
{
	struct copier *c = CONTAINER_OF(t, struct copier, timer);
	if (auth_session_is_management(&c->task->client.session))
		copier_advance(c);
	else
		task_pause(
			c->task, "its user is no management user any more: run `thebes region follow` as another one");
}

/* ---- life ---- */

void copier_start(struct task *t, const struct object *object)
{
	struct copier *c = t->state;
	*c = (struct copier) { .task = t,
		.timer.fire = copier_on_timer,
		.call.done = copier_call_done,
		.local_call = { .done = copier_local_call_done, .timeout_ns = LOCAL_READ_NS },
		.bytes_max = BYTES_MIN };
	region_state_load(&c->state, regions_of(t)->catalogue, object->account);
	io_timer_start(copier_io(c), &c->timer, 0);
}

void copier_stop(struct task *t)
{
	struct copier *c = t->state;
	if (c->sync) c->sync->copier = NULL;
	io_timer_stop(copier_io(c), &c->timer);
	region_call_cancel(&c->call);
	region_link_unref(c->link);
	update_release(c->update);
	region_state_deinit(&c->state);
	buf_deinit(&c->known);
	buf_deinit(&c->group_cursors);
	buf_deinit(&c->order.mirrored);
	buf_deinit(&c->problem);
}
