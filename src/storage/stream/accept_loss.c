/* SPDX-License-Identifier: Apache-2.0 */
/* An operator accepts the loss of damaged data (S24): the index is rebuilt from the readable messages, then the
 * entries behind the gap are applied although earlier ones are missing.
 *
 * Lost sequences are absent and never reused. Deliveries of lost messages are dropped, and records that remove them
 * have no effect. A message stays if the record that removed it is lost, and is delivered again if the record of its
 * ack is lost. */
#include "stream_internal.h"

/* ---- the index ---- */

void machine_rebuild_init(struct machine_rebuild *v, uint64_t seed)
{
	seq_index_init(&v->seqs);
	subjects_init(&v->subjects, seed);
	v->expiries = (struct expiries) { 0 };
	v->held = (struct sorted_map) { 0 };
	v->edge_last = 0;
	v->edge = NULL;
}

void machine_rebuild_deinit(struct machine_rebuild *v)
{
	seq_index_deinit(&v->seqs);
	subjects_deinit(&v->subjects);
	expiries_deinit(&v->expiries);
	sorted_map_deinit(&v->held);
	mem_free(v->edge);
}

void machine_rebuild_msg(const struct machine *m, struct machine_rebuild *v, const struct record *r)
{
	if (record_takes_seq(r) && !(r->flags & RECORD_ERASED) && machine_holds(m, r->seq))
		sorted_map_put(&v->held, r->seq, v);
	if (r->kind != RECORD_MSG || r->flags & RECORD_ERASED || !seq_index_is_live(&m->seqs, r->seq)) return;
	if (r->seq <= v->edge_last) machine_rebuild_edge_msg(m, v, r);
	if (r->seq <= u64_max(v->edge_last, v->seqs.last_seq)) return;
	if (v->seqs.live) seq_index_skip_to(&v->seqs, r->seq - 1);
	uint64_t bytes = machine_msg_bytes(m, r);
	struct subject_entry *e = subjects_get(&v->subjects, r->subject);
	uint32_t id = subjects_id(&v->subjects, e);
	seq_index_store(&v->seqs, r->seq, id, bytes);
	subjects_added(&v->subjects, e, r->seq, bytes, machine_keeps(m));
	machine_note_expiry(m, &v->expiries, r, id);
}

static uint64_t remove_lost(struct machine *m, const struct machine_rebuild *v)
{
	uint64_t lost = 0;
	for (uint64_t seq = 0; (seq = dead_letters_next_seq(&m->dead_letters, seq + 1)) != 0;)
		if (!sorted_map_get(&v->held, seq)) dead_letters_forget_message(m, seq);
	for (uint64_t seq = 0; (seq = seq_index_next(&m->seqs, seq + 1, NULL, NULL)) != 0;) {
		if (seq_index_is_live(&v->seqs, seq)) continue;
		if (m->consumers) m->consumers->removed(m->consumers_arg, seq, SLICE_NULL);
		lost++;
	}
	return lost;
}

struct index_pair {
	const struct seq_index *before, *after;
};

static bool is_seq_lost(const void *arg, uint64_t seq)
{
	const struct index_pair *pair = arg;
	return seq_index_is_live(pair->before, seq) && !seq_index_is_live(pair->after, seq);
}

uint64_t machine_rebuilt(struct machine *m, struct machine_rebuild *v)
{
	seq_index_skip_to(&v->seqs, m->seqs.last_seq);
	machine_rebuild_edge_end(m, v);
	lost_ranges_add_unreadable(m, v);
	uint64_t lost = remove_lost(m, v);
	schedules_remove_lost(m, v);
	finished_remove_lost(m, v);
	/* a lost payload that is published again is no duplicate */
	if (lost) dedup_forget(&m->payloads, is_seq_lost, &(struct index_pair) { &m->seqs, &v->seqs });
	seq_index_deinit(&m->seqs);
	subjects_deinit(&m->subjects);
	expiries_deinit(&m->expiries);
	m->seqs = v->seqs;
	m->subjects = v->subjects;
	const bool has_all_subjects = machine_check_subjects(m);
	ASSERT(has_all_subjects);
	m->expiries = v->expiries;
	m->first_time_ns = 0;
	job_ids_release_range(m, 0, UINT64_MAX);
	manifest_count_released(m);
	sorted_map_deinit(&v->held);
	*v = (struct machine_rebuild) { 0 };
	machine_rebuild_init(v, 0);
	return lost;
}

/* ---- the stream's side ---- */

void rebuild_add_entry(struct stream *s, struct slice body)
{
	struct batch_head head;
	struct slice records;
	struct record r;
	if (!s->rebuild.index) {
		s->rebuild.index = NEW(struct machine_rebuild);
		machine_rebuild_init(s->rebuild.index, io_random_u64(s->options.io));
		machine_rebuild_released(&s->machine, s->rebuild.index);
		s->rebuild.lost = 0;
	}
	if (batch_open(body, &head, &records) != OK) return;
	while (record_next(&records, &r) == OK) machine_rebuild_msg(&s->machine, s->rebuild.index, &r);
}

