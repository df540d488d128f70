/* SPDX-License-Identifier: Apache-2.0 */
/* router — delivers messages to the sinks that subscribed to a subject. It is the only place that matches wildcards for
 * published messages. Each account has its own router, so accounts are isolated. The router does not depend on the kind
 * of sink (client, station, link, API endpoint) and stores no messages.
 *
 *   router_publish(msg) ──> [ literal cache ──miss──> topics + trie of wildcards ] ──> sink.ops->deliver, once per copy
 *
 * Loop thread only. Everything is synchronous: all deliveries are complete when router_publish returns. Nothing is
 * allocated per message once the cache is warm.
 *
 * `deliver` may publish, subscribe, close its sink, and unsubscribe and free any sub, even the one that is being
 * served. A removed sub receives nothing from then on, not even the current message. A new sub receives the next
 * message. */
#ifndef THEBES_ROUTER_H
#define THEBES_ROUTER_H

#include "thebes/base.h"

struct account;
struct auth_session;
struct congestion;
struct diag;
struct msg_trace;
struct sink;
struct stream_preview;
struct sub;
struct topic;
struct queue_group;
struct match;

enum msg_flags {
	MSG_FROM_PEER = 1,       /* received over a link: only for local subs, and for the queue groups in `queues` */
	MSG_RECEIPT = 2,         /* a PubAck or a consumer's status: small, and never dropped for a slow link */
	MSG_FROM_LEAF = 4,       /* received over a leaf connection: of the queue groups, only for those in `queues` */
	MSG_FROM_HUB = 8,        /* with MSG_FROM_LEAF: for no other node and no hub, which get copies of their own */
	MSG_NOT_PRIVATE = 16,    /* from a leaf connection or another account: not for private subs */
	MSG_TO_HUB = 32,         /* with MSG_FROM_PEER: also for the hubs of this node (SUB_PEER_HUB) */
	MSG_TRACE_ONLY = 64,     /* with `trace`: only sinks with a `trace` function get it, and do not deliver it */
	MSG_BY_STREAM = 128,     /* from another account, by the import of a stream */
	MSG_BY_SERVICE = 256,    /* the same by that of a service: a request or a response */
	MSG_FROM_GATEWAY = 512,  /* from another cluster: for no gateway, no hub, and only the groups in `queues` */
	MSG_IMPORTS_DONE = 1024, /* with MSG_FROM_GATEWAY: that cluster has applied the imports of streams */
	MSG_NEEDS_NO_ACK = 2048, /* a consumer's delivery whose reply subject only describes it */
	MSG_STORED_BY_MQTT = 4096, /* the station of this account and cluster has stored it already */
	MSG_FROM_MQTT = 8192,      /* the MQTT sessions of this account and cluster have it already */
	MSG_MAY_ACK_EARLY =
		16384, /* a NATS or REST client of this cluster waits for the PubAck, and no part of the server */
	MSG_UNOBSERVED = 32768, /* no quota has counted it: not for clients whose pattern begins with a wildcard */
	MSG_IS_JOB = 65536,     /* one cluster's queue stores it: no stream behind a link but `job_link` does */
	MSG_IS_URGENT =
		131072, /* small, and later requests of any account rely on it: it passes the backlog of a route */
	MSG_MAPPED_FROM_LEAF = 262144, /* received over a leaf connection, but for any node and queue group */
};

/* Who may receive a message that the server publishes on behalf of a requester. The server has all permissions; the
 * requester must not gain them. */
enum msg_audience : uint8_t {
	MSG_FOR_ALL,     /* streams and clients: the requester may publish there, or there is none */
	MSG_FOR_CLIENTS, /* the requester may only subscribe there: streams do not store it */
	MSG_FOR_NOBODY,  /* the requester may neither publish nor subscribe there */
};

/* Where a message has entered this node. Links keep the order of each source. */
struct msg_source {
	struct account *account;
	uint64_t connection; /* 0: the server itself */
};

