/* SPDX-License-Identifier: Apache-2.0 */
/* pacer — shares the disk between the journal and the background jobs (docs/internals/storage.md#pacer).
 *
 * A sync of the journal waits for everything that the device has accepted before it. So a background job works in small
 * pieces, and pauses after each. The loop resumes one job when a block has become durable, or when the journal is idle.
 *
 *   loop:    pace_init ─> log_job ······· resumes ······· resumes ······· pace_end
 *   worker:                 pace_work (pauses) ─> pace_spend (pauses) ─> …
 *
 * Pacing changes only the times of file calls: a paused job keeps its pool, so the order of jobs stays the same. */
#ifndef THEBES_LOG_PACER_H
#define THEBES_LOG_PACER_H

#include "thebes/io_background.h"
#include "thebes/log_delays.h"

/* The pacing of one job. The worker owns it, except for `link` and `resumed_ns`, and except while the job pauses. */
struct pace {
	struct io *io;   /* borrowed */
	struct log *log; /* borrowed; used only by the loop */
	struct io_pause pause;
	struct list link; /* pacer.paused or pacer.running */
	enum log_work work, next_work;
	uint64_t begun_ns, resumed_ns;
	uint64_t piece_bytes; /* between two syncs */
	uint64_t left_bytes;  /* until the next pause */
	bool is_hurried;
};

/* ---- on a worker. A NULL pace is allowed, and never pauses ---- */

/* Names the job's next work, and pauses. The first call of every paced job. */
void pace_work(struct pace *p, enum log_work work);
/* Counts written and synced bytes, and pauses if the job has used up its share. */
void pace_spend(struct pace *p, uint64_t bytes);
void pace_spend_reading(struct pace *p, uint64_t bytes);
/* Counts a call that occupies the disk like a whole piece, such as a sync. */
void pace_spend_piece(struct pace *p);
/* Syncs the file and spends *unsynced_bytes, if these are a whole piece. */
must_check enum err pace_sync(struct pace *p, struct io_file *f, uint64_t *unsynced_bytes);
/* Returns the bytes to write before the next sync, a multiple of 4096. */
uint64_t pace_piece_bytes(const struct pace *p);
/* Returns true if the job's speed matters more than the journal's latency. */
bool pace_is_hurried(const struct pace *p);

/* ---- on the loop ---- */

void pace_init(struct pace *p, struct log *l); /* before the job is submitted */
void pace_end(struct pace *p);                 /* when it is done */

struct pacer {
	struct list paused, running; /* of pace.link, oldest first */
	struct io_timer timer;       /* resumes a job if no block does */
	uint64_t block_done_ns;      /* 0: no block yet */
	uint64_t usual_ns;           /* the mean time of a block beside which no job ran */
	uint64_t slow_in_row;        /* blocks, up to the last one */
	/* How long each kind of work has run beside the block in flight. */
	uint64_t overlap_ns[LOG_WORK_END];
};
void pacer_init(struct log *l);
void pacer_deinit(struct log *l);
/* Returns the size of a piece for a job that consists of one. */
uint64_t pacer_piece_bytes(const struct log *l);
/* Returns true if work that began at this time has been paced for long enough. */
bool pacer_is_overdue(const struct log *l, uint64_t begun_ns);

/* The times of a block on its worker. */
struct block_times {
	uint64_t write_ns, sync_ns;
};
/* Accounts for the block that was in flight. Call it before the next block is submitted. */
void pacer_block_done(struct log *l, uint64_t bytes, struct block_times times);
/* Returns true if the last block was slow, and the one before it was not. The next block then has all that arrived during
 * the stall. Its size must not count as load: jobs would be hurried, and stall the journal once more. */
bool pacer_follows_stall(const struct log *l);
/* Resumes the job that has paused longest. Call it after the next block is submitted, so that the block comes first. */
void pacer_resume_next(struct log *l);

/* ---- slow blocks (delays.c) ---- */

struct delays {
	uint64_t opened_ns;
	struct delay_minute {
		uint64_t number; /* since opened_ns */
		uint64_t count, longest_ns, work_ns[LOG_WORK_END];
	} minutes[LOG_DELAY_MINUTES]; /* at their number modulo the size */
	/* For each kind of work, the time of its last line and the duration of that block. */
	uint64_t logged_at_ns[LOG_WORK_END], logged_ns[LOG_WORK_END];
	uint64_t unlogged_count;
};
/* Counts and logs a slow block. */
void delays_add(struct log *l, struct block_times times, enum log_work work);

#endif
