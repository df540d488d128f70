/* SPDX-License-Identifier: Apache-2.0 */
/* command_line — turns the words of a command line into a command and its options, without running it. */
#ifndef THEBES_CLI_COMMAND_LINE_H
#define THEBES_CLI_COMMAND_LINE_H

#include "cli_internal.h"

/* The values of each option, for those that are given more than once. */
struct repeats {
	struct buf joined[OPTION_COUNT]; /* by commas */
	const char *last[OPTION_COUNT];  /* borrowed from argv */
	bool differ[OPTION_COUNT];
};

/* Separates the options from the arguments. `o` borrows from argv. Returns false after a usage error. */
must_check bool command_line_read(struct options *o, struct repeats *repeats, int argc, char **argv);
/* Returns the command that the first arguments name, removes those, and sets the defaults of the options. Returns NULL
 * after a usage error. */
const struct command *command_line_select(struct options *o);

/* Lists add up. Of other options the last value applies: silently for those of every command, which shell aliases set.
 * `o` then borrows from `r`. */
void repeats_apply(struct repeats *r, struct options *o, const struct command *c);
void repeats_deinit(struct repeats *r);

#endif