/* A message in delivery. Everything is borrowed: until router_publish returns for the publisher, during deliver for
 * the sink. */
struct msg {
	struct slice subject; /* the subject that receivers see */
	struct slice to;      /* the subject to match; empty: `subject`. Differs for JetStream deliveries */
	struct slice reply, header, payload;
	struct slice tail;          /* wire_op.tail for header and payload as received, or empty; opaque here */
	struct sink *from;          /* the publisher, for echo; NULL: the server itself */
	struct account *account;    /* the account of the router; opaque here */
	const struct slice *queues; /* with a flag MSG_FROM_…: groups of which one member each receives it */
	size_t queue_count;
	uint32_t flags; /* enum msg_flags */
	enum msg_audience audience;
	uint8_t redirect_count; /* nodes that had no member for `queues`; unless 0, it is for these groups alone */
	const struct stream_preview *preview; /* from router_preview, or NULL; opaque here */
	const struct slice *lineage;          /* to store with it (thebes/lineage.h), or NULL; opaque here */
	struct msg_trace *trace;              /* collects its path (thebes/msg_trace.h), or NULL; opaque here */
	const struct sink *job_link;          /* with MSG_IS_JOB: leads to the queue that stores it, or NULL */
	struct msg_source crossed_from;       /* set by an import, else zeroed: see msg_source */
};

/* Returns true if no stream behind this link may store the message. */
static inline bool msg_is_job_of_other(const struct msg *m, const struct sink *link)
{
	return m->flags & MSG_IS_JOB && m->job_link != link;
}

/* Returns true if the sender has chosen this node: each node of a cluster has its own connection to a hub. */
static inline bool msg_is_for_this_node(const struct msg *m) { return m->flags & (MSG_FROM_PEER | MSG_FROM_HUB); }

/* Returns true if another node has served the plain subscribers behind a leaf connection or gateway of this node. */
static inline bool msg_is_redirect_for_link(const struct msg *m, bool is_to_hub)
{
	return m->redirect_count || (is_to_hub && (m->flags & (MSG_FROM_PEER | MSG_TO_HUB)) == MSG_FROM_PEER);
}

/* A message that is published soon. Its slices stay unchanged until then. */
struct msg_ahead {
	struct slice subject, header, payload;
	/* set by router_preview */
	struct sink *sink;                    /* the receiver that previews it; NULL: none */
	const struct stream_preview *preview; /* for msg.preview; valid until the next router_preview */
};
enum { MSG_PREVIEWS_MAX = 64 };

/* The stored user as whom a publisher logged in; empty for a user of the configuration file. Borrowed for the call. */
struct sink_user {
	struct slice name, version;
};

enum sender_kind {
	SENDER_UNKNOWN,   /* nobody vouches for it, so the API takes no request from it */
	SENDER_LINK,      /* a leaf connection, gateway or import, for a user whose rights are not known here */
	SENDER_CONFIRMED, /* the same for a user whom the other side has confirmed (enum auth_remote) */
	SENDER_USER,      /* of this cluster */
	SENDER_RELAYED,   /* the node of its client has checked it */
	SENDER_SERVER,
};

/* The sender on whose behalf a message is published (thebes/auth_sender.h). Borrowed for the call. */
struct sink_origin {
	enum sender_kind kind;
	struct slice user;                  /* the principal of the login; empty: it has none */
	const struct auth_session *session; /* only for SENDER_LINK, SENDER_CONFIRMED and SENDER_USER */
	struct slice actor;                 /* user and connection (thebes/lineage.h); empty: not known */
};

/* A connection publishes to a stream, or reads from one of its consumers. Borrowed for the call. */
struct sink_role {
	struct slice stream, group; /* group: the consumer; empty for a producer */
	uint64_t stream_id;         /* the stream's raft group; 0: not known */
	struct slice header;        /* of a published message */
};

