/* SPDX-License-Identifier: Apache-2.0 */
/* finished_table — the finished jobs of a stream, by the sequences of their records and of their jobs. Ids and results
 * stay in the log. The state store has the entries in blocks of 256 sequences, so a checkpoint writes only both ends. */
#ifndef THEBES_STREAM_FINISHED_TABLE_H
#define THEBES_STREAM_FINISHED_TABLE_H

#include "dirty_set.h"
#include "job_table.h"
#include "thebes/base/sorted_map.h"
#include "thebes/stream/finished.h"

enum { FINISHED_KEY = 'z' };
#define FINISHED_TAKEN_KEY "zt"     /* totals.taken_seqs */
enum { FINISHED_COST_BYTES = 96 };  /* of memory for an entry, with its places in both maps */
enum { FINISHED_BARE_BYTES = 104 }; /* of the record of a job without an id, a name and a result */

/* The jobs with an id, or those without one. */
struct finished_class {
	uint64_t count, bytes;
	uint64_t from_seq; /* none has a lower sequence */
};

/* Zeroed, it is empty. */
struct finished_table {
	struct sorted_map by_seq; /* of struct finished_entry (owned) */
	struct sorted_map by_job; /* the same, under first_seq and last_seq */
	struct finished_totals totals;
	struct finished_class classes[2]; /* by has_id */
	union finished_slot *spare;       /* owned list: the memory of evicted entries, for the next ones */
	size_t spare_count;
	struct dirty_set dirty; /* by block number */
};

void finished_table_deinit(struct finished_table *t);
/* Returns false, and adds nothing, if the sequences of the entry do not rise, or its job has an entry. */
must_check bool finished_table_add(struct finished_table *t, const struct finished_entry *entry);
void finished_table_remove(struct finished_table *t, const struct finished_entry *entry); /* frees it */
/* Moves an entry to the class of the jobs with an id. */
void finished_table_note_id(struct finished_table *t, uint64_t seq);
void finished_table_note_ids(struct finished_table *t, const struct job_table *ids); /* after both are restored */
/* Returns the first entry of a class from a sequence on; NULL: none. */
const struct finished_entry *finished_table_next_of(struct finished_table *t, bool has_id, uint64_t from);
/* Takes the sequence of the record, or one of its job. NULL: there is none. */
const struct finished_entry *finished_table_find(const struct finished_table *t, uint64_t seq);

static inline const struct finished_entry *finished_table_next(const struct finished_table *t, uint64_t from)
{
	return t->by_seq.count ? sorted_map_next(&t->by_seq, from) : NULL;
}

static inline const struct finished_entry *finished_table_get(const struct finished_table *t, uint64_t seq)
{
	return t->by_seq.count ? sorted_map_get(&t->by_seq, seq) : NULL;
}

/* For captures, as in expiries.h. */
void finished_table_mark_all(struct finished_table *t);
void finished_table_capture(const struct finished_table *t, struct state_batch *batch); /* the value `zt` */
must_check enum err finished_table_restore_taken(struct finished_table *t, struct slice value);
void finished_table_write(const struct finished_table *t, uint64_t number, struct state_batch *batch);
must_check enum err finished_table_restore(struct finished_table *t, uint64_t number, struct slice value);

#endif
