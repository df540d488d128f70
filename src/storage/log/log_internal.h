/* SPDX-License-Identifier: Apache-2.0 */
/* log_internal — declarations that the files of the log share. There is one struct log per node. It has a journal
 * (slots, open block, block in flight), groups with their uncheckpointed entries, at most one checkpoint at a time, and
 * the reads and installs in progress.
 *
 *   log.c log_group.c ─> journal.c ──(one block in flight)──> slots
 *        │                  │ durable
 *        │                  └─> checkpoints.c ──(one checkpoint)──> segments, state store ──> CHECKPOINT ──> free slots
 *        └──> read.c: blocks in memory, slots, segments          recovery/: loads all of it at start
 *
 * All of it belongs to the loop thread. A job on a worker accesses only the data of its own struct. */
#ifndef THEBES_LOG_INTERNAL_H
#define THEBES_LOG_INTERNAL_H

#include "checkpoint/checkpoints.h"
#include "dead_damage.h"
#include "encryption/encryption.h"
#include "file_watch.h"
#include "identity.h"
#include "journal/journal.h"
#include "obstacle.h"
#include "pacer/pacer.h"
#include "journal/place.h"
#include "state/batch_file.h"
#include "state/state_copy.h"
#include "state/state_space.h"
#include "thebes/bottleneck.h"
#include "thebes/log_pack.h"
#include "thebes/log_space.h"

/* ---- space (admission.c) ---- */

struct space {
	uint64_t free_bytes, total_bytes; /* as of asked_ns */
	struct space_trend trend;
	uint64_t asked_ns, asked_number;
	uint64_t checkpointed_bytes; /* since asked_ns: neither free_bytes nor the journal accounts for them */
	bool is_known, is_asking;
	struct io_job job;
	struct log *log;
	char *dir; /* owned: the worker's copy */
	uint64_t job_free, job_total;
	enum err job_result;
};
void space_step(struct log *l);
/* Returns the first mark (S16). A large state store raises it. */
uint64_t space_low_mark(const struct log *l);
/* Returns true if free space is below the first mark (S16): only records that free space are admitted. */
bool space_is_low(const struct log *l);
/* Returns the free space on the disk, less the size of the entries that wait in the journal. */
uint64_t space_left(const struct log *l);

/* ---- a disk that hangs (disk_watch.c) ---- */

enum disk_wait { DISK_WAIT_SYNC, DISK_WAIT_READ, DISK_WAIT_CHECKPOINT, DISK_WAIT_END };
struct disk_watch {
	struct io_timer timer;
	uint64_t position[DISK_WAIT_END]; /* at the last tick */
	unsigned ticks[DISK_WAIT_END];    /* without progress */
	uint64_t reads_done;
	const char *hang; /* static; NULL: none */
	uint64_t hang_ns; /* when it was noticed */
};
void disk_watch_start(struct log *l); /* a job was submitted */
void disk_watch_stop(struct log *l);

/* ---- packing (pack_jobs.c) ---- */

struct pack_jobs {
	struct packer *packer; /* owned; NULL in a log that is only checked */
	struct list all;       /* of struct log_pack_job */
	uint64_t queued_bytes; /* of their plain batches */
	struct bottleneck disk;
	uint64_t saved_bytes;   /* by the packed entries that were appended since the last block became durable */
	uint64_t latency_ns;    /* of a small block */
	uint64_t block_done_ns; /* of the last block */
};
void pack_jobs_init(struct log *l);
void pack_jobs_deinit(struct log *l);
void pack_jobs_block_done(struct log *l, uint64_t bytes, struct block_times times);

/* ---- the whole ---- */

struct log {
	struct io *io;              /* borrowed */
	struct diag *diag;          /* borrowed */
	struct log_options options; /* dir and side_dir are owned */
	struct io_file *lock;       /* owned */
	struct identity identity;
	struct block_key key; /* secret; use is set per call */
	struct state *state;  /* owned */
	struct state_copy state_copy;
	struct state_space state_space;
	struct encryption *encryption; /* owned; NULL: the store has no key */

	struct log_group **groups; /* owned, in order of id */
	uint32_t groups_count, groups_cap;

