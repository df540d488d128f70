/* SPDX-License-Identifier: Apache-2.0 */
/* On a node with JetStream: delivers the message of a node without it to a stream or the API, as if its sender were a client
 * here. The other node has checked the subject. All further checks, and work that outlives the request, use this node's
 * session of the user, so the two nodes must give the user the same rights. */
#include "proxy_internal.h"

#include "thebes/auth_delegation.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_sender.h"
#include "thebes/js_error.h"
#include "thebes/no_responders.h"
#include "thebes/stored_user.h"

enum { GRANTS_MAX = 4096, MESSAGE_WORK = 15 /* estimated cost, in units of net.work */ };

/* Making a session of a grant parses a JWT, and its first request stores the grant. */
struct granted_session {
	struct auth_session session;
	size_t grant_bytes;
	uint8_t grant[];
};

/* The sender of the message that is being delivered. */
struct remote_sender {
	struct sink sink;
	struct proxy *proxy;             /* borrowed */
	const struct proxy_frame *frame; /* borrowed */
	struct account *account;         /* borrowed */
	struct auth_session *session;    /* borrowed: `own` or a granted one; NULL: the user is not known */
	struct auth_session own;
};

/* ---- sessions ---- */

static struct slice granted_session_key(const void *item)
{
	const struct granted_session *g = item;
	return slice_of(g->grant, g->grant_bytes);
}

static void granted_session_free(struct granted_session *g)
{
	auth_session_release(&g->session);
	mem_free(g);
}

void serve_open(struct proxy *p) { map_init(&p->grants, p->auth->seed, granted_session_key); }

void serve_close(struct proxy *p)
{
	struct granted_session *g;
	for (size_t at = 0; (g = map_next(&p->grants, &at)) != NULL;) granted_session_free(g);
	map_deinit(&p->grants);
}

/* Returns NULL if the grant has expired or is revoked. */
static struct auth_session *granted_session_get(struct proxy *p, struct slice grant)
{
	struct granted_session *g = map_get(&p->grants, grant);
	if (g && auth_session_renew_copy(&g->session)) return &g->session;
	if (g) granted_session_free(map_del(&p->grants, grant));
	if (p->grants.count >= GRANTS_MAX) {
		serve_close(p);
		serve_open(p);
	}
	g = mem_zalloc(sizeof *g + grant.n);
	g->grant_bytes = grant.n;
	if (grant.n) memcpy(g->grant, grant.p, grant.n);
	if (!auth_session_of_grant(p->auth, grant, &g->session)) {
		mem_free(g);
		return NULL;
	}
	map_put(&p->grants, g);
	return &g->session;
}

/* Sets for whom a link acts. A granted session serves many frames. */
static bool session_match_digest(struct auth_session *session, const struct proxy_frame *f)
{
	session->remote = f->flags & PROXY_FROM_LEAF ? AUTH_REMOTE_MANAGEMENT : AUTH_LOCAL;
	while (auth_session_digest(session) != f->number) {
		if (session->remote == AUTH_REMOTE_UNKNOWN) return false;
		session->remote++;
	}
	return true;
}

static void sender_find_user(struct proxy *p, struct remote_sender *s)
{
	const struct proxy_frame *f = s->frame;
	struct auth_session *found = &s->own;
	if (f->flags & PROXY_NAMES_GRANT)
		found = granted_session_get(p, f->user);
	else if (f->user.n == 0 && f->flags & PROXY_FROM_LEAF)
		auth_session_of_account(found, s->account); /* the file of the other node binds the connection */
	else if (!auth_session_of_user(found, s->account, f->user))
		found = NULL;
	if (found && found->account == s->account && session_match_digest(found, f))
		s->session = found;
	else if (found == &s->own)
		auth_session_release(found);
}

/* No session would be the server's own authority, so an unknown user gets one without rights. */
static const struct auth_session *sender_session(const struct remote_sender *s)
{
	static const struct auth_permissions_conf nothing = { .has_station_rights = true };
	if (s->session || !(s->frame->flags & PROXY_HAS_SESSION)) return s->session;
	struct auth_session *stranger = &proxy_account_get(s->proxy, s->account)->stranger;
	if (!stranger->account) auth_session_of_importer(stranger, s->account, s->account->name, &nothing);
	return stranger;
}

/* ---- the sender, as streams and the API see it ---- */

static enum msg_audience sender_audience(struct sink *sink, struct slice subject)
{
	const struct remote_sender *s = CONTAINER_OF(sink, struct remote_sender, sink);
	if (s->frame->reply.n && slice_eq(subject, s->frame->reply)) return (enum msg_audience)s->frame->code;
	return s->session ? auth_audience(s->session, subject, io_now_ns(s->account->auth->io)) : MSG_FOR_NOBODY;
}

static struct sink_origin sender_origin(struct sink *sink)
{
	const struct remote_sender *s = CONTAINER_OF(sink, struct remote_sender, sink);
	const struct auth_session *session = sender_session(s);
	struct sink_origin origin =
		session ? auth_session_origin(session) : (struct sink_origin) { .kind = SENDER_SERVER };
	origin.actor = s->frame->actor;
	return origin;
}

static bool sender_manages_users(struct sink *sink, struct sink_user *user)
{
	const struct remote_sender *s = CONTAINER_OF(sink, struct remote_sender, sink);
	*user = (struct sink_user) { 0 }; /* a node without a store has no stored users */
	return s->session && s->frame->flags & PROXY_MANAGES_USERS && auth_session_manages_users(s->session);
}

