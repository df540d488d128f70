/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the archive of a snapshot.
 *
 * Archive: "NATSARC1", then entries:
 *   name n uvarint | time varint | seq uvarint | header n, payload n uvarint | name | header | payload
 * The entries are state.json, consumers/NAME …, the messages by sequence with their subject as name, and an entry
 * without a name at the end.
 *
 * The archive is in the framing format of Snappy and S2, without compression: u8 kind | u24 n | masked crc32c |
 * bytes.
 *
 * Whole entries that only Thebes knows are in frames of the kind S2_FRAME_PRIVATE, which nats-server skips: the counters
 * of the dead letters, before each message its dead letters, the messages that only dead letters keep, and after the
 * messages the parts of large consumers. None may follow the last entry, because nats-server stops reading there.
 *
 * `thebes_saved_through` in the request says that the client has the messages up to that sequence. Entries of the kind
 * ARCHIVE_KEPT stand for those that still exist, without a read from the disk. The last of them is sent all the same, so
 * that the client notices if a recovery has given its sequences to other messages. */
#include "backup/snapshot.h"
#include "thebes/auth_creator.h"
#include "thebes/archive.h"
#include "thebes/flow_restore.h"
#include "thebes/mirror_backup.h"
#include "thebes/old_keys.h"
#include "thebes/s2.h"

enum { FRAME_BYTES = 64 * 1024, STEP_BYTES = 2 * SNAPSHOT_READ_BYTES, KEPT_STEP_MSGS = 8192 };
enum { CONSUMER_TEXT_BYTES_MAX = ARCHIVE_TEXT_MAX - 256 * 1024 }; /* leaves room for the plan of a flow */

static void append_entry(
	struct buf *b, struct slice name, int64_t time_ns, uint64_t seq, struct slice header, struct slice payload)
{
	archive_entry_append(
		b, &(struct stream_msg) {
			   .seq = seq, .time_ns = time_ns, .subject = name, .header = header, .payload = payload });
}

/* Moves complete frames from `raw` to `frames`; with `flushes` also the last, shorter one. */
static void frame_raw(struct snapshot *w, bool flushes)
{
	struct slice rest = buf_slice(&w->raw);
	if (w->at) { /* sent */
		w->frames.n -= w->at;
		memmove(w->frames.p, w->frames.p + w->at, w->frames.n);
		w->at = 0;
	}
	while (rest.n >= FRAME_BYTES || (flushes && rest.n)) {
		struct slice one = slice_first(rest, size_min(rest.n, FRAME_BYTES));
		s2_frame_append(&w->frames, one, w->is_private);
		rest = slice_from(rest, one.n);
	}
	if (rest.n) memmove(w->raw.p, rest.p, rest.n);
	w->raw.n = rest.n;
}

/* Returns the buffer for the next entry. */
static struct buf *snapshot_raw(struct snapshot *w, bool is_private)
{
	if (w->is_private != is_private) frame_raw(w, true);
	w->is_private = is_private;
	return &w->raw;
}

static void append_private(struct snapshot *w, struct slice name, struct buf *text /* freed */)
{
	append_entry(snapshot_raw(w, true), name, 0, 0, SLICE_NULL, buf_slice(text));
	buf_deinit(text);
}

static void append_dead_counters(struct snapshot *w, const struct dead_letters_state *state)
{
	struct buf text = { 0 };
	if (state->last_id == 0) return;
	archive_dead_counters_encode(&text, state);
	append_private(w, SLICE(ARCHIVE_DEAD_COUNTERS_NAME), &text);
}

struct message_entry {
	struct snapshot *w;
	bool is_live;
	uint64_t kept_first,
		kept_last; /* a range that precedes the message, and has no entry yet; kept_first 0: none */
};

static void append_kept_range(struct message_entry *to)
{
	if (to->kept_first) archive_kept_append(snapshot_raw(to->w, true), to->kept_first, to->kept_last);
	to->kept_first = 0;
}

