/* SPDX-License-Identifier: Apache-2.0 */
/* postgres_source — the parts of a PostgreSQL source.
 *
 *   CLOSED ─┬─> STREAMING                                          postgres_slot.c opens, postgres_source.c streams
 *           └─> PREPARING ─> CATCHING_UP ─> COPYING ─> CLOSED      postgres_slot.c, postgres_catch_up.c, postgres_snapshot.c
 *
 * Each phase can end in CLOSED, from which the next read continues at the position, as a new process would.
 *
 * During a snapshot, the messages so far add up to exactly the copied rows, as they were at the position's LSN. PostgreSQL's
 * snapshot ends with its connection, so each session takes a new one, whose LSN a slot provides. The session first catches
 * up: it sends the changes of the copied rows until that LSN. Then it copies the other rows. For `flow recopy` a snapshot has
 * only some tables (postgres_recopy.c). */
#ifndef THEBES_CONNECTOR_POSTGRES_SOURCE_H
#define THEBES_CONNECTOR_POSTGRES_SOURCE_H

#include "postgres.h"
#include "postgres_position.h"
#include "postgres_stamp.h"

enum source_phase { SOURCE_CLOSED, SOURCE_PREPARING, SOURCE_CATCHING_UP, SOURCE_COPYING, SOURCE_STREAMING };

/* A table of the publication. Its texts are borrowed from `listing` and `columns`. */
struct snapshot_table {
	struct pgoutput_table *published; /* owned; NULL: no table is open */
	PGresult *columns;                /* owned; a row for each of `published` */
	const char *quoted, *filter;
	bool is_partitioned, is_partition;
	/* The columns that order the rows. Without a key these are all columns, and their hash is the order. */
	int order[PGOUTPUT_COLUMNS_MAX];
	size_t order_count;
	bool is_hashed;
	uint64_t order_digest;
};

/* Zeroed: closed. */
struct snapshot {
	PGconn *reader; /* owned; in a transaction that sees the commits before `lsn` */
	uint64_t lsn;
	PGresult *listing; /* owned: the tables that are not complete */
	int listed_at;     /* the row of `table` */
	struct snapshot_table table;
	struct pgoutput printer;
	struct buf values;
	bool is_selecting;
	uint64_t skip_count;  /* of the rows that equal the cursor */
	PGresult *recopied;   /* owned: the tables of the position's `recopy`, and their partitions, by OID */
	uint64_t turn_end_ms; /* of a recopy; 0 before the first row */

	/* catching up */
	struct pgoutput scout; /* finds the keys in a group of messages before the source's decoder gets them */
	struct buf group, keys;
	PGresult *places; /* owned: of each key, relative to the cursor */
	int place_at;
	PGresult *lookup; /* owned: has the values that the last change has borrowed */
};

/* Reads the large values that a change lacks. Definitions are read over its connection too. */
struct reselection {
	PGconn *connection; /* owned; NULL: it has not been needed since the last measurement of the lag */
	PGresult *row;      /* owned: has the values that the last change has borrowed */
	/* The transaction and the table for which the next two are known. */
	uint64_t lsn;
	uint32_t table_oid;
	bool can_read, is_partitioned;
};

/* How synchronous_standby_names includes the source. */
enum standby_listing { STANDBY_UNLISTED, STANDBY_BY_WILDCARD, STANDBY_BY_NAME };

struct postgres_source {
	enum source_phase phase;
	/* Behind the backlog. Its `log` is a copy of the decoder's position, which source_position takes. */
	struct postgres_position position;
	bool has_position;
	struct pgoutput decoder;
	struct snapshot snapshot;
	struct reselection reselection;
	uint32_t truncating_xid;            /* the last transaction with a truncate */
	uint64_t labels_digest, labels_lsn; /* of all enum labels, and the end of the log just before they were read */
	bool has_failed;                    /* a callback of the decoder has called driver_fail */
	enum standby_listing listing;
	uint64_t delayed_lsn, delayed_until_ms; /* the next confirmation with STANDBY_BY_WILDCARD */
	PGresult *
		partitions; /* owned: published tables and partitions by OID, with their roots, at the start of the session */
	uint64_t partitions_lsn; /* the end of the log just before that */
	bool has_several_tables; /* the publication, at some time in the session */
	bool has_equal_names;    /* likewise */
	bool has_lost_table;     /* likewise; the next process reports the gap */
	bool has_warned_of_size;
	bool takes_no_turns; /* a table of the recopy has had to begin again */
	uint64_t opened_ms;  /* the session */
	struct stamp stamp;  /* of the last change */
	struct backlog backlog;
	struct buf header, key, encoded;
	struct buf announced; /* the position at the end of the last batch */
	bool must_announce;   /* it should not wait for the next period */
	uint64_t synced_lsn, status_at_ms, announce_at_ms, watch_at_ms;
	uint64_t stall_at_ms;   /* in the phase PREPARING */
	uint64_t read_ms;       /* the end of the last read */
	uint64_t give_up_at_ms; /* 0 unless the server is shutting down */
};

