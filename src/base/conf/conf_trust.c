/* SPDX-License-Identifier: Apache-2.0 */
/* conf_trust — reads operators, the resolver and the authorization callout. The signatures of account
 * JWTs are checked when an account is used, so that a file with thousands of them loads quickly. */
#include <stdlib.h>

#include "conf_table.h"
#include "thebes/jwt.h"

static const char *trust_copy(struct conf_read *r, struct slice text)
{
	return arena_strndup(r->arena, text.p, text.n);
}

static bool text_is_key(const char *text, enum nkey_kind kind) { return nkey_is_public(slice_of_str(text), kind); }

/* ---- operators ---- */

static void trust_add_keys(struct conf_read *r, const struct slice *keys, size_t count, int64_t expires_s)
{
	struct conf_trust *t = &r->conf->trust;
	struct conf_trusted_key *all = conf_alloc_array(r, t->key_count + count + 1, sizeof *all);
	if (t->key_count) memcpy(all, t->keys, t->key_count * sizeof *all);
	for (size_t i = 0; i < count; i++)
		all[t->key_count++] = (struct conf_trusted_key) { trust_copy(r, keys[i]), expires_s };
	t->keys = all;
}

static void trust_add_validity(struct conf_read *r, const struct jwt *j)
{
	struct conf_trust *t = &r->conf->trust;
	struct conf_operator *all = conf_alloc_array(r, t->operator_count + 1, sizeof *all);
	if (t->operator_count) memcpy(all, t->operators, t->operator_count * sizeof *all);
	all[t->operator_count++] = (struct conf_operator) { trust_copy(r, j->subject), j->not_before_s, j->expires_s };
	t->operators = all;
}

static void trust_add_operator(struct conf_read *r, const struct conf_member *m, const struct jwt *j)
{
	const char **system_account = &r->conf->trust.system_account;
	trust_add_validity(r, j);
	if (!j->operator.needs_signing_key) trust_add_keys(r, &j->subject, 1, j->expires_s);
	trust_add_keys(r, j->operator.signing_keys.at, j->operator.signing_keys.count, j->expires_s);
	if (j->operator.needs_signing_key && j->operator.signing_keys.count == 0)
		conf_error(r->report, m->place, "%s: the operator requires signing keys, and has none", m->name);
	if (j->operator.system_account.n == 0) return;
	if (*system_account && !slice_eq_str(j->operator.system_account, *system_account))
		conf_error(r->report, m->place, "%s: expected the same system account in all operators", m->name);
	*system_account = trust_copy(r, j->operator.system_account);
}

static void trust_read_operator(struct conf_read *r, const struct conf_member *m, const char *given)
{
	struct buf file = { 0 };
	struct slice text = slice_of_str(given), seed;
	struct jwt j = { 0 };
	const char *why = "is not that of an operator";
	enum err e = OK;
	if (!slice_has_prefix(text, JWT_PREFIX) || jwt_payload(text).n == 0) {
		e = r->source && r->source->read_file ? r->source->read_file(r->source->arg, given, &file)
						      : ERR_NOT_FOUND;
		text = buf_slice(&file);
	}
	creds_parse(text, &text, &seed);
	if (e != OK)
		conf_error(r->report, m->place, "%s: expected a JWT or its file, found \"%.200s\": %s", m->name, given,
			err_text(e));
	else if (jwt_decode(&j, text, &why) && j.type == JWT_OPERATOR)
		trust_add_operator(r, m, &j);
	else
		conf_error(r->report, m->place, "%s: the JWT %s", m->name, why ? why : "is not that of an operator");
	jwt_deinit(&j);
	buf_deinit(&file);
}

void conf_read_operator(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_strings given = { 0 };
	(void)row;
	(void)base;
	conf_read_strings(r, m, &given);
	for (size_t i = 0; i < given.count; i++) trust_read_operator(r, m, given.at[i]);
}

void conf_read_trusted_keys(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_strings given = { 0 };
	(void)row;
	(void)base;
	conf_read_strings(r, m, &given);
	for (size_t i = 0; i < given.count; i++) {
		struct slice key = slice_of_str(given.at[i]);
		if (!nkey_is_public(key, NKEY_OPERATOR))
			conf_expected(r, m, "public keys of operators, which begin with O");
		trust_add_keys(r, &key, 1, 0);
	}
}

