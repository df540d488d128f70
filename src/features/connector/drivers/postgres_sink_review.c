/* SPDX-License-Identifier: Apache-2.0 */
/* Compares a table of a copy with the definition in a change (postgres_definition.h), whenever either has changed.
 *
 * PostgreSQL publishes no migration, and none of the values that a migration writes. So the table thebes_progress has a
 * record for each table of the copy: the definition of its last changes, and in `version` their LSN. The difference between
 * two definitions shows the migration. */
#include <inttypes.h>
#include <stdio.h>

#include "postgres_sink.h"
#include "thebes/json_writer.h"

#define KEY_PLACE "5" /* of a difference between the keys */

enum { SHOWN_DIFFERENCES_MAX = 3 };
enum {
	DIFFERENCE_KIND,
	DIFFERENCE_IS_HARMLESS,
	DIFFERENCE_TEXT,
	DIFFERENCE_STATEMENT,
	DIFFERENCE_DETAIL,
	DIFFERENCE_PLACE,
	DIFFERENCE_COUNT
};

/* ---- reviews ---- */

static struct slice review_key(const void *item)
{
	return map_key_u64(&((const struct table_review *)item)->pair_hash);
}

static uint64_t table_hash(const struct postgres_table *table)
{
	return hash_bytes(table->quoted, strlen(table->quoted), 0);
}

/* The partitions of an origin have a review each, because their definitions may differ while their changes alternate. */
static struct table_review *review_of(const struct sink_write *w, const struct postgres_table *table)
{
	struct postgres *p = w->postgres;
	const uint64_t pair_hash = hash_bytes(table->quoted, strlen(table->quoted), w->planner.table_hash);
	if (!p->sink.has_reviews) map_init(&p->sink.reviews, 0, review_key);
	p->sink.has_reviews = true;
	struct table_review *review = map_get(&p->sink.reviews, map_key_u64(&pair_hash));
	if (review) return review;
	review = NEW(struct table_review);
	*review = (struct table_review) { .pair_hash = pair_hash, .table_hash = table_hash(table) };
	(void)map_put(&p->sink.reviews, review);
	return review;
}

static void reviews_forget(const struct sink_write *w, const struct postgres_table *table)
{
	const uint64_t hash = table_hash(table);
	struct table_review *review;
	for (size_t i = 0; (review = map_next(&w->postgres->sink.reviews, &i)) != NULL;)
		if (review->table_hash == hash) review->digests[0] = review->digests[1] = 0;
}

/* ---- records ---- */

struct table_record {
	struct buf key, definition; /* the definition may be empty */
	int64_t lsn;                /* 0: there is no record */
};

static bool record_read(struct sink_write *w, const struct postgres_table *table, struct table_record *record)
{
	static const char sql[] =
		"SELECT version, pg_catalog.encode(messages, 'hex') FROM " POSTGRES_PROGRESS_TABLE " WHERE sink = $1";
	const struct libpq *lib = &w->postgres->lib;
	if (!w->progress.is_kept) return true;
	buf_printf(&record->key, "%s:%s:%s", w->driver->flow, w->driver->id, table->quoted);
	PGresult *found = postgres_query(w->driver, sql, buf_str(&record->key), 2);
	if (!found) return false;
	if (lib->PQntuples(found) == 1 &&
		(slice_to_i64(slice_of_str(lib->PQgetvalue(found, 0, 0)), &record->lsn) != OK ||
			!hex_decode(&record->definition, slice_of_str(lib->PQgetvalue(found, 0, 1)))))
		return postgres_fail(w->driver, POSTGRES_PROGRESS_TABLE, found);
	lib->PQclear(found);
	return true;
}

/* Commits at once: no row of the part is written yet. The record has only the columns that the copy has, and keeps the
 * numbers that the catalog of the origin has lost, and the `file` from before a column that is still to come. `own` has the
 * numbers of the copy's columns. `labels` has the label of each OID, by its old name until the copy has the new one.
 * `storage` is collected from all partitions. A truncate resets it, and keeps the `formulas`, because emptying a copy
 * does not give it new ones. */
