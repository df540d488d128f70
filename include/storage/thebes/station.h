/* SPDX-License-Identifier: Apache-2.0 */
/* station — admits messages to a stream. The station of a user has one stream for each partition, and `struct station`
 * is one of these partitions. It subscribes to the stream's subjects in the router of its account, checks each
 * published message, proposes it, and sends the PubAck when it is durable and applied.
 *
 *   router ─deliver─> stages of stages.def ─> stream_propose_msg ─ … durable, applied … ─> PubAck to the reply subject
 *
 * A stream that was made through the JetStream API is a station too. A station of a Memphis SDK or of the CLI is a
 * stream with an internal name (`orders#eu$1`). Checks include messages in flight.
 *
 * In a cluster every node has a station for every stream, with or without a replica. It relays messages to the leader
 * unless it is the leader. Loop thread only. */
#ifndef THEBES_STATION_H
#define THEBES_STATION_H

#include "thebes/auth.h"
#include "thebes/base.h"
#include "thebes/consumer.h"
#include "thebes/consumer_trash.h"
#include "thebes/dead_letters.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/catalogue.h"
#include "thebes/base/sorted_map.h"
#include "thebes/relay.h"
#include "thebes/sorted_array.h"
#include "thebes/stream.h"
#include "thebes/stream/tier.h"

struct local_clients;
struct station;
struct tasks;
struct tracer;

/* ---- the publish pipeline ---- */

enum stage {
#define STAGE(name) STAGE_##name,
#include "thebes/stages.def"
#undef STAGE
	STAGE_COUNT
};
enum admit_verdict {
	ADMIT_PASS,        /* on to the next stage; after the last one the message is stored */
	ADMIT_DUPLICATE,   /* not stored; the PubAck names the first message */
	ADMIT_REJECT,      /* not stored; the PubAck has an error */
	ADMIT_DEAD_LETTER, /* like ADMIT_REJECT, and the message is kept as a dead letter */
	ADMIT_WAIT,        /* undecided: the message enters the stages again later, and is counted then */
	ADMIT_VERDICT_COUNT
};
struct stage_counts { /* since the start of this node, of messages for which it was the leader */
	uint64_t entered;
	uint64_t stopped[STAGE_COUNT][ADMIT_VERDICT_COUNT];
};
const char *stage_name(enum stage stage);
const struct stage_counts *station_stage_counts(const struct station *s);
/* Appends a JSON object with a member for each stage. */
void stage_counts_print(struct buf *b, const struct stage_counts *counts);

/* ---- stations ---- */

/* jetstream.limits.batch; 0: the default, which differs for atomic and fast batches. */
struct batch_limits {
	int64_t open_of_stream_max, open_max, msgs_max, timeout_ns;
};

/* Limits of an account or of the server; -1: no limit. */
struct station_limits {
	/* Bytes of messages. Both the stored bytes and those that streams reserve with max_bytes are store_account. */
	int64_t max_memory, max_store;
	int64_t max_streams, max_consumers, max_ack_pending; /* 0 is no limit too; max_consumers: of each stream */
	int64_t memory_max_stream_bytes, store_max_stream_bytes;
	bool max_bytes_required;
	bool counts_replicas;          /* max_memory and max_store count each byte once for each replica */
	unsigned refused_replicas;     /* bit n: no stream may have n replicas */
	int64_t default_max_consumers; /* of a stream, if neither it nor max_consumers sets one; <= 0: no limit */
	int64_t max_request_batch;     /* messages in one pull request; <= 0: no limit */
	int64_t duplicate_window_ns;   /* 0: no limit */
	struct batch_limits batches;   /* only of the server */
};
extern const struct station_limits station_no_limits;
/* An account with refused_replicas has a tier of limits for each other number of replicas, from 1 to this one. */
enum { STATION_TIERS_MAX = 9 };

/* All stations of a node. Its owner holds it by value, and zeroes it before stations_init. */
/* A replica that is the only voter of its group needs no other node to lead. If the store is an old copy, the group may
 * have got other voters since, so such a replica serves only as far as the store is trusted. */
enum store_trust {
	TRUST_NONE,         /* the store is no member yet, or the other nodes have not checked it */
	TRUST_UNREPLICATED, /* it is an older copy: serves streams that the current catalogue places here alone */
	TRUST_ALL,
};

