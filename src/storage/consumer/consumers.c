/* SPDX-License-Identifier: Apache-2.0 */
/* All consumers of a stream: finds and deletes them, and visits them at the end of a turn. */
#include "claims.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/outbox.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/records.h"

#include "thebes/auth_creator.h"
#include "thebes/consumer_ordered.h"
#include "thebes/consumer_owned.h"

#include "thebes/js_settings.h"
#include "thebes/advisory.h"
#include "thebes/stream/sweeps.h"

static struct slice consumer_name_key(const void *item) { return ((const struct consumer *)item)->name; }

struct consumers *consumers_open(struct io *io, struct diag *diag, struct stream *s, struct account *account,
	void (*wake)(void *arg), void *wake_arg)
{
	struct consumers *consumers = NEW(struct consumers);
	*consumers = (struct consumers) { .io = io,
		.diag = diag,
		.stream = s,
		.dead_letters = stream_dead_letters(s),
		.account = account,
		.wake = wake,
		.wake_arg = wake_arg,
		.max_consumers = -1,
		.max_ack_pending = -1,
		.id_next = 1 };
	map_init(&consumers->by_name, io_random_u64(io), consumer_name_key);
	claims_init(consumers);
	gaps_init(consumers);
	list_init(&consumers->by_id);
	list_init(&consumers->dirty);
	list_init(&consumers->creates);
	list_init(&consumers->capturing);
	list_init(&consumers->handed_over);
	interest_init(consumers, io_random_u64(io));
	stream_consumers_set(s, &consumer_stream_ops, consumers);
	stream_narrow_set(s, consumers_narrow_sweep);
	return consumers;
}

static void consumers_take_back_unsent(struct consumers *consumers)
{
	LIST_EACH (node, &consumers->by_id) outbox_take_back(CONTAINER_OF(node, struct consumer, link_by_id));
}

bool consumers_finish(struct consumers *consumers)
{
	if (!consumers->leading || consumers->by_name.count == 0) return false;
	consumers_take_back_unsent(consumers);
	consumers_end_pulls(consumers, NULL);
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		consumer_push_end(c);
		if (!diag_fault(consumers->diag, FAULT_bug_deliveries_not_logged)) consumer_log_at_once(c);
	}
	return true;
}

void consumers_yield(struct consumers *consumers, bool on)
{
	consumers->is_yielding = on;
	if (!consumers->leading) return;

	if (on) consumers_take_back_unsent(consumers);
	if (on) consumers_log_now(consumers);
	LIST_EACH (node, &consumers->by_id) consumer_mark_dirty(CONTAINER_OF(node, struct consumer, link_by_id));
	consumers->wake(consumers->wake_arg);
}

void consumers_stop(struct consumers *consumers, bool is_deleted)
{
	LIST_EACH (node, &consumers->by_id) outbox_discard(CONTAINER_OF(node, struct consumer, link_by_id));
	if (!is_deleted) consumers_end_pulls(consumers, NULL);
	LIST_EACH (node, &consumers->by_id)
		consumer_end_requests(CONTAINER_OF(node, struct consumer, link_by_id), "409 Consumer Deleted");
	consumers->stopped = true;
	consumers->is_deleted = is_deleted;
	consumer_stream_ops.lead(consumers, false);
}

void consumers_free(struct consumers *consumers)
{
	if (!consumers) return;
	sorted_array_deinit(&consumers->listed); /* else each consumer would move the others */
	while (!list_is_empty(&consumers->by_id))
		consumer_free(CONTAINER_OF(consumers->by_id.next, struct consumer, link_by_id));
	ASSERT(list_is_empty(&consumers->creates)); /* the stream completed all requests before it closed */
	ASSERT(consumers->direct_count == 0 && consumers->owned_count == 0 && consumers->source_count == 0);
	ASSERT(list_is_empty(&consumers->dirty) && list_is_empty(&consumers->off_filter));
	io_timer_stop(consumers->io, &consumers->sweep_timer);
	io_timer_stop(consumers->io, &consumers->release.timer);
	map_deinit(&consumers->by_name);
	claims_deinit(consumers);
	gaps_deinit(consumers);
	interest_deinit(consumers);
	array_deinit(&consumers->deleted);
	state_batch_deinit(&consumers->early_capture);
	ASSERT(consumers->withheld.count == 0);
	sorted_map_deinit(&consumers->withheld);
	mem_free(consumers);
}

