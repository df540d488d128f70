/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLUSTER.ACCOUNTS and THEBES.CLUSTER.SETTINGS: the use of all accounts and the settings of all nodes, for the system
 * account (docs/operate/accounts.md). */
#include "thebes/api_handlers.h"
#include "thebes/api_reports.h"
#include "thebes/auth_accounts.h"
#include "thebes/jwt.h"
#include "thebes/removed_accounts.h"
#include "thebes/station_page.h"

#include <stdlib.h>

enum { TENANTS_PER_PAGE = 256 };

static bool system_overview_is_allowed(struct api_request *r)
{
	if (r->session && r->account->is_system) return true;
	api_refuse(r, JS_STATION_DENIED, "only users of the system account may see all accounts and the settings");
	return false;
}

/* Returns the report of a node. A node that has answered without one is added to `missing`. */
static json_t *system_overview_part(json_t *node, json_t *missing)
{
	json_t *data = json_get_field(node, "data");
	if (json_is_object(data)) return data;
	(void)json_array_append(missing, json_object_get(node, "node"));
	return NULL;
}

/* ---- settings ---- */

static void settings_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	json_t *rows = json_array();
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *settings = system_overview_part(node, missing);
		if (settings)
			(void)json_array_append_new(rows,
				json_pack("{s:s,s:O}", "node", json_get_text(node, "node"), "settings", settings));
	}
	api_answer_report(r, json_pack("{s:o,s:O}", "nodes", rows, "missing", missing));
}

void api_cluster_settings(struct api_request *r)
{
	if (system_overview_is_allowed(r)) api_gather_report(r, "settings", json_object(), settings_gathered);
}

/* ---- accounts ---- */

static json_t *tenant_row_new(const struct api_request *r, const char *name)
{
	const struct account *a = auth_account(r->api->stations->auth, slice_of_str(name));
	const struct jwt *claims = a ? account_claims(a) : NULL;
	json_t *title = claims && claims->name.n ? json_stringn((const char *)claims->name.p, claims->name.n) : NULL;
	return json_pack("{s:s,s:o*,s:b,s:b,s:i}", "name", name, "title", title, "is_system", a && a->is_system,
		"is_removed", account_is_removed(r->api->stations, r->api->catalogue, slice_of_str(name)), "streams",
		0);
}

static void tenants_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	static const char *const counts[] = { "connections", "measured_streams", "consumers", "messages", "bytes",
		"dead_letters", NULL };
	json_t *rows = json_array(), *by_name = json_object(), *part;
	const char *name;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *parts = system_overview_part(json_array_get(nodes, i), missing);
		json_object_foreach(parts, name, part)
		{
			json_t *row = json_object_get(by_name, name);
			if (!row) {
				row = tenant_row_new(r, name);
				(void)json_array_append(rows, row);
				json_field_set(by_name, name, row);
			}
			members_add_up(row, part, counts);
			if (json_get_number(part, "streams") > json_get_number(row, "streams"))
				(void)json_object_set(row, "streams", json_object_get(part, "streams"));
			if (json_object_get(part, "reserved_bytes"))
				(void)json_object_set(row, "reserved_bytes", json_object_get(part, "reserved_bytes"));
		}
	}
	json_decref(by_name);
	api_answer_report(r,
		json_pack("{s:I,s:o,s:O}", "total", (json_int_t)r->list_total, "accounts", rows, "missing", missing));
}

static int tenant_name_compare(const void *a, const void *b)
{
	return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

struct tenant_names {
	ARRAY(struct slice);
};

static void tenant_names_add(struct tenant_names *names, struct slice name) { array_push(names, name); }

/* The default account stays configured while its streams are hidden. */
static void tenant_names_add_removed(void *names, const struct removed_account *a)
{
	if (!slice_eq(a->name, AUTH_ACCOUNT_GLOBAL)) tenant_names_add(names, a->name);
}

/* Returns the names of the requested page, and sets r->list_total. */
static json_t *tenants_page_new(struct api_request *r)
{
	struct tenant_names names = { 0 };
	json_t *page = json_array();
	LIST_EACH (at, &r->api->stations->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (a->is_configured) tenant_names_add(&names, a->name);
	}
	removed_accounts_each(r->api->stations, r->api->catalogue, tenant_names_add_removed, &names);
	ASSERT(names.items); /* the system account */
	qsort(names.items, names.count, sizeof *names.items, tenant_name_compare);
	for (uint64_t i = r->list_offset; i < names.count && i - r->list_offset < TENANTS_PER_PAGE; i++)
		(void)json_array_append_new(page, json_stringn((const char *)names.items[i].p, names.items[i].n));
	r->list_total = names.count;
	array_deinit(&names);
	return page;
}

void api_cluster_accounts(struct api_request *r)
{
	const struct js_param params[] = { { "offset", JS_U64, &r->list_offset } };
	json_t *body;
	if (!system_overview_is_allowed(r) || !api_body(r, params, COUNT_OF(params), &body)) return;
	json_decref(body);
	api_gather_report(r, "tenants", json_pack("{s:o}", "accounts", tenants_page_new(r)), tenants_gathered);
}
