/* SPDX-License-Identifier: Apache-2.0 */
/* A view has the sequences of its messages, and reads their bytes from the log. It shares the dead letters with the
 * stream, and copies one only before the stream changes or removes it. */
#include "thebes/stream/view.h"

#include "stream_internal.h"

enum { SMALL_VIEW_BYTES = 256 * 1024 }; /* such a view opens also while publishers use the whole memory budget */

struct view_block {
	uint64_t first; /* sequence; a multiple of SEQ_BLOCK_SEQS */
	uint64_t bytes; /* of its live messages */
	uint64_t *live; /* owned: a bit for each sequence; NULL: all are live */
};

struct view_held { /* a message that is not live */
	uint64_t seq;
	bool is_delayed, is_finished;
};

struct saved_letter {
	struct saved_letter *next; /* owned: of the same message */
	struct dead_letter letter; /* its group and reason are in `text` */
	uint64_t order;
	uint8_t text[];
};

struct stream_view {
	struct list link;
	struct stream *stream;     /* borrowed; NULL: the view is lost */
	uint64_t index;            /* of the last entry that it includes */
	uint64_t pinned_from;      /* sequence */
	struct view_block *blocks; /* owned, in rising order */
	struct view_held *held;    /* owned, in rising order */
	size_t block_count, held_count;
	struct erasures erased;
	uint64_t last_letter_id, last_local_letter_id;
	struct sorted_map letters; /* by sequence: of struct saved_letter (owned) */
	struct mem_quota memory;
};

/* ---- sequences ---- */

/* Returns the position of the first block that ends at `seq` or later. */
static size_t view_find_block(const struct stream_view *v, uint64_t seq)
{
	size_t low = 0, high = v->block_count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (v->blocks[middle].first + (SEQ_BLOCK_SEQS - 1) < seq)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* Returns the first held message from `seq` on; NULL: none. */
static const struct view_held *view_find_held(const struct stream_view *v, uint64_t seq)
{
	size_t low = 0, high = v->held_count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (v->held[middle].seq < seq)
			low = middle + 1;
		else
			high = middle;
	}
	return low < v->held_count ? &v->held[low] : NULL;
}

static uint64_t view_next_live(const struct stream_view *v, uint64_t from)
{
	for (size_t at = view_find_block(v, from); at < v->block_count; at++) {
		const struct view_block *b = &v->blocks[at];
		uint64_t slot = from > b->first ? from - b->first : 0;
		if (!b->live) return b->first + slot;
		for (; slot < SEQ_BLOCK_SEQS; slot = (slot / 64 + 1) * 64) {
			uint64_t rest = b->live[slot / 64] >> (slot % 64);
			if (rest) return b->first + slot + (uint64_t)__builtin_ctzll(rest);
		}
	}
	return 0;
}

/* Returns the lower of two sequences, of which 0 stands for none. */
static uint64_t seq_earlier(uint64_t a, uint64_t b) { return a && b ? u64_min(a, b) : u64_max(a, b); }

uint64_t stream_view_next(const struct stream_view *v, uint64_t from)
{
	const struct view_held *held = view_find_held(v, from);
	return seq_earlier(view_next_live(v, from), held ? held->seq : 0);
}

bool stream_view_is_live(const struct stream_view *v, uint64_t seq) { return view_next_live(v, seq) == seq; }

bool stream_view_is_delayed(const struct stream_view *v, uint64_t seq)
{
	const struct view_held *held = view_find_held(v, seq);
	return held && held->seq == seq && held->is_delayed;
}

bool stream_view_is_finished(const struct stream_view *v, uint64_t seq)
{
	const struct view_held *held = view_find_held(v, seq);
	return held && held->seq == seq && held->is_finished;
}

bool stream_view_is_erased(const struct stream_view *v, uint64_t seq) { return erasures_next(&v->erased, seq) == seq; }

static bool view_covers(const struct stream_view *v, uint64_t seq)
{
	return seq >= v->pinned_from && stream_view_next(v, seq) == seq;
}

/* ---- pins ---- */

uint64_t views_next_pinned(const struct stream *s, uint64_t from)
{
	uint64_t lowest = 0;
	LIST_EACH (node, &s->views) {
		const struct stream_view *v = CONTAINER_OF(node, struct stream_view, link);
		uint64_t seq = stream_view_next(v, u64_max(from, v->pinned_from));
		while (seq && stream_view_is_erased(v, seq)) seq = stream_view_next(v, seq + 1);
		lowest = seq_earlier(lowest, seq);
	}
	return lowest;
}

