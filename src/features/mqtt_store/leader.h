/* SPDX-License-Identifier: Apache-2.0 */
/* leader — the sessions, subscriptions, queues and retained messages of an account, on the node that leads its store. A
 * function that changes them also appends a record to the open batch, and loading calls the same functions. No answer
 * or delivery leaves the leader before the changes on which it depends are committed. If a batch fails, the leader is
 * freed, and a new one loads the store.
 *
 *   SETTLING ──nothing is in flight──> LOADING ──> SERVING ──> BROKEN */
#ifndef THEBES_MQTT_LEADER_H
#define THEBES_MQTT_LEADER_H

#include "thebes/mqtt_store.h"
#include "thebes/stream/reserve.h"

enum { MQTT_UNPROPOSED_BYTES_MAX = 16 * 1024 * 1024 }; /* beyond it, the disk is slower than the publishers */
enum { MQTT_TOPIC_BUCKETS = 256 };
enum { MQTT_PROBE_AHEAD_MAX = 1024 }; /* positions from the next delivery on */

struct mqtt_level;
struct mqtt_responder;
struct mqtt_writer;

/* The sender of a request, to which the answer goes. */
struct mqtt_requester {
	uint64_t node, link, connection, request; /* request 0: nobody waits */
};

/* A committed message that a station has to store before subscribers get it (station_writer.c). */
struct mqtt_outbox_entry {
	struct mqtt_writer *writer; /* borrowed */
	uint64_t batch, session;    /* session 0: it is a will */
	uint32_t qos0_bytes;        /* its part of those of the writer */
	uint16_t id;                /* with QoS 2 */
	struct mqtt_requester requester;
};

struct mqtt_message {
	uint64_t id;
	uint64_t seq;           /* of the part with its record; 0: it is not stored */
	uint32_t offset, bytes; /* of that record */
	uint64_t expires_ms;    /* 0: never */
	uint64_t topic;         /* the hash of its subject */
	uint32_t refs;
	uint8_t qos;
	bool is_retained;                       /* as published */
	bool is_stationed;                      /* a station has stored it */
	bool awaits_session;                    /* load.c: it is queued for a session whose copy may follow */
	uint8_t *pinned;                        /* owned: a copy of the record; NULL: only the store has it */
	struct mqtt_level *level;               /* borrowed: it is the retained message there */
	struct mqtt_outbox_entry *outbox_entry; /* owned */
	struct list link_by_seq;                /* in leader.stored */
	struct list link;                       /* in writer.outbox or batch.messages, which have a reference */
};

/* A delivery that a session is owed. */
struct mqtt_entry {
	struct list link;
	struct mqtt_message *message; /* shared (ref); NULL: the client has sent PUBREC */
	uint64_t position;            /* 0 with QoS 0, which is not stored */
	uint64_t batch;               /* it is sent when this one is committed */
	uint64_t group;               /* the session of its shared subscription, or 0 */
	uint16_t ids_bytes;
	uint8_t qos;
	bool is_retained, is_sent;
	uint8_t ids[];
};

/* A node that has connections. */
struct mqtt_node {
	struct list link;
	uint64_t id;
	struct mqtt_link connection;
	uint64_t heard_ns;
	struct list resumed, unresumed;  /* of mqtt_session.link_by_node: named over the present link, or not */
	struct list blocked;             /* of mqtt_session.link_by_wait, while the link is congested */
	struct list unprobed;            /* the same, while the node has no room for another probe */
	uint64_t traffic[TRAFFIC_KINDS]; /* as its edge has last reported */
	uint64_t probed_id_count;        /* of its sessions in leader.probing */
};

struct mqtt_will {
	uint32_t delay_s;
	struct slice owner, frame; /* into text */
	uint8_t text[];
};

