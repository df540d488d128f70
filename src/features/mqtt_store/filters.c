/* SPDX-License-Identifier: Apache-2.0 */
/* A subscription must get the messages of MQTT clients and those of NATS clients on every node, each once. So a
 * filter subscribes twice: in the leader's own router, which finds all filters of a message at once, and in that of
 * the account, through which the messages of NATS clients arrive. There all filters are one queue group, so a
 * message arrives once, and no consumer takes a filter for its receiver.
 *
 * That group only observes requests. Otherwise a session that cannot answer would turn "no responders" into a
 * time-out. A filter with a client that can answer joins a second group, which counts as a responder and delivers
 * nothing. */
#include "leader.h"

enum {
	OWN_SUB,
	ACCOUNT_SUB,
	ROUTER_COST_BYTES = 512, /* of a subject in both routers, besides its text */
	SUBSCRIPTION_COST_BYTES = sizeof(struct mqtt_subscription) + 64,
};

struct mqtt_responder {
	struct mqtt_leader *leader; /* borrowed */
	struct sink sink;
	struct sub sub, parent_sub;
};
enum { RESPONDER_COST_BYTES = sizeof(struct mqtt_responder) + ROUTER_COST_BYTES / 2 };

/* A wildcard at the beginning does not match a topic that begins with `$` (MQTT-4.7.2-1). */
static bool sub_hides(const struct sub *sub, const struct msg *m)
{
	const bool is_open = sub->subject.p[0] == '*' ? sub->subject.n == 1 || sub->subject.p[1] == '.'
						      : slice_eq(sub->subject, SLICE(">"));
	return is_open && m->subject.p[0] == '$';
}

/* ---- responders ---- */

static bool responder_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	const struct mqtt_responder *r = CONTAINER_OF(sink, struct mqtt_responder, sink);
	return m->reply.n && !sub_hides(sub, m) && mqtt_publish_is_for_sessions(r->leader, m);
}

static void responder_subscribe(struct mqtt_responder *r, struct sub *sub, struct slice subject)
{
	sub->sink = &r->sink;
	const enum err e = router_subscribe(
		&r->leader->account->account->router, sub, subject, buf_slice(&r->leader->responder_queue));
	ASSERT(e == OK);
}

/* The filters `#` and `+/#` are those of monitors, and would be responders to every request of the account. */
static void filter_add_responder(struct mqtt_filter *f)
{
	static const struct sink_ops ops = { .deliver = responder_deliver };
	const struct slice subject = f->subs[OWN_SUB].subject;
	f->responder_count++;
	if (f->responder || slice_eq(subject, SLICE(">")) || slice_eq(subject, SLICE("*.>"))) return;

	struct mqtt_responder *r = f->responder = NEW(struct mqtt_responder);
	*r = (struct mqtt_responder) { .leader = f->leader, .sink = { &ops } };
	f->leader->totals.memory_bytes += RESPONDER_COST_BYTES;
	responder_subscribe(r, &r->sub, subject);
	if (f->parent_subs) responder_subscribe(r, &r->parent_sub, f->parent_subs[OWN_SUB].subject);
}

static void filter_remove_responder(struct mqtt_filter *f)
{
	ASSERT(f->responder_count > 0);
	f->responder_count--;
	if (f->responder_count || !f->responder) return;

	router_unsubscribe(&f->responder->sub);
	router_unsubscribe(&f->responder->parent_sub);
	f->leader->totals.memory_bytes -= RESPONDER_COST_BYTES;
	mem_free(f->responder);
	f->responder = NULL;
}

void mqtt_session_set_responder(struct mqtt_session *s, bool is_responder)
{
	if (s->is_responder == is_responder) return;
	s->is_responder = is_responder;
	LIST_EACH (at, &s->subscriptions) {
		struct mqtt_filter *f = CONTAINER_OF(at, struct mqtt_subscription, link_by_session)->filter;
		if (is_responder)
			filter_add_responder(f);
		else
			filter_remove_responder(f);
	}
}

/* ---- filters ---- */

static bool filter_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct mqtt_filter *f = CONTAINER_OF(sink, struct mqtt_filter, sink);
	if (sub_hides(sub, m)) return false;
	if (sub->router != &f->leader->router) return mqtt_publish_from_nats(f->leader, m);
	buf_append(&f->leader->matches, &f, sizeof(struct mqtt_filter *));
	return true;
}

size_t mqtt_filters_match(struct mqtt_leader *l, struct slice subject, struct mqtt_filter *const **out)
{
	buf_clear(&l->matches);
	const size_t count = router_publish(&l->router, &(struct msg) { .subject = subject });
	*out = (struct mqtt_filter *const *)(void *)l->matches.p;
	return count;
}

static size_t filter_cost(const struct mqtt_filter *f)
{
	return sizeof *f + f->name.n + (f->parent_subs ? 2 : 1) * (ROUTER_COST_BYTES + 4 * f->name.n);
}

static void filter_subscribe(struct mqtt_filter *f, struct sub subs[2], struct slice subject)
{
	subs[OWN_SUB].sink = subs[ACCOUNT_SUB].sink = &f->sink;
	enum err e = router_subscribe(&f->leader->router, &subs[OWN_SUB], subject, SLICE_NULL);
	if (e == OK)
		e = router_subscribe(&f->leader->account->account->router, &subs[ACCOUNT_SUB], subject,
			buf_slice(&f->leader->queue));
	ASSERT(e == OK);
}

