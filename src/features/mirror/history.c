/* SPDX-License-Identifier: Apache-2.0 */
/* An origin that was put back, restored or created again has other messages under sequences that the feed has passed. Its
 * epochs show where the two histories part. Where they have none in common, the stored times of messages decide. */
#include "feed.h"

#include "thebes/setbacks.h"
#include "thebes/stream/clock.h"

/* ---- another history ---- */

static void feed_note_recreated(struct feed *f)
{
	f->origin.recreated_ns = io_wall_ns(feed_io(f));
	diag_count(f->task->stations->diag, COUNTER_source_origins_recreated);
}

/* A mirror stops, because its sequences are taken. A source continues with the messages that are newer than its last one,
 * which is right for a new stream, for one from a backup, and for one that has lost its end. */
void feed_note_other_history(struct feed *f)
{
	bool is_news = !f->is_mirror || !f->origin.recreated_ns;
	ASSERT(feed_queue_bytes(f) == 0);
	if (is_news) feed_note_recreated(f);
	if (f->is_mirror) {
		struct js_error e;
		(void)js_error_set(&e, JS_MIRROR_DIVERGED, "%llu", (unsigned long long)f->received.position);
		feed_fail(f, e.id, "%s", e.text);
	} else {
		feed_log(f, DIAG_WARN,
			"the origin was created again or has lost messages. Its messages up to sequence %llu were "
			"copied; copying continues with those that are newer",
			(unsigned long long)f->received.position);
		f->origin = (struct feed_origin) { .generation = f->origin.generation + 1,
			.recreated_ns = f->origin.recreated_ns,
			.has_caught_up = f->origin.has_caught_up };
		f->queue.stored.position = f->queue.stored.last_seq = 0;
		/* No message would be newer than one that is ahead of the clock: repeating some is the lesser harm. */
		if (time_is_ahead(f->queue.stored.last_ns, f->origin.recreated_ns)) f->queue.stored.last_ns = 0;
		f->received = f->queue.sent = f->queue.stored;
	}
	if (is_news) feed_queue_add(f, (struct feed_item) { .seq = f->received.position, .keeps_end = true }, NULL);
}

static bool feed_has_missed(const struct feed *f, uint64_t seq)
{
	const struct feed_place *at = &f->queue.stored;
	return at->gap_ns > f->origin.recreated_ns && at->gap_first <= seq && seq <= at->gap_last;
}

/* The generation stays, and so the durable consumer, which the origin has got back with its jobs. After a mistaken purge it
 * has also got back the messages of the last gap. */
static void feed_go_back(struct feed *f, uint64_t seq)
{
	struct feed_place *at = &f->queue.stored;
	ASSERT(!f->is_mirror && feed_queue_bytes(f) == 0 && seq < at->position);
	if (feed_has_missed(f, seq)) {
		at->missed -= u64_min(at->missed, seq + 1 - at->gap_first);
		seq = u64_min(seq, u64_max(at->gap_first, feed_start_seq(f)) - 1);
	}
	feed_note_recreated(f);
	f->origin.epochs = f->session.epochs;
	f->queue.falls_from = at->position;
	at->position = seq;
	if (at->last_seq > seq) {
		at->last_seq = 0;
		at->last_ns = 0;
	}
	f->received = f->queue.sent = *at;
	feed_queue_add(f, (struct feed_item) { .seq = seq, .keeps_end = true }, NULL);
}

/* ---- epochs ---- */

/* The start names a message of the history in which it was given. */
uint64_t feed_start_seq(const struct feed *f)
{
	return f->origin.generation == 1 && (f->is_mirror || !f->origin.recreated_ns) ? f->source->start_seq : 0;
}

bool feed_has_started(const struct feed *f)
{
	const struct feed_place *at = &f->received;
	return at->position && (at->last_seq || at->position >= feed_start_seq(f));
}

/* Without epochs of its own the feed knows only the time of its last message, which a filter may leave far behind. */
static struct epochs_match feed_match_epochs(const struct feed *f, const struct epochs *theirs)
{
	struct epochs own = f->origin.epochs;
	epochs_cut(&own, f->received.position);
	if (own.count == 0) own.last_seq = f->received.last_seq;
	own.last_ns = f->received.last_ns;
	if (theirs->count == 0) return (struct epochs_match) { 0 };
	struct epochs_match match = epochs_compare(&own, theirs);
	/* A mirror steps to its start before the origin has reached it, and a source only afterwards. */
	if (!feed_has_started(f) && (f->is_mirror || !(match.is_proven || match.has_diverged)))
		return (struct epochs_match) { f->received.position, .is_proven = true };
	if (match.is_proven && diag_fault(f->task->stations->diag, FAULT_bug_epochs_end_ignored))
		match = (struct epochs_match) { own.last_seq, .is_proven = true };
	return match;
}

