/* SPDX-License-Identifier: Apache-2.0 */
/* rewrite — replaces adjacent segments in which little is alive (compact.c) with one new segment. It leaves out dead
 * entries, and the dead records of batches in which something is alive.
 *
 *   read the heads of the entries (disk pool) ──> owner.entry_is_dead and live_next, in slices of a turn
 *        ──> the next checkpoint writes the new segment and refers to it
 *        ──> the old ones are unlinked one checkpoint later
 *
 * A segment with records to erase is rewritten too, however much of it is alive, and even if it still grows
 * (secure_erase.c).
 *
 * Only one plan exists at a time. Dead entries stay dead, so the owner's answers between two checkpoints are still
 * valid in the state of the next one. */
#include "checkpoint/checkpoint.h"

enum { ASK_BUDGET = 4000, SAMPLE_BYTES = 64 * 1024 };

void rewrite_plan_free(struct rewrite_plan *p)
{
	if (!p) return;
	mem_free(p->rows);
	mem_free(p->dir);
	array_deinit(&p->erase);
	array_deinit(&p->live);
	segment_list_deinit(&p->from);
	buf_deinit(&p->entry);
	buf_deinit(&p->repaired);
	segment_survey_deinit(&p->left_out);
	segment_survey_deinit(&p->found);
	mem_free(p);
}

static bool plan_row(void *arg, const struct entry_head *h, struct slice entry)
{
	struct rewrite_plan *p = arg;
	if (p->count == p->cap) {
		p->cap = p->cap ? p->cap + p->cap / 2 : 256;
		p->rows = mem_realloc(p->rows, p->cap * sizeof *p->rows);
	}
	struct slice body = slice_of(entry.p + ENTRY_HEAD_BYTES, h->body_bytes);
	bool is_erased = p->erases && h->kind == ENTRY_COMMAND && entry_erasable(body, p->erase.items, p->erase.count);
	p->erase_count += is_erased;
	p->rows[p->count++] = (struct rewrite_row) {
		.index = h->index,
		.seq_last = h->seq_last,
		.term = h->term,
		.body_bytes = h->body_bytes,
		.records = (uint16_t)u64_min(h->record_count, UINT16_MAX),
		.kind = h->kind,
		.is_erased = is_erased,
	};
	p->bytes += entry.n;
	pace_spend_reading(&p->pace, entry.n);
	return !p->is_sample || p->bytes < SAMPLE_BYTES;
}

/* Surveys the segment in which the worker has stopped. A plan that reads around damage counts only additional damage, or it
 * would be repeated forever. */
static enum err plan_survey(struct io *io, struct rewrite_plan *p)
{
	const uint32_t at = segment_list_find(&p->from, p->bad.to);
	if (!p->bad.from || at == p->from.count) return OK;
	const enum err e = segment_survey(io, &p->place, &p->from.rows[at], &p->found);
	if (p->found.count <= p->left_out.count) segment_survey_deinit(&p->found);
	return e;
}

/* Reports the damage that the worker has found, unless it is dead. An erasure tries again after the rewrite that removes it. */
static void plan_judge_damage(struct log *l, const struct rewrite_plan *p)
{
	if (damage_excuse_rewrite(p->g, &p->found)) return;
	if (p->erases) l->erase.is_failed = true;
	if (p->bad.from) log_group_damaged(p->g, p->bad, "damaged in a segment");
}

static void plan_run(struct io_job *job)
{
	struct rewrite_plan *p = CONTAINER_OF(job, struct rewrite_plan, job);
	pace_work(&p->pace, LOG_WORK_COMPACTION);
	for (uint32_t i = 0; p->result == OK && i < p->from.count; i++) {
		struct segment_reader reader;
		p->result = segment_open(&reader, job->io, &p->place, &p->from.rows[i]);
		if (p->result == OK) p->result = segment_each_around(&reader, &p->left_out, plan_row, p);
		p->bad = reader.bad;
		segment_close(&reader);
	}
	const enum err e = p->result == ERR_CORRUPT ? plan_survey(job->io, p) : OK;
	if (e != OK) p->result = e;
}

