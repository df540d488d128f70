/* SPDX-License-Identifier: Apache-2.0 */
/* pgoutput — decodes version 1 of PostgreSQL's logical replication protocol into changes as JSON. No I/O.
 *
 * The server sends whole transactions in the order of their commits. So a position is an LSN and a number of rows: it is
 * behind all transactions whose commit record begins before the LSN, and behind so many changes of the one whose commit
 * record begins there. */
#ifndef THEBES_CONNECTOR_PGOUTPUT_H
#define THEBES_CONNECTOR_PGOUTPUT_H

#include <inttypes.h>

#include "thebes/json_tape.h"

enum { PGOUTPUT_COLUMNS_MAX = 1664, PGOUTPUT_TABLES_MAX = 100 * 1000 };

#define LSN_FORMAT "%" PRIX32 "/%" PRIX32
#define LSN_FMT(lsn) (uint32_t)((lsn) >> 32), (uint32_t)(lsn)
must_check bool lsn_parse(struct slice text, uint64_t *lsn);
/* Finds the LSN at which a server left `timeline`, in the text of its history file. Returns false if it was never on it. */
must_check bool timeline_find_end(struct slice history, uint64_t timeline, uint64_t *lsn);

struct pgoutput_position {
	uint64_t lsn, rows;
};
/* Borrowed during the callback. */
struct pgoutput_change {
	const char *operation;
	struct slice schema, table, json;
	struct slice key; /* the row's replica identity as JSON; empty if it has none, or if that is the whole row */
	struct pgoutput_position place;
	int64_t commit_wall_ns; /* 0 in a snapshot */
	bool is_root_unknown;
	bool is_key_partial;     /* other rows may have this key */
	struct slice definition; /* of its table */
};

struct pgoutput_column {
	const char *name; /* borrowed */
	uint32_t type;
	int32_t modifier;
	bool is_key;
	bool has_labels,
		is_array; /* the table's definition lists the labels of its enum type; it has arrays of those */
	bool is_in_some_key, is_in_all_keys; /* of the described partitions that have a key */
};
struct pgoutput_table {
	uint32_t oid;
	uint8_t *description; /* owned: the message, in which the names lie; NULL for a table of a snapshot */
	const char *schema, *name;
	char *partition_of;        /* SCHEMA.TABLE of its root, or NULL; owned if there is a description */
	bool is_root_unknown;      /* it may have been a partition */
	bool has_key;              /* a primary key or an index identifies its rows */
	bool is_identified_by_row; /* REPLICA IDENTITY FULL */
	bool has_partial_key;      /* the publication leaves out a column of that key */
	bool has_filter;
	bool has_keyed_partition, has_full_partition; /* among those whose changes have come under its name */
	/* Of postgres_describe.c; owned. `seen_labels` has those that were looked up in the definition. */
	bool has_definition;
	struct buf definition, seen_labels;
	uint64_t labels_digest; /* that of the source when the definition was read */
	size_t column_count;
	struct pgoutput_column columns[];
};
/* COLUMN_UNCHANGED also stands for a value of an old row that PostgreSQL has not logged. */
enum column_state { COLUMN_NULL = 'n', COLUMN_UNCHANGED = 'u', COLUMN_TEXT = 't' };
struct column_value {
	enum column_state state;
	struct slice text;
	bool is_reselected; /* it was read from the table, later than the change */
};
/* A change before it is printed. A row has a value for each column; either row may be NULL. */
struct pgoutput_event {
	const char *operation;
	const struct pgoutput_table *table;
	struct column_value *old_row, *new_row;
	bool may_be_partition; /* of a truncate */
	bool may_match_others; /* the old values, or the lack of them, may not identify the row */
	bool is_superseded;    /* an insert lacks values, but a later change removes the row from this key */
};

/* Set the first seven fields, and zero the others. */
struct pgoutput {
	/* Behind the last change that was reported, also during the callback. Changes before it are skipped. */
	struct pgoutput_position position;
	void (*on_change)(void *context, const struct pgoutput_change *change);
	void *context;
	/* May rewrite a change, and returns false to leave it out. May be NULL. */
	bool (*admit)(void *context, struct pgoutput_event *event);
	/* Appends a byte for each of the OIDs (4 bytes, big-endian): 1 if it is known to be no partition. May be NULL. */
	void (*find_whole_tables)(void *context, struct slice oids, struct buf *to);
	/* Sets what only the catalog has: `partition_of`, which the decoder frees, `is_root_unknown`, `has_partial_key` and
	 * `has_filter`. May be NULL. */
	void (*complete_table)(void *context, struct pgoutput_table *table);
	uint64_t stop_lsn; /* the position does not pass it; 0: there is no such bound */

	bool is_reply_requested; /* set by a keepalive; the caller clears it */
	bool is_in_transaction;
	struct pgoutput_position current; /* of the transaction that is arriving */
	uint32_t xid;
	int64_t commit_wall_ns;
	ARRAY(struct pgoutput_table *) tables; /* owned; in the order of their OIDs */
	uint32_t described_oids[2]; /* the last two tables that were described since the last change; else 0 */
	struct buf json, key, old_values, new_values;
	struct json_tape tape;
};

/* Decodes the content of one CopyData message. Returns false if it is malformed; the decoder can then only be freed. */
must_check bool pgoutput_decode(struct pgoutput *d, struct slice message);
/* Prints a change with `current`, `xid` and `commit_wall_ns`, and passes it to `on_change`. */
void pgoutput_print(struct pgoutput *d, const struct pgoutput_event *event);
struct pgoutput_table *pgoutput_table_find(const struct pgoutput *d, uint32_t oid); /* or NULL */
void pgoutput_deinit(struct pgoutput *d);

enum { PGOUTPUT_STATUS_BYTES = 34 };
/* Writes a standby status update, which lets the server forget the transactions before `flushed_lsn`. With 0 there, the
 * client is no synchronous standby. */
void pgoutput_status_encode(
	uint8_t to[PGOUTPUT_STATUS_BYTES], uint64_t written_lsn, uint64_t flushed_lsn, int64_t wall_ns);

/* ---- pgoutput_identity.c ---- */

/* Records that changes of `partition` come under the name of `root`. */
void identity_add_partition(struct pgoutput_table *root, const struct pgoutput_table *partition);
/* Keeps those records when a table is described again. */
void identity_keep_partitions(struct pgoutput_table *table, const struct pgoutput_table *before);
/* Reduces the old row of an update or delete to its real values, and sets `may_match_others`. An update without an old row
 * may get one, in `memory`. */
void identity_settle(struct pgoutput_event *event, struct buf *memory);

#endif
