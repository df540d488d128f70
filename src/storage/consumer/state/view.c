/* SPDX-License-Identifier: Apache-2.0 */
/* A backup needs the state that a consumer had at its begin, and sends it after the messages. A view reads the present
 * state then, and saves a message's state before its first change. The saved parts come last, so they replace what was
 * read too late. They are charged to the account, like pending messages. */
#include "state/parts.h"

enum { CONSUMER_VIEWS_MAX = 8 };

struct consumer_view {
	struct consumer_view *next_of_consumer;
	struct part_source source; /* its consumer is NULL after views_detach */
	struct mem_quota *memory;  /* borrowed; may be NULL */
	struct seq_set given_up, ahead;
	uint64_t read_seq, top_seq; /* the sequences above the first one, up to the second, are left */
	struct seq_set saved_seqs;
	struct buf saved;
	size_t saved_at; /* the parts before it are read */
	bool has_failed;
};

static void seq_set_copy(struct seq_set *to, const struct seq_set *from)
{
	struct buf b = { 0 };
	if (seq_set_encode(from, &b, &(uint64_t) { 0 }, SIZE_MAX)) {
		const enum err e = seq_set_decode(to, buf_slice(&b));
		ASSERT(e == OK);
	}
	buf_deinit(&b);
}

struct consumer_view *consumer_view_open(struct consumer *c)
{
	unsigned count = 0;
	for (const struct consumer_view *v = c->views; v; v = v->next_of_consumer) count++;
	if (count == CONSUMER_VIEWS_MAX) return NULL;

	struct consumer_view *v = NEW(struct consumer_view);
	*v = (struct consumer_view) {
		.next_of_consumer = c->views, .source = { c, &v->given_up, &v->ahead }, .top_seq = consumer_top_seq(c)
	};
	if (c->set->account) v->memory = &c->set->account->memory;
	seq_set_copy(&v->given_up, &c->applied.given_up);
	seq_set_copy(&v->ahead, &c->applied.ahead.taken);
	c->views = v;
	return v;
}

static void view_unlink(struct consumer_view *v)
{
	if (!v->source.consumer) return;
	struct consumer_view **at = &v->source.consumer->views;
	while (*at != v) at = &(*at)->next_of_consumer;
	*at = v->next_of_consumer;
	v->source.consumer = NULL;
}

void consumer_view_close(struct consumer_view *v)
{
	view_unlink(v);
	seq_set_deinit(&v->given_up);
	seq_set_deinit(&v->ahead);
	seq_set_deinit(&v->saved_seqs);
	if (v->memory) mem_quota_release_lasting(v->memory, v->saved.n);
	buf_deinit(&v->saved);
	mem_free(v);
}

void views_note(struct consumer *c, uint64_t seq)
{
	if (diag_fault(c->set->diag, FAULT_bug_view_reads_late)) return;
	for (struct consumer_view *v = c->views; v; v = v->next_of_consumer) {
		if (seq <= v->read_seq || seq > v->top_seq || seq_set_has(&v->saved_seqs, seq)) continue;
		seq_set_add(&v->saved_seqs, seq);
		const size_t before = v->saved.n;
		(void)part_append(&v->saved, &v->source, seq, seq);
		if (v->memory) mem_quota_charge_lasting(v->memory, v->saved.n - before);
	}
}

static void view_read(struct consumer_view *v, struct buf *parts, size_t bytes)
{
	for (const size_t before = parts->n; v->read_seq < v->top_seq && parts->n - before < bytes;)
		v->read_seq = part_append(parts, &v->source, v->read_seq + 1, v->top_seq);
}

/* Saving the rest would double the memory, and block the loop. A second backup finds a small consumer, or none. */
void views_detach(struct consumer *c)
{
	for (struct consumer_view *v; (v = c->views) != NULL; view_unlink(v)) v->has_failed = v->read_seq < v->top_seq;
}

enum err consumer_view_next(struct consumer_view *v, struct buf *parts, size_t bytes)
{
	if (v->has_failed) return ERR_CLOSED;
	if (v->read_seq < v->top_seq) {
		view_read(v, parts, bytes);
		return OK;
	}

	struct slice rest = slice_from(buf_slice(&v->saved), v->saved_at);
	if (rest.n == 0) return ERR_EOF;
	for (const size_t before = parts->n; rest.n && parts->n - before < bytes;) {
		const struct slice some = consumer_parts_cut(&rest, &(uint64_t) { 0 });
		if (some.n == 0) return ERR_CLOSED;
		buf_append_slice(parts, some);
	}
	v->saved_at = v->saved.n - rest.n;
	return OK;
}
