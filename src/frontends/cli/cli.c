/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the command and its options in two tables, and reports errors of the command line in one sentence. */
#include "cli_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include "thebes/cli.h"

/* ---- messages ---- */

static void print_sentence(const struct options *o, const char *key, const char *fmt, va_list ap)
	__attribute__((format(printf, 3, 0)));
static void print_sentence(const struct options *o, const char *key, const char *fmt, va_list ap)
{
	struct buf text = { 0 }, clean = { 0 };
	buf_vprintf(&text, fmt, ap);
	buf_append_clean(&clean, buf_slice(&text)); /* names and replies may contain control characters */
	(void)fflush(stdout);
	if (o->json) {
		json_t *v = json_pack("{s:s%}", key, clean.p, clean.n);
		if (!v) { /* not UTF-8 */
			for (size_t i = 0; i < clean.n; i++)
				if (clean.p[i] >= 0x80) clean.p[i] = '?';
			v = json_pack("{s:s%}", key, clean.p, clean.n);
		}
		(void)json_dumpf(v, stderr, JSON_COMPACT);
		(void)fputc('\n', stderr);
		json_decref(v);
	} else {
		(void)fprintf(stderr, "thebes: %s\n", buf_str(&clean));
	}
	buf_deinit(&text);
	buf_deinit(&clean);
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

bool cli_can_confirm(const struct options *o) { return o->yes || isatty(STDIN_FILENO); }

bool cli_confirm(const struct options *o, const char *fmt, ...)
{
	struct buf question = { 0 };
	char line[16] = "";
	va_list ap;
	if (o->yes) return true;
	va_start(ap, fmt);
	buf_vprintf(&question, fmt, ap);
	va_end(ap);
	(void)printf("%s [y/N] ", buf_str(&question));
	(void)fflush(stdout);
	buf_deinit(&question);
	return fgets(line, sizeof line, stdin) && (line[0] == 'y' || line[0] == 'Y');
}

/* ---- values ---- */

/* Returns true if the list, separated by |, contains the word. */
static bool is_word_of(const char *list, struct slice word)
{
	for (struct slice left = slice_of_str(list); left.n;) {
		ptrdiff_t end = slice_find(left, '|');
		struct slice one = end < 0 ? left : slice_first(left, (size_t)end);
		if (slice_eq(one, word)) return true;
		left = slice_from(left, one.n + 1);
	}
	return false;
}

/* Returns the values that an option accepts as text, such as "a number" or "file or memory". It may be in `b`. */
static const char *option_describe_value(const struct option *d, struct buf *b)
{
	if (d->kind != WORD) return cli_value_descriptions[d->kind];
	const char *last = strrchr(d->value, '|');
	for (const char *c = d->value; *c; c++) {
		if (*c == '|')
			buf_append_str(b, c == last ? " or " : ", ");
		else
			buf_printf(b, "%c", *c);
	}
	return buf_str(b);
}

static bool option_parse(struct options *o, const struct option *d, const char *text)
{
	void *at = (char *)o + d->offset;
	struct texts *list = at;
	switch (d->kind) {
	case FLAG: *(bool *)at = true; return true;
	case ITEMS:
	case TEXT: *(const char **)at = text; return true;
	case WORD: *(const char **)at = text; return is_word_of(d->value, slice_of_str(text));
	case LIST:
		if (list->count == COUNT_OF(list->at)) return false;
		list->at[list->count++] = text;
		return true;
	case NUMBER: return slice_to_u64(slice_of_str(text), at) == OK;
	case SIZE: return value_parse_size(slice_of_str(text), at);
	case TIME: return value_parse_duration(slice_of_str(text), at);
	}
	UNREACHABLE();
}

static bool option_set(struct options *o, const struct option *d, const char *text, const char *where, const char *name)
{
	if (option_parse(o, d, text)) return true;
	struct buf expected = { 0 };
	(void)cli_usage_error(o, d->kind == LIST ? "%s%s: \"%s\" is one too many (%s each)" : "%s%s: \"%s\" is not %s",
		where, name, text, option_describe_value(d, &expected));
	buf_deinit(&expected);
	return false;
}

/* Reads options from the environment if the command line lacks them: the first variable that is set. Returns false
 * after an error message. */
static bool set_from_environment(struct options *o, const struct option *d, bool *found)
{
	for (struct slice left = slice_of_str(d->env); left.n && !*found;) {
		char name[32];
		ptrdiff_t blank = slice_find(left, ' ');
		struct slice one = blank < 0 ? left : slice_first(left, (size_t)blank);
		(void)snprintf(name, sizeof name, "%.*s", SLICE_FMT(one));
		const char *text = getenv(name);
		*found = text && *text;
		if (*found && !option_set(o, d, text, "environment variable ", name)) return false;
		left = slice_from(left, one.n + 1);
	}
	return true;
}

static bool options_set_defaults(struct options *o)
{
	o->is_server_named = o->given[OPTION_server];
	for (size_t i = 0; i < OPTION_COUNT; i++) {
		const struct option *d = &cli_options[i];
		bool found = false;
		if (d->kind == FLAG || d->kind == LIST || o->given[i]) continue;
		if (d->env && !set_from_environment(o, d, &found)) return false;
		o->is_server_named |= found && i == OPTION_server;
		if (found) continue;
		bool good = option_parse(o, d, d->fallback);
		ASSERT(good);
	}
	return true;
}

/* ---- the command line ---- */

/* The values of each option, for those that are given more than once. */
struct repeats {
	struct buf joined[OPTION_COUNT]; /* by commas */
	const char *last[OPTION_COUNT];  /* borrowed from argv */
	bool differ[OPTION_COUNT];
};

/* A later server is tried first, so that it takes precedence over one in a shell alias. */
static void repeats_add(struct repeats *r, size_t option, const char *value)
{
	struct buf joined = { 0 };
	const char *before = buf_str(&r->joined[option]), *comma = *before && *value ? "," : "";
	bool is_reversed = option == OPTION_server;
	buf_printf(&joined, "%s%s%s", is_reversed ? value : before, comma, is_reversed ? before : value);
	buf_deinit(&r->joined[option]);
	r->joined[option] = joined;
	r->differ[option] |= r->last[option] && strcmp(r->last[option], value) != 0;
	r->last[option] = value;
}

/* Lists add up. Of other options the last value applies: silently for those of every command, which aliases set. */
static void repeats_apply(struct repeats *r, struct options *o, const struct command *c)
{
	for (size_t i = 0; i < OPTION_COUNT; i++) {
		const struct option d = cli_option_of_command(i, c->id);
		if (!r->differ[i] || d.kind == LIST) continue;
		if (d.kind == ITEMS)
			*(const char **)((char *)o + d.offset) = buf_str(&r->joined[i]);
		else if (!cli_option_is_common(i))
			cli_warn(o, "option --%s takes one value: only the last one, \"%s\", is used", d.name,
				r->last[i]);
	}
}

/* Finds the option for "--name", "--name=value", "-n", "-nvalue"; *value is NULL if it is not part of the word. */
static const struct option *find_option(const char *arg, const char **value)
{
	*value = NULL;
	for (size_t i = 0; i < OPTION_COUNT; i++) {
		const struct option *d = &cli_options[i];
		if (arg[1] != '-') {
			if (!d->letter || arg[1] != d->letter || (d->kind == FLAG && arg[2])) continue;
			if (arg[2]) *value = arg + 2;
			return d;
		}
		size_t n = strlen(d->name);
		if (strncmp(arg + 2, d->name, n) != 0 || (arg[2 + n] != '\0' && arg[2 + n] != '=')) continue;
		if (arg[2 + n] == '=') *value = arg + 3 + n;
		return d;
	}
	return NULL;
}

static bool unknown_option(const struct options *o, const char *arg)
{
	struct buf hint = { 0 };
	help_suggest_option(&hint, arg);
	(void)cli_usage_error(o, "unknown option %s%s (thebes help COMMAND lists a command's)", arg, buf_str(&hint));
	buf_deinit(&hint);
	return false;
}

static bool option_take_arg(struct options *o, struct repeats *repeats, int argc, char **argv, int *at)
{
	const char *value;
	const struct option *d = find_option(argv[*at], &value);
	bool is_apply = o->arg_count > 0 && strcmp(o->args[0], "apply") == 0;
	if (is_apply && argv[*at][1] == 'f') { /* as with kubectl; other commands have -f for --follow */
		d = &cli_options[OPTION_file];
		value = argv[*at][2] ? argv[*at] + 2 : NULL;
	}
	if (!d) return unknown_option(o, argv[*at]);
	if (d == &cli_options[OPTION_window] && o->arg_count > 0 &&
		(strcmp(o->args[0], "flow") == 0 || strcmp(o->args[0], "query") == 0))
		d = &cli_options[OPTION_window_span]; /* has the same name */
	if (is_apply && d == &cli_options[OPTION_file] && o->given[OPTION_file]) {
		(void)cli_usage_error(o, "thebes apply takes one file: join several, with a line --- between them");
		return false;
	}
	if (d->kind == FLAG && value) {
		(void)cli_usage_error(o, "option --%s takes no value", d->name);
		return false;
	}
	if (d->kind != FLAG && !value) value = ++*at < argc ? argv[*at] : NULL;
	if (d->kind != FLAG && !value) {
		struct buf expected = { 0 };
		(void)cli_usage_error(o, "option --%s wants %s", d->name, option_describe_value(d, &expected));
		buf_deinit(&expected);
		return false;
	}
	o->given[d - cli_options] = true;
	if (value) repeats_add(repeats, (size_t)(d - cli_options), value);
	return option_set(o, d, value, "option --", d->name);
}

static bool options_parse(struct options *o, struct repeats *repeats, int argc, char **argv)
{
	bool only_args = false;
	for (int at = 1; at < argc; at++) {
		const char *arg = argv[at];
		if (!only_args && strcmp(arg, "--") == 0) {
			only_args = true;
		} else if (!only_args && arg[0] == '-' && arg[1] != '\0') {
			if (!option_take_arg(o, repeats, argc, argv, &at)) return false;
		} else if (o->arg_count == COUNT_OF(o->args)) {
			(void)cli_usage_error(
				o, "too many arguments: give at most 1,000 ids, for instance with `xargs -n 1000`");
			return false;
		} else {
			o->args[o->arg_count++] = arg;
		}
	}
	return true;
}

/* Errors in the command line are also printed as JSON. */
static bool has_json_flag(int argc, char **argv)
{
	for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++)
		if (strcmp(argv[i], "--json") == 0 || strcmp(argv[i], "-j") == 0) return true;
	return false;
}

