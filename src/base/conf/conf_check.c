/* SPDX-License-Identifier: Apache-2.0 */
/* conf_check — checks across keys: contradictions, names that must exist, and zeros that mean the default. */
#include "conf_table.h"
#include "thebes/base/ip_range.h"

/* Returns the place of a key, or the file if the key has its default. */
static struct conf_place place_of(const struct conf_read *r, enum conf_section section, const char *name)
{
	struct conf_place at = conf_place_of(r, section, name);
	if (!at.file) at.file = r->conf->file ? r->conf->file : "settings";
	return at;
}

static bool is_set(const struct conf_read *r, enum conf_section section, const char *name)
{
	return conf_place_of(r, section, name).file != NULL;
}

static struct conf_place top(const struct conf_read *r, const char *name) { return place_of(r, SECTION_TOP, name); }

static struct conf_place authorization(const struct conf_read *r, const char *name)
{
	return place_of(r, SECTION_AUTHORIZATION, name);
}

/* ---- network ---- */

/* Applies the default of a row whose zero means "the default", as in nats-server. */
static void zero_is_default(struct conf_read *r, const char *name)
{
	const struct conf_row *row = conf_row_find(SECTION_TOP, name);
	ASSERT(row && row->fallback);
	void *field = (char *)r->conf + row->offset;
	uint64_t v;
	memcpy(&v, field, sizeof v);
	if (v != 0) return;
	struct conf_value value = { .kind = CONF_KIND_STRING, .text = row->fallback };
	if (row->type != CONF_DURATION) {
		value.kind = CONF_KIND_INT;
		ASSERT(conf_integer_parse(slice_of_str(row->fallback), &value.integer) == OK);
	}
	struct conf_member m = { .name = row->name, .value = &value };
	conf_read_member(r, row, &m, r->conf);
}

static void derive_leaf_pings(struct conf_read *r, bool has_top_interval)
{
	struct conf *c = r->conf;
	c->leaf.pings.interval_ns = c->leaf.ping_interval_ns;
	c->leaf.pings.max = c->leaf.ping_max ? c->leaf.ping_max : c->ping_max;
	if (is_set(r, SECTION_LEAFNODES, "ping_interval")) return;

	if (has_top_interval)
		c->leaf.pings.interval_ns = c->ping_interval_ns;
	else if (c->leaf.pings.max < 2)
		c->leaf.pings.max = 2; /* one interval can pass between two PINGs of a side that does not read */
}

/* A JWT with many permissions needs more than the default of max_control_line. */
static void derive_connect_line(struct conf *c)
{
	enum { DEFAULT_CONTROL_LINE_BYTES = 4096, JWT_CONNECT_LINE_BYTES = 64 * 1024 };
	const bool takes_jwts = c->trust.key_count || c->callout.issuer;
	const bool is_restricted = c->max_control_line_bytes < DEFAULT_CONTROL_LINE_BYTES;
	if (c->max_connect_line_bytes)
		c->connect_line_bytes = c->max_connect_line_bytes;
	else if ((takes_jwts && !is_restricted) || c->oidc.provider_count)
		c->connect_line_bytes = JWT_CONNECT_LINE_BYTES;
	else
		c->connect_line_bytes = c->max_control_line_bytes;
}

