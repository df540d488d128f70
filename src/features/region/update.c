/* SPDX-License-Identifier: Apache-2.0 */
/* The origin changes while a copy fetches its chunks, so the chunks so far may not describe any state that it had.
 * An update collects them until they do. */
#include "update.h"

#include "thebes/stream/cancel.h"
#include "thebes/stream/schedules.h"

struct update *update_new(struct regions *all, struct station *s, uint64_t after, struct io_timer *wake)
{
	struct update *u = NEW(struct update);
	*u = (struct update) { .regions = all,
		.group = station_group(s),
		.term = stream_leader_term(station_stream(s)),
		.timer.fire = update_on_timer,
		.wake = wake,
		.after = after,
		.head = { .through = after, .order = copy_position_get(station_stream(s)).order },
		.has_only_live = true };
	buf_append_slice(&u->account, station_account(s)->name);
	buf_append_slice(&u->name, station_stream_name(s));
	list_init(&u->storing.ops);
	u->spool = spool_new(all, &u->timer);
	return u;
}

void update_free(struct update *u)
{
	if (!u) return;
	update_stop_storing(u);
	io_timer_stop(u->regions->stations->io, &u->timer);
	spool_free(u->spool);
	for (size_t i = 0; i < SET_COUNT; i++) {
		number_set_deinit(&u->added[i]);
		number_set_deinit(&u->gone[i]);
	}
	number_set_deinit(&u->freed);
	buf_deinit(&u->account);
	buf_deinit(&u->name);
	buf_deinit(&u->state);
	buf_deinit(&u->known);
	buf_deinit(&u->group_cursors);
	mem_free(u);
}

void update_release(struct update *u)
{
	ASSERT(!u || u->wake);
	if (u && list_is_linked(&u->storing.link))
		u->wake = NULL;
	else
		update_free(u);
}

bool update_is_busy(const struct update *u)
{
	return list_is_linked(&u->storing.link) || (u->error == OK && spool_is_busy(u->spool));
}

/* ---- a chunk ---- */

struct set_view update_view(const struct update *u, struct stream *s, enum copy_set set)
{
	return (struct set_view) { .stream = s,
		.set = set,
		.last = u->head.through,
		.first = set == SET_LIVE ? u->head.first_seq : 0,
		.added = &u->added[set],
		.gone = &u->gone[set] };
}

/* Returns false if a dead letter names a message that the copy lacks. */
static bool update_add_item(struct update *u, struct stream *s, const struct item *item, struct buf added[SET_COUNT])
{
	uint64_t seq = item->letter.seq;
	u->item_count++;
	u->bytes += item_bytes(item);
	u->has_only_live &= item->kind == ITEM_LIVE;
	if (item->kind == ITEM_LIVE) buf_append_le64(&added[SET_LIVE], item->msg.seq);
	if (item->kind == ITEM_DELAYED) buf_append_le64(&added[SET_DELAYED], item->msg.seq);
	if (item->kind <= ITEM_HELD) u->ends_in_batch = header_leaves_batch_open(item->msg.header);
	if (item->kind <= ITEM_HELD && item->msg.seq == u->head.through) u->last_time_ns = item->msg.time_ns;
	if (item->kind != ITEM_LETTER) return true;
	if (item->letter.id && !dead_letters_get(stream_dead_letters(s), item->letter.id))
		buf_append_le64(&added[SET_LETTERS], item->letter.id);
	return seq > u->after || stream_next_stored(s, seq) == seq;
}

/* Takes the items that are stored from the front of *items. */
static bool update_add_messages(struct update *u, struct stream *s, struct slice *items)
{
	const struct slice all = *items;
	struct buf added[SET_COUNT] = { 0 };
	struct item item;
	bool has_all = true;
	for (struct slice next = all; item_next(&next, &item) && item.kind <= ITEM_LETTER; *items = next)
		has_all &= update_add_item(u, s, &item, added);
	for (size_t i = 0; i < SET_COUNT; i++) {
		number_set_add(&u->added[i], &added[i]);
		buf_deinit(&added[i]);
	}
	u->has_only_live &= u->added[SET_LIVE].count == u->head.through - u->after;
	if (items->n < all.n) spool_append(u->spool, slice_first(all, all.n - items->n));
	return has_all;
}

