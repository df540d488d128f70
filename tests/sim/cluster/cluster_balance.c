/* SPDX-License-Identifier: Apache-2.0 */
/* Placement and balancing on five nodes in three zones: n0 and n3 are in a, n1 and n4 in b, n2 is alone in c. Beside the
 * queues there are the streams B0… with three replicas. Checked at every step:
 *
 *   ZONES      no row has two replicas in one zone
 *   MOVES      without faults: no more replicas of B0… are being filled than healing.max_moves; they are too large to
 *              share a move
 *
 * The scenarios check the rest. */
#include "sim/cluster/cluster_world.h"

enum { BALLAST_STREAMS = 12, HELD_STREAMS = 8, MOVES_MAX = 2, ALONE = 2, SINGLE = 2, ZONES = 3 };
enum { BALLAST_MSGS = 16, BALLAST_MSG_BYTES = 3500 };
enum { DELAY_S = 2, REBUILD_AFTER_S = 6 };

static unsigned machine_number(const struct machine *m) { return sim_node_index(m->sim); }

void balance_conf_print(struct buf *out, const struct machine *m)
{
	buf_printf(out,
		"server_tags: [\"zone:%c\"%s]\n"
		"healing { delay: \"%ds\", rebuild_after: \"%ds\", max_moves: %d, move_rate: 256KB }\n",
		'a' + machine_number(m) % ZONES, m->is_dedicated ? ", \"dedicated:other\"" : "", DELAY_S,
		REBUILD_AFTER_S, MOVES_MAX);
}

/* ---- what the cluster looks like ---- */

/* Sets of machines are bits of their numbers, which differ from those of the members. */
struct census {
	struct world *world;
	const struct catalogue *catalogue;
	unsigned replicas[MACHINES_MAX], leaders[MACHINES_MAX];
	unsigned needed;  /* machines that the leader of a stream has as members */
	unsigned filling; /* replicas that a row names, and that do not vote yet */
	unsigned filling_ballast;
	unsigned leaderless;
};

static unsigned member_machine(const struct catalogue_member *member) { return (unsigned)(member->name[1] - '0'); }

static const struct catalogue *leading_catalogue(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		if (n && catalogue_is_leader(n->jetstream.catalogue)) return n->jetstream.catalogue;
	}
	return NULL;
}

static unsigned row_machines(const struct catalogue *catalogue, const struct catalogue_stream *row)
{
	const struct catalogue_members *members = catalogue_members(catalogue);
	unsigned machines = 0;
	for (unsigned i = 0; row && i < members->count; i++)
		machines |= (catalogue_placed_on(&row->placement) >> i & 1u) << member_machine(&members->at[i]);
	return machines;
}

/* Returns 0 while the catalogue has no leader. */
static unsigned stream_machines(struct world *w, const char *name)
{
	const struct catalogue *catalogue = leading_catalogue(w);
	return catalogue ? row_machines(catalogue, catalogue_find(catalogue, SLICE("$G"), slice_of_str(name))) : 0;
}

static void census_add_group(struct census *c, const struct group_status *s, unsigned placed, bool is_ballast)
{
	const struct catalogue_members *members = catalogue_members(c->catalogue);
	for (const struct group_member_status *is = s->member; is < s->member + s->member_count; is++) {
		for (const struct catalogue_member *at = members->at; at < members->at + members->count; at++) {
			if (at->id != is->id) continue;
			c->needed |= 1u << member_machine(at);
			if (is->role == GROUP_VOTER) placed &= ~(1u << member_machine(at));
		}
	}
	c->filling += (unsigned)__builtin_popcount(placed);
	if (is_ballast) c->filling_ballast += (unsigned)__builtin_popcount(placed);
}

static bool census_add_row(void *arg, const struct catalogue_stream *row)
{
	struct census *c = arg;
	unsigned placed = row_machines(c->catalogue, row);
	bool has_leader = false;
	if (placed & placed >> ZONES) world_violated(c->world, "ZONES: %.*s is on %#x", SLICE_FMT(row->name), placed);
	for (unsigned i = 0; i < c->world->machine_count; i++) {
		const struct node *n = machine_node(&c->world->machines[i]);
		const struct group *g = n ? raft_group_find(&n->jetstream.groups, row->group) : NULL;
		struct group_status s;
		c->replicas[i] += placed >> i & 1;
		if (!g || has_leader || relay_leader(&n->jetstream.relay, row->group) != n->jetstream.stations.self)
			continue;
		group_status(g, &s);
		has_leader = true;
		c->leaders[i]++;
		census_add_group(c, &s, placed, row->name.p[0] == 'B');
	}
	c->leaderless += !has_leader;
	return true;
}

