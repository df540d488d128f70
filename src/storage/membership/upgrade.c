/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/upgrade.h"

#include "thebes/js_json.h"

#define ROLLBACK_TIME_NS SECONDS(24 * 3600)
#define CHECK_INTERVAL_NS MILLIS(250)
#define UNCONFIRMED_INTERVAL_NS SECONDS(5)

static unsigned upgrade_level(const struct upgrade *u) { return log_identity(u->log)->format_level; }

/* Returns the highest level that this binary or that of a connected member can read. */
static unsigned upgrade_target(const struct upgrade *u)
{
	unsigned target = log_format_level_max();
	if (!u->peers) return target;
	LIST_EACH (at, &u->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && p->levels.binary > target) target = p->levels.binary;
	}
	return target;
}

enum obstacle { UPGRADE_OBSTACLE_NONE, UPGRADE_OBSTACLE_DOWN, UPGRADE_OBSTACLE_OLDER };

/* Returns the worst obstacle to the target level, and appends a phrase for each one to `why`. */
static enum obstacle upgrade_obstacles(const struct upgrade *u, struct buf *why)
{
	const struct catalogue_members *members = catalogue_members(u->catalogue);
	enum obstacle worst = UPGRADE_OBSTACLE_NONE;
	if (!u->peers) return UPGRADE_OBSTACLE_NONE;
	if (members->count == 0) {
		buf_append_str(why, "this node belongs to no cluster yet");
		return UPGRADE_OBSTACLE_DOWN;
	}
	for (unsigned i = 0; i < members->count; i++) {
		const struct catalogue_member *member = &members->at[i];
		if (member->is_removed) continue;
		const struct peer_node *p = peers_find(u->peers, member->id);
		bool is_self = member->id == log_identity(u->log)->raft_id, is_up = is_self || (p && p->is_up);
		if (is_up && (is_self ? log_format_level_max() : p->levels.binary) >= upgrade_target(u)) continue;
		buf_printf(why, "%snode %s %s", why->n ? ", " : "", member->name,
			is_up ? "runs an older version" : "is down");
		if (worst != UPGRADE_OBSTACLE_OLDER) worst = is_up ? UPGRADE_OBSTACLE_OLDER : UPGRADE_OBSTACLE_DOWN;
	}
	return worst;
}

static bool upgrade_needs_confirmation(const struct upgrade *u)
{
	return u->needs_confirmation && u->needs_confirmation(u->confirmation_arg);
}

bool upgrade_can_finish(const struct upgrade *u)
{
	struct buf why = {};
	const bool can = upgrade_level(u) < upgrade_target(u) && upgrade_obstacles(u, &why) == UPGRADE_OBSTACLE_NONE;
	buf_deinit(&why);
	return can;
}

bool upgrade_finish(struct upgrade *u, struct buf *why)
{
	if (upgrade_level(u) == upgrade_target(u)) return true;
	if (upgrade_obstacles(u, why) != UPGRADE_OBSTACLE_NONE) return false;
	log_raise_format_level(u->log, log_format_level_max());
	return true;
}

/* Returns the time from which on a rollback is no longer kept possible. */
static uint64_t upgrade_deadline_ns(const struct upgrade *u)
{
	return u->possible_since_ns + (diag_fault(u->diag, FAULT_rollback_time_short) ? SECONDS(1) : ROLLBACK_TIME_NS);
}

static void upgrade_await_confirmation(struct upgrade *u)
{
	if (!u->has_logged_confirmation)
		diag_line(u->diag, DIAG_WARN,
			"JetStream: the upgrade does not finish by itself, because that would change what some flows "
			"do. `thebes cluster finish-upgrade` lists them, and asks");
	u->has_logged_confirmation = true;
	io_timer_start(u->io, &u->timer, UNCONFIRMED_INTERVAL_NS);
}

static void upgrade_check(struct io_timer *t)
{
	struct upgrade *u = CONTAINER_OF(t, struct upgrade, timer);
	if (upgrade_level(u) == log_format_level_max()) return;
	struct buf why = { 0 };
	enum obstacle obstacle = upgrade_obstacles(u, &why);
	uint64_t now = u64_max(io_now_ns(u->io), 1);
	bool is_first = obstacle == UPGRADE_OBSTACLE_NONE && !u->possible_since_ns;
	buf_deinit(&why);
	if (obstacle == UPGRADE_OBSTACLE_OLDER) u->possible_since_ns = 0;
	if (is_first) u->possible_since_ns = now;
	/* Only the leader's catalogue is known to have all members. */
	bool decides = obstacle == UPGRADE_OBSTACLE_NONE && catalogue_is_leader(u->catalogue);
	const bool is_due = decides && now >= upgrade_deadline_ns(u);
	if (is_due && upgrade_needs_confirmation(u)) {
		upgrade_await_confirmation(u);
		return;
	}
	if (is_due)
		log_raise_format_level(u->log, log_format_level_max());
	else if (is_first)
		diag_line(u->diag, DIAG_INFO,
			"JetStream: the store keeps format level %u for 24 hours, so that the older version can be "
			"started again. To use level %u now, run `thebes cluster finish-upgrade`",
			upgrade_level(u), log_format_level_max());
	io_timer_start(u->io, t, CHECK_INTERVAL_NS);
}

void upgrade_print(struct buf *b, const struct upgrade *u)
{
	struct buf why = { 0 };
	json_begin_object(b, "format");
	json_put_u64(b, "level", upgrade_level(u));
	json_put_u64(b, "level_max", upgrade_target(u));
	if (upgrade_level(u) < upgrade_target(u)) (void)upgrade_obstacles(u, &why);
	if (why.n) json_put_text(b, "waits_because", buf_slice(&why));
	if (upgrade_level(u) < upgrade_target(u) && upgrade_needs_confirmation(u))
		json_put_bool(b, "needs_confirmation", true);
	json_end_object(b);
	buf_deinit(&why);
}

void upgrade_init(struct upgrade *u, struct io *io, struct diag *diag, struct log *log, struct catalogue *catalogue,
	const struct peers *peers)
{
	*u = (struct upgrade) {
		.io = io, .diag = diag, .log = log, .catalogue = catalogue, .peers = peers, .timer.fire = upgrade_check
	};
	if (upgrade_level(u) < log_format_level_max()) io_timer_start(io, &u->timer, 0);
	level_end_start(u);
}

void upgrade_deinit(struct upgrade *u)
{
	if (!u->io) return;
	io_timer_stop(u->io, &u->timer);
	io_timer_stop(u->io, &u->end_timer);
}
