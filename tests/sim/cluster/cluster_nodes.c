/* SPDX-License-Identifier: Apache-2.0 */
/* Starts the nodes of cluster_sim, and injects faults. Any number of nodes may crash or be cut off; only one at a time
 * has a disk that lost durable data. */
#include "sim/cluster/cluster_world.h"
#include "sim/refusals.h"
#include "sim/sim_state.h"
#include "sim/sim_store.h"

/* ---- processes ---- */

struct process {
	struct node node;
	struct conf_report report;
	struct machine *machine;
};

static void host_print(void *arg, const char *p, size_t n)
{
	const struct machine *m = arg;
	if (m->world->is_traced && n) world_trace(m->world, "n%u %.*s", sim_node_index(m->sim), (int)n - 1, p);
}

static void host_stopped(void *arg, int exit_code)
{
	struct machine *m = arg;
	m->was_stopped = true;
	if (exit_code != 0) world_violated(m->world, "STOP: n%u ended with %d", sim_node_index(m->sim), exit_code);
	sim_node_crash(m->sim, SIM_KILL);
}

static void host_die(void *arg, const char *why)
{
	struct machine *m = arg;
	bool is_stopping_without_space = strcmp(why, "the disk is full") == 0;
	if (!is_stopping_without_space)
		world_violated(m->world, "DIED: n%u ended by itself: %s", sim_node_index(m->sim), why);
	sim_node_crash(m->sim, SIM_KILL);
}

/* The queues of the simulation have too short a backlog for that, so a failpoint does it. Four slots are too few. */
static bool defers_checkpoints(const struct world *w) { return !w->bug && sim_seed(w->sim) % 3 == 2; }

static enum err read_conf(void *arg, const char *path, struct buf *out)
{
	const struct machine *m = arg;
	char restored[32] = "";
	(void)path;
	if (m->world->label) (void)snprintf(restored, sizeof restored, ", restored: \"%u\"", m->world->label);
	buf_printf(out,
		"server_name: n%u\nlogtime: false\njetstream { store_dir: \"data\"%s%s%s }\nmax_payload: 4KB\n"
		"journal { slot_size: 256KB, slot_count: %u }\n"
		"cluster { listen: 6222, ping_interval: \"2s\", authorization { user: c, password: p }, routes: [",
		sim_node_index(m->sim), sim_store_key_setting(m->world->sim, m->world->bug),
		m->world->has_zones ? ", unique_tag: \"zone:\"" : "", restored, defers_checkpoints(m->world) ? 6u : 4u);
	for (unsigned i = 0; i < m->world->machine_count; i++)
		buf_printf(out, "\"10.0.0.%u:6222\", ", m->world->first_node + i + 1);
	buf_printf(out, "] }\nhttp: %d\n", MONITOR_PORT);
	if (m->world->has_regions) buf_append_str(out, "leafnodes { port: 7422 }\noutbound_allow: [\"10.0.0.0/24\"]\n");
	if (m->world->has_tasks || m->world->has_tags) buf_printf(out, "server_tags: [n%u]\n", sim_node_index(m->sim));
	if (m->world->has_mqtt) buf_printf(out, "mqtt { port: %d, stream_replicas: 3 }\n", DEVICE_PORT);
	if (m->world->has_zones) balance_conf_print(out, m);
	if (sim_seed(m->world->sim) % 4 == 3) buf_append_str(out, "history { interval: \"1s\" }\n");
	if (m->world->scrubs) buf_append_str(out, "scrub { interval: \"2s\", rate: 2MB }\n");
	return OK;
}

/* A killed process frees nothing; its memory is lost to the process of this seed, which ends soon. */
static void process_teardown(void *software)
{
	struct process *p = software;
	if (!p->machine->was_stopped) return;
	node_deinit(&p->node);
	conf_report_deinit(&p->report);
	mem_free(p);
}

