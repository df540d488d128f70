/* SPDX-License-Identifier: Apache-2.0 */
/* Reads are linearizable. Each node has a reader, which stays with it when it is cut off. The stream Q0 only grows. So an
 * answer must cover every sequence that any client had been told about when the request was sent. */
#include "sim/cluster/cluster_world.h"

enum { FIRST_READER = 32 }; /* index of its peer */
enum read_kind { READ_INFO, READ_LAST, READ_SEQUENCE, READ_DIRECT, READ_EXPECTATION, READ_KIND_END };

static bool has_text(struct slice s, const char *text) { return s.n && memmem(s.p, s.n, text, strlen(text)); }

static void reader_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	struct queue *q = &w->queues[0];
	uint64_t seq = 0;
	if (!op) return;
	bool is_missing = has_text(op->payload, "\"err_code\":10037") || has_text(op->header, "NATS/1.0 404");
	if (c->m == READ_EXPECTATION) {
		struct slice text = json_text(op->payload, "description"), head = SLICE("wrong last sequence: ");
		if (!slice_has_prefix(text, head) || slice_to_u64(slice_from(text, head.n), &seq) != OK) return;
	} else if (c->m == READ_DIRECT) {
		seq = has_text(op->header, "Nats-Sequence") ? c->n : 0;
	} else if (!has_text(op->payload, "\"error\"")) {
		(void)json_number(op->payload, c->m == READ_INFO ? "last_seq" : "seq", &seq);
	}
	if (is_missing || (seq && seq < c->n))
		world_violated(w,
			"STALE: a read of kind %llu at %s ends with sequence %llu, after a client has seen %llu",
			(unsigned long long)c->m, c->peer->host, (unsigned long long)seq, (unsigned long long)c->n);
	if (seq) sim_count(w->sim, "read answered");
	/* A failed expectation may name a message that is not committed yet. */
	if (c->m != READ_EXPECTATION) q->seen_seq = u64_max(q->seen_seq, age_seq_number(q->base, seq));
}

static void reader_ask(struct world *w, struct peer *p)
{
	static const char *const subjects[READ_KIND_END] = { [READ_INFO] = "$JS.API.STREAM.INFO.Q0",
		[READ_LAST] = "$JS.API.STREAM.MSG.GET.Q0",
		[READ_SEQUENCE] = "$JS.API.STREAM.MSG.GET.Q0",
		[READ_DIRECT] = "$JS.API.DIRECT.GET.Q0",
		[READ_EXPECTATION] = "Q0.0" };
	uint64_t kind = sim_below(w->sim, READ_KIND_END), seq = w->queues[0].base + w->queues[0].seen_seq;
	struct buf header = { 0 }, body = { 0 };
	if (kind == READ_LAST) buf_append_str(&body, "{\"last_by_subj\":\"Q0.*\"}");
	if (kind == READ_SEQUENCE || kind == READ_DIRECT) buf_printf(&body, "{\"seq\":%llu}", (unsigned long long)seq);
	if (kind == READ_EXPECTATION)
		buf_printf(&header, "NATS/1.0\r\nNats-Expected-Last-Sequence: %llu\r\n\r\n",
			(unsigned long long)w->queues[0].base + 999999);
	struct peer_call *c = peer_call(
		p, slice_of_str(subjects[kind]), buf_slice(&header), buf_slice(&body), SECONDS(8), reader_on_answer, 0);
	c->a = w;
	c->n = seq;
	c->m = kind;
	buf_deinit(&header);
	buf_deinit(&body);
}

void readers_open(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++)
		peer_init(&w->readers[i], w->sim, FIRST_READER + i, sim_node_host(w->machines[i].sim));
}

void readers_step(struct world *w)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct peer *p = &w->readers[i];
		bool is_off = sim_node_state(w->machines[i].sim) != SIM_UP;
		if (p->c && (!peer_poll(p) || is_off)) peer_close(p);
		if (!p->c && !is_off) peer_connect(p);
		if (p->c && p->has_greeted && w->queues[0].seen_seq && sim_chance(w->sim, PPM / 25)) reader_ask(w, p);
	}
}

/* The others elect a leader as soon as their routes close, and the old one goes on for seconds. It may also be paused
 * meanwhile, with requests in its sockets, or have no space for the entry that would confirm it. */
void leader_is_cut_off(struct world *w)
{
	for (unsigned round = 0; round < 4; round++) {
		world_run(w, SECONDS(2), false);
		struct machine *leader = queue_leader(w, &w->queues[round % 2]);
		if (!leader) continue;
		if (round == 2) sim_disk(leader->sim)->capacity_bytes = sim_disk_used_bytes(leader->sim);
		for (const struct machine *m = machine_after(w, leader); m != leader; m = machine_after(w, m)) {
			sim_net_cut(w->sim, m->sim, leader->sim, SIM_CUT_RESET);
			sim_net_cut(w->sim, leader->sim, m->sim, SIM_CUT_RESET);
		}
		if (sim_chance(w->sim, PPM / 2)) sim_node_pause(leader->sim, sim_below(w->sim, SECONDS(3)));
		world_run(w, SECONDS(4), false);
		faults_heal(w);
	}
}
