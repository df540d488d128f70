/* SPDX-License-Identifier: Apache-2.0 */
/* A transform is compiled into one part for each token of the destination: a literal text, or a function with its
 * arguments. Syntax, results and errors follow nats-server (subject_transform.go), including these: functions are
 * recognized if they fill a whole token, and a wildcard index of 0 or less means the first token of the subject. */
#include "thebes/subject_transform.h"

#include "thebes/wire.h"

enum function {
	LITERAL,
	REST, /* a last token `>`: the tokens that the source's `>` matched */
	WILDCARD,
	PARTITION,
	SPLIT,
	SPLIT_FROM_LEFT,
	SPLIT_FROM_RIGHT,
	SLICE_FROM_LEFT,
	SLICE_FROM_RIGHT,
	LEFT,
	RIGHT,
	RANDOM,
};

struct part {
	enum function function;
	struct slice text; /* of a literal; the delimiter of split. Borrowed from the destination */
	int32_t number;
	ARRAY(size_t) tokens; /* indices into the tokens of the subject */
};

struct subject_transform {
	char *src, *dest; /* owned */
	size_t src_token_count;
	struct part *parts; /* owned */
	size_t part_count;
};

/* ---- compiling ---- */

enum arguments { INDEX, NUMBER, NUMBER_AND_INDICES, INDEX_AND_NUMBER, INDEX_AND_TEXT };

static const struct row {
	const char *name; /* capitals may be small letters */
	enum function function;
	enum arguments arguments;
} functions[] = {
	{ "Wildcard", WILDCARD, INDEX },
	{ "Partition", PARTITION, NUMBER_AND_INDICES },
	{ "SplitFromLeft", SPLIT_FROM_LEFT, INDEX_AND_NUMBER },
	{ "SplitFromRight", SPLIT_FROM_RIGHT, INDEX_AND_NUMBER },
	{ "SliceFromLeft", SLICE_FROM_LEFT, INDEX_AND_NUMBER },
	{ "SliceFromRight", SLICE_FROM_RIGHT, INDEX_AND_NUMBER },
	{ "Split", SPLIT, INDEX_AND_TEXT },
	{ "Left", LEFT, INDEX_AND_NUMBER },
	{ "Right", RIGHT, INDEX_AND_NUMBER },
	{ "Random", RANDOM, NUMBER },
};

struct compiler {
	struct buf *why;
	struct slice token;      /* of the destination, for errors */
	const size_t *wildcards; /* borrowed: their places in the source */
	size_t wildcard_count;
	bool is_src_literal;
};

static bool transform_fail(const struct compiler *c, const char *problem)
{
	buf_printf(c->why, "invalid mapping destination: %s in %.*s", problem, SLICE_FMT(c->token));
	return false;
}

static bool is_blank(uint8_t c) { return c == ' ' || c == '\t' || c == '\n' || c == '\f' || c == '\r'; }

static struct slice trim(struct slice s, bool (*is_trimmed)(uint8_t c))
{
	while (s.n && is_trimmed(s.p[0])) s = slice_from(s, 1);
	while (s.n && is_trimmed(s.p[s.n - 1])) s.n--;
	return s;
}

static bool is_space(uint8_t c) { return c == ' '; }

/* Takes the next argument from *rest. Blanks behind a comma are no part of an argument. */
static struct slice argument_next(struct slice *rest, bool *has_more)
{
	ptrdiff_t comma = slice_find(*rest, ',');
	struct slice argument = comma < 0 ? *rest : slice_first(*rest, (size_t)comma);
	*has_more = comma >= 0;
	*rest = comma < 0 ? SLICE_NULL : slice_from(*rest, (size_t)comma + 1);
	while (rest->n && is_blank(rest->p[0])) *rest = slice_from(*rest, 1);
	return argument;
}

static bool parse_number(const struct compiler *c, struct slice text, int64_t *out)
{
	text = trim(text, is_space);
	if (text.n > 1 && text.p[0] == '+' && text.p[1] != '-') text = slice_from(text, 1);
	return slice_to_i64(text, out) == OK ||
	       transform_fail(c, "function argument is invalid or in the wrong format");
}

static bool parse_number_32(const struct compiler *c, struct slice text, int32_t *out)
{
	int64_t v;
	if (!parse_number(c, text, &v)) return false;
	if (v > INT32_MAX || v < INT32_MIN)
		return transform_fail(c, "function argument is invalid or in the wrong format");
	*out = (int32_t)v;
	return true;
}

