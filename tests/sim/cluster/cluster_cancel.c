/* SPDX-License-Identifier: Apache-2.0 */
/* Cancellations in cluster_sim. Each reminder sends a job to the stream J, some with a delay, cancels it by id or sequence,
 * and later sends the id again. A worker pulls now and then, so that its pulls meet cancellations that are committing.
 *
 *   CANCEL RAN       a cancelled job is never delivered, unless the answer has named an earlier leader
 *   CANCEL AGAIN     no pull that is sent after the answer gets a removed job
 *   CANCEL ID TAKEN  the id and the payload of a cancelled job can be stored again
 *   CANCEL ID FREED  the id of a delivered job cannot
 *   CANCEL LOST      each stored job that no cancellation may have removed is delivered */
#include "sim/cluster/cluster_world.h"

#define CANCEL_CALL_NS SECONDS(3)
enum { REMINDERS = 64, CANCEL_JOBS_MAX = 4096, CANCEL_BATCH = 20 };

struct cancel_job {
	uint64_t seq;        /* of its PubAck; 0: none */
	uint64_t removed_ns; /* when an answer has reported that; 0: none has */
	bool may_be_removed, is_cancelled, is_delivered;
};

/* After a call without an outcome it takes a new id, because that call may still take effect. */
struct reminder {
	struct cancel_world *owner;
	enum { ID_NEW, ID_STORED, ID_FREED, ID_KEPT } state;
	unsigned id, job;
	uint64_t next_ns; /* UINT64_MAX during a call */
};

struct cancel_world {
	struct world *world;
	struct peer peer;
	struct reminder reminders[REMINDERS];
	struct cancel_job jobs[CANCEL_JOBS_MAX];
	unsigned job_count;
	bool is_pulling;
};

struct cancel_world *cancel_world_new(struct world *w)
{
	struct cancel_world *cw = NEW(struct cancel_world);
	struct buf body = { 0 };
	cw->world = w;
	for (unsigned i = 0; i < REMINDERS; i++) cw->reminders[i].owner = cw;
	peer_init(&cw->peer, w->sim, PUBLISHERS + STREAMS + 8, NULL); /* the place of the dead letters' client */
	buf_append_str(&body, "{\"name\":\"J\",\"subjects\":[\"J.*\"],\"num_replicas\":3,\"retention\":\"interest\","
			      "\"duplicate_window\":86400000000000,\"metadata\":{\"thebes.dedup_content\":\"24h\"}");
	age_config_print(&body, age_draw_base(&w->age), false);
	buf_append_byte(&body, '}');
	world_request(w, "$JS.API.STREAM.CREATE.J", buf_str(&body), "config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.J.C",
		"{\"stream_name\":\"J\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":"
		"300000000}}",
		"config");
	buf_deinit(&body);
	return cw;
}

static void cancel_job_check(struct cancel_world *cw, unsigned number)
{
	const struct cancel_job *job = &cw->jobs[number];
	if (job->is_cancelled && job->is_delivered) world_violated(cw->world, "CANCEL RAN: job %u", number);
}

/* ---- reminders ---- */

static bool cancel_answer_has(const struct wire_op *op, const char *text)
{
	return memmem(op->payload.p, op->payload.n, text, strlen(text)) != NULL;
}

static void reminder_rest(struct reminder *r, uint64_t most_ns)
{
	struct sim *sim = r->owner->world->sim;
	r->next_ns = sim_now_ns(sim) + sim_below(sim, most_ns);
}

static void reminder_on_puback(struct peer_call *c, const struct wire_op *op)
{
	struct reminder *r = c->a;
	struct world *w = r->owner->world;
	uint64_t seq = 0;
	const bool is_answered = op && json_number(op->payload, "seq", &seq) && seq;
	const bool is_duplicate = is_answered && cancel_answer_has(op, "\"duplicate\"");
	const bool is_stored = is_answered && !is_duplicate;
	if (r->state == ID_FREED && is_duplicate) world_violated(w, "CANCEL ID TAKEN: id %u", r->id);
	if (r->state == ID_KEPT && is_stored) world_violated(w, "CANCEL ID FREED: id %u", r->id);
	if (r->state == ID_FREED && is_stored) sim_count(w->sim, "cancel: id used again");
	if (is_stored) r->owner->jobs[r->job].seq = seq;
	r->state = is_stored && sim_chance(w->sim, PPM - PPM / 8) ? ID_STORED : ID_NEW;
	reminder_rest(r, MILLIS(is_stored ? 150 : 2000));
}

