/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the consumer of a subscription or queue group as its members need it. feed_step makes one request at a time, for
 * the first thing that is not yet so:
 *
 *   delete it ─> without members: wait for its acks, and end ─> look it up, or create it ─> set max_ack_pending and
 *   ack_wait ─> repeat the unacknowledged messages that no member holds ─> pull */
#include "leader.h"

#include <stdlib.h>

#include "thebes/json_writer.h"

#define RETRY_NS MILLIS(250)
#define ABANDONED_NS SECONDS(3600) /* removes a consumer that is not durable, if its deletion was lost */

struct feed_waiter {
	struct list link;
	struct stan_op *op; /* borrowed */
};

static struct io *feed_io(const struct stan_feed *f) { return stan_io(f->leader->account); }

static struct stan_member *feed_first_member(const struct stan_feed *f)
{
	return CONTAINER_OF(f->members.next, struct stan_member, link_by_feed);
}

void feed_wake(struct stan_feed *f) { io_defer(feed_io(f), &f->task); }

void feed_await(struct stan_feed *f, struct stan_op *op)
{
	struct feed_waiter *w = NEW(struct feed_waiter);
	w->op = op;
	op->awaited_count++;
	list_push_back(&f->waiters, &w->link);
	feed_wake(f);
}

/* A client closes whatever happens to its consumers. `error` may be NULL. */
static void feed_release_waiters(struct stan_feed *f, const char *prefix, const char *error)
{
	for (struct list *at; (at = list_pop_front(&f->waiters)) != NULL;) {
		struct feed_waiter *w = CONTAINER_OF(at, struct feed_waiter, link);
		if (error && w->op->verb != STAN_CLOSE) stan_op_fail(w->op, "%s%s", prefix, error);
		op_awaited_done(w->op);
		mem_free(w);
	}
}

/* It is looked up again, and deliveries may have been lost. */
static void feed_forget_consumer(struct stan_feed *f)
{
	json_decref(f->config);
	f->config = NULL;
	f->repeat_from = 1;
	local_unsubscribe(&f->pull);
}

/* ---- requests ---- */

typedef void feed_done_fn(struct local_call *call, enum err result, const struct local_msg *answer);

static void feed_call(struct stan_feed *f, const char *request, struct slice body, feed_done_fn *done)
{
	f->call.done = done;
	stan_call(&f->leader->account->server, &f->call, body, "%s.%.*s.%.*s", request,
		SLICE_FMT(buf_slice(&f->stream)), SLICE_FMT(buf_slice(&f->consumer)));
}

/* Takes over the reply. Continues with the next step, after an error a little later. */
static void feed_end_call(struct stan_feed *f, json_t *reply, bool has_failed)
{
	if (has_failed) feed_release_waiters(f, "stan: ", json_get_text(reply, "error.description"));
	if (has_failed)
		io_timer_start(feed_io(f), &f->timer, RETRY_NS);
	else
		feed_wake(f);
	json_decref(reply);
}

static bool reply_is_gone(json_t *reply)
{
	return reply_is_error(reply, JS_CONSUMER_NOT_FOUND) || reply_is_error(reply, JS_STREAM_NOT_FOUND);
}

static void feed_deleted(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct stan_feed *f = CONTAINER_OF(call, struct stan_feed, call);
	json_t *reply = stan_call_result(answer);
	bool has_failed = json_get_field(reply, "error") && !reply_is_gone(reply);
	(void)result;
	f->must_delete |= has_failed;
	feed_end_call(f, reply, has_failed);
}

static void feed_flushed(struct local_call *call, enum err result, const struct local_msg *answer)
{
	(void)result;
	(void)answer;
	feed_wake(CONTAINER_OF(call, struct stan_feed, call));
}

static void feed_configured(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct stan_feed *f = CONTAINER_OF(call, struct stan_feed, call);
	json_t *reply = stan_call_result(answer), *config = json_incref(json_get_field(reply, "config"));
	(void)result;
	if (config) {
		json_decref(f->config);
		f->config = config;
		f->group = channel_get(f->leader->account, buf_slice(&f->channel))->group;
	} else {
		feed_forget_consumer(f);
	}
	feed_end_call(f, reply, !config);
}

/* ---- creating and changing the consumer ---- */

static int64_t feed_pending_max(const struct stan_feed *f, int64_t wanted)
{
	const struct stan_account *a = f->leader->account;
	int64_t limit = stations_limits(a->stan->parts.stations, a->account)->max_ack_pending;
	if (limit <= 0 || limit > STAN_IN_FLIGHT_MAX) limit = STAN_IN_FLIGHT_MAX;
	return wanted < limit ? wanted : limit;
}

