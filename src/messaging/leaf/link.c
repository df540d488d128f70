/* SPDX-License-Identifier: Apache-2.0 */
/* link — private connections. The side that dials has a remote of its own, which no configuration names. */
#include "leaf_internal.h"
#include "thebes/base/release.h"
#include "thebes/tls_client.h"

enum { LINK_URLS_MAX = 16, LINK_PORT = 7422 };
#define LINK_TIMEOUT_NS SECONDS(3) /* of each step before the login */

struct leaf_link {
	struct leaf_remote *remote; /* owned */
	struct conf_leaf_remote conf;
	struct conf_leaf_url urls[LINK_URLS_MAX];
	struct leaf_remote_files files;
	struct buf hosts[LINK_URLS_MAX], account, user, password;
};

bool leaf_link_send(struct leaf *l, const struct leaf_link_msg *m)
{
	const struct leaf_msg out = { .subject = m->subject, .reply = m->reply, .payload = m->payload };
	ASSERT(l->state == LEAF_OPEN && l->is_private);
	if (!leaf_check_pending(l, conn_pending_bytes(&l->conn))) return false;
	leaf_write_msg(l, &out);
	return true;
}

bool leaf_link_is_congested(struct leaf *l)
{
	return conn_pending_bytes(&l->conn) > l->leafs->host.conf->max_pending_bytes / 4;
}

void link_on_message(struct leaf *l, const struct leaf_op *op)
{
	l->traffic.in_msgs++;
	l->traffic.in_bytes += op->payload.n;
	if (l->link_ops)
		l->link_ops->on_msg(l->link_arg, &(struct leaf_link_msg) { op->subject, op->reply, op->payload });
}

/* ---- accepting ---- */

void leafs_serve_links(struct leafs *s, struct leaf_link_service *service) { s->link_service = service; }

bool link_accept(struct leaf *l)
{
	struct leaf_link_service *service = l->leafs->link_service;
	l->link_arg = service && !l->is_bound ? service->accept(service, l, &l->session) : NULL;
	if (l->link_arg) l->link_ops = &service->ops;
	return l->link_arg != NULL;
}

/* ---- dialing ---- */

static bool link_url_parse(struct slice text, struct slice *host, struct conf_leaf_url *url)
{
	url->is_secure = slice_has_prefix(text, SLICE("tls://"));
	if (!url->is_secure && !slice_has_prefix(text, SLICE("nats-leaf://"))) return false;
	*host = text = slice_from(text, url->is_secure ? strlen("tls://") : strlen("nats-leaf://"));
	url->port = LINK_PORT;
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] <= ' ' || text.p[i] > '~' || strchr("@/?#", text.p[i])) return false;
	if (slice_find(text, ':') >= 0) return redial_address_split(text, host, &url->port);
	return text.n > 0 && text.n <= LEAF_NAME_BYTES_MAX;
}

/* Returns their number; 0 if one is invalid. */
static size_t link_urls_parse(struct slice text, struct slice *hosts, struct conf_leaf_url *urls)
{
	for (size_t count = 0; count < LINK_URLS_MAX;) {
		ptrdiff_t comma = slice_find(text, ',');
		if (!link_url_parse(comma < 0 ? text : slice_first(text, (size_t)comma), &hosts[count], &urls[count]))
			return 0;
		if (urls[count++].is_secure != urls[0].is_secure) return 0;
		if (comma < 0) return count;
		text = slice_from(text, (size_t)comma + 1);
	}
	return 0;
}

bool leaf_link_urls_are_valid(struct slice urls)
{
	return link_urls_parse(urls, (struct slice[LINK_URLS_MAX]) { 0 }, (struct conf_leaf_url[LINK_URLS_MAX]) { 0 }) >
	       0;
}

static const char *link_keep_text(struct buf *to, struct slice text)
{
	buf_append_slice(to, text);
	return text.n ? buf_str(to) : NULL;
}

struct leaf_link *leaf_link_new(
	struct leafs *s, const struct leaf_link_options *o, const struct leaf_link_ops *ops, void *arg)
{
	struct leaf_link *k = NEW(struct leaf_link);
	struct slice hosts[LINK_URLS_MAX];
	struct buf why = { 0 };
	const char *user = link_keep_text(&k->user, o->user), *password = link_keep_text(&k->password, o->password);
	k->conf = (struct conf_leaf_remote) { .urls = k->urls,
		.url_count = link_urls_parse(o->urls, hosts, k->urls),
		.account = link_keep_text(&k->account, o->account),
		.tls.timeout_ns = LINK_TIMEOUT_NS,
		.first_info_timeout_ns = LINK_TIMEOUT_NS,
		.dial_timeout_ns = LINK_TIMEOUT_NS };
	ASSERT(k->conf.url_count > 0);
	if (o->credentials.n) k->conf.credentials = "the credentials of the region"; /* no file is read for a link */
	buf_append_slice(&k->files.credentials, o->credentials);
	for (size_t i = 0; i < k->conf.url_count; i++) {
		k->urls[i].host = link_keep_text(&k->hosts[i], hosts[i]);
		k->urls[i].path = "";
		k->urls[i].user = user;
		k->urls[i].password = password;
	}
	if (k->urls->is_secure) k->files.tls = tls_client_context_new(o->ca, NULL, &why);
	k->conf.is_disabled = k->urls->is_secure && !k->files.tls;
	k->remote = remote_new(s, &k->conf);
	k->remote->files = &k->files;
	k->remote->link_ops = ops;
	k->remote->link_arg = arg;
	if (k->conf.is_disabled)
		buf_printf(&k->remote->redial.error, "the certificate authority is invalid: %s", buf_str(&why));
	buf_deinit(&why);
	return k;
}

void leaf_link_free(struct leaf_link *k)
{
	if (k->remote->leaf) k->remote->leaf->link_ops = NULL;
	remote_free(k->remote, "Remote Removed or Changed");
	tls_context_unref(k->files.tls);
	if (k->password.n) explicit_bzero(k->password.p, k->password.n);
	if (k->files.credentials.n) explicit_bzero(k->files.credentials.p, k->files.credentials.n);
	buf_deinit(&k->files.credentials);
	for (size_t i = 0; i < LINK_URLS_MAX; i++) buf_deinit(&k->hosts[i]);
	buf_deinit(&k->account);
	buf_deinit(&k->user);
	buf_deinit(&k->password);
	mem_free(k);
}

struct leaf *leaf_link_connection(const struct leaf_link *k)
{
	return k->remote->leaf && k->remote->leaf->state == LEAF_OPEN ? k->remote->leaf : NULL;
}

struct slice leaf_link_error(const struct leaf_link *k) { return buf_slice(&k->remote->redial.error); }
enum redial_failure leaf_link_failure(const struct leaf_link *k) { return k->remote->redial.failure; }
uint64_t leaf_link_input_ns(const struct leaf_link *k) { return k->remote->leaf->ping.input_ns; }

bool leaf_link_is_outdated(const struct leaf *l)
{
	return l && release_is_outdated(buf_slice(&l->other.thebes_version));
}

bool leaf_link_is_receiving(const struct leaf_link *k)
{
	const struct leaf *l = leaf_link_connection(k);
	return l && l->conn.in_count > 0;
}

void leaf_link_redial(struct leaf_link *k, const char *why)
{
	if (!k->remote->leaf) return;
	redial_note_error(&k->remote->redial, REDIAL_UNREACHABLE, "%s", why);
	leaf_close(k->remote->leaf, "Stale Connection");
}
