/* SPDX-License-Identifier: Apache-2.0 */
/* conf_oidc — the oidc map: identity providers and their roles. */
#include "conf_table.h"

#include "thebes/expr.h"

enum { PROVIDERS_MAX = 64, ROLES_MAX = 1024, LABEL_BYTES_MAX = 32 };
#define EXPECTED_LABEL "a name of 1 to 32 letters, digits, '_' and '-'"

static size_t oidc_items_count(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, size_t max)
{
	size_t count = conf_maps_count(r, row, m);
	if (count <= max) return count;
	conf_error(r->report, m->place, "%s: expected at most %zu, found %zu", m->name, max, count);
	return 0;
}

void conf_read_oidc_roles(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_oidc_provider *p = base;
	p->role_count = oidc_items_count(r, row, m, ROLES_MAX);
	p->roles = conf_alloc_array(r, p->role_count + 1, sizeof *p->roles);
	for (size_t i = 0; i < p->role_count; i++) {
		p->roles[i].place = m->value->items[i]->place;
		conf_read_map(r, row->block, m->value->items[i], &p->roles[i]);
	}
}

void conf_read_oidc_providers(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf_oidc *oidc = &((struct conf *)base)->oidc;
	oidc->provider_count = oidc_items_count(r, row, m, PROVIDERS_MAX);
	oidc->providers = conf_alloc_array(r, oidc->provider_count + 1, sizeof *oidc->providers);
	for (size_t i = 0; i < oidc->provider_count; i++) {
		oidc->providers[i].place = m->value->items[i]->place;
		conf_read_defaults(r, row->block, &oidc->providers[i]);
		conf_read_map(r, row->block, m->value->items[i], &oidc->providers[i]);
	}
}

/* ---- checks ---- */

static bool oidc_label_is_valid(const char *text)
{
	size_t n = text ? strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-") : 0;
	return n > 0 && n <= LABEL_BYTES_MAX && text[n] == '\0';
}

/* Whoever can change the keys on their way can log in as anybody. */
static bool oidc_url_is_safe(const struct conf_oidc_provider *p, const char *url)
{
	static const char *const loopback[] = { "http://127.0.0.1", "http://localhost", "http://[::1]" };
	struct slice text = slice_of_str(url);
	if (text.n <= strlen("https://") || strpbrk(url, "@# \t\r\n")) return false;
	for (size_t i = 0; i < COUNT_OF(loopback); i++)
		if (slice_has_prefix(text, slice_of_str(loopback[i])) && strchr(":/", url[strlen(loopback[i])]))
			return true;
	return slice_has_prefix(text, SLICE("https://")) || (p->allow_http && slice_has_prefix(text, SLICE("http://")));
}

/* Returns NULL, or what is expected. */
static const char *oidc_provider_problem(const struct conf_oidc *all, const struct conf_oidc_provider *p)
{
	if (!oidc_label_is_valid(p->name)) return EXPECTED_LABEL;
	if (!p->issuer || !*p->issuer) return "an issuer";
	if (conf_oidc_needs_discovery(p) && !oidc_url_is_safe(p, p->issuer))
		return "an issuer that begins with https://; http:// takes allow_http";
	if (p->internal_url && (!oidc_url_is_safe(p, p->internal_url) || strchr(p->internal_url, '?')))
		return "an internal_url that begins with https://, without a query; http:// takes allow_http";
	if (p->audience_claim && !*p->audience_claim) return "the name of a claim in audience_claim";
	if (p->jwks_url && !oidc_url_is_safe(p, p->jwks_url))
		return "a jwks_url that begins with https://; http:// takes allow_http";
	if (p->jwks_url && p->jwks_file) return "either jwks_url or jwks_file";
	if (p->audience.count == 0 && !p->client_id && !p->cli_client_id) return "an audience or a client_id";
	if (p->client_secret && !p->client_id) return "a client_id beside client_secret";
	if (!*p->user_claim) return "the name of a claim in user_claim";
	if (p->role_count == 0) return "roles, because nobody logs in without one";
	for (const struct conf_oidc_provider *other = all->providers; other < p; other++)
		if (slice_eq_str(slice_of_str(other->name), p->name) ||
			slice_eq_str(slice_of_str(other->issuer), p->issuer))
			return "a name and an issuer that no other provider has";
	return NULL;
}