struct stations {
	struct io *io;                     /* borrowed */
	struct diag *diag;                 /* borrowed */
	struct auth *auth;                 /* borrowed: accounts and their routers */
	struct raft_groups *groups;        /* borrowed */
	struct mem_quota *memory;          /* borrowed: of the node, set before stations_add; NULL: no limit */
	struct local_clients *locals;      /* borrowed: of the node, set before the first turn ends */
	struct tracer *tracer;             /* borrowed; NULL: no spans are exported */
	struct tasks *tasks;               /* borrowed; NULL while there are none */
	struct tier_port tier_port;        /* set by the module tier */
	uint64_t self;                     /* raft id of this node, the first voter of groups that are created here */
	struct relay *relay;               /* borrowed; NULL on a single node */
	const struct catalogue *catalogue; /* borrowed; NULL on a single node */
	enum store_trust trust;            /* in a cluster */
	struct put_back put_back;          /* stations_set_put_back */
	struct map by_name;                /* account NUL name -> struct station (owned) */
	struct sorted_array in_order;      /* the same stations, by that key */
	struct sorted_map by_group;        /* and by the id of their group */
	uint64_t change_count;             /* stations that have opened or closed, or applied a configuration */
	struct list all, dirty;            /* by age; and those with an open batch or messages to deliver */
	struct station *last_found;        /* borrowed from by_name; may be NULL */
	struct map copying;                /* the part of by_name that has a mirror or sources in the catalogue */
	void (*on_copying)(struct stations *t); /* that part, or one of its configurations, has changed; may be NULL */
	/* The store of MQTT of an account has opened; may be NULL. */
	void (*on_mqtt_store)(void *arg, struct account *account);
	void *on_mqtt_store_arg;
	/* Identifies an account's present time as the primary of other regions; 0: it is none. May be NULL. */
	uint64_t (*region_tenure)(void *arg, struct slice account);
	void *region_tenure_arg;
	struct io_timer shortage_timer;       /* runs while a node is short of memory */
	struct io_timer next_turn;            /* fires at once: more is left to deliver than one turn allows */
	ARRAY(struct setback_entry) setbacks; /* oldest first (thebes/setbacks.h) */
	struct fair_steps steps;
	struct read_cache read_cache;
	struct pool publishes;
	struct consumer_trash trash;
	struct stream_preview previews[MSG_PREVIEWS_MAX]; /* by the message's index in router_preview */
	struct schema_cache *schemas;                     /* owned */
	struct stage_counts stage_counts;                 /* of all stations */
	struct histogram stage_times[STAGE_COUNT];        /* ns, of a sample of the messages */
	struct prng random;                               /* for {{random(n)}} in subject transforms */
	struct map accounts;                              /* name -> struct station_account (owned) */
	struct station_limits limits;                     /* of the server: only max_memory, max_store, batches */
	uint64_t open_batches[2];                         /* atomic and fast ones */
	uint64_t used[2];                                 /* bytes by enum stream_storage */
	uint64_t reserved[2];                             /* the same for the max_bytes of streams */
	struct station_placed {                           /* what the rows place on each member */
		uint64_t replica_count, reserved[2];
	} placed[CATALOGUE_MEMBERS_MAX];
	char *domain; /* owned: the JetStream domain in answers; NULL: none */
	/* The catalogue is in doubt: the configuration that a stream has stored may be newer than its row, and is
	 * kept. */
	bool config_may_be_old;
	bool forbids_early_acks, acks_async_early; /* settings of the server (thebes/station_acks.h) */
	bool refuses_memory_streams;               /* new ones, on this node (thebes/memory_streams.h) */
	struct stations_advised {                  /* advisories.c: the cluster as of the last turn */
		uint64_t changes, catalogue_term;
		uint64_t reached[CATALOGUE_MEMBERS_MAX]; /* by member: its raft id if it was up, else 0 */
	} advised;
	uint64_t open_count, closing_count;
	bool closing;
	uint64_t finishing;           /* stations that still log their last deliveries */
	struct io_timer finish_timer; /* closes all stations after that, or after a time-out */
	void (*closed)(void *arg);
	void *closed_arg;
};
void stations_init(struct stations *t, struct io *io, struct diag *diag, struct auth *auth, struct raft_groups *groups,
	uint64_t self);
/* Closes all streams, then calls closed(arg). Waits up to a second until the last deliveries are logged. */
void stations_close(struct stations *t, void (*closed)(void *arg), void *arg);
/* Ends the waiting pull requests of a connection (NULL: of all) with 409 Server Shutdown. */
void stations_end_pulls(struct stations *t, const struct sink *from);
void stations_deinit(struct stations *t);
void stations_set_put_back(struct stations *t, struct put_back put_back);
void stations_set_tracer(struct stations *t, struct tracer *tracer);

/* Opens or creates the stream of a row of the catalogue, and begins to accept messages. On an error the station is
 * logged and left out; the others are not affected. */
enum err stations_add(struct stations *t, const struct catalogue_stream *row, bool make);
void stations_change(struct stations *t, const struct catalogue_stream *row);
void stations_remove(struct stations *t, const struct catalogue_stream *row);
/* Proposes open batches and delivers messages to consumers, as many as one turn allows. Starts the next turn if more
 * are left. Call it at the end of the turn, before log_turn_end. */
