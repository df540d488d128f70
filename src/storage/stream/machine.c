/* SPDX-License-Identifier: Apache-2.0 */
/* Applies records to the state. The common case is RECORD_MSG: a map lookup, a block, a few counters. */
#include "machine.h"

#include "compress.h"
#include "thebes/wire.h"

/* Blocks of fingerprints to expire per record: millions may leave the window at once, and a turn applies thousands of
 * records. */
enum { BLOCKS_EXPIRED_MAX = 1 };

void machine_init(struct machine *m, const struct stream_config *config, uint64_t seed)
{
	*m = (struct machine) { .config_dirty = true };
	stream_config_copy(&m->config, config);
	machine_tables_init(m, seed);
}

void machine_deinit(struct machine *m)
{
	machine_tables_deinit(m);
	array_deinit(&m->recurring);
	job_waiters_wake_in(&m->waiters, 0, UINT64_MAX);
	sorted_map_deinit(&m->waiters);
	removal_log_deinit(&m->removals);
}

void machine_move(struct machine *to, struct machine *from)
{
	*to = *from;
	machine_init(from, &(struct stream_config) { 0 }, 0);
}

static uint64_t mix(uint64_t h, uint64_t v)
{
	h ^= v + 0x9e3779b97f4a7c15u + (h << 6) + (h >> 2);
	return h * 0xff51afd7ed558ccdu;
}

static void hash_step(struct machine *m, const struct record *r)
{
	uint64_t h = mix(m->hash, (uint64_t)r->kind << 56 ^ r->seq);
	h = mix(h, (uint64_t)r->time_ns);
	h = mix(h, hash_bytes(r->payload.p, r->payload.n, hash_bytes(r->subject.p, r->subject.n, 0)));
	h = mix(h, m->seqs.live ^ m->seqs.bytes << 20);
	m->hash = mix(h, m->seqs.first_seq ^ m->seqs.last_seq << 24);
}

/* ---- messages ---- */

bool machine_keeps(const struct machine *m)
{
	return m->config.max_msgs_per_subject > 0 || m->config.allow_rollup_hdrs;
}

struct slice stream_msg_id(struct slice headers)
{
	if (headers.n == 0) return SLICE_NULL;
	struct slice id = header_get(headers, SLICE("Nats-Msg-Id"));
	return id.p ? id : header_get(headers, SLICE("msg-id"));
}

static void keep_newest(struct machine *m, struct slice subject, uint64_t keep)
{
	struct subject_entry *e;
	/* where the index does not have the size of older ones, the leader reads and removes them (subject_limits.c) */
	while ((e = subjects_find(&m->subjects, subject)) != NULL && subject_msg_count(e) > keep &&
		subject_is_kept(e)) {
		struct subject_kept oldest = subject_kept_at(e, 0);
		machine_remove(m, oldest.seq, subject, oldest.bytes);
	}
}

static void note_unused_from(struct machine *m, uint64_t seq)
{
	if (m->intact_from == 0 && !m->config.is_restoring) m->intact_from = seq;
}

static void note_removed_below(struct machine *m, uint64_t seq)
{
	if (m->intact_from && m->intact_from < seq) m->intact_from = seq;
}

/* Removes everything, and skips the sequences up to `to`. */
static void apply_clear(struct machine *m, uint64_t to, uint64_t *removed)
{
	const uint64_t first_seq = m->seqs.first_seq;
	*removed = m->seqs.live;
	if (m->consumers) m->consumers->purged(m->consumers_arg, to + 1);
	note_removed_below(m, to + 1);
	job_waiters_wake_in(&m->waiters, 0, to);
	seq_index_clear(&m->seqs);
	seq_index_skip_to(&m->seqs, to);
	subjects_clear(&m->subjects);
	m->manifest.released_bytes = 0;
	if (m->expiries.count) expiries_clear(&m->expiries);
	if (m->schedules.count) expiries_clear(&m->schedules);
	if (*removed) job_ids_release_range(m, first_seq, to);
	m->first_time_ns = 0;
}

static inline void remember_id(struct machine *m, const struct record *r)
{
	struct slice id = r->headers.n ? stream_msg_id(r->headers) : SLICE_NULL;
	buf_clear(&m->last_msg_id); /* the id of the last message, if it has one */
	if (id.n == 0) return;
	dedup_add(&m->ids, record_id_fingerprint(r, fingerprint_of_id(id)), r->seq, r->time_ns);
	buf_append_slice(&m->last_msg_id, id);
}