static void check_network(struct conf_read *r)
{
	static const char *const names[] = { "max_control_line", "max_payload", "max_pending", "ping_interval",
		"ping_max", "write_deadline" };
	struct conf *c = r->conf;
	const bool has_ping_interval = is_set(r, SECTION_TOP, "ping_interval") && c->ping_interval_ns != 0;
	for (size_t i = 0; i < COUNT_OF(names); i++) zero_is_default(r, names[i]);
	derive_leaf_pings(r, has_ping_interval);
	if (c->max_payload_bytes > c->max_pending_bytes)
		conf_error(r->report, top(r, "max_payload"),
			"max_payload: expected at most max_pending (%llu), found %llu",
			(unsigned long long)c->max_pending_bytes, (unsigned long long)c->max_payload_bytes);
	if (c->lame_duck_grace_period_ns >= c->lame_duck_duration_ns)
		conf_error(r->report, top(r, "lame_duck_grace_period"),
			"lame_duck_grace_period: expected less than lame_duck_duration");
	if (c->server_name && (*c->server_name == '\0' || strpbrk(c->server_name, " \t\r\n")))
		conf_error(r->report, top(r, "server_name"),
			"server_name: expected a name without spaces, found \"%.40s\"", c->server_name);
	if (*c->client.host == '\0') c->client.host = "0.0.0.0";
	if (!c->http.host) c->http.host = c->client.host;
}

/* Checks for "" or "/path" without a slash at the end. */
static const char *base_path_normalize(struct conf_read *r, const char *given)
{
	size_t n = strlen(given);
	while (n && given[n - 1] == '/') n--;
	size_t from = 0;
	while (from < n && given[from] == '/') from++;
	if (from == n) return "";
	char *path = arena_alloc(r->arena, n - from + 2);
	path[0] = '/';
	memcpy(path + 1, given + from, n - from);
	path[1 + n - from] = '\0';
	return path;
}

/* ---- authentication ---- */

/* A key "PASS" that variables use counts as a password only if there is a user. */
static void check_password(struct conf_read *r)
{
	if (r->password_is_variable && !r->conf->auth_user) r->conf->auth_password = NULL;
}

/* accounts[0] has the users of `authorization`. */
static bool accounts_have_users(const struct conf *c)
{
	for (size_t i = 1; i < c->account_count; i++)
		if (c->accounts[i].user_count) return true;
	return false;
}

/* Allows only one way to configure logins, because with two the intended one is unclear. */
static void check_modes(struct conf_read *r)
{
	const struct conf *c = r->conf;
	bool has_user = c->auth_user, has_token = c->auth_token, has_users = is_set(r, SECTION_AUTHORIZATION, "users");
	const struct {
		bool is_wrong;
		struct conf_place at;
		const char *text;
	} rules[] = {
		{ c->auth_password && !has_user, authorization(r, "password"),
			"a user beside the password; alone it would let everybody in" },
		{ has_user && has_token, authorization(r, "token"), "a user and password, or a token, not both" },
		{ has_user && has_users, authorization(r, "users"), "a single user, or an array of users, not both" },
		{ has_token && has_users, authorization(r, "users"), "a token, or an array of users, not both" },
		{ has_user && accounts_have_users(c), top(r, "accounts"),
			"users in the accounts, not a single user beside them" },
		{ has_token && accounts_have_users(c), top(r, "accounts"),
			"users in the accounts, not a token beside them" },
	};
	for (size_t i = 0; i < COUNT_OF(rules); i++)
		if (rules[i].is_wrong) conf_error(r->report, rules[i].at, "authorization: expected %s", rules[i].text);
}

static struct slice conf_user_key(const void *item) { return slice_of_str(((const struct conf_user *)item)->name); }
static struct slice conf_account_key(const void *item)
{
	return slice_of_str(((const struct conf_account *)item)->name);
}

/* User names must be unique in the server, because a connecting client names no account. Fills `users`. */
static void check_users(struct conf_read *r, struct map *users)
{
	const struct conf *c = r->conf;
	for (size_t a = 0; a < c->account_count; a++) {
		for (size_t u = 0; u < c->accounts[a].user_count; u++) {
			struct conf_user *user = &c->accounts[a].users[u];
			const struct conf_user *first = map_get(users, conf_user_key(user));
			if (!first)
				(void)map_put(users, user);
			else
				conf_error(r->report, user->place,
					"user \"%.80s\" is defined twice, expected once; first in %s:%u", user->name,
					first->place.file, first->place.line);
		}
	}
}

