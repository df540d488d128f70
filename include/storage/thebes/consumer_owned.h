/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_owned — a consumer that belongs to a pump. It is listed, counted and kept like any other, but clients can
 * neither pull, acknowledge, change, pause, reset nor delete it. Its annotation is text that the pump stores with it. A failure
 * always becomes a dead letter. Part of the consumer module. Changes are for the leader only, and have no completion: the
 * pump waits with stream_sync, and looks at the result. */
#ifndef THEBES_CONSUMER_OWNED_H
#define THEBES_CONSUMER_OWNED_H

#include "thebes/consumer.h"

enum { OWNED_PENDING_MAX = 4096 }; /* or the lower limit of the stream or its account */

/* consumer_req.annotation creates such a consumer. Empty: it is not owned. Borrowed until a record is applied. */
struct slice consumer_annotation(const struct consumer *c);
/* Returns true if it was copied from another region, and no pump here has stored an annotation since. Clients may delete it. */
bool consumer_awaits_pump(const struct consumer *c);
/* Returns false with *e set if consumers_create would refuse the request, once a consumer of that name is removed. */
must_check bool consumers_could_own(
	struct consumers *consumers, struct slice name, struct slice json, struct js_error *e);
must_check enum err consumer_propose_annotation(struct consumer *c, struct slice annotation);
void consumer_propose_removal(struct consumer *c);
uint64_t consumers_owned_count(const struct consumers *consumers);

/* Serves only the pulls of `from` from now on, which is compared and never used. Ends the waiting requests. */
void consumer_claim(struct consumer *c, const struct sink *from);
/* Acknowledges a pending message, or terminates it if there is a refusal. Other sequences are ignored. */
void consumer_end_owned(struct consumer *c, uint64_t seq, struct slice refusal);
/* Delivers the pending messages again at once for which `is_held` returns false. */
void consumer_redeliver_others(struct consumer *c, bool (*is_held)(void *arg, uint64_t seq), void *arg);
void consumer_log_now(struct consumer *c);         /* proposes all deliveries and acks */
bool consumer_is_logged(const struct consumer *c); /* all of them are applied */
/* Returns the highest sequence that was acknowledged or terminated; at first the one before the start. Unlike the ack
 * floor, it does not pass messages that the stream has removed. */
uint64_t consumer_ended_seq(const struct consumer *c);

/* ---- backups ---- */

/* Notes whether the pump may have written messages that it has not acknowledged. */
void consumer_set_in_batch(struct consumer *c, bool is_in_batch);
bool consumers_are_in_batch(const struct consumers *consumers); /* any of them */
void consumers_log_now(struct consumers *consumers);            /* consumer_log_now for all, also if not owned */
/* Sets the user with whose rights a push consumer ends; empty: none. Call it after `config` is set. */
void consumer_backup_set_owner(struct consumer_backup *b, struct slice owner);
/* The same for the creator (thebes/auth_creator.h). */
void consumer_backup_set_creator(struct consumer_backup *b, struct slice creator);
struct slice consumer_creator(const struct consumer *c); /* empty: none */

#endif
