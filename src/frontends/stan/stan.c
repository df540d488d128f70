/* SPDX-License-Identifier: Apache-2.0 */
/* Subscribes the accounts to the subjects of the protocol, checks requests with the rights of their connection, and
 * forwards them to the leader. */
#include "stan_internal.h"

#include "thebes/api.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/js_json.h"
#include "thebes/membership.h"

#define TICK_NS MILLIS(100)
enum { TICKS_PER_SWEEP = 10, FORWARDS_MAX = 16384, REQUEST_BYTES_MAX = 16 * 1024 };
enum { REQUEST_WORK = 500, MESSAGE_WORK = 10 }; /* estimated costs, in units of router_stats.work */

static const struct {
	const char *word, *suffix;
	const char *wildcard; /* for the token that follows */
} subjects[STAN_ENVELOPE] = {
	[STAN_CONNECT] = { "discover", "", "" },
	[STAN_PING] = { "discover", ".pings", "" },
	[STAN_PUBLISH] = { "pub", "", ".>" },
	[STAN_SUBSCRIBE] = { "sub", "", "" },
	[STAN_UNSUBSCRIBE] = { "unsub", "", "" },
	[STAN_SUBSCRIPTION_CLOSE] = { "subclose", "", "" },
	[STAN_CLOSE] = { "close", "", "" },
	[STAN_ACK] = { "ack", "", ".*" },
	[STAN_HEARTBEAT] = { "hb", "", ".*" },
};

void stan_subject_print(struct buf *to, const struct stan *s, enum stan_verb verb)
{
	buf_printf(to, "_STAN.%s.%.*s%s", subjects[verb].word, SLICE_FMT(buf_slice(&s->cluster_id)),
		subjects[verb].suffix);
}

bool stan_send(struct stan_account *a, struct reply_to to, struct slice reply, struct slice body)
{
	const struct msg m = {
		.subject = to.subject, .reply = reply, .payload = body, .account = a->account, .audience = to.audience
	};
	return to.subject.n && router_publish(&a->account->router, &m) > 0;
}

void stan_call(struct local_client *server, struct local_call *call, struct slice body, const char *format, ...)
{
	struct buf subject = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_append_str(&subject, "$JS.API.");
	buf_vprintf(&subject, format, ap);
	va_end(ap);
	call->timeout_ns = SECONDS(3);
	call->repeat_for_ns = SECONDS(10);
	enum err e =
		local_request(server, call, &(struct local_msg) { .subject = buf_slice(&subject), .payload = body });
	ASSERT(e == OK);
	buf_deinit(&subject);
}

json_t *stan_call_result(const struct local_msg *answer)
{
	json_t *reply = answer ? js_json_load_reply(answer->payload) : NULL;
	return reply ? reply
		     : json_pack("{s:{s:s}}", "error", "description",
			       "no leader answered: try again when a majority of the nodes runs");
}

void stan_denial_print(struct buf *to, const struct auth_session *user, const char *action, struct slice channel)
{
	buf_printf(to, "stan: permissions violation: user %.*s is not allowed to %s channel %.*s",
		SLICE_FMT(auth_session_name(user)), action, SLICE_FMT(channel));
}

/* ---- forwarding ---- */

struct forward {
	struct list link;
	struct stan_account *account; /* borrowed */
	struct local_call call;
	struct buf reply;
	enum msg_audience audience;
};

static void forward_free(struct forward *f)
{
	local_call_cancel(&f->call);
	list_remove(&f->link);
	f->account->forward_count--;
	buf_deinit(&f->reply);
	mem_free(f);
}

/* Without an answer the outcome is unknown, so the client gets no reply either. */
static void forward_done(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct forward *f = CONTAINER_OF(call, struct forward, call);
	if (result == OK)
		(void)stan_send(f->account, (struct reply_to) { buf_slice(&f->reply), f->audience }, SLICE_NULL,
			answer->payload);
	forward_free(f);
}

static void forward_request(struct stan_account *a, const struct stan_request *envelope, struct reply_to to)
{
	struct forward *f = NEW(struct forward);
	struct buf body = { 0 };
	*f = (struct forward) { .account = a,
		.audience = to.audience,
		.call = { .done = forward_done, .timeout_ns = SECONDS(1), .repeat_for_ns = SECONDS(15) } };
	buf_append_slice(&f->reply, to.subject);
	list_push_back(&a->forwards, &f->link);
	a->forward_count++;
	stan_put_envelope(&body, envelope);
	enum err e = local_request(&a->server, &f->call,
		&(struct local_msg) { .subject = STAN_LEADER_SUBJECT, .payload = buf_slice(&body) });
	ASSERT(e == OK);
	buf_deinit(&body);
}

static void forward_notice(struct stan_account *a, const struct stan_request *envelope, const struct stan_request *q)
{
	struct buf body = { 0 };
	if (a->leader) {
		leader_on_notice(a, envelope, q);
		return;
	}
	stan_put_envelope(&body, envelope);
	(void)stan_send(a, (struct reply_to) { STAN_LEADER_SUBJECT, MSG_FOR_CLIENTS }, SLICE_NULL, buf_slice(&body));
	buf_deinit(&body);
}

