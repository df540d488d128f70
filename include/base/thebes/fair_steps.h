/* SPDX-License-Identifier: Apache-2.0 */
/* fair_steps — long work on the loop, such as scans and purges, runs in steps. All steps share one slice of each turn, and
 * the account that has had the least time is next. So an account with fifty scans gets the time of one, and delays the
 * others no more. Part of the module io.
 *
 *   turn:  events (work at once, by step_share_allowance) ─> slice (queued steps) ─> deliveries, journal, output
 *
 * Work is an estimate in nanoseconds. A step is charged its estimate or its measured time, whichever is more; in the
 * simulator only the estimate counts. */
#ifndef THEBES_FAIR_STEPS_H
#define THEBES_FAIR_STEPS_H

#include "thebes/io.h"

enum {
	FAIR_STEP_WORK = 1000 * 1000,
	FAIR_DEBT_MAX = 2 * 1000 * 1000,
	/* The slice is half as long as the events before it, within these bounds, so it keeps up on a busy node. */
	FAIR_SLICE_MS_MIN = 1,
	FAIR_SLICE_MS_MAX = 4,
};

/* Of a node. All private. */
struct fair_steps {
	struct io *io;      /* borrowed */
	struct heap shares; /* of step_share.link_by_served */
	struct io_task task;
	struct io_timer next_turn; /* armed: the slice of this turn is used up */
	uint64_t served_ns;        /* that of the share which ran last */
	uint64_t turn_start_ns, slice_ns, used_ns, at_once_work, step_work;
	bool is_in_step;
};
/* Of an account. All private. */
struct step_share {
	struct fair_steps *all; /* borrowed */
	struct heap_node link_by_served;
	struct list ready, blocked; /* of fair_step.link, oldest first; blocked: by the debt */
	uint64_t served_ns, debt;
};
/* The caller's memory, zeroed before first use. */
struct fair_step {
	struct list link;
	void (*run)(struct fair_step *step); /* not queued when called; may queue or free the step */
	bool adds_debt;                      /* it waits while its share owes FAIR_DEBT_MAX */
};

void fair_steps_init(struct fair_steps *all, struct io *io);
void fair_steps_deinit(struct fair_steps *all); /* before its shares are freed; no step runs afterwards */
void step_share_init(struct step_share *share, struct fair_steps *all);
void step_share_deinit(struct step_share *share); /* for one without steps that ends before `all`; not in a step */

/* Runs the step once: at the end of this turn if the slice has room, else in a later one. Does nothing if it is queued. */
void fair_step_queue(struct step_share *share, struct fair_step *step);
static inline bool fair_step_is_queued(const struct fair_step *step) { return list_is_linked(&step->link); }
static inline void fair_step_cancel(struct fair_step *step) { list_remove_if_linked(&step->link); }

/* Returns the work that may be done now: in a step its rest, otherwise what this turn has left for work at once. It is
 * always enough for a lookup. The caller reports what it has used with step_share_spend, and queues a step for the rest. */
uint64_t step_share_allowance(struct step_share *share);
void step_share_spend(struct step_share *share, uint64_t work);

/* Debt is work that has been caused and will run outside the slice, such as applying a proposed removal. */
void step_share_owe(struct step_share *share, uint64_t work);
void step_share_repay(struct step_share *share, uint64_t work);
static inline bool step_share_owes_too_much(const struct step_share *share) { return share->debt >= FAIR_DEBT_MAX; }

#endif
