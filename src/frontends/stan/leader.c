/* SPDX-License-Identifier: Apache-2.0 */
/* Receives the forwarded requests on the catalogue's leader, runs those of each client in order, and writes objects. */
#include "leader.h"

#include <stdio.h>

#include "thebes/auth_principal.h"

enum { CLIENT_OPS_MAX = 4096, TICKS_PER_REVIEW = 2, TICKS_PER_IDLE_CHECK = 5 };

static stan_step *const first_steps[STAN_VERB_COUNT] = {
	[STAN_CONNECT] = stan_client_connect,
	[STAN_SUBSCRIBE] = member_subscribe,
	[STAN_UNSUBSCRIBE] = member_unsubscribe,
	[STAN_SUBSCRIPTION_CLOSE] = member_unsubscribe,
	[STAN_CLOSE] = stan_client_close,
};

static void leader_reply(struct stan_leader *l, struct slice reply, enum stan_verb verb, struct slice error)
{
	struct buf body = { 0 };
	if (error.n) diag_count(l->account->stan->diag, COUNTER_stan_refused);
	stan_put_error(&body, verb, error);
	(void)stan_send(l->account, (struct reply_to) { reply, MSG_FOR_CLIENTS }, SLICE_NULL, buf_slice(&body));
	buf_deinit(&body);
}

/* ---- writes ---- */

/* It outlives the leader's state, because the catalogue completes every request. */
struct leader_write {
	struct list link;   /* not linked: the state is gone */
	struct stan_op *op; /* borrowed, may be NULL */
	struct stan *stan;  /* borrowed while it is linked */
	struct object_req req;
};

static void leader_write_done(struct object_req *r)
{
	struct leader_write *w = CONTAINER_OF(r, struct leader_write, req);
	bool has_failed = r->result != OK && r->error.id != JS_OBJECT_NOT_FOUND;
	bool is_open = r->result == ERR_NOT_LEADER || r->result == ERR_UNKNOWN_OUTCOME;
	if (list_is_linked(&w->link)) {
		list_remove(&w->link);
		/* The op then stays unanswered until the state is dropped, and its node sends the request again. */
		w->stan->has_followed |= is_open;
		if (w->op && has_failed)
			stan_op_fail(w->op, "stan: the request cannot be stored: %s",
				r->result == ERR_INVALID ? r->error.text : err_text(r->result));
		if (w->op && !is_open) op_awaited_done(w->op);
	}
	mem_free(w);
}

void leader_write(struct stan_leader *l, struct stan_op *op, const char *kind, struct slice name, struct slice json)
{
	struct leader_write *w = NEW(struct leader_write);
	const struct object_change change = { .kind = slice_of_str(kind),
		.account = l->account->account->name,
		.name = name,
		.json = json,
		.changed_by = op ? op->envelope.user : SLICE_NULL,
		.expected_revision = OBJECT_ANY_REVISION };
	*w = (struct leader_write) { .op = op, .stan = l->account->stan, .req.done = leader_write_done };
	list_push_back(&l->writes, &w->link);
	if (op) op->awaited_count++;
	(json.n ? object_put : object_delete)(w->stan->parts.catalogue, &change, &w->req);
}

/* ---- clients ---- */

static struct slice stan_client_key(const void *item) { return buf_slice(&((const struct stan_client *)item)->id); }
static struct slice stan_member_key(const void *item) { return slice_of_str(((const struct stan_member *)item)->id); }
static struct slice stan_feed_key(const void *item) { return buf_slice(&((const struct stan_feed *)item)->key); }

struct stan_client *leader_client_get(struct stan_leader *l, struct slice id)
{
	struct stan_client *c = map_get(&l->clients, id);
	if (c) return c;
	c = NEW(struct stan_client);
	c->leader = l;
	buf_append_slice(&c->id, id);
	list_init(&c->members);
	list_init(&c->ops);
	map_put(&l->clients, c);
	return c;
}

static void stan_op_free(struct stan_op *op)
{
	io_timer_stop(stan_io(op->client->leader->account), &op->timer);
	list_remove_if_linked(&op->task.link);
	list_remove(&op->link);
	op->client->op_count--;
	buf_deinit(&op->bytes);
	buf_deinit(&op->reply);
	buf_deinit(&op->error);
	mem_free(op);
}

static void stan_client_free(struct stan_client *c)
{
	LIST_EACH_SAFE (at, &c->ops) stan_op_free(CONTAINER_OF(at, struct stan_op, link));
	LIST_EACH_SAFE (at, &c->members) member_free(CONTAINER_OF(at, struct stan_member, link_by_client));
	io_timer_stop(stan_io(c->leader->account), &c->heartbeat);
	local_close(&c->rights);
	struct buf *texts[] = { &c->id, &c->user, &c->inbox, &c->request_id };
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	mem_free(c);
}

/* ---- requests ---- */

