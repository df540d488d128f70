/* SPDX-License-Identifier: Apache-2.0 */
/* event_changes — each partition of a station records a change by itself, but users make one change and expect one event. */
#ifndef THEBES_ADMIN_EVENT_CHANGES_H
#define THEBES_ADMIN_EVENT_CHANGES_H

#include "thebes/json.h"

/* Returns the event for an entry of the audit log, without its text. */
json_t *event_of_change(json_t *entry, struct slice account);
/* Returns the events with one for all partitions that got the same change or the same leader. Such an event has "parts"
 * and "first_ns", as in timeline_fold. Both arrays are newest first. Changes the given events. */
json_t *events_join_partitions(const json_t *events);
/* Sets the text of a change, and the text and "partitions" of a joined event. */
void event_describe(json_t *event);

#endif