static void check_no_auth_user(struct conf_read *r, const struct map *users)
{
	const struct conf *c = r->conf;
	if (!c->no_auth_user) return;
	if (users->count == 0)
		conf_error(r->report, top(r, "no_auth_user"),
			"no_auth_user: expected a user that is defined, but there are no users");
	else if (!map_get(users, slice_of_str(c->no_auth_user)))
		conf_error(r->report, top(r, "no_auth_user"),
			"no_auth_user: expected a user that is defined in authorization or accounts, found \"%.80s\"",
			c->no_auth_user);
}

/* Selects the system account: the configured one, or $SYS, which is created if needed. */
static void check_system_account(struct conf_read *r, struct map *accounts)
{
	struct conf *c = r->conf;
	for (size_t i = 0; i < c->account_count; i++) {
		if (map_put(accounts, &c->accounts[i]))
			conf_error(r->report, c->accounts[i].place, "account \"%.80s\" is defined twice, expected once",
				c->accounts[i].name);
	}
	if (r->no_system_account) {
		c->system_account = NULL;
		return;
	}
	struct conf_account *account = map_get(accounts, slice_of_str(c->system_account));
	if (!account && is_set(r, SECTION_TOP, "system_account") &&
		strcmp(c->system_account, CONF_ACCOUNT_SYSTEM) != 0) {
		conf_error(r->report, top(r, "system_account"),
			"system_account: expected the name of an account, found \"%.80s\"", c->system_account);
		return;
	}
	if (account == &c->accounts[0]) {
		conf_error(r->report, top(r, "system_account"), "system_account: expected another account than \"%s\"",
			CONF_ACCOUNT_GLOBAL);
		return;
	}
	if (!account) {
		account = &c->accounts[c->account_count++]; /* read_account_map left a place for it */
		conf_account_init(r, account, CONF_ACCOUNT_SYSTEM, (struct conf_place) { .file = "default" });
	}
	account->is_system = true;
}

static size_t users_of(const struct conf *c, bool is_system)
{
	size_t count = 0;
	for (size_t i = 0; i < c->account_count; i++)
		if (c->accounts[i].is_system == is_system) count += c->accounts[i].user_count;
	return count;
}

/* Returns true if the only configured users belong to the system account, as in nats-server. An authorization block
 * or another account means that logins are required. */
static bool is_open_to_global(const struct conf_read *r)
{
	enum { GLOBAL_AND_SYSTEM = 2 };
	const struct conf *c = r->conf;
	return users_of(c, true) > 0 && users_of(c, false) == 0 && !c->no_auth_user &&
	       c->account_count == GLOBAL_AND_SYSTEM && !is_set(r, SECTION_TOP, "authorization");
}

static void check_auth(struct conf_read *r)
{
	struct conf *c = r->conf;
	struct map users, accounts;
	map_init(&users, 0, conf_user_key);
	map_init(&accounts, 0, conf_account_key);
	check_password(r);
	check_modes(r);
	check_users(r, &users);
	check_no_auth_user(r, &users);
	check_system_account(r, &accounts);
	map_deinit(&users);
	map_deinit(&accounts);
	c->is_open_to_global = is_open_to_global(r);
	if (is_set(r, SECTION_AUTHORIZATION, "users") && c->accounts[0].user_count == 0 &&
		c->oidc.provider_count == 0 && r->report->error_count == 0)
		conf_warn(r->report, authorization(r, "users"), "users: the list is empty, so everybody may connect");
}

/* ---- storage ---- */

