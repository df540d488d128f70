/* SPDX-License-Identifier: Apache-2.0 */
/* A copy needs the messages of its origin, and the consumers, dead letters and removals that fit them. So the
 * origin's leader answers READ with messages first, and takes the rest of the state at one moment. Between two
 * requests only the stream's record of removals remains.
 *
 *   WAITING ──the stream changes, or a second passes──> SYNCING ──> READING ──> the rest of the state, at one moment
 *                                                          └─> SEARCHING ─┘ on request, for a time */
#include "group_parts.h"

#include "thebes/consumer_copy.h"
#include "thebes/flow.h"
#include "thebes/pump.h"
#include "thebes/stream/cancel.h"
#include "thebes/stream/schedules.h"
#include "thebes/stream/tombstones.h"

#define WAIT_STEP_MAX_NS MILLIS(100)
enum { CHUNK_BYTES_MAX = 4 * 1024 * 1024, READ_MSGS = 256, CHANGED_LETTERS_MAX = 4096 };
enum { CONSUMERS_BYTES_MAX = 8 * 1024 * 1024, FREED_BYTES_MAX = 2 * 1024 * 1024 };

enum reading_phase { READING_WAITS, READING_SYNCS, READING_SEARCHES, READING_READS };

struct region_reading {
	const struct regions *regions; /* borrowed */
	struct account *account;       /* borrowed */
	uint64_t group, term;
	struct buf name, request, items;
	struct read_head asked;
	struct slice asked_items; /* into `request` */
	struct chunk_head head;
	enum reading_phase phase;
	uint64_t began_ns, wait_ns;
	uint64_t removals_from; /* the number of the first removal that the chunk lists */
	bool is_in_batch;       /* its last message leaves an atomic batch open */
	struct io_timer timer;
	struct stream_req sync;
	struct stream_time_search search;
	struct stream_read read;
	region_reading_fn *done; /* NULL: cancelled during the sync */
	void *arg;
};

/* A stream of saved messages gets them and their dead letters, but no other state and no finished jobs. */
static bool reading_saves(const struct region_reading *r) { return (r->asked.flags & READ_SAVES) != 0; }

static void reading_free(struct region_reading *r)
{
	buf_deinit(&r->name);
	buf_deinit(&r->request);
	buf_deinit(&r->items);
	mem_free(r);
}

void region_reading_cancel(struct region_reading *r)
{
	r->done = NULL;
	if (r->phase == READING_SEARCHES) stream_read_cancel(&r->search.read);
	if (r->phase == READING_WAITS) io_timer_stop(r->regions->stations->io, &r->timer);
	if (r->phase == READING_READS) stream_read_cancel(&r->read);
	if (r->phase != READING_SYNCS) reading_free(r);
}

static void reading_fail(struct region_reading *r, const char *why)
{
	struct js_error e;
	(void)js_error_set(&e, JS_REGION_REFUSED, "the origin %s", why);
	if (r->done) r->done(r->arg, SLICE_NULL, &e);
	reading_free(r);
}

/* Returns NULL after ending the request, unless this node has led the stream since it began. */
static struct station *reading_station(struct region_reading *r)
{
	struct station *s = stations_find(r->regions->stations, r->account->name, buf_slice(&r->name));
	if (s && station_group(s) == r->group && stream_leader_term(station_stream(s)) == r->term) return s;
	reading_fail(r, "has another leader, or none");
	return NULL;
}

static uint64_t stream_applied_index(const struct stream *s)
{
	struct group_status status;
	group_status(stream_group(s), &status);
	return status.applied;
}

/* ---- the state behind the messages ---- */

static void reading_append_letter(void *arg, const struct dead_letter *l, uint64_t order)
{
	struct region_reading *r = arg;
	struct item item = { .kind = ITEM_LETTER, .letter = *l, .order = order };
	if (dead_id_is_local(l->id)) return;
	if (reading_saves(r)) item.letter.is_id_reused = false;
	item_append(&r->items, &item);
}

/* Those of later messages are sent with them. */
static bool reading_append_changed_letters(struct region_reading *r, const struct dead_letters *letters)
{
	const struct dead_letter *l;
	r->head.order = r->asked.after_order;
	for (size_t i = 0; i < CHANGED_LETTERS_MAX; i++) {
		if ((l = dead_letters_next_changed(letters, &r->head.order)) == NULL) return true;
		if (l->seq <= r->head.through) reading_append_letter(r, l, r->head.order);
	}
	return false;
}

struct consumers_part {
	struct region_reading *reading;
	struct slice known; /* rising digests */
	size_t bytes;
	struct parts_answer parts;
};

