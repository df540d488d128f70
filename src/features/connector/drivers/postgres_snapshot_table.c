/* SPDX-License-Identifier: Apache-2.0 */
/* The tables of a snapshot, and the queries for them. A query consists of fixed words, and of names, types and filters that
 * PostgreSQL itself has printed. Keys are parameters: JSON arrays with the text of each value. */
#include "postgres_source.h"

enum { GENERATED_COLUMNS_VERSION = 180000 };
enum { LISTED_OID, LISTED_SCHEMA, LISTED_NAME, LISTED_QUOTED, LISTED_KIND, LISTED_COLUMNS, LISTED_FILTER, LISTED_ROOT };
enum {
	COLUMN_NAME,
	COLUMN_QUOTED,
	COLUMN_TYPE_OID,
	COLUMN_TYPE,
	COLUMN_COLLATION,
	COLUMN_KEY_PLACE, /* from 1; empty if it is not in the key */
	COLUMN_KEY_COUNT,
	COLUMN_KEY_IS_IDENTITY,
	COLUMN_MODIFIER, /* plus 1 */
};

static char *listed_text(struct driver *d, int field)
{
	const struct snapshot *s = &source_of(d)->snapshot;
	return libpq_of(d)->PQgetvalue(s->listing, s->listed_at, field);
}

static const char *column_text(struct driver *d, int column, int field)
{
	return libpq_of(d)->PQgetvalue(source_of(d)->snapshot.table.columns, column, field);
}

static uint64_t text_number(const char *text)
{
	uint64_t number;
	return slice_to_u64(slice_of_str(text), &number) == OK ? number : 0;
}

/* ---- the catalogue ---- */

/* Column lists and row filters exist from version 15, so they are read from the view's row as JSON. */
bool snapshot_list_tables(struct driver *d)
{
	static const char sql[] =
		"SELECT c.oid, n.nspname, c.relname, pg_catalog.format('%I.%I', n.nspname, c.relname), c.relkind, "
		"j->>'attnames', j->>'rowfilter', " PARTITION_ROOT_SQL " FROM pg_catalog.pg_publication_tables t "
		"JOIN pg_catalog.pg_namespace n ON n.nspname = t.schemaname "
		"JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename, "
		"pg_catalog.to_jsonb(t) j "
		"WHERE t.pubname::text = $1 AND c.oid::bigint >= $2::bigint AND "
		"($3::oid[] = '{}' OR " WHOLE_TABLE_SQL " = ANY ($3::oid[])) AND " WHOLE_TABLE_SQL
		" <> ALL ($4::oid[]) ORDER BY 1";
	struct postgres_source *s = source_of(d);
	struct buf first = { 0 }, copied = { 0 }, waiting = { 0 };
	recopy_print_oids(&copied, &s->position.recopy, false);
	recopy_print_oids(&waiting, &s->position.recopy, true);
	buf_append_u64(&first, s->position.snapshot.table_oid);
	libpq_of(d)->PQclear(s->snapshot.listing);
	s->snapshot.listed_at = 0;
	s->snapshot.listing = snapshot_query(d, sql, 4,
		(const char *[]) { d->definition->resource, buf_str(&first), buf_str(&copied), buf_str(&waiting) });
	buf_deinit(&first);
	buf_deinit(&copied);
	buf_deinit(&waiting);
	return s->snapshot.listing != NULL;
}

uint64_t snapshot_listed_oid(struct driver *d)
{
	const struct snapshot *s = &source_of(d)->snapshot;
	return s->listed_at < libpq_of(d)->PQntuples(s->listing) ? text_number(listed_text(d, LISTED_OID)) : 0;
}

/* A table that was rewritten after the snapshot looks empty in it, and its name may now be that of another table. The
 * functions see the present, and pg_class has the past. The savepoint serves to release the lock. */
static bool table_lock(struct driver *d, const char *quoted)
{
	static const char check[] =
		"SELECT pg_catalog.to_regclass($2) = $1::oid AND NOT EXISTS (SELECT FROM pg_catalog.pg_class c "
		"WHERE c.oid = ANY ($1::oid || ARRAY(SELECT relid::oid FROM pg_catalog.pg_partition_tree($1::oid))) "
		"AND c.relkind = 'r' AND c.relfilenode <> pg_catalog.pg_relation_filenode(c.oid))";
	const struct libpq *lib = libpq_of(d);
	struct buf sql = { 0 };
	buf_printf(&sql, "SAVEPOINT one_table; SELECT FROM %s%s LIMIT 0",
		source_of(d)->snapshot.table.is_partitioned ? "" : "ONLY ", quoted);
	const bool is_locked = snapshot_run(d, buf_str(&sql));
	buf_deinit(&sql);
	PGresult *result =
		is_locked ? snapshot_query(d, check, 2, (const char *[]) { listed_text(d, LISTED_OID), quoted }) : NULL;
	if (!result) return false;
	const bool is_same = lib->PQntuples(result) == 1 && lib->PQgetvalue(result, 0, 0)[0] == 't';
	lib->PQclear(result);
	return is_same || driver_fail(d, "the table %s was rewritten or renamed: the snapshot continues anew", quoted);
}