static void note_skipped(struct machine *m, uint64_t first_seq, uint64_t last_seq)
{
	if (first_seq <= last_seq && m->consumers && m->consumers->skipped)
		m->consumers->skipped(m->consumers_arg, first_seq, last_seq);
}

/* The origin of a copy had messages under these sequences, except those that it has skipped after a put-back. */
static void note_gap(struct machine *m, uint64_t first_seq, uint64_t last_seq)
{
	for (uint32_t i = 0; i < m->skips.range_count; i++) {
		note_skipped(m, first_seq, u64_min(last_seq, m->skips.ranges[i].first - 1));
		first_seq = u64_max(first_seq, m->skips.ranges[i].last + 1);
	}
	note_skipped(m, first_seq, last_seq);
}

/* The origin of a copy had accepted the message, unless a schema has refused it. */
static void note_held(struct machine *m, const struct record *r)
{
	const struct dead_entry *held = sorted_map_get(&m->dead_letters.by_seq, r->seq);
	struct record original = *r;
	if (!held || held->letter.cause == DEAD_SCHEMA) return;
	note_skipped(m, r->seq, r->seq);
	if (rejected_split(r->headers, &(struct slice) { 0 }, &original.headers)) remember_id(m, &original);
}

static void remember_payload(struct machine *m, const struct record *r)
{
	if (r->trailer.n == 0) return;
	if (r->trailer.n > FINGERPRINT_BYTES && !fingerprint_is_set(m->payload_key))
		m->payload_key = fingerprint_get(r->trailer.p + FINGERPRINT_BYTES);
	dedup_add(&m->payloads, fingerprint_get(r->trailer.p), r->seq, r->time_ns);
}

uint64_t machine_msg_bytes(const struct machine *m, const struct record *r)
{
	return stream_msg_bytes(&m->config, r->subject.n, r->headers.n, payload_bytes(r));
}

void machine_note_expiry(const struct machine *m, struct expiries *x, const struct record *r, uint32_t subject)
{
	int64_t seconds;
	struct slice ttl =
		m->config.allow_msg_ttl && r->headers.n ? header_get(r->headers, SLICE("Nats-TTL")) : SLICE_NULL;
	if (ttl.n == 0 || !ttl_parse(ttl, &seconds)) return;
	bool is_ever = seconds >= 0 && seconds <= (EXPIRY_NEVER - 1 - r->time_ns) / (int64_t)NS_PER_S;
	uint64_t bytes = machine_msg_bytes(m, r);
	expiries_add(x, &(struct expiry) { .seq = r->seq,
				.at_ns = is_ever ? r->time_ns + seconds * (int64_t)NS_PER_S : EXPIRY_NEVER,
				.subject = subject,
				.bytes = (uint32_t)bytes & INT32_MAX,
				.is_marker = header_is_marker(r->headers) });
}

static enum err apply_msg(struct machine *m, const struct record *r, struct machine_event *ev)
{
	if (r->seq != m->seqs.last_seq + 1 || r->subject.n == 0) return ERR_CORRUPT;
	if (r->flags & MACHINE_ROLLUP_ALL) apply_clear(m, m->seqs.last_seq, &ev->removed);
	if (m->config.allow_msg_schedules || m->config.is_mirror) schedules_apply_msg(m, r);
	uint64_t bytes = machine_msg_bytes(m, r);
	struct subject_entry *e = subjects_get(&m->subjects, r->subject);
	uint32_t id = subjects_id(&m->subjects, e);
	bool was_empty = m->seqs.live == 0;
	/* For other subjects, version 0.1 may have stored a last sequence that is too low. */
	seq_index_store_after(&m->seqs, r->seq, id, bytes, subject_is_kept(e) ? subject_last_seq(e) : r->seq);
	subjects_added(&m->subjects, e, r->seq, bytes, machine_keeps(m));
	bool has_older = subject_msg_count(e) > 1;
	if (r->headers.n) machine_note_expiry(m, &m->expiries, r, id);
	m->last_time_ns = r->time_ns;
	if (was_empty) m->first_time_ns = r->time_ns;
	remember_id(m, r);
	remember_payload(m, r);
	if (r->flags & MACHINE_JOB_ID) job_ids_apply(m, r);
	if (m->consumers) m->consumers->stored(m->consumers_arg, r->seq, r->subject, r->headers);
	int64_t limit = m->config.max_msgs_per_subject;
	if (r->flags & MACHINE_ROLLUP_SUBJECT) limit = 1;
	if (has_older && limit > 0) keep_newest(m, r->subject, (uint64_t)limit);
	if (m->schedules.count) schedules_apply_cancellation(m, r);
	return OK;
}

