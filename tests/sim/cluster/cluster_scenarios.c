/* SPDX-License-Identifier: Apache-2.0 */
/* The scenarios of cluster_sim. Each begins with a cluster that is ready, and ends with one. No acknowledged message may
 * be lost in any of them. */
#include "sim/cluster/cluster_world.h"

#include "thebes/stream/replicas.h"

enum { SINGLE = 2 }; /* the stream that begins with one replica */

void machine_switch_off(struct machine *m)
{
	sim_node_crash(m->sim, SIM_POWER);
	m->boot_at_ns = UINT64_MAX;
	sim_run_for(m->world->sim, MILLIS(1));
}

static void world_recover(struct world *w)
{
	faults_heal(w);
	world_await(w, true, lacks_readiness);
}

/* Returns the first machine that has a replica of the stream, or the first that has none. */
static struct machine *machine_find(struct world *w, const struct queue *q, bool has_replica)
{
	unsigned i = 0;
	while (i + 1 < w->machine_count && machine_has_replica(&w->machines[i], q) != has_replica) i++;
	return &w->machines[i];
}

struct machine *machine_after(struct world *w, const struct machine *m)
{
	return &w->machines[(sim_node_index(m->sim) + 1) % w->machine_count];
}

struct machine *queue_leader(struct world *w, const struct queue *q)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct stream *s = replica_of(&w->machines[i], q->name);
		if (s && stream_is_leader(s)) return &w->machines[i];
	}
	return NULL;
}

/* Returns a copy of the machine's disk, owned by the caller. */
static struct sim_image *machine_copy(struct machine *m)
{
	machine_switch_off(m);
	struct sim_image *copy = sim_disk_save(m->sim);
	world_recover(m->world);
	return copy;
}

static void machine_restore_copy(struct machine *m, struct sim_image *copy)
{
	machine_switch_off(m);
	sim_disk_restore(m->sim, copy);
	sim_image_free(copy);
}

void queue_set_replicas(struct world *w, const struct queue *q, unsigned replicas)
{
	struct buf subject = { 0 }, body = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.UPDATE.%s", q->name);
	queue_config_print(&body, q, replicas);
	world_request(w, buf_str(&subject), buf_str(&body), "config");
	buf_deinit(&subject);
	buf_deinit(&body);
}

static void world_request_about(struct world *w, const char *subject, const struct machine *m, const char *wanted)
{
	char body[32];
	(void)snprintf(body, sizeof body, "{\"peer\":\"n%u\"}", sim_node_index(m->sim));
	world_request(w, subject, body, wanted);
}

/* S22: two of three nodes acknowledge messages. All stop, and one of the two comes back with an older copy of its disk.
 * With the third node it would be a majority that lacks the messages. */
static void older_copy_meets_lagging_node(struct world *w)
{
	if (w->machine_count != 3) return;
	struct machine *restored = machine_find(w, &w->queues[SINGLE], false);
	struct sim_image *copy = machine_copy(restored);
	machine_switch_off(machine_after(w, restored));
	world_run(w, SECONDS(6), false);
	for (unsigned i = 0; i < w->machine_count; i++) machine_switch_off(&w->machines[i]);
	machine_restore_copy(restored, copy);
}

static bool late_stream_is_on(struct world *w, unsigned replicas, uint64_t messages)
{
	unsigned count = 0;
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct stream *s = replica_of(&w->machines[i], "LATE");
		struct group_status status = { 0 };
		if (s && stream_group(s)) group_status(stream_group(s), &status);
		struct stream_state st = { 0 };
		if (s) stream_state(s, &st);
		unsigned voters = 0;
		for (unsigned k = 0; k < status.member_count; k++) voters += status.member[k].role == GROUP_VOTER;
		count += voters == replicas && !status.in_doubt && st.msgs >= messages;
	}
	return count == replicas;
}

