/* SPDX-License-Identifier: Apache-2.0 */
/* handshake — INFO and CONNECT, on both sides. TLS, if configured, comes first.
 *
 *   acceptor ──INFO──> dialer ──CONNECT, INFO, PING──> acceptor ──INFO with its nodes, interest, gossip, PONG──> dialer */
#include "gateway_internal.h"

#include "thebes/base/release.h"
#include "thebes/base/secrets.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

#define ANSWER_NS SECONDS(10) /* the other server may check a hash, or have much interest to send */
enum { GATEWAY_OPENING_MAX = 1024 };

bool gateway_name_is_word(struct slice name)
{
	for (size_t i = 0; i < name.n; i++)
		if (name.p[i] <= ' ') return false;
	return name.n > 0 && name.n <= GATEWAY_NAME_BYTES_MAX;
}

/* ---- writing ---- */

void gateway_send_json(struct gateway *g, struct buf *b)
{
	json_end_object(b);
	buf_append_slice(b, WIRE_CRLF);
	conn_write(&g->conn, buf_slice(b));
	explicit_bzero(b->p, b->n);
	buf_deinit(b);
}

void gateway_command_begin(struct buf *b, enum gateway_command command, struct slice cluster)
{
	buf_append_str(b, "INFO {");
	json_put_text(b, "gateway", cluster);
	json_put_u64(b, "gateway_cmd", command);
}

static void info_put_urls(struct buf *b, const struct gateway *g)
{
	const struct gateways *s = g->gateways;
	struct buf own = { 0 };
	json_begin_array(b, "gateway_urls");
	if (!sub_is_active(&s->own_url) && listener_is_open(&s->listener) && gateways_print_url(s, &g->local, &own))
		json_put_text(b, NULL, buf_slice(&own));
	LIST_EACH (at, &s->urls.texts) json_put_text(b, NULL, CONTAINER_OF(at, struct notice, link)->text);
	json_end_array(b);
	buf_deinit(&own);
}

/* The nodes of this cluster are named only after the login. Without `proto`, nats-server ends its traces here. */
void handshake_send_info(struct gateway *g)
{
	const struct gateways *s = g->gateways;
	const struct wire_info *own = s->host.info;
	const struct conf *conf = s->host.conf;
	struct buf b = { 0 };
	buf_append_str(&b, "INFO {");
	json_put_text(&b, "server_id", own->server_id);
	json_put_text(&b, "server_name", own->server_name);
	json_put_text(&b, "version", own->version);
	json_put_text(&b, "thebes", own->thebes);
	json_put_bool(&b, "thebes_jobs", true); /* Until level 11: 0.7.0 reads it */
	json_put_bool(&b, "headers", !conf->no_header_support);
	json_put_u64(&b, "max_payload", conf->max_payload_bytes);
	json_put_bool(&b, "auth_required", conf->gateway.user != NULL);
	json_put_bool(&b, "tls_required", s->files.tls != NULL);
	json_put_str(&b, "gateway", conf->gateway.name);
	json_put_bool(&b, "gateway_nrp", true);
	json_put_bool(&b, "gateway_iom", true);
	if (s->domain_prefix.n) json_put_str(&b, "domain", conf->jetstream.domain);
	if (g->state != GATEWAY_CONNECT_WAIT) info_put_urls(&b, g);
	gateway_send_json(g, &b);
}

/* ---- reading ---- */

static json_t *handshake_load(struct gateway *g, struct slice text)
{
	json_t *json = text.n ? json_loadb((const char *)text.p, text.n, 0, NULL) : NULL;
	if (json_is_object(json)) return json;
	json_decref(json);
	gateway_refuse(g, "INFO or CONNECT is no JSON object");
	return NULL;
}

