/* SPDX-License-Identifier: Apache-2.0 */
/* large_groups — the groups of a copied stream whose state does not fit into one entry, or one answer of the link.
 * The leader of the copy keeps the list in memory beyond its copier, so the status names them after a switch too. */
#ifndef THEBES_REGION_LARGE_GROUPS_H
#define THEBES_REGION_LARGE_GROUPS_H

#include "region_internal.h"

enum { LARGE_GROUPS_LISTED_MAX = 8 }; /* of one stream in a report; the rewound ones come first */

/* Version 0.5 sends a group of any size, and closes the link when that exceeds max_pending. So after a failure the
 * copier asks it for groups without their retries and last errors, which shows their sizes.
 *
 *   PLAIN ──a request fails──> PROBING ──a group may be too large──> SUSPECTING ──a request fails──> OMITTING
 *
 * Each returns to PLAIN when no group may be too large, or a complete answer has arrived. */
enum group_probe { PROBE_PLAIN, PROBE_PROBING, PROBE_SUSPECTING, PROBE_OMITTING };
static inline bool probe_omits_failures(enum group_probe p) { return p == PROBE_PROBING || p == PROBE_OMITTING; }
enum group_probe probe_after_failure(enum group_probe p);
enum group_probe probe_resume(const struct regions *all, const struct station *s); /* for a new copier */

/* ---- on the leader of the copy ---- */

/* Updates the list from a chunk. Returns false if the chunk has only answered a probe, and must be requested again. */
must_check bool large_groups_note(struct regions *all, const struct station *s, const struct chunk_head *h,
	struct slice items, enum group_probe *probe);
bool large_groups_have_rewound(const struct regions *all, const struct station *s);
void large_groups_report(struct buf *b, const struct regions *all, const struct station *s);
void large_groups_free(struct regions *all);

/* ---- on the origin ---- */

enum consumer_extent group_extent(const struct regions *all, const struct consumer *c); /* that can be sent */
/* Returns true, after logging it, if a replica on this node has a group that the requesting copy would get rewound. */
bool large_groups_forbid_fence(const struct region_request *q);

#endif
