/* SPDX-License-Identifier: Apache-2.0 */
/* The statement for a row depends on its action, and on the columns and keys of its table. So each action has
 * templates, with the conditions under which they apply. In them `t` is the table, `r` has the new values and `o`
 * the old ones. */
#include "postgres_row.h"

/* ---- templates ---- */

/* Without the alias, a table could hide the row `excluded` by its name. */
#define INSERT "INSERT INTO {table} AS t ({inserted}) OVERRIDING SYSTEM VALUE SELECT {values} FROM {new}"
#define IF_ABSENT " WHERE NOT EXISTS (SELECT FROM {target} t WHERE {new key})"
#define OR_UPDATE " ON CONFLICT ({key}) DO UPDATE SET {excluded}"
#define OR_NOTHING " ON CONFLICT ({key}) DO NOTHING"
#define UPDATE(sources, condition) "UPDATE {target} t SET {updates} FROM " sources " WHERE " condition
#define FIND(sources, condition) "SELECT FROM {target} t, " sources " WHERE " condition
/* No UPDATE can set an identity column. */
#define MOVE(sources, condition)                                                                                       \
	"WITH d AS (DELETE FROM {target} t USING " sources " WHERE " condition " AND ({identity differs}) "            \
	"RETURNING {moved}) INSERT INTO {table} ({stored}) OVERRIDING SYSTEM VALUE SELECT * FROM d RETURNING 1"
/* Texts are compared, because some types have no operator for equality. */
#define OLD_ROWS "FROM {target} x, {old} WHERE {old values}"
#define ONE_OLD_ROW "(t.tableoid, t.ctid) = (SELECT x.tableoid, x.ctid " OLD_ROWS " LIMIT 1)"
/* Rows that are equal in all columns are interchangeable. */
#define ONLY_OLD_ROW ONE_OLD_ROW " AND (SELECT pg_catalog.count(DISTINCT ROW(x.*)::text) " OLD_ROWS ") = 1"
#define REPLACE_STEPS(conditions, row)                                                                                 \
	{ ACTION_REPLACE, (conditions) | IF_IDENTITY, MOVE("{new}", row) },                                            \
		{ ACTION_REPLACE, (conditions) | IF_UPDATES,                                                           \
			UPDATE("{new}", row " AND {identity stays}") " RETURNING 1" },                                 \
	{                                                                                                              \
		ACTION_REPLACE, (conditions) | IF_NO_UPDATES, FIND("{new}", row)                                       \
	}

enum step_condition {
	IF_UPDATES = 1 << 0,
	IF_NO_UPDATES = 1 << 1,
	IF_IDENTITY = 1 << 2,
	IF_COMPLETE = 1 << 3,
	IF_TRUNCATES = 1 << 4,
	IF_NO_TRUNCATE = 1 << 5,
	IF_CONFLICTS = 1 << 6,    /* ON CONFLICT finds the row that has the key */
	IF_NO_CONFLICTS = 1 << 7, /* it is refused in a table with rules, and does not find a key with NULL */
	IF_UNIQUE = 1 << 8,
	IF_AMBIGUOUS = 1 << 9,
	IF_POLICIES = 1 << 10, /* row security may hide the row */
	IF_NO_POLICIES = 1 << 11,
};

