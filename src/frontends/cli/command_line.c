/* SPDX-License-Identifier: Apache-2.0 */
/* Options may stand anywhere on a command line, and only the command knows which of them take a value. So the line is read in
 * two steps: first up to the words of the command, then whole with the options of that command. An error is one sentence. */
#include "command_line.h"
#include "command_table.h"

#include <stdlib.h>
#include <unistd.h>

/* ---- values ---- */

static bool option_takes_auto(const struct option *d)
{
	return d->kind == NUMBER && cli_word_is_listed(d->value, SLICE("auto"));
}

/* Returns the values that an option accepts as text, such as "a number" or "file or memory". It may be in `b`. */
static const char *option_describe_value(const struct option *d, struct buf *b)
{
	static const char *const descriptions[] = { [TEXT] = "a text",
		[LIST] = "a text",
		[ITEMS] = "a list, separated by commas",
		[NUMBER] = "a number",
		[SIZE] = "a size such as 64KiB or 1G",
		[TIME] = "a duration such as 30s, 1h or 7d" };
	if (option_takes_auto(d)) return "a number, or auto";
	if (d->kind != WORD) return descriptions[d->kind];

	const char *last = strrchr(d->value, '|');
	for (const char *c = d->value; *c; c++) {
		if (*c == '|')
			buf_append_str(b, c == last ? " or " : ", ");
		else
			buf_printf(b, "%c", *c);
	}
	return buf_str(b);
}

static bool slot_parse(struct option_slot *slot, const char *text)
{
	struct option_value *v = &slot->value;
	v->text = text;
	switch (v->option->kind) {
	case FLAG:
	case ITEMS:
	case TEXT: return true;
	case WORD: return cli_word_is_listed(v->option->value, slice_of_str(text));
	case LIST:
		if (slot->list.count == COUNT_OF(slot->list.at)) return false;
		slot->list.at[slot->list.count++] = text;
		return true;
	case NUMBER:
		v->number = 0;
		return (option_takes_auto(v->option) && strcmp(text, "auto") == 0) ||
		       slice_to_u64(slice_of_str(text), &v->number) == OK;
	case SIZE: return value_parse_size(slice_of_str(text), &v->number);
	case TIME: return value_parse_duration(slice_of_str(text), &v->number);
	}
	UNREACHABLE();
}

static bool slot_set(
	struct option_slot *slot, const struct options *o, const char *text, const char *where, const char *name)
{
	if (slot_parse(slot, text)) return true;
	const struct option *d = slot->value.option;
	struct buf expected = { 0 };
	(void)cli_usage_error(o, d->kind == LIST ? "%s%s: \"%s\" is one too many (%s each)" : "%s%s: \"%s\" is not %s",
		where, name, text, option_describe_value(d, &expected));
	buf_deinit(&expected);
	return false;
}

/* Takes the first variable of the environment that is set, or else the default. Returns false after an error message. */
static bool slot_set_default(struct option_slot *slot, const struct options *o, bool *has_variable)
{
	const struct option *d = slot->value.option;
	for (struct slice left = slice_of_str(d->env); left.n;) {
		char name[32];
		ptrdiff_t blank = slice_find(left, ' ');
		struct slice one = blank < 0 ? left : slice_first(left, (size_t)blank);
		(void)snprintf(name, sizeof name, "%.*s", SLICE_FMT(one));
		const char *text = getenv(name);
		*has_variable = text && *text;
		if (*has_variable) return slot_set(slot, o, text, "environment variable ", name);
		left = slice_from(left, one.n + 1);
	}

	const bool is_valid = !*d->fallback || slot_parse(slot, d->fallback);
	ASSERT(is_valid);
	return true;
}

/* A later server is tried first, so that it takes precedence over one in a shell alias. */
static void slot_join(struct option_slot *slot, const char *text, bool is_server)
{
	struct buf joined = { 0 };
	const char *before = buf_str(&slot->joined), *comma = *before && *text ? "," : "";
	buf_printf(&joined, "%s%s%s", is_server ? text : before, comma, is_server ? before : text);
	buf_deinit(&slot->joined);
	slot->joined = joined;
	slot->has_conflict |= slot->value.is_given && strcmp(slot->value.text, text) != 0;
}

/* Copies the values from the slots to line->options. */
static void command_line_publish(struct command_line *line)
{
	struct options *o = &line->options;
#define VALUE_FLAG is_given
#define VALUE_TEXT text
#define VALUE_ITEMS text
#define VALUE_TIME number
#define COMMON_OPTION(member, type, name, kind, ...) o->member = line->slots[OPTION_##member].value.VALUE_##kind;
#include "common_options.def"
#undef VALUE_FLAG
#undef VALUE_TEXT
#undef VALUE_ITEMS
#undef VALUE_TIME
	for (size_t i = 0; i < COMMON_OPTION_COUNT; i++) o->given[i] = line->slots[i].value.is_given;

	o->own_count = (unsigned)line->own.count;
	for (size_t i = 0; i < o->own_count; i++) o->own[i] = line->slots[COMMON_OPTION_COUNT + i].value;
}

