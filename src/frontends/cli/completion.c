/* SPDX-License-Identifier: Apache-2.0 */
/* A shell completes only the words that its script lists, so a script written by hand would soon lack some. These scripts
 * are made from the tables: for `thebes completion`, and by packaging/generate for the packages. */
#include "command_table.h"
#include "option_table.h"

#include "thebes/conf_flags.h"

/* ---- options of a command, and flags of the server ---- */

enum value { VALUE_NONE, VALUE_TEXT, VALUE_FILE, VALUE_DIRECTORY, VALUE_WORDS };
struct item {
	const char *names; /* "-s --server" */
	const char *words; /* for VALUE_WORDS, separated by blanks */
	enum value value;
	const char *value_name, *help;
	bool is_repeated;
};
typedef void item_fn(struct buf *out, const struct command *c, const struct item *item);

/* Takes the word that stands for the value in the help. */
static enum value item_value_of(struct slice name)
{
	if (!name.n) return VALUE_NONE;
	if (cli_word_is_listed("FILE|file", name)) return VALUE_FILE;
	return cli_word_is_listed("DIR|NEW-DIR|LOCATION|directory", name) ? VALUE_DIRECTORY : VALUE_TEXT;
}

/* Frees the buffers. */
static void item_print(struct buf *out, const struct command *c, struct item item, struct buf *names, struct buf *words,
	item_fn *print)
{
	item.names = buf_str(names);
	item.words = buf_str(words);
	print(out, c, &item);
	buf_deinit(names);
	buf_deinit(words);
}

static void item_print_option(struct buf *out, const struct command *c, const struct option *d, item_fn *print)
{
	struct item item = { .value = item_value_of(slice_of_str(d->value)), .value_name = d->value, .help = d->help };
	struct buf names = { 0 }, words = { 0 };
	item.is_repeated = d->kind == LIST || d->kind == ITEMS;
	if (d->second_letter) buf_printf(&names, "-%c ", d->second_letter);
	if (d->letter) buf_printf(&names, "-%c ", d->letter);
	buf_printf(&names, "--%s", d->name);
	if (d->kind == WORD) {
		item.value = VALUE_WORDS;
		for (const char *p = d->value; *p; p++) buf_append_byte(&words, *p == '|' ? ' ' : (uint8_t)*p);
	}
	item_print(out, c, item, &names, &words, print);
}

/* Returns false if the server has no flag with this index. */
static bool item_print_flag(struct buf *out, const struct command *c, size_t index, item_fn *print)
{
	struct conf_flag_usage f = { 0 };
	if (!conf_flag_describe(index, &f)) return false;
	const enum value value = f.argument ? item_value_of(slice_of_str(f.argument)) : VALUE_NONE;
	struct item item = { .value = f.choices.n ? VALUE_WORDS : value, .value_name = f.argument, .help = f.text };
	item_print(out, c, item, &f.names, &f.choices, print);
	return true;
}

static bool command_is(const struct command *c, const char *words) { return strcmp(c->words, words) == 0; }

/* Prints the options of the command: its own, then those of every command. */
static void items_print(struct buf *out, const struct command *c, item_fn *print)
{
	bool has_flags = command_is(c, "server");
	for (size_t i = 0; has_flags; i++) has_flags = item_print_flag(out, c, i, print);

	struct option_table own, common;
	option_table_init(&own, c);
	option_table_init(&common, NULL);
	for (const struct option *d = own.at; d < own.at + own.count; d++)
		if (!d->is_hidden) item_print_option(out, c, d, print);
	for (size_t i = 0; i < common.count && c->run; i++) {
		const bool is_useful = c->connects || i == OPTION_json || i == OPTION_help;
		if (is_useful && !option_table_find(&own, slice_of_str(common.at[i].name)))
			item_print_option(out, c, &common.at[i], print);
	}
}

/* Prints the options to offer while the line has no complete command. */
static void items_print_common(struct buf *out, item_fn *print)
{
	struct option_table common;
	option_table_init(&common, NULL);
	for (size_t i = 0; i < common.count; i++) item_print_option(out, NULL, &common.at[i], print);
}

static void item_print_names(struct buf *out, const struct command *c, const struct item *item)
{
	(void)c;
	buf_printf(out, " %s", item->names);
}

