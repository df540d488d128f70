/* SPDX-License-Identifier: Apache-2.0 */
/* Enforces max_msgs_per_subject and roll-ups where the index does not know the oldest messages of a subject: they were
 * stored before the limit was set, or there are too many. The leader reads them and removes them in the background, one
 * subject at a time. When many subjects are over the limit, one sweep over the whole stream does it. Otherwise
 * machine.c removes the oldest message when a new one is applied.
 *
 * While a sweep runs, messages arrive, others are removed, and the limit may change. So it decides about each message
 * when it reads it: the message goes if it precedes a roll-up, or if the subject has enough newer ones. */
#include "sweep.h"

/* The subjects that a sweep cuts. An id may be reused meanwhile, but only by messages beyond the end of the sweep. */
struct subject_excess {
	uint64_t rollup_seq; /* older messages go whatever the limit; 0: none */
	uint64_t index;      /* the applied one, when `leaving` was last counted */
	uint32_t first_id, ids, open_count;
	struct excess_subject {
		uint32_t leaving; /* its messages that the sweep has selected, and that are still live */
		bool is_open;     /* all its messages that the sweep has read are selected, and more may follow */
	} of[];                   /* by subject id, from first_id */
};

/* A row of sweep.selected. */
struct excess_msg {
	uint64_t seq;
	struct excess_subject *subject; /* borrowed */
};

/* Forgets the selected messages that have left the stream, by this sweep or otherwise. */
static void excess_count_leaving(struct sweep *w)
{
	struct subject_excess *x = w->selection;
	const struct machine *k = &w->stream->machine;
	size_t kept_bytes = 0;
	struct excess_msg m;
	if (x->index == k->index) return;
	x->index = k->index;
	for (size_t at = 0; at < w->selected.n; at += sizeof m) {
		memcpy(&m, w->selected.p + at, sizeof m);
		if (seq_index_is_live(&k->seqs, m.seq)) {
			memcpy(w->selected.p + kept_bytes, &m, sizeof m);
			kept_bytes += sizeof m;
		} else {
			m.subject->leaving--;
		}
	}
	w->selected.n = kept_bytes;
}

static bool is_above_limit(const struct stream *s, const struct subject_entry *e, uint64_t leaving)
{
	int64_t limit = s->machine.config.max_msgs_per_subject;
	return limit > 0 && subject_msg_count(e) > (uint64_t)limit + leaving;
}

static bool is_excess(struct sweep *w, const struct stream_msg *m)
{
	struct subject_excess *x = w->selection;
	const struct subjects *t = &w->stream->machine.subjects;
	const struct subject_entry *e = subjects_find(t, m->subject);
	if (!e || subjects_id(t, e) < x->first_id || subjects_id(t, e) - x->first_id >= x->ids) return false;
	struct excess_subject *subject = &x->of[subjects_id(t, e) - x->first_id];
	if (!subject->is_open) return false;

	excess_count_leaving(w);
	bool is_selected = m->seq < x->rollup_seq || is_above_limit(w->stream, e, subject->leaving);
	if (is_selected) {
		buf_append(&w->selected, &(struct excess_msg) { m->seq, subject }, sizeof(struct excess_msg));
		subject->leaving++;
	}
	/* A message that arrives later queues its subject again. */
	subject->is_open = m->seq < x->rollup_seq || is_above_limit(w->stream, e, subject->leaving);
	if (!subject->is_open && --x->open_count == 0) w->end = m->seq + 1;
	return is_selected;
}

/* Cuts the `ids` subjects from `first_id` on. A stored subject may contain wildcards, and then matches others as a
 * filter: the ids decide. */
static void remove_excess(struct stream *s, struct slice filter, uint32_t first_id, uint32_t ids, uint64_t rollup_seq)
{
	const struct seq_index *ix = &s->machine.seqs;
	struct sweep *w = sweep_new(s, &s->subject_limit.req, filter, ix->first_seq, ix->last_seq + 1);
	struct subject_excess *x = mem_zalloc(sizeof *x + ids * sizeof x->of[0]);
	x->rollup_seq = rollup_seq;
	x->first_id = first_id;
	x->ids = ids;
	for (uint32_t i = 0; i < ids; i++) {
		const struct subject_entry *e = subjects_by_id(&s->machine.subjects, first_id + i);
		x->of[i].is_open = e && (rollup_seq || is_above_limit(s, e, 0));
		x->open_count += x->of[i].is_open;
	}
	if (x->open_count == 0) w->next = w->end = 1;
	w->selects = is_excess;
	w->selection = x;
	sweep_step(w);
}

enum { QUEUED_FOR_LIMIT = 1 }; /* as queued_below: no message has a lower sequence */
enum { SWEEP_RETRY_MS = 1000 };

struct subject_over_limit {
	struct list link;
	uint64_t below; /* its queued_below, once its sweep has begun */
	uint32_t n;
	uint8_t name[];
};

/* Returns the subject's queued_below, and clears it. `e` may be NULL. */
static uint64_t subject_take_queued(struct subject_entry *e)
{
	if (!e || !e->has_history) return 0;
	uint64_t below = e->msgs.history->queued_below;
	e->msgs.history->queued_below = 0;
	return below;
}

static void subject_limit_next(struct stream *s);
static void subject_limit_queue(struct stream *s, struct subject_entry *e, uint64_t below);

