/* SPDX-License-Identifier: Apache-2.0 */
/* Consumers that belong to a pump. The annotation is a member of the stored configuration. */
#include "thebes/consumer_owned.h"

#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/records.h"

#define OWNED_ACK_WAIT_NS ((int64_t)SECONDS(3600)) /* the pump asks for redeliveries itself */

bool owned_refuses(const struct consumer *c, struct js_error *e)
{
	if (c && consumer_is_frozen(c)) return !js_error_set(e, JS_REGION_READ_ONLY, NULL);
	if (!c || !c->config.annotation) return false;
	(void)js_error_set(e, JS_CONSUMER_OWNED, "%s", c->config.name);
	return true;
}

/* An inactive threshold of the stream would delete the progress of a paused flow. */
void owned_config_adapt(struct consumer_config *c, const struct consumers *consumers, struct slice annotation)
{
	const int64_t limits[] = { consumers->max_ack_pending,
		stream_config(consumers->stream)->consumer_max_ack_pending };
	c->annotation = consumer_text(annotation);
	c->ack_wait_ns = OWNED_ACK_WAIT_NS;
	c->inactive_threshold_ns = c->max_batch = 0;
	c->max_ack_pending = OWNED_PENDING_MAX;
	for (size_t i = 0; i < COUNT_OF(limits); i++)
		if (limits[i] > 0 && limits[i] < c->max_ack_pending) c->max_ack_pending = limits[i];
}

struct slice consumer_annotation(const struct consumer *c) { return slice_of_str(c->config.annotation); }
uint64_t consumers_owned_count(const struct consumers *consumers) { return consumers->owned_count; }
uint64_t consumer_ended_seq(const struct consumer *c) { return c->applied.ended_sseq; }

enum err consumer_propose_annotation(struct consumer *c, struct slice annotation)
{
	ASSERT(c->config.annotation && annotation.n > 0);
	struct consumer_config next = c->config;
	struct buf record = { 0 };
	next.annotation = consumer_text(annotation);
	record_update(&record, c->id, &next);
	enum err e = stream_propose_consumer(c->set->stream, buf_slice(&record), NULL);
	buf_deinit(&record);
	mem_free(next.annotation);
	consumer_wake(c);
	return e;
}

void consumer_propose_removal(struct consumer *c)
{
	consumer_expire(c);
	consumer_wake(c);
}

void consumer_claim(struct consumer *c, const struct sink *from)
{
	ASSERT(c->config.annotation);
	c->leader.claimed_by = from;
	consumer_drop_requests(c);
}

void consumer_end_owned(struct consumer *c, uint64_t seq, struct slice refusal)
{
	struct pending *p = pending_find(c, seq);
	ASSERT(c->config.annotation);
	if (!p || pending_is_ending(p) || !c->set->leading || c->leader.deleting) return;
	if (refusal.n && p->trace) pending_end_span(p, "term", "the flow has refused it");
	if (refusal.n == 0 || !pending_fail(p, DEAD_REFUSED, refusal)) pending_end(p, ENDING_ACKED);
}

void consumer_redeliver_others(struct consumer *c, bool (*is_held)(void *arg, uint64_t seq), void *arg)
{
	uint64_t now_ns = io_now_ns(c->set->io);
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		bool is_due = heap_is_linked(&p->link_by_due) && p->link_by_due.key <= now_ns;
		if (is_due || pending_is_ending(p) || is_held(arg, p->sseq)) continue;
		pending_unschedule(p);
		pending_make_due(p, now_ns); /* now, so that no new message is first */
	}
}

void consumer_log_now(struct consumer *c)
{
	if (c->pending.ending_count) c->leader.acked_ns = io_wall_ns(c->set->io);
	c->log.is_due = true;
	consumer_log(c);
	consumer_wake(c);
}

void consumers_log_now(struct consumers *consumers)
{
	if (!consumers->leading) return;
	LIST_EACH (node, &consumers->by_id) consumer_log_at_once(CONTAINER_OF(node, struct consumer, link_by_id));
}

void consumer_set_in_batch(struct consumer *c, bool is_in_batch) { c->leader.is_in_batch = is_in_batch; }

bool consumers_are_in_batch(const struct consumers *consumers)
{
	LIST_EACH (node, &consumers->by_id)
		if (CONTAINER_OF(node, struct consumer, link_by_id)->leader.is_in_batch) return true;
	return false;
}

bool consumer_is_logged(const struct consumer *c)
{
	if (c->pending.ending_count || c->leader.sent_cseq != c->applied.delivered_cseq) return false;
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!p->logged && p->count > 0) return false; /* a resent dead letter may wait for its delivery */
	}
	return true;
}
