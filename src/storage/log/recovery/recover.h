/* SPDX-License-Identifier: Apache-2.0 */
/* recover — the steps that open a store. They are in these files:
 *
 *   create_store.c      the lock, a new store, the identity
 *   raise.c             the store of an earlier version
 *   recover_place.c     the folder of the journal
 *   recover_slots.c     the files of the journal
 *   recover_state.c     the state store
 *   partial.c           damaged entries of the journal
 *   disprove.c          doubts whose cause is gone
 *   recover_installs.c  installs that a crash interrupted
 *   recover.c           the groups, and the order of the steps */
#ifndef THEBES_LOG_RECOVER_H
#define THEBES_LOG_RECOVER_H

#include "recovery/replay.h"

/* ---- functions for the rest of the log ---- */

/* Opens or creates the store, as described at log_open. */
must_check enum err recover_store(struct log *l, char *why, size_t why_bytes);
/* Returns the number of slots that the journal needs, given the space that damaged groups occupy in it (ring.c). */
uint32_t ring_wanted(const struct log *l);
/* Adds slots to the journal. Blocking, before the loop runs. The log must be opened again afterwards, whatever the
 * result is. */
must_check enum err ring_grow(struct log *l, uint32_t count);
/* The files in DIR/journal that a change of the number of slots left without their final names, after a crash. */
enum { RING_DELETED = UINT32_MAX };
struct ring_move {
	char from[24]; /* a name in DIR/journal */
	uint32_t to;   /* slot number, or RING_DELETED */
};
struct ring_moves {
	ARRAY(struct ring_move);
};
/* Returns the steps that give the slots their final names. Changes nothing. The caller frees out->p. */
must_check enum err ring_plan(const struct log *l, struct ring_moves *out);
/* Finds orphaned files in DIR/groups while starting, and queues them to be unlinked (orphans.c). */
must_check enum err orphans_unlink_later(struct log *l);

/* ---- shared by the steps ---- */

struct recovery_place {
	bool only_reads;    /* for log_check */
	bool is_given_up;   /* the store contains JOURNAL_LOST_FILE … */
	bool begins_anew;   /* … and the folder contains no journal */
	bool is_unfinished; /* the folder contains `birth` */
	bool has_moved;     /* the last start used another folder */
	uint64_t block;     /* from JOURNAL_PLACE_FILE; 0: none */
};

struct recovery {
	struct log *log;
	struct io *io;
	const char *dir;
	char *why;
	size_t why_bytes;
	struct buf path; /* owned */
	struct recovery_place place;
	struct replay replay;
	struct state_head head;
	bool is_scanned;    /* replay_scan has run */
	bool state_is_lost; /* both files of the state store are lost */
};

/* Return paths in the store, and in the folder of the journal. A path is valid until the next call of any of them. */
const char *recovery_path(struct recovery *s, const char *name);
const char *recovery_journal_path(struct recovery *s, const char *name);
const char *recovery_slot_path(struct recovery *s, uint32_t k);
/* Returns `e`. If it is an error, stores the message as the reason why the start fails. Only the first message is
 * kept. */
enum err recovery_fail(struct recovery *s, enum err e, const char *fmt, ...) printf_like(3, 4);
static inline enum err ok_if(enum err e, enum err also) { return e == also ? OK : e; }

/* ---- the steps ---- */

/* create_store.c: recover_lock takes the store's lock. recover_identity creates a store in an empty directory and loads
 * the identity (S4). */
must_check enum err recover_lock(struct recovery *s);
must_check enum err recover_identity(struct recovery *s);
/* raise.c, with the identity loaded. raise_check changes nothing, and fails if the store may not be raised. raise_store
 * needs the store key. */
must_check enum err raise_check(struct recovery *s);
must_check enum err raise_store(struct recovery *s);
/* recover_place.c (S28), in the order of their calls. recover_place_create claims the folder for a new store.
 * recover_place finds, locks and verifies it, and changes nothing. recover_place_replace begins an empty journal if the
 * operator has given up the old one. */
must_check enum err recover_place_create(struct recovery *s);
must_check enum err recover_place(struct recovery *s);
must_check enum err recover_place_replace(struct recovery *s);
/* Fails if the journal lies or lay apart. The state store is undamaged, and has a checkpoint that it does not allow. */
must_check enum err recover_place_refuse_state(struct recovery *s, uint64_t checkpoint);
/* Removes JOURNAL_PLACE_FILE, before a change after which a crash would leave a store that looks like an older copy. */
must_check enum err recover_place_forget(struct recovery *s);
must_check enum err recover_place_commit(struct recovery *s); /* before the first write to the journal */
must_check enum err recover_place_finish(struct recovery *s);
/* ring.c: finishes a change of the number of slots that a crash interrupted. */
must_check enum err recover_ring(struct recovery *s);
/* recover_slots.c: recover_slots opens the files of the journal (S5). recover_slot_sizes restores the size of missing
 * and short slots, after the doubts are recorded. */
must_check enum err recover_slots(struct recovery *s);
must_check enum err recover_slot_sizes(struct recovery *s);
/* Opens journal/current, or creates it. A new file is durable after the next sync of the directory. */
must_check enum err recover_summary_open(struct recovery *s);
/* recover_state.c: opens the state store and replays the journal (S10, S13). */
must_check enum err recover_state(struct recovery *s);
/* partial.c: copies damaged entries of the journal to files before their slots are reused. */
must_check enum err recover_partials(struct recovery *s);
/* disprove.c: versions up to 0.5.0 renamed a directory that they were not permitted to list. recover_segments_set_aside
 * moves the missing files of the group back from there. recover_doubt_is_refutable returns true if the doubt is only a
 * record about applied entries, for which this start has found no cause. */
must_check enum err recover_segments_set_aside(struct recovery *s, const struct log_group *g);
bool recover_doubt_is_refutable(const struct log_group *g);
/* recover_installs.c: finishes installs that a crash interrupted after their commit point (S19). */
must_check enum err recover_installs(struct recovery *s);
/* recover.c: writes the records of the start to the journal and frees the slots that it no longer needs. */
must_check enum err recover_write(struct log *l);

#endif
