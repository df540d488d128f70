/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the fields of an alert. No error repeats the value of a field, which may be a secret in the wrong place. */
#include "definition.h"

#include "thebes/alert.h"
#include "thebes/base/secrets.h"
#include "thebes/base/text.h"
#include "thebes/api_secret_marks.h"
#include "thebes/webhook.h"

enum { NAME_BYTES_MAX = 255, ADDRESS_BYTES_MAX = 254, CREDENTIAL_BYTES_MAX = 2048, OAUTH_FIELD_BYTES_MAX = 8192 };
#define PAGERDUTY_URL "https://events.pagerduty.com/v2/enqueue"
#define DAY_NS SECONDS(24 * 3600)

#define FROM(source) (1U << SOURCE_##source)
#define KIND_LEVEL false
#define KIND_EVENT true
const struct trigger_row trigger_rows[TRIGGER_COUNT] = {
#define TRIGGER(name, word, sources, kind, seconds) { word, sources, KIND_##kind, SECONDS(seconds) },
#include "triggers.def"
#include "thebes/stream/consumers.h"
#undef TRIGGER
};

enum trigger trigger_of_word(const char *word)
{
	enum trigger t = 0;
	while (t < TRIGGER_COUNT && !slice_eq_str(slice_of_str(word), trigger_rows[t].word)) t++;
	return t;
}

/* ---- names and types ---- */

enum {
	FOR_SLACK = 1 << TARGET_SLACK,
	FOR_WEBHOOK = 1 << TARGET_WEBHOOK,
	FOR_EMAIL = 1 << TARGET_EMAIL,
	FOR_TEAMS = 1 << TARGET_TEAMS,
	FOR_PAGERDUTY = 1 << TARGET_PAGERDUTY,
	FOR_ALL = (1 << TARGET_COUNT) - 1,
};
static const struct field {
	const char *key;
	json_type type;
	unsigned targets;
} known_fields[] = {
	{ "triggers", JSON_ARRAY, FOR_ALL },
	{ "station", JSON_STRING, FOR_ALL },
	{ "group", JSON_STRING, FOR_ALL },
	{ "lag", JSON_INTEGER, FOR_ALL },
	{ "lag_bytes", JSON_INTEGER, FOR_ALL },
	{ "disk_percent", JSON_INTEGER, FOR_ALL },
	{ "memory_percent", JSON_INTEGER, FOR_ALL },
	{ "region_lag", JSON_INTEGER, FOR_ALL },
	{ "backup_age", JSON_INTEGER, FOR_ALL },
	{ "severity", JSON_STRING, FOR_ALL },
	{ "for", JSON_INTEGER, FOR_ALL },
	{ "quiet", JSON_INTEGER, FOR_ALL },
	{ "interval", JSON_INTEGER, FOR_ALL },
	{ "run_as", JSON_STRING, FOR_ALL },
	{ "target", JSON_STRING, FOR_ALL },
	{ "url", JSON_STRING, FOR_SLACK | FOR_WEBHOOK | FOR_TEAMS },
	{ "routing_key", JSON_STRING, FOR_PAGERDUTY },
	{ "events_url", JSON_STRING, FOR_PAGERDUTY },
	{ "signing_key", JSON_STRING, FOR_WEBHOOK },
	{ "smtp", JSON_STRING, FOR_EMAIL },
	{ "from", JSON_STRING, FOR_EMAIL },
	{ "to", JSON_ARRAY, FOR_EMAIL },
	{ "login", JSON_STRING, FOR_EMAIL },
	{ "password", JSON_STRING, FOR_EMAIL },
	{ "token_url", JSON_STRING, FOR_EMAIL },
	{ "client_id", JSON_STRING, FOR_EMAIL },
	{ "client_secret", JSON_STRING, FOR_EMAIL },
	{ "refresh_token", JSON_STRING, FOR_EMAIL },
	{ "scope", JSON_STRING, FOR_EMAIL },
};

