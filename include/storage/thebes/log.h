/* SPDX-License-Identifier: Apache-2.0 */
/* log — the commit log of a node. Entries of all groups are appended to one journal. One write and one sync make a
 * block of entries durable (group commit). Checkpoints copy the entries to segments, one set for each group.
 * Entries are read by index. The log stores terms and records without interpreting them. After a crash, every entry
 * that was reported as durable is there, or the log reports which indexes of which group are missing.
 *
 *   log_append ─┐                                   ┌─> done(OK), in order     (one block, one fdatasync, all groups)
 *   log_vote   ─┼─> [ open block ] ───────> journal ┤
 *   log_truncate┘        log_turn_end               └─> checkpoint: slot ──> segments + state store ──> slot free again
 *
 * All functions run on the loop thread, except log_open, which blocks: call it before the loop runs, or inside a
 * job. The log calls no module above it; it reaches the owner of a group through struct log_group_ops. Formats:
 * docs/reference/formats.md; design: docs/internals/storage.md; rules: docs/internals/rules.md.
 *
 * Failure: a failed write or sync of the journal ends the process through `fatal` (S17). There is no late append
 * error. */
#ifndef THEBES_LOG_H
#define THEBES_LOG_H

#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/loss.h"
#include "thebes/record.h"
#include "thebes/state.h"

struct log;
struct log_group;

/* ---- the store as a whole ---- */

struct log_options {
	const char *dir;       /* created if absent; must be empty or a Thebes store */
	uint64_t slot_bytes;   /* multiple of 4096; used at creation, later read from the identity. Default 64 MiB */
	uint32_t slot_count;   /* 4..64, used at creation. Default 6 */
	unsigned format_level; /* used at creation. Default and least value LOG_FORMAT_LEVEL_MIN */
	/* The other nodes have been asked, or no longer count, so the store of a cluster's member may be raised. */
	bool may_raise_member;
	uint64_t segment_bytes_max; /* a segment is sealed when it reaches this. Default 64 MiB */
	uint64_t cache_bytes_max;   /* recent blocks kept in memory for log_view. Default 16 MiB */
	uint64_t ask_max;           /* entries that a checkpoint checks with their owners in one turn. Default 4000 */
	uint64_t entry_bytes_max;   /* largest entry accepted; at most slot_bytes / 4 */
	uint64_t compact_ms;        /* shortest time between two searches for segments to compact. Default 1000 */
	/* S16, first mark: below it only records that free space are admitted. Default two segments + 64 MiB */
	uint64_t space_low_bytes;
	/* S16, second mark: below it LOG_ADMIT_FREES is refused too. Default one segment + 32 MiB */
	uint64_t space_none_bytes;
	/* A smaller file of the state store is never written again to gain space. Default 16 MiB */
	uint64_t state_large_bytes;
	/* Larger captures and snapshots are kept on disk (thebes/state_spool.h). Default 8 MiB */
	uint64_t spool_after_bytes;
	const struct state_ops *state; /* LMDB in production, the simulated disk in simulations */
	/* Ends the process (S17). In production it prints the last log line and does not return. In a simulation it
	 * marks the machine as dead and returns; after that the log does nothing more. */
	void (*fatal)(void *arg, const char *why);
	void *fatal_arg;
	/* Encryption; all are borrowed for log_open, and may be NULL. */
	const char *key;          /* encrypts a new store. An existing one must have it, or none */
	const char *previous_key; /* if the store has this one, it gets `key` */
	const char *key_setting;  /* how the operator gives the key, for messages. Default jetstream.key */
	const char *side_dir;     /* another directory whose files are encrypted while the log is open */
	/* The place of the journal (S28); borrowed for log_open. */
	const char *journal_dir;  /* absolute, exists, and contains the folder `journal`. NULL: `dir` contains it */
	const char *journal_flag; /* for messages: the flag that gives journal_dir. NULL: the setting does */
	bool finds_journal;       /* if `dir` contains no journal, use the journal_dir of the last start */
};

/* Opens a store, or creates one. Takes the lock, reads the identity, syncs the slots and reads them again from the
 * device (S5), replays the slots that are not checkpointed, and checks and opens the state store. Blocking.
 * On failure *out is NULL, and `why` (a buffer of why_bytes) contains one sentence with the problem and its remedy.
 * Errors: ERR_LOCKED, ERR_CORRUPT (identity), ERR_FORMAT (S20), ERR_INVALID (not a store, not empty, wrong key,
 * wrong journal), ERR_NO_SPACE, ERR_IO.
 * Damage to single groups is not a failure: log_group_doubt reports it for each group. */
