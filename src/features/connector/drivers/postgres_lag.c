/* SPDX-License-Identifier: Apache-2.0 */
/* The lag of a source, and the log that its slot holds. A connection that replicates takes no queries, and an ordinary one
 * that stayed open would block a smart shutdown, so each measurement has a connection of its own. */
#include "postgres_source.h"

/* `lsn` is 0 for a source without a position. Reports nothing if the slot is missing. */
static bool lag_report(struct driver *d, PGconn *connection, uint64_t lsn)
{
	static const char sql[] =
		"SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_replay_lsn() "
		"ELSE pg_catalog.pg_current_wal_flush_lsn() END, restart_lsn, confirmed_flush_lsn "
		"FROM pg_catalog.pg_replication_slots WHERE slot_name::text = $1";
	const struct libpq *lib = libpq_of(d);
	const char *slot = slot_name(d->definition, d->id);
	PGresult *result = lib->PQexecParams(connection, sql, 1, NULL, &slot, NULL, NULL, 0);
	const bool is_answered = lib->PQresultStatus(result) == PGRES_TUPLES_OK && lib->PQnfields(result) == 3;
	uint64_t end, restart, confirmed;
	if (is_answered && lib->PQntuples(result) == 1 &&
		lsn_parse(slice_of_str(lib->PQgetvalue(result, 0, 0)), &end) &&
		lsn_parse(slice_of_str(lib->PQgetvalue(result, 0, 2)), &confirmed)) {
		if (!lsn_parse(slice_of_str(lib->PQgetvalue(result, 0, 1)), &restart)) restart = end; /* invalidated */
		driver_set_lag(d, (struct source_lag) { .msgs = -1,
					  .bytes = (int64_t)(end - u64_min(end, u64_max(lsn, confirmed))),
					  .held_bytes = (int64_t)(end - u64_min(end, restart)) });
	}
	lib->PQclear(result);
	return is_answered;
}

bool lag_watch(struct driver *d)
{
	const struct postgres *p = d->state;
	PGconn *connection = postgres_dial_again(d);
	const bool is_answered = p->lib.PQstatus(connection) == CONNECTION_OK &&
				 lag_report(d, connection, p->source->decoder.position.lsn);
	if (is_answered) publication_watch(d, connection);
	if (is_answered) status_watch_listing(d, connection);
	p->lib.PQfinish(connection);
	return is_answered || !postgres_refuses_logins(d);
}

bool postgres_measure(struct driver *d, struct slice position)
{
	const struct postgres *p = d->state;
	struct postgres_position at = { 0 };
	const uint64_t lsn = postgres_position_decode(position, &at) ? at.log.lsn : 0;
	buf_deinit(&at.snapshot.cursor);
	return lag_report(d, p->connection, lsn) || postgres_fail(d, "PostgreSQL", NULL);
}
