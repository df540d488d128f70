/* SPDX-License-Identifier: Apache-2.0 */
/* expr_internal — tokens (lex.c) become a tree of nodes (parse.c), which is evaluated to a value (eval.c). */
#ifndef THEBES_EXPR_INTERNAL_H
#define THEBES_EXPR_INTERNAL_H

#include "thebes/case_fold.h"
#include "thebes/expr.h"
#include "thebes/expr_time.h"
#include "thebes/json_hints.h"
#include "thebes/json_tape.h"
#include "thebes/regex.h"

/* ---- values ---- */

enum expr_type {
	TYPE_NULL,
	TYPE_BOOLEAN,
	TYPE_NUMBER,
	TYPE_STRING,
	TYPE_UNTYPED, /* a header, a token or the whole payload: text, unless it meets a number or a boolean */
	TYPE_CONTAINER,
};
enum { /* sets of types, without NULL */
	TYPES_BOOLEAN = 1 << TYPE_BOOLEAN,
	TYPES_NUMBER = 1 << TYPE_NUMBER,
	TYPES_STRING = 1 << TYPE_STRING,
	TYPES_SCALAR = TYPES_BOOLEAN | TYPES_NUMBER | TYPES_STRING,
	TYPES_ALL = TYPES_SCALAR | 1 << TYPE_CONTAINER,
};

struct expr_value {
	enum expr_type type;
	bool is_true;
	bool is_double;        /* a number that is rounded already, so arithmetic with it continues in doubles */
	bool is_constant_time; /* a literal text that is a time if it meets one */
	enum json_hint hint;   /* only of a string with hint_is_of_text, or else of a number */
	int32_t months;        /* HINT_INTERVAL: those that its seconds include, with 30 days each */
	union {
		struct slice text;             /* borrowed from the message, the tree or the input's arena */
		const struct json_value *json; /* TYPE_CONTAINER: on a tape of the input */
		const struct regex *regex;     /* only as the argument for a pattern */
	};
};
#define VALUE_NULL ((struct expr_value) { .type = TYPE_NULL })
static inline struct expr_value value_of_bool(bool is_true)
{
	return (struct expr_value) { .type = TYPE_BOOLEAN, .is_true = is_true };
}
static inline struct expr_value value_of_text(enum expr_type type, struct slice text)
{
	return (struct expr_value) { .type = type, .text = text };
}
static inline bool value_is_text(struct expr_value v) { return v.type == TYPE_STRING || v.type == TYPE_UNTYPED; }

/* ---- the tree ---- */

enum expr_op {
	OP_LITERAL,
	OP_SUBJECT,
	OP_SOURCE,
	OP_STORED_TIME,
	OP_LOOKUP,  /* value.text is the bucket, the operand is the key; steps from the root of its value */
	OP_PAYLOAD, /* its bytes */
	OP_HEADER,  /* value.text is the name */
	OP_FIELD,   /* steps from the root of the payload, or from an item of ANY or ALL */
	OP_AND,
	OP_OR,
	OP_NOT,
	OP_IS_NULL,
	OP_COMPARE,
	OP_IN,
	OP_BETWEEN,
	OP_LIKE,
	OP_ANY, /* array, condition */
	OP_ALL,
	OP_CASE,    /* condition, value, …, and the value of ELSE */
	OP_CASE_OF, /* a value, and then the same with values to compare it with */
	OP_DISTINCT,
	OP_ARITHMETIC,
	OP_BUILD, /* items, or keys and values */
	OP_CONCAT,
	OP_COALESCE,
	OP_NULLIF,
	OP_EXTREME, /* greatest, least */
	OP_CAST,
	OP_EXISTS,
	OP_CALL,
};
enum { ORDER_LESS = 1, ORDER_EQUAL = 2, ORDER_GREATER = 4 };

struct expr_step {
	struct expr_step *next;
	struct slice name; /* p == NULL: an index */
	int32_t index;     /* negative: from the end */
	uint32_t hash;     /* of the name, as on the tape */
};

struct expr_cast {
	const struct cast_type *type;
	int32_t length, scale; /* length: characters or digits; 0: any */
	bool is_attempt;       /* TRY_CAST */
};

