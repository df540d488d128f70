/* SPDX-License-Identifier: Apache-2.0 */
/* Age in cluster_sim (sim/age/age.h): the old streams, a pause of all nodes, and the oracle for the segments of the queues. */
#include "sim/cluster/cluster_world.h"

enum { AGE_PEER_INDEX = 180 };

/* ---- the oracle ---- */

static void queue_each_kept(void *model, struct kept_check *c)
{
	const struct queue *q = model;
	for (uint64_t seq = 1; seq <= q->seen_seq && seq < SEQS_MAX; seq++)
		if (q->sequences[seq].message && !(q->is_work_queue && q->sequences[seq].is_delivered))
			kept_expect(c, q->base + seq, "a live message");
}

void world_age_step(struct world *w)
{
	struct buf violation = { 0 };
	for (struct queue *q = w->queues; q < w->queues + STREAMS; q++)
		for (unsigned i = 0; i < w->machine_count; i++)
			kept_watch_step(&q->watches[i], w->machines[i].sim, replica_of(&w->machines[i], q->name),
				queue_each_kept, q, &violation);
	if (violation.n) world_violated(w, "%s", buf_str(&violation));
	buf_deinit(&violation);
	if (!w->old) return;
	client_step(w, &w->old_peer);
	const enum age_goal goal = w->reads_old ? AGE_READ : w->is_ending ? AGE_REST : AGE_PUBLISH;
	const char *trouble = age_streams_step(w->old, goal);
	if (trouble) world_violated(w, "%s", trouble);
}

/* ---- the old streams ---- */

static struct stream *old_replica_of(void *arg, unsigned machine, const char *name)
{
	return replica_of(&((struct world *)arg)->machines[machine], name);
}

void old_streams_compare(const struct world *w, struct buf *what)
{
	for (unsigned k = 0; w->old && k < AGE_STREAMS && !what->n; k++) {
		const char *name = age_stream_name(w->old, k);
		uint64_t hash = 0;
		for (unsigned i = 0, count = 0; name && i < w->machine_count && !what->n; i++) {
			const struct stream *s = replica_of(&w->machines[i], name);
			if (!s) continue;
			if (count++ && stream_hash(s) != hash) buf_printf(what, "DIVERGED: %s on n%u", name, i);
			hash = stream_hash(s);
		}
	}
}

static bool lacks_old_streams(struct world *w, struct buf *what)
{
	if (!age_streams_are_done(w->old)) buf_append_str(what, "STUCK: the client of the old streams gets no answer");
	return what->n > 0;
}

void old_streams_create(struct world *w, unsigned replicas)
{
	peer_init(&w->old_peer, w->sim, AGE_PEER_INDEX, NULL);
	w->old = age_streams_new(&(struct age_streams_options) { .age = &w->age,
		.peer = &w->old_peer,
		.replicas = replicas,
		.pace_ns = MILLIS(w->age.shape ? 100 : 600),
		.machine_count = w->machine_count,
		.replica_of = old_replica_of,
		.arg = w });
	world_await(w, true, lacks_old_streams);
}

void old_streams_audit(struct world *w)
{
	w->reads_old = true;
	world_step(w, true);
	world_await(w, true, lacks_old_streams);
}

/* ---- months ---- */

/* All messages are acknowledged first, because a retry after the pause would be outside the window of duplicates. */
void world_pause_for_months(struct world *w)
{
	const uint64_t pause_ns = age_draw_pause_ns(&w->age);
	if (!pause_ns) return;
	world_run(w, SECONDS(2), false);
	w->is_ending = true;
	world_await(w, true, lacks_acks);
	world_trace(w, "a pause of %llu days", (unsigned long long)(pause_ns / SECONDS(24 * 3600)));
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		if (age_chance(&w->age, 50))
			sim_node_pause(m->sim, pause_ns);
		else
			machine_switch_off(m);
	}
	sim_run_for(w->sim, pause_ns);
	faults_heal(w);
	world_run(w, SECONDS(1), false);
	world_await(w, true, lacks_equality);
	w->is_ending = false;
}
