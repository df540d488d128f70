/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the records about dead letters. None of them depends on the stream's configuration: the leader puts the
 * policy into the record.
 *
 * RECORD_DEAD_LETTERS, payload: u32 operation | u32 count | u64 number × count | text
 *   DROP, RESEND  ids                            text of a DROP or TRIM: DEAD_POLICY_MARK, or nothing
 *                                                text of a RESEND or JOB_STEP: DEAD_LIVE_ONLY_MARK, or nothing
 *   MOVED         id, job (0: none)              follows the new message, in the same entry
 *   REASON        sequence, bytes of the group   text: group, reason
 *   TRIM          oldest time to keep, max_count, max_bytes; with a further number it concerns the local ones
 *   JOB_START     action, cause; likewise        text: group
 *   JOB_STEP      job, next id, skipped          the last two only for DEAD_JOB_TO_STATION
 *   JOB_CANCEL    job
 *   COPIED        id                             of the last dead letter that was copied to another stream
 *   RESTORE       id, order                      text: its value in the state store; precedes its message
 *   RESTORE_COUNTERS  last id, discarded, last copied id
 *   REPLACE       id, order, sequence, bytes of the group   text: group, then as RESTORE; removes those in its way
 *   COPY_STORED   id, time of the failure, group and sequence of the copy
 *
 * RECORD_REJECTED is a message whose headers begin with u16 reason n | reason. So a secure erase covers the reason. It
 * adds no dead letter if a RESTORE has added one. */
#include "compress.h"
#include "machine.h"

enum { DEAD_RECORD_HEAD_BYTES = 8 };

struct dead_record {
	enum dead_op op;
	const uint8_t *numbers;
	uint32_t count;
	struct slice text;
	int64_t time_ns;
};

static uint64_t dead_record_number(const struct dead_record *r, size_t i) { return le64_get(r->numbers + 8 * i); }

void dead_record_encode(struct buf *b, enum dead_op op, const uint64_t *numbers, size_t count, struct slice text)
{
	buf_append_le32(b, op);
	buf_append_le32(b, (uint32_t)count);
	for (size_t i = 0; i < count; i++) buf_append_le64(b, numbers[i]);
	buf_append_slice(b, text);
}

/* ---- failures ---- */

static uint64_t dead_letters_take_order(struct dead_letters *d, bool is_local)
{
	return is_local ? DEAD_LOCAL_BASE + ++d->state.local.last : ++d->last_order;
}

/* A group may find the dead letter of a removed local group that had its name. */
static void dead_letters_add_failure(struct dead_letters *d, const struct dead_letter *l, bool is_local)
{
	struct dead_entry *old = l->group.n ? dead_entry_find(d, l->group, l->seq) : NULL;
	const uint64_t order = dead_letters_take_order(d, is_local);
	struct dead_letter next = *l;
	next.resends = old ? old->letter.resends : 0;
	next.resent_ns = 0;
	next.is_id_reused = old && old->letter.is_id_reused;
	if (old && dead_id_is_local(old->letter.id) != is_local) {
		dead_letters_remove(d, old);
		old = NULL;
	}
	next.id = old ? old->letter.id : is_local ? order : ++d->state.last_id;
	dead_letters_put(d, &next, order);
}

void dead_letters_apply_failure(struct dead_letters *d, const struct dead_letter *l)
{
	dead_letters_add_failure(d, l, false);
}

void dead_letters_apply_local_failure(struct dead_letters *d, const struct dead_letter *l)
{
	dead_letters_add_failure(d, l, true);
}

bool rejected_split(struct slice headers, struct slice *reason, struct slice *original)
{
	if (headers.n < 2 || headers.n - 2 < le16_get(headers.p)) return false;
	*reason = slice_of(headers.p + 2, le16_get(headers.p));
	*original = slice_from(headers, 2 + reason->n);
	return true;
}