bool alert_field_is_of_target(const char *key)
{
	for (size_t i = 0; i < COUNT_OF(known_fields); i++)
		if (strcmp(key, known_fields[i].key) == 0) return known_fields[i].targets != FOR_ALL;
	return false;
}

/* An unknown field is refused, because a misspelt secret would be stored as an ordinary field, and returned. */
static bool definition_check_field(const struct alert_definition *d, const char *key, json_t *value, struct js_error *e)
{
	for (const struct field *f = known_fields; f < known_fields + COUNT_OF(known_fields); f++) {
		if (strcmp(key, f->key) != 0) continue;
		if (!(f->targets >> d->target & 1))
			return js_error_set(e, JS_OBJECT_INVALID, "%s is a field of another target", key);
		return json_typeof(value) == f->type || js_error_set(e, JS_OBJECT_INVALID, "%s must be %s", key,
								f->type == JSON_STRING  ? "a string"
								: f->type == JSON_ARRAY ? "an array"
											: "an integer");
	}
	bool is_word = strlen(key) <= 32 && strspn(key, "abcdefghijklmnopqrstuvwxyz_") == strlen(key);
	return js_error_set(e, JS_OBJECT_INVALID, "an alert has no field %s", is_word ? key : "of that name");
}

static bool definition_check_fields(struct alert_definition *d, struct js_error *e)
{
	static const char *const targets[TARGET_COUNT] = { "slack", "webhook", "email", "teams", "pagerduty" };
	const char *key;
	json_t *value;
	while (d->target < TARGET_COUNT && !json_field_is(d->fields, "target", targets[d->target])) d->target++;
	if (d->target == TARGET_COUNT)
		return js_error_set(e, JS_OBJECT_INVALID, "target must be teams, pagerduty, slack, webhook or email");
	json_object_foreach(d->fields, key, value)
	{
		if (!definition_check_field(d, key, value, e)) return false;
	}
	return true;
}

/* ---- conditions ---- */

static bool definition_take_triggers(struct alert_definition *d, struct js_error *e)
{
	json_t *words = json_object_get(d->fields, "triggers");
	for (size_t i = 0; i < json_array_size(words); i++)
		d->triggers |= 1U << trigger_of_word(json_string_value(json_array_get(words, i)));
	if (d->triggers && !(d->triggers >> TRIGGER_COUNT)) return true;
	struct buf all = { 0 };
	for (enum trigger t = 0; t < TRIGGER_COUNT; t++) buf_printf(&all, "%s%s", t ? ", " : "", trigger_rows[t].word);
	(void)js_error_set(e, JS_OBJECT_INVALID, "the triggers are one or more of %s", buf_str(&all));
	buf_deinit(&all);
	return false;
}

static bool definition_take_numbers(struct alert_definition *d, struct js_error *e)
{
	const struct {
		const char *key;
		uint64_t *out, fallback, least, most;
		const char *range;
	} numbers[] = {
		{ "lag", &d->lag, 1000, 1, INT64_MAX, "at least 1" },
		{ "lag_bytes", &d->lag_bytes, 1024 * MIB, 1, INT64_MAX, "at least 1" },
		{ "disk_percent", &d->disk_percent, 85, 1, 100, "from 1 to 100" },
		{ "memory_percent", &d->memory_percent, 90, 1, 100, "from 1 to 100" },
		{ "backup_age", &d->backup_age_ns, SECONDS(26 * 3600), SECONDS(1), 366 * DAY_NS,
			"from a second to 366 days" },
		{ "region_lag", &d->region_lag_ns, SECONDS(60), SECONDS(1), 366 * DAY_NS, "from a second to 366 days" },
		{ "for", &d->for_ns, 0, 0, DAY_NS, "at most a day" },
		{ "quiet", &d->quiet_ns, SECONDS(300), SECONDS(1), DAY_NS, "from a second to a day" },
		{ "interval", &d->interval_ns, SECONDS(5), MILLIS(100), SECONDS(3600), "from 100ms to an hour" },
	};
	for (size_t i = 0; i < COUNT_OF(numbers); i++) {
		json_t *given = json_object_get(d->fields, numbers[i].key);
		uint64_t n = given ? (uint64_t)json_integer_value(given) : numbers[i].fallback;
		if (n < numbers[i].least || n > numbers[i].most)
			return js_error_set(e, JS_OBJECT_INVALID, "%s must be %s", numbers[i].key, numbers[i].range);
		*numbers[i].out = n;
	}
	return true;
}

