/* SPDX-License-Identifier: Apache-2.0 */
/* On a node without JetStream: private subs stand for the streams and the API of the cluster. Each sends the messages that
 * it matches to the upstream, with what only this node knows of their sender. */
#include "proxy_internal.h"

#include "thebes/auth_delegation.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"

#define API_PATTERN SLICE("$JS.API.>")
enum { SEND_WORK = 10 }; /* estimated cost, in units of router_stats.work */

/* ---- messages ---- */

/* A stream looks at the session only for headers, and a consumer only for an ack that is also a pull. */
static bool msg_needs_user(const struct msg *m)
{
	if (slice_has_prefix(m->subject, SLICE("$JS.ACK."))) return slice_has_prefix(m->payload, SLICE("+NXT"));
	return m->header.n || slice_has_prefix(m->subject, SLICE("$JS."));
}

/* The digest also tells for whom a link acts, unless the request is the same for all users. */
static uint64_t frame_digest(const struct auth_session *session, struct slice subject)
{
	struct auth_session login = *session;
	if (subject_links_rule(subject) >= LINKS_CONFIG && slice_find(subject, '~') < 0) login.remote = AUTH_LOCAL;
	return auth_session_digest(&login);
}

static void frame_describe_sender(struct proxy_frame *f, const struct msg *m)
{
	const struct sink_origin origin = sink_origin(m->from);
	f->flags |= (m->from ? PROXY_HAS_SENDER : 0) | (origin.session ? PROXY_HAS_SESSION : 0) |
		    (m->flags & MSG_FROM_LEAF ? PROXY_FROM_LEAF : 0) |
		    (m->flags & MSG_BY_SERVICE ? PROXY_BY_SERVICE : 0);
	f->actor = origin.actor;
	f->code = (uint8_t)(m->reply.n ? sink_audience(m->from, m->reply) : MSG_FOR_NOBODY);
	if (!origin.session || !msg_needs_user(m)) return;
	const struct slice grant = auth_session_grant(origin.session);
	f->flags |= PROXY_NAMES_USER | (grant.n ? PROXY_NAMES_GRANT : 0);
	f->user = grant.n ? grant : auth_session_name(origin.session);
	f->number = frame_digest(origin.session, m->subject);
	if (m->from->ops->manages_users && m->from->ops->manages_users(m->from, &(struct sink_user) { 0 }))
		f->flags |= PROXY_MANAGES_USERS;
}

static bool msg_has_other_receivers(struct proxy *p, const struct proxy_sub *s, const struct msg *m)
{
	p->asking = s;
	bool has_others = router_has_receiver(
		&s->home->account->router, &(struct msg) { .subject = m->subject, .reply = m->reply });
	p->asking = NULL;
	return has_others;
}

/* `s` is NULL for a private request. Like a station, it ignores deliveries, answers that must not be stored, and the
 * messages of other nodes. */
static bool account_send(struct proxy_account *a, const struct proxy_sub *s, const struct msg *m)
{
	struct proxy *p = a->proxy;
	if (m->to.n || m->audience != MSG_FOR_ALL || m->flags & MSG_FROM_PEER || !p->chosen) return false;
	if (msg_needs_sender_mark(m) && sink_origin(m->from).kind == SENDER_UNKNOWN) return false;
	if (m->subject.n > SUBJECT_BYTES_MAX || m->reply.n > SUBJECT_BYTES_MAX) return false;
	if (!proxy_may_cross(p, CLUSTER_EXPORT, a->account, m->subject, m->reply)) return false;
	struct proxy_frame f = { .op = PROXY_MESSAGE,
		.account = a->account->name,
		.pattern = s ? s->sub.subject : SLICE_NULL,
		.subject = m->subject,
		.reply = m->reply,
		.header = m->header,
		.payload = m->payload };
	frame_describe_sender(&f, m);
	if (s && m->reply.n && msg_has_other_receivers(p, s, m)) f.flags |= PROXY_HAS_OTHER_RECEIVERS;
	bool needs_sync = m->reply.n && a->has_new_interest;
	upstreams_send(p, &f, needs_sync, m);
	upstreams_record_pull(p, m);
	if (needs_sync) a->has_new_interest = false;
	a->account->router.stats.work += SEND_WORK;
	diag_count(p->cluster->diag, COUNTER_proxy_sent);
	return true;
}

