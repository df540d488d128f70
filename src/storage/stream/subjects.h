/* SPDX-License-Identifier: Apache-2.0 */
/* subjects — the subjects of a stream and what the index records about their messages, with marks for the next
 * capture. */
#ifndef THEBES_STREAM_SUBJECTS_H
#define THEBES_STREAM_SUBJECTS_H

#include "dirty_set.h"
#include "subject_table.h"

struct subject_kept { /* size of an old message; only with max_msgs_per_subject or roll-ups */
	uint64_t seq, bytes;
};
/* Every subject with several messages has one. */
struct subject_history {
	uint64_t count, first_seq_hint, last_seq;
	uint64_t queued_below; /* leader: it waits to be cut to the limit, and below this sequence; 0: it does not */
	uint32_t kept_head, kept_count, kept_cap;
	struct subject_kept kept[]; /* oldest first: kept[kept_head ..] */
};
struct subjects_to_free { /* removed subjects, maybe a million, that are freed in steps */
	struct subjects_to_free *next;
	struct subject_table table;
	uint32_t id_next;
};
enum { LAST_REMOVED_IDS = 256 };
struct subjects {
	struct subject_table table;
	/* Owned: a heap of the free ids below table.id_next. The lowest one is assigned next. Ids are part of the state,
	 * so every replica, also after a restart, must assign the same ones. */
	uint32_t *free;
	uint32_t free_count, free_cap;
	uint32_t recent_id; /* of the last message that was added; it may be free by now */
	uint64_t incarnation_next;
	struct dirty_set dirty; /* by id */
	struct subjects_to_free *to_free;
	/* Owned, or NULL: a cleared table with all subjects that the capture in progress has yet to write. */
	struct subjects_to_free *to_capture;
	/* How often the newest message of a subject was removed, and up to which of these removals all newest
	 * messages are known again. */
	uint64_t last_removed_count, last_removed_resolved;
	uint32_t *last_removed_ids; /* owned, or NULL: a ring with the subjects of the last LAST_REMOVED_IDS removals */
	bool has_wrong_bounds;      /* a subject has messages outside its bounds: machine_check_subjects */
	struct selection *selections; /* owned: selection.h; the most recently used one first */
};

/* Entries and names are borrowed until the next subject is added. NULL: there is none. */
struct subject_entry *subjects_find(const struct subjects *t, struct slice name);
static inline struct subject_entry *subjects_by_id(const struct subjects *t, uint32_t id)
{
	return subject_table_at(&t->table, id);
}
static inline uint32_t subjects_id(const struct subjects *t, const struct subject_entry *e)
{
	return subject_table_id(&t->table, e);
}
static inline struct slice subjects_name(const struct subjects *t, const struct subject_entry *e)
{
	return subject_table_name(&t->table, e);
}

static inline uint64_t subject_msg_count(const struct subject_entry *e)
{
	return e->has_history ? e->msgs.history->count : e->msgs.seq != 0;
}
/* No message of the subject is below it. */
static inline uint64_t subject_first_seq_hint(const struct subject_entry *e)
{
	return e->has_history ? e->msgs.history->first_seq_hint : e->msgs.seq;
}
static inline uint64_t subject_last_seq(const struct subject_entry *e)
{
	return e->has_history ? e->msgs.history->last_seq : e->msgs.seq;
}
/* The index has the sizes of so many of its messages. Number 0 is the oldest of them. */
static inline uint32_t subject_kept_count(const struct subject_entry *e)
{
	return e->has_history ? e->msgs.history->kept_count : e->is_kept;
}
static inline struct subject_kept subject_kept_at(const struct subject_entry *e, uint64_t number)
{
	ASSERT(number < subject_kept_count(e));
	if (!e->has_history) return (struct subject_kept) { e->msgs.seq, e->bytes };
	return e->msgs.history->kept[e->msgs.history->kept_head + number];
}
/* Returns true if the index has the sizes of all its messages. */
static inline bool subject_is_kept(const struct subject_entry *e)
{
	return subject_kept_count(e) == subject_msg_count(e);
}

void subjects_init(struct subjects *t, uint64_t seed);
void subjects_deinit(struct subjects *t);
struct subject_entry *subjects_get(struct subjects *t, struct slice name); /* adds it if absent */
/* A message of the subject was stored. keep: machine_keeps. */
void subjects_added(struct subjects *t, struct subject_entry *e, uint64_t seq, uint64_t bytes, bool keep);
/* `count` messages of the subject were removed: the one at seq, or with seq 0 all of a block, below `below`. Frees e
 * when none is left. */
void subjects_removed(struct subjects *t, struct subject_entry *e, uint64_t seq, uint64_t below, uint64_t count);
/* Returns the first message from a sequence on of a subject with subject_is_kept; sequence 0: none. */
struct subject_kept subject_kept_next(const struct subject_entry *e, uint64_t from);
/* Note that the newest message of a subject is not known, or that this may be so for any subject. */
void subjects_note_last_removed(struct subjects *t, uint32_t id);
void subjects_doubt_all_last(struct subjects *t);
/* Sets the bounds of its messages, for example after the newest one was removed. */
void subjects_set_bounds(struct subjects *t, struct subject_entry *e, uint64_t first_seq_hint, uint64_t last_seq);
void subjects_clear(struct subjects *t);
/* Frees at most so many removed subjects; returns true if there are more. */
bool subjects_free_some(struct subjects *t, uint32_t most);
/* Moves to_capture to to_free. Call it when a capture is complete, and before the next one begins. */
void subjects_end_capture(struct subjects *t);
/* Appends the subject of this id, as the capture needs it, as a change of the state store; also if the id is free. */
void subjects_write(const struct subjects *t, uint32_t id, struct state_batch *batch);
/* Adds a subject from its stored value, in any order; call subjects_restored at the end. ERR_CORRUPT. */
must_check enum err subjects_restore(struct subjects *t, uint32_t id, struct slice value);
/* Makes the restored subjects available by name. ERR_CORRUPT: a name occurs twice. */
must_check enum err subjects_restored(struct subjects *t);

#endif
