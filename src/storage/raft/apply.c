/* SPDX-License-Identifier: Apache-2.0 */
/* apply — applies committed entries to the owner, and loads the end of the log into libraft.
 *
 * Running: group_process ─> apply_committed ─> owner.apply for each ─> one report to the log. When the group opens,
 * or libraft starts again: reads the entries behind the owner's state from the log, applies those that are known to
 * be committed, and keeps the rest in group.tail. */
#include "group.h"

enum { TAIL_READ_BYTES = 1 << 20 };

/* ---- applying ---- */

static bool is_poison(const struct group *g, uint64_t index)
{
	const struct raft_groups *r = g->set;
	for (unsigned i = 0; i < r->options.poison_count; i++)
		if (r->poison[i].group == g->id && r->poison[i].index == index) return true;
	return false;
}

static void quarantine(struct group *g, uint64_t index, const char *why)
{
	g->stuck_at = index;
	group_stop(g, GROUP_QUARANTINED,
		"%s can only be read: it is stopped before entry %llu, which %s; nothing of it is lost",
		log_group_label(g->log), (unsigned long long)index, why);
}

bool apply_one(struct group *g, uint64_t index, uint64_t term, enum entry_kind kind, struct slice body)
{
	bool is_skipped = !lib_is_running(g) && group_has_bug(g, FAULT_bug_s9_unapplied);
	ASSERT(index == g->applied + 1 || (g->accept && index > g->applied));
	if (kind == ENTRY_COMMAND && !is_skipped) {
		if (is_poison(g, index)) return quarantine(g, index, "ended the process before, more than once"), false;
		g->set->applying = (struct raft_index_of) { g->id, index };
		bool known = g->ops->apply(g->owner, index, term, body);
		g->set->applying = (struct raft_index_of) { 0, 0 };
		if (!known && !group_has_bug(g, FAULT_bug_s11_poison_skipped))
			return quarantine(g, index, "is of a kind that this version does not know"), false;
	}
	if (kind == ENTRY_CHANGE) group_set_conf(g, body, index);
	history_on_apply(g, index, term, kind, body);
	g->applied = index;
	g->applied_term = term;
	return true;
}

/* S9, G7: the configuration stored with the state is the one committed at its index, never a later one. */
void report_applied(struct group *g, bool conf_changed)
{
	struct buf wrong = { 0 };
	struct slice conf = conf_changed ? buf_slice(&g->conf) : SLICE_NULL;
	if (lib_is_running(g) && group_has_bug(g, FAULT_bug_g7_uncommitted_conf)) {
		struct members m = { 0 };
		for (unsigned i = 0; i < g->raft.configuration.n; i++)
			m.at[m.count++] = (struct raft_member) { g->raft.configuration.servers[i].id,
				g->raft.configuration.servers[i].role };
		members_encode(&m, &wrong);
		conf = buf_slice(&wrong);
	}
	log_applied(g->log, g->applied, g->applied_term, conf, g->conf_index);
	g->reported = g->applied;
	trim_step(g);
	buf_deinit(&wrong);
}

static void changes_applied(struct group *g)
{
	struct list *l;
	while ((l = list_first(&g->changes))) {
		struct pending_change *c = CONTAINER_OF(l, struct pending_change, link);
		if (c->index > g->applied) break;
		list_remove(l);
		buf_deinit(&c->conf);
		mem_free(c);
	}
}

void apply_committed(struct group *g)
{
	uint64_t before = g->applied, conf_before = g->conf_index;
	while (lib_is_running(g) && g->applied < raft_last_applied(&g->raft)) {
		uint64_t index = g->applied + 1;
		const struct raft_entry *e = libraft_io_entry(g, index);
		ASSERT(e != NULL); /* libraft frees entries only in libraft_io_snapshots_complete, which runs later */
		recent_add(g, libraft_entry_bytes(e));
		if (!apply_one(g, index, e->term, (enum entry_kind)e->type, slice_of(e->buf.base, e->buf.len))) break;
	}
	if (g->applied == before || g->is_deleted) return;
	changes_applied(g);
	report_applied(g, g->conf_index != conf_before);
}

/* ---- loading the entries behind the owner's state (S8, S9) ---- */

/* Entries on the disk of a sole voter are on a majority, up to a change of voters. */
static bool tail_is_committed(const struct entry_head *h, uint64_t commit, bool *alone)
{
	if (h->kind == ENTRY_CHANGE && h->index > commit) *alone = false;
	return h->index <= commit || *alone;
}

enum err log_tail_apply(struct group *g, struct slice entries, uint64_t commit, bool *alone)
{
	struct entry_head head;
	struct slice body, before = entries;
	enum err e;
	while ((e = entry_next(&entries, &head, &body)) == OK) {
		if (head.index != g->last + 1 || head.group != g->id) return ERR_CORRUPT;
		g->last = head.index;
		if (tail_is_committed(&head, commit, alone) && g->applied + 1 == head.index) {
			if (!apply_one(g, head.index, head.term, (enum entry_kind)head.kind, body)) return OK;
		} else {
			buf_append(&g->tail, before.p, before.n - entries.n);
		}
		before = entries;
	}
	return e == ERR_EOF ? OK : e;
}

