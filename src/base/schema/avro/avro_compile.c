/* SPDX-License-Identifier: Apache-2.0 */
/* Parses an Avro schema. The depth of the JSON text bounds the recursion. */
#include "avro/avro.h"

enum { AVRO_NAME_BYTES_MAX = 1024, COST_TYPE = 300, COST_NAME_BYTE = 15 };

static const char *const kind_names[] = { "null", "boolean", "int", "long", "float", "double", "bytes", "string",
	"array", "map", "record", "enum", "fixed", "union" };

struct avro_compiler {
	struct avro_schema *program;
	struct schema_budget budget;
	struct schema_error *error;
	const struct json_value *failed; /* the place of the error */
	struct map named_types;
	struct buf full_name;
};

static const struct avro_type *avro_parse_type(
	struct avro_compiler *compiler, const struct json_value *source, struct slice space);

static struct slice avro_type_key(const void *item) { return ((const struct avro_type *)item)->name; }

static printf_like(3, 4) bool avro_compiler_fail(
	struct avro_compiler *compiler, const struct json_value *place, const char *format, ...)
{
	va_list arguments;
	va_start(arguments, format);
	schema_error_vset(compiler->error, format, arguments);
	va_end(arguments);
	compiler->failed = place;
	return false;
}

static void *avro_compiler_alloc(struct avro_compiler *compiler, size_t bytes)
{
	return memset(arena_alloc(&compiler->program->arena, bytes), 0, bytes);
}

static const struct json_value *avro_attribute(
	struct avro_compiler *compiler, const struct json_value *object, const char *name)
{
	return json_value_member(object, slice_of_str(name), &compiler->budget);
}

/* Returns an attribute that must exist and have one of `kinds`, or NULL. */
static const struct json_value *avro_require(struct avro_compiler *compiler, const struct json_value *object,
	const char *name, unsigned kinds, const char *form)
{
	const struct json_value *value = avro_attribute(compiler, object, name);
	if (json_value_is(value, kinds)) return value;
	avro_compiler_fail(compiler, value ? value : object, "\"%s\" must be %s", name, form);
	return NULL;
}

/* ---- names ---- */

struct slice avro_short_name(struct slice full_name)
{
	size_t at = full_name.n;
	while (at > 0 && full_name.p[at - 1] != '.') at--;
	return slice_from(full_name, at);
}

static bool avro_is_identifier(struct slice name)
{
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i];
		bool is_letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
		if (!is_letter && c != '_' && (i == 0 || c < '0' || c > '9')) return false;
	}
	return name.n > 0 && name.n <= AVRO_NAME_BYTES_MAX;
}

static bool avro_check_name(struct avro_compiler *compiler, const struct json_value *place, struct slice name)
{
	return avro_is_identifier(name) ||
	       avro_compiler_fail(compiler, place,
		       "\"%.*s\" is not a name: up to %d letters, digits and '_', with no digit first", JSON_FMT(place),
		       AVRO_NAME_BYTES_MAX);
}

/* Returns the kind with this name among those up to `last`, or -1. */
static int avro_kind_of(struct slice name, enum avro_kind last)
{
	for (int kind = 0; kind <= (int)last; kind++)
		if (slice_eq_str(name, kind_names[kind])) return kind;
	return -1;
}

/* Returns the full name; valid until the next call. */
static struct slice avro_qualify(struct avro_compiler *compiler, struct slice space, struct slice name)
{
	(void)schema_budget_spend(&compiler->budget, COST_NAME_BYTE * (space.n + name.n));
	if (slice_has_prefix(name, SLICE("."))) return slice_from(name, 1);
	if (space.n == 0 || slice_find(name, '.') >= 0) return name;
	buf_clear(&compiler->full_name);
	buf_append_slice(&compiler->full_name, space);
	buf_append_byte(&compiler->full_name, '.');
	buf_append_slice(&compiler->full_name, name);
	return buf_slice(&compiler->full_name);
}

static bool avro_parse_aliases(
	struct avro_compiler *compiler, const struct json_value *object, const struct json_value **aliases)
{
	*aliases = avro_attribute(compiler, object, "aliases");
	if (!*aliases) return true;
	bool is_valid = (*aliases)->kind == KIND_ARRAY;
	for (uint32_t i = 1; is_valid && i <= (*aliases)->size; i++) is_valid = (*aliases)[i].kind == KIND_STRING;
	return is_valid || avro_compiler_fail(compiler, *aliases, "\"aliases\" must be an array of strings");
}

