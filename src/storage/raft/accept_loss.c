/* SPDX-License-Identifier: Apache-2.0 */
/* An operator accepts the loss of the damaged data of a sole voter (S24): no other replica has it.
 *
 *   group_accept_loss ──> each readable entry: shown to the owner again or applied, and copied to a snapshot
 *        ──> the owner's whole state ──> INSTALL durable (S19): everything before it is void ──> DOUBT_END durable
 *        ──> libraft starts
 *
 * One record makes it valid. After a crash before that record the group is in doubt as before. After a later crash
 * the group is in doubt only about votes, which a sole voter resolves alone. Meanwhile the log does not call the
 * owner, because its state is ahead of the log. After a failure the owner is restored from the stored state and the
 * log, as when the group was opened; then the operator can try again.
 *
 * group_survey reads the same entries and changes nothing. group_recover_alone does the same as group_accept_loss for a
 * replica whose group has lost its majority, and takes what is damaged here from the other replicas (salvage.h). */
#include "salvage.h"
#include "thebes/raft_fork.h"

enum { ACCEPT_READ_BYTES = 1 << 20 };
/* After group_recover_alone the log is ahead of every replica that comes back with the old history. */
#define INDEX_JUMP (UINT64_C(1) << 32)

struct accept_loss {
	struct group_op op;
	struct group_accept_loss *req; /* borrowed; NULL: completed */
	struct log_install *log;       /* owned until committed or failed */
	struct log_read_req read;
	struct log_install_req put;
	struct state_batch state;
	size_t state_at;                /* how much of it the log has */
	uint64_t from, last;            /* the next index to read; the last one in the log */
	uint64_t term;                  /* of the last entry read */
	uint64_t lost;                  /* missing or damaged entries */
	bool is_index_rebuilt, is_dead; /* is_dead: the recovery is cancelled */
	bool is_state_lost;             /* the state is lost: a missing entry may have been unneeded */
	bool is_busy;                   /* a read, a write or a job is in progress */
	uint64_t alone_term;            /* for group_recover_alone: the term of the new state; else 0 */
	struct salvage *salvage;        /* owned; for group_recover_alone, instead of `read`; may be NULL */
	/* for group_survey, without `log`; else NULL */
	const struct group_survey_ops *survey;
	void *survey_arg;
	uint64_t survey_at;  /* the last index read, or covered by the owner's state */
	uint64_t generation; /* of the log, at the start */
	/* after a failure */
	enum err failed;
	struct io_job job;
	const struct group_ops *ops; /* the owner's: `load` does not get the owner */
	struct group_load load;
	enum err job_result;
	bool is_alone;
};

static void accept_loss_destroy(struct group_op *x)
{
	struct accept_loss *a = CONTAINER_OF(x, struct accept_loss, op);
	if (a->ops) a->ops->drop(&a->load);
	buf_deinit(&a->read.entries);
	state_batch_deinit(&a->state);
	mem_free(a);
}

/* Cancels it; an operation in progress frees it when it completes. */
static void accept_loss_end(struct accept_loss *a)
{
	a->op.g->accept = NULL;
	a->is_dead = true;
	salvage_stop(a->salvage);
	a->salvage = NULL;
	if (a->is_busy) return;
	if (a->log) log_install_abort(a->log);
	a->log = NULL;
	group_op_remove(&a->op);
	accept_loss_destroy(&a->op);
}

static void accept_loss_complete(struct accept_loss *a, enum err e)
{
	struct group_accept_loss *req = a->req;
	a->req = NULL;
	req->result = e;
	req->index = a->op.g->applied;
	req->entries_lost = a->lost;
	req->loss = a->salvage ? *salvage_loss(a->salvage) : (struct group_loss) { 0 };
	accept_loss_end(a);
	req->done(req);
}

void accept_loss_stop(struct group *g)
{
	if (g->accept) accept_loss_complete(g->accept, ERR_CLOSED);
}

/* ---- after a failure: restores the owner ---- */

static void undo_end(struct accept_loss *a, enum err e)
{
	struct group *g = a->op.g;
	if (e != OK) {
		g->accept_loss_failed = true;
		diag_line(g->set->diag, DIAG_ERROR,
			"%s cannot be loaded again: %s; restart the server before you try to recover it once more",
			log_group_label(g->log), err_text(e));
	} else if (g->applied >= g->reported) { /* else the log has a higher index, which must not be lowered */
		group_log_attach(g);
		report_applied(g, true);
	}
	if (g->state != GROUP_QUARANTINED) group_set_read_only(g);
	accept_loss_complete(a, a->failed);
}

