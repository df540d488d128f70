/* SPDX-License-Identifier: Apache-2.0 */
/* place — the folder of the journal, in the store or apart from it (docs/internals/storage.md#a-journal-apart). */
#ifndef THEBES_LOG_PLACE_INTERNAL_H
#define THEBES_LOG_PLACE_INTERNAL_H

#include "thebes/io_file_system.h"
#include "thebes/log.h"

#define JOURNAL_FOLDER "journal"
#define JOURNAL_PLACE_FILE "journal-place" /* in the store: `u64 durable block`, then `root` */
#define JOURNAL_LOST_FILE "journal-lost"   /* in the store: an operator has given the journal up */

struct journal_place {
	char *root;           /* owned: the store's directory, or journal.dir */
	char *dir;            /* owned: root/journal. Both are fixed before the first job, so workers may read them */
	struct io_file *lock; /* owned; only apart */
	bool is_apart, shares_device;
	enum io_file_system store_file_system, journal_file_system;
	unsigned added_blocks; /* empty ones, by a start at a new place */

	uint64_t block; /* in the last write of JOURNAL_PLACE_FILE, whatever its result */
	bool is_writing, has_failed;
	struct io_timer timer;
	struct io_job job;
	enum err result;
};

/* Sets the paths. `apart` NULL: the journal is in the store. */
void journal_place_set(struct log *l, const char *apart);
void journal_place_deinit(struct log *l);
/* Return the path of a file in the journal's folder, in `out`. */
const char *journal_file_path(const struct log *l, const char *name, struct buf *out);
const char *journal_slot_path(const struct log *l, uint32_t slot, struct buf *out);

/* Reads JOURNAL_PLACE_FILE. ERR_NOT_FOUND, ERR_CORRUPT and errors of io. Blocking. */
must_check enum err journal_place_read(const struct log *l, uint64_t *block, struct buf *root);
/* Writes it with the last durable block. Blocking, before the loop runs. */
must_check enum err journal_place_write_now(struct log *l);
/* Writes it within a second if the journal has advanced; at once while the log closes. Does nothing unless apart. */
void journal_place_step(struct log *l);

#endif
