/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part of origin positions: compares a write with the position in flight, and keeps its outputs and its
 * record in one batch. The messages of an atomic batch are kept together in the same way.
 * Each batch lists its own positions, so they stop counting when the log refuses it. */
#include "stream_internal.h"
#include "thebes/stream/reserve.h"
#include "thebes/stream/sources.h"

/* A roll-up without interest takes two records, and so does a mirrored message behind a gap. */
enum { OUTPUT_RECORDS_MAX = 2, OUTPUT_MORE_BYTES = OUTPUT_RECORDS_MAX * RECORD_HEAD_BYTES + RECORD_TRAILER_MAX + 8 };
enum {
	ORIGIN_RECORD_BYTES_MAX = 2 * RECORD_HEAD_BYTES + ORIGIN_ROW_HEAD_BYTES + ORIGIN_ROW_NOTE_BYTES +
				  ORIGIN_NAME_BYTES_MAX + 8 + EPOCHS_BYTES_MAX + EPOCHS_RECORD_BYTES_MAX +
				  SKIPS_RECORD_BYTES_MAX
};
static_assert(ORIGIN_OUTPUTS_MAX < BATCH_RECORDS_MAX / OUTPUT_RECORDS_MAX, "a write fits into one batch");
static_assert(STREAM_ENTRY_MSGS_MAX < BATCH_RECORDS_ATOMIC_MAX / OUTPUT_RECORDS_MAX, "so does an atomic batch");

struct origin_position stream_origin(const struct stream *s, struct origin origin)
{
	return origin_table_get(&s->machine.origins, origin);
}

bool stream_origin_at(const struct stream *s, size_t index, struct origin *out)
{
	if (index >= s->machine.origins.count) return false;
	*out = origin_table_at(&s->machine.origins, index);
	return true;
}

struct origin_note stream_origin_note(const struct stream *s, struct origin origin)
{
	return origin_table_note(&s->machine.origins, origin);
}

/* Returns true, and sets *out and *out_note, if the batch has a position of the origin. */
static bool batch_find_origin(
	const struct stream_batch *b, struct origin wanted, struct origin_position *out, struct origin_note *out_note)
{
	struct origin origin;
	struct origin_position at;
	struct origin_note note;
	bool is_found = false;
	for (struct slice rows = buf_slice(&b->origins); origin_row_next(&rows, &origin, &at, &note);) {
		if (origin_cmp(origin, wanted) != 0) continue;
		*out = at;
		*out_note = note;
		is_found = true;
	}
	return is_found;
}

struct origin_position stream_origin_inflight(const struct stream *s, struct origin origin, struct origin_note *note)
{
	struct origin_position at = { 0 };
	if (s->open && batch_find_origin(s->open, origin, &at, note)) return at;
	for (struct list *node = s->inflight.batches.prev; node != &s->inflight.batches; node = node->prev)
		if (batch_find_origin(CONTAINER_OF(node, struct stream_batch, link_by_inflight), origin, &at, note))
			return at;
	*note = stream_origin_note(s, origin);
	return stream_origin(s, origin);
}

enum { WORD_SOURCE_TIME }; /* in the note of a writer that publishes: the last time of its source at the write */

/* A position without epochs was stored before its source had any, so it is older than each of them. */
static struct origin_reading position_in_history(
	const struct stream *s, struct origin_position at, struct origin_note *note, const struct epochs *of_source)
{
	struct origin_reading reading = { .stored = at };
	if (of_source->count == 0) return reading;
	note->epochs.last_seq = at.position & ~ORIGIN_SEALED;
	note->epochs.last_ns = note->words[WORD_SOURCE_TIME] ? (int64_t)note->words[WORD_SOURCE_TIME] : 1;
	const struct epochs_match match = epochs_compare(&note->epochs, of_source);
	if (!match.is_proven) reading.unproven_ns = note->epochs.last_ns;
	if (!match.has_diverged || (match.is_proven && diag_fault(s->options.diag, FAULT_bug_epochs_end_ignored)))
		return reading;
	reading.lost_seq = note->epochs.last_seq;
	const uint64_t skipped_count = epochs_count_skipped(&note->epochs, match.shared_seq + 1, reading.lost_seq);
	reading.lost_seq = u64_max(reading.lost_seq - skipped_count, match.shared_seq + 1);
	reading.stored.position = match.shared_seq | (at.position & ORIGIN_SEALED);
	return reading;
}

struct origin_reading stream_origin_for(const struct stream *s, struct origin origin, const struct epochs *of_source)
{
	struct origin_note note = stream_origin_note(s, origin);
	return position_in_history(s, stream_origin(s, origin), &note, of_source);
}

static uint64_t origins_inflight_count(const struct stream *s)
{
	uint64_t count = s->machine.origins.count + (s->open ? s->open->new_origins : 0);
	LIST_EACH (node, &s->inflight.batches)
		count += CONTAINER_OF(node, struct stream_batch, link_by_inflight)->new_origins;
	return count;
}

enum err stream_origin_check(const struct stream *s, const struct origin_request *request)
{
	ASSERT(request->op != ORIGIN_READ && request->to.generation > 0);
	struct origin_note note;
	struct origin_position at = stream_origin_inflight(s, request->origin, &note);
	if (request->mode == ORIGIN_PUBLISHES) at = position_in_history(s, at, &note, &request->note.epochs).stored;
	if (request->to.generation < at.generation) return ERR_EXISTS;
	if (request->op == ORIGIN_FORGET) return OK;
	uint64_t position = request->to.generation == at.generation ? at.position : 0;
	if (request->predecessor > position && diag_fault(s->options.diag, FAULT_bug_origin_gap_accepted)) return OK;
	if (request->predecessor != position) return ERR_EXISTS;
	return at.generation == 0 && origins_inflight_count(s) >= STREAM_ORIGINS_MAX ? ERR_LIMIT : OK;
}

