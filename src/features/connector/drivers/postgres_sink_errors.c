/* SPDX-License-Identifier: Apache-2.0 */
/* Types and triggers can raise any error code, so the table lists the problems of the database, and any other code may be about the row. The
 * codes are in the manual's appendix "PostgreSQL Error Codes". */
#include "postgres_sink.h"

/* The first rule that matches counts. NULL matches anything. */
static const struct {
	const char *code; /* or its start */
	const char *function, *context;
	enum sink_cause cause;
} error_rules[] = {
	/* RAISE in PL/pgSQL, whose author has chosen the code. An error that it only passes on keeps its function. */
	{ NULL, "exec_stmt_raise", NULL, CAUSE_UNCERTAIN },
	{ NULL, "PLy_output", NULL, CAUSE_UNCERTAIN }, /* the same in PL/Python and PL/Tcl */
	{ NULL, "throw_tcl_error", NULL, CAUSE_UNCERTAIN },

	{ "2200H", NULL, NULL, CAUSE_DATABASE }, /* a sequence is used up */
	{ "22", NULL, NULL, CAUSE_ROW }, { "23", NULL, NULL, CAUSE_ROW },
	{ "0A000", "rewriteTargetView", NULL, CAUSE_ROW }, /* a field for a computed column of a view */

	{ "42501", "ExecWithCheckOptions", NULL, CAUSE_UNCERTAIN }, /* a policy refuses the row */
	{ "42501", NULL, NULL, CAUSE_ACCESS },
	{ "42", NULL, "EXECUTE", CAUSE_UNCERTAIN }, /* a trigger has computed a statement */
	/* The code of a trigger names a table, column, function or operator that does not exist. */
	{ "42P01", "parserOpenTable", NULL, CAUSE_ACCESS }, { "42703", NULL, NULL, CAUSE_ACCESS },
	{ "42883", "ParseFuncOrColumn", NULL, CAUSE_ACCESS }, { "42883", "op_error", NULL, CAUSE_ACCESS },

	{ "57014", NULL, NULL, CAUSE_TIME },

	{ "08", NULL, NULL, CAUSE_DATABASE },                     /* a connection, also that of a foreign table */
	{ "25006", NULL, NULL, CAUSE_DATABASE },                  /* read-only */
	{ "26", NULL, NULL, CAUSE_DATABASE },                     /* a pooler has lost a prepared statement */
	{ "28", NULL, NULL, CAUSE_DATABASE },                     /* a login */
	{ "40", NULL, NULL, CAUSE_DATABASE },                     /* a deadlock, or serialization */
	{ "53", NULL, NULL, CAUSE_DATABASE },                     /* disk, memory, connections */
	{ "54000", "GetNewTransactionId", NULL, CAUSE_DATABASE }, /* wraparound */
	{ "54000", "GetNewMultiXactId", NULL, CAUSE_DATABASE },
	{ "55000", "CheckCmdReplicaIdentity", NULL, CAUSE_DATABASE },
	{ "55P03", NULL, NULL, CAUSE_DATABASE }, /* a lock */
	{ "57", NULL, NULL, CAUSE_DATABASE },    /* a shutdown */
	{ "58", NULL, NULL, CAUSE_DATABASE },    /* I/O */
	{ "72", NULL, NULL, CAUSE_DATABASE },    /* an old snapshot */
	{ "F0", NULL, NULL, CAUSE_DATABASE },    /* configuration */
	{ "HV", NULL, NULL, CAUSE_DATABASE },    /* a foreign-data wrapper */
	{ "XX001", NULL, NULL, CAUSE_DATABASE }, /* a damaged table */
	{ "XX002", NULL, NULL, CAUSE_DATABASE }, /* a damaged index */
};

enum sink_cause sink_error_cause(const struct sink_error *error)
{
	/* libpq's own errors have no code, and FATAL ends the session. */
	if (!error->code || (error->severity && strcmp(error->severity, "ERROR") != 0)) return CAUSE_DATABASE;
	for (size_t i = 0; i < COUNT_OF(error_rules); i++) {
		const char *code = error_rules[i].code, *function = error_rules[i].function;
		const char *context = error_rules[i].context;
		if ((!code || strncmp(error->code, code, strlen(code)) == 0) &&
			(!function || (error->function && strcmp(error->function, function) == 0)) &&
			(!context || (error->context && strstr(error->context, context))))
			return error_rules[i].cause;
	}
	return CAUSE_UNCERTAIN;
}
