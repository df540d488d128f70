/* SPDX-License-Identifier: Apache-2.0 */
/* Adds and removes subscriptions on the leader. A request to subscribe waits for the channel, then for the consumer, then
 * for its object; deliveries begin after the reply. */
#include "leader.h"

#include <stdio.h>

#include "thebes/json_writer.h"

/* A subscription, as its request or its object describes it. */
struct member_spec {
	struct slice id, channel, inbox, queue, durable;
	struct slice consumer; /* empty: a new name */
	int64_t max_in_flight, ack_wait_s;
};

/* Appends the name that identifies the position. Subscriptions to a channel with the same name share a consumer. */
static void position_name_print(struct buf *to, const struct stan_client *c, const struct member_spec *spec)
{
	if (spec->queue.n)
		stan_consumer_name(to, 'q', spec->durable, spec->queue);
	else if (spec->durable.n)
		stan_consumer_name(to, 'd', buf_slice(&c->id), spec->durable);
	else
		stan_consumer_name(to, 's', buf_slice(&c->id), spec->id);
}

/* A queue group that is not durable gets a new consumer each time, so that none which was left behind is continued. */
static struct stan_feed *feed_for(struct stan_client *c, const struct member_spec *spec, bool creates)
{
	struct buf key = { 0 }, consumer = { 0 };
	position_name_print(&consumer, c, spec);
	buf_printf(&key, "%.*s %.*s", SLICE_FMT(spec->channel), SLICE_FMT(buf_slice(&consumer)));
	struct stan_feed *f = map_get(&c->leader->feeds_by_key, buf_slice(&key));
	if (!f && creates) {
		if (spec->queue.n && !spec->durable.n)
			buf_printf(&consumer, "-%.*s", SLICE_FMT(slice_first(spec->id, 16)));
		f = feed_new(c->leader, buf_slice(&key), spec->channel,
			spec->consumer.n ? spec->consumer : buf_slice(&consumer));
		buf_append_slice(&f->queue, spec->queue);
		buf_append_slice(&f->durable, spec->durable);
	}
	buf_deinit(&key);
	buf_deinit(&consumer);
	return f;
}

static struct stan_member *member_new(struct stan_client *c, struct stan_feed *f, const struct member_spec *spec)
{
	struct stan_member *m = NEW(struct stan_member);
	*m = (struct stan_member) {
		.client = c, .feed = f, .max_in_flight = spec->max_in_flight, .ack_wait_s = spec->ack_wait_s
	};
	(void)snprintf(m->id, sizeof m->id, "%.*s", SLICE_FMT(spec->id));
	buf_append_slice(&m->inbox, spec->inbox);
	list_init(&m->held);
	list_push_back(&c->members, &m->link_by_client);
	list_push_back(&f->members, &m->link_by_feed);
	map_put(&c->leader->members, m);
	deliveries_watch_inbox(m);
	feed_wake(f);
	return m;
}

void member_free(struct stan_member *m)
{
	router_watch_remove(&m->watch);
	deliveries_release(m);
	(void)map_del(&m->client->leader->members, slice_of_str(m->id));
	list_remove(&m->link_by_client);
	list_remove(&m->link_by_feed);
	buf_deinit(&m->inbox);
	mem_free(m);
}

void stan_member_remove(struct stan_member *m, struct stan_op *op, bool forgets)
{
	struct stan_feed *f = m->feed;
	leader_write(f->leader, op, STAN_SUBSCRIPTION_KIND, slice_of_str(m->id), SLICE_NULL);
	idle_channels_note_use(f->leader, buf_slice(&f->channel));
	member_free(m);
	deliveries_review(f);
	feed_wake(f);
	if (!list_is_empty(&f->members)) return;
	f->must_delete |= forgets || f->durable.n == 0;
	f->must_flush = true;
	if (f->durable.n == 0) (void)map_del(&f->leader->feeds_by_key, buf_slice(&f->key));
}

