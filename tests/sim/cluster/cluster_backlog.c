/* SPDX-License-Identifier: Apache-2.0 */
/* The clients of a backlog: a publisher, workers and an administrator. The payload of a job is its number. */
#include "sim/cluster/cluster_backlog.h"

#include "thebes/priorities.h"

#define BACKLOG_CALL_NS SECONDS(3)
#define LATE_REQUEST_NS SECONDS(7) /* longer than the pause of a node */
enum { FIRST_PEER = 48, PUBLISH_WINDOW = 200 };

static unsigned backlog_draw(const struct backlog *b, unsigned bound)
{
	return (unsigned)sim_below(b->world->sim, bound);
}

/* ---- the administrator ---- */

/* Under the random load it sends the request once, and does not wait. */
void backlog_request(struct backlog *b, const char *api, const char *suffix, const char *body)
{
	char subject[96];
	(void)snprintf(subject, sizeof subject, "$JS.API.%s.%s%s", api, b->stream, suffix);
	if (!b->is_random)
		world_request(b->world, subject, body, "{");
	else if (!b->world->is_asking)
		admin_ask(b->world, subject, body);
}

static void backlog_write_stream(struct backlog *b, const char *api)
{
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"name\":\"%s\",\"subjects\":[\"%s.>\"],\"num_replicas\":3,\"retention\":\"%s\",\"metadata\":{"
		"\"thebes.dead_letters\":\"on\",\"thebes.dead_letters.expired\":\"off\",\"" PRIORITIES_KEY "\":\"%s\"}",
		b->stream, b->stream, b->settings.removes_acked ? "interest" : "limits",
		b->settings.has_priorities ? "on" : "off");
	buf_printf(&body, ",\"consumer_limits\":{\"max_ack_pending\":%u}", b->settings.max_ack_pending);
	age_config_print(&body, b->base, false);
	buf_append_byte(&body, '}');
	backlog_request(b, api, "", buf_str(&body));
	buf_deinit(&body);
}

static void backlog_write_group(struct backlog *b, const char *suffix)
{
	const struct backlog_settings *s = &b->settings;
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"stream_name\":\"%s\",\"config\":{\"durable_name\":\"%s\",\"ack_policy\":\"explicit\",\"max_"
		"deliver\":-1,"
		"\"ack_wait\":%u000000000,\"max_ack_pending\":%u,\"metadata\":{\"thebes.where\":\"%s\"",
		b->stream, suffix + 1, s->ack_wait_s ? s->ack_wait_s : 3600,
		s->max_ack_pending ? s->max_ack_pending : BACKLOG_JOBS_MAX,
		s->is_filtered ? "number(trim(payload)) % 10 <> 3" : "");
	if (s->is_ordered) buf_append_str(&body, ",\"thebes.ordered_by\":\"header:Thebes-Key\"");
	buf_printf(&body, ",\"thebes.per_key\":\"%u\"", s->per_key);
	buf_printf(&body, ",\"thebes.rate\":\"%s\"", s->rate ? s->rate : "");
	if (s->has_retry_delay) buf_append_str(&body, ",\"thebes.retry_delay\":\"1s\"");
	buf_append_str(&body, "}}}");
	backlog_request(b, "CONSUMER.DURABLE.CREATE", suffix, buf_str(&body));
	buf_deinit(&body);
}

void backlog_add_second_group(struct backlog *b)
{
	backlog_write_group(b, ".second");
	b->has_second_group = true;
}

static void backlog_switch_setting(struct backlog *b)
{
	struct backlog_settings *s = &b->settings;
	sim_count(b->world->sim, "priorities: setting switched");
	if (!s->is_ordered && backlog_draw(b, 3) == 0) {
		s->has_priorities = !s->has_priorities;
		b->has_switched = true;
		backlog_write_stream(b, "STREAM.UPDATE");
		return;
	}
	s->per_key = s->is_ordered ? 0 : backlog_draw(b, 4);
	s->rate = backlog_draw(b, 3) ? NULL : "300/s";
	backlog_write_group(b, ".g");
}

