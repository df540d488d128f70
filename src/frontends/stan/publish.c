/* SPDX-License-Identifier: Apache-2.0 */
/* Stores the messages of this node's connections in their channels, and acknowledges them when the stream has. A message
 * is held while its channel is created, or while this node's catalogue may lack its client; the later messages of that
 * client wait behind it. PubAcks arrive on an inbox of this file: a request of the local client has a timer and a copy of
 * the answer for each message, which costs as much as storing it. */
#include "stan_internal.h"

#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"

#define PUB_ACK_WAIT_NS SECONDS(10)
#define NO_LEADER SLICE("stan: the channel has no leader; the message is not stored")
#define CLIENT_WAIT_NS SECONDS(1)
#define PUBLISHER_SLOW_BYTES (32 * MIB) /* unanswered: the connection is slowed down */

/* The publishes of one client. It exists while the client publishes. */
struct publisher {
	struct stan_account *account; /* borrowed */
	struct buf key;               /* that of its registration */
	struct local_client client;   /* keeps the user current */
	struct sink sink;             /* names the user as the origin of its messages */
	struct list held;             /* of struct stan_publish (owned) */
	size_t bytes;
	struct io_timer timer;
	bool is_used; /* since the last sweep */
};

struct stan_publish {
	struct list link;            /* while it is held */
	struct publisher *publisher; /* borrowed */
	uint64_t sent_ns;
	struct reply_to to;
	struct slice guid;
	size_t bytes, charged_bytes;
	/* while it is held */
	struct slice request;
	uint64_t client_deadline_ns; /* 0: the client is known */
	bool may_use_subject, shares_subject;
	uint8_t text[]; /* of the slices */
};

static void stan_publish_answer(struct stan_account *a, struct reply_to to, struct slice guid, struct slice error)
{
	uint8_t room[128];
	struct buf body = { 0 };
	diag_count(a->stan->diag, error.n ? COUNTER_stan_refused : COUNTER_stan_published);
	if (error.n == 0 && guid.n < sizeof room - 2) { /* the usual ack needs no allocation */
		room[0] = 1 << 3 | 2;
		room[1] = (uint8_t)guid.n;
		memcpy(room + 2, guid.p, guid.n);
		(void)stan_send(a, to, SLICE_NULL, slice_of(room, guid.n + 2));
		return;
	}
	stan_put_text(&body, 1, guid);
	stan_put_error(&body, STAN_PUBLISH, error);
	(void)stan_send(a, to, SLICE_NULL, buf_slice(&body));
	buf_deinit(&body);
}

void publish_refuse(struct stan_account *a, struct reply_to to, struct slice guid, struct slice error)
{
	ASSERT(error.n > 0);
	stan_publish_answer(a, to, guid, error);
}

/* ---- one publish ---- */

static struct mem_quota *publisher_memory(const struct publisher *p) { return &p->account->account->memory; }

static struct slice publish_copy(uint8_t **at, struct slice text)
{
	if (text.n) memcpy(*at, text.p, text.n);
	*at += text.n;
	return slice_of(*at - text.n, text.n);
}

/* `request` is empty unless the publish is held. */
static struct stan_publish *stan_publish_new(
	struct publisher *p, struct reply_to to, const struct stan_request *q, struct slice request)
{
	size_t own_bytes = sizeof(struct stan_publish) + to.subject.n + q->guid.n + request.n;
	struct stan_publish *pub = mem_alloc(own_bytes);
	uint8_t *at = pub->text;
	*pub = (struct stan_publish) { .publisher = p, .bytes = own_bytes + q->data.n, .to.audience = to.audience };
	pub->to.subject = publish_copy(&at, to.subject);
	pub->guid = publish_copy(&at, q->guid);
	pub->request = publish_copy(&at, request);
	p->bytes += pub->bytes;
	return pub;
}