static bool proxy_sub_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	const struct proxy_sub *s = CONTAINER_OF(sink, struct proxy_sub, sink);
	(void)sub;
	return account_send(s->home, s, m);
}

static bool proxy_sub_has_interest(struct sink *sink, const struct sub *sub, const struct msg *m)
{
	const struct proxy_sub *s = CONTAINER_OF(sink, struct proxy_sub, sink);
	(void)sub;
	return m->to.n == 0 && s->home->proxy->chosen && s->home->proxy->asking != s;
}

static bool private_sink_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	(void)sub;
	return account_send(CONTAINER_OF(sink, struct proxy_account, private_sink), NULL, m);
}

/* ---- subs ---- */

static struct slice proxy_sub_pattern(const void *item)
{
	const struct proxy_sub *s = item;
	return slice_from(slice_of(s->key, s->key_bytes), s->pattern_at);
}

static bool pattern_is_of_service(struct slice pattern)
{
	return slice_eq(pattern, SLICE("$JS.API.>")) || slice_eq(pattern, SLICE("$JS.ACK.>")) ||
	       slice_eq(pattern, SLICE("$JS.FC.>"));
}

/* This node has only the subjects of the streams. One that stores everything must have no_ack. */
static bool proxy_sub_sends_pubacks(struct sink *sink)
{
	return !slice_eq(CONTAINER_OF(sink, struct proxy_sub, sink)->sub.subject, SLICE(">"));
}

struct proxy_sub *proxy_sub_get(struct proxy_account *a, struct slice pattern)
{
	static const struct sink_ops ops = { .deliver = proxy_sub_deliver,
		.has_interest = proxy_sub_has_interest,
		.sends_pubacks = proxy_sub_sends_pubacks };
	static const struct sink_ops service_ops = {
		.deliver = proxy_sub_deliver, .has_interest = proxy_sub_has_interest, .is_service = true
	};
	const struct slice name = a->account->name;
	struct proxy_sub *s = map_get(&a->patterns, pattern);
	if (s) {
		s->refs++;
		return s;
	}
	s = mem_zalloc(sizeof *s + name.n + 1 + pattern.n);
	s->sink.ops = pattern_is_of_service(pattern) ? &service_ops : &ops;
	s->sub = (struct sub) { .sink = &s->sink, .is_private = true };
	s->home = a;
	s->refs = 1;
	s->pattern_at = name.n + 1;
	s->key_bytes = s->pattern_at + pattern.n;
	memcpy(s->key, name.p, name.n);
	s->key[name.n] = ' ';
	memcpy(s->key + s->pattern_at, pattern.p, pattern.n);
	map_put(&a->patterns, s);
	enum err e = router_subscribe(&a->account->router, &s->sub, pattern, SLICE_NULL);
	ASSERT(e == OK); /* the frame was checked */
	return s;
}

void proxy_sub_unref(struct proxy_sub *s)
{
	if (--s->refs > 0) return;
	(void)map_del(&s->home->patterns, proxy_sub_pattern(s));
	router_unsubscribe(&s->sub);
	mem_free(s);
}

/* ---- accounts ---- */

/* Notes the subs that the routes announce. */
static void account_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	bool is_announced = s->is_remote ? s->leaf == SUB_SPOKE || s->leaf == SUB_HUB : !s->is_private;
	if (is_announced && now > before) CONTAINER_OF(w, struct proxy_account, watch)->has_new_interest = true;
}

/* The API needs no offer, because an upstream may load an account only with its first request. */
void send_account_open(struct proxy_account *a)
{
	static const struct sink_ops private_ops = { .deliver = private_sink_deliver };
	map_init(&a->patterns, a->proxy->auth->seed, proxy_sub_pattern);
	a->watch.on_sub = account_on_sub;
	a->has_new_interest = true;
	router_interest_watch_add(&a->account->router, &a->watch);
	a->private_sink.ops = &private_ops;
	a->account->user_api = &a->private_sink;
	if (!a->account->is_system) (void)proxy_sub_get(a, API_PATTERN);
}

void send_account_close(struct proxy_account *a)
{
	struct proxy_sub *api = map_get(&a->patterns, API_PATTERN);
	if (api) proxy_sub_unref(api);
	ASSERT(a->patterns.count == 0); /* the upstreams have released theirs */
	a->account->user_api = NULL;
}
