/* SPDX-License-Identifier: Apache-2.0 */
/* The JSON parser: one pass, no recursion, no allocation per value. */
#include "schema_impl.h"

enum {
	COST_BYTE = 2,
	COST_PARSED_VALUE = 20,
	COST_SET_SLOT = 30,
	KEYS_COMPARED_IN_PAIRS = 16, /* larger objects are checked for duplicate keys with a set */
	TAPE_KEEP_BYTES = 1024 * 1024,
};

struct json_parser {
	struct json_tape *tape;
	const uint8_t *start, *p, *end;
	struct schema_budget *budget;
	struct schema_error *error;
	uint32_t depth;
	uint32_t open[JSON_DEPTH_MAX]; /* places on the tape of the arrays and objects that are not closed */
};

/* Returns the cause of a failure that an editor does not show as one, or NULL. */
static const char *json_parser_hidden_cause(const struct json_parser *parser)
{
	struct slice text = slice_of(parser->start, (size_t)(parser->end - parser->start));
	struct slice rest = slice_from(text, (size_t)(parser->p - parser->start));
	if (rest.n == 0) return "the text ends too early";
	if (slice_has_prefix(text, SLICE("\xff\xfe")) || slice_has_prefix(text, SLICE("\xfe\xff")))
		return "the text is UTF-16 or UTF-32, not UTF-8";
	if (slice_has_prefix(rest, SLICE("\xef\xbb\xbf"))) return "JSON does not allow a byte order mark";
	if (slice_has_prefix(rest, SLICE("//")) || slice_has_prefix(rest, SLICE("/*")))
		return "JSON does not allow comments";
	return NULL;
}

static bool json_parser_fail(struct json_parser *parser, const char *problem)
{
	const char *cause = json_parser_hidden_cause(parser);
	/* Until level 11: the command of 0.7.0 searches this text. */
	return schema_error_set(parser->error, "invalid JSON at byte %zu: %s", (size_t)(parser->p - parser->start),
		cause ? cause : problem);
}

/* Skips white space. Returns the next byte, or 0 at the end. */
static inline uint8_t json_parser_peek(struct json_parser *parser)
{
	for (; parser->p < parser->end; parser->p++) {
		uint8_t c = *parser->p;
		if (c > ' ' || (c != ' ' && c != '\n' && c != '\r' && c != '\t')) return c;
	}
	return 0;
}

static bool json_parser_grow(struct json_parser *parser)
{
	struct json_tape *tape = parser->tape;
	if (tape->capacity == JSON_VALUES_MAX)
		return schema_error_set(parser->error, "the JSON text has more than %d values", JSON_VALUES_MAX);
	tape->capacity = (uint32_t)u64_min(u64_max(2 * (uint64_t)tape->capacity, 64), JSON_VALUES_MAX);
	tape->values = mem_realloc(tape->values, tape->capacity * sizeof *tape->values);
	return true;
}

/* Appends a zeroed value, which is valid until the next call. */
static inline struct json_value *json_parser_push(struct json_parser *parser)
{
	struct json_tape *tape = parser->tape;
	if (!schema_budget_spend(parser->budget, COST_PARSED_VALUE)) return NULL;
	if (tape->count == tape->capacity && !json_parser_grow(parser)) return NULL;
	return memset(&tape->values[tape->count++], 0, sizeof *tape->values);
}

/* ---- strings ---- */

/* Returns the first byte that is a quote, a backslash, a control character or not ASCII; or `end`. */
static inline const uint8_t *json_skip_plain(const uint8_t *p, const uint8_t *end)
{
#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
	const uint64_t ones = 0x0101010101010101;
	for (; end - p >= 8; p += 8) {
		uint64_t word;
		memcpy(&word, p, 8);
		/* A borrow can flag a plain byte, but only after a byte that is rightly flagged. */
		uint64_t flags =
			word | (word - ones * ' ') | ((word ^ ones * '"') - ones) | ((word ^ ones * '\\') - ones);
		flags &= ones * 0x80;
		if (flags) return p + __builtin_ctzll(flags) / 8;
	}
#endif
	while (p < end && *p >= ' ' && *p < 0x80 && *p != '"' && *p != '\\') p++;
	return p;
}

/* Reads "\uXXXX". */
static bool json_parser_code_unit(struct json_parser *parser, uint32_t *unit)
{
	if (parser->end - parser->p < 6 || parser->p[0] != '\\' || parser->p[1] != 'u') return false;
	*unit = 0;
	for (int i = 2; i < 6; i++) {
		int digit = hex_digit_value(parser->p[i]);
		if (digit < 0) return false;
		*unit = *unit << 4 | (uint32_t)digit;
	}
	parser->p += 6;
	return true;
}

