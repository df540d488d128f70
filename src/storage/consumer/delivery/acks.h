/* SPDX-License-Identifier: Apache-2.0 */
/* acks — shared by the files that take acks, and put them into records. Private to delivery/. */
#ifndef THEBES_CONSUMER_ACKS_H
#define THEBES_CONSUMER_ACKS_H

#include "delivery/delivery.h"
#include "thebes/ack_path.h"
#include "thebes/stream/finished.h"

/* Data of a delivery, as its ack repeats it. */
struct delivery {
	uint64_t count, sseq, cseq;
	int64_t stored_ns; /* 0: it has none */
};

enum ack_kind : uint8_t {
	ACK_KIND_ACK,
	ACK_KIND_NEXT, /* an ack and a pull request */
	ACK_KIND_TERM,
	ACK_KIND_NAK,
	ACK_KIND_RETURN,   /* a release, or with a delay a snooze */
	ACK_KIND_PROGRESS, /* a heartbeat of the worker */
	ACK_KIND_RENEW,    /* one of its node */
	ACK_KIND_ABANDON,  /* from the node of a worker that has stopped in good order */
	ACK_KIND_UNKNOWN,  /* has no effect, but a double ack is confirmed */
};

/* A parsed ack. Its slices borrow from the struct consumer_ack, or from `object`. */
struct ack {
	struct delivery delivery;
	enum ack_kind kind;
	enum ack_path path;
	bool has_delay;
	uint64_t delay_ns;     /* of a nak or snooze; of a renewal: the least ack wait */
	struct slice rest;     /* of the payload, after its kind */
	struct slice reason;   /* of a nak or term */
	struct json_t *object; /* owned: the JSON in the payload; may be nullptr */
	struct slice tokens, header, reply;
	struct sink *from;
};

static inline bool ack_is_heartbeat(const struct ack *ack)
{
	return ack->kind == ACK_KIND_PROGRESS || ack->kind == ACK_KIND_RENEW;
}

/* ack_parse.c */
/* Reads the end of an ack's subject. Returns false unless it has five tokens, of which the first three are numbers. */
must_check bool ack_subject_parse(struct delivery *d, struct slice tokens);
void ack_parse(struct ack *ack, const struct consumer_ack *sent, const struct delivery *d);
void ack_deinit(struct ack *ack);

/* ack.c */
/* Returns the pending message to which the ack applies, or NULL. */
struct pending *consumer_find_acked(const struct consumer *c, const struct ack *ack);
/* Handles an ack that is meant for this consumer. `p` is from consumer_find_acked, or NULL. */
void consumer_handle_ack(struct consumer *c, struct pending *p, const struct ack *ack);
/* Acknowledges the pending messages up to this sequence. */
void consumer_ack_through(struct consumer *c, uint64_t sseq);

/* double_ack.c */
enum answered { ANSWERED_ACK, ANSWERED_REPORT, ANSWERED_LOST_LEASE };
/* Replies when everything that the consumer has changed so far is applied. `reply` may be empty. */
void double_ack_answer(
	struct consumer *c, uint64_t sseq, enum answered what, struct slice reply, enum msg_audience audience);
/* Returns true if an earlier leader may have delivered the message without a record. */
bool consumer_has_forgotten(const struct consumer *c, uint64_t sseq);

/* ack_owner.c */
/* Returns true if the ack may be meant for a consumer of the same name in another domain or account. */
bool consumer_shares_ack_subject(struct consumer *c, const struct ack *ack);
/* Applies the ack, now or after a read, if its stored time is that of the message. */
void consumer_check_ack_owner(struct consumer *c, const struct ack *ack);

/* stale_acks.c */
constexpr int64_t STORED_TIME_MIN_NS = 100000000000000000; /* 1973; less is 0, 1, or a time in a coarser unit */
/* Returns true if the stream has stored this sequence only after that time. */
bool ack_precedes_epoch(const struct consumer *c, uint64_t sseq, int64_t time_ns);
/* Returns true if the stored time in an ack is not that of the message. `p` may be NULL, or another one. */
bool consumer_ack_is_stale(const struct consumer *c, const struct pending *p, uint64_t sseq, int64_t time_ns);
void consumer_refuse_stale_ack(struct consumer *c, struct slice reply, enum msg_audience audience);
/* Returns true if a client has made the subject of the ack itself, so that its numbers name no delivery. */
bool pending_ack_is_made_up(const struct pending *p, int64_t time_ns);

/* leases.c */
/* Returns true if the delivery is superseded. */
bool pending_is_leased_to_other(const struct pending *p, const struct delivery *d);
/* Returns true if that delivery still runs, or has only outlasted its ack wait. */
bool pending_is_held_by(const struct pending *p, const struct delivery *d);
uint64_t pending_replicated_cseq(const struct pending *p);  /* for its row in a record */
uint64_t pending_renewed_lease_ns(const struct pending *p); /* its remaining time, with auto_renew */
/* The delivery, which its worker still holds, is no attempt unless the worker reports on it. */
void pending_abandon(struct pending *p);
void pending_reclaim(struct pending *p); /* a worker has it after all */

/* ack_lookup.c: subject and size of an acknowledged message, where its record needs them */
bool pending_lacks_msg_meta(const struct pending *p);
void pending_set_msg_meta(struct pending *p, const struct stream_msg *m);

/* completions.c */
bool consumer_records_outcomes(const struct consumer *c); /* its acks complete the jobs of the station */
static inline bool consumer_completes_jobs(const struct consumer *c)
{
	return stream_config(c->set->stream)->stages.keep_finished_ns && consumer_records_outcomes(c);
}
void pending_note_job(struct pending *p, const struct stream_msg *m);
void pending_complete(struct pending *p, struct slice header); /* of the ack; call pending_end next */
/* For the late ack of a message that consumer_has_failed: returns it as an open pending message, or NULL. */
struct pending *consumer_reopen_failed(struct consumer *c, uint64_t sseq, uint64_t cseq);
size_t pending_outcome_bytes(const struct pending *p);                  /* in an entry, at most */
void pending_append_outcome(struct buf *list, const struct pending *p); /* if it has one */

/* state_log.c */
bool consumer_log_is_waiting(const struct consumer *c); /* no record can be proposed now */

/* state_record.c: moves as many messages from `unlogged` into a STATE record as fit. Appends the jobs that its acks
 * complete to `outcomes`, for stream_propose_completions. */
void record_state(struct buf *b, struct buf *outcomes, struct consumer *c);

#endif