/* ---- the resolver ---- */

void conf_read_resolver_type(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_trust *t = &((struct conf *)base)->trust;
	const char *text = conf_read_string(r, m);
	struct slice name = slice_of_str(text);
	(void)row;
	if (slice_eq_nocase(name, SLICE("MEMORY")) || slice_eq_nocase(name, SLICE("MEM")))
		t->resolver = CONF_RESOLVER_MEMORY;
	else if (slice_eq_nocase(name, SLICE("full")))
		t->resolver = CONF_RESOLVER_FULL;
	else if (slice_eq_nocase(name, SLICE("cache")))
		t->resolver = CONF_RESOLVER_CACHE;
	else if (text)
		conf_error(r->report, m->place, "%s: expected MEMORY, URL(…), or the type full or cache", m->name);
}

/* Reads URL(ADDRESS), in which the address may have quotes. The message does not show it: it may have a password. */
static void trust_read_url(struct conf_read *r, const struct conf_member *m)
{
	const char *start = m->value->text + strlen("URL(");
	start += strspn(start, " \t\"");
	struct slice url = slice_of(start, strcspn(start, " \t\")"));
	const char *end = start + url.n + strspn(start + url.n, " \t\"");
	bool has_scheme = slice_has_prefix(url, SLICE("http://")) || slice_has_prefix(url, SLICE("https://"));
	if (*end != ')' || !has_scheme)
		conf_error(r->report, m->place, "%s: expected URL(http://…) or URL(https://…)", m->name);
	r->conf->trust.resolver = CONF_RESOLVER_URL;
	r->conf->trust.url = trust_copy(r, url);
}

void conf_read_resolver(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	((struct conf *)base)->trust.resolver = CONF_RESOLVER_FULL;
	if (m->value->kind == CONF_KIND_MAP)
		conf_read_map(r, row->block, m->value, base);
	else if (m->value->kind == CONF_KIND_STRING &&
		 slice_eq_nocase(slice_first(slice_of_str(m->value->text), strlen("URL(")), SLICE("URL(")))
		trust_read_url(r, m);
	else
		conf_read_resolver_type(r, row, m, base);
}

static int preloaded_compare(const void *a, const void *b)
{
	return strcmp(((const struct conf_pair *)a)->key, ((const struct conf_pair *)b)->key);
}

static void trust_preload(struct conf_read *r, const struct conf_member *m)
{
	struct conf_trust *t = &r->conf->trust;
	const char *text = conf_read_string(r, m), *why;
	struct jwt j;
	if (!text) return;
	if (!jwt_read_payload(&j, jwt_payload(slice_of_str(text)), &why))
		conf_error(r->report, m->place, "resolver_preload: the JWT of %.60s %s", m->name, why);
	else if (j.type != JWT_ACCOUNT || !slice_eq_str(j.subject, m->name))
		conf_error(r->report, m->place, "resolver_preload: expected the JWT of the account %.60s", m->name);
	else
		t->preloaded[t->preloaded_count++] = (struct conf_pair) { trust_copy(r, j.subject), text };
	jwt_deinit(&j);
}

void conf_read_preload(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_trust *t = &((struct conf *)base)->trust;
	(void)row;
	if (!conf_is_map(r, m)) return;
	t->preloaded = conf_alloc_array(r, m->value->count + 1, sizeof *t->preloaded);
	t->preloaded_count = 0;
	for (const struct conf_member *each = m->value->first; each; each = each->next) trust_preload(r, each);
	qsort(t->preloaded, t->preloaded_count, sizeof *t->preloaded, preloaded_compare);
}

const char *conf_preloaded_jwt(const struct conf *c, struct slice account)
{
	char key[NKEY_TEXT_BYTES + 1] = "";
	if (c->trust.preloaded_count == 0 || account.n != NKEY_TEXT_BYTES) return NULL;
	memcpy(key, account.p, account.n);
	const struct conf_pair *found = bsearch(&(struct conf_pair) { .key = key }, c->trust.preloaded,
		c->trust.preloaded_count, sizeof *found, preloaded_compare);
	return found ? found->value : NULL;
}

