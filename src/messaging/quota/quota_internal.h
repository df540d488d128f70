/* SPDX-License-Identifier: Apache-2.0 */
/* quota_internal — declarations shared by the files of this module. */
#ifndef THEBES_QUOTA_INTERNAL_H
#define THEBES_QUOTA_INTERNAL_H

#include "thebes/quota_gate.h"

/* A message pays its user's quota first, so that it holds no tokens of the account while it waits for its own. */
enum quota_level { QUOTA_OF_USER, QUOTA_OF_ACCOUNT, QUOTA_LEVELS };
enum { GATE_STEPS = QUOTA_LEVELS * QUOTA_UNITS };

struct quota_gate {
	struct quotas *all;      /* borrowed */
	struct conn *conn;       /* borrowed */
	struct account *account; /* borrowed */
	uint64_t revision;       /* of `all`, for which `quotas` is valid */
	struct quota *quotas[QUOTA_LEVELS];
	struct token_share shares[GATE_STEPS]; /* by level, then by unit */
	unsigned paid_steps;                   /* of the next message */
	bool is_waiting;
	uint64_t exempt_count;
	struct list link;        /* in quotas.slowed */
	struct quota *slowed_by; /* borrowed; NULL: it has never waited, or that quota is gone */
	uint64_t resumed_ns;
	struct io_timer hangup_check; /* armed while the conn is paused and its peer may be there */
};

/* Sets the quotas of a session, each of which may be NULL. Returns true if there is one. */
bool quotas_of_session(const struct auth_session *s, struct quota *quotas[QUOTA_LEVELS]);
/* Returns true if the message only steers the server, and no quota counts it. */
bool quota_msg_is_exempt(struct account *account, const struct quota_msg *m, uint64_t exempt_count);

#endif
