/* SPDX-License-Identifier: Apache-2.0 */
/* ack_routes — remembers which consumers have delivered to which other side, so that an ack may also arrive over a later
 * connection. Three sources fill the table of a node:
 *
 *   its own deliveries              the connection breaks, and comes back
 *   messages of the other nodes     the other side moves to this node, or a worker to another node of that side
 *   the other side, if it is Thebes this node has restarted
 *
 * The last one uses two subjects in `LS+` lines: KEEP asks the other side to hold a route,
 * and with RETURN it gives the route back on each new connection. */
#include "leaf_internal.h"

#define SHARE_SUBJECT SLICE("_GR_.leaf.acks")
#define KEEP_PREFIX SLICE("_GR_.acks.keep.")
#define RETURN_PREFIX SLICE("_GR_.acks.return.")
enum { ROUTES_MAX = 100000, SHARE_BYTES_MAX = 32 * 1024, PREFIX_BYTES_MAX = 1024 };

/* Whose consumer a route leads to. The value is the first byte of its key. */
enum route_owner { OWNER_HERE = 'h', OWNER_THERE = 't' };

/* The other side of connections, by leaf.side_id. */
struct ack_side {
	uint64_t id;
	struct list routes; /* of struct ack_route (owned), the last used last */
	struct map by_key;
};

struct ack_route {
	struct ack_side *side; /* borrowed */
	struct list link_by_side, link_by_use;
	size_t key_bytes;
	uint8_t key[]; /* the owner, and `$JS.ACK.stream.consumer.` or the same with FC */
};

static struct slice ack_side_key(const void *item) { return map_key_u64(&((const struct ack_side *)item)->id); }

static struct slice ack_route_key(const void *item)
{
	const struct ack_route *r = item;
	return slice_of(r->key, r->key_bytes);
}

/* ---- the table ---- */

static void ack_route_free(struct ack_routes *all, struct ack_route *r)
{
	struct ack_side *side = r->side;
	map_del(&side->by_key, ack_route_key(r));
	list_remove(&r->link_by_side);
	list_remove(&r->link_by_use);
	mem_free(r);
	all->count--;
	if (!list_is_empty(&side->routes)) return;
	map_del(&all->sides, ack_side_key(side));
	map_deinit(&side->by_key);
	mem_free(side);
}

static struct ack_side *ack_side_get(struct ack_routes *all, uint64_t id)
{
	struct ack_side *side = map_get(&all->sides, map_key_u64(&id));
	if (side) return side;
	side = NEW(struct ack_side);
	side->id = id;
	list_init(&side->routes);
	map_init(&side->by_key, all->sides.seed, ack_route_key);
	map_put(&all->sides, side);
	return side;
}

/* Adds the route, or marks it as the last used. Forgets the oldest one beyond the limits. */
static void ack_route_put(struct leafs *s, uint64_t side_id, enum route_owner owner, struct slice prefix)
{
	struct ack_routes *all = &s->acks;
	uint8_t key[1 + PREFIX_BYTES_MAX] = { (uint8_t)owner };
	if (prefix.n > PREFIX_BYTES_MAX) return;
	memcpy(key + 1, prefix.p, prefix.n);
	struct ack_side *side = ack_side_get(all, side_id);
	struct ack_route *r = map_get(&side->by_key, slice_of(key, 1 + prefix.n));
	if (!r) {
		r = mem_zalloc(sizeof *r + 1 + prefix.n);
		r->side = side;
		r->key_bytes = 1 + prefix.n;
		memcpy(r->key, key, r->key_bytes);
		map_put(&side->by_key, r);
		all->count++;
	}
	list_remove_if_linked(&r->link_by_side);
	list_remove_if_linked(&r->link_by_use);
	list_push_back(&side->routes, &r->link_by_side);
	list_push_back(&all->by_use, &r->link_by_use);
	if (side->by_key.count > LEAF_ACK_SUBJECTS_MAX)
		ack_route_free(all, CONTAINER_OF(side->routes.next, struct ack_route, link_by_side));
	else if (all->count > ROUTES_MAX)
		ack_route_free(all, CONTAINER_OF(all->by_use.next, struct ack_route, link_by_use));
	else
		return;
	diag_warn_seldom(s->diag,
		"More than %d consumers have delivered to one other server, or %d to all: after a new leaf connection, "
		"the least recent one redelivers its unacknowledged messages",
		LEAF_ACK_SUBJECTS_MAX, ROUTES_MAX);
}

/* Returns true for exactly the result of leaf_ack_prefix, without wildcards. */
static bool ack_prefix_is_valid(struct slice prefix)
{
	return leaf_subject_is_ack(prefix) && leaf_ack_prefix(prefix).n == prefix.n &&
	       subject_is_literal(slice_first(prefix, prefix.n - 1));
}

/* ---- the other nodes: each line of a message is the id of a side, a blank, and the prefix ---- */

static void ack_routes_share(struct io_timer *t)
{
	struct leafs *s = CONTAINER_OF(t, struct leafs, acks.timer);
	struct account *account = s->host.auth->global;
	struct buf lines = s->acks.unshared;
	s->acks.unshared = (struct buf) { 0 };
	for (struct slice rest = buf_slice(&lines); rest.n;) {
		size_t n = size_min(rest.n, SHARE_BYTES_MAX);
		while (rest.p[n - 1] != '\n') n++;
		(void)router_publish(&account->router,
			&(struct msg) {
				.subject = SHARE_SUBJECT, .payload = slice_first(rest, n), .account = account });
		rest = slice_from(rest, n);
	}
	buf_deinit(&lines);
}

