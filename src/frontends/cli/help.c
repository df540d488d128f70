/* SPDX-License-Identifier: Apache-2.0 */
/* A list of all commands fills several screens, which hides the few that a new user needs. So help has levels, all made
 * from the tables: the overview, a topic, a noun, one command, and everything. An unknown word gets a suggestion. */
#include "command_table.h"
#include "option_table.h"

struct synonym {
	const char *given, *meant;
};

static const struct synonym synonyms[] = {
#define SYNONYM(given, meant) { given, meant },
#define ALTERNATIVE(given, meant)
#include "synonyms.def"
#undef SYNONYM
#undef ALTERNATIVE
};

static const struct synonym alternatives[] = {
#define SYNONYM(given, meant)
#define ALTERNATIVE(given, meant) { given, meant },
#include "synonyms.def"
#undef SYNONYM
#undef ALTERNATIVE
};

static const struct {
	const char *line, *summary;
} first_commands[] = {
#define FIRST_COMMAND(line, summary) { line, summary },
#define TOPIC(name, summary, sections)
#include "topics.def"
};

enum { SCREEN_COLUMNS = 80, HELP_NAME_WIDTH = 27, LISTED_OPTIONS_MAX = 8 };

/* ---- printing ---- */

static void help_table_init(struct table *table, FILE *to)
{
	static const struct column columns[] = { { "", -HELP_NAME_WIDTH, 0 }, { "", 0, COLUMN_SPACED | COLUMN_PROSE } };
	table_init(table, columns, COUNT_OF(columns));
	table->to = to;
	table->indent = 2;
	table->name_width_max = HELP_NAME_WIDTH;
}

static void help_add_heading(struct table *table, const char *heading)
{
	table_add_note(table, "%s", "");
	table_add_note(table, "%s", heading);
}

static void help_add_command(struct table *table, const struct command *c)
{
	table_add_format(table, "%s %s", c->words, c->arguments);
	table_add_text(table, c->help);
	table_end_row(table, "");
}

static void help_add_option(struct table *table, const struct option *d)
{
	char letter[8] = "";
	if (d->letter) (void)snprintf(letter, sizeof letter, "-%c, ", d->letter);
	table_add_format(
		table, "%4s--%s%s%s", letter, d->name, *d->value ? " " : "", d->kind == WORD ? "WORD" : d->value);

	struct buf text = { 0 };
	buf_append_str(&text, d->help);
	if (*d->fallback && strcmp(d->fallback, "0") != 0) buf_printf(&text, " (%s)", d->fallback);
	for (struct slice left_env = slice_of_str(d->env); left_env.n;) {
		ptrdiff_t blank = slice_find(left_env, ' ');
		struct slice one = blank < 0 ? left_env : slice_first(left_env, (size_t)blank);
		buf_printf(&text, " [$%.*s]", SLICE_FMT(one));
		left_env = slice_from(left_env, one.n + 1);
	}
	table_add_buf(table, &text);
	table_end_row(table, "");
}

static void print_examples(FILE *to, const char *examples, unsigned lines_max)
{
	struct slice left = slice_of_str(examples);
	for (unsigned count = 0; left.n && count < lines_max; count++) {
		struct slice line = slice_first(left, (size_t)slice_find(left, '\n'));
		(void)fprintf(to, "  %.*s\n", SLICE_FMT(line));
		left = slice_from(left, line.n + 1);
	}
}

/* Prints a command's own options, or for NULL the common ones. */
static void print_options(FILE *to, const struct command *c)
{
	struct option_table options;
	struct table table;
	option_table_init(&options, c);
	help_table_init(&table, to);

	for (size_t i = 0; i < options.count; i++) {
		const char *heading = options.headings[i];
		if (options.at[i].is_hidden) continue;
		if (heading || (i == 0 && c)) help_add_heading(&table, heading ? heading : "Options");
		help_add_option(&table, &options.at[i]);
	}
	table_finish(&table);
}