static bool definition_take_scope(struct alert_definition *d, struct js_error *e)
{
	d->station = json_get_text(d->fields, "station");
	d->group = json_get_text(d->fields, "group");
	d->is_critical_only = json_field_is(d->fields, "severity", "critical");
	if (strlen(d->station) > NAME_BYTES_MAX || strlen(d->group) > NAME_BYTES_MAX ||
		strpbrk(d->station, " \t\r\n*>") || strpbrk(d->group, " \t\r\n*>"))
		return js_error_set(e, JS_OBJECT_INVALID, "station and group are names, without wildcards");
	if (*d->station && d->triggers & (TRIGGER_BIT(disk) | TRIGGER_BIT(memory)))
		return js_error_set(
			e, JS_OBJECT_INVALID, "disk and memory concern nodes: give them an alert without a station");
	if (*d->station && d->triggers & TRIGGER_BIT(unplaced))
		return js_error_set(
			e, JS_OBJECT_INVALID, "unplaced concerns the account: give it an alert without a station");
	if (*d->station && d->triggers & TRIGGER_BIT(region))
		return js_error_set(
			e, JS_OBJECT_INVALID, "region concerns the account: give it an alert without a station");
	if (*d->station && d->triggers & TRIGGER_BIT(backup))
		return js_error_set(
			e, JS_OBJECT_INVALID, "backup concerns the account: give it an alert without a station");
	return !json_object_get(d->fields, "severity") || d->is_critical_only ||
	       json_field_is(d->fields, "severity", "warning") ||
	       js_error_set(e, JS_OBJECT_INVALID, "severity must be warning or critical");
}

/* ---- targets ---- */

static bool definition_take_url(struct alert_definition *d, struct js_error *e)
{
	d->url = json_get_text(d->fields, "url");
	if (!http_url_origin(slice_of_str(d->url), &d->origin))
		return js_error_set(e, JS_OBJECT_INVALID,
			"url must begin with https:// or http://, and have a host, and no user or spaces");
	if (d->target != TARGET_WEBHOOK) return true;
	struct slice key = slice_of_str(json_get_text(d->fields, "signing_key"));
	if (!webhook_key_decode(&d->signing_key, key))
		return js_error_set(e, JS_OBJECT_INVALID, "in signing_key, base64 must follow whsec_");
	return (d->signing_key.n >= WEBHOOK_KEY_BYTES_MIN && key.n <= CREDENTIAL_BYTES_MAX) ||
	       js_error_set(e, JS_OBJECT_INVALID,
		       "a webhook needs a signing_key of %d to %d bytes, also whenever its url is given",
		       WEBHOOK_KEY_BYTES_MIN, CREDENTIAL_BYTES_MAX);
}

static bool definition_take_pagerduty(struct alert_definition *d, struct js_error *e)
{
	d->url = *json_get_text(d->fields, "events_url") ? json_get_text(d->fields, "events_url") : PAGERDUTY_URL;
	d->routing_key = json_get_text(d->fields, "routing_key");
	if (!http_url_origin(slice_of_str(d->url), &d->origin))
		return js_error_set(e, JS_OBJECT_INVALID,
			"events_url must begin with https:// or http://, and have a host, and no user or spaces");
	return (*d->routing_key && strlen(d->routing_key) <= NAME_BYTES_MAX && !strpbrk(d->routing_key, "/: ")) ||
	       js_error_set(e, JS_OBJECT_INVALID,
		       "routing_key must be the integration key, not a URL; give it also whenever events_url changes");
}

