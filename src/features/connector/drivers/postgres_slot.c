/* SPDX-License-Identifier: Apache-2.0 */
/* Opens a session of a source: finds or creates its slot, checks that the server's log continues at the source's position,
 * and begins a snapshot or replication. */
#include <poll.h>
#include <stdio.h>

#include "postgres_source.h"

enum { FAILOVER_VERSION = 170000, RELEASE_S = 3, RELEASE_POLL_MS = 50, PREPARE_S = 5 };

/* What a session finds on the server. */
struct opening {
	const char *slot;
	uint64_t system_id, timeline, end_lsn;
	bool can_fail_over; /* its slots */
	enum { SLOT_MISSING, SLOT_INVALID, SLOT_READY } slot_state;
	bool is_failover_slot, is_slot_active;
	uint64_t slot_lsn; /* the slot has forgotten the transactions before it */
	struct buf gap;    /* why the log does not continue at the position; empty: it does */
	PGresult *entries; /* owned: of the publication */
};

const char *slot_name(const struct connector_definition *d, const char *id)
{
	const char *chosen = connector_option(d, "slot");
	return chosen ? chosen : id;
}

/* ---- the server ---- */

static struct slice first_row_text(const struct postgres *p, const PGresult *result, int column)
{
	return p->lib.PQntuples(result) > 0 ? slice_of_str(p->lib.PQgetvalue(result, 0, column)) : SLICE_NULL;
}

/* The names in the text have passed postgres_check. */
static printf_like(3, 4) PGresult *source_query(struct driver *d, int column_count, const char *format, ...)
{
	struct buf sql = { 0 };
	va_list args;
	va_start(args, format);
	buf_vprintf(&sql, format, args);
	va_end(args);
	PGresult *result = postgres_query(d, buf_str(&sql), NULL, column_count);
	buf_deinit(&sql);
	return result;
}

static bool source_command(struct driver *d, const char *verb, const char *slot, const char *options)
{
	struct postgres *p = d->state;
	struct buf sql = { 0 };
	buf_printf(&sql, "%s \"%s\" %s", verb, slot, options);
	PGresult *result = p->lib.PQexec(p->connection, buf_str(&sql));
	buf_deinit(&sql);
	if (p->lib.PQresultStatus(result) != PGRES_COMMAND_OK) return postgres_fail(d, "PostgreSQL", result);
	p->lib.PQclear(result);
	return true;
}

static bool system_identify(struct driver *d, struct opening *o)
{
	struct postgres *p = d->state;
	PGresult *result = postgres_query(d, "IDENTIFY_SYSTEM", NULL, 3);
	if (!result) return false;
	bool is_valid = slice_to_u64(first_row_text(p, result, 0), &o->system_id) == OK &&
			slice_to_u64(first_row_text(p, result, 1), &o->timeline) == OK &&
			lsn_parse(first_row_text(p, result, 2), &o->end_lsn);
	p->lib.PQclear(result);
	return is_valid || driver_fail(d, "PostgreSQL does not identify itself");
}

/* A slot that is older than its publication fails for good at the first change in between. */
static bool publication_check(struct driver *d, struct opening *o)
{
	struct postgres *p = d->state;
	const char *name = d->definition->resource;
	PGresult *result = source_query(d, 1,
		"SELECT pg_catalog.pg_is_in_recovery() FROM pg_catalog.pg_publication WHERE pubname = '%s'", name);
	if (!result) return false;
	bool exists = p->lib.PQntuples(result) > 0;
	o->can_fail_over = p->lib.PQserverVersion(p->connection) >= FAILOVER_VERSION &&
			   slice_eq_str(first_row_text(p, result, 0), "f");
	p->lib.PQclear(result);
	return exists ||
	       driver_fail(d, "there is no publication %s: run CREATE PUBLICATION \"%s\" FOR TABLE ...", name, name);
}

/* ---- the slot ---- */