static struct census census_take(struct world *w)
{
	struct census c = { .world = w, .catalogue = leading_catalogue(w) };
	if (c.catalogue)
		catalogue_each(c.catalogue, census_add_row, &c);
	else
		c.leaderless = UINT32_MAX;
	return c;
}

void balance_check(struct world *w)
{
	struct census c = census_take(w);
	if (w->counts_moves && c.filling_ballast > MOVES_MAX)
		world_violated(w, "MOVES: %u replicas are being filled", c.filling_ballast);
}

/* ---- conditions ---- */

static bool lacks_even_leaders(struct world *w, struct buf *what)
{
	struct census c = census_take(w);
	for (unsigned i = 0; i < w->machine_count; i++)
		for (unsigned k = 0; k < w->machine_count && !what->n; k++)
			if (c.leaderless || c.leaders[i] > c.leaders[k] + 3)
				buf_printf(what, "UNEVEN: n%u leads %u streams, and n%u %u", i, c.leaders[i], k,
					c.leaders[k]);
	return what->n > 0;
}

/* Only a stream without a leader may still name the machine. */
static bool lacks_departure(struct world *w, struct buf *what)
{
	struct census c = census_take(w);
	unsigned number = machine_number(w->watched), may_stay = machine_node(w->watched) ? 0 : c.leaderless;
	if (!c.catalogue || c.replicas[number] > may_stay || c.needed >> number & 1 || c.filling)
		buf_printf(what, "STAYS: n%u still has %u replicas", number, c.replicas[number]);
	return what->n > 0;
}

static bool lacks_share(struct world *w, struct buf *what)
{
	struct census c = census_take(w);
	unsigned number = machine_number(w->watched), twin = number < ZONES ? number + ZONES : number - ZONES;
	if (c.leaderless || c.filling || c.replicas[number] + 2 < c.replicas[twin])
		buf_printf(what, "EMPTY: n%u has %u replicas, and n%u %u", number, c.replicas[number], twin,
			c.replicas[twin]);
	return what->n > 0;
}

/* ---- steps of the scenarios ---- */

static void stream_create(struct world *w, const char *name, const char *settings)
{
	char subject[64], body[160];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", name);
	(void)snprintf(body, sizeof body, "{\"name\":\"%s\",%s}", name, settings);
	world_request(w, subject, body, "config");
}

static void ballast_create(struct world *w)
{
	char name[8], payload[BALLAST_MSG_BYTES + 1] = "";
	memset(payload, 'x', BALLAST_MSG_BYTES);
	for (unsigned i = 0; i < BALLAST_STREAMS; i++) {
		(void)snprintf(name, sizeof name, "B%u", i);
		stream_create(w, name, "\"num_replicas\":3");
		for (unsigned k = 0; k < BALLAST_MSGS; k++) world_request(w, name, payload, "\"seq\"");
	}
}

static struct machine *machine_with(struct world *w, const char *stream)
{
	unsigned machines;
	while ((machines = stream_machines(w, stream)) == 0 && !w->violation[0]) world_step(w, true);
	return &w->machines[machines ? __builtin_ctz(machines) : 0];
}

static void machine_return(struct machine *m)
{
	faults_heal(m->world);
	world_await(m->world, true, lacks_readiness);
}

static void machine_restart(struct machine *m)
{
	m->boot_at_ns = sim_now_ns(m->world->sim) + MILLIS(500);
	machine_stop(m);
	world_run(m->world, MILLIS(600), false);
	machine_return(m);
}

static void drain_request(struct world *w, const char *more, const char *wanted)
{
	char body[64];
	(void)snprintf(body, sizeof body, "{\"peer\":\"n%u\"%s}", machine_number(w->watched), more);
	world_request(w, "$JS.API.THEBES.CLUSTER.DRAIN", body, wanted);
}

static void leaders_spread_after_restarts(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) machine_restart(&w->machines[i]);
	world_await(w, true, lacks_even_leaders);
	sim_count(w->sim, "leaders spread");
}

