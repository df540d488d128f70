/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/client_barrier.h"

#include "client_internal.h"

void client_barrier_begin(struct client_barrier *barrier, struct sink *from, struct slice id)
{
	struct client *c = client_of_sink(from);
	ASSERT(!barrier->client);
	if (!c || c->state != CLIENT_OPEN) return;

	barrier->client = c;
	buf_append_slice(&barrier->id, id);
	list_push_back(&c->barriers, &barrier->link);
}

void client_barrier_end(struct client_barrier *barrier)
{
	struct client *c = barrier->client;
	if (!c) return;
	barrier->client = nullptr;
	buf_deinit(&barrier->id);
	list_remove(&barrier->link);
	if (!c->is_at_barrier || client_has_barriers(c)) return;

	c->is_at_barrier = false;
	if (c->state == CLIENT_OPEN) conn_resume(&c->conn); /* a login in progress resumes it at its end */
}

void client_drop_barriers(struct client *c)
{
	LIST_EACH_SAFE (node, &c->barriers) client_barrier_end(CONTAINER_OF(node, struct client_barrier, link));
}

/* Compares whole values, because a short id such as 1 is part of every header. */
static bool header_has_id(struct slice header, struct slice id)
{
	struct slice key, value;
	for (size_t at = 0; header.n && header_next(header, &at, &key, &value);)
		if (slice_eq(value, id)) return true;
	return false;
}

static bool barriers_cover(struct client *c, struct slice header)
{
	LIST_EACH (node, &c->barriers) {
		const struct buf *id = &CONTAINER_OF(node, struct client_barrier, link)->id;
		c->conn.net->work++;
		if (id->n == 0 || header_has_id(header, buf_slice(id))) return true;
	}
	return false;
}

bool client_stop_at_barrier(struct client *c, const struct wire_op *op)
{
	if (c->state != CLIENT_OPEN || (op->verb != WIRE_PUB && op->verb != WIRE_HPUB)) return false;
	if (!client_expects_puback(c, op->subject)) return false;
	if (!barriers_cover(c, op->verb == WIRE_HPUB ? op->header : SLICE_NULL)) return false;

	c->is_at_barrier = true;
	conn_hold(&c->conn);
	return true;
}