/* The view's columns depend on the version, so some are read from its row as JSON. */
static bool slot_find(struct driver *d, struct opening *o)
{
	struct postgres *p = d->state;
	PGresult *result = source_query(d, 4,
		"SELECT confirmed_flush_lsn, j->>'wal_status' = 'lost' OR j->>'conflicting' = 'true' OR "
		"j->>'invalidation_reason' IS NOT NULL, j->>'failover', active "
		"FROM pg_catalog.pg_replication_slots s, pg_catalog.to_jsonb(s) j WHERE slot_name = '%s'",
		o->slot);
	if (!result) return false;
	o->slot_state = SLOT_MISSING;
	if (p->lib.PQntuples(result) > 0)
		o->slot_state = slice_eq_str(first_row_text(p, result, 1), "t") ? SLOT_INVALID : SLOT_READY;
	o->is_failover_slot = slice_eq_str(first_row_text(p, result, 2), "true");
	o->is_slot_active = slice_eq_str(first_row_text(p, result, 3), "t");
	bool is_valid = o->slot_state != SLOT_READY || lsn_parse(first_row_text(p, result, 0), &o->slot_lsn);
	p->lib.PQclear(result);
	return is_valid || driver_fail(d, "the replication slot %s is not a logical one, or not yet ready", o->slot);
}

/* The server needs a moment to notice that the source's last session has ended. */
static bool slot_await_release(struct driver *d, struct opening *o)
{
	const uint64_t deadline_ms = driver_deadline_ms(RELEASE_S);
	while (slot_find(d, o)) {
		if (!o->is_slot_active) return true;
		if (driver_clock_ms() >= deadline_ms)
			return driver_fail(d, "the replication slot %s is active for another connection", o->slot);
		(void)poll(NULL, 0, RELEASE_POLL_MS);
	}
	return false;
}

/* Takes the result of CREATE_REPLICATION_SLOT, which may be NULL. An exported snapshot lasts until the next command. */
static bool slot_take_creation(struct driver *d, PGresult *result, uint64_t *lsn)
{
	struct postgres *p = d->state;
	if (!result) return false;
	bool is_done = lsn_parse(first_row_text(p, result, 1), lsn) || driver_fail(d, "the new slot has no position");
	if (is_done && snapshot_is_running(&p->source->position.snapshot))
		is_done = snapshot_open(d, p->lib.PQgetvalue(result, 0, 2), *lsn);
	p->lib.PQclear(result);
	return is_done;
}

static bool slot_create(struct driver *d, struct opening *o)
{
	const struct postgres *p = d->state;
	const bool exports = snapshot_is_running(&p->source->position.snapshot);
	const char *options = exports ? "EXPORT_SNAPSHOT" : "NOEXPORT_SNAPSHOT";
	if (o->can_fail_over) options = exports ? "(SNAPSHOT 'export', FAILOVER)" : "(SNAPSHOT 'nothing', FAILOVER)";
	if (o->slot_state == SLOT_INVALID && !source_command(d, "DROP_REPLICATION_SLOT", o->slot, "")) return false;
	PGresult *result = source_query(d, 3, "CREATE_REPLICATION_SLOT \"%s\" LOGICAL pgoutput %s", o->slot, options);
	if (result) driver_log(d, "created the replication slot %s", o->slot);
	return slot_take_creation(d, result, &o->slot_lsn);
}

static bool slot_refuse(struct driver *d, const struct opening *o)
{
	const bool is_invalid = o->slot_state == SLOT_INVALID;
	return driver_fail(d,
		"the replication slot %s %s, and with it the changes that were not yet read. To copy the tables again, "
		"set the option snapshot=when_needed. To continue with new changes, %srun "
		"SELECT pg_create_logical_replication_slot('%s', 'pgoutput')",
		o->slot, is_invalid ? "was invalidated: its log is gone" : "is gone",
		is_invalid ? "drop the slot and " : "", o->slot);
}

/* A slot that is ahead of the position has another reader, such as a restored copy of the flow. */
bool postgres_release(struct driver *d, struct slice position)
{
	const struct postgres *p = d->state;
	struct opening o = { .slot = d->id };
	struct postgres_position own = { 0 };
	const bool has_position = postgres_position_decode(position, &own);
	buf_deinit(&own.snapshot.cursor);
	if (!slot_await_release(d, &o)) return false;
	if (o.slot_state == SLOT_MISSING) return true;
	if (has_position && o.slot_state == SLOT_READY && o.slot_lsn > own.log.lsn)
		return driver_fail(d, "another client has read from the replication slot %s", o.slot);

	PGresult *result = postgres_query(d, "SELECT pg_catalog.pg_drop_replication_slot($1)", o.slot, 1);
	p->lib.PQclear(result);
	return result != NULL;
}

