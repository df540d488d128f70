/* SPDX-License-Identifier: Apache-2.0 */
/* Retries in cluster_sim. The stream R gives its consumer retry delays, and holds failed messages when its few dead letters
 * are full. A worker acknowledges, refuses, naks or ignores deliveries. In the end the limit is raised.
 *
 *   RETRY EARLY      no message is delivered soon after a confirmed nak, unless a new leader has another time of day
 *   RETRY REFUSED    no message is delivered after a confirmed refusal
 *   RETRY SURPLUS    nor after its last attempt, whatever has happened to the leader since
 *   RETRY OVERFLOW   the dead letters never pass their limit, and none is discarded
 *   RETRY VANISHED   each stored message was acknowledged, or is a dead letter
 *   RETRY NO REASON  and that has a reason if one was confirmed */
#include "sim/cluster/cluster_world.h"

#include "thebes/consumer_copy.h"
#include "thebes/consumer_status.h"
#include "thebes/nak_reason.h"

#define RETRY_CALL_NS SECONDS(3)
#define RETRY_EARLY_NS SECONDS(1) /* half of the delay: deliveries take time */
enum { RETRY_SEQS_MAX = 512, RETRY_LETTERS_MAX = 5, RETRY_BATCH = 10 };

struct retry_leader {
	uint64_t term;     /* 0: there is none */
	uint64_t clock_ns; /* its time of day minus the simulator's time */
};

struct retry_world {
	struct world *world;
	struct peer peer;
	struct retry_job {
		bool is_stored, is_ack_sent, is_refused, has_reason, has_had_last_attempt;
		uint64_t not_before_ns;
		struct retry_leader leader; /* when its last delivery came */
	} jobs[RETRY_SEQS_MAX];             /* by sequence */
	unsigned published_count;
	bool is_publishing, is_pulling, is_unlimited;
};

static void retry_write_stream(struct world *w, const char *subject, unsigned letters_max)
{
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"name\":\"R\",\"subjects\":[\"R.*\"],\"num_replicas\":3,\"retention\":\"interest\",\"metadata\":{"
		"\"thebes.default_max_deliveries\":\"3\",\"thebes.default_retry_delay\":\"2s\","
		"\"thebes.dead_letters\":\"on\",\"thebes.dead_letters.expired\":\"off\","
		"\"thebes.dead_letters.full\":\"hold\",\"thebes.dead_letters.max_age\":\"none\","
		"\"thebes.dead_letters.max_count\":\"%u\"}}",
		letters_max);
	world_request(w, subject, buf_str(&body), "config");
	buf_deinit(&body);
}

struct retry_world *retry_world_new(struct world *w)
{
	struct retry_world *r = NEW(struct retry_world);
	r->world = w;
	peer_init(&r->peer, w->sim, PUBLISHERS + STREAMS + 8, NULL); /* the place of the dead letters' client */
	retry_write_stream(w, "$JS.API.STREAM.CREATE.R", RETRY_LETTERS_MAX);
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.R.C",
		"{\"stream_name\":\"R\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":500000000,\"max_deliver\":-1,\"max_ack_pending\":8}}",
		RETRY_DELAY_KEY);
	return r;
}

/* ---- the client ---- */

static uint64_t retry_now_ns(const struct retry_world *r) { return sim_now_ns(r->world->sim); }

static void retry_on_puback(struct peer_call *c, const struct wire_op *op)
{
	struct retry_world *r = c->a;
	uint64_t seq = 0;
	r->is_publishing = false;
	if (op && json_number(op->payload, "seq", &seq) && seq && seq < RETRY_SEQS_MAX) r->jobs[seq].is_stored = true;
}

static void retry_on_nak_answer(struct peer_call *c, const struct wire_op *op)
{
	struct retry_job *job = c->a;
	if (!op || op->header.n) return;
	job->not_before_ns = c->n + RETRY_EARLY_NS;
	sim_count(c->peer->s, "retry: nak confirmed");
}

static void retry_on_term_answer(struct peer_call *c, const struct wire_op *op)
{
	struct retry_job *job = c->a;
	if (op && !op->header.n) job->is_refused = true;
}

static struct retry_leader retry_leader_now(const struct world *w)
{
	struct retry_leader newest = { 0 };
	for (const struct machine *m = w->machines; m < w->machines + w->machine_count; m++) {
		const struct stream *s = replica_of(m, "R");
		if (!s || stream_leader_term(s) <= newest.term) continue;
		newest.term = stream_leader_term(s);
		newest.clock_ns = (uint64_t)io_wall_ns(sim_node_io(m->sim)) - sim_now_ns(w->sim);
	}
	return newest;
}

/* A new leader compares the stored end of a delay with its own time of day. */
static bool retry_is_early(const struct retry_world *r, const struct retry_job *job, struct retry_leader leader)
{
	if (leader.term == job->leader.term) return retry_now_ns(r) < job->not_before_ns;
	if (!leader.term || !job->leader.term || sim_counted(r->world->sim, "node wall jump")) return false;
	const uint64_t ahead_ns = leader.clock_ns - u64_min(leader.clock_ns, job->leader.clock_ns);
	return retry_now_ns(r) + ahead_ns < job->not_before_ns;
}

