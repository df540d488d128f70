/* SPDX-License-Identifier: Apache-2.0 */
/* raft — groups of replicas that agree on one log each. A committed entry is on the disks of a majority of the
 * group's voters, and every replica applies committed entries in the same order. A group with one voter works the
 * same without links. The module does not interpret commands and has no connections: it stores through log.h, sends
 * through a table of functions, and calls the owner of the group.
 *
 *   group_propose ──> log_append (own disk) ─┐                        ┌─> owner.apply(index) ──> proposal.done(OK)
 *        └─────────> links.send (followers) ─┴─ durable on a majority ┘        on every replica        on the proposer
 *   raft_frame_in <── peer:  decode ─> validate ─> guard ─> libraft
 *
 * Functions raft_… are about all groups of a node, group_… about one group. Loop thread only, except group_open,
 * which blocks (call it before the loop runs). No function calls back before it has returned, and a callback may
 * call every function. The caller's memory for a completion is in use until `done`, which is called exactly once.
 *
 * libraft 0.15 has measured faults of safety and liveness. The guards G1-G16 around it are all in this module. A
 * failpoint bug_g… turns each of them off, so that a simulator can show the damage. The module also implements the
 * store's rules S7-S9, S11, S12, S14, S18, S19 and S26, together with the log. Comparing the store with what
 * peers remember (S22) belongs to the peer module: a node that must not vote yet opens its groups with `mute` set, and clears it
 * with raft_unmute. */
#ifndef THEBES_RAFT_H
#define THEBES_RAFT_H

#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/log.h"
#include "thebes/memory_use.h"
#include "thebes/record.h"
#include "thebes/state.h"

struct group;

/* ---- the groups of a node ---- */

enum raft_traffic {
	RAFT_TRAFFIC_FRAMES, /* votes, heartbeats, entries, acks: in order, and before everything else on a link */
	RAFT_TRAFFIC_BULK,   /* backfill and snapshots: may wait behind anything */
};
/* What a peer has announced about its capacity for more entries. */
struct raft_room {
	bool is_available;              /* it can help to commit entries now; if not, its disk is ignored */
	enum log_admission disk_admits; /* this kind of proposal, and those after it in the enum */
	enum memory_pressure memory;    /* as it has measured; also valid if it is connected, but not available */
	enum job_share job_share;       /* likewise */
	struct largest_queue largest_queue;
	const char *name; /* of its node, while it is connected; borrowed until the turn ends */
};
/* A group's part of the memory for job ids and finished jobs. */
struct job_holding {
	uint64_t account, queue; /* hashes that are the same on every node; the partitions of a queue share them */
	uint64_t bytes, evictable_bytes;
	uint64_t disk_bytes; /* of the finished jobs that it can evict */
};
/* The links to other nodes, set by the node. A raft id names a peer. */
struct raft_links {
	/* Queues one frame: the concatenation of `parts`, copied. Returns false if there is no link to the peer, or
	 * if the link's budget for the traffic class is used up; the frame is then lost. Frames of a class arrive in order or,
	 * after the link broke, not at all. Never calls back. */
	bool (*send)(void *arg, uint64_t peer, const struct slice *parts, unsigned count, enum raft_traffic traffic);
	void *arg;
	/* Returns true if there is a link to the peer. NULL: there always is one. */
	bool (*is_connected)(void *arg, uint64_t peer);
	/* Returns true if this traffic to or from the peer queues up on a link that is still moving. NULL: timeouts make
	 * no allowance for slow links. */
	bool (*is_saturated)(void *arg, uint64_t peer, enum raft_traffic traffic);
	struct raft_room (*room)(void *arg, uint64_t peer); /* NULL: all peers have room */
};

