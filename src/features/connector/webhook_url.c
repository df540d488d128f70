/* SPDX-License-Identifier: Apache-2.0 */
/* The URL of a webhook is often its credential. Answers and backups have a redacted form, with a fingerprint in the place of
 * the path and the query:
 *
 *   https://hooks.example.com/T0/B1/key  ─>  https://hooks.example.com/…5d41402abc4b2a76
 *
 * So a client can tell whether a URL is the stored one, and a put that repeats the redacted form keeps the URL. That form is
 * not ASCII, so no version accepts it as a URL. The catalogue stores the whole URL among the ordinary fields, except for a
 * webhook that was restored without its secrets. */
#include <openssl/sha.h>

#include "connector_internal.h"
#include "thebes/api.h"
#include "thebes/base/text.h"
#include "thebes/js_json.h"
#include "thebes/json.h"

#define REDACTION_MARK "/\xe2\x80\xa6"
enum { URL_FINGERPRINT_BYTES = 8 };

bool connector_url_is_secret(const char *url)
{
	const struct connector_scheme *scheme;
	return connector_kind_of(slice_of_str(url), &scheme) == &http_kind;
}

/* Returns the path and the query of a webhook's URL, and "" for another URL. */
static const char *webhook_url_tail(const char *url)
{
	if (!connector_url_is_secret(url)) return "";
	const char *host = strstr(url, "://") + strlen("://");
	return host + strcspn(host, "/?");
}

bool connector_url_is_redacted(const char *url)
{
	return slice_has_prefix(slice_of_str(webhook_url_tail(url)), SLICE(REDACTION_MARK));
}

static void webhook_url_print_redacted(struct buf *to, const char *url)
{
	const char *tail = webhook_url_tail(url);
	if (!*tail || strcmp(tail, "/") == 0 || connector_url_is_redacted(url)) {
		buf_append_str(to, url);
		return;
	}

	uint8_t digest[SHA256_DIGEST_LENGTH];
	SHA256((const uint8_t *)url, strlen(url), digest);
	buf_append(to, url, (size_t)(tail - url));
	buf_append_str(to, REDACTION_MARK);
	hex_encode(to, slice_of(digest, URL_FINGERPRINT_BYTES));
}

bool connector_urls_are_equal(const char *a, const char *b)
{
	if (connector_url_is_redacted(a) == connector_url_is_redacted(b)) return strcmp(a, b) == 0;

	struct buf left = { 0 }, right = { 0 };
	webhook_url_print_redacted(&left, a);
	webhook_url_print_redacted(&right, b);
	const bool is_equal = slice_eq(buf_slice(&left), buf_slice(&right));
	buf_deinit(&left);
	buf_deinit(&right);
	return is_equal;
}

void connector_fields_redact(json_t *fields)
{
	if (!connector_url_is_secret(json_get_text(fields, "url"))) return;
	struct buf url = { 0 };
	webhook_url_print_redacted(&url, json_get_text(fields, "url"));
	json_field_set(fields, "url", json_string(buf_str(&url)));
	buf_deinit(&url);
}

void connector_fields_unredact(json_t *fields, const struct object *old)
{
	const char *url = json_get_text(fields, "url");
	json_auto_t *stored = old ? js_json_load_reply(old->json) : nullptr;
	if (!stored || !connector_urls_are_equal(url, json_get_text(stored, "url"))) return;

	if (connector_url_is_redacted(url))
		json_field_set(fields, "url", json_incref(json_object_get(stored, "url")));
	else if (connector_url_is_redacted(json_get_text(stored, "url"))) /* the same address keeps its secrets */
		(void)json_object_update_missing_new(fields, js_json_load_reply(old->secrets));
}

struct object connector_redact(const struct object *connector, struct buf *json, struct buf *secrets)
{
	struct object redacted = *connector;
	json_t *fields = js_json_load_reply(connector->json);
	if (connector->secrets.n && connector_url_is_secret(json_get_text(fields, "url"))) {
		json_t *hidden = js_json_load_reply(connector->secrets);
		json_field_set(hidden, "url", json_incref(json_object_get(fields, "url")));
		connector_fields_redact(fields);
		(void)json_dump_append(json, fields, JSON_COMPACT);
		(void)json_dump_append(secrets, hidden, JSON_COMPACT);
		redacted.json = buf_slice(json);
		redacted.secrets = buf_slice(secrets);
		json_decref(hidden);
	}
	json_decref(fields);
	return redacted;
}