bool views_pin_in(const struct stream *s, uint64_t first, uint64_t last)
{
	uint64_t seq = views_next_pinned(s, first);
	return seq && seq <= last;
}

uint64_t stream_next_retained(const struct stream *s, uint64_t from)
{
	return seq_earlier(stream_next_stored(s, from), views_next_pinned(s, from));
}

/* The block that the reader has reached counts whole. */
uint64_t stream_view_removed_bytes(const struct stream_view *v)
{
	const struct machine *m = v->stream ? &v->stream->machine : NULL;
	uint64_t bytes = 0;
	if (!m || m->index == v->index) return 0;
	for (size_t at = view_find_block(v, u64_max(v->pinned_from, m->manifest.released_to + 1)); at < v->block_count;
		at++) {
		const struct seq_block *now = seq_index_block(&m->seqs, v->blocks[at].first >> SEQ_BLOCK_SHIFT);
		bytes += v->blocks[at].bytes - u64_min(v->blocks[at].bytes, now ? now->bytes : 0);
	}
	return bytes;
}

static void view_note_erasure(struct stream_view *v, uint64_t seq)
{
	if (view_covers(v, seq)) erasures_add(&v->erased, seq, seq);
}

void views_note_erasures(struct stream *s, struct slice drop)
{
	struct dropped msg;
	LIST_EACH (node, &s->views) {
		struct stream_view *v = CONTAINER_OF(node, struct stream_view, link);
		for (struct slice in = slice_from(drop, DROP_HEAD_BYTES); drop_next(&in, &msg);) {
			const struct finished_entry *job = finished_table_find(&s->machine.finished, msg.seq);
			view_note_erasure(v, msg.seq);
			if (!job) continue;
			view_note_erasure(v, job->first_seq);
			view_note_erasure(v, job->last_seq);
			view_note_erasure(v, job->seq);
		}
	}
}

/* ---- dead letters ---- */

static size_t saved_letter_bytes(const struct dead_letter *l)
{
	return sizeof(struct saved_letter) + l->group.n + l->reason.n;
}

static bool saved_letters_have(const struct saved_letter *first, uint64_t id)
{
	for (; first; first = first->next)
		if (first->letter.id == id) return true;
	return false;
}

static bool view_includes_id(const struct stream_view *v, uint64_t id)
{
	return id <= (dead_id_is_local(id) ? v->last_local_letter_id : v->last_letter_id);
}

static void view_save_letter(struct stream_view *v, const struct dead_letter *l, uint64_t order)
{
	struct saved_letter *others = sorted_map_get(&v->letters, l->seq);
	if (!view_includes_id(v, l->id) || !view_covers(v, l->seq) || saved_letters_have(others, l->id)) return;
	struct saved_letter *saved = mem_alloc(saved_letter_bytes(l));
	*saved = (struct saved_letter) { .next = others, .letter = *l, .order = order };
	if (l->group.n) memcpy(saved->text, l->group.p, l->group.n);
	if (l->reason.n) memcpy(saved->text + l->group.n, l->reason.p, l->reason.n);
	saved->letter.group = slice_of(saved->text, l->group.n);
	saved->letter.reason = slice_of(saved->text + l->group.n, l->reason.n);
	saved->letter.subject = SLICE_NULL;
	sorted_map_put(&v->letters, l->seq, saved);
	mem_quota_charge_unchecked(&v->memory, saved_letter_bytes(l));
}

static void views_save_letter(void *stream, const struct dead_letter *l, uint64_t order)
{
	struct stream *s = stream;
	LIST_EACH (node, &s->views) view_save_letter(CONTAINER_OF(node, struct stream_view, link), l, order);
}

void stream_view_each_dead_letter(const struct stream_view *v, uint64_t seq, dead_backup_fn *each, void *arg)
{
	const struct saved_letter *saved = sorted_map_get(&v->letters, seq);
	const struct dead_entry *e = sorted_map_get(&v->stream->machine.dead_letters.by_seq, seq);
	for (; e; e = e->next_of_seq)
		if (view_includes_id(v, e->letter.id) && !saved_letters_have(saved, e->letter.id))
			each(arg, &e->letter, e->order);
	for (; saved; saved = saved->next) each(arg, &saved->letter, saved->order);
}

void stream_view_advance(struct stream_view *v, uint64_t seq)
{
	struct saved_letter *saved;
	v->pinned_from = u64_max(v->pinned_from, seq);
	while ((saved = sorted_map_next(&v->letters, 0)) != NULL && saved->letter.seq < seq) {
		sorted_map_del(&v->letters, saved->letter.seq);
		for (struct saved_letter *next; saved; saved = next) {
			next = saved->next;
			mem_quota_release(&v->memory, saved_letter_bytes(&saved->letter));
			mem_free(saved);
		}
	}
}

