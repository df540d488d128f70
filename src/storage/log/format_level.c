/* SPDX-License-Identifier: Apache-2.0 */
/* The highest format level of this binary. It has a file of its own, so that the build can make a binary of the next
 * level from the same libraries (the target thebes-next-level in CMakeLists.txt). */
#include "thebes/log.h"

#ifndef THEBES_LEVELS_AHEAD
#define THEBES_LEVELS_AHEAD 0
#endif

unsigned log_format_level_max(void) { return LOG_FORMAT_LEVEL + THEBES_LEVELS_AHEAD; }
