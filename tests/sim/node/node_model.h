/* SPDX-License-Identifier: Apache-2.0 */
/* node_model — the reference model of node_sim. It records every publish and its reply, the sequences of every stream,
 * and the deliveries and acks of every consumer. From these it derives the messages that the server must have (LIVE),
 * must not have (GONE), and may have because a client got no reply (MAYBE, until an audit).
 *
 *   history of clients ──> model_pub_… , model_purge, model_delivery ──┐
 *   replies of the server ──> model_seen, model_audit ─────────────────┴──> model.violation: one sentence, or nothing
 *
 * Its sequences are counted from 1, behind the `base` of their stream.
 *
 * A pure function of its input: no io, no server, no random numbers. */
#ifndef THEBES_TESTS_SIM_NODE_MODEL_H
#define THEBES_TESTS_SIM_NODE_MODEL_H

#include "thebes/base.h"

enum { MODEL_STREAMS_MAX = 6, MODEL_CONSUMERS_MAX = 2, MODEL_SUBJECTS = 5, MODEL_PAYLOAD_BYTES_MAX = 12000 };

/* ---- publishes ---- */

enum model_outcome {
	MODEL_OPEN,      /* in flight */
	MODEL_UNKNOWN,   /* the connection broke, or no reply arrived: stored or not */
	MODEL_STORED,    /* at `seq` */
	MODEL_DUPLICATE, /* a duplicate of `seq`, so it is not stored itself */
	MODEL_REFUSED,   /* rejected with an error, so it is not stored */
	MODEL_ABSENT,    /* the outcome was unknown; an audit did not find it */
};
struct model_pub {
	uint64_t number; /* from 1; part of the payload */
	unsigned stream, subject, generation;
	uint32_t payload_bytes, header_bytes;
	uint64_t id;               /* message id; 0: none */
	struct model_pub *same_id; /* the previous publish with that id, borrowed */
	/* The one other publish with the same payload, borrowed. It has another subject, which tells them apart. */
	struct model_pub *twin;
	bool expects_seq, expects_subject_seq, expects_id;
	bool expires;        /* a second after it was stored */
	bool is_misdirected; /* it expects another stream */
	bool is_erased;      /* its secure delete has succeeded: its bytes disappear soon (S15) */
	bool is_unanswered;  /* the client gave up at ended_ns, and the server may have stored it later */
	uint64_t expected;   /* a sequence, or an id */
	uint64_t sent_ns, ended_ns;
	int64_t time_ns; /* as the server reported it; 0: not yet */
	enum model_outcome outcome;
	uint64_t seq;
};

/* ---- streams ---- */

enum model_kind {
	MODEL_PLAIN,
	MODEL_MAX_MSGS,
	MODEL_MAX_BYTES,
	MODEL_DISCARD_NEW,
	MODEL_PER_SUBJECT,
	MODEL_SUBJECT_NEW, /* discard new, per subject */
	MODEL_TTL,         /* half of the messages expire after a second */
	MODEL_WORKQUEUE,
	MODEL_INTEREST,
	MODEL_KINDS
};
enum model_presence { MODEL_LIVE, MODEL_MAYBE, MODEL_GONE };
struct model_slot {
	struct model_pub *pub; /* borrowed; NULL: the publish is unknown */
	enum model_presence presence;
	uint64_t gone_ns; /* time of the reply that confirmed its removal */
};

