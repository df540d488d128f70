/* SPDX-License-Identifier: Apache-2.0 */
/* Copies single tables afresh, by a snapshot that has only those: a truncate, and then the rows. Their changes are left out
 * from the first session that has the request, so a sink can skip all that come from earlier sessions.
 *
 * A source does not replicate while it copies. So a long copy ends its session from time to time; the next one catches up,
 * which sends the changes of the other tables, and continues at the cursor. */
#include <jansson.h>

#include "postgres_source.h"

enum { TURN_MS_MIN = 3000, TURN_SHARE = 2 /* a turn lasts so many times as long as its preparation */ };
enum { RECOPIED_OID, RECOPIED_IS_WAITING };

static uint64_t recopy_number(const struct libpq *lib, const PGresult *result, int row)
{
	uint64_t number;
	return slice_to_u64(slice_of_str(lib->PQgetvalue(result, row, 0)), &number) == OK ? number : 0;
}

/* ---- requests ---- */

uint64_t recopy_latest_us(const struct driver *d)
{
	uint64_t latest_us = 0;
	const char *name;
	json_t *time;
	json_object_foreach(d->recopies, name, time) latest_us = u64_max(latest_us, (uint64_t)json_integer_value(time));
	return latest_us;
}

/* Returns the table of the first request after `after_us`, or NULL. */
static const char *request_find_next(const struct driver *d, uint64_t after_us, uint64_t *next_us)
{
	const char *name, *next = NULL;
	json_t *time;
	json_object_foreach(d->recopies, name, time)
	{
		const uint64_t us = (uint64_t)json_integer_value(time);
		if (us > after_us && (!next || us < *next_us)) next = name, *next_us = us;
	}
	return next;
}

/* Sets *oid to 0 if the publication lacks the table. The connection takes no parameters, so the name goes in hex. */
static bool request_find_table(struct driver *d, const char *name, uint32_t *oid)
{
	struct buf sql = { 0 };
	buf_printf(&sql,
		"SELECT " WHOLE_TABLE_SQL " FROM pg_catalog.pg_get_publication_tables('%s'::text) "
		"JOIN pg_catalog.pg_class c ON c.oid = relid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace "
		"WHERE COALESCE(" PARTITION_ROOT_SQL ", n.nspname || '.' || c.relname) = "
		"pg_catalog.convert_from(pg_catalog.decode('",
		d->definition->resource);
	hex_encode(&sql, slice_of_str(name));
	buf_append_str(&sql, "', 'hex'), 'UTF8') LIMIT 1");
	PGresult *found = postgres_query(d, buf_str(&sql), NULL, 1);
	buf_deinit(&sql);
	if (!found) return false;
	*oid = libpq_of(d)->PQntuples(found) ? (uint32_t)recopy_number(libpq_of(d), found, 0) : 0;
	libpq_of(d)->PQclear(found);
	return true;
}

static void recopy_add_waiting(struct recopy_progress *recopy, uint32_t oid)
{
	for (size_t i = recopy->copied_count; i < recopy->count; i++)
		if (recopy->oids[i] == oid) return;
	recopy->oids[recopy->count++] = oid;
}

bool recopy_take_requests(struct driver *d)
{
	struct postgres_position *own = &source_of(d)->position;
	struct recopy_progress *recopy = &own->recopy;
	uint64_t next_us = 0;
	for (const char *name;
		recopy->count < RECOPY_TABLES_MAX && (name = request_find_next(d, recopy->request_us, &next_us));) {
		uint32_t oid;
		if (!request_find_table(d, name, &oid)) return false;
		recopy->request_us = next_us;
		if (oid)
			recopy_add_waiting(recopy, oid);
		else
			driver_missed(d, 0,
				"a table that was to be copied afresh is not found, so its copy may lack changes: run "
				"thebes "
				"flow recopy for %s",
				name[0] ? name : "the tables of the earliest requests again");
	}
	if (snapshot_is_running(&own->snapshot) || recopy->count == 0) return true;

	recopy->copied_count = recopy->count;
	recopy->lacks_snapshot = own->snapshot.state == SNAPSHOT_NONE;
	own->snapshot.state = SNAPSHOT_REPEATED;
	snapshot_move_to(&own->snapshot, 0);
	return true;
}

/* ---- the snapshot ---- */

void recopy_print_oids(struct buf *to, const struct recopy_progress *recopy, bool are_waiting)
{
	const size_t first = are_waiting ? recopy->copied_count : 0,
		     end = are_waiting ? recopy->count : recopy->copied_count;
	buf_append_byte(to, '{');
	for (size_t i = first; i < end; i++) buf_printf(to, "%s%" PRIu32, i > first ? "," : "", recopy->oids[i]);
	buf_append_byte(to, '}');
}

bool recopy_list_tables(struct driver *d)
{
	static const char sql[] =
		"SELECT c.oid, whole = ANY ($2::oid[]) FROM pg_catalog.pg_class c, " WHOLE_TABLE_SQL " whole "
		"WHERE c.relkind IN ('r', 'p') AND whole = ANY ($1::oid[] || $2::oid[]) ORDER BY 1";
	struct postgres_source *s = source_of(d);
	struct buf copied = { 0 }, waiting = { 0 };
	if (s->position.recopy.count == 0) return true;
	recopy_print_oids(&copied, &s->position.recopy, false);
	recopy_print_oids(&waiting, &s->position.recopy, true);
	s->snapshot.recopied = snapshot_query(d, sql, 2, (const char *[]) { buf_str(&copied), buf_str(&waiting) });
	buf_deinit(&copied);
	buf_deinit(&waiting);
	return s->snapshot.recopied != NULL;
}

enum recopy_part recopy_part_of(struct driver *d, uint32_t table_oid)
{
	const struct libpq *lib = libpq_of(d);
	const struct postgres_source *s = source_of(d);
	const PGresult *tables = s->snapshot.recopied;
	for (int low = 0, high = lib->PQntuples(tables); low < high;) {
		const int middle = low + (high - low) / 2;
		const uint64_t oid = recopy_number(lib, tables, middle);
		if (oid == table_oid)
			return lib->PQgetvalue(tables, middle, RECOPIED_IS_WAITING)[0] == 't' ? RECOPY_WAITING
											      : RECOPY_INSIDE;
		if (oid < table_oid)
			low = middle + 1;
		else
			high = middle;
	}
	return s->position.recopy.copied_count ? RECOPY_OUTSIDE : RECOPY_INSIDE;
}

bool recopy_turn_is_over(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	if (!s->position.recopy.copied_count || !s->has_several_tables || s->takes_no_turns ||
		s->snapshot.printer.current.rows == 0 || s->position.snapshot.copy != COPY_PARTIAL)
		return false;
	const uint64_t now_ms = driver_clock_ms();
	if (!s->snapshot.turn_end_ms)
		s->snapshot.turn_end_ms = now_ms + u64_max(TURN_MS_MIN, TURN_SHARE * (now_ms - s->opened_ms));
	return now_ms >= s->snapshot.turn_end_ms;
}

void recopy_end(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	struct recopy_progress *recopy = &s->position.recopy;
	if (recopy->copied_count && recopy->lacks_snapshot) s->position.snapshot.state = SNAPSHOT_NONE;
	recopy->count -= recopy->copied_count;
	memmove(recopy->oids, recopy->oids + recopy->copied_count, recopy->count * sizeof *recopy->oids);
	recopy->copied_count = 0;
	s->takes_no_turns = false;
}
