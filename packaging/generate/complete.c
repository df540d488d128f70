/* SPDX-License-Identifier: Apache-2.0 */
/* complete — completion of commands, options, files and words of a fixed set in bash, zsh and fish. */
#include "cli_internal.h"
#include "conf_table.h"
#include "generate.h"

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

static enum value value_of(const char *name)
{
	if (!name || !*name) return VALUE_NONE;
	if (slice_eq_nocase(slice_of_str(name), SLICE("file"))) return VALUE_FILE;
	return slice_eq_nocase(slice_of_str(name), SLICE("directory")) ? VALUE_DIRECTORY : VALUE_TEXT;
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

static void option_print(struct buf *out, const struct command *c, const struct option *d, item_fn *print)
{
	struct item item = { .value = value_of(d->value), .value_name = d->value, .help = d->help };
	struct buf names = { 0 }, words = { 0 };
	item.is_repeated = d->kind == LIST || d->kind == ITEMS;
	if (d->letter) buf_printf(&names, "-%c ", d->letter);
	buf_printf(&names, "--%s", d->name);
	if (d->kind == WORD) {
		item.value = VALUE_WORDS;
		for (const char *p = d->value; *p; p++) buf_append_byte(&words, *p == '|' ? ' ' : (uint8_t)*p);
	}
	item_print(out, c, item, &names, &words, print);
}

static void flag_print(struct buf *out, const struct command *c, const struct conf_flag *f, item_fn *print)
{
	struct item item = { .value = value_of(f->argument), .value_name = f->argument, .help = f->text };
	struct buf names = { 0 }, words = { 0 };
	size_t count;
	const char *const *signals = conf_signal_names(&count);
	conf_flag_print_names(&names, f, " ");
	if (f->act == FLAG_SIGNAL) {
		item.value = VALUE_WORDS;
		for (size_t i = 0; i < count; i++) buf_printf(&words, "%s%s", i ? " " : "", signals[i]);
	}
	item_print(out, c, item, &names, &words, print);
}

static bool is_server(const struct command *c) { return strcmp(c->words, "server") == 0; }

/* Prints the options of the command: its own, then those of every command. */
static void items_print(struct buf *out, const struct command *c, item_fn *print)
{
	size_t count;
	const struct conf_flag *flags = conf_flags(&count);
	for (size_t i = 0; i < count && is_server(c); i++)
		if (conf_flag_is_offered(&flags[i])) flag_print(out, c, &flags[i], print);
	for (size_t i = 0; i < OPTION_COUNT; i++) {
		const struct option d = cli_option_of_command(i, c->id);
		if (!cli_option_is_common(i) && cli_option_is_for(i, c->id)) option_print(out, c, &d, print);
	}
	for (size_t i = 0; i < OPTION_COUNT && c->run; i++)
		if (cli_option_is_common(i) && cli_option_is_for(i, c->id) &&
			(c->connects || i == OPTION_json || i == OPTION_help))
			option_print(out, c, &cli_options[i], print);
}

/* ---- the words of commands ---- */

static struct slice first_word(const struct command *c) { return slice_of(c->words, strcspn(c->words, " ")); }
static const char *second_word(const struct command *c)
{
	const char *space = strchr(c->words, ' ');
	return space ? space + 1 : NULL;
}

/* Returns true for the first command that begins with its first word. */
static bool is_new_word(size_t at)
{
	return at == 0 || !slice_eq(first_word(&cli_commands[at]), first_word(&cli_commands[at - 1]));
}

/* Prints each word that can follow the first word of `noun`; for NULL each first word. */
typedef void word_fn(struct buf *out, const struct command *noun, struct slice word, const char *help);
static void words_print(struct buf *out, const struct command *noun, word_fn *print)
{
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		const char *second = second_word(c);
		if (!noun && is_new_word(i)) print(out, noun, first_word(c), second ? "several commands" : c->help);
		if (noun && second && slice_eq(first_word(c), first_word(noun)))
			print(out, noun, slice_of_str(second), c->help);
	}
}

/* Appends the text for a string in single quotes; `special` characters get a backslash. */
static void quoted(struct buf *out, const char *text, const char *special)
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

static void bash_option(struct buf *out, const struct command *c, const struct item *item)
{
	(void)c;
	buf_printf(out, " %s", item->names);
}

