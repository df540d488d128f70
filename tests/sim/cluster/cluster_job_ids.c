/* SPDX-License-Identifier: Apache-2.0 */
/* Job ids in cluster_sim. Producers add jobs with a few ids to the queue Q, some delayed and some twice at once. A
 * worker acks them, gives them up or keeps them. Jobs are cancelled, purged and deleted, and dead ones are resent,
 * often together with a new job that has their id. Some jobs keep or replace the job that has their id, and some of
 * these requests are sent twice.
 *
 *   ID DOUBLED  two jobs with one id are never known to be unfinished at the same time, nor on one replica
 *   ID KEPT     an id is not refused when each job that had it is known to have ended
 *   ID LOST     each stored job that nothing may have removed is delivered
 *   ID REPLACED a job that is known to be replaced is never delivered, and a request is never stored twice
 *   ID LEAKED   in the end no replica has an id */
#include "sim/cluster/cluster_world.h"

#include "thebes/dead_letters.h"
#include "thebes/stream/job_ids.h"

#define ID_CALL_NS SECONDS(3)
#define ID_STREAM "Q$1"
enum { ID_SLOTS = 24, ID_JOBS_MAX = 8192, ID_PULL_BATCH = 10, ID_CHECKED_JOBS = 100 };

struct id_job {
	unsigned id;
	uint64_t seq;      /* of its PubAck, then of its last delivery; 0: none */
	uint64_t ended_ns; /* when an answer has shown that it is over for good; 0: none has */
	unsigned calls;    /* in flight that may end it */
	unsigned endings;  /* such calls so far */
	bool is_open;      /* known to be unfinished */
	bool is_doubtful;  /* a call without an outcome may end it at any time */
	bool is_copied;    /* it may have been resent to the station, so its ack proves nothing */
	bool is_stored, is_delivered, may_be_removed;
	enum if_exists if_exists;
	unsigned delay_ms;
	uint64_t first_seq; /* of its PubAck */
	bool is_replaced;   /* for certain */
	bool is_unanswered; /* a request to replace, which may take effect at any time */
	bool is_repeated;   /* its request is sent twice, so a refusal proves nothing about the job */
};

struct id_world {
	struct world *world;
	struct peer peer;
	unsigned slots[ID_SLOTS]; /* the ids in use */
	unsigned id_count;
	struct id_job jobs[ID_JOBS_MAX];
	unsigned job_count;
	bool is_pulling;
	uint64_t next_cleanup_ns;
};

struct id_world *id_world_new(struct world *w)
{
	struct id_world *iw = NEW(struct id_world);
	struct buf body = { 0 };
	iw->world = w;
	while (iw->id_count < ID_SLOTS) {
		iw->slots[iw->id_count] = iw->id_count;
		iw->id_count++;
	}
	peer_init(&iw->peer, w->sim, PUBLISHERS + STREAMS + 8, NULL); /* the place of the dead letters' client */

	buf_append_str(&body,
		"{\"name\":\"Q$1\",\"subjects\":[\"Q$1.>\"],\"num_replicas\":3,\"retention\":\"interest\","
		"\"metadata\":{\"thebes.dead_letters\":\"on\"}");
	age_config_print(&body, age_draw_base(&w->age), false);
	buf_append_byte(&body, '}');
	world_request(w, "$JS.API.STREAM.CREATE.Q$1", buf_str(&body), "config");
	world_request(w, "$JS.API.CONSUMER.DURABLE.CREATE.Q$1.C",
		"{\"stream_name\":\"Q$1\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":"
		"300000000}}",
		"config");
	buf_deinit(&body);
	return iw;
}

static bool id_answer_has(const struct wire_op *op, const char *text)
{
	return op && op->payload.n && memmem(op->payload.p, op->payload.n, text, strlen(text)) != NULL;
}

static struct id_job *id_job_of(const struct peer_call *c) { return &((struct id_world *)c->a)->jobs[c->n]; }

static struct peer_call *id_call(struct id_world *iw, const struct id_job *job, struct slice subject,
	struct slice header, struct slice body, void (*on)(struct peer_call *c, const struct wire_op *op))
{
	struct peer_call *c = peer_call(&iw->peer, subject, header, body, ID_CALL_NS, on, 0);
	c->a = iw;
	c->n = (uint64_t)(job - iw->jobs);
	c->m = job->endings;
	c->k = job->calls;
	return c;
}