static void append_dead_letter(void *arg, const struct dead_letter *l, uint64_t order)
{
	struct message_entry *to = arg;
	struct buf text = { 0 };
	append_kept_range(to);
	archive_dead_letter_encode(&text, &(struct archive_dead_letter) { *l, order, to->is_live });
	append_private(to->w, SLICE(ARCHIVE_DEAD_LETTER_NAME), &text);
}

/* Appends the entries that precede a message. */
static void append_message_marks(struct message_entry *to, uint64_t seq)
{
	const struct stream_view *view = to->w->view;
	to->is_live = stream_view_is_live(view, seq);
	if (!to->is_live) append_kept_range(to);
	if (!to->is_live && stream_view_is_delayed(view, seq))
		append_private(to->w, SLICE(ARCHIVE_DELAYED_NAME), &(struct buf) { 0 });
	if (!to->is_live && stream_view_is_finished(view, seq))
		append_private(to->w, SLICE(ARCHIVE_FINISHED_NAME), &(struct buf) { 0 });
	stream_view_each_dead_letter(view, seq, append_dead_letter, to);
}

static void append_message(struct snapshot *w, const struct stream_msg *m)
{
	struct message_entry to = { .w = w };
	append_message_marks(&to, m->seq);
	append_entry(snapshot_raw(w, !to.is_live), m->subject, m->time_ns, m->seq, m->header, m->payload);
}

void snapshot_append_kept(struct snapshot *w)
{
	struct message_entry to = { .w = w };
	uint64_t seq = stream_view_next(w->view, w->next);
	size_t before = w->frames.n + w->raw.n;
	for (unsigned i = 0; i < KEPT_STEP_MSGS && w->frames.n + w->raw.n < before + STEP_BYTES; i++) {
		uint64_t following = seq ? stream_view_next(w->view, seq + 1) : 0;
		if (following == 0 || following > w->saved_through) {
			w->saved_through = 0;
			break;
		}
		if (seq != to.kept_last + 1) append_kept_range(&to);
		append_message_marks(&to, seq);
		if (!to.kept_first) to.kept_first = seq;
		to.kept_last = seq;
		w->next = seq = following;
	}
	append_kept_range(&to);
	stream_view_advance(w->view, w->next);
	frame_raw(w, false);
}

struct consumers_entry {
	struct snapshot *w;
	int64_t now_ns;
	struct consumer_backup_total total;
	bool has_failed;
};

static bool large_consumer_add(struct snapshot *w, struct consumer *c)
{
	struct consumer_view *view = consumer_view_open(c);
	if (!view) return false;
	struct large_consumer *large = NEW(struct large_consumer);
	large->view = view;
	buf_printf(&large->entry_name, ARCHIVE_PARTS_PREFIX "%.*s", SLICE_FMT(consumer_name(c)));
	list_push_back(&w->large_consumers, &large->link);
	return true;
}

static void large_consumer_free(struct large_consumer *large)
{
	list_remove(&large->link);
	consumer_view_close(large->view);
	buf_deinit(&large->entry_name);
	mem_free(large);
}

void snapshot_free_large_consumers(struct snapshot *w)
{
	LIST_EACH_SAFE (at, &w->large_consumers) large_consumer_free(CONTAINER_OF(at, struct large_consumer, link));
}

static bool append_consumer(void *arg, struct consumer *c)
{
	struct consumers_entry *to = arg;
	struct buf name = { 0 }, json = { 0 };
	buf_append_str(&name, "consumers/");
	buf_append_slice(&name, consumer_name(c));
	if (!consumer_backup_print_whole(&json, c, CONSUMER_TEXT_BYTES_MAX, &to->total)) {
		consumer_backup_print_head(&json, c);
		to->has_failed = !large_consumer_add(to->w, c);
	}
	flow_group_save_plan(&json, c);
	append_entry(&to->w->raw, buf_slice(&name), to->now_ns, 0, SLICE_NULL, buf_slice(&json));
	buf_deinit(&name);
	buf_deinit(&json);
	return !to->has_failed;
}