/* With only the last of several values, a command would skip data that the user has named, and still succeed. */
static bool option_selects_data(const struct option *d)
{
	return cli_word_is_listed(
		"account|action|by|cause|flow|group|id|kind|name|node|state|station", slice_of_str(d->name));
}

/* Lists add up, and an option that selects data takes one value. Of other options the last value applies: silently for those
 * of every command, which shell aliases set. */
static bool command_line_complete(struct command_line *line)
{
	struct options *o = &line->options;
	for (size_t i = 0; i < line->slot_count; i++) {
		struct option_slot *slot = &line->slots[i];
		const struct option *d = slot->value.option;
		bool is_named = slot->value.is_given;
		if (!is_named && !slot_set_default(slot, o, &is_named)) return false;
		if (i == OPTION_server) o->is_server_named = is_named;

		if (!slot->has_conflict || d->kind == LIST) continue;
		if (cli_word_is_listed(
			    "where|having", slice_of_str(d->name))) /* the last alone would select too much */
			return cli_usage_error(o, "option --%s takes one condition: join several with AND or OR",
				       d->name) == EXIT_DONE;
		if (d->kind == ITEMS)
			slot->value.text = buf_str(&slot->joined);
		else if (i >= COMMON_OPTION_COUNT && option_selects_data(d))
			return cli_usage_error(o, "option --%s takes one value: run the command once for each",
				       d->name) == EXIT_DONE;
		else if (i >= COMMON_OPTION_COUNT)
			cli_warn(o, "option --%s takes one value: only the last one, \"%s\", is used", d->name,
				slot->value.text);
	}
	command_line_publish(line);
	return true;
}

/* ---- finding the command ---- */

static bool word_is_option(const char *word) { return word[0] == '-' && word[1] != '\0'; }

/* Finds the option for "--name", "--name=value", "-n", "-nvalue"; *value is NULL if it is not part of the word. */
static const struct option *option_of_word(const struct option_table *t, const char *word, const char **value)
{
	if (word[1] == '-') {
		const size_t n = strcspn(word, "=");
		*value = word[n] ? word + n + 1 : NULL;
		return option_table_find(t, slice_of(word + 2, n - 2));
	}

	*value = word[2] ? word + 2 : NULL;
	for (const struct option *d = t->at; d < t->at + t->count; d++)
		if ((word[1] == d->letter || word[1] == d->second_letter) && !(d->kind == FLAG && *value)) return d;
	return NULL;
}

/* Returns true if the line begins with the command's words, apart from options that it accepts. */
static bool command_line_names(struct command_line *line, const struct command *c, int argc, char **argv)
{
	const char *words[2], *value;
	unsigned count = 0;
	bool only_args = false;
	for (int at = 1; at < argc && count < cli_command_word_count(c); at++) {
		if (only_args || !word_is_option(argv[at])) {
			words[count++] = argv[at];
			if (!slice_eq_str(cli_command_noun(c), cli_noun_resolve(words[0]))) return false;
		} else if (strcmp(argv[at], "--") == 0) {
			only_args = true;
		} else {
			const struct option *d = option_of_word(&line->common, argv[at], &value);
			if (!d) {
				option_table_init(&line->own, c);
				d = option_of_word(&line->own, argv[at], &value);
			}
			if (!d) return false;
			at += d->kind != FLAG && !value;
		}
	}
	return count > 0 && cli_command_find(words, count) == c;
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

/* A verb with a meaning of its own is an alias only where that command would lack arguments: `dlq show STATION ID` shows
 * one dead letter, and `dlq show STATION` is `dlq info STATION`. */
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
	const char *given = cli_noun_resolve(o->args[0]);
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

/* ---- reading the options ---- */

/* A single letter resembles too many names, so it gets no suggestion. */
static void option_report_unknown(const struct options *o, const char *word, int rest_count, char **rest)
{
	const struct command *c = command_guess(o, rest_count, rest);
	if (!c && o->arg_count > 0) {
		command_report_unknown(o);
		return;
	}

	struct buf hint = { 0 };
	const int length = (int)strcspn(word, "=");
	const bool is_number = word[1] >= '0' && word[1] <= '9';
	if (!is_number && word[2]) help_suggest_option(&hint, word, c);
	const bool has_suggestion = hint.n > 0;
	if (c && !has_suggestion) help_list_options(&hint, c);
	if (is_number || (!has_suggestion && c && strstr(c->arguments, "TEXT")))
		buf_append_str(&hint, "; if it is an argument, write it after the options and after --");

	if (c)
		(void)cli_usage_error(o, "thebes %s has no option %.*s%s (see thebes help %s)", c->words, length, word,
			buf_str(&hint), c->words);
	else
		(void)cli_usage_error(o, "unknown option %.*s%s (thebes help COMMAND lists its options)", length, word,
			buf_str(&hint));
	buf_deinit(&hint);
}

/* An own option hides a common one of the same name. */
static struct option_slot *command_line_slot(struct command_line *line, const char *word, const char **value)
{
	const struct option *d = option_of_word(&line->own, word, value);
	if (d) return &line->slots[COMMON_OPTION_COUNT + (d - line->own.at)];
	d = option_of_word(&line->common, word, value);
	return d ? &line->slots[d - line->common.at] : NULL;
}

/* A user who has typed a wrong option may add -h to the same line. */
static bool command_line_asks_for_help(const struct command_line *line, int argc, char **argv)
{
	for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++)
		if (cli_word_is_listed("-h|--help", slice_of_str(argv[i]))) return true;
	return line->command && strcmp(line->command->words, "help") == 0;
}