/* A leader that stopped while it closed a client may have left a subscription without one. */
void member_load(struct stan_leader *l, const struct object *o)
{
	json_t *fields = stan_object_fields(o);
	struct stan_client *c = map_get(&l->clients, stan_json_text(fields, "client"));
	const struct member_spec spec = { .id = o->name,
		.channel = stan_json_text(fields, "channel"),
		.inbox = stan_json_text(fields, "inbox"),
		.queue = stan_json_text(fields, "queue"),
		.durable = stan_json_text(fields, "durable"),
		.consumer = stan_json_text(fields, "consumer"),
		.max_in_flight = json_get_number(fields, "max_in_flight"),
		.ack_wait_s = json_get_number(fields, "ack_wait") };
	bool is_current = c && slice_eq(buf_slice(&c->request_id), stan_json_text(fields, "connection"));
	if (is_current && stan_channel_is_valid(spec.channel) && spec.id.n == STAN_ID_BYTES)
		member_new(c, feed_for(c, &spec, true), &spec)->is_started = true;
	else
		leader_write(l, NULL, STAN_SUBSCRIPTION_KIND, o->name, SLICE_NULL);
	json_decref(fields);
}

/* ---- subscribing ---- */

static struct stan_member *op_member(const struct stan_op *op)
{
	return map_get(&op->client->leader->members, slice_of_str(op->id));
}

static void subscribe_finish(struct stan_op *op)
{
	struct stan_member *m = op_member(op);
	struct buf inbox = { 0 }, answer = { 0 };
	if (!m) stan_op_fail(op, "stan: duplicate durable registration"); /* a later request has replaced it */
	if (m && op->error.n) stan_member_remove(m, NULL, false);
	if (m && op->error.n == 0) {
		m->is_started = true;
		deliveries_review(m->feed); /* which delivers nothing before the reply is sent */
		stan_subject_print(&inbox, op->client->leader->account->stan, STAN_ACK);
		buf_printf(&inbox, ".%s", m->id);
		stan_put_text(&answer, 2, buf_slice(&inbox));
	}
	op_finish(op, buf_slice(&answer));
	buf_deinit(&inbox);
	buf_deinit(&answer);
}

static void subscribe_store(struct stan_op *op)
{
	struct stan_member *m = op_member(op);
	struct buf json = { 0 };
	op_continue(op, subscribe_finish, 0);
	if (!m || op->error.n) return;
	json_begin(&json);
	json_put_text(&json, "client", buf_slice(&m->client->id));
	json_put_text(&json, "connection", buf_slice(&m->client->request_id));
	json_put_text(&json, "channel", buf_slice(&m->feed->channel));
	json_put_text(&json, "consumer", buf_slice(&m->feed->consumer));
	json_put_text(&json, "queue", buf_slice(&m->feed->queue));
	json_put_text(&json, "durable", buf_slice(&m->feed->durable));
	json_put_text(&json, "inbox", buf_slice(&m->inbox));
	json_put_i64(&json, "max_in_flight", m->max_in_flight);
	json_put_i64(&json, "ack_wait", m->ack_wait_s);
	json_end_object(&json);
	leader_write(m->client->leader, op, STAN_SUBSCRIPTION_KIND, slice_of_str(m->id), buf_slice(&json));
	buf_deinit(&json);
}

static bool channel_has_max_subs(const struct stan_leader *l, struct slice channel)
{
	int64_t limit = conf_channel_limits(&l->account->stan->parts.conf->streaming, channel).max_subs, count = 0;
	if (limit == 0 || (int64_t)l->members.count < limit) return false;
	LIST_EACH (at, &l->feeds) {
		const struct stan_feed *f = CONTAINER_OF(at, struct stan_feed, link);
		if (!slice_eq(buf_slice(&f->channel), channel)) continue;
		LIST_EACH (member, &f->members) count++;
	}
	return count >= limit;
}

static struct feed_start start_of_request(const struct stan_request *q, int64_t now_ns)
{
	struct feed_start start = { .position = (enum stan_start)q->start, .seq = q->seq };
	if (start.position != START_TIME_DELTA) return start;
	if (q->start_delta_ns < 0) return (struct feed_start) { .position = START_NEW_ONLY };
	if (q->start_delta_ns >= now_ns) return (struct feed_start) { .position = START_FIRST };
	start.time_ns = now_ns - q->start_delta_ns;
	return start;
}

