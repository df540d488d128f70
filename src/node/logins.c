/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the resolver, the callout and the imports of accounts, and gives the other modules the accounts that appear while the server runs. */
#include "accounts.h"
#include "node_internal.h"
#include "thebes/account_usage.h"
#include "thebes/callout.h"
#include "thebes/oidc.h"
#include "thebes/resolver.h"
#include "thebes/sharing.h"
#include "thebes/stan.h"
#include "thebes/stored_accounts.h"
#include "thebes/stored_quotas.h"
#include "thebes/timeline_recorder.h"

static void node_on_account(struct auth_watch *w, struct account *account)
{
	struct node *n = CONTAINER_OF(w, struct node, auth_watch);
	jetstream_update_account(&n->jetstream, account, &n->conf);
	monitor_serve_account(&n->monitor, account);
	cluster_watch_account(&n->cluster, account);
	if (n->memphis) memphis_open_accounts(n->memphis);
	stan_open_accounts(n->stan);
}

static void node_on_fresh_account(void *arg, struct slice name, int64_t added_ns)
{
	struct node *n = arg;
	const struct account *earlier = auth_account(&n->auth, name);
	if (earlier) clients_forget_closed_of(&n->clients, earlier);
	recorder_forget_account(&n->monitor, name, added_ns);
}

static void node_on_sessions(struct auth_watch *w)
{
	struct node *n = CONTAINER_OF(w, struct node, auth_watch);
	clients_check_stored_users(&n->clients);
	mqtt_check_users(n->mqtt);
	local_clients_check_users(&n->locals);
	if (n->jetstream.state == JETSTREAM_OPEN) api_check_owners(&n->jetstream.api);
}

static void node_open_resolver(struct node *n)
{
	if (n->resolver) return;
	n->resolver = resolver_new(&(struct resolver_parts) { .conf = &n->conf,
		.diag = &n->diag,
		.locals = &n->locals,
		.net = &n->net,
		.catalogue = n->jetstream.catalogue,
		.cluster = n->conf.cluster.listen.is_on ? &n->cluster : NULL,
		.server_id = n->server_id,
		.server_name = n->server_name });
}

static enum err node_open_resolver_tls(struct node *n)
{
	struct tls_context *t;
	struct buf why = { 0 };
	enum err e = settings_resolver_tls(n->io, &n->conf, &t, &why);
	if (e == OK)
		resolver_set_tls(n->resolver, t);
	else
		diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	tls_context_unref(t);
	buf_deinit(&why);
	return e;
}

enum err node_logins_open(struct node *n)
{
	n->auth_watch = (struct auth_watch) { .on_account = node_on_account, .on_sessions = node_on_sessions };
	auth_watch_add(&n->auth, &n->auth_watch);
	n->sharing = sharing_new(&(struct sharing_parts) { &n->conf, &n->auth, &n->diag, n->server_name });
	if (n->jetstream.catalogue)
		n->stored_accounts =
			stored_accounts_new(&n->auth, n->jetstream.catalogue, &n->diag, node_on_fresh_account, n);
	if (n->jetstream.catalogue) n->stored_quotas = stored_quotas_new(&n->auth, n->jetstream.catalogue);
	if (n->conf.cluster.listen.is_on)
		n->account_usage =
			account_usage_new(&n->auth, n->jetstream.membership ? &n->jetstream.stations : nullptr);
	n->oidc = oidc_new(&n->auth, &n->net, &n->conf);
	if (auth_has_oidc(&n->auth)) node_open_resolver(n);
	if (!auth_has_operator(&n->auth) && !auth_has_callout(&n->auth)) return OK;
	n->callout = callout_new(&(struct callout_parts) { .conf = &n->conf,
		.diag = &n->diag,
		.locals = &n->locals,
		.server_key = &n->server_key,
		.server_xkey = &n->server_xkey,
		.server_name = n->server_name,
		.version = n->clients.info.version });
	node_open_resolver(n);
	if (n->conf.trust.resolver == CONF_RESOLVER_URL) return node_open_resolver_tls(n);
	if (auth_has_operator(&n->auth) && n->auth.system->name.n == NKEY_TEXT_BYTES && !account_claims(n->auth.system))
		diag_line(&n->diag, DIAG_WARN,
			"The system account %.*s has no valid JWT, so its users cannot log in: add it to "
			"resolver_preload",
			SLICE_FMT(n->auth.system->name));
	return OK;
}

void node_logins_reload(struct node *n, const struct node_reloaded *r)
{
	sharing_reload(n->sharing);
	account_usage_reload(n->account_usage);
	if (n->stored_accounts) stored_accounts_reload(n->stored_accounts);
	settings_quotas(&n->quotas, &n->conf);
	if (n->stored_quotas) stored_quotas_reload(n->stored_quotas);
	if (auth_has_oidc(&n->auth)) node_open_resolver(n);
	if (n->resolver) resolver_set_tls(n->resolver, r->resolver_tls);
	if (n->resolver) resolver_reload(n->resolver);
}

void node_logins_close(struct node *n)
{
	auth_watch_remove(&n->auth_watch);
	if (io_timer_is_armed(&n->suspensions.timer)) io_timer_stop(n->io, &n->suspensions.timer);
	stored_accounts_free(n->stored_accounts);
	n->stored_accounts = NULL;
	stored_quotas_free(n->stored_quotas);
	n->stored_quotas = NULL;
	account_usage_free(n->account_usage);
	n->account_usage = nullptr;
	resolver_close(n->resolver);
	oidc_close(n->oidc);
}

bool node_logins_are_closed(const struct node *n) { return oidc_is_closed(n->oidc); }

void node_logins_free(struct node *n)
{
	sharing_free(n->sharing);
	resolver_free(n->resolver);
	callout_free(n->callout);
	oidc_free(n->oidc);
	nkey_pair_wipe(&n->server_key);
}
