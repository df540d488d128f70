/* SPDX-License-Identifier: Apache-2.0 */
/* job_ids — which job an id names, as part of the state machine. A record has an entry in machine.job_ids from its
 * claim for as long as it is live or held (machine_holds). The state of its job is not stored, but derived. */
#ifndef THEBES_STREAM_JOB_IDS_INTERNAL_H
#define THEBES_STREAM_JOB_IDS_INTERNAL_H

#include "job_table.h"
#include "thebes/stream/job_ids.h"

enum { JOB_IDS_PER_STEP = 16 * 1024 }; /* that one step of a purge frees */
enum { JOB_ID_COST_BYTES = 48 };       /* in a table without gaps, on average */

struct machine;
struct record;

/* Gives the id to the newest sequence, which is live or held already. */
void job_ids_claim(struct machine *m, uint64_t seq, struct fingerprint id);
void job_ids_apply(struct machine *m, const struct record *r); /* claims the id of a record with MACHINE_JOB_ID */
/* Frees the id of a sequence, or those of a range, unless the message is still live or held. Call them after each
 * removal. */
void job_ids_release(struct machine *m, uint64_t seq);
void job_ids_release_range(struct machine *m, uint64_t first, uint64_t last);
/* Returns true if the finished record of the job with this sequence may claim its id: no other job has reused it. It is
 * exact while the job is still stored. */
bool job_ids_may_inherit(const struct machine *m, struct fingerprint id, uint64_t job_seq);

/* Returns the unfinished job with the id, or else the newest one. */
struct job_id_holder job_ids_find(const struct machine *m, struct fingerprint id);
/* Returns the sequence of another unfinished job with the id of this one; 0: none. */
uint64_t job_ids_rival(const struct machine *m, uint64_t seq);
bool job_ids_are_taken(const struct machine *m);           /* any of them */
void job_ids_note_resent(struct machine *m, uint64_t seq); /* a dead letter of the message may be resent now */
must_check enum err job_ids_restored(struct machine *m);   /* after the last value of the state store */

/* Returns the estimated memory of ids and finished jobs, which counts against the node's share for them. */
uint64_t machine_job_bytes(const struct machine *m);

/* ---- the leader (job_ids_leader.c) ---- */

struct job_ids_inflight {
	struct list by_seq; /* of struct inflight_job (owned) */
	struct map by_id;   /* of the same; the newest of each id */
};
void job_ids_inflight_init(struct job_ids_inflight *jobs, uint64_t seed);
void job_ids_inflight_deinit(struct job_ids_inflight *jobs);
void job_ids_add_proposed(struct stream *s, const struct record *r, struct fingerprint id);
void job_ids_forget_applied(struct stream *s);
void job_ids_take_back(struct stream *s, uint64_t last_seq);                           /* forgets the jobs after it */
void job_ids_note_resends(struct stream *s, const uint64_t *letter_ids, size_t count); /* of the open batch */
/* Sets MACHINE_JOB_ID if the restored message, which has these headers, claims an id. */
void job_ids_flag_restored(struct stream *s, struct record *r, struct slice headers);
void job_ids_count_bytes(struct stream *s, uint64_t bytes); /* replaces the stream's part of the node's share */

#endif