static inline struct postgres_source *source_of(struct driver *d) { return ((struct postgres *)d->state)->source; }
static inline const struct libpq *libpq_of(struct driver *d) { return &((struct postgres *)d->state)->lib; }

/* ---- postgres_source.c ---- */

void source_on_change(void *driver, const struct pgoutput_change *change);
bool source_admit(void *driver, struct pgoutput_event *event);
/* Logs what the messages of a table will lack. */
void source_note_table(struct driver *d, const struct pgoutput_table *table);
/* Returns the size of the next message of replication, which the caller frees; 0 if none has arrived; -1 after driver_fail. */
must_check int source_receive(struct driver *d, char **message);
must_check bool source_decode(struct driver *d, struct pgoutput *decoder, struct slice message);
void source_end_replication(struct driver *d);

/* ---- postgres_partitions.c ---- */

/* An expression on pg_class c: SCHEMA.TABLE of the root of a partition, else NULL. */
#define PARTITION_ROOT_SQL                                                                                             \
	"(SELECT rn.nspname || '.' || r.relname FROM pg_catalog.pg_class r JOIN pg_catalog.pg_namespace rn "           \
	"ON rn.oid = r.relnamespace WHERE c.relispartition AND r.oid = pg_catalog.pg_partition_root(c.oid))"

/* Lists the partitions, and sets `has_several_tables`, over the source's connection, before it replicates. */
must_check bool partitions_list(struct driver *d, uint64_t end_lsn);
/* Callbacks of struct pgoutput. */
void partitions_complete_table(void *driver, struct pgoutput_table *table);
void partitions_find_whole_tables(void *driver, struct slice oids, struct buf *to);

/* ---- postgres_describe.c ---- */

/* Sets the table's definition from the catalog that this connection sees. `xid` is that of the change; 0 in a snapshot. */
must_check bool definition_query(struct driver *d, PGconn *connection, struct pgoutput_table *table, uint32_t xid);
/* The same for the table of a change, unless its definition is still valid. */
must_check bool definition_complete(struct driver *d, const struct pgoutput_event *event);

/* ---- postgres_rewrites.c ---- */

must_check bool definition_add_rewrites(
	struct driver *d, PGconn *connection, struct pgoutput_table *table, uint32_t xid);

/* ---- postgres_publication.c ---- */

/* Returns the publication's entries, which the caller frees, or NULL if the query fails. Appends the reason to `gap` if
 * changes of a table in the position are missing. */
PGresult *publication_compare(struct driver *d, PGconn *connection, struct buf *gap);
/* Returns true if a table has joined with rows, and the source takes snapshots, so that this is a gap. */
bool publication_has_joined(struct driver *d, const PGresult *entries);
/* Reports that gap for each table, or logs the table. */
void publication_report_joined(struct driver *d, const PGresult *entries);
/* Replaces the entries in the position. */
void publication_record(struct driver *d, const PGresult *entries);
/* Records added tables, or sets `has_lost_table`. */
void publication_watch(struct driver *d, PGconn *connection);

/* ---- postgres_recopy.c ---- */

/* An expression on pg_class c: its own OID, or that of its root. */
#define WHOLE_TABLE_SQL "COALESCE(pg_catalog.pg_partition_root(c.oid)::oid, c.oid)"

/* Adds the tables of new requests to the position, and begins their snapshot unless one is running. */
must_check bool recopy_take_requests(struct driver *d);
/* Appends the OIDs of the tables that are being copied, or of those that wait, as an array of PostgreSQL. */
void recopy_print_oids(struct buf *to, const struct recopy_progress *recopy, bool are_waiting);
must_check bool recopy_list_tables(struct driver *d); /* in a snapshot that has just been opened */
enum recopy_part {
	RECOPY_OUTSIDE, /* of the running snapshot: its changes pass */
	RECOPY_INSIDE,
	RECOPY_WAITING, /* for a later one, which replaces its changes */
};
enum recopy_part recopy_part_of(struct driver *d, uint32_t table_oid);
/* Returns true if the session should end, so that the changes of the other tables get their turn. */
bool recopy_turn_is_over(struct driver *d);
void recopy_end(struct driver *d); /* the snapshot is complete */

