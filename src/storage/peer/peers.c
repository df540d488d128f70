/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes at the other end of the routes for raft: greets them, notices their silence, and passes frames. */
#include "thebes/base/release.h"
#include "thebes/log_place.h"
#include "thebes/raft_memory.h"
#include "witness.h"

#define TICK_NS MILLIS(250)
/* Silence is counted in ticks, not in time: a process that was stopped has frames to read first. */
enum { SILENT_TICKS_MAX = 10, CURRENT_TICKS = 8 };
#define RAFT_PENDING_BYTES_MAX (32 * MIB)
#define BULK_PENDING_BYTES_MAX (16 * MIB)

static uint64_t peers_self(const struct peers *peers) { return log_identity(peers->log)->raft_id; }

static uint8_t peers_level(const struct peers *peers) { return (uint8_t)log_identity(peers->log)->format_level; }

static char *peer_text_copy(struct slice s)
{
	char *text = mem_zalloc(s.n + 1);
	memcpy(text, s.p, s.n);
	return text;
}

/* ---- finding ---- */

static struct peer_node *peer_by_node_id(const struct peers *peers, struct slice node_id)
{
	LIST_EACH (at, &peers->nodes) {
		struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (!p->is_closed && slice_eq_str(node_id, p->node_id)) return p;
	}
	return NULL;
}

static struct peer_node *peer_by_id(const struct peers *peers, uint64_t id)
{
	LIST_EACH (at, &peers->nodes) {
		struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->id == id && p->is_greeted && !p->is_closed) return p;
	}
	return NULL;
}

const struct peer_node *peers_find(const struct peers *peers, uint64_t id) { return peer_by_id(peers, id); }

/* ---- sending ---- */

/* The peer replaces the block that it remembers by the reported one. So none is reported before this node has compared
 * its store with the remembered block, and has recorded the result. */
static void peer_send_status(struct peers *peers, struct peer_node *p)
{
	uint8_t bytes[STATUS_BYTES];
	p->sent_block = log_durable_block(peers->log);
	p->sent_level = peers_level(peers);
	struct peer_status s = {
		.own = { peers_self(peers), peers->run, p->is_greeted && !peers->is_recording_doubt ? p->sent_block : 0,
			peers->original_block },
		.claims = peers->claims,
		.label_digest = peers->label_digest,
		.receiver_lags = p->id && raft_peer_lags(peers->groups, p->id),
		.levels = { .store = p->sent_level, .binary = (uint8_t)log_format_level_max() },
	};
	memcpy(s.cluster, log_identity(peers->log)->cluster_uuid, sizeof s.cluster);
	if (p->id) s.remembered = witness_recall(peers->witness, p->id);
	peer_status_encode(bytes, &s);
	struct slice frame = slice_of(bytes, s.claims.largest_queue.id ? STATUS_BYTES : STATUS_BYTES_MIN);
	(void)cluster_send(peers->cluster, slice_of_str(p->node_id), CLUSTER_RAFT, &frame, 1, SIZE_MAX);
}

static void peers_send_status_to_all(struct peers *peers)
{
	LIST_EACH (at, &peers->nodes) {
		struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (!p->is_closed) peer_send_status(peers, p);
	}
}

bool peers_send(struct peers *peers, uint64_t id, enum cluster_channel channel, const struct slice *parts,
	unsigned count, size_t pending_max)
{
	const struct peer_node *p = peer_by_id(peers, id);
	return p && cluster_send(peers->cluster, slice_of_str(p->node_id), channel, parts, count, pending_max);
}