struct expr_node {
	enum expr_op op;
	unsigned types;                 /* that its value may have; 0: it is always NULL */
	uint32_t offset, height;        /* offset: in the text */
	struct expr_node *first, *next; /* the first operand; the next operand of the parent */
	enum json_hint hint;            /* that its value has for certain */
	bool is_time;                   /* its value is one, with whatever hint */
	struct expr_value value;
	struct json_decimal decimal; /* of a literal number */
	struct expr_step *steps;
	const struct expr_function *function;
	struct expr_cast cast;
	struct regex *regex;           /* owned: of a literal that is a pattern */
	struct expr_node *next_listed; /* in expr.patterns or expr.lookups */
	uint8_t item;                  /* OP_FIELD, OP_ANY, OP_ALL: the number of the item, from 1; 0: the payload */
	uint8_t orders;                /* OP_COMPARE: those for which it is true. OP_EXTREME: the one that wins */
	uint8_t symbol; /* OP_ARITHMETIC: the operator. OP_LIKE: the escape character, or 0. OP_BUILD: [ or { */
	bool ignores_case;
	bool is_negation; /* OP_ARITHMETIC: the first operand is 0 */
	bool is_attempt;  /* OP_CALL, OP_ARITHMETIC: a try_ function, which is NULL where its plain form fails */
	bool is_untyped;  /* see expr_may_be_untyped */
};

struct expr {
	struct arena arena; /* the source, the nodes and their texts */
	struct slice source;
	struct expr_node *root;
	struct expr_node *patterns, *lookups;
	unsigned needs;
};

/* ---- lex.c ---- */

enum expr_token_kind {
	TOKEN_END, /* also after an error */
	TOKEN_WORD,
	TOKEN_NUMBER,
	TOKEN_STRING, /* in single quotes */
	TOKEN_NAME,   /* in double quotes */
	TOKEN_SYMBOL,
};
struct expr_lexer {
	struct expr *x;
	struct expr_error *error; /* borrowed */
	bool has_failed;
	enum expr_token_kind kind;
	uint32_t start, end; /* of the current token */
	struct slice text;   /* of the current token, without quotes */
};
/* Copies the text into a new expression, and reads its first token. */
void lexer_start(struct expr_lexer *l, struct slice text, struct expr_error *error);
void lexer_next(struct expr_lexer *l);
/* `token` is a symbol, or a word in any case. */
bool lexer_is(const struct expr_lexer *l, const char *token);
bool lexer_take(struct expr_lexer *l, const char *token);
void lexer_expect(struct expr_lexer *l, const char *token);
/* Record the first error. All further tokens are TOKEN_END, so that the parser ends without checks of its own. */
void lexer_fail(struct expr_lexer *l, uint32_t offset, const char *format, ...) printf_like(3, 4);
void lexer_fail_expected(struct expr_lexer *l, const char *expected);

/* ---- parse.c ---- */

/* Compiles "target = value" or "target". The root is the target, and its `next` the value. */
struct expr *expr_compile_edit(struct slice text, enum expr_edit_kind kind, struct expr_error *error);

/* ---- input.c ---- */

/* A key that the expressions of this message have read; or, without a bucket, an object or array that they have built. */
struct expr_found {
	struct expr_found *next;
	struct slice bucket, key, value; /* in the arena, except for the value */
	struct slice hints;              /* of a built value; in the arena */
	bool exists, is_json;
	struct json_tape tape;
};

struct cached_time_zone {
	const struct zone_file *file; /* NULL: the slot is free */
	struct time_zone zone;
};