/* The queue of a session. */
struct mqtt_queue {
	struct list sent, waiting; /* of struct mqtt_entry (owned) */
	uint64_t last_position;
	uint64_t sent_position;  /* entries up to it may have reached a client */
	uint64_t begun_position; /* at most sent_position: entries up to it do not expire */
	uint64_t
		unknown_position; /* an earlier link may have had the entries up to it; 0: the edge has reported its position */
	bool is_begun_unrecorded;    /* a message that can expire was sent after the session's last record */
	uint64_t confirmed_position; /* begun_position at a time when the edge had confirmed all deliveries */
	uint64_t link_bytes;         /* the link has this many bytes up to the last delivery */
	uint32_t count, sent_count, volatile_count;
	uint64_t sent_bytes, volatile_bytes;
	uint64_t refused_count; /* by mqtt_queue_admit, under this leader */
	uint64_t ack_batch,
		ack_position; /* the last batch with a removal; the lowest position that it may not have committed */
	uint64_t passed_bytes,
		written_bytes; /* with QoS 1 and 2 over the present link: sent, and taken by the socket */
	uint64_t sweep_ms;     /* the time to look for expired messages; 0: there can be none */
	struct list
		*cursor; /* borrowed: the link of the entry before the last one that was loaded as removed, or NULL */
};

/* The client may hold the packet ids of the `count` positions after `after`, from before a rollback. */
struct mqtt_suspect_ids {
	uint64_t after;
	uint64_t probe_last; /* the ids up to this position have had their PUBREL; 0: no probe is running */
	uint64_t canary;     /* the position of a delivery that goes ahead, and whose PUBREC ends the probe; or 0 */
	uint64_t due_tick;
	struct list link; /* in leader.probing, until due_tick */
	uint16_t count;
	uint8_t refusal_count; /* connections in a row that have ended during a probe */
	bool is_ignored;       /* the client has not answered a probe on the present connection */
};

/* A packet id with QoS 2 that awaits its PUBREL. */
struct mqtt_received {
	uint64_t fingerprint; /* of its message */
	uint16_t id;
};

/* The session of a client, or the queue of a shared subscription. */
struct mqtt_session {
	uint64_t number;
	uint64_t connection;    /* 0: offline */
	struct mqtt_node *node; /* borrowed; NULL: offline */
	bool is_resumed, was_present;
	bool has_hung_up;  /* its connection only publishes: shared subscriptions pass it over */
	bool is_responder; /* it has a connection that gets response topics */
	uint16_t window;
	uint32_t expiry_s;
	uint64_t offline_ms;
	uint64_t batch;         /* its deliveries wait for this one */
	struct mqtt_will *will; /* owned */
	struct list subscriptions;
	uint32_t subscription_count, shared_count;
	struct mqtt_queue queue;
	struct mqtt_suspect_ids suspect_ids;
	ARRAY(struct mqtt_received) received;
	struct list link, link_by_node, link_by_wait;
	struct heap_node link_by_deadline;
	uint64_t match_message; /* publish.c: the last message that has matched, */
	size_t match_index;     /* and its place among the receivers */
	struct buf role;        /* roles.c; empty: it has none */
	struct slice name;      /* into text: user, NUL, client id; or MQTT_GROUP_MARK and the filter */
	uint8_t text[];
};
enum { MQTT_GROUP_MARK = 0xff };

struct mqtt_filter {
	struct mqtt_leader *leader;       /* borrowed */
	struct list subscriptions;        /* of mqtt_subscription.link_by_filter; a shared one takes them in turn */
	uint32_t count, responder_count;  /* the second: of those whose session is a responder */
	struct mqtt_responder *responder; /* owned; NULL while it counts as no responder to NATS requests */
	struct sink sink;
	struct sub subs[2];            /* in the leader's router, and in that of the account */
	struct sub *parent_subs;       /* owned: the same for mqtt_pattern.parent; may be NULL */
	struct slice group_name, name; /* into text; the first has MQTT_GROUP_MARK before the second */
	uint8_t text[];
};

struct mqtt_subscription {
	struct mqtt_session *session; /* borrowed; with `filter` the key */
	struct mqtt_filter *filter;   /* borrowed */
	struct list link_by_session, link_by_filter;
	uint32_t id;
	uint8_t options;
};

/* The records of one event, which take effect together. */
struct mqtt_batch {
	struct list link;
	uint64_t number;
	struct buf answers;
	struct list messages;  /* for NATS subscribers */
	size_t deferred_bytes; /* of those with QoS 0 that wait only to keep their order */
};

struct mqtt_store {
	uint64_t group, term;
	uint64_t next_seq, last_id;
	uint64_t last_batch, committed;
	struct list batches;    /* owned, oldest first */
	struct mqtt_part *open; /* borrowed: the last part of the open batch; NULL: none is open */
	struct map parts;       /* seq -> struct mqtt_part */
	struct list unproposed, proposed, cached;
	size_t cached_bytes, unproposed_bytes; /* the second: of their records */
	struct stream_read read;
	bool is_reading;
	struct {
		uint64_t number;
		struct mqtt_batch *batch;    /* borrowed until it is committed */
	} last_by_topic[MQTT_TOPIC_BUCKETS]; /* the last batch that has a message of such a topic */
};

