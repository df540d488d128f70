/* SPDX-License-Identifier: Apache-2.0 */
#include "definition.h"

#include <ctype.h>

#include "keys.h"
#include "thebes/dial.h"
#include "thebes/http.h"
#include "thebes/json.h"
#include "thebes/api_secret_marks.h"
#include "thebes/s3.h"
#include "thebes/tier.h"

static bool text_has_only(struct slice text, const char *besides_alphanumeric)
{
	for (size_t i = 0; i < text.n; i++)
		if (!isalnum(text.p[i]) && (text.p[i] == 0 || !strchr(besides_alphanumeric, text.p[i]))) return false;
	return true;
}

/* Secrets become values of HTTP headers. */
static bool text_is_visible(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] <= ' ' || text.p[i] >= 0x7f) return false;
	return true;
}

static const char *tier_definition_take_texts(struct tier_definition *d, const json_t *fields)
{
	const struct {
		const char *key, **to, *fallback;
	} rows[] = { { "url", &d->url, "" }, { "endpoint", &d->endpoint, "" }, { "region", &d->region, "us-east-1" },
		{ "style", &d->style, "path" }, { "access_key", &d->access_key, "" }, { "secret", &d->secret, "" },
		{ "token", &d->token, "" }, { "tls_ca", &d->tls_ca, "" } };
	static const char *const of_keys[] = { "encryption_key", "known_keys", "key_rounds", "encrypted" };
	size_t known_count = 0;
	for (size_t i = 0; i < COUNT_OF(of_keys); i++) known_count += json_object_get(fields, of_keys[i]) != NULL;
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		const json_t *value = json_object_get(fields, rows[i].key);
		bool is_pem = rows[i].to == &d->tls_ca;
		struct slice text = json_slice(value);
		known_count += value != NULL;
		*rows[i].to = text.n ? json_string_value(value) : rows[i].fallback;
		if ((value && !json_is_string(value)) || text.n > (is_pem ? TIER_PEM_BYTES_MAX : TIER_TEXT_BYTES_MAX))
			return "each field is a text of at most 8 KiB, tls_ca of 32 KiB";
		if (!is_pem && !text_is_visible(text)) return "the fields have only ASCII characters, and no blanks";
	}
	if (known_count == json_object_size(fields)) return NULL;
	return "the fields are url, endpoint, region, style, access_key, secret, token, tls_ca and encryption_key";
}

static const char *tier_definition_take_url(struct tier_definition *d)
{
	struct slice url = slice_of_str(d->url), rest = slice_from(url, strlen("s3://"));
	if (rest.n && rest.p[rest.n - 1] == '/') rest.n--;
	d->path = rest;
	if (!slice_has_prefix(url, SLICE("s3://")) || !s3_bucket_name_is_valid(http_split(&rest, '/')))
		return "the url is s3://BUCKET or s3://BUCKET/PREFIX";
	bool is_valid =
		rest.n <= TIER_PREFIX_BYTES_MAX && text_has_only(rest, "/-_.=") && d->path.p[d->path.n - 1] != '/';
	while (is_valid && rest.n) {
		struct slice segment = http_split(&rest, '/');
		is_valid = segment.n && segment.p[0] != '.';
	}
	return is_valid ? NULL
			: "a prefix has at most 512 letters, digits and / - _ . =; no segment is empty or begins with "
			  "a dot";
}

static bool endpoint_has_path(const char *endpoint)
{
	const char *path = strpbrk(strstr(endpoint, "://") + strlen("://"), "/?#");
	return path && strcmp(path, "/") != 0;
}

const char *tier_definition_parse(struct tier_definition *d, const json_t *fields)
{
	*d = (struct tier_definition) { 0 };
	const char *problem = tier_definition_take_texts(d, fields);
	if (problem || (problem = tier_definition_take_url(d)) != NULL) return problem;
	if (!http_url_origin(slice_of_str(d->endpoint), &d->origin) || endpoint_has_path(d->endpoint))
		return "the endpoint is https://HOST[:PORT] or http://HOST[:PORT], such as "
		       "https://s3.eu-west-1.amazonaws.com";
	if (!text_has_only(slice_of_str(d->access_key), "-_.+=@") || !text_has_only(slice_of_str(d->region), "-_."))
		return "an access key has only letters, digits and - _ . + = @, and a region - _ .";
	if (strcmp(d->style, "path") != 0 && (strcmp(d->style, "host") != 0 || net_host_is_numeric(d->origin.host)))
		return "the style is path, or host for an endpoint with a name";
	if (!*d->access_key && (*d->secret || *d->token)) return "a secret or a token needs an access_key";
	if (*d->tls_ca && (!strstr(d->tls_ca, "-----BEGIN ") || strstr(d->tls_ca, "PRIVATE KEY")))
		return "tls_ca is the PEM text of certificates";
	return NULL;
}

bool tier_check(struct slice name, const json_t *fields, struct js_error *e)
{
	struct tier_definition d;
	struct tier_keys keys = { 0 };
	json_auto_t *completed = stand_in_fields_new(fields);
	const char *problem = name.n > STREAM_TIER_NAME_MAX || !text_has_only(name, "-_")
				      ? "the name of a tier has at most 64 letters, digits, '_' and '-'"
				      : tier_definition_parse(&d, completed);
	if (!problem) problem = tier_keys_parse(&keys, completed);
	tier_keys_deinit(&keys);
	return !problem || js_error_set(e, JS_OBJECT_INVALID, "%s", problem);
}

/* ---- credentials ---- */

static struct slice text_trim(struct slice text)
{
	while (text.n && isspace(text.p[0])) text = slice_from(text, 1);
	while (text.n && isspace(text.p[text.n - 1])) text.n--;
	return text;
}

bool tier_credentials_parse(struct tier_credentials *c, struct slice text)
{
	ASSERT(c);
	for (bool is_default = true; text.n;) {
		struct slice line = text_trim(http_split(&text, '\n')), value = line;
		struct slice key = text_trim(http_split(&value, '='));
		struct buf *to = slice_eq_nocase(key, SLICE("aws_access_key_id"))       ? &c->access_key
				 : slice_eq_nocase(key, SLICE("aws_secret_access_key")) ? &c->secret_key
				 : slice_eq_nocase(key, SLICE("aws_session_token"))     ? &c->session_token
											: NULL;
		if (line.n && line.p[0] == '[') is_default = slice_eq(line, SLICE("[default]"));
		if (!to || !is_default) continue;
		if (!text_is_visible(text_trim(value))) return false;
		buf_clear(to);
		buf_append_slice(to, text_trim(value));
	}
	return c->access_key.n && c->secret_key.n;
}

void tier_credentials_deinit(struct tier_credentials *c)
{
	buf_deinit(&c->access_key);
	buf_deinit(&c->secret_key);
	buf_deinit(&c->session_token);
}