struct expr_input {
	struct slice subject, header, payload;
	int64_t stored_ns;
	struct expr_source source;
	struct buf source_name;
	struct slice json; /* the text of `tape`: the payload, or `decoded` */
	struct buf decoded;
	struct buf hints;               /* of `json` */
	struct expr_found *built;       /* in the arena; the tapes are owned */
	struct schema_scratch *scratch; /* owned, like the next two; NULL before the first use */
	struct regex_matcher *matcher;
	struct case_folder *folder;
	struct {
		expr_lookup_fn *read;
		void *arg;
		struct expr_found *found; /* in the arena; the tapes are owned */
		int64_t left_at_unread;   /* of the budget; -1: no key was unread */
	} lookups;
	struct {
		struct cached_time_zone cached[8];
		unsigned load_count;
		struct time_zone fixed; /* the last offset */
	} zones;
	bool takes_texts_as_arrays, has_read_alias, has_folded_unicode;
	enum expr_dialect dialect;
	struct schema_budget budget;
	const char *problem, *failure; /* why the payload has no fields; why a value could not be computed */
	struct expr_mismatches {       /* operands of the wrong type that the result depends on */
		const char *first_reason;
		unsigned count;
	} mismatches;
	enum { PAYLOAD_UNREAD, PAYLOAD_PARSED, PAYLOAD_INVALID } payload_state;
	struct json_tape tape;
	struct arena arena;                                 /* computed texts of this message */
	const struct json_value *items[EXPR_DEPTH_MAX + 2]; /* the current ones of ANY and ALL */
	struct buf payloads[2], headers[2], text;           /* edit.c: an edit reads one version and writes the other */
	struct buf payload_hints[2], text_hints;
};
/* Gives a value its hint, unless it is NULL or the dialect has none. */
static inline struct expr_value value_marked(struct expr_value v, enum json_hint hint, const struct expr_input *in)
{
	v.hint = v.type != TYPE_NULL && expr_dialect_has_hints(in->dialect) ? hint : HINT_NONE;
	if (v.hint != HINT_INTERVAL) v.months = 0;
	return v;
}
static inline bool input_is_strict(const struct expr_input *in) { return expr_dialect_is_strict(in->dialect); }
static inline bool input_has_checks(const struct expr_input *in)
{
	return in->dialect == EXPR_DIALECT_CHECKED || in->dialect == EXPR_DIALECT_SEARCH;
}
static inline bool input_spend(struct expr_input *in, uint64_t work) { return schema_budget_spend(&in->budget, work); }
/* Records the first failure of the message, and returns NULL for the evaluation to go on with. */
struct expr_value input_fail(struct expr_input *in, const char *reason /* static */);
/* Records an operand of the wrong type, and returns NULL for it. */
struct expr_value input_mismatch(struct expr_input *in, const char *reason /* static */);
/* Records an invalid argument as the dialect demands, and returns NULL for it. */
struct expr_value input_reject(struct expr_input *in, const char *reason /* static */);
const char *input_failure(const struct expr_input *in); /* NULL: there is none */
/* Returns the root of the parsed payload, or NULL. */
const struct json_value *input_root(struct expr_input *in);
/* The same for reading a field. In the strict dialect, an unreadable payload is a mismatch. */
const struct json_value *input_fields(struct expr_input *in);
/* Returns memory that lasts until the next message, or NULL beyond the budget. */
uint8_t *input_alloc(struct expr_input *in, uint64_t n);
struct expr_value input_copy(struct expr_input *in, enum expr_type type, struct slice text);

/* ---- lookup.c ---- */

/* Returns NULL if the key has no value, and beyond the budget. */
const struct expr_found *input_look_up(struct expr_input *in, struct slice bucket, struct slice key);
void input_forget_lookups(struct expr_input *in);

/* ---- builders.c ---- */

struct expr_builder {
	bool is_object; /* the rest begins zeroed */
	size_t count;
	struct buf json, hints;
};
must_check bool builder_add(struct expr_builder *b, struct expr_value v, struct expr_input *in); /* a key, too */
/* Frees the builder. Returns NULL after a failure, which `is_whole` passes on from builder_add. */
const struct json_value *builder_finish(struct expr_builder *b, bool is_whole, struct expr_input *in);

/* The payload, the value of a key, or a built value. All is borrowed from the input. */
struct expr_document {
	struct slice json, hints;
	const struct json_value *root;
};
struct expr_document input_document_of(struct expr_input *in, const struct json_value *v);
enum json_hint document_hint_of(const struct expr_document *d, const struct json_value *v);

/* ---- eval.c ---- */

/* The only way into the tree. Returns the reason of a failure, and *out is NULL then. */
must_check const char *expr_evaluate(const struct expr_node *root, struct expr_input *in, struct expr_value *out);
/* Return NULL for a value without such a form. */
struct expr_value value_to_number(struct expr_value v, struct expr_input *in); /* converts untyped text and times */
struct expr_value value_to_string(struct expr_value v);                        /* converts every scalar */
/* These record an operand of the wrong type. */
struct expr_value operand_to_number(struct expr_value v, struct expr_input *in);
struct expr_value operand_to_string(struct expr_value v, struct expr_input *in);
struct expr_value numbers_calculate(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in);

/* ---- exports.c ---- */

void export_print(const struct json_value *v, struct buf *to); /* as JSON without spaces */
void export_print_marked(struct expr_input *in, const struct json_value *v, struct buf *to, struct buf *hints);
/* Returns the node that reads the whole payload as JSON if it is that, and otherwise `bytes`. */
const struct expr_node *export_payload_node(const struct expr_node *bytes, struct expr_input *in);

/* ---- casts.c ---- */

/* Reads the type after AS, and sets the cast, the types and the hint of the node. */
void cast_parse_type(struct expr_lexer *l, struct expr_node *n);
struct expr_value cast_apply(const struct expr_cast *c, struct expr_value v, struct expr_input *in);

/* ---- like.c ---- */

bool like_has_dangling_escape(const struct expr_node *like, struct slice pattern); /* at its end */
bool like_matches(const struct expr_node *like, struct slice text, struct slice pattern, struct expr_input *in);

/* ---- number.c: numbers are texts in the syntax of JSON ---- */