static bool id_may_be_replaced(const struct id_world *iw, const struct id_job *job)
{
	for (const struct id_job *other = iw->jobs; other < iw->jobs + iw->job_count; other++)
		if (other != job && other->id == job->id && (other->is_unanswered || other->is_repeated)) return true;
	return false;
}

/* The answer to `c` shows that the job was unfinished. It still is, unless another call has met this one. */
static void id_job_open(struct id_world *iw, struct id_job *job, const struct peer_call *c)
{
	if (job->is_doubtful || c->k || c->m != job->endings) return;
	for (const struct id_job *other = iw->jobs; other < iw->jobs + iw->job_count; other++)
		if (other != job && other->id == job->id && other->is_open)
			world_violated(iw->world, "ID DOUBLED: id %u, jobs %u and %u", job->id,
				(unsigned)(other - iw->jobs), (unsigned)c->n);
	job->is_open = !id_may_be_replaced(iw, job);
}

/* ---- adding ---- */

static bool id_was_free(const struct id_world *iw, const struct id_job *job, uint64_t at_ns)
{
	for (const struct id_job *other = iw->jobs; other < iw->jobs + iw->job_count; other++)
		if (other != job && other->id == job->id && (other->ended_ns == 0 || other->ended_ns >= at_ns))
			return false;
	return true;
}

/* A job that has fired has a sequence that no PubAck has named. */
static void id_note_replaced(struct id_world *iw, const struct id_job *job, const struct wire_op *op, uint64_t seq)
{
	sim_count(iw->world->sim, "ids: replaced");
	for (struct id_job *old = iw->jobs; old < iw->jobs + iw->job_count; old++) {
		if (old == job || old->id != job->id) continue;
		const bool is_meant = old->first_seq == seq;
		old->may_be_removed |= is_meant || old->first_seq == 0 || old->delay_ms || old->is_copied;
		old->is_doubtful |= old->first_seq == 0; /* its PubAck may still come */
		if (!is_meant || id_answer_has(op, "earlier_leader")) continue;
		if (old->is_delivered)
			world_violated(iw->world, "ID REPLACED: job %u had run", (unsigned)(old - iw->jobs));
		old->is_replaced = true;
		if (!old->ended_ns && !old->is_repeated) old->ended_ns = sim_now_ns(iw->world->sim);
	}
}

static void id_on_puback(struct peer_call *c, const struct wire_op *op)
{
	struct id_world *iw = c->a;
	struct id_job *job = id_job_of(c);
	uint64_t seq = 0, old_seq;
	if (op && json_number(op->payload, "replaced_seq", &old_seq)) id_note_replaced(iw, job, op, old_seq);

	const bool is_refused = id_answer_has(op, "\"err_code\":15650") || id_answer_has(op, "\"kept\"");
	job->is_unanswered &= !is_refused && !id_answer_has(op, "\"outcome\"");
	if (is_refused) {
		if (id_was_free(iw, job, c->sent_ns) && !job->is_repeated)
			world_violated(iw->world, "ID KEPT: id %u", job->id);
		if (!job->is_repeated) job->ended_ns = 1;
		sim_count(iw->world->sim, "ids: refused");
	} else if (op && json_number(op->payload, "seq", &seq) && seq) {
		if (job->first_seq && job->first_seq != seq)
			world_violated(iw->world, "ID REPLACED: job %u is stored twice", (unsigned)c->n);
		job->is_stored = true;
		job->first_seq = seq;
		if (job->seq == 0) job->seq = seq;
		if (!job->is_repeated) id_job_open(iw, job, c);
		sim_count(iw->world->sim, "ids: stored");
	}
}

