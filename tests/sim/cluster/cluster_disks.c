/* SPDX-License-Identifier: Apache-2.0 */
/* Scenarios with disks that do not fail cleanly: one that hangs, and several with damage in different places. */
#include "sim/cluster/cluster_world.h"
#include "sim/sim_store.h"
#include "sim/stored_text.h"

void disks_set_sync_delay(struct world *w, uint64_t max_ns)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		sim_disk(w->machines[i].sim)->sync_delay_min_ns = max_ns / 40;
		sim_disk(w->machines[i].sim)->sync_delay_max_ns = max_ns;
	}
}

/* ---- a disk that hangs ---- */

#define HANG_NS SECONDS(25)

void disk_of_leader_hangs(struct world *w)
{
	struct queue *q = &w->queues[0];
	world_run(w, SECONDS(2), false);
	struct machine *m = queue_leader(w, q);
	if (!m) return;
	struct sim_disk *disk = sim_disk(m->sim), before = *disk;
	disk->sync_delay_min_ns = disk->sync_delay_max_ns = HANG_NS;
	world_run(w, SECONDS(12), false);
	uint64_t acked = q->acked_count;
	world_run(w, SECONDS(4), false);
	if (q->acked_count == acked) world_violated(w, "STUCK: %s stores nothing while one disk hangs", q->name);
	if (!log_disk_hang(machine_node(m)->jetstream.log)) world_violated(w, "UNNOTICED: a disk hangs");
	*disk = before;
	world_run(w, HANG_NS, false);
}

/* ---- damage on two nodes, and an empty disk on the third (S26) ---- */

struct damage {
	struct machine *machine;
	struct buf text; /* which only the message has */
	bool hits_entry; /* overwrites the heads before the message too */
};

static void file_damage(void *arg, const char *path, uint64_t bytes)
{
	const struct damage *d = arg;
	uint8_t *content = mem_alloc(bytes + 1);
	size_t got = 0;
	if (strstr(path, ".seg") || strstr(path, "/journal/"))
		(void)sim_store_read(d->machine->sim, path, 0, content, bytes, true, &got);
	size_t count;
	struct stored_text *found = stored_text_find(slice_of(content, got), buf_slice(&d->text), &count);
	for (size_t i = 0; i < count; i++) {
		bool hits_entry = d->hits_entry && strstr(path, ".seg");
		if (sim_disk_flip(d->machine->sim, path, found[i].at, 1) == OK)
			sim_count(d->machine->world->sim, "message damaged");
		if (hits_entry) (void)sim_disk_flip(d->machine->sim, path, found[i].head_at, 1);
	}
	mem_free(found);
	mem_free(content);
}

static void message_damage(struct machine *m, uint64_t seq, bool hits_entry)
{
	struct damage d = { .machine = m, .hits_entry = hits_entry };
	world_trace(m->world, "damage to sequence %llu on n%u", (unsigned long long)seq, sim_node_index(m->sim));
	buf_printf(&d.text, "Nats-Msg-Id: %u\r\n", m->world->queues[0].sequences[seq].message);
	sim_disk_each(m->sim, "data/jetstream", file_damage, &d);
	buf_deinit(&d.text);
}

/* Reads every message from every replica, so that all damage is found. */
static bool lacks_readable_replicas(struct world *w, struct buf *what)
{
	const struct queue *q = &w->queues[0];
	if (lacks_equality(w, what)) return true;
	for (unsigned i = 0; i < w->machine_count; i++) {
		for (uint64_t seq = 1; seq <= q->acked_count && !what->n;) {
			struct stream_read read = { .from = q->base + seq, .max_msgs = 256, .max_bytes = MIB };
			if (!replica_read(&w->machines[i], replica_of(&w->machines[i], q->name), &read))
				buf_printf(what, "LOST: n%u cannot read sequence %llu", i, (unsigned long long)seq);
			seq += read.count;
			stream_read_release(&read);
		}
	}
	return what->n > 0;
}

/* The replicas repair segments among themselves. After a power cut the messages may be in the journal, and an operator
 * has to recover the stream. The two damaged messages are often in one entry. */
void damage_is_scattered(struct world *w)
{
	if (w->machine_count != 3) return;
	for (unsigned i = 1; i < STREAMS; i++) queue_set_replicas(w, &w->queues[i], 3);
	world_run(w, SECONDS(8), false);
	w->is_ending = true;
	world_await(w, true, lacks_acks);
	world_await(w, true, lacks_equality);
	world_run(w, SECONDS(1), false);
	bool is_orderly = sim_chance(w->sim, PPM / 2), are_close = sim_chance(w->sim, PPM / 2);
	are_close &= !w->packed_batches && !w->queues[0].is_compressed; /* damage costs a packed batch whole */
	for (unsigned i = 0; i < 3 && is_orderly; i++)
		log_checkpoint_now(machine_node(&w->machines[i])->jetstream.log, NULL);
	struct machine *a = &w->machines[sim_below(w->sim, 3)], *b = machine_after(w, a), *wiped = machine_after(w, b);
	for (struct machine *m = w->machines; is_orderly && m < w->machines + 3; m++) {
		m->boot_at_ns = UINT64_MAX;
		machine_stop(m);
	}
	world_run(w, is_orderly ? SECONDS(5) : 0, false);
	for (unsigned i = 0; i < 3 && !is_orderly; i++) machine_switch_off(&w->machines[i]);
	machine_switch_off(wiped);
	uint64_t third = w->queues[0].acked_count / 3, seq = 1 + sim_below(w->sim, third);
	/* The entries behind a damaged head are found through the index file, which a power cut may take. */
	message_damage(a, seq, is_orderly && !are_close && sim_chance(w->sim, PPM / 2));
	message_damage(b, seq + (are_close ? 1 : third), false);
	sim_disk_wipe(wiped->sim);
	faults_heal(w);
	world_run(w, SECONDS(8), false);
	if (!is_orderly) world_request(w, "$JS.API.THEBES.CLUSTER.RECOVER", RECOVERY_WITHOUT_SKIP, "\"groups\":[]");
	world_await(w, true, lacks_readable_replicas);
	w->is_ending = false;
}
