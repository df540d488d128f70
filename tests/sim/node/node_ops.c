/* SPDX-License-Identifier: Apache-2.0 */
/* Operations of clients: publish (with ids and expectations), pull, acknowledge in every way, disconnect at any
 * moment. */
#include "sim/node/node_world.h"

#include <stdio.h>

#define ANSWER_NS SECONDS(4)

/* ---- publishing ---- */

static bool is_storage_error(uint64_t code) { return code == 10047 || code == 10023 || code == 10077; }

static void check_refusal(struct world *w, const struct model_pub *p, struct slice body)
{
	struct model_stream *s = &w->model.stream[p->stream];
	uint64_t code = 0;
	(void)json_number(body, "err_code", &code);
	bool is_expected = (code == 10071 || code == 10163) && (p->expects_seq || p->expects_subject_seq);
	bool is_full = code == 10077 && (s->kind == MODEL_DISCARD_NEW || s->kind == MODEL_SUBJECT_NEW);
	if (code == 10060 && p->is_misdirected) {
		sim_count(w->s, "publish refused: expected stream");
		return;
	}
	if (code == 10070 && p->expects_id) {
		sim_count(w->s, "publish refused: expected id");
		return;
	}
	bool is_disk = is_storage_error(code) && !(code == 10047 && w->full_until_ns + SECONDS(3) < world_now(w));
	if (is_expected)
		sim_count(w->s, "publish refused: expected sequence");
	else if (is_full)
		sim_count(w->s, "publish refused: discard new");
	else if (code == 10023)
		sim_count(w->s, "publish refused: ring full");
	else if (code == 10047)
		sim_count(w->s, "publish refused: disk full");
	if (!is_expected && !is_full && !is_disk)
		model_violated(&w->model, "REFUSED without cause: %s publish %llu: %.*s", s->name,
			(unsigned long long)p->number, SLICE_FMT(body));
}

static void publish_answered(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	struct model_pub *p = c->b;
	uint64_t seq = 0, now = world_now(w);
	if (p->generation == w->model.stream[p->stream].generation) {
		w->care[p->stream].publishes--;
		w->care[p->stream].busy_ns = now;
		if (p->expires) w->care[p->stream].expires_ns = now + SECONDS(1) + MILLIS(500);
	}
	if (!op) {
		sim_count(w->s, "publish unknown");
		model_pub_unknown(&w->model, p, now);
	} else if (op->header.n && header_status(op->header, NULL) == 503) {
		sim_count(w->s, "publish refused: nobody there");
		model_pub_refused(&w->model, p, now);
	} else if (json_text(op->payload, "description").p) {
		model_pub_refused(&w->model, p, now);
		check_refusal(w, p, op->payload);
	} else if (!json_number(op->payload, "seq", &seq)) {
		model_violated(&w->model, "PUBACK can not be read: %.*s", SLICE_FMT(op->payload));
	} else {
		bool duplicate = memmem(op->payload.p, op->payload.n, "\"duplicate\"", 11) != NULL;
		sim_count(w->s, duplicate ? "publish duplicate" : "publish acked");
		if (duplicate && !p->id) sim_count(w->s, "publish duplicate by payload");
		model_pub_acked(&w->model, p, model_seq_in(&w->model.stream[p->stream], seq), duplicate, now);
	}
	world_trace(w, "publish %llu id %llu on %s: %s %llu", (unsigned long long)p->number, (unsigned long long)p->id,
		w->model.stream[p->stream].name,
		p->outcome == MODEL_STORED      ? "at"
		: p->outcome == MODEL_DUPLICATE ? "duplicate of"
		: p->outcome == MODEL_REFUSED   ? "refused"
						: "unknown",
		(unsigned long long)p->seq);
}

