/* SPDX-License-Identifier: Apache-2.0 */
/* pipeline — the entries that are on their way to a follower, and how far it lags.
 *
 * Until a follower answers, libraft repeats all its entries with each heartbeat. On a slow link the copies would queue
 * up behind the originals. A link delivers in order or breaks, so an entry is sent only once. A heartbeat that follows
 * the entries finds a loss: the follower rejects it.
 *
 *   EMPTY ──entries are sent──> PROBING ──acknowledged──> FLOWING        PROBING, FLOWING ──rejected──> EMPTY */
#include "group.h"

/* Beyond this lag, a saturated link gets no further entries. They would delay the frames of all groups. */
enum { PIPELINED_LAG_MS_MAX = 2000 };

enum { LIBRAFT_PROGRESS_PROBE = 0 }; /* private to libraft */

static struct raft_progress *libraft_progress(const struct group *g, const struct follower *f)
{
	const struct raft_server *server = group_server(g, f->id);
	ASSERT(server);
	return &g->raft.leader_state.progress[server - g->raft.configuration.servers];
}

/* ---- lag ---- */

static uint64_t follower_lag_ms(const struct group *g, const struct follower *f)
{
	if (f->match >= g->raft.commit_index) return 0;
	return u64_max(f->lag.previous_ms, f->match < f->lag.index ? set_now_ms(g->set) - f->lag.since_ms : 0);
}

void pipeline_tick(struct group *g, struct follower *f)
{
	const uint64_t now = set_now_ms(g->set);
	if (f->match >= g->raft.commit_index)
		f->lag = (struct follower_lag) { 0 };
	else if (f->match >= f->lag.index)
		f->lag = (struct follower_lag) { .index = g->raft.commit_index,
			.since_ms = now,
			.previous_ms = f->lag.index ? now - f->lag.since_ms : 0 };

	const bool is_answering = f->acked && now - f->answered_ms < 4 * (uint64_t)g->set->options.election_ms;
	if (is_answering && follower_lag_ms(g, f) > CURRENT_LAG_MS_MAX) catchup_window_note_lag(f);
}

bool follower_is_catching_up(const struct group *g, const struct follower *f)
{
	if (!f || !f->acked || f->needs_snapshot || f->is_in_doubt) return true;
	if (f->match >= g->raft.commit_index) return false;
	return f->backfill || f->snapshot_send || follower_lag_ms(g, f) > CURRENT_LAG_MS_MAX;
}

/* ---- entries in flight ---- */

bool pipeline_has_entries(const struct follower *f)
{
	return f->pipeline.state != PIPELINE_EMPTY && f->pipeline.sent > f->match;
}

void pipeline_reset(struct follower *f) { f->pipeline = (struct follower_pipeline) { .state = PIPELINE_EMPTY }; }

void pipeline_on_result(struct follower *f, const struct frame_append_result *a)
{
	struct follower_pipeline *p = &f->pipeline;
	/* While probing, the rejections of later indexes answer frames that preceded the probe. */
	if (a->rejected && (p->state == PIPELINE_FLOWING || a->rejected <= p->probed))
		pipeline_reset(f);
	else if (!a->rejected && p->state == PIPELINE_PROBING && a->last_index >= p->probed)
		p->state = PIPELINE_FLOWING;
}

static void append_make_heartbeat(const struct group *g, struct raft_append_entries *a, uint64_t prev)
{
	const uint64_t term = group_term_at(g, prev);
	a->n_entries = 0;
	if (prev && !term) return;
	a->prev_log_index = prev;
	a->prev_log_term = term;
}

static void append_skip_to(struct raft_append_entries *a, uint64_t prev)
{
	const unsigned count = (unsigned)u64_min(prev - a->prev_log_index, a->n_entries);
	a->prev_log_index += count;
	a->prev_log_term = a->entries[count - 1].term;
	a->entries += count;
	a->n_entries -= count;
}

static bool pipeline_is_overfull(const struct group *g, const struct follower *f)
{
	return f->pipeline.state == PIPELINE_FLOWING && pipeline_has_entries(f) &&
	       follower_lag_ms(g, f) > PIPELINED_LAG_MS_MAX &&
	       set_link_is_saturated(g->set, f->id, RAFT_TRAFFIC_FRAMES);
}

/* When libraft lacks the follower's next entry, its heartbeats name the end of the log. Their rejections would look
 * like a loss. */
static void pipeline_filter_heartbeat(const struct group *g, struct follower *f, struct raft_append_entries *a)
{
	const struct follower_pipeline *p = &f->pipeline;
	if (p->state == PIPELINE_EMPTY || f->needs_snapshot || f->snapshot_send) return;
	const uint64_t prev = p->state == PIPELINE_PROBING ? p->probed : u64_max(p->sent, f->match);
	append_make_heartbeat(g, a, prev);
	if (a->prev_log_index != prev) pipeline_reset(f); /* the log has dropped that entry */
}

bool pipeline_filter(const struct group *g, struct follower *f, struct raft_append_entries *a)
{
	struct follower_pipeline *p = &f->pipeline;
	const bool has_entries = a->n_entries > 0;
	if (f->backfill) {
		append_make_heartbeat(g, a, backfill_heartbeat_index(f));
		return !has_entries;
	}
	if (!has_entries) {
		pipeline_filter_heartbeat(g, f, a);
		return true;
	}

	if (p->state == PIPELINE_EMPTY || (p->state == PIPELINE_PROBING && a->prev_log_index < p->probed)) {
		*p = (struct follower_pipeline) { PIPELINE_PROBING, a->prev_log_index, a->prev_log_index };
	} else if (p->state == PIPELINE_PROBING && a->prev_log_index < p->sent) {
		a->n_entries = 0;
		return libraft_progress(g, f)->state == LIBRAFT_PROGRESS_PROBE; /* it repeats a probe by itself */
	} else if (pipeline_is_overfull(g, f)) {
		append_make_heartbeat(g, a, p->sent);
		return false;
	} else if (a->prev_log_index < p->sent) {
		append_skip_to(a, p->sent);
	}
	return true;
}

/* ---- libraft's view of a follower ---- */

bool pipeline_can_follow(const struct group *g, uint64_t prev)
{
	return prev >= g->raft.log.snapshot.last_index || libraft_io_entry(g, prev) != NULL;
}

/* libraft may believe that it is sending a snapshot, and would wait for its timeout. */
void pipeline_resume(struct group *g, struct follower *f)
{
	if (!group_server(g, f->id)) return;
	struct raft_progress *progress = libraft_progress(g, f);
	progress->state = LIBRAFT_PROGRESS_PROBE;
	progress->snapshot_index = 0;
	progress->next_index = f->match + 1;
	pipeline_reset(f);
}
