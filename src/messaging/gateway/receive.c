/* SPDX-License-Identifier: Apache-2.0 */
/* A message from another cluster comes without the session of its sender. That cluster has checked the subject
 * against the sender's permissions, but receivers such as the API check more. They get a session with only those
 * rights that the message's restrictions name. */
#include "gateway_internal.h"

#include "thebes/auth_requests.h"
#include "thebes/congestion.h"

enum { SESSION_WORK = 50 };

/* The publisher of one message, on the stack. */
struct sender {
	struct sink sink;
	const struct gateway_arrival *in;
	struct slice subject, reply; /* as they are published */
	struct auth_session session; /* zeroed until a receiver asks for it */
};

/* ---- the sender, as receivers see it ---- */

static void sender_open_restricted(struct sender *x)
{
	static const struct slice pulls = { (const uint8_t *)"$JS.API.CONSUMER.MSG.NEXT.>", 27 };
	const struct gateway_arrival *in = x->in;
	struct slice allowed[2];
	struct auth_permissions_conf rights = { .publish = { .allow = allowed, .allow_is_set = true } };
	if (subject_is_literal(x->subject)) allowed[rights.publish.allow_count++] = x->subject;
	if (in->restrictions.rights == RIGHTS_WHOLE_API) allowed[rights.publish.allow_count++] = SLICE("$JS.API.>");
	/* The body of an ack can be a pull request. */
	if (in->restrictions.rights == RIGHTS_SUBJECT && leaf_subject_is_ack(x->subject)) {
		rights.publish.deny = &pulls;
		rights.publish.deny_count = 1;
	}
	/* The sender may have rights on stations, and a stream checks the subjects of a schedule only for those. */
	rights.has_station_rights =
		in->restrictions.rights == RIGHTS_SUBJECT && !gateway_subject_is_request(x->subject);
	/* A mirror here could otherwise copy a stream that the sender's own cluster denies it. */
	rights.stays_in_domain = true;
	auth_session_of_importer(&x->session, in->account->account, in->account->account->name, &rights);
	in->account->account->router.stats.work += SESSION_WORK;
}

static const struct auth_session *sender_session(struct sender *x)
{
	const struct gateway *g = x->in->gateway;
	const enum gateway_rights rights = x->in->restrictions.rights;
	if (x->session.account) return &x->session;
	if (rights == RIGHTS_ALL || rights == RIGHTS_ALL_SUBJECTS)
		auth_session_of_account(&x->session, x->in->account->account);
	else
		sender_open_restricted(x);
	if (g) auth_session_describe(&x->session, buf_slice(&g->other.cluster), &g->peer);
	if (g && x->in->sender_mark.n)
		auth_session_take_mark(&x->session, x->in->sender_mark, buf_slice(&g->other.cluster));
	const enum auth_remote by_restrictions =
		rights == RIGHTS_ALL ? AUTH_REMOTE_MANAGEMENT : AUTH_REMOTE_ALL_SUBJECTS;
	if (x->session.remote < by_restrictions) x->session.remote = (uint8_t)by_restrictions;
	if (x->session.permissions) x->session.remote = AUTH_REMOTE_UNKNOWN;
	return &x->session;
}

static struct sink_origin sender_origin(struct sink *sink)
{
	return auth_session_origin(sender_session(CONTAINER_OF(sink, struct sender, sink)));
}

static enum msg_audience sender_audience(struct sink *sink, struct slice reply)
{
	struct sender *x = CONTAINER_OF(sink, struct sender, sink);
	if (x->reply.n && slice_eq(reply, x->reply)) return x->in->restrictions.reply_audience;
	return x->in->restrictions.rights == RIGHTS_ALL ? MSG_FOR_ALL : auth_audience(sender_session(x), reply, 0);
}

/* It carries all accounts, so it waits only for a route: the leaf connection of one must not stop the others. */
static void sender_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	struct gateway *g = CONTAINER_OF(sink, struct sender, sink)->in->gateway;
	if (!g || g->state != GATEWAY_OPEN) return;

	const bool is_route = queue && queue->kind == CONGESTION_OF_ROUTE;
	if (is_route && conn_wait_as_link(&g->conn, queue, bytes + CONGESTION_MSG_BYTES)) return;
	conn_stall(&g->conn, MILLIS(2) + io_random_u64(g->gateways->io) % MILLIS(3));
}

/* Routes carry the name, by which the other nodes know that an ack subject is not one of this cluster. */
static struct sink_leaf sender_identify(struct sink *sink, const struct sub *s)
{
	const struct gateway *g = CONTAINER_OF(sink, struct sender, sink)->in->gateway;
	(void)s;
	return g ? (struct sink_leaf) { buf_slice(&g->other.cluster), g->id } : (struct sink_leaf) { 0 };
}