void feed_adopt_epochs(struct feed *f)
{
	f->session.is_proven = f->session.epochs.count > 0;
	if (f->session.is_proven || f->origin.epochs.count) f->origin.epochs = f->session.epochs;
}

void feed_report_setback(const struct feed *f, uint64_t shared_seq, bool is_estimate)
{
	const struct station *s = task_station(f->task);
	if (!s || shared_seq >= f->received.position) return;
	setback_report(s,
		(struct setback) { .reader = SETBACK_SOURCE,
			.other = slice_of_str(f->source->name),
			.shared_seq = shared_seq,
			.last_seq = f->received.position,
			.skipped_count = epochs_count_skipped(&f->origin.epochs, shared_seq + 1, f->received.position),
			.is_estimate = is_estimate });
}

/* The same stream, put back to before its first message, has no epoch that could prove anything. */
static bool feed_origin_is_emptied(const struct feed *f, const struct source_answer *answer)
{
	return answer->is_unused && answer->identity == f->origin.identity && feed_has_started(f) &&
	       answer->epochs.last_seq < f->received.position;
}

/* An origin that is only shorter may get the same messages again: it is a mirror, or is put back to a later copy. */
bool feed_accept_epochs(struct feed *f, const struct source_answer *answer)
{
	f->session.epochs = answer->epochs;
	const struct epochs_match match = feed_match_epochs(f, &f->session.epochs);
	if (match.has_diverged) {
		if (match.is_proven || f->session.identity == f->origin.identity)
			feed_report_setback(f, match.shared_seq, !match.is_proven);
		if (match.is_proven && !f->is_mirror)
			feed_go_back(f, match.shared_seq);
		else
			feed_note_other_history(f);
		return false;
	}
	if (!match.is_proven && !feed_origin_is_emptied(f, answer)) return true;
	if (match.shared_seq < f->received.position) {
		feed_fail(f, JS_OK,
			"the origin has gone back, and ends before sequence %llu, which is copied already. Copying "
			"goes on with the origin's next message",
			(unsigned long long)f->received.position);
		return false;
	}
	feed_adopt_epochs(f);
	return true;
}

/* A list that ends before the previous one is from a former leader, or from an origin that was put back. */
bool feed_follow_epochs(struct feed *f, const struct epochs *theirs)
{
	const uint64_t known_seq = f->session.epochs.last_seq;
	f->session.epochs = *theirs;
	const struct epochs_match match = feed_match_epochs(f, &f->session.epochs);
	if (f->session.epochs.last_seq < known_seq || match.has_diverged ||
		(match.is_proven && match.shared_seq < f->received.position))
		return false;
	f->session.is_proven = false;
	if (match.is_proven) feed_adopt_epochs(f);
	return true;
}

/* ---- times ---- */

bool feed_has_passed_uncopied(const struct feed *f, const struct source_delivery *d)
{
	const struct feed_place *at = &f->received;
	if (d->seq > at->position) return false;
	if (at->last_seq && d->seq >= at->last_seq) return d->seq > at->last_seq || d->time_ns != at->last_ns;
	if (!at->last_seq && feed_has_missed(f, d->seq)) return true;
	if (f->session.is_proven || d->time_ns <= at->last_ns || time_is_ahead(d->time_ns, io_wall_ns(feed_io(f))))
		return false;
	/* The filter of a source that has copied nothing may have moved its position all the same. */
	return at->last_seq ||
	       (!f->is_mirror && f->is_filtered && f->session.has_acks && d->time_ns > f->origin.began_ns);
}

/* A consumer with acks starts behind its last ack, so its start does not show where the origin ends. Its heartbeat does. */
bool feed_origin_ends_early(const struct feed *f, uint64_t last_seq)
{
	const struct feed_session *s = &f->session;
	return s->has_acks && !s->is_proven && s->consumer_seq == 0 && s->pending == 0 &&
	       last_seq < f->received.last_seq;
}

bool feed_probe_step(struct feed *f, const struct source_delivery *d)
{
	struct feed_session *s = &f->session;
	if (s->is_probe) {
		f->probe = PROBE_DONE;
		if (d && feed_has_passed_uncopied(f, d)) feed_note_other_history(f);
		return true;
	}
	const bool is_last_gone = s->awaits_last && (!d || d->seq > f->received.position);
	s->awaits_last = false;
	if (is_last_gone) f->probe = PROBE_DUE;
	return is_last_gone;
}