struct mqtt_compaction {
	uint64_t start_seq;  /* 0: none is running */
	uint64_t batch;      /* of its last step */
	uint64_t left_bytes; /* of the stream, after the last one */
	bool is_copied, is_urgent;
	struct list sessions;     /* that are not copied yet */
	struct mqtt_purge *purge; /* borrowed while it is in flight */
};

/* The identity of the stream to which a leader writes. */
struct mqtt_identity {
	uint64_t stream; /* differs after a restore, a promotion and a fork (thebes/raft_fork.h) */
	uint64_t epoch;  /* of the region */
};

struct mqtt_rollback {
	struct mqtt_identity identity; /* the last one in the store */
	uint64_t last_seq;             /* of the last part that was loaded */
	uint64_t missing_count;        /* of sequences between the loaded parts */
	uint64_t known_missing_count;  /* those of them that an earlier leader has found */
};

/* The topics under $SYS/broker. */
enum { MQTT_BROKER_TOPICS_MAX = 24 };
struct mqtt_broker_topics {
	uint64_t due_ns;
	uint64_t known_values[MQTT_BROKER_TOPICS_MAX]; /* that all subscribers have; UINT64_MAX: they may differ */
};

enum mqtt_leader_phase { LEADER_SETTLING, LEADER_LOADING, LEADER_SERVING, LEADER_BROKEN };

struct mqtt_leader {
	struct mqtt_account *account; /* borrowed */
	struct mqtt_stores *stores;   /* borrowed */
	enum mqtt_leader_phase phase;
	struct mqtt_store store;
	struct mqtt_compaction compaction;
	struct mqtt_rollback rollback;
	struct mqtt_broker_topics broker_topics;
	struct list jobs;           /* of mqtt_job.link (admin.h) */
	struct mqtt_loader *loader; /* owned while it loads */
	struct list link_by_due;
	struct list nodes, sessions, stored, retained, writers;
	struct list ready, uncommitted,
		unread;      /* of mqtt_session.link_by_wait: can send, or wait for a batch or a read */
	struct list probing; /* of mqtt_suspect_ids.link, by due_tick */
	uint64_t tick_count;
	uint64_t hold_until_ns;                 /* until then it accepts no link */
	uint64_t will_excess_bytes;             /* stored for wills since a limit of storage was reached */
	uint64_t will_outbox_count, will_batch; /* wills that wait for a station; the last batch that has a will */
	struct {
		uint64_t expiry_ns;
	} limits; /* the settings by which the sessions are scheduled */
	struct map by_name, by_number, by_connection, filters, subscriptions, levels;
	struct map pending_topics; /* those with outbox entries (station_writer.c) */
	struct heap deadlines;
	struct mqtt_level *root;           /* owned */
	struct router router;              /* has the filters */
	struct buf queue, responder_queue; /* of the filters in the account's router */
	struct buf matches, ids, scratch;
	ARRAY(struct receiver) receivers;
	struct sink sink; /* the publisher of its messages in the account */
	struct local_client client;
	struct local_call update;
	uint64_t update_ns;
	struct {
		uint64_t queued, retained, groups, memory_bytes, stored_bytes;
	} totals;
};

static inline bool mqtt_session_is_group(const struct mqtt_session *s) { return s->name.p[0] == MQTT_GROUP_MARK; }
static inline uint64_t mqtt_now_ms(const struct mqtt_leader *l)
{
	return (uint64_t)io_wall_ns(l->stores->io) / NS_PER_MS;
}
static inline uint64_t mqtt_topic_hash(const struct mqtt_leader *l, struct slice subject)
{
	return hash_bytes(subject.p, subject.n, l->stores->seed);
}
static inline bool mqtt_message_is_expired(const struct mqtt_leader *l, const struct mqtt_message *m)
{
	return m->expires_ms && m->expires_ms <= mqtt_now_ms(l);
}

/* ---- link.c ---- */

