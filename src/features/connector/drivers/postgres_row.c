/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a row, a change or a tombstone, and chooses its action. Values are copied as the message has written them, so numbers
 * keep their digits. */
#include "postgres_row.h"

#include <stdlib.h>

#include "kind.h"
#include "thebes/json_writer.h"
#include "thebes/station_keys.h"

/* ---- tables ---- */

static int column_compare(const void *a, const void *b)
{
	return slice_cmp(((const struct postgres_column *)a)->name, ((const struct postgres_column *)b)->name);
}

void postgres_table_sort(struct postgres_table *table)
{
	qsort(table->columns, table->column_count, sizeof *table->columns, column_compare);
}

struct postgres_column *postgres_column_find(const struct postgres_table *table, struct slice name)
{
	const struct postgres_column wanted = { .name = name };
	return bsearch(&wanted, table->columns, table->column_count, sizeof wanted, column_compare);
}

static bool column_is_missing(const struct postgres_table *table, struct slice name, struct buf *why)
{
	buf_printf(why, "table %s has no column ", table->quoted);
	buf_append_clean(why, slice_first(name, 100));
	return false;
}

bool postgres_table_set_key(struct postgres_table *table, struct slice list, struct buf *why)
{
	for (size_t i = 0; i < table->column_count; i++) table->columns[i].is_key = false;
	while (list.n) {
		ptrdiff_t comma = slice_find(list, ',');
		struct slice name = slice_first(list, comma < 0 ? list.n : (size_t)comma);
		struct postgres_column *column = postgres_column_find(table, name);
		if (!column) return column_is_missing(table, name, why);
		column->is_key = true;
		list = slice_from(list, name.n + 1);
	}
	return true;
}

/* ---- the text of JSON values ---- */

/* A value on the tape, and its text in the message. */
struct field {
	const struct json_value *value; /* NULL: absent */
	struct slice source;
	bool is_json_null; /* its null is JSON's */
	bool is_json_text; /* its string has the text of a JSON value */
};

static bool byte_is_separator(uint8_t c) { return c <= ' ' || c == ',' || c == ':'; }

/* Removes the next key or value from the inside of an object or array that the tape has accepted. */
static struct slice source_take(struct slice *rest)
{
	const uint8_t *p = rest->p;
	while (byte_is_separator(*p)) p++;
	const uint8_t *start = p;
	size_t depth = 0;
	do {
		const uint8_t c = *p++;
		if (c == '"') {
			while (*p != '"') p += *p == '\\' ? 2 : 1;
			p++;
		} else if (c == '{' || c == '[') {
			depth++;
		} else if (c == '}' || c == ']') {
			depth--;
		} else if (depth == 0) {
			while (!byte_is_separator(*p) && *p != '}' && *p != ']') p++;
		}
	} while (depth > 0);
	*rest = slice_from(*rest, (size_t)(p - rest->p));
	return slice_of(start, (size_t)(p - start));
}

static struct slice source_inside(struct slice source)
{
	while (byte_is_separator(source.p[0])) source = slice_from(source, 1);
	return slice_from(source, 1);
}

/* Adds the blanks on both sides of the value of an object's member. */
static struct slice source_with_blanks(struct slice source)
{
	while (source.p[-1] <= ' ') source.p--, source.n++;
	while (source.p[source.n] <= ' ') source.n++;
	return source;
}

/* ---- the fields of a message ---- */

enum side { SIDE_NEW, SIDE_OLD, SIDE_COUNT };

/* One message on its way to a row. */
struct reading {
	struct postgres_planner *planner;
	const struct postgres_table *table;
	struct slice header;
	struct field *fields[SIDE_COUNT]; /* for each column */
	struct postgres_shape *shape;
	struct buf *why;
	const struct flow_msg *msg;
};

static bool reading_refuse(const struct reading *r, const char *reason)
{
	buf_append_str(r->why, reason);
	return false;
}

static struct field reading_parse(const struct reading *r, struct slice text)
{
	struct schema_budget budget = { INT64_MAX };
	struct schema_error error;
	const bool is_json = json_tape_parse(&r->planner->tape, text, &budget, &error);
	return (struct field) { .value = is_json ? r->planner->tape.values : NULL, .source = text };
}

static struct field *reading_field(const struct reading *r, enum side side, struct slice name)
{
	const struct postgres_column *column = postgres_column_find(r->table, name);
	return column ? &r->fields[side][column - r->table->columns] : NULL;
}

static bool reading_take_object(const struct reading *r, enum side side, struct field object, bool ignores_unknown)
{
	struct slice rest = source_inside(object.source);
	JSON_EACH_KEY (key, object.value) {
		struct field *field = reading_field(r, side, json_value_text(key));
		(void)source_take(&rest);
		const struct slice source = source_take(&rest);
		if (field) *field = (struct field) { .value = key + 1, .source = source };
		if (!field && !ignores_unknown) return column_is_missing(r->table, json_value_text(key), r->why);
	}
	return true;
}

