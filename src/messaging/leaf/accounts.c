/* SPDX-License-Identifier: Apache-2.0 */
/* accounts — what the leaf connections of one account share: the table of its interest, which follows the router, the
 * subject that detects loops, and the choice of the connection that serves the streams of a cluster. */
#include "leaf_internal.h"

#define CANDIDATE_PREFIX SLICE("_GR_.leaf.candidate.")
enum { HUB_KEY_BYTES = 16, SCAN_SUBS_EACH_STEP = 2048, SCAN_STEP_WORK = SCAN_SUBS_EACH_STEP * 300 };

/* ---- which connections announce a sub ---- */

/* A server that names no cluster is an origin of its own. */
static uint64_t leaf_origin_of(const struct leafs *s, struct sink_leaf link)
{
	const uint64_t seed = s->accounts.seed;
	return link.cluster.n ? hash_bytes(link.cluster.p, link.cluster.n, seed) | 1 : (link.id + 1) << 1;
}

/* Acks are announced for single consumers (announce_acks). The others serve only the clients of this cluster. */
static bool private_sub_is_served(const struct sub *s)
{
	return !slice_has_prefix(s->subject, SLICE("$JS.ACK.")) && !slice_has_prefix(s->subject, SLICE("$JS.FC.")) &&
	       !slice_has_prefix(s->subject, SLICE("$SYS.")) && !s->is_of_copy;
}

static enum leaf_kind sub_leaf_kind(const struct sub *s)
{
	if (s->is_private) return s->queue.n || s->role == SUB_SHADOW ? LEAF_KIND_PRIVATE : LEAF_KIND_STREAM;
	if (s->leaf == SUB_SPOKE || (s->leaf == SUB_HUB && slice_has_prefix(s->subject, SLICE(LOOP_PREFIX))))
		return LEAF_KIND_SPOKE;
	if (s->leaf == SUB_HUB || s->leaf == SUB_PEER_SPOKE) return LEAF_KIND_DISTANT;
	return s->is_remote ? LEAF_KIND_REMOTE : LEAF_KIND_LOCAL;
}

/* Returns false if no connection announces the sub. The result is the same when it is added and removed. */
static bool sub_leaf_source(const struct leafs *all, const struct sub *s, struct leaf_source *out)
{
	if (s->leaf == SUB_PEER_HUB || s->role == SUB_IMPORTING_GROUP) return false;
	if (s->is_private && !private_sub_is_served(s)) return false;
	*out = (struct leaf_source) { .kind = sub_leaf_kind(s) };
	if (s->leaf == SUB_NO_LEAF) return true;

	const struct sink_leaf link = sink_leaf(s->sink, s);
	if (link.cluster.n || s->leaf == SUB_SPOKE || s->leaf == SUB_HUB) out->origin = leaf_origin_of(all, link);
	return true;
}

static void leaf_derive_view(struct leaf *l)
{
	unsigned kinds = 1u << LEAF_KIND_LOCAL;
	if (!l->is_isolated) kinds |= 1u << LEAF_KIND_SPOKE;
	if (!l->is_isolated && !l->is_spoke) kinds |= 1u << LEAF_KIND_DISTANT;
	if (!l->is_spoke) kinds |= 1u << LEAF_KIND_REMOTE;
	if (l->serves_streams)
		kinds |=
			1u << LEAF_KIND_PRIVATE | 1u << (l->shares_streams ? LEAF_KIND_STREAM_QUEUE : LEAF_KIND_STREAM);
	l->announced.view = (struct leaf_view) { leaf_origin_of(l->leafs, sink_leaf(&l->sink, NULL)), kinds };
}

bool leaf_announces_sub(const void *leaf, const struct sub *s)
{
	const struct leaf *l = leaf;
	struct leaf_source source;
	if (!sub_leaf_source(l->leafs, s, &source)) return false;
	if (source.kind == LEAF_KIND_STREAM && l->shares_streams) source.kind = LEAF_KIND_STREAM_QUEUE;
	return leaf_view_includes(l->announced.view, source);
}

/* ---- gateways to the cluster of a connection ---- */

struct gateway_interest {
	uint64_t origin, sub_count;
};

static struct slice gateway_interest_key(const void *item)
{
	return map_key_u64(&((const struct gateway_interest *)item)->origin);
}

