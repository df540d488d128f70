/* SPDX-License-Identifier: Apache-2.0 */
/* The statements of a sink depend on the columns and keys of its tables, which may change at any time. So each write
 * reads the definitions of a part's tables with one query, and plans its rows from them. */
#include "postgres_sink.h"

#include "thebes/base/values.h"

enum {
	FOUND_NUMBER, /* of the name in the parameter, from 1 */
	FOUND_TABLE,
	FOUND_IS_ORDINARY,
	FOUND_CAN_TRUNCATE,
	FOUND_IS_REFERENCED,
	FOUND_HAS_INSERT_TRIGGER,
	FOUND_LACKS_POLICY,
	FOUND_CASCADES,
	FOUND_HAS_RULES,
	FOUND_OID,
	FOUND_POLICY_ADVICE,
	FOUND_NAME,
	FOUND_QUOTED,
	FOUND_TYPE,
	FOUND_OUTPUT, /* the type's function, which a domain has from its base */
	FOUND_IS_DOMAIN,
	FOUND_IS_GENERATED,
	FOUND_IS_IDENTITY,
	FOUND_IS_UNIQUE,
	FOUND_IS_REQUIRED,
	FOUND_IS_KEY,
	FOUND_GENERATION,
	FOUND_FEEDS_KEY,
	FOUND_TYPE_ID,
	FOUND_COUNT,
};

/* $1 has the names with commas, in hex: a name that the database's encoding lacks must not fail the query. $2 is the
 * option `key`. Before version 15 only the tree of an expression shows the columns that it reads. */
