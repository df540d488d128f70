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
	return postgres_query_with(d, sql, parameter != NULL, &parameter, column_count);
}

PGresult *postgres_query_with(
	struct driver *d, const char *sql, int count, const char *const parameters[], int column_count)
{
	struct postgres *p = d->state;
	PGresult *result = count ? p->lib.PQexecParams(p->connection, sql, count, NULL, parameters, NULL, NULL, 0)
				 : p->lib.PQexec(p->connection, sql);
	if (p->lib.PQresultStatus(result) == PGRES_TUPLES_OK && p->lib.PQnfields(result) >= column_count) return result;
	(void)postgres_fail(d, "PostgreSQL", result);
	return NULL;
}

/* A pooler invents the process id that it reports at the login. */
bool postgres_find_pooler(struct driver *d, bool *is_pooled)
{
	const struct postgres *p = d->state;
	int64_t pid = 0;
	PGresult *found = postgres_query(d, "SELECT pg_catalog.pg_backend_pid()", NULL, 1);
	if (!found) return false;
	*is_pooled = slice_to_i64(slice_of_str(p->lib.PQgetvalue(found, 0, 0)), &pid) != OK ||
		     pid != p->lib.PQbackendPID(p->connection);
	p->lib.PQclear(found);
	return true;
}

PGresult *postgres_query_catalog(struct driver *d, PGconn *connection, const char *sql, int count,
	const char *const parameters[], int column_count)
{
	const struct libpq *lib = &((struct postgres *)d->state)->lib;
	const bool is_nested = lib->PQtransactionStatus(connection) != PQTRANS_IDLE;
	PGresult *result = lib->PQexec(connection, is_nested ? "SAVEPOINT catalog; SET LOCAL search_path = pg_catalog"
							     : "BEGIN; SET LOCAL search_path = pg_catalog");
	if (lib->PQresultStatus(result) == PGRES_COMMAND_OK) {
		lib->PQclear(result);
		result = lib->PQexecParams(connection, sql, count, NULL, parameters, NULL, NULL, 0);
	}
	if (lib->PQresultStatus(result) == PGRES_TUPLES_OK && lib->PQnfields(result) >= column_count) {
		PGresult *end =
			lib->PQexec(connection, is_nested ? "ROLLBACK TO catalog; RELEASE catalog" : "ROLLBACK");
		const bool has_ended = lib->PQresultStatus(end) == PGRES_COMMAND_OK;
		lib->PQclear(has_ended ? end : result);
		if (has_ended) return result;
		result = end;
	}
	(void)postgres_fail_on(d, connection, "the catalog cannot be read", result);
	return NULL;
}

static void postgres_on_notice(void *context, const char *text)
{
	driver_log(context, "%.*s", SLICE_FMT(text_first_line(text)));
}

enum { PARAMETERS_MAX = 24, OTHER_CONNECT_S = 2 };
enum dial_purpose { DIAL_MAIN, DIAL_SECOND, DIAL_OTHER };
/* A server of the URL, at one of its addresses. */
struct postgres_server {
	const char *host;
	const struct io_addr *address;
};
/* For libpq: both lists end with NULL. */
struct postgres_parameters {
	const char *names[PARAMETERS_MAX], *values[PARAMETERS_MAX];
	char port[8], seconds[8];
};

static void postgres_parameters_init(struct postgres_parameters *out, const struct driver *d,
	struct postgres_server server, enum dial_purpose purpose)
{
	const bool is_second = purpose != DIAL_MAIN;
	const struct connector_definition *definition = d->definition;
	const bool is_source = definition->role == CONNECTOR_SOURCE;
	const char *mode = connector_option(definition, "sslmode"), *authorities = d->ca_file;
	*out = (struct postgres_parameters) { 0 };
	if (!mode) mode = d->ca_file ? "verify-full" : "prefer";
	if (!authorities) authorities = strncmp(mode, "verify", 6) == 0 ? tls_system_file() : NO_FILE;
	(void)snprintf(out->port, sizeof out->port, "%u", server.address->port);
	(void)snprintf(
		out->seconds, sizeof out->seconds, "%d", purpose == DIAL_OTHER ? OTHER_CONNECT_S : DRIVER_CONNECT_S);
	const char *const parameters[][2] = {
		{ "host", server.host },
		{ "hostaddr", server.address->host },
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
		{ "target_session_attrs", definition->host_count > 1 && purpose != DIAL_OTHER ? "primary" : "any" },
		{ "replication", is_source && !is_second ? "database" : "" },
		{ "options", is_second   ? READER_SETTINGS
			     : is_source ? SOURCE_SETTINGS
					 : "" },
	};
	static_assert(COUNT_OF(parameters) < PARAMETERS_MAX, "NULL follows");
	for (size_t i = 0; i < COUNT_OF(parameters); i++)
		out->names[i] = parameters[i][0], out->values[i] = parameters[i][1];
}

static struct postgres_server postgres_own_server(const struct postgres *p)
{
	return (struct postgres_server) { p->host, &p->address };
}

static PGconn *postgres_dial(struct driver *d, struct postgres_server server, enum dial_purpose purpose)
{
	const struct postgres *p = d->state;
	struct postgres_parameters all;
	postgres_parameters_init(&all, d, server, purpose);
	/* false: the database's name is only a name */
	PGconn *connection = p->lib.PQconnectdbParams(all.names, all.values, false);
	(void)p->lib.PQsetNoticeProcessor(connection, postgres_on_notice, d);
	return connection;
}

