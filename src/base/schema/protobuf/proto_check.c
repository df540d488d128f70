/* SPDX-License-Identifier: Apache-2.0 */
/* The rules of the language that the grammar does not express. They follow protoc, because the libraries of the clients
 * refuse a descriptor that breaks one. */
#include <ctype.h>
#include <stdlib.h>

#include "proto.h"

enum { PROTO_INTERNAL_NUMBER_FIRST = 19000, PROTO_INTERNAL_NUMBER_LAST = 19999 };

struct proto_checker {
	struct proto_program *program; /* borrowed */
	struct schema_error *error;    /* borrowed */
	ARRAY(struct proto_name) names;
};

struct proto_name {
	struct slice text;
	const struct proto_decl *decl;
	size_t order;
};

static bool proto_option_is_on(const struct proto_decl *owner, const char *name)
{
	const struct proto_decl *option = proto_option_find(owner, name);
	return option && option->option.value != 0;
}

/* ---- names that must differ ---- */

static void proto_name_add(struct proto_checker *checker, struct slice text, const struct proto_decl *decl)
{
	struct proto_name name = { text, decl, checker->names.count };
	array_push(&checker->names, name);
}

static int proto_name_compare(const void *left, const void *right)
{
	const struct proto_name *a = left, *b = right;
	int order = slice_cmp(a->text, b->text);
	return order ? order : (a->order > b->order) - (a->order < b->order);
}

/* Checks the added names and forgets them. With `allows_aliases`, declarations of one number may share a name. */
static bool proto_names_check(struct proto_checker *checker, bool allows_aliases, const char *problem)
{
	struct proto_name *names = checker->names.items;
	size_t count = checker->names.count;
	checker->names.count = 0;
	if (count > 1) qsort(names, count, sizeof *names, proto_name_compare);
	for (size_t i = 1; i < count; i++) {
		if (!slice_eq(names[i - 1].text, names[i].text)) continue;
		if (allows_aliases && names[i - 1].decl->number == names[i].decl->number) continue;
		return proto_fail(checker->error, names[i].decl->position, "\"%.*s\" %s",
			SLICE_FMT(slice_first(names[i].decl->name, 100)), problem);
	}
	return true;
}

static bool proto_check_reserved_names(struct proto_checker *checker, const struct proto_decl *owner)
{
	for (const struct proto_decl *child = owner->first_child; child; child = child->next)
		if (child->kind == PROTO_RESERVED_NAME || child->kind == PROTO_FIELD || child->kind == PROTO_ENUM_VALUE)
			proto_name_add(checker, child->name, child);
	return proto_names_check(checker, false, "is reserved and also used or reserved elsewhere");
}

/* proto2 tolerates conflicts that involve a default JSON name. */
static bool proto_check_json_names(struct proto_checker *checker, const struct proto_decl *message)
{
	const char *problem = "has the same JSON name as another field";
	for (const struct proto_decl *child = message->first_child; child && message->is_proto3; child = child->next)
		if (child->kind == PROTO_FIELD)
			proto_name_add(checker, proto_camel_case(checker->program, child->name, false), child);
	if (!proto_names_check(checker, false, problem)) return false;
	for (const struct proto_decl *child = message->first_child; child; child = child->next)
		if (child->kind == PROTO_FIELD && (message->is_proto3 || child->field.has_json_name))
			proto_name_add(checker, child->field.json_name, child);
	return proto_names_check(checker, false, problem);
}

/* Returns the name that generated code may give an enum value: COLOR_DARK_RED of Color becomes DarkRed. */
static struct slice proto_enum_value_short_name(struct proto_program *program, const struct proto_decl *value)
{
	struct slice prefix = value->parent->name, name = value->name;
	size_t at = 0, matched = 0;
	for (;; at++, matched++) {
		while (matched < prefix.n && prefix.p[matched] == '_') matched++;
		while (at < name.n && name.p[at] == '_') at++;
		if (matched == prefix.n || at == name.n || tolower(name.p[at]) != tolower(prefix.p[matched])) break;
	}
	if (matched == prefix.n && at < name.n) name = slice_from(name, at);
	uint8_t lower[PROTO_NAME_BYTES_MAX];
	for (size_t i = 0; i < name.n; i++) lower[i] = (uint8_t)tolower(name.p[i]);
	return proto_camel_case(program, slice_of(lower, name.n), true);
}

