/* SPDX-License-Identifier: Apache-2.0 */
/* Gives each table of a source its definition (postgres_definition.h), whenever PostgreSQL describes it. PostgreSQL does not
 * do that for a new label of an enum type, or a renamed one, so the source watches the values of such columns and
 * the catalog. */
#include <jansson.h>
#include <poll.h>

#include "postgres_definition.h"
#include "postgres_source.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"
#include "thebes/wire.h"

enum { DEFINITION_BYTES_MAX = 32 * 1024, COMMIT_VISIBLE_S = 10, COMMIT_POLL_MS = 10 };
enum { DESCRIBED_DEFINITION, DESCRIBED_ENUMS, DESCRIBED_COUNT };

/* The second column has a letter for each column: `e` for an enum with listed labels, `a` for an array of one. */
static const char described_sql[] =
	"WITH described AS (SELECT $1::oid AS oid, c->>0 AS name, (c->>1)::oid AS type, (c->>2)::int AS modifier, "
	"(c->>3)::bool AS is_key, place FROM jsonb_array_elements($2::jsonb) WITH ORDINALITY x(c, place))";
static const char described_result_sql[] =
	" SELECT definition, (SELECT string_agg(CASE WHEN definition->'enums' ? type_name IS NOT TRUE THEN '-' "
	"WHEN (SELECT typelem <> 0 FROM pg_type WHERE oid = type) THEN 'a' ELSE 'e' END, '' ORDER BY place) FROM "
	"fills) "
	"FROM definitions";

static void columns_print(struct buf *json, const struct pgoutput_table *table)
{
	buf_append_byte(json, '[');
	for (const struct pgoutput_column *c = table->columns; c < table->columns + table->column_count; c++) {
		json_begin_array(json, NULL);
		json_put_str(json, NULL, c->name);
		json_put_u64(json, NULL, c->type);
		json_put_i64(json, NULL, c->modifier);
		json_put_bool(json, NULL, c->is_key && table->has_key && !table->has_partial_key);
		json_end_array(json);
	}
	json_end_array(json);
}

/* Leaves out the blanks that PostgreSQL prints outside strings. */
static void definition_compact(struct buf *to, const char *json)
{
	for (bool is_string = false; *json; json++) {
		if (*json == ' ' && !is_string) continue;
		buf_append_byte(to, (uint8_t)*json);
		is_string ^= *json == '"';
		if (*json == '\\' && json[1]) buf_append_byte(to, (uint8_t) * ++json);
	}
}

static void definition_finish(struct driver *d, const char *enums, struct pgoutput_table *table)
{
	if (table->definition.n > DEFINITION_BYTES_MAX) {
		driver_log(d,
			"the definition of table %s.%s is too long for a header, so a copy cannot compare its types",
			table->schema, table->name);
		buf_clear(&table->definition);
		return;
	}
	for (size_t i = 0; i < table->column_count && enums[i]; i++) {
		table->columns[i].has_labels = enums[i] != '-';
		table->columns[i].is_array = enums[i] == 'a';
	}
}

bool definition_query(struct driver *d, PGconn *connection, struct pgoutput_table *table, uint32_t xid)
{
	struct buf sql = { 0 }, oid = { 0 }, columns = { 0 };
	buf_append_str(&sql, described_sql);
	definition_views_print(&sql);
	buf_append_str(&sql, described_result_sql);
	buf_append_u64(&oid, table->oid);
	columns_print(&columns, table);
	PGresult *found = postgres_query_catalog(d, connection, buf_str(&sql), 2,
		(const char *[]) { buf_str(&oid), buf_str(&columns) }, DESCRIBED_COUNT);
	buf_deinit(&sql);
	buf_deinit(&oid);
	buf_deinit(&columns);
	if (!found) return false;

	const struct libpq *lib = libpq_of(d);
	bool is_read = true;
	buf_clear(&table->definition);
	if (lib->PQntuples(found) == 1) {
		definition_compact(&table->definition, lib->PQgetvalue(found, 0, DESCRIBED_DEFINITION));
		is_read = definition_add_rewrites(d, connection, table, xid);
		definition_finish(d, lib->PQgetvalue(found, 0, DESCRIBED_ENUMS), table);
	}
	lib->PQclear(found);
	return is_read;
}

/* A commit is sent before other sessions see its migration, by as long as it waits for a synchronous standby. If that may be
 * the source itself, waiting would not help. */
static void definition_await_commit(struct driver *d, PGconn *connection)
{
	const struct libpq *lib = libpq_of(d);
	const uint64_t deadline_ms = driver_deadline_ms(COMMIT_VISIBLE_S);
	struct buf sql = { 0 };
	buf_printf(&sql, "SELECT FROM pg_catalog.pg_locks WHERE transactionid = '%" PRIu32 "' AND granted",
		source_of(d)->decoder.xid);
	for (bool is_running = source_of(d)->listing == STANDBY_UNLISTED; is_running;) {
		PGresult *locks = lib->PQexec(connection, buf_str(&sql));
		is_running = lib->PQntuples(locks) > 0 && driver_clock_ms() < deadline_ms;
		lib->PQclear(locks);
		if (is_running) (void)poll(NULL, 0, COMMIT_POLL_MS);
	}
	buf_deinit(&sql);
}

