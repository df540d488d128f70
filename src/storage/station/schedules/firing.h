/* SPDX-License-Identifier: Apache-2.0 */
/* firing — the leader's runs. firing.c has those that are due, and firing_early.c those of requests. */
#ifndef THEBES_STATION_SCHEDULES_FIRING_H
#define THEBES_STATION_SCHEDULES_FIRING_H

#include "schedules/schedules_internal.h"
#include "thebes/station_firing.h"

enum { RUN_MAX = 512, RUN_EXAMINED_MAX = 8192 /* to select them */ };

struct station_scheduler {
	struct station *station; /* borrowed: its owner */
	struct io_timer timer;
	int64_t timer_at_ns;               /* the firing for which it is armed */
	uint64_t not_before_ns, warned_ns; /* of the next run; of the last log line, 0: none */
	struct {
		uint64_t findings;  /* the value of stream_clock_findings that it is for */
		uint64_t from;      /* the next sequence; 0: no review is in progress */
		bool has_turn;      /* the current or last run belongs to it */
		bool is_incomplete; /* another one follows */
	} review;
	struct {
		struct list waiting;          /* struct early_firing (borrowed), only while a run is in progress */
		struct early_firing *current; /* borrowed; NULL: the run is not for a request */
		struct buf stored, refused;   /* the sequences whose firings the run has proposed */
	} early;
	/* the run */
	struct stream_schedule *due; /* owned; NULL: no run is in progress */
	size_t count, at;
	size_t sent_count;  /* of the run's messages, to the stages */
	bool is_over_quota; /* that of the account: the run fires no further schedule */
	bool has_put_off;   /* a schedule, for any quota */
	bool uses_reserve;  /* the disk is full */
	uint64_t term, bytes, pause_ms;
	struct stream_schedule proposed; /* the last one; still due afterwards if the log has refused it */
	struct stream_req req;
	struct stream_read read;
	bool is_reading, is_admitting;
	/* due[at] */
	struct station_resend firing;        /* its place in the backlog of the schema stage */
	struct buf subject, header, lineage; /* of the stored message */
	struct buf fired_header, payload;
	int64_t next_ns; /* 0: it ends with this firing */
	unsigned source_reads;
};

/* ---- firing.c ---- */

struct station_scheduler *station_scheduler(struct station *s); /* creates it if needed */
bool station_may_fire(const struct station *s);
bool station_awaits_worker(struct station *s);
void scheduler_run_begin(struct station_scheduler *k); /* for the `count` entries in `due` */
bool scheduler_run_start_if_due(struct station_scheduler *k);
void scheduler_run_free(struct station_scheduler *k);

/* ---- firing_early.c ---- */

void early_run_end(struct station_scheduler *k);
void early_runs_continue(struct station_scheduler *k, bool was_early); /* after any run */

#endif
