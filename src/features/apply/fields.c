/* SPDX-License-Identifier: Apache-2.0 */
/* Values as they are written in a file. The field decides what a scalar means, so `no` and `1.10` stay texts. */
#include "apply_internal.h"

#include "thebes/base/values.h"
#include "thebes/json.h"
#include "thebes/stream/replicas.h"

static bool words_have(const char *words, struct slice word)
{
	for (size_t n; *words; words += n + (words[n] != 0)) {
		n = strcspn(words, "|");
		if (slice_eq(slice_of(words, n), word)) return true;
	}
	return false;
}

static json_t *text_new(struct slice text) { return slice_find(text, 0) >= 0 ? NULL : json_text_new(text); }

static json_t *flag_parse(struct slice text)
{
	if (slice_eq_nocase(text, SLICE("true"))) return json_true();
	return slice_eq_nocase(text, SLICE("false")) ? json_false() : NULL;
}

static bool field_takes_auto(const struct apply_field *f)
{
	return f->type == APPLY_NUMBER && slice_eq_str(SLICE(AUTO_REPLICAS_WORD), f->fallback);
}

json_t *apply_field_parse(const struct apply_field *f, struct slice text)
{
	uint64_t number = 0;
	bool is_number = false;
	if (field_takes_auto(f) && slice_eq_str(text, f->fallback)) return text_new(text);
	switch (f->type) {
	case APPLY_WORD: return words_have(f->words, text) ? text_new(text) : NULL;
	case APPLY_FLAG: return flag_parse(text);
	case APPLY_START:
	case APPLY_NUMBER: is_number = slice_to_u64(text, &number) == OK; break;
	case APPLY_DURATIONS:
	case APPLY_DURATION: is_number = value_parse_duration(text, &number); break;
	case APPLY_SIZE: is_number = value_parse_size(text, &number); break;
	default: return text_new(text);
	}
	if (is_number && number <= INT64_MAX) return json_integer((json_int_t)number);
	return f->type == APPLY_START ? text_new(text) : NULL;
}

void apply_field_print_form(struct buf *to, const struct apply_field *f)
{
	static const char *const forms[] = { [APPLY_TEXT] = "a text",
		[APPLY_WORD] = "one of ",
		[APPLY_FLAG] = "true or false",
		[APPLY_NUMBER] = "a whole number, with digits only",
		[APPLY_DURATION] = "a duration such as 30s, 1h or 7d",
		[APPLY_SIZE] = "a size such as 64KiB or 1G",
		[APPLY_START] = "a word or a sequence",
		[APPLY_TEXTS] = "a list of texts",
		[APPLY_DURATIONS] = "a list of durations such as [10s, 1m]",
		[APPLY_MAP] = "a mapping of names to texts",
		[APPLY_CONTENT] = "a text, {file: PATH} or {env: NAME}",
		[APPLY_SECRET] = "{file: PATH}, {env: NAME} or none: a secret is never written into the file" };
	buf_append_str(to, forms[f->may_be_reference ? APPLY_CONTENT : f->type]);
	if (field_takes_auto(f)) buf_append_str(to, ", or " AUTO_REPLICAS_WORD);
	for (const char *at = f->words; at && *at; at++) {
		if (*at == '|')
			buf_append_str(to, ", ");
		else
			buf_append_byte(to, (uint8_t)*at);
	}
}

static void size_print(struct buf *to, uint64_t bytes)
{
	static const struct {
		uint64_t bytes;
		const char *unit;
	} units[] = { { 1024 * MIB, "GiB" }, { 1000000000, "GB" }, { MIB, "MiB" }, { 1000000, "MB" }, { KIB, "KiB" },
		{ 1, "" } };
	size_t i = bytes ? 0 : COUNT_OF(units) - 1;
	while (bytes % units[i].bytes) i++;
	buf_printf(to, "%llu%s", (unsigned long long)(bytes / units[i].bytes), units[i].unit);
}

/* The usual form may round, and a file must give the same value back. */
static void duration_print_exactly(struct buf *to, uint64_t ns)
{
	size_t start = to->n;
	uint64_t parsed;
	value_print_duration(to, ns);
	if (value_parse_duration(slice_from(buf_slice(to), start), &parsed) && parsed == ns) return;
	to->n = start;
	buf_printf(to, "%lluns", (unsigned long long)ns);
}

static void scalar_print(struct buf *to, const struct apply_field *f, json_t *value)
{
	uint64_t number = (uint64_t)json_integer_value(value);
	if (json_is_string(value))
		buf_append(to, json_string_value(value), json_string_length(value));
	else if (json_is_boolean(value))
		buf_append_str(to, json_is_true(value) ? "true" : "false");
	else if (f->type == APPLY_DURATION || f->type == APPLY_DURATIONS)
		duration_print_exactly(to, number);
	else if (f->type == APPLY_SIZE)
		size_print(to, number);
	else
		buf_append_u64(to, number);
}

void apply_field_print(struct buf *to, const struct apply_field *f, json_t *value)
{
	const char *key, *comma = "";
	json_t *item;
	if (!json_is_array(value) && !json_is_object(value)) {
		scalar_print(to, f, value);
		return;
	}
	buf_append_byte(to, json_is_array(value) ? '[' : '{');
	for (size_t i = 0; i < json_array_size(value); i++, comma = ", ") {
		buf_append_str(to, comma);
		scalar_print(to, f, json_array_get(value, i));
	}
	json_object_foreach(value, key, item)
	{
		buf_printf(to, "%s%s: ", comma, key);
		scalar_print(to, f, item);
		comma = ", ";
	}
	buf_append_byte(to, json_is_array(value) ? ']' : '}');
}

json_t *apply_field_value(const struct apply_field *f, json_t *fields)
{
	json_t *value = json_object_get(fields, f->key);
	return value || !f->fallback ? json_incref(value) : apply_field_parse(f, slice_of_str(f->fallback));
}

const struct apply_field *apply_field_find(const struct apply_field *table, const char *key)
{
	while (table->key && strcmp(table->key, key) != 0) table++;
	return table->key ? table : NULL;
}

static bool value_is_implied(const struct apply_field *f, json_t *value)
{
	if (json_is_array(value)) return json_array_size(value) == 0 && !f->keeps_empty;
	if (json_is_object(value)) return json_object_size(value) == 0;
	if (json_is_string(value) && json_string_length(value) == 0) return true;
	json_t *fallback = f->is_kept ? NULL : apply_field_value(f, NULL);
	bool is_default = json_equal(fallback, value);
	json_decref(fallback);
	return is_default;
}

json_t *apply_fields_tidy(const struct apply_field *table, json_t *fields)
{
	json_t *tidy = json_object();
	for (const struct apply_field *f = table; f->key; f++) {
		json_t *value = json_object_get(fields, f->key);
		if (value && f->type != APPLY_SECRET && !value_is_implied(f, value))
			json_field_set(tidy, f->key, json_incref(value));
	}
	return tidy;
}
