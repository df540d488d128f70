/* SPDX-License-Identifier: Apache-2.0 */
#include "oauth.h"

#include "thebes/http_form.h"

void oauth_print_request(struct buf *form, const struct alert_definition *d)
{
	http_form_add(form, "grant_type", *d->oauth.refresh_token ? "refresh_token" : "client_credentials");
	http_form_add(form, "client_id", d->oauth.client_id);
	http_form_add(form, "client_secret", d->oauth.client_secret);
	http_form_add(form, "refresh_token", d->oauth.refresh_token);
	http_form_add(form, "scope", d->oauth.scope);
}

static bool oauth_parse_word(struct buf *to, struct slice body, const char *key)
{
	json_t *answer = body.n ? json_loadb((const char *)body.p, body.n, 0, NULL) : NULL;
	struct slice word = slice_of_str(json_string_value(json_object_get(answer, key)));
	bool is_valid = word.n > 0 && word.n <= OAUTH_TOKEN_BYTES_MAX;
	for (size_t i = 0; i < word.n; i++) is_valid &= word.p[i] > ' ' && word.p[i] < 0x7f;
	if (is_valid) buf_append_slice(to, word);
	json_decref(answer);
	return is_valid;
}

bool oauth_parse_token(struct buf *token, struct slice body) { return oauth_parse_word(token, body, "access_token"); }

void oauth_parse_error(struct buf *code, struct slice body) { (void)oauth_parse_word(code, body, "error"); }
