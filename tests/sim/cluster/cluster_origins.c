/* SPDX-License-Identifier: Apache-2.0 */
/* The origin positions of cluster_sim. Every node writes the same input into the stream O, as writers do that have not
 * noticed their successor: several writes at a time, some of which get lost. Input n has n % 3 outputs. At all times each
 * replica must have exactly the outputs up to its position, and no answer may have a position that is older than one that
 * was known when its request was sent. */
#include "sim/cluster/cluster_world.h"
#include "thebes/origins.h"

enum { PEER_INDEX = 130, BURST_MAX = 4 };

struct origin_world {
	struct world *world;
	struct peer listener; /* receives the answers of all writers */
	struct sink writer;
	uint64_t known;              /* the highest position in an answer */
	uint64_t sent[MACHINES_MAX]; /* the position that each writer continues behind */
};

static const struct origin input = { { (const uint8_t *)"flow", 4 }, 7 };

static uint64_t outputs_up_to(uint64_t position) { return position / 3 * 3 + (position % 3 == 2 ? 3 : position % 3); }

/* The subject is `answer.MACHINE.KNOWN`. */
static void writer_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct origin_world *ow = c->a;
	struct origin_answer answer;
	uint64_t known;
	if (!op || !origin_answer_parse(op->payload, &answer)) return;
	if (answer.error.id != JS_OK && answer.error.id != JS_ORIGIN_POSITION) return;
	if (slice_to_u64(slice_from(op->subject, strlen("answer.0.")), &known) != OK || answer.stored.position < known)
		world_violated(ow->world, "ORIGINS: %.*s has the old position %llu", SLICE_FMT(op->subject),
			(unsigned long long)answer.stored.position);
	ow->known = u64_max(ow->known, answer.stored.position);
	if (answer.error.id != JS_OK) ow->sent[op->subject.p[strlen("answer.")] - '0'] = answer.stored.position;
	sim_count(ow->world->sim, answer.error.id == JS_OK ? "origin answered" : "origin refused");
}

static void writer_send(struct origin_world *ow, unsigned machine, struct station *s, enum origin_op op)
{
	struct buf reply = { 0 };
	struct js_error e;
	uint8_t payloads[2][8];
	struct origin_output outputs[2];
	struct origin_request request = { .op = op, .origin = input, .outputs = outputs };
	if (op == ORIGIN_WRITE) {
		request.predecessor = ow->sent[machine]++;
		request.to = (struct origin_position) { 1, request.predecessor + 1 };
		request.output_count = request.to.position % 3;
	}
	for (size_t i = 0; i < request.output_count; i++) {
		le64_put(payloads[i], outputs_up_to(request.predecessor) + i + 1); /* the sequence that it must get */
		outputs[i] = (struct origin_output) { .subject = SLICE("O.a"), .payload = slice_of(payloads[i], 8) };
	}
	buf_printf(&reply, "answer.%u.%llu", machine, (unsigned long long)ow->known);
	bool is_lost = sim_chance(ow->world->sim, PPM / 20);
	if (!is_lost && !station_origin_send(s, &ow->writer, &request, buf_slice(&reply), &e))
		world_violated(ow->world, "ORIGINS: %s", e.text);
	buf_deinit(&reply);
}

static void writer_turn(struct io_timer *t) { mem_free(t); }

static void writer_step(struct origin_world *ow, unsigned machine)
{
	struct sim *sim = ow->world->sim;
	struct machine *m = &ow->world->machines[machine];
	const struct node *n = machine_node(m);
	struct station *s = n ? stations_find(&n->jetstream.stations, SLICE("$G"), SLICE("O")) : NULL;
	if (!s || !sim_chance(sim, PPM / 30)) return;
	ow->sent[machine] = u64_max(ow->sent[machine], sim_chance(sim, PPM / 4) ? 0 : ow->known);
	for (uint64_t burst = 1 + sim_below(sim, BURST_MAX); burst > 0; burst--)
		writer_send(ow, machine, s, sim_chance(sim, PPM / 5) ? ORIGIN_READ : ORIGIN_WRITE);
	struct io_timer *turn = NEW(struct io_timer); /* the end of a turn proposes and sends them */
	turn->fire = writer_turn;
	io_timer_start(sim_node_io(m->sim), turn, 0);
}

struct origin_world *origin_world_new(struct world *w)
{
	static const struct sink_ops all_permissions = { 0 };
	world_request(
		w, "$JS.API.STREAM.CREATE.O", "{\"name\":\"O\",\"subjects\":[\"O.*\"],\"num_replicas\":3}", "config");
	struct origin_world *ow = NEW(struct origin_world);
	*ow = (struct origin_world) { .world = w, .writer.ops = &all_permissions };
	peer_init(&ow->listener, w->sim, PEER_INDEX, NULL);
	return ow;
}

void origin_world_step(struct origin_world *ow)
{
	struct world *w = ow->world;
	client_step(w, &ow->listener);
	if (ow->listener.has_greeted && list_is_empty(&ow->listener.calls))
		peer_subscribe(&ow->listener, SLICE("answer.>"), SECONDS(1000), writer_on_answer)->a = ow;
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct stream *s = replica_of(&w->machines[i], "O");
		struct stream_state st = { 0 };
		uint64_t position = s ? stream_origin(s, input).position : 0;
		if (s) stream_state(s, &st);
		if (st.last_seq != outputs_up_to(position))
			world_violated(w, "ORIGINS: n%u has %llu messages at position %llu", i,
				(unsigned long long)st.last_seq, (unsigned long long)position);
		if (!w->is_ending) writer_step(ow, i);
	}
}

bool origin_world_lacks(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *s = replica_of(&w->machines[i], "O");
		if (s && stream_origin(s, input).position < w->origins->known)
			buf_printf(what, "ORIGINS: n%u lacks a confirmed position", i);
	}
	return what->n > 0;
}

void origin_world_audit(struct origin_world *ow)
{
	struct world *w = ow->world;
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		struct stream *s = replica_of(m, "O");
		for (uint64_t seq = 1; s && seq <= outputs_up_to(ow->known) && !w->violation[0];) {
			struct stream_read read = { .from = seq, .max_msgs = 256, .max_bytes = MIB };
			if (!replica_read(m, s, &read)) {
				world_violated(w, "ORIGINS: sequence %llu of O is lost", (unsigned long long)seq);
				return;
			}
			for (uint32_t i = 0; i < read.count; i++, seq++)
				if (le64_get(read.msgs[i].payload.p) != seq)
					world_violated(w, "ORIGINS: sequence %llu of O has another output",
						(unsigned long long)seq);
			stream_read_release(&read);
		}
	}
}
