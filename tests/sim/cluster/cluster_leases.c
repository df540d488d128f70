/* SPDX-License-Identifier: Apache-2.0 */
/* Leases in cluster_sim --retries 1, after its faults have ended. A worker hangs beyond the ack wait, and a second one
 * gets its job. Then the leader stays, steps down or crashes, or all nodes are off for longer than the ack wait. Each
 * of these histories meets each report of the first worker: nak, term or progress.
 *
 *   LEASE CUT       nobody gets the job while the second worker has its lease, which a new leader grants in full
 *   LEASE TAKEN     also after the first worker's nak
 *   LEASE KEPT      its term does not end the job, and its progress does not extend the lease
 *   LEASE REPEATED  its ack ends the job
 *
 * The group R renews leases. Its worker sends nothing while it holds a job, and another one pulls.
 *
 *   LEASE NOT RENEWED  the job stays with a connected worker, also through an election
 *   LEASE STUCK        it returns after the job timeout, a disconnect, or a nak through another connection; an observer
 *                      of the delivery does not keep it
 *   LEASE RELEASED     a release costs no attempt, and its repetition does not take the job from the next worker
 *   LEASE SNOOZED      a job that is snoozed in its first attempt waits, also under a new leader
 *   LEASE ABANDONED    of two jobs whose worker unsubscribes and closes, only the older one loses an attempt, also under
 *                      a new leader. Neither returns before the end of its ack wait
 *
 * The group D has one attempt, and room for one dead letter.
 *
 *   LEASE OF THE DEAD  a job that waits for room after its timeout is dead under each later leader */
#include "sim/cluster/cluster_world.h"

#include "thebes/consumer_pull.h"
#include "thebes/consumer_status.h"

#define LEASE_NS SECONDS(20)
#define LEASE_SLACK_NS SECONDS(4)
#define RENEWED_LEASE_NS SECONDS(9)
#define JOB_TIMEOUT_NS SECONDS(40)
enum lease_break { BREAK_NONE, BREAK_STEP_DOWN, BREAK_CRASH, BREAK_OUTAGE, BREAK_COUNT };