static bool parse_index(const struct compiler *c, struct part *p, struct slice text)
{
	int64_t v;
	if (!parse_number(c, text, &v)) return false;
	if (c->is_src_literal && p->function == PARTITION) return true; /* of the whole subject */
	if (c->is_src_literal) return transform_fail(c, "wildcard index out of range");
	if (v > (int64_t)c->wildcard_count) {
		(void)transform_fail(c, "wildcard index out of range");
		buf_printf(c->why, ": [%lld]", (long long)v);
		return false;
	}
	array_push(&p->tokens, v > 0 ? c->wildcards[v - 1] : 0);
	return true;
}

static bool parse_delimiter(const struct compiler *c, struct part *p, struct slice text)
{
	if (slice_find(text, ' ') >= 0) return transform_fail(c, "function argument is invalid or in the wrong format");
	p->text = text;
	return true;
}

static bool parse_arguments(const struct compiler *c, struct part *p, enum arguments kind, struct slice rest)
{
	bool has_more;
	struct slice first = argument_next(&rest, &has_more);
	bool is_pair = kind == INDEX_AND_NUMBER || kind == INDEX_AND_TEXT;
	if ((kind == INDEX && first.n == 0 && !has_more) || (is_pair && !has_more))
		return transform_fail(c, "not enough arguments passed to the function");
	if (kind == INDEX && has_more) return transform_fail(c, "too many arguments passed to the function");
	if (kind == NUMBER && has_more) return transform_fail(c, "not enough arguments passed to the function");
	if (kind == NUMBER) return parse_number_32(c, first, &p->number);
	if (kind == NUMBER_AND_INDICES) {
		bool good = parse_number_32(c, first, &p->number);
		while (good && has_more) good = parse_index(c, p, argument_next(&rest, &has_more));
		return good;
	}
	if (kind == INDEX) return parse_index(c, p, first);
	struct slice second = argument_next(&rest, &has_more);
	if (has_more) return transform_fail(c, "too many arguments passed to the function");
	bool good = kind == INDEX_AND_TEXT ? parse_delimiter(c, p, second) : parse_number_32(c, second, &p->number);
	return good && parse_index(c, p, first);
}

static bool name_matches(const char *name, struct slice s)
{
	if (s.n != strlen(name)) return false;
	for (size_t i = 0; i < s.n; i++)
		if (s.p[i] != (uint8_t)name[i] && !(name[i] < 'a' && s.p[i] == ((uint8_t)name[i] | 0x20))) return false;
	return true;
}

/* Parses `{{ name(argument, …) }}`. */
static bool parse_function(const struct compiler *c, struct part *p)
{
	struct slice call = trim(slice_of(c->token.p + 2, c->token.n - 4), is_blank);
	ptrdiff_t open = slice_find(call, '(');
	if (open < 0 || call.p[call.n - 1] != ')') return transform_fail(c, "unknown function");
	struct slice name = trim(slice_first(call, (size_t)open), is_blank);
	struct slice arguments = slice_of(call.p + open + 1, call.n - (size_t)open - 2);
	for (size_t i = 0; i < COUNT_OF(functions); i++) {
		if (!name_matches(functions[i].name, name)) continue;
		p->function = functions[i].function;
		return parse_arguments(c, p, functions[i].arguments, arguments);
	}
	return transform_fail(c, "unknown function");
}

static bool is_function(struct slice t)
{
	return t.n > 4 && t.p[0] == '{' && t.p[1] == '{' && t.p[t.n - 2] == '}' && t.p[t.n - 1] == '}';
}

static bool parse_part(const struct compiler *c, struct part *p)
{
	struct slice t = c->token;
	int64_t number;
	*p = (struct part) { .function = LITERAL, .text = t };
	if (is_function(t)) return parse_function(c, p);
	if (t.n > 1 && t.p[0] == '$' && slice_to_i64(slice_from(t, 1), &number) == OK) {
		p->function = WILDCARD;
		return parse_index(c, p, slice_from(t, 1));
	}
	if (slice_eq(t, SLICE(">"))) p->function = REST;
	for (size_t i = 0; i < t.n; i++)
		if (is_blank(t.p[i])) return transform_fail(c, "invalid transform");
	return true;
}

/* Returns false if a subject has an empty token, or `>` before its end. Blanks in functions are allowed. */
static bool has_valid_tokens(struct slice subject, bool *has_rest, size_t *wildcard_count)
{
	struct slice token;
	*has_rest = false;
	*wildcard_count = 0;
	for (size_t at = 0; subject_next(subject, &at, &token);) {
		if (token.n == 0 || *has_rest) return false;
		*has_rest = slice_eq(token, SLICE(">"));
		*wildcard_count += slice_eq(token, SLICE("*"));
	}
	return subject.n > 0;
}

/* Each reference may read the whole subject of each message, without adding to the length of the result. */
enum { REFERENCES_MAX = 256 };

