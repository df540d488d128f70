/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_sim — three or five complete nodes found a cluster, and store the messages of clients under faults. After the
 * last fault it checks:
 *
 *   progress   every message is acknowledged within 15 s, and every node is ready 30 s later
 *   storage    each stream has exactly the acknowledged messages, under the sequences of their PubAcks
 *   order      messages that one connection sent once are stored in the order in which it sent them
 *   reads      no get and no info is older than anything that a client was told before it was sent (cluster_reads.c)
 *   consumers  every message was delivered, none to a pull sent after its confirmed ack, and the work queue is empty
 *   pulls      one that waits at a lost leader gets one status, and a served one gets none (cluster_links.c)
 *              with --dispatcher 1: pulls by name get every job, and no more than they ask for (cluster_dispatcher.c)
 *   replicas   all replicas of a stream, and of the catalogue, have the same state
 *              and the nodes that the catalogue does not name have deleted theirs
 *   age        whenever segments change, they still have each message that must be kept; the old streams can be read
 *              (cluster_age.c). --age 0: a young store, 2: heavy. --shape 1, 2 or 3: one shape of stream (sim/age/age.h)
 *   failures   in every fourth seed: no message is both acknowledged and a dead letter, or neither, and each
 *              dead letter is copied to another stream once (cluster_dead_letters.c)
 *   schemas    with --schemas 1: each message of the stream V is stored or rejected as its schema demands
 *   users      in the same seeds: all nodes agree about stored users, and none checks logins with outdated ones
 *   objects    in the same seeds: of two puts with one expected revision at most one succeeds (cluster_objects.c)
 *   audit log  in the same seeds: each event of a process is stored once, and in order (cluster_audit_log.c)
 *   origins    in the same seeds: competing writers store each output once and in order (cluster_origins.c)
 *   schedules  in the same seeds: each fires once, not early, and not after a cancellation (cluster_schedules.c)
 *   recurring  with --recurring 1: each time of a recurring job is stored once, also while the station grows (cluster_recurring.c)
 *   batches    in the same seeds: a replica has only whole atomic batches, and a counter misses no increment (cluster_batches.c)
 *   backups    in the same seeds: a backup lacks no message, and no half-restored stream is served (cluster_backups.c)
 *   stations   in the same seeds: a repeated request about a station or group completes it, and loses no message
 *   by name    with --by-name 1: a growing station loses no job that is sent to its name, and an id moves only with a growth
 *   flows      with --pump 1: two chained flows pass each message of Q0 once, and in order (cluster_flows.c)
 *   balance    with --balance 1 or 2: zones, bounded moves, even leaders, rebuilds, drains, holds (cluster_balance.c)
 *   tier       with --tier 1: a bucket fails, and messages that have left the disks are read, removed and erased (cluster_tiers.c)
 *   windows    with --pump 1: aggregates count each message once, and write each window once (cluster_windows.c)
 *   pump       with --pump 1: a task writes the outputs of each message of Q0 once, and in order (cluster_pump.c)
 *   restores   with --pump 1, or alone with --restores 1: disks go back, and each new message reaches each reader once (cluster_restores.c)
 *   retries    with --retries 1: retry delays, refusals and reasons outlive leaders; full dead letters lose nothing (cluster_retries.c)
 *   leases     likewise: a late failure and an outage take no job from its worker (cluster_leases.c)
 *   priorities with --priorities 1: levels, limits for keys and rates agree with a model (cluster_priorities.c)
 *   results    with --results 1: a job that has ended keeps its first outcome and its result (cluster_results.c)
 *   job ids    with --job-ids 1: an id is unique while its job is unfinished, and free afterwards (cluster_job_ids.c)
 *   cancel     with --cancel 1: a cancelled job never runs, and its id can be used again (cluster_cancel.c)
 *   tombstones with --tombstones 1: a group misses no deletion, and gets no replaced value (cluster_tombstones.c)
 *   histories  with --histories 1: copies of three moments are put back; new messages stay, lost ones are set aside (cluster_histories.c)
 *   large      with --large-groups 1: a group goes in parts through a backup and two switches (cluster_large_groups.c)
 *   regions    with --regions 1: two clusters switch over and back, planned and unplanned (cluster_regions.c)
 *              and are put back to earlier disks; that alone with --restores 2 (cluster_region_restores.c)
 *   alerts     in the same seeds: a webhook is told each begin and end of a lag once (cluster_alerts.c)
 *   early      with --early 1: early acknowledgements lose nothing without a crash, and a bounded tail in one (cluster_early.c)
 *   mqtt       with --mqtt 1: sessions and a station get each acknowledged message in order, with QoS 2 once (cluster_devices.c)
 *
 * A planted bug with a variant runs only that scenario. Options: sim_batch.h and cluster_options.c. */
