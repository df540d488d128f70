/* SPDX-License-Identifier: Apache-2.0 */
/* local_internal — what clients, their calls and their subscriptions share. */
#ifndef THEBES_LOCAL_INTERNAL_H
#define THEBES_LOCAL_INTERNAL_H

#include "thebes/auth_requests.h"
#include "thebes/local.h"
#include "thebes/wire.h"

#define LOCAL_NO_RESPONDERS SLICE("NATS/1.0 503\r\n\r\n")

static inline struct io *local_io(const struct local_client *c) { return c->all->auth->io; }

/* ---- local.c ---- */

/* A message that waits for a callback. */
struct local_copy {
	struct list link;
	struct local_msg msg;    /* into `text` */
	struct mem_quota *quota; /* borrowed of the account: is charged with `bytes` */
	size_t bytes;
	uint8_t text[];
};
struct local_copy *local_copy_new(const struct local_client *c, const struct local_msg *m);
struct local_copy *local_copy_received(const struct local_client *c, const struct msg *m);
void local_copy_free(struct local_copy *copy); /* NULL allowed */

/* Returns the beginning of all reply subjects of this process, with its dot. */
struct slice local_inbox_prefix(struct local_clients *all);
/* Checks a publish, and replaces *subject with the one to publish. ERR_INVALID, ERR_DENIED. */
must_check enum err local_check(struct local_client *c, struct slice *subject, struct slice reply);
/* Publishes a message that has passed local_check. Returns false if nothing received it. */
bool local_send(struct local_client *c, const struct local_msg *m);

/* ---- calls.c ---- */

map_key_fn local_inbox_key;
void local_inboxes_free(struct local_clients *all);
void local_calls_deny(struct local_client *c);
void local_calls_cancel(struct local_client *c);

/* ---- queues.c ---- */

void local_queues_check(struct local_client *c); /* ends those that the client's rights do not allow any more */
void local_queues_cancel(struct local_client *c);

#endif
