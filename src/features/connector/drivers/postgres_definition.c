/* SPDX-License-Identifier: Apache-2.0 */
/* The queries that print a definition, and compare it with a copy. A flow and its checks use the same ones. No text of a
 * definition becomes SQL unquoted: types are looked up in the catalog of the copy, which prints them. */
#include "postgres_definition.h"

/* clang-format off */

/* ---- the origin ---- */

/* No function here locks a table, so a migration does not stop the source. The oldest partition has seen all migrations. */
static const char leaf_views[] =
	", leaves AS ("
	"  SELECT d.oid, root, l.oid AS leaf, l.relfilenode FROM (SELECT DISTINCT oid FROM described) d"
	"  CROSS JOIN COALESCE(pg_partition_root(d.oid::regclass)::oid, d.oid) root LEFT JOIN LATERAL ("
	"    WITH RECURSIVE tree(oid) AS (SELECT root UNION ALL SELECT inhrelid FROM tree JOIN pg_class USING (oid)"
	"      JOIN pg_inherits ON inhparent = oid WHERE relkind = 'p')"
	"    SELECT oid, relfilenode FROM tree JOIN pg_class USING (oid) WHERE relkind = 'r' ORDER BY oid LIMIT 1) l ON true"
	")";

/* PostgreSQL keeps the value of a new column in attmissingval, until it rewrites the table. For a volatile default it does
 * so at once. Files and defaults get their OIDs from one counter, which shows whether the default is older than the file.
 * A change has its columns in the order of their numbers. If the catalog has another order, the names have moved since. */
static const char fill_views[] =
	", fills AS ("
	"  SELECT d.*, " DEFINITION_TYPE_SQL " AS type_name, CASE WHEN d.oid = l.root AND"
	"    (r.attnum < max(r.attnum) OVER (PARTITION BY d.oid ORDER BY place) OR"
	"      r.attnum > min(r.attnum) OVER (PARTITION BY d.oid ORDER BY place DESC)) THEN 0 ELSE COALESCE(r.attnum, 0) END AS number, CASE"
	"    WHEN a.atthasmissing THEN jsonb_build_array('k', array_to_string(a.attmissingval, ''))"
	"    WHEN a.attnum IS NULL OR a.attidentity <> '' OR a.attgenerated <> '' THEN '[\"u\"]'"
	"    WHEN f.oid IS NULL AND t.typdefault IS NULL THEN '[\"p\"]'"
	"    WHEN (l.relfilenode::bigint - f.oid::bigint) & 2147483648 <> 0 THEN '[\"p\"]'"
	"    ELSE COALESCE((SELECT jsonb_build_array('p', COALESCE(m[1], replace(m[2], '''''', '''')))"
	"      FROM regexp_match(pg_get_expr(f.adbin, 0), '^(?:([0-9.]+|true|false)|''((?:[^'']|'''')*)''(?:::[][[:alnum:] _.,\"()]+)?)$') m"
	"      WHERE m IS NOT NULL), '[\"u\"]') END AS fill"
	"  FROM described d JOIN leaves l USING (oid) LEFT JOIN pg_type t ON t.oid = d.type"
	"    LEFT JOIN pg_attribute r ON r.attrelid = l.root AND r.attname = d.name::name"
	"    LEFT JOIN pg_attribute a ON a.attrelid = l.leaf AND a.attname = d.name::name"
	"    LEFT JOIN pg_attrdef f ON f.adrelid = a.attrelid AND f.adnum = a.attnum"
	")";

