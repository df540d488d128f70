/* SPDX-License-Identifier: Apache-2.0 */
/* target_keys — checks whether a target station is empty, before a flow begins to filter into it. */
#ifndef THEBES_FLOW_TARGET_KEYS_H
#define THEBES_FLOW_TARGET_KEYS_H

#include "flow_internal.h"

struct target_keys;

/* Starts `done` when the check has ended. The result is freed before `flows`. */
struct target_keys *target_keys_new(
	const struct flows *flows, struct account *account, struct slice station, struct io_timer *done);
/* Appends what the filter would delete, or nothing if the station is empty. */
void target_keys_print_effect(struct buf *effect, const struct target_keys *t, struct slice station);
void target_keys_free(struct target_keys *t); /* nullptr allowed */

#endif