/* clang-format off */
static const char describe_sql[] =
	"WITH named AS ("
	"  SELECT DISTINCT ON (1) pg_catalog.array_position(pg_catalog.string_to_array($1, ','), h.name) AS number, c.oid,"
	"    c.relkind, pg_catalog.format('%I.%I', n.nspname, c.relname) AS quoted"
	"  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace,"
	"    LATERAL (VALUES (n.nspname || '.' || c.relname, true), (c.relname::text, false)) x(name, has_schema),"
	"    LATERAL (SELECT pg_catalog.encode(pg_catalog.convert_to(x.name, CASE pg_catalog.getdatabaseencoding()"
	"      WHEN 'SQL_ASCII' THEN 'SQL_ASCII' ELSE 'UTF8' END), 'hex')) h(name)"
	"  WHERE c.relkind IN ('r', 'p', 'v', 'f') AND n.nspname NOT IN ('pg_catalog', 'information_schema') AND"
	"    CASE WHEN h.name = ANY (pg_catalog.string_to_array($1, ','))"
	"      THEN x.has_schema OR pg_catalog.pg_table_is_visible(c.oid) END"
	"  ORDER BY 1, c.oid"
	"), tables AS MATERIALIZED ("
	"  SELECT t.*, t.relkind IN ('r', 'p') AND pg_catalog.has_table_privilege(t.oid, 'TRUNCATE') AS can_truncate,"
	"    t.oid IN (SELECT confrelid FROM pg_catalog.pg_constraint) AS is_referenced,"
	"    (SELECT pg_catalog.string_agg(conrelid::text, ',') FROM pg_catalog.pg_constraint WHERE confrelid = t.oid AND"
	"      confdeltype IN ('c', 'n', 'd') AND"
	"      pg_catalog.current_setting('session_replication_role') <> 'replica') AS cascades,"
	"    EXISTS (SELECT FROM pg_catalog.pg_trigger g WHERE g.tgrelid = t.oid AND g.tgtype & 7 = 7) AS has_trigger,"
	"    EXISTS (SELECT FROM pg_catalog.pg_rewrite WHERE ev_class = t.oid AND ev_type IN ('2', '3')) AS has_rules,"
	"    pg_catalog.row_security_active(t.oid) AND NOT EXISTS ("
	"      SELECT FROM pg_catalog.pg_policy p, pg_catalog.unnest(p.polroles) r WHERE p.polrelid = t.oid AND"
	"      p.polpermissive AND p.polcmd IN ('a', '*') AND"
	"      CASE r WHEN 0 THEN true ELSE pg_catalog.pg_has_role(r, 'USAGE') END) AS lacks_policy,"
	"    " SINK_POLICY_ADVICE_SQL " AS policy_advice,"
	"    (SELECT (i.indkey::int2[])[0:i.indnkeyatts - 1] FROM pg_catalog.pg_index i WHERE i.indrelid = t.oid AND"
	"      (i.indisreplident OR i.indisprimary) AND i.indimmediate AND NOT i.indisexclusion"
	"      ORDER BY i.indisreplident DESC LIMIT 1) AS key,"
	"    ARRAY(SELECT i.indkey[0] FROM pg_catalog.pg_index i WHERE i.indrelid = t.oid AND i.indisunique AND"
	"      i.indnkeyatts = 1 AND i.indpred IS NULL) AS uniques"
	"  FROM named t"
	"), keyed AS MATERIALIZED ("
	"  SELECT t.*, (SELECT pg_catalog.string_agg(adbin::text, '') FROM pg_catalog.pg_attrdef"
	"    JOIN pg_catalog.pg_attribute ON attrelid = adrelid AND attnum = adnum WHERE adrelid = t.oid AND"
	"    attgenerated <> '' AND CASE $2 WHEN '' THEN attnum = ANY (t.key)"
	"      ELSE attname::text = ANY (pg_catalog.string_to_array($2, ',')) END) AS key_trees"
	"  FROM tables t"
	") "
	"SELECT t.number, t.quoted, t.relkind = 'r', t.can_truncate, t.is_referenced, t.has_trigger, t.lacks_policy,"
	"  t.cascades, t.has_rules, t.oid, t.policy_advice,"
	"  a.attname, pg_catalog.quote_ident(a.attname), pg_catalog.format_type(a.atttypid, a.atttypmod), y.typoutput,"
	"  y.typtype = 'd', a.attgenerated <> '', a.attidentity = 'a', a.attnum = ANY (t.uniques),"
	"  (a.attnotnull OR y.typtype = 'd') AND NOT a.atthasdef AND a.attidentity = '', a.attnum = ANY (t.key),"
	"  (SELECT pg_catalog.pg_get_expr(adbin, adrelid) FROM pg_catalog.pg_attrdef WHERE a.attgenerated <> '' AND"
	"    adrelid = t.oid AND adnum = a.attnum),"
	"  t.key_trees LIKE '%:varattno ' || a.attnum || ' %', pg_catalog.concat(a.atttypid, ':', a.atttypmod) "
	"FROM keyed t JOIN pg_catalog.pg_attribute a ON a.attrelid = t.oid AND a.attnum > 0 AND NOT a.attisdropped"
	"  JOIN pg_catalog.pg_type y ON y.oid = a.atttypid "
	"ORDER BY t.number";
/* clang-format on */

/* A table as messages name it. */
struct target {
	struct slice name;           /* borrowed */
	struct postgres_table table; /* without columns: it does not exist */
	const char *failure;         /* why the flow cannot use it */
	bool lacks_policy;
	const char *cascades; /* borrowed: the OIDs of the tables that a delete changes, with commas */
};
struct targets {
	struct target all[SINK_TABLES_MAX];
	size_t count;
	struct map by_name;
};

static struct slice target_name(const void *item) { return ((const struct target *)item)->name; }
static struct slice row_key(const void *item) { return map_key_u64(&((const struct sink_row *)item)->plan.key_hash); }

static const char *planner_keep(struct postgres_planner *planner, const struct buf *text)
{
	return arena_strndup(&planner->memory, text->p, text->n);
}

/* ---- tables ---- */