static const char print_views[] =
	", definitions AS ("
	"  SELECT l.oid, jsonb_strip_nulls(jsonb_build_object('id', root::bigint, 'part', NULLIF(l.oid, root)::bigint,"
	"    'leaf', NULLIF(leaf, root)::bigint, 'file', relfilenode::bigint,"
	"    'ahead', (SELECT true FROM pg_attribute WHERE attrelid = root AND NOT attisdropped AND attgenerated = '' AND"
	"      attnum > (SELECT max(number) FROM fills f WHERE f.oid = l.oid) LIMIT 1),"
	"    'generated', (SELECT jsonb_agg(attnum ORDER BY attnum) FROM pg_attribute WHERE attrelid = root AND attgenerated <> ''),"
	"    'required', (SELECT COALESCE(jsonb_agg(attnum ORDER BY attnum), '[]') FROM pg_attribute WHERE attrelid = root AND"
	"      attnum > 0 AND attnotnull), 'enums', enums, 'oids', oids,"
	"    'composites', (SELECT jsonb_object_agg(type_name, members) FROM fills f JOIN pg_type c ON c.oid = f.type, LATERAL ("
	"      SELECT jsonb_agg(jsonb_build_array(attname, " DEFINITION_TYPE_SQL ", atttypmod) ORDER BY attnum)"
	"      FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attrelid = c.typrelid AND attnum > 0) x(members)"
	"      WHERE f.oid = l.oid AND octet_length(members::text) <= 2000),"
	"    'keys', (SELECT COALESCE(jsonb_agg(key ORDER BY rank, key), '[]') FROM (SELECT key, min(rank) AS rank FROM ("
	"      SELECT array_agg(name ORDER BY name COLLATE \"C\"), 0 FROM described d WHERE d.oid = l.oid AND is_key HAVING count(*) > 0"
	"      UNION ALL SELECT ARRAY(SELECT attname::text COLLATE \"default\" FROM pg_attribute WHERE attrelid = i.indrelid AND"
	"        attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) ORDER BY attname), CASE WHEN indisprimary THEN 1 ELSE 2 END"
	"      FROM pg_index i WHERE indrelid = l.oid AND indisunique AND indisvalid AND indimmediate AND indpred IS NULL AND"
	"        indexprs IS NULL) k(key, rank) GROUP BY key) k),"
	"    'columns', (SELECT jsonb_object_agg(name, jsonb_build_array(number, type_name, modifier) ||"
	"      CASE WHEN octet_length(fill::text) <= 500 THEN fill ELSE '[\"u\"]' END) FROM fills f WHERE f.oid = l.oid)"
	"  )) AS definition FROM leaves l, LATERAL (SELECT jsonb_object_agg(type_name, labels), jsonb_object_agg(type_name, ids)"
	"    FROM fills f JOIN pg_type t ON t.oid = f.type JOIN pg_type e ON " DEFINITION_ENUM_SQL ", LATERAL ("
	"      SELECT jsonb_agg(enumlabel ORDER BY enumsortorder), jsonb_agg(oid::bigint ORDER BY enumsortorder)"
	"      FROM pg_enum WHERE enumtypid = e.oid) x(labels, ids)"
	"    WHERE f.oid = l.oid AND octet_length(labels::text) <= 2000) y(enums, oids)"
	")";

void definition_views_print(struct buf *sql) { buf_printf(sql, "%s%s%s", leaf_views, fill_views, print_views); }

/* ---- the copy ---- */

/* A type holds all values of another of its family if neither its size nor its scale is smaller. The size of a number is
 * its digits before the point, with a half for the digit that an integer has only in part. */
#define MEASURE(alias, name, modifier) \
	" CROSS JOIN LATERAL (SELECT CASE WHEN b IN ('int2', 'int4', 'int8', 'numeric') THEN 'number'" \
	"    WHEN b IN ('varchar', 'text') THEN 'text' WHEN b IN ('float4', 'float8') THEN 'float' ELSE b END ||" \
	"    CASE b WHEN n THEN '' ELSE '[]' END AS family," \
	"  CASE WHEN b = 'int2' THEN 4.5 WHEN b = 'int4' THEN 9.5 WHEN b = 'int8' THEN 18.5 WHEN b = 'float4' THEN 4" \
	"    WHEN b ~ '^(time|timestamp)(tz)?$|^interval$' THEN least(m & 65535, 6) WHEN m < 0 THEN 1e9" \
	"    WHEN b = 'numeric' THEN ((m - 4) >> 16) - (((m - 4) & 2047) # 1024) + 1024 ELSE m END AS size," \
	"  CASE WHEN b = 'interval' THEN (m >> 16) & 32767 WHEN b <> 'numeric' THEN 0 WHEN m < 0 THEN 1e9" \
	"    ELSE (((m - 4) & 2047) # 1024) - 1024 END AS scale" \
	"  FROM (SELECT regexp_replace(" name ", '^[^.]*[.]', ''), " modifier ") s(n, m), regexp_replace(n, '^_', '') b) " alias
