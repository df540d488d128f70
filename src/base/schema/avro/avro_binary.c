/* SPDX-License-Identifier: Apache-2.0 */
/* Checks or prints one datum in Avro's binary encoding, without decoding it into memory. Depth and number of values
 * have the limits of JSON: a few bytes can announce 2^62 nulls, which a consumer would try to allocate. */
#include <inttypes.h>

#include "avro/avro.h"
#include "json/json_print.h"

enum { COST_BINARY_VALUE = 12, COST_TEXT_BYTE = 2 };

struct avro_reader {
	struct slice rest;
	struct schema_budget *budget;
	struct schema_error *error;
	unsigned depth;
	uint64_t values_left;
};

static bool avro_read_value(struct avro_reader *reader, const struct avro_type *type);

static bool avro_read_bytes(struct avro_reader *reader, uint64_t n, struct slice *bytes)
{
	*bytes = slice_first(reader->rest, n);
	reader->rest = slice_from(reader->rest, n);
	return bytes->n == n || schema_error_set(reader->error, "the data ends too early");
}

/* Reads a zigzag varint of 32 or 64 bits. */
static bool avro_read_integer(struct avro_reader *reader, unsigned bits, int64_t *value)
{
	uint64_t zigzag = 0;
	*value = 0;
	for (unsigned at = 0, shift = 0; shift < bits; at++, shift += 7) {
		if (at == reader->rest.n) return schema_error_set(reader->error, "the data ends too early");
		uint64_t byte = reader->rest.p[at];
		if (bits - shift < 7 && byte >> (bits - shift)) break;
		zigzag |= (byte & 0x7f) << shift;
		if (byte & 0x80) continue;
		reader->rest = slice_from(reader->rest, at + 1);
		*value = (int64_t)(zigzag >> 1 ^ (0 - (zigzag & 1)));
		return schema_budget_spend(reader->budget, at);
	}
	return schema_error_set(reader->error, "the integer has more than %u bits", bits);
}

static bool avro_read_sized(struct avro_reader *reader, struct slice *bytes)
{
	int64_t length;
	*bytes = SLICE_NULL;
	if (!avro_read_integer(reader, 64, &length)) return false;
	if (length < 0) return schema_error_set(reader->error, "the length %" PRId64 " is negative", length);
	return avro_read_bytes(reader, (uint64_t)length, bytes);
}

static bool avro_read_string(struct avro_reader *reader, struct slice *text)
{
	if (!avro_read_sized(reader, text) || !schema_budget_spend(reader->budget, COST_TEXT_BYTE * text->n))
		return false;
	return utf8_is_valid(*text) || schema_error_set(reader->error, "the string is not valid UTF-8");
}

/* Reads the index of a symbol or a branch. */
static bool avro_read_index(struct avro_reader *reader, const struct avro_type *type, int64_t *index)
{
	if (!avro_read_integer(reader, 32, index)) return false;
	if (*index >= 0 && *index < type->count) return true;
	return schema_error_set(reader->error, "%.*s has no %s %" PRId64, AVRO_NAME_FMT(type),
		type->kind == AVRO_ENUM ? "symbol" : "branch", *index);
}

static bool avro_reader_fail_count(struct avro_reader *reader)
{
	return schema_error_set(reader->error, "the datum has more than %d values", JSON_VALUES_MAX);
}

static bool avro_read_element(struct avro_reader *reader, const struct avro_type *type, uint64_t index)
{
	if (type->kind == AVRO_ARRAY)
		return avro_read_value(reader, type->element) || schema_error_prepend_index(reader->error, index);
	struct slice key;
	if (!schema_budget_spend(reader->budget, COST_BINARY_VALUE) || !avro_read_string(reader, &key)) return false;
	return avro_read_value(reader, type->element) || schema_error_prepend(reader->error, key);
}

/* Reads an array or a map. A negative count is followed by the size of its block, which readers may use to skip it. */
static bool avro_read_blocks(struct avro_reader *reader, const struct avro_type *type)
{
	for (uint64_t index = 0;;) {
		int64_t count, size = 0;
		if (!schema_budget_spend(reader->budget, COST_BINARY_VALUE) || !avro_read_integer(reader, 64, &count))
			return false;
		if (count == 0) return true;
		if (count < 0 && !avro_read_integer(reader, 64, &size)) return false;
		uint64_t left = count < 0 ? 0 - (uint64_t)count : (uint64_t)count;
		if (left > reader->values_left) return avro_reader_fail_count(reader);
		size_t before = reader->rest.n;
		for (; left > 0; left--)
			if (!avro_read_element(reader, type, index++)) return false;
		if (count < 0 && (uint64_t)size != before - reader->rest.n)
			return schema_error_set(reader->error, "a block announces %" PRId64 " bytes and has %zu", size,
				before - reader->rest.n);
	}
}

static bool avro_read_record(struct avro_reader *reader, const struct avro_type *type)
{
	for (const struct avro_field *field = type->fields; field < type->fields + type->count; field++)
		if (!avro_read_value(reader, field->type))
			return schema_error_prepend(reader->error, json_value_text(field->name));
	return true;
}

