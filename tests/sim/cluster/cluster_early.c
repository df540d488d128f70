/* SPDX-License-Identifier: Apache-2.0 */
/* Early acknowledgements trade a guarantee for latency, and must give up no more than the manual says. Here publishers
 * send each message once to E0, which has three replicas or five, and to E1, which has one. The ordinary streams and the
 * flows run beside them, and the targets of the flows ask for early acknowledgements too.
 *
 *   without a crash   under cuts, pauses, stops, moves and slow disks, no acknowledged message is lost, and a get that
 *                     follows a PubAck finds the message
 *   crashes           one at a time, often of a node whose disk hangs: the lost messages are the last ones, and were
 *                     sent within RAFT_EARLY_AGE_MS_MAX. The crash of one replica among several loses none */
#include "sim/cluster/cluster_world.h"

#define CALL_NS SECONDS(3)
#define SLOW_SYNC_NS MILLIS(40)
#define HANG_NS SECONDS(4)
#define DOWN_NS SECONDS(8) /* of a crashed node: the others elect a leader before it returns */
enum { EARLY_STREAMS = 2, EARLY_PUBLISHERS = 4, EARLY_MESSAGES_MAX = 32768, FIRST_PEER = 48, CRASHES = 6 };

struct early_message {
	uint64_t seq; /* of its PubAck; 0: none */
	uint64_t sent_ns, acked_ns;
	bool is_lost;
};

struct early_stream {
	const char *name;
	struct early_message messages[EARLY_MESSAGES_MAX]; /* the payload is the index */
	size_t count, audited_count;
	uint64_t last_seq; /* as its leader has reported it for the audit */
};

struct early_world {
	struct world *world;
	struct early_stream streams[EARLY_STREAMS];
	struct peer publishers[EARLY_PUBLISHERS];
	unsigned in_flight_count;
	bool is_publishing, reads_own_writes;
	bool is_in_memory; /* the streams are early for that reason, and have no metadata */
	const struct early_stream *audited;
};

/* ---- publishers ---- */

static void early_on_get(struct peer_call *c, const struct wire_op *op)
{
	struct early_world *ew = c->a;
	const struct early_stream *s = c->b;
	uint64_t code = 0, seq = 0;
	ew->in_flight_count--;
	if (!op) return;

	const bool is_missing = slice_has_prefix(op->header, SLICE("NATS/1.0 404")) ||
				(json_number(op->payload, "err_code", &code) && code == 10037);
	if (json_number(op->payload, "seq", &seq) || header_get(op->header, SLICE("Nats-Sequence")).n)
		sim_count(ew->world->sim, "early: own write read");
	if (is_missing)
		world_violated(ew->world, "EARLY UNREAD: a get after the PubAck misses sequence %llu of %s",
			(unsigned long long)c->n, s->name);
}

static void early_read_own_write(struct early_world *ew, struct peer *p, struct early_stream *s, uint64_t seq)
{
	char subject[40], body[40];
	(void)snprintf(subject, sizeof subject, "$JS.API.%s.GET.%s",
		sim_chance(ew->world->sim, PPM / 2) ? "DIRECT" : "STREAM.MSG", s->name);
	(void)snprintf(body, sizeof body, "{\"seq\":%llu}", (unsigned long long)seq);
	struct peer_call *c =
		peer_call(p, slice_of_str(subject), SLICE_NULL, slice_of_str(body), CALL_NS, early_on_get, 0);
	c->a = ew;
	c->b = s;
	c->n = seq;
	ew->in_flight_count++;
}

static void early_on_ack(struct peer_call *c, const struct wire_op *op)
{
	struct early_world *ew = c->a;
	struct early_stream *s = c->b;
	struct early_message *m = &s->messages[c->n];
	struct sim *sim = ew->world->sim;
	ew->in_flight_count--;
	if (!op || !json_number(op->payload, "seq", &m->seq) || m->seq == 0) return;

	m->acked_ns = sim_now_ns(sim);
	sim_count(sim, "early: PubAck");
	if (ew->reads_own_writes && sim_chance(sim, PPM / 10)) early_read_own_write(ew, c->peer, s, m->seq);
}

