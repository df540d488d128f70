/* SPDX-License-Identifier: Apache-2.0 */
/* recover_state — chooses the file from which the state store is opened, and replays the journal onto it.
 *
 * The state store is kept twice (state_copy.h). A file is usable if it is undamaged (S10) and holds a checkpoint that
 * the journal allows (S13). The start tries in this order:
 *
 *   1. the first usable file with the current checkpoint
 *   2. a usable file that is one checkpoint back, because it needs older files too
 *   3. a damaged file without its damaged values: the groups of these values lose their state
 *   4. an empty state store: every group is in doubt, unless nothing had been checkpointed */
#include "recovery/recover.h"

bool recover_group(struct log *l, uint64_t id, struct slice meta)
{
	struct group_meta m;
	bool is_good = id > 0 && group_meta_decode(meta, &m) == OK;
	if (is_good) {
		struct log_group *g = log_group_new(l, id);
		g->is_stored = true;
		g->generation = m.generation;
		g->state_index = m.state_index;
		g->state_term = m.state_term;
		g->conf_index = m.conf_index;
		g->contiguous_from = m.contiguous_from;
		g->checkpointed_index = g->last_index = m.checkpointed_index;
		g->checkpointed_seq = g->last_seq = m.checkpointed_seq;
		g->last_term = term_ranges_term(&m.terms, m.checkpointed_index);
		g->locations.first = m.checkpointed_index + 1;
		g->conf = m.conf;
		g->terms = m.terms;
		g->segments = m.segments;
		if (group_meta_has_lost_state(&m)) {
			g->doubt |= DOUBT_STATE;
			g->doubt_from = 1;
			g->doubt_reason = mem_strdup("its state is lost");
		}
		if (log_has_bug(l, FAULT_bug_s9_state_index))
			g->state_index = u64_max(g->state_index, g->checkpointed_index + 1);
		m = (struct group_meta) { 0 };
		log_group_insert(l, g);
	}
	if (id > 0) group_meta_deinit(&m);
	return is_good;
}

static bool recover_load_group(void *arg, uint64_t id, struct slice meta)
{
	struct recovery *s = arg;
	bool is_good = recover_group(s->log, id, meta);
	if (!is_good) s->state_is_lost = true;
	return is_good;
}

/* Returns true if the error means that the file is damaged. An unreadable file gives ERR_CORRUPT too. ERR_IO is a
 * failed sync: the condition of the file is then unknown, and the start fails (S17). */
static bool is_state_damage(enum err e) { return e == ERR_CORRUPT || e == ERR_FORMAT; }

bool recover_lose_state(struct slice meta, struct buf *out)
{
	struct group_meta m;
	bool is_good = group_meta_decode(meta, &m) == OK;
	if (is_good) {
		group_meta_lose_state(&m);
		group_meta_encode(&m, out);
	}
	group_meta_deinit(&m);
	return is_good;
}

static bool state_lose(void *arg, uint64_t id, struct slice meta, struct buf *out)
{
	(void)arg, (void)id; /* the group is in doubt, which is logged with its stream's name */
	return recover_lose_state(meta, out);
}

static void recover_clear_groups(struct log *l)
{
	for (uint32_t i = 0; i < l->groups_count; i++) log_group_free(l->groups[i]);
	l->groups_count = 0;
	checkpoints_forget_unlinks(l);
}

static enum err recover_scan(struct recovery *s)
{
	struct replay *r = &s->replay;
	enum err e = s->is_scanned ? OK : replay_scan(r);
	s->is_scanned = true;
	return recovery_fail(s, e, "%s", r->why[0] ? r->why : err_text(e));
}

static enum err recover_journal(struct recovery *s)
{
	struct replay *r = &s->replay;
	enum err e = recover_scan(s);
	if (e == OK) {
		replay_pass_checkpointed(r, &s->head);
		e = replay_run(r);
	}
	return recovery_fail(s, e, "%s", r->why[0] ? r->why : err_text(e));
}

/* S13: the state store may hold the checkpoint of the last CHECKPOINT record, the next one (a crash before its record
 * was written) or the one before (the last commit is lost, and its slots still exist). */
