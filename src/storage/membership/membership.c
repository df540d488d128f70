/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the steps of this module, and decides when this node may vote. */
#include <stdio.h>

#include "survey.h"
#include "thebes/raft_memory.h"

#define STEP_SOON_NS MILLIS(5)
/* A pass over all rows takes some microseconds for each. The pause after it keeps that a small part of the loop's time
 * while streams are created one after the other. Up to 100 rows it is shorter than any step. */
#define STEERING_PAUSE_NS_PER_ROW (50 * NS_PER_US)
#define STEP_BUSY_NS MILLIS(20)
#define STEP_IDLE_NS MILLIS(250)
#define VOTE_WAIT_NS SECONDS(10)
#define LEAVE_WAIT_NS SECONDS(2)

/* ---- members ---- */

int member_by_id(const struct membership *m, uint64_t id)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	for (unsigned i = 0; i < members->count; i++)
		if (members->at[i].id == id) return (int)i;
	return -1;
}

int member_by_name(const struct membership *m, const char *name)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	for (unsigned i = 0; i < members->count; i++)
		if (strcmp(members->at[i].name, name) == 0) return (int)i;
	return -1;
}

uint16_t members_removed(const struct membership *m)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	unsigned removed = 0;
	for (unsigned i = 0; i < members->count; i++) removed |= (unsigned)members->at[i].is_removed << i;
	return (uint16_t)removed;
}

bool member_is_up(const struct membership *m, uint64_t id) { return id == m->self || peers_is_up(m->peers, id); }

bool membership_is_removed(const struct membership *m)
{
	int number = member_by_id(m, m->self);
	return number >= 0 && members_removed(m) >> number & 1;
}

bool membership_is_placed_here(const struct membership *m, const struct catalogue_stream *row)
{
	int number = member_by_id(m, m->self);
	return number >= 0 && catalogue_placed_on(&row->placement) >> number & 1;
}

/* ---- permission to vote (S22) ---- */

static bool member_has_answered(const struct membership *m, const char *name)
{
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && strcmp(p->name, name) == 0) return true;
	}
	return strcmp(name, m->conf->server_name) == 0;
}

/* Any member may be the one that remembers a newer state of this store. One that is down is not awaited for ever. */
static void vote_step(struct membership *m)
{
	ASSERT(!m->may_vote); /* the permission is never taken back */
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	uint64_t now = io_now_ns(m->io);
	bool have_all_answered = members->count > 0;
	for (unsigned i = 0; i < members->count; i++)
		have_all_answered &= members->at[i].is_removed || member_has_answered(m, members->at[i].name);
	LIST_EACH (at, &m->peers->nodes)
		if (CONTAINER_OF(at, struct peer_node, link)->is_up && !m->first_answer_ns) m->first_answer_ns = now;
	m->may_vote = have_all_answered || (m->first_answer_ns && now - m->first_answer_ns >= VOTE_WAIT_NS);
	if (m->may_vote) raft_unmute(m->groups);
}

/* ---- steps ---- */

void membership_step_soon(struct membership *m)
{
	m->needs_steering = true;
	if (m->is_step_due || m->is_closing) return;
	m->is_step_due = true;
	io_timer_start(m->io, &m->timer, STEP_SOON_NS);
}

static void membership_step(struct io_timer *t)
{
	struct membership *m = CONTAINER_OF(t, struct membership, timer);
	ASSERT(!m->is_closing && !m->is_opening);
	m->is_step_due = false;
	if (!birth_is_over(m)) birth_step(m);
	if (birth_is_over(m)) joining_step(m);
	if (!m->may_vote) vote_step(m);
	other_history_step(m);
	if (birth_is_over(m)) balance_step(m);
	steer_start_transfers(m);
	bool is_paused = m->needs_steering && io_now_ns(m->io) < m->steering_at_ns;
	if (m->needs_steering && !is_paused) {
		uint64_t pause_ns = m->stations->by_name.count * STEERING_PAUSE_NS_PER_ROW;
		m->steering_at_ns = io_now_ns(m->io) + u64_min(pause_ns, STEP_IDLE_NS);
		m->needs_steering = steer_step(m);
		m->needs_steering |= release_step(m);
		m->needs_steering |= remove_step(m);
	}
	if (m->departure == DEPARTURE_LEAVING && io_now_ns(m->io) >= m->leave_until_ns)
		departure_enter(m, DEPARTURE_LEFT);
	if (!m->is_step_due) io_timer_start(m->io, t, m->moves.count || is_paused ? STEP_BUSY_NS : STEP_IDLE_NS);
}