static void check_storage(struct conf_read *r)
{
	struct conf *c = r->conf;
	if (!c->jetstream.store_dir) c->jetstream.store_dir = conf_row_find(SECTION_JETSTREAM, "store_dir")->fallback;
	if (c->jetstream.domain && (*c->jetstream.domain == '\0' || strpbrk(c->jetstream.domain, ".*> \t\r\n")))
		conf_error(r->report, place_of(r, SECTION_JETSTREAM, "domain"),
			"jetstream.domain: expected a name without dots, wildcards and spaces, found \"%.40s\"",
			c->jetstream.domain);
	if (c->journal.dir && c->journal.dir[0] != '/')
		conf_error(r->report, place_of(r, SECTION_JOURNAL, "dir"), "journal.dir: expected an absolute path");
	if (c->journal.slot_bytes % 4096)
		conf_error(r->report, place_of(r, SECTION_JOURNAL, "slot_size"),
			"journal.slot_size: expected a multiple of 4096, found %llu",
			(unsigned long long)c->journal.slot_bytes);
	/* Without further accounts, all users are in $G and may use JetStream. */
	bool has_others = false;
	for (size_t i = 1; i < c->account_count; i++) has_others |= !c->accounts[i].is_system;
	c->accounts[0].jetstream.enabled = c->jetstream.enabled && !has_others;
}

static void check_networks(
	struct conf_read *r, enum conf_section section, const char *key, const struct conf_strings *list)
{
	const char *title = conf_section_of(section)->title;
	struct ip_range range;
	for (size_t i = 0; i < list->count; i++)
		if (!ip_range_parse(slice_of_str(list->at[i]), &range))
			conf_error(r->report, place_of(r, section, key),
				"%s%s%s: expected a numeric address or a network such as \"10.0.0.0/8\", found "
				"\"%.60s\"",
				title, *title ? "." : "", key, list->at[i]);
}

static bool is_header_line(const char *line)
{
	size_t name_n = strcspn(line, ": \t\r\n");
	return name_n > 0 && line[name_n] == ':' && !strpbrk(line, "\r\n");
}

static void check_tiering(struct conf_read *r)
{
	const struct conf_tiering *t = &r->conf->tiering;
	struct slice endpoint = slice_of_str(t->endpoint);
	const char *problem = NULL;
	if (!t->endpoint && !t->access_key && !t->secret_key && !t->credentials_file && !t->buckets.count) return;
	if (!slice_has_prefix(endpoint, SLICE("http://")) && !slice_has_prefix(endpoint, SLICE("https://")))
		problem = "an endpoint that begins with http:// or https://";
	else if (t->buckets.count == 0)
		problem = "the buckets that the credentials are for";
	else if (!t->access_key != !t->secret_key || !t->access_key == !t->credentials_file)
		problem = "either access_key and secret_key, or credentials_file";
	if (problem) conf_error(r->report, place_of(r, SECTION_TOP, "tiering"), "tiering: expected %s", problem);
}

static void check_functions(struct conf_read *r)
{
	const char *const programs[][2] = { { "python", r->conf->functions.python },
		{ "node", r->conf->functions.node } };
	for (size_t i = 0; i < COUNT_OF(programs); i++)
		if (!programs[i][1] || programs[i][1][0] != '/')
			conf_error(r->report, place_of(r, SECTION_FUNCTIONS, programs[i][0]),
				"functions.%s: expected an absolute path", programs[i][0]);
	/* Neither seccomp nor Landlock can refuse a connection by its address. */
	const struct conf *c = r->conf;
	if (c->role_grant_count && c->functions.enabled && c->functions.allow_network && !c->functions.allow_aws_role)
		conf_error(r->report, place_of(r, SECTION_FUNCTIONS, "allow_network"),
			"functions.allow_network: expected false beside aws_role_grants, because a function of any "
			"account could get the role's credentials; functions.allow_aws_role accepts that");
}

static void check_tracing(struct conf_read *r)
{
	const struct conf *c = r->conf;
	struct slice endpoint = slice_of_str(c->tracing.endpoint);
	if (c->tracing.endpoint && !c->jetstream.enabled)
		conf_error(r->report, place_of(r, SECTION_TRACING, "endpoint"),
			"tracing.endpoint: expected jetstream to be enabled too");
	if (c->tracing.endpoint && !slice_has_prefix(endpoint, SLICE("http://")) &&
		!slice_has_prefix(endpoint, SLICE("https://")))
		conf_error(r->report, place_of(r, SECTION_TRACING, "endpoint"),
			"tracing.endpoint: expected a URL that begins with http:// or https://");
	for (size_t i = 0; i < c->tracing.headers.count; i++)
		if (!is_header_line(c->tracing.headers.at[i]))
			conf_error(r->report, place_of(r, SECTION_TRACING, "headers"),
				"tracing.headers: expected \"Name: value\" on one line");
}

