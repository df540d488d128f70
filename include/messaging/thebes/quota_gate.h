/* SPDX-License-Identifier: Apache-2.0 */
/* quota_gate — a connection above its quota must slow down without losing a message. Its gate pays for each message before
 * the message runs, and stops reading the socket until the tokens are there. TCP then holds the publisher back.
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
 * until on_data returns. `conn` is borrowed until quota_gate_free. */
static inline bool quota_gate_bind(struct quota_gate **gate, struct conn *conn, const struct auth_session *s)
{
	return quotas_are_active(s->account->auth) && quota_gate_bind_slow(gate, conn, s);
}
/* For a connection that logs in again, which must not renew its free acks. `g` may be NULL. */
void quota_gate_unbind(struct quota_gate *g);
void quota_gate_free(struct quota_gate **gate); /* when the session ends; sets it to NULL, which it may be */

/* Pays for the next message. Returns false after pausing the conn; on_data must then leave the message unconsumed. */
must_check bool quota_gate_pass(struct quota_gate *g, uint64_t bytes);
/* For a message whose body is still to come. Pays for a large one now, so that it waits in the socket, and not in memory. */
void quota_gate_announce(struct quota_gate *g, uint64_t bytes);

/* A message of the NATS protocol. Borrowed for the call. */
struct quota_msg {
	struct slice subject, reply, header, payload;
	const struct sink *from;  /* of the connection */
	uint64_t delivered_count; /* messages that the connection has been sent */
};
/* Like quota_gate_pass, but acks, pulls and the like pass for free. */
must_check bool quota_gate_pass_msg(struct quota_gate *g, const struct quota_msg *m);

/* Returns the quota for which the connection waits, or has waited in the last second; else NULL. `g` may be NULL. */
const struct quota *quota_gate_slowed_by(const struct quota_gate *g);

#endif