/* Adds the tables of the messages from `at` on while there is room. Returns the index behind those messages. */
static size_t targets_collect(struct targets *targets, const struct sink_write *w, size_t at)
{
	for (; at < w->count; at++) {
		const struct slice name = connector_resource(w->driver->definition, &w->msgs[at]);
		if (map_get(&targets->by_name, name)) continue;
		if (targets->count == SINK_TABLES_MAX) break;
		targets->all[targets->count] = (struct target) { .name = name };
		(void)map_put(&targets->by_name, &targets->all[targets->count++]);
	}
	return at;
}

static const char *found_text(const struct sink_write *w, int row, int column)
{
	return w->postgres->lib.PQgetvalue(w->described, row, column);
}

static bool found_flag(const struct sink_write *w, int row, int column) { return found_text(w, row, column)[0] == 't'; }

static struct postgres_column column_describe(const struct sink_write *w, int row)
{
	static const char *const outputs[] = {
		[BASE_JSON] = "json_out", [BASE_JSONB] = "jsonb_out", [BASE_BYTEA] = "byteaout"
	};
	struct postgres_column column = { .name = slice_of_str(found_text(w, row, FOUND_NAME)),
		.quoted = found_text(w, row, FOUND_QUOTED),
		.type = found_text(w, row, FOUND_TYPE),
		.time_type = postgres_time_type_of(found_text(w, row, FOUND_TYPE), found_text(w, row, FOUND_OUTPUT)),
		.type_id = found_text(w, row, FOUND_TYPE_ID),
		.is_domain = found_flag(w, row, FOUND_IS_DOMAIN),
		.is_generated = found_flag(w, row, FOUND_IS_GENERATED),
		.is_identity = found_flag(w, row, FOUND_IS_IDENTITY),
		.is_unique = found_flag(w, row, FOUND_IS_UNIQUE),
		.is_required = found_flag(w, row, FOUND_IS_REQUIRED),
		.is_key = w->planner.takes_changes && found_flag(w, row, FOUND_IS_KEY),
		.feeds_key = found_flag(w, row, FOUND_FEEDS_KEY) };
	if (column.is_generated) column.generation = found_text(w, row, FOUND_GENERATION);
	for (enum postgres_base_type base = BASE_JSON; base <= BASE_BYTEA; base++)
		if (strcmp(found_text(w, row, FOUND_OUTPUT), outputs[base]) == 0) column.base = base;
	return column;
}

static bool targets_describe(struct targets *targets, struct sink_write *w)
{
	const char *key = connector_option(w->driver->definition, "key");
	struct buf names = { 0 };
	for (size_t i = 0; i < targets->count; i++) {
		if (i) buf_append_byte(&names, ',');
		hex_encode(&names, targets->all[i].name);
	}
	w->described = postgres_query_with(
		w->driver, describe_sql, 2, (const char *[]) { buf_str(&names), key ? key : "" }, FOUND_COUNT);
	buf_deinit(&names);
	if (!w->described) return false;
	const int count = w->postgres->lib.PQntuples(w->described);
	struct postgres_column *columns = arena_alloc(&w->planner.memory, ((size_t)count + 1) * sizeof *columns);
	for (int row = 0; row < count; row++) {
		uint64_t number;
		if (slice_to_u64(slice_of_str(found_text(w, row, FOUND_NUMBER)), &number) != OK || number == 0 ||
			number > targets->count)
			return driver_fail(w->driver, "PostgreSQL: an unexpected answer");
		struct target *target = &targets->all[number - 1];
		if (target->table.column_count == 0)
			target->table = (struct postgres_table) { .quoted = found_text(w, row, FOUND_TABLE),
				.columns = columns + row,
				.is_ordinary = found_flag(w, row, FOUND_IS_ORDINARY),
				.can_truncate = found_flag(w, row, FOUND_CAN_TRUNCATE),
				.is_referenced = found_flag(w, row, FOUND_IS_REFERENCED),
				.has_insert_trigger = found_flag(w, row, FOUND_HAS_INSERT_TRIGGER),
				.has_rules = found_flag(w, row, FOUND_HAS_RULES),
				.oid = found_text(w, row, FOUND_OID) };
		target->lacks_policy = found_flag(w, row, FOUND_LACKS_POLICY);
		target->cascades = found_text(w, row, FOUND_CASCADES);
		if (w->planner.takes_changes && found_text(w, row, FOUND_POLICY_ADVICE)[0])
			target->table.policy_advice = found_text(w, row, FOUND_POLICY_ADVICE);
		for (int field = FOUND_OID; field < FOUND_COUNT; field++) {
			const char *text = found_text(w, row, field);
			target->table.digest = hash_bytes(text, strlen(text), target->table.digest);
		}
		target->table.column_count++;
		columns[row] = column_describe(w, row);
	}
	return true;
}

