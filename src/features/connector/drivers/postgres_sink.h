/* SPDX-License-Identifier: Apache-2.0 */
/* postgres_sink — the parts of a write to PostgreSQL (docs/internals/connectors.md).
 *
 *   postgres_sink_tables.c    describes the tables, and plans a row for each message
 *   postgres_sink_review.c    compares the tables of a copy with their origins
 *   postgres_sink_sequences.c moves the sequences of the tables past the planned values
 *   postgres_sink_recopy.c    finds the changes that a new copy of their table replaces
 *   postgres_sink_progress.c  finds the changes that an earlier attempt has applied
 *   postgres_sink.c           chooses transactions, and isolates the rows that PostgreSQL refuses
 *   postgres_sink_send.c      sends rows in a pipeline
 *   postgres_sink_errors.c    classifies errors by their codes
 *   postgres_sink_verdict.c   tests whether an error is the fault of a row or of the database */
#ifndef THEBES_CONNECTOR_POSTGRES_SINK_H
#define THEBES_CONNECTOR_POSTGRES_SINK_H

#include "postgres.h"
#include "postgres_copies.h"
#include "postgres_definition.h"
#include "postgres_stamp.h"

#define SINK_PROGRESS_DEFINITION                                                                                       \
	"CREATE TABLE " POSTGRES_PROGRESS_TABLE " (sink text PRIMARY KEY, version bigint, messages bytea)"
#define SINK_PROGRESS_ADVICE SINK_PROGRESS_DEFINITION ", and grant the role SELECT, INSERT and UPDATE on it"
#define SINK_REPLICA_ADVICE                                                                                            \
	"To skip the foreign keys of the copy, run ALTER ROLE ... SET session_replication_role = replica there"

#define SINK_STATEMENT_LEAD "Run in the copy: "
#define SINK_POLICY_PROBLEM                                                                                            \
	"table %s has row security, whose policies may hide the rows of a change. Run in the copy: %s"
/* An expression on a table t.oid: the statement that lets the role reach all its rows, or NULL if it does. PostgreSQL hides
 * rows from an update or delete without an error. */
/* clang-format off */
#define SINK_POLICY_ADVICE_SQL \
	"CASE WHEN pg_catalog.row_security_active(t.oid) THEN (SELECT CASE" \
	"  WHEN pg_catalog.bool_or(NOT polpermissive AND NOT is_total)" \
	"    THEN pg_catalog.format('ALTER ROLE %I BYPASSRLS', current_user)" \
	"  WHEN pg_catalog.count(DISTINCT command) FILTER (WHERE polpermissive AND is_total) < 3" \
	"    THEN pg_catalog.format('CREATE POLICY thebes ON %s TO %I USING (true)', t.oid::regclass, current_user) END" \
	"  FROM (SELECT command, polpermissive, pg_catalog.pg_get_expr(polqual, polrelid) IS NOT DISTINCT FROM 'true' OR" \
	"      (polqual IS NULL AND NOT polpermissive) AS is_total" \
	"    FROM pg_catalog.pg_policy, pg_catalog.unnest('{r,w,d}'::text[]) command" \
	"    WHERE polrelid = t.oid AND polcmd::text IN (command, '*') AND EXISTS (SELECT FROM pg_catalog.unnest(polroles) r" \
	"      WHERE CASE r WHEN 0 THEN true ELSE pg_catalog.pg_has_role(r, 'USAGE') END)) p) END"
/* clang-format on */

enum { SINK_TABLES_MAX = 256 }; /* that are described at a time */

/* A column whose type is narrower than that of its origin. */
struct column_limit {
	char name[4 * POSTGRES_NAME_BYTES_MAX + 1]; /* in UTF-8 */
	struct rounding rounding;
};
/* The last comparison of a table with an origin. It lives as long as the process, which ends when the flow waits. */
struct table_review {
	uint64_t pair_hash, table_hash;
	uint64_t digests[2]; /* of both definitions, for a change without and with a new row; 0: none */
	bool has_loose_key, has_own_index;
	ARRAY(struct column_limit) limits;
	struct buf hints;          /* the differences that may make the copy refuse a change, and their remedies */
	bool has_hinted_statement; /* `hints` has a statement to run */
};

enum refusal_kind { REFUSAL_OTHER, REFUSAL_VALUE, REFUSAL_DUPLICATE, REFUSAL_NO_ROW };
struct sink_row {
	struct postgres_row plan;
	const struct table_review *review; /* borrowed; NULL unless it is a change of a source */
	size_t same_key_end;               /* behind the last earlier row with this key; 0: there is none */
	const char *failure;               /* why it is a dead letter in any transaction; in the planner's memory */
	const char *refusal;               /* why it is one if the open transaction commits; likewise */
	enum refusal_kind refusal_kind;
	struct stamp stamp;
	enum stamp_order order;
	bool is_handled;       /* by an earlier write, as its stamp or else its key shows */
	bool is_applied;       /* by an earlier attempt */
	bool breaks_reference; /* a foreign key has refused it */
	bool has_found_row;    /* its statement has returned one */
	bool is_forked;        /* it follows a restore that has lost handled messages, and no truncate has come since */
	bool is_advised;       /* the reason why it makes the flow wait has a statement to run */
};

static inline bool sink_row_is_truncate(const struct sink_row *row)
{
	return row->plan.statement && row->plan.statement->shape->action == ACTION_TRUNCATE;
}

/* The place of a message in its partition. */
struct sink_position {
	uint64_t epoch, seq, time_ns, output;
};

struct sink_progress {
	bool is_kept;
	struct buf id, entries;
	struct sink_position last; /* of the handled messages; zeroes: there is none */
	bool is_forked;            /* as in struct sink_row, for that message */
	struct stamps stamps;      /* before this write */
	struct table_copies copies;
	uint64_t version;   /* of the committed record; 0: there is none */
	size_t first_entry; /* that of the write's first message */
};

