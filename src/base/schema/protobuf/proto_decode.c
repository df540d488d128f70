/* SPDX-License-Identifier: Apache-2.0 */
/* Prints a valid document as JSON, by the JSON mapping of proto3 with the names of the .proto file. Well-known types are
 * printed like other messages, and unknown fields are left out. thebes/schema_read.h has the exceptions.
 *
 * The fields of a message may come in any order and repeatedly, so they are put on a stack and sorted. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "json/json_print.h"
#include "proto.h"

enum { OCCURRENCES_MAX = 1024 * 1024, COST_OCCURRENCE = 200, COST_MEMBER = 10, COST_TIMESTAMP = 500 };

struct occurrence {
	const struct proto_decl *field; /* NULL: the document */
	struct slice content;           /* the bytes of the value, without a tag and a length */
	uint32_t slot;                  /* the field number; the fields of a oneof share one */
	uint32_t order;
	bool is_replaced; /* an entry of a map, by a later one with its key */
};

struct proto_decoder {
	struct json_printer *printer; /* borrowed */
	struct schema_error *error;   /* borrowed */
	ARRAY(struct occurrence) stack;
};

/* The result is valid until the next push. */
static struct occurrence *occurrence_at(const struct proto_decoder *d, size_t index) { return d->stack.items + index; }

static bool occurrence_push(struct proto_decoder *d, const struct proto_decl *field, struct slice content)
{
	struct occurrence o = { .field = field, .content = content, .order = (uint32_t)d->stack.count };
	if (o.order == OCCURRENCES_MAX)
		return schema_error_set(d->error, "the document has more than %d fields", OCCURRENCES_MAX);
	if (field) o.slot = (uint32_t)(field->field.oneof ? field->field.oneof->oneof_number : field->number);
	array_push(&d->stack, o);
	return schema_budget_spend(d->printer->budget, COST_OCCURRENCE);
}

static int occurrence_compare(const void *left, const void *right)
{
	const struct occurrence *a = left, *b = right;
	if (a->slot != b->slot) return a->slot < b->slot ? -1 : 1;
	return (a->order > b->order) - (a->order < b->order);
}

/* Pushes the known fields of the message that consists of the occurrences [first, end), and sorts them. */
static bool occurrences_collect(struct proto_decoder *d, const struct proto_decl *message, size_t first, size_t end)
{
	size_t base = d->stack.count;
	for (size_t i = first; i < end; i++) {
		for (struct slice rest = occurrence_at(d, i)->content, content; rest.n > 0;) {
			uint32_t number;
			if (!proto_take_field(&rest, d->printer->budget, &number, &content)) return false;
			const struct proto_decl *field = proto_field_find(message, number);
			if (field && !occurrence_push(d, field, content)) return false;
		}
	}
	qsort(occurrence_at(d, base), d->stack.count - base, sizeof(struct occurrence), occurrence_compare);
	return true;
}

/* ---- scalars ---- */

/* Consumes a number. Empty content is the default, 0. */
static uint64_t number_take(enum proto_type type, struct slice *content)
{
	const struct proto_type_info *info = &proto_types[type];
	uint64_t bits = 0;
	if (info->wire == PROTO_WIRE_VARINT) {
		(void)uvarint_take_truncating(content, 10, &bits);
	} else if (content->n) {
		bits = info->wire == PROTO_WIRE_FIXED64 ? le64_get(content->p) : le32_get(content->p);
		*content = slice_from(*content, info->wire == PROTO_WIRE_FIXED64 ? 8 : 4);
	}
	bool is_narrow = info->integer_bits == 32 || type == PROTO_TYPE_ENUM;
	if (is_narrow) bits = (uint32_t)bits;
	if (type == PROTO_TYPE_SINT32 || type == PROTO_TYPE_SINT64) return bits >> 1 ^ (0 - (bits & 1));
	return is_narrow && (info->is_signed || type == PROTO_TYPE_ENUM) ? (uint64_t)(int32_t)bits : bits;
}

static bool enum_print(struct json_printer *p, const struct proto_decl *type, uint64_t bits)
{
	const struct proto_decl *value = proto_field_find(type, (int64_t)bits);
	if (!value) printer_hint(p, HINT_UNNAMED);
	return value ? printer_text(p, value->name) : printer_integer(p, bits, true);
}

