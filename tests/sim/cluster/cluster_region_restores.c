/* SPDX-License-Identifier: Apache-2.0 */
/* Restores in cluster_sim --regions 1. All disks of the writable side, or of the copy, are put back to an earlier moment, once
 * or twice. The origin may have purged R meanwhile, and then takes fewer or more messages than it has lost, with the link
 * up or down. Afterwards both sides are equal, the copy has saved the messages that only it had, and its local groups
 * have got each new message. Half of the seeds end with a planned switch, before the copy has caught up. */
#include "sim/cluster/cluster_regions.h"

#include "thebes/objects.h"

enum { NODES = 3 };

struct side_copy {
	unsigned side;
	struct sim_image *disks[NODES]; /* owned */
};

static void side_switch_off(struct region_world *rw, unsigned side)
{
	for (unsigned i = 0; i < NODES; i++) sim_node_crash(rw->sides[side].world->machines[i].sim, SIM_POWER);
	for (unsigned i = 0; i < NODES; i++) machine_switch_off(&rw->sides[side].world->machines[i]);
}

static void clients_run(struct region_world *rw, uint64_t ns_max, bool with_faults)
{
	rw->publishes = rw->works = true;
	regions_run(rw, MILLIS(100) + sim_below(rw->w->sim, ns_max), with_faults);
	rw->publishes = rw->works = false;
}

static void side_await_leaders(struct region_world *rw, unsigned side)
{
	for (const char *name = "LWKRB"; *name; name++) {
		char subject[32];
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.%c", *name);
		side_request(rw, side, subject, "", "last_seq", "");
	}
}

static void side_save_disks(struct region_world *rw, struct side_copy *copy)
{
	side_switch_off(rw, copy->side);
	for (unsigned i = 0; i < NODES; i++) {
		if (copy->disks[i]) sim_image_free(copy->disks[i]);
		copy->disks[i] = sim_disk_save(rw->sides[copy->side].world->machines[i].sim);
	}
	regions_heal(rw);
	side_await_leaders(rw, copy->side);
}

static void side_copy_take(struct region_world *rw, struct side_copy *copy)
{
	copy->side = rw->primary ^ sim_chance(rw->w->sim, PPM / 4);
	clients_run(rw, SECONDS(1), false);
	side_save_disks(rw, copy);
}

static void side_restore_disks(struct region_world *rw, const struct side_copy *copy, bool is_link_down)
{
	side_switch_off(rw, copy->side);
	for (unsigned i = 0; i < NODES; i++)
		sim_disk_restore(rw->sides[copy->side].world->machines[i].sim, copy->disks[i]);
	world_declare_put_back(rw->sides[copy->side].world);
	world_trace(rw->w, "side %u is put back%s", copy->side, is_link_down ? ", without its link" : "");
	regions_heal(rw);
	if (is_link_down) regions_cut_link(rw);
	side_await_leaders(rw, copy->side);
}

static void side_put_back(struct region_world *rw, const struct side_copy *copy)
{
	struct sim *sim = rw->w->sim;
	side_restore_disks(rw, copy, sim_chance(sim, PPM / 2));
	clients_run(rw, SECONDS(3), false);
	regions_heal(rw);
	sim_count(sim, "region put back");
}

static bool side_has_replicas_like(struct region_world *rw, unsigned side, const char *name, uint64_t hash)
{
	for (unsigned i = 0; i < NODES; i++)
		if (replica_hash_messages(&rw->sides[side].world->machines[i], name, NULL) != hash) return false;
	return true;
}

/* No client writes, so the promoted side must have exactly the messages of the fenced one. */
static void regions_switch_after_restore(struct region_world *rw)
{
	const unsigned old = rw->primary;
	for (unsigned kind = 0; kind < KINDS; kind++)
		for (unsigned i = 0; i < 900 && rw->streams[kind].oldest < rw->streams[kind].next; i++)
			regions_run(rw, MILLIS(100), false);
	side_request(rw, old ^ 1, "$JS.API.THEBES.REGION.PROMOTE", "{\"planned\":true}", "role", "");
	side_await(rw, old ^ 1, "\"role\":\"primary\"");
	rw->primary ^= 1;
	regions_run(rw, SECONDS(3), false);
	for (const char *name = "L\0K\0R\0"; *name && !rw->w->violation[0]; name += 2)
		if (!side_has_replicas_like(rw, rw->primary, name,
			    replica_hash_messages(&rw->sides[old].world->machines[0], name, NULL)))
			world_violated(rw->w, "REGION LOST: %s differs after a restore and a planned switch", name);
	side_follow(rw, old);
}