#include "sim/cluster/cluster_world.h"
#include "sim/sim_batch.h"

#define STEP_NS MILLIS(10)
#define FAULTS_NS SECONDS(60)
#define PROGRESS_NS SECONDS(15) /* from the last fault until every message is acknowledged */
/* A replica that was removed while it received a snapshot is deleted only after it has waited so long for the rest. */
#define SNAPSHOT_SILENCE_NS SECONDS(40)
/* For everything else. A replica in doubt is silent for 5 s, and each election that follows takes up to 5 s. */
#define REPAIR_NS SECONDS(30)
/* With AGE_HEAVY a replica may also have to fetch 300,000 messages, through a journal of 1 MiB into segments of 8 KiB. */
#define HEAVY_CATCH_UP_NS SECONDS(60)

void world_trace(const struct world *w, const char *fmt, ...)
{
	va_list ap;
	if (!w->is_traced) return;
	(void)printf("%11.6f ", (double)sim_now_ns(w->sim) / 1e9);
	va_start(ap, fmt);
	(void)vprintf(fmt, ap);
	va_end(ap);
	(void)printf("\n");
}

static void groups_trace(const struct world *w, const struct machine *m)
{
	const struct node *n = machine_node(m);
	for (struct log_group *l = n ? log_group_after(n->jetstream.log, 0) : NULL; l;
		l = log_group_after(n->jetstream.log, log_group_id(l))) {
		const struct group *g = raft_group_find(&n->jetstream.groups, log_group_id(l));
		struct group_status s = { 0 };
		if (g) group_status(g, &s);
		world_trace(w, "n%u %s: term %llu, applied %llu of %llu, %u members%s%s%s%s", sim_node_index(m->sim),
			log_group_label(l), (unsigned long long)s.term, (unsigned long long)s.applied,
			(unsigned long long)s.last, s.member_count, s.leading ? ", leads" : "",
			s.is_quiesced ? ", quiesced" : "", s.in_doubt ? ", in doubt" : "",
			s.installing ? ", installs" : "");
	}
}

void world_violated(struct world *w, const char *fmt, ...)
{
	va_list ap;
	if (w->violation[0]) return;
	va_start(ap, fmt);
	(void)vsnprintf(w->violation, sizeof w->violation, fmt, ap);
	va_end(ap);
	world_trace(w, "%s", w->violation);
	for (unsigned i = 0; w->is_traced && i < w->machine_count; i++) groups_trace(w, &w->machines[i]);
}

void world_step(struct world *w, bool with_load)
{
	machines_boot_due(w);
	if (w->results)
		result_world_run_for(w->results, STEP_NS);
	else
		sim_run_for(w->sim, STEP_NS);
	if (w->watches_segments) world_age_step(w);
	if (with_load && w->retries) retry_world_step(w->retries);
	if (with_load && w->results) result_world_step(w->results);
	if (with_load && w->job_ids) id_world_step(w->job_ids);
	if (with_load && w->cancels) cancel_world_step(w->cancels);
	if (with_load && w->tombstones) tombstone_world_step(w->tombstones);
	if (with_load && w->dead) dead_world_step(w->dead);
	clients_step(w, with_load && (!w->tier || w->is_ending)); /* it has a load of its own */
	if (with_load && w->schemas) schema_world_step(w->schemas);
	if (w->has_zones) balance_check(w);
	if (w->users) user_world_step(w->users);
	if (w->objects) object_world_step(w->objects);
	if (w->audit) audit_world_step(w->audit);
	if (w->origins) origin_world_step(w->origins);
	if (w->schedules) schedule_world_step(w->schedules);
	if (w->recurring) recurring_world_step(w->recurring);
	if (w->batches) batch_world_step(w->batches);
	if (w->backups) backup_world_step(w->backups);
	if (w->stations) station_world_step(w->stations);
	if (w->named) named_world_step(w->named);
	if (w->pump) pump_world_step(w->pump);
	if (w->tier) tier_world_step(w->tier);
	if (w->flows) flow_world_step(w->flows);
	if (w->alerts) alert_world_step(w->alerts);
	if (w->devices) device_world_step(w->devices);
	if (w->early) early_world_step(w->early);
}