struct slice consumer_name(const struct consumer *c) { return c->name; }

struct sorted_array consumers_in_order(const struct consumers *consumers) { return consumers->listed; }

/* Goes through a copy, because `each` may add and remove consumers. */
void consumers_each(const struct consumers *consumers, consumer_each_fn *each, void *arg)
{
	const size_t count = consumers->listed.count;
	if (count == 0) return;

	void **copy = memcpy(mem_alloc(count * sizeof *copy), consumers->listed.items, count * sizeof *copy);
	for (size_t i = 0; i < count && each(arg, copy[i]); i++) continue;
	mem_free(copy);
}

void consumer_mark_dirty(struct consumer *c)
{
	if (!list_is_linked(&c->link_by_dirty)) list_push_back(&c->set->dirty, &c->link_by_dirty);
}

void consumer_wake(struct consumer *c) { c->set->wake(c->set->wake_arg); }

bool consumers_turn_end(struct consumers *consumers, uint64_t *work)
{
	struct list now, unserved;
	list_init(&now);
	list_init(&unserved);
	consumers_check_room(consumers);
	list_splice_back(&now, &consumers->dirty);
	bool more = false;
	for (struct list *node; (node = list_pop_front(&now)) != NULL;) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_dirty);
		if (!consumers->leading) continue;
		bool is_served = *work > 0;
		consumer_count_turn(c);
		bool wants_more = is_served ? consumer_deliver(c, work) : true;
		consumer_lookup_meta(c);
		consumer_log_and_answer(c);
		more |= wants_more;
		if (!is_served) {
			list_remove_if_linked(&c->link_by_dirty); /* if it was marked again */
			list_push_back(&unserved, &c->link_by_dirty);
		} else if (wants_more) {
			consumer_mark_dirty(c);
		}
	}
	list_splice_back(&unserved, &consumers->dirty);
	list_splice_back(&consumers->dirty, &unserved);
	return more;
}

void consumers_stream_changed(struct consumers *consumers)
{
	const struct stream_by_name *by_name = &stream_config(consumers->stream)->stages.by_name;
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!by_name->is_on || by_name->partitions > 1) consumer_end_requests_by_name(c);
		consumer_mark_dirty(c);
	}
}

void consumers_advise_action(struct consumers *consumers, const char *event, const char *action, struct slice name)
{
	struct advisory a;
	const char *stream = stream_config(consumers->stream)->name;
	if (!advisory_begin(&a, consumers->io, consumers->account, "advisory.v1.consumer_action",
		    "ADVISORY.CONSUMER.%s.%s.%.*s", event, stream, SLICE_FMT(name)))
		return;
	advisory_text(&a, "stream", slice_of_str(stream));
	advisory_text(&a, "consumer", name);
	advisory_text(&a, "action", slice_of_str(action));
	advisory_send(&a);
}

/* ---- delete ---- */

struct deletion {
	struct stream_req stream_req;
	struct consumers *set;
	struct consumer_req *req;
	char *name;     /* owned; NULL if nothing was proposed */
	uint32_t id;    /* 0: nothing was proposed */
	bool is_silent; /* it is not announced */
};

/* The record was refused, so the consumer remains. */
static void delete_refused(const struct deletion *d)
{
	struct consumer *c = d->id ? consumer_by_id(d->set, d->id) : NULL;
	if (!c || !d->set->leading) return;
	c->leader.deleting = c->leader.is_rewinding = false;
	consumer_restart_idle_timer(c);
	consumer_mark_dirty(c);
	consumer_wake(c);
}

