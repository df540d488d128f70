/* SPDX-License-Identifier: Apache-2.0 */
/* Scripts rely on the same behaviour from every command: errors as one sentence, and the same exit codes. So all
 * commands start, report and end here. */
#include "command_line.h"
#include "command_table.h"
#include "stations/stations.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include "thebes/base/release.h"
#include "thebes/cli.h"

/* ---- messages ---- */

/* `lack` may be NULL. */
static void print_text(const struct options *o, const char *key, struct slice text, json_t *lack)
{
	struct buf clean = { 0 };
	buf_append_clean(&clean, text); /* names and replies may contain control characters */
	(void)fflush(stdout);
	if (o->json) {
		json_t *v = json_pack("{s:s%}", key, clean.p, clean.n);
		if (!v) { /* not UTF-8 */
			for (size_t i = 0; i < clean.n; i++)
				if (clean.p[i] >= 0x80) clean.p[i] = '?';
			v = json_pack("{s:s%}", key, clean.p, clean.n);
		}
		partial_copy(v, lack);
		(void)json_dumpf(v, stderr, JSON_COMPACT);
		(void)fputc('\n', stderr);
		json_decref(v);
	} else {
		(void)fprintf(stderr, "thebes: %s\n", buf_str(&clean));
	}
	buf_deinit(&clean);
}

static void print_sentence(const struct options *o, const char *key, const char *fmt, va_list ap)
	__attribute__((format(printf, 3, 0)));
static void print_sentence(const struct options *o, const char *key, const char *fmt, va_list ap)
{
	struct buf text = { 0 };
	buf_vprintf(&text, fmt, ap);
	print_text(o, key, buf_slice(&text), NULL);
	buf_deinit(&text);
}

int cli_fail(const struct options *o, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	print_sentence(o, "error", fmt, ap);
	va_end(ap);
	return EXIT_FAILED;
}

int cli_usage_error(const struct options *o, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	print_sentence(o, "error", fmt, ap);
	va_end(ap);
	return EXIT_USAGE;
}

int cli_fail_conn(const struct options *o, const struct nats_conn *conn) { return cli_fail(o, "%s", conn->why); }

void cli_warn(const struct options *o, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	print_sentence(o, "warning", fmt, ap);
	va_end(ap);
}

int cli_warn_partial(const struct options *o, json_t *result)
{
	struct buf text = { 0 };
	if (!json_object_get(result, "unavailable")) return EXIT_DONE;
	buf_append_str(&text, "the result is partial, because ");
	partial_print(&text, result);
	buf_append_str(&text, ": run `thebes doctor`");
	print_text(o, "warning", buf_slice(&text), result);
	buf_deinit(&text);
	return EXIT_PARTIAL;
}

void station_warn_unavailable(const struct options *o, json_t *list)
{
	json_t *names = json_object_get(list, "unavailable");
	struct buf text = { 0 };
	for (size_t i = 0; i < json_array_size(names); i++, buf_clear(&text)) {
		json_t *lack = json_pack("{s:[O]}", "unavailable", json_array_get(names, i));
		buf_printf(&text,
			"stream %.*s has no leader, so the result is partial: its counts are missing or may be old; "
			"run thebes doctor",
			SLICE_FMT(json_slice(json_array_get(names, i))));
		print_text(o, "warning", buf_slice(&text), lack);
		json_decref(lack);
	}
	buf_deinit(&text);
}

bool cli_can_confirm(const struct options *o) { return option_is_given(o, "yes") || isatty(STDIN_FILENO); }

bool cli_confirm(const struct options *o, const char *fmt, ...)
{
	struct buf question = { 0 };
	char line[16] = "";
	va_list ap;
	if (option_is_given(o, "yes")) return true;
	va_start(ap, fmt);
	buf_vprintf(&question, fmt, ap);
	va_end(ap);
	(void)printf("%s [y/N] ", buf_str(&question));
	(void)fflush(stdout);
	buf_deinit(&question);
	return fgets(line, sizeof line, stdin) && (line[0] == 'y' || line[0] == 'Y');
}

/* ---- running a command ---- */