/* Returns NULL if the filter is invalid. */
static struct mqtt_filter *filter_get(struct mqtt_leader *l, struct slice name)
{
	static const struct sink_ops ops = { .deliver = filter_deliver };
	struct mqtt_filter *f = map_get(&l->filters, name);
	struct mqtt_pattern pattern;
	struct buf room = { 0 };
	if (!f && mqtt_pattern_parse(name, &room, &pattern)) {
		f = mem_zalloc(sizeof *f + 1 + name.n);
		f->leader = l;
		f->sink.ops = &ops;
		f->text[0] = MQTT_GROUP_MARK;
		f->name = slice_of(memcpy(f->text + 1, name.p, name.n), name.n);
		if (pattern.share.n) f->group_name = slice_of(f->text, 1 + name.n);
		if (pattern.parent.n) f->parent_subs = mem_zalloc(sizeof f->subs);
		list_init(&f->subscriptions);
		map_put(&l->filters, f);
		l->totals.memory_bytes += filter_cost(f);
		filter_subscribe(f, f->subs, pattern.subject);
		if (f->parent_subs) filter_subscribe(f, f->parent_subs, pattern.parent);
	}
	buf_deinit(&room);
	return f;
}

static void filter_free(struct mqtt_leader *l, struct mqtt_filter *f)
{
	ASSERT(!f->responder);
	for (size_t i = 0; i < COUNT_OF(f->subs); i++) {
		router_unsubscribe(&f->subs[i]);
		if (f->parent_subs) router_unsubscribe(&f->parent_subs[i]);
	}
	(void)map_del(&l->filters, f->name);
	l->totals.memory_bytes -= filter_cost(f);
	mem_free(f->parent_subs);
	mem_free(f);
}

/* ---- subscriptions ---- */

static struct slice subscription_pair(const void *item)
{
	return slice_of(item, offsetof(struct mqtt_subscription, link_by_session));
}

struct mqtt_subscription *mqtt_subscription_find(
	const struct mqtt_leader *l, struct mqtt_session *s, struct slice filter)
{
	const struct mqtt_subscription key = { .session = s, .filter = map_get(&l->filters, filter) };
	return key.filter ? map_get(&l->subscriptions, subscription_pair(&key)) : NULL;
}

void mqtt_subscription_record(struct mqtt_leader *l, const struct mqtt_subscription *u)
{
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_SUBSCRIBE, .session = u->session->number,
					.name = u->filter->name, .flags = u->options, .id = u->id });
}

static struct mqtt_subscription *subscription_add(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_filter *f)
{
	struct mqtt_subscription *u = NEW(struct mqtt_subscription);
	*u = (struct mqtt_subscription) { .session = s, .filter = f };
	list_push_back(&s->subscriptions, &u->link_by_session);
	list_push_back(&f->subscriptions, &u->link_by_filter);
	map_put(&l->subscriptions, u);
	f->count++;
	if (s->is_responder) filter_add_responder(f);
	s->subscription_count++;
	s->shared_count += f->group_name.n > 0;
	l->totals.memory_bytes += SUBSCRIPTION_COST_BYTES + f->name.n;
	return u;
}

struct mqtt_subscription *mqtt_subscription_set(
	struct mqtt_leader *l, struct mqtt_session *s, struct slice filter, uint8_t options, uint32_t id)
{
	struct mqtt_filter *f = filter_get(l, filter);
	struct mqtt_subscription *u = mqtt_subscription_find(l, s, filter);
	if (!f) return NULL;
	if (l->phase == LEADER_SERVING && f->group_name.n && !map_get(&l->by_name, f->group_name)) {
		struct mqtt_session *group = mqtt_session_new(l, ++l->store.last_id, f->group_name);
		group->expiry_s = MQTT_NEVER_EXPIRES;
		mqtt_session_record(l, group, 0);
	}
	if (!u) u = subscription_add(l, s, f);
	u->options = options;
	u->id = id;
	mqtt_subscription_record(l, u);
	return u;
}

void mqtt_subscription_remove(struct mqtt_leader *l, struct mqtt_subscription *u)
{
	struct mqtt_filter *f = u->filter;
	struct mqtt_session *s = u->session;
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_UNSUBSCRIBE, .session = s->number, .name = f->name });
	(void)map_del(&l->subscriptions, subscription_pair(u));
	list_remove(&u->link_by_session);
	list_remove(&u->link_by_filter);
	s->subscription_count--;
	s->shared_count -= f->group_name.n > 0;
	l->totals.memory_bytes -= SUBSCRIPTION_COST_BYTES + f->name.n;
	mem_free(u);
	if (s->is_responder) filter_remove_responder(f);
	if (--f->count) return;
	struct mqtt_session *group =
		l->phase == LEADER_SERVING && f->group_name.n ? map_get(&l->by_name, f->group_name) : NULL;
	if (group) mqtt_session_free(l, group);
	filter_free(l, f);
}

static struct slice filter_key(const void *item) { return ((const struct mqtt_filter *)item)->name; }

void mqtt_filters_init(struct mqtt_leader *l)
{
	router_init(&l->router, l->stores->seed);
	/* The leaders of other clusters need a copy too, so each has a name of its own. */
	const unsigned long long name = io_random_u64(l->stores->io);
	buf_printf(&l->queue, "%.*s%016llx", SLICE_FMT(QUEUE_OF_OBSERVERS), name);
	buf_printf(&l->responder_queue, "%.*s%016llx", SLICE_FMT(QUEUE_WITHOUT_DELIVERIES), name);
	map_init(&l->filters, l->stores->seed, filter_key);
	map_init(&l->subscriptions, l->stores->seed, subscription_pair);
}

void mqtt_filters_deinit(struct mqtt_leader *l)
{
	router_deinit(&l->router);
	map_deinit(&l->filters);
	map_deinit(&l->subscriptions);
	buf_deinit(&l->matches);
	buf_deinit(&l->queue);
	buf_deinit(&l->responder_queue);
}