/* ---- selecting the command ---- */

/* Returns the command whose words the arguments begin with, and removes the words. */
static const struct command *find_command(struct options *o)
{
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		const char *space = strchr(c->words, ' ');
		size_t first = space ? (size_t)(space - c->words) : strlen(c->words);
		unsigned words = space ? 2 : 1;
		if (!c->run || o->arg_count < words || strlen(o->args[0]) != first ||
			strncmp(o->args[0], c->words, first) != 0)
			continue;
		if (space && strcmp(o->args[1], space + 1) != 0) continue;
		o->arg_count -= words;
		memmove(o->args, o->args + words, o->arg_count * sizeof o->args[0]);
		return c;
	}
	return NULL;
}

/* Reports the possible second words of a command, or that the first word is unknown. */
static int unknown_command(const struct options *o)
{
	struct buf verbs = { 0 }, hint = { 0 };
	const char *given = o->args[0];
	for (size_t i = 0; i < cli_command_count; i++) {
		const char *words = cli_commands[i].words, *space = strchr(words, ' ');
		if (!space || !slice_eq_str(slice_of(words, (size_t)(space - words)), given)) continue;
		buf_printf(&verbs, "%s%s", verbs.n ? ", " : "", space + 1);
	}
	help_suggest_word(&hint, verbs.n ? given : NULL,
		verbs.n && o->arg_count > 1 ? o->args[1]
		: verbs.n                   ? ""
					    : given);
	if (verbs.n)
		(void)cli_usage_error(o, "thebes %s needs one of: %s%s", given, buf_str(&verbs), buf_str(&hint));
	else
		(void)cli_usage_error(o, "unknown command \"%s\"%s (thebes help lists them)", given, buf_str(&hint));
	buf_deinit(&verbs);
	buf_deinit(&hint);
	return EXIT_USAGE;
}

