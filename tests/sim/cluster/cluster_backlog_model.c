/* SPDX-License-Identifier: Apache-2.0 */
/* The model of a backlog is the array of its jobs, which each check searches in full. Faults leave the outcome of calls open,
 * so it takes two facts from the leader: which jobs are stored, and which are pending. */
#include "sim/cluster/cluster_backlog.h"

#include "thebes/consumer_pending.h"
#include "thebes/consumer_status.h"
#include "thebes/priorities.h"

#define BACKLOG_PATIENCE_NS SECONDS(300) /* jumps of the clocks prolong delays */

/* ---- the servers ---- */

struct consumer *backlog_group_on(const struct backlog *b, const struct machine *m)
{
	if (!m || !replica_of(m, b->stream)) return NULL;
	const struct station *s =
		stations_find(&machine_node(m)->jetstream.stations, SLICE("$G"), slice_of_str(b->stream));
	return consumers_find(station_consumers(s), SLICE("g"));
}

/* Returns false after a violation. */
static bool backlog_await(struct backlog *b, bool (*is_reached)(struct backlog *b), const char *violation)
{
	struct world *w = b->world;
	const uint64_t until = sim_now_ns(w->sim) + BACKLOG_PATIENCE_NS;
	while (!w->violation[0] && !is_reached(b)) {
		if (sim_now_ns(w->sim) > until) world_violated(w, "%s %s", violation, b->stream);
		backlog_wait(b, MILLIS(10));
	}
	return !w->violation[0];
}

static struct stream_state backlog_state(struct backlog *b)
{
	const struct machine *leader = stream_leader_machine(b->world, b->stream);
	struct stream_state state = { .msgs = UINT64_MAX, .delayed_count = 1 };
	if (leader) stream_state(replica_of(leader, b->stream), &state);
	return state;
}

static bool backlog_has_leader(struct backlog *b) { return stream_leader_machine(b->world, b->stream) != NULL; }
static bool backlog_has_no_delays(struct backlog *b) { return backlog_state(b).delayed_count == 0; }
static bool backlog_is_empty(struct backlog *b) { return backlog_state(b).msgs == 0; }

struct machine *backlog_await_leader(struct backlog *b)
{
	return backlog_await(b, backlog_has_leader, "STUCK: no leader of") ? stream_leader_machine(b->world, b->stream)
									   : NULL;
}

static bool backlog_has_equal_replicas(struct backlog *b)
{
	const struct machine *leader = stream_leader_machine(b->world, b->stream);
	for (unsigned i = 0; leader && i < b->world->machine_count; i++) {
		const struct stream *s = replica_of(&b->world->machines[i], b->stream);
		if (s && stream_hash(s) != stream_hash(replica_of(leader, b->stream))) return false;
	}
	return leader != NULL;
}

void backlog_compare_replicas(struct backlog *b) { (void)backlog_await(b, backlog_has_equal_replicas, "DIVERGED:"); }

/* ---- jobs ---- */

static unsigned job_number(const struct backlog *b, const struct backlog_job *job) { return (unsigned)(job - b->jobs); }

static void job_violates(const struct backlog *b, const struct backlog_job *job, const char *violation)
{
	world_violated(b->world, "%s job %u of %s (sequence %llu, level %u, key %u)", violation, job_number(b, job),
		b->stream, (unsigned long long)job->seq, job->priority, job->key);
}

static bool job_is_excluded(const struct backlog *b, const struct backlog_job *job)
{
	return b->settings.is_filtered && job_number(b, job) % 10 == 3;
}

static bool job_must_be_stored(const struct backlog *b, const struct backlog_job *job)
{
	return job->is_stored && !job->is_ack_sent && !job->may_be_removed && job->seq >= b->purged_below_seq &&
	       !job_is_excluded(b, job);
}

static bool job_is_unfinished(const struct backlog *b, const struct backlog_job *job)
{
	return job->is_live && !job->is_ack_sent && !job_is_excluded(b, job);
}

/* Its ack has no confirmation, or it has left the stream and may be a dead letter. */
static bool job_may_have_ended(const struct backlog_job *job)
{
	return !job->done_ns && (job->is_live ? job->is_ack_sent : job->was_refused);
}

static bool job_is_new(const struct backlog_job *job) { return !job->is_pending && !job->was_refused; }

/* ---- deliveries ---- */

static unsigned backlog_key_limit(const struct backlog *b) { return b->settings.is_ordered ? 1 : b->settings.per_key; }

/* Keys take turns within a level. */
static bool job_precedes(const struct backlog *b, const struct backlog_job *job, const struct backlog_job *other)
{
	if (b->settings.has_priorities && job->priority != other->priority) return job->priority < other->priority;
	return job->seq < other->seq && (!backlog_key_limit(b) || job->key == other->key);
}

