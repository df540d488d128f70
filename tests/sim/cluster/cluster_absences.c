/* SPDX-License-Identifier: Apache-2.0 */
/* Absences in cluster_sim --absences 1. A replica of the stream AWAY misses messages, removals and a secure delete, and the
 * others leave these entries out of their segments. It must keep its own segments when it returns (S30), also if it crashes
 * meanwhile. In the end the two others are put back to an earlier copy, and it must keep nothing. */
#include <stdio.h>

#include "sim/cluster/cluster_world.h"

/* Together they are worth keeping, whatever the size of a segment is. */
enum { FIRST_MESSAGES = 400, PAYLOAD_BYTES = 3000, AWAY_MESSAGES_MAX = 600, ABSENCES = 4, TEXT_BYTES = 24 };

struct absence_world {
	struct world *world;
	uint64_t seqs[AWAY_MESSAGES_MAX]; /* by the number of the message; 0: it is removed */
	unsigned count;
};

static void absence_pass(struct world *w, uint64_t ns)
{
	for (const uint64_t until = sim_now_ns(w->sim) + ns; sim_now_ns(w->sim) < until;) world_step(w, false);
}

/* ---- messages ---- */

static void absence_text(unsigned number, char text[TEXT_BYTES])
{
	(void)snprintf(text, TEXT_BYTES, "<away %u>", number);
}

static void absence_publish(struct absence_world *aw, unsigned count)
{
	struct world *w = aw->world;
	char text[TEXT_BYTES], payload[PAYLOAD_BYTES + 1];
	for (; count > 0 && !w->violation[0]; count--, aw->count++) {
		ASSERT(aw->count < AWAY_MESSAGES_MAX);
		absence_text(aw->count, text);
		(void)snprintf(payload, sizeof payload, "%-*s", PAYLOAD_BYTES, text);
		world_request(w, "AWAY", payload, "seq");
		(void)json_number(buf_slice(&w->answer), "seq", &aw->seqs[aw->count]);
	}
}

/* Removes one of the first `count` messages, and returns its number. */
static unsigned absence_remove(struct absence_world *aw, unsigned count, bool erases)
{
	char body[64];
	unsigned number = (unsigned)sim_below(aw->world->sim, count);
	while (aw->seqs[number] == 0 && !aw->world->violation[0]) number = (number + 1) % count;
	(void)snprintf(body, sizeof body, "{\"seq\":%llu,\"no_erase\":%s}", (unsigned long long)aw->seqs[number],
		erases ? "false" : "true");
	world_request(aw->world, "$JS.API.STREAM.MSG.DELETE.AWAY", body, "success");
	aw->seqs[number] = 0;
	return number;
}

static void absence_checkpoint(struct world *w)
{
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++)
		if (machine_node(m)) log_checkpoint_now(machine_node(m)->jetstream.log, NULL);
	absence_pass(w, SECONDS(1));
}

/* After a restart a leader has no old entries in memory. */
static void absence_restart_others(struct world *w, const struct machine *away)
{
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		if (m == away) continue;
		machine_switch_off(m);
		m->boot_at_ns = 0;
	}
	world_request(w, "$JS.API.STREAM.INFO.AWAY", "", "\"leader\"");
}

/* ---- checks ---- */

static bool absence_lacks_equality(struct world *w, struct buf *what)
{
	if (lacks_readiness(w, what)) return true;
	const struct stream *first = replica_of(&w->machines[0], "AWAY");
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *s = replica_of(&w->machines[i], "AWAY");
		if (!s || stream_hash(s) != stream_hash(first)) buf_printf(what, "STUCK: n%u has another state", i);
	}
	return what->n > 0;
}

