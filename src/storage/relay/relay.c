/* SPDX-License-Identifier: Apache-2.0 */
/* The leader of each group, and the messages that wait for one or for the interest in their reply subject. */
#include "envelope.h"
#include "thebes/auth_accounts.h"
#include "thebes/congestion.h"
#include "thebes/fair_queue.h"
#include "thebes/no_responders.h"

#define RETRY_NS MILLIS(10)
/* A route takes this much even when it is stalled, and otherwise this much more than core messages can fill. */
#define LINK_RESERVE_BYTES (8 * MIB)
#define HELD_BYTES_SLOW (1 * MIB) /* of one group */
#define HELD_BYTES_MAX (32 * MIB)
#define HELD_BYTES_OF_ACCOUNT_MAX (HELD_BYTES_MAX / 4 * 3) /* the rest is kept for the other accounts */

/* Exists while a leader is known or messages are held. */
struct relay_group {
	uint64_t id;
	uint64_t own_term;            /* 0: this node does not lead */
	uint64_t leader, leader_term; /* the newest announcement of another node; 0: none */
	/* The next newest, until it is withdrawn. A sole voter of another history may have a higher term than the leader (S31). */
	uint64_t rival, rival_term;
	struct list held;  /* of struct held_msg (owned) */
	struct list early; /* the same, for requests that relay_is_early; they delay no others */
	struct list link_by_holding;
	const struct relay *relay;    /* borrowed */
	struct congestion congestion; /* of `held` */
	size_t held_bytes;            /* in `held` */
	int64_t released_bytes;       /* from `held`, so far */
	uint64_t account_hash;        /* of the first message in `held` */
	uint64_t progress_ns;         /* when `held` began, or it or the route to the leader last moved */
	bool is_releasing;
};

struct held_msg {
	struct list link;
	uint64_t until_ns, from;
	struct lane_label lane;
	size_t bytes;
	uint8_t frame[];
};

/* ---- groups ---- */

static struct slice relay_group_key(const void *item) { return map_key_u64(&((const struct relay_group *)item)->id); }

static struct relay_group *relay_group_find(const struct relay *relay, uint64_t id)
{
	return map_get(&relay->groups, map_key_u64(&id));
}

static const struct relay_group *relay_group_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct relay_group, congestion);
}

static int64_t relay_group_room_bytes(const struct congestion *q)
{
	return (int64_t)HELD_BYTES_SLOW - (int64_t)relay_group_of_congestion(q)->held_bytes;
}

static uint64_t relay_group_idle_ns(const struct congestion *q)
{
	const struct relay_group *g = relay_group_of_congestion(q);
	return io_now_ns(g->relay->peers->io) - g->progress_ns;
}

static int64_t relay_group_released_bytes(const struct congestion *q)
{
	return relay_group_of_congestion(q)->released_bytes;
}

static void relay_group_free(struct relay_group *g)
{
	congestion_deinit(&g->congestion);
	mem_free(g);
}

static struct relay_group *relay_group_get(struct relay *relay, uint64_t id)
{
	static const struct congestion_ops ops = { relay_group_room_bytes, relay_group_idle_ns,
		relay_group_released_bytes };
	struct relay_group *g = relay_group_find(relay, id);
	if (g) return g;
	g = NEW(struct relay_group);
	g->id = id;
	g->relay = relay;
	g->congestion.ops = &ops;
	list_init(&g->held);
	list_init(&g->early);
	map_put(&relay->groups, g);
	return g;
}

static bool relay_group_is_empty(const struct relay_group *g)
{
	return list_is_empty(&g->held) && list_is_empty(&g->early);
}

/* Releases the held messages in the next turn, or frees a group that is not needed any more. */
static void relay_group_changed(struct relay *relay, struct relay_group *g)
{
	ASSERT((g->leader == 0) == (g->leader_term == 0));
	ASSERT(list_is_linked(&g->link_by_holding) || relay_group_is_empty(g));
	if (list_is_linked(&g->link_by_holding)) {
		io_timer_start(relay->peers->io, &relay->timer, 0);
	} else if (!g->own_term && !g->leader) {
		(void)map_del(&relay->groups, relay_group_key(g));
		relay_group_free(g);
	}
}