/* Reads the first INFO. Returns false after refusing the other side. */
static bool handshake_read_other(struct gateway *g, const json_t *info)
{
	struct gateway_other *o = &g->other;
	const struct {
		struct buf *to;
		const char *key;
	} texts[] = { { &o->server_id, "server_id" }, { &o->server_name, "server_name" }, { &o->domain, "domain" },
		{ &o->version, "version" } };
	struct slice cluster = json_get_slice(info, "gateway");
	long long payload_max = json_get_number(info, "max_payload");
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		buf_append_clean(texts[i].to, slice_first(json_get_slice(info, texts[i].key), GATEWAY_NAME_BYTES_MAX));
	o->payload_bytes_max = payload_max > 0 && payload_max <= INT32_MAX ? (uint64_t)payload_max : 0;
	o->has_headers = json_get_flag(info, "headers");
	o->is_thebes = json_get_slice(info, "thebes").n > 0;
	gateway_hash_print(&o->hash, buf_slice(&o->cluster));
	buf_printf(&o->ack_prefix, "$JS.ACK._.%s.", buf_str(&o->hash));
	if (cluster.n == 0)
		gateway_refuse(g, "it is not a port for gateways");
	else if (!slice_eq(cluster, buf_slice(&o->cluster)))
		gateway_refuse(g, "expected cluster \"%s\", found \"%.*s\"", buf_str(&o->cluster),
			SLICE_FMT(slice_first(cluster, GATEWAY_NAME_BYTES_MAX)));
	else if (release_is_outdated(json_get_slice(info, "thebes")))
		gateway_refuse(g, RELEASE_OUTDATED_LINK_TEXT);
	else if (!json_get_flag(info, "gateway_iom") || !json_get_flag(info, "gateway_nrp"))
		gateway_refuse(g, "gateways to Thebes need nats-server 2.9 or later");
	return g->state != GATEWAY_CLOSED;
}

void handshake_on_error(struct gateway *g, struct slice text)
{
	const struct conf_gateway_remote *conf = g->remote ? g->remote->conf : NULL;
	struct secrets secrets = { 0 };
	struct buf hidden = { 0 };
	secrets_add(&secrets, slice_of_str(gateways_conf(g->gateways)->password));
	for (size_t i = 0; conf && i < conf->url_count; i++)
		secrets_add(&secrets, slice_of_str(conf->urls[i].password));
	secrets_hide(&hidden, &secrets, slice_first(text, GATEWAY_NAME_BYTES_MAX));
	if (g->state == GATEWAY_OPEN) gateway_line(g, DIAG_ERROR, "Gateway Error '%s'", buf_str(&hidden));
	gateway_close(g, buf_str(&hidden));
	secrets_deinit(&secrets);
	buf_deinit(&hidden);
}

/* ---- the acceptor ---- */

/* Returns false if s->login has these settings already. */
static bool accept_record_login(struct gateways *s, const struct conf_gateway *c)
{
	struct buf old = s->login;
	s->login = (struct buf) { 0 };
	buf_append_byte(&s->login, c->tls.verify_and_map);
	buf_append_slice(&s->login, slice_of_str(c->user));
	buf_append_byte(&s->login, '\0');
	buf_append_slice(&s->login, slice_of_str(c->password));
	const bool has_changed = !slice_eq(buf_slice(&old), buf_slice(&s->login));
	if (old.p) explicit_bzero(old.p, old.n);
	buf_deinit(&old);
	return has_changed;
}

bool handshake_configure_user(struct gateways *s)
{
	const struct conf_gateway *c = gateways_conf(s);
	if (!accept_record_login(s, c)) return false;
	const struct auth_user_conf user = { .user = slice_of_str(c->user), .password = slice_of_str(c->password) };
	const struct auth_conf to = {
		.users = &user, .user_count = c->user != NULL, .maps_certificates = c->tls.verify_and_map
	};
	struct buf why = { 0 };
	enum err e = auth_configure(&s->users, &to, &why);
	ASSERT(e == OK);
	buf_deinit(&why);
	return true;
}

static void accept_greet(struct gateway *g)
{
	handshake_send_info(g);
	io_timer_start(g->gateways->io, &g->timer, gateways_conf(g->gateways)->auth_timeout_ns);
}

void handshake_accept(struct listener *listener, struct io_stream *stream)
{
	struct gateways *s = CONTAINER_OF(listener, struct gateways, listener);
	struct gateway *g = gateway_new(s, NULL, stream);
	if (s->opening_count > GATEWAY_OPENING_MAX) {
		diag_warn_seldom(s->diag, "Gateways are refused while %d have not logged in", GATEWAY_OPENING_MAX);
		gateway_close(g, "too many connections have not logged in");
	} else if (s->files.tls) {
		conn_secure(&g->conn, s->files.tls);
		io_timer_start(s->io, &g->timer, gateways_conf(s)->tls.timeout_ns);
	} else {
		accept_greet(g);
	}
}

