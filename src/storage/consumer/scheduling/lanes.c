/* SPDX-License-Identifier: Apache-2.0 */
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"

enum { MASK_WORK = 100, LETTER_WORK = 100 };
/* The search has its turn for so many bytes of deferred messages, each of which counts with a minimum. */
enum { SEARCH_TURN_BYTES = 32 << 20, PASSED_BYTES_MIN = 256 };
enum { LONG_SEARCH_COUNT = 4096 }; /* of deferred messages in a row */
enum { NOTED_DISTANCE_MIN = 8 };   /* a lane that keeps up reads its messages while they are in memory */

static uint64_t consumer_stream_end(const struct consumer *c)
{
	struct stream_state stream;
	stream_state(c->set->stream, &stream);
	return stream.last_seq;
}

/* ---- creation ---- */

/* The last messages of subjects and a replay have an order of their own. Flows and copies take a lower sequence for a
 * repetition. */
static bool consumer_may_take_ahead(const struct consumer *c)
{
	const struct consumer_config *config = &c->config;
	if (config->ack_policy != ACK_EXPLICIT || config->replay_policy || consumer_serves_source(config)) return false;
	if (config->annotation && !diag_fault(c->set->diag, FAULT_bug_pump_uses_lanes)) return false;
	return !seq_set_next(&c->applied.last_per_subject, c->applied.delivered_sseq + 1);
}

static bool consumer_follows_priorities(const struct consumer *c)
{
	const struct stream_config *stream = stream_config(c->set->stream);
	return stream->stages.has_priorities && !c->config.deliver_subject &&
	       (c->config.durable || c->config.annotation) && (!c->order || c->order->slots) &&
	       filters_cover_lanes(&c->config, stream->name) && !diag_fault(c->set->diag, FAULT_bug_lanes_ignored);
}

void lanes_restart(struct consumer *c)
{
	struct lanes *l = c->lanes;
	if (!l) return;
	consumer_stop_reading(c);
	if (c->order) keys_drop_backlogs(c);
	seq_set_deinit(&l->deferred);
	const uint64_t start = u64_max(c->leader.sent_sseq + 1, consumer_first_new_seq(c));
	for (unsigned i = 0; i < LANE_COUNT; i++) {
		struct lane *lane = &l->at[i];
		*lane = (struct lane) { .subject = lane->subject,
			.filter = buf_slice(&lane->subject),
			.passed_sseq = u64_max(start - 1, i < LANE_LAST ? c->applied.ahead.lane_sseq[i] : 0),
			.end_sseq = consumer_stream_end(c) };
	}
}

void lanes_configure(struct consumer *c)
{
	const bool follows = consumer_follows_priorities(c);
	if (c->lanes && follows == consumer_has_priorities(c)) return;
	if (!c->lanes) {
		if (!c->applied.ahead.highest_sseq && !((follows || c->order) && consumer_may_take_ahead(c))) return;
		ASSERT(c->set->leading);
		c->lanes = NEW(struct lanes);
		for (unsigned i = 0; i < LANE_LAST; i++)
			priority_subject_print(&c->lanes->at[i].subject, stream_config(c->set->stream)->name, i + 1);
		new_msgs_forget(c);
		consumer_watch(c);
	}
	c->lanes->first = follows ? 0 : LANE_LAST;
	lanes_restart(c);
}

void lanes_free(struct consumer *c)
{
	if (!c->lanes) return;
	consumer_stop_reading(c);
	if (c->order) keys_drop_backlogs(c);
	for (unsigned i = 0; i < LANE_COUNT; i++) buf_deinit(&c->lanes->at[i].subject);
	seq_set_deinit(&c->lanes->deferred);
	seq_set_deinit(&c->lanes->unapplied);
	mem_free(c->lanes);
	c->lanes = NULL;
}

/* ---- taken messages, and the position ---- */

uint64_t consumer_highest_taken(const struct consumer *c)
{
	return u64_max(
		u64_max(c->leader.sent_sseq, c->applied.ahead.highest_sseq), c->lanes ? c->lanes->highest_sseq : 0);
}

uint64_t consumer_taken_count_after(const struct consumer *c, uint64_t seq)
{
	ASSERT(seq >= c->leader.sent_sseq);
	if (seq >= consumer_highest_taken(c)) return 0;
	return seq_set_count(&c->applied.ahead.taken, seq + 1) +
	       (c->lanes ? seq_set_count(&c->lanes->unapplied, seq + 1) : 0);
}

