/* SPDX-License-Identifier: Apache-2.0 */
/* A copy may be promoted at any moment, so it should always have a state that its origin once had. This file decides
 * when an update is stored: by rule, only when it leads to such a state. The exceptions let the copying go on where
 * it otherwise could not, and the position records them. */
#include "copier.h"

/* After one pass the copy's sets are known to include the origin's, so equal counts show equal sets. Returns true if all are. */
static bool copier_note_sets(struct copier *c, struct stream *s)
{
	bool are_equal = true, have_ended = true;
	for (enum copy_set set = 0; set < SET_COUNT; set++) {
		struct copier_search *search = &c->searches[set];
		search->word = search->next_word;
		search->has_ended |= search->word == 0;
		search->differs = !update_has_set(c->update, s, set);
		are_equal &= !search->differs;
		have_ended &= search->has_ended;
	}
	return are_equal && have_ended;
}

/* Returns the time at which the origin has made the last chunk, or an earlier one: the link may be slow. */
static int64_t copier_chunk_time_ns(const struct copier *c)
{
	int64_t latest_ns = c->asked_wall_ns + (int64_t)u64_min(c->cursor.waited_ns, SECONDS(3600));
	int64_t now_ns = io_wall_ns(c->task->stations->io);
	return now_ns < latest_ns ? now_ns : latest_ns;
}

/* Returns true if the update is stored with its removals, although it is no state of the origin. */
static bool copier_gives_up_waiting(const struct copier *c)
{
	const struct update *u = c->update;
	struct diag *diag = c->task->stations->diag;
	bool is_large_first_copy =
		c->position.current_ns == 0 && (!c->position.is_whole || u->bytes > REGION_UPDATE_BYTES_LARGE);
	return is_large_first_copy || diag_fault(diag, FAULT_bug_region_floor_unbounded);
}

enum copier_choice copier_plan(struct copier *c, struct stream *s, struct update_plan *plan)
{
	const struct update *u = c->update;
	const struct chunk_head *h = &u->head;
	struct copy_position *p = &plan->position;
	bool is_at_end = h->through >= h->end_seq, has_state = (h->flags & CHUNK_HAS_LETTERS) != 0;
	ASSERT(c->phase == COPIER_ASKING && u->after <= h->after);
	*plan = (struct update_plan) { .position = c->position };
	p->through = h->through;
	p->order = h->order;
	p->origin_last = h->end_seq;
	plan->has_consumers = is_at_end || u->state.n;
	if (stream_config(s)->frozen_saves) {
		c->reaches_origin = is_at_end;
		return COPIER_STORES;
	}
	c->reaches_origin = has_state && copier_note_sets(c, s) && is_at_end;
	plan->is_divisible = c->position.is_whole && update_is_divisible(u, s);
	if (c->reaches_origin) {
		plan->has_state = p->is_whole = true;
		p->current_ns = copier_chunk_time_ns(c);
		return COPIER_STORES;
	}
	if (has_state && copier_gives_up_waiting(c)) {
		plan->has_state = true;
		p->is_whole = false;
		if (h->through >= h->history.last) p->current_ns = copier_chunk_time_ns(c);
		return COPIER_STORES;
	}
	if (h->through > u->after &&
		(plan->is_divisible || diag_fault(c->task->stations->diag, FAULT_bug_region_stores_each_chunk))) {
		if (p->current_ns && u->last_time_ns > p->current_ns && u->last_time_ns < c->asked_wall_ns)
			p->current_ns = u->last_time_ns;
		return COPIER_STORES;
	}
	if (u->bytes > REGION_UPDATE_BYTES_LARGE && update_excess(u) >= REGION_UPDATE_EXCESS_MAX)
		return COPIER_DISCARDS;
	if (!spool_fills_disk(u->spool)) return COPIER_COLLECTS;
	p->is_whole = false; /* and nothing is removed yet */
	return update_excess(u) > 1 ? COPIER_DISCARDS : COPIER_STORES;
}
