/* SPDX-License-Identifier: Apache-2.0 */
/* log_missing — finds missing messages (S29): the owner's index has them, and no entry of the log does. No checksum shows
 * that. A group with missing messages is in doubt, as after damage to applied entries. Part of the module log. */
#ifndef THEBES_LOG_MISSING_H
#define THEBES_LOG_MISSING_H

#include "thebes/log.h"

/* Lets reads by sequence and the scrub compare the entries with log_group_ops.indexed_run, until the owner is detached or
 * an install takes effect. */
void log_missing_watch(struct log_group *g);
/* Returns the next sequence whose read shows whether a whole segment is missing; 0: there is none. *from is the lowest
 * sequence to consider, and is raised for the next call. */
uint64_t log_missing_next_probe(const struct log_group *g, uint64_t *from);
/* Compares concatenated, verified entries with the index. They continue the log after the sequence *seq, which is raised to
 * their last one. Returns true if messages are missing. Do not call it from inside a function of log_group_ops. */
bool log_missing_compare(struct log_group *g, uint64_t *seq, struct slice entries);
/* Returns the messages that were found missing, and that the index still has. */
struct group_loss log_missing_loss(const struct log_group *g);

#endif
