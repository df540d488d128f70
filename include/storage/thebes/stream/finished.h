/* SPDX-License-Identifier: Apache-2.0 */
/* stream/finished — the outcomes and results of completed and cancelled jobs (docs/internals/finished-jobs.md). Each has a
 * record with a sequence of its own, which is never live: only reads with is_exact or with_dead return it. */
#ifndef THEBES_STREAM_FINISHED_H
#define THEBES_STREAM_FINISHED_H

#include "thebes/stream/read.h"

/* Of a partition. Jobs with an id and jobs without one each have these limits, so neither evict the others. */
enum { FINISHED_COUNT_MAX = 100 * 1000, FINISHED_BYTES_MAX = 256 * 1024 * 1024 };

#define RESULT_HEADER "Thebes-Result" /* of an ack: one line of JSON */
enum { RESULT_BYTES_MAX = 32 * 1024 };

enum job_outcome : uint8_t { OUTCOME_COMPLETED, OUTCOME_CANCELLED, OUTCOME_COUNT }; /* the values are stored */

/* ---- the record ---- */

struct finished_job {
	enum job_outcome outcome;
	uint64_t first_seq, last_seq; /* of the job; they differ if it was delayed and has fired */
	uint32_t attempts;
	int64_t stored_ns;   /* of last_seq */
	int64_t started_ns;  /* of the last attempt; 0: there was none, or it is not known */
	int64_t finished_ns; /* the time of the record */
	struct slice id;     /* empty: none */
	struct slice name;   /* empty: none. It is the header of the record */
	struct slice result; /* valid JSON; empty: none */
	bool is_result_dropped;
};
/* Parses the message that a read with is_exact has returned for finished_entry.seq. The slices point into it. Returns
 * false for any other message. */
must_check bool finished_job_parse(const struct stream_msg *m, struct finished_job *out);
/* Appends the job to a list for stream_propose_completions. Ignores finished_ns. */
void finished_job_append(struct buf *list, const struct finished_job *job);
/* Returns the id, the name, the sequences and the stored time of a job from its message. The slices point into it. */
struct finished_job finished_job_of_msg(const struct stream *s, const struct stream_msg *m);

/* Returns the most that its record adds to an entry. */
static inline size_t finished_job_bytes_max(size_t id_n, size_t name_n, size_t result_n)
{
	enum { FIXED_BYTES = 112 }; /* both heads, the subject and the padding */
	enum { HEADER_BYTES = 40 }; /* without the name */
	return FIXED_BYTES + id_n + (name_n ? HEADER_BYTES + name_n : 0) + result_n;
}

bool result_is_valid(struct slice result); /* JSON of at most RESULT_BYTES_MAX */
/* Appends the result in the header of an ack, if there is one, to the header block for the leader. */
void result_header_relay(struct buf *to, struct slice header);

/* ---- backups and regions ---- */

bool finished_job_is_restorable(const struct stream_msg *m);
/* As stream_restore_delayed. */
must_check enum err stream_restore_finished(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *r);

/* ---- the applied state ---- */

/* Entries are borrowed until the next record is applied. */
struct finished_entry {
	uint64_t seq; /* of the record */
	uint64_t first_seq, last_seq;
	int64_t finished_ns;
	uint32_t bytes;
	enum job_outcome outcome;
	bool has_id; /* the record has claimed one; not stored */
};
/* Returns true if jobs that end now get a record: the station has keep_finished, and can store them. */
bool stream_keeps_finished(const struct stream *s);
/* Takes the sequence of the record, or the first or last one of its job. NULL: there is none. */
const struct finished_entry *stream_finished_find(const struct stream *s, uint64_t seq);
/* Returns the newest entry whose record is below `seq`; NULL: none. Begin with UINT64_MAX. */
const struct finished_entry *stream_finished_before(const struct stream *s, uint64_t seq);
uint64_t stream_finished_next(const struct stream *s, uint64_t from); /* the sequence of a record; 0: none */
struct finished_totals {
	uint64_t counts[OUTCOME_COUNT];
	uint64_t bytes;
	uint64_t taken_seqs; /* by all records so far, also by removed ones */
};
struct finished_totals stream_finished_totals(const struct stream *s);
enum eviction_cause : uint8_t { EVICTION_AT_LIMIT, EVICTION_FOR_MEMORY, EVICTION_FOR_DISK };
/* Finished jobs that this replica, as the leader, has evicted before keep_finished was over. */
struct early_evictions {
	uint64_t count;
	/* Of the last eviction that deserves a warning: not one of jobs without an id, a name and a result at their limit,
	 * which every busy queue has. last_ns 0: there was none. */
	int64_t last_ns;
	enum eviction_cause cause;
};
const char *eviction_cause_text(enum eviction_cause cause); /* follows "because" */
struct early_evictions stream_early_evictions(const struct stream *s);

/* ---- the leader; errors and r as with stream_propose_msg ---- */

/* stream_cancel_job (cancel.h) adds the record of a cancelled job by itself, if stream_keeps_finished. This form also
 * has the attempts of a job that was delivered. */
must_check enum err stream_cancel_attempted_job(
	struct stream *s, const struct stream_msg *m, bool frees, uint32_t attempts, struct stream_req *r);
/* Proposes the records of `list` and the consumer's record with their acks, in one entry. */
must_check enum err stream_propose_completions(
	struct stream *s, struct slice list, struct slice consumer_record, struct stream_req *r);
/* Removes the finished job whose record has this sequence. Does nothing if it is gone by then. ERR_NOT_FOUND: it
 * is the sequence of a message. */
must_check enum err stream_remove_finished(struct stream *s, uint64_t seq, struct stream_req *r);

/* ---- waiting for a job ---- */

/* `wake` is called once, in a later turn, after the job `seq` has finished, died, fired or left the stream, or the
 * leadership has changed, or the stream has closed. It may also be called without cause. The waiter then looks the job up
 * again, and may wait again. */
struct job_waiter {
	void (*wake)(struct job_waiter *w); /* in */
	/* private; zeroed before the first use */
	struct io *io;
	struct io_timer timer;
	struct sorted_map *map; /* NULL: it is not waiting, or has been woken */
	struct list link;       /* a ring of the waiters for `seq` */
	uint64_t seq;
};
void stream_await_job(struct stream *s, uint64_t seq, struct job_waiter *w);
/* `wake` is not called afterwards. Allowed at any time, also after the stream is freed. */
void job_waiter_cancel(struct job_waiter *w);
void stream_wake_job(struct stream *s, uint64_t seq); /* for the consumer module */

#endif