/* Entries behind a gap cannot be used (S7), and nothing can be appended in the place of the missing ones:
 * everything must come from a peer. */
static void gap_found(struct group *g, uint64_t contiguous_from)
{
	diag_line(g->set->diag, group_is_sole_voter(g) ? DIAG_DEBUG : DIAG_WARN,
		"raft %s: entries from %llu to %llu are missing; later entries are not used", log_group_label(g->log),
		(unsigned long long)g->last + 1, (unsigned long long)contiguous_from - 1);
	g->doubt.has_gap = true;
	doubt_refresh(g);
	g->in_doubt = true;
}

/* Reads [applied + 1, last] while opening. */
enum err log_tail_read_now(struct group *g, const struct log_group_info *info)
{
	enum err e = OK;
	bool alone = group_is_sole_voter(g); /* also in doubt: the entries before the gap were durable */
	g->last = g->applied;
	if (info->state_lost && alone) { /* the entries do not follow on any state, and there may be many */
		g->doubt.has_gap = true;
		return OK;
	}
	while (e == OK && g->last < info->last_index && g->state != GROUP_QUARANTINED) {
		struct log_read_req r = { .from = g->last + 1, .to = info->last_index, .bytes_max = TAIL_READ_BYTES };
		e = log_read_now(g->log, &r);
		if (e == OK)
			e = r.next > g->last + 1 ? log_tail_apply(g, buf_slice(&r.entries), info->commit_index, &alone)
						 : ERR_CORRUPT;
		buf_deinit(&r.entries);
	}
	if (e != ERR_COMPACTED && e != ERR_CORRUPT) return e;
	gap_found(g, info->contiguous_from);
	return OK;
}

/* The same while running, when libraft starts again. It applies nothing: libraft will soon know which entries are
 * committed. */
struct log_tail_read {
	struct group_op op;
	struct log_read_req read;
	uint64_t to;
};

static void log_tail_read_destroy(struct group_op *a)
{
	struct log_tail_read *t = CONTAINER_OF(a, struct log_tail_read, op);
	buf_deinit(&t->read.entries);
	mem_free(t);
}

static void log_tail_read_more(struct log_tail_read *t);

static void log_tail_read_done(struct log_read_req *req)
{
	struct log_tail_read *t = CONTAINER_OF(req, struct log_tail_read, read);
	struct group *g = t->op.g;
	enum err e = req->result;
	uint64_t before = g->last, to = t->to;
	/* instance_reopen or group_stop may have been called meanwhile: the entries are not needed then. */
	bool alone = false, is_needed = g->lib.state == LIB_LOADING;
	if (e == OK && is_needed) e = log_tail_apply(g, buf_slice(&req->entries), 0, &alone);
	if (e == OK && is_needed && g->last == before) e = ERR_CORRUPT;
	if (e == OK && is_needed && g->last < to) {
		log_tail_read_more(t);
		return;
	}
	group_op_remove(&t->op);
	log_tail_read_destroy(&t->op);
	g->lib.reads_tail = false;
	if (!is_needed) return; /* group_op_remove has scheduled the next reopen_step */
	lib_set_state(g, LIB_STOPPED);
	if (g->in_doubt && (e == ERR_COMPACTED || e == ERR_CORRUPT)) {
		gap_found(g, to);
		e = OK;
	}
	if (e == OK)
		instance_start(g);
	else
		group_stop(g, GROUP_BROKEN, "%s is out of service, entries from %llu on cannot be read: %s",
			log_group_label(g->log), (unsigned long long)g->last + 1, err_text(e));
}

static void log_tail_read_more(struct log_tail_read *t)
{
	buf_deinit(&t->read.entries);
	t->read = (struct log_read_req) {
		.done = log_tail_read_done, .from = t->op.g->last + 1, .to = t->to, .bytes_max = TAIL_READ_BYTES
	};
	log_read(t->op.g->log, &t->read);
}

void reopen_step(struct group *g)
{
	/* Writes in progress must end first: libraft treats all entries that it loads as stored. */
	if (g->lib.state != LIB_DRAINING || !list_is_empty(&g->writes) || g->lib.reads_tail) return;
	struct log_group_info info;
	log_group_info(g->log, &info);
	g->last = g->applied;
	buf_deinit(&g->tail);
	if (info.last_index <= g->applied) {
		instance_start(g);
		return;
	}
	struct log_tail_read *t = NEW(struct log_tail_read);
	t->to = info.last_index;
	lib_set_state(g, LIB_LOADING);
	g->lib.reads_tail = true;
	group_op_add(g, &t->op, log_tail_read_destroy);
	log_tail_read_more(t);
}