enum { NUMBER_DIGITS_MAX = 36 };
/* Returns the length of the number at the start of the text, or 0. */
size_t number_scan(struct slice text);
/* Also accepts a plus sign and leading zeros. */
struct expr_value number_from_text(struct slice text, struct expr_input *in);
struct expr_value number_from_integer(uint64_t n, struct expr_input *in);
must_check bool number_to_i32(struct slice number, int32_t *out);
static inline struct expr_value number_divide_by_zero(struct expr_input *in)
{
	return input_reject(in, "division by zero: to get NULL, write try_divide(a, b) or nullif(b, 0)");
}
struct expr_value number_calculate(struct slice a, uint8_t symbol, struct slice b, struct expr_input *in);
enum number_rounding { ROUND_NEAREST, ROUND_FLOOR, ROUND_CEILING };
struct expr_value number_round(struct slice number, int32_t places, enum number_rounding how, struct expr_input *in);
/* Returns the shortest form of a number with up to NUMBER_DIGITS_MAX digits. */
struct expr_value number_normalize(struct slice number, struct expr_input *in);

/* ---- doubles.c ---- */

struct expr_value number_to_double(struct slice number, struct expr_input *in); /* the nearest one */
struct expr_value doubles_calculate(struct slice a, uint8_t symbol, struct slice b, struct expr_input *in);

/* ---- zones.c ---- */

enum zone_kind { ZONE_UNKNOWN, ZONE_OFFSET, ZONE_NAMED };
enum zone_kind zone_kind_of(struct slice text);
/* Returns the zone of a text, or UTC for NULL, borrowed until the next call. Returns NULL after a failure. */
const struct time_zone *input_zone(struct expr_input *in, struct expr_value text);
void input_forget_zones(struct expr_input *in);

/* ---- functions.c ---- */

enum { FUNCTION_ARGUMENTS_MAX = 3 };
struct expr_function {
	const char *name;
	/* A letter for each: t text, n number, v any value, s any scalar as text, p a constant pattern,
	 * f a format of times, u a unit of time, d one of an interval, z a time zone. Upper case: optional. */
	const char *parameters;
	unsigned types;
	/* The arguments have the types of their parameters; one that was left out is NULL. */
	struct expr_value (*call)(const struct expr_value *arguments, struct expr_input *in);
	unsigned needs; /* see expr_needs */
};
const struct expr_function *expr_function_find(struct slice name); /* NULL */
/* Returns the text without its first characters. */
struct slice text_skip(struct slice text, int64_t count);

/* ---- times.c, patterns.c, hashes.c, doubles.c: further functions. Each table ends with a row without a name ---- */

extern const struct expr_function expr_time_functions[], expr_pattern_functions[], expr_hash_functions[],
	expr_double_functions[], expr_interval_functions[];
#define DAY_NS 86400000000000LL
bool time_is_in_range(__int128 ns);
__int128 time_floor(__int128 ns, int64_t step);
int time_month_number(__int128 ns); /* since the year 0 */
/* Keeps the day, or takes the last one of a shorter month. Returns false outside the years 1 to 9999. */
must_check bool time_add_months(__int128 *ns, int32_t months);
struct expr_value value_of_date(__int128 ns, struct expr_input *in);
struct expr_value value_of_time(__int128 ns, struct expr_input *in);
/* Return the time of a text or a number as parse_time does, as CAST does, and its date in UTC; NULL if it has none. */
struct expr_value value_read_time(struct expr_value v, struct expr_input *in);
struct expr_value value_to_time(struct expr_value v, struct expr_input *in);
struct expr_value value_to_date(struct expr_value v, struct expr_input *in);
struct expr_value time_reject(struct expr_input *in);                /* input_reject for a value that is no time */
struct expr_value time_reject_range(struct expr_input *in);          /* and for a result */
must_check bool time_take_offset(struct slice *text, int *offset_s); /* Z, +01, +0100 or +01:00 */
/* Returns what was expected in the place of a text for a parameter f, u, d or z; NULL if it is valid. */
const char *time_argument_problem(char kind, struct slice text);

/* ---- intervals.c ---- */

struct interval {
	__int128 ns; /* includes the months, with 30 days each */
	int32_t months;
};
const struct interval *interval_unit_find(struct slice word); /* NULL */
must_check bool interval_parse(struct slice text, struct interval *out);
struct expr_value value_of_ns(__int128 ns, enum json_hint hint, struct expr_input *in); /* a number in that unit */
/* Converts a number by its hint, and a text as RFC 3339. */
must_check bool value_to_ns(struct expr_value v, struct expr_input *in, __int128 *ns);
struct expr_value value_to_interval(struct expr_value v, struct expr_input *in);
/* Neither operand is NULL. */
struct expr_value marked_calculate(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in);
struct expr_value span_negate(struct expr_value span, struct expr_input *in);

#endif