/* Consumes and prints one value. Integers of 64 bits are strings, as are the keys of a map. */
static bool scalar_print(struct json_printer *p, const struct proto_field *field, struct slice *content, bool is_key)
{
	const struct proto_type_info *info = &proto_types[field->type];
	if (field->type == PROTO_TYPE_STRING) return printer_text(p, *content);
	if (field->type == PROTO_TYPE_BYTES) return printer_base64(p, *content);
	uint8_t bytes[8];
	uint64_t bits = number_take(field->type, content);
	le64_put(bytes, bits);
	if (field->type == PROTO_TYPE_ENUM) return enum_print(p, field->target, bits);
	if (field->type == PROTO_TYPE_DOUBLE) return printer_real(p, slice_of(bytes, 8));
	if (field->type == PROTO_TYPE_FLOAT) return printer_real(p, slice_of(bytes, 4));
	struct slice quote = is_key || (info->integer_bits == 64 && !p->is_for_program) ? SLICE("\"") : SLICE_NULL;
	return printer_raw(p, quote) &&
	       (field->type == PROTO_TYPE_BOOL ? printer_raw(p, bits ? SLICE("true") : SLICE("false"))
					       : printer_integer(p, bits, info->is_signed)) &&
	       printer_raw(p, quote);
}

/* ---- keys of maps. A writer may repeat one, as when it joins two messages, and then the last entry counts ---- */

struct map_entry_key {
	struct slice text;
	uint64_t number;
	size_t at; /* on the stack */
};

static int map_entry_key_compare(const void *left, const void *right)
{
	const struct map_entry_key *a = left, *b = right;
	if (a->number != b->number) return a->number < b->number ? -1 : 1;
	const int order = slice_cmp(a->text, b->text);
	return order ? order : (a->at > b->at) - (a->at < b->at);
}

static bool map_entry_key_read(struct proto_decoder *d, enum proto_type type, size_t at, struct map_entry_key *key)
{
	*key = (struct map_entry_key) { .at = at };
	for (struct slice rest = occurrence_at(d, at)->content, content; rest.n > 0;) {
		uint32_t number;
		if (!proto_take_field(&rest, d->printer->budget, &number, &content)) return false;
		if (number == 1 && type == PROTO_TYPE_STRING)
			key->text = content;
		else if (number == 1)
			key->number = number_take(type, &content);
	}
	if (type == PROTO_TYPE_BOOL) key->number = key->number != 0;
	return true;
}

static bool map_entries_mark_replaced(struct proto_decoder *d, const struct proto_decl *entry, size_t first, size_t end)
{
	const enum proto_type type = proto_field_find(entry, 1)->field.type;
	const size_t count = end - first;
	if (count < 2) return true;
	struct map_entry_key *keys = mem_alloc(count * sizeof *keys);
	bool is_good = true;
	for (size_t i = 0; is_good && i < count; i++) is_good = map_entry_key_read(d, type, first + i, &keys[i]);
	if (is_good) qsort(keys, count, sizeof *keys, map_entry_key_compare);
	for (size_t i = 0; is_good && i + 1 < count; i++)
		occurrence_at(d, keys[i].at)->is_replaced =
			keys[i].number == keys[i + 1].number && slice_eq(keys[i].text, keys[i + 1].text);
	mem_free(keys);
	return is_good;
}

/* ---- messages. Validation has bounded the recursion ---- */

static bool message_print(struct proto_decoder *d, const struct proto_decl *message, size_t first, size_t end);

/* Prints a field that is not repeated: the occurrences of a message are merged, and of other values the last counts. */
static bool value_print(struct proto_decoder *d, const struct proto_field *field, size_t first, size_t end, bool is_key)
{
	if (field->type == PROTO_TYPE_MESSAGE || field->type == PROTO_TYPE_GROUP)
		return message_print(d, field->target, first, end);
	struct slice content = first < end ? occurrence_at(d, end - 1)->content : SLICE_NULL;
	return scalar_print(d->printer, field, &content, is_key);
}

static bool entry_print(struct proto_decoder *d, const struct proto_decl *entry, size_t at)
{
	size_t base = d->stack.count, value = base;
	if (!occurrences_collect(d, entry, at, at + 1)) return false;
	size_t top = d->stack.count;
	while (value < top && occurrence_at(d, value)->slot == 1) value++;
	bool is_good = value_print(d, &proto_field_find(entry, 1)->field, base, value, true) &&
		       printer_raw(d->printer, SLICE(":")) &&
		       value_print(d, &proto_field_find(entry, 2)->field, value, top, false);
	d->stack.count = base;
	return is_good;
}

/* An occurrence of numbers has one of them, or any number if it is packed. */
static bool elements_print(struct proto_decoder *d, const struct proto_field *field, size_t at)
{
	if (field->is_map) return printer_separate(d->printer) && entry_print(d, field->target, at);
	if (!proto_type_is_packable(field->type))
		return printer_separate(d->printer) && value_print(d, field, at, at + 1, false);
	for (struct slice content = occurrence_at(d, at)->content; content.n > 0;)
		if (!printer_separate(d->printer) || !scalar_print(d->printer, field, &content, false)) return false;
	return true;
}