/* The leaf connection behind a sub or a message (docs/internals/leaf-nodes.md). Borrowed for the call. */
struct sink_leaf {
	struct slice cluster; /* of the server at its other end; empty: not known, or no leaf connection */
	uint64_t id;          /* unique on the node that has it */
};

struct sink_ops {
	/* Delivers one copy of m to s (s->sink is the sink). Returns false if it was not accepted (no echo, closed,
	 * denied); a queue group then tries its next member. */
	bool (*deliver)(struct sink *sink, struct sub *s, const struct msg *m);
	/* Replaces `deliver` for a message with `trace`. NULL: the sink does not show in traces. */
	bool (*trace)(struct sink *sink, struct sub *s, const struct msg *m);
	/* Called when all receivers of a message are chosen: for the last link, the last leaf connection and the
	 * last gateway whose remote subs accepted it. NULL: not needed. */
	void (*chosen)(struct sink *sink, const struct msg *m);
	/* A receiver cannot keep up with this publisher (msg.from), whose message has added `bytes` to `queue`. A client
	 * waits for that queue (thebes/congestion.h). Other publishers, and all if `queue` is NULL or needs no wait,
	 * pause for some milliseconds. NULL: not supported. */
	void (*slow)(struct sink *sink, struct congestion *queue, size_t bytes);
	/* Returns true if a publisher that can wait should send nothing now. NULL: never. */
	bool (*is_congested)(struct sink *sink);
	/* Replaces `is_congested` for a link of several accounts: the answer is for that of s. */
	bool (*is_congested_for)(struct sink *sink, const struct sub *s);
	/* Returns true if a long answer should pause, well before the receiver is too slow. NULL: as is_congested. */
	bool (*is_backed_up)(struct sink *sink);
	/* Returns false if s would pass such a message to nobody, or may not receive it. Only the subjects of m are set.
	 * NULL: true. */
	bool (*has_interest)(struct sink *sink, const struct sub *s, const struct msg *m);
	/* Appends a line that limits the streams whose deliveries s may receive, for other nodes (auth_guard_print).
	 * NULL, or nothing appended: there is no limit. */
	void (*print_guard)(struct sink *sink, const struct sub *s, struct buf *to);
	/* Returns who may receive the server's messages to `reply`, a subject or a pattern, that this sink requested.
	 * NULL: all. */
	enum msg_audience (*audience)(struct sink *sink, struct slice reply);
	/* Returns true if this publisher may add, change and remove the users of its account, and then sets
	 * *user. NULL: it may not. */
	bool (*manages_users)(struct sink *sink, struct sink_user *user);
	struct sink_origin (*origin)(struct sink *sink); /* NULL: SENDER_UNKNOWN */
	uint64_t (*client_id)(struct sink *sink);        /* NULL: it is no client connection */
	/* Prepares for those messages whose `sink` it is, and may set their `preview`. NULL: not needed. */
	void (*preview)(struct sink *sink, struct msg_ahead *msgs, size_t count);
	/* A receiver would be faster if this publisher (msg.from) called router_preview. NULL: not supported. */
	void (*request_previews)(struct sink *sink);
	/* Records a role of this publisher (msg.from) for monitoring. NULL: it is no connection of this node. */
	void (*note_role)(struct sink *sink, const struct sink_role *role);
	/* Returns the leaf connection behind a sub of this sink, or with NULL behind the message that it publishes.
	 * NULL: there never is one. */
	struct sink_leaf (*leaf)(struct sink *sink, const struct sub *s);
	uint64_t (*round_trip_ns)(struct sink *sink); /* required for SUB_GATEWAY */
	/* Returns false if a remote sub is known to stand for no stream. NULL: it is not known. */
	bool (*may_be_stream)(struct sink *sink, const struct sub *s);
	/* Returns true if the other side of a link learns of MSG_IS_JOB. NULL: it does not. */
	bool (*marks_jobs)(struct sink *sink);
	/* Returns true if the other side of a link gives a redirect to its queue groups alone. NULL: it does not. */
	bool (*marks_redirects)(struct sink *sink);
	/* Returns true if the stream answers a request with a PubAck. NULL: the sink is no stream. */
	bool (*sends_pubacks)(struct sink *sink);
	/* Returns true if s passes this named ack (thebes/auth_by_name.h) on towards its station. NULL: it does not. */
	bool (*leads_to_station)(struct sink *sink, const struct sub *s, struct slice ack);
	bool imports_stream; /* its SUB_PASSIVE subs pass messages to another account */
	bool is_service; /* it handles requests or acks for the server, and neither stores them nor passes them on */
};
/* Embedded in every receiver: client, link, consumer, API endpoint. */
struct sink {
	const struct sink_ops *ops;
};
static inline enum msg_audience sink_audience(struct sink *from, struct slice reply)
{
	return from && from->ops->audience ? from->ops->audience(from, reply) : MSG_FOR_ALL;
}
static inline void sink_slow(struct sink *from, struct congestion *queue, size_t bytes)
{
	if (from && from->ops->slow) from->ops->slow(from, queue, bytes);
}
static inline void msg_slow_publisher(const struct msg *m, struct congestion *queue)
{
	sink_slow(m->from, queue, m->header.n + m->payload.n);
}
static inline struct sink_origin sink_origin(struct sink *from)
{
	return from && from->ops->origin ? from->ops->origin(from) : (struct sink_origin) { .kind = SENDER_UNKNOWN };
}
static inline struct sink_leaf sink_leaf(struct sink *sink, const struct sub *s)
{
	return sink && sink->ops->leaf ? sink->ops->leaf(sink, s) : (struct sink_leaf) { 0 };
}
/* Returns the cluster from which the message has come over a leaf connection, or an empty slice. It never returns there. */
static inline struct slice msg_leaf_cluster(const struct msg *m)
{
	const bool is_from_link = m->flags & (MSG_FROM_LEAF | MSG_MAPPED_FROM_LEAF | MSG_FROM_PEER);
	return is_from_link ? sink_leaf(m->from, nullptr).cluster : SLICE_NULL;
}
/* The destination of a reply of the server. */
struct reply_to {
	struct slice subject; /* empty: no reply is expected */
	enum msg_audience audience;
};