static bool table_has_key(const struct postgres_table *table)
{
	for (size_t i = 0; i < table->column_count; i++)
		if (table->columns[i].is_key) return true;
	return false;
}

/* Returns false with a reason if the flow cannot use the table. */
static bool target_prepare(struct target *target, const struct sink_write *w, struct buf *why)
{
	const char *key = connector_option(w->driver->definition, "key");
	struct postgres_table *table = &target->table;
	if (table->column_count == 0) {
		buf_printf(why, "there is no table %.*s", SLICE_FMT(target->name));
		return false;
	}
	const char *dot = strrchr(table->quoted, '.');
	postgres_table_sort(table);
	if (key && key[0] && !postgres_table_set_key(table, slice_of_str(key), why)) return false;
	if (dot && strcmp(dot + 1, POSTGRES_PROGRESS_TABLE) == 0)
		buf_printf(why, "table %s takes no messages", table->quoted);
	else if (target->lacks_policy && table->policy_advice)
		buf_printf(why, "table %s has row security, and no policy lets the role insert. Run in the copy: %s",
			table->quoted, table->policy_advice);
	else if (target->lacks_policy)
		buf_printf(why, "table %s has row security, and no policy lets the role insert", table->quoted);
	else if (w->planner.takes_changes && !w->progress.is_kept && !table_has_key(table))
		buf_printf(why, "table %s has no primary key, so a repeat would double its rows. Add one, or run: %s",
			table->quoted, SINK_PROGRESS_ADVICE);
	return why->n == 0;
}

/* ---- rows ---- */

/* Returns true if SCHEMA.TABLE of the origin has the name of the sink's TABLE or SCHEMA.TABLE, in any schema. */
static bool origin_has_name(struct slice origin, struct slice name)
{
	name = slice_from(name, (size_t)(slice_find(name, '.') + 1));
	return slice_eq(slice_from(origin, (size_t)(slice_find(origin, '.') + 1)), name);
}

/* Returns true if no other table of the publication is likely to have this target. */
static bool origin_is_evident(const struct sink_write *w, const struct target *target, size_t at)
{
	if (w->driver->definition->is_computed) return !w->planner.is_name_ambiguous;
	return (origin_has_name(buf_slice(&w->planner.origin_table), target->name) && !w->planner.is_name_ambiguous) ||
	       !connector_header_find(w->msgs[at].header, POSTGRES_SEVERAL_HEADER).n;
}

/* A table is the copy of one table: that of its first change. Without a record of that, the origin must be evident. A computed
 * table keeps an origin that is attached or detached. Returns false with a reason if the change that was just planned is of
 * another table. */
