/* SPDX-License-Identifier: Apache-2.0 */
/* A migration that adds a column and widens another one rewrites the table, and the catalog then forgets the value that
 * the older rows got. The default of today suggests that value, but it may have been another one. The rows that the
 * rewrite has written still show it: they are first in the table, and have the transaction of an altered column. So a
 * sample of them turns a probable value of the definition into a known one. Without the right or the lock, nothing changes. */
#include <jansson.h>

#include "postgres_source.h"
#include "thebes/json.h"

enum { COLUMN_CERTAINTY = 3, COLUMN_FILL = 4 }; /* places in the array of a column (postgres_definition.h) */

static bool column_is_probable(const json_t *column)
{
	return slice_eq(json_slice(json_array_get(column, COLUMN_CERTAINTY)), SLICE("p"));
}

/* The result has a field for each probable column: the text that all rows have, '' if they have NULL, else NULL. */
static void sample_print(struct buf *sql, const struct pgoutput_table *table, json_t *columns)
{
	struct buf name = { 0 };
	const char *key;
	json_t *column;
	buf_append_str(sql, "SET LOCAL lock_timeout = '1s'; SET LOCAL search_path = pg_catalog; SELECT count(*)");
	json_object_foreach(columns, key, column)
	{
		if (!column_is_probable(column)) continue;
		buf_clear(&name);
		postgres_print_identifier(&name, key);
		const char *c = buf_str(&name);
		if (json_is_string(json_array_get(column, COLUMN_FILL)))
			buf_printf(sql,
				", CASE WHEN count(%s) = count(*) AND min(%s::text) = max(%s::text) THEN min(%s::text) "
				"END",
				c, c, c, c);
		else
			buf_printf(sql, ", CASE WHEN count(%s) = 0 THEN '' END", c);
	}
	buf_clear(&name);
	postgres_print_table(&name, table);
	buf_printf(sql,
		" FROM (SELECT xmin, cmin, * FROM ONLY %s LIMIT 1000) t JOIN (SELECT xmin, cmin FROM ONLY %s LIMIT 1) f"
		" USING (xmin, cmin) WHERE xmin IN (SELECT xmin FROM pg_attribute WHERE attrelid = %" PRIu32 ")"
		" HAVING count(*) > 0",
		buf_str(&name), buf_str(&name), table->oid);
	buf_deinit(&name);
}

/* Returns true if a column has changed. */
static bool sample_confirm(const struct libpq *lib, const PGresult *sample, json_t *columns)
{
	const char *key;
	json_t *column;
	bool has_changed = false;
	int field = 0;
	json_object_foreach(columns, key, column)
	{
		if (!column_is_probable(column) || lib->PQgetisnull(sample, 0, ++field)) continue;
		if (!slice_eq_str(json_slice(json_array_get(column, COLUMN_FILL)), lib->PQgetvalue(sample, 0, field)))
			continue;
		(void)json_array_set_new(column, COLUMN_CERTAINTY, json_string("k"));
		has_changed = true;
	}
	return has_changed;
}

void definition_confirm_old_rows(struct driver *d, PGconn *connection, struct pgoutput_table *table)
{
	const struct libpq *lib = libpq_of(d);
	json_t *definition = json_loadb((const char *)table->definition.p, table->definition.n, 0, NULL);
	json_t *columns = json_object_get(definition, "columns");
	if (columns && !json_object_get(definition, "leaf") && lib->PQtransactionStatus(connection) == PQTRANS_IDLE) {
		struct buf sql = { 0 };
		sample_print(&sql, table, columns);
		PGresult *sample = lib->PQexec(connection, buf_str(&sql));
		if (lib->PQntuples(sample) == 1 && sample_confirm(lib, sample, columns)) {
			buf_clear(&table->definition);
			(void)json_dump_append(&table->definition, definition, JSON_COMPACT);
		}
		lib->PQclear(sample);
		buf_deinit(&sql);
	}
	json_decref(definition);
}