static void backlog_remove_jobs(struct backlog *b)
{
	const bool is_purge = backlog_draw(b, 12) == 0;
	struct backlog_job *job = &b->jobs[backlog_draw(b, is_purge ? b->job_count / 2 : b->job_count)];
	char body[64];
	if (!job->seq) return;
	world_trace(b->world, "job %u: %s", (unsigned)(job - b->jobs), is_purge ? "purge up to it" : "delete");
	job->may_be_removed = true;
	if (is_purge) b->purged_below_seq = u64_max(b->purged_below_seq, job->seq);
	(void)snprintf(body, sizeof body, "{\"seq\":%llu%s}", (unsigned long long)job->seq,
		is_purge ? "" : ",\"no_erase\":true");
	backlog_request(b, is_purge ? "STREAM.PURGE" : "STREAM.MSG.DELETE", "", body);
	sim_count(b->world->sim, is_purge ? "priorities: purge" : "priorities: job deleted");
}

void backlog_resend(struct backlog *b)
{
	backlog_request(b, "DLS.RESEND", "", "{\"to\":\"group\",\"all\":true}");
	if (!b->is_random) backlog_wait(b, MILLIS(300)); /* it goes on after its answer */
}

/* ---- the publisher ---- */

static void backlog_call(struct backlog *b, struct backlog_job *job, const struct wire_msg *m,
	void (*on)(struct peer_call *c, const struct wire_op *op))
{
	struct peer *p = &b->workers[0].peer;
	if (!p->has_greeted) return;
	struct peer_call *c = peer_call(p, m->subject, m->header, m->payload, BACKLOG_CALL_NS, on, 0);
	c->a = b;
	c->b = job;
	b->call_count++;
}

/* A delayed job gets another sequence when it is due. */
static void backlog_on_puback(struct peer_call *c, const struct wire_op *op)
{
	struct backlog *b = c->a;
	struct backlog_job *job = c->b;
	uint64_t seq = 0;
	b->call_count--;
	job->is_stored = job->is_live = op && json_number(op->payload, "seq", &seq) && seq;
	if (job->is_stored && !job->is_delayed) job->seq = seq;
	if (!job->is_stored && !b->is_random)
		world_violated(b->world, "STUCK: %s does not store a job, without a fault: %.*s", b->stream,
			SLICE_FMT(op ? op->payload : SLICE("no answer")));
}

struct backlog_job *backlog_publish(struct backlog *b, unsigned priority, unsigned key)
{
	struct buf header = { 0 };
	char subject[32], payload[16];
	ASSERT(b->job_count < BACKLOG_JOBS_MAX);
	if (!b->is_random && b->call_count >= PUBLISH_WINDOW) backlog_await_calls(b);
	(void)snprintf(subject, sizeof subject, "%s.final", b->stream);
	(void)snprintf(payload, sizeof payload, "%u", b->job_count);
	struct backlog_job *job = &b->jobs[b->job_count++];
	*job = (struct backlog_job) { .priority = b->settings.has_priorities ? priority : PRIORITY_DEFAULT,
		.key = key,
		.is_delayed = b->is_random && backlog_draw(b, 10) == 0 };

	buf_printf(&header, "NATS/1.0\r\n" PRIORITY_HEADER ": %u\r\n", priority);
	if (key) buf_printf(&header, "Thebes-Key: %u\r\n", key);
	if (job->is_delayed) buf_printf(&header, "Thebes-Delay: %ums\r\n", 1 + backlog_draw(b, 1000));
	buf_append_str(&header, "\r\n");
	const struct wire_msg m = {
		.subject = slice_of_str(subject), .header = buf_slice(&header), .payload = slice_of_str(payload)
	};
	backlog_call(b, job, &m, backlog_on_puback);
	buf_deinit(&header);
	return job;
}

/* The key 1 is hot. */
void backlog_publish_random(struct backlog *b, unsigned count)
{
	while (count--) {
		const unsigned key = backlog_draw(b, 3) == 0 ? 1 : backlog_draw(b, BACKLOG_KEYS);
		(void)backlog_publish(b, PRIORITY_FIRST + backlog_draw(b, PRIORITY_LAST), key);
	}
}

/* ---- the workers ---- */

static void backlog_on_confirmation(struct peer_call *c, const struct wire_op *op)
{
	struct backlog *b = c->a;
	struct backlog_job *acked = c->b;
	b->call_count--;
	if (!op || op->header.n || !acked || acked->done_ns) return;
	acked->done_ns = sim_now_ns(b->world->sim);
	sim_count(b->world->sim, "priorities: job done");
}

