/* SPDX-License-Identifier: Apache-2.0 */
/* interest — subscriptions of local clients are announced to the other nodes; theirs become remote subs in the routers
 * of this node. */
#include "cluster_internal.h"

struct slice cluster_account_key(const void *item) { return ((const struct cluster_account *)item)->account->name; }

struct slice remote_sub_key(const void *item)
{
	const struct remote_sub *s = item;
	return slice_of(s->key, s->key_bytes);
}

/* ---- local interest ---- */

/* Leaf connections detect loops by interest in these subjects, which carry no messages. */
static bool interest_may_pass(const struct cluster_account *a, enum cluster_way way, struct slice subject)
{
	return permissions_let_pass(a->cluster, way, a->account, subject) || slice_has_prefix(subject, SLICE("$LDS."));
}

/* Interest that may not be imported is announced as none, which withdraws it after a reload. */
static void interest_send(struct cluster_account *a, const struct route_interest *i)
{
	struct cluster *c = a->cluster;
	struct route_interest sent = *i;
	const struct lane_label label = { .owner = &a->account->lanes, .kind = LANE_INTEREST };
	if (i->account.n > UINT16_MAX || i->subject.n > UINT16_MAX || i->queue.n > UINT16_MAX) {
		diag_warn_seldom(c->diag,
			"The subscription to \"%.*s\" gets no messages from other nodes: its subject, queue or account "
			"is "
			"too long",
			SLICE_FMT(slice_first(i->subject, LOGGED_BYTES_MAX)));
		return;
	}
	if (!interest_may_pass(a, CLUSTER_IMPORT, i->subject)) sent.count = 0;
	if (i->guards.n > UINT16_MAX) sent.guards = SLICE_NULL;
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state != ROUTE_OPEN || r->channel != CLUSTER_MESSAGES) continue;
		if (c->replay_to && c->replay_to != r) continue;
		buf_clear(&c->body);
		route_interest_append(&c->body, &sent);
		const struct slice body = buf_slice(&c->body);
		backlog_send(r, &label, ROUTE_INTEREST, &body, 1);
	}
}

static void interest_announce(struct interest_watch *w, struct slice subject, struct slice queue, uint32_t count)
{
	struct cluster_account *a = CONTAINER_OF(w, struct cluster_account, watch);
	struct buf guards = { 0 };
	if (count) router_guards_print(&a->account->router, subject, queue, &guards);
	const struct route_interest i = { .count = count,
		.account = a->account->name,
		.subject = subject,
		.queue = queue,
		.guards = buf_slice(&guards) };
	interest_send(a, &i);
	buf_deinit(&guards);
}

/* The interest of each leaf connection is announced apart, because no message may return to the cluster that sent it. */
static void interest_announce_leaf(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	struct cluster_account *a = CONTAINER_OF(w, struct cluster_account, watch);
	struct buf guards = { 0 };
	(void)before;
	if (s->leaf != SUB_SPOKE && s->leaf != SUB_HUB) return;
	if (now && s->sink->ops->print_guard) s->sink->ops->print_guard(s->sink, s, &guards);
	const struct route_interest i = { .count = now,
		.account = a->account->name,
		.subject = s->subject,
		.queue = s->queue,
		.leaf = s->leaf == SUB_HUB ? SUB_PEER_HUB : SUB_PEER_SPOKE,
		.source = sink_leaf(s->sink, s),
		.guards = buf_slice(&guards) };
	interest_send(a, &i);
	buf_deinit(&guards);
}

struct cluster_account *cluster_account_get(struct cluster *c, struct slice name)
{
	struct cluster_account *a = map_get(&c->accounts, name);
	if (a) return a;
	a = NEW(struct cluster_account);
	a->cluster = c;
	a->account = auth_account_get(c->host.auth, name);
	a->account->router.diag = c->diag;
	a->watch.on_interest = interest_announce;
	a->watch.on_sub = interest_announce_leaf;
	map_put(&c->accounts, a);
	router_interest_watch_add(&a->account->router, &a->watch);
	router_interest_replay(&a->account->router, &a->watch);
	return a;
}

void interest_watch_accounts(struct cluster *c)
{
	LIST_EACH (at, &c->host.auth->account_list)
		(void)cluster_account_get(c, CONTAINER_OF(at, struct account, link)->name);
}