/* Whether a remote sub is the interest of a leaf connection, and which role the server at its other end has. */
enum sub_leaf {
	SUB_NO_LEAF,
	SUB_SPOKE,
	SUB_HUB,
	SUB_PEER_SPOKE, /* another node has the connection */
	SUB_PEER_HUB,   /* the same; only for messages of the server itself that no SUB_HUB has accepted */
	SUB_GATEWAY,    /* no leaf connection, but another cluster (docs/internals/gateways.md) */
};

/* Members of a queue group whose name begins like this accept no deliveries of consumers, and are no interest for them.
 * Every server passes the name on with the interest. */
#define QUEUE_WITHOUT_DELIVERIES SLICE("_nodeliveries_.")
/* The same, and the members get a request without counting as its responders. */
#define QUEUE_OF_OBSERVERS SLICE("_nodeliveries_.observers.")

/* The first queue of a message with MSG_IS_JOB on a leaf connection or a route. No client may use that name. */
#define JOB_MARK SLICE("_sys_")
/* The subjects of work queues are announced to other clusters a second time, with this queue. Its remote members are no
 * receivers: they mark the links that a job may take to its queue. No client may use that name. */
#define JOB_SITES_QUEUE SLICE("_sys_jobs")

/* What a sub stands for. */
enum sub_role {
	SUB_RECEIVER,
	SUB_SHADOW,          /* receivers in another account, which get their messages through a further sub */
	SUB_PASSIVE,         /* an import or a mapping, which is no interest for a router_watch */
	SUB_IMPORTING_GROUP, /* a shadow for members of a queue group in this cluster; only gateways announce it */
};