struct raft_index_of {
	uint64_t group, index;
};
/* Of a group's entries that are acknowledged early and not committed: a crash loses no more. */
enum { RAFT_EARLY_BYTES_MAX = 4 * 1024 * 1024, RAFT_EARLY_AGE_MS_MAX = 1000 };
enum { RAFT_NODE_RECENT_BYTES_MAX = 16 * 1024 * 1024 };
struct raft_options {
	uint64_t self;         /* own raft id (log_identity), > 0 */
	unsigned heartbeat_ms; /* default 300 */
	unsigned election_ms;  /* a follower misses its leader after one to two of these. Default 2500 */
	/* resolution of both; must be finer than heartbeat_ms, or votes split. Default 50 */
	unsigned tick_ms;
	/* A group quiesces after so many idle heartbeats; one without other members when it is idle. Default 5 */
	unsigned quiesce_heartbeats;
	bool no_pre_vote; /* for tests */
	bool alone;       /* there are no other nodes: a group that lost its configuration (S7) has no other voter */
	bool mute;        /* do not vote or campaign until raft_unmute (S22) */
	bool compares_histories;      /* S31; the owner of the groups then uses thebes/raft_history.h */
	size_t recent_bytes_max;      /* entries in memory per group, for followers close behind. Default 512 KiB */
	size_t node_recent_bytes_max; /* the applied ones of all groups. Default RAFT_NODE_RECENT_BYTES_MAX */
	size_t group_bytes_max;       /* in flight per group, then ERR_FULL. Default 8 MiB */
	size_t node_bytes_max;        /* in flight in all groups. Default 16 MiB, at most a quarter of a journal slot */
	/* With more received entries waiting for the disk, a replica that lags takes no more. Default 64 MiB, at least node_bytes_max */
	size_t received_bytes_max; /* also the limit for the state of a snapshot that cannot be spooled */
	size_t entry_bytes_max;    /* one proposal. Default 16 MiB, at most what the log accepts */
	size_t chunk_bytes_max;    /* one frame of entries that is built here. Default 256 KiB */
	unsigned chunk_window;     /* chunks in flight to one lagging follower, at most 16. Default 4 */
	size_t early_bytes_max;    /* Default RAFT_EARLY_BYTES_MAX */
	unsigned early_age_ms_max; /* Default RAFT_EARLY_AGE_MS_MAX */
	/* S11: entries that ended the process while they were applied, as recorded by the node (raft_applying). A
	 * group stops on this node before such an entry. Copied. */
	const struct raft_index_of *poison;
	unsigned poison_count;
	const struct memory_use *memory; /* borrowed: of this node; NULL: it is not measured */
};

struct raft_io_snapshot_put;

/* All groups of a node: by value in its owner, zeroed before raft_groups_init. The fields are private. */
struct raft_groups {
	struct io *io;     /* borrowed */
	struct log *log;   /* borrowed */
	struct diag *diag; /* borrowed */
	struct raft_links links;
	struct raft_options options;
	struct raft_index_of *poison; /* owned */
	struct map by_id;             /* struct group */
	struct list all;              /* of groups */
	struct list awake, dirty;     /* of groups: those that get ticks; those with something to deliver */
	struct list unconfirmed;      /* of groups that the next round of confirmations includes */
	uint64_t confirm_round;       /* the number of that round */
	struct list acked_early;      /* of groups with early acknowledgements whose entries are not applied */
	struct list peers_down;       /* of peers whose link was lost */
	struct list budgets;          /* capacity of the peers' journals, and the bytes sent to them */
	struct list catchup_windows;  /* one for each peer that has had to catch up */
	struct frame_out *out;        /* owned: the frame being built */
	struct log_entry *entries;    /* owned: an append being built */
	unsigned entries_cap;
	struct io_timer timer;
	struct io_task task;
	struct raft_index_of applying; /* the entry being applied; group 0: none */
	size_t in_flight_bytes;
	uint64_t job_bytes; /* of job ids and finished jobs, as the owners of all groups estimate them */
	struct largest_queue largest_queue; /* job_ranking.c */
	struct largest_queue largest_on_disk;
	uint64_t ranking_expires_ns;
	size_t received_bytes; /* entries from leaders that are not durable yet */
	struct {
		struct list groups; /* the one that has held entries longest first */
		size_t bytes;
		void (*snapshot_done)(
			struct raft_io_snapshot_put *req, int status); /* libraft's; NULL: not known yet */
	} recent;                                                      /* applied entries in memory */
	uint64_t refused_frame_logged_ms;
	unsigned group_count, snapshot_send_count, small_snapshot_send_count, salvage_count;
	struct {
		bool lacks_messages;    /* this process has called raft_doubt_sole_voters */
		bool has_accepted_loss; /* in any group, since then or since the start */
	} older_copy;
	uint64_t caught_up_ms;        /* when a replica last caught up */
	unsigned lacking_space_count; /* replicas with group_status.lacks_space */
	unsigned unsaved_count;       /* replicas of another history that wait for group_on_set_aside */
	uint64_t history_seed;        /* random: tells the terms of this process from equal ones of another */
	bool muted, closing, dead;
	bool is_peer_memory_short;
	void (*closed)(void *arg);
	void *closed_arg;
};