void backlog_answer(struct backlog *b, struct backlog_job *job, const char *answer)
{
	const bool is_ack = strcmp(answer, "+ACK") == 0;
	const struct wire_msg m = { .subject = slice_of_str(job->reply), .payload = slice_of_str(answer) };
	world_trace(b->world, "job %u: %s", (unsigned)(job - b->jobs), answer);
	job->is_ack_sent |= is_ack;
	job->was_refused |= strcmp(answer, "+TERM") == 0;
	job->is_running = false;
	job->answer_ns = 0;
	backlog_call(b, is_ack ? job : NULL, &m, backlog_on_confirmation);
}

static void backlog_receive(struct backlog *b, const struct wire_op *op, uint64_t pulled_ns)
{
	uint64_t number = UINT64_MAX;
	if (slice_to_u64(op->payload, &number) != OK || number >= b->job_count) {
		world_violated(b->world, "INVENTED: a job of %s", b->stream);
		return;
	}
	struct backlog_job *job = &b->jobs[number];
	job->seq = ack_subject_seq(op->reply);
	(void)snprintf(job->reply, sizeof job->reply, "%.*s", SLICE_FMT(op->reply));
	world_trace(b->world, "job %u, level %u, key %u: %s", (unsigned)number, job->priority, job->key, job->reply);
	backlog_check_delivery(b, job, pulled_ns);
	job->delivered_ns = sim_now_ns(b->world->sim);
	job->is_running = job->is_pending = true;
	job->answer_ns = b->is_random && backlog_draw(b, 30) ? job->delivered_ns + MILLIS(backlog_draw(b, 200)) : 0;
	b->last_delivered = job;
}

static void backlog_on_pull_answer(struct peer_call *c, const struct wire_op *op)
{
	struct backlog *b = c->a;
	struct backlog_worker *worker = c->b;
	if (op && op->reply.n) {
		backlog_receive(b, op, c->sent_ns);
		if (--c->n > 0) return;
	}
	b->last_status = op && !op->reply.n ? header_status(op->header, NULL) : 0;
	b->call_count--;
	worker->is_pulling = false;
	if (op) peer_call_end(c);
}

