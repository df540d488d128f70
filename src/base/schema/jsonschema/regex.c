/* SPDX-License-Identifier: Apache-2.0 */
/* Compiles and runs regular expressions, and charges their work to the budget.
 *
 * The match limit of PCRE2 does not bound the time: it starts anew at each position of the subject, and does not
 * count the characters that a repeat scans. So PCRE2 calls regex_on_step before each item of the pattern, and that
 * function charges the step, and the characters that the previous item consumed. */
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "jsonschema/regex.h"

enum {
	COST_SEARCH = 80,
	COST_REGEX_STEP = 20,
	COST_REGEX_BYTE = 3,
	COST_COMPILE = 10 * 1000,
	COST_PATTERN_BYTE = 300,
	COST_CODE_BYTE = 20,
	COST_CASELESS_RANGE = 15 * 1000 * 1000, /* PCRE2 looks up the other case of each character in the range */
	MATCHER_KEEP_BYTES = 20 * 1024,         /* the memory for backtracking that PCRE2 begins with */
};

/* An item of the pattern: a character, class or bracket, with its quantifier. */
struct regex_item {
	uint16_t byte_cost[2]; /* for a subject that is not ASCII, and for one that is */
	uint16_t repeat_min;   /* the item may scan this many characters and then fail */
	uint16_t skip_cost;    /* at a bracket or bar, PCRE2 may skip all alternatives one by one */
	bool is_repeated, is_backreference;
};

struct regex {
	pcre2_code *code;         /* owned */
	struct regex_item *items; /* owned; indexed by the offset in the translated pattern */
	uint64_t step_cost;
};

struct regex_matcher {
	pcre2_match_data *data;       /* owned; holds the memory for backtracking */
	pcre2_match_context *context; /* owned */
	/* The running search. */
	const struct regex *regex;
	struct schema_budget *budget;
	bool is_ascii, has_grown;
	size_t position;
	uint64_t byte_cost; /* of the previous item */
};

static bool regex_text_contains(struct slice text, const char *part)
{
	return text.n > 0 && memmem(text.p, text.n, part, strlen(part));
}

/* Returns n if the item ends with {n}, {n,} or {n,m}; otherwise 0. */
static uint16_t regex_repeat_min(struct slice item)
{
	const uint8_t *brace = memrchr(item.p, '{', item.n);
	if (!brace || (brace - item.p == 2 && slice_has_prefix(item, SLICE("\\u")))) return 0;
	uint64_t n = 0;
	for (const uint8_t *p = brace + 1; p < item.p + item.n && *p >= '0' && *p <= '9'; p++)
		n = u64_min(n * 10 + (uint64_t)(*p - '0'), UINT16_MAX);
	return (uint16_t)n;
}

struct regex_scan {
	struct regex *regex;
	struct slice pattern;
	size_t bar_count;
};

static int regex_on_item(pcre2_callout_enumerate_block *block, void *arg)
{
	struct regex_scan *scan = arg;
	struct regex_item *item = &scan->regex->items[block->pattern_position];
	if (item->byte_cost[0]) return 0; /* a copy, in a group with a count */
	struct slice text = slice_first(slice_from(scan->pattern, block->pattern_position), block->next_item_length);
	item->byte_cost[0] = item->byte_cost[1] = COST_REGEX_BYTE;
	if (text.n == 0) return 0;
	/* A class has a bitmap for ASCII. Other characters and properties are searched in a list. */
	item->byte_cost[0] = (uint16_t)u64_min(COST_REGEX_BYTE + text.n / 2, UINT16_MAX);
	if (regex_text_contains(text, "\\p") || regex_text_contains(text, "\\P"))
		item->byte_cost[0] = item->byte_cost[1] = (uint16_t)u64_min(COST_REGEX_BYTE + 2 * text.n, UINT16_MAX);
	if (text.p[0] == '(' || text.p[0] == '|') item->skip_cost = (uint16_t)(2 * scan->bar_count);
	item->repeat_min = text.p[0] == ')' ? 0 : regex_repeat_min(text);
	item->is_repeated = text.n > 1 && slice_find(SLICE("*+?}"), text.p[text.n - 1]) >= 0;
	item->is_backreference = slice_has_prefix(text, SLICE("(?P=")) ||
				 (text.n > 1 && text.p[0] == '\\' && slice_find(SLICE("k123456789"), text.p[1]) >= 0);
	return 0;
}

