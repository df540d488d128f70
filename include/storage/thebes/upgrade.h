/* SPDX-License-Identifier: Apache-2.0 */
/* upgrade — decides when the format level of the store rises (S20). A newer binary keeps the level that it finds, and
 * writes nothing of a higher one, so the older binary can be started again.
 *
 *   every member runs a binary of a higher level ──an operator finishes the upgrade, or 24 hours pass──> one node
 *   raises the level of its store ──its STATUS──> the others raise theirs (src/storage/peer/peers.c)
 *
 * Part of the membership module, but also used by a single node. Loop thread only. */
#ifndef THEBES_UPGRADE_H
#define THEBES_UPGRADE_H

#include "thebes/catalogue.h"
#include "thebes/objects.h"
#include "thebes/peer.h"

/* By value in its owner. The pointers are borrowed. */
struct upgrade {
	struct io *io;
	struct diag *diag;
	struct log *log;
	struct catalogue *catalogue;
	const struct peers *peers; /* NULL on a single node */
	/* Returns true while only an operator may finish the upgrade, because that changes stored work. May be NULL. */
	bool (*needs_confirmation)(const void *arg);
	const void *confirmation_arg;
	bool has_logged_confirmation;
	struct io_timer timer;
	uint64_t possible_since_ns; /* 0: a member has not shown a newer binary yet */
	struct io_timer end_timer;
	struct object_req end_req;
	bool is_storing_end;
};

void upgrade_init(struct upgrade *u, struct io *io, struct diag *diag, struct log *log, struct catalogue *catalogue,
	const struct peers *peers);
void upgrade_deinit(struct upgrade *u); /* also for a zeroed one */

/* Returns true if the upgrade is unfinished, and all members are ready for its end. */
bool upgrade_can_finish(const struct upgrade *u);
/* Begins to raise the level to that of this binary; log_identity shows the result. Returns false and appends the reason
 * if a member is down or has an older binary. */
must_check bool upgrade_finish(struct upgrade *u, struct buf *why);
/* Appends `,"format":{…}` with the level of this node's store, the highest one of any binary, and the obstacles. */
void upgrade_print(struct buf *b, const struct upgrade *u);

/* ---- the end of level 5, which the catalogue's leader stores after the raise ---- */

struct level_end {
	int64_t time_ns;
	uint64_t next_group; /* streams with a lower id were created before it */
};
must_check bool level_end_find(const struct catalogue *catalogue, struct level_end *out);
/* Returns true if the store has left level 5, and this node's catalogue does not have the end yet. */
bool level_end_is_due(const struct log *log, const struct catalogue *catalogue);
void level_end_start(struct upgrade *u); /* called by upgrade_init */

#endif
