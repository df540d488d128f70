/* SPDX-License-Identifier: Apache-2.0 */
/* conf_leaf — the leafnodes block: its users and remotes, its checks, and the comparisons for a reload. */
#include "conf_table.h"

#include "thebes/account_hash.h"
#include "thebes/nkey.h"

enum { LEAF_PORT = 7422, WS_PORT = 80, WSS_PORT = 443, REMOTES_MAX = 10000 };

/* ---- URLs ---- */

static const char *url_unescape(struct conf_read *r, struct slice s)
{
	char *text = arena_strndup(r->arena, s.p, s.n), *to = text;
	for (size_t i = 0; i < s.n; i++) {
		bool is_escape = s.p[i] == '%' && i + 2 < s.n && hex_digit_value(s.p[i + 1]) >= 0 &&
				 hex_digit_value(s.p[i + 2]) >= 0;
		*to++ = (char)(is_escape ? hex_digit_value(s.p[i + 1]) * 16 + hex_digit_value(s.p[i + 2]) : s.p[i]);
		if (is_escape) i += 2;
	}
	*to = '\0';
	return text;
}

/* Reads "user:password@" or "token@", and returns the rest. */
static struct slice url_read_login(struct conf_read *r, struct slice text, struct conf_leaf_url *url)
{
	size_t at = text.n;
	while (at > 0 && text.p[at - 1] != '@') at--;
	if (at == 0) return text;
	struct slice login = slice_first(text, at - 1);
	ptrdiff_t colon = slice_find(login, ':');
	url->user = url_unescape(r, colon < 0 ? login : slice_first(login, (size_t)colon));
	if (colon >= 0) url->password = url_unescape(r, slice_from(login, (size_t)colon + 1));
	return slice_from(text, at);
}

static bool url_read_address(struct conf_read *r, struct slice text, struct conf_leaf_url *url)
{
	uint64_t port = !url->is_websocket ? url->port : url->is_secure ? WSS_PORT : WS_PORT;
	ptrdiff_t slash = slice_find(text, '/');
	struct slice path = slash < 0 ? SLICE("") : slice_from(text, (size_t)slash);
	struct slice host = slice_first(text, text.n - path.n);
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] <= ' ') return false;
	size_t colon = host.n;
	while (colon > 0 && host.p[colon - 1] != ':' && host.p[colon - 1] != ']') colon--;
	if (colon > 0 && host.p[colon - 1] == ':') {
		if (slice_to_u64(slice_from(host, colon), &port) != OK) return false;
		host.n = colon - 1;
	}
	if (host.n > 2 && host.p[0] == '[' && host.p[host.n - 1] == ']') host = slice_of(host.p + 1, host.n - 2);
	while (path.n && path.p[path.n - 1] == '/') path.n--;
	url->host = arena_strndup(r->arena, host.p, host.n);
	url->path = arena_strndup(r->arena, path.p, path.n);
	url->port = (uint16_t)port;
	return host.n && port > 0 && port <= UINT16_MAX;
}

/* As in nats-server, every scheme but ws and wss is plain TCP, on which the other side may ask for TLS. */
static bool url_read(struct conf_read *r, const char *text, struct conf_leaf_url *url)
{
	const char *separator = strstr(text, "://");
	struct slice scheme = slice_of(text, separator ? (size_t)(separator - text) : 0);
	url->is_websocket = slice_eq_nocase(scheme, SLICE("ws")) || slice_eq_nocase(scheme, SLICE("wss"));
	url->is_secure = slice_eq_nocase(scheme, SLICE("tls")) || slice_eq_nocase(scheme, SLICE("wss"));
	return url_read_address(r, url_read_login(r, slice_of_str(separator ? separator + 3 : text), url), url);
}

/* The error does not repeat the URL, which may have a password. */
void conf_read_urls(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, uint16_t default_port,
	struct conf_leaf_url **urls, size_t *count)
{
	struct conf_strings texts = { 0 };
	conf_read_strings(r, m, &texts);
	struct conf_leaf_url *all = conf_alloc_array(r, *count + texts.count + 1, sizeof *all);
	if (*count) memcpy(all, *urls, *count * sizeof *all);
	*urls = all;
	for (size_t i = 0; i < texts.count; i++) {
		all[*count].port = default_port;
		if (!texts.at[i] || !url_read(r, texts.at[i], &all[(*count)++]))
			conf_error(r->report, m->place, "%s: expected %s", m->name, row->expects);
	}
}