/* The node has the only replica of the stream ONE, which has to wait for it. */
static void absent_node_is_replaced(struct world *w)
{
	stream_create(w, "ONE", "\"placement\":{\"tags\":[\"zone:a\"]}");
	struct machine *m = w->watched = machine_with(w, "ONE");
	unsigned number = machine_number(m), before = census_take(w).replicas[number];
	machine_switch_off(m);
	world_run(w, SECONDS(REBUILD_AFTER_S - 1), false);
	struct census c = census_take(w);
	if (c.catalogue && c.replicas[number] + MOVES_MAX < before)
		world_violated(w, "EARLY: n%u has lost its replicas before healing.rebuild_after", number);
	world_await(w, true, lacks_departure);
	world_run(w, SECONDS(1), false);
	if (machine_with(w, "ONE") != m) world_violated(w, "ABANDONED: the only replica of a stream was given up");
	world_request(w, "$JS.API.THEBES.CLUSTER.BALANCE", "", "no leader with a majority");
	machine_return(m);
	world_request(w, "$JS.API.STREAM.DELETE.ONE", "", "success");
	world_await(w, true, lacks_share);
	sim_count(w->sim, "absent node replaced");
}

/* The node has the only replica of a queue. Its disk is wiped as soon as it is reported as empty. */
static void node_is_drained(struct world *w, bool with_faults)
{
	if (machine_number(machine_with(w, w->queues[SINGLE].name)) == ALONE)
		world_request(w, "$JS.API.STREAM.PEER.REMOVE.Q2", "{\"peer\":\"n2\"}", "success");
	struct machine *m = w->watched = machine_with(w, w->queues[SINGLE].name);
	drain_request(w, "", "\"drained\":true");
	if (with_faults) world_run(w, SECONDS(10), true);
	if (with_faults) machine_return(m);
	drain_request(w, ",\"poll\":true", "\"remaining\":0");
	if (census_take(w).needed >> machine_number(m) & 1)
		world_violated(w, "DRAIN: n%u is reported as empty, and a stream needs it", machine_number(m));
	machine_switch_off(m);
	sim_disk_wipe(m->sim);
	machine_return(m);
	world_run(w, SECONDS(DELAY_S + 1), false);
	if (census_take(w).replicas[machine_number(m)]) world_violated(w, "DRAIN: a drained node has got replicas");
	drain_request(w, ",\"undo\":true", "\"drained\":false");
	if (!with_faults) world_await(w, true, lacks_share);
	sim_count(w->sim, "node drained");
}

static void node_goes_to_a_tenant(struct world *w)
{
	w->watched = &w->machines[MACHINES_MAX - 1];
	w->watched->is_dedicated = true;
	machine_restart(w->watched);
	world_await(w, true, lacks_departure);
	sim_count(w->sim, "node dedicated");
}

static bool ballast_is_led_by(const struct machine *m, unsigned index)
{
	char name[16];
	(void)snprintf(name, sizeof name, "B%u", index);
	return replica_of(m, name) && stream_is_leader(replica_of(m, name));
}

/* The holds outlast a restart of the catalogue's leader. */
static void chosen_leaders_stay(struct world *w)
{
	struct machine *chosen = &w->machines[ALONE];
	char subject[64];
	for (unsigned i = 0; i < HELD_STREAMS; i++) {
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.LEADER.STEPDOWN.B%u", i);
		do {
			world_request(w, subject, "{\"placement\":{\"preferred\":\"n2\"}}", "success");
			world_run(w, MILLIS(200), false);
		} while (!ballast_is_led_by(chosen, i) && !w->violation[0]);
	}
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++)
		if (m != chosen && machine_node(m) && machine_node(m)->jetstream.catalogue == leading_catalogue(w))
			machine_restart(m);
	world_run(w, SECONDS(DELAY_S + 4), false);
	for (unsigned i = 0; i < HELD_STREAMS; i++)
		if (!ballast_is_led_by(chosen, i)) world_violated(w, "HOLD: the chosen leader of B%u was moved", i);
	sim_count(w->sim, "leaders held");
}

void balance_is_restored(struct world *w)
{
	ballast_create(w);
	world_run(w, SECONDS(1), false);
	w->counts_moves = true;
	leaders_spread_after_restarts(w);
	absent_node_is_replaced(w);
	w->counts_moves = false; /* a user's move comes on top */
	node_is_drained(w, false);
	node_goes_to_a_tenant(w);
	chosen_leaders_stay(w);
}

/* These two are its parts, for the planted bugs. */
void balance_rebuilds(struct world *w)
{
	ballast_create(w);
	world_run(w, SECONDS(1), false);
	w->counts_moves = true;
	absent_node_is_replaced(w);
}

void balance_obeys_users(struct world *w)
{
	ballast_create(w);
	node_is_drained(w, false);
	chosen_leaders_stay(w);
}

void balance_meets_faults(struct world *w)
{
	ballast_create(w);
	node_is_drained(w, true);
	world_run(w, SECONDS(40), true);
}
