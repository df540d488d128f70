/* SPDX-License-Identifier: Apache-2.0 */
/* The scrub (S27) and the repairs that follow it. Bits flip while the nodes run, and the checks look at the disks: a read would
 * find the damage itself. */
#include <stdio.h>

#include "sim/cluster/cluster_world.h"
#include "thebes/log_scrub.h"
#include "thebes/raft_repair.h"
#include "sim/sim_store.h"
#include "sim/stored_text.h"

/* ---- texts on disks ---- */

enum text_action { TEXT_COUNT, TEXT_FLIP, TEXT_FLIP_HEAD };

struct text_search {
	struct machine *machine;
	const char *text, *files; /* files: a part of their paths */
	enum text_action action;
	unsigned count;
};

static void file_search(void *arg, const char *path, uint64_t bytes)
{
	struct text_search *s = arg;
	if (!strstr(path, s->files)) return;
	uint8_t *content = mem_alloc(bytes + 1);
	size_t got = 0, count;
	(void)sim_store_read(s->machine->sim, path, 0, content, bytes, true, &got);
	struct stored_text *found = stored_text_find(slice_of(content, got), slice_of_str(s->text), &count);
	for (size_t i = 0; i < count && s->action != TEXT_COUNT; i++)
		(void)sim_disk_flip(s->machine->sim, path, s->action == TEXT_FLIP ? found[i].at : found[i].head_at, 1);
	s->count += (unsigned)count;
	mem_free(found);
	mem_free(content);
}

static unsigned text_visit(struct machine *m, const char *text, const char *files, enum text_action action)
{
	struct text_search s = { .machine = m, .text = text, .files = files, .action = action };
	sim_disk_each(m->sim, "data/jetstream", file_search, &s);
	return s.count;
}

bool disk_has_text(struct machine *m, const char *text) { return text_visit(m, text, "/", TEXT_COUNT) > 0; }

static void checkpoint_all(struct world *w)
{
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++)
		if (machine_node(m)) log_checkpoint_now(machine_node(m)->jetstream.log, NULL);
	world_run(w, SECONDS(1), false);
}

/* ---- conditions ---- */

/* Returns true until every node has made a pass that began after w->decayed_ns, and that found nothing. */
static bool lacks_clean_passes(struct world *w, struct buf *what)
{
	if (lacks_readiness(w, what)) return true;
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		struct node *n = machine_node(&w->machines[i]);
		struct log_scrub_status s = log_scrub_status(n->jetstream.log);
		struct raft_damage damage = raft_groups_damage(&n->jetstream.groups);
		int64_t age_ns = io_wall_ns(n->io) - s.last.begun_wall_ns;
		if (damage.repairing || damage.unrepairable)
			buf_printf(what, "UNHEALED: n%u has a replica in doubt: %s", i, s.finding);
		else if (s.last.findings || s.unrepaired || age_ns >= (int64_t)(sim_now_ns(w->sim) - w->decayed_ns))
			buf_printf(what, "UNHEALED: n%u has made no pass without findings: %s", i, s.finding);
	}
	return what->n > 0;
}

/* The others repair a dropped message too, so only the finding shows it (S29). Use this only after damage to segments: a
 * checkpoint leaves out a damaged entry of the journal, which gives the same finding. */
static bool lacks_healing_without_drops(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		const char *finding = n && n->jetstream.log ? log_scrub_status(n->jetstream.log).finding : "";
		if (strstr(finding, "in no segment")) world_violated(w, "DROPPED: n%u: %s", i, finding);
	}
	return lacks_clean_passes(w, what);
}

static void world_await_healing(struct world *w)
{
	w->decayed_ns = sim_now_ns(w->sim);
	world_await(w, true, lacks_clean_passes);
}

/* ---- a different message on each node ---- */

static void message_text(const struct world *w, uint64_t seq, char text[32])
{
	(void)snprintf(text, 32, "Nats-Msg-Id: %u\r\n", w->queues[0].sequences[seq].message);
}

/* A start that finds damage in the journals of a majority needs an operator, so the power fails only after damage to segments.
 * The last messages are often in one entry. */
