/* SPDX-License-Identifier: Apache-2.0 */
/* release — the oldest release of Thebes that this version works with (docs/internals/decisions/0006-format-levels.md). */
#ifndef THEBES_BASE_RELEASE_H
#define THEBES_BASE_RELEASE_H

#include <stdio.h>
#include <string.h>

#include "thebes/base.h"

#define THEBES_OLDEST_VERSION "0.7.0" /* the release that has LOG_FORMAT_LEVEL_MIN */
#define RELEASE_OUTDATED_LINK_TEXT "both sides need Thebes " THEBES_OLDEST_VERSION " or later"

/* Returns true if a server that announces this version of Thebes is too old. nats-server announces none. */
static inline bool release_is_outdated(struct slice version)
{
	char text[32];
	if (version.n == 0) return false;
	(void)snprintf(text, sizeof text, "%.*s", SLICE_FMT(version));
	return strverscmp(text, THEBES_OLDEST_VERSION) < 0;
}

#endif
