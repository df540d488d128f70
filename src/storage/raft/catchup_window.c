/* SPDX-License-Identifier: Apache-2.0 */
/* catchup_window — the backfills and snapshots of all groups share one window for each peer, and take turns when it is
 * full. Otherwise a returning node's link would get a window for each group, and overflow. */
#include "group.h"

enum { GROUP_WINDOWS = 2 }; /* the size of a peer's window */

/* Kept until the end. */
struct catchup_window {
	struct list link; /* in raft_groups.catchup_windows */
	uint64_t peer;
	size_t bytes;         /* being read, or not yet acknowledged */
	uint64_t progress_ms; /* when the peer last stored a chunk */
	uint64_t lag_ms;      /* when it last lagged in a group */
	struct list waiting;  /* of struct follower, oldest first */
	const struct follower *resuming;
};

static struct catchup_window *catchup_window_find(struct raft_groups *r, uint64_t peer)
{
	LIST_EACH (l, &r->catchup_windows) {
		struct catchup_window *w = CONTAINER_OF(l, struct catchup_window, link);
		if (w->peer == peer) return w;
	}
	return NULL;
}

static struct catchup_window *catchup_window_of(struct follower *f)
{
	struct raft_groups *r = f->group->set;
	struct catchup_window *w = catchup_window_find(r, f->id);
	if (w) return w;

	w = NEW(struct catchup_window);
	w->peer = f->id;
	list_init(&w->waiting);
	list_push_back(&r->catchup_windows, &w->link);
	return w;
}

static bool catchup_window_has_room(const struct raft_groups *r, const struct catchup_window *w)
{
	return w->bytes < r->options.chunk_bytes_max * r->options.chunk_window * GROUP_WINDOWS;
}

bool catchup_window_admit(struct follower *f)
{
	struct catchup_window *w = catchup_window_of(f);
	const bool is_next = list_is_empty(&w->waiting) || w->resuming == f;
	if (is_next && catchup_window_has_room(f->group->set, w)) {
		w->resuming = NULL;
		return true;
	}
	if (!list_is_linked(&f->link_by_window)) list_push_back(&w->waiting, &f->link_by_window);
	return false;
}

void catchup_window_hold(struct follower *f, size_t bytes)
{
	struct catchup_window *w = catchup_window_of(f);
	ASSERT(w->bytes >= f->catchup_bytes);
	w->bytes = w->bytes - f->catchup_bytes + bytes;
	if (bytes < f->catchup_bytes && !list_is_empty(&w->waiting)) group_dirty(f->group);
	f->catchup_bytes = bytes;
}

void catchup_window_leave(struct follower *f)
{
	list_remove_if_linked(&f->link_by_window);
	catchup_window_hold(f, 0);
}

void catchup_window_note_progress(struct follower *f) { catchup_window_of(f)->progress_ms = set_now_ms(f->group->set); }

void catchup_window_note_lag(struct follower *f) { catchup_window_of(f)->lag_ms = set_now_ms(f->group->set); }

bool raft_peer_lags(struct raft_groups *r, uint64_t peer)
{
	const struct catchup_window *w = catchup_window_find(r, peer);
	return w && w->lag_ms && set_now_ms(r) - w->lag_ms <= 2 * (uint64_t)r->options.tick_ms;
}

uint64_t catchup_window_progress_ms(struct follower *f) { return catchup_window_of(f)->progress_ms; }

bool catchup_window_is_moving(struct follower *f, uint64_t since_ms)
{
	return catchup_window_progress_ms(f) > since_ms ||
	       set_link_is_saturated(f->group->set, f->id, RAFT_TRAFFIC_BULK);
}

void catchup_windows_resume(struct raft_groups *r)
{
	LIST_EACH (l, &r->catchup_windows) {
		struct catchup_window *w = CONTAINER_OF(l, struct catchup_window, link);
		while (!list_is_empty(&w->waiting) && catchup_window_has_room(r, w)) {
			struct follower *f = CONTAINER_OF(list_pop_front(&w->waiting), struct follower, link_by_window);
			w->resuming = f;
			if (f->backfill)
				backfill_resume(f);
			else
				snapshot_send_resume(f);
			w->resuming = NULL;
		}
	}
}

void catchup_windows_free(struct raft_groups *r)
{
	for (struct list *l; (l = list_pop_front(&r->catchup_windows)) != NULL;)
		mem_free(CONTAINER_OF(l, struct catchup_window, link));
}