/* ---- users with a key ---- */

void conf_read_user_nkey(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_user *u = base;
	const char *key = conf_read_string(r, m);
	(void)row;
	if (key && !text_is_key(key, NKEY_USER)) /* it may be the seed, so it is not shown */
		conf_error(r->report, m->place, "%s: expected the public key of a user, which begins with U", m->name);
	else if (key && u->name)
		conf_error(r->report, m->place, "%s: expected either a key or a name, found both", m->name);
	else if (key)
		u->name = key;
	u->is_nkey = true;
}

/* ---- checks across keys ---- */

static bool trust_has(const struct conf_read *r, const char *name)
{
	return conf_place_of(r, SECTION_TOP, name).file != NULL;
}

static void trust_error(struct conf_read *r, const char *name, const char *text)
{
	struct conf_place at = conf_place_of(r, SECTION_TOP, name);
	if (!at.file) at.file = r->conf->file ? r->conf->file : "settings";
	conf_error(r->report, at, "%s: %s", name, text);
}

static void trust_check_sentinel(struct conf_read *r)
{
	struct jwt j;
	const char *why;
	if (!r->conf->trust.default_sentinel) return;
	bool is_user = jwt_decode(&j, slice_of_str(r->conf->trust.default_sentinel), &why) && j.type == JWT_USER;
	if (!is_user || !(j.user.is_bearer || (j.user.is_empty && j.issuer_account.n)))
		trust_error(r, "default_sentinel", "expected the JWT of a user that is a bearer token");
	jwt_deinit(&j);
}

/* The system account is the only one that struct conf has beside $G. */
static void trust_check_system_account(struct conf_read *r)
{
	struct conf *c = r->conf;
	bool is_named = trust_has(r, "system_account");
	if (is_named && c->trust.system_account && strcmp(c->system_account, c->trust.system_account) != 0)
		trust_error(r, "system_account", "expected the account that the operator's JWT names");
	if (!is_named && c->trust.system_account) c->system_account = c->trust.system_account;
	if (text_is_key(c->system_account, NKEY_ACCOUNT) && !c->accounts_are_set && !r->no_system_account)
		conf_account_init(r, &c->accounts[c->account_count++], c->system_account,
			(struct conf_place) { .file = "operator" });
	else if (is_named || c->trust.resolver == CONF_RESOLVER_FULL || c->trust.resolver == CONF_RESOLVER_CACHE)
		trust_error(
			r, "system_account", "expected the public key of an account, here or in the operator's JWT");
}

/* The full resolver keeps its JWTs in the catalogue, so it needs a store even if no account may use JetStream. */
static void trust_check_store(struct conf_read *r)
{
	struct conf *c = r->conf;
	if (c->trust.resolver != CONF_RESOLVER_FULL || c->jetstream.enabled) return;
	if (!c->trust.dir) trust_error(r, "resolver", "expected dir, or a jetstream block: the JWTs need a store");
	c->jetstream.enabled = c->trust.has_own_store = true;
	c->jetstream.store_dir = c->trust.dir;
}

static void trust_check_resolver(struct conf_read *r)
{
	struct conf_trust *t = &r->conf->trust;
	if (t->ttl_ns && t->resolver != CONF_RESOLVER_CACHE)
		trust_error(r, "resolver", "expected ttl only with the type cache");
	if (t->resolver != CONF_RESOLVER_URL) return;
	if (!t->tls.cert_file != !t->tls.key_file)
		trust_error(r, "resolver_tls", "expected both or neither of cert_file and key_file");
	if (strcmp(t->tls.min_version, "1.2") != 0 && strcmp(t->tls.min_version, "1.3") != 0)
		trust_error(r, "resolver_tls", "expected \"1.2\" or \"1.3\" as min_version");
	if (t->is_insecure)
		conf_warn(r->report, conf_place_of(r, SECTION_RESOLVER_TLS, "insecure"),
			"resolver_tls.insecure: the account server's certificate is not verified");
	t->tls.is_on = t->tls.is_client = t->tls.verify = true;
}

