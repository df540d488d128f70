/* SPDX-License-Identifier: Apache-2.0 */
/* Checks messages from peers before libraft gets them. Their bytes are well-formed; this file knows the state of the
 * replica.
 *
 * Each message goes through the checks of its kind. They reject messages that no correct peer sends to this replica
 * now, change messages that libraft would handle wrongly (G8-G10), and defer messages that come too early for it (G2,
 * G6). Then inbound_message passes the message to libraft. */
#include "salvage.h"
#include "thebes/raft_fork.h"

/* A peer that was away for a long time may be this far ahead. A higher term is an attack or damage, and would stall
 * the group forever. */
static const uint64_t TERM_JUMP_MAX = UINT64_C(1024) * RAFT_FORK_TERMS;
enum { INBOUND_LOG_EVERY_MS = 10000 };

static void alarm(struct group *g, const struct frame *f, const char *what)
{
	uint64_t now = set_now_ms(g->set);
	diag_count(g->set->diag, COUNTER_raft_frames_alarmed);
	if (now < g->refusal_logged_ms) return;
	g->refusal_logged_ms = now + INBOUND_LOG_EVERY_MS;
	diag_line(g->set->diag, DIAG_ERROR, "raft %s: from=%llx dropped a message that no honest peer sends: %s",
		log_group_label(g->log), (unsigned long long)f->from, what);
}

/* ---- followers ---- */

struct follower *follower_find(const struct group *g, uint64_t id)
{
	LIST_EACH (l, &g->role.followers) {
		struct follower *f = CONTAINER_OF(l, struct follower, link);
		if (f->id == id) return f;
	}
	return NULL;
}

struct follower *follower_get(struct group *g, uint64_t id)
{
	struct follower *f = follower_find(g, id);
	if (f || !group_server(g, id)) return f;
	f = NEW(struct follower);
	f->group = g;
	f->id = id;
	list_push_back(&g->role.followers, &f->link);
	return f;
}

static void follower_drop(struct follower *f)
{
	backfill_stop(f);
	snapshot_send_stop(f);
	list_remove(&f->link);
	mem_free(f);
}

void followers_reset(struct group *g)
{
	LIST_EACH_SAFE (l, &g->role.followers) follower_drop(CONTAINER_OF(l, struct follower, link));
}

void followers_prune(struct group *g)
{
	LIST_EACH_SAFE (l, &g->role.followers) {
		struct follower *f = CONTAINER_OF(l, struct follower, link);
		if (!group_server(g, f->id)) follower_drop(f);
	}
}

static uint64_t quorum_index(const struct group *g, bool counts_received)
{
	uint64_t acked[GROUP_MEMBERS_MAX];
	unsigned voters = 0, others = 0, self = 0;
	const struct raft_configuration *c = &g->raft.configuration;
	for (unsigned i = 0; i < c->n && others < COUNT_OF(acked); i++) {
		if (c->servers[i].role != RAFT_VOTER) continue;
		voters++;
		if (c->servers[i].id == g->set->options.self) {
			self = 1;
			continue;
		}
		const struct follower *f = follower_find(g, c->servers[i].id);
		unsigned at = others++;
		uint64_t match = f ? u64_max(f->match, counts_received ? f->received : 0) : 0;
		for (; at > 0 && acked[at - 1] < match; at--) acked[at] = acked[at - 1]; /* the highest comes first */
		acked[at] = match;
	}
	unsigned need = voters / 2 + 1 - self;
	if (need == 0) return UINT64_MAX;
	return need <= others ? acked[need - 1] : 0;
}

uint64_t group_quorum_index(const struct group *g) { return quorum_index(g, false); }
uint64_t group_received_index(const struct group *g) { return quorum_index(g, true); }

/* ---- to libraft ---- */

void inbound_message(struct group *g, struct raft_message *m)
{
	libraft_io_sends_complete(g, 0); /* afterwards only the log itself refers to entries that may be freed */
	g->lib.receiving = m;
	g->lib.recv(&g->io, m);
	g->lib.receiving = NULL;
	group_poll_raft(g);
}

static struct raft_message message_of(const struct frame *f, unsigned short type, char address[MEMBER_ADDRESS_BYTES])
{
	member_address(f->from, address);
	return (struct raft_message) { .type = type, .server_id = f->from, .server_address = address };
}

