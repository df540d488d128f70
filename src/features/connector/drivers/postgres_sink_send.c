/* SPDX-License-Identifier: Apache-2.0 */
/* Sends rows in one pipeline and one savepoint. Neighbours with the same statement go as a set where that has the same
 * effect. */
#include <stdio.h>

#include "postgres_sink.h"

enum {
	OID_TEXT = 25,
	SET_ROWS_MIN = 8, /* PostgreSQL plans for a set of 100 rows, and may then read a whole table */
	NAMED_MAX = 256,  /* statements of a part */
};

struct pipeline {
	struct sink_write *write;
	bool is_broken;
	ARRAY(struct sink_row *) rows; /* for each command the row that it writes alone, or NULL */
	const char *unnamed;           /* the text of the unnamed statement */
	bool names_statements;
	uint8_t prepared[NAMED_MAX]; /* a bit for each step */
	struct buf texts[2];
};

bool sink_execute(struct sink_write *w, const char *sql)
{
	const struct libpq *lib = &w->postgres->lib;
	PGresult *result = lib->PQexec(w->postgres->connection, sql);
	const ExecStatusType status = lib->PQresultStatus(result);
	if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK) return sink_fail(w, result);
	lib->PQclear(result);
	return true;
}

/* The time-outs end the sessions of workers that were killed or cut off, which would hold their locks or pile up.
 * Without array_nulls, NULL in an array would become the text "NULL". */
bool sink_begin(struct sink_write *w)
{
	static const char sql[] =
		"BEGIN; SELECT pg_catalog.txid_current(); "
		"SELECT pg_catalog.set_config(name, wanted, true) FROM (VALUES ('synchronous_commit', 'off', 'on'), "
		"('jit', 'on', 'off'), ('lock_timeout', '0', '20s'), ('idle_in_transaction_session_timeout', '0', "
		"'60s'), ('array_nulls', 'off', 'on'), ('xmloption', 'document', 'content')) "
		"s(name, unwanted, wanted) WHERE pg_catalog.current_setting(name) = unwanted";
	if (w->is_in_transaction) return true;
	w->is_in_transaction = true;
	return sink_execute(w, sql);
}

bool sink_commit(struct sink_write *w)
{
	w->is_in_transaction = false;
	return sink_execute(w, "COMMIT");
}

/* ---- commands ---- */

static void pipeline_note(struct pipeline *pl, int is_sent, struct sink_row *row)
{
	pl->is_broken |= !is_sent;
	array_push(&pl->rows, row);
}

static void pipeline_command(struct pipeline *pl, const char *sql)
{
	const struct postgres *p = pl->write->postgres;
	pipeline_note(pl, p->lib.PQsendQueryParams(p->connection, sql, 0, NULL, NULL, NULL, NULL, 0), NULL);
	pl->unnamed = NULL;
}

static void pipeline_prepare(struct pipeline *pl, const char *name, const char *sql)
{
	static const Oid types[] = { OID_TEXT, OID_TEXT };
	const struct postgres *p = pl->write->postgres;
	pipeline_note(pl, p->lib.PQsendPrepare(p->connection, name, sql, COUNT_OF(types), types), NULL);
}

static void pipeline_run_prepared(
	struct pipeline *pl, const char *name, struct slice new_values, struct slice old_values, struct sink_row *row)
{
	static const int binary[] = { 1, 1 }; /* so the texts need no NUL */
	const struct postgres *p = pl->write->postgres;
	const char *const values[] = { (const char *)new_values.p, (const char *)old_values.p };
	const int sizes[] = { (int)new_values.n, (int)old_values.n };
	pipeline_note(pl, p->lib.PQsendQueryPrepared(p->connection, name, 2, values, sizes, binary, 0), row);
}

static void pipeline_run(
	struct pipeline *pl, const char *sql, struct slice new_values, struct slice old_values, struct sink_row *row)
{
	if (pl->unnamed != sql) pipeline_prepare(pl, "", sql);
	pl->unnamed = sql;
	pipeline_run_prepared(pl, "", new_values, old_values, row);
}