void mqtt_links_serve(struct mqtt_stores *m, bool on);
/* Answers a chunk that belongs to no link. */
void mqtt_link_refuse(struct mqtt_account *a, const struct mqtt_chunk *chunk, enum mqtt_chunk_kind why);

/* ---- leader.c ---- */

/* Starts and stops the leader as the store's leadership changes. */
void mqtt_leader_follow(struct mqtt_account *a);
void mqtt_leader_on_chunk(struct mqtt_account *a, const struct mqtt_chunk *chunk);
void mqtt_leader_tick(struct mqtt_leader *l);
void mqtt_leader_run_first(struct mqtt_stores *m); /* of due_leaders */
void mqtt_leader_count(const struct mqtt_leader *l, struct mqtt_store_counts *sum);
bool mqtt_leader_has_pending_wills(const struct mqtt_leader *l);  /* published, but not yet for subscribers */
void mqtt_leader_free(struct mqtt_leader *l);                     /* NULL allowed */
struct station *mqtt_leader_station(const struct mqtt_leader *l); /* NULL: it does not lead any more */
void mqtt_leader_wake(struct mqtt_leader *l);                     /* lets it work after the current event */
/* Ends the leader at the next tick. `why` is logged, unless it is a change of leader. */
void mqtt_leader_break(struct mqtt_leader *l, const char *doing, enum err why);
/* Closes all links for a few seconds, so that nothing is acknowledged. Clients wait, and their edges repeat the requests. */
void mqtt_leader_hold(struct mqtt_leader *l);
struct mqtt_node *mqtt_node_get(struct mqtt_leader *l, uint64_t id);
uint64_t mqtt_leader_memory_bytes_max(const struct mqtt_leader *l);
bool mqtt_leader_has_memory(const struct mqtt_leader *l);
bool mqtt_leader_has_storage(struct mqtt_leader *l, size_t bytes); /* if not, a compaction is requested */
/* Returns false if a limit of memory or storage allows no further message of this size. */
bool mqtt_leader_has_room(struct mqtt_leader *l, size_t bytes);

/* ---- store.c ---- */

void mqtt_store_init(struct mqtt_leader *l, const struct station *station);
void mqtt_store_deinit(struct mqtt_leader *l);
struct mqtt_batch *mqtt_store_batch(struct mqtt_leader *l); /* opens one if necessary */
/* Appends the record, unless the leader loads or is broken. Returns the number of its batch, or 0. */
uint64_t mqtt_store_put(struct mqtt_leader *l, const struct mqtt_item *record);
void mqtt_store_answer(struct mqtt_leader *l, struct mqtt_requester to, struct mqtt_item answer); /* after the commit */
void mqtt_store_flush(struct mqtt_leader *l); /* proposes the batch */
/* These take a reference of a pinned message, and give it to NATS subscribers after a commit: of the open batch, or of
 * the last one with a message of its topic. The second returns false if there is no such batch, or it is full. */
void mqtt_store_route_after_commit(struct mqtt_leader *l, struct mqtt_message *m);
must_check bool mqtt_store_route_in_order(struct mqtt_leader *l, struct mqtt_message *m);

enum { MQTT_PART_FIRST = 1, MQTT_PART_LAST = 2, MQTT_PART_VERSION = 1, MQTT_PART_HEAD_BYTES = 10 };

/* Returns one reference. With a record the message is pinned. */
struct mqtt_message *mqtt_message_new(struct mqtt_leader *l, uint64_t id, const struct mqtt_item *record);
void mqtt_message_unref(struct mqtt_leader *l, struct mqtt_message *m); /* NULL allowed */
void mqtt_message_place(struct mqtt_leader *l, struct mqtt_message *m, uint64_t seq, size_t offset, size_t bytes);
/* Appends the record of the message, which mqtt_message_view has just returned, or NULL for a pinned one. */
void mqtt_message_store(struct mqtt_leader *l, struct mqtt_message *m, const struct mqtt_item *record);
/* Gets the record, borrowed until the next view. Returns false if it has to be read: the leader is woken after that. */
must_check bool mqtt_message_view(struct mqtt_leader *l, const struct mqtt_message *m, struct mqtt_item *out);
must_check bool mqtt_message_pin(struct mqtt_leader *l, struct mqtt_message *m); /* false like the view */
void mqtt_message_unpin(struct mqtt_leader *l, struct mqtt_message *m);          /* if it is stored */