static void stan_publish_free(struct stan_publish *pub)
{
	list_remove_if_linked(&pub->link);
	pub->publisher->bytes -= pub->bytes;
	if (pub->charged_bytes) mem_quota_release(publisher_memory(pub->publisher), pub->charged_bytes);
	mem_free(pub);
}

static void stan_publish_end(struct stan_publish *pub, struct slice error)
{
	stan_publish_answer(pub->publisher->account, pub->to, pub->guid, error);
	stan_publish_free(pub);
}

/* ---- publishes that await their PubAck ---- */

static struct stan_publish **sent_slot(const struct sent_publishes *sent, uint64_t number)
{
	return &sent->ring[number & (sent->capacity - 1)];
}

static uint64_t sent_add(struct sent_publishes *sent, struct stan_publish *pub)
{
	if (sent->next - sent->first == sent->capacity) {
		struct sent_publishes old = *sent;
		sent->capacity = u64_max(64, 2 * old.capacity);
		sent->ring = mem_zalloc(sent->capacity * sizeof(struct stan_publish *));
		for (uint64_t n = old.first; n < old.next; n++) *sent_slot(sent, n) = *sent_slot(&old, n);
		mem_free(old.ring);
	}
	*sent_slot(sent, sent->next) = pub;
	return sent->next++;
}

/* Returns NULL if the publish has been answered. */
static struct stan_publish *sent_take(struct sent_publishes *sent, uint64_t number)
{
	if (number < sent->first || number >= sent->next) return NULL;
	struct stan_publish *pub = *sent_slot(sent, number);
	*sent_slot(sent, number) = NULL;
	while (sent->first < sent->next && !*sent_slot(sent, sent->first)) sent->first++;
	return pub;
}

static bool sent_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct sent_publishes *sent = CONTAINER_OF(sink, struct sent_publishes, sink);
	uint64_t number;
	if (m->to.n || (m->flags & MSG_NOT_PRIVATE)) return false;
	if (slice_to_u64(slice_from(m->subject, sub->subject.n - 1), &number) != OK) return false;
	struct stan_publish *pub = sent_take(sent, number);
	if (!pub) return false;
	if (slice_has_prefix(m->payload, SLICE("{\"stream\":"))) {
		stan_publish_end(pub, SLICE_NULL);
	} else if (m->payload.n == 0) {
		stan_publish_end(pub, NO_LEADER);
	} else {
		json_t *reply = stan_call_result(&(struct local_msg) { .payload = m->payload });
		struct buf error = { 0 };
		buf_printf(&error, "stan: %s", json_get_text(reply, "error.description"));
		stan_publish_end(pub, buf_slice(&error));
		buf_deinit(&error);
		json_decref(reply);
	}
	return true;
}

static void sent_expire(struct stan_account *a)
{
	struct sent_publishes *sent = &a->sent;
	while (sent->first < sent->next &&
		(*sent_slot(sent, sent->first))->sent_ns + PUB_ACK_WAIT_NS < io_now_ns(stan_io(a)))
		stan_publish_end(sent_take(sent, sent->first),
			SLICE("stan: the channel's leader did not answer; the message may be stored"));
	if (sent->first < sent->next) return;
	mem_free(sent->ring);
	sent->ring = NULL;
	sent->capacity = 0;
}

/* The rights were checked with the connection's session. The publish may have ended when this returns. */
static void publish_send(struct stan_publish *pub, const struct channel *c, const struct stan_request *q)
{
	struct stan_account *a = pub->publisher->account;
	struct slice prefix = slice_first(a->sent.sub.subject, a->sent.sub.subject.n - 1);
	uint64_t number = sent_add(&a->sent, pub);
	struct buf header = { 0 };
	char reply[64];
	ASSERT(prefix.n + U64_TEXT_MAX <= sizeof reply);
	memcpy(reply, prefix.p, prefix.n);
	if (q->reply.n) {
		header_resume(&header, SLICE_NULL);
		(void)header_append(&header, STAN_REPLY_HEADER, q->reply);
	}
	const struct msg m = { .subject =
				       buf_slice(c->has_subject && pub->may_use_subject ? &c->name : &c->final_subject),
		.reply = slice_of(reply, prefix.n + u64_text(reply + prefix.n, number)),
		.header = buf_slice(&header),
		.payload = q->data,
		.from = &pub->publisher->sink,
		.account = a->account };
	pub->sent_ns = io_now_ns(stan_io(a));
	if (account_publish(a->account, &m) == 0 && sent_take(&a->sent, number)) stan_publish_end(pub, NO_LEADER);
	if (header.p) buf_deinit(&header);
}