static uint64_t relay_self(const struct relay *relay) { return relay->peers->groups->options.self; }

/* A leader that was cut off may not know of its successor yet. */
static uint64_t relay_group_leader(const struct relay *relay, const struct relay_group *g)
{
	if (g->own_term && g->own_term >= g->leader_term) return relay_self(relay);
	return g->leader && peers_is_up(relay->peers, g->leader) ? g->leader : 0;
}

uint64_t relay_leader(const struct relay *relay, uint64_t group)
{
	const struct relay_group *g = relay_group_find(relay, group);
	return g ? relay_group_leader(relay, g) : 0;
}

bool relay_is_local(const struct relay *relay, uint64_t group)
{
	const struct relay_group *g = relay_group_find(relay, group);
	return g && g->own_term && g->own_term >= g->leader_term && (list_is_empty(&g->held) || g->is_releasing);
}

/* ---- announcing leaders ---- */

static void relay_announce(struct relay *relay, const struct peer_node *p, const struct relay_group *g)
{
	uint8_t bytes[LEADER_FRAME_BYTES] = { 0 };
	struct slice frame = slice_of(bytes, sizeof bytes);
	leader_frame_encode(bytes, g->id, g->own_term);
	(void)peers_send(relay->peers, p->id, CLUSTER_RAFT, &frame, 1, SIZE_MAX); /* else the greeting repeats it */
}

/* A leader that steps down ends its pulls itself. One that is replaced without having said so is paused or cut off. */
static void relay_on_replaced(struct relay *relay, const struct relay_group *g)
{
	if (g->leader) pull_tracker_lose(&relay->pulls, (struct pull_way) { g->leader, g->id });
}

void relay_lead(struct relay *relay, uint64_t group, uint64_t term)
{
	struct relay_group *g = term ? relay_group_get(relay, group) : relay_group_find(relay, group);
	if (!g || g->own_term == term) return;
	g->own_term = term;
	if (term > g->leader_term) relay_on_replaced(relay, g);
	relay->changes++;
	LIST_EACH (at, &relay->peers->nodes) relay_announce(relay, CONTAINER_OF(at, struct peer_node, link), g);
	relay_group_changed(relay, g);
}

static void relay_on_greeted(void *arg, const struct peer_node *p)
{
	struct relay *relay = arg;
	const struct relay_group *g;
	for (size_t at = 0; (g = map_next(&relay->groups, &at)) != NULL;)
		if (g->own_term) relay_announce(relay, p, g);
}

static void relay_note_rival(struct relay_group *g, uint64_t id, uint64_t term)
{
	if (term < g->rival_term) return;
	g->rival = id;
	g->rival_term = term;
}

static void relay_on_leader(struct relay *relay, uint64_t from, uint64_t group, uint64_t term)
{
	struct relay_group *g = relay_group_get(relay, group);
	if (g->rival == from) g->rival = g->rival_term = 0;
	if (term && (term >= g->leader_term || g->leader == from)) {
		if (g->leader != from) {
			relay_on_replaced(relay, g);
			relay_note_rival(g, g->leader, g->leader_term);
		}
		g->leader = from;
		g->leader_term = term;
	} else if (term) {
		relay_note_rival(g, from, term);
	} else if (g->leader == from) {
		g->leader = g->rival;
		g->leader_term = g->rival_term;
		g->rival = g->rival_term = 0;
		raft_leader_resigned(relay->peers->groups, group, from);
	}
	relay_group_changed(relay, g);
}

static void relay_on_interrupted(void *arg, const struct peer_node *p)
{
	pull_tracker_lose_link(&((struct relay *)arg)->pulls, p->id);
}

static bool relay_can_serve(struct pull_tracker *l, uint64_t group, struct router *router, struct slice subject)
{
	(void)router;
	(void)subject;
	return relay_leader(CONTAINER_OF(l, struct relay, pulls), group) != 0;
}

static void relay_on_closed(void *arg, const struct peer_node *p)
{
	struct relay *relay = arg;
	const struct relay_group *g;
	struct buf ids = { 0 };
	for (size_t at = 0; (g = map_next(&relay->groups, &at)) != NULL;)
		if (g->leader == p->id || g->rival == p->id) buf_append_le64(&ids, g->id);
	for (size_t at = 0; at < ids.n; at += 8) relay_on_leader(relay, p->id, le64_get(ids.p + at), 0);
	buf_deinit(&ids);
	relay_on_interrupted(relay, p);
}

