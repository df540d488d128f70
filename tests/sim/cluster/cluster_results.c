/* SPDX-License-Identifier: Apache-2.0 */
/* Finished jobs in cluster_sim. Producers send jobs to a station, some with an id or a delay, cancel some, and reuse
 * ids. A worker acknowledges with results: at once, twice, with an invalid result, or after the job has died. Each ack of
 * a job has a result of another size, by which the audit knows it.
 *
 *   RESULT LOST     a stored job ends as a finished job or a dead letter; as the former after a confirmed ack
 *   RESULT CHANGED  the record of a job stays the same
 *   RESULT WRONG    it has the result of an ack that was sent, or is cancelled exactly if a cancellation has removed it
 *   RESULT STALE    a job that reuses an id replaces the finished job that had it */
#include "sim/cluster/cluster_world.h"

#include "thebes/dead_letters.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/reserve.h"

#define RESULT_STREAM "RES$1" /* only a station has job ids */
#define RESULT_CALL_NS SECONDS(3)
enum { PRODUCERS = 24, RESULT_JOBS_MAX = 4096, RESULT_BATCH = 16, ID_BYTES = 8, RESULT_STEP_BYTES = 64 };
enum { BARE_RECORD_BYTES = 104, ACKS_MAX = 60 };

struct result_job {
	uint64_t seq;        /* of its PubAck; 0: none */
	uint64_t record_seq; /* when it was first seen */
	uint64_t late_ns;    /* the time of its next ack; 0: there is none */
	struct buf reply;    /* of its last delivery */
	unsigned id;         /* 0: none */
	unsigned ack_count;
	bool has_bare_ack, is_confirmed;
	bool may_be_cancelled, is_cancelled;
	bool may_be_replaced, is_replaced;
};

struct producer {
	struct result_world *owner;
	struct result_job *job, *former; /* NULL: none. `former` had the id of `job` */
	uint64_t next_ns;                /* UINT64_MAX during a call */
};

struct result_world {
	struct world *world;
	struct peer peer;
	struct producer producers[PRODUCERS];
	struct result_job jobs[RESULT_JOBS_MAX];
	unsigned job_count, watched;
	unsigned exposed_count; /* the jobs before it have met a full disk, which drops results and evicts records */
	bool is_pulling;
};

struct result_world *result_world_new(struct world *w)
{
	struct result_world *rw = NEW(struct result_world);
	struct buf body = { 0 };
	rw->world = w;
	for (unsigned i = 0; i < PRODUCERS; i++) rw->producers[i].owner = rw;
	peer_init(&rw->peer, w->sim, PUBLISHERS + STREAMS + 8, NULL); /* the place of the dead letters' client */
	buf_append_str(&body,
		"{\"name\":\"RES$1\",\"subjects\":[\"RES$1.>\"],\"num_replicas\":3,\"retention\":\"interest\","
		"\"metadata\":{\"thebes.keep_finished\":\"87840h\",\"thebes.dead_letters\":\"on\"}");
	age_config_print(&body, age_draw_base(&w->age), false);
	buf_append_byte(&body, '}');
	world_request(w, "$JS.API.STREAM.CREATE.RES$1", buf_str(&body), "config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.RES$1.C",
		"{\"stream_name\":\"RES$1\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":300000000,\"max_deliver\":2}}",
		"config");
	buf_deinit(&body);
	return rw;
}

/* ---- producers ---- */

static void producer_rest(struct producer *p, uint64_t most_ns)
{
	struct sim *sim = p->owner->world->sim;
	p->next_ns = sim_now_ns(sim) + sim_below(sim, most_ns);
}

static void producer_on_puback(struct peer_call *c, const struct wire_op *op)
{
	struct producer *p = c->a;
	const bool is_stored =
		op && !json_text(op->payload, "description").p && json_number(op->payload, "seq", &p->job->seq);
	if (is_stored && p->former) {
		p->former->is_replaced = p->former->record_seq && p->former->record_seq < p->job->seq;
		sim_count(p->owner->world->sim, "results: id reused");
	}
	if (!is_stored) p->job = NULL;
	producer_rest(p, MILLIS(is_stored ? 400 : 2000));
}

static void producer_send(struct producer *p)
{
	struct result_world *rw = p->owner;
	struct sim *sim = rw->world->sim;
	struct buf header = { 0 };
	const unsigned number = rw->job_count++;
	p->former = p->job && p->job->id && sim_chance(sim, PPM / 4) ? p->job : NULL;
	p->job = &rw->jobs[number];
	p->job->id = p->former ? p->former->id : sim_chance(sim, PPM / 2) ? number + 1 : 0;
	for (unsigned i = 0; p->former && i < number; i++) rw->jobs[i].may_be_replaced |= rw->jobs[i].id == p->job->id;

	buf_printf(&header, "NATS/1.0\r\nJob: %u\r\n", number);
	if (p->job->id) buf_printf(&header, JOB_ID_HEADER ": %0*u\r\n", ID_BYTES, p->job->id);
	if (sim_chance(sim, PPM / 4)) buf_printf(&header, "Thebes-Delay: %ums\r\n", 1 + (unsigned)sim_below(sim, 200));
	buf_append_str(&header, "\r\n");
	peer_call(&rw->peer, SLICE("RES$1.a"), buf_slice(&header), SLICE("job"), RESULT_CALL_NS, producer_on_puback, 0)
		->a = p;
	buf_deinit(&header);
}

