/* SPDX-License-Identifier: Apache-2.0 */
/* leafz — leaf connections under nats-server's names, and the state of the remotes. URLs are shown without credentials. */
#include "report.h"

enum { LEAFZ_SUBJECTS_MAX = 10000 }; /* of one connection; no further list begins after so many */

static json_t *leafz_subjects(const struct leaf *l)
{
	json_t *list = json_array();
	struct slice subject;
	for (size_t at = 0; json_array_size(list) < LEAFZ_SUBJECTS_MAX && leaf_next_sub(l, &at, &subject);) {
		json_t *one = json_object();
		put_text(one, "subject", subject);
		json_array_append(list, json_object_get(one, "subject"));
		json_decref(one);
	}
	return list;
}

static json_t *leafz_connection(const struct leaf_facts *f, bool with_subjects, int64_t now)
{
	json_t *o = json_pack("{s:b}", "is_spoke", f->is_spoke);
	put_u64(o, "id", f->id);
	put_text(o, "name", f->name);
	put_true(o, "is_isolated", f->is_isolated);
	put_text(o, "account", f->account->name);
	put_str(o, "ip", f->peer.host);
	put_u64(o, "port", f->peer.port);
	if (f->rtt_ns) put_duration(o, "rtt", (int64_t)f->rtt_ns);
	put_u64(o, "in_msgs", f->traffic.in_msgs);
	put_u64(o, "out_msgs", f->traffic.out_msgs);
	put_u64(o, "in_bytes", f->traffic.in_bytes);
	put_u64(o, "out_bytes", f->traffic.out_bytes);
	put_u64(o, "subscriptions", f->sub_count);
	if (with_subjects) json_object_set_new(o, "subscriptions_list", leafz_subjects(f->leaf));
	put_str(o, "compression", f->compression);
	put_true(o, "websocket", f->is_websocket);
	put_true(o, "tls", f->is_secure);
	put_text_if_any(o, "cluster", f->cluster);
	put_text_if_any(o, "domain", f->domain);
	put_text_if_any(o, "version", f->version);
	put_uptime(o, "uptime", now - f->start_wall_ns);
	put_u64(o, "pending_size", f->pending_bytes);
	return o;
}

static json_t *strings_json(const struct conf_strings *list)
{
	json_t *array = json_array();
	for (size_t i = 0; i < list->count; i++) json_array_append_new(array, json_string(list->at[i]));
	return array;
}

static json_t *leafz_remote(const struct leaf_remote_facts *f)
{
	const struct conf_leaf_remote *c = f->conf;
	json_t *o = json_pack("{s:b}", "connected", f->is_connected), *urls = json_array();
	for (const struct conf_leaf_url *url = c->urls; url < c->urls + c->url_count; url++)
		json_array_append_new(
			urls, json_sprintf(strchr(url->host, ':') ? "[%s]:%u" : "%s:%u", url->host, url->port));
	put_str(o, "local_account", c->account ? c->account : "$G");
	json_object_set_new(o, "urls", urls);
	if (c->deny_exports.count || c->deny_imports.count)
		json_object_set_new(o, "deny",
			json_pack("{s:o,s:o}", "exports", strings_json(&c->deny_exports), "imports",
				strings_json(&c->deny_imports)));
	put_true(o, "disabled", c->is_disabled);
	put_text_if_any(o, "error", f->error);
	return o;
}

static void put_remotes(json_t *o, const struct monitor *m, struct slice account)
{
	json_t *list = json_array();
	struct leaf_remote_facts f;
	for (size_t i = 0; leafs_remote(m->leafs, i, &f); i++)
		if (account.n == 0 || slice_eq_str(account, f.conf->account ? f.conf->account : "$G"))
			json_array_append_new(list, leafz_remote(&f));
	if (json_array_size(list)) json_object_set(o, "remotes", list);
	json_decref(list);
}

json_t *report_leafz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct slice account = json_get_slice(params, "acc");
	struct report_page page;
	struct leaf_facts f;
	bool with_subjects = false;
	size_t subject_count = 0;
	if (!report_page_init(&page, params, out) || !report_flag(params, "subs", &with_subjects, out)) return NULL;
	json_t *o = report_head(m), *list = json_array();
	for (const struct list *at = NULL; leafs_next(m->leafs, &at, &f);) {
		if ((account.n && !slice_eq(account, f.account->name)) || !report_page_takes(&page)) continue;
		json_array_append_new(list,
			leafz_connection(&f, with_subjects && subject_count < LEAFZ_SUBJECTS_MAX, io_wall_ns(m->io)));
		subject_count += f.sub_count;
	}
	put_u64(o, "leafnodes", page.total);
	json_object_set_new(o, "leafs", list);
	put_remotes(o, m, account);
	return o;
}

json_t *varz_leaf(const struct monitor *m)
{
	const struct conf_leaf *c = &m->conf->leaf;
	json_t *o = json_object();
	if (leafs_addr(m->leafs)) {
		put_str(o, "host", c->listen.host);
		put_u64(o, "port", leafs_addr(m->leafs)->port);
		json_object_set_new(o, "auth_timeout", json_real((double)c->auth_timeout_ns / NS_PER_S));
		json_object_set_new(o, "tls_timeout", json_real((double)c->tls.timeout_ns / NS_PER_S));
		put_true(o, "tls_required", c->tls.is_on);
		put_true(o, "tls_verify", c->tls.verify);
	}
	put_remotes(o, m, SLICE_NULL);
	return o;
}