/* ---- delivering ---- */

static enum msg_audience relay_audience(struct sink *sink, struct slice subject)
{
	const struct relay_msg *m = CONTAINER_OF(sink, struct relay, sink)->delivering;
	if (m && slice_eq(subject, m->reply)) return m->audience;
	return m && (m->rights & RELAY_MAY_PUBLISH) ? MSG_FOR_ALL : MSG_FOR_NOBODY;
}

static struct sink_origin relay_origin(struct sink *sink)
{
	const struct relay_msg *m = CONTAINER_OF(sink, struct relay, sink)->delivering;
	if (!m) return (struct sink_origin) { .kind = SENDER_UNKNOWN };
	return (struct sink_origin) { .kind = SENDER_RELAYED, .user = m->sender.name, .actor = m->lineage };
}

static void relay_deliver(struct relay *relay, const struct relay_msg *m)
{
	const struct relay_handler *h = &relay->handlers[m->kind];
	ASSERT(!relay->delivering); /* the sink has the permissions of one client */
	relay->delivering = m;
	h->deliver(h->arg, m);
	relay->delivering = NULL;
}

static void relay_refuse(struct relay *relay, const struct relay_msg *m, enum relay_refusal why)
{
	const struct relay_handler *h = &relay->handlers[m->kind];
	diag_count(relay->peers->diag, COUNTER_relay_refused);
	h->refuse(h->arg, m, why);
}

void relay_answer_no_responders(struct relay *relay, const struct relay_msg *m)
{
	struct account *account = auth_account_load(relay->auth, m->account);
	if (!account || m->reply.n == 0) return;
	struct buf header = {};
	/* A status is for clients: no stream stores it. */
	const struct msg status = { .subject = m->reply,
		.header = no_responders_print(&header, m->subject, m->reply),
		.account = account,
		.audience = m->audience == MSG_FOR_NOBODY ? MSG_FOR_NOBODY : MSG_FOR_CLIENTS };
	(void)router_publish(&account->router, &status);
	buf_deinit(&header);
}

/* ---- sending and holding ---- */

/* Requests and small acks are not counted for their stream. */
static struct lane_label relay_lane(const struct relay *relay, const struct relay_msg *m)
{
	struct lane_label label = m->lane;
	struct account *account = label.owner ? NULL : auth_account(relay->auth, m->account);
	if (account) label.owner = &account->lanes;
	const bool is_large_ack = m->kind == RELAY_API && m->client.n >= CONGESTION_ACK_HEADER_BYTES;
	if (m->kind == RELAY_PUBLISH || is_large_ack) label.stream = m->group + 1;
	return label;
}

static bool relay_transmit(
	struct relay *relay, uint64_t id, uint64_t term, const struct relay_msg *m, size_t pending_max)
{
	const struct peer_node *p = peers_find(relay->peers, id);
	if (!p) return false;

	const struct lane_label label = relay_lane(relay, m);
	struct relay_msg sent = *m;
	struct envelope e;
	sent.term = term;
	sent.hops++;
	envelope_encode(&e, &sent);
	if (!cluster_send_in_lane(
		    relay->peers->cluster, slice_of_str(p->node_id), &label, e.parts, ENVELOPE_PARTS, pending_max))
		return false;
	diag_count(relay->peers->diag, COUNTER_relay_sent);
	return true;
}

/* Returns false if there is no route to the node, which may be NULL. */
static bool relay_backlog(const struct relay *relay, const struct peer_node *p, struct cluster_backlog *out)
{
	return p && cluster_backlog(relay->peers->cluster, slice_of_str(p->node_id), CLUSTER_MESSAGES, out);
}

/* Beyond `stalled_bytes_max`, the message joins only a route that makes progress. */
static bool relay_enqueue(
	struct relay *relay, uint64_t id, uint64_t term, const struct relay_msg *m, size_t stalled_bytes_max)
{
	const size_t pending_max = relay->peers->cluster->host.conf->max_pending_bytes + LINK_RESERVE_BYTES;
	struct cluster_backlog backlog;
	if (relay_transmit(relay, id, term, m, stalled_bytes_max)) return true;
	if (!relay_backlog(relay, peers_find(relay->peers, id), &backlog) || backlog.is_stalled) return false;
	return relay_transmit(relay, id, term, m, pending_max);
}