static void absence_audit_replica(const struct absence_world *aw, struct machine *m)
{
	struct world *w = aw->world;
	char text[TEXT_BYTES];
	for (unsigned number = 0; number < aw->count && !w->violation[0]; number++) {
		struct stream_read read = { .from = aw->seqs[number], .max_msgs = 1, .max_bytes = MIB };
		if (read.from == 0) continue;
		absence_text(number, text);
		if (!replica_read(m, replica_of(m, "AWAY"), &read))
			world_violated(w, "LOST: n%u cannot read %s", sim_node_index(m->sim), text);
		else if (!slice_has_prefix(read.msgs[0].payload, slice_of_str(text)))
			world_violated(
				w, "MIXED: n%u has another message in place of %s", sim_node_index(m->sim), text);
		stream_read_release(&read);
	}
}

static void absence_await_erasure(struct machine *m, unsigned number)
{
	char text[TEXT_BYTES];
	absence_text(number, text);
	for (unsigned i = 0; i < 60 && disk_has_text(m, text); i++) absence_pass(m->world, SECONDS(1));
	if (disk_has_text(m, text)) world_violated(m->world, "NOT ERASED: n%u has %s", sim_node_index(m->sim), text);
}

static uint64_t absence_counter(const struct machine *m, enum counter counter)
{
	return machine_node(m) ? machine_node(m)->diag.counter[counter] : 0;
}

/* ---- one history ---- */

static bool absence_is_installing(const struct machine *m)
{
	struct group_status status = { 0 };
	if (replica_of(m, "AWAY")) group_status(stream_group(replica_of(m, "AWAY")), &status);
	return status.installing;
}

/* The crash comes during the install, or soon after it. */
static void absence_crash_in_install(struct machine *m)
{
	struct world *w = m->world;
	for (unsigned i = 0; i < 5000 && !absence_is_installing(m); i++) {
		machines_boot_due(w);
		sim_run_for(w->sim, MILLIS(1));
	}
	sim_run_for(w->sim, sim_below(w->sim, MILLIS(1) << sim_below(w->sim, 9)));
	sim_count(
		w->sim, absence_is_installing(m) ? "absence: crash in an install" : "absence: crash after an install");
	sim_node_crash(m->sim, sim_chance(w->sim, PPM / 2) ? SIM_KILL : SIM_POWER);
	absence_pass(w, MILLIS(100));
}

static void absence_run(struct absence_world *aw, struct machine *away)
{
	struct world *w = aw->world;
	const unsigned had = aw->count, crashes = (unsigned)sim_below(w->sim, 3);
	machine_switch_off(away);
	world_request(w, "$JS.API.STREAM.INFO.AWAY", "", "\"leader\"");
	absence_publish(aw, (unsigned)sim_below(w->sim, 20));
	for (unsigned i = 0; i < 5; i++) (void)absence_remove(aw, aw->count, false);
	const unsigned erased = absence_remove(aw, had, true);
	absence_await_erasure(machine_after(w, away), erased);
	absence_pass(w, SECONDS(5));
	(void)absence_remove(aw, aw->count, false); /* so that a checkpoint stores the empty list of erasures */
	absence_publish(aw, (unsigned)sim_below(w->sim, 3));
	absence_checkpoint(w);
	absence_restart_others(w, away);
	away->boot_at_ns = 0;
	for (unsigned i = 0; i < crashes; i++) absence_crash_in_install(away);
	world_await(w, false, absence_lacks_equality);
	const uint64_t kept_bytes = absence_counter(away, COUNTER_log_install_kept_bytes);
	if (kept_bytes) sim_count(w->sim, "absence: segments kept");
	if (crashes == 0 && kept_bytes < (uint64_t)(FIRST_MESSAGES - 7 * ABSENCES) * PAYLOAD_BYTES)
		world_violated(w, "COPIED: n%u has kept %llu bytes", sim_node_index(away->sim),
			(unsigned long long)kept_bytes);
	absence_audit_replica(aw, away);
	if (absence_counter(away, COUNTER_raft_repairs)) world_violated(w, "LOST: kept messages needed a repair");
	absence_await_erasure(away, erased);
}

