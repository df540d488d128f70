/* SPDX-License-Identifier: Apache-2.0 */
/* Options may stand anywhere on a command line, and each command accepts only some of them. So the line is read in two
 * steps: first its options and arguments, then the command that the arguments name. An error is one sentence. */
#include "command_line.h"

#include <stdlib.h>
#include <unistd.h>

/* ---- values ---- */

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
	case WORD: *(const char **)at = text; return cli_word_is_listed(d->value, slice_of_str(text));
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
		ASSERT(good || (d->kind == WORD && !*d->fallback));
	}
	return true;
}

/* ---- the command line ---- */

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

void repeats_apply(struct repeats *r, struct options *o, const struct command *c)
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

void repeats_deinit(struct repeats *r)
{
	for (size_t i = 0; i < OPTION_COUNT; i++) buf_deinit(&r->joined[i]);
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

/* Returns the command of a line that is read up to an unknown option, or NULL. That option may precede the words of the
 * command, and may have a value. So any of the later words may be the missing ones. */
static const struct command *command_guess(const struct options *o, int rest_count, char **rest)
{
	const struct command *c = o->arg_count ? cli_command_find(o->args, o->arg_count) : NULL;
	for (int i = 0; i < rest_count && !c && o->arg_count < 2; i++) {
		if (o->arg_count == 1)
			c = cli_command_find((const char *const[]) { o->args[0], rest[i] }, 2);
		else
			c = cli_command_find((const char *const *)rest + i, (unsigned)(rest_count - i));
	}
	return c;
}

static void option_report_unknown(const struct options *o, const char *arg, const struct command *c /* may be NULL */)
{
	struct buf hint = { 0 };
	const bool is_number = arg[1] >= '0' && arg[1] <= '9';
	if (!is_number) help_suggest_option(&hint, arg, c);
	if (is_number || (!hint.n && c && strstr(c->arguments, "TEXT")))
		buf_append_str(&hint, "; if it is an argument, write it after the options and after --");

	(void)cli_usage_error(o, "unknown option %s%s (thebes help %s lists its options)", arg, buf_str(&hint),
		c ? c->words : "COMMAND");
	buf_deinit(&hint);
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
	if (!d) {
		option_report_unknown(o, argv[*at], command_guess(o, argc - *at - 1, argv + *at + 1));
		return false;
	}
	if (d == &cli_options[OPTION_window] && o->arg_count > 0 &&
		(strcmp(o->args[0], "flow") == 0 || strcmp(o->args[0], "query") == 0))
		d = &cli_options[OPTION_window_span]; /* has the same name */
	if (d == &cli_options[OPTION_queue] && o->arg_count > 0 && strncmp(o->args[0], "station", 7) == 0)
		d = &cli_options[OPTION_is_queue]; /* has the same name */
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

bool command_line_read(struct options *o, struct repeats *repeats, int argc, char **argv)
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

/* ---- selecting the command ---- */

/* A verb with a meaning of its own is an alias only where that command would lack arguments: `dls show STATION ID` shows
 * one dead letter, and `dls show STATION` is `dls info STATION`. */
static const struct command *command_of_arguments(const struct options *o)
{
	const struct command *c = cli_command_find(o->args, o->arg_count);
	if (!c || !c->run) return NULL;
	if (cli_command_word_count(c) == 1 || o->arg_count - 2 >= c->least) return c;

	const char *const words[] = { o->args[0], cli_verb_of_alias(o->args[1]) };
	const struct command *other = words[1] ? cli_command_find(words, 2) : NULL;
	return other && o->arg_count - 2 >= other->least ? other : c;
}

/* Reports the possible second words of a command, or that the first word is unknown. */
static void command_report_unknown(const struct options *o)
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
		(void)cli_usage_error(
			o, "unknown command \"%s\"%s (thebes help all lists them)", given, buf_str(&hint));
	buf_deinit(&verbs);
	buf_deinit(&hint);
}

/* Most commands have a verb as their second word, so users type one where `backup`, `restore` and `check` take a path.
 * Returns false after an error message. */
static bool path_argument_check(const struct options *o, const struct command *c)
{
	static const char verbs[] =
		"status|ls|verify|list|info|show|check|help|add|create|start|stop|cancel|rm|remove|delete|restore";
	if (o->arg_count == 0 || strchr(c->words, ' ') ||
		!cli_word_is_listed("LOCATION|DIR", slice_of_str(c->arguments)))
		return true;
	const char *word = o->args[0];
	if (strcmp(c->words, "backup") == 0 && cli_word_is_listed("status|ls|verify", slice_of_str(word))) {
		(void)cli_usage_error(
			o, "did you mean `thebes backups %s`? For a directory of that name, write ./%s", word, word);
		return false;
	}
	if (!cli_word_is_listed(verbs, slice_of_str(word)) || access(word, F_OK) == 0) return true;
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
		struct buf hint = { 0 };
		help_suggest_option(&hint, cli_options[i].name, c);
		(void)cli_usage_error(o, "thebes %s has no option --%s%s%s thebes help %s", c->words,
			cli_options[i].name, buf_str(&hint), hint.n ? " See" : ": see", c->words);
		buf_deinit(&hint);
		return false;
	}
	return true;
}

/* Connectors and tiers have a --token-file of their own. */
static void token_file_assign(struct options *o, const struct command *c)
{
	if (!o->given[OPTION_login_token_file] || !cli_option_is_for(OPTION_token_file, c->id)) return;
	o->token_file = o->login_token_file;
	o->given[OPTION_token_file] = true;
	o->given[OPTION_login_token_file] = false;
}

const struct command *command_line_select(struct options *o)
{
	ASSERT(o->arg_count > 0);
	const struct command *c = command_of_arguments(o);
	if (!c) {
		command_report_unknown(o);
		return NULL;
	}

	const unsigned word_count = cli_command_word_count(c);
	o->arg_count -= word_count;
	memmove(o->args, o->args + word_count, o->arg_count * sizeof o->args[0]);
	token_file_assign(o, c);
	if (!path_argument_check(o, c) || !arguments_fit(o, c)) return NULL;
	return options_set_defaults(o) ? c : NULL;
}
