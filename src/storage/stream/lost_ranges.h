/* SPDX-License-Identifier: Apache-2.0 */
/* lost_ranges — the sequences that a stream gave up when an operator accepted a loss. Nobody has removed their messages, so
 * another region must keep those that it has. The stream has no message in any range. */
#ifndef THEBES_STREAM_LOST_RANGES_H
#define THEBES_STREAM_LOST_RANGES_H

#include "thebes/state.h"

enum { LOST_RANGES_MAX = 256 /* the latest are kept */ };
#define LOST_RANGES_KEY "el"

struct machine;
struct machine_rebuild;
/* Records the messages of the machine that the rebuilt index lacks. */
void lost_ranges_add_unreadable(struct machine *m, const struct machine_rebuild *v);
/* Skips the sequences up to `last`, whose entries are missing, and records them. */
void lost_ranges_skip_to(struct machine *m, uint64_t last);
void lost_ranges_capture(const struct machine *m, struct state_batch *batch);
must_check enum err lost_ranges_restore(struct machine *m, struct slice value);

#endif