/* Returns true if a generated column of the key has no field, and must be computed from those of other columns. */
static bool reading_computes_key(const struct reading *r, enum side side)
{
	for (size_t i = 0; i < r->table->column_count; i++)
		if (r->table->columns[i].is_key && r->table->columns[i].generation && !r->fields[side][i].value)
			return true;
	return false;
}

/* Returns true if the column's field is needed to find a row by its key. */
static bool reading_key_needs(const struct reading *r, enum side side, size_t at)
{
	const struct postgres_column *column = &r->table->columns[at];
	if (column->is_key) return !column->generation || r->fields[side][at].value;
	return column->feeds_key && reading_computes_key(r, side);
}

/* Returns the first column that the key needs and that has no field, or NULL. */
static const struct postgres_column *reading_missing_key(const struct reading *r, enum side side)
{
	for (size_t i = 0; i < r->table->column_count; i++)
		if (reading_key_needs(r, side, i) && !r->fields[side][i].value) return &r->table->columns[i];
	return NULL;
}

static bool field_is_null(const struct field *field)
{
	return field->value && field->value->kind == KIND_NULL && !field->is_json_null;
}

static bool reading_key_has_null(const struct reading *r, enum side side)
{
	for (size_t i = 0; i < r->table->column_count; i++)
		if (r->table->columns[i].is_key && field_is_null(&r->fields[side][i])) return true;
	return false;
}

/* Makes NULL a value of the key like any other. A generated column takes no value, so its field may be anything. */
static void reading_use_nulls(const struct reading *r, enum side side)
{
	for (size_t i = 0; i < r->table->column_count; i++) {
		uint8_t *use = &r->shape->uses[i];
		if ((*use & USE_KEY) && (*use & (USE_NEW | USE_OLD)) && field_is_null(&r->fields[side][i]))
			*use |= USE_NULL;
	}
}

static bool reading_refuse_key(const struct reading *r, const struct postgres_column *missing)
{
	buf_printf(r->why, "the payload has no field %.*s, which is part of the key", SLICE_FMT(missing->name));
	return false;
}

static size_t reading_count(const struct reading *r, uint8_t uses)
{
	size_t count = 0;
	for (size_t i = 0; i < r->table->column_count; i++) count += (r->shape->uses[i] & uses) == uses;
	return count;
}

/* Sets the uses of the new values. */
static bool reading_use_new(const struct reading *r)
{
	for (size_t i = 0; i < r->table->column_count; i++) {
		const struct postgres_column *column = &r->table->columns[i];
		uint8_t *use = &r->shape->uses[i];
		if (!r->fields[SIDE_NEW][i].value) continue;
		if (!column->is_generated) *use |= USE_NEW | USE_INSERT;
		if (!column->is_generated && !column->is_identity && !column->is_key) *use |= USE_UPDATE;
		if (r->shape->is_change && column->is_key) *use |= USE_NEW;
		if (r->shape->is_change && column->is_identity && !column->is_key) *use |= USE_IDENTITY;
	}
	if (reading_count(r, USE_INSERT)) return true;
	buf_printf(r->why, "the payload has no field for a column of table %s", r->table->quoted);
	return false;
}

static void reading_use_old(const struct reading *r, bool is_key_only)
{
	for (size_t i = 0; i < r->table->column_count; i++)
		if (r->fields[SIDE_OLD][i].value && (!is_key_only || reading_key_needs(r, SIDE_OLD, i)))
			r->shape->uses[i] |= USE_OLD;
}

/* ---- rows ---- */

/* PostgreSQL checks the constraints of the proposed row before it looks for a conflict. A trigger on inserts sees the rows of
 * an upsert, so it keeps that statement while the statement can succeed. */
static bool row_needs_merge(const struct reading *r)
{
	if (reading_count(r, USE_KEY) != reading_count(r, USE_KEY | USE_NEW)) return false;
	for (size_t i = 0; i < r->table->column_count; i++)
		if ((r->shape->uses[i] & (USE_STORED | USE_NEW)) == USE_STORED &&
			(r->table->columns[i].is_required || !r->table->has_insert_trigger))
			return true;
	return false;
}