static void help_print_title(FILE *to)
{
	(void)fprintf(to,
		"Thebes %s, a clustered, NATS-compatible message broker\nusage: thebes COMMAND [ARGUMENTS] [OPTIONS]\n",
		THEBES_VERSION);
}

/* Prints the topic with the first words of its commands, as many as the line holds. */
static void help_print_topic_line(FILE *to, const struct topic *topic)
{
	struct buf line = { 0 };
	const char *separator = *topic->summary ? ": " : "";
	buf_printf(&line, "  %-12s %s", topic->name, topic->summary);
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		if (!cli_topic_has(topic, c) || !cli_command_is_first_of_noun(c)) continue;
		buf_printf(&line, "%s%.*s", separator, SLICE_FMT(cli_command_noun(c)));
		separator = ", ";
	}

	const bool is_cut = line.n > SCREEN_COLUMNS;
	if (is_cut) line.n = SCREEN_COLUMNS - strlen("...");
	while (is_cut && line.p[line.n - 1] != ' ') line.n--;
	(void)fprintf(to, "%s%s\n", buf_str(&line), is_cut ? "..." : "");
	buf_deinit(&line);
}

static void help_print_overview(FILE *to)
{
	help_print_title(to);
	(void)fputc('\n', to);
	for (size_t i = 0; i < COUNT_OF(first_commands); i++)
		(void)fprintf(to, "  %-31s %s\n", first_commands[i].line, first_commands[i].summary);

	(void)fputs("\nFor more, run thebes help all, thebes help COMMAND, or thebes help TOPIC:\n", to);
	for (size_t i = 0; i < cli_topic_count; i++)
		if (cli_topics[i].summary) help_print_topic_line(to, &cli_topics[i]);
}

static void help_print_sections(FILE *to, const struct topic *topic /* NULL: all */)
{
	struct table table;
	help_table_init(&table, to);
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		if (topic && !cli_topic_has(topic, c)) continue;
		if (*c->section) help_add_heading(&table, c->section);
		help_add_command(&table, c);
	}
	table_finish(&table);
}

static void help_print_common_options(FILE *to)
{
	(void)fputs("Options of every command\n", to);
	print_options(to, NULL);
	(void)fputs("\nExit codes: 0 success, 1 failure, 2 invalid command line, 3 partial result; standard error has "
		    "the reason.\n",
		to);
}

static void help_print_all(FILE *to)
{
	help_print_title(to);
	help_print_sections(to, NULL);
	(void)fputs("\nlist, create, delete and show also work for ls, add, rm and info, and dls for dlq.\n"
		    "thebes help COMMAND shows a command's own options and examples.\n\n",
		to);
	help_print_common_options(to);
}

static void help_print_topic(FILE *to, const struct topic *topic)
{
	(void)fputs("usage: thebes COMMAND [ARGUMENTS] [OPTIONS]\n", to);
	help_print_sections(to, topic);
	(void)fputs("\nthebes help COMMAND shows a command's own options and examples.\n", to);
}

static void help_print_command(FILE *to, const struct command *c)
{
	const char *alias = cli_command_alias(c);
	(void)fprintf(to, "usage: thebes %s%s%s%s\n", c->words, *c->arguments ? " " : "", c->arguments,
		c->run && !strstr(c->arguments, "[OPTIONS]") ? " [OPTIONS]" : "");
	if (alias) (void)fprintf(to, "alias: thebes %.*s %s\n", SLICE_FMT(cli_command_noun(c)), alias);
	if (cli_noun_alias(c)) (void)fprintf(to, "alias: thebes %s %s\n", cli_noun_alias(c), cli_command_verb(c));

	struct table summary; /* a note is wrapped on a terminal */
	help_table_init(&summary, to);
	help_add_heading(&summary, c->help);
	table_finish(&summary);

	print_options(to, c);
	(void)fputs("\nExamples\n", to);
	print_examples(to, c->examples, UINT32_MAX);
	if (c->run) (void)fputs("\nthebes help options shows the options that all commands share.\n", to);
}

