/* SPDX-License-Identifier: Apache-2.0 */
/* prefix_index — the ids of a subject table whose names may have given tokens. A tree of the names would take more
 * memory than the table, and has no order by id, on which paused searches rely. So ranges of ids have Bloom filters of
 * their prefixes, and of the tokens that may follow a wildcard, on two levels, at 8 bytes for each id:
 *
 *   name a.7.x ─> prefixes "a." and "a.7.", token 1 "7", token 2 "x"
 *              ─> the filter of its section (1,024 ids) and that of its group (32 ids)
 *
 * A filter never misses a key. It may report one that no name has, so a search compares the names of the group.
 * A section gets its filters when the table has all its ids: a small table has no index. The index is not stored. */
#ifndef THEBES_STREAM_PREFIX_INDEX_H
#define THEBES_STREAM_PREFIX_INDEX_H

#include "subject_table.h"

enum { PREFIX_GROUP_IDS = 32, PREFIX_SECTION_IDS = 1024 };
enum { PREFIX_BYTES_MAX = 256 }; /* longer prefixes are not indexed */
enum { PREFIX_TOKENS_MAX = 16 }; /* nor later tokens */

struct prefix_key {    /* the position of a prefix or a token in the filters */
	uint64_t bits; /* in one word of each */
	uint32_t section_word, group_word;
};

/* The prefix ends with a dot, and has at most PREFIX_BYTES_MAX bytes. */
struct prefix_key prefix_key_make(const struct subject_table *t, struct slice prefix);
/* The first token has the number 0, and is not indexed; `number` is below PREFIX_TOKENS_MAX. */
struct prefix_key prefix_key_of_token(const struct subject_table *t, size_t number, struct slice token);
/* Both return false only if no name in the section, or the group, of this id has the key. */
bool prefix_index_section_may_have(const struct subject_table *t, uint32_t id, const struct prefix_key *key);
bool prefix_index_group_may_have(const struct subject_table *t, uint32_t id, const struct prefix_key *key);

/* For subject_table.c, which calls them after the change. */
void prefix_index_on_added(struct subject_table *t, uint32_t id);
void prefix_index_on_removed(struct subject_table *t, uint32_t id);
void prefix_index_extend(struct subject_table *t); /* indexes the sections that have become complete */
void prefix_index_deinit(struct subject_table *t);

#endif