/* Prints the options that take a value, each name once. Scripts skip that value when they look for the command. */
static void items_print_with_value(struct buf *out, item_fn *print)
{
	json_t *printed = json_object();
	for (size_t i = 0; i <= cli_command_count; i++) {
		struct option_table options;
		option_table_init(&options, i ? &cli_commands[i - 1] : NULL);
		for (struct option *d = options.at; d < options.at + options.count; d++) {
			if (d->kind == FLAG || json_object_get(printed, d->name)) continue;
			(void)json_object_set_new(printed, d->name, json_true());
			d->second_letter = 0; /* is another option elsewhere */
			item_print_option(out, NULL, d, print);
		}
	}
	json_decref(printed);
}

/* ---- arguments of a command ---- */

/* Prints each argument that is a file or a directory. The first argument has the index 0. */
typedef void path_fn(struct buf *out, const struct command *c, unsigned index, enum value value);
static void path_arguments_print(struct buf *out, const struct command *c, path_fn *print)
{
	const char *p = c->arguments;
	for (unsigned index = 0; *p && index < c->most; index++) {
		size_t n = strcspn(p, " ");
		const enum value value = item_value_of(slice_of(p, n));
		if (value == VALUE_FILE || value == VALUE_DIRECTORY) print(out, c, index, value);
		p += n + (p[n] == ' ');
	}
}

/* ---- the words of commands ---- */

/* Returns true for the first command of a noun that has verbs. */
static bool command_begins_verbs(const struct command *c)
{
	return cli_command_verb(c) && cli_command_is_first_of_noun(c);
}

/* Prints the words of a command, and then those with its alias, each between `before` and `after`. */
static void spellings_print(
	struct buf *out, const struct command *c, const char *before, const char *after, const char *separator)
{
	const char *alias = cli_command_alias(c), *noun = cli_noun_alias(c);
	buf_printf(out, "%s%s%s", before, c->words, after);
	if (alias) buf_printf(out, "%s%s%.*s %s%s", separator, before, SLICE_FMT(cli_command_noun(c)), alias, after);
	if (!noun) return;
	buf_printf(out, "%s%s%s %s%s", separator, before, noun, cli_command_verb(c), after);
	if (alias) buf_printf(out, "%s%s%s %s%s", separator, before, noun, alias, after);
}

/* Prints each word that can follow the first word of `noun`; for NULL each first word. */
typedef void word_fn(struct buf *out, const struct command *noun, struct slice word, const char *help);
static void next_words_print(struct buf *out, const struct command *noun, word_fn *print)
{
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		const char *second = cli_command_verb(c);
		if (!noun && cli_command_is_first_of_noun(c))
			print(out, noun, cli_command_noun(c), second ? "several commands" : c->help);
		if (!noun && cli_command_is_first_of_noun(c) && cli_noun_alias(c))
			print(out, noun, slice_of_str(cli_noun_alias(c)), "several commands");
		if (!noun || !second || !slice_eq(cli_command_noun(c), cli_command_noun(noun))) continue;

		const char *alias = cli_command_alias(c);
		print(out, noun, slice_of_str(second), c->help);
		if (alias) print(out, noun, slice_of_str(alias), c->help);
	}
}

/* Prints each word that can follow `help`. */
static void help_words_print(struct buf *out, word_fn *print)
{
	const struct command *help = cli_command_find((const char *const[]) { "help" }, 1);
	print(out, help, SLICE("all"), "all commands");
	print(out, help, SLICE("options"), "the options of every command");
	for (size_t i = 0; i < cli_topic_count; i++) print(out, help, slice_of_str(cli_topics[i].name), "a topic");
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++)
		if (cli_command_is_first_of_noun(c)) print(out, help, cli_command_noun(c), "a command");
}

/* Appends the text for a string in single quotes; `special` characters get a backslash. */
static void quoted_append(struct buf *out, const char *text, const char *special)
{
	for (; *text; text++) {
		if (strchr(special, *text)) buf_append_byte(out, '\\');
		if (*text == '\'')
			buf_append_str(out, "'\\''");
		else
			buf_append_byte(out, (uint8_t)*text);
	}
}

/* ---- bash ---- */

static void bash_word(struct buf *out, const struct command *noun, struct slice word, const char *help)
{
	(void)noun;
	(void)help;
	buf_printf(out, " %.*s", SLICE_FMT(word));
}

static const char *const bash_kinds[] = {
	[VALUE_TEXT] = "TEXT", [VALUE_FILE] = "FILE", [VALUE_DIRECTORY] = "DIRECTORY"
};

