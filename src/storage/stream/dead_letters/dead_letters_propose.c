/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part of dead letters: proposes requests, enforces the policy, and continues the job. */
#include "stream_internal.h"

#include "thebes/base/error_text.h"
#include "thebes/stream/frozen.h"
#include "thebes/stream/memory.h"
#include "thebes/stream/outdated_letters.h"

constexpr unsigned DEAD_LIVE_ONLY_FORMAT_LEVEL = 11;

enum {
	DEAD_TRIMS_MAX = 16,           /* records in flight: they may be applied in one turn */
	DEAD_EXCESS_MAX = 64 * 1024,   /* above max_count: no more rejected messages are stored */
	DEAD_AGE_SLACK_MS = 100,       /* dead letters that age one by one share a disk write */
	DEAD_RETRY_MS = 200,           /* after a refused record */
	DEAD_TIMER_MAX_S = 600,        /* the wall clock may be set while the timer runs */
	DEAD_MOVED_RECORD_BYTES = 128, /* at most */
	DEAD_AHEAD_MAX = 16 * 1024,    /* examined in the search for one that is not ahead of the clock */
};

struct dead_letters *stream_dead_letters(struct stream *s) { return &s->machine.dead_letters; }

struct dead_letters_policy dead_letters_policy(const struct stream_config *c)
{
	const struct dead_letters_config *set = &c->stages.dead_letters;
	ASSERT(set->max_age_ns >= 0 && set->max_count > 0 && set->max_bytes > 0); /* parsing sets the defaults */
	return (struct dead_letters_policy) {
		.max_age_ns = set->max_age_ns,
		.max_count = (uint64_t)set->max_count,
		.max_bytes = (uint64_t)set->max_bytes,
		.holds = set->holds,
	};
}

/* Those in flight are taken to have the average size. */
bool dead_letters_are_full(const struct stream *s, uint64_t in_flight)
{
	const struct dead_letters_config *set = &s->machine.config.stages.dead_letters;
	const struct dead_letters_state *state = &s->machine.dead_letters.state;
	if (stream_lacks_dead_letter_memory(s)) return true;
	if (!set->holds) return false;
	const uint64_t count = state->count - state->local.count, bytes = state->bytes - state->local.bytes;
	return count + in_flight >= (uint64_t)set->max_count ||
	       bytes + in_flight * (bytes / u64_max(count, 1)) >= (uint64_t)set->max_bytes;
}

static int64_t policy_kept_from_ns(const struct dead_letters_policy *policy, int64_t now_ns)
{
	return policy->max_age_ns ? now_ns - policy->max_age_ns : INT64_MIN;
}

uint8_t dead_letters_expiry_flag(const struct stream *s)
{
	const struct dead_letters_config *set = &s->machine.config.stages.dead_letters;
	return set->is_on && !set->ignores_expired ? MACHINE_DROP_EXPIRES : 0;
}

bool dead_letters_postpone_expiry(const struct stream *s, uint64_t seq, struct slice subject)
{
	return stream_lacks_dead_letter_memory(s) && dead_letters_expiring_count(s, seq, subject) > 0;
}

uint64_t dead_letters_expiring_count(const struct stream *s, uint64_t seq, struct slice subject)
{
	const struct machine *m = &s->machine;
	return dead_letters_expiry_flag(s) && m->consumers
		       ? m->consumers->expiring_count(m->consumers_arg, seq, subject)
		       : 0;
}

/* ---- outdated dead letters ---- */

static bool dead_letters_can_be_outdated(const struct stream *s)
{
	const struct stream_config *c = &s->machine.config;
	const bool has_keys = c->stages.keys.is_on || slice_has_prefix(slice_of_str(c->name), SLICE("KV_"));
	return has_keys && c->retention == STREAM_LIMITS &&
	       !diag_fault(s->options.diag, FAULT_bug_redrive_revives_value);
}

bool dead_letter_is_outdated(const struct stream *s, uint64_t seq)
{
	return dead_letters_can_be_outdated(s) && !seq_index_is_live(&s->machine.seqs, seq);
}

