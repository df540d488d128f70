/* SPDX-License-Identifier: Apache-2.0 */
/* The parser, the help, completion and the manual must agree on the commands. So all of them look these up here, in arrays
 * made from the tables. */
#include "command_table.h"

const struct command cli_commands[] = {
#define COMMAND(function, words, arguments, least, most, section, help, examples)                                      \
	{ words, arguments, least, most, cli_##function, true, section, help, examples, COMMAND_##function },
#define OFFLINE_COMMAND(function, words, arguments, least, most, section, help, examples)                              \
	{ words, arguments, least, most, cli_##function, false, section, help, examples, COMMAND_##function },
#define HELP_ONLY(words, arguments, section, help, examples)                                                           \
	{ words, arguments, 0, 0, NULL, false, section, help, examples, COMMAND_NONE },
#include "thebes/operations.def"
};
const size_t cli_command_count = COUNT_OF(cli_commands);

const struct topic cli_topics[] = {
#define TOPIC(name, summary, sections) { name, summary, sections },
#define FIRST_COMMAND(line, summary)
#include "topics.def"
};
const size_t cli_topic_count = COUNT_OF(cli_topics);

/* Second names of verbs. Each works for every noun that has the verb, unless the noun has a command of that name. */
static const struct {
	const char *alias, *verb;
} aliases[] = { { "list", "ls" }, { "create", "add" }, { "delete", "rm" }, { "show", "info" } };

/* Second names of first words. */
static const struct {
	const char *alias, *noun;
} noun_aliases[] = { { "dls", "dlq" } };

bool cli_word_is_listed(const char *list, struct slice word)
{
	for (struct slice left = slice_of_str(list); left.n;) {
		ptrdiff_t end = slice_find(left, '|');
		struct slice one = end < 0 ? left : slice_first(left, (size_t)end);
		if (slice_eq(one, word)) return true;
		left = slice_from(left, one.n + 1);
	}
	return false;
}

struct slice cli_command_noun(const struct command *c) { return slice_of(c->words, strcspn(c->words, " ")); }

const char *cli_command_verb(const struct command *c)
{
	const char *space = strchr(c->words, ' ');
	return space ? space + 1 : NULL;
}

unsigned cli_command_word_count(const struct command *c) { return cli_command_verb(c) ? 2 : 1; }

bool cli_command_is_first_of_noun(const struct command *c)
{
	for (const struct command *earlier = cli_commands; earlier < c; earlier++)
		if (slice_eq(cli_command_noun(earlier), cli_command_noun(c))) return false;
	return true;
}

/* A command of one word also matches any `verb`, which is then its first argument. */
static const struct command *command_named(struct slice noun, const char *verb /* may be NULL */)
{
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		const char *own = cli_command_verb(c);
		if (slice_eq(cli_command_noun(c), noun) && (!own || (verb && strcmp(own, verb) == 0))) return c;
	}
	return NULL;
}

const char *cli_verb_of_alias(const char *word)
{
	for (size_t i = 0; i < COUNT_OF(aliases); i++)
		if (strcmp(word, aliases[i].alias) == 0) return aliases[i].verb;
	return NULL;
}

const char *cli_command_alias(const struct command *c)
{
	const char *verb = cli_command_verb(c);
	for (size_t i = 0; verb && i < COUNT_OF(aliases); i++)
		if (strcmp(verb, aliases[i].verb) == 0 && !command_named(cli_command_noun(c), aliases[i].alias))
			return aliases[i].alias;
	return NULL;
}

const char *cli_noun_alias(const struct command *c)
{
	for (size_t i = 0; i < COUNT_OF(noun_aliases); i++)
		if (slice_eq_str(cli_command_noun(c), noun_aliases[i].noun)) return noun_aliases[i].alias;
	return NULL;
}

const char *cli_noun_resolve(const char *word)
{
	for (size_t i = 0; i < COUNT_OF(noun_aliases); i++)
		if (strcmp(word, noun_aliases[i].alias) == 0) return noun_aliases[i].noun;
	return word;
}

const struct command *cli_command_find(const char *const *words, unsigned count)
{
	ASSERT(count > 0);
	const struct slice noun = slice_of_str(cli_noun_resolve(words[0]));
	const struct command *c = command_named(noun, count > 1 ? words[1] : NULL);
	return c || count == 1 ? c : command_named(noun, cli_verb_of_alias(words[1]));
}

bool cli_topic_has(const struct topic *topic, const struct command *c)
{
	while (!*c->section && c > cli_commands) c--;
	return cli_word_is_listed(topic->sections, slice_of(c->section, strcspn(c->section, ":")));
}