/* Prints a row of _thebes_argument. */
static void bash_path(struct buf *out, const struct command *c, unsigned index, enum value value)
{
	struct buf before = { 0 };
	buf_printf(&before, "'%u:", cli_command_word_count(c) + index);
	buf_append_byte(out, '\t');
	spellings_print(out, c, buf_str(&before), " '*", " | ");
	buf_printf(out, ") value=%s ;;\n", bash_kinds[value]);
	buf_deinit(&before);
}

/* Prints a row of _thebes_value. Options have no dashes there, because the server accepts one and two. */
static void bash_value(struct buf *out, const struct command *c /* NULL: any but the server */, const struct item *item)
{
	if (item->value == VALUE_NONE) return;
	buf_append_byte(out, '\t');
	for (const char *p = item->names; *p;) {
		size_t n = strcspn(p, " "), dashes = strspn(p, "-");
		buf_printf(out, "%s:%.*s", c ? c->words : "*", (int)(n - dashes), p + dashes);
		p += n + (p[n] == ' ');
		buf_append_str(out, *p ? " | " : ") ");
	}
	buf_printf(out, "value='%s' ;;\n", item->value == VALUE_WORDS ? item->words : bash_kinds[item->value]);
}

static void bash_words(struct buf *out)
{
	buf_append_str(out, "# Sets `value` to the kind of the argument that follows these words.\n"
			    "_thebes_argument()\n{\n\tcase \"$#:$* \" in\n");
	for (size_t i = 0; i < cli_command_count; i++) path_arguments_print(out, &cli_commands[i], bash_path);
	buf_append_str(out, "\t*) value=TEXT ;;\n\tesac\n}\n\n"
			    "# Sets `value` to the words that can follow these words of the command line.\n"
			    "_thebes_words()\n{\n\tcase $* in\n\t'') value='");
	next_words_print(out, NULL, bash_word);
	buf_append_str(out, "' ;;\n\thelp) value='");
	help_words_print(out, bash_word);
	buf_append_str(out, "' ;;\n\tcompletion) value='" COMPLETION_SHELLS "' ;;\n");
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		struct slice word = cli_command_noun(c);
		if (!command_begins_verbs(c)) continue;
		buf_append_byte(out, '\t');
		if (cli_noun_alias(c)) buf_printf(out, "%s | 'help %s' | ", cli_noun_alias(c), cli_noun_alias(c));
		buf_printf(out, "%.*s | 'help %.*s') value='", SLICE_FMT(word), SLICE_FMT(word));
		next_words_print(out, c, bash_word);
		buf_append_str(out, "' ;;\n");
	}
	buf_append_str(out, "\t*) _thebes_argument \"$@\" ;;\n\tesac\n}\n\n");
}

static void bash_main(struct buf *out)
{
	buf_append_str(out,
		"# Sets `typed` to the words up to the cursor. Joins the parts that bash has divided at : = and @.\n"
		"_thebes_typed()\n"
		"{\n"
		"\tlocal rest=${COMP_LINE-} word i\n"
		"\ttyped=(\"${COMP_WORDS[0]}\")\n"
		"\tfor ((i = 1; i <= COMP_CWORD; i++)); do\n"
		"\t\trest=${rest#*\"${COMP_WORDS[i - 1]}\"} word=${COMP_WORDS[i]}\n"
		"\t\tif [[ -n $word && $rest == \"$word\"* ]]; then typed[-1]+=$word; else typed+=(\"$word\"); fi\n"
		"\tdone\n"
		"}\n"
		"\n"
		"_thebes()\n"
		"{\n"
		"\tlocal current=${COMP_WORDS[COMP_CWORD]} value='' word typed words=()\n"
		"\t_thebes_typed\n"
		"\tfor word in \"${typed[@]:1:${#typed[@]}-2}\"; do\n"
		"\t\tif [[ -n $value ]]; then\n"
		"\t\t\tvalue=''\n"
		"\t\telif [[ $word != -* ]]; then\n"
		"\t\t\twords+=(\"$word\")\n"
		"\t\telif [[ $word != *=* ]]; then\n"
		"\t\t\tword=${word#-}\n"
		"\t\t\t_thebes_value \"${words[0]}:${word#-}\"\n"
		"\t\tfi\n"
		"\tdone\n"
		"\tif [[ -z $value && ${typed[-1]} == -*=* ]]; then\n"
		"\t\tword=${typed[-1]%%=*}\n"
		"\t\tword=${word#-}\n"
		"\t\t_thebes_value \"${words[0]}:${word#-}\"\n"
		"\tfi\n"
		"\tif [[ -n $value ]]; then\n"
		"\t\tcurrent=${current#=}\n"
		"\telif [[ $current == -* ]]; then\n"
		"\t\t_thebes_options \"${words[*]}\"\n"
		"\telse\n"
		"\t\t_thebes_words \"${words[@]}\"\n"
		"\tfi\n"
		"\tCOMPREPLY=()\n"
		"\tcase $value in\n"
		"\tTEXT) ;;\n"
		"\tFILE) compopt -o filenames; mapfile -t COMPREPLY < <(compgen -f -- \"$current\") ;;\n"
		"\tDIRECTORY) compopt -o filenames; mapfile -t COMPREPLY < <(compgen -d -- \"$current\") ;;\n"
		"\t*) mapfile -t COMPREPLY < <(compgen -W \"$value\" -- \"$current\") ;;\n"
		"\tesac\n"
		"}\n"
		"complete -F _thebes thebes\n");
}