static enum err process_start(void *arg, struct sim_node *n, struct io *io, void **software)
{
	struct machine *m = arg;
	struct process *p = NEW(struct process);
	struct conf conf = { 0 };
	struct conf_source source = { .read_file = read_conf, .arg = m };
	p->machine = m;
	m->was_stopped = false;
	m->host = (struct node_host) { .pid = 1,
		.program = "sim",
		.memory_bytes = GIB,
		.print = host_print,
		.stopped = host_stopped,
		.die = host_die,
		.state = &state_sim,
		.failpoint = !m->world->bug && m->world->first_node ? "region_spool_on_disk" : m->world->bug,
		.arg = m };
	enum err e = conf_load(&conf, "sim.conf", NULL, &source, &p->report);
	if (e == OK) e = node_start(&p->node, io, &m->host, NULL, &conf, &p->report);
	if (e == OK) age_apply(&m->world->age, &p->node);
	if (e == OK && m->world->has_groups_in_parts)
		e = diag_fault_set(&p->node.diag, SLICE("small_groups_in_parts"), SLICE("always"));
	if (e == OK && defers_checkpoints(m->world))
		e = diag_fault_set(&p->node.diag, SLICE("all_checkpoints_deferred"), SLICE("always"));
	if (e == OK && m->world->packed_batches)
		e = diag_fault_set(&p->node.diag, SLICE("all_batches_packed"), slice_of_str(m->world->packed_batches));
	/* A node that loses power during its start has no tasks. */
	if (e == OK && m->world->has_tasks && p->node.tasks) pump_world_install(&p->node);
	if (e == ERR_NO_SPACE) m->boot_at_ns = sim_now_ns(m->world->sim) + SECONDS(1);
	if (e != OK && e != ERR_CRASHED && e != ERR_NO_SPACE)
		world_violated(
			m->world, "START: n%u: %s %s", sim_node_index(n), err_text(e), buf_str(&p->report.errors));
	*software = p;
	return e;
}

static const struct sim_program process_program = { process_start, process_teardown };

struct node *machine_node(const struct machine *m)
{
	struct process *p = sim_node_software(m->sim);
	return p && p->node.state == NODE_SERVING ? &p->node : NULL;
}

struct trouble_search {
	struct membership *membership;
	const char *trouble;
};

static bool row_has_no_trouble(void *arg, const struct catalogue_stream *row)
{
	struct trouble_search *search = arg;
	search->trouble = membership_stream_problem(search->membership, row);
	return !search->trouble;
}

const char *machine_trouble(const struct machine *m)
{
	const struct node *n = machine_node(m);
	if (!n) return "it does not serve";
	struct trouble_search search = { n->jetstream.membership, membership_problem(n->jetstream.membership) };
	if (!search.trouble) catalogue_each(n->jetstream.catalogue, row_has_no_trouble, &search);
	return search.trouble;
}

static bool machine_is_down(const struct machine *m)
{
	return sim_node_state(m->sim) == SIM_OFF || sim_node_state(m->sim) == SIM_DOWN;
}

void machines_boot_due(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct machine *m = &w->machines[i];
		const struct node *n = w->may_diverge || w->bug ? NULL : machine_node(m);
		if (n && n->diag.counter[COUNTER_raft_divergences])
			world_violated(w, "FALSE ALARM: n%u has found another history", i);
		if (machine_is_down(m) && sim_now_ns(w->sim) >= m->boot_at_ns)
			sim_node_boot(m->sim, &process_program, m);
	}
}

static void nothing(struct io_timer *t) { (void)t; }

void machine_stop(struct machine *m)
{
	struct node *n = machine_node(m);
	if (!n) return;
	m->nudge = (struct io_timer) { .fire = nothing };
	node_stop(n, false);
	io_timer_start(sim_node_io(m->sim), &m->nudge, 0); /* one turn of the loop */
}

void machine_forget_peers(struct machine *m)
{
	m->world->may_diverge = true;
	machine_switch_off(m);
	(void)sim_disk_remove(m->sim, "data/jetstream/peers"); /* a node that has just joined has none */
}

static bool world_uses_labels(const struct world *w)
{
	return w->bug ? strcmp(w->bug, "bug_skip_keeps_epoch") == 0 : sim_seed(w->sim) % 3 != 0;
}

void world_declare_put_back(struct world *w)
{
	w->label += world_uses_labels(w);
	for (unsigned i = 0; i < w->machine_count; i++)
		(w->label ? machine_switch_off : machine_forget_peers)(&w->machines[i]);
}

/* ---- faults ---- */

static void machine_crash(struct machine *m, enum sim_crash how)
{
	struct sim *s = m->world->sim;
	sim_node_crash(m->sim, how);
	m->boot_at_ns = sim_now_ns(s) + sim_below(s, SECONDS(4));
}

static struct machine *other_machine(struct world *w, const struct machine *m)
{
	return &w->machines[(sim_node_index(m->sim) + 1 + sim_below(w->sim, w->machine_count - 1)) % w->machine_count];
}

static enum sim_cut any_cut(struct world *w) { return sim_chance(w->sim, PPM / 2) ? SIM_CUT_STALL : SIM_CUT_RESET; }

static bool fault_kill(struct world *w, struct machine *m)
{
	machine_crash(m, sim_chance(w->sim, PPM / 2) ? SIM_KILL : SIM_POWER);
	return true;
}

static bool fault_blackout(struct world *w, struct machine *m)
{
	(void)m;
	for (unsigned i = 0; i < w->machine_count; i++) machine_crash(&w->machines[i], SIM_POWER);
	return true;
}