/* A zero in `options` means the default. */
void raft_groups_init(struct raft_groups *r, struct io *io, struct log *log, struct diag *diag,
	const struct raft_options *options, const struct raft_links *links);
/* Stops every group. Proposals in flight complete with ERR_UNKNOWN_OUTCOME, then closed(arg) is called. Nothing is
 * sent or applied after the call. Call it before log_close. */
void raft_groups_close(struct raft_groups *r, void (*closed)(void *arg), void *arg);
/* Frees everything without callbacks: after raft_groups_close has called closed, or after a simulated crash. */
void raft_groups_deinit(struct raft_groups *r);

/* Handles a frame from the authenticated peer `from`, borrowed for the call. A bad frame is counted, logged once in
 * a while and not answered: ERR_CORRUPT (no frame, or damaged), ERR_DENIED (well-formed, but not allowed for a
 * peer), ERR_FORMAT (later version), ERR_NOT_FOUND (no such group here, S18). The caller may close the link on the
 * first three. */
must_check enum err raft_frame_in(struct raft_groups *r, uint64_t from, struct slice frame);
/* The link to a peer was made or lost. Groups that a lost peer led elect a new leader early, ordered by rank;
 * quiesced ones wake up. */
bool raft_peer_lags(struct raft_groups *r, uint64_t peer); /* in a group that this node leads */
bool raft_may_await_lag(const struct raft_groups *r);      /* for a while after the last replica has caught up */
void raft_peer_up(struct raft_groups *r, uint64_t peer);
void raft_peer_down(struct raft_groups *r, uint64_t peer);
/* Lets groups vote and campaign (S22). */
void raft_unmute(struct raft_groups *r);
/* The store is an older copy of itself (S22): puts every replica in doubt that has other voters, also those that are
 * not open. */
void raft_doubt_replicated(struct raft_groups *r, const char *why);
/* The store also lacks blocks in which sole voters may have acknowledged entries: makes these read-only. */
void raft_doubt_sole_voters(struct raft_groups *r);
bool raft_has_older_sole_voter(const struct raft_groups *r); /* one of them is left, also from an earlier process */
/* Wakes the group if it is here and quiesced, so that it notices a missing leader. */
void raft_wake(struct raft_groups *r, uint64_t group);
/* The same after a peer has announced that it leads the group no longer: a slow link does not explain its silence. */
void raft_leader_resigned(struct raft_groups *r, uint64_t group, uint64_t peer);
/* Returns the entry that is being applied right now, for the record that the node writes when the process crashes
 * (S11). Async-signal-safe. False: none. */
bool raft_applying(const struct raft_groups *r, struct raft_index_of *out);
struct group *raft_group_find(const struct raft_groups *r, uint64_t id); /* NULL: none */

/* ---- a group: owner and life cycle ---- */

/* A stored state that is being loaded for an owner. */
struct group_load {
	struct state *state;   /* borrowed */
	uint64_t group, index; /* the state's index; 0: there is none */
	uint64_t seed;         /* for maps */
	void *loaded;          /* the owner's: result of `load`; NULL: none, or taken */
	bool is_partial; /* some of the state is damaged; an owner may use the rest for reading (S7); index is 0 then */
};

