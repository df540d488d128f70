/* SPDX-License-Identifier: Apache-2.0 */
/* Notices that a table has left the publication, or that another table has taken its name. Replication sends nothing in
 * either case, so the catalog is compared with the entries in the position. A table that is added again gets a new entry.
 * The same finds a table that joins with rows. The query locks no other table, because pg_get_publication_tables may wait for the lock of a migration. */
#include "postgres_source.h"

#include "thebes/base/command_words.h"

enum { SCHEMAS_VERSION = 150000 };
static_assert(PUBLICATION_ENTRIES_MAX == 1000, "the query has this figure");
enum { ROW_ENTRY, ROW_TABLE, ROW_NAME, ROW_GAP, ROW_JOINED, ROW_COLUMNS };

/* Follows `pub`, `spaces` and `stored`. Returns the new entries, each with the first gap. 0 and 1 are explained at
 * struct publication_entry.
 *
 * A new entry has its table's name if that has rows which were never published. A table that is published with its schema has
 * none if it was created there, and not rewritten: its dependencies on that schema and of its row type are then equally old. */
/* clang-format off */
static const char compare_sql[] =
	"tables AS NOT MATERIALIZED ("
	"  SELECT c.oid AS rel, c.relnamespace, c.relpersistence, n.nspname || '.' || c.relname AS title,"
	"    CASE WHEN c.relispartition THEN 0 ELSE pg_catalog.hashtext(n.nspname || '.' || c.relname) | 1 END::oid AS hash"
	"  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
	"  WHERE c.relkind IN ('r', 'p') AND c.oid >= 16384"
	"), listed AS ("
	"  SELECT r.oid AS entry, r.prrelid AS rel FROM pg_catalog.pg_publication_rel r JOIN pub ON pub.oid = r.prpubid"
	"), present AS ("
	"  SELECT oid AS entry, 0::oid AS rel, 0::oid AS hash FROM pub"
	"  UNION ALL SELECT oid, 0, 0 FROM spaces"
	"  UNION ALL SELECT entry, rel, CASE WHEN rel IN (SELECT rel FROM stored WHERE hash = 0) THEN 0 ELSE hash END"
	"    FROM listed JOIN tables USING (rel)"
	"  UNION ALL SELECT 0, rel, hash FROM tables, pub WHERE hash <> 0 AND relpersistence = 'p' AND"
	"    (puballtables OR relnamespace IN (SELECT pnnspid FROM spaces)) AND rel NOT IN (SELECT rel FROM listed)"
	"), changed AS ("
	"  SELECT s.*, t.title, t.hash AS new_hash FROM stored s LEFT JOIN tables t USING (rel) WHERE s.entry <> 1 AND"
	"    NOT EXISTS (SELECT FROM present p WHERE (p.entry, p.rel, p.hash) = (s.entry, s.rel, s.hash)) AND"
	"    (s.rel = 0 OR s.hash <> 0 OR t.hash = 0)"
	"), gaps(rank, reason) AS ("
	"  SELECT 1, 'the publication was created again, or a schema was removed from it' FROM changed WHERE rel = 0"
	"  UNION ALL SELECT 2, 'the table ' || t.title || ' was replaced' FROM changed c JOIN tables t USING (hash)"
	"    WHERE hash <> 0 AND t.rel <> c.rel"
	"  UNION ALL SELECT 3, COALESCE('the table ' || title || ' was removed from the publication',"
	"    'the published table with the OID ' || rel || ' was dropped') FROM changed WHERE CASE entry"
	"    WHEN 0 THEN new_hash <> 0 AND rel NOT IN (SELECT rel FROM present)"
	"    ELSE entry NOT IN (SELECT entry FROM present) END"
	"  UNION ALL SELECT 4, 'the table ' || title || ' is published again' FROM present p JOIN tables USING (rel)"
	"    WHERE p.hash IN (SELECT hash FROM stored WHERE entry = 1 AND hash <> 0) OR"
	"    rel IN (SELECT rel FROM stored WHERE entry = 1 AND hash = 0)"
	"), departed AS ("
	"  SELECT * FROM (SELECT rel, hash, place FROM changed WHERE rel <> 0 AND (hash = 0 OR new_hash IS DISTINCT FROM 0)"
	"    UNION ALL SELECT rel, hash, place FROM stored WHERE entry = 1) x"
	"  WHERE CASE hash WHEN 0 THEN rel NOT IN (SELECT rel FROM present) ELSE hash NOT IN (SELECT hash FROM present) END"
	"  ORDER BY place LIMIT 64"
	"), unknown AS MATERIALIZED ("
	"  SELECT entry, rel FROM present WHERE rel <> 0 AND rel NOT IN (SELECT rel FROM stored) AND"
	"    (SELECT pg_catalog.count(*) FROM stored) BETWEEN 1 AND 999"
	"), joined AS MATERIALIZED ("
	"  SELECT rel, COALESCE(" PARTITION_ROOT_SQL ", title) AS title"
	"  FROM unknown JOIN tables USING (rel) JOIN pg_catalog.pg_class c ON c.oid = rel WHERE CASE"
	"    WHEN entry = 0 AND c.relfilenode IN (0, c.oid) AND EXISTS (SELECT FROM pg_catalog.pg_depend s, pg_catalog.pg_depend t"
	"      WHERE (s.classid, s.objid, s.refobjid) = (c.tableoid, c.oid, c.relnamespace) AND"
	"      (t.refclassid, t.refobjid, t.objid) = (c.tableoid, c.oid, c.reltype) AND s.xmin = t.xmin) THEN false"
	"    ELSE pg_catalog.pg_relation_size(c.oid) > 0 OR EXISTS (SELECT FROM pg_catalog.pg_partition_tree(c.oid)"
	"      WHERE pg_catalog.pg_relation_size(relid) > 0) END"
	") "
	"SELECT entry, rel, hash, (SELECT reason FROM gaps ORDER BY rank, reason LIMIT 1),"
	"  (SELECT title FROM joined j WHERE j.rel = x.rel) "
	"FROM (SELECT *, 0 AS place FROM present UNION ALL SELECT 1, rel, hash, place FROM departed) x "
	"ORDER BY place, rel, entry";