static void sender_slow(struct sink *sink, struct congestion *queue, size_t bytes)
{
	(void)bytes;
	cluster_slow_sender(CONTAINER_OF(sink, struct remote_sender, sink)->proxy->cluster, queue);
}

/* ---- answers ---- */

static void sender_answer(const struct remote_sender *s, struct slice header, struct slice payload)
{
	const struct msg answer = { .subject = s->frame->reply,
		.header = header,
		.payload = payload,
		.account = s->account,
		.audience = s->frame->code == MSG_FOR_NOBODY ? MSG_FOR_NOBODY : MSG_FOR_CLIENTS };
	if (answer.subject.n) (void)router_publish(&s->account->router, &answer);
}

/* Pulls and direct gets have statuses instead of errors. */
static void sender_refuse_request(const struct remote_sender *s, struct slice request)
{
	struct buf body = { 0 };
	if (slice_has_prefix(request, SLICE("CONSUMER.MSG.NEXT.")) || slice_has_prefix(request, SLICE("DIRECT.GET."))) {
		sender_answer(s, SLICE("NATS/1.0 403 Permissions Violation\r\n\r\n"), SLICE_NULL);
		return;
	}
	buf_printf(&body,
		"{\"type\":\"io.nats.jetstream.api.v1.system_response\",\"error\":{\"code\":403,\"err_code\":%u,"
		"\"description\":\"Permissions Violation: this node has no JetStream, and %s\"}}",
		(unsigned)js_error_code(JS_STATION_DENIED),
		s->frame->flags & PROXY_BY_SERVICE
			? "passes on no request that came through an import"
			: "the nodes that have it do not give the user the same permissions");
	sender_answer(s, SLICE_NULL, buf_slice(&body));
	buf_deinit(&body);
}

/* ---- delivering ---- */

/* The subject is checked again, because only this node may know the spelling with its domain. */
static bool sender_may_request(struct remote_sender *s)
{
	struct slice subject = s->frame->subject;
	if (!(s->frame->flags & PROXY_HAS_SENDER)) return true; /* the API ignores it */
	return s->session && auth_check_publish(s->session, &subject, SLICE_NULL, io_now_ns(s->account->auth->io)) ==
				     AUTH_PUBLISH_ALLOWED;
}

/* The frame has no room for MSG_MAY_ACK_EARLY. The server's own publishers differ from clients in their reply subject. */
static bool frame_is_of_client(const struct proxy_frame *f)
{
	return f->flags & PROXY_HAS_SESSION && !(f->flags & (PROXY_FROM_LEAF | PROXY_BY_SERVICE)) &&
	       !slice_has_prefix(f->reply, SLICE("_GR_."));
}

/* A receiver may unsubscribe any sub, so the offer is looked up again for each. */
static bool sender_deliver(struct proxy *p, struct remote_sender *s)
{
	const struct proxy_frame *f = s->frame;
	const struct msg m = { .subject = f->subject,
		.reply = f->reply,
		.header = f->header,
		.payload = f->payload,
		.from = f->flags & PROXY_HAS_SENDER ? &s->sink : NULL,
		.account = s->account,
		.flags = (f->flags & PROXY_FROM_LEAF ? MSG_FROM_LEAF : 0) |
			 (f->flags & PROXY_BY_SERVICE ? MSG_BY_SERVICE : 0) |
			 (frame_is_of_client(f) ? MSG_MAY_ACK_EARLY : 0) };
	if (f->pattern.n == 0) return m.from && account_publish(s->account, &m) > 0;
	const struct map *offers = &proxy_account_get(p, s->account)->patterns;
	const struct offer *o;
	bool is_received = false;
	for (size_t i = 0; (o = map_get(offers, f->pattern)) != NULL && i < o->subs.count; i++)
		is_received |= o->subs.items[i]->sink->ops->deliver(o->subs.items[i]->sink, o->subs.items[i], &m);
	return is_received;
}

void serve_message(struct proxy *p, const struct proxy_frame *f)
{
	static const struct sink_ops ops = { .audience = sender_audience,
		.origin = sender_origin,
		.manages_users = sender_manages_users,
		.slow = sender_slow };
	struct remote_sender s = {
		.sink = { &ops }, .proxy = p, .frame = f, .account = auth_account_load(p->auth, f->account)
	};
	if (!s.account) return; /* so nobody has subscribed to the reply */
	struct buf status = {};
	uint64_t work = s.account->router.stats.work;
	const struct slice request = subject_api_request(f->subject);
	bool may_cross =
		s.account->is_configured && proxy_may_cross(p, CLUSTER_IMPORT, s.account, f->subject, f->reply);
	if (may_cross && f->flags & PROXY_NAMES_USER) sender_find_user(p, &s);
	if (may_cross && request.n && !sender_may_request(&s))
		sender_refuse_request(&s, request);
	else if (!(may_cross && sender_deliver(p, &s)) && !(f->flags & (PROXY_HAS_OTHER_RECEIVERS | PROXY_FROM_LEAF)))
		sender_answer(&s, no_responders_print(&status, f->subject, f->reply), SLICE_NULL);
	buf_deinit(&status);
	if (s.session == &s.own) auth_session_release(&s.own);
	p->cluster->host.net->work += MESSAGE_WORK + s.account->router.stats.work - work;
}