void world_run(struct world *w, uint64_t ns, bool with_faults)
{
	for (uint64_t until = sim_now_ns(w->sim) + ns; sim_now_ns(w->sim) < until && !w->violation[0];) {
		world_step(w, true);
		if (with_faults && sim_chance(w->sim, PPM / 150)) fault_inject(w);
		if (with_faults && sim_chance(w->sim, PPM / 100)) admin_meddle(w);
	}
}

static bool world_is_installing(const struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		struct log *log = n ? n->jetstream.log : NULL;
		for (const struct log_group *lg = log ? log_group_after(log, 0) : NULL; lg;
			lg = log_group_after(log, log_group_id(lg))) {
			const struct group *g = raft_group_find(&n->jetstream.groups, log_group_id(lg));
			struct group_status status = { 0 };
			if (g) group_status(g, &status);
			if (status.installing) return true;
		}
	}
	return false;
}

void world_await(struct world *w, bool with_load, bool (*lacks)(struct world *w, struct buf *what))
{
	struct buf what = { 0 };
	uint64_t until = sim_now_ns(w->sim) + (lacks == lacks_acks ? PROGRESS_NS : REPAIR_NS);
	if (w->age.level == AGE_HEAVY && lacks != lacks_acks) until += HEAVY_CATCH_UP_NS;
	bool may_extend = lacks == lacks_equality;
	while (!w->violation[0] && lacks(w, &what)) {
		if (may_extend && sim_now_ns(w->sim) > until && world_is_installing(w)) {
			until += SNAPSHOT_SILENCE_NS;
			may_extend = false;
		}
		if (sim_now_ns(w->sim) > until) world_violated(w, "%s", buf_str(&what));
		buf_clear(&what);
		world_step(w, with_load);
	}
	buf_deinit(&what);
}

void world_request(struct world *w, const char *subject, const char *body, const char *wanted)
{
	uint64_t until = sim_now_ns(w->sim) + REPAIR_NS;
	do {
		if (sim_now_ns(w->sim) > until) world_violated(w, "STUCK: %s: %s", subject, buf_str(&w->answer));
		while (w->is_asking) world_step(w, w->has_load);
		admin_ask(w, subject, body);
		do world_step(w, w->has_load);
		while (w->is_asking);
	} while (
		!w->violation[0] && (!strstr(buf_str(&w->answer), wanted) || strstr(buf_str(&w->answer), "\"error\"")));
}

/* ---- conditions ---- */

bool lacks_readiness(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const char *trouble = machine_trouble(&w->machines[i]);
		if (trouble) buf_printf(what, "STUCK: n%u is not ready: %s", i, trouble);
	}
	return what->n > 0;
}

bool lacks_acks(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < PUBLISHERS && !what->n; i++)
		if (w->publishers[i].oldest < w->publishers[i].next)
			buf_printf(what, "STUCK: publisher %u gets no PubAck", i);
	return what->n > 0;
}

static bool lacks_deliveries(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < STREAMS; i++)
		for (uint64_t seq = 1; seq <= w->queues[i].acked_count && !what->n; seq++)
			if (!w->queues[i].sequences[seq].is_delivered)
				buf_printf(what, "SKIPPED: sequence %llu of %s is never delivered",
					(unsigned long long)seq, w->queues[i].name);
	return what->n > 0;
}

