/* SPDX-License-Identifier: Apache-2.0 */
/* The consumers through which a mirror or source, here or in a nats-server, reads a stream. It always asks for
 * the same name. Where messages stay without acks it gets a new ephemeral consumer each time. In a work queue, an interest
 * stream, or one that keeps tombstones for it, it gets one durable consumer, whose messages it acknowledges with its answers
 * to flow control. */
#include "delivery/delivery.h"

#include "thebes/consumer_copy.h"
#include "thebes/consumer_owned.h"
#include "thebes/consumer_queue.h"
#include "thebes/stream/sources.h"
#include "thebes/stream/tombstones.h"

#define FLOW_ACKS_HEARTBEAT_NS ((int64_t)SECONDS(1))
#define NEW_CONSUMER_NS ((int64_t)SECONDS(3)) /* its mirror subscribes, and reaches the catalogue of this node */
enum { SUFFIX_BYTES = 8, NAME_BYTES_MAX = 255 };

static bool sourcing_is_requested(const struct consumer_config *c) { return c->sourcing && c->direct && !c->durable; }

/* Without a worker's consumer, the ack of the copy removes each job. The copy asks again, so it starts by itself. */
bool sourcing_config_check(const struct consumer_config *c, const struct consumers *consumers, struct js_error *e)
{
	const struct stream_config *origin = stream_config(consumers->stream);
	if (!sourcing_is_requested(c) || origin->retention != STREAM_WORKQUEUE || !origin->stages.is_protected)
		return true;
	if (consumers_find(consumers, slice_of_str(c->name)) || consumers_group_count(consumers) > 0) return true;
	return js_error_set(e, JS_STATION_PROTECTED,
		"a copy would drain the protected work queue %.70s: create the consumer of its workers first, or turn "
		"its protection off",
		origin->name);
}

static bool sourcing_needs_acks(const struct stream *s)
{
	const struct stream_config *origin = stream_config(s);
	if (origin->retention != STREAM_LIMITS) return true;
	return origin->stages.keys.is_on && !origin->frozen_settings && stream_keeps_tombstones_for_readers(s);
}

void sourcing_config_adapt(struct consumer_config *c, const struct consumers *consumers)
{
	if (!sourcing_is_requested(c)) return;
	if (sourcing_needs_acks(consumers->stream)) {
		c->durable = mem_strdup(c->name);
		c->direct = false;
		c->ack_policy = ACK_FLOW_CONTROL;
		c->ack_wait_ns = c->inactive_threshold_ns = c->max_deliver = 0;
		return;
	}
	size_t n = u64_min(strlen(c->name), NAME_BYTES_MAX - 1 - SUFFIX_BYTES);
	c->name = mem_realloc(c->name, n + SUFFIX_BYTES + 2);
	c->name[n] = '-';
	consumer_random_name(consumers->io, c->name + n + 1, SUFFIX_BYTES + 1);
}

bool consumer_feeds_source(const struct consumer *c)
{
	return consumer_serves_source(&c->config) || c->config.ack_policy == ACK_FLOW_CONTROL;
}

bool flow_acks_config_check(struct consumer_config *c, struct js_error *e)
{
	if (c->ack_policy != ACK_FLOW_CONTROL) return true;
	c->flow_control = true;
	c->idle_heartbeat_ns = FLOW_ACKS_HEARTBEAT_NS;
	if (!c->deliver_subject) return js_error_set(e, JS_FLOW_ACKS_PUSH, NULL);
	if (c->max_ack_pending < 0) return js_error_set(e, JS_FLOW_ACKS_PENDING, NULL);
	if (c->ack_wait_ns || c->backoff_count) return js_error_set(e, JS_FLOW_ACKS_WAIT, NULL);
	return c->max_deliver <= 0 || js_error_set(e, JS_FLOW_ACKS_MAX_DELIVER, NULL);
}

struct source_consumers consumers_review_sources(struct consumers *consumers, bool removes_unused)
{
	struct source_consumers found = { 0 };
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!c->config.sourcing || c->leader.deleting) continue;
		bool is_local =
			slice_has_prefix(slice_of_str(c->config.deliver_subject), SLICE(SOURCE_LOCAL_INBOX "."));
		bool is_counted = is_local && c->config.durable, is_unused = is_counted && !consumer_push_is_bound(c);
		bool is_old = io_wall_ns(consumers->io) - c->created_ns > NEW_CONSUMER_NS;
		found.used += is_counted && !is_unused;
		found.unused += is_unused;
		if (!c->config.durable || (removes_unused && is_unused && is_old)) consumer_propose_removal(c);
	}
	return found;
}
