/* SPDX-License-Identifier: Apache-2.0 */
/* The functions with a regular expression. A text that is not UTF-8 has the wrong type for them. */
#include "expr_internal.h"

static bool pattern_start(struct regex_match *match, struct slice text, struct expr_input *in)
{
	uint8_t bits = 0;
	for (size_t i = 0; i < text.n; i++) bits |= text.p[i];
	*match = (struct regex_match) { .subject = text.n ? text : SLICE(""), .is_ascii = bits < 0x80 };
	if (match->is_ascii || utf8_is_valid(text)) return true;
	if (input_has_checks(in)) (void)input_mismatch(in, "a regular expression needs text in UTF-8");
	return false;
}

/* A search that is given up uses up the budget, so it never counts as one without a match. */
static bool pattern_find(const struct regex *regex, struct regex_match *match, struct expr_input *in)
{
	const enum regex_result result = regex_find(regex, &in->matcher, match, &in->budget);
	if (result == REGEX_UNDECIDED) in->budget.left = -1;
	return result == REGEX_MATCH;
}

static struct expr_value call_regexp_like(const struct expr_value *a, struct expr_input *in)
{
	struct regex_match match;
	return pattern_start(&match, a[0].text, in) ? value_of_bool(pattern_find(a[1].regex, &match, in)) : VALUE_NULL;
}

static struct expr_value call_regexp_extract(const struct expr_value *a, struct expr_input *in)
{
	struct regex_match match;
	int32_t group = 0;
	if ((a[2].type != TYPE_NULL && !number_to_i32(a[2].text, &group)) || group < 0 || group > REGEX_GROUPS_MAX)
		return input_reject(in, "regexp_extract() needs a group from 0 to 9");
	if (!pattern_start(&match, a[0].text, in)) return VALUE_NULL;
	if (!pattern_find(a[1].regex, &match, in) || !match.groups[group].p) return VALUE_NULL;
	return value_of_text(TYPE_UNTYPED, match.groups[group]);
}

/* \0 to \9 stand for groups, and two backslashes for one. */
static void replacement_print(struct buf *to, struct slice text, const struct regex_match *match, struct expr_input *in)
{
	enum { PART_WORK = 10 };
	for (size_t at = 0; at < text.n; at++) {
		const uint8_t escaped = text.p[at] == '\\' && at + 1 < text.n ? text.p[at + 1] : 0;
		const bool is_group = escaped >= '0' && escaped <= '9';
		const struct slice part = is_group ? match->groups[escaped - '0'] : slice_of(text.p + at, 1);
		if (!input_spend(in, PART_WORK + part.n)) return;
		buf_append_slice(to, part);
		at += is_group || escaped == '\\';
	}
}

static struct expr_value call_regexp_replace(const struct expr_value *a, struct expr_input *in)
{
	struct regex_match match;
	struct buf replaced = { 0 };
	size_t copied = 0;
	if (!pattern_start(&match, a[0].text, in)) return VALUE_NULL;
	const struct slice text = match.subject;
	while (pattern_find(a[1].regex, &match, in)) {
		const size_t start = (size_t)(match.groups[0].p - text.p);
		ASSERT(start >= copied);
		buf_append(&replaced, text.p + copied, start - copied);
		replacement_print(&replaced, a[2].text, &match, in);
		match.from = copied = start + match.groups[0].n;
		if (start == text.n) break;
		if (copied == start) match.from += utf8_sequence_bytes(text.p + start, text.n - start);
	}
	buf_append_slice(&replaced, slice_from(text, copied));
	const struct expr_value v = input_copy(in, TYPE_STRING, buf_slice(&replaced));
	buf_deinit(&replaced);
	return v;
}

const struct expr_function expr_pattern_functions[] = {
	{ "regexp_extract", "tpN", TYPES_SCALAR, call_regexp_extract, 0 },
	{ "regexp_like", "tp", TYPES_BOOLEAN, call_regexp_like, 0 },
	{ "regexp_replace", "tpt", TYPES_STRING, call_regexp_replace, 0 },
	{ 0 },
};
