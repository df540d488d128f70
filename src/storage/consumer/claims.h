/* SPDX-License-Identifier: Apache-2.0 */
/* claims — a request to create or update a consumer claims its name, its filters and a place within the limits, until its
 * record is applied. A further request is checked against the consumers and the claims, without a visit to each. */
#ifndef THEBES_CONSUMER_CLAIMS_H
#define THEBES_CONSUMER_CLAIMS_H

#include "consumer_internal.h"

struct claim {                                /* zeroed when new */
	struct list link;                     /* in claims.all */
	const struct consumer_config *config; /* borrowed; NULL: nothing is claimed */
	struct indexed_subject *filters;      /* owned */
};

void claims_init(struct consumers *consumers);
void claims_deinit(struct consumers *consumers); /* after all consumers and requests */

/* Has no effect if the name is claimed already. */
void claim_begin(struct consumers *consumers, struct claim *claim, const struct consumer_config *config);
void claim_end(struct consumers *consumers, struct claim *claim);
bool claims_have_name(const struct consumers *consumers, struct slice name);
/* Returns true if a requested consumer will need the message. `arg` is the struct consumers. */
bool claims_have_interest(void *arg, uint64_t seq, struct slice subject);

void claims_add_consumer(struct consumer *c); /* when its configuration is set */
void claims_remove_consumer(struct consumer *c);

/* Each message of a work queue must belong to exactly one consumer. */
must_check bool claims_check_filters(
	struct consumers *consumers, const struct consumer_config *config, struct js_error *e);
/* Checks that the stream may have one more consumer. */
must_check bool claims_check_limits(
	struct consumers *consumers, const struct consumer_config *config, struct js_error *e);

#endif