static const struct sink_ops sender_ops = {
	.slow = sender_slow, .audience = sender_audience, .origin = sender_origin, .leaf = sender_identify
};

bool gateway_is_sender(const struct sink *from) { return from && from->ops == &sender_ops; }

/* ---- publishing ---- */

/* Turns the subjects that name this cluster into those of its own API. Returns false for any other ack: that is meant
 * for a consumer behind a leaf connection, or has only met a subscriber with wildcards. */
static bool msg_translate(const struct gateways *s, struct msg *m, struct buf *text)
{
	if (m->to.n || m->subject.p[0] != '$') return true;
	struct slice ack = gateway_own_ack(s, m->subject);
	if (ack.n) {
		buf_printf(text, "$JS.ACK.%.*s", SLICE_FMT(ack));
		m->subject = buf_slice(text);
		return true;
	}
	if (s->bucket_prefix.n && slice_has_prefix(m->subject, buf_slice(&s->bucket_prefix)))
		m->subject = slice_from(m->subject, s->bucket_prefix.n - strlen("$KV."));
	return !slice_has_prefix(m->subject, SLICE("$JS.ACK."));
}

/* An account with a JWT may so far be in use on other nodes only. */
static bool account_is_served(struct account *account)
{
	if (!account->is_configured) (void)auth_account_load(account->auth, account->name);
	return account->is_configured;
}

static uint32_t arrival_flags(const struct gateway_arrival *in)
{
	if (in->is_answer) return 0;
	return MSG_FROM_LEAF | MSG_FROM_GATEWAY | (in->gateway->other.is_thebes ? MSG_IMPORTS_DONE : 0) |
	       (in->restrictions.is_job ? MSG_IS_JOB : 0);
}

/* Receivers use the scratch buffers, so a message has its own. */
void gateway_publish(const struct gateway_arrival *in)
{
	struct gateways *s = in->account->gateways;
	struct account *account = in->account->account;
	ASSERT(in->account->is_shared && (in->gateway || in->is_answer));
	struct sender x = { .sink = { &sender_ops }, .in = in };
	struct msg m = { .subject = in->subject,
		.reply = in->reply,
		.header = in->header,
		.payload = in->payload,
		.tail = in->tail,
		.from = &x.sink,
		.account = account,
		.flags = arrival_flags(in),
		.audience = in->restrictions.audience };
	if (m.reply.n && !leaf_reply_accept(&m)) {
		if (in->gateway) gateway_note_drop(in->gateway, "The reply subject is reserved", in->subject);
		return;
	}
	if (m.reply.n && gateway_subject_is_local(s, m.reply)) m.reply = SLICE_NULL; /* it means another subject here */
	struct slice few[8],
		queues = in->queues,
		*names = queues.n <= 2 * COUNT_OF(few) ? few : mem_alloc((queues.n / 2 + 1) * sizeof *names);
	struct buf subject = { 0 };
	for (struct slice name; queues.n && (name = leaf_word_next(&queues)).n;) names[m.queue_count++] = name;
	m.queues = names;
	bool is_for_server = msg_translate(s, &m, &subject) && account_is_served(account);
	if (!is_for_server || (m.audience != MSG_FOR_ALL && gateway_subject_is_request(in->subject)))
		m.flags |= MSG_NOT_PRIVATE;
	x.subject = m.subject;
	x.reply = m.reply;
	uint64_t work = account->router.stats.work;
	/* The subject of a delivery has not been checked, so it must not be taken for a request. */
	(void)(m.to.n ? router_publish(&account->router, &m) : account_publish(account, &m));
	s->host.net->work += m.queue_count + account->router.stats.work - work;
	if (x.session.account) auth_session_release(&x.session);
	if (subject.p) buf_deinit(&subject);
	if (names != few) mem_free(names);
}

/* ---- arrival ---- */

static struct gateway_account *arrival_account(struct gateway *g, struct slice name)
{
	if (!g->account_last || !slice_eq(g->account_last->account->name, name))
		g->account_last = map_get(&g->gateways->accounts, name);
	return g->account_last;
}

/* The permissions of nats-server's users are not known. */
static void arrival_take_restrictions(struct gateway_arrival *in)
{
	if (!in->gateway->other.is_thebes)
		in->restrictions =
			(struct gateway_restrictions) { .rights = RIGHTS_SUBJECT, .reply_audience = MSG_FOR_CLIENTS };
	else if (slice_has_prefix(in->queues, GATEWAY_QUEUE_PREFIX))
		in->restrictions =
			gateway_restrictions_parse(slice_from(leaf_word_next(&in->queues), GATEWAY_QUEUE_PREFIX.n));
	struct slice rest = in->queues;
	const struct slice word = in->gateway->other.is_thebes && rest.n ? leaf_word_next(&rest) : SLICE_NULL;
	if (!sender_is_mark(word)) return;
	in->sender_mark = word;
	in->queues = rest;
}