void rebuild_done(struct stream *s)
{
	if (!s->rebuild.index) rebuild_add_entry(s, SLICE_NULL); /* no message was readable */
	s->rebuild.lost = machine_rebuilt(&s->machine, s->rebuild.index);
	rebuild_free(s);
	s->rebuild.is_past_gap = true;
}

void rebuild_free(struct stream *s)
{
	if (s->rebuild.index) machine_rebuild_deinit(s->rebuild.index);
	mem_free(s->rebuild.index);
	s->rebuild.index = NULL;
	s->rebuild.has_gap = false;
}

/* Entries before this one are missing: their sequences are skipped, and a record that does not fit the state is
 * ignored. */
bool rebuild_apply_after_gap(struct stream *s, uint64_t index, struct slice body)
{
	struct machine *m = &s->machine;
	struct batch_head head;
	struct slice records;
	struct record r;
	struct machine_event ev;
	if (batch_open(body, &head, &records) != OK) return false;
	uint64_t seq_before = m->seqs.last_seq;
	enum err e;
	while ((e = record_next(&records, &r)) == OK) {
		bool is_seq = record_takes_seq(&r);
		if (is_seq && r.seq <= m->seqs.last_seq) continue;
		if (is_seq) lost_ranges_skip_to(m, r.seq - 1);
		if (r.flags & RECORD_ERASED) continue;
		if (r.kind == 0 || r.kind >= RECORD_KIND_END) return false;
		if (machine_apply(m, index, &r, &ev) != OK && is_seq) return false;
	}
	if (e != ERR_EOF) return false;
	seq_index_skip_to(&m->seqs, head.seq_last);
	m->index = index;
	if (m->seqs.last_seq != seq_before) reads_note_entry(s, index, seq_before, m->seqs.last_seq);
	return true;
}

/* The gap may have had new epochs, so the known ones must not be extended over it. */
void rebuild_gap(struct stream *s)
{
	const struct stream_consumer_ops *ops = s->machine.consumers;
	machine_forget_epochs(&s->machine);
	origin_table_forget_epochs(&s->machine.origins);
	if (ops && ops->gap) ops->gap(s->machine.consumers_arg, !s->rebuild.has_gap);
	s->rebuild.has_gap = true;
}

/* The operator puts the stream into service, so no start may take it for an interrupted restore. */
static void rebuild_end_restore(struct stream *s, uint64_t index)
{
	struct stream_config borrowed = s->catalogue_config;
	struct buf json = { 0 };
	struct machine_event ev;
	if (borrowed.is_restoring)
		diag_line(s->options.diag, DIAG_WARN,
			"stream %s was being restored: it may lack messages and consumers of the backup. Update "
			"it with its limits of age, messages and bytes; in a cluster it accepts no messages until then",
			borrowed.name);
	borrowed.is_restoring = false;
	stream_config_encode(&json, &borrowed);
	const struct record r = {
		.kind = RECORD_CONFIG, .time_ns = s->machine.last_time_ns, .payload = buf_slice(&json)
	};
	enum err e = machine_apply(&s->machine, index, &r, &ev);
	ASSERT(e == OK); /* the configuration was parsed before */
	buf_deinit(&json);
}

/* An older copy skips as after a put-back, so that readers notice where the stream went back, and a mirror fetches the
 * missing sequences again. */
static void rebuild_pass_lost_seqs(struct stream *s, uint64_t seq_bound)
{
	if (!log_group_is_older_copy(group_log(s->group)))
		lost_ranges_skip_to(&s->machine, seq_bound);
	else if (!s->rebuild.skip_count)
		stream_skip_in_recovery(s, SKIP_BY_AGE);
	rebuild_skip(s);
}

void rebuild_capture(struct stream *s, uint64_t index, uint64_t seq_bound, struct state_batch *batch)
{
	if (s->rebuild.has_gap && s->machine.consumers && s->machine.consumers->gap_end)
		s->machine.consumers->gap_end(s->machine.consumers_arg);
	s->rebuild.has_gap = false;
	if (s->machine.config.is_restoring) rebuild_end_restore(s, index);
	rebuild_pass_lost_seqs(s, seq_bound);
	job_ids_count_bytes(s, machine_job_bytes(&s->machine));
	s->machine.index = index;
	erasure_history_begin_after(&s->machine.erasure_history, index);
	s->rebuild.is_past_gap = false;
	chunks_invalidate(s);
	uint64_t work = UINT64_MAX;
	stream_capture_begin(s, batch, true);
	bool is_whole = machine_capture_more(&s->machine, batch, &work);
	ASSERT(is_whole);
	if (s->applied) s->applied(s->applied_arg);
}

/* ---- the operator's request ---- */

static void accepted(struct group_accept_loss *g)
{
	struct stream_accept_loss *a = CONTAINER_OF(g, struct stream_accept_loss, group);
	struct stream_state st;
	a->result = g->result;
	stream_state(a->stream, &st);
	a->lost = a->stream->rebuild.lost;
	a->next_seq = st.last_seq + 1;
	a->done(a);
}

enum err stream_accept_loss(struct stream *s, struct stream_accept_loss *a)
{
	a->stream = s;
	a->group = (struct group_accept_loss) { .done = accepted };
	return group_accept_loss(s->group, &a->group);
}
