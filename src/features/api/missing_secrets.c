/* SPDX-License-Identifier: Apache-2.0 */
/* An object that lacks its secrets cannot pass the checks of its kind, and its user needs to know how to complete it.
 * This file has the values for such a check, and the options that give each secret. */
#include "thebes/api_secret_marks.h"

#include "thebes/base/command_words.h"
#include "thebes/js_json.h"
#include "thebes/json_writer.h"

static const struct secret_row {
	const char *field;
	const char *option;   /* NULL: the name of an alert's target */
	const char *stand_in; /* NULL: the field is left out */
} secret_rows[] = {
	{ "url", nullptr, STAND_IN_SECRET },
	{ "routing_key", nullptr, "0123456789abcdef" },
	{ "secret", "secret-file", STAND_IN_SECRET },
	{ "signing_key", "secret-file", STAND_IN_SECRET },
	{ "password", "secret-file", STAND_IN_SECRET },
	{ "client_secret", "secret-file", STAND_IN_SECRET },
	{ "refresh_token", "refresh-token-file", STAND_IN_SECRET },
	{ "token", "token-file", STAND_IN_SECRET },
	{ "secret_headers", "secret-headers-file", nullptr },
	{ "tls_key", "tls-key-file", nullptr },
	{ "encryption_key", "key-file", STAND_IN_SECRET },
};

json_t *stand_in_fields_new(const json_t *fields)
{
	json_t *copy = json_deep_copy(fields);
	if (secret_is_missing(json_object_get(copy, "tls_key"))) (void)json_object_del(copy, "tls_cert");
	for (const struct secret_row *row = secret_rows; row < secret_rows + COUNT_OF(secret_rows); row++) {
		if (!secret_is_missing(json_object_get(copy, row->field))) continue;
		if (row->stand_in)
			json_field_set(copy, row->field, json_string(row->stand_in));
		else
			(void)json_object_del(copy, row->field);
	}
	return copy;
}

bool fields_lack_secrets(const json_t *fields)
{
	for (size_t i = 0; i < COUNT_OF(secret_rows); i++)
		if (secret_is_missing(json_object_get(fields, secret_rows[i].field))) return true;
	return false;
}

static void secret_options_print(struct buf *to, const json_t *secrets, const char *target)
{
	for (const struct secret_row *row = secret_rows; row < secret_rows + COUNT_OF(secret_rows); row++)
		if (secret_is_missing(json_object_get(secrets, row->field)))
			buf_printf(to, "%s--%s %sFILE", to->n ? " " : "", row->option ? row->option : target,
				row->option ? "" : "@");
}

bool missing_secrets_print(struct buf *to, const struct object *o)
{
	json_auto_t *secrets = o->secrets.n ? js_json_load_reply(o->secrets) : nullptr;
	if (!fields_lack_secrets(secrets)) return false;

	json_auto_t *fields = js_json_load_reply(o->json);
	const bool lacks_url = strstr(json_get_text(fields, "url"), "…"); /* the redacted form of a webhook's */
	struct buf words = {}, options = {};
	buf_printf(&words, "%s%.*s%s", options_end(o->name), SLICE_FMT(o->name), lacks_url ? " URL" : "");
	secret_options_print(&options, secrets, json_get_text(fields, "target"));
	buf_printf(to, "it was restored without its secrets, and waits for them: `thebes %.*s set %s %s`",
		SLICE_FMT(o->kind), WORDS_AND(buf_str(&words), buf_str(&options)));
	buf_deinit(&words);
	buf_deinit(&options);
	return true;
}

void missing_secrets_put_trouble(struct buf *b, const struct object *o)
{
	struct buf text = {};
	if (missing_secrets_print(&text, o)) json_put_text(b, "trouble", buf_slice(&text));
	buf_deinit(&text);
}
