/* SPDX-License-Identifier: Apache-2.0 */
/* Commits an atomic batch: admits every message against the state before the batch, and proposes all of them as one
 * entry of the log. An entry is replicated, synced and applied as a whole, so no crash and no reader sees a part. */
#include "publishing_internal.h"

#define COMMIT_LINE "Nats-Batch-Commit: 1\r\n"

struct admitted_msg {
	struct prepared_msg prepared;
	struct admission admission;
	uint64_t of_subject; /* messages of its subject in the batch up to it */
};

/* One attempt to commit. The maps have the admitted messages; of several with one key the last. */
struct commit {
	struct station *station;
	struct admitted_msg *msgs; /* owned */
	size_t count;              /* admitted so far */
	struct map by_subject, by_id, by_payload, by_job_id;
	uint64_t stored, stored_bytes; /* without the messages that interest retention skips */
};

static struct slice admitted_subject(const void *item)
{
	return ((const struct admitted_msg *)item)->prepared.msg.subject;
}

static struct slice admitted_id(const void *item)
{
	return ((const struct admitted_msg *)item)->admission.publish.msg_id;
}

static struct slice admitted_payload(const void *item)
{
	const struct fingerprint *f = &((const struct admitted_msg *)item)->admission.publish.payload_fingerprint;
	return slice_of(f, sizeof *f);
}

static struct slice admitted_job_id(const void *item) { return ((const struct admitted_msg *)item)->admission.job_id; }

/* ---- what the stages cannot see: the earlier messages of the batch ---- */

static bool commit_is_new(struct commit *c, struct admitted_msg *m, struct js_error *e)
{
	bool is_repeated = (admitted_id(m).n && map_put(&c->by_id, m)) ||
			   (!slice_is_zero(admitted_payload(m)) && map_put(&c->by_payload, m));
	return !is_repeated || js_error_set(e, JS_ATOMIC_DUPLICATE, NULL);
}

static bool commit_has_own_job_id(struct commit *c, struct admitted_msg *m, struct js_error *e)
{
	const bool claims = m->admission.publish.job_fingerprint.low || m->admission.publish.job_fingerprint.high;
	return !claims || !map_put(&c->by_job_id, m) ||
	       js_error_set(e, JS_JOB_ID_INVALID, "must not be given twice in an atomic batch");
}

/* An expectation is about the state before the batch, so no earlier message may have changed its subject. */
static bool commit_can_expect(const struct commit *c, const struct admitted_msg *m, struct js_error *e)
{
	const struct admission *a = &m->admission;
	uint64_t last = stream_inflight_last_seq(c->station->stream) + c->count;
	struct slice subject = a->expected_last_subject.n ? a->expected_last_subject : admitted_subject(m);
	if (a->has_last_seq && a->expected_last_seq != last)
		return js_error_set(e, JS_LAST_SEQUENCE_WRONG, "%llu", (unsigned long long)last);
	if ((a->has_last_seq && c->count) || (a->has_last_subject_seq && map_get(&c->by_subject, subject)))
		return js_error_set(e, JS_LAST_SEQUENCE_IN_BATCH, NULL);
	return true;
}

/* A roll-up must not remove messages of its own batch. One with wildcards needs a purge, which is another entry. */
static bool commit_can_roll_up(const struct commit *c, const struct admitted_msg *m, struct js_error *e)
{
	const struct stream_publish *p = &m->admission.publish;
	if (p->rollup == STREAM_ROLLUP_SUBJECT && (m->of_subject > 1 || !subject_is_literal(p->subject)))
		return js_error_set(e, JS_ROLLUP, "batch rollup sub invalid");
	return p->rollup != STREAM_ROLLUP_ALL || c->count == 0 ||
	       js_error_set(e, JS_ROLLUP, "batch rollup all invalid");
}

