/* SPDX-License-Identifier: Apache-2.0 */
/* congestion — backpressure from a queue to the connections that fill it. The queue is the output of a link, the
 * messages in flight of a stream, or those that wait for a leader. A connection that has added to a queue above its
 * mark is not read until the queue has room again. Accounts resume in turn, and so do the connections of an account.
 *
 * Senders that cannot wait, such as other nodes, may keep a queue above its mark. Its waiting connections then still
 * get up to half of its throughput. And a connection waits only once for each CONGESTION_QUANTUM_BYTES that it adds.
 *
 * A queue that makes no progress for CONGESTION_STALL_NS is stalled. Its connections resume, and the hard limit of the
 * queue refuses or drops their messages. Those of a link resume at a limited rate, so that its queue outlasts a short
 * outage.
 *
 * Only wait for disk writes, replication and links. A queue that the waiting connection itself has to drain, such as
 * a worker's unacknowledged messages, would deadlock. Loop thread only. */
#ifndef THEBES_CONGESTION_H
#define THEBES_CONGESTION_H

#include "thebes/base.h"

struct conn;
struct congestion;

#define CONGESTION_STALL_NS SECONDS(2)
enum { CONGESTION_QUANTUM_BYTES = 16 * 1024, CONGESTION_MSG_BYTES = 256 /* counted besides those of a message */ };
/* An ack whose header has this size, for a job's result, waits like a publish. Smaller ones never wait. */
enum { CONGESTION_ACK_HEADER_BYTES = 1024 };

struct congestion_ops {
	/* Returns the distance to the mark; 0 or less while the queue is congested. */
	int64_t (*room_bytes)(const struct congestion *q);
	/* Returns the time since the last progress. Called only while the queue is congested. */
	uint64_t (*idle_ns)(const struct congestion *q);
	/* Returns a counter that rises by the bytes that leave the queue. */
	int64_t (*drained_bytes)(const struct congestion *q);
};

enum congestion_kind {
	CONGESTION_OF_STREAM,
	CONGESTION_OF_ROUTE, /* all accounts share it */
	CONGESTION_OF_SITE,  /* a leaf connection or gateway, of this node or another one */
};

/* Embedded in the owner of the queue, and zeroed except for `ops` and `kind`. */
struct congestion {
	const struct congestion_ops *ops; /* borrowed, static */
	struct list link_by_net;          /* linked while connections wait */
	struct list accounts;             /* valid while it is linked: those with waiting connections, next one first */
	int64_t granted_bytes;            /* the part of drained_bytes for which connections have resumed */
	struct list watches;              /* of struct congestion_watch, next one first; zeroed until the first */
	int64_t watch_granted_bytes;      /* like granted_bytes, for those */
	enum congestion_kind kind;
	uint64_t paced_until_ns; /* while it is stalled: when the bytes that it has got so far are due */
};

/* A sender that is no connection of this node, and polls the queue. Zeroed: it watches none. */
struct congestion_watch {
	struct list link;
	struct congestion *queue; /* borrowed; NULL after congestion_deinit */
};

/* Returns the pending output at which a leaf connection or gateway is closed. It is far above the mark, because each
 * publisher adds a message before it waits, and those of other nodes have more on the way. */
static inline uint64_t congestion_site_bytes_max(uint64_t max_pending_bytes, bool publishers_wait)
{
	return publishers_wait ? u64_max(4 * max_pending_bytes, 64 * (uint64_t)MIB) : max_pending_bytes;
}

static inline bool congestion_has_room(const struct congestion *q) { return q->ops->room_bytes(q) > 0; }
/* Returns true if the queue is above its mark and not stalled. */
bool congestion_needs_wait(const struct congestion *q);
/* Resumes the waiting connections. Call it before the queue is freed. */
void congestion_deinit(struct congestion *q);

/* Makes `w` watch the queue instead of its previous one; NULL: none. */
void congestion_watch_set(struct congestion_watch *w, struct congestion *q);
/* Returns true if the sender may add so many bytes. While the queue has no room, all that watch it share a quarter of
 * its throughput. */
bool congestion_watch_admit(struct congestion_watch *w, uint64_t bytes);

/* Counts `bytes` that `c` has just added to the queue, and stops reading `c` if they complete its quantum. Returns
 * false if the queue needs no wait. A message counts only for the first queue, with 0 for further ones; the conn then
 * waits for the fullest. */
bool conn_wait(struct conn *c, struct congestion *q, size_t bytes);
/* The same for a link from another server, which would close it if it were not read. So it keeps a minimum rate. */
bool conn_wait_as_link(struct conn *c, struct congestion *q, size_t bytes);
/* For `bytes` that `c` has just added to the queue of a stalled link: pauses `c` briefly, to limit the rate of all its
 * senders. Returns false for any other queue. */
bool conn_pace(struct conn *c, struct congestion *q, size_t bytes);
/* Returns the pending output of an open conn as a queue with this mark. The conn owns it. */
struct congestion *conn_congestion(struct conn *c, size_t mark_bytes);

#endif
