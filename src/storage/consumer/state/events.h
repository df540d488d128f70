/* SPDX-License-Identifier: Apache-2.0 */
/* events — the only calls from state/ to the rest of the module. events.c at the module's root passes them on to the
 * leader's queues, keys and counters. They are direct calls, because most run for every message. */
#ifndef THEBES_CONSUMER_EVENTS_H
#define THEBES_CONSUMER_EVENTS_H

#include "consumer_state.h"

void pending_on_added(struct pending *p);
void pending_on_restored(struct pending *p);            /* a part has added it, with its count and delay */
void pending_on_outcome(struct pending *p);             /* it has been running, and has another state now */
void pending_on_recounted(struct pending *p);           /* only for a message that has a key */
void pending_on_removed(struct pending *p);             /* it has left the set, is still counted, and is freed next */
struct heap *pending_key_heap(const struct pending *p); /* for PENDING_KEY_BLOCKED */

#endif
