/* SPDX-License-Identifier: Apache-2.0 */
/* leave — turns the store of a member into that of a single node, while no server has it open.
 *
 *   FENCE     the cluster id becomes one that no server accepts: a crash from here on cannot bring sole voters back into
 *             the cluster, and the command can be repeated
 *   GROUPS    each replica with data becomes the only member of its group; the others are deleted
 *   ROWS      the catalogue drops the streams without a group, and gives the others one replica
 *   MEMBERS   the catalogue forgets the members
 *   FINISH    the cluster id becomes zero */
#include <stdio.h>

#include "membership_internal.h"
#include "thebes/raft_fork.h"

#define POLL_NS MILLIS(1)
#define PROGRESS_WAIT_NS SECONDS(60)

/*   GROUPS ──> ELECTION ──> ROWS <──> MEMBERS ──> CLOSING ──> CLOSED
 *
 * A failure leads from any phase to CLOSING, and the death of the log to CLOSED. */
enum leave_phase { LEAVE_GROUPS, LEAVE_ELECTION, LEAVE_ROWS, LEAVE_MEMBERS, LEAVE_CLOSING, LEAVE_CLOSED };

static const uint8_t leaving_uuid[16] = "leaving cluster", no_uuid[16];

struct leave {
	struct io *io;
	struct diag *diag;
	const struct leave_options *options;
	struct log *log;
	struct raft_groups groups;
	struct catalogue *catalogue;
	enum leave_phase phase;
	struct io_timer timer;
	uint64_t stalled_at_ns;
	uint64_t last_group; /* that LEAVE_GROUPS has changed */
	struct log_req log_req;
	struct catalogue_req catalogue_req;
	bool is_waiting; /* for one of the two */
	char why[1024];
};

bool operator_leave_is_unfinished(const struct log *log)
{
	return memcmp(log_identity(log)->cluster_uuid, leaving_uuid, sizeof leaving_uuid) == 0;
}

static bool replica_has_data(const struct log_group *lg)
{
	struct log_group_info info;
	if (!lg) return false;
	log_group_info(lg, &info);
	return !raft_is_vacant(lg) && (info.conf.n || info.last_readable_index);
}

static void leave_enter(struct leave *l, enum leave_phase to)
{
	static const bool is_allowed[][LEAVE_CLOSED + 1] = {
		[LEAVE_GROUPS] = { [LEAVE_ELECTION] = true, [LEAVE_CLOSING] = true, [LEAVE_CLOSED] = true },
		[LEAVE_ELECTION] = { [LEAVE_ROWS] = true, [LEAVE_CLOSING] = true, [LEAVE_CLOSED] = true },
		[LEAVE_ROWS] = { [LEAVE_ROWS] = true,
			[LEAVE_MEMBERS] = true,
			[LEAVE_CLOSING] = true,
			[LEAVE_CLOSED] = true },
		[LEAVE_MEMBERS] = { [LEAVE_ROWS] = true, [LEAVE_CLOSING] = true, [LEAVE_CLOSED] = true },
		[LEAVE_CLOSING] = { [LEAVE_CLOSED] = true },
	};
	if (l->phase == LEAVE_CLOSED) return; /* the log may die inside any call */
	ASSERT(is_allowed[l->phase][to]);
	l->phase = to;
}

static void leave_progressed(struct leave *l)
{
	l->is_waiting = false;
	l->stalled_at_ns = io_now_ns(l->io) + PROGRESS_WAIT_NS;
}

/* ---- closing ---- */

static void leave_log_closed(void *arg) { leave_enter(arg, LEAVE_CLOSED); }

static void leave_groups_closed(void *arg) { log_close(((struct leave *)arg)->log, leave_log_closed, arg); }

static void leave_catalogue_closed(void *arg)
{
	raft_groups_close(&((struct leave *)arg)->groups, leave_groups_closed, arg);
}

static void leave_close(struct leave *l)
{
	leave_enter(l, LEAVE_CLOSING);
	if (l->catalogue)
		catalogue_close(l->catalogue, leave_catalogue_closed, l);
	else
		leave_catalogue_closed(l);
}

static void leave_fail(struct leave *l, const char *what, enum err e)
{
	(void)snprintf(l->why, sizeof l->why, "%s: %s", what, err_text(e));
	if (l->phase < LEAVE_CLOSING) leave_close(l);
}

