/* SPDX-License-Identifier: Apache-2.0 */
/* The JSON encoding of a datum differs from what a program sees of the binary one: a union is wrapped in the name of its
 * branch, bytes and decimals have one character for each byte, and fields with a default may be absent. This prints a
 * valid JSON datum as avro_print_binary prints the same value. Members that no field names stay as they are. */
#include "avro/avro.h"
#include "json/json_print.h"

/* ---- bytes ---- */

/* Go prints a decimal as a fraction, and other languages with a point. */
static bool avro_text_is_decimal(struct slice text)
{
	size_t separator_count = 0, digit_count = 0;
	for (size_t i = text.n > 0 && text.p[0] == '-'; i < text.n; i++) {
		const bool is_digit = text.p[i] >= '0' && text.p[i] <= '9';
		if (!is_digit && (digit_count == 0 || (text.p[i] != '.' && text.p[i] != '/'))) return false;
		separator_count += !is_digit;
		digit_count = is_digit ? digit_count + 1 : 0;
	}
	return separator_count == 1 && digit_count > 0;
}

/* Returns false if a character is above U+00FF. */
static bool avro_characters_to_bytes(struct slice text, struct buf *bytes)
{
	while (text.n > 0) {
		uint32_t rune;
		const size_t n = utf8_next(text, &rune);
		if (n == 0 || rune > UINT8_MAX) return false;
		buf_append_byte(bytes, (uint8_t)rune);
		text = slice_from(text, n);
	}
	return true;
}

/* Returns false if the value is a text that stands for itself: a decimal in digits, or base64. */
static bool avro_json_to_bytes(
	const struct avro_type *type, const struct json_value *value, struct schema_budget *budget, struct buf *bytes)
{
	if (value->kind == KIND_STRING) {
		const struct slice text = json_value_text(value);
		if (type->logical == AVRO_DECIMAL && avro_text_is_decimal(text)) return false;
		if (avro_characters_to_bytes(text, bytes)) return type->kind == AVRO_BYTES || bytes->n == type->count;
		buf_clear(bytes);
		buf_append_slice(bytes, text);
		return type->logical != AVRO_DECIMAL;
	}

	const struct json_value *items =
		value->kind == KIND_OBJECT ? json_value_member(value, SLICE("data"), budget) : value;
	if (!items) return false; /* the budget is used up */
	JSON_EACH_ITEM (item, items) {
		int64_t byte = 0;
		(void)json_value_to_i64(item, &byte);
		buf_append_byte(bytes, (uint8_t)byte);
	}
	return true;
}

static bool avro_print_json_bytes(const struct avro_type *type, const struct avro_type *wanted,
	const struct json_value *value, struct json_printer *p)
{
	struct buf bytes = { 0 };
	const bool has_bytes = avro_json_to_bytes(type, value, p->budget, &bytes);
	const bool is_good = has_bytes ? avro_print_bytes(p, type, wanted, buf_slice(&bytes)) : printer_value(p, value);
	buf_deinit(&bytes);
	return is_good;
}

/* ---- records ---- */

/* Returns a member that the writer's version ignores, if it has the name or an alias of the field, and fits it. */
static const struct json_value *avro_unchecked_member(const struct avro_type *type, const struct avro_field *field,
	const struct json_value *object, struct schema_budget *budget)
{
	for (uint32_t i = 0; i <= (field->aliases ? field->aliases->size : 0); i++) {
		const struct json_value *name = i == 0 ? field->name : field->aliases + i;
		if (json_set_find(&type->names, name, budget)) continue;
		const struct json_value *member = json_value_member(object, json_value_text(name), budget);
		if (member && avro_json_fits(field->type, member, budget)) return member;
	}
	return NULL;
}