/* ---- load.c, compact.c ---- */

void mqtt_load_start(struct mqtt_leader *l);
void mqtt_loader_free(struct mqtt_leader *l);
void mqtt_compaction_consider(struct mqtt_leader *l);
void mqtt_compaction_step(struct mqtt_leader *l);
void mqtt_compaction_stop(struct mqtt_leader *l);

/* ---- rollback.c ---- */

void mqtt_rollback_on_part(struct mqtt_leader *l, uint64_t seq); /* for each part that is loaded */
void mqtt_rollback_on_identity(struct mqtt_leader *l, const struct mqtt_item *record);
void mqtt_rollback_check(struct mqtt_leader *l, const struct stream *stream); /* when the leader begins to serve */
void mqtt_rollback_tick(struct mqtt_leader *l);
void mqtt_identity_record(struct mqtt_leader *l, uint64_t missing_count);

/* ---- sessions.c ---- */

void mqtt_sessions_init(struct mqtt_leader *l);
void mqtt_sessions_deinit(struct mqtt_leader *l);
struct mqtt_session *mqtt_session_find(const struct mqtt_leader *l, uint64_t number);
struct mqtt_session *mqtt_session_new(struct mqtt_leader *l, uint64_t number, struct slice name);
void mqtt_session_free(struct mqtt_leader *l, struct mqtt_session *s);
void mqtt_session_record(struct mqtt_leader *l, const struct mqtt_session *s, unsigned flags);
void mqtt_session_bind(struct mqtt_leader *l, struct mqtt_session *s, uint64_t node, uint64_t connection); /* 0: none */
void mqtt_session_set_will(
	struct mqtt_leader *l, struct mqtt_session *s, struct slice frame, struct slice owner, uint64_t delay_s);
must_check bool mqtt_will_view(const struct mqtt_will *will, struct mqtt_item *out); /* false for NULL, or if invalid */
/* Returns the time for which it outlasts its connection under the present limit, or MQTT_NEVER_EXPIRES. */
uint32_t mqtt_session_expiry_s(const struct mqtt_leader *l, const struct mqtt_session *s);
void mqtt_session_schedule(struct mqtt_leader *l, struct mqtt_session *s); /* its will or its end */
void mqtt_sessions_follow_limits(struct mqtt_leader *l); /* schedules all anew if a limit has changed */
/* Takes the session from its connection, which is closed with the reason unless that is MQTT_SUCCESS. Returns false if that
 * has ended the session. */
bool mqtt_session_detach(struct mqtt_leader *l, struct mqtt_session *s, enum mqtt_reason why);
void mqtt_session_end(struct mqtt_leader *l, struct mqtt_session *s, enum mqtt_reason why);
bool mqtt_session_follow_clock(struct mqtt_leader *l, struct mqtt_session *s); /* false: it has ended */

/* ---- received.c ---- */

bool mqtt_received_is_repeat(const struct mqtt_session *s, const struct mqtt_item *frame); /* a PUBLISH with QoS 2 */
/* Adds the id, or gives it to another message. */
void mqtt_received_add(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id, uint64_t fingerprint);
void mqtt_received_remove(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id);
void mqtt_received_forget_all(struct mqtt_leader *l, struct mqtt_session *s);
void mqtt_received_record_all(struct mqtt_leader *l, const struct mqtt_session *s);

/* ---- suspect_ids.c ---- */

/* Makes all packet ids suspect, without a record. Deliveries up to the position need no probe, unless they did before. */
void mqtt_suspect_ids_begin(struct mqtt_session *s, uint64_t sent_max);
void mqtt_suspect_ids_on_disconnect(struct mqtt_leader *l, struct mqtt_session *s); /* before the session's record */
enum mqtt_suspect_ids_verdict { SUSPECT_IDS_SEND, SUSPECT_IDS_WAIT_FOR_CLIENT, SUSPECT_IDS_WAIT_FOR_NODE };
/* Begins a probe if the next entry needs one, and the session's node has room for it. */
enum mqtt_suspect_ids_verdict mqtt_suspect_ids_check(
	struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e);
void mqtt_suspect_ids_on_sent(struct mqtt_session *s, const struct mqtt_entry *e);
void mqtt_suspect_ids_on_answer(
	struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e, bool is_pubrec);