static void retry_handle(struct retry_world *r, struct slice reply, uint64_t seq)
{
	struct world *w = r->world;
	struct retry_job *job = &r->jobs[seq];
	struct buf header = { 0 };
	const uint64_t what = sim_below(w->sim, 10);
	if (job->is_refused) world_violated(w, "RETRY REFUSED: sequence %u is delivered again", (unsigned)seq);
	if (job->has_had_last_attempt) world_violated(w, "RETRY SURPLUS: sequence %u", (unsigned)seq);
	job->has_had_last_attempt = slice_has_prefix(reply, SLICE("$JS.ACK.R.C.3."));
	if (job->has_had_last_attempt) sim_count(w->sim, "retry: last attempt");
	const struct retry_leader leader = retry_leader_now(w);
	if (retry_is_early(r, job, leader)) world_violated(w, "RETRY EARLY: sequence %u", (unsigned)seq);
	job->leader = leader;
	job->has_reason |= job->not_before_ns != 0; /* it was pending at its nak, or it would not be delivered now */
	if (what == 0) return;
	if (what <= 2) {
		job->is_ack_sent = true;
		peer_publish(&r->peer, reply, SLICE("+ACK"));
		return;
	}

	nak_reason_print(&header, SLICE("the mail server is down"));
	struct peer_call *c = peer_call(&r->peer, reply, buf_slice(&header), what <= 4 ? SLICE("+TERM") : SLICE("-NAK"),
		RETRY_CALL_NS, what <= 4 ? retry_on_term_answer : retry_on_nak_answer, 0);
	c->a = job;
	c->n = retry_now_ns(r);
	buf_deinit(&header);
}

static void retry_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct retry_world *r = c->a;
	const uint64_t seq = op && op->reply.n ? ack_subject_seq(op->reply) : 0;
	ASSERT(seq < RETRY_SEQS_MAX);
	if (seq) retry_handle(r, op->reply, seq);
	if (seq && --c->n > 0) return;
	r->is_pulling = false;
	if (op) peer_call_end(c);
}

void retry_world_step(struct retry_world *r)
{
	struct world *w = r->world;
	client_step(w, &r->peer);
	if (!r->peer.has_greeted) return;
	if (!r->is_pulling && sim_chance(w->sim, PPM / 4)) {
		struct peer_call *c = peer_pull(&r->peer, SLICE("$JS.API.CONSUMER.MSG.NEXT.R.C"),
			SLICE("{\"batch\":10,\"expires\":300000000}"), RETRY_CALL_NS, retry_on_delivery);
		c->a = r;
		c->n = RETRY_BATCH;
		r->is_pulling = true;
	}
	if (w->is_ending || r->is_publishing || r->published_count + 1 == RETRY_SEQS_MAX) return;
	if (!sim_chance(w->sim, PPM / 16)) return;
	peer_call(&r->peer, SLICE("R.a"), SLICE_NULL, SLICE("job"), RETRY_CALL_NS, retry_on_puback, 0)->a = r;
	r->published_count++;
	r->is_publishing = true;
}

/* ---- the audit ---- */

static struct consumer *retry_leading_consumer(struct world *w, struct stream **stream)
{
	for (unsigned i = 0; i < w->machine_count; i++) {
		*stream = replica_of(&w->machines[i], "R");
		if (!*stream || !stream_is_leader(*stream)) continue;
		const struct station *s =
			stations_find(&machine_node(&w->machines[i])->jetstream.stations, SLICE("$G"), SLICE("R"));
		return consumers_find(station_consumers(s), SLICE("C"));
	}
	return NULL;
}

/* Lacks nothing when all messages are finished or parked; after the limit is raised, when all are finished. */
static bool retry_world_lacks(struct world *w, struct buf *what)
{
	struct stream *stream;
	struct consumer *c = retry_leading_consumer(w, &stream);
	struct consumer_status status = { .unread = 1 };
	if (c) consumer_counts(c, &status);
	if (consumer_status_lag(&status) > (w->retries->is_unlimited ? 0 : status.parked) ||
		consumer_has_acks_in_flight(c))
		buf_append_str(what, "STUCK: the consumer of R does not finish");
	return what->n > 0;
}

void retry_world_audit(struct retry_world *r)
{
	struct world *w = r->world;
	struct stream *stream = NULL;
	struct consumer_status status;
	world_await(w, true, retry_world_lacks);
	if (w->violation[0]) return;
	consumer_counts(retry_leading_consumer(w, &stream), &status);
	const struct dead_letters_state *state = dead_letters_state(stream_dead_letters(stream));
	if (state->count > RETRY_LETTERS_MAX || state->discarded)
		world_violated(w, "RETRY OVERFLOW: %u dead letters, %u discarded", (unsigned)state->count,
			(unsigned)state->discarded);
	for (uint64_t i = 0; i < status.parked; i++) sim_count(w->sim, "retry: message parked");

	r->is_unlimited = true;
	if (!w->violation[0]) retry_write_stream(w, "$JS.API.STREAM.UPDATE.R", RETRY_SEQS_MAX);
	if (!w->violation[0]) world_await(w, true, retry_world_lacks);
	if (w->violation[0]) return;
	(void)retry_leading_consumer(w, &stream);
	for (unsigned seq = 1; seq < RETRY_SEQS_MAX; seq++) {
		const struct retry_job *job = &r->jobs[seq];
		const struct dead_letter *l = dead_letters_find(stream_dead_letters(stream), SLICE("C"), seq);
		if (job->is_stored && !job->is_ack_sent && !l) world_violated(w, "RETRY VANISHED: sequence %u", seq);
		if (l && job->has_reason && l->reason.n == 0) world_violated(w, "RETRY NO REASON: sequence %u", seq);
	}
}

void retry_world_run_leases(struct retry_world *r) { leases_run(r->world, &r->peer); }