static void plan_drop(struct log *l)
{
	rewrite_plan_free(l->checkpoints.rewrite);
	l->checkpoints.rewrite = NULL;
}

static void plan_done(struct io_job *job)
{
	struct rewrite_plan *p = CONTAINER_OF(job, struct rewrite_plan, job);
	struct log *l = p->log;
	pace_end(&p->pace);
	p->is_reading = false;
	if (!l->is_dead) {
		bool has_nothing = p->erases && p->result == OK && p->erase_count == 0;
		if (p->erases && p->g && has_nothing) l->erase.is_passed = true;
		obstacle_note(l, p->result);
		if (p->is_sample && p->g) compact_take_sample(p);
		if (p->result != OK || !p->g || has_nothing || p->is_sample) {
			l->checkpoints.rewrite = NULL; /* another plan may take its place */
			if (p->result == ERR_CORRUPT && p->g) plan_judge_damage(l, p);
			rewrite_plan_free(p);
		}
	}
	log_job_done(l);
}

struct rewrite_plan *rewrite_plan_new(struct log *l, struct log_group *g, uint32_t at, uint32_t count)
{
	struct rewrite_plan *p = NEW(struct rewrite_plan);
	p->job = (struct io_job) { .run = plan_run, .done = plan_done };
	p->log = l;
	p->g = g;
	p->dir = mem_strdup(l->options.dir);
	log_group_place(g, &p->place);
	p->place.dir = p->dir;
	for (uint32_t i = 0; i < count; i++) segment_list_push(&p->from, &g->segments.rows[at + i]);
	p->seq_before = at ? g->segments.rows[at - 1].seq_last : 0;
	return p;
}

static void plan_begin(struct log *l, struct rewrite_plan *p)
{
	p->is_reading = true;
	l->checkpoints.rewrite = p;
	pace_init(&p->pace, l);
	log_job(l, IO_POOL_DISK, &p->job);
}

bool rewrite_erase(struct log *l, struct log_group *g, uint32_t at)
{
	if (l->checkpoints.rewrite || l->is_closing || l->is_dead || unlink_has_orphans(l)) return false;
	struct rewrite_plan *p = rewrite_plan_new(l, g, at, 1);
	p->erases = true;
	seq_set_add_erasable(&p->erase, g, p->seq_before, g->segments.rows[at].seq_last);
	plan_begin(l, p);
	return true;
}

void rewrite_begin(struct log *l, struct log_group *g, uint32_t at, uint32_t count)
{
	plan_begin(l, rewrite_plan_new(l, g, at, count));
}

void rewrite_sample(struct log *l, struct log_group *g, uint32_t at)
{
	struct rewrite_plan *p = rewrite_plan_new(l, g, at, 1);
	p->is_sample = true;
	plan_begin(l, p);
}

void rewrite_without_damage(struct log_group *g, uint32_t at, const struct segment_survey *s)
{
	const struct segment_info *info = &g->segments.rows[at];
	const struct segment_range last = s->items[s->count - 1].range;
	const bool is_all = last.from && last.from <= info->first_index && last.to == info->last_index;
	if (is_all && s->intact.n == 0) { /* its file may be missing */
		const struct log_span span = { .first = info->first_index, .last = info->last_index };
		log_repair_begin(g, &span, &(struct buf) { 0 });
		return;
	}

	struct rewrite_plan *p = rewrite_plan_new(g->log, g, at, 1);
	p->drops_damage = true;
	p->left_out = (struct segment_survey) { .info = s->info };
	ARRAY_EACH (damage, s) array_push(&p->left_out, *damage);
	buf_append_slice(&p->left_out.intact, buf_slice(&s->intact));
	plan_begin(g->log, p);
}

