/* SPDX-License-Identifier: Apache-2.0 */
/* All groups of a node: one timer for those that are awake, frames from peers, links that come up and go down. Calls
 * to owners are delivered after the event that caused them. */
#include "salvage.h"
#include "thebes/raft_memory.h"

enum { LOG_EVERY_MS = 10000 };
enum { DEFERRED_FRAMES_MAX = 1024 }; /* of a group whose vote does not become durable */

/* A peer whose link was lost. A peer without a link so far counts as reachable. */
struct peer_down {
	struct list link; /* in raft_groups.peers_down */
	uint64_t id;
};

/* How many bytes of entries a peer's journal can take, as its acknowledgements say, and how many of them this node
 * has in flight. Kept until the end. */
struct budget {
	struct list link; /* in raft_groups.budgets */
	uint64_t peer;
	uint64_t capacity_bytes; /* 0: unknown */
	uint64_t bytes;          /* in flight from here, in groups where the peer is a voter */
};

static struct slice groups_key(const void *item) { return map_key_u64(&((const struct group *)item)->id); }

static void set_default(void *field, size_t size, uint64_t value)
{
	uint64_t v = 0;
	memcpy(&v, field, size); /* little-endian, as on all supported platforms */
	if (v == 0) memcpy(field, &value, size);
}

static void options_with_defaults(struct raft_groups *r, const struct raft_options *options)
{
	struct raft_options *o = &r->options;
	*o = *options;
	ASSERT(o->self != 0);
	set_default(&o->heartbeat_ms, sizeof o->heartbeat_ms, 300);
	set_default(&o->election_ms, sizeof o->election_ms, 2500);
	set_default(&o->tick_ms, sizeof o->tick_ms, 50);
	set_default(&o->quiesce_heartbeats, sizeof o->quiesce_heartbeats, 5);
	set_default(&o->recent_bytes_max, sizeof o->recent_bytes_max, 512 * KIB);
	set_default(&o->node_recent_bytes_max, sizeof o->node_recent_bytes_max, RAFT_NODE_RECENT_BYTES_MAX);
	set_default(&o->group_bytes_max, sizeof o->group_bytes_max, 8 * MIB);
	set_default(&o->node_bytes_max, sizeof o->node_bytes_max, 16 * MIB);
	set_default(&o->received_bytes_max, sizeof o->received_bytes_max, 64 * MIB);
	set_default(&o->entry_bytes_max, sizeof o->entry_bytes_max, 16 * MIB);
	set_default(&o->chunk_bytes_max, sizeof o->chunk_bytes_max, 256 * KIB);
	set_default(&o->chunk_window, sizeof o->chunk_window, 4);
	set_default(&o->early_bytes_max, sizeof o->early_bytes_max, RAFT_EARLY_BYTES_MAX);
	set_default(&o->early_age_ms_max, sizeof o->early_age_ms_max, RAFT_EARLY_AGE_MS_MAX);
	ASSERT(o->heartbeat_ms < o->election_ms && o->tick_ms <= o->heartbeat_ms);
	o->entry_bytes_max = size_min(o->entry_bytes_max, log_entry_bytes_max(r->log));
	o->node_bytes_max = size_min(o->node_bytes_max, log_entry_bytes_max(r->log));
	o->received_bytes_max = size_max(o->received_bytes_max, o->node_bytes_max);
	if (o->poison_count) r->poison = mem_dup(o->poison, o->poison_count * sizeof *o->poison);
	r->muted = o->mute;
}

static void on_timer(struct io_timer *t);
static void groups_on_task(struct io_task *t);

void raft_follow_budget(struct raft_groups *r)
{
	enum { RECENT_BUDGET_PARTS = 16, RECEIVED_BUDGET_PARTS = 8 };
	struct raft_options *o = &r->options;
	const uint64_t budget_bytes = o->memory->budget_bytes_max ? o->memory->budget_bytes_max : UINT64_MAX;
	o->node_recent_bytes_max = u64_min(budget_bytes / RECENT_BUDGET_PARTS, RAFT_NODE_RECENT_BYTES_MAX);
	o->received_bytes_max = u64_max(budget_bytes / RECEIVED_BUDGET_PARTS, o->node_bytes_max);
}