static PGresult *table_query_columns(struct driver *d)
{
	static const char sql[] =
		"SELECT a.attname, pg_catalog.quote_ident(a.attname), a.atttypid, "
		"pg_catalog.format_type(a.atttypid, a.atttypmod), "
		"(SELECT pg_catalog.format(' COLLATE %s.%I', o.collnamespace::regnamespace, o.collname) "
		"FROM pg_catalog.pg_collation o WHERE o.oid = a.attcollation), "
		"(SELECT pg_catalog.min(place) FROM pg_catalog.unnest(i.indkey::int2[]) WITH ORDINALITY k(number, "
		"place) "
		"WHERE number = a.attnum AND place <= i.indnkeyatts), "
		"i.indnkeyatts, i.indimmediate AND c.relreplident IN ('d', 'i'), a.atttypmod::bigint + 1 "
		"FROM pg_catalog.pg_class c JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid "
		"LEFT JOIN pg_catalog.pg_index i ON i.indrelid = c.oid AND i.indisvalid AND "
		"CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END "
		"WHERE c.oid = $1::oid AND a.attnum > 0 AND NOT a.attisdropped AND (a.attgenerated = '' OR $3::bool) "
		"AND ($2::jsonb IS NULL OR $2::jsonb ? a.attname::text) ORDER BY a.attnum";
	const char *names = listed_text(d, LISTED_COLUMNS);
	const bool lists_generated =
		names[0] && libpq_of(d)->PQserverVersion(source_of(d)->snapshot.reader) >= GENERATED_COLUMNS_VERSION;
	return snapshot_query(d, sql, 3,
		(const char *[]) { listed_text(d, LISTED_OID), names[0] ? names : NULL, lists_generated ? "t" : "f" });
}

/* The key orders the rows only if the publication has all of its columns. */
static void table_choose_order(struct driver *d, struct snapshot_table *t)
{
	const int count = (int)t->published->column_count;
	const uint64_t key_count = count ? text_number(column_text(d, 0, COLUMN_KEY_COUNT)) : 0;
	struct buf text = { 0 };
	for (uint64_t place = 1; place <= u64_min(key_count, (uint64_t)count); place++)
		for (int i = 0; i < count; i++)
			if (text_number(column_text(d, i, COLUMN_KEY_PLACE)) == place) t->order[t->order_count++] = i;
	t->is_hashed = key_count == 0 || t->order_count != key_count;
	t->published->has_partial_key =
		key_count && t->is_hashed && column_text(d, 0, COLUMN_KEY_IS_IDENTITY)[0] == 't';
	if (t->is_hashed)
		for (t->order_count = 0; t->order_count < (size_t)count; t->order_count++)
			t->order[t->order_count] = (int)t->order_count;
	buf_printf(&text, "%d %s", t->is_hashed, t->filter);
	for (size_t i = 0; i < t->order_count; i++)
		buf_printf(&text, ",%s %s%s", column_text(d, t->order[i], COLUMN_QUOTED),
			column_text(d, t->order[i], COLUMN_TYPE), column_text(d, t->order[i], COLUMN_COLLATION));
	t->order_digest = hash_bytes(text.p, text.n, 0);
	buf_deinit(&text);
}

bool snapshot_table_open(struct driver *d)
{
	struct snapshot_table *t = &source_of(d)->snapshot.table;
	struct snapshot_progress *progress = &source_of(d)->position.snapshot;
	ASSERT(!t->published && snapshot_listed_oid(d) == progress->table_oid);
	*t = (struct snapshot_table) { .quoted = listed_text(d, LISTED_QUOTED),
		.filter = listed_text(d, LISTED_FILTER),
		.is_partitioned = listed_text(d, LISTED_KIND)[0] == 'p',
		.is_partition = listed_text(d, LISTED_ROOT)[0] != 0 };
	if (!table_lock(d, t->quoted)) return false;
	t->columns = table_query_columns(d);
	if (!t->columns) return false;
	const int count = libpq_of(d)->PQntuples(t->columns);
	if (count > PGOUTPUT_COLUMNS_MAX) return driver_fail(d, "the table %s has too many columns", t->quoted);
	struct pgoutput_table *table = t->published =
		mem_alloc(sizeof *table + (size_t)count * sizeof table->columns[0]);
	*table = (struct pgoutput_table) { .oid = (uint32_t)progress->table_oid,
		.schema = listed_text(d, LISTED_SCHEMA),
		.name = listed_text(d, LISTED_NAME),
		.partition_of = t->is_partition ? listed_text(d, LISTED_ROOT) : NULL,
		.column_count = (size_t)count };
	for (int i = 0; i < count; i++) {
		table->columns[i] = (struct pgoutput_column) { .name = column_text(d, i, COLUMN_NAME),
			.type = (uint32_t)text_number(column_text(d, i, COLUMN_TYPE_OID)),
			.modifier = (int32_t)(text_number(column_text(d, i, COLUMN_MODIFIER)) - 1),
			.is_key = column_text(d, i, COLUMN_KEY_PLACE)[0] &&
				  column_text(d, i, COLUMN_KEY_IS_IDENTITY)[0] == 't' };
		table->has_key |= table->columns[i].is_key;
	}
	table_choose_order(d, t);
	source_note_table(d, table);
	if (progress->copy == COPY_PARTIAL && progress->order_digest != t->order_digest) progress->copy = COPY_STALE;
	return definition_query(d, source_of(d)->snapshot.reader, table, 0);
}