static bool row_read(const struct reading *r, const struct flow_msg *msg)
{
	static const struct json_value string = { .kind = KIND_STRING };
	const struct field payload = reading_parse(r, msg->payload);
	const struct postgres_column *id = postgres_column_find(r->table, SLICE(POSTGRES_ID_COLUMN));
	if (!json_value_is(payload.value, KINDS_OBJECT)) return reading_refuse(r, "the payload is not a JSON object");
	if (!reading_take_object(r, SIDE_NEW, payload, r->planner->ignores_unknown)) return false;
	if (id) r->fields[SIDE_NEW][id - r->table->columns].value = NULL;
	for (size_t i = 0; i < r->table->column_count; i++) {
		const struct postgres_column *column = &r->table->columns[i];
		if (column->is_key && !column->is_generated && column != id && !r->fields[SIDE_NEW][i].value)
			return reading_refuse_key(r, column);
	}
	if (!reading_use_new(r)) return false;
	if (id) {
		const size_t at = (size_t)(id - r->table->columns);
		json_put_text(&r->planner->key, NULL, msg->key);
		struct slice rest = buf_slice(&r->planner->key);
		r->fields[SIDE_NEW][at] = (struct field) { .value = &string, .source = source_take(&rest) };
		r->shape->uses[at] |= USE_NEW | USE_INSERT | (reading_count(r, USE_UPDATE) ? USE_UPDATE : 0);
	}
	reading_use_nulls(r, SIDE_NEW);
	if (reading_count(r, USE_KEY) && msg->may_be_stale)
		r->shape->action = ACTION_INSERT_NEW;
	else if (reading_count(r, USE_KEY))
		r->shape->action = row_needs_merge(r) ? ACTION_MERGE : ACTION_UPSERT;
	else
		r->shape->action = id && id->is_unique ? ACTION_INSERT_ONCE : ACTION_INSERT;
	return true;
}

/* ---- tombstones ---- */

/* Takes a key that is an object with the key's columns, or the array of a PostgreSQL source that ends with one. */
static bool tombstone_take_object(const struct reading *r, struct slice text)
{
	struct field key = reading_parse(r, text);
	if (json_value_is(key.value, KINDS_ARRAY) && key.value->size == 3) {
		struct slice rest = source_inside(text);
		JSON_EACH_ITEM (item, r->planner->tape.values)
			key = (struct field) { .value = item, .source = source_take(&rest) };
	}
	return json_value_is(key.value, KINDS_OBJECT) && reading_take_object(r, SIDE_OLD, key, true) &&
	       !reading_missing_key(r, SIDE_OLD);
}

/* Takes a key that is the value of the key's only column. */
static bool tombstone_take_value(const struct reading *r, struct slice key)
{
	struct buf *json = &r->planner->text;
	size_t at = 0;
	if (reading_count(r, USE_KEY) > 1)
		return reading_refuse(r, "the tombstone's key is not a JSON object with the columns of the key");
	while (!r->table->columns[at].is_key) at++;
	buf_clear(json);
	if (utf8_is_valid(key) && slice_find(key, 0) < 0) {
		json_put_text(json, NULL, key);
	} else if (r->table->columns[at].base == BASE_BYTEA) {
		buf_append_str(json, "\"\\\\x");
		hex_encode(json, key);
		buf_append_byte(json, '"');
	} else {
		return reading_refuse(r, "the tombstone's key is not text");
	}
	struct slice rest = buf_slice(json), source = source_take(&rest);
	r->fields[SIDE_OLD][at] =
		reading_parse(r, slice_of(arena_strndup(&r->planner->memory, source.p, source.n), source.n));
	return true;
}

static bool tombstone_read(const struct reading *r, const struct flow_msg *msg)
{
	struct slice key = connector_header_find(msg->header, KEY_HEADER);
	if (!r->planner->deletes_tombstones)
		return reading_refuse(r, "the payload is not a JSON object; a tombstone needs tombstones=delete");
	if (!key.n) return reading_refuse(r, "the tombstone has no header " KEY_HEADER);
	if (!reading_count(r, USE_KEY)) return reading_refuse(r, "a tombstone needs a table with a key");
	key = flow_bytes_decode(key, &r->planner->key);
	if (!tombstone_take_object(r, key) && !tombstone_take_value(r, key)) return false;
	reading_use_old(r, true);
	reading_use_nulls(r, SIDE_OLD);
	r->shape->action = ACTION_DELETE;
	return true;
}

/* ---- changes ---- */

enum change_member {
	MEMBER_OP,
	MEMBER_TABLE,
	MEMBER_LSN,
	MEMBER_UNCHANGED,
	MEMBER_NEW, /* this one and the next two in the order of enum side */
	MEMBER_OLD,
	MEMBER_NULLS,
	MEMBER_OLD_NULLS,
	MEMBER_TEXTS,
	MEMBER_OLD_TEXTS,
	MEMBER_PARTITION,
	MEMBER_SCHEMA,
	MEMBER_ROOT,
	MEMBER_AMBIGUOUS,
	MEMBER_SUPERSEDED,
	MEMBER_COUNT,
};