static enum err apply_delayed(struct machine *m, const struct record *r)
{
	if (r->seq != m->seqs.last_seq + 1 || r->subject.n == 0) return ERR_CORRUPT;
	seq_index_skip(&m->seqs, r->seq);
	remember_id(m, r);
	remember_payload(m, r);
	note_unused_from(m, r->seq);
	schedules_apply_delayed(m, r);
	if (r->flags & MACHINE_JOB_ID) job_ids_apply(m, r);
	return OK;
}

void machine_remove(struct machine *m, uint64_t seq, struct slice subject, uint64_t bytes)
{
	if (!seq_index_is_live(&m->seqs, seq)) return;
	struct subject_entry *e = subjects_find(&m->subjects, subject);
	const struct seq_block *k = seq_index_block(&m->seqs, seq >> SEQ_BLOCK_SHIFT);
	if (!e || k->bytes < bytes) return; /* not the stored message: ignore it, as every replica does */
	if (m->consumers) m->consumers->removed(m->consumers_arg, seq, subject);
	bool was_first = seq == m->seqs.first_seq;
	if (!was_first) removal_log_note(&m->removals, SET_LIVE, seq, m->time_ns);
	note_removed_below(m, seq + 1);
	job_waiters_wake(&m->waiters, seq);
	seq_index_remove(&m->seqs, seq, subjects_id(&m->subjects, e), bytes);
	subjects_removed(&m->subjects, e, seq, 0, 1);
	manifest_note_removal(&m->manifest, seq, bytes);
	if (m->expiries.count) expiries_remove(&m->expiries, seq);
	if (m->schedules.count) expiries_remove(&m->schedules, seq);
	if (m->job_ids.count) job_ids_release(m, seq);
	if (was_first) m->first_time_ns = 0; /* the leader sets it when it next reads the oldest messages */
}

/* ---- drops; machine.h has the format of their payload ---- */

enum { DROP_MSG_BYTES = 14 /* without its subject */ };

void drop_begin(struct buf *b, uint64_t blocks_below) { buf_append_le64(b, blocks_below); }

void drop_add(struct buf *b, uint64_t seq, uint64_t bytes, struct slice subject)
{
	ASSERT(subject.n <= UINT16_MAX && bytes <= UINT32_MAX);
	uint8_t *p = buf_reserve(b, DROP_MSG_BYTES + subject.n);
	le64_put(p, seq);
	le32_put(p + 8, (uint32_t)bytes);
	le16_put(p + 12, (uint16_t)subject.n);
	memcpy(p + DROP_MSG_BYTES, subject.p, subject.n);
	b->n += DROP_MSG_BYTES + subject.n;
}

bool drop_next(struct slice *in, struct dropped *out)
{
	if (in->n < DROP_MSG_BYTES) return false;
	size_t n = le16_get(in->p + 12);
	if (in->n < DROP_MSG_BYTES + n) return false;
	*out = (struct dropped) { le64_get(in->p), le32_get(in->p + 8), slice_of(in->p + DROP_MSG_BYTES, n) };
	*in = slice_from(*in, DROP_MSG_BYTES + n);
	return true;
}

struct dropping {
	struct machine *m;
	uint64_t below;
};

static void subject_dropped(void *arg, uint32_t id, uint32_t count)
{
	struct dropping *d = arg;
	struct subject_entry *e = subjects_by_id(&d->m->subjects, id);
	ASSERT(e != NULL);
	subjects_removed(&d->m->subjects, e, 0, d->below, count);
}

/* Includes messages that were removed before this record is applied, because the client received the reply that the
 * message existed. */
static void erase_one_later(struct machine *m, uint64_t index, uint64_t seq)
{
	if (seq == 0 || seq > m->seqs.last_seq) return;
	dead_letters_forget_message(m, seq);
	schedules_remove_delayed(m, seq);
	erasures_add(&m->erasures, seq, seq);
	erasure_history_add(&m->erasure_history, index, seq);
	manifest_note_erasure(&m->manifest, seq);
	m->erasures_dirty = true;
	m->erasures_captured = false;
}