enum err stream_batch_hold(struct stream *s, size_t count, uint64_t bytes, enum log_admission growth)
{
	ASSERT(!s->is_batch_held);
	uint64_t refusals = s->refusals, entry_bytes_max = s->options.groups->options.entry_bytes_max;
	bytes += count * OUTPUT_MORE_BYTES + ORIGIN_RECORD_BYTES_MAX;
	if (!s->leading) return ERR_NOT_LEADER;
	if (BATCH_HEAD_BYTES + bytes > entry_bytes_max) return ERR_TOO_LARGE;
	const struct stream_batch *b = s->open;
	if (b && (b->records + count * OUTPUT_RECORDS_MAX + 4 > BATCH_RECORDS_MAX ||
			 b->body.n + bytes > u64_min(BATCH_BYTES_MAX, entry_bytes_max) || b->has_finished ||
			 (s->is_out_of_space && b->admission != growth)))
		stream_flush(s);
	if (!s->leading) return ERR_NOT_LEADER;
	if (s->refusals != refusals) return ERR_AGAIN;
	if (!mem_quota_charge(&s->memory, bytes)) return ERR_FULL;
	mem_quota_release(&s->memory, bytes); /* each record is charged when it is added */
	s->is_batch_held = true;
	s->held_growth = growth;
	/* Not earlier: in a batch of its own, its refusal would make every attempt return ERR_AGAIN. */
	stream_propose_first_seq(s);
	s->held_after_seq = s->inflight.last_seq;
	return OK;
}

enum err stream_origin_begin(struct stream *s, size_t count, uint64_t bytes)
{
	ASSERT(count <= ORIGIN_OUTPUTS_MAX);
	return stream_batch_hold(s, count, bytes, LOG_ADMIT_GROWS);
}

bool stream_needs_reserve(const struct stream *s) { return group_lacks_space(s->group); }
enum log_admission stream_disk_admits(const struct stream *s) { return group_disk_admits(s->group); }

enum err stream_entry_begin_in_reserve(struct stream *s, uint64_t bytes)
{
	return stream_batch_hold(s, 1, bytes, LOG_ADMIT_FIRES);
}

enum err stream_entry_begin(struct stream *s, size_t count, uint64_t bytes)
{
	ASSERT(count <= STREAM_ENTRY_MSGS_MAX);
	return stream_batch_hold(s, count, bytes, LOG_ADMIT_GROWS);
}

void stream_entry_end(struct stream *s) { s->is_batch_held = false; }

uint64_t stream_entry_bytes_max(const struct stream *s, size_t count)
{
	uint64_t most = s->options.groups->options.entry_bytes_max;
	return most - u64_min(most, BATCH_HEAD_BYTES + ORIGIN_RECORD_BYTES_MAX + count * OUTPUT_MORE_BYTES);
}

void stream_origin_skip_to(struct stream *s, uint64_t seq)
{
	ASSERT(s->is_batch_held && seq >= s->inflight.last_seq && seq <= ORIGIN_SEQ_MAX);
	if (seq == s->inflight.last_seq || diag_fault(s->options.diag, FAULT_bug_mirror_closes_gaps)) return;
	enum err e = stream_add_record(s, &(struct record) { .kind = RECORD_SKIP_TO, .seq = seq }, NULL, true);
	ASSERT(e == OK);
	s->inflight.last_seq = s->open->seq_last = seq;
}

enum err stream_add_origin(struct stream *s, struct origin origin, struct origin_position at,
	const struct origin_note *note, struct stream_req *req)
{
	struct origin_note before, next = *note;
	struct buf row = { 0 };
	(void)stream_origin_inflight(s, origin, &before);
	epochs_cut(&next.epochs, at.position & ~ORIGIN_SEALED);
	next.epochs.last_seq = 0; /* the position is their end */
	next.epochs.last_ns = 0;
	/* Outside a held entry the log may refuse the earlier row while this one is added. */
	const bool is_update = s->is_batch_held && epochs_have_same_list(&before.epochs, &next.epochs);
	(is_update ? origin_row_append_update : origin_row_append)(&row, origin, at, &next);
	struct record r = { .kind = RECORD_ORIGIN, .time_ns = stream_next_time(s), .payload = buf_slice(&row) };
	enum err e = stream_add_record(s, &r, req, true);
	if (e == OK) origin_row_append(&s->open->origins, origin, at, &next);
	buf_deinit(&row);
	return e;
}

void stream_origin_end(struct stream *s, const struct origin_request *request, struct stream_req *r)
{
	ASSERT(s->is_batch_held);
	const bool is_write = request->op == ORIGIN_WRITE;
	struct origin_note before, next = request->note;
	if (is_write && request->mode == ORIGIN_MIRRORS) {
		stream_origin_skip_to(s, request->to.position);
		stream_copy_epochs(s, &request->note.epochs, request->to.position);
	}
	const bool is_new = stream_origin_inflight(s, request->origin, &before).generation == 0;
	if (request->mode == ORIGIN_PUBLISHES && next.epochs.count)
		next.words[WORD_SOURCE_TIME] = (uint64_t)next.epochs.last_ns;
	/* A seal adds no input, and may come from a former leader of the source. */
	if (request->mode == ORIGIN_PUBLISHES && (request->to.position & ORIGIN_SEALED)) next = before;
	enum err e = stream_add_origin(
		s, request->origin, is_write ? request->to : (struct origin_position) { 0 }, &next, r);
	ASSERT(e == OK);
	s->open->new_origins += is_write && is_new;
	s->is_batch_held = false;
}