static void producer_on_cancelled(struct peer_call *c, const struct wire_op *op)
{
	static const char removed[] = "\"removed\":true";
	struct producer *p = c->a;
	producer_rest(p, MILLIS(400));
	if (!op || !json_text(op->payload, "outcome").n) return;
	p->job->is_cancelled = memmem(op->payload.p, op->payload.n, removed, sizeof removed - 1) != NULL;
	if (p->job->is_cancelled) sim_count(p->owner->world->sim, "results: job cancelled");
}

static void producer_cancel(struct producer *p)
{
	struct buf body = { 0 };
	buf_printf(&body, "{\"seq\":%llu}", (unsigned long long)p->job->seq);
	p->job->may_be_cancelled = true;
	peer_call(&p->owner->peer, SLICE("$JS.API.THEBES.JOB.CANCEL.RES$1"), SLICE_NULL, buf_slice(&body),
		RESULT_CALL_NS, producer_on_cancelled, 0)
		->a = p;
	buf_deinit(&body);
}

/* ---- the worker ---- */

static void result_on_confirmed(struct peer_call *c, const struct wire_op *op)
{
	struct result_job *job = c->a;
	job->is_confirmed |= op && op->header.n == 0;
}

static void result_send_ack(struct result_world *rw, struct result_job *job)
{
	struct buf header = { 0 };
	const bool is_invalid = job->ack_count == ACKS_MAX || sim_chance(rw->world->sim, PPM / 10);
	job->has_bare_ack |= is_invalid;
	job->ack_count += !is_invalid;
	buf_printf(&header, "NATS/1.0\r\n" RESULT_HEADER ": \"%0*u%s\r\n\r\n",
		(int)job->ack_count * RESULT_STEP_BYTES - 2, 0u, is_invalid ? "" : "\"");
	peer_call(&rw->peer, buf_slice(&job->reply), buf_slice(&header), SLICE("+ACK"), RESULT_CALL_NS,
		result_on_confirmed, 0)
		->a = job;
	buf_deinit(&header);
}

static void result_work(struct result_world *rw, struct result_job *job, struct slice reply)
{
	struct sim *sim = rw->world->sim;
	const uint64_t choice = sim_below(sim, 10);
	buf_clear(&job->reply);
	buf_append_slice(&job->reply, reply);
	if (choice < 4) job->late_ns = sim_now_ns(sim) + 1 + sim_below(sim, MILLIS(choice < 2 ? 20 : 1500));
	if (choice == 0 || choice == 2) peer_publish(&rw->peer, reply, SLICE("+TERM"));
	if (choice == 1 || choice >= 4) result_send_ack(rw, job);
}

static void result_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct result_world *rw = c->a;
	uint64_t number;
	if (op && slice_to_u64(header_get(op->header, SLICE("Job")), &number) == OK) {
		ASSERT(number < rw->job_count);
		result_work(rw, &rw->jobs[number], op->reply);
		if (--c->n > 0) return;
	}
	rw->is_pulling = false;
	if (op) peer_call_end(c);
}

/* ---- the audit ---- */

static void result_check_entry(struct result_world *rw, struct result_job *job, const struct finished_entry *e)
{
	const unsigned number = (unsigned)(job - rw->jobs);
	const uint32_t result_bytes = e->bytes - BARE_RECORD_BYTES - (job->id ? ID_BYTES : 0);
	const bool is_of_ack = result_bytes ? result_bytes % RESULT_STEP_BYTES == 0 &&
						      result_bytes / RESULT_STEP_BYTES <= job->ack_count
					    : job->has_bare_ack || number < rw->exposed_count;
	const bool is_possible =
		e->outcome == OUTCOME_CANCELLED ? job->may_be_cancelled : is_of_ack && !job->is_cancelled;
	if (job->record_seq && job->record_seq != e->seq) world_violated(rw->world, "RESULT CHANGED: job %u", number);
	if (!is_possible) world_violated(rw->world, "RESULT WRONG: job %u has %u bytes", number, result_bytes);
	if (!job->record_seq && result_bytes) sim_count(rw->world->sim, "results: stored");
	job->record_seq = e->seq;
}

