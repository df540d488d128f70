/* SPDX-License-Identifier: Apache-2.0 */
/* quota_internal — declarations shared by the files of this module. */
#ifndef THEBES_QUOTA_INTERNAL_H
#define THEBES_QUOTA_INTERNAL_H

#include "thebes/quota_gate.h"

/* A message pays its user's quota first, so that it holds no tokens of the account while it waits for its own. */
enum quota_level { QUOTA_OF_USER, QUOTA_OF_ACCOUNT, QUOTA_LEVELS };
enum { GATE_STEPS = QUOTA_LEVELS * (unsigned)QUOTA_UNITS };

/* A sender that pays later is admitted while its debt is paid within this time. Without credit, it would be refused whenever
 * another sender waits. */
#define QUOTA_CREDIT_NS MILLIS(100)

struct quota_gate {
	struct quotas *all;                 /* borrowed */
	struct conn *conn;                  /* borrowed */
	const struct auth_session *session; /* borrowed */
	uint64_t revision;                  /* of `all`, for which `quotas` is valid */
	struct quota *quotas[QUOTA_LEVELS];
	struct token_share shares[GATE_STEPS]; /* by level, then by unit */
	struct token_share debts[GATE_STEPS];  /* the same for messages that do not wait, because they can be refused */
	unsigned paid_steps;                   /* of the next message */
	bool is_waiting, has_had_credit, was_abandoned;
	uint64_t exempt_count;
	struct list link;        /* in quotas.slowed */
	struct quota *slowed_by; /* borrowed; NULL: it has never waited, or that quota is gone */
	uint64_t resumed_ns;
	struct io_timer hangup_check; /* armed while the conn is paused and its peer may be there */
};

/* Sets the quotas of a user, each of which may be NULL. Returns true if there is one. */
bool quotas_of_user(const struct account *account, struct slice user, struct quota *quotas[QUOTA_LEVELS]);
static inline bool quotas_of_session(const struct auth_session *s, struct quota *quotas[QUOTA_LEVELS])
{
	return quotas_of_user(s->account, auth_session_name(s), quotas);
}
void quota_count_pause(struct quota *q);

void quota_payers_init(struct quota *q, uint64_t seed);
void quota_payers_deinit(struct quota *q);
/* Keeps the debt of a connection that ends, so that a new one adds no allowance. */
void quota_inherit_debt(struct quota *q, struct slice user, enum quota_unit unit, uint64_t debt);
bool quota_has_inherited_debt(const struct quota *q, struct slice user); /* beyond QUOTA_CREDIT_NS */

/* Returns true if the message only steers the server, and no quota counts it. */
bool quota_msg_is_exempt(struct account *account, const struct quota_msg *m, uint64_t exempt_count);
/* Returns true if an error would do more harm than a pause, or would not be understood. */
bool quota_msg_must_wait(const struct quota_msg *m);

#endif