must_check enum err log_open(struct io *io, struct diag *diag, const struct log_options *options, struct log **out,
	char *why, size_t why_bytes);
/* Finishes the block and the checkpoint in flight, writes a closing block, then calls closed(arg). Earlier requests
 * are completed first; no request may follow. Does not wait for space on a full disk or in a full journal: an
 * install that needs such space is completed with ERR_CLOSED, and the next start finishes it if its INSTALL is in
 * the journal. */
void log_close(struct log *l, void (*closed)(void *arg), void *arg);
/* Frees the log without accessing the disk. Call it after log_close's callback, or for a machine that has crashed. */
void log_free(struct log *l);

/* The format level (S20) is the version of all that a store contains. It is a field of the store: nothing of a higher
 * level is written, and a store above log_format_level_max is refused. log_open raises a store below
 * LOG_FORMAT_LEVEL_MIN to that level (docs/internals/decisions/0006-format-levels.md). */
enum { LOG_FORMAT_LEVEL_MIN = 10, LOG_FORMAT_LEVEL = 11 };
unsigned log_format_level_max(void);
/* Begins to store a higher level; log_identity has it when it is durable. No effect while the identity is being
 * written: call it again. */
void log_raise_format_level(struct log *l, unsigned level);

struct log_identity {
	unsigned format_level;
	uint8_t cluster_uuid[16]; /* zero until adopted */
	uint8_t store_uuid[16];
	uint64_t raft_id; /* > 0, random at creation: a wiped node gets a new id (S21) */
};
const struct log_identity *log_identity(const struct log *l);
/* Returns NULL if the store has this format level, else the sentence with which a feature of that level is refused. Only
 * for levels above LOG_FORMAT_LEVEL_MIN. */
static inline const char *log_format_level_refusal(const struct log *l, unsigned level)
{
	if (log_identity(l)->format_level >= level) return NULL;
	return "this feature needs the store's new format level: run `thebes cluster finish-upgrade`, which ends the "
	       "time for a rollback";
}
/* Returns the largest entry body that this store accepts: options.entry_bytes_max, or less if the slots are too
 * small for it. */
uint64_t log_entry_bytes_max(const struct log *l);
/* Stores the cluster uuid, once. `done` is called when both copies of the identity are durable. ERR_EXISTS: the
 * store has a different one. ERR_BUSY: a format level is being stored. */
struct log_req;
must_check enum err log_adopt_cluster(struct log *l, const uint8_t uuid[16], struct log_req *req);

/* Replaces the cluster uuid, for a store that leaves its cluster. Blocking; no server may use the log. */
must_check enum err log_replace_cluster(struct log *l, const uint8_t uuid[16]);

/* Returns the number of the last durable block of the journal. It never falls, also not in a restart, unless the store
 * has lost blocks (S22). */
uint64_t log_durable_block(const struct log *l);

/* Submits the open block if none is in flight (S1), and starts other work that is due. Call it at the end of
 * every turn. */
void log_turn_end(struct log *l);

/* ---- requests ---- */

enum { LOG_LINGER_MS = 2 };
/* The caller's memory, zeroed before first use, in use until `done`. Requests complete in the order of submission,
 * on the loop, never from inside the call, and only when durable. There is no error: a log that cannot make a
 * request durable ends the process. */
struct log_req {
	struct list link;
	void (*done)(struct log_req *req); /* may be NULL */
	bool is_patient; /* no reply waits for it, so its block may wait LOG_LINGER_MS for further entries */
};

/* ---- groups (S18) ---- */

enum { LOG_GROUP_LOCAL_MAX = 64 * 1024 };
/* Creates a group. `done` is called when MAKE(id, conf) is durable. `conf` (copied, opaque: the first raft
 * configuration) becomes the committed configuration of index 0. The handle is valid at once. The id of a
 * deleted group needs log_prepare_group_id first. ERR_EXISTS; ERR_FULL. */
must_check enum err log_group_create(
	struct log *l, uint64_t id, struct slice conf, struct log_req *req, struct log_group **out);
