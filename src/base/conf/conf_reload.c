/* SPDX-License-Identifier: Apache-2.0 */
/* conf_reload — compares two configurations key by key, and tells which changes need a restart. Plain
 * fields are compared by their rows; CUSTOM rows have comparisons in the table below. */
#include "conf_table.h"

/* ---- comparing ---- */

static bool text_eq(const char *a, const char *b) { return a == b || (a && b && strcmp(a, b) == 0); }

static bool strings_eq(const struct conf_strings *a, const struct conf_strings *b)
{
	if (a->count != b->count) return false;
	for (size_t i = 0; i < a->count; i++)
		if (!text_eq(a->at[i], b->at[i])) return false;
	return true;
}

static bool listen_eq(const struct conf_listen *a, const struct conf_listen *b)
{
	if (!a->is_on && !b->is_on) return true;
	return a->is_on == b->is_on && a->port == b->port && text_eq(a->host, b->host);
}

static bool subjects_eq(const struct conf_subjects *a, const struct conf_subjects *b)
{
	return a->allow_is_set == b->allow_is_set && strings_eq(&a->allow, &b->allow) && strings_eq(&a->deny, &b->deny);
}

static bool stations_eq(const struct conf_strings *a, const struct conf_strings *b)
{
	return !a->at == !b->at && strings_eq(a, b);
}

static bool permissions_eq(const struct conf_permissions *a, const struct conf_permissions *b)
{
	if (!a || !b) return a == b;
	return subjects_eq(&a->publish, &b->publish) && subjects_eq(&a->subscribe, &b->subscribe) &&
	       a->allow_responses == b->allow_responses && a->responses_max == b->responses_max &&
	       a->responses_expires_ns == b->responses_expires_ns && a->view_payloads == b->view_payloads &&
	       stations_eq(&a->view_stations, &b->view_stations) && stations_eq(&a->read_stations, &b->read_stations) &&
	       stations_eq(&a->write_stations, &b->write_stations) &&
	       stations_eq(&a->manage_stations, &b->manage_stations);
}

static bool quota_eq(struct conf_quota a, struct conf_quota b)
{
	return a.msgs_per_s == b.msgs_per_s && a.bytes_per_s == b.bytes_per_s && a.refuses == b.refuses;
}

static bool user_eq(const struct conf_user *a, const struct conf_user *b)
{
	return text_eq(a->name, b->name) && text_eq(a->password, b->password) &&
	       permissions_eq(a->permissions, b->permissions) && a->connection_types == b->connection_types &&
	       a->is_nkey == b->is_nkey && quota_eq(a->quota, b->quota);
}

static bool users_eq(const struct conf_account *a, const struct conf_account *b)
{
	if (a->user_count != b->user_count) return false;
	for (size_t i = 0; i < a->user_count; i++)
		if (!user_eq(&a->users[i], &b->users[i])) return false;
	return true;
}

static bool account_jetstream_eq(const struct conf_account_jetstream *a, const struct conf_account_jetstream *b)
{
	return a->enabled == b->enabled && a->max_memory == b->max_memory && a->max_store == b->max_store &&
	       a->max_streams == b->max_streams && a->max_consumers == b->max_consumers &&
	       a->max_ack_pending == b->max_ack_pending && a->memory_max_stream_bytes == b->memory_max_stream_bytes &&
	       a->store_max_stream_bytes == b->store_max_stream_bytes && a->max_bytes_required == b->max_bytes_required;
}

static bool account_eq(const struct conf_account *a, const struct conf_account *b)
{
	return text_eq(a->name, b->name) && users_eq(a, b) &&
	       permissions_eq(a->default_permissions, b->default_permissions) &&
	       a->max_connections == b->max_connections && a->max_subscriptions == b->max_subscriptions &&
	       a->max_payload == b->max_payload && a->max_leaf_nodes == b->max_leaf_nodes &&
	       quota_eq(a->quota, b->quota) && share_rules_equal(&a->sharing, &b->sharing) &&
	       account_jetstream_eq(&a->jetstream, &b->jetstream);
}

static bool differ_accounts(const struct conf *a, const struct conf *b)
{
	if (a->account_count != b->account_count || a->accounts_are_set != b->accounts_are_set) return true;
	if (a->is_open_to_global != b->is_open_to_global) return true;
	for (size_t i = 1; i < a->account_count; i++)
		if (!account_eq(&a->accounts[i], &b->accounts[i])) return true;
	return false;
}

