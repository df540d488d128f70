/* SPDX-License-Identifier: Apache-2.0 */
/* Enforces max_age, max_msgs and max_bytes. The leader knows the oldest messages, from the log or from its own
 * proposals. It proposes DROP records with their sequences and sizes, so that replicas need no lookup. No replica acts
 * on its own clock.
 *
 *   oldest: [msg][msg][msg]…   front = oldest message that no DROP names yet; filled from the log when it runs low */
#include "stream_internal.h"

enum { OLDEST_MAX = 4096, OLDEST_LOW = 128, OLDEST_READ_MSGS = 256, DROP_BYTES_MAX = 48 * 1024 };
enum { DROPS_IN_FLIGHT_MAX = 16 * 1024 }; /* a DROP is applied at once, and must not delay other work noticeably */
enum { REFUSED_PAUSE_MS = 100 };

static void age_fire(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, oldest.age_timer);
	s->oldest.is_paused = false;
	limits_enforce(s);
}

/* Other records end the pause, because new messages need the removals that make space for them. */
void limits_pause(struct stream *s)
{
	s->oldest.is_paused = s->oldest.has_more = true;
	io_timer_start(s->options.io, &s->oldest.age_timer, MILLIS(REFUSED_PAUSE_MS));
}

void limits_init(struct stream *s)
{
	s->oldest.age_timer.fire = age_fire;
	s->oldest.reaches_end = true;
}

static void oldest_clear(struct stream_oldest *h)
{
	for (uint32_t i = 0; i < h->count; i++) mem_free(h->msgs[(h->at + i) % h->cap]);
	h->at = h->count = 0;
}

void limits_deinit(struct stream *s)
{
	io_timer_stop(s->options.io, &s->oldest.age_timer);
	oldest_clear(&s->oldest);
	mem_free(s->oldest.msgs);
	s->oldest.msgs = NULL;
	s->oldest.cap = 0;
}

void limits_reset(struct stream *s)
{
	oldest_clear(&s->oldest);
	s->oldest.has_passed = false;
	s->oldest.next_seq_to_drop = s->machine.seqs.first_seq;
	s->oldest.reaches_end = s->machine.seqs.live == 0 && s->inflight.last_seq == s->machine.seqs.last_seq;
}

void limits_continue_at(struct stream *s, uint64_t seq)
{
	if (seq <= s->oldest.next_seq_to_drop) return;
	oldest_clear(&s->oldest);
	s->oldest.next_seq_to_drop = seq;
	s->oldest.reaches_end = false;
}

static struct oldest_msg *oldest_push(
	struct stream_oldest *h, uint64_t seq, uint64_t bytes, int64_t time_ns, struct slice subject)
{
	if (h->count == h->cap) {
		uint32_t cap = h->cap ? h->cap * 2 : 16;
		struct oldest_msg **grown = mem_alloc(cap * sizeof(struct oldest_msg *));
		for (uint32_t i = 0; i < h->count; i++) grown[i] = h->msgs[(h->at + i) % h->cap];
		mem_free(h->msgs);
		h->msgs = grown;
		h->cap = cap;
		h->at = 0;
	}
	struct oldest_msg *f = mem_alloc(sizeof *f + subject.n);
	*f = (struct oldest_msg) { .seq = seq, .bytes = bytes, .time_ns = time_ns, .n = (uint32_t)subject.n };
	memcpy(f->subject, subject.p, subject.n);
	h->msgs[(h->at + h->count++) % h->cap] = f;
	return f;
}

static struct oldest_msg *oldest_front(const struct stream_oldest *h) { return h->count ? h->msgs[h->at] : NULL; }

static struct oldest_msg *oldest_back(const struct stream_oldest *h)
{
	return h->count ? h->msgs[(h->at + h->count - 1) % h->cap] : NULL;
}

static void oldest_pop(struct stream_oldest *h)
{
	mem_free(h->msgs[h->at]);
	h->at = (h->at + 1) % h->cap;
	h->count--;
}