static bool target_admit_origin(struct sink_write *w, const struct target *target, size_t at, struct buf *why)
{
	const struct slice origin = buf_slice(&w->planner.origin_table);
	if (!origin.n) return true;
	const uint64_t target_hash = hash_bytes(target->name.p, target->name.n, 0);
	const struct table_copy *own = table_copies_find(&w->progress.copies, target_hash);
	if (!own && (w->progress.is_kept || origin_is_evident(w, target, at))) {
		table_copies_add(
			&w->progress.copies, (struct table_copy) { target_hash, w->planner.table_hash, origin, false });
		return true;
	}
	if (own && slice_eq(origin, own->origin)) return true;
	if (own && w->driver->definition->is_computed && own->table_hash == w->planner.table_hash) return true;
	w->has_rival_origins = own && !own->is_stored;
	buf_clear(why);
	buf_printf(why, "table %s gets a change of ", target->table.quoted);
	buf_append_clean(why, slice_first(origin, 200));
	if (own) {
		buf_append_str(why, " after those of ");
		buf_append_clean(why, slice_first(own->origin, 200));
		buf_append_str(why, ". Choose one table with --where, or write to {payload.schema}.{payload.table}. "
				    "If the origin was renamed, delete the flow's row in " POSTGRES_PROGRESS_TABLE);
	} else {
		buf_append_str(why, ". Leave that table out with --where. If it is the origin of this one, "
				    "run: " SINK_PROGRESS_ADVICE);
	}
	return false;
}

/* Returns false with a reason if the planned change of a source may harm the copy. A restored snapshot continues at its saved
 * cursor, so it sends the later rows again, and leaves out their deletes. */
static bool target_admit_change(const struct sink_write *w, const struct target *target, size_t at, struct buf *why)
{
	const struct sink_row *row = &w->rows[at];
	if (!row->plan.statement || !w->planner.origin_table.n) return true;
	if (row->plan.statement->is_swallowed)
		buf_printf(why, SINK_POLICY_PROBLEM, target->table.quoted, target->table.policy_advice);
	else if (row->is_forked && row->plan.is_read)
		buf_printf(why,
			"the snapshot continues after a restore, so table %s may get rows twice or keep deleted ones. "
			"Delete the flow's row in " POSTGRES_PROGRESS_TABLE ", and then copy the tables once more",
			target->table.quoted);
	return why->n == 0;
}

/* Why the part ends before a row. */
struct obstacle {
	enum review_result result;
	const char *reason; /* the flow waits once the row is the first of a part; in the planner's memory */
	bool is_refusal;    /* of a change */
	bool is_of_policy;  /* row security is the reason */
};

/* Returns true if the message that was just planned is a whole change of a source. */
static bool row_is_of_source(struct sink_write *w, size_t at, bool is_planned)
{
	if (!w->planner.origin_table.n) return false;
	return is_planned || w->planner.is_incomplete ||
	       postgres_row_origin(&w->planner, &w->msgs[at]) == ORIGIN_SOURCE;
}

/* Reviews the table for the change of a source that was just planned, and plans it again if the review may have changed that. */
static enum review_result row_review(
	struct sink_write *w, struct postgres_table *table, size_t at, bool *is_planned, struct buf *why)
{
	struct sink_row *row = &w->rows[at];
	const enum review_result result = sink_review(w, table, at);
	if (result != REVIEW_PASSED) return result;
	/* Only the record of progress keeps a repeat from colliding with its own row. */
	const bool has_loose_key = row->review->has_loose_key && row->order == STAMP_NEW;
	if (*is_planned && (has_loose_key != table->has_loose_key || row->review->limits.count)) {
		table->has_loose_key = has_loose_key;
		*is_planned = postgres_row_plan(&w->planner, table, &w->msgs[at], &row->plan, why) &&
			      sink_values_fit(w, table, at, why);
		if (!*is_planned) row->plan.statement = NULL;
	}
	return REVIEW_PASSED;
}

static struct obstacle row_refuse(struct sink_write *w, size_t at, const char *reason)
{
	if (w->msgs[at].is_needed) return (struct obstacle) { .reason = reason, .is_refusal = true };
	w->rows[at].failure = reason;
	return (struct obstacle) { 0 };
}

/* Plans the row, or makes it a dead letter. The flow must wait instead if its own table is unusable, or a copy differs from
 * its origin. */
