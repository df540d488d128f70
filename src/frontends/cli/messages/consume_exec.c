/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes consume --exec`: runs a shell command for one message at a time.
 *
 *   held ──> the command runs ── exit code 0 ──> +ACK
 *     +WPI meanwhile          └─ otherwise ────> -NAK with a delay, and the end of standard error as its reason */
#include "messages/held_message.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "thebes/nak_reason.h"

static struct held_message *held_first(const struct consume_run *t)
{
	return CONTAINER_OF(t->exec.held.next, struct held_message, link);
}

static void held_free(struct held_message *m)
{
	held_deinit(m);
	mem_free(m);
}

static void errors_forward(struct consume_run *t)
{
	(void)command_forward_errors(t->exec.error_fds[0], &t->exec.errors);
}

static void exec_start(struct consume_run *t)
{
	const char *const argv[] = { "/bin/sh", "-c", t->o->exec, "sh", NULL };
	errors_forward(t);
	buf_clear(&t->exec.errors);
	const int error = held_start_command(t, held_first(t), argv, t->exec.error_fds[1], false, &t->exec.child);
	if (error)
		consume_fail(t, "the command of --exec cannot be started with /bin/sh (%s)", strerror(error));
	else
		t->taken_count++;
}

/* ---- the end of the command ---- */

/* Returns the message to the group, and appends what happens to it next. */
static void exec_retry(struct consume_run *t, const struct held_message *m, int status, bool at_once, struct buf *text)
{
	struct buf reason = { 0 }, header = { 0 }, nak = { 0 };
	if (m->is_stale) return;
	command_print_error(&reason, status, NULL, buf_slice(&t->exec.errors));
	for (size_t i = 0; i < reason.n; i++) /* scripts read it as one line */
		if (reason.p[i] == '\n') reason.p[i] = ' ';
	nak_print(&header, &nak, held_plan_retry(t, m, at_once, text), buf_slice(&reason));
	if (m->reply.n)
		nats_conn_publish(t->conn, buf_slice(&m->reply), SLICE_NULL, buf_slice(&header), buf_slice(&nak));
	buf_deinit(&reason);
	buf_deinit(&header);
	buf_deinit(&nak);
}

static void exec_failed(struct consume_run *t, const struct held_message *m, int status)
{
	struct buf text = { 0 };
	int code = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
	/* A mistyped command would use up the deliveries of every message. */
	bool is_unusable = !t->exec.has_succeeded && command_was_not_run(status);
	held_print(&text, t, m);
	buf_printf(&text, ", delivery %llu: the command ended %s %d", (unsigned long long)m->delivery.count,
		code ? "with exit code" : "by signal", code ? code : WTERMSIG(status));
	exec_retry(t, m, status, is_unusable || stop_signal(), &text);
	if (is_unusable)
		consume_fail(t, "%s; the shell cannot find or execute it, so check --exec", buf_str(&text));
	else
		cli_warn(t->o, "%s", buf_str(&text));
	buf_deinit(&text);
}

static void exec_done(struct consume_run *t, int status)
{
	struct held_message *m = held_first(t);
	struct partition *p = &t->parts[m->part];
	char key[48];
	(void)snprintf(key, sizeof key, "%u.%llu", m->part, (unsigned long long)m->delivery.seq);
	t->exec.child = 0;
	if (WIFEXITED(status) && WEXITSTATUS(status) == 0) {
		t->exec.has_succeeded = true;
		if (t->exec.failed) (void)json_object_del(t->exec.failed, key);
		if (!m->is_stale) consume_ack(t, m->part, buf_slice(&m->reply), &m->delivery);
	} else {
		/* Without --follow, retries alone must not keep the run alive. */
		if (!t->o->follow && m->delivery.pending == 0 && json_object_get(t->exec.failed, key)) p->is_dry = true;
		if (t->exec.failed) json_field_set(t->exec.failed, key, json_true());
		p->has_gap = true;
		exec_failed(t, m, status);
	}
	held_free(m);
}

/* Handles the end of the command, if it has ended. */
static void exec_reap(struct consume_run *t)
{
	struct signalfd_siginfo info;
	int status;
	pid_t ended;
	while (read(t->exec.signal_fd, &info, sizeof info) > 0) continue;
	do ended = waitpid(t->exec.child, &status, WNOHANG);
	while (ended < 0 && errno == EINTR);
	ASSERT(ended >= 0); /* SIGCHLD is not ignored, so the child stays until it is reaped */
	errors_forward(t);
	if (ended > 0) exec_done(t, status);
}

/* ---- the run ---- */

bool exec_open(struct consume_run *t)
{
	sigset_t child;
	(void)sigemptyset(&child);
	(void)sigaddset(&child, SIGCHLD);
	(void)signal(SIGCHLD, SIG_DFL);
	(void)sigprocmask(SIG_BLOCK, &child, NULL);
	t->exec.signal_fd = signalfd(-1, &child, SFD_NONBLOCK | SFD_CLOEXEC);
	if (t->exec.signal_fd < 0) consume_fail(t, "--exec cannot wait for commands (%s)", strerror(errno));
	if (pipe2(t->exec.error_fds, O_CLOEXEC) != 0) t->exec.error_fds[0] = t->exec.error_fds[1] = -1;
	if (t->exec.error_fds[0] < 0 || fcntl(t->exec.error_fds[0], F_SETFL, O_NONBLOCK) != 0)
		consume_fail(t, "--exec cannot read the errors of commands (%s)", strerror(errno));
	if (!t->o->follow || t->o->count) t->exec.failed = json_object();
	return consume_check_explicit_acks(t, "--exec");
}

void exec_close(struct consume_run *t)
{
	struct pollfd fds[] = { { .fd = t->exec.signal_fd, .events = POLLIN },
		{ .fd = t->exec.error_fds[0], .events = POLLIN } };
	while (t->exec.child) {
		(void)poll(fds, COUNT_OF(fds), CONSUME_POLL_MS);
		exec_reap(t);
	}
	LIST_EACH_SAFE (node, &t->exec.held) {
		struct held_message *m = CONTAINER_OF(node, struct held_message, link);
		consume_return(t, buf_slice(&m->reply));
		held_free(m);
	}
	if (t->exec.signal_fd >= 0) (void)close(t->exec.signal_fd);
	for (size_t i = 0; i < COUNT_OF(t->exec.error_fds); i++)
		if (t->exec.error_fds[i] >= 0) (void)close(t->exec.error_fds[i]);
	buf_deinit(&t->exec.errors);
}

void exec_hold(struct consume_run *t, unsigned part, const struct wire_op *op)
{
	struct held_message *m = NEW(struct held_message);
	held_set(m, t, part, op);
	list_push_back(&t->exec.held, &m->link);
}

void exec_forget(struct consume_run *t, unsigned part)
{
	const struct list *running = t->exec.child ? t->exec.held.next : NULL;
	LIST_EACH_SAFE (node, &t->exec.held) {
		struct held_message *m = CONTAINER_OF(node, struct held_message, link);
		if (m->part != part) continue;
		m->is_stale = true;
		if (node != running) held_free(m);
	}
}

void exec_advance(struct consume_run *t, bool may_start)
{
	if (t->exec.child)
		exec_reap(t);
	else
		errors_forward(t);
	if (!t->exec.child && may_start && !t->has_failed && !list_is_empty(&t->exec.held)) exec_start(t);
	LIST_EACH (node, &t->exec.held) {
		struct held_message *m = CONTAINER_OF(node, struct held_message, link);
		if (m->is_stale || clock_ns() < m->progress_due_ns) continue;
		consume_reply(t, buf_slice(&m->reply), "+WPI");
		held_schedule_progress(t, m);
	}
	if (!t->exec.child || t->exec.is_stop_announced || !stop_signal()) return;
	t->exec.is_stop_announced = true;
	cli_warn(t->o, "stopping when the running command ends; the same signal again stops at once");
}

void exec_wait(struct consume_run *t)
{
	struct pollfd fds[] = { { .fd = t->exec.signal_fd, .events = POLLIN },
		{ .fd = t->exec.error_fds[0], .events = POLLIN }, { .fd = t->conn->channel.fd, .events = POLLIN } };
	uint64_t now = clock_ns(), until = now + MILLIS(CONSUME_POLL_MS);
	LIST_EACH (node, &t->exec.held) {
		const struct held_message *m = CONTAINER_OF(node, struct held_message, link);
		if (!m->is_stale) until = u64_min(until, u64_max(m->progress_due_ns, now));
	}
	(void)poll(fds, COUNT_OF(fds), (int)((until - now + NS_PER_MS - 1) / NS_PER_MS));
}
