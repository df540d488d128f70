/* SPDX-License-Identifier: Apache-2.0 */
/* kept_watch — see kept_watch.h. */
#include "sim/age/kept_watch.h"

#include <stdlib.h>

#include "log_internal.h"
#include "sim/sim_store.h"
#include "thebes/raft.h"
#include "thebes/stream.h"

struct watched_segment {
	struct segment_info info;
	struct buf seqs; /* of uint64_t, rising: the messages in the file */
	bool is_damaged;
};

void kept_watch_deinit(struct kept_watch *w)
{
	for (uint32_t i = 0; i < w->count; i++) buf_deinit(&w->segments[i].seqs);
	mem_free(w->segments);
	*w = (struct kept_watch) { 0 };
}

/* ---- files ---- */

static bool watched_add_batch(struct watched_segment *s, struct slice body)
{
	struct batch_head head;
	struct slice records;
	struct record r;
	struct buf room = { 0 };
	enum err e = batch_open(batch_plain(NULL, body, &room), &head, &records);
	while (e == OK && (e = record_next(&records, &r)) == OK)
		if (r.seq && r.subject.n && !(r.flags & RECORD_ERASED)) buf_append(&s->seqs, &r.seq, sizeof r.seq);
	buf_deinit(&room);
	return e == ERR_EOF;
}

/* Adds the messages of `in`, which is the end of the file. Returns false if it is damaged. */
static bool watched_add_entries(struct watched_segment *s, struct slice in)
{
	while (in.n) {
		struct entry_head head;
		struct slice body;
		if (entry_next(&in, &head, &body) == OK) {
			if (head.kind == ENTRY_COMMAND && !watched_add_batch(s, body)) return false;
			continue;
		}
		const uint64_t at = s->info.bytes - in.n, padding = round_up(at, SEGMENT_ALIGN) - at;
		if (padding == 0 || padding >= in.n) return false;
		for (size_t i = 0; i < padding; i++)
			if (in.p[i]) return false;
		in = slice_from(in, padding);
	}
	return true;
}

/* Reads the file from the offset `from` on. */
static void watched_read(struct watched_segment *s, struct sim_node *n, const struct log_group *g, uint64_t from)
{
	struct segment_place place;
	struct buf path = { 0 };
	const size_t bytes = s->info.bytes - from;
	uint8_t *content = mem_alloc(bytes);
	size_t got = 0;
	log_group_place(g, &place);
	const enum err e = sim_store_read(
		n, segment_path(&place, &s->info, SEGMENT_FILE_SEG, &path), from, content, bytes, false, &got);
	s->is_damaged |= e != OK || got != bytes || !watched_add_entries(s, slice_of(content, got));
	sim_count(sim_node_sim(n), s->is_damaged ? "segment not checked: damaged" : "segment checked");
	mem_free(content);
	buf_deinit(&path);
}

/* ---- changes of the list ---- */

static bool is_same_file(const struct segment_info *a, const struct segment_info *b)
{
	return a->first_index == b->first_index && a->rewrite == b->rewrite;
}

/* Counts the segments that the group no longer has. Returns the name of the change. */
static const char *watch_count_losses(const struct kept_watch *w, struct sim *sim, const struct segment_list *now)
{
	bool has_dropped = false, has_rewritten = false;
	for (const struct watched_segment *s = w->segments; s < w->segments + w->count; s++) {
		const uint32_t at = segment_list_find(now, s->info.first_index);
		const bool is_covered = at < now->count && now->rows[at].first_index <= s->info.last_index;
		if (is_covered && is_same_file(&now->rows[at], &s->info)) continue;
		sim_count(sim, is_covered ? "segment rewritten" : "segment dropped");
		has_rewritten |= is_covered;
		has_dropped |= !is_covered;
	}
	if (has_dropped) return has_rewritten ? "a drop and a rewrite" : "a drop";
	return has_rewritten ? "a rewrite" : "a checkpoint";
}

/* Takes the group's list, and reads the bytes that are new. */
static void watch_follow(struct kept_watch *w, struct sim_node *n, const struct log_group *g)
{
	struct kept_watch next = { .group = g->id,
		.generation = g->generation,
		.epoch = g->epoch,
		.checkpointed_index = g->checkpointed_index,
		.segments = mem_zalloc((g->segments.count + 1) * sizeof *next.segments),
		.count = g->segments.count };
	for (uint32_t i = 0, old = 0; i < next.count; i++) {
		const struct segment_info *info = &g->segments.rows[i];
		struct watched_segment *s = &next.segments[i];
		while (old < w->count && w->segments[old].info.first_index < info->first_index) old++;
		if (old < w->count && is_same_file(&w->segments[old].info, info)) {
			*s = w->segments[old];
			w->segments[old].seqs = (struct buf) { 0 };
		}
		const uint64_t known_bytes = u64_max(s->info.bytes, SEGMENT_HEAD_BYTES);
		const bool is_sealed_now = info->flags & ~s->info.flags & SEGMENT_SEALED;
		if (w->group && is_sealed_now && !info->rewrite) sim_count(sim_node_sim(n), "segment sealed");
		s->info = *info;
		if (info->bytes <= known_bytes) continue;
		watched_read(s, n, g, known_bytes);
		if (i > 0 && s->seqs.n && info->bytes < info->seq_last - info[-1].seq_last)
			sim_count(sim_node_sim(n), "segment with more sequences than bytes");
	}
	kept_watch_deinit(w);
	*w = next;
}

/* ---- the check ---- */

static int seq_compare(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return (x > y) - (x < y);
}

static bool watch_has(const struct kept_watch *w, uint64_t seq)
{
	uint32_t low = 0, high = w->count;
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (w->segments[middle].info.seq_last < seq)
			low = middle + 1;
		else
			high = middle;
	}
	if (low == w->count) return false;
	const struct watched_segment *s = &w->segments[low];
	return s->is_damaged ||
	       (s->seqs.n && bsearch(&seq, s->seqs.p, s->seqs.n / sizeof seq, sizeof seq, seq_compare));
}

void kept_expect(struct kept_check *c, uint64_t seq, const char *kind)
{
	if (c->missing_seq || seq > c->checkpointed_seq || watch_has(c->watch, seq)) return;
	c->missing_seq = seq;
	c->missing_kind = kind;
}

void kept_watch_step(struct kept_watch *w, struct sim_node *n, const struct stream *s, kept_model_fn *each_kept,
	void *model, struct buf *violation)
{
	const struct log_group *g = s && stream_group(s) ? group_log(stream_group(s)) : NULL;
	if (!g || log_group_is_in_doubt(g)) {
		kept_watch_deinit(w);
		return;
	}
	const bool is_known = w->group == g->id && w->generation == g->generation;
	if (is_known && w->epoch == g->epoch && w->checkpointed_index == g->checkpointed_index) return;
	const char *change = w->group ? "an install" : "a start";
	if (is_known)
		change = watch_count_losses(w, sim_node_sim(n), &g->segments);
	else
		kept_watch_deinit(w);
	watch_follow(w, n, g);
	struct kept_check c = { .watch = w,
		.checkpointed_seq = g->checkpointed_seq,
		.last_seq = g->last_seq,
		.has_snapshot = g->generation > 1 };
	each_kept(model, &c);
	if (c.missing_seq && !violation->n)
		buf_printf(violation, "DISCARDED: %s, sequence %llu of %s, is in no segment of n%u after %s",
			c.missing_kind, (unsigned long long)c.missing_seq, log_group_label(g), sim_node_index(n),
			change);
}