bool peers_send_raft(void *arg, uint64_t id, const struct slice *parts, unsigned count, enum raft_traffic traffic)
{
	struct peers *peers = arg;
	struct peer_node *p = peer_by_id(peers, id);
	if (!p) return false;
	/* S22: the peer learns of a block before it gets a vote or an acknowledgement that is stored in it.
	 * S20: it learns of a format level before it gets entries of that level. */
	if (p->sent_block != log_durable_block(peers->log) || p->sent_level != peers_level(peers))
		peer_send_status(peers, p);
	bool is_bulk = traffic == RAFT_TRAFFIC_BULK;
	return cluster_send(peers->cluster, slice_of_str(p->node_id), is_bulk ? CLUSTER_BULK : CLUSTER_RAFT, parts,
		count, is_bulk ? BULK_PENDING_BYTES_MAX : RAFT_PENDING_BYTES_MAX);
}

bool peers_is_connected(void *arg, uint64_t id) { return peer_by_id(arg, id) != NULL; }

/* All false without a route. */
static struct cluster_backlog peer_backlog(
	const struct peers *peers, const struct peer_node *p, enum cluster_channel channel)
{
	struct cluster_backlog backlog = { 0 };
	if (!p->is_closed) (void)cluster_backlog(peers->cluster, slice_of_str(p->node_id), channel, &backlog);
	return backlog;
}

bool peers_is_saturated(void *arg, uint64_t id, enum raft_traffic traffic)
{
	const struct peer_node *p = peer_by_id(arg, id);
	if (!p) return false;
	const struct cluster_backlog backlog =
		peer_backlog(arg, p, traffic == RAFT_TRAFFIC_BULK ? CLUSTER_BULK : CLUSTER_RAFT);
	return backlog.is_draining || backlog.is_receiving;
}

uint64_t peers_longest_rtt_ns(const struct peers *peers)
{
	uint64_t rtt_ns = 0;
	LIST_EACH (at, &peers->nodes)
		rtt_ns = u64_max(
			rtt_ns, peer_backlog(peers, CONTAINER_OF(at, struct peer_node, link), CLUSTER_MESSAGES).rtt_ns);
	return rtt_ns;
}

struct raft_room peers_room(void *arg, uint64_t id)
{
	const struct peer_node *p = peer_by_id(arg, id);
	if (!p || !p->is_up) return (struct raft_room) { .is_available = false };

	/* A node with space may still have too little for a replica that it has to refill. */
	const struct peer_claims *c = &p->claims;
	struct raft_room room = { .is_available = !c->is_hanging && (c->is_full || !c->is_stuck),
		.disk_admits = LOG_ADMIT_GROWS,
		.memory = c->memory,
		.job_share = c->job_share,
		.largest_queue = c->largest_queue,
		.name = p->name };
	if (c->is_full) room.disk_admits = c->admits_firings ? LOG_ADMIT_FIRES : LOG_ADMIT_FREES;
	return room;
}

static bool peers_have_memory_pressure(const struct peers *peers)
{
	LIST_EACH (at, &peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (!p->is_closed && p->claims.memory != MEMORY_NORMAL) return true;
	}
	return false;
}

bool peers_are_draining(const struct peers *peers)
{
	LIST_EACH (at, &peers->nodes)
		if (peer_backlog(peers, CONTAINER_OF(at, struct peer_node, link), CLUSTER_RAFT).is_draining)
			return true;
	return false;
}

static bool peer_claims_differ(const struct peer_claims *a, const struct peer_claims *b)
{
	return a->has_catalogue != b->has_catalogue || a->is_ready != b->is_ready || a->is_leaving != b->is_leaving ||
	       a->is_full != b->is_full || a->is_hanging != b->is_hanging || a->founders != b->founders ||
	       a->purpose != b->purpose || a->is_stuck != b->is_stuck || a->admits_firings != b->admits_firings ||
	       a->memory != b->memory || a->job_share != b->job_share || a->largest_queue.id != b->largest_queue.id;
}

/* Returns true if the original of this older copy has just ceased to be the store to go back to. */
static bool peers_forget_original(struct peers *peers, bool searches_groups)
{
	if (!peers->original_block) return false;
	const bool is_settled =
		searches_groups && !log_may_miss_groups(peers->log) && !raft_has_older_sole_voter(peers->groups);
	if (is_settled || peers->groups->older_copy.has_accepted_loss) peers->original_block = 0;
	return peers->original_block == 0;
}

