/* SPDX-License-Identifier: Apache-2.0 */
/* group — shared by the files of src/storage/raft: one replica of one group, which is an instance of libraft and the code
 * around it.
 *
 *   groups.c       all groups: timer, frames, peers        raft_io.c           libraft's I/O table: stores and sends
 *   group.c        open, make, close; instance; roles      inbound.c           checks messages before libraft gets them
 *   apply.c        applies entries to the owner; loading   backfill.c          old entries for lagging followers
 *   propose.c      proposals and barriers                  snapshot_send.c     snapshots for followers (S19)
 *   member.c       changes of members, transfer            snapshot_receive.c  the receiving side
 *   doubt.c        replicas in doubt (S7)                  frame.c             messages between replicas as bytes
 *   accept_loss.c  an operator accepts a loss (S24)        members.c           configurations as bytes
 *   open_late.c    opens a group while the loop runs       progress.c          how far the log is committed
 *   restored.c     the store is an older copy (S22)        vacate.c            replicas that leave their group (S21a)
 *   confirm.c      confirms the leader's term for reads    fetch.c             reads entries for a damaged replica
 *   salvage.c      collects messages from all replicas     repair.c            repairs damaged segments (S26)
 *   inspect.c      names what a recovery would lose        early.c             acknowledgements before the sync
 *   compare.c      searches for missing messages (S29)     divergence.c        replicas of another history (S31)
 *   history.c      the terms of a log, and their ids       recent.c            limits applied entries in memory
 *   pipeline.c     entries on their way to a follower      catchup_window.c    shares a link among catch-ups
 *
 * Calls go one way at a time. libraft is only called from outside of it, never from one of its callbacks. The owner
 * is only called from group_process, which runs as a task after the event. So the owner may call every function. */
#ifndef THEBES_RAFT_GROUP_H
#define THEBES_RAFT_GROUP_H

#include <raft.h>

#include "frame.h"
#include "members.h"
#include "thebes/bottleneck.h"
#include "thebes/raft.h"

/* An operation in progress, on group.ops_in_progress: the group is not freed before it ends, and a simulated crash
 * frees all. */
struct group_op {
	struct list link;
	struct group *g;
	void (*destroy)(struct group_op *a); /* frees it without a callback */
};

/* A write of this group to the log. The log completes them in order. */
enum log_write_kind { WRITE_VOTE, WRITE_APPEND, WRITE_DOUBT_END, WRITE_MAKE, WRITE_DELETE };
struct log_write {
	struct log_req req;
	struct list link; /* in group.writes */
	struct group *g;
	enum log_write_kind kind;
	bool durable;
	uint64_t seq;               /* WRITE_VOTE: its group.vote_seq */
	uint64_t last;              /* WRITE_APPEND: index of its last entry */
	size_t received_bytes;      /* WRITE_APPEND: its part of raft_groups.received_bytes */
	struct raft_io_append *lib; /* WRITE_APPEND: libraft's request; NULL: libraft was closed */
};

/* A frame that must not be sent before the vote is durable. */
struct deferred_frame {
	struct list link;
	uint64_t peer;
	enum raft_traffic traffic;
	struct buf bytes;
};

/* A configuration entry that is not applied yet. */
struct pending_change {
	struct list link; /* in group.changes, in order of index */
	uint64_t index;
	struct buf conf;
};

struct budget;
struct backfill;
struct snapshot_send;
struct snapshot_receive;
struct accept_loss;
struct repair;
struct inspection;

/* The entries that libraft has sent to a follower since the last loss. */
struct follower_pipeline {
	enum { PIPELINE_EMPTY, PIPELINE_PROBING, PIPELINE_FLOWING } state;
	uint64_t probed, sent; /* they follow the first index, and end with the second */
};

/* How long a follower takes to reach the commit index. */
struct follower_lag {
	uint64_t index, since_ms; /* a commit index that it lacked at that time; 0: none */
	uint64_t previous_ms;     /* the time that it took for the one before */
};