static void undo_read(struct accept_loss *a);

static void undo_read_done(struct log_read_req *r)
{
	struct accept_loss *a = CONTAINER_OF(r, struct accept_loss, read);
	struct group *g = a->op.g;
	struct log_group_info info;
	enum err e = r->result;
	a->is_busy = false;
	if (a->is_dead) {
		accept_loss_end(a);
		return;
	}
	log_group_info(g->log, &info);
	uint64_t before = g->last;
	if (e == OK) e = log_tail_apply(g, buf_slice(&r->entries), info.commit_index, &a->is_alone);
	if (e == OK && g->last == before) e = ERR_CORRUPT;
	if (e == OK) {
		undo_read(a);
	} else if (e == ERR_COMPACTED || e == ERR_CORRUPT) {
		g->doubt.has_gap = true;
		undo_end(a, OK);
	} else {
		undo_end(a, e);
	}
}

/* Like log_tail_read_now, while the loop runs. */
static void undo_read(struct accept_loss *a)
{
	struct group *g = a->op.g;
	struct log_group_info info;
	log_group_info(g->log, &info);
	buf_deinit(&a->read.entries);
	if (info.state_lost) g->doubt.has_gap = true;
	if (info.state_lost || g->last >= info.last_index || g->state == GROUP_QUARANTINED) {
		undo_end(a, OK);
		return;
	}
	a->read = (struct log_read_req) {
		.done = undo_read_done, .from = g->last + 1, .to = info.last_index, .bytes_max = ACCEPT_READ_BYTES
	};
	a->is_busy = true;
	log_read(g->log, &a->read);
}

static void undo_load(struct accept_loss *a);

static void undo_loaded(struct io_job *job)
{
	struct accept_loss *a = CONTAINER_OF(job, struct accept_loss, job);
	struct group *g = a->op.g;
	struct log_group_info info;
	a->is_busy = false;
	if (a->is_dead) {
		accept_loss_end(a);
		return;
	}
	log_group_info(g->log, &info);
	if (info.state_index != a->load.index) { /* a checkpoint that began earlier has stored a newer state */
		a->ops->drop(&a->load);
		undo_load(a);
		return;
	}
	enum err e = a->job_result;
	if (e == OK) e = g->ops->take(g->owner, &a->load);
	if (e != OK) {
		undo_end(a, e);
		return;
	}
	g->state = GROUP_READ_ONLY; /* it may have stopped at an entry that cannot be applied */
	g->applied = g->last = info.state_index;
	g->applied_term = info.state_term;
	group_set_conf(g, info.conf, info.conf_index);
	g->doubt.has_gap = false;
	buf_deinit(&g->tail);
	a->is_alone = group_is_sole_voter(g);
	undo_read(a);
}

/* On a worker: do not touch the group or its owner. */
static void undo_load_run(struct io_job *job)
{
	struct accept_loss *a = CONTAINER_OF(job, struct accept_loss, job);
	a->job_result = a->ops->load(&a->load);
}

static void undo_load(struct accept_loss *a)
{
	struct group *g = a->op.g;
	struct log_group_info info;
	log_group_info(g->log, &info);
	a->ops = g->ops;
	a->load = (struct group_load) { log_state(g->set->log), g->id, info.state_index, io_random_u64(g->set->io),
		NULL, info.state_lost };
	a->job = (struct io_job) { .run = undo_load_run, .done = undo_loaded };
	a->is_busy = true;
	io_job_submit(g->set->io, IO_POOL_CHECKPOINT, &a->job);
}

static void accept_loss_fail(struct accept_loss *a, enum err e)
{
	struct group *g = a->op.g;
	struct log_group_info info;
	log_group_info(g->log, &info);
	if (a->alone_term) { /* the owner has applied entries that may not be committed */
		group_stop(g, GROUP_BROKEN, "%s could not be recovered: %s. Restart the server, and try again",
			log_group_label(g->log), err_text(e));
		accept_loss_complete(a, e);
		return;
	}
	diag_line(g->set->diag, DIAG_ERROR,
		"%s could not be put back into service: %s; it can be read as before, and this may be tried again",
		log_group_label(g->log), err_text(e));
	if (a->log) log_install_abort(a->log);
	a->log = NULL;
	a->failed = e;
	if (info.generation == a->generation)
		undo_load(a);
	else
		undo_end(a, ERR_CORRUPT); /* the snapshot was already valid, and has been damaged since */
}

/* ---- completion ---- */