struct lease_world {
	struct world *world;
	struct peer *peer; /* borrowed */
	const char *pull_subject;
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
		lease_await(l, peer_pull(l->peer, slice_of_str(l->pull_subject),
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

/* ---- renewal, release and snooze ---- */

struct renewal_world {
	struct world *world;
	struct lease_world worker, other;
};

static void renewal_write_group(struct world *w, uint64_t ack_wait_ns)
{
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"stream_name\":\"L\",\"config\":{\"durable_name\":\"R\",\"ack_policy\":\"explicit\","
		"\"deliver_policy\":\"new\",\"ack_wait\":%llu,\"metadata\":{\"thebes.auto_renew\":\"40s\"}}}",
		(unsigned long long)ack_wait_ns);
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.L.R", buf_str(&body), "config");
	buf_deinit(&body);
}

static void renewal_fetch(struct lease_world *l)
{
	world_request(l->world, "L", "job", "seq");
	if (!lease_pull(l, LEASE_NS)) world_violated(l->world, "STUCK: the job of R is not delivered");
	lease_pass(l, MILLIS(500)); /* its delivery is logged */
}

/* Changes the leader, and leaves the worker connected. */
static void renewal_elect(struct renewal_world *r)
{
	const struct machine *leader = stream_leader_machine(r->world, "L");
	const bool may_crash = leader && sim_node_host(leader->sim) != r->worker.peer->host;
	lease_break(&r->other, may_crash && sim_below(r->world->sim, 2) ? BREAK_CRASH : BREAK_STEP_DOWN);
}

static void renewal_expect_return(struct renewal_world *r, uint64_t within_ns, const char *history)
{
	if (!lease_pull(&r->other, within_ns + LEASE_SLACK_NS)) world_violated(r->world, "LEASE STUCK: %s", history);
	lease_report(&r->other, &r->other.reply, "+ACK");
}

static void renewal_until_timeout(struct renewal_world *r)
{
	renewal_fetch(&r->worker);
	const uint64_t end_ns = sim_now_ns(r->world->sim) + JOB_TIMEOUT_NS - LEASE_SLACK_NS;
	if (lease_pull(&r->other, RENEWED_LEASE_NS + SECONDS(1))) world_violated(r->world, "LEASE NOT RENEWED: at all");
	renewal_elect(r);
	if (lease_pull(&r->other, end_ns - u64_min(end_ns, sim_now_ns(r->world->sim))))
		world_violated(r->world, "LEASE NOT RENEWED: after an election");
	renewal_expect_return(r, LEASE_SLACK_NS + RENEWED_LEASE_NS, "after the job timeout");
}

static void lease_on_observed(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	(void)op;
}

static void renewal_until_disconnect(struct renewal_world *r)
{
	while (!r->other.peer->has_greeted) lease_step(&r->other);
	(void)peer_subscribe(r->other.peer, SLICE("_PULL.>"), SECONDS(1), lease_on_observed);
	lease_pass(&r->other, MILLIS(200));
	renewal_fetch(&r->worker);
	peer_close(r->worker.peer);
	renewal_expect_return(r, RENEWED_LEASE_NS, "after a disconnect");
}

/* A new leader does not know that a nak without a delay has failed the job, and not the end of its ack wait. */
static void renewal_until_nak_of_other(struct renewal_world *r)
{
	renewal_fetch(&r->worker);
	lease_report(&r->other, &r->worker.reply, "-NAK 0s");
	lease_pass(&r->other, MILLIS(500));
	renewal_elect(r);
	lease_pass(&r->other, RENEWED_LEASE_NS / 2);
	renewal_expect_return(r, 0, "after a nak through another connection");
}

static void renewal_expect_first_attempt(struct renewal_world *r)
{
	if (!slice_has_prefix(buf_slice(&r->other.reply), SLICE("$JS.ACK.L.R.1.")))
		world_violated(r->world, "LEASE RELEASED: the next delivery is %s", buf_str(&r->other.reply));
}

static void renewal_repeat_release(struct renewal_world *r)
{
	struct buf first = { 0 }, second = { 0 };
	renewal_fetch(&r->worker);
	buf_append_slice(&first, buf_slice(&r->worker.reply));
	lease_report(&r->worker, &first, ACK_RETURN);
	if (!lease_pull(&r->worker, LEASE_SLACK_NS)) world_violated(r->world, "LEASE STUCK: after a release");
	buf_append_slice(&second, buf_slice(&r->worker.reply));
	lease_pass(&r->worker, MILLIS(500));

	renewal_elect(r);
	lease_report(&r->worker, &first, ACK_RETURN);
	if (lease_pull(&r->other, SECONDS(1))) world_violated(r->world, "LEASE RELEASED: again, by the first delivery");
	lease_report(&r->worker, &second, ACK_RETURN);
	renewal_expect_return(r, 0, "after the second release");
	renewal_expect_first_attempt(r);
	buf_deinit(&first);
	buf_deinit(&second);
}

/* A new leader takes the end of a lease or a snooze from the wall clock, which the faults have moved. */
static void clocks_align(struct world *w)
{
	int64_t latest_ns = 0;
	for (unsigned pass = 0; pass < 2; pass++)
		for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
			const int64_t wall_ns = machine_node(m) ? io_wall_ns(sim_node_io(m->sim)) : latest_ns;
			if (wall_ns > latest_ns) latest_ns = wall_ns;
			if (pass) sim_node_wall_jump(m->sim, latest_ns - wall_ns);
		}
}

static void renewal_snooze(struct renewal_world *r)
{
	renewal_fetch(&r->worker);
	const uint64_t due_ns = sim_now_ns(r->world->sim) + LEASE_NS;
	lease_report(&r->worker, &r->worker.reply, ACK_RETURN " 20s");
	renewal_elect(r);
	const uint64_t early_ns = due_ns - LEASE_SLACK_NS;
	if (lease_pull(&r->other, early_ns - u64_min(early_ns, sim_now_ns(r->world->sim))))
		world_violated(r->world, "LEASE SNOOZED: the job runs early");
	renewal_expect_return(r, LEASE_SLACK_NS, "after a snooze");
	renewal_expect_first_attempt(r);
}

static void renewal_until_orderly_close(struct renewal_world *r)
{
	peer_close(r->worker.peer); /* its oldest lease is that of a job which the other connection has settled */
	renewal_fetch(&r->worker);
	renewal_fetch(&r->worker);
	peer_close(r->worker.peer); /* each pull has ended with an UNSUB */
	if (lease_pull(&r->other, SECONDS(2))) world_violated(r->world, "LEASE ABANDONED: a job returns early");
	renewal_elect(r);

	unsigned first_attempts = 0;
	for (unsigned i = 0; i < 2; i++) {
		renewal_expect_return(r, RENEWED_LEASE_NS, "after an orderly close");
		first_attempts += slice_has_prefix(buf_slice(&r->other.reply), SLICE("$JS.ACK.L.R.1."));
	}
	if (first_attempts != 1)
		world_violated(r->world, "LEASE ABANDONED: %u jobs keep their attempt", first_attempts);
}

/* The last history, because it changes the group. */
static void renewal_with_lower_ack_wait(struct renewal_world *r)
{
	renewal_fetch(&r->worker);
	renewal_write_group(r->world, SECONDS(1));
	lease_report(&r->worker, &r->worker.reply, "+WPI");
	if (lease_pull(&r->other, RENEWED_LEASE_NS))
		world_violated(r->world, "LEASE NOT RENEWED: with a lower ack wait");
}

static void renewals_run(struct world *w, struct peer *peer)
{
	static void (*const histories[])(struct renewal_world * r) = { renewal_until_timeout, renewal_until_disconnect,
		renewal_until_nak_of_other, renewal_repeat_release, renewal_snooze, renewal_until_orderly_close,
		renewal_with_lower_ack_wait };
	const char *subject = "$JS.API.CONSUMER.MSG.NEXT.L.R";
	struct peer other;
	peer_init(&other, w->sim, peer->index + 1000, peer->host);
	struct renewal_world r = { .world = w,
		.worker = { .world = w, .peer = peer, .pull_subject = subject },
		.other = { .world = w, .peer = &other, .pull_subject = subject } };
	clocks_align(w);
	renewal_write_group(w, RENEWED_LEASE_NS);

	for (size_t i = 0; i < COUNT_OF(histories) && !w->violation[0]; i++) {
		histories[i](&r);
		sim_count(w->sim, "lease: history of a renewing group");
	}
	peer_close(&other);
	buf_deinit(&r.worker.reply);
	buf_deinit(&r.other.reply);
}

/* ---- a full DLQ ---- */

static void dead_expect_parked(struct world *w, const char *when)
{
	struct machine *leader = stream_leader_machine(w, "L");
	if (!leader) return;
	struct station *s = stations_find(&machine_node(leader)->jetstream.stations, SLICE("$G"), SLICE("L"));
	struct consumer_status status;
	consumer_counts(consumers_find(station_consumers(s), SLICE("D")), &status);
	if (status.parked != 1)
		world_violated(w, "LEASE OF THE DEAD: %u jobs wait for room %s", (unsigned)status.parked, when);
	sim_count(w->sim, "lease: job parked after a timeout");
}

static void dead_history(struct world *w, struct peer *peer)
{
	struct lease_world l = { .world = w, .peer = peer, .pull_subject = "$JS.API.CONSUMER.MSG.NEXT.L.D" };
	world_request(w, "$JS.API.STREAM.UPDATE.L",
		"{\"name\":\"L\",\"num_replicas\":3,\"metadata\":{\"thebes.dead_letters\":\"on\","
		"\"thebes.dead_letters.expired\":\"off\","
		"\"thebes.dead_letters.full\":\"hold\",\"thebes.dead_letters.max_count\":\"1\"}}",
		"config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.L.D",
		"{\"stream_name\":\"L\",\"config\":{\"durable_name\":\"D\",\"ack_policy\":\"explicit\",\"max_deliver\":"
		"1,"
		"\"deliver_policy\":\"new\",\"ack_wait\":3000000000,\"metadata\":{\"thebes.retry_delay\":\"10ms\"}}}",
		"config");
	for (unsigned i = 0; i < 2; i++) renewal_fetch(&l);
	lease_pass(&l, LEASE_SLACK_NS);
	dead_expect_parked(w, "after their timeout");

	lease_break(&l, sim_below(w->sim, 2) ? BREAK_CRASH : BREAK_STEP_DOWN);
	dead_expect_parked(w, "under a new leader");
	buf_deinit(&l.reply);
}

void leases_run(struct world *w, struct peer *peer)
{
	static const char *const reports[] = { "-NAK", "+TERM", "+WPI" };
	struct lease_world l = { .world = w, .peer = peer, .pull_subject = "$JS.API.CONSUMER.MSG.NEXT.L.C" };
	world_request(w, "$JS.API.STREAM.CREATE.L", "{\"name\":\"L\",\"num_replicas\":3}", "config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.L.C",
		"{\"stream_name\":\"L\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":20000000000,\"metadata\":{\"thebes.retry_delay\":\"10ms\"}}}",
		"config");
	for (unsigned how = 0; how < BREAK_COUNT && !w->violation[0]; how++)
		lease_history(&l, (enum lease_break)how, reports[(how + sim_seed(w->sim)) % COUNT_OF(reports)]);
	buf_deinit(&l.reply);
	if (!w->violation[0]) renewals_run(w, peer);
	if (!w->violation[0]) dead_history(w, peer);
}