static bool digests_have(struct slice digests, uint64_t digest)
{
	size_t low = 0, high = digests.n / 8;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (le64_get(digests.p + 8 * middle) == digest) return true;
		if (le64_get(digests.p + 8 * middle) < digest)
			low = middle + 1;
		else
			high = middle;
	}
	return false;
}

static bool reading_append_consumer(void *arg, struct consumer *c)
{
	struct consumers_part *part = arg;
	struct buf bytes = { 0 };
	struct item item = { .kind = ITEM_CONSUMER, .name = consumer_name(c) };
	if (!consumer_is_copied(c)) return true;
	if (consumer_has_acks_in_flight(c)) part->reading->head.flags &= ~(uint64_t)CHUNK_IS_FINAL;
	if (parts_answer_append(&part->parts, &part->reading->items, c)) return true;

	if (part->bytes < CONSUMERS_BYTES_MAX) {
		struct buf missed = { 0 };
		const struct slice annotation = pump_annotation_of(c);
		if (annotation.n) flow_annotation_print_missed(&missed, annotation);
		consumer_copy_encode(&bytes, c, buf_slice(&missed));
		buf_deinit(&missed);
		item.digest = hash_bytes(bytes.p, bytes.n, 0) | 1;
		if (!digests_have(part->known, item.digest)) item.bytes = buf_slice(&bytes);
	}
	part->bytes += item.bytes.n;
	item_append(&part->reading->items, &item);
	buf_deinit(&bytes);
	return true;
}

static void reading_append_source(void *arg, const struct mirror_row *row)
{
	struct region_reading *r = arg;
	item_append(&r->items, &(struct item) { .kind = ITEM_SOURCE, .source = *row });
}

static void reading_append_sources(struct region_reading *r, const struct station *s)
{
	const struct stream_config *c = stream_config(station_stream(s));
	struct stream_config thawed;
	bool is_frozen = settings_parse_frozen(&thawed, station_stream(s));
	mirror_rows_each(s, is_frozen ? &thawed : c, reading_append_source, r);
	if (is_frozen) stream_config_deinit(&thawed);
}

static void reading_append_old_keys(struct region_reading *r, const struct station *s)
{
	const struct old_keys keys = old_keys_of(r->regions->stations->groups->log, r->regions->catalogue, s);
	const struct mirror_row row = { OLD_KEYS_ORIGIN, OLD_KEYS_POSITION, old_keys_note(&keys) };
	if (keys.source) reading_append_source(r, &row);
}

static void reading_append_removals(struct region_reading *r, struct stream *s)
{
	struct buf members = { 0 };
	for (enum copy_set set = 0; set < SET_COUNT; set++, buf_clear(&members)) {
		stream_removals_append(&members, s, set, r->removals_from);
		if (members.n)
			item_append(&r->items,
				&(struct item) { .kind = ITEM_REMOVED, .set = set, .bytes = buf_slice(&members) });
	}
	const struct removals_cursor cursor = { r->term, stream_removals_watch(s),
		io_now_ns(r->regions->stations->io) - r->began_ns };
	item_append(&r->items, &(struct item) { .kind = ITEM_CURSOR, .cursor = cursor });
	buf_deinit(&members);
}

/* Lists the freed sequences of this chunk, and those that were freed since the cursor. A copy whose cursor is too old gets
 * all, or the highest ones. */
static void reading_append_freed(struct region_reading *r, const struct stream *s)
{
	const struct removals_cursor cursor = chunk_cursor(r->asked_items);
	struct buf seqs = { 0 };
	const bool has_recent = cursor.term == r->term && stream_freed_append_recent(&seqs, s, cursor.number);
	stream_freed_append(&seqs, s, has_recent ? r->head.after + 1 : 1, r->head.through);
	const size_t excess = has_recent ? 0 : seqs.n - size_min(seqs.n, FREED_BYTES_MAX);
	if (seqs.n)
		item_append(&r->items,
			&(struct item) { .kind = ITEM_FREED, .bytes = slice_from(buf_slice(&seqs), excess) });
	buf_deinit(&seqs);
}