void accept_loss_ended(struct group *g)
{
	struct accept_loss *a = g->accept;
	if (g->in_doubt) { /* new damage; the owner's state is the one just stored */
		group_set_read_only(g);
		accept_loss_complete(a, ERR_CORRUPT);
		return;
	}
	diag_line(g->set->diag, DIAG_DEBUG, "raft %s: in service again at index %llu, %llu entries were given up",
		log_group_label(g->log), (unsigned long long)g->applied, (unsigned long long)a->lost);
	accept_loss_complete(a, OK);
}

static void accept_loss_committed(struct log_install_req *put)
{
	struct accept_loss *a = CONTAINER_OF(put, struct accept_loss, put);
	struct group *g = a->op.g;
	a->is_busy = false;
	a->log = NULL;
	if (a->is_dead) {
		accept_loss_end(a);
		return;
	}
	if (put->result != OK) {
		accept_loss_fail(a, put->result);
		return;
	}
	/* The state store now has the owner's state. */
	g->ops->checkpointed(g->owner, g->applied);
	group_log_attach(g);
	g->reported = g->committed = g->last = g->applied;
	history_replace(g, &(struct buf) { 0 });
	g->doubt.has_gap = false;
	g->repair.unchecked_from = 0;
	buf_deinit(&g->tail);
	g->state = GROUP_OPENING;
	g->problem[0] = '\0';
	g->term = u64_max(g->term + 1, a->alone_term);
	g->is_recovered |= a->alone_term != 0;
	g->set->older_copy.has_accepted_loss = true;
	struct log_write *w = log_write_new(g, WRITE_DOUBT_END);
	w->seq = g->term;
	w->last = g->set->options.self;
	log_doubt_end(g->log, g->term, w->last, &w->req);
}

/* ---- the state ---- */

static void state_put(struct accept_loss *a);

static void state_stored(struct log_install_req *put)
{
	struct accept_loss *a = CONTAINER_OF(put, struct accept_loss, put);
	a->is_busy = false;
	if (put->result != OK) a->log = NULL;
	if (a->is_dead) {
		accept_loss_end(a);
	} else if (put->result != OK) {
		accept_loss_fail(a, put->result);
	} else {
		state_put(a);
	}
}

/* Writes the state in chunks of whole changes, at least one per chunk; then makes the snapshot valid. */
static void state_put(struct accept_loss *a)
{
	struct group *g = a->op.g;
	struct slice rest = slice_from(buf_slice(&a->state.ops), a->state_at), in = rest, key, value;
	bool put;
	while (rest.n - in.n < g->set->options.chunk_bytes_max && state_batch_next(&in, &put, &key, &value) == OK)
		continue;
	a->is_busy = true;
	a->put = (struct log_install_req) { .done = rest.n ? state_stored : accept_loss_committed };
	if (rest.n) {
		a->state_at += rest.n - in.n;
		log_install_state(a->log, slice_first(rest, rest.n - in.n), &a->put);
		return;
	}
	log_install_commit(
		a->log, g->applied, g->applied_term, buf_slice(&g->conf), g->conf_index, g->applied + 1, &a->put);
}

static void accept_loss_copy_state(struct accept_loss *a)
{
	struct group *g = a->op.g;
	struct log_group_info info;
	struct buf at = { 0 };
	log_group_info(g->log, &info);
	if (!a->is_index_rebuilt) g->ops->rebuilt(g->owner);
	if (g->applied < a->last) a->lost += a->last - g->applied;
	g->applied = u64_max(u64_max(g->applied, a->last), 1);
	g->applied_term = u64_max(u64_max(a->term, g->applied_term), 1);
	if (a->alone_term) {
		g->applied += INDEX_JUMP;
		g->applied_term = a->alone_term;
	}
	if (a->alone_term || g->conf.n == 0) {
		struct buf conf = { 0 };
		members_encode(&(struct members) { .count = 1, .at = { { g->set->options.self, RAFT_VOTER } } }, &conf);
		group_set_conf(g, buf_slice(&conf), a->alone_term ? g->applied : g->conf_index);
		buf_deinit(&conf);
	}
	uint64_t seq_bound = group_has_bug(g, FAULT_bug_s24_seqs_again) ? 0 : info.seq_bound;
	g->ops->accepted(g->owner, g->applied, seq_bound, &a->state);
	group_at_encode(g, &at);
	state_batch_put(&a->state, group_at_key, buf_slice(&at));
	buf_deinit(&at);
	state_put(a);
}

/* ---- the entries ---- */

static void accept_loss_read_more(struct accept_loss *a);

