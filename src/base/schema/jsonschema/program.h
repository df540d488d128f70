/* SPDX-License-Identifier: Apache-2.0 */
/* The compiled form of a JSON Schema: a graph of subschemas, each with a set of allowed kinds and a list of rules.
 *
 *   text ──parse──> tape ──compile.c: subschemas, $id, anchors──> rules.c: rules, $ref ──> graph.c: cycles
 *   validate.c runs the rules on a document; compatible.c compares two graphs. */
#ifndef THEBES_SCHEMA_JSONSCHEMA_PROGRAM_H
#define THEBES_SCHEMA_JSONSCHEMA_PROGRAM_H

#include "schema_impl.h"
#include "jsonschema/regex.h"

/* Subschemas that apply within each other, at any depth of the document. Bounds the stack. */
enum { JSONSCHEMA_NESTING_MAX = 600 };

/* A schema without $schema has DRAFT_UNNAMED: 2020-12, with the older forms that do not contradict it. */
enum draft { DRAFT_4 = 1, DRAFT_6 = 2, DRAFT_7 = 4, DRAFT_2019 = 8, DRAFT_2020 = 16, DRAFT_UNNAMED = 32 };
enum { DRAFTS_OLD = DRAFT_4 | DRAFT_6 | DRAFT_7 };

/* The comments name the fields of struct rule that an operation uses besides `source`. */
enum rule_op {
	RULE_NONE,
	RULE_CONST,
	RULE_ENUM,               /* set */
	RULE_MINIMUM,            /* number, is_exclusive */
	RULE_MAXIMUM,            /* number, is_exclusive */
	RULE_MULTIPLE_OF,        /* number */
	RULE_SIZE_MIN,           /* min: characters, items or properties, according to `kinds` */
	RULE_SIZE_MAX,           /* max */
	RULE_PATTERN,            /* patterns[0] */
	RULE_UNIQUE_ITEMS,       /* no field */
	RULE_PREFIX_ITEMS,       /* children */
	RULE_ITEMS,              /* children[0] for the items from index `min` on */
	RULE_CONTAINS,           /* children[0], min, max */
	RULE_REQUIRED,           /* set */
	RULE_PROPERTIES,         /* children by the position in `set` */
	RULE_PATTERN_PROPERTIES, /* patterns, children */
	RULE_OTHER_PROPERTIES,   /* children[0] for the keys that are not in `set` and match none of `patterns` */
	RULE_PROPERTY_NAMES,     /* children[0] */
	RULE_METASCHEMA,         /* min: the enum draft */
	RULE_DYNAMIC_REF,        /* children[0] unless the dynamic scope has `anchor` */
	/* The children of these apply to the same value. */
	RULE_DEPENDENCIES, /* children by the position in `set` */
	RULE_ALL_OF,       /* children; also $ref */
	RULE_ANY_OF,       /* children */
	RULE_ONE_OF,       /* children */
	RULE_NOT,          /* children[0] */
	RULE_IF,           /* children: if, then, else */
	/* These run last. */
	RULE_UNEVALUATED, /* children[0] for items or properties, according to `kinds` */
	RULE_OP_COUNT
};

struct pattern {
	const struct json_value *source;
	struct regex *regex;
};

/* All pointers in a program are borrowed from its arena or its tape. */
struct rule {
	uint8_t op;
	uint8_t kinds; /* other kinds of values pass */
	bool is_exclusive;
	uint32_t child_count, pattern_count;
	const char *keyword;
	const struct json_value *source; /* the keyword's value */
	const struct subschema **children;
	const struct pattern *patterns;
	union {
		struct json_set set;
		const struct json_decimal *number;
		struct slice anchor;
		struct {
			uint64_t min, max;
		};
	};
};

struct dynamic_anchor {
	struct slice name; /* empty for $recursiveAnchor */
	const struct subschema *target;
	const struct dynamic_anchor *next;
};

/* The root, or a subschema with an $id. */
struct resource {
	struct slice uri;
	const struct subschema *root;
	const struct dynamic_anchor *dynamic_anchors;
};

struct subschema {
	uint8_t kinds;          /* by `type`; none for the schema false */
	uint8_t possible_kinds; /* no valid value has another kind, considering enum, $ref and combinations too */
	uint8_t draft;
	bool has_unevaluated;
	uint32_t rule_count, index;
	struct rule *rules;
	struct resource *resource;
	const struct json_value *source;
	const char *keyword; /* that contains it; for messages */
};

struct jsonschema {
	const struct subschema *root;
	bool has_dynamic_ref;
	struct arena arena;
	struct json_tape tape;
	ARRAY(struct regex *) regexes; /* owned */
};

static inline bool rule_is_in_place(const struct rule *rule)
{
	return rule->op >= RULE_DEPENDENCIES && rule->op <= RULE_IF;
}

/* Returns the first rule with this operation, or NULL. */
static inline const struct rule *subschema_rule(const struct subschema *schema, enum rule_op op)
{
	for (uint32_t i = 0; i < schema->rule_count; i++)
		if (schema->rules[i].op == op) return &schema->rules[i];
	return NULL;
}

/* The schema true. */
extern const struct subschema subschema_any;

struct jsonschema_scratch {
	struct json_tape tape;
	struct regex_matcher *matcher; /* owned, or NULL */
	struct buf marks;              /* a stack of bitmaps: the items or members that were evaluated */
};

/* The functions of the row in the table of types. */
void *jsonschema_compile(struct slice text, struct slice message_name, struct schema_error *error);
void jsonschema_free(void *program);
bool jsonschema_is_compatible(const void *older, const void *newer, struct schema_error *error);
enum schema_usefulness jsonschema_usefulness(const void *compiled, struct schema_error *error);
enum schema_bundle_result jsonschema_bundle(
	const struct schema_file *root, struct schema_files *files, struct buf *out);
void jsonschema_scratch_deinit(struct jsonschema_scratch *scratch);

/* Returns true if the value is valid under the subschema, which reaches no $dynamicRef. Uses up the budget if a limit
 * prevents the decision. */
bool subschema_accepts(const struct subschema *schema, const struct json_value *value,
	struct jsonschema_scratch *scratch, struct schema_budget *budget);

#endif
