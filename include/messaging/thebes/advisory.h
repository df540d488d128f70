/* SPDX-License-Identifier: Apache-2.0 */
/* advisory — JSON messages about events of JetStream, published below $JS.EVENT in the account concerned. An advisory without a subscriber is not built.
 *
 *   if (advisory_begin(&a, io, account, "advisory.v1.nak", "ADVISORY.CONSUMER.MSG_NAKED.%s.%s", stream, consumer)) {
 *           advisory_text(&a, "stream", stream);
 *           advisory_send(&a);
 *   } */
#ifndef THEBES_ADVISORY_H
#define THEBES_ADVISORY_H

#include "thebes/auth.h"
#include "thebes/base.h"
#include "thebes/io.h"

struct advisory {
	struct account *account;  /* borrowed */
	struct buf subject, body; /* owned between advisory_begin and advisory_send */
};
/* Returns false if no advisory of the account has a subscriber. Much cheaper than advisory_begin. */
static inline bool advisories_have_interest(const struct account *account)
{
	return account->router.event_pattern_count > 0;
}
/* Begins an advisory. `type` follows io.nats.jetstream., `subject` follows $JS.EVENT. Returns false if there is no
 * subscriber; do not call advisory_send then. */
must_check bool advisory_begin(struct advisory *a, struct io *io, struct account *account, const char *type,
	const char *subject, ...) __attribute__((format(printf, 5, 6)));
void advisory_text(struct advisory *a, const char *key, struct slice v);
void advisory_number(struct advisory *a, const char *key, uint64_t v);
/* Adds the object `client`, with the account and further JSON members. */
void advisory_client(struct advisory *a, struct slice members);
/* Adds the JetStream domain, then publishes and frees the advisory. Receivers may call any module from inside. */
void advisory_send(struct advisory *a);

#endif
