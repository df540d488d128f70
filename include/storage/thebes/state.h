/* SPDX-License-Identifier: Apache-2.0 */
/* state — the state store: the applied states of all groups, as small values under small keys. Each checkpoint commits
 * them once. Each value has a crc, and the sum of all crcs is compared with the CHECKPOINT record of the journal. A
 * child process reads the whole file before this process maps it (S10). The loop reads it only to open a group.
 *
 *   state_ops: LMDB in production (state_lmdb.c), the simulated disk in simulations (tests/sim/sim_state.c)
 *
 * Each key belongs to a group: (group id, key of 1..STATE_KEY_MAX bytes). The log has one value of its own for each
 * group (its `meta`). */
#ifndef THEBES_STATE_H
#define THEBES_STATE_H

#include "thebes/base.h"
#include "thebes/io.h"

enum { STATE_KEY_MAX = 400, STATE_VALUE_MAX = 1 << 20 };
enum { STATE_SEAL_BYTES_MAX = 512 /* what encryption adds to a value */, STATE_ORDERED_KEY_MAX = 9 };

/* Returns true for the keys that may contain names or other text of users: long ones, and those of the catalogue's objects and
 * users. An encrypted store hides them, and orders them only by their first byte. */
static inline bool state_key_has_name(uint64_t group, struct slice key)
{
	return key.n > STATE_ORDERED_KEY_MAX || (group == 1 && key.n > 1 && (key.p[0] == 'o' || key.p[0] == 'u'));
}

/* Changes to one group's values, in order; encoded as u8 op | u16 key bytes | u32 value bytes | key | value … */
struct state_batch {
	struct buf ops; /* owned */
	uint32_t count;
};
void state_batch_put(struct state_batch *b, struct slice key, struct slice value);
/* The same for a value that may be encrypted, and so be larger. */
void state_batch_put_stored(struct state_batch *b, struct slice key, struct slice value);
void state_batch_del(struct state_batch *b, struct slice key);
void state_batch_deinit(struct state_batch *b);
/* Reads the next of the encoded changes. *put false: a deletion. ERR_EOF at the end, ERR_CORRUPT. */
must_check enum err state_batch_next(struct slice *in, bool *put, struct slice *key, struct slice *value);

struct state_tally {
	uint64_t count, put_count; /* of changes */
	uint64_t put_bytes;        /* of their keys and values */
};
/* Counts the whole changes at the beginning of `changes`, until they have `bytes_min`. Returns their length. */
size_t state_tally_add(struct state_tally *t, struct slice changes, size_t bytes_min);

typedef bool state_piece_fn(void *arg, struct slice changes); /* borrowed for the call; false stops */
/* Encoded changes that are read in pieces, because they may not fit in memory. */
struct state_source {
	struct state_tally tally; /* an upper bound */
	/* Passes whole changes to `each`, the same ones in every call. Returns false if some cannot be read. */
	bool (*read)(struct state_source *s, state_piece_fn *each, void *arg);
};

struct state; /* an open store, defined by the implementation */

struct state_head {
	uint64_t checkpoint; /* number of the last committed checkpoint; 0: new store */
	uint64_t sum;        /* of the crcs of all values (wrapping) */
};
struct state_size {
	uint64_t file_bytes;
	uint64_t needed_bytes; /* about the size of a new file with the same values */
};
struct state_change {
	uint64_t group;
	bool drop;                   /* delete all values of the group before the changes below */
	struct slice meta;           /* the log's value of the group; p NULL = unchanged */
	struct slice batch;          /* encoded changes */
	struct state_source *source; /* borrowed: changes that precede `batch`; may be NULL */
};
typedef bool state_each_fn(void *arg, struct slice key, struct slice value); /* borrowed for the call; false stops */
typedef bool state_group_fn(void *arg, uint64_t group, struct slice meta);

/* Appends the new meta of a group that has lost some of its state. Returns false if the old meta is invalid. */
typedef bool state_lose_fn(void *arg, uint64_t group, struct slice meta, struct buf *out);

/* The result of an offline check of the whole file. */
struct state_verdict {
	struct state_head head; /* of the readable content */
	uint64_t bytes, values; /* checked */
	bool is_damaged;        /* `why` at `offset`; the reported metas may be of the previous checkpoint (S13) */
	bool is_unreadable;     /* nothing was reported */
	uint64_t offset;
	char why[96];
};

