/* SPDX-License-Identifier: Apache-2.0 */
/* quota_payer — HTTP requests and schedules have no socket in which they could wait for a quota. So a payer stands in for them
 * in each bucket, with the share of one connection: one for the requests of each user, and one for all schedules.
 *
 * A request is admitted on credit, however large it is, and the same user's next one when that debt is nearly paid.
 * Part of the module quota. Loop thread only. */
#ifndef THEBES_QUOTA_PAYER_H
#define THEBES_QUOTA_PAYER_H

#include "thebes/quota.h"

struct quota_delay {
	uint64_t ns;      /* until another attempt is worthwhile; 0: the messages are admitted and charged */
	struct quota *by; /* borrowed; NULL if they are admitted */
};

must_check struct quota_delay quota_admit_request(const struct auth_session *s, uint64_t msgs, uint64_t bytes);
/* For a message that a schedule fires. `user` is empty if the sender of the schedule is not known. */
must_check struct quota_delay quota_admit_firing(const struct account *account, struct slice user, uint64_t bytes);

#endif
