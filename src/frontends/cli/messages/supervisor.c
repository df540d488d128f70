/* SPDX-License-Identifier: Apache-2.0 */
#include "messages/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "thebes/base/error_text.h"
#include "thebes/dead_letters.h"

enum { SHELL_CANNOT_EXECUTE = 126, SHELL_NOT_FOUND = 127 };
enum { ERROR_TAIL_BYTES = 16 * 1024 /* a whole stack trace, whose first line may name the exception */ };
enum { ERROR_READS_MAX = 64 };

static bool supervisor_detaches(const struct supervisor *s) { return s->policy->on_stop_signal != NULL; }

static void supervisor_close_fd(int *fd)
{
	if (*fd >= 0) (void)close(*fd);
	*fd = -1;
}

/* ---- standard error ---- */

static void tail_drop_start(struct buf *tail)
{
	const struct slice mark = SLICE(ERROR_CUT_MARK);
	size_t at = tail->n - ERROR_TAIL_BYTES + mark.n;
	for (unsigned i = 0; i < 3 && (tail->p[at] & 0xc0) == 0x80; i++) at++; /* not inside a character of UTF-8 */
	buf_consume(tail, at - mark.n);
	memcpy(tail->p, mark.p, mark.n);
}

/* A process that a command leaves behind may write for ever, so the number of reads is limited. Returns false at
 * the end of the pipe. */
static bool command_forward_errors(int fd, struct buf *tail)
{
	uint8_t part[16 * KIB];
	ssize_t n = -1;
	for (unsigned i = 0; i < ERROR_READS_MAX && (n = read(fd, part, sizeof part)) > 0; i++) {
		(void)!fwrite(part, 1, (size_t)n, stderr);
		buf_append(tail, part, (size_t)n);
		if (tail->n > ERROR_TAIL_BYTES) tail_drop_start(tail);
	}
	return n != 0;
}

void command_print_error(struct buf *to, int status, const char *cause, struct slice tail)
{
	const size_t start = to->n;
	while (tail.n && tail.p[0] <= ' ') tail = slice_from(tail, 1);
	while (tail.n && tail.p[tail.n - 1] <= ' ') tail.n--;
	if (cause)
		buf_append_str(to, cause);
	else if (WIFEXITED(status))
		buf_printf(to, "exit code %d", WEXITSTATUS(status));
	else
		buf_printf(to, "signal %d", WTERMSIG(status));

	if (tail.n) buf_append_str(to, ": ");
	error_text_fit(to, tail, DEAD_REASON_BYTES_MAX - (to->n - start));
}

/* Returns 0 or an errno. The caller closes `fds` in both cases. */
static int error_pipe_open(int fds[2])
{
	return pipe2(fds, O_CLOEXEC) == 0 && fcntl(fds[0], F_SETFL, O_NONBLOCK) == 0 ? 0 : errno;
}

/* ---- starting the command ---- */

/* Returns a file in memory with the payload, or -1 with errno. Unlike a pipe, it needs no writer. */
static int command_input_open(struct slice payload)
{
	int fd = memfd_create("message", MFD_CLOEXEC);
	for (size_t at = 0; fd >= 0 && at < payload.n;) {
		ssize_t n = pwrite(fd, payload.p + at, payload.n - at, (off_t)at);
		if (n > 0) at += (size_t)n;
		if (n > 0 || errno == EINTR) continue;
		int error = errno;
		(void)close(fd);
		errno = error;
		return -1;
	}
	return fd;
}

struct launch {
	char **argv, **environment;
	int input_fd, error_fd;
	pid_t parent; /* 0: the command is not detached */
};

/* Runs in the child. Returns an errno. */
static int launch_exec(const struct launch *l)
{
	sigset_t none;
	if (l->parent && (setsid() < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) != 0)) return errno;
	if (l->parent && getppid() != l->parent) return ESRCH;
	if (dup2(l->input_fd, STDIN_FILENO) < 0 || dup2(l->error_fd, STDERR_FILENO) < 0) return errno;

	(void)signal(SIGPIPE, SIG_DFL);
	if (l->parent) (void)signal(SIGTERM, SIG_DFL);
	(void)sigemptyset(&none);
	(void)sigprocmask(SIG_SETMASK, &none, NULL);
	(void)execvpe(l->argv[0], l->argv, l->environment);
	return errno;
}