static void accept_refuse_host(struct gateway *g)
{
	gateway_refuse(g,
		"without gateway.authorization, a server with users accepts only clusters on its own machine, "
		"the hosts in its gateway.gateways, and those that they announce");
}

static void accept_on_verdict(struct gateway *g, enum auth_verdict v)
{
	struct gateways *s = g->gateways;
	struct slice cluster = buf_slice(&g->other.cluster);
	if (v == AUTH_LATER) {
		io_timer_stop(s->io, &g->timer);
		conn_hold(&g->conn);
	} else if (v != AUTH_PASS) {
		gateway_refuse(g, "%s", wire_error_text(WIRE_ERROR_AUTHORIZATION));
	} else if (slice_eq_str(cluster, gateways_conf(s)->name)) {
		gateway_refuse(g, "both clusters have the name \"%.*s\"", SLICE_FMT(cluster));
	} else if (remotes_reject(s, cluster)) {
		gateway_refuse(g, "cluster \"%.*s\" is not listed (gateway.reject_unknown)", SLICE_FMT(cluster));
	} else {
		gateway_enter(g, GATEWAY_INFO_WAIT);
		g->parser.line_bytes_max = LEAF_LINE_BYTES_MAX;
		io_timer_start(s->io, &g->timer, gateways_conf(s)->auth_timeout_ns);
	}
}

static void accept_check_done(struct auth_login *login, enum auth_verdict v)
{
	struct gateway *g = CONTAINER_OF(login, struct gateway, login);
	accept_on_verdict(g, v);
	if (g->state != GATEWAY_CLOSED) conn_resume(&g->conn);
}

static void accept_on_login(struct gateway *g, enum auth_verdict v)
{
	if (v == AUTH_PASS && (v = hosts_check(g)) == AUTH_DENIED)
		accept_refuse_host(g);
	else
		accept_on_verdict(g, v);
}

void handshake_on_host_checked(struct gateway *g, bool is_known)
{
	if (is_known)
		accept_check_done(&g->login, AUTH_PASS);
	else
		accept_refuse_host(g);
}

void handshake_on_connect(struct gateway *g, struct slice text)
{
	json_t *json = handshake_load(g, text);
	if (!json) return;
	const struct auth_credentials who = { .user = json_get_slice(json, "user"),
		.pass = json_get_slice(json, "pass"),
		.certificate = conn_peer_names(&g->conn),
		.peer = &g->peer };
	if (gateway_name_is_word(json_get_slice(json, "gateway"))) {
		buf_append_slice(&g->other.cluster, json_get_slice(json, "gateway"));
		gateway_enter(g, GATEWAY_CHECKING);
		g->login.done = accept_check_done;
		accept_on_login(g, auth_login(&g->gateways->users, &g->login, &who, &g->user));
	} else {
		gateway_refuse(g, "attempted to connect to gateway port");
	}
	json_decref(json);
}

/* A server dials once, so it has lost its earlier connection. Its unread messages would arrive out of order. */
static void accept_close_earlier(const struct gateway *g)
{
	LIST_EACH_SAFE (at, &g->gateways->inbound) {
		struct gateway *old = CONTAINER_OF(at, struct gateway, link_by_inbound);
		if (slice_eq(buf_slice(&old->other.server_id), buf_slice(&g->other.server_id)) &&
			slice_eq(buf_slice(&old->other.cluster), buf_slice(&g->other.cluster)))
			gateway_close(old, "the same server has connected again");
	}
}

/* Answers need the other direction, so a cluster that has dialed is dialed back. */
static void accept_on_info(struct gateway *g, const json_t *info)
{
	struct slice cluster = buf_slice(&g->other.cluster);
	if (remotes_reject(g->gateways, cluster)) { /* after a reload */
		gateway_close(g, "its cluster is no longer listed");
		return;
	}
	accept_close_earlier(g);
	gateway_open(g);
	remotes_discover(g->gateways, cluster, json_object_get(info, "gateway_urls"), false);
	remote_hurry(remotes_find(g->gateways, cluster));
}

