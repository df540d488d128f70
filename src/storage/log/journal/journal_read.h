/* SPDX-License-Identifier: Apache-2.0 */
/* journal_read — reads entries from the slots, on a worker. */
#ifndef THEBES_LOG_JOURNAL_READ_H
#define THEBES_LOG_JOURNAL_READ_H

#include "entry_locations.h"
#include "segments/segment.h"

/* Entries to read from the slots (journal_read.c). */
struct fetch_item {
	uint64_t index;
	uint32_t use, offset_div8, body_bytes;
};
struct fetch_items {
	ARRAY(struct fetch_item);
};

void fetch_items_push(struct fetch_items *l, uint64_t index, const struct entry_location *location);
struct fetch {
	struct io *io;          /* for fetch_copy_intact */
	struct io_file **files; /* borrowed: of all slots */
	uint32_t slot_count;
	/* private: */
	struct buf bytes; /* owned */
	uint32_t use;
	uint64_t from;
};
/* Reads and verifies the first of the items; the others are those that will be read next. *entry is borrowed until
 * the next call. ERR_CORRUPT: the entry is missing or damaged. */
must_check enum err fetch_entry(struct fetch *f, uint64_t group, const struct fetch_item *items, size_t count,
	struct entry_head *h, struct slice *entry);
struct io_file **fetch_files(const struct log *l); /* the caller's to free */
/* Appends an entry with only the undamaged records of a damaged one. ERR_CORRUPT: there are none. */
must_check enum err fetch_copy_intact(
	const struct fetch *f, const struct segment_place *place, const struct fetch_item *item, struct buf *out);

#endif