/* ---- life ---- */

static uint64_t machine_held_count(const struct machine *m)
{
	return m->dead_letters.by_seq.count + m->delayed.count + m->finished.by_seq.count;
}

/* Returns the most memory that the sequences of a view take. */
static uint64_t view_bytes_max(const struct machine *m)
{
	uint64_t unused = m->seqs.count * SEQ_BLOCK_SEQS - m->seqs.live;
	return m->seqs.count * sizeof(struct view_block) + u64_min(m->seqs.count, unused) * (SEQ_BLOCK_SEQS / 8) +
	       machine_held_count(m) * sizeof(struct view_held);
}

static void view_copy_live(struct stream_view *v, const struct seq_index *ix)
{
	v->blocks = mem_alloc((ix->count + 1) * sizeof *v->blocks);
	for (const struct seq_block *k = seq_index_block_from(ix, 0); k; k = seq_index_block_from(ix, k->number + 1)) {
		if (k->live == 0) continue;
		struct view_block *b = &v->blocks[v->block_count++];
		*b = (struct view_block) { .first = k->number << SEQ_BLOCK_SHIFT, .bytes = k->bytes };
		if (k->live == SEQ_BLOCK_SEQS) continue;
		b->live = mem_alloc(SEQ_BLOCK_WORDS * sizeof *b->live);
		for (size_t i = 0; i < SEQ_BLOCK_WORDS; i++) b->live[i] = seq_index_mask(ix, b->first + 64 * i);
	}
}

static void view_copy_held(struct stream_view *v, const struct machine *m)
{
	v->held = mem_alloc((machine_held_count(m) + 1) * sizeof *v->held);
	for (uint64_t seq = 0; (seq = machine_next_held(m, seq + 1)) != 0 && seq <= m->seqs.last_seq;)
		if (!seq_index_is_live(&m->seqs, seq))
			v->held[v->held_count++] = (struct view_held) { seq, expiries_find(&m->delayed, seq) != NULL,
				finished_table_get(&m->finished, seq) != NULL };
}

struct stream_view *stream_view_open(struct stream *s)
{
	struct machine *m = &s->machine;
	struct stream_view *v = NEW(struct stream_view);
	*v = (struct stream_view) { .stream = s,
		.index = m->index,
		.pinned_from = 1,
		.erased.max = UINT32_MAX, /* joined ranges would take further messages out of the view */
		.last_letter_id = m->dead_letters.state.last_id,
		.last_local_letter_id = DEAD_LOCAL_BASE + m->dead_letters.state.local.last };
	mem_quota_init(&v->memory, s->options.memory, 0);
	uint64_t bytes = view_bytes_max(m);
	if (bytes <= SMALL_VIEW_BYTES) {
		mem_quota_charge_unchecked(&v->memory, bytes);
	} else if (!mem_quota_charge(&v->memory, bytes)) {
		mem_free(v);
		return NULL;
	}
	view_copy_live(v, &m->seqs);
	view_copy_held(v, m);
	list_push_back(&s->views, &v->link);
	m->dead_letters.before_removal = views_save_letter;
	m->dead_letters.before_removal_arg = s;
	return v;
}

struct stream *stream_view_stream(const struct stream_view *v) { return v->stream; }

static void view_detach(struct stream_view *v)
{
	list_remove(&v->link);
	if (list_is_empty(&v->stream->views)) v->stream->machine.dead_letters.before_removal = NULL;
	stream_view_advance(v, UINT64_MAX);
	mem_quota_release(&v->memory, v->memory.used_bytes);
	v->stream = NULL;
}

void views_lose_all(struct stream *s)
{
	LIST_EACH_SAFE (node, &s->views) view_detach(CONTAINER_OF(node, struct stream_view, link));
}

/* The log looks for segments to free only after a write. */
static void stream_note_unpinned(struct stream *s)
{
	if (s->leading) (void)stream_propose_consumer(s, SLICE_NULL, NULL);
	if (s->applied) s->applied(s->applied_arg);
}

void stream_view_close(struct stream_view *v)
{
	if (!v) return;
	struct stream *s = v->stream;
	if (s) view_detach(v);
	if (s && s->machine.index != v->index) stream_note_unpinned(s);
	for (size_t i = 0; i < v->block_count; i++) mem_free(v->blocks[i].live);
	mem_free(v->blocks);
	mem_free(v->held);
	erasures_deinit(&v->erased);
	sorted_map_deinit(&v->letters);
	mem_free(v);
}