static void subject_limit_retry(struct io_timer *timer)
{
	struct stream *s = CONTAINER_OF(timer, struct stream, subject_limit.retry_timer);
	for (struct list *node; (node = list_pop_front(&s->subject_limit.refused)) != NULL;) {
		struct subject_over_limit *t = CONTAINER_OF(node, struct subject_over_limit, link);
		struct subject_entry *e = subjects_find(&s->machine.subjects, slice_of(t->name, t->n));
		if (e && subject_msg_count(e) > 1) subject_limit_queue(s, e, t->below);
		mem_free(t);
	}
	subject_limit_check_all(s);
	if (s->applied) s->applied(s->applied_arg); /* the end of the turn calls subject_limit_enforce */
}

/* A refused sweep waits outside the queue, so that requests of stream_sync are answered meanwhile. */
static void subject_limit_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, subject_limit.req);
	struct stream_subject_limit *l = &s->subject_limit;
	const bool is_refused = r->result == ERR_NO_SPACE || r->result == ERR_FULL || r->result == ERR_NOT_LEADER;
	if (is_refused && s->leading) {
		if (l->current) list_push_back(&l->refused, &l->current->link);
		l->retry_timer.fire = subject_limit_retry;
		if (!io_timer_is_armed(&l->retry_timer))
			io_timer_start(s->options.io, &l->retry_timer, MILLIS(SWEEP_RETRY_MS));
	} else {
		mem_free(l->current);
	}
	l->current = NULL;
	l->is_running = false;
	if (s->leading) subject_limit_next(s);
	if (is_refused) syncs_run(s); /* the end of this turn has passed them */
}

static void subject_limit_begin(struct stream *s)
{
	s->subject_limit.is_running = true;
	s->subject_limit.req = (struct stream_req) { .done = subject_limit_done };
}

static void subject_limit_next(struct stream *s)
{
	struct subjects *subjects = &s->machine.subjects;
	if (s->subject_limit.is_for_all && !s->subject_limit.is_running) {
		s->subject_limit.is_for_all = false;
		if (s->machine.config.max_msgs_per_subject > 0) {
			subject_limit_begin(s);
			remove_excess(s, SLICE_NULL, 0, subjects->table.id_next, 0);
		}
	}
	while (!s->subject_limit.is_running && !list_is_empty(&s->subject_limit.queue)) {
		struct subject_over_limit *t =
			CONTAINER_OF(list_pop_front(&s->subject_limit.queue), struct subject_over_limit, link);
		struct subject_entry *e = subjects_find(subjects, slice_of(t->name, t->n));
		uint64_t below = subject_take_queued(e), rollup_seq = below > QUEUED_FOR_LIMIT ? below : 0;
		if (below && (rollup_seq || is_above_limit(s, e, 0))) {
			t->below = below;
			s->subject_limit.current = t;
			subject_limit_begin(s);
			remove_excess(s, subjects_name(subjects, e), subjects_id(subjects, e), 1, rollup_seq);
		} else {
			mem_free(t);
		}
	}
}

static void subject_limit_queue(struct stream *s, struct subject_entry *e, uint64_t below)
{
	ASSERT(e->has_history); /* it has several messages */
	struct subject_history *h = e->msgs.history;
	if (h->queued_below == 0) {
		struct slice name = subjects_name(&s->machine.subjects, e);
		struct subject_over_limit *t = mem_zalloc(sizeof *t + name.n);
		memcpy(t->name, name.p, name.n);
		t->n = (uint32_t)name.n;
		list_push_back(&s->subject_limit.queue, &t->link);
	}
	h->queued_below = u64_max(h->queued_below, below);
}

void subject_limit_check_msg(struct stream *s, const struct record *r)
{
	bool is_rollup = r->flags & MACHINE_ROLLUP_SUBJECT;
	if (!is_rollup && s->machine.config.max_msgs_per_subject <= 0) return;
	struct subject_entry *e = subjects_find(&s->machine.subjects, r->subject);
	if (e && (is_rollup ? subject_msg_count(e) > 1 : is_above_limit(s, e, 0)))
		subject_limit_queue(s, e, is_rollup ? r->seq : QUEUED_FOR_LIMIT);
}

void subject_limit_check_all(struct stream *s)
{
	int64_t limit = s->machine.config.max_msgs_per_subject;
	for (uint32_t i = 0; limit > 0 && i < s->machine.subjects.table.id_next && !s->subject_limit.is_for_all; i++) {
		struct subject_entry *e = subjects_by_id(&s->machine.subjects, i);
		s->subject_limit.is_for_all = e && subject_msg_count(e) > (uint64_t)limit;
	}
}

void subject_limit_enforce(struct stream *s)
{
	if (s->leading && !s->subject_limit.is_running &&
		(s->subject_limit.is_for_all || !list_is_empty(&s->subject_limit.queue)))
		subject_limit_next(s);
}

bool subject_limit_holds(const struct stream *s)
{
	return !s->subject_limit.is_running && !s->subject_limit.is_for_all && list_is_empty(&s->subject_limit.queue) &&
	       s->inflight.unweighed == 0;
}

void subject_limit_reset(struct stream *s)
{
	s->subject_limit.is_for_all = false;
	io_timer_stop(s->options.io, &s->subject_limit.retry_timer);
	mem_free(s->subject_limit.current);
	s->subject_limit.current = NULL;
	list_splice_back(&s->subject_limit.queue, &s->subject_limit.refused);
	for (struct list *node; (node = list_pop_front(&s->subject_limit.queue)) != NULL;) {
		struct subject_over_limit *t = CONTAINER_OF(node, struct subject_over_limit, link);
		(void)subject_take_queued(subjects_find(&s->machine.subjects, slice_of(t->name, t->n)));
		mem_free(t);
	}
}