static void change_split(struct field payload, struct field members[MEMBER_COUNT])
{
	static const char *const names[MEMBER_COUNT] = { "op", "table", "lsn", "unchanged", "new", "old", "json_nulls",
		"old_json_nulls", "json_texts", "old_json_texts", "may_be_partition", "schema", "partition_of",
		"may_match_others", "superseded" };
	struct slice rest = source_inside(payload.source);
	JSON_EACH_KEY (key, payload.value) {
		(void)source_take(&rest);
		const struct field member = { .value = key + 1, .source = source_take(&rest) };
		for (size_t i = 0; i < MEMBER_COUNT; i++)
			if (key->size && (char)key->text[0] == names[i][0] &&
				slice_eq_str(json_value_text(key), names[i]))
				members[i] = member;
	}
}

static bool field_is_text(struct field field, const char *text)
{
	return json_value_is(field.value, KINDS_STRING) && slice_eq_str(json_value_text(field.value), text);
}

static void change_take_marks(const struct reading *r, enum side side, const struct json_value *names, bool are_nulls)
{
	if (!json_value_is(names, KINDS_ARRAY)) return;
	JSON_EACH_ITEM (name, names) {
		struct field *field = name->kind == KIND_STRING ? reading_field(r, side, json_value_text(name)) : NULL;
		if (field) *(are_nulls ? &field->is_json_null : &field->is_json_text) = true;
	}
}

static bool change_take_side(const struct reading *r, const struct field members[MEMBER_COUNT], enum side side)
{
	if (!json_value_is(members[MEMBER_NEW + (unsigned)side].value, KINDS_OBJECT))
		return reading_refuse(
			r, side == SIDE_NEW ? "the change has no object new" : "the change has no object old");
	if (!reading_take_object(r, side, members[MEMBER_NEW + (unsigned)side], r->planner->ignores_unknown))
		return false;
	change_take_marks(r, side, members[MEMBER_NULLS + (unsigned)side].value, true);
	change_take_marks(r, side, members[MEMBER_TEXTS + (unsigned)side].value, false);
	return true;
}

/* Returns true if `unchanged` names a column that the sink does not ignore. */
static bool change_lacks_values(const struct reading *r, const struct field members[MEMBER_COUNT])
{
	const struct json_value *names = members[MEMBER_UNCHANGED].value;
	if (!json_value_is(names, KINDS_ARRAY)) return false;
	JSON_EACH_ITEM (name, names) {
		const struct postgres_column *column =
			name->kind == KIND_STRING ? postgres_column_find(r->table, json_value_text(name)) : NULL;
		if (column ? !column->is_generated : !r->planner->ignores_unknown) return true;
	}
	return false;
}

static bool change_refuse_incomplete(const struct reading *r, const char *what)
{
	r->planner->is_incomplete = true;
	buf_printf(r->why, "PostgreSQL has sent %s. " POSTGRES_FULL_ADVICE, what);
	return false;
}

/* Finds the row by the key if the old values have it, else by all of them. Several rows of the origin may have NULL in a
 * key. Returns false if the values identify no row. */
static bool change_use_old(const struct reading *r, const struct field members[MEMBER_COUNT],
	enum postgres_action by_key, enum postgres_action by_values)
{
	const bool has_key = reading_count(r, USE_KEY) && !reading_missing_key(r, SIDE_OLD);
	const bool is_unique = has_key && !reading_key_has_null(r, SIDE_OLD) && !reading_key_has_null(r, SIDE_NEW);
	reading_use_old(r, is_unique);
	r->shape->action = is_unique ? by_key : by_values;
	r->shape->may_match_others = !is_unique && members[MEMBER_AMBIGUOUS].value;

	if (r->shape->may_match_others)
		return reading_count(r, USE_OLD) || change_refuse_incomplete(r, "no old values of the row");
	return has_key || reading_count(r, USE_OLD) > reading_count(r, USE_OLD | USE_KEY) ||
	       reading_refuse(r, "the old values of the change do not identify a row");
}

static bool change_keeps_key(const struct reading *r)
{
	for (size_t i = 0; i < r->table->column_count; i++)
		if (reading_key_needs(r, SIDE_NEW, i) &&
			!slice_eq(r->fields[SIDE_NEW][i].source, r->fields[SIDE_OLD][i].source))
			return false;
	return reading_count(r, USE_KEY) > 0 && !reading_key_has_null(r, SIDE_NEW);
}

