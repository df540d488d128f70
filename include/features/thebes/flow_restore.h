/* SPDX-License-Identifier: Apache-2.0 */
/* flow_restore — what the backup of a stream has about flows, and how a flow continues from it
 * (docs/internals/flows.md#restores). Part of the module flow. Loop thread only. */
#ifndef THEBES_FLOW_RESTORE_H
#define THEBES_FLOW_RESTORE_H

#include "thebes/flow.h"

#define FLOW_BACKUP_KEY "thebes_backup"            /* in STREAM.RESTORE: the same for all streams of one backup */
#define FLOW_POSITIONS_KEY "thebes_flow_positions" /* in the saved state of a target */
#define FLOW_SAVED_PLAN_KEY "thebes_flow"          /* in a saved group */
#define FLOW_STORED_KEY "stored"                   /* in a plan: [position, that of resent inputs] by target stream */

/* Values of a flow's `trouble_kind`. */
#define FLOW_KIND_RESTORING "restoring"
#define FLOW_KIND_RESTORED_APART "restored"
#define FLOW_KIND_RESTORED_TOGETHER "restored_together"

constexpr unsigned FLOW_RESTORE_FORMAT_LEVEL = 11;

/* Adds the plan of a flow to the JSON object in `b`, which is the backup of its group. */
void flow_group_save_plan(struct buf *b, const struct consumer *group);
/* Appends the member FLOW_POSITIONS_KEY, if flows have written to the stream: an array of {group, source, resent,
 * generation, position, epochs}. */
void flow_positions_print(struct buf *b, const struct stations *stations, const struct station *s);

struct restored_group {
	struct slice account, stream, name;
	struct slice saved; /* its backup, which may come from anybody */
};
/* Returns true if the group is named after a flow that reads its stream. */
bool flow_reads_restored_group(const struct catalogue *catalogue, const struct restored_group *group);
/* Appends the annotation with which a flow continues from the group, if that is named after a flow. */
void flow_restored_annotation_print(
	struct buf *b, const struct catalogue *catalogue, const struct log *log, const struct restored_group *group);
/* Returns true if the group is named after a flow that writes to a connector. */
bool flow_restored_has_sink(const struct catalogue *catalogue, struct slice account, struct slice group);
/* Appends the description that makes a stream the inbox of a flow, if the stream is named after a flow, and if its
 * `saved` description has the same aggregate. */
void flow_restored_inbox_describe(struct buf *b, const struct catalogue *catalogue, struct slice account,
	struct slice stream, struct slice saved);

#endif
