/* SPDX-License-Identifier: Apache-2.0 */
/* The audit log of cluster_sim. Every process records numbered events. In the end each replica of the log has the events
 * of a process once, in order and without a gap; only a process that has ended may lack its last ones. */
#include <jansson.h>

#include "sim/cluster/cluster_world.h"
#include "thebes/audit.h"
#include "thebes/js_json.h"

#define ACCOUNT SLICE("sim")
enum { PROCESSES_MAX = 256, EVENTS_MAX = 600 };

struct audit_world {
	struct world *world;
	char server_ids[MACHINES_MAX][64]; /* tell a new process from the last one */
	unsigned processes[MACHINES_MAX];  /* numbers from 1 */
	unsigned process_count, event_count;
	uint64_t recorded[PROCESSES_MAX];
};

struct audit_world *audit_world_new(struct world *w)
{
	struct audit_world *aw = NEW(struct audit_world);
	aw->world = w;
	return aw;
}

/* Returns 0 if the machine records nothing. */
static unsigned process_of(struct audit_world *aw, unsigned machine, const struct node *n)
{
	if (!n || n->state != NODE_SERVING) return 0;
	if (strcmp(aw->server_ids[machine], n->server_id) == 0) return aw->processes[machine];
	ASSERT(aw->process_count + 1 < PROCESSES_MAX);
	memcpy(aw->server_ids[machine], n->server_id, sizeof n->server_id);
	return aw->processes[machine] = ++aw->process_count;
}

void audit_world_step(struct audit_world *aw)
{
	struct world *w = aw->world;
	for (unsigned i = 0; i < w->machine_count && !w->is_ending && aw->event_count < EVENTS_MAX; i++) {
		struct node *n = machine_node(&w->machines[i]);
		unsigned process = process_of(aw, i, n);
		if (!process || !sim_chance(w->sim, PPM / 50)) continue;
		aw->event_count++;
		audit_record(n->audit, &(struct audit_event) { .account = ACCOUNT,
					       .section = sim_chance(w->sim, PPM / 4) ? AUDIT_USE : AUDIT_SETUP,
					       .action = "count",
					       .kind = "process",
					       .partition = process,
					       .count = ++aw->recorded[process] });
	}
}

/* Sets the number of stored events of each process. */
static void replica_count(struct audit_world *aw, const struct catalogue *catalogue, uint64_t *stored)
{
	struct buf text = { 0 };
	buf_append_byte(&text, '{');
	audit_print(&text, catalogue, &(struct audit_query) { .account = ACCOUNT, .limit = AUDIT_ANSWER_ENTRIES_MAX });
	buf_append_byte(&text, '}');
	json_t *root = js_json_load_reply(buf_slice(&text)), *entries = json_object_get(root, "entries");
	ASSERT(entries && !json_object_get(root, "next"));
	for (size_t left = json_array_size(entries); left > 0; left--) {
		json_t *entry = json_array_get(entries, left - 1);
		json_int_t process = json_integer_value(json_object_get(entry, "partition"));
		if ((uint64_t)json_integer_value(json_object_get(entry, "count")) != ++stored[process])
			world_violated(aw->world, "AUDIT: an entry is repeated, lost or out of order");
	}
	json_decref(root);
	buf_deinit(&text);
}

bool audit_world_lacks(struct world *w, struct buf *what)
{
	struct audit_world *aw = w->audit;
	for (unsigned i = 0; i < w->machine_count && what->n == 0; i++) {
		uint64_t stored[PROCESSES_MAX] = { 0 };
		const struct node *n = machine_node(&w->machines[i]);
		if (!n || !n->jetstream.catalogue) continue;
		replica_count(aw, n->jetstream.catalogue, stored);
		for (unsigned k = 0; k < w->machine_count && what->n == 0; k++) {
			unsigned process = process_of(aw, k, machine_node(&w->machines[k]));
			if (stored[process] != aw->recorded[process])
				buf_printf(what, "AUDIT: n%u lacks entries of n%u", i, k);
		}
	}
	if (what->n == 0 && aw->event_count) sim_count(w->sim, "audit log complete");
	return what->n > 0;
}
