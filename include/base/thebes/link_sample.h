/* SPDX-License-Identifier: Apache-2.0 */
/* link_sample — the current figures of a link to another server. Routes, leaves, gateways and regions report
 * them in this one form, and the monitor follows them over time (src/frontends/monitor/links/watch.h). Part of the
 * module net. Loop thread only. */
#ifndef THEBES_LINK_SAMPLE_H
#define THEBES_LINK_SAMPLE_H

#include "thebes/net.h"

/* Times one PING at a time. PONGs carry no number, but arrive in order. Zeroed: nothing was sent. */
struct round_trip {
	uint64_t last_ns; /* of the last timed PING that was answered; 0: none */
	uint64_t previous_ns, sent_ns;
	unsigned in_flight, due; /* due: the PONGs up to that of the timed PING; 0: none is timed */
};
void round_trip_on_ping(struct round_trip *t, uint64_t now_ns);
void round_trip_on_pong(struct round_trip *t, uint64_t now_ns);
/* Returns last_ns, or the age of an unanswered PING if that is longer. */
uint64_t round_trip_ns(const struct round_trip *t, uint64_t now_ns);

/* Returns a time that two PINGs in a row have taken, or one for several seconds. A short burst delays only one. */
uint64_t round_trip_lasting_ns(const struct round_trip *t, uint64_t now_ns);

enum link_type { LINK_TYPE_ROUTE, LINK_TYPE_GATEWAY, LINK_TYPE_REGION, LINK_TYPE_LEAF };

/* One connection, or a link that lacks its connection. Samples with the same kind, account and remote_index, and the
 * same address or else peer, belong to one link. All borrowed for the call. */
struct link_sample {
	enum link_type kind;
	struct slice account;  /* empty: it carries all accounts */
	struct slice peer;     /* the other server, or the cluster behind a gateway; may be empty with an address */
	struct slice address;  /* of a leaf or region that this node dials: the first configured one */
	struct slice instance; /* changes when another process answers, as far as the protocol shows that */
	size_t remote_index;   /* in leafnodes.remotes */
	bool is_discovered;    /* no configuration names this gateway */

	bool is_down;
	uint64_t down_ns;
	struct slice error; /* why the last attempt failed; may be empty */

	const struct conn *conn; /* NULL: it is down or bridged */
	struct slice carrier;    /* the node that bridges it; empty: none */
	int64_t start_wall_ns;   /* tells connections apart; 0 for a bridged route and the further ones of a node */
	uint64_t rtt_ns, lasting_rtt_ns; /* 0: not known */
	uint64_t input_bytes;            /* so far */
	bool is_paused;                  /* this node does not read it */
	uint64_t output_bytes;           /* so far, including those that are pending */
	uint64_t pending_bytes;          /* without those in the kernel */
	uint64_t dropped_msgs;           /* so far */
};
typedef void link_sample_fn(void *arg, const struct link_sample *s);
void link_sample_set_conn(struct link_sample *s, const struct conn *c); /* also its bytes */
void link_sample_set_round_trip(struct link_sample *s, const struct round_trip *t, struct io *io);

enum { LINK_LOSS_BYTES_MIN = 16 * 1024 }; /* fewer unsent bytes at a close may be PINGs, or may have arrived */
/* Returns the pending bytes, and those in the kernel that the peer has not acknowledged. Costs a system call. */
uint64_t conn_unsent_bytes(const struct conn *c);
/* Estimates the messages in the last `lost_bytes` of a conn's output, from its traffic. At least 1. */
uint64_t conn_estimate_lost_msgs(const struct conn *c, uint64_t lost_bytes, uint64_t out_msgs);

#endif
