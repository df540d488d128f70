/* SPDX-License-Identifier: Apache-2.0 */
/* Acks, timers, keys, settings and elections all change pending messages, and the heaps and counters of the consumer have
 * to follow each change. So every change passes through this file. A new status needs a row in `pending_moves`, and a
 * case in both switches. */
#include "state/pending_status.h"

#include "state/events.h"
#include "state/state.h"

/* ---- what a status means ---- */

#define FROM(status) (1U << PENDING_##status)
constexpr unsigned FROM_UNTIMED = FROM(UNSCHEDULED) | FROM(HELD);
constexpr unsigned FROM_QUEUED = FROM(DUE) | FROM(BACKING_OFF) | FROM(KEY_BLOCKED);
constexpr unsigned FROM_DELIVERED = FROM(RUNNING) | FROM(EXHAUSTED);
constexpr unsigned FROM_ANY = (1U << PENDING_STATUS_COUNT) - 1;

/* The allowed moves: for each status, those from which it is entered. A message may also keep its status, and get
 * another time. */
static const unsigned pending_moves[] = {
	/* Leadership ends, or the status is derived again. This is the only way out of ENDING. */
	[PENDING_UNSCHEDULED] = FROM_ANY,
	/* Its key is read, which a new leader does after scheduling; or a resent dead letter passes it. */
	[PENDING_HELD] = FROM_ANY & ~(FROM(KEY_BLOCKED) | FROM(ENDING)),
	/* It was never delivered, or is released; its ack wait ends; or the limit of its key is removed. */
	[PENDING_DUE] = FROM_UNTIMED | FROM(RUNNING) | FROM(KEY_BLOCKED),
	/* A nak, which may be late; a snooze; a timeout in a group with retry delays; or max_deliver is raised. */
	[PENDING_BACKING_OFF] = FROM_UNTIMED | FROM_QUEUED | FROM_DELIVERED,
	/* Its time has come, in a group with a limit for each key. */
	[PENDING_KEY_BLOCKED] = FROM(DUE) | FROM(BACKING_OFF),
	/* A delivery; a late report of progress; or the lease that a new leader grants. */
	[PENDING_RUNNING] = FROM_UNTIMED | FROM_QUEUED | FROM(EXHAUSTED),
	/* A nak of the last attempt, or max_deliver is lowered. */
	[PENDING_EXHAUSTED] = FROM_UNTIMED | FROM_QUEUED | FROM(RUNNING),
	/* The last attempt is over, or a term arrives, at any time. */
	[PENDING_PARKED] = FROM_ANY & ~FROM(ENDING),
	/* The same with room for the dead letter; or an ack arrives, at any time. */
	[PENDING_ENDING] = FROM_ANY,
};
static_assert(COUNT_OF(pending_moves) == PENDING_STATUS_COUNT);
#undef FROM

/* Returns the heap of the messages with this status, or nullptr. */
static inline struct heap *pending_heap(const struct pending *p)
{
	struct consumer_leader *leader = &p->consumer->leader;
	switch (p->status) {
	case PENDING_DUE:
	case PENDING_BACKING_OFF: return &leader->due[p->priority];
	case PENDING_KEY_BLOCKED: return pending_key_heap(p);
	case PENDING_RUNNING:
	case PENDING_EXHAUSTED: return &leader->deadlines;
	case PENDING_PARKED: return &leader->parked;
	case PENDING_UNSCHEDULED:
	case PENDING_HELD:
	case PENDING_ENDING: return nullptr;
	case PENDING_STATUS_COUNT: break;
	}
	UNREACHABLE();
}

/* Returns the state that the records show, which is all that a follower has. */
static inline enum job_state pending_stored_state(const struct pending *p)
{
	if (p->phase == DELIVERY_REFUSED) return JOB_DEAD;
	if (p->phase == DELIVERY_FAILED) return JOB_RETRYING; /* also after a snooze, with any count */
	return p->count == 0 ? JOB_WAITING : JOB_RUNNING;
}