#define HOLDS(a, b) "(" a ".family = " b ".family AND " a ".size >= " b ".size AND " a ".scale >= " b ".scale)"

/* PostgreSQL alters an inherited column, as of a partition, only through the table that defines it. A column keeps its number
 * when it is renamed, and a new one gets a higher number than all others. A rewrite erases the value of a new column in the
 * catalog, and the default may have been another one. */
static const char column_views[] =
	", sides AS MATERIALIZED ("
	"  SELECT p.*, p.oid::regclass AS name, COALESCE(pg_partition_root(p.oid::regclass), p.oid::regclass) AS root,"
	"    CASE relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || p.oid::regclass AS target,"
	"    CASE WHEN stored->'id' = origin->'id' THEN stored END AS earlier, stored->'id' = origin->'id' AND"
	"    stored->'leaf' IS NOT DISTINCT FROM origin->'leaf' AND stored->'file' <> origin->'file' AS is_rewritten"
	"  FROM pairs p JOIN pg_class USING (oid)"
	"), compared AS MATERIALIZED ("
	"  SELECT s.oid, s.name, COALESCE(home, root) AS root, target, c.key AS col, a.attnum, a.atttypid, format_type(a.atttypid, a.atttypmod) AS own_type,"
	"    a.atttypmod, c.value->>1 AS type_name, (c.value->>2)::int AS modifier, origin->'enums'->(c.value->>1) AS labels,"
	"    (SELECT format_type(t.oid, (c.value->>2)::int) FROM pg_type t WHERE t.typname IN ((c.value->>1)::name,"
	"      regexp_replace(c.value->>1, '^[^.]*[.]', '')::name) AND " DEFINITION_TYPE_SQL " = c.value->>1) AS type,"
	"    (SELECT " DEFINITION_TYPE_SQL " FROM pg_type t WHERE t.oid = a.atttypid) AS own_name, fields ? c.key AS is_sent,"
	"    CASE WHEN is_rewritten AND c.value->>3 <> 'k' THEN 'u' ELSE c.value->>3 END AS certainty,"
	"    CASE WHEN is_rewritten IS NOT TRUE OR c.value->>3 = 'k' THEN c.value->>4 END AS fill, earlier IS NOT NULL AS has_history,"
	"    ARRAY(SELECT earlier->'labels'->>id FROM jsonb_array_elements_text(origin->'oids'->(c.value->>1)) id) AS formers,"
	"    origin->'composites'->(c.value->>1) AS members, (c.value->>0)::int AS number,"
	"    a.attnotnull AND c.value->>0 <> '0' AND NOT origin->'required' @> (c.value->0) AND c.key <> ALL (s.key) AS is_stricter,"
	"    earlier->'columns' ? c.key AS is_old_name, e.key AS old_col, e.value->>1 AS old_name, (e.value->>2)::int AS old_modifier,"
	"    earlier IS NOT NULL AND earlier->'generated' @> (c.value->0) IS NOT TRUE AND (e.key IS NULL OR (e.key <> c.key AND '0' IN (e.value->>0, c.value->>0) AND"
	"      (c.value->>0)::int NOT BETWEEN 1 AND (SELECT greatest(count(*), max((value->>0)::int))"
	"        FROM jsonb_each(earlier->'columns')))) AS is_new,"
	"    e.key <> c.key AND (a.attnum IS NULL OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = s.oid AND attname = e.key::name AND"
	"      (NOT origin->'columns' ? e.key OR to_jsonb(attnum) = earlier->'own'->e.key))) AS needs_name"
	"  FROM sides s CROSS JOIN LATERAL " DEFINITION_COLUMNS_SQL("origin", "earlier") " c"
	"    LEFT JOIN pg_attribute a ON a.attrelid = s.oid AND a.attname = c.key::name AND a.attnum > 0"
	"    LEFT JOIN LATERAL (SELECT * FROM jsonb_each(earlier->'columns') e"
	"      WHERE CASE WHEN '0' NOT IN (e.value->>0, c.value->>0) THEN e.value->0 = c.value->0 ELSE e.key = c.key OR"
	"        (e.value->1 = c.value->1 AND NOT origin->'columns' ? e.key AND NOT earlier->'columns' ? c.key) END LIMIT 1) e ON true"
	"    LEFT JOIN LATERAL (WITH RECURSIVE up(oid) AS (SELECT s.oid UNION SELECT inhparent FROM up JOIN pg_inherits ON inhrelid = oid)"
	"      SELECT oid::regclass AS home FROM up JOIN pg_attribute ON attrelid = oid WHERE attinhcount = 0 AND"
	"      attname = COALESCE(a.attname, e.key::name) LIMIT 1) h ON true"
	"  WHERE COALESCE(a.attgenerated = '', true) AND COALESCE(fields ? c.key, true)"
	")";

