/* SPDX-License-Identifier: Apache-2.0 */
/* Output of messages, and its end. Payloads are written with write(2), not stdio, because a message counts as
 * written only when the system has accepted all of its bytes. */
#include "stations/stations.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "thebes/json.h"

enum { LABEL_WIDTH_MIN = 13 /* on a terminal */ };

static const int stop_signals[] = { SIGINT, SIGTERM, SIGHUP };

/* The handler only has to interrupt system calls. SA_RESETHAND restores the default action, which stop_signal checks. */
static void interrupt(int signum) { (void)signum; }

void stop_catch_signals(void)
{
	struct sigaction note = { .sa_handler = interrupt, .sa_flags = SA_RESETHAND }, old;
	for (size_t i = 0; i < COUNT_OF(stop_signals); i++)
		if (sigaction(stop_signals[i], NULL, &old) == 0 && old.sa_handler == SIG_DFL)
			(void)sigaction(stop_signals[i], &note, NULL);
}

int stop_signal(void)
{
	struct sigaction now;
	for (size_t i = 0; i < COUNT_OF(stop_signals); i++)
		if (sigaction(stop_signals[i], NULL, &now) == 0 && now.sa_handler == SIG_DFL) return stop_signals[i];
	return 0;
}

bool output_is_unread(void)
{
	struct pollfd p = { .fd = STDOUT_FILENO };
	return poll(&p, 1, 0) > 0 && (p.revents & (POLLERR | POLLHUP));
}

bool output_has_room(size_t bytes)
{
	enum { OTHER_ROOM_BYTES = 32 * 1024 }; /* that a writable socket has with the default buffers */
	struct pollfd p = { .fd = STDOUT_FILENO, .events = POLLOUT };
	int unread_bytes = 0;
	if (poll(&p, 1, 1) <= 0) return false;
	if (bytes <= PIPE_BUF) return true;

	const int pipe_bytes = fcntl(STDOUT_FILENO, F_GETPIPE_SZ);
	if (pipe_bytes < 0) return bytes <= OTHER_ROOM_BYTES;
	/* The pages of a pipe may be half empty. */
	return ioctl(STDOUT_FILENO, FIONREAD, &unread_bytes) == 0 &&
	       2 * (size_t)unread_bytes + PIPE_BUF + bytes <= (size_t)pipe_bytes;
}

static int output_write_all(const struct options *o, struct slice bytes, size_t *written)
{
	(void)fflush(stdout);
	while (bytes.n > 0) {
		ssize_t n = write(STDOUT_FILENO, bytes.p, bytes.n);
		if (n > 0) bytes = slice_from(bytes, (size_t)n);
		if (n > 0) *written += (size_t)n;
		if (n < 0 && errno == EAGAIN) { /* another process made it non-blocking */
			struct pollfd p = { .fd = STDOUT_FILENO, .events = POLLOUT };
			(void)poll(&p, 1, 1000);
		} else if (n < 0 && errno == EPIPE) {
			return EXIT_SIGNAL + SIGPIPE;
		} else if (n < 0 && errno != EINTR) {
			return cli_fail(o, "can not write to standard output (%s)", strerror(errno));
		}
		if (bytes.n > 0 && stop_signal()) return EXIT_SIGNAL + stop_signal();
	}
	return EXIT_DONE;
}

int output_write_counted(const struct options *o, struct slice bytes, size_t *written)
{
	*written = 0;
	if (!o->is_terminal) return output_write_all(o, bytes, written);
	struct buf shown = { 0 };
	(void)terminal_escape(&shown, bytes, o->json, false);
	int code = output_write_all(o, buf_slice(&shown), written);
	buf_deinit(&shown);
	*written = code == EXIT_DONE ? bytes.n : 0;
	return code;
}

int output_write(const struct options *o, struct slice bytes)
{
	return output_write_counted(o, bytes, &(size_t) { 0 });
}

int output_json(const json_t *value)
{
	(void)json_dumpf(value, stdout, JSON_COMPACT);
	(void)putchar('\n');
	return EXIT_DONE;
}

void output_line(const char *fmt, ...)
{
	struct buf text = { 0 }, clean = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);
	buf_append_clean(&clean, buf_slice(&text));
	(void)puts(buf_str(&clean));
	buf_deinit(&text);
	buf_deinit(&clean);
}

void output_field(int width, const char *label, const char *fmt, ...)
{
	struct buf value = { 0 }, inert = { 0 }, line = { 0 };
	const size_t screen_width = terminal_width();
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&value, fmt, ap);
	va_end(ap);

	if (screen_width) {
		buf_printf(&inert, "  %-*s  ", width < LABEL_WIDTH_MIN ? LABEL_WIDTH_MIN : width, label);
		terminal_append_inert(&line, buf_slice(&inert));
		buf_clear(&inert);
		terminal_append_inert(&inert, buf_slice(&value));
		terminal_wrap(&line, buf_slice(&inert), terminal_text_width(buf_slice(&line)), screen_width);
		(void)puts(buf_str(&line));
	} else {
		output_line("  %-*s %s%s", width, label, strlen(label) > (size_t)width ? " " : "", buf_str(&value));
	}

	buf_deinit(&value);
	buf_deinit(&inert);
	buf_deinit(&line);
}

static void output_add_delivery(json_t *message, const struct delivery *d)
{
	struct buf stream = { 0 };
	buf_append_slice(&stream, d->stream);
	json_field_set(message, "partition", json_integer(stream_partition_number(buf_str(&stream))));
	json_field_set(message, "seq", json_integer((json_int_t)d->seq));
	json_field_set(message, "time", json_time_new(d->time_ns));
	if (d->count) json_field_set(message, "delivery", json_integer((json_int_t)d->count));
	buf_deinit(&stream);
}

/* Formats {"subject":…,"payload":…} as the REST API does. */
static void print_json(struct buf *to, const struct wire_op *op, const struct delivery *delivery)
{
	json_t *v = json_object(), *data = json_text_new(op->payload), *headers = json_object();
	struct slice key, value;
	(void)json_object_set_new(v, "subject", json_stringn((const char *)op->subject.p, op->subject.n));
	if (data) {
		json_field_set(v, "payload", data);
	} else {
		struct buf base64 = { 0 };
		base64_encode(&base64, op->payload);
		json_field_set(v, "payload", json_string(buf_str(&base64)));
		json_field_set(v, "encoding", json_string("base64"));
		buf_deinit(&base64);
	}
	for (size_t at = 0; header_next(op->header, &at, &key, &value);) {
		struct buf name = { 0 };
		buf_append_slice(&name, key);
		(void)json_object_set_new(headers, buf_str(&name), json_stringn((const char *)value.p, value.n));
		buf_deinit(&name);
	}
	if (json_object_size(headers)) (void)json_object_set(v, "headers", headers);
	if (delivery && delivery->seq) output_add_delivery(v, delivery);
	char *text = json_dumps(v, JSON_COMPACT);
	buf_append_str(to, text);
	free(text);
	json_decref(headers);
	json_decref(v);
}

void output_message(struct buf *to, const struct options *o, const struct wire_op *op, bool with_subject,
	const struct delivery *delivery)
{
	if (o->json) {
		print_json(to, op, delivery);
	} else {
		if (with_subject && !option_is_given(o, "raw")) buf_printf(to, "[%.*s] ", SLICE_FMT(op->subject));
		buf_append_slice(to, op->payload);
		if (option_is_given(o, "raw")) return;
	}
	buf_append_byte(to, option_is_given(o, "null") ? '\0' : '\n');
}