static void leave_on_fatal(void *arg, const char *why)
{
	struct leave *l = arg;
	(void)snprintf(l->why, sizeof l->why, "%s", why);
	leave_enter(l, LEAVE_CLOSED);
}

static void leave_finish(struct leave *l)
{
	enum err e = l->options->accepts_loss && !l->why[0] ? log_replace_cluster(l->log, no_uuid) : OK;
	if (e != OK) leave_fail(l, "the identity of the store cannot be written", e);
	catalogue_free(l->catalogue);
	raft_groups_deinit(&l->groups);
	log_free(l->log);
	l->options->done(l->options->arg, l->why);
	mem_free(l);
}

/* ---- the catalogue ---- */

static void leave_ignore_row(void *arg, const struct catalogue_stream *row) { (void)arg, (void)row; }

static void leave_ignore_reset(void *arg, const struct catalogue_stream *row, uint64_t old_group)
{
	(void)arg, (void)row, (void)old_group;
}

static bool leave_report_row(void *arg, const struct catalogue_stream *row)
{
	const struct leave *l = arg;
	const struct log_group *lg = log_group_find(l->log, row->group);
	struct log_group_info info = { 0 };
	if (lg) log_group_info(lg, &info);
	l->options->stream(l->options->arg, row, replica_has_data(lg), info.seq_bound);
	return true;
}

static void leave_open_catalogue(struct leave *l)
{
	static const struct catalogue_ops ops = { .added = leave_ignore_row,
		.changed = leave_ignore_row,
		.removed = leave_ignore_row,
		.reset = leave_ignore_reset };
	enum err e = catalogue_open(&l->groups, l->io, l->diag, 0, &ops, l, &l->catalogue);
	leave_enter(l, LEAVE_ELECTION);
	if (e == OK)
		catalogue_each(l->catalogue, leave_report_row, l);
	else
		leave_fail(l, "the catalogue of streams cannot be opened", e);
}

static void leave_catalogue_changed(struct catalogue_req *r)
{
	struct leave *l = CONTAINER_OF(r, struct leave, catalogue_req);
	ASSERT(l->is_waiting);
	l->is_waiting = false;
	if (r->result == ERR_FULL || l->phase >= LEAVE_CLOSING) return;
	leave_progressed(l);
	if (r->result != OK)
		leave_fail(l, "the catalogue of streams cannot be changed", r->result);
	else if (l->phase == LEAVE_MEMBERS)
		leave_close(l);
}

/* Returns false after it has proposed a change. */
static bool leave_change_row(void *arg, const struct catalogue_stream *row)
{
	struct leave *l = arg;
	struct stream_config config;
	struct js_error why;
	if (!log_group_find(l->log, row->group)) {
		catalogue_stream_delete(l->catalogue, row->account, row->name, &l->catalogue_req);
		l->is_waiting = true;
	} else if (__builtin_popcount(row->placement.members) > 1 && stream_config_parse(&config, row->config, &why)) {
		config.num_replicas = 1;
		catalogue_stream_update(l->catalogue, row->account, &config, &l->catalogue_req);
		stream_config_deinit(&config);
		l->is_waiting = true;
	}
	return !l->is_waiting;
}

static void leave_change_catalogue(struct leave *l)
{
	ASSERT(!l->is_waiting && l->options->accepts_loss && operator_leave_is_unfinished(l->log));
	l->catalogue_req = (struct catalogue_req) { .done = leave_catalogue_changed, .members = 1 };
	group_use_reserve(raft_group_find(&l->groups, CATALOGUE_GROUP));
	leave_enter(l, LEAVE_ROWS);
	catalogue_each(l->catalogue, leave_change_row, l);
	if (l->is_waiting) return;
	leave_enter(l, LEAVE_MEMBERS);
	l->is_waiting = true;
	catalogue_leave(l->catalogue, log_identity(l->log)->raft_id, &l->catalogue_req);
}

/* ---- the groups ---- */

static void leave_group_changed(struct log_req *req) { leave_progressed(CONTAINER_OF(req, struct leave, log_req)); }

