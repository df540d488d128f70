/* SPDX-License-Identifier: Apache-2.0 */
/* compact — finds segments in which little or nothing is alive, so that a group uses no more space than its live
 * messages and about one segment.
 *
 *   an entry is appended or applied ──(a pause)──> a pass over all segments, in slices over several turns
 *        nothing is alive in a segment ──> the next checkpoint drops the whole segment without reading it
 *        little is alive               ──> it is rewritten, together with neighbours in the same condition (rewrite.c)
 *        many small neighbours         ──> they are rewritten as one segment
 *
 * Only the owner's exact answer drops a segment. Its estimate of the live bytes schedules a rewrite, which asks about
 * each entry again. The estimate may depend on where the sequences of a segment begin, which is not stored. So if that is
 * not known, the first entries are read before all of them are.
 *
 * If less than half is alive in a segment that still grows, the next checkpoint of its group seals it. Later
 * messages live longer, so nothing will soon be alive in the sealed segment. While space is low, a checkpoint begins a
 * new segment in any case: it copies fired jobs, whose space has to return with their acks, whatever older messages
 * still wait.
 *
 * A small segment that still grows, a small tail, is left alone: a busy queue would get a new file with each
 * checkpoint, and its followers an install after each pause. But hundreds of queues have as many tails. So dead ones
 * are dropped when they add up, and sparse ones are compacted too when space is scarce.
 *
 * A pass takes time on the loop, so the next one waits a multiple of that time. Compaction starts the
 * checkpoints that it needs, so an idle server frees its disk space too. Segments also die without an entry, as when a
 * backup or a snapshot stops pinning them. A full disk may get no further entry, so it gets passes regularly. */
#include "checkpoint/checkpoint.h"
#include "checkpoint/relocation.h"

enum {
	SEGMENTS_A_TURN = 100, /* segments */
	REST_A_SEGMENT_MS = 1, /* examining a segment takes about ten microseconds */
	SCARCE_PASS_INTERVAL_S = 3,
	/* A segment is rewritten if less than this part is alive. */
	LIVE_PERMILLE_MIN = 350,
	/* A segment that still grows is sealed if less than this part is alive. */
	SEAL_PERMILLE_MAX = 500,
	/* At least MERGE_MIN small neighbours are rewritten as one segment. A rewrite combines at most MERGE_MAX
	 * segments. */
	MERGE_MIN = 8,
	MERGE_MAX = 64,
	MERGE_ENTRIES_MAX = 256 * 1024, /* a plan has a row for each entry */
	/* Checkpoints that free no slot leave space for this many blocks. */
	SPARE_BLOCKS = 8,
};
/* Fractions of the size of a full segment: 32 is 1/32. */
enum {
	PART_SMALL = 32,          /* a segment below this size is small … */
	PART_SMALL_REWRITTEN = 8, /* … or below this size, if a rewrite has written it */
	PART_GAIN = 64,           /* a smaller gain is not worth a rewrite … */
	PART_CHECKPOINT = 16,     /* … nor a checkpoint of its own */
	PART_GAIN_SCARCE = 1024,  /* replaces both while space is scarce */
	PART_DEAD_TAILS = 4,      /* the sum of dead small tails from which on they are dropped */
};

static struct compact *compact_of(struct log *l) { return &l->checkpoints.compact; }

/* ---- one segment ---- */

static uint64_t segment_part(const struct log *l, unsigned part) { return l->options.segment_bytes_max / part; }
static bool is_sealed(const struct segment_info *s) { return (s->flags & SEGMENT_SEALED) != 0; }

/* Returns true from one segment above the first mark (S16) on, so that space is freed before clients are refused. */
static bool space_is_scarce(const struct log *l)
{
	return l->space.is_known && space_left(l) < space_low_mark(l) + l->options.segment_bytes_max;
}

static uint64_t gain_bytes_min(const struct log *l, unsigned part)
{
	return segment_part(l, l->checkpoints.compact.is_space_scarce ? PART_GAIN_SCARCE : part);
}

static bool is_small_tail(const struct log *l, const struct segment_info *s)
{
	return !is_sealed(s) && s->bytes < segment_part(l, PART_SMALL);
}

static bool is_small(const struct log *l, const struct segment_info *s)
{
	return is_sealed(s) && s->bytes < segment_part(l, s->rewrite ? PART_SMALL_REWRITTEN : PART_SMALL);
}

