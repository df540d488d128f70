/* SPDX-License-Identifier: Apache-2.0 */
/* Turns an update into records of the copy. They share one entry if they fit. Otherwise messages come before removals,
 * and the position in each entry but the last records that the stream has no state of its origin.
 *
 *   PREPARE ──> MESSAGES ──> DROPS ──> DELAYED ──> FREED ──> LETTERS ──> STATE ──> POSITION
 *
 * A step returns false if it has to wait, and later continues at its cursor. */
#include "update.h"

#include "thebes/consumer_copy.h"
#include "thebes/flow.h"
#include "thebes/station_transfer.h"
#include "thebes/stream/cancel.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/memory.h"
#include "thebes/stream/schedules.h"
#include "thebes/stream/sources.h"

#define MEMORY_RETRY_NS MILLIS(10)
#define YIELD_RETRY_NS MILLIS(10)
enum { SHORT_ENTRY_ITEMS = 100, SHORT_ENTRY_BYTES = 48 * 1024, UNAPPLIED_BYTES_MAX = 4 * 1024 * 1024 };
enum { DROPS_BYTES_MAX = 256 * 1024, DROP_RECORD_BYTES = 16 * 1024, DROP_READ_MSGS = 256, FREED_RECORD_SEQS = 256 };
enum { SMALL_RECORD_BYTES = 64, SOURCE_RECORD_BYTES = 128 + ORIGIN_NAME_BYTES_MAX + EPOCHS_BYTES_MAX };

/* A proposal, which may outlive its update. */
struct update_op {
	struct list link;
	struct update *update; /* borrowed; may be NULL */
	struct stream_req req;
};

static struct io *update_io(const struct update *u) { return u->regions->stations->io; }

bool update_note(struct update *u, enum err e)
{
	if (u->error == OK) u->error = e;
	return u->error == OK;
}

static void update_op_done(struct stream_req *r)
{
	struct update_op *op = CONTAINER_OF(r, struct update_op, req);
	struct update *u = op->update;
	if (u) {
		(void)update_note(u, r->result);
		list_remove(&op->link);
		if (list_is_empty(&u->storing.ops)) io_timer_start(update_io(u), &u->timer, 0);
	}
	mem_free(op);
}

static struct stream_req *update_op_new(struct update *u)
{
	struct update_op *op = NEW(struct update_op);
	ASSERT(list_is_linked(&u->storing.link));
	*op = (struct update_op) { .update = u, .req.done = update_op_done };
	list_push_back(&u->storing.ops, &op->link);
	return &op->req;
}

/* Returns NULL unless the stream is still frozen, and led by this node since the update began. */
static struct station *update_station(const struct update *u)
{
	struct station *s = stations_find(u->regions->stations, buf_slice(&u->account), buf_slice(&u->name));
	bool is_same = s && station_group(s) == u->group && stream_leader_term(station_stream(s)) == u->term;
	return is_same && station_is_frozen(s) && stream_config(station_stream(s))->frozen_settings ? s : NULL;
}

/* ---- entries ---- */

static void entry_end(struct update *u, struct stream *s)
{
	struct update_storing *w = &u->storing;
	if (!w->entry.is_open) return;
	w->entry.is_open = false;
	if (!diag_fault(u->regions->stations->diag, FAULT_bug_region_position_apart))
		w->between.through = stream_inflight_last_seq(s);
	copy_position_propose(s, &w->between, update_op_new(u));
}

static bool entry_fits(const struct stream *s, size_t count, uint64_t bytes)
{
	return count <= STREAM_ENTRY_MSGS_MAX && bytes <= stream_entry_bytes_max(s, count);
}

