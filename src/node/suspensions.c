/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the suspensions of users (thebes/user_reduction.h) at the start and after a reload, and lifts each when its
 * cause is gone. Only a change of the file can revoke a permission unchecked, so other changes of the catalogue add
 * none. */
#include "node_internal.h"

#include "thebes/user_reduction.h"

constexpr uint64_t SUSPENSIONS_PAUSE_NS = SECONDS(1); /* between two searches of the audit log */

static void suspensions_log(struct node *n, const struct user_suspensions *next)
{
	size_t count;
	const struct auth_suspension *current = auth_suspensions(&n->auth, &count);
	for (size_t i = 0; i < next->count; i++)
		if (!user_suspensions_contain(current, count, &next->items[i]))
			diag_line(&n->diag, DIAG_WARN, "In account %.*s, %.*s: %.*s", SLICE_FMT(next->items[i].account),
				SLICE_FMT(next->items[i].reason), SLICE_FMT(next->items[i].remedy));
	for (size_t i = 0; i < count; i++)
		if (!user_suspensions_contain(next->items, next->count, &current[i]))
			diag_line(&n->diag, DIAG_INFO, "The suspension of user \"%.*s\" from %.*s has ended",
				SLICE_FMT(current[i].user), SLICE_FMT(current[i].target));
}

static void suspensions_apply(struct node *n, const struct user_suspensions *next)
{
	const struct auth_review review = {
		.suspensions = next->items, .suspension_count = next->count, .keeps_accounts = true
	};
	struct buf why = { 0 };
	suspensions_log(n, next);
	const enum err e = settings_auth(&n->auth, &n->conf, &review, &why);
	ASSERT(e == OK); /* this configuration is in effect */
	buf_deinit(&why);

	clients_reload(&n->clients, &n->clients.options, true);
	if (n->web) web_reload(n->web); /* it caches logins */
	node_check_sessions(n);
}

static void suspensions_update(struct node *n, bool may_add)
{
	struct user_suspensions found;
	size_t count, kept = 0, added = 0;
	const struct auth_suspension *current = auth_suspensions(&n->auth, &count);
	user_suspensions_find(&found, &n->jetstream.api);
	for (size_t i = 0; i < found.count; i++) {
		const bool is_new = !user_suspensions_contain(current, count, &found.items[i]);
		if (is_new && !may_add) continue;
		added += is_new;
		found.items[kept++] = found.items[i];
	}
	found.count = kept;

	if (added || kept != count || user_suspensions_lack_cause(&n->jetstream.api)) suspensions_apply(n, &found);
	user_suspensions_deinit(&found);
	n->suspensions.has_lost_cause = false;
	n->suspensions.next_search_ns = io_now_ns(n->io) + SUSPENSIONS_PAUSE_NS;
}

struct auth_review node_suspensions_review(struct node *n)
{
	struct auth_review review = { 0 };
	if (n->jetstream.state != JETSTREAM_OPEN) return review;
	review.allows = user_reduction_allows_reload;
	review.arg = &n->jetstream.api;
	review.suspensions = auth_suspensions(&n->auth, &review.suspension_count);
	return review;
}

void node_suspensions_reload(struct node *n)
{
	if (n->jetstream.state == JETSTREAM_OPEN) suspensions_update(n, true);
}

static void suspensions_wake(struct io_timer *)
{ /* only starts a turn */
}

/* The first search has the stations of this node's own store, and the second those that it has missed while it was
 * down. */
void node_suspensions_turn_end(struct node *n, bool is_current)
{
	struct node_suspensions *s = &n->suspensions;
	if (n->state != NODE_STARTING && n->state != NODE_SERVING) return;
	if (!s->has_searched || (is_current && !s->was_current)) suspensions_update(n, true);
	s->has_searched = true;
	s->was_current |= is_current;

	const uint64_t index = catalogue_index(n->jetstream.catalogue);
	if (s->catalogue_index != index) s->has_lost_cause |= user_suspensions_lack_cause(&n->jetstream.api);
	s->catalogue_index = index;
	if (!s->has_lost_cause || io_timer_is_armed(&s->timer)) return;
	const uint64_t now_ns = io_now_ns(n->io);
	s->timer.fire = suspensions_wake;
	if (now_ns < s->next_search_ns)
		io_timer_start(n->io, &s->timer, s->next_search_ns - now_ns);
	else
		suspensions_update(n, false);
}
