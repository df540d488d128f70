/* SPDX-License-Identifier: Apache-2.0 */
/* queue_model — see queue_model.h. Comments name the pages of docs/use that state a rule. */
#include "sim/queue/queue_model.h"

constexpr int64_t DEDUP_WINDOW_MS = 120'000;
constexpr int64_t UNSTORED_MS = 100;
constexpr int64_t JITTER_PERCENT = 20;

static int64_t earlier(int64_t a, int64_t b) { return a < b ? a : b; }
static int64_t later(int64_t a, int64_t b) { return a > b ? a : b; }

static struct model_window window_in(const struct model *m, int64_t from_ms, int64_t to_ms)
{
	return (struct model_window) { m->now_ms + from_ms - MODEL_SLACK_MS, m->now_ms + to_ms + MODEL_SLACK_MS };
}

static struct model_window window_later(struct model_window a, struct model_window b)
{
	return (struct model_window) { later(a.from_ms, b.from_ms), later(a.to_ms, b.to_ms) };
}

/* ---- a job ---- */

const char *model_state_name(enum model_state state)
{
	static const char *const names[MODEL_STATE_COUNT] = { "unknown", "delayed", "waiting", "running", "retrying",
		"dead", "completed", "cancelled" };
	return names[state];
}

static bool is_in(const struct model_job *job, enum model_state state) { return job->status.state == state; }

static bool is_unfinished(const struct model_job *job)
{
	return job->status.state >= MODEL_DELAYED && job->status.state <= MODEL_RETRYING;
}

static struct model_window job_timer(const struct model_job *job)
{
	const struct model_status *s = &job->status;
	return is_in(job, MODEL_RUNNING) ? window_later(s->due, s->lease->renewed) : s->due;
}

static void job_move(struct model_job *job, enum model_state state, struct model_window due)
{
	job->status.state = state;
	job->status.due = due;
	if (state != MODEL_RETRYING) job->status.lease = nullptr;
}

static void job_remove(struct model_job *job) { job->status = (struct model_status) {}; }

/* job-ids.md: the job that had the id loses its result, or is replaced. A dead one stays, without the id. */
static void job_take_id(struct model *m, struct model_job *job)
{
	for (auto other = m->jobs; other < m->jobs + m->job_count; other++) {
		if (other == job || !other->has_id || other->add.id != job->add.id) continue;
		other->has_id = false;
		if (!is_in(other, MODEL_DEAD)) job_remove(other);
	}
	job->has_id = job->add.id != 0;
}

/* job-ids.md, "Limits": a job whose id was reused may get it back with its result. */
static bool may_regain_id(const struct model *m, const struct model_job *job)
{
	for (auto other = m->jobs; other < m->jobs + m->job_count && is_in(job, MODEL_DEAD); other++) {
		const bool is_past = is_in(other, MODEL_UNKNOWN) || (is_in(other, MODEL_DEAD) && other <= job);
		if (other->add.id == job->add.id && !is_past) return false;
	}
	return m->settings.keeps_finished;
}

static void job_finish(struct model *m, struct model_job *job, enum model_state state)
{
	if (may_regain_id(m, job)) job_take_id(m, job);
	job_move(job, state, (struct model_window) {});
	job->status.has_dead_letter = false;
	if (!m->settings.keeps_finished) job_remove(job);
}

/* A redriven job still has its dead letter. Any other is held until the test sees that it has got one. */
static void job_die(struct model_job *job, bool is_refused)
{
	job_move(job, MODEL_DEAD, (struct model_window) {});
	job->status.is_refused = is_refused;
}

/* groups.md, "Retries". A negative delay means that of the group. */
static void job_fail(const struct model *m, struct model_job *job, struct model_window at, int64_t delay_ms)
{
	const struct model_settings *s = &m->settings;
	if (job->status.attempts >= s->max_deliveries) {
		job_die(job, false);
		return;
	}

	int64_t jitter_ms = 0;
	if (delay_ms < 0) {
		delay_ms = s->retry_delay_ms[earlier(job->status.attempts, s->retry_delay_count) - 1];
		jitter_ms = delay_ms * JITTER_PERCENT / 100;
	}
	job_move(job, MODEL_RETRYING, (struct model_window) { at.from_ms + delay_ms, at.to_ms + delay_ms + jitter_ms });
}