static bool limits_are_set(const struct stream_config *c)
{
	return c->max_age_ns || (c->discard == STREAM_DISCARD_OLD && (c->max_msgs > 0 || c->max_bytes > 0));
}

/* Returns true if the message leaves no marker when it expires. */
static bool is_marker(const struct stream *s, struct slice header)
{
	return s->machine.config.subject_delete_marker_ttl_ns && header_is_marker(header);
}

void limits_add_proposed(
	struct stream *s, uint64_t seq, uint64_t bytes, int64_t time_ns, const struct stream_publish *m)
{
	struct stream_oldest *h = &s->oldest;
	if (!limits_are_set(&s->machine.config)) {
		h->reaches_end = false;
		return;
	}
	if (h->reaches_end && h->count < OLDEST_MAX) {
		oldest_push(h, seq, bytes, time_ns, m->subject)->is_marker = is_marker(s, m->header);
	} else {
		h->reaches_end = false;
	}
}

/* ---- reading the oldest messages from the log ---- */

static void oldest_add_read(struct stream *s, const struct stream_read *r)
{
	for (uint32_t i = 0; i < r->count; i++) {
		const struct stream_msg *m = &r->msgs[i];
		struct oldest_msg *back = oldest_back(&s->oldest);
		if (m->seq < s->oldest.next_seq_to_drop || (back && m->seq <= back->seq)) continue;
		uint64_t bytes = stream_msg_bytes(&s->machine.config, m->subject.n, m->header.n, m->payload.n);
		oldest_push(&s->oldest, m->seq, bytes, m->time_ns, m->subject)->is_marker = is_marker(s, m->header);
		if (m->seq == s->machine.seqs.first_seq) s->machine.first_time_ns = m->time_ns;
	}
	struct oldest_msg *back = oldest_back(&s->oldest);
	s->oldest.reaches_end = (back ? back->seq : s->oldest.next_seq_to_drop - 1) == s->inflight.last_seq;
}

static void oldest_read_done(struct stream_read *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, oldest.read);
	s->oldest.reading = false;
	/* a reset during the read may have moved the start of the ring */
	struct oldest_msg *back = oldest_back(&s->oldest);
	bool fits = back ? back->seq + 1 == r->from : r->from <= s->oldest.next_seq_to_drop;
	if (r->result == OK && s->leading && fits) oldest_add_read(s, r);
	enum err result = r->result;
	stream_read_release(r);
	if (result == OK) limits_enforce(s);
	if (s->leading && s->applied) s->applied(s->applied_arg); /* requests that wait for the read can continue */
}

static enum err oldest_read_start(struct stream *s, uint64_t from)
{
	struct stream_oldest *h = &s->oldest;
	h->read = (struct stream_read) {
		.done = oldest_read_done, .from = from, .max_msgs = OLDEST_READ_MSGS, .max_bytes = 256 * KIB
	};
	enum err e = stream_read_now(s, &h->read);
	if (e == OK) {
		oldest_add_read(s, &h->read);
		stream_read_release(&h->read);
	} else if (e == ERR_AGAIN) {
		h->reading = true;
		stream_read_start(s, &h->read);
	}
	return e;
}

/* Reads more before the ring is empty, so that enforcing a limit does not wait for the disk. */
static void read_ahead(struct stream *s)
{
	struct stream_oldest *h = &s->oldest;
	struct oldest_msg *back = oldest_back(h);
	if (!back || h->reaches_end || h->reading || h->count >= OLDEST_LOW) return;
	if (back->seq < s->machine.seqs.last_seq) (void)oldest_read_start(s, back->seq + 1);
}

/* Returns true if the oldest message is known. */
static bool oldest_fill(struct stream *s)
{
	struct stream_oldest *h = &s->oldest;
	if (h->count) return true;
	if (h->reading || s->machine.seqs.live == 0) return false;
	if (h->next_seq_to_drop < s->machine.seqs.first_seq) h->next_seq_to_drop = s->machine.seqs.first_seq;
	if (h->next_seq_to_drop > s->machine.seqs.last_seq)
		return false; /* the rest is in flight, and readable once it is applied */
	return oldest_read_start(s, h->next_seq_to_drop) == OK && h->count > 0;
}