static const char type_views[] =
	", typed AS MATERIALIZED ("
	"  SELECT c.*, " HOLDS("own", "new") " OR (own.family = 'text' AND own.size = 1e9) AS holds_new,"
	"    " HOLDS("own", "old") " AS holds_old, " HOLDS("new", "own") " AS can_widen,"
	"    " HOLDS("own", "new") " AND " HOLDS("new", "own") " AS is_equal, NOT is_new AND NOT " HOLDS("old", "new") " AND"
	"    " HOLDS("new", "old") " AS is_widened, NOT is_new AND NOT " HOLDS("new", "old") " AS is_converted,"
	"    old.family <> new.family AND (ARRAY[old.family, new.family]::text ~ '[{,](time(stamp)?tz|money)[[,}]' OR"
	"      (old.family ~ '^(timestamp|date|interval|bytea)([[]|$)' AND new.family ~ '^(text|bpchar)')) AS needs_settings,"
	"    format('ALTER TABLE %s ALTER %I TYPE ', root, col) || type AS retype"
	"  FROM compared c" MEASURE("own", "own_name", "atttypmod") MEASURE("new", "type_name", "modifier")
		MEASURE("old", "old_name", "old_modifier") " WHERE attnum IS NOT NULL"
	")";

/* `formers` has the earlier name of each label in `theirs`, and `lost` the labels that only the copy has.
 * `wanted` is the first key of the origin whose columns its changes have. */
static const char label_views[] =
	", labelled AS MATERIALIZED ("
	"  SELECT c.*, e.oid::regtype AS enum, x.*, ARRAY(SELECT l FROM unnest(theirs) l WHERE l <> ALL (ours)) AS added,"
	"    ARRAY(SELECT l FROM unnest(ours) l WHERE l <> ALL (theirs)) AS lost"
	"  FROM compared c JOIN pg_type t ON t.oid = atttypid JOIN pg_type e ON " DEFINITION_ENUM_SQL ", LATERAL (SELECT"
	"    ARRAY(SELECT jsonb_array_elements_text(labels)) AS theirs, ARRAY(SELECT enumlabel::text COLLATE \"default\""
	"      FROM pg_enum WHERE enumtypid = e.oid ORDER BY enumsortorder) AS ours) x WHERE labels IS NOT NULL"
	"), keyed AS MATERIALIZED ("
	"  SELECT s.*, w.wanted, to_jsonb(key) @> ANY (SELECT jsonb_array_elements(origin->'keys')) AS is_unique,"
	"    to_jsonb(key) @> ANY (SELECT jsonb_array_elements(earlier->'keys')) AS was_unique,"
	"    (SELECT string_agg(quote_ident(c), ', ') FROM unnest(key) c) AS own_list, list,"
	"    CASE WHEN has_option THEN format('CREATE UNIQUE INDEX ON %s (%s)', name, list) ELSE format('ALTER TABLE %s %s',"
	"      CASE WHEN conparentid <> 0 THEN root ELSE name END, concat_ws(', ', 'DROP CONSTRAINT ' || quote_ident(("
	"        SELECT conname FROM pg_constraint WHERE contype = 'p' AND conrelid = CASE WHEN k.conparentid <> 0 THEN root ELSE name END)),"
	"      'ADD PRIMARY KEY (' || list || ')', CASE WHEN relreplident = 'i' THEN 'REPLICA IDENTITY DEFAULT' END)) END AS rekey"
	"  FROM sides s JOIN pg_class USING (oid) LEFT JOIN pg_constraint k ON conrelid = s.oid AND contype = 'p'"
	"    LEFT JOIN LATERAL (SELECT wanted, (SELECT string_agg(quote_ident(c), ', ') FROM jsonb_array_elements_text(wanted) c) AS list"
	"      FROM jsonb_array_elements(origin->'keys') WITH ORDINALITY w(wanted, place)"
	"      WHERE origin->'columns' ?& ARRAY(SELECT jsonb_array_elements_text(wanted))"
	"      ORDER BY wanted @> to_jsonb(key) DESC, place LIMIT 1) w ON true WHERE key <> '{}'"
	")";