/* The steps of an action are its rows whose conditions hold. */
static const struct step {
	enum postgres_action action;
	unsigned conditions;
	const char *sql;
} action_steps[] = {
	{ ACTION_INSERT, 0, INSERT },
	{ ACTION_INSERT_ONCE, IF_CONFLICTS, INSERT " ON CONFLICT (" POSTGRES_ID_COLUMN ") DO NOTHING" },
	{ ACTION_INSERT_ONCE, IF_NO_CONFLICTS,
		INSERT " WHERE NOT EXISTS (SELECT FROM {target} t WHERE t." POSTGRES_ID_COLUMN
		       " = r." POSTGRES_ID_COLUMN ")" },
	{ ACTION_INSERT_NEW, IF_CONFLICTS, INSERT IF_ABSENT OR_NOTHING " RETURNING 1" },
	{ ACTION_INSERT_NEW, IF_NO_CONFLICTS, INSERT IF_ABSENT " RETURNING 1" },

	{ ACTION_UPSERT, IF_IDENTITY, MOVE("{new}", "{new key}") },
	{ ACTION_UPSERT, IF_CONFLICTS | IF_UPDATES, INSERT OR_UPDATE },
	{ ACTION_UPSERT, IF_CONFLICTS | IF_NO_UPDATES, INSERT OR_NOTHING },
	{ ACTION_UPSERT, IF_NO_CONFLICTS | IF_UPDATES, UPDATE("{new}", "{new key}") },
	{ ACTION_UPSERT, IF_NO_CONFLICTS, INSERT IF_ABSENT },

	{ ACTION_MERGE, IF_CONFLICTS | IF_UPDATES,
		"WITH u AS (" UPDATE("{new}", "{new key}") ") " INSERT IF_ABSENT OR_UPDATE },
	{ ACTION_MERGE, IF_CONFLICTS | IF_NO_UPDATES, INSERT IF_ABSENT OR_NOTHING },
	{ ACTION_MERGE, IF_NO_CONFLICTS | IF_UPDATES, UPDATE("{new}", "{new key}") },
	{ ACTION_MERGE, IF_NO_CONFLICTS, INSERT IF_ABSENT },

	{ ACTION_PATCH, IF_IDENTITY, MOVE("{new}", "{new key}") },
	{ ACTION_PATCH, IF_UPDATES, UPDATE("{new}", "{new key}") " RETURNING 1" },
	{ ACTION_PATCH, IF_NO_UPDATES, FIND("{new}", "{new key}") },

	/* In a repeat the new key has a row already. That row stays, because it has the unchanged values. */
	{ ACTION_REKEY, 0,
		"DELETE FROM {target} t USING {old} WHERE {old key} AND "
		"EXISTS (SELECT FROM {target} t, {new} WHERE {new key} AND NOT ({old key}))" },
	{ ACTION_REKEY, IF_UPDATES, UPDATE("{new}", "{new key}") " RETURNING 1" },
	{ ACTION_REKEY, IF_NO_UPDATES, FIND("{new}", "{new key}") },
	{ ACTION_REKEY, IF_IDENTITY, MOVE("{new}, {old}", "{old key}") },
	{ ACTION_REKEY, IF_UPDATES, UPDATE("{new}, {old}", "{old key}") " RETURNING 1" },
	{ ACTION_REKEY, IF_COMPLETE, INSERT IF_ABSENT },

	REPLACE_STEPS(IF_UNIQUE, ONE_OLD_ROW),
	REPLACE_STEPS(IF_AMBIGUOUS, ONLY_OLD_ROW),

	{ ACTION_DELETE, IF_NO_POLICIES, "DELETE FROM {target} t USING {old} WHERE {old key}" },
	{ ACTION_DELETE, IF_POLICIES, "DELETE FROM {target} t USING {old} WHERE {old key} RETURNING 1" },
	{ ACTION_REMOVE, IF_UNIQUE | IF_NO_POLICIES, "DELETE FROM {target} t WHERE " ONE_OLD_ROW },
	{ ACTION_REMOVE, IF_UNIQUE | IF_POLICIES, "DELETE FROM {target} t WHERE " ONE_OLD_ROW " RETURNING 1" },
	{ ACTION_REMOVE, IF_AMBIGUOUS | IF_NO_POLICIES, "SELECT WHERE NOT EXISTS (SELECT " OLD_ROWS ")" },
	{ ACTION_REMOVE, IF_AMBIGUOUS, "DELETE FROM {target} t WHERE " ONLY_OLD_ROW " RETURNING 1" },

	{ ACTION_TRUNCATE, IF_TRUNCATES, "TRUNCATE {target}" },
	{ ACTION_TRUNCATE, IF_NO_TRUNCATE, "DELETE FROM {target}" },
};

/* A list has an item for each column with that use. In an item `@` is the column, `#` the cast of its parameter, `%` the type
 * of its parameter, and `?` its new value if it has one, else the table's. `<` and `>` compare it with the new and the old
 * key. */
