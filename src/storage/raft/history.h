/* SPDX-License-Identifier: Apache-2.0 */
/* history — the entries with which the last terms of a log begin. Pure functions.
 *
 * Raft takes two entries with the same index and term for equal. That fails when disks are put back, because a term is
 * then used a second time. So a leader puts a random id into the first entry of its term, and two logs are equal up to
 * an index if the term, and its id, are equal there.
 *
 *   term starts: { u64 index, u64 term, u64 id } with rising indexes and terms */
#ifndef THEBES_RAFT_HISTORY_TERM_STARTS_H
#define THEBES_RAFT_HISTORY_TERM_STARTS_H

#include "thebes/base.h"

enum { HISTORY_TERM_START_BYTES = 24, HISTORY_TERM_STARTS_MAX = 32 };

struct term_start {
	uint64_t index, term;
	uint64_t id; /* 0: not known. The term may then begin before `index` */
};

/* One log. The terms of entries before the first term start are not known. */
struct history {
	struct slice term_starts;
	uint64_t last; /* index of its last entry */
};

static inline size_t term_start_count(struct slice term_starts) { return term_starts.n / HISTORY_TERM_START_BYTES; }
struct term_start term_start_at(struct slice term_starts, size_t position);
struct term_start history_last_term_start(struct slice term_starts); /* zeroed if there is none */
void term_start_add(struct buf *term_starts, struct term_start term_start);
bool history_is_valid(const struct history *h);
/* Returns the start of the term that the entry has; zeroed if that is not known. */
struct term_start history_find(const struct history *h, uint64_t index);
/* Returns true if the logs are proven to differ in an entry up to `index`. */
bool histories_differ(const struct history *a, const struct history *b, uint64_t index);
/* Returns the index up to which the logs are proven to be equal. */
uint64_t histories_shared_index(const struct history *a, const struct history *b);
/* Returns the first index of a term that both logs have, under different ids; 0: there is none. The index is that in `a`. */
uint64_t histories_repeated_term(const struct history *a, const struct history *b);

#endif