void complete_print_bash(struct buf *out)
{
	buf_append_str(out, "# bash completion for thebes, generated from its tables of commands and options\n"
			    "# shellcheck shell=bash\n\n"
			    "# Sets `value` to the kind or the words of the value of an option; empty if it has none.\n"
			    "_thebes_value() # COMMAND:OPTION\n{\n\tcase $1 in\n");
	for (size_t i = 0; i < cli_command_count; i++)
		if (command_is(&cli_commands[i], "server")) items_print(out, &cli_commands[i], bash_value);
	/* Other commands have these two names for other options. */
	buf_append_str(out, "\tapply:f) value=FILE ;;\n\tstation:queue) value='' ;;\n");
	buf_append_str(out, "\tserver:*) value='' ;;\n");
	items_print_with_value(out, bash_value);
	buf_append_str(out, "\t*) value='' ;;\n\tesac\n}\n\n"
			    "# Sets `value` to the options of the command that the words begin with.\n"
			    "_thebes_options()\n{\n\tcase \"$1 \" in\n");
	for (size_t i = 0; i < cli_command_count; i++) {
		buf_append_byte(out, '\t');
		spellings_print(out, &cli_commands[i], "'", " '*", " | ");
		buf_append_str(out, ") value='");
		items_print(out, &cli_commands[i], item_print_names);
		buf_append_str(out, "' ;;\n");
	}
	buf_append_str(out, "\t*) value='");
	items_print_common(out, item_print_names);
	buf_append_str(out, "' ;;\n\tesac\n}\n\n");
	bash_words(out);
	bash_main(out);
}

/* ---- zsh ---- */

static void zsh_word(struct buf *out, const struct command *noun, struct slice word, const char *help)
{
	(void)noun;
	buf_printf(out, " '%.*s:", SLICE_FMT(word));
	quoted_append(out, help, "\\:");
	buf_append_byte(out, '\'');
}

/* Prints an argument of _arguments: '(-s --server)'{-s+,--server=}'[HELP]:URL: ' */
static void zsh_option(struct buf *out, const struct command *c, const struct item *item)
{
	(void)c;
	const char *names = item->names;
	bool several = strchr(names, ' ') != NULL;
	buf_append_str(out, " \\\n\t\t\t'");
	if (item->is_repeated)
		buf_append_byte(out, '*');
	else if (several)
		buf_printf(out, "(%s)", names);
	buf_append_str(out, several ? "'{" : "");
	for (const char *p = names; *p;) {
		size_t n = strcspn(p, " ");
		const char *end = item->value == VALUE_NONE ? "" : p[1] == '-' ? "=" : n == 2 ? "+" : "";
		buf_printf(out, "%.*s%s", (int)n, p, end);
		p += n + (p[n] == ' ');
		if (*p) buf_append_byte(out, ',');
	}
	buf_append_str(out, several ? "}'[" : "[");
	quoted_append(out, item->help, "\\[]:");
	buf_append_byte(out, ']');
	if (item->value != VALUE_NONE) {
		buf_append_byte(out, ':');
		quoted_append(out, item->value_name, "\\:");
		buf_append_byte(out, ':');
	}
	if (item->value == VALUE_TEXT) buf_append_byte(out, ' ');
	if (item->value == VALUE_FILE) buf_append_str(out, "_files");
	if (item->value == VALUE_DIRECTORY) buf_append_str(out, "_files -/");
	if (item->value == VALUE_WORDS) buf_printf(out, "(%s)", item->words);
	buf_append_byte(out, '\'');
}