static bool is_sparse(const struct log *l, const struct segment_info *s, const struct log_live *live)
{
	if (s->sparse_below_bytes && live->bytes >= s->sparse_below_bytes) return false;
	return live->bytes * 1000 < s->bytes * LIVE_PERMILLE_MIN &&
	       s->bytes - live->bytes >= gain_bytes_min(l, PART_GAIN);
}

/* Returns the group's row for a plan's copy of it; NULL: the segment is gone. */
static struct segment_info *segment_of_plan(struct log_group *g, const struct segment_info *planned)
{
	const uint32_t at = segment_list_find(&g->segments, planned->first_index);
	if (at == g->segments.count || g->segments.rows[at].first_index != planned->first_index) return NULL;
	return &g->segments.rows[at];
}

void compact_correct_estimate(struct log_group *g, const struct segment_info *planned, uint64_t live_bytes)
{
	struct segment_info *s = segment_of_plan(g, planned);
	const uint64_t permille = u64_max(live_bytes * 1000 / planned->bytes, LIVE_PERMILLE_MIN);
	if (s) s->sparse_below_bytes = u64_max(planned->live_bytes * LIVE_PERMILLE_MIN / permille, 1);
}

/* The sequences of a segment begin behind those of the one before it, unless it is the first, or follows a hole. */
static bool needs_sample(const struct log_group *g, uint32_t at)
{
	const struct segment_info *s = &g->segments.rows[at];
	return !s->is_sampled && (at == 0 || s[-1].last_index + 1 < s->first_index);
}

/* The first entry is not enough: a stream may jump to its first sequence in a later one. */
void compact_take_sample(const struct rewrite_plan *p)
{
	struct segment_info *s = segment_of_plan(p->g, &p->from.rows[0]);
	uint64_t seq = p->seq_before, messages = 0;
	for (const struct rewrite_row *row = p->rows; row < p->rows + p->count; row++) {
		messages += u64_min(row->records, saturating_sub(row->seq_last, seq));
		seq = u64_max(seq, row->seq_last);
	}
	if (s) s->seq_before = seq - messages;
}

/* Gets from the owner how much of the segment is alive. Returns false if the owner cannot answer now, or if the
 * segment must not be changed. */
static bool compact_ask_owner(const struct log_group *g, uint32_t at, struct log_live *out)
{
	const struct segment_info *s = &g->segments.rows[at];
	if (!g->ops || !g->ops->live || g->doubt || g->is_installed || s->last_index > g->applied_index) return false;
	if (log_has_bug(g->log, FAULT_bug_s25_dead_stay)) return false;
	struct log_span span = {
		.first = s->first_index,
		.last = s->last_index,
		.seq_before = at ? g->segments.rows[at - 1].seq_last : 0,
		.seq_last = s->seq_last,
		.entries = s->entry_count,
		.bytes = s->bytes,
		.has_packed = s->flags & SEGMENT_PACKED,
	};
	span.seqs_skipped = saturating_sub(s->seq_before, span.seq_before);
	g->ops->live(g->owner, &span, out);
	out->bytes = out->is_dead ? 0 : u64_max(u64_min(out->bytes, s->bytes), 1);
	return true;
}

bool compact_is_dead(const struct log_group *g, uint32_t at)
{
	struct log_live live;
	if (is_small_tail(g->log, &g->segments.rows[at]) && !compact_of(g->log)->takes_small_tails) return false;
	return compact_ask_owner(g, at, &live) && live.is_dead;
}

bool compact_seals_tail(const struct log_group *g, uint32_t at, bool appends)
{
	const struct segment_info *s = &g->segments.rows[at];
	struct log_live live;
	if (is_sealed(s) || s->bytes < gain_bytes_min(g->log, PART_SMALL) || !compact_ask_owner(g, at, &live))
		return false;
	return (appends && space_is_low(g->log)) || live.bytes * 1000 < s->bytes * SEAL_PERMILLE_MAX;
}

/* Returns true if the segment is sparse enough for a rewrite. If its messages are removed in order, it will soon be
 * empty without one, so it is rewritten only if nothing has changed since the last pass. */
static bool is_worth_rewriting(struct log *l, struct segment_info *s, const struct log_live *live)
{
	bool is_waiting = live->is_draining && live->bytes != s->live_bytes;
	s->live_bytes = live->bytes;
	if (!is_sparse(l, s, live)) return false;
	compact_of(l)->repeats_pass |= is_waiting;
	return !is_waiting;
}