static bool begins_with(const struct command *c, const char *noun) { return slice_eq_str(cli_command_noun(c), noun); }

static void help_print_noun(FILE *to, const char *noun)
{
	const struct command *first = cli_commands;
	while (!begins_with(first, noun)) first++;
	(void)fprintf(to, "usage: thebes %s VERB [ARGUMENTS] [OPTIONS]\n", noun);
	if (cli_noun_alias(first)) (void)fprintf(to, "alias: thebes %s VERB\n", cli_noun_alias(first));
	(void)fputc('\n', to);
	struct table table;
	help_table_init(&table, to);
	for (size_t i = 0; i < cli_command_count; i++)
		if (begins_with(&cli_commands[i], noun)) help_add_command(&table, &cli_commands[i]);
	table_finish(&table);

	(void)fputs("\nExamples\n", to);
	for (size_t i = 0; i < cli_command_count; i++)
		if (begins_with(&cli_commands[i], noun)) print_examples(to, cli_commands[i].examples, 1);
	(void)fprintf(to, "\nthebes help %s VERB shows a verb's options and more examples.\n", noun);
}

static bool word_is_noun(const char *word)
{
	for (size_t i = 0; i < cli_command_count; i++)
		if (begins_with(&cli_commands[i], word)) return true;
	return false;
}

static const struct topic *topic_find(const char *name)
{
	for (size_t i = 0; i < cli_topic_count; i++)
		if (strcmp(cli_topics[i].name, name) == 0) return &cli_topics[i];
	return NULL;
}

static int help_fail_unknown(const struct options *o, const char *noun /* may be NULL */, const char *word)
{
	struct buf hint = { 0 };
	help_suggest_word(&hint, noun, word);
	(void)cli_usage_error(o, "there is no command \"%s%s%s\"%s (thebes help all lists them)", noun ? noun : "",
		noun ? " " : "", word, buf_str(&hint));
	buf_deinit(&hint);
	return EXIT_USAGE;
}

int help_print(const struct options *o, FILE *to, const char *const *words, unsigned count)
{
	const struct command *c = count ? cli_command_find(words, count) : NULL;
	if (count == 0)
		help_print_overview(to);
	else if (c)
		help_print_command(to, c);
	else if (word_is_noun(words[0]) && count > 1)
		return help_fail_unknown(o, words[0], words[1]);
	else if (word_is_noun(words[0]))
		help_print_noun(to, words[0]);
	else if (topic_find(words[0]))
		help_print_topic(to, topic_find(words[0]));
	else if (strcmp(words[0], "options") == 0)
		help_print_common_options(to);
	else if (strcmp(words[0], "all") == 0)
		help_print_all(to);
	else
		return help_fail_unknown(o, NULL, words[0]);
	return EXIT_DONE;
}

int cli_completion(struct nats_conn *conn, const struct options *o)
{
	struct buf script = { 0 };
	(void)conn;
	if (strcmp(o->args[0], "bash") == 0) complete_print_bash(&script);
	if (strcmp(o->args[0], "zsh") == 0) complete_print_zsh(&script);
	if (strcmp(o->args[0], "fish") == 0) complete_print_fish(&script);
	if (!script.n)
		return cli_usage_error(o, "there is no completion for \"%s\": give bash, zsh or fish", o->args[0]);

	(void)fputs(buf_str(&script), stdout);
	buf_deinit(&script);
	return EXIT_DONE;
}

/* ---- the most similar word ---- */

struct nearest {
	struct slice given, word;
	unsigned distance;
};

/* Allows a third of the letters to differ; a common beginning counts like a typing error. */
static struct nearest nearest_to(const char *given)
{
	struct slice s = slice_of_str(given);
	return (struct nearest) { .given = s, .distance = (unsigned)size_max(2, s.n / 3) + 1 };
}