static const struct column_list {
	const char *name;
	uint8_t use;
	const char *item, *separator, *if_empty;
} column_lists[] = {
	{ "new columns", USE_NEW, "@ %", ", ", "none text" },
	{ "old columns", USE_OLD, "@ %", ", ", "none text" },
	{ "inserted", USE_INSERT, "@", ", ", NULL },
	{ "values", USE_INSERT, "r.@#", ", ", NULL },
	{ "updates", USE_UPDATE, "@ = r.@#", ", ", NULL },
	{ "excluded", USE_UPDATE, "@ = excluded.@", ", ", NULL },
	{ "key", USE_KEY, "@", ", ", NULL },
	{ "new key", USE_KEY, "t.@ <", " AND ", NULL },
	{ "old key", USE_KEY, "t.@ >", " AND ", NULL },
	{ "old values", USE_OLD, "x.@::text COLLATE \"C\" IS NOT DISTINCT FROM o.@#::text", " AND ", NULL },
	{ "identity differs", USE_IDENTITY, "t.@ IS DISTINCT FROM r.@", " OR ", NULL },
	{ "identity stays", USE_IDENTITY, "t.@ = r.@", " AND ", "true" },
	{ "stored", USE_STORED, "@", ", ", NULL },
	{ "moved", USE_STORED, "?", ", ", NULL },
};

/* ---- printing ---- */

static const char *column_cast(const struct postgres_column *column)
{
	return column->base == BASE_JSON ? "::json" : column->base == BASE_JSONB ? "::jsonb" : "";
}

/* PostgreSQL publishes no generated values by default, so the column's own expression computes them from `record`. */
static void generated_value_print(
	struct buf *sql, const struct postgres_table *table, const struct postgres_column *column, char record)
{
	const char *separator = "";
	buf_printf(sql, "(SELECT CAST(%s AS %s) FROM (SELECT ", column->generation, column->type);
	for (const struct postgres_column *input = table->columns; input < table->columns + table->column_count;
		input++) {
		if (!input->feeds_key) continue;
		buf_printf(sql, "%s%c.%s%s AS %s", separator, record, input->quoted, column_cast(input), input->quoted);
		separator = ", ";
	}
	buf_append_str(sql, ") g)");
}

static void comparison_print(struct buf *sql, const struct postgres_shape *shape, size_t at, bool is_new)
{
	const struct postgres_column *column = &shape->table->columns[at];
	const char record = is_new ? 'r' : 'o';
	if (shape->uses[at] & USE_NULL) {
		buf_append_str(sql, "IS NOT DISTINCT FROM NULL"); /* IS NULL would look inside a composite value */
	} else if (column->generation && !(shape->uses[at] & (is_new ? USE_NEW : USE_OLD))) {
		buf_append_str(sql, "= ");
		generated_value_print(sql, shape->table, column, record);
	} else {
		buf_printf(sql, "= %c.%s%s", record, column->quoted, column_cast(column));
	}
}

static void item_print(struct buf *sql, const char *item, const struct postgres_shape *shape, size_t at)
{
	const struct postgres_column *column = &shape->table->columns[at];
	const char *cast = column_cast(column);
	for (; *item; item++) {
		if (*item == '@')
			buf_append_str(sql, column->quoted);
		else if (*item == '#')
			buf_append_str(sql, cast);
		else if (*item == '%')
			buf_append_str(sql, cast[0] ? "text" : column->type);
		else if (*item == '?')
			buf_printf(sql, "%c.%s%s", shape->uses[at] & USE_NEW ? 'r' : 't', column->quoted, cast);
		else if (*item == '<' || *item == '>')
			comparison_print(sql, shape, at, *item == '<');
		else
			buf_append_byte(sql, (uint8_t)*item);
	}
}

static void list_print(struct buf *sql, const struct postgres_shape *shape, struct slice name)
{
	const struct column_list *list = column_lists;
	size_t count = 0;
	while (!slice_eq_str(name, list->name)) {
		list++;
		ASSERT(list < column_lists + COUNT_OF(column_lists));
	}
	for (size_t i = 0; i < shape->table->column_count; i++) {
		if (!(shape->uses[i] & list->use)) continue;
		if (count++) buf_append_str(sql, list->separator);
		item_print(sql, list->item, shape, i);
	}
	ASSERT(count || list->if_empty);
	if (count == 0) buf_append_str(sql, list->if_empty);
}

/* A table's children have changes of their own, and their rows are not in its unique indexes. */
void postgres_truncated_print(struct buf *sql, const struct postgres_table *table)
{
	buf_printf(sql, "%s%s", table->is_ordinary ? "ONLY " : "", table->quoted);
}

