/* SPDX-License-Identifier: Apache-2.0 */
/* A wrong setting of PostgreSQL may show only when a flow has run for a while. An inspection finds it at once: this
 * file chooses the checks for a test or a flow, and runs them. A check that cannot run, as under the lock of a
 * migration, is a warning. */
#include "postgres_inspect.h"

#include "thebes/json_writer.h"

enum { FINDINGS_SHOWN_MAX = 3 }; /* of one check; a publication may have thousands of tables */

/* The queries name functions without their schema, so `o` has the role's path for `names`. */
static const char begin_sql[] =
	"BEGIN; SET LOCAL search_path = pg_catalog; SET LOCAL lock_timeout = '2s'; SET LOCAL jit = off";

/* clang-format off */
static const char common_views[] =
	"WITH o AS MATERIALIZED ("
	"  SELECT *, current_setting('server_version_num')::int AS version, quote_ident(current_user) AS role,"
	"    format('%s %s', extract(epoch FROM pg_postmaster_start_time()), current_database()) AS database_id"
	"  FROM json_to_record($1::json) AS o(resource text, slot text, snapshot text, key_option text, format text,"
	"    tombstones text, unknown text, sequences text, hosts int, is_unordered bool, samples jsonb,"
	"    schemas name[], is_pooled bool, recopied text, migrations text)"
	"), names AS ("
	"  SELECT DISTINCT ON (x.name) x.name, c.oid FROM o, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,"
	"    LATERAL (VALUES (n.nspname || '.' || c.relname, 0), (c.relname::text, array_position(schemas, n.nspname))) x(name, rank)"
	"  WHERE c.relkind IN ('r', 'p', 'v', 'f') AND rank IS NOT NULL ORDER BY x.name, rank, c.oid"
	")";
/* clang-format on */

/* ---- checks ---- */

static void finding_report(struct database_inspection *in, enum finding_severity severity, const char *text)
{
	if (severity > in->severity_max) severity = in->severity_max;
	if (severity == FINDING_NOTE)
		driver_log(in->driver, "%s", text);
	else if (severity == FINDING_FAILURE && in->failure.n == 0)
		buf_append_str(&in->failure, text);
	else
		driver_warn(in->driver, "%s", text);
}

/* Reports the rows from `row` on that are of one check. Returns the row behind them. */
static int findings_report(
	struct database_inspection *in, const PGresult *found, int row, enum finding_severity severity)
{
	const struct libpq *lib = &((struct postgres *)in->driver->state)->lib;
	int end = row;
	while (end < lib->PQntuples(found) &&
		strcmp(lib->PQgetvalue(found, end, 0), lib->PQgetvalue(found, row, 0)) == 0)
		end++;

	for (int i = row; i < end && severity == FINDING_SAMPLE; i++)
		driver_add_sample(in->driver, slice_of_str(lib->PQgetvalue(found, i, 1)));
	for (int i = row; i < end && i < row + FINDINGS_SHOWN_MAX && severity != FINDING_SAMPLE; i++) {
		struct buf text = { 0 };
		buf_append_str(&text, lib->PQgetvalue(found, i, 1));
		if (i + 1 == row + FINDINGS_SHOWN_MAX && i + 1 < end)
			buf_printf(&text, " (and %d more like this)", end - i - 1);
		finding_report(in, severity, buf_str(&text));
		buf_deinit(&text);
	}
	return end;
}

/* Returns the result, which the caller frees. Each query has a transaction of its own: behind a pooler, a setting that outlived
 * it would apply to the session's next client. */
static PGresult *inspection_execute(struct database_inspection *in, const char *sql)
{
	const struct postgres *p = in->driver->state;
	const char *facts = buf_str(&in->facts);
	PGresult *result = p->lib.PQexec(p->connection, begin_sql);
	if (p->lib.PQresultStatus(result) == PGRES_COMMAND_OK) {
		p->lib.PQclear(result);
		result = p->lib.PQexecParams(p->connection, sql, 1, NULL, &facts, NULL, NULL, 0);
	}
	p->lib.PQclear(p->lib.PQexec(p->connection, "ROLLBACK"));
	return result;
}