/* From now on no job with this id is known to be unfinished, until the answer has come. */
static void id_choose_if_exists(struct id_world *iw, struct id_job *job, struct buf *header)
{
	struct sim *sim = iw->world->sim;
	job->if_exists = sim_chance(sim, PPM / 4) ? IF_EXISTS_KEEP : IF_EXISTS_REPLACE;
	buf_printf(header, "Nats-Msg-Id: %u\r\n" IF_EXISTS_HEADER ": %s\r\n", (unsigned)(job - iw->jobs),
		job->if_exists == IF_EXISTS_KEEP ? "keep" : "replace");
	if (job->if_exists == IF_EXISTS_KEEP) return;

	job->is_unanswered = true;
	job->is_repeated = sim_chance(sim, PPM / 16);
	for (struct id_job *old = iw->jobs; old < job; old++) {
		if (old->id != job->id) continue;
		old->is_open = false;
		old->endings++;
	}
}

/* Some delays last until nodes have restarted from a checkpoint, or have got a snapshot. */
static void id_add(struct id_world *iw, unsigned id)
{
	struct sim *sim = iw->world->sim;
	struct buf header = { 0 };
	if (iw->job_count == ID_JOBS_MAX) return;
	struct id_job *job = &iw->jobs[iw->job_count];
	job->id = id;

	buf_printf(&header, "NATS/1.0\r\nThebes-Job-Id: id-%u\r\nJob: %u\r\n", id, iw->job_count++);
	if (sim_chance(sim, PPM / 3))
		job->delay_ms = 1 + (unsigned)sim_below(sim, sim_chance(sim, PPM / 10) ? 15000 : 200);
	if (job->delay_ms) buf_printf(&header, "Thebes-Delay: %ums\r\n", job->delay_ms);
	if (id % 3 == 0) id_choose_if_exists(iw, job, &header); /* the other ids keep the stricter checks */
	buf_append_str(&header, "\r\n");
	for (unsigned i = 0; i <= job->is_repeated; i++)
		(void)id_call(iw, job, SLICE("Q$1.final"), buf_slice(&header), SLICE("job"), id_on_puback);
	buf_deinit(&header);
}

/* ---- ending ---- */

static void id_job_begin_ending(struct id_job *job)
{
	job->is_open = false;
	job->calls++;
	job->endings++;
}

static void id_job_finish_ending(const struct peer_call *c, bool has_outcome, bool is_over)
{
	struct id_job *job = id_job_of(c);
	job->calls--;
	job->is_doubtful |= !has_outcome;
	if (is_over && !job->is_copied && !job->ended_ns)
		job->ended_ns = sim_now_ns(((struct id_world *)c->a)->world->sim);
}

static bool id_ack_is_confirmed(const struct wire_op *op) { return op && op->header.n == 0 && op->payload.n == 0; }

static void id_on_acked(struct peer_call *c, const struct wire_op *op)
{
	id_job_finish_ending(c, id_ack_is_confirmed(op), id_ack_is_confirmed(op));
}

static void id_on_given_up(struct peer_call *c, const struct wire_op *op)
{
	id_job_finish_ending(c, id_ack_is_confirmed(op), false);
}

static void id_on_cancelled(struct peer_call *c, const struct wire_op *op)
{
	const bool is_cancelled = id_answer_has(op, "\"outcome\":\"cancelled\"");
	id_job_finish_ending(c, id_answer_has(op, "\"outcome\""), is_cancelled);
	if (is_cancelled) sim_count(((struct id_world *)c->a)->world->sim, "ids: cancelled");
}

static void id_on_deleted(struct peer_call *c, const struct wire_op *op)
{
	const bool is_deleted = id_answer_has(op, "\"success\"");
	id_job_finish_ending(c, is_deleted, is_deleted);
}

static void id_remove(struct id_world *iw, struct id_job *job)
{
	struct buf body = { 0 };
	const bool erases = sim_chance(iw->world->sim, PPM / 8);
	if (job->seq == 0) return;
	id_job_begin_ending(job);
	job->may_be_removed = true;
	buf_printf(&body, "{\"seq\":%llu}", (unsigned long long)job->seq);
	(void)id_call(iw, job, erases ? SLICE("$JS.API.STREAM.MSG.DELETE.Q$1") : SLICE("$JS.API.THEBES.JOB.CANCEL.Q$1"),
		SLICE_NULL, buf_slice(&body), erases ? id_on_deleted : id_on_cancelled);
	buf_deinit(&body);
}

static void id_on_ignored(struct peer_call *c, const struct wire_op *op) { (void)c, (void)op; }