/* One call of `write`. Its messages are handled in parts, of which each has at most SINK_TABLES_MAX tables. */
struct sink_write {
	struct driver *driver;
	struct postgres *postgres;
	const struct flow_msg *msgs; /* borrowed */
	struct sink_row *rows;       /* owned; one for each message */
	size_t count;
	bool is_in_transaction;
	bool has_commit_broken_reference; /* a foreign key has refused the last commit */
	struct sink_progress progress;

	/* of the part */
	struct postgres_planner planner;
	size_t part_start, part_end;
	bool has_rival_origins; /* the first changes for one table are of several */
	PGresult *described;    /* owned; the tables borrow their texts */
};

/* Functions that return bool return false after driver_fail. */

/* Plans the rows from `part_start` on, and sets `part_end`. */
must_check bool sink_part_plan(struct sink_write *w);
void sink_part_deinit(struct sink_write *w);

enum review_result {
	REVIEW_PASSED,
	REVIEW_AGAIN, /* the part ends before this row, which is then planned again */
	REVIEW_FAILED,
};
/* For a change of a source that was just planned, before any row of the part is written. Sets the row's `review`. The
 * change must be planned again before sink_values_fit. */
must_check enum review_result sink_review(struct sink_write *w, const struct postgres_table *table, size_t at);
/* Returns false with a reason if the table would change a value of the row that was just planned. */
must_check bool sink_values_fit(
	const struct sink_write *w, const struct postgres_table *table, size_t at, struct buf *why);
/* For a change of a source whose table `name` is missing: appends the statement that renames its earlier copy, if it has one. */
must_check bool sink_find_renamed(struct sink_write *w, size_t at, struct slice name, struct buf *why);
/* Makes the flow wait at a change of a source, and names the command that copies its table afresh. Returns false. */
bool sink_wait(struct sink_write *w, size_t at, const char *reason);

/* Gives the columns of these tables their sequences, before the rows are planned. */
must_check bool sink_sequences_find(struct sink_write *w, struct postgres_table *const tables[], size_t count);
must_check bool sink_sequences_advance(struct sink_write *w, struct postgres_table *const tables[], size_t count);

/* Returns true if `flow recopy` replaces this change: a truncate of its table follows, and then the rows. */
bool sink_change_is_replaced(struct sink_write *w, size_t at);

/* Outside a transaction: marks the rows that an earlier attempt has handled. */
must_check bool sink_progress_load(struct sink_write *w);
/* In the transaction: records that the messages before `end` are handled. */
must_check bool sink_progress_store(struct sink_write *w, size_t end);
void sink_progress_deinit(struct sink_progress *progress);

/* Begins a transaction, unless one is open. */
must_check bool sink_begin(struct sink_write *w);
must_check bool sink_commit(struct sink_write *w);
/* Runs statements without parameters. Any error is a problem. */
must_check bool sink_execute(struct sink_write *w, const char *sql);

/* These run in a savepoint of the transaction. After an error of PostgreSQL they return to the savepoint, and set *error,
 * which the caller frees. */
must_check bool sink_send_rows(struct sink_write *w, size_t at, size_t end, PGresult **error);
/* Runs the row's statement for no rows. */
must_check bool sink_send_nothing(struct sink_write *w, const struct sink_row *row, PGresult **error);
/* Runs the row's statement, and takes its effect back. */
must_check bool sink_send_trial(struct sink_write *w, struct sink_row *row, PGresult **error);
/* Only converts the row's values to their types. */
must_check bool sink_send_values(struct sink_write *w, const struct sink_row *row, PGresult **error);

enum sink_cause {
	CAUSE_ROW,       /* its values */
	CAUSE_UNCERTAIN, /* the row, unless its statement also fails for no rows */
	CAUSE_ACCESS,    /* a missing object or right, unless only this row needs it */
	CAUSE_TIME,      /* the statement was cancelled; fewer rows may be quick enough */
	CAUSE_DATABASE,  /* any row could get it */
};
/* The fields of an error; NULL if it has none. */
struct sink_error {
	const char *severity, *code;
	const char *function; /* of PostgreSQL's source, which has raised it */
	const char *context;
};
enum sink_cause sink_error_cause(const struct sink_error *error);
enum sink_cause sink_result_cause(const struct sink_write *w, const PGresult *error);
static inline bool sink_cause_is_row(enum sink_cause cause) { return cause == CAUSE_ROW || cause == CAUSE_UNCERTAIN; }

/* Returns true if a foreign key has raised the error. */
bool sink_error_is_reference(const struct sink_write *w, const PGresult *error);
/* Returns true if the flow must wait when this row is refused. As a dead letter it would be overtaken by the later changes of
 * its row, as has happened to one that is resent. */
static inline bool sink_row_is_needed(const struct sink_write *w, size_t at)
{
	return (w->rows[at].review || w->msgs[at].is_needed) && !w->msgs[at].is_resent;
}
/* Makes the flow wait at such a row, with the remedies that its review has found. Returns false. */
bool sink_refusal_wait(struct sink_write *w, size_t at, const char *reason);

/* Frees the error, and returns its text in the planner's memory. */
const char *sink_error_take_text(struct sink_write *w, PGresult *error);
/* Makes the flow wait with the error, which it frees. Returns false. */
bool sink_fail(const struct sink_write *w, PGresult *error);
/* Decides on a row that has failed alone: it is refused, or written after all, or the flow waits. Frees the error. */
must_check bool sink_row_judge(struct sink_write *w, size_t at, PGresult *error);

#endif
