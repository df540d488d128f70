/* SPDX-License-Identifier: Apache-2.0 */
/* One replica: opens and closes it, tracks its role, and calls its owner.
 *
 * Normal operation: group_open restores the owner and applies the entries that are known to be committed →
 * instance_start starts libraft from there → events call libraft, and group_poll_raft after each call detects roles
 * and commits → at the end of the event group_process calls the owner (apply, lead, completions). Sometimes libraft
 * has to forget something that it cannot forget on its own: a configuration that was cut off (G8), everything before
 * a snapshot, its own failure. Then the instance is closed and started again from the durable state. */
#include <stdio.h>

#include "group.h"

static const uint8_t at_key[] = { 0, 'a', 't' };
const struct slice group_at_key = { at_key, sizeof at_key };

/* ---- operations in progress ---- */

void group_op_add(struct group *g, struct group_op *a, void (*destroy)(struct group_op *a))
{
	a->g = g;
	a->destroy = destroy;
	list_push_back(&g->ops_in_progress, &a->link);
}

void group_op_remove(struct group_op *a)
{
	list_remove(&a->link);
	group_dirty(a->g); /* a closing group waits for this */
}

/* ---- this module's key in the owner's state: the index of the stored state ---- */

void group_at_encode(const struct group *g, struct buf *out)
{
	buf_append_le64(out, g->applied);
	buf_append_le64(out, g->applied_term);
	buf_append_le64(out, g->conf_index);
	buf_append_slice(out, buf_slice(&g->conf));
}

bool group_at_decode(struct slice value, struct group_at *out)
{
	struct members m;
	if (value.n < 24) return false;
	*out = (struct group_at) { le64_get(value.p), le64_get(value.p + 8), le64_get(value.p + 16),
		slice_from(value, 24) };
	return members_decode(out->conf, &m) == OK;
}

/* ---- operations that the log calls ---- */

static bool group_on_entry_is_dead(void *owner, const struct entry_head *e, uint64_t seq_before)
{
	struct group *g = owner;
	/* A follower is getting a snapshot of `keep_from_index`, and needs every later entry afterwards. */
	if (g->keep_from_index && e->index > g->keep_from_index) return false;
	return g->ops->entry_is_dead(g->owner, e, seq_before);
}

static void group_on_capture(void *owner, struct state_batch *batch)
{
	struct group *g = owner;
	struct buf at = { 0 };
	g->ops->capture(g->owner, batch);
	group_at_encode(g, &at);
	state_batch_put(batch, group_at_key, buf_slice(&at));
	buf_deinit(&at);
	history_capture(g, batch);
}

static bool group_on_capture_more(void *owner, struct state_batch *batch)
{
	struct group *g = owner;
	return !g->ops->capture_more || g->ops->capture_more(g->owner, batch);
}

static void group_on_checkpointed(void *owner, uint64_t index)
{
	struct group *g = owner;
	g->ops->checkpointed(g->owner, index);
}

static void group_on_live(void *owner, const struct log_span *span, struct log_live *out)
{
	struct group *g = owner;
	*out = (struct log_live) { .bytes = span->bytes };
	if (!g->keep_from_index || span->last <= g->keep_from_index) g->ops->live(g->owner, span, out);
}

static bool group_on_backlog(void *owner, uint64_t *bytes)
{
	struct group *g = owner;
	return g->ops->backlog && g->ops->backlog(g->owner, bytes);
}

static uint64_t group_on_live_next(void *owner, uint64_t from, uint64_t to)
{
	struct group *g = owner;
	/* Whole entries stay while a follower is getting a snapshot. */
	if (g->keep_from_index || !g->ops->live_next) return from <= to ? from : 0;
	return g->ops->live_next(g->owner, from, to);
}

static bool group_on_keeps(void *owner, uint64_t from, uint64_t to)
{
	struct group *g = owner;
	return g->ops->live_next && g->ops->live_next(g->owner, from, to) != 0;
}