void peers_claim(struct peers *peers, const struct peer_claims *claims)
{
	const bool has_changed =
		peer_claims_differ(&peers->claims, claims) || peers->claims.catalogue_index != claims->catalogue_index;
	if (!peers_forget_original(peers, has_changed) && !has_changed) return;
	peers->claims = *claims;
	peers_send_status_to_all(peers);
}

/* ---- up and down ---- */

static void peer_refuse(struct peers *peers, struct peer_node *p, const char *why)
{
	if (!p->is_refused) diag_line(peers->diag, DIAG_ERROR, "JetStream: node %s is refused: %s", p->name, why);
	p->is_refused = true;
}

static bool peer_is_in_our_cluster(struct peers *peers, struct peer_node *p)
{
	struct slice ours = slice_of(log_identity(peers->log)->cluster_uuid, 16), theirs = slice_of(p->cluster, 16);
	if (slice_is_zero(ours) || slice_is_zero(theirs)) return false;
	if (!slice_eq(ours, theirs))
		peer_refuse(peers, p,
			"its store belongs to another cluster than the store of this node. Correct cluster.routes "
			"first. A node that has joined the wrong cluster also needs an empty store");
	return !p->is_refused;
}

static void peer_update(struct peers *peers, struct peer_node *p)
{
	if (!p->is_greeted && !p->is_closed && peer_is_in_our_cluster(peers, p) && p->has_checked_us) {
		ASSERT(p->id != 0 && p->id != peers_self(peers));
		ASSERT(!peer_by_id(peers, p->id)); /* raft has one link to a store */
		p->is_greeted = true;
		peer_send_status(peers, p);
		peers->listener.greeted(peers->listener.arg, p);
	}
	bool is_up = p->is_greeted && !p->is_closed && p->silent_ticks < SILENT_TICKS_MAX;
	if (is_up == p->is_up) return;
	p->is_up = is_up;
	peers->changes++;
	if (!is_up && !p->is_closed) diag_line(peers->diag, DIAG_WARN, "JetStream: node %s does not answer", p->name);
	if (is_up)
		raft_peer_up(peers->groups, p->id);
	else
		raft_peer_down(peers->groups, p->id);
}

void peers_on_joined(struct peers *peers)
{
	peers_send_status_to_all(peers);
	LIST_EACH (at, &peers->nodes) peer_update(peers, CONTAINER_OF(at, struct peer_node, link));
}

static void peer_free(struct peer_node *p)
{
	list_remove(&p->link);
	mem_free(p->node_id);
	mem_free(p->name);
	mem_free(p);
}

/* A route may close in the middle of a call of libraft, so the consequences follow later. */
static void peers_reap(struct io_timer *t)
{
	struct peers *peers = CONTAINER_OF(t, struct peers, reap);
	LIST_EACH_SAFE (at, &peers->nodes) {
		struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (!p->is_closed) continue;
		peer_update(peers, p);
		ASSERT(!p->is_up); /* raft has learned that the peer is down */
		if (p->id && !p->is_refused) peers->listener.closed(peers->listener.arg, p);
		peers->changes++;
		peer_free(p);
	}
}

/* On a slow link a single frame can take longer than the silence after which a node is down. */
static void peer_hear_partial_frame(const struct peers *peers, struct peer_node *p)
{
	const struct cluster_backlog backlog = peer_backlog(peers, p, CLUSTER_RAFT);
	if (!backlog.is_receiving || backlog.last_in_ns <= p->heard_ns) return;
	p->silent_ticks = 0;
	p->heard_ns = backlog.last_in_ns;
}

