/* SPDX-License-Identifier: Apache-2.0 */
/* state — the replicated state of a consumer: its records, pending messages, captures, backups and copies, and the
 * states of jobs that follow from it. */
#ifndef THEBES_CONSUMER_STATE_STATE_H
#define THEBES_CONSUMER_STATE_STATE_H

#include "consumer_internal.h"

/* gap.c */
void consumers_gap(void *arg, bool is_first);
void consumers_gap_inspect(
	void *arg, struct slice body, void (*removed)(void *removed_arg, uint64_t seq), void *removed_arg);
/* Returns true if a lost record may contain the delivery of the message, so that it is delivered again. */
bool gap_keeps(const struct consumer *c, uint64_t seq);
void consumers_gap_range(void *arg, uint64_t *first, uint64_t *last);
void consumers_gap_end(void *arg);
/* Call it before a record is applied, while an operator accepts the loss of records before it. */
void consumers_gap_record(struct consumers *consumers, struct slice body);
void gaps_init(struct consumers *consumers);
void gaps_deinit(struct consumers *consumers);
/* Returns the ack floor, including acks that no record contains yet. */
void consumer_ack_floor(const struct consumer *c, uint64_t *cseq, uint64_t *sseq);

/* state.c */
/* Applies a record of the stream's group: the operation `apply` of struct stream_consumer_ops. */
void consumers_apply(void *arg, uint64_t index, int64_t time_ns, struct slice body);
/* Forgets taken messages that the stream lacks, after a restore or a loss. New ones may get their sequences. */
void consumer_fit_ahead(struct consumer *c);
bool consumer_has_filters_of(const struct consumer *c, const struct consumer_config *config);
/* Append the body of a record for stream_propose_consumer (formats: state.c). */
void record_create(struct buf *b, uint32_t id, int64_t created_ns, uint64_t start_sseq, const struct consumer_config *c,
	const struct seq_set *last_per_subject, uint64_t bound);
void record_update(struct buf *b, uint32_t id, const struct consumer_config *c);
void record_delete(struct buf *b, uint32_t id);
void record_pause(struct buf *b, uint32_t id, int64_t until_ns);
void record_swept(struct buf *b, uint64_t interest_version);
void record_late_acks(struct buf *b, uint32_t id, struct slice acks);
void record_covered(struct buf *b, uint32_t id, uint64_t index, uint64_t sseq);
/* Append the chunk's value next (capture.c). */
enum restore_step { RESTORE_MORE, RESTORE_LAST, RESTORE_LAST_WITH_RESENT /* consumer_fit_resent */ };
void record_restore(struct buf *b, uint32_t id, uint32_t chunk, enum restore_step step);
void record_parts(struct buf *b, uint32_t id);    /* append the rest next (parts.c) */
void record_new_head(struct buf *b, uint32_t id); /* the same (capture.c) */
/* A summary of a record, for code that does not apply it. */
struct record_summary {
	enum { SUMMARY_OTHER, SUMMARY_CREATED, SUMMARY_DELETED, SUMMARY_STATE, SUMMARY_COPIED } kind;
	uint32_t id;
	uint64_t cseq, sseq;   /* created, state: highest delivered sequences */
	bool is_unlogged;      /* created with ack policy none: records name no messages */
	uint64_t highest_sseq; /* state: of the messages that are taken ahead of sseq; 0: none */
	uint32_t deliveries, acks;
	struct slice rest;
};
void record_summary(struct record_summary *l, struct slice body);
struct record_message {
	uint64_t sseq;
	bool is_acked;        /* false: delivered, or max_deliver reached */
	struct slice subject; /* of an ack that may remove the message from the stream */
};
/* Reads the next message that a STATE record names. Returns false after the last one. */
must_check bool record_summary_next(struct record_summary *l, struct record_message *out);
/* Moves entries from `unlogged` into a record, up to its maximum size. */
/* Appends the jobs that its acks complete to `outcomes`, for stream_propose_completions. */
void record_state(struct buf *b, struct buf *outcomes, struct consumer *c);