void regions_restore(struct region_world *rw)
{
	struct sim *sim = rw->w->sim;
	struct side_copy copy = { 0 };
	const unsigned follower = rw->primary ^ 1, count = 1 + sim_chance(sim, PPM / 2);
	/* A single disk must not get a copy from a history that its cluster has left. */
	for (unsigned i = 0; i < SIDES; i++) rw->sides[i].world->unreliable_until_ns = UINT64_MAX;
	for (unsigned i = 0; i < count && !rw->w->violation[0]; i++) {
		if (i == 0 || sim_chance(sim, PPM / 2)) side_copy_take(rw, &copy);
		clients_run(rw, SECONDS(2), sim_chance(sim, PPM / 2));
		if (sim_chance(sim, PPM / 3))
			side_request(rw, rw->primary, "$JS.API.STREAM.PURGE.R", "", "success", "");
		regions_compare(rw);
		side_put_back(rw, &copy);
		if (i == count - 1 && sim_chance(sim, PPM / 2))
			regions_switch_after_restore(rw);
		else
			regions_run(rw, SECONDS(3), true);
		regions_compare(rw);
		side_check_kept(rw, follower, "L", rw->streams[0].next);
	}
}

/* ---- the catalogue ---- */

static void side_await_copy(struct region_world *rw, unsigned side, const char *name)
{
	char subject[32];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.%s", name);
	side_request(rw, side, subject, "", "\"messages\":3,", "");
}

/* Waits until the side follows with nothing left to do, and lacks the stream. Leaves its status in rw->answer. That need not
 * be up to date, because the clocks of its nodes may differ. */
static void side_await_removal(struct region_world *rw, unsigned side, const char *name)
{
	struct machine *m = &rw->sides[side].world->machines[0];
	side_await_leaders(rw, side); /* a node that starts has no replica either */
	for (unsigned i = 0; i < 900 && (!machine_node(m) || replica_of(m, name)); i++)
		regions_run(rw, MILLIS(100), false);
	regions_run(rw, SECONDS(3), false);
	side_await(rw, side, "\"role\":\"following\"");
	if (!machine_node(m) || replica_of(m, name)) world_violated(rw->w, "REGION STUCK: the copy of %s stays", name);
}

static void side_await_confirmed_deletions(struct region_world *rw, unsigned side)
{
	size_t count = 1;
	for (unsigned i = 0; i < 900 && count && !rw->w->violation[0]; i++) {
		regions_run(rw, MILLIS(100), false);
		const struct node *n = machine_node(&rw->sides[side].world->machines[0]);
		if (n) mem_free(objects_list(n->jetstream.catalogue, SLICE("region_deletion"), SLICE_NULL, &count));
	}
	if (count) world_violated(rw->w, "REGION STUCK: the origin keeps %zu confirmed deletions", count);
}

/* The origin loses N, gives its id to M, and deletes M and D. The copy must save N, and must not save D. */
static void regions_lose_stream(struct region_world *rw, const struct side_copy *copy)
{
	const unsigned origin = rw->primary;
	side_create(rw, origin, "N", "");
	side_fill(rw, origin, "N.a", 1, 4);
	side_await_copy(rw, origin ^ 1, "N");
	side_restore_disks(rw, copy, true);
	side_create(rw, origin, "M", "");
	side_request(rw, origin, "$JS.API.STREAM.DELETE.M", "", "success", "");
	side_await_copy(rw, origin, "D"); /* the copy of a stream without a leader is saved */
	regions_run(rw, SECONDS(1), false);
	side_request(rw, origin, "$JS.API.STREAM.DELETE.D", "", "success", "");
	regions_heal(rw);
	regions_run(rw, SECONDS(3), true);
	side_await_removal(rw, origin ^ 1, "N");
	side_await_removal(rw, origin ^ 1, "D");
	if (strstr(buf_str(&rw->answer), "d-unmerged-"))
		world_violated(rw->w, "REGION DIVERGED: the deleted D is saved");
	side_check_kept(rw, origin ^ 1, "N", 4);
	side_await_confirmed_deletions(rw, origin);
}

/* The old side returns as it was before the switch, and takes messages until it is fenced. */
static void regions_return_from_before_switch(struct region_world *rw, const struct side_copy *copy)
{
	const unsigned old = rw->primary;
	side_request(rw, old ^ 1, "$JS.API.THEBES.REGION.PROMOTE", "{\"planned\":true}", "role", "");
	side_await(rw, old ^ 1, "\"role\":\"primary\"");
	rw->primary ^= 1;
	if (sim_chance(rw->w->sim, PPM / 2)) side_follow(rw, old);
	regions_run(rw, SECONDS(2), true);
	side_restore_disks(rw, copy, true);
	side_fill(rw, old, "D.a", 4, 7);
	regions_heal(rw);
	side_await(rw, old, "\"role\":\"fenced\"");
	side_follow(rw, old);
	side_await_removal(rw, old, "D");
	side_check_kept(rw, old, "D", 7);
	sim_count(rw->w->sim, "region fenced again");
}

void regions_restore_catalogue(struct region_world *rw)
{
	struct side_copy copy = { .side = rw->primary };
	if (rw->w->violation[0]) return;
	side_create(rw, rw->primary, "D", "");
	side_fill(rw, rw->primary, "D.a", 1, 4);
	side_await_copy(rw, rw->primary ^ 1, "D");
	side_save_disks(rw, &copy);
	regions_lose_stream(rw, &copy);
	if (!rw->w->violation[0]) regions_return_from_before_switch(rw, &copy);
	regions_compare(rw);
}