/* Returns a new job that could run, and precedes `other` unless that is NULL. A key may wait for the turn of a retry. */
static const struct backlog_job *backlog_find_ready(const struct backlog *b, const struct backlog_job *other)
{
	const struct backlog_job *end = b->jobs + b->job_count;
	const unsigned limit = backlog_key_limit(b);
	unsigned begun[BACKLOG_KEYS] = { 0 };
	for (const struct backlog_job *job = b->jobs; job < end; job++)
		if (!job->done_ns && !job_is_new(job)) begun[job->key] += job->is_running ? 1 : limit;
	for (const struct backlog_job *job = b->jobs; job < end; job++) {
		const bool has_slot =
			!limit || !job->key || begun[job->key] < limit || (other && other->key == job->key);
		if (has_slot && job_is_unfinished(b, job) && job_is_new(job) && (!other || job_precedes(b, job, other)))
			return job;
	}
	return NULL;
}

static void backlog_check_key(const struct backlog *b, const struct backlog_job *job)
{
	const uint64_t now_ns = sim_now_ns(b->world->sim);
	const uint64_t running_ns = b->settings.ack_wait_s ? SECONDS(b->settings.ack_wait_s) / 2 : UINT64_MAX;
	unsigned running_count = 0;
	for (const struct backlog_job *other = b->jobs; other < b->jobs + b->job_count; other++) {
		if (other == job || other->key != job->key || !job_must_be_stored(b, other)) continue;
		running_count += other->is_running && now_ns - other->delivered_ns < running_ns;
		if (b->settings.is_ordered && other->seq && other->seq < job->seq && !other->was_refused)
			job_violates(b, other, "KEY ORDER: a later one overtakes");
	}
	if (running_count >= backlog_key_limit(b) && !b->troubles.has_faults && !b->troubles.has_switches)
		job_violates(b, job, "KEY LIMIT: no slot is free for");
}

void backlog_check_delivery(struct backlog *b, const struct backlog_job *job, uint64_t pulled_ns)
{
	if (job->done_ns && job->done_ns <= pulled_ns) job_violates(b, job, "PRIORITY REPEATED:");
	if (job_is_excluded(b, job)) job_violates(b, job, "PRIORITY FILTER:");
	if (job->key && backlog_key_limit(b)) backlog_check_key(b, job);
	if (job->was_refused) sim_count(b->world->sim, "priorities: job resent");
	if (b->is_random || !job_is_new(job)) return;

	const struct backlog_job *overtaken = backlog_find_ready(b, job);
	if (overtaken) job_violates(b, overtaken, "PRIORITY ORDER: another one overtakes");
	sim_count(b->world->sim, "priorities: order compared");
}

struct backlog_job *backlog_fetch(struct backlog *b, unsigned batch)
{
	backlog_await_calls(b);
	const struct consumer *c = backlog_group_on(b, backlog_await_leader(b));
	if (!c) return NULL;
	for (struct backlog_job *job = b->jobs; job < b->jobs + b->job_count; job++)
		job->is_pending = !job->done_ns && consumer_is_pending(c, job->seq);

	b->last_delivered = NULL;
	backlog_pull(b, 0, batch, b->settings.max_ack_pending ? "\"expires\":20000000" : "\"no_wait\":true");
	backlog_await_calls(b);
	const struct backlog_job *ready = b->last_status == 404 ? backlog_find_ready(b, NULL) : NULL;
	if (ready) job_violates(b, ready, "PRIORITY IDLE: a pull misses");
	return b->last_delivered;
}

/* ---- counts ---- */