static void subscribe_join(struct stan_op *op)
{
	const struct stan_request *q = &op->request;
	struct stan_client *c = op->client;
	struct stan *s = c->leader->account->stan;
	const struct member_spec spec = { slice_of_str(op->id), q->channel, q->inbox, q->queue, q->durable, SLICE_NULL,
		q->max_in_flight, q->ack_wait_s };
	struct stan_feed *f = feed_for(c, &spec, false);
	struct list *duplicate = f && q->queue.n == 0 ? list_first(&f->members) : NULL;
	if (duplicate && s->parts.conf->streaming.replace_durable)
		stan_member_remove(CONTAINER_OF(duplicate, struct stan_member, link_by_feed), op, false);
	else if (duplicate)
		stan_op_fail(op, "stan: duplicate durable registration");
	if (q->queue.n && slice_find(q->durable, ':') >= 0)
		stan_op_fail(op, "stan: durable name of a durable queue subscriber can't contain the character ':'");
	if (channel_has_max_subs(c->leader, q->channel)) stan_op_fail(op, STAN_TOO_MANY_SUBS);
	if (c->leader->members.count >= STAN_SUBSCRIPTIONS_MAX) stan_op_fail(op, "stan: too many subscriptions");
	op_continue(op, subscribe_store, 0);
	if (op->error.n) return;
	f = feed_for(c, &spec, true);
	if (list_is_empty(&f->members)) {
		f->start = start_of_request(q, io_wall_ns(s->io));
		f->group = 0;
	}
	(void)member_new(c, f, &spec);
	feed_await(f, op);
}

void member_subscribe(struct stan_op *op)
{
	if (!op_is_of_owner(op)) {
		stan_op_fail(op, STAN_UNKNOWN_CLIENT);
		op_finish_empty(op);
		return;
	}
	struct channel *c = channel_get(op->client->leader->account, op->request.channel);
	enum channel_state state = channel_prepare(c, op->envelope.shares_subject != 0);
	if (op_member(op)) { /* the reply to an earlier attempt was lost */
		subscribe_finish(op);
	} else if (state == CHANNEL_COMING) {
		op_continue(op, member_subscribe, STAN_POLL_NS);
	} else if (state == CHANNEL_REFUSED) {
		stan_op_fail(op, "%.*s", SLICE_FMT(buf_slice(&c->problem)));
		op_finish_empty(op);
	} else {
		subscribe_join(op);
	}
}

/* ---- unsubscribing ---- */

/* A client whose request to subscribe has timed out knows no ack inbox, and names its own inbox. */
static struct stan_member *member_named_by(const struct stan_op *op)
{
	const struct stan_request *q = &op->request;
	struct slice id = slice_from(q->inbox, q->inbox.n - size_min(q->inbox.n, STAN_ID_BYTES));
	struct stan_member *m = map_get(&op->client->leader->members, id);
	if (m) return slice_eq(buf_slice(&m->feed->channel), q->channel) ? m : NULL;
	LIST_EACH (at, &op->client->members) {
		m = CONTAINER_OF(at, struct stan_member, link_by_client);
		if (slice_eq(buf_slice(&m->inbox), q->inbox) && slice_eq(buf_slice(&m->feed->channel), q->channel))
			return m;
	}
	return NULL;
}

void member_unsubscribe(struct stan_op *op)
{
	struct stan_member *m = member_named_by(op);
	struct slice channel = op->request.channel;
	if (m && m->client == op->client && op_is_of_owner(op)) {
		feed_await(m->feed, op);
		stan_member_remove(m, op, op->verb == STAN_UNSUBSCRIBE);
	} else if (m) {
		stan_op_fail(op, STAN_UNKNOWN_CLIENT);
	} else if (stan_channel_is_valid(channel) && channel_get(op->client->leader->account, channel)->group) {
		stan_op_fail(op, "stan: invalid subscription");
	} else {
		stan_op_fail(op, "stan: unknown channel");
	}
	op_continue(op, op_finish_empty, 0);
}
