/* SPDX-License-Identifier: Apache-2.0 */
/* postgres_sink — the parts of a write to PostgreSQL (docs/internals/CONNECTORS.md).
 *
 *   postgres_sink_tables.c    describes the tables, and plans a row for each message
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
#include "postgres_stamp.h"

#define SINK_PROGRESS_DEFINITION                                                                                       \
	"CREATE TABLE " POSTGRES_PROGRESS_TABLE " (sink text PRIMARY KEY, version bigint, messages bytea)"
#define SINK_PROGRESS_ADVICE SINK_PROGRESS_DEFINITION ", and grant the role SELECT, INSERT and UPDATE on it"
#define SINK_REPLICA_ADVICE                                                                                            \
	"To skip the foreign keys of the copy, run ALTER ROLE ... SET session_replication_role = replica there"

enum { SINK_TABLES_MAX = 256 }; /* that are described at a time */

struct sink_row {
	struct postgres_row plan;
	size_t same_key_end; /* behind the last earlier row with this key; 0: there is none */
	const char *failure; /* why it is a dead letter in any transaction; in the planner's memory */
	const char *refusal; /* why it is one if the open transaction commits; likewise */
	struct stamp stamp;
	enum stamp_order order;
	bool is_handled;    /* by an earlier write, as its stamp or else its key shows */
	bool is_applied;    /* by an earlier attempt */
	bool has_found_row; /* its statement has returned one */
	bool is_forked;     /* it follows a restore that has lost handled messages, and no truncate has come since */
};

static inline bool sink_row_is_truncate(const struct sink_row *row)
{
	return row->plan.statement && row->plan.statement->shape->action == ACTION_TRUNCATE;
}

/* The place of a message in its partition. */
struct sink_mark {
	uint64_t epoch, seq, time_ns, output;
};

struct sink_progress {
	bool is_kept;
	struct buf id, entries;
	struct sink_mark last; /* of the handled messages; zeroes: there is none */
	bool is_forked;        /* as in struct sink_row, for that message */
	struct stamps stamps;  /* before this write */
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
/* Makes the flow wait, and returns false, if a copy cannot do without this refused row. */
must_check bool sink_refusal_check(struct sink_write *w, size_t at, const char *reason, bool is_reference);

/* Frees the error, and returns its text in the planner's memory. */
const char *sink_error_take_text(struct sink_write *w, PGresult *error);
/* Makes the flow wait with the error, which it frees. Returns false. */
bool sink_fail(const struct sink_write *w, PGresult *error);
/* Decides on a row that has failed alone: it is refused, or written after all, or the flow waits. Frees the error. */
must_check bool sink_row_judge(struct sink_write *w, size_t at, PGresult *error);

#endif
