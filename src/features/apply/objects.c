/* SPDX-License-Identifier: Apache-2.0 */
/* Connectors, tiers, alerts and tags: objects of the catalogue, which the server's own checks examine before anything is sent. */
#include "apply_internal.h"

#include "thebes/alert.h"
#include "thebes/auth_principal.h"
#include "thebes/connector.h"
#include "thebes/api_secret_marks.h"
#include "thebes/tag.h"
#include "thebes/tier.h"

static void object_take(struct apply_operation *op, enum apply_kind_id kind, json_t *item)
{
	json_t *fields = json_object_get(item, "fields");
	if (fields) {
		struct apply_entry *e = apply_entry_of(op, kind, NULL, json_get_text(item, "name"));
		apply_entry_found(e, json_incref(fields), item);
		apply_entry_set_owner_problem(
			e, json_get_slice(item, "changed_by"), json_get_text(item, OWNER_PROBLEM_KEY));
		return;
	}
	json_t *refusal =
		json_pack("{s:{s:i,s:s}}", "error", "code", 403, "description", "this needs a management user");
	if (!op->sections[kind].is_unknown && !apply_has_problems(op)) (void)apply_check_read(op, kind, NULL, refusal);
	json_decref(refusal);
}

static bool object_awaits_secret(const struct apply_entry *e, const char *key)
{
	const json_t *names = json_object_get(e->server, MISSING_SECRETS_KEY);
	for (size_t i = 0; i < json_array_size(names); i++)
		if (slice_eq_str(json_slice(json_array_get(names, i)), key)) return true;
	return false;
}

/* Returns the fields as the server will have them, with stand-ins for the secrets that the file does not give. */
static json_t *object_outcome(const struct apply_entry *e)
{
	json_auto_t *fields = json_copy(apply_entry_outcome(e));
	for (const struct apply_field *f = apply_kinds[e->kind]->fields; f->key; f++) {
		json_t *secret = json_object_get(e->secrets, f->key);
		if (json_is_string(secret))
			json_field_set(fields, f->key, json_incref(secret));
		else if (!secret && (apply_entry_has_secret(e, f->key) || object_awaits_secret(e, f->key)))
			json_field_set(fields, f->key, missing_secret_new());
	}
	const char *url = json_get_text(fields, "url");
	if (connector_url_is_redacted(url) && json_field_is(e->current, "url", url))
		json_field_set(fields, "url", json_string(STAND_IN_SECRET));
	return stand_in_fields_new(fields);
}

static void object_verify(struct apply_operation *op, struct apply_entry *e)
{
	struct js_error error;
	if (e->action == APPLY_REMOVE) return;
	json_t *fields = object_outcome(e);
	object_check_fn *check = e->kind == APPLY_ALERT  ? alert_check
				 : e->kind == APPLY_TAG  ? tag_check
				 : e->kind == APPLY_TIER ? tier_check
							 : connector_check;
	if (!check(slice_of_str(e->name), fields, &error)) (void)apply_refuse_error(op, e, &error);
	json_decref(fields);
}

static void object_drop_secret(struct apply_entry *e, const char *key)
{
	if (!json_object_get(e->references, key)) json_field_set(e->references, key, json_null());
}

static void object_written(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (apply_check(op, e, answer)) apply_owner_warn(op, e, answer);
}

/* Saving an alert exactly as it is takes it over from a removed owner. */
static void object_write(struct apply_operation *op, struct apply_entry *e)
{
	json_t *fields =
		json_copy(apply_entry_changes(e, APPLY_OWNER_KEY) ? json_get_field(e->server, "fields") : e->wanted);
	(void)json_object_update(fields, e->secrets);
	apply_send(op, e,
		json_pack("{s:o,s:I}", "fields", fields, "expected_revision", json_get_number(e->server, "revision")),
		object_written, "THEBES.OBJECT.PUT.%s.%s", apply_kinds[e->kind]->word, e->name);
}

static void object_remove(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, json_pack("{s:I}", "expected_revision", json_get_number(e->server, "revision")), NULL,
		"THEBES.OBJECT.DELETE.%s.%s", apply_kinds[e->kind]->word, e->name);
}

/* ---- connectors ---- */

static const struct apply_field connector_fields[] = {
	{ .key = "url", .may_be_reference = true, .is_secret = connector_url_is_secret },
	{ .key = "options", .type = APPLY_MAP },
	{ .key = "users", .type = APPLY_TEXTS },
	{ .key = "headers", .type = APPLY_MAP },
	{ .key = "secret", .type = APPLY_SECRET, .bound_to = { "url" } },
	{ .key = "token", .type = APPLY_SECRET, .bound_to = { "url" } },
	{ .key = "secret_headers", .type = APPLY_SECRET, .bound_to = { "url" }, .has_lines = true },
	{ .key = "tls_ca", .type = APPLY_CONTENT },
	{ .key = "tls_cert", .type = APPLY_CONTENT },
	{ .key = "tls_key", .type = APPLY_SECRET, .bound_to = { "url", "tls_cert" }, .has_lines = true },
	{ 0 },
};