/* pending.c */
map_key_fn pending_key;
struct pending *pending_find(const struct consumer *c, uint64_t sseq); /* NULL */
/* There must not be a pending message with this sequence. */
struct pending *pending_add(struct consumer *c, uint64_t sseq, uint64_t cseq, uint32_t count, int64_t time_ns);
/* Returns the sequences of the pending messages. The first call visits all, and the set follows them until none is left. */
const struct seq_set *pending_index(struct consumer *c);
uint64_t consumer_pending_text_bytes(const struct consumer *c); /* of their subjects and reasons */
void pending_free(struct pending *p);
void pending_free_unlinked(struct pending *p);
void pending_set_subject(struct pending *p, struct slice subject); /* once */
/* Counts a change of the size that pending messages have in the state store. */
void consumer_resize_rows(struct consumer *c, uint64_t before_bytes, uint64_t after_bytes);
/* Charges the memory of pending messages to the account, and releases it. */
void consumer_charge(struct consumer *c, size_t bytes);
void consumer_release(struct consumer *c, size_t bytes);
/* Marks pending messages up to this sequence as delivered by other filters than the current ones, or by unknown
 * ones. */
void pending_mark_off_filter(struct consumer *c, uint64_t sseq);
void consumer_update_floor(struct consumer *c);
/* Returns true if an ack may remove its message from the stream. Its record must contain subject and size of the
 * message then. */
bool consumers_need_msg_meta(const struct consumers *consumers);
/* A row of a pending message, in a record or in the state store, ends with the delay of its redelivery: u32 milliseconds
 * after a time, or 0 for the ordinary ack wait. These end after 49 days. A row of the same size
 * follows for a longer delay, a phase or a reason: u64 0 (no sequence) | u64 milliseconds | u16 reason n | u8 phase | u8 0 |
 * u32 excused count | zeros.
 * The reason fills further rows. */
struct pending_note {
	int64_t due_ns;
	enum pending_phase phase;
	struct slice reason; /* borrowed */
	uint32_t excused_count;
};
struct pending_note pending_note_of(const struct pending *p);
void pending_set_note(struct pending *p, const struct pending_note *note); /* does not schedule it */
void consumer_backup_set_note(struct consumer_backup *b, struct consumer_backup_msg *m, struct pending_note note);
/* Ends the row with the delay after since_ns. Returns the number of rows, with the first one. */
uint32_t pending_note_append(struct buf *b, struct pending_note note, int64_t since_ns, size_t row_bytes);
/* Advances *rows, at most `count` of them, past those of one message. Returns their number. */
uint32_t pending_note_take(
	struct slice *rows, size_t count, size_t row_bytes, int64_t since_ns, struct pending_note *out);
seq_set_mask_fn live_mask_of; /* its argument is a struct stream */

/* trash.c: has the effect of pending_free for all pending messages, in a constant time. */
void consumer_discard_pending(struct consumer *c);

/* capture.c: operations of struct stream_consumer_ops for the state store */
void consumers_capture(struct consumers *consumers, struct state_batch *batch, bool all);
must_check bool consumers_capture_more(void *arg, struct state_batch *batch, uint64_t *work); /* capture_blocks.c */
void consumers_checkpointed(struct consumers *consumers);
void consumers_restore(struct consumers *consumers, struct slice key, struct slice value);
/* Restores one chunk of a consumer. Returns the consumer, or NULL if the value is invalid or the name is taken. With
 * `is_record` a local group gives way. */
struct consumer *consumers_restore_chunk(
	struct consumers *consumers, uint32_t id, uint32_t chunk, struct slice value, bool is_record);

/* leadership.c: begins or ends leadership. At its end, state that no record contains is discarded, and requests are dropped
 * without an answer. */
void consumer_lead(struct consumer *c, bool leading);
void consumer_adopt_position(struct consumer *c); /* after records of a region or a restore have moved it */
/* On the leader: returns false in a region's copy. After its promotion, begins as a new leader does. */
bool consumer_is_serving(struct consumer *c);

/* job_state.c */
void pending_recount(struct pending *p); /* call it after each change of its count, phase, queue or end */
struct job_status pending_job(const struct pending *p);
int64_t pending_progress_ns(const struct pending *p); /* of the last report in this delivery; 0: none, or not running */
void consumer_count_jobs(const struct consumer *c, struct consumer_status *s); /* needs `unread` and `dead_letters` */

/* job_problems.c */
void pending_await_answer(struct pending *p, int64_t since_ns); /* it was delivered */
void pending_on_progress(struct pending *p);
void pending_on_nak(struct pending *p, bool has_delay);
void consumer_await_answers(struct consumer *c); /* call it when leadership begins */

/* status.c */
void consumer_forget_oldest(struct consumer *c); /* its read borrows the filters */

#endif
