/* SPDX-License-Identifier: Apache-2.0 */
/* state — the replicated state of a consumer, and its encodings:
 *
 *   state.h           positions and pending messages
 *   pending_status.h  the state machine of a pending message
 *   records.h         in the stream's log
 *   capture.h         in the state store
 *   parts.h           in pieces, for backups and regions
 *
 * This folder uses only the configuration and the structs of the module. The other folders learn of its changes through
 * events.h. */
#ifndef THEBES_CONSUMER_STATE_STATE_H
#define THEBES_CONSUMER_STATE_STATE_H

#include "consumer_state.h"

/* ---- state.c ---- */

struct consumer *consumer_by_id(const struct consumers *consumers, uint32_t id);
uint32_t consumers_new_id(struct consumers *consumers);
bool consumers_need_group(const struct consumers *consumers); /* the stream is a queue (queue_groups.c) */
/* Returns true if an ack may remove its message from the stream. Its record must contain subject and size of the
 * message then. */
bool consumers_need_msg_meta(const struct consumers *consumers);
void consumer_mark_changed(struct consumer *c); /* for the next capture */

bool consumer_matches(const struct consumer *c, struct slice subject);
bool consumer_has_filters_of(const struct consumer *c, const struct consumer_config *config);
/* Below this sequence only the messages in `last_per_subject` are delivered. 0: all that match. */
uint64_t consumer_first_new_seq(const struct consumer *c);
/* Returns true if the consumer delivers this message, now or later. */
bool consumer_will_deliver(const struct consumer *c, uint64_t seq, struct slice subject);
const struct dead_letter *consumer_dead_letter(const struct consumer *c, uint64_t sseq); /* NULL */
bool consumer_is_resent(const struct consumer *c, uint64_t sseq);
seq_set_mask_fn live_mask_of; /* its argument is a struct stream */

void consumer_update_floor(struct consumer *c);
/* Returns the ack floor, including acks that no record contains yet. */
void consumer_ack_floor(const struct consumer *c, uint64_t *cseq, uint64_t *sseq);
/* Forgets taken messages that the stream lacks, after a restore or a loss. New ones may get their sequences. */
void consumer_fit_ahead(struct consumer *c);

/* Returns true if a live message of a matching subject is pending or finished, as of the applied records. */
static inline bool consumer_has_applied(const struct consumer *c, uint64_t seq)
{
	return seq <= c->applied.delivered_sseq || ahead_has(&c->applied.ahead, seq);
}

/* ---- pending.c ---- */

struct pending *pending_find(const struct consumer *c, uint64_t sseq); /* NULL */
/* There must not be a pending message with this sequence. */
struct pending *pending_add(struct consumer *c, uint64_t sseq, uint64_t cseq, uint32_t count, int64_t time_ns);
/* Returns the sequences of the pending messages. The first call visits all, and the set follows them until none is left. */
const struct seq_set *pending_index(struct consumer *c);
uint64_t consumer_pending_text_bytes(const struct consumer *c); /* of their subjects and reasons */
void pending_free(struct pending *p);
void pending_free_unlinked(struct pending *p, struct consumer_trash *trash /* of its consumers */);
void pending_set_subject(struct pending *p, struct slice subject); /* once */
void pending_set_reason(struct pending *p, struct slice reason, size_t bytes_max);
size_t pending_completion_bytes(const struct pending *p); /* of memory */
size_t pending_progress_bytes(const struct pending *p);   /* likewise */
/* Counts a change of the size that pending messages have in the state store. */
void consumer_resize_rows(struct consumer *c, uint64_t before_bytes, uint64_t after_bytes);
/* Charges the memory of pending messages to the account, and releases it. */
void consumer_charge(struct consumer *c, size_t bytes);
void consumer_release(struct consumer *c, size_t bytes);
bool consumer_has_room(const struct consumer *c, size_t bytes); /* in the memory of its account */
/* Marks pending messages up to this sequence as delivered by other filters than the current ones, or by unknown
 * ones. */
void pending_mark_off_filter(struct consumer *c, uint64_t sseq);
/* Counts it among those whose record adds a dead letter, unless it has one; and ends that. */
void pending_take_room(struct pending *p);
void pending_release_room(struct pending *p);

static inline struct slice pending_last_error(const struct pending *p) { return slice_of(p->reason, p->reason_n); }
static inline bool pending_is_parked(const struct pending *p) { return p->status == PENDING_PARKED; }
static inline bool pending_is_ending(const struct pending *p) { return p->status == PENDING_ENDING; }

/* Returns true if it is in the heap `deadlines`. */
static inline bool pending_has_deadline(const struct pending *p)
{
	return p->status == PENDING_RUNNING || p->status == PENDING_EXHAUSTED;
}

/* Returns true if no delivery follows, and only the dead letter is missing. */
static inline bool pending_awaits_room(const struct pending *p)
{
	return pending_is_parked(p) || p->phase == DELIVERY_REFUSED;
}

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

#endif