/* posix_spawn cannot tie the life of a child to its parent. The pipe closes without data if the command has started. */
static int launch_fork(const struct launch *l, pid_t *child)
{
	int report[2], error = 0;
	if (pipe2(report, O_CLOEXEC) != 0) return errno;
	const pid_t pid = fork();
	if (pid == 0) {
		error = launch_exec(l);
		(void)!write(report[1], &error, sizeof error);
		_exit(SHELL_NOT_FOUND);
	}
	if (pid < 0) error = errno;
	(void)close(report[1]);

	while (pid > 0 && read(report[0], &error, sizeof error) < 0 && errno == EINTR) continue;
	while (pid > 0 && error && waitpid(pid, NULL, 0) < 0 && errno == EINTR) continue;
	(void)close(report[0]);
	if (!error) *child = pid;
	return error;
}

static int command_launch(const struct consume_run *t, struct held_message *m, const char *const *argv, int error_fd)
{
	struct buf variables = { 0 };
	size_t count = 0;
	while (argv[count]) count++;
	struct launch l = { .argv = mem_dup(argv, (count + 1) * sizeof *argv), /* exec wants them without const */
		.environment = held_environment_new(t, m, &variables),
		.error_fd = error_fd,
		.parent = supervisor_detaches(&t->supervisor) ? getpid() : 0 };

	l.input_fd = command_input_open(buf_slice(&m->payload));
	const int error = l.input_fd < 0 ? errno : launch_fork(&l, &m->pid);
	supervisor_close_fd(&l.input_fd);
	mem_free(l.argv);
	mem_free(l.environment);
	buf_deinit(&variables);
	return error;
}

int supervisor_start(struct consume_run *t, struct held_message *m, const char *const *argv)
{
	const int *shared = t->supervisor.error_fds;
	int fds[2] = { -1, -1 }, error = 0;
	ASSERT(m->phase == HELD_WAITING);
	if (supervisor_detaches(&t->supervisor))
		error = error_pipe_open(fds);
	else if ((fds[0] = fcntl(shared[0], F_DUPFD_CLOEXEC, 0)) < 0)
		error = errno;

	if (!error) error = command_launch(t, m, argv, fds[1] >= 0 ? fds[1] : shared[1]);
	supervisor_close_fd(&fds[1]);
	if (error) {
		supervisor_close_fd(&fds[0]);
		return error;
	}

	m->phase = HELD_RUNNING;
	m->error_fd = fds[0];
	m->deadline_ns = m->timeout_ns ? time_after(m->timeout_ns) : UINT64_MAX;
	return 0;
}

/* ---- the end of a command ---- */

void supervisor_stop(struct held_message *m, enum held_stop why)
{
	ASSERT(m->phase == HELD_RUNNING && m->pid > 0);
	(void)kill(-m->pid, SIGTERM);
	m->phase = HELD_STOPPING;
	m->stop = why;
	m->deadline_ns = time_after(SUPERVISOR_KILL_AFTER_NS);
}

static enum command_outcome command_outcome_of(const struct supervisor *s, const struct held_message *m)
{
	const int code = WIFEXITED(m->status) ? WEXITSTATUS(m->status) : -1;
	if (m->phase == HELD_STOPPING) return COMMAND_STOPPED;
	if (code == 0) return COMMAND_SUCCEEDED;
	if (code == s->policy->permanent_code) return COMMAND_FAILED_PERMANENTLY;
	if (code == s->policy->snooze_code) return COMMAND_SNOOZED;

	/* A mistyped command would use up the deliveries of every message. */
	const bool was_not_run = code == SHELL_CANNOT_EXECUTE || code == SHELL_NOT_FOUND;
	return was_not_run && !s->has_succeeded ? COMMAND_UNUSABLE : COMMAND_FAILED;
}

/* A stopping command ends with the last process of its group. */
static bool command_has_ended(const struct held_message *m)
{
	if (!m->has_exited) return false;
	return m->phase == HELD_RUNNING || m->deadline_ns == UINT64_MAX || kill(-m->pid, 0) != 0;
}