/* Returns the object in a source's key, which has the columns of the origin's replica identity, or NULL. */
static const struct json_value *change_identity(const struct reading *r)
{
	struct json_tape *tape = &r->planner->key_tape;
	const struct slice key = connector_header_find(r->header, KEY_HEADER);
	const struct json_value *last = NULL;
	struct schema_budget budget = { INT64_MAX };
	struct schema_error error;
	if (!key.n || !json_tape_parse(tape, flow_bytes_decode(key, &r->planner->key), &budget, &error)) return NULL;
	if (!json_value_is(tape->values, KINDS_ARRAY) || tape->values->size != 3) return NULL;
	JSON_EACH_ITEM (item, tape->values) last = item;
	return json_value_is(last, KINDS_OBJECT) ? last : NULL;
}

/* An update has no old values if it keeps the origin's replica identity, but it may change other columns of the table's key.
 * Only a row that has both the identity and the new key shows that it does not. Returns false if the identity is unknown. */
static bool change_check_identity(const struct reading *r)
{
	const struct json_value *identity = change_identity(r);
	size_t covered = 0;
	if (!identity) return false;
	JSON_EACH_KEY (name, identity) {
		const struct postgres_column *column = postgres_column_find(r->table, json_value_text(name));
		covered += column && column->is_key;
	}
	r->shape->hides_old_key = covered < reading_count(r, USE_KEY);
	if (!r->shape->hides_old_key) return true;
	JSON_EACH_KEY (name, identity) {
		const struct postgres_column *column = postgres_column_find(r->table, json_value_text(name));
		uint8_t *use = column ? &r->shape->uses[column - r->table->columns] : NULL;
		if (use && (*use & USE_NEW)) *use |= USE_KEY;
	}
	return true;
}

/* Prepares an update without old values, whose row must be found by the new ones. A key that the table generates is taken
 * for the origin's. */
static bool change_use_new_key(const struct reading *r, const struct field members[MEMBER_COUNT])
{
	const bool is_ambiguous = members[MEMBER_AMBIGUOUS].value, is_of_source = members[MEMBER_LSN].value;
	if (!reading_count(r, USE_KEY) && is_ambiguous) return change_refuse_incomplete(r, "no old values of the row");
	if (!reading_count(r, USE_KEY)) {
		buf_printf(r->why, "table %s has no primary key, and the update has no old values", r->table->quoted);
		return false;
	}

	const bool has_identity = change_check_identity(r);
	if (reading_key_has_null(r, SIDE_NEW) && is_of_source && (is_ambiguous || !has_identity))
		return change_refuse_incomplete(r, "no old values of the row, and its key has NULL");
	r->shape->hides_old_key |= is_ambiguous && !reading_computes_key(r, SIDE_NEW);
	reading_use_nulls(r, SIDE_NEW);
	return true;
}

static bool change_read_update(const struct reading *r, const struct field members[MEMBER_COUNT])
{
	const struct json_value *old = members[MEMBER_OLD].value;
	const bool has_old = old && old->kind != KIND_NULL;
	r->shape->is_partial = change_lacks_values(r, members);
	if (has_old && !change_take_side(r, members, SIDE_OLD)) return false;
	if (!has_old && !change_use_new_key(r, members)) return false;
	if (!has_old || change_keeps_key(r)) {
		r->shape->action = r->shape->is_partial || r->shape->hides_old_key ? ACTION_PATCH : ACTION_UPSERT;
		return true;
	}
	for (size_t i = 0; i < r->table->column_count; i++)
		if (r->shape->uses[i] & USE_INSERT)
			r->shape->uses[i] |= r->table->columns[i].is_identity ? USE_IDENTITY : USE_UPDATE;
	return change_use_old(r, members, ACTION_REKEY, ACTION_REPLACE);
}

/* Returns a name as it stands between the quotes of an identifier, borrowed until the planner prints again. */
static struct slice name_escape(const struct reading *r, const struct json_value *name)
{
	struct buf *text = &r->planner->text;
	buf_clear(text);
	for (size_t i = 0; i < name->size; i++) {
		if (name->text[i] == '"') buf_append_byte(text, '"');
		buf_append_byte(text, name->text[i]);
	}
	return buf_slice(text);
}

static bool table_name_contains(const struct postgres_table *table, struct slice name)
{
	return name.n && memmem(table->quoted, strlen(table->quoted), name.p, name.n);
}

static bool table_name_has_word(const struct postgres_table *table, struct slice word)
{
	static const char separators[] = "._\""; /* strchr also finds the end */
	for (struct slice rest = slice_of_str(table->quoted); rest.n;
		rest = slice_from(rest, strcspn((const char *)rest.p, separators) + 1))
		if (slice_has_prefix(rest, word) && strchr(separators, rest.p[word.n])) return true;
	return false;
}

