/* SPDX-License-Identifier: Apache-2.0 */
/* Pulls by name in cluster_sim. Each node has a worker, which pulls from the station by its name. No pull may get more than
 * it has asked for, each status must have the pull's own count, and every job must be done in the end.
 *
 *   one replica      a paused leader answers sub-pulls late; one partition is full; one has no leader
 *   three replicas   random faults, while the station gets a further partition */
#include "sim/cluster/cluster_world.h"

enum { FIRST_WORKER = 48, JOBS_MAX = 4096, ACK_PENDING_MAX = 20 };
#define STARVATION_NS SECONDS(5)

struct named_worker {
	struct peer peer;
	bool is_pulling;
};

struct named_job {
	unsigned partition; /* 0: the server chooses */
	bool is_in_flight, is_stored, is_done;
};

struct dispatcher_world {
	struct world *world;
	const char *station;
	struct named_worker workers[MACHINES_MAX];
	struct peer publisher;
	struct named_job jobs[JOBS_MAX];
	unsigned job_count;
	unsigned stuck_partition; /* its jobs are not acknowledged; 0: none */
	bool are_workers_idle;
	unsigned last_status; /* of a pull without messages */
};

/* ---- jobs ---- */

static void job_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct named_job *job = c->a;
	uint64_t seq = 0;
	job->is_in_flight = false;
	job->is_stored = op && json_number(op->payload, "seq", &seq) && seq;
}

static void jobs_add(struct dispatcher_world *dw, unsigned partition, unsigned count)
{
	for (; count > 0 && dw->job_count < JOBS_MAX; count--) dw->jobs[dw->job_count++].partition = partition;
}

static void jobs_publish(struct dispatcher_world *dw)
{
	for (unsigned i = 0; i < dw->job_count && dw->publisher.has_greeted; i++) {
		struct named_job *job = &dw->jobs[i];
		char subject[32], payload[16];
		if (job->is_stored || job->is_in_flight) continue;
		(void)snprintf(subject, sizeof subject, "%s$%u.final", dw->station, job->partition);
		(void)snprintf(payload, sizeof payload, "%u", i);
		job->is_in_flight = true;
		peer_call(&dw->publisher, slice_of_str(job->partition ? subject : dw->station), SLICE_NULL,
			slice_of_str(payload), SECONDS(3), job_on_answer, 0)
			->a = job;
	}
}

/* ---- workers ---- */

static void named_worker_on_status(struct dispatcher_world *dw, struct peer_call *c, const struct wire_op *op)
{
	const unsigned status = header_status(op->header, NULL);
	uint64_t pending = c->n;
	if (slice_to_u64(header_get(op->header, SLICE("Nats-Pending-Messages")), &pending) == OK && pending != c->n)
		world_violated(dw->world, "OVERDELIVERED: a status counts %llu messages as pending, not %llu",
			(unsigned long long)pending, (unsigned long long)c->n);
	if (status == 404) sim_count(dw->world->sim, "dispatcher: no messages");
	if (c->n == c->m) dw->last_status = status;
	c->n = 0;
}

/* c->n is the credit that is left of c->m. The subscription outlasts the pull, so that a surplus is seen. */
static void named_worker_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct dispatcher_world *dw = c->a;
	struct named_worker *worker = c->b;
	const bool was_open = c->n > 0;
	uint64_t number = 0;
	if (!op) {
		c->n = 0;
	} else if (!was_open) {
		world_violated(dw->world, "OVERDELIVERED: a pull for %llu messages gets more after its end",
			(unsigned long long)c->m);
	} else if (op->reply.n == 0) {
		named_worker_on_status(dw, c, op);
	} else if (slice_to_u64(op->payload, &number) != OK || number >= dw->job_count) {
		world_violated(dw->world, "INVENTED: a job of station %s", dw->station);
	} else {
		c->n--;
		struct named_job *job = &dw->jobs[number];
		if (!dw->stuck_partition || job->partition != dw->stuck_partition) {
			peer_publish(&worker->peer, op->reply, SLICE_NULL);
			if (!job->is_done) sim_count(dw->world->sim, "dispatcher: job done");
			job->is_done = true;
		}
	}
	if (was_open && c->n == 0) worker->is_pulling = false;
}