/* Each entry follows the sequence that the previous one has reached; after a refusal by the log it does not. */
bool update_reserve(struct update *u, struct stream *s, size_t count, uint64_t bytes)
{
	struct update_storing *w = &u->storing;
	size_t all_count = w->entry.count + count;
	uint64_t all_bytes = w->entry.bytes + bytes;
	bool is_long = all_count > SHORT_ENTRY_ITEMS || all_bytes > SHORT_ENTRY_BYTES;
	if (u->error != OK) return false;
	if (!entry_fits(s, all_count, all_bytes) || (w->entry.is_short && is_long)) entry_end(u, s);
	if (!w->entry.is_open) {
		if (w->unapplied_bytes >= UNAPPLIED_BYTES_MAX) return false;
		if (w->group.id && !list_is_empty(&w->ops)) return false; /* no sequence shows a refusal of parts */
		(void)stream_reserve_for_pair(
			s, 0); /* proposes the last entry, so that this one can grow to any size */
		if (!update_note(u, stream_inflight_last_seq(s) == w->last_seq ? OK : ERR_AGAIN)) return false;
		enum err e = count <= STREAM_ENTRY_MSGS_MAX ? stream_entry_begin(s, count, bytes) : ERR_TOO_LARGE;
		if (e == ERR_FULL) io_timer_start(update_io(u), &u->timer, MEMORY_RETRY_NS);
		if (e == ERR_FULL || !update_note(u, e)) return false;
		stream_copy_skips(s, &w->between.epochs, u->head.through); /* before local groups count the gap */
		w->entry.is_open = w->entry.has_any = true;
		w->entry.count = w->entry.bytes = 0;
	}
	w->entry.count += count;
	w->entry.bytes += bytes;
	w->unapplied_bytes += bytes + count * SMALL_RECORD_BYTES;
	return true;
}

/* ---- the list of removed messages: a record names each with its subject and size ---- */

/* Whole blocks below this sequence are dropped without a list. */
static uint64_t drops_blocks_end(const struct update *u)
{
	return u64_min(u->head.first_seq, u->head.through) / STREAM_BLOCK_SEQS * STREAM_BLOCK_SEQS;
}

static bool drops_include(const struct update *u, uint64_t seq)
{
	return seq >= drops_blocks_end(u) &&
	       (seq < u->head.first_seq || number_set_next(&u->gone[SET_LIVE], seq) == seq);
}

/* Returns the lowest applied message from `from` on that belongs on the list; 0: none. */
static uint64_t drops_next(const struct update *u, const struct stream *s, uint64_t from)
{
	uint64_t seq = stream_next_live(s, u64_max(from, drops_blocks_end(u)));
	while (seq && !drops_include(u, seq)) {
		seq = number_set_next(&u->gone[SET_LIVE], seq);
		if (seq) seq = stream_next_live(s, seq);
	}
	return seq;
}

static void drops_note(struct update *u, const struct stream *s, const struct stream_msg *m)
{
	if (drops_include(u, m->seq)) stream_drop_add(&u->storing.drops.messages, s, m);
	u->storing.drops.next = m->seq + 1;
}

static void drops_read_done(struct stream_read *r)
{
	struct update *u = CONTAINER_OF(r, struct update, storing.drops.read);
	const struct station *s = update_station(u);
	ASSERT(u->storing.drops.is_reading);
	ASSERT(u->storing.step == STEP_PREPARE || u->storing.step == STEP_DROPS);
	u->storing.drops.is_reading = false;
	if (update_note(u, s ? r->result : ERR_NOT_LEADER))
		for (uint32_t i = 0; i < r->count; i++) drops_note(u, station_stream(s), &r->msgs[i]);
	stream_read_release(r);
	update_on_timer(&u->timer);
}

/* Extends the list from the applied messages. Returns false while it reads them. */
static bool drops_read(struct update *u, struct stream *s)
{
	struct update_storing *w = &u->storing;
	uint64_t first = drops_next(u, s, w->drops.next), last = first;
	ASSERT(!w->drops.is_reading && !w->entry.is_open && list_is_empty(&w->ops));
	w->drops.has_all = first == 0;
	if (w->drops.has_all || w->drops.messages.n >= DROPS_BYTES_MAX) return true;
	for (uint64_t seq; (seq = drops_next(u, s, last + 1)) != 0 && seq - first < DROP_READ_MSGS;) last = seq;
	w->drops.read = (struct stream_read) {
		.done = drops_read_done, .from = first, .max_msgs = (uint32_t)(last - first + 1), .max_bytes = 256 * KIB
	};
	w->drops.is_reading = true;
	stream_read_start(s, &w->drops.read);
	return false;
}

