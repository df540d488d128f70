/* SPDX-License-Identifier: Apache-2.0 */
/* replies — a request and the interest in its reply subject take different connections, so the answer can be sent before
 * the interest has arrived. The reply subject of a new subscription therefore has a return path: `_GR_.CLUSTER.SERVER.`.
 *
 *   responder's cluster   the node that receives the request makes all nodes expect the answer (gateway_expect)
 *   requester's cluster   the node that receives an answer with the path hands it to SERVER, which publishes it
 *
 * Both steps between nodes are messages in an account without users. Routes keep their order with all other messages,
 * and a node without gateways does not subscribe to them. */
#include "gateway_internal.h"

#define EXPECT_SUBJECT SLICE("gateway.expect") /* the body is "cluster account server reply" */
#define ANSWER_PREFIX SLICE("gateway.answer.") /* and SERVER.-RESTRICTIONS.ACCOUNT, the last in hex */
enum { PATH_CLUSTER_AT = sizeof "_GR_." - 1, PATH_SERVER_AT = PATH_CLUSTER_AT + GATEWAY_HASH_BYTES + 1 };

static struct slice path_hash(struct slice path, size_t at) { return slice_of(path.p + at, GATEWAY_HASH_BYTES); }

static bool hash_is_valid(struct slice hash)
{
	for (size_t i = 0; i < hash.n; i++)
		if (hash.p[i] < '0' || hash.p[i] == '>') return false;
	return hash.n == GATEWAY_HASH_BYTES;
}

/* ---- the responder's cluster ---- */

void replies_expect(const struct gateway_arrival *in)
{
	struct gateways *s = in->account->gateways;
	const struct gateway_other *other = &in->gateway->other;
	struct slice reply = slice_from(in->reply, RETURN_PATH_BYTES), server = path_hash(in->reply, PATH_SERVER_AT);
	if (!slice_eq(path_hash(in->reply, PATH_CLUSTER_AT), buf_slice(&other->hash)) || !hash_is_valid(server) ||
		!subject_is_literal(reply) || !leaf_reply_is_inbox(in->account->account, reply) ||
		gateway_keeps(s, reply))
		return;
	struct buf body = { 0 };
	buf_printf(&body, "%.*s %.*s %.*s ", SLICE_FMT(buf_slice(&other->cluster)),
		SLICE_FMT(in->account->account->name), SLICE_FMT(server));
	buf_append_slice(&body, reply);
	const struct msg m = { .subject = EXPECT_SUBJECT, .payload = buf_slice(&body), .account = s->host.nodes };
	(void)router_publish(&s->host.nodes->router, &m);
	buf_deinit(&body);
}

static void replies_on_expect(struct gateways *s, struct slice body)
{
	struct gateway *g = remotes_find_open(s, leaf_word_next(&body));
	struct slice account = leaf_word_next(&body), server = leaf_word_next(&body), reply = leaf_word_next(&body);
	struct gateway_account *a = g ? gateway_account_get(s, account) : NULL;
	if (a && hash_is_valid(server) && subject_is_literal(reply)) gateway_expect(g, a, reply, server);
}

/* ---- the requester's cluster ---- */

/* Returns false if that node is gone. */
static bool replies_hand_over(const struct gateway_arrival *in, struct slice server)
{
	struct account *nodes = in->account->gateways->host.nodes;
	struct buf to = { 0 };
	buf_printf(&to, "%.*s%.*s.-", SLICE_FMT(ANSWER_PREFIX), SLICE_FMT(server));
	gateway_restrictions_print(&to, in->restrictions);
	buf_append_byte(&to, '.');
	hex_encode(&to, in->account->account->name);
	const struct msg m = { .subject = in->subject,
		.to = buf_slice(&to),
		.reply = in->reply,
		.header = in->header,
		.payload = in->payload,
		.account = nodes };
	bool is_taken = router_publish(&nodes->router, &m) > 0;
	buf_deinit(&to);
	return is_taken;
}

void replies_return(struct gateway_arrival in)
{
	struct gateways *s = in.account->gateways;
	const struct slice own = buf_slice(&s->return_path), path = in.subject,
			   server = path_hash(path, PATH_SERVER_AT);
	in.subject = slice_from(path, RETURN_PATH_BYTES);
	in.queues = SLICE_NULL;
	in.is_answer = true;
	if (!slice_has_prefix(path, slice_first(own, PATH_SERVER_AT)) || !hash_is_valid(server) ||
		!leaf_reply_is_inbox(in.account->account, in.subject) || gateway_subject_is_local(s, in.subject)) {
		s->stats.dropped_msgs++;
		return;
	}
	if (slice_has_prefix(path, own) || !replies_hand_over(&in, server)) gateway_publish(&in);
}

static void replies_on_answer(struct gateways *s, const struct msg *m)
{
	struct slice restrictions, hex;
	struct buf name = { 0 };
	size_t at = ANSWER_PREFIX.n + GATEWAY_HASH_BYTES + 1;
	bool is_valid =
		subject_next(m->to, &at, &restrictions) && subject_next(m->to, &at, &hex) && hex_decode(&name, hex);
	struct gateway_account *a = is_valid ? gateway_account_get(s, buf_slice(&name)) : NULL;
	buf_deinit(&name);
	if (!a || !a->is_shared) return;
	gateway_publish(&(struct gateway_arrival) { .account = a,
		.subject = m->subject,
		.reply = m->reply,
		.header = m->header,
		.payload = m->payload,
		.restrictions = gateway_restrictions_parse(restrictions),
		.is_answer = true });
}

/* ---- the subs of this node ---- */

static bool replies_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct gateways *s = CONTAINER_OF(sink, struct gateways, node_sink);
	if (sub == &s->expect_sub)
		replies_on_expect(s, m->payload);
	else if (m->to.n)
		replies_on_answer(s, m);
	return true;
}

void replies_open(struct gateways *s)
{
	static const struct sink_ops ops = { .deliver = replies_deliver };
	struct router *router = &s->host.nodes->router;
	struct buf subject = { 0 };
	s->node_sink.ops = &ops;
	s->expect_sub.sink = s->answer_sub.sink = &s->node_sink;
	buf_printf(&subject, "%.*s%.*s.*.*", SLICE_FMT(ANSWER_PREFIX),
		SLICE_FMT(path_hash(buf_slice(&s->return_path), PATH_SERVER_AT)));
	enum err e = router_subscribe(router, &s->answer_sub, buf_slice(&subject), SLICE_NULL);
	if (e == OK) e = router_subscribe(router, &s->expect_sub, EXPECT_SUBJECT, SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);
}

void replies_close(struct gateways *s)
{
	router_unsubscribe(&s->expect_sub);
	router_unsubscribe(&s->answer_sub);
}