bool membership_catalogue_status(const struct membership *m, struct group_status *out)
{
	const struct group *g = raft_group_find(m->groups, CATALOGUE_GROUP);
	if (g)
		group_status(g, out);
	else
		*out = (struct group_status) { .state = GROUP_OPENING };
	return g != NULL;
}

bool membership_is_current(const struct membership *m) { return m->is_current; }

bool membership_is_ready(const struct membership *m)
{
	return m->is_current && m->may_vote && !log_may_miss_groups(m->log) && member_by_id(m, m->self) >= 0 &&
	       !membership_is_removed(m);
}

/* Until the catalogue has three voters, the loss of one disk would end the cluster: it takes no requests. */
static uint64_t catalogue_serving_term(const struct membership *m, const struct group_status *s)
{
	unsigned voters = 0;
	if (!s->leading || m->is_catalogue_yielding) return 0;
	for (unsigned i = 0; i < s->member_count; i++) voters += s->member[i].role == GROUP_VOTER;
	return voters >= CLUSTER_NODES_MIN ? s->term : 0;
}

/* S31: the cluster may have gone on without this store. The first frames of the catalogue's leader show that. */
static bool catalogue_awaits_comparison(const struct membership *m, const struct group_status *s)
{
	if (s->leader || m->stations->trust != TRUST_NONE || io_now_ns(m->io) - m->first_answer_ns >= VOTE_WAIT_NS)
		return false;
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && p->claims.is_ready) return true;
	}
	return false;
}

static enum store_trust membership_trust(const struct membership *m, const struct group_status *catalogue)
{
	if (!birth_is_over(m) || !m->may_vote) return TRUST_NONE;
	if (catalogue->is_diverged || catalogue_awaits_comparison(m, catalogue)) return TRUST_NONE;
	bool is_forgotten = !peers_found_store_older(m->peers) && diag_fault(m->diag, FAULT_bug_s22_copy_forgotten);
	if (!log_may_miss_groups(m->log) || is_forgotten) return TRUST_ALL; /* see rows_resync */
	return m->is_current ? TRUST_UNREPLICATED : TRUST_NONE;
}

void membership_turn_end(struct membership *m)
{
	struct group_status s;
	bool has_catalogue = membership_catalogue_status(m, &s), was_current = m->is_current;
	m->is_current = s.has_caught_up && s.state == GROUP_RUNNING && !s.in_doubt && !s.installing &&
			!replica_may_be_superseded(m, NULL, &s);
	if (m->is_current && !was_current) membership_on_catalogue(m);
	if (m->needs_resync && io_now_ns(m->io) >= m->resync_at_ns) rows_resync(m);
	enum store_trust trust = membership_trust(m, &s);
	if (trust != m->stations->trust) membership_step_soon(m);
	stations_set_trust(m->stations, trust);
	if (!s.leading) memset(m->promised, 0, sizeof m->promised);
	relay_lead(m->relay, CATALOGUE_GROUP, catalogue_serving_term(m, &s));
	space_turn_end(m);
	if (!membership_is_ready(m))
		m->ready_ns = 0;
	else if (!m->ready_ns)
		m->ready_ns = io_now_ns(m->io);
	peers_claim(
		m->peers, &(struct peer_claims) { .has_catalogue = has_catalogue,
				  .purpose = birth_purpose(m),
				  .is_ready = membership_is_ready(m),
				  .is_leaving = membership_is_leaving(m),
				  .is_full = m->is_full,
				  .admits_firings = m->is_full && log_admit(m->log, LOG_ADMIT_FIRES, 0) != ERR_NO_SPACE,
				  .is_hanging = m->is_hanging,
				  .is_stuck = m->groups->lacking_space_count > 0,
				  .memory = raft_own_memory_pressure(m->groups),
				  .job_share = raft_own_job_share(m->groups, 0),
				  .largest_queue = raft_largest_queue(m->groups),
				  .founders = m->birth.founders,
				  .catalogue_index = catalogue_index(m->catalogue) });
	/* A leader of the catalogue with too few voters announces nothing, and has work to do. */
	uint64_t changes = m->peers->changes + m->relay->changes + (s.leading ? s.term : 0);
	if (changes != m->changes_seen) membership_step_soon(m);
	m->changes_seen = changes;
}

void membership_on_catalogue(struct membership *m)
{
	if (!m->is_closing) other_history_fence(m);
	m->needs_resync = true;
	m->resync_at_ns = 0;
	balance_on_members(m);
	membership_step_soon(m);
}

/* ---- leaving ---- */

