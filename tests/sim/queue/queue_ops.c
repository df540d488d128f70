/* SPDX-License-Identifier: Apache-2.0 */
/* The operations of queue_sim. Each acts on the queue and on the model, and compares their answers. One that finds
 * nothing to act on returns false. */
#include "sim/queue/queue_world.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

constexpr unsigned ID_COUNT = 6;
constexpr unsigned KEY_COUNT = 2;
constexpr unsigned RECENT_COUNT = 8;
constexpr unsigned JOB_ID_TAKEN = 15650;

static void expect_success(struct world *w, bool is_ok)
{
	if (!is_ok) world_fail(w, "the request fails, with the status %u", w->status);
}

static void expect_outcome(struct world *w, const char *outcome, const char *wanted)
{
	world_note(w, "  %s", outcome);
	if (strcmp(outcome, wanted) != 0) world_fail(w, "the outcome is %s, and in the model %s", outcome, wanted);
}

static int64_t draw_delay_ms(struct world *w) { return 1000 * (int64_t)(1 + world_draw(w, 40)); }

/* Draws a job in this state, or one of the recent ones if none has it. */
static struct model_job *draw_job(struct world *w, enum model_state state)
{
	struct model *m = &w->model;
	if (!m->job_count) return nullptr;
	const unsigned first = world_draw(w, m->job_count);
	for (unsigned i = 0; i < m->job_count; i++) {
		struct model_job *job = &m->jobs[(first + i) % m->job_count];
		if (job->status.state == state) return job;
	}
	return &m->jobs[m->job_count - 1 - first % RECENT_COUNT];
}

/* ---- leaders ---- */

static unsigned leader_await(struct world *w, unsigned former)
{
	for (const int64_t until_ms = world_now_ms(w) + 8000; world_now_ms(w) < until_ms; world_run(w, 100)) {
		worker_connect(&w->admin);
		if (!w->admin.peer.is_open || !world_ask(w, "$JS.API.CONSUMER.INFO.q$1.workers", "{}")) continue;
		const char *name = json_get_text(w->json, "cluster.leader");
		const unsigned leader = *name ? (unsigned)(name[1] - '0') : 0;
		if (leader != former) return leader;
	}
	world_fail(w, "the queue has no leader");
}

static unsigned leader_find(struct world *w) { return leader_await(w, BED_NODES_MAX); }

/* Starts the node again, and waits until the cluster can lose the next one. */
static void node_revive(struct world *w, unsigned node)
{
	for (unsigned i = 0; i <= WORKER_COUNT; i++) {
		struct queue_client *worker = i < WORKER_COUNT ? &w->workers[i] : &w->admin;
		if (worker->node == node && worker->peer.is_open) worker_close(worker, false);
	}
	if (w->bed.node_count == 1) world_run(w, draw_delay_ms(w));
	bed_restart(&w->bed, node);
}

/* leases.md, "Limits": without renewal, a new leader may mistake a reply to an earlier delivery. So none is sent. */
static void leader_note_change(struct world *w, int64_t from_ms)
{
	struct model *m = &w->model;
	model_change_leader(m, (struct model_window) { from_ms, world_now_ms(w) + MODEL_SLACK_MS });
	for (unsigned i = 0; i < m->lease_count && !m->settings.job_timeout_ms; i++) {
		const struct model_status *s = &m->leases[i].job->status;
		if (s->lease != &m->leases[i] && (s->is_returned || s->is_redriven)) w->receipts[i].worker = nullptr;
	}
}

static bool node_is_back(struct world *w, unsigned node)
{
	struct bed_node *n = &w->bed.nodes[node];
	uint16_t port;
	if (sim_node_state(n->machine) != SIM_UP) return false;
	return w->bed.node_count == 1 ||
	       (bed_is_ready(&w->bed, node) && !cluster_missing_route(&n->node.cluster, &port));
}

static void leader_replace(struct world *w, unsigned node, int64_t ended_ms)
{
	node_revive(w, node);
	const int64_t from_ms = w->bed.node_count == 1 ? world_now_ms(w) : ended_ms;
	while (!node_is_back(w, node)) {
		if (world_now_ms(w) > from_ms + 8000) world_fail(w, "n%u does not become ready", node);
		world_run(w, 50);
	}
	(void)leader_find(w);
	checks_recover(w, ended_ms);
	leader_note_change(w, from_ms);
}