static void ack_routes_learn(struct leafs *s, struct slice line)
{
	uint64_t side_id;
	struct slice id = leaf_word_next(&line), prefix = leaf_word_next(&line);
	if (slice_to_u64(id, &side_id) != OK || !ack_prefix_is_valid(prefix)) return;
	ack_route_put(s, side_id, OWNER_HERE, prefix);
	LIST_EACH (at, &s->all) {
		struct leaf *l = CONTAINER_OF(at, struct leaf, link);
		if (l->state == LEAF_OPEN && !l->is_private && l->side_id == side_id) announce_ack_route(l, prefix);
	}
}

static bool ack_routes_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct leafs *s = CONTAINER_OF(sink, struct leafs, acks.sink);
	struct slice rest = m->payload;
	(void)sub;
	if (!(m->flags & MSG_FROM_PEER) || m->to.n || m->audience != MSG_FOR_ALL) return false;
	for (ptrdiff_t end; (end = slice_find(rest, '\n')) >= 0; rest = slice_from(rest, (size_t)end + 1))
		ack_routes_learn(s, slice_first(rest, (size_t)end));
	return true;
}

/* ---- the other side ---- */

static void ack_route_send(struct leaf *l, struct slice verb, struct slice prefix)
{
	if (!l->other.is_thebes) return;
	conn_write(&l->conn, SLICE("LS+ "));
	conn_write(&l->conn, verb);
	conn_write(&l->conn, prefix);
	conn_write(&l->conn, SLICE(">\r\n"));
}

bool ack_routes_on_interest(struct leaf *l, struct slice subject)
{
	bool is_kept = slice_has_prefix(subject, KEEP_PREFIX);
	if (!is_kept && !slice_has_prefix(subject, RETURN_PREFIX)) return false;
	struct slice prefix = leaf_ack_prefix(slice_from(subject, is_kept ? KEEP_PREFIX.n : RETURN_PREFIX.n));
	/* A returned route is only a claim, so it must give no access that the other side lacks. */
	if (!ack_prefix_is_valid(prefix) || (!is_kept && !leaf_may_pull(l, prefix))) return true;
	ack_route_put(l->leafs, l->side_id, is_kept ? OWNER_THERE : OWNER_HERE, prefix);
	if (!is_kept) announce_ack_route(l, prefix);
	return true;
}

void ack_routes_note(struct leaf *l, struct slice prefix)
{
	struct leafs *s = l->leafs;
	ack_route_put(s, l->side_id, OWNER_HERE, prefix);
	ack_route_send(l, KEEP_PREFIX, prefix);
	if (!leafs_are_clustered(s) || s->is_closed) return;
	buf_printf(&s->acks.unshared, "%llu %.*s\n", (unsigned long long)l->side_id, SLICE_FMT(prefix));
	if (!io_timer_is_armed(&s->acks.timer)) io_timer_start(s->io, &s->acks.timer, 0);
}

/* The same on all nodes of this cluster, and for all nodes of the other. A hub does not name its cluster. */
static uint64_t leaf_side_id(const struct leaf *l)
{
	struct buf text = { 0 };
	const struct leaf_other *o = &l->other;
	const struct slice parts[] = { l->session.account->name, auth_session_name(&l->opening.own_user),
		buf_slice(&o->cluster), buf_slice(&o->domain), buf_slice(&o->account) };
	buf_printf(&text, "%zu", l->remote ? 1 + remote_rank(l->remote) : 0);
	for (size_t i = 0; i < COUNT_OF(parts); i++) buf_printf(&text, " %zu %.*s", parts[i].n, SLICE_FMT(parts[i]));
	uint64_t id = hash_bytes(text.p, text.n, 0);
	buf_deinit(&text);
	return id;
}

void ack_routes_resume(struct leaf *l)
{
	l->side_id = leaf_side_id(l);
	struct ack_side *side = map_get(&l->leafs->acks.sides, map_key_u64(&l->side_id));
	if (!side) return;
	l->conn.net->work += side->by_key.count;
	LIST_EACH (at, &side->routes) {
		struct slice key = ack_route_key(CONTAINER_OF(at, struct ack_route, link_by_side));
		bool is_here = key.p[0] == OWNER_HERE;
		ack_route_send(l, is_here ? KEEP_PREFIX : RETURN_PREFIX, slice_from(key, 1));
		if (is_here) announce_ack_route(l, slice_from(key, 1));
	}
}

/* ---- lifecycle ---- */

void ack_routes_open(struct leafs *s)
{
	static const struct sink_ops ops = { .deliver = ack_routes_deliver };
	struct ack_routes *all = &s->acks;
	*all = (struct ack_routes) { .sink = { &ops }, .sub.sink = &all->sink, .timer.fire = ack_routes_share };
	map_init(&all->sides, s->host.auth->seed, ack_side_key);
	list_init(&all->by_use);
}

void ack_routes_configure(struct leafs *s)
{
	bool has_sides = leafs_conf(s)->listen.is_on || leafs_conf(s)->remote_count;
	if (!has_sides || !leafs_are_clustered(s) || s->is_closed || sub_is_active(&s->acks.sub)) return;
	enum err e = router_subscribe(&s->host.auth->global->router, &s->acks.sub, SHARE_SUBJECT, SLICE_NULL);
	ASSERT(e == OK);
}

void ack_routes_close(struct leafs *s)
{
	router_unsubscribe(&s->acks.sub);
	io_timer_stop(s->io, &s->acks.timer);
}

void ack_routes_deinit(struct ack_routes *all)
{
	while (all->count) ack_route_free(all, CONTAINER_OF(all->by_use.next, struct ack_route, link_by_use));
	map_deinit(&all->sides);
	buf_deinit(&all->unshared);
}