/* Each sequence of a finished job stands for all three. */
static void erase_later(struct machine *m, uint64_t index, uint64_t seq)
{
	const struct finished_entry *found = finished_table_find(&m->finished, seq);
	const struct finished_entry job = found ? *found : (struct finished_entry) { 0 };
	const uint64_t others[] = { job.first_seq, job.first_seq == job.last_seq ? 0 : job.last_seq, job.seq };
	erase_one_later(m, index, seq);
	for (size_t i = 0; found && i < COUNT_OF(others); i++)
		if (others[i] != seq && !seq_index_is_live(&m->seqs, others[i])) erase_one_later(m, index, others[i]);
}

/* An ack may have been in flight behind the secure delete of its job. */
static enum err apply_finished(struct machine *m, uint64_t index, const struct record *r)
{
	uint64_t job_seq;
	if (r->seq != m->seqs.last_seq + 1) return ERR_CORRUPT;
	seq_index_skip(&m->seqs, r->seq);
	note_unused_from(m, r->seq);
	if (!finished_apply(m, r, &job_seq) && job_seq && erasures_next(&m->erasures, job_seq) == job_seq)
		erase_one_later(m, index, r->seq);
	return OK;
}

uint64_t machine_erase_next(const struct machine *m, uint64_t from, uint64_t to)
{
	uint64_t seq = u64_max(from, 1);
	for (; (seq = erasures_next(&m->erasures, seq)) != 0 && seq <= to; seq++)
		if (!seq_index_is_live(&m->seqs, seq) && !machine_holds(m, seq)) return seq;
	return 0;
}

void machine_erased(struct machine *m, const struct erasures *removed)
{
	erasures_subtract(&m->erasures, removed);
	m->erasures_dirty = true;
	m->erasures_captured = false;
}

static void note_expiring(struct machine *m, const struct dropped *msg, int64_t time_ns)
{
	if (!m->consumers || !seq_index_is_live(&m->seqs, msg->seq)) return;
	const struct dead_letter l = {
		.seq = msg->seq, .cause = DEAD_EXPIRED, .time_ns = time_ns, .bytes = msg->bytes, .subject = msg->subject
	};
	m->consumers->expiring(m->consumers_arg, &l);
}

/* Reports the message together with those in `rest` that follow it without a gap and have its subject, so that the
 * consumers are visited once for all. Returns their number. */
static uint64_t note_missing(struct machine *m, const struct dropped *first, struct slice rest)
{
	uint64_t last = first->seq;
	if (!seq_index_is_live(&m->seqs, last) || first->subject.n == 0) return 1;

	for (struct dropped next; m->schedules.count == 0 && drop_next(&rest, &next); last++)
		if (next.seq != last + 1 || !slice_eq(next.subject, first->subject) ||
			!seq_index_is_live(&m->seqs, next.seq))
			break;
	m->consumers->missing(m->consumers_arg, first->seq, last, first->subject);
	return last - first->seq + 1;
}

static bool drop_is_missed(const struct machine *m, const struct record *r)
{
	return r->flags & MACHINE_DROP_MISSES && m->consumers && m->consumers->missing &&
	       m->consumers->count(m->consumers_arg);
}

