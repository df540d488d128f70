/* SPDX-License-Identifier: Apache-2.0 */
/* Priority groups select the pull request that gets the next message:
 *
 *   overflow       a request may demand that this many messages are pending, or not acknowledged
 *   pinned_client  one client gets all messages: it sends its pin id with each request, until it stops requesting for
 *                  priority_timeout, or until an administrator ends the pin
 *   prioritized    requests with a lower number are first
 *
 * A pin is state of the leader: after a restart or a change of leader, the next request gets a new one, as in
 * nats-server. */
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/requests.h"

#include "thebes/advisory.h"

enum { PRIORITY_MAX = 9 };

/* ---- pins ---- */

static const char *priority_group(const struct consumer *c)
{
	return c->config.priority_group_count ? c->config.priority_groups[0] : "";
}

static bool pin_advisory_begin(struct advisory *a, struct consumer *c, const char *type, const char *event)
{
	const char *stream = stream_config(c->set->stream)->name;
	if (!advisory_begin(
		    a, c->set->io, c->set->account, type, "ADVISORY.CONSUMER.%s.%s.%s", event, stream, c->config.name))
		return false;
	advisory_text(a, "account", c->set->account->name);
	advisory_text(a, "stream", slice_of_str(stream));
	advisory_text(a, "consumer", c->name);
	advisory_text(a, "group", slice_of_str(priority_group(c)));
	return true;
}

void pin_end(struct consumer *c, const char *reason)
{
	struct advisory a;
	io_timer_stop(c->set->io, &c->leader.pin.timer);
	c->leader.pin.id[0] = '\0';
	c->leader.pin.since_ns = 0;
	if (!reason || !pin_advisory_begin(&a, c, "advisory.v1.consumer_group_unpinned", "UNPINNED")) return;
	advisory_text(&a, "reason", slice_of_str(reason));
	advisory_send(&a);
}

static void pin_expired(struct io_timer *t)
{
	struct consumer *c = CONTAINER_OF(t, struct consumer, leader.pin.timer);
	pin_end(c, "timeout");
	consumer_mark_dirty(c);
	consumer_wake(c);
}

static void pin_extend(struct consumer *c)
{
	c->leader.pin.timer.fire = pin_expired;
	io_timer_start(c->set->io, &c->leader.pin.timer, (uint64_t)c->config.priority_timeout_ns);
}

static void pin_begin(struct consumer *c, struct request *q)
{
	struct advisory a;
	consumer_random_name(c->set->io, c->leader.pin.id, sizeof c->leader.pin.id);
	c->leader.pin.number++;
	c->leader.pin.since_ns = io_wall_ns(c->set->io);
	q->pin = c->leader.pin.number;
	pin_extend(c);
	if (!pin_advisory_begin(&a, c, "advisory.v1.consumer_group_pinned", "PINNED")) return;
	advisory_text(&a, "pinned_id", slice_of_str(c->leader.pin.id));
	advisory_send(&a);
}

static bool has_pin(const struct consumer *c) { return c->leader.pin.id[0] != '\0'; }

bool consumer_unpin(struct consumer *c, struct slice group)
{
	if (!priority_config_has_group(&c->config, group)) return false;
	pin_end(c, "admin");
	consumer_mark_dirty(c);
	consumer_wake(c);
	return true;
}

struct slice consumer_pin_id(const struct consumer *c)
{
	return c->config.priority_policy == PRIORITY_PINNED ? slice_of_str(c->leader.pin.id) : SLICE_NULL;
}

/* ---- arriving requests ---- */

static struct slice text_or_null(const char *s) { return s ? slice_of_str(s) : SLICE_NULL; }