/* ---- the steps ---- */

static bool store_prepare(struct update *u, struct station *s) { return drops_read(u, station_stream(s)); }

/* Cuts the items that must share an entry from *rest: an atomic batch, and a message with its dead letters. The log
 * discards a message that nothing keeps, and a dead letter without one would name a message of the next writer. */
static struct slice items_cut(struct slice *rest, const struct stream *s, size_t *count, uint64_t *bytes)
{
	const struct slice all = *rest;
	uint64_t last_seq = stream_inflight_last_seq(s), taken_bytes = 0;
	struct slice next = all;
	struct item item;
	bool is_in_batch = false;
	*count = *bytes = 0;
	for (size_t taken = 1; (*count == 0 || is_in_batch) && item_next(&next, &item); taken++) {
		taken_bytes += item_bytes(&item);
		last_seq = u64_max(last_seq, item_seq(&item));
		if (*count && !entry_fits(s, taken, taken_bytes)) break;
		if (item.letter.seq > last_seq && taken < STREAM_ENTRY_MSGS_MAX / 2 && next.n) continue;
		is_in_batch = header_leaves_batch_open(item.msg.header);
		*count = taken;
		*bytes = taken_bytes;
		*rest = next;
	}
	ASSERT(*count > 0);
	return slice_first(all, all.n - rest->n);
}

static enum err item_propose(struct stream *s, const struct item *item, uint64_t *last_seq)
{
	switch (item->kind) {
	case ITEM_LIVE: return stream_restore_msg(s, last_seq, &item->msg, NULL);
	case ITEM_DELAYED:
		if (finished_job_parse(&item->msg, &(struct finished_job) { 0 }))
			return stream_restore_finished(s, last_seq, &item->msg, NULL);
		return stream_restore_delayed(s, last_seq, &item->msg, NULL);
	case ITEM_HELD: return dead_letters_restore_message(s, last_seq, &item->msg, NULL);
	case ITEM_ID: return stream_restore_id(s, last_seq, &item->id);
	default:
		if (dead_letters_have(stream_dead_letters(s), &item->letter, item->order)) return OK;
		return dead_letters_replace(s, &item->letter, item->order);
	}
}

static void items_propose(struct update *u, struct stream *s, struct slice items)
{
	struct update_storing *w = &u->storing;
	struct item item;
	ASSERT(w->step == STEP_MESSAGES && w->entry.is_open);
	while (item_next(&items, &item) && update_note(u, item_propose(s, &item, &w->last_seq))) {
		if (item.kind <= ITEM_HELD) diag_count(u->regions->stations->diag, COUNTER_region_messages_copied);
		w->drops.has_all &= w->drops.messages.n < DROPS_BYTES_MAX;
		if (item.kind == ITEM_LIVE && w->drops.has_all) drops_note(u, s, &item.msg);
	}
}

static bool store_messages(struct update *u, struct station *station)
{
	struct update_storing *w = &u->storing;
	struct stream *s = station_stream(station);
	size_t count;
	uint64_t bytes;
	for (; !spool_is_empty(u->spool); spool_pop(u->spool), w->cursor = 0) {
		struct slice piece = spool_front(u->spool);
		if (piece.n == 0) return false;
		for (struct slice rest = slice_from(piece, w->cursor); rest.n; w->cursor = piece.n - rest.n) {
			struct slice items = items_cut(&rest, s, &count, &bytes);
			if (!update_reserve(u, s, count, bytes)) return false;
			items_propose(u, s, items);
		}
	}
	if (w->last_seq == u->head.through) return true;
	if (!update_reserve(u, s, 1, 0)) return false;
	stream_origin_skip_to(s, u->head.through);
	w->last_seq = stream_inflight_last_seq(s);
	return true;
}