struct model_delivery { /* one message for one consumer */
	bool is_before; /* the consumer starts after it, or skips it for a newer message of its subject */
	uint32_t deliveries, count_max;
	uint64_t first_heard_ns; /* 0: no client has received it */
	bool ack_sent;
	bool ack_tried;        /* the same, but counts again if the message is still in a work queue */
	uint64_t confirmed_ns; /* its double ack succeeded; 0: not */
	uint64_t asked_ns;     /* when the pull was sent that delivered it last; 0: a redelivery was requested */
	/* Deliveries that the server sent before it read a negative ack may arrive after that ack was sent
	 * (node_ops.c). */
	uint64_t nak_mark; /* of the peer that sent it; 0: the server has read all of them */
	unsigned nak_peer;
	bool naks_unsure;     /* two were in flight at the same time */
	uint64_t nak_read_ns; /* the server had read the last one by then */
};
enum model_acks { MODEL_ACK_EXPLICIT, MODEL_ACK_ALL, MODEL_ACK_NONE };
enum model_start {
	MODEL_START_ALL,
	MODEL_START_NEW,
	MODEL_START_SEQ,
	MODEL_START_TIME,
	MODEL_START_LAST,
	MODEL_START_LAST_PER_SUBJECT,
	MODEL_STARTS
};
struct model_consumer {
	char name[16];
	enum model_acks acks;
	enum model_start start;
	uint64_t start_seq; /* for SEQ: the sequence; for TIME: the message whose time it is */
	bool headers_only, is_push;
	bool is_ordered; /* by subject */
	bool has_where;  /* an expression selects the subject `filter`, so the consumer reads and skips the others */
	/* The highest sequence that a client has received, and its time; 0: none, or a crash may have removed it from
	 * the server. */
	uint64_t heard_sseq, heard_ns;
	/* The last confirmed pause; 0: none. It is unknown while other requests to pause are in flight or got no reply. */
	uint64_t paused_from_ns, paused_until_ns;
	unsigned pauses_unknown;
	uint64_t shortest_pause_end_ns; /* of the requests that overlap */
	int filter;                     /* a subject, or -1: all */
	int64_t ack_wait_ns, max_deliver;
	uint64_t max_ack_pending;
	int64_t backoff_ns[3];     /* 0: none */
	struct model_delivery *at; /* owned, by sequence */
	uint64_t cap;
};

struct model_stream {
	char name[16];
	enum model_kind kind;
	uint64_t base;            /* the sequence before its first one */
	uint64_t limit;           /* messages, messages per subject, or bytes */
	uint64_t window_ns;       /* of duplicates */
	bool dedups_content;      /* within the same window */
	unsigned generation;      /* incremented when the stream is deleted */
	struct model_slot *slots; /* owned, by sequence from 1 */
	uint64_t cap, last;       /* highest sequence that is known to be assigned */
	uint64_t replayed;        /* limits were applied up to here */
	uint64_t given_up;        /* after accepted loss: sequences up to here are not assigned again */
	uint64_t unknown_count;   /* publishes with outcome UNKNOWN */
	bool is_damaged;          /* it may show an earlier state */
	struct model_consumer consumer[MODEL_CONSUMERS_MAX];
	unsigned consumer_count;
};

/* Convert between the model's sequences and the server's. 0 means none on both sides. */
static inline uint64_t model_seq_in(const struct model_stream *s, uint64_t seq) { return seq - u64_min(seq, s->base); }
static inline unsigned long long model_seq_out(const struct model_stream *s, uint64_t seq)
{
	return seq ? s->base + seq : 0;
}

struct model {
	struct model_stream stream[MODEL_STREAMS_MAX];
	unsigned stream_count;
	struct model_pub **pubs; /* owned array of owned, by number - 1 */
	size_t pub_count, pub_cap;
	struct model_pub **by_id; /* owned: the newest of each id */
	size_t id_cap;
	char violation[600];
};
void model_deinit(struct model *b);
/* Records a violation. Only the first one is kept. */
void model_violated(struct model *b, const char *fmt, ...) printf_like(2, 3);

struct model_pub *model_pub_new(struct model *b, unsigned stream, unsigned subject, uint64_t now_ns);
/* Assigns a message id to the publish. */
void model_pub_id(struct model *b, struct model_pub *p, uint64_t id);
/* Gives the publish the payload of an earlier one that has no twin yet. */
void model_pub_repeat(struct model_pub *p, struct model_pub *earlier);
/* Returns true if the disk may have the payload also as part of another message. */
bool model_pub_is_ambiguous(const struct model_pub *p);
/* The payload is a function of payload_bytes and the number: of the earlier one of twins. */
void model_payload(const struct model_pub *p, struct buf *out);
void model_subject(const struct model_stream *s, unsigned stream, unsigned subject, struct buf *out);
void model_pub_acked(struct model *b, struct model_pub *p, uint64_t seq, bool duplicate, uint64_t now_ns);
void model_pub_refused(struct model *b, struct model_pub *p, uint64_t now_ns);
void model_pub_unknown(struct model *b, struct model_pub *p, uint64_t now_ns);