/* The leader's view of another member. */
struct follower {
	struct list link;
	struct group *group; /* borrowed: the owner */
	uint64_t id;
	uint64_t match;       /* highest index that it acknowledged in this term */
	uint64_t received;    /* highest index that it has in memory, as far as it has reported that in this term */
	uint64_t hint;        /* last index that it named in a rejection */
	bool acked;           /* match is valid: it has answered in this term */
	bool is_ack_deferred; /* G2: libraft has not seen its last acknowledgement yet */
	bool needs_snapshot;  /* entries cannot repair it */
	bool is_in_doubt;
	/* room.c, while it catches up: whether its node has memory for the group's state */
	enum { FIT_ASSUMED, FIT_DOUBTFUL, FIT_PROVEN } fit;
	uint64_t deferred_ack_last;
	bool is_unheard;      /* its link was made again, and it has not answered since: it may have lost entries */
	uint64_t commit_sent; /* the last commit index that was announced to it */
	struct backfill *backfill;           /* owned, NULL: none */
	struct snapshot_send *snapshot_send; /* owned, NULL: none */
	uint64_t snapshot_after_ms;          /* no snapshot begins earlier */
	uint64_t confirmed_round;            /* the last round in which it has confirmed this term */
	bool is_unasked, has_declined;       /* in the last round: it was out of reach; it could not tell */
	uint64_t answered_ms;                /* its last answer to an append */
	struct follower_pipeline pipeline;
	struct follower_lag lag;
	size_t catchup_bytes;       /* its part of the peer's catch-up window */
	struct list link_by_window; /* while it waits for that window */
};

struct raft_sent {
	struct raft_io_send *req;
	raft_io_send_cb cb;
	int status;
};

/* A proposal or barrier that libraft has. */
struct raft_call {
	union {
		struct raft_apply apply;
		struct raft_barrier barrier;
	};
	struct group *g;
	struct proposal *p;
};

/* libraft's instance is stopped and started again when it has to forget something.
 *
 *   STOPPED ──instance_start──> RUNNING ──instance_stop──> STOPPED
 *      └──instance_reopen──> DRAINING ──writes are durable──> LOADING ──entries are read──> RUNNING
 *
 * instance_reopen also goes back from LOADING to DRAINING. A group that stops or closes is STOPPED from every state. */
enum lib_state {
	LIB_STOPPED,
	LIB_DRAINING, /* waits until all writes are durable */
	LIB_LOADING,  /* reads the end of the log */
	LIB_RUNNING,
	LIB_STATE_END
};

struct group_lib {
	enum lib_state state; /* changed by lib_set_state only */
	bool reads_tail;      /* a read of the log's end is in progress, perhaps for an earlier LIB_LOADING */
	char address[MEMBER_ADDRESS_BYTES];
	raft_io_tick_cb tick;
	raft_io_recv_cb recv;
	const struct raft_message *receiving; /* only during recv */
	bool grants_pre_vote;                 /* G14: for the pre-vote that is being received */
	struct raft_sent *sent;               /* owned; completed later */
	unsigned sent_count, sent_cap;
	struct raft_io_snapshot_put *put; /* completed later */
	struct list gets;                 /* of struct snapshot_get */
	size_t bytes;                     /* entries in libraft's memory */
	size_t recent_bytes;              /* the applied ones that count against the node's limit */
	struct list link_by_recent;       /* in raft_groups.recent.groups, while recent_bytes is not 0 */
	bool is_evicted;                  /* the applied entries are about to be freed */
};

struct group_leadership {
	bool lib_is_leader;    /* libraft leads, in `term` */
	bool leader_announced; /* owner.lead(true) was called */
	uint64_t term, announced_term;
	uint64_t noop_term, noop_index; /* the barrier that begins a term (G1) */
	struct raft_barrier noop;
	struct list followers;            /* of struct follower */
	uint64_t verified_term, verified; /* G3 */
};

struct group_proposals {
	struct list finished; /* of struct proposal */
	size_t bytes_in_flight;
	size_t window_bytes;                       /* a lower limit for that, on slow links; 0: none */
	struct budget *budgets[GROUP_MEMBERS_MAX]; /* of the other voters, for which bytes_in_flight is counted */
	unsigned budget_count;
	bool uses_reserve;
	struct bottleneck links;
	uint64_t committed_ns; /* of the last one */
};

