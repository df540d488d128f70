/* SPDX-License-Identifier: Apache-2.0 */
/* What a PostgreSQL connector accepts, and its connection. libpq gets a numeric address that the operator allows, and a value
 * for each parameter that would otherwise name a file in the home directory. A worker's environment is empty. */
#include "postgres.h"

#include <stdio.h>

#include "thebes/tls_system.h"

#define NO_FILE "/nonexistent/file"
/* The text of values must not depend on the server's settings. */
#define SOURCE_SETTINGS                                                                                                \
	"-c DateStyle=ISO -c TimeZone=UTC -c IntervalStyle=iso_8601 -c extra_float_digits=3 -c bytea_output=hex"
/* A snapshot is one long transaction. A policy must neither hide rows from it nor run its owner's code as our role. */
#define READER_SETTINGS                                                                                                \
	SOURCE_SETTINGS " -c statement_timeout=0 -c idle_in_transaction_session_timeout=0 -c lock_timeout=10s "        \
			"-c jit=off -c row_security=off"

#define SYMBOL(name) { #name, offsetof(struct libpq, name) },
static const struct driver_symbol postgres_symbols[] = { LIBPQ_FUNCTIONS(SYMBOL) };
#undef SYMBOL
static const struct driver_library postgres_library = { "libpq.so.5", "libpq5", postgres_symbols,
	COUNT_OF(postgres_symbols) };

static struct slice text_first_line(const char *text) { return slice_of(text, strcspn(text, "\n")); }

bool postgres_fail_on(struct driver *d, PGconn *connection, const char *what, PGresult *result)
{
	struct postgres *p = d->state;
	const char *text = p->lib.PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	if (!text) text = p->lib.PQerrorMessage(connection);
	(void)driver_fail(d, "%s: %.*s", what, SLICE_FMT(text_first_line(text[0] ? text : "an unexpected answer")));
	p->lib.PQclear(result);
	return false;
}

bool postgres_fail(struct driver *d, const char *what, PGresult *result)
{
	const struct postgres *p = d->state;
	return postgres_fail_on(d, p->connection, what, result);
}

PGresult *postgres_query(struct driver *d, const char *sql, const char *parameter, int column_count)
{
	struct postgres *p = d->state;
	PGresult *result = parameter ? p->lib.PQexecParams(p->connection, sql, 1, NULL, &parameter, NULL, NULL, 0)
				     : p->lib.PQexec(p->connection, sql);
	if (p->lib.PQresultStatus(result) == PGRES_TUPLES_OK && p->lib.PQnfields(result) >= column_count) return result;
	(void)postgres_fail(d, "PostgreSQL", result);
	return NULL;
}

static void postgres_on_notice(void *context, const char *text)
{
	driver_log(context, "%.*s", SLICE_FMT(text_first_line(text)));
}

enum { PARAMETERS_MAX = 24 };
/* For libpq: both lists end with NULL. */
struct postgres_parameters {
	const char *names[PARAMETERS_MAX], *values[PARAMETERS_MAX];
	char port[8], seconds[8];
};

