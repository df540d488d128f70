/* SPDX-License-Identifier: Apache-2.0 */
/* Translates struct conf to the options of each module. conf has already checked the bounds. */
#include "node_internal.h"
#include "thebes/auth_revocation.h"

#include "thebes/auth_oidc.h"

enum diag_level settings_level(const struct conf *c)
{
	if (c->trace) return DIAG_TRACE;
	return c->debug ? DIAG_DEBUG : DIAG_INFO;
}

/* These paths are the process's own streams, not files, so nothing can be written beside them. */
static bool is_stream(const char *path, char number)
{
	static const char *const names[] = { "/dev/fd/", "/proc/self/fd/" };
	if (!path) return false;
	if (strcmp(path, number == '1' ? "/dev/stdout" : "/dev/stderr") == 0) return true;
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		size_t n = strlen(names[i]);
		if (strncmp(path, names[i], n) == 0 && path[n] == number && path[n + 1] == '\0') return true;
	}
	return false;
}

struct log_sink_options settings_log(const struct conf *c)
{
	bool to_stdout = is_stream(c->log_file, '1'), to_stderr = is_stream(c->log_file, '2');
	return (struct log_sink_options) {
		.file = to_stdout || to_stderr ? NULL : c->log_file,
		.to_stdout = to_stdout,
		.is_plain = to_stdout || to_stderr,
		.syslog = c->syslog && !c->log_file,
		.has_time = c->logtime,
		.is_utc = c->logtime_utc,
		.hides_debug = c->trace && !c->debug,
		.size_limit_bytes = c->log_size_limit_bytes > 0 ? (uint64_t)c->log_size_limit_bytes : 0,
		.keep_max = c->log_max_num,
	};
}

struct client_options settings_client(const struct conf *c)
{
	return (struct client_options) {
		.max_connections = c->max_connections,
		.max_subscriptions = c->max_subscriptions,
		.max_sub_tokens = c->max_sub_tokens,
		.max_control_line_bytes = (uint32_t)u64_min(c->max_control_line_bytes, UINT32_MAX),
		.max_connect_line_bytes = (uint32_t)c->connect_line_bytes,
		.max_payload_bytes = (uint32_t)u64_min(c->max_payload_bytes, INT32_MAX),
		.max_pending_bytes = c->max_pending_bytes,
		.ping_interval_ns = c->ping_interval_ns,
		.auth_timeout_ns = c->auth_timeout_ns,
		.tls_timeout_ns = c->tls.timeout_ns,
		.ping_max = c->ping_max,
		.max_closed = c->max_closed_clients,
		.no_stall = c->no_fast_producer_stall,
		.no_headers = c->no_header_support,
		.tls_first = c->tls.is_first,
		.tls_fallback_ns = c->tls.fallback_ns,
		.handshakes_per_s_max = c->handshakes_per_s_max,
		.tls_verify = c->tls.verify,
		.allow_non_tls = c->allow_non_tls,
		.tls_by_proxy = c->tls.is_by_proxy,
		.proxy_protocol = c->proxy_protocol,
		.trace_headers = c->trace_headers,
		.traced_bytes_max = c->max_traced_msg_len,
	};
}

/* ---- TLS: a context from PEM files ---- */

static const struct {
	const char *key, *expects;
} tls_parts[] = {
	[TLS_CERT] = { "cert_file", "a certificate and its chain in PEM" },
	[TLS_KEY] = { "key_file", "the certificate's private key in PEM, without a password" },
	[TLS_CA] = { "ca_file", "certificates of authorities in PEM" },
	[TLS_CRL] = { "crl_file", "certificate revocation lists in PEM or DER" },
	[TLS_OTHERS] = { "certs", "certificates and their keys in PEM" },
	[TLS_CIPHERS] = { "cipher_suites", "names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256" },
	[TLS_CURVES] = { "curve_preferences", "names such as X25519 or CurveP256" },
	[TLS_PINS] = { "pinned_certs", "SHA-256 digests of 64 hex digits" },
	[TLS_STAPLING] = { "cert_file", "a certificate whose status can be checked" },
};