bool op_is_of_owner(const struct stan_op *op)
{
	return op->client->is_registered && principal_is_owner(op->envelope.user, buf_slice(&op->client->user));
}

void stan_op_fail(struct stan_op *op, const char *format, ...)
{
	va_list ap;
	if (op->error.n) return;
	va_start(ap, format);
	buf_vprintf(&op->error, format, ap);
	va_end(ap);
}

static void op_run(struct io_task *t)
{
	struct stan_op *op = CONTAINER_OF(t, struct stan_op, task);
	if (op->awaited_count == 0) op->next(op);
}

static void op_on_timer(struct io_timer *t) { op_run(&CONTAINER_OF(t, struct stan_op, timer)->task); }

void op_continue(struct stan_op *op, stan_step *step, uint64_t delay_ns)
{
	struct io *io = stan_io(op->client->leader->account);
	op->next = step;
	io_timer_stop(io, &op->timer);
	if (delay_ns)
		io_timer_start(io, &op->timer, delay_ns);
	else
		io_defer(io, &op->task);
}

void op_awaited_done(struct stan_op *op)
{
	ASSERT(op->awaited_count > 0);
	if (--op->awaited_count == 0) op_continue(op, op->next, 0);
}

/* Consecutive requests about subscriptions run together if they have the same verb. All others run alone. */
static void client_start_ops(struct stan_client *c)
{
	const struct stan_op *first = CONTAINER_OF(c->ops.next, struct stan_op, link);
	LIST_EACH (at, &c->ops) {
		struct stan_op *op = CONTAINER_OF(at, struct stan_op, link);
		if (op != first && (op->verb != first->verb || op->verb == STAN_CONNECT || op->verb == STAN_CLOSE))
			return;
		if (!op->is_started) op_continue(op, first_steps[op->verb], 0);
		op->is_started = true;
	}
}

void op_finish(struct stan_op *op, struct slice answer)
{
	struct stan_client *c = op->client;
	ASSERT(op->awaited_count == 0);
	if (op->error.n)
		leader_reply(c->leader, buf_slice(&op->reply), op->verb, buf_slice(&op->error));
	else
		(void)stan_send(c->leader->account, (struct reply_to) { buf_slice(&op->reply), MSG_FOR_CLIENTS },
			SLICE_NULL, answer);
	stan_op_free(op);
	if (c->op_count) {
		client_start_ops(c);
	} else if (!c->is_registered) {
		ASSERT(list_is_empty(&c->members));
		(void)map_del(&c->leader->clients, buf_slice(&c->id));
		stan_client_free(c);
	}
}

void op_finish_empty(struct stan_op *op) { op_finish(op, SLICE_NULL); }

/* `bytes` is a valid envelope. Its reply subject is unique in the cluster, and the same for each attempt. */
static void stan_op_add(struct stan_client *c, struct slice bytes, struct slice reply)
{
	struct stan_op *op = NEW(struct stan_op);
	*op = (struct stan_op) { .client = c, .timer.fire = op_on_timer, .task.run = op_run };
	buf_append_slice(&op->bytes, bytes);
	buf_append_slice(&op->reply, reply);
	(void)snprintf(op->id, sizeof op->id, "%016llx%016llx", (unsigned long long)hash_bytes(reply.p, reply.n, 1),
		(unsigned long long)hash_bytes(reply.p, reply.n, 2));
	bool is_decoded = stan_decode(STAN_ENVELOPE, buf_slice(&op->bytes), &op->envelope);
	op->verb = (enum stan_verb)op->envelope.verb;
	is_decoded = is_decoded && stan_decode(op->verb, op->envelope.data, &op->request);
	ASSERT(is_decoded);
	list_push_back(&c->ops, &op->link);
	c->op_count++;
	client_start_ops(c);
}

void leader_close_client(struct stan_client *c)
{
	struct buf bytes = { 0 };
	stan_put_envelope(&bytes, &(struct stan_request) { .verb = STAN_CLOSE, .user = buf_slice(&c->user) });
	stan_op_add(c, buf_slice(&bytes), SLICE_NULL);
	buf_deinit(&bytes);
}

static bool client_has_op(const struct stan_client *c, struct slice reply)
{
	LIST_EACH (at, &c->ops)
		if (slice_eq(buf_slice(&CONTAINER_OF(at, struct stan_op, link)->reply), reply)) return true;
	return false;
}

static void leader_on_ping(struct stan_leader *l, struct slice user, struct slice conn_id, struct slice reply)
{
	struct buf key = { 0 };
	registration_key_print(&key, user, SLICE_NULL, conn_id);
	const struct registration *r = map_get(&l->account->registrations, buf_slice(&key));
	struct stan_client *c = r ? map_get(&l->clients, buf_slice(&r->client_id)) : NULL;
	buf_deinit(&key);
	if (c) stan_client_on_ping(c);
	leader_reply(
		l, reply, STAN_PING, c ? SLICE_NULL : SLICE("client has been replaced or is no longer registered"));
}

