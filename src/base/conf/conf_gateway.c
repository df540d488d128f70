/* SPDX-License-Identifier: Apache-2.0 */
/* conf_gateway — the gateway block: its list of clusters, its checks, and the comparisons for a reload. */
#include "conf_table.h"

enum { GATEWAY_PORT = 7222, GATEWAYS_LISTED_MAX = 256, GATEWAY_NAME_MAX = 256 };

/* ---- readers ---- */

void conf_read_gateway_listen(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	bool is_port = strcmp(row->name, "port") == 0;
	if (is_port && m->value->kind != CONF_KIND_INT)
		conf_expected(r, m, row->expects);
	else if (!is_port || m->value->integer != 0)
		(void)conf_read_listen(r, m, &((struct conf *)base)->gateway.listen, GATEWAY_PORT);
}

void conf_read_gateway_advertise(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	(void)row;
	if (m->value->kind != CONF_KIND_STRING || *m->value->text)
		conf_read_advertise(r, m, &((struct conf *)base)->gateway.advertise);
}

void conf_read_gateway_urls(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_gateway_remote *remote = base;
	conf_read_urls(r, row, m, GATEWAY_PORT, &remote->urls, &remote->url_count);
}

void conf_read_gateway_remote_tls(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_tls *tls = &((struct conf_gateway_remote *)base)->tls;
	tls->is_on = tls->is_client = tls->verify = true;
	if (conf_is_map(r, m)) conf_read_map(r, row->block, m->value, base);
}

void conf_read_gateway_remotes(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_gateway *g = &((struct conf *)base)->gateway;
	g->remote_count = conf_maps_count(r, row, m);
	if (g->remote_count > GATEWAYS_LISTED_MAX) {
		conf_error(r->report, m->place, "%s: expected at most %d, found %zu", m->name, GATEWAYS_LISTED_MAX,
			g->remote_count);
		g->remote_count = 0;
	}
	g->remotes = conf_alloc_array(r, g->remote_count + 1, sizeof *g->remotes);
	for (size_t i = 0; i < g->remote_count; i++) {
		g->remotes[i].place = m->value->items[i]->place;
		conf_read_defaults(r, SECTION_GATEWAY_REMOTE_TLS, &g->remotes[i]);
		conf_read_map(r, row->block, m->value->items[i], &g->remotes[i]);
	}
}

/* ---- checks ---- */

static bool gateway_name_is_valid(const char *name)
{
	for (const char *c = name; c && *c; c++)
		if ((unsigned char)*c <= ' ') return false;
	return name && *name && strlen(name) <= GATEWAY_NAME_MAX;
}

/* The name of the gateway is that of the cluster, and of its JetStream unless that has another. */
static void gateway_check_names(struct conf_read *r, struct conf_place at)
{
	struct conf *c = r->conf;
	const char *name = c->gateway.name;
	if (conf_place_of(r, SECTION_CLUSTER, "name").file && *c->cluster.name && strcmp(c->cluster.name, name) != 0)
		conf_error(r->report, at, "gateway.name: expected the same as cluster.name, \"%.40s\", found \"%.40s\"",
			c->cluster.name, name);
	c->cluster.name = name;
	if (!c->jetstream.enabled || c->jetstream.domain || c->trust.has_own_store) return;
	if (strpbrk(name, ".*>"))
		conf_error(r->report, at, "gateway: expected jetstream.domain, because \"%.40s\" cannot be a domain",
			name);
	else
		c->jetstream.domain = name;
}

static void gateway_check_login(struct conf_read *r, struct conf_place at)
{
	struct conf_gateway *g = &r->conf->gateway;
	struct conf_place tls_at = conf_place_of(r, SECTION_GATEWAY, "tls");
	if (g->user && !*g->user) g->user = NULL;
	if (g->password && !*g->password) g->password = NULL;
	if (!g->user && (g->password || g->tls.verify_and_map))
		conf_error(r->report, at, "gateway.authorization: expected a user beside %s",
			g->password ? "the password" : "gateway.tls.verify_and_map");
	if (!tls_at.file) return;
	g->tls.is_on = g->tls.verify = true;
	conf_check_tls(r, SECTION_GATEWAY_TLS, &g->tls, tls_at);
}