/* With discard new the sum has to fit. As in nats-server, a message that replaces another counts as a further one. */
static bool commit_fits(struct commit *c, const struct admitted_msg *m, struct js_error *e)
{
	const struct stream *stream = c->station->stream;
	const struct stream_config *config = stream_config(stream);
	const struct stream_publish *p = &m->admission.publish;
	uint64_t of_subject = 0;
	if (!stream_would_store(stream, p->subject)) return true;
	c->stored++;
	c->stored_bytes += stream_msg_bytes(config, p->subject.n, p->header.n, p->payload.n);
	if (config->discard != STREAM_DISCARD_NEW) return true;
	if (config->max_msgs > 0 && stream_inflight_msgs(stream) + c->stored > (uint64_t)config->max_msgs)
		return js_error_set_cause(e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum messages exceeded");
	if (config->max_bytes > 0 && stream_inflight_bytes(stream) + c->stored_bytes > (uint64_t)config->max_bytes)
		return js_error_set_cause(e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum bytes exceeded");
	if (!config->discard_new_per_subject || p->rollup != STREAM_ROLLUP_NONE) return true;
	(void)stream_inflight_subject(stream, p->subject, &of_subject);
	return of_subject + m->of_subject <= (uint64_t)config->max_msgs_per_subject ||
	       js_error_set_cause(e, JS_STORE_FAILED, CAUSE_STATION_FULL, "maximum messages per subject exceeded");
}

static bool commit_check_before(struct commit *c, struct admitted_msg *m, struct js_error *e)
{
	if (m->admission.stage == STAGE_expectations) return commit_is_new(c, m, e) && commit_can_expect(c, m, e);
	return m->admission.stage != STAGE_limits ||
	       (commit_has_own_job_id(c, m, e) && commit_can_roll_up(c, m, e) && commit_fits(c, m, e));
}

/* ---- admission ---- */

static enum admit_verdict commit_run_stages(struct commit *c, struct admitted_msg *m, struct js_error *e)
{
	struct admission *a = &m->admission;
	admission_init(a, &m->prepared.msg);
	for (; a->stage < STAGE_COUNT; a->stage++) {
		if (a->stage == STAGE_schema) continue; /* it ran when the message arrived */
		if (!commit_check_before(c, m, e)) return ADMIT_REJECT;
		enum admit_verdict verdict = stage_run(c->station, &m->prepared.msg, a, e);
		if (verdict == ADMIT_DUPLICATE) (void)js_error_set(e, JS_ATOMIC_DUPLICATE, NULL);
		if (verdict != ADMIT_PASS) return verdict == ADMIT_WAIT ? verdict : ADMIT_REJECT;
	}
	return ADMIT_PASS;
}

static enum admit_verdict commit_admit_next(struct commit *c, struct js_error *e)
{
	struct admitted_msg *m = &c->msgs[c->count];
	const struct admitted_msg *earlier = map_get(&c->by_subject, admitted_subject(m));
	enum admit_verdict verdict = ADMIT_PASS;
	m->of_subject = earlier ? earlier->of_subject + 1 : 1;
	if (header_get(m->prepared.msg.header, SLICE("Nats-Expected-Last-Msg-Id")).n) {
		(void)js_error_set(e, JS_ATOMIC_HEADER, "Nats-Expected-Last-Msg-Id");
		return ADMIT_REJECT;
	}
	if (stream_config(c->station->stream)->allow_msg_counter)
		verdict = counter_apply(c->station, &m->prepared, earlier ? &earlier->prepared.msg : NULL, false, e);
	if (verdict == ADMIT_PASS) verdict = commit_run_stages(c, m, e);
	if (verdict == ADMIT_PASS) (void)map_put(&c->by_subject, m);
	return verdict;
}

/* Continues behind a message that waits, so that the values of all counters are read from disk in one round. */
static enum admit_verdict commit_admit(struct commit *c, size_t count, struct js_error *e)
{
	enum js_error_id id;
	bool waits = false;
	for (; c->count < count; c->count++) {
		enum admit_verdict verdict = commit_admit_next(c, e);
		waits |= verdict == ADMIT_WAIT;
		if (verdict != ADMIT_REJECT || waits) continue;
		station_count_verdict(c->station, &c->msgs[c->count].admission, verdict);
		return verdict;
	}
	if (waits) return ADMIT_WAIT;
	if (c->stored < 2 || station_can_store(c->station, c->stored_bytes, &id)) return ADMIT_PASS;
	(void)js_error_set(e, id, NULL);
	return ADMIT_REJECT;
}

/* ---- the entry ---- */

static enum err commit_propose(struct commit *c, struct slice id, struct reply_to to, bool marks_last)
{
	struct station *s = c->station;
	struct buf members = { 0 }, header = { 0 };
	uint64_t bytes = marks_last ? sizeof COMMIT_LINE : 0;
	for (size_t i = 0; i < c->count; i++) {
		const struct stream_publish *p = &c->msgs[i].admission.publish;
		bytes += p->subject.n + p->header.n + p->payload.n + p->lineage.n;
	}
	enum err e = stream_entry_begin(s->stream, c->count, bytes);
	if (e != OK) return e;
	batch_ack_print(&members, id, c->count);
	for (size_t i = 0; i < c->count; i++) {
		struct admission *a = &c->msgs[i].admission;
		struct receipt receipt = { 0 };
		if (i + 1 == c->count) receipt = (struct receipt) { .to = to, .ack_members = buf_slice(&members) };
		if (i + 1 == c->count && marks_last) {
			header_resume(&header, a->publish.header);
			(void)header_append(&header, SLICE("Nats-Batch-Commit"), SLICE("1"));
			a->publish.header = buf_slice(&header);
		}
		station_count_verdict(s, a, ADMIT_PASS);
		e = station_propose(s, &receipt, &a->publish);
		ASSERT(e == OK); /* stream_entry_begin has made space */
		if (i == 0 && diag_fault(s->stations->diag, FAULT_bug_atomic_batch_split)) {
			stream_entry_end(s->stream);
			(void)stream_reserve_for_pair(s->stream, 0); /* proposes the entry */
			if (stream_entry_begin(s->stream, c->count, bytes) != OK) break;
		}
	}
	stream_entry_end(s->stream);
	buf_deinit(&members);
	buf_deinit(&header);
	return OK;
}

static enum err commit_try(const struct atomic_batch *b, struct reply_to to, bool marks_last, struct js_error *e)
{
	struct commit c = { .station = b->open.station, .msgs = mem_zalloc(b->count * sizeof *c.msgs) };
	uint64_t seed = prng_next(&c.station->stations->random);
	map_init(&c.by_subject, seed, admitted_subject);
	map_init(&c.by_id, seed, admitted_id);
	map_init(&c.by_payload, seed, admitted_payload);
	map_init(&c.by_job_id, seed, admitted_job_id);
	for (size_t i = 0; i < b->count; i++) c.msgs[i].prepared.msg = b->msgs[i]->msg;
	enum admit_verdict verdict = commit_admit(&c, b->count, e);
	enum err result = verdict == ADMIT_WAIT ? ERR_BUSY : ERR_INVALID;
	const bool is_repeated = verdict == ADMIT_REJECT && (e->id == JS_ATOMIC_DUPLICATE || e->id == JS_JOB_ID_TAKEN);
	if (verdict == ADMIT_PASS) result = commit_propose(&c, open_batch_id(&b->open), to, marks_last);
	if (is_repeated && !stream_reserve_for_publish(c.station->stream, NULL))
		result = ERR_AGAIN; /* the log has refused the message that this one repeats */
	map_deinit(&c.by_subject);
	map_deinit(&c.by_id);
	map_deinit(&c.by_payload);
	map_deinit(&c.by_job_id);
	for (size_t i = 0; i < b->count; i++) prepared_msg_deinit(&c.msgs[i].prepared);
	mem_free(c.msgs);
	return result;
}

enum err atomic_commit(struct atomic_batch *b, struct reply_to to, bool marks_last, struct js_error *e)
{
	enum err result = ERR_AGAIN;
	ASSERT(b->count > 0 && !b->refusal);
	while (result == ERR_AGAIN) result = commit_try(b, to, marks_last, e);
	station_mark_dirty(b->open.station);
	return result;
}