static struct slice dead_resend_mark(const struct stream *s)
{
	const bool is_marked = dead_letters_can_be_outdated(s) &&
			       !log_format_level_refusal(s->options.groups->log, DEAD_LIVE_ONLY_FORMAT_LEVEL);
	return is_marked ? SLICE(DEAD_LIVE_ONLY_MARK) : SLICE_NULL;
}

/* ---- requests ---- */

static enum err dead_op_propose(struct stream *s, enum dead_op op, const uint64_t *numbers, size_t count,
	struct slice text, struct stream_req *req)
{
	struct buf payload = { 0 };
	dead_record_encode(&payload, op, numbers, count, text);
	struct record r = {
		.kind = RECORD_DEAD_LETTERS, .time_ns = stream_next_time(s), .payload = buf_slice(&payload)
	};
	if (req) req->time_ns = r.time_ns;
	enum err e = stream_add_record(s, &r, req, false);
	buf_deinit(&payload);
	return e;
}

enum err dead_letters_drop(struct stream *s, const uint64_t *ids, size_t count, struct stream_req *r)
{
	return count > DEAD_LETTER_IDS_MAX ? ERR_TOO_LARGE
					   : dead_op_propose(s, DEAD_OP_DROP, ids, count, SLICE_NULL, r);
}

enum err dead_letters_resend(struct stream *s, const uint64_t *ids, size_t count, struct stream_req *r)
{
	if (count > DEAD_LETTER_IDS_MAX) return ERR_TOO_LARGE;
	const enum err e = dead_op_propose(s, DEAD_OP_RESEND, ids, count, dead_resend_mark(s), r);
	if (e == OK) job_ids_note_resends(s, ids, count);
	return e;
}

enum err dead_letter_resend_outdated(struct stream *s, uint64_t id, struct stream_req *r)
{
	const enum err e = dead_op_propose(s, DEAD_OP_RESEND, &id, 1, SLICE_NULL, r);
	if (e == OK) job_ids_note_resends(s, &id, 1);
	return e;
}

enum err dead_letters_propose_reason(struct stream *s, struct slice group, uint64_t seq, struct slice reason)
{
	struct buf text = { 0 };
	buf_append_slice(&text, group);
	error_text_fit(&text, reason, DEAD_REASON_BYTES_MAX);
	enum err e = dead_op_propose(s, DEAD_OP_REASON, (const uint64_t[]) { seq, group.n }, 2, buf_slice(&text), NULL);
	buf_deinit(&text);
	return e;
}

enum err dead_job_start(
	struct stream *s, enum dead_job_action action, const struct dead_job_scope *scope, struct stream_req *r)
{
	const uint64_t numbers[] = { action, scope->filter.cause, scope->is_local, scope->end_id };
	if (scope->filter.group.n > UINT8_MAX) return ERR_TOO_LARGE;
	return dead_op_propose(s, DEAD_OP_JOB_START, numbers, scope->end_id ? 4 : 3, scope->filter.group, r);
}

enum err dead_job_cancel(struct stream *s, struct stream_req *r)
{
	return dead_op_propose(s, DEAD_OP_JOB_CANCEL, &s->machine.dead_letters.state.job.number, 1, SLICE_NULL, r);
}

enum err dead_job_advance(struct stream *s, uint64_t next_id, uint64_t skipped, struct stream_req *r)
{
	const uint64_t numbers[] = { s->machine.dead_letters.state.job.number, next_id, skipped };
	return dead_op_propose(s, DEAD_OP_JOB_STEP, numbers, COUNT_OF(numbers), dead_resend_mark(s), r);
}

enum err dead_letters_propose_copied(struct stream *s, uint64_t id)
{
	return dead_op_propose(s, DEAD_OP_COPIED, &id, 1, SLICE_NULL, NULL);
}

