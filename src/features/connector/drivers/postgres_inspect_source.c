/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of a source: its server, its publication, and the standbys in its URL. Settings and columns that only some
 * versions have are read from pg_settings, or from a row as JSON. */
#include "postgres_definition.h"
#include "postgres_inspect.h"
#include "postgres_source.h"

static_assert(PUBLICATION_ENTRIES_MAX == 1000 && STANDBY_BY_WILDCARD == 1 && STANDBY_BY_NAME == 2,
	"the checks have these figures");

/* clang-format off */

/* ---- the server ---- */

/* `room` counts the source's own slot and sender as free. */
static const char server_views[] =
	", own AS (SELECT s.*, to_jsonb(s) AS j FROM pg_replication_slots s, o WHERE slot_name::text = slot"
	"), room AS (SELECT"
	"  current_setting('max_replication_slots')::int - (SELECT count(*) FROM pg_replication_slots"
	"    WHERE slot_name::text NOT IN (slot, slot || '_snapshot')) AS slots,"
	"  current_setting('max_wal_senders')::int - (SELECT count(*) FROM pg_stat_replication"
	"    WHERE pid IS DISTINCT FROM (SELECT active_pid FROM own) AND"
	"    (application_name <> 'thebes' OR pid IN (SELECT active_pid FROM pg_replication_slots))) AS senders FROM o"
	")";