/* Proposals with a `received` callback, in order of index. */
struct group_early {
	struct list waiting, acked; /* of struct proposal: before and after that callback */
	size_t acked_bytes;
	struct list link_by_set;   /* in raft_groups.acked_early, while `acked` is not empty */
	uint64_t urgent_index;     /* the last entry that was not appended as patient */
	bool is_appending_patient; /* during the call of libraft that appends such entries */
	bool is_at_limit;          /* a proposal has a majority, and waits for earlier ones to be applied */
};

struct group_barriers {
	struct list waiting, reading, finished; /* of struct group_barrier */
	bool is_reading;
};

struct group_confirmations {
	struct list waiting;          /* of struct group_confirmation, in order */
	struct list link_unconfirmed; /* in raft_groups.unconfirmed */
	struct group_barrier barrier; /* replaces a round that gets no majority */
	bool has_barrier;
	enum err barrier_result;
};

/* A change of members or leadership. */
struct group_member_change {
	struct group_change *current; /* in progress; NULL: none */
	struct list finished;         /* of struct group_change */
	struct raft_change request;
	struct raft_transfer transfer;
	bool is_in_libraft; /* libraft is using `request` */
	int status;
	bool has_ended;
};

struct group_clock {
	bool is_quiesced;
	uint64_t quiesced_at_ms, quiesced_ms, ahead_ms; /* the group's time: now - quiesced + ahead */
	/* An early election, after the link to the leader was lost; 0: none. */
	uint64_t early_election_at_ms, early_election_step_ms;
	uint64_t early_election_term;            /* when it was scheduled */
	uint64_t idle_since_ms;                  /* 0: not idle */
	uint64_t idle_index;                     /* the last index at that time */
	uint64_t yield_until_ms, yield_term;     /* G15: no campaign before; the term in which it last yielded */
	unsigned silent_ticks;                   /* G16: successive ticks without a message of a leader */
	unsigned hang_ticks;                     /* successive ticks as a leader whose disk hangs */
	uint64_t extended_ms, extended_start_ms; /* how far slow_links.c has moved the election timer, and where to */
	uint64_t resigned_term;                  /* in which the leader has resigned */
};

/* Of a replica in doubt (S7). */
struct group_doubt {
	bool is_ending, awaits_snapshot;
	bool is_damaged;   /* applied entries are, or may be */
	bool has_promises; /* the doubt began while it ran: it has forgotten no vote and no acknowledgement */
	bool has_gap;      /* entries are missing in the log: libraft has those before the gap, and must not append */
	uint64_t frozen_until_ms;                   /* accepts no entries, so that a snapshot can overtake them */
	uint64_t snapshot_index_min;                /* see doubt_skips_conf */
	uint64_t quiet_until_ms;                    /* sends no acknowledgements */
	uint64_t leader_commit_term, leader_commit; /* as the leader sent it */
	uint64_t ask_at_ms;                         /* wakes the other members then, unless a leader sends something */
};

/* S26 */
struct group_repair {
	struct repair *pass; /* owned; NULL: none */
	/* An earlier process may have found damage in these entries; from 0: none. */
	uint64_t unchecked_from, unchecked_to;
	bool has_failed;    /* the last pass did not find everything: a snapshot is welcome too */
	struct buf failure; /* owned: the reason */
	uint64_t retry_at_ms, retry_step_ms;
	struct inspection *inspection; /* owned; NULL: none */
	unsigned fetch_count;          /* reads for other replicas */
	struct list salvages;          /* of struct salvage */
	struct group_change handover;  /* of group_on_access_refused */
	uint64_t handover_at_ms;       /* the earliest time for the next one; UINT64_MAX while one runs */
};

/* The search for missing segments (S29). */
struct group_comparison {
	uint64_t from; /* the next sequence; 0: it has not begun */
	bool is_reading, is_done;
};

/* Whether the replica has reached the leader since it was opened. */
struct group_progress {
	uint64_t term, commit;  /* of the first message of the newest leader */
	uint64_t latest_commit; /* the highest of that leader */
	struct progress_round {
		uint64_t commit, since_ms; /* it ends when that index is applied */
		uint64_t until_ms;         /* no round continues beyond that; 0: this is the first */
	} round;
	bool has_caught_up;
	bool lacks_space;                               /* to catch up */
	uint64_t refused_state_bytes, refused_state_ms; /* of the last snapshot that did not fit into memory */
};