static const struct finished_entry *result_entry_of(const struct stream *s, const struct result_job *job)
{
	return job->seq ? stream_finished_find(s, job->seq) : NULL;
}

static bool result_watch_space(void *arg)
{
	struct result_world *rw = arg;
	struct world *w = rw->world;
	for (const struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		const struct stream *s = replica_of(m, RESULT_STREAM);
		if (s && stream_needs_reserve(s)) rw->exposed_count = rw->job_count;
	}
	return false;
}

/* A leader can lack space for less than a step, so this looks after every event. */
void result_world_run_for(struct result_world *rw, uint64_t ns)
{
	struct sim *sim = rw->world->sim;
	const uint64_t end_ns = sim_now_ns(sim) + ns;
	(void)sim_run_until(sim, result_watch_space, rw, ns);
	sim_run_for(sim, end_ns - sim_now_ns(sim)); /* time must also pass if no event is left */
}

/* Looks at a few jobs in each step, and sends their late acks. */
static void result_watch(struct result_world *rw)
{
	enum { WATCHED_JOBS = 32 };
	const struct machine *leader = stream_leader_machine(rw->world, RESULT_STREAM);
	struct stream *s = leader ? replica_of(leader, RESULT_STREAM) : NULL;
	for (unsigned i = 0; i < WATCHED_JOBS && rw->job_count; i++) {
		struct result_job *job = &rw->jobs[rw->watched++ % rw->job_count];
		const struct finished_entry *e = s ? result_entry_of(s, job) : NULL;
		if (e) result_check_entry(rw, job, e);
		if (!rw->peer.has_greeted || job->late_ns == 0 || job->late_ns > sim_now_ns(rw->world->sim)) continue;
		if (s && dead_letters_hold(stream_dead_letters(s), job->seq))
			sim_count(rw->world->sim, "results: ack of a dead job");
		job->late_ns = 0;
		result_send_ack(rw, job);
	}
}

void result_world_step(struct result_world *rw)
{
	struct world *w = rw->world;
	client_step(w, &rw->peer);
	result_watch(rw);
	if (!rw->peer.has_greeted) return;
	for (struct producer *p = rw->producers; p < rw->producers + PRODUCERS; p++) {
		if (w->is_ending || rw->job_count == RESULT_JOBS_MAX || sim_now_ns(w->sim) < p->next_ns) continue;
		p->next_ns = UINT64_MAX;
		(p->job && !p->job->may_be_cancelled && sim_chance(w->sim, PPM / 3) ? producer_cancel : producer_send)(
			p);
	}
	if (rw->is_pulling || !sim_chance(w->sim, PPM / 12)) return;
	struct peer_call *c = peer_pull(&rw->peer, SLICE("$JS.API.CONSUMER.MSG.NEXT.RES$1.C"),
		SLICE("{\"batch\":16,\"expires\":20000000}"), RESULT_CALL_NS, result_on_delivery);
	c->a = rw;
	c->n = RESULT_BATCH;
	rw->is_pulling = true;
}

/* Returns the sequence under which the job was last delivered. */
static uint64_t result_delivered_seq(const struct result_job *job)
{
	enum { SEQ_FROM_END = 4 };
	const struct slice reply = buf_slice(&job->reply);
	struct slice token = SLICE_NULL;
	uint64_t seq = job->seq;
	size_t at = 0;
	for (size_t left = reply.n ? subject_token_count(reply) : 0; left >= SEQ_FROM_END; left--)
		(void)subject_next(reply, &at, &token);
	return slice_to_u64(token, &seq) == OK ? seq : job->seq;
}

static const char *result_job_problem(struct stream *s, const struct result_job *job)
{
	const bool is_dead = dead_letters_hold(stream_dead_letters(s), result_delivered_seq(job));
	if (result_entry_of(s, job)) return job->is_replaced ? "RESULT STALE" : NULL;
	if (job->seq == 0 || job->may_be_replaced) return NULL;
	if (job->is_confirmed || job->is_cancelled || job->record_seq) return "RESULT LOST";
	return is_dead || job->reply.n == 0 ? NULL : "RESULT LOST"; /* its deliveries may not have arrived */
}

bool result_world_lacks(struct world *w, struct buf *what)
{
	struct result_world *rw = w->results;
	const struct machine *leader = stream_leader_machine(w, RESULT_STREAM);
	struct stream *s = leader ? replica_of(leader, RESULT_STREAM) : NULL;
	if (!s) buf_append_str(what, "STUCK: RES has no leader");
	for (unsigned i = rw->exposed_count; i < rw->job_count && !what->n; i++) {
		const char *problem = result_job_problem(s, &rw->jobs[i]);
		if (problem)
			buf_printf(what, "%s: job %u, sequence %llu", problem, i, (unsigned long long)rw->jobs[i].seq);
	}
	return what->n > 0;
}