static void zsh_path(struct buf *out, const struct command *c, unsigned index, enum value value)
{
	(void)c;
	buf_printf(out, " \\\n\t\t\t'%u:%s'", index + 1, value == VALUE_FILE ? "file:_files" : "directory:_files -/");
}

static void zsh_command(struct buf *out, const struct command *c)
{
	buf_append_str(out, "\t(");
	spellings_print(out, c, "'", "'", "|");
	buf_append_str(out, ")\n\t\t_arguments -S");
	items_print(out, c, zsh_option);
	path_arguments_print(out, c, zsh_path);
	if (command_is(c, "help"))
		buf_append_str(out, " \\\n\t\t\t':topic or command:_thebes_help'");
	else if (command_is(c, "completion"))
		buf_append_str(out, " \\\n\t\t\t':shell:(" COMPLETION_SHELLS ")'");
	else if (*c->arguments) {
		buf_append_str(out, " \\\n\t\t\t'*:");
		quoted_append(out, c->arguments, "\\:");
		buf_append_str(out, ": '");
	}
	buf_append_str(out, "\n\t\t;;\n");
}

static void zsh_main(struct buf *out)
{
	buf_append_str(out, "_thebes()\n{\n\tlocal command=''\n\tlocal -i i=2\n\tlocal -a next_words with_value=(");
	items_print_with_value(out, item_print_names);
	buf_append_str(out, " )\n"
			    "\t# Moves the words of the command out of `words`. Options may precede each of them.\n"
			    "\t_thebes_next ''\n"
			    "\twhile (( $#next_words && i < CURRENT )); do\n"
			    "\t\tif [[ $words[i] == -* ]]; then\n"
			    "\t\t\t(( i += ${with_value[(Ie)${words[i]}]} ? 2 : 1 ))\n"
			    "\t\telse\n"
			    "\t\t\tcommand+=${command:+ }$words[i]\n"
			    "\t\t\twords[i]=()\n"
			    "\t\t\t(( CURRENT -= 1 ))\n"
			    "\t\t\t_thebes_next \"$command\"\n"
			    "\t\tfi\n"
			    "\tdone\n"
			    "\tif (( $#next_words )); then\n"
			    "\t\t_arguments -S '*:command:{_describe command next_words}'");
	items_print_common(out, zsh_option);
	buf_append_str(out, "\n\t\treturn\n\tfi\n\tcase $command in\n");
	for (size_t i = 0; i < cli_command_count; i++) zsh_command(out, &cli_commands[i]);
	buf_append_str(out, "\tesac\n}\n\n");
}

void complete_print_zsh(struct buf *out)
{
	buf_append_str(out, "#compdef thebes\n"
			    "# zsh completion for thebes, generated from its tables of commands and options\n\n"
			    "_thebes_help()\n{\n\tlocal -a pages=(");
	help_words_print(out, zsh_word);
	buf_append_str(out, " )\n\t_describe help pages\n}\n\n"
			    "# Sets `next_words` to the words that continue a command; empty if it is complete.\n"
			    "_thebes_next()\n{\n\tcase $1 in\n\t('') next_words=(");
	next_words_print(out, NULL, zsh_word);
	buf_append_str(out, " ) ;;\n");
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		if (!command_begins_verbs(c)) continue;
		const char *alias = cli_noun_alias(c);
		buf_printf(out, "\t(%.*s%s%s) next_words=(", SLICE_FMT(cli_command_noun(c)), alias ? "|" : "",
			alias ? alias : "");
		next_words_print(out, c, zsh_word);
		buf_append_str(out, " ) ;;\n");
	}
	buf_append_str(out, "\t(*) next_words=() ;;\n\tesac\n}\n\n");
	zsh_main(out);
	buf_append_str(out,
		"# In fpath this file is the body of _thebes. A sourced file has to register the function.\n"
		"if [[ $funcstack[1] == _thebes ]]; then _thebes \"$@\"; else compdef _thebes thebes; fi\n");
}

/* ---- fish ---- */

static void fish_help(struct buf *out, const char *help)
{
	buf_append_str(out, " -d '");
	for (; *help; help++) {
		if (*help == '\'' || *help == '\\') buf_append_byte(out, '\\');
		buf_append_byte(out, (uint8_t)*help);
	}
	buf_append_str(out, "'\n");
}

