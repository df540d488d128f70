/* SPDX-License-Identifier: Apache-2.0 */
/* guard — who may log in at a port. All ports share the users, but a port may have a login and a certificate authority of
 * its own, and neither may count at another port. So each type of connection has one struct guard, and a login and a
 * reload ask only that one:
 *
 *   connection              logins                                       a certificate
 *   clients, the web port   top level                                    selects with tls.verify_and_map
 *   WebSocket               websocket's own, else top level              selects with websocket.tls.verify_and_map
 *   MQTT                    mqtt's own, else top level                   selects with mqtt.tls.verify_and_map
 *   MQTT in WebSocket       as MQTT if mqtt has a login or a map of its own, else as WebSocket
 *   leaf                    top level                                    is ignored
 *   leaf in WebSocket       top level, with websocket's no_auth_user
 *
 * Inside WebSocket, websocket.tls.verify_and_map makes a certificate at least prove a name. The users of
 * leafnodes.authorization and of gateways are each the top level of a struct auth of their own. The ports check the
 * authorities: auth gets only the names in a certificate that they have accepted.
 *
 * The name in a certificate is no secret. So once a port maps certificates, a user without a password or a key needs its
 * certificate at every port. */
#include "guard.h"

#include "thebes/auth_certificate.h"

/* ---- making guards ---- */

struct guard_maker {
	struct auth_policy *policy;
	const struct auth_conf *conf;
	struct buf *why;
};

static bool port_has_secret(const struct auth_port_conf *port) { return port->user.n || port->token.n; }
static bool port_has_login(const struct auth_port_conf *port) { return port_has_secret(port) || port->no_auth_user.n; }

/* Without a list of users there is nobody to select. */
static enum certificate_use certificate_use_of(const struct auth_conf *c, bool maps_certificates)
{
	return maps_certificates && c->user_count ? CERTIFICATE_SELECTS : CERTIFICATE_IGNORED;
}

static bool guard_set_no_auth_user(const struct guard_maker *m, struct guard *g, struct slice name)
{
	g->no_auth_user = NULL;
	if (name.n == 0 || g->certificates == CERTIFICATE_SELECTS) return true;
	const struct auth_user *listed = policy_user(m->policy, name);
	bool is_own = g->own_user && slice_eq(g->own_user->name, name);
	g->no_auth_user = is_own ? g->own_user : listed && !listed->is_single ? listed : NULL;
	if (!g->no_auth_user) buf_printf(m->why, "no_auth_user \"%.*s\" is not a user", SLICE_FMT(name));
	return g->no_auth_user != NULL;
}

static bool guard_make_top(const struct guard_maker *m, struct guard *g, bool maps_certificates)
{
	const struct auth_conf *c = m->conf;
	*g = (struct guard) { .token = m->policy->token,
		.certificates = certificate_use_of(c, maps_certificates),
		.admits_file_users = true,
		.is_open = policy_is_empty(m->policy) };
	g->admits_stored_users = !m->policy->maps_certificates && g->certificates != CERTIFICATE_SELECTS;
	g->admits_providers = g->certificates != CERTIFICATE_SELECTS;
	g->is_open_to_global = c->is_open_to_global && g->certificates != CERTIFICATE_SELECTS && !c->callout.issuer.n;
	return guard_set_no_auth_user(m, g, c->no_auth_user);
}

static bool guard_make_port(const struct guard_maker *m, struct guard *g, const struct auth_port_conf *port)
{
	if (!guard_make_top(m, g, port->maps_certificates)) return false;
	if (!port_has_login(port)) return true;
	g->is_open = g->is_open_to_global = false;
	g->token = policy_copy(m->policy, port->token);
	if (port_has_secret(port)) g->admits_file_users = g->admits_stored_users = g->admits_providers = false;
	if (port->user.n && !(g->own_user = policy_add_port_user(m->policy, m->conf, port, m->why))) return false;
	return guard_set_no_auth_user(m, g, port->no_auth_user);
}