static const struct database_check server_checks[] = {
	{ FINDING_FAILURE, "SELECT 'a source needs wal_level logical: run ALTER SYSTEM SET wal_level = logical, and restart "
		"PostgreSQL' WHERE current_setting('wal_level') <> 'logical'" },
	{ FINDING_FAILURE, "SELECT format('the role %s may not replicate, as a source must: run ALTER ROLE %1$s REPLICATION', role) "
		"FROM o WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = current_user AND (rolreplication OR rolsuper) OR "
		"rolname IN ('rds_replication', 'rds_superuser') AND pg_has_role(oid, 'MEMBER'))" },
	{ FINDING_FAILURE, "SELECT 'the server is a standby, from which a source can read only with PostgreSQL 16 or later: name the "
		"primary in the URL' FROM o WHERE pg_is_in_recovery() AND version < 160000" },
	{ FINDING_WARNING, "SELECT 'the URL leads to a pooler, and the checks cannot see whether it passes replication on, as a source "
		"needs: give the source a connector with the address of the database itself' FROM o WHERE is_pooled" },
	{ FINDING_FAILURE, "SELECT 'no replication slot is free for a source: raise max_replication_slots and restart PostgreSQL, "
		"or drop a slot with pg_drop_replication_slot' FROM room WHERE slots < 1" },
	{ FINDING_FAILURE, "SELECT 'no WAL sender is free for a source: raise max_wal_senders, and restart PostgreSQL' "
		"FROM room WHERE senders < 1" },
	{ FINDING_WARNING, "SELECT 'an interrupted snapshot needs a second replication slot to continue, and none is free: raise "
		"max_replication_slots' FROM room, o WHERE slots = 1 AND snapshot <> 'never'" },

	{ FINDING_FAILURE, "SELECT format('the replication slot %s is not one of pgoutput in this database: choose another with "
		"slot=NAME', slot_name) FROM own WHERE plugin IS DISTINCT FROM 'pgoutput' OR database <> current_database()" },
	{ FINDING_WARNING, "SELECT format('the replication slot %s was invalidated, so changes are lost: set snapshot=when_needed to "
		"copy the tables again', slot_name) FROM own, o WHERE snapshot <> 'when_needed' AND "
		"(j->>'wal_status' = 'lost' OR j->>'invalidation_reason' IS NOT NULL)" },
	{ FINDING_WARNING, "SELECT 'the slot of a source keeps the log without a limit while its flow waits, is paused or removed, "
		"and can fill the disk: run ALTER SYSTEM SET max_slot_wal_keep_size = ''10GB'', or another size' "
		"FROM pg_settings WHERE name = 'max_slot_wal_keep_size' AND setting = '-1'" },
	{ FINDING_WARNING, "SELECT format('the replication slot %s is not being read, and keeps the log. If its flow was removed, run "
		"SELECT pg_drop_replication_slot(%1$L)', slot_name) FROM pg_replication_slots, o WHERE NOT active AND "
		"slot_name LIKE 'thebes\\_%' AND slot_name::text <> slot AND database = current_database()" },
	{ FINDING_WARNING, "SELECT format('a new slot and a snapshot wait for %s', what) FROM o, ("
		"SELECT format('the prepared transaction %L: end it with COMMIT PREPARED or ROLLBACK PREPARED', gid), prepared "
		"FROM pg_prepared_xacts UNION ALL "
		"SELECT format('the open transaction of process %s: end it', pid), xact_start FROM pg_stat_activity "
		"WHERE backend_xid IS NOT NULL) x(what, since) WHERE since < now() - interval '10 seconds' AND "
		"(snapshot <> 'never' OR NOT EXISTS (SELECT FROM own WHERE confirmed_flush_lsn IS NOT NULL))" },
	{ FINDING_WARNING, "SELECT format('a new slot and a snapshot wait for the open transaction of process %s, and the role cannot see "
		"how old that is. To have it checked, run GRANT pg_read_all_stats TO %s', pid, role) FROM o, ("
		"SELECT pid FROM pg_stat_activity WHERE backend_xid IS NOT NULL AND usesysid IS NOT NULL AND backend_start IS NULL "
		"ORDER BY age(backend_xid) DESC LIMIT 1) x WHERE "
		"snapshot <> 'never' OR NOT EXISTS (SELECT FROM own WHERE confirmed_flush_lsn IS NOT NULL)" },

	{ FINDING_WARNING, "SELECT $$" STANDBY_WILDCARD_WARNING "$$ WHERE " STANDBY_LISTING_SQL " = 1" },
	{ FINDING_WARNING, "SELECT $$" STANDBY_NAME_WARNING "$$ WHERE " STANDBY_LISTING_SQL " = 2" },
	{ FINDING_WARNING, "SELECT 'the server has a standby, but the URL names one host. To follow a fail-over, name all: "
		"postgres://USER@HOST-1,HOST-2/DATABASE, unless that name moves to the new primary' FROM o WHERE hosts = 1 AND "
		"EXISTS (SELECT FROM pg_stat_replication JOIN pg_stat_activity USING (pid) WHERE datid IS NULL)" },
	{ FINDING_WARNING, "SELECT 'before PostgreSQL 17 a fail-over loses the slot, and the flow then waits: set "
		"snapshot=when_needed to copy the tables again' FROM o WHERE hosts > 1 AND version < 170000 AND "
		"snapshot <> 'when_needed'" },
	{ FINDING_WARNING, "SELECT 'the source can read changes that a fail-over then loses: name the slot of the standby in "
		"synchronized_standby_slots' FROM o, pg_settings WHERE hosts > 1 AND name = 'synchronized_standby_slots' AND "
		"setting = ''" },
	{ FINDING_WARNING, "SELECT format('the replication slot %s is lost in a fail-over: create it with failover => true, or leave "
		"out the option slot', slot_name) FROM own, o WHERE hosts > 1 AND j->>'failover' = 'false' AND "
		"slot NOT LIKE 'thebes\\_%'" },
};

/* ---- the publication ---- */

/* `identities` has each published table, and the partitions of one that is published by its root. `key` is the replica
 * identity, unless that is the whole row. */