static bool record_store(struct sink_write *w, const struct postgres_table *table, struct table_record *record,
	int64_t lsn, const char *definition, bool is_truncate)
{
	/* clang-format off */
	static const char sql[] =
		"INSERT INTO " POSTGRES_PROGRESS_TABLE " SELECT $1, $2::bigint, pg_catalog.convert_to(($3::jsonb ||"
		"  CASE WHEN $3::jsonb ? 'ahead' AND $3::jsonb->'id' = $4::jsonb->'id' AND $3::jsonb->'leaf' IS NOT DISTINCT FROM"
		"    $4::jsonb->'leaf' THEN pg_catalog.jsonb_build_object('file', $4::jsonb->'file') ELSE '{}' END ||"
		"  CASE WHEN $3::jsonb->'id' = $4::jsonb->'id' THEN pg_catalog.jsonb_strip_nulls(pg_catalog.jsonb_build_object("
		"    'formulas', CASE WHEN $6::bool OR NOT $3::jsonb ? 'formulas' THEN $4::jsonb->'formulas' END,"
		"    'storage', CASE WHEN NOT $6::bool AND pg_catalog.length($4::jsonb->>'storage') < 200000 THEN"
		"      ($4::jsonb->'storage') || COALESCE($3::jsonb->'storage', '{}') END)) ELSE '{}' END ||"
		"  (SELECT pg_catalog.jsonb_build_object('own', pg_catalog.jsonb_object_agg(key, attnum), 'columns',"
		"    COALESCE(pg_catalog.jsonb_object_agg(key, pg_catalog.jsonb_set(value, '{0}',"
		"      COALESCE(NULLIF(value->0, '0'), $4::jsonb->'columns'->key->0, '0'))), '{}'))"
		"    FROM " DEFINITION_COLUMNS_SQL("$3::jsonb", "$4::jsonb") " c"
		"      JOIN pg_catalog.pg_attribute ON attrelid = $5::oid AND attname = key::name) ||"
		"  (SELECT pg_catalog.jsonb_build_object('labels', pg_catalog.jsonb_object_agg(id, CASE WHEN NOT value ? former AND EXISTS ("
		"      SELECT FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type t ON t.oid = atttypid JOIN pg_catalog.pg_enum"
		"        ON enumtypid IN (t.oid, t.typelem, t.typbasetype) WHERE attrelid = $5::oid GROUP BY enumtypid"
		"      HAVING pg_catalog.bool_or(enumlabel = former) AND pg_catalog.bool_and(enumlabel <> label)) THEN former ELSE label END))"
		"    FROM pg_catalog.jsonb_each($3::jsonb->'enums'), ROWS FROM (pg_catalog.jsonb_array_elements_text(value),"
		"      pg_catalog.jsonb_array_elements_text($3::jsonb->'oids'->key)) l(label, id),"
		"      LATERAL (SELECT $4::jsonb->'labels'->>id) f(former) WHERE id IS NOT NULL))::text, 'UTF8') "
		"ON CONFLICT (sink) DO UPDATE SET version = excluded.version, messages = excluded.messages RETURNING 1";
	/* clang-format on */
	char number[24];
	(void)snprintf(number, sizeof number, "%" PRId64, lsn);
	const char *const values[] = { buf_str(&record->key), number, definition,
		record->definition.n ? buf_str(&record->definition) : NULL, table->oid, is_truncate ? "t" : "f" };
	PGresult *stored = postgres_query_with(w->driver, sql, COUNT_OF(values), values, 1);
	w->postgres->lib.PQclear(stored);
	return stored && sink_commit(w) && sink_begin(w);
}