bool relay_send_to(struct relay *relay, uint64_t id, const struct relay_msg *m)
{
	return relay_enqueue(relay, id, 0, m, HELD_BYTES_MAX);
}

static void relay_record_pull(struct relay *relay, uint64_t leader, const struct relay_msg *m)
{
	const struct msg pull = { .subject = m->subject,
		.reply = m->reply,
		.payload = m->payload,
		.account = auth_account(relay->auth, m->account) };
	if (pull.account) pull_tracker_add(&relay->pulls, (struct pull_way) { leader, m->group }, &pull);
}

/* Returns NULL unless another node leads and is up. */
static const struct peer_node *relay_leader_node(const struct relay *relay, const struct relay_group *g)
{
	const uint64_t leader = relay_group_leader(relay, g);
	return leader && leader == g->leader ? peers_find(relay->peers, leader) : NULL;
}

/* Returns true if the message is on its way to the leader, which may be NULL. */
static bool relay_forward(
	struct relay *relay, const struct relay_group *g, const struct peer_node *leader, const struct relay_msg *m)
{
	if (!leader || !relay_enqueue(relay, leader->id, g->leader_term, m, LINK_RESERVE_BYTES)) return false;
	if (m->kind == RELAY_API && m->reply.n && m->audience != MSG_FOR_NOBODY)
		relay_record_pull(relay, leader->id, m);
	return true;
}

/* Call it after relay_forward. Returns the queue for which the publisher should wait, or NULL. */
static struct congestion *relay_congestion(
	struct relay *relay, const struct peer_node *leader, const struct relay_msg *m)
{
	const struct lane_label label = relay_lane(relay, m);
	return label.stream ? cluster_congestion(relay->peers->cluster, slice_of_str(leader->node_id), &label) : NULL;
}

/* The caller links the copy into a list of relay_group_holding. */
static struct held_msg *held_new(struct relay *relay, const struct relay_msg *m, uint64_t hold_ns)
{
	ASSERT(!relay->is_closing && relay->held_bytes < HELD_BYTES_MAX);
	struct envelope e;
	size_t bytes = 0;
	envelope_encode(&e, m);
	for (size_t i = 0; i < ENVELOPE_PARTS; i++) bytes += e.parts[i].n;
	struct held_msg *h = mem_alloc(sizeof *h + bytes);
	*h = (struct held_msg) { .until_ns = io_now_ns(relay->peers->io) + hold_ns, .from = m->from, .lane = m->lane };
	for (size_t i = 0; i < ENVELOPE_PARTS; h->bytes += e.parts[i++].n)
		if (e.parts[i].n) memcpy(h->frame + h->bytes, e.parts[i].p, e.parts[i].n);
	relay->held_bytes += sizeof *h + bytes;
	return h;
}

static void held_remove(struct relay *relay, struct held_msg *h)
{
	ASSERT(relay->held_bytes >= sizeof *h + h->bytes);
	list_remove(&h->link);
	relay->held_bytes -= sizeof *h + h->bytes;
}

/* Returns the group, which the timer visits from now on. */
static struct relay_group *relay_group_holding(struct relay *relay, uint64_t id)
{
	struct relay_group *g = relay_group_get(relay, id);
	if (!list_is_linked(&g->link_by_holding)) list_push_back(&relay->holding, &g->link_by_holding);
	if (!io_timer_is_armed(&relay->timer)) io_timer_start(relay->peers->io, &relay->timer, RETRY_NS);
	return g;
}

static uint64_t relay_account_hash(const struct relay *relay, const struct relay_msg *m)
{
	return map_hash(&relay->groups, m->account);
}