static bool group_on_keeps_entries(void *owner) { return !((const struct group *)owner)->ops->live_next; }

static bool group_on_indexed_run(void *owner, uint64_t from, uint64_t to, struct group_seqs *run)
{
	struct group *g = owner;
	return g->ops->indexed_run && g->ops->indexed_run(g->owner, from, to, run);
}

/* S15. Backfill cannot cross an entry from which something was erased: erasing waits while a follower is getting a
 * snapshot. */
static uint64_t group_on_erase_next(void *owner, uint64_t from, uint64_t to)
{
	struct group *g = owner;
	uint64_t seq = g->ops->erase_next ? g->ops->erase_next(g->owner, from, to) : 0;
	if (!seq || !g->keep_from_index) return seq;
	g->erases_all = false;
	return 0;
}

static void group_on_erasing(void *owner)
{
	struct group *g = owner;
	g->erases_all = true;
	if (g->ops->erasing) g->ops->erasing(g->owner);
}

static void group_on_erased(void *owner)
{
	struct group *g = owner;
	if (!g->erases_all)
		log_erase(g->log);
	else if (g->ops->erased)
		g->ops->erased(g->owner);
}

void group_erase(struct group *g)
{
	if (g->log && g->state == GROUP_RUNNING) log_erase(g->log);
}

bool conf_has_sole_voter(struct slice conf, uint64_t id)
{
	struct members m;
	if (members_decode(conf, &m) != OK) return false;
	const struct raft_member *member = members_find(&m, id);
	return member && member->role == RAFT_VOTER && members_voters(&m) == 1;
}

bool group_is_sole_voter_in(const struct group *g, struct slice conf)
{
	return conf_has_sole_voter(conf, g->set->options.self);
}

bool group_is_sole_voter(const struct group *g)
{
	if (g->conf.n == 0 && g->in_doubt) return g->set->options.alone;
	return g->is_conf_sole_voter;
}

static void group_on_doubted(void *owner)
{
	struct group *g = owner;
	if (!g->in_doubt) g->doubt.has_promises = lib_is_running(g);
	doubt_refresh(g);
	if (group_is_sole_voter(g)) {
		group_set_read_only(g);
		return;
	}
	diag_line(g->set->diag, DIAG_ERROR, "raft %s: damaged, needs the lost data from the other replicas: %s",
		log_group_label(g->log), log_group_doubt(g->log));
	group_wake(g);
	group_step_down(g);
}

static const struct log_group_ops log_ops = {
	.entry_is_dead = group_on_entry_is_dead,
	.capture = group_on_capture,
	.capture_more = group_on_capture_more,
	.checkpointed = group_on_checkpointed,
	.live = group_on_live,
	.backlog = group_on_backlog,
	.live_next = group_on_live_next,
	.keeps = group_on_keeps,
	.keeps_entries = group_on_keeps_entries,
	.indexed_run = group_on_indexed_run,
	.doubted = group_on_doubted,
	.erase_next = group_on_erase_next,
	.erasing = group_on_erasing,
	.erased = group_on_erased,
};

/* The owner may have a state of another history now, so nothing that was concluded from the old one holds. */
void group_log_attach(struct group *g)
{
	g->trim_index = 0;
	g->progress.term = 0;
	g->comparison = (struct group_comparison) { .is_reading = g->comparison.is_reading };
	log_group_attach(g->log, &log_ops, g);
}

/* ---- create and free ---- */

static struct group *group_new(struct raft_groups *r, uint64_t id, const struct group_ops *ops, void *owner)
{
	struct group *g = NEW(struct group);
	g->set = r;
	g->id = id;
	g->ops = ops;
	g->owner = owner;
	list_init(&g->ops_in_progress);
	list_init(&g->lib.gets);
	list_init(&g->writes);
	list_init(&g->deferred_frames);
	list_init(&g->changes);
	list_init(&g->role.followers);
	list_init(&g->proposals.finished);
	early_init(g);
	list_init(&g->barriers.waiting);
	list_init(&g->barriers.reading);
	list_init(&g->barriers.finished);
	list_init(&g->confirmations.waiting);
	list_init(&g->repair.salvages);
	list_init(&g->change.finished);
	list_push_back(&r->all, &g->link_all);
	r->group_count++;
	return g;
}