struct stream *replica_of(const struct machine *m, const char *name)
{
	const struct node *n = machine_node(m);
	const struct station *s = n ? stations_find(&n->jetstream.stations, SLICE("$G"), slice_of_str(name)) : NULL;
	return s && stream_group(station_stream(s)) ? station_stream(s) : NULL;
}

struct machine *stream_leader_machine(struct world *w, const char *name)
{
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++)
		if (replica_of(m, name) && stream_is_leader(replica_of(m, name))) return m;
	return NULL;
}

static void replicas_compare(struct world *w, const struct queue *q, struct buf *what)
{
	uint64_t hash = 0, left = q->is_work_queue ? 0 : q->acked_count;
	unsigned count = 0, wanted = 0;
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *s = replica_of(&w->machines[i], q->name);
		struct stream_state st;
		if (!s) continue;
		stream_state(s, &st);
		st.last_seq = age_seq_number(q->base, st.last_seq);
		if (st.last_seq != q->acked_count || st.msgs != left)
			buf_printf(what,
				"%s: %s on n%u has %llu messages up to sequence %llu, and %llu were acknowledged",
				st.last_seq > q->acked_count ? "DUPLICATED" : "LOST", q->name, i,
				(unsigned long long)st.msgs, (unsigned long long)st.last_seq,
				(unsigned long long)q->acked_count);
		else if (count++ && stream_hash(s) != hash)
			buf_printf(what, "DIVERGED: %s on n%u", q->name, i);
		hash = stream_hash(s);
		wanted = (unsigned)stream_catalogue_config(s)->num_replicas;
	}
	if (!what->n && count != wanted) buf_printf(what, "REPLICAS: %s has %u of %u", q->name, count, wanted);
}

static void scratch_compare(const struct world *w, unsigned number, struct buf *what)
{
	const char name[] = { 'X', (char)('0' + number), '\0' };
	struct stream_state first = { 0 }, st;
	uint64_t hash = 0;
	unsigned count = 0;
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *s = replica_of(&w->machines[i], name);
		if (!s) continue;
		stream_state(s, &st);
		if (count++ == 0) first = st, hash = stream_hash(s);
		if (stream_hash(s) != hash || st.msgs != first.msgs || st.first_seq != first.first_seq ||
			!stream_config_equal(stream_config(s), stream_catalogue_config(s)))
			buf_printf(what, "DIVERGED: %s on n%u", name, i);
	}
}

bool lacks_equality(struct world *w, struct buf *what)
{
	if (lacks_readiness(w, what)) return true;
	uint64_t hash = catalogue_hash(machine_node(&w->machines[0])->jetstream.catalogue);
	for (unsigned i = 1; i < w->machine_count && !what->n; i++)
		if (catalogue_hash(machine_node(&w->machines[i])->jetstream.catalogue) != hash)
			buf_printf(what, "DIVERGED: the catalogue on n%u", i);
	for (unsigned i = 0; i < STREAMS && !what->n; i++) replicas_compare(w, &w->queues[i], what);
	for (unsigned i = 0; i < SCRATCH_STREAMS && !what->n; i++) scratch_compare(w, i, what);
	old_streams_compare(w, what);
	return what->n > 0;
}

/* ---- the audit ---- */

static void audit_order(struct world *w, const struct publisher *p)
{
	const struct message *before = NULL;
	for (const struct message *m = p->messages; m < p->messages + p->next; m++) {
		if (m->attempts > 1) continue;
		if (before && before->connection == m->connection && before->seq > m->seq)
			world_violated(w, "REORDERED: sequences %llu and %llu of %s", (unsigned long long)before->seq,
				(unsigned long long)m->seq, w->queues[p->stream].name);
		before = m;
	}
}

struct audit_read {
	struct stream_read read;
	bool is_done;
	struct io_timer start;
	struct stream *stream;
};

static void audit_read_done(struct stream_read *r) { CONTAINER_OF(r, struct audit_read, read)->is_done = true; }
static bool audit_read_is_done(void *arg) { return ((const struct audit_read *)arg)->is_done; }

static void audit_read_start(struct io_timer *t)
{
	struct audit_read *a = CONTAINER_OF(t, struct audit_read, start);
	stream_read_start(a->stream, &a->read);
}

