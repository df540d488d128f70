/* SPDX-License-Identifier: Apache-2.0 */
/* subject_table — the subjects of a stream by id and by name. A key-value bucket has one subject for each key, so a
 * subject takes only 36 bytes and its name, and no allocation of its own.
 *
 *   hash of the name ──> buckets[] ──> entries[id] ──next──> entries[id] …
 *                                           └──name_at──> names[id / 256]
 *
 * There are as many buckets as ids, and each new id splits one bucket (linear hashing). So growth never moves all
 * subjects at once. */
#ifndef THEBES_STREAM_SUBJECT_TABLE_H
#define THEBES_STREAM_SUBJECT_TABLE_H

#include "thebes/base.h"

enum { SUBJECT_PAGE_IDS = 256, SUBJECT_PREFETCH_MAX = 64 };

/* Pointers to entries and their names are borrowed until the next subject is added to the table. */
struct subject_entry {
	uint64_t incarnation : 48; /* tells the subject from an earlier one with the same id */
	uint64_t name_bytes : 16;  /* 0: the id is free */
	uint32_t hash;
	uint32_t next; /* in its bucket: id + 1; 0: none */
	uint32_t name_at : 30;
	/* The rest belongs to subjects.c, and is zero in a new entry. A subject with one message needs no history. */
	uint32_t has_history : 1;
	uint32_t is_kept : 1; /* without a history: `bytes` is the size of the message */
	uint32_t bytes;
	union {
		uint64_t seq;                    /* of the only message; 0: none yet */
		struct subject_history *history; /* owned */
	} msgs;
};

/* The names of SUBJECT_PAGE_IDS ids. Those of removed subjects stay until the page is full or has no others. */
struct subject_names {
	uint8_t *p; /* owned */
	uint32_t used, cap, live;
};

struct subject_table {
	struct subject_entry *entries;   /* owned: id_next of them */
	uint32_t *buckets;               /* owned: as many; id + 1 of the first entry, or 0 */
	struct subject_names *names;     /* owned */
	struct prefix_section *sections; /* owned: prefix_index.h */
	struct subject_run **runs;       /* owned, like each that is not NULL: subject_order.h */
	uint32_t count, id_next, id_cap, section_count, run_count;
	uint64_t name_bytes; /* of all subjects */
	uint64_t seed;
};

void subject_table_deinit(struct subject_table *t);
struct subject_entry *subject_table_find(const struct subject_table *t, struct slice name); /* NULL: none */
/* Adds a name of 1 to 65,535 bytes that the table does not have, under a free id. Any id from id_next on is free. */
struct subject_entry *subject_table_add(struct subject_table *t, struct slice name, uint32_t id);
void subject_table_remove(struct subject_table *t, struct subject_entry *e);
/* Fills a new table: adds a name like subject_table_add, but lookups do not find it before subject_table_index. */
struct subject_entry *subject_table_load(struct subject_table *t, struct slice name, uint32_t id);
/* Puts all loaded names into their buckets and the prefix index. Returns false if a name occurs twice. */
must_check bool subject_table_index(struct subject_table *t);
/* Returns true if the table exceeds the processor's caches, so that each lookup waits for memory. */
static inline bool subject_table_is_large(const struct subject_table *t) { return t->count >= 128 * 1024; }
/* Loads the memory for finding or adding up to SUBJECT_PREFETCH_MAX names at the same time. The table is not empty. */
void subject_table_prefetch(const struct subject_table *t, const struct slice *names, size_t count);

static inline struct subject_entry *subject_table_at(const struct subject_table *t, uint32_t id) /* NULL: it is free */
{
	return id < t->id_next && t->entries[id].name_bytes ? &t->entries[id] : NULL;
}
static inline uint32_t subject_table_id(const struct subject_table *t, const struct subject_entry *e)
{
	return (uint32_t)(e - t->entries);
}
static inline struct slice subject_table_name(const struct subject_table *t, const struct subject_entry *e)
{
	return slice_of(t->names[subject_table_id(t, e) / SUBJECT_PAGE_IDS].p + e->name_at, e->name_bytes);
}

#endif
