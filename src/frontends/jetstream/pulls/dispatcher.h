/* SPDX-License-Identifier: Apache-2.0 */
/* dispatcher — serves the pulls for one group from all partitions of a station, on the client's node. A pull that went to
 * every partition would get too many messages, and one that was split in advance would wait at empty partitions. So pulls
 * wait here, and their credit goes only to partitions that can deliver (docs/internals/dispatcher.md).
 *
 *   client ──pull──> [ waiting pulls ] ──probe: "answer when you can deliver"──> leader of each partition
 *          <─messages, heartbeats, status─┘ └──sub-pull: "deliver up to n now"──> leader of a ready partition
 *
 * Answers only change state and forward messages. All decisions are made in dispatcher_run, after the event.
 *
 * Asserted invariant: the credit of a pull's open sub-pulls is at most what the pull still asks for. */
#ifndef THEBES_JETSTREAM_DISPATCHER_H
#define THEBES_JETSTREAM_DISPATCHER_H

#include "jetstream_internal.h"
#include "thebes/consumer_pull.h"

#define DISPATCHER_TICK_NS MILLIS(250)
#define PULL_SUBJECT_PREFIX "$JS.API.CONSUMER.MSG.NEXT."
/* As charged to the account, with the subscription and a probe. */
#define DISPATCHER_BYTES ((size_t)2048)
#define DISPATCHER_PART_BYTES ((size_t)256)
enum { ACK_SUBJECT_BYTES = 700 }; /* `$JS.ACK.`, two names of up to 255 bytes, five numbers */

/* The pull of a client. Sub-pulls and probes are numbered, so one with a number above `arrival` was sent after it came. */
struct client_pull {
	struct list link_by_turn, link_by_activity;
	struct dispatcher *dispatcher; /* borrowed */
	struct list sub_pulls;         /* of struct sub_pull (borrowed), also lapsed ones */
	struct pull_request terms;
	struct io_timer expiry, heartbeat;
	uint64_t arrival, arrival_ns;
	uint64_t left, lent; /* messages that it still asks for, and the part that open sub-pulls may deliver */
	uint64_t bytes_left; /* with terms.max_bytes */
	const char *status;  /* static; not NULL: it gets no further sub-pull, and ends with this. Empty: silently */
	bool is_admitted;    /* it respects the limits of the group */
	bool is_refused;     /* by a partition: it ends with dispatcher.refusal */
	bool has_asked, has_messages, has_expired, is_revoked;
	const struct sink *from; /* compared only: the connection may be closed */
	enum msg_audience audience;
	struct slice reply, owner, actor; /* into text */
	uint8_t text[];
};

enum sub_pull_kind {
	SUB_PULL_TAKE,  /* thebes_now: delivers messages for one client_pull */
	SUB_PULL_POLL,  /* thebes_probe and thebes_now: reports at once whether the partition is ready */
	SUB_PULL_WATCH, /* thebes_probe: reports when it becomes ready */
};

struct sub_pull {
	struct list link, link_by_pull;
	uint64_t number; /* the last token of its inbox */
	enum sub_pull_kind kind;
	unsigned index;           /* of its partition, from 0 */
	struct client_pull *pull; /* borrowed; NULL: a probe, or the pull has ended */
	uint64_t batch, left;
	uint64_t until_ns; /* when it lapses, or is forgotten after that */
	bool has_lapsed;   /* its partition was silent, so it holds no credit any more */
};

/* What the last answer of a partition has shown. Each answer may lead to any state but the first. */
enum part_state {
	PART_UNKNOWN,
	PART_SERVING,
	PART_UNREACHABLE, /* silent, without a leader, or between two leaders */
	PART_MISSING,     /* it lacks the group */
	PART_REFUSING,    /* with the status in dispatcher.refusal */
};

struct dispatcher_part {
	enum part_state state;
	bool is_full, is_withholding; /* why it has last delivered less than it has; the first implies the second */
	bool exists, has_leader;      /* as of this run */
	uint64_t ready;               /* estimate of the messages for which no sub-pull has asked yet */
	uint64_t lent;                /* credit of the open sub-pulls */
	uint64_t poll, watch;         /* numbers of the open probes; 0: none */
	uint64_t settled;             /* number of the last request that found nothing more to deliver, or failed */
	uint64_t pending, counted;    /* its last pending count, and the number of the request that has brought it */
	uint64_t retry_ns;            /* after a failure */
};