/* Names the cluster in an ack subject of nats-server. The short form would also reach a consumer of the same name here. */
static void arrival_lengthen_ack(struct gateway_arrival *in, struct buf *text)
{
	struct slice reply = slice_from(in->reply, leaf_subject_has_return_path(in->reply) ? RETURN_PATH_BYTES : 0);
	struct slice ack = reply, stored_subject = SLICE_NULL;
	(void)leaf_reply_split(reply, &ack, &stored_subject);
	if (!gateway_ack_is_short(ack)) return;
	buf_append_slice(text, buf_slice(&in->gateway->other.ack_prefix));
	buf_append_slice(text, slice_from(reply, GATEWAY_ACK_PREFIX.n));
	in->reply = buf_slice(text);
}

struct slice gateway_object_routes_key(const void *item)
{
	return gateway_account_key(((const struct gateway_object_routes *)item)->account);
}

/* Returns false if the message is for an object store of another cluster. */
static bool arrival_direct_object(struct gateway_arrival *in, struct buf *text)
{
	struct gateway *g = in->gateway;
	struct account *account = in->account->account;
	struct gateway_object_routes *r = map_get(&g->object_routes, account->name);
	if (!r) {
		r = NEW(struct gateway_object_routes);
		*r = (struct gateway_object_routes) { .account = in->account };
		map_put(&g->object_routes, r);
	}
	const struct object_sender link = { &account->router, buf_slice(&g->gateways->domain_prefix), true,
		buf_slice(&g->other.cluster), in->payload };
	return leaf_route_object(&r->routes, &link, g->gateways->diag, &in->subject, text) == OBJECT_PASSES;
}

static void gateway_receive(struct gateway *g, const struct leaf_op *op)
{
	struct gateways *s = g->gateways;
	struct gateway_arrival in = { .account = arrival_account(g, op->account),
		.gateway = g,
		.subject = op->subject,
		.reply = op->reply,
		.queues = op->queues,
		.header = op->header,
		.payload = op->payload,
		.tail = op->tail };
	ASSERT(g->state == GATEWAY_OPEN && !g->is_outbound);
	g->traffic.in_msgs++;
	g->traffic.in_bytes += op->header.n + op->payload.n;
	if (in.account) link_traffic_count(&in.account->account->received[LINK_GATEWAY], op->header.n + op->payload.n);
	if (diag_is_on(s->diag, DIAG_TRACE))
		gateway_line(g, DIAG_TRACE, "<<- [RMSG %.*s %.*s %zu]", SLICE_FMT(op->account), SLICE_FMT(op->subject),
			op->header.n + op->payload.n);
	if (op->payload.n > s->host.conf->max_payload_bytes) {
		gateway_note_drop(g, "Larger than max_payload", op->subject);
		return;
	}
	bool is_answer = leaf_subject_has_return_path(op->subject);
	/* nats-server sends its own subjects to a subscriber with wildcards, so this is no error. */
	if (!in.account || !in.account->is_shared || (!is_answer && gateway_subject_is_local(s, op->subject))) {
		s->stats.dropped_msgs++;
		return;
	}
	struct buf ack = { 0 }, subject = { 0 };
	if (in.subject.p[0] == '$' && !leaf_subject_is_ack(in.subject) && !arrival_direct_object(&in, &subject)) {
		s->stats.dropped_msgs++;
		buf_deinit(&subject);
		return;
	}
	arrival_take_restrictions(&in);
	if (!g->other.is_thebes && in.reply.n) arrival_lengthen_ack(&in, &ack);
	if (leaf_subject_has_return_path(in.reply)) replies_expect(&in);
	if (is_answer)
		replies_return(in);
	else
		gateway_publish(&in);
	if (ack.p) buf_deinit(&ack);
	if (subject.p) buf_deinit(&subject);
}

void gateway_on_message(struct gateway *g, const struct leaf_op *op)
{
	if (!leaf_queues_concern(&g->further_queues, op)) {
		gateway_receive(g, op);
		return;
	}
	struct leaf_op whole = *op;
	const enum leaf_queues_verdict verdict = leaf_queues_receive(&g->further_queues, &whole);
	if (verdict == LEAF_QUEUES_MESSAGE) gateway_receive(g, &whole);
	if (verdict == LEAF_QUEUES_EXCESS) gateway_refuse(g, "a message has too many queue groups");
}
