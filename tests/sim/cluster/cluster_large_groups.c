/* SPDX-License-Identifier: Apache-2.0 */
/* Large groups in cluster_sim: every group of two clusters is stored, backed up and copied in parts, a few at a time. A
 * worker of the stream J finishes some jobs, and makes the others wait for a short or a long time. Meanwhile:
 *
 *   first copy   the second cluster follows under faults, and the origin's group may be created again
 *   backup       a slow backup of J is restored as R
 *   planned      the second cluster takes over, and the first one follows
 *   forced       the link fails in the middle of a copying, and the first cluster takes over
 *
 *   GROUP SKIPPED    no replica ever takes a job for finished that no worker has ended; in R, before the backup began
 *   GROUP UNCOVERED  a copy has taken each of its pending jobs, so a promotion does not deliver one twice at once
 *   GROUP DIFFERS    after a planned switch, the waiting jobs have their attempts, due times and errors
 *   GROUP COSTLY     a job that finishes beside many waiting ones sends few bytes */
#include "sim/cluster/cluster_regions.h"

#include "thebes/consumer_message.h"
#include "thebes/consumer_status.h"
#include "thebes/nak_reason.h"
#include "thebes/stream/frozen.h"

#define CALL_NS SECONDS(2)
#define PATIENCE_NS SECONDS(90)
#define LONG_WAIT_NS ((int64_t)SECONDS(1800))
#define DUE_TOLERANCE_NS ((int64_t)SECONDS(10))
enum { JOBS_MAX = 700, RESTORE_CHUNK_BYTES = 2048, JOB_BYTES_MAX = 8 * 1024 };

struct large_world {
	struct region_world *regions;
	const char *retention, *metadata;
	uint64_t ended_ns[JOBS_MAX + 1]; /* by sequence: when an ack or a refusal was first sent; 0: never */
	uint64_t last_attempt;           /* a job that fails so often is given up */
	unsigned published_count, published_max;
	bool works, is_pulling, is_calling, has_failed;
	unsigned checked_machine;
	uint64_t backup_ns; /* when the backup had begun at the latest */
	struct buf archive, ack_subject;
};

static struct world *large_first_world(const struct large_world *lw) { return lw->regions->w; }
static uint64_t large_now_ns(const struct large_world *lw) { return sim_now_ns(large_first_world(lw)->sim); }
static struct side *large_primary(const struct large_world *lw) { return &lw->regions->sides[lw->regions->primary]; }

static struct consumer *group_of(const struct machine *m, const char *stream)
{
	if (!replica_of(m, stream)) return NULL;
	const struct station *s =
		stations_find(&machine_node(m)->jetstream.stations, SLICE("$G"), slice_of_str(stream));
	return s ? consumers_find(station_consumers(s), SLICE("C")) : NULL;
}

static struct message_progress job_progress(const struct consumer *c, uint64_t seq)
{
	return consumer_message_progress(c, seq, &(struct stream_msg) { .seq = seq, .subject = SLICE("J.a") });
}

static bool progress_is_finished(struct message_progress p)
{
	return p.state == MESSAGE_ACKNOWLEDGED || p.state == MESSAGE_FINISHED;
}

/* ---- clients ---- */

static void large_ignore_answer(struct peer_call *c, const struct wire_op *op) { (void)c, (void)op; }

static void large_answer_job(struct large_world *lw, struct peer *worker, struct slice reply)
{
	const uint64_t seq = ack_subject_seq(reply), what = sim_below(worker->s, 20);
	struct buf header = { 0 }, reason = { 0 };
	ASSERT(seq <= JOBS_MAX);
	if (what < 7) {
		if (!lw->ended_ns[seq]) lw->ended_ns[seq] = large_now_ns(lw);
		peer_publish(worker, reply, what == 0 ? SLICE("+TERM") : SLICE("+ACK"));
		return;
	}

	buf_printf(&reason, "error %llu of job %llu", (unsigned long long)what, (unsigned long long)seq);
	nak_reason_print(&header, buf_slice(&reason));
	(void)peer_call(worker, reply, buf_slice(&header), what < 12 ? SLICE("-NAK 1h") : SLICE("-NAK 4s"), CALL_NS,
		large_ignore_answer, 0);
	buf_deinit(&header);
	buf_deinit(&reason);
}

static void large_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct large_world *lw = c->a;
	if (op && op->reply.n) {
		if (lw->works) large_answer_job(lw, c->peer, op->reply);
		return;
	}
	lw->is_pulling = false;
	if (op) peer_call_end(c);
}

