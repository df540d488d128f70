/* SPDX-License-Identifier: Apache-2.0 */
/* Where the code of an error leaves open whose fault it is, more statements decide: the same one for no rows, the conversion of
 * the values alone, and the same one for other rows. */
#include "postgres_sink.h"

enum { OTHER_ROWS_MAX = 8, VERDICT_BYTES_MAX = 4096 };

enum sink_cause sink_result_cause(const struct sink_write *w, const PGresult *error)
{
	const struct libpq *lib = &w->postgres->lib;
	return sink_error_cause(
		&(struct sink_error) { .severity = lib->PQresultErrorField(error, PG_DIAG_SEVERITY_NONLOCALIZED),
			.code = lib->PQresultErrorField(error, PG_DIAG_SQLSTATE),
			.function = lib->PQresultErrorField(error, PG_DIAG_SOURCE_FUNCTION),
			.context = lib->PQresultErrorField(error, PG_DIAG_CONTEXT) });
}

const char *sink_error_take_text(struct sink_write *w, PGresult *error)
{
	const char *text = w->postgres->lib.PQresultErrorField(error, PG_DIAG_MESSAGE_PRIMARY);
	if (!text || !text[0]) text = "PostgreSQL has refused it";
	text = arena_strndup(&w->planner.memory, text, strnlen(text, VERDICT_BYTES_MAX));
	w->postgres->lib.PQclear(error);
	return text;
}

bool sink_fail(const struct sink_write *w, PGresult *error)
{
	return postgres_fail(w->driver, "the rows were not stored", error);
}

bool sink_error_is_reference(const struct sink_write *w, const PGresult *error)
{
	const char *function = w->postgres->lib.PQresultErrorField(error, PG_DIAG_SOURCE_FUNCTION);
	return function && strcmp(function, "ri_ReportViolation") == 0;
}

bool sink_wait(struct sink_write *w, size_t at, const char *reason)
{
	struct buf origin = { 0 }, word = { 0 };
	postgres_row_print_origin(&origin, &w->planner, &w->msgs[at]);
	buf_append_shell_word(&word, buf_str(&origin));
	if (origin.n == 0)
		(void)driver_fail(w->driver, "%s. " FLOW_GIVE_UP_ADVICE, reason);
	else
		(void)driver_fail(w->driver, "%s. To copy the table afresh, run thebes flow recopy %s %s", reason,
			w->driver->flow, buf_str(&word));
	buf_deinit(&origin);
	buf_deinit(&word);
	return false;
}

bool sink_refusal_wait(struct sink_write *w, size_t at, const char *reason)
{
	const struct sink_row *row = &w->rows[at];
	struct buf text = { 0 };
	bool has_statement = row->is_advised;
	if (!row->review) return sink_wait(w, at, reason);
	buf_append_str(&text, reason);
	if (row->breaks_reference) {
		buf_append_str(&text, ". " SINK_REPLICA_ADVICE);
	} else if (row->review->hints.n) {
		buf_printf(&text, "; %.*s", SLICE_FMT(buf_slice(&row->review->hints)));
		driver_note_trouble(w->driver, FLOW_TROUBLE_COPY_DIFFERS);
		has_statement |= row->review->has_hinted_statement;
	}

	/* A fresh copy empties the table, and then waits again unless the cause was in the rows of the copy. */
	const bool is_of_rows = row->refusal_kind == REFUSAL_NO_ROW ||
				(row->refusal_kind == REFUSAL_DUPLICATE && !row->review->has_own_index);
	if (row->refusal_kind == REFUSAL_VALUE && !has_statement)
		buf_append_str(&text, ". Alter the copy so that it accepts the change. A fresh copy helps only once "
				      "the origin has no such row");
	if (has_statement && !is_of_rows)
		(void)driver_fail(w->driver, "%s", buf_str(&text));
	else
		(void)sink_wait(w, at, buf_str(&text));
	buf_deinit(&text);
	return false;
}