/* The copy of a partition has the partition's name in its own. Any other table may have the rows of other partitions. */
static bool change_read_truncate(const struct reading *r, const struct field members[MEMBER_COUNT])
{
	const struct json_value *table = members[MEMBER_TABLE].value;
	r->shape->action = ACTION_TRUNCATE;
	if (!members[MEMBER_PARTITION].value || !json_value_is(table, KINDS_STRING)) return true;
	if (table_name_contains(r->table, name_escape(r, table)) && !r->planner->is_name_ambiguous) return true;
	buf_printf(r->why,
		"the truncate may concern only a partition, so table %s is not emptied: delete its rows there",
		r->table->quoted);
	return false;
}

static void change_print_origin(struct buf *to, const struct field members[MEMBER_COUNT])
{
	const struct json_value *root = members[MEMBER_ROOT].value, *schema = members[MEMBER_SCHEMA].value,
				*table = members[MEMBER_TABLE].value;
	if (!json_value_is(members[MEMBER_LSN].value, KINDS_STRING)) return;
	if (json_value_is(root, KINDS_STRING)) {
		buf_append_slice(to, json_value_text(root));
	} else if (json_value_is(schema, KINDS_STRING) && json_value_is(table, KINDS_STRING)) {
		buf_append_slice(to, json_value_text(schema));
		buf_append_byte(to, '.');
		buf_append_slice(to, json_value_text(table));
	}
}

static void change_note_table(const struct reading *r, const struct field members[MEMBER_COUNT])
{
	const struct json_value *schema = members[MEMBER_SCHEMA].value, *table = members[MEMBER_TABLE].value;
	if (!json_value_is(schema, KINDS_STRING) || !json_value_is(table, KINDS_STRING)) return;
	r->planner->table_hash = hash_bytes(table->text, table->size, hash_bytes(schema->text, schema->size, 0));
	r->planner->is_name_ambiguous = !table_name_has_word(r->table, name_escape(r, schema)) &&
					connector_header_find(r->header, POSTGRES_EQUAL_NAMES_HEADER).n;
}

static bool op_has_new(struct field op)
{
	return field_is_text(op, "read") || field_is_text(op, "insert") || field_is_text(op, "update");
}

static bool change_read(const struct reading *r, const struct flow_msg *msg, bool *is_ignored, bool *is_read)
{
	struct field members[MEMBER_COUNT] = { 0 };
	const struct field payload = reading_parse(r, msg->payload);
	if (!json_value_is(payload.value, KINDS_OBJECT)) return reading_refuse(r, "the payload is not a JSON object");
	change_split(payload, members);
	/* A publication of all tables has this one too. Writing its changes would make new ones without end. */
	*is_ignored = field_is_text(members[MEMBER_TABLE], POSTGRES_PROGRESS_TABLE);
	const struct field op = members[MEMBER_OP];
	if (*is_ignored) {
		r->shape->action = ACTION_TRUNCATE;
		return true;
	}
	*is_read = field_is_text(op, "read");
	r->planner->has_new_row = op_has_new(op);
	change_print_origin(&r->planner->origin_table, members);
	change_note_table(r, members);
	r->planner->keeps_blanks = slice_has_prefix(msg->payload, SLICE("{\"op\":\""));
	if (field_is_text(op, "truncate")) return change_read_truncate(r, members);
	if (field_is_text(op, "delete"))
		return change_take_side(r, members, SIDE_OLD) &&
		       change_use_old(r, members, ACTION_DELETE, ACTION_REMOVE);
	if (!op_has_new(op))
		return reading_refuse(
			r, "the payload is no change: its op is not read, insert, update, delete or truncate");
	if (!change_take_side(r, members, SIDE_NEW) || !reading_use_new(r)) return false;
	const struct postgres_column *missing = reading_missing_key(r, SIDE_NEW);
	const bool lacks_values = change_lacks_values(r, members);
	if (missing && lacks_values && !missing->is_key)
		return change_refuse_incomplete(r, "no value from which the key can be computed");
	if (missing) return reading_refuse_key(r, missing);

	r->shape->action = reading_count(r, USE_KEY) ? ACTION_UPSERT : ACTION_INSERT;
	if (field_is_text(op, "update")) return change_read_update(r, members);
	if (r->table->has_loose_key) r->shape->action = ACTION_INSERT;
	return !lacks_values || members[MEMBER_SUPERSEDED].value ||
	       change_refuse_incomplete(r, "no large values for a row that enters a row filter, and the source "
					   "could not read them from the table");
}

void postgres_row_print_origin(struct buf *to, struct postgres_planner *planner, const struct flow_msg *msg)
{
	struct field members[MEMBER_COUNT] = { 0 };
	const struct field payload = reading_parse(&(struct reading) { .planner = planner }, msg->payload);
	if (!json_value_is(payload.value, KINDS_OBJECT)) return;
	change_split(payload, members);
	change_print_origin(to, members);
}