enum err dead_letters_propose_copy(struct stream *s, const struct dead_letter *l, struct stream_req *r)
{
	const uint64_t numbers[] = { l->id, (uint64_t)l->time_ns, l->copy.group, l->copy.seq };
	return dead_op_propose(s, DEAD_OP_COPY_STORED, numbers, COUNT_OF(numbers), SLICE_NULL, r);
}

/* ---- messages ---- */

enum err dead_letters_propose_rejected(
	struct stream *s, const struct stream_publish *m, struct slice reason, struct stream_req *req)
{
	if (!s->leading) return ERR_NOT_LEADER;
	if (m->subject.n == 0 || m->subject.n > UINT16_MAX) return ERR_TOO_LARGE;
	const struct dead_letters_state *state = &s->machine.dead_letters.state;
	if (state->count - state->local.count > dead_letters_policy(&s->machine.config).max_count + DEAD_EXCESS_MAX)
		return ERR_FULL;
	stream_propose_first_seq(s);
	struct buf headers = { 0 };
	buf_append(&headers, "\0\0", 2);
	error_text_fit(&headers, reason, DEAD_REASON_BYTES_MAX);
	le16_put(headers.p, (uint16_t)(headers.n - 2));
	buf_append_slice(&headers, m->header);
	struct stream_publish stored = {
		.subject = m->subject, .header = buf_slice(&headers), .payload = m->payload, .lineage = m->lineage
	};
	/* Before the sequence: a refused batch takes sequences back, and its replies may fill another one. */
	while (!stream_reserve_for_publish(s, &stored)) continue;
	struct record r = { .kind = RECORD_REJECTED,
		.flags = fingerprint_is_set(m->job_fingerprint) ? MACHINE_JOB_ID : 0,
		.seq = s->inflight.last_seq + 1,
		.time_ns = stream_next_time(s),
		.subject = stored.subject,
		.headers = stored.header,
		.payload = stored.payload,
		.lineage = stored.lineage };
	enum err e = stream_add_record(s, &r, req, true);
	buf_deinit(&headers);
	if (e != OK) return e;
	s->inflight.last_seq = s->open->seq_last = r.seq;
	buf_clear(&s->inflight.last_id);
	if (!req) return OK;
	req->seq = r.seq;
	req->time_ns = r.time_ns;
	return OK;
}

bool dead_letters_reserve_move(struct stream *s, const struct stream_publish *m)
{
	uint64_t refusals = s->refusals;
	struct stream_publish larger = *m;
	larger.payload = (struct slice) { NULL, m->payload.n + DEAD_MOVED_RECORD_BYTES };
	if (s->open && s->open->records + 2 > BATCH_RECORDS_MAX) stream_flush(s);
	return stream_reserve_for_publish(s, &larger) && s->refusals == refusals;
}

/* Bypasses stream_add_record, which would start a new batch behind a large message. */
void dead_letters_propose_moved(struct stream *s, uint64_t id, uint64_t job, struct stream_req *req)
{
	struct buf payload = { 0 };
	ASSERT(s->open != NULL);
	dead_record_encode(&payload, DEAD_OP_MOVED, (const uint64_t[]) { id, job }, 2, SLICE_NULL);
	batch_add(&s->open->body,
		&(struct record) {
			.kind = RECORD_DEAD_LETTERS, .time_ns = stream_next_time(s), .payload = buf_slice(&payload) });
	s->open->records++;
	req->seq = s->open->seq_last;
	list_push_back(&s->open->reqs, &req->link);
	buf_deinit(&payload);
}

/* ---- the policy and the job ---- */

static void dead_timer_fire(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, dead_leader.timer);
	if (s->applied) s->applied(s->applied_arg); /* the end of the turn calls dead_letters_turn_end */
}

static void dead_timer_start(struct stream *s, int64_t at_ns, uint64_t delay_ns)
{
	struct dead_letters_leader *l = &s->dead_leader;
	if (io_timer_is_armed(&l->timer) && at_ns && l->timer_at_ns == at_ns) return;
	l->timer.fire = dead_timer_fire;
	l->timer_at_ns = at_ns;
	io_timer_start(s->options.io, &l->timer, u64_min(delay_ns, SECONDS(DEAD_TIMER_MAX_S)));
}