static bool avro_read_nested(struct avro_reader *reader, const struct avro_type *type)
{
	if (reader->depth == JSON_DEPTH_MAX)
		return schema_error_set(reader->error, "the datum is nested more than %d levels deep", JSON_DEPTH_MAX);
	reader->depth++;
	bool is_valid = type->kind == AVRO_RECORD ? avro_read_record(reader, type) : avro_read_blocks(reader, type);
	reader->depth--;
	return is_valid;
}

static bool avro_read_value(struct avro_reader *reader, const struct avro_type *type)
{
	int64_t integer;
	struct slice bytes;
	if (!schema_budget_spend(reader->budget, COST_BINARY_VALUE)) return false;
	if (reader->values_left-- == 0) return avro_reader_fail_count(reader);
	switch (type->kind) {
	case AVRO_NULL: return true;
	case AVRO_BOOLEAN:
		if (!avro_read_bytes(reader, 1, &bytes)) return false;
		return bytes.p[0] <= 1 || schema_error_set(reader->error, "the boolean is neither 0 nor 1");
	case AVRO_INT: return avro_read_integer(reader, 32, &integer);
	case AVRO_LONG: return avro_read_integer(reader, 64, &integer);
	case AVRO_FLOAT: return avro_read_bytes(reader, 4, &bytes);
	case AVRO_DOUBLE: return avro_read_bytes(reader, 8, &bytes);
	case AVRO_BYTES: return avro_read_sized(reader, &bytes);
	case AVRO_STRING: return avro_read_string(reader, &bytes);
	case AVRO_FIXED: return avro_read_bytes(reader, type->count, &bytes);
	case AVRO_ENUM: return avro_read_index(reader, type, &integer);
	case AVRO_UNION:
		return avro_read_index(reader, type, &integer) && avro_read_value(reader, type->branches[integer]);
	case AVRO_ARRAY:
	case AVRO_MAP:
	case AVRO_RECORD: return avro_read_nested(reader, type);
	}
	UNREACHABLE();
}

bool avro_check_binary(
	const struct avro_type *type, struct slice document, struct schema_budget *budget, struct schema_error *error)
{
	struct avro_reader reader = {
		.rest = document, .budget = budget, .error = error, .values_left = JSON_VALUES_MAX
	};
	if (!avro_read_value(&reader, type)) return false;
	return reader.rest.n == 0 || schema_error_set(error, "%zu bytes follow the datum", reader.rest.n);
}

/* ---- printing. A union is printed as its value, bytes in base64, and of the logical types only decimals differ ---- */

enum { DECIMAL_BYTES_MAX = 32, DECIMAL_DIGITS_MAX = 80, COST_DECIMAL = 10000 };

static bool avro_print_value(struct avro_reader *reader, const struct avro_type *type, const struct avro_type *wanted,
	struct json_printer *p);

/* The bytes are a big-endian two's complement number, which is divided by ten for each digit. */
static bool avro_print_decimal(struct json_printer *p, struct slice bytes, size_t scale)
{
	uint8_t number[DECIMAL_BYTES_MAX], text[DECIMAL_DIGITS_MAX + 3];
	size_t at = sizeof text;
	bool is_negative = bytes.p[0] & 0x80;
	unsigned carry = is_negative;
	for (size_t i = bytes.n; i-- > 0; carry >>= 8) {
		carry += is_negative ? bytes.p[i] ^ 0xffU : bytes.p[i];
		number[i] = (uint8_t)carry;
	}
	for (size_t digits = 0; digits <= scale || !slice_is_zero(slice_of(number, bytes.n)); digits++) {
		unsigned rest = 0;
		for (size_t i = 0; i < bytes.n; i++) {
			rest = rest << 8 | number[i];
			number[i] = (uint8_t)(rest / 10);
			rest %= 10;
		}
		if (digits && digits == scale) text[--at] = '.';
		text[--at] = (uint8_t)('0' + rest);
	}
	if (is_negative) text[--at] = '-';
	return schema_budget_spend(p->budget, COST_DECIMAL) && printer_raw(p, slice_of(text + at, sizeof text - at));
}

bool avro_print_bytes(
	struct json_printer *p, const struct avro_type *type, const struct avro_type *wanted, struct slice bytes)
{
	if ((wanted ? wanted : type)->kind == AVRO_STRING && type->logical != AVRO_DECIMAL)
		return printer_text(p, bytes);
	bool is_decimal = type->logical == AVRO_DECIMAL && bytes.n > 0 && bytes.n <= DECIMAL_BYTES_MAX &&
			  type->scale >= 0 && type->scale < DECIMAL_DIGITS_MAX;
	return is_decimal ? avro_print_decimal(p, bytes, (size_t)type->scale) : printer_base64(p, bytes);
}

bool avro_print_symbol(struct json_printer *p, const struct avro_type *wanted, const struct json_value *symbol)
{
	if (wanted && wanted->has_default_symbol && !json_set_find(&wanted->names, symbol, p->budget))
		symbol = json_value_member(wanted->source, SLICE("default"), p->budget);
	return symbol && printer_text(p, json_value_text(symbol));
}