static bool drops_propose(struct update *u, struct stream *s)
{
	struct update_storing *w = &u->storing;
	const struct slice all = buf_slice(&w->drops.messages);
	for (struct slice rest = slice_from(all, w->cursor); rest.n; w->cursor = all.n - rest.n) {
		struct slice some = stream_drop_cut(&rest, DROP_RECORD_BYTES);
		if (!update_reserve(u, s, 1, some.n) || !update_note(u, stream_restore_drop(s, 0, some))) return false;
	}
	buf_clear(&w->drops.messages);
	w->cursor = 0;
	return true;
}

static bool store_drops(struct update *u, struct station *station)
{
	struct update_storing *w = &u->storing;
	struct stream *s = station_stream(station);
	uint64_t end = drops_blocks_end(u), first = stream_next_live(s, 1);
	ASSERT(w->plan.has_state && spool_is_empty(u->spool));
	if (first == 0) first = number_set_next(&u->added[SET_LIVE], 1);
	if (first && first < end && !w->drops.has_blocks) {
		if (!update_reserve(u, s, 1, 0) || !update_note(u, stream_restore_drop(s, end, SLICE_NULL)))
			return false;
		w->drops.has_blocks = true;
	}
	for (;;) {
		bool is_applied = !w->entry.is_open && list_is_empty(&w->ops);
		if (!w->drops.has_all && is_applied && !drops_read(u, s)) return false;
		if (!drops_propose(u, s)) return false;
		if (w->drops.has_all || !is_applied) return w->drops.has_all;
	}
}

static bool store_delayed(struct update *u, struct station *station)
{
	struct update_storing *w = &u->storing;
	struct stream *s = station_stream(station);
	for (uint64_t seq; (seq = number_set_next(&u->gone[SET_DELAYED], w->cursor)) != 0; w->cursor = seq + 1)
		if (!update_reserve(u, s, 1, 0) ||
			!update_note(u, stream_propose_schedule(s, seq, SLICE_NULL, 0, NULL)))
			return false;
	return true;
}

static bool store_freed(struct update *u, struct station *station)
{
	struct update_storing *w = &u->storing;
	struct stream *s = station_stream(station);
	uint64_t seqs[FREED_RECORD_SEQS];
	for (size_t count; (count = number_set_copy(&u->freed, w->cursor, seqs, COUNT_OF(seqs))) != 0;) {
		if (!update_reserve(u, s, 1, count * STREAM_FREED_SEQ_BYTES) ||
			!update_note(u, stream_restore_freed(s, seqs, count)))
			return false;
		w->cursor = seqs[count - 1] + 1;
	}
	return true;
}

static bool store_letters(struct update *u, struct station *station)
{
	struct update_storing *w = &u->storing;
	struct stream *s = station_stream(station);
	const struct dead_letters_state *own = dead_letters_state(stream_dead_letters(s));
	const struct dead_letters_state theirs = { .last_id = u->head.letters_last_id,
		.discarded = u->head.letters_discarded,
		.copied_id = u->head.letters_copied_id };
	uint64_t ids[DEAD_LETTER_IDS_MAX / 4];
	for (size_t count; (count = number_set_copy(&u->gone[SET_LETTERS], w->cursor, ids, COUNT_OF(ids))) != 0;) {
		if (!update_reserve(u, s, 1, sizeof ids) || !update_note(u, dead_letters_drop(s, ids, count, NULL)))
			return false;
		w->cursor = ids[count - 1] + 1;
	}
	if (theirs.last_id <= own->last_id && theirs.discarded == own->discarded && theirs.copied_id == own->copied_id)
		return true;
	return update_reserve(u, s, 1, SMALL_RECORD_BYTES) && update_note(u, dead_letters_restore_counters(s, &theirs));
}

void update_replace_consumer(struct update *u, struct station *s, struct slice name, struct consumer_backup *b)
{
	struct stream_req *req = update_op_new(u);
	req->result = consumers_replace(station_consumers(s), name, b, req);
	if (req->result != OK) update_op_done(req);
}

