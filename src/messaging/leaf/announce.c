/* SPDX-License-Identifier: Apache-2.0 */
/* announce — the interest of this side. Each connection counts the subs that it announces, by subject and queue, and sends
 * a line when the count of a queue changes, when a subject gains its first or loses its last sub, or when the guards change. */
#include "leaf_internal.h"

#include "thebes/auth_by_name.h"

#define CANDIDATE_PREFIX SLICE("_GR_.leaf.candidate.")
#define ACK_NOTE_NS SECONDS(2) /* a route in use is noted again, for nodes that have started since */
enum { HUB_KEY_BYTES = 16 };

struct announcement {
	struct list link, link_by_use;
	uint64_t count, sent; /* members; `sent` is what the other side has */
	uint64_t guards_hash; /* of those that the other side has; 0: none */
	uint64_t note_due_ns; /* of acks: the next delivery from then on calls ack_routes_note */
	bool has_queue;
	bool has_named_route; /* of acks: announce_named_acks has announced one */
	size_t key_bytes;
	uint8_t key[]; /* "subject" or "subject queue" */
};

static struct slice announcement_key(const void *item)
{
	const struct announcement *a = item;
	return slice_of(a->key, a->key_bytes);
}

/* ---- announcements ---- */

static struct slice announcement_key_make(struct leaf *l, struct slice subject, struct slice queue)
{
	if (queue.n == 0) return subject;
	struct buf *key = &l->leafs->line;
	buf_clear(key);
	buf_append_slice(key, subject);
	buf_append_byte(key, ' ');
	buf_append_slice(key, queue);
	return buf_slice(key);
}

static struct announcement *announcement_get(struct leaf *l, struct slice subject, struct slice queue)
{
	struct slice key = announcement_key_make(l, subject, queue);
	struct announcement *a = map_get(&l->announced.by_key, key);
	if (a) return a;
	a = mem_zalloc(sizeof *a + key.n);
	a->has_queue = queue.n > 0;
	a->key_bytes = key.n;
	memcpy(a->key, key.p, key.n);
	map_put(&l->announced.by_key, a);
	list_push_back(&l->announced.all, &a->link);
	return a;
}

static bool leaf_announces(const struct leaf *l, const struct sub *s);
static bool sub_is_announced_by(const void *leaf, const struct sub *s) { return leaf_announces(leaf, s); }

static void announcement_print_guards(struct leaf *l, const struct announcement *a, struct buf *to)
{
	struct slice words = announcement_key(a);
	const struct slice subject = leaf_word_next(&words);
	leaf_guards_print(l, subject, leaf_word_next(&words), sub_is_announced_by, to);
}

/* Tells the other side of a change, and frees an announcement that has ended. */
static void announcement_send(struct leaf *l, struct announcement *a)
{
	enum { MEMBERS_MAX = 999999999 };
	uint64_t members = u64_min(a->count + list_is_linked(&a->link_by_use), a->has_queue ? MEMBERS_MAX : 1);
	struct buf guards = { 0 };
	if (a->count) announcement_print_guards(l, a, &guards);
	const uint64_t guards_hash = guards.n ? hash_bytes(guards.p, guards.n, 0) | 1 : 0;
	if (members != a->sent || guards_hash != a->guards_hash) {
		uint8_t end[U64_TEXT_MAX + 1] = " ";
		if (guards.n) leaf_guards_send(l, buf_slice(&guards));
		conn_write(&l->conn, members ? SLICE("LS+ ") : SLICE("LS- "));
		conn_write(&l->conn, announcement_key(a));
		if (members && a->has_queue) conn_write(&l->conn, slice_of(end, 1 + wire_u64_print(end + 1, members)));
		conn_write(&l->conn, WIRE_CRLF);
		a->sent = members;
		a->guards_hash = guards_hash;
	}
	buf_deinit(&guards);
	if (members) return;
	map_del(&l->announced.by_key, announcement_key(a));
	list_remove(&a->link);
	mem_free(a);
}

/* ---- which subs are announced ---- */

static bool leaf_can_announce(const struct leaf *l, struct slice subject, struct slice queue)
{
	enum { VERB_AND_COUNT_BYTES = 32 };
	if (subject.n + queue.n > LEAF_LINE_BYTES_MAX - VERB_AND_COUNT_BYTES) {
		diag_warn_seldom(l->leafs->diag,
			"The subscription to \"%.*s\" gets no messages over the leaf connection to %.*s: its subject "
			"and "
			"queue are too long",
			SLICE_FMT(slice_first(subject, LOGGED_SUBJECT_BYTES_MAX)),
			SLICE_FMT(buf_slice(&l->other.name)));
		return false;
	}
	return !leaf_keeps_both_ways(l, subject) && leaf_rules_allow_some(&l->receives, subject);
}