static void pick_id(struct world *w, struct stream_care *c, struct model_pub *p)
{
	uint64_t *at = &c->ids[sim_below(w->s, COUNT_OF(c->ids))];
	if (world_chance(w, 55)) return;
	if (!*at || world_chance(w, 60)) *at = ++w->next_id;
	model_pub_id(&w->model, p, *at);
}

/* Repeats the payload of the newest publish, which is often in flight, or of an older one. */
static void pick_payload(struct world *w, struct stream_care *c, struct model_pub *p)
{
	struct model_pub **at = &c->repeatable[sim_below(w->s, COUNT_OF(c->repeatable))];
	struct model_pub *earlier = world_chance(w, 30) ? c->repeatable[0] : *at;
	if (earlier && !earlier->twin && earlier->generation == p->generation && world_chance(w, 20))
		model_pub_repeat(p, earlier);
	if (!*at || (*at)->twin || world_chance(w, 10)) *at = p;
	c->repeatable[0] = p;
}

static void pick_expectation(struct world *w, const struct model_stream *s, struct model_pub *p)
{
	if (world_chance(w, 90)) return;
	if (world_chance(w, 10)) {
		p->is_misdirected = true;
		return;
	}
	p->expected = s->last > 0 && world_chance(w, 80) ? s->last - sim_below(w->s, 2) : sim_below(w->s, s->last + 2);
	if (world_chance(w, 20)) {
		p->expects_id = true;
		p->expected = w->next_id;
		for (uint64_t seq = s->last; seq > 0 && world_chance(w, 99); seq--) {
			const struct model_pub *o = s->slots[seq].pub;
			if (!o || !o->id) continue;
			p->expected = o->id;
			return;
		}
		return;
	}
	if (world_chance(w, 50)) {
		p->expects_seq = true;
		return;
	}
	p->expects_subject_seq = true;
	for (uint64_t seq = s->last; seq > 0; seq--) {
		const struct model_pub *o = s->slots[seq].pub;
		if (!o || o->subject != p->subject) continue;
		if (world_chance(w, 80)) p->expected = seq;
		return;
	}
	p->expected = 0;
}

static void publish_header(const struct model_stream *s, const struct model_pub *p, struct buf *b)
{
	if (!p->id && !p->expects_seq && !p->expects_subject_seq && !p->expects_id && !p->is_misdirected && !p->expires)
		return;
	buf_append_str(b, "NATS/1.0\r\n");
	if (p->expires) buf_append_str(b, "Nats-TTL: 1\r\n");
	if (p->id) buf_printf(b, "Nats-Msg-Id: id-%llu\r\n", (unsigned long long)p->id);
	if (p->is_misdirected) buf_append_str(b, "Nats-Expected-Stream: ELSEWHERE\r\n");
	if (p->expects_id) buf_printf(b, "Nats-Expected-Last-Msg-Id: id-%llu\r\n", (unsigned long long)p->expected);
	if (p->expects_seq)
		buf_printf(b, "Nats-Expected-Last-Sequence: %llu\r\n", (unsigned long long)s->base + p->expected);
	if (p->expects_subject_seq)
		buf_printf(b, "Nats-Expected-Last-Subject-Sequence: %llu\r\n", model_seq_out(s, p->expected));
	buf_append_str(b, "\r\n");
}

static void publish(struct world *w, struct peer *p, struct stream_care *c, size_t cut)
{
	struct model_stream *s = &w->model.stream[c->index];
	struct buf subject = { 0 }, header = { 0 }, payload = { 0 };
	struct model_pub *pub =
		model_pub_new(&w->model, c->index, (unsigned)sim_below(w->s, MODEL_SUBJECTS), world_now(w));
	pub->payload_bytes = (uint32_t)world_between(w, 12, world_chance(w, 80) ? 200 : MODEL_PAYLOAD_BYTES_MAX);
	if (s->dedups_content) pick_payload(w, c, pub);
	pick_id(w, c, pub);
	pub->expires = s->kind == MODEL_TTL && world_chance(w, 50);
	pick_expectation(w, s, pub);
	model_subject(s, c->index, pub->subject, &subject);
	publish_header(s, pub, &header);
	pub->header_bytes = (uint32_t)header.n;
	model_payload(pub, &payload);
	struct peer_call *call = peer_call(
		p, buf_slice(&subject), buf_slice(&header), buf_slice(&payload), ANSWER_NS, publish_answered, cut);
	call->a = w;
	call->b = pub;
	c->publishes++;
	buf_deinit(&subject);
	buf_deinit(&header);
	buf_deinit(&payload);
}

