/* SPDX-License-Identifier: Apache-2.0 */
/* Copies the rows of a snapshot. Each table is one query, whose rows are taken one at a time, so that TCP holds the server
 * back and memory stays bounded. */
#include <time.h>

#include "postgres_source.h"
#include "thebes/json_writer.h"

static bool snapshot_fail(struct driver *d, PGresult *result)
{
	return postgres_fail_on(d, source_of(d)->snapshot.reader, "the snapshot cannot be read", result);
}

PGresult *snapshot_query(struct driver *d, const char *sql, int count, const char *const parameters[])
{
	const struct libpq *lib = libpq_of(d);
	PGconn *reader = source_of(d)->snapshot.reader;
	PGresult *result = count ? lib->PQexecParams(reader, sql, count, NULL, parameters, NULL, NULL, 0)
				 : lib->PQexec(reader, sql);
	if (lib->PQresultStatus(result) == PGRES_TUPLES_OK || lib->PQresultStatus(result) == PGRES_COMMAND_OK)
		return result;
	(void)snapshot_fail(d, result);
	return NULL;
}

bool snapshot_run(struct driver *d, const char *sql)
{
	PGresult *result = snapshot_query(d, sql, 0, NULL);
	const bool is_done = result != NULL;
	libpq_of(d)->PQclear(result);
	return is_done;
}

