/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_trash — a purge or a deletion may end a million pending messages, and freeing them would hold the loop for most
 * of a second. So they leave their consumer all at once, and are freed here, some in each turn. They may outlive their
 * stream, so the trash belongs to the node. */
#ifndef THEBES_CONSUMER_TRASH_H
#define THEBES_CONSUMER_TRASH_H

#include "thebes/base.h"
#include "thebes/io.h"

struct consumers;

struct consumer_trash {
	struct io *io;        /* borrowed */
	struct list pendings; /* owned */
	struct io_timer timer;
	struct pool spare; /* the memory of acknowledged messages, for the next deliveries */
};
void consumer_trash_init(struct consumer_trash *t, struct io *io);
void consumer_trash_deinit(struct consumer_trash *t); /* frees the rest */
/* The trash is borrowed. Without one, pending messages are freed at once. */
void consumers_set_trash(struct consumers *consumers, struct consumer_trash *t);

#endif
