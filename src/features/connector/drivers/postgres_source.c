/* SPDX-License-Identifier: Apache-2.0 */
/* Follows a publication through a replication slot. The position that Thebes has stored decides where reading continues;
 * the slot only keeps the log, and moves when a position is synced. */
#include "postgres_source.h"

#include "postgres_definition.h"
#include "thebes/station_keys.h"
#include "thebes/wire.h"

enum {
	ANNOUNCE_S = 5,      /* between batches that only move the position past the changes of other tables, */
	ANNOUNCE_BURST = 12, /* on average: so many may come at once */
	WATCH_S = 4,         /* between measurements of the lag */
	WATCH_SHARE = 20,    /* they take at most this part of the time, */
	WATCH_S_MAX = 15,    /* unless a shutdown would then be noticed too late */
	HANG_UP_S = 60,      /* without a read. A snapshot holds a lock, and keeps VACUUM from removing rows */
	SHUTDOWN_S = 10,     /* for a source that is read, to take the rest of the log from a server that shuts down */
	READ_STEPS_MAX = 4096, /* messages of the server in one read */
};

/* The result is borrowed until the next call. */
static struct slice source_position(struct postgres_source *s)
{
	s->position.log = s->decoder.position;
	postgres_position_encode(&s->position, &s->encoded);
	return buf_slice(&s->encoded);
}

/* The tables of a publication may have equal keys. */
static void source_print_key(struct buf *key, const struct pgoutput_change *change)
{
	buf_clear(key);
	buf_append_byte(key, '[');
	json_string_print(key, change->schema);
	buf_append_byte(key, ',');
	json_string_print(key, change->table);
	buf_append_byte(key, ',');
	buf_append_slice(key, change->key);
	buf_append_byte(key, ']');
}

static void source_add_stamp(struct postgres_source *s, const struct pgoutput_change *change)
{
	s->stamp.commit_us = change->commit_wall_ns ? (uint64_t)change->commit_wall_ns / 1000 : s->stamp.session_us;
	s->stamp.lsn = change->place.lsn;
	s->stamp.row = change->place.rows;
	buf_clear(&s->key);
	stamp_print(&s->key, &s->stamp);
	connector_header_add(&s->header, SLICE(POSTGRES_STAMP_HEADER), buf_slice(&s->key));
}

void source_on_change(void *driver, const struct pgoutput_change *change)
{
	struct postgres_source *s = source_of(driver);
	buf_clear(&s->header);
	connector_header_add(&s->header, SLICE("Postgres-Operation"), slice_of_str(change->operation));
	connector_header_add(&s->header, SLICE("Postgres-Schema"), change->schema);
	connector_header_add(&s->header, SLICE("Postgres-Table"), change->table);
	if (s->has_several_tables) connector_header_add(&s->header, SLICE(POSTGRES_SEVERAL_HEADER), SLICE("true"));
	if (s->has_equal_names) connector_header_add(&s->header, SLICE(POSTGRES_EQUAL_NAMES_HEADER), SLICE("true"));
	if (change->is_root_unknown)
		connector_header_add(&s->header, SLICE(FLOW_UNKNOWN_HEADER), SLICE("partition_of"));
	source_add_stamp(s, change);
	if (change->definition.n)
		connector_header_add(&s->header, SLICE(POSTGRES_DEFINITION_HEADER), change->definition);
	if (change->key.n && !(change->is_key_partial && ((struct driver *)driver)->has_distinct_keys)) {
		source_print_key(&s->key, change);
		connector_header_add(&s->header, SLICE(KEY_HEADER), buf_slice(&s->key));
	}
	backlog_add(&s->backlog, buf_slice(&s->header), change->json, source_position(s));
}

bool source_admit(void *driver, struct pgoutput_event *event)
{
	struct postgres_source *s = source_of(driver);
	if (s->phase == SOURCE_CATCHING_UP && !catch_up_admit(driver, event)) return false;
	if (!s->has_failed && !(definition_complete(driver, event) && reselection_complete(driver, event)))
		s->has_failed = true;
	return true;
}

