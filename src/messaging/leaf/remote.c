/* SPDX-License-Identifier: Apache-2.0 */
/* remote — dials the configured addresses of a remote in turn, and those that its hub has named. */
#include "leaf_internal.h"

#include "thebes/json.h"

enum { LEARNED_MAX = 64 };

static void remote_log_error(struct leaf_remote *r)
{
	diag_line(r->leafs->diag, redial_log_level(&r->redial),
		"Error trying to connect as leafnode for account %s to %s; it is tried again",
		r->conf->account ? r->conf->account : "$G", buf_str(&r->redial.error));
}

static void remote_retry(struct leaf_remote *r)
{
	struct leafs *s = r->leafs;
	uint64_t ns = r->pause_ns ? r->pause_ns : leafs_conf(s)->reconnect_ns;
	r->pause_ns = 0;
	if (!s->is_closed) redial_wait(&r->redial, ns);
}

void remote_on_closed(struct leaf_remote *r, const char *reason, bool was_open)
{
	r->leaf = NULL;
	redial_note_error(&r->redial, REDIAL_UNREACHABLE, "%s", reason);
	if (was_open)
		r->redial.down_since_ns = io_now_ns(r->leafs->io);
	else if (!r->leafs->is_closed)
		remote_log_error(r);
	remote_retry(r);
}

static void remote_on_stream(struct redial *d, struct io_stream *stream)
{
	struct leaf_remote *r = CONTAINER_OF(d, struct leaf_remote, redial);
	if (stream)
		solicit_start(r, stream);
	else
		remote_on_closed(r, "", false);
}

/* ---- addresses ---- */

static bool remote_has_address(const struct leaf_remote *r, struct slice host, uint16_t port)
{
	for (size_t i = 0; i < r->conf->url_count; i++)
		if (r->conf->urls[i].port == port && slice_eq_str(host, r->conf->urls[i].host)) return true;
	return false;
}

void remote_learn_urls(struct leaf_remote *r, const json_t *urls)
{
	if (json_array_size(urls) == 0 || r->conf->ignores_discovered || r->url->is_websocket) return;
	buf_clear(&r->learned);
	r->learned_count = 0;
	r->learned_from = (size_t)(r->url - r->conf->urls);
	for (size_t i = 0; i < json_array_size(urls); i++) {
		const json_t *url = json_array_get(urls, i);
		struct slice text = json_slice(url), host;
		uint16_t port;
		if (!redial_address_split(text, &host, &port) || remote_has_address(r, host, port)) continue;
		if (r->learned_count == LEARNED_MAX) {
			diag_warn_seldom(r->leafs->diag, "A hub names %zu addresses: only %d of them are dialed",
				json_array_size(urls), LEARNED_MAX);
			return;
		}
		buf_append_slice(&r->learned, text);
		buf_append_byte(&r->learned, 0);
		r->learned_count++;
	}
}

static void remote_choose_address(struct leaf_remote *r)
{
	size_t at = r->turn++ % (r->conf->url_count + r->learned_count);
	r->url = &r->conf->urls[at < r->conf->url_count ? at : r->learned_from];
	struct slice host = slice_of_str(r->url->host);
	r->redial.port = r->url->port;
	if (at >= r->conf->url_count) {
		const char *text = (const char *)r->learned.p;
		for (; at > r->conf->url_count; at--) text += strlen(text) + 1;
		bool is_valid = redial_address_split(slice_of_str(text), &host, &r->redial.port);
		ASSERT(is_valid);
	}
	buf_clear(&r->redial.host);
	buf_append_slice(&r->redial.host, host);
}

static void remote_dial(struct io_timer *t)
{
	struct leaf_remote *r = CONTAINER_OF(t, struct leaf_remote, redial.timer);
	if (r->was_dialed) reread_start(r);
	r->was_dialed = true;
	remote_choose_address(r);
	redial_connect(&r->redial, !r->link_ops,
		r->conf->dial_timeout_ns ? r->conf->dial_timeout_ns : leafs_conf(r->leafs)->dial_timeout_ns);
}