void dead_letters_apply_rejected(struct machine *m, const struct record *r)
{
	struct dead_letter l = { .seq = r->seq, .cause = DEAD_SCHEMA, .time_ns = r->time_ns, .subject = r->subject };
	struct slice headers;
	if (dead_letters_hold(&m->dead_letters, r->seq) || !rejected_split(r->headers, &l.reason, &headers)) return;
	l.bytes = (uint32_t)stream_msg_bytes(&m->config, r->subject.n, headers.n, payload_bytes(r));
	dead_letters_apply_failure(&m->dead_letters, &l);
}

/* ---- one dead letter ---- */

/* An interest stream keeps a message that reached max_deliver for as long as its dead letter exists (consumer_needs). */
static void dead_entry_remove(struct machine *m, struct dead_entry *e)
{
	const struct dead_letter l = e->letter;
	struct buf subject = { 0 };
	bool releases = l.cause == DEAD_MAX_DELIVER && m->config.retention == STREAM_INTEREST && m->consumers &&
			!dead_id_is_local(l.id) && seq_index_is_live(&m->seqs, l.seq);
	if (releases) buf_append_slice(&subject, l.subject);
	if (e->letter.resent_ns && m->consumers) m->consumers->resend_ended(m->consumers_arg, &e->letter);
	if (!dead_id_is_local(l.id)) removal_log_note(&m->removals, SET_LETTERS, l.id, m->time_ns);
	dead_letters_remove(&m->dead_letters, e);
	if (releases && !m->consumers->has_interest(m->consumers_arg, l.seq, buf_slice(&subject)))
		machine_remove(m, l.seq, buf_slice(&subject), l.bytes);
	buf_deinit(&subject);
}

static void dead_entry_drop(struct machine *m, struct dead_entry *e)
{
	const uint64_t seq = e->letter.seq;
	dead_entry_remove(m, e);
	job_ids_release(m, seq);
}

void dead_letters_apply_ack(struct dead_letters *d, struct slice group, uint64_t seq)
{
	struct dead_entry *e = dead_entry_find(d, group, seq);
	if (e) dead_entry_drop(CONTAINER_OF(d, struct machine, dead_letters), e);
}

/* Returns false if its group cannot receive it, another job has taken its id, or the record skips it. */
static bool dead_entry_resend(struct machine *m, const struct dead_entry *e, const struct dead_record *r)
{
	struct dead_letter l = e->letter;
	if (!l.resent_ns && r->text.n && !seq_index_is_live(&m->seqs, l.seq)) return false;
	if (!l.resent_ns && !dead_id_is_local(l.id) && job_ids_rival(m, l.seq)) return false;
	if (l.group.n == 0 || !m->consumers || !m->consumers->resend(m->consumers_arg, &l)) return false;
	if (l.resent_ns) return true;
	l.resent_ns = r->time_ns;
	l.resends++;
	dead_letters_put(&m->dead_letters, &l, dead_letters_take_order(&m->dead_letters, dead_id_is_local(l.id)));
	job_ids_note_resent(m, l.seq);
	return true;
}

void dead_letters_forget_message(struct machine *m, uint64_t seq)
{
	for (struct dead_entry *e; (e = sorted_map_get(&m->dead_letters.by_seq, seq)) != NULL;) dead_entry_drop(m, e);
}

void dead_letters_forget_resent(struct machine *m, uint64_t seq)
{
	for (struct dead_entry *e = sorted_map_get(&m->dead_letters.by_seq, seq), *next; e; e = next) {
		next = e->next_of_seq;
		if (e->letter.resent_ns) dead_entry_drop(m, e);
	}
}

/* ---- operations ---- */

static void dead_entry_discard(struct machine *m, struct dead_entry *e, const struct dead_record *r)
{
	struct dead_letters *d = &m->dead_letters;
	*(dead_id_is_local(e->letter.id) ? &d->state.local.discarded : &d->state.discarded) += 1;
	d->state.discarded_ns = r->time_ns;
	d->stores_discard_time |= r->text.n > 0;
	dead_entry_drop(m, e);
}

