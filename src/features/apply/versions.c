/* SPDX-License-Identifier: Apache-2.0 */
/* The `versions` of a function: the sources that flows are pinned to. Each server numbers versions itself, so a number
 * in the file is only a name for its source, and the flows get the number that this server has for it. */
#include "apply_internal.h"

#define OPEN_PIN_MARK " (to be added)"
#define INFO_WAIT_NS SECONDS(10)

/* A key is a number, and has the ending of a file if the language is not the function's. */
static const char *version_language(json_t *fields, const char *key)
{
	const char *language = apply_type_of_file(APPLY_FUNCTION, key);
	return language ? language : json_get_text(fields, "language");
}

/* Returns the key for the number at the start of the text, or NULL. */
static const char *version_key(json_t *fields, const char *text)
{
	size_t n = strspn(text, "0123456789");
	const char *key;
	json_t *source;
	json_object_foreach(json_object_get(fields, "versions"), key, source)
	{
		if (n && strncmp(key, text, n) == 0 && (key[n] == '\0' || key[n] == '.')) return key;
	}
	return NULL;
}

static json_t *member_ensure(json_t *object, const char *key)
{
	if (!json_object_get(object, key)) json_field_set(object, key, json_object());
	return json_object_get(object, key);
}

/* Notes which of the file's versions have this source. */
static void version_match(struct apply_entry *e, const char *language, const char *text, json_int_t number)
{
	const char *key;
	json_t *source;
	if (!e->numbers) e->numbers = json_object();
	json_object_foreach(json_object_get(e->wanted, "versions"), key, source)
	{
		if (strcmp(json_string_value(source), text) != 0 ||
			strcmp(version_language(e->wanted, key), language) != 0)
			continue;
		json_field_set(e->numbers, key, json_integer(number));
		if (e->current) json_field_set(member_ensure(e->current, "versions"), key, json_incref(source));
	}
}

/* ---- reading ---- */

static void version_found(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (!apply_check(op, e, answer)) return;
	const char *language = json_get_text(answer, "language"), *source = json_get_text(answer, "source");
	if (!op->is_export) {
		version_match(e, language, source, json_get_number(answer, "version"));
		return;
	}
	struct buf key = { 0 };
	buf_printf(&key, "%lld", json_get_number(answer, "version"));
	if (!json_field_is(e->current, "language", language))
		buf_append_str(&key, strcmp(language, "python") == 0 ? ".py" : ".js");
	json_field_set(member_ensure(e->current, "versions"), buf_str(&key), json_string(source));
	buf_deinit(&key);
}

static bool version_is_pinned(json_t *info, json_int_t number)
{
	json_t *flows = json_object_get(info, "flows");
	for (size_t i = 0; i < json_array_size(flows); i++)
		if (json_get_number(json_array_get(flows, i), "version") == number) return true;
	return false;
}

void apply_versions_read(struct apply_operation *op, struct apply_entry *function, json_t *info)
{
	json_t *versions = json_object_get(info, "versions");
	for (size_t i = 0; i < json_array_size(versions); i++) {
		json_int_t number = json_get_number(json_array_get(versions, i), "version");
		if (op->is_export ? version_is_pinned(info, number)
				  : json_get_field(function->wanted, "versions") != NULL)
			apply_send(op, function, json_pack("{s:I}", "version", number), version_found,
				"THEBES.FUNCTION.INFO.%s", function->name)
				->wait_ns = INFO_WAIT_NS;
	}
}

/* ---- the function ---- */

void apply_versions_settle(struct apply_operation *op, struct apply_entry *function)
{
	const char *key;
	json_t *source;
	json_object_foreach(json_object_get(function->wanted, "versions"), key, source)
	{
		const char *ending = key + strspn(key, "0123456789");
		if (ending == key || *key == '0' ||
			(*ending && strcmp(ending, ".py") != 0 && strcmp(ending, ".js") != 0))
			(void)apply_refuse(op, function, "versions", "versions: %.64s is no number of a version", key);
		else if (version_key(function->wanted, key) != key)
			(void)apply_refuse(
				op, function, "versions", "versions: the number of %.64s is given twice", key);
		else if (json_string_length(source) == 0)
			(void)apply_refuse(op, function, "versions", "versions: %.64s needs its source", key);
	}
}

void apply_versions_send(
	struct apply_operation *op, struct apply_entry *function, const char *verb, apply_answer_fn *done)
{
	bool adds = strcmp(verb, "ADD") == 0;
	const char *key;
	json_t *source;
	json_object_foreach(json_object_get(function->wanted, "versions"), key, source)
	{
		if (json_object_get(function->numbers, key)) continue;
		json_t *body = json_pack("{s:s,s:O,s:b}", "language", version_language(function->wanted, key), "source",
			source, adds ? "activate" : "load_only", !adds);
		apply_send(op, function, body, done, "THEBES.FUNCTION.%s.%s", verb, function->name)->wait_ns =
			APPLY_FUNCTION_WAIT_NS;
	}
}

void apply_version_added(struct apply_operation *op, struct apply_entry *function, json_t *answer)
{
	json_t *body = apply_call_body(op);
	if (apply_check(op, function, answer))
		version_match(function, json_get_text(body, "language"), json_get_text(body, "source"),
			json_get_number(answer, "version"));
}

/* ---- its flows ---- */

bool apply_pin_is_open(const char *function) { return strstr(function, OPEN_PIN_MARK) != NULL; }

void apply_flow_pin(struct apply_operation *op, struct apply_entry *flow)
{
	const char *text = json_get_text(flow->wanted, "function"), *at = strchr(text, '@');
	if (!at) return;
	struct buf pin = { 0 };
	buf_append(&pin, text, (size_t)(at - text));
	if (!flow->function) flow->function = apply_find(op, APPLY_FUNCTION, buf_str(&pin));
	const struct apply_entry *function = flow->function;
	const char *key = function ? version_key(function->wanted, at + 1) : NULL;
	json_t *number = key ? json_object_get(function->numbers, key) : NULL;
	if (number)
		buf_printf(&pin, "@%lld", json_integer_value(number));
	else if (key)
		buf_printf(&pin, "@%.*s" OPEN_PIN_MARK, (int)strcspn(key, "."), key);
	if (key) json_field_set(flow->wanted, "function", json_string(buf_str(&pin)));
	buf_deinit(&pin);
}