bool sink_find_renamed(struct sink_write *w, size_t at, struct slice name, struct buf *why)
{
	/* clang-format off */
	static const char sql[] =
		"SELECT pg_catalog.concat_ws('; ',"
		"  CASE WHEN nspname <> space THEN pg_catalog.format('ALTER TABLE %I.%I SET SCHEMA %I', nspname, relname, space) END,"
		"  CASE WHEN relname <> title THEN pg_catalog.format('ALTER TABLE %I.%I RENAME TO %I', space, relname, title) END) "
		"FROM pg_catalog.pg_class JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace"
		"  JOIN " POSTGRES_PROGRESS_TABLE " ON sink = $1 || pg_catalog.format('%I.%I', nspname, relname),"
		"  LATERAL (SELECT CASE WHEN pg_catalog.starts_with(sink, $1) THEN pg_catalog.convert_from(messages, 'UTF8')::jsonb END,"
		"    COALESCE(pg_catalog.substring($3, '^(.*)[.]'), nspname), pg_catalog.substring($3, '[^.]*$')) x(stored, space, title) "
		"WHERE COALESCE(stored->'part', stored->'id') = COALESCE($2::jsonb->'part', $2::jsonb->'id') ORDER BY version DESC LIMIT 1";
	/* clang-format on */
	const struct libpq *lib = &w->postgres->lib;
	const struct slice header = connector_header_find(w->msgs[at].header, POSTGRES_DEFINITION_HEADER);
	if (!w->progress.is_kept || !header.n) return true;
	struct buf prefix = { 0 }, scratch = { 0 }, definition = { 0 }, table = { 0 };
	buf_printf(&prefix, "%s:%s:", w->driver->flow, w->driver->id);
	buf_append_slice(&definition, flow_bytes_decode(header, &scratch));
	buf_append_slice(&table, name);
	const char *const values[] = { buf_str(&prefix), buf_str(&definition), buf_str(&table) };
	PGresult *found = postgres_query_with(w->driver, sql, COUNT_OF(values), values, 1);
	struct buf *owned[] = { &prefix, &scratch, &definition, &table };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	if (!found) return false;
	if (lib->PQntuples(found) == 1)
		buf_printf(why, ", because the origin has renamed it. " SINK_STATEMENT_LEAD "%s",
			lib->PQgetvalue(found, 0, 0));
	lib->PQclear(found);
	return true;
}

/* ---- differences ---- */

/* One comparison. */
struct comparison {
	struct sink_write *write;
	const struct postgres_table *table;
	struct table_review *review;
	size_t at;
	bool is_first;         /* all earlier changes are applied */
	PGresult *differences; /* owned */
};

static const char *difference_text(const struct comparison *c, int row, int column)
{
	return c->write->postgres->lib.PQgetvalue(c->differences, row, column);
}

static bool difference_is(const struct comparison *c, int row, const char *kind)
{
	return strcmp(difference_text(c, row, DIFFERENCE_KIND), kind) == 0;
}

/* The rows are planned for the types of the table's description. If a migration of the copy has overtaken that, the first
 * difference has the kind `stale`. */
static bool differences_query(struct comparison *c, const char *origin, const char *stored)
{
	static const char head[] =
		"WITH pairs AS (SELECT $1::oid AS oid, $2::jsonb AS origin, $3::jsonb AS stored, $4::jsonb AS "
		"fields, ARRAY(SELECT jsonb_array_elements_text($5::jsonb)) AS key, $6::bool AS has_option)";
	static const char tail[] = " SELECT kind, is_harmless, finding, statement, detail, place FROM differences "
				   "UNION SELECT 'stale', false, '', '', "
				   "'', 0 FROM pg_attribute WHERE attrelid = $1::oid AND $7::jsonb->>attname::text <> "
				   "concat(atttypid, ':', atttypmod) "
				   "ORDER BY place, finding";
	struct sink_write *w = c->write;
	const struct postgres_table *table = c->table;
	const char *option = connector_option(w->driver->definition, "key");
	struct buf sql = { 0 }, key = { 0 }, types = { 0 }, fields = { 0 };
	buf_append_str(&sql, head);
	difference_views_print(&sql);
	buf_append_str(&sql, tail);

	buf_append_byte(&key, '[');
	json_begin(&types);
	for (const struct postgres_column *column = table->columns; column < table->columns + table->column_count;
		column++) {
		if (column->is_key) json_put_text(&key, NULL, column->name);
		json_put_str(&types, (const char *)column->name.p, column->type_id);
	}
	json_end_array(&key);
	json_end_object(&types);
	postgres_row_print_fields(&w->planner, table, &w->msgs[c->at], &fields);

	const char *const values[] = { table->oid, origin, stored, fields.n ? buf_str(&fields) : NULL, buf_str(&key),
		option && option[0] ? "t" : "f", buf_str(&types) };
	c->differences = postgres_query_catalog(
		w->driver, w->postgres->connection, buf_str(&sql), COUNT_OF(values), values, DIFFERENCE_COUNT);
	struct buf *owned[] = { &sql, &key, &types, &fields };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	return c->differences != NULL;
}

/* A few differences, and the statements that mend them. */
struct advice {
	struct buf findings, statements;
	size_t count;
};