bool recover_state_agrees(const struct replay *r, const struct state_head *h)
{
	const struct checkpoint_record *t = &r->checkpoint_record;
	if (log_has_bug(r->log, FAULT_bug_s10_state_unchecked)) return true;
	if (h->checkpoint == t->checkpoint) return h->sum == t->sum;
	if (h->checkpoint == t->checkpoint + 1) return true;
	if (h->checkpoint == t->checkpoint_before) return h->sum == t->sum_before;
	return r->store_is_touched && h->checkpoint > t->checkpoint;
}

static void state_close(struct recovery *s)
{
	struct log *l = s->log;
	if (l->state) l->state->ops->close(l->state);
	l->state = NULL;
	s->head = (struct state_head) { 0 };
	recover_clear_groups(l);
}

/* Opens a file of the state store and loads its groups. */
static enum err state_load(struct recovery *s, const char *path)
{
	struct log *l = s->log;
	const struct state_ops *ops = l->options.state;
	s->state_is_lost = false;
	enum err e = ops->open(s->io, path, &l->state);
	if (e == OK) e = ops->head(l->state, &s->head);
	if (e == OK) e = ops->groups(l->state, recover_load_group, s);
	return e == OK && s->state_is_lost ? ERR_CORRUPT : e;
}

enum candidate_kind {
	CANDIDATE_CURRENT,
	CANDIDATE_BACK,     /* may be one checkpoint back */
	CANDIDATE_REPAIRED, /* damaged values are removed from it */
};
struct candidate {
	unsigned which; /* of the two files */
	enum candidate_kind kind;
};

/* Why a file cannot be used. */
struct verdict {
	bool is_missing, is_damaged, is_partial;
	bool is_back; /* usable, but one checkpoint back */
	uint64_t checkpoint;
};

static const char *state_path(struct recovery *s, unsigned which) { return recovery_path(s, state_file_names[which]); }

/* Tries one file. If the result is OK, *fits is true if the start can use the file. */
static enum err candidate_try(struct recovery *s, const struct candidate *c, struct verdict *v, bool *fits)
{
	struct log *l = s->log;
	const struct state_ops *ops = l->options.state;
	struct buf path = { 0 };
	bool is_checked = !log_has_bug(l, FAULT_bug_s10_state_unchecked);
	*fits = false;
	buf_append_str(&path, state_path(s, c->which));
	enum err e = is_checked ? ops->check(s->io, buf_str(&path), &s->head) : OK;
	v->is_missing = e == ERR_NOT_FOUND;
	v->is_damaged = is_state_damage(e);
	if (v->is_damaged && c->kind == CANDIDATE_REPAIRED && ops->repair) {
		/* If there is no space, descriptor or memory for this, nothing is lost: the start fails. */
		e = ops->repair(s->io, buf_str(&path), s->replay.checkpoint_record.checkpoint, state_lose, s);
		if (e == OK) e = ops->check(s->io, buf_str(&path), &s->head);
	}
	if (e == OK) e = state_load(s, buf_str(&path));
	buf_deinit(&path);
	v->is_damaged |= is_state_damage(e);
	if (e != OK) state_close(s);
	if (v->is_missing || is_state_damage(e)) return OK;
	if (e != OK)
		return recovery_fail(s, e, "%s cannot be checked or opened, and nothing was changed: %s",
			state_file_names[c->which], err_text(e));
	e = recover_journal(s);
	if (e != OK) return e;
	bool agrees = recover_state_agrees(&s->replay, &s->head);
	v->is_back = agrees && s->head.checkpoint < s->replay.checkpoint_record.checkpoint;
	*fits = agrees && (!v->is_back || c->kind != CANDIDATE_CURRENT);
	v->checkpoint = s->head.checkpoint;
	v->is_partial = s->head.checkpoint == 0;
	if (!*fits) state_close(s);
	return OK;
}

/* "DIR/state.lmdb is damaged" and the like. */
static const char *verdict_text(struct recovery *s, unsigned which, const struct verdict *v)
{
	buf_clear(&s->path);
	buf_printf(&s->path, "%s/%s is ", s->dir, state_file_names[which]);
	if (v->is_missing || v->is_damaged)
		buf_append_str(&s->path, v->is_missing ? "missing" : "damaged");
	else
		buf_printf(&s->path, "outdated (checkpoint %llu, not %llu)", (unsigned long long)v->checkpoint,
			(unsigned long long)s->replay.checkpoint_record.checkpoint);
	return buf_str(&s->path);
}

