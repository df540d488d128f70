/* SPDX-License-Identifier: Apache-2.0 */
/* Dead letters in the state store. A stream that never had a dead letter or a job has none of these keys.
 *
 *   'j'           u64 × 15: last id, last order, discarded; of the job: number, state, action, cause, next id, last id,
 *                 total, done, skipped, start, end; last copied id | the job's group
 *   'jd'          i64 time at which the policy last discarded one
 *   'jl'          u64 × 2, of local groups: last id or order above their base, discarded
 *   'l' + id (8)  u64 sequence | u64 order | i64 time | i64 time of the resend | u32 deliveries | u32 resends |
 *                 u32 bytes | u32 cause | u32 group n | u32 subject n | group | subject | reason
 *                 If the cause has the bit DEAD_HAS_COPY, u64 group | u64 sequence of the copy precede the texts.
 *                 The bit DEAD_ID_REUSED stands for is_id_reused. */
#include "dead_letters/dead_letters_internal.h"

enum { DEAD_HEAD_WORDS = 15, DEAD_HEAD_BYTES = DEAD_HEAD_WORDS * 8, DEAD_LETTER_BYTES = 56 };
enum { DEAD_HAS_COPY = 0x100, DEAD_COPY_BYTES = 16 };
enum { DEAD_ID_REUSED = 0x200 };

void dead_letter_encode(struct buf *b, const struct dead_letter *l, uint64_t order)
{
	uint32_t cause = l->cause | (l->copy.group ? DEAD_HAS_COPY : 0u) | (l->is_id_reused ? DEAD_ID_REUSED : 0u);
	const uint64_t words[] = { l->seq, order, (uint64_t)l->time_ns, (uint64_t)l->resent_ns };
	const uint32_t halves[] = { l->deliveries, l->resends, l->bytes, cause, (uint32_t)l->group.n,
		(uint32_t)l->subject.n };
	for (size_t i = 0; i < COUNT_OF(words); i++) buf_append_le64(b, words[i]);
	for (size_t i = 0; i < COUNT_OF(halves); i++) buf_append_le32(b, halves[i]);
	if (l->copy.group) {
		buf_append_le64(b, l->copy.group);
		buf_append_le64(b, l->copy.seq);
	}
	buf_append_slice(b, l->group);
	buf_append_slice(b, l->subject);
	buf_append_slice(b, l->reason);
}

void dead_letters_write(const struct dead_letters *d, uint64_t id, struct state_batch *batch)
{
	const struct dead_entry *e = sorted_map_get(&d->by_id, id);
	struct buf value = { 0 };
	if (e) dead_letter_encode(&value, &e->letter, e->order);
	state_change_write(batch, 'l', id, e ? buf_slice(&value) : SLICE_NULL);
	buf_deinit(&value);
}

void dead_letters_mark_all(struct dead_letters *d)
{
	const struct dead_entry *e;
	for (uint64_t id = 0; (e = sorted_map_next(&d->by_id, id + 1)) != NULL;) {
		id = e->letter.id;
		(void)dirty_set_mark(&d->dirty, id);
	}
}

void dead_letters_capture(const struct dead_letters *d, struct state_batch *batch)
{
	const struct dead_job *job = &d->state.job;
	if (d->state.last_id == 0 && job->number == 0 && d->state.local.last == 0) return;
	const uint64_t words[DEAD_HEAD_WORDS] = { d->state.last_id, d->last_order, d->state.discarded, job->number,
		job->state, job->action, job->filter.cause, job->next_id, job->last_id, job->total, job->done,
		job->skipped, (uint64_t)job->started_ns, (uint64_t)job->ended_ns, d->state.copied_id };
	struct buf value = { 0 };
	for (size_t i = 0; i < COUNT_OF(words); i++) buf_append_le64(&value, words[i]);
	buf_append_slice(&value, job->filter.group);
	state_batch_put(batch, SLICE("j"), buf_slice(&value));
	buf_clear(&value);
	buf_append_le64(&value, d->state.local.last);
	buf_append_le64(&value, d->state.local.discarded);
	if (d->state.local.last) state_batch_put(batch, SLICE("jl"), buf_slice(&value));
	buf_clear(&value);
	buf_append_le64(&value, (uint64_t)d->state.discarded_ns);
	if (d->stores_discard_time) state_batch_put(batch, SLICE("jd"), buf_slice(&value));
	buf_deinit(&value);
}

enum err dead_letters_restore_discard_time(struct dead_letters *d, struct slice value)
{
	if (value.n != 8) return ERR_CORRUPT;
	d->state.discarded_ns = (int64_t)le64_get(value.p);
	d->stores_discard_time = true;
	return OK;
}

