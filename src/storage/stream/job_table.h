/* SPDX-License-Identifier: Apache-2.0 */
/* job_table — the fingerprints of job ids by sequence, and the sequences by fingerprint. Plain data, without any rule
 * about jobs (job_ids.h has those). An empty table takes no memory.
 *
 *   pages    entries in the order of their sequences. A page is limited by its count, not by a range, so that rare
 *            survivors cost no more than dense ones. The state store gets them in blocks of 256 sequences
 *   shards   hash tables with the newest sequence of each fingerprint. Each is resized by itself, so a resize moves
 *            1/64 of the ids
 *   reused   the older sequences of the fingerprints that have several */
#ifndef THEBES_STREAM_JOB_TABLE_H
#define THEBES_STREAM_JOB_TABLE_H

#include "dedup/fingerprint.h"
#include "dirty_set.h"
#include "thebes/base/sorted_map.h"

enum { JOB_TABLE_KEY = 'x' };

struct job_entry {
	uint64_t seq;
	struct fingerprint id;
};

struct reused_id {
	struct fingerprint id;
	struct buf older;    /* rising u64; never empty */
	uint64_t resent_seq; /* for job_ids.c; 0 when new */
};

struct job_table {
	struct sorted_map pages;  /* of struct job_page (owned), by the highest sequence that a page may have */
	struct job_shard *shards; /* owned; NULL while the table is empty */
	struct map reused;        /* of struct reused_id (owned), by fingerprint */
	uint64_t count;
	uint64_t hash; /* sum over all entries */
	uint64_t seed;
	struct dirty_set dirty; /* by block number */
};

void job_table_init(struct job_table *t, uint64_t seed);
void job_table_deinit(struct job_table *t);
/* Adds an entry whose sequence is higher than all others. */
void job_table_add(struct job_table *t, uint64_t seq, struct fingerprint id);
void job_table_remove(struct job_table *t, uint64_t seq); /* if it has an entry */

/* Return the entry of a sequence, or the first one from it on; NULL: none. Borrowed until the next change. */
const struct job_entry *job_table_get(const struct job_table *t, uint64_t seq);
const struct job_entry *job_table_next(const struct job_table *t, uint64_t from);
/* Returns a sequence that follows about `count` entries from `from` on; UINT64_MAX if there are fewer. */
uint64_t job_table_skip(const struct job_table *t, uint64_t from, uint64_t count);
uint64_t job_table_newest(const struct job_table *t, struct fingerprint id);          /* 0: none */
struct reused_id *job_table_reused(const struct job_table *t, struct fingerprint id); /* NULL: at most one entry */
static inline uint64_t reused_id_previous_seq(const struct reused_id *r)
{
	return le64_get(r->older.p + r->older.n - sizeof(uint64_t));
}

/* For captures. */
void job_table_mark_all(struct job_table *t);
/* Appends the block as a change of the state store; also if it is empty. */
void job_table_write(const struct job_table *t, uint64_t number, struct state_batch *batch);
/* Restores a block, in order of their numbers. ERR_CORRUPT. */
must_check enum err job_table_restore(struct job_table *t, uint64_t number, struct slice value);

#endif
