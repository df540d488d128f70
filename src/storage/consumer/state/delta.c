/* SPDX-License-Identifier: Apache-2.0 */
/* A copy in another region gets only what has changed in a large consumer. Its cursor divides the sequences:
 *
 *   1 … frontier       the copy has their state, and the leader's log names those that have changed since
 *   beyond             they are scanned in rising order, and sent unless the copy has the same digest
 *
 * New deliveries are beyond the frontier, so a first copy, a comparison after a lost cursor and steady work are the same
 * thing. The log is only in the leader's memory. */
#include "state/parts.h"

#include "thebes/stream/frozen.h"

enum { CHANGES_KEPT_MIN = 4096, CHANGE_SEQS_MAX = 64, DIGEST_PAIR_BYTES = 16, DIGESTS_MAX = 1024 };

struct change {
	uint64_t first, last;
};

struct change_log {
	uint64_t id;
	ARRAY(struct change) changes;
	uint64_t first_number; /* of changes[0] */
	uint64_t read_number;  /* a cursor may have passed the changes below this one, so they must not grow */
	bool is_read;          /* since it last dropped changes */
};

/* ---- the log ---- */

void change_log_free(struct consumer *c)
{
	if (c->change_log) array_deinit(&c->change_log->changes);
	mem_free(c->change_log);
	c->change_log = NULL;
}

static uint64_t change_log_end(const struct change_log *log) { return log->first_number + log->changes.count; }

static bool change_log_extend(struct change_log *log, uint64_t seq)
{
	if (log->changes.count == 0 || change_log_end(log) == log->read_number) return false;
	struct change *last = &log->changes.items[log->changes.count - 1];
	if (seq == last->last + 1 && seq - last->first < CHANGE_SEQS_MAX) last->last = seq;
	return last->first <= seq && seq <= last->last;
}

/* With more changes than pending messages, a comparison of everything costs no more than the changes. */
void change_log_note(struct consumer *c, uint64_t seq)
{
	struct change_log *log = c->change_log;
	if (seq == 0 || change_log_extend(log, seq)) return;

	const bool is_tiny = diag_fault(c->set->diag, FAULT_small_groups_in_parts);
	if (log->changes.count >= 2 * (is_tiny ? 16 : CHANGES_KEPT_MIN + c->pending.map.count / 2)) {
		if (!log->is_read) {
			change_log_free(c);
			return;
		}
		const size_t dropped = log->changes.count / 2;
		log->first_number += dropped;
		array_remove(&log->changes, 0, dropped);
		log->is_read = false;
	}

	array_push(&log->changes, (struct change) { seq, seq });
}

bool consumer_cursor_is_valid(const struct consumer *c, struct consumer_cursor cursor)
{
	const struct change_log *log = c->change_log;
	return log && log->id == cursor.log_id && cursor.frontier < UINT64_MAX &&
	       cursor.number - log->first_number <= log->changes.count;
}

/* ---- the origin ---- */

uint64_t consumer_parts_bytes(const struct consumer *c)
{
	return consumer_pending_text_bytes(c) + c->applied.ahead.taken.count * sizeof(uint16_t) +
	       (c->pending.map.count + c->applied.given_up.count) * PENDING_ROW_BYTES;
}

struct delta_writer {
	struct part_source source;
	struct consumer_cursor cursor;
	struct buf *parts;
	size_t end; /* it stops when `parts` has this size */
};

/* Returns true if no change is left. */
static bool delta_append_changes(struct delta_writer *w, struct change_log *log)
{
	ASSERT(log->first_number <= w->cursor.number && w->cursor.number <= change_log_end(log));
	for (; w->cursor.number < change_log_end(log) && w->parts->n < w->end; w->cursor.number++) {
		const struct change *change = &log->changes.items[w->cursor.number - log->first_number];
		if (change->first > w->cursor.frontier) continue;
		(void)part_append(w->parts, &w->source, change->first, u64_min(change->last, w->cursor.frontier));
	}

	log->read_number = u64_max(log->read_number, w->cursor.number);
	log->is_read = true;
	return w->cursor.number == change_log_end(log);
}

