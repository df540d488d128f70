/* SPDX-License-Identifier: Apache-2.0 */
/* Adds `formulas` and `storage` to a definition (postgres_definition.h). They show the migrations that change stored
 * values without a change of any published column.
 *
 * ALTER TABLE writes all rows again in its own transaction, which also changes the table's rows in the catalog. VACUUM
 * FULL and CLUSTER give the table a new file too, but its rows keep their xmin. So a sample of the rows tells the two
 * apart. Both queries lock the table, and are left out while a migration holds it: a later change is described anew. */
#include <jansson.h>

#include "postgres_definition.h"
#include "postgres_source.h"
#include "thebes/json.h"

enum { REWRITES_FORMULAS, REWRITES_LEAF, REWRITES_STORAGE, REWRITES_SAMPLE, REWRITES_COUNT };

/* $2 is the transaction of the change, or NULL. If the file is newer, the changes that explain it are still to come.
 * The rows of a transaction that has truncated and filled the table prove nothing: $3 is true if the source has seen
 * that, and the publication $4 may hide it. */
/* clang-format off */
static const char rewrites_sql[] =
	"WITH RECURSIVE tree(oid) AS (SELECT $1::oid UNION ALL SELECT inhrelid FROM tree JOIN pg_class USING (oid)"
	"    JOIN pg_inherits ON inhparent = oid WHERE relkind = 'p'"
	"), leaf AS MATERIALIZED (SELECT oid, relfilenode, c.xmin AS writer FROM tree JOIN pg_class c USING (oid)"
	"  WHERE relkind = 'r' AND NOT EXISTS (SELECT FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND"
	"    database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND"
	"    relation IN (SELECT oid FROM tree)) ORDER BY oid LIMIT 1"
	"), attributes AS ("
	"  SELECT a.*, a.xmin AS writer, adbin FROM leaf JOIN pg_attribute a ON attrelid = leaf.oid"
	"    LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum AND attgenerated <> '' WHERE attnum > 0"
	"), writers(writer, is_of_column) AS ("
	"  SELECT writer::text, false FROM leaf UNION SELECT writer::text, true FROM attributes UNION"
	"  SELECT c.xmin::text, false FROM leaf JOIN pg_index ON indrelid = leaf.oid"
	"    JOIN pg_class c ON c.oid = indexrelid"
	") "
	"SELECT (SELECT COALESCE(jsonb_object_agg(attname, jsonb_build_array(" DEFINITION_TYPE_SQL ", atttypmod,"
	"    pg_get_expr(adbin, attrelid))), '{}') FROM attributes JOIN pg_type t ON t.oid = atttypid"
	"    WHERE adbin IS NOT NULL),"
	"  oid, CASE WHEN (age(writer) BETWEEN 0 AND age($2::xid) - 1) IS NOT TRUE THEN jsonb_build_object("
	"    'file', relfilenode::bigint, 'writers', (SELECT jsonb_agg(DISTINCT writer::bigint) FROM writers),"
	"    'shape', (SELECT hashtext(string_agg(concat_ws(' ', attnum, atttypid, atttypmod, adbin), ','"
	"      ORDER BY attnum)) FROM attributes)) END,"
	"  CASE WHEN has_table_privilege($1::oid, 'SELECT') AND NOT row_security_active($1::oid) AND"
	"      (SELECT has_schema_privilege(relnamespace, 'USAGE') FROM pg_class WHERE oid = $1::oid) THEN"
	"    format('SELECT COALESCE(jsonb_agg(DISTINCT x), ''[]'') FROM (SELECT xmin::text::bigint AS x FROM %s%s' ||"
	"      ' LIMIT 1000) s WHERE x = ANY (%L::bigint[])', CASE WHEN oid = $1::oid THEN 'ONLY ' END,"
	"      $1::oid::regclass, ARRAY(SELECT writer FROM writers"
	"        WHERE is_of_column OR writer IS DISTINCT FROM $2::xid::text OR"
	"          (NOT $3::bool AND (SELECT pubtruncate FROM pg_publication WHERE pubname = $4::name)))) END "
	"FROM leaf";
/* clang-format on */

static json_t *result_load(struct driver *d, const PGresult *result, int column)
{
	return json_loads(libpq_of(d)->PQgetvalue(result, 0, column), 0, NULL);
}

static bool storage_add_sample(struct driver *d, PGconn *connection, json_t *storage, const char *sql)
{
	if (!storage || !sql[0]) return true;
	PGresult *sample = postgres_query_catalog(d, connection, sql, 0, NULL, 1);
	if (!sample) return false;
	json_t *fillers = result_load(d, sample, 0);
	if (json_array_size(fillers)) (void)json_object_set(storage, "fillers", fillers);
	json_decref(fillers);
	libpq_of(d)->PQclear(sample);
	return true;
}

/* A formula has the names of the catalog. They are not those of the change if it has a column that the catalog lacks.
 * */
static bool definition_is_behind_catalog(json_t *definition)
{
	const char *name;
	json_t *column;
	json_object_foreach(json_object_get(definition, "columns"), name, column)
	{
		if (json_integer_value(json_array_get(column, 0)) == 0) return true;
	}
	return false;
}

static bool definition_take_rewrites(struct driver *d, PGconn *connection, const PGresult *found, struct buf *text)
{
	const struct libpq *lib = libpq_of(d);
	json_t *definition = json_loadb((const char *)text->p, text->n, 0, NULL);
	json_t *storage = result_load(d, found, REWRITES_STORAGE), *formulas = result_load(d, found, REWRITES_FORMULAS);
	const bool is_read = storage_add_sample(d, connection, storage, lib->PQgetvalue(found, 0, REWRITES_SAMPLE));
	if (definition) {
		if (formulas && !definition_is_behind_catalog(definition))
			json_field_set(definition, "formulas", json_incref(formulas));
		if (storage)
			json_field_set(definition, "storage",
				json_pack("{s:O}", lib->PQgetvalue(found, 0, REWRITES_LEAF), storage));
		buf_clear(text);
		(void)json_dump_append(text, definition, JSON_COMPACT);
	}

	json_t *const owned[] = { definition, storage, formulas };
	for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
	return is_read;
}

bool definition_add_rewrites(struct driver *d, PGconn *connection, struct pgoutput_table *table, uint32_t xid)
{
	struct buf oid = { 0 }, transaction = { 0 };
	buf_append_u64(&oid, table->oid);
	buf_append_u64(&transaction, xid);
	const char *const values[] = { buf_str(&oid), xid ? buf_str(&transaction) : NULL,
		xid == source_of(d)->truncating_xid ? "t" : "f", d->definition->resource };
	PGresult *found = postgres_query_catalog(d, connection, rewrites_sql, COUNT_OF(values), values, REWRITES_COUNT);
	buf_deinit(&oid);
	buf_deinit(&transaction);
	if (!found) return false;

	const bool is_read = libpq_of(d)->PQntuples(found) != 1 ||
			     definition_take_rewrites(d, connection, found, &table->definition);
	libpq_of(d)->PQclear(found);
	return is_read;
}
