/* SPDX-License-Identifier: Apache-2.0 */
/* restore_flows — the positions of flows in `thebes restore`. */
#ifndef THEBES_CLI_RESTORE_FLOWS_H
#define THEBES_CLI_RESTORE_FLOWS_H

#include "backup.h"

#define NEW_FLOW_KEY "is_of_new_flow" /* a flag of a saved inbox: this run has restored its flow */

void manifest_note_new_flow(json_t *manifest, const char *flow);
json_int_t manifest_id(json_t *manifest); /* for FLOW_BACKUP_KEY */
/* Appends the entry with the positions of the flow's targets, if it is the group of a flow in a batch. Otherwise it
 * returns false. */
bool saved_group_append(struct transfer *t, json_t *stream, const struct backup_entry *entry, struct buf *to);
/* Lets the running flows continue whose streams are all restored, and adds those that wait to `flows` of the result. */
void flows_finish_restore(struct transfer *t, json_t *result, bool is_whole);

#endif