/* leases.md, "Release and snooze". */
static void job_return(struct model_job *job, struct model_window at, int64_t delay_ms)
{
	job->status.attempts--;
	job->status.lease = nullptr;
	job->status.is_returned = true;
	job_move(job, delay_ms || job->status.attempts ? MODEL_RETRYING : MODEL_WAITING,
		(struct model_window) { at.from_ms + delay_ms, at.to_ms + delay_ms });
}

static void job_fire(const struct model *m, struct model_job *job)
{
	const struct model_window at = job_timer(job);
	if (is_in(job, MODEL_DELAYED))
		job_move(job, MODEL_WAITING, at);
	else if (is_in(job, MODEL_RUNNING) && job->status.lease->is_uncounted)
		job_return(job, at, 0);
	else if (is_in(job, MODEL_RUNNING))
		job_fail(m, job, at, -1);
}

/* ---- time ---- */

void model_advance(struct model *m, int64_t now_ms)
{
	m->now_ms = now_ms;
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++)
		if (job_timer(job).to_ms < now_ms) job_fire(m, job);
	for (auto lease = m->leases; lease < m->leases + m->lease_count; lease++)
		if (lease->renewed.from_ms < now_ms) lease->is_open = false;
}

bool model_is_settled(const struct model *m, int64_t span_ms, bool has_pull)
{
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++) {
		const struct model_window timer = job_timer(job);
		const bool matters =
			is_in(job, MODEL_RETRYING) ? has_pull : is_unfinished(job) && !is_in(job, MODEL_WAITING);
		if (matters && timer.from_ms <= m->now_ms + span_ms && timer.to_ms >= m->now_ms) return false;
	}
	return true;
}

/* ---- producers: job-ids.md ---- */

const struct model_job *model_id_owner(const struct model *m, unsigned id)
{
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++)
		if (id && job->add.id == id && (is_unfinished(job) || model_is_held(job))) return job;
	return nullptr;
}

const char *model_add(struct model *m, struct model_add add)
{
	const struct model_job *owner = model_id_owner(m, add.id);
	if (owner && add.if_exists == MODEL_KEEP) return "kept";
	if (owner && (add.if_exists == MODEL_FAIL || owner->status.was_delivered)) return "exists";

	struct model_job *job = &m->jobs[m->job_count++];
	*job = (struct model_job) { .add = add, .added_ms = m->now_ms, .has_message_id = true };
	job_take_id(m, job);
	if (add.delay_ms)
		job_move(job, MODEL_DELAYED, window_in(m, add.delay_ms, add.delay_ms));
	else
		job_move(job, MODEL_WAITING, (struct model_window) { m->now_ms, m->now_ms });
	return owner ? "replaced" : "added";
}

bool model_is_duplicate(const struct model *m, const struct model_job *job)
{
	return job->has_message_id && m->now_ms < job->added_ms + DEDUP_WINDOW_MS - MODEL_SLACK_MS;
}

/* ---- operators ---- */

bool model_cancel(struct model *m, struct model_job *job)
{
	if (!is_unfinished(job)) return false;
	if (!job->status.was_delivered && !job->add.id) job->has_message_id = false;
	job_finish(m, job, MODEL_CANCELLED);
	return true;
}

/* job-states.md, "Retrying a job now". */
bool model_retry(struct model *m, struct model_job *job)
{
	struct model_status *s = &job->status;
	if (is_in(job, MODEL_DELAYED) || is_in(job, MODEL_RETRYING)) {
		job_move(job, is_in(job, MODEL_DELAYED) ? MODEL_WAITING : MODEL_RETRYING, window_in(m, 0, 0));
		return true;
	}

	if (!is_in(job, MODEL_DEAD) || !s->has_dead_letter || model_id_owner(m, job->add.id)) return false;
	job_move(job, MODEL_WAITING, window_in(m, 0, 0));
	s->attempts = 0;
	s->is_redriven = true;
	s->is_returned = false;
	return true;
}

void model_drop_dead_letter(struct model_job *job) { job_remove(job); }

void model_purge(struct model *m)
{
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++)
		if (is_unfinished(job) || model_is_held(job)) job_remove(job);
}

unsigned model_count(const struct model *m, enum model_state state)
{
	unsigned count = 0;
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++) count += is_in(job, state);
	return count;
}

