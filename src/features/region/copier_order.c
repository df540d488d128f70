/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the copy of a mirror from overtaking the copy of the stream that it mirrors. After an unplanned switch that stream
 * would give the same sequences to other messages, and the mirror would have to stop. */
#include "copier.h"

#include "thebes/stream/sources.h"

#define POLL_NS MILLIS(10)
#define ORDER_REPORT_NS SECONDS(3)

static bool copier_has_mirrored_copy(const struct copier *c)
{
	const struct station *s = stations_find(c->task->stations, c->task->account, buf_slice(&c->order.mirrored));
	return s && station_is_frozen(s);
}

/* A stream that was created again may stay behind its mirror, so it is enough that its copy is the newer one. */
static void order_call_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct copier *c = CONTAINER_OF(q, struct copier, order.call);
	json_t *report = result == OK ? region_json_load(m->payload) : NULL;
	c->order.may_store = json_get_count(report, "copied") >= c->order.seq ||
			     (report && json_get_number(report, "current_ns") > c->order.since_ns);
	json_decref(report);
	io_timer_start(c->task->stations->io, &c->timer, c->order.may_store ? 0 : POLL_NS);
}

/* Returns the highest sequence that the update adds or passes, or 0. A filter moves the position without a message. */
static uint64_t update_passed_seq(const struct update *u, const struct stream *s)
{
	uint64_t seq = u->head.through > u->after ? u->head.through : 0;
	struct slice state = buf_slice(&u->state);
	for (struct item item; item_next(&state, &item);)
		if (item.kind == ITEM_SOURCE && slice_eq(item.source.origin.name, SOURCE_ORIGIN_NAME) &&
			item.source.at.position > stream_origin(s, item.source.origin).position)
			seq = u64_max(seq, item.source.at.position);
	return seq;
}

void copier_order_begin(struct copier *c, const struct stream *s)
{
	struct stream_config config;
	ASSERT(c->phase == COPIER_ORDERING && c->plan.position.through == c->update->head.through);
	c->order.may_store = true;
	c->order.seq = update_passed_seq(c->update, s);
	if (c->order.seq == 0 || !settings_parse_frozen(&config, s)) return;
	if (config.is_mirror && !config.sources->is_external) {
		buf_clear(&c->order.mirrored);
		buf_append_str(&c->order.mirrored, config.sources->name);
		c->order.since_ns = io_wall_ns(c->task->stations->io);
		c->order.may_store = false;
	}
	stream_config_deinit(&config);
}

bool copier_order_allows(struct copier *c)
{
	struct buf subject = { 0 };
	if (local_call_is_pending(&c->order.call)) return false;
	if (c->order.may_store || !copier_has_mirrored_copy(c)) return true;
	c->order.call = (struct local_call) { .done = order_call_done, .timeout_ns = ORDER_REPORT_NS };
	buf_printf(&subject, REGION_API "STREAM.%s", buf_str(&c->order.mirrored));
	if (local_request(&c->task->client, &c->order.call, &(struct local_msg) { .subject = buf_slice(&subject) }) !=
		OK)
		io_timer_start(c->task->stations->io, &c->timer, ORDER_REPORT_NS);
	buf_deinit(&subject);
	return false;
}