static const char *tls_path(const struct conf_tls *c, enum tls_part part)
{
	switch (part) {
	case TLS_CERT: return c->cert_file;
	case TLS_KEY: return c->key_file;
	case TLS_CA: return c->ca_file;
	case TLS_CRL: return c->crl_file;
	default: return NULL;
	}
}

static enum err pem_read(struct io *io, const char *path, struct buf *pem, struct buf *why)
{
	enum err e = node_read_file(io, path, pem);
	if (e == OK && pem->n) return OK;
	buf_append_str(why, e == OK ? "the file is empty" : err_text(e));
	return e == OK ? ERR_INVALID : e;
}

/* `pem` has the first certificate, its key, the authorities, the revocation lists, and then each further certificate and its key. */
static enum err tls_context_make(
	const struct conf_tls *c, const struct buf *pem, struct tls_context **out, enum tls_part *part, struct buf *why)
{
	size_t other_count = c->certs.count ? c->certs.count / 2 - 1 : 0;
	struct tls_identity *others = mem_alloc((other_count + 1) * sizeof *others);
	for (size_t i = 0; i < other_count; i++)
		others[i] = (struct tls_identity) { buf_slice(&pem[TLS_OTHERS + 2 * i]),
			buf_slice(&pem[TLS_OTHERS + 2 * i + 1]) };
	struct tls_options o = {
		.cert = buf_slice(&pem[TLS_CERT]),
		.key = buf_slice(&pem[TLS_KEY]),
		.ca = buf_slice(&pem[TLS_CA]),
		.crl = buf_slice(&pem[TLS_CRL]),
		.verify = c->verify,
		.is_verify_optional = c->is_verify_optional,
		.is_client = c->is_client,
		.is_1_3_only = strcmp(c->min_version, "1.3") == 0,
		.others = others,
		.other_count = other_count,
		.ciphers = { c->cipher_suites.at, c->cipher_suites.count },
		.curves = { c->curve_preferences.at, c->curve_preferences.count },
		.pins = { c->pinned_certs.at, c->pinned_certs.count },
		.stapling = c->ocsp == CONF_OCSP_NEVER    ? TLS_STAPLE_NONE
			    : c->ocsp == CONF_OCSP_ALWAYS ? TLS_STAPLE_ALL
							  : TLS_STAPLE_MARKED,
		.ocsp_skew_s = (int64_t)(c->ocsp_skew_ns / NS_PER_S),
	};
	enum err e = tls_context_new(out, &o, part, why);
	mem_free(others);
	return e;
}

/* Reads one context. On an error, `part` is the unusable one and `why` has the reason. */
static enum err tls_context_read(
	struct io *io, const struct conf_tls *c, struct tls_context **out, enum tls_part *part, struct buf *why)
{
	size_t count = TLS_OTHERS + (c->certs.count ? c->certs.count - 2 : 0);
	struct buf *pem = mem_zalloc(count * sizeof *pem);
	enum err e = OK;
	*out = NULL;
	*part = TLS_CERT;
	for (size_t i = 0; e == OK && i < count; i++) {
		*part = (enum tls_part)size_min(i, TLS_OTHERS);
		const char *path = i < TLS_OTHERS ? tls_path(c, *part) : c->certs.at[i - TLS_OTHERS + 2];
		if (path) e = pem_read(io, path, &pem[i], why);
		if (e != OK && i >= TLS_OTHERS) buf_printf(why, " (%s)", path);
	}
	if (e == OK) e = tls_context_make(c, pem, out, part, why);
	for (size_t i = 0; i < count; i++) {
		if (pem[i].p) explicit_bzero(pem[i].p, pem[i].n);
		buf_deinit(&pem[i]);
	}
	mem_free(pem);
	return e;
}

