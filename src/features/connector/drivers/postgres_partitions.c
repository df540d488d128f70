/* SPDX-License-Identifier: Apache-2.0 */
/* The source has to know which tables are partitions, have a row filter, or lack a part of their key. The
 * replication protocol does not report that, and a connection that replicates takes no queries. So these queries
 * come before replication starts, or use a short connection of their own. */
#include "postgres_source.h"

enum { ROOTS_OID, ROOTS_ROOT, ROOTS_HAS_FILTER, ROOTS_KEY_COUNT, ROOTS_COLUMNS };

/* Takes the publication's name twice. Any other table may have been detached. The key's columns are counted only if the
 * publication can leave some out, because the catalog may be newer than a change. Filters and lists exist from version 15. */
/* clang-format off */
#define ROOTS_SQL \
	"SELECT c.oid, " PARTITION_ROOT_SQL ", e.j->>'prqual' IS NOT NULL," \
	"  (SELECT i.indnkeyatts FROM pg_catalog.pg_index i WHERE i.indrelid = c.oid AND i.indimmediate AND" \
	"    CASE c.relreplident WHEN 'i' THEN i.indisreplident WHEN 'd' THEN i.indisprimary END AND" \
	"    (e.j->>'prattrs' IS NOT NULL OR EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = c.oid AND" \
	"      attnum = ANY (i.indkey::int2[]) AND attgenerated <> ''))) " \
	"FROM pg_catalog.pg_class c LEFT JOIN (" \
	"  SELECT r.prrelid, pg_catalog.to_jsonb(r) AS j FROM pg_catalog.pg_publication_rel r" \
	"  JOIN pg_catalog.pg_publication b ON b.oid = r.prpubid WHERE b.pubname = '%s') e ON e.prrelid = c.oid " \
	"WHERE c.relkind IN ('r', 'p') AND " \
	"(c.relispartition OR c.oid IN (SELECT relid FROM pg_catalog.pg_get_publication_tables('%s'::text))) "
/* clang-format on */

/* The publication's name has passed postgres_check. */
static void publication_count_tables(struct driver *d, PGconn *connection)
{
	const struct libpq *lib = libpq_of(d);
	struct buf sql = { 0 };
	buf_printf(&sql,
		"SELECT pg_catalog.count(DISTINCT COALESCE(pg_catalog.pg_partition_root(relid)::oid, relid)) > 1, "
		"pg_catalog.count(DISTINCT relid) > pg_catalog.count(DISTINCT c.relname) "
		"FROM pg_catalog.pg_get_publication_tables('%s'::text) JOIN pg_catalog.pg_class c ON c.oid = relid",
		d->definition->resource);
	PGresult *result = lib->PQexec(connection, buf_str(&sql));
	if (lib->PQntuples(result) == 1 && lib->PQnfields(result) == 2) {
		source_of(d)->has_several_tables |= lib->PQgetvalue(result, 0, 0)[0] == 't';
		source_of(d)->has_equal_names |= lib->PQgetvalue(result, 0, 1)[0] == 't';
	}
	lib->PQclear(result);
	buf_deinit(&sql);
}

bool partitions_list(struct driver *d, uint64_t end_lsn)
{
	struct postgres_source *s = source_of(d);
	struct buf sql = { 0 };
	s->has_several_tables = s->has_equal_names = false;
	publication_count_tables(d, ((struct postgres *)d->state)->connection);
	libpq_of(d)->PQclear(s->partitions);
	buf_printf(&sql, ROOTS_SQL "ORDER BY 1", d->definition->resource, d->definition->resource);
	s->partitions = postgres_query(d, buf_str(&sql), NULL, ROOTS_COLUMNS);
	buf_deinit(&sql);
	s->partitions_lsn = end_lsn;
	return s->partitions != NULL;
}

