/* SPDX-License-Identifier: Apache-2.0 */
/* relay — carries publishes and requests from the node that received them to the leader of their group. Every leader
 * announces itself to all nodes, also to those without a replica. The leader answers the client's inbox directly.
 *
 *   relay_send ─┬─ another node leads ──MESSAGE──> handler.deliver there
 *               └─ no leader is known ─> held in order ─┬─ a leader appears ─> sent, or delivered here
 *                                                       └─ time is over ─> handler.refuse
 *
 * A slow link is not a missing leader. Messages join their account's lane of the route, and their publishers wait for
 * it (thebes/congestion.h). Held messages do not expire while the route makes progress.
 *
 * Messages travel on the channel of core messages, behind the interest in their reply subject. The node of the client
 * checks its permissions and sends the results along. Loop thread only. */
#ifndef THEBES_RELAY_H
#define THEBES_RELAY_H

#include "thebes/auth.h"
#include "thebes/peer.h"
#include "thebes/pull_tracker.h"
#include "thebes/router.h"

enum relay_kind { RELAY_PUBLISH, RELAY_API, RELAY_MEMBERSHIP, RELAY_AUDIT, RELAY_MQTT, RELAY_KINDS };

/* What the node of a client has found out about the client's permissions. */
enum relay_right {
	RELAY_READ_DENIED = 1,            /* RELAY_MAY_PUBLISH is withheld, because it may not read the stream */
	RELAY_MAY_PUBLISH = 2,            /* to the subjects to which its request makes the server publish */
	RELAY_MAY_MANAGE_USERS = 4,       /* of its account */
	RELAY_MAY_PUBLISH_TO_STATION = 8, /* also to the other partitions of that station */
	RELAY_BY_MANAGEMENT = 16,         /* its token or JWT is that of a management user; for the audit log */
	RELAY_FOR_REMOTE_USER = 32,       /* it is a link, and its remote user is no management user */
	RELAY_FOR_UNKNOWN_USER = 64,      /* with that: AUTH_REMOTE_UNKNOWN */
	RELAY_LIMITED = 128, /* it does not manage the station: the leader checks what the request touches */
};
/* A message of RELAY_API whose `what` is lower than this is a client's. It has `rights` and `sender` in the place of
 * `flags`, `stream` and `header`. */
enum { RELAY_API_FORWARDED_COUNT = 3 };

/* Everything is borrowed for the call. */
struct relay_msg {
	enum relay_kind kind;
	uint8_t what, flags;        /* for the handler, like `number` */
	uint8_t hops;               /* how often it was sent from one node to another */
	enum msg_audience audience; /* of the reply */
	uint8_t rights;             /* enum relay_right */
	struct sink_user sender;    /* the user, if the request needs one */
	uint64_t group, number;
	uint64_t term; /* set by the relay: of the leader that it was sent to */
	uint64_t from; /* set by the relay: raft id of the sender; 0: this node */
	struct slice account, stream, subject, reply, header, payload;
	struct slice lineage;   /* thebes/lineage.h */
	struct slice client;    /* api_request.client, or the header of an ack */
	struct lane_label lane; /* not sent: from msg_lane; zeroed: the server sends it for `account` */
};

enum relay_refusal {
	RELAY_NO_LEADER,
	RELAY_CONGESTED, /* too much is held, or the route to the leader is full and stalled. Never "no responders" */
};

struct relay_handler {
	/* Gets a message for a group that this node led when it was sent. */
	void (*deliver)(void *arg, const struct relay_msg *m);
	/* Gets a message that reached no leader. */
	void (*refuse)(void *arg, const struct relay_msg *m, enum relay_refusal why);
	void *arg;
};

/* By value in its owner. */
struct relay {
	struct peers *peers; /* borrowed */
	struct auth *auth;   /* borrowed */
	struct relay_handler handlers[RELAY_KINDS];
	struct sink sink; /* the publisher of a message while it is delivered: it has the client's permissions */
	uint64_t changes; /* rises when this node begins or ends to lead a group */
	/* private */
	struct map groups;   /* of struct relay_group (owned) */
	struct list holding; /* groups with held messages */
	size_t held_bytes;
	struct pull_tracker pulls;          /* those sent to other nodes, by raft id and group */
	const struct relay_msg *delivering; /* borrowed */
	struct io_timer timer;
	bool is_closing;
};

#define RELAY_HOLD_NS SECONDS(2)

/* Becomes the listener of `peers`. */
void relay_init(struct relay *relay, struct peers *peers, struct auth *auth);
void relay_close(struct relay *relay);  /* drops held messages, and holds no more */
void relay_deinit(struct relay *relay); /* also for a zeroed one */

/* Announces that this node serves the group in `term`; 0: it does not. No effect if nothing changes. */
void relay_lead(struct relay *relay, uint64_t group, uint64_t term);
/* Returns true if this node serves the group, and no held message must go first. */
bool relay_is_local(const struct relay *relay, uint64_t group);
uint64_t relay_leader(const struct relay *relay, uint64_t group); /* raft id; 0: none is in reach */

/* Sends the message to the leader of m->group, or holds it for up to hold_ns. May call `refuse` before it returns.
 * Returns the queue for which the sender of a RELAY_PUBLISH or of a large ack should wait, or NULL. */
struct congestion *relay_send(struct relay *relay, const struct relay_msg *m, uint64_t hold_ns);
/* Sends the message to a node, whatever it leads. Returns false if it is lost. */
bool relay_send_to(struct relay *relay, uint64_t id, const struct relay_msg *m);
/* Answers with the status "no responders": the message had no effect, and the client may send it again. */
void relay_answer_no_responders(struct relay *relay, const struct relay_msg *m);

#endif