static const char *tls_key(const struct conf_tls *c, enum tls_part part)
{
	return tls_parts[c->certs.count && part <= TLS_KEY ? TLS_OTHERS : part].key;
}

static void tls_error_append(struct buf *out, const struct conf_tls *c, enum tls_part part, struct buf *why)
{
	const char *path = tls_path(c, part);
	buf_printf(out, "expected %s", tls_parts[part].expects);
	if (part < TLS_OTHERS) buf_printf(out, ", found %s", path ? path : "the system's");
	buf_printf(out, ": %s", buf_str(why));
}

bool node_try_tls(void *io, const struct conf_tls *c, const char **key, struct buf *why)
{
	struct tls_context *t;
	enum tls_part part;
	struct buf what = { 0 };
	enum err e = tls_context_read(io, c, &t, &part, &what);
	*key = tls_key(c, e == OK ? TLS_CRL : part);
	if (e == OK)
		tls_context_warn_of_lists(t, why);
	else
		tls_error_append(why, c, part, &what);
	tls_context_unref(t);
	buf_deinit(&what);
	return e == OK;
}

enum err settings_tls(
	struct io *io, const struct conf_tls *c, const char *title, struct tls_context **out, struct buf *why)
{
	enum tls_part part;
	struct buf what = { 0 };
	*out = NULL;
	enum err e = c->is_on ? tls_context_read(io, c, out, &part, &what) : OK;
	if (*out) tls_context_set_name(*out, title);
	if (e != OK) {
		buf_printf(why, "%s.%s: ", title, tls_key(c, part));
		tls_error_append(why, c, part, &what);
	}
	buf_deinit(&what);
	return e;
}

enum err settings_monitor_tls(struct io *io, const struct conf *c, struct tls_context **out, struct buf *why)
{
	struct conf_tls tls = c->tls;
	tls.is_on = c->https.is_on;
	tls.verify = tls.verify_and_map = tls.is_verify_optional = false;
	tls.crl_file = NULL;
	tls.pinned_certs = (struct conf_strings) { 0 };
	enum err e = settings_tls(io, &tls, "tls", out, why);
	if (*out) tls_context_set_name(*out, "https");
	return e;
}

enum err settings_resolver_tls(struct io *io, const struct conf *c, struct tls_context **out, struct buf *why)
{
	struct conf_tls tls = c->trust.tls;
	tls.verify = !c->trust.is_insecure;
	return settings_tls(io, &tls, "resolver_tls", out, why);
}

#define UNBUDGETED_BYTES (64 * MIB)

/* Returns half of the limit, and less in a small container: the rest of the process needs up to 64 MiB, and charges
 * may exceed the budget by an eighth (net_is_flooded). */
uint64_t settings_memory_budget(const struct conf *c, uint64_t memory_bytes)
{
	const uint64_t others = UNBUDGETED_BYTES, least = 8 * MIB;
	if (c->memory_budget_bytes || memory_bytes == 0) return c->memory_budget_bytes;
	uint64_t left = memory_bytes > others ? memory_bytes - others : 0;
	return u64_max(least, u64_min(memory_bytes / 2, left / 4 * 3));
}

/* Returns what the server leaves, but at least a quarter: it seldom uses all of its budget, and if it does, the workers
 * make way. */
uint64_t settings_workers_memory(const struct conf *c, uint64_t memory_bytes)
{
	uint64_t server_bytes = settings_memory_budget(c, memory_bytes) + UNBUDGETED_BYTES;
	return u64_max(memory_bytes - u64_min(memory_bytes, server_bytes), memory_bytes / 4);
}