static void entries_stored(struct log_install_req *put)
{
	struct accept_loss *a = CONTAINER_OF(put, struct accept_loss, put);
	a->is_busy = false;
	if (put->result != OK) a->log = NULL; /* the log has freed it after the error */
	if (a->is_dead) {
		accept_loss_end(a);
	} else if (put->result != OK) {
		accept_loss_fail(a, put->result);
	} else {
		accept_loss_read_more(a);
	}
}

static void survey_entry(struct accept_loss *a, const struct entry_head *h, struct slice body)
{
	bool is_applied = h->index <= a->op.g->applied;
	if (a->read.is_partial) a->survey->damage(a->survey_arg);
	if (!is_applied && (h->index > a->survey_at + 1 || a->read.is_partial)) a->survey->gap(a->survey_arg);
	a->survey_at = u64_max(a->survey_at, h->index);
	if (h->kind == ENTRY_COMMAND) a->survey->command(a->survey_arg, h->index, body, is_applied);
}

/* Returns false if the owner cannot apply the entry. */
static bool accept_loss_copy_entry(struct accept_loss *a, const struct entry_head *h, struct slice body)
{
	struct group *g = a->op.g;
	if (a->survey) {
		survey_entry(a, h, body);
		return true;
	}
	a->term = u64_max(a->term, h->term);
	a->lost += a->read.is_partial;
	if (h->index <= g->applied) {
		if (h->kind == ENTRY_COMMAND && g->ops->rebuild) g->ops->rebuild(g->owner, h->index, body);
		return true;
	}
	if (!a->is_index_rebuilt) g->ops->rebuilt(g->owner);
	a->is_index_rebuilt = true;
	if ((h->index > g->applied + 1 || a->read.is_partial) && g->ops->gap) g->ops->gap(g->owner);
	if (!a->is_state_lost) a->lost += h->index - g->applied - 1;
	return apply_one(g, h->index, h->term, (enum entry_kind)h->kind, body);
}

static enum err accept_loss_copy_entries(struct accept_loss *a, struct slice entries)
{
	struct entry_head h;
	struct slice body;
	struct buf plain = { 0 };
	enum err e;
	while ((e = entry_next(&entries, &h, &body)) == OK) {
		bool is_ours = h.group == a->op.g->id && h.kind >= ENTRY_COMMAND && h.kind <= ENTRY_CHANGE;
		if (h.kind == ENTRY_COMMAND) body = batch_plain(NULL, body, &plain);
		if (!is_ours || !accept_loss_copy_entry(a, &h, body)) break;
	}
	buf_deinit(&plain);
	return e == ERR_EOF ? OK : e == OK ? ERR_CORRUPT : e;
}

static void accept_loss_read_failed(struct accept_loss *a, enum err e)
{
	if (a->survey)
		accept_loss_complete(a, e);
	else
		accept_loss_fail(a, e);
}

static void accept_loss_take(struct accept_loss *a, struct slice entries)
{
	enum err e = accept_loss_copy_entries(a, entries);
	if (e != OK) {
		accept_loss_read_failed(a, e);
	} else if (entries.n == 0 || a->survey) {
		accept_loss_read_more(a);
	} else {
		a->is_busy = true;
		a->put = (struct log_install_req) { .done = entries_stored };
		log_install_entries(a->log, entries, &a->put);
	}
}

static void accept_loss_read_done(struct log_read_req *r);

static void accept_loss_read_next(struct accept_loss *a)
{
	a->read = (struct log_read_req) { .done = accept_loss_read_done,
		.from = a->from,
		.to = a->last,
		.bytes_max = ACCEPT_READ_BYTES,
		.holes = true,
		.allows_partial = true };
	a->is_busy = true;
	log_read(a->op.g->log, &a->read);
}

static void accept_loss_read_done(struct log_read_req *r)
{
	struct accept_loss *a = CONTAINER_OF(r, struct accept_loss, read);
	enum err e = r->result;
	a->is_busy = false;
	if (a->is_dead) {
		accept_loss_end(a);
		return;
	}
	if (e != OK) {
		/* The entry is damaged or missing; later ones may be intact. An applied entry is lost only if it is
		 * damaged. */
		uint64_t at = u64_max(a->from, r->next);
		if (e == ERR_CORRUPT && at <= a->op.g->applied) a->lost++;
		if (e == ERR_CORRUPT && a->survey) a->survey->damage(a->survey_arg);
		bool is_end = e == ERR_NOT_FOUND || group_has_bug(a->op.g, FAULT_bug_s24_gap_is_end);
		a->from = is_end ? a->last + 1 : at + 1;
		if (e == ERR_CORRUPT || e == ERR_COMPACTED || e == ERR_NOT_FOUND)
			accept_loss_read_more(a);
		else
			accept_loss_read_failed(a, e);
		return;
	}
	a->from = u64_max(a->from, r->next);
	accept_loss_take(a, buf_slice(&r->entries));
}

