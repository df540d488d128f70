/* SPDX-License-Identifier: Apache-2.0 */
/* station_queue — what `thebes station add --queue` and `thebes queue add` stand for (docs/use/queues.md). Part of the
 * module stations. */
#ifndef THEBES_STATION_QUEUE_H
#define THEBES_STATION_QUEUE_H

#include "thebes/station_settings.h"

#define QUEUE_GROUP "workers" /* unless the creator names groups */

/* Replaces the member "queue" of s->given by the settings that are not given. Returns false with s->problem set. */
must_check bool settings_expand_queue(struct settings *s);

/* Returns the defaults that `thebes queue add` has beyond those of --queue: settings of the station and of its group.
 * STATION.QUEUE_DEFAULTS adds the replicas. */
json_t *queue_defaults_new(void);
/* Returns the bodies of STATION.CREATE ("station") and GROUP.CREATE ("group") for a queue. `defaults` are the
 * "settings" of STATION.QUEUE_DEFAULTS. Returns NULL with s->problem set. */
json_t *queue_settings_to_create(struct settings *s, const char *name, json_t *defaults);
/* Returns sentences about the safe defaults that a queue lacks, unless `given` names them. `report` is the "queue" of
 * STATION.QUEUE_INFO, and `defaults` the answer to STATION.QUEUE_DEFAULTS. */
json_t *queue_warnings_new(json_t *report, json_t *given, json_t *defaults);
json_t *queue_warning_of_timeout(json_t *report); /* one of these: a job timeout below the ack wait; else NULL */
unsigned queue_replicas_of_nodes(size_t node_count);

/* Both take the information about a partition, which may be NULL. */
bool stream_is_queue(json_t *info);
bool queue_has_group(json_t *info);
void queue_print_warning(struct buf *to, const char *station, const char *group); /* about a further group */

#endif
