/* SPDX-License-Identifier: Apache-2.0 */
/* retention — which messages the stream has to keep: interest, work queues and dead letters. */
#ifndef THEBES_CONSUMER_RETENTION_H
#define THEBES_CONSUMER_RETENTION_H

#include "consumer_internal.h"

/* interest.c */
void interest_init(struct consumers *consumers, uint64_t seed);
void interest_deinit(struct consumers *consumers); /* call it when all consumers are freed */
void interest_begin(struct consumer *c);           /* call it when the filters are set */
void interest_end(struct consumer *c);
typedef bool interest_fn(struct consumer *c, void *arg);
/* Calls `each` for the consumers whose filters match. Stops and returns false when `each` returns false. The order
 * differs between replicas, so applied state must not depend on it. */
bool interest_each(const struct consumers *consumers, struct slice subject, interest_fn *each, void *arg);
/* The same for filter sets. */
typedef bool filter_set_fn(struct filter_set *f, void *arg);
bool interest_each_set(const struct consumers *consumers, struct slice subject, filter_set_fn *each, void *arg);
/* From now on the consumer is visited for each matching message that is stored or removed. */
void interest_watch(struct consumer *c, enum watched_event event);

/* needs.c */
/* Returns true if the consumer has not finished this message of a matching subject, as of the applied records. */
bool consumer_needs(const struct consumer *c, uint64_t seq);
/* For struct stream_consumer_ops. */
bool consumers_on_has_interest(void *arg, uint64_t seq, struct slice subject);
bool consumers_on_may_remove(void *arg, const struct stream_msg *m);
bool consumers_on_is_given_up(void *arg, uint64_t seq, struct slice subject);

/* coverage.c */
void coverage_configure(struct consumer *c); /* sets c->coverage and covered_from_sseq from the configuration */
void coverage_free(struct consumer *c);
void coverage_begin(struct consumer *c); /* gives a group of a queue its coverage, if it has none */
/* Call it while the entry `index` is applied, before the filters are replaced. */
void consumer_on_filter_change(struct consumer *c, uint64_t index);
/* Call it before the group takes jobs. A region's copy may have the coverage of its origin, and a lower position. */
void coverage_fit_position(struct consumer *c);
void coverage_lead(struct consumer *c);
void coverage_log(struct consumer *c);
void coverage_apply(struct consumer *c, uint64_t index, uint64_t end); /* a COVERED record */
uint64_t coverage_first_seq(const struct consumer *c);                 /* of which anything is known */
/* Returns the first job for which the group's filters have surely found a header `Thebes-…` in either spelling. */
uint64_t coverage_first_aliased_seq(const struct consumer *c);
/* Call it before the leader takes jobs with an ILIKE that folds Unicode. */
void coverage_begin_folding(struct consumer *c);
void coverage_apply_folded(struct consumer *c, uint64_t seq); /* the end of a COVERED record */
uint64_t coverage_first_folded_seq(const struct consumer *c); /* for which ILIKE has surely folded Unicode */
/* Returns true if the group has taken this job before covered_from_sseq, and with a filter that matches it. */
bool coverage_has_matched(struct consumer *c, const struct stream_msg *m, bool if_unknown, uint64_t *work);

/* failures.c */
/* Ends the pending message as a dead letter. An empty reason leaves the last error. Returns false, and changes nothing, if
 * the stream keeps no dead letters. */
must_check bool pending_fail(struct pending *p, enum dead_cause cause, struct slice reason);
void pending_meta_from_dead_letter(struct pending *p);
/* Returns true if the message is not being delivered, and is a dead letter or is about to become one. */
bool consumer_has_failed(const struct consumer *c, uint64_t sseq);
void consumer_ack_failed(struct consumer *c, uint64_t sseq); /* an ack for such a message has arrived */
void consumer_log_late_acks(struct consumer *c);
void consumer_apply_late_acks(struct consumer *c, struct slice acks);
/* Applies the end of a delivery: adds the dead letter, or with DEAD_NONE removes it. */
void consumer_apply_outcome(struct consumer *c, const struct dead_letter *outcome);
const struct dead_letter *consumer_next_resent(struct consumer *c); /* that is not pending yet; NULL */
/* Returns true if the consumer will read the message as a new one, as after a reset. That delivery is also the resend. */
bool consumer_will_reach(const struct consumer *c, const struct dead_letter *l);
struct pending *consumer_take_resent(struct consumer *c, const struct dead_letter *l); /* makes it pending and due */
/* Returns true after ending the message as a dead letter, because it is resent and the station refuses its delivery. */
must_check bool pending_fail_refused_resend(struct pending *p, const struct stream_msg *m);
/* Frees the restored pending messages that the stream lacks, unless they are resent dead letters. That is known only
 * when the last record of the consumer is applied. */
void consumer_fit_resent(struct consumer *c);
uint64_t consumer_resent_waiting(const struct consumer *c); /* number of those that are not pending yet */
void consumer_dead_letters_print(struct buf *b, const struct consumer *c);
/* For struct stream_consumer_ops. */
void consumers_on_expiring(void *arg, const struct dead_letter *l);
uint64_t consumers_expiring_count(void *arg, uint64_t seq, struct slice subject);
bool consumers_on_resend(void *arg, const struct dead_letter *l);
void consumers_on_resend_ended(void *arg, const struct dead_letter *l);

/* parked.c */
bool pending_lacks_room(const struct pending *p); /* among the dead letters, for its own */
void pending_park(struct pending *p);
void pending_park_exhausted(struct pending *p); /* at the end of its last attempt */
/* Returns true if the refused message has to wait for room. Otherwise call pending_fail. */
must_check bool pending_park_refused(struct pending *p, struct slice reason);
struct pending *consumer_next_parked(struct consumer *c);       /* for which there is room; NULL */
bool consumer_is_stopped_by_failures(const struct consumer *c); /* it delivers no new messages until there is room */
void consumers_check_room(struct consumers *consumers);         /* marks the consumers that have waited for it */

/* work_queue.c */
/* Returns true if the job stays in its work queue after this ack, because another consumer has not finished it. */
bool work_queue_keeps(const struct pending *p);
bool consumer_awaits_job(const struct consumer *c, uint64_t seq); /* of a matching subject */
bool work_queue_may_release(const struct consumers *consumers, uint64_t seq, struct slice subject);
/* Call these two while the record is applied, and the third when leadership begins or ends. */
void work_queue_on_deleted(const struct consumer *c);
void work_queue_on_created(const struct consumer *c);
void work_queue_lead(struct consumers *consumers);

/* sweep_range.c: a stream_narrow_fn */
uint64_t consumers_narrow_sweep(void *arg, uint64_t *first, uint64_t *end);

/* interest_sweep.c */
void consumers_interest_shrank(struct consumers *consumers);                /* by a deletion or new filters */
void consumers_sweep_finished(struct consumers *consumers);                 /* finished messages remain */
void consumers_apply_swept(struct consumers *consumers, struct slice body); /* applies a SWEPT record */
void consumers_sweep(struct consumers *consumers);                          /* starts a sweep if one is needed */
void consumers_stop_sweep(struct consumers *consumers);

#endif
