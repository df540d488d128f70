/* SPDX-License-Identifier: Apache-2.0 */
/* conf_guards — some settings that guard a port have no effect beside others, or keep out more than they seem to. Released
 * versions started with such files, so each gets a warning. It is an error only if strangers could join as servers. */
#include "conf_table.h"

static bool text_is_set(const char *text) { return text && *text; }

static bool conf_lists_users(const struct conf *c)
{
	for (size_t i = 0; i < c->account_count; i++)
		if (c->accounts[i].user_count) return true;
	return false;
}

static void guards_check_map(struct conf_read *r, enum conf_section section, const struct conf_tls *tls)
{
	if (!tls->is_on || !tls->verify_and_map || conf_lists_users(r->conf)) return;
	conf_warn(r->report, conf_place_of(r, section, "verify_and_map"),
		"%s.verify_and_map selects no user without a list of users, and works like verify",
		conf_section_of(section)->title);
}

static void guards_check_websocket(struct conf_read *r)
{
	const struct conf *c = r->conf;
	const struct conf_websocket *w = &c->websocket;
	const struct conf_place at = conf_place_of(r, SECTION_WEBSOCKET, "authorization");
	const bool has_secret = text_is_set(w->user) || text_is_set(w->token);
	if (text_is_set(w->password) && !text_is_set(w->user))
		conf_warn(r->report, at, "websocket.authorization.password has no effect without a user");
	if (has_secret && c->trust.key_count)
		conf_warn(r->report, at,
			"websocket.authorization has no effect beside an operator: all JWTs can log in there");
	else if (has_secret && (conf_lists_users(c) || c->oidc.provider_count))
		conf_warn(r->report, at,
			"websocket.authorization has a user or a token, so no other user can log in at this port");
	guards_check_map(r, SECTION_WEBSOCKET_TLS, &w->tls);
}

/* ---- client certificates of public authorities, which anybody can get ---- */

static bool tls_accepts_public_certificates(const struct conf_tls *tls)
{
	const bool verifies = tls->verify || tls->is_verify_optional;
	return tls->is_on && verifies && !text_is_set(tls->ca_file) && tls->pinned_certs.count == 0;
}

/* Once a port maps certificates, such a user cannot log in by its name alone. */
static bool conf_admits_by_name(const struct conf *c)
{
	if (conf_has_certificate_users(c)) return false;
	for (const struct conf_account *a = c->accounts; a < c->accounts + c->account_count; a++)
		for (size_t i = 0; i < a->user_count; i++)
			if (!text_is_set(a->users[i].password) && !a->users[i].is_nkey) return true;
	return false;
}

/* Returns true if the top-level logins admit nobody without a password, a token or a key. */
static bool conf_requires_credentials(const struct conf *c)
{
	if (text_is_set(c->no_auth_user) || c->is_open_to_global || conf_admits_by_name(c)) return false;
	if (c->trust.key_count || c->callout.issuer) return true;
	return conf_lists_users(c) || c->oidc.provider_count || text_is_set(c->auth_password) ||
	       text_is_set(c->auth_token);
}

static bool leaves_need_credentials(const struct conf *c)
{
	const struct conf_leaf *leaf = &c->leaf;
	for (size_t i = 0; i < leaf->user_count; i++)
		if (!text_is_set(leaf->users[i].password)) return false;
	if (leaf->user) return text_is_set(leaf->password);
	return leaf->user_count || leaf->nkey || conf_requires_credentials(c);
}

static void guards_check_authorities(struct conf_read *r)
{
	const struct conf *c = r->conf;
	const struct {
		const struct conf_tls *tls;
		enum conf_section section, tls_section;
		bool is_exposed; /* the port is open, and the certificate may be its only login */
		bool is_for_servers;
	} ports[] = {
		{ &c->cluster.tls, SECTION_CLUSTER, SECTION_CLUSTER_TLS,
			c->cluster.listen.is_on && !text_is_set(c->cluster.password), true },
		{ &c->gateway.tls, SECTION_GATEWAY, SECTION_GATEWAY_TLS,
			c->gateway.listen.is_on && !text_is_set(c->gateway.password), true },
		{ &c->leaf.tls, SECTION_LEAFNODES, SECTION_LEAF_TLS,
			c->leaf.listen.is_on && !leaves_need_credentials(c), true },
		{ &c->tls, SECTION_TOP, SECTION_TLS, true, false },
		{ &c->websocket.tls, SECTION_WEBSOCKET, SECTION_WEBSOCKET_TLS, c->websocket.listen.is_on, false },
		{ &c->mqtt.tls, SECTION_MQTT, SECTION_MQTT_TLS, c->mqtt.listen.is_on, false },
		{ &c->web.tls, SECTION_WEB, SECTION_WEB_TLS, c->web.listen.is_on, false },
	};

	for (size_t i = 0; i < COUNT_OF(ports); i++) {
		if (!ports[i].is_exposed || !tls_accepts_public_certificates(ports[i].tls)) continue;
		const char *title = conf_section_of(ports[i].tls_section)->title;
		struct conf_place at = conf_place_of(r, ports[i].section, "tls");
		if (!at.file) at = conf_place_of(r, ports[i].tls_section, "verify"); /* set by a flag */
		if (ports[i].is_for_servers && ports[i].tls->verify)
			conf_error(r->report, at,
				"%s: expected ca_file, or a password in %s.authorization: a certificate of any public "
				"authority would be enough to join",
				title, conf_section_of(ports[i].section)->title);
		else
			conf_warn(r->report, at,
				"%s: without ca_file, verify accepts certificates of any public authority", title);
	}
}

void conf_check_guards(struct conf_read *r)
{
	const struct conf *c = r->conf;
	if (r->report->error_count == 0) guards_check_authorities(r);
	guards_check_map(r, SECTION_TLS, &c->tls);
	if (c->tls.is_on && c->tls.verify && !(c->tls.verify_and_map && conf_lists_users(c)) && c->allow_non_tls)
		conf_warn(r->report, conf_place_of(r, SECTION_TOP, "allow_non_tls"),
			"allow_non_tls admits clients without a certificate, although tls has verify");
	if (c->websocket.listen.is_on) guards_check_websocket(r);
	if (c->mqtt.listen.is_on) guards_check_map(r, SECTION_MQTT_TLS, &c->mqtt.tls);
}
