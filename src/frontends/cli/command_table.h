/* SPDX-License-Identifier: Apache-2.0 */
/* command_table — the commands of operations.def, with their help and completion. */
#ifndef THEBES_CLI_COMMAND_TABLE_H
#define THEBES_CLI_COMMAND_TABLE_H

#include "command.h"

/* The row numbers of operations.def. */
enum {
#define COMMAND(function, words, arguments, least, most, section, help, examples) COMMAND_##function,
#include "thebes/operations.def"
	COMMAND_NONE
};

/* ---- command_table.c: the commands of operations.def ---- */

struct command {
	const char *words, *arguments;
	unsigned least, most;
	command_fn *run; /* NULL: handled in main.c */
	bool connects;
	const char *section, *help, *examples;
	uint16_t id; /* COMMAND_NONE: handled in main.c */
};
extern const struct command cli_commands[];
extern const size_t cli_command_count;
/* Returns the command that the words begin with, also by an alias of its verb; NULL if there is none. */
const struct command *cli_command_find(const char *const *words, unsigned count);
struct slice cli_command_noun(const struct command *c); /* its first word */
const char *cli_command_verb(const struct command *c);  /* its second word, or NULL */
const char *cli_command_alias(const struct command *c); /* the second name of that word, or NULL */
unsigned cli_command_word_count(const struct command *c);
bool cli_command_is_first_of_noun(const struct command *c);
const char *cli_noun_alias(const struct command *c);          /* the second name of its first word, or NULL */
const char *cli_noun_resolve(const char *word);               /* "dlq" for "dls"; any other word is returned */
const char *cli_verb_of_alias(const char *word);              /* "ls" for "list"; NULL if the word is no alias */
bool cli_word_is_listed(const char *list, struct slice word); /* the list is separated by | */
struct topic {
	const char *name, *summary /* NULL: the overview leaves it out */, *sections;
};
extern const struct topic cli_topics[];
extern const size_t cli_topic_count;
bool cli_topic_has(const struct topic *topic, const struct command *c);

/* ---- help.c ---- */

/* Prints the overview, or the page that the words select: all, options, a topic, a noun or a command. Returns the exit
 * code. */
int help_print(const struct options *o, FILE *to, const char *const *words, unsigned count);
/* Appends "" or ", did you mean X?" with the most similar word that is valid there. */
void help_suggest_word(struct buf *out, const char *noun /* NULL: suggest a first word */, const char *given);
void help_suggest_option(struct buf *out, const char *given, const struct command *c /* NULL: a common option */);
/* Appends "; it has --a and --b", unless they are too many to read. */
void help_list_options(struct buf *out, const struct command *c);

/* ---- completion.c ---- */

#define COMPLETION_SHELLS "bash zsh fish"
void complete_print_bash(struct buf *out);
void complete_print_zsh(struct buf *out);
void complete_print_fish(struct buf *out);

#endif
