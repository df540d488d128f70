/* SPDX-License-Identifier: Apache-2.0 */
/* A station by name in cluster_sim --by-name 1. Publishers send jobs with ids to its name, and repeat each until it has a
 * PubAck, while nodes crash and the station grows. It has retention ack, and a group that acknowledges nothing.
 *
 *   history                                           outcome
 *   a job reaches a new partition before the group    BY NAME LOST: the partition drops it
 *   a job times out, and its partition has no leader  BY NAME DOUBLED, if the repetition goes to another partition
 *   a job is stored, the station grows, it is resent  accepted: the id belongs to another partition then
 *   the only group of a queue is removed for a while  BY NAME LOST, if its jobs are dropped, or new ones confirmed */
#include "sim/cluster/cluster_world.h"
#include "thebes/station_by_name.h"
#include "thebes/station_partitions.h"

enum { JOB_PEER = 56, JOB_PUBLISHERS = 3, JOB_WINDOW = 6, JOBS_MAX = 8192 };
enum { PARTITIONS_AT_FIRST = 2, PARTITIONS_AT_LAST = 5, RESENT_AFTER_GROWTH = 8 };

struct named_job {
	unsigned count_min, count_max; /* of the partitions that a node may have known when it got the job */
	unsigned partitions;           /* bit n: partition n has stored it */
	bool is_open, is_sending;      /* is_open: it awaits a PubAck */
};

struct named_world {
	struct world *world;
	struct peer peers[JOB_PUBLISHERS];
	struct named_job jobs[JOBS_MAX];
	unsigned job_count, open_count;
	unsigned count_min, count_max; /* all nodes know the first; the second is requested */
};

static struct slice job_id(char text[U64_TEXT_MAX], unsigned number) { return slice_of(text, u64_text(text, number)); }

/* ---- publishers ---- */

static void job_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct named_world *nw = c->a;
	struct named_job *job = &nw->jobs[c->n];
	uint64_t seq = 0;
	job->is_sending = false;
	if (!op || !json_number(op->payload, "seq", &seq) || seq == 0) {
		sim_count(nw->world->sim, "by name: job repeated");
		return;
	}
	job->is_open = false;
	nw->open_count--;
	sim_count(nw->world->sim, "by name: PubAck");
}

static void job_send(struct named_world *nw, unsigned number)
{
	struct peer *p = &nw->peers[sim_below(nw->world->sim, JOB_PUBLISHERS)];
	struct buf header = { 0 };
	char text[U64_TEXT_MAX];
	const struct slice id = job_id(text, number);
	if (!p->has_greeted) return;
	buf_printf(&header, "NATS/1.0\r\nNats-Msg-Id: %.*s\r\n\r\n", SLICE_FMT(id));
	nw->jobs[number].is_sending = true;
	struct peer_call *c = peer_call(p, SLICE("jobs"), buf_slice(&header), id, MILLIS(500), job_on_answer, 0);
	c->a = nw;
	c->n = number;
	buf_deinit(&header);
}

static void job_open(struct named_world *nw, struct named_job *job)
{
	nw->open_count += !job->is_open;
	job->is_open = true;
}

void named_world_step(struct named_world *nw)
{
	struct world *w = nw->world;
	for (unsigned i = 0; i < JOB_PUBLISHERS; i++) client_step(w, &nw->peers[i]);
	if (!w->is_ending && nw->open_count < JOB_WINDOW && nw->job_count < JOBS_MAX) {
		nw->jobs[nw->job_count].count_min = nw->count_min;
		job_open(nw, &nw->jobs[nw->job_count++]);
	}
	for (unsigned number = 0; number < nw->job_count; number++) {
		struct named_job *job = &nw->jobs[number];
		if (!job->is_open) continue;
		job->count_max = nw->count_max;
		if (!job->is_sending) job_send(nw, number);
	}
}

/* ---- faults and growth ---- */

