/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes consume --exec`: runs a shell command for one message at a time. The payload is its standard input, and
 * metadata is in its environment, so the shell never parses anything that a producer wrote.
 *
 *   held ──> the command runs ── exit code 0 ──> +ACK
 *     +WPI meanwhile          └─ otherwise ────> -NAK with a delay, and the end of standard error as its reason */
#include "messages/consume.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "thebes/backoff.h"
#include "thebes/lineage_cause.h"
#include "thebes/nak_reason.h"
#include "thebes/stream/config.h"

enum { RETRY_S_FIRST = 1, RETRY_S_MAX = 600, PROGRESS_MS_MIN = 5, PROGRESS_MS_MAX = 5000 };
enum { SHELL_CANNOT_EXECUTE = 126, SHELL_NOT_FOUND = 127 };
enum { ERROR_TAIL_BYTES = 480 /* leaves room for the exit code */, ERROR_READS_MAX = 64 };
#define HEADER_BYTES_MAX (64 * KIB) /* in the environment, whose size the system limits */
#define HEADER_PREFIX "THEBES_HEADER_"

struct held_message {
	struct list link;
	unsigned part;
	struct buf subject, reply, header, payload;
	struct delivery delivery; /* borrows from `reply` */
	uint64_t progress_due_ns;
	bool is_stale; /* its consumer was replaced: it gets no reply */
};

static struct held_message *held_first(const struct consume_run *t)
{
	return CONTAINER_OF(t->exec.held.next, struct held_message, link);
}

static json_t *held_config(const struct consume_run *t, const struct held_message *m)
{
	return json_object_get(t->group.parts[m->part].info, "config");
}

static void held_free(struct held_message *m)
{
	list_remove(&m->link);
	buf_deinit(&m->subject);
	buf_deinit(&m->reply);
	buf_deinit(&m->header);
	buf_deinit(&m->payload);
	mem_free(m);
}

/* Appends "message 17 of station orders", with the partition if there are several. */
static void held_print(struct buf *to, const struct consume_run *t, const struct held_message *m)
{
	buf_printf(to, "message %llu of ", (unsigned long long)m->delivery.seq);
	if (t->count > 1) buf_printf(to, "partition %u of ", stream_partition_number(t->group.parts[m->part].stream));
	buf_append_str(to, t->group.station.label);
}

/* Three notices in each ack wait leave room for a late one. */
static void held_schedule_progress(const struct consume_run *t, struct held_message *m)
{
	uint64_t interval_ns = consumer_group_wait_ns(held_config(t, m), m->delivery.count) / 3;
	m->progress_due_ns =
		clock_ns() + u64_min(u64_max(interval_ns, MILLIS(PROGRESS_MS_MIN)), MILLIS(PROGRESS_MS_MAX));
}

/* ---- the environment ---- */

/* Returns true if `variables` sets this name. Each of them ends with a zero byte. */
static bool environment_has(const struct buf *variables, const char *assignment)
{
	size_t n = strcspn(assignment, "=") + 1;
	for (size_t at = 0; at < variables->n; at += strlen((const char *)variables->p + at) + 1)
		if (strncmp((const char *)variables->p + at, assignment, n) == 0) return true;
	return false;
}

static void environment_add(struct buf *variables, const char *fmt, ...) printf_like(2, 3);
static void environment_add(struct buf *variables, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(variables, fmt, ap);
	va_end(ap);
	buf_append_byte(variables, '\0');
}

/* Adds `Content-Type` as THEBES_HEADER_CONTENT_TYPE. Returns false if a header was left out for lack of space. */
static bool environment_add_headers(struct buf *variables, struct slice header)
{
	struct slice key, value;
	struct buf name = { 0 };
	bool has_all = true;
	for (size_t at = 0; header_next(header, &at, &key, &value);) {
		if (variables->n + sizeof HEADER_PREFIX + key.n + value.n > HEADER_BYTES_MAX) {
			has_all = false;
			continue;
		}
		buf_clear(&name);
		buf_append_str(&name, HEADER_PREFIX);
		for (size_t i = 0; i < key.n; i++) {
			uint8_t c = key.p[i] >= 'a' && key.p[i] <= 'z' ? (uint8_t)(key.p[i] - 'a' + 'A') : key.p[i];
			buf_append_byte(&name, (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ? c : '_');
		}
		buf_append_byte(&name, '=');
		/* printf ends the value at a zero byte, so it cannot begin another variable */
		if (!environment_has(variables, buf_str(&name)))
			environment_add(variables, "%s%.*s", buf_str(&name), SLICE_FMT(value));
	}
	buf_deinit(&name);
	return has_all;
}

static void environment_describe(struct buf *variables, const struct consume_run *t, const struct held_message *m)
{
	struct buf text = { 0 };
	time_print(&text, m->delivery.time_ns);
	environment_add(variables, "THEBES_STATION=%s", t->group.station.name);
	environment_add(variables, "THEBES_PARTITION=%u", stream_partition_number(t->group.parts[m->part].stream));
	environment_add(variables, "THEBES_GROUP=%s", t->is_temporary ? "" : t->group.name);
	environment_add(variables, "THEBES_SUBJECT=%.*s", SLICE_FMT(buf_slice(&m->subject)));
	environment_add(variables, "THEBES_SEQUENCE=%llu", (unsigned long long)m->delivery.seq);
	environment_add(variables, "THEBES_DELIVERY=%llu", (unsigned long long)m->delivery.count);
	environment_add(variables, "THEBES_TIME=%s", buf_str(&text));
	buf_clear(&text);
	cause_print(&text, slice_of_str(t->group.parts[m->part].stream), m->delivery.seq);
	environment_add(variables, CAUSE_VARIABLE "=%s", buf_str(&text));
	if (!environment_add_headers(variables, buf_slice(&m->header))) {
		buf_clear(&text);
		held_print(&text, t, m);
		cli_warn(t->o, "%s has more than 64 KiB of headers, so the command does not get all of them",
			buf_str(&text));
	}
	buf_deinit(&text);
}

/* Returns the variables and those of this process, except headers of another message. The caller frees the array. */
static char **environment_list(const struct buf *variables)
{
	size_t count = 0, capacity = variables->n + 1;
	for (char **inherited = environ; *inherited; inherited++) capacity++;
	char **list = mem_alloc(capacity * sizeof *list);
	for (size_t at = 0; at < variables->n; at += strlen((const char *)variables->p + at) + 1)
		list[count++] = (char *)variables->p + at;
	for (char **inherited = environ; *inherited; inherited++) {
		bool is_header = slice_has_prefix(slice_of_str(*inherited), SLICE(HEADER_PREFIX));
		if (!is_header && !environment_has(variables, *inherited)) list[count++] = *inherited;
	}
	list[count] = NULL;
	return list;
}

/* ---- standard error ---- */

/* Passes on what the commands have written, and keeps its end. A process that a command leaves behind may write for ever. */
static void errors_forward(struct consume_run *t)
{
	struct buf *tail = &t->exec.errors;
	uint8_t part[16 * KIB];
	ssize_t n;
	for (unsigned i = 0; i < ERROR_READS_MAX && (n = read(t->exec.error_fds[0], part, sizeof part)) > 0; i++) {
		(void)!fwrite(part, 1, (size_t)n, stderr);
		buf_append(tail, part, (size_t)n);
		if (tail->n <= ERROR_TAIL_BYTES) continue;
		memmove(tail->p, tail->p + tail->n - ERROR_TAIL_BYTES, ERROR_TAIL_BYTES);
		tail->n = ERROR_TAIL_BYTES;
	}
}

/* Writes the header with "exit code 3: …" for the nak. */
static void errors_print_reason(struct buf *header, struct slice tail, int status)
{
	struct buf reason = { 0 };
	while (tail.n && (tail.p[0] <= ' ' || (tail.p[0] & 0xc0) == 0x80)) tail = slice_from(tail, 1);
	while (tail.n && tail.p[tail.n - 1] <= ' ') tail.n--;
	buf_printf(&reason, "%s %d%s", WIFEXITED(status) ? "exit code" : "signal",
		WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status), tail.n ? ": " : "");
	buf_append_slice(&reason, tail);
	nak_reason_print(header, buf_slice(&reason));
	buf_deinit(&reason);
}

/* ---- starting the command ---- */

/* Returns a file in memory with the payload, or -1 with errno. Unlike a pipe, it needs no writer while the command runs. */
static int exec_input_open(struct slice payload)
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

/* Returns 0 or an errno. */
static int exec_spawn(pid_t *child, const char *command, int input, int errors, char **environment)
{
	char shell[] = "sh", flag[] = "-c", *text = mem_strdup(command), *argv[] = { shell, flag, text, NULL };
	posix_spawn_file_actions_t files;
	posix_spawnattr_t attributes;
	sigset_t none, ignored;
	(void)sigemptyset(&none);
	(void)sigemptyset(&ignored);
	(void)sigaddset(&ignored, SIGPIPE);
	(void)posix_spawnattr_init(&attributes);
	(void)posix_spawnattr_setsigmask(&attributes, &none);
	(void)posix_spawnattr_setsigdefault(&attributes, &ignored);
	(void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
	(void)posix_spawn_file_actions_init(&files);
	int error = posix_spawn_file_actions_adddup2(&files, input, STDIN_FILENO);
	if (!error) error = posix_spawn_file_actions_adddup2(&files, errors, STDERR_FILENO);
	if (!error) error = posix_spawn(child, "/bin/sh", &files, &attributes, argv, environment);
	(void)posix_spawn_file_actions_destroy(&files);
	(void)posix_spawnattr_destroy(&attributes);
	mem_free(text);
	return error;
}

static void exec_start(struct consume_run *t)
{
	const struct held_message *m = held_first(t);
	struct buf variables = { 0 };
	pid_t child = 0;
	errors_forward(t);
	buf_clear(&t->exec.errors);
	environment_describe(&variables, t, m);
	char **environment = environment_list(&variables);
	int input = exec_input_open(buf_slice(&m->payload));
	int error = input < 0 ? errno : exec_spawn(&child, t->o->exec, input, t->exec.error_fds[1], environment);
	if (input >= 0) (void)close(input);
	mem_free(environment);
	buf_deinit(&variables);
	if (error) {
		consume_fail(t, "the command of --exec cannot be started with /bin/sh (%s)", strerror(error));
		return;
	}
	t->exec.child = child;
	t->taken_count++;
}

/* ---- the end of the command ---- */

/* Returns the group's backoff, or without one a delay that doubles with each delivery. */
static uint64_t exec_retry_delay_ns(json_t *config, uint64_t count)
{
	if (json_array_size(json_object_get(config, "backoff"))) return consumer_group_wait_ns(config, count);
	return SECONDS(backoff_delay(u64_max(count, 1) - 1, RETRY_S_FIRST, RETRY_S_MAX));
}

/* Returns the message to the group, and appends what happens to it next. */
static void exec_retry(struct consume_run *t, const struct held_message *m, int status, bool at_once, struct buf *text)
{
	json_t *config = held_config(t, m);
	long long limit = json_get_number(config, "max_deliver");
	uint64_t delay_ns = exec_retry_delay_ns(config, m->delivery.count);
	const bool has_delays = config_metadata(config, RETRY_DELAY_KEY) != NULL;
	struct buf header = { 0 };
	char verb[48] = "-NAK";
	if (m->is_stale) return;
	if (limit > 0 && m->delivery.count >= (uint64_t)limit) {
		buf_printf(text,
			"; that was its last delivery to group %s (see `thebes dls ls`, or `thebes group reset`)",
			t->group.name);
	} else if (has_delays && at_once) {
		(void)snprintf(verb, sizeof verb, "-NAK 0s");
	} else if (has_delays) {
		buf_append_str(text, "; next delivery after the retry delay of the group");
	} else if (!at_once) {
		(void)snprintf(verb, sizeof verb, "-NAK {\"delay\":%llu}", (unsigned long long)delay_ns);
		buf_append_str(text, "; next delivery in ");
		value_print_duration(text, delay_ns);
	}
	errors_print_reason(&header, buf_slice(&t->exec.errors), status);
	if (m->reply.n)
		nats_conn_publish(t->conn, buf_slice(&m->reply), SLICE_NULL, buf_slice(&header), slice_of_str(verb));
	buf_deinit(&header);
}

static void exec_failed(struct consume_run *t, const struct held_message *m, int status)
{
	struct buf text = { 0 };
	int code = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
	/* A mistyped command would use up the deliveries of every message. */
	bool is_unusable = !t->exec.has_succeeded && (code == SHELL_CANNOT_EXECUTE || code == SHELL_NOT_FOUND);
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
	for (unsigned i = 0; i < t->count; i++)
		if (t->group.parts[i].info && !json_field_is(t->group.parts[i].info, "config.ack_policy", "explicit"))
			consume_fail(t,
				"%s does not acknowledge each message by itself (ack policy), which --exec needs: "
				"create another one with `thebes group add %s NAME`",
				t->group.label, t->group.station.word);
	return !t->has_failed;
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
	m->part = part;
	buf_append_slice(&m->subject, op->subject);
	buf_append_slice(&m->reply, op->reply);
	buf_append_slice(&m->header, op->header);
	buf_append_slice(&m->payload, op->payload);
	(void)delivery_parse(&m->delivery, buf_slice(&m->reply));
	held_schedule_progress(t, m);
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
