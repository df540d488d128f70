/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes of queue_sim, the connections to them, and the history that a mismatch prints. */
#include "sim/queue/queue_world.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define STORE "jetstream { store_dir: \"data\" }\njournal { slot_size: 1MB, slot_count: 4 }\n"
#define CLUSTER                                                                                                        \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"                                      \
	"healing { balance_leaders: false }\n"

int64_t world_now_ms(const struct world *w) { return (int64_t)(sim_now_ns(w->bed.sim) / MILLIS(1)); }

unsigned world_draw(struct world *w, unsigned bound) { return (unsigned)sim_below(w->bed.sim, bound); }

/* ---- the history ---- */

static void history_append(struct world *w, const char *prefix, const char *format, va_list arguments)
{
	const size_t from = w->history.n;
	buf_printf(&w->history, "%9.3f %s", (double)world_now_ms(w) / 1000, prefix);
	buf_vprintf(&w->history, format, arguments);
	buf_append_byte(&w->history, '\n');
	if (w->is_traced) (void)fputs(buf_str(&w->history) + from, stderr);
}

void world_note(struct world *w, const char *format, ...)
{
	va_list arguments;
	va_start(arguments, format);
	history_append(w, "", format, arguments);
	va_end(arguments);
}

void world_fail(struct world *w, const char *format, ...)
{
	const size_t mismatch_at = w->history.n;
	va_list arguments;
	va_start(arguments, format);
	history_append(w, "MISMATCH: ", format, arguments);
	va_end(arguments);

	const char *history = buf_str(&w->history);
	(void)printf("%.*sthe last answer: %s\nseed %" PRIu64 " | %s", (int)mismatch_at, history, buf_str(&w->answer),
		sim_seed(w->bed.sim), history + mismatch_at);
	(void)fflush(stdout);
	_exit(1); /* as a seed that returns a violation to sim_batch */
}

/* ---- requests ---- */

static unsigned message_status(const struct wire_op *op)
{
	uint64_t status;
	const bool has_status = op->header.n && slice_to_u64(slice_first(slice_from(op->header, 9), 3), &status) == OK;
	return has_status ? (unsigned)status : 0;
}

static void world_on_answer(struct peer_call *call, const struct wire_op *op)
{
	struct world *w = call->a;
	w->is_answered = true;
	w->status = op ? message_status(op) : 408;
	if (!op || !op->payload.n) return;
	buf_append_slice(&w->answer, op->payload);
	w->json = json_loads(buf_str(&w->answer), 0, nullptr);
}

void world_send(struct queue_client *from, const char *subject, const char *headers, const char *body)
{
	struct world *w = from->world;
	w->is_answered = false;
	buf_clear(&w->answer);
	json_decref(w->json);
	w->json = nullptr;

	struct buf block = {};
	if (*headers) buf_printf(&block, "NATS/1.0\r\n%s\r\n", headers);
	struct peer_call *call = peer_call(&from->peer, slice_of_str(subject), buf_slice(&block), slice_of_str(body),
		SECONDS(2), world_on_answer, 0);
	call->a = w;
	buf_deinit(&block);
}

bool world_await(struct world *w)
{
	while (!w->is_answered) world_run(w, 1);
	return !w->status && !json_get_field(w->json, "error");
}

bool world_ask(struct world *w, const char *subject, const char *body_format, ...)
{
	struct buf body = {};
	va_list arguments;
	va_start(arguments, body_format);
	buf_vprintf(&body, body_format, arguments);
	va_end(arguments);
	world_send(&w->admin, subject, "", buf_str(&body));
	buf_deinit(&body);
	return world_await(w);
}

bool world_names_by_id(const struct world *w, const struct model_job *job)
{
	const struct model_job *owner = model_id_owner(&w->model, job->add.id);
	return job->has_id && (!owner || owner == job);
}

const char *world_job_address(const struct world *w, const struct model_job *job, char (*text)[64])
{
	if (world_names_by_id(w, job))
		(void)snprintf(*text, sizeof *text, "\"job_id\":\"id-%u\"", job->add.id);
	else
		(void)snprintf(*text, sizeof *text, "\"job\":\"1:%" PRIu64 "\"", w->seqs[job - w->model.jobs]);
	return *text;
}

/* ---- workers ---- */

/* The subject is $JS.ACK.<stream>.<group>.<attempt>.<sequence>.<order>.<time>.<pending>. */
static uint64_t ack_subject_number(const char *subject, unsigned token)
{
	for (; token && *subject; subject++) token -= *subject == '.';
	return strtoull(subject, nullptr, 10);
}

