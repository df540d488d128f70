/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes work`: runs a command for each job of a queue, several at a time. consume.c fetches the jobs and reconnects.
 *
 *   held ──a free slot──> running ──the command exits──────────────> answering ──confirmed──> freed
 *                            └──timeout, lost lease, shutdown──> stopping ──┘
 *
 * An answer is repeated until the server confirms it, also over a new connection, so an outage does not run a finished
 * job again. */
#include "messages/held_message.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

#include "messages/result_file.h"
#include "thebes/consumer_pull.h"
#include "thebes/lease_header.h"
#include "thebes/nak_reason.h"
#include "thebes/stale_acks.h"
#include "thebes/station_queue.h"

enum { CONCURRENCY_MAX = 1000, UNCONFIRMED_MAX = 1000, ANSWER_SENDS_MAX = 300, STATUS_LEASE_LOST = 409 };
#define KILL_AFTER_NS SECONDS(2)   /* from SIGTERM to SIGKILL */
#define LAST_ANSWERS_NS SECONDS(2) /* after that, a shutdown waits so long for confirmations */
#define ANSWER_REPEAT_NS SECONDS(1)
#define START_PAUSE_NS SECONDS(1)  /* after the machine had no room for another process */
#define SAME_SIGNAL_NS MILLIS(100) /* supervisors signal both a process and its group */

enum work_phase { WORK_HELD, WORK_RUNNING, WORK_STOPPING, WORK_ANSWERING };
enum work_stop { STOP_SHUTDOWN, STOP_TIMEOUT, STOP_LEASE_LOST };

struct work_job {
	struct held_message m;
	enum work_phase phase;
	enum work_stop stop;  /* why it is stopping */
	uint64_t number;      /* in the reply subjects of its heartbeats, or of its answer */
	uint64_t deadline_ns; /* running: the job timeout; stopping: SIGKILL; answering: the next send */
	uint64_t timeout_ns;  /* 0: none */
	uint64_t start_by_ns; /* held: a later start needs a lease check; 0: it awaits that */
	pid_t pid;            /* also of its process group */
	bool has_exited;
	int status, error_fd;
	struct buf errors, answer, answer_header;
	unsigned send_count;
};

struct worker_state {
	struct list jobs; /* struct work_job (owned), in the order of arrival */
	uint64_t last_number;
	uint64_t drain_since_ns, drain_until_ns; /* 0: it takes jobs */
	uint64_t paused_until_ns;
	int signal_fd;
	bool has_succeeded, lacks_result_files;
	struct buf problem; /* ends the worker with an error once it has drained */
};

static struct work_job *job_of(struct list *node) { return CONTAINER_OF(node, struct work_job, m.link); }

static uint64_t jobs_count(const struct worker_state *w, enum work_phase first, enum work_phase last)
{
	uint64_t count = 0;
	LIST_EACH (node, &w->jobs) count += job_of(node)->phase >= first && job_of(node)->phase <= last;
	return count;
}

static uint64_t time_after(uint64_t span_ns) { return clock_ns() + u64_min(span_ns, INT64_MAX); }

static void job_close_errors(struct work_job *j)
{
	if (j->error_fd >= 0) (void)close(j->error_fd);
	j->error_fd = -1;
}

static void job_free(struct work_job *j)
{
	job_close_errors(j);
	result_file_remove(&j->m.result_path);
	held_deinit(&j->m);
	buf_deinit(&j->errors);
	buf_deinit(&j->answer);
	buf_deinit(&j->answer_header);
	mem_free(j);
}

static void job_warn(const struct consume_run *t, const struct work_job *j, const char *fmt, ...) printf_like(3, 4);
static void job_warn(const struct consume_run *t, const struct work_job *j, const char *fmt, ...)
{
	struct buf text = { 0 };
	va_list ap;
	buf_append_str(&text, "job ");
	if (t->count > 1) buf_printf(&text, "%u:", stream_partition_number(t->group.parts[j->m.part].stream));
	buf_printf(&text, "%llu of %s, attempt %llu: ", (unsigned long long)j->m.delivery.seq, t->group.station.name,
		(unsigned long long)j->m.delivery.count);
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
	t->work->drain_until_ns = time_after(t->o->drain_ns);
}

/* ---- answers ---- */

/* `verb` is appended to the answer. The new number keeps the reply to a heartbeat from counting as its confirmation. */
static void job_answer(struct consume_run *t, struct work_job *j, const char *verb)
{
	buf_append_str(&j->answer, verb);
	buf_deinit(&j->m.payload);
	result_file_remove(&j->m.result_path);
	j->phase = WORK_ANSWERING;
	j->number = ++t->work->last_number;
	j->deadline_ns = 0;
}

/* Ends the worker, and costs the job no attempt: every other job would fail in the same way. */
static void job_reject_command(struct consume_run *t, struct work_job *j, const char *why)
{
	if (!t->work->problem.n)
		buf_printf(&t->work->problem, "%s cannot be run (%s); its jobs were released without using an attempt",
			t->command[0], why);
	work_begin_drain(t);
	job_answer(t, j, ACK_RETURN);
}

static void job_fail(struct consume_run *t, struct work_job *j, const char *cause /* may be NULL */)
{
	struct buf reason = { 0 }, text = { 0 };
	command_print_error(&reason, j->status, cause, buf_slice(&j->errors));
	command_print_error(&text, j->status, cause, SLICE_NULL);
	if (!cause && WIFEXITED(j->status) && WEXITSTATUS(j->status) == EX_DATAERR) {
		buf_append_str(&j->answer, "+TERM ");
		buf_append_slice(&j->answer, buf_slice(&reason));
		buf_append_str(&text, "; it has failed permanently, and is not retried");
	} else {
		nak_print(&j->answer_header, &j->answer, held_plan_retry(t, &j->m, false, &text), buf_slice(&reason));
	}
	job_warn(t, j, "%s", buf_str(&text));
	job_answer(t, j, "");
	buf_deinit(&reason);
	buf_deinit(&text);
}

static void job_complete(struct consume_run *t, struct work_job *j)
{
	const uint64_t payload_max = t->conn->info.max_payload > 0 ? (uint64_t)t->conn->info.max_payload : 0;
	const char *problem = j->m.result_path.n
				      ? result_file_read(buf_str(&j->m.result_path), payload_max, &j->answer_header)
				      : NULL;
	if (problem) job_warn(t, j, "it is done, but its result is dropped: %s", problem);
	t->work->has_succeeded = true;
	job_answer(t, j, "+ACK");
}

static void job_on_exit(struct consume_run *t, struct work_job *j)
{
	const int code = WIFEXITED(j->status) ? WEXITSTATUS(j->status) : -1;
	/* systemd sends its SIGTERM to the commands too */
	const bool is_interrupted = t->work->drain_since_ns &&
				    (code == EXIT_SIGNAL + SIGTERM || (code < 0 && WTERMSIG(j->status) == SIGTERM));
	if (code == 0) {
		job_complete(t, j);
	} else if (is_interrupted) {
		job_answer(t, j, ACK_RETURN);
	} else if (code == EX_TEMPFAIL) {
		buf_append_str(&j->answer, ACK_RETURN " ");
		duration_print(&j->answer, (int64_t)u64_min(t->o->snooze_ns, INT64_MAX));
		job_answer(t, j, "");
	} else if (!t->work->has_succeeded && command_was_not_run(j->status)) {
		job_reject_command(t, j, "exit code 126 or 127: a program is missing or not executable");
	} else {
		job_fail(t, j, NULL);
	}
}

/* The exit code of a command that was told to stop does not show whether it has done its job. */
static void job_on_stopped(struct consume_run *t, struct work_job *j)
{
	struct buf cause = { 0 };
	if (j->stop != STOP_TIMEOUT) {
		job_answer(t, j, ACK_RETURN);
		return;
	}
	buf_append_str(&cause, "job timeout after ");
	value_print_duration(&cause, j->timeout_ns);
	job_fail(t, j, buf_str(&cause));
	buf_deinit(&cause);
}

static void job_send_answer(struct consume_run *t, struct work_job *j)
{
	if (j->send_count++ == ANSWER_SENDS_MAX) {
		job_warn(t, j, "the server does not confirm its outcome, so it may run again");
		job_free(j);
		return;
	}
	consume_request(t, buf_slice(&j->m.reply), buf_slice(&j->answer_header), buf_slice(&j->answer), j->number);
	j->deadline_ns = time_after(ANSWER_REPEAT_NS);
}

/* ---- commands ---- */

/* Returns 0 or an errno. */
static int job_spawn(struct consume_run *t, struct work_job *j)
{
	int fds[2];
	if (pipe2(fds, O_CLOEXEC) != 0) return errno;
	j->error_fd = fds[0];
	const int error = fcntl(fds[0], F_SETFL, O_NONBLOCK) != 0
				  ? errno
				  : held_start_command(t, &j->m, t->command, fds[1], true, &j->pid);
	(void)close(fds[1]);
	if (error) job_close_errors(j);
	return error;
}

static bool error_is_transient(int error)
{
	return error == EAGAIN || error == ENOMEM || error == EMFILE || error == ENFILE || error == ETXTBSY;
}

/* Many commands have no result, so they run without the file too. */
static void job_create_result_file(struct consume_run *t, struct work_job *j)
{
	const int error = result_file_create(&j->m.result_path);
	if (error && !t->work->lacks_result_files)
		cli_warn(t->o,
			"cannot create a temporary file (%s), so results are lost: set TMPDIR to a writable folder",
			strerror(error));
	t->work->lacks_result_files = error != 0;
}

static void job_start(struct consume_run *t, struct work_job *j)
{
	job_create_result_file(t, j);
	const int error = job_spawn(t, j);
	if (error_is_transient(error)) {
		job_warn(t, j, "the command cannot be started now (%s), so the job is released", strerror(error));
		t->work->paused_until_ns = time_after(START_PAUSE_NS);
		job_answer(t, j, ACK_RETURN);
	} else if (error) {
		job_reject_command(t, j, strerror(error));
	} else {
		struct lease_terms lease;
		j->phase = WORK_RUNNING;
		j->timeout_ns = lease_header_parse(buf_slice(&j->m.header), &lease) ? lease.timeout_ns : 0;
		j->deadline_ns = j->timeout_ns ? time_after(j->timeout_ns) : UINT64_MAX;
	}
}

static void job_stop(struct work_job *j, enum work_stop why)
{
	ASSERT(j->phase == WORK_RUNNING && j->pid > 0);
	(void)kill(-j->pid, SIGTERM);
	j->phase = WORK_STOPPING;
	j->stop = why;
	j->deadline_ns = time_after(KILL_AFTER_NS);
}

static void job_lose(struct consume_run *t, struct work_job *j)
{
	j->m.is_stale = true;
	if (j->phase == WORK_HELD) job_warn(t, j, "its lease has ended meanwhile, so it is not started");
	if (j->phase != WORK_RUNNING) return;
	job_warn(t, j, "the lease is lost, because the job was cancelled or went to another worker; stopping it");
	job_stop(j, STOP_LEASE_LOST);
}

/* A stopping job ends with the last process of its group. */
static void job_watch_command(struct consume_run *t, struct work_job *j)
{
	const uint64_t now_ns = clock_ns();
	const struct worker_state *w = t->work;
	if (j->error_fd >= 0 && !command_forward_errors(j->error_fd, &j->errors)) job_close_errors(j);

	if (j->phase == WORK_RUNNING && j->has_exited) {
		job_on_exit(t, j);
	} else if (j->phase == WORK_RUNNING && now_ns >= j->deadline_ns) {
		job_stop(j, STOP_TIMEOUT);
	} else if (j->phase == WORK_RUNNING && w->drain_since_ns && now_ns >= w->drain_until_ns) {
		job_warn(t, j, "it has not finished before the shutdown; stopping and releasing it");
		job_stop(j, STOP_SHUTDOWN);
	} else if (j->phase == WORK_STOPPING) {
		if (now_ns >= j->deadline_ns) {
			(void)kill(-j->pid, SIGKILL);
			j->deadline_ns = UINT64_MAX;
		}
		if (j->has_exited && (j->deadline_ns == UINT64_MAX || kill(-j->pid, 0) != 0)) job_on_stopped(t, j);
	}
	if (j->phase == WORK_ANSWERING) job_close_errors(j);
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
	const uint64_t count = jobs_count(w, WORK_RUNNING, WORK_RUNNING);
	work_begin_drain(t);
	value_print_duration(&span, t->o->drain_ns);
	if (count)
		cli_warn(t->o, "waiting up to %s for %llu running job%s; another signal stops the commands at once",
			buf_str(&span), (unsigned long long)count, count == 1 ? "" : "s");
	buf_deinit(&span);
}

/* Also reaps the processes that commands have left behind. */
static void work_read_signals(struct consume_run *t)
{
	struct signalfd_siginfo info;
	int status;
	while (read(t->work->signal_fd, &info, sizeof info) > 0)
		if (info.ssi_signo != SIGCHLD) work_on_stop_signal(t);

	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
		LIST_EACH (node, &t->work->jobs) {
			struct work_job *j = job_of(node);
			if (j->pid != pid || j->has_exited) continue;
			j->has_exited = true;
			j->status = status;
		}
	}
}

/* ---- the run ---- */

bool work_open(struct consume_run *t)
{
	struct sigaction hangup;
	sigset_t signals;
	t->work = NEW(struct worker_state);
	list_init(&t->work->jobs);

	(void)sigemptyset(&signals);
	(void)sigaddset(&signals, SIGCHLD);
	(void)sigaddset(&signals, SIGINT);
	(void)sigaddset(&signals, SIGTERM);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN) (void)sigaddset(&signals, SIGHUP);
	(void)signal(SIGCHLD, SIG_DFL);
	(void)sigprocmask(SIG_BLOCK, &signals, NULL);
	(void)prctl(PR_SET_CHILD_SUBREAPER, 1);
	t->work->signal_fd = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
	if (t->work->signal_fd < 0) consume_fail(t, "cannot wait for commands (%s)", strerror(errno));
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
	for (work_advance(t, is_online); jobs_count(w, WORK_RUNNING, WORK_STOPPING); work_advance(t, is_online))
		work_wait(t, false, CONSUME_POLL_MS);

	LIST_EACH_SAFE (node, &w->jobs) {
		job_warn(t, job_of(node), "the server has not confirmed its outcome, so it may run again");
		job_free(job_of(node));
	}
	if (w->problem.n) consume_fail(t, "%s", buf_str(&w->problem));
	if (w->signal_fd >= 0) (void)close(w->signal_fd);
	buf_deinit(&w->problem);
	mem_free(w);
	t->work = NULL;
}

bool work_has_ended(const struct consume_run *t)
{
	const struct worker_state *w = t->work;
	if (!w->drain_since_ns) return false;
	return list_is_empty(&w->jobs) || clock_ns() > w->drain_until_ns + KILL_AFTER_NS + LAST_ANSWERS_NS;
}

uint64_t work_free_slots(const struct consume_run *t)
{
	const struct worker_state *w = t->work;
	if (w->drain_since_ns || clock_ns() < w->paused_until_ns) return 0;
	if (jobs_count(w, WORK_ANSWERING, WORK_ANSWERING) >= UNCONFIRMED_MAX) return 0;
	return t->o->concurrency - u64_min(t->o->concurrency, jobs_count(w, WORK_HELD, WORK_STOPPING));
}

/* Returns the job if it is running here or has succeeded, although the server delivers it again after an outage. */
static struct work_job *work_find_same(const struct worker_state *w, unsigned part, const struct delivery *d)
{
	LIST_EACH (node, &w->jobs) {
		struct work_job *j = job_of(node);
		const bool is_same =
			j->m.part == part && j->m.delivery.seq == d->seq && j->m.delivery.time_ns == d->time_ns;
		const bool stands = j->phase <= WORK_RUNNING || slice_eq(buf_slice(&j->answer), SLICE("+ACK"));
		if (is_same && stands && !j->m.is_stale) return j;
	}
	return NULL;
}

bool work_hold(struct consume_run *t, unsigned part, const struct wire_op *op)
{
	struct delivery d;
	if (!delivery_parse(&d, op->reply)) return false;
	struct work_job *j = work_find_same(t->work, part, &d);
	if (!j && t->work->drain_since_ns) return false;
	if (!j) {
		j = NEW(struct work_job);
		j->error_fd = -1;
		list_push_back(&t->work->jobs, &j->m.link);
	}

	/* The delivery may have waited in the socket since its pull, for example while this process was frozen. */
	const uint64_t pull_age_ns = clock_ns() - t->sources[t->source_count > 1 ? part : 0].opened_ns;
	held_set(&j->m, t, part, op);
	j->start_by_ns = j->m.progress_due_ns - pull_age_ns;
	j->number = ++t->work->last_number;
	if (j->phase == WORK_ANSWERING) j->deadline_ns = 0;
	return true;
}

void work_forget(struct consume_run *t, unsigned part)
{
	LIST_EACH (node, &t->work->jobs)
		if (job_of(node)->m.part == part) job_lose(t, job_of(node));
}

static void job_on_lease_confirmed(const struct consume_run *t, struct work_job *j)
{
	held_schedule_progress(t, &j->m);
	j->start_by_ns = j->m.progress_due_ns;
}

/* Any other status means that the server cannot store the answer now. */
void work_on_reply(struct consume_run *t, uint64_t number, struct slice header)
{
	const unsigned status = header.n ? header_status(header, NULL) : 0;
	const bool is_lost = status == STATUS_LEASE_LOST || answer_is_of_stale_ack(header);
	LIST_EACH (node, &t->work->jobs) {
		struct work_job *j = job_of(node);
		if (j->number != number) continue;
		if (j->phase == WORK_ANSWERING && (status == 0 || is_lost))
			job_free(j);
		else if (is_lost)
			job_lose(t, j);
		else if (j->phase == WORK_HELD && status == 0)
			job_on_lease_confirmed(t, j);
		return;
	}
}

void work_on_rejoin(struct consume_run *t)
{
	LIST_EACH (node, &t->work->jobs) {
		struct work_job *j = job_of(node);
		j->m.progress_due_ns = 0;
		if (j->phase == WORK_ANSWERING) j->deadline_ns = 0;
	}
}

static void job_send(struct consume_run *t, struct work_job *j)
{
	if (j->phase == WORK_ANSWERING) {
		if (clock_ns() >= j->deadline_ns) job_send_answer(t, j);
	} else if (!j->m.is_stale && clock_ns() >= j->m.progress_due_ns) {
		const struct slice check = SLICE(LEASE_HEADER_START LEASE_CHECK "\r\n\r\n");
		consume_request(t, buf_slice(&j->m.reply), check, SLICE("+WPI"), j->number);
		held_schedule_progress(t, &j->m);
	}
}

/* Returns true if another worker cannot have the job yet. Otherwise makes a heartbeat due, whose reply decides. */
static bool job_check_lease(struct work_job *j)
{
	if (clock_ns() < j->start_by_ns) return true;
	if (j->start_by_ns) j->start_by_ns = j->m.progress_due_ns = 0;
	return false;
}

void work_advance(struct consume_run *t, bool is_online)
{
	struct worker_state *w = t->work;
	work_read_signals(t);
	LIST_EACH (node, &w->jobs) {
		struct work_job *j = job_of(node);
		if (j->phase == WORK_RUNNING || j->phase == WORK_STOPPING) job_watch_command(t, j);
	}

	uint64_t busy_count = jobs_count(w, WORK_RUNNING, WORK_STOPPING);
	LIST_EACH_SAFE (node, &w->jobs) {
		struct work_job *j = job_of(node);
		if (j->phase == WORK_HELD && (w->drain_since_ns || j->m.is_stale)) job_answer(t, j, ACK_RETURN);
		if (j->phase == WORK_HELD && is_online && busy_count < t->o->concurrency && job_check_lease(j)) {
			job_start(t, j);
			busy_count += j->phase == WORK_RUNNING;
		}
		if (j->phase == WORK_ANSWERING && j->m.is_stale)
			job_free(j);
		else if (is_online)
			job_send(t, j);
	}
}

void work_wait(struct consume_run *t, bool is_online, uint64_t ms_max)
{
	struct pollfd fds[2 + CONCURRENCY_MAX] = { { .fd = t->work->signal_fd, .events = POLLIN },
		{ .fd = is_online ? t->conn->channel.fd : -1, .events = POLLIN } };
	const uint64_t now_ns = clock_ns();
	uint64_t until_ns = now_ns + MILLIS(ms_max);
	nfds_t count = 2;
	LIST_EACH (node, &t->work->jobs) {
		const struct work_job *j = job_of(node);
		const bool is_answering = j->phase == WORK_ANSWERING;
		ASSERT(j->error_fd < 0 || count < COUNT_OF(fds));
		if (j->error_fd >= 0) fds[count++] = (struct pollfd) { .fd = j->error_fd, .events = POLLIN };
		if (is_answering ? is_online : j->phase != WORK_HELD) until_ns = u64_min(until_ns, j->deadline_ns);
		if (is_online && !is_answering && !j->m.is_stale) until_ns = u64_min(until_ns, j->m.progress_due_ns);
	}
	(void)poll(fds, count, (int)((u64_max(until_ns, now_ns) - now_ns + NS_PER_MS - 1) / NS_PER_MS));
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
	if (given->concurrency == 0 || given->concurrency > CONCURRENCY_MAX)
		return cli_usage_error(given, "--concurrency must be from 1 to %d", CONCURRENCY_MAX);
	if (given->snooze_ns == 0) return cli_usage_error(given, "--snooze must be more than 0s");
	if (!conn->info.thebes.n) return cli_fail(given, "this server is not Thebes: use `thebes consume --exec`");
	if (!program_exists(program))
		return cli_fail(given, "\"%s\" is not found, or not executable%s", program,
			strchr(program, ' ') ? ": no shell runs the command, so write `-- sh -c 'COMMAND'` for that"
					     : "");

	struct options o = *given;
	const char **command = mem_zalloc(o.arg_count * sizeof *command);
	memcpy(command, o.args + 1, (o.arg_count - 1) * sizeof *command);
	o.arg_count = 1;
	o.follow = true;
	o.voice = VOICE_JOB;
	if (!option_is_given(&o, OPTION_group)) o.group = QUEUE_GROUP;
	o.given[OPTION_group] = true;

	const int code = consume_main(conn, &o, command);
	mem_free(command);
	return code;
}
