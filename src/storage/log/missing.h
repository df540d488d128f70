/* SPDX-License-Identifier: Apache-2.0 */
/* missing — the functions of missing.c that only the log uses. */
#ifndef THEBES_LOG_MISSING_INTERNAL_H
#define THEBES_LOG_MISSING_INTERNAL_H

#include "thebes/log_missing.h"

struct missing {
	bool is_watched; /* log_missing_watch was called for the present owner and generation */
	/* Sequences without a record, of which the index had some. In order, and not touching */
	ARRAY(struct group_seqs) gaps;
	uint32_t repairs; /* counts stored repairs, which fill gaps that an earlier read may have seen */
};

/* Returns true if the group's entries can be compared with its owner's index now. */
bool missing_can_judge(const struct log_group *g);
/* Records the gap if the index has a message in it, and returns true then. Adds these messages to `loss`, which may be NULL. */
bool missing_note(struct log_group *g, struct group_seqs gap, struct group_loss *loss);
/* Puts the group in doubt for the recorded gaps. The messages belong at or before the entry `index`. */
void missing_doubt(struct log_group *g, uint64_t index);
void missing_forget(struct log_group *g);
/* Appends a sentence about the messages, without its full stop. */
void missing_print(struct buf *b, const struct group_loss *loss);

#endif
