/* SPDX-License-Identifier: Apache-2.0 */
/* postgres_row — turns a message into the statements that write it, and their parameters. No I/O.
 *
 * The names of fields only select among the table's columns, and the values are parameters. So a statement consists of fixed
 * words, and of names and types that PostgreSQL itself has quoted. postgres_row.c reads messages, and postgres_row_sql.c has
 * the statements. */
#ifndef THEBES_CONNECTOR_POSTGRES_ROW_H
#define THEBES_CONNECTOR_POSTGRES_ROW_H

#include "thebes/flow_ports.h"
#include "thebes/json_tape.h"

/* A column with this name gets the key against repeats. */
#define POSTGRES_ID_COLUMN "thebes_id"
/* See postgres_sink_progress.c. */
#define POSTGRES_PROGRESS_TABLE "thebes_progress"
/* A change has it if its publication has tables of one name in several schemas. */
#define POSTGRES_EQUAL_NAMES_HEADER "Postgres-Equal-Names"
/* An expression on pg_attribute a: the OID of the sequence that numbers the column, or NULL. A partition has the identity
 * columns of its root. */
#define POSTGRES_COLUMN_SEQUENCE                                                                                       \
	"CASE WHEN (SELECT typoutput::text FROM pg_catalog.pg_type WHERE oid = a.atttypid) IN "                        \
	"('int2out', 'int4out', 'int8out', 'numeric_out') THEN COALESCE(("                                             \
	"SELECT seqrelid FROM pg_catalog.pg_attrdef f JOIN pg_catalog.pg_depend d ON d.objid = f.oid AND "             \
	"d.classid = f.tableoid JOIN pg_catalog.pg_sequence ON seqrelid = d.refobjid AND d.refclassid = "              \
	"'pg_catalog.pg_class'::regclass "                                                                             \
	"WHERE f.adrelid = a.attrelid AND f.adnum = a.attnum LIMIT 1), ("                                              \
	"SELECT seqrelid FROM pg_catalog.pg_attribute r JOIN pg_catalog.pg_depend d ON d.refclassid = "                \
	"'pg_catalog.pg_class'::regclass AND "                                                                         \
	"d.refobjid = r.attrelid AND d.refobjsubid = r.attnum JOIN pg_catalog.pg_sequence ON seqrelid = d.objid AND "  \
	"d.classid = d.refclassid WHERE r.attname = a.attname AND r.attrelid IN "                                      \
	"(a.attrelid, pg_catalog.pg_partition_root(a.attrelid::regclass)::oid) LIMIT 1)) END"
/* For FROM, after pg_attribute a and pg_sequence s. `first` and `final` are the ends of the numbers that fit both the sequence
 * and the column. `reach` lies a hundredth of that range, and at least one step, before `final`. */
#define POSTGRES_SEQUENCE_BOUNDS                                                                                       \
	"LATERAL (SELECT CASE typoutput::text WHEN 'int2out' THEN 32767 WHEN 'int4out' THEN 2147483647 "               \
	"WHEN 'numeric_out' THEN CASE WHEN m >= 0 AND m & 65535 < m >> 16 THEN 10::numeric ^ ((m >> 16) - (m & "       \
	"65535)) - 1 END END, "                                                                                        \
	"(typoutput::text <> 'numeric_out')::int "                                                                     \
	"FROM pg_catalog.pg_type, GREATEST(a.atttypmod, typtypmod) typmod, LATERAL (SELECT typmod - 4) x(m) "          \
	"WHERE oid = a.atttypid) fit(top, more), "                                                                     \
	"LATERAL (SELECT GREATEST(s.seqmin, -top - more), LEAST(s.seqmax, top)) span(low, high), "                     \
	"LATERAL (SELECT GREATEST(pg_catalog.div(high - low, 100), pg_catalog.abs(s.seqincrement::numeric))) "         \
	"spare(size), "                                                                                                \
	"LATERAL (SELECT first::bigint, reach::bigint, final::bigint FROM (VALUES (false, low, GREATEST(high - size, " \
	"low), high), "                                                                                                \
	"(true, high, LEAST(low + size, high), low)) x(descends, first, reach, final) WHERE descends = "               \
	"(s.seqincrement < 0)) bounds"
#define POSTGRES_FULL_ADVICE                                                                                           \
	"To prevent that, run ALTER TABLE ... REPLICA IDENTITY FULL in the origin, for each partition too"

