/* SPDX-License-Identifier: Apache-2.0 */
/* loss — the sequences of lost messages, in a form that fits into a report. Part of the module log. */
#ifndef THEBES_LOSS_H
#define THEBES_LOSS_H

#include "thebes/base.h"

struct group_seqs {
	uint64_t first, last;
};

enum { GROUP_LOSS_RANGES_MAX = 32 };
struct group_loss {
	uint64_t count;
	uint64_t last_seq; /* the last sequence that was found */
	unsigned range_count;
	struct group_seqs ranges[GROUP_LOSS_RANGES_MAX]; /* if there are more, the last one covers the rest */
};
/* Adds sequences above all earlier ones. */
void group_loss_add(struct group_loss *loss, uint64_t first, uint64_t last);
/* Appends the sequences, for example "7, 100 to 120". */
void group_loss_print(struct buf *b, const struct group_loss *loss);
/* Appends the number and the first few ranges, for example "22 messages (sequences 7, 100 to 120)". */
void group_loss_print_short(struct buf *b, const struct group_loss *loss);

#endif