void mqtt_suspect_ids_on_pubcomp(
	struct mqtt_leader *l, struct mqtt_session *s, uint16_t id); /* that ends no delivery */
void mqtt_suspect_ids_cancel_probe(struct mqtt_session *s);          /* before the session leaves its node */
bool mqtt_node_can_probe(const struct mqtt_node *n);
void mqtt_suspect_ids_tick(struct mqtt_leader *l);

/* ---- roles.c ---- */

/* Returns the session that a FRAME_MQTT_CONNECT continues, or NULL. The empty `name` gets its name, or that for a new one. */
struct mqtt_session *mqtt_session_of_login(struct mqtt_leader *l, const struct mqtt_item *connect, struct buf *name);
void mqtt_session_set_role(struct mqtt_leader *l, struct mqtt_session *s, struct slice role);

/* ---- filters.c ---- */

void mqtt_filters_init(struct mqtt_leader *l);
void mqtt_filters_deinit(struct mqtt_leader *l);
struct mqtt_subscription *mqtt_subscription_find(
	const struct mqtt_leader *l, struct mqtt_session *s, struct slice filter);
/* Adds or changes the subscription. Returns NULL if the filter is invalid. */
struct mqtt_subscription *mqtt_subscription_set(
	struct mqtt_leader *l, struct mqtt_session *s, struct slice filter, uint8_t options, uint32_t id);
void mqtt_subscription_record(struct mqtt_leader *l, const struct mqtt_subscription *u);
/* While the leader serves, this also ends the queue of a shared subscription that has no further member. */
void mqtt_subscription_remove(struct mqtt_leader *l, struct mqtt_subscription *u);
void mqtt_session_set_responder(struct mqtt_session *s, bool is_responder);
/* Returns the filters that match, borrowed until the next call. */
size_t mqtt_filters_match(struct mqtt_leader *l, struct slice subject, struct mqtt_filter *const **out);

/* ---- queue.c ---- */

/* `how` has the fields of RECORD_MQTT_ENQUEUE; without a position the entry gets the next one. */
void mqtt_queue_add(
	struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_message *m, struct mqtt_item how, uint64_t batch);
void mqtt_queue_add_for(struct mqtt_leader *l, const struct mqtt_subscription *u, struct mqtt_message *m,
	struct mqtt_item how, uint64_t batch);
void mqtt_queue_put_id(struct buf *ids, uint32_t id); /* nothing for 0 */
void mqtt_queue_record(struct mqtt_leader *l, const struct mqtt_session *s, const struct mqtt_entry *e);
struct mqtt_entry *mqtt_queue_find(struct mqtt_session *s, uint64_t position);    /* while the leader loads */
struct mqtt_entry *mqtt_queue_find_id(const struct mqtt_session *s, uint16_t id); /* among those that may be sent */
void mqtt_queue_release(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e);
void mqtt_queue_remove(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e);
void mqtt_queue_clear(struct mqtt_leader *l, struct mqtt_session *s); /* without records */
/* Drops the entries with QoS 0, and takes those up to the position for sent on the present connection. */
void mqtt_queue_rewind(struct mqtt_leader *l, struct mqtt_session *s, uint64_t position);
/* Removes the entry, and puts its message back into the queue of its shared subscription, if that exists. */
void mqtt_queue_hand_back(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e);
void mqtt_queue_wake(struct mqtt_leader *l, struct mqtt_session *s);
void mqtt_queue_serve(struct mqtt_leader *l, struct mqtt_session *s); /* sends the entries that are ready */
void mqtt_queue_on_unlink(struct mqtt_session *s);                    /* before its link closes */
/* Settles what was sent over an earlier link, after the rewind for a connection that has ended without a report. */
void mqtt_queue_assume_sent(struct mqtt_session *s);
void mqtt_queue_drop_expired(struct mqtt_leader *l, struct mqtt_session *s); /* in the whole queue */
void mqtt_queue_sweep(struct mqtt_leader *l, struct mqtt_session *s); /* the same if that is due; call it often */
/* Returns false, and counts the refusal, if the queue has no room for a new message with QoS 1 or 2. A message that
 * moves between a shared subscription and a member is not new. */
must_check bool mqtt_queue_admit(struct mqtt_leader *l, struct mqtt_session *s);
/* Returns the next member in turn that can take a message now, or NULL. */
struct mqtt_subscription *mqtt_group_next_member(struct mqtt_filter *f, bool needs_room);