/* The bound keeps a late purge from removing later jobs. */
static void id_purge(struct id_world *iw)
{
	struct buf body = { 0 };
	uint64_t last_seq = 0;
	for (struct id_job *job = iw->jobs; job < iw->jobs + iw->job_count; job++) {
		last_seq = u64_max(last_seq, job->seq);
		job->is_open = false;
		job->is_doubtful = job->may_be_removed = true;
	}
	buf_printf(&body, "{\"seq\":%llu}", (unsigned long long)last_seq);
	if (last_seq > 1)
		(void)id_call(
			iw, iw->jobs, SLICE("$JS.API.STREAM.PURGE.Q$1"), SLICE_NULL, buf_slice(&body), id_on_ignored);
	buf_deinit(&body);
}

/* ---- dead letters ---- */

static void id_on_resent(struct peer_call *c, const struct wire_op *op)
{
	struct id_world *iw = c->a;
	if (id_answer_has(op, "\"err_code\":15650")) sim_count(iw->world->sim, "ids: resend refused");
	if (!id_answer_has(op, "\"success\"")) return;
	sim_count(iw->world->sim, "ids: resent");
	id_job_open(iw, id_job_of(c), c);
}

static void id_resend(struct id_world *iw, struct id_job *job)
{
	struct sim *sim = iw->world->sim;
	const struct machine *leader = stream_leader_machine(iw->world, ID_STREAM);
	const struct dead_letter *letter =
		leader ? dead_letters_find(stream_dead_letters(replica_of(leader, ID_STREAM)), SLICE("C"), job->seq)
		       : NULL;
	struct buf body = { 0 };
	if (!letter || job->ended_ns) return;

	const bool is_to_station = sim_chance(sim, PPM / 4), is_all = !is_to_station && sim_chance(sim, PPM / 16);
	job->is_copied |= is_to_station;
	if (is_all)
		buf_append_str(&body, "{\"to\":\"group\",\"all\":true}");
	else
		buf_printf(&body, "{\"to\":\"%s\",\"id\":%llu}", is_to_station ? "station" : "group",
			(unsigned long long)letter->id);
	(void)id_call(iw, job, SLICE("$JS.API.DLS.RESEND.Q$1"), SLICE_NULL, buf_slice(&body),
		is_all ? id_on_ignored : id_on_resent);
	if (sim_chance(sim, PPM / 2)) id_add(iw, job->id);
	buf_deinit(&body);
}

/* ---- the worker ---- */

static void id_work(struct id_world *iw, struct id_job *job, struct slice ack_subject)
{
	struct sim *sim = iw->world->sim;
	const bool is_ending = iw->world->is_ending;
	struct slice token = ack_subject; /* $JS.ACK.stream.consumer.deliveries.seq.… */
	for (unsigned i = 0; i < 5; i++) token = slice_from(token, (size_t)slice_find(token, '.') + 1);
	const enum err e = slice_to_u64(slice_first(token, (size_t)slice_find(token, '.')), &job->seq);
	ASSERT(e == OK);
	job->is_delivered = true;
	if (job->is_replaced) world_violated(iw->world, "ID REPLACED: job %u runs", (unsigned)(job - iw->jobs));
	if (!is_ending && sim_chance(sim, PPM / 2)) return;

	const bool gives_up = !is_ending && sim_chance(sim, PPM / 3);
	id_job_begin_ending(job);
	(void)id_call(iw, job, ack_subject, SLICE_NULL, gives_up ? SLICE("+TERM") : SLICE("+ACK"),
		gives_up ? id_on_given_up : id_on_acked);
	if (!is_ending && sim_chance(sim, PPM / 4)) id_add(iw, job->id);
}

static void id_on_delivery(struct peer_call *c, const struct wire_op *op)
{
	struct id_world *iw = c->a;
	uint64_t number;
	if (op && slice_to_u64(header_get(op->header, SLICE("Job")), &number) == OK) {
		ASSERT(number < iw->job_count);
		id_work(iw, &iw->jobs[number], op->reply);
		if (--c->n > 0) return;
	}
	iw->is_pulling = false;
	if (op) peer_call_end(c);
}

/* ---- steps ---- */