/* ---- acknowledging ---- */

static void confirmed(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	struct stream_care *care = c->b;
	struct model_stream *s = &w->model.stream[care->index];
	if (c->k != s->generation) return;
	care->acks--;
	care->busy_ns = world_now(w);
	if (!op || op->header.n) return; /* no client was connected to receive it */
	struct model_delivery *e = model_delivery(&s->consumer[c->n], c->m);
	if (!e->confirmed_ns) e->confirmed_ns = world_now(w);
	sim_count(w->s, "ack confirmed");
	world_trace(w, "ack of %s/%s %llu confirmed", s->name, s->consumer[c->n].name, (unsigned long long)c->m);
}

static void ack_twice(struct world *w, struct peer *p, struct stream_care *care, unsigned consumer, uint64_t seq,
	struct slice reply, struct slice word)
{
	struct model_stream *s = &w->model.stream[care->index];
	model_ack_sent(&s->consumer[consumer], seq);
	struct peer_call *c = peer_call(p, reply, SLICE_NULL, word, ANSWER_NS, confirmed, 0);
	c->a = w;
	c->b = care;
	c->n = consumer;
	c->m = seq;
	c->k = s->generation;
	care->acks++;
}

static void ack_later(struct world *w, struct stream_care *care, unsigned consumer, uint64_t seq, struct slice reply)
{
	struct late_ack *l = &w->late[sim_below(w->s, COUNT_OF(w->late))];
	(void)snprintf(l->reply, sizeof l->reply, "%.*s", SLICE_FMT(reply));
	l->stream = care->index;
	l->consumer = consumer;
	l->generation = w->model.stream[care->index].generation;
	l->seq = seq;
}

static void send_late_ack(struct world *w, struct peer *p)
{
	struct late_ack *l = &w->late[sim_below(w->s, COUNT_OF(w->late))];
	struct stream_care *care = &w->care[l->stream];
	if (!l->reply[0] || !care_is_usable(care) || l->generation != w->model.stream[l->stream].generation) return;
	sim_count(w->s, "ack late");
	ack_twice(w, p, care, l->consumer, l->seq, slice_of_str(l->reply), SLICE("+ACK"));
	l->reply[0] = '\0';
}

/* Without leases, the server applies it to all deliveries until then, whichever it names, as nats-server does. */
static void nak(struct world *w, struct peer *p, struct model_delivery *e, struct slice reply, bool at_once)
{
	sim_count(w->s, "ack nak");
	world_trace(w, "nak of %.*s", SLICE_FMT(reply));
	e->asked_ns = 0;
	e->naks_unsure |= e->nak_mark != 0;
	peer_publish(p, reply, at_once ? SLICE("-NAK") : SLICE("-NAK {\"delay\": 50000000}"));
	e->nak_mark = peer_mark(p);
	e->nak_peer = p->index;
}

