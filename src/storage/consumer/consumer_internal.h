/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_internal — the files at the module's root, which coordinate its folders: the life cycle and the configuration
 * of consumers, their leadership, and the applying of records. Each of the folders state, delivery, scheduling, retention
 * and status declares its interface in a header of its name. */
#ifndef THEBES_CONSUMER_INTERNAL_H
#define THEBES_CONSUMER_INTERNAL_H

#include "scheduling/lanes.h"
#include "thebes/consumer_pull.h"
#include "thebes/wire.h"

/* sourcing.c */
/* Refuses the request of a new mirror or source that would drain a protected work queue. */
must_check bool sourcing_config_check(
	const struct consumer_config *c, const struct consumers *consumers, struct js_error *e);
/* Completes the request of a server for a mirror or source, whose names are checked. */
void sourcing_config_adapt(struct consumer_config *c, const struct consumers *consumers);
/* Sets the defaults of ACK_FLOW_CONTROL, and checks it. */
must_check bool flow_acks_config_check(struct consumer_config *c, struct js_error *e);

/* local.c */
#define CONSUMER_FROZEN_STATUS "409 Consumer is read-only in this region"
/* Decides whether the requested consumer is local, and whether a frozen stream takes it. `old` may be NULL. */
must_check bool local_config_adapt(struct consumer_config *config, const struct consumers *consumers,
	const struct consumer *old, bool is_of_pump, struct js_error *e);
must_check bool local_config_check(const struct consumer_config *config, struct js_error *e);
bool local_name_is_free(const struct consumers *consumers, struct slice name); /* no other dead letter has it */
/* For struct stream_consumer_ops: renames a local group, and local dead letters, that have the name. */
void locals_vacate(void *arg, struct slice name);

/* misses.c */
/* Call these two before the stream removes the messages, and before the pending ones are freed. */
void locals_on_removed(struct consumers *consumers, uint64_t seq, struct slice subject);
void local_on_purged(struct consumer *c, uint64_t first_seq);
/* For struct stream_consumer_ops. */
void locals_on_skipped(void *arg, uint64_t first_seq, uint64_t last_seq);
void consumers_on_missing(void *arg, uint64_t first, uint64_t last, struct slice subject);
/* A reset deletes and creates a group in one entry. These two carry its missed messages over. */
void misses_on_deleted(const struct consumer *c, uint64_t index);
void misses_on_created(struct consumer *c /* may be NULL */, uint64_t index);
void misses_apply_acknowledged(struct consumer *c, uint64_t count);

/* change.c: proposes a record for the consumer, unless it is NULL, clients may not change it, or r->error is set.
 * Completes r in any case. */
void consumers_propose_change(
	struct consumers *consumers, struct consumer *c, struct slice record, struct consumer_req *r);

/* owned.c */
bool owned_refuses(const struct consumer *c, struct js_error *e); /* for a pump's, or a frozen one; NULL allowed */
void owned_config_adapt(struct consumer_config *c, const struct consumers *consumers, struct slice annotation);

/* Returns true if only a region changes the consumer: it delivers nothing, and takes no acks. That begins when the
 * catalogue freezes the stream: an ack behind that record would not remove its job. */
static inline bool consumer_is_frozen(const struct consumer *c)
{
	const struct stream *s = c->set->stream;
	return (stream_config(s)->frozen_settings || stream_catalogue_config(s)->frozen_settings) &&
	       consumer_config_is_copied(&c->config);
}

/* consumers.c */
/* Publishes an advisory about a consumer. event: CREATED or DELETED. */
void consumers_advise_action(struct consumers *consumers, const char *event, const char *action, struct slice name);
void consumer_mark_dirty(struct consumer *c); /* consumers_turn_end visits it */
void consumer_wake(struct consumer *c);       /* requests consumers_turn_end */
void consumer_expire(struct consumer *c);     /* deletes a consumer that was inactive for too long */
/* Proposes the record that deletes the consumer. Returns false if it was refused. */
bool consumer_propose_delete(struct consumer *c);

/* create.c: returns true while the records that replace this consumer (NULL: any) are in flight. */
bool consumers_are_resetting(const struct consumers *consumers, const struct consumer *c);
bool consumer_is_requested(const struct consumer *c); /* a request to create or update it is in progress */
bool consumers_are_changing_subjects(const struct consumers *consumers); /* such an update is not applied yet */
/* Returns true if the deletion waits for a request of a mirror or source for that consumer. One that is removed sends its
 * deletion only once, and a consumer that remained would keep every message. */
bool consumers_defer_delete(struct consumers *consumers, struct slice name, struct consumer_req *r);

/* consumer.c */
void consumer_mark_if_waiting(struct consumer *c);
/* Creates a consumer without configuration and name. Call consumer_set_config next. */
struct consumer *consumer_make(struct consumers *consumers, uint32_t id);
void consumer_free(struct consumer *c);
/* Fills `name` with letters and digits, and a zero byte at its end. */
void consumer_random_name(struct io *io, char *name, size_t size);
/* Takes over `taken` and leaves it empty. */
void consumer_set_config(struct consumer *c, struct consumer_config *taken);
uint64_t consumer_config_memory_bytes(const struct consumer_config *config); /* an estimate, with its consumer */

/* stream_events.c */
extern const struct stream_consumer_ops consumer_stream_ops;

/* apply.c: applies a record of the stream's group. For struct stream_consumer_ops. */
void consumers_apply(void *arg, uint64_t index, int64_t time_ns, struct slice body);

/* restore.c: a value of the state store, and the records RESTORE, PARTS and NEW_HEAD */
void consumers_restore(struct consumers *consumers, struct slice key, struct slice value);
void consumer_apply_restore(struct consumers *consumers, uint32_t id, struct slice record);
void consumer_apply_parts(struct consumer *c, struct slice record);
void consumer_apply_head(struct consumer *c, struct slice record);

/* leadership.c: begins or ends leadership. At its end, state that no record contains is discarded, and requests are dropped
 * without an answer. */
void consumer_lead(struct consumer *c, bool leading);
/* On the leader: returns false in a region's copy. After its promotion, begins as a new leader does. */
bool consumer_is_serving(struct consumer *c);

/* trash.c: has the effect of pending_free for all pending messages, in a constant time. */
void consumer_discard_pending(struct consumer *c);
/* Called for each new pending message, so that the trash cannot add up in a turn that applies many entries. */
void consumers_free_one_discarded(struct consumers *consumers);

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

/* settings.c. `key` is that of a row of group_settings.def. */
struct json_t *consumer_setting_new(const struct consumer_config *c, const char *key); /* NULL: it is absent */
/* Adds the job timeout to the configuration of a queue's group, unless `request` names it. `old` may be NULL. */
void queue_timeout_inherit(
	struct consumer_config *c, struct consumers *consumers, const struct consumer *old, struct slice request);
bool consumer_setting_is_set(const struct consumer_config *c, const char *key);
must_check bool consumer_settings_check_keys(const struct consumer_config *c, struct js_error *e);
/* Checks a request against the stream's priorities. */
must_check bool consumer_settings_check_stream(
	const struct consumer_config *c, const struct stream *s, struct js_error *e);

#endif
