/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes login` and `thebes logout`: the device flow of OAuth (RFC 8628).
 *
 *   the console's providers ─> discovery ─> code for the user ─> polling ─> a login at the server ─> saved connection */
#include "sign_in.h"

#include <openssl/rand.h>
#include <openssl/sha.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "thebes/http_fetch.h"
#include "thebes/http_form.h"
#include "thebes/json.h"
#include "thebes/oidc_client.h"

enum { POLL_INTERVAL_S = 5, POLL_INTERVAL_S_MAX = 60, DEVICE_CODE_S_MAX = 1800, POLL_FAILURES_MAX = 5 };

struct device_login {
	const struct options *options; /* borrowed */
	char name[CONTEXT_NAME_BYTES_MAX + 2];
	json_t *context; /* owned */
	json_t *oidc;    /* borrowed from the context */
	json_t *session; /* owned: as the console's port describes it; NULL with --issuer */
	struct buf verifier;
	char why[WHY_BYTES];
};

static bool device_fail(struct device_login *d, const char *format, ...) printf_like(2, 3);
static bool device_fail(struct device_login *d, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	(void)vsnprintf(d->why, sizeof d->why, format, ap);
	va_end(ap);
	return false;
}

/* Returns the answer if its status is 200. `base` may be copied from a browser, with the page after a #. */
static json_t *device_get(struct device_login *d, const char *base, const char *path, const char *ca, const char *token)
{
	struct buf url = { 0 }, headers = { 0 };
	buf_append(&url, base, strcspn(base, "#?"));
	while (url.n && url.p[url.n - 1] == '/') url.n--;
	buf_append_str(&url, path);
	if (*token) buf_printf(&headers, "Authorization: Bearer %.*s\r\n", (int)strcspn(token, "\r\n"), token);
	struct cli_fetch f = { .url = buf_str(&url),
		.ca_file = ca,
		.headers = buf_slice(&headers),
		.timeout_ns = d->options->timeout_ns };
	json_t *answer = cli_fetch_json(&f, d->why);
	if (*json_get_text(answer, "error.message"))
		(void)device_fail(d, "the server refuses: %s", json_get_text(answer, "error.message"));
	if (f.status != 200) json_decref(answer);
	buf_deinit(&url);
	buf_deinit(&headers);
	return f.status == 200 ? answer : NULL;
}

static void device_set(struct device_login *d, const char *key, const char *text)
{
	if (*text) json_object_set_new(d->oidc, key, json_string(text));
}

/* ---- the provider ---- */

static bool device_choose_provider(struct device_login *d, const char *console)
{
	const char *wanted = option_text(d->options, "provider");
	json_t *state = device_get(d, console, "/api/v1/login", json_get_text(d->context, "ca"), "");
	const json_t *providers = json_get_field(state, "providers");
	struct buf names = { 0 };
	size_t count = 0;
	if (!state) return false;
	for (size_t i = 0; i < json_array_size(providers); i++) {
		const json_t *p = json_array_get(providers, i);
		buf_printf(&names, "%s%s", i ? ", " : "", json_get_text(p, "name"));
		if (*wanted && !json_field_is(p, "name", wanted)) continue;
		count++;
		device_set(d, "issuer", json_get_text(p, "issuer"));
		device_set(d, "client_id", json_get_text(p, "cli_client_id"));
		device_set(d, "scopes", json_get_text(p, "scopes"));
	}
	device_set(d, "console", console);
	if (names.n == 0)
		(void)device_fail(
			d, "this server has no provider with a client_id; thebes context add saves other logins");
	else if (count != 1)
		(void)device_fail(d, "choose one of the server's providers with --provider: %s", buf_str(&names));
	buf_deinit(&names);
	json_decref(state);
	return count == 1;
}

/* Most providers give a refresh token only for the scope offline_access, and some refuse that scope. */
static void device_choose_scopes(struct device_login *d, const json_t *supported)
{
	const char *scopes =
		*json_get_text(d->oidc, "scopes") ? json_get_text(d->oidc, "scopes") : "openid profile email";
	bool adds_offline = false;
	for (size_t i = 0; i < json_array_size(supported); i++)
		adds_offline |= slice_eq(json_slice(json_array_get(supported, i)), SLICE("offline_access"));
	adds_offline = adds_offline && !strstr(scopes, "offline_access") && !json_get_field(d->oidc, "token_endpoint");
	json_field_set(d->oidc, "scopes", json_sprintf("%s%s", scopes, adds_offline ? " offline_access" : ""));
	device_set(d, "scopes", option_text(d->options, "scope"));
}

static bool device_discover(struct device_login *d)
{
	static const char *const endpoints[] = { "device_authorization_endpoint", "token_endpoint",
		"revocation_endpoint" };
	device_set(d, "issuer", option_text(d->options, "issuer"));
	device_set(d, "client_id", option_text(d->options, "client-id"));
	const char *issuer = json_get_text(d->oidc, "issuer");
	json_t *found = device_get(d, issuer, "/.well-known/openid-configuration", json_get_text(d->oidc, "ca"), "");
	if (!found) return false;
	device_choose_scopes(d, json_get_field(found, "scopes_supported"));
	for (size_t i = 0; i < COUNT_OF(endpoints); i++)
		device_set(d, endpoints[i], json_get_text(found, endpoints[i]));
	(void)json_object_del(d->oidc, OIDC_METHODS_KEY);
	(void)json_object_set(d->oidc, OIDC_METHODS_KEY, json_object_get(found, OIDC_METHODS_KEY));
	bool is_good =
		(json_field_is(found, "issuer", issuer) || device_fail(d, "the provider's issuer is \"%s\", not \"%s\"",
								   json_get_text(found, "issuer"), issuer)) &&
		(*json_get_text(found, endpoints[0]) ||
			device_fail(d, "%s does not offer the device flow: pass a token with --token-file", issuer));
	json_decref(found);
	return is_good;
}

/* ---- the flow ---- */

/* Keycloak demands PKCE here too if the client has it for the console. Other providers ignore the fields. */
static void device_add_challenge(struct device_login *d, struct buf *form)
{
	uint8_t bytes[SHA256_DIGEST_LENGTH];
	struct buf challenge = { 0 };
	int is_random = RAND_bytes(bytes, sizeof bytes);
	ASSERT(is_random == 1);
	base64url_encode(&d->verifier, slice_of(bytes, sizeof bytes));
	base64url_encode(&challenge, slice_of(SHA256(d->verifier.p, d->verifier.n, bytes), sizeof bytes));
	http_form_add(form, "code_challenge", buf_str(&challenge));
	http_form_add(form, "code_challenge_method", "S256");
	buf_deinit(&challenge);
}

static void device_show_code(const struct options *o, const json_t *code)
{
	const char *url = json_get_text(code, "verification_uri_complete");
	if (!*url) url = json_get_text(code, "verification_uri");
	if (!*url) url = json_get_text(code, "verification_url"); /* Google */
	json_t *line = json_pack("{s:s,s:s}", "url", url, "code", json_get_text(code, "user_code"));
	if (o->json) {
		(void)output_json(line);
	} else {
		output_line("open %s", url);
		output_line("and sign in with the code %s", json_get_text(code, "user_code"));
	}
	(void)fflush(stdout);
	json_decref(line);
}

static bool device_poll(struct device_login *d, const json_t *code)
{
	uint64_t interval_s = json_get_count(code, "interval"), life_s = json_get_count(code, "expires_in");
	uint64_t until_ns = clock_ns() + SECONDS(life_s ? u64_min(life_s, DEVICE_CODE_S_MAX) : DEVICE_CODE_S_MAX);
	if (interval_s == 0) interval_s = POLL_INTERVAL_S;
	for (unsigned failures = 0; clock_ns() < until_ns;) {
		struct buf form = { 0 };
		unsigned status;
		(void)poll(NULL, 0, (int)u64_min(interval_s, POLL_INTERVAL_S_MAX) * 1000);
		http_form_add(&form, "grant_type", "urn:ietf:params:oauth:grant-type:device_code");
		http_form_add(&form, "device_code", json_get_text(code, "device_code"));
		http_form_add(&form, "code_verifier", buf_str(&d->verifier));
		json_t *answer = provider_post(d->options, d->oidc, "token_endpoint", &form, &status, d->why);
		failures = status == 0 || status >= 500 ? failures + 1 : 0;
		bool is_slowed =
			json_field_is(answer, "error", "slow_down") || (failures && failures < POLL_FAILURES_MAX);
		bool is_pending = is_slowed || json_field_is(answer, "error", "authorization_pending");
		bool has_tokens = !is_pending && status == 200 && tokens_take(d->oidc, answer, d->why);
		json_decref(answer);
		if (!is_pending) return has_tokens;
		if (is_slowed) interval_s += POLL_INTERVAL_S;
	}
	return device_fail(d, "the code has expired: run thebes login again");
}

static bool device_authorize(struct device_login *d)
{
	struct buf form = { 0 };
	unsigned status;
	http_form_add(&form, "scope", json_get_text(d->oidc, "scopes"));
	device_add_challenge(d, &form);
	json_t *code = provider_post(d->options, d->oidc, "device_authorization_endpoint", &form, &status, d->why);
	bool has_code = status == 200 && *json_get_text(code, "device_code");
	if (has_code) device_show_code(d->options, code);
	bool has_tokens = has_code && device_poll(d, code);
	json_decref(code);
	return has_tokens;
}

/* ---- the server ---- */

/* The web port explains a refusal, and knows the address for NATS clients. */
static bool device_read_session(struct device_login *d)
{
	const char *console = json_get_text(d->oidc, "console");
	if (!*console) return true;
	d->session = device_get(
		d, console, "/api/v1/session", json_get_text(d->context, "ca"), json_get_text(d->oidc, "id_token"));
	if (!d->session || d->options->is_server_named || d->options->arg_count == 0) return d->session != NULL;
	const json_t *urls = json_get_field(d->session, "client_urls");
	struct buf list = { 0 };
	for (size_t i = 0; i < json_array_size(urls); i++)
		buf_printf(&list, "%s%.*s", i ? "," : "", SLICE_FMT(json_slice(json_array_get(urls, i))));
	json_field_set(d->context, "url", json_string(buf_str(&list)));
	buf_deinit(&list);
	return true;
}

static bool device_try_server(struct device_login *d)
{
	struct options trial = *d->options;
	struct nats_conn conn;
	memset(trial.given, 0, sizeof trial.given);
	trial.saved = d->context;
	context_fill_options(&trial);
	trial.token = json_get_text(d->oidc, "id_token");
	trial.given[OPTION_token] = true;
	bool is_open = nats_conn_open(&conn, &trial);
	if (!is_open && conn.is_denied)
		(void)device_fail(
			d, "the provider has signed you in, but the server refuses its token: see the server's log");
	else if (!is_open)
		(void)device_fail(d, "%s; --server names the address for NATS clients", conn.why);
	nats_conn_close(&conn);
	return is_open;
}

/* ---- the saved connection ---- */

static void context_name_choose(const struct options *o, char name[CONTEXT_NAME_BYTES_MAX + 2])
{
	struct http_origin origin;
	const char *url = o->arg_count ? o->args[0] : option_given_text(o, "issuer"), *chosen = o->context;
	if (!*chosen && *url)
		chosen = http_url_origin(slice_of(url, strcspn(url, "#")), &origin) ? origin.host : "login";
	(void)snprintf(name, CONTEXT_NAME_BYTES_MAX + 2, "%.*s", CONTEXT_NAME_BYTES_MAX + 1, chosen);
	if (!*name) context_read_selected(name);
}

/* Without a URL or an issuer, the command signs in to a saved connection again. Returns the exit code. */
static int device_prepare(struct device_login *d)
{
	const struct options *o = d->options;
	const char *owner;
	bool is_new = o->arg_count || *option_text(o, "issuer");
	context_name_choose(o, d->name);
	d->context = context_load(d->name, &owner);
	bool has_oidc = json_is_object(json_get_field(d->context, "oidc"));
	if (is_new ? !o->arg_count && !*option_text(o, "client-id") : !has_oidc)
		return cli_usage_error(o, "give the URL of the console, or --issuer and --client-id");
	if (!context_name_is_valid(d->name))
		return cli_usage_error(
			o, "a name has 1 to %d bytes, no slash, and no dot at its start", CONTEXT_NAME_BYTES_MAX);
	if (d->context && !has_oidc)
		return cli_fail(
			o, "the saved connection \"%s\" has another login: choose a name with --context", d->name);
	if (is_new) {
		json_decref(d->context);
		d->context = context_of_options(o);
		json_field_set(d->context, "oidc", json_object());
	}
	if (o->given[OPTION_server]) json_object_set_new(d->context, "url", json_string(o->server));
	d->oidc = json_object_get(d->context, "oidc");
	tokens_forget(d->oidc);
	const struct {
		json_t *to;
		const char *path;
	} authorities[] = { { d->context, o->tls_ca }, { d->oidc, option_text(o, "provider-ca") } };
	for (size_t i = 0; i < COUNT_OF(authorities); i++) {
		char *absolute = realpath(authorities[i].path, NULL);
		if (*authorities[i].path)
			json_object_set_new(
				authorities[i].to, "ca", json_string(absolute ? absolute : authorities[i].path));
		free(absolute);
	}
	const char *path = option_text(o, "secret-file");
	return *path ? field_read_file(o, d->oidc, "client_secret", path, true) : EXIT_DONE;
}

static int device_save(struct device_login *d)
{
	const struct options *o = d->options;
	const char *user = json_get_text(d->session, "user");
	int lock = contexts_lock(), code = context_save(o, d->name, d->context);
	if (lock >= 0) (void)close(lock);
	if (code != EXIT_DONE || (code = context_select(o, d->name)) != EXIT_DONE) return code;
	if (!*json_get_text(d->oidc, "refresh_token"))
		cli_warn(o, "the provider gave no refresh token, so this login ends with its first token");
	if (o->is_server_named && !o->given[OPTION_server])
		cli_warn(o, "while the environment names a server, commands need --context %s", d->name);
	json_t *result = json_pack("{s:s,s:b,s:s*}", "context", d->name, "signed_in", 1, "user", *user ? user : NULL);
	if (o->json)
		(void)output_json(result);
	else
		output_line("signed in%s%s; connection %s is saved and selected", *user ? " as " : "", user, d->name);
	json_decref(result);
	return EXIT_DONE;
}

int cli_login(struct nats_conn *conn, const struct options *o)
{
	struct device_login d = { .options = o };
	int code = device_prepare(&d);
	(void)conn;
	if (code == EXIT_DONE) {
		bool is_signed_in = (o->arg_count == 0 || device_choose_provider(&d, o->args[0])) &&
				    device_discover(&d) && device_authorize(&d) && device_read_session(&d) &&
				    device_try_server(&d);
		code = is_signed_in ? device_save(&d) : cli_fail(o, "%s", d.why);
	}
	json_decref(d.context);
	json_decref(d.session);
	buf_deinit(&d.verifier);
	return code;
}

/* RFC 7009. Returns true if the provider has confirmed it. */
static bool refresh_token_revoke(const struct options *o, json_t *oidc)
{
	char why[WHY_BYTES] = "it has no endpoint for that";
	unsigned status = 0;
	if (!*json_get_text(oidc, "refresh_token")) return false;
	if (*json_get_text(oidc, "revocation_endpoint")) {
		struct buf form = { 0 };
		http_form_add(&form, "token", json_get_text(oidc, "refresh_token"));
		http_form_add(&form, "token_type_hint", "refresh_token");
		json_decref(provider_post(o, oidc, "revocation_endpoint", &form, &status, why));
	}
	if (status != 200) cli_warn(o, "the refresh token is not revoked at the provider (%s)", why);
	return status == 200;
}

static int context_sign_out(const struct options *o, const char *name, json_t *context)
{
	json_t *oidc = json_object_get(context, "oidc");
	if (!oidc) return cli_fail(o, "no connection of thebes login is selected, or named by --context");
	bool is_revoked = refresh_token_revoke(o, oidc);
	tokens_forget(oidc);
	if (context_save(o, name, context) != EXIT_DONE) return EXIT_FAILED;
	json_t *result = json_pack("{s:s,s:b,s:b}", "context", name, "signed_out", 1, "revoked", is_revoked);
	if (o->json)
		(void)output_json(result);
	else
		output_line("signed out of connection %s", name);
	json_decref(result);
	return EXIT_DONE;
}

int cli_logout(struct nats_conn *conn, const struct options *o)
{
	char name[CONTEXT_NAME_BYTES_MAX + 2];
	const char *owner;
	(void)conn;
	context_name_choose(o, name);
	int lock = contexts_lock();
	json_t *context = context_load(name, &owner);
	int code = context_sign_out(o, name, context);
	if (lock >= 0) (void)close(lock);
	json_decref(context);
	return code;
}