/* ---- AppendEntries ---- */

static bool append_is_forged(struct group *g, const struct frame *f)
{
	const struct frame_append *a = &f->append;
	if (a->term < g->raft.current_term) return false; /* libraft answers with its own term */
	if (a->term == g->raft.current_term && raft_state(&g->raft) == RAFT_LEADER)
		return alarm(g, f, "entries of this replica's own term"), true;
	uint64_t term = group_term_at(g, a->prev_index);
	if (a->prev_index > 0 && a->prev_index <= g->raft.commit_index && term != 0 && term != a->prev_term)
		return alarm(g, f, "a committed entry has another term there"), true;
	return false;
}

/* Returns the first entry of the message that differs from the log; 0: none. */
static uint64_t append_conflict(const struct group *g, const struct frame_append *a)
{
	if (a->prev_index >= g->last) return 0;
	struct frame_entry_at at = { 0 };
	struct frame_entry e;
	for (uint64_t index = a->prev_index + 1; index <= g->last && frame_entry_next(a, &at, &e); index++)
		if (group_term_at(g, index) != 0 && group_term_at(g, index) != e.term) return index;
	return 0;
}

/* G9: libraft must not see entries that are already applied here: it would append them in the wrong place, or refuse
 * them. A leader whose term is not behind this replica's has every committed entry, so the message may start at the
 * applied index. */
static void append_trim(struct group *g, struct frame_append *a)
{
	uint64_t applied = raft_last_applied(&g->raft);
	if (a->prev_index >= applied || group_has_bug(g, FAULT_bug_g9_no_trim)) return;
	uint64_t drop = u64_min(applied - a->prev_index, a->count);
	frame_append_skip(
		a, (uint32_t)drop, applied, g->applied == applied ? g->applied_term : group_term_at(g, applied));
}

void group_cut_and_reload(struct group *g, uint64_t index)
{
	instance_stop(g);
	log_truncate(g->log, index);
	g->last = index - 1;
	instance_reopen(g);
}

/* G8: libraft cannot undo a configuration after it has freed the previous one. Truncate here, and start it again. */
static bool append_resets(struct group *g, uint64_t conflict)
{
	if (group_has_bug(g, FAULT_bug_g8_no_reset) || list_is_empty(&g->changes)) return false;
	const struct pending_change *c = CONTAINER_OF(g->changes.prev, struct pending_change, link);
	if (c->index < conflict) return false;
	diag_count(g->set->diag, COUNTER_raft_conf_resets);
	group_cut_and_reload(g, conflict);
	return true;
}

/* A leader that knows the size of this replica's journal slots does not send such an entry. This leader did not know
 * it, or this replica is no voter for it. */
static void log_too_large(struct group *g, size_t bytes)
{
	uint64_t now = set_now_ms(g->set);
	if (now < g->refusal_logged_ms) return;
	g->refusal_logged_ms = now + INBOUND_LOG_EVERY_MS;
	diag_line(g->set->diag, DIAG_ERROR,
		"raft %s: cannot follow: an entry has %zu bytes, the slots of this journal take %llu; this node "
		"needs "
		"a new store with slots (journal.slot_size) of %zu bytes or more",
		log_group_label(g->log), bytes, (unsigned long long)log_entry_bytes_max(g->set->log), 4 * bytes);
}

/* Returns how many of the entries fit into the journal. The leader has admitted them as growing or freeing. Here all
 * may use the space up to the second mark, or a full follower would never get the entries that free its space. The
 * leader sends the rest again. */
static uint32_t append_fits(struct group *g, const struct frame_append *a)
{
	struct frame_entry_at at = { 0 };
	struct frame_entry e;
	enum log_admission what = LOG_ADMIT_RESERVED;
	uint64_t bytes = 0;
	uint32_t fits = 0;
	while (frame_entry_next(a, &at, &e)) {
		if (e.kind == ENTRY_COMMAND) what = g->ops->deletes_streams ? LOG_ADMIT_DELETES : LOG_ADMIT_FREES;
		bytes += entry_bytes(e.body.n);
		if (e.body.n > log_entry_bytes_max(g->set->log)) {
			log_too_large(g, e.body.n);
			break;
		}
		const enum err refusal = log_group_admit(g->log, what, bytes);
		if (refusal == ERR_NO_SPACE && !g->progress.has_caught_up) progress_set_lacks_space(g, true);
		if (refusal != OK) break;
		fits++;
	}
	return fits;
}

