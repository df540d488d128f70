/* SPDX-License-Identifier: Apache-2.0 */
/* query_internal — a query passes these phases in order. A failure ends it in any of them.
 *
 *   FIND the partitions ─> LOCATE since and until ─> SCAN ─> COLLECT the table's results ─> SORT ─> ENDED
 *    ^────────── a leader has lost a view ───────────┘ */
#ifndef THEBES_QUERY_INTERNAL_H
#define THEBES_QUERY_INTERNAL_H

#include "thebes/aggregate.h"
#include "thebes/js_json.h"
#include "thebes/json_tape.h"
#include "thebes/query.h"

/* ---- plan.c: what the query and its scans both compile ---- */

struct query_plan {
	struct aggregate *aggregate; /* owned */
	struct expr *where;          /* owned; may be NULL */
	int64_t since_ns, until_ns;
	bool has_key, has_windows, overlaps;
	bool is_log; /* deletions and earlier values of keys are rows too */
};
/* Returns false and appends the reason. The plan needs query_plan_deinit in both cases. */
must_check bool query_plan_init(struct query_plan *plan, json_t *fields, struct buf *problem);
void query_plan_deinit(struct query_plan *plan);
json_t *query_plan_fields_new(json_t *request); /* the members that query_plan_init reads, with a default select */
bool query_stream_is_bucket(const char *stream);

/* A scan returns a plain row as stored time (8 bytes), sequence (8), length (4) and JSON. */
enum { PLAIN_SEQ_AT = 8, PLAIN_LENGTH_AT = 16, PLAIN_HEAD_BYTES = 20 };

/* ---- rows.c: the first `limit` rows in the requested order ---- */

enum { QUERY_ORDERS_MAX = 16 };
struct query_order {
	struct slice column; /* borrowed */
	bool is_descending, is_time;
};
struct query_rows {
	struct query_order orders[QUERY_ORDERS_MAX + 2]; /* window and key decide between equal rows */
	size_t order_count;
	ARRAY(struct sorted_row *); /* owned: a heap whose root is the last row, and behind it the sorted ones */
	size_t sorted_count;
	uint64_t limit, bytes;
	bool has_more;
	struct json_tape tape; /* scratch memory */
	struct buf sort_key;
};
must_check bool query_rows_set_order(
	struct query_rows *rows, const struct query_plan *plan, json_t *columns, json_t *order_by, struct buf *problem);
/* `place` decides last. Returns false unless `json` is an object. */
must_check bool query_rows_add(struct query_rows *rows, struct slice json, const struct aggregate_order *place);
bool query_rows_sort_step(struct query_rows *rows); /* returns true when all are sorted */
void query_rows_clear(struct query_rows *rows);
void query_rows_deinit(struct query_rows *rows);

/* ---- query.c ---- */

enum query_phase { QUERY_FIND, QUERY_LOCATE, QUERY_SCAN, QUERY_COLLECT, QUERY_SORT, QUERY_ENDED };

struct query_partition {
	char *stream; /* owned */
	uint32_t source, number;
	uint64_t next, end;     /* positions, as in a scan */
	uint64_t stored, holes; /* messages of the stream, and removed ones between them */
	uint64_t wanted;        /* plain rows after which no other can be in the result */
	uint64_t view;          /* the leader's id of the view that the scans share; 0: none */
	bool lacks_since, lacks_until, is_read;
	bool has_begun, is_cut; /* is_cut: `until` has moved the end */
};

struct query {
	struct operation operation;
	enum query_phase phase;
	json_t *request, *fields, *columns, *error, *lack; /* owned */
	struct query_plan plan;
	ARRAY(struct query_partition) partitions;
	size_t at;                         /* the station or partition in progress */
	struct operation *finder;          /* owned; may be NULL */
	struct operation_call scan, *call; /* call: borrowed, in flight */
	uint64_t give_up_ns;               /* 0 unless the last scan has failed */
	struct buf received, result;
	struct slice unfolded;         /* the rest of `received` */
	struct aggregate_table *table; /* owned */
	struct query_rows rows;
	struct query_progress progress;
	uint64_t messages_max, memory_bytes_max, hash_seed;
	unsigned restart_count;
	bool has_restarted_for_outage;
};
void query_advance(struct query *q); /* to the next phase */
void query_restart(struct query *q); /* forgets all partitions and rows */
/* Both end the query, unless it has failed before. `error` is taken. */
void query_fail_with(struct query *q, json_t *error);
void query_fail(struct query *q, unsigned status, const char *format, ...) printf_like(3, 4);

/* ---- partitions.c: the steps that may set q->call ---- */

void query_find_step(struct query *q);
void query_locate_step(struct query *q);
void query_scan_step(struct query *q);
/* Takes over the answer to q->call. `now_ns` bounds the repeats of a failed scan. */
void query_take_answer(struct query *q, json_t *answer, uint64_t now_ns);

#endif