/* ---- the position ---- */

/* Finds the LSN up to which the server's log is the one that the source has read; 0 if they have nothing in common. */
static bool history_find_fork(struct driver *d, const struct opening *o, uint64_t *lsn)
{
	struct postgres *p = d->state;
	const struct postgres_position *own = &p->source->position;
	*lsn = 0;
	if (own->system_id != o->system_id || own->timeline > o->timeline) return true;
	if (own->timeline == o->timeline) {
		if (own->log.lsn <= o->end_lsn) *lsn = UINT64_MAX;
		return true;
	}
	PGresult *result = source_query(d, 2, "TIMELINE_HISTORY %" PRIu64, o->timeline);
	if (!result) return false;
	if (!timeline_find_end(first_row_text(p, result, 1), own->timeline, lsn)) *lsn = 0;
	p->lib.PQclear(result);
	return true;
}

/* Sets o->gap, and moves the position past it. */
static bool position_compare(struct driver *d, struct opening *o)
{
	struct pgoutput_position *own = &source_of(d)->position.log;
	uint64_t fork;
	if (o->slot_state != SLOT_READY) {
		buf_printf(&o->gap, "the changes after " LSN_FORMAT " are missing: the replication slot %s was lost",
			LSN_FMT(own->lsn), o->slot);
		return true;
	}
	if (!history_find_fork(d, o, &fork)) return false;
	if (fork == 0)
		buf_printf(&o->gap,
			"PostgreSQL was replaced or restored, so reading continues at the slot's position " LSN_FORMAT
			" instead of " LSN_FORMAT ": changes may be repeated or missing",
			LSN_FMT(o->slot_lsn), LSN_FMT(own->lsn));
	else if (own->lsn > fork || (own->lsn == fork && own->rows > 0))
		buf_printf(&o->gap,
			"PostgreSQL was promoted or restored at " LSN_FORMAT
			", after its log was read up to " LSN_FORMAT
			": it lacks the changes in between. Reading continues at " LSN_FORMAT,
			LSN_FMT(fork), LSN_FMT(own->lsn), LSN_FMT(u64_max(fork, o->slot_lsn)));
	else if (o->slot_lsn > own->lsn)
		buf_printf(&o->gap,
			"the changes from " LSN_FORMAT " to " LSN_FORMAT
			" are missing: the slot was created again, or another client has read from it, or Thebes was "
			"restored",
			LSN_FMT(own->lsn), LSN_FMT(o->slot_lsn));
	else
		return true;
	*own = (struct pgoutput_position) {
		fork < own->lsn ? u64_max(fork, o->slot_lsn) : u64_max(own->lsn, o->slot_lsn), 0
	};
	return true;
}

/* Sets o->gap unless the log has one, and records the publication's entries. */
static bool position_compare_tables(struct driver *d, struct opening *o)
{
	const struct postgres *p = d->state;
	struct buf reason = { 0 };
	PGresult *entries = o->entries = publication_compare(d, p->connection, &reason);
	if (!entries) return postgres_fail(d, "the publication cannot be read", NULL);
	if (reason.n && !o->gap.n) buf_printf(&o->gap, "%s, so changes may be missing", buf_str(&reason));
	publication_record(d, entries);
	buf_deinit(&reason);
	return true;
}

