/* SPDX-License-Identifier: Apache-2.0 */
/* journal — the slots, the blocks in memory, and the current use. */
#ifndef THEBES_LOG_JOURNAL_H
#define THEBES_LOG_JOURNAL_H

#include "journal/block.h"
#include "journal/group_commit.h"
#include "log_group.h"
#include "pacer/pacer.h"

/* ---- the current use of the journal, and the groups with records in it (slot_summary.c) ---- */

enum { SUMMARY_BYTES = 4096, SUMMARY_GROUPS_MAX = 500 };
struct summary {
	uint64_t use; /* 0: no slot summary could be read */
	uint32_t count;
	bool is_all;   /* covers all groups: they are too many to list, or not known */
	bool is_stale; /* the file has other content: written with the next block */
	uint64_t ids[SUMMARY_GROUPS_MAX];
};
struct block;
void summary_encode(const struct block_key *key, const struct summary *m, uint8_t out[SUMMARY_BYTES]);
/* Reads the slot summary. Returns OK with use 0 if it cannot be read. ERR_CRASHED. */
must_check enum err summary_read(const struct block_key *key, struct io_file *f, struct summary *out);
/* Adds the groups of a sealed block. Returns true if the slot summary changed: it must then be durable before the block is
 * acknowledged. */
must_check bool summary_take(struct summary *m, const struct block *b);
struct journal;
/* Sets the slot summary after a start, when the journal continues in its last use or begins a new one. */
void summary_resume(struct summary *m, const struct summary *found, const struct journal *j);

/* ---- the journal (journal.c) ---- */

struct slot {
	struct io_file *file; /* owned */
	/* owned, or NULL: the slot's previous file, which was unlinked. Jobs may still use it */
	struct io_file *old_file;
	uint64_t unapplied_bytes; /* of unapplied entries in it */
	uint64_t written_to;      /* the slot contains only zeros after this offset */
	bool is_short;            /* the disk had no space for the whole file */
	bool needs_zeroing;       /* S15: may contain records to erase: zeroed once it is free */
};

/* One block: open, waiting, in flight or kept in memory. */
struct block {
	struct list link_by_order; /* journal.waiting */
	uint64_t number, use, offset;
	uint8_t *p; /* owned: head, frames, lists, zeros */
	uint32_t n, frames_max, list_max, cap;
	uint32_t bytes; /* on disk; 0 while open */
	uint32_t body_bytes, groups_count, previous_count;
	uint32_t record_count; /* of the entries that were added, not of moved ones */
	uint16_t flags;
	struct log_group **touched; /* owned; an element is NULL if the group was removed, and for the store itself */
	uint64_t *touched_ids;      /* owned */
	uint32_t touched_count, touched_cap;
	bool touches_store, is_durable;
	bool has_patient_req, has_urgent_req;
	uint8_t *summary; /* owned, or NULL: made durable before the block */
	struct list reqs; /* of log_req.link */
};

struct journal_job {
	struct io_job job;
	struct log *log;
	struct block_key key;
	struct io_file *file, *summary_file; /* borrowed */
	bool begins;                         /* the block begins a use of the slot */
	bool is_short;                       /* the slot's file may be; updated by the worker */
	struct io_file *new_file;            /* or NULL: replaces the slot's file, which was unlinked */
	struct block *block;                 /* used by the worker until done */
	uint64_t chain_before, chain;
	uint64_t started_ns;
	struct block_times times;
	uint16_t level;
	bool is_unsynced; /* planted bug S1 */
	enum err result;
};
struct zero_job {
	struct io_job job;
	struct pace pace;
	struct log *log;
	struct io_file *file;   /* borrowed */
	uint64_t use, from, to; /* the slot's first use, and the range to zero */
	enum err result, sync_result;
	bool is_running;
	bool is_erasing, is_last; /* S15: zeroes a free slot; `use` is the slot's next use */
};

enum { BLOCK_CAP_MIN = 64 * 1024 }; /* buffers up to this size are not kept for reuse */
enum { LIST_GROUPS_MORE = 16 };     /* space in a block's list for groups that are created while it is open */
struct journal {
	struct slot *slots; /* owned, slot_count */
	uint32_t slot_count;
	uint64_t slot_bytes;
	uint64_t block_bytes_mean; /* of the last blocks that were written, except the one after a stall */
	uint64_t block_bytes_target, list_groups_max, align;

	uint64_t use;        /* use for the next block, if the block fits into it */
	uint64_t next_at;    /* offset of the next block; 0: it begins the use, with a table */
	uint64_t oldest_use; /* lowest use that must not be overwritten */
	/* packing has saved so many bytes in that use, the newest one with a packed batch */
	uint64_t saved_bytes, saved_use;
	uint64_t next_number;
	uint64_t durable_number, durable_pos; /* the last durable block, and its end (journal_pos) */
	uint64_t chain;                       /* of the last block that was written */
	struct summary summary;               /* of the last block that was sealed */
	struct io_file *summary_file;         /* owned */
	uint64_t *previous_ids;               /* owned: groups of the block sealed last */
	uint32_t previous_count;              /* or BLOCK_GROUPS_ALL */

	struct block *open_block; /* or NULL */
	struct list waiting;      /* sealed, not submitted */
	struct block *in_flight;  /* or NULL (S1) */
	struct block *unsynced;   /* planted bug S1: written, waits for the sync of the next */
	struct journal_job job;
	bool is_stalled;              /* the disk has no space for the block in flight … */
	struct io_timer retry;        /* … which is written again when this fires */
	uint64_t submitted_ns;        /* of the last block */
	struct io_timer linger_timer; /* submits an open block whose requests are all patient */
	struct group_commit group_commit;
	struct io_timer hold_timer; /* submits an open block that group_commit holds */
	struct zero_job zero;
	/* in the first pass through the slots: zeros are written ahead of the blocks up to here */
	uint64_t zeroed_pos;
	struct io_timer idle; /* writes the closing block */
	bool is_closing_last; /* the last block is a closing one */
	struct list ready;    /* of log_req.link: requests without a block to wait for, completed in a task */
	struct io_task ready_task;

