/* SPDX-License-Identifier: Apache-2.0 */
/* postgres — the driver for PostgreSQL, on libpq. postgres.c connects, postgres_source.c follows a publication,
 * postgres_sink.c writes rows, and postgres_inspect.c checks the database for both. */
#ifndef THEBES_CONNECTOR_POSTGRES_H
#define THEBES_CONNECTOR_POSTGRES_H

#if __has_include(<postgresql/libpq-fe.h>)
#include <postgresql/libpq-fe.h>
#else
#include <libpq-fe.h>
#endif

#include "postgres_row.h"
#include "support.h"

/* clang-format off */
#define LIBPQ_FUNCTIONS(X)                                                                                             \
	X(PQconnectdbParams) X(PQstatus) X(PQfinish) X(PQerrorMessage)                      X(PQsetNoticeProcessor)    \
	X(PQsocket) X(PQexec) X(PQexecParams) X(PQresultStatus) X(PQresultErrorField) X(PQntuples) X(PQnfields)        \
	X(PQgetvalue) X(PQclear) X(PQconsumeInput) X(PQgetCopyData) X(PQputCopyData) X(PQflush) X(PQfreemem)           \
	X(PQgetResult) X(PQenterPipelineMode) X(PQexitPipelineMode) X(PQpipelineSync) X(PQsendPrepare)                 \
	X(PQsendQueryPrepared) X(PQsendQueryParams) X(PQsetSingleRowMode) X(PQisBusy) X(PQgetisnull) X(PQgetlength)    \
	X(PQserverVersion) X(PQpingParams) X(PQsendQuery) X(PQsslInUse) X(PQbackendPID) X(PQtransactionStatus)
/* clang-format on */
struct libpq {
	LIBPQ_FUNCTIONS(LIBRARY_POINTER)
};

/* A change has it if its publication has several tables. The partitions of a table count as one. */
#define POSTGRES_SEVERAL_HEADER "Postgres-Several-Tables"

enum { POSTGRES_NAME_BYTES_MAX = 63 };

struct postgres {
	struct libpq lib;
	PGconn *connection;

	/* a sink */
	struct {
		size_t step, step_max; /* rows in one pipeline; 0 at first */
		bool has_progress_table, has_warned;
		bool is_pooled, has_warned_of_sequence, has_skipped;
		bool has_reviews;
		struct map reviews; /* of struct table_review, which it owns */
	} sink;

	struct postgres_source *source; /* owned; from `seek` */
	const char *host;               /* borrowed: that of `connection` */
	struct io_addr address;
};

/* Fails with the error of the result, or else of the connection. Frees the result, which may be NULL. */
bool postgres_fail(struct driver *d, const char *what, PGresult *result);
bool postgres_fail_on(struct driver *d, PGconn *connection, const char *what, PGresult *result);
/* Sets `connection`. */
bool postgres_connect(struct driver *d);
/* Returns a second, ordinary connection of a source to the same address. The caller checks its status, and closes it. */
PGconn *postgres_dial_again(struct driver *d);
/* Returns an ordinary connection to another server of the URL, which may be a standby, or NULL. The caller closes it. */
PGconn *postgres_dial_other(struct driver *d, const struct connector_host *host);
/* Returns true if the server at that address refuses all logins, as while it shuts down. */
bool postgres_refuses_logins(struct driver *d);
/* Finds out whether a pooler lies between, which may give the session to another client after each transaction. */
must_check bool postgres_find_pooler(struct driver *d, bool *is_pooled);
/* Returns the rows of a query, which the caller frees, or NULL after driver_fail. A source's connection takes no
 * parameters: there `parameter` is NULL. */
PGresult *postgres_query(struct driver *d, const char *sql, const char *parameter, int column_count);
PGresult *postgres_query_with(
	struct driver *d, const char *sql, int count, const char *const parameters[], int column_count);
/* The same on any ordinary connection, for a query that needs the search path pg_catalog. Its changes are taken back. */
PGresult *postgres_query_catalog(struct driver *d, PGconn *connection, const char *sql, int count,
	const char *const parameters[], int column_count);

static inline bool postgres_option_is(const struct driver *d, const char *name, const char *value)
{
	return strcmp(connector_option(d->definition, name), value) == 0;
}

uint64_t recopy_latest_us(const struct driver *d); /* the time of the last `flow recopy`, or 0 */

void postgres_describe(const struct connector_definition *d, const char *id, struct flow_source_facts *out);
bool postgres_inspect(struct driver *d, const struct driver_inspection *inspection);
bool postgres_seek(struct driver *d, struct slice position);
bool postgres_read(struct driver *d);
bool postgres_synced(struct driver *d, struct slice position);
bool postgres_source_idle(struct driver *d);
bool postgres_measure(struct driver *d, struct slice position);
bool postgres_release(struct driver *d, struct slice position);
flow_compute_fn postgres_table_compute;
bool postgres_write(struct driver *d, const struct flow_msg *msgs, size_t count);

#endif
