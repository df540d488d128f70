/* SPDX-License-Identifier: Apache-2.0 */
/* records — the records of consumers in the stream's group. records.c has their formats. */
#ifndef THEBES_CONSUMER_RECORDS_H
#define THEBES_CONSUMER_RECORDS_H

#include "state/state.h"

enum consumer_record_kind { /* the values are stored */
	CONSUMER_RECORD_CREATE = 1,
	CONSUMER_RECORD_UPDATE,
	CONSUMER_RECORD_DELETE,
	CONSUMER_RECORD_STATE,
	CONSUMER_RECORD_SWEPT,
	CONSUMER_RECORD_RESTORE,
	CONSUMER_RECORD_PAUSE,
	CONSUMER_RECORD_LATE_ACKS,
	CONSUMER_RECORD_STATE_AHEAD,
	CONSUMER_RECORD_PARTS,
	CONSUMER_RECORD_NEW_HEAD,
	CONSUMER_RECORD_COVERED,
	CONSUMER_RECORD_MISSED_ACKNOWLEDGED
};

/* ---- writing ---- */

/* Append the body of a record for stream_propose_consumer. */
void record_create(struct buf *b, uint32_t id, int64_t created_ns, uint64_t start_sseq, const struct consumer_config *c,
	const struct seq_set *last_per_subject, uint64_t bound);
void record_update(struct buf *b, uint32_t id, const struct consumer_config *c);
void record_delete(struct buf *b, uint32_t id);
void record_pause(struct buf *b, uint32_t id, int64_t until_ns);
void record_swept(struct buf *b, uint64_t interest_version);
void record_late_acks(struct buf *b, uint32_t id, struct slice acks);
void record_covered(struct buf *b, uint32_t id, uint64_t index, uint64_t sseq, uint64_t folded_sseq);
void record_missed_acknowledged(struct buf *b, uint32_t id, uint64_t count);
/* Append the chunk's value next (proposals.c). */
enum restore_step { RESTORE_MORE, RESTORE_LAST, RESTORE_LAST_WITH_RESENT /* consumer_fit_resent */ };
void record_restore(struct buf *b, uint32_t id, uint32_t chunk, enum restore_step step);
void record_parts(struct buf *b, uint32_t id);    /* append the rest next (parts.c) */
void record_new_head(struct buf *b, uint32_t id); /* the same (proposals.c) */

/* Writes a STATE record. Call its functions in the order of their declarations. */
struct state_writer {
	struct buf *b;
	size_t counts_at;
	uint32_t deliveries, acks;
};
struct state_writer state_writer_begin(struct buf *b, uint32_t id, const struct ahead *ahead /* may be NULL */);
void state_writer_add_ahead(struct state_writer *w, uint64_t sseq); /* only with `ahead` */
void state_writer_add_position(struct state_writer *w, uint64_t cseq, uint64_t sseq);
void state_writer_add_delivery(struct state_writer *w, const struct pending *p, uint64_t cseq, int64_t now_ns);
/* With `is_kept`, the ack does not remove the message from the stream. */
void state_writer_add_ack(struct state_writer *w, const struct pending *p, bool is_kept);
void state_writer_end(struct state_writer *w, uint64_t unevaluated_count /* 0: unchanged */);
size_t pending_record_bytes(const struct pending *p); /* of its delivery or ack; an estimate */

/* ---- reading. Each function returns false if the bytes are invalid, and the results borrow from them ---- */

struct consumer_record {
	enum consumer_record_kind kind;
	uint32_t id;
	struct slice rest;
};
must_check bool consumer_record_parse(struct consumer_record *r, struct slice body);

struct create_record {
	int64_t created_ns;
	uint64_t start_sseq, bound;
	struct slice last_per_subject; /* an encoded seq_set, or empty */
	struct consumer_config config; /* owned */
};
must_check bool create_record_parse(struct create_record *r, struct slice rest);

struct ahead_record {
	struct slice head; /* for ahead_decode */
	struct slice seqs; /* u64 each */
};
/* Advances *rest past the beginning of a STATE_AHEAD record. The content of a STATE record follows. */
must_check bool ahead_record_take(struct ahead_record *r, struct slice *rest);

struct state_record {
	uint64_t cseq, sseq;       /* highest delivered sequences */
	uint32_t deliveries, acks; /* rows that are left */
	struct slice rest;
};
struct delivery_row {
	uint64_t sseq, cseq;
	uint32_t count;
	struct pending_note note;
};
struct ack_row {
	enum pending_ending ending;
	struct dead_letter end; /* without a cause unless the message has failed */
	struct slice removable; /* the subject, if the ack may remove the message; else empty */
};
must_check bool state_record_parse(struct state_record *r, struct slice rest);
/* These also return false after the last row. Read the deliveries first. */
must_check bool state_record_next_delivery(struct state_record *r, int64_t time_ns, struct delivery_row *out);
must_check bool state_record_next_ack(struct state_record *r, struct ack_row *out);

/* ---- summaries, for code that does not apply the record ---- */

struct record_summary {
	enum { SUMMARY_OTHER, SUMMARY_CREATED, SUMMARY_DELETED, SUMMARY_STATE, SUMMARY_COPIED } kind;
	uint32_t id;
	struct state_record state; /* created: only its sseq */
	bool is_unlogged;          /* created with ack policy none: records name no messages */
	uint64_t highest_sseq;     /* state: of the messages that are taken ahead of sseq; 0: none */
};
void record_summary(struct record_summary *l, struct slice body);
struct record_message {
	uint64_t sseq;
	bool is_acked;        /* false: delivered, or max_deliver reached */
	struct slice subject; /* of an ack that may remove the message from the stream */
};
/* Reads the next message that a STATE record names. Returns false after the last one. */
must_check bool record_summary_next(struct record_summary *l, struct record_message *out);

#endif
