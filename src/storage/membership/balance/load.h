/* SPDX-License-Identifier: Apache-2.0 */
/* load — what nodes send each other for placement and balancing, as bytes. Pure functions; numbers are little-endian u64.
 *
 *   profile  run | capacity | 2 × free | 2 × limit | text: tags, each followed by a NUL | free on the disk |
 *            flags | a later version may append fields
 *   loads    (group | stored bytes | members, voters, sound members and copied KiB as 4 × 16 bits)…
 *   holds    (group | nanoseconds that are left)… */
#ifndef THEBES_MEMBERSHIP_LOAD_H
#define THEBES_MEMBERSHIP_LOAD_H

#include "../plan/plan.h"

constexpr size_t PROFILE_TAIL_BYTES = 16; /* the fields after the tags */

/* The fields are those of struct plan_node. */
struct node_profile {
	uint64_t run; /* random: tells a process from earlier ones */
	uint64_t capacity_bytes, free_bytes[PLAN_STORAGES], limit_bytes[PLAN_STORAGES];
	uint64_t disk_free_bytes;
	bool refuses_memory_streams;
	struct slice tags; /* borrowed */
};

/* A group as its leader sees it; the sets are those of struct plan_stream. */
struct group_load_report {
	uint64_t group, stored_bytes;
	uint16_t members, voters, sound;
	uint16_t copied_kib; /* for a new replica, rounded up; 0: more than fits, or not known */
	int leader;          /* not encoded: the member that reports */
};

void node_profile_encode(struct buf *out, const struct node_profile *p);
must_check bool node_profile_decode(struct slice in, struct node_profile *out);
void load_report_encode(struct buf *out, const struct group_load_report *r);
/* Takes a report from the front of *in. Returns false at the end, or if it is malformed. */
must_check bool load_report_decode(struct slice *in, struct group_load_report *out);

#endif