static void postgres_parameters_init(struct postgres_parameters *out, const struct driver *d, bool is_second)
{
	const struct postgres *p = d->state;
	const struct connector_definition *definition = d->definition;
	const bool is_source = definition->role == CONNECTOR_SOURCE;
	const char *mode = connector_option(definition, "sslmode"), *authorities = d->ca_file;
	*out = (struct postgres_parameters) { 0 };
	if (!mode) mode = d->ca_file ? "verify-full" : "prefer";
	if (!authorities) authorities = strncmp(mode, "verify", 6) == 0 ? tls_system_file() : NO_FILE;
	(void)snprintf(out->port, sizeof out->port, "%u", p->address.port);
	(void)snprintf(out->seconds, sizeof out->seconds, "%d", DRIVER_CONNECT_S);
	const char *const parameters[][2] = {
		{ "host", p->host },
		{ "hostaddr", p->address.host },
		{ "port", out->port },
		{ "user", definition->user },
		{ "password", definition->secret },
		{ "dbname", definition->path },
		{ "passfile", NO_FILE },
		{ "sslmode", mode },
		{ "sslrootcert", authorities },
		{ "sslcert", d->cert_file ? d->cert_file : NO_FILE },
		{ "sslkey", d->key_file ? d->key_file : NO_FILE },
		{ "sslcrl", NO_FILE },
		{ "gssencmode", "disable" },
		{ "client_encoding", "UTF8" },
		{ "application_name", "thebes" },
		{ "connect_timeout", out->seconds },
		{ "keepalives_idle", out->seconds },
		{ "keepalives_interval", out->seconds },
		{ "tcp_user_timeout", "30000" },
		{ "target_session_attrs", definition->host_count > 1 ? "primary" : "any" },
		{ "replication", is_source && !is_second ? "database" : "" },
		{ "options", is_second   ? READER_SETTINGS
			     : is_source ? SOURCE_SETTINGS
					 : "" },
	};
	_Static_assert(COUNT_OF(parameters) < PARAMETERS_MAX, "NULL follows");
	for (size_t i = 0; i < COUNT_OF(parameters); i++)
		out->names[i] = parameters[i][0], out->values[i] = parameters[i][1];
}

static PGconn *postgres_dial(struct driver *d, bool is_second)
{
	const struct postgres *p = d->state;
	struct postgres_parameters all;
	postgres_parameters_init(&all, d, is_second);
	/* false: the database's name is only a name */
	PGconn *connection = p->lib.PQconnectdbParams(all.names, all.values, false);
	(void)p->lib.PQsetNoticeProcessor(connection, postgres_on_notice, d);
	return connection;
}

PGconn *postgres_dial_again(struct driver *d) { return postgres_dial(d, true); }

bool postgres_refuses_logins(struct driver *d)
{
	const struct postgres *p = d->state;
	struct postgres_parameters all;
	postgres_parameters_init(&all, d, true);
	return p->lib.PQpingParams(all.names, all.values, false) == PQPING_REJECT;
}

bool postgres_connect(struct driver *d)
{
	struct postgres *p = d->state;
	struct buf errors = { 0 };
	for (size_t i = 0; i < d->definition->host_count && !p->connection; i++) {
		const struct connector_host *host = &d->definition->hosts[i];
		struct io_addr addresses[NET_ADDRS_MAX];
		unsigned count = driver_resolve(d, host->name, host->port, addresses);
		for (unsigned k = 0; k < count && !p->connection; k++) {
			p->host = host->name;
			p->address = addresses[k];
			PGconn *attempt = postgres_dial(d, false);
			if (p->lib.PQstatus(attempt) == CONNECTION_OK) {
				p->connection = attempt;
				break;
			}
			buf_printf(&errors, "%s%.*s", errors.n ? "; " : "",
				SLICE_FMT(text_first_line(p->lib.PQerrorMessage(attempt))));
			p->lib.PQfinish(attempt);
		}
	}
	if (!p->connection) (void)driver_fail(d, "%s", buf_str(&errors));
	buf_deinit(&errors);
	return p->connection != NULL;
}

static bool postgres_test_publication(struct driver *d)
{
	static const char sql[] = "SELECT 1 FROM pg_catalog.pg_publication_tables WHERE pubname::text = $1 UNION ALL "
				  "SELECT 1 FROM pg_catalog.pg_publication_rel JOIN pg_catalog.pg_publication p "
				  "ON p.oid = prpubid WHERE pubname::text = $1 LIMIT 1";
	const struct postgres *p = d->state;
	const char *name = d->definition->resource;
	PGresult *result = postgres_query(d, sql, name, 1);
	if (!result) return false;
	const bool has_tables = p->lib.PQntuples(result) > 0;
	p->lib.PQclear(result);
	return has_tables ||
	       driver_fail(
		       d, "the publication %s has no tables: run ALTER PUBLICATION \"%s\" ADD TABLE ...", name, name);
}

