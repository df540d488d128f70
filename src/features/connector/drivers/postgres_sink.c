/* SPDX-License-Identifier: Apache-2.0 */
/* Writes a batch as one transaction, or as several if it is slow. If PostgreSQL refuses a pipeline of rows, the pipeline is
 * halved inside the transaction until the row is alone, so deferred constraints still see the other rows together. If it
 * refuses the commit, the transaction is halved.
 *
 * COMMIT is sent only after all results have arrived, so the session of a killed worker cannot go on and commit old rows. */
#include "postgres_sink.h"

enum {
	STEP_FIRST = 4, /* rows in the first pipeline of a worker, which does not know how slow the triggers are */
	STEP_MAX = 4096,
	PIPELINE_QUICK_MS = 1000,
	TRANSACTION_MS = 5000,
	PARTNER_ROWS_MAX = 64, /* how far a row that fails at the commit may be from the rows that make it valid */
};

/* A dot would choose the schema. All else is compared with the names of the tables, and never becomes SQL. */
bool postgres_table_compute(const struct flow_parts *parts, struct buf *to, struct buf *why)
{
	return connector_parts_join(parts, ".", to, why);
}

/* ---- pipelines ---- */

static const char row_is_missing[] = "the table lacks the row that this change updates";
static const char row_is_ambiguous[] = "PostgreSQL has sent only a part of the key, and no single row has these old "
				       "values. " POSTGRES_FULL_ADVICE;
static const char row_may_be_newer[] =
	"the table has a row with its key, which may be newer; to replace that, " POSTGRES_OVERWRITE_ADVICE;

static const char *shape_refusal(const struct postgres_shape *shape)
{
	if (shape->action == ACTION_INSERT_NEW) return row_may_be_newer;
	return shape->may_match_others ? row_is_ambiguous : row_is_missing;
}

static void rows_check_found(struct sink_write *w, size_t at, size_t end)
{
	for (struct sink_row *row = w->rows + at; row < w->rows + end; row++)
		if (row->plan.statement && row->plan.statement->needs_row && !row->has_found_row && !row->refusal) {
			row->refusal = shape_refusal(row->plan.statement->shape);
			row->refusal_kind =
				row->plan.statement->shape->table->policy_advice ? REFUSAL_OTHER : REFUSAL_NO_ROW;
		}
}

/* Returns the first refused row that makes the flow wait, or `end`. An update that may have changed its key always does. */
static size_t rows_find_obstacle(const struct sink_write *w, size_t at, size_t end)
{
	for (; at < end; at++) {
		const struct sink_row *row = &w->rows[at];
		if (row->refusal && sink_row_is_needed(w, at)) break;
		if (row->refusal == row_is_missing && row->plan.statement->shape->hides_old_key) break;
	}
	return at;
}

/* Sends the rows from *at to `end`, and moves *at if they are written or refused. Chooses the size of the next pipeline. */
static bool rows_attempt(struct sink_write *w, size_t *at, size_t end, bool *has_failed)
{
	struct postgres *p = w->postgres;
	const size_t count = end - *at;
	const uint64_t start_ms = driver_clock_ms();
	PGresult *error;
	if (!sink_send_rows(w, *at, end, &error)) return false;
	const uint64_t ms = driver_clock_ms() - start_ms;
	if (error && count > 1) {
		const enum sink_cause cause = sink_result_cause(w, error);
		if (cause == CAUSE_DATABASE) return sink_fail(w, error);
		p->lib.PQclear(error);
		if (cause == CAUSE_TIME) p->sink.step_max = count / 2;
		p->sink.step = cause == CAUSE_TIME ? 1 : (count + 1) / 2;
		*has_failed = true;
		return true;
	}
	if (error && !sink_row_judge(w, *at, error)) return false;
	if (!error && ms < PIPELINE_QUICK_MS && count >= p->sink.step)
		p->sink.step = size_min(p->sink.step * (*has_failed ? 2 : 4), p->sink.step_max);
	if (ms > TRANSACTION_MS) p->sink.step = size_max(count / 4, 1);
	rows_check_found(w, *at, end);
	*at = end;
	return true;
}