/* ---- the dialer ---- */

/* An address that the cluster has named gets the login and the certificate name of the first listed one. */
static const struct conf_leaf_url *dialed_url(const struct gateway_remote *r)
{
	return r->conf ? &r->conf->urls[r->url_at < r->conf->url_count ? r->url_at : 0] : NULL;
}

struct tls_context *handshake_own_tls(const struct gateway_remote *r)
{
	const struct gateways *s = r->gateways;
	return r->conf ? s->files.remotes[r->conf - gateways_conf(s)->remotes] : NULL;
}

void handshake_dialed(struct gateway_remote *r, struct io_stream *stream)
{
	struct gateways *s = r->gateways;
	ASSERT(!r->outbound); /* a second connection would carry each message again */
	struct gateway *g = r->outbound = gateway_new(s, r, stream);
	struct tls_context *own = handshake_own_tls(r);
	uint64_t tls_ns = own ? r->conf->tls.timeout_ns : gateways_conf(s)->tls.timeout_ns;
	const char *name = buf_str(&r->redial.host);
	buf_append_slice(&g->other.cluster, buf_slice(&r->name));
	if (!own && !s->files.tls) {
		io_timer_start(s->io, &g->timer, ANSWER_NS / 2);
		return;
	}
	if (r->conf && net_host_is_numeric(name) && !net_host_is_numeric(dialed_url(r)->host))
		name = dialed_url(r)->host;
	conn_secure_as_client(&g->conn, own ? own : s->files.tls, &name, 1);
	io_timer_start(s->io, &g->timer, tls_ns);
}

void handshake_on_secure(struct gateway *g)
{
	if (g->is_outbound)
		io_timer_start(g->gateways->io, &g->timer, ANSWER_NS / 2);
	else
		accept_greet(g);
}

static void dialer_log_in(struct gateway *g)
{
	const struct conf_gateway *conf = gateways_conf(g->gateways);
	const struct conf_leaf_url *url = dialed_url(g->remote);
	const char *user = conf->user, *password = auth_is_bcrypt(slice_of_str(conf->password)) ? NULL : conf->password;
	struct buf b = { 0 };
	if (url && url->user) {
		user = url->user;
		password = url->password;
	}
	buf_append_str(&b, "CONNECT {");
	json_put_bool(&b, "verbose", false);
	json_put_bool(&b, "pedantic", false);
	json_put_bool(&b, "tls_required", conn_is_secure(&g->conn));
	json_put_text(&b, "name", g->gateways->host.info->server_id);
	json_put_str(&b, "gateway", conf->name);
	if (user) json_put_str(&b, "user", user);
	if (password) json_put_str(&b, "pass", password);
	gateway_send_json(g, &b);
	gateway_enter(g, GATEWAY_ACCEPTANCE_WAIT);
	handshake_send_info(g);
	gateway_send_ping(g);
	io_timer_start(g->gateways->io, &g->timer, ANSWER_NS);
}

/* Other commands only frame the interest of an account, which is complete here in any case. */
static void dialer_on_info(struct gateway *g, const json_t *info)
{
	struct slice cluster = json_get_slice(info, "gateway");
	long long command = json_get_number(info, "gateway_cmd");
	bool is_about_itself = slice_eq(cluster, buf_slice(&g->other.cluster));
	if (command == (is_about_itself ? 0 : COMMAND_GOSSIP))
		remotes_discover(g->gateways, cluster, json_object_get(info, "gateway_urls"), is_about_itself);
}

void handshake_on_info(struct gateway *g, struct slice text)
{
	json_t *info = handshake_load(g, text);
	if (!info) return;
	if (g->state == GATEWAY_INFO_WAIT && handshake_read_other(g, info)) {
		if (g->is_outbound)
			dialer_log_in(g);
		else
			accept_on_info(g, info);
	}
	if (g->is_outbound && g->state != GATEWAY_CLOSED) dialer_on_info(g, info);
	json_decref(info);
}