static void dead_op_ids(struct machine *m, const struct dead_record *r)
{
	for (uint32_t i = 0; i < r->count; i++) {
		struct dead_entry *e = sorted_map_get(&m->dead_letters.by_id, dead_record_number(r, i));
		if (!e) continue;
		if (r->op == DEAD_OP_RESEND)
			(void)dead_entry_resend(m, e, r);
		else if (r->text.n)
			dead_entry_discard(m, e, r);
		else
			dead_entry_drop(m, e);
	}
}

static void dead_op_moved(struct machine *m, const struct dead_record *r)
{
	struct dead_job *job = &m->dead_letters.state.job;
	struct dead_entry *e = sorted_map_get(&m->dead_letters.by_id, dead_record_number(r, 0));
	if (e) dead_entry_drop(m, e);
	if (job->number && job->number == dead_record_number(r, 1)) job->done++;
}

static void dead_op_reason(struct machine *m, const struct dead_record *r)
{
	uint64_t group_n = dead_record_number(r, 1);
	if (group_n > r->text.n) return;
	const struct dead_entry *e =
		dead_entry_find(&m->dead_letters, slice_first(r->text, group_n), dead_record_number(r, 0));
	if (!e) return;
	struct dead_letter l = e->letter;
	l.reason = slice_from(r->text, group_n);
	dead_letters_put(&m->dead_letters, &l, e->order);
}

static void dead_op_copied(struct machine *m, const struct dead_record *r)
{
	struct dead_letters_state *state = &m->dead_letters.state;
	state->copied_id = u64_max(state->copied_id, u64_min(dead_record_number(r, 0), state->last_id));
}

static void dead_op_copy_stored(struct machine *m, const struct dead_record *r)
{
	const struct dead_entry *e = sorted_map_get(&m->dead_letters.by_id, dead_record_number(r, 0));
	if (!e || e->letter.time_ns != (int64_t)dead_record_number(r, 1) || dead_record_number(r, 2) == 0) return;
	struct dead_letter l = e->letter;
	l.copy = (struct dead_copy) { dead_record_number(r, 2), dead_record_number(r, 3) };
	dead_letters_put(&m->dead_letters, &l, e->order);
}

/* The restore notices a dead letter that is ignored here, because it compares the counts at its end. */
static void dead_op_restore(struct machine *m, const struct dead_record *r)
{
	struct dead_letters *d = &m->dead_letters;
	uint64_t id = dead_record_number(r, 0), order = dead_record_number(r, 1);
	const uint64_t base = dead_id_is_local(id) ? DEAD_LOCAL_BASE : 0;
	if (!dead_id_is_restorable(id, order) || dead_letters_get(d, id)) return;
	if (base) {
		d->state.local.last = u64_max(d->state.local.last, u64_max(id, order) - base);
	} else {
		d->state.last_id = u64_max(d->state.last_id, id);
		d->last_order = u64_max(d->last_order, order);
	}
	if (dead_letters_restore(d, id, r->text) == OK) job_ids_note_resent(m, dead_letters_get(d, id)->seq);
}

/* The message of the new dead letter keeps its job id, although nothing holds it for a moment. */
static void dead_entry_displace(struct machine *m, struct dead_entry *e, uint64_t new_seq)
{
	if (e) (e->letter.seq == new_seq ? dead_entry_remove : dead_entry_drop)(m, e);
}

/* A region's copy may have other dead letters with this id, this order, or this group and message. */
static void dead_op_replace(struct machine *m, const struct dead_record *r)
{
	struct dead_letters *d = &m->dead_letters;
	struct dead_record restore = *r;
	const uint64_t seq = dead_record_number(r, 2), group_n = dead_record_number(r, 3);
	if (group_n > r->text.n || dead_id_is_local(dead_record_number(r, 0))) return;
	if (m->consumers && m->consumers->vacate) m->consumers->vacate(m->consumers_arg, slice_first(r->text, group_n));
	dead_entry_displace(m, sorted_map_get(&d->by_id, dead_record_number(r, 0)), seq);
	for (size_t rank = 0; rank < RANK_COUNT; rank++)
		dead_entry_displace(m, sorted_map_get(&d->by_order[rank], dead_record_number(r, 1)), seq);
	dead_entry_displace(m, dead_entry_find(d, slice_first(r->text, group_n), seq), seq);
	restore.text = slice_from(r->text, group_n);
	dead_op_restore(m, &restore);
	job_ids_release(m, seq);
}