struct dispatcher {
	struct api_account *home; /* borrowed */
	struct buf key;
	struct slice station, group; /* into key; the station has its internal name */
	/* Of REST: the partitions to read, all of which must have the group. 0: those of the station by name. */
	unsigned fixed_count;
	struct list link;
	struct list pulls;  /* of struct client_pull (owned), next first */
	struct list active; /* those of them that a run looks at. The others only wait for a message */
	size_t pull_count, admitted_count;
	uint64_t after_latest;         /* the first number after the arrival of the latest pull */
	struct dispatcher_part *parts; /* owned */
	unsigned part_count, part_cap, next_part;
	uint64_t pending;    /* the sum of the parts */
	uint64_t count_from; /* not 0: pulls wait for pending counts from the requests with this number on */
	struct pull_limits limits;
	uint64_t limits_number; /* of the probe that has reported them; 0: they are not known */
	struct buf refusal;
	struct io_task task;
	struct io_timer tick;
	uint64_t tick_ns, used_ns, sweep_ns;
	/* sub_pulls.c */
	struct list sub_pulls; /* of struct sub_pull (owned) */
	struct map by_number;
	uint64_t last_number;
	struct sink sink; /* receives the answers, and is the sender of the requests */
	struct sub inbox;
	struct slice actor; /* borrowed while a request is sent */
	struct buf ack_prefix;
};

static inline struct io *dispatcher_io(const struct dispatcher *d) { return d->home->api->io; }
static inline struct diag *dispatcher_diag(const struct dispatcher *d) { return d->home->api->diag; }
static inline bool part_has_failed(const struct dispatcher_part *part) { return part->state > PART_SERVING; }
static inline struct client_pull *client_pull_at(struct list *link)
{
	return CONTAINER_OF(link, struct client_pull, link_by_turn);
}

static inline struct client_pull *active_pull_at(struct list *link)
{
	return CONTAINER_OF(link, struct client_pull, link_by_activity);
}
/* Follows each change of a pull that may end it. */
static inline void client_pull_activate(struct client_pull *p)
{
	if (!list_is_linked(&p->link_by_activity)) list_push_back(&p->dispatcher->active, &p->link_by_activity);
}

/* ---- dispatchers.c ---- */

void dispatcher_free(struct dispatcher *d);
/* Returns the number of partitions to serve; 0: the station is not by name any more. */
unsigned dispatcher_partition_count(const struct dispatcher *d);
const struct station *dispatcher_partition(const struct dispatcher *d, unsigned index); /* NULL: it does not exist */

/* ---- dispatcher.c ---- */

void dispatcher_start(struct dispatcher *d);
static inline void dispatcher_wake(struct dispatcher *d) { io_defer(dispatcher_io(d), &d->task); }
void dispatcher_tick_within(struct dispatcher *d, uint64_t delay_ns);

/* ---- pending_counts.c ---- */

void part_set_pending(struct dispatcher *d, const struct sub_pull *s, uint64_t pending);
/* Sets count_from, and returns true if no pull may be served yet. */
bool pulls_await_counts(struct dispatcher *d, const struct client_pull *oldest, uint64_t credit);
bool part_needs_count(const struct dispatcher *d, const struct dispatcher_part *part);
/* Returns the ack subject of a delivery of `s` with the pending count of all partitions. It may be in `text`. */
struct slice delivery_count_all(
	const struct dispatcher *d, const struct sub_pull *s, struct slice ack_subject, char text[ACK_SUBJECT_BYTES]);

/* ---- client_pulls.c ---- */

/* Queues a pull, or answers it if too many wait. */
void client_pull_add(struct dispatcher *d, const struct pull_request *terms, const struct msg *m);
/* Lets the pull end when its open sub-pulls have. The first status counts. */
void client_pull_stop(struct client_pull *p, const char *status);
/* Sends the status, unless it is empty, and frees the pull. Messages that still arrive for it are returned. */
void client_pull_end(struct client_pull *p, const char *status);
void client_pull_refuse(struct client_pull *p, const char *status); /* the same, without its counts */
bool client_pull_has_subscriber(const struct client_pull *p);
void client_pulls_drop_dead(struct dispatcher *d);
/* Returns false if the pull cannot take the message. */
must_check bool client_pull_forward(struct client_pull *p, const struct msg *m, struct slice ack_subject);

/* ---- sub_pulls.c ---- */

void sub_pulls_open(struct dispatcher *d);
void sub_pulls_close(struct dispatcher *d);
void sub_pull_take(struct dispatcher *d, unsigned index, struct client_pull *p, uint64_t batch);
void sub_pull_probe(struct dispatcher *d, unsigned index, enum sub_pull_kind kind);
void sub_pulls_detach(struct client_pull *p);
/* Lets silent requests lapse. Returns true if messages may still arrive. */
bool sub_pulls_check(struct dispatcher *d);

#endif