/* Returns the rows, which the caller frees, or NULL after a warning. */
static PGresult *inspection_query(struct database_inspection *in, const char *sql)
{
	const struct postgres *p = in->driver->state;
	PGresult *found = inspection_execute(in, sql);
	if (p->lib.PQresultStatus(found) == PGRES_TUPLES_OK && p->lib.PQnfields(found) == 2) return found;
	const char *reason = p->lib.PQresultErrorField(found, PG_DIAG_MESSAGE_PRIMARY);
	driver_warn(
		in->driver, "some checks could not run: %s", reason ? reason : p->lib.PQerrorMessage(p->connection));
	p->lib.PQclear(found);
	return NULL;
}

void inspection_run(
	struct database_inspection *in, const char *const views[], const struct database_check *checks, size_t count)
{
	const struct libpq *lib = &((struct postgres *)in->driver->state)->lib;
	struct buf sql = { 0 };
	ASSERT(count > 0);
	buf_append_str(&sql, common_views);
	for (; *views; views++) buf_append_str(&sql, *views);
	for (size_t i = 0; i < count; i++)
		buf_printf(&sql, " %s SELECT %zu, finding FROM (%s) f(finding)", i ? "UNION" : "", i, checks[i].sql);
	buf_append_str(&sql, " ORDER BY 1, 2");
	PGresult *found = inspection_query(in, buf_str(&sql));
	buf_deinit(&sql);

	uint64_t index;
	for (int row = 0; row < lib->PQntuples(found);) {
		if (slice_to_u64(slice_of_str(lib->PQgetvalue(found, row, 0)), &index) != OK || index >= count) break;
		row = findings_report(in, found, row, checks[index].severity);
	}
	lib->PQclear(found);
}

/* ---- the connection ---- */

static void inspect_encryption(struct database_inspection *in)
{
	const struct driver *d = in->driver;
	const struct postgres *p = d->state;
	const char *mode = connector_option(d->definition, "sslmode");
	const bool is_loopback = strncmp(p->address.host, "127.", 4) == 0 || strcmp(p->address.host, "::1") == 0;
	if (mode ? strcmp(mode, "prefer") != 0 : d->ca_file != NULL) return;
	finding_report(in, is_loopback ? FINDING_NOTE : FINDING_WARNING,
		p->lib.PQsslInUse(p->connection)
			? "the server's certificate is not verified: give --tls-ca-file, or set sslmode=verify-full"
			: "the connection has no TLS: enable ssl in PostgreSQL and give --tls-ca-file, or set "
			  "sslmode=disable");
}

static bool facts_print(struct buf *json, struct driver *d, const struct driver_inspection *request)
{
	const struct libpq *lib = &((struct postgres *)d->state)->lib;
	bool is_pooled;
	if (!postgres_find_pooler(d, &is_pooled)) return false;
	PGresult *schemas = postgres_query(d, "SELECT pg_catalog.current_schemas(false)", NULL, 1);
	if (!schemas) return false;
	json_begin(json);
	json_put_text(json, "schemas", slice_of_str(lib->PQgetvalue(schemas, 0, 0)));
	lib->PQclear(schemas);
	json_put_bool(json, "is_pooled", is_pooled);
	json_put_str(json, "resource", d->definition->resource);
	for (const struct connector_option *option = d->definition->kind->options; option->name; option++) {
		const char *value = connector_option(d->definition, option->name);
		if (!value && strcmp(option->name, "slot") == 0) value = d->id;
		if (value && value[0])
			json_put_str(json, strcmp(option->name, "key") == 0 ? "key_option" : option->name, value);
	}
	if (request->table.n) json_put_text(json, "recopied", request->table);
	json_put_u64(json, "hosts", d->definition->host_count);
	json_put_bool(json, "is_unordered", request->is_unordered);
	if (request->samples.n) json_put_raw(json, "samples", request->samples);
	json_end_object(json);
	return true;
}