/* ---- neighbours ---- */

struct segment_run { /* adjacent segments that a rewrite combines into one */
	uint32_t count, small;
	uint64_t bytes, live, entries;
};

/* Adds the segment to the run. Returns false if it is not suitable or does not fit. */
static bool segment_run_take(struct segment_run *r, const struct log_group *g, uint32_t at, bool is_first)
{
	const struct segment_info *s = &g->segments.rows[at];
	const struct log *l = g->log;
	struct log_live live = { .bytes = s->bytes };
	uint64_t most = l->options.segment_bytes_max;
	bool small = is_small(l, s);
	if (!is_sealed(s) || (!small && !compact_ask_owner(g, at, &live))) return false;
	if (!small && !is_first && (live.is_dead || !is_sparse(l, s, &live))) return false;
	bool fits = r->live + live.bytes <= most && r->bytes + s->bytes <= 2 * most &&
		    r->entries + s->entry_count <= MERGE_ENTRIES_MAX;
	if (!is_first && !fits) return false;
	r->count++;
	r->small += small;
	r->bytes += s->bytes;
	r->live += live.bytes;
	r->entries += s->entry_count;
	return true;
}

static struct segment_run segment_run_from(const struct log_group *g, uint32_t at)
{
	struct segment_run r = { 0 };
	while (at + r.count < g->segments.count && r.count < MERGE_MAX &&
		segment_run_take(&r, g, at + r.count, r.count == 0))
		continue;
	return r;
}

/* ---- a pass ---- */

/* Returns the position of the group's next segment to examine. */
static uint32_t compact_at(const struct compact *c, const struct log_group *g)
{
	return segment_list_find(&g->segments, c->index + 1);
}

static void compact_examine_segment(struct log *l, struct log_group *g, uint32_t at)
{
	struct compact *c = compact_of(l);
	struct segment_info *s = &g->segments.rows[at];
	struct log_live live;
	c->examined_count++;
	c->index = s->last_index;
	if (!compact_ask_owner(g, at, &live)) return;
	if (is_small_tail(l, s)) {
		c->dead_tail_bytes += live.is_dead ? s->bytes : 0;
		if (!(live.is_dead ? c->takes_small_tails : c->is_space_scarce)) return;
	}
	if (live.is_dead) {
		g->has_marks = true;
		s->live_bytes = 0;
		c->gain += s->bytes;
		return;
	}
	bool is_worth_it = is_worth_rewriting(l, s, &live);
	if (!is_sealed(s)) {
		g->has_marks |= is_worth_it;
		c->gain += is_worth_it ? s->bytes - live.bytes : 0;
		return;
	}
	if (is_worth_it && needs_sample(g, at)) {
		s->is_sampled = true;
		c->index = s->first_index - 1; /* the pass examines it again */
		rewrite_sample(l, g, at);
		return;
	}
	if (!is_worth_it && !is_small(l, s)) return;
	struct segment_run r = segment_run_from(g, at);
	if (!is_worth_it && r.small < MERGE_MIN) return;
	c->index = g->segments.rows[at + r.count - 1].last_index;
	rewrite_begin(l, g, at, r.count);
}

static bool has_many_dead_tails(struct log *l)
{
	return compact_of(l)->dead_tail_bytes >= segment_part(l, PART_DEAD_TAILS);
}

/* Entries in the journal count as stored, also dead ones. While growth is refused, no slot may fill to start the
 * checkpoint that leaves them out (S16). */
static void compact_flush_journal(struct log *l)
{
	struct compact *c = compact_of(l);
	const uint64_t applied = saturating_sub(l->uncheckpointed_bytes, l->unapplied_bytes);
	if (applied < segment_part(l, PART_CHECKPOINT)) c->flushed_bytes = 0;
	if (applied < segment_part(l, PART_CHECKPOINT) || applied == c->flushed_bytes) return;
	if (!space_is_low(l) || space_left(l) < l->options.space_none_bytes / 2 || l->checkpoints.is_stopped) return;

	c->flushed_bytes = applied;
	log_checkpoint_now(l, NULL);
}