static bool oidc_provider_eq(const struct conf_oidc_provider *a, const struct conf_oidc_provider *b)
{
	if (a->role_count != b->role_count || conf_keys_differ(SECTION_OIDC_PROVIDER, a, b)) return false;
	for (size_t i = 0; i < a->role_count; i++)
		if (conf_keys_differ(SECTION_OIDC_ROLE, &a->roles[i], &b->roles[i]) ||
			!permissions_eq(a->roles[i].permissions, b->roles[i].permissions))
			return false;
	return true;
}

static bool differ_oidc(const struct conf *a, const struct conf *b)
{
	if (a->oidc.provider_count != b->oidc.provider_count) return true;
	for (size_t i = 0; i < a->oidc.provider_count; i++)
		if (!oidc_provider_eq(&a->oidc.providers[i], &b->oidc.providers[i])) return true;
	return false;
}

static bool differ_metadata(const struct conf *a, const struct conf *b)
{
	if (a->server_metadata_count != b->server_metadata_count) return true;
	for (size_t i = 0; i < a->server_metadata_count; i++) {
		const struct conf_pair *x = &a->server_metadata[i], *y = &b->server_metadata[i];
		if (!text_eq(x->key, y->key) || !text_eq(x->value, y->value)) return true;
	}
	return false;
}

static bool differ_auth_user(const struct conf *a, const struct conf *b)
{
	return !text_eq(a->auth_user, b->auth_user);
}
static bool differ_auth_password(const struct conf *a, const struct conf *b)
{
	return !text_eq(a->auth_password, b->auth_password);
}
static bool differ_auth_token(const struct conf *a, const struct conf *b)
{
	return !text_eq(a->auth_token, b->auth_token);
}
static bool differ_auth_users(const struct conf *a, const struct conf *b)
{
	return !users_eq(&a->accounts[0], &b->accounts[0]);
}
static bool differ_permissions(const struct conf *a, const struct conf *b)
{
	return !permissions_eq(a->default_permissions, b->default_permissions);
}
/* For a key whose changes another row reports. */
static bool differ_never(const struct conf *a, const struct conf *b)
{
	(void)a;
	(void)b;
	return false;
}
static bool differ_no_auth_user(const struct conf *a, const struct conf *b)
{
	return !text_eq(a->no_auth_user, b->no_auth_user);
}
static bool differ_system(const struct conf *a, const struct conf *b)
{
	return !text_eq(a->system_account, b->system_account);
}
static bool differ_no_system(const struct conf *a, const struct conf *b)
{
	return !a->system_account != !b->system_account;
}
static bool differ_handshake_first(const struct conf *a, const struct conf *b)
{
	return a->tls.is_first != b->tls.is_first || a->tls.fallback_ns != b->tls.fallback_ns;
}
static bool differ_store_dir(const struct conf *a, const struct conf *b)
{
	return !text_eq(a->jetstream.store_dir, b->jetstream.store_dir);
}

static bool differ_cluster_listen(const struct conf *a, const struct conf *b)
{
	return !listen_eq(&a->cluster.listen, &b->cluster.listen);
}
static bool differ_cluster_advertise(const struct conf *a, const struct conf *b)
{
	return !listen_eq(&a->cluster.advertise, &b->cluster.advertise);
}
static bool differ_routes(const struct conf *a, const struct conf *b)
{
	if (a->cluster.route_count != b->cluster.route_count) return true;
	for (size_t i = 0; i < a->cluster.route_count; i++) {
		const struct conf_route *x = &a->cluster.routes[i], *y = &b->cluster.routes[i];
		if (!text_eq(x->host, y->host) || x->port != y->port) return true;
		if (!text_eq(x->user, y->user) || !text_eq(x->password, y->password)) return true;
	}
	return false;
}

static bool differ_cluster_permissions(const struct conf *a, const struct conf *b)
{
	return !permissions_eq(a->cluster.permissions, b->cluster.permissions);
}
static bool differ_ocsp_mode(const struct conf *a, const struct conf *b) { return a->ocsp.mode != b->ocsp.mode; }
static bool differ_gateway_listen(const struct conf *a, const struct conf *b)
{
	return !listen_eq(&a->gateway.listen, &b->gateway.listen);
}
static bool differ_gateway_advertise(const struct conf *a, const struct conf *b)
{
	return !listen_eq(&a->gateway.advertise, &b->gateway.advertise);
}