/* A leader limits its entries in flight, but not those that it has committed without this replica. They would pile up in
 * the memory of a node with a slower disk. The majority does not wait for them, and they come again by backfill. */
static bool append_outruns_disk(const struct group *g, const struct frame_append *a)
{
	return g->set->received_bytes > g->set->options.received_bytes_max && a->commit > g->raft.last_stored;
}

static void append_cut(struct group *g, struct frame_append *a, uint32_t count)
{
	struct frame_entry_at at = { 0 };
	struct frame_entry e;
	if (count == a->count) return;
	diag_count(g->set->diag, COUNTER_raft_appends_stripped);
	while (at.index < count) (void)frame_entry_next(a, &at, &e);
	a->count = count;
	a->heads = slice_first(a->heads, (size_t)count * FRAME_ENTRY_BYTES);
	a->bodies = slice_first(a->bodies, at.body_at);
}

static void libraft_append(const struct frame_append *a, struct raft_append_entries *out)
{
	*out = (struct raft_append_entries) { a->term, a->prev_index, a->prev_term, a->commit, NULL, a->count };
	if (a->count == 0) return;
	struct frame_entry_at at = { 0 };
	struct frame_entry e;
	uint8_t *batch = raft_malloc(a->bodies.n ? a->bodies.n : 1);
	out->entries = raft_calloc(a->count, sizeof *out->entries);
	ASSERT(batch != NULL && out->entries != NULL);
	if (a->bodies.n) memcpy(batch, a->bodies.p, a->bodies.n);
	while (frame_entry_next(a, &at, &e)) {
		struct raft_entry *to = &out->entries[at.index - 1];
		*to = (struct raft_entry) { .term = e.term, .type = (unsigned short)e.kind, .batch = batch };
		to->buf = (struct raft_buffer) { batch + (e.body.p - a->bodies.p), e.body.n };
	}
}

static void append_deliver(struct group *g, const struct frame *f)
{
	char address[MEMBER_ADDRESS_BYTES];
	struct raft_message m = message_of(f, RAFT_IO_APPEND_ENTRIES, address);
	libraft_append(&f->append, &m.append_entries);
	inbound_message(g, &m);
}

static void on_append(struct group *g, struct frame *f)
{
	struct frame_append *a = &f->append;
	if (!history_admits_append(g, f)) return;
	if (group_is_diverged(g)) { /* libraft accepts the leader and rejects the append, which requests a snapshot */
		*a = (struct frame_append) { .term = a->term, .prev_index = g->last + 1, .prev_term = a->term };
		append_deliver(g, f);
		return;
	}
	if (append_is_forged(g, f) || doubt_refuses_append(g, a)) return;
	if (a->term < g->raft.current_term) {
		frame_append_skip(a, a->count, a->prev_index, a->prev_term);
		append_deliver(g, f);
		return;
	}
	progress_on_append(g, a);
	libraft_io_sends_complete(g, 0);
	append_trim(g, a);
	uint64_t conflict = append_conflict(g, a);
	if (conflict && conflict <= g->raft.commit_index) {
		alarm(g, f, "another entry in the place of one that is committed");
		return;
	}
	if (conflict && !g->appending && group_term_at(g, a->prev_index) == a->prev_term && append_resets(g, conflict))
		return;
	/* Never truncate while libraft waits for appends: it tells a written entry from its successor only by the
	 * term. Entries that do not fit the disk are refused. Without entries the message is a heartbeat, and the
	 * leader sends them again. */
	bool is_frozen =
		g->doubt.has_gap || (g->doubt.frozen_until_ms && set_now_ms(g->set) < g->doubt.frozen_until_ms);
	const bool takes_none = (conflict && g->appending) || is_frozen || append_outruns_disk(g, a);
	append_cut(g, a, takes_none ? 0 : append_fits(g, a));
	/* G10: libraft takes min(commit, its own last index) as committed. Correct is the last entry that was
	 * compared. */
	if (!group_has_bug(g, FAULT_bug_g10_commit_unclamped)) a->commit = u64_min(a->commit, a->prev_index + a->count);
	g->early.is_appending_patient = a->is_patient;
	append_deliver(g, f);
	g->early.is_appending_patient = false;
	if (a->needs_received) early_report(g, f->from, a);
}