static void leader_crash(struct world *w, unsigned leader)
{
	const bool loses_power = world_draw(w, 2);
	world_note(w, "n%u %s", leader, loses_power ? "loses power" : "is killed");
	sim_node_crash(w->bed.nodes[leader].machine, loses_power ? SIM_POWER : SIM_KILL);
	leader_replace(w, leader, world_now_ms(w));
}

static bool op_crash(struct world *w)
{
	leader_crash(w, leader_find(w));
	return true;
}

static void forget_doubts(struct world *w)
{
	for (unsigned i = 0; i < w->model.job_count; i++) w->model.jobs[i].unstored_until_ms = 0;
}

static bool op_restart(struct world *w)
{
	const unsigned leader = leader_find(w);
	const int64_t began_ms = world_now_ms(w);
	world_note(w, "n%u restarts", leader);
	forget_doubts(w);
	bed_stop(&w->bed, leader);
	while (sim_node_state(w->bed.nodes[leader].machine) != SIM_DOWN) world_run(w, 10);
	leader_replace(w, leader, began_ms);
	return true;
}

static bool op_step_down(struct world *w)
{
	if (w->bed.node_count == 1) return false;
	const unsigned leader = leader_find(w);
	const int64_t began_ms = world_now_ms(w);
	world_note(w, "n%u steps down", leader);
	forget_doubts(w);
	expect_success(w, world_ask(w, "$JS.API.STREAM.LEADER.STEPDOWN.q$1", "{}"));
	(void)leader_await(w, leader);
	leader_note_change(w, began_ms);
	return true;
}

/* ---- producers ---- */

/* Returns the outcome. The payload is the job's number. */
static const char *job_publish(struct world *w, unsigned number, struct model_add add, int64_t message_id)
{
	struct buf headers = {};
	buf_printf(&headers, "Nats-Msg-Id: %" PRId64 "\r\n", message_id);
	if (add.id) buf_printf(&headers, "Thebes-Job-Id: id-%u\r\n", add.id);
	if (add.if_exists)
		buf_printf(&headers, "Thebes-If-Exists: %s\r\n", add.if_exists == MODEL_KEEP ? "keep" : "replace");
	if (add.key) buf_printf(&headers, "Thebes-Key: key-%u\r\n", add.key);
	if (add.priority != 3) buf_printf(&headers, "Thebes-Priority: %u\r\n", add.priority);
	if (add.delay_ms) buf_printf(&headers, "Thebes-Delay: %" PRId64 "ms\r\n", add.delay_ms);
	char payload[16];
	(void)snprintf(payload, sizeof payload, "%u", number);
	world_send(&w->admin, "q", buf_str(&headers), payload);
	buf_deinit(&headers);

	const bool is_ok = world_await(w);
	if (json_get_count(w->json, "error.err_code") == JOB_ID_TAKEN) return "exists";
	expect_success(w, is_ok);
	if (json_get_field(w->json, "outcome")) return json_get_text(w->json, "outcome");
	return json_get_flag(w->json, "duplicate") ? "duplicate" : "added";
}

static bool op_add(struct world *w)
{
	struct model *m = &w->model;
	const unsigned number = m->job_count;
	if (number == MODEL_JOBS_MAX) return false;

	struct model_add add = { .priority = 3 };
	if (world_draw(w, 3)) add.id = 1 + world_draw(w, ID_COUNT);
	add.key = add.id ? add.id % (KEY_COUNT + 1) : world_draw(w, KEY_COUNT + 1); /* one id, one key */
	if (add.id) add.if_exists = world_draw(w, 3);
	if (add.id && world_draw(w, 3) == 0) add.delay_ms = draw_delay_ms(w);
	if (m->settings.has_priorities) add.priority = 1 + 2 * world_draw(w, 3);
	world_note(w, "add job %u: id %u, if_exists %d, key %u, priority %u, delay %" PRId64 " ms", number, add.id,
		add.if_exists, add.key, add.priority, add.delay_ms);

	const char *outcome = job_publish(w, number, add, m->now_ms);
	expect_outcome(w, outcome, model_add(m, add));
	if (strcmp(outcome, "kept") == 0)
		expect_outcome(
			w, json_get_text(w->json, "state"), model_state_name(model_id_owner(m, add.id)->status.state));
	w->seqs[number] = json_get_count(w->json, "seq");
	return true;
}