static void acknowledge(
	struct world *w, struct peer *p, struct stream_care *care, unsigned consumer, uint64_t seq, struct slice reply)
{
	uint64_t dice = sim_below(w->s, 100);
	if (care->is_draining || dice < 40) {
		ack_twice(w, p, care, consumer, seq, reply, SLICE("+ACK"));
	} else if (dice < 80) {
		model_ack_sent(&w->model.stream[care->index].consumer[consumer], seq);
		peer_publish(p, reply, dice < 60 ? SLICE("+ACK") : SLICE_NULL);
		care->busy_ns = world_now(w);
	} else if (dice < 86) {
		nak(w, p, model_delivery(&w->model.stream[care->index].consumer[consumer], seq), reply, dice < 83);
	} else if (dice < 89) {
		peer_publish(p, reply, SLICE("+WPI"));
	} else if (dice < 92) {
		sim_count(w->s, "ack term");
		ack_twice(w, p, care, consumer, seq, reply, SLICE("+TERM"));
	} else if (dice < 96) {
		ack_later(w, care, consumer, seq, reply);
	} /* else the ack is lost, and the message is delivered again */
}

/* ---- pausing ---- */

static void paused(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	struct stream_care *care = c->b;
	struct model_consumer *k = &w->model.stream[care->index].consumer[c->n];
	uint64_t left = 0;
	if (c->k != w->model.stream[care->index].generation) return;
	care->acks--;
	care->busy_ns = world_now(w);
	world_trace(w, "pause of %s, sent at %.6f: %.*s", k->name, (double)c->sent_ns / 1e9,
		SLICE_FMT(op ? op->payload : SLICE("no reply")));
	if (!op) return;
	/* The replies to overlapping requests do not show which one was applied last. */
	bool is_paused = json_number(op->payload, "pause_remaining", &left);
	k->shortest_pause_end_ns = is_paused ? u64_min(k->shortest_pause_end_ns, c->sent_ns + left) : 0;
	if (--k->pauses_unknown || !k->shortest_pause_end_ns) return;
	k->paused_from_ns = world_now(w);
	k->paused_until_ns = k->shortest_pause_end_ns;
	sim_count(w->s, "consumer paused");
}