/* ---- AppendEntries results ---- */

/* Returns true if libraft should see the result, which may have been changed. */
static bool ack_noted(struct group *g, struct follower *p, struct frame_append_result *a)
{
	if (a->last_index > p->match || !p->acked) {
		p->match = u64_max(p->match, a->last_index);
		p->acked = true;
		backfill_acked(p, p->match);
		libraft_io_writes_fire(
			/* G6: own appends up to here may be complete now, before libraft sees the acknowledgement */
			g);
		group_poll_raft(g);
		if (!lib_is_running(g) || !g->role.lib_is_leader) return false;
	}
	/* G2: until an entry of this term is on disk here, an acknowledgement must not make libraft commit an older
	 * entry by counting. libraft looks only at last_stored, so it sees the index just below. */
	if (group_has_bug(g, FAULT_bug_g2_old_term_commit)) return true;
	if (g->role.noop_term == g->raft.current_term && g->raft.last_stored >= g->role.noop_index) return true;
	p->is_ack_deferred = true;
	p->deferred_ack_last = u64_max(p->deferred_ack_last, a->last_index);
	if (g->raft.last_stored == 0) return false;
	a->last_index = u64_min(a->last_index, g->raft.last_stored - 1);
	return true;
}

/* libraft sends one probe for each heartbeat. So a new leader would commit nothing for that long if the follower that it
 * needs lacks an entry, as is common under load. Makes the second probe of the term due at once. */
static void probe_again_now(struct group *g, const struct follower *p, uint64_t rejected)
{
	if (p->acked || g->role.noop_term != g->raft.current_term || rejected + 1 != g->role.noop_index) return;
	const struct raft_server *server = group_server(g, p->id);
	if (!server) return;
	struct raft_progress *progress = &g->raft.leader_state.progress[server - g->raft.configuration.servers];
	if (progress->next_index == g->role.noop_index)
		progress->last_send = g->io.time(&g->io) - g->raft.heartbeat_timeout;
}

static bool rejection_noted(struct group *g, struct follower *p, const struct frame_append_result *a)
{
	p->hint = a->last_index;
	if (a->rejected <= p->match && p->acked && !group_has_bug(g, FAULT_bug_s7_short_match)) {
		/* S7: the follower has forgotten entries that it acknowledged in this very term. libraft would wait
		 * forever, and counts the old acknowledgements. */
		diag_line(g->set->diag, DIAG_WARN,
			"raft %s: follower=%llx came back without entries that it had acknowledged (%llu of "
			"%llu), giving up leadership",
			log_group_label(g->log), (unsigned long long)p->id, (unsigned long long)a->last_index,
			(unsigned long long)p->match);
		group_step_down(g);
		return false;
	}
	probe_again_now(g, p, a->rejected);
	backfill_rejected(p, a->rejected);
	return true;
}

static void on_append_result(struct group *g, struct frame *f)
{
	struct frame_append_result *a = &f->append_result;
	struct follower *p = g->role.lib_is_leader ? follower_get(g, f->from) : NULL;
	if (g->role.lib_is_leader && a->term == g->raft.current_term) {
		if (!p) return; /* not a member, or no longer */
		p->needs_snapshot = a->needs_snapshot;
		p->is_in_doubt = a->is_in_doubt;
		p->is_unheard = false;
		p->answered_ms = set_now_ms(g->set);
		budget_received(g->set, p->id, a->capacity_bytes);
		if (a->rejected == 0 && a->last_index > g->last) {
			alarm(g, f, "an acknowledgement of entries that do not exist");
			return;
		}
		pipeline_on_result(p, a);
		if (!(a->rejected == 0 ? ack_noted(g, p, a) : rejection_noted(g, p, a))) return;
		if (p->needs_snapshot) catchup_start(g, p);
	}
	char address[MEMBER_ADDRESS_BYTES];
	struct raft_message m = message_of(f, RAFT_IO_APPEND_ENTRIES_RESULT, address);
	m.append_entries_result = (struct raft_append_entries_result) { a->term, a->rejected, a->last_index };
	inbound_message(g, &m);
}

