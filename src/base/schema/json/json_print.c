/* SPDX-License-Identifier: Apache-2.0 */
/* Prints the values of a decoded document as JSON. */
#include "json/json_print.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { COST_PRINTED_VALUE = 40, COST_REAL = 3000, COST_SHORT_REAL = 100 };

/* Charges the bytes from `before` on. */
static bool printer_charge(struct json_printer *p, size_t before)
{
	return schema_budget_spend(p->budget, COST_PRINTED_VALUE + PRINTER_BYTE_COST * (p->out->n - before)) &&
	       !printer_is_full(p);
}

/* Returns the part of `bytes` that can still change the first `end` bytes of the output. */
static struct slice printer_cut(const struct json_printer *p, struct slice bytes)
{
	size_t room = p->end - size_min(p->end, p->out->n);
	return room < bytes.n ? slice_first(bytes, room + UTF8_BYTES_MAX) : bytes;
}

bool printer_raw(struct json_printer *p, struct slice json)
{
	size_t before = p->out->n;
	buf_append_slice(p->out, printer_cut(p, json));
	return printer_charge(p, before);
}

bool printer_separate(struct json_printer *p)
{
	uint8_t last = p->out->p[p->out->n - 1];
	return last == '{' || last == '[' || printer_raw(p, SLICE(","));
}

bool printer_text(struct json_printer *p, struct slice text)
{
	size_t before = p->out->n;
	buf_append_byte(p->out, '"');
	for (text = printer_cut(p, text); text.n > 0;) {
		uint32_t rune;
		size_t n = utf8_next(text, &rune);
		if (n == 0) {
			buf_append_str(p->out, "\\ufffd");
		} else if (rune < 0x20) {
			buf_append_str(p->out, "\\u00");
			hex_encode(p->out, slice_first(text, 1));
		} else {
			if (rune == '"' || rune == '\\') buf_append_byte(p->out, '\\');
			buf_append(p->out, text.p, n);
		}
		text = slice_from(text, n ? n : 1);
	}
	buf_append_byte(p->out, '"');
	return printer_charge(p, before);
}

bool printer_key(struct json_printer *p, struct slice name)
{
	return printer_separate(p) && printer_text(p, name) && printer_raw(p, SLICE(":"));
}

bool printer_base64(struct json_printer *p, struct slice bytes)
{
	size_t before = p->out->n;
	buf_append_byte(p->out, '"');
	base64_encode(p->out, printer_cut(p, bytes));
	buf_append_byte(p->out, '"');
	return printer_charge(p, before);
}

bool printer_value(struct json_printer *p, const struct json_value *value)
{
	if (value->kind == KIND_NULL) return printer_raw(p, SLICE("null"));
	if (value->kind == KIND_BOOLEAN) return printer_raw(p, value->size ? SLICE("true") : SLICE("false"));
	if (value->kind == KIND_STRING) return printer_text(p, json_value_text(value));
	if (value->kind < KIND_ARRAY) return printer_raw(p, json_value_text(value));
	const bool is_object = value->kind == KIND_OBJECT;
	if (!printer_raw(p, is_object ? SLICE("{") : SLICE("["))) return false;
	for (const struct json_value *at = value + 1; at != json_value_end(value); at = json_value_end(at + is_object))
		if (!(is_object ? printer_key(p, json_value_text(at)) : printer_separate(p)) ||
			!printer_value(p, at + is_object))
			return false;
	return printer_raw(p, is_object ? SLICE("}") : SLICE("]"));
}

bool printer_integer(struct json_printer *p, uint64_t bits, bool is_signed)
{
	size_t before = p->out->n;
	bool is_negative = is_signed && bits >> 63;
	if (is_negative) buf_append_byte(p->out, '-');
	buf_append_u64(p->out, is_negative ? 0 - bits : bits);
	return printer_charge(p, before);
}

/* Returns the text of a value that has at most 15 digits and 20 places, at the end of `space`; else an empty one. Such
 * digits and powers of ten are exact, so their quotient is rounded as strtod rounds the text. */
static struct slice real_short_text(double value, bool is_single, char *space, size_t size)
{
	const double magnitude = fabs(value);
	double power = 1;
	for (int places = 0; places <= 20 && magnitude * power < 1e15; places++) {
		uint64_t digits = ((uint64_t)(2 * magnitude * power) + 1) / 2;
		const double quotient = (double)digits / power;
		power *= 10;
		if ((is_single ? (double)(float)quotient : quotient) != magnitude) continue;
		size_t at = size;
		for (int i = 0; i <= places || digits; i++, digits /= 10) {
			if (i && i == places) space[--at] = '.';
			space[--at] = (char)('0' + digits % 10);
		}
		if (value < 0) space[--at] = '-';
		return slice_of(space + at, size - at);
	}
	return SLICE_NULL;
}

bool printer_real(struct json_printer *p, struct slice bytes)
{
	bool is_single = bytes.n == sizeof(float);
	uint32_t single_bits = le32_get(bytes.p);
	uint64_t double_bits = is_single ? 0 : le64_get(bytes.p);
	float single;
	double value;
	char text[40];
	memcpy(&single, &single_bits, sizeof single);
	memcpy(&value, &double_bits, sizeof value);
	if (is_single) value = single;
	if (isnan(value)) return printer_text(p, SLICE("NaN"));
	if (isinf(value)) return printer_text(p, value > 0 ? SLICE("Infinity") : SLICE("-Infinity"));
	const struct slice quick =
		p->is_for_program ? real_short_text(value, is_single, text, sizeof text) : SLICE_NULL;
	if (quick.n) return schema_budget_spend(p->budget, COST_SHORT_REAL) && printer_raw(p, quick);
	const uint64_t cost =
		p->is_for_program && fabs(value) > 1e-20 && fabs(value) < 1e20 ? COST_REAL / 4 : COST_REAL;
	for (int digits = is_single ? 6 : 15; digits <= 17; digits++) {
		if (!schema_budget_spend(p->budget, cost)) return false;
		(void)snprintf(text, sizeof text, "%.*g", digits, value);
		if (is_single ? strtof(text, NULL) == single : strtod(text, NULL) == value) break;
	}
	return printer_raw(p, slice_of_str(text));
}