/* Moves the frontier to `last`, or as far as the size allows. */
static void delta_append_range(struct delta_writer *w, uint64_t last)
{
	do {
		w->cursor.frontier = part_append(w->parts, &w->source, w->cursor.frontier + 1, last);
	} while (w->cursor.frontier < last && w->parts->n < w->end);
}

/* A copy that sends no digests has nothing beyond its frontier. */
static void delta_scan(struct delta_writer *w, struct slice digests)
{
	uint8_t nothing[DIGEST_PAIR_BYTES] = { 0 };
	le64_put(nothing, UINT64_MAX);
	if (digests.n < DIGEST_PAIR_BYTES) digests = slice_of(nothing, sizeof nothing);
	digests = slice_first(digests, (size_t)DIGESTS_MAX * DIGEST_PAIR_BYTES);

	for (; digests.n >= DIGEST_PAIR_BYTES; digests = slice_from(digests, DIGEST_PAIR_BYTES)) {
		const uint64_t first = w->cursor.frontier + 1, last = le64_get(digests.p);
		if (last <= w->cursor.frontier) return;
		const bool is_equal = part_end(&w->source, first, last) == last &&
				      part_digest(&w->source, first, last) == le64_get(digests.p + 8);
		if (is_equal)
			w->cursor.frontier = last;
		else
			delta_append_range(w, last);
		if (w->parts->n >= w->end) return;
	}
}

struct consumer_delta consumer_delta_make(
	struct consumer *c, struct consumer_cursor cursor, struct slice digests, size_t bytes, struct buf *parts)
{
	struct consumer_delta d = { .finished_seq = consumer_finished_seq(c) };
	ASSERT(c->set->leading);
	if (bytes == 0) return d;

	if (!consumer_cursor_is_valid(c, cursor)) {
		if (!c->change_log) {
			c->change_log = NEW(struct change_log);
			c->change_log->id = io_random_u64(c->set->io) | 1;
		}
		cursor = (struct consumer_cursor) { c->change_log->id, change_log_end(c->change_log), 0 };
		d.flags |= DELTA_IS_FROM_START;
	}

	const size_t changed_at = parts->n;
	struct delta_writer w = { part_source_of(c), cursor, parts, parts->n + bytes };
	if (delta_append_changes(&w, c->change_log)) d.flags |= DELTA_HAS_ALL_CHANGES;

	const size_t scanned_at = parts->n;
	if (d.flags & DELTA_IS_FROM_START)
		delta_append_range(&w, UINT64_MAX);
	else if (d.flags & DELTA_HAS_ALL_CHANGES)
		delta_scan(&w, digests);
	if (w.cursor.frontier == UINT64_MAX) d.flags |= DELTA_IS_COMPLETE;

	d.cursor = w.cursor;
	d.cursor.frontier = u64_min(w.cursor.frontier, u64_max(cursor.frontier, consumer_top_seq(c)));
	d.changed = slice_first(slice_from(buf_slice(parts), changed_at), scanned_at - changed_at);
	d.scanned = slice_from(buf_slice(parts), scanned_at);
	return d;
}

/* ---- the copy ---- */

void consumer_digests_append(struct buf *b, struct consumer *c, uint64_t frontier, size_t count)
{
	const struct part_source own = part_source_of(c);
	if (frontier == UINT64_MAX || !part_next_seq(&own, frontier + 1)) return;

	for (count = size_min(count, DIGESTS_MAX); count && frontier < UINT64_MAX; count--) {
		const uint64_t last = part_end(&own, frontier + 1, UINT64_MAX);
		buf_append_le64(b, last);
		buf_append_le64(b, part_digest(&own, frontier + 1, last));
		frontier = last;
	}
}

/* A consumer that has gone back lacks the rows of messages that the copy's position has passed, so they would count as
 * finished. The removal of whole blocks may move a position too, but only past messages that are gone. */
uint32_t consumer_id_for_parts(const struct consumer *own, const struct consumer_backup *head)
{
	if (!own || own->config.is_local || own->config.annotation || own->created_ns != head->created_ns) return 0;
	const uint64_t undelivered = stream_next_live(own->set->stream, head->delivered_sseq + 1);
	return undelivered && undelivered <= own->applied.delivered_sseq ? 0 : own->id;
}