/* Sets a file aside, because an operator may need it. A file that was not complete yet or is one checkpoint back has
 * no such value: it is written again. */
static enum err state_set_aside(struct recovery *s, unsigned which, const struct verdict *v)
{
	if (v->is_missing || v->is_partial || v->is_back) return OK;
	enum err e = s->log->options.state->set_aside(s->io, state_path(s, which));
	return recovery_fail(
		s, ok_if(e, ERR_NOT_FOUND), "%s cannot be set aside: %s", state_file_names[which], err_text(e));
}

static enum err state_begin_empty(struct recovery *s)
{
	struct log *l = s->log;
	const struct state_ops *ops = l->options.state;
	enum err e = ops->remove(s->io, state_path(s, 0));
	if (e == OK) e = ops->open(s->io, state_path(s, 0), &l->state);
	if (e != OK) return recovery_fail(s, e, "the state store cannot be made: %s", err_text(e));
	e = recover_journal(s);
	/* The empty state store matches the journal if nothing had been checkpointed. Nothing is lost then. */
	s->state_is_lost = !recover_state_agrees(&s->replay, &s->head);
	return e;
}

static void doubt_everything(struct log *l)
{
	diag_line(l->diag, DIAG_ERROR, "log both files of the state store are lost: every stream is in doubt");
	for (uint32_t i = 0; i < l->groups_count; i++) {
		struct log_group *g = l->groups[i];
		g->replay.is_in_journal = true;
		g->doubt |= DOUBT_STATE;
		if (!g->doubt_reason)
			g->doubt_reason = mem_strdup("both files of the state store are damaged or missing");
		g->doubt_from = 1;
	}
}

/* Returns true if the results of the earlier candidates leave this one possible. */
static bool candidate_is_possible(const struct recovery *s, const struct candidate *c, const struct verdict *v)
{
	if (c->kind == CANDIDATE_BACK) return v->is_back;
	return c->kind == CANDIDATE_CURRENT || (v->is_damaged && s->log->options.state->repair);
}

/* No file fits the journal. If none is damaged either, the store and its journal may be copies of different times. */
static enum err state_refuse_other_time(struct recovery *s, const struct verdict v[STATE_FILES])
{
	if (v[0].is_damaged || v[1].is_damaged || v[0].is_missing) return OK;
	return recover_place_refuse_state(s, u64_max(v[0].checkpoint, v[1].checkpoint));
}

enum err recover_state(struct recovery *s)
{
	static const struct candidate candidates[] = { { 0, CANDIDATE_CURRENT }, { 1, CANDIDATE_CURRENT },
		{ 0, CANDIDATE_BACK }, { 1, CANDIDATE_BACK }, { 0, CANDIDATE_REPAIRED }, { 1, CANDIDATE_REPAIRED } };
	struct verdict verdicts[STATE_FILES] = { 0 };
	for (size_t i = 0; i < COUNT_OF(candidates); i++) {
		const struct candidate *c = &candidates[i];
		if (!candidate_is_possible(s, c, &verdicts[c->which])) continue;
		bool fits = false;
		enum err e = c->kind == CANDIDATE_REPAIRED ? recover_scan(s) : OK;
		if (e == OK) e = candidate_try(s, c, &verdicts[c->which], &fits);
		if (e != OK) return e;
		if (!fits) continue;
		s->log->state_copy.used = c->which;
		if (c->which == 0) return OK;
		diag_line(s->log->diag, DIAG_WARN, "log %s: %s is used in its place%s",
			verdict_text(s, 0, &verdicts[0]), state_file_names[1],
			c->kind == CANDIDATE_REPAIRED ? "" : ", nothing is lost");
		return state_set_aside(s, 0, &verdicts[0]);
	}
	enum err e = state_refuse_other_time(s, verdicts);
	if (e == OK) e = recover_place_forget(s);
	for (unsigned i = 0; e == OK && i < STATE_FILES; i++) e = state_set_aside(s, i, &verdicts[i]);
	if (e == OK) e = state_begin_empty(s);
	if (e != OK || !s->state_is_lost) return e;
	for (unsigned i = 0; i < STATE_FILES; i++)
		diag_line(s->log->diag, DIAG_ERROR, "log %s", verdict_text(s, i, &verdicts[i]));
	doubt_everything(s->log);
	return OK;
}