/* One subscription, owned by the subscriber, zeroed before first use. Set `sink`, and for interest announced by a
 * link also `weight` and `is_remote`. The router sets the rest. */
struct sub {
	struct sink *sink;
	uint32_t weight;      /* number of members behind a remote queue sub; 0 counts as 1 */
	bool is_remote;       /* not announced to links */
	bool is_private : 1;  /* not announced to links: every node has the same subscription of its own */
	bool is_of_copy : 1;  /* of a read-only copy of a stream: not announced to leaf connections and gateways */
	bool is_of_queue : 1; /* of a work queue: its messages get MSG_IS_JOB */
	uint8_t leaf;         /* enum sub_leaf */
	uint8_t role;         /* enum sub_role; SUB_PASSIVE has no queue */
	/* set by router_subscribe, valid until router_unsubscribe */
	struct router *router;
	struct slice subject, queue; /* the router's own copies */
	/* private */
	struct topic *topic;
	struct queue_group *group; /* NULL for a plain sub */
	uint32_t slot, at;
};
static inline bool sub_is_active(const struct sub *s) { return s->router != NULL; }

struct router_stats {
	uint64_t in_msgs, in_bytes;   /* router_publish; bytes of header and payload */
	uint64_t out_msgs, out_bytes; /* deliver returned true */
	/* Cost of matching and delivery, in units of about 100 ns. Sinks whose `deliver` costs more than a copy add
	 * the rest. */
	uint64_t work;
	uint64_t cache_hits, cache_misses, cache_evictions;
	uint64_t loops_cut; /* publishes nested deeper than ROUTER_DEPTH_MAX */
	uint64_t subs_added;
};

enum {
	ROUTER_DEPTH_MAX = 16,        /* nested publishes from inside deliver; deeper ones are dropped */
	ROUTER_REDIRECTS_MAX = 7,     /* of a message whose members leave while it is on its way */
	ROUTER_CACHE_SETS_MAX = 1024, /* maximum size; the cache starts small and grows with use */
	ROUTER_CACHE_WAYS = 4,        /* subjects in a set */
};

/* Sees the deliveries of consumers, and messages that have only a header, before their receivers do. */
struct router_tap {
	void (*on_answer)(struct router_tap *tap, const struct msg *m); /* may remove the tap; must not publish */
};

struct router_cache_entry;
struct router_trie;
struct router {
	struct router_stats stats;
	size_t sub_count;
	size_t sub_bytes;           /* an estimate of their memory, with that of their owners */
	size_t event_pattern_count; /* subscribed patterns that match any subject below $JS.EVENT */
	struct buf
		*served_groups; /* borrowed, or NULL: gets the queue groups that accept a message with MSG_BY_STREAM */
	struct router_tap *tap; /* borrowed, or NULL (thebes/pull_tracker.h) */
	struct diag *diag;      /* borrowed, or NULL outside a cluster: for planted bugs */
	/* private from here on */
	uint64_t seed;
	size_t queue_sub_count; /* subs with is_of_queue */
	struct prng prng;
	struct map topics;        /* pattern -> struct topic (owned) */
	struct router_trie *trie; /* owned: topics with wildcards; NULL while there is none */
	struct topic **found;     /* owned: scratch of one look-up */
	size_t found_count, found_cap;
	struct sub **slots;   /* owned: slot -> sub, NULL when empty. Matches refer to slots, not to subs */
	uint32_t *slots_free; /* owned: first the free slots, then the held ones */
	uint32_t slot_count, slot_cap, slot_free_count;
	uint32_t slot_held_count;              /* emptied during a publish; free when the outermost publish returns */
	struct router_cache_entry *cache;      /* owned: cache_sets * ROUTER_CACHE_WAYS */
	struct router_cache_entry *cache_last; /* borrowed from cache: the last hit; NULL after a resize */
	size_t cache_sets;
	size_t cache_evicted;    /* since the cache grew */
	size_t cache_slots;      /* in all cached matches */
	uint64_t gen_all, *gens; /* gens owned: count changes to wildcard patterns, by literal prefix (cache.c) */
	uint32_t *
		literal_counts; /* owned: the literal topics by their first two tokens; NULL until the first family (cache.c) */
	struct match *matches_free; /* owned */
	size_t matches_free_count;
	uint32_t depth;
	/* Borrowed: the sinks of the last remote subs that accepted the current message. */
	struct router_chosen {
		struct sink *route, *leaf;
		uint8_t outside; /* a bit for SUB_SPOKE, SUB_HUB and SUB_GATEWAY if such a sub has accepted it */
		uint32_t imported_bytes; /* its part of `imported`, at the end */
		uint32_t observer_count; /* groups of observers that have accepted it, if it is a request */
		bool is_dropped_request; /* see router_note_congestion */
	} chosen;
	struct sink *chosen_gateway; /* the same, or that of a nested message: it acts for all gateways */
	bool is_only_receiver;       /* for its sink_ops.chosen: a single sub has accepted the message */
	struct buf imported;         /* a stack: the groups of router_note_imported, for the messages in delivery */
	struct list interest_watches;
	struct list *watch_buckets; /* owned, NULL until the first watch */
	size_t watch_count;
	struct list watches_due;
	bool watches_running;
};

