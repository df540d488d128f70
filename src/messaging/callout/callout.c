/* SPDX-License-Identifier: Apache-2.0 */
/* One request for each login. Its reply subject is below $SYS._INBOX, where the permissions of existing services allow
 * answers; a client cannot publish to the inbox of local_request. */
#include "thebes/callout.h"

#include "thebes/auth_accounts.h"
#include "thebes/json_writer.h"
#include "thebes/net.h"

struct callout {
	struct auth_callout public;
	struct callout_parts parts;
	size_t call_count;
};

struct callout_call {
	struct local_client client;
	struct local_sub answers;
	struct auth_question *question; /* borrowed */
	struct buf service_xkey;        /* empty: the request was not encrypted */
	const struct nkey_pair *xkey;   /* borrowed from the node */
};

/* ---- the request ---- */

static void json_put_if_any(struct buf *b, const char *key, struct slice text)
{
	if (text.n) json_put_text(b, key, text);
}

static void request_print_server(struct buf *b, const struct callout_parts *p, const char *xkey)
{
	json_begin_object(b, "server_id");
	json_put_str(b, "name", p->server_name);
	json_put_str(b, "host", p->conf->client.host);
	json_put_str(b, "id", p->server_key->text);
	json_put_text(b, "version", p->version);
	if (p->conf->cluster.listen.is_on) json_put_str(b, "cluster", p->conf->cluster.name);
	if (xkey) json_put_str(b, "xkey", xkey);
	json_begin_array(b, "tags");
	for (size_t i = 0; i < p->conf->server_tags.count; i++) json_put_str(b, NULL, p->conf->server_tags.at[i]);
	json_end_array(b);
	json_end_object(b);
}

static void request_print_client(struct buf *b, const struct auth_question *q)
{
	const struct auth_credentials *who = q->who;
	bool is_leaf = auth_connection_is_leaf(who->connection_type),
	     is_mqtt = who->connection_type >= AUTH_CONNECTION_MQTT;
	struct slice user = q->sentinel->subject.n ? q->sentinel->subject : who->nkey.n ? who->nkey : who->user;
	json_begin_object(b, "client_info");
	json_put_str(b, "host", who->peer->host);
	json_put_u64(b, "id", who->id);
	json_put_if_any(b, "user", user);
	json_put_if_any(b, "name", who->name);
	json_put_if_any(b, "name_tag", q->sentinel->name);
	json_begin_array(b, "tags");
	for (size_t i = 0; i < q->sentinel->tags.count; i++) json_put_text(b, NULL, q->sentinel->tags.at[i]);
	json_end_array(b);
	json_put_str(b, "kind", is_leaf ? "Leafnode" : "Client");
	if (is_mqtt) json_put_if_any(b, "mqtt_id", who->name);
	if (!is_leaf)
		json_put_str(b, "type",
			is_mqtt                                             ? "mqtt"
			: who->connection_type == AUTH_CONNECTION_WEBSOCKET ? "websocket"
									    : "nats");
	if (who->signature.n) json_put_if_any(b, "nonce", who->nonce);
	json_end_object(b);
}

static void request_print_connect(struct buf *b, const struct auth_credentials *who)
{
	json_begin_object(b, "connect_opts");
	json_put_if_any(b, "jwt", who->jwt);
	json_put_if_any(b, "nkey", who->nkey);
	if (who->nonce.n) json_put_if_any(b, "sig", who->signature); /* else it may be the replay of an old one */
	json_put_if_any(b, "auth_token", who->token);
	json_put_if_any(b, "user", who->user);
	json_put_if_any(b, "pass", who->pass);
	json_put_if_any(b, "name", who->name);
	json_put_if_any(b, "lang", who->lang);
	json_put_if_any(b, "version", who->version);
	json_put_i64(b, "protocol", who->protocol);
	json_end_object(b);
}

static void request_print_tls(struct buf *b, const struct conn *conn)
{
	const char *version, *cipher;
	struct buf pem = { 0 };
	conn_tls_names(conn, &version, &cipher);
	if (!version) return;
	json_begin_object(b, "client_tls");
	json_put_str(b, "version", version);
	json_put_str(b, "cipher", cipher);
	if (conn_peer_names(conn).n) {
		json_begin_array(b, "verified_chains");
		json_begin_array(b, NULL);
		for (int i = 0; conn_verified_certificate(conn, i, &pem); i++) json_put_text(b, NULL, buf_slice(&pem));
		json_end_array(b);
		json_end_array(b);
	}
	json_end_object(b);
	buf_deinit(&pem);
}

static void buf_wipe(struct buf *b)
{
	if (b->p) explicit_bzero(b->p, b->n);
	buf_deinit(b);
}