/* Operations of a group's owner. Called on the loop unless noted, never from inside a call of the owner. */
struct group_ops {
	/* The group's commands may delete streams, so a follower admits them all as LOG_ADMIT_DELETES. */
	bool deletes_streams;
	/* Reads the stored state of l->group into its own memory, l->loaded. May block: it runs in the thread that
	 * opens the group, or for a snapshot in a worker, while the loop continues. Therefore it has no access to
	 * the owner. An error stops the group. */
	enum err (*load)(struct group_load *l);
	/* Frees the owner's state before that of a snapshot is loaded. NULL: the old state stays until `take`. */
	void (*unload)(void *owner);
	/* Replaces the owner's state by the loaded one; `drop` is called next in any case. An error stops the group
	 * on this node. */
	enum err (*take)(void *owner, struct group_load *l);
	/* Frees the rest that `take` left; l->loaded may be NULL. On the loop, or while opening. */
	void (*drop)(struct group_load *l);
	/* Applies the committed command at `index`. Indexes rise; barriers and configurations are left out. `body`
	 * is borrowed for the call. Applying cannot fail. False: this binary does not know the kind of entry; the
	 * group is quarantined here and applies nothing more (S11). */
	bool (*apply)(void *owner, uint64_t index, uint64_t term, struct slice body);
	/* As in log_group_ops; this module passes them on. */
	bool (*entry_is_dead)(void *owner, const struct entry_head *e, uint64_t seq_before);
	/* keys that begin with byte 0 are reserved for this module */
	void (*capture)(void *owner, struct state_batch *batch);
	bool (*capture_more)(void *owner, struct state_batch *batch); /* may be NULL */
	void (*checkpointed)(void *owner, uint64_t index);
	void (*live)(void *owner, const struct log_span *span, struct log_live *out);
	bool (*backlog)(void *owner, uint64_t *bytes); /* as in log_group_ops; may be NULL */
	/* May be NULL: then damaged entries are not repaired one by one (S26). */
	uint64_t (*live_next)(void *owner, uint64_t from, uint64_t to);
	/* As in log_group_ops; may be NULL. */
	bool (*indexed_run)(void *owner, uint64_t from, uint64_t to, struct group_seqs *run);
	/* As in log_group_ops, all three or none (S15). */
	uint64_t (*erase_next)(void *owner, uint64_t from, uint64_t to);
	void (*erasing)(void *owner);
	void (*erased)(void *owner);
	/* True: this replica leads in `term`, and has applied everything committed before: the owner may admit
	 * proposals. False: leadership ended. Proposals in flight complete after that (ERR_UNKNOWN_OUTCOME). */
	void (*lead)(void *owner, bool leading, uint64_t term);
	/* Returns a hash of the applied state, the same on every replica at the same index. */
	uint64_t (*state_hash)(void *owner);
	/* For group_accept_loss, which reads the remaining entries in order of index. `rebuild` gets each command
	 * that is already applied. `rebuilt` ends that: the owner drops items that did not appear again. Then apply()
	 * gets the entries behind the gap, with indexes missing. At last `accepted` appends the owner's whole state,
	 * as of `index`, to an empty batch; new sequences must be above `seq_bound`. All NULL: a loss cannot be
	 * accepted. `rebuild` alone may be NULL. */
	void (*rebuild)(void *owner, uint64_t index, struct slice body);
	void (*rebuilt)(void *owner);
	/* Entries are missing before the next command that apply() gets. May be NULL. */
	void (*gap)(void *owner);
	/* Appends the command that shows the loss to an operator, for log lines about damage. May be NULL. */
	void (*remedy)(void *owner, struct buf *command);
	void (*accepted)(void *owner, uint64_t index, uint64_t seq_bound, struct state_batch *batch);
	/* Both or none (S30). The first selects a few values of the stored state, which the leader sends before a snapshot. The
	 * second gets them as a batch, in the receiver, whose state is that of `applied`. It may add changes to the state that is
	 * installed. It returns true if the receiver may keep its entries. */
	bool (*is_summary_key)(struct slice key);
	bool (*compare_summary)(void *owner, struct slice values, uint64_t applied, struct state_batch *changes);
	/* Returns an estimate of the memory that a snapshot frees by replacing the state. May be NULL. */
	uint64_t (*memory_bytes)(void *owner);
	struct job_holding (*job_holding)(void *owner); /* may be NULL */
	/* Followers learn of each commit at once, not with the next entry or heartbeat. */
	bool announces_commits;
	/* A replica that is made without members begins with a snapshot, never with entry 1. */
	bool joins_by_snapshot;
};

/* Results of group_survey: the entries of a damaged group in order of index. The functions must not change the
 * owner. */
struct group_survey_ops {
	/* A command. is_applied: it is part of the owner's state. */
	void (*command)(void *arg, uint64_t index, struct slice body, bool is_applied);
	/* Entries that are not part of the state are missing before the next command, or at the end. */
	void (*gap)(void *arg);
	/* An entry cannot be read. */
	void (*damage)(void *arg);
};

enum group_role {
	GROUP_LEARNER, /* gets the log, has no vote */
	GROUP_VOTER,
};
enum { GROUP_MEMBERS_MAX = 16 };
struct group_member {
	uint64_t id; /* raft id */
	enum group_role role;
};

/* Opens a group that the log has, before the loop runs: restores the owner, applies the entries that are known to be
 * committed (S8), and starts libraft from there (S9). ERR_NOT_FOUND; ERR_EXISTS: it is open; errors of `load`.
 * Groups in doubt and quarantined groups open, too. A sole voter in doubt applies everything up to the first gap and
 * stays GROUP_READ_ONLY. */
