/* SPDX-License-Identifier: Apache-2.0 */
/* local — the local client: a NATS connection without a socket. Code of the server that acts for a user does so through
 * it, so its messages pass the same checks as those of the user's own connection, and reach the leader from any node.
 *
 *   local_publish, local_request, local_pull ──auth_check_publish──> router ──> stream, API, subscribers, other nodes
 *   router ──auth_accepts──> a copy, charged to the memory budget ──timer──> `done`, `on_msg`
 *
 * Callbacks never run inside a function of this header or of the router. They may close and free their client, call or
 * subscription. Loop thread only. */
#ifndef THEBES_LOCAL_H
#define THEBES_LOCAL_H

#include "thebes/auth.h"

/* All local clients of a node. Other modules find it in stations.locals. */
struct local_clients {
	struct auth *auth; /* borrowed; also gives io and the memory budget */
	/* private */
	struct list clients;   /* of local_client.link */
	struct map inboxes;    /* account -> struct local_inbox (owned) */
	char inbox_prefix[32]; /* empty until the first inbox is needed */
	uint64_t last_number;
};
void local_clients_init(struct local_clients *all, struct auth *auth);
void local_clients_deinit(struct local_clients *all); /* all clients must be closed; also for a zeroed one */
/* Gives each client the current rights of its user, or ends it. Call it after each change of users. */
void local_clients_check_users(struct local_clients *all);

/* ---- a client ---- */

enum local_authority { LOCAL_CLOSED, LOCAL_SERVER, LOCAL_SESSION, LOCAL_USER, LOCAL_ENDED };

/* The caller's memory, zeroed except for the first fields. */
struct local_client {
	/* The user was removed, or has a new password. Calls have failed with ERR_DENIED, and later ones are refused. The
	 * owner still closes the client. May be NULL. */
	void (*on_end)(struct local_client *c);
	/* Is asked before an answer is handed over, and before a request of more than `large_bytes` is sent. False
	 * postpones that to a later turn. May be NULL. */
	bool (*has_room)(struct local_client *c, size_t bytes);
	size_t large_bytes;
	bool may_ack_early; /* it passes PubAcks on to a REST client (MSG_MAY_ACK_EARLY) */
	bool is_urgent;     /* its messages get MSG_IS_URGENT */
	/* Its messages only carry out a request that its user was allowed to send, so their subjects are not checked. */
	bool is_request_checked;
	/* read only */
	struct account *account;     /* borrowed */
	struct auth_session session; /* zeroed for the server's authority */
	enum local_authority authority;
	/* private */
	struct local_clients *all; /* borrowed */
	struct list link, calls, subs;
	struct sink sink;
	struct io_timer timer;
};
/* Acts for the user of a session, which is copied. */
void local_open(struct local_client *c, struct local_clients *all, const struct auth_session *user);
/* Acts for a user by name, as stored work does; a new password does not end it. The name is empty for a login without a
 * user. Returns false, and leaves the client closed, if the account has no such user. */
must_check bool local_open_as_user(
	struct local_client *c, struct local_clients *all, struct account *account, struct slice name);
/* May publish and subscribe to everything in the account: only for work whose permissions were checked before. */
void local_open_as_server(struct local_client *c, struct local_clients *all, struct account *account);
/* Cancels calls and subscriptions without callbacks. Does nothing for a zeroed or closed client. */
void local_close(struct local_client *c);

/* Borrowed for the call. */
struct local_msg {
	struct slice subject, reply, header, payload; /* header: a block that begins with `NATS/1.0`, or empty */
	unsigned status; /* of a received message, such as 404 or 503 (no responders); 0: none */
};

bool local_may_publish(struct local_client *c, struct slice subject);
/* Appends why a publish was denied: "is not allowed to read station orders". The caller names the user before it. */
void local_denial_print(struct buf *b, const struct local_client *c, struct slice subject);
/* ERR_INVALID: the subject is not literal (the server may have a filter in it, as in CONSUMER.CREATE); ERR_DENIED.
 * The caller limits the size. */