/* Acks are announced for single consumers (announce_acks). The others serve only the clients of this cluster. */
static bool private_sub_is_served(const struct sub *s)
{
	return !slice_has_prefix(s->subject, SLICE("$JS.ACK.")) && !slice_has_prefix(s->subject, SLICE("$JS.FC.")) &&
	       !slice_has_prefix(s->subject, SLICE("$SYS.")) && !s->is_of_copy;
}

/* The result must be the same when the sub is added and removed, or announce_again must run in between. */
static bool leaf_announces(const struct leaf *l, const struct sub *s)
{
	bool is_for_loops = slice_has_prefix(s->subject, SLICE(LOOP_PREFIX));
	if (s->sink == &l->sink || s->leaf == SUB_PEER_HUB || s->role == SUB_IMPORTING_GROUP) return false;
	if (s->is_private && (!l->serves_streams || !private_sub_is_served(s))) return false;
	if (l->is_spoke && s->is_remote && s->leaf != SUB_SPOKE && !(s->leaf == SUB_HUB && is_for_loops)) return false;
	if (s->leaf != SUB_NO_LEAF) {
		struct slice cluster = sink_leaf(s->sink, s).cluster;
		if ((l->is_isolated && s->leaf != SUB_GATEWAY) ||
			(cluster.n && slice_eq(cluster, buf_slice(&l->other.cluster))))
			return false;
	}
	return is_for_loops ? s->subject.n <= LEAF_NAME_BYTES_MAX && s->queue.n == 0
			    : leaf_can_announce(l, s->subject, s->queue);
}

static struct slice leaf_stream_queue(const struct leaf *l)
{
	return l->shares_streams ? buf_slice(&l->leafs->stream_queue) : SLICE_NULL;
}

/* Each message would take both ways. A watch must not close a connection, so its timer does. */
static void leaf_check_gateway(struct leaf *l, const struct sub *s)
{
	if (!slice_eq(sink_leaf(s->sink, s).cluster, buf_slice(&l->other.cluster))) return;
	l->is_beside_gateway = true;
	io_timer_start(l->leafs->io, &l->timer, 0);
}

static void leaf_count_sub(struct leaf *l, const struct sub *s, uint32_t before, uint32_t now)
{
	if (s->leaf == SUB_GATEWAY && now) leaf_check_gateway(l, s);
	if (!leaf_announces(l, s)) return;
	struct slice queue =
		s->is_private && s->queue.n == 0 && s->role != SUB_SHADOW ? leaf_stream_queue(l) : s->queue;
	struct announcement *a = announcement_get(l, s->subject, queue);
	a->count = a->count + now - u64_min(before, a->count);
	if (!l->announced.is_recounting) announcement_send(l, a);
}

static void account_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	struct leaf_account *a = CONTAINER_OF(w, struct leaf_account, watch);
	if (a->replay_to) {
		leaf_count_sub(a->replay_to, s, before, now);
		return;
	}
	a->leafs->host.net->work += a->open_count;
	LIST_EACH (at, &a->open) leaf_count_sub(CONTAINER_OF(at, struct leaf, link_by_account), s, before, now);
}

void announce_again(struct leaf *l)
{
	if (l->is_private) return;
	struct leaf_announced *all = &l->announced;
	LIST_EACH (at, &all->all) CONTAINER_OF(at, struct announcement, link)->count = 0;
	all->is_recounting = true;
	l->home->replay_to = l;
	router_interest_replay(&l->home->account->router, &l->home->watch);
	l->home->replay_to = NULL;
	all->is_recounting = false;
	LIST_EACH_SAFE (at, &all->all) announcement_send(l, CONTAINER_OF(at, struct announcement, link));
}

/* ---- acks ---- */

/* Most messages in a row belong to one consumer. Returns NULL if the last used announcement is for another. */
static struct announcement *ack_last_used(const struct leaf *l, struct slice prefix)
{
	if (list_is_empty(&l->announced.by_use)) return NULL;
	struct announcement *last = CONTAINER_OF(l->announced.by_use.prev, struct announcement, link_by_use);
	return last->key_bytes > prefix.n && slice_has_prefix(announcement_key(last), prefix) ? last : NULL;
}

static struct slice ack_pattern(struct leaf *l, struct slice prefix)
{
	struct buf *pattern = &l->leafs->queues;
	buf_clear(pattern);
	buf_append_slice(pattern, prefix);
	buf_append_byte(pattern, '>');
	return buf_slice(pattern);
}