static bool fault_stop(struct world *w, struct machine *m)
{
	m->boot_at_ns = sim_now_ns(w->sim) + sim_below(w->sim, SECONDS(3));
	machine_stop(m);
	return true;
}

static bool fault_pause(struct world *w, struct machine *m)
{
	if (!machine_node(m)) return false;
	sim_node_pause(m->sim, sim_below(w->sim, SECONDS(6)));
	return true;
}

static bool fault_clock(struct world *w, struct machine *m)
{
	const int64_t by_ns = (int64_t)sim_below(w->sim, SECONDS(120)) - (int64_t)SECONDS(60);
	world_trace(w, "the clock of n%u jumps by %lld ms", sim_node_index(m->sim),
		(long long)(by_ns / (int64_t)NS_PER_MS));
	sim_node_wall_jump(m->sim, by_ns);
	return true;
}

static bool fault_cut(struct world *w, struct machine *m)
{
	const struct machine *other = other_machine(w, m);
	sim_net_cut(w->sim, m->sim, other->sim, any_cut(w));
	return true;
}

/* Its clients still reach it. */
static bool fault_isolate(struct world *w, struct machine *m)
{
	enum sim_cut cut = any_cut(w);
	for (unsigned i = 0; i < w->machine_count; i++) {
		if (&w->machines[i] == m) continue;
		sim_net_cut(w->sim, m->sim, w->machines[i].sim, cut);
		sim_net_cut(w->sim, w->machines[i].sim, m->sim, cut);
	}
	return true;
}

static bool fault_reset(struct world *w, struct machine *m)
{
	sim_net_reset(w->sim, m->sim, other_machine(w, m)->sim);
	return true;
}

static bool fault_disk_full(struct world *w, struct machine *m)
{
	if (!machine_node(m)) return false;
	if (w->bug || sim_seed(w->sim) % 2) {
		sim_disk(m->sim)->capacity_bytes = sim_disk_used_bytes(m->sim);
		return true;
	}

	/* On all nodes, so that it meets every leader. */
	sim_count(w->sim, "fault: proposals refused");
	for (struct machine *each = w->machines; each < w->machines + w->machine_count; each++)
		if (machine_node(each)) refusals_begin(&machine_node(each)->diag, sim_now_ns(w->sim) / NS_PER_MS);
	return true;
}

static bool fault_heal(struct world *w, struct machine *m)
{
	(void)m;
	sim_net_heal(w->sim);
	for (struct machine *each = w->machines; each < w->machines + w->machine_count; each++) {
		sim_disk(each->sim)->capacity_bytes = GIB;
		if (machine_node(each)) refusals_end(&machine_node(each)->diag);
	}
	return true;
}

/* ---- disks that lose durable data ---- */

static const struct station *machine_station(const struct machine *m, const struct queue *q)
{
	const struct node *n = machine_node(m);
	return n ? stations_find(&n->jetstream.stations, SLICE("$G"), slice_of_str(q->name)) : NULL;
}

bool machine_has_replica(const struct machine *m, const struct queue *q)
{
	const struct station *s = machine_station(m, q);
	return !s || stream_group(station_stream(s));
}

/* Returns true if the stream has three replicas or more, and no change of them is under way. */
static bool queue_is_redundant(const struct world *w, const struct queue *q)
{
	bool has_leader = false;
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct station *s = machine_station(&w->machines[i], q);
		struct group_status g;
		if (!s || station_listed_config(s)->num_replicas < 3) return false;
		if (!stream_is_leader(station_stream(s))) continue;
		group_status(stream_group(station_stream(s)), &g);
		if (g.member_count != (unsigned)station_listed_config(s)->num_replicas) return false;
		for (unsigned k = 0; k < g.member_count; k++)
			if (g.member[k].role != GROUP_VOTER) return false;
		has_leader = true;
	}
	return has_leader;
}

bool machine_is_needed(const struct machine *m)
{
	for (const struct queue *q = m->world->queues; q < m->world->queues + STREAMS; q++)
		if (machine_has_replica(m, q) && !queue_is_redundant(m->world, q)) return true;
	return false;
}

/* Switches the machine off, if all nodes are ready: as an operator would, who replaces one disk after the other. */
static bool disk_may_lose_data(struct world *w, struct machine *m)
{
	for (unsigned i = 0; i < w->machine_count; i++)
		if (machine_trouble(&w->machines[i])) return false;
	if (sim_now_ns(w->sim) < w->unreliable_until_ns || w->is_asking || machine_is_needed(m)) return false;
	machine_crash(m, SIM_POWER);
	sim_run_for(w->sim, MILLIS(1));
	w->unreliable_until_ns = sim_now_ns(w->sim) + SECONDS(15);
	return true;
}

