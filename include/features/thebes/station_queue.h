/* SPDX-License-Identifier: Apache-2.0 */
/* station_queue — what `thebes queue add` stands for (docs/use/queues.md). Part of the module stations. */
#ifndef THEBES_STATION_QUEUE_H
#define THEBES_STATION_QUEUE_H

#include "thebes/queue_defaults.h"
#include "thebes/station_settings.h"

/* Replaces the member "queue" of s->given by the settings that are not given. Returns false with s->problem set. */
must_check bool settings_expand_queue(struct settings *s);
/* Like group_settings_changes, for the groups that are created together with a queue. */
json_t *queue_group_changes(struct settings *s);
/* Adds lease renewal to these changes, unless they name it. `creation` is the answer to STATION.CREATE. Returns false
 * and adds nothing if the queue has a group already. */
bool queue_complete_changes(json_t *changes, json_t *creation);

bool settings_are_of_queue(json_t *settings);
/* Returns a sentence if the job timeout is below the ack wait, else NULL. `report` is that of STATION.QUEUE_INFO. */
json_t *queue_warning_of_timeout(json_t *report);

/* These take the information about a partition, which may be NULL. */
bool stream_is_queue(json_t *info);
bool stream_is_for_jobs(json_t *info); /* as stream_config_is_for_jobs */
bool queue_has_group(json_t *info);
void queue_print_warning(struct buf *to, const char *station, const char *group); /* about a further group */

#endif