static void connector_take(struct apply_operation *op, json_t *item) { object_take(op, APPLY_CONNECTOR, item); }

/* A variable such as DATABASE_URL usually has the password too. */
static void connector_move_password(struct apply_operation *op, struct apply_entry *e)
{
	struct buf url = { 0 }, password = { 0 };
	if (connector_url_split(&url, &password, json_get_text(e->wanted, "url"))) {
		json_t *text = slice_find(buf_slice(&password), 0) < 0 ? json_string(buf_str(&password)) : NULL;
		if (!text)
			(void)apply_refuse(op, e, "url", "the password in its url is not UTF-8 text");
		else if (json_object_get(e->references, "secret"))
			(void)apply_refuse(op, e, "secret", "its url has a password, so it can have no other secret");
		else
			json_field_set(e->references, "secret", json_pack("{s:O}", "text", text));
		json_field_set(e->wanted, "url", json_string(buf_str(&url)));
		json_decref(text);
	}
	buf_deinit(&url);
	buf_deinit(&password);
}

/* Like its other secrets, a webhook keeps its URL if the reference cannot be read. Returns false after a problem. */
static bool connector_read_url(struct apply_operation *op, struct apply_entry *e, json_t *reference)
{
	struct buf problem = { 0 };
	json_t *text = apply_reference_read(op, reference, NULL, &problem);
	const bool is_kept = !text && connector_url_is_secret(json_get_text(e->current, "url"));
	const bool is_known = text || is_kept;
	if (!text && (!is_kept || op->options.updates_secrets)) apply_reference_miss(op, reference);
	if (is_kept && op->options.updates_secrets) apply_warn(op, e, "its url is kept: %s", buf_str(&problem));
	if (!is_known) (void)apply_refuse(op, e, "url", "url: %s", buf_str(&problem));

	struct slice url = slice_of_str(is_kept ? json_get_text(e->current, "url")
					: text  ? json_string_value(text)
						: "");
	while (url.n && (url.p[url.n - 1] == '\n' || url.p[url.n - 1] == '\r')) url.n--;
	json_field_set(e->wanted, "url", json_stringn((const char *)url.p, url.n));
	connector_move_password(op, e);
	json_decref(text);
	buf_deinit(&problem);
	return is_known;
}

static void connector_settle(struct apply_operation *op, struct apply_entry *e)
{
	json_t *given = json_object_get(e->wanted, "url");
	if (json_is_object(given) && !connector_read_url(op, e, given)) {
		apply_secrets_compare(op, e); /* names the other missing references too */
		return;
	}

	const char *url = json_get_text(e->wanted, "url");
	const bool may_lack_url = json_object_get(e->server, MISSING_SECRETS_KEY);
	if (!*url)
		(void)apply_refuse(op, e, "url", "it needs its url");
	else if (!may_lack_url && connector_urls_are_equal(url, json_get_text(e->current, "url")))
		json_field_set(e->wanted, "url", json_incref(json_object_get(e->current, "url")));
	if (!*json_get_text(e->wanted, "tls_cert")) object_drop_secret(e, "tls_key");
}

bool apply_connector_accepts(const struct apply_entry *e, bool is_source, struct slice resource, struct js_error *error)
{
	json_t *fields = object_outcome(e);
	bool accepts = connector_fields_accept(slice_of_str(e->name), fields, is_source, resource, error);
	json_decref(fields);
	return accepts;
}

const struct apply_kind apply_connectors = { .word = "connector",
	.section = "connectors",
	.fields = connector_fields,
	.name_problem = apply_token_problem,
	.list_subject = "THEBES.CONNECTOR.LIST",
	.list_key = "connectors",
	.take = connector_take,
	.settle = connector_settle,
	.verify = object_verify,
	.write = object_write,
	.remove = object_remove };

/* ---- tiers ---- */

static const struct apply_field tier_fields[] = {
	{ .key = "url", .may_be_reference = true },
	{ .key = "endpoint", .may_be_reference = true },
	{ .key = "region", .may_be_reference = true, .fallback = "us-east-1" },
	{ .key = "style", .type = APPLY_WORD, .fallback = "path", .words = "path|host" },
	{ .key = "access_key", .may_be_reference = true },
	{ .key = "secret", .type = APPLY_SECRET, .bound_to = { "endpoint" } },
	{ .key = "token", .type = APPLY_SECRET, .bound_to = { "endpoint" } },
	{ .key = "tls_ca", .type = APPLY_CONTENT },
	{ .key = "encryption_key", .type = APPLY_SECRET, .has_lines = true },
	{ 0 },
};

static void tier_take(struct apply_operation *op, json_t *item) { object_take(op, APPLY_TIER, item); }