static enum refusal_kind refusal_kind_of(const char *code)
{
	if (strcmp(code, "23505") == 0 || strcmp(code, "23P01") == 0) return REFUSAL_DUPLICATE;
	const bool is_value = strncmp(code, "22", 2) == 0 || strcmp(code, "23502") == 0 || strcmp(code, "23514") == 0;
	return is_value ? REFUSAL_VALUE : REFUSAL_OTHER;
}

static bool verdict_give(struct sink_write *w, size_t at, PGresult *error /* taken */, bool is_refused)
{
	if (!is_refused) return sink_fail(w, error);
	const char *code = w->postgres->lib.PQresultErrorField(error, PG_DIAG_SQLSTATE);
	w->rows[at].refusal_kind = refusal_kind_of(code ? code : "");
	w->rows[at].breaks_reference = sink_error_is_reference(w, error);
	w->rows[at].refusal = sink_error_take_text(w, error);
	return true;
}

/* Finds out whether a value names the missing object, as one of the type regclass can. Its error has no function in its
 * context; that of a domain's check has. */
static bool verdict_ask_values(struct sink_write *w, size_t at, bool *is_refused)
{
	const struct libpq *lib = &w->postgres->lib;
	PGresult *error;
	if (!sink_send_values(w, &w->rows[at], &error)) return false;
	*is_refused = error && sink_result_cause(w, error) == CAUSE_ACCESS &&
		      !lib->PQresultErrorField(error, PG_DIAG_CONTEXT) &&
		      !lib->PQresultErrorField(error, PG_DIAG_STATEMENT_POSITION);
	lib->PQclear(error);
	return true;
}

/* Finds out whether a trigger that fails for this row works for others, first for later ones. An earlier row has passed, so it
 * counts unless the same problem has begun meanwhile; it may now collide with itself. */
static bool verdict_ask_others(struct sink_write *w, size_t at, bool *is_refused)
{
	const size_t later_count = w->part_end - at - 1;
	size_t asked[2] = { 0, 0 };
	for (size_t i = 0; i + 1 < w->part_end - w->part_start && !*is_refused; i++) {
		const bool is_earlier = i >= later_count;
		struct sink_row *other = &w->rows[is_earlier ? at - 1 - (i - later_count) : at + 1 + i];
		PGresult *error;
		if (other->plan.statement != w->rows[at].plan.statement || other->refusal) continue;
		if (asked[is_earlier]++ >= OTHER_ROWS_MAX) continue;
		if (!sink_send_trial(w, other, &error)) return false;
		*is_refused = !error || (is_earlier && sink_result_cause(w, error) == CAUSE_ROW);
		w->postgres->lib.PQclear(error);
	}
	return true;
}

bool sink_row_judge(struct sink_write *w, size_t at, PGresult *error)
{
	const struct libpq *lib = &w->postgres->lib;
	enum sink_cause cause = sink_result_cause(w, error);
	if (cause != CAUSE_UNCERTAIN && cause != CAUSE_ACCESS) return verdict_give(w, at, error, cause == CAUSE_ROW);
	const bool is_copied = postgres_row_origin(&w->planner, &w->msgs[at]) == ORIGIN_SOURCE;

	/* An unusable table is the message's fault only if the message has chosen it. */
	lib->PQclear(error);
	if (!sink_send_nothing(w, &w->rows[at], &error)) return false;
	if (error) {
		cause = sink_result_cause(w, error);
		return verdict_give(w, at, error,
			w->driver->definition->is_computed && !is_copied &&
				(cause == CAUSE_UNCERTAIN || cause == CAUSE_ACCESS));
	}

	/* The problem may have ended just before that statement. */
	if (!sink_send_rows(w, at, at + 1, &error)) return false;
	if (!error) return true;
	cause = sink_result_cause(w, error);
	bool is_refused = sink_cause_is_row(cause);
	if (cause != CAUSE_ACCESS) return verdict_give(w, at, error, is_refused);
	const bool asks_others = !is_copied && lib->PQresultErrorField(error, PG_DIAG_CONTEXT);
	if (verdict_ask_values(w, at, &is_refused) && (!asks_others || verdict_ask_others(w, at, &is_refused)))
		return verdict_give(w, at, error, is_refused);
	lib->PQclear(error);
	return false;
}
