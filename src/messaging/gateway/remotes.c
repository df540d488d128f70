/* SPDX-License-Identifier: Apache-2.0 */
/* remotes — the other clusters: dials their addresses in turn, and discovers more of both. A cluster becomes known by the
 * configuration, by dialing this node, by the gossip of another cluster, or by a notice of another node. */
#include "gateway_internal.h"

#include "thebes/backoff.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

#define DIAL_NS SECONDS(2)
#define NEXT_ADDRESS_NS MILLIS(50)
#define DISCOVERED_RETRY_NS SECONDS(3600)
enum { GATEWAY_CLUSTERS_MAX = 256, GATEWAY_LEARNED_URLS_MAX = 64 };

/* ---- addresses ---- */

static size_t remote_listed_count(const struct gateway_remote *r) { return r->conf ? r->conf->url_count : 0; }

/* Returns the address with this index, or the end of all for url_count. */
static const char *remote_url(const struct gateway_remote *r, size_t index)
{
	const char *text = (const char *)r->urls.p;
	for (; index > 0; index--) text += strlen(text) + 1;
	return text;
}

static void remote_forget_learned(struct gateway_remote *r)
{
	r->url_count = remote_listed_count(r);
	r->urls.n = r->url_count ? (size_t)(remote_url(r, r->url_count) - remote_url(r, 0)) : 0;
}

static bool url_is_valid(struct slice url)
{
	struct slice host;
	uint16_t port;
	return gateway_name_is_word(url) && redial_address_split(url, &host, &port);
}

/* The addresses of a full list may all be outdated, and the connection to that cluster will name the current ones. */
static void remote_learn_url(struct gateway_remote *r, struct slice url)
{
	const char *known = (const char *)r->urls.p;
	if (!url_is_valid(url)) return;
	for (size_t i = 0; i < r->url_count; i++, known += strlen(known) + 1)
		if (slice_eq_str(url, known)) return;
	if (r->url_count == remote_listed_count(r) + GATEWAY_LEARNED_URLS_MAX) remote_forget_learned(r);
	buf_append_slice(&r->urls, url);
	buf_append_byte(&r->urls, 0);
	r->url_count++;
}

/* ---- attempts ---- */

static void remote_release(struct gateway_remote *r, const char *reason)
{
	if (r->outbound) {
		r->outbound->remote = NULL;
		gateway_close_flushed(r->outbound, reason);
	}
	router_unsubscribe(&r->notice);
	redial_deinit(&r->redial);
	buf_deinit(&r->name);
	buf_deinit(&r->urls);
	list_remove(&r->link);
	r->gateways->remote_count--;
	mem_free(r);
}

static bool remote_has_inbound(const struct gateway_remote *r)
{
	LIST_EACH (at, &r->gateways->inbound)
		if (slice_eq(buf_slice(&CONTAINER_OF(at, struct gateway, link_by_inbound)->other.cluster),
			    buf_slice(&r->name)))
			return true;
	return false;
}

static bool remote_is_given_up(const struct gateway_remote *r)
{
	int64_t retries = gateways_conf(r->gateways)->connect_retries;
	if (r->conf || remote_has_inbound(r)) return false;
	return retries > 0 ? r->failures / r->url_count > (uint64_t)retries
			   : io_now_ns(r->gateways->io) - r->redial.down_since_ns > DISCOVERED_RETRY_NS;
}

/* Only the operator's own addresses are exempt from outbound_allow: the node sends its password to the others too. */
static void remote_attempt(struct io_timer *t)
{
	struct gateway_remote *r = CONTAINER_OF(t, struct gateway_remote, redial.timer);
	struct slice host;
	ASSERT(!r->outbound && r->url_count > 0);
	router_unsubscribe(&r->notice);
	if (remote_is_given_up(r)) {
		diag_line(r->gateways->diag, DIAG_INFO, "The discovered cluster %s is not dialed any more",
			buf_str(&r->name));
		remote_release(r, "");
		return;
	}
	r->url_at = r->turn++ % r->url_count;
	bool is_listed = r->url_at < remote_listed_count(r);
	if (is_listed) {
		host = slice_of_str(r->conf->urls[r->url_at].host);
		r->redial.port = r->conf->urls[r->url_at].port;
	} else {
		bool is_valid = redial_address_split(slice_of_str(remote_url(r, r->url_at)), &host, &r->redial.port);
		ASSERT(is_valid);
	}
	buf_clear(&r->redial.host);
	buf_append_slice(&r->redial.host, host);
	redial_connect(&r->redial, is_listed, DIAL_NS);
}