const char *priority_check(struct consumer *c, const struct pull_priority *p)
{
	const struct consumer_config *config = &c->config;
	bool has_minimum = p->min_pending || p->min_ack_pending;
	if (has_minimum && config->priority_policy != PRIORITY_OVERFLOW)
		return "400 Bad Request - Not a Overflow Priority consumer";
	if (p->id && config->priority_policy != PRIORITY_PINNED)
		return "400 Bad Request - Not a Pinned Client Priority consumer";
	if (p->priority < 0 || p->priority > PRIORITY_MAX) return "400 Bad Request - Priority must be between 0 and 9";
	if (config->priority_policy == PRIORITY_NONE || !p->is_object) return NULL;
	if (!p->group) return "400 Bad Request - Priority Group missing";
	if (!priority_config_has_group(config, slice_of_str(p->group)))
		return "400 Bad Request - Invalid Priority Group";
	if (!has_pin(c) || !p->id) return NULL;
	if (!slice_eq_str(slice_of_str(p->id), c->leader.pin.id)) return "423 Nats-Pin-Id mismatch";
	pin_extend(c);
	return NULL;
}

void priority_set(struct request *q, const struct pull_priority *p)
{
	const struct consumer *c = q->consumer;
	q->has_group = p->group != NULL;
	q->min_pending = p->min_pending;
	q->min_ack_pending = p->min_ack_pending;
	q->priority = p->is_object ? (int)p->priority : PRIORITY_MAX + 1;
	if (p->id) q->pin = slice_eq_str(text_or_null(p->id), c->leader.pin.id) ? c->leader.pin.number : UINT64_MAX;
}

void request_enqueue(struct request *q)
{
	struct consumer *c = q->consumer;
	struct list *before = &c->leader.waiting;
	while (c->config.priority_policy == PRIORITY_ORDERED && before->prev != &c->leader.waiting &&
		CONTAINER_OF(before->prev, struct request, link_by_turn)->priority > q->priority)
		before = before->prev;
	list_push_back(before, &q->link_by_turn);
}

/* ---- the next message ---- */

static bool overflows(struct consumer *c, const struct request *q)
{
	if (q->min_pending <= 0 && q->min_ack_pending <= 0) return true;
	uint64_t ack_pending = c->pending.map.count - c->pending.ending_count;
	return (q->min_pending > 0 && (uint64_t)q->min_pending <= consumer_num_pending(c)) ||
	       (q->min_ack_pending > 0 && (uint64_t)q->min_ack_pending <= ack_pending);
}

enum priority_turn priority_turn_of(struct request *q)
{
	struct consumer *c = q->consumer;
	if (is_confirming(&q->confirmation)) return TURN_LATER;
	if (router_is_congested(&c->set->account->router, request_reply(q))) {
		c->leader.is_congested = true;
		return TURN_LATER;
	}
	if (c->config.priority_policy == PRIORITY_OVERFLOW) return overflows(c, q) ? TURN_NOW : TURN_LATER;
	if (c->config.priority_policy != PRIORITY_PINNED) return TURN_NOW;
	if (q->pin && (!has_pin(c) || q->pin != c->leader.pin.number)) return TURN_NEVER;
	return q->pin || !has_pin(c) ? TURN_NOW : TURN_LATER;
}

bool consumer_has_turn(const struct consumer *c)
{
	LIST_EACH (node, &c->leader.waiting)
		if (priority_turn_of(CONTAINER_OF(node, struct request, link_by_turn)) != TURN_LATER) return true;
	return false;
}

void priority_taken(struct request *q)
{
	struct consumer *c = q->consumer;
	if (c->config.priority_policy == PRIORITY_PINNED && !has_pin(c) && q->has_group) pin_begin(c, q);
}

void priority_print(struct buf *b, const struct consumer *c)
{
	if (c->config.priority_group_count == 0) return;
	json_begin_array(b, "priority_groups");
	json_begin_object(b, NULL);
	json_put_str(b, "group", priority_group(c));
	if (has_pin(c)) json_put_str(b, "pinned_client_id", c->leader.pin.id);
	json_key(b, "pinned_ts");
	js_json_time_print(b, has_pin(c) ? c->leader.pin.since_ns : INT64_MIN);
	json_end_object(b);
	json_end_array(b);
}