/* Pauses a consumer for a moment. A time that has passed resumes it. */
static void pause_consumer(struct world *w, struct peer *p, struct stream_care *care, unsigned consumer)
{
	struct model_stream *s = &w->model.stream[care->index];
	struct buf subject = { 0 }, body = { 0 };
	if (!server_is_up(w)) return;
	buf_printf(&subject, "$JS.API.CONSUMER.PAUSE.%s.%s", s->name, s->consumer[consumer].name);
	buf_append_str(&body, "{\"pause_until\":\"");
	time_print(&body, io_wall_ns(sim_node_io(w->n)) + (int64_t)MILLIS(sim_below(w->s, 800)));
	buf_append_str(&body, "\"}");
	struct peer_call *c = peer_call(p, buf_slice(&subject), SLICE_NULL, buf_slice(&body), ANSWER_NS, paused, 0);
	c->a = w;
	c->b = care;
	c->n = consumer;
	c->k = s->generation;
	s->consumer[consumer].paused_until_ns = 0;
	if (s->consumer[consumer].pauses_unknown++ == 0) s->consumer[consumer].shortest_pause_end_ns = UINT64_MAX;
	care->acks++;
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* ---- missed messages ---- */

static void missed_acknowledged(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	uint64_t count = 0;
	if (op && json_number(op->payload, "missed", &count) && count) sim_count(w->s, "missed messages acknowledged");
}

static void acknowledge_missed(struct world *w, struct peer *p, const struct stream_care *care, unsigned consumer)
{
	const struct model_stream *s = &w->model.stream[care->index];
	struct buf subject = { 0 };
	if (!server_is_up(w)) return;
	buf_printf(&subject, "$JS.API.THEBES.CONSUMER.ACK_MISSED.%s.%s", s->name, s->consumer[consumer].name);
	peer_call(p, buf_slice(&subject), SLICE_NULL, SLICE_NULL, ANSWER_NS, missed_acknowledged, 0)->a = w;
	buf_deinit(&subject);
}

/* ---- pulling ---- */

static bool next_token(struct slice *tokens, struct slice *token)
{
	if (tokens->n == 0) return false;
	ptrdiff_t dot = slice_find(*tokens, '.');
	*token = dot < 0 ? *tokens : slice_first(*tokens, (size_t)dot);
	*tokens = dot < 0 ? SLICE_NULL : slice_from(*tokens, (size_t)dot + 1);
	return true;
}

/* $JS.ACK.stream.consumer.count.sseq.cseq.time.pending */
static bool read_reply(struct slice reply, uint64_t v[5])
{
	struct slice token;
	for (unsigned i = 0; i < 4; i++)
		if (!next_token(&reply, &token)) return false;
	for (unsigned i = 0; i < 5; i++)
		if (!next_token(&reply, &token) || slice_to_u64(token, &v[i]) != OK) return false;
	return true;
}

/* Returns true if the delivery after `count` others, received now, is too early by the clock of the entry. */
static bool is_early(
	const struct world *w, const struct model_consumer *k, const struct model_delivery *e, uint64_t count)
{
	return e->asked_ns > w->dead_ns && world_now(w) < e->asked_ns + model_wait_ns(k, count);
}

/* An ordered consumer has leases. A restart gives each running message a full one. */
static void check_lease_after_restart(struct world *w, const struct model_consumer *k, const struct model_delivery *e,
	const struct peer_call *pull, uint64_t count)
{
	const bool was_running = e->asked_ns && e->asked_ns <= w->dead_ns && count == e->count_max;
	if (!k->is_ordered || !was_running || pull->sent_ns <= w->dead_ns) return;
	sim_count(w->s, "lease ended after a restart");
	if (world_now(w) < w->dead_ns + model_wait_ns(k, count))
		model_violated(&w->model, "EARLY: consumer %s has not restarted a lease", k->name);
}

/* The worker of the delivery before this one reports its failure. That must not bring the next delivery forward. */
static void nak_late(struct world *w, struct peer *p, const struct model_stream *s, const struct model_consumer *k,
	const uint64_t v[5])
{
	struct buf reply = { 0 };
	buf_printf(&reply, "$JS.ACK.%s.%s.%llu.%llu.%llu.%llu.0", s->name, k->name, (unsigned long long)v[0] - 1,
		(unsigned long long)v[1], (unsigned long long)v[2] - 1, (unsigned long long)v[3]);
	sim_count(w->s, "ack nak of an earlier delivery");
	peer_publish(p, buf_slice(&reply), SLICE("-NAK"));
	buf_deinit(&reply);
}

/* While a negative ack may have been read after this delivery was sent, the time of the next delivery is unknown. */
static void note_asked(const struct world *w, struct model_delivery *e, uint64_t sent_ns)
{
	if (e->nak_mark && !e->naks_unsure && peer_has_reached(&w->peer[e->nak_peer], e->nak_mark)) {
		e->nak_mark = 0;
		e->nak_read_ns = world_now(w);
	}
	e->asked_ns = !e->nak_mark && sent_ns >= e->nak_read_ns ? sent_ns : 0;
}

/* Only the length identifies the message. */
static struct model_pub *seen_by_headers(
	struct world *w, const struct model_stream *s, uint64_t seq, const struct wire_op *op)
{
	uint64_t bytes = 0;
	struct model_pub *p = seq <= s->last && seq < s->cap ? s->slots[seq].pub : NULL;
	bool good = slice_to_u64(header_get(op->header, SLICE("Nats-Msg-Size")), &bytes) == OK && op->payload.n == 0;
	if (!good || (p && p->payload_bytes != bytes))
		model_violated(&w->model, "HEADERS: %s %llu came with %zu bytes, and says that it has %llu", s->name,
			(unsigned long long)seq, op->payload.n, (unsigned long long)bytes);
	sim_count(w->s, "delivery of headers");
	return p;
}

static void delivered(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	struct stream_care *care = c->b;
	struct model_stream *s = &w->model.stream[care->index];
	struct model_consumer *k = &s->consumer[c->n];
	uint64_t v[5], seq;
	if (!read_reply(op->reply, v)) {
		model_violated(&w->model, "DELIVERY without an ack subject: %.*s", SLICE_FMT(op->reply));
		return;
	}
	seq = model_seq_in(s, v[1]);
	struct model_pub *pub =
		k->headers_only ? seen_by_headers(w, s, seq, op)
				: model_seen(&w->model, care->index, seq, op->subject, op->payload, (int64_t)v[3]);
	if (!pub) return;
	struct model_delivery *e = model_delivery(k, seq);
	world_trace(w, "delivery %s/%s %llu count %llu", s->name, k->name, (unsigned long long)seq,
		(unsigned long long)v[0]);
	if (!model_consumer_matches(k, pub))
		model_violated(&w->model, "FILTER: consumer %s/%s got %llu", s->name, k->name, (unsigned long long)seq);
	if (e->confirmed_ns && e->confirmed_ns < c->sent_ns)
		model_violated(&w->model, "AGAIN: consumer %s/%s got %llu, whose ack was confirmed before it asked",
			s->name, k->name, (unsigned long long)seq);
	if (s->slots[seq].gone_ns && s->slots[seq].gone_ns < c->sent_ns)
		model_violated(&w->model, "RESURRECTED: consumer %s/%s got %llu, which was removed before it asked",
			s->name, k->name, (unsigned long long)seq);
	if (c->sent_ns > k->paused_from_ns && world_now(w) < k->paused_until_ns)
		model_violated(&w->model, "PAUSED: consumer %s/%s got %llu", s->name, k->name, (unsigned long long)seq);
	if (k->acks == MODEL_ACK_NONE && v[0] > 1)
		model_violated(&w->model, "AGAIN: consumer %s/%s wants no acks and got %llu for the %lluth time",
			s->name, k->name, (unsigned long long)seq, (unsigned long long)v[0]);
	if (k->max_deliver > 0 && v[0] > (uint64_t)k->max_deliver)
		model_violated(&w->model, "MAX DELIVER: consumer %s/%s got %llu for the %lluth time", s->name, k->name,
			(unsigned long long)seq, (unsigned long long)v[0]);
	if (k->is_ordered) model_check_key_order(&w->model, pub, (unsigned)c->n, c->sent_ns);
	if (k->is_ordered) sim_count(w->s, "delivery ordered by key");
	if (v[0] == 1 && seq <= c->m && !k->is_ordered)
		model_violated(&w->model, "ORDER: consumer %s/%s got %llu behind %llu", s->name, k->name,
			(unsigned long long)seq, (unsigned long long)c->m);
	if (v[0] == 1) c->m = seq;
	if (v[0] > 1)
		sim_count(w->s, "delivery again");
	else
		sim_count(w->s, e->deliveries ? "delivery repeated after a restart" : "delivery");
	bool is_next = v[0] > e->count_max; /* a client that reads slowly may receive it after the next one */
	if (v[0] > 1 && is_next && is_early(w, k, e, v[0] - 1))
		model_violated(&w->model, "EARLY: consumer %s/%s got %llu for the %lluth time too soon", s->name,
			k->name, (unsigned long long)seq, (unsigned long long)v[0]);
	if (v[0] > 1) check_lease_after_restart(w, k, e, c, v[0] - 1);
	if (v[0] > 1 && k->is_ordered) nak_late(w, c->peer, s, k, v);
	if (is_next) note_asked(w, e, c->sent_ns);
	e->deliveries++;
	if (v[0] > e->count_max) e->count_max = (uint32_t)v[0];
	model_heard(k, seq, world_now(w));
	if (k->acks == MODEL_ACK_NONE) sim_count(w->s, "delivery that needs no ack");
	if (k->acks == MODEL_ACK_ALL) sim_count(w->s, "delivery to a consumer that acks all");
	if (k->acks != MODEL_ACK_NONE) acknowledge(w, c->peer, care, (unsigned)c->n, seq, op->reply);
}

static void pull_over(struct peer_call *c)
{
	struct world *w = c->a;
	struct stream_care *care = c->b;
	if (c->k >> 32 != w->model.stream[care->index].generation) return;
	care->pulls--;
	care->busy_ns = world_now(w);
}

static void pull_heard(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	const struct stream_care *care = c->b;
	unsigned status = op && op->header.n ? header_status(op->header, NULL) : 0;
	if (c->k >> 32 != w->model.stream[care->index].generation) {
		if (op && status != 100) peer_call_end(c); /* of a stream that was deleted in the meantime */
		return;
	}
	if (op && status == 0 && op->reply.n) {
		uint32_t left = (uint32_t)c->k - 1;
		delivered(c, op);
		c->k = (c->k >> 32) << 32 | left;
		if (left) return;
	} else if (op && status == 100) {
		sim_count(w->s, "pull heartbeat");
		return;
	}
	if (status == 404) sim_count(w->s, "pull 404");
	if (status == 408) sim_count(w->s, "pull 408");
	if (status == 409) sim_count(w->s, "pull 409");
	if (status == 503 && care_is_usable(care) && world_now(w) > w->dead_ns + SECONDS(2))
		sim_count(w->s, "pull 503");
	if (status == 400) model_violated(&w->model, "PULL was refused: %.*s", SLICE_FMT(op->header));
	pull_over(c);
	if (op) peer_call_end(c);
}

/* The subscription ends when its time is up, or with the connection. */
static void push_heard(struct peer_call *c, const struct wire_op *op)
{
	struct world *w = c->a;
	const struct stream_care *care = c->b;
	if (c->k >> 32 != w->model.stream[care->index].generation) return;
	if (!op) {
		pull_over(c);
	} else if (!op->header.n || header_status(op->header, NULL) == 0) {
		sim_count(w->s, "delivery pushed");
		delivered(c, op);
	} else if (op->reply.n) {
		sim_count(w->s, "push flow control");
		peer_publish(c->peer, op->reply, SLICE_NULL);
	} else {
		sim_count(w->s, "push heartbeat");
	}
}

static void subscribe(struct world *w, struct peer *p, struct stream_care *care, unsigned consumer)
{
	struct model_stream *s = &w->model.stream[care->index];
	struct buf subject = { 0 };
	buf_printf(&subject, "push.%s.%s", s->name, s->consumer[consumer].name);
	struct peer_call *c = peer_subscribe(p, buf_slice(&subject), MILLIS(world_between(w, 100, 900)), push_heard);
	c->a = w;
	c->b = care;
	c->n = consumer;
	c->k = (uint64_t)s->generation << 32;
	care->pulls++;
	buf_deinit(&subject);
}

static bool is_pulling(const struct peer *p, const struct stream_care *care, unsigned consumer)
{
	LIST_EACH (node, &p->calls) {
		const struct peer_call *c = CONTAINER_OF(node, struct peer_call, link);
		if (c->is_pull && c->b == care && c->n == consumer) return true;
	}
	return false;
}

static void pull(struct world *w, struct peer *p, struct stream_care *care, unsigned consumer)
{
	struct model_stream *s = &w->model.stream[care->index];
	if (s->consumer[consumer].is_push) {
		for (unsigned i = 0; i < WORLD_PEERS; i++)
			if (is_pulling(&w->peer[i], care, consumer)) return;
		subscribe(w, p, care, consumer);
		return;
	}
	struct buf subject = { 0 }, body = { 0 };
	uint64_t batch = world_chance(w, 30) ? 1 : world_between(w, 2, 64);
	uint64_t expires = world_between(w, 20, 900);
	if (is_pulling(p, care, consumer)) return;
	buf_printf(&subject, "$JS.API.CONSUMER.MSG.NEXT.%s.%s", s->name, s->consumer[consumer].name);
	buf_printf(&body, "{\"batch\":%llu", (unsigned long long)batch);
	if (world_chance(w, 25)) buf_append_str(&body, ",\"no_wait\":true");
	if (world_chance(w, 20)) {
		sim_count(w->s, "pull of so many bytes");
		buf_printf(&body, ",\"max_bytes\":%llu", (unsigned long long)world_between(w, 7000, 30000));
	}
	if (world_chance(w, 15)) buf_printf(&body, ",\"idle_heartbeat\":%llu", (unsigned long long)MILLIS(expires) / 3);
	buf_printf(&body, ",\"expires\":%llu}", (unsigned long long)MILLIS(expires));
	struct peer_call *c =
		peer_pull(p, buf_slice(&subject), buf_slice(&body), MILLIS(expires) + SECONDS(2), pull_heard);
	c->a = w;
	c->b = care;
	c->n = consumer;
	c->k = (uint64_t)s->generation << 32 | batch;
	care->pulls++;
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* ---- a client's turn ---- */

static struct stream_care *pick_stream(struct world *w)
{
	struct stream_care *c = &w->care[sim_below(w->s, w->model.stream_count)];
	return care_is_usable(c) && !c->is_draining ? c : NULL;
}

/* Disconnects in the middle of a message. */
static void vanish(struct world *w, struct peer *p)
{
	struct stream_care *c = pick_stream(w);
	sim_count(w->s, "client vanishes");
	if (c && world_chance(w, 70)) {
		publish(w, p, c, (size_t)world_between(w, 1, 40));
		sim_count(w->s, "half a message");
	}
	peer_close(p);
}

void ops_step(struct world *w, struct peer *p)
{
	if (!p->is_open || !p->has_greeted || w->is_silent || sim_below(w->s, 100) >= w->load) return;
	if (world_now(w) < w->slow_until_ns[p->index]) return;
	sim_client_read(p->c, true);
	uint64_t dice = sim_below(w->s, 1000);
	struct stream_care *c = pick_stream(w);
	if (dice < 4) {
		vanish(w, p);
	} else if (dice < 8) {
		w->slow_until_ns[p->index] = world_now(w) + MILLIS(world_between(w, 50, 700));
		sim_client_read(p->c, false);
		sim_count(w->s, "client does not read");
	} else if (dice < 25) {
		send_late_ack(w, p);
	} else if (c && dice < 30 && w->model.stream[c->index].consumer_count) {
		pause_consumer(w, p, c, (unsigned)sim_below(w->s, w->model.stream[c->index].consumer_count));
	} else if (c && dice < 32 && w->model.stream[c->index].consumer_count) {
		acknowledge_missed(w, p, c, (unsigned)sim_below(w->s, w->model.stream[c->index].consumer_count));
	} else if (c && dice < 650) {
		for (uint64_t n = world_between(w, 1, 4); n > 0; n--) publish(w, p, c, 0);
	} else if (c && w->model.stream[c->index].consumer_count) {
		pull(w, p, c, (unsigned)sim_below(w->s, w->model.stream[c->index].consumer_count));
	}
}

void ops_publish(struct world *w, struct peer *p, struct stream_care *c)
{
	if (!p->is_open || !p->has_greeted || !care_is_usable(c)) return;
	sim_client_read(p->c, true);
	publish(w, p, c, 0);
}

void ops_drain(struct world *w, struct peer *p)
{
	if (!p->is_open || !p->has_greeted) return;
	sim_client_read(p->c, true);
	for (unsigned i = 0; i < w->model.stream_count; i++) {
		struct stream_care *c = &w->care[i];
		if (!c->is_draining || !care_is_usable(c)) continue;
		for (unsigned k = 0; k < w->model.stream[i].consumer_count; k++)
			if (!c->is_drained[k]) pull(w, p, c, k);
	}
}