/* A group that starts beyond the origin's end keeps its position. */
static bool store_consumer(struct update *u, struct station *station, const struct item *item)
{
	struct stream *s = station_stream(station);
	struct consumer_backup b = { 0 };
	size_t count = 0;
	uint64_t bytes = 0;
	bool is_valid =
		consumer_copy_decode(&b, item->name, item->bytes, stream_config(s), flow_annotation_print_missed);
	const uint64_t highest = consumer_copy_highest_seq(&b);
	bool is_ahead = highest > u->head.through && highest <= u->head.end_seq;
	if (is_ahead && !diag_fault(u->regions->stations->diag, FAULT_bug_region_floor_unbounded))
		consumer_copy_limit(&b, u->head.through);
	if (is_valid && consumer_copy_fit(&b, s, &count, &bytes) == EXTENT_REWOUND) u->is_rewound = true;
	bool is_stored = update_note(u, is_valid ? OK : ERR_INVALID) && update_reserve(u, s, count, bytes);
	if (is_stored) {
		update_replace_consumer(u, station, item->name, &b);
		if (!is_ahead) buf_append_le64(&u->known, item->digest);
		u->is_partial |= is_ahead;
	}
	consumer_backup_deinit(&b);
	return is_stored;
}

/* Generation 0 removes the position. */
static bool store_source(struct update *u, struct stream *s, const struct mirror_row *row)
{
	const struct origin_position at = stream_origin(s, row->origin);
	const struct origin_note note = stream_origin_note(s, row->origin);
	if (at.generation == row->at.generation && at.position == row->at.position &&
		memcmp(note.words, row->note.words, sizeof note.words) == 0 &&
		epochs_have_same_list(&note.epochs, &row->note.epochs))
		return true;
	return update_reserve(u, s, 1, SOURCE_RECORD_BYTES) &&
	       update_note(u, stream_restore_origin(s, row->origin, row->at, &row->note));
}

static bool state_has_source(struct slice state, struct origin origin)
{
	for (struct item item; item_next(&state, &item);)
		if (item.kind == ITEM_SOURCE && item.source.origin.source == origin.source &&
			slice_eq(item.source.origin.name, origin.name))
			return true;
	return false;
}

struct consumer_names {
	struct update *update;
	struct stream *stream;
	struct slice rest; /* of the update's state, whose consumers are in order of name too */
	bool is_complete;
};

static bool consumer_delete_unless_listed(void *arg, struct consumer *own)
{
	struct consumer_names *names = arg;
	struct item item;
	for (struct slice next = names->rest; item_next(&next, &item); names->rest = next) {
		int order = item_is_consumer(&item) ? slice_cmp(item.name, consumer_name(own)) : -1;
		if (order == 0) return true;
		if (order > 0) break;
	}
	if (consumer_is_copied(own))
		names->is_complete = update_reserve(names->update, names->stream, 1, 0) &&
				     update_note(names->update, consumer_copy_delete(own));
	return names->is_complete;
}

/* Removes the sources and consumers that the origin does not have. */
static bool store_unlisted(struct update *u, struct station *station)
{
	struct stream *s = station_stream(station);
	struct consumer_names names = { u, s, buf_slice(&u->state), true };
	struct origin own;
	ASSERT(u->storing.plan.has_state && u->storing.plan.has_consumers);
	for (size_t i = 0; stream_origin_at(s, i, &own); i++)
		if (origin_is_of_mirror(own) && !state_has_source(buf_slice(&u->state), own) &&
			!store_source(u, s, &(struct mirror_row) { .origin = own }))
			return false;
	consumers_each(station_consumers(station), consumer_delete_unless_listed, &names);
	return names.is_complete;
}

/* A copy from before the upgrade must not use its own id in old keys: in the origin it may be that of another stream. */
static bool store_lack_of_old_keys(struct update *u, struct station *s)
{
	if (state_has_source(buf_slice(&u->state), OLD_KEYS_ORIGIN) ||
		!old_keys_of(u->regions->stations->groups->log, u->regions->catalogue, s).source)
		return true;
	return store_source(
		u, station_stream(s), &(struct mirror_row) { .origin = OLD_KEYS_ORIGIN, .at = OLD_KEYS_POSITION });
}