void router_init(struct router *r, uint64_t seed);
void router_deinit(struct router *r); /* Asserts that there are no subs and no running publish. */

/* Subscribes s to a valid subject, wildcards allowed, and a queue (empty: none). Copies both. ERR_INVALID: bad
 * subject. */
must_check enum err router_subscribe(struct router *r, struct sub *s, struct slice subject, struct slice queue);
/* Removes s; the owner may free it at once. Does nothing if s is not subscribed. */
void router_unsubscribe(struct sub *s);
/* Changes the weight of a remote queue sub. */
void router_weight_set(struct sub *s, uint32_t weight);

/* Delivers m to every matching plain sub and to one member of each matching queue group (groups of one name over all
 * patterns are one group). Members are tried until one accepts: those of the cluster with equal chances, then those
 * behind leaf connections, then other clusters by their round trip. Returns the number of deliveries: 0 means "no
 * responders" if the message has a reply subject, and QUEUE_OF_OBSERVERS does not count then. A subject with an empty
 * token matches nothing. */
size_t router_publish(struct router *r, const struct msg *m);
/* Shows up to MSG_PREVIEWS_MAX messages to their receivers, before any is published. Changes nothing that a client could
 * observe. Returns true if one of them got a preview. */
bool router_preview(struct router *r, struct msg_ahead *msgs, size_t count);

/* For a `deliver` that drops m because its queue is full. A queue group tries its next member, but a request counts as
 * delivered in any case: it has a responder, and must not get "no responders". */
static inline void router_note_congestion(struct router *r, const struct msg *m)
{
	r->chosen.is_dropped_request = m->reply.n && m->to.n == 0;
}

/* For `deliver` of an import: records the `served_groups` of the importer's router until the current message is delivered. */
void router_note_imported(struct router *r, struct slice groups);
/* For `deliver` of a queue sub: returns true if a group of that name has received the current message through an import. */
bool router_was_imported(const struct router *r, struct slice queue);

/* Returns true if a sub matches `subject`. With a queue, only members of that group count. */
bool router_has_interest(struct router *r, struct slice subject, struct slice queue);
/* The same without a queue, for the subjects of m. For a delivery, only subs count that may receive it. */
bool router_has_receiver(struct router *r, const struct msg *m);
/* Returns true if the subject has receivers, and all are congested. Subs whose pattern begins with a wildcard only
 * observe, and do not count. */
