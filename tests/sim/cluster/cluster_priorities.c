/* SPDX-License-Identifier: Apache-2.0 */
/* Priorities, limits for keys and rates in cluster_sim. Each history has a station of its own, and the checks of
 * cluster_backlog.h. A planted bug runs only the history that is meant to find it. */
#include "sim/cluster/cluster_backlog.h"

#include "thebes/consumer_pending.h"

static bool one_in(struct world *w, unsigned count) { return sim_below(w->sim, count) == 0; }

/* ---- random histories ---- */

static struct backlog_settings backlog_settings_draw(struct world *w)
{
	struct backlog_settings s = { .ack_wait_s = 2 };
	s.removes_acked = one_in(w, 2);
	s.is_filtered = one_in(w, 4);
	s.has_retry_delay = one_in(w, 3);
	s.max_ack_pending = one_in(w, 4) ? 12 : 0;
	s.rate = one_in(w, 6) ? "300/s" : NULL;
	return s;
}

static void backlog_run_beside_model(struct backlog *b)
{
	struct world *w = b->world;
	for (unsigned i = 0; i < 15 && !w->violation[0]; i++) {
		backlog_publish_random(b, (unsigned)sim_below(w->sim, 4));
		(void)backlog_fetch(b, 1 + (unsigned)sim_below(w->sim, 6));
		(void)backlog_finish_running(b);
		if (one_in(w, 12)) backlog_change_leader(b, one_in(w, 3));
	}
	backlog_compare_replicas(b);
}

static void backlog_meets_troubles(struct world *w, const char *station, struct backlog_settings settings)
{
	struct backlog *b = backlog_open(w, station, settings);
	if (one_in(w, 2)) backlog_add_second_group(b);
	backlog_publish_random(b, settings.is_ordered || !one_in(w, 4) ? 250 : 10);
	backlog_await_calls(b);
	for (unsigned round = 0; round < 3 && !w->violation[0]; round++) {
		struct backlog_troubles troubles = { .has_faults = !one_in(w, 3) };
		troubles.has_removals = one_in(w, 2);
		troubles.has_switches = one_in(w, 4);
		backlog_run_random(b, SECONDS(6), troubles);
		if (b->has_second_group && round == 1) {
			backlog_request(b, "CONSUMER.DELETE", ".second", "");
			b->has_second_group = false;
		}
		backlog_run_beside_model(b);
	}
	backlog_drain(b, 30);
	backlog_close(b);
}

static void urgent_jobs_overtake(struct world *w)
{
	struct backlog_settings s = backlog_settings_draw(w);
	s.has_priorities = true;
	backlog_meets_troubles(w, "urgent", s);
}

static void hot_key_is_limited(struct world *w)
{
	struct backlog_settings s = backlog_settings_draw(w);
	s.has_priorities = !one_in(w, 4);
	s.per_key = 1 + (unsigned)sim_below(w->sim, 3);
	backlog_meets_troubles(w, "limited", s);
}

static void hot_key_keeps_its_order(struct world *w)
{
	struct backlog_settings s = backlog_settings_draw(w);
	s.is_ordered = true;
	backlog_meets_troubles(w, "ordered", s);
}

/* ---- changes of the leader ---- */

static void finished_job_stays_finished(struct world *w)
{
	struct backlog *b = backlog_open(w, "finished", (struct backlog_settings) { .has_priorities = true });
	backlog_publish_random(b, 40);
	(void)backlog_fetch(b, 10);
	(void)backlog_finish_running(b);
	backlog_change_leader(b, one_in(w, 2));
	(void)backlog_fetch(b, 40);
	backlog_drain(b, 10);
	backlog_close(b);
}

/* The station is deleted with running and deferred jobs. */
static void running_jobs_keep_their_slots(struct world *w)
{
	struct backlog *b =
		backlog_open(w, "slots", (struct backlog_settings) { .has_priorities = true, .per_key = 2 });
	backlog_publish_random(b, 60);
	(void)backlog_fetch(b, 60);
	backlog_wait(b, MILLIS(500)); /* until the deliveries are logged */
	backlog_change_leader(b, one_in(w, 2));
	backlog_publish_random(b, 20);
	(void)backlog_fetch(b, 60);
	backlog_close(b);
}

static void elections_do_not_raise_rate(struct world *w)
{
	struct backlog *b = backlog_open(w, "paced", (struct backlog_settings) { .rate = "1/s" });
	uint64_t previous_ns = 0;
	backlog_publish_random(b, 10);
	for (unsigned round = 0; round < 5; round++) {
		const struct backlog_job *job = backlog_fetch(b, 1);
		if (!job) continue;
		if (job->delivered_ns < previous_ns + MILLIS(900)) /* the network delays some deliveries */
			world_violated(w, "RATE: two deliveries in %u ms",
				(unsigned)((job->delivered_ns - previous_ns) / NS_PER_MS));
		previous_ns = job->delivered_ns;
		sim_count(w->sim, "priorities: paced job");
		(void)backlog_finish_running(b);
		if (round % 2) backlog_change_leader(b, false);
	}
	backlog_close(b);
}