static void leave_change_group(struct leave *l)
{
	ASSERT(!l->is_waiting && l->options->accepts_loss && operator_leave_is_unfinished(l->log));
	struct log_group *lg = log_group_after(l->log, l->last_group);
	if (!lg) {
		leave_open_catalogue(l);
		return;
	}
	uint64_t id = log_group_id(lg);
	l->log_req = (struct log_req) { .done = leave_group_changed };
	if (!replica_has_data(lg))
		log_group_delete(lg, &l->log_req);
	else if (raft_keep_alone(l->log, lg, &l->log_req) != OK)
		return; /* a checkpoint may make space */
	l->last_group = id;
	l->is_waiting = true;
}

/* ---- steps ---- */

static void leave_step(struct io_timer *t)
{
	struct leave *l = CONTAINER_OF(t, struct leave, timer);
	if (l->phase == LEAVE_CLOSED) {
		leave_finish(l);
		return;
	}
	bool is_working = l->phase != LEAVE_CLOSING;
	if (!l->stalled_at_ns) leave_progressed(l);
	if (is_working && io_now_ns(l->io) > l->stalled_at_ns)
		leave_fail(l, "the store takes no more records", ERR_NO_SPACE);
	else if (!l->is_waiting && l->phase == LEAVE_GROUPS)
		leave_change_group(l);
	else if (!l->is_waiting && is_working && catalogue_is_leader(l->catalogue))
		leave_change_catalogue(l);
	log_turn_end(l->log);
	io_timer_start(l->io, t, POLL_NS);
}

/* Returns the reason why the store cannot leave, NULL if it can. */
static const char *leave_obstacle(const struct leave *l)
{
	struct log_group_info info;
	if (slice_is_zero(slice_of(log_identity(l->log)->cluster_uuid, 16))) return "the store belongs to no cluster";
	if (!replica_has_data(log_group_find(l->log, CATALOGUE_GROUP)))
		return "the store has not received the catalogue of streams: start the node with an empty store "
		       "instead";
	for (struct log_group *lg = log_group_after(l->log, 0); lg; lg = log_group_after(l->log, log_group_id(lg))) {
		log_group_info(lg, &info);
		if (replica_has_data(lg) && info.in_doubt && !info.doubt_votes_only)
			return "replicas in the store are damaged: start the node in its cluster until it is ready, if "
			       "need be with `thebes cluster recover`";
	}
	return NULL;
}

static bool leave_send_nothing(
	void *arg, uint64_t peer, const struct slice *parts, unsigned count, enum raft_traffic traffic)
{
	(void)arg, (void)peer, (void)parts, (void)count, (void)traffic;
	return false;
}

static void leave_begin(struct leave *l)
{
	const struct raft_options options = { .self = log_identity(l->log)->raft_id,
		.mute = !l->options->accepts_loss };
	const char *obstacle = leave_obstacle(l);
	raft_groups_init(
		&l->groups, l->io, l->log, l->diag, &options, &(struct raft_links) { .send = leave_send_nothing });
	if (obstacle) {
		(void)snprintf(l->why, sizeof l->why, "%s", obstacle);
		leave_close(l);
	} else if (l->options->accepts_loss) {
		enum err e = log_replace_cluster(l->log, leaving_uuid);
		if (e != OK) leave_fail(l, "the identity of the store cannot be written", e);
	} else {
		leave_open_catalogue(l);
		if (l->phase < LEAVE_CLOSING) leave_close(l);
	}
}

void operator_leave(struct io *io, struct diag *diag, const struct leave_options *options)
{
	struct leave *l = NEW(struct leave);
	*l = (struct leave) { .io = io, .diag = diag, .options = options, .timer.fire = leave_step };
	const struct log_options log_options = { .dir = options->dir,
		.may_raise_member = options->accepts_loss,
		.state = options->state,
		.fatal = leave_on_fatal,
		.fatal_arg = l,
		.key = options->key,
		.key_setting = "--key-file",
		.journal_dir = options->journal_dir,
		.journal_flag = "--journal-dir" };
	if (log_open(io, diag, &log_options, &l->log, l->why, sizeof l->why) == OK)
		leave_begin(l);
	else
		leave_enter(l, LEAVE_CLOSED);
	io_timer_start(io, &l->timer, 0);
}
