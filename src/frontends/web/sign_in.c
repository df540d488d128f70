/* SPDX-License-Identifier: Apache-2.0 */
/* The console's sign-in at an identity provider: the authorization code flow with PKCE (RFC 7636).
 *
 *   start ─> ticket, kept by the tab ─> the provider ─> the console, with a code ─> finish ─> ID token ─> cookie
 *
 * State, nonce and verifier are HMACs of the ticket, the provider and the redirect URI. So nothing is stored, any node can
 * finish, and a code is useless without the ticket, which no URL contains. */
#include "web_internal.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "thebes/http_fetch.h"
#include "thebes/http_form.h"
#include "thebes/oidc.h"
#include "thebes/oidc_client.h"

#define TICKET_LIFE_NS SECONDS(15 * 60)
enum { TICKET_BYTES = 8 + 24, SIGN_INS_MAX = 64, TOKEN_ANSWER_BYTES_MAX = 256 * 1024 };

struct sign_in {
	struct web *web;
	struct buf state, nonce, verifier;
	struct http_fetch *fetch; /* NULL unless it is in progress */
	struct oidc_check *check; /* the same */
	unsigned attempt;         /* see struct oidc_client */
	bool is_counted, has_next_method;
};

static void sign_in_deinit(void *state)
{
	struct sign_in *s = state;
	if (s->fetch) http_fetch_cancel(s->fetch);
	if (s->check) oidc_check_cancel(s->check);
	s->web->sign_in_count -= s->is_counted;
	buf_deinit(&s->state);
	buf_deinit(&s->nonce);
	buf_deinit(&s->verifier);
}

static void sign_in_derive(struct web_call *c, struct buf *to, const char *purpose, const char *ticket)
{
	const char *const parts[] = { purpose, ticket, json_get_text(c->json, "provider"),
		json_get_text(c->json, "redirect_uri") };
	struct buf input = { 0 };
	uint8_t mac[SHA256_DIGEST_LENGTH];
	for (size_t i = 0; i < COUNT_OF(parts); i++) buf_append(&input, parts[i], strlen(parts[i]) + 1);
	bool is_made = HMAC(EVP_sha256(), call_of(c)->web->key, TOKEN_KEY_BYTES, input.p, input.n, mac, NULL) != NULL;
	ASSERT(is_made);
	base64url_encode(to, slice_of(mac, sizeof mac));
	buf_deinit(&input);
}

/* The input of a token's HMAC begins with a length, which these purposes cannot be. */
static struct sign_in *sign_in_of_ticket(struct web_call *c, const char *ticket)
{
	struct sign_in *s = web_state(c, sizeof *s, sign_in_deinit);
	s->web = call_of(c)->web;
	sign_in_derive(c, &s->state, "sign-in state", ticket);
	sign_in_derive(c, &s->nonce, "sign-in nonce", ticket);
	sign_in_derive(c, &s->verifier, "sign-in verifier", ticket);
	return s;
}

/* Returns NULL after it has ended the call. */
static const struct oidc_provider *sign_in_provider(struct web_call *c)
{
	const struct oidc_provider *p =
		oidc_provider_find(oidc_of(c->parts->auth), json_get_slice(c->json, "provider"));
	if (!p || !p->conf->client_id)
		web_fail(c, 404, "there is no such provider with a client_id");
	else if (!p->discovery)
		web_fail(c, 503, "the server has not reached the provider %s yet: try again, or see the server's log",
			p->conf->name);
	else if (!oidc_provider_endpoint(p, "authorization_endpoint").n ||
		 !oidc_provider_endpoint(p, "token_endpoint").n)
		web_fail(c, 503, "the provider %s names no usable endpoints for a sign-in", p->conf->name);
	else if (login_cookie_name(call_of(c)->web).n == 0)
		web_fail(c, 503, "this node has not joined its cluster yet: try again");
	return web_has_ended(c) ? NULL : p;
}

void sign_in_print_providers(struct buf *b, const struct web_call *c)
{
	const struct oidc_provider *p;
	if (!auth_has_oidc(c->parts->auth)) return;
	json_begin_array(b, "providers");
	for (size_t i = 0; (p = oidc_provider_at(oidc_of(c->parts->auth), i)) != NULL; i++) {
		const struct conf_oidc_provider *conf = p->conf;
		if (!conf->client_id && !conf->cli_client_id) continue;
		json_begin_object(b, NULL);
		json_put_str(b, "name", conf->name);
		json_put_str(b, "title", conf->title ? conf->title : conf->name);
		json_put_bool(b, "console", conf->client_id != NULL);
		json_put_str(b, "issuer", conf->issuer);
		json_put_str(b, "cli_client_id", conf->cli_client_id ? conf->cli_client_id : conf->client_id);
		json_put_str(b, "scopes", conf->scopes);
		json_end_object(b);
	}
	json_end_array(b);
}

/* ---- the start ---- */