bool model_is_held(const struct model_job *job) { return is_in(job, MODEL_DEAD) && !job->status.has_dead_letter; }

bool model_has_dlq_room(const struct model *m)
{
	unsigned count = 0;
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++) count += job->status.has_dead_letter;
	return count < m->settings.dead_letters_max;
}

/* ---- deliveries: priorities.md ---- */

/* Returns true if the job's key is at its limit: for certain, or else possibly. */
static bool is_key_full(const struct model *m, const struct model_job *job, bool for_certain)
{
	unsigned running = 0;
	for (auto other = m->jobs; other < m->jobs + m->job_count; other++) {
		const bool may_have_expired = job_timer(other).from_ms <= m->now_ms;
		running += other->add.key == job->add.key && is_in(other, MODEL_RUNNING) &&
			   !(for_certain && may_have_expired);
	}
	return m->settings.per_key && job->add.key && running >= m->settings.per_key;
}

static bool is_owed(const struct model *m, const struct model_job *job)
{
	const bool is_queued = is_in(job, MODEL_WAITING) || is_in(job, MODEL_RETRYING);
	return is_queued && job->status.due.to_ms <= m->now_ms && !m->is_paused && !is_key_full(m, job, false);
}

static bool is_new(const struct model_job *job) { return is_in(job, MODEL_WAITING) && !job->status.is_returned; }

/* Retries and new jobs of one priority may come in any order, and so may the keys of a group with a limit per key. A
 * retry may alternate with more urgent new jobs. */
static bool must_precede(const struct model *m, const struct model_job *a, const struct model_job *b)
{
	if (a->add.priority != b->add.priority)
		return a->add.priority < b->add.priority &&
		       (is_new(b) || !m->may_alternate || m->last_priority >= b->add.priority);
	if (!is_new(a) || !is_new(b) || b->status.is_redriven) return false;
	if (m->settings.per_key && a->add.key != b->add.key) return false;
	return a->status.is_redriven || a->status.due.to_ms < b->status.due.from_ms;
}

const struct model_job *model_owed_job(const struct model *m, const struct model_job *before)
{
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++)
		if (is_owed(m, job) && (!before || must_precede(m, job, before))) return job;
	return nullptr;
}

static const char *delivery_refusal(const struct model *m, const struct model_job *job, unsigned attempt)
{
	if (m->is_paused) return "the queue is paused";
	if (!is_unfinished(job)) return "the job has ended";
	if (is_in(job, MODEL_RUNNING)) return "its lease has not expired";
	if (job->status.due.from_ms > m->now_ms) return "it is not due";
	if (attempt != job->status.attempts + 1) return "the attempt is wrong";
	if (is_key_full(m, job, true)) return "its key is at the limit";
	return model_owed_job(m, job) ? "it overtakes another job" : nullptr;
}

/* ---- leases: leases.md ---- */

static void lease_restart_timeout(const struct model *m, struct model_lease *lease)
{
	const struct model_settings *s = &m->settings;
	if (s->job_timeout_ms) lease->renewed = window_in(m, s->job_timeout_ms, s->job_timeout_ms + s->ack_wait_ms);
}

const char *model_deliver(struct model *m, struct model_job *job, unsigned attempt, unsigned connection)
{
	if (job_timer(job).from_ms <= m->now_ms) job_fire(m, job);
	const char *refusal = delivery_refusal(m, job, attempt);
	if (refusal) return refusal;

	m->may_alternate = attempt == 1;
	m->last_priority = job->add.priority;
	/* guarantees.md: only the last attempt is stored before it is sent. */
	if (attempt < m->settings.max_deliveries) model_doubt(m, job);
	struct model_lease *lease = &m->leases[m->lease_count++];
	*lease = (struct model_lease) { .job = job, .connection = connection, .is_open = true };
	lease_restart_timeout(m, lease);
	job_move(job, MODEL_RUNNING, window_in(m, m->settings.ack_wait_ms, m->settings.ack_wait_ms));
	job->status.lease = lease;
	job->status.attempts = attempt;
	job->status.progress = 0;
	job->status.was_delivered = true;
	return nullptr;
}