/* All functions block: call them before the loop runs, or in a job of IO_POOL_CHECKPOINT. Errors: ERR_IO, ERR_NO_SPACE
 * (also when the map is full: the commit had no effect and may be tried again), ERR_CORRUPT, ERR_NOT_FOUND, ERR_CRASHED
 * (simulated). */
struct state_ops {
	/* S10: reads the whole file in a child process and compares every crc. OK: *head is set. ERR_NOT_FOUND: there
	 * is no file. ERR_CORRUPT: the file is damaged, cannot be read, or made the child crash, and must be set aside.
	 * After other errors the condition of the file is unknown: ERR_IO (a sync failed), ERR_HELPER (the child was
	 * killed or could not be started), ERR_FILES, ERR_NO_SPACE. */
	enum err (*check)(struct io *io, const char *path, struct state_head *head);
	/* Does the same while the log runs, without a child process and without any change. OK: the file is complete
	 * and undamaged. ERR_NOT_FOUND. ERR_CORRUPT: all other conditions. */
	enum err (*inspect)(struct io *io, const char *path, struct state_head *head);
	/* Offline: reads the whole file without any change and passes the meta of each group to `each`. If `repair`
	 * would remove damaged values, it reports the remaining content, with the metas that `lose` returns. OK also if
	 * the file is damaged: see *out. ERR_NOT_FOUND. ERR_IO, ERR_ACCESS: the file cannot be examined. NULL in
	 * simulations, which never check files offline. */
	enum err (*verify)(struct io *io, const char *path, state_group_fn *each, state_lose_fn *lose, void *arg,
		struct state_verdict *out);
	/* Call it after `check` found damage. If only single values of owners are damaged, which the structure of the
	 * file and the sum prove, commits one more checkpoint without them; `lose` returns the meta of each affected
	 * group. ERR_CORRUPT: more is damaged, and nothing was changed. `recorded` is the last checkpoint that the journal names. NULL in simulations. */
	enum err (*repair)(struct io *io, const char *path, uint64_t recorded, state_lose_fn *lose, void *arg);
	enum err (*open)(struct io *io, const char *path, struct state **out);
	void (*close)(struct state *s);
	/* Exchanges the files of two open stores, so that everything that refers to `a` uses the file of `b`. */
	void (*exchange)(struct state *a, struct state *b);
	/* Renames the file to PATH.damaged-N, so that an operator can examine it. */
	enum err (*set_aside)(struct io *io, const char *path);
	/* Deletes a closed store. A missing file is not an error. */
	enum err (*remove)(struct io *io, const char *path);
	/* Returns OK if a store has this path, or the error of io_path_inode. Opens nothing. */
	enum err (*probe)(struct io *io, const char *path);
	/* Commits all changes and head->checkpoint in one transaction, and syncs it. Returns the new sum in
	 * head->sum. ERR_CORRUPT: the file is damaged, and the commit had no effect. ERR_CANCELLED: a source cannot be
	 * read, and the commit had no effect. */
	enum err (*commit)(
		struct state *s, const struct state_change *changes, unsigned count, struct state_head *head);
	enum err (*head)(struct state *s, struct state_head *head);
	/* Returns the size after the last commit. Does not block: the loop may call it while no job uses the store. */
	struct state_size (*size)(struct state *s);
	/* Passes each group with its meta to `each`, in order of id. */
	enum err (*groups)(struct state *s, state_group_fn *each, void *arg);
	/* Passes the values of a group whose keys begin with `prefix` to `each`, in order of key, beginning with key
	 * `from` (n 0: the first). */
	enum err (*each)(struct state *s, uint64_t group, struct slice prefix, struct slice from, state_each_fn *each,
		void *arg);
	enum err (*get)(struct state *s, uint64_t group, struct slice key, struct buf *value);
};
struct state {
	const struct state_ops *ops; /* first member of every implementation */
};
static inline enum err state_group_each(
	struct state *s, uint64_t group, struct slice prefix, struct slice from, state_each_fn *each, void *arg)
{
	return s->ops->each(s, group, prefix, from, each, arg);
}
static inline enum err state_get(struct state *s, uint64_t group, struct slice key, struct buf *value)
{
	return s->ops->get(s, group, key, value);
}

extern const struct state_ops state_lmdb;

#endif