static enum err apply_drop(struct machine *m, uint64_t index, const struct record *r, uint64_t *removed)
{
	struct slice in = r->payload;
	struct dropped msg;
	if (in.n < DROP_HEAD_BYTES) return ERR_CORRUPT;
	uint64_t live = m->seqs.live, number = le64_get(in.p);
	if (number > (m->seqs.last_seq >> SEQ_BLOCK_SHIFT)) return ERR_CORRUPT;
	const bool is_missed = drop_is_missed(m, r);
	uint64_t noted_count = 0;
	if (number > m->seqs.base) {
		struct dropping d = { m, number << SEQ_BLOCK_SHIFT };
		const uint64_t first_seq = m->seqs.first_seq;
		if (is_missed && live && first_seq < d.below)
			m->consumers->missing(m->consumers_arg, first_seq, d.below - 1, SLICE_NULL);
		if (m->consumers) m->consumers->purged(m->consumers_arg, d.below);
		note_removed_below(m, d.below);
		job_waiters_wake_in(&m->waiters, 0, d.below - 1);
		seq_index_drop_blocks(&m->seqs, number, subject_dropped, &d);
		manifest_count_released(m);
		expiries_remove_below(&m->expiries, d.below);
		expiries_remove_below(&m->schedules, d.below);
		if (m->seqs.live < live) job_ids_release_range(m, first_seq, d.below - 1);
		m->first_time_ns = 0;
	}
	for (in = slice_from(in, DROP_HEAD_BYTES); in.n;) {
		if (!drop_next(&in, &msg)) return ERR_CORRUPT;
		if (r->flags & MACHINE_DROP_EXPIRES) note_expiring(m, &msg, r->time_ns);
		if (is_missed) noted_count = (noted_count ? noted_count : note_missing(m, &msg, in)) - 1;
		machine_remove(m, msg.seq, msg.subject, msg.bytes);
		if (r->flags & MACHINE_DROP_ERASES) erase_later(m, index, msg.seq);
		if (r->flags & (MACHINE_DROP_CANCELS | MACHINE_DROP_FREES)) cancel_apply(m, msg.seq, r->flags);
	}
	*removed = live - m->seqs.live;
	return OK;
}

static enum err apply_config(struct machine *m, struct slice json)
{
	struct stream_config next;
	struct js_error e;
	if (!stream_config_parse(&next, json, &e)) return ERR_CORRUPT;
	bool begins = next.retention == STREAM_INTEREST && m->config.retention != STREAM_INTEREST;
	stream_config_deinit(&m->config);
	m->config = next;
	if (!m->config.frozen_settings) origin_table_keep_sources(&m->origins, &m->config);
	schedules_apply_config(m);
	if (begins && m->consumers) m->consumers->interest(m->consumers_arg);
	for (uint32_t i = 0; next.max_msgs_per_subject > 0 && i < m->subjects.table.id_next; i++) {
		struct subject_entry *at = subjects_by_id(&m->subjects, i);
		if (at) keep_newest(m, subjects_name(&m->subjects, at), (uint64_t)next.max_msgs_per_subject);
	}
	m->config_dirty = m->config_changed = true;
	m->config_captured = false;
	return OK;
}

static bool drop_is_whole(struct slice in, uint64_t last_seq)
{
	struct dropped msg;
	if (in.n < DROP_HEAD_BYTES || le64_get(in.p) > (last_seq >> SEQ_BLOCK_SHIFT)) return false;
	for (in = slice_from(in, DROP_HEAD_BYTES); in.n;)
		if (!drop_next(&in, &msg)) return false;
	return true;
}

static bool config_is_whole(struct slice json)
{
	struct stream_config c;
	struct js_error e;
	if (!stream_config_parse(&c, json, &e)) return false;
	stream_config_deinit(&c);
	return true;
}

enum err machine_check(const struct record *r, uint64_t *last_seq)
{
	bool good = false;
	/* The log never passes an erased record on to be applied: the state would differ without its content. */
	if (r->flags & RECORD_ERASED) return ERR_CORRUPT;
	switch ((enum stream_record_kind)r->kind) {
	case RECORD_MSG:
	case RECORD_DELAYED:
	case RECORD_SKIP:
		good = r->seq == *last_seq + 1 && (r->kind == RECORD_SKIP || r->subject.n > 0) && payload_is_valid(r);
		if (good) *last_seq = r->seq;
		break;
	case RECORD_REJECTED:
		good = r->seq == *last_seq + 1 && r->subject.n > 0 && payload_is_valid(r) &&
		       rejected_split(r->headers, &(struct slice) { 0 }, &(struct slice) { 0 });
		if (good) *last_seq = r->seq;
		break;
	case RECORD_DEAD_LETTERS: good = dead_record_is_whole(r->payload); break;
	case RECORD_ORIGIN: good = origin_record_is_whole(r->payload); break;
	case RECORD_SCHEDULE: good = schedule_record_is_whole(r->payload); break;
	case RECORD_TIER: good = manifest_record_is_whole(r->payload); break;
	case RECORD_EPOCHS: good = epochs_record_is_whole(r->payload); break;
	case RECORD_SKIPS: good = skip_list_is_whole(r->payload); break;
	case RECORD_DROP: good = drop_is_whole(r->payload, *last_seq); break;
	case RECORD_CONFIG: good = config_is_whole(r->payload); break;
	case RECORD_JUMP:
		good = r->seq >= *last_seq && r->seq < UINT64_MAX;
		if (good) *last_seq = r->seq;
		break;
	case RECORD_SKIP_TO:
		good = r->seq < UINT64_MAX;
		*last_seq = good ? u64_max(*last_seq, r->seq) : *last_seq;
		break;
	case RECORD_CLEAR:
	case RECORD_CONSUMER: good = true; break;
	case RECORD_KIND_END: break;
	}
	return good ? OK : ERR_CORRUPT;
}