/* All older rows got the same value in a migration of the copy, so a part of them shows it. */
#define SOME_ROWS "SELECT EXISTS (SELECT FROM (SELECT %I AS v FROM %s LIMIT 100000) x WHERE %s)"

/* A new name may be that of a column which the origin has dropped, or of one which it has also renamed. */
static const char name_differences[] =
	", renamed AS (SELECT *, col = ANY (array_agg(old_col) OVER (PARTITION BY oid)) AS is_taken FROM compared WHERE needs_name"
	"), differences(oid, place, kind, is_harmless, finding, statement, detail) AS ("
	"  SELECT oid, 1, 'wait', false, 'the origin has renamed its column ' ||"
	"      string_agg(format('%I to %I', old_col, col), ', and ' ORDER BY number), concat_ws('; ',"
	"    string_agg(format('ALTER TABLE %s DROP %I', root, col), '; ') FILTER (WHERE attnum IS NOT NULL AND NOT is_taken),"
	"    string_agg(format('ALTER TABLE %s RENAME %I TO %I', root, old_col, CASE WHEN is_taken THEN 'thebes_' || number ELSE col END), '; '),"
	"    string_agg(format('ALTER TABLE %s RENAME thebes_%s TO %I', root, number, col), '; ') FILTER (WHERE is_taken)), NULL"
	"    FROM renamed GROUP BY oid HAVING NOT bool_or(attnum IS NOT NULL AND NOT is_taken AND NOT is_old_name)"
	/* Another partition may have written the column under its new name, so neither column can be dropped. */
	"  UNION ALL SELECT oid, 1, 'rows', false, format('the origin has renamed its column %I to %I, and the copy has both',"
	"    old_col, col), NULL, format('SELECT EXISTS (SELECT FROM %s)', root)"
	"    FROM renamed WHERE attnum IS NOT NULL AND NOT is_taken AND NOT is_old_name"
	"  UNION ALL SELECT s.oid, 3, 'wait', false, format('its column %I is generated, and that of the origin is not', attname),"
	"    format('ALTER TABLE %s ALTER %I DROP EXPRESSION', root, attname), NULL"
	"    FROM sides s JOIN pg_attribute ON attrelid = s.oid AND attgenerated <> '', LATERAL (SELECT origin->'columns'->attname::text->0) n(number)"
	"    WHERE earlier->'generated' @> number AND origin->'generated' @> number IS NOT TRUE";

