/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/websocket_port.h"

#include "thebes/base/ip_range.h"
#include "thebes/http_fetch.h"

static struct websocket_port *port_of(const struct http_exchange *x)
{
	return CONTAINER_OF(x->http, struct websocket_port, http);
}

/* ---- the page that connects ---- */

static bool origin_is_at(const struct http_origin *origin, const struct http_origin *site)
{
	return origin->port == site->port && strcmp(origin->host, site->host) == 0;
}

/* `is_secure`: the client has reached this port, or a proxy before it, with TLS. */
static bool origin_is_same(const struct http_exchange *x, const struct http_origin *origin, bool is_secure)
{
	struct buf url = { 0 };
	struct http_origin own;
	buf_printf(&url, "%s://%.*s", is_secure ? "https" : "http", SLICE_FMT(http_header(x, "Host")));
	bool is_same = http_url_origin(buf_slice(&url), &own) && origin_is_at(origin, &own) &&
		       (origin->is_secure || !own.is_secure);
	buf_deinit(&url);
	return is_same;
}

static bool origin_is_listed(const struct http_origin *origin, const struct conf_strings *sites)
{
	for (size_t i = 0; i < sites->count; i++) {
		struct http_origin site;
		if (http_url_origin(slice_of_str(sites->at[i]), &site) && origin_is_at(origin, &site) &&
			origin->is_secure == site.is_secure)
			return true;
	}
	return false;
}

static bool request_has_login_cookie(const struct http_exchange *x, const struct conf_websocket *conf)
{
	const char *const names[] = { conf->user_cookie, conf->pass_cookie, conf->token_cookie, conf->jwt_cookie };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (names[i] && http_cookie(x, slice_of_str(names[i])).n) return true;
	return false;
}

/* Returns the setting that refuses the page, or NULL. Only browsers send an origin. They add the cookies of this host
 * whichever page connects, so a foreign page could log in as its visitor. */
static const char *origin_refusal(const struct http_exchange *x, const struct conf_websocket *conf)
{
	struct slice text = http_header(x, "Origin");
	struct http_origin origin;
	if (!text.p) return NULL;
	bool is_valid = http_url_origin(text, &origin);
	const bool has_tls = x->http->tls != NULL;
	if (conf->same_origin && !(is_valid && origin_is_same(x, &origin, has_tls))) return "same_origin";
	if (conf->allowed_origins.count)
		return is_valid && origin_is_listed(&origin, &conf->allowed_origins) ? NULL : "allowed_origins";

	if (conf->same_origin || !request_has_login_cookie(x, conf)) return NULL;
	if (is_valid && origin_is_same(x, &origin, has_tls || origin.is_secure)) return NULL;
	return "allowed_origins, which must list a page of another site that logs in with cookies";
}

static bool address_is_private(const char *host)
{
	static const char *const networks[] = { "127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16",
		"100.64.0.0/10", "::1", "fc00::/7" };
	struct ip_range address, network;
	if (!ip_range_parse(slice_of_str(host), &address)) return false;
	for (size_t i = 0; i < COUNT_OF(networks); i++)
		if (ip_range_parse(slice_of_str(networks[i]), &network) && ip_range_contains(&network, &address))
			return true;
	return false;
}

/* The address can decide on a login, so only a sender in a private network, as a proxy is, may name another one. */
static void request_peer(struct http_exchange *x, struct io_addr *peer)
{
	struct slice list = http_header(x, "X-Forwarded-For"), first = text_without_blanks(http_split(&list, ','));
	struct ip_range address;
	http_peer(x, peer);
	if (first.n == 0 || first.n >= sizeof peer->host || slice_find(first, '/') >= 0) return;
	if (!ip_range_parse(first, &address) || !address_is_private(peer->host)) return;
	memcpy(peer->host, first.p, first.n);
	peer->host[first.n] = '\0';
}

static struct slice request_cookie(const struct http_exchange *x, const char *name)
{
	struct slice value = name ? http_cookie(x, slice_of_str(name)) : SLICE_NULL;
	bool is_quoted = value.n >= 2 && value.p[0] == '"' && value.p[value.n - 1] == '"';
	return is_quoted ? slice_of(value.p + 1, value.n - 2) : value;
}

/* ---- the handshake ---- */

static bool path_ends_with(struct slice path, struct slice end)
{
	return path.n >= end.n && slice_eq(slice_from(path, path.n - end.n), end);
}