/* Each message would take both ways. A watch must not close a connection, so its timer does. */
static void leaf_check_gateway(struct leaf *l)
{
	if (!map_get(&l->home->gateways, map_key_u64(&l->announced.view.origin))) return;
	l->is_beside_gateway = true;
	io_timer_start(l->leafs->io, &l->timer, 0);
}

static void account_count_gateway_sub(struct leaf_account *a, uint64_t origin, bool is_added)
{
	struct gateway_interest *g = map_get(&a->gateways, map_key_u64(&origin));
	if (!g) {
		ASSERT(is_added);
		g = NEW(struct gateway_interest);
		g->origin = origin;
		map_put(&a->gateways, g);
		LIST_EACH (at, &a->open) leaf_check_gateway(CONTAINER_OF(at, struct leaf, link_by_account));
	}
	g->sub_count = is_added ? g->sub_count + 1 : g->sub_count - 1;
	if (g->sub_count == 0) mem_free(map_del(&a->gateways, gateway_interest_key(g)));
}

/* ---- following the router ---- */

static void account_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	struct leaf_account *a = CONTAINER_OF(w, struct leaf_account, watch);
	struct leaf_source source;
	if (!router_scan_has_passed(&a->scan, s) || !sub_leaf_source(a->leafs, s, &source)) return;
	if (s->leaf == SUB_GATEWAY && (before == 0) != (now == 0)) account_count_gateway_sub(a, source.origin, now > 0);

	/* The mark of a queue comes first, so that none of its jobs is taken for an ordinary message. */
	if (s->is_of_queue) leaf_table_count(&a->table, s->subject, JOB_SITES_QUEUE, source, before, now);
	leaf_table_count(&a->table, s->subject, s->queue, source, before, now);
	if (source.kind == LEAF_KIND_STREAM && leafs_are_clustered(a->leafs)) {
		source.kind = LEAF_KIND_STREAM_QUEUE;
		if (s->is_of_queue) leaf_table_count(&a->table, s->subject, JOB_SITES_QUEUE, source, before, now);
		leaf_table_count(&a->table, s->subject, buf_slice(&a->leafs->stream_queue), source, before, now);
	}
	announce_changes(a);
}

/* Fills the table with the subs that the account had before its first connection. */
static void account_scan(struct fair_step *step)
{
	struct leaf_account *a = CONTAINER_OF(step, struct leaf_account, scan_step);
	step_share_spend(&a->share, SCAN_STEP_WORK);
	router_scan_advance(&a->scan, &a->account->router, &a->watch, SCAN_SUBS_EACH_STEP);
	if (!a->scan.is_complete) fair_step_queue(&a->share, step);
}

/* ---- the connection that serves the streams of a cluster ---- */

/* The text of a candidate is the key of the hub, the time of connecting, and the node: the lowest for a key wins. A hub
 * does not name its cluster, so the key is made of what is the same on all of its nodes. */
static void candidacy_post(struct leaf *l)
{
	struct buf hub = { 0 }, text = { 0 };
	buf_printf(&hub, "%zu %s %s %s", l->remote ? remote_rank(l->remote) : 0, buf_str(&l->other.cluster),
		buf_str(&l->other.domain), buf_str(&l->other.account));
	buf_printf(&text, "%016llx.%016llx.%.*s.%llu", (unsigned long long)hash_bytes(hub.p, hub.n, 0),
		(unsigned long long)io_wall_ns(l->leafs->io), SLICE_FMT(l->leafs->host.info->server_id),
		(unsigned long long)l->id);
	l->candidacy.sink = &l->leafs->idle_sink;
	notices_post(&l->home->candidates, &l->candidacy, buf_slice(&text));
	buf_deinit(&hub);
	buf_deinit(&text);
}

static bool candidacy_wins(const struct leaf *l)
{
	struct slice own = slice_from(l->candidacy.subject, CANDIDATE_PREFIX.n);
	LIST_EACH (at, &l->home->candidates.texts) {
		struct slice text = CONTAINER_OF(at, struct notice, link)->text;
		if (slice_has_prefix(text, slice_first(own, HUB_KEY_BYTES)) && slice_cmp(text, own) < 0) return false;
	}
	return true;
}