/* ---- publish.c ---- */

/* Takes the message of a PUBLISH frame. `from` is NULL for a will. */
void mqtt_publish_accept(struct mqtt_leader *l, struct mqtt_session *from, const struct mqtt_item *frame,
	struct mqtt_requester requester);
/* Gives a pinned message to the subscribers, and retains it. Returns false if nobody has subscribed. */
bool mqtt_publish_finish(struct mqtt_leader *l, struct mqtt_message *m, uint64_t publisher);
/* Sends a message of the server with QoS 0 and the retain flag: for a new subscription, or with NULL for all. */
void mqtt_publish_of_broker(
	struct mqtt_leader *l, struct slice subject, struct slice payload, const struct mqtt_subscription *only);
void mqtt_publish_route(struct mqtt_leader *l, struct mqtt_message *m); /* to NATS subscribers; it is pinned */
void mqtt_publish_header(const struct mqtt_leader *l, struct buf *to, const struct mqtt_item *record);
bool mqtt_publish_is_for_sessions(const struct mqtt_leader *l, const struct msg *m); /* of the account's router */
bool mqtt_publish_from_nats(struct mqtt_leader *l, const struct msg *m);
void mqtt_publish_will(struct mqtt_leader *l, struct mqtt_session *s); /* and removes it, without a record */

/* ---- retained.c ---- */

void mqtt_retained_init(struct mqtt_leader *l);
void mqtt_retained_deinit(struct mqtt_leader *l);
void mqtt_retained_set(struct mqtt_leader *l, struct slice subject, struct mqtt_message *m); /* NULL: removes it */
struct mqtt_message *mqtt_retained_get(struct mqtt_leader *l, struct slice subject);         /* borrowed; NULL: none */
void mqtt_retained_remove(struct mqtt_leader *l, struct mqtt_message *m);
/* Appends a borrowed pointer to each unexpired message that the subject with wildcards matches; an empty one matches all. */
void mqtt_retained_find(struct mqtt_leader *l, struct slice pattern, struct buf *found);
void mqtt_retained_print_subject(struct buf *to, const struct mqtt_message *m);
void mqtt_retained_enqueue(struct mqtt_leader *l, const struct mqtt_subscription *u);
void mqtt_retained_sweep(struct mqtt_leader *l);

/* ---- station_writer.c ---- */

void mqtt_writers_init(struct mqtt_leader *l);
/* Returns the station for which an earlier message with this subject waits, or an empty name. */
struct slice mqtt_pending_station(const struct mqtt_leader *l, struct slice subject);
bool mqtt_writer_has_room_for_qos0(struct mqtt_leader *l, struct slice station);
/* Returns false if the station has not answered for long. */
bool mqtt_writer_is_working(struct mqtt_leader *l, struct slice station);
void mqtt_outbox_entry_add(
	struct mqtt_leader *l, struct mqtt_message *m, struct slice station, uint64_t session, uint16_t id);
void mqtt_outbox_entry_record(struct mqtt_leader *l, const struct mqtt_message *m);
void mqtt_outbox_entry_remove(struct mqtt_leader *l, struct mqtt_message *m);
/* Returns the message whose outbox entry has this packet id, or NULL. */
struct mqtt_message *mqtt_outbox_entry_find(const struct mqtt_leader *l, uint64_t session, uint16_t id);
void mqtt_writers_run(struct mqtt_leader *l);
void mqtt_writers_free(struct mqtt_leader *l);

/* ---- broker_topics.c ---- */

bool mqtt_subject_is_of_broker(struct slice subject);
void mqtt_broker_topics_enqueue(struct mqtt_leader *l, const struct mqtt_subscription *u); /* for a new one */
void mqtt_broker_topics_tick(struct mqtt_leader *l);
void mqtt_node_on_traffic(struct mqtt_node *n, const struct mqtt_item *frame);

/* ---- admin_job.c ---- */

void mqtt_jobs_run(struct mqtt_leader *l);
void mqtt_jobs_abort(struct mqtt_leader *l); /* refuses their requests */

/* ---- requests.c ---- */

void mqtt_request_run(struct mqtt_leader *l, struct mqtt_node *node, const struct mqtt_item *frame);
void mqtt_node_detach_unresumed(struct mqtt_leader *l, struct mqtt_node *node);

#endif