static bool relay_can_hold(const struct relay *relay, const struct relay_msg *m)
{
	if (relay->held_bytes < HELD_BYTES_OF_ACCOUNT_MAX) return true;
	const uint64_t account_hash = relay_account_hash(relay, m);
	size_t account_bytes = 0;
	LIST_EACH (at, &relay->holding) {
		const struct relay_group *g = CONTAINER_OF(at, struct relay_group, link_by_holding);
		if (g->account_hash == account_hash) account_bytes += g->held_bytes;
	}
	return relay->held_bytes < HELD_BYTES_MAX && account_bytes < HELD_BYTES_OF_ACCOUNT_MAX;
}

static void relay_hold(struct relay *relay, const struct relay_msg *m, uint64_t hold_ns)
{
	struct relay_group *g = relay_group_holding(relay, m->group);
	const bool is_first = list_is_empty(&g->held);
	struct held_msg *h = held_new(relay, m, hold_ns);
	list_push_back(&g->held, &h->link);
	g->held_bytes += sizeof *h + h->bytes;
	if (!is_first) return;

	g->account_hash = relay_account_hash(relay, m);
	g->progress_ns = io_now_ns(relay->peers->io);
	raft_wake(relay->peers->groups, g->id);
}

struct congestion *relay_send(struct relay *relay, const struct relay_msg *m, uint64_t hold_ns)
{
	ASSERT(m->kind < RELAY_KINDS && relay->handlers[m->kind].refuse);
	struct relay_group *g = relay_group_find(relay, m->group);
	const struct peer_node *leader = g && list_is_empty(&g->held) ? relay_leader_node(relay, g) : NULL;
	if (relay_forward(relay, g, leader, m)) return relay_congestion(relay, leader, m);

	if (relay->is_closing)
		relay_refuse(relay, m, RELAY_NO_LEADER);
	else if (!relay_can_hold(relay, m))
		relay_refuse(relay, m, RELAY_CONGESTED);
	else
		relay_hold(relay, m, hold_ns);
	g = relay_group_find(relay, m->group);
	return g && g->held_bytes >= HELD_BYTES_SLOW ? &g->congestion : NULL;
}

/* This node has become the leader while it held the message. */
static void relay_deliver_held(struct relay *relay, const struct relay_msg *m)
{
	const struct account *account = m->kind == RELAY_PUBLISH ? auth_account(relay->auth, m->account) : NULL;
	if (account && m->lane.owner) fair_queue_note_stored(&account->lanes, m->lane.owner, m->lane.sender);
	relay_deliver(relay, m);
}

/* Returns false if the oldest held message has to wait longer. */
static bool relay_release_first(struct relay *relay, struct relay_group *g)
{
	struct held_msg *h = CONTAINER_OF(g->held.next, struct held_msg, link);
	ASSERT(g->is_releasing && g->held_bytes >= sizeof *h + h->bytes);
	struct relay_msg m;
	const bool is_valid = envelope_decode(slice_of(h->frame, h->bytes), &m);
	m.lane = h->lane;
	const bool is_local = relay_is_local(relay, g->id);
	const struct peer_node *leader = relay_leader_node(relay, g);
	const bool is_sent = is_valid && !is_local && relay_forward(relay, g, leader, &m);

	struct cluster_backlog backlog;
	const bool has_route = relay_backlog(relay, leader, &backlog);
	const uint64_t now = io_now_ns(relay->peers->io);
	if (is_local || is_sent || (is_valid && has_route && !backlog.is_stalled)) g->progress_ns = now;
	if (!is_local && !is_sent && now < u64_max(h->until_ns, g->progress_ns + RELAY_HOLD_NS)) return false;

	g->held_bytes -= sizeof *h + h->bytes;
	g->released_bytes += (int64_t)h->bytes;
	held_remove(relay, h);
	m.term = g->own_term;
	if (is_valid && is_local)
		relay_deliver_held(relay, &m);
	else if (is_valid && !is_sent)
		relay_refuse(relay, &m, has_route ? RELAY_CONGESTED : RELAY_NO_LEADER);
	mem_free(h);
	return true;
}

/* ---- receiving ---- */

/* A request that a second node has passed on can overtake the interest in its reply subject, which the client's node
 * sends directly. Its answer would be lost. */
static bool relay_is_early(struct relay *relay, const struct relay_msg *m)
{
	struct account *account = m->hops > 1 && m->reply.n ? auth_account(relay->auth, m->account) : NULL;
	return account && !router_has_interest(&account->router, m->reply, SLICE_NULL);
}

