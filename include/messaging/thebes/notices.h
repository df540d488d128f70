/* SPDX-License-Identifier: Apache-2.0 */
/* notices — short texts that the nodes of a cluster show to each other. Part of the module leaf; gateways use it too. */
#ifndef THEBES_NOTICES_H
#define THEBES_NOTICES_H

#include "thebes/io.h"
#include "thebes/router.h"

#define RESERVED_QUEUE SLICE("_sys_")

/* A notice is a subscription, which routes announce and withdraw with the rest of the interest. Its subject is the prefix
 * and the text. Its queue is the reserved one, so no client can post a notice. */
struct notices {
	struct io *io;
	struct router *router;
	struct slice prefix; /* static */
	struct interest_watch watch;
	struct list texts;     /* of struct notice (owned): those of all nodes */
	struct io_timer timer; /* fires after a change */
};
struct notice {
	struct list link;
	const struct sub *sub; /* borrowed */
	struct slice text;     /* borrowed from sub */
};
void notices_init(
	struct notices *n, struct io *io, struct router *r, struct slice prefix, void (*on_change)(struct io_timer *t));
void notices_deinit(struct notices *n); /* also for a zeroed one */
/* Posts the text until router_unsubscribe(s), in place of an earlier one of s. Invalid texts are not posted. */
void notices_post(struct notices *n, struct sub *s, struct slice text);
extern const struct sink_ops leafs_idle_sink_ops; /* for such subs: accepts no message */

#endif
