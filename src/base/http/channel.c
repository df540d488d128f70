/* SPDX-License-Identifier: Apache-2.0 */
/* Connections of the HTTP client, and their pool.
 *
 *   CONNECTING ──────────────────────────────> BUSY <──take / release──> IDLE
 *      │  ^                                     ^
 *      │  └── the next address ── TUNNELLING ───┘
 *      └── to a proxy: CONNECT ───────^
 *
 * A proxy that is given a name resolves it again, and may get an address that was never checked. So it is given the checked
 * address, unless the operator has decided otherwise (enum channel_route). */
#include "channel.h"

#include "proxy.h"
#include "thebes/dial.h"
#include "url.h"

#define CHANNEL_ATTEMPT_NS SECONDS(10) /* then the next address of the host is tried */
#define CHANNEL_AGE_NS_MAX SECONDS(60) /* so that a busy sink follows a change in DNS */
enum { CHANNELS_IDLE_MAX = 64, TUNNEL_HEAD_BYTES_MAX = 16 * 1024 };

#define NOT_ALLOWED "the server's setting outbound_allow does not allow this address"

enum channel_state { CHANNEL_CONNECTING, CHANNEL_TUNNELLING, CHANNEL_BUSY, CHANNEL_IDLE };
enum channel_route {
	ROUTE_DIRECT,
	ROUTE_PROXY_BY_ADDRESS, /* the proxy gets an address that outbound_allow has */
	ROUTE_PROXY_BY_NAME,    /* the URL is the operator's, or proxy_allow has the name */
	ROUTE_PROXY_UNLISTED, /* all addresses are open to users: the proxy gets the name, unless it has a special one */
};

struct http_channel {
	struct net *net; /* borrowed */
	struct http_channel_request request;
	enum channel_route route;
	enum channel_state state;
	const struct http_channel_ops *ops; /* borrowed, static */
	void *owner;                        /* NULL: idle, or freed when the conn is closed */
	struct conn conn;
	struct list link;      /* in net.idle_channels, the oldest first */
	struct io_timer timer; /* ends an attempt to tunnel, or the idle time */
	struct io_task start;
	uint64_t opened_ns, idle_until_ns;
	struct io_addr address; /* of the origin, if the route has one */
	/* connecting */
	unsigned proxy_status;     /* of a refused tunnel */
	struct net_lookup *lookup; /* borrowed while it runs, like `dial` */
	struct net_dial *dial;
	const char *proxy_url; /* borrowed from the environment */
	struct http_origin proxy;
	struct buf proxy_login;
	struct io_addr addrs[NET_ADDRS_MAX]; /* the allowed ones, for ROUTE_PROXY_BY_ADDRESS */
	unsigned addr_count, next_addr;
};

static const char *channel_proxy_url(const struct net *n, const struct http_channel_request *q)
{
	return q->is_direct ? NULL : http_proxy_find(&n->proxies, &q->origin);
}

static enum channel_route channel_route_choose(const struct net *n, const struct http_channel_request *q)
{
	if (!channel_proxy_url(n, q)) return ROUTE_DIRECT;
	if (q->is_trusted) return ROUTE_PROXY_BY_NAME;
	if (net_host_is_numeric(q->origin.host)) return ROUTE_PROXY_BY_ADDRESS;
	for (size_t i = 0; i < n->proxies.allowed_count; i++)
		if (http_hosts_match(slice_of_str(n->proxies.allowed[i]), &q->origin)) return ROUTE_PROXY_BY_NAME;
	return n->outbound.count == 0 && n->outbound.is_open_without_list ? ROUTE_PROXY_UNLISTED
									  : ROUTE_PROXY_BY_ADDRESS;
}

/* A proxy replaces Host by the host in the URL (RFC 9112 §3.2.2), so an address for a name needs a tunnel. */
static bool channel_needs_tunnel(const struct http_channel *ch)
{
	const struct http_origin *o = &ch->request.origin;
	return ch->route != ROUTE_DIRECT &&
	       (o->is_secure || (ch->route == ROUTE_PROXY_BY_ADDRESS && !net_host_is_numeric(o->host)));
}

bool http_channel_is_forwarded(const struct http_channel *ch, struct buf *headers)
{
	if (ch->route == ROUTE_DIRECT || channel_needs_tunnel(ch)) return false;
	if (headers) buf_append_slice(headers, buf_slice(&ch->proxy_login));
	return true;
}