bool replica_read(struct machine *m, struct stream *s, struct stream_read *read)
{
	struct audit_read a = { .read = *read, .start.fire = audit_read_start, .stream = s };
	a.read.done = audit_read_done;
	io_timer_start(sim_node_io(m->sim), &a.start, 0);
	bool is_done = sim_run_until(m->world->sim, audit_read_is_done, &a, PROGRESS_NS);
	*read = a.read;
	return is_done && read->result == OK && read->msgs[0].seq == read->from;
}

/* Reads every message from this replica's own log. */
static void audit_replica(struct world *w, struct machine *m, struct queue *q)
{
	struct stream *s = replica_of(m, q->name);
	for (uint64_t seq = 1; s && !q->is_work_queue && seq <= q->acked_count && !w->violation[0];) {
		struct stream_read read = { .from = q->base + seq, .max_msgs = 256, .max_bytes = MIB };
		if (!replica_read(m, s, &read)) {
			world_violated(w, "LOST: n%u cannot read sequence %llu of %s", sim_node_index(m->sim),
				(unsigned long long)seq, q->name);
			return;
		}
		for (uint32_t i = 0; i < read.count; i++) queue_saw(w, q, read.msgs[i].seq, read.msgs[i].payload);
		seq += read.count;
		stream_read_release(&read);
		sim_count(w->sim, "replica read");
	}
}

static void audit(struct world *w)
{
	faults_heal(w);
	w->is_ending = true;
	world_trace(w, "no more faults");
	uint64_t healed_ns = sim_now_ns(w->sim);
	world_await(w, true, lacks_acks);
	if (sim_now_ns(w->sim) > healed_ns + SECONDS(10)) sim_count(w->sim, "progress after more than 10 s");
	world_await(w, true, lacks_readiness);
	world_await(w, true, lacks_deliveries);
	if (w->stations) world_await(w, true, station_world_lacks);
	if (w->schemas) world_await(w, true, schema_world_lacks);
	if (w->pump) pump_world_audit(w->pump);
	if (w->tier) tier_world_audit(w->tier);
	if (w->flows) flow_world_audit(w->flows);
	if (w->devices) device_world_audit(w->devices);
	if (w->alerts) world_await(w, true, alert_world_lacks);
	if (w->origins) world_await(w, true, origin_world_lacks);
	if (w->schedules) schedule_world_reach_times(w->schedules);
	if (w->schedules) world_await(w, true, schedule_world_lacks);
	if (w->recurring) recurring_world_end(w->recurring);
	if (w->batches) world_await(w, true, batch_world_lacks);
	if (w->backups) world_await(w, true, backup_world_lacks);
	if (w->results) world_await(w, true, result_world_lacks);
	if (w->job_ids) world_await(w, true, id_world_lacks);
	if (w->cancels) world_await(w, true, cancel_world_lacks);
	if (w->tombstones) world_await(w, true, tombstone_world_lacks);
	if (w->audit) world_await(w, true, audit_world_lacks);
	world_await(w, true, lacks_equality);
	if (w->old) old_streams_audit(w);
	if (w->origins) origin_world_audit(w->origins);
	if (w->schedules) schedule_world_audit(w->schedules);
	if (w->recurring) recurring_world_audit(w->recurring);
	if (w->batches) batch_world_audit(w->batches);
	if (w->retries && !w->violation[0]) retry_world_audit(w->retries);
	if (w->dead && !w->violation[0]) dead_world_audit(w->dead);
	for (unsigned i = 0; i < PUBLISHERS; i++) audit_order(w, &w->publishers[i]);
	for (unsigned i = 0; i < w->machine_count; i++)
		for (unsigned k = 0; k < STREAMS; k++) audit_replica(w, &w->machines[i], &w->queues[k]);
	if (w->has_windows && !w->violation[0]) window_world_audit(w);
}

/* ---- a seed ---- */