/* clang-format on */

/* The publication's name has passed postgres_check. */
static void publication_print_query(struct driver *d, bool has_schemas, struct buf *sql)
{
	const struct postgres_position *own = &source_of(d)->position;
	buf_printf(sql,
		"WITH pub AS (SELECT oid, puballtables FROM pg_catalog.pg_publication WHERE pubname = '%s'), "
		"spaces(oid, pnnspid) AS (%s), "
		"stored(entry, rel, hash, place) AS (VALUES (0::oid, 0::oid, 0::oid, 0)",
		d->definition->resource,
		has_schemas ? "SELECT s.oid, pnnspid FROM pg_catalog.pg_publication_namespace s JOIN pub ON pub.oid = "
			      "pnpubid"
			    : "SELECT 0::oid, 0::oid WHERE false");
	for (size_t i = 0; i < own->entry_count; i++)
		buf_printf(sql, ",('%" PRIu32 "','%" PRIu32 "','%" PRIu32 "',%zu)", own->entries[i].oid,
			own->entries[i].table_oid, own->entries[i].name_hash, i + 1);
	buf_printf(sql, " OFFSET 1), %s", compare_sql); /* the first row only gives the types */
}

PGresult *publication_compare(struct driver *d, PGconn *connection, struct buf *gap)
{
	const struct libpq *lib = libpq_of(d);
	struct buf sql = { 0 };
	publication_print_query(d, lib->PQserverVersion(connection) >= SCHEMAS_VERSION, &sql);
	PGresult *result = lib->PQexec(connection, buf_str(&sql));
	buf_deinit(&sql);
	if (lib->PQresultStatus(result) != PGRES_TUPLES_OK || lib->PQnfields(result) != ROW_COLUMNS) {
		lib->PQclear(result);
		return NULL;
	}
	buf_append_clean(gap, slice_of_str(lib->PQntuples(result) ? lib->PQgetvalue(result, 0, ROW_GAP)
								  : "the publication was dropped"));
	return result;
}

static uint32_t publication_row_number(const struct libpq *lib, const PGresult *entries, size_t row, int column)
{
	uint64_t number;
	return slice_to_u64(slice_of_str(lib->PQgetvalue(entries, (int)row, column)), &number) == OK ? (uint32_t)number
												     : 0;
}

bool publication_has_joined(struct driver *d, const PGresult *entries)
{
	const struct libpq *lib = libpq_of(d);
	for (int i = 0; i < lib->PQntuples(entries) && !postgres_option_is(d, "snapshot", "never"); i++)
		if (lib->PQgetvalue(entries, i, ROW_JOINED)[0]) return true;
	return false;
}

#define JOINED_FORMAT                                                                                                  \
	"the table %s has joined the publication, and rows from before that are not copied: run thebes flow recopy %s"

void publication_report_joined(struct driver *d, const PGresult *entries)
{
	const struct libpq *lib = libpq_of(d);
	struct buf word = { 0 };
	for (int i = 0; i < lib->PQntuples(entries); i++, buf_clear(&word)) {
		const char *table = lib->PQgetvalue(entries, i, ROW_JOINED);
		if (!table[0]) continue;
		words_append_name(&word, d->flow);
		words_append_name(&word, table);
		if (postgres_option_is(d, "snapshot", "never"))
			driver_log(d, JOINED_FORMAT, table, buf_str(&word));
		else
			driver_missed(d, 0, JOINED_FORMAT, table, buf_str(&word));
	}
	buf_deinit(&word);
}

void publication_record(struct driver *d, const PGresult *entries)
{
	const struct libpq *lib = libpq_of(d);
	struct postgres_source *s = source_of(d);
	const size_t count = (size_t)lib->PQntuples(entries);
	if (count > PUBLICATION_ENTRIES_MAX && !s->has_warned_of_size) {
		driver_log(d,
			"the publication has more than %d entries: no gap is reported when one of its newer tables "
			"leaves it. Divide it among several flows",
			PUBLICATION_ENTRIES_MAX);
		s->has_warned_of_size = true;
	}
	s->position.entry_count = size_min(count, PUBLICATION_ENTRIES_MAX);
	for (size_t i = 0; i < s->position.entry_count; i++) {
		const struct publication_entry entry = { publication_row_number(lib, entries, i, ROW_ENTRY),
			publication_row_number(lib, entries, i, ROW_TABLE),
			publication_row_number(lib, entries, i, ROW_NAME) };
		s->must_announce |= memcmp(&entry, &s->position.entries[i], sizeof entry) != 0;
		s->position.entries[i] = entry;
	}
}

void publication_watch(struct driver *d, PGconn *connection)
{
	struct buf gap = { 0 };
	PGresult *entries = publication_compare(d, connection, &gap);
	if (gap.n || publication_has_joined(d, entries)) {
		source_of(d)->has_lost_table = true;
	} else if (entries) {
		publication_report_joined(d, entries);
		publication_record(d, entries);
	}
	libpq_of(d)->PQclear(entries);
	buf_deinit(&gap);
}
