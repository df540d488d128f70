/* SPDX-License-Identifier: Apache-2.0 */
/* gatewayz — gateway connections under nats-server's names, and the state of each other cluster. URLs are shown without
 * credentials. */
#include "report.h"

struct gatewayz_accounts {
	const struct auth *auth;
	json_t *list;
	struct slice only; /* empty: all */
};

static void gatewayz_add_account(void *arg, struct slice account, size_t sub_count, size_t queue_count)
{
	const struct gatewayz_accounts *accounts = arg;
	const struct account *a = auth_account(accounts->auth, account);
	if (!a || !a->is_configured || (accounts->only.n && !slice_eq(accounts->only, account))) return;
	json_t *o = json_pack("{s:s}", "interest_mode", "Interest-Only");
	put_text(o, "name", account);
	put_u64(o, "num_subs", sub_count);
	put_u64(o, "num_queue_subs", queue_count);
	json_array_append_new(accounts->list, o);
}

/* Returns the accounts whose interest an inbound connection is sent. */
static json_t *gatewayz_shared_accounts(const struct monitor *m, struct slice only)
{
	json_t *list = json_array();
	LIST_EACH (at, &m->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (a->is_configured && !a->is_system && (only.n == 0 || slice_eq(only, a->name)))
			json_array_append_new(list, json_pack("{s:o,s:s}", "name", text_to_json(a->name),
							    "interest_mode", "Interest-Only"));
	}
	return list;
}

static json_t *gatewayz_connection(const struct gateway_facts *f, int64_t now)
{
	json_t *o = json_pack("{s:s}", "kind", "Gateway");
	put_u64(o, "cid", f->id);
	put_str(o, "ip", f->peer.host);
	put_u64(o, "port", f->peer.port);
	put_time(o, "start", f->start_wall_ns);
	put_time(o, "last_activity", now - (int64_t)f->idle_ns);
	if (f->rtt_ns) put_duration(o, "rtt", (int64_t)f->rtt_ns);
	put_uptime(o, "uptime", now - f->start_wall_ns);
	put_uptime(o, "idle", (int64_t)f->idle_ns);
	put_u64(o, "pending_bytes", f->pending_bytes);
	put_u64(o, "in_msgs", f->traffic.in_msgs);
	put_u64(o, "out_msgs", f->traffic.out_msgs);
	put_u64(o, "in_bytes", f->traffic.in_bytes);
	put_u64(o, "out_bytes", f->traffic.out_bytes);
	put_u64(o, "subscriptions", f->sub_count);
	put_text(o, "name", f->server_id);
	put_text_if_any(o, "server_name", f->server_name);
	put_text_if_any(o, "version", f->version);
	put_true(o, "tls", f->is_secure);
	return json_pack("{s:b,s:o}", "configured", f->is_configured, "connection", o);
}

static json_t *gatewayz_urls(struct slice urls)
{
	json_t *list = json_array();
	for (ptrdiff_t end; (end = slice_find(urls, 0)) >= 0; urls = slice_from(urls, (size_t)end + 1))
		json_array_append_new(list, text_to_json(slice_first(urls, (size_t)end)));
	return list;
}

static json_t *gatewayz_cluster(const struct gateway_remote_facts *f)
{
	json_t *o = json_pack("{s:b,s:b,s:o}", "configured", f->is_configured, "connected", f->is_connected, "urls",
		gatewayz_urls(f->urls));
	put_text(o, "name", f->name);
	put_text_if_any(o, "server", f->outbound.server_name);
	put_text_if_any(o, "domain", f->outbound.domain);
	if (f->outbound.rtt_ns) put_duration(o, "rtt", (int64_t)f->outbound.rtt_ns);
	put_u64(o, "inbound_connections", f->inbound_count);
	put_u64(o, "in_msgs", f->in_msgs);
	put_u64(o, "out_msgs", f->outbound.traffic.out_msgs);
	put_text_if_any(o, "error", f->error);
	return o;
}

/* Returns the clusters with this name, or all. */
static json_t *gatewayz_clusters(const struct monitor *m, struct slice only)
{
	json_t *list = json_array();
	struct gateway_remote_facts f;
	for (const struct list *at = NULL; gateways_next_remote(m->gateways, &at, &f);)
		if (only.n == 0 || slice_eq(only, f.name)) json_array_append_new(list, gatewayz_cluster(&f));
	return list;
}

static void put_gateway_listener(json_t *o, const struct monitor *m)
{
	put_str(o, "name", m->conf->gateway.name);
	put_str(o, "host", m->conf->gateway.listen.host);
	put_u64(o, "port", gateways_addr(m->gateways)->port);
}

static struct slice param_either(const json_t *params, const char *in_query, const char *in_request)
{
	return json_get_slice(params, in_query).n ? json_get_slice(params, in_query)
						  : json_get_slice(params, in_request);
}

json_t *report_gatewayz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct slice only = param_either(params, "gw_name", "name");
	struct gatewayz_accounts accounts = { .auth = m->auth,
		.only = param_either(params, "acc_name", "account_name") };
	struct gateway_facts f;
	bool with_accounts = false;
	if (!report_flag(params, "accs", &with_accounts, out)) return NULL;
	with_accounts |= accounts.only.n || json_get_flag(params, "accounts");
	json_t *o = report_head(m), *outbound = json_object(), *inbound = json_object();
	if (gateways_addr(m->gateways)) put_gateway_listener(o, m);
	for (const struct list *at = NULL; gateways_next(m->gateways, &at, &f);) {
		if (only.n && !slice_eq(only, f.cluster)) continue;
		json_t *one = gatewayz_connection(&f, io_wall_ns(m->io)), *name = text_to_json(f.cluster);
		const char *key = json_string_value(name);
		if (f.is_outbound && with_accounts) {
			accounts.list = json_array();
			gateway_each_account(f.gateway, gatewayz_add_account, &accounts);
			json_object_set_new(one, "accounts", accounts.list);
		}
		if (!f.is_outbound && with_accounts)
			json_object_set_new(one, "accounts", gatewayz_shared_accounts(m, accounts.only));
		if (!f.is_outbound && !json_object_get(inbound, key)) json_object_set_new(inbound, key, json_array());
		if (f.is_outbound)
			json_object_set_new(outbound, key, one);
		else
			json_array_append_new(json_object_get(inbound, key), one);
		json_decref(name);
	}
	json_object_set_new(o, "outbound_gateways", outbound);
	json_object_set_new(o, "inbound_gateways", inbound);
	if (m->gateways) json_object_set_new(o, "clusters", gatewayz_clusters(m, only));
	return o;
}

json_t *varz_gateway(const struct monitor *m)
{
	const struct conf_gateway *c = &m->conf->gateway;
	json_t *o = json_object();
	if (!gateways_addr(m->gateways)) return o;
	put_gateway_listener(o, m);
	json_object_set_new(o, "auth_timeout", json_real((double)c->auth_timeout_ns / NS_PER_S));
	json_object_set_new(o, "tls_timeout", json_real((double)c->tls.timeout_ns / NS_PER_S));
	put_true(o, "tls_required", c->tls.is_on);
	put_true(o, "tls_verify", c->tls.is_on);
	put_true(o, "reject_unknown", c->rejects_unknown);
	json_object_set_new(o, "gateways", gatewayz_clusters(m, SLICE_NULL));
	return o;
}
