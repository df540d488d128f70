/* SPDX-License-Identifier: Apache-2.0 */
/* The schedules of cluster_sim. A client sends delayed messages and schedules with `@at` to the stream T, each with its
 * number as payload, and cancels some; one schedule repeats each second. In the end every replica has each confirmed
 * number once, not before its time, no cancelled one, and no firing of the repeating schedule twice. */
#include "sim/cluster/cluster_world.h"
#include "thebes/stream/schedules.h"

enum { PEER_INDEX = 135, SCHEDULED_MAX = 2000, DELAY_MAX_MS = 20000 };

struct schedule_world {
	struct world *world;
	struct peer client;
	bool is_repeating;
	uint64_t count;
	uint64_t repeats_left; /* in the audit of a replica: one firing may repeat for each jump of a clock */
	struct scheduled {
		uint64_t seq; /* of its PubAck; 0: none */
		int64_t at_ns;
		bool may_be_cancelled, is_cancelled;
	} numbers[SCHEDULED_MAX];
};

static void schedule_on_ack(struct peer_call *c, const struct wire_op *op)
{
	struct scheduled *sent = c->a;
	if (op && !json_number(op->payload, "seq", &sent->seq)) sent->seq = 0;
}

static void schedule_on_cancelled(struct peer_call *c, const struct wire_op *op)
{
	struct scheduled *sent = c->a;
	if (op && memmem(op->payload.p, op->payload.n, "\"success\"", strlen("\"success\""))) sent->is_cancelled = true;
}

static void schedule_on_repeating(struct peer_call *c, const struct wire_op *op)
{
	uint64_t seq;
	if (op && json_number(op->payload, "seq", &seq) && seq) ((struct schedule_world *)c->a)->is_repeating = true;
}

static void schedule_send(struct schedule_world *sw, int64_t now_ns)
{
	struct sim *sim = sw->world->sim;
	struct buf subject = { 0 }, header = { 0 };
	struct scheduled *sent = &sw->numbers[sw->count];
	bool is_delayed = sim_chance(sim, PPM / 2);
	uint8_t payload[8];
	sent->at_ns = now_ns + (int64_t)MILLIS(sim_below(sim, DELAY_MAX_MS));
	le64_put(payload, sw->count++);
	buf_printf(&subject, is_delayed ? "T.out" : "T.%llu", (unsigned long long)sw->count);
	buf_printf(&header, "NATS/1.0\r\n%s",
		is_delayed ? "Thebes-Deliver-At: " : "Nats-Schedule-Target: T.out\r\nNats-Schedule: @at ");
	time_print(&header, sent->at_ns);
	buf_append_str(&header, "\r\n\r\n");
	peer_call(&sw->client, buf_slice(&subject), buf_slice(&header), slice_of(payload, 8), SECONDS(5),
		schedule_on_ack, 0)
		->a = sent;
	buf_deinit(&subject);
	buf_deinit(&header);
}

static void schedule_cancel(struct schedule_world *sw, struct scheduled *sent)
{
	struct buf body = { 0 };
	if (!sent->seq) return;
	sent->may_be_cancelled = true;
	buf_printf(&body, "{\"seq\":%llu}", (unsigned long long)sent->seq);
	peer_call(&sw->client, SLICE("$JS.API.THEBES.SCHEDULE.CANCEL.T"), SLICE_NULL, buf_slice(&body), SECONDS(5),
		schedule_on_cancelled, 0)
		->a = sent;
	buf_deinit(&body);
}

struct schedule_world *schedule_world_new(struct world *w)
{
	world_request(w, "$JS.API.STREAM.CREATE.T",
		"{\"name\":\"T\",\"subjects\":[\"T.*\"],\"num_replicas\":3,\"allow_msg_schedules\":true}", "config");
	struct schedule_world *sw = NEW(struct schedule_world);
	sw->world = w;
	peer_init(&sw->client, w->sim, PEER_INDEX, NULL);
	return sw;
}