static void check_memphis(struct conf_read *r)
{
	struct conf *c = r->conf;
	if (!c->memphis.http.host) c->memphis.http.host = c->client.host;
	if (c->memphis.enabled && !c->jetstream.enabled)
		conf_error(r->report, place_of(r, SECTION_MEMPHIS, "enabled"),
			"memphis.enabled: expected jetstream to be enabled too");
	if (c->memphis.http.is_on && !c->memphis.enabled)
		conf_error(r->report, place_of(r, SECTION_MEMPHIS, "http"),
			"memphis.http: expected memphis.enabled to be true");
}

/* ---- the web port ---- */

#define HOST_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._"

static bool is_made_of(const char *text, const char *characters) { return *text && !text[strspn(text, characters)]; }

static bool is_host_pattern(const char *text)
{
	return strcmp(text, "*") == 0 || is_made_of(strncmp(text, "*.", 2) == 0 ? text + 2 : text, HOST_CHARACTERS);
}

static bool is_origin(const char *text)
{
	size_t scheme = strncmp(text, "https://", 8) == 0 ? 8 : strncmp(text, "http://", 7) == 0 ? 7 : 0;
	return scheme && is_made_of(text + scheme, HOST_CHARACTERS ":[]");
}

/* Paths are served with and without the prefix, so it must not be the start of a route. */
static bool is_web_prefix(const char *path)
{
	static const char *const taken[] = { "/api", "/auth", "/stations", "/monitoring" };
	for (size_t i = 0; i < COUNT_OF(taken); i++)
		if (strcmp(path, taken[i]) == 0) return false;
	return !*path || (is_made_of(path, HOST_CHARACTERS "/~") && !strstr(path, "//") && !strstr(path, "/."));
}

static void check_web_lists(struct conf_read *r, const struct conf_web *web)
{
	for (size_t i = 0; i < web->allowed_hosts.count; i++)
		if (!is_host_pattern(web->allowed_hosts.at[i]))
			conf_error(r->report, place_of(r, SECTION_WEB, "allowed_hosts"),
				"web.allowed_hosts: expected a name without scheme and port, found \"%.60s\"",
				web->allowed_hosts.at[i]);
	for (size_t i = 0; i < web->allowed_origins.count; i++)
		if (!is_origin(web->allowed_origins.at[i]))
			conf_error(r->report, place_of(r, SECTION_WEB, "allowed_origins"),
				"web.allowed_origins: expected \"https://name\" or \"http://name:port\", found "
				"\"%.60s\"",
				web->allowed_origins.at[i]);
	check_networks(r, SECTION_WEB, "trusted_proxies", &web->trusted_proxies);
}

enum { SECRET_BYTES_MIN = 32 };

static void check_backup_key(struct conf_read *r)
{
	if (r->conf->backup_key && strlen(r->conf->backup_key) < SECRET_BYTES_MIN)
		conf_error(r->report, place_of(r, SECTION_TOP, "backup_key"), "backup_key: expected at least %d bytes",
			SECRET_BYTES_MIN);
}