static const char publication_views[] =
	", pub AS (SELECT p.*, pubupdate OR pubdelete AS has_changes FROM pg_publication p, o WHERE pubname::text = resource"
	"), published AS MATERIALIZED ("
	"  SELECT c.oid, c.oid::regclass AS name, n.nspname, c.relname, c.relkind, c.relnamespace, has_changes, pubupdate,"
	"    " PARTITION_ROOT_SQL " AS root, e->>'prattrs' IS NOT NULL AS has_list, e->>'prqual' AS filter,"
	"    ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND"
	"      (attgenerated = '' OR version >= 180000) AND COALESCE(j->'attnames' ? attname::text, true)) AS columns,"
	"    ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped AND"
	"      attgenerated <> '') AS generated"
	"  FROM o CROSS JOIN pub JOIN pg_publication_tables t ON t.pubname = pub.pubname CROSS JOIN to_jsonb(t) j"
	"    JOIN pg_namespace n ON n.nspname = t.schemaname"
	"    JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename"
	"    LEFT JOIN pg_publication_rel r ON r.prpubid = pub.oid AND r.prrelid = c.oid CROSS JOIN to_jsonb(r) e"
	"), identities AS MATERIALIZED ("
	"  SELECT p.*, c.oid::regclass AS member, c.relkind = 'r' AS has_rows, c.relreplident = 'f' AS is_full,"
	"    c.reltoastrelid <> 0 AS has_toast,"
	"    COALESCE((SELECT " INDEX_COLUMNS_SQL " FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid AND"
	"      i.indimmediate AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END),"
	"      '{}') AS key"
	"  FROM published p, LATERAL (SELECT p.oid UNION SELECT relid::oid FROM pg_partition_tree(p.oid::regclass)"
	"    WHERE p.relkind = 'p' AND isleaf) m(oid) JOIN pg_class c ON c.oid = m.oid"
	"), unreadable AS ("
	"  SELECT CASE WHEN NOT has_schema_privilege(relnamespace, 'USAGE')"
	"      THEN format('run GRANT USAGE ON SCHEMA %I TO %s', nspname, role)"
	"    WHEN EXISTS (SELECT FROM unnest(columns) c WHERE NOT has_column_privilege(p.oid, c, 'SELECT'))"
	"      THEN format('run GRANT SELECT ON %s TO %s', name, role)"
	"    WHEN row_security_active(p.oid) THEN format('it has row security; run ALTER ROLE %s BYPASSRLS', role)"
	"    END AS remedy, p.oid, name, snapshot FROM published p, o"
	")";

/* The views of a definition stand between these two. */
static const char defined_head[] =
	", defined AS (SELECT p.oid, definition FROM published p, LATERAL (WITH described AS ("
	"  SELECT p.oid, attname::text COLLATE \"default\" AS name, atttypid AS type, atttypmod AS modifier, false AS is_key, attnum AS place"
	"  FROM pg_attribute WHERE attrelid = p.oid AND attname::text = ANY (p.columns))";
static const char defined_tail[] = " SELECT definition FROM definitions) x)";