/* Begins, continues or ends the snapshot of all tables. Returns true if one begins. */
static bool snapshot_decide(struct driver *d, const struct opening *o)
{
	struct postgres_source *s = source_of(d);
	struct snapshot_progress *progress = &s->position.snapshot;
	struct recopy_progress *recopy = &s->position.recopy;
	const bool is_recopying = recopy->copied_count > 0, is_running = snapshot_is_running(progress) && !is_recopying;
	if (is_recopying && o->gap.n) { /* its rows have missed changes */
		progress->state = SNAPSHOT_REPEATED;
		snapshot_move_to(progress, 0);
	}
	if (postgres_option_is(d, "snapshot", "never")) {
		if (is_running) driver_log(d, "the snapshot is not complete, and ends here because of snapshot=never");
		if (is_recopying)
			recopy->lacks_snapshot = true;
		else
			progress->state = SNAPSHOT_NONE;
		return false;
	}
	const bool mends_gap =
		postgres_option_is(d, "snapshot", "when_needed") || (is_running && o->slot_state == SLOT_READY);
	const char *label = connector_option(d->definition, "snapshot_label");
	const uint64_t digest = label ? hash_bytes(label, strlen(label), 0) : s->position.label_digest;
	const bool is_requested = (is_recopying ? recopy->lacks_snapshot : progress->state == SNAPSHOT_NONE) ||
				  digest != s->position.label_digest;
	if (!is_requested && !(o->gap.n && mends_gap)) return false;
	s->position.label_digest = digest;
	recopy->copied_count = 0; /* those tables follow it */
	progress->state = s->has_position ? SNAPSHOT_REPEATED : SNAPSHOT_FIRST;
	snapshot_move_to(progress, 0);
	return true;
}

static bool position_settle(struct driver *d, struct opening *o, bool is_first)
{
	struct postgres_source *s = source_of(d);
	struct postgres_position *own = &s->position;
	if (s->has_position && !position_compare(d, o)) return false;
	if (!position_compare_tables(d, o)) return false;
	/* Batches in flight could still confirm positions of the former log. */
	if (!is_first && (o->gap.n || publication_has_joined(d, o->entries) || own->timeline != o->timeline))
		return driver_fail(d, "PostgreSQL, the publication or the replication slot has changed");
	const bool begins_snapshot = snapshot_decide(d, o);
	if (o->slot_state != SLOT_READY && s->has_position && !begins_snapshot) return slot_refuse(d, o);
	if (!recopy_take_requests(d)) return false;
	if (o->slot_state != SLOT_READY) {
		if (!slot_create(d, o)) return false;
	} else if (o->can_fail_over && !o->is_failover_slot && o->slot == d->id) {
		if (!source_command(d, "ALTER_REPLICATION_SLOT", o->slot, "(FAILOVER)")) return false;
	}
	if (!s->has_position || o->slot_state != SLOT_READY) own->log = (struct pgoutput_position) { o->slot_lsn, 0 };
	if (o->gap.n)
		driver_missed(d, 0, "%s%s", buf_str(&o->gap),
			begins_snapshot ? ". The tables are copied again"
					: ". To copy the tables again, set snapshot=initial and a new snapshot_label");
	if (!begins_snapshot) publication_report_joined(d, o->entries);
	own->system_id = o->system_id;
	own->timeline = o->timeline;
	s->has_position = true;
	return true;
}

/* ---- the session ---- */

static bool session_begin_stamps(struct driver *d, const struct opening *o)
{
	struct postgres *p = d->state;
	struct stamp *stamp = &p->source->stamp;
	PGresult *result =
		postgres_query(d, "SELECT (EXTRACT(epoch FROM pg_catalog.now()) * 1000000)::bigint", NULL, 1);
	if (!result) return false;
	*stamp = (struct stamp) { .source = (uint32_t)hash_bytes(d->id, strlen(d->id), o->system_id),
		.timeline = o->timeline };
	const bool is_valid = slice_to_u64(first_row_text(p, result, 0), &stamp->session_us) == OK;
	stamp->session_us =
		u64_max(stamp->session_us, recopy_latest_us(d)); /* a sink skips changes of earlier sessions */
	p->lib.PQclear(result);
	return is_valid || driver_fail(d, "PostgreSQL does not report its time");
}

static bool replication_start(struct driver *d, const char *slot)
{
	struct postgres *p = d->state;
	struct buf command = { 0 };
	buf_printf(&command,
		"START_REPLICATION SLOT \"%s\" LOGICAL " LSN_FORMAT " (proto_version '1', publication_names '\"%s\"')",
		slot, LSN_FMT(p->source->position.log.lsn), d->definition->resource);
	PGresult *result = p->lib.PQexec(p->connection, buf_str(&command));
	buf_deinit(&command);
	if (p->lib.PQresultStatus(result) != PGRES_COPY_BOTH)
		return postgres_fail(d, "replication does not start", result);
	p->lib.PQclear(result);
	return true;
}