static void named_worker_pull(struct dispatcher_world *dw, struct named_worker *worker, const char *terms)
{
	char subject[64], body[96];
	const unsigned batch = 1 + (unsigned)sim_below(dw->world->sim, 8);
	(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.MSG.NEXT.%s.g", dw->station);
	(void)snprintf(body, sizeof body, "{\"batch\":%u,%s}", batch, terms);
	struct peer_call *c =
		peer_pull(&worker->peer, slice_of_str(subject), slice_of_str(body), SECONDS(8), named_worker_on_answer);
	c->a = dw;
	c->b = worker;
	c->n = c->m = batch;
	worker->is_pulling = true;
}

static void named_worker_step(struct dispatcher_world *dw, unsigned index)
{
	static const char *const terms[] = { "\"expires\":2000000000", "\"no_wait\":true",
		"\"no_wait\":true,\"expires\":2000000000" };
	struct world *w = dw->world;
	struct named_worker *worker = &dw->workers[index];
	struct peer *p = &worker->peer;
	const bool is_off = sim_node_state(w->machines[index].sim) == SIM_OFF;
	if (p->c && (!peer_poll(p) || is_off)) peer_close(p);
	if (p->c && !p->has_greeted && sim_now_ns(w->sim) > p->open_ns + SECONDS(1)) peer_close(p);
	if (!p->c && !is_off) peer_connect(p);
	if (p->c && p->has_greeted && !worker->is_pulling && !dw->are_workers_idle && sim_chance(w->sim, PPM / 5))
		named_worker_pull(dw, worker, terms[sim_below(w->sim, COUNT_OF(terms))]);
}

/* ---- time ---- */

static void dispatcher_world_step(struct dispatcher_world *dw)
{
	world_step(dw->world, false);
	client_step(dw->world, &dw->publisher);
	jobs_publish(dw);
	for (unsigned i = 0; i < dw->world->machine_count; i++) named_worker_step(dw, i);
}

static void dispatcher_world_wait(struct dispatcher_world *dw, uint64_t ns)
{
	const uint64_t until = sim_now_ns(dw->world->sim) + ns;
	while (sim_now_ns(dw->world->sim) < until && !dw->world->violation[0]) dispatcher_world_step(dw);
}

/* Waits until the jobs from `first` on are stored, or done. */
static void jobs_await(struct dispatcher_world *dw, unsigned first, bool until_done, uint64_t ns, const char *violation)
{
	struct world *w = dw->world;
	const uint64_t until = sim_now_ns(w->sim) + ns;
	while (first < dw->job_count && !w->violation[0]) {
		const struct named_job *job = &dw->jobs[first];
		if (job->is_stored && (job->is_done || !until_done))
			first++;
		else if (sim_now_ns(w->sim) > until)
			world_violated(w, "%s: job %u of station %s", violation, first, dw->station);
		else
			dispatcher_world_step(dw);
	}
}

static void jobs_await_all(struct dispatcher_world *dw) { jobs_await(dw, 0, true, SECONDS(60), "SKIPPED"); }

/* ---- histories ---- */

static void named_station_create(struct dispatcher_world *dw, const char *name, unsigned replicas)
{
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"station\":\"%s\",\"partitions\":3,\"config\":{\"num_replicas\":%u,"
		"\"metadata\":{\"thebes.by_name\":\"on\"}}}",
		name, replicas);
	world_request(dw->world, "$JS.API.THEBES.STATION.CREATE", buf_str(&body), "partitions");
	buf_clear(&body);
	buf_printf(&body,
		"{\"station\":\"%s\",\"group\":\"g\",\"changes\":{\"ack_wait\":10000000000,\"max_ack_pending\":%d,"
		"\"max_deliver\":-1,\"metadata\":{\"thebes.retry_delay\":null}}}",
		name, ACK_PENDING_MAX);
	world_request(dw->world, "$JS.API.THEBES.GROUP.CREATE", buf_str(&body), "consumer");
	buf_deinit(&body);
	dw->station = name;
}

static struct machine *named_partition_leader(struct dispatcher_world *dw, unsigned number)
{
	char stream[32];
	(void)snprintf(stream, sizeof stream, "%s$%u", dw->station, number);
	return stream_leader_machine(dw->world, stream);
}