/* Most commands have a verb as their second word, so users type one where `backup`, `restore` and `check` take a path.
 * Returns false after an error message. */
static bool path_argument_check(const struct options *o, const struct command *c)
{
	static const char verbs[] =
		"status|ls|verify|list|info|show|check|help|add|create|start|stop|cancel|rm|remove|delete|restore";
	if (o->arg_count == 0 || strchr(c->words, ' ') || !is_word_of("LOCATION|DIR", slice_of_str(c->arguments)))
		return true;
	const char *word = o->args[0];
	if (strcmp(c->words, "backup") == 0 && is_word_of("status|ls|verify", slice_of_str(word))) {
		(void)cli_usage_error(
			o, "did you mean `thebes backups %s`? For a directory of that name, write ./%s", word, word);
		return false;
	}
	if (!is_word_of(verbs, slice_of_str(word)) || access(word, F_OK) == 0) return true;
	(void)cli_usage_error(o,
		"`thebes %s %s` is no command: see thebes help %s. For a directory of that name, write ./%s", c->words,
		word, c->words, word);
	return false;
}

/* Returns false after an error message: wrong number of arguments, or an option that the command does not use. */
static bool arguments_fit(const struct options *o, const struct command *c)
{
	if (o->arg_count < c->least) {
		(void)cli_usage_error(o, "usage: thebes %s %s", c->words, c->arguments);
		return false;
	}
	if (o->arg_count > c->most) {
		(void)cli_usage_error(o, "\"%s\" is one argument too many: thebes %s %s%s", o->args[c->most], c->words,
			c->arguments,
			strstr(c->arguments, "TEXT") ? ", with quotes around a TEXT that has blanks" : "");
		return false;
	}
	for (size_t i = 0; i < OPTION_COUNT; i++) {
		if (!o->given[i] || cli_option_is_for(i, c->id)) continue;
		(void)cli_usage_error(
			o, "thebes %s has no option --%s: see thebes help %s", c->words, cli_options[i].name, c->words);
		return false;
	}
	return true;
}