/* Writes rows from `at` on in the open transaction, and lowers *end to where it has stopped. */
static bool rows_write(struct sink_write *w, size_t at, size_t *end)
{
	const uint64_t start_ms = driver_clock_ms();
	const size_t first = at;
	bool has_failed = false;
	while (at < *end) {
		const size_t start = at;
		size_t next = size_min(at + w->postgres->sink.step, *end);
		while (!has_failed && next < *end && sink_row_is_truncate(&w->rows[next])) next++;
		if (!w->rows[at].plan.statement)
			at++;
		else if (!rows_attempt(w, &at, next, &has_failed))
			return false;
		if (rows_find_obstacle(w, start, at) < at) *end = at;
		if (at > first && driver_clock_ms() - start_ms > TRANSACTION_MS) *end = at;
	}
	return true;
}

/* ---- transactions ---- */

/* Returns the end of a transaction. PostgreSQL truncates no table whose deferred checks are still to come. */
static size_t transaction_end(const struct sink_write *w, size_t at, size_t end)
{
	while (at < end && sink_row_is_truncate(&w->rows[at])) at++;
	while (at < end && !sink_row_is_truncate(&w->rows[at])) at++;
	return at;
}

static void rows_report(const struct sink_write *w, size_t at, size_t end)
{
	for (; at < end; at++) {
		const char *reason = w->rows[at].failure ? w->rows[at].failure : w->rows[at].refusal;
		if (reason) driver_reject(w->driver, at, "%s", reason);
	}
	driver_done_until(w->driver, end);
}

/* Returns false after making the flow wait at a refused row. */
static bool row_wait(struct sink_write *w, size_t at, const char *reason)
{
	const struct sink_row *row = &w->rows[at];
	const struct postgres_shape *shape = row->plan.statement->shape;
	const struct postgres_table *table = shape->table;
	const bool is_not_found = reason == row_is_missing || reason == row_is_ambiguous;
	struct buf text = { 0 };
	const bool is_of_policy = table->policy_advice && (is_not_found || strstr(reason, "row-level security"));
	w->rows[at].is_advised = is_of_policy;
	driver_note_trouble(w->driver, is_of_policy ? FLOW_TROUBLE_COPY_ROW_SECURITY : FLOW_TROUBLE_COPY_REFUSES);
	if (is_of_policy)
		buf_printf(&text, SINK_POLICY_PROBLEM, table->quoted, table->policy_advice);
	else if (reason == row_is_missing && shape->hides_old_key)
		buf_printf(&text,
			"the key of table %s has a column outside the origin's replica identity, and no row has the "
			"key of this "
			"update. Choose another key, or give the row these values in the copy: %.*s",
			table->quoted, SLICE_FMT(slice_first(row->plan.new_values, 300)));
	else
		buf_printf(&text, "the copy refuses a %s of table %s: %.*s",
			sink_row_is_truncate(row) ? "truncate" : "change", table->quoted,
			SLICE_FMT(slice_first(slice_of_str(reason), 400)));
	if (sink_row_is_needed(w, at) || row->review)
		(void)sink_refusal_wait(w, at, buf_str(&text));
	else
		(void)driver_fail(w->driver, "%s", buf_str(&text));
	buf_deinit(&text);
	return false;
}

/* Begins a transaction, and writes rows as rows_write does. The rows before one that makes the flow wait are written again
 * without it: they may need the table as it is before the remedy. */
static bool transaction_fill(struct sink_write *w, size_t at, size_t *end)
{
	for (;;) {
		if (!sink_begin(w) || !rows_write(w, at, end)) return false;
		const size_t obstacle = rows_find_obstacle(w, at, *end);
		if (obstacle == *end) return true;
		if (obstacle == at || sink_row_is_truncate(&w->rows[obstacle]))
			return row_wait(w, obstacle, w->rows[obstacle].refusal);
		w->is_in_transaction = false;
		if (!sink_execute(w, "ROLLBACK")) return false;
		for (size_t i = at; i < *end; i++) w->rows[i].refusal = NULL;
		*end = obstacle;
	}
}