/* An id is replaced now and then, because a job without an outcome makes ID KEPT undecidable for it. */
static void id_world_act(struct id_world *iw)
{
	struct sim *sim = iw->world->sim;
	unsigned *id = &iw->slots[sim_below(sim, ID_SLOTS)];
	if (sim_chance(sim, PPM / 200)) *id = iw->id_count++;
	if (sim_chance(sim, PPM / 6)) id_add(iw, *id);
	if (sim_chance(sim, PPM / 30)) {
		id_add(iw, *id);
		id_add(iw, *id);
	}
	if (iw->job_count == 0) return;

	struct id_job *recent = &iw->jobs[iw->job_count - 1 - sim_below(sim, u64_min(iw->job_count, 200))];
	if (sim_chance(sim, PPM / 20))
		id_remove(iw, recent);
	else if (sim_chance(sim, PPM / 2))
		id_resend(iw, recent);
	if (sim_chance(sim, PPM / 4000)) id_purge(iw);
}

/* Also covers the replacements whose answer a crash has lost. A job that was never delivered is not dead. */
static void id_check_replicas(const struct id_world *iw)
{
	struct world *w = iw->world;
	for (unsigned i = 0; i < w->machine_count; i++) {
		const struct stream *replica = replica_of(&w->machines[i], ID_STREAM);
		for (unsigned n = iw->job_count; replica && n > 0 && n + ID_CHECKED_JOBS > iw->job_count; n--) {
			const struct id_job *job = &iw->jobs[n - 1];
			if (job->if_exists == IF_EXISTS_FAIL || !job->first_seq || job->is_delivered) continue;
			const struct job_id_holder rival = stream_job_id_rival(replica, job->first_seq);
			if (rival.seq && !rival.is_in_flight)
				world_violated(w, "ID DOUBLED: machine %u has job %u and its replacement", i, n - 1);
		}
	}
}

void id_world_step(struct id_world *iw)
{
	struct world *w = iw->world;
	client_step(w, &iw->peer);
	id_check_replicas(iw);
	if (!iw->peer.has_greeted) return;
	if (!w->is_ending) id_world_act(iw);
	if (w->is_ending && sim_now_ns(w->sim) >= iw->next_cleanup_ns) {
		iw->next_cleanup_ns = sim_now_ns(w->sim) + SECONDS(1);
		for (struct id_job *job = iw->jobs; job < iw->jobs + iw->job_count; job++) {
			job->is_open = false;
			job->is_doubtful = true;
		}
		(void)id_call(iw, iw->jobs, SLICE("$JS.API.DLS.DROP.Q$1"), SLICE_NULL, SLICE("{\"all\":true}"),
			id_on_ignored);
	}

	if (iw->is_pulling || !sim_chance(w->sim, PPM / 12)) return;
	struct peer_call *c = peer_pull(&iw->peer, SLICE("$JS.API.CONSUMER.MSG.NEXT.Q$1.C"),
		SLICE("{\"batch\":10,\"expires\":20000000}"), ID_CALL_NS, id_on_delivery);
	c->a = iw;
	c->n = ID_PULL_BATCH;
	iw->is_pulling = true;
}

/* ---- the audit ---- */

bool id_world_lacks(struct world *w, struct buf *what)
{
	const struct id_world *iw = w->job_ids;
	const struct machine *leader = stream_leader_machine(w, ID_STREAM);
	struct stream_state state = { .msgs = 1 };
	if (leader) stream_state(replica_of(leader, ID_STREAM), &state);
	if (state.msgs || state.delayed_count) buf_append_str(what, "STUCK: the consumer of Q does not finish");

	for (unsigned i = 0; i < iw->job_count && !what->n; i++)
		if (iw->jobs[i].is_stored && !iw->jobs[i].may_be_removed && !iw->jobs[i].is_delivered &&
			!id_may_be_replaced(iw, &iw->jobs[i]))
			buf_printf(what, "ID LOST: job %u", i);
	for (unsigned i = 0; i < w->machine_count && !what->n; i++) {
		const struct stream *replica = replica_of(&w->machines[i], ID_STREAM);
		if (replica && (stream_job_id_count(replica) || stream_has_taken_job_ids(replica)))
			buf_printf(what, "ID LEAKED: machine %u", i);
	}
	return what->n > 0;
}