struct conn *http_channel_conn(struct http_channel *ch) { return &ch->conn; }

/* ---- the end ---- */

static void channel_free(struct http_channel *ch)
{
	buf_deinit(&ch->proxy_login);
	mem_free(ch);
}

static void channel_close(struct http_channel *ch)
{
	ch->owner = NULL;
	io_timer_stop(ch->net->io, &ch->timer);
	list_remove_if_linked(&ch->link);
	list_remove_if_linked(&ch->start.link);
	if (ch->lookup) net_lookup_cancel(ch->lookup);
	if (ch->dial) net_dial_cancel(ch->dial);
	if (ch->conn.state == CONN_NEW)
		channel_free(ch);
	else if (conn_is_open(&ch->conn))
		conn_close(&ch->conn);
}

/* May free `ch`, unless it has a conn. */
static void printf_like(3, 4) channel_fail(struct http_channel *ch, enum err e, const char *format, ...)
{
	struct buf why = { 0 };
	va_list args;
	va_start(args, format);
	buf_vprintf(&why, format, args);
	va_end(args);
	ch->ops->on_end(ch->owner, e, buf_str(&why));
	buf_deinit(&why);
}

unsigned http_channel_proxy_status(const struct http_channel *ch) { return ch->proxy_status; }

/* ---- the pool ---- */

static struct http_channel *channel_of(struct list *link) { return CONTAINER_OF(link, struct http_channel, link); }

void http_channel_release(struct http_channel *ch, uint64_t idle_ns)
{
	struct net *n = ch->net;
	uint64_t now_ns = io_now_ns(n->io);
	size_t idle_count = 0;
	if (idle_ns == 0 || !conn_is_open(&ch->conn) || now_ns - ch->opened_ns >= CHANNEL_AGE_NS_MAX) {
		channel_close(ch);
		return;
	}
	ASSERT(ch->state == CHANNEL_BUSY);
	LIST_EACH (at, &n->idle_channels) idle_count++;
	if (idle_count == CHANNELS_IDLE_MAX) channel_close(channel_of(list_first(&n->idle_channels)));
	ch->owner = NULL;
	ch->state = CHANNEL_IDLE;
	ch->idle_until_ns = now_ns + idle_ns;
	list_push_back(&n->idle_channels, &ch->link);
	io_timer_start(n->io, &ch->timer, idle_ns);
}

/* The conn has a reference to its TLS context, so no other context can have that address. */
static bool channel_can_serve(
	const struct http_channel *ch, const struct http_channel_request *q, enum channel_route route)
{
	const struct http_channel_request *own = &ch->request;
	if (ch->route != route || own->tls != q->tls || own->memory != q->memory || own->is_trusted != q->is_trusted ||
		own->origin.is_secure != q->origin.is_secure || own->origin.port != q->origin.port ||
		strcmp(own->origin.host, q->origin.host) != 0)
		return false;
	if (io_now_ns(ch->net->io) >= ch->idle_until_ns) return false; /* the timer is late */
	bool is_checked = !q->is_trusted && (route == ROUTE_DIRECT || route == ROUTE_PROXY_BY_ADDRESS);
	return !is_checked || net_is_allowed(&ch->net->outbound, ch->address.host);
}

struct http_channel *http_channel_take(
	struct net *n, const struct http_channel_request *q, const struct http_channel_ops *ops, void *owner)
{
	enum channel_route route = channel_route_choose(n, q);
	/* The newest is the least likely to be closed by its peer, and surplus ones expire. */
	for (struct list *at = n->idle_channels.prev; at != &n->idle_channels; at = at->prev) {
		struct http_channel *ch = channel_of(at);
		if (!channel_can_serve(ch, q, route)) continue;
		list_remove(at);
		io_timer_stop(n->io, &ch->timer);
		ch->state = CHANNEL_BUSY;
		ch->ops = ops;
		ch->owner = owner;
		return ch;
	}
	return NULL;
}

void http_fetch_close_idle(struct net *n)
{
	LIST_EACH_SAFE (at, &n->idle_channels) channel_close(channel_of(at));
}

/* ---- connecting ---- */

static void channel_dial(struct http_channel *ch);

