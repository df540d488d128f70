/* SPDX-License-Identifier: Apache-2.0 */
/* Age in node_sim (sim/age/age.h): the old streams, a pause of the machine, and the oracle for the segments of the model's
 * streams. */
#include "sim/node/node_world.h"

/* ---- the oracle ---- */

struct kept_source {
	const struct model *model;
	unsigned stream;
};

static void kept_on_message(void *arg, uint64_t seq) { kept_expect(arg, seq, "a live message"); }

static void model_stream_each_kept(void *arg, struct kept_check *c)
{
	const struct kept_source *from = arg;
	model_each_kept(from->model, from->stream, c->last_seq, kept_on_message, c);
}

static struct stream *old_replica_of(void *arg, unsigned machine, const char *name)
{
	const struct node *n = server_node(arg);
	(void)machine;
	if (!n || n->jetstream.state != JETSTREAM_OPEN) return NULL;
	const struct station *s = stations_find(&n->jetstream.stations, SLICE("$G"), slice_of_str(name));
	return s && stream_group(station_stream(s)) ? station_stream(s) : NULL;
}

void old_step(struct world *w)
{
	struct buf violation = { 0 };
	if (!w->old) return;
	for (unsigned i = 0; i < w->model.stream_count; i++)
		kept_watch_step(&w->care[i].watch, w->n, old_replica_of(w, 0, w->model.stream[i].name),
			model_stream_each_kept, &(struct kept_source) { &w->model, i }, &violation);
	if (violation.n) model_violated(&w->model, "%s", buf_str(&violation));
	buf_deinit(&violation);
	if (!peer_poll(&w->old_peer)) peer_close(&w->old_peer);
	if (!w->old_peer.c && server_is_up(w)) peer_connect(&w->old_peer);
	const char *trouble = age_streams_step(w->old, w->old_goal);
	if (trouble) model_violated(&w->model, "%s", trouble);
}

/* ---- the old streams ---- */

void old_open(struct world *w)
{
	if (!w->age.level) return;
	peer_init(&w->old_peer, w->s, WORLD_PEERS, sim_node_host(w->n));
	w->old = age_streams_new(&(struct age_streams_options) { .age = &w->age,
		.peer = &w->old_peer,
		.replicas = 1,
		.pace_ns = MILLIS(w->age.shape ? 20 : 80),
		.machine_count = 1,
		.replica_of = old_replica_of,
		.arg = w });
}

void old_close(struct world *w)
{
	peer_close(&w->old_peer);
	age_streams_free(w->old);
	w->old = NULL;
}

static bool old_is_done(void *arg)
{
	const struct world *w = arg;
	return world_is_violated(arg) || age_streams_are_done(w->old);
}

static bool old_has_churned(void *arg)
{
	const struct world *w = arg;
	return world_is_violated(arg) || !age_streams_are_churning(w->old);
}

void old_reach(struct world *w, enum age_goal goal)
{
	if (!w->old) return;
	world_wait_for(w, old_has_churned, SECONDS(60), "the messages between rare survivors");
	w->old_goal = goal;
	old_step(w);
	world_wait_for(w, old_is_done, SECONDS(60), "an answer for the client of the old streams");
}

/* ---- months ---- */

/* The clients pause too, with their requests in flight. */
void world_pause_for_months(struct world *w)
{
	const uint64_t pause_ns = age_draw_pause_ns(&w->age);
	if (!pause_ns) return;
	world_trace(w, "a pause of %llu days", (unsigned long long)(pause_ns / SECONDS(24 * 3600)));
	if (age_chance(&w->age, 50)) {
		sim_node_pause(w->n, pause_ns);
	} else {
		sim_node_crash(w->n, SIM_POWER);
		w->stays_down = true;
		world_run_for(w, MILLIS(10));
		w->stays_down = false;
	}
	/* A disk that is full, or was a moment ago, still excuses a refusal after the pause. */
	if (w->full_until_ns && w->full_until_ns + SECONDS(3) >= world_now(w)) w->full_until_ns += pause_ns;
	/* Messages that expire during the pause are removed after it. */
	for (size_t i = 0; i < COUNT_OF(w->care); i++)
		if (w->care[i].expires_ns >= world_now(w)) w->care[i].expires_ns += pause_ns;
	w->ticks_from_ns = world_now(w) + pause_ns;
	world_run_for(w, pause_ns);
}