/* The commit index that a follower hears is as old as the backlog of its link, so only the leader knows its lag. */
bool peers_see_us_catch_up(const struct peers *peers)
{
	if (peers->current_ticks == CURRENT_TICKS) return false;
	LIST_EACH (at, &peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && p->sees_us_lag) return true;
	}
	return false;
}

static void peers_tick(struct io_timer *t)
{
	struct peers *peers = CONTAINER_OF(t, struct peers, tick);
	bool has_peer = false;
	ASSERT(!peers->is_closing);
	LIST_EACH (at, &peers->nodes) {
		struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		peer_hear_partial_frame(peers, p);
		if (p->silent_ticks < SILENT_TICKS_MAX) p->silent_ticks++;
		peer_update(peers, p);
		has_peer |= p->is_up;
	}
	if (peers->current_ticks < CURRENT_TICKS)
		peers->current_ticks = has_peer && !peers_see_us_catch_up(peers) ? peers->current_ticks + 1 : 0;
	(void)peers_forget_original(peers, true);
	peers_send_status_to_all(peers);
	io_timer_start(peers->io, t, TICK_NS);
}

void peers_on_route(
	struct peers *peers, struct slice node_id, struct slice name, enum cluster_channel channel, bool is_open)
{
	if (peers->is_closing) return;
	peers->changes++;
	const struct peer_node *known =
		channel == CLUSTER_MESSAGES && !is_open ? peer_by_node_id(peers, node_id) : NULL;
	if (known) peers->listener.interrupted(peers->listener.arg, known);
	if (channel != CLUSTER_RAFT) return;
	if (!is_open) {
		struct peer_node *p = peer_by_node_id(peers, node_id);
		if (p) p->is_closed = true;
		io_timer_start(peers->io, &peers->reap, 0);
		return;
	}
	peers_reap(&peers->reap); /* an earlier route to the same store ends first */
	struct peer_node *p = NEW(struct peer_node);
	p->node_id = peer_text_copy(node_id);
	p->name = peer_text_copy(name);
	list_push_back(&peers->nodes, &p->link);
	peer_send_status(peers, p);
}

/* ---- receiving ---- */

static void peers_doubt_recorded(struct log_req *req)
{
	struct peers *peers = CONTAINER_OF(req, struct peers, doubt_req);
	ASSERT(peers->is_restored && peers->is_recording_doubt);
	peers->is_recording_doubt = peers->has_unrecorded_doubt;
	peers->has_unrecorded_doubt = false;
	if (peers->is_closing) return;

	/* The store records what it was found to lack, because a peer that is down now will report that again. */
	const struct durable_position found = { peers_self(peers), peers->original_run, peers->original_block, 0 };
	if (peers->is_recording_doubt)
		log_suspect_missing_groups(peers->log, req);
	else if (found.run && found.block)
		witness_note(peers->witness, &found);
}

static void peers_record_doubt(struct peers *peers)
{
	peers->has_unrecorded_doubt = peers->is_recording_doubt;
	if (peers->is_recording_doubt) return;
	peers->is_recording_doubt = true;
	peers->doubt_req = (struct log_req) { .done = peers_doubt_recorded };
	log_suspect_missing_groups(peers->log, &peers->doubt_req);
}

static void peers_log_older_copy(const struct peers *peers, const struct peer_node *p, uint64_t seen_block)
{
	diag_line(peers->diag, DIAG_ERROR,
		"JetStream: the store of this node is an older copy, or has lost the end of its journal: it began with "
		"block %llu, and node %s has seen block %llu. Its replicas do not vote until other nodes have brought "
		"them up to date. Streams with one replica on this node may lack messages, and are read-only until you "
		"put the newest store back or accept the loss: see `thebes doctor`. If the stores of all nodes were "
		"put back, put them back again, and start them with a new jetstream.restored",
		(unsigned long long)peers->start_block, p->name, (unsigned long long)seen_block);
}

/* S22. The original of an older copy lacks the votes that the copy has given, whichever has the higher block. But its
 * sole voters are complete. */