bool snapshot_open(struct driver *d, const char *name, uint64_t lsn)
{
	struct snapshot *s = &source_of(d)->snapshot;
	struct buf sql = { 0 };
	if (name[strspn(name, "0123456789ABCDEF-")]) return driver_fail(d, "PostgreSQL has exported no snapshot");
	s->reader = postgres_dial_again(d);
	s->lsn = lsn;
	/* No commit begins at an odd LSN, so the rows sort between the changes, and no change has their LSN. */
	s->printer = (struct pgoutput) { .on_change = source_on_change,
		.context = d,
		.current.lsn = lsn - 1,
		.commit_wall_ns = (int64_t)time(NULL) * 1000 * 1000 * 1000 };
	if (libpq_of(d)->PQstatus(s->reader) != CONNECTION_OK) return snapshot_fail(d, NULL);
	buf_printf(&sql, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT '%s'", name);
	buf_append_str(&sql, "; SELECT pg_catalog.set_config(name, '0', true) FROM pg_catalog.pg_settings "
			     "WHERE name = 'transaction_timeout'");
	const bool is_open = snapshot_run(d, buf_str(&sql)) && recopy_list_tables(d) && snapshot_list_tables(d);
	buf_deinit(&sql);
	return is_open;
}

void snapshot_close(struct driver *d)
{
	const struct libpq *lib = libpq_of(d);
	struct snapshot *s = &source_of(d)->snapshot;
	snapshot_table_free(d);
	lib->PQclear(s->listing);
	lib->PQclear(s->recopied);
	lib->PQclear(s->places);
	lib->PQclear(s->lookup);
	lib->PQfinish(s->reader);
	pgoutput_deinit(&s->printer);
	pgoutput_deinit(&s->scout);
	buf_deinit(&s->values);
	buf_deinit(&s->group);
	buf_deinit(&s->keys);
	*s = (struct snapshot) { 0 };
}

static void snapshot_print(struct snapshot *s, struct pgoutput_event event)
{
	s->printer.current.rows++;
	event.table = s->table.published;
	pgoutput_print(&s->printer, &event);
}

/* Sends the query for the rest of the open table. The key's index gives the first row at once, where a sort would not. */
static bool snapshot_select(struct driver *d)
{
	const struct libpq *lib = libpq_of(d);
	struct snapshot *s = &source_of(d)->snapshot;
	struct snapshot_progress *progress = &source_of(d)->position.snapshot;
	const bool has_cursor = progress->copy == COPY_PARTIAL;
	struct buf sql = { 0 };
	if (progress->copy == COPY_STALE) {
		progress->copy = COPY_EMPTY;
		source_of(d)->takes_no_turns = true;
		snapshot_print(s,
			(struct pgoutput_event) { .operation = "truncate", .may_be_partition = s->table.is_partition });
	}
	if (!has_cursor) buf_clear(&progress->cursor), progress->ties = 0;
	s->skip_count = progress->ties;
	if (!s->table.is_hashed && !snapshot_run(d, "SET LOCAL enable_sort = off")) return false;
	driver_log(d, "the snapshot %s the table %s", has_cursor ? "continues in" : "copies", s->table.quoted);
	snapshot_table_print_rows(d, &sql, has_cursor);
	const char *cursor = buf_str(&progress->cursor);
	s->is_selecting = lib->PQsendQueryParams(s->reader, buf_str(&sql), has_cursor, NULL, &cursor, NULL, NULL, 0) &&
			  lib->PQsetSingleRowMode(s->reader);
	buf_deinit(&sql);
	return s->is_selecting || snapshot_fail(d, NULL);
}

static bool snapshot_end_table(struct driver *d)
{
	struct snapshot *s = &source_of(d)->snapshot;
	struct snapshot_progress *progress = &source_of(d)->position.snapshot;
	snapshot_move_to(progress, progress->table_oid + 1);
	snapshot_table_free(d);
	s->is_selecting = false;
	s->listed_at++;
	return snapshot_run(d, "ROLLBACK TO one_table; RELEASE one_table");
}

/* All truncates come before the first row: in a copy, one may also remove the rows of other tables, by a foreign key or
 * because they are partitions of one table. */
static bool snapshot_truncate_table(struct driver *d)
{
	struct snapshot *s = &source_of(d)->snapshot;
	struct snapshot_progress *progress = &source_of(d)->position.snapshot;
	const uint64_t oid = snapshot_listed_oid(d);
	snapshot_move_to(progress, oid);
	if (!oid) {
		progress->state = SNAPSHOT_FIRST;
		return snapshot_list_tables(d);
	}
	if (!snapshot_table_open(d)) return false;
	snapshot_print(s, (struct pgoutput_event) { .operation = "truncate" });
	return snapshot_end_table(d);
}

static bool snapshot_begin_table(struct driver *d)
{
	struct snapshot *s = &source_of(d)->snapshot;
	struct snapshot_progress *progress = &source_of(d)->position.snapshot;
	const uint64_t oid = snapshot_listed_oid(d);
	if (oid != progress->table_oid) snapshot_move_to(progress, oid);
	if (oid) return (s->table.published || snapshot_table_open(d)) && snapshot_select(d);
	progress->state = SNAPSHOT_DONE;
	recopy_end(d);
	driver_log(d, "the snapshot is complete; changes follow from " LSN_FORMAT, LSN_FMT(s->lsn));
	return true;
}

static bool snapshot_take_row(struct driver *d, const PGresult *result)
{
	const struct libpq *lib = libpq_of(d);
	struct snapshot *s = &source_of(d)->snapshot;
	struct snapshot_progress *progress = &source_of(d)->position.snapshot;
	const struct snapshot_table *t = &s->table;
	const int count = (int)t->published->column_count + t->is_hashed;
	if (lib->PQnfields(result) != count) return driver_fail(d, "PostgreSQL has sent a row with other columns");
	struct column_value *row = (void *)buf_reserve(&s->values, (size_t)count * sizeof *row);
	for (int i = 0; i < count; i++)
		row[i] = (struct column_value) { .state = lib->PQgetisnull(result, 0, i) ? COLUMN_NULL : COLUMN_TEXT,
			.text = slice_of(lib->PQgetvalue(result, 0, i), (size_t)lib->PQgetlength(result, 0, i)) };
	buf_clear(&s->keys);
	buf_append_byte(&s->keys, '[');
	if (t->is_hashed) json_put_text(&s->keys, NULL, row[count - 1].text);
	for (size_t i = 0; !t->is_hashed && i < t->order_count; i++)
		json_put_text(&s->keys, NULL, row[t->order[i]].text);
	json_end_array(&s->keys);
	const bool is_tie = t->is_hashed && slice_eq(buf_slice(&s->keys), buf_slice(&progress->cursor));
	if (is_tie && s->skip_count) {
		s->skip_count--;
		return true;
	}
	s->skip_count = 0;
	progress->ties = is_tie ? progress->ties + 1 : t->is_hashed;
	progress->copy = COPY_PARTIAL;
	progress->order_digest = t->order_digest;
	buf_clear(&progress->cursor);
	buf_append_slice(&progress->cursor, buf_slice(&s->keys));
	snapshot_print(s, (struct pgoutput_event) { .operation = "read", .new_row = row });
	return true;
}

bool snapshot_step(struct driver *d, bool *has_arrived)
{
	const struct libpq *lib = libpq_of(d);
	struct snapshot *s = &source_of(d)->snapshot;
	*has_arrived = true;
	if (source_of(d)->position.snapshot.state == SNAPSHOT_REPEATED) return snapshot_truncate_table(d);
	if (!s->is_selecting) return snapshot_begin_table(d);
	if (lib->PQisBusy(s->reader) && !lib->PQconsumeInput(s->reader)) return snapshot_fail(d, NULL);
	*has_arrived = !lib->PQisBusy(s->reader);
	if (!*has_arrived) return true;
	PGresult *result = lib->PQgetResult(s->reader);
	const ExecStatusType status = lib->PQresultStatus(result);
	if (status != PGRES_SINGLE_TUPLE && status != PGRES_TUPLES_OK) return snapshot_fail(d, result);
	const bool is_done = status == PGRES_SINGLE_TUPLE ? snapshot_take_row(d, result) : snapshot_end_table(d);
	lib->PQclear(result);
	return is_done;
}
