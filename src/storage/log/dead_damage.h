/* SPDX-License-Identifier: Apache-2.0 */
/* dead_damage — decides whether damage has cost a message that the owner keeps (S27). All functions run on the loop. */
#ifndef THEBES_LOG_DEAD_DAMAGE_H
#define THEBES_LOG_DEAD_DAMAGE_H

#include "segments/segment.h"

struct log_group;

/* Returns true if the loss of these entries, of the group's segment at position `at`, is known to cost no kept message.
 * `intact` may have entries with the records that the damage has spared. */
bool damage_is_dead(const struct log_group *g, uint32_t at, const struct segment_damage *d, struct slice intact);
/* Does the same for an entry of the journal. */
bool damage_in_journal_is_dead(const struct log_group *g, uint64_t index, struct slice intact);
/* Returns true if the survey has damage, and all of it is dead. Sets *at to the position of its segment. Returns
 * false if the group no longer has that segment. */
bool damage_survey_is_dead(const struct log_group *g, const struct segment_survey *s, uint32_t *at);

/* Judges the survey that a reader has made after it found damage. Returns true if the group stays in service: the
 * damage is dead, or its segment was replaced meanwhile. Begins to rewrite the segment if the log can do that now.
 * Otherwise the next reader or the scrub does. */
bool damage_excuse(struct log_group *g, const struct segment_survey *s);
/* Does the same for a rewrite that has failed. It is repeated around the damage even if space is low, because it
 * frees space or erases records. */
bool damage_excuse_rewrite(struct log_group *g, const struct segment_survey *s);

#endif