static void peers_check_own_store(struct peers *peers, const struct peer_node *p, const struct durable_position *seen)
{
	const struct durable_position found = witness_recall(peers->witness, peers_self(peers));
	if (seen->run == peers->run || diag_fault(peers->diag, FAULT_bug_s22_restored_votes)) return;
	if (found.block && seen->run == found.run) return;

	const bool is_unsettled = seen->original_block && raft_has_older_sole_voter(peers->groups);
	const bool is_same_store = !seen->original_block || is_unsettled || seen->original_block == found.block;
	if (is_unsettled) peers->original_block = u64_max(peers->original_block, seen->original_block);
	if (is_same_store && seen->block <= peers->start_block) return;

	const uint64_t needed_block = seen->original_block ? seen->original_block : seen->block;
	const bool lacks_messages = needed_block > peers->start_block;
	if (peers->is_restored && (!lacks_messages || peers->groups->older_copy.lacks_messages)) return;

	if (lacks_messages) {
		peers_log_older_copy(peers, p, needed_block);
		peers->original_block = u64_max(peers->original_block, needed_block);
		peers->original_run = seen->run;
		raft_doubt_sole_voters(peers->groups);
	} else {
		diag_line(peers->diag, DIAG_WARN,
			"JetStream: this node has last run with an older copy of this store. Its replicas do not vote "
			"until other nodes have brought them up to date");
	}
	if (!peers->is_restored) raft_doubt_replicated(peers->groups, "the store is an older copy");
	peers->is_restored = true;
	peers_record_doubt(peers);
}

static bool peers_have_store(const struct peers *peers, uint64_t id)
{
	LIST_EACH (at, &peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->id == id && !p->is_closed) return true;
	}
	return id == peers_self(peers);
}

/* A greeting would make the peer raise its store, and so end its time for a rollback. It is not refused for good, because
 * another node of its version may still raise it. */
static bool peer_holds_level_back(struct peers *peers, struct peer_node *p)
{
	if (!peer_levels_are_unfinished(p->levels)) return false;
	if (!p->has_logged_level)
		diag_line(peers->diag, DIAG_ERROR,
			"JetStream: node %s is refused: it runs " THEBES_OLDEST_VERSION " with format level %u, and "
			"this node has level %u. Stop all such nodes, and then start them with this version",
			p->name, p->levels.store, peers_level(peers));
	p->has_logged_level = true;
	return true;
}

/* S20. Returns false after refusing the peer. */
static bool peer_has_usable_level(struct peers *peers, struct peer_node *p)
{
	if (p->levels.store > log_format_level_max())
		peer_refuse(
			peers, p, "its store has a higher format level than this binary supports. Upgrade this node");
	else if (p->levels.binary < peers_level(peers))
		peer_refuse(peers, p, "its binary does not support the format level of this store. Upgrade that node");
	return !p->is_refused && (p->is_greeted || !peer_holds_level_back(peers, p));
}