static bool op_add_again(struct world *w)
{
	const struct model_job *job = draw_job(w, world_draw(w, 2) ? MODEL_CANCELLED : MODEL_STATE_COUNT);
	if (!job || !model_is_duplicate(&w->model, job)) return false;
	const unsigned number = (unsigned)(job - w->model.jobs);
	world_note(w, "add job %u again", number);
	expect_outcome(w, job_publish(w, number, job->add, job->added_ms), "duplicate");
	return true;
}

/* ---- workers ---- */

static bool op_pull(struct world *w)
{
	struct queue_client *worker = &w->workers[world_draw(w, WORKER_COUNT)];
	if (worker->wanted || w->model.lease_count + ARRIVALS_MAX > MODEL_LEASES_MAX) return false;
	const unsigned count = 1 + world_draw(w, 3);
	const int64_t expires_ms = world_draw(w, 2) ? 500 : draw_delay_ms(w);
	worker_connect(worker);
	world_note(w, "worker %td at n%u pulls %u for %" PRId64 " ms", worker - w->workers, worker->node, count,
		expires_ms);
	worker_pull(worker, count, expires_ms);
	return true;
}

static bool op_pull_and_crash(struct world *w)
{
	const unsigned leader = leader_find(w);
	if (!model_owed_job(&w->model, nullptr) || !op_pull(w)) return false;
	checks_run(w, 0);
	leader_crash(w, leader);
	return true;
}

/* Draws a delivery: mostly one that owns its job, or else a recent one. */
static struct model_lease *draw_lease(struct world *w)
{
	struct model *m = &w->model;
	if (!m->lease_count) return nullptr;
	struct model_lease *lease = &m->leases[m->lease_count - 1 - world_draw(w, m->lease_count) % RECENT_COUNT];
	if (world_draw(w, 5)) lease = draw_job(w, MODEL_RUNNING)->status.lease;
	return lease && w->receipts[lease - m->leases].worker ? lease : nullptr;
}

static void reply_send(struct world *w, const struct receipt *receipt, struct model_reply reply)
{
	static const char *const verbs[] = { "+ACK", "-NAK", "+TERM", "-NAK thebes_return", "+WPI" };
	struct buf headers = {}, body = {};
	buf_append_str(&body, verbs[reply.verb]);
	if (reply.delay_ms >= 0 && reply.verb == MODEL_NAK)
		buf_printf(&body, " {\"delay\":%" PRId64 "}", reply.delay_ms * 1'000'000);
	if (reply.delay_ms > 0 && reply.verb == MODEL_RELEASE) buf_printf(&body, " %" PRId64 "ms", reply.delay_ms);
	if (reply.value && reply.verb == MODEL_ACK)
		buf_printf(&headers, "Thebes-Result: " RESULT_FORMAT "\r\n", reply.value);
	if (reply.value && reply.verb == MODEL_HEARTBEAT) buf_printf(&headers, "Thebes-Progress: %u\r\n", reply.value);
	if (reply.verb == MODEL_HEARTBEAT) buf_append_str(&headers, "Thebes-Lease: check\r\n");

	world_note(w, "worker %td replies to delivery %td of job %u: %s, value %u", receipt->worker - w->workers,
		receipt - w->receipts, receipt->job, buf_str(&body), reply.value);
	world_send(receipt->worker, receipt->ack_subject, buf_str(&headers), buf_str(&body));
	buf_deinit(&headers);
	buf_deinit(&body);
}

static struct model_reply draw_reply(struct world *w, enum model_verb verb)
{
	struct model_reply reply = { .verb = verb, .delay_ms = -1 };
	if (world_draw(w, 2)) reply.value = 1 + world_draw(w, 99);
	if (world_draw(w, 3) == 0) reply.delay_ms = world_draw(w, 4) ? draw_delay_ms(w) : 0;
	return reply;
}

static bool worker_reply(struct world *w, enum model_verb verb)
{
	struct model_lease *lease = draw_lease(w);
	if (!lease) return false;
	const struct receipt *receipt = &w->receipts[lease - w->model.leases];
	const struct model_reply reply = draw_reply(w, verb);

	worker_connect(receipt->worker);
	reply_send(w, receipt, reply);
	const bool is_confirmed = world_await(w);
	const bool is_owner = model_reply(&w->model, lease, reply);
	if (verb == MODEL_HEARTBEAT)
		expect_outcome(
			w, w->status == 409 ? "lease lost" : "lease held", is_owner ? "lease held" : "lease lost");
	else
		expect_success(w, is_confirmed);
	/* A confirmed reply is stored, and so is its delivery. */
	if (is_owner && verb != MODEL_HEARTBEAT) lease->job->unstored_until_ms = 0;
	if (!is_owner) sim_count(w->bed.sim, "late reply");
	return true;
}

