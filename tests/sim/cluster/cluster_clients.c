/* SPDX-License-Identifier: Apache-2.0 */
/* The clients of cluster_sim. Each connects to a random node, and to another one when its connection ends. Publishers
 * retry under their message ids; a worker for each stream pulls and acknowledges. */
#include "sim/cluster/cluster_world.h"

#define CALL_NS SECONDS(3)

void client_step(struct world *w, struct peer *p)
{
	if (p->c && !peer_poll(p)) peer_close(p);
	if (p->c && !p->has_greeted && sim_now_ns(w->sim) > p->open_ns + SECONDS(1)) peer_close(p);
	/* A machine without power ends no connection. */
	for (unsigned i = 0; p->c && i < w->machine_count; i++)
		if (p->host == sim_node_host(w->machines[i].sim) && sim_node_state(w->machines[i].sim) == SIM_OFF)
			peer_close(p);
	if (p->c) return;
	p->host = sim_node_host(w->machines[sim_below(w->sim, w->machine_count)].sim);
	peer_connect(p);
}

/* ---- what was promised ---- */

static void queue_note(struct world *w, struct queue *q, uint64_t seq, uint32_t message)
{
	if (seq == 0 || seq >= SEQS_MAX) {
		world_violated(w, "INVENTED: %s has sequence %llu", q->name, (unsigned long long)seq);
		return;
	}
	uint32_t *known = &q->sequences[seq].message;
	if (*known && *known != message)
		world_violated(w, "LOST: sequence %llu of %s was message %u, and is now %u", (unsigned long long)seq,
			q->name, *known, message);
	*known = message;
	q->seen_seq = u64_max(q->seen_seq, seq);
}

void queue_saw(struct world *w, struct queue *q, uint64_t seq, struct slice payload)
{
	uint64_t message = 0;
	ptrdiff_t end = slice_find(payload, ' ');
	bool is_valid = end > 0 && slice_to_u64(slice_first(payload, (size_t)end), &message) == OK && message > 0 &&
			message <= (uint64_t)PUBLISHERS * NUMBERS_MAX;
	const struct publisher *p = is_valid ? &w->publishers[(message - 1) / NUMBERS_MAX] : NULL;
	if (!p || &w->queues[p->stream] != q || (message - 1) % NUMBERS_MAX >= p->next)
		world_violated(
			w, "INVENTED: sequence %llu of %s was never published", (unsigned long long)seq, q->name);
	else
		queue_note(w, q, age_seq_number(q->base, seq), (uint32_t)message);
}

/* ---- publishers ---- */

static void publisher_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	struct publisher *p = c->b;
	struct message *m = &p->messages[c->n];
	uint64_t seq = 0;
	m->is_in_flight = false;
	if (!op || !json_number(op->payload, "seq", &seq) || seq == 0) {
		sim_count(w->sim, op ? "publish refused" : "publish without an answer");
		return;
	}
	sim_count(w->sim, memmem(op->payload.p, op->payload.n, "duplicate", 9) ? "duplicate recognised" : "PubAck");
	m->seq = age_seq_number(w->queues[p->stream].base, seq);
	w->queues[p->stream].acked_count++;
	queue_note(w, &w->queues[p->stream], m->seq, (uint32_t)c->m);
}

static void publisher_send(struct world *w, struct publisher *p, unsigned number)
{
	unsigned message = (unsigned)(p - w->publishers) * NUMBERS_MAX + number + 1;
	struct buf subject = { 0 }, header = { 0 }, payload = { 0 };
	buf_printf(&subject, "%s.%u", w->queues[p->stream].name, number % 5);
	buf_printf(&header, "NATS/1.0\r\nNats-Msg-Id: %u\r\n\r\n", message);
	buf_printf(&payload, "%u %*s", message, (int)(message % 7 * 40), "");
	struct peer_call *c = peer_call(&p->peer, buf_slice(&subject), buf_slice(&header), buf_slice(&payload), CALL_NS,
		publisher_on_answer, 0);
	c->a = w;
	c->b = p;
	c->n = number;
	c->m = message;
	p->messages[number].attempts++;
	p->messages[number].is_in_flight = true;
	p->messages[number].connection = p->peer.first_token;
	buf_deinit(&subject);
	buf_deinit(&header);
	buf_deinit(&payload);
}