/* ---- the configuration ---- */

struct leaf_remote *remote_new(struct leafs *s, const struct conf_leaf_remote *conf)
{
	struct leaf_remote *r = NEW(struct leaf_remote);
	*r = (struct leaf_remote) { .leafs = s,
		.conf = conf,
		.url = conf->urls,
		.turn = conf->keeps_order ? 0 : io_random_u64(s->io) % conf->url_count };
	list_push_back(&s->dialing, &r->link);
	redial_init(&r->redial, s->host.net, remote_dial, remote_on_stream);
	if (!conf->is_disabled) io_timer_start(s->io, &r->redial.timer, 0);
	return r;
}

void remote_free(struct leaf_remote *r, const char *reason)
{
	if (!r) return;
	if (r->leaf) {
		r->leaf->remote = NULL;
		leaf_close_flushed(r->leaf, reason);
	}
	list_remove(&r->link);
	reread_abandon(r);
	redial_deinit(&r->redial);
	buf_deinit(&r->learned);
	mem_free(r);
}

/* Removes and returns a remote that has the same settings; NULL if there is none. */
static struct leaf_remote *remotes_take(struct leafs *s, const struct conf_leaf_remote *conf)
{
	for (size_t i = 0; i < s->remote_count; i++) {
		struct leaf_remote *r = s->remotes[i];
		if (!r || !conf_leaf_remote_is_same(r->conf, conf)) continue;
		s->remotes[i] = NULL;
		r->url = conf->urls + (r->url - r->conf->urls);
		r->conf = conf;
		return r;
	}
	return NULL;
}

void remotes_update(struct leafs *s)
{
	const struct conf_leaf *c = leafs_conf(s);
	struct leaf_remote **fresh = mem_zalloc((c->remote_count + 1) * sizeof(struct leaf_remote *));
	ASSERT(s->files.remote_count == c->remote_count);
	for (size_t i = 0; i < c->remote_count; i++) {
		fresh[i] = remotes_take(s, &c->remotes[i]);
		if (!fresh[i]) fresh[i] = remote_new(s, &c->remotes[i]);
		reread_abandon(fresh[i]);
		fresh[i]->files = &s->files.remotes[i];
		if (fresh[i]->leaf) conn_recheck_peer(&fresh[i]->leaf->conn, fresh[i]->files->tls);
	}
	for (size_t i = 0; i < s->remote_count; i++) remote_free(s->remotes[i], "Remote Removed or Changed");
	mem_free(s->remotes);
	s->remotes = fresh;
	s->remote_count = c->remote_count;
}

void remotes_free(struct leafs *s)
{
	for (size_t i = 0; i < s->remote_count; i++) remote_free(s->remotes[i], "Server Shutdown");
	mem_free(s->remotes);
	s->remotes = NULL;
	s->remote_count = 0;
}

size_t remote_rank(const struct leaf_remote *r)
{
	size_t rank = 0;
	for (const struct conf_leaf_remote *c = leafs_conf(r->leafs)->remotes; c != r->conf; c++)
		rank += slice_eq(slice_of_str(c->account), slice_of_str(r->conf->account));
	return rank;
}

bool leafs_remote(const struct leafs *s, size_t index, struct leaf_remote_facts *out)
{
	if (!s || index >= s->remote_count) return false;
	const struct leaf_remote *r = s->remotes[index];
	bool is_connected = r->leaf && r->leaf->state == LEAF_OPEN;
	*out = (struct leaf_remote_facts) { .conf = r->conf,
		.tls = r->files->tls,
		.is_connected = is_connected,
		.down_ns = is_connected ? 0 : io_now_ns(s->io) - r->redial.down_since_ns,
		.error = is_connected ? SLICE_NULL : buf_slice(&r->redial.error) };
	return true;
}