enum postgres_origin postgres_row_origin(struct postgres_planner *planner, const struct flow_msg *msg)
{
	struct field members[MEMBER_COUNT] = { 0 };
	if (!planner->takes_changes) return ORIGIN_OTHER;
	const struct field payload = reading_parse(&(struct reading) { .planner = planner }, msg->payload);
	if (!json_value_is(payload.value, KINDS_OBJECT)) return ORIGIN_OTHER;
	change_split(payload, members);
	if (field_is_text(members[MEMBER_TABLE], POSTGRES_PROGRESS_TABLE)) return ORIGIN_PROGRESS;
	const struct field op = members[MEMBER_OP];
	const struct json_value *row = members[op_has_new(op) ? MEMBER_NEW : MEMBER_OLD].value;
	const bool has_row = json_value_is(row, KINDS_OBJECT) && row->size > 0;
	const bool is_whole = (field_is_text(op, "truncate") && !members[MEMBER_PARTITION].value) ||
			      (has_row && (op_has_new(op) || field_is_text(op, "delete")));
	return is_whole && json_value_is(members[MEMBER_LSN].value, KINDS_STRING) ? ORIGIN_SOURCE : ORIGIN_OTHER;
}

void postgres_row_print_fields(struct postgres_planner *planner, const struct postgres_table *table,
	const struct flow_msg *msg, struct buf *to)
{
	struct field members[MEMBER_COUNT] = { 0 };
	const struct field payload = reading_parse(&(struct reading) { .planner = planner }, msg->payload);
	if (json_value_is(payload.value, KINDS_OBJECT)) change_split(payload, members);
	const struct json_value *row = members[MEMBER_NEW].value, *unchanged = members[MEMBER_UNCHANGED].value;
	if (!json_value_is(row, KINDS_OBJECT)) return;
	buf_append_byte(to, '[');
	JSON_EACH_KEY (name, row)
		if (!planner->ignores_unknown || postgres_column_find(table, json_value_text(name)))
			json_put_text(to, NULL, json_value_text(name));
	if (json_value_is(unchanged, KINDS_ARRAY))
		JSON_EACH_ITEM (name, unchanged)
			if (name->kind == KIND_STRING &&
				(!planner->ignores_unknown || postgres_column_find(table, json_value_text(name))))
				json_put_text(to, NULL, json_value_text(name));
	json_end_array(to);
}

/* ---- parameters ---- */

struct slice postgres_row_new_text(const struct postgres_planner *planner, const struct postgres_table *table,
	const struct postgres_column *column)
{
	const struct json_value *value =
		((const struct field *)(const void *)planner->fields.p)[column - table->columns].value;
	return json_value_is(value, KINDS_NUMBER | KINDS_STRING) ? json_value_text(value) : SLICE_NULL;
}

/* A column of JSON gets its value as a text, because PostgreSQL would turn JSON's null into NULL, and refuse \u0000. A source
 * sends the value of a domain as such a text. */
static void value_print(const struct reading *r, const struct postgres_column *column, const struct field *field)
{
	ASSERT(field->value);
	const bool is_json = column->base == BASE_JSON || column->base == BASE_JSONB;
	const bool is_text = field->value->kind == KIND_STRING &&
			     (field->is_json_text || (r->shape->is_change && column->is_domain));
	/* The name is a whole text of PostgreSQL's. */
	if (column->time_type && json_value_is(field->value, KINDS_NUMBER | KINDS_ARRAY)) {
		json_key(&r->planner->text, (const char *)column->name.p);
		postgres_times_print(&r->planner->text, column->time_type, field->value, r->msg);
		return;
	}
	if (is_json && !field_is_null(field) && !is_text)
		json_put_text(&r->planner->text, (const char *)column->name.p,
			r->planner->keeps_blanks ? source_with_blanks(field->source) : field->source);
	else
		json_put_raw(&r->planner->text, (const char *)column->name.p, field->source);
}

/* A value just before the end is usually a marker, such as 2147483647 for "unknown". So beyond its reach the sequence follows
 * only a step that is no longer than the rest, as when the numbers really run out. */
void postgres_sequence_follow(struct postgres_sequence *s, int64_t value)
{
	const uint64_t flip =
		s->is_descending ? INT64_MAX : (uint64_t)INT64_MIN; /* makes the order ascending, and unsigned */
	const uint64_t to = (uint64_t)value ^ flip, end = (uint64_t)s->end ^ flip;
	const uint64_t from = (uint64_t)(s->has_value ? s->value : s->last) ^ flip;
	if (to < from || to > end) return;
	if (end - to < s->step || (to > ((uint64_t)s->reach ^ flip) && end - to < to - from)) {
		s->has_passed_over = true;
		return;
	}
	s->value = value;
	s->has_value = true;
}