static void publisher_step(struct world *w, struct publisher *p)
{
	if (!p->peer.has_greeted || !sim_chance(w->sim, PPM / 10)) return;
	while (p->oldest < p->next && p->messages[p->oldest].seq) p->oldest++;
	for (unsigned i = p->oldest; i < p->next; i++)
		if (!p->messages[i].seq && !p->messages[i].is_in_flight) publisher_send(w, p, i);
	for (uint64_t burst = sim_below(w->sim, 3); burst > 0 && !w->is_ending; burst--)
		if (p->next < NUMBERS_MAX && p->next < p->oldest + WINDOW) publisher_send(w, p, p->next++);
}

/* ---- workers ---- */

static void worker_on_ack_answer(struct peer_call *c, const struct wire_op *op)
{
	struct queue *q = c->b;
	if (op && !op->header.n && !q->sequences[c->n].done_ns) q->sequences[c->n].done_ns = sim_now_ns(q->worker.s);
}

uint64_t ack_subject_seq(struct slice reply)
{
	enum { TOKENS_BEFORE = 5 }; /* $JS.ACK.stream.consumer.deliveries */
	uint64_t seq = 0;
	for (unsigned i = 0; i < TOKENS_BEFORE; i++) reply = slice_from(reply, (size_t)slice_find(reply, '.') + 1);
	return slice_to_u64(slice_first(reply, (size_t)slice_find(reply, '.')), &seq) == OK ? seq : 0;
}

static void worker_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	struct queue *q = c->b;
	uint64_t seq = op && op->reply.n ? ack_subject_seq(op->reply) : 0;
	if (seq) queue_saw(w, q, seq, op->payload);
	seq = age_seq_number(q->base, seq);
	if (seq && seq < SEQS_MAX) {
		if (q->sequences[seq].is_delivered) sim_count(w->sim, "message delivered again");
		if (q->sequences[seq].done_ns && c->sent_ns > q->sequences[seq].done_ns)
			world_violated(w, "FORGOTTEN: sequence %llu of %s is delivered after its confirmed ack",
				(unsigned long long)seq, q->name);
		q->sequences[seq].is_delivered = true;
		struct peer_call *ack =
			peer_call(&q->worker, op->reply, SLICE_NULL, SLICE_NULL, CALL_NS, worker_on_ack_answer, 0);
		ack->b = q;
		ack->n = seq;
	}
	if (seq && --c->n > 0) return;
	q->is_pulling = false;
	if (op) peer_call_end(c);
}

static void worker_step(struct world *w, struct queue *q)
{
	enum { BATCH = 20 };
	struct buf subject = { 0 };
	if (q->is_pulling || !q->worker.has_greeted || !sim_chance(w->sim, PPM / 5)) return;
	buf_printf(&subject, "$JS.API.CONSUMER.MSG.NEXT.%s.C", q->name);
	struct peer_call *c = peer_pull(&q->worker, buf_slice(&subject), SLICE("{\"batch\":20,\"expires\":500000000}"),
		CALL_NS, worker_on_delivery);
	c->a = w;
	c->b = q;
	c->n = BATCH;
	q->is_pulling = true;
	buf_deinit(&subject);
}

/* ---- the administrator ---- */

static void admin_on_answer(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	w->is_asking = false;
	if (op) buf_append_slice(&w->answer, op->payload);
	world_trace(w, "answer: %.150s", buf_str(&w->answer));
}

void admin_ask(struct world *w, const char *subject, const char *body)
{
	buf_clear(&w->answer);
	if (!w->admin.has_greeted) return;
	world_trace(w, "request: %s", subject);
	w->is_asking = true;
	peer_call(&w->admin, slice_of_str(subject), SLICE_NULL, slice_of_str(body), SECONDS(8), admin_on_answer, 0)->a =
		w;
}

void queue_config_print(struct buf *b, const struct queue *q, unsigned replicas)
{
	buf_printf(b,
		"{\"name\":\"%s\",\"subjects\":[\"%s.*\"],\"num_replicas\":%u,\"duplicate_window\":3600000000000,"
		"\"allow_direct\":true,\"retention\":\"%s\"%s",
		q->name, q->name, replicas, q->is_work_queue ? "workqueue" : "limits",
		q->is_work_queue ? ",\"metadata\":{\"thebes.lineage\":\"on\"}" : "");
	age_config_print(b, q->base, q->is_compressed);
	buf_append_byte(b, '}');
}