/* A right on some columns may be enough for the messages. */
static bool postgres_test_rights(struct driver *d, bool updates, bool deletes)
{
	static const char sql[] = "SELECT pg_catalog.has_schema_privilege(n.oid, 'USAGE'), "
				  "pg_catalog.has_any_column_privilege(c.oid, 'SELECT'), "
				  "pg_catalog.has_any_column_privilege(c.oid, 'INSERT'), "
				  "pg_catalog.has_any_column_privilege(c.oid, 'UPDATE'), "
				  "pg_catalog.has_table_privilege(c.oid, 'DELETE') "
				  "FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace "
				  "WHERE " POSTGRES_TABLE_IS_NAMED " ORDER BY c.oid LIMIT 1";
	static const char *const rights[] = { "USAGE on the schema", "SELECT", "INSERT", "UPDATE", "DELETE" };
	const bool is_needed[] = { true, updates, true, updates, deletes };
	const struct postgres *p = d->state;
	struct buf missing = { 0 };
	PGresult *result = postgres_query(d, sql, d->definition->resource, (int)COUNT_OF(rights));
	if (!result) return false;
	if (p->lib.PQntuples(result) != 1) return postgres_fail(d, "PostgreSQL", result);
	for (size_t i = 0; i < COUNT_OF(rights); i++)
		if (is_needed[i] && p->lib.PQgetvalue(result, 0, (int)i)[0] != 't')
			buf_printf(&missing, "%s%s", missing.n ? ", " : "", rights[i]);
	p->lib.PQclear(result);
	const bool may_write = !missing.n || driver_fail(d, "the role %s cannot write to table %s: grant it %s",
						     d->definition->user, d->definition->resource, buf_str(&missing));
	buf_deinit(&missing);
	return may_write;
}

/* A name that both have means the publication, unless it comes with the options of a sink. */
static bool postgres_test_resource(struct driver *d, bool is_publication, bool is_table)
{
	const char *key = connector_option(d->definition, "key");
	const bool deletes = strcmp(connector_option(d->definition, "format"), "changes") == 0 ||
			     strcmp(connector_option(d->definition, "tombstones"), "delete") == 0;
	const bool updates = deletes || (key && key[0]);
	if (is_table && (updates || !is_publication)) return postgres_test_rights(d, updates, deletes);
	return !is_publication || postgres_test_publication(d);
}

/* The resource of a test may be meant for either side. */
static bool postgres_test(struct driver *d)
{
	static const char sql[] =
		"SELECT current_setting('server_version'), current_setting('wal_level'), "
		"(SELECT 'publication' FROM pg_catalog.pg_publication WHERE pubname::text = $1), "
		"(SELECT 'table' FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace "
		"WHERE " POSTGRES_TABLE_IS_NAMED " LIMIT 1)";
	struct postgres *p = d->state;
	const char *resource = d->definition->resource;
	bool is_found = !resource[0];
	PGresult *result = postgres_query(d, sql, resource, 4);
	if (!result) return false;
	if (p->lib.PQntuples(result) != 1) return postgres_fail(d, "PostgreSQL", result);
	driver_log(d, "PostgreSQL %s, wal_level %s", p->lib.PQgetvalue(result, 0, 0), p->lib.PQgetvalue(result, 0, 1));
	for (int i = 2; i < 4; i++) {
		const char *what = p->lib.PQgetvalue(result, 0, i);
		if (what[0]) driver_log(d, "%s %s exists", what, resource);
		is_found |= what[0] != 0;
	}
	const bool is_publication = p->lib.PQgetvalue(result, 0, 2)[0], is_table = p->lib.PQgetvalue(result, 0, 3)[0];
	p->lib.PQclear(result);
	if (!is_found) return driver_fail(d, "there is no table or publication %s", resource);
	/* The probe of a flow measures the slot of an empty publication too. */
	return d->flow[0] || postgres_test_resource(d, is_publication, is_table);
}