static const char column_differences[] =
	"  UNION ALL SELECT oid, 3, 'wait', CASE WHEN has_history THEN certainty <> 'u' ELSE starts_with(target, 'ONLY') AND"
	"      pg_relation_size(oid) = 0 END AND (type IS NOT NULL OR new_type IS NOT NULL), format('it has no column %I', col),"
	"    concat(new_type, format('ALTER TABLE %s ADD %I %s', root, col, COALESCE(type, quoted)), CASE WHEN fill IS NOT NULL THEN"
	"      format(' DEFAULT %L; ALTER TABLE %s ALTER %I DROP DEFAULT', fill, root, col) END), NULL"
	"    FROM compared, LATERAL (SELECT string_agg(quote_ident(part), '.') FROM regexp_split_to_table(type_name, '[.]') part) q(quoted),"
	"      LATERAL (SELECT CASE WHEN type IS NULL AND type_name !~ '[.]_' THEN 'CREATE TYPE ' || quoted || ' AS ENUM (' ||"
	"        (SELECT string_agg(quote_literal(l), ', ') FROM jsonb_array_elements_text(labels) l) || '); ' END) n(new_type)"
	"    WHERE attnum IS NULL AND is_sent AND needs_name IS NOT TRUE"
	"  UNION ALL SELECT oid, 7, 'rows', false, format(CASE certainty WHEN 'u' THEN 'the origin has given its older rows values in"
	" the new column %I, which PostgreSQL does not publish' ELSE 'its older rows lack the value %2$L, which those of the origin"
	" have got in the new column %1$I' END, col, fill),"
	"    CASE certainty WHEN 'k' THEN format('UPDATE %s SET %I = %L', target, col, fill) END,"
	"    format('" SOME_ROWS "', col, target, CASE WHEN certainty = 'u' THEN 'true' WHEN fill IS NULL THEN 'v::text IS NOT NULL'"
	"      ELSE format('v::text IS DISTINCT FROM CAST(%L AS %s)::text', fill, own_type) END)"
	"    FROM compared WHERE attnum IS NOT NULL AND is_new AND oid NOT IN (SELECT oid FROM renamed)"
	"  UNION ALL SELECT oid, 6, 'hint', false, format('its column %I is NOT NULL, and that of the origin is not', col),"
	"    format('ALTER TABLE %s ALTER %I DROP NOT NULL', root, col), NULL FROM compared WHERE is_stricter"
	"  UNION ALL SELECT s.oid, 6, 'hint', false, format('its column %I needs a value, and the origin has no such column', attname),"
	"    format('ALTER TABLE %s ALTER %I DROP NOT NULL', root, attname), NULL FROM sides s JOIN pg_attribute ON attrelid = s.oid"
	"    WHERE attnum > 0 AND attnotnull AND NOT atthasdef AND attidentity = '' AND NOT origin->'columns' ? attname::text AND"
	"      attname::text <> ALL (key)";

static const char type_differences[] =
	"  UNION ALL SELECT oid, 4, CASE WHEN is_widened AND holds_old THEN 'wait' ELSE 'hint' END, can_widen AND type IS NOT NULL,"
	"    format('its column %I has the type %s, and that of the origin %s', col, own_type, COALESCE(type, type_name)),"
	"    retype || CASE WHEN can_widen THEN '' ELSE format(' USING %I::text::%s', col, type) END, NULL"
	"    FROM typed WHERE NOT holds_new"
	"  UNION ALL SELECT c.oid, 3, 'hint', false, format('its type %s lacks the attribute %I', own_type, min(m->>0)), string_agg("
	"    format('ALTER TYPE %s ADD ATTRIBUTE %I ', own_type, m->>0) || (SELECT format_type(t.oid, (m->>2)::int) FROM pg_type t"
	"      WHERE " DEFINITION_TYPE_SQL " = m->>1), '; ' ORDER BY n), NULL"
	"    FROM compared c JOIN pg_type y ON y.oid = atttypid AND typtype = 'c', jsonb_array_elements(members) WITH ORDINALITY x(m, n)"
	"    WHERE n > (SELECT count(*) FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped)"
	"    GROUP BY c.oid, col, own_type"
	"  UNION ALL SELECT oid, 4, 'rows', false, format('the origin has converted its column %I to %s, and PostgreSQL does not"
	" publish the new values', col, COALESCE(type, type_name)) || CASE WHEN needs_settings THEN"
	"      ', which depend on settings such as its time zone. The table needs the new type and a fresh copy' ELSE '' END,"
	"    CASE WHEN NOT is_equal THEN retype || format(' USING %I::%s', col, type) END,"
	"    format('SELECT EXISTS (SELECT FROM %s)', target) FROM typed WHERE is_converted AND (NOT is_equal OR needs_settings)"
	"  UNION ALL SELECT c.oid, 8, 'fits', false, col, NULL, detail FROM typed c JOIN pg_type d ON d.oid = atttypid"
	"    JOIN pg_type t ON t.oid = CASE d.typtype WHEN 'd' THEN d.typbasetype ELSE d.oid END AND t.typnamespace = 11,"
	"    greatest(atttypmod, d.typtypmod) m, ltrim(t.typname::text, '_') b, LATERAL (SELECT CASE"
	"      WHEN b = 'numeric' AND m >= 0 THEN 'fraction ' || greatest((((m - 4) & 2047) # 1024) - 1024, 0)"
	"      WHEN b ~ '^(time|timestamp)(tz)?$|^interval$' THEN 'fraction ' || least(m & 65535, 6)"
	"      WHEN t.typname = 'varchar' AND m >= 0 THEN 'length ' || m - 4 WHEN t.typname = 'name' THEN 'length 63'"
	"      WHEN b = 'float4' THEN 'real 0' WHEN b = 'float8' THEN 'double 0' WHEN b = 'date' THEN 'date 0' END) x(detail)"
	"    WHERE NOT holds_new AND detail IS NOT NULL";