must_check enum err group_open(
	struct raft_groups *r, uint64_t id, const struct group_ops *ops, void *owner, struct group **out);
/* Does the same while the loop runs. A worker loads the state; the group is GROUP_OPENING until then. */
must_check enum err group_open_late(
	struct raft_groups *r, uint64_t id, const struct group_ops *ops, void *owner, struct group **out);
/* Makes a new group with these first members, the same on each of them (none: a leader will add this replica). It
 * takes part when its MAKE record is durable. ERR_EXISTS, ERR_FULL, ERR_INVALID (duplicates, too many, no voter).
 * The owner's state is empty. */
must_check enum err group_make(struct raft_groups *r, uint64_t id, const struct group_member *members, unsigned count,
	const struct group_ops *ops, void *owner, struct group **out);
/* Stops the replica. Its log stays unless `is_deleted` is set, which writes a record of the deletion (S18). Calls no
 * more operations of the owner. Proposals complete first, with ERR_UNKNOWN_OUTCOME; then closed(owner) is called and
 * the group is freed. */
void group_close(struct group *g, bool is_deleted, void (*closed)(void *owner));
uint64_t group_id(const struct group *g);
/* For reading entries (log_view, log_read, log_read_seq), not for writing. */
struct log_group *group_log(const struct group *g);

/* ---- proposing and reading ---- */

struct proposal {
	void (*done)(struct proposal *p);
	/* For an early acknowledgement: a majority has the entry in memory, so only a crash can lose it. Called at most
	 * once, before `done`, and not while too much would be lost. May be NULL. */
	void (*received)(struct proposal *p);
	bool can_be_deferred; /* its owner repeats it after ERR_FULL, so a slow link may admit less */
	bool is_patient;      /* with `received`: no reply waits for `done`, as in struct log_req */
	enum err
		/* OK: applied here, durable on a majority. ERR_UNKNOWN_OUTCOME: leadership was lost, it may still be
		 * applied */
		result;
	uint64_t index, term; /* set by group_propose: the entry's position, if it is committed */
	struct list link;     /* private, like the rest */
	struct list link_by_early;
	bool is_acked_early;
	size_t bytes, stored_bytes; /* of its plain form, and of its entry */
	uint64_t proposed_ns;
	size_t queued_bytes; /* in flight in its group when it was proposed, including its own */
};
/* Proposes one command. `body` is a finished batch, plain or packed. On OK the group takes its memory and leaves
 * *body empty. On an error nothing is stored, and `done` is not called: ERR_NOT_LEADER (not yet, or no longer), ERR_FULL
 * (log or budget: retry later), ERR_NO_SPACE (S16: on this node, or on too many voters), ERR_TOO_LARGE (for this node
 * or another voter), ERR_DOUBT. `what` is not LOG_ADMIT_RESERVED. Proposals complete in order of index. */
must_check enum err group_propose(struct group *g, struct proposal *p, struct buf *body, enum log_admission what);
/* Returns true if the links to the other voters would limit the proposals if none were packed. */
bool group_is_link_limited(const struct group *g);
/* Returns true if this replica leads, and a large proposal that grows the group would get ERR_NO_SPACE. */
bool group_lacks_space(const struct group *g);
/* Returns the first kind of large proposal for which the disks have space, and at most LOG_ADMIT_FREES. */
enum log_admission group_disk_admits(const struct group *g);

/* Returns the index of the last proposal whose `received` was called; 0 if it is applied, or there is none. */
uint64_t group_early_ack_index(const struct group *g);
/* Return true if this group, or any, has such a proposal that was made up to this time (io_now_precise_ns). */
bool group_has_early_acks(const struct group *g, uint64_t up_to_ns);
bool raft_has_early_acks(const struct raft_groups *r, uint64_t up_to_ns);

/* A barrier for linearizable reads: on OK, everything that was committed anywhere before the call is applied here.
 * Calls during a barrier share the next one. Result: OK, ERR_NOT_LEADER, ERR_UNKNOWN_OUTCOME (leadership was lost:
 * ask the new leader), ERR_FULL. */
struct group_barrier {
	void (*done)(struct group_barrier *b);
	enum err result;
	struct list link; /* private */
};
void group_barrier(struct group *g, struct group_barrier *b);