void group_release(struct group *g)
{
	struct list *l;
	followers_reset(g);
	confirm_release(g);
	while ((l = list_first(&g->ops_in_progress))) {
		struct group_op *a = CONTAINER_OF(l, struct group_op, link);
		list_remove(l);
		a->destroy(a);
	}
	while ((l = list_pop_front(&g->writes))) mem_free(CONTAINER_OF(l, struct log_write, link));
	deferred_frames_free(g);
	changes_truncate(g, 0);
	mem_free(g->lib.sent);
	buf_deinit(&g->repair.failure);
	history_replace(g, &(struct buf) { 0 });
	buf_deinit(&g->tail);
	buf_deinit(&g->conf);
	list_remove_if_linked(&g->link_awake);
	list_remove_if_linked(&g->link_dirty);
	list_remove_if_linked(&g->early.link_by_set);
	list_remove(&g->link_all);
	progress_set_lacks_space(g, false);
	g->set->group_count--;
	mem_free(g);
}

void group_set_conf(struct group *g, struct slice conf, uint64_t index)
{
	struct buf copy = { 0 };
	buf_append_slice(&copy, conf);
	buf_deinit(&g->conf);
	g->conf = copy;
	g->conf_index = index;
	g->is_conf_vacant = conf_is_vacant(buf_slice(&copy));
	g->is_conf_sole_voter = group_is_sole_voter_in(g, buf_slice(&copy));
}

/* ---- the instance of libraft ---- */

static void instance_closed(struct raft *raft) { (void)raft; }

void lib_set_state(struct group *g, enum lib_state next)
{
	static const bool allowed[][LIB_STATE_END] = {
		[LIB_STOPPED] = { [LIB_STOPPED] = true, [LIB_DRAINING] = true, [LIB_RUNNING] = true },
		[LIB_DRAINING] = { [LIB_STOPPED] = true,
			[LIB_DRAINING] = true,
			[LIB_LOADING] = true,
			[LIB_RUNNING] = true },
		[LIB_LOADING] = { [LIB_STOPPED] = true, [LIB_DRAINING] = true, [LIB_RUNNING] = true },
		[LIB_RUNNING] = { [LIB_STOPPED] = true },
	};
	ASSERT(allowed[g->lib.state][next]);
	g->lib.state = next;
}

void instance_stop(struct group *g)
{
	if (!lib_is_running(g)) return;
	lib_set_state(g, LIB_STOPPED);
	raft_close(&g->raft, instance_closed); /* libraft_io_close completes everything at once */
	libraft_io_writes_fire(g);             /* removes durable writes that a leader held back (G6) */
	g->lib.bytes = 0;
	g->lib.is_evicted = false;
	recent_forget(g);
	if (g->role.lib_is_leader) {
		g->role.lib_is_leader = false;
		followers_reset(g);
		propose_lost(g);
		member_lost(g);
	}
	group_dirty(g);
}

void instance_reopen(struct group *g)
{
	instance_stop(g);
	lib_set_state(g, LIB_DRAINING);
	diag_count(g->set->diag, COUNTER_raft_reopened);
	group_dirty(g);
}