static void late_stream_await(struct world *w, unsigned replicas, uint64_t messages)
{
	for (unsigned waits = 0; !late_stream_is_on(w, replicas, messages) && !w->violation[0]; waits++) {
		if (waits == 1200) world_violated(w, "STUCK: the stream LATE does not get %u equal replicas", replicas);
		world_run(w, MILLIS(50), false);
	}
}

static void late_stream_set(struct world *w, const char *subject, unsigned replicas)
{
	char body[96];
	(void)snprintf(body, sizeof body, "{\"name\":\"LATE\",\"subjects\":[\"late\"],\"num_replicas\":%u}", replicas);
	world_request(w, subject, body, "config");
	late_stream_await(w, replicas, 0);
}

/* A stream with one replica becomes `auto`, and a node fails at some point of the raise. */
static void auto_replicas_are_raised(struct world *w)
{
	world_recover(w);
	late_stream_set(w, "$JS.API.STREAM.CREATE.LATE", 1);
	world_request(w, "late", "before", "seq");
	world_request(w, "$JS.API.STREAM.UPDATE.LATE",
		"{\"name\":\"LATE\",\"subjects\":[\"late\"],\"metadata\":" AUTO_REPLICAS_METADATA "}", "config");
	world_run(w, sim_below(w->sim, SECONDS(4)), false);
	machine_switch_off(&w->machines[sim_below(w->sim, w->machine_count)]);
	world_run(w, sim_below(w->sim, SECONDS(4)), false);
	faults_heal(w);
	late_stream_await(w, 3, 1);
	world_request(w, "$JS.API.STREAM.DELETE.LATE", "", "success");
}

/* S22: the stream is created after the copy, or is lowered to one replica after it. Then it gets three. */
static void older_copy_precedes_sole_voter(struct world *w)
{
	struct sim_image *copies[MACHINES_MAX] = { 0 };
	const bool is_lowered = sim_chance(w->sim, PPM / 2);
	world_recover(w);
	w->is_ending = true; /* without a load the checkpoints are rare, and snapshots old */
	if (is_lowered) late_stream_set(w, "$JS.API.STREAM.CREATE.LATE", 3);
	for (unsigned i = 0; i < w->machine_count; i++) copies[i] = machine_copy(&w->machines[i]);
	late_stream_set(w, is_lowered ? "$JS.API.STREAM.UPDATE.LATE" : "$JS.API.STREAM.CREATE.LATE", 1);
	unsigned sole = 0;
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct stream *s = replica_of(&w->machines[i], "LATE");
		if (s && stream_is_leader(s)) sole = i;
	}
	world_request(w, "late", "before", "seq");
	world_run(w, SECONDS(2), false);
	late_stream_set(w, "$JS.API.STREAM.UPDATE.LATE", 3);
	world_request(w, "late", "after", "seq");
	for (unsigned i = 0; i < w->machine_count; i++)
		if (i != sole) sim_image_free(copies[i]);
	machine_restore_copy(&w->machines[sole], copies[sole]);
	faults_heal(w);
	late_stream_await(w, 3, 2);
	world_request(w, "$JS.API.STREAM.DELETE.LATE", "", "success");
	w->is_ending = false;
}

static void late_stream_await_read_only(struct world *w, struct machine *m)
{
	faults_heal(w);
	for (unsigned waits = 0; !w->violation[0]; waits++) {
		const struct stream *s = replica_of(m, "LATE");
		if (s && stream_doubt(s) && log_group_is_older_copy(group_log(stream_group(s)))) return;
		if (waits == 1200) world_violated(w, "SHORTENED: an older copy serves the stream LATE");
		world_run(w, MILLIS(50), false);
	}
}

/* S22: a copy lacks a message of a stream with one replica. The stream is read-only, until the original comes back or
 * an operator accepts the loss. */