static void large_clients_step(struct large_world *lw)
{
	struct side *side = large_primary(lw);
	struct sim *sim = side->world->sim;
	if (lw->published_count < lw->published_max && side->publisher.has_greeted && sim_chance(sim, PPM / 2)) {
		char header[48];
		(void)snprintf(header, sizeof header, "NATS/1.0\r\nThebes-Key: %u\r\n\r\n",
			(unsigned)sim_below(sim, sim_chance(sim, PPM / 2) ? 2 : 200));
		(void)peer_call(&side->publisher, SLICE("J.a"), slice_of_str(header), SLICE("job"), CALL_NS,
			large_ignore_answer, 0);
		lw->published_count++;
	}
	if (!lw->works || lw->is_pulling || !side->worker.has_greeted) return;
	peer_pull(&side->worker, SLICE("$JS.API.CONSUMER.MSG.NEXT.J.C"), SLICE("{\"batch\":500,\"expires\":300000000}"),
		SECONDS(1), large_on_delivery)
		->a = lw;
	lw->is_pulling = true;
}

/* ---- checks ---- */

static void large_check_replica(struct large_world *lw, const struct machine *m, const char *name, uint64_t until_ns)
{
	struct consumer *c = group_of(m, name);
	const struct stream *s = replica_of(m, name);
	struct consumer_status status;
	uint64_t beyond_count = 0;
	if (!c) return;

	consumer_counts(c, &status);
	for (uint64_t seq = 1; (seq = stream_next_live(s, seq)) != 0; seq++) {
		const struct message_progress p = job_progress(c, seq);
		beyond_count += p.state == MESSAGE_PENDING && seq > status.delivered_sseq;
		if (progress_is_finished(p) && (!lw->ended_ns[seq] || lw->ended_ns[seq] > until_ns))
			world_violated(large_first_world(lw), "GROUP SKIPPED: job %llu of %s on n%u",
				(unsigned long long)seq, name, sim_node_index(m->sim));
	}

	const bool is_copy = m->world != large_primary(lw)->world && stream_config(s)->frozen_settings;
	if (is_copy && beyond_count) sim_count(m->world->sim, "large group: jobs ahead in a copy");
	if (is_copy && beyond_count > status.ahead)
		world_violated(large_first_world(lw), "GROUP UNCOVERED: %llu jobs on n%u",
			(unsigned long long)(beyond_count - status.ahead), sim_node_index(m->sim));
}

void large_world_step(struct large_world *lw)
{
	const unsigned index = lw->checked_machine++ % (SIDES * 3);
	large_check_replica(lw, &lw->regions->sides[index / 3].world->machines[index % 3], "J", UINT64_MAX);
	large_clients_step(lw);
}

static struct machine *large_await_leader(struct large_world *lw, unsigned side, const char *name)
{
	for (const uint64_t until = large_now_ns(lw) + PATIENCE_NS; large_now_ns(lw) < until;) {
		struct machine *m = stream_leader_machine(lw->regions->sides[side].world, name);
		if (large_first_world(lw)->violation[0]) return NULL;
		if (m && group_of(m, name)) return m;
		regions_run(lw->regions, MILLIS(50), false);
	}
	world_violated(large_first_world(lw), "GROUP STUCK: %s has no leader with the group", name);
	return NULL;
}

static bool job_waits_long(const struct job_status *job)
{
	return job->state == JOB_RETRYING && job->due_ns - job->last_delivery_ns > LONG_WAIT_NS;
}

static bool jobs_are_equal(const struct job_status *a, const struct job_status *b)
{
	return a->state == b->state && a->deliveries == b->deliveries && slice_eq(a->last_error, b->last_error) &&
	       a->due_ns - b->due_ns < DUE_TOLERANCE_NS && b->due_ns - a->due_ns < DUE_TOLERANCE_NS;
}

static void large_compare_sides(struct large_world *lw, unsigned old)
{
	const struct machine *from = large_await_leader(lw, old, "J");
	for (unsigned i = 0; from && i < 3; i++) {
		const struct machine *to = &lw->regions->sides[old ^ 1].world->machines[i];
		const struct consumer *a = group_of(from, "J"), *b = group_of(to, "J");
		for (uint64_t seq = 1; b && seq <= JOBS_MAX; seq++) {
			const struct job_status was = consumer_job(a, seq, NULL), is = consumer_job(b, seq, NULL);
			if (job_waits_long(&was)) sim_count(to->world->sim, "large group: retry compared");
			const bool was_finished = progress_is_finished(job_progress(a, seq));
			const bool is_live = stream_is_live(replica_of(to, "J"), seq);
			if ((job_waits_long(&was) && !jobs_are_equal(&was, &is)) ||
				(is_live && was_finished != progress_is_finished(job_progress(b, seq))))
				world_violated(large_first_world(lw), "GROUP DIFFERS: job %llu is %s, and on n%u %s",
					(unsigned long long)seq, job_state_name(was.state), sim_node_index(to->sim),
					job_state_name(is.state));
		}
	}
}