static bool differ_leaf_listen(const struct conf *a, const struct conf *b)
{
	return !listen_eq(&a->leaf.listen, &b->leaf.listen);
}
static bool differ_leaf_advertise(const struct conf *a, const struct conf *b)
{
	return !listen_eq(&a->leaf.advertise, &b->leaf.advertise);
}
static bool differ_leaf_first(const struct conf *a, const struct conf *b)
{
	return a->leaf.tls.is_first != b->leaf.tls.is_first || a->leaf.tls.fallback_ns != b->leaf.tls.fallback_ns;
}

static bool differ_websocket_advertise(const struct conf *a, const struct conf *b)
{
	return !listen_eq(&a->websocket.advertise, &b->websocket.advertise);
}
static bool differ_websocket_headers(const struct conf *a, const struct conf *b)
{
	return !strings_eq(&a->websocket.headers, &b->websocket.headers);
}

/* The comparison of each CUSTOM row of struct conf, except for alternative spellings. */
static const struct custom_row {
	enum conf_section section;
	const char *name;
	bool (*differ)(const struct conf *a, const struct conf *b);
} custom_rows[] = {
	{ SECTION_TOP, "server_metadata", differ_metadata },
	{ SECTION_TOP, "accounts", differ_accounts },
	{ SECTION_TOP, "mappings", conf_mappings_differ },
	{ SECTION_TOP, "default_js_domain", conf_default_domains_differ },
	{ SECTION_TOP, "no_auth_user", differ_no_auth_user },
	{ SECTION_TOP, "system_account", differ_system },
	{ SECTION_TOP, "no_system_account", differ_no_system },
	{ SECTION_TOP, "operator", conf_trusted_keys_differ },
	{ SECTION_TOP, "trusted", differ_never },
	{ SECTION_TOP, "resolver", conf_resolvers_differ },
	{ SECTION_TOP, "aws_role_grants", conf_role_grants_differ },
	{ SECTION_OIDC, "providers", differ_oidc },
	{ SECTION_RESOLVER, "type", differ_never },
	{ SECTION_TOP, "resolver_preload", conf_preloads_differ },
	{ SECTION_TLS, "handshake_first", differ_handshake_first },
	{ SECTION_AUTHORIZATION, "user", differ_auth_user },
	{ SECTION_AUTHORIZATION, "password", differ_auth_password },
	{ SECTION_AUTHORIZATION, "token", differ_auth_token },
	{ SECTION_AUTHORIZATION, "users", differ_auth_users },
	{ SECTION_AUTHORIZATION, "default_permissions", differ_permissions },
	{ SECTION_JETSTREAM, "store_dir", differ_store_dir },
	{ SECTION_STORE_LIMITS, "channels", conf_channels_differ },
	{ SECTION_CLUSTER, "listen", differ_cluster_listen },
	{ SECTION_CLUSTER, "advertise", differ_cluster_advertise },
	{ SECTION_CLUSTER, "routes", differ_routes },
	{ SECTION_CLUSTER, "permissions", differ_cluster_permissions },
	{ SECTION_OCSP, "mode", differ_ocsp_mode },
	{ SECTION_WEBSOCKET, "advertise", differ_websocket_advertise },
	{ SECTION_WEBSOCKET, "headers", differ_websocket_headers },
	{ SECTION_GATEWAY, "listen", differ_gateway_listen },
	{ SECTION_GATEWAY, "advertise", differ_gateway_advertise },
	{ SECTION_GATEWAY, "gateways", conf_gateway_remotes_differ },
	{ SECTION_LEAFNODES, "listen", differ_leaf_listen },
	{ SECTION_LEAFNODES, "advertise", differ_leaf_advertise },
	{ SECTION_LEAFNODES, "remotes", conf_leaf_remotes_differ },
	{ SECTION_LEAF_AUTHORIZATION, "users", conf_leaf_users_differ },
	{ SECTION_LEAF_TLS, "handshake_first", differ_leaf_first },
};

static bool custom_differs(const struct conf_row *row, const struct conf *a, const struct conf *b)
{
	for (size_t i = 0; i < COUNT_OF(custom_rows); i++)
		if (custom_rows[i].section == row->section && strcmp(custom_rows[i].name, row->name) == 0)
			return custom_rows[i].differ(a, b);
	UNREACHABLE();
}

static const char *switch_text(const struct conf_row *row, const bool *field)
{
	if ((row->flags & CONF_OR_OPTIONAL) &&
		CONTAINER_OF((uintptr_t)field, struct conf_tls, verify)->is_verify_optional)
		return "optional";
	return *field ? "true" : "false";
}