static bool transform_check_references(const struct subject_transform *t, struct buf *why)
{
	size_t count = 0;
	for (size_t i = 0; i < t->part_count; i++) {
		const struct part *p = &t->parts[i];
		count += p->function == PARTITION && p->tokens.count == 0 ? 1 : p->tokens.count;
	}
	if (count <= REFERENCES_MAX) return true;
	buf_printf(why, "invalid mapping destination: more than %d references to the subject", REFERENCES_MAX);
	return false;
}

static bool transform_compile(struct subject_transform *t, struct buf *why)
{
	struct slice src = slice_of_str(t->src), dest = slice_of_str(t->dest), token;
	struct compiler c = { .why = why };
	bool src_rest, dest_rest;
	size_t dest_wildcards;
	if (!has_valid_tokens(src, &src_rest, &c.wildcard_count) || !subject_is_valid(src) ||
		!has_valid_tokens(dest, &dest_rest, &dest_wildcards) || dest_wildcards || src_rest != dest_rest) {
		buf_append_str(why, "invalid subject");
		return false;
	}
	size_t *wildcards = mem_alloc((c.wildcard_count + 1) * sizeof *wildcards), count = 0;
	for (size_t at = 0; subject_next(src, &at, &token); t->src_token_count++)
		if (slice_eq(token, SLICE("*"))) wildcards[count++] = t->src_token_count;
	c.wildcards = wildcards;
	c.is_src_literal = subject_is_literal(src);
	t->parts = mem_zalloc(subject_token_count(dest) * sizeof *t->parts);
	bool good = true;
	for (size_t at = 0; good && subject_next(dest, &at, &c.token);)
		good = parse_part(&c, &t->parts[t->part_count++]);
	mem_free(wildcards);
	return good && transform_check_references(t, why);
}

struct subject_transform *subject_transform_new(struct slice src, struct slice dest, struct buf *why)
{
	struct subject_transform *t = NEW(struct subject_transform);
	struct buf text = { 0 };
	buf_append_slice(&text, src.n ? src : SLICE(">"));
	t->src = mem_strdup(buf_str(&text));
	buf_clear(&text);
	buf_append_slice(&text, dest);
	t->dest = mem_strdup(buf_str(&text));
	buf_deinit(&text);
	if (transform_compile(t, why)) return t;
	subject_transform_free(t);
	return NULL;
}

void subject_transform_free(struct subject_transform *t)
{
	if (!t) return;
	for (size_t i = 0; i < t->part_count; i++) array_deinit(&t->parts[i].tokens);
	mem_free(t->parts);
	mem_free(t->src);
	mem_free(t->dest);
	mem_free(t);
}

/* ---- applying ---- */

/* The tokens of a subject. */
struct tokens {
	struct slice subject;
	struct slice *at; /* `few`, or owned */
	size_t count;
	struct slice few[32];
};

static void tokens_init(struct tokens *t, struct slice subject)
{
	size_t n = subject_token_count(subject);
	t->subject = subject;
	t->at = n > COUNT_OF(t->few) ? mem_alloc(n * sizeof *t->at) : t->few;
	t->count = 0;
	for (size_t at = 0; subject_next(subject, &at, &t->at[t->count]);) t->count++;
}

static void tokens_deinit(struct tokens *t)
{
	if (t->at != t->few) mem_free(t->at);
}

/* FNV-1a with 32 bits. */
static uint32_t hash_add(uint32_t hash, struct slice s)
{
	for (size_t i = 0; i < s.n; i++) hash = (hash ^ s.p[i]) * 16777619u;
	return hash;
}

static uint32_t partition_of(const struct part *p, const struct tokens *t)
{
	uint32_t hash = 2166136261u;
	if (p->number == 0) return 0;
	if (p->tokens.count == 0) hash = hash_add(hash, t->subject);
	for (size_t i = 0; i < p->tokens.count; i++) hash = hash_add(hash, t->at[p->tokens.items[i]]);
	return hash % (uint32_t)p->number;
}

/* Divides the token before `at`. */
static void append_split(struct buf *out, struct slice token, size_t at)
{
	buf_append_slice(out, slice_first(token, at));
	buf_append_byte(out, '.');
	buf_append_slice(out, slice_from(token, at));
}

/* Divides the token into pieces of `size` bytes; the first one has `first` bytes. */
static void append_slices(struct buf *out, struct slice token, size_t first, size_t size)
{
	for (size_t n = first; token.n; n = size) {
		struct slice piece = slice_first(token, n);
		buf_append_slice(out, piece);
		token = slice_from(token, piece.n);
		if (token.n) buf_append_byte(out, '.');
	}
}