void schedule_world_step(struct schedule_world *sw)
{
	struct world *w = sw->world;
	const struct node *n = machine_node(&w->machines[0]);
	client_step(w, &sw->client);
	if (w->is_ending || !sw->client.has_greeted || !n || !sim_chance(w->sim, PPM / 20)) return;
	if (!sw->is_repeating)
		peer_call(&sw->client, SLICE("T.each"),
			SLICE("NATS/1.0\r\nNats-Msg-Id: each\r\nNats-Schedule: * * * * * *\r\nNats-Schedule-Target: "
			      "T.tick\r\n\r\n"),
			SLICE_NULL, SECONDS(5), schedule_on_repeating, 0)
			->a = sw;
	if (sw->count < SCHEDULED_MAX) schedule_send(sw, io_wall_ns(n->io));
	if (sim_chance(w->sim, PPM / 5))
		schedule_cancel(sw, &sw->numbers[sw->count - 1 - sim_below(w->sim, u64_min(sw->count, 30))]);
}

/* The times come from the clock of one node, which may have jumped ahead of the leader's. */
void schedule_world_reach_times(struct schedule_world *sw)
{
	struct world *w = sw->world;
	int64_t latest_ns = 0;
	for (uint64_t i = 0; i < sw->count; i++)
		if (sw->numbers[i].at_ns > latest_ns) latest_ns = sw->numbers[i].at_ns;
	for (unsigned i = 0; i < w->machine_count; i++)
		while (machine_node(&w->machines[i]) && io_wall_ns(sim_node_io(w->machines[i].sim)) < latest_ns)
			world_step(w, true);
}

bool schedule_world_lacks(struct world *w, struct buf *what)
{
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *s = replica_of(&w->machines[i], "T");
		struct stream_state st = { 0 };
		if (s) stream_state(s, &st);
		if (st.scheduled_count > 1)
			buf_printf(what, "SCHEDULE: %llu have not fired on n%u", (unsigned long long)st.scheduled_count,
				i);
	}
	return what->n > 0;
}

static void schedule_audit_message(
	struct schedule_world *sw, const struct stream_msg *m, uint8_t *seen, int64_t *next_ns)
{
	int64_t announced_ns = 0;
	if (slice_eq(m->subject, SLICE("T.tick"))) {
		bool has_next = time_parse(header_get(m->header, SCHEDULE_NEXT_KEY), &announced_ns) == OK;
		/* A leader plans the schedule again if its time is far ahead, which needs a clock that has jumped. */
		bool is_planned_again = sim_counted(sw->world->sim, "node wall jump") && announced_ns != *next_ns;
		/* If a leader with the right clock follows, it fires that plan at once, and announces the same time again. */
		if (has_next && announced_ns == *next_ns && sw->repeats_left > 0) {
			sw->repeats_left--;
			is_planned_again = true;
		}
		if (!has_next || (!is_planned_again && (m->time_ns < *next_ns || announced_ns <= *next_ns)))
			world_violated(sw->world, "SCHEDULE: the firing at %llu is early or repeated",
				(unsigned long long)m->seq);
		*next_ns = announced_ns;
		sim_count(sw->world->sim, "repeated firing");
	} else if (slice_eq(m->subject, SLICE("T.out"))) {
		uint64_t number = le64_get(m->payload.p);
		if (seen[number]++ || sw->numbers[number].is_cancelled || m->time_ns < sw->numbers[number].at_ns)
			world_violated(sw->world, "SCHEDULE: %llu is repeated, cancelled or early",
				(unsigned long long)number);
		sim_count(sw->world->sim, "single firing");
	}
}

static void schedule_audit_replica(struct schedule_world *sw, struct machine *m)
{
	uint8_t seen[SCHEDULED_MAX] = { 0 };
	int64_t next_ns = 0;
	sw->repeats_left = sim_counted(sw->world->sim, "node wall jump");
	for (uint64_t from = 1; from && replica_of(m, "T");) {
		struct stream_read read = { .from = from, .max_msgs = 256, .max_bytes = MIB };
		(void)replica_read(m, replica_of(m, "T"), &read); /* also false behind a gap, and T has gaps */
		from = read.result == OK && read.count ? read.next : 0;
		for (uint32_t i = 0; from && i < read.count; i++)
			schedule_audit_message(sw, &read.msgs[i], seen, &next_ns);
		stream_read_release(&read);
	}
	for (uint64_t i = 0; i < sw->count; i++)
		if (sw->numbers[i].seq && !sw->numbers[i].may_be_cancelled && !seen[i])
			world_violated(sw->world, "SCHEDULE: %llu has never fired", (unsigned long long)i);
}

void schedule_world_audit(struct schedule_world *sw)
{
	struct world *w = sw->world;
	for (struct machine *m = w->machines; m < w->machines + w->machine_count && !w->violation[0]; m++)
		if (replica_of(m, "T")) schedule_audit_replica(sw, m);
}