enum { POSTGRES_STEPS_MAX = 5 };

enum postgres_base_type { BASE_OTHER, BASE_JSON, BASE_JSONB, BASE_BYTEA };
enum postgres_time_type { TIME_TYPE_NONE, TIME_TYPE_POINT /* date, timestamp */, TIME_TYPE_SPAN /* time, interval */ };

/* The sequence that numbers a column. */
struct postgres_sequence {
	const char *quoted; /* borrowed */
	int64_t last;       /* where it stands */
	int64_t reach, end; /* see POSTGRES_SEQUENCE_BOUNDS */
	uint64_t step;
	bool is_descending;
	bool is_indexed; /* the column: the furthest value in the table is found without a scan */
	bool has_value;
	bool has_passed_over; /* a planned row has a value that would leave too few */
	int64_t value;        /* the furthest one of the planned rows that it follows */
};
/* Makes the sequence follow a value of its column, unless that would use it up. */
void postgres_sequence_follow(struct postgres_sequence *s, int64_t value);

/* The texts of columns and tables are borrowed. */
struct postgres_column {
	struct slice name;
	const char *quoted, *type;
	const char *generation;             /* the expression of a generated column */
	struct postgres_sequence *sequence; /* borrowed; NULL unless the sink advances one */
	enum postgres_base_type base;       /* also of a domain */
	enum postgres_time_type time_type;  /* also of a domain, and of the items of an array */
	bool is_domain;
	bool is_generated; /* takes no value */
	bool is_identity;  /* GENERATED ALWAYS AS IDENTITY: takes a value only in an insert */
	bool is_unique;    /* has a unique index of its own */
	bool is_required;  /* may refuse NULL, and has no default */
	bool is_key;
	bool feeds_key;      /* a generated column of the key is computed from it */
	const char *type_id; /* the OID and the modifier of its type, with a colon */
};
struct postgres_table {
	const char *quoted;
	struct postgres_column *columns; /* borrowed; in the order of slice_cmp on their names */
	size_t column_count;
	bool is_ordinary;        /* not partitioned, foreign or a view */
	bool can_truncate;       /* by its kind and the role's rights */
	bool is_referenced;      /* by a foreign key */
	bool has_insert_trigger; /* BEFORE INSERT FOR EACH ROW */
	bool has_rules;          /* on INSERT or UPDATE, so PostgreSQL refuses ON CONFLICT */
	const char *oid;
	bool has_loose_key; /* the origin may have several rows with one value of the key, so an insert replaces no row */
	/* The remedy if row security may hide rows from a copy, or NULL. A change must then find its row. */
	const char *policy_advice;
	uint64_t digest; /* of the description of its columns */
};

void postgres_table_sort(struct postgres_table *table);
struct postgres_column *postgres_column_find(const struct postgres_table *table, struct slice name); /* or NULL */
/* Makes the columns of a list with commas the key. Returns false with a reason if the table lacks one. */
must_check bool postgres_table_set_key(struct postgres_table *table, struct slice list, struct buf *why);

/* postgres_row_times.c. `output` is the name of the type's output function. */
enum postgres_time_type postgres_time_type_of(const char *type, const char *output);
/* Appends a number or an array of the message's payload, with each time as a text. */
void postgres_times_print(
	struct buf *to, enum postgres_time_type type, const struct json_value *value, const struct flow_msg *msg);

#define POSTGRES_OVERWRITE_ADVICE "resend the dead letter by its id with --overwrite"

enum postgres_action {
	ACTION_INSERT,
	ACTION_INSERT_ONCE, /* unless the table has its thebes_id */
	ACTION_INSERT_NEW,  /* refused if a row has its key */
	ACTION_UPSERT,
	ACTION_MERGE,   /* an upsert of some columns, whose values need not make a valid row by themselves */
	ACTION_PATCH,   /* an update of some columns, by the new key */
	ACTION_REKEY,   /* an update that changes the key */
	ACTION_REPLACE, /* an update of one row that has the old values */
	ACTION_DELETE,  /* by the key */
	ACTION_REMOVE,  /* a delete of one row that has the old values */
	ACTION_TRUNCATE,
};

