/* SPDX-License-Identifier: Apache-2.0 */
/* compare — decides from when on the log may compare its entries with the owner's index (S29), and then reads one message
 * at each place where a whole segment may be missing. The log puts the replica in doubt if a read does not find it.
 *
 * A snapshot lacks the messages that its leader removed while it was sent, although its state has them. So a replica that
 * has received one is compared only when it has applied these removals. */
#include "salvage.h"
#include "thebes/log_missing.h"

static bool compare_can_begin(const struct group *g)
{
	struct log_group_info info;
	if (g->accept || g->snapshot_receive) return false;
	if (!lib_is_running(g)) return g->state == GROUP_READ_ONLY;
	if (progress_is_complete(g) || group_is_sole_voter(g)) return true;
	/* A leader has all committed entries. Its first own one may have to wait for a snapshot that it sends. */
	if (g->role.lib_is_leader && g->role.noop_term == g->role.term && g->applied + 1 >= g->role.noop_index)
		return true;
	log_group_info(g->log, &info);
	return info.generation == 1;
}

static void compare_probe_done(void *arg, const struct frame_fetch_result *result)
{
	struct group *g = arg;
	(void)result;
	g->comparison.is_reading = false; /* the end of the read schedules compare_step */
}

void compare_step(struct group *g)
{
	struct group_comparison *c = &g->comparison;
	if (!g->ops->indexed_run || c->is_done || c->is_reading || g->state == GROUP_CLOSING) return;
	if (c->from == 0) {
		if (!compare_can_begin(g)) return;
		log_missing_watch(g->log);
		c->from = 1;
	}
	const struct frame_fetch probe = { .seq = log_missing_next_probe(g->log, &c->from) };
	c->is_done = probe.seq == 0;
	c->is_reading = !c->is_done;
	if (c->is_reading) (void)fetch_start(g, &probe, compare_probe_done, g);
}