/* A label keeps its OID when it is renamed. The catalog may be newer than the change, so a rename is due only once the copy
 * refuses the new name. If the old name is in use again, nothing shows which of its meanings a change has. Without a history,
 * a label that the origin has lost counts as renamed, because PostgreSQL cannot drop one. */
static const char label_differences[] =
	"  UNION ALL SELECT oid, 2, 'hint', lost = '{}', format('its type %s lacks the value %L', enum, added[1]),"
	"    CASE WHEN lost <> '{}' AND NOT has_history AND cardinality(added) >= cardinality(lost) THEN"
	"      format('ALTER TYPE %s RENAME VALUE %L TO %L', enum, lost[1], COALESCE((SELECT theirs[array_position(ours, lost[1])]"
	"        WHERE theirs[array_position(ours, lost[1])] = ANY (added)), added[1]))"
	"    ELSE (SELECT string_agg(CASE WHEN former = ANY (lost) THEN format('ALTER TYPE %s RENAME VALUE %L TO %L', enum, former, l)"
	"      ELSE format('ALTER TYPE %s ADD VALUE IF NOT EXISTS %L', enum, l) || COALESCE(' AFTER ' ||"
	"        quote_literal(theirs[n - 1]), ' BEFORE ' || quote_literal(ours[1]), '') END, '; ' ORDER BY n)"
	"      FROM unnest(theirs, formers) WITH ORDINALITY u(l, former, n) WHERE l = ANY (added)) END, NULL FROM labelled WHERE added <> '{}'"
	"  UNION ALL SELECT oid, 7, 'rows', false, format('the origin has renamed the value %L of its column %I to %L', former, col, l) ||"
	"      CASE WHEN former = ANY (theirs) THEN ', and uses the old name again' ELSE '' END, NULL,"
	"    format('SELECT EXISTS (SELECT FROM %s WHERE %s)', target, CASE WHEN former = ANY (theirs) THEN 'true'"
	"      WHEN own_type LIKE '%[]' THEN format('%L = ANY (%I::text[])', former, col) ELSE format('%I::text = %L', col, former) END)"
	"    FROM labelled, unnest(theirs, formers) u(l, former) WHERE former <> l AND (former = ANY (theirs) OR ARRAY[l, former] <@ ours)";

/* A copy may have its own spelling of a formula, so only a change in the origin is a reason to compare the two. The record
 * of version 0.5 has only the numbers of the generated columns. The statement is shown and never run; it is left out if
 * the expression could end it. */
static const char formula_differences[] =
	"  UNION ALL SELECT s.oid, 4, CASE WHEN is_sent THEN 'rows' ELSE 'wait' END, false,"
	"    format('the origin now generates its column %I as %s', f.key, formula) || CASE WHEN is_sent THEN"
	"      ', and PostgreSQL does not publish the new values of the older rows' ELSE '' END,"
	"    CASE WHEN is_sent OR formula ~ ';|--|/[*]' THEN NULL"
	"      WHEN attgenerated <> '' AND type = own_type AND current_setting('server_version_num')::int >= 170000 THEN"
	"        format('ALTER TABLE %s ALTER %I SET EXPRESSION AS (%s)', root, f.key, formula)"
	"      ELSE format('ALTER TABLE %s DROP %2$I, ADD %2$I ', root, f.key) || type ||"
	"        format(' GENERATED ALWAYS AS (%s) STORED', formula) END, format('SELECT EXISTS (SELECT FROM %s)', target)"
	"    FROM sides s CROSS JOIN jsonb_each(origin->'formulas') f JOIN pg_attribute a ON attrelid = s.oid AND attname = f.key::name"
	"      LEFT JOIN pg_attrdef ON adrelid = s.oid AND adnum = attnum AND attgenerated <> '', LATERAL (SELECT f.value->>2,"
	"      earlier->'formulas'->f.key, attgenerated = '' AND origin->'columns' ? f.key, format_type(atttypid, atttypmod),"
	"      (SELECT format_type(t.oid, (f.value->>1)::int) FROM pg_type t WHERE " DEFINITION_TYPE_SQL " = f.value->>0)"
	"    ) x(formula, former, is_sent, own_type, type)"
	"    WHERE CASE WHEN earlier ? 'formulas' THEN former IS DISTINCT FROM f.value"
	"      ELSE earlier IS NOT NULL AND earlier->'generated' IS DISTINCT FROM origin->'generated' END AND"
	"      (pg_get_expr(adbin, adrelid) IS DISTINCT FROM formula OR (former - 2 <> f.value - 2 AND type <> own_type))";