static bool command_line_take_option(struct command_line *line, int argc, char **argv, int *at)
{
	const struct options *o = &line->options;
	const char *value;
	struct option_slot *slot = command_line_slot(line, argv[*at], &value);
	if (!slot && command_line_asks_for_help(line, argc, argv)) {
		line->slots[OPTION_help].value.is_given = true;
		return true;
	}
	if (!slot) {
		option_report_unknown(o, argv[*at], argc - *at - 1, argv + *at + 1);
		return false;
	}

	const struct option *d = slot->value.option;
	if (d->if_repeated && slot->value.is_given) return cli_usage_error(o, "%s", d->if_repeated) == EXIT_DONE;
	if (d->kind == FLAG && value) return cli_usage_error(o, "option --%s takes no value", d->name) == EXIT_DONE;
	if (!value) value = d->kind == FLAG ? "" : ++*at < argc ? argv[*at] : NULL;
	if (!value) {
		struct buf expected = { 0 };
		(void)cli_usage_error(o, "option --%s wants %s", d->name, option_describe_value(d, &expected));
		buf_deinit(&expected);
		return false;
	}

	slot_join(slot, value, slot == &line->slots[OPTION_server]);
	slot->value.is_given = true;
	return slot_set(slot, o, value, "option --", d->name);
}

/* Reads the whole line with the options of the command, which may be NULL. */
static bool command_line_read_as(struct command_line *line, const struct command *c, int argc, char **argv)
{
	struct options *o = &line->options;
	command_line_deinit(line);
	o->arg_count = 0;
	line->command = c;
	line->own.count = 0;
	if (c) option_table_init(&line->own, c);
	line->slot_count = COMMON_OPTION_COUNT + line->own.count;
	for (size_t i = 0; i < line->slot_count; i++) {
		const struct option *d =
			i < COMMON_OPTION_COUNT ? &line->common.at[i] : &line->own.at[i - COMMON_OPTION_COUNT];
		line->slots[i] =
			(struct option_slot) { .value = { .option = d, .text = "", .list = &line->slots[i].list } };
	}

	bool only_args = false;
	for (int at = 1; at < argc; at++) {
		const char *arg = argv[at];
		if (!only_args && strcmp(arg, "--") == 0) {
			only_args = true;
		} else if (!only_args && word_is_option(arg)) {
			if (!command_line_take_option(line, argc, argv, &at)) return false;
		} else if (o->arg_count == COUNT_OF(o->args)) {
			(void)cli_usage_error(
				o, "too many arguments: give at most 1,000 ids, for instance with `xargs -n 1000`");
			return false;
		} else {
			o->args[o->arg_count++] = arg;
		}
	}
	command_line_publish(line);
	return true;
}

bool command_line_read(struct command_line *line, int argc, char **argv)
{
	const struct command *c = cli_commands, *end = cli_commands + cli_command_count;
	option_table_init(&line->common, NULL);
	while (c < end && !command_line_names(line, c, argc, argv)) c++;
	if (!command_line_read_as(line, c < end ? c : NULL, argc, argv)) return false;

	const struct command *meant = line->command ? command_of_arguments(&line->options) : NULL;
	return !meant || meant == c || command_line_read_as(line, meant, argc, argv);
}

void command_line_deinit(struct command_line *line)
{
	for (size_t i = 0; i < line->slot_count; i++) buf_deinit(&line->slots[i].joined);
	line->slot_count = 0;
}

/* ---- checking the arguments ---- */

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

/* Returns false after an error message. */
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
	return true;
}

const struct command *command_line_select(struct command_line *line)
{
	struct options *o = &line->options;
	const struct command *c = line->command;
	ASSERT(o->arg_count > 0);
	if (!c || !c->run) {
		command_report_unknown(o);
		return NULL;
	}

	const struct slice noun = cli_command_noun(c);
	if (slice_eq_str(noun, "queue")) o->family = FAMILY_QUEUE;
	if (cli_word_is_listed("job|work", noun)) o->family = FAMILY_JOB;

	const unsigned word_count = cli_command_word_count(c);
	o->arg_count -= word_count;
	memmove(o->args, o->args + word_count, o->arg_count * sizeof o->args[0]);
	return path_argument_check(o, c) && arguments_fit(o, c) && command_line_complete(line) ? c : NULL;
}