void conf_read_leaf_urls(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_leaf_remote *remote = base;
	conf_read_urls(r, row, m, LEAF_PORT, &remote->urls, &remote->url_count);
}

/* ---- other readers ---- */

void conf_read_leaf_listen(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	bool is_port = strcmp(row->name, "port") == 0;
	if (is_port && m->value->kind != CONF_KIND_INT)
		conf_expected(r, m, row->expects);
	else if (!is_port || m->value->integer != 0)
		(void)conf_read_listen(r, m, &((struct conf *)base)->leaf.listen, LEAF_PORT);
}

void conf_read_leaf_advertise(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_listen *out = &((struct conf *)base)->leaf.advertise;
	(void)row;
	if (m->value->kind == CONF_KIND_STRING && !strchr(m->value->text, ':'))
		*out = (struct conf_listen) { .host = conf_read_string(r, m), .is_on = *m->value->text != '\0' };
	else
		(void)conf_read_listen(r, m, out, 0);
}

void conf_read_leaf_compression(
	struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	static const char *const modes[] = { "off", "disabled", "false", "not supported", "accept", "on", "enabled",
		"true", "auto", "s2_auto", "s2_uncompressed", "fast", "s2_fast", "better", "s2_better", "best",
		"s2_best" };
	enum { FIRST_THAT_INSISTS = 11 };
	const struct conf_value *v = m->value;
	(void)base;
	for (const struct conf_member *at = v->kind == CONF_KIND_MAP ? v->first : NULL; at; at = at->next)
		if (slice_eq_nocase(slice_of_str(at->name), SLICE("mode"))) v = at->value;
	if (v->kind == CONF_KIND_BOOL || v->kind == CONF_KIND_MAP) return;
	size_t i = v->kind == CONF_KIND_STRING ? 0 : COUNT_OF(modes);
	while (i < COUNT_OF(modes) && !slice_eq_nocase(slice_of_str(v->text), slice_of_str(modes[i]))) i++;
	if (i == COUNT_OF(modes))
		conf_expected(r, m, row->expects);
	else if (i >= FIRST_THAT_INSISTS)
		conf_warn(r->report, m->place,
			"%s: leaf connections are not compressed with S2; the servers agree on \"off\"", m->name);
}

void conf_read_leaf_first(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	conf_read_first(r, row, m,
		row->section == SECTION_LEAF_TLS ? &((struct conf *)base)->leaf.tls
						 : &((struct conf_leaf_remote *)base)->tls);
}

void conf_read_leaf_remote_tls(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	((struct conf_leaf_remote *)base)->has_tls = true;
	if (conf_is_map(r, m)) conf_read_map(r, row->block, m->value, base);
}

/* Returns the number of maps in an array, or 0 after an error. */
size_t conf_maps_count(struct conf_read *r, const struct conf_row *row, const struct conf_member *m)
{
	bool is_valid = m->value->kind == CONF_KIND_ARRAY;
	for (size_t i = 0; is_valid && i < m->value->count; i++) is_valid = m->value->items[i]->kind == CONF_KIND_MAP;
	if (!is_valid) conf_error(r->report, m->place, "%s: expected %s", m->name, row->expects);
	return is_valid ? m->value->count : 0;
}

void conf_read_leaf_users(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_leaf *leaf = &((struct conf *)base)->leaf;
	leaf->user_count = conf_maps_count(r, row, m);
	leaf->users = conf_alloc_array(r, leaf->user_count + 1, sizeof *leaf->users);
	for (size_t i = 0; i < leaf->user_count; i++) {
		leaf->users[i].place = m->value->items[i]->place;
		conf_read_map(r, row->block, m->value->items[i], &leaf->users[i]);
	}
}

void conf_read_leaf_remotes(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_leaf *leaf = &((struct conf *)base)->leaf;
	leaf->remote_count = conf_maps_count(r, row, m);
	if (leaf->remote_count > REMOTES_MAX) {
		conf_error(r->report, m->place, "%s: expected at most %d, found %zu", m->name, REMOTES_MAX,
			leaf->remote_count);
		leaf->remote_count = 0;
	}
	leaf->remotes = conf_alloc_array(r, leaf->remote_count + 1, sizeof *leaf->remotes);
	for (size_t i = 0; i < leaf->remote_count; i++) {
		struct conf_leaf_remote *remote = &leaf->remotes[i];
		remote->place = m->value->items[i]->place;
		conf_read_defaults(r, SECTION_LEAF_REMOTE, remote);
		conf_read_defaults(r, SECTION_LEAF_REMOTE_TLS, remote);
		conf_read_map(r, row->block, m->value->items[i], remote);
	}
}