static void dead_op_restore_counters(struct machine *m, const struct dead_record *r)
{
	struct dead_letters_state *state = &m->dead_letters.state;
	if (dead_record_number(r, 0) > DEAD_RESTORED_ID_MAX) return;
	state->last_id = u64_max(state->last_id, dead_record_number(r, 0));
	state->discarded = dead_record_number(r, 1);
	state->copied_id = u64_min(dead_record_number(r, 2), state->last_id);
}

/* Returns the next dead letter that the policy of a TRIM record discards, or NULL. */
static struct dead_entry *dead_trim_next(const struct dead_letters *d, const struct dead_record *r)
{
	const uint64_t max_count = dead_record_number(r, 1), max_bytes = dead_record_number(r, 2);
	if (r->count > 3) return dead_letters_local_excess(d, (int64_t)dead_record_number(r, 0), max_count, max_bytes);
	struct dead_entry *oldest = dead_letters_oldest(d);
	if (!oldest || dead_letter_age_from_ns(&oldest->letter) < (int64_t)dead_record_number(r, 0)) return oldest;
	if (d->state.count - d->state.local.count <= max_count && d->state.bytes - d->state.local.bytes <= max_bytes)
		return NULL;
	struct dead_entry *expired = sorted_map_next(&d->by_order[RANK_EXPIRED], 0);
	return expired ? expired : oldest;
}

static void dead_op_trim(struct machine *m, const struct dead_record *r)
{
	struct dead_entry *e;
	for (unsigned i = 0; i < DEAD_STEP_MAX && (e = dead_trim_next(&m->dead_letters, r)) != NULL; i++)
		dead_entry_discard(m, e, r);
}

/* ---- the job ---- */

static void dead_job_end(struct dead_job *job, enum dead_job_state state, int64_t time_ns)
{
	job->state = state;
	job->ended_ns = time_ns;
}

/* Visits only the dead letters that it takes out of the job. */
static void dead_job_bound(const struct dead_letters *d, struct dead_job *job, uint64_t end_id)
{
	const uint64_t first_kept = u64_max(end_id, job->next_id);
	for (const struct dead_entry *e = sorted_map_next(&d->by_id, first_kept); e && e->letter.id <= job->last_id;
		e = sorted_map_next(&d->by_id, e->letter.id + 1))
		job->total -= job->total > 0 && dead_letter_matches(&e->letter, &job->filter);
	job->last_id = u64_min(job->last_id, first_kept - 1);
}

static void dead_op_job_start(struct machine *m, const struct dead_record *r)
{
	struct dead_letters *d = &m->dead_letters;
	struct dead_job *job = &d->state.job;
	uint64_t action = dead_record_number(r, 0), cause = dead_record_number(r, 1);
	if (job->state == DEAD_JOB_RUNNING || action >= DEAD_JOB_ACTION_COUNT || cause >= DEAD_CAUSE_COUNT) return;
	buf_clear(&d->job_group);
	buf_append_slice(&d->job_group, r->text);
	*job = (struct dead_job) { .number = job->number + 1,
		.state = DEAD_JOB_RUNNING,
		.action = (enum dead_job_action)action,
		.filter = { buf_slice(&d->job_group), (enum dead_cause)cause },
		.next_id = 1,
		.last_id = d->state.last_id,
		.started_ns = r->time_ns };
	job->total = dead_letters_count(d, &job->filter);
	if (r->count > 2 && dead_record_number(r, 2)) {
		job->next_id = DEAD_LOCAL_BASE;
		job->last_id = DEAD_LOCAL_BASE + d->state.local.last;
	} else if (job->filter.group.n == 0) {
		job->total -= cause ? d->local_by_cause[cause] : d->state.local.count;
	}
	if (r->count > 3) dead_job_bound(d, job, dead_record_number(r, 3));
	if (job->total == 0) dead_job_end(job, DEAD_JOB_DONE, r->time_ns);
}