static void queue_create(struct world *w, unsigned index)
{
	struct queue *q = &w->queues[index];
	struct buf subject = { 0 }, body = { 0 };
	const unsigned replicas[STREAMS] = { w->has_zones ? 3 : w->machine_count, 3, 1 };
	(void)snprintf(q->name, sizeof q->name, "Q%u", index);
	q->replicas = replicas[index];
	q->is_work_queue = index == 1;
	q->base = age_draw_base(&w->age);
	q->is_compressed = !w->age.shape && age_chance(&w->age, 30);
	buf_printf(&subject, "$JS.API.STREAM.CREATE.%s", q->name);
	queue_config_print(&body, q, q->replicas);
	world_request(w, buf_str(&subject), buf_str(&body), "config");
	buf_clear(&subject);
	buf_clear(&body);
	buf_printf(&subject, "$JS.API.CONSUMER.DURABLE.CREATE.%s.C", q->name);
	buf_printf(&body,
		"{\"stream_name\":\"%s\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":2000000000}}",
		q->name);
	world_request(w, buf_str(&subject), buf_str(&body), "config");
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* In some seeds a node crashes while the cluster is founded. */
/* Each link gets 2, 4, … or 256 Mbit/s, or as often no limit. */
static void draw_bandwidths(const struct world *w, uint64_t seed)
{
	enum { STEP_COUNT = 8, SLOWEST_BYTES_PER_S = 250 * 1000 };
	for (unsigned i = 0; i < w->machine_count; i++) {
		for (unsigned k = 0; k < i; k++) {
			const unsigned pair[] = { i, k };
			const uint64_t step = hash_bytes(pair, sizeof pair, seed) % (2 * (uint64_t)STEP_COUNT);
			const uint64_t bytes_per_s = step < STEP_COUNT ? (uint64_t)SLOWEST_BYTES_PER_S << step : 0;
			sim_path(w->machines[i].sim, w->machines[k].sim)->bytes_per_s = bytes_per_s;
			sim_path(w->machines[k].sim, w->machines[i].sim)->bytes_per_s = bytes_per_s;
		}
	}
}

static void birth(struct world *w, uint64_t seed)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		w->machines[i] = (struct machine) { .world = w, .sim = sim_node_new(w->sim) };
		w->machines[i].boot_at_ns = sim_below(w->sim, MILLIS(500));
	}
	draw_bandwidths(w, seed);
	clients_open(w);
	for (uint64_t steps = sim_chance(w->sim, PPM / 2) ? 250 : 0; steps > 0; steps--) {
		world_step(w, false);
		struct machine *m = &w->machines[sim_below(w->sim, w->machine_count)];
		if (sim_chance(w->sim, PPM / 100) && machine_node(m)) sim_node_crash(m->sim, SIM_POWER);
	}
	world_await(w, false, lacks_readiness);
	for (unsigned i = 0; i < STREAMS; i++) queue_create(w, i);
	w->has_load = true;
}

/* The old streams would disturb the counts of replicas with zones, and only take time from the other features. */
static void grow_old(struct world *w, enum scenario scenario)
{
	if (!w->age.level) return;
	w->watches_segments = true;
	if (scenario <= SCENARIO_DECAY || w->age.shape)
		old_streams_create(w, scenario == SCENARIO_MAJORITY_LOST ? w->machine_count : 3);
	world_pause_for_months(w);
}

static void count_installs(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		if (n && n->diag.counter[COUNTER_raft_installs]) sim_count(w->sim, "node with an install");
		if (n && n->diag.counter[COUNTER_log_blocks_held]) sim_count(w->sim, "node with a held block");
		if (n && n->diag.counter[COUNTER_log_rounds_deferred])
			sim_count(w->sim, "node with a deferred checkpoint");
		if (n && n->diag.counter[COUNTER_log_spooled_bytes]) sim_count(w->sim, "node with a spool");
		if (n && n->diag.counter[COUNTER_raft_doubts_ended]) sim_count(w->sim, "node with a repair");
		if (n && n->diag.counter[COUNTER_scrub_passes]) sim_count(w->sim, "node with a scrub");
		if (n && n->diag.counter[COUNTER_raft_segments_repaired])
			sim_count(w->sim, "node with a repaired segment");
		for (struct log_group *l = n ? log_group_after(n->jetstream.log, 0) : NULL; l;
			l = log_group_after(n->jetstream.log, log_group_id(l)))
			if (raft_is_vacant(l)) sim_count(w->sim, "vacant replica");
	}
}