/* Gives the type its full name, by which its own fields may already refer to it. */
static bool avro_define(struct avro_compiler *compiler, struct avro_type *type, struct slice space)
{
	const struct json_value *name = avro_require(compiler, type->source, "name", KINDS_STRING, "a string");
	if (!name || !avro_check_name(compiler, name, avro_short_name(json_value_text(name)))) return false;
	const struct json_value *own_space = avro_attribute(compiler, type->source, "namespace");
	if (own_space && !json_value_is(own_space, KINDS_STRING | 1u << KIND_NULL))
		return avro_compiler_fail(compiler, own_space, "\"namespace\" must be a string");
	if (own_space) space = json_value_text(own_space);

	struct slice full = avro_qualify(compiler, space, json_value_text(name));
	if (full.n > AVRO_NAME_BYTES_MAX)
		return avro_compiler_fail(compiler, name, "the full name is longer than %d bytes", AVRO_NAME_BYTES_MAX);
	if (avro_kind_of(full, AVRO_STRING) >= 0 || map_get(&compiler->named_types, full))
		return avro_compiler_fail(compiler, name, "the type \"%.*s\" is already defined", JSON_FMT(name));
	type->name = slice_of(arena_strndup(&compiler->program->arena, full.p, full.n), full.n);
	map_put(&compiler->named_types, type);
	return avro_parse_aliases(compiler, type->source, &type->aliases);
}

/* Adds the name of a field or a symbol. */
static bool avro_add_name(struct avro_compiler *compiler, struct avro_type *type, const struct json_value *name)
{
	if (name->kind != KIND_STRING) return avro_compiler_fail(compiler, name, "a name must be a string");
	if (json_set_add(&type->names, name, &compiler->budget))
		return avro_compiler_fail(compiler, name, "the name \"%.*s\" occurs twice", JSON_FMT(name));
	return avro_check_name(compiler, name, json_value_text(name));
}

/* ---- types ---- */

static bool avro_is_nullable(const struct avro_type *type)
{
	for (uint32_t i = 0; type->kind == AVRO_UNION && i < type->count; i++)
		if (type->branches[i]->kind == AVRO_NULL) return true;
	return type->kind == AVRO_NULL;
}

static bool avro_parse_field(struct avro_compiler *compiler, struct avro_type *record, struct avro_field *field,
	const struct json_value *source)
{
	if (source->kind != KIND_OBJECT) return avro_compiler_fail(compiler, source, "a field must be an object");
	field->name = avro_require(compiler, source, "name", KINDS_STRING, "a string");
	if (!field->name || !avro_add_name(compiler, record, field->name)) return false;
	const struct json_value *type = avro_require(compiler, source, "type", KINDS_ALL, "present");
	size_t short_length = avro_short_name(record->name).n;
	struct slice space = slice_first(record->name, record->name.n - size_min(short_length + 1, record->name.n));
	field->type = type ? avro_parse_type(compiler, type, space) : NULL;
	if (!field->type) return false;
	field->default_value = avro_attribute(compiler, source, "default");
	field->is_optional = field->default_value || avro_is_nullable(field->type);
	record->required_count += !field->is_optional;
	return avro_parse_aliases(compiler, source, &field->aliases);
}

/* Returns the array of fields or symbols, and makes room for their names. */
static const struct json_value *avro_require_list(
	struct avro_compiler *compiler, struct avro_type *type, const char *name)
{
	const struct json_value *list = avro_require(compiler, type->source, name, KINDS_ARRAY, "an array");
	if (!list) return NULL;
	type->count = list->size;
	json_set_init(&type->names, avro_compiler_alloc(compiler, json_set_bytes(list->size)), list->size);
	return list;
}

static bool avro_parse_record(struct avro_compiler *compiler, struct avro_type *type)
{
	const struct json_value *fields = avro_require_list(compiler, type, "fields");
	if (!fields) return false;
	struct avro_field *field = type->fields = avro_compiler_alloc(compiler, type->count * sizeof *field);
	JSON_EACH_ITEM (source, fields)
		if (!avro_parse_field(compiler, type, field++, source)) return false;
	return true;
}

static bool avro_parse_enum(struct avro_compiler *compiler, struct avro_type *type)
{
	const struct json_value *symbols = avro_require_list(compiler, type, "symbols");
	if (!symbols) return false;
	type->symbols = symbols + 1; /* strings take one place each on the tape */
	JSON_EACH_ITEM (symbol, symbols)
		if (!avro_add_name(compiler, type, symbol)) return false;
	const struct json_value *fallback = avro_attribute(compiler, type->source, "default");
	type->has_default_symbol = fallback;
	return !fallback || json_set_find(&type->names, fallback, &compiler->budget) ||
	       avro_compiler_fail(compiler, fallback, "the default is not one of the symbols");
}