/* ---- checks ---- */

static void leaf_check_account(struct conf_read *r, const char *name, struct conf_place at, const char *key)
{
	if (name && r->conf->trust.key_count && !nkey_is_public(slice_of_str(name), NKEY_ACCOUNT))
		conf_error(r->report, at, "leafnodes.%s: expected the public key of an account in operator mode", key);
	else if (name && !r->conf->trust.key_count && !conf_account_find(r->conf, name))
		conf_error(r->report, at, "leafnodes.%s: expected the name of an account, found \"%.60s\"", key, name);
}

static struct slice leaf_user_key(const void *item)
{
	return slice_of_str(((const struct conf_leaf_user *)item)->name);
}

static void leaf_check_users(struct conf_read *r)
{
	struct conf_leaf *leaf = &r->conf->leaf;
	struct conf_place at = conf_place_of(r, SECTION_LEAFNODES, "authorization");
	struct map names;
	if (leaf->user && !*leaf->user) leaf->user = NULL;
	if (leaf->nkey && !*leaf->nkey) leaf->nkey = NULL;
	if ((leaf->user != NULL) + (leaf->nkey != NULL) + (leaf->user_count > 0) > 1)
		conf_error(r->report, at, "leafnodes.authorization: expected only one of user, nkey and users");
	if (leaf->nkey && !nkey_is_public(slice_of_str(leaf->nkey), NKEY_USER))
		conf_error(r->report, at, "leafnodes.authorization.nkey: expected the public key of a user");
	if (leaf->user_count && r->conf->trust.key_count)
		conf_error(r->report, at, "leafnodes.authorization: expected no users in operator mode");
	if (leaf->password && !leaf->user)
		conf_error(r->report, at, "leafnodes.authorization: expected a user beside the password");
	leaf_check_account(r, leaf->account, at, "authorization.account");
	map_init(&names, 0, leaf_user_key);
	for (size_t i = 0; i < leaf->user_count; i++) {
		struct conf_leaf_user *u = &leaf->users[i];
		if (!u->name || !*u->name || map_put(&names, u))
			conf_error(r->report, u->place,
				"leafnodes.authorization.users: expected a user that no other entry has");
		leaf_check_account(r, u->account, u->place, "authorization.users[].account");
	}
	map_deinit(&names);
}

static void leaf_check_tls(struct conf_read *r)
{
	struct conf_leaf *leaf = &r->conf->leaf;
	struct conf_place at = conf_place_of(r, SECTION_LEAFNODES, "tls");
	if (!at.file) return;
	leaf->tls.is_on = true;
	leaf->tls.verify |= leaf->tls.verify_and_map;
	conf_check_tls(r, SECTION_LEAF_TLS, &leaf->tls, at);
	if (leaf->tls.verify_and_map && leaf->user_count == 0)
		conf_error(r->report, at,
			"leafnodes.tls.verify_and_map: expected leafnodes.authorization.users beside it");
}

static void remote_check_functions(
	struct conf_read *r, struct conf_place at, const struct conf_strings *denied, const char *key)
{
	struct buf expanded = { 0 };
	for (size_t i = 0; i < denied->count; i++) {
		const struct slice invalid =
			account_hash_expand(&expanded, slice_of_str(denied->at[i]), (struct leaf_account_names) { 0 });
		if (invalid.n == 0) continue;
		conf_error(r->report, at,
			"leafnodes.remotes[].%s: expected {{account-hash()}} or {{account-hash-leaf-remote()}}, "
			"found \"%.*s\"",
			key, SLICE_FMT(slice_first(invalid, 60)));
	}
	buf_deinit(&expanded);
}