static void delete_applied(struct stream_req *r)
{
	struct deletion *d = CONTAINER_OF(r, struct deletion, stream_req);
	struct consumer_req *req = d->req;
	enum err result = r->result;
	d->set->claims.deletion_count -= d->id != 0;
	if (result != OK) delete_refused(d);
	if (result == OK && d->id && !d->is_silent)
		consumers_advise_action(d->set, "DELETED", "delete", slice_of_str(d->name));
	mem_free(d->name);
	mem_free(d);
	if (!req) return;
	req->result = result;
	req->done(req);
}

static void delete_propose(struct consumers *consumers, struct consumer *c, struct consumer_req *req)
{
	struct deletion *d = NEW(struct deletion);
	*d = (struct deletion) { .stream_req = { .done = delete_applied }, .set = consumers, .req = req };
	enum err e = ERR_NOT_FOUND;
	if (c) {
		struct buf b = { 0 };
		record_delete(&b, c->id);
		e = stream_propose_consumer(consumers->stream, buf_slice(&b), &d->stream_req);
		buf_deinit(&b);
		if (e == OK) {
			c->leader.deleting = true;
			d->id = c->id;
			consumers->claims.deletion_count++;
			d->is_silent = c->leader.is_rewinding;
			d->name = mem_strdup(c->config.name);
		}
		if (e != OK && req) (void)js_error_set(&req->error, JS_UNAVAILABLE, NULL);
	}
	if (e != OK) stream_sync(consumers->stream, &d->stream_req);
}

void consumers_delete(struct consumers *consumers, struct slice name, struct consumer_req *r)
{
	struct consumer *c = consumers_find(consumers, name);
	r->error = (struct js_error) { 0 };
	r->deleted = c != NULL;
	if (consumers_defer_delete(consumers, name, r)) return;
	if (!c) (void)js_error_set(&r->error, JS_CONSUMER_NOT_FOUND, NULL);
	bool is_ownerless = c && consumer_awaits_pump(c) && !consumer_is_frozen(c);
	if (!is_ownerless && owned_refuses(c, &r->error)) c = NULL;
	if (c && consumers_are_resetting(consumers, c)) { /* its successor would remain */
		(void)js_error_set(&r->error, JS_CONFIG_CHANGED, NULL);
		c = NULL;
	}
	delete_propose(consumers, c, r);
}

bool consumer_propose_delete(struct consumer *c)
{
	delete_propose(c->set, c, NULL);
	return c->leader.deleting;
}

bool consumer_is_disposable(const struct consumer *c)
{
	const struct consumer_config *config = &c->config;
	return config->mem_storage && !config->durable && config->ack_policy == ACK_NONE &&
	       !consumer_serves_source(config) && stream_config(c->set->stream)->retention == STREAM_LIMITS;
}

void consumer_expire(struct consumer *c)
{
	if (!c->leader.deleting) delete_propose(c->set, c, NULL);
}

/* ---- info ---- */

static void print_position(struct buf *b, const char *key, uint64_t cseq, uint64_t sseq, int64_t last_ns)
{
	json_begin_object(b, key);
	json_put_u64(b, "consumer_seq", cseq);
	json_put_u64(b, "stream_seq", sseq);
	if (last_ns) json_put_time(b, "last_active", last_ns);
	json_end_object(b);
}

static void print_floor(struct buf *b, const struct consumer *c)
{
	uint64_t cseq, sseq;
	consumer_ack_floor(c, &cseq, &sseq);
	print_position(b, "ack_floor", cseq, sseq, c->leader.acked_ns);
}