void source_note_table(struct driver *d, const struct pgoutput_table *table)
{
	if (!table->has_partial_key) return;
	driver_log(d, "PostgreSQL publishes only a part of the key of table %s.%s, so its rows %s " KEY_HEADER,
		table->schema, table->name, d->has_distinct_keys || !table->has_key ? "get no" : "can share a");
}

/* ---- sessions ---- */

void postgres_describe(const struct connector_definition *d, const char *id, struct flow_source_facts *out)
{
	const char *slot = slot_name(d, id);
	out->needs_beginning = true;
	out->is_named = slot != id;
	out->can_release = !out->is_named; /* the creator of a slot with a chosen name is unknown */
	buf_printf(&out->claim, "the replication slot %s", slot);
	out->has_tables = true;
	buf_printf(&out->advice,
		"it keeps PostgreSQL's log on disk until you run SELECT pg_drop_replication_slot('%s')", slot);
}

bool postgres_seek(struct driver *d, struct slice position)
{
	struct postgres *p = d->state;
	p->source = NEW(struct postgres_source);
	p->source->has_position = position.n > 0;
	p->source->must_announce = true;
	if (position.n && !postgres_position_decode(position, &p->source->position))
		return driver_fail(d, "the stored position is not one of PostgreSQL: remove the flow and add it again");
	if (!slot_open(d, true)) return false;
	p->source->read_ms = driver_clock_ms();
	return true;
}

void source_end_replication(struct driver *d)
{
	struct postgres *p = d->state;
	p->lib.PQfinish(p->connection);
	p->connection = NULL;
}

static void source_close(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	source_end_replication(d);
	snapshot_close(d);
	reselection_close(d);
	s->position.log = s->decoder.position;
	s->phase = SOURCE_CLOSED;
}

/* ---- status ---- */

/* A server that shuts down waits until its whole log is confirmed, which takes as long as the flow's target needs. */
static bool source_watch(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	const uint64_t now_ms = driver_clock_ms();
	if (now_ms < s->watch_at_ms) return true;
	reselection_close(d);
	if (lag_watch(d))
		s->give_up_at_ms = 0;
	else if (s->give_up_at_ms == 0)
		s->give_up_at_ms = driver_deadline_ms(SHUTDOWN_S);
	if (s->has_lost_table) return driver_fail(d, "the tables of the publication have changed");
	const bool is_read = now_ms - s->read_ms < (uint64_t)WATCH_S * 1000;
	s->watch_at_ms = u64_max(driver_deadline_ms(WATCH_S), now_ms + WATCH_SHARE * (driver_clock_ms() - now_ms));
	s->watch_at_ms = u64_min(s->watch_at_ms, driver_deadline_ms(WATCH_S_MAX));
	if (s->give_up_at_ms == 0 || (is_read && now_ms < s->give_up_at_ms)) return true;
	return driver_fail(d, "PostgreSQL is shutting down");
}

bool postgres_source_idle(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	if (driver_clock_ms() - s->read_ms >= (uint64_t)HANG_UP_S * 1000) source_close(d);
	return (driver_clock_ms() < s->status_at_ms || status_send(d)) && source_watch(d);
}

bool postgres_synced(struct driver *d, struct slice position)
{
	struct postgres_source *s = source_of(d);
	struct postgres_position synced = { 0 };
	bool is_valid = postgres_position_decode(position, &synced);
	ASSERT(is_valid);
	buf_deinit(&synced.snapshot.cursor);
	/* Inside a transaction too: the slot keeps the one whose commit begins at this LSN. */
	if (synced.log.lsn <= s->synced_lsn) return true;
	s->synced_lsn = synced.log.lsn;
	return status_send(d);
}

/* ---- reading ---- */

int source_receive(struct driver *d, char **message)
{
	struct postgres *p = d->state;
	int bytes = p->lib.PQgetCopyData(p->connection, message, true);
	if (bytes == 0)
		bytes = p->lib.PQconsumeInput(p->connection) ? p->lib.PQgetCopyData(p->connection, message, true) : -2;
	if (bytes >= 0) return bytes;
	(void)postgres_fail(d, "replication has ended", bytes == -1 ? p->lib.PQgetResult(p->connection) : NULL);
	return -1;
}