/* Returns the state that users see. */
static inline enum job_state pending_job_state(const struct pending *p)
{
	const enum job_state stored = pending_stored_state(p);
	switch (p->status) {
	case PENDING_UNSCHEDULED:
	case PENDING_HELD:
	case PENDING_RUNNING:
	case PENDING_EXHAUSTED: return stored;
	case PENDING_DUE:
	case PENDING_BACKING_OFF:
	case PENDING_KEY_BLOCKED: return stored == JOB_RUNNING ? JOB_RETRYING : stored; /* no record has a timeout */
	case PENDING_PARKED: return JOB_DEAD;
	case PENDING_ENDING: return p->failure || p->ending == ENDING_GIVEN_UP ? JOB_DEAD : JOB_GONE;
	case PENDING_STATUS_COUNT: break;
	}
	UNREACHABLE();
}

/* ---- counters ---- */

/* Runs after each change, so the numbers of all states are known without a walk. */
static void pending_recount(struct pending *p)
{
	struct pending_set *all = &p->consumer->pending;
	const enum job_state before = p->state;
	ASSERT(all->by_state[before] > 0);
	all->by_state[before]--;
	all->first_run_count -= p->is_first_run;

	p->state = pending_job_state(p);
	p->is_first_run = p->state == JOB_RUNNING && p->count == 1;
	all->by_state[p->state]++;
	all->first_run_count += p->is_first_run;

	if (before == JOB_RUNNING && p->state != JOB_RUNNING) pending_on_outcome(p);
	if (p->state >= JOB_DEAD) list_remove_if_linked(&p->link_by_silence);
	if (p->key) pending_on_recounted(p);
}

void pending_status_init(struct pending *p, uint32_t count)
{
	struct pending_set *all = &p->consumer->pending;
	p->status = PENDING_UNSCHEDULED;
	p->phase = DELIVERY_RUNNING;
	p->count = count;
	p->state = pending_stored_state(p);
	p->is_first_run = count == 1;

	all->by_state[p->state]++;
	all->first_run_count += p->is_first_run;
	all->redelivered_count += count > 1;
}

void pending_status_deinit(struct pending *p)
{
	struct pending_set *all = &p->consumer->pending;
	ASSERT(!heap_is_linked(&p->link_by_due));
	ASSERT(all->ending_count >= pending_is_ending(p) && all->redelivered_count >= (p->count > 1));
	all->by_state[p->state]--;
	all->first_run_count -= p->is_first_run;
	all->redelivered_count -= p->count > 1;
	all->ending_count -= pending_is_ending(p);
}

/* ---- changes ---- */

void pending_move(struct pending *p, enum pending_status to, uint64_t due_ns)
{
	struct pending_set *all = &p->consumer->pending;
	ASSERT(to == p->status || pending_moves[to] & (1U << p->status));
	if (heap_is_linked(&p->link_by_due)) heap_remove(pending_heap(p), &p->link_by_due);
	all->ending_count -= pending_is_ending(p);

	p->status = to;

	struct heap *heap = pending_heap(p);
	if (heap) heap_insert(heap, &p->link_by_due, due_ns);
	all->ending_count += pending_is_ending(p);
	pending_recount(p);
}

void pending_set_end(struct pending *p, enum pending_ending ending, enum dead_cause failure)
{
	p->ending = ending;
	p->failure = failure;
	pending_move(p, PENDING_ENDING, 0);
}

void pending_reopen(struct pending *p)
{
	ASSERT(pending_is_ending(p));
	p->ending = ENDING_ACKED;
	p->failure = DEAD_NONE;
	pending_move(p, PENDING_UNSCHEDULED, 0);
}

void pending_set_count(struct pending *p, uint32_t count)
{
	struct pending_set *all = &p->consumer->pending;
	all->redelivered_count -= p->count > 1;
	p->count = count;
	all->redelivered_count += p->count > 1;
	pending_recount(p);
}

void pending_set_phase(struct pending *p, enum pending_phase phase)
{
	if (phase == p->phase) return;
	p->phase = phase;
	pending_recount(p);
}

void pending_move_to_priority(struct pending *p, uint8_t priority)
{
	const uint64_t due_ns = p->link_by_due.key;
	const bool is_in_heap = heap_is_linked(&p->link_by_due);
	if (is_in_heap) heap_remove(pending_heap(p), &p->link_by_due);
	p->priority = priority;
	if (is_in_heap) heap_insert(pending_heap(p), &p->link_by_due, due_ns);
}
