/* SPDX-License-Identifier: Apache-2.0 */
/* state_table — a part of the machine that is in the state store. Each table is one row of state_tables.c, from which
 * capture.c creates, captures, restores and frees it.
 *
 * A table has values, items, or both. A value has a fixed key, and is small enough to be written when a capture begins.
 * Items have numbers, and the changed ones are written over many turns (dirty_set.h). */
#ifndef THEBES_STREAM_STATE_TABLE_H
#define THEBES_STREAM_STATE_TABLE_H

#include "thebes/state.h"

enum { STATE_TABLE_VALUES_MAX = 3 };

struct state_value {
	const char *key;
	enum err (*restore)(void *table, struct slice value);
};

/* The key of an item is `key` and then its number, as u64 big-endian. */
struct state_items {
	uint8_t key;         /* 0: the table has no items */
	size_t dirty_offset; /* of their struct dirty_set in the machine */
	/* Appends the item as a change of the state store; also if it was removed. */
	void (*write)(const void *table, uint64_t number, struct state_batch *batch);
	enum err (*restore)(void *table, uint64_t number, struct slice value);
	bool unmarks_restored; /* `restore` marks the items as changed, and machine_restored undoes that */
	size_t (*estimate_bytes)(const void *table, size_t count); /* of so many items in a batch; may be NULL */
};

/* Each function may be NULL. Those that return an error return ERR_CORRUPT. */
struct state_table {
	size_t offset; /* in the machine, of what the functions get as `table`; 0: they get the machine */
	void (*init)(void *table /* zeroed */, uint8_t item_key, uint64_t seed);
	void (*deinit)(void *table);

	void (*mark_all)(void *table);                           /* before a capture of everything */
	void (*capture)(void *table, struct state_batch *batch); /* writes the values */
	void (*checkpointed)(void *table);                       /* the captured values are durable */

	struct state_value values[STATE_TABLE_VALUES_MAX];
	struct state_items items;
	enum err (*restored)(void *table); /* after the last key of all tables */
};

extern const struct state_table state_tables[];
extern const struct state_table *const state_tables_end;

#endif