void instance_start(struct group *g)
{
	struct raft_groups *r = g->set;
	const struct raft_options *o = &r->options;
	libraft_io_init(g);
	int rv = raft_init(&g->raft, &g->io, &g->fsm, o->self, g->lib.address);
	ASSERT(rv == 0);
	raft_set_election_timeout(&g->raft, o->election_ms);
	raft_set_heartbeat_timeout(&g->raft, o->heartbeat_ms);
	raft_set_install_snapshot_timeout(&g->raft, 2 * o->heartbeat_ms);
	raft_set_max_catch_up_round_duration(&g->raft, 4 * o->election_ms);
	lib_set_state(g, LIB_RUNNING);
	raft_set_pre_vote(&g->raft, !o->no_pre_vote);
	rv = raft_start(&g->raft);
	if (rv != 0) {
		group_stop(g, GROUP_BROKEN, "%s is out of service, libraft does not start: %s", log_group_label(g->log),
			raft_errmsg(&g->raft));
		return;
	}
	g->state = GROUP_RUNNING;
	g->role.term = g->raft.current_term;
	group_wake(g);
	/* A new group has no leader to wait for. */
	if (g->last == 0 && group_voters(g) > 1) schedule_early_election(g, 0);
	group_poll_raft(g);
}

void group_stop(struct group *g, enum group_state state, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	(void)vsnprintf(g->problem, sizeof g->problem, fmt, ap);
	va_end(ap);
	diag_line(g->set->diag, DIAG_ERROR, "%s", g->problem);
	g->state = state;
	repair_stop(g);
	instance_stop(g);
	lib_set_state(g, LIB_STOPPED);
	group_dirty(g);
}

uint64_t group_term_at(const struct group *g, uint64_t index)
{
	if (index == 0) return 0;
	if (index == g->applied) return g->applied_term;
	if (lib_is_running(g) && index == g->base) return g->base_term;
	return index <= g->last ? log_term_at(g->log, index) : 0;
}

const struct raft_server *group_server(const struct group *g, uint64_t id)
{
	const struct raft_configuration *c = &g->raft.configuration;
	for (unsigned i = 0; lib_is_running(g) && i < c->n; i++)
		if (c->servers[i].id == id) return &c->servers[i];
	return NULL;
}

unsigned group_voters(const struct group *g)
{
	unsigned n = 0;
	for (unsigned i = 0; lib_is_running(g) && i < g->raft.configuration.n; i++)
		n += g->raft.configuration.servers[i].role == RAFT_VOTER;
	return n;
}

/* ---- roles ---- */

static void noop_done(struct raft_barrier *b, int status)
{
	(void)b;
	(void)status;
}

/* G1: a term begins with an entry of its own, before anything else is sent. */
static void noop_propose(struct group *g)
{
	if (group_has_bug(g, FAULT_bug_g1_no_noop)) {
		g->role.noop_term = g->role.term;
		g->role.noop_index = 0;
		return;
	}
	if (log_admit(g->set->log, LOG_ADMIT_RESERVED, entry_bytes(64)) != OK) return; /* the next tick tries again */
	g->role.noop_term = g->role.term;
	g->role.noop_index = raft_last_index(&g->raft) + 1;
	if (raft_barrier(&g->raft, &g->role.noop, noop_done) != 0) g->role.noop_term = 0;
}

static void role_poll(struct group *g)
{
	bool leads = raft_state(&g->raft) == RAFT_LEADER;
	if (g->role.lib_is_leader && (!leads || g->role.term != g->raft.current_term)) {
		g->role.lib_is_leader = false;
		followers_reset(g);
		propose_lost(g);
		member_lost(g);
		libraft_io_writes_fire(g); /* G6 now allows them */
	}
	if (leads && !g->role.lib_is_leader) {
		g->role.lib_is_leader = true;
		g->role.noop_term = 0;
		followers_reset(g);
		diag_count(g->set->diag, COUNTER_raft_elections);
		diag_trace(g->set->diag, "raft leads", g->id, g->raft.current_term, g->last);
	}
	g->role.term = g->raft.current_term;
	if (g->role.lib_is_leader && g->role.noop_term != g->role.term) noop_propose(g);
}

