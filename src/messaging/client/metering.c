/* SPDX-License-Identifier: Apache-2.0 */
/* Sessions without a quota must not pay for a check of each message. So those with one have a loop of their own. */
#include "client_internal.h"

#include "thebes/auth_accounts.h"

/* A publisher that ignores its errors would keep the loop busy, or be closed as a slow consumer of them. */
enum { REFUSALS_EACH_PAUSE = 256 };
/* JS_QUOTA_EXCEEDED, whose table belongs to a later layer. */
#define QUOTA_PUBACK(owner)                                                                                            \
	SLICE("{\"error\":{\"code\":429,\"err_code\":15440,\"description\":\"the message is not stored: the " owner    \
	      " has exceeded its quota\"},\"stream\":\"\",\"seq\":0}")

static enum quota_verdict client_pay(struct client *c, const struct wire_op *op)
{
	if (op->verb != WIRE_PUB && op->verb != WIRE_HPUB) return QUOTA_PAID;
	if (c->state == CLIENT_HELLO) client_login(c); /* a client may publish without CONNECT */
	if (c->state != CLIENT_OPEN || !client_is_metered(c)) return QUOTA_PAID;
	return quota_gate_pass_msg(c->gate, &(struct quota_msg) { .subject = op->subject,
						    .reply = op->reply,
						    .header = op->verb == WIRE_HPUB ? op->header : SLICE_NULL,
						    .payload = op->payload,
						    .from = &c->sink,
						    .delivered_count = c->out_msgs,
						    .can_refuse = true });
}

bool client_expects_puback(struct client *c, struct slice subject)
{
	struct account *account = c->session.account;
	struct buf mapped = { 0 };
	if (account_map(account, subject, &mapped)) subject = buf_slice(&mapped);
	const bool is_stored = subject.n && router_has_acking_stream(&account->router, subject);
	buf_deinit(&mapped);
	return is_stored;
}

/* Returns false if the connection would not get an answer that its library takes for an error. Of all statuses, only
 * "no responders" is one. */
static bool client_refuse_request(struct client *c, const struct wire_op *op, enum quota_verdict why)
{
	if (client_expects_puback(c, op->subject))
		return client_send_answer(c, op->reply, SLICE_NULL,
			why == QUOTA_REFUSED_FOR_USER ? QUOTA_PUBACK("user") : QUOTA_PUBACK("account"));
	return c->connect.no_responders &&
	       client_send_answer(c, op->reply, SLICE("NATS/1.0 503 Quota Exceeded\r\n\r\n"), SLICE_NULL);
}

/* Each refused message gets exactly one error. */
static void client_refuse_publish(struct client *c, const struct wire_op *op, enum quota_verdict why)
{
	c->conn.net->work++;
	if (op->reply.n == 0 || !client_refuse_request(c, op, why))
		client_error(c, WIRE_ERROR_QUOTA, op->subject, SLICE_NULL);
	else if (c->connect.verbose)
		conn_write(&c->conn, WIRE_OK_LINE);
	if (++c->refused_count % REFUSALS_EACH_PAUSE == 0 || c->sink.ops->is_backed_up(&c->sink)) client_throttle(c);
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
		if (result != WIRE_OP || (client_has_barriers(c) && client_stop_at_barrier(c, &op))) break;

		const enum quota_verdict verdict = client_pay(c, &op);
		if (verdict == QUOTA_WAIT) break;
		c->publish_flags = verdict == QUOTA_FREE ? MSG_UNOBSERVED : 0;
		if (quota_verdict_is_refusal(verdict))
			client_refuse_publish(c, &op, verdict);
		else
			client_op_run(c, &op);
		c->publish_flags = 0;
		used += op.used;
	}
	return used;
}