static struct peer_call *backlog_pull_from(struct backlog *b, struct peer *p, const char *group, const char *body,
	void (*on)(struct peer_call *c, const struct wire_op *op))
{
	char subject[64];
	(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.MSG.NEXT.%s.%s", b->stream, group);
	return peer_pull(p, slice_of_str(subject), slice_of_str(body), BACKLOG_CALL_NS, on);
}

void backlog_pull(struct backlog *b, unsigned index, unsigned batch, const char *terms)
{
	struct backlog_worker *worker = &b->workers[index];
	char body[64];
	if (worker->is_pulling || !worker->peer.has_greeted) return;
	(void)snprintf(body, sizeof body, "{\"batch\":%u,%s}", batch, terms);
	struct peer_call *c = backlog_pull_from(b, &worker->peer, "g", body, backlog_on_pull_answer);
	c->a = b;
	c->b = worker;
	c->n = batch;
	b->call_count++;
	worker->is_pulling = true;
}

static void second_group_on_answer(struct peer_call *c, const struct wire_op *op)
{
	if (op && op->reply.n) peer_publish(c->peer, op->reply, SLICE("+ACK"));
}

static void backlog_work_at_random(struct backlog *b)
{
	static const char *const failures[] = { "-NAK", "-NAK", "-NAK {\"delay\":300000000}", "+TERM" };
	const uint64_t now_ns = sim_now_ns(b->world->sim);
	for (struct backlog_job *job = b->jobs; job < b->jobs + b->job_count; job++)
		if (job->answer_ns && job->answer_ns <= now_ns)
			backlog_answer(
				b, job, backlog_draw(b, 4) ? "+ACK" : failures[backlog_draw(b, COUNT_OF(failures))]);

	const unsigned index = backlog_draw(b, BACKLOG_WORKERS), batch = 1 + backlog_draw(b, 8);
	struct peer *p = &b->workers[index].peer;
	if (backlog_draw(b, 8) == 0)
		backlog_pull(b, index, batch, backlog_draw(b, 3) ? "\"expires\":500000000" : "\"no_wait\":true");
	if (b->has_second_group && p->has_greeted && backlog_draw(b, 30) == 0)
		(void)backlog_pull_from(b, p, "second", "{\"batch\":8,\"expires\":100000000}", second_group_on_answer);
}

/* ---- time ---- */

static void backlog_step(struct backlog *b)
{
	world_step(b->world, false);
	for (unsigned i = 0; i < BACKLOG_WORKERS; i++) client_step(b->world, &b->workers[i].peer);
}

void backlog_wait(struct backlog *b, uint64_t ns)
{
	const uint64_t until = sim_now_ns(b->world->sim) + ns;
	while (sim_now_ns(b->world->sim) < until && !b->world->violation[0]) backlog_step(b);
}

void backlog_await_calls(struct backlog *b)
{
	while ((b->call_count || !b->workers[0].peer.has_greeted) && !b->world->violation[0]) backlog_step(b);
}

static void backlog_disconnect(struct backlog *b)
{
	for (unsigned i = 0; i < BACKLOG_WORKERS; i++)
		if (b->workers[i].peer.c) peer_close(&b->workers[i].peer);
}

void backlog_heal(struct backlog *b, uint64_t rest_ns)
{
	faults_heal(b->world);
	backlog_wait(b, rest_ns);
	world_await(b->world, false, lacks_readiness);
	(void)backlog_await_leader(b);
	backlog_disconnect(b); /* an idle client does not notice that its node has lost power */
	backlog_wait(b, SECONDS(1));
}

void backlog_change_leader(struct backlog *b, bool by_crash)
{
	struct machine *leader = backlog_await_leader(b);
	if (leader && by_crash) {
		machine_switch_off(leader);
		backlog_heal(b, SECONDS(2));
	} else {
		backlog_request(b, "STREAM.LEADER.STEPDOWN", "", "");
		backlog_wait(b, MILLIS(200));
	}
	(void)backlog_await_leader(b);
	backlog_await_calls(b);
}

void backlog_run_random(struct backlog *b, uint64_t ns, struct backlog_troubles troubles)
{
	struct world *w = b->world;
	b->is_random = true;
	b->troubles = troubles;
	for (const uint64_t until = sim_now_ns(w->sim) + ns; sim_now_ns(w->sim) < until && !w->violation[0];) {
		backlog_step(b);
		backlog_work_at_random(b);
		if (backlog_draw(b, 12) == 0) backlog_publish_random(b, 1 + backlog_draw(b, 5));
		if (backlog_draw(b, 150) == 0) backlog_resend(b);
		if (troubles.has_faults && backlog_draw(b, 100) == 0) fault_inject(w);
		if (troubles.has_faults && backlog_draw(b, 200) == 0)
			backlog_request(b, "STREAM.LEADER.STEPDOWN", "", "");
		if (troubles.has_removals && backlog_draw(b, 40) == 0) backlog_remove_jobs(b);
		if (troubles.has_switches && backlog_draw(b, 100) == 0) backlog_switch_setting(b);
	}
	if (troubles.has_faults) backlog_heal(b, LATE_REQUEST_NS);
	backlog_await_calls(b);

	b->is_random = false;
	b->troubles = (struct backlog_troubles) { 0 };
	if (troubles.has_switches) backlog_write_stream(b, "STREAM.UPDATE");
	if (troubles.has_switches) backlog_write_group(b, ".g");
	backlog_resend(b);
	backlog_read_stored(b);
}

/* ---- life cycle ---- */

struct backlog *backlog_open(struct world *w, const char *station, struct backlog_settings settings)
{
	struct backlog *b = NEW(struct backlog);
	b->world = w;
	b->settings = settings;
	b->base = age_draw_base(&w->age);
	(void)snprintf(b->stream, sizeof b->stream, "%s$1", station);
	for (unsigned i = 0; i < BACKLOG_WORKERS; i++) peer_init(&b->workers[i].peer, w->sim, FIRST_PEER + i, NULL);
	backlog_write_stream(b, "STREAM.CREATE");
	backlog_write_group(b, ".g");
	backlog_await_calls(b);
	return b;
}

void backlog_close(struct backlog *b)
{
	backlog_disconnect(b);
	if (!b->world->violation[0]) backlog_request(b, "STREAM.DELETE", "", "");
	mem_free(b);
}
