/* SPDX-License-Identifier: Apache-2.0 */
/* Acks and pulls are messages too, and a quota on publishing must not slow a consumer. But anybody can publish to their
 * subjects, and subscribe to them. So such a message is free only if it is small, reaches nobody but the server, and is in
 * proportion to the messages that its connection has received. Subscribers of everything do not get it (MSG_UNOBSERVED). */
#include "quota_internal.h"

#include "thebes/wire.h"

enum {
	EXEMPT_BYTES_MAX = 1024,  /* of subject, reply subject and payload */
	EXEMPT_AT_START = 1000,   /* for acks of deliveries to an earlier connection */
	EXEMPT_EACH_DELIVERY = 4, /* a pull, an ack, and reports of progress */
};

static bool subject_is_exempt(struct slice subject)
{
	static const char *const patterns[] = {
		"$JS.ACK.>",
		"$JS.API.CONSUMER.MSG.NEXT.>",
		"$JS.*.API.CONSUMER.MSG.NEXT.>",
		"$JS.FC.>",
		"_STAN.ack.>",
		"_STAN.hb.>",
		"_STAN.discover.*.pings",
		/* A crowded quota must not keep its administrator from seeing and changing it. */
		"$JS.API.THEBES.QUOTA.*",
		"$JS.API.THEBES.CLIENTS.*",
		"$JS.API.THEBES.DOCTOR",
	};
	if (!slice_has_prefix(subject, SLICE("$JS.")) && !slice_has_prefix(subject, SLICE("_STAN."))) return false;
	for (size_t i = 0; i < COUNT_OF(patterns); i++)
		if (subject_match(slice_of_str(patterns[i]), subject)) return true;
	return false;
}

bool quota_msg_is_exempt(struct account *account, const struct quota_msg *m, uint64_t exempt_count)
{
	/* A header can ask for a trace, which the server publishes. */
	if (m->header.n || m->subject.n + m->reply.n + m->payload.n > EXEMPT_BYTES_MAX ||
		!subject_is_exempt(m->subject))
		return false;
	if (exempt_count >= EXEMPT_AT_START + EXEMPT_EACH_DELIVERY * m->delivered_count) return false;
	return !router_has_listener(&account->router, m->subject, NULL) &&
	       (m->reply.n == 0 || !router_has_listener(&account->router, m->reply, m->from));
}

bool quota_msg_must_wait(const struct quota_msg *m)
{
	/* The server's own protocols have no such error. An object or a batch would fail whole, at each attempt. */
	static const char *const prefixes[] = { "$JS.", "$SYS.", "$memphis", "_STAN.", "$O." };
	const struct slice fast_batch_mark = SLICE(".$FI");
	for (size_t i = 0; i < COUNT_OF(prefixes); i++)
		if (slice_has_prefix(m->subject, slice_of_str(prefixes[i]))) return true;
	if (m->reply.n > fast_batch_mark.n &&
		slice_eq(slice_from(m->reply, m->reply.n - fast_batch_mark.n), fast_batch_mark))
		return true;
	return m->header.n && header_get(m->header, SLICE("Nats-Batch-Id")).n;
}