static void channel_begin_service(struct http_channel *ch)
{
	const char *name = ch->request.origin.host;
	ch->state = CHANNEL_BUSY;
	io_timer_stop(ch->net->io, &ch->timer);
	if (ch->request.origin.is_secure) conn_secure_as_client(&ch->conn, ch->request.tls, &name, 1);
	ch->ops->on_ready(ch->owner);
}

static void channel_begin_tunnel(struct http_channel *ch)
{
	const char *host = ch->route == ROUTE_PROXY_BY_ADDRESS ? ch->address.host : ch->request.origin.host;
	struct buf target = { 0 }, head = { 0 };
	buf_printf(&target, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, ch->request.origin.port);
	buf_printf(&head, "CONNECT %s HTTP/1.1\r\nHost: %s\r\n%s\r\n", buf_str(&target), buf_str(&target),
		buf_str(&ch->proxy_login));
	ch->state = CHANNEL_TUNNELLING;
	if (ch->next_addr < ch->addr_count) io_timer_start(ch->net->io, &ch->timer, CHANNEL_ATTEMPT_NS);
	conn_write(&ch->conn, buf_slice(&head));
	buf_deinit(&target);
	buf_deinit(&head);
}

/* The attempt begins when the conn is closed. */
static void channel_try_next_address(struct http_channel *ch)
{
	ch->state = CHANNEL_CONNECTING;
	io_timer_stop(ch->net->io, &ch->timer);
	conn_close(&ch->conn);
}

static const char *tunnel_hint(const struct http_channel *ch, unsigned status)
{
	if (status == 401 || status == 407) return " (check the login in the URL of the proxy)";
	bool hides_name = ch->route == ROUTE_PROXY_BY_ADDRESS && !net_host_is_numeric(ch->request.origin.host);
	return status == 403 && hides_name ? " (it was given the address; see the server's setting proxy_allow)" : "";
}

/* Returns the bytes consumed. Of a refusal only the status is shown: its text may repeat the login. */
static size_t channel_read_tunnel(struct http_channel *ch, struct slice in)
{
	for (size_t used = 0;;) {
		struct slice left = slice_from(in, used);
		size_t head_bytes = http_head_bytes(slice_first(left, TUNNEL_HEAD_BYTES_MAX));
		unsigned status = http_head_status(left);
		if (status >= 500 && ch->next_addr < ch->addr_count) {
			channel_try_next_address(ch);
		} else if (status >= 300) {
			ch->proxy_status = status;
			channel_fail(ch, ERR_REFUSED, "the proxy refuses the connection with HTTP status %u%s", status,
				tunnel_hint(ch, status));
		} else if (head_bytes ? status == 0 : left.n >= TUNNEL_HEAD_BYTES_MAX) {
			channel_fail(ch, ERR_PARSE, "the response of the proxy is not valid HTTP");
		} else if (head_bytes && status < 200) {
			used += head_bytes;
			continue;
		} else if (head_bytes) {
			channel_begin_service(ch);
		}
		return used + head_bytes;
	}
}

static size_t channel_on_data(struct conn *c, const uint8_t *p, size_t n)
{
	struct http_channel *ch = CONTAINER_OF(c, struct http_channel, conn);
	if (ch->state == CHANNEL_TUNNELLING) return channel_read_tunnel(ch, slice_of(p, n));
	if (ch->state == CHANNEL_BUSY) return ch->ops->on_data(ch->owner, slice_of(p, n));
	channel_close(ch); /* no request has asked for these bytes */
	return n;
}

static void channel_on_end(struct conn *c, enum conn_end why)
{
	struct http_channel *ch = CONTAINER_OF(c, struct http_channel, conn);
	if (ch->state == CHANNEL_IDLE)
		channel_close(ch);
	else if (ch->state == CHANNEL_TUNNELLING)
		channel_fail(ch, ERR_RESET, "the proxy has ended the connection without a response");
	else if (why == CONN_END_TLS)
		channel_fail(ch, ERR_RESET, "TLS failed: %s", conn_tls_error(c));
	else
		channel_fail(ch, why == CONN_END_EOF ? ERR_EOF : ERR_RESET,
			"the connection ended before the response was complete");
}