static void every_replica_decays(struct world *w)
{
	bool is_in_journal = sim_chance(w->sim, PPM / 2), has_hit_journal = false;
	char texts[MACHINES_MAX][32];
	world_run(w, SECONDS(4), false);
	w->is_ending = true;
	world_await(w, true, lacks_acks);
	world_await(w, true, lacks_equality);
	for (unsigned i = 0; i < 3 && !is_in_journal; i++) checkpoint_all(w);
	world_run(w, SECONDS(1), false);
	uint64_t last = w->queues[0].acked_count, part = last / w->machine_count;
	if (part == 0) return;
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct machine *m = &w->machines[i];
		message_text(w, is_in_journal ? last - i : 1 + i * part + sim_below(w->sim, part), texts[i]);
		if (i == 0 && !is_in_journal && sim_chance(w->sim, PPM / 2))
			(void)text_visit(m, texts[i], ".seg", TEXT_FLIP_HEAD);
		bool is_in_segment = text_visit(m, texts[i], ".seg", TEXT_FLIP);
		if (!is_in_segment && text_visit(m, texts[i], "/journal/", TEXT_FLIP)) {
			sim_count(w->sim, "decay in a journal");
			has_hit_journal = true;
		}
		sim_count(w->sim, "decayed message");
	}
	w->is_ending = is_in_journal;
	for (unsigned cuts = is_in_journal ? 0 : (unsigned)sim_below(w->sim, 3); cuts > 0; cuts--) {
		world_run(w, sim_below(w->sim, SECONDS(3)), false);
		for (unsigned i = 0; i < w->machine_count; i++)
			if (sim_chance(w->sim, PPM / 2)) machine_switch_off(&w->machines[i]);
		faults_heal(w);
	}
	w->decayed_ns = sim_now_ns(w->sim);
	world_await(w, true, has_hit_journal ? lacks_clean_passes : lacks_healing_without_drops);
	for (unsigned i = 0; i < w->machine_count; i++)
		if (!text_visit(&w->machines[i], texts[i], ".seg", TEXT_COUNT))
			world_violated(w, "UNHEALED: n%u has no intact copy of its damaged message", i);
	w->is_ending = false;
}

/* ---- the stream DECAY ---- */

enum { DECAY_MESSAGES = 8 };

static void stream_fill(struct world *w, unsigned replicas)
{
	char body[96];
	(void)snprintf(
		body, sizeof body, "{\"name\":\"DECAY\",\"subjects\":[\"DECAY.*\"],\"num_replicas\":%u}", replicas);
	world_request(w, "$JS.API.STREAM.CREATE.DECAY", body, "config");
	for (unsigned i = 1; i <= DECAY_MESSAGES; i++) {
		(void)snprintf(body, sizeof body, "<replicas %u, message %u>", replicas, i);
		world_request(w, "DECAY.x", body, "seq");
	}
	world_run(w, MILLIS(500), false);
	checkpoint_all(w);
}

static void file_flip_if_spare(void *arg, const char *path, uint64_t bytes)
{
	struct machine *m = arg;
	bool is_spare = strstr(path, "/identity.1") || strstr(path, ".idx");
	if (is_spare && bytes > 96) (void)sim_disk_flip(m->sim, path, 64 + sim_below(m->world->sim, 24), 1);
}

/* The only replica stays in service. */
static void deleted_message_decays(struct world *w)
{
	stream_fill(w, 1);
	world_request(w, "$JS.API.STREAM.MSG.DELETE.DECAY", "{\"seq\":4,\"no_erase\":true}", "success");
	bool hits_head = sim_chance(w->sim, PPM / 2);
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		if (text_visit(m, "<replicas 1, message 4>", ".seg", hits_head ? TEXT_FLIP_HEAD : TEXT_FLIP))
			sim_count(w->sim, "decayed deleted message");
		else
			sim_disk_each(m->sim, "data/jetstream", file_flip_if_spare, m);
	}
	world_await_healing(w);
	world_request(w, "DECAY.x", "later", "seq");
	for (unsigned seq = 1; seq <= DECAY_MESSAGES; seq++) {
		char body[32];
		(void)snprintf(body, sizeof body, "{\"seq\":%u}", seq);
		if (seq != 4) world_request(w, "$JS.API.STREAM.MSG.GET.DECAY", body, "\"data\"");
	}
	world_request(w, "$JS.API.STREAM.DELETE.DECAY", "", "success");
}