/* Readers that do not know the members about sources, flows, keys, the creator, early acks and epochs ignore them. */
static void append_state(struct snapshot *w, const struct station *s, struct slice state, int64_t now_ns)
{
	struct buf text = { 0 };
	struct epochs epochs;
	stream_epochs(station_stream(s), &epochs);
	buf_append_slice(&text, slice_first(state, state.n - 1)); /* without the closing brace */
	mirror_backup_print(&text, w->api->stations, s);
	flow_positions_print(&text, w->api->stations, s);
	old_keys_print(&text, w->api->upgrade->log, w->api->catalogue, s);
	if (station_listed_config(s)->creator) json_put_str(&text, CREATOR_KEY, station_listed_config(s)->creator);
	if (station_listed_config(s)->is_early_by_default) json_put_bool(&text, EARLY_DEFAULT_KEY, true);
	if (epochs.count) epochs_put(&text, EPOCHS_STATE_KEY, &epochs);
	json_end_object(&text);
	append_entry(&w->raw, SLICE("state.json"), now_ns, 0, SLICE_NULL, buf_slice(&text));
	buf_deinit(&text);
}

bool snapshot_append_begin(struct snapshot *w, const struct station *s, struct slice state, bool with_consumers)
{
	struct consumers_entry to = { .w = w, .now_ns = io_wall_ns(w->api->io) };
	buf_append_str(&w->frames, "\xff\x06");
	buf_append_byte(&w->frames, 0);
	buf_append_byte(&w->frames, 0);
	buf_append_str(&w->frames, "S2sTwO");
	buf_append_str(&w->raw, "NATSARC1");
	append_state(w, s, state, to.now_ns);
	if (with_consumers) consumers_each(station_consumers(s), append_consumer, &to);
	append_dead_counters(w, dead_letters_state(stream_dead_letters(station_stream(s))));
	return !to.has_failed;
}

/* Moves w->next to the next message that can be read. Returns false if there is none. */
static bool snapshot_find_next(struct snapshot *w)
{
	for (uint64_t seq; (seq = stream_view_next(w->view, w->next)) != 0; w->next++, w->erased_count++) {
		w->next = seq;
		if (!stream_view_is_erased(w->view, seq)) return true;
	}
	return false;
}

bool snapshot_append_read(struct snapshot *w, const struct stream_read *r)
{
	frame_raw(w, false); /* discards what is sent */
	size_t before = w->frames.n + w->raw.n;
	for (uint32_t i = 0; i < r->count && snapshot_find_next(w); i++) {
		if (r->msgs[i].seq > w->next) return false;
		if (w->frames.n + w->raw.n - before > STEP_BYTES) break; /* each message may have many dead letters */
		if (r->msgs[i].seq < w->next) continue;                  /* another view pins it */
		append_message(w, &r->msgs[i]);
		w->next++;
	}
	w->has_all_messages = !snapshot_find_next(w);
	stream_view_advance(w->view, w->next);
	if (w->has_all_messages && list_is_empty(&w->large_consumers)) return snapshot_append_rest(w);
	frame_raw(w, false);
	return r->count > 0 || w->has_all_messages;
}

bool snapshot_append_rest(struct snapshot *w)
{
	struct list *first = list_first(&w->large_consumers);
	ASSERT(w->has_all_messages && !w->is_complete);
	if (first) {
		struct large_consumer *large = CONTAINER_OF(first, struct large_consumer, link);
		struct buf parts = { 0 };
		const enum err e = consumer_view_next(large->view, &parts, SNAPSHOT_READ_BYTES);
		if (e == ERR_CLOSED) return false;
		append_private(w, buf_slice(&large->entry_name), &parts);
		if (e == ERR_EOF) large_consumer_free(large);
	} else {
		append_entry(snapshot_raw(w, false), SLICE_NULL, 0, 0, SLICE_NULL, SLICE_NULL);
		w->is_complete = true;
	}
	frame_raw(w, w->is_complete);
	return true;
}