bool source_decode(struct driver *d, struct pgoutput *decoder, struct slice message)
{
	if (!pgoutput_decode(decoder, message))
		return driver_fail(d, "PostgreSQL has sent a malformed message of logical replication");
	return !source_of(d)->has_failed;
}

static bool replication_step(struct driver *d, bool *has_arrived)
{
	struct postgres *p = d->state;
	char *message = NULL;
	const int bytes = source_receive(d, &message);
	*has_arrived = bytes > 0;
	if (bytes <= 0) return bytes == 0;
	bool is_valid = source_decode(d, &p->source->decoder, slice_of(message, (size_t)bytes));
	p->lib.PQfreemem(message);
	return is_valid;
}

/* Does the next piece of work, unless it must wait for the server. */
static bool source_step(struct driver *d, bool *has_arrived)
{
	struct postgres_source *s = source_of(d);
	if (s->phase == SOURCE_STREAMING) return replication_step(d, has_arrived);
	if (s->phase == SOURCE_PREPARING) return slot_prepare_step(d, has_arrived);
	if (s->phase == SOURCE_CATCHING_UP) {
		if (!catch_up_step(d, has_arrived)) return false;
		if (s->decoder.position.lsn < s->snapshot.lsn) return true;
		source_end_replication(d);
		s->phase = SOURCE_COPYING;
		return true;
	}
	ASSERT(s->phase == SOURCE_COPYING);
	if (!snapshot_step(d, has_arrived)) return false;
	if (snapshot_is_running(&s->position.snapshot) && !recopy_turn_is_over(d)) return true;
	source_close(d);
	s->must_announce = true;
	return true;
}

/* Moves the position past commits and keepalives. A server that shuts down requests replies until its whole log is confirmed.
 * A standby cannot begin to copy a slot whose restart LSN has reached the confirmed one, as happens in a quiet database at
 * each record of running transactions; so those are confirmed at once. So is everything while commits wait for the source. */
static void position_announce(struct driver *d)
{
	struct postgres_source *s = source_of(d);
	const struct slice now = source_position(s);
	if (slice_eq(now, buf_slice(&s->announced))) return;
	if (!s->must_announce && !s->decoder.is_reply_requested && s->listing != STANDBY_BY_NAME) {
		if (driver_deadline_ms(ANNOUNCE_BURST * ANNOUNCE_S) < s->announce_at_ms) return;
		s->announce_at_ms = u64_max(s->announce_at_ms, driver_clock_ms()) + (uint64_t)ANNOUNCE_S * 1000;
	}
	driver_set_position(d, now);
	buf_clear(&s->announced);
	buf_append_slice(&s->announced, now);
	s->must_announce = s->position.log.rows > 0; /* its commit follows */
}

bool postgres_read(struct driver *d)
{
	struct postgres *p = d->state;
	struct postgres_source *s = p->source;
	bool may_wait = true;
	if (s->phase == SOURCE_CLOSED && !slot_open(d, false)) return false;
	for (int step = 0; step < READ_STEPS_MAX; step++) {
		bool has_arrived = false;
		if (!backlog_is_empty(&s->backlog)) may_wait = false, s->must_announce = true;
		if (!backlog_emit(&s->backlog, d) || s->phase == SOURCE_CLOSED) break;
		if (!source_step(d, &has_arrived)) return false;
		if (has_arrived) continue;
		const int fd = p->lib.PQsocket(p->connection ? p->connection : s->snapshot.reader);
		if (!may_wait || !driver_wait(d, fd, DRIVER_READ_MS)) break;
		may_wait = false;
	}
	if (backlog_is_empty(&s->backlog)) position_announce(d);
	if (s->decoder.is_reply_requested) s->status_at_ms = 0;
	s->decoder.is_reply_requested = false;
	s->read_ms = driver_clock_ms();
	return postgres_source_idle(d);
}