static void check_web(struct conf_read *r)
{
	struct conf_web *web = &r->conf->web;
	if (!web->listen.host) web->listen.host = r->conf->client.host;
	web->path_prefix = base_path_normalize(r, web->path_prefix);
	if (!is_web_prefix(web->path_prefix))
		conf_error(r->report, place_of(r, SECTION_WEB, "path_prefix"),
			"web.path_prefix: expected a path such as \"/thebes\" that no route begins with, found "
			"\"%.60s\"",
			web->path_prefix);
	if (web->secret && strlen(web->secret) < SECRET_BYTES_MIN)
		conf_error(r->report, place_of(r, SECTION_WEB, "secret"), "web.secret: expected at least %d bytes",
			SECRET_BYTES_MIN);
	check_web_lists(r, web);
	web->tls.is_on = is_set(r, SECTION_WEB, "tls") && (web->tls.enabled || !is_set(r, SECTION_WEB_TLS, "enabled"));
	if (web->tls.is_on) conf_check_tls(r, SECTION_WEB_TLS, &web->tls, place_of(r, SECTION_WEB, "tls"));
}

/* ---- TLS ---- */

static void check_https(struct conf_read *r)
{
	struct conf *c = r->conf;
	const char *key = c->https.host ? "https" : "https_port";
	if (!c->https.host) c->https.host = c->client.host;
	if (c->https.is_on && !c->tls.is_on)
		conf_error(r->report, top(r, key), "%s: expected tls with cert_file and key_file beside it", key);
	else if (c->https.is_on && c->http.is_on && c->https.port && c->https.port == c->http.port &&
		 strcmp(c->https.host, c->http.host) == 0)
		conf_error(r->report, top(r, key), "%s: expected another address than that of http", key);
	else if (c->https.is_on && c->http.is_on)
		conf_warn(r->report, top(r, key), "%s: http serves the same monitoring pages without TLS", key);
}

void conf_check_tls(struct conf_read *r, enum conf_section section, const struct conf_tls *tls, struct conf_place at)
{
	const char *title = conf_section_of(section)->title;
	if (tls->certs.count && (is_set(r, section, "cert_file") || is_set(r, section, "key_file")))
		conf_error(r->report, at, "%s: expected either certs, or cert_file and key_file, not both", title);
	if (!tls->cert_file || !tls->key_file)
		conf_error(r->report, at, "%s: expected cert_file and key_file, found %s", title,
			tls->cert_file  ? "only cert_file"
			: tls->key_file ? "only key_file"
					: "neither");
	if (tls->is_verify_optional && tls->verify_and_map)
		conf_error(r->report, place_of(r, section, "verify"),
			"%s.verify: expected true, because verify_and_map requires a certificate, found optional",
			title);
	if (strcmp(tls->min_version, "1.2") != 0 && strcmp(tls->min_version, "1.3") != 0)
		conf_error(r->report, place_of(r, section, "min_version"),
			"%s.min_version: expected \"1.2\" or \"1.3\", found \"%.40s\"", title, tls->min_version);
}

static void check_tls(struct conf_read *r)
{
	static const char *const keys[] = { "enabled", "cert_file", "key_file", "ca_file", "verify" };
	struct conf *c = r->conf;
	struct conf_place at = conf_place_of(r, SECTION_TOP, "tls");
	/* Flags set top-level keys. */
	for (size_t i = 0; !at.file && i < COUNT_OF(keys); i++) at = conf_place_of(r, SECTION_TLS, keys[i]);
	c->tls.is_on = at.file && (c->tls.enabled || !is_set(r, SECTION_TLS, "enabled"));
	if (!c->tls.is_on) return;
	c->tls.verify |= c->tls.verify_and_map;
	const bool verifies = c->tls.verify || c->tls.is_verify_optional;
	if (c->allow_non_tls && !c->tls.cert_file && !c->tls.key_file && !c->tls.ca_file && !verifies) {
		c->tls.is_by_proxy = true;
		c->tls.is_on = false;
		return;
	}
	conf_check_tls(r, SECTION_TLS, &c->tls, at);
}