/* Returns true if the store can hold `count` groups in all. Small slots limit the number: beyond it log_group_create
 * returns ERR_FULL. */
bool log_can_hold_groups(const struct log *l, uint64_t count);
/* Returns true if damage may have taken records that created groups, with the votes and acknowledged entries of
 * these groups. A group that is missing may then have existed before. While this is so, log_group_create creates
 * groups that are in doubt (S7). The condition survives restarts. */
bool log_may_miss_groups(const struct log *l);
/* Begins that condition, because the store is an older copy of itself (S22). Durable, then done. */
void log_suspect_missing_groups(struct log *l, struct log_req *req);
/* Ends the condition that log_may_miss_groups reports. Call it when all missing groups have been created again: groups
 * created later are new, and not in doubt. Durable, then done. */
void log_groups_restored(struct log *l, struct log_req *req);
/* Removes the group. `done` is called when GONE(id) is durable; a worker unlinks the files later. The handle is
 * invalid at once. */
void log_group_delete(struct log_group *g, struct log_req *req);
struct log_group *log_group_find(struct log *l, uint64_t id); /* NULL if there is none */
/* Returns the group with the next higher id, NULL at the end. Pass 0 to begin. */
struct log_group *log_group_after(struct log *l, uint64_t id);
uint64_t log_group_id(const struct log_group *g);
/* Sets the name of the group for log lines, for example "stream orders". Copied, and used for nothing else. */
void log_group_set_name(struct log_group *g, struct slice name);
/* Returns that name, or "group 7" if none was set. Owned by the group; valid until the group is removed or renamed. */
const char *log_group_label(const struct log_group *g);

/* Consecutive entries of a group, as one segment contains them. */
struct log_span {
	uint64_t first, last;          /* indexes */
	uint64_t seq_before, seq_last; /* their messages have sequences in (seq_before, seq_last] */
	uint64_t entries, bytes;
	uint64_t seqs_skipped; /* for estimates: about so many of these sequences lie before the first entry */
	bool has_packed;       /* for estimates: `bytes` may be far less than the size of the messages */
};
struct log_live {
	bool is_dead;     /* exact: the owner needs none of the entries. Nothing else deletes a segment */
	uint64_t bytes;   /* an estimate of the size after a rewrite. It may be wrong, also 0 */
	bool is_draining; /* its messages are removed oldest first: soon none is left, without a rewrite */
};
/* Functions that the owner of a group provides. The log calls them on the loop, never from inside a call by the
 * owner. */
struct log_group_ops {
	/* Returns true if every record of the command is dead in the owner's current state: its messages, with
	 * sequences in (seq_before, e->seq_last], are removed, and the state covers the other records. A dead entry
	 * stays dead. Not called for entries above the applied index, nor for barriers and configurations: those
	 * are always kept. */
	bool (*entry_is_dead)(void *owner, const struct entry_head *e, uint64_t seq_before);
	/* Writes to `batch` the changes of the owner's state since the last capture that `checkpointed` confirmed.
	 * The state is that of the index last passed to log_applied. */
	void (*capture)(void *owner, struct state_batch *batch);
	/* Continues the capture for a few ms; returns true when it is complete. The capture remains that of the
	 * index at which it began, whatever was applied since. The batch is not passed to a worker before. The
	 * owner is not notified when a checkpoint is abandoned meanwhile: the next one begins with `capture`. NULL:
	 * `capture` writes everything. */
	bool (*capture_more)(void *owner, struct state_batch *batch);
	/* Notifies the owner that the capture of that index is durable in the state store (committed, and named by
	 * a CHECKPOINT record). */
	void (*checkpointed)(void *owner, uint64_t index);
	/* Reports how much of a segment is alive in the owner's current state. The log rewrites segments with low
	 * values. It deletes a dead segment whole, with its barriers and configurations. */
	void (*live)(void *owner, const struct log_span *span, struct log_live *out);
	/* Returns true if the owner's messages are removed when they are consumed, and sets *bytes to the size of those that
	 * are not yet. It decides only when slots are checkpointed. May be NULL. */
	bool (*backlog)(void *owner, uint64_t *bytes);
	/* Returns the lowest sequence in [from, to] whose message is alive, 0 if there is none. A rewrite copies
	 * only these messages of each batch. NULL: it copies whole entries. */
	uint64_t (*live_next)(void *owner, uint64_t from, uint64_t to);
	/* Returns true if the owner keeps a message in [from, to]. The log asserts the opposite for each segment that it
	 * drops. May be NULL. */
	bool (*keeps)(void *owner, uint64_t from, uint64_t to);
	/* Returns true if the owner keeps whole entries instead of messages. Only entry_is_dead then shows that damage
	 * is harmless. May be NULL. */
	bool (*keeps_entries)(void *owner);
	/* Finds the first consecutive sequences in [from, to] that the owner's index has as live on this disk. Returns false
	 * if there is none. NULL: missing messages are not searched (thebes/log_missing.h). */
	bool (*indexed_run)(void *owner, uint64_t from, uint64_t to, struct group_seqs *run);
	/* Notifies the owner that a read found damage: the group is now in doubt (S7). */
	void (*doubted)(void *owner);
	/* Erasing (S15): the owner provides all three of the following functions, or none (NULL).
	 * Returns the lowest sequence in [from, to] whose record must be erased from this disk, 0 if there is none.
	 * Its message is dead, and the record that removed it is applied. For backfill (S14), entries with erased
	 * records are holes, as if they had been left out. */
	uint64_t (*erase_next)(void *owner, uint64_t from, uint64_t to);
	/* Notifies the owner that erasing begins. The later call of `erased` covers the records that erase_next
	 * returns now. */
	void (*erasing)(void *owner);
	/* Notifies the owner that the bytes of all these records are erased: in segments, in the journal and in
	 * memory. */
	void (*erased)(void *owner);
};
void log_group_attach(struct log_group *g, const struct log_group_ops *ops, void *owner);
void log_group_detach(struct log_group *g);

