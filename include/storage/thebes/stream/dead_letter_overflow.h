/* SPDX-License-Identifier: Apache-2.0 */
/* dead_letter_overflow — finds the groups whose dead letters lie beyond the limits of a policy that holds. */
#ifndef THEBES_STREAM_DEAD_LETTER_OVERFLOW_H
#define THEBES_STREAM_DEAD_LETTER_OVERFLOW_H

#include "thebes/dead_letters.h"

/* Returns true if the limits are reached by the dead letters before the group's newest one. Those are
 * taken to have the average size. */
bool dead_letters_overflow_with(const struct dead_letters *d, struct slice group, struct dead_letters_policy policy);

#endif