static bool peer_on_status(struct peers *peers, struct peer_node *p, struct slice data)
{
	struct peer_status s;
	if (!peer_status_decode(data, &s) || (p->id && p->id != s.own.id)) return false;

	const enum peer_purpose purpose = s.claims.purpose ? s.claims.purpose : peers->claims.purpose;
	cluster_note_store(peers->cluster, slice_of_str(p->node_id), s.cluster, purpose == PEER_PURPOSE_RESOLVER);
	if (p->is_closed) return true; /* it belongs to another cluster */

	if (!p->id && peers_have_store(peers, s.own.id)) {
		peer_refuse(peers, p, "its store is a copy of the store of another node. Start it with an empty store");
		return true;
	}
	p->levels = s.levels;
	if (!peer_has_usable_level(peers, p)) return true;
	bool is_first = p->id == 0;
	if (is_first || peer_claims_differ(&p->claims, &s.claims) ||
		memcmp(p->cluster, s.cluster, sizeof s.cluster) != 0)
		peers->changes++;
	p->id = s.own.id;
	p->claims = s.claims;
	p->sees_us_lag = s.receiver_lags;
	raft_set_peer_memory_short(peers->groups, peers_have_memory_pressure(peers));
	memcpy(p->cluster, s.cluster, sizeof s.cluster);
	if (is_first && s.label_digest != peers->label_digest)
		diag_line(peers->diag, DIAG_WARN,
			"JetStream: node %s has another jetstream.restored than this node. After stores were put back, "
			"all "
			"nodes need the same label",
			p->name);
	if (is_first) peer_send_status(peers, p); /* now with the block that this node remembers */
	if (!p->has_checked_us && s.remembered.id == peers_self(peers)) {
		peers_check_own_store(peers, p, &s.remembered);
		p->has_checked_us = true;
	}
	peer_update(peers, p);
	if (p->is_greeted) log_raise_format_level(peers->log, p->levels.store);
	if (p->is_greeted && s.own.block) witness_note(peers->witness, &s.own);
	return true;
}

static bool peer_on_frame(struct peers *peers, struct peer_node *p, struct slice data)
{
	if (data.n == 0) return false;
	if (data.p[0] == PEER_STATUS) return peer_on_status(peers, p, data);
	if (!p->is_greeted) return true;             /* it overtook the STATUS on another channel */
	ASSERT(p->has_checked_us && !p->is_refused); /* S22: no frame passes before the own store is checked */
	if (!p->is_up) peer_update(peers, p);
	if (data.p[0] != PEER_RAFT) return peers->listener.frame(peers->listener.arg, p, data);
	if (p->levels.store > peers_level(peers)) return true; /* raft repeats it when this store has the level */
	enum err e = raft_frame_in(peers->groups, p->id, data);
	(void)e; /* the raft module counts and logs bad frames */
	return true;
}

void peers_on_data(struct peers *peers, struct slice node_id, struct slice data)
{
	struct peer_node *p = peers->is_closing ? NULL : peer_by_node_id(peers, node_id);
	if (!p || p->is_refused) return;
	p->silent_ticks = 0;
	p->heard_ns = io_now_ns(peers->io);
	if (peer_on_frame(peers, p, data)) return;
	diag_count(peers->diag, COUNTER_peer_frames_refused);
	diag_line(peers->diag, DIAG_DEBUG, "JetStream: node %s sent a malformed frame", p->name);
}

/* ---- life ---- */

void peers_open(struct peers *peers, struct io *io, struct diag *diag, struct cluster *cluster, struct log *log,
	struct raft_groups *groups, const char *dir, uint64_t label)
{
	*peers = (struct peers) { .io = io,
		.diag = diag,
		.cluster = cluster,
		.log = log,
		.groups = groups,
		.witness = witness_open(io, diag, dir, label),
		.label_digest = label & STATUS_LABEL_MASK,
		.run = io_random_u64(io) | 1,
		.start_block = log_durable_block(log) - log_journal_added_blocks(log),
		.tick.fire = peers_tick,
		.reap.fire = peers_reap };
	list_init(&peers->nodes);
	io_timer_start(io, &peers->tick, TICK_NS);
}

static void peers_stop(struct peers *peers)
{
	peers->is_closing = true;
	io_timer_stop(peers->io, &peers->tick);
	io_timer_stop(peers->io, &peers->reap);
	LIST_EACH_SAFE (at, &peers->nodes) peer_free(CONTAINER_OF(at, struct peer_node, link));
}

void peers_close(struct peers *peers, void (*closed)(void *arg), void *arg)
{
	peers_stop(peers);
	witness_close(peers->witness, closed, arg);
}

void peers_deinit(struct peers *peers)
{
	if (!peers->io) return;
	peers_stop(peers);
	witness_free(peers->witness);
	*peers = (struct peers) { 0 };
}