static bool store_state(struct update *u, struct station *s)
{
	struct update_storing *w = &u->storing;
	const struct slice all = buf_slice(&u->state);
	struct item item;
	if (!w->plan.has_consumers) return true;
	for (struct slice rest = slice_from(all, w->cursor); item_next(&rest, &item); w->cursor = all.n - rest.n) {
		if (item.kind == ITEM_SOURCE) {
			if (!store_source(u, station_stream(s), &item.source)) return false;
		} else if (item.kind == ITEM_GROUP_PARTS) {
			if (!update_store_group(u, s, &item)) return false;
		} else if (item.bytes.n) {
			if (!store_consumer(u, s, &item)) return false;
		} else if (item.digest) {
			buf_append_le64(&u->known, item.digest);
		} else {
			u->is_partial = true;
		}
	}
	return store_lack_of_old_keys(u, s) && store_unlisted(u, s);
}

/* An idle origin causes no writes: the times in the stored position may be older. */
static bool store_position(struct update *u, struct station *station)
{
	struct update_storing *w = &u->storing;
	struct stream *s = station_stream(station);
	const struct copy_position stored = copy_position_get(s);
	struct copy_position *p = &w->plan.position;
	ASSERT(spool_is_empty(u->spool) && w->drops.messages.n == 0);
	if (u->is_rewound || (u->is_partial && !w->plan.is_divisible)) p->is_whole = false;
	if (!w->entry.has_any && p->through == stored.through && p->writer == stored.writer &&
		p->order == stored.order && p->origin_group == stored.origin_group && p->is_whole == stored.is_whole &&
		!p->current_ns == !stored.current_ns)
		return true;
	if (w->entry.is_open && diag_fault(u->regions->stations->diag, FAULT_bug_region_position_apart)) return false;
	if (!update_reserve(u, s, 0, 0)) return false;
	ASSERT(p->through == stream_inflight_last_seq(s));
	w->entry.is_open = false;
	copy_position_propose(s, p, update_op_new(u));
	return true;
}

/* ---- running them ---- */

static void update_run_steps(struct update *u, struct station *s)
{
	static const struct {
		bool (*run)(struct update *u, struct station *s);
		bool needs_state;
	} steps[STEP_END] = { [STEP_PREPARE] = { store_prepare, true },
		[STEP_MESSAGES] = { store_messages, false },
		[STEP_DROPS] = { store_drops, true },
		[STEP_DELAYED] = { store_delayed, true },
		[STEP_FREED] = { store_freed, false },
		[STEP_LETTERS] = { store_letters, true },
		[STEP_STATE] = { store_state, true },
		[STEP_POSITION] = { store_position, false } };
	struct update_storing *w = &u->storing;
	ASSERT(!w->entry.is_open && list_is_empty(&w->ops));
	if (!w->entry.has_any && station_is_yielding(s)) {
		io_timer_start(update_io(u), &u->timer, YIELD_RETRY_NS);
		return;
	}

	w->unapplied_bytes = 0;
	for (; w->step < STEP_END && u->error == OK; w->step++, w->cursor = 0)
		if ((w->plan.has_state || !steps[w->step].needs_state) && !steps[w->step].run(u, s)) break;
	entry_end(u, station_stream(s));
	station_defer_transfer(s, !w->plan.is_divisible);
	station_mark_dirty(s);
}

static bool update_waits(const struct update *u)
{
	return u->storing.drops.is_reading || !list_is_empty(&u->storing.ops) || spool_is_busy(u->spool);
}