/* ---- the sides ---- */

static void inspect_source(struct database_inspection *in)
{
	inspect_server_of_source(in);
	inspect_publication(in);
	inspect_standbys(in);
}

static bool options_are_of_sink(const struct driver *d)
{
	const char *key = connector_option(d->definition, "key");
	return (key && key[0]) || postgres_option_is(d, "format", "changes") ||
	       postgres_option_is(d, "tombstones", "delete") || postgres_option_is(d, "sequences", "advance");
}

/* The resource of a test may be meant for either side. A name that both have means the publication, unless it comes with
 * the options of a sink. Without a resource, a database that has no publication is probably no source. */
static bool inspect_resource(struct database_inspection *in)
{
	enum { VERSION, WAL_LEVEL, PUBLICATION, TABLE, HAS_PUBLICATIONS, COLUMNS };
	struct driver *d = in->driver;
	const struct libpq *lib = &((struct postgres *)d->state)->lib;
	const char *resource = d->definition->resource;
	struct buf sql = { 0 };
	buf_printf(&sql, "%s %s", common_views,
		"SELECT current_setting('server_version'), current_setting('wal_level'), "
		"(SELECT 'publication' FROM pg_publication WHERE pubname::text = resource), "
		"(SELECT 'table' FROM names WHERE name = resource), EXISTS (SELECT FROM pg_publication) FROM o");
	PGresult *found = inspection_execute(in, buf_str(&sql));
	buf_deinit(&sql);
	if (lib->PQntuples(found) != 1 || lib->PQnfields(found) != COLUMNS)
		return postgres_fail(d, "PostgreSQL", found);

	driver_log(d, "PostgreSQL %s, wal_level %s", lib->PQgetvalue(found, 0, VERSION),
		lib->PQgetvalue(found, 0, WAL_LEVEL));
	for (int i = PUBLICATION; i <= TABLE; i++)
		if (lib->PQgetvalue(found, 0, i)[0])
			driver_log(d, "%s %s exists", lib->PQgetvalue(found, 0, i), resource);
	const bool is_publication = lib->PQgetvalue(found, 0, PUBLICATION)[0],
		   is_table = lib->PQgetvalue(found, 0, TABLE)[0];
	const bool has_publications = lib->PQgetvalue(found, 0, HAS_PUBLICATIONS)[0] == 't';
	lib->PQclear(found);

	if (!resource[0]) {
		in->severity_max = has_publications ? FINDING_WARNING : FINDING_NOTE;
		inspect_server_of_source(in);
		inspect_standbys(in);
	} else if (is_table && (!is_publication || options_are_of_sink(d))) {
		inspect_sink(in);
	} else if (is_publication) {
		inspect_source(in);
	} else {
		return driver_fail(d, "there is no table or publication %s", resource);
	}
	return true;
}

bool postgres_inspect(struct driver *d, const struct driver_inspection *request)
{
	struct database_inspection in = { .driver = d, .severity_max = FINDING_FAILURE };
	bool has_passed = true;
	if (!facts_print(&in.facts, d, request)) return false;
	if (request->table.n)
		inspect_recopy(&in);
	else if (request->side == CONNECTOR_SOURCE)
		inspect_source(&in);
	else if (request->side == CONNECTOR_SINK)
		inspect_sink(&in);
	else
		has_passed = inspect_resource(&in);
	if (!request->table.n) inspect_encryption(&in);

	/* A standby that could not be resolved has left its reason, which is not that of the test. */
	if (has_passed) driver_forget_failure(d);
	if (in.failure.n) has_passed = driver_fail(d, "%s", buf_str(&in.failure));
	buf_deinit(&in.facts);
	buf_deinit(&in.failure);
	return has_passed;
}