static void advice_add(struct advice *advice, const struct comparison *c, int row)
{
	const char *statement = difference_text(c, row, DIFFERENCE_STATEMENT);
	if (advice->count++ >= SHOWN_DIFFERENCES_MAX) return;
	buf_printf(&advice->findings, "%s%s", advice->findings.n ? "; " : "", difference_text(c, row, DIFFERENCE_TEXT));
	if (statement[0]) buf_printf(&advice->statements, "%s%s", advice->statements.n ? "; " : "", statement);
}

/* Replaces the content of `to`, and frees the advice. */
static void advice_finish(struct advice *advice, const struct postgres_table *table, struct buf *to)
{
	buf_clear(to);
	if (advice->count)
		buf_printf(to, "table %s differs from its origin: %s", table->quoted, buf_str(&advice->findings));
	if (advice->statements.n) buf_printf(to, ". " SINK_STATEMENT_LEAD "%s", buf_str(&advice->statements));
	buf_deinit(&advice->findings);
	buf_deinit(&advice->statements);
}

/* Keeps what the later changes need. */
static void differences_note(const struct comparison *c)
{
	struct table_review *review = c->review;
	struct advice hints = { 0 };
	review->has_loose_key = review->has_own_index = false;
	review->limits.count = 0;
	for (int row = 0; row < c->write->postgres->lib.PQntuples(c->differences); row++) {
		struct column_limit limit = { 0 };
		review->has_loose_key |= difference_is(c, row, "key");
		review->has_own_index |= difference_is(c, row, "index");
		if (difference_is(c, row, "note"))
			driver_log(c->write->driver, "table %s: %s", c->table->quoted,
				difference_text(c, row, DIFFERENCE_TEXT));
		if (difference_is(c, row, "hint") || difference_is(c, row, "key") || difference_is(c, row, "index"))
			advice_add(&hints, c, row);
		if (!difference_is(c, row, "fits") ||
			!rounding_parse(slice_of_str(difference_text(c, row, DIFFERENCE_DETAIL)), &limit.rounding))
			continue;
		(void)snprintf(limit.name, sizeof limit.name, "%s", difference_text(c, row, DIFFERENCE_TEXT));
		array_push(&review->limits, limit);
	}
	review->has_hinted_statement = hints.statements.n > 0;
	advice_finish(&hints, c->table, &review->hints);
}

static enum review_result difference_follow(const struct comparison *c, int row)
{
	struct sink_write *w = c->write;
	const struct libpq *lib = &w->postgres->lib;
	const char *statement = difference_text(c, row, DIFFERENCE_STATEMENT);
	PGresult *result = lib->PQexec(w->postgres->connection, statement);
	if (lib->PQresultStatus(result) != PGRES_COMMAND_OK) {
		driver_note_trouble(w->driver, FLOW_TROUBLE_COPY_DIFFERS);
		(void)driver_fail(w->driver,
			"table %s differs from its origin: %s, and the sink cannot follow: %s. Run in the copy: %s",
			c->table->quoted, difference_text(c, row, DIFFERENCE_TEXT), sink_error_take_text(w, result),
			statement);
		return REVIEW_FAILED;
	}
	lib->PQclear(result);
	if (!sink_commit(w)) return REVIEW_FAILED;
	driver_log(w->driver, "the copy follows its origin: %s", statement);
	reviews_forget(w, c->table);
	return REVIEW_AGAIN;
}

/* Sets *blocks if the flow must wait for this difference. */
static bool difference_blocks(const struct comparison *c, int row, bool *blocks)
{
	const struct libpq *lib = &c->write->postgres->lib;
	*blocks = difference_is(c, row, "wait");
	if (!difference_is(c, row, "rows")) return true;
	PGresult *found = postgres_query(c->write->driver, difference_text(c, row, DIFFERENCE_DETAIL), NULL, 1);
	if (!found) return false;
	*blocks = lib->PQntuples(found) != 1 || lib->PQgetvalue(found, 0, 0)[0] == 't';
	lib->PQclear(found);
	return true;
}

/* The earlier changes need the table as it is, and the later ones need their rows. */
static enum review_result differences_judge(const struct comparison *c)
{
	struct sink_write *w = c->write;
	const int count = w->postgres->lib.PQntuples(c->differences);
	const bool follows = postgres_option_is(w->driver, "migrations", "follow");
	if (count > 0 && difference_is(c, 0, "stale")) return REVIEW_AGAIN;
	for (int row = 0; row < count; row++) {
		const bool is_followed = follows && difference_text(c, row, DIFFERENCE_IS_HARMLESS)[0] == 't';
		if (!c->is_first && (is_followed || difference_is(c, row, "wait") || difference_is(c, row, "rows")))
			return REVIEW_AGAIN;
		if (is_followed) return difference_follow(c, row);
	}