static void named_pass(struct world *w, uint64_t ns)
{
	for (const uint64_t until = sim_now_ns(w->sim) + ns; sim_now_ns(w->sim) < until;) {
		world_step(w, false);
		if (sim_chance(w->sim, PPM / 200)) fault_inject_without_loss(w);
	}
}

static void named_crash_one(struct world *w)
{
	struct machine *m = &w->machines[sim_below(w->sim, w->machine_count)];
	if (machine_node(m)) machine_switch_off(m);
}

static bool named_lacks_count(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		if (!n || stations_by_name(&n->jetstream.stations, SLICE("$G"), SLICE("jobs")) != w->named->count_max)
			buf_printf(what, "STUCK: n%u does not use %u partitions", i, w->named->count_max);
	}
	return what->n > 0;
}

static bool named_lacks_acks(struct world *w, struct buf *what)
{
	if (w->named->open_count) buf_printf(what, "STUCK: %u jobs get no PubAck", w->named->open_count);
	return what->n > 0;
}

/* A crash may interrupt the request, which is then repeated. */
static void named_grow(struct named_world *nw)
{
	struct world *w = nw->world;
	const unsigned before = nw->job_count;
	char body[80];
	(void)snprintf(
		body, sizeof body, "{\"station\":\"jobs\",\"timeout\":2000000000,\"partitions\":%u}", ++nw->count_max);
	while (w->is_asking) world_step(w, false);
	admin_ask(w, "$JS.API.THEBES.STATION.GROW", body);
	named_pass(w, sim_below(w->sim, MILLIS(300)));
	if (sim_chance(w->sim, PPM / 2)) named_crash_one(w);
	named_pass(w, SECONDS(2));
	faults_heal(w);
	world_request(w, "$JS.API.THEBES.STATION.GROW", body, "partitions");
	world_await(w, false, named_lacks_count);
	nw->count_min = nw->count_max;
	for (unsigned i = 0; i < RESENT_AFTER_GROWTH && before; i++) job_open(nw, &nw->jobs[sim_below(w->sim, before)]);
}

/* ---- the group ---- */

static void named_add_group(struct world *w)
{
	world_request(w, "$JS.API.CONSUMER.CREATE.jobs.workers.jobs",
		"{\"stream_name\":\"jobs\",\"config\":{\"durable_name\":\"workers\",\"ack_policy\":\"explicit\","
		"\"filter_subject\":\"jobs\"}}",
		"config");
}

static void named_replace_group(struct world *w)
{
	world_request(w, "$JS.API.THEBES.STATION.UPDATE",
		"{\"station\":\"jobs\",\"changes\":{\"metadata\":{\"" NEEDS_GROUP_KEY "\":\"on\"}}}", "config");
	named_pass(w, SECONDS(1));
	while (w->is_asking) world_step(w, false);
	admin_ask(w, "$JS.API.THEBES.GROUP.DELETE", "{\"station\":\"jobs\",\"group\":\"workers\"}");
	named_pass(w, sim_below(w->sim, MILLIS(300)));
	named_crash_one(w);
	named_pass(w, SECONDS(3));
	faults_heal(w);
	world_await(w, false, lacks_readiness);
	while (w->is_asking) world_step(w, false);
	world_request(w, "$JS.API.THEBES.GROUP.CREATE", "{\"station\":\"jobs\",\"group\":\"workers\"}", "created");
}

/* ---- the audit ---- */

static void named_read_partition(struct named_world *nw, unsigned partition)
{
	struct world *w = nw->world;
	struct stream_state state;
	char name[16];
	(void)snprintf(name, sizeof name, "jobs$%u", partition);
	struct machine *m = stream_leader_machine(w, name);
	ASSERT(m);
	struct stream *s = replica_of(m, name);
	stream_state(s, &state);
	for (uint64_t from = state.first_seq, count = 0; count < state.msgs && !w->violation[0];) {
		struct stream_read read = { .from = from, .max_msgs = 256, .max_bytes = MIB };
		if (!replica_read(m, s, &read)) {
			world_violated(w, "BY NAME LOST: sequence %llu of %s", (unsigned long long)from, name);
			return;
		}
		for (uint32_t i = 0; i < read.count; i++, count++) {
			uint64_t number = 0;
			if (slice_to_u64(read.msgs[i].payload, &number) != OK || number >= nw->job_count)
				world_violated(w, "INVENTED: a job in %s", name);
			else if (nw->jobs[number].partitions >> partition & 1)
				world_violated(w, "BY NAME DOUBLED: job %u in %s", (unsigned)number, name);
			else
				nw->jobs[number].partitions |= 1u << partition;
			from = read.msgs[i].seq + 1;
		}
		stream_read_release(&read);
	}
}

