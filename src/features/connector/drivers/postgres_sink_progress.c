/* SPDX-License-Identifier: Apache-2.0 */
/* Changes cannot always be applied twice: a table may have no key, an old change may collide with a newer row in a unique
 * index, and an update that swaps two keys would swap their unchanged values back. So each transaction also records the
 * messages of its write in the table thebes_progress, which has a row for each partition that the flow reads.
 *
 * Only the last write can come again (thebes/pump.h). The record has a hash of each message's key, in order, and says whether
 * the message was applied.
 *
 * After a restore of Thebes earlier writes come again too, so the record also has the last stamp of each source. For changes
 * without a stamp it has the place of the last message. A message that was stored after the restore may have a lower sequence
 * than that one, but it has a later time, unless the clock is behind.
 *
 *   epoch, sequence, time, output, is_forked   8 bytes each
 *   stamps, copies                             postgres_stamp.c, postgres_copies.c
 *   entries                                    8 bytes each */
#include <stdio.h>
#include <time.h>

#include "postgres_sink.h"

enum { PROGRESS_ENTRY_BYTES = sizeof(uint64_t), ENTRY_IS_REJECTED = 1, PROGRESS_HEAD_BYTES = 5 * sizeof(uint64_t) };

/* ---- the table ---- */

/* A role that may not create the table does without it. */
static bool progress_table_find(struct sink_write *w)
{
	static const char sql[] = "SELECT pg_catalog.to_regclass('" POSTGRES_PROGRESS_TABLE "') IS NOT NULL, "
				  "pg_catalog.has_schema_privilege(pg_catalog.current_schema(), 'CREATE')";
	struct postgres *p = w->postgres;
	PGresult *found = postgres_query(w->driver, sql, NULL, 2);
	if (!found) return false;
	if (p->lib.PQntuples(found) != 1) return postgres_fail(w->driver, "PostgreSQL", found);
	const bool exists = p->lib.PQgetvalue(found, 0, 0)[0] == 't',
		   can_create = p->lib.PQgetvalue(found, 0, 1)[0] == 't';
	p->lib.PQclear(found);
	if (!exists && can_create && !sink_execute(w, SINK_PROGRESS_DEFINITION)) return false;
	p->sink.has_progress_table = exists || can_create;
	if (!p->sink.has_progress_table && !p->sink.has_warned)
		driver_log(w->driver,
			"changes may be applied twice after a failure. To prevent that, run: " SINK_PROGRESS_ADVICE);
	p->sink.has_warned = true;
	return true;
}

/* The key of a message begins with its flow and the number of its partition, each with a colon. */
static void progress_id_print(struct sink_write *w)
{
	const struct slice key = w->msgs[0].key;
	size_t n = 0;
	for (int colons = 0; n < key.n && (colons += key.p[n] == ':') < 2;) n++;
	buf_printf(&w->progress.id, "%.*s:%s", (int)n, (const char *)key.p, w->driver->id);
}

/* Takes what precedes the entries out of the record. Returns false if it is malformed. */
static bool progress_take_head(struct sink_progress *progress)
{
	const struct slice record = buf_slice(&progress->entries);
	if (record.n < PROGRESS_HEAD_BYTES) return false;
	struct slice rest = slice_from(record, PROGRESS_HEAD_BYTES);
	if (!stamps_decode(&progress->stamps, &rest) || !table_copies_decode(&progress->copies, &rest) ||
		rest.n % PROGRESS_ENTRY_BYTES)
		return false;
	progress->last = (struct sink_position) { le64_get(record.p), le64_get(record.p + 8), le64_get(record.p + 16),
		le64_get(record.p + 24) };
	progress->is_forked = le64_get(record.p + 32) != 0;
	buf_consume(&progress->entries, record.n - rest.n);
	return true;
}

static bool progress_read(struct sink_write *w)
{
	static const char sql[] =
		"SELECT version, pg_catalog.encode(messages, 'hex') FROM " POSTGRES_PROGRESS_TABLE " WHERE sink = $1";
	const struct libpq *lib = &w->postgres->lib;
	struct sink_progress *progress = &w->progress;
	PGresult *found = postgres_query(w->driver, sql, buf_str(&progress->id), 2);
	if (!found) return false;
	const bool exists = lib->PQntuples(found) == 1;
	if (exists && slice_to_u64(slice_of_str(lib->PQgetvalue(found, 0, 0)), &progress->version) != OK)
		return postgres_fail(w->driver, POSTGRES_PROGRESS_TABLE, found);
	const bool is_valid = !exists || (hex_decode(&progress->entries, slice_of_str(lib->PQgetvalue(found, 0, 1))) &&
						 progress_take_head(progress));
	lib->PQclear(found);
	return is_valid || driver_fail(w->driver,
				   "the row %s of " POSTGRES_PROGRESS_TABLE
				   " is damaged. Delete it; the last changes may then be applied twice",
				   buf_str(&progress->id));
}

/* ---- positions ---- */