static void early_publish(struct early_world *ew, struct peer *p, struct early_stream *s)
{
	char payload[24];
	(void)snprintf(payload, sizeof payload, "%zu", s->count);
	struct peer_call *c =
		peer_call(p, slice_of_str(s->name), SLICE_NULL, slice_of_str(payload), CALL_NS, early_on_ack, 0);
	c->a = ew;
	c->b = s;
	c->n = s->count;
	s->messages[s->count++].sent_ns = sim_now_ns(ew->world->sim);
	ew->in_flight_count++;
}

void early_world_step(struct early_world *ew)
{
	for (unsigned i = 0; i < EARLY_PUBLISHERS; i++) {
		struct peer *p = &ew->publishers[i];
		struct early_stream *s = &ew->streams[i % EARLY_STREAMS];
		client_step(ew->world, p);
		bool may_publish = ew->is_publishing && p->has_greeted && s->count < EARLY_MESSAGES_MAX;
		if (may_publish && sim_chance(ew->world->sim, PPM / 4)) early_publish(ew, p, s);
	}
}

/* ---- finding the lost messages ---- */

static bool early_lacks_answers(struct world *w, struct buf *what)
{
	if (w->early->in_flight_count) buf_append_str(what, "STUCK: a publisher of early streams waits");
	return what->n > 0;
}

static struct machine *early_complete_replica(struct world *w, const struct early_stream *s)
{
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		struct stream_state state = { 0 };
		if (replica_of(m, s->name)) stream_state(replica_of(m, s->name), &state);
		if (replica_of(m, s->name) && state.last_seq == s->last_seq) return m;
	}
	return NULL;
}

static bool early_lacks_replica(struct world *w, struct buf *what)
{
	if (!early_complete_replica(w, w->early->audited))
		buf_printf(what, "STUCK: no replica of %s is complete", w->early->audited->name);
	return what->n > 0;
}

static bool early_is_stored(struct world *w, const struct early_stream *s, size_t index)
{
	struct stream_read read = { .from = s->messages[index].seq, .max_msgs = 1, .max_bytes = MIB };
	struct machine *m = early_complete_replica(w, s);
	uint64_t stored = 0;
	if (read.from > s->last_seq) return false;

	if (!m || !replica_read(m, replica_of(m, s->name), &read)) {
		world_violated(w, "LOST: sequence %llu of %s cannot be read", (unsigned long long)read.from, s->name);
		return true;
	}
	bool is_same = slice_to_u64(read.msgs[0].payload, &stored) == OK && stored == index;
	stream_read_release(&read);
	return is_same;
}

/* Returns the first message since the last audit that is lost; NULL: none. */
static const struct early_message *early_find_lost(struct early_world *ew, struct early_stream *s)
{
	struct world *w = ew->world;
	const struct early_message *first = NULL;
	char subject[40];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.%s", s->name);
	world_request(w, subject, "", "last_seq");
	(void)json_number(buf_slice(&w->answer), "last_seq", &s->last_seq);
	ew->audited = s;
	world_await(w, true, early_lacks_replica);

	for (size_t i = s->audited_count; i < s->count && !w->violation[0]; i++) {
		struct early_message *m = &s->messages[i];
		m->is_lost = m->seq && !early_is_stored(w, s, i);
		if (m->is_lost && (!first || m->seq < first->seq)) first = m;
	}
	return first;
}

static void early_settle(struct early_world *ew)
{
	struct world *w = ew->world;
	ew->is_publishing = false;
	disks_set_sync_delay(w, MILLIS(2));
	faults_heal(w);
	world_await(w, true, early_lacks_answers);
	world_await(w, true, lacks_readiness);
}

/* ---- without a crash ---- */

static void early_config_print(struct buf *b, const struct early_world *ew, const char *name, unsigned replicas)
{
	buf_printf(b, "{\"name\":\"%s\",\"num_replicas\":%u,\"allow_direct\":true,%s}", name, replicas,
		ew->is_in_memory ? "\"storage\":\"memory\"" : EARLY_METADATA);
}

