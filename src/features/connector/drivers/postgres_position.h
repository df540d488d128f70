/* SPDX-License-Identifier: Apache-2.0 */
/* postgres_position — the stored position of a PostgreSQL source. No I/O.
 *
 *   system, timeline, LSN, rows                        8 bytes each; the rest is left out while it is empty
 *   states, table, digest of its order, ties, label    8 bytes each
 *   number of entries, entries                         4 bytes, and 12 bytes each
 *   time of the request, flag, two counts, tables      8 bytes, and 4 each; only with a bit in the state
 *   cursor                                             the rest */
#ifndef THEBES_CONNECTOR_POSTGRES_POSITION_H
#define THEBES_CONNECTOR_POSTGRES_POSITION_H

#include "pgoutput.h"

enum { PUBLICATION_ENTRIES_MAX = 1000, RECOPY_TABLES_MAX = 64 };

enum snapshot_state {
	SNAPSHOT_NONE,
	SNAPSHOT_FIRST,    /* copies rows; a reader has no others */
	SNAPSHOT_REPEATED, /* sends a truncate for each table, and then becomes SNAPSHOT_FIRST */
	SNAPSHOT_DONE,
};
/* What a reader of the messages has of a table. */
enum copy_state {
	COPY_EMPTY,
	COPY_STALE,   /* unknown rows: a truncate comes next */
	COPY_PARTIAL, /* the rows up to the cursor */
};

/* Tables are copied in the order of their OIDs, and rows in the order of their keys. */
struct snapshot_progress {
	enum snapshot_state state;
	uint64_t table_oid; /* lower ones are complete */
	enum copy_state copy;
	uint64_t order_digest; /* of the columns that the cursor refers to */
	struct buf cursor;     /* the last row's key, as a JSON array of texts */
	uint64_t ties;         /* in a table without a key: copied rows that equal the last one */
};

/* The publication itself, or one of its schemas or tables. */
struct publication_entry {
	uint32_t oid; /* of its row in the catalog. 0: a table that is published without one; 1: no longer published */
	uint32_t table_oid; /* 0: no table */
	uint32_t name_hash; /* 0: no table, or a partition */
};

/* The tables that are copied afresh, each with its partitions. */
struct recopy_progress {
	uint64_t request_us; /* of the last request that was taken; 0: there has been none */
	bool lacks_snapshot; /* the state is SNAPSHOT_NONE apart from this */
	/* A running snapshot has only the first `copied_count` tables, unless that is 0. The others wait for its end. */
	size_t count, copied_count;
	uint32_t oids[RECOPY_TABLES_MAX];
};

struct postgres_position {
	uint64_t system_id, timeline; /* LSNs can be compared only within one history */
	struct pgoutput_position log;
	struct snapshot_progress snapshot;
	struct recopy_progress recopy;
	uint64_t label_digest; /* of the last snapshot_label that has begun a snapshot */
	size_t entry_count;
	struct publication_entry entries[PUBLICATION_ENTRIES_MAX];
};

static inline bool snapshot_is_running(const struct snapshot_progress *s)
{
	return s->state == SNAPSHOT_FIRST || s->state == SNAPSHOT_REPEATED;
}
/* Moves to the start of the first table that has at least this OID. */
void snapshot_move_to(struct snapshot_progress *s, uint64_t table_oid);

/* Replaces the content of `to`, with at most FLOW_POSITION_BYTES_MAX. */
void postgres_position_encode(const struct postgres_position *at, struct buf *to);
/* Returns false if the bytes are not a position. `out` is zeroed, and the caller frees its cursor in both cases. */
must_check bool postgres_position_decode(struct slice bytes, struct postgres_position *out);

#endif