/* ---- a backup ---- */

static void large_on_chunk(struct peer_call *c, const struct wire_op *op)
{
	struct large_world *lw = c->a;
	if (op && !op->header.n) {
		if (!lw->backup_ns) lw->backup_ns = large_now_ns(lw);
		buf_append_slice(&lw->archive, op->payload);
		buf_append_slice(&lw->ack_subject, op->reply);
		c->until_ns = large_now_ns(lw) + CALL_NS;
		return;
	}
	lw->has_failed = !op || !slice_has_prefix(op->header, SLICE("NATS/1.0 204"));
	lw->is_calling = false;
	if (op) peer_call_end(c);
}

static void large_on_restored_chunk(struct peer_call *c, const struct wire_op *op)
{
	struct large_world *lw = c->a;
	lw->has_failed = !op || op->header.n || json_number(op->payload, "err_code", &(uint64_t) { 0 });
	lw->is_calling = false;
}

static void large_save(struct large_world *lw, struct peer *admin)
{
	lw->is_calling = true;
	peer_subscribe(admin, SLICE("backup"), CALL_NS, large_on_chunk)->a = lw;
	(void)peer_call(admin, SLICE("$JS.API.STREAM.SNAPSHOT.J"), SLICE_NULL,
		SLICE("{\"deliver_subject\":\"backup\",\"chunk_size\":1024,\"window_size\":1024}"), CALL_NS,
		large_ignore_answer, 0);
	while (lw->is_calling && !large_first_world(lw)->violation[0]) {
		regions_run(lw->regions, MILLIS(100), false);
		if (lw->ack_subject.n) peer_publish(admin, buf_slice(&lw->ack_subject), SLICE_NULL);
		buf_clear(&lw->ack_subject);
	}
}

static void large_restore(struct large_world *lw, struct peer *admin)
{
	struct buf subject = { 0 };
	side_request(lw->regions, 0, "$JS.API.STREAM.RESTORE.R",
		"{\"config\":{\"name\":\"R\",\"subjects\":[\"R.*\"],\"num_replicas\":3},\"state\":{}}",
		"deliver_subject", "");
	buf_append_slice(&subject, json_text(buf_slice(&lw->regions->answer), "deliver_subject"));

	struct slice rest = buf_slice(&lw->archive), chunk;
	do {
		chunk = slice_first(rest, RESTORE_CHUNK_BYTES);
		rest = slice_from(rest, chunk.n);
		lw->is_calling = true;
		peer_call(admin, buf_slice(&subject), SLICE_NULL, chunk, SECONDS(10), large_on_restored_chunk, 0)->a =
			lw;
		while (lw->is_calling && !large_first_world(lw)->violation[0])
			regions_run(lw->regions, MILLIS(10), false);
	} while (chunk.n && !lw->has_failed && !large_first_world(lw)->violation[0]);
	buf_deinit(&subject);
}

/* It precedes all faults, so it must succeed. */
static void large_back_up(struct large_world *lw)
{
	struct peer *admin = &lw->regions->sides[0].admin;
	large_save(lw, admin);
	if (!lw->has_failed) large_restore(lw, admin);
	if (lw->has_failed) world_violated(large_first_world(lw), "GROUP STUCK: the backup or its restore fails");

	const struct machine *m = large_await_leader(lw, 0, "R");
	if (!m) return;
	large_check_replica(lw, m, "R", lw->backup_ns);
	for (uint64_t seq = 1; seq <= JOBS_MAX; seq++) {
		const struct job_status job = consumer_job(group_of(m, "R"), seq, NULL);
		if (job_waits_long(&job) && job.last_error.n) sim_count(m->world->sim, "large group: retry restored");
	}
	side_request(lw->regions, 0, "$JS.API.STREAM.DELETE.R", "", "success", "");
}

/* ---- the parts of a seed ---- */

static void large_create_group(struct large_world *lw)
{
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"stream_name\":\"J\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":"
		"2000000000,\"max_ack_pending\":-1,\"max_deliver\":%llu,\"metadata\":{%s}}}",
		(unsigned long long)lw->last_attempt, lw->metadata);
	side_request(lw->regions, 0, "$JS.API.CONSUMER.CREATE.J.C", buf_str(&body), "config", "");
	buf_deinit(&body);
}