/* May run inside a delivery. The long pause follows each round over all addresses. */
void remote_on_gateway_closed(struct gateway_remote *r, const char *reason, bool was_open)
{
	struct gateways *s = r->gateways;
	uint64_t now = io_now_ns(s->io), pause_ns = NEXT_ADDRESS_NS;
	r->outbound = NULL;
	redial_note_error(&r->redial, REDIAL_UNREACHABLE, "%s", reason);
	if (was_open) {
		bool was_short = now - r->redial.down_since_ns < SECONDS(1);
		r->redial.down_since_ns = now;
		redial_wait(&r->redial, was_short ? SECONDS(1) : pause_ns);
		return;
	}
	diag_line(s->diag, redial_log_level(&r->redial), "Error connecting to gateway \"%s\" at %s; it is tried again",
		buf_str(&r->name), buf_str(&r->redial.error));
	if (++r->failures % r->url_count == 0)
		pause_ns = backoff_delay(gateways_conf(s)->connect_backoff ? r->failures / r->url_count - 1 : 0,
			SECONDS(1), SECONDS(30));
	redial_wait(&r->redial, pause_ns);
}

static void remote_on_dialed(struct redial *d, struct io_stream *stream)
{
	struct gateway_remote *r = CONTAINER_OF(d, struct gateway_remote, redial);
	if (stream)
		handshake_dialed(r, stream);
	else
		remote_on_gateway_closed(r, "", false);
}

void remote_hurry(struct gateway_remote *r)
{
	if (r && io_timer_is_armed(&r->redial.timer)) io_timer_start(r->gateways->io, &r->redial.timer, 0);
}

/* The caller adds an address. */
static struct gateway_remote *remote_add(struct gateways *s, struct slice name, const struct conf_gateway_remote *conf)
{
	struct gateway_remote *r = NEW(struct gateway_remote);
	*r = (struct gateway_remote) {
		.gateways = s, .conf = conf, .turn = (uint32_t)io_random_u64(s->io), .notice.sink = &s->idle_sink
	};
	buf_append_slice(&r->name, name);
	redial_init(&r->redial, s->host.net, remote_attempt, remote_on_dialed);
	list_push_back(&s->remotes, &r->link);
	s->remote_count++;
	io_timer_start(s->io, &r->redial.timer, 0);
	return r;
}

struct gateway_remote *remotes_find(const struct gateways *s, struct slice name)
{
	LIST_EACH (at, &s->remotes) {
		struct gateway_remote *r = CONTAINER_OF(at, struct gateway_remote, link);
		if (slice_eq(buf_slice(&r->name), name)) return r;
	}
	return NULL;
}

struct gateway *remotes_find_open(const struct gateways *s, struct slice name)
{
	const struct gateway_remote *r = remotes_find(s, name);
	return r && r->outbound && r->outbound->state == GATEWAY_OPEN ? r->outbound : NULL;
}

/* ---- discovery ---- */

static const struct conf_gateway_remote *remotes_find_listed(const struct gateways *s, struct slice name)
{
	const struct conf_gateway *c = gateways_conf(s);
	for (size_t i = 0; i < c->remote_count; i++)
		if (slice_eq_str(name, c->remotes[i].name)) return &c->remotes[i];
	return NULL;
}

bool remotes_reject(const struct gateways *s, struct slice name)
{
	return gateways_conf(s)->rejects_unknown && !remotes_find_listed(s, name);
}

static void remotes_learn(struct gateways *s, struct slice name, struct slice url)
{
	if (!url_is_valid(url) || !gateway_name_is_word(name) || slice_eq_str(name, gateways_conf(s)->name)) return;
	struct gateway_remote *r = remotes_find(s, name);
	if (!r && remotes_reject(s, name)) return;
	if (!r && s->remote_count >= GATEWAY_CLUSTERS_MAX) {
		diag_warn_seldom(s->diag,
			"Cluster %.*s gets no messages from this node: it has gateways to %d clusters", SLICE_FMT(name),
			GATEWAY_CLUSTERS_MAX);
	} else if (!r) {
		diag_line(s->diag, DIAG_INFO, "Discovered cluster %.*s at %.*s", SLICE_FMT(name), SLICE_FMT(url));
		r = remote_add(s, name, NULL);
	}
	if (r) remote_learn_url(r, url);
}

void remotes_discover(struct gateways *s, struct slice name, const json_t *urls, bool is_complete)
{
	struct gateway_remote *r = remotes_find(s, name);
	/* A connected cluster names its nodes itself, and others may know outdated ones. */
	if (!is_complete && remotes_find_open(s, name)) return;
	if (r && is_complete && url_is_valid(json_slice(json_array_get(urls, 0)))) remote_forget_learned(r);
	if (json_array_size(urls) > GATEWAY_LEARNED_URLS_MAX)
		diag_warn_seldom(s->diag, "Cluster %.*s has %zu addresses: only %d of them are dialed",
			SLICE_FMT(slice_first(name, GATEWAY_NAME_BYTES_MAX)), json_array_size(urls),
			GATEWAY_LEARNED_URLS_MAX);
	for (size_t i = 0; i < json_array_size(urls) && i < GATEWAY_LEARNED_URLS_MAX; i++)
		remotes_learn(s, name, json_slice(json_array_get(urls, i)));
}

