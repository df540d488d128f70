/* SPDX-License-Identifier: Apache-2.0 */
#include "machine.h"

/* ---- states ---- */

static bool job_is_resent(const struct machine *m, uint64_t seq)
{
	for (const struct dead_entry *e = sorted_map_get(&m->dead_letters.by_seq, seq); e; e = e->next_of_seq)
		if (e->letter.resent_ns && !dead_id_is_local(e->letter.id)) return true;
	return false;
}

/* A stream keeps a message that has reached max_deliver, so a live one may be dead. */
static enum job_id_state job_id_state_of(const struct machine *m, uint64_t seq)
{
	const struct dead_entry *dead = sorted_map_get(&m->dead_letters.by_seq, seq);
	if (job_is_resent(m, seq)) return JOB_ID_QUEUED;
	if (seq_index_is_live(&m->seqs, seq)) {
		const struct slice subject = dead ? dead->letter.subject : SLICE_NULL;
		const bool is_dead = m->consumers && m->consumers->is_given_up &&
				     m->consumers->is_given_up(m->consumers_arg, seq, subject);
		return is_dead ? JOB_ID_DEAD : JOB_ID_QUEUED;
	}
	if (expiries_find(&m->delayed, seq)) return JOB_ID_DELAYED;
	return dead ? JOB_ID_DEAD : JOB_ID_FINISHED;
}

static struct job_id_holder job_id_holder_at(const struct machine *m, uint64_t seq)
{
	return (struct job_id_holder) { .state = seq ? job_id_state_of(m, seq) : JOB_ID_UNKNOWN, .seq = seq };
}

/* An older job is unfinished in two cases: its dead letter was resent, or the newest entry is its own finished record,
 * and another group still works on it. */
struct job_id_holder job_ids_find(const struct machine *m, struct fingerprint id)
{
	const struct job_id_holder newest = job_id_holder_at(m, job_table_newest(&m->job_ids, id));
	const struct reused_id *reused = job_id_is_taken(newest) ? NULL : job_table_reused(&m->job_ids, id);
	if (!reused) return newest;

	if (job_is_resent(m, reused->resent_seq)) return job_id_holder_at(m, reused->resent_seq);
	const struct job_id_holder previous = job_id_holder_at(m, reused_id_previous_seq(reused));
	return job_id_is_taken(previous) ? previous : newest;
}

uint64_t job_ids_rival(const struct machine *m, uint64_t seq)
{
	const struct job_entry *e = job_table_get(&m->job_ids, seq);
	if (!e) return 0;
	const struct job_id_holder holder = job_ids_find(m, e->id);
	return job_id_is_taken(holder) && holder.seq != seq ? holder.seq : 0;
}

/* A dead job counts, because a retry takes its id again. The walk passes only finished jobs, which are limited. */
bool job_ids_are_taken(const struct machine *m)
{
	for (const struct job_entry *e = job_table_next(&m->job_ids, 0); e; e = job_table_next(&m->job_ids, e->seq + 1))
		if (job_id_state_of(m, e->seq) != JOB_ID_FINISHED) return true;
	return false;
}

bool job_ids_may_inherit(const struct machine *m, struct fingerprint id, uint64_t job_seq)
{
	const struct job_id_holder holder = job_ids_find(m, id);
	return holder.seq == job_seq || (holder.seq < job_seq && !job_id_is_taken(holder));
}

/* ---- changes ---- */

void job_ids_note_resent(struct machine *m, uint64_t seq)
{
	const struct job_entry *e = job_table_get(&m->job_ids, seq);
	struct reused_id *reused = e ? job_table_reused(&m->job_ids, e->id) : NULL;
	if (reused && job_is_resent(m, seq)) reused->resent_seq = seq;
}

/* The mark outlasts the later job, which may leave no record. */
static void job_mark_id_reused(struct machine *m, uint64_t seq)
{
	for (const struct dead_entry *e = sorted_map_get(&m->dead_letters.by_seq, seq), *next; e; e = next) {
		struct dead_letter l = e->letter;
		next = e->next_of_seq;
		if (l.is_id_reused) continue;
		l.is_id_reused = true;
		dead_letters_put(&m->dead_letters, &l, e->order);
	}
}

void job_ids_claim(struct machine *m, uint64_t seq, struct fingerprint id)
{
	uint64_t previous_seq = job_table_newest(&m->job_ids, id);
	ASSERT(seq == m->seqs.last_seq && previous_seq < seq);
	/* The finished job that had the id is replaced. A region's copy leaves that to its origin. */
	if (previous_seq && !m->config.frozen_settings && finished_table_get(&m->finished, previous_seq)) {
		finished_remove(m, previous_seq);
		previous_seq = job_table_newest(&m->job_ids, id);
	}
	job_table_add(&m->job_ids, seq, id);
	if (previous_seq == 0) return;

	const struct finished_entry *record = finished_table_get(&m->finished, seq);
	if (!record || previous_seq < record->first_seq) job_mark_id_reused(m, previous_seq);
	job_ids_note_resent(m, previous_seq);
	job_ids_note_resent(m, seq); /* a restore stores a dead letter before its message */
}

void job_ids_apply(struct machine *m, const struct record *r)
{
	struct slice headers = r->headers;
	if (r->kind == RECORD_REJECTED && !rejected_split(r->headers, &(struct slice) { 0 }, &headers)) return;
	const struct slice id = header_job_id(headers);
	if (id.n && r->seq < UINT64_MAX) job_ids_claim(m, r->seq, fingerprint_of_id(id));
}

static bool machine_has_record(const struct machine *m, uint64_t seq)
{
	return seq_index_is_live(&m->seqs, seq) || machine_holds(m, seq);
}

void job_ids_release(struct machine *m, uint64_t seq)
{
	if (m->job_ids.count && !machine_has_record(m, seq)) job_table_remove(&m->job_ids, seq);
}

void job_ids_release_range(struct machine *m, uint64_t first, uint64_t last)
{
	for (const struct job_entry *e; (e = job_table_next(&m->job_ids, first)) != NULL && e->seq <= last;) {
		first = e->seq + 1;
		job_ids_release(m, e->seq);
	}
}

enum err job_ids_restored(struct machine *m)
{
	if (m->seqs.last_seq < UINT64_MAX && job_table_next(&m->job_ids, m->seqs.last_seq + 1)) return ERR_CORRUPT;
	for (uint64_t seq = 0;
		m->job_ids.reused.count && (seq = dead_letters_next_seq(&m->dead_letters, seq + 1)) != 0;)
		job_ids_note_resent(m, seq);
	return OK;
}

uint64_t machine_job_bytes(const struct machine *m)
{
	return m->job_ids.count * JOB_ID_COST_BYTES + m->finished.by_seq.count * FINISHED_COST_BYTES;
}