/* ---- enforcing ---- */

/* While messages have to be removed because their subject has too many (subject_limits.c), the stream may exceed its
 * own limits by this much. Otherwise the oldest messages of other subjects would be removed in their place. */
enum { SUBJECTS_MSGS = 16 * 1024, SUBJECTS_BYTES = 128 * 1024 * 1024 };

static bool is_over_limits(const struct stream *s)
{
	const struct stream_config *c = &s->machine.config;
	if (c->discard != STREAM_DISCARD_OLD) return false;
	uint64_t msgs = stream_inflight_msgs(s), bytes = stream_inflight_bytes(s);
	if (!subject_limit_holds(s)) {
		msgs -= u64_min(msgs, SUBJECTS_MSGS);
		bytes -= u64_min(bytes, SUBJECTS_BYTES);
	}
	return (c->max_msgs > 0 && msgs > (uint64_t)c->max_msgs) ||
	       (c->max_bytes > 0 && !diag_fault(s->options.diag, FAULT_bug_bytes_unlimited) &&
		       bytes > (uint64_t)c->max_bytes);
}

/* Returns how long the message may stay. Cannot overflow, even with the longest max_age. */
static int64_t time_left(const struct stream *s, const struct oldest_msg *f, int64_t now)
{
	int64_t age = now > f->time_ns ? now - f->time_ns : 0, least = clock_least_age_ns(s, &s->clock.oldest, f->seq);
	return s->machine.config.max_age_ns - (age > least ? age : least);
}

static bool is_expired(struct stream *s, const struct oldest_msg *f, int64_t now)
{
	if (!s->machine.config.max_age_ns) return false;
	if (time_is_ahead(f->time_ns, now) && f->seq <= s->machine.seqs.last_seq)
		(void)age_search_covers(s, &s->clock.oldest, f->seq); /* the limits are enforced again after it */
	return time_left(s, f, now) <= 0;
}

static void arm_age(struct stream *s, const struct oldest_msg *f, int64_t now)
{
	if (!s->machine.config.max_age_ns || !f) return;
	int64_t left = time_left(s, f, now);
	if (left < (int64_t)NS_PER_MS) left = (int64_t)NS_PER_MS;
	io_timer_start(s->options.io, &s->oldest.age_timer, (uint64_t)left);
}

/* Returns false if something else has removed the message: it needs no DROP. */
static bool is_still_there(const struct stream *s, const struct oldest_msg *f)
{
	return f->seq > s->machine.seqs.last_seq || seq_index_is_live(&s->machine.seqs, f->seq);
}

enum aged {
	AGED_DROP,   /* the message is removed */
	AGED_PASSED, /* it stays, or expire.c removes it */
	AGED_WAIT,   /* what happens to it is not known yet */
};

/* Decides about a message that is older than max_age, on a stream with message TTLs. */
static enum aged age_out(struct stream *s, const struct oldest_msg *f)
{
	if (!s->machine.config.allow_msg_ttl) return AGED_DROP;
	if (f->seq > s->machine.seqs.last_seq) return AGED_WAIT; /* until it is applied */
	if (expiries_has_exempt(&s->machine.expiries, f->seq)) {
		s->oldest.has_passed = true;
		return AGED_PASSED;
	}
	if (s->machine.config.subject_delete_marker_ttl_ns == 0) return AGED_DROP;
	const struct subject_entry *e = subjects_find(&s->machine.subjects, slice_of(f->subject, f->n));
	if (!e) return AGED_DROP;
	struct expiry x = { .seq = f->seq,
		.subject = subjects_id(&s->machine.subjects, e),
		.bytes = (uint32_t)f->bytes & INT32_MAX,
		.is_marker = f->is_marker };
	return expire_add(s, &x) ? AGED_PASSED : AGED_WAIT;
}