	struct advice advice = { 0 };
	struct buf reason = { 0 };
	bool is_judged = true, blocks = false, is_of_rows = false;
	for (int row = 0; row < count && is_judged; row++) {
		is_judged = difference_blocks(c, row, &blocks);
		if (!is_judged || !blocks) continue;
		advice_add(&advice, c, row);
		/* The rows of the copy may not allow the new key. */
		is_of_rows |= difference_is(c, row, "rows") ||
			      strcmp(difference_text(c, row, DIFFERENCE_PLACE), KEY_PLACE) == 0;
	}
	advice_finish(&advice, c->table, &reason);
	if (is_judged && reason.n) driver_note_trouble(w->driver, FLOW_TROUBLE_COPY_DIFFERS);
	if (is_judged && reason.n)
		is_judged = is_of_rows ? sink_wait(w, c->at, buf_str(&reason))
				       : driver_fail(w->driver, "%s", buf_str(&reason));
	buf_deinit(&reason);
	return is_judged ? REVIEW_PASSED : REVIEW_FAILED;
}

/* ---- a change ---- */

/* A truncate needs no comparison, and leaves no older rows. A change that comes again says nothing about the migrations since. */
static enum review_result comparison_run(struct comparison *c, struct table_record *record, const char *definition)
{
	struct sink_write *w = c->write;
	const struct sink_row *row = &w->rows[c->at];
	const int64_t lsn = (int64_t)(row->stamp.lsn & INT64_MAX);
	const bool is_truncate = sink_row_is_truncate(row);
	const bool is_latest = row->order == STAMP_NEW && (lsn >= record->lsn || is_truncate);
	if (is_truncate) reviews_forget(w, c->table);
	if (definition && !is_truncate) {
		if (!differences_query(
			    c, definition, is_latest && record->definition.n ? buf_str(&record->definition) : NULL))
			return REVIEW_FAILED;
		const enum review_result result = differences_judge(c);
		if (result != REVIEW_PASSED) return result;
	}
	if (!is_truncate) differences_note(c);
	if (!is_latest || !(definition || is_truncate)) return REVIEW_PASSED;
	return record_store(w, c->table, record, lsn, definition, is_truncate) ? REVIEW_PASSED : REVIEW_FAILED;
}

enum review_result sink_review(struct sink_write *w, const struct postgres_table *table, size_t at)
{
	struct sink_row *row = &w->rows[at];
	const struct slice header = connector_header_find(w->msgs[at].header, POSTGRES_DEFINITION_HEADER);
	struct comparison c = { w, table, review_of(w, table), at, .is_first = at == w->part_start };
	const uint64_t digest = hash_bytes(header.p, header.n, table->digest + (row->order == STAMP_NEW)) | 1;
	const bool has_new = w->planner.has_new_row;
	row->review = c.review;
	if (!sink_row_is_truncate(row) && (c.review->digests[true] == digest || c.review->digests[has_new] == digest))
		return REVIEW_PASSED;

	struct table_record record = { 0 };
	struct buf scratch = { 0 }, definition = { 0 };
	if (header.n) buf_append_slice(&definition, flow_bytes_decode(header, &scratch));
	c.review->digests[0] = c.review->digests[1] = 0;
	const enum review_result result = record_read(w, table, &record)
						  ? comparison_run(&c, &record, header.n ? buf_str(&definition) : NULL)
						  : REVIEW_FAILED;
	if (result == REVIEW_PASSED && !sink_row_is_truncate(row)) c.review->digests[has_new] = digest;
	w->postgres->lib.PQclear(c.differences);
	struct buf *owned[] = { &record.key, &record.definition, &scratch, &definition };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	return result;
}

bool sink_values_fit(const struct sink_write *w, const struct postgres_table *table, size_t at, struct buf *why)
{
	ARRAY_EACH (limit, &w->rows[at].review->limits) {
		const struct postgres_column *column = postgres_column_find(table, slice_of_str(limit->name));
		const struct slice value = column ? postgres_row_new_text(&w->planner, table, column) : SLICE_NULL;
		if (!rounding_changes(limit->rounding, value)) continue;
		buf_printf(why, "the copy would round or cut a value of the column %s", limit->name);
		return false;
	}
	return true;
}
