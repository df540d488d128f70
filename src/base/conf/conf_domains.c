/* SPDX-License-Identifier: Apache-2.0 */
/* conf_domains — reads and checks default_js_domain: the JetStream that an account uses when its clients name no domain. */
#include "conf_table.h"

#include "thebes/nkey.h"

void conf_read_default_domains(struct conf_read *r, const struct conf_row *row, const struct conf_member *m, void *base)
{
	struct conf *c = base;
	(void)row;
	if (conf_is_map(r, m)) c->default_domains = conf_read_pairs(r, m, &c->default_domain_count);
}

const char *conf_default_domain(const struct conf *c, struct slice account)
{
	for (size_t i = 0; i < c->default_domain_count; i++)
		if (slice_eq_str(account, c->default_domains[i].key)) return c->default_domains[i].value;
	return NULL;
}

bool conf_default_domains_differ(const struct conf *a, const struct conf *b)
{
	for (size_t i = 0; i < a->default_domain_count; i++) {
		const char *other = conf_default_domain(b, slice_of_str(a->default_domains[i].key));
		if (!other || strcmp(other, a->default_domains[i].value) != 0) return true;
	}
	return a->default_domain_count != b->default_domain_count;
}

/* Returns a static text, or NULL. */
static const char *default_domain_problem(const struct conf *c, const struct conf_pair *pair)
{
	if (c->system_account && strcmp(pair->key, c->system_account) == 0) return "the system account cannot have one";
	if (strpbrk(pair->value, ".*> \t\r\n")) return "expected a domain without dots, wildcards and spaces";
	if (c->trust.key_count)
		return nkey_is_public(slice_of_str(pair->key), NKEY_ACCOUNT) ? NULL : "expected the key of an account";
	for (size_t i = 0; i < c->account_count; i++) {
		if (strcmp(c->accounts[i].name, pair->key) != 0) continue;
		return i > 0 && *pair->value && c->accounts[i].jetstream.enabled ? "the account has JetStream here"
										 : NULL;
	}
	return "there is no such account";
}

void conf_check_default_domains(struct conf_read *r)
{
	for (size_t i = 0; i < r->conf->default_domain_count; i++) {
		const struct conf_pair *pair = &r->conf->default_domains[i];
		const char *problem = default_domain_problem(r->conf, pair);
		if (problem)
			conf_error(r->report, conf_place_of(r, SECTION_TOP, "default_js_domain"),
				"default_js_domain: \"%.80s\": %s", pair->key, problem);
	}
}