/* `members` has the value of each field of `type`, or NULL. */
static bool avro_print_json_field(const struct avro_type *type, const struct avro_field *field,
	const struct json_value *object, const struct json_value *const *members, struct json_printer *p)
{
	const struct avro_field *written = avro_written_field(type, field, p->budget);
	const struct avro_type *value_type = written ? written->type : field->type;
	const struct json_value *value = written ? members[written - type->fields] : NULL;
	if (!value) {
		value_type = field->type;
		value = avro_unchecked_member(type, field, object, p->budget);
	}
	if (!value && written && written->is_optional) {
		value_type = written->type;
		value = written->default_value;
	} else if (!value) {
		value = field->default_value;
	}
	if (!value) return true;
	return printer_key(p, json_value_text(field->name)) && avro_print_json(value_type, field->type, value, p);
}

static bool avro_print_json_record(const struct avro_type *type, const struct avro_type *wanted,
	const struct json_value *object, struct json_printer *p)
{
	if (!schema_budget_spend(p->budget, type->count) || !printer_raw(p, SLICE("{"))) return false;
	const struct json_value **members = mem_zalloc((type->count + 1) * sizeof(const struct json_value *));
	uint32_t other_count = 0;
	JSON_EACH_KEY (key, object) {
		const struct json_set_slot *slot = json_set_find(&type->names, key, p->budget);
		if (slot) members[slot->position] = key + 1;
		other_count += !slot;
	}

	bool is_good = true;
	for (uint32_t i = 0; is_good && i < wanted->count; i++)
		is_good = avro_print_json_field(type, &wanted->fields[i], object, members, p);
	mem_free(members);

	JSON_EACH_KEY (key, object) {
		if (!is_good || other_count == 0) break;
		if (json_set_find(&type->names, key, p->budget) || json_set_find(&wanted->names, key, p->budget))
			continue;
		is_good = printer_key(p, json_value_text(key)) && printer_value(p, key + 1);
	}
	return is_good && printer_raw(p, SLICE("}"));
}

/* ---- any value ---- */

static bool avro_print_json_elements(const struct avro_type *type, const struct avro_type *wanted,
	const struct json_value *value, struct json_printer *p)
{
	const bool is_map = type->kind == AVRO_MAP;
	if (!printer_raw(p, is_map ? SLICE("{") : SLICE("["))) return false;
	for (const struct json_value *at = value + 1; at != json_value_end(value); at = json_value_end(at + is_map)) {
		const bool has_begun = is_map ? printer_key(p, json_value_text(at)) : printer_separate(p);
		if (!has_begun || !avro_print_json(type->element, wanted->element, at + is_map, p)) return false;
	}
	return printer_raw(p, is_map ? SLICE("}") : SLICE("]"));
}

/* The default of a recursive record can be endless. */
static bool avro_print_json_nested(const struct avro_type *type, const struct avro_type *wanted,
	const struct json_value *value, struct json_printer *p)
{
	if (p->depth == JSON_DEPTH_MAX) return false;
	p->depth++;
	const bool is_good = type->kind == AVRO_RECORD ? avro_print_json_record(type, wanted, value, p)
						       : avro_print_json_elements(type, wanted, value, p);
	p->depth--;
	return is_good;
}

bool avro_print_json(const struct avro_type *type, const struct avro_type *wanted, const struct json_value *value,
	struct json_printer *p)
{
	if (type->kind == AVRO_UNION) type = avro_json_branch(type, &value, p->budget);
	if (!type) return false; /* the budget is used up */
	if (wanted) wanted = avro_reading_type(type, wanted, p->budget);
	if (!wanted) wanted = type;

	switch (type->kind) {
	case AVRO_BYTES:
	case AVRO_FIXED: return avro_print_json_bytes(type, wanted, value, p);
	case AVRO_STRING: return avro_print_bytes(p, type, wanted, json_value_text(value));
	case AVRO_ENUM: return avro_print_symbol(p, wanted, value);
	case AVRO_ARRAY:
	case AVRO_MAP:
	case AVRO_RECORD: return avro_print_json_nested(type, wanted, value, p);
	default:
		if (json_value_is(value, KINDS_NUMBER)) printer_hint(p, avro_hint_of(type, wanted));
		return printer_value(p, value);
	}
}
