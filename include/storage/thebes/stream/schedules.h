/* SPDX-License-Identifier: Apache-2.0 */
/* stream/schedules — the times at which the schedules and delayed messages of a stream fire
 * (docs/internals/schedules.md). A schedule is a live message with the header Nats-Schedule. A delayed message has a
 * sequence, but is not live: only reads with is_exact or with_dead return it. */
#ifndef THEBES_STREAM_SCHEDULES_H
#define THEBES_STREAM_SCHEDULES_H

#include "thebes/own_headers.h"
#include "thebes/stream/read.h"

#define SCHEDULE_KEY SLICE("Nats-Schedule")
#define SCHEDULER_KEY SLICE("Nats-Scheduler")
#define SCHEDULE_NEXT_KEY SLICE("Nats-Schedule-Next")
#define DELAYED_KEY SLICE(DELAYED_HEADER)
#define SCHEDULE_NEVER INT64_MAX
enum { SCHEDULES_MAX = 10 * 1000 * 1000 }; /* of a stream, for a further delayed message */
/* The record of a recurring job (thebes/recurring.h) is a delayed message with this time, in the year 2262. */
#define RECURRING_AT_NS 9214646400000000001

struct stream_schedule {
	uint64_t seq;
	int64_t at_ns;
	bool is_delayed;
	/* The leader has yet to compute the first firing, which follows at_ns; with 0, the current time. */
	bool is_unplanned;
};

bool header_has_delay(struct slice headers); /* Thebes-Delay or Thebes-Deliver-At */
/* Sets the time at which a message with one of the two is due. Returns false if they are invalid. */
must_check bool delay_parse(struct slice headers, int64_t stored_ns, int64_t *at_ns);

/* ---- the applied state ---- */

bool stream_schedule_find(const struct stream *s, uint64_t seq, struct stream_schedule *out /* may be NULL */);
/* Finds the one with the lowest sequence from `from` on. */
bool stream_schedule_next(const struct stream *s, uint64_t from, struct stream_schedule *out);
int64_t stream_schedules_next_ns(const struct stream *s); /* nothing is due earlier; maybe nothing then either */
/* Copies at most `max` that are due, in order of time. Returns their number. */
size_t stream_schedules_due(struct stream *s, int64_t now_ns, struct stream_schedule *out, size_t max);
uint64_t stream_delayed_bytes(const struct stream *s);
uint64_t stream_delayed_count(const struct stream *s);
uint64_t stream_recurring_count(const struct stream *s);               /* stream_delayed_count includes them */
uint64_t stream_recurring_next(const struct stream *s, uint64_t from); /* the lowest sequence from there on; 0: none */
/* Returns true for a schedule of a station. It is no job: groups skip it, and it needs no interest to stay. */
bool stream_is_station_schedule(const struct stream *s, uint64_t seq);
bool stream_config_is_of_station(const struct stream_config *c); /* its name is that of a partition */
/* Returns the number of those above a sequence. The result may be too low if it is 1,000. */
uint64_t stream_station_schedules_after(const struct stream *s, uint64_t seq);
/* Of the sequences first..last, none of which is live, returns the lowest from which on none is known to have had a live
 * message: delayed and rejected messages have taken them. Returns last + 1 if there is none. */
uint64_t stream_unused_from(const struct stream *s, uint64_t first, uint64_t last);

/* ---- the leader ---- */

bool stream_schedule_is_ending(const struct stream *s, uint64_t seq); /* a record in flight removes it */
/* Returns true if growth was refused for lack of disk space, and still would be. */
bool stream_lacks_space(const struct stream *s);
/* Keeps the next two records in one entry, until stream_schedule_end: this message or its dead letter, and
 * stream_propose_schedule with a subject of subject_n bytes. With `uses_reserve` the entry is admitted as
 * LOG_ADMIT_FIRES. ERR_AGAIN: repeat admission. ERR_TOO_LARGE, ERR_FULL, ERR_NOT_LEADER. */
must_check enum err stream_schedule_begin(
	struct stream *s, const struct stream_publish *m, size_t subject_n, bool uses_reserve);
void stream_schedule_end(struct stream *s); /* also allowed after an error */
/* Sets the time of the next firing. 0 removes the schedule, which has `subject`, or the delayed message. */
must_check enum err stream_propose_schedule(
	struct stream *s, uint64_t seq, struct slice subject, int64_t next_ns, struct stream_req *r);
/* Adds the record of a recurring job unless it is empty, and removes the record `replaced` unless that is 0, in one entry.
 * Errors of stream_entry_begin. */
must_check enum err stream_propose_recurring(
	struct stream *s, struct slice record, uint64_t replaced, struct stream_req *r);
/* Does stream_restore_msg for a delayed message. */
must_check enum err stream_restore_delayed(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *r);

#endif