void departure_enter(struct membership *m, enum departure to)
{
	static const bool is_allowed[][DEPARTURE_LEFT + 1] = {
		[DEPARTURE_STAYING] = { [DEPARTURE_LEAVING] = true },
		[DEPARTURE_LEAVING] = { [DEPARTURE_LEAVING] = true, [DEPARTURE_LEFT] = true },
		[DEPARTURE_LEFT] = { [DEPARTURE_LEAVING] = true },
	};
	ASSERT(is_allowed[m->departure][to]);
	m->departure = to;
}

void membership_leave(struct membership *m)
{
	departure_enter(m, DEPARTURE_LEAVING);
	m->leave_until_ns = io_now_ns(m->io) + LEAVE_WAIT_NS;
	membership_step_soon(m);
}

bool membership_has_left(const struct membership *m) { return m->departure == DEPARTURE_LEFT; }

/* ---- messages of other nodes ---- */

static void membership_on_message(void *arg, const struct relay_msg *in)
{
	static void (*const handlers[MESSAGE_END])(struct membership * m, const struct relay_msg *in) = {
		[MESSAGE_RELEASE_QUESTION] = release_on_question,
		[MESSAGE_RELEASE] = release_on_answer,
		[MESSAGE_SURVEY_QUESTION] = survey_on_question,
		[MESSAGE_SURVEY_ANSWER] = survey_on_answer,
		[MESSAGE_RECOVER] = recover_on_order,
		[MESSAGE_INSPECT] = recover_on_inspect,
		[MESSAGE_PROFILE] = balance_on_profile,
		[MESSAGE_HOLDS] = balance_on_holds,
		[MESSAGE_LOAD_QUESTION] = balance_on_load_question,
		[MESSAGE_LOAD_ANSWER] = balance_on_load_answer,
		[MESSAGE_HAND_OVER] = balance_on_hand_over,
	};
	if (in->what < MESSAGE_END) handlers[in->what](arg, in);
}

/* ---- life ---- */

void *member_op_new(struct membership *m, size_t bytes)
{
	ASSERT(bytes >= sizeof(struct member_op));
	struct member_op *p = mem_zalloc(bytes);
	p->membership = m;
	list_push_back(&m->ops, &p->link);
	return p;
}

void member_op_free(struct member_op *p)
{
	list_remove(&p->link);
	mem_free(p);
}

enum err membership_open(const struct membership_parts *parts, struct membership **out, char *why, size_t why_bytes)
{
	struct peers *peers = parts->relay->peers;
	struct membership *m = *out = NEW(struct membership);
	*m = (struct membership) { .io = peers->io,
		.diag = peers->diag,
		.conf = parts->conf,
		.log = peers->log,
		.groups = peers->groups,
		.peers = peers,
		.relay = parts->relay,
		.catalogue = parts->catalogue,
		.stations = parts->stations,
		.self = log_identity(peers->log)->raft_id,
		.timer.fire = membership_step };
	birth_init(m);
	steer_init(m);
	balance_open(m);
	list_init(&m->ops);
	list_init(&m->surveys);
	ASSERT(!m->relay->handlers[RELAY_MEMBERSHIP].deliver);
	m->relay->handlers[RELAY_MEMBERSHIP] = (struct relay_handler) { .deliver = membership_on_message, .arg = m };
	stations_join(m->stations, m->relay, m->catalogue);
	enum err e = other_history_open(m);
	if (e != OK) {
		(void)snprintf(why, why_bytes,
			"the file former-rows of the store cannot be read (%s): use an empty store", err_text(e));
		return e;
	}
	int number = member_by_id(m, m->self);
	const char *name = number < 0 ? m->conf->server_name : catalogue_members(m->catalogue)->at[number].name;
	if (strcmp(name, m->conf->server_name) != 0) {
		(void)snprintf(why, why_bytes,
			"the store belongs to node %.100s, and server_name is %.100s: correct the name, or use an "
			"empty "
			"store",
			name, m->conf->server_name);
		return ERR_INVALID;
	}
	m->is_opening = true;
	rows_resync(m);
	m->is_opening = false;
	membership_step_soon(m);
	return OK;
}

void membership_close(struct membership *m)
{
	m->is_closing = true;
	io_timer_stop(m->io, &m->timer);
	surveys_end(m);
	balance_close(m);
}

void membership_free(struct membership *m)
{
	if (!m) return;
	surveys_free(m);
	membership_close(m);
	LIST_EACH_SAFE (at, &m->ops) member_op_free(CONTAINER_OF(at, struct member_op, link));
	steer_deinit(m);
	balance_free(m);
	other_history_free(m);
	buf_deinit(&m->birth.waits);
	buf_deinit(&m->birth.logged);
	buf_deinit(&m->joining.logged);
	buf_deinit(&m->problem);
	mem_free(m);
}