/* The durable state of a group, as loaded and kept up to date. Indexes are raft indexes; 0 = none. */
struct log_group_info {
	uint64_t term, vote; /* the last VOTE */
	/* state in the state store (S9: libraft is loaded from here) */
	uint64_t state_index, state_term;
	/* committed raft configuration as of state_index; borrowed until the next checkpoint or install */
	struct slice conf;
	uint64_t conf_index;      /* the index at which it was committed */
	uint64_t first_index;     /* lowest entry that still exists (last_index + 1 if none) */
	uint64_t contiguous_from; /* from here to last_index no entry is missing (S14) */
	uint64_t last_index, last_term;
	uint64_t durable_index; /* <= last_index */
	uint64_t commit_index;  /* highest commit index found on disk or passed to log_commit (S8) */
	uint64_t generation;    /* raised by every install (S19) */
	uint64_t stored_bytes;  /* size of its segments and uncheckpointed entries */
	uint64_t uncheckpointed_bytes;
	bool in_doubt;
	/* its entries are proven complete, only a vote may be missing: a sole voter may end this doubt itself */
	bool doubt_votes_only;
	/* checkpointed entries that are missing or damaged (0: none known): only a peer can provide them */
	uint64_t damaged_from, damaged_to;
	/* entries in doubt, checkpointed or not; from 0: none, to 0: the end is not known */
	uint64_t lost_from, lost_to;
	uint64_t last_readable_index; /* last_index; in doubt, the last readable entry, which may be behind a gap */
	uint64_t seq_bound;           /* in doubt: no higher stream sequence can have been acknowledged */
	bool state_lost;              /* in doubt: its checkpointed state is lost */
	bool segments_lost;           /* in doubt: the list of its segments is lost too */
	/* in doubt: nothing but applied entries is damaged. No vote and no end of the log is lost */
	bool is_only_applied_damaged;
	bool has_missing;            /* in doubt: messages were found missing (thebes/log_missing.h) */
	uint64_t checkpointed_index; /* entries up to here are in segments, or were left out */
	uint64_t applied_seq;        /* the last sequence of the applied entries */
};
void log_group_info(const struct log_group *g, struct log_group_info *out);
/* Returns the reason why the group is in doubt: the damage and its place; "" if it is not in doubt. Static or owned
 * by the group. The range is in log_group_info. */
