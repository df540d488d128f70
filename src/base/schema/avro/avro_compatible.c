/* SPDX-License-Identifier: Apache-2.0 */
/* Checks by Avro's rules of schema resolution that a reader with the new schema can read every datum that a writer
 * with the old schema can write. The path of an error consists of the reader's field names. */
#include <inttypes.h>

#include "avro/avro.h"
#include "pair_set.h"

enum { RESOLUTION_DEPTH_MAX = 300, COST_RESOLUTION_STEP = 20 };

struct avro_resolution {
	bool compares_units; /* not for a version that is active already: its producers must stay accepted */
	struct pair_set pairs;
	struct schema_budget budget;
	struct schema_error *error;
	unsigned depth;
};

static bool avro_resolve(struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader);

static bool avro_names_match(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	struct slice name = avro_short_name(writer->name);
	if (slice_eq(name, avro_short_name(reader->name))) return true;
	if (!reader->aliases) return false;
	JSON_EACH_ITEM (alias, reader->aliases) {
		if (!schema_budget_spend(&check->budget, COST_RESOLUTION_STEP + alias->size)) return false;
		if (slice_eq(name, avro_short_name(json_value_text(alias)))) return true;
	}
	return false;
}

/* Returns true if the types match without regard to their content. Neither is a union. */
static bool avro_types_match(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	enum avro_kind from = writer->kind, to = reader->kind;
	if (!schema_budget_spend(&check->budget, COST_RESOLUTION_STEP + writer->name.n + reader->name.n)) return false;
	if (from == to) return !avro_type_is_named(writer) || avro_names_match(check, writer, reader);
	if (from >= AVRO_INT && from < to && to <= AVRO_DOUBLE) return true;
	return (from == AVRO_STRING && to == AVRO_BYTES) || (from == AVRO_BYTES && to == AVRO_STRING);
}

static const struct avro_field *avro_writer_field(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_field *field)
{
	const struct json_set_slot *slot = json_set_find(&writer->names, field->name, &check->budget);
	for (uint32_t i = 1; !slot && field->aliases && i <= field->aliases->size; i++)
		if (schema_budget_spend(&check->budget, COST_RESOLUTION_STEP))
			slot = json_set_find(&writer->names, field->aliases + i, &check->budget);
	return slot ? &writer->fields[slot->position] : NULL;
}

static bool avro_resolve_record(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	for (const struct avro_field *field = reader->fields; field < reader->fields + reader->count; field++) {
		if (!schema_budget_spend(&check->budget, COST_RESOLUTION_STEP)) return false;
		const struct avro_field *written = avro_writer_field(check, writer, field);
		if (written ? avro_resolve(check, written->type, field->type) : field->default_value != NULL) continue;
		if (!written) schema_error_set(check->error, "the field is new and has no default");
		return schema_error_prepend(check->error, json_value_text(field->name));
	}
	return true;
}

static bool avro_resolve_enum(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	for (uint32_t i = 0; !reader->has_default_symbol && i <= writer->names.mask; i++) {
		const struct json_value *symbol = writer->names.slots[i].value;
		if (symbol && !json_set_find(&reader->names, symbol, &check->budget))
			return schema_error_set(check->error, "%.*s has lost the symbol %.*s and has no default",
				AVRO_NAME_FMT(reader), JSON_FMT(symbol));
	}
	return true;
}

/* Returns the branch that a reader selects: the one with the writer's name, or else the first that matches. */
static const struct avro_type *avro_select_branch(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	const struct avro_type *first = NULL;
	for (uint32_t i = 0; i < reader->count; i++) {
		const struct avro_type *branch = reader->branches[i];
		if (!avro_types_match(check, writer, branch)) continue;
		if (slice_eq(branch->name, writer->name)) return branch;
		if (!first) first = branch;
	}
	return first;
}

static bool avro_unit_changes(const struct avro_type *writer, const struct avro_type *reader)
{
	return writer->hint != HINT_NONE && reader->hint != HINT_NONE && writer->hint != reader->hint;
}

static bool avro_resolve_content(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	if (writer->kind == AVRO_UNION) {
		for (uint32_t i = 0; i < writer->count; i++)
			if (!avro_resolve(check, writer->branches[i], reader)) return false;
		return true;
	}
	if (reader->kind == AVRO_UNION) {
		const struct avro_type *branch = avro_select_branch(check, writer, reader);
		if (branch) return avro_resolve(check, writer, branch);
		return schema_error_set(check->error, "the union has no branch for %.*s", AVRO_NAME_FMT(writer));
	}
	if (!avro_types_match(check, writer, reader))
		return schema_error_set(
			check->error, "%.*s cannot be read as %.*s", AVRO_NAME_FMT(writer), AVRO_NAME_FMT(reader));
	if (writer->logical == AVRO_DECIMAL && reader->logical == AVRO_DECIMAL &&
		(writer->precision != reader->precision || writer->scale != reader->scale))
		return schema_error_set(check->error, "the precision or the scale of the decimal changes");
	if (check->compares_units && avro_unit_changes(writer, reader))
		return schema_error_set(check->error, "the unit of the date or time changes with its logicalType");
	switch (writer->kind) {
	case AVRO_ARRAY:
	case AVRO_MAP: return avro_resolve(check, writer->element, reader->element);
	case AVRO_RECORD: return avro_resolve_record(check, writer, reader);
	case AVRO_ENUM: return avro_resolve_enum(check, writer, reader);
	case AVRO_FIXED:
		return writer->count == reader->count ||
		       schema_error_set(check->error, "the size of %.*s changes from %" PRIu32 " to %" PRIu32,
			       AVRO_NAME_FMT(reader), writer->count, reader->count);
	default: return true;
	}
}