/* Does the same as a barrier, without the disk and without waking the group: a majority of the voters confirms the
 * leader's term, in a round that begins after the call. The commit of a later entry counts as such a round. Confirmations
 * of a group complete in order. Result: OK, ERR_NOT_LEADER, ERR_FULL. */
struct group_confirmation {
	void (*done)(struct group_confirmation *c);
	bool includes_early_acks; /* it also waits until the entries are applied that were acknowledged early before */
	enum err result;
	struct list link; /* private, like the rest; zero before the first use */
	uint64_t round, index, early_index, term, since_ms;
};
void group_confirm(struct group *g, struct group_confirmation *c);
static inline bool group_confirmation_is_waiting(const struct group_confirmation *c)
{
	return list_is_linked(&c->link);
}
/* `done` is not called. No effect if it does not wait. */
static inline void group_confirmation_cancel(struct group_confirmation *c) { list_remove_if_linked(&c->link); }
/* Returns false if this replica leads as the only voter, so that no other leader can exist. */
bool group_needs_confirmation(const struct group *g);

/* Begins to read what group_recover_alone would read, and changes nothing. group_status.loss has the result. No effect
 * while that is in progress or current, or while the node inspects too many other groups: call it again. */
void group_inspect(struct group *g);

/* An operator accepts that the damaged data of a sole voter is lost (S24). Every readable entry is verified and
 * written again, as a snapshot (S19). One record makes it valid; until then nothing changes on the disk. Then the
 * group is no longer in doubt and leads again. It can be read all the time. */
struct group_accept_loss {
	void (*done)(struct group_accept_loss *a);
	/* OK. ERR_INVALID: the group is not GROUP_READ_ONLY. ERR_UNSUPPORTED: no readable data is left. ERR_BUSY.
	 * These three are returned by group_accept_loss itself, and nothing has changed. ERR_NO_SPACE: returned, or
	 * found while writing. ERR_CORRUPT, ERR_IO, ERR_CLOSED: found while writing. After these the group is as
	 * before, and the call can be repeated; if the owner could not be restored, it returns ERR_BUSY until the
	 * server restarts. */
	enum err result;
	uint64_t index, entries_lost; /* out: the state's new index; known entries that are lost */
	struct group_loss loss;       /* out, of group_recover_alone */
};
must_check enum err group_accept_loss(struct group *g, struct group_accept_loss *a);
/* Reads the same entries as group_accept_loss and changes nothing. Calls `ops` with `arg` until `done`. Result and
 * errors as of group_accept_loss; index and entries_lost are not set. */
must_check enum err group_survey(
	struct group *g, const struct group_survey_ops *ops, void *arg, struct group_accept_loss *a);

/* An operator accepts that a majority of the voters is lost (S24). Like group_accept_loss, and this replica becomes the
 * only member. Messages that are damaged here come from the other replicas (S26). Its index and its term jump, the latter beyond `term_seen`, so that every other replica is replaced by
 * a snapshot. After a failure in `done` the group is GROUP_BROKEN until the next start. */
must_check enum err group_recover_alone(struct group *g, uint64_t term_seen, struct group_accept_loss *a);

/* What the leader of a group has confirmed with a barrier. */
struct group_release {
	uint64_t term, index; /* of its last committed entry */
	/* False: the configuration at that entry lacks this replica. True: this replica is the sole voter of a history
	 * that the group has left behind (S22). */
	bool is_superseded;
	uint64_t leader;
};
/* Deletes the entries and the state of a replica, and keeps it *vacant* (S21a): it has the position of the release, its
 * term and its vote, and only a snapshot from there on fills it again. For groups with joins_by_snapshot. The end shows
 * in group_status. ERR_INVALID: the replica has later entries, so it may be a member again. ERR_BUSY, ERR_FULL. */
must_check enum err group_vacate(struct group *g, const struct group_release *release);
bool raft_is_vacant(const struct log_group *lg); /* the group need not be open */
/* Makes this node the only member of a group that is not open, with all entries of its log. For a store that leaves its
 * cluster. Durable, then done. Errors of log_admit. */
must_check enum err raft_keep_alone(struct log *log, struct log_group *lg, struct log_req *req);

/* The owner no longer needs entries below `index` (log_trim, delayed while a follower gets a snapshot from here). */
void group_trim(struct group *g, uint64_t index);

/* The owner has records to erase from the disk of this replica (log_erase). */
void group_erase(struct group *g);

