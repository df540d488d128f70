/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the binary wire format against a message. The first pass checks the structure. A second pass checks
 * required fields, if the schema has any. */
#include <stdlib.h>

#include "proto.h"

enum {
	PROTO_PARTS_MAX = 65536,
	/* Units of the work budget. */
	PROTO_COST_FIELD = 20,
	PROTO_COST_PART = 100,
};

/* One field on the wire. */
struct proto_item {
	uint32_t number;
	enum proto_wire wire;
	struct slice content; /* of a length-delimited field */
};

/* An occurrence of a field that is not repeated. */
struct proto_part {
	const struct proto_decl *field;
	struct slice content;
	uint32_t slot; /* the field number; the fields of a oneof share one */
	uint32_t order;
};

struct proto_validator {
	struct schema_budget *budget; /* borrowed */
	struct schema_error *error;   /* borrowed */
	struct buf *parts;            /* borrowed; a stack of struct proto_part */
};

static const char *const wire_names[] = { "a varint", "64 bits", "length-delimited bytes", "a group",
	"the end of a group", "32 bits" };

/* ---- reading ---- */

/* Consumes a tag and its value. The content of a group follows as further items. */
static bool proto_take_item(struct proto_validator *validator, struct slice *rest, struct proto_item *item)
{
	uint64_t tag, length = 0, ignored;
	*item = (struct proto_item) { 0 };
	if (!schema_budget_spend(validator->budget, PROTO_COST_FIELD)) return false;
	if (!uvarint_take_truncating(rest, 5, &tag) || tag > UINT32_MAX || tag >> 3 == 0 ||
		(tag & 7) > PROTO_WIRE_FIXED32)
		return schema_error_set(validator->error, "not protobuf: a field has an invalid tag");
	item->number = (uint32_t)(tag >> 3);
	item->wire = (enum proto_wire)(tag & 7);
	bool is_complete = true;
	switch (item->wire) {
	case PROTO_WIRE_VARINT: is_complete = uvarint_take_truncating(rest, 10, &ignored); break;
	case PROTO_WIRE_LENGTH: is_complete = uvarint_take_truncating(rest, 5, &length); break;
	case PROTO_WIRE_FIXED64: length = 8; break;
	case PROTO_WIRE_FIXED32: length = 4; break;
	default: break;
	}
	if (!is_complete || length > rest->n)
		return schema_error_set(
			validator->error, "not protobuf: field %u is truncated or malformed", item->number);
	item->content = slice_of(rest->p, length);
	*rest = slice_of(rest->p + length, rest->n - length);
	return true;
}

/* ---- structure ---- */

static bool proto_validate_fields(struct proto_validator *validator, const struct proto_decl *message,
	struct slice *rest, uint32_t group, int depth, const uint8_t **content_end);

static bool proto_validate_packed(struct proto_validator *validator, enum proto_type type, struct slice content)
{
	enum proto_wire wire = proto_types[type].wire;
	bool is_whole = true;
	if (wire == PROTO_WIRE_VARINT) {
		uint64_t ignored;
		if (!schema_budget_spend(validator->budget, 2 * content.n)) return false;
		while (is_whole && content.n > 0) is_whole = uvarint_take_truncating(&content, 10, &ignored);
	} else {
		is_whole = content.n % (wire == PROTO_WIRE_FIXED64 ? 8 : 4) == 0;
	}
	return is_whole ||
	       schema_error_set(validator->error, "a packed %s is truncated or malformed", proto_types[type].name);
}

static bool proto_validate_value(struct proto_validator *validator, const struct proto_decl *decl,
	struct proto_item *item, struct slice *rest, int depth)
{
	const struct proto_field *field = &decl->field;
	const struct proto_type_info *type = &proto_types[field->type];
	if (item->wire != type->wire) {
		if (item->wire == PROTO_WIRE_LENGTH && field->label == PROTO_REPEATED &&
			proto_type_is_packable(field->type))
			return proto_validate_packed(validator, field->type, item->content);
		return schema_error_set(validator->error, "wire type: field %u (%s) needs %s, not %s", item->number,
			type->name, wire_names[type->wire], wire_names[item->wire]);
	}
	switch (field->type) {
	case PROTO_TYPE_MESSAGE:
		return proto_validate_fields(validator, field->target, &item->content, 0, depth + 1, NULL);
	case PROTO_TYPE_GROUP:
		return proto_validate_fields(validator, field->target, rest, item->number, depth + 1, NULL);
	case PROTO_TYPE_STRING:
		if (!decl->is_proto3) return true;
		if (!schema_budget_spend(validator->budget, 2 * item->content.n)) return false;
		return utf8_is_valid(item->content) ||
		       schema_error_set(validator->error, "the string is not valid UTF-8");
	default: return true;
	}
}