enum { MESSAGE_WORK = 15 }; /* estimated cost of a delivery, in units of net.work */

static bool relay_on_frame(void *arg, const struct peer_node *p, struct slice frame)
{
	struct relay *relay = arg;
	struct relay_msg m;
	if (leader_frame_decode(frame, &m.group, &m.term)) {
		relay_on_leader(relay, p->id, m.group, m.term);
		return true;
	}
	if (!envelope_decode(frame, &m)) return false;
	m.from = p->id;
	relay->peers->cluster->host.net->work += MESSAGE_WORK;
	if (relay->is_closing || !relay->handlers[m.kind].deliver) return true;
	if (relay->held_bytes < HELD_BYTES_MAX && relay_is_early(relay, &m))
		list_push_back(&relay_group_holding(relay, m.group)->early, &held_new(relay, &m, RELAY_HOLD_NS)->link);
	else
		relay_deliver(relay, &m);
	return true;
}

static void relay_release_early(struct relay *relay, struct relay_group *g)
{
	LIST_EACH_SAFE (at, &g->early) {
		struct held_msg *h = CONTAINER_OF(at, struct held_msg, link);
		struct relay_msg m;
		bool is_valid = envelope_decode(slice_of(h->frame, h->bytes), &m);
		ASSERT(is_valid && h->from);
		if (io_now_ns(relay->peers->io) < h->until_ns && relay_is_early(relay, &m)) continue;
		held_remove(relay, h);
		m.from = h->from;
		relay_deliver(relay, &m);
		mem_free(h);
	}
}

static void relay_timer_fired(struct io_timer *t)
{
	struct relay *relay = CONTAINER_OF(t, struct relay, timer);
	LIST_EACH_SAFE (at, &relay->holding) {
		struct relay_group *g = CONTAINER_OF(at, struct relay_group, link_by_holding);
		g->is_releasing = true;
		while (!list_is_empty(&g->held) && relay_release_first(relay, g)) continue;
		g->is_releasing = false;
		relay_release_early(relay, g);
		if (!relay_group_is_empty(g)) continue;
		list_remove(&g->link_by_holding);
		relay_group_changed(relay, g);
	}
	ASSERT(list_is_empty(&relay->holding) == (relay->held_bytes == 0));
	if (!list_is_empty(&relay->holding) && !io_timer_is_armed(t)) io_timer_start(relay->peers->io, t, RETRY_NS);
}

/* ---- life ---- */

void relay_init(struct relay *relay, struct peers *peers, struct auth *auth)
{
	static const struct sink_ops sink_ops = { .audience = relay_audience, .origin = relay_origin };
	*relay =
		(struct relay) { .peers = peers, .auth = auth, .sink = { &sink_ops }, .timer.fire = relay_timer_fired };
	map_init(&relay->groups, io_random_u64(peers->io), relay_group_key);
	list_init(&relay->holding);
	pull_tracker_init(&relay->pulls, peers->io, relay->groups.seed, relay_can_serve);
	peers->listener = (struct peers_listener) { .greeted = relay_on_greeted,
		.closed = relay_on_closed,
		.interrupted = relay_on_interrupted,
		.frame = relay_on_frame,
		.arg = relay };
}

void relay_close(struct relay *relay)
{
	relay->is_closing = true;
	io_timer_stop(relay->peers->io, &relay->timer);
	for (struct list *at; (at = list_pop_front(&relay->holding)) != NULL;) {
		struct relay_group *g = CONTAINER_OF(at, struct relay_group, link_by_holding);
		for (struct list *h; (h = list_pop_front(&g->held)) || (h = list_pop_front(&g->early));)
			mem_free(CONTAINER_OF(h, struct held_msg, link));
		g->held_bytes = 0;
	}
	relay->held_bytes = 0;
}

void relay_deinit(struct relay *relay)
{
	struct relay_group *g;
	if (!relay->peers) return;
	relay_close(relay);
	pull_tracker_deinit(&relay->pulls);
	for (size_t at = 0; (g = map_next(&relay->groups, &at)) != NULL;) relay_group_free(g);
	map_deinit(&relay->groups);
	*relay = (struct relay) { 0 };
}
