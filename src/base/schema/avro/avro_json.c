/* SPDX-License-Identifier: Apache-2.0 */
/* Checks a datum that is written as JSON. Each Memphis SDK prints its own language's values, so this accepts Avro's
 * JSON encoding and their forms (docs/reference/schema-types.md). The depth of the JSON text bounds the recursion. */
#include <inttypes.h>

#include "avro/avro.h"

enum { COST_AVRO_JSON_VALUE = 12, COST_BRANCH = 6 };

struct avro_checker {
	struct schema_budget *budget;
	struct schema_error *error;
	const struct json_value *failed;    /* the place of the error */
	const struct json_set *later_names; /* see avro_check_json_as_earlier; or NULL */
	unsigned quiet_depth;               /* above 0, a failure is no error: another branch of a union may match */
};

static bool avro_json_check(struct avro_checker *checker, const struct avro_type *type, const struct json_value *value);

static printf_like(3, 4) bool avro_json_fail(
	struct avro_checker *checker, const struct json_value *place, const char *format, ...)
{
	if (checker->quiet_depth > 0) return false;
	va_list arguments;
	va_start(arguments, format);
	schema_error_vset(checker->error, format, arguments);
	va_end(arguments);
	checker->failed = place;
	return false;
}

/* Returns the kinds of JSON values that can stand for the type. */
static unsigned avro_json_kinds(const struct avro_type *type)
{
	static const uint8_t kinds[] = {
		[AVRO_NULL] = 1 << KIND_NULL,
		[AVRO_BOOLEAN] = 1 << KIND_BOOLEAN,
		[AVRO_INT] = KINDS_INTEGER,
		[AVRO_LONG] = KINDS_INTEGER,
		[AVRO_FLOAT] = KINDS_NUMBER,
		[AVRO_DOUBLE] = KINDS_NUMBER,
		[AVRO_BYTES] = KINDS_STRING | KINDS_OBJECT,
		[AVRO_STRING] = KINDS_STRING,
		[AVRO_ARRAY] = KINDS_ARRAY,
		[AVRO_MAP] = KINDS_OBJECT,
		[AVRO_RECORD] = KINDS_OBJECT,
		[AVRO_ENUM] = KINDS_STRING,
		[AVRO_FIXED] = KINDS_STRING | KINDS_ARRAY | KINDS_OBJECT,
		[AVRO_UNION] = KINDS_ALL,
	};
	return kinds[type->kind] | (type->logical == AVRO_INSTANT ? KINDS_STRING : 0);
}

/* Go prints dates and timestamps in the form of RFC 3339, and times of day in nanoseconds. */
static bool avro_json_check_integer(
	struct avro_checker *checker, const struct avro_type *type, const struct json_value *value)
{
	int64_t number;
	if (!schema_budget_spend(checker->budget, json_decimal_cost(value))) return false;
	if (value->kind == KIND_STRING)
		return time_parse(json_value_text(value), &number) != ERR_PARSE ||
		       avro_json_fail(
			       checker, value, "expected %.*s or a time in the form of RFC 3339", AVRO_NAME_FMT(type));
	bool is_wide = type->kind == AVRO_LONG || type->logical == AVRO_TIME_OF_DAY;
	if (json_value_to_i64(value, &number) && (is_wide || (number >= INT32_MIN && number <= INT32_MAX))) return true;
	return avro_json_fail(checker, value, "%.*s is out of the range of %.*s", JSON_FMT(value), AVRO_NAME_FMT(type));
}

/* Returns the length of an array of numbers from 0 to 255, or of a Buffer as Node.js prints it; otherwise -1. */
static int64_t avro_json_byte_count(struct avro_checker *checker, const struct json_value *value)
{
	if (value->kind == KIND_OBJECT) {
		const struct json_value *tag = json_value_member(value, SLICE("type"), checker->budget);
		if (!json_value_is(tag, KINDS_STRING) || !slice_eq(json_value_text(tag), SLICE("Buffer"))) return -1;
		value = json_value_member(value, SLICE("data"), checker->budget);
	}
	if (!json_value_is(value, KINDS_ARRAY)) return -1;
	JSON_EACH_ITEM (item, value) {
		int64_t byte;
		if (!json_value_to_i64(item, &byte) || byte < 0 || byte > 255 ||
			!schema_budget_spend(checker->budget, json_decimal_cost(item)))
			return -1;
	}
	return value->size;
}

/* Returns true if the string has one character for each of `count` bytes, or is their base64. */
static bool avro_json_string_has_bytes(const struct json_value *string, uint64_t count)
{
	uint64_t characters = 0, padding = 0;
	for (uint32_t i = 0; i < string->size; i++) {
		if (string->text[i] > 0xc3) return false; /* above U+00FF */
		characters += (string->text[i] & 0xc0) != 0x80;
		padding += string->text[i] == '=';
	}
	return characters == count ||
	       (string->is_ascii && characters % 4 == 0 && padding <= 2 && characters / 4 * 3 - padding == count);
}

