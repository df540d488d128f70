/* SPDX-License-Identifier: Apache-2.0 */
/* command_line — turns the words of a command line into a command and its options, without running it. */
#ifndef THEBES_CLI_COMMAND_LINE_H
#define THEBES_CLI_COMMAND_LINE_H

#include "command.h"
#include "option_table.h"

/* What the line says about one option. */
struct option_slot {
	struct option_value value;
	struct texts list;
	struct buf joined; /* all values, separated by commas */
	bool has_conflict; /* it is given with different values */
};

/* Zeroed before use. It borrows from argv, and must not move. */
struct command_line {
	struct options options;
	const struct command *command; /* NULL: the line names none */
	struct option_table common, own;
	struct option_slot slots[COMMON_OPTION_COUNT + OWN_OPTIONS_MAX]; /* the common options come first */
	size_t slot_count;
};

/* Finds the command, and separates its options from the arguments, which still begin with the command's words. Returns false
 * after a usage error. */
must_check bool command_line_read(struct command_line *line, int argc, char **argv);
/* Removes the command's words, checks the arguments, and completes the options. Returns NULL after a usage error. */
const struct command *command_line_select(struct command_line *line);
void command_line_deinit(struct command_line *line);

#endif