static struct obstacle row_plan(struct sink_write *w, struct target *target, size_t at, struct buf *why)
{
	struct sink_row *row = &w->rows[at];
	buf_clear(why);
	if (!target->failure) {
		bool is_planned = postgres_row_plan(&w->planner, &target->table, &w->msgs[at], &row->plan, why);
		if (!target_admit_origin(w, target, at, why))
			return (struct obstacle) { .reason = planner_keep(&w->planner, why) };
		const enum review_result result = row_is_of_source(w, at, is_planned)
							  ? row_review(w, &target->table, at, &is_planned, why)
							  : REVIEW_PASSED;
		if (result != REVIEW_PASSED) return (struct obstacle) { .result = result };
		if (!target_admit_change(w, target, at, why))
			return (struct obstacle) { .reason = planner_keep(&w->planner, why),
				.is_of_policy = row->plan.statement->is_swallowed };
		if (!is_planned && row->review && sink_row_is_needed(w, at))
			return (struct obstacle) { .reason = planner_keep(&w->planner, why), .is_refusal = true };
		if (row->plan.statement && row->order == STAMP_LATE && !table_has_key(&target->table)) {
			row->plan.statement = NULL;
			row->failure = "it comes behind later changes of its source, and the table has no key. Resend "
				       "it unless it is a repeat";
		}
		if (w->planner.is_incomplete) return row_refuse(w, at, planner_keep(&w->planner, why));
		if (is_planned) return (struct obstacle) { 0 };
	}
	const char *failure = target->failure ? target->failure : planner_keep(&w->planner, why);
	const enum postgres_origin origin = postgres_row_origin(&w->planner, &w->msgs[at]);
	if (origin == ORIGIN_SOURCE && target->table.column_count == 0 && w->driver->definition->is_computed) {
		buf_append_str(why, failure);
		if (!sink_find_renamed(w, at, target->name, why)) return (struct obstacle) { .result = REVIEW_FAILED };
		failure = planner_keep(&w->planner, why);
	}
	if (origin == ORIGIN_SOURCE || (target->failure && !w->driver->definition->is_computed))
		return (struct obstacle) { .reason = failure, .is_of_policy = target->failure && target->lacks_policy };
	return origin == ORIGIN_OTHER ? row_refuse(w, at, failure) : (struct obstacle) { 0 };
}

/* Returns true if the truncates from `first` to `end` include all tables with these OIDs. */
static bool truncates_cover(const struct sink_write *w, size_t first, size_t end, struct slice oids)
{
	for (struct slice oid; value_next_item(&oids, &oid);) {
		size_t at = first;
		while (at < end && !slice_eq_str(oid, w->rows[at].plan.statement->shape->table->oid)) at++;
		if (at == end) return false;
	}
	return true;
}

/* Lowers *end to the first neighbouring truncates of a source whose ON DELETE actions would reach a table beyond them.
 * Returns the reason, or NULL. */
static const char *rows_find_cascade(
	struct sink_write *w, const struct targets *targets, size_t first, size_t *end, struct buf *why)
{
	for (size_t at = first, run = first, run_end = first; at < *end; at++) {
		if (!sink_row_is_truncate(&w->rows[at])) continue;
		if (at >= run_end)
			for (run = run_end = at; run_end < *end && sink_row_is_truncate(&w->rows[run_end]);) run_end++;
		const struct target *target =
			map_get(&targets->by_name, connector_resource(w->driver->definition, &w->msgs[at]));
		if (truncates_cover(w, run, run_end, slice_of_str(target->cascades))) continue;
		buf_clear(why);
		postgres_row_print_origin(why, &w->planner, &w->msgs[at]);
		if (why->n == 0) continue;
		buf_clear(why);
		buf_printf(why, "a truncate of table %s would change other tables by ON DELETE. " SINK_REPLICA_ADVICE,
			target->table.quoted);
		*end = run;
		return planner_keep(&w->planner, why);
	}
	return NULL;
}