/* Consumes fields up to the end of `rest`, or up to the end tag of `group` unless that is 0; `content_end`, if given,
 * receives the address of that tag. `message` is NULL inside a group of unknown type. */
static bool proto_validate_fields(struct proto_validator *validator, const struct proto_decl *message,
	struct slice *rest, uint32_t group, int depth, const uint8_t **content_end)
{
	if (depth > PROTO_DEPTH_MAX)
		return schema_error_set(validator->error, "messages are nested more than %d deep", PROTO_DEPTH_MAX);
	while (rest->n > 0) {
		struct proto_item item;
		if (content_end) *content_end = rest->p;
		if (!proto_take_item(validator, rest, &item)) return false;
		if (item.wire == PROTO_WIRE_GROUP_END)
			return item.number == group ||
			       schema_error_set(
				       validator->error, "not protobuf: group %u ends but did not begin", item.number);
		const struct proto_decl *field = message ? proto_field_find(message, item.number) : NULL;
		if (field && !proto_validate_value(validator, field, &item, rest, depth))
			return schema_error_prepend(validator->error, field->name);
		if (!field && item.wire == PROTO_WIRE_GROUP &&
			!proto_validate_fields(validator, NULL, rest, item.number, depth + 1, NULL))
			return false;
	}
	return group == 0 || schema_error_set(validator->error, "not protobuf: group %u does not end", group);
}

/* Like proto_take_item, and also consumes the content of a group. */
static bool proto_take_whole_item(struct proto_validator *validator, struct slice *rest, struct proto_item *item)
{
	if (!proto_take_item(validator, rest, item)) return false;
	if (item->wire != PROTO_WIRE_GROUP) return true;
	const uint8_t *end = rest->p;
	if (!proto_validate_fields(validator, NULL, rest, item->number, 0, &end)) return false;
	item->content.n = (size_t)(end - item->content.p);
	return true;
}

bool proto_take_field(struct slice *rest, struct schema_budget *budget, uint32_t *number, struct slice *content)
{
	struct schema_error ignored;
	struct proto_validator validator = { .budget = budget, .error = &ignored };
	struct proto_item item;
	struct slice whole = *rest;
	uint64_t tag;
	schema_error_clear(&ignored);
	if (!proto_take_whole_item(&validator, rest, &item)) return false;
	*number = item.number;
	*content = item.content;
	if (item.wire == PROTO_WIRE_VARINT && uvarint_take_truncating(&whole, 5, &tag))
		*content = slice_first(whole, whole.n - rest->n);
	return true;
}

/* ---- required fields ----
 * A decoder merges all occurrences of a message field that is not repeated, and keeps only the last member of a oneof.
 * So a message is a run of parts, and a required field may be in any of them. */

static bool proto_require(
	struct proto_validator *validator, const struct proto_decl *message, size_t first, size_t end);

static size_t proto_part_count(const struct proto_validator *validator)
{
	return validator->parts->n / sizeof(struct proto_part);
}

/* The result is valid until the next push. */
static struct proto_part *proto_part_at(const struct proto_validator *validator, size_t index)
{
	return (struct proto_part *)validator->parts->p + index;
}

static bool proto_part_push(struct proto_validator *validator, const struct proto_decl *field, struct slice content)
{
	struct proto_part part = { .field = field, .content = content, .order = (uint32_t)proto_part_count(validator) };
	if (part.order == PROTO_PARTS_MAX)
		return schema_error_set(
			validator->error, "fields that are not repeated occur more than %d times", PROTO_PARTS_MAX);
	if (field) part.slot = (uint32_t)(field->field.oneof ? field->field.oneof->oneof_number : field->number);
	buf_append(validator->parts, &part, sizeof part);
	return schema_budget_spend(validator->budget, PROTO_COST_PART);
}