static void worker_on_message(struct peer_call *call, const struct wire_op *op)
{
	struct queue_client *worker = call->a;
	struct world *w = worker->world;
	if (!op || message_status(op)) {
		worker->wanted = 0;
		return;
	}

	uint64_t job;
	if (!worker->wanted || slice_to_u64(op->payload, &job) != OK || w->arrival_count == ARRIVALS_MAX)
		world_fail(w, "a worker gets \"%.*s\", which it has not asked for", SLICE_FMT(op->payload));
	worker->wanted--;
	struct receipt *r = &w->arrivals[w->arrival_count++];
	*r = (struct receipt) { .worker = worker, .job = (unsigned)job };
	(void)snprintf(r->ack_subject, sizeof r->ack_subject, "%.*s", SLICE_FMT(op->reply));
	r->attempt = (unsigned)ack_subject_number(r->ack_subject, 4);
	r->seq = ack_subject_number(r->ack_subject, 5);
	r->order = ack_subject_number(r->ack_subject, 6);
}

void worker_connect(struct queue_client *worker)
{
	struct world *w = worker->world;
	if (worker->peer.is_open) return;
	worker->node = world_draw(w, w->bed.node_count);
	worker->connection = ++w->connection_count;
	peer_init(&worker->peer, w->bed.sim, worker->connection, sim_node_host(w->bed.nodes[worker->node].machine));
	peer_connect(&worker->peer);

	char inbox[32];
	(void)snprintf(inbox, sizeof inbox, "jobs.%u", worker->connection);
	worker->inbox = peer_subscribe(&worker->peer, slice_of_str(inbox), SECONDS(86400), worker_on_message);
	worker->inbox->a = worker;
	world_run(w, 10);
}

void worker_close(struct queue_client *worker, bool is_orderly)
{
	if (is_orderly) {
		peer_call_end(worker->inbox);
		world_run(worker->world, 10);
	}
	peer_close(&worker->peer);
	worker->wanted = 0;
	model_disconnect(&worker->world->model, worker->connection, is_orderly);
}

void worker_pull(struct queue_client *worker, unsigned count, int64_t expires_ms)
{
	char body[80], line[200];
	const int n = snprintf(body, sizeof body, "{\"batch\":%u,\"expires\":%" PRId64 "000000}", count, expires_ms);
	(void)snprintf(line, sizeof line, "PUB $JS.API.CONSUMER.MSG.NEXT.q.workers jobs.%u %d\r\n%s\r\n",
		worker->connection, n, body);
	sim_client_send(worker->peer.c, slice_of_str(line));
	worker->wanted = count;
	worker->pull_ends_ms = world_now_ms(worker->world) + expires_ms + MODEL_SLACK_MS / 2;
}

bool world_has_pull(const struct world *w)
{
	for (unsigned i = 0; i < WORKER_COUNT; i++)
		if (w->workers[i].wanted) return true;
	return false;
}

/* ---- nodes ---- */

static void worker_poll(struct queue_client *worker)
{
	if (worker->peer.is_open && !peer_poll(&worker->peer)) worker_close(worker, false);
	/* A pull that expires while there is no leader gets no status. */
	if (world_now_ms(worker->world) > worker->pull_ends_ms) worker->wanted = 0;
}

void world_run(struct world *w, int64_t ms)
{
	sim_run_for(w->bed.sim, MILLIS((uint64_t)ms));
	worker_poll(&w->admin);
	for (unsigned i = 0; i < WORKER_COUNT; i++) worker_poll(&w->workers[i]);
}

/* No stalls, and equal clocks, so that the model can be strict about times. */
void world_boot(struct world *w, unsigned node_count, const char *bug)
{
	struct bed *b = &w->bed;
	b->bug = bug;
	sim_net(b->sim)->spike_ppm = 0;
	for (unsigned i = 0; i < node_count; i++) {
		bed_boot(b, node_count > 1 ? STORE CLUSTER : STORE);
		struct sim_node *machine = b->nodes[i].machine;
		sim_disk(machine)->stall_ppm = 0;
		sim_node_wall_jump(
			machine, io_wall_ns(sim_node_io(b->nodes[0].machine)) - io_wall_ns(sim_node_io(machine)));
	}
	sim_run_for(b->sim, SECONDS(5));

	w->admin.world = w;
	for (unsigned i = 0; i < WORKER_COUNT; i++) w->workers[i].world = w;
	worker_connect(&w->admin);
}