/* S31 */
enum divergence { DIVERGENCE_NONE, DIVERGENCE_FOUND, DIVERGENCE_SET_ASIDE };
struct group_history {
	struct buf term_starts;                  /* owned: of the applied entries (history.h) */
	uint64_t compared_term, compared_leader; /* whose appends may pass */
	enum divergence divergence;              /* changed by divergence_set only */
	uint64_t shared_index;
};

struct group_job_rank { /* job_ranking.c */
	uint64_t queue, account_bytes;
	bool is_large_in_account;
};

struct group {
	struct raft_groups *set;
	uint64_t id;
	struct log_group *log; /* borrowed; NULL once the group is deleted */
	const struct group_ops *ops;
	void *owner;
	enum group_state state;
	char problem[400];
	struct list link_all, link_awake, link_dirty;
	struct list ops_in_progress; /* of struct group_op */

	struct raft raft;
	struct raft_io io;
	struct raft_fsm fsm;
	struct group_lib lib;
	struct group_leadership role;
	struct group_proposals proposals;
	struct group_early early;
	struct group_barriers barriers;
	struct group_confirmations confirmations;
	struct group_member_change change;
	struct group_clock clock;
	struct group_progress progress;
	bool in_doubt;
	struct group_doubt doubt;
	struct group_repair repair;
	struct group_comparison comparison;
	struct group_history history;
	struct group_job_rank job_rank, disk_rank;

	/* durable, or being written */
	uint64_t term, vote, vote_seq, vote_durable;
	struct list writes;          /* of struct log_write */
	unsigned appending;          /* appends that libraft waits for */
	struct list deferred_frames; /* of struct deferred_frame */
	unsigned deferred_frame_count;
	struct buf tail;          /* entries behind `applied`, for libraft to load */
	uint64_t last;            /* index of the last entry in the log, durable or not */
	uint64_t base, base_term; /* start of libraft's log */

	/* applying */
	uint64_t applied, applied_term; /* of the owner's state */
	uint64_t committed, reported;   /* the committed and applied index that the log has */
	struct buf conf;                /* committed configuration, as of conf_index */
	uint64_t conf_index;
	bool is_conf_vacant, is_conf_sole_voter; /* decoded once, because each turn of the loop asks */
	struct list changes;                     /* of struct pending_change */
	uint64_t stuck_at;

	/* snapshots and the log */
	struct snapshot_receive *snapshot_receive; /* owned, NULL: none */
	struct accept_loss *accept;                /* owned; NULL: none */
	bool accept_loss_failed;                   /* the owner could not be restored: its state belongs to no index */
	bool is_recovered;                         /* by group_recover_alone */
	uint64_t pace_bytes_per_s;                 /* of snapshots for learners; 0: no limit */
	uint64_t keep_from_index;                  /* keep entries above it while a follower gets a snapshot; 0: none */
	bool erases_all;     /* since `erasing`, no erase request of the owner was kept from the log */
	uint64_t trim_index; /* entries that the owner has released; the log may not know yet */

	void (*closed)(void *owner);
	bool is_deleted;
	uint64_t refusal_logged_ms; /* to limit log lines about refusals */
};

/* Returns true if a test has turned the guard off. */
static inline bool group_has_bug(const struct group *g, enum fault bug) { return diag_fault(g->set->diag, bug); }
static inline bool lib_is_running(const struct group *g) { return g->lib.state == LIB_RUNNING; }
static inline bool lib_is_restarting(const struct group *g)
{
	return g->lib.state == LIB_DRAINING || g->lib.state == LIB_LOADING;
}
static inline uint64_t set_now_ms(const struct raft_groups *r) { return io_now_ns(r->io) / NS_PER_MS; }

/* ---- groups.c ---- */