static void nearest_check(struct nearest *n, struct slice word)
{
	unsigned d = edit_distance(n->given, word);
	if (n->given.n >= 2 && slice_has_prefix(word, n->given) && d > 1) d = 1;
	if (d >= n->distance || d >= word.n) return;
	n->distance = d;
	n->word = word;
}

/* Returns true if the word is valid there. */
static bool is_choice(const char *noun, struct slice word)
{
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		if (!noun && slice_eq(cli_command_noun(c), word)) return true;
		if (noun && begins_with(c, noun) && slice_eq_str(word, cli_command_verb(c))) return true;
	}
	return false;
}

void help_suggest_word(struct buf *out, const char *noun, const char *given)
{
	struct nearest n = nearest_to(given);
	if (!*given) return;

	/* A verb without its noun most likely means a station. */
	const struct command *of_station =
		noun ? NULL : cli_command_find((const char *const[]) { "station", given }, 2);
	if (of_station) n = (struct nearest) { .word = slice_of_str(of_station->words) };
	for (size_t i = 0; i < COUNT_OF(synonyms); i++)
		if (strcmp(given, synonyms[i].given) == 0 && is_choice(noun, slice_of_str(synonyms[i].meant)))
			n = (struct nearest) { .word = slice_of_str(synonyms[i].meant) };
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		if (!noun) nearest_check(&n, cli_command_noun(c));
		if (!noun || !begins_with(c, noun)) continue;
		nearest_check(&n, slice_of_str(cli_command_verb(c)));
		nearest_check(&n, slice_of_str(cli_command_alias(c)));
	}

	if (n.word.n) buf_printf(out, ", did you mean %.*s?", SLICE_FMT(n.word));
	for (size_t i = 0; i < COUNT_OF(alternatives) && !noun; i++)
		if (strcmp(given, alternatives[i].given) == 0) buf_printf(out, " Or %s?", alternatives[i].meant);
}

/* Returns the name of the option that a synonym stands for, or the empty slice. Names have no dashes. */
static struct slice option_of_synonym(struct slice name)
{
	for (const struct synonym *s = synonyms; s < synonyms + COUNT_OF(synonyms); s++)
		if (s->given[0] == '-' && slice_eq_str(name, s->given + 2)) return slice_of_str(s->meant + 2);
	return SLICE_NULL;
}

void help_suggest_option(struct buf *out, const char *given, const struct command *c)
{
	while (*given == '-') given++;
	const char *equals = strchr(given, '=');
	struct nearest n = nearest_to(given);
	if (equals) n.given.n = (size_t)(equals - given);

	/* A synonym is no typing error, so only an exact match counts. */
	const struct slice meant = option_of_synonym(n.given);
	const struct command *const owners[] = { c, NULL };
	for (size_t i = !c; i < COUNT_OF(owners); i++) {
		struct option_table options;
		option_table_init(&options, owners[i]);
		for (const struct option *d = options.at; d < options.at + options.count; d++) {
			/* Every command has the common options, so a remote likeness of one is no hint: --yes is not --tls. */
			const bool is_plausible = owners[i] ? !d->is_hidden : d->name[0] == *given;
			if (is_plausible && !meant.n) nearest_check(&n, slice_of_str(d->name));
			if (slice_eq_str(meant, d->name)) n.word = meant;
		}
	}
	if (n.word.n) buf_printf(out, ", did you mean --%.*s?", SLICE_FMT(n.word));
}

void help_list_options(struct buf *out, const struct command *c)
{
	struct option_table options;
	option_table_init(&options, c);
	for (size_t i = 0; i < options.count && options.count <= LISTED_OPTIONS_MAX; i++) {
		const char *separator = i == 0 ? "; it has " : i + 1 == options.count ? " and " : ", ";
		buf_printf(out, "%s--%s", separator, options.at[i].name);
	}
}
