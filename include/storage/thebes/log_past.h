/* SPDX-License-Identifier: Apache-2.0 */
/* log_past — stores of earlier versions: what their identity says before and after log_open has raised their format
 * level. Part of the log module. */
#ifndef THEBES_LOG_PAST_H
#define THEBES_LOG_PAST_H

#include "thebes/log.h"

enum log_origin {
	LOG_ORIGIN_NEW,     /* there is no store, or a current one that belongs to no cluster */
	LOG_ORIGIN_OLD,     /* log_open would raise it */
	LOG_ORIGIN_SETTLED, /* a current member of a cluster, or a store that log_open will refuse */
};
/* Reads the identity in `dir`, and changes nothing. Blocking. */
enum log_origin log_origin(struct io *io, const char *dir);

/* Returns true if the store has risen from level 5, the only one at which sinks sent old keys (thebes/old_keys.h). */
bool log_has_left_level_5(const struct log *l);

#endif