/* Schedules group_process for the end of the event. */
void group_dirty(struct group *g);
void group_wake(struct group *g);
bool set_peer_is_down(const struct raft_groups *r, uint64_t peer);
/* Returns true if the peer is connected, and not known to be down. */
bool set_peer_is_in_reach(const struct raft_groups *r, uint64_t peer);
/* Returns true if the peer is up, and this traffic to or from it queues up on a link that is still moving. */
bool set_link_is_saturated(const struct raft_groups *r, uint64_t peer, enum raft_traffic traffic);
struct frame_out *group_frame(struct group *g, enum frame_kind kind, uint64_t to);
/* Sends the frame just built, or defers it until the vote before it is durable. Returns false if it is lost. */
bool group_send(struct group *g, uint64_t to, enum raft_traffic traffic);
void schedule_early_election(struct group *g, uint64_t delay_ms);
/* Runs a scheduled early election at the next millisecond. */
void advance_early_election(struct group *g);
/* Records how many bytes of entries a peer's journal can take; 0: unknown. */
void budget_received(struct raft_groups *r, uint64_t peer, uint64_t capacity_bytes);
uint64_t budget_capacity(struct raft_groups *r, uint64_t peer);
/* Returns OK if the voters' journals can take so many bytes; ERR_FULL: not now; ERR_TOO_LARGE: one of them never
 * can. */
must_check enum err budget_admits(struct group *g, uint64_t bytes);
void budget_add(struct group *g, size_t bytes);
void budget_sub(struct group *g, size_t bytes);

/* ---- group.c ---- */

/* Call it after every call of libraft: it detects new roles and terms, new commits, and a failed instance. */
void group_poll_raft(struct group *g);
void group_poll_raft_quiet(struct group *g); /* the same, from inside group_process */
void group_log_attach(struct group *g);
/* Returns a new group with the durable term, vote and configuration, and without the owner's state. */
struct group *group_restore(struct raft_groups *r, struct log_group *lg, const struct group_ops *ops, void *owner);
/* Ends the doubt of a sole voter that only misses votes: they were for itself. */
void group_end_own_doubt(struct group *g);
void group_quiesced(struct group *g, const struct frame_quiesce *s, uint64_t from);
/* Calls the owner: applies entries, reports leadership, completes requests. May free the group. */
void group_process(struct group *g);
void group_tick(struct group *g);
void group_release(struct group *g);
void lib_set_state(struct group *g, enum lib_state next);
/* Closes the instance of libraft: proposals complete, writes continue without it. */
void instance_stop(struct group *g);
/* Stops the instance and starts it again from the owner's state and the log. */
void instance_reopen(struct group *g);
/* Loads the stored state into the owner. Blocks. */
must_check enum err owner_load_now(
	const struct raft_groups *r, const struct log_group *lg, const struct group_ops *ops, void *owner);
/* Starts libraft with the entries in g->tail, which follow the owner's state. */
void instance_start(struct group *g);
void group_stop(struct group *g, enum group_state state, const char *fmt, ...) printf_like(3, 4);
/* Makes a leader give up its leadership. */
void group_step_down(struct group *g);
/* Returns the term of an entry, or of the last one in the state; 0: unknown. */
uint64_t group_term_at(const struct group *g, uint64_t index);
void group_set_conf(struct group *g, struct slice conf, uint64_t index);
void group_op_add(struct group *g, struct group_op *a, void (*destroy)(struct group_op *a));
void group_op_remove(struct group_op *a);
static inline uint64_t group_leader(const struct group *g)
{
	if (!lib_is_running(g)) return 0;
	if (g->raft.state == RAFT_LEADER) return g->set->options.self;
	return g->raft.state == RAFT_FOLLOWER ? g->raft.follower_state.current_leader.id : 0;
}
const struct raft_server *group_server(const struct group *g, uint64_t id); /* NULL: not a member */
unsigned group_voters(const struct group *g);
bool conf_has_sole_voter(struct slice conf, uint64_t id);
bool group_is_sole_voter(const struct group *g); /* in the committed configuration */
bool group_is_sole_voter_in(const struct group *g, struct slice conf);

/* ---- apply.c ---- */

/* Applies all entries that are committed and not yet applied. */
void apply_committed(struct group *g);
/* Applies one committed entry. Returns false if that quarantines the group. */
bool apply_one(struct group *g, uint64_t index, uint64_t term, enum entry_kind kind, struct slice body);
void report_applied(struct group *g, bool conf_changed); /* to the log */
/* Loads the entries (applied, last] from the log, when the group opens or libraft starts again. At a hole the group
 * is in doubt. */