static void remote_check(struct conf_read *r, struct conf_leaf_remote *remote)
{
	const char *expected = remote->url_count == 0 ? "a url" : NULL;
	struct conf_tls *tls = &remote->tls;
	for (size_t i = 1; i < remote->url_count; i++)
		if (remote->urls[i].is_websocket != remote->urls[0].is_websocket)
			expected = "only or no WebSocket URLs";
	struct nkey_pair key;
	if (remote->nkey && !nkey_seed_parse(slice_of_str(remote->nkey), &key)) expected = "a seed as nkey";
	nkey_pair_wipe(&key);
	if (!remote->account && r->conf->trust.key_count) expected = "an account in operator mode";
	if (remote->credentials && remote->nkey) expected = "only one of credentials and nkey";
	if (!tls->cert_file != !tls->key_file) expected = "both or neither of tls.cert_file and tls.key_file";
	if (strcmp(tls->min_version, "1.2") != 0 && strcmp(tls->min_version, "1.3") != 0)
		expected = "\"1.2\" or \"1.3\" as tls.min_version";
	if (expected) conf_error(r->report, remote->place, "leafnodes.remotes[]: expected %s", expected);
	if (remote->is_insecure)
		conf_warn(r->report, remote->place,
			"leafnodes.remotes[].tls.insecure: the hub's certificate is not verified");
	tls->is_on = tls->is_client = true; /* the hub may ask for TLS */
	tls->verify = true;
	leaf_check_account(r, remote->account, remote->place, "remotes[].account");
	remote_check_functions(r, remote->place, &remote->deny_imports, "deny_imports");
	remote_check_functions(r, remote->place, &remote->deny_exports, "deny_exports");
}

void conf_check_leaf(struct conf_read *r)
{
	struct conf_leaf *leaf = &r->conf->leaf;
	const char *version = leaf->min_version;
	leaf_check_users(r);
	leaf_check_tls(r);
	if (version && (strspn(version + (*version == 'v'), "0123456789") == 0 || strlen(version) > 32))
		conf_error(r->report, conf_place_of(r, SECTION_LEAFNODES, "min_version"),
			"leafnodes.min_version: expected a version such as \"2.10.0\", found \"%.40s\"", version);
	for (size_t i = 0; i < leaf->remote_count; i++) remote_check(r, &leaf->remotes[i]);
	for (size_t i = 0; i < leaf->remote_count && r->report->error_count == 0; i++)
		if (leaf->remotes[i].has_tls)
			(void)conf_try_tls(r, SECTION_LEAF_REMOTE_TLS, &leaf->remotes[i].tls, &leaf->remotes[i].place);
}

/* ---- comparisons ---- */

static bool leaf_text_is_same(const char *a, const char *b) { return a == b || (a && b && strcmp(a, b) == 0); }

bool conf_url_is_same(const struct conf_leaf_url *a, const struct conf_leaf_url *b)
{
	return leaf_text_is_same(a->host, b->host) && a->port == b->port && leaf_text_is_same(a->user, b->user) &&
	       leaf_text_is_same(a->password, b->password) && leaf_text_is_same(a->path, b->path) &&
	       a->is_secure == b->is_secure && a->is_websocket == b->is_websocket;
}

bool conf_leaf_remote_is_same(const struct conf_leaf_remote *a, const struct conf_leaf_remote *b)
{
	if (a->url_count != b->url_count || a->has_tls != b->has_tls || a->is_insecure != b->is_insecure) return false;
	for (size_t i = 0; i < a->url_count; i++)
		if (!conf_url_is_same(&a->urls[i], &b->urls[i])) return false;
	return !conf_keys_differ(SECTION_LEAF_REMOTE, a, b);
}

bool conf_leaf_remotes_differ(const struct conf *a, const struct conf *b)
{
	if (a->leaf.remote_count != b->leaf.remote_count) return true;
	for (size_t i = 0; i < a->leaf.remote_count; i++) {
		const struct conf_leaf_remote *x = &a->leaf.remotes[i], *y = &b->leaf.remotes[i];
		if (!conf_leaf_remote_is_same(x, y) || conf_keys_differ(SECTION_LEAF_REMOTE_TLS, x, y)) return true;
	}
	return false;
}

bool conf_leaf_users_differ(const struct conf *a, const struct conf *b)
{
	if (a->leaf.user_count != b->leaf.user_count) return true;
	for (size_t i = 0; i < a->leaf.user_count; i++)
		if (conf_keys_differ(SECTION_LEAF_USER, &a->leaf.users[i], &b->leaf.users[i])) return true;
	return false;
}
