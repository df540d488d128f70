/* SPDX-License-Identifier: Apache-2.0 */
/* quota_gate — a connection above its quota must slow down. Its gate pays for each message before the message runs, and stops
 * reading the socket until the tokens are there. TCP then holds the publisher back.
 *
 * A PING waits in that socket too, so a client may give the connection up, and drop what it has not sent. The gate reports
 * that. A quota that refuses avoids it: a message runs on credit, or is answered with an error at once.
 * Part of the module quota. Loop thread only. */
#ifndef THEBES_QUOTA_GATE_H
#define THEBES_QUOTA_GATE_H

#include "thebes/quota.h"

struct quota_gate;

bool quota_gate_bind_slow(struct quota_gate **gate, struct conn *conn, const struct auth_session *s);
/* A gate outlives its quota, and has to notice that. */
static inline bool quotas_are_active(const struct auth *a)
{
	return a->quotas && (!list_is_empty(&a->quotas->all) || a->quotas->gate_count > 0);
}
/* Returns true if a quota applies to the open session. *gate, which is NULL at first, is then valid for the functions that pay,
 * until on_data returns. `conn` and `s` are borrowed until quota_gate_free. */
static inline bool quota_gate_bind(struct quota_gate **gate, struct conn *conn, const struct auth_session *s)
{
	return quotas_are_active(s->account->auth) && quota_gate_bind_slow(gate, conn, s);
}
/* For a connection that logs in again, which must not renew its free acks. `g` may be NULL. */
void quota_gate_unbind(struct quota_gate *g);
void quota_gate_free(struct quota_gate **gate); /* when the session ends; sets it to NULL, which it may be */

enum quota_verdict {
	QUOTA_PAID,
	QUOTA_FREE, /* publish it with MSG_UNOBSERVED */
	QUOTA_WAIT, /* the conn is paused, and on_data must leave the message unconsumed */
	QUOTA_REFUSED_FOR_USER,
	QUOTA_REFUSED_FOR_ACCOUNT,
};
static inline bool quota_verdict_is_refusal(enum quota_verdict v) { return v >= QUOTA_REFUSED_FOR_USER; }

/* Pays for the next message. `can_refuse`: the protocol has an error for it. */
must_check enum quota_verdict quota_gate_pass(struct quota_gate *g, uint64_t bytes, bool can_refuse);
/* For a message whose body is still to come. Pays for a large one now, so that it waits in the socket, and not in memory. */
void quota_gate_announce(struct quota_gate *g, uint64_t bytes);

/* A message of the NATS protocol. Borrowed for the call. */
struct quota_msg {
	struct slice subject, reply, header, payload;
	const struct sink *from;  /* of the connection */
	uint64_t delivered_count; /* messages that the connection has been sent */
	bool can_refuse;          /* an error would reach its publisher */
};
/* Like quota_gate_pass, but acks, pulls and the like pass for free. */
must_check enum quota_verdict quota_gate_pass_msg(struct quota_gate *g, const struct quota_msg *m);

/* Returns the quota for which the connection waits, or has waited in the last second; else NULL. `g` may be NULL. */
const struct quota *quota_gate_slowed_by(const struct quota_gate *g);
/* For conn_ops.on_hangup. Reports the connection if its messages are held back. `g` may be NULL. */
void quota_gate_on_hangup(struct quota_gate *g);
bool quota_gate_was_abandoned(const struct quota_gate *g); /* it has been reported. `g` may be NULL */

#endif
