/* SPDX-License-Identifier: Apache-2.0 */
/* partial — damaged entries of the journal, kept until an operator decides. */
#ifndef THEBES_LOG_PARTIAL_H
#define THEBES_LOG_PARTIAL_H

#include "journal/journal_read.h"

/* Damaged entries of the journal. Some of their records may be undamaged. */
struct partial_entry {
	struct fetch_item at;
	uint64_t seq_last, term;
};
struct partial_entries {
	ARRAY(struct partial_entry);
};

/* `at` is the offset in the slot of this use. use 0: the entry has its own file. */
void partial_add(struct log_group *g, const struct entry_head *h, uint64_t use, uint64_t at);
/* Returns the damaged entry with this index, or NULL if there is none or an undamaged copy exists. */
const struct partial_entry *partial_find(const struct log_group *g, uint64_t index);
/* The same for an index that the stored state covers, if the entry cannot be an older one that was replaced. */
const struct partial_entry *partial_find_committed(const struct log_group *g, uint64_t index);
/* Reads the file of such an entry, with zeros in place of unreadable parts. ERR_CORRUPT: the file does not exist. */
must_check enum err partial_read(struct io *io, const char *dir, uint64_t group, uint64_t index, uint8_t *p, size_t n);

#endif