/* The first failure ends the check, so no pair is ever withdrawn. */
static bool avro_resolve(struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	if (check->depth == RESOLUTION_DEPTH_MAX) check->budget.left = -1;
	if (!schema_budget_spend(&check->budget, PAIR_SET_COST)) return false;
	if (!pair_set_add(&check->pairs, writer, reader, 0)) return true;
	check->depth++;
	bool is_readable = avro_resolve_content(check, writer, reader);
	check->depth--;
	return is_readable;
}

static bool avro_is_sized(const struct avro_type *type)
{
	return type->kind == AVRO_BYTES || type->kind == AVRO_STRING;
}

const struct avro_type *avro_reading_type(
	const struct avro_type *writer, const struct avro_type *reader, struct schema_budget *budget)
{
	struct avro_resolution check = { .budget = *budget };
	if (reader->kind == AVRO_UNION) reader = avro_select_branch(&check, writer, reader);
	*budget = check.budget;
	if (!reader) return NULL;
	return reader->kind == writer->kind || (avro_is_sized(reader) && avro_is_sized(writer)) ? reader : NULL;
}

const struct avro_field *avro_written_field(
	const struct avro_type *writer, const struct avro_field *field, struct schema_budget *budget)
{
	struct avro_resolution check = { .budget = *budget };
	const struct avro_field *written = avro_writer_field(&check, writer, field);
	*budget = check.budget;
	return written;
}

bool avro_can_read(const struct avro_schema *reader, const struct avro_schema *writer, struct schema_budget *budget)
{
	struct schema_error ignored = { 0 };
	struct avro_resolution check = { .budget = *budget, .error = &ignored };
	pair_set_init(&check.pairs);
	bool is_readable = avro_resolve(&check, writer->root, reader->root);
	pair_set_deinit(&check.pairs);
	*budget = check.budget;
	return is_readable && !schema_budget_is_spent(budget);
}

bool avro_is_compatible(const void *older, const void *newer, struct schema_error *error)
{
	const struct avro_schema *writer = older, *reader = newer;
	struct avro_resolution check = { .compares_units = true, .budget = { SCHEMA_BUDGET_WORKER }, .error = error };
	pair_set_init(&check.pairs);
	bool is_readable = avro_resolve(&check, writer->root, reader->root);
	pair_set_deinit(&check.pairs);
	if (!schema_budget_is_spent(&check.budget)) return is_readable;
	schema_error_clear(error);
	return schema_error_set(error, "the versions need more work to compare than the limit allows");
}

/* ---- layouts: whether the bytes of one version have the same meaning in another ---- */

static bool avro_layout_stays(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader);

/* Compares as many fields as both have. */
static bool avro_fields_stay(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	for (uint32_t i = 0; i < writer->count && i < reader->count; i++) {
		const struct avro_field *written = avro_writer_field(check, writer, &reader->fields[i]);
		if (!written || written != &writer->fields[i]) return false;
		if (!avro_layout_stays(check, written->type, reader->fields[i].type)) return false;
	}
	return true;
}

/* A symbol or a branch beyond the reader's last one is refused, and so not misread. */
static bool avro_content_stays(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	const uint32_t count = (uint32_t)u64_min(writer->count, reader->count);
	bool stays = true;
	switch (writer->kind) {
	case AVRO_ARRAY:
	case AVRO_MAP: return avro_layout_stays(check, writer->element, reader->element);
	case AVRO_RECORD: return writer->count == reader->count && avro_fields_stay(check, writer, reader);
	case AVRO_ENUM:
		for (uint32_t i = 0; stays && i < count; i++)
			stays = json_value_equals(writer->symbols + i, reader->symbols + i, &check->budget);
		return stays;
	case AVRO_UNION:
		for (uint32_t i = 0; stays && i < count; i++)
			stays = avro_layout_stays(check, writer->branches[i], reader->branches[i]);
		return stays;
	default: return writer->count == reader->count && writer->scale == reader->scale;
	}
}

static bool avro_layout_stays(
	struct avro_resolution *check, const struct avro_type *writer, const struct avro_type *reader)
{
	if (avro_unit_changes(writer, reader)) return false;
	if (writer->kind != reader->kind)
		return (writer->kind == AVRO_INT && reader->kind == AVRO_LONG) ||
		       (writer->kind == AVRO_LONG && reader->kind == AVRO_INT) ||
		       (avro_is_sized(writer) && avro_is_sized(reader));
	if (check->depth == RESOLUTION_DEPTH_MAX || !schema_budget_spend(&check->budget, PAIR_SET_COST)) return false;
	if (!pair_set_add(&check->pairs, writer, reader, 0)) return true;

	check->depth++;
	const bool stays = avro_content_stays(check, writer, reader);
	check->depth--;
	return stays;
}

/* With other fields only at the end of the outermost record, a datum of the writer is too short or too long. */
bool avro_may_misread(const void *older, const void *newer)
{
	const struct avro_type *writer = ((const struct avro_schema *)older)->root;
	const struct avro_type *reader = ((const struct avro_schema *)newer)->root;
	struct avro_resolution check = { .budget = { SCHEMA_BUDGET_WORKER } };
	pair_set_init(&check.pairs);
	const bool stays = writer->kind == AVRO_RECORD && reader->kind == AVRO_RECORD
				   ? avro_fields_stay(&check, writer, reader)
				   : avro_layout_stays(&check, writer, reader);
	pair_set_deinit(&check.pairs);
	return !stays;
}
