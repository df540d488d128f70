/* SPDX-License-Identifier: Apache-2.0 */
/* proxy_internal — declarations shared by the files of this module. */
#ifndef THEBES_PROXY_INTERNAL_H
#define THEBES_PROXY_INTERNAL_H

#include "frame.h"
#include "thebes/congestion.h"
#include "thebes/auth_accounts.h"
#include "thebes/proxy.h"
#include "thebes/pull_tracker.h"

struct proxy_account {
	struct proxy *proxy;     /* borrowed */
	struct account *account; /* borrowed */
	struct interest_watch watch;
	struct map patterns; /* of struct proxy_sub, or of struct offer; owned */
	/* PROXY_SENDS */
	struct sink private_sink; /* account.user_api */
	bool has_new_interest;    /* since the last PING that a message waited for */
	/* PROXY_SERVES */
	struct auth_session stranger; /* without any right; zeroed until it is needed */
};

struct proxy {
	struct cluster *cluster; /* borrowed */
	struct auth *auth;       /* borrowed */
	struct io *io;           /* borrowed */
	enum proxy_role role;
	proxy_readiness_fn *readiness;
	/* Empty until a node of the other kind has connected, so that a uniform cluster pays nothing. */
	struct map accounts; /* of struct proxy_account (owned) */
	struct auth_watch auth_watch;
	bool is_active;
	struct buf head; /* scratch of proxy_send */
	/* PROXY_SENDS */
	struct list upstreams;          /* of struct upstream (owned) */
	struct upstream *chosen;        /* borrowed; may be NULL */
	const struct proxy_sub *asking; /* borrowed while it looks for other receivers */
	uint64_t ping_number, upstream_count;
	struct list held; /* of struct held_frame (owned), oldest first */
	size_t held_bytes;
	int64_t released_bytes; /* from `held`, so far */
	struct congestion held_congestion;
	struct io_timer tick, reap;
	struct pull_tracker pulls; /* by upstream */
	/* PROXY_SERVES */
	struct map grants; /* of struct granted_session (owned) */
};

/* ---- proxy.c ---- */

/* Begins to follow all accounts. Idempotent. */
void proxy_activate(struct proxy *p);
struct proxy_account *proxy_account_get(struct proxy *p, struct account *account);
/* Applies cluster.permissions as a node with JetStream does to its own clients. */
bool proxy_may_cross(
	struct proxy *p, enum cluster_way way, const struct account *account, struct slice subject, struct slice reply);
/* Returns false if there is no route, or more than `pending_max` bytes wait for it. */
bool proxy_send(struct proxy *p, struct slice node_id, const struct proxy_frame *f, const struct lane_label *label,
	size_t pending_max);
void proxy_send_signal(struct proxy *p, struct slice node_id, const struct proxy_frame *f); /* a PING or PONG */

/* ---- send.c: the subs that stand for the streams and the API of other nodes ---- */

struct proxy_sub {
	struct sub sub;
	struct sink sink;
	struct proxy_account *home; /* borrowed */
	size_t refs;
	size_t key_bytes, pattern_at;
	uint8_t key[]; /* the account, a blank, and the pattern */
};
void send_account_open(struct proxy_account *a);
void send_account_close(struct proxy_account *a);
struct proxy_sub *proxy_sub_get(struct proxy_account *a, struct slice pattern); /* returns one reference */
void proxy_sub_unref(struct proxy_sub *s);

/* ---- upstreams.c: the nodes with JetStream, as a node without it sees them ---- */

void upstreams_open(struct proxy *p);
void upstreams_close(struct proxy *p);
void upstreams_on_route(struct proxy *p, struct slice node_id, bool is_open);
void upstreams_on_frame(struct proxy *p, struct slice node_id, const struct proxy_frame *f);
/* Sends a message to the chosen upstream, in order. With needs_sync it first waits until all upstreams have this node's
 * interest. `from`, which may be NULL, waits for a slow route. A message that is dropped all the same gets no answer: a
 * client would take "no responders" for a missing stream, and repeat it behind later messages. */
void upstreams_send(struct proxy *p, const struct proxy_frame *f, bool needs_sync, const struct msg *m);
void upstreams_record_pull(struct proxy *p, const struct msg *m); /* that was sent, if it is one */

/* ---- offers.c: the subs of streams and the API, as a node with JetStream announces them ---- */

struct offer {
	ARRAY(struct sub *) subs; /* borrowed */
	size_t pattern_bytes;
	uint8_t pattern[];
};
void offers_account_open(struct proxy_account *a);
void offers_account_close(struct proxy_account *a);
void offers_send_all(struct proxy *p, struct slice node_id);

/* ---- serve.c ---- */

void serve_open(struct proxy *p);
void serve_close(struct proxy *p);
void serve_message(struct proxy *p, const struct proxy_frame *f);

#endif
