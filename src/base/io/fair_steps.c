/* SPDX-License-Identifier: Apache-2.0 */
/* Start-time fair queuing: each share sums the time of its steps, and the lowest sum is next. A share that was idle begins at
 * the sum of the share that ran last, so it is next, but has saved nothing up. */
#include "thebes/fair_steps.h"

enum { STEP_WORK_MIN = 1000 };
/* Outside steps: of all callers in a turn, and of one. */
enum { AT_ONCE_TURN_WORK = 1000 * 1000, AT_ONCE_WORK = 250 * 1000, ALLOWANCE_MIN = 20 * 1000 };

static void fair_steps_begin_turn(struct fair_steps *all)
{
	all->turn_start_ns = io_turn_start_ns(all->io);
	all->slice_ns = all->used_ns = all->at_once_work = 0;
}

static void fair_steps_notice_turn(struct fair_steps *all)
{
	if (all->turn_start_ns != io_turn_start_ns(all->io)) fair_steps_begin_turn(all);
}

static void step_share_wake(struct step_share *share)
{
	struct fair_steps *all = share->all;
	if (!heap_is_linked(&share->link_by_served)) {
		share->served_ns = u64_max(share->served_ns, all->served_ns);
		heap_insert(&all->shares, &share->link_by_served, share->served_ns);
	}
	if (!all->is_in_step && !io_timer_is_armed(&all->next_turn)) io_defer(all->io, &all->task);
}

/* Returns NULL if no step of the share can run. */
static struct fair_step *step_share_take(struct step_share *share)
{
	for (struct list *first; (first = list_pop_front(&share->ready)) != NULL;) {
		struct fair_step *step = CONTAINER_OF(first, struct fair_step, link);
		if (!step->adds_debt || !step_share_owes_too_much(share)) return step;
		list_push_back(&share->blocked, first);
	}
	return NULL;
}

/* Runs the next step of the share, and moves *now_ns behind it. */
static void step_share_serve(struct step_share *share, uint64_t *now_ns)
{
	struct fair_steps *all = share->all;
	struct fair_step *step = step_share_take(share);
	if (step) {
		const uint64_t began_ns = *now_ns;
		all->served_ns = share->served_ns;
		all->step_work = STEP_WORK_MIN;
		all->is_in_step = true;
		step->run(step);
		all->is_in_step = false;
		*now_ns = io_now_precise_ns(all->io);
		const uint64_t cost_ns = u64_max(*now_ns - began_ns, all->step_work);
		all->used_ns += cost_ns;
		/* If the process was not running for a while, the account must not wait that long for its next step. */
		share->served_ns += u64_min(cost_ns, MILLIS(FAIR_SLICE_MS_MAX));
	}
	heap_remove(&all->shares, &share->link_by_served);
	if (!list_is_empty(&share->ready)) heap_insert(&all->shares, &share->link_by_served, share->served_ns);
}

static void fair_steps_run(struct io_task *t)
{
	struct fair_steps *all = CONTAINER_OF(t, struct fair_steps, task);
	uint64_t now_ns = io_now_precise_ns(all->io);
	fair_steps_notice_turn(all);
	if (all->slice_ns == 0) {
		const uint64_t events_ns = now_ns - u64_min(now_ns, all->turn_start_ns);
		all->slice_ns = u64_min(u64_max(events_ns / 2, MILLIS(FAIR_SLICE_MS_MIN)), MILLIS(FAIR_SLICE_MS_MAX));
	}
	for (struct heap_node *next; (next = heap_min(&all->shares)) != NULL;) {
		if (all->used_ns >= all->slice_ns) {
			io_timer_start(all->io, &all->next_turn, 0);
			return;
		}
		step_share_serve(CONTAINER_OF(next, struct step_share, link_by_served), &now_ns);
	}
}

/* The simulator's clock may stand still from one turn to the next. */
static void fair_steps_on_next_turn(struct io_timer *t)
{
	struct fair_steps *all = CONTAINER_OF(t, struct fair_steps, next_turn);
	fair_steps_notice_turn(all);
	if (all->used_ns) fair_steps_begin_turn(all);
	io_defer(all->io, &all->task);
}

void fair_steps_init(struct fair_steps *all, struct io *io)
{
	*all = (struct fair_steps) { .io = io, .task.run = fair_steps_run, .next_turn.fire = fair_steps_on_next_turn };
}

void fair_steps_deinit(struct fair_steps *all)
{
	if (io_timer_is_armed(&all->next_turn)) io_timer_stop(all->io, &all->next_turn);
	list_remove_if_linked(&all->task.link);
}

void step_share_init(struct step_share *share, struct fair_steps *all)
{
	*share = (struct step_share) { .all = all };
	list_init(&share->ready);
	list_init(&share->blocked);
}

void step_share_deinit(struct step_share *share)
{
	ASSERT(list_is_empty(&share->ready) && list_is_empty(&share->blocked));
	if (heap_is_linked(&share->link_by_served)) heap_remove(&share->all->shares, &share->link_by_served);
}

void fair_step_queue(struct step_share *share, struct fair_step *step)
{
	ASSERT(step->run);
	if (fair_step_is_queued(step)) return;
	list_push_back(&share->ready, &step->link);
	step_share_wake(share);
}

uint64_t step_share_allowance(struct step_share *share)
{
	struct fair_steps *all = share->all;
	if (all->is_in_step) return u64_max(FAIR_STEP_WORK - u64_min(all->step_work, FAIR_STEP_WORK), ALLOWANCE_MIN);
	fair_steps_notice_turn(all);
	const uint64_t left = AT_ONCE_TURN_WORK - u64_min(all->at_once_work, AT_ONCE_TURN_WORK);
	return u64_max(u64_min(left, AT_ONCE_WORK), ALLOWANCE_MIN);
}

void step_share_spend(struct step_share *share, uint64_t work)
{
	struct fair_steps *all = share->all;
	*(all->is_in_step ? &all->step_work : &all->at_once_work) += work;
}

void step_share_owe(struct step_share *share, uint64_t work) { share->debt += work; }

void step_share_repay(struct step_share *share, uint64_t work)
{
	ASSERT(work <= share->debt);
	share->debt -= work;
	if (step_share_owes_too_much(share) || list_is_empty(&share->blocked)) return;
	list_splice_back(&share->blocked, &share->ready); /* the blocked steps are older */
	list_splice_back(&share->ready, &share->blocked);
	step_share_wake(share);
}
