/* SPDX-License-Identifier: Apache-2.0 */
/* On a node with JetStream: follows the private subs of streams and of the API, and announces their patterns to the nodes
 * without JetStream. */
#include "proxy_internal.h"

static struct slice offer_key(const void *item)
{
	const struct offer *o = item;
	return slice_of(o->pattern, o->pattern_bytes);
}

/* The other private subs are imports, which each node has itself, and those that serve only the clients of this node. */
static bool sub_is_offered(const struct sub *s)
{
	static const char *const own[] = { "$SYS.REQ.", "_GR_.", "_STAN.", "$memphis_" };
	if (!s->is_private || s->role != SUB_RECEIVER) return false;
	for (size_t i = 0; i < COUNT_OF(own); i++)
		if (slice_has_prefix(s->subject, slice_of_str(own[i]))) return false;
	return true;
}

static void offer_send(const struct proxy_account *a, const struct offer *o, struct slice node_id)
{
	const struct proxy_frame f = {
		.op = o->subs.count ? PROXY_OFFER : PROXY_WITHDRAW, .account = a->account->name, .pattern = offer_key(o)
	};
	const struct lane_label label = { .owner = &a->account->lanes, .kind = LANE_INTEREST };
	(void)proxy_send(a->proxy, node_id, &f, &label, SIZE_MAX);
}

static void offer_announce(const struct proxy_account *a, const struct offer *o)
{
	struct cluster_node node;
	for (const struct list *at = NULL; cluster_next(a->proxy->cluster, &at, &node);)
		if (node.has_no_jetstream) offer_send(a, o, node.node_id);
}

static void offer_free(struct offer *o)
{
	array_deinit(&o->subs);
	mem_free(o);
}

static void offers_add(struct proxy_account *a, struct sub *s)
{
	struct offer *o = map_get(&a->patterns, s->subject);
	if (!o) {
		o = mem_zalloc(sizeof *o + s->subject.n);
		o->pattern_bytes = s->subject.n;
		memcpy(o->pattern, s->subject.p, s->subject.n);
		map_put(&a->patterns, o);
	}
	array_push(&o->subs, s);
	if (o->subs.count == 1) offer_announce(a, o);
}

static void offers_remove(struct proxy_account *a, const struct sub *s)
{
	struct offer *o = map_get(&a->patterns, s->subject);
	size_t at = 0;
	ASSERT(o);
	while (at < o->subs.count && o->subs.items[at] != s) at++;
	ASSERT(at < o->subs.count);
	o->subs.items[at] = o->subs.items[--o->subs.count];
	if (o->subs.count) return;
	offer_announce(a, o);
	offer_free(map_del(&a->patterns, s->subject));
}

static void offers_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	struct proxy_account *a = CONTAINER_OF(w, struct proxy_account, watch);
	if (!sub_is_offered(s) || (before == 0) == (now == 0)) return;
	if (now)
		offers_add(a, (struct sub *)(uintptr_t)s);
	else
		offers_remove(a, s);
}

void offers_account_open(struct proxy_account *a)
{
	map_init(&a->patterns, a->proxy->auth->seed, offer_key);
	a->watch.on_sub = offers_on_sub;
	router_interest_watch_add(&a->account->router, &a->watch);
	router_interest_replay(&a->account->router, &a->watch);
}

void offers_account_close(struct proxy_account *a)
{
	struct offer *o;
	for (size_t at = 0; (o = map_next(&a->patterns, &at)) != NULL;) offer_free(o);
	if (a->stranger.account) auth_session_release(&a->stranger);
}

void offers_send_all(struct proxy *p, struct slice node_id)
{
	const struct proxy_account *a;
	const struct offer *o;
	for (size_t i = 0; (a = map_next(&p->accounts, &i)) != NULL;)
		for (size_t k = 0; (o = map_next(&a->patterns, &k)) != NULL;) offer_send(a, o, node_id);
}