/* Records which messages of a batch are alive, unless all are. Returns the cost for the budget of the slice. */
static unsigned row_thin(struct rewrite_plan *p, struct rewrite_row *row, uint64_t before)
{
	uint64_t all = u64_min(row->records, row->seq_last - before), n = 0, seq = before;
	size_t count = p->live.count;
	if (all <= 1 || !p->g->ops->live_next) return 0;
	while (n < all && (seq = p->g->ops->live_next(p->g->owner, seq + 1, row->seq_last)) != 0) {
		array_push(&p->live, seq);
		n++;
	}
	row->is_thinned = n > 0 && n < all;
	if (!row->is_thinned)
		p->live.count = count;
	else
		p->dead_bytes += entry_bytes(row->body_bytes) * (all - n) / all;
	return (unsigned)n;
}

static void plan_ask(struct rewrite_plan *p)
{
	unsigned cost = 0;
	for (; p->asked < p->count && cost < ASK_BUDGET; p->asked++) {
		struct rewrite_row *row = &p->rows[p->asked];
		cost++;
		if (row->kind != ENTRY_COMMAND) continue;
		struct entry_head h = {
			.kind = row->kind,
			.group = p->g->id,
			.index = row->index,
			.term = row->term,
			.seq_last = row->seq_last,
			.record_count = row->records,
			.body_bytes = row->body_bytes,
		};
		uint64_t before = p->asked ? row[-1].seq_last : p->seq_before;
		row->is_dead = p->g->ops->entry_is_dead(p->g->owner, &h, before);
		if (!row->is_dead) {
			cost += row_thin(p, row, before);
			continue;
		}
		p->dead_count++;
		p->dead_bytes += entry_bytes(row->body_bytes);
	}
}

/* The padding between checkpoints counts as a gain. A rewritten segment has none, so it is not rewritten for that again. */
static bool plan_frees_half(const struct rewrite_plan *p)
{
	return SEGMENT_HEAD_BYTES + (p->bytes - p->dead_bytes) * 2 <= p->from.rows[0].bytes;
}

void rewrite_step(struct log *l)
{
	struct rewrite_plan *p = l->checkpoints.rewrite;
	if (!p || p->is_reading || p->is_ready) return;
	if (!p->g || !p->g->ops || !p->g->ops->entry_is_dead) {
		plan_drop(l);
		return;
	}
	if (p->asked < p->count) plan_ask(p);
	/* The owner's estimate may have been wrong. A plan that erases records does not depend on how much is alive. */
	bool is_worth_it = p->erase_count || p->drops_damage || p->from.count > 1 || plan_frees_half(p);
	if (p->asked == p->count && !is_worth_it) {
		compact_correct_estimate(p->g, &p->from.rows[0], p->bytes - p->dead_bytes);
		plan_drop(l);
		return;
	}
	/* The timer starts the next slice, or the checkpoint, which no other event may start. */
	p->is_ready = p->asked == p->count;
	if (!io_timer_is_armed(&l->checkpoints.step)) io_timer_start(l->io, &l->checkpoints.step, 0);
}

bool rewrite_is_ready(const struct log *l, const struct log_group *g)
{
	const struct rewrite_plan *p = l->checkpoints.rewrite;
	return p && p->is_ready && p->g && (!g || p->g == g);
}

/* Returns the position of the plan's segments in the list. */
static uint32_t plan_position(const struct rewrite_plan *p, const struct segment_list *list)
{
	return segment_list_find(list, p->repairs ? p->span.first : p->from.rows[0].first_index);
}