static bool postgres_open(struct driver *d)
{
	struct postgres *p = d->state;
	if (!driver_load(d, &postgres_library, &p->lib) || !postgres_connect(d)) return false;
	return d->definition->role != CONNECTOR_TEST || postgres_test(d);
}

static bool postgres_idle(struct driver *d)
{
	return d->definition->role != CONNECTOR_SOURCE || postgres_source_idle(d);
}

/* ---- the kind ---- */

static bool name_is_made_of(const char *name, const char *letters)
{
	return strlen(name) <= POSTGRES_NAME_BYTES_MAX && name[strspn(name, letters)] == 0;
}

/* The commands of replication take no parameters, so the names in them must need no escaping. */
static bool postgres_check(const struct connector_definition *d, struct buf *why)
{
	const char *slot = connector_option(d, "slot");
	if (!d->user[0] || !d->path[0])
		buf_append_str(why, "a PostgreSQL URL names a user and a database: postgres://USER@HOST/DATABASE");
	else if (slot && (!slot[0] || !name_is_made_of(slot, "abcdefghijklmnopqrstuvwxyz0123456789_")))
		buf_append_str(why, "the name of a slot has 1 to 63 lower-case letters, digits and '_'");
	else if (d->role == CONNECTOR_SOURCE && connector_option(d, "snapshot_label") &&
		 strcmp(connector_option(d, "snapshot"), "never") == 0)
		buf_append_str(why, "snapshot_label needs snapshot=initial or snapshot=when_needed");
	else if (d->role == CONNECTOR_SINK && strcmp(connector_option(d, "tombstones"), "delete") == 0 &&
		 strcmp(connector_option(d, "format"), "rows") == 0 && !connector_option(d, "key"))
		buf_append_str(why, "tombstones=delete needs key=COLUMN");
	else if (d->role == CONNECTOR_SOURCE &&
		 !name_is_made_of(d->resource, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"))
		buf_append_str(why, "the name of a publication has at most 63 letters, digits, '_' and '-'");
	else
		return true;
	return false;
}

static const struct connector_scheme postgres_schemes[] = { { "postgres", 5432, false }, { "postgresql", 5432, false },
	{ 0 } };
static const struct connector_option postgres_options[] = {
	{ "sslmode", NULL, "as in libpq; by default verify-full if the connector has authorities, else prefer",
		.choices = "disable prefer require verify-ca verify-full" },
	{ "slot", NULL, "a source's replication slot; by default one of its own", .is_per_flow = true },
	{ "snapshot", "never", "whether a source copies the rows that exist: once, or also after changes were lost",
		.choices = "never initial when_needed", .is_per_flow = true },
	{ "snapshot_label", NULL, "any text; a source copies the tables once more when it changes",
		.is_per_flow = true },
	{ "key", NULL, "columns, with commas, by which a sink updates a row that exists", .is_per_flow = true },
	{ "format", "rows", "a sink's messages are rows, or the changes of a PostgreSQL source",
		.choices = "rows changes", .is_per_flow = true },
	{ "tombstones", "refuse", "whether a sink deletes the row that has the key of a tombstone",
		.choices = "refuse delete", .is_per_flow = true },
	{ "unknown", "refuse", "what a sink does with a field that has no column", .choices = "refuse ignore",
		.is_per_flow = true },
	{ 0 },
};
static const struct driver_ops postgres_driver = { .state_bytes = sizeof(struct postgres),
	.open = postgres_open,
	.write = postgres_write,
	.seek = postgres_seek,
	.read = postgres_read,
	.synced = postgres_synced,
	.measure = postgres_measure,
	.idle = postgres_idle };
const struct connector_kind postgres_kind = { .name = "postgres",
	.schemes = postgres_schemes,
	.options = postgres_options,
	.source_resource = "publication",
	.sink_resource = "table",
	.has_many_hosts = true,
	.check = postgres_check,
	.describe = postgres_describe,
	.compute = postgres_table_compute,
	.driver = &postgres_driver };
