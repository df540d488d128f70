/* SPDX-License-Identifier: Apache-2.0 */
/* command_words — names in the commands that findings and hints print. A name that begins with `-` needs `--` before it,
 * and the options of the command before that. */
#ifndef THEBES_BASE_COMMAND_WORDS_H
#define THEBES_BASE_COMMAND_WORDS_H

#include <string.h>

#include "thebes/base/slice.h"

/* Both return what has to precede the only name of a command. */
static inline const char *options_end(struct slice name) { return name.n && name.p[0] == '-' ? "-- " : ""; }
static inline const char *options_end_str(const char *name) { return options_end(slice_of_str(name)); }

static inline bool words_end_options(const char *words)
{
	return strncmp(words, "-- ", 3) == 0 || strstr(words, " -- ");
}

/* Appends a name, quoted for a shell. `words` has no other command. */
static inline void words_append_name(struct buf *words, const char *name)
{
	if (words->n && words->p[words->n - 1] != ' ') buf_append_byte(words, ' ');
	if (!words_end_options(buf_str(words))) buf_append_str(words, options_end_str(name));
	buf_append_shell_word(words, name);
}

/* The two arguments for "%s %s", in an order that works. */
#define WORDS_AND(words, options)                                                                                      \
	(words_end_options(words) ? (options) : (words)), (words_end_options(words) ? (words) : (options))

#endif