/* An outdated server would ignore parts of requests, and so do something else than the command says. */
static int command_run_connected(const struct command *c, struct nats_conn *conn, const struct options *o)
{
	if (!release_is_outdated(conn->info.thebes)) return c->run(conn, o);
	return cli_fail(o,
		"the server runs Thebes %.*s, and this command needs " THEBES_OLDEST_VERSION
		" or later: use the command of its version",
		SLICE_FMT(conn->info.thebes));
}

static int command_run(const struct command *c, const struct options *o)
{
	struct nats_conn conn = { .channel.fd = -1 };
	(void)signal(SIGPIPE, SIG_IGN);
	const bool can_run = !c->connects || nats_conn_open(&conn, o);
	int code = can_run ? command_run_connected(c, &conn, o) : cli_fail_conn(o, &conn);
	if (!can_run && code == EXIT_FAILED && c->id == COMMAND_job_get) code = EXIT_PARTIAL; /* 1 means "unknown" */
	nats_conn_close(&conn);
	if ((fflush(stdout) != 0 || ferror(stdout)) && code == EXIT_DONE) {
		if (errno == EPIPE) return EXIT_SIGNAL + SIGPIPE; /* the reader closed the pipe: not an error */
		return cli_fail(o, "can not write to standard output (%s)", strerror(errno));
	}
	return code;
}

/* Raises the signal that interrupted the command, after cleaning up, because shells check how a process ended. */
static int raise_signal(int code)
{
	if (code <= EXIT_SIGNAL) return code;
	(void)signal(code - EXIT_SIGNAL, SIG_DFL);
	(void)raise(code - EXIT_SIGNAL);
	return code;
}

/* Replaces closed standard files by /dev/null. Otherwise our socket could get their descriptor. */
static void keep_standard_files(void)
{
	for (int fd = 0; fd <= 2; fd++) {
		if (fcntl(fd, F_GETFD) >= 0 || errno != EBADF) continue;
		if (open("/dev/null", fd == 0 ? O_WRONLY : O_RDONLY) != fd)
			return; /* open returns the lowest free descriptor */
	}
}

/* Returns false after an error message. */
static bool inbox_prefix_check(const struct options *o)
{
	struct slice prefix = slice_of_str(o->inbox_prefix);
	if (prefix.n <= INBOX_PREFIX_BYTES_MAX && subject_is_literal(prefix)) return true;
	(void)cli_usage_error(o, "--inbox-prefix: \"%s\" is not a subject of at most %d bytes without wildcards",
		o->inbox_prefix, INBOX_PREFIX_BYTES_MAX);
	return false;
}

/* Errors in the command line are also printed as JSON. */
static bool has_json_flag(int argc, char **argv)
{
	for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++)
		if (strcmp(argv[i], "--json") == 0 || strcmp(argv[i], "-j") == 0) return true;
	return false;
}

static int command_line_run(struct command_line *line, int argc, char **argv)
{
	struct options *o = &line->options;
	if (!command_line_read(line, argc, argv)) return EXIT_USAGE;
	bool is_help = o->arg_count > 0 && strcmp(o->args[0], "help") == 0;
	if (o->arg_count > is_help) o->args[is_help] = cli_noun_resolve(o->args[is_help]);
	if (is_help || o->help) return help_print(o, stdout, o->args + is_help, o->arg_count - is_help);
	if (o->arg_count == 0) {
		(void)help_print(o, stderr, NULL, 0);
		return EXIT_USAGE;
	}

	const struct command *c = command_line_select(line);
	if (!c) return EXIT_USAGE;
	if (c->connects && !context_apply(o)) return EXIT_FAILED;
	if (!inbox_prefix_check(o)) return EXIT_USAGE;
	return command_run(c, o);
}

int cli_main(int argc, char **argv)
{
	keep_standard_files();
	struct command_line line = { .options = { .json = has_json_flag(argc, argv),
					     .is_terminal = isatty(STDOUT_FILENO) } };
	struct terminal out, err;
	terminal_open(&out, &stdout, line.options.json);
	terminal_open(&err, &stderr, line.options.json);
	int code = command_line_run(&line, argc, argv);
	terminal_close(&err);
	terminal_close(&out);
	command_line_deinit(&line);
	json_decref(line.options.saved);
	return raise_signal(code);
}