/* A reply restarts the job timeout of its own lease, and of the later ones of the connection. */
static void leases_note_reply(struct model *m, struct model_lease *lease, enum model_verb verb)
{
	if (!lease->is_open) return;
	for (struct model_lease *l = lease; l < m->leases + m->lease_count; l++)
		if (l->is_open && l->connection == lease->connection) lease_restart_timeout(m, l);
	lease->is_open = verb == MODEL_HEARTBEAT;
}

/* groups.md: only an ack counts for an earlier delivery. */
bool model_reply(struct model *m, struct model_lease *lease, struct model_reply reply)
{
	struct model_job *job = lease->job;
	const bool may_have_nak = lease->has_nak || lease->has_new_leader;
	const bool is_ignored =
		reply.verb == MODEL_RELEASE ? may_have_nak : reply.verb == MODEL_HEARTBEAT && lease->has_nak;
	const bool is_too_late = is_in(job, MODEL_RETRYING) && is_ignored;
	const bool is_owner = job->status.lease == lease && !is_too_late;
	leases_note_reply(m, lease, reply.verb);
	if (reply.verb == MODEL_ACK && (is_unfinished(job) || is_in(job, MODEL_DEAD))) {
		job->status.result = reply.value;
		if (job->status.attempts == 0) job->status.attempts = 1; /* although it was released */
		job_finish(m, job, MODEL_COMPLETED);
	}
	if (!is_owner) return false;

	lease->has_nak |= reply.verb == MODEL_NAK;
	switch (reply.verb) {
	case MODEL_ACK: break;
	case MODEL_NAK: job_fail(m, job, window_in(m, 0, 0), reply.delay_ms); break;
	case MODEL_TERM: job_die(job, true); break;
	case MODEL_RELEASE: job_return(job, window_in(m, 0, 0), later(reply.delay_ms, 0)); break;
	case MODEL_HEARTBEAT:
		if (is_in(job, MODEL_RETRYING)) model_doubt(m, job);
		lease->is_uncounted = false;
		job->status.state = MODEL_RUNNING; /* also after its ack wait */
		job->status.due = window_in(m, m->settings.ack_wait_ms, m->settings.ack_wait_ms);
		if (reply.value) job->status.progress = reply.value;
		break;
	}
	return true;
}

void model_disconnect(struct model *m, unsigned connection, bool is_orderly)
{
	const struct model_settings *s = &m->settings;
	const struct model_window last_renewal = window_in(m, s->ack_wait_ms / 2, s->ack_wait_ms);
	bool is_oldest = true;
	for (struct model_lease *l = m->leases; l < m->leases + m->lease_count; l++) {
		if (l->connection != connection) continue;
		l->is_uncounted = is_orderly && l->is_open && !is_oldest && s->job_timeout_ms && s->max_deliveries > 1;
		l->renewed.from_ms = earlier(l->renewed.from_ms, last_renewal.from_ms);
		l->renewed.to_ms = earlier(l->renewed.to_ms, last_renewal.to_ms);
		is_oldest &= !l->is_open;
		l->is_open = false;
	}
}

/* ---- leaders: guarantees.md, "Redelivery after a crash" ---- */

void model_doubt(const struct model *m, struct model_job *job)
{
	if (job->unstored_until_ms < m->now_ms) job->stored = job->status;
	job->unstored_until_ms = m->now_ms + UNSTORED_MS + 20; /* and the time to store it */
}

void model_recover(struct model_job *job, int64_t crash_ms, enum model_state state, unsigned attempts)
{
	const bool is_current = is_in(job, state) && job->status.attempts == attempts;
	if (crash_ms <= job->unstored_until_ms && !is_current && job->stored.state == state) job->status = job->stored;
}

/* groups.md: "An outage does not count against the ack wait". */
void model_change_leader(struct model *m, struct model_window began)
{
	const int64_t ack_wait_ms = m->settings.ack_wait_ms;
	for (auto job = m->jobs; job < m->jobs + m->job_count; job++) {
		struct model_status *s = &job->status;
		s->progress = 0;
		if (s->lease) s->lease->has_new_leader = true;
		if (is_in(job, MODEL_RUNNING))
			s->due = (struct model_window) { began.from_ms + ack_wait_ms, began.to_ms + ack_wait_ms };
		if (is_in(job, MODEL_DELAYED)) s->due.to_ms = later(s->due.to_ms, began.to_ms);
	}
}