void leader_on_notice(struct stan_account *a, const struct stan_request *envelope, const struct stan_request *q)
{
	struct stan_member *m = envelope->verb == STAN_ACK ? map_get(&a->leader->members, envelope->token) : NULL;
	struct stan_client *c = envelope->verb == STAN_HEARTBEAT ? map_get(&a->leader->clients, envelope->token) : NULL;
	if (m && principal_is_owner(envelope->user, buf_slice(&m->client->user)) &&
		slice_eq(buf_slice(&m->feed->channel), q->channel))
		deliveries_ack(m, q->seq);
	if (c && c->is_registered && principal_is_owner(envelope->user, buf_slice(&c->user)))
		stan_client_on_heartbeat(c);
}

/* A deposed leader gives no answer: that its clients are unknown may be wrong already. */
static bool leader_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct stan_leader *l = CONTAINER_OF(sink, struct stan_leader, sink);
	const struct stan *s = l->account->stan;
	struct stan_request envelope, q;
	(void)sub;
	if (m->to.n || !slice_eq(m->subject, STAN_LEADER_SUBJECT) || (m->flags & MSG_NOT_PRIVATE)) return false;
	if (!catalogue_is_leader(s->parts.catalogue) || s->has_followed) return false;
	if (!stan_decode(STAN_ENVELOPE, m->payload, &envelope) || (uint32_t)envelope.verb >= STAN_ENVELOPE)
		return false;
	enum stan_verb verb = (enum stan_verb)envelope.verb;
	if (!stan_decode(verb, envelope.data, &q) || stan_request_problem(verb, &q)) return false;
	if (verb == STAN_PING) {
		leader_on_ping(l, envelope.user, q.conn_id, m->reply);
	} else if (!first_steps[verb]) {
		leader_on_notice(l->account, &envelope, &q);
	} else {
		struct stan_client *c = leader_client_get(l, q.client_id);
		if (client_has_op(c, m->reply)) return true;
		if (c->op_count < CLIENT_OPS_MAX)
			stan_op_add(c, m->payload, m->reply);
		else
			leader_reply(l, m->reply, verb, SLICE(STAN_BUSY));
	}
	return true;
}

/* ---- leading ---- */

static void leader_load(
	struct stan_leader *l, const char *kind, void (*load)(struct stan_leader *, const struct object *))
{
	size_t count;
	const struct object **all =
		objects_list(l->account->stan->parts.catalogue, slice_of_str(kind), l->account->account->name, &count);
	for (size_t i = 0; i < count; i++) load(l, all[i]);
	mem_free(all);
}

void leader_start(struct stan_account *a)
{
	static const struct sink_ops ops = { .deliver = leader_deliver };
	struct stan_leader *l = a->leader = NEW(struct stan_leader);
	*l = (struct stan_leader) { .account = a, .sink = { &ops }, .sub.sink = &l->sink };
	map_init(&l->clients, a->stan->seed, stan_client_key);
	map_init(&l->members, a->stan->seed, stan_member_key);
	map_init(&l->feeds_by_key, a->stan->seed, stan_feed_key);
	list_init(&l->feeds);
	list_init(&l->writes);
	pool_init(&l->held_pool, sizeof(struct held_message), 4096);
	idle_channels_init(l);
	leader_load(l, STAN_CLIENT_KIND, stan_client_load);
	leader_load(l, STAN_SUBSCRIPTION_KIND, member_load);
	enum err e = router_subscribe(&a->account->router, &l->sub, STAN_LEADER_SUBJECT, SLICE_NULL);
	ASSERT(e == OK);
}

void leader_stop(struct stan_account *a)
{
	struct stan_leader *l = a->leader;
	struct stan_client *c;
	if (!l) return;
	a->leader = NULL;
	router_unsubscribe(&l->sub);
	while (list_pop_front(&l->writes)) continue;
	for (size_t i = 0; (c = map_next(&l->clients, &i)) != NULL;) stan_client_free(c);
	LIST_EACH_SAFE (at, &l->feeds) stan_feed_free(CONTAINER_OF(at, struct stan_feed, link));
	pool_deinit(&l->held_pool);
	idle_channels_deinit(l);
	map_deinit(&l->clients);
	map_deinit(&l->members);
	map_deinit(&l->feeds_by_key);
	buf_deinit(&l->subject);
	buf_deinit(&l->body);
	mem_free(l);
}

void leader_tick(struct stan_account *a)
{
	if (a->stan->tick_count % TICKS_PER_IDLE_CHECK == 0) idle_channels_check(a->leader);
	if (a->stan->tick_count % TICKS_PER_REVIEW) return;
	LIST_EACH (at, &a->leader->feeds) deliveries_review(CONTAINER_OF(at, struct stan_feed, link));
}