static bool json_parser_escape(struct json_parser *parser, struct json_value *value)
{
	static const uint8_t escapes[128] = { ['"'] = '"',
		['\\'] = '\\',
		['/'] = '/',
		['b'] = '\b',
		['f'] = '\f',
		['n'] = '\n',
		['r'] = '\r',
		['t'] = '\t' };
	uint8_t letter = parser->end - parser->p > 1 ? parser->p[1] : 0;
	uint32_t code = letter < 0x80 ? escapes[letter] : 0, low;
	if (code)
		parser->p += 2;
	else if (!json_parser_code_unit(parser, &code))
		return json_parser_fail(parser, "invalid escape");
	if (code >= 0xd800 && code <= 0xdfff) {
		if (code >= 0xdc00 || !json_parser_code_unit(parser, &low) || low < 0xdc00 || low > 0xdfff)
			return json_parser_fail(parser, "a surrogate without its pair");
		code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
	}
	if (code >= 0x80) value->is_ascii = false;
	struct buf *strings = &parser->tape->strings;
	strings->n += utf8_encode(strings->p + strings->n, code);
	return true;
}

/* Advances to the next quote or backslash. */
static inline bool json_parser_characters(struct json_parser *parser, struct json_value *value)
{
	for (;;) {
		parser->p = json_skip_plain(parser->p, parser->end);
		if (parser->p == parser->end || *parser->p < ' ')
			return json_parser_fail(parser, "a control character in a string");
		if (*parser->p < 0x80) return true;
		value->is_ascii = false;
		do {
			size_t length = utf8_sequence_bytes(parser->p, (size_t)(parser->end - parser->p));
			if (length == 0) return json_parser_fail(parser, "invalid UTF-8");
			parser->p += length;
		} while (parser->p < parser->end && *parser->p >= 0x80);
	}
}

/* Continues a string at its first backslash, as a copy. */
static bool json_parser_unescape(struct json_parser *parser, struct json_value *value)
{
	struct buf *out = &parser->tape->strings;
	const uint8_t *from = value->text;
	/* Unescaping never lengthens a string, so this reservation is the only one and the copies never move. */
	if (out->n == 0) (void)buf_reserve(out, (size_t)(parser->end - from));
	value->text = out->p + out->n;
	for (;;) {
		memcpy(out->p + out->n, from, (size_t)(parser->p - from));
		out->n += (size_t)(parser->p - from);
		if (*parser->p == '"') break;
		if (!schema_budget_spend(parser->budget, COST_PARSED_VALUE / 2) || !json_parser_escape(parser, value))
			return false;
		from = parser->p;
		if (!json_parser_characters(parser, value)) return false;
	}
	value->size = (uint32_t)(out->p + out->n - value->text);
	parser->p++;
	return true;
}

static inline bool json_parser_string(struct json_parser *parser, struct json_value *value)
{
	value->kind = KIND_STRING;
	value->is_ascii = true;
	value->text = ++parser->p;
	if (!json_parser_characters(parser, value)) return false;
	if (*parser->p == '\\') return json_parser_unescape(parser, value);
	value->size = (uint32_t)(parser->p++ - value->text);
	return true;
}

/* ---- numbers and words ---- */

static inline bool json_parser_take(struct json_parser *parser, uint8_t c)
{
	if (parser->p == parser->end || *parser->p != c) return false;
	parser->p++;
	return true;
}

static inline size_t json_parser_digits(struct json_parser *parser)
{
	const uint8_t *from = parser->p, *p = from;
	while (p < parser->end && *p >= '0' && *p <= '9') p++;
	parser->p = p;
	return (size_t)(p - from);
}

static bool json_parser_number(struct json_parser *parser, struct json_value *value)
{
	value->text = parser->p;
	json_parser_take(parser, '-');
	if (!json_parser_take(parser, '0') && json_parser_digits(parser) == 0)
		return json_parser_fail(parser, "expected a value");
	const uint8_t *integer_end = parser->p;
	if (json_parser_take(parser, '.') && json_parser_digits(parser) == 0)
		return json_parser_fail(parser, "expected a digit");
	if (json_parser_take(parser, 'e') || json_parser_take(parser, 'E')) {
		if (!json_parser_take(parser, '-')) json_parser_take(parser, '+');
		size_t digits = json_parser_digits(parser);
		if (digits == 0) return json_parser_fail(parser, "expected a digit");
		if (digits > JSON_EXPONENT_DIGITS_MAX)
			return schema_error_set(
				parser->error, "a number's exponent has more than %d digits", JSON_EXPONENT_DIGITS_MAX);
	}
	if (parser->p - value->text > JSON_NUMBER_BYTES_MAX)
		return schema_error_set(parser->error, "a number has more than %d characters", JSON_NUMBER_BYTES_MAX);
	value->size = (uint32_t)(parser->p - value->text);
	value->kind = KIND_INTEGER;
	if (parser->p == integer_end) return true;
	struct json_decimal number = json_decimal_of(json_value_text(value));
	if (number.exponent < number.digit_count) value->kind = KIND_FRACTION;
	return schema_budget_spend(parser->budget, json_decimal_cost(value));
}

static inline bool json_parser_word(struct json_parser *parser, struct slice word)
{
	if (!slice_has_prefix(slice_of(parser->p, (size_t)(parser->end - parser->p)), word))
		return json_parser_fail(parser, "expected a value");
	parser->p += word.n;
	return true;
}

/* ---- arrays and objects ---- */