static bool snapshot_enter(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	/* Before the first row nothing has to catch up, and an older slot's log may precede the publication. */
	if (s->position.snapshot.state == SNAPSHOT_FIRST && s->position.snapshot.table_oid == 0 &&
		!s->position.recopy.copied_count)
		s->position.log = s->decoder.position = (struct pgoutput_position) { s->snapshot.lsn, 0 };
	if (s->position.log.lsn >= s->snapshot.lsn) {
		source_end_replication(d);
		s->phase = SOURCE_COPYING;
		return true;
	}
	s->phase = SOURCE_CATCHING_UP;
	return catch_up_begin(d) && replication_start(d, slot_name(d->definition, d->id));
}

static void temporary_slot_name(const struct driver *d, char name[POSTGRES_NAME_BYTES_MAX + 1])
{
	(void)snprintf(name, POSTGRES_NAME_BYTES_MAX + 1, "%s_snapshot", d->id);
}

/* Only the creation of a slot gives a snapshot that ends exactly at an LSN. It waits for the transactions in progress, which
 * may take longer than a call of a driver. */
static bool snapshot_request(struct driver *d)
{
	struct postgres *p = d->state;
	char name[POSTGRES_NAME_BYTES_MAX + 1];
	struct buf command = { 0 };
	temporary_slot_name(d, name);
	buf_printf(&command, "CREATE_REPLICATION_SLOT \"%s\" TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT", name);
	const bool is_sent = p->lib.PQsendQuery(p->connection, buf_str(&command));
	buf_deinit(&command);
	p->source->phase = SOURCE_PREPARING;
	p->source->stall_at_ms = driver_deadline_ms(PREPARE_S);
	return is_sent || postgres_fail(d, "PostgreSQL", NULL);
}

bool slot_prepare_step(struct driver *d, bool *has_arrived)
{
	struct postgres *p = d->state;
	char name[POSTGRES_NAME_BYTES_MAX + 1];
	uint64_t lsn;
	if (!p->lib.PQconsumeInput(p->connection)) return postgres_fail(d, "PostgreSQL", NULL);
	*has_arrived = !p->lib.PQisBusy(p->connection);
	if (!*has_arrived)
		return driver_clock_ms() < p->source->stall_at_ms ||
		       driver_stall(d, "the snapshot waits for the end of transactions that write to PostgreSQL");
	PGresult *result = p->lib.PQgetResult(p->connection);
	if (p->lib.PQresultStatus(result) != PGRES_TUPLES_OK || p->lib.PQnfields(result) < 3)
		return postgres_fail(d, "the snapshot cannot be taken", result);
	temporary_slot_name(d, name);
	p->source->must_announce = true;
	return slot_take_creation(d, result, &lsn) && source_command(d, "DROP_REPLICATION_SLOT", name, "") &&
	       snapshot_enter(d);
}

bool slot_open(struct driver *d, bool is_first)
{
	struct postgres *p = d->state;
	struct postgres_source *s = p->source;
	struct opening o = { .slot = slot_name(d->definition, d->id) };
	ASSERT(s->phase == SOURCE_CLOSED);
	s->opened_ms = driver_clock_ms();
	bool is_settled = (p->connection || postgres_connect(d)) && system_identify(d, &o) &&
			  publication_check(d, &o) && slot_await_release(d, &o) && position_settle(d, &o, is_first);
	buf_deinit(&o.gap);
	p->lib.PQclear(o.entries);
	if (!is_settled || !partitions_list(d, o.end_lsn) || !session_begin_stamps(d, &o)) return false;
	status_watch_listing(d, p->connection);
	pgoutput_deinit(&s->decoder);
	s->decoder = (struct pgoutput) { .position = s->position.log,
		.on_change = source_on_change,
		.context = d,
		.admit = source_admit,
		.find_whole_tables = partitions_find_whole_tables,
		.complete_table = partitions_complete_table };
	if (!snapshot_is_running(&s->position.snapshot)) {
		s->phase = SOURCE_STREAMING;
		return replication_start(d, o.slot);
	}
	return s->snapshot.reader ? snapshot_enter(d) : snapshot_request(d);
}