static void print_config(struct buf *b, const struct consumer *c)
{
	struct consumer_config shown = consumer_config_in_effect(c);
	bool needs_level_1 = shown.pause_until_ns || shown.priority_policy != PRIORITY_NONE;
	char *marked = js_settings_mark(shown.metadata, shown.ack_policy == ACK_FLOW_CONTROL ? 4 : needs_level_1);
	shown.metadata = marked;
	consumer_config_print(b, &shown);
	mem_free(marked);
}

static void print_missed(struct buf *b, const struct consumer *c)
{
	const struct consumer_missed *m = &c->applied.missed;
	if (c->config.is_local || m->count) json_put_u64(b, "num_missed", m->count);
	if (m->acknowledged_count) json_put_u64(b, "thebes_missed_acknowledged", m->acknowledged_count);
	if (m->is_upper_bound) json_put_bool(b, "thebes_missed_upper_bound", true);
}

static void print_info(struct buf *b, struct consumer *c, bool with_config, bool with_pending)
{
	if (c->set->leading) consumer_drop_dead_requests(c);
	json_put_str(b, "stream_name", stream_config(c->set->stream)->name);
	json_put_text(b, "name", c->name);
	json_put_time(b, "created", c->created_ns);
	if (with_config) {
		json_key(b, "config");
		print_config(b, c);
	}
	print_position(b, "delivered", c->leader.sent_cseq, consumer_highest_taken(c), c->leader.active_ns);
	print_floor(b, c);
	const uint64_t undelivered = c->pending.by_state[JOB_WAITING]; /* held, resent or returned */
	json_put_u64(b, "num_ack_pending", c->pending.map.count - c->pending.ending_count - undelivered);
	json_put_u64(b, "num_redelivered", c->pending.redelivered_count);
	json_put_u64(b, "num_waiting", c->push ? 0 : c->leader.waiting_count);
	json_put_u64(b, "num_pending",
		with_pending ? consumer_num_pending(c) + undelivered + consumer_resent_waiting(c) : 0);
	if (c->where.unevaluated_count) json_put_u64(b, "num_unevaluated", c->where.unevaluated_count);
	if (c->config.is_local) json_put_bool(b, LOCAL_KEY, true);
	const struct slice creator = auth_creator_name(c->set->account, c->config.creator);
	if (creator.n) json_put_text(b, CREATOR_KEY, creator);
	print_missed(b, c);
	if (consumer_push_is_bound(c)) json_put_bool(b, "push_bound", true);
	if (consumer_push_is_suspended(c)) json_put_bool(b, "suspended", true);
	if (consumer_awaits_memory(c)) json_put_bool(b, "thebes_awaits_memory", true);
	if (consumer_awaits_space(c)) json_put_bool(b, "thebes_awaits_space", true);
	const uint64_t unacknowledged = c->pending.map.count - c->pending.ending_count - undelivered;
	if (c->set->leading && consumer_occupied_count(c) < unacknowledged)
		json_put_u64(b, "thebes_occupied", consumer_occupied_count(c));
	if (consumer_highest_taken(c) > c->leader.sent_sseq) json_put_u64(b, "thebes_position", c->leader.sent_sseq);
	if (order_waiting_count(c)) json_put_u64(b, "thebes_waiting_for_key", order_waiting_count(c));
	if (c->leader.parked.count) json_put_u64(b, "thebes_parked", c->leader.parked.count);
	if (consumer_is_stopped_by_failures(c)) json_put_bool(b, "thebes_stopped", true);
	consumer_pause_print(b, c);
	consumer_dead_letters_print(b, c);
	json_key(b, "ts");
	js_json_time_print(b, io_wall_ns(c->set->io));
	priority_print(b, c);
}

struct slice consumer_creator(const struct consumer *c) { return slice_of_str(c->config.creator); }

void consumer_info_print(struct buf *b, struct consumer *c) { print_info(b, c, true, true); }

/* As in nats-server, num_pending is 0 on a follower, so that a sum over all nodes counts each message once. */
void consumer_state_print(struct buf *b, struct consumer *c, bool with_config)
{
	print_info(b, c, with_config, c->set->leading);
}