static const struct json_value *json_parser_find_duplicate(struct json_parser *parser, const struct json_value *object)
{
	if (object->size <= KEYS_COMPARED_IN_PAIRS) {
		const struct json_value *keys[KEYS_COMPARED_IN_PAIRS];
		size_t count = 0;
		JSON_EACH_KEY (key, object) {
			for (size_t i = 0; i < count; i++)
				if (keys[i]->hash == key->hash && json_value_equals(keys[i], key, parser->budget))
					return key;
			keys[count++] = key;
		}
		return NULL;
	}
	if (!schema_budget_spend(parser->budget, COST_SET_SLOT * (uint64_t)object->size)) return NULL;
	struct json_set set;
	json_set_init(&set, buf_reserve(&parser->tape->set_memory, json_set_bytes(object->size)), object->size);
	JSON_EACH_KEY (key, object)
		if (json_set_add(&set, key, parser->budget)) return key;
	return NULL;
}

static bool json_parser_close(struct json_parser *parser)
{
	uint32_t at = parser->open[--parser->depth];
	struct json_value *container = &parser->tape->values[at];
	container->span = parser->tape->count - at;
	if (container->kind == KIND_ARRAY) return true;
	/* Readers disagree on which of two members counts, so a validator cannot vouch for such an object. */
	const struct json_value *key = json_parser_find_duplicate(parser, container);
	if (key) return schema_error_set(parser->error, "an object has the key \"%.*s\" twice", JSON_FMT(key));
	return !schema_budget_is_spent(parser->budget);
}

static inline bool json_parser_key(struct json_parser *parser)
{
	if (json_parser_peek(parser) != '"') return json_parser_fail(parser, "expected a key in double quotes");
	struct json_value *key = json_parser_push(parser);
	if (!key || !json_parser_string(parser, key)) return false;
	key->hash = json_text_hash(json_value_text(key)) & 0xfffffff;
	if (json_parser_peek(parser) != ':') return json_parser_fail(parser, "expected ':'");
	parser->p++;
	return true;
}

/* Reads a scalar, or opens an array or object. */
static inline bool json_parser_value(struct json_parser *parser)
{
	uint8_t c = json_parser_peek(parser);
	struct json_value *value = json_parser_push(parser);
	if (!value) return false;
	switch (c) {
	case '"': return json_parser_string(parser, value);
	case 'n': return json_parser_word(parser, SLICE("null"));
	case 't':
	case 'f':
		value->kind = KIND_BOOLEAN;
		value->size = c == 't';
		return json_parser_word(parser, c == 't' ? SLICE("true") : SLICE("false"));
	case '[':
	case '{':
		if (parser->depth == JSON_DEPTH_MAX)
			return schema_error_set(
				parser->error, "the JSON text is nested more than %d levels deep", JSON_DEPTH_MAX);
		value->kind = c == '[' ? KIND_ARRAY : KIND_OBJECT;
		parser->open[parser->depth++] = parser->tape->count - 1;
		parser->p++;
		return true;
	default: return json_parser_number(parser, value);
	}
}

/* Reads up to the next value: closing brackets, a comma, a key. Stops when the root is complete. */
static inline bool json_parser_advance(struct json_parser *parser)
{
	while (parser->depth > 0) {
		struct json_value *container = &parser->tape->values[parser->open[parser->depth - 1]];
		bool is_array = container->kind == KIND_ARRAY;
		if (json_parser_peek(parser) == (is_array ? ']' : '}')) {
			parser->p++;
			if (!json_parser_close(parser)) return false;
			continue;
		}
		if (container->size++ > 0 && !json_parser_take(parser, ','))
			return json_parser_fail(parser, is_array ? "expected ',' or ']'" : "expected ',' or '}'");
		return is_array || json_parser_key(parser);
	}
	return true;
}

bool json_tape_parse(
	struct json_tape *tape, struct slice text, struct schema_budget *budget, struct schema_error *error)
{
	if (text.n == 0) return schema_error_set(error, "invalid JSON: the text is empty");
	if (text.n > UINT32_MAX) return schema_error_set(error, "the JSON text is longer than 4 GiB");
	if (!schema_budget_spend(budget, COST_BYTE * (uint64_t)text.n)) return false;
	tape->count = 0;
	buf_clear(&tape->strings);
	struct json_parser parser = {
		.tape = tape, .start = text.p, .p = text.p, .end = text.p + text.n, .budget = budget, .error = error
	};
	do {
		if (!json_parser_value(&parser) || !json_parser_advance(&parser)) return false;
	} while (parser.depth > 0);
	json_parser_peek(&parser);
	return parser.p == parser.end || json_parser_fail(&parser, "more text after the value");
}

void json_tape_deinit(struct json_tape *tape)
{
	mem_free(tape->values);
	buf_deinit(&tape->strings);
	buf_deinit(&tape->set_memory);
	*tape = (struct json_tape) { 0 };
}

void json_tape_trim(struct json_tape *tape)
{
	if (tape->capacity * sizeof *tape->values + tape->strings.cap + tape->set_memory.cap > TAPE_KEEP_BYTES)
		json_tape_deinit(tape);
}
