/* SPDX-License-Identifier: Apache-2.0 */
/* clock — what a leader knows about the age of messages whose stored time is ahead of its clock
 * (docs/internals/clocks.md). All of it is in memory and on the monotonic clock, so that a clock which is behind for a
 * moment makes nothing expire early. */
#ifndef THEBES_STREAM_LEADER_CLOCK_H
#define THEBES_STREAM_LEADER_CLOCK_H

#include "expiries.h"
#include "thebes/stream.h"
#include "thebes/stream/clock.h"

/* Everything with a number up to `last` existed at since_ns. */
struct age_bound {
	uint64_t last;
	int64_t since_ns; /* on the monotonic clock; may be negative */
};

/* Finds a bound for a message that is ahead: it is older than the next message that is not. */
struct age_search {
	struct stream *stream; /* borrowed */
	struct age_bound bound;
	struct time_probe probe;
	struct stream_read read;
	struct age_bound at_start; /* of the search */
	int64_t start_wall_ns;
	bool is_running;
};

/* Reads the messages that have a time to live or a delay, and notes when those that are ahead are really due. */
struct clock_review {
	uint64_t done_to; /* a sequence */
	struct stream_read read;
	bool is_reading;
	struct io_timer timer;
	struct age_search search;
	struct expiries expiries, delayed; /* of some entries of the machine's tables; times on the monotonic clock */
};

struct stream_clock {
	struct age_bound turn; /* taken at the end of the last turn */
	int64_t turn_wall_ns;
	int64_t highest_ns;     /* of the records that were applied since */
	struct age_bound ahead; /* covers every message that is ahead */
	uint64_t findings;
	struct age_search oldest;      /* for max_age */
	struct age_bound dead_letters; /* by their order */
	struct clock_review review;
};

/* clock.c */
void clock_lead(struct stream *s); /* leadership begins or ends: forgets all bounds */
void clock_turn_end(struct stream *s);
/* Returns an age that the message has at least, whatever its stored time is. `search` may be NULL. */
int64_t clock_least_age_ns(const struct stream *s, const struct age_search *search, uint64_t seq);
/* Returns true if the bound of the search covers the applied message. Else searches, and calls `applied` afterwards. */
bool age_search_covers(struct stream *s, struct age_search *q, uint64_t seq);
void age_search_reset(struct age_search *q);

/* clock_review.c */
void clock_review_reset(struct stream *s);
void clock_review_continue(struct stream *s);
/* Returns the time on the wall clock before which nothing is due in `table`, or in the review's table `early`. */
int64_t clock_review_next_ns(
	const struct stream *s, const struct expiries *table, const struct expiries *early, int64_t now_ns);
/* Does expiries_due for `table`, and adds its entries that are due according to `early`. */
size_t clock_review_due(const struct stream *s, struct expiries *table, struct expiries *early, int64_t now_ns,
	struct expiry *out, size_t max);

/* time_search.c */
/* Begins the search for the first message in [from, end) whose time is within min_ns and max_ns. */
void time_probe_init(struct time_probe *p, uint64_t from, uint64_t end, int64_t min_ns, int64_t max_ns);
uint64_t time_probe_next(const struct time_probe *p); /* from where to read one message; 0: the search has ended */
void time_probe_take(struct time_probe *p, const struct stream_read *r);

#endif
