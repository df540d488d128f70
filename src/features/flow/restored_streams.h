/* SPDX-License-Identifier: Apache-2.0 */
/* restored_streams — decides whether a flow has to wait, because some of its streams were restored from a backup. */
#ifndef THEBES_FLOW_RESTORED_STREAMS_H
#define THEBES_FLOW_RESTORED_STREAMS_H

#include "flow_internal.h"

#define RESTORES_ACCEPTED_KEY "restores_accepted" /* in the field `naming`: an index of the catalogue */

/* Returns the index of the catalogue up to which restores do not concern the flow. */
uint64_t flow_restores_accepted(const struct flows *flows, const struct object *o);
/* Returns the `trouble_kind`, and appends the reason, if a stream of the flow was restored after `accepted`. Returns
 * NULL if none was, or if the flow is paused and needs no more than to be resumed. */
const char *flow_restore_trouble(const struct flows *flows, const struct object *o, uint64_t accepted, struct buf *why);
/* Returns the reason why the run has to wait, or nothing. It is borrowed until the next call. */
struct slice run_restore_problem(struct flow_run *r);
bool flow_restores_need_consent(const struct flows *flows, const struct object *o); /* they lose or repeat messages */
/* Records the restores so far in the fields that replace `old`, unless they would lose or repeat messages and the
 * change confirms nothing. A new start is a confirmation too. */
void flow_accept_restores(const struct flows *flows, const struct object *old, json_t *fields, bool accepts_loss);

#endif