/* Writes and commits rows from `at` on, and lowers *end to where it has stopped. Sets *refusal if a deferred constraint or
 * trigger has refused the commit. */
static bool transaction_run(struct sink_write *w, size_t at, size_t *end, const char **refusal)
{
	const struct postgres *p = w->postgres;
	bool has_statements = false;
	*refusal = NULL;
	*end = transaction_end(w, at, *end);
	for (size_t i = at; i < *end; i++) {
		w->rows[i].refusal = NULL;
		has_statements |= w->rows[i].plan.statement != NULL;
	}
	if (has_statements) {
		if (!transaction_fill(w, at, end) || !sink_progress_store(w, *end)) return false;
		PGresult *result = p->lib.PQexec(p->connection, "COMMIT");
		w->is_in_transaction = false;
		if (p->lib.PQresultStatus(result) != PGRES_COMMAND_OK) {
			if (!sink_cause_is_row(sink_result_cause(w, result))) return sink_fail(w, result);
			w->has_commit_broken_reference = sink_error_is_reference(w, result);
			*refusal = sink_error_take_text(w, result);
			return true;
		}
		p->lib.PQclear(result);
		w->progress.version++;
	}
	rows_report(w, at, *end);
	return true;
}

/* Handles a row whose commit has failed. It may be valid together with the rows after it, as a child is with its parent. */
static bool row_find_partners(struct sink_write *w, size_t *at, size_t end, const char *reason)
{
	const bool is_reference = w->has_commit_broken_reference;
	const char *refusal = reason;
	for (size_t count = 2; count <= PARTNER_ROWS_MAX && *at + count / 2 < end; count += count < 8 ? 1 : count) {
		size_t next = size_min(*at + count, end);
		if (!transaction_run(w, *at, &next, &refusal)) return false;
		if (refusal) continue;
		*at = next;
		return true;
	}
	w->rows[*at].breaks_reference = is_reference;
	if (sink_row_is_needed(w, *at)) return row_wait(w, *at, reason);
	w->rows[*at].failure = reason;
	w->rows[*at].plan.statement = NULL;
	return true;
}

static bool part_write(struct sink_write *w, size_t at, size_t end)
{
	for (size_t span = end - at; at < end;) {
		const char *refusal;
		size_t next = size_min(at + span, end);
		if (!transaction_run(w, at, &next, &refusal)) return false;
		if (!refusal) {
			at = next;
			span = size_min(2 * span, end);
		} else if (next - at > 1) {
			span = (next - at + 1) / 2;
		} else if (!row_find_partners(w, &at, end, refusal)) {
			return false;
		}
	}
	return true;
}

bool postgres_write(struct driver *d, const struct flow_msg *msgs, size_t count)
{
	struct postgres *p = d->state;
	if (p->sink.step == 0 && !postgres_find_pooler(d, &p->sink.is_pooled)) return false;
	struct sink_write w = {
		.driver = d, .postgres = p, .msgs = msgs, .rows = mem_zalloc(count * sizeof *w.rows), .count = count
	};
	table_copies_init(&w.progress.copies);
	if (p->sink.step == 0) p->sink.step = STEP_FIRST, p->sink.step_max = STEP_MAX;
	bool is_written = strcmp(connector_option(d->definition, "format"), "changes") != 0 || sink_progress_load(&w);
	for (; is_written && w.part_start < count; w.part_start = w.part_end) {
		is_written = sink_begin(&w);
		if (!is_written) break;
		is_written = sink_part_plan(&w) && part_write(&w, w.part_start, w.part_end);
		sink_part_deinit(&w);
	}
	if (is_written && w.is_in_transaction) is_written = sink_execute(&w, "ROLLBACK");
	sink_progress_deinit(&w.progress);
	mem_free(w.rows);
	return is_written;
}
