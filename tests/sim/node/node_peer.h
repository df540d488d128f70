/* SPDX-License-Identifier: Apache-2.0 */
/* node_peer — a client of node_sim: speaks the NATS protocol over a simulated connection, and assigns each reply to its
 * call.
 *
 *   peer_call ──PUB subject inbox──> server ──MSG inbox──> call.on(message)     once, or for every message of a pull
 *                                    connection breaks, timeout ──> call.on(NULL): the outcome is unknown
 *
 * It sends any bytes that its caller passes, also incomplete operations. */
#ifndef THEBES_TESTS_SIM_NODE_PEER_H
#define THEBES_TESTS_SIM_NODE_PEER_H

#include "sim/sim.h"
#include "thebes/wire.h"

struct peer;
struct peer_call {
	struct list link;
	struct peer *peer;
	uint64_t token, sent_ns, until_ns;
	bool is_pull; /* has its own subscription and receives many messages */
	/* NULL: no reply. A call that is not a pull ends then and is freed. */
	void (*on)(struct peer_call *c, const struct wire_op *op);
	/* owner of the call */
	void *a, *b;
	uint64_t n, m, k;
};

struct peer {
	struct sim *s;
	unsigned index;
	const char *host; /* borrowed */
	const char *user; /* borrowed, or NULL; also the password */
	struct sim_client *c;
	bool has_greeted, is_open;
	uint64_t open_ns; /* time of the last connect */
	struct wire_parser parser;
	uint64_t next_token, first_token; /* number of the first call on this connection */
	uint64_t heard_token;             /* number of the newest call that got a reply */
	struct list calls;
	char error[160]; /* the last -ERR */
};
enum { PEER_PORT = 4222 };

void peer_init(struct peer *p, struct sim *s, unsigned index, const char *host);
/* Ends every call without a reply and closes the connection. `half`: cuts off a random part of the unsent bytes. */
void peer_close(struct peer *p);
void peer_connect(struct peer *p);
/* Processes the received bytes. Returns false when the connection has ended: call peer_close then. */
must_check bool peer_poll(struct peer *p);
/* Publishes with the call's own inbox as the reply subject. header: a whole block, or empty. `cut` (0: none): omits so
 * many bytes at the end, like a client that dies while it sends. */
struct peer_call *peer_call(struct peer *p, struct slice subject, struct slice header, struct slice payload,
	uint64_t timeout_ns, void (*on)(struct peer_call *c, const struct wire_op *op), size_t cut);
/* The same with its own subscription, until peer_call_end. */
struct peer_call *peer_pull(struct peer *p, struct slice subject, struct slice payload, uint64_t timeout_ns,
	void (*on)(struct peer_call *c, const struct wire_op *op));
/* Subscribes to a subject, until peer_call_end or the time is up. */
struct peer_call *peer_subscribe(struct peer *p, struct slice subject, uint64_t duration_ns,
	void (*on)(struct peer_call *c, const struct wire_op *op));
void peer_call_end(struct peer_call *c);
/* Returns a position in the sent bytes. It is reached when the server is known to have read everything before it; never
 * if the connection broke in the meantime. */
uint64_t peer_mark(const struct peer *p);
bool peer_has_reached(const struct peer *p, uint64_t mark);
/* Publishes without a reply. */
void peer_publish(struct peer *p, struct slice subject, struct slice payload);
/* The same for several messages, in one write. */
void peer_publish_together(struct peer *p, struct slice subject, const struct slice *payloads, size_t count);

/* ---- reading JSON replies: the first member of that name at any depth ---- */

bool json_number(struct slice text, const char *key, uint64_t *out); /* false when it is absent */
struct slice json_text(struct slice text, const char *key);          /* p NULL when it is absent; not unescaped */
bool base64_read(struct slice text, struct buf *out);

#endif