/* Returns the number of bytes of the first character. A byte that is not UTF-8 is a character. */
static size_t character_bytes(struct slice s)
{
	size_t n = s.p[0] >= 0xf0 ? 4 : s.p[0] >= 0xe0 ? 3 : s.p[0] >= 0xc0 ? 2 : 1;
	if (n > s.n) return 1;
	for (size_t i = 1; i < n; i++)
		if ((s.p[i] & 0xc0) != 0x80) return 1;
	return n;
}

static struct slice piece_next(struct slice *rest, struct slice delimiter, bool *is_last)
{
	size_t n = 0, skipped = delimiter.n;
	if (delimiter.n == 0) {
		n = rest->n ? character_bytes(*rest) : 0;
		*is_last = n == rest->n;
	} else {
		while (n < rest->n && !slice_has_prefix(slice_from(*rest, n), delimiter)) n++;
		*is_last = n == rest->n;
	}
	struct slice piece = slice_first(*rest, n);
	*rest = *is_last ? SLICE_NULL : slice_from(*rest, n + skipped);
	return piece;
}

/* Replaces each delimiter by a dot. Delimiters at the start, at the end and behind others are removed. */
static void append_pieces(struct buf *out, struct slice token, struct slice delimiter)
{
	bool is_first = true, is_last = false;
	while (!is_last) {
		struct slice piece = piece_next(&token, delimiter, &is_last);
		if (piece.n == 0) continue;
		if (!is_first) buf_append_byte(out, '.');
		buf_append_slice(out, piece);
		is_first = false;
	}
}

/* Appends the result of a function that takes a token and a number. A number that does not fit the token changes
 * nothing. */
static void append_resized(struct buf *out, const struct part *p, struct slice token)
{
	size_t n = p->number > 0 ? (size_t)p->number : 0;
	if (n == 0 || n >= token.n) {
		buf_append_slice(out, token);
		return;
	}
	switch (p->function) {
	case SPLIT_FROM_LEFT: append_split(out, token, n); return;
	case SPLIT_FROM_RIGHT: append_split(out, token, token.n - n); return;
	case SLICE_FROM_LEFT: append_slices(out, token, n, n); return;
	case SLICE_FROM_RIGHT: append_slices(out, token, token.n % n ? token.n % n : n, n); return;
	case LEFT: buf_append_slice(out, slice_first(token, n)); return;
	case RIGHT: buf_append_slice(out, slice_from(token, token.n - n)); return;
	default: UNREACHABLE();
	}
}

static void append_rest(struct buf *out, const struct tokens *t, size_t from)
{
	for (size_t i = from; i < t->count; i++) {
		if (i > from) buf_append_byte(out, '.');
		buf_append_slice(out, t->at[i]);
	}
}

static void append_part(struct buf *out, const struct subject_transform *t, const struct part *p,
	const struct tokens *tokens, struct prng *random)
{
	switch (p->function) {
	case LITERAL: buf_append_slice(out, p->text); return;
	case REST: append_rest(out, tokens, t->src_token_count - 1); return;
	case WILDCARD: buf_append_slice(out, tokens->at[p->tokens.items[0]]); return;
	case PARTITION: buf_append_u64(out, partition_of(p, tokens)); return;
	case SPLIT: append_pieces(out, tokens->at[p->tokens.items[0]], p->text); return;
	case RANDOM: {
		int64_t bound = p->number < 0 ? -(int64_t)p->number : p->number;
		buf_append_u64(out, bound ? prng_below(random, (uint64_t)bound) : 0);
		return;
	}
	default: append_resized(out, p, tokens->at[p->tokens.items[0]]); return;
	}
}

bool subject_transform_apply(
	const struct subject_transform *t, struct slice subject, struct prng *random, struct buf *out)
{
	struct tokens tokens;
	if (!subject_match(slice_of_str(t->src), subject)) return false;
	tokens_init(&tokens, subject);
	for (size_t i = 0, start = out->n; i < t->part_count && out->n - start <= SUBJECT_BYTES_MAX; i++) {
		if (i) buf_append_byte(out, '.');
		append_part(out, t, &t->parts[i], &tokens, random);
	}
	tokens_deinit(&tokens);
	return true;
}

void subject_transform_pattern(const struct subject_transform *t, struct buf *out)
{
	for (size_t i = 0; i < t->part_count; i++) {
		if (i) buf_append_byte(out, '.');
		switch (t->parts[i].function) {
		case LITERAL: buf_append_slice(out, t->parts[i].text); break;
		case WILDCARD:
		case PARTITION:
		case LEFT:
		case RIGHT:
		case RANDOM: buf_append_byte(out, '*'); break;
		default: buf_append_byte(out, '>'); return; /* a function that returns several tokens */
		}
	}
}