/* ---- postgres_slot.c ---- */

const char *slot_name(const struct connector_definition *d, const char *id);
/* Compares the position with the server, and leaves the phase CLOSED. `is_first`: no batch of this process is in flight. */
must_check bool slot_open(struct driver *d, bool is_first);
/* Leaves the phase PREPARING if the server has exported the snapshot. */
must_check bool slot_prepare_step(struct driver *d, bool *has_arrived);

/* ---- postgres_status.c ---- */

/* An expression: the enum standby_listing of this server. */
#define STANDBY_LISTING_SQL                                                                                            \
	"(SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN 0 WHEN names ~* "                                       \
	"'(^|[[:space:],(\"])thebes($|[[:space:],)\"])' "                                                              \
	"THEN 2 WHEN names ~ '[*]' THEN 1 ELSE 0 END FROM pg_catalog.current_setting('synchronous_standby_names') "    \
	"names)"
#define STANDBY_WILDCARD_WARNING                                                                                       \
	"synchronous_standby_names has *, which also matches the source. A commit that has waited five seconds for "   \
	"the "                                                                                                         \
	"synchronous standby can then end without it. Name your standbys in that setting"
#define STANDBY_NAME_WARNING                                                                                           \
	"synchronous_standby_names lists thebes, so commits wait for the source, also while its flow is paused or "    \
	"waits. Remove that name from the setting"

/* Sets `listing`, and logs a change of it. */
void status_watch_listing(struct driver *d, PGconn *connection);
/* Confirms `synced_lsn`, if the source is replicating. */
must_check bool status_send(struct driver *d);

/* ---- postgres_reselect.c ---- */

/* Adds the large values that a row lacks because of a row filter, where the table can be read. */
must_check bool reselection_complete(struct driver *d, struct pgoutput_event *event);
void reselection_close(struct driver *d);

/* ---- postgres_lag.c ---- */

/* Reports the lag and watches the publication, over a short connection of its own. Returns false if the server is shutting down. */
must_check bool lag_watch(struct driver *d);

/* ---- postgres_snapshot.c ---- */

/* Imports the snapshot that the source's connection has just exported. */
must_check bool snapshot_open(struct driver *d, const char *name, uint64_t lsn);
void snapshot_close(struct driver *d);
/* Adds the next row to the backlog, or makes another step, unless it must wait for the reader. */
must_check bool snapshot_step(struct driver *d, bool *has_arrived);
/* Runs a statement on the reader. Returns its result, which the caller frees, or NULL after driver_fail. */
PGresult *snapshot_query(struct driver *d, const char *sql, int count, const char *const parameters[]);
must_check bool snapshot_run(struct driver *d, const char *sql);

/* ---- postgres_snapshot_table.c ---- */

must_check bool snapshot_list_tables(struct driver *d);
/* Returns the OID in the listing's current row, or 0 after its end. */
uint64_t snapshot_listed_oid(struct driver *d);
/* Locks and describes that table. */
must_check bool snapshot_table_open(struct driver *d);
void snapshot_table_free(struct driver *d);
/* These append a query. The rows behind the cursor $1, or all; a hashed table has the hash as one more column. */
void snapshot_table_print_rows(struct driver *d, struct buf *sql, bool has_cursor);
/* For each key in the JSON array $2: `<`, `=` or `>`, its place relative to the cursor $1. */
void snapshot_table_print_places(struct driver *d, struct buf *sql);
/* The row with the key $1. */
void snapshot_table_print_lookup(struct driver *d, struct buf *sql);

/* ---- postgres_catch_up.c ---- */

/* Makes the decoder stop at the snapshot. */
must_check bool catch_up_begin(struct driver *d);
/* Returns false for the change of a row that is not yet copied. May rewrite the change. */
bool catch_up_admit(void *driver, struct pgoutput_event *event);
/* Decodes the messages that have arrived. */
must_check bool catch_up_step(struct driver *d, bool *has_arrived);

void postgres_print_identifier(struct buf *sql, const char *name);
void postgres_print_table(struct buf *sql, const struct pgoutput_table *table);

/* ---- postgres_old_rows.c ---- */

void definition_confirm_old_rows(struct driver *d, PGconn *connection, struct pgoutput_table *table);

#endif
