/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/oidc_client.h"

#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "thebes/http_form.h"
#include "thebes/json_writer.h"

enum client_method { METHOD_BASIC, METHOD_POST, METHOD_JWT, METHOD_COUNT };
enum { ASSERTION_LIFE_S = 300 };

static bool provider_lists(const json_t *provider, const char *method)
{
	const json_t *methods = json_object_get(provider, OIDC_METHODS_KEY);
	for (size_t i = 0; i < json_array_size(methods); i++)
		if (slice_eq_str(json_slice(json_array_get(methods, i)), method)) return true;
	return false;
}

/* Returns the number of the methods to try. A public client posts its id alone. Basic is the default of the standard, but
 * some providers that list nothing take only the form. */
static unsigned client_list_methods(const struct oidc_client *c, enum client_method out[METHOD_COUNT])
{
	static const char *const names[] = { "client_secret_basic", "client_secret_post", "client_secret_jwt" };
	unsigned count = 0;
	for (enum client_method m = 0; m < METHOD_COUNT && *c->secret; m++)
		if (provider_lists(c->provider, names[m])) out[count++] = m;
	if (count) return count;
	if (*c->secret) out[count++] = METHOD_BASIC;
	out[count++] = METHOD_POST;
	return count;
}

unsigned oidc_client_method_count(const struct oidc_client *c)
{
	return client_list_methods(c, (enum client_method[METHOD_COUNT]) { 0 });
}

/* RFC 7523 §2.2 */
static void client_add_assertion(const struct oidc_client *c, struct buf *form)
{
	const int64_t now_s = c->wall_ns / (int64_t)NS_PER_S;
	const char *audience = json_get_text(c->provider, OIDC_ASSERTION_AUDIENCE_KEY);
	struct buf claims = { 0 }, token = { 0 };
	uint8_t mac[SHA256_DIGEST_LENGTH];
	json_begin(&claims);
	json_put_str(&claims, "iss", c->id);
	json_put_str(&claims, "sub", c->id);
	json_put_str(&claims, "aud", *audience ? audience : json_get_text(c->provider, "token_endpoint"));
	json_put_format(
		&claims, "jti", "%016llx%016llx", (unsigned long long)c->wall_ns, (unsigned long long)c->random);
	json_put_i64(&claims, "iat", now_s);
	json_put_i64(&claims, "exp", now_s + ASSERTION_LIFE_S);
	json_end_object(&claims);
	base64url_encode(&token, SLICE("{\"alg\":\"HS256\",\"typ\":\"JWT\"}"));
	buf_append_byte(&token, '.');
	base64url_encode(&token, buf_slice(&claims));
	const bool is_made = HMAC(EVP_sha256(), c->secret, (int)strlen(c->secret), token.p, token.n, mac, NULL) != NULL;
	ASSERT(is_made);
	buf_append_byte(&token, '.');
	base64url_encode(&token, slice_of(mac, sizeof mac));
	http_form_add(form, "client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer");
	http_form_add(form, "client_assertion", buf_str(&token));
	buf_deinit(&claims);
	buf_deinit(&token);
}

bool oidc_client_authenticate(const struct oidc_client *c, struct buf *headers, struct buf *form)
{
	enum client_method methods[METHOD_COUNT];
	const enum client_method method = methods[c->attempt % client_list_methods(c, methods)];
	buf_append_str(headers, HTTP_FORM_HEADERS);
	if (method == METHOD_BASIC) {
		http_form_client_header(headers, c->id, c->secret);
		if (c->repeats_id) http_form_add(form, "client_id", c->id);
		return c->repeats_id;
	}
	http_form_add(form, "client_id", c->id);
	if (method == METHOD_POST)
		http_form_add(form, "client_secret", c->secret);
	else
		client_add_assertion(c, form);
	return true;
}

/* RFC 6749 §5.2. Keycloak answers with unauthorized_client. */
bool oidc_client_is_refused(unsigned status, const json_t *answer)
{
	return json_field_is(answer, "error", "invalid_client") ||
	       json_field_is(answer, "error", "unauthorized_client") ||
	       (status == 401 && !json_get_field(answer, "error"));
}