/* ---- requests ---- */

/* The user chooses the bytes of deliveries and the guid of a PubAck. So the right to subscribe is enough only for these
 * subjects: a service may listen on any other. */
static bool stan_subject_is_inbox(struct slice subject)
{
	return slice_has_prefix(subject, SLICE("_STAN.acks.")) || slice_has_prefix(subject, SLICE("_INBOX"));
}

struct reply_to stan_pub_ack_to(const struct msg *m)
{
	enum msg_audience audience = m->reply.n ? sink_audience(m->from, m->reply) : MSG_FOR_NOBODY;
	if (audience == MSG_FOR_CLIENTS && !stan_subject_is_inbox(m->reply)) audience = MSG_FOR_NOBODY;
	return (struct reply_to) { m->reply, audience };
}

/* The server sends deliveries and heartbeats with its own authority. */
static void request_check_inbox(const struct msg *m, enum stan_verb verb, struct slice inbox, struct buf *error)
{
	const struct auth_session *user = sink_origin(m->from).session;
	if (!stan_inbox_is_valid(inbox))
		buf_append_str(error, stan_malformed_text(verb));
	else if (!auth_can_reply(inbox) || account_is_sdk_subject(m->account, inbox) ||
		 !auth_may_deliver_to(user, inbox) || (!stan_subject_is_inbox(inbox) && !auth_may_write(user, inbox)))
		buf_printf(error, "stan: permissions violation: messages may not be sent to %.*s", SLICE_FMT(inbox));
}

/* Sets `error` if the request must not reach the leader. */
static void request_check(struct stan_account *a, const struct msg *m, enum stan_verb verb,
	const struct stan_request *q, struct buf *error)
{
	const struct auth_session *user = sink_origin(m->from).session;
	if (m->payload.n > REQUEST_BYTES_MAX) {
		buf_append_str(error, verb == STAN_PING ? STAN_UNKNOWN_CLIENT : stan_malformed_text(verb));
	} else if (verb == STAN_SUBSCRIBE && !auth_may_read_channel(user, &channel_get(a, q->channel)->rights)) {
		stan_denial_print(error, user, "read", q->channel);
	} else if (verb == STAN_CONNECT || verb == STAN_SUBSCRIBE) {
		request_check_inbox(m, verb, q->inbox, error);
	}
	if (error->n == 0 && a->forward_count >= FORWARDS_MAX) buf_append_str(error, STAN_BUSY);
}

static void stan_request_refuse(struct stan_account *a, struct reply_to to, enum stan_verb verb, struct slice error)
{
	struct buf body = { 0 };
	diag_count(a->stan->diag, COUNTER_stan_refused);
	stan_put_error(&body, verb, error);
	/* an error in the answer to a ping would close the client */
	if (verb != STAN_PING) (void)stan_send(a, to, SLICE_NULL, buf_slice(&body));
	buf_deinit(&body);
}

static void request_accept(
	struct stan_account *a, const struct msg *m, struct stan_request *envelope, const struct stan_request *q)
{
	const struct auth_session *user = sink_origin(m->from).session;
	const struct reply_to to = { m->reply, m->reply.n ? sink_audience(m->from, m->reply) : MSG_FOR_NOBODY };
	enum stan_verb verb = (enum stan_verb)envelope->verb;
	struct buf error = { 0 };
	a->account->router.stats.work += REQUEST_WORK;
	if (a->forward_count > FORWARDS_MAX / 8) msg_slow_publisher(m, NULL);
	request_check(a, m, verb, q, &error);
	if (error.n) {
		stan_request_refuse(a, to, verb, buf_slice(&error));
		buf_deinit(&error);
		return;
	}
	if (verb == STAN_SUBSCRIBE) {
		auth_session_store_grant(user); /* the leader finds the user's rights by its principal */
		envelope->shares_subject = auth_may_share_channel(user, q->channel);
	}
	forward_request(a, envelope, to);
}

/* Only a message that a connection of this node has published is a request: any other has no user to check. */
static bool request_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct stan_account *a = CONTAINER_OF(sink, struct stan_account, sink);
	enum stan_verb verb = (enum stan_verb)(sub - a->subs);
	const struct auth_session *user = sink_origin(m->from).session;
	struct stan_request q;
	if (!user || user->account != a->account || m->to.n || a->account->is_system) return false;
	struct slice token = *subjects[verb].wildcard ? slice_from(m->subject, sub->subject.n - 1) : SLICE_NULL;
	bool is_decoded = stan_decode(verb, m->payload, &q);
	const char *problem = is_decoded ? stan_request_problem(verb, &q) : stan_malformed_text(verb);
	a->account->router.stats.work += MESSAGE_WORK;
	if (problem && verb == STAN_PUBLISH) {
		publish_refuse(a, stan_pub_ack_to(m), q.guid, slice_of_str(problem));
	} else if (problem) {
		const struct reply_to to = { m->reply, m->reply.n ? sink_audience(m->from, m->reply) : MSG_FOR_NOBODY };
		stan_request_refuse(a, to, verb, slice_of_str(problem));
	} else if (verb == STAN_PUBLISH) {
		publish_accept(a, m, user, &q, token);
	} else if (is_decoded && (verb != STAN_PING || m->payload.n)) {
		struct stan_request envelope = { .verb = (int32_t)verb,
			.user = auth_session_principal(user),
			.token = token,
			.data = verb == STAN_HEARTBEAT ? SLICE_NULL : m->payload };
		if (verb == STAN_ACK || verb == STAN_HEARTBEAT)
			forward_notice(a, &envelope, &q);
		else
			request_accept(a, m, &envelope, &q);
	}
	return true;
}

