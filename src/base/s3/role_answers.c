/* SPDX-License-Identifier: Apache-2.0 */
/* Parses what the sources of a role answer. The values become parts of headers and paths, so each character is checked. */
#include <ctype.h>

#include "role.h"
#include "thebes/http.h"
#include "thebes/json.h"
#include "xml.h"

enum { ROLE_NAME_BYTES_MAX = 64, ROLE_MESSAGE_BYTES_MAX = 200 };

static bool credential_is_valid(const struct buf *text)
{
	for (size_t i = 0; i < text->n; i++)
		if (text->p[i] <= ' ' || text->p[i] >= 0x7f) return false;
	return text->n > 0 && text->n <= ROLE_CREDENTIAL_BYTES_MAX;
}

static json_t *role_json_load(struct slice body)
{
	return body.n ? json_loadb((const char *)body.p, body.n, 0, NULL) : NULL;
}

bool role_credentials_parse(struct role_credentials *c, enum role_source_kind kind, struct slice body)
{
	struct buf expiration = { 0 };
	const struct {
		const char *in_xml, *in_json;
		struct buf *to;
	} members[] = { { "AccessKeyId", "AccessKeyId", &c->access_key },
		{ "SecretAccessKey", "SecretAccessKey", &c->secret_key },
		{ "SessionToken", "Token", &c->session_token }, { "Expiration", "Expiration", &expiration } };
	bool is_xml = kind == ROLE_WEB_IDENTITY, is_valid = true;
	json_t *json = is_xml ? NULL : role_json_load(body);
	if (is_xml) {
		body = xml_find(body, "AssumeRoleWithWebIdentityResponse");
		body = xml_find(xml_find(body, "AssumeRoleWithWebIdentityResult"), "Credentials");
	}
	for (size_t i = 0; is_valid && i < COUNT_OF(members); i++) {
		struct buf text = { 0 };
		if (is_xml)
			is_valid = xml_text(&text, xml_find(body, members[i].in_xml));
		else
			buf_append_slice(&text, json_get_slice(json, members[i].in_json));
		buf_append_slice(members[i].to, role_token_parse(buf_slice(&text)));
		is_valid = is_valid && credential_is_valid(members[i].to);
		buf_deinit(&text);
	}
	is_valid = is_valid && time_parse(buf_slice(&expiration), &c->expires_ns) == OK && c->expires_ns > 0;
	json_decref(json);
	buf_deinit(&expiration);
	return is_valid;
}

void role_credentials_deinit(struct role_credentials *c)
{
	buf_deinit(&c->access_key);
	buf_deinit(&c->secret_key);
	buf_deinit(&c->session_token);
	c->expires_ns = 0;
}

/* EKS Pod Identity answers so. Markup and broken JSON are left out. */
static void role_plain_error_print(struct buf *why, struct slice body, const struct secrets *secrets)
{
	struct slice line = http_split(&body, '\n');
	while (line.n && isspace(line.p[0])) line = slice_from(line, 1);
	while (line.n && isspace(line.p[line.n - 1])) line.n--;
	if (line.n == 0 || line.p[0] == '<' || line.p[0] == '{') return;
	buf_append_str(why, ": ");
	s3_text_print(why, line, secrets, ROLE_MESSAGE_BYTES_MAX);
}

/* ECS writes the keys in lower case, and the instance with a capital. */
void role_error_print(
	struct buf *why, enum role_source_kind kind, unsigned status, struct slice body, const struct secrets *secrets)
{
	static const char *const keys[] = { "Code", "code", "Message", "message" };
	if (kind == ROLE_WEB_IDENTITY) {
		struct buf code = { 0 };
		s3_error_parse(xml_find(body, "ErrorResponse"), secrets, &code, why);
		buf_deinit(&code);
		return;
	}
	json_t *json = role_json_load(body);
	/* The body of a success may have credentials. */
	if (!json && kind == ROLE_CONTAINER && status >= 400) role_plain_error_print(why, body, secrets);
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		struct slice text = json_get_slice(json, keys[i]);
		if (text.n == 0) continue;
		buf_append_str(why, i < 2 ? ", " : ": ");
		s3_text_print(why, text, secrets, ROLE_MESSAGE_BYTES_MAX);
	}
	json_decref(json);
}

bool role_error_is_passing(enum role_source_kind kind, struct slice body)
{
	if (kind != ROLE_WEB_IDENTITY) return false;
	const struct slice code = xml_find(xml_find(xml_find(body, "ErrorResponse"), "Error"), "Code");
	return slice_has_prefix(code, SLICE("Throttling")) || slice_eq(code, SLICE("IDPCommunicationError"));
}

struct slice role_token_parse(struct slice text)
{
	while (text.n && isspace(text.p[0])) text = slice_from(text, 1);
	while (text.n && isspace(text.p[text.n - 1])) text.n--;
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] < ' ' || text.p[i] >= 0x7f) return SLICE_NULL;
	return text.n <= ROLE_TOKEN_BYTES_MAX ? text : SLICE_NULL;
}

struct slice role_name_parse(struct slice text)
{
	struct slice name = role_token_parse(http_split(&text, '\n'));
	for (size_t i = 0; i < name.n; i++)
		if (!isalnum(name.p[i]) && !strchr("+=,.@_-", name.p[i])) return SLICE_NULL;
	bool is_dots = slice_eq(name, SLICE(".")) || slice_eq(name, SLICE(".."));
	return name.n <= ROLE_NAME_BYTES_MAX && !is_dots ? name : SLICE_NULL;
}