static bool group_has_applied_deliveries(void *arg)
{
	const struct backlog *b = arg;
	const struct machine *leader = stream_leader_machine(b->world, b->stream);
	for (const struct machine *m = b->world->machines; m < b->world->machines + b->world->machine_count; m++) {
		const struct consumer *c = m == leader ? NULL : backlog_group_on(b, m);
		if (c && consumer_pending_count(c)) return true;
	}
	return false;
}

/* One pull takes more jobs than an entry of the log can name, and its worker dies. */
static void leader_crashes_between_parts(struct world *w)
{
	enum { JOBS = 3000 };
	struct backlog *b =
		backlog_open(w, "parts", (struct backlog_settings) { .has_priorities = true, .ack_wait_s = 2 });
	for (unsigned i = 0; i < JOBS; i++) (void)backlog_publish(b, i % 2 ? 1 : 5, 0);
	(void)backlog_fetch(b, JOBS);
	sim_net(w->sim)->bytes_per_s = 200 * KIB;
	(void)sim_run_until(w->sim, group_has_applied_deliveries, b, MILLIS(350) + sim_below(w->sim, MILLIS(100)));
	struct machine *leader = backlog_await_leader(b);
	if (leader) sim_net_isolate(w->sim, leader->sim, SIM_CUT_RESET);
	sim_net(w->sim)->bytes_per_s = 0;
	backlog_change_leader(b, true);

	const struct consumer *c = backlog_group_on(b, backlog_await_leader(b));
	if (c) world_trace(w, "%zu deliveries have outlived their leader", consumer_pending_count(c));
	if (c && consumer_pending_count(c) % JOBS) sim_count(w->sim, "priorities: crash between two parts");
	backlog_read_stored(b);
	backlog_drain(b, 500);
	backlog_close(b);
}

/* ---- retries and flows ---- */

/* The key gets no new job before its retry, so that must not wait for the backlog of other keys. */
static void retry_does_not_hold_up_its_key(struct world *w)
{
	struct backlog *b =
		backlog_open(w, "retry", (struct backlog_settings) { .has_priorities = true, .per_key = 1 });
	struct backlog_job *failing = backlog_publish(b, 5, 1);
	if (backlog_fetch(b, 1)) backlog_answer(b, failing, "-NAK {\"delay\":500000000}");
	(void)backlog_publish(b, 5, 1);
	(void)backlog_fetch(b, 1);
	backlog_wait(b, SECONDS(1));
	(void)backlog_fetch(b, 1); /* the retry is due, and finds the slot taken */

	const struct backlog_job *urgent = backlog_publish(b, 1, 1);
	for (unsigned i = 0; i < 20; i++) (void)backlog_publish(b, 3, 0);
	for (unsigned i = 0; i < 3; i++) {
		(void)backlog_finish_running(b);
		(void)backlog_fetch(b, 1);
	}
	if (!urgent->delivered_ns) world_violated(w, "PRIORITY ORDER: an urgent job waits for a less urgent backlog");
	backlog_close(b);
}

static void urgent_job_passes_retries_of_its_key(struct world *w)
{
	struct backlog *b =
		backlog_open(w, "passes", (struct backlog_settings) { .has_priorities = true, .per_key = 1 });
	for (unsigned i = 0; i < 6; i++) {
		(void)backlog_publish(b, 5, 1);
		struct backlog_job *job = backlog_fetch(b, 1);
		if (job) backlog_answer(b, job, "-NAK 3s");
	}
	backlog_wait(b, SECONDS(3));
	if (one_in(w, 2)) backlog_change_leader(b, false);
	(void)backlog_fetch(b, 2); /* one retry runs, and the others wait for its slot */

	const struct backlog_job *urgent = backlog_publish(b, 1, 1);
	(void)backlog_finish_running(b);
	if (backlog_fetch(b, 1) != urgent) world_violated(w, "UNFAIR: an urgent job waits for the retries of its key");
	backlog_drain(b, 3);
	backlog_close(b);
}

/* Each job of the key 1 fails at once. Without a limit for keys, its retries come on top of its new jobs. */
static void failing_key_keeps_to_its_share(struct world *w)
{
	enum { KEYS = 4, DELIVERIES = 40 };
	struct backlog *b = backlog_open(
		w, "share", (struct backlog_settings) { .per_key = (unsigned)sim_below(w->sim, 2), .rate = "300/s" });
	unsigned failing_count = 0;
	for (unsigned i = 0; i < 2 * DELIVERIES; i++) (void)backlog_publish(b, 3, 1 + i % KEYS);
	for (unsigned i = 0; i < DELIVERIES; i++) {
		struct backlog_job *job = backlog_fetch(b, 1);
		if (job) backlog_answer(b, job, job->key == 1 ? "-NAK" : "+ACK");
		failing_count += job && job->key == 1;
		if (i != DELIVERIES / 2) continue;
		backlog_wait(b, MILLIS(500)); /* until the naks are logged */
		backlog_change_leader(b, one_in(w, 2));
	}
	if (failing_count > (b->settings.per_key ? DELIVERIES / 2 : DELIVERIES * 2 / 3))
		world_violated(w, "UNFAIR: a failing key has %u of %u deliveries", failing_count, DELIVERIES);
	backlog_drain(b, 10);
	backlog_close(b);
}