static bool fault_wipe(struct world *w, struct machine *m)
{
	if (!disk_may_lose_data(w, m)) return false;
	if (m->backup) sim_image_free(m->backup);
	/* A volume that was only not mounted comes back with fault_restore. */
	m->backup = sim_chance(w->sim, PPM / 2) ? sim_disk_save(m->sim) : NULL;
	sim_disk_wipe(m->sim);
	sim_disk(m->sim)->capacity_bytes = GIB;
	return true;
}

/* An older copy is noticed only if a node that has seen the newer state answers in time, so that the cluster is left
 * alone for a moment. */
static bool fault_restore(struct world *w, struct machine *m)
{
	for (unsigned i = 0; i < w->machine_count && !m->backup; i++)
		if (w->machines[i].backup) m = &w->machines[i];
	if (!disk_may_lose_data(w, m)) return false;
	if (!m->backup) {
		m->backup = sim_disk_save(m->sim);
		w->unreliable_until_ns = 0;
		return false;
	}
	sim_disk_restore(m->sim, m->backup);
	sim_image_free(m->backup);
	m->backup = NULL;
	faults_heal(w);
	w->calm_until_ns = sim_now_ns(w->sim) + SECONDS(8);
	return true;
}

struct file_choice {
	struct sim *sim;
	unsigned count;
	char path[200];
	uint64_t bytes;
};

static void file_consider(void *arg, const char *path, uint64_t bytes)
{
	struct file_choice *c = arg;
	if (bytes == 0 || strstr(path, "/groups/") || sim_below(c->sim, ++c->count) != 0) return;
	(void)snprintf(c->path, sizeof c->path, "%s", path);
	c->bytes = bytes;
}

/* Damages a file that every start reads. Damage to a segment is found only by a later read,
 * so that another disk could be lost in the meantime. */
static bool fault_damage(struct world *w, struct machine *m)
{
	struct file_choice file = { .sim = w->sim };
	if (!disk_may_lose_data(w, m)) return false;
	sim_disk_each(m->sim, "data/jetstream", file_consider, &file);
	if (file.count == 0) return false;
	uint64_t at = sim_below(w->sim, file.bytes), kind = sim_below(w->sim, 3);
	world_trace(
		w, "damage of kind %llu in %s at %llu", (unsigned long long)kind, file.path, (unsigned long long)at);
	enum err e = kind == 0   ? sim_disk_flip(m->sim, file.path, at, 3)
		     : kind == 1 ? sim_disk_truncate(m->sim, file.path, at)
				 : sim_disk_remove(m->sim, file.path);
	faults_heal(w);
	w->calm_until_ns = sim_now_ns(w->sim) + SECONDS(8);
	return e == OK;
}

static const struct {
	const char *name;
	bool (*inject)(struct world *w, struct machine *m); /* false: not possible now */
	unsigned weight;
	bool loses_nothing; /* not even what is only in memory */
} faults[] = {
	{ "fault: crash", fault_kill, 6, false },
	{ "fault: power loss on all", fault_blackout, 1, false },
	{ "fault: orderly stop", fault_stop, 3, true },
	{ "fault: pause", fault_pause, 2, true },
	{ "fault: clock jump", fault_clock, 1, true },
	{ "fault: one direction cut", fault_cut, 2, true },
	{ "fault: node isolated", fault_isolate, 3, true },
	{ "fault: connections reset", fault_reset, 2, true },
	{ "fault: disk full", fault_disk_full, 1, false },
	{ "network and disk space repaired", fault_heal, 10, true },
	{ "fault: disk replaced", fault_wipe, 5, false },
	{ "fault: disk restored", fault_restore, 12, false },
	{ "fault: file damaged", fault_damage, 6, false },
};

static void fault_draw(struct world *w, bool may_lose)
{
	unsigned total = 0, i = 0;
	if (sim_now_ns(w->sim) < w->calm_until_ns) return;
	for (size_t k = 0; k < COUNT_OF(faults); k++) total += faults[k].weight;
	struct machine *m = &w->machines[sim_below(w->sim, w->machine_count)];
	for (uint64_t ticket = sim_below(w->sim, total); ticket >= faults[i].weight; i++) ticket -= faults[i].weight;
	if (!may_lose && !faults[i].loses_nothing) return;
	if (!faults[i].inject(w, m)) return;
	world_trace(w, "%s, n%u", faults[i].name, sim_node_index(m->sim));
	sim_count(w->sim, faults[i].name);
}

void fault_inject(struct world *w) { fault_draw(w, true); }
void fault_inject_without_loss(struct world *w) { fault_draw(w, false); }

void faults_heal(struct world *w)
{
	(void)fault_heal(w, NULL);
	for (unsigned i = 0; i < w->machine_count; i++) w->machines[i].boot_at_ns = 0;
}