/* A message that a dead letter has kept must not leave the copy before that dead letter is there. */
static void reading_append_state(struct region_reading *r, struct station *station)
{
	struct stream *s = station_stream(station);
	struct consumers_part consumers = { .reading = r, .parts = { r->regions, &r->asked, r->asked_items, 0 } };
	struct item item;
	const bool is_at_end = r->head.through >= r->head.history.last;
	const bool has_letters = reading_append_changed_letters(r, stream_dead_letters(s));
	reading_append_freed(r, s);
	reading_append_removals(r, s);
	if (!has_letters) return;

	r->head.flags |= CHUNK_HAS_LETTERS;
	for (struct slice rest = r->asked_items; item_next(&rest, &item);) {
		const struct set_view view = { .stream = s, .set = item.set, .last = r->asked.after };
		if (item.kind == ITEM_KNOWN) consumers.known = item.bytes;
		if (item.kind == ITEM_WINDOW) set_differences_append(&r->items, &view, &item);
	}
	if (!is_at_end && !diag_fault(r->regions->stations->diag, FAULT_bug_region_floor_unbounded)) return;
	consumers_each(station_consumers(station), reading_append_consumer, &consumers);
	reading_append_sources(r, station);
	reading_append_old_keys(r, station);
}

static void reading_append_history(struct region_reading *r, const struct stream *s)
{
	const struct catalogue_stream *row =
		catalogue_find(r->regions->catalogue, r->account->name, buf_slice(&r->name));
	const bool has_id = row && row->group == r->group;
	struct chunk_history history = { .group = has_id ? region_stream_id(row) : r->group,
		.leader_since_ns = stream_leader_since_ns(s),
		.newer_seq = r->search.seq,
		.older_seq = r->search.older_seq };
	stream_epochs(s, &history.epochs);
	chunk_history_append(&r->items, &history);
}

static void reading_finish(struct region_reading *r, struct station *station)
{
	struct stream *s = station_stream(station);
	const struct dead_letters_state *letters = dead_letters_state(stream_dead_letters(s));
	struct chunk_head *h = &r->head;
	struct stream_state state;
	struct buf chunk = { 0 };
	ASSERT(r->phase != READING_WAITS && r->done);
	ASSERT(h->after == r->asked.after && h->after <= h->through);
	stream_state(s, &state);
	h->index = stream_applied_index(s);
	h->history = history_get(s);
	if (!reading_saves(r)) {
		h->flags |= CHUNK_IS_SUPPORTED | (stream_keeps_tombstones_for_readers(s) ? CHUNK_ASKS_READER : 0);
		reading_append_state(r, station);
		reading_append_history(r, s);
	}
	if ((r->asked.flags & READ_ASKS_LOST) && stream_lost_ranges(s).n)
		item_append(&r->items, &(struct item) { .kind = ITEM_LOST, .bytes = stream_lost_ranges(s) });
	h->first_seq = state.msgs ? state.first_seq : state.last_seq + 1;
	h->end_seq = state.last_seq;
	h->lag = stream_live_count_after(s, h->through);
	for (enum copy_set set = 0; set < SET_COUNT; set++)
		h->counts[set] = set_count(&(struct set_view) { .stream = s, .set = set, .last = h->through });
	h->letters_last_id = letters->last_id;
	h->letters_discarded = letters->discarded;
	h->letters_copied_id = letters->copied_id;
	chunk_head_append(&chunk, h);
	buf_append_slice(&chunk, buf_slice(&r->items));
	diag_add(r->regions->stations->diag, COUNTER_region_bytes_sent, chunk.n);
	r->done(r->arg, buf_slice(&chunk), NULL);
	buf_deinit(&chunk);
	reading_free(r);
}

/* ---- messages ---- */

/* A chunk has the rest of an atomic batch, which is at most one entry. */
static bool reading_is_full(const struct region_reading *r, const struct stream *s)
{
	return r->items.n >= r->asked.bytes_max + (r->is_in_batch ? stream_entry_bytes_max(s, 0) : 0);
}

/* The origin has no message from the chunk's end up to `last`. Returns false if the chunk is full before. */
static bool reading_pass_removed(struct region_reading *r, const struct stream *s, uint64_t last)
{
	struct item item = { .kind = ITEM_ID };
	if (last > r->head.through) r->is_in_batch = false; /* a batch with a gap is no state of its own */
	while (r->head.through < last && stream_next_remembered_id(s, r->head.through + 1, &item.id) &&
		item.id.seq <= last) {
		if (reading_is_full(r, s)) return false;
		item_append(&r->items, &item);
		r->head.through = item.id.seq;
	}
	r->head.through = u64_max(r->head.through, last);
	return true;
}