/* Checks a message that the server returned: it must be one that was published and not rejected, at its own sequence.
 * Returns NULL after a violation. */
struct model_pub *model_seen(
	struct model *b, unsigned stream, uint64_t seq, struct slice subject, struct slice payload, int64_t time_ns);
struct model_slot *model_slot(struct model_stream *s, uint64_t seq);
struct model_delivery *model_delivery(struct model_consumer *k, uint64_t seq);
/* Returns the time that the server waits after the delivery with this count before the next one. */
uint64_t model_wait_ns(const struct model_consumer *k, uint64_t count);
void model_ack_sent(struct model_consumer *k, uint64_t seq);
/* Records a delivery. The server must remember it even if it is never acknowledged, unless model_may_forget. */
void model_heard(struct model_consumer *k, uint64_t seq, uint64_t now_ns);
/* Checks a delivery of an ordered consumer: no client had a later message of its subject when the pull was sent. */
void model_check_key_order(struct model *b, const struct model_pub *p, unsigned consumer, uint64_t asked_ns);
void model_may_forget(struct model_stream *s, uint64_t since_ns); /* sequences received since then */
bool model_consumer_matches(const struct model_consumer *k, const struct model_pub *p);
/* Resets a consumer that was created again with its `start`. No request for the stream may be in flight or unknown. */
void model_consumer_anew(struct model *b, unsigned stream, unsigned consumer);
/* Returns the required presence of a message. Limits count only after model_replay. */
enum model_presence model_presence(const struct model_stream *s, uint64_t seq);

/* Calls `each` for the acknowledged messages that nothing can have removed from a stream whose last sequence is
 * `last_seq`, whatever the outcome of other requests is. Both sequences are the server's. */
void model_each_kept(
	const struct model *b, unsigned stream, uint64_t last_seq, void (*each)(void *arg, uint64_t seq), void *arg);

/* Applies the limits up to the last known sequence. The outcome of every publish must be known. */
void model_replay(struct model *b, unsigned stream);
enum model_doubt { MODEL_FOR_SURE, MODEL_PERHAPS };
/* Marks the messages that a purge removes (subject -1: all; seq: below; keep), and returns their number. PERHAPS marks
 * them MAYBE. */
uint64_t model_purge(
	struct model_stream *s, int subject, uint64_t seq, uint64_t keep, enum model_doubt doubt, uint64_t now_ns);
bool model_delete(struct model_stream *s, uint64_t seq, enum model_doubt doubt, uint64_t now_ns);
/* The stream was deleted. A stream with the same name is a new one. */
void model_stream_reset(struct model_stream *s);

/* ---- audits: no request for the stream may be in flight ---- */

struct model_info {
	uint64_t messages, bytes, first_seq, last_seq, deleted;
};
/* found: by sequence 1..info->last_seq: 'l' live (model_seen was called), 'a' absent, '?' not requested. Resolves MAYBE
 * and unknown outcomes. */
void model_audit(struct model *b, unsigned stream, const struct model_info *info, const char *found, uint64_t now_ns);
/* An operator has accepted the loss, and the current content is correct from now on. shown: the messages that were
 * readable in doubt, by sequence 1..shown_last, as `found`; '?': reported as damaged or lost. lost: by sequence
 * 1..lost_last: true if its bytes are destroyed; all others must exist. NULL: unknown; then only the messages that were
 * readable in doubt must exist. */
struct model_loss {
	const char *shown;
	uint64_t shown_last;
	const bool *lost;
	uint64_t lost_last;
};
void model_recovered(struct model *b, unsigned stream, const struct model_info *info, const char *found,
	const struct model_loss *loss);
/* Checks a consumer's numbers while no request is in flight. */
struct model_consumer_info {
	uint64_t delivered_sseq, floor_sseq, ack_pending, pending;
	uint64_t position; /* below delivered_sseq if the consumer has read past busy keys */
};
void model_consumer_audit(struct model *b, unsigned stream, unsigned consumer, const struct model_consumer_info *info);
/* Every message was requested until none was left: checks that each was delivered and acknowledged. */
void model_drained(struct model *b, unsigned stream, unsigned consumer);

#endif