static void batch_count(void *arg, const char *name, uint64_t count) { sim_batch_count(arg, name, count); }

static void writers_start(struct world *w)
{
	w->objects = object_world_new(w);
	w->audit = audit_world_new(w);
	w->origins = origin_world_new(w);
	w->schedules = schedule_world_new(w);
	w->batches = batch_world_new(w);
	if (!w->bug || strstr(w->bug, "_backup_") || strstr(w->bug, "_restore_")) w->backups = backup_world_new(w);
}

static void schemas_run(struct world *w)
{
	world_request(
		w, "$JS.API.STREAM.CREATE.V", "{\"name\":\"V\",\"subjects\":[\"V.*\"],\"num_replicas\":3}", "config");
	w->schemas = schema_world_new(w);
	if (!w->bug) w->users = user_world_new(w);
	if (!w->bug) writers_start(w);
	if (!w->bug) w->stations = station_world_new(w);
	world_run(w, FAULTS_NS, true);
}

static bool seed_end(struct batch *b, uint64_t seed, const struct world *w)
{
	sim_counts(w->sim, batch_count, b);
	if (w->violation[0] && !b->is_hushed) (void)printf("seed %llu: %s\n", (unsigned long long)seed, w->violation);
	return violation_counts(w);
}

static enum age_shape shape_of(const struct batch *b)
{
	return b->variant >= SCENARIO_DENSE ? (enum age_shape)(SHAPE_DENSE + b->variant - SCENARIO_DENSE) : SHAPE_ANY;
}

/* Every fourth seed has five nodes. */
static enum scenario scenario_of(const struct batch *b, uint64_t seed)
{
	static const enum scenario scenarios[] = { SCENARIO_DECAY, SCENARIO_OLDER_COPY, SCENARIO_OLDER_SOLE_VOTER,
		SCENARIO_REMOVED, SCENARIO_LOWERED, SCENARIO_MAJORITY_LOST, SCENARIO_MOVED, SCENARIO_MAJORITY_LOST,
		SCENARIO_SCATTERED_DAMAGE, SCENARIO_OLDER_COPY, SCENARIO_DISK_HANGS, SCENARIO_LEADER_CUT_OFF };
	return b->variant ? (enum scenario)b->variant : scenarios[seed % COUNT_OF(scenarios)];
}

