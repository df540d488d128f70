/* SPDX-License-Identifier: Apache-2.0 */
#include "recovery/check_index.h"

bool check_each_entry(struct log_group *g, uint64_t from, uint64_t to, check_entry_fn *each, void *arg)
{
	struct log_read_req r = { .from = from, .to = to, .bytes_max = MIB, .holes = true };
	bool continues = true;
	g->log->is_dead = true; /* prevents writes, even if a read finds damage */
	while (continues && r.from <= r.to && log_read_now(g, &r) == OK) {
		struct entry_head h;
		struct slice in = buf_slice(&r.entries), entry = in, body;
		for (; continues && entry_next(&in, &h, &body) == OK; entry = in) continues = each(arg, &h, entry);
		buf_deinit(&r.entries);
		if (r.next <= r.from) break;
		r.from = r.next;
	}
	g->log->is_dead = false;
	return !continues || r.from > r.to;
}

bool index_check_begin(struct index_check *c, struct log_group *g, const struct log_index_reader *reader)
{
	struct log *l = g->log;
	*c = (struct index_check) { .reader = reader, .ops.indexed_run = reader->indexed_run };
	if (g->is_installed || g->state_index == 0 || g->doubt & DOUBT_STATE) return true;
	g->owner = reader->open(l->io, l->diag, log_state(l), g->id, g->state_index);
	if (!g->owner) return false;
	g->ops = &c->ops;
	c->g = g;
	return true;
}

void index_check_gap(struct index_check *c, const struct entry_gap *gap)
{
	if (c->g)
		(void)missing_note(
			c->g, (struct group_seqs) { u64_max(gap->seqs.first, c->seq + 1), gap->seqs.last }, NULL);
}

void index_check_segment_end(struct index_check *c, const struct segment_info *s) { c->seq = s->seq_last; }

static void index_check_journal_gap(void *arg, const struct entry_gap *gap)
{
	const struct index_check *c = arg;
	(void)missing_note(c->g, gap->seqs, NULL);
}

static bool index_check_compare(void *arg, const struct entry_head *h, struct slice entry)
{
	struct index_check *c = arg;
	entry_each_gap(h, entry, &c->seq, index_check_journal_gap, c);
	return true;
}

static bool index_check_apply(void *arg, const struct entry_head *h, struct slice entry)
{
	const struct index_check *c = arg;
	return h->kind != ENTRY_COMMAND ||
	       c->reader->apply(c->g->owner, h->index, slice_of(entry.p + ENTRY_HEAD_BYTES, h->body_bytes));
}

/* The stored index ends in the journal. Entries that damage has taken from there are reported as such. */
static void index_check_journal(struct index_check *c)
{
	struct log_group *g = c->g;
	for (uint64_t i = g->checkpointed_index + 1; i <= g->state_index; i++)
		if (i > g->last_index || !locations_at(&g->locations, i)->use) return;
	if (check_each_entry(g, g->checkpointed_index + 1, g->state_index, index_check_compare, c))
		(void)missing_note(g, (struct group_seqs) { c->seq + 1, UINT64_MAX }, NULL);
}

struct group_loss index_check_end(struct index_check *c)
{
	struct log_group *g = c->g;
	if (!g) return (struct group_loss) { 0 };
	index_check_journal(c);
	if (g->missing.gaps.count) (void)check_each_entry(g, g->state_index + 1, g->last_index, index_check_apply, c);
	const struct group_loss loss = log_missing_loss(g);
	c->reader->close(g->owner);
	g->ops = NULL;
	g->owner = NULL;
	return loss;
}