/* Neither the condition nor the rights have a default, so that no role is wider than its text. */
static const char *oidc_role_problem(
	const struct conf *c, const struct conf_oidc_provider *p, const struct conf_oidc_role *role)
{
	if (!oidc_label_is_valid(role->name)) return EXPECTED_LABEL;
	if (!role->when) return "a condition in `when`, such as \"'ops' = ANY(payload.groups)\"";
	if (role->is_management == (role->permissions != NULL)) return "either permissions or management: true";
	if (role->account && (!*role->account || strpbrk(role->account, " \t\r\n"))) return "the name of an account";
	for (size_t i = 1; i < c->account_count && !role->account; i++)
		if (!c->accounts[i].is_system) return "an account, because the file has accounts";
	for (const struct conf_oidc_role *other = p->roles; other < role; other++)
		if (slice_eq_str(slice_of_str(other->name), role->name))
			return "a name that no other role of the provider has";
	return NULL;
}

static void oidc_check_role(struct conf_read *r, const struct conf_oidc_provider *p, struct conf_oidc_role *role)
{
	const char *problem = oidc_role_problem(r->conf, p, role);
	struct expr_error error;
	struct expr *when = problem ? NULL : expr_compile(slice_of_str(role->when), EXPR_CONDITION, &error);
	if (problem)
		conf_error(r->report, role->place, "oidc.providers[].roles[]: expected %s", problem);
	else if (!when)
		conf_error(r->report, role->place, "oidc.providers[].roles[].when: column %u: %s", error.column,
			error.reason);
	if (!role->account) role->account = CONF_ACCOUNT_GLOBAL;
	expr_free(when);
}

static void oidc_check_namesake(struct conf_read *r, const struct conf_oidc_provider *p, const char *user)
{
	size_t n = strlen(p->name);
	if (user && strncmp(user, p->name, n) == 0 && user[n] == ':')
		conf_error(r->report, p->place,
			"oidc.providers[]: expected another name, because the file has the user \"%.80s\"", user);
}

/* Stored work knows its user only by name. */
static void oidc_check_namesakes(struct conf_read *r, const struct conf_oidc_provider *p)
{
	const struct conf *c = r->conf;
	oidc_check_namesake(r, p, c->auth_user);
	oidc_check_namesake(r, p, c->websocket.user);
	for (size_t i = 0; i < c->account_count; i++)
		for (size_t k = 0; k < c->accounts[i].user_count; k++)
			oidc_check_namesake(r, p, c->accounts[i].users[k].name);
}

void conf_check_oidc(struct conf_read *r)
{
	const struct conf_oidc *oidc = &r->conf->oidc;
	struct conf_place at = conf_place_of(r, SECTION_TOP, "oidc");
	if (!at.file || r->report->error_count) return;
	r->conf->is_open_to_global = false;
	if (oidc->provider_count == 0) conf_error(r->report, at, "oidc: expected at least one provider");
	if (r->conf->trust.key_count)
		conf_error(r->report, at, "oidc: expected no operator beside it, whose accounts name their own users");
	for (size_t i = 0; i < oidc->provider_count; i++) {
		const struct conf_oidc_provider *p = &oidc->providers[i];
		const char *problem = oidc_provider_problem(oidc, p);
		if (problem)
			conf_error(r->report, p->place, "oidc.providers[]: expected %s", problem);
		else
			oidc_check_namesakes(r, p);
		for (size_t k = 0; k < p->role_count; k++) oidc_check_role(r, p, &p->roles[k]);
	}
}