void group_poll_raft_quiet(struct group *g)
{
	if (!lib_is_running(g)) return;
	if (raft_state(&g->raft) == RAFT_UNAVAILABLE) {
		diag_count(g->set->diag, COUNTER_raft_gave_up);
		diag_line(g->set->diag, DIAG_WARN, "raft %s: libraft failed (%s), loading it again",
			log_group_label(g->log), raft_errmsg(&g->raft));
		instance_reopen(g);
		return;
	}
	role_poll(g);
	if (g->raft.commit_index > g->committed) {
		g->committed = g->raft.commit_index;
		log_commit(g->log, g->committed);
	}
}

void group_poll_raft(struct group *g)
{
	group_poll_raft_quiet(g);
	group_dirty(g);
}

void group_step_down(struct group *g)
{
	if (!lib_is_running(g) || raft_state(&g->raft) != RAFT_LEADER) return;
	const struct raft_server *other = NULL;
	for (unsigned i = 0; i < g->raft.configuration.n; i++)
		if (g->raft.configuration.servers[i].id != g->set->options.self)
			other = &g->raft.configuration.servers[i];
	if (!other) return;
	diag_count(g->set->diag, COUNTER_raft_step_downs);
	struct raft_message m = {
		.type = RAFT_IO_APPEND_ENTRIES_RESULT, .server_id = other->id, .server_address = other->address
	};
	m.append_entries_result.term = g->raft.current_term + 1;
	inbound_message(g, &m);
}

/* ---- time ---- */

static bool may_tick(struct group *g)
{
	if (raft_state(&g->raft) == RAFT_LEADER) return true;
	if (!group_may_vote(g) || log_disk_hang(g->set->log)) return false;
	if (raft_state(&g->raft) == RAFT_CANDIDATE && set_now_ms(g->set) < g->clock.yield_until_ms)
		return false; /* G15 */
	/* G5: a candidate loses appends and configurations that are still being written. */
	if (g->appending && raft_state(&g->raft) == RAFT_FOLLOWER && !group_has_bug(g, FAULT_bug_g5_busy_candidate))
		return false;
	/* A campaign writes a vote and a first entry. */
	return log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB) == OK;
}

/* Campaigns unless another replica has begun to. Repeats that with growing delays until there is a leader: other members
 * of a new group may not have it yet, and on a slow disk the election of one rank overlaps with that of the next. */
static void early_election_run(struct group *g)
{
	struct group_clock *clock = &g->clock;
	uint64_t leader = group_leader(g), election_ms = g->set->options.election_ms;
	bool has_leader = g->role.lib_is_leader || (leader && !set_peer_is_down(g->set, leader));
	clock->early_election_at_ms = 0;
	if (has_leader && g->applied > 0) return;
	if (!has_leader && g->term == clock->early_election_term) clock->ahead_ms += 2 * election_ms;
	uint64_t delay_ms = u64_min(2 * clock->early_election_step_ms + 50, election_ms);
	if (g->last == 0 || delay_ms < election_ms) schedule_early_election(g, delay_ms);
}

static bool group_is_idle(struct group *g)
{
	if (!g->role.leader_announced || g->change.current || g->barriers.is_reading || !list_is_empty(&g->writes) ||
		!list_is_empty(&g->barriers.waiting))
		return false;
	if (g->applied != raft_last_index(&g->raft) || g->applied != g->raft.commit_index ||
		!list_is_empty(&g->proposals.finished))
		return false;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		if (s->id == g->set->options.self) continue;
		struct follower *f = follower_find(g, s->id);
		if (s->role == RAFT_SPARE || !f || f->match != g->last || set_peer_is_down(g->set, s->id)) return false;
		if (f->is_unheard || f->needs_snapshot || f->is_in_doubt) return false;
	}
	return true;
}

static void group_quiesce(struct group *g)
{
	g->clock.is_quiesced = true;
	g->clock.quiesced_at_ms = set_now_ms(g->set);
	g->clock.idle_since_ms = 0;
	list_remove_if_linked(&g->link_awake);
	diag_count(g->set->diag, COUNTER_raft_slept);
}

