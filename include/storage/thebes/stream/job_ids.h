/* SPDX-License-Identifier: Apache-2.0 */
/* stream/job_ids — the ids of jobs (header Thebes-Job-Id). An id lasts as long as its job, and is unique in its
 * partition while the job is unfinished (docs/internals/job-ids.md). */
#ifndef THEBES_STREAM_JOB_IDS_H
#define THEBES_STREAM_JOB_IDS_H

#include "thebes/js_error.h"
#include "thebes/own_headers.h"
#include "thebes/raft_memory.h"
#include "thebes/stream.h"

enum job_id_state {
	JOB_ID_UNKNOWN,
	JOB_ID_DELAYED,
	JOB_ID_QUEUED, /* waiting, running or retrying in at least one group, also as a resent dead letter */
	JOB_ID_DEAD,   /* no group works on it, and one has given it up */
	JOB_ID_FINISHED,
};
struct job_id_holder {
	enum job_id_state state;
	uint64_t seq;      /* 0 with JOB_ID_UNKNOWN; with JOB_ID_FINISHED that of the finished record */
	bool is_in_flight; /* the record with this sequence is not applied yet */
};
static inline bool job_id_is_taken(struct job_id_holder holder)
{
	return holder.state == JOB_ID_DELAYED || holder.state == JOB_ID_QUEUED;
}

/* Returns true if the header gives an id in a stream with this configuration. Elsewhere it has no effect. */
bool stream_config_has_job_ids(const struct stream_config *c);
/* Returns the unfinished job with the id, or else the newest dead or finished one. On a leader it includes jobs in
 * flight. Removals count when they are applied. A dead job whose id was reused is never returned. */
struct job_id_holder stream_find_job_id(const struct stream *s, struct slice id);
/* The same for admission: sets m->job_fingerprint, with which the proposed message claims the id. */
struct job_id_holder stream_request_job_id(const struct stream *s, struct stream_publish *m, struct slice id);
/* Returns the subject of the newest job in flight with this id, which must exist, and sets its size. Borrowed until the
 * next proposal. */
struct slice stream_inflight_job(const struct stream *s, struct fingerprint id, uint64_t *bytes);
/* Returns the fingerprint of the id that the stored record has claimed; zeroed: none. */
struct fingerprint stream_job_fingerprint(const struct stream *s, uint64_t seq);
bool stream_has_job_id(const struct stream *s, uint64_t seq);
/* Returns another unfinished job, stored or in flight, that has the id of this one; zeroed: none. A dead
 * letter is not resent while there is one. */
struct job_id_holder stream_job_id_rival(const struct stream *s, uint64_t seq);
uint64_t stream_job_id_count(const struct stream *s); /* including dead and finished jobs */
/* Returns true if a job with an id may be unfinished or dead, stored or in flight. */
bool stream_has_taken_job_ids(const struct stream *s);

/* Returns true if the voters have memory for further ids. Otherwise sets *e, unless it is NULL. */
bool stream_job_ids_may_grow(const struct stream *s, struct js_error *e);
/* The same for a message that is restored: true if it claims no id. */
bool stream_may_restore_job_id(struct stream *s, struct slice headers, struct js_error *e);

#endif