static void accept_loss_salvaged(void *arg, const struct salvaged *found)
{
	struct accept_loss *a = arg;
	a->read.is_partial = found->is_partial;
	if (found->entries.n)
		accept_loss_take(a, found->entries);
	else
		accept_loss_copy_state(a);
}

static void accept_loss_read_more(struct accept_loss *a)
{
	buf_deinit(&a->read.entries);
	if (a->salvage) {
		salvage_next(a->salvage);
		return;
	}
	if (a->from > a->last && a->survey) {
		if (a->last > a->survey_at) a->survey->gap(a->survey_arg);
		accept_loss_complete(a, OK);
		return;
	}
	if (a->from > a->last) {
		accept_loss_copy_state(a);
		return;
	}
	accept_loss_read_next(a);
}

/* ---- requests ---- */

/* Returns OK if the remaining entries can be read, for either purpose. */
static enum err accept_loss_admit(const struct group *g, struct log_group_info *info)
{
	if (g->state != GROUP_READ_ONLY) return ERR_INVALID;
	log_group_info(g->log, info);
	if (g->accept || g->accept_loss_failed || g->snapshot_receive) return ERR_BUSY;
	return info->segments_lost || !g->ops->accepted ? ERR_UNSUPPORTED : OK;
}

static void accept_loss_start(
	struct group *g, struct accept_loss *a, const struct log_group_info *info, struct group_accept_loss *req)
{
	a->req = req;
	a->from = info->first_index;
	a->last = info->last_readable_index;
	a->is_state_lost = info->state_lost;
	a->generation = info->generation;
	group_op_add(g, &a->op, accept_loss_destroy);
	g->accept = a;
	if (a->survey)
		accept_loss_read_next(a); /* also without entries: it completes later */
	else
		accept_loss_read_more(a);
}

static enum err accept_loss_new(struct group *g, const struct log_group_info *info, struct accept_loss **out)
{
	struct log_install *install;
	if (!log_has_space(g->set->log, info->stored_bytes)) return ERR_NO_SPACE;
	enum err e = log_install_begin(g->log, &install);
	if (e != OK) return e;
	*out = NEW(struct accept_loss);
	(*out)->log = install;
	log_group_detach(g->log);
	return OK;
}

enum err group_accept_loss(struct group *g, struct group_accept_loss *req)
{
	struct log_group_info info;
	struct accept_loss *a;
	enum err e = accept_loss_admit(g, &info);
	if (e == OK) e = accept_loss_new(g, &info, &a);
	if (e == OK) repair_stop(g);
	if (e == OK) accept_loss_start(g, a, &info, req);
	return e;
}

enum err group_recover_alone(struct group *g, uint64_t term_seen, struct group_accept_loss *req)
{
	struct log_group_info info;
	struct accept_loss *a;
	if (!lib_is_running(g) && g->state != GROUP_READ_ONLY) return ERR_BUSY;
	if (g->accept || g->accept_loss_failed || g->snapshot_receive || !list_is_empty(&g->writes)) return ERR_BUSY;
	log_group_info(g->log, &info);
	if (info.state_lost || conf_is_vacant(info.conf) || !g->ops->accepted) return ERR_UNSUPPORTED;
	enum err e = accept_loss_new(g, &info, &a);
	if (e != OK) return e;
	repair_stop(g);
	if (g->ops->live_next || !g->ops->rebuild) {
		a->salvage = salvage_new(g, accept_loss_salvaged, a);
		salvage_await_donors(a->salvage);
		salvage_select_all(a->salvage);
	}
	instance_stop(g);
	g->state = GROUP_OPENING;
	a->alone_term = raft_fork_first_term(u64_max(term_seen, g->term));
	accept_loss_start(g, a, &info, req);
	return OK;
}

enum err group_survey(struct group *g, const struct group_survey_ops *ops, void *arg, struct group_accept_loss *req)
{
	struct log_group_info info;
	enum err e = accept_loss_admit(g, &info);
	if (e != OK) return e;
	struct accept_loss *a = NEW(struct accept_loss);
	a->survey = ops;
	a->survey_arg = arg;
	a->survey_at = g->applied;
	accept_loss_start(g, a, &info, req);
	return OK;
}