static const struct database_check publication_checks[] = {
	{ FINDING_FAILURE, "SELECT format('there is no publication %s: run CREATE PUBLICATION \"%1$s\" FOR TABLE ...', resource) "
		"FROM o WHERE NOT EXISTS (SELECT FROM pub)" },
	{ FINDING_FAILURE, "SELECT format('the publication %s has no tables: run ALTER PUBLICATION \"%1$s\" ADD TABLE ...', pubname) "
		"FROM pub WHERE NOT EXISTS (SELECT FROM published) AND "
		"NOT EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = pub.oid)" },
	{ FINDING_FAILURE, "SELECT format('the snapshot cannot read table %s: %s', name, remedy) FROM unreadable "
		"WHERE remedy IS NOT NULL AND snapshot <> 'never'" },
	{ FINDING_NOTE, "SELECT format('a snapshot could not read table %s: %s', name, remedy) FROM unreadable "
		"WHERE remedy IS NOT NULL AND snapshot = 'never'" },
	{ FINDING_WARNING, "SELECT format('the publication leaves out each %s, so a copy would differ. To get them, run "
		"ALTER PUBLICATION %I SET (publish = ''insert, update, delete, truncate'')', "
		"concat_ws(', ', CASE WHEN NOT pubinsert THEN 'insert' END, CASE WHEN NOT pubupdate THEN 'update' END, "
		"CASE WHEN NOT pubdelete THEN 'delete' END, CASE WHEN NOT pubtruncate THEN 'truncate' END), pubname) "
		"FROM pub WHERE NOT (pubinsert AND pubupdate AND pubdelete AND pubtruncate)" },
	{ FINDING_WARNING, "SELECT format('the publication has %s tables, and the source notices only for 1000 that they "
		"leave it: divide it among several flows', count(*)) FROM published HAVING count(*) >= 1000" },

	/* PostgreSQL refuses the statements of the application. */
	{ FINDING_WARNING, "SELECT format('table %s has no replica identity, so PostgreSQL refuses its updates and deletes: add a "
		"primary key that is not deferrable, or run ALTER TABLE %1$s REPLICA IDENTITY FULL', member) FROM identities "
		"WHERE has_changes AND has_rows AND NOT is_full AND key = '{}'" },
	{ FINDING_WARNING, "SELECT format('the column list of table %s does not cover the replica identity of %s, so PostgreSQL refuses "
		"its updates and deletes: list all columns of its key, or remove the list', name, member) FROM identities "
		"WHERE has_changes AND has_rows AND has_list AND (is_full OR NOT key <@ columns)" },
	{ FINDING_WARNING, "SELECT format('the row filter of table %s reads the column %I, which is not in the replica identity, so "
		"PostgreSQL refuses its updates and deletes: run ALTER TABLE %s REPLICA IDENTITY FULL', name, attname, member) "
		"FROM identities JOIN pg_attribute ON attrelid = oid AND filter LIKE '%:varattno ' || attnum || ' %' "
		"WHERE has_changes AND has_rows AND NOT is_full AND attname::text <> ALL (key)" },

	/* Changes lack values. */
	{ FINDING_WARNING, "SELECT format('PostgreSQL publishes only a part of the key of table %s, so its rows get no Thebes-Key%s', name, "
		"CASE WHEN key && generated AND version >= 180000 THEN format(', and it refuses updates and deletes: run "
		"ALTER PUBLICATION %I SET (publish_generated_columns = stored)', resource) "
		"WHEN key && generated THEN format(', and a delete or a new key may not name its row: the key has a generated "
		"column. Run ALTER TABLE %s REPLICA IDENTITY FULL', member) "
		"ELSE ': add the other columns of the key to the column list' END) FROM identities, o WHERE NOT key <@ columns" },
	{ FINDING_WARNING, "SELECT format('table %s has generated columns in its replica identity, so PostgreSQL refuses its updates "
		"and deletes. With a virtual column it needs a key as its replica identity; else run "
		"ALTER PUBLICATION %I SET (publish_generated_columns = stored)', member, resource) "
		"FROM identities, o WHERE version >= 180000 AND has_changes AND has_rows AND is_full AND NOT generated <@ columns" },
	{ FINDING_WARNING, "SELECT format('a row that enters the row filter of table %s comes without its large values, %s. To have "
		"PostgreSQL send them, run ALTER TABLE %s REPLICA IDENTITY FULL', i.name, CASE WHEN remedy IS NOT NULL "
		"THEN format('and the source cannot read them (%s), so a copy waits at it', remedy) "
		"WHEN EXISTS (SELECT FROM identities top WHERE top.member = i.name AND top.key <> '{}' AND top.key <@ top.columns) "
		"THEN 'so the source reads them from the table afterwards' "
		"ELSE 'and the source has no key to read them by, so a copy waits at it' END, member) "
		"FROM identities i JOIN unreadable USING (oid) "
		"WHERE pubupdate AND filter IS NOT NULL AND has_rows AND has_toast AND NOT is_full" },
	{ FINDING_WARNING, "SELECT format('the replica identity of partition %s differs from that of %s, under whose name it is "
		"published, so a change may not name a single row: give both the same primary key, or run "
		"ALTER TABLE %1$s REPLICA IDENTITY FULL', leaf.member, leaf.name) "
		"FROM identities leaf JOIN identities top ON top.oid = leaf.oid AND top.member = top.name "
		"WHERE leaf.has_changes AND leaf.key <> '{}' AND leaf.key <> top.key" },
	{ FINDING_WARNING, "SELECT format('the changes of table %s name its partitions, and lose partition_of once a partition is dropped "
		"or detached. To use the table''s name, run ALTER PUBLICATION %I SET (publish_via_partition_root = true)', "
		"root, resource) FROM published, o WHERE root IS NOT NULL AND relkind = 'r' AND version >= 130000" },
	{ FINDING_NOTE, "SELECT format('PostgreSQL does not publish the TRUNCATE of a single partition of table %s: use DELETE', "
		"name) FROM published WHERE relkind = 'p'" },
	{ FINDING_NOTE, "SELECT format('changes lack the generated column %I of table %s: generate it in a copy too', c, name) "
		"FROM published, unnest(generated) c WHERE c <> ALL (columns)" },
	{ FINDING_NOTE, "SELECT format('the rows of table %s get no Thebes-Key: that needs a primary key or an index as its "
		"replica identity', name) FROM identities WHERE member = name AND key = '{}'" },
	{ FINDING_NOTE, "SELECT format('several schemas publish a table %I: write a copy to {payload.schema}.{payload.table}', "
		"relname) FROM published GROUP BY relname HAVING count(*) > 1" },

	/* An insert for each table. `origin.identity` has the columns that all its old rows have. */
	{ FINDING_SAMPLE, "SELECT (jsonb_strip_nulls(jsonb_build_object('op', 'insert', 'schema', nspname, 'table', relname, "
		"'partition_of', root, 'origin', jsonb_build_object('id', database_id || ' ' || p.oid, 'has_changes', has_changes, "
		"'definition', definition, 'generated', generated, 'is_full', i.is_full, 'is_keyed', i.is_keyed, 'identity', "
		"ARRAY(SELECT c FROM unnest(columns || generated) c WHERE c <> ALL (i.outside))))) || "
		"jsonb_build_object('new', (SELECT COALESCE(jsonb_object_agg(c, NULL), '{}') FROM unnest(columns) c)))::text "
		"FROM o, published p JOIN (SELECT oid, bool_and(is_full) AS is_full, bool_or(key <> '{}') AS is_keyed, "
		"array_remove(array_agg(c), NULL) AS outside FROM identities LEFT JOIN unnest(columns || generated) c "
		"ON NOT is_full AND c <> ALL (key) WHERE has_rows GROUP BY oid) i USING (oid) LEFT JOIN defined USING (oid)" },
};

