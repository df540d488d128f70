/* SPDX-License-Identifier: Apache-2.0 */
/* station_growth — how fast the stored bytes of a stream grow, for the doctor's predictions. Part of the station module.
 * Rates are bytes in an hour, of the replicas on this node. Loop thread only. */
#ifndef THEBES_STATION_GROWTH_H
#define THEBES_STATION_GROWTH_H

#include "thebes/station.h"

/* Updates the rate. Reports call it, so it costs a publish nothing. The rate is 0 until there are samples of five
 * minutes, and covers up to about the last hour. One burst of messages, or growth that has ended, does not count. */
void station_growth_sample(struct station *s);
uint64_t station_growth_rate(const struct station *s);
/* Returns the sum of the rates. That of an account is counted as its limits count bytes; NULL: the whole node. */
uint64_t stations_growth_rate(const struct stations *t, const struct account *account, enum stream_storage storage);

#endif
