/* SPDX-License-Identifier: Apache-2.0 */
/* The task of cluster_sim: a pump from Q0 into the stream P, whose object changes now and then. An input has no, one or
 * two outputs. In the end every replica of P must have exactly these, in order. */
#include "sim/cluster/cluster_world.h"
#include "thebes/origin_writer.h"
#include "thebes/pump.h"

struct pump_world {
	struct world *world;
	struct object_req puts[64];
	size_t put_count;
};

static unsigned outputs_of(uint64_t seq) { return seq % 7 == 0 ? 0 : seq % 5 == 0 ? 2 : 1; }

static bool is_mirrored(uint64_t seq) { return seq % 3 != 0; }

uint64_t pump_world_outputs(const struct world *w, bool only_mirrored)
{
	uint64_t count = 0;
	const struct queue *q = &w->queues[0];
	for (uint64_t seq = q->base + 1; seq <= q->base + q->acked_count; seq++)
		count += !only_mirrored || is_mirrored(seq) ? outputs_of(seq) : 0;
	return count;
}

/* ---- on each node ---- */

struct copy {
	struct pump *pump;
	struct origin_writer writer;
	size_t count; /* of the batch */
	uint8_t seqs[PUMP_MSGS_MAX][8];
};

static void copy_on_written(struct origin_writer *w)
{
	struct copy *c = w->task->state;
	if (w->state != WRITER_IDLE) return;
	for (size_t i = 0; i < c->count; i++) pump_end(c->pump, i, SLICE_NULL);
	pump_next(c->pump);
}

static void copy_handle(struct task *t, struct pump *p, const struct pump_msg *msgs, size_t count)
{
	struct copy *c = t->state;
	(void)p;
	c->count = count;
	for (size_t i = 0; i < count; i++) {
		const struct origin_output output = { .subject = is_mirrored(msgs[i].seq) ? SLICE("P.y") : SLICE("P.x"),
			.payload = slice_of(c->seqs[i], 8) };
		le64_put(c->seqs[i], msgs[i].seq);
		for (unsigned k = 0; k < outputs_of(msgs[i].seq); k++)
			origin_writer_add(&c->writer, msgs[i].seq, &output);
	}
	origin_writer_run(&c->writer);
}

static void copy_streams(const struct stations *stations, const struct object *object, struct buf *names)
{
	(void)stations;
	(void)object;
	buf_append_str(names, "Q0\n");
}

static void copy_start(struct task *t, const struct object *o)
{
	struct copy *c = t->state;
	c->pump = pump_new(t, &(struct pump_options) { .consumer = o->name, .handle = copy_handle });
	c->writer = (struct origin_writer) { .task = t, .generation = 1, .changed = copy_on_written };
	origin_writer_init(&c->writer, SLICE("P"), (struct origin) { o->name, station_group(task_station(t)) });
}

static void copy_stop(struct task *t)
{
	struct copy *c = t->state;
	origin_writer_deinit(&c->writer);
	pump_free(c->pump);
}

static bool copy_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	(void)fields;
	(void)e;
	return true;
}

void pump_world_install(struct node *n)
{
	static const struct object_kind object_kind = { .name = "copy", .check = copy_check, .secrets = "" };
	static const struct task_kind task_kind = { "copy", copy_streams, NULL, sizeof(struct copy), copy_start,
		copy_stop, NULL, false, false };
	object_kind_add(n->jetstream.catalogue, &object_kind);
	tasks_add_kind(n->tasks, &task_kind);
}

/* ---- the object ---- */

static void put_done(struct object_req *r) { (void)r; }

static void pump_world_put(struct pump_world *pw)
{
	const struct object_change change = { .kind = SLICE("copy"),
		.account = SLICE("$G"),
		.name = SLICE("to_P"),
		.json = SLICE("{}"),
		.expected_revision = OBJECT_ANY_REVISION };
	for (unsigned i = 0; i < pw->world->machine_count && pw->put_count < COUNT_OF(pw->puts); i++) {
		const struct node *n = machine_node(&pw->world->machines[i]);
		if (!n || !catalogue_is_leader(n->jetstream.catalogue)) continue;
		pw->puts[pw->put_count].done = put_done;
		object_put(n->jetstream.catalogue, &change, &pw->puts[pw->put_count++]);
		sim_count(pw->world->sim, "object of the pump changed");
	}
}

struct pump_world *pump_world_new(struct world *w)
{
	struct pump_world *pw = NEW(struct pump_world);
	pw->world = w;
	world_request(
		w, "$JS.API.STREAM.CREATE.P", "{\"name\":\"P\",\"subjects\":[\"P.*\"],\"num_replicas\":3}", "config");
	mirror_world_create(w);
	pump_world_put(pw);
	return pw;
}

void pump_world_step(struct pump_world *pw)
{
	if (!pw->world->is_ending && sim_chance(pw->world->sim, PPM / 1000)) pump_world_put(pw);
}

/* ---- the audit ---- */

static bool pump_lacks_progress(struct world *w, struct buf *what)
{
	uint64_t wanted = pump_world_outputs(w, false);
	unsigned replicas = 0;
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *s = replica_of(&w->machines[i], "P");
		struct stream_state st;
		if (!s) continue;
		replicas++;
		stream_state(s, &st);
		if (st.last_seq != wanted)
			buf_printf(what, "PUMP: P on n%u has %llu outputs of %llu", i, (unsigned long long)st.last_seq,
				(unsigned long long)wanted);
	}
	if (!what->n && replicas == 0) buf_append_str(what, "PUMP: P has no replica");
	return what->n > 0;
}

static void pump_audit_replica(struct world *w, struct machine *m, struct stream *s)
{
	uint64_t at = 1;
	const struct queue *q = &w->queues[0];
	for (uint64_t seq = q->base + 1; seq <= q->base + q->acked_count; seq++) {
		for (unsigned k = 0; k < outputs_of(seq) && !w->violation[0]; k++, at++) {
			struct stream_read read = { .from = at, .max_msgs = 1, .max_bytes = MIB };
			if (!replica_read(m, s, &read) || le64_get(read.msgs[0].payload.p) != seq)
				world_violated(w, "PUMP: message %llu of P is not an output of %llu",
					(unsigned long long)at, (unsigned long long)seq);
			stream_read_release(&read);
			sim_count(w->sim, "output of the pump");
		}
	}
}

void pump_world_audit(struct pump_world *pw)
{
	struct world *w = pw->world;
	world_await(w, true, pump_lacks_progress);
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct stream *s = replica_of(&w->machines[i], "P");
		if (s) pump_audit_replica(w, &w->machines[i], s);
	}
	mirror_world_audit(w);
}
