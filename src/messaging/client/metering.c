/* SPDX-License-Identifier: Apache-2.0 */
/* Sessions without a quota must not pay for a check of each message. So those with one have a loop of their own. */
#include "client_internal.h"

/* Returns false if the operation is a publish that has to wait. */
static bool client_pay(struct client *c, const struct wire_op *op)
{
	if (op->verb != WIRE_PUB && op->verb != WIRE_HPUB) return true;
	if (c->state == CLIENT_HELLO) client_login(c); /* a client may publish without CONNECT */
	if (c->state != CLIENT_OPEN || !client_is_metered(c)) return true;
	return quota_gate_pass_msg(c->gate, &(struct quota_msg) { .subject = op->subject,
						    .reply = op->reply,
						    .header = op->verb == WIRE_HPUB ? op->header : SLICE_NULL,
						    .payload = op->payload,
						    .from = &c->sink,
						    .delivered_count = c->out_msgs });
}

size_t client_run_metered(struct client *c, struct slice in, uint64_t work_max)
{
	size_t used = 0;
	struct wire_op op;
	while (used < in.n && c->state != CLIENT_CLOSED && client_can_run(c, work_max)) {
		const enum wire_result result = wire_parse(&c->parser, slice_from(in, used), &op);
		if (result == WIRE_BAD) client_refuse(c, op.error, slice_from(in, used));
		if (result == WIRE_BODY) conn_expect(&c->conn, op.used + op.total_bytes + 2);
		if (result == WIRE_BODY && c->state == CLIENT_OPEN && client_is_metered(c))
			quota_gate_announce(c->gate, op.subject.n + op.reply.n + op.total_bytes);
		if (result != WIRE_OP) break;

		const bool is_paid = client_pay(c, &op);
		if (!is_paid) break;
		client_op_run(c, &op);
		used += op.used;
	}
	return used;
}