must_check enum err local_publish(struct local_client *c, const struct local_msg *m);
/* The same, and ERR_NOT_FOUND if nobody has received the message. With a subscription to its `reply`, this is a request
 * that connections can answer; only the server can answer a local_request. */
must_check enum err local_publish_to_responders(struct local_client *c, const struct local_msg *m);

/* ---- requests ---- */

/* The caller's memory until `done` or local_call_cancel, zeroed except for the first fields. It can be used again. */
struct local_call {
	/* result: OK, ERR_TIMEOUT (the outcome is unknown) or ERR_DENIED. `answer` is NULL unless it is OK. */
	void (*done)(struct local_call *q, enum err result, const struct local_msg *answer);
	uint64_t timeout_ns; /* of one attempt */
	/* For so long, the request is sent again after no answer, a status 503 or the JetStream error 10008, which all
	 * mean that there is no leader; then it fails with ERR_TIMEOUT. 0: one attempt, and these are answers. */
	uint64_t repeat_for_ns;
	struct local_pending *pending; /* private; NULL: not in progress */
};
/* Sends a copy of the message with a reply subject of its own. Errors of local_publish: then `done` is not called. */
must_check enum err local_request(struct local_client *c, struct local_call *q, const struct local_msg *m);
/* Awaits one answer to a request that the caller hands to a module directly, and returns the reply subject for it,
 * borrowed until the call ends. The caller checks the permissions; repeat_for_ns must be 0. */
struct reply_to local_expect(struct local_client *c, struct local_call *q);
void local_call_cancel(struct local_call *q); /* `done` is not called; does nothing if it is not in progress */
static inline bool local_call_is_pending(const struct local_call *q) { return q->pending != NULL; }

/* ---- subscriptions and pulls ---- */

#define LOCAL_QUEUE_BYTES_MAX (64 * MIB) /* of messages that wait for `on_msg` */

/* The caller's memory until `on_end` or local_unsubscribe, zeroed except for the first fields. It can be used again. */
struct local_sub {
	void (*on_msg)(struct local_sub *s, const struct local_msg *m);
	/* OK: a pull has all its messages, or there are no more for now. ERR_DENIED: the user lost the right.
	 * ERR_NO_MEMORY: a message was dropped. Of a pull also ERR_NOT_FOUND: there is no such consumer, or no leader;
	 * ERR_TIMEOUT: its leader is silent; ERR_REFUSED: another status ended it. */
	void (*on_end)(struct local_sub *s, enum err why);
	struct local_queue *queue; /* private; NULL: not subscribed */
};
/* ERR_INVALID, ERR_DENIED. `queue_group` may be empty. */
must_check enum err local_subscribe(
	struct local_client *c, struct local_sub *s, struct slice subject, struct slice queue_group);

#define LOCAL_INBOX_PREFIX "_GR_.local." /* of the reply subjects of local clients */

#define LOCAL_PULL_PARTITIONS "thebes_partitions" /* the member of a pull request for partition_count */

struct local_pull {
	struct slice stream, consumer;
	unsigned partition_count; /* not 0: `stream` is a partition, and a dispatcher reads so many of its station */
	uint32_t msgs_max;
	uint64_t bytes_max; /* 0: no limit */
	uint64_t wait_ns;   /* for msgs_max messages; 0: only those that are there */
	bool ends_early;    /* waits only for the first message */
	bool ends_if_full;  /* beyond that, it does not wait for a consumer that is at its max_ack_pending */
};
/* Pulls from a consumer. A message is acknowledged by a publish or a request to its `reply`. Errors of local_publish. */
must_check enum err local_pull(struct local_client *c, struct local_sub *s, const struct local_pull *pull);
void local_unsubscribe(struct local_sub *s); /* no callback follows; does nothing if it is not subscribed */
static inline bool local_sub_is_active(const struct local_sub *s) { return s->queue != NULL; }

#endif