/* What a statement does with a column. */
enum {
	USE_NEW = 1 << 0, /* it is in $1 */
	USE_OLD = 1 << 1, /* it is in $2 */
	USE_INSERT = 1 << 2,
	USE_UPDATE = 1 << 3,
	USE_KEY = 1 << 4,
	USE_IDENTITY = 1 << 5, /* a new value takes a delete and an insert */
	USE_STORED = 1 << 6,   /* it is not generated */
	USE_NULL = 1 << 7,     /* its value in the key is NULL, which `=` would not find */
};

/* All that the text of a statement depends on. Its bytes are compared, so its padding must be zero. */
struct postgres_shape {
	const struct postgres_table *table; /* borrowed */
	enum postgres_action action;
	bool is_change;
	bool is_partial;       /* a change that lacks values, so it cannot make a row */
	bool hides_old_key;    /* an update that may have changed the key, so it must not make a row */
	bool may_match_others; /* the old values are not unique, so the row must be the only one that has them */
	uint8_t uses[];        /* for each column */
};

/* The steps run in order, each with the same two parameters of type text: JSON objects with the new and the old values. */
struct postgres_statement {
	const struct postgres_shape *shape;
	size_t step_count;
	const char *steps[POSTGRES_STEPS_MAX];
	const char *set_steps[POSTGRES_STEPS_MAX]; /* the same for arrays of such objects */
	const char *conversion;                    /* only converts the parameters to the types of the columns */
	bool takes_sets;   /* a set of rows with different keys has the effect of those rows in order */
	bool needs_row;    /* the change is lost unless a step returns a row */
	bool is_swallowed; /* row security may keep it from a row, and nothing would show that */
	size_t index;      /* among the planner's statements */
};
/* Sets the texts, in `memory`, and the flags from the shape. */
void postgres_statement_make(struct postgres_statement *statement, struct arena *memory);
/* Appends the table as TRUNCATE names it. */
void postgres_truncated_print(struct buf *sql, const struct postgres_table *table);

/* All is borrowed from the planner. */
struct postgres_row {
	const struct postgres_statement *statement; /* NULL: there is nothing to write */
	struct slice new_values, old_values;
	uint64_t key_hash; /* of the table and the text of the key */
	bool is_read;      /* a row of a snapshot */
};

/* The caller sets the options after postgres_planner_init. */
struct postgres_planner {
	bool takes_changes, ignores_unknown, deletes_tombstones;
	struct arena memory;
	struct map statements; /* by shape */
	struct json_tape tape, key_tape;
	struct buf shape, fields, text, key;
	/* After postgres_row_plan: SCHEMA.TABLE of a source's change, or of the root of its partition. Else empty. */
	struct buf origin_table;
	uint64_t table_hash; /* of that change's own schema and table */
	bool is_name_ambiguous; /* another schema may have such a table, and the name of the sink's table lacks the schema */
	bool is_incomplete; /* the change is refused because PostgreSQL has left out values, which no wait brings */
	bool has_new_row;   /* the change is a read, an insert or an update */
	bool keeps_blanks;  /* the change is compact, so the blanks around a value belong to the value */
};
void postgres_planner_init(struct postgres_planner *planner);
void postgres_planner_deinit(struct postgres_planner *planner);
/* Returns false with a reason if the message cannot be written to the table, which must outlive the planner. */
must_check bool postgres_row_plan(struct postgres_planner *planner, const struct postgres_table *table,
	const struct flow_msg *msg, struct postgres_row *row, struct buf *why);
/* Returns the new number or string that the last planned row has for the column, else nothing. */
struct slice postgres_row_new_text(const struct postgres_planner *planner, const struct postgres_table *table,
	const struct postgres_column *column);
/* Appends a JSON array with the columns of a change's new row that the sink does not ignore, if it has such a row. */
void postgres_row_print_fields(struct postgres_planner *planner, const struct postgres_table *table,
	const struct flow_msg *msg, struct buf *to);

enum postgres_origin {
	ORIGIN_OTHER,
	ORIGIN_SOURCE,   /* a whole change with an LSN: a table has had this row */
	ORIGIN_PROGRESS, /* a change of POSTGRES_PROGRESS_TABLE, which is never written */
};
enum postgres_origin postgres_row_origin(struct postgres_planner *planner, const struct flow_msg *msg);
/* Appends SCHEMA.TABLE of the table of a change, or of its root. */
void postgres_row_print_origin(struct buf *to, struct postgres_planner *planner, const struct flow_msg *msg);

#endif