static void roots_take_row(const struct libpq *lib, const PGresult *roots, int row, struct pgoutput_table *table)
{
	const char *root = lib->PQgetvalue(roots, row, ROOTS_ROOT);
	uint64_t key_count, published_count = 0;
	table->partition_of = root[0] ? mem_dup(root, strlen(root) + 1) : NULL;
	table->has_filter = lib->PQgetvalue(roots, row, ROOTS_HAS_FILTER)[0] == 't';

	if (slice_to_u64(slice_of_str(lib->PQgetvalue(roots, row, ROOTS_KEY_COUNT)), &key_count) != OK) return;
	for (size_t i = 0; i < table->column_count; i++) published_count += table->columns[i].is_key;
	table->has_partial_key = !table->is_identified_by_row && published_count < key_count;
}

/* Completes the table from a result of ROOTS_SQL. Returns false if that lacks it. */
static bool roots_search(const struct libpq *lib, const PGresult *roots, struct pgoutput_table *table)
{
	const uint32_t oid = table->oid;
	if (lib->PQnfields(roots) != ROOTS_COLUMNS) return false;
	for (int low = 0, high = lib->PQntuples(roots); low < high;) {
		const int middle = low + (high - low) / 2;
		uint64_t found;
		if (slice_to_u64(slice_of_str(lib->PQgetvalue(roots, middle, ROOTS_OID)), &found) != OK) return false;
		if (found == oid) {
			roots_take_row(lib, roots, middle, table);
			return true;
		}
		if (found < oid)
			low = middle + 1;
		else
			high = middle;
	}
	return false;
}

/* The table of a change that is newer than the list may have been created, attached or published meanwhile. */
void partitions_complete_table(void *driver, struct pgoutput_table *table)
{
	struct driver *d = driver;
	const struct libpq *lib = libpq_of(d);
	const struct postgres_source *s = source_of(d);
	bool is_found = false;
	if (s->decoder.current.lsn >= s->partitions_lsn) {
		struct buf sql = { 0 };
		buf_printf(&sql, ROOTS_SQL "AND c.oid = '%" PRIu32 "'", d->definition->resource,
			d->definition->resource, table->oid);
		PGconn *connection = postgres_dial_again(d);
		PGresult *result = lib->PQexec(connection, buf_str(&sql));
		is_found = roots_search(lib, result, table);
		lib->PQclear(result);
		publication_count_tables(d, connection);
		lib->PQfinish(connection);
		buf_deinit(&sql);
	}
	if (!is_found) is_found = roots_search(lib, s->partitions, table);
	table->is_root_unknown = !is_found;
	source_note_table(d, table);
}

/* A table that has left the publication may have been detached. */
void partitions_find_whole_tables(void *driver, struct slice oids, struct buf *to)
{
	static const char sql[] = "SELECT t.oid IN (SELECT c.oid FROM pg_catalog.pg_get_publication_tables($2::text) p "
				  "JOIN pg_catalog.pg_class c ON c.oid = p.relid WHERE NOT c.relispartition) "
				  "FROM pg_catalog.unnest($1::oid[]) WITH ORDINALITY t(oid, place) ORDER BY place";
	struct driver *d = driver;
	const struct libpq *lib = libpq_of(d);
	const int count = (int)(oids.n / 4);
	struct buf list = { 0 };
	for (size_t at = 0; at < oids.n; at += 4)
		buf_printf(&list, "%c%" PRIu32, at ? ',' : '{', __builtin_bswap32(le32_get(oids.p + at)));
	buf_append_byte(&list, '}');
	PGconn *connection = postgres_dial_again(d);
	PGresult *result = lib->PQexecParams(
		connection, sql, 2, NULL, (const char *[]) { buf_str(&list), d->definition->resource }, NULL, NULL, 0);
	const bool is_answered = lib->PQresultStatus(result) == PGRES_TUPLES_OK && lib->PQntuples(result) == count;
	for (int i = 0; i < count; i++) buf_append_byte(to, is_answered && lib->PQgetvalue(result, i, 0)[0] == 't');
	lib->PQclear(result);
	lib->PQfinish(connection);
	buf_deinit(&list);
}