const char *log_group_doubt(const struct log_group *g);
/* Puts the group in doubt, because it may have forgotten votes and acknowledgements (S22). The owner is not notified. */
void log_doubt_begin(struct log_group *g, const char *why);
/* Does the same for a group without another voter, whose log may have gone on after the store was copied. */
void log_doubt_lost_end(struct log_group *g);
bool log_group_is_older_copy(const struct log_group *g); /* that is the reason of its doubt */
/* Ends the doubt (S7). Call it when a leader of `term`, elected without this replica, has brought the replica to
 * that leader's commit index. The vote for that leader is recorded with it. Durable, then done. */
void log_doubt_end(struct log_group *g, uint64_t term, uint64_t leader, struct log_req *req);
/* Returns the state store. Its values may be read while opening (blocking) or in a job: see state.h,
 * state_group_each. */
struct state *log_state(struct log *l);
/* Returns how many of the state store's two files are undamaged. 1: the other one is being written; nothing is lost.
 * 0: no checkpoint is possible, and a start may put streams in doubt. */
unsigned log_state_files(const struct log *l);

/* ---- writing ---- */

/* In the order in which a filling disk refuses them. */
enum log_admission {
	LOG_ADMIT_GROWS,    /* a client's proposal, or entries from a leader that contain some */
	LOG_ADMIT_FIRES,    /* a due job that replaces its waiting copy: passes down to halfway between the marks */
	LOG_ADMIT_FREES,    /* acks, purges, deletes, expiries: passes below the first mark */
	LOG_ADMIT_DELETES,  /* the deletion of a stream: also below the second mark, while the journal has space */
	LOG_ADMIT_RESERVED, /* no-op, configuration: accepted while the reserved slot has space (S8) */
};
/* Checks whether `bytes` more can be appended now, in this turn. Entries that a checkpoint moves behind them may
 * use the space of a later append. Returns OK, ERR_FULL (all slots except the reserved one wait for a checkpoint:
 * retry later) or ERR_NO_SPACE (disk).
 * log_append itself never refuses: an append that was not checked and exceeds the reserve fails an assertion. */
must_check enum err log_admit(const struct log *l, enum log_admission what, uint64_t bytes);
/* Does the same for an append to this group. The append drops the group's entries behind a gap, so they take
 * no space from it. */
must_check enum err log_group_admit(const struct log_group *g, enum log_admission what, uint64_t bytes);
/* Returns true if so many bytes can be stored without going below the first mark (S16). */
bool log_has_space(const struct log *l, uint64_t bytes);
/* Returns true if the disk is full and the journal waits for space. Until there is some, nothing becomes durable
 * and the log cannot close. */
bool log_is_stalled(const struct log *l);
/* Returns NULL unless a sync, a read or a checkpoint has not returned for seconds; else a static sentence about it. */
const char *log_disk_hang(const struct log *l);
unsigned log_pressure_permille(const struct log *l); /* how full the journal is, 0..1000 */
bool log_is_pressed(const struct log *l);            /* from 700 on, where producers are slowed */
/* Returns the memory of the journal's blocks that are not durable yet, and of the spare buffer for them. */
uint64_t log_write_buffer_bytes(const struct log *l);

/* Appends entries last_index + 1 … . Creates their heads (record.h) and copies the bodies to the open block
 * before it returns. The body of a command must be a whole batch (batch_end); other bodies have at most a few KiB. */
struct log_entry {
	enum entry_kind kind; /* COMMAND, BARRIER or CHANGE */
	uint64_t term;
	struct slice body;
};
void log_append(struct log_group *g, struct log_req *req, const struct log_entry *entries, unsigned count);
/* Removes the entries from `from` on, which must be above commit_index. Takes effect in order with the appends
 * before and after it. */
void log_truncate(struct log_group *g, uint64_t from);
void log_vote(struct log_group *g, uint64_t term, uint64_t vote, struct log_req *req);
/* Sets the higher commit index. Writes nothing to disk: later entries, tables and checkpoints contain it. */
void log_commit(struct log_group *g, uint64_t index);
/* Records that the owner's state is now that of `index`, with this term. `conf` (copied) is the committed
 * configuration if it changed, else conf.p is NULL. */
void log_applied(struct log_group *g, uint64_t index, uint64_t term, struct slice conf, uint64_t conf_index);
/* Records that the owner no longer needs entries below `index`. The next checkpoint drops whole segments below it. */
void log_trim(struct log_group *g, uint64_t index);
/* Requests that the owner's records are erased (S15). Erasing begins after about a second, or when the current
 * erasing is done. Further calls have no effect until `erased` is called or the owner is attached again. After a
 * start or an attach the owner requests it again. */