void lanes_take(struct consumer *c, uint64_t seq)
{
	struct lanes *l = c->lanes;
	struct lane *lane = &l->at[c->reader.lane];
	ASSERT(!consumer_has_taken(c, seq) && c->reader.is_deferred == seq_set_has(&l->deferred, seq));
	if (c->reader.is_deferred) seq_set_remove(&l->deferred, seq);
	if (!c->reader.is_deferred) lane->passed_count = 0;
	lane->passed_bytes = 0;
	lane->deferred_have_turn = !c->reader.is_deferred;
	l->highest_sseq = u64_max(l->highest_sseq, seq);

	const bool is_next =
		seq == c->leader.sent_sseq + 1 || (l->deferred.count == 0 && seq <= l->at[LANE_LAST].passed_sseq + 1);
	if (is_next || diag_fault(c->set->diag, FAULT_bug_urgent_moves_position))
		c->leader.sent_sseq = seq;
	else
		seq_set_add(&l->unapplied, seq);
}

void lanes_defer(struct consumer *c, const struct stream_msg *m)
{
	struct lane *lane = &c->lanes->at[c->reader.lane];
	ASSERT(!consumer_has_taken(c, m->seq) && !c->reader.is_deferred);
	seq_set_add(&c->lanes->deferred, m->seq);
	lane->passed_count++;
	lane->passed_bytes += u64_max(m->header.n + m->payload.n, PASSED_BYTES_MIN);
	if (lane->passed_bytes >= SEARCH_TURN_BYTES) lane->deferred_have_turn = true;
}

/* Moves the lane to the next unread message of any subject. Returns false if the work of the turn did not suffice. */
static bool lane_pass_read(struct consumer *c, struct lane *lane)
{
	const struct stream *s = c->set->stream;
	lane->passed_sseq = u64_max(lane->passed_sseq, c->leader.sent_sseq);
	do {
		const uint64_t seq = stream_next_candidate(s, NULL, 0, lane->passed_sseq + 1, &c->leader.work);
		if (seq == 0) {
			lane->passed_sseq = u64_max(lane->passed_sseq, consumer_stream_end(c));
			return true;
		}
		const uint64_t first = seq - seq % 64, live = stream_live_mask(s, first) & UINT64_MAX << seq % 64;
		const uint64_t unread = live & ~(seq_set_mask(&c->applied.ahead.taken, first) |
						       seq_set_mask(&c->lanes->unapplied, first) |
						       seq_set_mask(&c->lanes->deferred, first));
		ASSERT(live != 0);
		if (unread) {
			lane->passed_sseq = first + (uint64_t)__builtin_ctzll(unread) - 1;
			return true;
		}
		lane->passed_sseq = first + 63 - (uint64_t)__builtin_clzll(live);
		consumer_spend(c, MASK_WORK);
	} while (c->leader.work);
	return false;
}

/* Returns the sequence up to which a lane's passed messages are also taken. */
static uint64_t lanes_taken_bound(const struct consumer *c)
{
	const uint64_t deferred = seq_set_next(&c->lanes->deferred, c->leader.sent_sseq + 1);
	return u64_min(consumer_highest_taken(c), deferred ? deferred - 1 : UINT64_MAX);
}

bool lanes_advance_position(struct consumer *c)
{
	struct lane *last = &c->lanes->at[LANE_LAST];
	const uint64_t bound = lanes_taken_bound(c);
	const bool is_complete = bound == c->leader.sent_sseq || lane_pass_read(c, last);
	if (u64_min(bound, last->passed_sseq) > c->leader.sent_sseq) {
		c->leader.sent_sseq = u64_min(bound, last->passed_sseq);
		c->log.has_unlogged_skips = true;
		consumer_log_soon(c);
	}
	seq_set_remove_through(&c->lanes->unapplied, c->leader.sent_sseq);
	if (c->order) key_runs_trim(c);
	if (c->count.has_taken &&
		c->leader.sent_sseq >= u64_min(c->applied.ahead.unmatched_sseq, consumer_highest_taken(c)))
		consumer_pending_changed(c);
	return is_complete;
}