/* ---- two histories ---- */

enum { FORGETTING_ELECTIONS = 33 };

/* The replica that is away has messages which the others have forgotten, and whose sequences they use again. */
static void absence_run_put_back(struct absence_world *aw, struct machine *away)
{
	struct world *w = aw->world;
	struct sim_image *copies[MACHINES_MAX] = { 0 };
	const unsigned had = aw->count;
	for (unsigned i = 0; i < w->machine_count; i++) machine_forget_peers(&w->machines[i]);
	for (unsigned i = 0; i < w->machine_count; i++) copies[i] = sim_disk_save(w->machines[i].sim);
	faults_heal(w);
	world_await(w, false, absence_lacks_equality);
	absence_publish(aw, 3);
	world_await(w, false, absence_lacks_equality);
	for (unsigned i = 0; i < w->machine_count; i++) machine_forget_peers(&w->machines[i]);
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct machine *m = &w->machines[i];
		if (m != away) sim_disk_restore(m->sim, copies[i]);
		if (m != away) m->boot_at_ns = 0;
		sim_image_free(copies[i]);
	}
	memset(aw->seqs + had, 0, (aw->count - had) * sizeof *aw->seqs);
	absence_publish(aw, 10);
	/* After so many terms, only the epochs tell the histories apart (S31). */
	for (unsigned i = 0; i < FORGETTING_ELECTIONS; i++) {
		world_request(w, "$JS.API.STREAM.LEADER.STEPDOWN.AWAY", "", "success");
		absence_pass(w, MILLIS(200));
	}
	for (unsigned i = 0; i < 3; i++) {
		(void)absence_remove(aw, had, false);
		absence_checkpoint(w);
		absence_restart_others(w, away);
	}
	faults_heal(w);
	world_await(w, false, absence_lacks_equality);
	absence_audit_replica(aw, away);
	sim_count(w->sim, "absence: other history");
}

/* ---- space ---- */

static void absence_add_segment_bytes(void *arg, const char *path, uint64_t bytes)
{
	if (strstr(path, ".seg")) *(uint64_t *)arg += bytes;
}

static uint64_t absence_segment_bytes(const struct machine *m)
{
	uint64_t bytes = 0;
	sim_disk_each(m->sim, "data/jetstream", absence_add_segment_bytes, &bytes);
	return bytes;
}

/* No generation may leave a second copy behind. */
static void absence_audit_space(struct world *w)
{
	for (unsigned i = 0; i < 3; i++) absence_checkpoint(w);
	for (unsigned i = 0; i < w->machine_count; i++) {
		const uint64_t bytes = absence_segment_bytes(&w->machines[i]);
		if (bytes > (uint64_t)2 * FIRST_MESSAGES * PAYLOAD_BYTES)
			world_violated(w, "LEAKED: n%u has %llu bytes of segments", i, (unsigned long long)bytes);
	}
}

void absences_run(struct world *w)
{
	struct absence_world *aw = NEW(struct absence_world);
	aw->world = w;
	w->has_load = false;
	world_request(w, "$JS.API.STREAM.CREATE.AWAY", "{\"name\":\"AWAY\",\"num_replicas\":3}", "config");
	absence_publish(aw, FIRST_MESSAGES);
	world_await(w, false, absence_lacks_equality);
	for (unsigned i = 0; i < ABSENCES && !w->violation[0]; i++)
		absence_run(aw, &w->machines[sim_below(w->sim, 2)]); /* often the same one */
	if (!w->violation[0]) absence_audit_space(w);
	if (!w->violation[0]) absence_run_put_back(aw, &w->machines[sim_below(w->sim, w->machine_count)]);
	for (unsigned i = 0; i < w->machine_count; i++) absence_audit_replica(aw, &w->machines[i]);
	if (!w->violation[0]) absence_audit_space(w);
	mem_free(aw);
}
