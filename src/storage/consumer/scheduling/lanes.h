/* SPDX-License-Identifier: Apache-2.0 */
/* lanes — the leader's search for new messages, in a consumer that may take them out of their order. Each priority has a
 * lane, which reads one subject. The last lane reads with the consumer's own filters, and so finds every message that the
 * others have left. A consumer with keys but without priorities has only that lane.
 *
 *   unread ─┬─ sent, skipped or held ───────────────────> taken
 *           └─ its key is busy ──> deferred ── sent ────> taken
 *
 * Nothing here is replicated. For every other replica, a deferred message is unread. */
#ifndef THEBES_CONSUMER_LANES_H
#define THEBES_CONSUMER_LANES_H

#include "state/state.h"

struct lane {
	struct buf subject;   /* empty for the last lane */
	struct slice filter;  /* into `subject` */
	uint64_t passed_sseq; /* its messages up to here are taken or deferred */
	uint64_t end_sseq;    /* it has none above */
	uint64_t resent_from; /* its resent dead letters below this sequence are pending */
	/* The search and the deferred messages take turns. */
	bool deferred_have_turn;
	uint64_t passed_count, passed_bytes; /* deferred since the search last took a message; in this turn of it */
};

struct lanes {
	struct lane at[LANE_COUNT];
	unsigned first;           /* 0 with priorities, else LANE_LAST */
	struct seq_set unapplied; /* taken ahead of sent_sseq, and not yet in applied.ahead */
	struct seq_set deferred;  /* each is also in the backlog of its key */
	uint64_t highest_sseq;    /* that was taken */
	bool retry_has_turn;      /* a more urgent message has overtaken a due one */
};

static inline bool consumer_has_priorities(const struct consumer *c) { return c->lanes && c->lanes->first == 0; }
static inline uint64_t consumer_deferred_count(const struct consumer *c)
{
	return c->lanes ? c->lanes->deferred.count : 0;
}

/* Like consumer_has_applied, but with what the leader has not logged yet. */
static inline bool consumer_has_taken(const struct consumer *c, uint64_t seq)
{
	return seq <= c->leader.sent_sseq || ahead_has(&c->applied.ahead, seq) ||
	       (c->lanes && seq_set_has(&c->lanes->unapplied, seq));
}

static inline bool pending_lacks_priority(const struct pending *p)
{
	return consumer_has_priorities(p->consumer) && !p->priority;
}

uint64_t consumer_highest_taken(const struct consumer *c);
uint64_t consumer_taken_count_after(const struct consumer *c, uint64_t seq); /* seq is at least sent_sseq */

void lanes_configure(
	struct consumer *c);            /* creates them, or follows the station's setting; call it before a delivery */
void lanes_restart(struct consumer *c); /* makes the deferred messages unread */
void lanes_free(struct consumer *c);

/* The following need c->lanes. */
void lanes_take(struct consumer *c, uint64_t seq);
void lanes_defer(struct consumer *c, const struct stream_msg *m);
bool lanes_advance_position(struct consumer *c);        /* returns false if the work of the turn did not suffice */
struct ahead lanes_positions(const struct consumer *c); /* for a record; its set is empty */
void lanes_on_stored(struct consumer *c, const struct stream_msg *m); /* it has only its subject and header */
void lanes_on_removed(struct consumer *c, uint64_t seq);
void lanes_on_purged(struct consumer *c, uint64_t first_seq);

unsigned lanes_first_busy(const struct consumer *c); /* that may have a message to deliver; LANE_COUNT: none */
bool lane_can_search(const struct consumer *c, unsigned lane);
bool lane_prefers_deferred(const struct consumer *c, unsigned lane);
/* Returns the sequence from which to read. 0: the lane has no further message, or the turn no further work. */
uint64_t lane_seek(struct consumer *c, unsigned lane);
const struct dead_letter *lanes_next_resent(struct consumer *c, unsigned last_lane); /* the most urgent one; NULL */

#endif