/* ---- accounts ---- */

static struct slice stan_account_key(const void *item) { return ((const struct stan_account *)item)->account->name; }

static void stan_account_open(struct stan *s, struct account *account)
{
	static const struct sink_ops ops = { .deliver = request_deliver, .is_service = true };
	struct stan_account *a = NEW(struct stan_account);
	struct buf subject = { 0 };
	*a = (struct stan_account) { .stan = s, .account = account, .sink = { &ops } };
	map_put(&s->accounts, a);
	list_init(&a->forwards);
	local_open_as_server(&a->server, s->parts.stations->locals, account);
	registry_load(a);
	channels_init(a);
	publishers_init(a);
	for (enum stan_verb verb = 0; verb < STAN_ENVELOPE; verb++) {
		buf_clear(&subject);
		stan_subject_print(&subject, s, verb);
		buf_append_str(&subject, subjects[verb].wildcard);
		a->subs[verb] = (struct sub) { .sink = &a->sink, .is_private = true };
		enum err e = router_subscribe(&account->router, &a->subs[verb], buf_slice(&subject), SLICE_NULL);
		ASSERT(e == OK);
	}
	buf_deinit(&subject);
}

static void stan_account_free(struct stan_account *a)
{
	for (enum stan_verb verb = 0; verb < STAN_ENVELOPE; verb++) router_unsubscribe(&a->subs[verb]);
	LIST_EACH_SAFE (at, &a->forwards) forward_free(CONTAINER_OF(at, struct forward, link));
	leader_stop(a);
	publishers_deinit(a);
	channels_deinit(a);
	registry_clear(a);
	local_close(&a->server);
	mem_free(a);
}

void stan_open_accounts(struct stan *s)
{
	if (!s) return;
	LIST_EACH (at, &s->parts.stations->auth->account_list) {
		struct account *account = CONTAINER_OF(at, struct account, link);
		if (account->is_configured && !account->is_system && !map_get(&s->accounts, account->name))
			stan_account_open(s, account);
	}
}

/* ---- the module ---- */

static void stan_tick(struct io_timer *t)
{
	struct stan *s = CONTAINER_OF(t, struct stan, timer);
	const struct membership *membership = s->parts.membership;
	bool is_sweeping = ++s->tick_count % TICKS_PER_SWEEP == 0;
	bool was_interrupted = s->has_followed;
	struct stan_account *a;
	io_timer_start(s->io, t, TICK_NS);
	s->has_followed = false;
	s->is_leading = catalogue_is_leader(s->parts.catalogue) && (!membership || membership_is_current(membership));
	for (size_t i = 0; (a = map_next(&s->accounts, &i)) != NULL;) {
		if (!s->is_leading || was_interrupted) leader_stop(a);
		if (s->is_leading && !a->leader) leader_start(a);
		if (a->leader) leader_tick(a);
		if (is_sweeping) channels_sweep(a);
		if (is_sweeping) publishers_sweep(a);
	}
}

struct stan *stan_new(const struct stan_parts *parts)
{
	struct stan *s = NEW(struct stan);
	struct stations *stations = parts->stations;
	*s = (struct stan) { .parts = *parts, .io = stations->io, .diag = stations->diag, .timer.fire = stan_tick };
	s->seed = io_random_u64(s->io);
	buf_append_str(&s->cluster_id, parts->conf->streaming.cluster_id);
	stations->auth->streaming_id = buf_slice(&s->cluster_id);
	map_init(&s->accounts, s->seed, stan_account_key);
	list_init(&s->listings);
	registry_open(s);
	stan_open_accounts(s);
	io_timer_start(s->io, &s->timer, 0);
	return s;
}

void stan_free(struct stan *s)
{
	struct stan_account *a;
	if (!s) return;
	io_timer_stop(s->io, &s->timer);
	listings_detach(s);
	object_unwatch(&s->client_watch);
	object_unwatch(&s->subscription_watch);
	for (size_t i = 0; (a = map_next(&s->accounts, &i)) != NULL;) stan_account_free(a);
	map_deinit(&s->accounts);
	s->parts.stations->auth->streaming_id = SLICE_NULL;
	buf_deinit(&s->cluster_id);
	mem_free(s);
}

struct stan_counts stan_count(const struct stan *s) { return s ? s->counts : (struct stan_counts) { 0 }; }

static const struct api_key stan_api_key = { "stan" };
void stan_attach(struct stan *stan, struct api *api) { api_attach(api, &stan_api_key, stan); }
struct stan *stan_of_api(const struct api *api) { return api_attached(api, &stan_api_key); }