static bool op_ack(struct world *w) { return worker_reply(w, MODEL_ACK); }
static bool op_nak(struct world *w) { return worker_reply(w, MODEL_NAK); }
static bool op_term(struct world *w) { return worker_reply(w, MODEL_TERM); }
static bool op_release(struct world *w) { return worker_reply(w, MODEL_RELEASE); }
static bool op_heartbeat(struct world *w) { return worker_reply(w, MODEL_HEARTBEAT); }

/* The worker and the leader die before the reply is confirmed. */
static bool op_reply_and_crash(struct world *w)
{
	struct model_lease *lease = draw_lease(w);
	if (!lease || lease->job->status.state != MODEL_RUNNING || lease->job->status.lease != lease) return false;
	if (world_has_pull(w) || lease->job->unstored_until_ms >= w->model.now_ms) return false;
	const struct receipt *receipt = &w->receipts[lease - w->model.leases];
	const struct model_reply reply = draw_reply(w, world_draw(w, MODEL_HEARTBEAT));
	const unsigned leader = leader_find(w);

	worker_connect(receipt->worker);
	reply_send(w, receipt, reply);
	model_doubt(&w->model, lease->job);
	(void)model_reply(&w->model, lease, reply);
	world_run(w, world_draw(w, 3));
	worker_close(receipt->worker, false);
	leader_crash(w, leader);
	return true;
}

static bool worker_leave(struct world *w, bool is_orderly)
{
	struct queue_client *worker = &w->workers[world_draw(w, WORKER_COUNT)];
	if (!worker->peer.is_open) return false;
	world_note(w, "worker %td %s", worker - w->workers, is_orderly ? "unsubscribes and closes" : "closes");
	worker_close(worker, is_orderly);
	checks_run(w, MODEL_SLACK_MS); /* until it is stored which attempts do not count */
	return true;
}

static bool op_worker_dies(struct world *w) { return worker_leave(w, false); }
static bool op_worker_stops(struct world *w) { return worker_leave(w, true); }

/* Only a single node is cheap enough to wait for the default job timeout. */
static bool op_silence(struct world *w)
{
	int64_t ms = world_draw(w, 2) ? draw_delay_ms(w) : 3000;
	if (w->bed.node_count == 1 && model_count(&w->model, MODEL_RUNNING) && world_draw(w, 16) == 0)
		ms = w->model.settings.job_timeout_ms;
	world_note(w, "silence for %" PRId64 " ms", ms);
	for (const int64_t until_ms = world_now_ms(w) + ms; world_now_ms(w) < until_ms;) {
		checks_run(w, 0);
		if (!model_is_settled(&w->model, 1000, false)) checks_compare(w); /* nothing happens too early */
		checks_run(w, 200);
	}
	return true;
}

/* ---- operators ---- */

static bool op_cancel(struct world *w)
{
	struct model_job *job = draw_job(w, MODEL_DELAYED + world_draw(w, 5));
	if (!job) return false;
	char address[64];
	world_note(w, "cancel job %td", job - w->model.jobs);
	expect_success(
		w, world_ask(w, STATION_API "CANCEL", "{\"station\":\"q\",%s}", world_job_address(w, job, &address)));
	const bool is_removed = json_get_flag(json_array_get(json_get_field(w->json, "jobs"), 0), "removed");
	const char *outcome = job->status.was_delivered ? "already_delivered" : "cancelled";
	expect_outcome(w, is_removed ? json_get_text(w->json, "outcome") : "not removed",
		model_cancel(&w->model, job) ? outcome : "not removed");
	return true;
}

static bool op_retry(struct world *w)
{
	struct model_job *job = draw_job(w, MODEL_DELAYED + world_draw(w, 5));
	if (!job) return false;
	char address[64];
	if (world_names_by_id(w, job))
		(void)world_job_address(w, job, &address);
	else
		(void)snprintf(address, sizeof address, "\"jobs\":[\"1:%" PRIu64 "\"]", w->seqs[job - w->model.jobs]);
	world_note(w, "retry job %td", job - w->model.jobs);
	expect_success(w, world_ask(w, STATION_API "JOB_RETRY", "{\"station\":\"q\",%s}", address));
	expect_outcome(w, json_get_count(w->json, "retried") ? "retried" : "skipped",
		model_retry(&w->model, job) ? "retried" : "skipped");
	return true;
}

