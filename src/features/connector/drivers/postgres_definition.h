/* SPDX-License-Identifier: Apache-2.0 */
/* postgres_definition — the definition of an origin's table, which each change carries, and its comparison with a copy.
 * PostgreSQL prints and reads it, with the search path pg_catalog. It is a JSON object:
 *
 *   id        the OID of the table, or of the root of a partition
 *   part      the OID of a partition
 *   file      changes when PostgreSQL rewrites the table, or its oldest partition `leaf`
 *   ahead     true if the catalog has a later column than the change, so that `file` may be newer than that column
 *   generated, required   the numbers of the generated columns, and of those that are NOT NULL
 *   keys      the lists of columns that are unique; the replica identity comes first
 *   enums     the labels of each enum type that a column has, unless they are too long; `oids` has their OIDs
 *   composites   the name, type and modifier of the attributes of each composite type, likewise
 *   formulas  for the name of each generated column: its type, the type's modifier, and its expression
 *   storage   for the OID of the table, or of its oldest partition: `file`; `shape`, a hash of the columns' types and
 *             formulas; `writers`, the transactions that have written its rows in the catalog; and `fillers`, those of
 *             them that have also written rows of the table (postgres_rewrites.c)
 *   columns   for each name: its number, its type, the type's modifier, and the value that it got in the older rows when it
 *             was added, as a letter and a text. `k`: known. `p`: holds unless `file` has changed. `u`: unknown
 *
 * Only the names and types of the columns and the replica identity are those of the change. The rest is from the catalog,
 * which may be newer; a column that it lacks has the number 0. Members without a value are left out. */
#ifndef THEBES_CONNECTOR_POSTGRES_DEFINITION_H
#define THEBES_CONNECTOR_POSTGRES_DEFINITION_H

#include "thebes/base.h"

#define POSTGRES_DEFINITION_HEADER "Postgres-Definition"

/* clang-format off */

/* An expression on pg_type t: its name in a definition. */
#define DEFINITION_TYPE_SQL \
	"CASE WHEN t.typnamespace = 11 THEN t.typname::text " \
	"ELSE (SELECT nspname FROM pg_namespace WHERE oid = t.typnamespace) || '.' || t.typname END"
/* A condition on pg_type e: it is the enum type that pg_type t is, or has as its base or its elements. */
#define DEFINITION_ENUM_SQL "e.typtype = 'e' AND e.oid IN (t.oid, t.typelem, t.typbasetype)"
/* The columns of a definition as rows (key, value). A column gets the number 0 if the catalog is newer than the change, and
 * has passed its name to a column that the change has by its old name. */
#define DEFINITION_COLUMNS_SQL(origin, earlier) \
	"(SELECT key, CASE WHEN " earlier "->'columns' ? key AND EXISTS (SELECT FROM pg_catalog.jsonb_each(" earlier "->'columns') o" \
	"  WHERE o.value->0 = n.value->0 AND " origin "->'columns'->o.key->>0 = '0') THEN pg_catalog.jsonb_set(value, '{0}', '0')" \
	"  ELSE value END AS value FROM pg_catalog.jsonb_each(" origin "->'columns') n)"

/* clang-format on */

/* Both functions append views, of which each begins with a comma. */

/* From `described(oid, name, type, modifier, is_key)`, which has a row for each column: `definitions(oid, definition)`. */
void definition_views_print(struct buf *sql);

/* From `pairs`: `differences(oid, place, kind, is_harmless, finding, statement, detail)`. A pair has
 *
 *   oid, key, has_option   the table of the copy, the columns of its key, and whether the option `key` names them
 *   origin, stored         the definition, and that of the table's earlier changes (see record_store) or NULL
 *   fields                 a JSON array of the columns that the changes have values for, or NULL if that is unknown
 *
 * | kind | the copy |
 * | wait | takes no change until `statement` has run there |
 * | rows | the same, but only if the query `detail` returns true. `statement` may be NULL |
 * | hint | may refuse a change, and `statement` would mend that |
 * | index | the same, because of a unique index |
 * | fits | may round or cut the values of the column `finding`. `detail` is the argument of rounding_parse |
 * | key  | has a key that need not be unique in the origin |
 * | note | takes the change, and the flow's log gets the finding | */
void difference_views_print(struct buf *sql);

/* ---- postgres_rounding.c ---- */

/* How a type changes the values that it cannot hold, without an error. */
struct rounding {
	enum { ROUNDING_FRACTION, ROUNDING_LENGTH, ROUNDING_REAL, ROUNDING_DOUBLE, ROUNDING_DATE } kind;
	uint64_t limit; /* digits of a fraction, or characters */
};
/* Parses a word for the kind, a blank and the limit. */
must_check bool rounding_parse(struct slice text, struct rounding *rounding);
/* Returns true if the value would change. `text` is in PostgreSQL's notation; except for a length, it may be an array. */
bool rounding_changes(struct rounding rounding, struct slice text);

#endif