/* Prints a row of _thebes_value. Options have no dashes there, because the server accepts one and two. */
static void bash_value(struct buf *out, const struct command *c /* NULL: any but the server */, const struct item *item)
{
	static const char *const kinds[] = {
		[VALUE_TEXT] = "TEXT", [VALUE_FILE] = "FILE", [VALUE_DIRECTORY] = "DIRECTORY"
	};
	if (item->value == VALUE_NONE) return;
	buf_append_byte(out, '\t');
	for (const char *p = item->names; *p;) {
		size_t n = strcspn(p, " "), dashes = strspn(p, "-");
		buf_printf(out, "%s:%.*s", c ? c->words : "*", (int)(n - dashes), p + dashes);
		p += n + (p[n] == ' ');
		buf_append_str(out, *p ? " | " : ") ");
	}
	buf_printf(out, "value='%s' ;;\n", item->value == VALUE_WORDS ? item->words : kinds[item->value]);
}

static void bash_words(struct buf *out)
{
	buf_append_str(out, "# Sets `value` to the words that can follow these words of the command line.\n"
			    "_thebes_words()\n{\n\tcase $1 in\n\t'' | help) value='");
	words_print(out, NULL, bash_word);
	buf_append_str(out, "' ;;\n");
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		struct slice word = first_word(c);
		if (strcmp(c->arguments, "DIR") == 0) buf_printf(out, "\t%.*s) value=DIRECTORY ;;\n", SLICE_FMT(word));
		if (!second_word(c) || !is_new_word(i)) continue;
		buf_printf(out, "\t%.*s | 'help %.*s') value='", SLICE_FMT(word), SLICE_FMT(word));
		words_print(out, c, bash_word);
		buf_append_str(out, "' ;;\n");
	}
	buf_append_str(out, "\t*) value=TEXT ;;\n\tesac\n}\n\n");
}