/* ---- one table that is to be copied afresh ---- */

/* `wholes` counts the partitions of a table as that table: in a copy they may share one. */
static const char recopy_views[] =
	", wholes AS MATERIALIZED ("
	"  SELECT p.*, whole, recopied IN (whole, (SELECT relname::text FROM pg_class"
	"    WHERE oid = COALESCE(pg_partition_root(p.oid)::oid, p.oid))) AS is_named"
	"  FROM o, published p, COALESCE(root, nspname || '.' || relname) whole"
	"), truncates AS ("
	"  SELECT is_named, jsonb_build_object('name', whole, 'is_named', is_named,"
	"    'time', (extract(epoch FROM now()) * 1000000)::bigint,"
	"    'headers', jsonb_build_object('Postgres-Operation', 'truncate', 'Postgres-Schema', nspname, 'Postgres-Table', relname),"
	"    'payload', jsonb_strip_nulls(jsonb_build_object('op', 'truncate', 'schema', nspname, 'table', relname,"
	"      'partition_of', root, 'lsn', '0/1', 'row', 1, 'xid', 0, 'time', now()))::text)::text AS sample FROM wholes"
	")";

static const struct database_check recopy_checks[] = {
	{ FINDING_FAILURE, "SELECT COALESCE((SELECT format('table %s is a partition: name %s, whose partitions are copied together', "
		"recopied, min(root)) FROM wholes WHERE recopied IN (relname::text, nspname || '.' || relname) HAVING count(*) > 0), "
		"format('the publication %s has no table %s', resource, recopied)) FROM o "
		"WHERE NOT EXISTS (SELECT FROM wholes WHERE is_named)" },
	{ FINDING_FAILURE, "SELECT format('the publication has the tables %s and %s: name one with its schema', min(whole), max(whole)) "
		"FROM wholes WHERE is_named HAVING count(DISTINCT whole) > 1" },
	{ FINDING_FAILURE, "SELECT format('the source cannot read table %s: %s', w.name, remedy) FROM wholes w JOIN unreadable USING (oid) "
		"WHERE is_named AND remedy IS NOT NULL" },
	{ FINDING_FAILURE, "SELECT 'the copy needs a second replication slot, and none is free: raise max_replication_slots' "
		"FROM room WHERE slots < 2" },
	{ FINDING_SAMPLE, "SELECT sample FROM truncates WHERE is_named" },
	{ FINDING_SAMPLE, "SELECT sample FROM truncates WHERE NOT is_named" },
};