static void large_create(struct large_world *lw)
{
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"name\":\"J\",\"subjects\":[\"J.*\"],\"num_replicas\":3,\"retention\":\"%s\",\"metadata\":{"
		"\"thebes.dead_letters\":\"%s\"}}",
		lw->retention, sim_chance(large_first_world(lw)->sim, PPM / 2) ? "on" : "off");
	side_request(lw->regions, 0, "$JS.API.STREAM.CREATE.J", buf_str(&body), "config", "");
	buf_deinit(&body);
	large_create_group(lw);
}

static void large_run(struct large_world *lw, unsigned more_jobs, uint64_t ns, bool with_faults)
{
	lw->published_max += more_jobs;
	ASSERT(lw->published_max <= JOBS_MAX);
	regions_run(lw->regions, ns, with_faults);
}

static void large_check_cost(struct large_world *lw)
{
	struct region_world *rw = lw->regions;
	lw->works = false;
	regions_run(rw, SECONDS(20), false);

	const uint64_t before = side_bytes_sent(rw, rw->primary);
	side_request(rw, rw->primary, "$JS.API.CONSUMER.MSG.NEXT.J.C", "{\"batch\":1,\"no_wait\":true}", "", "");
	regions_run(rw, SECONDS(1), false);
	if (side_bytes_sent(rw, rw->primary) - before > JOB_BYTES_MAX)
		world_violated(rw->w, "GROUP COSTLY: one delivery sends %llu bytes",
			(unsigned long long)(side_bytes_sent(rw, rw->primary) - before));
	lw->works = true;
}

static void large_switch_planned(struct large_world *lw)
{
	struct region_world *rw = lw->regions;
	regions_cut_link(rw); /* so that there is something to drain */
	large_run(lw, 100, SECONDS(3), false);
	side_request(rw, 1, "$JS.API.THEBES.REGION.PROMOTE", "{\"planned\":true}", "role", "");
	regions_heal(rw);
	large_run(lw, 0, SECONDS(3), true);
	side_await(rw, 1, "\"role\":\"primary\"");
	regions_run(rw, SECONDS(5), false);

	large_compare_sides(lw, 0);
	rw->primary = 1;
	sim_count(rw->w->sim, "planned switch");
}

static void large_switch_forced(struct large_world *lw)
{
	struct region_world *rw = lw->regions;
	side_follow(rw, 0);
	side_await(rw, 0, "\"role\":\"following\"");
	regions_cut_link(rw);
	large_run(lw, 100, SECONDS(4), false);
	lw->published_max = lw->published_count; /* both sides would give them the same sequences */
	regions_heal(rw);

	const uint64_t sent = side_bytes_sent(rw, 1), until = large_now_ns(lw) + PATIENCE_NS;
	while (side_bytes_sent(rw, 1) < sent + JOB_BYTES_MAX && large_now_ns(lw) < until && !rw->w->violation[0])
		regions_run(rw, MILLIS(10), false);
	regions_run(rw, sim_below(rw->w->sim, SECONDS(1)), false);
	regions_cut_link(rw);

	side_request(rw, 0, "$JS.API.THEBES.REGION.PROMOTE", "{\"force\":true}", "role", "");
	side_await(rw, 0, "\"unplanned\":true");
	rw->primary = 0;
	regions_run(rw, SECONDS(10), false);
}

void large_groups_run(struct world *w)
{
	static const char *const keys[] = { "", "\"thebes.per_key\":\"1\"",
		"\"thebes.ordered_by\":\"header:Thebes-Key\"" };
	struct large_world *lw = NEW(struct large_world);
	w->has_groups_in_parts = true;
	*lw = (struct large_world) { .regions = NEW(struct region_world),
		.retention = sim_seed(w->sim) % 2 ? "limits" : "interest",
		.metadata = keys[sim_seed(w->sim) % COUNT_OF(keys)],
		.last_attempt = 3 + sim_below(w->sim, 3),
		.works = true };
	regions_found(lw->regions, w);
	lw->regions->may_save = lw->regions->has_promoted = true;
	large_create(lw);
	lw->regions->large = lw;

	large_run(lw, 300, SECONDS(6), false);
	large_back_up(lw);

	side_follow(lw->regions, 1);
	large_run(lw, 100, SECONDS(4), true);
	if (sim_chance(w->sim, PPM / 3) && strcmp(lw->retention, "limits") == 0) {
		side_request(lw->regions, 0, "$JS.API.CONSUMER.DELETE.J.C", "", "success", "");
		large_create_group(lw);
		sim_count(w->sim, "large group: created again");
	}
	large_run(lw, 100, SECONDS(4), true);
	large_check_cost(lw);

	large_switch_planned(lw);
	large_switch_forced(lw);
}
