/* SPDX-License-Identifier: Apache-2.0 */
/* scrub — what the parts of a pass share. One job runs at a time, and reads about a slice.
 *
 *   scrub.c           schedule, rate, reports       scrub_files.c     identity, state store, names of the journal
 *   scrub_journal.c   blocks, then entries          scrub_segments.c  segments and their index files
 *   scrub_findings.c  the damage that is left, also after a restart */
#ifndef THEBES_LOG_SCRUB_INTERNAL_H
#define THEBES_LOG_SCRUB_INTERNAL_H

#include "journal/journal_read.h"
#include "log_internal.h"
#include "scrub/findings.h"
#include "thebes/log_scrub.h"

#define SCRUB_REMEDY_REPLICAS "The replica is repaired from the others, if there are any"

/* A pass goes through the phases in this order. */
enum scrub_phase { SCRUB_IDENTITY, SCRUB_STATE, SCRUB_NAMES, SCRUB_BLOCKS, SCRUB_ENTRIES, SCRUB_SEGMENTS, SCRUB_IDLE };

enum scrub_step {
	SCRUB_READS, /* a job was submitted: it ends with scrub_job_done */
	SCRUB_WAITS, /* for other work of the log */
	SCRUB_PHASE_ENDS,
};

struct scrub_files {
	bool has_read;      /* in this phase */
	uint64_t counter;   /* of the identity, when the job began */
	bool is_damaged[2]; /* the copies of the identity */
	/* SCRUB_NAMES */
	uint64_t first_use, last_use; /* of the slots that a start would read */
	uint64_t missing_use;         /* the last of them without a file; 0: none */
	bool lacks_summary, creates_summary;
	struct io_file *new_summary_file; /* owned, or NULL */
};

struct scrub_journal {
	uint64_t end_pos; /* journal_pos up to which the pass verifies; 0: not begun */
	uint64_t use, offset;
	uint64_t number;      /* expected in the next block; 0: unknown */
	uint64_t damaged_use; /* 0: all blocks are intact */
	/* SCRUB_ENTRIES */
	uint64_t group, index; /* the last entry that is done */
	uint64_t group_last;   /* the group's last entry when its turn came; 0: not yet */
	bool has_damaged_entry;
	bool has_read_entries;
	unsigned waits, checkpoints; /* until the damaged slot is free */
	/* of the job */
	struct block_key key;
	struct io_file **files; /* owned array */
	uint32_t slot_count;
	uint64_t end_offset;
	bool is_at_end, is_damaged;
	bool lacks_blocks;          /* before the first one of this use */
	struct fetch_items fetches; /* the job leaves the damaged ones */
	struct buf intact;          /* owned: these entries with only their intact records */
};

struct scrub_segments {
	bool has_begun, has_wrapped;
	uint64_t start_group, start_index; /* the walk begins behind this entry, and ends at it */
	uint64_t group, index;             /* the last entry that is done */
	uint64_t group_last;               /* the group's last checkpointed entry when its turn came; 0: not yet */
	/* the current segment */
	struct segment_place place;
	struct segment_verification verification;
	struct segment_survey survey; /* so far */
	uint32_t judged_count;        /* of its damages */
	bool needs_rewrite, needs_index;
	struct group_loss missing;    /* so far */
	struct segment_range lacking; /* the first and the last entry at which they were found */
	/* of the job */
	ARRAY(struct entry_gap) gaps;
};

struct scrub {
	struct log *log;
	struct log_scrub_options options;
	enum scrub_phase phase;
	struct io_timer timer;
	uint64_t opened_ns, begun_ns; /* begun_ns: of the last pass; 0: none */
	uint64_t retry_ns;            /* when a pass that could not read is repeated; 0: the last one could */
	struct log_scrub_pass current, last;
	uint64_t pass_number; /* in this process, from 1 */
	bool needs_recheck;   /* an earlier process has left findings */
	bool is_recheck;      /* the current pass verifies only their places, and is not reported as a pass */
	struct findings findings;
	struct findings_file {
		struct io_job job;
		struct buf bytes; /* owned; the worker's while is_writing */
		enum err result;
		bool is_stale, is_writing, has_failed;
	} file;
	struct buf finding; /* owned */
	int64_t finding_wall_ns;
	struct io_file *old_summary_file; /* owned, or NULL: was unlinked. The block in flight may still use it */

	/* While is_reading, the worker owns the parts below. */
	bool is_reading, is_cancelled, is_requested;
	struct io_job job;
	struct pace pace;
	void (*job_read)(struct io_job *job);
	uint64_t job_begun_ns, job_bytes, slice_bytes;
	enum err job_result;
	void (*job_take)(struct scrub *s);
	struct scrub_files files;
	struct scrub_journal journal;
	struct scrub_segments segments;
};

/* Runs `run` on the disk pool, and then `take` on the loop, unless the pass has ended or job_result is an error. `run` adds
 * what it reads to job_bytes. */
enum scrub_step scrub_submit(struct scrub *s, void (*run)(struct io_job *job), void (*take)(struct scrub *s));
/* For work that another part of the log submits: call the first before it, and the second when it is done. */
void scrub_job_begin(struct scrub *s, void (*take)(struct scrub *s));
void scrub_job_done(struct scrub *s);
/* Logs and counts a damaged place. `remedy` says what is done about it, NULL if nothing can be. Returns true if the caller
 * is to do that. */
bool scrub_report(struct scrub *s, const char *remedy, const char *format, ...) printf_like(3, 4);
/* Returns true if the group has an owner whose state describes its files. */
bool scrub_can_judge(const struct log_group *g);
/* Reports damage to entries that are needed, and puts the group in doubt. */
void scrub_doubt(struct scrub *s, struct log_group *g, struct segment_range range, const char *place);

/* Returns the group, and the position of the segment in its list; NULL if the segment was dropped or rewritten. */
struct log_group *finding_segment(struct log *l, const struct finding_place *p, uint32_t *at);
struct finding_place scrub_segment_place(const struct scrub *s); /* of the current segment */
void scrub_findings_load(struct scrub *s);                       /* blocks */
void scrub_findings_save(struct scrub *s);                       /* if the file is behind */
/* Records s->finding. `is_repaired`: its repair begins. */
void scrub_findings_add(struct scrub *s, const struct finding_place *place, bool is_repaired);
/* Removes the finding of a place that this pass has verified to its end, unless the pass has found damage there. */
void scrub_findings_verified(struct scrub *s, const struct finding_place *place);
void scrub_findings_trim(struct scrub *s); /* removes those whose segments are gone */
void scrub_findings_status(const struct scrub *s, struct log_scrub_status *status);

enum scrub_step scrub_identity_step(struct scrub *s);
enum scrub_step scrub_state_step(struct scrub *s);
enum scrub_step scrub_names_step(struct scrub *s);
enum scrub_step scrub_blocks_step(struct scrub *s);
enum scrub_step scrub_entries_step(struct scrub *s);
enum scrub_step scrub_segments_step(struct scrub *s);

#endif
