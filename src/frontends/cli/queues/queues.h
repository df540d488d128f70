/* SPDX-License-Identifier: Apache-2.0 */
/* queues — what the commands `thebes queue` share. */
#ifndef THEBES_CLI_QUEUES_H
#define THEBES_CLI_QUEUES_H

#include "command.h"

/* Returns the report of STATION.QUEUE_INFO about the first argument, owned by the caller; NULL after an error message.
 * With `is_for_display` it may be partial, and has the workers. */
json_t *queue_read(struct nats_conn *conn, const struct options *o, bool is_for_display);
/* Creates the station and the group of a queue, and returns an exit code. Sets *added to the answer to STATION.CREATE,
 * owned by the caller, whose member "created" is true if the group is new. */
int queue_provide(struct nats_conn *conn, const struct options *o, json_t **added);

#endif
