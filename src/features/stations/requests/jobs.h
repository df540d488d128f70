/* SPDX-License-Identifier: Apache-2.0 */
/* jobs — what the requests THEBES.JOB.… share on the leader of a stream. */
#ifndef THEBES_REQUESTS_JOBS_H
#define THEBES_REQUESTS_JOBS_H

#include "thebes/api_request.h"
#include "thebes/job_report.h"

/* ---- job_name.c ---- */

/* The members job_id, id, seq and without_id of a request. Empty and 0 are not given. */
struct job_name {
	struct buf job_id, message_id;
	uint64_t seq;
	/* `seq` does not name a job that has an id. Until level 11, the command of 0.7.0 sends it. It is
	 * also in the released REST interface. */
	bool is_without_id;
};
/* Like api_body, and also fills the zeroed `name`. */
must_check bool job_name_read(struct api_request *r, struct job_name *name, const struct js_param *params, size_t count,
	struct json_t **root);
void job_name_deinit(struct job_name *name);
unsigned job_name_count(const struct job_name *name); /* of the three that are given */
/* Returns the sequence of the job, which may be in flight or gone, or that of its finished record; 0: none. */
uint64_t job_name_find(const struct job_name *name, const struct stream *s);
/* An id goes to all partitions. Keeps those that lack it (r->seq is 0) out of the audit log. */
void job_name_settle_miss(struct api_request *r, const struct job_name *name);

bool job_is_stored(const struct stream *s, uint64_t seq); /* as a message: live, delayed or dead */
/* Returns the reason why the lack of a job proves nothing in this stream; NULL: it does. */
const char *job_absence_doubt(const struct stream *s);
/* Returns false after refusing a request that removes a job. */
must_check bool job_may_be_removed(struct api_request *r, const struct station *s);

/* ---- job_rows.c: the members of a job in an answer ---- */

struct slice job_id_of_msg(const struct stream *s, const struct stream_msg *m); /* empty: none */

/* All users get these. */
void job_put_origin(struct buf *b, const struct stream *s, const struct stream_msg *m);
void job_put_outcome(struct buf *b, const struct finished_job *job);
/* Only readers get the ids, the key and the payload. */
void job_put_content(struct buf *b, const struct stream *s, const struct stream_msg *m, size_t payload_bytes_max);
/* Readers get these two, and so do writers that know the id. */
void job_put_name(struct buf *b, struct slice name);
void job_put_progress(struct buf *b, const struct job_status *job);
/* Readers get the id, the name and the result, and so do writers that know the id. */
void job_put_result(struct buf *b, const struct finished_job *job, size_t result_bytes_max);

#endif