/* ---- held publishes ---- */

static bool publisher_is_registered(const struct publisher *p)
{
	return map_get(&p->account->registrations, buf_slice(&p->key)) != NULL;
}

/* Returns false if the publish has to wait longer. */
static bool publish_try_held(struct stan_publish *pub)
{
	struct publisher *p = pub->publisher;
	struct stan_request q;
	if (pub->client_deadline_ns && !publisher_is_registered(p)) {
		if (io_now_ns(stan_io(p->account)) < pub->client_deadline_ns) return false;
		stan_publish_end(pub, SLICE(STAN_INVALID_PUBLISH));
		return true;
	}
	pub->client_deadline_ns = 0;
	bool is_decoded = stan_decode(STAN_PUBLISH, pub->request, &q);
	ASSERT(is_decoded);
	struct channel *c = channel_get(p->account, q.channel);
	enum channel_state state = channel_prepare(c, pub->shares_subject);
	if (state == CHANNEL_COMING) return false;
	if (state == CHANNEL_REFUSED) {
		stan_publish_end(pub, buf_slice(&c->problem));
	} else if (c->rights.is_foreign && !auth_may_write_channel(&p->client.session, &c->rights)) {
		stan_publish_end(pub, SLICE(STAN_INVALID_PUBLISH)); /* another station got the name meanwhile */
	} else {
		list_remove(&pub->link);
		publish_send(pub, c, &q);
	}
	return true;
}

static void publisher_release_held(struct io_timer *t)
{
	enum { RELEASED_PER_TURN = 2048 };
	struct publisher *p = CONTAINER_OF(t, struct publisher, timer);
	struct list *first;
	for (unsigned count = 0; (first = list_first(&p->held)) != NULL; count++) {
		if (count < RELEASED_PER_TURN && publish_try_held(CONTAINER_OF(first, struct stan_publish, link)))
			continue;
		io_timer_start(stan_io(p->account), t, count < RELEASED_PER_TURN ? STAN_POLL_NS : 0);
		return;
	}
}

static void publish_hold(struct stan_publish *pub, bool is_registered)
{
	struct publisher *p = pub->publisher;
	struct io *io = stan_io(p->account);
	list_push_back(&p->held, &pub->link);
	if (!mem_quota_charge(publisher_memory(p), pub->bytes)) {
		stan_publish_end(pub, SLICE(STAN_BUSY));
		return;
	}
	pub->charged_bytes = pub->bytes;
	pub->client_deadline_ns = is_registered ? 0 : io_now_ns(io) + CLIENT_WAIT_NS;
	if (!io_timer_is_armed(&p->timer)) io_timer_start(io, &p->timer, STAN_POLL_NS);
}

/* ---- publishers ---- */

static struct slice publisher_key(const void *item) { return buf_slice(&((const struct publisher *)item)->key); }

static struct sink_origin publisher_origin(struct sink *sink)
{
	const struct auth_session *user = &CONTAINER_OF(sink, struct publisher, sink)->client.session;
	return auth_session_origin(user);
}

static struct publisher *publisher_get(struct stan_account *a, const struct auth_session *user, struct slice key)
{
	static const struct sink_ops ops = { .origin = publisher_origin };
	struct publisher *p = map_get(&a->publishers, key);
	if (p) return p;
	p = NEW(struct publisher);
	*p = (struct publisher) { .account = a, .sink = { &ops }, .timer.fire = publisher_release_held };
	buf_append_slice(&p->key, key);
	list_init(&p->held);
	local_open(&p->client, a->stan->parts.stations->locals, user);
	map_put(&a->publishers, p);
	return p;
}