/* Limits that applying a record depends on, so that a replica with another configuration gets another state. */
static void scratch_config_print(struct world *w, struct buf *b, unsigned scratch)
{
	unsigned per_subject = (unsigned)sim_below(w->sim, 4), msgs = (unsigned)sim_below(w->sim, 3) * 10;
	buf_printf(b,
		"{\"name\":\"X%u\",\"subjects\":[\"X%u.*\"],\"num_replicas\":3,\"max_msgs_per_subject\":%u,"
		"\"max_msgs\":%u,\"retention\":\"%s\"}",
		scratch, scratch, per_subject, msgs, sim_chance(w->sim, PPM / 4) ? "interest" : "limits");
}

static void admin_publish(struct world *w)
{
	char subject[16];
	unsigned n = (unsigned)sim_below(w->sim, (uint64_t)SCRATCH_STREAMS * 4);
	(void)snprintf(subject, sizeof subject, "X%u.%u", n % SCRATCH_STREAMS, n / SCRATCH_STREAMS);
	if (w->admin.has_greeted) peer_publish(&w->admin, slice_of_str(subject), SLICE("x"));
}

void admin_meddle(struct world *w)
{
	if (w->is_asking) return;
	struct queue *q = &w->queues[sim_below(w->sim, STREAMS)];
	struct buf subject = { 0 }, body = { 0 };
	uint64_t scratch = sim_below(w->sim, SCRATCH_STREAMS), what = sim_below(w->sim, 12);
	if (what >= 10 && sim_now_ns(w->sim) < w->unreliable_until_ns) return; /* a disk is being refilled */
	if (what == 0) {
		buf_printf(&subject, "$JS.API.STREAM.LEADER.STEPDOWN.%s", q->name);
	} else if (what == 10) {
		const unsigned replicas[] = { 1, 2, 3, 3, 3, w->machine_count, w->machine_count };
		buf_printf(&subject, "$JS.API.STREAM.UPDATE.%s", q->name);
		queue_config_print(&body, q, replicas[sim_below(w->sim, COUNT_OF(replicas))]);
	} else if (what == 11) {
		buf_printf(&subject, "$JS.API.STREAM.PEER.REMOVE.%s", q->name);
		buf_printf(&body, "{\"peer\":\"n%u\"}", (unsigned)sim_below(w->sim, w->machine_count));
	} else if (what <= 2) {
		buf_append_str(&subject, "$JS.API.STREAM.LIST");
	} else if (what == 3) {
		buf_printf(&subject, "$JS.API.STREAM.DELETE.X%u", (unsigned)scratch);
	} else {
		buf_printf(&subject, "$JS.API.STREAM.%s.X%u", what < 7 ? "CREATE" : "UPDATE", (unsigned)scratch);
		scratch_config_print(w, &body, (unsigned)scratch);
	}
	admin_ask(w, buf_str(&subject), buf_str(&body));
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* ---- all ---- */

void clients_open(struct world *w)
{
	for (unsigned i = 0; i < PUBLISHERS; i++) {
		peer_init(&w->publishers[i].peer, w->sim, i, NULL);
		w->publishers[i].stream = i % STREAMS;
	}
	for (unsigned i = 0; i < STREAMS; i++) peer_init(&w->queues[i].worker, w->sim, PUBLISHERS + i, NULL);
	peer_init(&w->admin, w->sim, PUBLISHERS + STREAMS, NULL);
	readers_open(w);
}

void clients_step(struct world *w, bool with_load)
{
	client_step(w, &w->admin);
	if (with_load) readers_step(w);
	pages_step(w);
	if (with_load && !w->is_ending && sim_chance(w->sim, PPM / 10)) admin_publish(w);
	for (unsigned i = 0; with_load && i < PUBLISHERS; i++) {
		client_step(w, &w->publishers[i].peer);
		publisher_step(w, &w->publishers[i]);
	}
	for (unsigned i = 0; with_load && i < STREAMS; i++) {
		client_step(w, &w->queues[i].worker);
		worker_step(w, &w->queues[i]);
	}
}
