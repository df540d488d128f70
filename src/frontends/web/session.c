/* SPDX-License-Identifier: Apache-2.0 */
/* A client must log in, and learn its rights and the state of the node before it offers an action. These routes do both. */
#include "web_internal.h"

#include "thebes/auth_creator.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_resume.h"
#include "thebes/auth_viewer.h"
#include "thebes/region.h"
#include "thebes/stored_user.h"

/* ---- the session ---- */

static void session_print_rights(struct buf *b, struct web_call *c)
{
	const struct auth_session *s = &c->client.session;
	json_begin_object(b, "rights");
	json_put_bool(b, "management", auth_session_is_management(s));
	json_put_bool(b, "manage_users", auth_session_manages_users(s));
	json_put_bool(b, "operator", auth_is_operator(c->parts->auth, s->account));
	json_put_bool(b, "system", s->account->is_system);
	json_end_object(b);

	const struct auth_creatable creatable = auth_creatable_of(s);
	json_begin_object(b, "may_create");
	json_put_bool(b, "stations", creatable.stations);
	json_put_bool(b, "queues", creatable.queues);
	json_put_bool(b, "groups", creatable.groups);
	json_put_bool(b, "flows", creatable.flows);
	json_put_bool(b, "buckets", creatable.buckets);
	json_put_bool(b, "object_stores", creatable.object_stores);
	json_end_object(b);

	if (auth_has_oidc(c->parts->auth)) json_put_bool(b, "oidc", true);
	if (!auth_is_viewer(s)) return;
	json_begin_object(b, "viewer");
	json_put_bool(b, "payloads", !auth_hides_payloads(s));
	json_end_object(b);
}

/* A node that listens on all addresses is reached by the name by which the caller has reached it. */
static void session_print_urls(struct buf *b, struct web_call *c)
{
	const struct wire_info *info = &c->parts->monitor->clients->info;
	const char *scheme = info->tls_required ? "tls" : "nats";
	struct slice host = info->host;
	struct buf own = { 0 };
	if (slice_eq(host, SLICE("0.0.0.0")) || slice_eq(host, SLICE("::")))
		host = host_without_port(web_header(c, "Host"));
	if (host.n == 0) host = SLICE("localhost");
	buf_printf(&own, slice_find(host, ':') < 0 ? "%.*s:%d" : "[%.*s]:%d", SLICE_FMT(host), (int)info->port);
	json_begin_array(b, "client_urls");
	json_put_format(b, NULL, "%s://%s", scheme, buf_str(&own));
	for (size_t i = 0; i < info->connect_url_count; i++)
		if (!slice_eq(info->connect_urls[i], buf_slice(&own)))
			json_put_format(b, NULL, "%s://%.*s", scheme, SLICE_FMT(info->connect_urls[i]));
	json_end_array(b);
	buf_deinit(&own);
}

static void session_print_health(struct buf *b, const struct monitor *m)
{
	const struct monitor_store *store = &m->store;
	json_begin_object(b, "health");
	json_put_bool(b, "disk_full",
		store->log && log_admit(store->log, LOG_ADMIT_GROWS, m->conf->max_payload_bytes) == ERR_NO_SPACE);
	json_put_u64(b, "nodes", monitor_member_count(m, false));
	json_put_u64(b, "nodes_online", monitor_member_count(m, true));
	json_put_bool(
		b, "has_leader", !store->membership || relay_leader(store->stations->relay, CATALOGUE_GROUP) != 0);
	json_end_object(b);
}

/* Every user gets it, so it names neither the other region nor a station. */
static void session_print_read_only(struct buf *b, const struct monitor *m, struct slice account)
{
	bool is_partial;
	const char *role = m->store.catalogue ? region_read_only_role(m->store.catalogue, account, &is_partial) : NULL;
	if (!role) return;
	json_begin_object(b, "read_only");
	json_put_str(b, "role", role);
	json_put_bool(b, "partial", is_partial);
	json_end_object(b);
}

void web_mark_read_only(const struct web_call *c, json_t *answer, const char *stream)
{
	const struct monitor_store *store = &c->parts->monitor->store;
	if (region_is_read_only(store->stations, store->catalogue, c->client.account->name, slice_of_str(stream)))
		json_field_set(answer, "read_only", json_true());
}

static void session_reply(struct web_call *c, struct slice token)
{
	static const char *const logins[] = { [CALL_BY_NOTHING] = "anonymous",
		[CALL_BY_PASSWORD] = "password",
		[CALL_BY_TOKEN] = "token",
		[CALL_BY_COOKIE] = "cookie" };
	const struct call *k = call_of(c);
	const struct auth_session *s = &c->client.session;
	const struct monitor *m = c->parts->monitor;
	struct buf b = { 0 };
	json_begin(&b);
	if (token.n) json_put_text(&b, "token", token);
	if (k->token_id.text[0]) {
		struct buf id = { 0 };
		token_id_print(&id, &k->token_id);
		json_put_text(&b, "token_id", buf_slice(&id));
		buf_deinit(&id);
	}
	json_put_text(&b, "user", auth_session_name(s));
	json_put_text(&b, "account", s->account->name);
	json_put_str(&b, "login", logins[s->how == AUTH_BY_DEFAULT ? CALL_BY_NOTHING : k->login]);
	if (k->expiry_ns)
		json_put_time(&b, "expires", k->expiry_ns);
	else
		json_put_raw(&b, "expires", SLICE("null"));
	session_print_rights(&b, c);
	json_put_str(&b, "node", m->server_name);
	if (m->cluster)
		json_put_str(&b, "cluster", m->conf->cluster.name);
	else
		json_put_raw(&b, "cluster", SLICE("null"));
	json_put_str(&b, "version", THEBES_VERSION);
	json_put_bool(&b, "jetstream", m->store.api != NULL);
	session_print_urls(&b, c);
	json_put_u64(&b, "max_payload", web_payload_bytes_max(c));
	session_print_health(&b, m);
	session_print_read_only(&b, m, s->account->name);
	json_end_object(&b);
	web_reply_text(c, 200, buf_slice(&b));
	buf_deinit(&b);
}