static void dead_round_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, dead_leader.req);
	s->dead_leader.is_in_flight = false;
	if (r->result != OK) s->dead_leader.not_before_ns = io_now_ns(s->options.io) + MILLIS(DEAD_RETRY_MS);
	if (s->leading && s->applied) s->applied(s->applied_arg);
}

/* Dead letters that are ahead of the clock are older than the next one that is not. */
static struct age_bound dead_letters_find_bound(const struct stream *s, int64_t now_ns)
{
	const struct dead_letters *d = &s->machine.dead_letters;
	const int64_t monotonic_ns = (int64_t)io_now_ns(s->options.io);
	const struct dead_letter *l;
	uint64_t order = 0;
	for (unsigned i = 0; i < DEAD_AHEAD_MAX && (l = dead_letters_next_changed(d, &order)) != NULL; i++) {
		int64_t from_ns = dead_letter_age_from_ns(l);
		if (!time_is_ahead(from_ns, now_ns))
			return (struct age_bound) { order - 1,
				monotonic_ns - (from_ns < now_ns ? now_ns - from_ns : 0) };
	}
	return (struct age_bound) { d->last_order, monotonic_ns };
}

/* Returns how long the oldest dead letter may stay according to a bound; INT64_MAX: it has none. */
static int64_t dead_letters_bound_left_ns(struct stream *s, int64_t max_age_ns, int64_t now_ns)
{
	const struct dead_entry *oldest = dead_letters_oldest(&s->machine.dead_letters);
	struct age_bound *bound = &s->clock.dead_letters;
	if (!oldest || max_age_ns == 0) return INT64_MAX;
	if (oldest->order > bound->last && time_is_ahead(dead_letter_age_from_ns(&oldest->letter), now_ns))
		*bound = dead_letters_find_bound(s, now_ns);
	if (oldest->order > bound->last) return INT64_MAX;
	return max_age_ns - ((int64_t)io_now_ns(s->options.io) - bound->since_ns);
}

/* Names the dead letters of the bound, because a TRIM record goes by their stored times. */
static enum err dead_letters_drop_bounded(struct stream *s, struct stream_req *req)
{
	uint64_t ids[DEAD_LETTER_IDS_MAX], order = 0;
	size_t count = 0;
	const struct dead_letter *l;
	while (count < COUNT_OF(ids) && (l = dead_letters_next_changed(&s->machine.dead_letters, &order)) != NULL &&
		order <= s->clock.dead_letters.last)
		ids[count++] = l->id;
	return dead_op_propose(s, DEAD_OP_DROP, ids, count, SLICE(DEAD_POLICY_MARK), req);
}

/* Returns about how many dead letters the policy discards now. Arms the timer if the age of the oldest is not over. */
static uint64_t dead_letters_excess(
	struct stream *s, const struct dead_letters_policy *policy, int64_t now_ns, int64_t bound_left_ns)
{
	const struct dead_letters *d = &s->machine.dead_letters;
	const struct dead_entry *oldest = dead_letters_oldest(d);
	if (!oldest) return 0;
	const uint64_t count = d->state.count - d->state.local.count, bytes = d->state.bytes - d->state.local.bytes;
	uint64_t excess = count - u64_min(count, policy->max_count);
	if (bytes > policy->max_bytes)
		excess = u64_max(excess, (bytes - policy->max_bytes) / (bytes / u64_max(count, 1) + 1) + 1);
	if (policy->max_age_ns == 0) return excess;
	int64_t at_ns = dead_letter_age_from_ns(&oldest->letter) + policy->max_age_ns;
	if (at_ns < now_ns) return u64_max(excess, 1);
	if (bound_left_ns < at_ns - now_ns) at_ns = now_ns + bound_left_ns;
	dead_timer_start(s, at_ns, (uint64_t)(at_ns - now_ns) + MILLIS(DEAD_AGE_SLACK_MS));
	return excess;
}