void log_erase(struct log_group *g);
/* Requests a checkpoint even if no slot is full (shutdown, tests, a rewrite that is due). */
void log_checkpoint_now(struct log *l, struct log_req *req);

/* ---- reading ---- */

/* Returns the term of the entry, or 0 if it is not known here (below first_index or above last_index). */
uint64_t log_term_at(const struct log_group *g, uint64_t index);
/* Returns the entry if it is in memory: borrowed until the loop's turn ends. ERR_AGAIN: not in memory, use
 * log_read. ERR_NOT_FOUND: above last_index. ERR_COMPACTED: below first_index or in a hole. */
must_check enum err log_view(struct log_group *g, uint64_t index, struct slice *entry);

enum log_unpacks {
	LOG_UNPACKS_NONE,  /* entries are returned as they are stored */
	LOG_UNPACKS_ALL,   /* packed ones are returned as by entries_unpack; bytes_max counts that size */
	LOG_UNPACKS_FRAME, /* log_read_seq: the same, but only the frame that reaches the sequence. `next` is 0 then */
};
/* A request for whole, verified entries [from, to] in order: at most bytes_max, but at least one entry. Includes
 * entries that are appended and not durable yet. */
struct log_read_req {
	void (*done)(struct log_read_req *r);
	uint64_t from, to, bytes_max; /* in */
	bool holes;                   /* in: skip entries that checkpoints left out, instead of stopping before them */
	bool allows_partial;          /* in: accept a damaged entry's undamaged records; the damage is recorded too */
	enum log_unpacks unpacks;     /* in */
	/* OK; ERR_COMPACTED: `from` was removed or is in a hole; ERR_NOT_FOUND; ERR_CORRUPT: damage, the group is
	 * in doubt; ERR_CLOSED: the group was removed */
	enum err result;
	struct buf entries;        /* out: concatenated entries; owned by the caller */
	bool is_partial;           /* out: `entries` holds one entry, without its damaged records */
	uint64_t next;             /* out: the index after the last one returned */
	struct record_place place; /* in, for log_read_seq: if it has the record, only that part may be returned */
	bool is_record;            /* out: `entries` holds only the whole records of that part, verified */
	struct group_seqs part;    /* in, for log_read_seq: the wanted sequences around it; zeroed: the whole entry */
	bool is_part; /* out: the entry has only neighbouring records of `part`, among them the requested one */
	struct log_read *work; /* owned by the log */
};
void log_read(struct log_group *g, struct log_read_req *r);
/* Does the same, blocking. Only between log_open and the first turn, in the thread that opened the log. */
must_check enum err log_read_now(struct log_group *g, struct log_read_req *r);
/* Reads the first entry whose records reach stream sequence `seq` or a higher one. Asynchronous like log_read; the
 * result contains only that entry. ERR_NOT_FOUND: there is none. */
void log_read_seq(struct log_group *g, uint64_t seq, struct log_read_req *r);

/* ---- repair (S26): replaces a damaged segment by its live messages, which come from any replica ---- */

/* Returns the checkpointed entries that are repaired together with `index`: one segment, and the holes before it or, at
 * the end, behind it; or only the hole behind a last segment that is sealed. `entries` and `bytes` are not set. */
struct log_span log_repair_span(const struct log_group *g, uint64_t index);
/* Returns true if `bytes` of entries fill a segment, and a span may end behind the entry `index`: no segment reaches
 * across it. */
bool log_repair_can_end_at(const struct log_group *g, uint64_t index, uint64_t bytes);
/* Begins to replace everything in the span by `entries`: concatenated, in order, with every live message of the span. The
 * log takes their memory. */
void log_repair_begin(struct log_group *g, const struct log_span *span, struct buf *entries);
bool log_repair_can_begin(const struct log_group *g); /* false while segments are rewritten or unlinked */
/* Returns the result of the last log_repair_begin. ERR_BUSY: it is in progress. ERR_AGAIN: nothing was changed, for
 * example because the segment has grown or the disk is full. */
enum err log_repair_result(const struct log_group *g);
/* Forgets the damaged range, because all of it is repaired. The doubt stays until log_doubt_end. */
void log_repaired(struct log_group *g);

/* ---- install (S19): replaces the state and log of a group, by a peer's or by the readable part ---- */

