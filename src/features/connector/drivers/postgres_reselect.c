/* SPDX-License-Identifier: Apache-2.0 */
/* PostgreSQL sends an update that brings a row into a row filter as an insert, but leaves out the large values that the
 * update has not touched. No reader has those yet, so the source reads them from the table.
 *
 * The table is newer than the change. If a value was changed since, that update follows. If the row was deleted or has got
 * another key, that change follows too, and the key may now have no row or another one. So the values are also read for
 * each change of a key in such a table, and the last reading finds the right row. */
#include <poll.h>

#include "postgres_source.h"

enum { VISIBLE_S = 10, VISIBLE_POLL_MS = 10 };
enum { TABLE_IS_VISIBLE, TABLE_CAN_BE_READ, TABLE_IS_PARTITIONED, TABLE_COLUMNS };

static bool reselection_fail(struct driver *d, PGresult *result)
{
	return postgres_fail_on(d, source_of(d)->reselection.connection, "large values cannot be read", result);
}

void postgres_print_identifier(struct buf *sql, const char *name)
{
	buf_append_byte(sql, '"');
	for (; *name; name++) {
		if (*name == '"') buf_append_byte(sql, '"');
		buf_append_byte(sql, (uint8_t)*name);
	}
	buf_append_byte(sql, '"');
}

void postgres_print_table(struct buf *sql, const struct pgoutput_table *table)
{
	postgres_print_identifier(sql, table->schema);
	buf_append_byte(sql, '.');
	postgres_print_identifier(sql, table->name);
}

/* ---- the table ---- */

/* Reading is of no use if another table has taken the name, or if the removal of a row is not published. */
static PGresult *table_query_state(struct driver *d, const struct pgoutput_table *table)
{
	static const char sql[] =
		"SELECT NOT EXISTS (SELECT FROM pg_catalog.pg_locks WHERE transactionid = $1::xid AND granted), "
		"EXISTS (SELECT FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace, "
		"pg_catalog.pg_publication WHERE c.oid = $2::oid AND n.nspname::text = $3 AND c.relname::text = $4 AND "
		"pubname::text = $5 AND pubdelete), "
		"(SELECT relkind = 'p' FROM pg_catalog.pg_class WHERE oid = $2::oid)";
	const struct postgres_source *s = source_of(d);
	struct buf xid = { 0 }, oid = { 0 };
	buf_append_u64(&xid, s->decoder.xid);
	buf_append_u64(&oid, table->oid);
	const char *const values[] = { buf_str(&xid), buf_str(&oid), table->schema, table->name,
		d->definition->resource };
	PGresult *result = libpq_of(d)->PQexecParams(
		s->reselection.connection, sql, COUNT_OF(values), NULL, values, NULL, NULL, 0);
	buf_deinit(&xid);
	buf_deinit(&oid);
	return result;
}

/* A commit is sent before other sessions see it, by as long as it waits for a synchronous standby. If that may be the source
 * itself, waiting longer would not help. */
static bool table_await_commit(struct driver *d, const struct pgoutput_table *table)
{
	const struct libpq *lib = libpq_of(d);
	struct postgres_source *s = source_of(d);
	struct reselection *r = &s->reselection;
	const uint64_t deadline_ms = driver_deadline_ms(VISIBLE_S);
	bool is_visible = r->lsn == s->decoder.current.lsn;
	if (is_visible && r->table_oid == table->oid) return true;

	do {
		PGresult *state = table_query_state(d, table);
		if (lib->PQntuples(state) != 1 || lib->PQnfields(state) != TABLE_COLUMNS)
			return reselection_fail(d, state);
		is_visible = lib->PQgetvalue(state, 0, TABLE_IS_VISIBLE)[0] == 't';
		r->can_read = is_visible && lib->PQgetvalue(state, 0, TABLE_CAN_BE_READ)[0] == 't';
		r->is_partitioned = lib->PQgetvalue(state, 0, TABLE_IS_PARTITIONED)[0] == 't';
		lib->PQclear(state);
		if (!is_visible) (void)poll(NULL, 0, VISIBLE_POLL_MS);
	} while (!is_visible && driver_clock_ms() < deadline_ms);

	r->lsn = s->decoder.current.lsn;
	r->table_oid = table->oid;
	return is_visible || s->listing != STANDBY_UNLISTED ||
	       driver_fail(d, "large values cannot be read while their commit waits for a synchronous standby");
}