/* ---- numbers ---- */

static bool proto_check_ranges(const struct proto_decl *owner, struct schema_error *error)
{
	const struct proto_decls *ranges = &owner->index.ranges;
	for (size_t i = 0; i < ranges->count; i++) {
		const struct proto_decl *range = ranges->items[i];
		const char *problem = NULL;
		if (range->kind == PROTO_EXTENSION_RANGE && range->is_proto3)
			problem = "proto3 has no extension ranges";
		else if (owner->kind == PROTO_MESSAGE && range->number == 0)
			problem = "field numbers begin at 1";
		else if (range->range_last < range->number)
			problem = "the range ends before it begins";
		else if (i > 0 && range->number <= ranges->items[i - 1]->range_last)
			problem = "the range overlaps another one";
		if (problem) return proto_fail(error, range->position, "%s", problem);
	}
	return true;
}

static bool proto_check_numbers(const struct proto_decl *owner, struct schema_error *error)
{
	const struct proto_decls *members = &owner->index.members;
	const struct proto_decl *allow_alias = proto_option_find(owner, "allow_alias");
	bool has_alias = false;
	for (size_t i = 0; i < members->count; i++) {
		const struct proto_decl *member = members->items[i], *range = proto_range_find(owner, member->number);
		long long number = member->number;
		if (member->kind != PROTO_EXTENSION && range)
			return proto_fail(error, member->position, "the number %lld is reserved%s", number,
				range->kind == PROTO_EXTENSION_RANGE ? " for extensions" : "");
		if (i == 0 || members->items[i - 1]->number != number) continue;
		has_alias = true;
		if (!allow_alias || !allow_alias->option.value)
			return proto_fail(error, member->position, "the number %lld is already used by \"%.*s\"",
				number, SLICE_FMT(members->items[i - 1]->name));
	}
	if (allow_alias && !has_alias)
		return proto_fail(error, allow_alias->position, "allow_alias is set, but no values share a number");
	return true;
}

/* ---- declarations ---- */

static const struct proto_decl *proto_enum_first_value(const struct proto_decl *decl)
{
	const struct proto_decl *child = decl->first_child;
	while (child && child->kind != PROTO_ENUM_VALUE) child = child->next;
	return child;
}

static bool proto_check_enum(struct proto_checker *checker, const struct proto_decl *decl)
{
	const struct proto_decl *first = proto_enum_first_value(decl);
	if (!first) return proto_fail(checker->error, decl->position, "an enum needs at least one value");
	if (!decl->is_proto3) return true;
	if (first->number != 0)
		return proto_fail(checker->error, first->position, "the first value of an enum must be 0 in proto3");
	for (const struct proto_decl *child = first; child; child = child->next)
		if (child->kind == PROTO_ENUM_VALUE)
			proto_name_add(checker, proto_enum_value_short_name(checker->program, child), child);
	return proto_names_check(
		checker, true, "differs from another value only in case or in the enum's name as prefix");
}

/* The following functions return the broken rule, or NULL. */

static const char *proto_default_problem(const struct proto_program *program, const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	if (!field->has_default) return NULL;
	if (decl->is_proto3) return "proto3 has no default values";
	if (field->label == PROTO_REPEATED) return "a repeated field cannot have a default value";
	if (!field->target) return NULL;
	if (field->type != PROTO_TYPE_ENUM) return "a message cannot have a default value";
	const struct proto_decl *value =
		proto_symbol_find(program, field->target->parent->full_name, field->default_text);
	bool is_value = value && value->kind == PROTO_ENUM_VALUE && value->parent == field->target;
	return is_value ? NULL : "the default is not a value of the enum";
}