static void on_received(struct group *g, struct frame *f)
{
	struct follower *p = g->role.lib_is_leader && f->term == g->raft.current_term ? follower_get(g, f->from) : NULL;
	if (!p) return;
	if (f->received.last_index > g->last) {
		alarm(g, f, "a report of entries that do not exist");
		return;
	}

	p->received = u64_max(p->received, f->received.last_index);
	group_dirty(g);
}

void deferred_acks_release(struct group *g)
{
	if (!g->role.lib_is_leader || g->role.noop_term != g->raft.current_term ||
		g->raft.last_stored < g->role.noop_index)
		return;
	LIST_EACH_SAFE (l, &g->role.followers) {
		struct follower *p = CONTAINER_OF(l, struct follower, link);
		if (!p->is_ack_deferred) continue;
		char address[MEMBER_ADDRESS_BYTES];
		struct frame f = { .from = p->id };
		struct raft_message m = message_of(&f, RAFT_IO_APPEND_ENTRIES_RESULT, address);
		p->is_ack_deferred = false;
		m.append_entries_result =
			(struct raft_append_entries_result) { g->raft.current_term, 0, p->deferred_ack_last };
		inbound_message(g, &m);
		if (!lib_is_running(g) || !g->role.lib_is_leader) return;
	}
}

/* ---- votes ---- */

/* G14: libraft grants no vote while its own configuration does not list it as a voter. But the entry that makes a
 * replica a voter may reach it last, and the group may need its vote to elect a leader. Who votes depends on the
 * candidate's configuration (raft 4.1). */
static bool votes_unlisted(const struct group *g, const struct frame_vote *v, uint64_t from, bool disrupt)
{
	const struct raft_server *self = group_server(g, g->set->options.self);
	if ((self && self->role == RAFT_VOTER) || group_has_bug(g, FAULT_bug_g14_unlisted_vote)) return false;
	if (g->raft.state != RAFT_FOLLOWER || (group_leader(g) && !disrupt)) return false;
	if (v->term < g->raft.current_term || (!v->pre_vote && g->vote != 0 && g->vote != from)) return false;
	uint64_t last_term = group_term_at(g, g->last);
	return v->last_term > last_term || (v->last_term == last_term && v->last_index >= g->last);
}

/* G15: without pre-votes (a target of a leadership transfer campaigns without them) a candidate that lacks entries
 * raises the term again and again. A replica that has the entries, but is no voter in that candidate's
 * configuration, never sees these terms, and its own campaign is always one term behind. So a replica that is asked
 * by a candidate with a better log lets that one go first, for longer than the interval between campaigns. It does
 * so once per campaign of its own, or a candidate that cannot win either would block one that can. */
static void yield_to_better_log(struct group *g, const struct frame_vote *v)
{
	uint64_t last_term = group_term_at(g, g->last);
	bool is_better = v->last_term > last_term || (v->last_term == last_term && v->last_index > g->last);
	if (!is_better || g->raft.state != RAFT_CANDIDATE || g->raft.candidate_state.in_pre_vote) return;
	if (v->term > g->term || g->clock.yield_term == g->term || group_has_bug(g, FAULT_bug_g15_no_way)) return;
	g->clock.yield_term = g->term;
	g->clock.yield_until_ms = set_now_ms(g->set) + 5 * (uint64_t)g->set->options.election_ms / 2;
}

/* Of three voters without their leader, this replica alone can win if the candidate lacks entries. So it does not wait
 * for its rank. With more voters, several replicas would campaign at once. */
static void overtake_worse_log(struct group *g, const struct frame_vote *v)
{
	uint64_t last_term = group_term_at(g, g->last), leader = group_leader(g);
	bool is_worse = v->last_term < last_term || (v->last_term == last_term && v->last_index < g->last);
	if (v->pre_vote && is_worse && group_voters(g) == 3 && leader && set_peer_is_down(g->set, leader))
		advance_early_election(g);
}