static void reading_append_message(struct region_reading *r, struct stream *s, const struct stream_msg *m)
{
	const struct dead_letters *letters = stream_dead_letters(s);
	const struct set_view delayed = { .stream = s, .set = SET_DELAYED, .last = m->seq };
	const bool is_delayed = reading_saves(r) ? stream_next_delayed(s, m->seq) == m->seq : set_has(&delayed, m->seq);
	enum item_kind kind = stream_is_live(s, m->seq) ? ITEM_LIVE : is_delayed ? ITEM_DELAYED : ITEM_HELD;
	ASSERT(m->seq > r->head.through);
	const size_t before = r->items.n;
	dead_letters_each_of_message(letters, m->seq, reading_append_letter, r);
	if (kind == ITEM_HELD && r->items.n == before) { /* removed during the read, or not for this copy */
		(void)reading_pass_removed(r, s, m->seq);
		return;
	}
	item_append(&r->items, &(struct item) { .kind = kind, .msg = *m });
	r->head.through = m->seq;
	r->is_in_batch = header_leaves_batch_open(m->header);
}

/* Takes the messages of r->read, and releases it. Returns false if they cannot be read. */
static bool reading_take_read(struct region_reading *r, struct stream *s)
{
	const struct stream_read *read = &r->read;
	bool is_gone = stream_next_stored(s, read->from) != read->from;
	bool is_read = read->result == OK || (read->result == ERR_NOT_FOUND && is_gone);
	for (const struct stream_msg *m = read->msgs; read->result == OK && m < read->msgs + read->count; m++) {
		if (m->seq == r->asked.after) r->head.after_time_ns = (uint64_t)m->time_ns;
		if (m->seq <= r->head.through) continue;
		if (!reading_pass_removed(r, s, m->seq - 1) || reading_is_full(r, s)) break;
		reading_append_message(r, s, m);
	}
	stream_read_release(&r->read);
	return is_read;
}

/* Returns the sequence of the next message for the chunk; 0: the chunk is complete. */
static uint64_t reading_next(struct region_reading *r, const struct stream *s)
{
	uint64_t next = stream_next_stored(s, r->head.through + 1);
	bool has_passed = reading_pass_removed(r, s, next ? next - 1 : history_get(s).last);
	return has_passed && !reading_is_full(r, s) ? next : 0;
}

static void reading_read_done(struct stream_read *read);

/* The newest messages are in memory, and are read without a pause. So a chunk reaches the end under steady writes too. */
static void reading_read(struct region_reading *r, struct station *station, uint64_t from)
{
	struct stream *s = station_stream(station);
	for (; from; from = reading_next(r, s)) {
		r->read = (struct stream_read) { .done = reading_read_done,
			.from = from,
			.with_dead = true,
			.max_msgs = READ_MSGS,
			.max_bytes = u64_min(r->asked.bytes_max, 256 * KIB) };
		if (stream_read_now(s, &r->read) == ERR_AGAIN) {
			r->phase = READING_READS;
			stream_read_start(s, &r->read);
			return;
		}
		if (!reading_take_read(r, s)) {
			reading_fail(r, "cannot read a message now");
			return;
		}
	}
	reading_finish(r, station);
}

static void reading_read_done(struct stream_read *read)
{
	struct region_reading *r = CONTAINER_OF(read, struct region_reading, read);
	struct station *s = stations_find(r->regions->stations, r->account->name, buf_slice(&r->name));
	bool is_same = s && station_group(s) == r->group;
	ASSERT(r->phase == READING_READS && r->done);
	if (!is_same) stream_read_release(read);
	if (!is_same || !reading_take_read(r, station_stream(s)))
		reading_fail(r, "cannot read a message now");
	else if ((s = reading_station(r)) != NULL)
		reading_read(r, s, reading_next(r, station_stream(s)));
}

static void reading_begin(struct region_reading *r, struct station *s)
{
	struct stream *stream = station_stream(s);
	const struct removals_cursor cursor = chunk_cursor(r->asked_items);
	if (!reading_saves(r)) r->removals_from = stream_removals_watch(stream);
	if (cursor.term == r->term) r->removals_from = cursor.number;
	r->head.after = r->head.through = r->asked.after;
	bool checks_time = (r->asked.flags & READ_CHECKS_TIME) && r->asked.after &&
			   stream_next_stored(stream, r->asked.after) == r->asked.after;
	reading_read(r, s, checks_time ? r->asked.after : reading_next(r, stream));
}

static void reading_search_done(struct stream_time_search *q)
{
	struct region_reading *r = CONTAINER_OF(q, struct region_reading, search);
	struct station *s;
	if (q->result != OK)
		reading_fail(r, "cannot read a message now");
	else if ((s = reading_station(r)) != NULL)
		reading_begin(r, s);
}