/* The text of a notice is the name in hex, a dot, and the address. */
void remotes_on_notices(struct io_timer *t)
{
	struct gateways *s = CONTAINER_OF(t, struct gateways, clusters.timer);
	struct buf name = { 0 };
	LIST_EACH (at, &s->clusters.texts) {
		struct slice text = CONTAINER_OF(at, struct notice, link)->text;
		ptrdiff_t dot = slice_find(text, '.');
		buf_clear(&name);
		if (dot > 0 && hex_decode(&name, slice_first(text, (size_t)dot)) &&
			!remotes_find_open(s, buf_slice(&name)))
			remotes_learn(s, buf_slice(&name), slice_from(text, (size_t)dot + 1));
	}
	buf_deinit(&name);
}

static void remote_gossip(const struct gateway_remote *r, struct gateway *to)
{
	struct buf b = { 0 };
	if (!r->outbound || r->outbound->state != GATEWAY_OPEN) return;
	if (slice_eq(buf_slice(&r->name), buf_slice(&to->other.cluster))) return;
	gateway_command_begin(&b, COMMAND_GOSSIP, buf_slice(&r->name));
	json_begin_array(&b, "gateway_urls");
	for (size_t i = 0; i < r->url_count && i < GATEWAY_LEARNED_URLS_MAX; i++)
		json_put_str(&b, NULL, remote_url(r, i));
	json_end_array(&b);
	gateway_send_json(to, &b);
}

static void remote_gossip_to_all(const struct gateway_remote *r)
{
	LIST_EACH (at, &r->gateways->inbound) remote_gossip(r, CONTAINER_OF(at, struct gateway, link_by_inbound));
}

void remotes_gossip(struct gateways *s, struct gateway *to)
{
	LIST_EACH (at, &s->remotes) {
		const struct gateway_remote *r = CONTAINER_OF(at, struct gateway_remote, link);
		if (to)
			remote_gossip(r, to);
		else
			remote_gossip_to_all(r);
	}
}

void remote_on_gateway_open(struct gateway_remote *r)
{
	struct buf text = { 0 };
	const char *host = buf_str(&r->redial.host);
	redial_note_success(&r->redial);
	r->redial.down_since_ns = io_now_ns(r->gateways->io);
	r->failures = 0;
	hex_encode(&text, buf_slice(&r->name));
	buf_printf(&text, strchr(host, ':') ? ".[%s]:%u" : ".%s:%u", host, r->redial.port);
	notices_post(&r->gateways->clusters, &r->notice, buf_slice(&text));
	buf_deinit(&text);
	remote_gossip_to_all(r);
}

/* ---- the configuration ---- */

static void remote_add_listed(struct gateways *s, const struct conf_gateway_remote *conf)
{
	struct gateway_remote *r = remote_add(s, slice_of_str(conf->name), conf);
	for (const struct conf_leaf_url *url = conf->urls; url < conf->urls + conf->url_count; url++) {
		buf_printf(&r->urls, strchr(url->host, ':') ? "[%s]:%u" : "%s:%u", url->host, url->port);
		buf_append_byte(&r->urls, 0);
	}
	r->url_count = conf->url_count;
}

static bool remote_is_still_listed(const struct gateway_remote *r)
{
	const struct conf_gateway_remote *listed = remotes_find_listed(r->gateways, buf_slice(&r->name));
	return listed && conf_gateway_remote_is_same(r->conf, listed);
}

bool remotes_have_lost_entry(const struct gateways *s)
{
	LIST_EACH (at, &s->remotes) {
		const struct gateway_remote *r = CONTAINER_OF(at, struct gateway_remote, link);
		if (r->conf && !remote_is_still_listed(r)) return true;
	}
	return false;
}

void remotes_follow_conf(struct gateways *s)
{
	const struct conf_gateway *c = gateways_conf(s);
	ASSERT(s->files.remote_count == c->remote_count);
	LIST_EACH_SAFE (at, &s->remotes) {
		struct gateway_remote *r = CONTAINER_OF(at, struct gateway_remote, link);
		const struct conf_gateway_remote *listed = remotes_find_listed(s, buf_slice(&r->name));
		if (r->conf ? remote_is_still_listed(r) : !listed && !c->rejects_unknown)
			r->conf = listed;
		else
			remote_release(r, "its entry in gateway.gateways has changed");
	}
	for (size_t i = 0; i < c->remote_count; i++)
		if (!remotes_find(s, slice_of_str(c->remotes[i].name))) remote_add_listed(s, &c->remotes[i]);
	LIST_EACH_SAFE (at, &s->inbound) {
		struct gateway *g = CONTAINER_OF(at, struct gateway, link_by_inbound);
		if (remotes_reject(s, buf_slice(&g->other.cluster)))
			gateway_close(g, "its cluster is no longer listed");
	}
}

void remotes_close(struct gateways *s, const char *reason)
{
	LIST_EACH_SAFE (at, &s->remotes) remote_release(CONTAINER_OF(at, struct gateway_remote, link), reason);
}