static bool avro_json_check_bytes(
	struct avro_checker *checker, const struct avro_type *type, const struct json_value *value)
{
	bool is_valid;
	if (value->kind != KIND_STRING) {
		int64_t count = avro_json_byte_count(checker, value);
		is_valid = type->kind == AVRO_BYTES ? count >= 0 : count == type->count;
	} else {
		/* Go prints a decimal as a fraction. */
		is_valid = type->kind == AVRO_BYTES || type->logical == AVRO_DECIMAL ||
			   (schema_budget_spend(checker->budget, 2 * (uint64_t)value->size) &&
				   avro_json_string_has_bytes(value, type->count));
	}
	if (is_valid) return true;
	if (type->kind == AVRO_BYTES) return avro_json_fail(checker, value, "expected bytes, found object");
	return avro_json_fail(
		checker, value, "expected the %" PRIu32 " bytes of %.*s", type->count, AVRO_NAME_FMT(type));
}

/* Members that are not fields are ignored, as in the libraries that the SDKs use. */
static bool avro_json_check_record(
	struct avro_checker *checker, const struct avro_type *type, const struct json_value *object)
{
	uint32_t missing = type->required_count;
	JSON_EACH_KEY (key, object) {
		if (!schema_budget_spend(checker->budget, COST_BRANCH)) return false;
		const struct json_set_slot *slot = json_set_find(&type->names, key, checker->budget);
		if (!slot && checker->later_names && json_set_find(checker->later_names, key, checker->budget))
			return false;
		if (!slot) continue;
		const struct avro_field *field = &type->fields[slot->position];
		if (!avro_json_check(checker, field->type, key + 1)) return false;
		missing -= !field->is_optional;
	}
	if (missing == 0 || checker->quiet_depth > 0) return missing == 0;
	for (const struct avro_field *field = type->fields; field < type->fields + type->count; field++)
		if (!field->is_optional && !json_value_member(object, json_value_text(field->name), checker->budget))
			return avro_json_fail(checker, object, "the field \"%.*s\" is missing", JSON_FMT(field->name));
	return false;
}

/* Returns true if the key is that of the form {"branch": datum}. Go appends the logical type: "long.timestamp-millis". */
static bool avro_json_names_branch(const struct avro_type *branch, struct slice key)
{
	if (slice_eq(key, branch->name)) return true;
	if (avro_type_is_named(branch)) return slice_eq(key, avro_short_name(branch->name));
	return slice_has_prefix(key, branch->name) && key.p[branch->name.n] == '.';
}

static bool avro_json_is_wrapped(const struct avro_type *branch, const struct json_value *value)
{
	return value->kind == KIND_OBJECT && value->size == 1 &&
	       avro_json_names_branch(branch, json_value_text(value + 1));
}

/* Returns true if the key names a type, whether or not the union has it. No field has a dot in its name. */
static bool avro_json_names_type(struct avro_checker *checker, const struct avro_type *type, struct slice key)
{
	static const char *const unnamed[] = { "null", "boolean", "int", "long", "float", "double", "bytes", "string",
		"array", "map" };
	if (!schema_budget_spend(checker->budget, (COUNT_OF(unnamed) + type->count) * (COST_BRANCH + (uint64_t)key.n)))
		return false;
	for (size_t i = 0; i < COUNT_OF(unnamed); i++)
		if (slice_eq_str(key, unnamed[i])) return true;
	for (uint32_t i = 0; i < type->count; i++)
		if (avro_json_names_branch(type->branches[i], key)) return true;
	return slice_find(key, '.') >= 0;
}

/* A record ignores unknown members. So one whose fields are all optional would accept any wrapped value, unchecked.
 * Returns true if the branch is a record, and the value is such a wrapper with none of its fields. */
static bool avro_json_is_only_wrapper(struct avro_checker *checker, const struct avro_type *type,
	const struct avro_type *branch, const struct json_value *value)
{
	if (branch->kind != AVRO_RECORD || value->kind != KIND_OBJECT) return false;
	JSON_EACH_KEY (key, value)
		if (!schema_budget_spend(checker->budget, COST_BRANCH) ||
			json_set_find(&branch->names, key, checker->budget))
			return false;
	JSON_EACH_KEY (key, value)
		if (avro_json_names_type(checker, type, json_value_text(key))) return true;
	return false;
}

static bool avro_json_try(struct avro_checker *checker, const struct avro_type *type, const struct json_value *value)
{
	checker->quiet_depth++;
	bool is_valid = avro_json_check(checker, type, value);
	checker->quiet_depth--;
	return is_valid;
}

