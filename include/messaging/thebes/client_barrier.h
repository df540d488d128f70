/* SPDX-License-Identifier: Apache-2.0 */
/* client_barrier — keeps a connection's later messages from overtaking a request that takes several steps, such as
 * the purge of all partitions. While a client has a barrier, its input stops at the first message for a stream, and
 * continues when it has none. Its requests, acks and core messages before that one run as usual. */
#ifndef THEBES_CLIENT_BARRIER_H
#define THEBES_CLIENT_BARRIER_H

#include "thebes/router.h"

struct client_barrier {        /* zeroed when new */
	struct list link;      /* in client.barriers */
	struct client *client; /* borrowed; NULL: it has not begun, or the client is closed */
	struct buf id;
};

/* Has no effect unless `from` is a NATS client. With an `id`, it stops only messages whose header contains that text. */
void client_barrier_begin(struct client_barrier *barrier, struct sink *from, struct slice id);
void client_barrier_end(struct client_barrier *barrier); /* also of one that has not begun */

#endif