bool conf_try_tls(
	struct conf_read *r, enum conf_section section, const struct conf_tls *tls, const struct conf_place *at)
{
	const char *key = "crl_file", *title = conf_section_of(section)->title;
	struct buf why = { 0 };
	const bool is_usable = !r->source->try_tls || r->source->try_tls(r->source->arg, tls, &key, &why);
	const struct conf_place place = at ? *at : place_of(r, section, key);
	if (!is_usable) conf_error(r->report, place, "%s.%s: %s", title, key, buf_str(&why));
	for (const char *line = buf_str(&why), *end; is_usable && (end = strchr(line, '\n')) != NULL; line = end + 1)
		conf_warn(r->report, place, "%s.%s: %.*s", title, key, (int)(end - line), line);
	if (is_usable && tls->crl_file && !tls->verify && !tls->is_verify_optional && !tls->is_client)
		conf_warn(r->report, place, "%s.crl_file: has no effect without verify", title);
	buf_deinit(&why);
	return is_usable;
}

/* Checks the TLS files, also with -t as nats-server does: a valid configuration must not fail at start. */
static void check_tls_files(struct conf_read *r, enum conf_section section, const struct conf_tls *tls)
{
	if (tls->is_on && r->report->error_count == 0) (void)conf_try_tls(r, section, tls, NULL);
}

/* This server has only Ed25519, in both versions of JWTs. So it can follow only a list that allows all of that. */
static void check_allowed_algorithms(struct conf_read *r)
{
	const struct conf_strings *names = &r->conf->allowed_algorithms;
	const struct conf_place at = top(r, "allowed_algorithms");
	bool has_ed25519 = false;
	for (size_t i = 0; i < names->count; i++) {
		const struct slice name = slice_of_str(names->at[i]);
		if (slice_eq_nocase(name, SLICE("ed25519")))
			has_ed25519 = true;
		else if (slice_eq_str(name, "ML-DSA-44") || slice_eq_str(name, "ML-DSA-65") ||
			 slice_eq_str(name, "ML-DSA-87"))
			conf_warn(r->report, at, "allowed_algorithms: %s is not implemented, so its keys are refused",
				names->at[i]);
		else if (!slice_eq_nocase(name, SLICE("ed25519-nkey")))
			conf_error(r->report, at, "allowed_algorithms: unknown algorithm \"%.40s\"", names->at[i]);
	}
	if (is_set(r, SECTION_TOP, "allowed_algorithms") && !has_ed25519)
		conf_error(r->report, at,
			"allowed_algorithms: expected \"ed25519\" in the list: this server cannot exclude Ed25519 "
			"keys, or "
			"JWTs of version 1");
}

void conf_check(struct conf_read *r)
{
	check_tls(r);
	conf_check_ocsp(r);
	check_network(r);
	r->conf->http_base_path = base_path_normalize(r, r->conf->http_base_path);
	conf_check_trust(r);
	check_allowed_algorithms(r);
	check_auth(r);
	conf_check_oidc(r);
	derive_connect_line(r->conf);
	conf_check_sharing(r);
	conf_check_default_domains(r);
	conf_check_streaming(r);
	conf_check_gateway(r);
	check_storage(r);
	check_memphis(r);
	check_https(r);
	check_tracing(r);
	check_functions(r);
	check_tiering(r);
	check_networks(r, SECTION_TOP, "outbound_allow", &r->conf->outbound_allow);
	check_web(r);
	check_backup_key(r);
	conf_check_encryption(r);
	conf_check_cluster(r);
	conf_check_websocket(r);
	check_tls_files(r, SECTION_WEBSOCKET_TLS, &r->conf->websocket.tls);
	conf_check_mqtt(r);
	conf_check_leaf(r);
	conf_check_guards(r);
	check_tls_files(r, SECTION_TLS, &r->conf->tls);
	check_tls_files(r, SECTION_CLUSTER_TLS, &r->conf->cluster.tls);
	check_tls_files(r, SECTION_GATEWAY_TLS, &r->conf->gateway.tls);
	check_tls_files(r, SECTION_LEAF_TLS, &r->conf->leaf.tls);
	check_tls_files(r, SECTION_WEB_TLS, &r->conf->web.tls);
	check_tls_files(r, SECTION_RESOLVER_TLS, &r->conf->trust.tls);
}
