/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes consume --exec`: runs a shell command for one message at a time.
 *
 *   held ──> the command runs ── exit code 0 ──> +ACK
 *     +WPI meanwhile          └─ otherwise ────> -NAK with a delay, and the end of standard error as its reason */
#include "messages/supervisor.h"

#include <sys/wait.h>

#include "thebes/nak_reason.h"

/* Returns the message to the group, and appends what happens to it next. */
static void exec_retry(struct consume_run *t, const struct held_message *m, struct buf *text)
{
	struct buf reason = { 0 }, header = { 0 }, nak = { 0 };
	if (m->is_stale) return;
	command_print_error(&reason, m->status, NULL, buf_slice(&m->errors));
	for (size_t i = 0; i < reason.n; i++) /* scripts read it as one line */
		if (reason.p[i] == '\n') reason.p[i] = ' ';
	nak_print(&header, &nak, held_plan_retry(t, m, text), buf_slice(&reason));
	if (m->reply.n)
		nats_conn_publish(t->conn, buf_slice(&m->reply), SLICE_NULL, buf_slice(&header), buf_slice(&nak));
	buf_deinit(&reason);
	buf_deinit(&header);
	buf_deinit(&nak);
}

static void exec_failed(struct consume_run *t, const struct held_message *m, bool is_unusable)
{
	struct buf text = { 0 };
	const int code = WIFEXITED(m->status) ? WEXITSTATUS(m->status) : 0;
	held_print(&text, t, m);
	buf_printf(&text, ", delivery %llu: the command ended %s %d", (unsigned long long)m->delivery.count,
		code ? "with exit code" : "by signal", code ? code : WTERMSIG(m->status));
	if (!is_unusable && !stop_signal())
		exec_retry(t, m, &text);
	else if (!m->is_stale)
		consume_return(t, buf_slice(&m->reply)); /* the message is not at fault */
	if (is_unusable)
		consume_fail(t, "%s; the shell cannot find or execute it, so check --exec", buf_str(&text));
	else
		cli_warn(t->o, "%s", buf_str(&text));
	buf_deinit(&text);
}

static void exec_on_exit(struct consume_run *t, struct held_message *m, enum command_outcome outcome)
{
	struct partition *p = &t->parts[m->part];
	char key[48];
	(void)snprintf(key, sizeof key, "%u.%llu", m->part, (unsigned long long)m->delivery.seq);
	t->exec.is_running = false;
	if (outcome == COMMAND_SUCCEEDED) {
		if (t->exec.failed) (void)json_object_del(t->exec.failed, key);
		if (!m->is_stale) consume_ack(t, m->part, buf_slice(&m->reply), &m->delivery);
	} else {
		/* Without --follow, retries alone must not keep the run alive. */
		if (!t->own.follow && m->delivery.pending == 0 && json_object_get(t->exec.failed, key))
			p->is_dry = true;
		if (t->exec.failed) json_field_set(t->exec.failed, key, json_true());
		p->has_gap = true;
		exec_failed(t, m, outcome == COMMAND_UNUSABLE);
	}
	held_free(m);
}

bool exec_open(struct consume_run *t)
{
	static const struct supervisor_policy policy = { .on_exit = exec_on_exit };
	supervisor_open(t, &policy);
	if (!t->own.follow || t->own.count) t->exec.failed = json_object();
	return consume_check_explicit_acks(t, "--exec");
}

void exec_close(struct consume_run *t)
{
	while (t->exec.is_running) {
		supervisor_wait(t, false, CONSUME_POLL_MS);
		supervisor_advance(t);
	}
	LIST_EACH_SAFE (node, &t->supervisor.held) {
		consume_return(t, buf_slice(&held_of(node)->reply));
		held_free(held_of(node));
	}
	supervisor_close(t);
}

void exec_forget(struct consume_run *t, unsigned part)
{
	LIST_EACH_SAFE (node, &t->supervisor.held) {
		struct held_message *m = held_of(node);
		if (m->part != part) continue;
		m->is_stale = true;
		if (m->phase == HELD_WAITING) held_free(m);
	}
}

static void exec_start(struct consume_run *t, struct held_message *m)
{
	const char *const argv[] = { "/bin/sh", "-c", t->own.exec, "sh", NULL };
	const int error = supervisor_start(t, m, argv);
	if (error) consume_fail(t, "the command of --exec cannot be started with /bin/sh (%s)", strerror(error));
	t->exec.is_running = !error;
	t->taken_count += !error;
}

void exec_advance(struct consume_run *t, bool may_start)
{
	supervisor_advance(t);
	LIST_EACH (node, &t->supervisor.held) {
		struct held_message *m = held_of(node);
		if (!t->exec.is_running && may_start && !t->has_failed) exec_start(t, m);
		if (m->is_stale || clock_ns() < m->progress_due_ns) continue;
		consume_reply(t, buf_slice(&m->reply), "+WPI");
		held_schedule_progress(t, m);
	}

	if (!t->exec.is_running || t->exec.is_stop_announced || !stop_signal()) return;
	t->exec.is_stop_announced = true;
	cli_warn(t->o, "stopping when the running command ends; the same signal again stops at once");
}