static void guard_put_in_websocket(const struct auth_conf *c, struct guard *g)
{
	if (c->websocket.maps_certificates && g->certificates == CERTIFICATE_IGNORED)
		g->certificates = CERTIFICATE_PROVES;
}

bool guards_make(struct auth_policy *p, const struct auth_conf *c, struct buf *why)
{
	const struct guard_maker m = { p, c, why };
	struct guard *all = p->guards = policy_alloc(p, GUARD_COUNT * sizeof *p->guards);
	if (!guard_make_top(&m, &all[AUTH_CONNECTION_STANDARD], c->maps_certificates) ||
		!guard_make_top(&m, &all[AUTH_CONNECTION_LEAFNODE], false) ||
		!guard_make_port(&m, &all[AUTH_CONNECTION_WEBSOCKET], &c->websocket) ||
		!guard_make_port(&m, &all[AUTH_CONNECTION_MQTT], &c->mqtt))
		return false;
	/* The providers are top-level settings too, and the web port has this guard. */
	all[AUTH_CONNECTION_STANDARD].admits_providers = true;

	bool has_own = port_has_login(&c->mqtt) || c->mqtt.maps_certificates;
	all[AUTH_CONNECTION_MQTT_WS] = all[has_own ? AUTH_CONNECTION_MQTT : AUTH_CONNECTION_WEBSOCKET];
	guard_put_in_websocket(c, &all[AUTH_CONNECTION_MQTT_WS]);

	struct guard *leaf = &all[AUTH_CONNECTION_LEAFNODE_WS];
	const struct auth_user *guest = policy_user(p, c->websocket.no_auth_user);
	*leaf = all[AUTH_CONNECTION_LEAFNODE];
	if (guest && !guest->is_single) leaf->no_auth_user = guest;
	guard_put_in_websocket(c, leaf);
	return true;
}

/* ---- asking a guard ---- */

const struct auth_user *guard_user(const struct auth_policy *p, const struct guard *g, struct slice name)
{
	if (g->own_user && slice_eq(g->own_user->name, name)) return g->own_user;
	const struct auth_user *user = policy_user(p, name);
	return g->admits_file_users || user == g->no_auth_user ? user : NULL;
}

static const struct auth_user *guard_certificate_user(
	const struct auth_policy *p, const struct guard *g, struct slice names)
{
	if (g->certificates == CERTIFICATE_IGNORED) return NULL;
	if (g->admits_file_users) return certificate_user(p, names);
	return g->own_user && certificate_names_user(names, g->own_user->name) ? g->own_user : NULL;
}

static const struct auth_user *guard_spelled_user(const struct auth_policy *p, const struct guard *g, struct slice name)
{
	const struct auth_user *user = guard_user(p, g, name);
	if (user || !p->has_memphis_logins) return user;
	struct buf other = { 0 };
	user = guard_user(p, g, name_other_spelling(&other, name));
	buf_deinit(&other);
	return user;
}

static bool credentials_have_key(const struct auth_policy *p, const struct guard *g, const struct auth_credentials *c)
{
	return p->has_nkeys && g->admits_file_users && c->nkey.n;
}

/* A user with a key has no password, so nothing but the key may select it. */
const struct auth_user *guard_select(const struct auth_policy *p, const struct auth_credentials *c)
{
	const struct guard *g = policy_guard(p, c->connection_type);
	bool is_by_key = credentials_have_key(p, g, c);
	bool is_by_certificate = g->certificates == CERTIFICATE_SELECTS || c->user.n == 0;
	const struct auth_user *u = is_by_key           ? policy_user(p, c->nkey)
				    : is_by_certificate ? guard_certificate_user(p, g, c->certificate)
							: guard_spelled_user(p, g, c->user);
	return u && u->is_nkey == is_by_key ? u : NULL;
}