char *settings_info_host(const struct conf *c, int64_t port_bound, int64_t *port)
{
	*port = port_bound;
	if (!c->client_advertise) return mem_strdup(c->client.host);
	struct slice text = slice_of_str(c->client_advertise);
	const char *colon = strrchr(c->client_advertise, ':');
	bool is_bare_v6 = colon && strchr(c->client_advertise, ':') != colon && text.p[0] != '[';
	int64_t configured = 0;
	if (colon && !is_bare_v6 && slice_to_i64(slice_of_str(colon + 1), &configured) == OK) {
		if (configured > 0) *port = configured;
		text.n = (size_t)(colon - c->client_advertise);
	}
	if (text.n >= 2 && text.p[0] == '[' && text.p[text.n - 1] == ']') text = slice_of(text.p + 1, text.n - 2);
	struct buf host = { 0 };
	buf_append_slice(&host, text);
	char *copy = mem_strdup(buf_str(&host));
	buf_deinit(&host);
	return copy;
}

bool settings_has_plain_passwords(const struct conf *c)
{
	const bool has_certificate_users = conf_has_certificate_users(c);
	if (c->auth_password && *c->auth_password && !auth_is_bcrypt(slice_of_str(c->auth_password))) return true;
	for (size_t a = 0; a < c->account_count; a++) {
		const struct conf_account *account = &c->accounts[a];
		for (size_t u = 0; u < account->user_count; u++) {
			const char *password = account->users[u].password;
			if (!password && (has_certificate_users || account->users[u].is_nkey)) continue;
			if (!password || !auth_is_bcrypt(slice_of_str(password))) return true;
		}
	}
	return false;
}

/* ---- auth: strings to slices, in an arena that is freed after auth has copied them ---- */

static struct slice *auth_slices(struct arena *a, const struct conf_strings *s)
{
	struct slice *out = arena_alloc(a, s->count * sizeof *out + 1);
	for (size_t i = 0; i < s->count; i++) out[i] = slice_of_str(s->at[i]);
	return out;
}

static struct auth_subjects_conf auth_subjects(struct arena *a, const struct conf_subjects *s)
{
	return (struct auth_subjects_conf) {
		.allow = auth_slices(a, &s->allow),
		.deny = auth_slices(a, &s->deny),
		.allow_count = s->allow.count,
		.deny_count = s->deny.count,
		.allow_is_set = s->allow_is_set,
	};
}

static const struct auth_permissions_conf *auth_permissions(struct arena *a, const struct conf_permissions *p)
{
	if (!p) return NULL;
	const struct conf_strings *read = p->view_stations.at ? &p->view_stations : &p->read_stations;
	struct auth_permissions_conf *out = arena_alloc(a, sizeof *out);
	*out = (struct auth_permissions_conf) {
		.publish = auth_subjects(a, &p->publish),
		.subscribe = auth_subjects(a, &p->subscribe),
		.allow_responses = p->allow_responses,
		.responses_max = p->responses_max,
		.responses_expires_ns = p->responses_expires_ns,
		.read_stations = auth_slices(a, read),
		.write_stations = auth_slices(a, &p->write_stations),
		.manage_stations = auth_slices(a, &p->manage_stations),
		.read_station_count = read->count,
		.write_station_count = p->write_stations.count,
		.manage_station_count = p->manage_stations.count,
		.has_station_rights = read->at || p->write_stations.at || p->manage_stations.at,
	};
	if (p->view_stations.at) out->view = p->view_payloads ? AUTH_VIEW_PAYLOADS : AUTH_VIEW_METRICS;
	return out;
}

static size_t auth_user_count(const struct conf *c)
{
	size_t count = 0;
	for (size_t i = 0; i < c->account_count; i++) count += c->accounts[i].user_count;
	return count;
}

static_assert(CONF_CONNECTION_STANDARD == 1 << AUTH_CONNECTION_STANDARD &&
		      CONF_CONNECTION_WEBSOCKET == 1 << AUTH_CONNECTION_WEBSOCKET &&
		      CONF_CONNECTION_LEAFNODE == 1 << AUTH_CONNECTION_LEAFNODE &&
		      CONF_CONNECTION_LEAFNODE_WS == 1 << AUTH_CONNECTION_LEAFNODE_WS &&
		      CONF_CONNECTION_MQTT == 1 << AUTH_CONNECTION_MQTT &&
		      CONF_CONNECTION_MQTT_WS == 1 << AUTH_CONNECTION_MQTT_WS,
	"conf and auth have the same bits");