static bool row_differs(const struct conf_row *row, const void *a, const void *b)
{
	const void *x = (const char *)a + row->offset, *y = (const char *)b + row->offset;
	switch (row->type) {
	case CONF_BOOL: return !text_eq(switch_text(row, x), switch_text(row, y));
	case CONF_INT:
	case CONF_LIMIT: return *(const int64_t *)x != *(const int64_t *)y;
	case CONF_SIZE:
	case CONF_DURATION: return *(const uint64_t *)x != *(const uint64_t *)y;
	case CONF_PORT: return *(const uint16_t *)x != *(const uint16_t *)y;
	case CONF_STRING: return !text_eq(*(const char *const *)x, *(const char *const *)y);
	case CONF_CERTS:
	case CONF_STRINGS: return !strings_eq(x, y);
	case CONF_LISTEN: return !listen_eq(x, y);
	case CONF_CUSTOM: return custom_differs(row, a, b);
	case CONF_BLOCK:
	case CONF_LATER: return false;
	}
	UNREACHABLE();
}

bool conf_keys_differ(enum conf_section section, const void *a, const void *b)
{
	size_t count;
	const struct conf_row *rows = conf_rows(&count);
	for (size_t i = 0; i < count; i++)
		if (rows[i].section == section && rows[i].type != CONF_CUSTOM && row_differs(&rows[i], a, b))
			return true;
	return false;
}

/* ---- notifications ---- */

void conf_row_print_value(struct buf *out, const struct conf_row *row, const void *field)
{
	const struct conf_listen *listen = field;
	const struct conf_strings *strings = field;
	const char *text;
	switch (row->type) {
	case CONF_BOOL: buf_append_str(out, switch_text(row, field)); break;
	case CONF_INT:
	case CONF_LIMIT:
		if ((row->flags & CONF_OR_AUTO) && *(const int64_t *)field == CONF_AUTO)
			buf_append_str(out, "auto");
		else
			buf_printf(out, "%lld", (long long)*(const int64_t *)field);
		break;
	case CONF_SIZE: buf_append_u64(out, *(const uint64_t *)field); break;
	case CONF_DURATION: duration_print(out, (int64_t) * (const uint64_t *)field); break;
	case CONF_PORT: buf_append_u64(out, *(const uint16_t *)field); break;
	case CONF_STRING:
		text = *(const char *const *)field;
		buf_append_str(out, text ? text : "(not set)");
		break;
	case CONF_CERTS:
	case CONF_STRINGS:
		buf_append_byte(out, '[');
		for (size_t i = 0; i < strings->count; i++) buf_printf(out, "%s%s", i ? " " : "", strings->at[i]);
		buf_append_byte(out, ']');
		break;
	case CONF_LISTEN: buf_printf(out, listen->is_on ? "%s:%u" : "off", listen->host, listen->port); break;
	case CONF_CUSTOM:
	case CONF_BLOCK:
	case CONF_LATER: UNREACHABLE();
	}
}

/* Prints "max_payload = 1024". For users and secrets it prints only that they changed, as nats-server does
 * ("authorization users"). */
static void change_print(struct buf *out, const struct conf_row *row, const struct conf *c)
{
	const char *title = conf_section_of(row->section)->title;
	bool is_plain = row->type != CONF_CUSTOM && !(row->flags & CONF_SECRET);
	if (*title) buf_printf(out, "%s%c", title, is_plain ? '.' : ' ');
	buf_append_str(out, row->name);
	if (!is_plain) return;
	buf_append_str(out, " = ");
	conf_row_print_value(out, row, (const char *)c + row->offset);
}

static bool is_of_conf(const struct conf_row *row)
{
	return strcmp(conf_section_of(row->section)->tag, "conf") == 0 && !(row->flags & CONF_SPELLING);
}

size_t conf_diff(const struct conf *old, const struct conf *new, conf_change_fn *each, void *arg)
{
	size_t count, refused = 0;
	const struct conf_row *rows = conf_rows(&count);
	struct buf key = { 0 }, text = { 0 };
	for (size_t i = 0; i < count; i++) {
		if (!is_of_conf(&rows[i]) || !row_differs(&rows[i], old, new)) continue;
		bool is_reloadable = rows[i].flags & CONF_RELOAD;
		buf_clear(&key);
		buf_clear(&text);
		conf_row_path(&key, &rows[i]);
		change_print(&text, &rows[i], new);
		each(arg, &(struct conf_change) { buf_str(&key), is_reloadable, buf_str(&text) });
		refused += !is_reloadable;
	}
	buf_deinit(&key);
	buf_deinit(&text);
	return refused;
}