void announce_ack_route(struct leaf *l, struct slice prefix)
{
	struct leaf_announced *all = &l->announced;
	struct slice pattern = ack_pattern(l, prefix);
	if (!subject_is_valid(pattern) || !leaf_can_announce(l, pattern, leaf_stream_queue(l))) return;
	struct announcement *a = announcement_get(l, pattern, leaf_stream_queue(l));
	all->ack_count += !list_is_linked(&a->link_by_use);
	list_remove_if_linked(&a->link_by_use);
	list_push_back(&all->by_use, &a->link_by_use);
	announcement_send(l, a);
	if (all->ack_count <= LEAF_ACK_SUBJECTS_MAX) return;
	all->ack_count--;
	diag_warn_seldom(l->leafs->diag,
		"More than %d consumers have delivered over the leaf connection to %s: acks for the least recent one "
		"are "
		"dropped until it delivers again",
		LEAF_ACK_SUBJECTS_MAX, buf_str(&l->other.name));
	announcement_send(l, CONTAINER_OF(list_pop_front(&all->by_use), struct announcement, link_by_use));
}

void announce_acks(struct leaf *l, struct slice reply)
{
	struct slice prefix = leaf_ack_prefix(reply);
	if (prefix.n == 0) return;
	if (!ack_last_used(l, prefix)) announce_ack_route(l, prefix);
	struct announcement *a = ack_last_used(l, prefix);
	uint64_t now = io_now_ns(l->leafs->io);
	if (!a) return;
	const bool has_got_name =
		!a->has_named_route && account_has_named_partition(l->home->account, ack_short_stream(prefix));
	if (now < a->note_due_ns && !has_got_name) return;
	a->note_due_ns = now + ACK_NOTE_NS;
	ack_routes_note(l, prefix);
	a->has_named_route = announce_named_acks(l, reply); /* the two last used routes are never the oldest */
}

bool announce_has_acks(struct leaf *l, struct slice subject)
{
	struct slice prefix = leaf_ack_prefix(subject);
	if (prefix.n == 0 || ack_last_used(l, prefix)) return prefix.n > 0;
	struct slice key = announcement_key_make(l, ack_pattern(l, prefix), leaf_stream_queue(l));
	const struct announcement *a = map_get(&l->announced.by_key, key);
	return a && list_is_linked(&a->link_by_use);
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
		announce_again(l);
	}
}

/* ---- accounts ---- */

struct slice leaf_account_key(const void *item) { return ((const struct leaf_account *)item)->account->name; }

static struct leaf_account *leaf_account_ref(struct leafs *s, struct account *account)
{
	struct leaf_account *a = map_get(&s->accounts, account->name);
	if (!a) {
		struct buf subject = { 0 };
		a = NEW(struct leaf_account);
		*a = (struct leaf_account) {
			.leafs = s, .account = account, .watch.on_sub = account_on_sub, .loop_sub.sink = &s->idle_sink
		};
		list_init(&a->open);
		map_put(&s->accounts, a);
		buf_printf(&subject, LOOP_PREFIX "%016llx%08x", (unsigned long long)io_random_u64(s->io),
			(unsigned)io_random_u64(s->io));
		enum err e = router_subscribe(&account->router, &a->loop_sub, buf_slice(&subject), SLICE_NULL);
		ASSERT(e == OK);
		buf_deinit(&subject);
		router_interest_watch_add(&account->router, &a->watch);
	}
	a->refs++;
	return a;
}

void leaf_account_unref(struct leaf_account *a)
{
	if (!a || --a->refs > 0) return;
	router_interest_watch_remove(&a->watch);
	notices_deinit(&a->candidates);
	router_unsubscribe(&a->loop_sub);
	map_del(&a->leafs->accounts, a->account->name);
	mem_free(a);
}

void announce_begin(struct leaf *l)
{
	if (l->is_private) return;
	struct leafs *s = l->leafs;
	struct leaf_account *a = l->home = leaf_account_ref(s, l->session.account);
	map_init(&l->announced.by_key, io_random_u64(s->io), announcement_key);
	list_init(&l->announced.all);
	list_init(&l->announced.by_use);
	l->shares_streams = l->is_spoke && leafs_are_clustered(s);
	if (l->shares_streams && !a->candidates.router)
		notices_init(&a->candidates, s->io, &a->account->router, CANDIDATE_PREFIX, account_on_candidates);
	if (l->shares_streams) candidacy_post(l);
	l->serves_streams = !l->shares_streams || candidacy_wins(l);
	list_push_back(&a->open, &l->link_by_account);
	a->open_count++;
	ack_routes_resume(l); /* first: a worker may send its ack as soon as anything else works again */
	announce_again(l);
}

void announce_end(struct leaf *l)
{
	if (l->is_private) return;
	list_remove(&l->link_by_account);
	l->home->open_count--;
	router_unsubscribe(&l->candidacy);
	LIST_EACH_SAFE (at, &l->announced.all) mem_free(CONTAINER_OF(at, struct announcement, link));
	map_deinit(&l->announced.by_key);
	l->announced = (struct leaf_announced) { 0 };
}
