/* SPDX-License-Identifier: Apache-2.0 */
/* The token of a connection that is about to log in: from --token-file, or from `thebes login`. */
#include "sign_in.h"

#include <ctype.h>
#include <errno.h>
#include <openssl/rand.h>
#include <time.h>
#include <unistd.h>

#include "thebes/base/byte_order_mark.h"
#include "thebes/http_form.h"
#include "thebes/json.h"
#include "thebes/oidc_client.h"

enum { TOKEN_FILE_BYTES_MAX = 64 * 1024, RENEW_EARLY_S_MAX = 1800 };

/* ---- the provider ---- */

/* Sets *is_named if the form has named the client. */
static json_t *provider_post_once(
	struct oidc_client *client, struct cli_fetch *f, struct slice fields, bool *is_named, char *why)
{
	struct buf headers = { 0 }, form = { 0 };
	client->wall_ns = reply_now_ns(NULL);
	int is_random = RAND_bytes((uint8_t *)&client->random, sizeof client->random);
	ASSERT(is_random == 1);
	buf_append_slice(&form, fields);
	*is_named = oidc_client_authenticate(client, &headers, &form);
	f->headers = buf_slice(&headers);
	f->form = buf_slice(&form);
	json_t *answer = cli_fetch_json(f, why);
	f->headers = f->form = SLICE_NULL;
	buf_deinit(&headers);
	buf_deinit(&form);
	return answer;
}

/* RFC 8628 §3.1 needs no client_id beside HTTP Basic, but some providers demand it in the form that begins the flow. */
static json_t *provider_post_by_method(
	struct oidc_client client, struct cli_fetch *f, const char *endpoint, struct slice fields, char *why)
{
	bool is_named;
	json_t *answer = provider_post_once(&client, f, fields, &is_named, why);
	const bool may_lack_id =
		oidc_client_is_refused(f->status, answer) || json_field_is(answer, "error", "invalid_request");
	if (is_named || !may_lack_id || strcmp(endpoint, "device_authorization_endpoint") != 0) return answer;
	json_decref(answer);
	client.repeats_id = true;
	return provider_post_once(&client, f, fields, &is_named, why);
}

json_t *provider_post(
	const struct options *o, json_t *oidc, const char *endpoint, struct buf *form, unsigned *status, char *why)
{
	struct oidc_client client = { .id = json_get_text(oidc, "client_id"),
		.secret = json_get_text(oidc, "client_secret"),
		.provider = oidc,
		.attempt = (unsigned)json_get_count(oidc, "auth_attempt") };
	struct cli_fetch f = {
		.url = json_get_text(oidc, endpoint), .ca_file = json_get_text(oidc, "ca"), .timeout_ns = o->timeout_ns
	};
	const unsigned count = oidc_client_method_count(&client);
	json_t *answer = provider_post_by_method(client, &f, endpoint, buf_slice(form), why);
	for (unsigned tried = 1; tried < count && oidc_client_is_refused(f.status, answer); tried++) {
		json_decref(answer);
		client.attempt = (client.attempt + 1) % count;
		answer = provider_post_by_method(client, &f, endpoint, buf_slice(form), why);
		if (!oidc_client_is_refused(f.status, answer))
			json_field_set(oidc, "auth_attempt", json_integer(client.attempt));
	}
	const char *error = json_get_text(answer, "error"), *description = json_get_text(answer, "error_description");
	if (*error)
		(void)snprintf(why, WHY_BYTES, "the provider refuses: %.60s%s%.300s", error, *description ? ": " : "",
			description);
	*status = f.status;
	buf_deinit(form);
	return answer;
}

/* Returns 0 if the text is no JWT with both times. The server checks the token, not this command. */
static long long id_token_life_s(const char *token)
{
	struct buf text = { 0 };
	const char *dot = strchr(token, '.');
	bool is_decoded = dot && base64url_decode(&text, slice_of(dot + 1, strcspn(dot + 1, ".")));
	json_t *claims = is_decoded ? json_loadb((const char *)text.p, text.n, 0, NULL) : NULL;
	double issued = json_number_value(json_get_field(claims, "iat"));
	double life = json_number_value(json_get_field(claims, "exp")) - issued;
	json_decref(claims);
	buf_deinit(&text);
	return issued > 0 && life > 0 && life < INT32_MAX ? (long long)life : 0;
}