must_check enum err log_tail_read_now(struct group *g, const struct log_group_info *info);
/* Splits concatenated entries: applies the committed ones and keeps the rest in g->tail for libraft. `alone`: this
 * replica is the only voter, so all are committed until an entry changes that. */
must_check enum err log_tail_apply(struct group *g, struct slice entries, uint64_t commit, bool *alone);
void reopen_step(struct group *g);

/* ---- raft_io.c ---- */

void libraft_io_init(struct group *g);
/* Completes libraft's requests: own appends as far as G6 allows, and acknowledgements that G2 deferred. */
void libraft_io_writes_fire(struct group *g);
void libraft_io_sends_complete(struct group *g, int status);
void libraft_io_snapshots_complete(struct group *g);
struct log_write *log_write_new(struct group *g, enum log_write_kind kind);
void deferred_frames_free(struct group *g);
void libraft_io_vote_grant(struct group *g, uint64_t to); /* in the current term; the caller has checked everything */
bool libraft_io_vote_result_send(struct group *g, uint64_t to, const struct raft_request_vote_result *v);
const struct raft_entry *libraft_io_entry(const struct group *g, uint64_t index); /* NULL: not in libraft's memory */
void libraft_io_set_bytes(struct group *g, size_t bytes); /* of the entries in libraft's memory */
enum { LIBRAFT_ENTRY_OVERHEAD_BYTES = 96 };
static inline size_t libraft_entry_bytes(const struct raft_entry *e)
{
	return e->buf.len + LIBRAFT_ENTRY_OVERHEAD_BYTES;
}
void changes_truncate(struct group *g, uint64_t from);

/* ---- recent.c ---- */

void recent_add(struct group *g, size_t bytes); /* of an entry that is applied */
void recent_forget(struct group *g);            /* stops counting the group's entries */
/* Frees applied entries above the limits. Call it after the committed entries are applied. */
void recent_step(struct group *g);

/* ---- inbound.c ---- */

void inbound_frame(struct group *g, struct frame *f);
void inbound_message(struct group *g, struct raft_message *m);
/* Passes on the acknowledgements that G2 deferred, once the first entry of the term is durable. */
void deferred_acks_release(struct group *g);
/* Truncates the log before `index`, and starts libraft again with the rest. */
void group_cut_and_reload(struct group *g, uint64_t index);
/* G16, at each tick: undoes an uncommitted demotion of this replica. */
void inbound_tick(struct group *g);
/* Returns the highest index that needs only this replica to be on a majority of the voters. */
uint64_t group_quorum_index(const struct group *g);
uint64_t group_received_index(const struct group *g); /* the same, counting entries that are only in memory too */
struct follower *follower_get(struct group *g, uint64_t id); /* NULL: not a member */
struct follower *follower_find(const struct group *g, uint64_t id);
void followers_reset(struct group *g);
void followers_prune(struct group *g); /* forgets those that are no members any more */

/* ---- slow_links.c ---- */

void slow_links_tick(struct group *g); /* before the tick of libraft */
/* Adapts the group's window to the time that a proposal has taken. */
void slow_links_on_commit(struct group *g, const struct proposal *p, uint64_t latency_ns);

/* ---- pipeline.c ---- */

enum { CURRENT_LAG_MS_MAX = 500 }; /* a replica that needs longer to reach the commit index is catching up */

/* Removes the entries from libraft's message that are on their way already, or have to wait. Returns false if libraft
 * must offer entries again. */
must_check bool pipeline_filter(const struct group *g, struct follower *f, struct raft_append_entries *a);
void pipeline_on_result(struct follower *f, const struct frame_append_result *a);
void pipeline_reset(struct follower *f); /* the entries on their way may be lost */
void pipeline_tick(struct group *g, struct follower *f);
bool pipeline_has_entries(const struct follower *f); /* that are not acknowledged */
/* Returns true if libraft has the entries behind `prev` in memory. */
bool pipeline_can_follow(const struct group *g, uint64_t prev);
void pipeline_resume(struct group *g, struct follower *f); /* makes libraft continue behind f->match */
bool follower_is_catching_up(const struct group *g, const struct follower *f); /* f may be NULL */