static void on_vote(struct group *g, struct frame *f)
{
	struct frame_vote *v = &f->vote;
	if (!group_may_grant_vote(g)) return;
	if (history_refuses_vote(g, v)) v->last_index = v->last_term = 0; /* like a candidate with an empty log */
	yield_to_better_log(g, v);
	overtake_worse_log(g, v);
	/* G4: the target of a leadership transfer gets no second vote in a term. */
	bool voted_other = !v->pre_vote && v->term == g->term && g->vote != 0 && g->vote != f->from;
	if (voted_other && !group_has_bug(g, FAULT_bug_g4_second_vote)) return;
	if (log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB) != OK) return;
	char address[MEMBER_ADDRESS_BYTES];
	struct raft_message m = message_of(f, RAFT_IO_REQUEST_VOTE, address);
	uint64_t leader = group_leader(g);
	/* libraft remembers a leader until it learns of another one, and a learner does so forever. Raft (4.2.3)
	 * means the minimum election timeout, and the link to the leader may even be known to be down. */
	uint64_t silent_ms = g->io.time(&g->io) - g->raft.election_timer_start;
	bool is_silent = g->raft.state == RAFT_FOLLOWER && silent_ms >= g->set->options.election_ms;
	bool disrupt = v->disrupt || (leader && (is_silent || set_peer_is_down(g->set, leader)));
	m.request_vote = (struct raft_request_vote) {
		.term = v->term,
		.candidate_id = f->from,
		.last_log_index = v->last_index,
		.last_log_term = v->last_term,
		.disrupt_leader = disrupt,
		.pre_vote = v->pre_vote,
	};
	g->lib.grants_pre_vote = v->pre_vote && votes_unlisted(g, v, f->from, disrupt);
	inbound_message(g, &m);
	g->lib.grants_pre_vote = false;
	/* The refusal is sent; the vote follows it. */
	bool is_vote = !v->pre_vote && lib_is_running(g) && v->term == g->raft.current_term;
	if (is_vote && votes_unlisted(g, v, f->from, disrupt)) libraft_io_vote_grant(g, f->from);
}

static void on_vote_result(struct group *g, struct frame *f)
{
	char address[MEMBER_ADDRESS_BYTES];
	struct raft_message m = message_of(f, RAFT_IO_REQUEST_VOTE_RESULT, address);
	m.request_vote_result.term = f->vote_result.term;
	m.request_vote_result.vote_granted = f->vote_result.granted;
	m.request_vote_result.pre_vote = TO_RAFT_TRIBOOL(f->vote_result.pre_vote);
	inbound_message(g, &m);
}

/* ---- demotion of this replica ---- */

static bool is_voter_in(const struct group *g, struct slice conf)
{
	struct members m;
	if (members_decode(conf, &m) != OK) return false;
	const struct raft_member *self = members_find(&m, g->set->options.self);
	return self && self->role == RAFT_VOTER;
}

/* Returns the index of the log's last configuration if it demotes this replica and is not known to be committed;
 * else 0. */
static uint64_t own_demotion(const struct group *g)
{
	if (list_is_empty(&g->changes)) return 0;
	const struct pending_change *c = CONTAINER_OF(g->changes.prev, struct pending_change, link);
	struct list *before = c->link.prev;
	struct slice old = before == &g->changes ? buf_slice(&g->conf)
						 : buf_slice(&CONTAINER_OF(before, struct pending_change, link)->conf);
	if (c->index <= u64_max(g->committed, g->raft.commit_index)) return 0;
	if (is_voter_in(g, buf_slice(&c->conf)) || !is_voter_in(g, old)) return 0;
	return c->index;
}

/* G16: libraft may campaign only if its latest configuration allows it, and its own demotion does not. While the
 * demotion is not committed, the group may need this replica: it may be the only reachable one with all acknowledged
 * entries. So after a long time without a leader it truncates its log before the demotion, and is a voter again.
 * docs/internals/raft.md#g16 explains why nothing is lost. It counts ticks, not time: a process that was stopped has
 * frames to read first. */
void inbound_tick(struct group *g)
{
	const struct raft_options *o = &g->set->options;
	bool is_silent = g->raft.state == RAFT_FOLLOWER &&
			 g->io.time(&g->io) - g->raft.election_timer_start >= 2 * (uint64_t)o->election_ms;
	uint64_t index = is_silent ? own_demotion(g) : 0;
	if (!index || !group_may_vote(g) || g->doubt.has_gap || g->snapshot_receive || g->appending) {
		g->clock.silent_ticks = 0;
		return;
	}
	if (++g->clock.silent_ticks < o->election_ms / o->tick_ms || group_has_bug(g, FAULT_bug_g16_own_demotion))
		return;
	g->clock.silent_ticks = 0;
	diag_count(g->set->diag, COUNTER_raft_demotions_undone);
	diag_line(g->set->diag, DIAG_INFO, "raft %s: no leader, reverts its own demotion at %llu: it was not committed",
		log_group_label(g->log), (unsigned long long)index);
	group_cut_and_reload(g, index);
}