/* When nothing is outstanding for some heartbeats, the whole group quiesces until something happens. A group without
 * other members has no heartbeats to send, and does not wait for any. */
static void quiesce_step(struct group *g, uint64_t now)
{
	const struct raft_options *o = &g->set->options;
	const bool is_alone = g->raft.configuration.n == 1;
	if (!group_is_idle(g)) {
		g->clock.idle_since_ms = 0;
		return;
	}
	/* An entry may come and go between two ticks. A follower that has not learned of its commit would refuse to quiesce,
	 * miss the heartbeats, and start an election. */
	if (!g->clock.idle_since_ms || g->clock.idle_index != g->last) g->clock.idle_since_ms = now;
	g->clock.idle_index = g->last;
	if (!is_alone && now - g->clock.idle_since_ms < (uint64_t)o->quiesce_heartbeats * o->heartbeat_ms) return;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		uint64_t id = g->raft.configuration.servers[i].id;
		if (id == o->self) continue;
		struct frame_out *f = group_frame(g, FRAME_QUIESCE, id);
		frame_u64(f, g->role.term);
		frame_u64(f, g->last);
		frame_end(f);
		(void)group_send(g, id, RAFT_TRAFFIC_FRAMES);
	}
	/* Every follower has all entries. Without ticks, a snapshot that gets no answer would never free its slot. */
	LIST_EACH (l, &g->role.followers) snapshot_send_stop(CONTAINER_OF(l, struct follower, link));
	group_quiesce(g);
}

void group_quiesced(struct group *g, const struct frame_quiesce *s, uint64_t from)
{
	bool whole = lib_is_running(g) && raft_state(&g->raft) == RAFT_FOLLOWER && s->term == g->raft.current_term &&
		     group_leader(g) == from;
	if (!whole || g->clock.is_quiesced || g->in_doubt || g->snapshot_receive || !list_is_empty(&g->writes)) return;
	if (s->last_index == g->last && g->applied == g->last) group_quiesce(g);
}

/* The node hands its leaderships over when its disk hangs. That cannot succeed during a change of members, or before the
 * first entry of the term is durable. Then the leader falls silent, if a voter has stored everything that it sent. */
static void hang_step(struct group *g)
{
	const struct raft_options *o = &g->set->options;
	g->clock.hang_ticks = log_disk_hang(g->set->log) ? g->clock.hang_ticks + 1 : 0;
	if (g->clock.hang_ticks < o->election_ms / o->tick_ms || list_is_empty(&g->writes)) return;
	LIST_EACH (l, &g->role.followers) {
		const struct follower *f = CONTAINER_OF(l, struct follower, link);
		const struct raft_server *s = group_server(g, f->id);
		if (!s || s->role != RAFT_VOTER || f->match < g->last || f->is_in_doubt) continue;
		g->clock.hang_ticks = 0;
		group_step_down(g);
		return;
	}
}

void group_tick(struct group *g)
{
	if (!lib_is_running(g)) {
		if (g->snapshot_receive) snapshot_receive_tick(g);
		return;
	}
	uint64_t now = set_now_ms(g->set);
	if (g->clock.early_election_at_ms && now >= g->clock.early_election_at_ms) early_election_run(g);
	slow_links_tick(g);
	if (may_tick(g)) {
		g->lib.tick(&g->io);
		group_poll_raft(g);
	}
	if (g->snapshot_receive) snapshot_receive_tick(g);
	if (lib_is_running(g)) inbound_tick(g);
	if (lib_is_running(g)) doubt_tick(g);
	if (lib_is_running(g)) repair_tick(g);
	if (lib_is_running(g) && g->role.lib_is_leader) hang_step(g);
	if (!lib_is_running(g) || !g->role.lib_is_leader) return;
	LIST_EACH_SAFE (l, &g->role.followers) {
		struct follower *f = CONTAINER_OF(l, struct follower, link);
		pipeline_tick(g, f);
		backfill_tick(g, f);
		snapshot_send_tick(g, f);
	}
	if (g->change.current || !list_is_empty(&g->confirmations.waiting)) group_dirty(g);
	quiesce_step(g, now);
}