struct log_install;
/* Starts a new generation of the group, in its own directory. One install at a time per group: ERR_BUSY. */
must_check enum err log_install_begin(struct log_group *g, struct log_install **out);
/* A request to add entries (concatenated, in order, holes allowed) or state (an encoded state_batch). The data is
 * copied. After `done` with OK the next chunk may follow. An error has ended the install: ERR_NO_SPACE, ERR_CORRUPT
 * (a bad checksum), ERR_IO. */
struct log_install_req {
	void (*done)(struct log_install_req *r);
	enum err result;
};
void log_install_entries(struct log_install *i, struct slice entries, struct log_install_req *r);
void log_install_state(struct log_install *i, struct slice batch, struct log_install_req *r);
/* Commits the install. Syncs the files, then adds INSTALL(group, generation, index, term, conf, segments) to the
 * journal. From then on the group's earlier entries are void, and log_group_info returns the values of the install.
 * `done` is called when a checkpoint has stored the state; log_group_ops.checkpointed is not called for it. */
void log_install_commit(struct log_install *i, uint64_t index, uint64_t term, struct slice conf, uint64_t conf_index,
	uint64_t contiguous_from, struct log_install_req *r);
/* Aborts the install; its files are deleted later. If INSTALL is already in the journal, the install is finished
 * all the same, and `done` is not called. */
void log_install_abort(struct log_install *i);
/* The sending side has no functions of its own: it reads entries with log_read (holes = true) and state with
 * state_group_each. */

/* ---- offline ---- */

/* One finding of log_check. */
struct log_finding {
	bool is_damage; /* false: nothing is lost. The next start repairs it, or nothing needs the data */
	uint64_t group; /* 0: the store itself, or all groups */
	/* indexes of the entries that are lost or in doubt; 0: none known. to UINT64_MAX: all that follow */
	uint64_t from, to;
	const char *file;                 /* relative to the store's directory; NULL: not in a single file */
	uint64_t offset;                  /* in that file */
	const struct group_loss *missing; /* messages that the index has, and no segment; NULL: another finding */
	const char *what;                 /* all borrowed for the call */
};
typedef void log_finding_fn(void *arg, const struct log_finding *f);
/* Gives log_check the index of a group's owner, to find missing messages. */
struct log_index_reader {
	/* Returns the index in the stored state of the entry `index`, or NULL if that cannot be loaded. */
	void *(*open)(struct io *io, struct diag *diag, struct state *state, uint64_t group, uint64_t index);
	bool (*apply)(void *owner, uint64_t index, struct slice body); /* false: no more can follow */
	bool (*indexed_run)(void *owner, uint64_t from, uint64_t to, struct group_seqs *run); /* as in log_group_ops */
	void (*close)(void *owner);
};
/* Selects a group whose contents log_check passes to the caller before it reports findings. `thebes check` reads
 * the names of all stations from the catalogue this way. */
struct log_visitor {
	uint64_t group;
	state_each_fn *value;                          /* called for each value of its stored state; false stops */
	void (*command)(void *arg, struct slice body); /* called for each command after the stored state, in order */
	void *arg;
	const struct log_index_reader *indexes; /* for all other groups; may be NULL */
};
struct log_check_report {
	uint64_t groups, segments, values; /* values: of the state store */
	uint64_t bytes;                    /* read and compared with their checksums */
	uint64_t damages, notes;           /* findings */
};
/* Verifies every checksum of a store that no process has open. Changes nothing. Checks both copies of the identity,
 * the blocks of the journal that a start would need, the state store (in a child process, because damage can crash
 * LMDB), every segment with its index file, and unfinished installs.
 * OK: no damage. ERR_CORRUPT: damage was reported to `each`. Other errors: the store cannot be checked, and `why`
 * contains one sentence with the reason. These are ERR_LOCKED (a server runs), ERR_INVALID (not a store),
 * ERR_NOT_FOUND, ERR_FORMAT (S20), ERR_ACCESS and ERR_IO.
 * Blocking; call it before the loop runs. `key` and `look` may be NULL. */
must_check enum err log_check(struct io *io, const char *dir, const char *key, const struct state_ops *state,
	const struct log_visitor *look, log_finding_fn *each, void *arg, struct log_check_report *report, char *why,
	size_t why_bytes);

#endif