bool router_is_congested(struct router *r, struct slice subject);
bool router_is_backed_up(struct router *r, struct slice subject); /* the same with sink_ops.is_backed_up */
/* Returns true if a stream behind a leaf connection or a gateway may store a client's message, and answer it. */
bool router_may_store_outside(struct router *r, struct slice subject);
/* Returns true if an open leaf connection or gateway leads to the API or the consumer that the subject names. */
bool router_has_outside_api(struct router *r, struct slice subject);
/* The same for an import too, and for a link that is congested. */
bool router_passes_request_on(struct router *r, struct slice subject);
/* Returns true if a leaf connection, a gateway or an import leads towards the station of a named ack. */
bool router_leads_to_station(struct router *r, struct slice ack);
/* Returns true if a client, stream, import or mapping of this cluster would get a message with MSG_UNOBSERVED. `except` may be
 * NULL. */
bool router_has_listener(struct router *r, struct slice subject, const struct sink *except);
bool router_has_acking_stream(struct router *r, struct slice subject); /* of this cluster and account */
/* Returns true if there is a subscription to exactly this subject. */
bool router_has_topic(const struct router *r, struct slice subject);
struct sub *router_find_private(const struct router *r, struct slice subject); /* to exactly this subject; or NULL */
/* Returns a matching plain sub of this sink or NULL. For the 503 of no responders. */
struct sub *router_find(struct router *r, const struct sink *sink, struct slice subject);

/* The entries of a cache, and the receivers in them. A queue group counts as one receiver. */
struct router_fanout {
	uint64_t entry_count, receiver_count, receivers_max;
};
void router_fanout_add(const struct router *r, struct router_fanout *sum);

/* ---- watches of interest ---- */

/* Notifies when exactly this subject gains its first or loses its last subscription. Wildcards do not count: a client
 * that subscribes to `>` does not consume the messages of a push consumer. */
struct router_watch {
	/* Runs inside router_subscribe or router_unsubscribe, after their change is complete. It may do everything
	 * that deliver may, and add or remove watches. A change that is undone before the callback runs is not
	 * reported. */
	void (*on_change)(struct router_watch *w, bool interested);
	const struct msg *delivery; /* borrowed, or NULL: only subs count that may receive one with these subjects */
	/* private */
	struct list link_by_bucket, link_by_due;
	struct router *router;
	struct slice subject, queue; /* into text */
	uint8_t *text;               /* owned */
	bool interested;
};
/* Adds w, zeroed except for its public fields. With a queue only members of that group count, else only plain subscriptions.
 * Returns whether there is interest now. */
bool router_watch_add(struct router *r, struct router_watch *w, struct slice literal, struct slice queue);
void router_watch_remove(struct router_watch *w); /* does nothing if not added */
/* Reports that s may now receive more or fewer deliveries. Does nothing if s is not subscribed. Watches may run. */
void router_rights_changed(struct sub *s);
/* Appends the guards of the announced subs with this subject and queue; nothing if one of them has none. */
void router_guards_print(struct router *r, struct slice subject, struct slice queue, struct buf *to);

/* Notifies of all local interest of the account: links announce it to their peers. */
struct interest_watch {
	struct list link;
	/* Without a queue, count is 1 for the first plain local sub of a pattern and 0 after the last. With a queue,
	 * it is the number of local members, reported on every change. It is repeated when the guards may have changed.
	 * The slices are borrowed for the call. Must not call the router, except for router_guards_print. */
	void (*on_interest)(struct interest_watch *w, struct slice subject, struct slice queue, uint32_t count);
	/* The same for single subs of every kind: the number of members that s stands for has changed, from or to 0
	 * when it subscribes or unsubscribes; or its guard has changed. Each of the two callbacks may be NULL. */
	void (*on_sub)(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now);
};
void router_interest_watch_add(struct router *r, struct interest_watch *w);
void router_interest_watch_remove(struct interest_watch *w);
/* Reports all existing interest to w, as if it were new. */
void router_interest_replay(struct router *r, struct interest_watch *w);

#endif
