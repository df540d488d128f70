/* SPDX-License-Identifier: Apache-2.0 */
/* region_health — whether one region is writable and the others follow it, for the doctor and the states of groups. Part of
 * the module region. Loop thread only. */
#ifndef THEBES_REGION_HEALTH_H
#define THEBES_REGION_HEALTH_H

#include "thebes/base/release.h"
#include "thebes/region.h"

/* On the catalogue's leader: returns for how long an account that follows has had no usable answer of the other region;
 * 0 if it has one, and on other nodes. */
uint64_t region_cut_off_ns(const struct stations *t, const struct catalogue *catalogue, struct slice account);

#define REGION_OUTDATED_CAUSE "runs a version before " THEBES_OLDEST_VERSION ", or has not finished its upgrade"
#define REGION_OUTDATED_REMEDY "upgrade it, and run `thebes cluster finish-upgrade` there"
/* Returns true if this node has lately paused the copying from or to such a region. */
bool region_has_outdated_peer(const struct regions *all, struct slice account);

/* Zeroed for an account that follows or has no role, and on other nodes than the catalogue's leader. */
struct role_health {
	uint64_t unfollowed_ns; /* it is writable, and no copy has called for so long */
	bool is_fenced;
	bool has_fenced_origin; /* a region that it has followed is fenced, and follows nobody */
	bool has_rival;         /* another region is writable too */
};
struct role_health role_health_get(const struct stations *t, struct slice account);

/* Returns the name of the stream whose unmerged messages this one has; empty for others, and while it is being filled. */
struct slice station_saved_from(const struct station *s);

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