/* ---- catchup_window.c ---- */

/* Returns true if the follower may get another chunk. Otherwise its backfill or snapshot is resumed later. */
must_check bool catchup_window_admit(struct follower *f);
void catchup_window_hold(struct follower *f, size_t bytes); /* sets the follower's part of the window */
uint64_t catchup_window_progress_ms(struct follower *f);    /* when the peer last stored a chunk of any group */
void catchup_window_note_lag(struct follower *f);
void catchup_window_leave(struct follower *f);
void catchup_window_note_progress(struct follower *f);
/* Returns true if the peer has stored a chunk of any group since then, or is receiving one. */
bool catchup_window_is_moving(struct follower *f, uint64_t since_ms);
void catchup_windows_resume(struct raft_groups *r);
void catchup_windows_free(struct raft_groups *r);

/* ---- backfill.c, snapshot_send.c, snapshot_receive.c ---- */

/* libraft no longer has the entries that this follower needs: sends them from the log, or a snapshot. */
void catchup_start(struct group *g, struct follower *f);
void backfill_acked(struct follower *f, uint64_t last);
void backfill_rejected(struct follower *f, uint64_t rejected);
void backfill_tick(struct group *g, struct follower *f);
void backfill_stop(struct follower *f);
void backfill_resume(struct follower *f);
/* Returns the prev_index for a heartbeat during a backfill. It may overtake chunks, and must not look like their
 * loss. */
uint64_t backfill_heartbeat_index(const struct follower *f);
/* Returns the first entry that libraft must keep in memory to take over from a backfill; UINT64_MAX: none. */
uint64_t backfill_handover_index(const struct group *g);
void snapshot_send_resume(struct follower *f);
void snapshot_send_start(struct group *g, struct follower *f);
void snapshot_send_answer(struct follower *f, const struct frame_install_answer *a);
void snapshot_send_tick(struct group *g, struct follower *f);
void snapshot_send_stop(struct follower *f);
/* Finds the entries that must stay for followers that are catching up. */
void update_keep_from(struct group *g);
void trim_step(struct group *g);
void snapshot_receive_frame(struct group *g, const struct frame *f);
void snapshot_receive_stop(struct group *g);
void snapshot_receive_tick(struct group *g);
/* Installs a snapshot without content. libraft is stopped; the group takes `install`. */
void snapshot_receive_empty(
	struct group *g, struct log_install *install, uint64_t index, uint64_t term, struct slice conf);

/* ---- confirm.c ---- */

void confirm_round_begin(struct raft_groups *r); /* if a group waits for one */
void confirm_on_frame(struct raft_groups *r, const struct frame *f);
void confirm_step(struct group *g); /* completes confirmations */
void confirm_release(struct group *g);

/* ---- early.c ---- */

void early_init(struct group *g);
void early_add(struct group *g, struct proposal *p);     /* before libraft sends its entry */
void early_remove(struct group *g, struct proposal *p);  /* before it completes */
bool early_awaits(const struct group *g, uint64_t peer); /* true: mark the appends to this peer */
void early_step(struct group *g);                        /* calls `received` */
void early_report(struct group *g, uint64_t leader, const struct frame_append *a); /* after libraft got the append */

/* ---- repair.c, inspect.c ---- */

void repair_open(struct group *g);
bool repair_is_needed(const struct group *g, const struct log_group_info *info);
bool repair_is_possible(const struct group *g, const struct log_group_info *info);
/* Ends the doubt of a sole voter that is being opened, if its files verify. Blocking. */
void repair_alone(struct group *g);
void repair_tick(struct group *g);
void repair_peer_up(struct group *g);
/* Ends a repair and an inspection, because the log is about to be replaced or closed. */
void repair_stop(struct group *g);
bool inspection_is_possible(const struct group *g);
const struct group_loss *inspection_result(const struct group *g); /* NULL: none, or outdated */
void inspection_stop(struct group *g);

/* ---- compare.c ---- */

void compare_step(struct group *g);

/* ---- divergence.c ---- */