/* Returns the next dead letter that the job has to examine, or NULL. */
static struct dead_entry *dead_job_next(const struct dead_letters *d)
{
	struct dead_entry *e = sorted_map_next(&d->by_id, d->state.job.next_id);
	return e && e->letter.id <= d->state.job.last_id ? e : NULL;
}

static void dead_job_step(struct machine *m, struct dead_job *job, const struct dead_record *r)
{
	struct dead_entry *e;
	for (unsigned i = 0; i < DEAD_STEP_MAX && (e = dead_job_next(&m->dead_letters)) != NULL; i++) {
		job->next_id = e->letter.id + 1;
		if (!dead_letter_matches(&e->letter, &job->filter)) continue;
		if (job->action == DEAD_JOB_DROP) dead_entry_drop(m, e);
		if (job->action == DEAD_JOB_DROP || dead_entry_resend(m, e, r))
			job->done++;
		else
			job->skipped++;
	}
}

static void dead_op_job(struct machine *m, const struct dead_record *r)
{
	struct dead_job *job = &m->dead_letters.state.job;
	if (job->state != DEAD_JOB_RUNNING || job->number != dead_record_number(r, 0)) return;
	if (r->op == DEAD_OP_JOB_CANCEL) {
		dead_job_end(job, DEAD_JOB_CANCELLED, r->time_ns);
		return;
	}
	if (job->action != DEAD_JOB_TO_STATION) {
		dead_job_step(m, job, r);
	} else if (dead_record_number(r, 1) > job->next_id) {
		job->next_id = dead_record_number(r, 1);
		job->skipped += dead_record_number(r, 2);
	}
	if (!dead_job_next(&m->dead_letters)) dead_job_end(job, DEAD_JOB_DONE, r->time_ns);
}

/* ---- records ---- */

static const struct {
	uint32_t numbers_min;
	void (*apply)(struct machine *m, const struct dead_record *r);
} dead_ops[DEAD_OP_END] = {
	[DEAD_OP_DROP] = { 0, dead_op_ids },
	[DEAD_OP_RESEND] = { 0, dead_op_ids },
	[DEAD_OP_MOVED] = { 2, dead_op_moved },
	[DEAD_OP_REASON] = { 2, dead_op_reason },
	[DEAD_OP_TRIM] = { 3, dead_op_trim },
	[DEAD_OP_JOB_START] = { 2, dead_op_job_start },
	[DEAD_OP_JOB_STEP] = { 3, dead_op_job },
	[DEAD_OP_JOB_CANCEL] = { 1, dead_op_job },
	[DEAD_OP_COPIED] = { 1, dead_op_copied },
	[DEAD_OP_RESTORE] = { 2, dead_op_restore },
	[DEAD_OP_RESTORE_COUNTERS] = { 3, dead_op_restore_counters },
	[DEAD_OP_COPY_STORED] = { 4, dead_op_copy_stored },
	[DEAD_OP_REPLACE] = { 4, dead_op_replace },
};

static bool dead_record_decode(struct slice payload, struct dead_record *r)
{
	if (payload.n < DEAD_RECORD_HEAD_BYTES) return false;
	uint32_t op = le32_get(payload.p), count = le32_get(payload.p + 4);
	struct slice rest = slice_from(payload, DEAD_RECORD_HEAD_BYTES);
	if (op == 0 || op >= DEAD_OP_END || count < dead_ops[op].numbers_min || count > rest.n / 8) return false;
	*r = (struct dead_record) {
		.op = (enum dead_op)op, .numbers = rest.p, .count = count, .text = slice_from(rest, (size_t)count * 8)
	};
	return true;
}

bool dead_record_is_whole(struct slice payload) { return dead_record_decode(payload, &(struct dead_record) { 0 }); }

void dead_letters_apply(struct machine *m, const struct record *r)
{
	struct dead_record decoded;
	if (!dead_record_decode(r->payload, &decoded)) return;
	decoded.time_ns = r->time_ns;
	dead_ops[decoded.op].apply(m, &decoded);
}
