/* SPDX-License-Identifier: Apache-2.0 */
/* Leases in cluster_sim --retries 1, after its faults have ended. A worker hangs beyond the ack wait, and a second one
 * gets its job. Then the leader stays, steps down or crashes, or all nodes are off for longer than the ack wait. Each
 * of these histories meets each report of the first worker: nak, term or progress.
 *
 *   LEASE CUT       nobody gets the job while the second worker has its lease, which a new leader grants in full
 *   LEASE TAKEN     also after the first worker's nak
 *   LEASE KEPT      its term does not end the job, and its progress does not extend the lease
 *   LEASE REPEATED  its ack ends the job */
#include "sim/cluster/cluster_world.h"

#define LEASE_NS SECONDS(20)
#define LEASE_SLACK_NS SECONDS(4)
enum lease_break { BREAK_NONE, BREAK_STEP_DOWN, BREAK_CRASH, BREAK_OUTAGE, BREAK_COUNT };

struct lease_world {
	struct world *world;
	struct peer *peer; /* borrowed */
	bool is_calling, is_answered;
	struct buf reply; /* of the last delivery; empty: the pull has had none */
};

static void lease_step(struct lease_world *l)
{
	client_step(l->world, l->peer);
	world_step(l->world, false);
}

static void lease_pass(struct lease_world *l, uint64_t ns)
{
	const uint64_t until = sim_now_ns(l->world->sim) + ns;
	while (sim_now_ns(l->world->sim) < until && !l->world->violation[0]) lease_step(l);
}

static void lease_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct lease_world *l = c->a;
	l->is_calling = false;
	l->is_answered = op && op->header.n == 0;
}

static void lease_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct lease_world *l = c->a;
	l->is_calling = false;
	if (!op) return;
	buf_append_slice(&l->reply, op->reply);
	peer_call_end(c);
}

static void lease_await(struct lease_world *l, struct peer_call *c)
{
	c->a = l;
	for (l->is_calling = true; l->is_calling;) lease_step(l);
}

static void lease_report(struct lease_world *l, const struct buf *reply, const char *word)
{
	l->is_answered = false;
	for (unsigned tries = 0; !l->is_answered && !l->world->violation[0]; tries++) {
		if (tries == 50) world_violated(l->world, "STUCK: %s is not confirmed", word);
		lease_pass(l, MILLIS(100));
		if (!l->peer->has_greeted) continue;
		lease_await(l, peer_call(l->peer, buf_slice(reply), SLICE_NULL, slice_of_str(word), SECONDS(1),
				       lease_on_answer, 0));
	}
}

/* Pulls until a job comes, or the time is up. */
static bool lease_pull(struct lease_world *l, uint64_t for_ns)
{
	const uint64_t until = sim_now_ns(l->world->sim) + for_ns;
	buf_clear(&l->reply);
	while (l->reply.n == 0 && sim_now_ns(l->world->sim) < until && !l->world->violation[0]) {
		lease_pass(l, MILLIS(50));
		if (!l->peer->has_greeted) continue;
		lease_await(l, peer_pull(l->peer, SLICE("$JS.API.CONSUMER.MSG.NEXT.L.C"),
				       SLICE("{\"batch\":1,\"expires\":300000000}"), SECONDS(1), lease_on_delivery));
	}
	return l->reply.n > 0;
}

static bool lease_lacks_leader(struct world *w, struct buf *what)
{
	if (!lacks_readiness(w, what) && !stream_leader_machine(w, "L")) buf_append_str(what, "STUCK: L has no leader");
	return what->n > 0;
}

static void lease_break(struct lease_world *l, enum lease_break how)
{
	struct world *w = l->world;
	struct machine *leader = stream_leader_machine(w, "L");
	if (how == BREAK_STEP_DOWN) world_request(w, "$JS.API.STREAM.LEADER.STEPDOWN.L", "", "success");
	if (how == BREAK_CRASH && leader) machine_switch_off(leader);
	for (unsigned i = 0; how == BREAK_OUTAGE && i < w->machine_count; i++) machine_switch_off(&w->machines[i]);
	if (how == BREAK_OUTAGE) lease_pass(l, 2 * LEASE_NS);
	faults_heal(w);
	world_await(w, false, lease_lacks_leader);
}

static void lease_history(struct lease_world *l, enum lease_break how, const char *report)
{
	struct world *w = l->world;
	struct buf first = { 0 }, second = { 0 };
	world_request(w, "L", "job", "seq");
	if (lease_pull(l, LEASE_NS)) buf_append_slice(&first, buf_slice(&l->reply));
	if (lease_pull(l, 2 * LEASE_NS)) buf_append_slice(&second, buf_slice(&l->reply));
	if (!first.n || !second.n) world_violated(w, "STUCK: the job of L is not delivered twice");
	lease_report(l, &second, "+WPI");
	lease_pass(l, SECONDS(1)); /* its delivery is logged */
	lease_break(l, how);

	const uint64_t end_ns = sim_now_ns(w->sim) + LEASE_NS + LEASE_SLACK_NS;
	if (lease_pull(l, 2 * LEASE_SLACK_NS)) world_violated(w, "LEASE CUT: after break %d", how);
	lease_report(l, &first, report);
	if (lease_pull(l, SECONDS(1))) world_violated(w, "LEASE TAKEN: by %s after break %d", report, how);
	if (!lease_pull(l, end_ns - u64_min(end_ns, sim_now_ns(w->sim))))
		world_violated(w, "LEASE KEPT: by %s after break %d", report, how);

	lease_report(l, &first, "+ACK");
	if (lease_pull(l, LEASE_NS + LEASE_SLACK_NS)) world_violated(w, "LEASE REPEATED: after break %d", how);
	sim_count(w->sim, "lease: history");
	buf_deinit(&first);
	buf_deinit(&second);
}

void leases_run(struct world *w, struct peer *peer)
{
	static const char *const reports[] = { "-NAK", "+TERM", "+WPI" };
	struct lease_world l = { .world = w, .peer = peer };
	world_request(w, "$JS.API.STREAM.CREATE.L", "{\"name\":\"L\",\"num_replicas\":3}", "config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.L.C",
		"{\"stream_name\":\"L\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":20000000000,\"metadata\":{\"thebes.retry_delay\":\"10ms\"}}}",
		"config");
	for (unsigned how = 0; how < BREAK_COUNT && !w->violation[0]; how++)
		lease_history(&l, (enum lease_break)how, reports[(how + sim_seed(w->sim)) % COUNT_OF(reports)]);
	buf_deinit(&l.reply);
}
