/* SPDX-License-Identifier: Apache-2.0 */
/* postgres_inspect — finds the settings and tables that would stop a flow, or make its result wrong, before they do.
 *
 * Each check is a query that returns a sentence for each finding. It reads only the catalog, through views that begin with:
 *
 *   o       the options, the resource, and the members of struct driver_inspection
 *   names   the OID for each TABLE or SCHEMA.TABLE that a flow can name */
#ifndef THEBES_CONNECTOR_POSTGRES_INSPECT_H
#define THEBES_CONNECTOR_POSTGRES_INSPECT_H

#include "postgres.h"

enum finding_severity {
	FINDING_NOTE,    /* only `connector test` shows it */
	FINDING_WARNING, /* the flow runs */
	FINDING_FAILURE, /* the flow waits until it is mended */
	FINDING_SAMPLE,  /* no finding: the text is for driver_add_sample */
};
struct database_check {
	enum finding_severity severity;
	const char *sql;
};

struct database_inspection {
	struct driver *driver;
	struct buf facts;                   /* JSON for the view `o` */
	enum finding_severity severity_max; /* findings above it are lowered to it */
	struct buf failure;                 /* the first one */
};

/* Runs checks in one query, and reports their findings. `views` is a list that ends with NULL; each begins with a comma. */
void inspection_run(
	struct database_inspection *in, const char *const views[], const struct database_check *checks, size_t count);

void inspect_server_of_source(struct database_inspection *in);
void inspect_publication(struct database_inspection *in);
void inspect_recopy(struct database_inspection *in);
void inspect_standbys(struct database_inspection *in);
void inspect_sink(struct database_inspection *in);

/* An expression: the names of the key columns of pg_index i, sorted. */
#define INDEX_COLUMNS_SQL                                                                                              \
	"ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = i.indrelid AND "                                \
	"attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) ORDER BY 1)"

#endif
