/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes work`: runs a command for each job of a queue, several at a time. consume.c fetches the jobs and reconnects.
 *
 * An answer is repeated until the server confirms it, also over a new connection, so an outage does not run a finished
 * job again. */
#include "messages/supervisor.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

#include "messages/result_file.h"
#include "thebes/consumer_pull.h"
#include "thebes/lease_header.h"
#include "thebes/nak_reason.h"
#include "thebes/stale_acks.h"
#include "thebes/station_queue.h"

enum { UNCONFIRMED_MAX = 1000, ANSWER_SENDS_MAX = 300, STATUS_LEASE_LOST = 409 };
#define LAST_ANSWERS_NS SECONDS(2) /* after SIGKILL, a shutdown waits so long for confirmations */
#define ANSWER_REPEAT_NS SECONDS(1)
#define START_PAUSE_NS SECONDS(1)  /* after the machine had no room for another process */
#define SAME_SIGNAL_NS MILLIS(100) /* supervisors signal both a process and its group */

struct worker_state {
	uint64_t last_number;
	uint64_t drain_since_ns, drain_until_ns; /* 0: it takes jobs */
	uint64_t paused_until_ns;
	bool lacks_result_files;
	struct buf problem; /* ends the worker with an error once it has drained */
};

static void job_warn(const struct consume_run *t, const struct held_message *j, const char *fmt, ...) printf_like(3, 4);
static void job_warn(const struct consume_run *t, const struct held_message *j, const char *fmt, ...)
{
	struct buf text = { 0 };
	va_list ap;
	buf_append_str(&text, "job @");
	if (t->count > 1) buf_printf(&text, "%u:", stream_partition_number(t->group.parts[j->part].stream));
	buf_printf(&text, "%llu of %s, attempt %llu: ", (unsigned long long)j->delivery.seq, t->group.station.name,
		(unsigned long long)j->delivery.count);
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);
	cli_warn(t->o, "%s", buf_str(&text));
	buf_deinit(&text);
}

static void work_begin_drain(struct consume_run *t)
{
	if (t->work->drain_since_ns) return;
	t->work->drain_since_ns = clock_ns();
	t->work->drain_until_ns = time_after(option_number(t->o, "drain"));
}

/* ---- answers ---- */

/* `verb` is appended to the answer. The new number keeps the reply to a heartbeat from counting as its confirmation. */
static void job_answer(struct consume_run *t, struct held_message *j, const char *verb)
{
	buf_append_str(&j->answer, verb);
	buf_deinit(&j->payload);
	result_file_remove(&j->result_path);
	result_file_remove(&j->progress_path);
	j->phase = HELD_ANSWERING;
	j->number = ++t->work->last_number;
	j->deadline_ns = 0;
}

/* Ends the worker, and costs the job no attempt: every other job would fail in the same way. */
static void job_reject_command(struct consume_run *t, struct held_message *j, const char *why)
{
	if (!t->work->problem.n)
		buf_printf(&t->work->problem, "%s cannot be run (%s); its jobs were released without using an attempt",
			t->command[0], why);
	work_begin_drain(t);
	job_answer(t, j, ACK_RETURN);
}

static void job_fail(
	struct consume_run *t, struct held_message *j, const char *cause /* may be NULL */, bool is_permanent)
{
	struct buf reason = { 0 }, text = { 0 };
	command_print_error(&reason, j->status, cause, buf_slice(&j->errors));
	command_print_error(&text, j->status, cause, SLICE_NULL);
	if (is_permanent) {
		buf_append_str(&j->answer, "+TERM ");
		buf_append_slice(&j->answer, buf_slice(&reason));
		buf_append_str(&text, "; it has failed permanently, and is not retried");
	} else {
		nak_print(&j->answer_header, &j->answer, held_plan_retry(t, j, &text), buf_slice(&reason));
	}
	job_warn(t, j, "%s", buf_str(&text));
	job_answer(t, j, "");
	buf_deinit(&reason);
	buf_deinit(&text);
}

static void job_complete(struct consume_run *t, struct held_message *j)
{
	const uint64_t payload_max = t->conn->info.max_payload > 0 ? (uint64_t)t->conn->info.max_payload : 0;
	const char *problem =
		j->result_path.n ? result_file_read(buf_str(&j->result_path), payload_max, &j->answer_header) : NULL;
	if (problem) job_warn(t, j, "it is done, but its result is dropped: %s", problem);
	job_answer(t, j, "+ACK");
}

static void job_time_out(struct consume_run *t, struct held_message *j)
{
	struct buf cause = { 0 };
	buf_append_str(&cause, "job timeout after ");
	value_print_duration(&cause, j->timeout_ns);
	job_fail(t, j, buf_str(&cause), false);
	buf_deinit(&cause);
}

/* systemd sends its SIGTERM to the commands too. */
static bool job_is_interrupted(const struct consume_run *t, const struct held_message *j)
{
	const int signum = WIFEXITED(j->status) ? WEXITSTATUS(j->status) - EXIT_SIGNAL : WTERMSIG(j->status);
	return t->work->drain_since_ns && signum == SIGTERM;
}

static void job_on_exit(struct consume_run *t, struct held_message *j, enum command_outcome outcome)
{
	if (outcome == COMMAND_SUCCEEDED) {
		job_complete(t, j);
	} else if (outcome == COMMAND_STOPPED && j->stop == STOP_TIMEOUT) {
		job_time_out(t, j);
	} else if (outcome == COMMAND_STOPPED || job_is_interrupted(t, j)) {
		job_answer(t, j, ACK_RETURN);
	} else if (outcome == COMMAND_SNOOZED) {
		buf_append_str(&j->answer, ACK_RETURN " ");
		duration_print(&j->answer, (int64_t)u64_min(option_number(t->o, "snooze"), INT64_MAX));
		job_answer(t, j, "");
	} else if (outcome == COMMAND_UNUSABLE) {
		job_reject_command(t, j, "exit code 126 or 127: a program is missing or not executable");
	} else {
		job_fail(t, j, NULL, outcome == COMMAND_FAILED_PERMANENTLY);
	}
}

static void job_send_answer(struct consume_run *t, struct held_message *j)
{
	if (j->send_count++ == ANSWER_SENDS_MAX) {
		job_warn(t, j, "the server does not confirm its outcome, so it may run again");
		held_free(j);
		return;
	}
	consume_request(t, buf_slice(&j->reply), buf_slice(&j->answer_header), buf_slice(&j->answer), j->number);
	j->deadline_ns = time_after(ANSWER_REPEAT_NS);
}

/* ---- commands ---- */

static bool error_is_transient(int error)
{
	return error == EAGAIN || error == ENOMEM || error == EMFILE || error == ENFILE || error == ETXTBSY;
}

/* Many commands have no result, so they run without the file too. */
static void job_create_result_file(struct consume_run *t, struct held_message *j)
{
	int error = result_file_create(&j->result_path);
	if (!error) error = result_file_create(&j->progress_path);
	if (error && !t->work->lacks_result_files)
		cli_warn(t->o,
			"cannot create a temporary file (%s), so results are lost: set TMPDIR to a writable folder",
			strerror(error));
	t->work->lacks_result_files = error != 0;
}

static void job_start(struct consume_run *t, struct held_message *j)
{
	struct lease_terms lease;
	j->timeout_ns = lease_header_parse(buf_slice(&j->header), &lease) ? lease.timeout_ns : 0;
	job_create_result_file(t, j);

	const int error = supervisor_start(t, j, t->command);
	if (error_is_transient(error)) {
		job_warn(t, j, "the command cannot be started now (%s), so the job is released", strerror(error));
		t->work->paused_until_ns = time_after(START_PAUSE_NS);
		job_answer(t, j, ACK_RETURN);
	} else if (error) {
		job_reject_command(t, j, strerror(error));
	}
}

static void job_lose(struct consume_run *t, struct held_message *j)
{
	j->is_stale = true;
	if (j->phase == HELD_WAITING) job_warn(t, j, "its lease has ended meanwhile, so it is not started");
	if (j->phase != HELD_RUNNING) return;
	job_warn(t, j, "the lease is lost, because the job was cancelled or went to another worker; stopping it");
	supervisor_stop(j, STOP_LEASE_LOST);
}

static void work_stop_late_jobs(struct consume_run *t)
{
	if (!t->work->drain_since_ns || clock_ns() < t->work->drain_until_ns) return;
	LIST_EACH (node, &t->supervisor.held) {
		struct held_message *j = held_of(node);
		if (j->phase != HELD_RUNNING) continue;
		job_warn(t, j, "it has not finished before the shutdown; stopping and releasing it");
		supervisor_stop(j, STOP_SHUTDOWN);
	}
}

/* ---- signals ---- */

static void work_on_stop_signal(struct consume_run *t)
{
	struct worker_state *w = t->work;
	if (w->drain_since_ns) {
		if (clock_ns() - w->drain_since_ns > SAME_SIGNAL_NS)
			w->drain_until_ns = u64_min(w->drain_until_ns, clock_ns());
		return;
	}

	struct buf span = { 0 };
	const uint64_t count = held_count(t, HELD_RUNNING, HELD_RUNNING);
	work_begin_drain(t);
	value_print_duration(&span, option_number(t->o, "drain"));
	if (count)
		cli_warn(t->o, "waiting up to %s for %llu running job%s; another signal stops the commands at once",
			buf_str(&span), (unsigned long long)count, count == 1 ? "" : "s");
	buf_deinit(&span);
}

/* ---- the run ---- */

bool work_open(struct consume_run *t)
{
	static const struct supervisor_policy policy = { .permanent_code = EX_DATAERR,
		.snooze_code = EX_TEMPFAIL,
		.on_exit = job_on_exit,
		.on_stop_signal = work_on_stop_signal };
	t->work = NEW(struct worker_state);
	supervisor_open(t, &policy);
	if (stop_signal()) work_begin_drain(t);
	return consume_check_explicit_acks(t, "a worker");
}

/* After an error, commands may still run. Their jobs cannot be kept any more, so they are stopped at once. */
void work_close(struct consume_run *t)
{
	struct worker_state *w = t->work;
	const bool is_online = t->rejoin != REJOIN_CONNECT;
	work_begin_drain(t);
	w->drain_until_ns = 0;
	for (work_advance(t, is_online); held_count(t, HELD_RUNNING, HELD_STOPPING); work_advance(t, is_online))
		supervisor_wait(t, false, CONSUME_POLL_MS);

	LIST_EACH_SAFE (node, &t->supervisor.held) {
		job_warn(t, held_of(node), "the server has not confirmed its outcome, so it may run again");
		held_free(held_of(node));
	}
	if (w->problem.n) consume_fail(t, "%s", buf_str(&w->problem));
	supervisor_close(t);
	buf_deinit(&w->problem);
	mem_free(w);
	t->work = NULL;
}

bool work_has_ended(const struct consume_run *t)
{
	const struct worker_state *w = t->work;
	if (!w->drain_since_ns) return false;
	return list_is_empty(&t->supervisor.held) ||
	       clock_ns() > w->drain_until_ns + SUPERVISOR_KILL_AFTER_NS + LAST_ANSWERS_NS;
}

uint64_t work_free_slots(const struct consume_run *t)
{
	const uint64_t slots = option_number(t->o, "concurrency");
	const struct worker_state *w = t->work;
	if (w->drain_since_ns || clock_ns() < w->paused_until_ns) return 0;
	if (held_count(t, HELD_ANSWERING, HELD_ANSWERING) >= UNCONFIRMED_MAX) return 0;
	return slots - u64_min(slots, held_count(t, HELD_WAITING, HELD_STOPPING));
}

/* Returns the job if it is running here or has succeeded, although the server delivers it again after an outage. */
static struct held_message *work_find_same(const struct consume_run *t, unsigned part, const struct delivery *d)
{
	LIST_EACH (node, &t->supervisor.held) {
		struct held_message *j = held_of(node);
		const bool is_same = j->part == part && j->delivery.seq == d->seq && j->delivery.time_ns == d->time_ns;
		const bool stands = j->phase <= HELD_RUNNING || slice_eq(buf_slice(&j->answer), SLICE("+ACK"));
		if (is_same && stands && !j->is_stale) return j;
	}
	return NULL;
}

bool work_hold(struct consume_run *t, unsigned part, const struct wire_op *op)
{
	struct delivery d;
	if (!delivery_parse(&d, op->reply)) return false;
	struct held_message *j = work_find_same(t, part, &d);
	if (!j && t->work->drain_since_ns) return false;
	if (!j) j = held_new(t);

	/* The delivery may have waited in the socket since its pull, for example while this process was frozen. */
	const uint64_t pull_age_ns = clock_ns() - t->sources[t->source_count > 1 ? part : 0].opened_ns;
	held_set(j, t, part, op);
	j->start_by_ns = j->progress_due_ns - pull_age_ns;
	j->number = ++t->work->last_number;
	if (j->phase == HELD_ANSWERING) j->deadline_ns = 0;
	return true;
}

void work_forget(struct consume_run *t, unsigned part)
{
	LIST_EACH (node, &t->supervisor.held)
		if (held_of(node)->part == part) job_lose(t, held_of(node));
}

static void job_on_lease_confirmed(const struct consume_run *t, struct held_message *j)
{
	held_schedule_progress(t, j);
	j->start_by_ns = j->progress_due_ns;
}

/* Any other status means that the server cannot store the answer now. */
void work_on_reply(struct consume_run *t, uint64_t number, struct slice header)
{
	const unsigned status = header.n ? header_status(header, NULL) : 0;
	const bool is_lost = status == STATUS_LEASE_LOST || answer_is_of_stale_ack(header);
	LIST_EACH (node, &t->supervisor.held) {
		struct held_message *j = held_of(node);
		if (j->number != number) continue;
		if (j->phase == HELD_ANSWERING && (status == 0 || is_lost))
			held_free(j);
		else if (is_lost)
			job_lose(t, j);
		else if (j->phase == HELD_WAITING && status == 0)
			job_on_lease_confirmed(t, j);
		return;
	}
}

void work_on_rejoin(struct consume_run *t)
{
	LIST_EACH (node, &t->supervisor.held) {
		struct held_message *j = held_of(node);
		j->progress_due_ns = 0;
		if (j->phase == HELD_ANSWERING) j->deadline_ns = 0;
	}
}

static void job_send(struct consume_run *t, struct held_message *j)
{
	if (j->phase == HELD_ANSWERING) {
		if (clock_ns() >= j->deadline_ns) job_send_answer(t, j);
	} else if (!j->is_stale && clock_ns() >= j->progress_due_ns) {
		struct buf header = { 0 };
		(void)header_append(&header, SLICE(LEASE_HEADER), SLICE(LEASE_CHECK));
		if (j->progress_path.n) progress_file_read(buf_str(&j->progress_path), &header);
		consume_request(t, buf_slice(&j->reply), buf_slice(&header), SLICE("+WPI"), j->number);
		held_schedule_progress(t, j);
		buf_deinit(&header);
	}
}

/* Returns true if another worker cannot have the job yet. Otherwise makes a heartbeat due, whose reply decides. */
static bool job_check_lease(struct held_message *j)
{
	if (clock_ns() < j->start_by_ns) return true;
	if (j->start_by_ns) j->start_by_ns = j->progress_due_ns = 0;
	return false;
}

void work_advance(struct consume_run *t, bool is_online)
{
	struct worker_state *w = t->work;
	supervisor_advance(t);
	work_stop_late_jobs(t);

	uint64_t busy_count = held_count(t, HELD_RUNNING, HELD_STOPPING);
	LIST_EACH_SAFE (node, &t->supervisor.held) {
		struct held_message *j = held_of(node);
		if (j->phase == HELD_WAITING && (w->drain_since_ns || j->is_stale)) job_answer(t, j, ACK_RETURN);
		if (j->phase == HELD_WAITING && is_online && busy_count < option_number(t->o, "concurrency") &&
			job_check_lease(j)) {
			job_start(t, j);
			busy_count += j->phase == HELD_RUNNING;
		}
		if (j->phase == HELD_ANSWERING && j->is_stale)
			held_free(j);
		else if (is_online)
			job_send(t, j);
	}
}

/* ---- the command line ---- */

static bool program_is_at(const char *path) { return access(path, X_OK) == 0; }

/* Finds a typing error at once, also while the queue is empty. */
static bool program_exists(const char *name)
{
	const char *path = getenv("PATH");
	if (strchr(name, '/')) return program_is_at(name);
	if (!path) return true; /* exec has a default */

	struct buf file = { 0 };
	bool is_found = false;
	for (const char *at = path; at && !is_found; at = strchr(at, ':') ? strchr(at, ':') + 1 : NULL) {
		const int n = (int)strcspn(at, ":");
		buf_clear(&file);
		buf_printf(&file, "%.*s%s%s", n, at, n ? "/" : "", name);
		is_found = *name && program_is_at(buf_str(&file));
	}
	buf_deinit(&file);
	return is_found;
}

int cli_work(struct nats_conn *conn, const struct options *given)
{
	const char *program = given->args[1];
	if (option_number(given, "concurrency") == 0 || option_number(given, "concurrency") > COMMANDS_MAX)
		return cli_usage_error(given, "--concurrency must be from 1 to %d", COMMANDS_MAX);
	if (option_number(given, "snooze") == 0) return cli_usage_error(given, "--snooze must be more than 0s");
	if (!conn->info.thebes.n) return cli_fail(given, "this server is not Thebes: use `thebes consume --exec`");
	if (!program_exists(program))
		return cli_fail(given, "\"%s\" is not found, or not executable%s", program,
			strchr(program, ' ') ? ": no shell runs the command, so write `-- sh -c 'COMMAND'` for that"
					     : "");

	struct options o = *given;
	const char **command = mem_zalloc(o.arg_count * sizeof *command);
	memcpy(command, o.args + 1, (o.arg_count - 1) * sizeof *command);
	o.arg_count = 1;

	const struct consume_options own = {
		.group = option_is_given(&o, "group") ? option_text(&o, "group") : QUEUE_GROUP,
		.exec = "",
		.where = "",
		.is_group_given = true,
		.follow = true,
	};
	const int code = consume_main(conn, &o, own, command);
	mem_free(command);
	return code;
}