/* ---- calls to the owner ---- */

static void lead_withdraw(struct group *g)
{
	if (!g->role.leader_announced || (g->role.lib_is_leader && g->role.term == g->role.announced_term)) return;
	g->role.leader_announced = false;
	if (g->state != GROUP_CLOSING) g->ops->lead(g->owner, false, g->role.announced_term);
}

static void lead_announce(struct group *g)
{
	if (!lib_is_running(g) || !g->role.lib_is_leader || g->role.leader_announced || g->in_doubt) return;
	if (g->role.noop_term != g->role.term || g->applied < g->role.noop_index) return;
	g->role.leader_announced = true;
	g->role.announced_term = g->role.term;
	g->ops->lead(g->owner, true, g->role.announced_term);
}

static void close_step(struct group *g)
{
	if (!list_is_empty(&g->writes) || !list_is_empty(&g->ops_in_progress)) return;
	if (!list_is_empty(&g->confirmations.waiting) || g->confirmations.has_barrier) return;
	void (*closed)(void *owner) = g->closed;
	void *owner = g->owner;
	group_release(g);
	if (closed) closed(owner);
}

void group_process(struct group *g)
{
	lead_withdraw(g);
	if (lib_is_running(g)) libraft_io_sends_complete(g, 0);
	if (lib_is_running(g)) apply_committed(g);
	if (lib_is_running(g)) libraft_io_snapshots_complete(g);
	group_poll_raft_quiet(g);
	lead_withdraw(g);
	lead_announce(g);
	if (lib_is_running(g)) member_step(g);
	if (lib_is_running(g)) doubt_step(g);
	if (lib_is_running(g)) progress_step(g);
	compare_step(g);
	if (lib_is_running(g)) barriers_start(g);
	propose_finish(g);
	early_step(g);
	confirm_step(g);
	member_finish(g);
	reopen_step(g);
	if (g->state == GROUP_CLOSING) close_step(g);
}

/* ---- open, make, close ---- */

enum err owner_load_now(
	const struct raft_groups *r, const struct log_group *lg, const struct group_ops *ops, void *owner)
{
	struct group_load l = group_load_of(r, lg);
	enum err e = ops->load(&l);
	if (e == OK) e = ops->take(owner, &l);
	ops->drop(&l);
	if (e != OK)
		diag_line(r->diag, DIAG_ERROR, "raft %s: the stored state of index %llu cannot be loaded: %s",
			log_group_label(lg), (unsigned long long)l.index, err_text(e));
	return e;
}

struct group *group_restore(struct raft_groups *r, struct log_group *lg, const struct group_ops *ops, void *owner)
{
	struct log_group_info info;
	log_group_info(lg, &info);
	struct group *g = group_new(r, log_group_id(lg), ops, owner);
	g->log = lg;
	g->term = info.term;
	g->vote = info.vote;
	g->applied = g->reported = info.state_index;
	g->applied_term = info.state_term;
	g->committed = info.commit_index;
	group_set_conf(g, info.conf, info.conf_index);
	g->doubt.has_gap = ops->joins_by_snapshot && !r->options.alone && info.conf.n == 0 && info.last_index == 0;
	g->doubt.has_gap |= conf_is_vacant(info.conf);
	repair_open(g);
	doubt_open(g);
	return g;
}