void update_on_timer(struct io_timer *t)
{
	struct update *u = CONTAINER_OF(t, struct update, timer);
	struct update_storing *w = &u->storing;
	if (update_waits(u)) return;
	if (update_note(u, spool_error(u->spool)) && list_is_linked(&w->link) && w->step < STEP_END) {
		struct station *s = update_station(u);
		if (update_note(u, s ? OK : ERR_NOT_LEADER)) update_run_steps(u, s);
		if (update_waits(u) || (u->error == OK && w->step < STEP_END)) return;
	}

	struct station *station = list_is_linked(&w->link) ? update_station(u) : NULL;
	if (station) station_defer_transfer(station, false);
	update_stop_storing(u);
	if (u->wake)
		io_timer_start(update_io(u), u->wake, 0);
	else
		update_free(u);
}

/* The messages that the update removes are taken to be of the stream's average size. */
static bool update_fits_account(const struct update *u, struct station *station)
{
	struct stream *s = station_stream(station);
	struct stream_state state;
	uint64_t freed = 0, added = u->added[SET_LIVE].count;
	stream_state(s, &state);
	uint64_t all = state.msgs + added;
	if (u->storing.plan.has_state && all > u->head.counts[SET_LIVE])
		freed = (state.bytes + u->bytes) / all * (all - u->head.counts[SET_LIVE]);
	return u->bytes <= freed || station_can_store(station, u->bytes - freed, &(enum js_error_id) { JS_OK });
}

/* An update that leaves no more messages than there are may be the one that frees memory. */
static bool update_fits_memory(const struct update *u, const struct stream *s)
{
	struct stream_state state;
	stream_state(s, &state);
	const bool grows =
		u->storing.plan.has_state ? u->head.counts[SET_LIVE] > state.msgs : u->added[SET_LIVE].count > 0;
	const bool delays_more = u->storing.plan.has_state ? u->head.counts[SET_DELAYED] > stream_delayed_count(s)
							   : u->added[SET_DELAYED].count > 0;
	if ((grows || delays_more) && stream_job_id_count(s) && !stream_job_ids_may_grow(s, NULL)) return false;
	return !grows || stream_may_grow(s, NULL);
}

void update_store(struct update *u, struct station *station, const struct update_plan *plan)
{
	struct update_storing *w = &u->storing;
	const struct stream *s = station_stream(station);
	ASSERT(!list_is_linked(&w->link) && w->step == STEP_PREPARE && plan->position.through == u->head.through);
	ASSERT(u->error == OK && !spool_is_busy(u->spool));
	ASSERT(!plan->has_state || (u->head.flags & CHUNK_HAS_LETTERS)); /* dead letters precede all removals */
	w->plan = *plan;
	w->between = copy_position_get(s);
	w->between.origin_last = plan->position.origin_last;
	w->between.origin_group = plan->position.origin_group;
	w->between.epochs = plan->position.epochs;
	w->between.is_whole &= plan->is_divisible;
	w->last_seq = stream_inflight_last_seq(s);
	w->entry.is_short = plan->is_divisible || !entry_fits(s, u->item_count, u->bytes);
	(void)update_note(u, update_fits_account(u, station) ? OK : ERR_NO_SPACE);
	(void)update_note(u, update_fits_memory(u, s) ? OK : ERR_NO_MEMORY);
	list_push_back(&u->regions->updates, &w->link);
	io_timer_start(update_io(u), &u->timer, 0);
}

void update_stop_storing(struct update *u)
{
	struct update_storing *w = &u->storing;
	ASSERT(!w->entry.is_open);
	for (struct list *at; (at = list_pop_front(&w->ops)) != NULL;)
		CONTAINER_OF(at, struct update_op, link)->update = NULL;
	if (w->drops.is_reading) stream_read_cancel(&w->drops.read);
	w->drops.is_reading = false;
	buf_deinit(&w->drops.messages);
	list_remove_if_linked(&w->link);
}

bool regions_are_storing(const struct regions *all, const struct station *s)
{
	LIST_EACH (at, &all->updates)
		if (CONTAINER_OF(at, struct update, storing.link)->group == station_group(s)) return true;
	return false;
}

void regions_free_updates(struct regions *all)
{
	LIST_EACH_SAFE (at, &all->updates) update_free(CONTAINER_OF(at, struct update, storing.link));
}