struct ahead lanes_positions(const struct consumer *c)
{
	struct ahead a = { .highest_sseq = consumer_highest_taken(c) };
	const uint64_t bound = lanes_taken_bound(c);
	for (unsigned i = c->lanes->first; i < LANE_LAST; i++)
		a.lane_sseq[i] = u64_min(bound, c->lanes->at[i].passed_sseq);
	return a;
}

/* ---- changes of the stream ---- */

static bool lane_has_ended(const struct lane *lane) { return lane->passed_sseq >= lane->end_sseq; }

static void lane_extend(struct lane *lane, uint64_t seq)
{
	if (lane_has_ended(lane)) lane->passed_sseq = u64_max(lane->passed_sseq, seq - 1);
	lane->end_sseq = seq;
}

void lanes_on_stored(struct consumer *c, const struct stream_msg *m)
{
	struct lane *lanes = c->lanes->at;
	unsigned own = c->lanes->first;
	while (own < LANE_LAST && !slice_eq(m->subject, lanes[own].filter)) own++;

	lane_extend(&lanes[own], m->seq);
	if (own != LANE_LAST) lane_extend(&lanes[LANE_LAST], m->seq);
	if (c->order && m->seq > lanes[own].passed_sseq + NOTED_DISTANCE_MIN) order_note_key(c, own, m);
}

/* The backlog of its key drops the sequence when it comes to it. */
void lanes_on_removed(struct consumer *c, uint64_t seq)
{
	if (seq <= c->leader.sent_sseq) return;
	seq_set_remove(&c->lanes->unapplied, seq);
	seq_set_remove(&c->lanes->deferred, seq);
	consumer_mark_dirty(c); /* the position may advance */
}

void lanes_on_purged(struct consumer *c, uint64_t first_seq)
{
	if (first_seq == 0) return;
	seq_set_remove_through(&c->lanes->unapplied, first_seq - 1);
	seq_set_remove_through(&c->lanes->deferred, first_seq - 1);
	if (c->order && c->lanes->deferred.count == 0) keys_drop_backlogs(c);
	consumer_mark_dirty(c);
}

/* ---- the next message ---- */

bool lane_can_search(const struct consumer *c, unsigned lane)
{
	return !lane_has_ended(&c->lanes->at[lane]) && !keys_backlogs_are_full(c);
}

unsigned lanes_first_busy(const struct consumer *c)
{
	unsigned lane = c->lanes->first;
	while (lane < LANE_COUNT && !lane_can_search(c, lane) && !keys_are_ready(c, lane)) lane++;
	return lane;
}

/* A long search needs only one request, so the others do not wait for it. */
bool lane_prefers_deferred(const struct consumer *c, unsigned lane)
{
	const struct lane *l = &c->lanes->at[lane];
	const bool has_spare_request =
		l->passed_count >= LONG_SEARCH_COUNT && c->leader.waiting_count > 1 && !c->rate.interval_ns;
	return keys_are_ready(c, lane) && (l->deferred_have_turn || has_spare_request || !lane_can_search(c, lane));
}

uint64_t lane_seek(struct consumer *c, unsigned lane)
{
	struct lane *l = &c->lanes->at[lane];
	if (!lane_pass_read(c, l) || lane_has_ended(l)) return 0;
	const bool is_last = lane == LANE_LAST;
	const uint64_t seq = stream_next_candidate(c->set->stream, is_last ? c->filters : &l->filter,
		is_last ? c->config.filter_count : 1, l->passed_sseq + 1, &c->leader.work);
	ASSERT(seq == 0 || seq > l->passed_sseq);
	const bool is_unfinished = c->leader.work == 0 && seq > l->passed_sseq + 1;
	l->passed_sseq = seq ? seq - 1 : l->end_sseq;
	return is_unfinished ? 0 : seq;
}

const struct dead_letter *lanes_next_resent(struct consumer *c, unsigned last_lane)
{
	const char *stream = stream_config(c->set->stream)->name;
	if (!consumer_next_resent(c)) return NULL;
	for (unsigned i = 0; i <= last_lane && i < LANE_COUNT; i++) {
		uint64_t *from = &c->lanes->at[i].resent_from;
		const struct dead_letter *l;
		while (c->leader.work && (l = dead_letters_next_resent(c->set->dead_letters, c->name, *from)) != NULL) {
			if (priority_of_subject(stream, l->subject) == i + 1 && !pending_find(c, l->seq)) return l;
			*from = l->seq + 1;
			consumer_spend(c, LETTER_WORK);
		}
	}
	return NULL;
}