static void channel_on_closed(struct conn *c)
{
	struct http_channel *ch = CONTAINER_OF(c, struct http_channel, conn);
	if (!ch->owner) {
		channel_free(ch);
		return;
	}
	ASSERT(ch->state == CHANNEL_CONNECTING);
	ch->conn = (struct conn) { 0 };
	channel_dial(ch);
}

static void channel_on_timer(struct io_timer *t)
{
	struct http_channel *ch = CONTAINER_OF(t, struct http_channel, timer);
	if (ch->state == CHANNEL_IDLE)
		channel_close(ch);
	else
		channel_try_next_address(ch);
}

static void channel_dial_done(void *arg, enum err e, struct io_stream *s)
{
	static const struct conn_ops ops = {
		.on_data = channel_on_data, .on_end = channel_on_end, .on_closed = channel_on_closed
	};
	struct http_channel *ch = arg;
	ch->dial = NULL;
	if (e != OK) {
		channel_fail(ch, e, "%s%s", ch->route == ROUTE_DIRECT ? "" : "the proxy cannot be reached: ",
			e == ERR_DENIED ? NOT_ALLOWED : err_text(e));
		return;
	}
	if (ch->route == ROUTE_DIRECT) io_stream_peer(s, &ch->address);
	ch->opened_ns = io_now_ns(ch->net->io);
	conn_open(&ch->conn, ch->net, s, &ops, ch->request.memory);
	diag_count(ch->net->diag, COUNTER_http_connections_opened);
	if (channel_needs_tunnel(ch))
		channel_begin_tunnel(ch);
	else
		channel_begin_service(ch);
}

static void channel_dial(struct http_channel *ch)
{
	bool has_proxy = ch->route != ROUTE_DIRECT;
	const struct http_origin *peer = has_proxy ? &ch->proxy : &ch->request.origin;
	const struct net_target to = { peer->host, peer->port, has_proxy || ch->request.is_trusted,
		CHANNEL_ATTEMPT_NS };
	if (ch->route == ROUTE_PROXY_BY_ADDRESS) ch->address = ch->addrs[ch->next_addr++];
	ch->dial = net_dial(ch->net, &to, channel_dial_done, ch);
}

static void channel_lookup_done(void *arg, enum err e, const struct io_addr *addrs, unsigned count)
{
	struct http_channel *ch = arg;
	bool is_by_address = ch->route == ROUTE_PROXY_BY_ADDRESS;
	unsigned allowed = 0;
	ch->lookup = NULL;
	for (unsigned i = 0; i < count; i++)
		if (net_is_allowed(&ch->net->outbound, addrs[i].host)) ch->addrs[allowed++] = addrs[i];
	ch->addr_count = is_by_address ? allowed : 0;
	if (e != OK && is_by_address)
		channel_fail(ch, e,
			"%s (a name that only the proxy resolves belongs in the server's setting proxy_allow)",
			err_text(e));
	else if (is_by_address ? allowed == 0 : allowed < count)
		channel_fail(ch, ERR_DENIED, NOT_ALLOWED);
	else
		channel_dial(ch);
}

static void channel_start(struct io_task *t)
{
	struct http_channel *ch = CONTAINER_OF(t, struct http_channel, start);
	const struct http_origin *o = &ch->request.origin;
	if (ch->proxy_url && !http_proxy_parse(slice_of_str(ch->proxy_url), &ch->proxy, &ch->proxy_login))
		channel_fail(ch, ERR_REFUSED, "%s", http_proxy_fault(o->is_secure));
	else if (ch->route == ROUTE_DIRECT || ch->route == ROUTE_PROXY_BY_NAME)
		channel_dial(ch);
	else
		ch->lookup = net_lookup(ch->net, o->host, o->port, channel_lookup_done, ch);
}

struct http_channel *http_channel_open(
	struct net *n, const struct http_channel_request *q, const struct http_channel_ops *ops, void *owner)
{
	struct http_channel *ch = NEW(struct http_channel);
	ASSERT(q->origin.is_secure == (q->tls != NULL));
	*ch = (struct http_channel) { .net = n,
		.request = *q,
		.route = channel_route_choose(n, q),
		.proxy_url = channel_proxy_url(n, q),
		.ops = ops,
		.owner = owner,
		.timer.fire = channel_on_timer,
		.start.run = channel_start };
	io_defer(n->io, &ch->start);
	return ch;
}