static bool avro_parse_fixed(struct avro_compiler *compiler, struct avro_type *type)
{
	int64_t size;
	if (!json_value_to_i64(avro_attribute(compiler, type->source, "size"), &size) || size < 0 || size > INT32_MAX)
		return avro_compiler_fail(
			compiler, type->source, "\"size\" must be an integer from 0 to %d", INT32_MAX);
	type->count = (uint32_t)size;
	return true;
}

static bool avro_parse_element(struct avro_compiler *compiler, struct avro_type *type, struct slice space)
{
	const char *name = type->kind == AVRO_ARRAY ? "items" : "values";
	const struct json_value *element = avro_require(compiler, type->source, name, KINDS_ALL, "present");
	type->element = element ? avro_parse_type(compiler, element, space) : NULL;
	return type->element;
}

static bool avro_parse_union(struct avro_compiler *compiler, struct avro_type *type, struct slice space)
{
	type->branches = avro_compiler_alloc(compiler, type->source->size * sizeof *type->branches);
	JSON_EACH_ITEM (source, type->source) {
		const struct avro_type *branch = avro_parse_type(compiler, source, space);
		if (!branch || !schema_budget_spend(&compiler->budget, 3 * (uint64_t)type->count)) return false;
		if (branch->kind == AVRO_UNION)
			return avro_compiler_fail(compiler, source, "a union cannot contain a union");
		for (uint32_t i = 0; i < type->count; i++)
			if (avro_type_is_named(branch) ? type->branches[i] == branch
						       : type->branches[i]->kind == branch->kind)
				return avro_compiler_fail(
					compiler, source, "the union contains %.*s twice", AVRO_NAME_FMT(branch));
		type->branches[type->count++] = branch;
	}
	return true;
}

static enum json_hint avro_logical_hint(enum avro_kind kind, struct slice name)
{
	static const struct {
		const char *name;
		enum avro_kind kind;
		enum json_hint hint;
	} units[] = { { "date", AVRO_INT, HINT_TIME_DAYS }, { "time-millis", AVRO_INT, HINT_SPAN_MS },
		{ "time-micros", AVRO_LONG, HINT_SPAN_US }, { "timestamp-millis", AVRO_LONG, HINT_TIME_MS },
		{ "timestamp-micros", AVRO_LONG, HINT_TIME_US }, { "timestamp-nanos", AVRO_LONG, HINT_TIME_NS } };
	if (slice_has_prefix(name, SLICE("local-timestamp-"))) name = slice_from(name, strlen("local-"));
	for (size_t i = 0; i < COUNT_OF(units); i++)
		if (kind == units[i].kind && slice_eq_str(name, units[i].name)) return units[i].hint;
	return HINT_NONE;
}

/* The specification demands that an unknown or invalid logical type is ignored. */
static void avro_parse_logical(struct avro_compiler *compiler, struct avro_type *type)
{
	const struct json_value *attribute = avro_attribute(compiler, type->source, "logicalType");
	if (!json_value_is(attribute, KINDS_STRING)) return;
	struct slice name = json_value_text(attribute);
	if (type->kind == AVRO_INT || type->kind == AVRO_LONG) {
		type->hint = avro_logical_hint(type->kind, name);
		if (slice_has_prefix(name, SLICE("time-"))) type->logical = AVRO_TIME_OF_DAY;
		if (slice_eq(name, SLICE("date")) || slice_has_prefix(name, SLICE("timestamp-")) ||
			slice_has_prefix(name, SLICE("local-timestamp-")))
			type->logical = AVRO_INSTANT;
	} else if ((type->kind == AVRO_BYTES || type->kind == AVRO_FIXED) && slice_eq(name, SLICE("decimal")) &&
		   json_value_to_i64(avro_attribute(compiler, type->source, "precision"), &type->precision)) {
		type->logical = AVRO_DECIMAL;
		if (!json_value_to_i64(avro_attribute(compiler, type->source, "scale"), &type->scale)) type->scale = 0;
	}
}

static const struct avro_type *avro_find_named(
	struct avro_compiler *compiler, const struct json_value *name, struct slice space)
{
	const struct avro_type *type =
		map_get(&compiler->named_types, avro_qualify(compiler, space, json_value_text(name)));
	if (!type) type = map_get(&compiler->named_types, json_value_text(name));
	if (!type) avro_compiler_fail(compiler, name, "unknown type \"%.*s\"", JSON_FMT(name));
	return type;
}

