/* SPDX-License-Identifier: Apache-2.0 */
/* replay — reads the journal when a store is opened. replay.c reads slots and blocks, replay_entries.c applies the
 * entries to the groups, and recover.c turns the result into a running log. */
#ifndef THEBES_LOG_REPLAY_H
#define THEBES_LOG_REPLAY_H

#include "log_internal.h"

/* The condition of a slot. All fields except is_needed are set before the replay. */
struct slot_state {
	bool is_missing;   /* the file did not exist */
	bool is_short;     /* the file is shorter than a slot */
	bool is_needed;    /* the missing or damaged part may have held needed data */
	uint64_t bytes;    /* size of the file; bytes after its end read as zeroes */
	uint64_t data_end; /* nothing was ever written after this offset */
	uint64_t use;      /* the use whose first block has a valid head; 0: none */
};
struct replay {
	struct log *log;
	struct slot_state *slots;                   /* owned, slot_count */
	struct checkpoint_record checkpoint_record; /* the last CHECKPOINT that was read */
	struct summary summary;                     /* content of journal/current: the use that was begun last */
	uint64_t oldest, newest;                    /* the range of uses that are needed */
	uint64_t from;                              /* the first use that replay_run reads */
	bool has_base;                              /* a table was read: groups that are not in it do not exist */
	bool store_is_touched;                      /* damage may have hidden a CHECKPOINT */
	bool all_are_in_doubt;
	bool lacks_blocks; /* set before replay_run: the store has recorded a block that the journal does not have (S28) */
	bool lacks_groups;   /* a lost record may have created a group … */
	bool lacks_recorded; /* … and the journal has a record of this */
	uint32_t damaged_blocks;
	uint64_t good_bytes; /* size of the undamaged blocks that were replayed */

	uint64_t next_number, chain; /* expected in the next block; next_number 0: unknown */
	uint64_t end_use, end_at;    /* the end of the journal, where writing continues */
	struct buf last_ids;         /* owned: ids of the groups in the last block, u64 each */
	uint32_t last_count;         /* or BLOCK_GROUPS_ALL */
	uint16_t last_flags;
	struct io_file *file;     /* borrowed: the slot whose bytes are in `window` */
	struct slice window;      /* borrowed from window_memory */
	struct buf window_memory; /* owned */
	uint64_t window_at;
	uint64_t unreadable_pos; /* position of an unreadable sector; 0: none */
	enum err error;          /* a read error that ends the start, such as ERR_CRASHED */
	/* Called for each damaged place. log_check sets it, otherwise it is NULL. */
	void (*damaged)(void *arg, uint64_t use, uint64_t from, uint64_t to);
	void *damaged_arg;
	char why[160], place[120];
};
/* Reads the heads of all slots and determines the newest and the oldest use. Returns ERR_FORMAT (S20) or errors of
 * io. */
must_check enum err replay_scan(struct replay *r);
/* Returns true if the journal has a block with this number or a higher one. Called after replay_scan. */
must_check bool replay_has_block(struct replay *r, uint64_t number);
/* Returns true if the end of the journal is missing or unreadable, which replay_run treats as damage. */
must_check bool replay_end_is_damaged(struct replay *r);
/* Skips the checkpointed uses if one of their slots is missing or short and the state store holds all their content.
 * Called between replay_scan and replay_run. */
void replay_pass_checkpointed(struct replay *r, const struct state_head *h);
/* Replays the needed uses into the groups of the log. */
must_check enum err replay_run(struct replay *r);
struct replay_place {
	uint32_t slot;
	uint64_t at;
};
/* Returns true if the journal ends in an incomplete block, and stores its place. Called after replay_run. A block
 * that was being written when the process ended looks like this, and so does a damaged last block. */
must_check bool replay_is_torn(const struct replay *r, struct replay_place *out);
void replay_deinit(struct replay *r);

/* ---- functions shared with log_check (recover_state.c) ---- */

/* Adds a group to the log, as described by its meta in the state store. Returns false if the meta is invalid. */
bool recover_group(struct log *l, uint64_t id, struct slice meta);
/* Writes the meta of the group without its state to `out`. Returns false if the meta is invalid. */
bool recover_lose_state(struct slice meta, struct buf *out);
/* Returns true if the journal allows the checkpoint that the state store holds (S13). */
bool recover_state_agrees(const struct replay *r, const struct state_head *h);

/* ---- the entries of blocks (replay_entries.c) ---- */

/* Applies one entry of a frame. The caller has checked its head. `is_rebuilt`: the entry is from a damaged block. It
 * is valid, but does not prove that nothing is missing before it. */
void replay_apply(struct replay *r, uint64_t use, const struct frame *f, const struct entry_head *h, struct slice body,
	bool is_rebuilt);
/* Put a group, or all groups, in doubt: damage may have taken their votes or entries. Id 0 stands for the records of
 * the store itself. */
void replay_set_in_doubt(struct replay *r, uint64_t id, const char *what);
void replay_set_all_in_doubt(struct replay *r, const char *what);
/* Records that an entry is missing because its body is damaged. Its undamaged head proves that the log reached at
 * least this index. */
void replay_lose(struct log_group *g, const struct entry_head *h);
/* Completes the groups after the last block: turns gaps into doubts and makes the indexes, terms and sequences of
 * each group consistent. */
void replay_finish(struct replay *r);

#endif
