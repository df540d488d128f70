/* SPDX-License-Identifier: Apache-2.0 */
/* PostgreSQL takes any client of replication that synchronous_standby_names matches for a standby, and `*` matches all. Its
 * commits would then wait for the source, and no longer for the real standby.
 *
 * A client that reports no flushed position is passed over, but only that position moves the slot. So under `*` the source
 * reports one that is some seconds old, which a healthy standby has passed, and withdraws it in the next message. */
#include <time.h>

#include "postgres_source.h"

enum {
	STATUS_S = 5, /* between status updates, without which the server ends the connection */
	DELAY_S = 5,  /* of a confirmation under `*`; STANDBY_WILDCARD_WARNING repeats the number */
};

void status_watch_listing(struct driver *d, PGconn *connection)
{
	const struct libpq *lib = libpq_of(d);
	struct postgres_source *s = source_of(d);
	uint64_t listing = s->listing;
	PGresult *result = lib->PQexec(connection, "SELECT " STANDBY_LISTING_SQL);
	const bool is_known = lib->PQntuples(result) == 1 &&
			      slice_to_u64(slice_of_str(lib->PQgetvalue(result, 0, 0)), &listing) == OK &&
			      listing <= STANDBY_BY_NAME;
	lib->PQclear(result);
	if (!is_known || listing == s->listing) return;

	s->listing = (enum standby_listing)listing;
	s->status_at_ms = 0;
	if (s->listing == STANDBY_BY_WILDCARD) driver_log(d, STANDBY_WILDCARD_WARNING);
	if (s->listing == STANDBY_BY_NAME) driver_log(d, STANDBY_NAME_WARNING);
}

static bool status_put(struct driver *d, uint64_t written_lsn, uint64_t flushed_lsn)
{
	const struct postgres *p = d->state;
	uint8_t status[PGOUTPUT_STATUS_BYTES];
	pgoutput_status_encode(status, written_lsn, flushed_lsn, (int64_t)time(NULL) * 1000 * 1000 * 1000);
	return p->lib.PQputCopyData(p->connection, (const char *)status, sizeof status) == 1;
}

/* A server that shuts down accepts the written position in the place of the flushed one. */
static bool status_put_delayed(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	if (driver_clock_ms() >= s->delayed_until_ms) {
		if (!status_put(d, s->delayed_lsn, s->delayed_lsn)) return false;
		s->delayed_lsn = s->synced_lsn;
		s->delayed_until_ms = driver_deadline_ms(DELAY_S);
	}
	return status_put(d, s->synced_lsn, 0);
}

bool status_send(struct driver *d)
{
	const struct postgres *p = d->state;
	struct postgres_source *s = p->source;
	if (s->phase != SOURCE_STREAMING && s->phase != SOURCE_CATCHING_UP) return true;

	const bool is_put =
		s->listing == STANDBY_BY_WILDCARD ? status_put_delayed(d) : status_put(d, s->synced_lsn, s->synced_lsn);
	s->status_at_ms = driver_deadline_ms(STATUS_S);
	return (is_put && p->lib.PQflush(p->connection) == 0) || postgres_fail(d, "replication has ended", NULL);
}