/* Lowers *end to the first row for which the flow must wait, so that the earlier ones are written. They may need a column
 * that must be renamed for the later ones. The truncates just before that row wait too, as they may belong to it. If the
 * first changes for a table are of several tables, all wait. */
static bool rows_plan(struct sink_write *w, const struct targets *targets, size_t first, size_t *end, struct buf *why)
{
	struct map last_by_key;
	struct obstacle obstacle = { 0 };
	map_init(&last_by_key, 0, row_key);
	for (size_t at = first; at < *end; at++) {
		struct sink_row *row = &w->rows[at];
		const struct slice name = connector_resource(w->driver->definition, &w->msgs[at]);
		row->same_key_end = 0;
		row->is_forked |= at > 0 && row[-1].is_forked;
		if (row->is_applied || row->failure || sink_change_is_replaced(w, at)) continue;
		obstacle = row_plan(w, map_get(&targets->by_name, name), at, why);
		if (obstacle.reason || obstacle.result != REVIEW_PASSED) *end = at;
		if (sink_row_is_truncate(row)) row->is_forked = false;
		if (!row->plan.statement || row->plan.statement->shape->action != ACTION_UPSERT) continue;
		const struct sink_row *last = map_put(&last_by_key, row);
		if (last) row->same_key_end = (size_t)(last - w->rows) + 1;
	}
	map_deinit(&last_by_key);
	if (obstacle.result == REVIEW_FAILED) return false;
	if (obstacle.reason && sink_row_is_truncate(&w->rows[*end]))
		while (*end > first && sink_row_is_truncate(&w->rows[*end - 1])) --*end;
	const char *cascade = rows_find_cascade(w, targets, first, end, why);
	if (cascade) obstacle = (struct obstacle) { .reason = cascade };
	if (w->has_rival_origins) *end = first;
	if (!obstacle.reason || *end > first) return true;
	if (obstacle.is_of_policy) driver_note_trouble(w->driver, FLOW_TROUBLE_COPY_ROW_SECURITY);
	return obstacle.is_refusal ? sink_refusal_wait(w, first, obstacle.reason)
				   : driver_fail(w->driver, "%s", obstacle.reason);
}

bool sink_part_plan(struct sink_write *w)
{
	struct buf why = { 0 };
	postgres_planner_init(&w->planner);
	w->planner.takes_changes = postgres_option_is(w->driver, "format", "changes");
	w->planner.ignores_unknown = postgres_option_is(w->driver, "unknown", "ignore");
	w->planner.deletes_tombstones = postgres_option_is(w->driver, "tombstones", "delete");
	struct targets *targets = arena_alloc(&w->planner.memory, sizeof *targets);
	targets->count = 0;
	map_init(&targets->by_name, 0, target_name);
	w->part_end = targets_collect(targets, w, w->part_start);
	bool is_planned = targets_describe(targets, w);
	for (struct target *target = targets->all; is_planned && target < targets->all + targets->count; target++) {
		buf_clear(&why);
		if (!target_prepare(target, w, &why)) target->failure = planner_keep(&w->planner, &why);
	}

	struct postgres_table *numbered[SINK_TABLES_MAX];
	size_t numbered_count = 0;
	for (size_t i = 0; is_planned && i < targets->count; i++)
		if (!targets->all[i].failure && postgres_option_is(w->driver, "sequences", "advance"))
			numbered[numbered_count++] = &targets->all[i].table;
	is_planned = is_planned && sink_sequences_find(w, numbered, numbered_count) &&
		     rows_plan(w, targets, w->part_start, &w->part_end, &why) &&
		     sink_sequences_advance(w, numbered, numbered_count);
	map_deinit(&targets->by_name);
	buf_deinit(&why);
	return is_planned;
}

void sink_part_deinit(struct sink_write *w)
{
	postgres_planner_deinit(&w->planner);
	w->postgres->lib.PQclear(w->described);
	w->described = NULL;
}