static bool definition_take_mail_server(struct alert_definition *d)
{
	static const struct {
		const char *scheme;
		uint16_t port;
	} schemes[] = { [SMTP_STARTTLS] = { "smtp://", 587 },
		[SMTP_TLS_FIRST] = { "smtps://", 465 },
		[SMTP_PLAIN] = { "smtp+plain://", 25 } };
	const char *url = json_get_text(d->fields, "smtp");
	for (d->security = 0; d->security < COUNT_OF(schemes); d->security++) {
		const char *scheme = schemes[d->security].scheme;
		if (strncmp(url, scheme, strlen(scheme)) != 0) continue;
		const char *place = url + strlen(scheme), *bracket = strchr(place, ']');
		struct buf as_http = { 0 };
		buf_printf(&as_http, "http://%s", place);
		bool is_valid = !strpbrk(place, "/?#") && http_url_origin(buf_slice(&as_http), &d->origin);
		buf_deinit(&as_http);
		if (!strchr(bracket ? bracket : place, ':')) d->origin.port = schemes[d->security].port;
		d->origin.is_secure = d->security != SMTP_PLAIN;
		return is_valid;
	}
	return false;
}

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

/* Accepts Dot-string "@" Domain (RFC 5321 §4.1.2), which needs no quoting in a command or a header. */
static bool mail_address_is_valid(const char *address)
{
	if (!address || strlen(address) > ADDRESS_BYTES_MAX) return false;
	const char *at = address + strspn(address, ALPHANUMERIC ".!#$%&'*+-/=^_`{|}~");
	if (at == address || *at != '@' || !at[1] || at[1 + strspn(at + 1, ALPHANUMERIC ".-")]) return false;
	return address[0] != '.' && at[-1] != '.' && at[1] != '.' && at[strlen(at) - 1] != '.' &&
	       !strstr(address, "..");
}

static bool definition_take_oauth(struct alert_definition *d, struct js_error *e)
{
	const struct {
		const char *key, **out;
	} texts[] = { { "token_url", &d->oauth.token_url }, { "client_id", &d->oauth.client_id },
		{ "client_secret", &d->oauth.client_secret }, { "refresh_token", &d->oauth.refresh_token },
		{ "scope", &d->oauth.scope } };
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		const char *text = *texts[i].out = json_get_text(d->fields, texts[i].key);
		if (*text && !*d->oauth.token_url)
			return js_error_set(e, JS_OBJECT_INVALID, "%s needs a token_url", texts[i].key);
		if (strlen(text) > OAUTH_FIELD_BYTES_MAX)
			return js_error_set(
				e, JS_OBJECT_INVALID, "%s has at most %d bytes", texts[i].key, OAUTH_FIELD_BYTES_MAX);
	}
	if (!*d->oauth.token_url) return true;
	if (!http_url_origin(slice_of_str(d->oauth.token_url), &d->oauth.origin) || !d->oauth.origin.is_secure)
		return js_error_set(e, JS_OBJECT_INVALID,
			"token_url must begin with https://, and have a host, and no user or spaces");
	if (!*d->login || strlen(d->login) > ADDRESS_BYTES_MAX || strchr(d->login, '\001') || *d->password)
		return js_error_set(e, JS_OBJECT_INVALID, "token_url needs the mailbox as the login, and no password");
	return (*d->oauth.client_id && (*d->oauth.client_secret || *d->oauth.refresh_token)) ||
	       js_error_set(e, JS_OBJECT_INVALID,
		       "token_url needs a client_id, and a client_secret or refresh_token, also whenever it or smtp "
		       "changes");
}