static void on_timeout_now(struct group *g, struct frame *f)
{
	if (!group_may_vote(g) || log_disk_hang(g->set->log)) return;
	if (g->appending && !group_has_bug(g, FAULT_bug_g5_busy_candidate)) return; /* G5 */
	if (log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB) != OK) return;
	char address[MEMBER_ADDRESS_BYTES];
	struct raft_message m = message_of(f, RAFT_IO_TIMEOUT_NOW, address);
	m.timeout_now =
		(struct raft_timeout_now) { f->timeout_now.term, f->timeout_now.last_index, f->timeout_now.last_term };
	inbound_message(g, &m);
}

static void on_quiesce(struct group *g, struct frame *f) { group_quiesced(g, &f->quiesce, f->from); }

static void on_install_answer(struct group *g, struct frame *f)
{
	struct follower *p =
		g->role.lib_is_leader && f->term == g->raft.current_term ? follower_find(g, f->from) : NULL;
	if (p) snapshot_send_answer(p, &f->install_answer);
}

static void on_install(struct group *g, struct frame *f) { snapshot_receive_frame(g, f); }

/* ---- dispatch ---- */

static const struct {
	void (*handle)(struct group *g, struct frame *f);
	bool without_libraft; /* also while libraft is closed */
	bool wakes;
} handlers[FRAME_KIND_END] = {
	[FRAME_APPEND] = { on_append, false, true },
	[FRAME_APPEND_RESULT] = { on_append_result, false, true },
	[FRAME_VOTE] = { on_vote, false, true },
	[FRAME_VOTE_RESULT] = { on_vote_result, false, true },
	[FRAME_TIMEOUT_NOW] = { on_timeout_now, false, true },
	[FRAME_QUIESCE] = { on_quiesce, false, false },
	[FRAME_INSTALL_BEGIN] = { on_install, true, true },
	[FRAME_INSTALL_CHUNK] = { on_install, true, true },
	[FRAME_INSTALL_COMMIT] = { on_install, true, true },
	[FRAME_INSTALL_ANSWER] = { on_install_answer, false, true },
	[FRAME_FETCH_RESULT] = { salvage_on_frame, true, false },
	[FRAME_RECEIVED] = { on_received, false, false },
	[FRAME_INSTALL_OFFER] = { on_install, true, true },
	[FRAME_HISTORY] = { history_on_frame, false, true },
	[FRAME_HISTORY_QUESTION] = { history_on_question, false, true },
};

/* Returns true for a late answer to the last heartbeat before the group quiesced: it has no news. */
static bool is_late_answer(const struct group *g, const struct frame *f)
{
	const struct frame_append_result *a = &f->append_result;
	return g->clock.is_quiesced && f->kind == FRAME_APPEND_RESULT && a->rejected == 0 &&
	       a->term == g->raft.current_term && a->last_index >= g->last;
}

/* S22: a sole voter needs no other leader. If there is one, this store is an older copy, and the entries that it has
 * committed since it started are not those of the group. */
static bool is_of_another_history(const struct group *g, const struct frame *f)
{
	bool is_request =
		f->kind == FRAME_APPEND || f->kind == FRAME_VOTE || f->kind == FRAME_HISTORY || frame_begins_install(f);
	return is_request && g->ops->joins_by_snapshot && group_voters(g) == 1 && group_is_sole_voter(g);
}

void inbound_frame(struct group *g, struct frame *f)
{
	if (!lib_is_running(g) && !handlers[f->kind].without_libraft) return;
	if (lib_is_running(g) && f->term > g->raft.current_term + TERM_JUMP_MAX) {
		alarm(g, f, "a term far from ours");
		return;
	}
	if (is_late_answer(g, f) || is_of_another_history(g, f)) return;
	if (handlers[f->kind].wakes) group_wake(g);
	handlers[f->kind].handle(g, f);
}
