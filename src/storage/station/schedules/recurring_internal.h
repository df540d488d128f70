/* SPDX-License-Identifier: Apache-2.0 */
/* recurring_internal — the leader's copy of the recurring jobs of a station. */
#ifndef THEBES_STATION_RECURRING_INTERNAL_H
#define THEBES_STATION_RECURRING_INTERNAL_H

#include "schedules/schedules_internal.h"
#include "thebes/json.h"
#include "thebes/local.h"
#include "thebes/recurring.h"

/* The payload of a record is a JSON object. Times are nanoseconds.
 *   definition  of recurring_definition_new
 *   owner       the principal with whose rights it fires
 *   slot        names its origin; no other job of the station has the same
 *   due         of the next firing; 0: there is none
 *   planned     when `due` was computed
 *   last        when the last firing was stored; absent before the first
 *   skipped     how many runs were skipped since then, because that one was unfinished; absent: none
 *   firing      the position of the next firing; absent: the sequence of this record
 *   partition   to which the next firing of a job with a key or job id goes; absent until it is due */
struct recurring_job {
	struct list link;
	struct recurring_table *table; /* borrowed: its owner */
	uint64_t seq, bytes;
	json_t *record; /* owned; may be NULL if it is invalid */
	struct schedule_timing timing;
	bool is_invalid;
	bool is_superseded; /* a later record has its name */
	/* the firing that is due */
	enum { FIRING_UNSTORED, FIRING_STORED_NOW, FIRING_STORED_BEFORE, FIRING_SKIPPED } outcome;
	struct local_client client; /* open while `call` is pending */
	struct local_call call;
	uint64_t predecessor, retry_at_ns, retry_ns;
	bool has_paid;     /* its quotas */
	bool is_misrouted; /* its job id belongs to another partition than the recorded one */
	struct buf problem;
};

struct recurring_table {
	struct station *station; /* borrowed: its owner */
	struct list jobs;        /* of struct recurring_job (owned), by sequence */
	size_t count, writing_count;
	struct io_timer timer;
	int64_t next_due_ns;
	bool needs_visit, is_paused;
	bool has_proposed, is_syncing, is_reading; /* with one of these, the jobs may differ from the applied state */
	uint64_t read_at_ns;                       /* after a failed read */
	struct stream_req sync;
	struct stream_read read;
};

#define RECURRING_OWNER_GONE "the user who added it can no longer log in: add it again as another user"
#define RECURRING_OWNER_DENIED "the user who added it may no longer write to the station: add it again as another user"

static inline const char *recurring_job_name(const struct recurring_job *j)
{
	return json_get_text(j->record, "definition.name");
}

/* recurring_definition.c */
/* Returns false with *e set. The caller frees out->zone in both cases. */
must_check bool recurring_timing_read(const json_t *definition, struct schedule_timing *out, struct js_error *e);
/* Appends the job id of its runs, if they have one. */
void recurring_job_id_print(struct buf *to, const json_t *definition);
/* Returns true if its runs claim a job id in this station, so that none is added while another is unfinished. */
bool recurring_skips_overlap(const struct station *s, const json_t *definition);
/* Appends the header block and the payload of the message for the time `due_ns`. */
void recurring_message_print(const json_t *definition, int64_t due_ns, struct buf *header, struct buf *payload);

/* recurring_table.c */
void recurring_table_wake(struct recurring_table *k);
/* Proposes `record` and the removal of `old` in one entry; one of them may be NULL. `r` may be NULL. Errors of
 * stream_entry_begin. */
must_check enum err recurring_propose(
	struct recurring_table *k, const json_t *record, const struct recurring_job *old, struct stream_req *r);

/* recurring_firing.c */
/* Takes the next step of a job, in a table that equals the applied state. */
void recurring_job_visit(struct recurring_job *j, int64_t now_ns);
bool recurring_job_is_routed(const struct recurring_job *j); /* it may go to other partitions than the first */
void recurring_job_stop(struct recurring_job *j);            /* abandons its write */
void recurring_job_refuse(struct recurring_job *j, const char *problem);
void recurring_record_plan(json_t *record, int64_t due_ns, int64_t now_ns); /* begins the next firing */

#endif
