/* SPDX-License-Identifier: Apache-2.0 */
/* stream/tier — the manifest: which ranges of a stream's sequences are objects in a bucket (docs/internals/tiering.md).
 *
 *   first_seq ……………… released_to ……………… uploaded_to ……………… last_seq
 *     only in the bucket       in both places       only on the disks
 *
 * The index keeps all messages, wherever their bytes are. The module tier makes the objects, and loads them for reads. */
#ifndef THEBES_STREAM_TIER_H
#define THEBES_STREAM_TIER_H

#include "thebes/stream/read.h"

enum { TIER_FOLDER_BYTES_MAX = 900 };
enum { TIER_RETIRED_MAX = 1024, TIER_FORGOTTEN_MAX = 64 /* by one record */ };

/* It has the messages that were stored in [first, last] when it was made. */
struct tier_object {
	uint64_t first, last;
	uint64_t term; /* of the leader that made it */
	int64_t first_time_ns, last_time_ns;
	uint32_t attempt; /* random; with the three numbers above it is the object's name */
	uint32_t bytes, head_crc, part_count, msgs;
	/* In the manifest: 0, or the number of the last secure delete whose message it may still have. In a proposal:
	 * tier_state.erase_count from before its messages were read. */
	uint32_t erased_at;
	bool is_encrypted; /* a reader then refuses plain parts, which anybody could have written */
};
static inline bool tier_object_is_same(const struct tier_object *a, const struct tier_object *b)
{
	return a->first == b->first && a->last == b->last && a->term == b->term && a->attempt == b->attempt;
}
/* Returns true for a retired object whose upload has failed. It may be missing, or still arrive. */
static inline bool tier_object_is_abandoned(const struct tier_object *o) { return o->bytes == 0; }

enum { TIER_OBJECT_ENCODED_BYTES = 64 };
void tier_object_encode(struct buf *b, const struct tier_object *o);
struct tier_object tier_object_decode(const uint8_t *p);

/* ---- the applied state; pointers are borrowed until the next entry is applied ---- */

struct tier_state {
	struct slice folder; /* "BUCKET/PREFIX…/" of all its objects; empty before TIER_BEGIN */
	uint64_t uploaded_to, released_to;
	uint64_t object_count, object_bytes;
	uint64_t released_bytes; /* the part of stream_state.bytes that is only in the bucket; an estimate */
	uint32_t erase_count;
	uint64_t tracked_term;               /* from which on each upload was announced; 0: none is */
	uint64_t claimed_term;               /* of the last TIER_CLAIM; 0: none */
	const struct tier_object *announced; /* it may be in the bucket, and is not committed; NULL: none */
	const struct tier_object *retired;   /* given up, and maybe not deleted yet */
	size_t retired_count;
	uint64_t kept_count; /* of the leader: objects that it does not need, and may not delete */
	const char *problem; /* of the leader; NULL: none */
	bool is_unreadable;  /* the problem is that reads fail */
	int64_t problem_since_ns;
};
void stream_tier_state(const struct stream *s, struct tier_state *out);
uint64_t stream_released_bytes(const struct stream *s);
/* Returns the first object that ends at seq or later; NULL: none. */
const struct tier_object *stream_tier_object_from(const struct stream *s, uint64_t seq);
/* Returns the number of live messages in [first, last]; *bytes is about their size. */
uint64_t stream_live_in(const struct stream *s, uint64_t first, uint64_t last, uint64_t *bytes);
/* Returns at least the number of messages in [first, last] that are live or held; a live one may count twice. */
uint64_t stream_stored_bound_in(const struct stream *s, uint64_t first, uint64_t last);
/* Records why the leader cannot use the bucket; NULL: it can. Not replicated. */
void stream_tier_set_problem(struct stream *s, const char *why, bool is_unreadable);
void stream_tier_set_kept(struct stream *s, uint64_t count); /* not replicated */
/* Appends the member "tier" of the stream's information; nothing if it has no tier. */
void stream_tier_print(struct buf *b, const struct stream *s);

/* ---- the leader; a record that does not fit the state has no effect ---- */

enum tier_op {
	TIER_BEGIN = 1, /* sets the folder, once */
	TIER_ADD,       /* an object that begins at uploaded_to + 1 */
	TIER_REPLACE,   /* an object in the place of the one with the same range */
	TIER_RELEASE,   /* raises released_to to object.last, at most to uploaded_to */
	TIER_REMOVE,    /* the objects within object.first and object.last in which no message is stored any more */
	TIER_TRACK,     /* sets tracked_term to object.term, once. Then objects that leave the manifest are retired */
	TIER_ANNOUNCE,  /* an object before it is written */
	TIER_ABANDON,   /* retires the announced object */
	TIER_FORGET,    /* retired objects that need no deletion any more */
	TIER_CLAIM,     /* sets claimed_term to object.term: no other store needs objects of this folder */
	TIER_OP_END
};
/* `more` is the folder of TIER_BEGIN, or the further objects of TIER_FORGET, encoded. */
must_check enum err stream_propose_tier(
	struct stream *s, enum tier_op op, const struct tier_object *object, struct slice more, struct stream_req *r);

/* ---- reads ---- */

/* Consecutive messages of an object in memory. */
struct tier_part {
	unsigned refs;
	uint64_t first, last;
	struct buf body; /* a batch (record.h) */
	struct record_table table;
};
void tier_part_unref(struct tier_part *p);

struct tier_want {
	void *user; /* stream_options.user */
	const struct stream *stream;
	const struct tier_object *object;
	uint64_t seq;
	bool is_scan; /* the reader goes through the messages in order */
};
/* The caller's memory. To cancel it, unlink it. */
struct tier_wait {
	struct list link;
	/* Never from inside the call. OK: `find` is worth another try. Otherwise the bucket has failed. */
	void (*done)(struct tier_wait *w, enum err result);
};
/* All NULL while the node has no module tier. */
struct tier_port {
	/* Returns the part with the sequence, with a reference for the caller; NULL: it is not in memory. */
	struct tier_part *(*find)(void *arg, const struct tier_want *want);
	void (*load)(void *arg, const struct tier_want *want, struct tier_wait *wait);
	void (*removed)(void *arg, void *user); /* the stream is deleted, and still has its state */
	void *arg;
};

#endif
