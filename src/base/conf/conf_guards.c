/* SPDX-License-Identifier: Apache-2.0 */
/* conf_guards — some settings that guard a port have no effect beside others, or keep out more than they seem to. Released
 * versions started with such files, so each gets a warning and no error. */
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

void conf_check_guards(struct conf_read *r)
{
	const struct conf *c = r->conf;
	guards_check_map(r, SECTION_TLS, &c->tls);
	if (c->tls.is_on && c->tls.verify && !(c->tls.verify_and_map && conf_lists_users(c)) && c->allow_non_tls)
		conf_warn(r->report, conf_place_of(r, SECTION_TOP, "allow_non_tls"),
			"allow_non_tls admits clients without a certificate, although tls has verify");
	if (c->websocket.listen.is_on) guards_check_websocket(r);
	if (c->mqtt.listen.is_on) guards_check_map(r, SECTION_MQTT_TLS, &c->mqtt.tls);
}
