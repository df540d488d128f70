/* SPDX-License-Identifier: Apache-2.0 */
/* queues — what the commands `thebes queue` share. */
#ifndef THEBES_CLI_QUEUES_H
#define THEBES_CLI_QUEUES_H

#include "command.h"

/* Returns the report of STATION.QUEUE_INFO about the first argument, owned by the caller; NULL after an error message.
 * With `is_for_display` it may be partial, and has the workers. */
json_t *queue_read(struct nats_conn *conn, const struct options *o, bool is_for_display);

#endif