/* A new type, column or formula explains a new file. Without one, a transaction that has written both the table's
 * definition and its rows is an ALTER TABLE whose effect on the values is not known. */
static const char rewrite_differences[] =
	"  UNION ALL SELECT s.oid, 9, CASE WHEN is_altered THEN 'rows' ELSE 'note' END, false, CASE WHEN is_altered THEN"
	"      'the origin has rewritten the table, and no known migration explains that. Changes are missing if it was unlogged"
	" for a time, or if ALTER COLUMN has computed new values' ELSE 'the origin has rewritten the table. VACUUM FULL, CLUSTER"
	" and a new tablespace do no harm. If it was unlogged for a time, or has got new values, copy it afresh with thebes flow"
	" recopy' END, NULL, format('SELECT EXISTS (SELECT FROM %s)', target)"
	"    FROM sides s, jsonb_each(origin->'storage') n, LATERAL (SELECT earlier->'storage'->n.key) e(former),"
	"      LATERAL (SELECT NOT former->'writers' @> (n.value->'fillers')) r(is_altered)"
	"    WHERE former->'file' <> n.value->'file' AND former->'shape' = n.value->'shape'";

static const char key_differences[] =
	"  UNION ALL SELECT oid, 5, CASE WHEN is_unique THEN 'hint' WHEN wanted @> to_jsonb(key) OR"
	"      (was_unique AND (wanted IS NOT NULL OR origin->'keys' = '[]')) THEN 'wait' ELSE 'key' END, false,"
	"    format('its key is (%s), and the origin has %s', own_list, COALESCE('(' || list || ')', 'none')) ||"
	"      CASE WHEN has_option THEN ', so change the option key' ELSE '' END,"
	"    CASE WHEN list IS NOT NULL OR NOT has_option THEN rekey END, NULL FROM keyed"
	"    WHERE NOT is_unique OR (NOT has_option AND NOT origin->'keys'->0 @> to_jsonb(key) AND wanted = origin->'keys'->0)"
	"  UNION ALL SELECT s.oid, 6, 'index', false, format('the columns of its unique index %s are not unique in the origin',"
	"    indexrelid::regclass), COALESCE('ALTER TABLE ' || name || ' DROP CONSTRAINT ' || quote_ident(conname),"
	"    'DROP INDEX ' || indexrelid::regclass), NULL FROM sides s JOIN pg_index i ON indrelid = s.oid"
	"    LEFT JOIN pg_constraint ON conindid = indexrelid AND contype IN ('p', 'u'), LATERAL (SELECT jsonb_agg(attname)"
	"      FROM pg_attribute WHERE attrelid = s.oid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])) u(names)"
	"    WHERE indisunique AND indimmediate AND indpred IS NULL AND indexprs IS NULL AND NOT names <@ to_jsonb(key) AND"
	"      NOT names @> ANY (SELECT jsonb_array_elements(origin->'keys'))"
	")";

/* clang-format on */

void difference_views_print(struct buf *sql)
{
	buf_printf(sql, "%s%s%s", column_views, type_views, label_views);
	buf_printf(sql, "%s%s%s", name_differences, column_differences, type_differences);
	buf_printf(sql, "%s%s%s%s", label_differences, formula_differences, rewrite_differences, key_differences);
}
