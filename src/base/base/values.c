/* SPDX-License-Identifier: Apache-2.0 */
/* Sizes and durations, as users type and read them. */
#include "thebes/base/values.h"

enum { FRACTION_DIGITS_MAX = 6 };

static bool value_is_numeral(uint8_t c) { return (c >= '0' && c <= '9') || c == '.'; }

/* Returns the length of the number at the start of the text. */
static size_t value_number_length(struct slice text)
{
	size_t n = 0;
	while (n < text.n && value_is_numeral(text.p[n])) n++;
	return n;
}

/* ---- sizes ---- */

/* Returns the bytes of a unit: K and KB are 1000, Ki and KiB are 1024. Returns 0 for an unknown unit. */
static uint64_t value_size_unit(struct slice unit)
{
	static const char letters[] = "kmgt";
	if (unit.n && (unit.p[unit.n - 1] | 0x20) == 'b') unit.n--;
	if (unit.n == 0) return 1;
	const char *letter = strchr(letters, unit.p[0] | 0x20);
	bool is_binary = slice_eq_nocase(slice_from(unit, 1), SLICE("i"));
	if (!letter || (unit.n > 1 && !is_binary)) return 0;
	uint64_t bytes = 1;
	for (const char *at = letters; at <= letter; at++) bytes *= is_binary ? 1024 : 1000;
	return bytes;
}

bool value_parse_size(struct slice text, uint64_t *bytes)
{
	struct slice number = slice_first(text, value_number_length(text)), rest = slice_from(text, number.n);
	if (rest.n > 1 && rest.p[0] == ' ') rest = slice_from(rest, 1);
	uint64_t unit = value_size_unit(rest), whole, fraction = 0, scale = 1;
	ptrdiff_t dot = slice_find(number, '.');
	if (dot >= 0) {
		struct slice digits = slice_from(number, (size_t)dot + 1);
		if (unit == 1 || digits.n > FRACTION_DIGITS_MAX || slice_to_u64(digits, &fraction) != OK) return false;
		for (size_t i = 0; i < digits.n; i++) scale *= 10;
		number.n = (size_t)dot;
	}
	if (unit == 0 || slice_to_u64(number, &whole) != OK) return false;
	uint64_t part = fraction * unit / scale;
	if (whole > (UINT64_MAX - part) / unit) return false;
	*bytes = whole * unit + part;
	return true;
}

/* ---- durations ---- */

bool value_parse_duration(struct slice text, uint64_t *ns)
{
	int64_t parsed = 0;
	const bool is_valid = duration_parse(text, &parsed) == OK && parsed >= 0;
	*ns = is_valid ? (uint64_t)parsed : 0;
	return is_valid;
}

void value_print_duration(struct buf *to, uint64_t ns)
{
	static const struct {
		char letter;
		uint64_t seconds;
	} units[] = { { 'd', 86400 }, { 'h', 3600 }, { 'm', 60 } };
	size_t before = to->n;
	for (size_t i = 0; i < COUNT_OF(units); i++) {
		uint64_t count = ns / SECONDS(units[i].seconds);
		if (count) buf_printf(to, "%llu%c", (unsigned long long)count, units[i].letter);
		ns %= SECONDS(units[i].seconds);
	}
	if (ns || to->n == before) duration_print(to, (int64_t)ns);
}

bool value_next_item(struct slice *list, struct slice *item)
{
	if (list->n == 0) return false;
	ptrdiff_t comma = slice_find(*list, ',');
	*item = comma < 0 ? *list : slice_first(*list, (size_t)comma);
	*list = slice_from(*list, item->n + 1);
	while (item->n && item->p[0] == ' ') *item = slice_from(*item, 1);
	while (item->n && item->p[item->n - 1] == ' ') item->n--;
	return true;
}
