/* SPDX-License-Identifier: Apache-2.0 */
/* A timer for each waiting amount would cost more than the messages do. So tokens are handed out in rounds. */
#include "thebes/token_bucket.h"

static void token_bucket_add(struct token_bucket *b, double tokens)
{
	b->level = b->level + tokens < (double)b->rate ? b->level + tokens : (double)b->rate;
}

static void token_bucket_fill(struct token_bucket *b)
{
	const uint64_t now_ns = io_now_ns(b->io);
	token_bucket_add(b, (double)(now_ns - b->filled_ns) * (double)b->rate / (double)NS_PER_S);
	b->filled_ns = now_ns;
}

static void token_bucket_grant(struct token_bucket *b, struct token_share *s, uint64_t tokens)
{
	ASSERT((double)tokens <= b->level);
	b->level -= (double)tokens;
	s->credit += tokens;
}

/* ---- shares ---- */

/* The only function that changes the state. The share goes to the end of its list. */
static void token_share_enter(struct token_share *s, struct token_bucket *b, enum token_share_state to)
{
	ASSERT(s->state == TOKEN_SHARE_IDLE || s->bucket == b);
	if (s->state == TOKEN_SHARE_WAITING) b->waiting_count--;
	if (s->state == TOKEN_SHARE_ACTIVE) b->active_count--;
	list_remove_if_linked(&s->link);

	s->state = to;
	s->bucket = to == TOKEN_SHARE_IDLE ? NULL : b;
	if (to == TOKEN_SHARE_WAITING) b->waiting_count++;
	if (to == TOKEN_SHARE_ACTIVE) b->active_count++;
	if (s->bucket) list_push_back(to == TOKEN_SHARE_WAITING ? &b->waiting : &b->active, &s->link);
}

void token_share_leave(struct token_share *s)
{
	if (s->bucket) token_share_enter(s, s->bucket, TOKEN_SHARE_IDLE);
	s->credit = s->due = s->spent = 0;
}

static void token_share_spend(struct token_share *s, uint64_t amount)
{
	ASSERT(s->credit >= amount);
	s->credit -= amount;
	s->spent = amount + (s->state == TOKEN_SHARE_ACTIVE ? s->spent : 0);
}

uint64_t token_share_wait_ns(const struct token_share *s)
{
	const double hour_ns = (double)SECONDS(3600);
	if (s->state != TOKEN_SHARE_WAITING) return 0;
	const double tokens = (double)token_share_debt(s) * (double)s->bucket->waiting_count;
	const double ns = tokens * (double)NS_PER_S / (double)s->bucket->rate;
	return u64_max(TOKEN_ROUND_NS, (uint64_t)(ns < 24 * hour_ns ? ns : 24 * hour_ns));
}

/* ---- rounds ---- */

/* Unused credit goes back, so that idle senders cannot save up a burst. */
static void round_reclaim(struct token_bucket *b)
{
	LIST_EACH_SAFE (at, &b->active) {
		struct token_share *s = CONTAINER_OF(at, struct token_share, link);
		token_bucket_add(b, (double)s->credit);
		s->credit = 0;
		if (s->spent == 0) token_share_leave(s);
	}
}

/* Twice the last use lets a sender speed up, and leaves the rest of its part to those that wait. */
static void round_serve_active(struct token_bucket *b)
{
	if (b->active_count == 0) return;
	const uint64_t part = (uint64_t)b->level / (b->active_count + b->waiting_count);
	LIST_EACH (at, &b->active) {
		struct token_share *s = CONTAINER_OF(at, struct token_share, link);
		token_bucket_grant(b, s, u64_min(part, 2 * s->spent));
		s->spent = 0;
	}
}

/* With fewer tokens than senders, the next round continues with the first one that got none. */
static void round_serve_waiting(struct token_bucket *b)
{
	if (b->waiting_count == 0) return;
	const uint64_t part = u64_max(1, (uint64_t)b->level / b->waiting_count);
	for (size_t left = b->waiting_count; left > 0 && b->level >= (double)part; left--) {
		struct token_share *s = CONTAINER_OF(b->waiting.next, struct token_share, link);
		token_bucket_grant(b, s, part);
		const bool is_paid = s->credit >= s->due;
		if (is_paid) token_share_spend(s, s->due);
		token_share_enter(s, b, is_paid ? TOKEN_SHARE_ACTIVE : TOKEN_SHARE_WAITING);
		if (is_paid && s->on_paid) s->on_paid(s->owner);
	}
}

static void round_schedule(struct token_bucket *b)
{
	const double missing = b->level < 1 ? 1 - b->level : 0;
	const uint64_t next_token_ns = (uint64_t)(missing * (double)NS_PER_S / (double)b->rate) + 1;
	io_timer_start(b->io, &b->round, u64_max(TOKEN_ROUND_NS, next_token_ns));
}

static void round_run(struct io_timer *t)
{
	struct token_bucket *b = CONTAINER_OF(t, struct token_bucket, round);
	token_bucket_fill(b);
	round_reclaim(b);
	round_serve_active(b);
	round_serve_waiting(b);
	if (b->waiting_count || b->active_count) round_schedule(b);
}

/* ---- the bucket ---- */

void token_bucket_init(struct token_bucket *b, struct io *io)
{
	*b = (struct token_bucket) { .io = io, .round.fire = round_run };
	list_init(&b->waiting);
	list_init(&b->active);
}

static void token_bucket_switch_off(struct token_bucket *b)
{
	io_timer_stop(b->io, &b->round);
	while (b->active_count) token_share_leave(CONTAINER_OF(b->active.next, struct token_share, link));
	while (b->waiting_count) {
		struct token_share *s = CONTAINER_OF(b->waiting.next, struct token_share, link);
		token_share_leave(s);
		if (s->on_paid) s->on_paid(s->owner);
	}
}

void token_bucket_set_rate(struct token_bucket *b, uint64_t rate)
{
	if (rate == b->rate) return;
	token_bucket_fill(b);
	if (b->rate == 0 || b->level > (double)rate) b->level = (double)rate;
	b->rate = rate;

	if (rate == 0)
		token_bucket_switch_off(b);
	else if (io_timer_is_armed(&b->round))
		round_schedule(b);
}

bool token_bucket_take(struct token_bucket *b, struct token_share *s, uint64_t amount)
{
	ASSERT(b->rate > 0);
	if (s->bucket && s->bucket != b) token_share_leave(s);
	if (s->state == TOKEN_SHARE_WAITING) {
		s->due += amount;
		return false;
	}

	/* While others wait, new tokens are theirs. */
	if (s->credit < amount && b->waiting_count == 0) {
		token_bucket_fill(b);
		token_bucket_grant(b, s, u64_min(amount - s->credit, (uint64_t)b->level));
	}
	if (s->credit >= amount) {
		token_share_spend(s, amount);
		return true;
	}

	s->due = amount;
	token_share_enter(s, b, TOKEN_SHARE_WAITING);
	if (!io_timer_is_armed(&b->round)) round_schedule(b);
	return false;
}