bool user_is_unproven(const struct auth_policy *p, const struct auth_user *user, const struct auth_credentials *c)
{
	return user && user->has_no_secret &&
	       guard_certificate_user(p, policy_guard(p, c->connection_type), c->certificate) != user;
}

bool user_needs_certificate(const struct auth_policy *p, const struct guard *g, const struct auth_user *user)
{
	return p->has_certificate_users && user && user->has_no_secret && user != g->no_auth_user;
}

bool user_lacks_certificate(const struct auth_policy *p, const struct auth_user *user, const struct auth_credentials *c)
{
	return user_needs_certificate(p, policy_guard(p, c->connection_type), user) && user_is_unproven(p, user, c);
}

bool credentials_prove_key(const struct auth_credentials *c, struct slice key)
{
	return c->nonce.n && nkey_verify(key, c->nonce, c->signature);
}

/* Memphis SDKs send `user::token`. */
static struct slice claim_token(const struct auth_policy *p, const struct guard *g, struct slice given)
{
	if (!p->has_memphis_logins || given.n == 0 || memmem(g->token.p, g->token.n, "::", 2)) return given;
	const uint8_t *colons = memmem(given.p, given.n, "::", 2);
	return colons ? slice_from(given, (size_t)(colons - given.p) + 2) : given;
}

/* Returns a hash against which the password of an unknown user takes as long as that of a known one; or nothing. */
static struct slice guard_decoy(const struct auth_policy *p, const struct guard *g)
{
	if (g->admits_file_users) return p->decoy;
	return g->own_user && auth_is_bcrypt(g->own_user->password) ? g->own_user->password : SLICE_NULL;
}

bool guard_is_open_to_global(const struct auth *a, const struct guard *g)
{
	return g->is_open_to_global && auth_stored_account_count(a) == 0;
}

struct claim guard_claim(const struct auth *a, const struct auth_credentials *c)
{
	const struct auth_policy *p = a->policy;
	const struct guard *g = policy_guard(p, c->connection_type);
	bool has_key = credentials_have_key(p, g, c);
	bool is_nobody = c->user.n == 0 && c->pass.n == 0 && c->token.n == 0 && !has_key;
	if (g->is_open) return (struct claim) { .how = AUTH_BY_DEFAULT, .is_proven = true };
	if (is_nobody && (g->no_auth_user || guard_is_open_to_global(a, g)))
		return (struct claim) { .how = AUTH_BY_DEFAULT, .user = g->no_auth_user, .is_proven = true };
	const struct auth_user *u = guard_select(p, c);
	bool lacks_certificate = user_lacks_certificate(p, u, c);
	if (g->token.n && (!u || lacks_certificate))
		return (struct claim) {
			.how = AUTH_BY_TOKEN, .given = claim_token(p, g, c->token), .expected = g->token
		};
	if (lacks_certificate) return (struct claim) { .how = AUTH_BY_NAME, .lacks_certificate = true };
	if (has_key) {
		bool is_proven = credentials_prove_key(c, c->nkey) && u;
		return (struct claim) { .how = AUTH_BY_NAME, .user = is_proven ? u : NULL, .is_proven = is_proven };
	}
	return (struct claim) {
		.how = AUTH_BY_NAME, .user = u, .given = c->pass, .expected = u ? u->password : guard_decoy(p, g)
	};
}

const char *guard_refusal(const struct auth_policy *p, const struct claim *claim, const struct auth_credentials *c)
{
	const struct guard *g = policy_guard(p, c->connection_type);
	if (claim->lacks_certificate)
		return "a user without a password needs a certificate at a port with verify_and_map";
	if (claim->user || claim->how == AUTH_BY_DEFAULT) return NULL;
	if (!g->admits_file_users) return "this port admits only the user or token of its own authorization";
	bool is_by_certificate = g->certificates == CERTIFICATE_SELECTS && !credentials_have_key(p, g, c);
	return is_by_certificate ? "the certificate names no listed user (verify_and_map)" : NULL;
}