static void pipeline_begin(struct pipeline *pl, struct sink_write *w)
{
	*pl = (struct pipeline) { .write = w,
		.is_broken = !w->postgres->lib.PQenterPipelineMode(w->postgres->connection) };
	pipeline_command(pl, "SAVEPOINT thebes");
}

/* Reads the results, and keeps the first error. Returns false if the connection has ended. */
static bool pipeline_collect(const struct pipeline *pl, PGresult **error)
{
	const struct postgres *p = pl->write->postgres;
	struct sink_row *const *rows = pl->rows.items;
	/* One NULL ends the results of each command. */
	for (size_t at = 0, nulls = 0; nulls < 2;) {
		PGresult *result = p->lib.PQgetResult(p->connection);
		nulls = result ? 0 : nulls + 1;
		at += !result;
		if (!result) continue;
		const ExecStatusType status = p->lib.PQresultStatus(result);
		if (status == PGRES_TUPLES_OK && at < pl->rows.count && rows[at])
			rows[at]->has_found_row |= p->lib.PQntuples(result) > 0;
		if (status == PGRES_FATAL_ERROR && !*error)
			*error = result;
		else
			p->lib.PQclear(result);
		if (status == PGRES_PIPELINE_SYNC) return p->lib.PQexitPipelineMode(p->connection);
		if (p->lib.PQstatus(p->connection) != CONNECTION_OK) break;
	}
	return false;
}

static bool pipeline_end(struct pipeline *pl, PGresult **error)
{
	struct sink_write *w = pl->write;
	*error = NULL;
	pipeline_command(pl, "RELEASE thebes");
	const bool is_open = !pl->is_broken && w->postgres->lib.PQpipelineSync(w->postgres->connection) &&
			     pipeline_collect(pl, error);
	array_deinit(&pl->rows);
	for (size_t i = 0; i < COUNT_OF(pl->texts); i++) buf_deinit(&pl->texts[i]);
	if (!is_open) return sink_fail(w, *error);
	return !*error || sink_execute(w, "ROLLBACK TO thebes; RELEASE thebes");
}

/* ---- rows ---- */

static void pipeline_add_row(struct pipeline *pl, struct sink_row *row)
{
	const struct postgres_statement *statement = row->plan.statement;
	row->has_found_row = false;
	for (size_t i = 0; i < statement->step_count; i++) {
		char name[32];
		if (!pl->names_statements || statement->index >= NAMED_MAX) {
			pipeline_run(pl, statement->steps[i], row->plan.new_values, row->plan.old_values, row);
			continue;
		}
		(void)snprintf(name, sizeof name, "thebes_%u", (unsigned)(statement->index * POSTGRES_STEPS_MAX + i));
		if (!(pl->prepared[statement->index] >> i & 1)) pipeline_prepare(pl, name, statement->steps[i]);
		pl->prepared[statement->index] |= (uint8_t)(1 << i);
		pipeline_run_prepared(pl, name, row->plan.new_values, row->plan.old_values, row);
	}
}

static void pipeline_add_set(struct pipeline *pl, const struct sink_row *rows, size_t count)
{
	const struct postgres_statement *statement = rows[0].plan.statement;
	for (size_t side = 0; side < COUNT_OF(pl->texts); side++) {
		buf_clear(&pl->texts[side]);
		for (size_t i = 0; i < count; i++) {
			buf_append_byte(&pl->texts[side], i ? ',' : '[');
			buf_append_slice(&pl->texts[side], side ? rows[i].plan.old_values : rows[i].plan.new_values);
		}
		buf_append_byte(&pl->texts[side], ']');
	}
	for (size_t i = 0; i < statement->step_count; i++)
		pipeline_run(pl, statement->set_steps[i], buf_slice(&pl->texts[0]), buf_slice(&pl->texts[1]), NULL);
}

static bool row_can_join_truncate(const struct sink_row *row, const struct postgres_table *first)
{
	return sink_row_is_truncate(row) && row->plan.statement->shape->table->can_truncate == first->can_truncate;
}

