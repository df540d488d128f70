/* SPDX-License-Identifier: Apache-2.0 */
/* option_table — the options of each command, for the parser, the help, completion and the manual. */
#ifndef THEBES_CLI_OPTION_TABLE_H
#define THEBES_CLI_OPTION_TABLE_H

#include "options.h"
#include "thebes/setting_table.h"

struct command;

struct option_table {
	struct option at[OWN_OPTIONS_MAX];     /* in the order of the help; `fallback` is never NULL */
	const char *headings[OWN_OPTIONS_MAX]; /* of an option that begins a group. Those without a group come first */
	size_t count;
};
/* Lists the command's own options, or for NULL the common ones in the order of OPTION_*. */
void option_table_init(struct option_table *t, const struct command *c);
const struct option *option_table_find(const struct option_table *t, struct slice name); /* NULL: it has none */

/* Returns the row of the table that the option switches on, or off with "no-"; NULL if there is none. */
const struct setting *option_setting(const struct option *d, const struct setting *table);

#endif
