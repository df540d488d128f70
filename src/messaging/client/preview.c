/* SPDX-License-Identifier: Apache-2.0 */
/* Runs a client's publishes in groups, each of which its receivers see before the first delivery (router_preview). A
 * receiver that looks every message up in a large table then waits for main memory once for a group, instead of
 * several times for each message. */
#include "client_internal.h"

static size_t client_run_group(struct client *c, struct slice in, uint64_t work_max)
{
	struct wire_op ops[MSG_PREVIEWS_MAX];
	struct msg_ahead msgs[MSG_PREVIEWS_MAX];
	struct wire_parser ahead = c->parser; /* client_run parses the operation that ends the group again */
	unsigned count = 0;
	for (struct slice rest = in; count < MSG_PREVIEWS_MAX; rest = slice_from(rest, ops[count++].used)) {
		struct wire_op *op = &ops[count];
		if (wire_parse(&ahead, rest, op) != WIRE_OP || (op->verb != WIRE_PUB && op->verb != WIRE_HPUB)) break;
		msgs[count].subject = op->subject;
		msgs[count].header = op->verb == WIRE_HPUB ? op->header : SLICE_NULL;
		msgs[count].payload = op->payload;
	}
	if (count == 0) return 0;
	c->needs_previews = router_preview(&c->session.account->router, msgs, count);
	size_t used = 0;
	for (unsigned i = 0; i < count && c->state == CLIENT_OPEN && client_can_run(c, work_max); i++) {
		if (client_has_barriers(c) && client_stop_at_barrier(c, &ops[i])) break;
		c->clients->preview = msgs[i].preview;
		client_op_run(c, &ops[i]);
		c->clients->preview = NULL;
		used += ops[i].used;
	}
	return used;
}

size_t client_run_previewed(struct client *c, struct slice in, uint64_t work_max)
{
	size_t used = 0;
	while (c->needs_previews && c->state == CLIENT_OPEN && client_can_run(c, work_max)) {
		size_t group_bytes = client_run_group(c, slice_from(in, used), work_max);
		if (group_bytes == 0) break;
		used += group_bytes;
	}
	return used;
}

void client_request_previews(struct sink *sink) { CONTAINER_OF(sink, struct client, sink)->needs_previews = true; }