/* Appends the members of the view that the item shows to be gone. Returns false if it has one that the view lacks. */
static bool update_find_gone(struct buf *gone, const struct update *u, struct stream *s, const struct item *item)
{
	struct set_view view = update_view(u, s, item->set);
	if (item->kind == ITEM_WORDS) {
		view.last = u->head.after;
		/* New dead letters are in this chunk, or in a later one. */
		return set_surplus_append(gone, &view, item) || item->set == SET_LETTERS;
	}
	for (size_t at = 0; at < item->bytes.n; at += 8)
		if (set_has(&view, le64_get(item->bytes.p + at))) buf_append(gone, item->bytes.p + at, 8);
	return true;
}

/* A sequence beyond the chunk is listed again with its id. */
static void update_add_freed(struct update *u, const struct stream *s, struct slice seqs)
{
	struct buf lacking = { 0 };
	for (size_t at = 0; at < seqs.n; at += 8) {
		const uint64_t seq = le64_get(seqs.p + at);
		if (seq > u->after ? seq <= u->head.through : stream_can_free(s, seq)) buf_append_le64(&lacking, seq);
	}
	number_set_add(&u->freed, &lacking);
	buf_deinit(&lacking);
}

bool update_add(struct update *u, struct stream *s, const struct chunk_head *head, struct slice items)
{
	struct buf gone[SET_COUNT] = { 0 };
	struct item item;
	ASSERT(head->after == u->head.through && !update_is_busy(u));
	ASSERT(u->wake && u->storing.step == STEP_PREPARE);
	if (head->through > head->after) u->last_time_ns = 0;
	u->head = *head;
	u->head.first_seq = u64_min(u64_max(head->first_seq, 1), head->through + 1);
	bool has_all = update_add_messages(u, s, &items);
	buf_clear(&u->state);
	u->is_rewound = false;
	while (item_next(&items, &item)) {
		if (item_is_consumer(&item) || item.kind == ITEM_SOURCE) item_append(&u->state, &item);
		if (item.kind == ITEM_FREED) update_add_freed(u, s, item.bytes);
		if (item.kind == ITEM_REMOVED || (item.kind == ITEM_WORDS && (head->flags & CHUNK_HAS_LETTERS)))
			has_all &= update_find_gone(&gone[item.set], u, s, &item);
	}
	for (size_t i = 0; i < SET_COUNT; i++) {
		number_set_add(&u->gone[i], &gone[i]);
		buf_deinit(&gone[i]);
	}
	return has_all;
}

/* ---- the state that the chunks form ---- */

bool update_has_set(const struct update *u, struct stream *s, enum copy_set set)
{
	const struct set_view view = update_view(u, s, set);
	return set_count(&view) == u->head.counts[set];
}

/* Returns true if the origin has removed none of the copy's messages, or only those that its limits remove here too. The
 * copy may have twice as many as the origin. */
static bool update_only_trims(const struct update *u, struct stream *s, const struct stream_config *c)
{
	struct stream_state state;
	stream_state(s, &state);
	uint64_t trimmed = state.msgs - stream_live_count_after(s, u->head.first_seq - 1);
	bool has_limits = c->max_age_ns || (c->discard == STREAM_DISCARD_OLD && (c->max_msgs > 0 || c->max_bytes > 0));
	bool has_other_causes = c->allow_rollup_hdrs || c->allow_msg_schedules;
	if (u->head.first_seq > u->after + 1) return false;
	return trimmed == 0 || (has_limits && !has_other_causes && trimmed <= u->head.counts[SET_LIVE] + u->head.lag);
}

/* The groups then keep their earlier positions. That is no choice where retention waits for them, nor where the positions
 * of sources would not match the messages. */
bool update_is_divisible(const struct update *u, struct stream *s)
{
	struct stream_config c;
	if (!u->has_only_live || u->ends_in_batch || stream_delayed_count(s) || stream_finished_next(s, 1) ||
		u->gone[SET_LIVE].count || u->gone[SET_LETTERS].count || u->freed.count ||
		!update_has_set(u, s, SET_LIVE))
		return false;
	if (!settings_parse_frozen(&c, s)) return false;
	bool is_divisible =
		c.retention == STREAM_LIMITS && (c.source_count == 0 || c.is_mirror) && update_only_trims(u, s, &c);
	stream_config_deinit(&c);
	return is_divisible;
}

uint64_t update_lag(const struct update *u)
{
	uint64_t from = u64_max(u->after + 1, u->head.first_seq);
	return u->head.lag + number_set_count_from(&u->added[SET_LIVE], from) -
	       number_set_count_from(&u->gone[SET_LIVE], from);
}

uint64_t update_excess(const struct update *u)
{
	uint64_t theirs = u->head.lag, own = 0;
	for (size_t i = 0; i < SET_COUNT; i++) {
		theirs += u->head.counts[i];
		own += u->added[i].count;
	}
	return own / u64_max(theirs, 1);
}