/* ---- the row ---- */

/* Selects the values that the row lacks, in the order of their columns. */
static PGresult *row_query(struct driver *d, const struct pgoutput_event *event)
{
	const struct reselection *r = &source_of(d)->reselection;
	const struct pgoutput_table *table = event->table;
	struct buf sql = { 0 };
	const char *separator = "SELECT ";
	for (size_t i = 0; i < table->column_count; i++) {
		if (event->new_row[i].state != COLUMN_UNCHANGED) continue;
		buf_append_str(&sql, separator);
		postgres_print_identifier(&sql, table->columns[i].name);
		separator = ", ";
	}
	buf_append_str(&sql, r->is_partitioned ? " FROM " : " FROM ONLY ");
	postgres_print_table(&sql, table);

	const char *values[PGOUTPUT_COLUMNS_MAX];
	Oid types[PGOUTPUT_COLUMNS_MAX];
	struct arena texts;
	int count = 0;
	arena_init(&texts, 0);
	for (size_t i = 0; i < table->column_count; i++) {
		if (!table->columns[i].is_key) continue;
		values[count] = arena_strndup(&texts, event->new_row[i].text.p, event->new_row[i].text.n);
		types[count++] = table->columns[i].type;
		buf_append_str(&sql, count == 1 ? " WHERE " : " AND ");
		postgres_print_identifier(&sql, table->columns[i].name);
		buf_printf(&sql, " = $%d", count);
	}
	ASSERT(count > 0);

	PGresult *result = libpq_of(d)->PQexecParams(r->connection, buf_str(&sql), count, types, values, NULL, NULL, 0);
	arena_deinit(&texts);
	buf_deinit(&sql);
	return result;
}

static void row_take_values(const struct libpq *lib, const PGresult *found, const struct pgoutput_event *event)
{
	int at = 0;
	for (size_t i = 0; i < event->table->column_count && at < lib->PQnfields(found); i++) {
		if (event->new_row[i].state != COLUMN_UNCHANGED) continue;
		event->new_row[i] = (struct column_value) { lib->PQgetisnull(found, 0, at) ? COLUMN_NULL : COLUMN_TEXT,
			slice_of_str(lib->PQgetvalue(found, 0, at)), .is_reselected = true };
		at++;
	}
}

static bool event_needs_reselection(const struct pgoutput_event *event)
{
	const struct pgoutput_table *table = event->table;
	bool lacks_values = false;
	if (!event->new_row || event->is_superseded || !table->has_key || table->has_partial_key) return false;
	for (size_t i = 0; i < table->column_count; i++) {
		if (table->columns[i].is_key && event->new_row[i].state != COLUMN_TEXT) return false;
		lacks_values |= event->new_row[i].state == COLUMN_UNCHANGED;
	}
	return lacks_values && (event->old_row ? table->has_filter : strcmp(event->operation, "insert") == 0);
}

bool reselection_complete(struct driver *d, struct pgoutput_event *event)
{
	const struct libpq *lib = libpq_of(d);
	struct reselection *r = &source_of(d)->reselection;
	if (!event_needs_reselection(event)) return true;
	if (!r->connection) r->connection = postgres_dial_again(d);
	if (lib->PQstatus(r->connection) != CONNECTION_OK) return reselection_fail(d, NULL);
	if (!table_await_commit(d, event->table)) return false;
	if (!r->can_read) return true;

	lib->PQclear(r->row);
	r->row = row_query(d, event);
	if (lib->PQresultStatus(r->row) == PGRES_TUPLES_OK) {
		if (lib->PQntuples(r->row) == 1) row_take_values(lib, r->row, event);
		event->is_superseded = !event->old_row && lib->PQntuples(r->row) == 0;
		return true;
	}

	/* The class 42 is a missing right, column or operator. The change then names the values that it lacks. */
	const char *code = lib->PQresultErrorField(r->row, PG_DIAG_SQLSTATE);
	r->can_read = false;
	if (code && strncmp(code, "42", 2) == 0) return true;
	PGresult *error = r->row;
	r->row = NULL;
	return reselection_fail(d, error);
}

void reselection_close(struct driver *d)
{
	const struct libpq *lib = libpq_of(d);
	struct reselection *r = &source_of(d)->reselection;
	lib->PQclear(r->row);
	lib->PQfinish(r->connection);
	r->row = NULL;
	r->connection = NULL;
}