enum err machine_apply(struct machine *m, uint64_t index, const struct record *r, struct machine_event *ev)
{
	*ev = (struct machine_event) { .kind = (enum stream_record_kind)r->kind, .seq = r->seq };
	if (r->flags & RECORD_ERASED) return ERR_CORRUPT;
	enum err e = OK;
	switch (ev->kind) {
	case RECORD_MSG: e = apply_msg(m, r, ev); break;
	case RECORD_SKIP:
		if (r->seq != m->seqs.last_seq + 1) return ERR_CORRUPT;
		seq_index_skip(&m->seqs, r->seq);
		note_skipped(m, r->seq, r->seq); /* also after a promotion, when no other group needs the message */
		remember_id(m, r);
		if (r->trailer.n) dedup_add(&m->ids, fingerprint_get(r->trailer.p), r->seq, r->time_ns); /* frozen.c */
		m->last_time_ns = r->time_ns;
		if (m->schedules.count) schedules_apply_cancellation(m, r);
		break;
	case RECORD_DELAYED: e = r->flags & MACHINE_FINISHED ? apply_finished(m, index, r) : apply_delayed(m, r); break;
	case RECORD_SCHEDULE: schedules_apply(m, r); break;
	case RECORD_REJECTED:
		if (r->seq != m->seqs.last_seq + 1) return ERR_CORRUPT;
		seq_index_skip(&m->seqs, r->seq);
		buf_clear(&m->last_msg_id);
		note_unused_from(m, r->seq);
		if (m->config.frozen_settings) note_held(m, r);
		dead_letters_apply_rejected(m, r);
		if (r->flags & MACHINE_JOB_ID && machine_holds(m, r->seq)) job_ids_apply(m, r);
		break;
	case RECORD_DEAD_LETTERS: dead_letters_apply(m, r); break;
	case RECORD_ORIGIN: origin_table_apply(&m->origins, r->payload); break;
	case RECORD_TIER: manifest_apply(m, r->payload); break;
	case RECORD_EPOCHS: machine_apply_epochs(m, r); break;
	case RECORD_SKIPS: e = skip_list_add_encoded(&m->skips, r->payload) ? OK : ERR_CORRUPT; break;
	case RECORD_DROP: e = apply_drop(m, index, r, &ev->removed); break;
	case RECORD_CLEAR: apply_clear(m, m->seqs.last_seq, &ev->removed); break;
	case RECORD_JUMP:
		if (r->seq < m->seqs.last_seq || r->seq == UINT64_MAX) return ERR_CORRUPT;
		apply_clear(m, r->seq, &ev->removed);
		break;
	case RECORD_SKIP_TO:
		if (r->seq == UINT64_MAX) return ERR_CORRUPT;
		if (m->config.is_mirror) note_unused_from(m, m->seqs.last_seq + 1);
		if (m->config.frozen_settings) note_gap(m, m->seqs.last_seq + 1, r->seq);
		seq_index_skip_to(&m->seqs, r->seq);
		break;
	case RECORD_CONFIG: e = apply_config(m, r->payload); break;
	case RECORD_CONSUMER:
		if (m->consumers && r->payload.n) m->consumers->apply(m->consumers_arg, index, r->time_ns, r->payload);
		break;
	case RECORD_KIND_END:
	default: return ERR_CORRUPT;
	}
	if (e != OK) return e;
	if (r->time_ns > m->time_ns) m->time_ns = r->time_ns;
	if (r->time_ns > 0) { /* not the highest time, which may be ahead */
		dedup_advance(&m->ids, r->time_ns, m->config.duplicate_window_ns, BLOCKS_EXPIRED_MAX);
		dedup_advance(&m->payloads, r->time_ns, m->config.stages.dedup_content_ns, BLOCKS_EXPIRED_MAX);
	}
	hash_step(m, r);
	return OK;
}