void complete_print_bash(struct buf *out)
{
	buf_append_str(out, "# bash completion for thebes, generated from its tables of commands and options\n"
			    "# shellcheck shell=bash\n\n"
			    "# Sets `value` to the kind or the words of the value of an option; empty if it has none.\n"
			    "_thebes_value() # COMMAND:OPTION\n{\n\tcase $1 in\n");
	for (size_t i = 0; i < cli_command_count; i++)
		if (is_server(&cli_commands[i])) items_print(out, &cli_commands[i], bash_value);
	buf_append_str(out, "\tserver:*) value='' ;;\n");
	for (size_t i = 0; i < OPTION_COUNT; i++)
		if (i != OPTION_window_span && i != OPTION_token_file) /* another row has the same name */
			option_print(out, NULL, &cli_options[i], bash_value);
	buf_append_str(out, "\t*) value='' ;;\n\tesac\n}\n\n"
			    "# Sets `value` to the options of the command that the words begin with.\n"
			    "_thebes_options()\n{\n\tcase \"$1 \" in\n");
	for (size_t i = 0; i < cli_command_count; i++) {
		buf_printf(out, "\t'%s '*) value='", cli_commands[i].words);
		items_print(out, &cli_commands[i], bash_option);
		buf_append_str(out, "' ;;\n");
	}
	buf_append_str(out, "\t*) value='--help' ;;\n\tesac\n}\n\n");
	bash_words(out);
	buf_append_str(out,
		"_thebes()\n"
		"{\n"
		"\tlocal current=${COMP_WORDS[COMP_CWORD]} value='' word i words=()\n"
		"\tfor ((i = 1; i < COMP_CWORD; i++)); do\n"
		"\t\tword=${COMP_WORDS[i]}\n"
		"\t\tif [[ -n $value ]]; then\n"
		"\t\t\t[[ $word == = ]] || value='' # bash divides --option=value into three words\n"
		"\t\telif [[ $word == -* ]]; then\n"
		"\t\t\tword=${word#-}\n"
		"\t\t\t_thebes_value \"${words[0]}:${word#-}\"\n"
		"\t\telse\n"
		"\t\t\twords+=(\"$word\")\n"
		"\t\tfi\n"
		"\tdone\n"
		"\tif [[ -n $value ]]; then\n"
		"\t\tcurrent=${current#=}\n"
		"\telif [[ $current == -* ]]; then\n"
		"\t\t_thebes_options \"${words[*]}\"\n"
		"\telse\n"
		"\t\t_thebes_words \"${words[*]}\"\n"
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

/* ---- zsh ---- */

static void zsh_word(struct buf *out, const struct command *noun, struct slice word, const char *help)
{
	(void)noun;
	buf_printf(out, " '%.*s:", SLICE_FMT(word));
	quoted(out, help, "\\:");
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
	quoted(out, item->help, "\\[]:");
	buf_append_byte(out, ']');
	if (item->value != VALUE_NONE) {
		buf_append_byte(out, ':');
		quoted(out, item->value_name, "\\:");
		buf_append_byte(out, ':');
	}
	if (item->value == VALUE_TEXT) buf_append_byte(out, ' ');
	if (item->value == VALUE_FILE) buf_append_str(out, "_files");
	if (item->value == VALUE_DIRECTORY) buf_append_str(out, "_files -/");
	if (item->value == VALUE_WORDS) buf_printf(out, "(%s)", item->words);
	buf_append_byte(out, '\'');
}

static void zsh_command(struct buf *out, const struct command *c)
{
	buf_printf(out, "\t('%s')\n\t\t_arguments -S", c->words);
	items_print(out, c, zsh_option);
	if (strcmp(c->arguments, "DIR") == 0)
		buf_append_str(out, " \\\n\t\t\t':directory:_files -/'");
	else if (strcmp(c->words, "help") == 0)
		buf_append_str(out, " \\\n\t\t\t':command:_thebes_first'");
	else if (*c->arguments) {
		buf_append_str(out, " \\\n\t\t\t'*:");
		quoted(out, c->arguments, "\\:");
		buf_append_str(out, ": '");
	}
	buf_append_str(out, "\n\t\t;;\n");
}

void complete_print_zsh(struct buf *out)
{
	buf_append_str(out, "#compdef thebes\n"
			    "# zsh completion for thebes, generated from its tables of commands and options\n\n"
			    "_thebes_first()\n{\n\tlocal -a commands=(");
	words_print(out, NULL, zsh_word);
	buf_append_str(out, " )\n\t_describe command commands\n}\n\n"
			    "_thebes()\n{\n"
			    "\tlocal command=$words[2]\n"
			    "\tlocal -a verbs\n"
			    "\tif (( CURRENT == 2 )); then _thebes_first; return; fi\n"
			    "\tcase $command in\n");
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		if (!second_word(c) || !is_new_word(i)) continue;
		buf_printf(out, "\t(%.*s) verbs=(", SLICE_FMT(first_word(c)));
		words_print(out, c, zsh_word);
		buf_append_str(out, " ) ;;\n");
	}
	buf_append_str(out, "\tesac\n"
			    "\tif (( $#verbs )); then\n"
			    "\t\tif (( CURRENT == 3 )); then _describe command verbs; return; fi\n"
			    "\t\tcommand+=\" $words[3]\"\n"
			    "\t\tshift words\n"
			    "\t\t(( CURRENT -= 1 ))\n"
			    "\tfi\n"
			    "\tshift words\n"
			    "\t(( CURRENT -= 1 ))\n"
			    "\tcase $command in\n");
	for (size_t i = 0; i < cli_command_count; i++) zsh_command(out, &cli_commands[i]);
	buf_append_str(out, "\tesac\n}\n\n_thebes \"$@\"\n");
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

static void fish_option(struct buf *out, const struct command *c, const struct item *item)
{
	buf_printf(out, "complete -c thebes -n '__thebes_words_begin %s'", c->words);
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
	struct slice before = noun ? first_word(noun) : SLICE_NULL;
	buf_printf(out, "complete -c thebes -n '__thebes_words_are %.*s' -a %.*s", SLICE_FMT(before), SLICE_FMT(word));
	fish_help(out, help);
}

void complete_print_fish(struct buf *out)
{
	buf_append_str(out, "# fish completion for thebes, generated from its tables of commands and options\n\n"
			    "# Prints the words before the cursor that are no options.\n"
			    "function __thebes_words\n"
			    "    string match -v -- '-*' (commandline -opc)[2..-1]\n"
			    "end\n"
			    "function __thebes_words_are\n"
			    "    set -l words (__thebes_words)\n"
			    "    test \"$words\" = \"$argv\"\n"
			    "end\n"
			    "function __thebes_words_begin\n"
			    "    set -l words (__thebes_words)\n"
			    "    test \"$words[1..$(count $argv)]\" = \"$argv\"\n"
			    "end\n\n"
			    "complete -c thebes -f\n");
	words_print(out, NULL, fish_word);
	for (size_t i = 0; i < cli_command_count; i++) {
		const struct command *c = &cli_commands[i];
		if (second_word(c) && is_new_word(i)) words_print(out, c, fish_word);
		items_print(out, c, fish_option);
		if (strcmp(c->arguments, "DIR") == 0)
			buf_printf(out,
				"complete -c thebes -n '__thebes_words_begin %s' -a '(__fish_complete_directories)'\n",
				c->words);
	}
}
