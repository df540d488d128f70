/* SPDX-License-Identifier: Apache-2.0 */
/* region_health — whether a copy still follows its origin, for the doctor and the states of groups. Part of the module
 * region. Loop thread only. */
#ifndef THEBES_REGION_HEALTH_H
#define THEBES_REGION_HEALTH_H

#include "thebes/region.h"

/* On the catalogue's leader: returns for how long an account that follows has had no usable answer of the other region;
 * 0 if it has one, and on other nodes. */
uint64_t region_cut_off_ns(const struct stations *t, const struct catalogue *catalogue, struct slice account);

/* Zeroed for a writable stream. */
struct copy_health {
	uint64_t stale_ns; /* since it was last known to be complete */
	bool is_copied;    /* its account follows another region */
	bool is_linked;    /* this node has a connection to that region */
	bool has_problem;  /* several attempts in a row have failed, or the origin is too fast */
};
struct copy_health copy_health_get(const struct stations *t, const struct station *s); /* on the stream's leader */
bool copy_is_stale(const struct stations *t, const struct station *s);                 /* for flows_set_stale_check */

#endif