static bool avro_json_check_union(
	struct avro_checker *checker, const struct avro_type *type, const struct json_value *value)
{
	const struct avro_type *wrapped = NULL, *plain = NULL;
	uint32_t plain_count = 0;
	for (uint32_t i = 0; i < type->count; i++) {
		const struct avro_type *branch = type->branches[i];
		if (!schema_budget_spend(checker->budget, COST_BRANCH + branch->name.n)) return false;
		if (avro_json_is_wrapped(branch, value) &&
			(!wrapped || slice_eq(json_value_text(value + 1), branch->name)))
			wrapped = branch;
		if (!json_value_is(value, avro_json_kinds(branch)) ||
			avro_json_is_only_wrapper(checker, type, branch, value))
			continue;
		plain = branch;
		plain_count++;
	}
	if (!wrapped && plain_count == 1) return avro_json_check(checker, plain, value);
	for (uint32_t i = 0; i < type->count; i++)
		if (!avro_json_is_only_wrapper(checker, type, type->branches[i], value) &&
			avro_json_try(checker, type->branches[i], value))
			return true;
	if (wrapped) return avro_json_check(checker, wrapped, value + 2);
	return avro_json_fail(checker, value, "the %s matches no branch of the union", json_kind_name(value->kind));
}

static bool avro_json_check(struct avro_checker *checker, const struct avro_type *type, const struct json_value *value)
{
	if (!schema_budget_spend(checker->budget, COST_AVRO_JSON_VALUE)) return false;
	if (!json_value_is(value, avro_json_kinds(type)))
		return avro_json_fail(
			checker, value, "expected %.*s, found %s", AVRO_NAME_FMT(type), json_kind_name(value->kind));
	switch (type->kind) {
	case AVRO_INT:
	case AVRO_LONG: return avro_json_check_integer(checker, type, value);
	case AVRO_BYTES:
	case AVRO_FIXED: return avro_json_check_bytes(checker, type, value);
	case AVRO_ENUM:
		return json_set_find(&type->names, value, checker->budget) ||
		       avro_json_fail(checker, value, "the string is not a symbol of %.*s", AVRO_NAME_FMT(type));
	case AVRO_ARRAY:
		JSON_EACH_ITEM (item, value)
			if (!avro_json_check(checker, type->element, item)) return false;
		return true;
	case AVRO_MAP:
		JSON_EACH_KEY (key, value)
			if (!avro_json_check(checker, type->element, key + 1)) return false;
		return true;
	case AVRO_RECORD: return avro_json_check_record(checker, type, value);
	case AVRO_UNION: return avro_json_check_union(checker, type, value);
	default: return true;
	}
}

bool avro_check_json(const struct avro_type *type, const struct json_value *value, struct schema_budget *budget,
	struct schema_error *error)
{
	struct avro_checker checker = { .budget = budget, .error = error };
	if (avro_json_check(&checker, type, value)) return true;
	if (checker.failed) json_value_locate(value, checker.failed, error);
	return false;
}

bool avro_json_fits(const struct avro_type *type, const struct json_value *value, struct schema_budget *budget)
{
	struct avro_checker checker = { .budget = budget, .quiet_depth = 1 };
	return avro_json_check(&checker, type, value);
}

/* Avro's own form comes first: {"string": "a"} is a string, even if the union has a map too. */
const struct avro_type *avro_json_branch(
	const struct avro_type *type, const struct json_value **value, struct schema_budget *budget)
{
	struct avro_checker checker = { .budget = budget, .quiet_depth = 1 };
	const struct avro_type *wrapped = NULL;
	for (uint32_t i = 0; i < type->count; i++) {
		const struct avro_type *branch = type->branches[i];
		if (!schema_budget_spend(budget, COST_BRANCH + branch->name.n)) return NULL;
		if (avro_json_is_wrapped(branch, *value) &&
			(!wrapped || slice_eq(json_value_text(*value + 1), branch->name)))
			wrapped = branch;
	}
	if (wrapped && avro_json_check(&checker, wrapped, *value + 2)) {
		*value += 2;
		return wrapped;
	}

	for (uint32_t i = 0; i < type->count; i++)
		if (!avro_json_is_only_wrapper(&checker, type, type->branches[i], *value) &&
			avro_json_check(&checker, type->branches[i], *value))
			return type->branches[i];
	return NULL;
}

bool avro_check_json_as_earlier(const struct avro_schema *program, const struct avro_schema *earlier,
	const struct json_value *value, struct schema_budget *budget)
{
	struct avro_checker checker = { .budget = budget, .later_names = &program->names, .quiet_depth = 1 };
	return avro_json_check(&checker, earlier->root, value);
}