uint8_t limits_drop_flags(const struct stream *s)
{
	if (dead_letters_expiry_flag(s)) return dead_letters_expiry_flag(s);
	return MACHINE_DROP_MISSES;
}

static bool has_many_drops_in_flight(const struct stream *s, uint64_t more_dead_letters)
{
	return s->inflight.drops >= DROPS_IN_FLIGHT_MAX ||
	       s->inflight.dead_letters + more_dead_letters >= DEAD_EXPIRING_MAX;
}

void limits_enforce(struct stream *s)
{
	if (!s->leading || !limits_are_set(&s->machine.config) || (s->oldest.is_paused && !s->open)) return;
	s->oldest.is_paused = false;
	int64_t now = io_wall_ns(s->options.io);
	struct buf drop = { 0 };
	uint64_t msgs = 0, bytes = 0, dead_letters = 0;
	tiered_drop_blocks(s, now);
	bool full = has_many_drops_in_flight(s, 0), waits = false;
	if (s->oldest.has_passed && is_over_limits(s)) limits_reset(s); /* the other limits remove these, too */
	drop_begin(&drop, 0);
	while (!full && oldest_fill(s)) {
		struct oldest_msg *f = oldest_front(&s->oldest);
		if (is_still_there(s, f)) {
			bool is_over = is_over_limits(s);
			if (!is_over && !is_expired(s, f, now)) break;
			waits = !is_over && dead_letters_postpone_expiry(s, f->seq, slice_of(f->subject, f->n));
			if (waits) break;
			enum aged aged = is_over ? AGED_DROP : age_out(s, f);
			waits = aged == AGED_WAIT;
			if (waits) break;
			if (aged == AGED_DROP) {
				drop_add(&drop, f->seq, f->bytes, slice_of(f->subject, f->n));
				msgs++;
				bytes += f->bytes;
				dead_letters += dead_letters_expiring_count(s, f->seq, slice_of(f->subject, f->n));
				/* counted here so that the loop ends in time; the proposal counts them again */
				s->inflight.drops++;
				s->inflight.drop_bytes += f->bytes;
			}
		}
		s->oldest.next_seq_to_drop = f->seq + 1;
		oldest_pop(&s->oldest);
		full = drop.n > DROP_BYTES_MAX || has_many_drops_in_flight(s, dead_letters);
	}
	s->inflight.drops -= msgs;
	s->inflight.drop_bytes -= bytes;
	bool holds = msgs == 0 || stream_reserve_for_drop(s, drop.n);
	if (!holds || (msgs && stream_propose_drop(s, buf_slice(&drop), limits_drop_flags(s), msgs, bytes, NULL) != OK))
		limits_reset(s);
	else if (msgs)
		inflight_add_dead_letters(s, dead_letters);
	buf_deinit(&drop);
	expire_propose(s);
	if (s->oldest.is_paused) return;
	if (s->leading) arm_age(s, full || waits ? NULL : oldest_front(&s->oldest), now);
	s->oldest.has_more = full;
	if (full && s->leading)
		io_timer_start(s->options.io, &s->oldest.age_timer,
			has_many_drops_in_flight(s, 0) || stream_is_behind(s) ? NS_PER_MS : 0);
	if (s->leading && !full) read_ahead(s);
}

bool limits_wait_for_read(const struct stream *s)
{
	return s->leading && s->oldest.reading && s->oldest.count == 0 && !tiered_oldest_is_released(s) &&
	       is_over_limits(s);
}

bool limits_are_being_enforced(const struct stream *s)
{
	return limits_wait_for_read(s) || (s->leading && s->oldest.has_more && is_over_limits(s));
}

bool limits_are_exceeded(const struct stream *s) { return s->leading && is_over_limits(s); }

int64_t limits_first_time_ns(const struct stream *s)
{
	const struct oldest_msg *f = oldest_front(&s->oldest);
	return f && f->seq == s->machine.seqs.first_seq ? f->time_ns : tiered_first_time_ns(s);
}