/* The sub-pulls wait in the sockets of the leader, while the other partitions use up their credit. */
static void paused_leader_answers_late(struct dispatcher_world *dw)
{
	struct world *w = dw->world;
	for (unsigned round = 0; round < 4; round++) {
		jobs_add(dw, 0, 300);
		dispatcher_world_wait(dw, MILLIS(500));
		struct machine *leader = named_partition_leader(dw, 1 + round % 3);
		if (leader) sim_node_pause(leader->sim, MILLIS(1300) + sim_below(w->sim, MILLIS(1500)));
		dispatcher_world_wait(dw, SECONDS(3));
		jobs_await_all(dw);
	}
	for (const struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		const struct node *n = machine_node(m);
		if (n && n->diag.counter[COUNTER_dispatcher_silences])
			sim_count(w->sim, "dispatcher: silent partition");
		if (n && n->diag.counter[COUNTER_dispatcher_returns])
			sim_count(w->sim, "dispatcher: late job returned");
	}
}

static void one_partition_is_full(struct dispatcher_world *dw)
{
	dw->stuck_partition = 1;
	jobs_add(dw, 1, 2 * ACK_PENDING_MAX);
	dispatcher_world_wait(dw, SECONDS(3));
	const unsigned first = dw->job_count;
	jobs_add(dw, 2, 30);
	jobs_add(dw, 3, 30);
	jobs_await(dw, first, true, STARVATION_NS, "STARVED: a partition is full");
	dw->stuck_partition = 0;
	jobs_await_all(dw);
}

static void one_partition_is_leaderless(struct dispatcher_world *dw)
{
	struct machine *lost = named_partition_leader(dw, 1);
	if (!lost) return;
	jobs_add(dw, 1, 100);
	jobs_await(dw, 0, false, SECONDS(10), "STUCK");
	machine_switch_off(lost);
	dispatcher_world_wait(dw, SECONDS(4));
	const unsigned first = dw->job_count;
	for (unsigned number = 2; number <= 3; number++)
		if (named_partition_leader(dw, number)) jobs_add(dw, number, 30);
	jobs_await(dw, first, true, STARVATION_NS, "STARVED: a partition has no leader");
	dw->last_status = 0;
	dispatcher_world_wait(dw, SECONDS(3));
	if (dw->last_status != 408) world_violated(dw->world, "STALE: a pull has ended with %u", dw->last_status);
	faults_heal(dw->world);
	jobs_await_all(dw);
}

/* The dispatcher has just seen each partition empty, and the answer to its watch may still be on the way. */
static void no_wait_sees_each_stored_job(struct dispatcher_world *dw)
{
	struct world *w = dw->world;
	dw->are_workers_idle = true;
	dispatcher_world_wait(dw, SECONDS(9));
	for (unsigned round = 0; round < 10 && !w->violation[0]; round++) {
		struct named_worker *worker = &dw->workers[sim_below(w->sim, w->machine_count)];
		jobs_add(dw, 0, 1);
		jobs_await(dw, 0, false, SECONDS(10), "STUCK");
		named_worker_pull(dw, worker, "\"no_wait\":true");
		jobs_await(dw, 0, true, SECONDS(3), "STALE: no_wait has missed a stored job");
		while (worker->is_pulling) dispatcher_world_step(dw);
	}
	dw->are_workers_idle = false;
}

static void station_grows_under_faults(struct dispatcher_world *dw)
{
	struct world *w = dw->world;
	for (unsigned step = 0; step < 2000 && !w->violation[0]; step++) {
		if (sim_chance(w->sim, PPM / 4)) jobs_add(dw, 0, 1);
		if (sim_chance(w->sim, PPM / 150)) fault_inject_without_loss(w);
		if (step % 500 == 250) machine_switch_off(&w->machines[sim_below(w->sim, w->machine_count)]);
		if (step % 500 == 499) faults_heal(w);
		if (step == 1000)
			world_request(w, "$JS.API.THEBES.STATION.GROW", "{\"station\":\"safe\",\"partitions\":4}",
				"partitions");
		dispatcher_world_step(dw);
	}
	jobs_await_all(dw);
}

void dispatcher_world_run(struct world *w)
{
	struct dispatcher_world *dw = NEW(struct dispatcher_world);
	dw->world = w;
	w->has_load = false;
	peer_init(&dw->publisher, w->sim, FIRST_WORKER + MACHINES_MAX, NULL);
	for (unsigned i = 0; i < w->machine_count; i++)
		peer_init(&dw->workers[i].peer, w->sim, FIRST_WORKER + i, sim_node_host(w->machines[i].sim));

	named_station_create(dw, "single", 1);
	paused_leader_answers_late(dw);
	one_partition_is_full(dw);
	no_wait_sees_each_stored_job(dw);
	one_partition_is_leaderless(dw);
	world_await(w, false, lacks_readiness);

	named_station_create(dw, "safe", 3);
	station_grows_under_faults(dw);
}