static void older_copy_lacks_messages(struct world *w)
{
	world_recover(w);
	late_stream_set(w, "$JS.API.STREAM.CREATE.LATE", 1);
	world_request(w, "late", "before", "seq");
	struct machine *m = queue_leader(w, &(struct queue) { .name = "LATE" });
	if (!m || w->violation[0]) return;
	struct sim_image *copy = machine_copy(m);
	world_request(w, "late", "after", "seq");
	world_run(w, SECONDS(2), false);
	const bool is_still_there = m == queue_leader(w, &(struct queue) { .name = "LATE" }); /* not balanced */
	machine_switch_off(m);
	struct sim_image *original = sim_disk_save(m->sim);
	machine_restore_copy(m, copy);

	for (unsigned starts = 0; is_still_there && starts < 2; starts++) {
		late_stream_await_read_only(w, m);
		world_run(w, SECONDS(8), false);
		machine_switch_off(m);
	}
	if (is_still_there && sim_chance(w->sim, PPM / 2)) {
		machine_restore_copy(m, original);
		faults_heal(w);
		late_stream_await(w, 1, 2);
		sim_count(w->sim, "original store is back");
	} else if (is_still_there) {
		sim_image_free(original);
		late_stream_await_read_only(w, m);
		world_request(w, "$JS.API.THEBES.STREAM.RECOVER.LATE", "{\"accept_loss\":true}", "unknown_after");
		sim_count(w->sim, "loss of an older copy accepted");
	} else {
		sim_image_free(original);
	}
	world_recover(w);
	world_request(w, "late", "again", "seq");
	world_request(w, "$JS.API.STREAM.DELETE.LATE", "", "success");
}

/* S22: a copy from the time when its node had the only replica comes back, and is started several times. */
static void older_copy_is_sole_voter(struct world *w)
{
	struct machine *m = machine_find(w, &w->queues[SINGLE], true);
	struct sim_image *copy = machine_copy(m);
	queue_set_replicas(w, &w->queues[SINGLE], 3);
	world_run(w, SECONDS(3), false);
	world_await(w, true, lacks_readiness);
	machine_restore_copy(m, copy);
	for (unsigned starts = 0; starts < 3; starts++) {
		faults_heal(w);
		world_run(w, SECONDS(2) + sim_below(w->sim, SECONDS(3)), false);
		machine_switch_off(m);
	}
	older_copy_precedes_sole_voter(w);
	if (!w->bug || strcmp(w->bug, "bug_s22_served_shortened") == 0) older_copy_lacks_messages(w);
}

/* S21a: a stream goes to one replica and back while a member is cut off, and believes in the old members. */
static void replicas_are_lowered_and_raised(struct world *w)
{
	const struct machine *cut_off = &w->machines[sim_below(w->sim, w->machine_count)];
	for (const struct machine *m = machine_after(w, cut_off); m != cut_off; m = machine_after(w, m)) {
		sim_net_cut(w->sim, m->sim, cut_off->sim, SIM_CUT_STALL);
		sim_net_cut(w->sim, cut_off->sim, m->sim, SIM_CUT_STALL);
	}
	for (unsigned i = 0; i < 2 * SINGLE; i++) {
		/* The administrator's node may be the one that is cut off. */
		if (w->admin.host == sim_node_host(cut_off->sim)) break;
		queue_set_replicas(w, &w->queues[i % SINGLE], i < SINGLE ? 1 : 3);
		world_run(w, sim_below(w->sim, SECONDS(3)), false);
	}
	if (!w->bug) auto_replicas_are_raised(w);
}

static void only_replica_is_moved(struct world *w)
{
	world_run(w, SECONDS(2), false);
	world_request_about(w, "$JS.API.STREAM.PEER.REMOVE.Q2", machine_find(w, &w->queues[SINGLE], true), "success");
	world_run(w, SECONDS(2), false);
}