void stations_turn_end(struct stations *t);

/* Rises with each change of the catalogue, and of the stations that are found. The catalogue's index alone does not tell that
 * a list of stations is current: a restored one is found only later, when its own log has the end of the restore. */
uint64_t stations_revision(const struct stations *t, const struct catalogue *catalogue);
struct station *stations_find(const struct stations *t, struct slice account, struct slice name); /* NULL */
/* The same, and also finds a stream that is being restored, which clients do not see. */
struct station *stations_find_any(const struct stations *t, struct slice account, struct slice name);
bool station_is_restoring(const struct station *s);
/* Returns false if a limit does not allow to store so many bytes more; *id is the error. */
must_check bool station_can_store(const struct station *s, uint64_t bytes, enum js_error_id *id);
/* Called in order of name; returns false to stop. An empty `account` means all. */
typedef bool station_each_fn(void *arg, struct station *s);
void stations_each(const struct stations *t, struct slice account, station_each_fn *each, void *arg);
/* Returns the name of a station of the account (not `except`) whose subjects overlap with the pattern, or NULL
 * (10065). */
const char *stations_overlap(const struct stations *t, struct slice account, struct slice pattern, struct slice except);

/* Returns true if messages that a stream with this configuration republishes would be stored in it again, after they
 * went through other streams of the account that republish them. */
bool stations_republish_in_circles(const struct stations *t, struct slice account, const struct stream_config *c);

/* Allows or forbids the account to store messages. Without permission its stations accept no messages, as if they
 * did not exist, but keep their content. */
void stations_enable(struct stations *t, const struct account *account, bool on);
/* Limits of an account, or of the server (NULL). They apply to the next request. */
void stations_limit(struct stations *t, const struct account *account, const struct station_limits *l);
const struct station_limits *stations_limits(struct stations *t, const struct account *account);
/* Sets the limits of a tier. They apply with the next stations_limit of the account that does not refuse `replicas`. */
void stations_limit_tier(
	struct stations *t, const struct account *account, unsigned replicas, const struct station_limits *l);
/* Returns NULL if the account has no such tier. */
const struct station_limits *stations_tier_limits(struct stations *t, const struct account *account, unsigned replicas);
/* Returns the number of the tier for streams with this configuration, whether an account has that tier or not. */
unsigned station_config_tier(const struct stream_config *c);
/* Returns true if the limits allow the account a stream with this configuration, else false with *e set (10027,
 * 10113, 10122, 10028, 10047). is_new: the stream does not exist yet. coming_streams, coming_bytes: streams that are
 * being created, and the bytes that they reserve. */
must_check bool stations_may_have(struct stations *t, const struct account *account, const struct stream_config *c,
	bool is_new, uint64_t coming_streams, uint64_t coming_bytes, struct js_error *e);

/* Returns true if the limits of the account and of the server allow a stream with this configuration so many bytes more,
 * else false with *e set (10028, 10047). */
must_check bool stations_can_store(struct stations *t, const struct account *account, const struct stream_config *c,
	uint64_t bytes, struct js_error *e);

/* Refuses messages until a consumer or the stream is created again. A memory stream loses its consumers in a
 * restart. With interest retention, messages published before there is a consumer would be acknowledged, but not
 * kept. */
void station_await_consumer(struct station *s);
void station_stop_awaiting_consumer(struct station *s);
/* stations_turn_end visits the station: something was proposed on its stream. */
void station_mark_dirty(struct station *s);
struct stream *station_stream(const struct station *s);
struct consumers *station_consumers(const struct station *s);
struct account *station_account(const struct station *s);
struct slice station_stream_name(const struct station *s);

/* ---- dead letters (thebes/dead_letters.h has list, get, drop, and resend to the group) ---- */

/* Stores a message that violates the schema as a dead letter, whether or not the stream's setting is on. Leader only.
 * r may be NULL; r->seq is the sequence that the message takes. Errors of stream_propose_msg, and ERR_NO_SPACE (a
 * storage limit), ERR_TOO_LARGE, ERR_INVALID (the subject is invalid, or the stream is sealed). */
must_check enum err station_store_dead_letter(
	struct station *s, const struct stream_publish *m, struct slice reason, struct stream_req *r);
/* Publishes the message of a dead letter to its station again, and removes the dead letter in the same entry. The
 * message passes all stages, but is never a duplicate. The caller's memory, zeroed except for the first fields. */