void interest_free_accounts(struct cluster *c)
{
	struct cluster_account *a;
	for (size_t at = 0; (a = map_next(&c->accounts, &at)) != NULL;) {
		router_interest_watch_remove(&a->watch);
		mem_free(a);
	}
	map_deinit(&c->accounts);
}

void interest_send_all(struct route *r)
{
	struct cluster *c = r->cluster;
	struct cluster_account *a;
	c->replay_to = r;
	for (size_t at = 0; (a = map_next(&c->accounts, &at)) != NULL;)
		router_interest_replay(&a->account->router, &a->watch);
	c->replay_to = NULL;
}

/* ---- remote interest ---- */

static void remote_sub_free(struct remote_sub *s)
{
	router_unsubscribe(&s->sub);
	buf_deinit(&s->guards);
	mem_free(s);
}

/* Interest that may not be exported is kept outside the router, for a reload that allows it. */
static void remote_sub_apply(struct remote_sub *s, const struct route_interest *i)
{
	if (!interest_may_pass(s->account, CLUSTER_EXPORT, i->subject)) {
		router_unsubscribe(&s->sub);
	} else if (!sub_is_active(&s->sub)) {
		enum err e = router_subscribe(&s->account->account->router, &s->sub, i->subject, i->queue);
		ASSERT(e == OK); /* the subject was checked */
	}
}

static void remote_sub_add(struct route *r, const struct route_interest *i)
{
	struct remote_sub *s = mem_zalloc(sizeof *s + i->key.n);
	s->account = cluster_account_get(r->cluster, i->account);
	s->key_bytes = i->key.n;
	memcpy(s->key, i->key.p, i->key.n);
	s->sub.sink = &r->sink;
	s->sub.is_remote = true;
	s->sub.weight = i->count;
	s->sub.leaf = (uint8_t)i->leaf;
	if (i->guards.n) buf_append_slice(&s->guards, i->guards);
	s->source = (struct sink_leaf) { slice_from(remote_sub_key(s), i->key.n - i->source.cluster.n), i->source.id };
	map_put(&r->subs, s); /* first, because the router may notify watchers at once */
	remote_sub_apply(s, i);
}

static void remote_sub_update(struct remote_sub *s, const struct route_interest *i)
{
	router_weight_set(&s->sub, i->count);
	if (slice_eq(buf_slice(&s->guards), i->guards)) return;
	buf_clear(&s->guards);
	buf_append_slice(&s->guards, i->guards);
	router_rights_changed(&s->sub);
}

static void remote_subs_apply(struct route *r)
{
	struct buf body = { 0 };
	struct remote_sub *s;
	for (size_t at = 0; (s = map_next(&r->subs, &at)) != NULL;) {
		struct route_interest i;
		buf_clear(&body);
		buf_append_le32(&body, s->sub.weight);
		buf_append_slice(&body, remote_sub_key(s));
		bool is_valid = route_interest_decode(buf_slice(&body), &i);
		ASSERT(is_valid);
		remote_sub_apply(s, &i);
	}
	buf_deinit(&body);
}

void interest_reload(struct cluster *c)
{
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state != ROUTE_OPEN || r->channel != CLUSTER_MESSAGES) continue;
		remote_subs_apply(r);
		interest_send_all(r);
	}
}

void interest_on_frame(struct route *r, struct slice body)
{
	struct route_interest i;
	if (!route_interest_decode(body, &i)) {
		route_close(r, "it sent a malformed frame");
		return;
	}
	struct remote_sub *s = map_get(&r->subs, i.key);
	r->cluster->host.net->work += 1 + i.subject.n / 8; /* as for a client's subscription */
	if (i.count == 0 && s) {
		map_del(&r->subs, i.key);
		remote_sub_free(s);
	} else if (s) {
		remote_sub_update(s, &i);
	} else if (i.count) {
		remote_sub_add(r, &i);
	}
}

/* As for clients: removing a million subscriptions takes seconds. */
bool remote_subs_drop(struct route *r)
{
	enum { BYTES_MAX = 64 * 1024, BYTES_EACH = 16 };
	struct remote_sub *s;
	size_t bytes = 0;
	while (bytes < BYTES_MAX && (s = map_next(&r->subs, &r->subs_at)) != NULL) {
		bytes += BYTES_EACH + s->key_bytes;
		remote_sub_free(s);
	}
	return bytes < BYTES_MAX;
}