uint64_t history_term_id(const struct group *g, uint64_t term); /* for a term that this replica leads */
void history_on_apply(struct group *g, uint64_t index, uint64_t term, enum entry_kind kind, struct slice body);
void history_capture(struct group *g, struct state_batch *batch);
void history_load(const struct group_load *l, struct buf *term_starts); /* blocks; empty if the state has none */
void history_replace(struct group *g, struct buf *term_starts); /* together with the state; takes their memory */
/* Ends a request for a vote: its flags, and the history. */
void history_put_in_vote(struct group *g, struct frame_out *f, uint64_t last_index, uint64_t flags);
bool history_refuses_vote(struct group *g, const struct frame_vote *v);
void history_precede_append(struct group *g, uint64_t to); /* sends the history, unless the follower has answered */
void history_on_question(struct group *g, struct frame *f);
void history_on_frame(struct group *g, struct frame *f);
bool history_admits_append(struct group *g, const struct frame *f);
static inline bool history_is_compared(const struct group *g, const struct frame *f)
{
	return g->history.compared_term == f->term && g->history.compared_leader == f->from;
}
void divergence_set(struct group *g, enum divergence next);
static inline bool group_is_diverged(const struct group *g) { return g->history.divergence != DIVERGENCE_NONE; }

/* ---- vacate.c ---- */

bool conf_is_vacant(struct slice conf);
/* Describes the stored state for the owner's `load`. A vacant replica has none. */
struct group_load group_load_of(const struct raft_groups *r, const struct log_group *lg);

/* ---- progress.c ---- */

void progress_on_append(struct group *g, const struct frame_append *a);
/* Returns true if the replica has applied all that was committed before it was opened, or got its last snapshot. */
bool progress_is_complete(const struct group *g);
/* Notes that the replica is behind the leader's stored state of that index. */
void progress_on_snapshot(struct group *g, uint64_t index);
void progress_set_lacks_space(struct group *g, bool lacks_space);
void progress_step(struct group *g);

/* ---- room.c ---- */

/* Returns OK if the other voters have room for such a proposal of this leader; else the reason, ERR_NO_SPACE. */
must_check enum err room_admit(const struct group *g, enum log_admission what);
bool room_is_full(const struct group *g); /* as group_lacks_space, but a follower judges too */
/* Returns true if this node has memory for a snapshot of which so much state has arrived. Otherwise logs that, and
 * room_postpones_snapshot returns true for a while. */
must_check bool room_admit_state(struct group *g, uint64_t state_bytes);
bool room_postpones_snapshot(const struct group *g);
/* Returns false if the follower has to catch up by a snapshot, because only that is checked against its memory. */
must_check bool room_admit_backfill(struct group *g, struct follower *p);

/* ---- propose.c, member.c, doubt.c ---- */

void propose_finish(struct group *g); /* completes finished requests */
void propose_lost(struct group *g);   /* leadership was lost: completes barriers */
void barriers_start(struct group *g);
void member_step(struct group *g);
void member_lost(struct group *g);
void member_finish(struct group *g);
void doubt_open(struct group *g);
/* Stops a sole voter in doubt: no other replica has its lost data. */
void group_set_read_only(struct group *g);
void doubt_refresh(struct group *g); /* reads the log's state again */
bool doubt_refuses_append(struct group *g, const struct frame_append *a);
/* Returns true if the replica must not store this configuration of a leader. It then waits for a snapshot behind `index`. */
bool doubt_skips_conf(struct group *g, struct slice conf, uint64_t index);
void doubt_step(struct group *g);
void doubt_tick(struct group *g);
void doubt_ended(struct group *g, uint64_t term, uint64_t leader);
bool group_may_vote(const struct group *g);
bool group_may_grant_vote(const struct group *g); /* also true for some replicas that may not campaign */
void accept_loss_stop(struct group *g);           /* the group closes or was deleted */
void accept_loss_ended(struct group *g);          /* the group is no longer in doubt, and that is durable */

/* This module's key in the owner's state: index and configuration of the stored state. */
extern const struct slice group_at_key;
void group_at_encode(const struct group *g, struct buf *out);
struct group_at {
	uint64_t index, term, conf_index;
	struct slice conf;
};
must_check bool group_at_decode(struct slice value, struct group_at *out);

#endif
