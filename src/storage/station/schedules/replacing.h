/* SPDX-License-Identifier: Apache-2.0 */
/* A schedule rolls its own subject up. Without the manage permission it may only replace another schedule. The client's
 * node knows the permissions and the leader knows the subject's messages, so the first marks the schedule with a header. */
#ifndef THEBES_SCHEDULES_REPLACING_H
#define THEBES_SCHEDULES_REPLACING_H

#include "station_internal.h"

/* Returns true if the message needs the mark, and then writes its new header to `out`, which must be empty. */
bool schedule_mark_limited(const struct station *s, const struct msg *m, struct buf *out);
/* Rejects a marked schedule that would remove ordinary messages. */
stage_fn schedule_check_replaced;

#endif