/* Sends DLS_RESEND or DLS_DROP for a dead letter. Returns its job, or nullptr if there is none. */
static struct model_job *dead_letter_request(struct world *w, const char *subject, bool *is_ok)
{
	struct model_job *job = draw_job(w, MODEL_DEAD);
	if (!job || job->status.state != MODEL_DEAD || !job->status.has_dead_letter) return nullptr;
	char address[64];
	world_note(w, "%s job %td", subject + strlen(STATION_API), job - w->model.jobs);
	expect_success(
		w, world_ask(w, STATION_API "JOB_GET", "{\"station\":\"q\",%s}", world_job_address(w, job, &address)));
	const uint64_t id = json_get_count(json_array_get(json_get_field(w->json, "jobs"), 0), "dead_letter.id");
	*is_ok = world_ask(w, subject, "{\"station\":\"q\",\"ids\":[\"1:%" PRIu64 "\"]}", id);
	return job;
}

static bool op_redrive(struct world *w)
{
	bool is_ok;
	struct model_job *job = dead_letter_request(w, STATION_API "DLS_RESEND", &is_ok);
	if (job)
		expect_outcome(w, is_ok ? "redriven" : "refused", model_retry(&w->model, job) ? "redriven" : "refused");
	return job;
}

static bool op_drop(struct world *w)
{
	bool is_ok;
	struct model_job *job = dead_letter_request(w, STATION_API "DLS_DROP", &is_ok);
	if (!job) return false;
	expect_success(w, is_ok);
	model_drop_dead_letter(job);
	return true;
}

static bool queue_pause(struct world *w, bool is_paused)
{
	if (w->model.is_paused == is_paused) return false;
	world_note(w, is_paused ? "pause" : "resume");
	expect_success(w, world_ask(w, "$JS.API.THEBES.GROUP.PAUSE", "{\"station\":\"q\",\"group\":\"workers\"%s}",
				  is_paused ? ",\"until\":\"2200-01-01T00:00:00Z\"" : ""));
	w->model.is_paused = is_paused;
	return true;
}

static bool op_pause(struct world *w) { return queue_pause(w, true); }
static bool op_resume(struct world *w) { return queue_pause(w, false); }

static bool op_purge(struct world *w)
{
	/* dead-letters.md: a redriven job may start during a purge, which has freed its key. */
	if (w->model.settings.per_key && world_has_pull(w)) return false;
	world_note(w, "purge");
	expect_success(w, world_ask(w, STATION_API "QUEUE_PURGE", "{\"station\":\"q\",\"accept_loss\":true}"));
	model_purge(&w->model);
	return true;
}

static const struct operation {
	const char *name;
	unsigned weight;
	bool (*run)(struct world *w);
} operations[] = {
	{ "add", 36, op_add },
	{ "add again", 6, op_add_again },
	{ "pull", 40, op_pull },
	{ "ack", 12, op_ack },
	{ "nak", 24, op_nak },
	{ "term", 6, op_term },
	{ "release", 8, op_release },
	{ "heartbeat", 10, op_heartbeat },
	{ "worker dies", 4, op_worker_dies },
	{ "worker stops", 5, op_worker_stops },
	{ "silence", 10, op_silence },
	{ "cancel", 6, op_cancel },
	{ "retry", 10, op_retry },
	{ "redrive", 6, op_redrive },
	{ "drop", 4, op_drop },
	{ "pause", 2, op_pause },
	{ "resume", 20, op_resume },
	{ "purge", 1, op_purge },
	{ "step-down", 3, op_step_down },
	{ "restart", 2, op_restart },
	{ "crash", 2, op_crash },
	{ "pull and crash", 3, op_pull_and_crash },
	{ "reply and crash", 6, op_reply_and_crash },
};

void ops_run_one(struct world *w)
{
	unsigned total = 0;
	for (size_t i = 0; i < COUNT_OF(operations); i++) total += operations[i].weight;

	const struct operation *op;
	do {
		op = operations;
		for (unsigned at = world_draw(w, total); at >= op->weight; op++) at -= op->weight;
		w->model.now_ms = world_now_ms(w);
	} while (!op->run(w));
	sim_count(w->bed.sim, op->name);
}
