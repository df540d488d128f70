/* SPDX-License-Identifier: Apache-2.0 */
/* A node's part of THEBES.CLUSTER.SETTINGS and THEBES.CLUSTER.ACCOUNTS (src/features/admin/system_overview.c). */
#include "report.h"

#include "thebes/conf_effective.h"
#include "thebes/internal_streams.h"
#include "thebes/js_reply.h"
#include "thebes/removed_accounts.h"

static void effective_setting_put(void *settings, const char *key, const char *value)
{
	put_text(settings, key, slice_of_str(value));
}

json_t *report_effective_settings(const struct monitor *m, const json_t *params, struct report *out)
{
	json_t *settings = json_object();
	(void)params;
	(void)out;
	conf_each_effective(m->conf, effective_setting_put, settings);
	return settings;
}

static void tenant_count(json_t *row, const char *key, uint64_t count)
{
	put_u64(row, key, (uint64_t)json_get_number(row, key) + count);
}

/* Every node lists all streams. Only the leader counts the content of one, so that the reports can be added up. An
 * internal stream counts only with its bytes and dead letters. */
static void tenant_add_stream(json_t *row, const struct stations *all, const struct station *s)
{
	struct stream_state state;
	const bool counts = !station_is_internal(s);
	tenant_count(row, "streams", counts);
	if (!stream_group(station_stream(s)) || station_is_restoring(s)) return;
	if (all->relay && relay_leader(all->relay, station_group(s)) != all->self) return;
	stream_state(station_stream(s), &state);
	tenant_count(row, "measured_streams", counts);
	tenant_count(row, "consumers", counts ? state.consumer_count : 0);
	tenant_count(row, "messages", counts ? state.msgs : 0);
	tenant_count(row, "bytes", state.bytes);
	tenant_count(row, "dead_letters", dead_letters_state(stream_dead_letters(station_stream(s)))->count);
}

/* No stream is counted yet if a single node has not opened them, because the account was missing at its start. */
static void tenant_add_removed(void *rows, const struct removed_account *a)
{
	json_t *row = json_object_getn(rows, (const char *)a->name.p, a->name.n);
	if (!row) return;
	put_u64(row, "reserved_bytes", a->reserved_bytes);
	if (slice_eq(a->name, AUTH_ACCOUNT_GLOBAL)) json_field_set(row, "is_in_file", json_false());
	if (json_object_get(row, "streams")) return;
	put_u64(row, "streams", a->stream_count);
	put_u64(row, "bytes", a->stored_bytes);
}

/* Returns an object with a member for each name in the parameter "accounts". */
json_t *report_tenants(const struct monitor *m, const json_t *params, struct report *out)
{
	json_t *rows = json_object(), *names = json_object_get(params, "accounts");
	const struct station *s;
	(void)out;
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		const struct account *a = name ? auth_account(m->auth, slice_of_str(name)) : NULL;
		if (!name) continue;
		json_field_set(rows, name,
			json_pack("{s:I,s:b}", "connections", (json_int_t)(a ? a->connection_count : 0), "is_in_file",
				a && a->is_configured && !a->settings));
		if (a && a->leaf_node_count) put_u64(json_object_get(rows, name), "leaf_nodes", a->leaf_node_count);
	}
	for (size_t at = 0; m->store.api && (s = map_next(&m->store.stations->by_name, &at)) != NULL;) {
		struct slice account = station_account(s)->name;
		json_t *row = json_object_getn(rows, (const char *)account.p, account.n);
		if (row) tenant_add_stream(row, m->store.stations, s);
	}
	if (m->store.api) removed_accounts_each(m->store.stations, m->store.catalogue, tenant_add_removed, rows);
	return rows;
}