static const struct avro_type *avro_new_type(
	struct avro_compiler *compiler, enum avro_kind kind, const struct json_value *source, struct slice space)
{
	struct avro_type *type = avro_compiler_alloc(compiler, sizeof *type);
	*type = (struct avro_type) { .kind = kind, .name = slice_of_str(kind_names[kind]), .source = source };
	if (avro_type_is_named(type) && !avro_define(compiler, type, space)) return NULL;
	if (source->kind == KIND_OBJECT) avro_parse_logical(compiler, type);
	bool is_valid = true;
	if (kind == AVRO_RECORD) is_valid = avro_parse_record(compiler, type);
	if (kind == AVRO_ENUM) is_valid = avro_parse_enum(compiler, type);
	if (kind == AVRO_FIXED) is_valid = avro_parse_fixed(compiler, type);
	if (kind == AVRO_ARRAY || kind == AVRO_MAP) is_valid = avro_parse_element(compiler, type, space);
	if (kind == AVRO_UNION) is_valid = avro_parse_union(compiler, type, space);
	return is_valid ? type : NULL;
}

/* `space` is the namespace of the enclosing named type. */
static const struct avro_type *avro_parse_type(
	struct avro_compiler *compiler, const struct json_value *source, struct slice space)
{
	if (!schema_budget_spend(&compiler->budget, COST_TYPE)) return NULL;
	if (source->kind == KIND_ARRAY) return avro_new_type(compiler, AVRO_UNION, source, space);
	bool is_object = source->kind == KIND_OBJECT;
	const struct json_value *name = is_object ? avro_attribute(compiler, source, "type") : source;
	if (!json_value_is(name, KINDS_STRING)) {
		avro_compiler_fail(
			compiler, source, "a type must be a name, an array, or an object whose \"type\" is a name");
		return NULL;
	}
	int kind = avro_kind_of(json_value_text(name), is_object ? AVRO_FIXED : AVRO_STRING);
	if (is_object && slice_eq(json_value_text(name), SLICE("error"))) kind = AVRO_RECORD;
	return kind < 0 ? avro_find_named(compiler, name, space)
			: avro_new_type(compiler, (enum avro_kind)kind, source, space);
}

/* Runs last, because a default may be of a record type that was still incomplete at its field. */
static bool avro_check_defaults(struct avro_compiler *compiler)
{
	const struct avro_type *type;
	for (size_t at = 0; (type = map_next(&compiler->named_types, &at)) != NULL;) {
		for (uint32_t i = 0; type->kind == AVRO_RECORD && i < type->count; i++) {
			const struct avro_field *field = &type->fields[i];
			struct schema_error error;
			schema_error_clear(&error);
			if (field->default_value &&
				!avro_check_json(field->type, field->default_value, &compiler->budget, &error))
				return avro_compiler_fail(
					compiler, field->default_value, "invalid default: %s", error.reason);
		}
	}
	return true;
}

void *avro_compile(struct slice text, struct slice message_name, struct schema_error *error)
{
	(void)message_name;
	struct avro_schema *program = NEW(struct avro_schema);
	arena_init(&program->arena, 0);
	struct avro_compiler compiler = { .program = program, .budget = { SCHEMA_BUDGET_WORKER }, .error = error };
	/* The seed depends on the names, so that nobody can choose names that collide. */
	map_init(&compiler.named_types, hash_bytes(text.p, text.n, 0), avro_type_key);

	struct slice copy = slice_of(arena_strndup(&program->arena, text.p, text.n), text.n);
	if (json_tape_parse(&program->tape, copy, &compiler.budget, error))
		program->root = avro_parse_type(&compiler, program->tape.values, SLICE_NULL);
	bool is_compiled = program->root && !schema_budget_is_spent(&compiler.budget) && avro_check_defaults(&compiler);
	if (schema_budget_is_spent(&compiler.budget))
		is_compiled = schema_error_set(error, "the schema needs more work to compile than the limit allows");
	else if (compiler.failed)
		json_value_locate(program->tape.values, compiler.failed, error);

	map_deinit(&compiler.named_types);
	buf_deinit(&compiler.full_name);
	if (is_compiled) return program;
	avro_free(program);
	return NULL;
}

void avro_free(void *compiled)
{
	struct avro_schema *program = compiled;
	for (size_t i = 0; i < program->earlier_count; i++) avro_free(program->earlier[i]);
	json_tape_deinit(&program->tape);
	arena_deinit(&program->arena);
	mem_free(program);
}