static void early_meddle(struct early_world *ew)
{
	struct world *w = ew->world;
	const char *name = ew->streams[sim_below(w->sim, EARLY_STREAMS)].name;
	const uint64_t what = sim_below(w->sim, 3);
	struct buf subject = { 0 }, body = { 0 };
	if (what == 0) {
		buf_printf(&subject, "$JS.API.STREAM.LEADER.STEPDOWN.%s", name);
	} else if (what == 1) {
		buf_printf(&subject, "$JS.API.STREAM.PEER.REMOVE.%s", name);
		buf_printf(&body, "{\"peer\":\"n%u\"}", (unsigned)sim_below(w->sim, w->machine_count));
	} else {
		buf_printf(&subject, "$JS.API.STREAM.UPDATE.%s", name);
		early_config_print(&body, ew, name, 1 + (unsigned)sim_below(w->sim, w->machine_count));
	}

	admin_ask(w, buf_str(&subject), buf_str(&body));
	sim_count(w->sim, "early: leader or replica moved");
	buf_deinit(&subject);
	buf_deinit(&body);
}

static void early_count_acks(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct node *n = machine_node(&w->machines[i]);
		if (n && n->diag.counter[COUNTER_publishes_acked_early])
			sim_count(w->sim, "early: node that replied early");
		if (n && n->diag.counter[COUNTER_early_acks_paused]) sim_count(w->sim, "early: node at the limit");
	}
}

static void early_check_nothing_lost(struct early_world *ew)
{
	struct world *w = ew->world;
	early_count_acks(w);
	early_settle(ew);
	for (struct early_stream *s = ew->streams; s < ew->streams + EARLY_STREAMS && !w->violation[0]; s++) {
		const struct early_message *lost = early_find_lost(ew, s);
		if (lost)
			world_violated(w, "EARLY LOST: sequence %llu of %s, without a crash",
				(unsigned long long)lost->seq, s->name);
		s->audited_count = s->count;
	}
}

/* The others elect a leader at once, while the old one still gets messages from its own clients. */
static void early_run_leader_cut_off(struct early_world *ew)
{
	struct world *w = ew->world;
	ew->is_publishing = true;
	world_run(w, SECONDS(1), false);
	struct machine *leader = stream_leader_machine(w, "E0");
	if (!leader) return;

	peer_close(&ew->publishers[0]);
	ew->publishers[0].host = sim_node_host(leader->sim);
	peer_connect(&ew->publishers[0]);
	for (const struct machine *m = machine_after(w, leader); m != leader; m = machine_after(w, m)) {
		sim_net_cut(w->sim, m->sim, leader->sim, SIM_CUT_RESET);
		sim_net_cut(w->sim, leader->sim, m->sim, SIM_CUT_RESET);
	}
	world_run(w, SECONDS(3), false);
	early_check_nothing_lost(ew);
}

static void early_run_without_crash(struct early_world *ew)
{
	struct world *w = ew->world;
	ew->is_publishing = ew->reads_own_writes = true;
	disks_set_sync_delay(w, SLOW_SYNC_NS);
	for (uint64_t until = sim_now_ns(w->sim) + SECONDS(30); sim_now_ns(w->sim) < until && !w->violation[0];) {
		world_step(w, true);
		if (sim_chance(w->sim, PPM / 50)) fault_inject_without_loss(w);
		if (sim_chance(w->sim, PPM / 150) && !w->is_asking) early_meddle(ew);
	}
	early_check_nothing_lost(ew);
	ew->reads_own_writes = false;
}

/* ---- crashes ---- */

/* The first lost message was proposed before its PubAck, and each other one was acknowledged after it was sent. */
static void early_check_tail(
	struct world *w, const struct early_stream *s, const struct early_message *first, uint64_t crash_ns)
{
	for (const struct early_message *m = s->messages + s->audited_count; m < s->messages + s->count; m++) {
		if (m->is_lost) sim_count(w->sim, "early: message lost in a crash");
		if (m->is_lost && m->sent_ns > first->acked_ns + MILLIS(RAFT_EARLY_AGE_MS_MAX))
			world_violated(w,
				"EARLY UNBOUNDED: %s has lost sequences %llu and %llu, which are %llu ms apart",
				s->name, (unsigned long long)first->seq, (unsigned long long)m->seq,
				(unsigned long long)((m->sent_ns - first->acked_ns) / NS_PER_MS));
		if (!m->is_lost && m->seq > first->seq && m->acked_ns <= crash_ns)
			world_violated(w, "EARLY GAP: %s has lost sequence %llu, and kept %llu", s->name,
				(unsigned long long)first->seq, (unsigned long long)m->seq);
	}
}

static void machine_crash_for(struct machine *m, enum sim_crash how, uint64_t down_ns)
{
	sim_node_crash(m->sim, how);
	m->boot_at_ns = sim_now_ns(m->world->sim) + down_ns;
}