static bool definition_has_label(const struct pgoutput_table *table, size_t column, struct slice label)
{
	json_t *definition = json_loadb((const char *)table->definition.p, table->definition.n, 0, NULL);
	const json_t *described = json_object_get(json_object_get(definition, "columns"), table->columns[column].name);
	const json_t *labels =
		json_object_get(json_object_get(definition, "enums"), json_string_value(json_array_get(described, 1)));
	bool has_label = false;
	for (size_t i = 0; i < json_array_size(labels); i++)
		has_label |= slice_eq(json_slice(json_array_get(labels, i)), label);
	json_decref(definition);
	return has_label;
}

/* Returns true, once for each column and label, if the definition lacks it. The catalog may have renamed it since. */
static bool label_is_new(struct pgoutput_table *table, size_t column, struct slice label, struct buf *json)
{
	buf_clear(json);
	buf_append_byte(json, '\n');
	buf_append_u64(json, column);
	json_string_print(json, label);
	if (table->seen_labels.n && memmem(table->seen_labels.p, table->seen_labels.n, json->p, json->n)) return false;
	buf_append_slice(&table->seen_labels, buf_slice(json));
	return !definition_has_label(table, column, label);
}

static bool array_has_new_label(struct pgoutput_table *table, size_t column, struct slice array, struct buf *json)
{
	struct buf label = { 0 };
	bool has_new = false, is_quoted = false;
	for (size_t i = 0; i < array.n; i++) {
		const uint8_t c = array.p[i];
		if (c == '"') {
			is_quoted = !is_quoted;
		} else if (is_quoted || (c != '{' && c != '}' && c != ',')) {
			i += c == '\\' && i + 1 < array.n;
			buf_append_byte(&label, array.p[i]);
		} else {
			if (label.n && c != '{') has_new |= label_is_new(table, column, buf_slice(&label), json);
			buf_clear(&label);
		}
	}
	buf_deinit(&label);
	return has_new;
}

static bool row_has_new_label(struct pgoutput_table *table, const struct column_value *row, struct buf *json)
{
	bool has_new = false;
	for (size_t i = 0; row && table->definition.n && i < table->column_count; i++) {
		if (!table->columns[i].has_labels || row[i].state != COLUMN_TEXT) continue;
		has_new |= table->columns[i].is_array ? array_has_new_label(table, i, row[i].text, json)
						      : label_is_new(table, i, row[i].text, json);
	}
	return has_new;
}

static bool table_has_labels(const struct pgoutput_table *table)
{
	for (size_t i = 0; i < table->column_count; i++)
		if (table->columns[i].has_labels) return true;
	return false;
}

static bool catalog_connect(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	if (!s->reselection.connection) s->reselection.connection = postgres_dial_again(d);
	return libpq_of(d)->PQstatus(s->reselection.connection) == CONNECTION_OK ||
	       postgres_fail_on(d, s->reselection.connection, "the catalog cannot be read", NULL);
}

/* No value shows that its name has passed to another label. One reading serves all transactions that had committed before
 * it, so a busy source seldom needs one. */
static bool labels_read(struct driver *d)
{
	static const char end_sql[] = "SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN "
				      "pg_catalog.pg_last_wal_replay_lsn() ELSE pg_catalog.pg_current_wal_lsn() END";
	static const char digest_sql[] = "SELECT pg_catalog.sum(pg_catalog.hashnameextended(enumlabel, oid::bigint)) "
					 "FROM pg_catalog.pg_enum";
	struct postgres_source *s = source_of(d);
	const struct libpq *lib = libpq_of(d);
	if (s->decoder.current.lsn < s->labels_lsn) return true;
	if (!catalog_connect(d)) return false;
	PGconn *connection = s->reselection.connection;
	PGresult *found = lib->PQexec(connection, end_sql);
	if (lib->PQntuples(found) != 1 || !lsn_parse(slice_of_str(lib->PQgetvalue(found, 0, 0)), &s->labels_lsn))
		return postgres_fail_on(d, connection, "the catalog cannot be read", found);
	lib->PQclear(found);
	found = lib->PQexec(connection, digest_sql);
	if (lib->PQntuples(found) != 1) return postgres_fail_on(d, connection, "the catalog cannot be read", found);
	const char *sum = lib->PQgetvalue(found, 0, 0);
	s->labels_digest = hash_bytes(sum, strlen(sum), 0);
	lib->PQclear(found);
	return true;
}

bool definition_complete(struct driver *d, const struct pgoutput_event *event)
{
	struct postgres_source *s = source_of(d);
	struct pgoutput_table *table = pgoutput_table_find(&s->decoder, event->table->oid);
	ASSERT(table == event->table);
	if (strcmp(event->operation, "truncate") == 0) s->truncating_xid = s->decoder.xid;
	const bool has_labels = table_has_labels(table);
	if (has_labels && !labels_read(d)) return false;
	if (table->has_definition && !row_has_new_label(table, event->new_row, &s->key) &&
		(!has_labels || table->labels_digest == s->labels_digest))
		return true;
	if (!catalog_connect(d)) return false;
	table->labels_digest = s->labels_digest;
	definition_await_commit(d, s->reselection.connection);
	table->has_definition = true;
	if (!definition_query(d, s->reselection.connection, table, s->decoder.xid)) return false;
	definition_confirm_old_rows(d, s->reselection.connection, table);
	return true;
}
