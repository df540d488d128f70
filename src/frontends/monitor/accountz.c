/* SPDX-License-Identifier: Apache-2.0 */
/* accountz and accstatz — the accounts and their traffic on this node, under nats-server's names. */
#include "system.h"
#include "thebes/auth_accounts.h"
#include "thebes/jwt.h"

struct slice account_title(const struct account *a)
{
	const struct jwt *claims = account_claims(a);
	return claims && claims->name.n ? claims->name : a->name;
}

static const struct account *account_find(const struct monitor *m, struct slice name)
{
	const struct account *a = auth_account(m->auth, name);
	return a && a->is_configured ? a : NULL;
}

json_t *report_account_info(const struct monitor *m, const json_t *params, struct report *out)
{
	struct slice name = json_get_slice(params, "acc");
	const struct account *a = account_find(m, name);
	if (!a) {
		(void)report_refuse(out, 400, "Account %.*s does not exist", SLICE_FMT(name));
		return NULL;
	}
	json_t *o = json_object(), *router = json_object();
	put_text(o, "account_name", a->name);
	put_time(o, "update_time", m->config_load_wall_ns);
	put_true(o, "is_system", a->is_system);
	json_object_update_new(
		o, json_pack("{s:b,s:b,s:b,s:i}", "expired", false, "complete", true, "jetstream_enabled",
			   account_has_jetstream(m, a), "leafnode_connections", (int)leafs_count_of(m->leafs, a)));
	put_u64(o, "client_connections", a->connection_count);
	put_u64(o, "subscriptions", a->router.sub_count);
	put_text(o, "name_tag", account_title(a));
	account_put_definition(o, m, a);
	put_router_stats(router, m, a->name);
	json_object_set_new(o, "sublist_stats", router);
	return o;
}

json_t *report_accountz(const struct monitor *m, const json_t *params, struct report *out)
{
	bool is_for_one = json_get_slice(params, "acc").n > 0;
	json_t *list = is_for_one ? report_account_info(m, params, out) : json_array();
	if (!list) return NULL;
	json_t *o = report_head(m);
	put_text(o, "system_account", m->auth->system->name);
	json_object_set_new(o, is_for_one ? "account_detail" : "accounts", list);
	for (struct list *at = m->auth->account_list.next; !is_for_one && at != &m->auth->account_list; at = at->next) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (a->is_configured) json_array_append_new(list, text_to_json(a->name));
	}
	return o;
}

/* ---- traffic ---- */

void traffic_add(struct account_traffic *t, const struct client_facts *f)
{
	t->in_msgs += f->in_msgs;
	t->in_bytes += f->in_bytes;
	t->out_msgs += f->out_msgs;
	t->out_bytes += f->out_bytes;
	t->slow_consumers += f->reason == CLOSE_SLOW_PENDING || f->reason == CLOSE_SLOW_DEADLINE;
}

void accounts_sum_traffic(const struct monitor *m)
{
	uint64_t *ids = mem_alloc((clients_connection_count(m->clients) + 1) * sizeof *ids);
	struct served_account *a;
	for (size_t at = 0; (a = map_next(&m->system->accounts, &at)) != NULL;) a->traffic = a->closed_traffic;
	for (size_t i = 0, count = clients_open_ids(m->clients, ids); i < count; i++) {
		struct client_facts f;
		a = clients_facts(m->clients, ids[i], &f) ? served_account_find(m->system, f.account) : NULL;
		if (a) traffic_add(&a->traffic, &f);
	}
	mem_free(ids);
}

/* The totals are those of the clients and of all links. */
static void put_account_traffic(
	json_t *to, const char *key, struct link_traffic total, const struct link_traffic *links)
{
	static const char *const names[LINK_KIND_COUNT] = {
		[LINK_ROUTE] = "routes", [LINK_GATEWAY] = "gateways", [LINK_LEAF] = "leafs"
	};
	for (size_t i = 0; i < LINK_KIND_COUNT; i++) {
		total.msgs += links[i].msgs;
		total.bytes += links[i].bytes;
	}
	put_traffic(to, key, total.msgs, total.bytes);
	for (size_t i = 0; i < LINK_KIND_COUNT; i++)
		put_traffic(json_object_get(to, key), names[i], links[i].msgs, links[i].bytes);
}

json_t *account_stats(const struct served_account *served)
{
	const struct account *a = served->account;
	const struct account_traffic *t = &served->traffic;
	json_t *o = json_object();
	put_text(o, "acc", a->name);
	put_text(o, "name", account_title(a));
	put_u64(o, "conns", a->connection_count);
	size_t leaf_count = leafs_count_of(served->system->monitor->leafs, a);
	put_u64(o, "leafnodes", leaf_count);
	put_u64(o, "total_conns", a->connection_count + leaf_count);
	put_u64(o, "num_subscriptions", a->router.sub_count);
	put_account_traffic(o, "sent", (struct link_traffic) { t->out_msgs, t->out_bytes }, a->sent);
	put_account_traffic(o, "received", (struct link_traffic) { t->in_msgs, t->in_bytes }, a->received);
	put_u64(o, "slow_consumers", t->slow_consumers);
	return o;
}

struct accstatz {
	struct report_rest rest;
	struct list *at;      /* in auth.account_list, which only grows */
	const json_t *params; /* borrowed */
	bool with_unused;
};

static bool accstatz_includes(const struct accstatz *z, const struct account *a)
{
	const json_t *names = json_object_get(z->params, "accounts");
	struct slice only = json_get_slice(z->params, "acc");
	if (!a->is_configured || (!z->with_unused && a->connection_count == 0)) return false;
	if (only.n) return slice_eq(only, a->name);
	for (size_t i = 0; i < json_array_size(names); i++)
		if (slice_eq_str(a->name, json_string_value(json_array_get(names, i)))) return true;
	return json_array_size(names) == 0;
}

static bool accstatz_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	struct accstatz *z = CONTAINER_OF(rest, struct accstatz, rest);
	z->at = z->at->next;
	if (z->at == &m->auth->account_list) {
		report_close(out, NULL);
		return false;
	}
	const struct account *a = CONTAINER_OF(z->at, struct account, link);
	if (accstatz_includes(z, a)) report_item(out, account_stats(served_account_find(m->system, a)));
	return true;
}

static void accstatz_free(struct report_rest *rest) { mem_free(CONTAINER_OF(rest, struct accstatz, rest)); }

json_t *report_accstatz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct accstatz z = { { .step = accstatz_step, .free = accstatz_free }, &m->auth->account_list, params, false };
	if (!report_flag(params, "unused", &z.with_unused, out)) return NULL;
	accounts_sum_traffic(m);
	report_open(out, report_head(m), "account_statz");
	out->rest = &((struct accstatz *)mem_dup(&z, sizeof z))->rest;
	return NULL;
}
