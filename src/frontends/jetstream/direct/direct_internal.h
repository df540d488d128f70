/* SPDX-License-Identifier: Apache-2.0 */
/* direct_internal — a direct get that is answered with several messages.
 *
 *   sync ─> sequences of the times ─┬─ batch:      count what matches ──────────┬─> send ─> 204 EOB
 *                                   └─ multi_last: the last one of each subject ─┘
 *
 * Each step does a bounded amount of work, in the share of the account. */
#ifndef THEBES_API_DIRECT_INTERNAL_H
#define THEBES_API_DIRECT_INTERNAL_H

#include "jetstream_internal.h"

enum { DIRECT_READ_MSGS = 256, DIRECT_READ_BYTES = 256 * 1024 };
enum { DIRECT_LAST_MAX = 1024 }; /* filters and results of multi_last */

struct direct_batch;
/* Continues the request. It may end the request, and free `d`. */
typedef void direct_step_fn(struct direct_batch *d, struct stream *s);

struct direct_batch {
	struct api_extension extension;
	struct api_request *request; /* borrowed: its owner */
	uint64_t group;              /* of the stream */
	struct step_share *share;    /* borrowed */
	struct fair_step step;
	struct io_timer rest;
	direct_step_fn *next; /* follows the step, the timer, or the read */
	/* the request */
	struct json_t *body;   /* owned */
	struct slice *filters; /* owned array; they point into `body` */
	size_t filter_count;
	uint64_t from, up_to, msgs_max, bytes_max;
	int64_t start_ns, up_to_ns;
	bool is_multi, has_start_time, has_up_to_time, has_header;
	/* the answer */
	uint64_t pending, sent, sent_bytes, last_sent;
	uint64_t stalled_ns; /* since when the receiver takes nothing; 0: it does */
	struct stream_counter counter;
	struct last_search *search; /* owned; multi_last */
	uint64_t *seqs;             /* owned: the results of multi_last, ascending; the last `pending` are not sent */
	size_t seq_count;
};

/* batch.c */
void direct_queue(struct direct_batch *d, direct_step_fn *next);
/* Reads matching messages into d->request->read. `next` gets OK or ERR_NOT_FOUND there, and releases the read. */
void direct_read(struct direct_batch *d, struct stream *s, uint64_t from, direct_step_fn *next);
void direct_resume(struct direct_batch *d, enum err result); /* calls d->next, or ends the request */
void direct_end(struct direct_batch *d, const char *status);
direct_step_fn direct_send_listed; /* sends d->seqs */

/* multi_last.c */
direct_step_fn last_search_begin;
void last_search_free(struct last_search *q); /* NULL is allowed */

#endif