static void feed_start_print(struct buf *b, const struct feed_start *start, uint64_t last_seq)
{
	static const char *const policies[] = { [START_NEW_ONLY] = "new",
		[START_LAST_RECEIVED] = "last",
		[START_TIME_DELTA] = "by_start_time",
		[START_SEQUENCE] = "by_start_sequence",
		[START_FIRST] = "all" };
	json_put_str(b, "deliver_policy", policies[start->position]);
	if (start->position == START_TIME_DELTA) json_put_time(b, "opt_start_time", start->time_ns);
	if (start->position == START_SEQUENCE)
		json_put_u64(b, "opt_start_seq", u64_max(1, u64_min(start->seq, last_seq + 1)));
}

static void feed_create(struct stan_feed *f, uint64_t last_seq)
{
	const struct stan_member *m = feed_first_member(f);
	struct buf b = { 0 };
	json_begin(&b);
	json_put_text(&b, "stream_name", buf_slice(&f->stream));
	json_begin_object(&b, "config");
	json_put_text(&b, "name", buf_slice(&f->consumer));
	if (f->durable.n) json_put_text(&b, "durable_name", buf_slice(&f->consumer));
	if (!f->durable.n) json_put_u64(&b, "inactive_threshold", ABANDONED_NS);
	feed_start_print(&b, &f->start, last_seq);
	json_put_str(&b, "ack_policy", "explicit");
	json_put_i64(&b, "ack_wait", m->ack_wait_s * (int64_t)NS_PER_S);
	json_put_i64(&b, "max_ack_pending", feed_pending_max(f, m->max_in_flight));
	json_begin_object(&b, "metadata");
	if (!f->queue.n) json_put_text(&b, "stan.client", buf_slice(&m->client->id));
	if (f->queue.n) json_put_text(&b, "stan.queue", buf_slice(&f->queue));
	if (f->durable.n) json_put_text(&b, "stan.durable", buf_slice(&f->durable));
	json_end_object(&b);
	json_end_object(&b);
	json_end_object(&b);
	feed_call(f, "CONSUMER.CREATE", buf_slice(&b), feed_configured);
	buf_deinit(&b);
}

/* Durable subscriptions count against max_subs while they are closed too. */
static void feed_on_stream_info(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct stan_feed *f = CONTAINER_OF(call, struct stan_feed, call);
	struct stan_account *a = f->leader->account;
	json_t *reply = stan_call_result(answer);
	int64_t limit = conf_channel_limits(&a->stan->parts.conf->streaming, buf_slice(&f->channel)).max_subs;
	(void)result;
	if (json_get_field(reply, "error") || list_is_empty(&f->members) || f->must_delete) {
		feed_end_call(f, reply, json_get_field(reply, "error") != NULL);
	} else if (limit && json_get_number(reply, "state.consumer_count") >= limit &&
		   !feed_first_member(f)->is_started) {
		feed_release_waiters(f, "", STAN_TOO_MANY_SUBS);
		feed_end_call(f, reply, true);
	} else {
		if (f->group && f->group != channel_get(a, buf_slice(&f->channel))->group)
			f->start.position = START_FIRST;
		feed_create(f, (uint64_t)json_get_number(reply, "state.last_seq"));
		json_decref(reply);
	}
}

static void feed_on_consumer_info(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct stan_feed *f = CONTAINER_OF(call, struct stan_feed, call);
	json_t *reply = stan_call_result(answer);
	if (reply_is_error(reply, JS_STREAM_NOT_FOUND)) f->start.position = START_FIRST; /* of its successor */
	if (reply_is_gone(reply))
		LIST_EACH (at, &f->members) deliveries_release(CONTAINER_OF(at, struct stan_member, link_by_feed));
	if (reply_is_error(reply, JS_CONSUMER_NOT_FOUND)) {
		call->done = feed_on_stream_info;
		stan_call(&f->leader->account->server, call, SLICE_NULL, "STREAM.INFO.%.*s",
			SLICE_FMT(buf_slice(&f->stream)));
	} else {
		feed_configured(call, result, answer);
	}
	json_decref(reply);
}

/* The consumer waits for the shortest ack_wait of the members. Returns false if nothing has to change. */
static bool feed_update(struct stan_feed *f)
{
	int64_t pending_max = feed_pending_max(f, f->capacity), ack_wait_ns = INT64_MAX;
	LIST_EACH (at, &f->members) {
		int64_t own_ns = CONTAINER_OF(at, struct stan_member, link_by_feed)->ack_wait_s * (int64_t)NS_PER_S;
		if (own_ns < ack_wait_ns) ack_wait_ns = own_ns;
	}
	if (json_get_number(f->config, "max_ack_pending") == pending_max &&
		json_get_number(f->config, "ack_wait") == ack_wait_ns)
		return false;
	json_t *config = json_copy(f->config);
	json_field_set(config, "max_ack_pending", json_integer(pending_max));
	json_field_set(config, "ack_wait", json_integer(ack_wait_ns));
	json_t *request =
		json_pack("{s:s,s:s,s:o}", "stream_name", buf_str(&f->stream), "action", "update", "config", config);
	char *text = json_dumps(request, JSON_COMPACT);
	feed_call(f, "CONSUMER.CREATE", slice_of_str(text), feed_configured);
	free(text);
	json_decref(request);
	return true;
}