static int command_run(const struct command *c, const struct options *o)
{
	struct nats_conn conn = { .channel.fd = -1 };
	(void)signal(SIGPIPE, SIG_IGN);
	int code = !c->connects || nats_conn_open(&conn, o) ? c->run(&conn, o) : cli_fail_conn(o, &conn);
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

/* Connectors and tiers have a --token-file of their own. */
static void token_file_assign(struct options *o, const struct command *c)
{
	if (!o->given[OPTION_login_token_file] || !cli_option_is_for(OPTION_token_file, c->id)) return;
	o->token_file = o->login_token_file;
	o->given[OPTION_token_file] = true;
	o->given[OPTION_login_token_file] = false;
}

static int command_line_run(struct options *o, struct repeats *repeats, int argc, char **argv)
{
	if (!options_parse(o, repeats, argc, argv)) return EXIT_USAGE;
	bool is_help = o->arg_count > 0 && strcmp(o->args[0], "help") == 0;
	if (is_help || o->help) return help_print(o, stdout, o->args + is_help, o->arg_count - is_help);
	if (o->arg_count == 0) {
		(void)help_print(o, stderr, NULL, 0);
		return EXIT_USAGE;
	}
	const struct command *c = find_command(o);
	if (!c) return unknown_command(o);
	token_file_assign(o, c);
	if (!path_argument_check(o, c) || !arguments_fit(o, c) || !options_set_defaults(o)) return EXIT_USAGE;
	if (c->connects && !context_apply(o)) return EXIT_FAILED;
	if (!inbox_prefix_check(o)) return EXIT_USAGE;
	repeats_apply(repeats, o, c);
	return command_run(c, o);
}

int cli_main(int argc, char **argv)
{
	keep_standard_files();
	struct options o = { .json = has_json_flag(argc, argv), .is_terminal = isatty(STDOUT_FILENO) };
	struct repeats repeats = { 0 };
	struct terminal out, err;
	terminal_open(&out, &stdout, o.json);
	terminal_open(&err, &stderr, o.json);
	int code = command_line_run(&o, &repeats, argc, argv);
	terminal_close(&err);
	terminal_close(&out);
	for (size_t i = 0; i < OPTION_COUNT; i++) buf_deinit(&repeats.joined[i]);
	json_decref(o.saved);
	return raise_signal(code);
}