static bool definition_take_mail(struct alert_definition *d, struct js_error *e)
{
	d->from = json_get_text(d->fields, "from");
	d->to = json_object_get(d->fields, "to");
	d->login = json_get_text(d->fields, "login");
	d->password = json_get_text(d->fields, "password");
	if (!definition_take_mail_server(d))
		return js_error_set(e, JS_OBJECT_INVALID,
			"smtp must be smtp://HOST[:PORT] for STARTTLS, smtps://… for TLS, or smtp+plain://…, without a "
			"user");
	if (json_array_size(d->to) == 0 || json_array_size(d->to) > ALERT_RECIPIENTS_MAX)
		return js_error_set(e, JS_OBJECT_INVALID, "a mail has 1 to %d recipients", ALERT_RECIPIENTS_MAX);
	for (size_t i = 0; i < json_array_size(d->to); i++)
		if (!mail_address_is_valid(json_string_value(json_array_get(d->to, i))))
			return js_error_set(
				e, JS_OBJECT_INVALID, "recipient %zu is not an address such as ops@example.com", i + 1);
	if (!mail_address_is_valid(d->from))
		return js_error_set(e, JS_OBJECT_INVALID, "from is not an address such as thebes@example.com");
	if (!definition_take_oauth(d, e)) return false;
	if (!*d->oauth.token_url &&
		(!*d->login != !*d->password || strlen(d->login) + strlen(d->password) > CREDENTIAL_BYTES_MAX))
		return js_error_set(e, JS_OBJECT_INVALID,
			"give login and password together, with at most %d bytes, also whenever smtp changes",
			CREDENTIAL_BYTES_MAX);
	return !*d->login || d->origin.is_secure ||
	       js_error_set(e, JS_OBJECT_INVALID, "a password is never sent without TLS: use smtp:// or smtps://");
}

/* ---- the whole ---- */

bool alert_definition_parse(struct alert_definition *d, json_t *fields, struct js_error *e)
{
	*d = (struct alert_definition) { .fields = fields };
	return definition_check_fields(d, e) && definition_take_triggers(d, e) && definition_take_numbers(d, e) &&
	       definition_take_scope(d, e) &&
	       (d->target == TARGET_EMAIL              ? definition_take_mail(d, e)
		       : d->target == TARGET_PAGERDUTY ? definition_take_pagerduty(d, e)
						       : definition_take_url(d, e));
}

json_t *alert_fields_load(const struct object *alert)
{
	json_t *fields = json_loadb((const char *)alert->json.p, alert->json.n, 0, NULL);
	if (alert->secrets.n)
		(void)json_object_update_new(
			fields, json_loadb((const char *)alert->secrets.p, alert->secrets.n, 0, NULL));
	return fields;
}

bool alert_definition_load(struct alert_definition *d, const struct object *alert, struct js_error *e)
{
	json_auto_t *fields = alert_fields_load(alert);
	struct buf why = {};
	if (!missing_secrets_print(&why, alert)) return alert_definition_parse(d, json_incref(fields), e);

	*d = (struct alert_definition) {};
	(void)js_error_set(e, JS_ALERT_NOT_SENT, "%s", buf_str(&why));
	buf_deinit(&why);
	return false;
}

void alert_definition_hide(struct buf *to, const struct alert_definition *d, struct slice text)
{
	struct secrets secrets = { 0 };
	const char *const texts[] = { d->password, d->routing_key, d->oauth.client_secret, d->oauth.refresh_token };
	for (size_t i = 0; i < COUNT_OF(texts); i++) secrets_add(&secrets, slice_of_str(texts[i]));
	secrets_add(&secrets, buf_slice(&d->oauth.access_token));
	secrets_add(&secrets, buf_slice(&d->signing_key));
	secrets_add_url(&secrets, slice_of_str(d->url));
	secrets_hide(to, &secrets, text);
	secrets_deinit(&secrets);
}

void alert_definition_deinit(struct alert_definition *d)
{
	json_decref(d->fields);
	buf_deinit(&d->signing_key);
	buf_deinit(&d->oauth.access_token);
	*d = (struct alert_definition) { 0 };
}

bool alert_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	struct alert_definition d;
	(void)name;
	bool is_valid = alert_definition_parse(&d, stand_in_fields_new(fields), e);
	alert_definition_deinit(&d);
	return is_valid;
}

bool alert_state_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	return json_is_object(json_object_get(fields, "conditions")) ||
	       js_error_set(e, JS_OBJECT_INVALID, "conditions is missing");
}
