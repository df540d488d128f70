/* SPDX-License-Identifier: Apache-2.0 */
/* update — the difference between a copy and a later state of its origin. It collects chunks outside the stream, because
 * a chunk alone may lack a message that a later one replaces, or have a removal without the write that caused it.
 *
 *   collecting ──the chunks add up to a state of the origin──> storing ──> freed
 *
 * Storing needs no link, and goes on when the copier stops. The controller thaws the stream only afterwards. */
#ifndef THEBES_REGION_UPDATE_H
#define THEBES_REGION_UPDATE_H

#include "spool.h"

enum update_step {
	STEP_PREPARE,
	STEP_MESSAGES,
	STEP_DROPS,
	STEP_DELAYED,
	STEP_FREED,
	STEP_LETTERS,
	STEP_STATE,
	STEP_POSITION,
	STEP_END
};

/* How an update is stored. */
struct update_plan {
	struct copy_position position; /* afterwards */
	bool has_state;                /* false: only its messages are stored */
	bool has_consumers;            /* and sources: the last chunk lists them */
	bool is_divisible;             /* its messages up to the end of any atomic batch are a state of the origin */
};

/* The progress of update_store. */
struct update_storing {
	struct list link; /* in regions.updates */
	struct update_plan plan;
	struct copy_position between; /* of the entries before the last */
	enum update_step step;
	uint64_t cursor;   /* of the step: an offset or a member */
	uint64_t last_seq; /* that was proposed */
	struct list ops;   /* of struct update_op (owned) */
	uint64_t unapplied_bytes;
	struct {
		bool is_open, is_short, has_any; /* is_short: entries end at the usual size. has_any: one was begun */
		size_t count;
		uint64_t bytes;
	} entry;
	struct {
		struct buf messages; /* of stream_drop_add */
		uint64_t next;       /* the removed messages below it are listed, or dropped */
		bool has_all;        /* so are those of the stream, and those that were proposed since */
		bool has_blocks;     /* the whole blocks below the origin's first message are dropped */
		bool is_reading;
		struct stream_read read;
	} drops;
	struct {             /* of the group whose parts are being stored */
		uint32_t id; /* 0: it has not begun */
		size_t changed_at, scanned_at;
	} group;
};

struct update {
	struct regions *regions; /* borrowed */
	struct buf account, name;
	uint64_t group, term;
	struct io_timer timer;
	struct io_timer *wake; /* borrowed: started when update_is_busy may have ended; NULL: the copier has stopped */
	enum err error;
	uint64_t after;                                      /* the last sequence of the copy */
	struct chunk_head head;                              /* of the last chunk */
	struct spool *spool;                                 /* owned: messages, ids and dead letters */
	struct buf state;                                    /* the consumers and sources of the last chunk */
	struct number_set added[SET_COUNT], gone[SET_COUNT]; /* gone: of the copy or of `added` */
	struct number_set freed;                             /* thebes/stream/cancel.h */
	uint64_t item_count, bytes;
	int64_t last_time_ns; /* of the message head.through; 0: there is none */
	bool has_only_live;   /* each of its sequences has a live message, and it has no dead letter */
	bool ends_in_batch;
	struct update_storing storing;
	/* results of storing */
	struct buf known;         /* the digests of the consumers that equal the origin's */
	struct buf group_cursors; /* ITEM_GROUP_CURSOR for those that come in parts */
	bool is_partial;          /* the copy lacks a consumer, or a part of one */
	bool is_rewound;          /* it has one that may repeat finished jobs */
};

/* update.c */
struct update *update_new(struct regions *all, struct station *s, uint64_t after, struct io_timer *wake);
void update_free(struct update *u);    /* NULL allowed */
void update_release(struct update *u); /* frees it as soon as it is not being stored; NULL allowed */
bool update_is_busy(const struct update *u);
/* Adds a chunk that follows the last one. Returns false if the origin has old messages that the copy lacks. */
must_check bool update_add(struct update *u, struct stream *s, const struct chunk_head *head, struct slice items);
/* Returns the set as it will be when the update is stored. */
struct set_view update_view(const struct update *u, struct stream *s, enum copy_set set);
bool update_has_set(const struct update *u, struct stream *s, enum copy_set set); /* by its count */
bool update_is_divisible(const struct update *u, struct stream *s);               /* see update_plan */
uint64_t update_lag(const struct update *u); /* the live messages of the origin that the stream lacks */
/* Returns how many times as many messages as the origin has the update has collected. */
uint64_t update_excess(const struct update *u);

/* update_store.c */
void update_store(struct update *u, struct station *s, const struct update_plan *plan);
void update_on_timer(struct io_timer *t);
void update_stop_storing(struct update *u);
bool regions_are_storing(const struct regions *all, const struct station *s);
void regions_free_updates(struct regions *all);
bool update_note(struct update *u, enum err e); /* returns true if there is no error so far */
/* Makes space for records that share an entry. Returns false after an error, and if the step has to wait. */
must_check bool update_reserve(struct update *u, struct stream *s, size_t count, uint64_t bytes);
void update_replace_consumer(struct update *u, struct station *s, struct slice name, struct consumer_backup *b);

/* update_groups.c: returns false as update_reserve does; call it again with the same item. */
must_check bool update_store_group(struct update *u, struct station *s, const struct item *item);

#endif