static pcre2_code *regex_compile_with(
	struct regex_translation *translation, uint32_t options, struct schema_error *error)
{
	options |= PCRE2_UTF | PCRE2_DOLLAR_ENDONLY | PCRE2_MATCH_UNSET_BACKREF | PCRE2_ALLOW_EMPTY_CLASS |
		   PCRE2_NEVER_BACKSLASH_C | PCRE2_AUTO_CALLOUT;
	if (!translation->has_backreference && !translation->is_capturing) options |= PCRE2_NO_AUTO_CAPTURE;
	pcre2_compile_context *context = pcre2_compile_context_create(NULL);
	ASSERT(context);
	pcre2_set_compile_extra_options(context, PCRE2_EXTRA_ALT_BSUX | PCRE2_EXTRA_ALLOW_SURROGATE_ESCAPES);
	pcre2_set_parens_nest_limit(context, 50);
	int status;
	PCRE2_SIZE offset;
	pcre2_code *code = pcre2_compile(
		(PCRE2_SPTR)buf_str(&translation->text), translation->text.n, options, &status, &offset, context);
	pcre2_compile_context_free(context);
	if (code) return code;
	PCRE2_UCHAR message[160];
	pcre2_get_error_message(status, message, sizeof message);
	schema_error_set(error, "invalid regular expression: %s", (const char *)message);
	return NULL;
}

/* At each start, PCRE2 looks ahead for the last literal character of the pattern. If it may have two cases, that can
 * scan the whole subject each time, without a step. Such patterns are compiled without this optimisation. */
static pcre2_code *regex_compile(struct regex_translation *translation, struct schema_error *error)
{
	pcre2_code *code = regex_compile_with(translation, 0, error);
	if (!code) return NULL;
	uint32_t options = 0, last = 0;
	pcre2_pattern_info(code, PCRE2_INFO_ALLOPTIONS, &options);
	pcre2_pattern_info(code, PCRE2_INFO_LASTCODEUNIT, &last);
	if (options & PCRE2_ANCHORED || last < 'A') return code;
	pcre2_code_free(code);
	return regex_compile_with(translation, PCRE2_NO_START_OPTIMIZE, error);
}

static struct regex *regex_of_code(pcre2_code *code, struct slice pattern, struct schema_budget *budget)
{
	size_t code_bytes = 0, frame_bytes = 0;
	uint32_t lookbehind = 0;
	pcre2_pattern_info(code, PCRE2_INFO_SIZE, &code_bytes);
	pcre2_pattern_info(code, PCRE2_INFO_FRAMESIZE, &frame_bytes);
	pcre2_pattern_info(code, PCRE2_INFO_MAXLOOKBEHIND, &lookbehind);
	struct regex *regex = NEW(struct regex);
	regex->code = code;
	regex->items = mem_zalloc((pattern.n + 1) * sizeof *regex->items);
	regex->step_cost = COST_REGEX_STEP + frame_bytes / 16 + 2 * (uint64_t)lookbehind;
	struct regex_scan scan = { regex, pattern, 0 };
	for (size_t i = 0; i < pattern.n; i++) scan.bar_count += pattern.p[i] == '|';
	pcre2_callout_enumerate(code, regex_on_item, &scan);
	if (schema_budget_spend(budget, COST_CODE_BYTE * (uint64_t)code_bytes)) return regex;
	regex_free(regex);
	return NULL;
}

static struct regex *regex_make(
	struct slice pattern, bool is_capturing, struct schema_budget *budget, struct schema_error *error)
{
	if (pattern.n > REGEX_BYTES_MAX) {
		schema_error_set(error, "the regular expression is longer than %d bytes", REGEX_BYTES_MAX);
		return NULL;
	}
	struct regex_translation translation = { 0 };
	translation.is_capturing = is_capturing;
	pcre2_code *code = NULL;
	if (regex_translate(pattern, &translation, error) &&
		schema_budget_spend(budget, COST_COMPILE + COST_PATTERN_BYTE * translation.text.n +
						    COST_CASELESS_RANGE * translation.caseless_range_count))
		code = regex_compile(&translation, error);
	struct regex *regex = code ? regex_of_code(code, buf_slice(&translation.text), budget) : NULL;
	buf_deinit(&translation.text);
	return regex;
}

struct regex *regex_new(struct slice pattern, struct schema_budget *budget, struct schema_error *error)
{
	return regex_make(pattern, false, budget, error);
}

struct regex *regex_new_capturing(struct slice pattern, struct schema_budget *budget, struct schema_error *error)
{
	return regex_make(pattern, true, budget, error);
}

void regex_free(struct regex *regex)
{
	pcre2_code_free(regex->code);
	mem_free(regex->items);
	mem_free(regex);
}