static void scrub_only_reports(struct machine *m)
{
	const struct log_scrub_options options = { .rate_bytes = 64 * MIB, .interval_ns = SECONDS(2) };
	log_scrub_configure(machine_node(m)->jetstream.log, &options);
}

/* The node starts with its own settings again, which repair the damage. */
static void finding_outlives_power_cut(struct world *w)
{
	const char *text = "<replicas 3, message 2>";
	struct machine *m = w->machines;
	stream_fill(w, 3);
	while (m < w->machines + w->machine_count && !(machine_node(m) && text_visit(m, text, ".seg", TEXT_COUNT))) m++;
	if (m < w->machines + w->machine_count) {
		scrub_only_reports(m);
		world_run(w, MILLIS(200), false);
		(void)text_visit(m, text, ".seg", TEXT_FLIP);
		(void)log_scrub_start(machine_node(m)->jetstream.log);
		for (unsigned i = 0; i < 100 && !log_scrub_status(machine_node(m)->jetstream.log).unrepaired; i++)
			world_run(w, MILLIS(100), false);
		world_run(w, SECONDS(1), false);
		bool has_found = log_scrub_status(machine_node(m)->jetstream.log).unrepaired;
		machine_switch_off(m);
		faults_heal(w);
		while (!machine_node(m) && !w->violation[0]) world_step(w, false);
		if (has_found && machine_node(m) && !log_scrub_status(machine_node(m)->jetstream.log).unrepaired)
			world_violated(w, "FORGOTTEN: n%u reports no damage after its start", sim_node_index(m->sim));
		if (has_found) sim_count(w->sim, "finding kept over a power cut");
		world_await_healing(w);
	}
	world_request(w, "$JS.API.STREAM.DELETE.DECAY", "", "success");
}

/* The only donor has missed the secure delete of the message next to the damaged one. */
static void donor_is_behind(struct world *w)
{
	const char *erased = "<replicas 3, message 5>", *damaged = "<replicas 3, message 4>";
	struct machine *donor = &w->machines[sim_below(w->sim, 3)], *m = machine_after(w, donor);
	stream_fill(w, 3);
	machine_switch_off(donor);
	world_request(w, "$JS.API.STREAM.MSG.DELETE.DECAY", "{\"seq\":5}", "success");
	for (unsigned i = 0; i < 30 && text_visit(m, erased, "/", TEXT_COUNT); i++) world_run(w, SECONDS(1), false);
	machine_switch_off(machine_after(w, m));
	(void)text_visit(m, damaged, ".seg", TEXT_FLIP);
	world_run(w, SECONDS(4), false);
	donor->boot_at_ns = 0;
	for (unsigned i = 0; i < 300 && !text_visit(m, damaged, ".seg", TEXT_COUNT); i++)
		world_run(w, MILLIS(100), false);
	if (text_visit(m, erased, ".seg", TEXT_COUNT))
		world_violated(w, "RETURNED: an erased message is on the disk again");
	if (!text_visit(m, damaged, ".seg", TEXT_COUNT))
		world_violated(w, "UNHEALED: the donor that is behind was not used");
	faults_heal(w);
	world_await_healing(w);
	world_request(w, "$JS.API.STREAM.DELETE.DECAY", "", "success");
	sim_count(w->sim, "repair from a donor that is behind");
}

void disks_decay(struct world *w)
{
	every_replica_decays(w);
	if (!w->violation[0]) deleted_message_decays(w);
	if (!w->violation[0]) finding_outlives_power_cut(w);
	if (!w->violation[0] && w->machine_count == 3) donor_is_behind(w);
}