/* Returns the number of jobs that the group counts. If `is_first`, that settles how many of the doubtful ones have ended. */
static uint64_t backlog_check_count(struct backlog *b, bool is_first)
{
	uint64_t unfinished = 0, doubtful = 0, excluded = 0;
	struct consumer_status status;
	backlog_request(b, "CONSUMER.INFO", ".g", ""); /* waits for a count that reads the disk */
	struct consumer *c = backlog_group_on(b, backlog_await_leader(b));
	if (!c) return 0;
	consumer_counts(c, &status);
	if (status.ahead) sim_count(b->world->sim, "priorities: count with jobs ahead");
	if (status.waiting_for_key > 64) sim_count(b->world->sim, "priorities: count with a hot key");
	for (const struct backlog_job *job = b->jobs; job < b->jobs + b->job_count; job++) {
		unfinished += job_is_unfinished(b, job);
		doubtful += job_may_have_ended(job);
		excluded += job->is_live && job_is_excluded(b, job);
		if (job_is_unfinished(b, job) && !job->was_refused && job->seq <= status.floor_sseq)
			job_violates(b, job, "PRIORITY LOST: the ack floor has passed");
	}

	const uint64_t lag = consumer_status_lag(&status);
	world_trace(b->world,
		"count: %u unread, %u unacknowledged, %u ahead, %u dead; the model: %u unfinished, %u doubtful, %u "
		"excluded",
		(unsigned)status.unread, (unsigned)status.unacknowledged, (unsigned)status.ahead,
		(unsigned)status.dead_letters, (unsigned)unfinished, (unsigned)doubtful, (unsigned)excluded);
	const bool is_exact = !is_first && !b->settings.is_filtered;
	if (is_exact ? lag != unfinished + b->unconfirmed_count
		     : lag < unfinished || lag > unfinished + doubtful + excluded)
		world_violated(b->world,
			"PRIORITY %s: the group of %s counts %u jobs; %u are unfinished, and %u doubtful",
			lag < unfinished ? "LOST" : "COUNT", b->stream, (unsigned)lag, (unsigned)unfinished,
			(unsigned)doubtful);
	b->unconfirmed_count = lag - unfinished;
	return lag;
}

static void backlog_note_stored(struct backlog *b, const struct stream_msg *m)
{
	uint64_t number = UINT64_MAX;
	if (slice_to_u64(m->payload, &number) != OK || number >= b->job_count || b->jobs[number].is_live) {
		world_violated(b->world, "INVENTED: sequence %llu of %s", (unsigned long long)m->seq, b->stream);
		return;
	}
	struct backlog_job *job = &b->jobs[number];
	const unsigned priority = priority_of_subject(b->stream, m->subject);
	if (priority != job->priority && !b->has_switched) job_violates(b, job, "PRIORITY ORDER: another level has");
	job->is_live = job->is_stored = true;
	job->seq = m->seq;
	job->priority = priority;
}

void backlog_read_stored(struct backlog *b)
{
	if (!backlog_await(b, backlog_has_no_delays, "STUCK: a delayed job of")) return;
	struct machine *leader = backlog_await_leader(b);
	struct stream *s = replica_of(leader, b->stream);
	const struct stream_state state = backlog_state(b);
	for (struct backlog_job *job = b->jobs; job < b->jobs + b->job_count; job++) {
		job->is_live = job->is_running = false;
		job->answer_ns = 0;
	}
	for (uint64_t seq = u64_max(state.first_seq, 1); seq <= state.last_seq; seq++) {
		struct stream_read read = { .from = seq, .max_msgs = 256, .max_bytes = MIB };
		if (!stream_is_live(s, seq) || !replica_read(leader, s, &read)) continue;
		for (uint32_t i = 0; i < read.count; i++) backlog_note_stored(b, &read.msgs[i]);
		seq = read.msgs[read.count - 1].seq;
		stream_read_release(&read);
	}
	for (const struct backlog_job *job = b->jobs; job < b->jobs + b->job_count; job++)
		if (job_must_be_stored(b, job) && !job->is_live && !job->was_refused)
			job_violates(b, job, "PRIORITY LOST: the station lacks");
	(void)backlog_check_count(b, true);
}

uint64_t backlog_finish_running(struct backlog *b)
{
	for (struct backlog_job *job = b->jobs; job < b->jobs + b->job_count; job++) {
		if (!job->is_running) continue;
		b->unconfirmed_count -= job_may_have_ended(job);
		backlog_answer(b, job, "+ACK");
	}
	backlog_await_calls(b);
	return backlog_check_count(b, false);
}

void backlog_drain(struct backlog *b, unsigned batch_max)
{
	struct world *w = b->world;
	uint64_t progress_ns = sim_now_ns(w->sim);
	while (!w->violation[0] && backlog_finish_running(b) > 0) {
		if (backlog_fetch(b, 1 + (unsigned)sim_below(w->sim, batch_max)))
			progress_ns = sim_now_ns(w->sim);
		else if (sim_now_ns(w->sim) > progress_ns + BACKLOG_PATIENCE_NS)
			world_violated(
				w, "PRIORITY COUNT: the group of %s counts jobs that it does not deliver", b->stream);
		else
			backlog_wait(b, MILLIS(500));
	}
	for (const struct backlog_job *job = b->jobs; job < b->jobs + b->job_count; job++)
		if (job_must_be_stored(b, job)) job_violates(b, job, "PRIORITY LOST: no worker has finished");
	if (backlog_fetch(b, 1)) job_violates(b, b->last_delivered, "PRIORITY COUNT: the group has not counted");
	if (b->settings.removes_acked)
		(void)backlog_await(b, backlog_is_empty, "PRIORITY COUNT: finished jobs stay in");
	backlog_compare_replicas(b);
}