/* A repetition that was delayed may arrive after the next growth. */
static void named_audit_job(struct named_world *nw, unsigned number)
{
	const struct named_job *job = &nw->jobs[number];
	char text[U64_TEXT_MAX];
	unsigned own = 0;
	for (unsigned count = job->count_min; count <= u64_min(job->count_max + 1, PARTITIONS_AT_LAST); count++)
		own |= 2u << partition_choose((struct partition_choice) { .partition_count = count },
			       (struct partition_msg) { .id = job_id(text, number) }, 0);
	const bool is_doubled = __builtin_popcount(job->partitions) > 1;
	if (job->partitions == 0)
		world_violated(nw->world, "BY NAME LOST: job %u has a PubAck, and is in no partition", number);
	else if (is_doubled && job->partitions & ~own)
		world_violated(
			nw->world, "BY NAME DOUBLED: job %u is also in a partition that its id never had", number);
	else if (is_doubled)
		sim_count(nw->world->sim, "by name: job doubled by a growth");
}

static bool named_lacks_leaders(struct world *w, struct buf *what)
{
	char name[16];
	for (unsigned partition = 1; partition <= PARTITIONS_AT_LAST && !what->n; partition++) {
		(void)snprintf(name, sizeof name, "jobs$%u", partition);
		if (!stream_leader_machine(w, name)) buf_printf(what, "STUCK: %s has no leader", name);
	}
	return what->n > 0;
}

static void named_audit(struct named_world *nw)
{
	struct world *w = nw->world;
	w->is_ending = true;
	faults_heal(w);
	world_await(w, false, lacks_readiness);
	world_await(w, false, named_lacks_acks);
	world_request(w, "$JS.API.CONSUMER.INFO.jobs.workers", "", "num_pending");
	for (unsigned partition = 1; partition <= PARTITIONS_AT_LAST; partition++) {
		world_await(w, false, named_lacks_leaders);
		if (!w->violation[0]) named_read_partition(nw, partition);
	}
	for (unsigned number = 0; number < nw->job_count && !w->violation[0]; number++) named_audit_job(nw, number);
}

void named_world_run(struct world *w)
{
	struct named_world *nw = NEW(struct named_world);
	nw->world = w;
	nw->count_min = nw->count_max = PARTITIONS_AT_FIRST;
	w->has_load = false;
	for (unsigned i = 0; i < JOB_PUBLISHERS; i++) peer_init(&nw->peers[i], w->sim, JOB_PEER + i, NULL);
	world_request(w, "$JS.API.THEBES.STATION.CREATE",
		"{\"station\":\"jobs\",\"partitions\":2,\"config\":{\"retention\":\"interest\",\"num_replicas\":3,"
		"\"duplicate_window\":7200000000000,\"metadata\":{\"" BY_NAME_KEY "\":\"on\"}}}",
		"partitions");
	named_add_group(w);
	w->named = nw;
	while (nw->count_max < PARTITIONS_AT_LAST && !w->violation[0]) {
		for (unsigned crashes = 0; crashes < 2; crashes++) {
			named_pass(w, sim_below(w->sim, SECONDS(1)));
			named_crash_one(w);
			named_pass(w, SECONDS(3));
			faults_heal(w);
			world_await(w, false, lacks_readiness);
		}
		named_grow(nw);
	}
	named_replace_group(w);
	named_audit(nw);
}
