/* SPDX-License-Identifier: Apache-2.0 */
/* conf_flags — the flags of `thebes server`, as shell completion needs them. Part of the module conf. */
#ifndef THEBES_CONF_FLAGS_H
#define THEBES_CONF_FLAGS_H

#include "thebes/base.h"

struct conf_flag_usage {
	struct buf names;     /* owned: "-a --addr" */
	struct buf choices;   /* owned: the values, separated by blanks; empty unless they are a fixed set */
	const char *argument; /* static: the name of its value; NULL for a switch */
	const char *text;     /* static */
};
/* Fills a zeroed `usage`. Flags that the server refuses or ignores have no index. Returns false after the last flag. */
must_check bool conf_flag_describe(size_t index, struct conf_flag_usage *usage);

#endif