/* Applies the policy to the dead letters of local groups, also in a frozen stream. Returns how long their oldest one may
 * stay, and arms the timer for it; INT64_MAX: there is none. Negative: some are being discarded. */
static int64_t dead_letters_trim_local(struct stream *s, const struct dead_letters_policy *policy, int64_t now_ns)
{
	const struct dead_letters *d = &s->machine.dead_letters;
	const struct dead_entry *oldest = sorted_map_next(&d->local_by_order, 0);
	const int64_t kept_from_ns = policy_kept_from_ns(policy, now_ns);
	if (!oldest) return INT64_MAX;
	if (dead_letters_local_excess(d, kept_from_ns, policy->max_count, policy->max_bytes)) {
		const uint64_t limits[] = { (uint64_t)kept_from_ns, policy->max_count, policy->max_bytes, 1 };
		s->dead_leader.is_in_flight = dead_op_propose(s, DEAD_OP_TRIM, limits, COUNT_OF(limits),
						      SLICE(DEAD_POLICY_MARK), &s->dead_leader.req) == OK;
		return -1;
	}
	if (policy->max_age_ns == 0) return INT64_MAX;
	const int64_t left_ns = dead_letter_age_from_ns(&oldest->letter) - kept_from_ns;
	dead_timer_start(s, now_ns + left_ns, (uint64_t)left_ns + MILLIS(DEAD_AGE_SLACK_MS));
	return left_ns;
}

void dead_letters_turn_end(struct stream *s)
{
	const struct dead_letters_state *state = &s->machine.dead_letters.state;
	struct dead_letters_leader *l = &s->dead_leader;
	const bool is_frozen = s->machine.config.frozen_settings != NULL;
	bool has_step = state->job.state == DEAD_JOB_RUNNING && state->job.action != DEAD_JOB_TO_STATION &&
			(!is_frozen || dead_id_is_local(state->job.last_id));
	if (!s->leading || l->is_in_flight || (state->count == 0 && !has_step)) return;
	if (s->machine.config.is_restoring) return; /* a dead letter may still wait for its message */
	if (is_frozen && state->local.count == 0 && !has_step) return;
	if (io_now_ns(s->options.io) < l->not_before_ns) {
		dead_timer_start(s, 0, l->not_before_ns - io_now_ns(s->options.io));
		return;
	}
	struct dead_letters_policy policy = dead_letters_policy(&s->machine.config);
	int64_t now_ns = io_wall_ns(s->options.io);
	l->req = (struct stream_req) { .done = dead_round_done };
	const int64_t local_left_ns = dead_letters_trim_local(s, &policy, now_ns);
	if (local_left_ns < 0) return;
	if (policy.holds) policy.max_count = policy.max_bytes = UINT64_MAX;
	int64_t bound_left_ns = is_frozen ? INT64_MAX : dead_letters_bound_left_ns(s, policy.max_age_ns, now_ns);
	if (bound_left_ns < 0) {
		l->is_in_flight = dead_letters_drop_bounded(s, &l->req) == OK;
		return;
	}
	if (local_left_ns < bound_left_ns) bound_left_ns = local_left_ns;
	uint64_t excess = is_frozen ? 0 : dead_letters_excess(s, &policy, now_ns, bound_left_ns);
	uint64_t trims = u64_min((excess + DEAD_STEP_MAX - 1) / DEAD_STEP_MAX, DEAD_TRIMS_MAX);
	if (trims == 0 && !has_step) return;
	const uint64_t limits[] = { (uint64_t)policy_kept_from_ns(&policy, now_ns), policy.max_count,
		policy.max_bytes };
	enum err e = OK;
	for (; trims && e == OK; trims--) {
		struct stream_req *last = trims == 1 && !has_step ? &l->req : NULL;
		e = dead_op_propose(s, DEAD_OP_TRIM, limits, COUNT_OF(limits), SLICE(DEAD_POLICY_MARK), last);
	}
	if (has_step && e == OK) e = dead_job_advance(s, 0, 0, &l->req);
	l->is_in_flight = e == OK;
}