/* The node is up or down, and other faults occur while its replicas move. It joins again with an empty disk. */
static void node_is_removed(struct world *w)
{
	struct machine *m = &w->machines[sim_below(w->sim, w->machine_count)];
	bool is_down = !machine_has_replica(m, &w->queues[SINGLE]) && sim_chance(w->sim, PPM / 2);
	queue_set_replicas(w, &w->queues[0], 3);
	world_run(w, SECONDS(2), false);
	if (is_down) machine_switch_off(m);
	world_request_about(w, "$JS.API.SERVER.REMOVE", m, "remaining");
	if (!is_down) world_run(w, SECONDS(8), true);
	if (!is_down) faults_heal(w);
	world_request_about(w, "$JS.API.SERVER.REMOVE", m, "\"remaining\":0");
	machine_switch_off(m);
	sim_disk_wipe(m->sim);
}

/* S24: one node keeps its disk, one gets an older copy, and the others lose theirs. */
static void majority_is_lost(struct world *w)
{
	struct machine *survivor = &w->machines[sim_below(w->sim, w->machine_count)],
		       *restored = machine_after(w, survivor);
	for (unsigned i = 0; i < STREAMS; i++) queue_set_replicas(w, &w->queues[i], w->machine_count);
	world_run(w, SECONDS(2), false);
	world_await(w, true, lacks_readiness);
	struct sim_image *copy = machine_copy(restored);
	world_run(w, SECONDS(3), false);
	w->is_ending = true;
	world_await(w, true, lacks_acks);
	world_await(w, true, lacks_equality);
	world_run(w, SECONDS(1), false);
	machine_restore_copy(restored, copy);
	for (struct machine *m = machine_after(w, restored); m != survivor; m = machine_after(w, m)) {
		machine_switch_off(m);
		sim_disk_wipe(m->sim);
	}
	faults_heal(w);
	w->is_ending = false;
	world_run(w, SECONDS(5), false);
	world_request(w, "$JS.API.THEBES.CLUSTER.RECOVER", RECOVERY_WITHOUT_SKIP, "no_majority");
	world_run(w, sim_below(w->sim, MILLIS(100)), false);
	if (sim_chance(w->sim, PPM / 2)) machine_switch_off(survivor);
	faults_heal(w);
	world_request(w, "$JS.API.THEBES.CLUSTER.RECOVER", RECOVERY_WITHOUT_SKIP, "\"groups\":[]");
}

void scenario_run(struct world *w, enum scenario scenario)
{
	static const struct {
		const char *name;
		void (*run)(struct world *w);
	} scenarios[] = {
		[SCENARIO_OLDER_COPY] = { "scenario: older copy and lagging node", older_copy_meets_lagging_node },
		[SCENARIO_OLDER_SOLE_VOTER] = { "scenario: older copy of a sole voter", older_copy_is_sole_voter },
		[SCENARIO_LOWERED] = { "scenario: replicas lowered and raised", replicas_are_lowered_and_raised },
		[SCENARIO_MOVED] = { "scenario: only replica moved", only_replica_is_moved },
		[SCENARIO_REMOVED] = { "scenario: node removed", node_is_removed },
		[SCENARIO_MAJORITY_LOST] = { "scenario: majority lost", majority_is_lost },
		[SCENARIO_LEADER_CUT_OFF] = { "scenario: leader cut off", leader_is_cut_off },
		[SCENARIO_BALANCE] = { "scenario: balance", balance_is_restored },
		[SCENARIO_REBUILD] = { "scenario: rebuild", balance_rebuilds },
		[SCENARIO_DRAIN] = { "scenario: drain", balance_obeys_users },
		[SCENARIO_BALANCE_FAULTS] = { "scenario: balance under faults", balance_meets_faults },
		[SCENARIO_DISK_HANGS] = { "scenario: disk hangs", disk_of_leader_hangs },
		[SCENARIO_DECAY] = { "scenario: decay", disks_decay },
		[SCENARIO_SCATTERED_DAMAGE] = { "scenario: scattered damage", damage_is_scattered },
	};
	if (!scenarios[scenario].run) return;
	world_trace(w, "%s", scenarios[scenario].name);
	scenarios[scenario].run(w);
	world_recover(w);
	sim_count(w->sim, scenarios[scenario].name);
}