static void account_on_candidates(struct io_timer *t)
{
	struct leaf_account *a = CONTAINER_OF(t, struct leaf_account, candidates.timer);
	LIST_EACH (at, &a->open) {
		struct leaf *l = CONTAINER_OF(at, struct leaf, link_by_account);
		if (!l->shares_streams || l->serves_streams == candidacy_wins(l)) continue;
		l->serves_streams = !l->serves_streams;
		leaf_line(l, DIAG_DEBUG, "%s the hub's messages for the streams of this cluster",
			l->serves_streams ? "Receives" : "No longer receives");
		leaf_derive_view(l);
		announce_again(l);
	}
}

/* ---- joining and leaving ---- */

struct slice leaf_account_key(const void *item) { return ((const struct leaf_account *)item)->account->name; }

static struct leaf_account *leaf_account_new(struct leafs *s, struct account *account)
{
	struct leaf_account *a = NEW(struct leaf_account);
	*a = (struct leaf_account) { .leafs = s,
		.account = account,
		.watch.on_sub = account_on_sub,
		.scan_step.run = account_scan,
		.loop_sub.sink = &s->idle_sink };
	list_init(&a->open);
	list_init(&a->idle);
	leaf_table_init(&a->table, io_random_u64(s->io));
	map_init(&a->gateways, s->accounts.seed, gateway_interest_key);
	step_share_init(&a->share, &s->steps);
	map_put(&s->accounts, a);

	struct buf subject = { 0 };
	buf_printf(&subject, LOOP_PREFIX "%016llx%08x", (unsigned long long)io_random_u64(s->io),
		(unsigned)io_random_u64(s->io));
	enum err e = router_subscribe(&account->router, &a->loop_sub, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);

	router_interest_watch_add(&account->router, &a->watch);
	account_scan(&a->scan_step);
	return a;
}

void leaf_account_join(struct leaf *l)
{
	if (l->is_private) return;
	struct leafs *s = l->leafs;
	struct leaf_account *a = map_get(&s->accounts, l->session.account->name);
	if (!a) a = leaf_account_new(s, l->session.account);
	l->home = a;
	a->refs++;

	l->shares_streams = l->is_spoke && leafs_are_clustered(s);
	if (l->shares_streams && !a->candidates.router)
		notices_init(&a->candidates, s->io, &a->account->router, CANDIDATE_PREFIX, account_on_candidates);
	if (l->shares_streams) candidacy_post(l);
	l->serves_streams = !l->shares_streams || candidacy_wins(l);

	leaf_derive_view(l);
	list_push_back(&a->open, &l->link_by_account);
	a->open_count++;
	leaf_check_gateway(l);
	announce_begin(l);
}

void leaf_account_leave(struct leaf *l)
{
	if (l->is_private) return;
	list_remove(&l->link_by_account);
	l->home->open_count--;
	announce_end(l);
	router_unsubscribe(&l->candidacy);
}

/* Releases everything but the table. A further connection of the account gets a new leaf_account. */
static void leaf_account_close(struct leaf_account *a)
{
	struct gateway_interest *g;
	router_interest_watch_remove(&a->watch);
	fair_step_cancel(&a->scan_step);
	step_share_deinit(&a->share);
	notices_deinit(&a->candidates);
	router_unsubscribe(&a->loop_sub);
	for (size_t at = 0; (g = map_next(&a->gateways, &at)) != NULL;) mem_free(g);
	map_deinit(&a->gateways);
	map_del(&a->leafs->accounts, a->account->name);
}

bool leaf_account_release(struct leaf *l)
{
	enum { ITEMS_EACH_CALL = 4096 };
	struct leaf_account *a = l->home;
	if (!a) return true;
	l->leafs->host.net->work += size_min(a->table.id_count, ITEMS_EACH_CALL) / 4;
	if (!leaf_cursor_drop(&l->announced.cursor, &a->table, ITEMS_EACH_CALL)) return false;

	if (a->refs > 0 && --a->refs == 0) leaf_account_close(a);
	if (a->refs == 0 && !leaf_table_drop(&a->table, ITEMS_EACH_CALL)) return false;
	if (a->refs == 0) mem_free(a);
	l->home = NULL;
	return true;
}