	/* recent blocks in order of position, for log_view */
	struct block **recent; /* owned array of owned blocks */
	uint32_t recent_head, recent_count, recent_cap;
	uint64_t recent_bytes;
	uint8_t *spare; /* owned: a large buffer for the next open block */
	uint32_t spare_cap;
	uint64_t forget_use;  /* S15: blocks of uses up to this one are dropped from memory at the end of the turn */
	uint64_t erase_retry; /* S15: time of the next attempt at zeroing, after the disk was full */
};
void journal_init(struct log *l);
void journal_deinit(struct log *l);
/* Adds a frame with an entry to the open block. `g` NULL: the record concerns the store, not a group. Call it
 * before the group changes in memory: the block may begin with a table, which must contain the groups as they were
 * before the record. */
struct entry_location journal_add(struct log *l, struct log_group *g, struct entry_head *h, struct slice body);
/* Copies an entry from an older slot, bytes unchanged (S12). */
struct entry_location journal_move(struct log *l, struct log_group *g, const struct entry_head *h, struct slice entry);
/* Completes the request when everything added so far is durable. Ignores NULL and requests without `done`. */
void journal_wait(struct log *l, struct log_req *req);
/* Returns the number of the open block, or of the last block if none is open. Everything added so far is
 * durable when durable_number reaches it. */
uint64_t journal_last_number(const struct log *l);
void journal_submit(struct log *l);
/* Writes the collected blocks. Blocking, before the loop runs. OK: they are durable. After ERR_NO_SPACE the block
 * waits, and the loop may write it later. */
must_check enum err journal_write_now(struct log *l);
void journal_turn_end(struct log *l);
bool journal_is_busy(const struct log *l);
/* Writes the closing block if it is due and fits. Returns true if it was submitted. */
bool journal_close_tail(struct log *l);
/* Ends the current use: the next block begins a new one. Returns false if the use contains only its table, or if a
 * new use would need the reserve. */
bool journal_rotate(struct log *l);
/* Counts the bytes that packing has saved in a command of that use, and returns them. Uses must not fall. */
uint64_t journal_count_saved(struct journal *j, uint64_t use, struct slice body);
/* Returns the size that the current use would have without packing. */
uint64_t journal_plain_bytes(const struct journal *j);
void journal_free_to(struct log *l, uint64_t use); /* uses up to this one may be overwritten */
uint32_t journal_free_slots(const struct log *l);
/* Returns true if so many bytes can be written and `slots_kept` slots stay untouched. */
bool journal_has_space(const struct log *l, uint64_t bytes, uint32_t slots_kept);
/* Returns true if so many bytes can be written once the uses up to `use` are free. */
bool journal_will_have_space(const struct log *l, uint64_t bytes, uint64_t use);
/* Returns true if frames of so many bytes, followed by `more_blocks` small blocks, fit into the rest of the current
 * slot, however the frames are divided into blocks. */
bool journal_fits_in_slot(const struct log *l, uint64_t frames_bytes, unsigned more_blocks);
/* Returns true if a slot is free, and they fit into that. */
bool journal_fits_in_free_slot(const struct log *l, uint64_t frames_bytes, unsigned more_blocks);
uint64_t table_bytes(uint64_t groups_count);
void journal_forget_group(struct log *l, const struct log_group *g);
/* Returns the last use that contains more than a table. */
uint64_t journal_last_use(const struct log *l);
/* Returns the end of the assigned part of the current use. */
uint64_t journal_end(const struct journal *j);

/* zero.c */
void zero_step(struct log *l);
/* Requests that everything ever written to the slots is overwritten with zeros (S15), slot by slot, as soon as each
 * is free. */
void journal_mark_for_zeroing(struct log *l);
bool journal_needs_zeroing(const struct log *l);
bool journal_can_zero(const struct log *l); /* these are being zeroed */
/* Returns true and the entry's bytes if its block is in memory. */
bool journal_view(const struct log *l, const struct entry_location *r, struct slice *entry);

/* ---- functions for the other files of the journal ---- */

/* journal.c: the key of the checksums in this use. */
struct block_key journal_key(const struct log *l, uint64_t use);
/* Returns the open block, with space for a frame of so many bytes. Begins a new block if necessary. */
struct block *journal_open_block(struct log *l, uint64_t frame_bytes);
/* Completes the open block: appends the group lists, and zeros up to the end of the sector. */
void journal_seal(struct log *l);

/* journal_capacity.c: how many groups the next block can list individually, and the maximum size of its lists. */
uint64_t journal_list_max(const struct log *l);
uint64_t journal_lists_bytes_max(const struct log *l);

/* journal_write.c */
void journal_write_init(struct journal *j);
void journal_write_deinit(struct log *l);

/* block_cache.c */
void block_take_buffer(struct journal *j, struct block *b, uint64_t bytes);
void block_cache_add(struct journal *j, struct block *b /* now owned by the cache */);
/* Shrinks the buffers of durable blocks and frees the oldest blocks: those above the limit of the cache, and those that
 * may contain erased data (S15). Called at the end of a turn, when the views into blocks have ended. */
void block_cache_trim(struct log *l);
void block_cache_deinit(struct journal *j);

#endif
