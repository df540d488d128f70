/* SPDX-License-Identifier: Apache-2.0 */
/* stream/state — opens and closes a stream, and reports its state and its damage. */
#ifndef THEBES_STREAM_STATE_H
#define THEBES_STREAM_STATE_H

#include "thebes/fair_steps.h"
#include "thebes/raft.h"
#include "thebes/stream/config.h"
#include "thebes/stream/read_cache.h"

struct put_back;
struct stream;
struct tier_port;

struct stream_state { /* the state of STREAM.INFO; counters as of the applied index */
	uint64_t msgs, bytes, first_seq, last_seq, deleted_count, subject_count;
	int64_t first_time_ns, last_time_ns; /* first: 0 when empty */
	uint64_t consumer_count;
	uint64_t skipped_count; /* of the sequences up to last_seq (thebes/stream/skips.h); none counts as deleted */
	uint64_t scheduled_count, delayed_count; /* schedules and delayed messages; only the latter */
	uint64_t recurring_count;                /* recurring jobs; they are in neither */
};

/* Returns the size of a message as max_bytes and state.bytes count it. */
uint64_t stream_msg_bytes(const struct stream_config *c, size_t subject_n, size_t header_n, size_t payload_n);

enum stream_replica {
	STREAM_REPLICA_HERE, /* opened before the loop runs, or made */
	STREAM_REPLICA_LATE, /* the group exists, and is opened while the loop runs */
	STREAM_REPLICA_NONE, /* other nodes store the stream: it has only a configuration here, and no group */
};

struct stream_options {
	struct io *io;
	struct diag *diag;
	struct raft_groups *groups;
	uint64_t group;        /* id: the name of the stream on disk and on links */
	uint64_t account_hash; /* of its name; the same on every node */
	/* First voters of a new group. NULL: the group exists, the log found it at start. */
	const struct group_member *make_members;
	unsigned make_member_count;
	enum stream_replica replica;
	bool config_is_logged; /* the first command of the group is a configuration, so that replicas begin alike */
	int64_t created_ns;
	bool keeps_config;               /* keep the applied configuration where the catalogue has another one */
	bool is_internal;                /* only the server reads it, so it skips no sequences */
	const struct put_back *put_back; /* borrowed; may be NULL */
	/* Borrowed. Accounts for proposals in flight and for cached reads. A proposal that grows the stream is
	 * refused (ERR_FULL) when the quota is used up. NULL: no accounting. */
	struct mem_quota *memory;
	struct read_cache *read_cache;     /* borrowed; may be NULL with STREAM_REPLICA_NONE */
	struct step_share *share;          /* borrowed: runs its reads, scans and purges */
	const struct tier_port *tier_port; /* borrowed; NULL: messages in a tier cannot be read */
	void *user;                        /* argument of attach */
	/* Called once the stream exists, before anything is restored or applied: call stream_consumers_set here. May
	 * be NULL. */
	void (*attach)(void *user, struct stream *s);
};
/* Opens the stream over its group. Reads the applied state (blocking: call it before the loop runs, or when nothing
 * is stored yet) and lets the group apply the rest. `config` is copied; it is the configuration of the catalogue.
 * When the group has another one, the leader proposes this one. */
must_check enum err stream_open(
	const struct stream_options *o, const struct stream_config *config, struct stream **out);
/* Closes the stream: requests in flight complete with ERR_UNKNOWN_OUTCOME, reads with ERR_CLOSED, then closed(arg)
 * is called; call stream_free after it. `is_deleted`: the stream is deleted for good (S18). */
void stream_close(struct stream *s, bool is_deleted, void (*closed)(void *arg), void *arg);
void stream_free(struct stream *s);

/* Borrowed until the next configuration is applied. */
const struct stream_config *stream_config(const struct stream *s);
void stream_state(const struct stream *s, struct stream_state *out);
int64_t stream_created_ns(const struct stream *s);
struct group *stream_group(const struct stream *s);     /* NULL: STREAM_REPLICA_NONE */
uint64_t stream_leader_term(const struct stream *s);    /* 0: this replica does not lead */
int64_t stream_leader_since_ns(const struct stream *s); /* on the wall clock; 0: it does not lead */
bool stream_is_leader(const struct stream *s);          /* true only after the no-op of its own term is applied */
/* Returns the reason, one sentence with group and range, if the stream is read-only: no other replica has the
 * damaged data (S7), or none can apply the entry at which the group stopped (S11). Intact messages can be read,
 * nothing can be proposed. NULL: the stream is not read-only. */
const char *stream_doubt(const struct stream *s);
/* Returns the same reason if it may be why the message is not found, else NULL. seq 0: the newest message. */
const char *stream_doubt_about(const struct stream *s, uint64_t seq);
uint64_t stream_hash(const struct stream *s); /* of the applied state */

/* Records a new configuration of the catalogue; the leader proposes it to the group. */
void stream_set_catalogue_config(struct stream *s, const struct stream_config *c);
const struct stream_config *stream_catalogue_config(const struct stream *s); /* borrowed until the next one is set */
/* Returns true if the catalogue's configuration is applied. */
bool stream_config_is_applied(const struct stream *s);
/* Returns true once after a configuration was applied. */
bool stream_take_config_changed(struct stream *s);
/* `applied` is called when something was applied, or when a timer or a read has proposed something: consumers and
 * waiting requests then run at the end of the turn, which calls stream_turn_end. */
void stream_on_applied(struct stream *s, void (*applied)(void *arg), void *arg);

/* An operator accepts the loss of damaged data (group_accept_loss): the stream continues with the intact messages.
 * Lost sequences are absent and not reused. If stream_accept_loss returns an error, nothing happens and `done` is
 * not called; errors as of group_accept_loss. */
struct stream_accept_loss {
	void (*done)(struct stream_accept_loss *a);
	enum err result;
	uint64_t lost;     /* messages that the index had; the number of messages in a gap of the log is unknown */
	uint64_t next_seq; /* sequence of the next message */
	struct stream *stream;
	struct group_accept_loss group;
};
must_check enum err stream_accept_loss(struct stream *s, struct stream_accept_loss *a);

struct stream_range { /* sequences */
	uint64_t first, last;
};
/* Finds the data that stream_accept_loss would give up. It reads everything that is left and changes nothing. */
struct stream_survey {
	/* this struct is the caller's memory until then; then call stream_survey_deinit */
	void (*done)(struct stream_survey *v);
	enum err result;
	/* Number of messages that are stored, not removed, and unreadable. `ranges` has their sequences in rising
	 * order. */
	uint64_t lost;
	struct stream_range *ranges; /* owned */
	uint32_t range_count;
	/* Set if is_end_unknown: an unknown number of messages after this sequence may be lost, too. */
	uint64_t known_to;
	bool is_end_unknown;
	/* Messages that are delivered again, because the records of their acks may be lost: their number and range. */
	uint64_t again, again_first, again_last;
	uint64_t kept;         /* messages that stay */
	bool has_lost_records; /* entries of the log are missing, so a deletion may be undone */
	/* private */
	struct stream *stream;
	struct survey *work;
	struct group_accept_loss group;
};
/* Errors as of stream_accept_loss: nothing happens, and `done` is not called. */
must_check enum err stream_survey(struct stream *s, struct stream_survey *v);
void stream_survey_deinit(struct stream_survey *v);

#endif