static void compact_end(struct log *l)
{
	struct compact *c = compact_of(l);
	c->is_passing = false;
	LIST_EACH (node, &l->checkpoints.pending_unlinks) {
		const struct pending_unlink *v = CONTAINER_OF(node, struct pending_unlink, link);
		if (v->kind == UNLINK_SEGMENT) c->gain += v->segment.bytes;
	}
	c->needs_checkpoint = c->gain && c->gain >= gain_bytes_min(l, PART_CHECKPOINT);
	c->repeats_pass |= !c->takes_small_tails && has_many_dead_tails(l);
	compact_flush_journal(l);
	if ((c->needs_checkpoint || l->checkpoints.is_requested) && !io_timer_is_armed(&l->checkpoints.step))
		io_timer_start(l->io, &l->checkpoints.step, 0);
}

static void compact_pass(struct log *l)
{
	struct compact *c = compact_of(l);
	for (unsigned budget = SEGMENTS_A_TURN; budget; budget--) {
		struct log_group *g = c->group ? log_group_find(l, c->group) : NULL;
		if (!g || compact_at(c, g) == g->segments.count) {
			g = log_group_after(l, c->group);
			if (!g) {
				compact_end(l);
				return;
			}
			c->group = g->id;
			c->index = 0;
			continue;
		}
		compact_examine_segment(l, g, compact_at(c, g));
		if (l->checkpoints.rewrite) return;
	}
	if (!io_timer_is_armed(&l->checkpoints.step)) io_timer_start(l->io, &l->checkpoints.step, 0);
}

static void compact_begin(struct io_timer *timer)
{
	struct compact *c = CONTAINER_OF(timer, struct compact, rest);
	struct checkpoints *t = CONTAINER_OF(c, struct checkpoints, compact);
	struct log *l = CONTAINER_OF(t, struct log, checkpoints);
	c->is_passing = true;
	c->repeats_pass = false;
	c->number = journal_last_number(l);
	c->begun_ns = io_now_ns(l->io);
	c->is_space_scarce = space_is_scarce(l);
	c->takes_small_tails = c->is_space_scarce || has_many_dead_tails(l);
	c->group = c->index = c->gain = c->dead_tail_bytes = 0;
	c->examined_count = 0;
	checkpoints_step(l);
}

static bool compact_needs_pass(const struct log *l)
{
	const struct compact *c = &l->checkpoints.compact;
	if (c->repeats_pass || c->number != journal_last_number(l)) return true;
	if (!space_is_scarce(l)) return false;
	return !c->is_space_scarce || io_now_ns(l->io) - c->begun_ns >= SECONDS(SCARCE_PASS_INTERVAL_S);
}

void compact_step(struct log *l)
{
	struct compact *c = compact_of(l);
	const struct checkpoints *t = &l->checkpoints;
	if (l->is_closing || l->is_dead) {
		io_timer_stop(l->io, &c->rest);
		return;
	}
	if (!c->is_passing) {
		if (io_timer_is_armed(&c->rest) || !compact_needs_pass(l)) return;
		io_timer_start(l->io, &c->rest,
			MILLIS(l->options.compact_ms + (uint64_t)c->examined_count * REST_A_SEGMENT_MS));
		return;
	}
	/* The pass continues after the checkpoint that writes the planned segment. */
	if (t->phase != CHECKPOINT_IDLE || t->rewrite || l->erase.phase != ERASE_IDLE || unlink_has_orphans(l)) return;
	compact_pass(l);
}

/* Returns true if compaction or the state store needs a checkpoint, and the journal has space for the records of checkpoints that free
 * no slot. If only the current slot and the one before it are in use, no spare blocks are required: the one before
 * is always kept (S4), so there will never be more space than now, and an idle server with small slots would wait
 * forever. */
bool compact_needs_checkpoint(const struct log *l)
{
	const struct compact *c = &l->checkpoints.compact;
	const bool is_turned = l->journal.oldest_use + 1 >= l->journal.use;
	const uint64_t spare = is_turned ? 0 : SPARE_BLOCKS * (uint64_t)BLOCK_ALIGN;
	const bool is_needed = c->needs_checkpoint || state_space_awaits_commit(l);
	return is_needed && !l->is_closing && relocation_fits(l, l->checkpoints.checkpointed_use, 0, 0) &&
	       journal_has_space(l, l->unapplied_bytes + spare, 1);
}

void compact_init(struct log *l) { compact_of(l)->rest.fire = compact_begin; }
void compact_deinit(struct log *l) { io_timer_stop(l->io, &compact_of(l)->rest); }
