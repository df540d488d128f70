/* SPDX-License-Identifier: Apache-2.0 */
/* station_queue — what `thebes station add --queue` stands for (docs/use/queues.md). Part of the module stations. */
#ifndef THEBES_STATION_QUEUE_H
#define THEBES_STATION_QUEUE_H

#include "thebes/station_settings.h"

#define QUEUE_GROUP "workers" /* unless the creator names groups */

/* Replaces the member "queue" of s->given by the settings that are not given. Returns false with s->problem set. */
must_check bool settings_expand_queue(struct settings *s);

/* Both take the information about a partition, which may be NULL. */
bool stream_is_queue(json_t *info);
bool queue_has_group(json_t *info);
void queue_print_warning(struct buf *to, const char *station, const char *group); /* about a further group */

#endif
