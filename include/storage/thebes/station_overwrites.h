/* SPDX-License-Identifier: Apache-2.0 */
/* station_overwrites — the user's confirmation that a resent dead letter may replace a newer value of its key. Part of
 * the station module. Only for the leader of the station with the dead letter. */
#ifndef THEBES_STATION_OVERWRITES_H
#define THEBES_STATION_OVERWRITES_H

#include "thebes/dead_letters.h"

struct station;

void station_confirm_overwrite(struct station *s, const struct dead_letter *l);   /* before its resend is proposed */
bool station_overwrite_is_confirmed(const struct station *s, uint64_t letter_id); /* for its current resend */

#endif
