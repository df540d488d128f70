/* SPDX-License-Identifier: Apache-2.0 */
/* station_transfer — a change of a stream may take several entries, and only the leader that has begun it can finish it.
 * So a voluntary transfer of leadership waits for such a change, and no change begins during a transfer. */
#ifndef THEBES_STATION_TRANSFER_H
#define THEBES_STATION_TRANSFER_H

#include "thebes/station.h"

/* Call it after each step of the change, and with false when it has ended. The deferral ends by itself after two seconds, so
 * that a leader without progress can be replaced. */
void station_defer_transfer(struct station *s, bool on);
bool station_defers_transfer(const struct station *s);
bool station_is_yielding(const struct station *s); /* see station_yield */

#endif