static void sign_in_print_query(struct buf *query, struct web_call *c, const struct oidc_provider *p, struct sign_in *s)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	struct buf challenge = { 0 };
	base64url_encode(&challenge, slice_of(SHA256(s->verifier.p, s->verifier.n, digest), sizeof digest));
	http_form_add(query, "response_type", "code");
	http_form_add(query, "client_id", p->conf->client_id);
	http_form_add(query, "redirect_uri", json_get_text(c->json, "redirect_uri"));
	http_form_add(query, "scope", p->conf->scopes);
	http_form_add(query, "state", buf_str(&s->state));
	http_form_add(query, "nonce", buf_str(&s->nonce));
	http_form_add(query, "code_challenge", buf_str(&challenge));
	http_form_add(query, "code_challenge_method", "S256");
	if (json_get_flag(c->json, "ask_again")) http_form_add(query, "prompt", "login");
	buf_deinit(&challenge);
}

/* Only the browser knows the console's URL behind a proxy. The provider compares it with those of the client. */
void rest_sign_in_start(struct web_call *c)
{
	struct slice origin = web_header(c, "Origin"), redirect = json_get_slice(c->json, "redirect_uri");
	const struct oidc_provider *p = sign_in_provider(c);
	if (!p) return;
	if (!origin.n || redirect.n <= origin.n || !slice_has_prefix(redirect, origin) || redirect.p[origin.n] != '/') {
		web_fail(c, 400, "redirect_uri must be a page of the site in the header Origin");
		return;
	}
	struct slice endpoint = oidc_provider_endpoint(p, "authorization_endpoint");
	struct buf ticket = { 0 }, query = { 0 };
	uint8_t bytes[TICKET_BYTES];
	io_random(c->parts->io, bytes, sizeof bytes);
	le64_put(bytes, (uint64_t)io_wall_ns(c->parts->io) + TICKET_LIFE_NS);
	hex_encode(&ticket, slice_of(bytes, sizeof bytes));
	sign_in_print_query(&query, c, p, sign_in_of_ticket(c, buf_str(&ticket)));
	json_t *url = json_sprintf(
		"%.*s%c%s", SLICE_FMT(endpoint), slice_find(endpoint, '?') < 0 ? '?' : '&', buf_str(&query));
	web_reply(c, json_pack("{s:o,s:s}", "url", url, "ticket", buf_str(&ticket)));
	buf_deinit(&ticket);
	buf_deinit(&query);
}

/* ---- the finish ---- */

static void sign_in_refuse(struct web_call *c, const struct oidc_result *r, const char *why)
{
	struct io_addr client;
	struct buf user = { 0 };
	if (r->who.name.n) buf_printf(&user, "%.*s:%.*s", SLICE_FMT(r->who.provider), SLICE_FMT(r->who.name));
	guard_client_address(call_of(c)->web, c->exchange, &client);
	diag_count(c->parts->diag, COUNTER_web_logins_failed);
	diag_line(c->parts->diag, DIAG_ERROR, "%s - sign-in to the console is refused: %s", client.host, why);
	auth_report_denial(c->parts->auth, buf_slice(&user), &client);
	web_fail(c, r->verdict == OIDC_UNAVAILABLE ? 503 : 401, "%s", why);
	buf_deinit(&user);
}

/* OpenID Connect Core §3.1.3.7 */
static const char *id_token_refusal(
	struct sign_in *s, const struct conf_oidc_provider *conf, const struct oidc_result *r)
{
	if (r->verdict != OIDC_ACCEPTED) return r->why;
	if (!slice_eq_str(r->who.provider, conf->name)) return "the ID token is of another provider";
	if (!oidc_claims_have_audience(r->claims, conf->client_id) ||
		(json_get_field(r->claims, "azp") && !json_field_is(r->claims, "azp", conf->client_id)))
		return "the ID token is for another client";
	if (!auth_secret_equals(json_get_slice(r->claims, "nonce"), buf_slice(&s->nonce)))
		return "the ID token is of another sign-in: its nonce differs";
	return NULL;
}

static void sign_in_check_done(void *arg, const struct oidc_result *r)
{
	struct web_call *c = arg;
	struct sign_in *s = c->state;
	struct auth_session session;
	s->check = NULL;
	const struct oidc_provider *p = web_has_ended(c) ? NULL : sign_in_provider(c);
	if (!p) return;
	struct oidc_identity who = r->who;
	uint64_t life_ns = u64_min(p->conf->session_lifetime_ns, WEB_TOKEN_LIFE_NS_MAX);
	if (life_ns) who.expires_s = (io_wall_ns(c->parts->io) + (int64_t)life_ns) / (int64_t)NS_PER_S + 1;
	const char *why = id_token_refusal(s, p->conf, r);
	if (!why) why = auth_session_of_identity(c->parts->auth, &who, &session);
	if (why) {
		sign_in_refuse(c, r, why);
		return;
	}
	local_open(&c->client, c->parts->locals, &session);
	auth_session_release(&session);
	session_begin(c, true, life_ns ? life_ns : c->parts->conf->web.login_lifetime_ns);
}

