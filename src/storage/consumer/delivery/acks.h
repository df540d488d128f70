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

/* ack.c */
/* Returns the pending message to which an ack with this payload applies, or NULL. */
struct pending *consumer_find_acked(const struct consumer *c, uint64_t sseq, struct slice payload);
/* Handles an ack that is meant for this consumer. `p` is from consumer_find_acked, or NULL. */
void consumer_handle_ack(
	struct consumer *c, struct pending *p, const struct delivery *d, const struct consumer_ack *ack);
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
bool consumer_shares_ack_subject(struct consumer *c, const struct consumer_ack *ack);
/* Applies the ack, now or after a read, if its stored time is that of the message. */
void consumer_check_ack_owner(struct consumer *c, const struct consumer_ack *ack, const struct delivery *d);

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
/* Returns true if the delivery with this count and consumer sequence is superseded. */
bool pending_is_leased_to_other(const struct pending *p, uint64_t count, uint64_t cseq);
/* Returns true if that delivery still runs, or has only outlasted its ack wait. */
bool pending_is_held_by(const struct pending *p, uint64_t count, uint64_t cseq);
uint64_t pending_replicated_cseq(const struct pending *p);  /* for its row in a record */
uint64_t pending_renewed_lease_ns(const struct pending *p); /* its remaining time, with auto_renew */
void pending_release(struct pending *p, uint64_t delay_ns);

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
void pending_complete(struct pending *p, struct slice header); /* of the ack; call consumer_end_pending next */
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