static void trust_check_operator(struct conf_read *r)
{
	const struct conf *c = r->conf;
	const char *name = trust_has(r, "operator") ? "operator" : "trusted";
	if (trust_has(r, "operator") && trust_has(r, "trusted"))
		trust_error(r, "trusted", "expected either it or operator");
	if (c->trust.resolver == CONF_RESOLVER_NONE)
		trust_error(r, name, "expected a resolver for the JWTs of accounts");
	if (c->accounts_are_set || c->accounts[0].user_count || c->auth_user || c->auth_token || c->no_auth_user)
		trust_error(r, name, "expected no accounts, users or token in the file: they come from JWTs");
	if (trust_has(r, "authorization") && conf_place_of(r, SECTION_AUTHORIZATION, "auth_callout").file)
		trust_error(r, name, "expected no auth_callout in the file: it belongs into the JWT of an account");
	for (size_t i = 0; i < c->trust.pinned_accounts.count; i++)
		if (!text_is_key(c->trust.pinned_accounts.at[i], NKEY_ACCOUNT))
			trust_error(
				r, "resolver_pinned_accounts", "expected public keys of accounts, which begin with A");
	trust_check_resolver(r);
	trust_check_sentinel(r);
	trust_check_system_account(r);
	trust_check_store(r);
}

static void trust_check_callout(struct conf_read *r, struct conf_place at)
{
	const struct conf *c = r->conf;
	if (!text_is_key(c->callout.issuer, NKEY_ACCOUNT))
		conf_error(r->report, at, "auth_callout: expected an issuer: a public key that begins with A");
	if (c->callout.xkey && !text_is_key(c->callout.xkey, NKEY_CURVE))
		conf_error(r->report, at, "auth_callout: expected an xkey: a public key that begins with X");
	if (c->callout.users.count == 0)
		conf_error(r->report, at, "auth_callout: expected auth_users: the users of the authorization service");
	for (size_t i = 0; i <= c->callout.accounts.count; i++) {
		const char *name = i < c->callout.accounts.count ? c->callout.accounts.at[i] : c->callout.account;
		if (name && !conf_account_find(c, name))
			conf_error(
				r->report, at, "auth_callout: expected the name of an account, found \"%.80s\"", name);
	}
}

void conf_check_trust(struct conf_read *r)
{
	static const char *const for_operators[] = { "resolver", "resolver_preload", "resolver_pinned_accounts",
		"default_sentinel" };
	struct conf_place callout = conf_place_of(r, SECTION_AUTHORIZATION, "auth_callout");
	if (r->conf->trust.key_count) {
		trust_check_operator(r);
		return;
	}
	for (size_t i = 0; i < COUNT_OF(for_operators) && r->report->error_count == 0; i++)
		if (trust_has(r, for_operators[i])) trust_error(r, for_operators[i], "expected an operator too");
	if (callout.file) trust_check_callout(r, callout);
}

/* ---- reload ---- */

bool conf_trusted_keys_differ(const struct conf *a, const struct conf *b)
{
	if (a->trust.key_count != b->trust.key_count) return true;
	for (size_t i = 0; i < a->trust.key_count; i++) {
		const struct conf_trusted_key *x = &a->trust.keys[i], *y = &b->trust.keys[i];
		if (strcmp(x->key, y->key) != 0 || x->expires_s != y->expires_s) return true;
	}
	return false;
}

bool conf_resolvers_differ(const struct conf *a, const struct conf *b)
{
	return a->trust.resolver != b->trust.resolver ||
	       !slice_eq(slice_of_str(a->trust.url), slice_of_str(b->trust.url));
}

bool conf_preloads_differ(const struct conf *a, const struct conf *b)
{
	if (a->trust.preloaded_count != b->trust.preloaded_count) return true;
	for (size_t i = 0; i < a->trust.preloaded_count; i++)
		if (strcmp(a->trust.preloaded[i].value, b->trust.preloaded[i].value) != 0) return true;
	return false;
}