void raft_groups_init(struct raft_groups *r, struct io *io, struct log *log, struct diag *diag,
	const struct raft_options *options, const struct raft_links *links)
{
	*r = (struct raft_groups) { .io = io, .log = log, .diag = diag, .links = *links };
	options_with_defaults(r, options);
	map_init(&r->by_id, io_random_u64(io), groups_key);
	list_init(&r->all);
	list_init(&r->awake);
	list_init(&r->dirty);
	list_init(&r->unconfirmed);
	list_init(&r->acked_early);
	list_init(&r->recent.groups);
	r->confirm_round = 1 + (io_random_u64(io) >> 8); /* an answer to an earlier process confirms nothing */
	r->history_seed = r->confirm_round;
	list_init(&r->peers_down);
	list_init(&r->budgets);
	list_init(&r->catchup_windows);
	r->out = NEW(struct frame_out);
	r->timer.fire = on_timer;
	r->task.run = groups_on_task;
}

void raft_groups_deinit(struct raft_groups *r)
{
	struct list *l;
	if (!r->io) return;
	r->dead = true;
	while ((l = list_first(&r->all))) {
		struct group *g = CONTAINER_OF(l, struct group, link_all);
		g->state = GROUP_CLOSING;
		instance_stop(g);
		group_release(g);
	}
	while ((l = list_pop_front(&r->peers_down))) mem_free(CONTAINER_OF(l, struct peer_down, link));
	while ((l = list_pop_front(&r->budgets))) mem_free(CONTAINER_OF(l, struct budget, link));
	catchup_windows_free(r);
	map_deinit(&r->by_id);
	frame_out_deinit(r->out);
	mem_free(r->out);
	mem_free(r->entries);
	mem_free(r->poison);
	*r = (struct raft_groups) { 0 };
}

void raft_groups_close(struct raft_groups *r, void (*closed)(void *arg), void *arg)
{
	r->closing = true;
	r->closed = closed;
	r->closed_arg = arg;
	io_timer_stop(r->io, &r->timer);
	LIST_EACH_SAFE (l, &r->all) {
		struct group *g = CONTAINER_OF(l, struct group, link_all);
		if (g->state != GROUP_CLOSING) group_close(g, false, NULL);
	}
	io_defer(r->io, &r->task);
}

struct group *raft_group_find(const struct raft_groups *r, uint64_t id) { return map_get(&r->by_id, map_key_u64(&id)); }

bool raft_applying(const struct raft_groups *r, struct raft_index_of *out)
{
	*out = r->applying;
	return out->group != 0;
}

/* ---- delivering ---- */

void group_dirty(struct group *g)
{
	if (g->set->dead) return;
	if (!list_is_linked(&g->link_dirty)) list_push_back(&g->set->dirty, &g->link_dirty);
	if (!list_is_linked(&g->set->task.link)) io_defer(g->set->io, &g->set->task);
}

static void groups_on_task(struct io_task *t)
{
	struct raft_groups *r = CONTAINER_OF(t, struct raft_groups, task);
	struct list now, *l;
	/* Groups that become dirty meanwhile wait for the next task, so that tasks of other modules run in between. */
	list_init(&now);
	list_splice_back(&now, &r->dirty);
	while ((l = list_pop_front(&now))) group_process(CONTAINER_OF(l, struct group, link_dirty));
	catchup_windows_resume(r);
	confirm_round_begin(r);
	if (r->closing && list_is_empty(&r->all) && r->closed) {
		void (*closed)(void *arg) = r->closed;
		r->closed = NULL;
		closed(r->closed_arg);
	}
}

/* ---- time ---- */

static void timer_arm(struct raft_groups *r, uint64_t delay_ms)
{
	if (!r->closing) io_timer_start(r->io, &r->timer, MILLIS(delay_ms));
}

static void on_timer(struct io_timer *t)
{
	struct raft_groups *r = CONTAINER_OF(t, struct raft_groups, timer);
	uint64_t now = set_now_ms(r), next = r->options.tick_ms;
	LIST_EACH_SAFE (l, &r->awake) {
		struct group *g = CONTAINER_OF(l, struct group, link_awake);
		group_tick(g);
		if (g->clock.early_election_at_ms)
			next = u64_min(
				next, g->clock.early_election_at_ms > now ? g->clock.early_election_at_ms - now : 1);
	}
	if (!list_is_empty(&r->awake)) timer_arm(r, next);
}

void group_wake(struct group *g)
{
	if (g->clock.is_quiesced) {
		g->clock.quiesced_ms += set_now_ms(g->set) - g->clock.quiesced_at_ms;
		g->clock.is_quiesced = false;
		g->clock.idle_since_ms = 0;
	}
	if (!list_is_linked(&g->link_awake)) list_push_back(&g->set->awake, &g->link_awake);
	if (!io_timer_is_armed(&g->set->timer))
		timer_arm(g->set, 1 + io_random_u64(g->set->io) % g->set->options.tick_ms);
}

