/* SPDX-License-Identifier: Apache-2.0 */
/* open_late — opens a group of the log while the loop runs. A node of a cluster needs this for streams that its own
 * catalogue does not list until it has caught up.
 *
 *   a worker loads the owner's state → the owner takes it → instance_reopen reads the end of the log and starts libraft */
#include "group.h"

struct late_open {
	struct group_op op;
	struct io_job job;
	const struct group_ops *ops;
	struct group_load load;
	struct buf term_starts; /* owned: the history of that state */
	enum err result;
};

static void late_open_destroy(struct group_op *a)
{
	struct late_open *o = CONTAINER_OF(a, struct late_open, op);
	o->ops->drop(&o->load);
	buf_deinit(&o->term_starts);
	mem_free(o);
}

static void late_open_run(struct io_job *job)
{
	struct late_open *o = CONTAINER_OF(job, struct late_open, job);
	o->result = o->ops->load(&o->load);
	history_load(&o->load, &o->term_starts);
}

static void late_open_start(struct group *g)
{
	struct log_group_info info;
	log_group_info(g->log, &info);
	doubt_refresh(g);
	bool is_alone_in_doubt = g->in_doubt && group_is_sole_voter(g);
	if (is_alone_in_doubt && !info.doubt_votes_only) {
		group_stop(g, GROUP_BROKEN, "%s is damaged: %s. Restart the server to read what is left of it",
			log_group_label(g->log), log_group_doubt(g->log));
		return;
	}
	group_log_attach(g);
	if (g->applied > g->committed) log_commit(g->log, g->committed = g->applied);
	instance_reopen(g);
	if (is_alone_in_doubt) group_end_own_doubt(g);
}

static void late_open_done(struct io_job *job)
{
	struct late_open *o = CONTAINER_OF(job, struct late_open, job);
	struct group *g = o->op.g;
	bool is_needed = g->state != GROUP_CLOSING;
	enum err e = is_needed && o->result == OK ? g->ops->take(g->owner, &o->load) : o->result;
	history_replace(g, &o->term_starts);
	group_op_remove(&o->op);
	late_open_destroy(&o->op);
	if (is_needed && e == OK)
		late_open_start(g);
	else if (is_needed)
		group_stop(g, GROUP_BROKEN, "%s is out of service, its stored state cannot be loaded: %s",
			log_group_label(g->log), err_text(e));
}

enum err group_open_late(
	struct raft_groups *r, uint64_t id, const struct group_ops *ops, void *owner, struct group **out)
{
	struct log_group *lg = log_group_find(r->log, id);
	if (!lg) return ERR_NOT_FOUND;
	if (raft_group_find(r, id)) return ERR_EXISTS;
	struct group *g = group_restore(r, lg, ops, owner);
	g->last = g->applied;
	map_put(&r->by_id, g);
	struct late_open *o = NEW(struct late_open);
	o->ops = ops;
	o->load = group_load_of(r, lg);
	o->job = (struct io_job) { .run = late_open_run, .done = late_open_done };
	group_op_add(g, &o->op, late_open_destroy);
	io_job_submit(r->io, IO_POOL_CHECKPOINT, &o->job);
	*out = g;
	return OK;
}