static void auth_add_trust(struct arena *a, const struct conf *c, struct auth_conf *to)
{
	struct auth_trusted_key *keys = arena_alloc(a, (c->trust.key_count + 1) * sizeof *keys);
	for (size_t i = 0; i < c->trust.key_count; i++)
		keys[i] = (struct auth_trusted_key) { slice_of_str(c->trust.keys[i].key), c->trust.keys[i].expires_s };
	to->trusted_keys = keys;
	to->trusted_key_count = c->trust.key_count;
	to->pinned_accounts = auth_slices(a, &c->trust.pinned_accounts);
	to->pinned_account_count = c->trust.pinned_accounts.count;
	to->default_sentinel = slice_of_str(c->trust.default_sentinel);
	to->callout = (struct auth_callout_conf) { .issuer = slice_of_str(c->callout.issuer),
		.account = c->callout.account ? slice_of_str(c->callout.account) : AUTH_ACCOUNT_GLOBAL,
		.users = auth_slices(a, &c->callout.users),
		.accounts = auth_slices(a, &c->callout.accounts),
		.user_count = c->callout.users.count,
		.account_count = c->callout.accounts.count,
		.timeout_ns = c->auth_timeout_ns };
}

static uint64_t hash_add_text(uint64_t hash, const char *text)
{
	return hash_bytes(text ? text : "", text ? strlen(text) : 0, hash);
}

/* The first matching role wins, so the earlier conditions also select the tokens of a role. */
static void auth_add_roles(struct arena *a, const struct conf_oidc *c, struct auth_conf *to)
{
	size_t count = 0;
	for (size_t i = 0; i < c->provider_count; i++) count += c->providers[i].role_count;
	struct auth_role_conf *roles = arena_alloc(a, (count + 1) * sizeof *roles);
	to->roles = roles;
	for (size_t i = 0; i < c->provider_count; i++) {
		const struct conf_oidc_provider *p = &c->providers[i];
		const char *const texts[] = { p->issuer, p->user_claim, p->client_id, p->cli_client_id };
		uint64_t hash = 0;
		for (size_t k = 0; k < COUNT_OF(texts); k++) hash = hash_add_text(hash, texts[k]);
		for (size_t k = 0; k < p->audience.count; k++) hash = hash_add_text(hash, p->audience.at[k]);
		if (p->audience_claim) hash = hash_add_text(hash, p->audience_claim);
		for (const struct conf_oidc_role *role = p->roles; role < p->roles + p->role_count; role++) {
			ASSERT(role->is_management == !role->permissions);
			hash = hash_add_text(hash, role->when);
			roles[to->role_count++] = (struct auth_role_conf) { .provider = slice_of_str(p->name),
				.name = slice_of_str(role->name),
				.account = slice_of_str(role->account),
				.permissions = auth_permissions(a, role->permissions),
				.selection_hash = hash_add_text(hash, role->account) };
		}
	}
}

static void auth_add_account(struct arena *a, const struct conf_account *from, struct auth_conf *to,
	struct auth_account_conf *row, struct auth_user_conf *users)
{
	*row = (struct auth_account_conf) {
		.name = slice_of_str(from->name),
		.default_permissions = auth_permissions(a, from->default_permissions),
		.max_connections = from->max_connections,
		.max_subscriptions = from->max_subscriptions,
		.max_payload = from->max_payload,
		.max_leaf_nodes = &from->max_leaf_nodes,
	};
	for (size_t i = 0; i < from->user_count; i++) {
		const struct conf_user *u = &from->users[i];
		users[to->user_count++] = (struct auth_user_conf) {
			.user = slice_of_str(u->name),
			.password = slice_of_str(u->password),
			.account = row->name,
			.permissions = auth_permissions(a, u->permissions),
			.connection_types = u->connection_types,
			.is_nkey = u->is_nkey,
		};
	}
}