static void handshake_refuse(struct http_exchange *x, unsigned status, const char *why, const char *setting)
{
	struct buf text = { 0 };
	struct io_addr peer;
	http_peer(x, &peer);
	diag_line(x->http->net->diag, DIAG_ERROR, "%s - websocket handshake error: %s%s", peer.host, why, setting);
	buf_printf(&text, "%u %s%s\n", status, why, setting);
	http_reply(x, status, HTTP_TYPE_TEXT, buf_slice(&text));
	buf_deinit(&text);
}

/* Clients of MQTT 3.1 offer a subprotocol of their own, and browsers close a connection that confirms none. */
static const char *request_mqtt_protocol(const struct http_exchange *x)
{
	return http_header_has(x, "Sec-WebSocket-Protocol", SLICE("mqtt")) ? "mqtt" : "mqttv3.1";
}

static void handshake_accept(struct http_exchange *x, bool is_leaf, bool is_mqtt)
{
	struct websocket_port *p = port_of(x);
	const struct conf_websocket *conf = &p->conf->websocket;
	const struct websocket_options options = {
		.is_compressed = conf->compression &&
				 http_header_has(x, "Sec-WebSocket-Extensions", SLICE("permessage-deflate")),
		.is_unmasked = http_header_has(x, "Nats-No-Masking", SLICE("true")),
	};
	/* Borrowed from the request, whose memory lasts until the end of this event. */
	const struct client_cookies cookies = { .user = request_cookie(x, conf->user_cookie),
		.pass = request_cookie(x, conf->pass_cookie),
		.token = request_cookie(x, conf->token_cookie),
		.jwt = request_cookie(x, conf->jwt_cookie) };
	struct io_addr peer;
	struct conn conn = { 0 };
	request_peer(x, &peer);
	for (size_t i = 0; i < conf->headers.count; i += 2)
		http_reply_header(x, conf->headers.at[i], slice_of_str(conf->headers.at[i + 1]));
	if (!http_upgrade_websocket(x, is_mqtt ? request_mqtt_protocol(x) : NULL, options, &conn, NULL, p->http.memory))
		return;
	conn_hold(&conn);
	if (is_leaf)
		p->on_leaf(p, &conn, &peer);
	else if (is_mqtt)
		p->on_mqtt(p, &conn, &peer, &cookies);
	else
		clients_accept_websocket(p->clients, &conn, &peer, &cookies);
	ASSERT(conn.state == CONN_CLOSED);
}

static void handshake(struct http_exchange *x)
{
	const struct websocket_port *p = port_of(x);
	const char *setting = origin_refusal(x, &p->conf->websocket);
	bool is_leaf = path_ends_with(x->path, SLICE("/leafnode")), is_mqtt = path_ends_with(x->path, SLICE("/mqtt"));
	if (setting)
		handshake_refuse(x, 403, "the origin of the page is refused by websocket.", setting);
	else if (is_mqtt && !p->on_mqtt)
		handshake_refuse(x, 404, "this server has no MQTT without ", "mqtt.port");
	else if (is_leaf && !p->on_leaf)
		handshake_refuse(x, 404, "this server accepts no leaf nodes without ", "leafnodes.port");
	else
		handshake_accept(x, is_leaf, is_mqtt);
}

void websocket_port_init(struct websocket_port *p, struct clients *clients, const struct conf *conf)
{
	static const struct http_route routes[] = { { "GET", "/", HTTP_ANYONE, 0, handshake, NULL, "" },
		{ "GET", "/{path...}", HTTP_ANYONE, 0, handshake, NULL, "" } };
	static const struct http_site site = { .routes = routes, .route_count = COUNT_OF(routes) };
	*p = (struct websocket_port) { .clients = clients, .conf = conf };
	http_init(&p->http, clients->net, &site, "");
	p->http.memory = clients->mem_quota;
}

void websocket_port_configure(struct websocket_port *p, struct tls_context *tls)
{
	const struct conf_websocket *conf = &p->conf->websocket;
	const struct conf_listen *advertise = &conf->advertise;
	http_set_tls(&p->http, tls);
	p->http.request_ns = conf->handshake_timeout_ns;
	clients_set_websocket(
		p->clients, &(struct client_websocket_options) {
				    .host = slice_of_str(advertise->host ? advertise->host : conf->listen.host),
				    .port = advertise->port ? advertise->port : p->http.addr.port,
				    .tls = tls,
				    .tls_verify = conf->tls.verify,
				    .auth_timeout_ns = conf->auth_timeout_ns,
				    .ping_interval_ns = conf->ping_interval_ns });
}
