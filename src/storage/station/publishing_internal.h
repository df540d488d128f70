/* SPDX-License-Identifier: Apache-2.0 */
/* publishing_internal — what atomic batches, fast batches and counters share with ordinary messages.
 *
 *   station_try_accept ─┬─ reply subject ends with .$FI ─> fast_batch_accept ─> station_admit_prepared ─> station_propose
 *                       ├─ Nats-Batch-Id ─> atomic_batch_accept ─ … commit ─> all messages in one entry
 *                       └─ station_admit_prepared ─> station_propose
 *
 * An open batch exists only in the memory of the leader, for one term. */
#ifndef THEBES_STATION_PUBLISHING_INTERNAL_H
#define THEBES_STATION_PUBLISHING_INTERNAL_H

#include "station_internal.h"

/* ---- publish.c ---- */

/* A message as the station changes it before the stages. */
struct prepared_msg {
	struct msg msg;
	struct buf subject, header, payload; /* of `msg`, where they differ from the publisher's */
};
/* Applies the subject transform, and removes the headers that belong to the server. Borrows from `m`. */
void prepared_msg_init(struct prepared_msg *p, struct station *s, const struct msg *m);
void prepared_msg_set_header(struct prepared_msg *p, struct buf *header); /* takes over `header` */
void prepared_msg_deinit(struct prepared_msg *p);
/* Makes `e` an empty error. Zeroing the whole struct would cost too much for every message. */
static inline void admission_error_init(struct js_error *e)
{
	e->id = JS_OK;
	e->cause = CAUSE_NONE;
	e->field = e->right = nullptr;
	e->text[0] = '\0';
}
/* Computes a counter's value, runs the stages, and makes space for the proposal. */
enum admit_verdict station_admit_prepared(
	struct station *s, struct prepared_msg *p, struct admission *a, struct js_error *e);

/* Who learns that a message is stored, and how. */
struct receipt {
	struct reply_to to;
	struct slice ack_members; /* further members of the PubAck, each after a comma */
	struct fast_batch *fast;  /* its fast_batch_on_stored is called instead of a PubAck; or NULL */
	uint64_t fast_seq;
	bool is_not_republished;
	bool is_early; /* the PubAck need not wait for the sync */
};
must_check enum err station_propose(struct station *s, const struct receipt *receipt, const struct stream_publish *m);
/* The same for a message in no batch. On a full disk, the marker of a deleted key or object uses the reserve. */
must_check enum err station_propose_single(
	struct station *s, const struct receipt *receipt, const struct stream_publish *m);
/* The same for a duplicate: completes when the message `seq` is durable. */
must_check enum err station_propose_duplicate(struct station *s, const struct receipt *receipt, uint64_t seq);
void station_send_ack(struct station *s, struct reply_to to, uint64_t seq, bool is_duplicate, struct slice members);
/* Answers with the error of a stage, after a confirmation if the error reports the state of the stream. */
void station_reject(struct station *s, struct reply_to to, const struct js_error *e);
/* Sets the error that a publisher gets for an error of the log. Returns false if there is none. */
bool station_error_of_log(const struct station *s, enum err result, struct js_error *e);

/* ---- batches.c ---- */

enum { BATCH_ID_BYTES_MAX = 64 };
enum batch_kind { BATCH_ATOMIC, BATCH_FAST };

/* The beginning of struct atomic_batch and struct fast_batch. */
struct open_batch {
	struct station *station; /* borrowed: it ends its batches when it closes */
	struct io_timer idle;
	enum batch_kind kind;
	bool is_listed; /* it is found by its id, and counts for the limits */
	uint64_t term;
	uint8_t id_n, id[BATCH_ID_BYTES_MAX];
};
static inline struct slice open_batch_id(const struct open_batch *b) { return slice_of(b->id, b->id_n); }
/* Returns the batch, and restarts its time-out; NULL if there is none in this term. */
struct open_batch *open_batch_find(struct station *s, enum batch_kind kind, struct slice id);
bool open_batch_has_room(const struct station *s, enum batch_kind kind);
size_t open_batch_count(const struct station *s, enum batch_kind kind);
void open_batch_list(struct open_batch *b, struct station *s, enum batch_kind kind, struct slice id);
void open_batch_unlist(struct open_batch *b);
/* Returns false if the message has a Nats-Required-Api-Level that is too high. Else removes that header. */
must_check bool batch_meets_api_level(struct prepared_msg *p);
void batch_ack_print(struct buf *b, struct slice id, uint64_t count); /* members of the PubAck */

/* ---- atomic_batch.c, atomic_commit.c ---- */

struct staged_msg {
	struct msg msg; /* prepared; its slices are in `text` */
	struct slice lineage;
	uint8_t text[];
};
struct atomic_batch {
	struct open_batch open;
	struct staged_msg **msgs; /* owned array of owned messages */
	size_t count, cap;
	uint64_t bytes;             /* of the messages, for the entry */
	size_t charged;             /* to the account */
	uint64_t schema_generation; /* with which the messages were checked */
	struct js_error *refusal;   /* owned: the answer to the commit; NULL: the messages are valid so far */
	bool awaits_commit;         /* it is complete, and its last message waits in the backlog */
};
/* Both are like station_try_accept. */
must_check bool atomic_batch_accept(struct station *s, const struct msg *m, struct reply_to to);
must_check bool fast_batch_accept(struct station *s, const struct msg *m, struct reply_to to);
/* Frees the batch. `reason` is for the advisory; NULL: none is sent. */
void atomic_batch_end(struct atomic_batch *b, const char *reason);
/* Admits all messages and proposes them as one entry. ERR_INVALID: *e is set. ERR_BUSY: the commit has to wait. Else OK
 * or an error of stream_entry_begin. `marks_last`: the last message lacks its Nats-Batch-Commit. */
must_check enum err atomic_commit(struct atomic_batch *b, struct reply_to to, bool marks_last, struct js_error *e);

/* ---- fast_batch.c ---- */

void fast_batch_end(struct open_batch *b); /* without an answer; it is freed after its messages in flight */
void fast_batch_on_stored(const struct publish *p, struct reply_to to);

/* ---- counters.c ---- */

/* Replaces the increment with a message that has the new value. `earlier`: the last message of the subject that is
 * admitted and not proposed yet, or NULL. `is_copy`: it comes from a source. ADMIT_PASS, ADMIT_REJECT or ADMIT_WAIT. */
enum admit_verdict counter_apply(
	struct station *s, struct prepared_msg *p, const struct msg *earlier, bool is_copy, struct js_error *e);
void counter_ack_print(struct buf *b, struct slice payload); /* the member of the PubAck */

#endif