static void request_print(struct buf *to, const struct callout *c, const struct callout_call *call)
{
	const struct auth_question *q = call->question;
	int64_t now_ns = io_wall_ns(q->account->auth->io);
	struct buf b = { 0 };
	json_begin(&b);
	json_put_str(&b, "aud", "nats-authorization-request");
	json_put_i64(&b, "exp", (now_ns + (int64_t)q->timeout_ns) / (int64_t)NS_PER_S);
	json_put_str(&b, "jti", q->user_key + 1);
	json_put_i64(&b, "iat", now_ns / (int64_t)NS_PER_S);
	json_put_str(&b, "iss", c->parts.server_key->text);
	json_put_text(&b, "sub", q->issuer);
	json_begin_object(&b, "nats");
	request_print_server(&b, &c->parts, call->xkey ? call->xkey->text : NULL);
	json_put_str(&b, "user_nkey", q->user_key);
	request_print_client(&b, q);
	request_print_connect(&b, q->who);
	if (q->who->conn) request_print_tls(&b, q->who->conn);
	json_put_str(&b, "type", "authorization_request");
	json_put_u64(&b, "version", 2);
	json_end_object(&b);
	json_end_object(&b);
	jwt_encode(to, c->parts.server_key, buf_slice(&b));
	buf_wipe(&b);
}

/* ---- calls ---- */

static void call_choose_keys(struct callout *c, struct callout_call *call)
{
	struct account *account = call->question->account;
	const struct jwt *claims = account_claims(account);
	struct slice key = claims ? claims->account.callout_xkey : slice_of_str(c->parts.conf->callout.xkey);
	if (key.n == 0) return;
	buf_append_slice(&call->service_xkey, key);
	call->xkey = c->parts.server_xkey;
}

/* Replaces the request with its encryption. */
static bool call_seal(const struct callout_call *call, struct buf *request, struct buf *header)
{
	uint8_t nonce[XKEY_NONCE_BYTES];
	struct buf sealed = { 0 };
	io_random(call->question->account->auth->io, nonce, sizeof nonce);
	bool is_sealed = xkey_seal(call->xkey, buf_slice(&call->service_xkey), nonce, buf_slice(request), &sealed);
	buf_wipe(request);
	*request = sealed;
	header_start(header, 0, NULL);
	(void)header_append(header, SLICE("Nats-Server-Xkey"), slice_of_str(call->xkey->text));
	return is_sealed;
}

/* The answer to an encrypted request need not be encrypted: its signature is checked anyway. */
static void callout_on_answer(struct local_sub *s, const struct local_msg *m)
{
	struct callout_call *call = CONTAINER_OF(s, struct callout_call, answers);
	struct buf opened = { 0 };
	bool was_sealed = call->xkey && xkey_open(call->xkey, buf_slice(&call->service_xkey), m->payload, &opened);
	auth_question_answer(call->question, was_sealed ? buf_slice(&opened) : m->payload);
	buf_deinit(&opened);
}

static void callout_on_lost_answer(struct local_sub *s, enum err why)
{
	(void)why;
	auth_question_answer(CONTAINER_OF(s, struct callout_call, answers)->question, SLICE_NULL);
}

static void callout_ask(struct auth_callout *public, struct auth_question *q)
{
	struct callout *c = CONTAINER_OF(public, struct callout, public);
	struct callout_call *call = NEW(struct callout_call);
	struct buf inbox = { 0 }, request = { 0 }, header = { 0 };
	*call = (struct callout_call) { .answers = { .on_msg = callout_on_answer, .on_end = callout_on_lost_answer },
		.question = q };
	q->call = call;
	c->call_count++;
	diag_count(c->parts.diag, COUNTER_callout_requests);
	local_open_as_server(&call->client, c->parts.locals, q->account);
	buf_printf(&inbox, "%.*s%.8s.%.24s", SLICE_FMT(AUTH_CALLOUT_INBOX), c->parts.server_key->text + 2,
		q->user_key + 2);
	call_choose_keys(c, call);
	request_print(&request, c, call);
	bool can_send = !call->xkey || call_seal(call, &request, &header);
	const struct local_msg m = { .subject = AUTH_CALLOUT_SUBJECT,
		.reply = buf_slice(&inbox),
		.header = buf_slice(&header),
		.payload = buf_slice(&request) };
	enum err e = local_subscribe(&call->client, &call->answers, m.reply, SLICE_NULL);
	if (e == OK && can_send) e = local_publish(&call->client, &m);
	ASSERT(e == OK);
	if (!can_send) auth_question_answer(q, SLICE_NULL);
	buf_deinit(&header);
	buf_deinit(&inbox);
	buf_wipe(&request);
}

static void callout_forget(struct auth_callout *public, struct auth_question *q)
{
	struct callout_call *call = q->call;
	CONTAINER_OF(public, struct callout, public)->call_count--;
	local_close(&call->client);
	buf_deinit(&call->service_xkey);
	mem_free(call);
}

struct callout *callout_new(const struct callout_parts *parts)
{
	struct callout *c = NEW(struct callout);
	c->parts = *parts;
	c->public = (struct auth_callout) { callout_ask, callout_forget, slice_of_str(parts->server_key->text) };
	parts->locals->auth->callout = &c->public;
	return c;
}

void callout_free(struct callout *c)
{
	if (!c) return;
	ASSERT(c->call_count == 0);
	c->parts.locals->auth->callout = NULL;
	mem_free(c);
}
