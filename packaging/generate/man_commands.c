/* SPDX-License-Identifier: Apache-2.0 */
/* man_commands — thebes(1): every command with its options and examples, the flags of the server, the environment. */
#include "command_table.h"
#include "conf_table.h"
#include "generate.h"
#include "option_table.h"

/* Appends "-s, --server URL". */
static void option_name(struct buf *out, const struct option *d)
{
	if (d->letter) buf_printf(out, "-%c, ", d->letter);
	buf_printf(out, "--%s%s%s", d->name, *d->value ? " " : "", d->value);
}

static void print_option(struct buf *out, const struct option *d)
{
	struct buf name = { 0 }, text = { 0 };
	option_name(&name, d);
	buf_append_str(&text, d->help);
	if (*d->fallback && strcmp(d->fallback, "0") != 0) buf_printf(&text, " (default: %s)", d->fallback);
	roff_item(out, buf_str(&name), buf_str(&text));
	buf_deinit(&name);
	buf_deinit(&text);
}

static void print_options(struct buf *out, const struct command *c /* NULL: the common ones */)
{
	struct option_table options;
	option_table_init(&options, c);
	for (size_t i = 0; i < options.count; i++) {
		if (options.at[i].is_hidden) continue;
		if (options.headings[i]) buf_printf(out, ".PP\n\\fI%s\\fR\n", options.headings[i]);
		print_option(out, &options.at[i]);
	}
}

static void print_command(struct buf *out, const struct command *c)
{
	struct buf name = { 0 };
	buf_printf(&name, "thebes %s%s%s", c->words, *c->arguments ? " " : "", c->arguments);
	buf_append_str(out, ".SS \"");
	roff_append(out, buf_slice(&name));
	buf_append_str(out, "\"\n");
	roff_line(out, c->help);
	print_options(out, c);
	if (*c->examples) roff_example(out, c->examples);
	buf_deinit(&name);
}

static void print_flags(struct buf *out)
{
	size_t count;
	const struct conf_flag *flags = conf_flags(&count);
	const char *group = "";
	for (size_t i = 0; i < count; i++) {
		struct buf name = { 0 };
		if (!conf_flag_is_offered(&flags[i])) continue;
		if (strcmp(group, flags[i].group) != 0) buf_printf(out, ".SS \"%s\"\n", flags[i].group);
		group = flags[i].group;
		conf_flag_print_names(&name, &flags[i], ", ");
		if (flags[i].argument) buf_printf(&name, " %s", flags[i].argument);
		roff_item(out, buf_str(&name), flags[i].text);
		buf_deinit(&name);
	}
}

static void print_environment(struct buf *out)
{
	json_t *printed = json_object();
	for (size_t i = 0; i <= cli_command_count; i++) {
		struct option_table options;
		option_table_init(&options, i ? &cli_commands[i - 1] : NULL);
		for (const struct option *d = options.at; d < options.at + options.count; d++) {
			if (!d->env || json_object_get(printed, d->env)) continue;
			struct buf text = { 0 };
			buf_printf(&text, "the same as --%s; the first that is set applies", d->name);
			roff_item(out, d->env, buf_str(&text));
			buf_deinit(&text);
			(void)json_object_set_new(printed, d->env, json_true());
		}
	}
	json_decref(printed);
}

void man_print_commands(struct buf *out)
{
	buf_append_str(out,
		".TH THEBES 1 \"\" \"Thebes " THEBES_VERSION "\" \"User Commands\"\n"
		".SH NAME\nthebes \\- clustered, NATS-compatible message broker\n"
		".SH SYNOPSIS\n\\fBthebes\\fR \\fICOMMAND\\fR [\\fIARGUMENTS\\fR] [\\fIOPTIONS\\fR]\n"
		".SH DESCRIPTION\n"
		"Thebes is a clustered, NATS-compatible message broker. \\fBthebes server\\fR runs a server; all "
		"other commands "
		"except \\fBcheck\\fR are NATS clients.\n"
		"\\fBthebes help\\fR \\fICOMMAND\\fR shows one command.\n"
		"The verbs \\fBlist\\fR, \\fBcreate\\fR, \\fBdelete\\fR and \\fBshow\\fR are aliases of "
		"\\fBls\\fR, \\fBadd\\fR, \\fBrm\\fR and \\fBinfo\\fR, and \\fBdls\\fR is an alias of \\fBdlq\\fR.\n"
		".SH COMMANDS\n");
	for (size_t i = 0; i < cli_command_count; i++) print_command(out, &cli_commands[i]);
	buf_append_str(out, ".SH OPTIONS OF EVERY COMMAND\n");
	print_options(out, NULL);
	buf_append_str(out,
		".SH FLAGS OF THE SERVER\n"
		"They override the configuration file. Under the name \\fBnats\\-server\\fR the program behaves as "
		"\\fBthebes server\\fR.\n");
	print_flags(out);
	buf_append_str(out, ".SH ENVIRONMENT\n");
	print_environment(out);
	buf_append_str(out, ".SH EXIT STATUS\n0 success, 1 failure, 2 invalid command line, 3 partial result; standard "
			    "error has the reason.\n"
			    "\\fBthebes doctor\\fR exits with 3 after warnings, and with 4 after critical findings.\n"
			    "With \\fB\\-\\-wait\\fR, a dead or cancelled job gives 4, and an unfinished one 5.\n"
			    ".SH FILES\n"
			    ".TP\n\\fI@THEBES_CONF_DIR@/thebes.conf\\fR\nthe configuration of the service\n"
			    ".TP\n\\fI@THEBES_STATE_DIR@\\fR\nits stored messages\n"
			    ".TP\n\\fI@THEBES_DOC_DIR@\\fR\nthe manual for users and operators; "
			    "README.md is its index\n"
			    ".SH SEE ALSO\n.BR thebes.conf (5)\n");
}