static void settings_put_quota(struct quotas *all, const char *account, const char *user, struct conf_quota from)
{
	struct quota_rates rates = { .refuses = from.refuses };
	if (from.msgs_per_s > 0) rates.per_s[QUOTA_MSGS] = (uint64_t)from.msgs_per_s;
	if (from.bytes_per_s > 0) rates.per_s[QUOTA_BYTES] = (uint64_t)from.bytes_per_s;
	quotas_put(all, QUOTA_BY_FILE, slice_of_str(account), slice_of_str(user), rates);
}

void settings_quotas(struct quotas *all, const struct conf *c)
{
	quotas_clear(all, QUOTA_BY_FILE);
	for (size_t i = 0; i < c->account_count; i++) {
		const struct conf_account *a = &c->accounts[i];
		if (a->is_system) continue;
		settings_put_quota(all, a->name, "", i == 0 ? c->global_quota : a->quota);
		for (size_t k = 0; k < a->user_count; k++)
			if (*a->users[k].name) settings_put_quota(all, a->name, a->users[k].name, a->users[k].quota);
	}
	quotas_commit(all);
}

enum err settings_auth(struct auth *auth, const struct conf *c, const struct auth_review *review, struct buf *why)
{
	struct arena a;
	arena_init(&a, 0);
	struct auth_user_conf *users = arena_alloc(&a, (auth_user_count(c) + 1) * sizeof *users);
	struct auth_account_conf *accounts = arena_alloc(&a, (c->account_count + 1) * sizeof *accounts);
	struct auth_conf to = {
		.user = slice_of_str(c->auth_user),
		.password = slice_of_str(c->auth_password),
		.token = slice_of_str(c->auth_token),
		.users = users,
		.accounts = accounts,
		.account_count = c->account_count,
		.no_auth_user = slice_of_str(c->no_auth_user),
		.system_account = slice_of_str(c->system_account),
		.default_permissions = auth_permissions(&a, c->default_permissions),
		.is_open_to_global = c->is_open_to_global,
		.maps_certificates = c->tls.verify_and_map,
		.has_certificate_users = conf_has_certificate_users(c),
		.has_memphis_logins = c->memphis.enabled,
		.domain = slice_of_str(gateways_domain(c)),
	};
	if (c->websocket.listen.is_on) {
		to.websocket.user = slice_of_str(c->websocket.user);
		to.websocket.password = slice_of_str(c->websocket.password);
		to.websocket.token = slice_of_str(c->websocket.token);
		to.websocket.no_auth_user = slice_of_str(c->websocket.no_auth_user);
		to.websocket.maps_certificates = c->websocket.tls.verify_and_map;
	}
	if (c->mqtt.listen.is_on)
		to.mqtt = (struct auth_port_conf) { slice_of_str(c->mqtt.user), slice_of_str(c->mqtt.password),
			slice_of_str(c->mqtt.token), slice_of_str(c->mqtt.no_auth_user), c->mqtt.tls.verify_and_map };
	for (size_t i = 0; i < c->account_count; i++) auth_add_account(&a, &c->accounts[i], &to, &accounts[i], users);
	auth_add_trust(&a, c, &to);
	auth_add_roles(&a, &c->oidc, &to);
	enum err e = auth_configure_reviewed(auth, &to, review, why);
	arena_deinit(&a);
	return e;
}

struct net_outbound settings_outbound(const struct conf *c, const struct auth *a)
{
	bool has_users = !auth_is_operator(a, a->global);
	return (struct net_outbound) { c->outbound_allow.at, c->outbound_allow.count, !has_users };
}