/* A source sends the value of a domain as a string. */
static void sequence_note_value(struct postgres_sequence *sequence, const struct json_value *value)
{
	int64_t number;
	const bool is_integer = value->kind == KIND_STRING ? slice_to_i64(json_value_text(value), &number) == OK
							   : json_value_to_i64(value, &number);
	if (is_integer) postgres_sequence_follow(sequence, number);
}

static struct slice values_print(const struct reading *r, enum side side, uint64_t *key_hash)
{
	struct buf *json = &r->planner->text;
	buf_clear(json);
	json_begin(json);
	for (size_t i = 0; i < r->table->column_count; i++) {
		const struct field *field = &r->fields[side][i];
		if (!(r->shape->uses[i] & (side == SIDE_NEW ? USE_NEW : USE_OLD))) continue;
		value_print(r, &r->table->columns[i], field);
		if (reading_key_needs(r, side, i)) *key_hash = hash_bytes(field->source.p, field->source.n, *key_hash);
		if (side == SIDE_NEW && r->table->columns[i].sequence)
			sequence_note_value(r->table->columns[i].sequence, field->value);
	}
	json_end_object(json);
	return json->n == 2 ? SLICE("{}") : slice_of(arena_strndup(&r->planner->memory, json->p, json->n), json->n);
}

/* ---- the planner ---- */

static size_t shape_bytes(const struct postgres_table *table)
{
	return sizeof(struct postgres_shape) + table->column_count;
}

static struct slice statement_key(const void *item)
{
	const struct postgres_shape *shape = ((const struct postgres_statement *)item)->shape;
	return slice_of(shape, shape_bytes(shape->table));
}

void postgres_planner_init(struct postgres_planner *planner)
{
	*planner = (struct postgres_planner) { 0 };
	arena_init(&planner->memory, 0);
	map_init(&planner->statements, 0, statement_key);
}

void postgres_planner_deinit(struct postgres_planner *planner)
{
	struct buf *owned[] = { &planner->shape, &planner->fields, &planner->text, &planner->key,
		&planner->origin_table };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	json_tape_deinit(&planner->tape);
	json_tape_deinit(&planner->key_tape);
	map_deinit(&planner->statements);
	arena_deinit(&planner->memory);
}

static const struct postgres_statement *planner_statement(struct postgres_planner *planner, struct slice shape)
{
	struct postgres_statement *statement = map_get(&planner->statements, shape);
	if (statement) return statement;
	statement = arena_alloc(&planner->memory, sizeof *statement);
	*statement = (struct postgres_statement) { .index = planner->statements.count,
		.shape = memcpy(arena_alloc(&planner->memory, shape.n), shape.p, shape.n) };
	postgres_statement_make(statement, &planner->memory);
	(void)map_put(&planner->statements, statement);
	return statement;
}

static void *zeroes_reserve(struct buf *memory, size_t bytes) { return memset(buf_reserve(memory, bytes), 0, bytes); }

bool postgres_row_plan(struct postgres_planner *planner, const struct postgres_table *table, const struct flow_msg *msg,
	struct postgres_row *row, struct buf *why)
{
	struct field *fields = zeroes_reserve(&planner->fields, SIDE_COUNT * table->column_count * sizeof *fields);
	const struct reading r = { planner, table, msg->header, { fields, fields + table->column_count },
		zeroes_reserve(&planner->shape, shape_bytes(table)), why, msg };
	bool is_ignored = false;
	r.shape->table = table;
	r.shape->is_change = planner->takes_changes;
	for (size_t i = 0; i < table->column_count; i++)
		r.shape->uses[i] =
			(table->columns[i].is_key ? USE_KEY : 0) | (table->columns[i].is_generated ? 0 : USE_STORED);
	buf_clear(&planner->key);
	buf_clear(&planner->origin_table);
	planner->table_hash = 0;
	planner->is_name_ambiguous = planner->keeps_blanks = planner->is_incomplete = planner->has_new_row = false;
	*row = (struct postgres_row) { .key_hash = (uintptr_t)table };
	if (msg->is_tombstone            ? !tombstone_read(&r, msg)
		: planner->takes_changes ? !change_read(&r, msg, &is_ignored, &row->is_read)
					 : !row_read(&r, msg))
		return false;
	if (is_ignored) return true;
	if (msg->is_tombstone && msg->may_be_stale)
		return reading_refuse(&r, "its row may be newer; to delete that, " POSTGRES_OVERWRITE_ADVICE);
	row->statement = planner_statement(planner, slice_of(r.shape, shape_bytes(table)));
	row->new_values = values_print(&r, SIDE_NEW, &row->key_hash);
	row->old_values = values_print(&r, SIDE_OLD, &row->key_hash);
	return true;
}