/* Returns false if the message comes out of order, or if its key is not FLOW:SOURCE:SEQUENCE:TIME:OUTPUT. */
static bool sink_position_parse(const struct flow_msg *msg, struct sink_position *position)
{
	uint64_t source;
	uint64_t *const numbers[] = { &source, &position->seq, &position->time_ns, &position->output };
	struct slice rest = slice_from(msg->key, (size_t)(slice_find(msg->key, ':') + 1));
	position->epoch = msg->epoch;
	return stamp_parse_numbers(rest, numbers, COUNT_OF(numbers)) && !msg->is_resent;
}

static bool sink_position_covers(const struct sink_position *last, const struct sink_position *position)
{
	return position->epoch == last->epoch && position->time_ns <= last->time_ns &&
	       (position->seq < last->seq || (position->seq == last->seq && position->time_ns == last->time_ns &&
						     position->output <= last->output));
}

/* Sets `stamp`, `order` and `is_handled` of each row. A new epoch requests all changes again. */
static void progress_order_rows(struct sink_write *w)
{
	struct stamps stamps = w->progress.stamps;
	for (size_t at = 0; at < w->count; at++) {
		struct sink_row *row = &w->rows[at];
		struct sink_position position;
		if (!sink_position_parse(&w->msgs[at], &position)) continue;
		if (stamp_parse(connector_header_find(w->msgs[at].header, POSTGRES_STAMP_HEADER), &row->stamp)) {
			row->stamp.source ^= position.epoch << 32;
			row->stamp.seq = position.seq;
			row->stamp.output = position.output;
			row->order = stamps_add(&stamps, row->stamp);
		}
		row->is_handled = row->order == STAMP_NONE ? sink_position_covers(&w->progress.last, &position)
							   : row->order == STAMP_REPEAT;
	}
}

static bool skips_include(struct slice skips, uint64_t seq)
{
	for (; skips.n >= 16; skips = slice_from(skips, 16))
		if (le64_get(skips.p) <= seq && seq <= le64_get(skips.p + 8)) return true;
	return false;
}

/* Returns true if a restore has lost the last handled message: its sequence is used again, or was skipped. */
static bool sink_position_follows_restore(
	const struct sink_position *last, const struct sink_position *position, struct slice skips)
{
	if (position->epoch != last->epoch) return false;
	return (position->seq <= last->seq && position->time_ns != last->time_ns) || skips_include(skips, last->seq);
}

/* Marks the first new message if it follows a restore. */
static void progress_mark_fork(struct sink_write *w)
{
	const struct sink_position *last = &w->progress.last;
	struct sink_position position;
	w->rows[0].is_forked = w->progress.is_forked;
	for (size_t at = 0; at < w->count; at++) {
		if (!sink_position_parse(&w->msgs[at], &position) || w->rows[at].is_handled) continue;
		if (w->rows[at].is_applied || w->rows[at].failure) continue;
		if (sink_position_follows_restore(last, &position, w->msgs[at].skips)) w->rows[at].is_forked = true;
		return;
	}
}

static void progress_print_head(const struct sink_write *w, size_t end, struct buf *record)
{
	struct sink_position last = w->progress.last, position;
	const bool is_forked = w->rows[end - 1].is_forked;
	struct stamps stamps = w->progress.stamps;
	for (size_t at = 0; at < end; at++)
		if (w->rows[at].order == STAMP_NEW) (void)stamps_add(&stamps, w->rows[at].stamp);
	while (end > 0 && (w->rows[end - 1].is_handled || !sink_position_parse(&w->msgs[end - 1], &position))) end--;
	if (end > 0) last = position;
	const uint64_t numbers[] = { last.epoch, last.seq, last.time_ns, last.output, is_forked };
	for (size_t i = 0; i < COUNT_OF(numbers); i++) buf_append_le64(record, numbers[i]);
	stamps_encode(&stamps, record);
	table_copies_encode(&w->progress.copies, record);
}

/* ---- entries ---- */

static const char refused_earlier[] = "an interrupted attempt has refused it; resend it to see the reason";
static const char clock_is_behind[] = "it may be a repeat or new: the server's clock is behind the last applied "
				      "message. Resend it if the table lacks it";

static uint64_t progress_entry_of(const struct flow_msg *msg)
{
	return hash_bytes(msg->key.p, msg->key.n, msg->epoch) & ~(uint64_t)ENTRY_IS_REJECTED;
}

static uint64_t entry_get(const struct sink_progress *progress, size_t at)
{
	return le64_get(progress->entries.p + at * PROGRESS_ENTRY_BYTES);
}

static bool entry_is_of(const struct sink_progress *progress, size_t at, const struct flow_msg *msg)
{
	return (entry_get(progress, at) & ~(uint64_t)ENTRY_IS_REJECTED) == progress_entry_of(msg);
}

/* A rejected message is tried again, as a resent dead letter must be, unless a later one of the write is applied. */
static void progress_mark_rows(struct sink_write *w, size_t first, size_t count)
{
	bool is_overtaken = false;
	for (size_t i = count; i-- > 0;) {
		w->rows[i].is_applied = !(entry_get(&w->progress, first + i) & ENTRY_IS_REJECTED);
		is_overtaken |= w->rows[i].is_applied;
		if (is_overtaken && !w->rows[i].is_applied) w->rows[i].failure = refused_earlier;
	}
}