/* ---- standbys ---- */

/* Returns the settings that are wrong, and those that are hidden from the role, as primary_conninfo is from most. */
static const char standby_sql[] =
	"SET LOCAL search_path = pg_catalog; "
	"SELECT string_agg(wanted, ', ') FILTER (WHERE setting !~ pattern), string_agg(wanted, ', ') FILTER (WHERE setting IS NULL) "
	"FROM pg_settings RIGHT JOIN (VALUES"
	"  ('sync_replication_slots', '^on$', 'sync_replication_slots = on'),"
	"  ('hot_standby_feedback', '^on$', 'hot_standby_feedback = on'),"
	"  ('primary_slot_name', '.', 'a primary_slot_name'),"
	"  ('primary_conninfo', 'dbname|://.*/.', 'a dbname in primary_conninfo')"
	") w(name, pattern, wanted) USING (name) "
	"WHERE pg_is_in_recovery() AND current_setting('server_version_num')::int >= 170000";
/* clang-format on */

void inspect_server_of_source(struct database_inspection *in)
{
	inspection_run(in, (const char *[]) { server_views, NULL }, server_checks, COUNT_OF(server_checks));
}

void inspect_publication(struct database_inspection *in)
{
	struct buf defined = { 0 };
	definition_views_print(&defined);
	inspection_run(in, (const char *[]) { publication_views, defined_head, buf_str(&defined), defined_tail, NULL },
		publication_checks, COUNT_OF(publication_checks));
	buf_deinit(&defined);
}

void inspect_recopy(struct database_inspection *in)
{
	inspection_run(in, (const char *[]) { server_views, publication_views, recopy_views, NULL }, recopy_checks,
		COUNT_OF(recopy_checks));
}

static void inspect_standby(struct driver *d, const struct connector_host *host)
{
	const struct libpq *lib = libpq_of(d);
	PGconn *connection = postgres_dial_other(d, host);
	if (!connection) {
		driver_warn(d,
			"the server %s:%u accepts no connection, so the source could not follow a fail-over to it",
			host->name, host->port);
		return;
	}

	PGresult *missing = lib->PQexec(connection, standby_sql);
	const bool is_answered = lib->PQntuples(missing) == 1 && lib->PQnfields(missing) == 2;
	if (!is_answered)
		driver_warn(d, "the settings of the server %s:%u could not be checked", host->name, host->port);
	if (is_answered && lib->PQgetvalue(missing, 0, 1)[0])
		driver_warn(d,
			"the role cannot see whether the standby %s:%u has %s, which a fail-over needs. To have it "
			"checked, grant it pg_read_all_settings",
			host->name, host->port, lib->PQgetvalue(missing, 0, 1));
	if (is_answered && lib->PQgetvalue(missing, 0, 0)[0])
		driver_warn(d,
			"the standby %s:%u gets no copy of the slot, so a fail-over to it loses changes: set %s there",
			host->name, host->port, lib->PQgetvalue(missing, 0, 0));
	lib->PQclear(missing);
	lib->PQfinish(connection);
}

void inspect_standbys(struct database_inspection *in)
{
	const struct connector_definition *definition = in->driver->definition;
	const struct postgres *p = in->driver->state;
	for (size_t i = 0; i < definition->host_count; i++)
		if (definition->hosts[i].name != p->host) inspect_standby(in->driver, &definition->hosts[i]);
}