/* ---- messages that nobody holds ---- */

static void feed_on_unacknowledged(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct stan_feed *f = CONTAINER_OF(call, struct stan_feed, call);
	json_t *reply = stan_call_result(answer), *messages = json_get_field(reply, "messages");
	bool has_repeated = false;
	(void)result;
	for (size_t i = 0; i < json_array_size(messages); i++) {
		uint64_t seq = (uint64_t)json_get_number(json_array_get(messages, i), "seq");
		if (deliveries_is_held(f, seq)) continue;
		deliveries_repeat(f, seq);
		has_repeated = true;
	}
	if (!messages) feed_forget_consumer(f);
	if (f->repeat_from == 0) f->repeat_from = (uint64_t)json_get_number(reply, "next");
	/* A refused message is due only at the consumer's next reading of the clock. A pull before that gets new ones first. */
	if (has_repeated) feed_call(f, "CONSUMER.INFO", SLICE_NULL, feed_flushed);
	feed_end_call(f, reply, !messages);
}

static void feed_list_unacknowledged(struct stan_feed *f)
{
	struct buf body = { 0 };
	buf_printf(&body, "{\"from\":%llu,\"limit\":1000}", (unsigned long long)f->repeat_from);
	f->repeat_from = 0;
	feed_call(f, "THEBES.CONSUMER.UNACKNOWLEDGED", buf_slice(&body), feed_on_unacknowledged);
	buf_deinit(&body);
}

/* ---- the steps ---- */

static void feed_step(struct io_task *t)
{
	struct stan_feed *f = CONTAINER_OF(t, struct stan_feed, task);
	if (f->reviewed_ns == 0) deliveries_review(f);
	if (local_call_is_pending(&f->call)) return;
	if (f->must_delete) {
		f->must_delete = f->must_flush = false;
		feed_forget_consumer(f);
		feed_call(f, "CONSUMER.DELETE", SLICE_NULL, feed_deleted);
	} else if (list_is_empty(&f->members) && f->must_flush) {
		f->must_flush = false;
		feed_call(f, "CONSUMER.INFO", SLICE_NULL, feed_flushed); /* it is answered when the acks are durable */
	} else if (list_is_empty(&f->members)) {
		feed_release_waiters(f, "", NULL);
		stan_feed_free(f);
	} else if (!f->config) {
		feed_call(f, "CONSUMER.INFO", SLICE_NULL, feed_on_consumer_info);
	} else if (f->capacity == 0 || !feed_update(f)) {
		feed_release_waiters(f, "", NULL);
		if (f->capacity && f->repeat_from)
			feed_list_unacknowledged(f);
		else if (f->capacity)
			deliveries_pull(f);
	}
}

static void stan_feed_on_timer(struct io_timer *t) { feed_wake(CONTAINER_OF(t, struct stan_feed, timer)); }

/* Deliveries and acks may have been lost with a leader. */
void feed_on_pull_end(struct stan_feed *f, enum err why)
{
	if (why != OK) feed_forget_consumer(f);
	io_timer_start(feed_io(f), &f->timer, why == OK ? 0 : RETRY_NS);
}

struct stan_feed *feed_new(struct stan_leader *l, struct slice key, struct slice channel, struct slice consumer)
{
	struct stan_feed *f = NEW(struct stan_feed);
	*f = (struct stan_feed) {
		.leader = l, .repeat_from = 1, .timer.fire = stan_feed_on_timer, .task.run = feed_step
	};
	buf_append_slice(&f->key, key);
	buf_append_slice(&f->channel, channel);
	buf_append_slice(&f->consumer, consumer);
	stan_stream_name(&f->stream, channel);
	list_init(&f->members);
	list_init(&f->waiters);
	deliveries_init(f);
	list_push_back(&l->feeds, &f->link);
	map_put(&l->feeds_by_key, f);
	return f;
}

void stan_feed_free(struct stan_feed *f)
{
	ASSERT(list_is_empty(&f->members) && f->held.count == 0);
	for (struct list *at; (at = list_pop_front(&f->waiters)) != NULL;)
		mem_free(CONTAINER_OF(at, struct feed_waiter, link));
	if (map_get(&f->leader->feeds_by_key, buf_slice(&f->key)) == f)
		(void)map_del(&f->leader->feeds_by_key, buf_slice(&f->key));
	feed_forget_consumer(f);
	local_call_cancel(&f->call);
	io_timer_stop(feed_io(f), &f->timer);
	list_remove_if_linked(&f->task.link);
	list_remove(&f->link);
	map_deinit(&f->held);
	struct buf *texts[] = { &f->key, &f->channel, &f->stream, &f->consumer, &f->queue, &f->durable };
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	mem_free(f);
}