static void fish_option(struct buf *out, const struct command *c /* NULL: none yet */, const struct item *item)
{
	buf_append_str(out, "complete -c thebes -n '");
	if (c)
		spellings_print(out, c, "__thebes_words_begin ", "", "; or ");
	else
		buf_append_str(out, "__thebes_needs_command");
	buf_append_byte(out, '\'');
	for (const char *p = item->names; *p;) {
		size_t n = strcspn(p, " "), dashes = strspn(p, "-");
		const char *kind = dashes == 2 ? "-l" : n == 2 ? "-s" : "-o";
		buf_printf(out, " %s %.*s", kind, (int)(n - dashes), p + dashes);
		p += n + (p[n] == ' ');
	}
	if (item->value == VALUE_FILE) buf_append_str(out, " -r -F");
	if (item->value == VALUE_DIRECTORY) buf_append_str(out, " -x -a '(__fish_complete_directories)'");
	if (item->value == VALUE_TEXT) buf_append_str(out, " -x");
	if (item->value == VALUE_WORDS) buf_printf(out, " -x -a '%s'", item->words);
	fish_help(out, item->help);
}

static void fish_word(struct buf *out, const struct command *noun, struct slice word, const char *help)
{
	struct slice before = noun ? cli_command_noun(noun) : SLICE_NULL;
	buf_printf(out, "complete -c thebes -n '__thebes_words_are %.*s", SLICE_FMT(before));
	if (noun && cli_noun_alias(noun)) buf_printf(out, "; or __thebes_words_are %s", cli_noun_alias(noun));
	buf_printf(out, "' -a %.*s", SLICE_FMT(word));
	fish_help(out, help);
}

static void fish_path(struct buf *out, const struct command *c, unsigned index, enum value value)
{
	buf_append_str(out, "complete -c thebes -n '");
	spellings_print(out, c, "__thebes_words_begin ", "", "; or ");
	buf_printf(out, "; and test (count (__thebes_words)) = %u' %s\n", cli_command_word_count(c) + index,
		value == VALUE_FILE ? "-F" : "-a '(__fish_complete_directories)'");
}

static void fish_functions(struct buf *out)
{
	buf_append_str(out, "set -g __thebes_with_value");
	items_print_with_value(out, item_print_names);
	buf_append_str(out, "\nset -g __thebes_nouns");
	for (const struct command *c = cli_commands; c < cli_commands + cli_command_count; c++) {
		if (command_begins_verbs(c)) buf_printf(out, " %.*s", SLICE_FMT(cli_command_noun(c)));
		if (command_begins_verbs(c) && cli_noun_alias(c)) buf_printf(out, " %s", cli_noun_alias(c));
	}
	buf_append_str(out,
		"\n\n# Prints the words before the cursor, without options and their values.\n"
		"function __thebes_words\n"
		"    set -l rest (commandline -opc)[2..-1]\n"
		"    while set -q rest[1]\n"
		"        if not string match -v -- '-*' $rest[1]; and contains -- $rest[1] $__thebes_with_value\n"
		"            set -e rest[2]\n"
		"        end\n"
		"        set -e rest[1]\n"
		"    end\n"
		"end\n"
		"function __thebes_needs_command\n"
		"    set -l words (__thebes_words)\n"
		"    contains -- \"$words\" '' $__thebes_nouns\n"
		"end\n"
		"function __thebes_words_are\n"
		"    set -l words (__thebes_words)\n"
		"    test \"$words\" = \"$argv\"\n"
		"end\n"
		"function __thebes_words_begin\n"
		"    set -l words (__thebes_words)\n"
		"    test \"$words[1..$(count $argv)]\" = \"$argv\"\n"
		"end\n\n");
}

void complete_print_fish(struct buf *out)
{
	buf_append_str(out, "# fish completion for thebes, generated from its tables of commands and options\n\n");
	fish_functions(out);
	buf_append_str(out, "complete -c thebes -f\n"
			    "complete -c thebes -n '__thebes_words_are completion' -a '" COMPLETION_SHELLS "'\n");
	items_print_common(out, fish_option);
	next_words_print(out, NULL, fish_word);
	help_words_print(out, fish_word);
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		if (command_begins_verbs(c)) next_words_print(out, c, fish_word);
		items_print(out, c, fish_option);
		path_arguments_print(out, c, fish_path);
	}
}