static int regex_on_step(pcre2_callout_block *block, void *arg)
{
	struct regex_matcher *matcher = arg;
	const struct regex_item *item = &matcher->regex->items[block->pattern_position];
	size_t position = block->current_position, remaining = block->subject_length - position;
	uint64_t byte_cost = item->byte_cost[matcher->is_ascii], cost = matcher->regex->step_cost + item->skip_cost;
	if (position > matcher->position) cost += (position - matcher->position) * matcher->byte_cost;
	/* An item that fails does not advance, so the most that it can scan in vain is charged beforehand. */
	cost += byte_cost * (item->is_backreference ? remaining : size_min(item->repeat_min + 1u, remaining));
	matcher->position = position;
	matcher->byte_cost = byte_cost;
	if (!schema_budget_spend(matcher->budget, cost)) return PCRE2_ERROR_CALLOUT;
	/* A scan cannot be interrupted, so it begins only if the budget covers the rest of the subject. */
	if (item->is_repeated && remaining * byte_cost > (uint64_t)matcher->budget->left) {
		matcher->budget->left = -1;
		return PCRE2_ERROR_CALLOUT;
	}
	return 0;
}

/* Charges the memory that backtracking needs beyond the start: touching new pages takes time. */
static void *regex_on_alloc(size_t bytes, void *arg)
{
	struct regex_matcher *matcher = arg;
	if (bytes > MATCHER_KEEP_BYTES) {
		matcher->has_grown = true;
		if (!schema_budget_spend(matcher->budget, bytes)) return NULL;
	}
	return mem_alloc(bytes);
}

static void regex_on_free(void *memory, void *arg)
{
	(void)arg;
	mem_free(memory);
}

static struct regex_matcher *regex_matcher_new(void)
{
	struct regex_matcher *matcher = NEW(struct regex_matcher);
	pcre2_general_context *allocator = pcre2_general_context_create(regex_on_alloc, regex_on_free, matcher);
	matcher->data = pcre2_match_data_create(REGEX_GROUPS_MAX + 1, allocator);
	matcher->context = pcre2_match_context_create(allocator);
	pcre2_general_context_free(allocator);
	pcre2_set_callout(matcher->context, regex_on_step, matcher);
	pcre2_set_match_limit(matcher->context, UINT32_MAX);
	pcre2_set_heap_limit(matcher->context, REGEX_MATCH_MEMORY_KIB_MAX);
	return matcher;
}

void regex_matcher_free(struct regex_matcher *matcher)
{
	if (!matcher) return;
	pcre2_match_data_free(matcher->data);
	pcre2_match_context_free(matcher->context);
	mem_free(matcher);
}

/* `count` is the result of pcre2_match: 0 if there are more groups than places. */
static void regex_take_groups(struct regex_match *match, pcre2_match_data *data, size_t count)
{
	const PCRE2_SIZE *pair = pcre2_get_ovector_pointer(data);
	for (size_t i = 0; i <= REGEX_GROUPS_MAX; i++, pair += 2) {
		bool is_set = (count == 0 || i < count) && pair[0] != PCRE2_UNSET;
		match->groups[i] = is_set ? slice_of(match->subject.p + pair[0], pair[1] - pair[0]) : SLICE_NULL;
	}
}

/* `match` may be NULL. */
static enum regex_result regex_run(const struct regex *regex, struct regex_matcher **matcher, struct slice subject,
	bool is_ascii, struct regex_match *match, struct schema_budget *budget)
{
	if (!*matcher) *matcher = regex_matcher_new();
	struct regex_matcher *search = *matcher;
	search->regex = regex;
	search->budget = budget;
	search->is_ascii = is_ascii;
	search->position = match ? match->from : 0;
	search->byte_cost = 0;
	int status = pcre2_match(
		regex->code, subject.p, subject.n, search->position, PCRE2_NO_UTF_CHECK, search->data, search->context);
	if (match && status >= 0) regex_take_groups(match, search->data, (size_t)status);
	/* Each search begins with the same memory, so that its work does not depend on earlier searches. */
	if (search->has_grown) {
		regex_matcher_free(search);
		*matcher = NULL;
	}
	if (status >= 0) return REGEX_MATCH;
	return status == PCRE2_ERROR_NOMATCH ? REGEX_NO_MATCH : REGEX_UNDECIDED;
}

enum regex_result regex_search(const struct regex *regex, struct regex_matcher **matcher, struct slice subject,
	bool is_ascii, struct schema_budget *budget)
{
	if (!schema_budget_spend(budget, COST_SEARCH + subject.n)) return REGEX_UNDECIDED;
	return regex_run(regex, matcher, subject, is_ascii, NULL, budget);
}

/* For a first letter with two cases, PCRE2 may run memchr over the whole rest. */
enum regex_result regex_find(const struct regex *regex, struct regex_matcher **matcher, struct regex_match *match,
	struct schema_budget *budget)
{
	ASSERT(match->subject.p && match->from <= match->subject.n);
	if (!schema_budget_spend(budget, COST_SEARCH + (match->subject.n - match->from) / 32)) return REGEX_UNDECIDED;
	return regex_run(regex, matcher, match->subject, match->is_ascii, match, budget);
}