	struct journal journal;
	struct journal_place place;
	struct checkpoints checkpoints;
	struct space space;
	struct disk_watch disk_watch;
	struct file_watch *file_watch; /* owned; NULL until log_watch_files */
	struct obstacle_watch obstacle;
	struct pacer pacer;
	struct delays delays;
	struct erase erase;
	struct pack_jobs packs;
	struct scrub *scrub;                            /* owned; NULL until log_scrub_configure */
	uint64_t unapplied_bytes, uncheckpointed_bytes; /* of all groups */
	struct adopt_job *adopting;                     /* owned, while the identity is rewritten */
	struct index_job *index_job;                    /* owned, while an .idx file is rewritten */
	struct list reads;                              /* of struct log_read.link: reads in progress */
	struct list installs;                           /* of struct log_install.link */
	bool has_no_installed;                          /* no group has is_installed set; false: unknown */
	uint32_t jobs; /* running on workers; memory must not be freed before they are done */

	bool lacks_groups;                          /* damage may have taken groups whose ids are not known */
	ARRAY(struct deleted_group) deleted_groups; /* those whose records a start may still read (other_history.c) */
	uint64_t deleted_id_max;
	bool is_started; /* the first turn has come */
	bool is_dead;    /* fatal was called (S17) */
	bool is_closing;
	uint64_t closing_ns; /* since when */
	void (*closed)(void *arg);
	void *closed_arg;
	struct io_task closed_task;
};

static inline uint64_t saturating_sub(uint64_t a, uint64_t b) { return a > b ? a - b : 0; }
static inline struct slot *journal_slot(const struct log *l, uint64_t use)
{
	ASSERT(use > 0);
	return &l->journal.slots[(use - 1) % l->journal.slot_count];
}
/* Returns a position across all uses of the journal, which rises with time. */
static inline uint64_t journal_pos(const struct log *l, uint64_t use, uint64_t offset)
{
	return use * l->journal.slot_bytes + offset;
}
/* Returns how many records fit into the journal at most. */
static inline uint64_t journal_records_max(const struct log *l)
{
	return l->journal.slot_count * l->journal.slot_bytes / RECORD_HEAD_BYTES * PACK_RATIO_MAX;
}
void log_fail_stop(struct log *l, const char *fmt, ...) printf_like(2, 3);
void log_job(struct log *l, enum io_pool pool, struct io_job *j); /* submits and counts */
void log_job_done(struct log *l);
void log_note_deleted_group(struct log *l, uint64_t id, uint64_t use); /* `use` has its GONE record */
/* Writes these copies of the identity again (bits 0 and 1). It must not be being written. */
void log_repair_identity(struct log *l, unsigned copies);
void scrub_stop(struct log *l); /* the log closes */
void scrub_free(struct log *l);
struct log_group *log_group_new(struct log *l, uint64_t id);
void log_group_free(struct log_group *g);
void log_group_insert(struct log *l, struct log_group *g);
void log_group_remove(struct log *l, struct log_group *g);
uint64_t log_group_first_index(const struct log_group *g);
static inline bool log_has_bug(const struct log *l, enum fault f) { return diag_fault(l->diag, f); }

/* ---- reading, installing ---- */

/* "DIR/groups/<id>/<generation>/state". */
const char *install_state_path(const struct segment_place *p, struct buf *path);
/* Verifies the file `state` of an install, one encoded state_batch. ERR_CORRUPT: size or crc differ from INSTALL.
 * Blocking. */
must_check enum err install_scan_state(
	struct io *io, const struct segment_place *place, uint64_t bytes, uint32_t crc, struct batch_file *out);

/* Begins to build the .idx of a sealed segment again. Returns false while another one is being built. */
bool read_rebuild_index(struct log *l, const struct log_group *g, const struct segment_info *s);
void read_cancel_group(struct log_group *g);
void read_deinit(struct log *l);
void install_deinit(struct log *l);
void install_step(struct log *l);
/* Completes the install whose state is now in the state store, by a recorded checkpoint. ERR_CORRUPT: the file
 * `state` was damaged, and the group is in doubt. */
void install_checkpointed(struct log_group *g, enum err e);
void install_abort_group(struct log_group *g);
/* Gives up all installs when the log closes and there is no space for them. install_step completes them with
 * ERR_CLOSED. */
void install_abandon_all(struct log *l);

#endif