/* Returns the missing part of the entry, or NULL. The first `earlier_count` entries are the valid ones before it. */
static const char *gateway_remote_lack(
	const struct conf_gateway *g, const struct conf_gateway_remote *remote, size_t earlier_count)
{
	const struct conf_tls *tls = &remote->tls;
	if (!gateway_name_is_valid(remote->name)) return "a name without spaces";
	if (remote->url_count == 0) return "a url";
	for (size_t i = 0; i < remote->url_count; i++) {
		if (remote->urls[i].is_websocket) return "no WebSocket URL";
		if (remote->urls[i].is_secure && !tls->is_on && !g->tls.is_on) return "a tls map for a URL with tls://";
	}
	for (size_t i = 0; i < earlier_count; i++)
		if (strcmp(g->remotes[i].name, remote->name) == 0) return "a name that no other entry has";
	if (!tls->cert_file != !tls->key_file) return "both or neither of tls.cert_file and tls.key_file";
	if (strcmp(tls->min_version, "1.2") != 0 && strcmp(tls->min_version, "1.3") != 0)
		return "\"1.2\" or \"1.3\" as tls.min_version";
	return NULL;
}

/* Also removes the entry of this cluster, which lets all clusters share one list. */
static void gateway_check_remotes(struct conf_read *r)
{
	struct conf_gateway *g = &r->conf->gateway;
	size_t count = 0;
	for (size_t i = 0; i < g->remote_count; i++) {
		const struct conf_gateway_remote remote = g->remotes[i];
		const char *lack = gateway_remote_lack(g, &remote, count);
		if (lack) conf_error(r->report, remote.place, "gateway.gateways[]: expected %s", lack);
		if (lack ||
			(remote.tls.is_on && !conf_try_tls(r, SECTION_GATEWAY_REMOTE_TLS, &remote.tls, &remote.place)))
			continue;
		if (strcmp(remote.name, g->name) != 0) g->remotes[count++] = remote;
	}
	g->remote_count = count;
}

void conf_check_gateway(struct conf_read *r)
{
	struct conf_gateway *g = &r->conf->gateway;
	struct conf_place at = conf_place_of(r, SECTION_TOP, "gateway");
	if (!g->listen.is_on && (!g->name || !*g->name)) {
		if (g->remote_count) conf_warn(r->report, at, "gateway: has no effect without a name and a port");
		g->remote_count = 0;
		return;
	}
	if (!g->listen.is_on || !gateway_name_is_valid(g->name)) {
		conf_error(r->report, at, "gateway: expected %s",
			g->listen.is_on ? "a name without spaces" : "a port, or -1 for any free one");
		return;
	}
	gateway_check_names(r, at);
	gateway_check_login(r, at);
	gateway_check_remotes(r);
}

/* ---- comparisons ---- */

bool conf_gateway_remote_is_same(const struct conf_gateway_remote *a, const struct conf_gateway_remote *b)
{
	if (a->url_count != b->url_count || a->tls.is_on != b->tls.is_on) return false;
	for (size_t i = 0; i < a->url_count; i++)
		if (!conf_url_is_same(&a->urls[i], &b->urls[i])) return false;
	return strcmp(a->name, b->name) == 0;
}

bool conf_gateway_remotes_differ(const struct conf *a, const struct conf *b)
{
	if (a->gateway.remote_count != b->gateway.remote_count) return true;
	for (size_t i = 0; i < a->gateway.remote_count; i++) {
		const struct conf_gateway_remote *x = &a->gateway.remotes[i], *y = &b->gateway.remotes[i];
		if (!conf_gateway_remote_is_same(x, y) || conf_keys_differ(SECTION_GATEWAY_REMOTE_TLS, x, y))
			return true;
	}
	return false;
}