/* A connection ends with its token, so it is renewed long before that. The times are those of this machine's clock. */
bool tokens_take(json_t *oidc, const json_t *answer, char *why)
{
	long long life_s = id_token_life_s(json_get_text(answer, "id_token")), expires_s = time(NULL) + life_s;
	if (*json_get_text(answer, "refresh_token"))
		json_field_set(oidc, "refresh_token", json_string(json_get_text(answer, "refresh_token")));
	if (life_s == 0) {
		(void)snprintf(why, WHY_BYTES, "%s",
			*json_get_text(answer, "id_token")
				? "the provider's ID token has no valid iat and exp"
				: "the provider sent no ID token: the client needs the scope openid");
		return false;
	}
	json_field_set(oidc, "id_token", json_string(json_get_text(answer, "id_token")));
	json_field_set(oidc, "expires_at", json_integer(expires_s));
	json_field_set(oidc, "renew_at",
		json_integer(expires_s - (long long)u64_min((uint64_t)life_s / 2, RENEW_EARLY_S_MAX)));
	return true;
}

void tokens_forget(json_t *oidc)
{
	static const char *const keys[] = { "id_token", "refresh_token", "expires_at", "renew_at" };
	for (size_t i = 0; i < COUNT_OF(keys); i++) (void)json_object_del(oidc, keys[i]);
}

static void tokens_renew(const struct options *o, const char *name, json_t *context, char *why)
{
	json_t *oidc = json_object_get(context, "oidc");
	struct buf form = { 0 };
	unsigned status;
	http_form_add(&form, "grant_type", "refresh_token");
	http_form_add(&form, "refresh_token", json_get_text(oidc, "refresh_token"));
	json_t *answer = provider_post(o, oidc, "token_endpoint", &form, &status, why);
	if (status == 200 && (tokens_take(oidc, answer, why) || *json_get_text(answer, "refresh_token")))
		(void)context_save(o, name, context);
	json_decref(answer);
}

/* A provider ends the login if a refresh token is used twice, so commands renew one at a time, from the current file. A
 * token that has not expired is used even if the renewal fails. */
static bool token_of_context(const struct options *o, const char *name, struct buf *token, char *why)
{
	char reason[WHY_BYTES] = "the provider gave no refresh token";
	const char *owner;
	int lock = contexts_lock();
	json_t *context = context_load(name, &owner);
	/* Since the command began, the name may have been given to another server. */
	bool is_same = json_field_is(context, "url", json_get_text(o->saved, "url"));
	const json_t *oidc = is_same ? json_object_get(context, "oidc") : NULL;
	if (time(NULL) >= json_get_number(oidc, "renew_at") && *json_get_text(oidc, "refresh_token"))
		tokens_renew(o, name, context, reason);
	if (lock >= 0) (void)close(lock);
	if (!*json_get_text(oidc, "id_token"))
		(void)snprintf(why, WHY_BYTES, "you are signed out: run thebes login --context %s", name);
	else if (time(NULL) >= json_get_number(oidc, "expires_at"))
		(void)snprintf(
			why, WHY_BYTES, "your login has expired (%.380s): run thebes login --context %s", reason, name);
	else
		buf_append_str(token, json_get_text(oidc, "id_token"));
	json_decref(context);
	return token->n > 0;
}

/* ---- a file ---- */

static bool token_of_file(const char *path, struct buf *token, char *why)
{
	FILE *f = fopen(path, "re");
	if (!f) {
		(void)snprintf(why, WHY_BYTES, "can not read %s, the file of --token-file (%s)", path, strerror(errno));
		return false;
	}
	token->n = fread(buf_reserve(token, TOKEN_FILE_BYTES_MAX), 1, TOKEN_FILE_BYTES_MAX, f);
	(void)fclose(f);
	bool is_whole = token->n < TOKEN_FILE_BYTES_MAX;
	buf_drop_mark(token);
	while (token->n && isspace(token->p[token->n - 1])) token->n--;
	if (is_whole && token->n && slice_find(buf_slice(token), '\n') < 0) return true;
	(void)snprintf(why, WHY_BYTES, "%s, the file of --token-file, must have one line of less than 64 KiB", path);
	return false;
}

bool token_for_connect(const struct options *o, struct buf *token, char *why)
{
	static const unsigned other_logins[] = { OPTION_user, OPTION_token, OPTION_creds, OPTION_nkey, OPTION_jwt };
	ASSERT(token->n == 0);
	for (size_t i = 0; i < COUNT_OF(other_logins); i++)
		if (o->given[other_logins[i]] && !o->given[OPTION_login_token_file]) return true;
	if (*o->login_token_file) return token_of_file(o->login_token_file, token, why);
	return !json_get_field(o->saved, "oidc") || token_of_context(o, json_get_text(o->saved, "name"), token, why);
}