void rest_session_get(struct web_call *c) { session_reply(c, SLICE_NULL); }

uint64_t web_payload_bytes_max(const struct web_call *c)
{
	int64_t of_account = c->client.session.account ? auth_session_max_payload(&c->client.session)
						       : c->client.account->max_payload;
	return u64_min(c->parts->conf->max_payload_bytes, of_account < 0 ? UINT64_MAX : (uint64_t)of_account);
}

/* ---- logging in and out ---- */

/* Without a Path, the cookie belongs to the folder of this route as the browser sees it, under any prefix of a proxy.
 * So each route that sets it lies directly in /api/v1. */
static void cookie_set(struct web_call *c, struct slice token, uint64_t life_ns)
{
	struct web *w = call_of(c)->web;
	struct slice name = login_cookie_name(w);
	struct buf value = { 0 };
	buf_printf(&value, "%.*s=%.*s; Max-Age=%llu; HttpOnly; SameSite=Strict%s", SLICE_FMT(name), SLICE_FMT(token),
		(unsigned long long)(life_ns / NS_PER_S), guard_is_https(w, c->exchange) ? "; Secure" : "");
	if (name.n) web_reply_header(c, "Set-Cookie", buf_slice(&value));
	buf_deinit(&value);
}

void session_begin(struct web_call *c, bool is_cookie, uint64_t life_ns)
{
	struct call *k = call_of(c);
	struct buf token = { 0 };
	life_ns = web_token_print(c, &token, WEB_TOKEN_ACCESS, life_ns);
	if (!web_has_ended(c)) {
		bool has_id = token_id_parse(buf_slice(&token), &k->token_id);
		ASSERT(has_id);
		k->login = is_cookie ? CALL_BY_COOKIE : CALL_BY_TOKEN;
		k->expiry_ns = (io_wall_ns(c->parts->io) + (int64_t)life_ns) / (int64_t)NS_PER_MS * (int64_t)NS_PER_MS;
		if (is_cookie) cookie_set(c, buf_slice(&token), life_ns);
		session_reply(c, is_cookie ? SLICE_NULL : buf_slice(&token));
	}
	buf_deinit(&token);
}

static void login_passed(struct web_call *c)
{
	bool is_cookie = json_get_flag(c->json, "cookie");
	uint64_t life_ns = SECONDS(json_get_number(c->json, "lifetime_seconds"));
	if (life_ns == 0 || (is_cookie && life_ns > c->parts->conf->web.login_lifetime_ns))
		life_ns = c->parts->conf->web.login_lifetime_ns;
	session_begin(c, is_cookie, life_ns);
}

void rest_login(struct web_call *c)
{
	web_log_in(c, slice_of_str(json_get_text(c->json, "user")), slice_of_str(json_get_text(c->json, "password")),
		login_passed);
}

static void logout_refused(struct web_call *c, unsigned status, const char *why)
{
	(void)status;
	(void)why;
	revocations_log_out(c);
}

void rest_logout(struct web_call *c)
{
	cookie_set(c, SLICE_NULL, 0);
	call_of(c)->is_logout = true;
	call_of(c)->on_refusal = logout_refused;
	call_log_in(call_of(c), revocations_log_out);
}

static void login_state_reply(struct web_call *c, bool is_logged_in, struct slice refusal)
{
	const struct auth *auth = c->parts->auth;
	struct buf b = { 0 };
	json_begin(&b);
	json_put_bool(&b, "logged_in", is_logged_in);
	json_put_str(&b, "method",
		auth_has_token(auth) || (auth_has_operator(auth) && !auth_has_default_sentinel(auth)) ? "token"
		: auth_has_users(auth) || auth_has_operator(auth) || (auth_is_required(auth) && auth->stored.has_any)
			? "password"
			: "none");
	sign_in_print_providers(&b, c);
	if (refusal.n) json_put_text(&b, "refusal", refusal);
	json_end_object(&b);
	web_reply_text(c, 200, buf_slice(&b));
	buf_deinit(&b);
}

static void login_state_passed(struct web_call *c) { login_state_reply(c, true, SLICE_NULL); }

static void login_state_refused(struct web_call *c, unsigned status, const char *why)
{
	if (status == 401 || status == 403)
		login_state_reply(c, false, status == 403 ? slice_of_str(why) : SLICE_NULL);
	else
		web_fail(c, status, "%s", why);
}

void rest_login_state(struct web_call *c)
{
	call_of(c)->on_refusal = login_state_refused;
	call_log_in(call_of(c), login_state_passed);
}

/* ---- for load balancers ---- */

void rest_health(struct web_call *c)
{
	const struct monitor *m = c->parts->monitor;
	if (!m->is_accepting_clients)
		web_fail(c, 503, "this node is starting or stopping");
	else if (m->store.membership && !relay_leader(m->store.stations->relay, CATALOGUE_GROUP))
		web_fail(c, 503, "this node reaches no leader of its cluster");
	else
		web_reply_text(c, 200, SLICE("{\"status\":\"ok\"}"));
}