static void publisher_free(struct publisher *p)
{
	LIST_EACH_SAFE (at, &p->held) stan_publish_free(CONTAINER_OF(at, struct stan_publish, link));
	io_timer_stop(stan_io(p->account), &p->timer);
	local_close(&p->client);
	buf_deinit(&p->key);
	mem_free(p);
}

void publish_accept(struct stan_account *a, const struct msg *m, const struct auth_session *user,
	const struct stan_request *q, struct slice token)
{
	const struct reply_to to = stan_pub_ack_to(m);
	struct channel *c = channel_get(a, q->channel);
	buf_clear(&a->key);
	registration_key_print(&a->key, auth_session_name(user), q->client_id, q->conn_id);
	bool is_registered = map_get(&a->registrations, buf_slice(&a->key)) != NULL;
	/* Permissions may name channels in the subject of the request, so it must be the one that counts. */
	if ((!is_registered && a->leader) || (user->permissions && !slice_eq(token, q->channel))) {
		publish_refuse(a, to, q->guid, SLICE(STAN_INVALID_PUBLISH));
		return;
	}
	if (!auth_may_write_channel(user, &c->rights)) {
		struct buf error = { 0 };
		stan_denial_print(&error, user, "write", q->channel);
		publish_refuse(a, to, q->guid, buf_slice(&error));
		buf_deinit(&error);
		return;
	}
	struct publisher *p = publisher_get(a, user, buf_slice(&a->key));
	bool shares_subject = c->group == 0 && auth_may_share_channel(user, q->channel);
	bool is_ready = is_registered && channel_prepare(c, shares_subject) == CHANNEL_READY && list_is_empty(&p->held);
	struct stan_publish *pub = stan_publish_new(p, to, q, is_ready ? SLICE_NULL : m->payload);
	pub->may_use_subject = auth_may_write(user, q->channel);
	pub->shares_subject = shares_subject;
	p->is_used = true;
	if (is_ready)
		publish_send(pub, c, q);
	else
		publish_hold(pub, is_registered);
	if (p->bytes > PUBLISHER_SLOW_BYTES) msg_slow_publisher(m, NULL);
}

void publishers_init(struct stan_account *a)
{
	static const struct sink_ops ops = { .deliver = sent_deliver };
	struct buf inbox = { 0 };
	map_init(&a->publishers, a->stan->seed, publisher_key);
	a->sent = (struct sent_publishes) { .sink = { &ops }, .sub.sink = &a->sent.sink };
	buf_printf(&inbox, "_GR_.stan.%016llx.*", (unsigned long long)io_random_u64(stan_io(a)));
	enum err e = router_subscribe(&a->account->router, &a->sent.sub, buf_slice(&inbox), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&inbox);
}

void publishers_sweep(struct stan_account *a)
{
	sent_expire(a);
	struct map old = a->publishers;
	struct publisher *p;
	map_init(&a->publishers, a->stan->seed, publisher_key);
	for (size_t i = 0; (p = map_next(&old, &i)) != NULL;) {
		bool is_needed = p->bytes || p->is_used;
		p->is_used = false;
		if (is_needed)
			map_put(&a->publishers, p);
		else
			publisher_free(p);
	}
	map_deinit(&old);
}

void publishers_deinit(struct stan_account *a)
{
	struct publisher *p;
	router_unsubscribe(&a->sent.sub);
	while (a->sent.first < a->sent.next) stan_publish_free(sent_take(&a->sent, a->sent.first));
	mem_free(a->sent.ring);
	for (size_t i = 0; (p = map_next(&a->publishers, &i)) != NULL;) publisher_free(p);
	map_deinit(&a->publishers);
	buf_deinit(&a->key);
}