static void reading_synced(struct stream_req *q)
{
	struct region_reading *r = CONTAINER_OF(q, struct region_reading, sync);
	struct chunk_history of_copy;
	ASSERT(r->phase == READING_SYNCS && r->items.n == 0);
	if (!r->done || q->result != OK) {
		reading_fail(r, "has another leader, or none");
		return;
	}
	struct station *s = reading_station(r);
	if (!s) return;
	if (chunk_history_find(r->asked_items, &of_copy)) {
		r->phase = READING_SEARCHES;
		r->search = (struct stream_time_search) { .time_ns = of_copy.epochs.last_ns + 1,
			.done = reading_search_done };
		if (!stream_time_search_start(station_stream(s), &r->search)) return;
	}
	reading_begin(r, s);
}

/* Publishes that were admitted before the stream was frozen are applied after the sync. */
static bool reading_may_be_final(const struct region_reading *r, const struct station *s)
{
	struct region_state state;
	if (!station_is_frozen(s) || !stream_config_is_applied(station_stream(s))) return false;
	region_state_load(&state, r->regions->catalogue, r->account->name);
	bool is_fenced = state.role == REGION_FENCED;
	region_state_deinit(&state);
	return is_fenced || reading_saves(r);
}

static void reading_on_timer(struct io_timer *t)
{
	struct region_reading *r = CONTAINER_OF(t, struct region_reading, timer);
	struct io *io = r->regions->stations->io;
	ASSERT(r->phase == READING_WAITS && r->done);
	struct station *s = reading_station(r);
	if (!s) return;
	if (stream_applied_index(station_stream(s)) == r->asked.seen_index &&
		io_now_ns(io) - r->began_ns < READ_WAIT_MAX_NS) {
		r->wait_ns = u64_min(2 * r->wait_ns + MILLIS(5), WAIT_STEP_MAX_NS);
		io_timer_start(io, t, r->wait_ns);
		return;
	}
	r->head.flags = reading_may_be_final(r, s) ? CHUNK_IS_FINAL : 0;
	r->phase = READING_SYNCS;
	stream_sync_confirmed(station_stream(s), &r->sync);
	station_mark_dirty(s);
}

static bool reading_is_allowed(const struct region_reading *r, const struct station *s, struct js_error *e)
{
	struct region_state state;
	region_state_load(&state, r->regions->catalogue, r->account->name);
	bool is_origin = state.id && state.id == r->asked.id && state.epoch >= r->asked.epoch &&
			 (!region_role_copies(state.role) || reading_saves(r));
	region_state_deinit(&state);
	if (!is_origin) return js_error_set(e, JS_REGION_REFUSED, "the other region is not the origin of this account");
	if (!reading_saves(r) && (r->asked.flags & READ_IS_SUPPORTED) != READ_IS_SUPPORTED) {
		regions_note_outdated_copy(r->regions, r->account->name);
		return js_error_set(
			e, JS_REGION_REFUSED, "this region " REGION_OUTDATED_CAUSE ": " REGION_OUTDATED_REMEDY);
	}
	return r->term || js_error_set(e, JS_REGION_REFUSED, "the origin %s",
				  stream_doubt(station_stream(s)) ? "is damaged" : "has no leader");
}

static void reading_note_reader(const struct region_reading *r, struct station *s)
{
	struct item item;
	for (struct slice rest = r->asked_items; item_next(&rest, &item);) {
		if (item.kind != ITEM_READER) continue;
		const uint64_t tenure = region_tenure(r->regions->catalogue, r->account->name);
		stream_note_region_reader(station_stream(s), item.reader.side, tenure, item.reader.passed_seq);
		station_mark_dirty(s);
	}
}

struct region_reading *region_reading_start(const struct regions *all, struct station *s, struct slice request,
	region_reading_fn *done, void *arg, struct js_error *e)
{
	struct region_reading *r = NEW(struct region_reading);
	*r = (struct region_reading) { .regions = all,
		.account = station_account(s),
		.group = station_group(s),
		.term = stream_leader_term(station_stream(s)),
		.began_ns = io_now_ns(all->stations->io),
		.timer.fire = reading_on_timer,
		.sync.done = reading_synced,
		.done = done,
		.arg = arg };
	buf_append_slice(&r->name, station_stream_name(s));
	buf_append_slice(&r->request, request);
	r->asked_items = buf_slice(&r->request);
	bool is_valid = read_open(&r->asked_items, &r->asked) || js_error_set(e, JS_BAD_REQUEST, NULL);
	if (!is_valid || !reading_is_allowed(r, s, e)) {
		reading_free(r);
		return NULL;
	}
	r->asked.bytes_max = u64_min(u64_max(r->asked.bytes_max, 1), CHUNK_BYTES_MAX);
	reading_note_reader(r, s);
	io_timer_start(all->stations->io, &r->timer, 0);
	return r;
}