static void reminder_send(struct reminder *r)
{
	struct cancel_world *cw = r->owner;
	struct sim *sim = cw->world->sim;
	struct buf header = { 0 }, payload = { 0 };
	r->job = cw->job_count++;
	if (r->state == ID_NEW) r->id = r->job;
	buf_printf(&header, "NATS/1.0\r\nNats-Msg-Id: %u\r\nJob: %u\r\n", r->id, r->job);
	if (sim_chance(sim, PPM / 3)) buf_printf(&header, "Thebes-Delay: %ums\r\n", 1 + (unsigned)sim_below(sim, 200));
	buf_append_str(&header, "\r\n");
	buf_printf(&payload, "reminder %u", r->id);
	peer_call(
		&cw->peer, SLICE("J.a"), buf_slice(&header), buf_slice(&payload), CANCEL_CALL_NS, reminder_on_puback, 0)
		->a = r;
	buf_deinit(&header);
	buf_deinit(&payload);
}

/* Some ids rest until nodes have restarted from a checkpoint, or have got a snapshot. */
static void reminder_on_outcome(struct peer_call *c, const struct wire_op *op)
{
	struct reminder *r = c->a;
	struct sim *sim = r->owner->world->sim;
	struct cancel_job *job = &r->owner->jobs[r->job];
	const struct slice outcome = op ? json_text(op->payload, "outcome") : SLICE_NULL;
	reminder_rest(r, SECONDS(sim_chance(sim, PPM / 8) ? 40 : 1));
	r->state = outcome.n == 0 ? ID_NEW : slice_eq_str(outcome, "cancelled") ? ID_FREED : ID_KEPT;
	if (!op || outcome.n == 0) return;
	job->may_be_removed = cancel_answer_has(op, "\"removed\":true");
	if (job->may_be_removed) job->removed_ns = sim_now_ns(sim);
	job->is_cancelled = r->state == ID_FREED && !cancel_answer_has(op, "earlier_leader");
	if (job->is_cancelled) sim_count(sim, "cancel: in time");
	if (slice_eq_str(outcome, "already_delivered")) sim_count(sim, "cancel: after a delivery");
	cancel_job_check(r->owner, r->job);
}

static void reminder_cancel(struct reminder *r)
{
	struct cancel_world *cw = r->owner;
	struct buf body = { 0 };
	if (sim_chance(cw->world->sim, PPM / 2))
		buf_printf(&body, "{\"id\":\"%u\"}", r->id);
	else
		buf_printf(&body, "{\"seq\":%llu}", (unsigned long long)cw->jobs[r->job].seq);
	cw->jobs[r->job].may_be_removed = true;
	peer_call(&cw->peer, SLICE("$JS.API.THEBES.JOB.CANCEL.J"), SLICE_NULL, buf_slice(&body), CANCEL_CALL_NS,
		reminder_on_outcome, 0)
		->a = r;
	buf_deinit(&body);
}

/* ---- the worker ---- */

static void cancel_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct cancel_world *cw = c->a;
	uint64_t number;
	if (op && slice_to_u64(header_get(op->header, SLICE("Job")), &number) == OK) {
		ASSERT(number < cw->job_count);
		struct cancel_job *job = &cw->jobs[number];
		job->is_delivered = true;
		cancel_job_check(cw, (unsigned)number);
		if (job->removed_ns && job->removed_ns <= c->sent_ns)
			world_violated(cw->world, "CANCEL AGAIN: job %u", (unsigned)number);
		if (sim_chance(cw->world->sim, PPM / 2)) peer_publish(&cw->peer, op->reply, SLICE("+ACK"));
		if (--c->n > 0) return;
	}
	cw->is_pulling = false;
	if (op) peer_call_end(c);
}

void cancel_world_step(struct cancel_world *cw)
{
	struct world *w = cw->world;
	client_step(w, &cw->peer);
	if (!cw->peer.has_greeted) return;
	for (struct reminder *r = cw->reminders; r < cw->reminders + REMINDERS; r++) {
		if (w->is_ending || cw->job_count == CANCEL_JOBS_MAX || sim_now_ns(w->sim) < r->next_ns) continue;
		r->next_ns = UINT64_MAX;
		(r->state == ID_STORED ? reminder_cancel : reminder_send)(r);
	}
	if (cw->is_pulling || !sim_chance(w->sim, PPM / 12)) return;
	struct peer_call *c = peer_pull(&cw->peer, SLICE("$JS.API.CONSUMER.MSG.NEXT.J.C"),
		SLICE("{\"batch\":20,\"expires\":20000000}"), CANCEL_CALL_NS, cancel_on_delivery);
	c->a = cw;
	c->n = CANCEL_BATCH;
	cw->is_pulling = true;
}

/* ---- the audit ---- */

bool cancel_world_lacks(struct world *w, struct buf *what)
{
	const struct cancel_world *cw = w->cancels;
	const struct machine *leader = stream_leader_machine(w, "J");
	struct stream_state state = { .msgs = 1 };
	if (leader) stream_state(replica_of(leader, "J"), &state);
	if (state.msgs || state.delayed_count) buf_append_str(what, "STUCK: the consumer of J does not finish");
	for (unsigned i = 0; i < cw->job_count && !what->n; i++)
		if (cw->jobs[i].seq && !cw->jobs[i].may_be_removed && !cw->jobs[i].is_delivered)
			buf_printf(what, "CANCEL LOST: job %u", i);
	return what->n > 0;
}
