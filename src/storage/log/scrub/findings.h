/* SPDX-License-Identifier: Apache-2.0 */
/* findings — the places in which the scrub has found damage, and their bytes in the store's file `findings` (S26). Pure
 * functions.
 *
 *   finding = part, unrepaired, rewrite, text bytes u32 | group, generation, first index u64 | time i64 | text */
#ifndef THEBES_LOG_SCRUB_FINDINGS_H
#define THEBES_LOG_SCRUB_FINDINGS_H

#include "thebes/base.h"

enum { STORED_FINDINGS_MAX = 256, FINDING_TEXT_BYTES_MAX = 511 };

/* The numbers are stored. PART_ANY stands for the findings beyond the limit. */
enum store_part { PART_IDENTITY = 1, PART_STATE, PART_JOURNAL, PART_SEGMENT, PART_ANY };

struct finding_place {
	enum store_part part;
	uint32_t rewrite; /* this and the rest: of a segment, else 0 */
	uint64_t group, generation, first_index;
};
struct scrub_finding {
	struct finding_place place;
	uint32_t unrepaired; /* damaged spots in the place for which no repair was begun */
	int64_t wall_ns;
	char text[FINDING_TEXT_BYTES_MAX + 1]; /* of the last spot; an unrepaired one if there is any */
	/* not stored: the passes of this process in which it was last found, and selected to be verified again */
	uint64_t found_in, rechecked_in;
};
struct findings {
	ARRAY(struct scrub_finding);
};
void findings_deinit(struct findings *all);
struct scrub_finding *findings_find(const struct findings *all, const struct finding_place *place); /* NULL: none */
/* Adds the finding if it is new. Beyond the limit, returns that of PART_ANY. Valid until `all` changes. */
struct scrub_finding *findings_get(struct findings *all, const struct finding_place *place);
void findings_remove(struct findings *all, struct scrub_finding *f);

void findings_encode(const struct findings *all, struct buf *to);
/* Adds the findings to `all`; after false, those before the mistake. */
must_check bool findings_decode(struct findings *all, struct slice bytes);

#endif