static bool progress_has_rejected(const struct sink_progress *progress, const struct flow_msg *msg)
{
	const uint64_t rejected = progress_entry_of(msg) | ENTRY_IS_REJECTED;
	for (size_t at = 0; at < progress->entries.n / PROGRESS_ENTRY_BYTES; at++)
		if (entry_get(progress, at) == rejected) return true;
	return false;
}

/* Marks the messages from `at` on that come no later than the last handled one. */
static void progress_mark_earlier_rows(struct sink_write *w, size_t at)
{
	size_t count = 0;
	const bool is_clock_behind = (uint64_t)time(NULL) < w->progress.last.time_ns / SECONDS(1);
	for (; at < w->count; at++) {
		if (!w->rows[at].is_handled) continue;
		if (progress_has_rejected(&w->progress, &w->msgs[at]))
			w->rows[at].failure = refused_earlier;
		else if (w->rows[at].order == STAMP_NONE && is_clock_behind)
			w->rows[at].failure = clock_is_behind;
		w->rows[at].is_applied = !w->rows[at].failure;
		count += w->rows[at].is_applied;
	}
	if (count) driver_log(w->driver, "changes that come again, as after a restore, are skipped: %zu", count);
}

bool sink_progress_load(struct sink_write *w)
{
	struct sink_progress *progress = &w->progress;
	if (!w->postgres->sink.has_progress_table && !progress_table_find(w)) return false;
	progress->is_kept = w->postgres->sink.has_progress_table;
	if (!progress->is_kept) return true;
	progress_id_print(w);
	if (!progress_read(w)) return false;
	const size_t stored = progress->entries.n / PROGRESS_ENTRY_BYTES;
	size_t first = 0, count = 0;
	while (first < stored && !entry_is_of(progress, first, &w->msgs[0])) first++;
	while (count < w->count && first + count < stored && entry_is_of(progress, first + count, &w->msgs[count]))
		count++;
	progress_order_rows(w);
	progress_mark_rows(w, first, count);
	progress_mark_earlier_rows(w, count);
	progress_mark_fork(w);
	progress->first_entry = first;
	if (count == w->count) return true; /* the rest of the recorded write may still come */
	progress->entries.n = (first + count) * PROGRESS_ENTRY_BYTES;
	/* A write that begins between two outputs of one input is repeated together with the write before it. */
	if (!slice_eq(slice_from(w->msgs[0].key, w->msgs[0].key.n - 2), SLICE(":0"))) return true;
	if (first) buf_consume(&progress->entries, first * PROGRESS_ENTRY_BYTES);
	progress->first_entry = 0;
	return true;
}

static void progress_print_entries(const struct sink_write *w, size_t end, struct buf *entries)
{
	const size_t start = entries->n;
	buf_append_slice(entries, buf_slice(&w->progress.entries));
	for (size_t i = 0; i < end; i++) {
		const size_t offset = start + (w->progress.first_entry + i) * PROGRESS_ENTRY_BYTES;
		const bool is_rejected = w->rows[i].failure || w->rows[i].refusal;
		if (offset == entries->n) buf_append_le64(entries, 0);
		le64_put(entries->p + offset, progress_entry_of(&w->msgs[i]) | (is_rejected ? ENTRY_IS_REJECTED : 0));
	}
}

/* The version lets only one of two workers commit, if that of a former leader is still at work. */
bool sink_progress_store(struct sink_write *w, size_t end)
{
	static const char sql[] =
		"INSERT INTO " POSTGRES_PROGRESS_TABLE " AS p VALUES ($1, $2::bigint + 1, $3) "
		"ON CONFLICT (sink) DO UPDATE SET version = excluded.version, messages = excluded.messages "
		"WHERE p.version = $2::bigint RETURNING version";
	const struct postgres *p = w->postgres;
	struct sink_progress *progress = &w->progress;
	struct buf entries = { 0 };
	char version[24];
	if (!progress->is_kept) return true;
	progress_print_head(w, end, &entries);
	progress_print_entries(w, end, &entries);
	(void)snprintf(version, sizeof version, "%llu", (unsigned long long)progress->version);
	const char *const values[] = { buf_str(&progress->id), version, (const char *)entries.p };
	const int sizes[] = { 0, 0, (int)entries.n }, formats[] = { 0, 0, 1 };
	PGresult *result = p->lib.PQexecParams(p->connection, sql, COUNT_OF(values), NULL, values, sizes, formats, 0);
	buf_deinit(&entries);
	if (p->lib.PQresultStatus(result) != PGRES_TUPLES_OK) return sink_fail(w, result);
	const bool is_stored = p->lib.PQntuples(result) == 1;
	p->lib.PQclear(result);
	return is_stored || driver_fail(w->driver, "another worker has written for this flow meanwhile");
}

void sink_progress_deinit(struct sink_progress *progress)
{
	buf_deinit(&progress->id);
	table_copies_deinit(&progress->copies);
	buf_deinit(&progress->entries);
}