void snapshot_table_free(struct driver *d)
{
	struct snapshot_table *t = &source_of(d)->snapshot.table;
	libpq_of(d)->PQclear(t->columns);
	if (t->published) buf_deinit(&t->published->definition);
	mem_free(t->published);
	t->columns = NULL;
	t->published = NULL;
}

/* ---- queries ---- */

/* Prints the value that orders a row: of the table's own row, or of the JSON array `array`. */
static void table_print_order(struct driver *d, struct buf *sql, const char *array)
{
	const struct snapshot_table *t = &source_of(d)->snapshot.table;
	buf_append_str(sql, t->is_hashed ? "pg_catalog.hashtextextended(ROW(" : "(");
	for (size_t i = 0; i < t->order_count; i++) {
		if (i) buf_append_str(sql, ", ");
		if (array)
			buf_printf(sql, "CAST(%s->>%zu AS %s)%s", array, i, column_text(d, t->order[i], COLUMN_TYPE),
				column_text(d, t->order[i], COLUMN_COLLATION));
		else
			buf_append_str(sql, column_text(d, t->order[i], COLUMN_QUOTED));
	}
	buf_append_str(sql, t->is_hashed ? ")::text COLLATE \"C\", 0)" : ")");
}

static void table_print_comparison(struct driver *d, struct buf *sql, const char *array, const char *comparison)
{
	table_print_order(d, sql, array);
	buf_printf(sql, " %s ", comparison);
	if (source_of(d)->snapshot.table.is_hashed)
		buf_append_str(sql, "CAST($1::json->>0 AS bigint)");
	else
		table_print_order(d, sql, "$1::json");
}

static void table_print_select(struct driver *d, struct buf *sql)
{
	const struct snapshot_table *t = &source_of(d)->snapshot.table;
	buf_append_str(sql, "SELECT ");
	for (size_t i = 0; i < t->published->column_count; i++)
		buf_printf(sql, "%s%s", i ? ", " : "", column_text(d, (int)i, COLUMN_QUOTED));
	if (t->is_hashed && t->published->column_count) buf_append_str(sql, ", ");
	if (t->is_hashed) table_print_order(d, sql, NULL);
	buf_printf(sql, " FROM %s%s WHERE (%s)", t->is_partitioned ? "" : "ONLY ", t->quoted,
		t->filter[0] ? t->filter : "true");
}

/* With USING, the order and the comparisons find the same operators. */
void snapshot_table_print_rows(struct driver *d, struct buf *sql, bool has_cursor)
{
	const struct snapshot_table *t = &source_of(d)->snapshot.table;
	table_print_select(d, sql);
	if (has_cursor) {
		buf_append_str(sql, " AND ");
		table_print_comparison(d, sql, NULL, t->is_hashed ? ">=" : ">");
	}
	if (t->is_hashed) buf_printf(sql, " ORDER BY %zu", t->published->column_count + 1);
	for (size_t i = 0; !t->is_hashed && i < t->order_count; i++)
		buf_printf(sql, "%s %d USING <", i ? "," : " ORDER BY", t->order[i] + 1);
}

void snapshot_table_print_places(struct driver *d, struct buf *sql)
{
	buf_append_str(sql, "SELECT CASE WHEN ");
	table_print_comparison(d, sql, "k", "<");
	buf_append_str(sql, " THEN '<' WHEN ");
	table_print_comparison(d, sql, "k", ">");
	buf_append_str(sql, " THEN '>' ELSE '=' END FROM pg_catalog.json_array_elements($2::json) "
			    "WITH ORDINALITY keys(k, place) ORDER BY place");
}

void snapshot_table_print_lookup(struct driver *d, struct buf *sql)
{
	ASSERT(!source_of(d)->snapshot.table.is_hashed);
	table_print_select(d, sql);
	buf_append_str(sql, " AND ");
	table_print_comparison(d, sql, NULL, "=");
}