static void sign_in_redeem(struct web_call *c, const struct oidc_provider *p, struct sign_in *s);

static void sign_in_try_next_method(struct web_call *c, struct sign_in *s)
{
	const struct oidc_provider *p = sign_in_provider(c);
	s->attempt++;
	if (p) sign_in_redeem(c, p, s);
}

static void sign_in_fetch_done(void *arg, const struct http_fetch_result *r)
{
	struct web_call *c = arg;
	struct sign_in *s = c->state;
	s->fetch = NULL;
	if (web_has_ended(c)) return;
	json_t *answer = r->error == OK ? json_loadb((const char *)r->body.p, r->body.n, 0, NULL) : NULL;
	const char *error = json_get_text(answer, "error");
	const bool is_refused = oidc_client_is_refused(r->status, answer);
	if (r->error != OK)
		web_fail(c, 503, "the server cannot reach the provider: %s", r->why);
	else if (is_refused && s->has_next_method)
		sign_in_try_next_method(c, s);
	else if (is_refused)
		web_fail(c, 401, "the provider refuses this server (%s): check client_id and client_secret",
			*error ? error : "status 401");
	else if (*error)
		web_fail(c, 401, "the provider refuses the code (%.60s): sign in again", error);
	else if (r->status != 200)
		web_fail(c, 503, "the provider answers with the status %u", r->status);
	else if (!*json_get_text(answer, "id_token"))
		web_fail(c, 401, "the provider sent no ID token: its scopes must include openid");
	else
		s->check = oidc_check_start(
			oidc_of(c->parts->auth), json_get_slice(answer, "id_token"), sign_in_check_done, c);
	json_decref(answer);
}

static void sign_in_redeem(struct web_call *c, const struct oidc_provider *p, struct sign_in *s)
{
	struct buf headers = { 0 }, form = { 0 };
	const struct oidc_client client = { .id = p->conf->client_id,
		.secret = p->conf->client_secret ? p->conf->client_secret : "",
		.provider = p->discovery,
		.attempt = s->attempt,
		.wall_ns = io_wall_ns(c->parts->io),
		.random = io_random_u64(c->parts->io) };
	http_form_add(&form, "grant_type", "authorization_code");
	http_form_add(&form, "code", json_get_text(c->json, "code"));
	http_form_add(&form, "redirect_uri", json_get_text(c->json, "redirect_uri"));
	http_form_add(&form, "code_verifier", buf_str(&s->verifier));
	(void)oidc_client_authenticate(&client, &headers, &form);
	s->has_next_method = s->attempt + 1 < oidc_client_method_count(&client);
	const struct http_fetch_request request = { .method = "POST",
		.url = oidc_provider_endpoint(p, "token_endpoint"),
		.headers = buf_slice(&headers),
		.body = buf_slice(&form),
		.tls = p->tls,
		.body_bytes_max = TOKEN_ANSWER_BYTES_MAX,
		.is_trusted = true };
	s->web->sign_in_count += !s->is_counted;
	s->is_counted = true;
	s->fetch = http_fetch(c->parts->net, &request, sign_in_fetch_done, c);
	buf_deinit(&headers);
	buf_deinit(&form);
}

static bool ticket_is_current(struct slice ticket, int64_t wall_ns)
{
	struct buf bytes = { 0 };
	bool is_current =
		hex_decode(&bytes, ticket) && bytes.n == TICKET_BYTES && le64_get(bytes.p) > (uint64_t)wall_ns;
	buf_deinit(&bytes);
	return is_current;
}

void rest_sign_in_finish(struct web_call *c)
{
	const struct oidc_provider *p = sign_in_provider(c);
	if (!p) return;
	struct sign_in *s = sign_in_of_ticket(c, json_get_text(c->json, "ticket"));
	bool has_issuer = *json_get_text(c->json, "iss") ||
			  json_get_flag(p->discovery, "authorization_response_iss_parameter_supported");
	if (!auth_secret_equals(json_get_slice(c->json, "state"), buf_slice(&s->state)))
		web_fail(c, 401, "the answer does not belong to the sign-in that this tab began: sign in again");
	else if (!ticket_is_current(json_get_slice(c->json, "ticket"), io_wall_ns(c->parts->io)))
		web_fail(c, 401, "the sign-in took longer than 15 minutes: sign in again");
	else if (has_issuer && !json_field_is(c->json, "iss", p->conf->issuer)) /* RFC 9207 */
		web_fail(c, 401, "the answer comes from another provider than %s", p->conf->name);
	else if (s->web->sign_in_count >= SIGN_INS_MAX)
		web_fail(c, 429, "too many sign-ins wait for their provider: try again");
	else
		sign_in_redeem(c, p, s);
}