static void resent_job_counts_once_after_restart(struct world *w)
{
	struct backlog *b = backlog_open(w, "resent", (struct backlog_settings) { .has_priorities = one_in(w, 2) });
	backlog_publish_random(b, 5);
	struct backlog_job *job = backlog_fetch(b, 1);
	if (job) backlog_answer(b, job, "+TERM");
	backlog_await_calls(b);
	backlog_resend(b);
	(void)backlog_fetch(b, 5);
	backlog_wait(b, MILLIS(500));
	for (unsigned i = 0; i < w->machine_count; i++) machine_stop(&w->machines[i]);
	backlog_heal(b, SECONDS(7));
	backlog_read_stored(b);
	backlog_close(b);
}

/* While the ack commits, a pull makes the resent job pending, and the job then waits for its key. */
static void late_ack_ends_resent_job(struct world *w)
{
	struct backlog *b = backlog_open(w, "late", (struct backlog_settings) { .per_key = 1 });
	struct backlog_job *job = backlog_publish(b, 3, 1);
	if (backlog_fetch(b, 1)) backlog_answer(b, job, "+TERM");
	(void)backlog_publish(b, 3, 1);
	(void)backlog_fetch(b, 1);
	backlog_resend(b);

	backlog_pull(b, 0, 1, "\"expires\":500000000");
	backlog_answer(b, job, "+ACK");
	backlog_await_calls(b);
	backlog_drain(b, 1);
	backlog_close(b);
}

static uint64_t leader_msg_count(struct world *w, const char *stream)
{
	const struct machine *leader = stream_leader_machine(w, stream);
	struct stream_state state = { 0 };
	if (leader) stream_state(replica_of(leader, stream), &state);
	return state.msgs;
}

static bool lacks_flow_outputs(struct world *w, struct buf *what)
{
	const uint64_t inputs = leader_msg_count(w, "source$1"), outputs = leader_msg_count(w, "F");
	if (inputs == 0 || outputs != inputs)
		buf_printf(what, "FLOW %s: %u outputs of %u jobs", outputs > inputs ? "DOUBLED" : "LOST",
			(unsigned)outputs, (unsigned)inputs);
	return what->n > 0;
}

/* A flow sorts each batch, so the limit of the station keeps its batches smaller than the backlog. */
static void flow_reads_every_level(struct world *w)
{
	struct backlog *b = backlog_open(w, "source",
		(struct backlog_settings) { .max_ack_pending = 20, .has_priorities = true, .ack_wait_s = 2 });
	backlog_publish_random(b, 100);
	backlog_await_calls(b);
	world_request(w, "$JS.API.STREAM.CREATE.F", "{\"name\":\"F\",\"num_replicas\":3}", "config");
	world_request(w, "$JS.API.THEBES.OBJECT.PUT.flow.copy", "{\"fields\":{\"from\":[\"source\"],\"to\":\"F\"}}",
		"success");
	backlog_run_random(b, SECONDS(4), (struct backlog_troubles) { .has_faults = true });
	world_await(w, false, lacks_flow_outputs);
	backlog_close(b);
}

void priorities_run(struct world *w)
{
	static const struct {
		void (*run)(struct world *w);
		const char *bugs;
	} histories[] = {
		{ finished_job_stays_finished, "bug_ahead_forgotten" },
		{ running_jobs_keep_their_slots, "bug_order_keys_forgotten" },
		{ elections_do_not_raise_rate, "bug_rate_starts_full" },
		{ retry_does_not_hold_up_its_key, "" },
		{ urgent_job_passes_retries_of_its_key, "" },
		{ failing_key_keeps_to_its_share, "bug_retries_go_first" },
		{ resent_job_counts_once_after_restart, "" },
		{ late_ack_ends_resent_job, "" },
		{ leader_crashes_between_parts, "bug_part_moves_position" },
		{ urgent_jobs_overtake, "bug_urgent_moves_position bug_lanes_ignored" },
		{ hot_key_is_limited, "" },
		{ hot_key_keeps_its_order, "" },
		{ flow_reads_every_level, "bug_pump_uses_lanes" },
	};
	bool is_own_bug = false;
	w->has_load = false;
	for (size_t i = 0; w->bug && i < COUNT_OF(histories); i++)
		is_own_bug |= strstr(histories[i].bugs, w->bug) != NULL;
	for (size_t i = 0; i < COUNT_OF(histories) && !w->violation[0]; i++)
		if (!is_own_bug || strstr(histories[i].bugs, w->bug)) histories[i].run(w);
}