static int proto_part_compare(const void *left, const void *right)
{
	const struct proto_part *a = left, *b = right;
	if (a->slot != b->slot) return a->slot < b->slot ? -1 : 1;
	return (a->order > b->order) - (a->order < b->order);
}

static bool proto_require_whole(
	struct proto_validator *validator, const struct proto_decl *message, struct slice content)
{
	size_t at = proto_part_count(validator);
	bool is_valid = proto_part_push(validator, NULL, content) && proto_require(validator, message, at, at + 1);
	validator->parts->n = at * sizeof(struct proto_part);
	return is_valid;
}

static bool proto_has_fields(const struct proto_field *field)
{
	return field->type == PROTO_TYPE_MESSAGE || field->type == PROTO_TYPE_GROUP;
}

/* Checks the elements of repeated fields, and pushes the other fields that matter. */
static bool proto_require_collect(
	struct proto_validator *validator, const struct proto_decl *message, struct slice rest)
{
	while (rest.n > 0) {
		struct proto_item item;
		if (!proto_take_whole_item(validator, &rest, &item)) return false;
		const struct proto_decl *decl = proto_field_find(message, item.number);
		if (!decl) continue;
		const struct proto_field *field = &decl->field;
		if (field->label == PROTO_REPEATED) {
			if (proto_has_fields(field) && !proto_require_whole(validator, field->target, item.content))
				return schema_error_prepend(validator->error, decl->name);
		} else if (field->label == PROTO_REQUIRED || field->oneof || proto_has_fields(field)) {
			if (!proto_part_push(validator, decl, item.content)) return false;
		}
	}
	return true;
}

/* Names the first required field that the sorted parts from `at` on lack. */
static bool proto_require_report(struct proto_validator *validator, const struct proto_decl *message, size_t at)
{
	size_t end = proto_part_count(validator);
	for (size_t i = 0; i < message->index.members.count; i++) {
		const struct proto_decl *field = message->index.members.items[i];
		if (field->field.label != PROTO_REQUIRED) continue;
		while (at < end && proto_part_at(validator, at)->slot < field->number) at++;
		if (at < end && proto_part_at(validator, at)->field == field) continue;
		schema_error_set(validator->error, "the required field is missing");
		return schema_error_prepend(validator->error, field->name);
	}
	UNREACHABLE();
}

/* Checks the message that consists of the parts [first, end). The first pass has bounded the recursion. */
static bool proto_require(struct proto_validator *validator, const struct proto_decl *message, size_t first, size_t end)
{
	size_t base = proto_part_count(validator), required_count = 0;
	for (size_t i = first; i < end; i++)
		if (!proto_require_collect(validator, message, proto_part_at(validator, i)->content)) return false;
	size_t top = proto_part_count(validator);
	qsort(proto_part_at(validator, base), top - base, sizeof(struct proto_part), proto_part_compare);

	for (size_t run = base, at = base; at < top; at++) {
		struct proto_part part = *proto_part_at(validator, at);
		if (proto_part_at(validator, run)->field != part.field) run = at;
		if (at + 1 < top && proto_part_at(validator, at + 1)->slot == part.slot) continue;
		const struct proto_field *field = &part.field->field;
		required_count += field->label == PROTO_REQUIRED;
		if (proto_has_fields(field) && !proto_require(validator, field->target, run, at + 1))
			return schema_error_prepend(validator->error, part.field->name);
	}
	if (required_count < message->index.required_count) return proto_require_report(validator, message, base);
	validator->parts->n = base * sizeof(struct proto_part);

	/* A map entry without a value stands for the empty message. */
	const struct proto_decl *value =
		message->index.is_map_entry && top == base ? proto_field_find(message, 2) : NULL;
	if (value && proto_has_fields(&value->field) && !proto_require(validator, value->field.target, base, base))
		return schema_error_prepend(validator->error, value->name);
	return true;
}

bool proto_validate(const void *compiled, void *scratch, struct slice document, struct schema_budget *budget,
	struct schema_error *error)
{
	const struct proto_program *program = compiled;
	struct proto_validator validator = { .budget = budget, .error = error, .parts = scratch };
	struct slice rest = document;
	buf_clear(validator.parts);
	return proto_validate_fields(&validator, program->root, &rest, 0, 0, NULL) &&
	       (!program->has_required || proto_require_whole(&validator, program->root, document));
}