enum err dead_letters_restore_local_head(struct dead_letters *d, struct slice value)
{
	if (value.n != 16 || d->state.count || le64_get(value.p) > DEAD_LOCAL_BASE) return ERR_CORRUPT;
	d->state.local.last = le64_get(value.p);
	d->state.local.discarded = le64_get(value.p + 8);
	return OK;
}

enum err dead_letters_restore_head(struct dead_letters *d, struct slice value)
{
	uint64_t w[DEAD_HEAD_WORDS];
	if (value.n < DEAD_HEAD_BYTES || d->state.count) return ERR_CORRUPT;
	for (size_t i = 0; i < COUNT_OF(w); i++) w[i] = le64_get(value.p + 8 * i);
	if (dead_id_is_local(w[0]) || dead_id_is_local(w[1])) return ERR_CORRUPT;
	if (w[4] >= DEAD_JOB_STATE_COUNT || w[5] >= DEAD_JOB_ACTION_COUNT || w[6] >= DEAD_CAUSE_COUNT)
		return ERR_CORRUPT;
	buf_clear(&d->job_group);
	buf_append_slice(&d->job_group, slice_from(value, DEAD_HEAD_BYTES));
	d->state.last_id = w[0];
	d->last_order = w[1];
	d->state.discarded = w[2];
	d->state.copied_id = u64_min(w[14], w[0]);
	d->state.job = (struct dead_job) { .number = w[3],
		.state = (enum dead_job_state)w[4],
		.action = (enum dead_job_action)w[5],
		.filter = { buf_slice(&d->job_group), (enum dead_cause)w[6] },
		.next_id = w[7],
		.last_id = w[8],
		.total = w[9],
		.done = w[10],
		.skipped = w[11],
		.started_ns = (int64_t)w[12],
		.ended_ns = (int64_t)w[13] };
	return OK;
}

static bool dead_order_is_free(const struct dead_letters *d, uint64_t order)
{
	if (dead_id_is_local(order))
		return order - DEAD_LOCAL_BASE <= d->state.local.last && !sorted_map_get(&d->local_by_order, order);
	return order <= d->last_order && !sorted_map_get(&d->by_order[RANK_EXPIRED], order) &&
	       !sorted_map_get(&d->by_order[RANK_FAILED], order);
}

enum err dead_letters_restore(struct dead_letters *d, uint64_t id, struct slice value)
{
	const uint64_t last_id = dead_id_is_local(id) ? DEAD_LOCAL_BASE + d->state.local.last : d->state.last_id;
	if (value.n < DEAD_LETTER_BYTES || id == 0 || id == DEAD_LOCAL_BASE || id > last_id) return ERR_CORRUPT;
	if (dead_id_is_local(id) != dead_id_is_local(le64_get(value.p + 8))) return ERR_CORRUPT;
	const uint8_t *p = value.p;
	uint64_t order = le64_get(p + 8), group_n = le32_get(p + 48), subject_n = le32_get(p + 52);
	uint32_t cause = le32_get(p + 44) & ~(uint32_t)DEAD_ID_REUSED;
	struct slice text = slice_from(value, DEAD_LETTER_BYTES);
	struct dead_copy copy = { 0 };
	if (cause & DEAD_HAS_COPY) {
		if (text.n < DEAD_COPY_BYTES || le64_get(text.p) == 0) return ERR_CORRUPT;
		copy = (struct dead_copy) { le64_get(text.p), le64_get(text.p + 8) };
		text = slice_from(text, DEAD_COPY_BYTES);
		cause -= DEAD_HAS_COPY;
	}
	if (cause == DEAD_NONE || cause >= DEAD_CAUSE_COUNT || group_n + subject_n > text.n) return ERR_CORRUPT;
	const struct dead_letter l = { .id = id,
		.seq = le64_get(p),
		.cause = (enum dead_cause)cause,
		.time_ns = (int64_t)le64_get(p + 16),
		.resent_ns = (int64_t)le64_get(p + 24),
		.deliveries = le32_get(p + 32),
		.resends = le32_get(p + 36),
		.bytes = le32_get(p + 40),
		.group = slice_first(text, group_n),
		.subject = slice_of(text.p + group_n, subject_n),
		.reason = slice_from(text, group_n + subject_n),
		.copy = copy,
		.is_id_reused = (le32_get(p + 44) & DEAD_ID_REUSED) != 0 };
	if (l.seq == 0 || l.seq == UINT64_MAX || !dead_order_is_free(d, order) || dead_entry_find(d, l.group, l.seq))
		return ERR_CORRUPT;
	dead_letters_put(d, &l, order);
	return OK;
}