static bool avro_print_blocks(struct avro_reader *reader, const struct avro_type *type, const struct avro_type *wanted,
	struct json_printer *p)
{
	bool is_map = type->kind == AVRO_MAP;
	int64_t count, size;
	struct slice key;
	if (!printer_raw(p, is_map ? SLICE("{") : SLICE("["))) return false;
	while (avro_read_integer(reader, 64, &count)) {
		if (count == 0) return printer_raw(p, is_map ? SLICE("}") : SLICE("]"));
		if (count < 0 && !avro_read_integer(reader, 64, &size)) return false;
		for (int64_t left = count < 0 ? -count : count; left > 0; left--) {
			bool has_begun =
				is_map ? avro_read_sized(reader, &key) && printer_key(p, key) : printer_separate(p);
			if (!has_begun || !avro_print_value(reader, type->element, wanted ? wanted->element : NULL, p))
				return false;
		}
	}
	return false;
}

static bool avro_print_record(struct avro_reader *reader, const struct avro_type *type, struct json_printer *p)
{
	if (!printer_raw(p, SLICE("{"))) return false;
	for (const struct avro_field *field = type->fields; field < type->fields + type->count; field++)
		if (!printer_key(p, json_value_text(field->name)) || !avro_print_value(reader, field->type, NULL, p))
			return false;
	return printer_raw(p, SLICE("}"));
}

/* Prints the fields of `wanted`, from a record that another version has written. */
static bool avro_print_resolved(struct avro_reader *reader, const struct avro_type *type,
	const struct avro_type *wanted, struct json_printer *p)
{
	struct slice *starts = mem_alloc((type->count + 1) * sizeof *starts);
	bool is_good = printer_raw(p, SLICE("{"));
	for (uint32_t i = 0; is_good && i < type->count; i++) {
		starts[i] = reader->rest;
		is_good = avro_read_value(reader, type->fields[i].type);
	}
	const struct slice end = reader->rest;
	for (uint32_t i = 0; is_good && i < wanted->count; i++) {
		const struct avro_field *field = &wanted->fields[i],
					*written = avro_written_field(type, field, p->budget);
		if (!written && !field->default_value) continue;
		if (written) reader->rest = starts[written - type->fields];
		is_good = printer_key(p, json_value_text(field->name)) &&
			  (written ? avro_print_value(reader, written->type, field->type, p)
				   : avro_print_json(field->type, NULL, field->default_value, p));
	}
	reader->rest = end;
	mem_free(starts);
	return is_good && printer_raw(p, SLICE("}"));
}

static bool avro_print_value(struct avro_reader *reader, const struct avro_type *type, const struct avro_type *wanted,
	struct json_printer *p)
{
	int64_t integer;
	struct slice bytes;
	if (wanted && type->kind != AVRO_UNION) wanted = avro_reading_type(type, wanted, p->budget);
	switch (type->kind) {
	case AVRO_NULL: return printer_raw(p, SLICE("null"));
	case AVRO_BOOLEAN:
		return avro_read_bytes(reader, 1, &bytes) &&
		       printer_raw(p, bytes.p[0] ? SLICE("true") : SLICE("false"));
	case AVRO_INT:
	case AVRO_LONG:
		printer_hint(p, avro_hint_of(type, wanted));
		return avro_read_integer(reader, 64, &integer) && printer_integer(p, (uint64_t)integer, true);
	case AVRO_FLOAT: return avro_read_bytes(reader, 4, &bytes) && printer_real(p, bytes);
	case AVRO_DOUBLE: return avro_read_bytes(reader, 8, &bytes) && printer_real(p, bytes);
	case AVRO_BYTES:
	case AVRO_STRING: return avro_read_sized(reader, &bytes) && avro_print_bytes(p, type, wanted, bytes);
	case AVRO_FIXED:
		return avro_read_bytes(reader, type->count, &bytes) && avro_print_bytes(p, type, wanted, bytes);
	case AVRO_ENUM:
		return avro_read_index(reader, type, &integer) && avro_print_symbol(p, wanted, type->symbols + integer);
	case AVRO_UNION:
		return avro_read_index(reader, type, &integer) &&
		       avro_print_value(reader, type->branches[integer], wanted, p);
	case AVRO_ARRAY:
	case AVRO_MAP: return avro_print_blocks(reader, type, wanted, p);
	case AVRO_RECORD:
		return wanted ? avro_print_resolved(reader, type, wanted, p) : avro_print_record(reader, type, p);
	}
	UNREACHABLE();
}

bool avro_print_binary(const struct avro_type *type, const struct avro_type *wanted, struct slice document,
	struct json_printer *printer)
{
	struct schema_error ignored;
	schema_error_clear(&ignored);
	struct avro_reader reader = {
		.rest = document, .budget = printer->budget, .error = &ignored, .values_left = UINT64_MAX
	};
	return avro_print_value(&reader, type, wanted, printer);
}