static void command_watch(struct consume_run *t, struct held_message *m)
{
	struct supervisor *s = &t->supervisor;
	const bool is_late = clock_ns() >= m->deadline_ns;
	if (m->error_fd >= 0 && !command_forward_errors(m->error_fd, &m->errors)) supervisor_close_fd(&m->error_fd);
	if (m->phase == HELD_STOPPING && is_late) {
		(void)kill(-m->pid, SIGKILL);
		m->deadline_ns = UINT64_MAX;
	}

	if (command_has_ended(m)) {
		const enum command_outcome outcome = command_outcome_of(s, m);
		s->has_succeeded |= outcome == COMMAND_SUCCEEDED;
		supervisor_close_fd(&m->error_fd);
		s->policy->on_exit(t, m, outcome);
	} else if (m->phase == HELD_RUNNING && is_late) {
		supervisor_stop(m, STOP_TIMEOUT);
	}
}

/* Also reaps the processes that commands have left behind. */
static void supervisor_read_signals(struct consume_run *t)
{
	struct signalfd_siginfo info;
	int status;
	while (read(t->supervisor.signal_fd, &info, sizeof info) > 0)
		if (info.ssi_signo != SIGCHLD) t->supervisor.policy->on_stop_signal(t);

	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
		LIST_EACH (node, &t->supervisor.held) {
			struct held_message *m = held_of(node);
			if (m->pid != pid || m->has_exited) continue;
			m->has_exited = true;
			m->status = status;
		}
	}
}

/* ---- the run ---- */

void supervisor_open(struct consume_run *t, const struct supervisor_policy *policy)
{
	struct supervisor *s = &t->supervisor;
	struct sigaction hangup;
	sigset_t signals;
	s->policy = policy;
	s->error_fds[0] = s->error_fds[1] = -1;

	(void)sigemptyset(&signals);
	(void)sigaddset(&signals, SIGCHLD);
	if (supervisor_detaches(s)) {
		(void)sigaddset(&signals, SIGINT);
		(void)sigaddset(&signals, SIGTERM);
		if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN)
			(void)sigaddset(&signals, SIGHUP);
		(void)prctl(PR_SET_CHILD_SUBREAPER, 1);
	}
	(void)signal(SIGCHLD, SIG_DFL);
	(void)sigprocmask(SIG_BLOCK, &signals, NULL);

	s->signal_fd = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
	const int error = s->signal_fd < 0 ? errno : supervisor_detaches(s) ? 0 : error_pipe_open(s->error_fds);
	if (error) consume_fail(t, "cannot wait for commands (%s)", strerror(error));
}

void supervisor_close(struct consume_run *t)
{
	struct supervisor *s = &t->supervisor;
	ASSERT(list_is_empty(&s->held));
	supervisor_close_fd(&s->signal_fd);
	supervisor_close_fd(&s->error_fds[0]);
	supervisor_close_fd(&s->error_fds[1]);
}

void supervisor_advance(struct consume_run *t)
{
	struct supervisor *s = &t->supervisor;
	supervisor_read_signals(t);
	LIST_EACH_SAFE (node, &s->held) {
		struct held_message *m = held_of(node);
		if (m->phase == HELD_RUNNING || m->phase == HELD_STOPPING) command_watch(t, m);
	}

	if (s->error_fds[0] < 0 || held_count(t, HELD_RUNNING, HELD_STOPPING)) return;
	struct buf leftovers = { 0 };
	(void)command_forward_errors(s->error_fds[0], &leftovers);
	buf_deinit(&leftovers);
}

void supervisor_wait(struct consume_run *t, bool is_online, uint64_t ms_max)
{
	struct pollfd fds[2 + COMMANDS_MAX] = { { .fd = t->supervisor.signal_fd, .events = POLLIN },
		{ .fd = is_online ? t->conn->channel.fd : -1, .events = POLLIN } };
	const uint64_t now_ns = clock_ns();
	uint64_t until_ns = now_ns + MILLIS(ms_max);
	nfds_t count = 2;
	LIST_EACH (node, &t->supervisor.held) {
		const struct held_message *m = held_of(node);
		const bool is_answering = m->phase == HELD_ANSWERING;
		ASSERT(m->error_fd < 0 || count < COUNT_OF(fds));
		if (m->error_fd >= 0) fds[count++] = (struct pollfd) { .fd = m->error_fd, .events = POLLIN };
		if (is_answering ? is_online : m->phase != HELD_WAITING) until_ns = u64_min(until_ns, m->deadline_ns);
		if (is_online && !is_answering && !m->is_stale) until_ns = u64_min(until_ns, m->progress_due_ns);
	}
	(void)poll(fds, count, (int)((u64_max(until_ns, now_ns) - now_ns + NS_PER_MS - 1) / NS_PER_MS));
}