/* Elections follow a rank that differs from group to group, so that new leaders spread over the nodes and votes do
 * not split. Returns UINT64_MAX if `id` is no member. */
static uint64_t election_rank(const struct group *g, uint64_t id)
{
	const struct raft_configuration *c = &g->raft.configuration;
	for (unsigned i = 0; i < c->n; i++)
		if (c->servers[i].id == id) return (i + g->id) % c->n;
	return UINT64_MAX;
}

void schedule_early_election(struct group *g, uint64_t delay_ms)
{
	uint64_t rank = election_rank(g, g->set->options.self);
	if (rank == UINT64_MAX) rank = 0;
	/* The first round skips the lost leader. Later the members may disagree about it, and would get equal ranks. */
	if (delay_ms == 0 && election_rank(g, group_leader(g)) < rank) rank--;
	g->clock.early_election_at_ms = set_now_ms(g->set) + delay_ms + 20 + 40 * rank;
	g->clock.early_election_step_ms = delay_ms;
	g->clock.early_election_term = g->term;
	io_timer_start(g->set->io, &g->set->timer, MILLIS(1)); /* computes the delay */
}

void advance_early_election(struct group *g)
{
	if (!g->clock.early_election_at_ms) return;
	g->clock.early_election_at_ms = set_now_ms(g->set);
	timer_arm(g->set, 1);
}

/* ---- budgets: journal slots of peers differ, and an entry must fit into those of all voters ---- */

static struct budget *budget_of(struct raft_groups *r, uint64_t peer)
{
	LIST_EACH (l, &r->budgets) {
		struct budget *b = CONTAINER_OF(l, struct budget, link);
		if (b->peer == peer) return b;
	}
	struct budget *b = NEW(struct budget);
	b->peer = peer;
	list_push_back(&r->budgets, &b->link);
	return b;
}

void budget_received(struct raft_groups *r, uint64_t peer, uint64_t capacity_bytes)
{
	budget_of(r, peer)->capacity_bytes = capacity_bytes;
}

uint64_t budget_capacity(struct raft_groups *r, uint64_t peer) { return budget_of(r, peer)->capacity_bytes; }

/* Proposals in flight count for each current voter of the group. */
static void budget_members(struct group *g)
{
	const struct raft_configuration *c = &g->raft.configuration;
	struct budget *now[GROUP_MEMBERS_MAX];
	unsigned n = 0;
	for (unsigned i = 0; i < c->n && n < COUNT_OF(now); i++)
		if (c->servers[i].role == RAFT_VOTER && c->servers[i].id != g->set->options.self)
			now[n++] = budget_of(g->set, c->servers[i].id);
	if (n == g->proposals.budget_count && memcmp(now, g->proposals.budgets, n * sizeof(struct budget *)) == 0)
		return;
	for (unsigned i = 0; i < g->proposals.budget_count; i++)
		g->proposals.budgets[i]->bytes -= g->proposals.bytes_in_flight;
	for (unsigned i = 0; i < n; i++) now[i]->bytes += g->proposals.bytes_in_flight;
	memcpy(g->proposals.budgets, now, n * sizeof(struct budget *));
	g->proposals.budget_count = n;
}

enum err budget_admits(struct group *g, uint64_t bytes)
{
	enum err e = OK;
	if (group_has_bug(g, FAULT_bug_peer_journals_ignored)) return OK;
	budget_members(g);
	for (unsigned i = 0; i < g->proposals.budget_count; i++) {
		const struct budget *b = g->proposals.budgets[i];
		if (b->capacity_bytes == 0)
			continue; /* no message since this process began: it is part of no majority yet */
		if (bytes > b->capacity_bytes) return ERR_TOO_LARGE;
		if (b->bytes && b->bytes + bytes > b->capacity_bytes) e = ERR_FULL;
	}
	return e;
}

void budget_add(struct group *g, size_t bytes)
{
	for (unsigned i = 0; i < g->proposals.budget_count; i++) g->proposals.budgets[i]->bytes += bytes;
	g->proposals.bytes_in_flight += bytes;
	g->set->in_flight_bytes += bytes;
}

void budget_sub(struct group *g, size_t bytes)
{
	for (unsigned i = 0; i < g->proposals.budget_count; i++) g->proposals.budgets[i]->bytes -= bytes;
	g->proposals.bytes_in_flight -= bytes;
	g->set->in_flight_bytes -= bytes;
}

/* ---- peers ---- */

static struct peer_down *peer_down_find(const struct raft_groups *r, uint64_t peer)
{
	LIST_EACH (l, &r->peers_down) {
		struct peer_down *p = CONTAINER_OF(l, struct peer_down, link);
		if (p->id == peer) return p;
	}
	return NULL;
}