static void tier_settle(struct apply_operation *op, struct apply_entry *e)
{
	(void)op;
	if (*json_get_text(e->wanted, "access_key")) return;
	object_drop_secret(e, "secret");
	object_drop_secret(e, "token");
}

const struct apply_kind apply_tiers = { .word = "tier",
	.section = "tiers",
	.fields = tier_fields,
	.name_problem = apply_token_problem,
	.list_subject = "THEBES.OBJECT.LIST.tier",
	.list_key = "objects",
	.take = tier_take,
	.settle = tier_settle,
	.verify = object_verify,
	.write = object_write,
	.remove = object_remove };

/* ---- alerts ---- */

static const struct apply_field alert_fields[] = {
	{ .key = "triggers", .type = APPLY_TEXTS },
	{ .key = "station" },
	{ .key = "group" },
	{ .key = "lag", .type = APPLY_NUMBER, .fallback = "1000" },
	{ .key = "lag_bytes", .type = APPLY_SIZE, .fallback = "1GiB" },
	{ .key = "disk_percent", .type = APPLY_NUMBER, .fallback = "85" },
	{ .key = "memory_percent", .type = APPLY_NUMBER, .fallback = "90" },
	{ .key = "severity", .type = APPLY_WORD, .fallback = "warning", .words = "warning|critical" },
	{ .key = "for", .type = APPLY_DURATION, .fallback = "0s" },
	{ .key = "quiet", .type = APPLY_DURATION, .fallback = "5m" },
	{ .key = "interval", .type = APPLY_DURATION, .fallback = "5s" },
	{ .key = "region_lag", .type = APPLY_DURATION, .fallback = "1m" },
	{ .key = "backup_age", .type = APPLY_DURATION, .fallback = "26h" },
	{ .key = "run_as" },
	{ .key = "target", .type = APPLY_WORD, .words = "slack|webhook|email|teams|pagerduty" },
	{ .key = "url", .type = APPLY_SECRET, .bound_to = { "target" } },
	{ .key = "signing_key", .type = APPLY_SECRET, .bound_to = { "url" } },
	{ .key = "smtp", .may_be_reference = true },
	{ .key = "from" },
	{ .key = "to", .type = APPLY_TEXTS },
	{ .key = "login", .may_be_reference = true },
	{ .key = "password", .type = APPLY_SECRET, .bound_to = { "smtp", "login" } },
	{ .key = "token_url" },
	{ .key = "client_id" },
	{ .key = "scope" },
	{ .key = "client_secret", .type = APPLY_SECRET, .bound_to = { "smtp", "token_url" } },
	{ .key = "refresh_token", .type = APPLY_SECRET, .bound_to = { "smtp", "token_url" } },
	{ .key = "events_url" },
	{ .key = "routing_key", .type = APPLY_SECRET, .bound_to = { "events_url" } },
	{ 0 },
};

static void alert_take(struct apply_operation *op, json_t *item) { object_take(op, APPLY_ALERT, item); }

static void alert_settle(struct apply_operation *op, struct apply_entry *e)
{
	(void)op;
	const bool is_pagerduty = json_field_is(e->wanted, "target", "pagerduty"),
		   has_oauth = *json_get_text(e->wanted, "token_url");
	if (is_pagerduty || json_field_is(e->wanted, "target", "email")) object_drop_secret(e, "url");
	if (!is_pagerduty) object_drop_secret(e, "routing_key");
	if (!has_oauth) object_drop_secret(e, "client_secret");
	if (!has_oauth) object_drop_secret(e, "refresh_token");
	if (!json_field_is(e->wanted, "target", "webhook")) object_drop_secret(e, "signing_key");
	if (has_oauth || !*json_get_text(e->wanted, "login")) object_drop_secret(e, "password");
}

const struct apply_kind apply_alerts = { .word = "alert",
	.section = "alerts",
	.fields = alert_fields,
	.name_problem = apply_token_problem,
	.list_subject = "THEBES.OBJECT.LIST.alert",
	.list_key = "objects",
	.take = alert_take,
	.settle = alert_settle,
	.refer = apply_owner_need,
	.verify = object_verify,
	.write = object_write,
	.remove = object_remove };

/* ---- tags ---- */

static const struct apply_field tag_fields[] = {
	{ .key = "color", .fallback = "#6557ff" },
	{ .key = "stations", .type = APPLY_TEXTS },
	{ .key = "schemas", .type = APPLY_TEXTS },
	{ .key = "users", .type = APPLY_TEXTS },
	{ 0 },
};

static void tag_take(struct apply_operation *op, json_t *item) { object_take(op, APPLY_TAG, item); }

const struct apply_kind apply_tags = { .word = "tag",
	.section = "tags",
	.fields = tag_fields,
	.name_problem = apply_token_problem,
	.list_subject = "THEBES.OBJECT.LIST.tag",
	.list_key = "objects",
	.take = tag_take,
	.verify = object_verify,
	.write = object_write,
	.remove = object_remove };