/* ---- members ---- */

enum group_change_kind {
	GROUP_ADD, /* add a learner: it gets the log and has no vote */
	/* learner to voter, once it has caught up; ERR_TIMEOUT after four election timeouts without progress */
	GROUP_PROMOTE,
	GROUP_DEMOTE, /* voter to learner */
	GROUP_REMOVE,
	/* move leadership to this voter (member 0: the most advanced); proposals get ERR_NOT_LEADER meanwhile.
	 * ERR_TIMEOUT if it still lacks entries two heartbeats after a majority has all */
	GROUP_TRANSFER,
};
struct group_change {
	enum group_change_kind kind;
	uint64_t member;
	void (*done)(struct group_change *c);
	/* OK. Nothing was changed: ERR_NOT_LEADER, ERR_BUSY (one change at a time), ERR_EXISTS, ERR_NOT_FOUND,
	 * ERR_INVALID (wrong role; the last voter), ERR_FULL, ERR_TOO_LARGE (the learner's journal slots are too
	 * small for this group's entries), ERR_TIMEOUT. ERR_UNKNOWN_OUTCOME: leadership was lost. */
	enum err result;
	struct list link; /* private */
	uint64_t seen, until_ms, overdue_ms;
	unsigned step;
};
/* Starts a change; one at a time. Errors, too, are reported through `done`. The leader may remove or demote itself:
 * it leads until that is committed. Peers do not notify a removed replica: the caller closes it. */
void group_change(struct group *g, struct group_change *c);

/* ---- state ---- */

enum group_state {
	GROUP_OPENING, /* the MAKE record is not durable, or the state is being loaded */
	GROUP_RUNNING,
	GROUP_QUARANTINED, /* S11: stopped before the entry `stuck_at` */
	GROUP_BROKEN,      /* the owner's state could not be loaded; group_problem has the reason */
	/* a sole voter is in doubt (S7): intact data is applied and readable, nothing can be proposed */
	GROUP_READ_ONLY,
	GROUP_CLOSING,
};
struct group_status {
	enum group_state state;
	bool leading;     /* owner.lead(true) holds */
	bool is_quiesced; /* gets no ticks until something happens */
	bool in_doubt;    /* S7 */
	bool installing;  /* receives a snapshot from a peer (S19) */
	/* it has applied everything that was committed before it was opened, or before its last snapshot began */
	bool has_caught_up;
	bool lacks_space;   /* it needs a snapshot, and the last one did not fit on the disk */
	bool is_vacant;     /* see group_vacate */
	bool is_diverged;   /* it is of another history than its leader (S31), and in doubt */
	bool is_sole_voter; /* in the committed or in the latest configuration */
	bool can_grant_votes, can_campaign;
	bool is_damaged;   /* applied entries are, or may be */
	bool is_repairing; /* … and no attempt to repair them has failed yet (S26) */
	bool is_incomplete; /* … or it has failed, only for messages that are missing (S29), and no snapshot is awaited */
	bool can_inspect;
	const struct group_loss *loss;    /* result of group_inspect; NULL: none. Borrowed until the turn ends */
	bool is_recovering, is_recovered; /* by group_recover_alone, since it was opened */
	uint64_t last_term;
	uint64_t term, leader; /* leader 0: unknown */
	uint64_t commit, applied, last, durable;
	uint64_t stuck_at;           /* index, when quarantined */
	uint64_t lost_from, lost_to; /* in doubt: the range of lost entries, as in log_group_info */
	unsigned member_count;
	struct group_member_status {
		uint64_t id;
		enum group_role role;
		uint64_t match;             /* leader only: highest index known to be durable on the member */
		bool backfilled, installed; /* leader only: it gets entries from disk; it gets a snapshot */
		bool is_catching_up;        /* leader only: a transfer of leadership would have to wait for it */
		bool is_sound;       /* leader only: its last answer on this link reported neither damage nor doubt */
	} member[GROUP_MEMBERS_MAX]; /* of the latest configuration, committed or not */
};
void group_status(const struct group *g, struct group_status *out);
/* Returns true if nothing can be proposed and applied data can be read: GROUP_READ_ONLY, or a sole voter that is
 * GROUP_QUARANTINED. Cheaper than group_status. */
bool group_is_read_only(const struct group *g);
/* Returns the reason why the group does not take part, one sentence with group and range; "" if it does. */
const char *group_problem(const struct group *g);

#endif