struct station_resend {
	uint64_t id;
	void (*done)(struct station_resend *q);     /* never from inside the call */
	void (*proposed)(struct station_resend *q); /* may be NULL */
	uint64_t job;                               /* number of the job that counts it; 0: none */
	bool may_overwrite;                         /* a newer value of its key */
	/* ERR_NOT_FOUND; ERR_BUSY: it is being resent; ERR_INVALID: a stage refused it with `error`; errors of reads
	 * and proposals */
	enum err result;
	struct js_error error;
	uint64_t seq; /* of the new message */
	/* private */
	enum err (*propose)(struct station_resend *q, const struct msg *m); /* of a schedule that fires; else NULL */
	struct station *station;
	uint64_t withheld_seq;
	struct stream_read read;
	struct stream_req req;
};
void station_resend(struct station *s, struct station_resend *q);
/* Builds the headers with which a dead letter is published again, in the empty `out`: without conditions and roll-ups,
 * and with the message id under another name. */
void dead_letter_header(struct buf *out, struct slice original);
/* Offers a message to this station alone, on any node. The caller has checked the permission for its subject. */
void station_publish(struct station *s, const struct msg *m, struct reply_to to);
/* Pauses the sender of a large ack, which the consumer has taken, while the stream's proposals are backed up. */
void station_slow_worker(struct station *s, struct slice consumer, const struct msg *ack);
/* Returns the lineage for a message that the server makes out of this station's message `seq`, borrowed from `out`. */
struct slice station_lineage(const struct station *s, enum lineage_kind kind, uint64_t seq, struct lineage_bytes *out);

/* ---- in a cluster ---- */

/* Call it before the first station is added. */
void stations_join(struct stations *t, struct relay *relay, const struct catalogue *catalogue);
void stations_set_trust(struct stations *t, enum store_trust trust);
bool station_is_trusted(const struct station *s);
bool station_is_only_here(const struct station *s); /* by the catalogue, and no other node leads it */
/* Closes the station of the row like stations_remove, and leaves its group in the log. */
void stations_drop(struct stations *t, const struct catalogue_stream *row);
/* How this node takes part in a stream. */
struct station_replica {
	enum stream_replica kind;
	const struct group_member *make_members; /* as in stream_options */
	unsigned make_member_count;
};
enum err stations_add_replica(
	struct stations *t, const struct catalogue_stream *row, const struct station_replica *how);
/* While it is on, all nodes hold the stream's messages back, because leadership is about to move. */
void station_yield(struct station *s, bool on);
uint64_t station_group(const struct station *s);
struct station *stations_find_group(const struct stations *t, uint64_t group); /* NULL; searches all stations */
/* Returns the configuration that decides about subjects and updates: in a cluster that of the catalogue, because this
 * node may have no current replica. */
const struct stream_config *station_listed_config(const struct station *s);
/* Appends `,"cluster":{…}` with leader and replicas; nothing on a single node. */
void station_cluster_print(struct buf *b, const struct station *s);
/* The same for a report of this node's replica, which may be a follower. Only in a cluster. */
void station_replica_cluster_print(struct buf *b, const struct station *s);

/* ---- names ---- */

enum { STATION_NAME_MAX = 128, STATION_PARTITIONS_MAX = 10000 };
/* Returns NULL if the external name (in any case) is valid for a station, else the error message. */
const char *station_name_problem(struct slice external);
/* Appends the internal name: `Orders.EU` -> `orders#eu`, or `orders#eu$1` for partition 1. 0: no partition. */
void station_name_internal(struct buf *b, struct slice external, unsigned partition);
/* Appends the external name: `orders#eu$1` -> `orders.eu`. Sets *partition (may be NULL) to 1, or to 0 if the stream
 * has no partition number. */
void station_name_external(struct buf *b, struct slice stream_name, unsigned *partition);
/* Returns the name of a stream of the account that operators could confuse with the station of which `c` is a
 * partition: it differs only in letter case, and is not a partition. Returns NULL if there is none, or if `c` is an
 * ordinary stream, which may have any name that NATS allows. */
const char *stations_similar_name(const struct stations *t, struct slice account, const struct stream_config *c);
/* The options of station_config, which makes the configuration of one partition as Memphis does: the subject
 * `NAME$n.>` and those of --subjects. The caller owns *c. */
struct station_options {
	struct slice name; /* external */
	unsigned partition;
	enum { STATION_AGE, STATION_MESSAGES, STATION_BYTES, STATION_ACK_BASED } retention;
	int64_t retention_value;       /* seconds, messages or bytes; <= 0: one hour of age, as in Memphis */
	int64_t idempotency_window_ms; /* <= 0: 120000; the minimum is 100 */
	enum stream_storage storage;
	int replicas;
	const struct slice *subjects; /* further subjects, for plain NATS clients */
	size_t subject_count;
};
must_check bool station_config(struct stream_config *c, const struct station_options *o, struct js_error *e);

#endif