enum err group_open(struct raft_groups *r, uint64_t id, const struct group_ops *ops, void *owner, struct group **out)
{
	struct log_group *lg = log_group_find(r->log, id);
	if (!lg) return ERR_NOT_FOUND;
	if (raft_group_find(r, id)) return ERR_EXISTS;
	struct log_group_info info;
	log_group_info(lg, &info);
	enum err e = owner_load_now(r, lg, ops, owner);
	if (e != OK) return e;
	struct group *g = group_restore(r, lg, ops, owner);
	const struct group_load stored = { .state = log_state(r->log), .group = id, .index = info.state_index };
	if (r->options.compares_histories) history_load(&stored, &g->history.term_starts);
	e = log_tail_read_now(g, &info);
	if (e != OK) return group_release(g), e;
	group_log_attach(g);
	map_put(&r->by_id, g);
	if (g->applied > g->committed) log_commit(lg, g->committed = g->applied);
	if (g->applied > info.state_index) report_applied(g, true);
	*out = g;
	if (g->state == GROUP_QUARANTINED) return OK;
	if (g->in_doubt && group_is_sole_voter(g)) repair_alone(g);
	log_group_info(lg, &info); /* reading may have found more damage */
	if (!g->in_doubt || !group_is_sole_voter(g)) {
		instance_start(g);
	} else if (info.doubt_votes_only && !g->doubt.has_gap) {
		group_end_own_doubt(g); /* the instance starts when that is recorded */
	} else {
		group_set_read_only(g);
	}
	return OK;
}

static enum err first_conf(const struct group_member *members, unsigned count, struct buf *out)
{
	struct members m = { 0 };
	if (count > GROUP_MEMBERS_MAX) return ERR_INVALID;
	for (unsigned i = 0; i < count; i++) {
		if (members[i].id == 0 || members_find(&m, members[i].id)) return ERR_INVALID;
		m.at[m.count++] = (struct raft_member) { members[i].id,
			members[i].role == GROUP_VOTER ? RAFT_VOTER : RAFT_STANDBY };
	}
	if (count && members_voters(&m) == 0) return ERR_INVALID;
	members_encode(&m, out);
	return OK;
}

enum err group_make(struct raft_groups *r, uint64_t id, const struct group_member *members, unsigned count,
	const struct group_ops *ops, void *owner, struct group **out)
{
	struct buf conf = { 0 };
	enum err e = raft_group_find(r, id) ? ERR_EXISTS : first_conf(members, count, &conf);
	if (e != OK) return e;
	struct group *g = group_new(r, id, ops, owner);
	struct log_write *w = log_write_new(g, WRITE_MAKE);
	e = log_group_create(r->log, id, buf_slice(&conf), &w->req, &g->log);
	if (e == OK) {
		group_set_conf(g, buf_slice(&conf), 0);
		group_log_attach(g);
		map_put(&r->by_id, g);
		*out = g;
		g->doubt.has_gap = ops->joins_by_snapshot && count == 0;
		/* A store that lost records of groups puts new groups in doubt: this group may have existed here
		 * before (S7, S18). */
		doubt_open(g);
		if (g->in_doubt && group_is_sole_voter(g)) {
			if (r->older_copy.lacks_messages) log_doubt_lost_end(g->log);
			group_set_read_only(g);
		}
	} else {
		group_release(g);
	}
	buf_deinit(&conf);
	return e;
}

void group_close(struct group *g, bool is_deleted, void (*closed)(void *owner))
{
	ASSERT(g->state != GROUP_CLOSING);
	g->state = GROUP_CLOSING;
	g->closed = closed;
	g->is_deleted = is_deleted;
	instance_stop(g);
	lib_set_state(g, LIB_STOPPED);
	snapshot_receive_stop(g);
	repair_stop(g);
	accept_loss_stop(g);
	map_del(&g->set->by_id, map_key_u64(&g->id));
	log_group_detach(g->log);
	if (is_deleted) {
		log_group_delete(g->log, &log_write_new(g, WRITE_DELETE)->req);
		g->log = NULL;
	}
	group_dirty(g);
}

uint64_t group_id(const struct group *g) { return g->id; }
struct log_group *group_log(const struct group *g) { return g->log; }
