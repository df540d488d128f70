/* SPDX-License-Identifier: Apache-2.0 */
/* The end of a seed with a tier: the cluster becomes an older copy of itself, or a fork by `cluster recover`. The original
 * is thought to live on, so its objects must stay, whatever happens to the stream T, until an operator claims the tier. */
#include "format.h"
#include "sim/cluster/cluster_bucket.h"

struct tier_fork {
	struct bucket *bucket;
	struct sim_image *images[MACHINES_MAX]; /* owned */
	struct buf needed;                      /* the keys of the original, each followed by a newline */
};

void manifest_print_keys(struct buf *to, const struct stream *s)
{
	struct tier_state state;
	stream_tier_state(s, &state);
	for (const struct tier_object *o = stream_tier_object_from(s, 1); o;
		o = stream_tier_object_from(s, o->last + 1)) {
		buf_append_slice(to, slice_from(state.folder, strlen("lake/")));
		tier_name_print(to, o);
		buf_append_byte(to, '\n');
	}
}

static void fork_check(struct bucket *b, struct slice method, struct slice key)
{
	const struct tier_fork *f = b->arg;
	if (!slice_eq(method, SLICE("DELETE"))) return;
	for (struct slice rest = buf_slice(&f->needed); rest.n;)
		if (slice_eq(http_split(&rest, '\n'), key))
			world_violated(b->world, "TIER SHARED: the original needs %.*s", SLICE_FMT(key));
}

static bool lacks_uploads(struct world *w, struct buf *what)
{
	const struct machine *leader = tier_leader(w);
	struct stream_state state = { 0 };
	struct tier_state tier = { 0 };
	if (leader) stream_state(replica_of(leader, "T"), &state);
	if (leader) stream_tier_state(replica_of(leader, "T"), &tier);
	if (!leader || tier.uploaded_to < state.last_seq) buf_append_str(what, "TIER STUCK: messages are not uploaded");
	return what->n > 0;
}

static void object_add(struct world *w)
{
	world_request(w, "T.a", "one more", "seq");
	world_await(w, true, lacks_uploads);
}

static void original_ends(struct tier_fork *f)
{
	struct world *w = f->bucket->world;
	world_run(w, SECONDS(2), false);
	world_await(w, true, lacks_uploads);
	if (!w->violation[0]) manifest_print_keys(&f->needed, replica_of(tier_leader(w), "T"));
	for (unsigned i = 0; i < w->machine_count; i++) machine_switch_off(&w->machines[i]);
	f->bucket->on_request = fork_check;
}

/* The copy has the announcement of this object, and lacks its commit. */
static void disks_copy_at_upload(struct bucket *b, struct slice method, struct slice key)
{
	struct tier_fork *f = b->arg;
	(void)key;
	if (!slice_eq(method, SLICE("PUT")) || f->images[0]) return;
	for (unsigned i = 0; i < b->world->machine_count; i++) f->images[i] = sim_disk_save(b->world->machines[i].sim);
}

/* Returns false if the bucket has no sign of the original. Then the copy takes the objects that it knows for its own. */
static bool cluster_is_put_back(struct tier_fork *f)
{
	struct world *w = f->bucket->world;
	bool has_sign = sim_chance(w->sim, 2 * PPM / 3);
	f->bucket->on_request = disks_copy_at_upload;
	object_add(w);
	if (has_sign) object_add(w);
	original_ends(f);
	for (unsigned i = 0; i < w->machine_count && f->images[i]; i++) {
		sim_disk_restore(w->machines[i].sim, f->images[i]);
		sim_image_free(f->images[i]);
	}
	faults_heal(w);
	sim_count(w->sim, "tier: cluster put back from files");
	return has_sign;
}

static void cluster_is_recovered(struct tier_fork *f)
{
	struct world *w = f->bucket->world;
	const struct machine *survivor = tier_leader(w);
	original_ends(f);
	for (struct machine *m = machine_after(w, survivor); m != survivor; m = machine_after(w, m))
		sim_disk_wipe(m->sim);
	faults_heal(w);
	world_run(w, SECONDS(5), false);
	world_request(w, "$JS.API.THEBES.CLUSTER.RECOVER", RECOVERY_WITHOUT_SKIP, "no_majority");
	for (unsigned i = 0; i < 20 && !tier_leader(w); i++) {
		world_run(w, SECONDS(1), false);
		world_request(w, "$JS.API.THEBES.CLUSTER.RECOVER", RECOVERY_WITHOUT_SKIP, "groups");
	}
	sim_count(w->sim, "tier: cluster recovered");
}

static bool lacks_empty_bucket(struct world *w, struct buf *what)
{
	size_t count = tier_world_bucket(w->tier)->count - 1; /* one is of another cluster */
	if (count) buf_printf(what, "TIER LEAKED: %zu objects are left after the claim", count);
	return count > 0;
}

void tier_world_fork(struct world *w)
{
	struct tier_fork f = { .bucket = tier_world_bucket(w->tier) };
	f.bucket->arg = &f;
	f.bucket->on_request = fork_check;
	world_await(w, true, lacks_uploads);
	if (w->violation[0]) return;
	bool keeps_known = true;
	if (sim_chance(w->sim, PPM / 2))
		cluster_is_recovered(&f);
	else
		keeps_known = cluster_is_put_back(&f);
	world_await(w, true, lacks_uploads);
	world_run(w, SECONDS(3), false);
	if (!keeps_known) buf_clear(&f.needed);
	bool removes = sim_chance(w->sim, PPM / 2);
	world_request(w, removes ? "$JS.API.STREAM.DELETE.T" : "$JS.API.STREAM.PURGE.T", "", "success");
	world_run(w, SECONDS(6), false);
	buf_deinit(&f.needed);
	world_request(w, "$JS.API.THEBES.TIER.CLAIM.cold", "", "\"missing\":[]");
	world_await(w, true, lacks_empty_bucket);
}