bool set_peer_is_down(const struct raft_groups *r, uint64_t peer) { return peer_down_find(r, peer) != NULL; }

bool set_peer_is_in_reach(const struct raft_groups *r, uint64_t peer)
{
	if (set_peer_is_down(r, peer)) return false;
	return !r->links.is_connected || r->links.is_connected(r->links.arg, peer);
}

bool set_link_is_saturated(const struct raft_groups *r, uint64_t peer, enum raft_traffic traffic)
{
	return r->links.is_saturated && !set_peer_is_down(r, peer) &&
	       r->links.is_saturated(r->links.arg, peer, traffic);
}

void raft_peer_up(struct raft_groups *r, uint64_t peer)
{
	struct peer_down *p = peer_down_find(r, peer);
	if (p) {
		list_remove(&p->link);
		mem_free(p);
	}
	LIST_EACH (l, &r->all) {
		struct group *g = CONTAINER_OF(l, struct group, link_all);
		struct follower *f = follower_find(g, peer);
		if (f) f->is_unheard = true;
		if (f) pipeline_reset(f);
		if (!group_server(g, peer)) continue;
		group_wake(g);
		repair_peer_up(g);
	}
}

void raft_peer_down(struct raft_groups *r, uint64_t peer)
{
	if (!peer_down_find(r, peer)) {
		struct peer_down *p = NEW(struct peer_down);
		p->id = peer;
		list_push_back(&r->peers_down, &p->link);
	}
	LIST_EACH (l, &r->all) {
		struct group *g = CONTAINER_OF(l, struct group, link_all);
		struct follower *f = follower_find(g, peer);
		if (f) f->received = 0; /* it may have crashed */
		if (!group_server(g, peer)) continue;
		group_wake(g);
		if (!g->role.lib_is_leader && group_leader(g) == peer && group_may_vote(g))
			schedule_early_election(g, 0);
	}
}

void raft_unmute(struct raft_groups *r) { r->muted = false; }

void raft_wake(struct raft_groups *r, uint64_t group)
{
	struct group *g = raft_group_find(r, group);
	if (g) group_wake(g);
}

/* ---- frames ---- */

struct frame_out *group_frame(struct group *g, enum frame_kind kind, uint64_t to)
{
	frame_begin(g->set->out, kind, g->id, g->set->options.self, to);
	return g->set->out;
}

bool group_send(struct group *g, uint64_t to, enum raft_traffic traffic)
{
	const struct frame_out *f = g->set->out;
	if (g->vote_durable == g->vote_seq && list_is_empty(&g->deferred_frames))
		return g->set->links.send(g->set->links.arg, to, f->parts, f->count, traffic);
	if (g->deferred_frame_count == DEFERRED_FRAMES_MAX) return false;
	g->deferred_frame_count++;
	struct deferred_frame *h = NEW(struct deferred_frame);
	h->peer = to;
	h->traffic = traffic;
	for (unsigned i = 0; i < f->count; i++) buf_append_slice(&h->bytes, f->parts[i]);
	list_push_back(&g->deferred_frames, &h->link);
	return true;
}

static enum err frame_refused(struct raft_groups *r, uint64_t from, enum err e, const char *why)
{
	diag_count(r->diag, COUNTER_raft_frames_refused);
	uint64_t now = set_now_ms(r);
	if (now >= r->refused_frame_logged_ms) {
		r->refused_frame_logged_ms = now + LOG_EVERY_MS;
		diag_line(r->diag, DIAG_WARN, "raft frame from=%llx refused: %s (%s)", (unsigned long long)from, why,
			err_name(e));
	}
	return e;
}

enum err raft_frame_in(struct raft_groups *r, uint64_t from, struct slice bytes)
{
	struct frame f;
	const char *why = "";
	enum err e = frame_decode(bytes, &f, &why);
	if (e == OK && f.from != from) e = ERR_DENIED, why = "sent in another's name";
	if (e == OK && (f.from == r->options.self || f.to != r->options.self))
		e = ERR_DENIED, why = "not for this replica";
	if (e != OK) return frame_refused(r, from, e, why);
	if (f.kind == FRAME_CONFIRM || f.kind == FRAME_CONFIRM_RESULT) return confirm_on_frame(r, &f), OK;
	if (f.kind == FRAME_FETCH) return fetch_on_frame(r, &f), OK;
	struct group *g = raft_group_find(r, f.group);
	if (!g) return ERR_NOT_FOUND; /* S18: a frame never creates a group */
	inbound_frame(g, &f);
	return OK;
}
