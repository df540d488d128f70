/* SPDX-License-Identifier: Apache-2.0 */
/* upgrade — decides when the format level of the store rises (S20). A newer binary keeps the level that it finds, and
 * writes nothing of a higher one, so the older binary can be started again.
 *
 *   every member runs a binary of a higher level ──an operator finishes the upgrade, or 24 hours pass──> one node
 *   raises the level of its store ──its STATUS──> the others raise theirs (src/peer/peers.c)
 *
 * Part of the membership module, but also used by a single node. Loop thread only. */
#ifndef THEBES_UPGRADE_H
#define THEBES_UPGRADE_H

#include "thebes/catalogue.h"
#include "thebes/peer.h"

/* By value in its owner. The pointers are borrowed. */
struct upgrade {
	struct io *io;
	struct diag *diag;
	struct log *log;
	const struct catalogue *catalogue;
	const struct peers *peers; /* NULL on a single node */
	struct io_timer timer;
	uint64_t possible_since_ns; /* 0: a member has not shown a newer binary yet */
};

void upgrade_init(struct upgrade *u, struct io *io, struct diag *diag, struct log *log,
	const struct catalogue *catalogue, const struct peers *peers);
void upgrade_deinit(struct upgrade *u); /* also for a zeroed one */

/* Begins to raise the level to that of this binary; log_identity shows the result. Returns false and appends the reason
 * if a member is down or has an older binary. */
must_check bool upgrade_finish(struct upgrade *u, struct buf *why);
/* Appends `,"format":{…}` with the level of this node's store, the highest one of any binary, and the obstacles. */
void upgrade_print(struct buf *b, const struct upgrade *u);

#endif