static const char *proto_option_problem(const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	struct slice json = field->json_name;
	if (proto_option_is_on(decl, "packed") &&
		(field->label != PROTO_REPEATED || !proto_type_is_packable(field->type)))
		return "only repeated fields of numbers, bool or enums can be packed";
	if ((proto_option_is_on(decl, "lazy") || proto_option_is_on(decl, "unverified_lazy")) &&
		field->type != PROTO_TYPE_MESSAGE)
		return "only messages can be lazy";
	if (proto_option_is_on(decl, "jstype") && proto_types[field->type].integer_bits != 64)
		return "only integers of 64 bits can have a jstype";
	if (slice_find(json, 0) >= 0 || (json.n > 1 && json.p[0] == '[' && json.p[json.n - 1] == ']'))
		return "a JSON name cannot be in brackets or contain a zero byte";
	return NULL;
}

static const char *proto_map_problem(const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	if (field->type == PROTO_TYPE_MESSAGE && field->target->index.is_map_entry && !field->is_map)
		return "the entry of a map cannot be used as a type";
	if (decl->kind != PROTO_FIELD || !decl->parent->index.is_map_entry) return NULL;
	bool can_be_key = proto_types[field->type].integer_bits || field->type == PROTO_TYPE_BOOL ||
			  field->type == PROTO_TYPE_STRING;
	if (decl->number == 1 && !can_be_key) return "the key of a map must be an integer, a bool or a string";
	const struct proto_decl *first = field->type == PROTO_TYPE_ENUM ? proto_enum_first_value(field->target) : NULL;
	return first && first->number != 0 ? "the first value of an enum in a map must be 0" : NULL;
}

static const char *proto_number_problem(const struct proto_decl *decl)
{
	if (decl->number == 0) return "field numbers begin at 1";
	if (decl->number >= PROTO_INTERNAL_NUMBER_FIRST && decl->number <= PROTO_INTERNAL_NUMBER_LAST)
		return "the field numbers 19000 to 19999 are reserved for protobuf itself";
	if (decl->kind != PROTO_EXTENSION) return NULL;
	if (decl->field.label == PROTO_REQUIRED) return "an extension cannot be required";
	const struct proto_decl *range = proto_range_find(decl->field.extendee, decl->number);
	return range && range->kind == PROTO_EXTENSION_RANGE ? NULL
							     : "the number is in no extension range of the message";
}

static bool proto_check_decl(struct proto_checker *checker, const struct proto_decl *decl)
{
	if (decl->kind == PROTO_MESSAGE || decl->kind == PROTO_ENUM)
		return proto_check_ranges(decl, checker->error) && proto_check_numbers(decl, checker->error) &&
		       proto_check_reserved_names(checker, decl) &&
		       (decl->kind == PROTO_ENUM ? proto_check_enum(checker, decl)
						 : proto_check_json_names(checker, decl));
	if (decl->kind != PROTO_FIELD && decl->kind != PROTO_EXTENSION) return true;
	const char *problem = proto_number_problem(decl);
	if (!problem) problem = proto_default_problem(checker->program, decl);
	if (!problem) problem = proto_option_problem(decl);
	if (!problem) problem = proto_map_problem(decl);
	return !problem || proto_fail(checker->error, decl->position, "%s", problem);
}

bool proto_check(struct proto_program *program, struct schema_error *error)
{
	/* proto_descriptor.c needs this name for the imported types. */
	const struct proto_decl *google = proto_symbol_find(program, program->file->full_name, SLICE("google"));
	if (program->imported && google && google->kind != PROTO_PACKAGE)
		return proto_fail(
			error, google->position, "a file that imports well-known types cannot define \"google\"");

	struct proto_checker checker = { .program = program, .error = error };
	const struct proto_decl *decl = program->file;
	while (decl && proto_check_decl(&checker, decl)) decl = proto_decl_next(decl);
	array_deinit(&checker.names);
	return decl == NULL;
}