/* Crashes all nodes, or the leader of a stream that is early, synced, or written by a flow. */
static void early_run_crash(struct early_world *ew)
{
	static const char *const victims[] = { "E0", "E1", "Q2", "F0", "F1", NULL };
	struct world *w = ew->world;
	const char *name = victims[sim_below(w->sim, COUNT_OF(victims))];
	const enum sim_crash how = sim_chance(w->sim, PPM / 2) ? SIM_KILL : SIM_POWER;
	ew->is_publishing = true;
	disks_set_sync_delay(w, SLOW_SYNC_NS);
	world_run(w, SECONDS(1), false);

	struct machine *victim = name ? stream_leader_machine(w, name) : NULL;
	const bool hangs = sim_chance(w->sim, 2 * PPM / 3);
	for (struct machine *m = w->machines; hangs && m < w->machines + w->machine_count; m++)
		if (!victim || m == victim)
			sim_disk(m->sim)->sync_delay_min_ns = sim_disk(m->sim)->sync_delay_max_ns = HANG_NS;
	world_run(w, sim_below(w->sim, HANG_NS - SECONDS(1)), false);
	early_count_acks(w);

	const uint64_t crash_ns = sim_now_ns(w->sim);
	world_trace(w, "crash of %s%s", victim ? name : "all", hangs ? ", whose disk hangs" : "");
	for (struct machine *m = w->machines; m < w->machines + w->machine_count; m++)
		if (!victim || m == victim) machine_crash_for(m, how, victim ? DOWN_NS : 0);
	disks_set_sync_delay(w, MILLIS(2));
	world_run(w, victim ? DOWN_NS : SECONDS(1), false);
	early_settle(ew);

	for (struct early_stream *s = ew->streams; s < ew->streams + EARLY_STREAMS && !w->violation[0]; s++) {
		const struct early_message *lost = early_find_lost(ew, s);
		if (lost && victim && s == &ew->streams[0])
			world_violated(w, "EARLY LOST: sequence %llu of %s, in the crash of one replica",
				(unsigned long long)lost->seq, s->name);
		if (lost) early_check_tail(w, s, lost, crash_ns);
		s->audited_count = s->count;
	}
}

/* ---- a seed ---- */

static void early_set_replicas(struct early_world *ew, const char *verb)
{
	const unsigned replicas[EARLY_STREAMS] = { ew->world->machine_count, 1 };
	for (unsigned i = 0; i < EARLY_STREAMS; i++) {
		struct buf subject = { 0 }, body = { 0 };
		buf_printf(&subject, "$JS.API.STREAM.%s.%s", verb, ew->streams[i].name);
		early_config_print(&body, ew, ew->streams[i].name, replicas[i]);
		world_request(ew->world, buf_str(&subject), buf_str(&body), "thebes_acks");
		buf_deinit(&subject);
		buf_deinit(&body);
	}
}

static bool early_lacks_voters(struct world *w, struct buf *what)
{
	const struct machine *m = stream_leader_machine(w, "E0");
	struct group_status status = { 0 };
	unsigned voters = 0;
	if (m) group_status(stream_group(replica_of(m, "E0")), &status);
	for (unsigned i = 0; i < status.member_count; i++) voters += status.member[i].role == GROUP_VOTER;
	if (voters != w->machine_count) buf_printf(what, "REPLICAS: E0 has %u voters", voters);
	return what->n > 0;
}

void early_world_run(struct world *w)
{
	struct early_world *ew = NEW(struct early_world);
	ew->world = w;
	ew->is_in_memory = sim_seed(w->sim) % 2 == 1;
	if (ew->is_in_memory) sim_count(w->sim, "early: seed with memory streams");
	ew->streams[0].name = "E0";
	ew->streams[1].name = "E1";
	for (unsigned i = 0; i < EARLY_PUBLISHERS; i++) peer_init(&ew->publishers[i], w->sim, FIRST_PEER + i, NULL);
	w->early = ew;
	early_set_replicas(ew, "CREATE");
	w->flows = flow_world_new(w);

	early_run_leader_cut_off(ew);
	early_run_without_crash(ew);

	early_set_replicas(ew, "UPDATE");
	world_await(w, true, early_lacks_voters);
	for (unsigned i = 0; i < CRASHES && !w->violation[0]; i++) early_run_crash(ew);
}