static void name_print(struct buf *sql, const struct postgres_shape *shape, struct slice name, bool is_set)
{
	const bool is_new = slice_eq(name, SLICE("new"));
	if (is_new || slice_eq(name, SLICE("old"))) {
		buf_printf(sql, "pg_catalog.json_to_record%s(%s::json) AS %c(", is_set ? "set" : "",
			is_new ? "$1" : "$2", is_new ? 'r' : 'o');
		list_print(sql, shape, is_new ? SLICE("new columns") : SLICE("old columns"));
		buf_append_byte(sql, ')');
	} else if (slice_eq(name, SLICE("table"))) {
		buf_append_str(sql, shape->table->quoted);
	} else if (slice_eq(name, SLICE("target"))) {
		postgres_truncated_print(sql, shape->table);
	} else {
		list_print(sql, shape, name);
	}
}

static const char *template_print(
	const char *template, const struct postgres_shape *shape, bool is_set, struct arena *memory)
{
	struct buf sql = { 0 };
	struct slice rest = slice_of_str(template);
	for (ptrdiff_t open; (open = slice_find(rest, '{')) >= 0;) {
		buf_append_slice(&sql, slice_first(rest, (size_t)open));
		rest = slice_from(rest, (size_t)open + 1);
		const struct slice name = slice_first(rest, (size_t)slice_find(rest, '}'));
		name_print(&sql, shape, name, is_set);
		rest = slice_from(rest, name.n + 1);
	}
	buf_append_slice(&sql, rest);
	const char *text = arena_strndup(memory, sql.p, sql.n);
	buf_deinit(&sql);
	return text;
}

static unsigned shape_conditions(const struct postgres_shape *shape)
{
	uint8_t uses = 0;
	for (size_t i = 0; i < shape->table->column_count; i++) uses |= shape->uses[i];
	return (uses & USE_UPDATE ? IF_UPDATES : IF_NO_UPDATES) | (uses & USE_IDENTITY ? IF_IDENTITY : 0) |
	       (shape->is_partial ? 0 : IF_COMPLETE) | (shape->may_match_others ? IF_AMBIGUOUS : IF_UNIQUE) |
	       (shape->table->has_rules || (uses & USE_NULL) ? IF_NO_CONFLICTS : IF_CONFLICTS) |
	       (shape->table->policy_advice ? IF_POLICIES : IF_NO_POLICIES) |
	       (shape->table->can_truncate && !shape->table->is_referenced ? IF_TRUNCATES : IF_NO_TRUNCATE);
}

void postgres_statement_make(struct postgres_statement *statement, struct arena *memory)
{
	const struct postgres_shape *shape = statement->shape;
	const enum postgres_action action = shape->action;
	const unsigned conditions = shape_conditions(shape);
	for (size_t i = 0; i < COUNT_OF(action_steps); i++) {
		const struct step *step = &action_steps[i];
		if (step->action != action || (step->conditions & ~conditions)) continue;
		ASSERT(statement->step_count < POSTGRES_STEPS_MAX);
		statement->steps[statement->step_count] = template_print(step->sql, shape, false, memory);
		statement->set_steps[statement->step_count++] = template_print(step->sql, shape, true, memory);
	}
	statement->conversion = template_print("SELECT FROM {new}, {old}", shape, false, memory);
	/* Plain rows have a statement each, as their triggers may expect. Only ON CONFLICT notices two spellings of one key. */
	const bool inserts_sets = action == ACTION_INSERT || (action == ACTION_UPSERT && (conditions & IF_CONFLICTS));
	const bool may_be_hidden = (conditions & IF_POLICIES) &&
				   (action == ACTION_DELETE || action == ACTION_REMOVE || action == ACTION_REKEY);
	statement->takes_sets = (action == ACTION_DELETE && !may_be_hidden) || (shape->is_change && inserts_sets);
	statement->is_swallowed =
		(conditions & IF_POLICIES) &&
		(action == ACTION_TRUNCATE ? conditions & IF_NO_TRUNCATE
					   : action == ACTION_UPSERT && (conditions & (IF_NO_CONFLICTS | IF_IDENTITY)));
	statement->needs_row = may_be_hidden || shape->is_partial || shape->hides_old_key || shape->may_match_others ||
			       action == ACTION_REPLACE || action == ACTION_INSERT_NEW;
}