struct rewrite_plan *rewrite_take(struct log *l, const struct log_group *g, const struct segment_list *list)
{
	struct rewrite_plan *p = l->checkpoints.rewrite;
	if (!rewrite_is_ready(l, g)) return NULL;
	l->checkpoints.rewrite = NULL;
	/* A segment may have been dropped since, or replaced with its generation. The last one may have grown. */
	bool is_there = p->place.generation == g->generation && (!p->repairs || repair_find_segments(p, list));
	uint32_t at = plan_position(p, list);
	for (uint32_t i = 0; is_there && i < p->from.count; i++) {
		const struct segment_info *was = &p->from.rows[i],
					  *now = at + i < list->count ? &list->rows[at + i] : NULL;
		is_there = now && now->first_index == was->first_index && now->rewrite == was->rewrite &&
			   now->bytes == was->bytes;
	}
	if (is_there) return p;
	rewrite_plan_free(p);
	return NULL;
}

uint64_t rewrite_hole_to(const struct rewrite_plan *p)
{
	if (p->repairs) return p->span.last + 1;
	uint64_t to = segment_survey_hole_to(&p->left_out);
	for (uint32_t i = p->count; i-- > 0;)
		if (p->rows[i].is_dead || p->rows[i].is_thinned || p->rows[i].is_erased)
			return u64_max(to, p->rows[i].index + 1);
	return to;
}

void rewrite_forget_group(struct log *l, const struct log_group *g)
{
	struct rewrite_plan *p = l->checkpoints.rewrite;
	if (!p || p->g != g) return;
	p->g = NULL;
	if (!p->is_reading) plan_drop(l);
}

void rewrite_deinit(struct log *l) { plan_drop(l); }

void rewrite_outcome(struct log *l, const struct rewrite_plan *p)
{
	if (p->repairs) p->g->is_repair_stored = p->result == OK;
	p->g->missing.repairs += p->repairs;
	if (p->result == ERR_CORRUPT) plan_judge_damage(l, p);
	if (!p->erases) return;
	l->erase.is_passed = p->result == OK;
	l->erase.segments_written += p->result == OK;
}

/* ---- on the checkpoint worker ---- */

static bool plan_keep(void *arg, struct entry_head *h, struct slice *entry)
{
	struct rewrite_plan *p = arg;
	while (p->at < p->count && p->rows[p->at].index < h->index) p->at++;
	const struct rewrite_row *row = p->at < p->count ? &p->rows[p->at] : NULL;
	if (!row || row->index != h->index) return true;
	if (row->is_dead) return false;
	if (row->is_thinned)
		*entry = entry_thin(h, *entry, p->live.items, p->live.count, &p->entry);
	else if (row->is_erased)
		*entry = entry_without(&p->erase, h, *entry, &p->entry);
	return true;
}

/* Replaces the plan's segments in the list by the one that was written, if there is one. */
static void plan_replace(const struct rewrite_plan *p, struct segment_list *list)
{
	struct segment_list next = { 0 };
	uint32_t at = plan_position(p, list), end = at + p->from.count;
	ASSERT(end <= list->count && (at == end || list->rows[at].rewrite == p->from.rows[0].rewrite));
	for (uint32_t i = 0; i < at; i++) segment_list_push(&next, &list->rows[i]);
	if (p->written.entry_count) segment_list_push(&next, &p->written);
	for (uint32_t i = end; i < list->count; i++) segment_list_push(&next, &list->rows[i]);
	segment_list_deinit(list);
	*list = next;
}

enum err rewrite_apply(struct io *io, struct rewrite_plan *p, struct segment_list *list)
{
	const struct segment_list *old = &p->from;
	p->at = 0;
	if (p->repairs)
		p->result = segment_replace(io, &p->place, old->rows, old->count, buf_slice(&p->repaired), &p->written);
	else if (p->drops_damage)
		p->result = segment_rewrite_around(
			io, &p->place, old->rows, &p->left_out, plan_keep, p, &p->written, &p->bad);
	else
		p->result = segment_rewrite(io, &p->place, old->rows, old->count, plan_keep, p, &p->written, &p->bad);
	if (p->result == ERR_CORRUPT) /* the old segments stay, and rewrite_outcome judges the damage */
		return p->repairs ? OK : plan_survey(io, p);
	if (p->result == OK) plan_replace(p, list);
	return p->result;
}
