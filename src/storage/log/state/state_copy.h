/* SPDX-License-Identifier: Apache-2.0 */
/* state_copy — keeps the state store twice, so that damage to one file loses no data. state.lmdb and state-copy.lmdb
 * hold the same values of the same checkpoint. Every checkpoint commits to one file, then to the other. At its start
 * the process uses the first file that is undamaged and agrees with the journal (recover_state.c). The other file is
 * checked in the background, and rewritten if necessary.
 *
 *   start ──> state_copy_step ──job──> attach: is the other file equal? open it : rewrite it from the file in use
 *                             └─> shrink (state_space.h): verify one file, remove the other, and write it again
 *   checkpoint ──> state_copy_commit: the same changes to both files
 *                    the copy is damaged: it is dropped, and a later step rewrites it
 *                    the file in use is damaged: the copy takes its place, and a later step rewrites the damaged file
 *                    both are damaged: no checkpoint is possible any more, until a start repairs one of them
 *
 * state_copy_commit and the job of state_copy_step run on the checkpoint pool, one after the other. */
#ifndef THEBES_LOG_STATE_COPY_H
#define THEBES_LOG_STATE_COPY_H

#include "pacer/pacer.h"
#include "thebes/io.h"
#include "thebes/state.h"

struct log;

enum { STATE_FILES = 2 };
extern const char *const state_file_names[STATE_FILES];

/* Both files are read and compared with their checksums (S27). */
struct state_verification {
	bool repairs;
	void (*done)(struct log *l);
	/* results */
	bool is_damaged[STATE_FILES];
	bool can_repair; /* one of them is intact */
	bool has_copy;
	uint64_t bytes;
};

enum state_job {
	STATE_JOB_NONE,
	STATE_JOB_ATTACH,
	STATE_JOB_SHRINK_COPY,
	STATE_JOB_SHRINK_USED,  /* the files exchange their roles first */
	STATE_JOB_GIVE_UP_COPY, /* only removes it, to make room */
};
/* The next checkpoint may already use the files when the loop reads this. */
struct state_job_result {
	enum err error;
	unsigned copy;    /* index of the file that is the copy now */
	bool has_copy;    /* it is open and complete */
	bool has_removed; /* its old file */
	bool was_damaged; /* that file */
};

struct state_copy {
	unsigned used;        /* index of the file in use; the other one is the copy */
	struct state *store;  /* owned; NULL: the copy is missing, outdated or not checked yet */
	bool has_replaced;    /* by the last commit: the copy took the place of the damaged file */
	bool is_busy;         /* a job checks or writes the copy */
	bool is_there;        /* the loop's view of `store` */
	bool is_copy_deleted; /* state_copy_replace */
	bool is_lost;         /* both files are damaged */
	bool was_reported;    /* the failure was logged */
	uint64_t retry_ns;    /* no new attempt before this time */
	struct io_job job;
	struct pace pace;
	struct log *log;
	char *path, *path_used; /* owned */
	enum state_job kind;
	struct state_job_result result;
	struct state_verification verification;
};
void state_copy_deinit(struct state_copy *c);
/* Starts a job if there is no copy, or to gain space. Runs on the loop thread at the end of a turn. */
void state_copy_step(struct log *l);
bool state_copy_can_verify(const struct log *l); /* false while a worker uses the files */
/* Verifies both files on the checkpoint pool. With `repairs`, a damaged one is given up if the other is intact, and a later
 * step writes it again. `done` finds the results in `verification`. */
void state_copy_verify(struct log *l, bool repairs, void (*done)(struct log *l));
/* Makes the next step write the copy again, from the open file in use, if its path has no equal file. */
void state_copy_replace(struct log *l);
/* A checkpoint's changes. head.checkpoint is its number; the commit sets head.sum. */
struct state_commit {
	const struct state_change *changes; /* borrowed for the call */
	unsigned count;
	struct state_head head;
	struct pace *pace; /* borrowed for the call; may be NULL */
};
/* Commits the changes to the state store and to the copy. If the store's file is damaged and the copy is not, they
 * exchange their files, and the result is OK. ERR_CORRUPT: no file is undamaged. Other errors are those of the store's
 * commit; after an error of the copy alone, the copy is dropped and the result is OK. */
must_check enum err state_copy_commit(
	struct state_copy *c, struct io *io, struct state *used, struct state_commit *commit);
/* Logs damage that the last commit found. `is_lost`: its result was ERR_CORRUPT. Runs on the loop after that commit's
 * job. */
void state_copy_committed(struct log *l, bool is_lost);

/* state_fill.c: copies all values and the head of `from` to the empty store `to`. ERR_CORRUPT: `from` is damaged. */
must_check enum err state_fill(struct state *from, struct state *to, struct pace *pace);

#endif
