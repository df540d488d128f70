/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes with the resolver URL or cache pass the JWTs of accounts to each other, because a leader needs the account of a
 * client that has logged in elsewhere. A new JWT goes to all nodes before its first login ends, and so before the first
 * request. A node that gets no answer from the source, as after a restart during an outage, asks the others. */
#include "resolver_internal.h"

#include "thebes/report_gather.h"

#define JWT_SUBJECT SLICE("account_jwt")             /* the payload is the JWT */
#define QUESTION_SUBJECT SLICE("account_jwt.wanted") /* the payload is the account's key */

static void exchange_publish(struct resolver *r, struct slice subject, struct slice payload)
{
	if (!r->parts.cluster || payload.n == 0) return;
	enum err e = local_publish(&r->grants.nodes, &(struct local_msg) { .subject = subject, .payload = payload });
	ASSERT(e == OK);
}

void exchange_send(struct resolver *r, struct slice account)
{
	exchange_publish(r, JWT_SUBJECT, resolver_find_account(r, account));
}

void exchange_ask(struct resolver *r, struct slice account) { exchange_publish(r, QUESTION_SUBJECT, account); }

/* It is no local subscription, whose messages would come only after the request. */
static bool exchange_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct resolver *r = CONTAINER_OF(sink, struct resolver, exchange.sink);
	if (!(m->flags & MSG_FROM_PEER)) return false;
	if (sub == &r->exchange.jwts)
		lookups_on_copy(r, m->payload);
	else if (nkey_is_public(m->payload, NKEY_ACCOUNT))
		exchange_send(r, m->payload);
	return true;
}

void exchange_open(struct resolver *r)
{
	static const struct sink_ops ops = { .deliver = exchange_deliver };
	struct router *router = &auth_account_get(r->auth, GATHER_ACCOUNT)->router;
	r->exchange.sink.ops = &ops;
	r->exchange.jwts.sink = r->exchange.questions.sink = &r->exchange.sink;
	enum err e = router_subscribe(router, &r->exchange.jwts, JWT_SUBJECT, SLICE_NULL);
	if (e == OK) e = router_subscribe(router, &r->exchange.questions, QUESTION_SUBJECT, SLICE_NULL);
	ASSERT(e == OK);
}

void exchange_close(struct resolver *r)
{
	router_unsubscribe(&r->exchange.jwts);
	router_unsubscribe(&r->exchange.questions);
}
