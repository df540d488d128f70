/* SPDX-License-Identifier: Apache-2.0 */
/* hosts — a cluster that connects gets all accounts. So a server with users and without a login for gateways applies the rule
 * of thebes/peer_hosts.h to the addresses of its remotes: the listed ones, and those that admitted servers have announced.
 *
 * Hosts are resolved when a connection arrives, because a name may have a new address. Connections share the lookups in
 * flight, so there is at most one for each host, and a slow one delays only refusals. */
#include "gateway_internal.h"

#include "thebes/peer_hosts.h"

struct host_lookup {
	struct gateways *gateways; /* borrowed */
	struct list link;          /* in gateway_hosts.lookups */
	struct net_lookup *lookup; /* borrowed */
	struct buf host;
	uint64_t serial;
};

/* ---- when the rule applies ---- */

/* A configuration whose only login is a certificate of the system's authorities is invalid (conf_guards.c). */
static bool hosts_have_login(const struct conf_gateway *c) { return c->password || c->tls.is_on; }

/* Returns true if a gateway would get more than a client without credentials. A no_auth_user does not change that. */
static bool hosts_protect_users(const struct gateways *s)
{
	const struct auth *auth = s->host.auth;
	const struct conf *conf = s->host.conf;
	if (!auth_is_operator(auth, auth->global) || (conf->tls.is_on && conf->tls.verify)) return true;
	for (size_t i = 1; i < conf->account_count; i++) /* the first is the default account */
		if (!conf->accounts[i].is_system) return true;
	return auth_stored_account_count(auth) > 0;
}

enum gateway_admission hosts_admission(const struct gateways *s)
{
	if (hosts_have_login(gateways_conf(s))) return ADMITS_BY_LOGIN;
	return hosts_protect_users(s) ? ADMITS_KNOWN_HOSTS : ADMITS_EVERYBODY;
}

bool gateways_admit_everybody(const struct gateways *s) { return s && hosts_admission(s) == ADMITS_EVERYBODY; }

/* ---- lookups ---- */

static struct slice host_lookup_key(const void *item) { return buf_slice(&((const struct host_lookup *)item)->host); }

static void host_lookup_free(struct host_lookup *l)
{
	const struct host_lookup *removed = map_del(&l->gateways->hosts.by_host, host_lookup_key(l));
	ASSERT(removed == l);
	list_remove(&l->link);
	buf_deinit(&l->host);
	mem_free(l);
}

/* Returns true while one of the lookups that the connection waits for is in flight. */
static bool hosts_may_still_admit(const struct gateway *g)
{
	const struct list *lookups = &g->gateways->hosts.lookups;
	return !list_is_empty(lookups) &&
	       CONTAINER_OF(lookups->next, struct host_lookup, link)->serial <= g->last_lookup_serial;
}

static void host_lookup_done(void *arg, enum err e, const struct io_addr *addrs, unsigned count)
{
	struct host_lookup *l = arg;
	struct gateways *s = l->gateways;
	(void)e; /* without addresses */
	host_lookup_free(l);

	LIST_EACH (at, &s->all) {
		struct gateway *g = CONTAINER_OF(at, struct gateway, link);
		if (g->state != GATEWAY_CHECKING || g->last_lookup_serial == 0) continue;
		const bool is_known = peer_host_is_among(&g->peer, addrs, count);
		if (is_known || !hosts_may_still_admit(g)) handshake_on_host_checked(g, is_known);
	}
}

static void hosts_look_up(struct gateways *s, struct slice host)
{
	if (map_get(&s->hosts.by_host, host)) return;
	struct host_lookup *l = NEW(struct host_lookup);
	*l = (struct host_lookup) { .gateways = s, .serial = ++s->hosts.last_serial };
	buf_append_slice(&l->host, host);
	l->lookup = net_lookup(s->host.net, buf_str(&l->host), 0, host_lookup_done, l);
	list_push_back(&s->hosts.lookups, &l->link);
	(void)map_put(&s->hosts.by_host, l);
}

enum auth_verdict hosts_check(struct gateway *g)
{
	struct gateways *s = g->gateways;
	ASSERT(g->state == GATEWAY_CHECKING && g->last_lookup_serial == 0);
	if (hosts_admission(s) != ADMITS_KNOWN_HOSTS || peer_host_is_local(g->peer.host)) return AUTH_PASS;

	LIST_EACH (at, &s->remotes) {
		const struct gateway_remote *r = CONTAINER_OF(at, struct gateway_remote, link);
		const char *url = (const char *)r->urls.p;
		for (size_t i = 0; i < r->url_count; i++, url += strlen(url) + 1) {
			struct slice host;
			uint16_t port;
			if (redial_address_split(slice_of_str(url), &host, &port)) hosts_look_up(s, host);
		}
	}
	g->last_lookup_serial = s->hosts.last_serial;
	return hosts_may_still_admit(g) ? AUTH_LATER : AUTH_DENIED;
}

/* ---- life ---- */

void hosts_init(struct gateways *s)
{
	list_init(&s->hosts.lookups);
	map_init(&s->hosts.by_host, s->host.auth->seed, host_lookup_key);
	s->hosts.admission = hosts_admission(s);
}

void hosts_cancel_lookups(struct gateways *s)
{
	LIST_EACH_SAFE (at, &s->hosts.lookups) {
		struct host_lookup *l = CONTAINER_OF(at, struct host_lookup, link);
		net_lookup_cancel(l->lookup);
		host_lookup_free(l);
	}
}