static bool field_print(struct proto_decoder *d, const struct proto_decl *decl, size_t first, size_t end)
{
	const struct proto_field *field = &decl->field;
	if (!printer_key(d->printer, decl->kind == PROTO_EXTENSION ? decl->full_name : decl->name)) return false;
	if (field->label != PROTO_REPEATED) return value_print(d, field, first, end, false);
	if (!printer_raw(d->printer, field->is_map ? SLICE("{") : SLICE("["))) return false;
	if (field->is_map && d->printer->is_for_program && !map_entries_mark_replaced(d, field->target, first, end))
		return false;
	for (size_t at = first; at < end; at++)
		if (!occurrence_at(d, at)->is_replaced && !elements_print(d, field, at)) return false;
	return printer_raw(d->printer, field->is_map ? SLICE("}") : SLICE("]"));
}

/* ---- for a program. The fields of the message are on the stack from `base` on ---- */

/* A writer leaves out a field without presence if it has the default value. */
static bool field_has_presence(const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	if (decl->kind == PROTO_EXTENSION) return true;
	return field->label != PROTO_REPEATED &&
	       (!decl->parent->is_proto3 || field->oneof || field->is_proto3_optional ||
		       field->type == PROTO_TYPE_MESSAGE);
}

static bool defaults_print(struct proto_decoder *d, const struct proto_decl *message, size_t base)
{
	const struct proto_decls *members = &message->index.members;
	const size_t top = d->stack.count;
	if (!schema_budget_spend(d->printer->budget, COST_MEMBER * members->count)) return false;
	for (size_t i = 0, at = base; i < members->count; i++) {
		const struct proto_decl *decl = members->items[i];
		while (at < top && occurrence_at(d, at)->slot < decl->number) at++;
		if (field_has_presence(decl) || (at < top && occurrence_at(d, at)->field == decl)) continue;
		if (!field_print(d, decl, top, top)) return false;
	}
	return true;
}

/* Prints null for a time outside the years 1 to 9999, which the type forbids. */
static bool timestamp_print(struct proto_decoder *d, size_t base)
{
	int64_t seconds = 0, nanos = 0;
	for (size_t at = base; at < d->stack.count; at++) {
		struct occurrence o = *occurrence_at(d, at);
		*(o.slot == 1 ? &seconds : &nanos) = (int64_t)number_take(o.field->field.type, &o.content);
	}
	struct tm t;
	char text[100];
	if (seconds < -62135596800 || seconds > 253402300799 || nanos < 0 || nanos >= (int64_t)NS_PER_S ||
		!gmtime_r(&(time_t) { seconds }, &t))
		return printer_raw(d->printer, SLICE("null"));
	size_t n = (size_t)snprintf(text, sizeof text, "%04d-%02d-%02dT%02d:%02d:%02d.%09d", t.tm_year + 1900,
		t.tm_mon + 1, t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec, (int)nanos);
	while (text[n - 1] == '0') n--;
	n -= nanos == 0;
	text[n++] = 'Z';
	printer_hint(d->printer, HINT_TIME_TEXT);
	return schema_budget_spend(d->printer->budget, COST_TIMESTAMP) && printer_text(d->printer, slice_of(text, n));
}

static bool message_is_wrapper(const struct proto_decl *message)
{
	return message->index.members.count == 1 && slice_eq(message->index.members.items[0]->name, SLICE("value"));
}

/* Of a oneof, only the last member counts. */
static bool fields_print(struct proto_decoder *d, const struct proto_decl *message, size_t base)
{
	if (!printer_raw(d->printer, SLICE("{"))) return false;
	size_t top = d->stack.count;
	for (size_t run = base, at = base; at < top; at++) {
		struct occurrence o = *occurrence_at(d, at);
		if (occurrence_at(d, run)->field != o.field) run = at;
		if (at + 1 < top && occurrence_at(d, at + 1)->slot == o.slot) continue;
		if (!field_print(d, o.field, run, at + 1)) return false;
	}
	return (!d->printer->is_for_program || defaults_print(d, message, base)) && printer_raw(d->printer, SLICE("}"));
}

static bool message_print(struct proto_decoder *d, const struct proto_decl *message, size_t first, size_t end)
{
	const size_t base = d->stack.count;
	const bool is_well_known = d->printer->is_for_program && message->is_imported;
	bool is_good;
	if (!occurrences_collect(d, message, first, end)) return false;
	if (is_well_known && slice_eq(message->name, SLICE("Timestamp")))
		is_good = timestamp_print(d, base);
	else if (is_well_known && message_is_wrapper(message))
		is_good = value_print(d, &message->index.members.items[0]->field, base, d->stack.count, false);
	else
		is_good = fields_print(d, message, base);
	d->stack.count = base;
	return is_good;
}

bool proto_decode(const void *compiled, void *scratch, struct slice document, struct json_printer *printer,
	struct schema_error *error)
{
	const struct proto_program *program = compiled;
	struct proto_decoder d = { .printer = printer, .error = error };
	bool is_good = proto_validate(program, scratch, document, printer->budget, error) &&
		       occurrence_push(&d, NULL, document) && message_print(&d, program->root, 0, 1);
	array_deinit(&d.stack);
	return is_good;
}