static bool seed_run(struct batch *b, uint64_t seed)
{
	struct world *w = NEW(struct world);
	w->sim = sim_new(seed);
	w->bug = b->bug;
	w->is_traced = b->is_traced;
	age_init(&w->age, w->sim, (enum age_level)b->age, shape_of(b));
	w->has_groups_in_parts = !w->bug && seed % 3 == 1 && b->variant != SCENARIO_REGIONS;
	if (!w->bug && !b->variant && seed % 5 >= 3) w->packed_batches = seed % 5 == 3 ? "always" : "every:3";
	if (b->variant == SCENARIO_LARGE_GROUPS) {
		large_groups_run(w);
		return seed_end(b, seed, w);
	}
	if (b->variant == SCENARIO_REGIONS || b->variant == SCENARIO_REGION_RESTORES) {
		(b->variant == SCENARIO_REGIONS ? regions_switch : regions_only_restore)(w);
		return seed_end(b, seed, w);
	}
	w->machine_count = seed % 4 == 3 && b->variant != SCENARIO_ABSENCES && b->variant != SCENARIO_HISTORIES ? 5 : 3;
	w->has_tags = b->variant == SCENARIO_HISTORIES;
	w->scrubs = b->variant ? b->variant == SCENARIO_DECAY : seed % 2 == 0;
	w->has_zones = b->variant >= SCENARIO_BALANCE && b->variant <= SCENARIO_BALANCE_FAULTS;
	if (w->has_zones) w->machine_count = MACHINES_MAX;
	w->has_tasks = b->variant == SCENARIO_PUMP || b->variant == SCENARIO_RESTORES;
	w->has_mqtt = b->variant == SCENARIO_MQTT;
	bool has_tier = b->variant == SCENARIO_TIER || b->variant == SCENARIO_TIER_BRIEF;
	birth(w, seed);
	if (b->variant == SCENARIO_DISPATCHER || b->variant == SCENARIO_PRIORITIES) {
		(b->variant == SCENARIO_DISPATCHER ? dispatcher_world_run : priorities_run)(w);
		return seed_end(b, seed, w);
	}
	if (b->variant == SCENARIO_RESTORES || b->variant == SCENARIO_ABSENCES) {
		(b->variant == SCENARIO_RESTORES ? restores_run : absences_run)(w);
		return seed_end(b, seed, w);
	}
	if (b->variant == SCENARIO_HISTORIES || b->variant == SCENARIO_BY_NAME) {
		(b->variant == SCENARIO_HISTORIES ? histories_run : named_world_run)(w);
		return seed_end(b, seed, w);
	}
	grow_old(w, scenario_of(b, seed));
	if (b->variant == SCENARIO_RESULTS) w->results = result_world_new(w);
	if (b->variant == SCENARIO_RETRIES) w->retries = retry_world_new(w);
	if (b->variant == SCENARIO_CANCEL) w->cancels = cancel_world_new(w);
	if (b->variant == SCENARIO_TOMBSTONES) w->tombstones = tombstone_world_new(w);
	if (b->variant == SCENARIO_JOB_IDS) w->job_ids = id_world_new(w);
	const bool has_jobs = w->retries || w->cancels || w->job_ids || w->results || w->tombstones;
	if ((seed % 4 == 2 && !has_jobs && !has_tier && !w->age.shape && b->variant != SCENARIO_EARLY) ||
		b->variant == SCENARIO_DEAD_LETTERS)
		w->dead = dead_world_new(w);
	if (seed % 2 && !b->variant) links_break(w);
	if (b->variant == SCENARIO_SCHEMAS)
		schemas_run(w);
	else if (b->variant == SCENARIO_WRITERS)
		writers_start(w);
	else if (b->variant == SCENARIO_RECURRING)
		w->recurring = recurring_world_new(w);
	else if (has_tier)
		w->tier = tier_world_new(w);
	else if (w->has_tasks)
		w->pump = pump_world_new(w);
	else if (b->variant == SCENARIO_EARLY)
		early_world_run(w);
	else if (w->has_mqtt)
		w->devices = device_world_new(w);
	else if (w->age.shape || has_jobs)
		world_run(w, has_jobs ? FAULTS_NS : FAULTS_NS / 3, true);
	else
		scenario_run(w, scenario_of(b, seed));
	if (w->pump && (!w->bug || strstr(w->bug, "_flow_") || strstr(w->bug, "_filter_keeps_")))
		w->flows = flow_world_new(w);
	w->has_windows = w->pump && (!w->bug || strstr(w->bug, "bug_window_"));
	if (w->has_windows) window_world_create(w);
	if (w->pump && (!w->bug || strcmp(w->bug, "bug_alert_state_unsaved") == 0)) w->alerts = alert_world_new(w);
	if (!b->variant || b->variant == SCENARIO_DEAD_LETTERS || b->variant == SCENARIO_WRITERS || w->pump ||
		w->tier || w->devices || w->recurring)
		world_run(w, b->variant == SCENARIO_TIER_BRIEF ? FAULTS_NS / 3 : FAULTS_NS, true);
	audit(w);
	count_installs(w);
	w->watches_segments = false;
	if (!b->variant && !w->bug && !w->violation[0]) pulls_lose_leader(w);
	if (w->retries && !w->violation[0]) retry_world_run_leases(w->retries);
	if (w->tier && !w->violation[0]) tier_world_fork(w);
	if (w->pump && !w->bug && !w->violation[0]) restores_run(w);
	return seed_end(b, seed, w);
}

int main(int argc, char **argv)
{
	struct batch b = { .run = seed_run };
	batch_set_options(&b);
	batch_set_bugs(&b);
	return sim_batch_main(&b, argc, argv);
}