/* Tables with foreign keys between them can be emptied only together: those are checked at the end of a statement. */
static void pipeline_add_truncates(struct pipeline *pl, const struct sink_row *rows, size_t count)
{
	struct buf *sql = &pl->texts[0];
	const bool deletes = !rows[0].plan.statement->shape->table->can_truncate;
	buf_clear(sql);
	for (size_t i = 0; i < count; i++) {
		buf_append_str(sql, i ? ", " : deletes ? "WITH " : "TRUNCATE ");
		if (deletes) buf_printf(sql, "d%zu AS (DELETE FROM ", i);
		postgres_truncated_print(sql, rows[i].plan.statement->shape->table);
		if (deletes) buf_append_byte(sql, ')');
	}
	if (deletes) buf_append_str(sql, " SELECT");
	pipeline_command(pl, buf_str(sql));
}

/* Adds the row `at` and those after it that can go with it. Returns the index behind them. */
static size_t pipeline_add_run(struct pipeline *pl, size_t at, size_t end)
{
	struct sink_row *rows = pl->write->rows;
	const struct postgres_statement *statement = rows[at].plan.statement;
	size_t next = at;
	while (next < end && row_can_join_truncate(&rows[next], statement->shape->table)) next++;
	if (next > at + 1) {
		pipeline_add_truncates(pl, rows + at, next - at);
		return next;
	}
	for (next = at + 1; statement->takes_sets && next < end; next++)
		if (rows[next].plan.statement != statement || rows[next].same_key_end > at) break;
	if (next - at >= SET_ROWS_MIN)
		pipeline_add_set(pl, rows + at, next - at);
	else
		for (size_t i = at; i < next; i++) pipeline_add_row(pl, &rows[i]);
	return next;
}

bool sink_send_rows(struct sink_write *w, size_t at, size_t end, PGresult **error)
{
	struct pipeline pl;
	pipeline_begin(&pl, w);
	/* Where statements alternate, each is prepared once. Its plan does not outlive the pipeline, so it follows the growth of
	 * the table. A pooled session also has the statements of other clients, which must neither go nor meet ours. */
	pl.names_statements =
		end - at > 1 && !w->postgres->sink.is_pooled &&
		(w->planner.takes_changes || w->planner.deletes_tombstones || w->driver->definition->is_computed);
	if (pl.names_statements) pipeline_command(&pl, "DEALLOCATE ALL");
	while (at < end) at = w->rows[at].plan.statement ? pipeline_add_run(&pl, at, end) : at + 1;
	return pipeline_end(&pl, error);
}

bool sink_send_nothing(struct sink_write *w, const struct sink_row *row, PGresult **error)
{
	const struct postgres_statement *statement = row->plan.statement;
	struct pipeline pl;
	pipeline_begin(&pl, w);
	for (size_t i = 0; i < statement->step_count && statement->shape->action != ACTION_TRUNCATE; i++)
		pipeline_run(&pl, statement->set_steps[i], SLICE("[]"), SLICE("[]"), NULL);
	pipeline_command(&pl, "ROLLBACK TO thebes");
	return pipeline_end(&pl, error);
}

bool sink_send_trial(struct sink_write *w, struct sink_row *row, PGresult **error)
{
	struct pipeline pl;
	const bool has_found_row = row->has_found_row;
	pipeline_begin(&pl, w);
	pipeline_add_row(&pl, row);
	pipeline_command(&pl, "ROLLBACK TO thebes");
	const bool is_open = pipeline_end(&pl, error);
	row->has_found_row = has_found_row;
	return is_open;
}

bool sink_send_values(struct sink_write *w, const struct sink_row *row, PGresult **error)
{
	struct pipeline pl;
	pipeline_begin(&pl, w);
	pipeline_run(&pl, row->plan.statement->conversion, row->plan.new_values, row->plan.old_values, NULL);
	return pipeline_end(&pl, error);
}