PGconn *postgres_dial_again(struct driver *d) { return postgres_dial(d, postgres_own_server(d->state), DIAL_SECOND); }

PGconn *postgres_dial_other(struct driver *d, const struct connector_host *host)
{
	struct io_addr addresses[NET_ADDRS_MAX];
	const struct postgres *p = d->state;
	const unsigned count = driver_resolve(d, host->name, host->port, addresses);
	for (unsigned i = 0; i < count; i++) {
		PGconn *connection =
			postgres_dial(d, (struct postgres_server) { host->name, &addresses[i] }, DIAL_OTHER);
		if (p->lib.PQstatus(connection) == CONNECTION_OK) return connection;
		p->lib.PQfinish(connection);
	}
	return NULL;
}

bool postgres_refuses_logins(struct driver *d)
{
	const struct postgres *p = d->state;
	struct postgres_parameters all;
	postgres_parameters_init(&all, d, postgres_own_server(p), DIAL_SECOND);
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
			PGconn *attempt = postgres_dial(d, postgres_own_server(p), DIAL_MAIN);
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

static bool postgres_open(struct driver *d)
{
	struct postgres *p = d->state;
	return driver_load(d, &postgres_library, &p->lib) && postgres_connect(d);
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
	else if (d->role == CONNECTOR_SINK && strcmp(connector_option(d, "migrations"), "follow") == 0 &&
		 strcmp(connector_option(d, "format"), "rows") == 0)
		buf_append_str(why, "migrations=follow needs format=changes");
	else if (d->role == CONNECTOR_SOURCE &&
		 !name_is_made_of(d->resource, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"))
		buf_append_str(why, "the name of a publication has at most 63 letters, digits, '_' and '-'");
	else
		return true;
	return false;
}

/* A copy that began with the changes would lack the rows that exist. */
static const char *postgres_source_option(
	const struct connector_definition *source, const struct connector_definition *sink)
{
	const bool is_copy = sink->kind == &postgres_kind && strcmp(connector_option(sink, "format"), "changes") == 0;
	return is_copy && !connector_option_is_given(source, "snapshot") ? FLOW_SNAPSHOT_OPTION : NULL;
}

static enum flow_table_kind postgres_table_kind(const struct connector_definition *d)
{
	const char *key = connector_option(d, "key");
	if (d->role == CONNECTOR_SOURCE || strcmp(connector_option(d, "format"), "changes") == 0)
		return FLOW_TABLE_CHANGES;
	if (!key || !key[0]) return FLOW_TABLE_NONE;
	return strcmp(connector_option(d, "tombstones"), "delete") == 0 ? FLOW_TABLE_ROWS : FLOW_TABLE_UPSERTS;
}

static const struct connector_scheme postgres_schemes[] = { { "postgres", 5432, false }, { "postgresql", 5432, false },
	{ 0 } };
static const struct connector_option postgres_options[] = {
	{ "sslmode", NULL, "as in libpq; by default verify-full if the connector has authorities, else prefer",
		.choices = "disable prefer require verify-ca verify-full" },
	{ "slot", NULL, "a source's replication slot; by default one of its own", .is_per_flow = true },
	{ "snapshot", "never",
		"whether a source copies the rows that exist: once, or also after changes were lost. A new flow into "
		"format=changes gets initial",
		.choices = "never initial when_needed", .is_per_flow = true },
	{ "snapshot_label", NULL, "any text; a source copies the tables once more when it changes",
		.is_per_flow = true },
	{ "key", NULL, "columns, with commas, by which a sink updates a row that exists", .is_per_flow = true },
	{ "format", "rows", "a sink's messages are rows, or the changes of a PostgreSQL source",
		.choices = "rows changes", .is_per_flow = true },
	{ "migrations", "wait", "whether a copy adds columns and enum values, and widens types, as its origin does",
		.choices = "wait follow", .is_per_flow = true },
	{ "tombstones", "refuse", "whether a sink deletes the row that has the key of a tombstone",
		.choices = "refuse delete", .is_per_flow = true },
	{ "unknown", "refuse", "what a sink does with a field that has no column", .choices = "refuse ignore",
		.is_per_flow = true },
	{ "sequences", "keep", "whether a sink moves the sequences of its tables past the values that it writes",
		.choices = "keep advance", .is_per_flow = true },
	{ 0 },
};
static const struct driver_ops postgres_driver = { .state_bytes = sizeof(struct postgres),
	.open = postgres_open,
	.inspect = postgres_inspect,
	.write = postgres_write,
	.seek = postgres_seek,
	.read = postgres_read,
	.synced = postgres_synced,
	.measure = postgres_measure,
	.release = postgres_release,
	.idle = postgres_idle };
const struct connector_kind postgres_kind = { .name = "postgres",
	.schemes = postgres_schemes,
	.options = postgres_options,
	.source_resource = "publication",
	.sink_resource = "table",
	.has_many_hosts = true,
	.check = postgres_check,
	.describe = postgres_describe,
	.source_option = postgres_source_option,
	.table_kind = postgres_table_kind,
	.compute = postgres_table_compute,
	.driver = &postgres_driver };
