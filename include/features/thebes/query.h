/* SPDX-License-Identifier: Apache-2.0 */
/* query — selects and aggregates over stored messages (docs/use/queries.md, docs/internals/queries.md).
 *
 * A query is an operation (thebes/operation.h). Its calls are scans, each of which a leader runs with a query_part. */
#ifndef THEBES_QUERY_H
#define THEBES_QUERY_H

#include "thebes/station_requests.h"

enum {
	QUERY_STATIONS_MAX = 64,
	QUERY_TEXT_BYTES_MAX = 15 * 1024, /* of all expressions, which each scan compiles */
	QUERY_MESSAGES_DEFAULT = 10 * 1000 * 1000,
	QUERY_ROW_BYTES_MAX = 2 * 1024 * 1024,
	QUERY_REST_ROWS_DEFAULT = 1000,
	QUERY_REST_ROWS_MAX = 10000,
	QUERY_REST_ANSWER_BYTES_MAX = 8 * 1024 * 1024,
	QUERY_REST_MEMORY_BYTES = 64 * 1024 * 1024,
	QUERY_CLI_MEMORY_BYTES = 1024 * 1024 * 1024,
};

struct query;
/* Takes over `request`, a QueryRequest of the REST API; without "limit" all rows are returned. An invalid request gives
 * a query that has failed. */
struct query *query_new(json_t *request, uint64_t memory_bytes_max, uint64_t hash_seed);
void query_free(struct query *q); /* accepts NULL */

/* Returns the query as an operation, whose steps take about a millisecond. Its result is the error, or else `lack`. */
struct operation *query_operation(struct query *q);
json_t *query_error(const struct query *q); /* {"error":{…}}, borrowed; NULL unless the query has failed */

struct query_progress {
	uint64_t examined, total, matched; /* messages; total is an upper bound until the end */
	uint64_t memory_bytes, row_count;
	json_t *lack;             /* borrowed: marked with the partitions that are left out (partial_mark) */
	bool has_ended, has_more; /* has_more: the limit has left rows out */
};
struct query_progress query_progress(const struct query *q);

/* After a successful end. Both are borrowed from the query. */
json_t *query_columns(const struct query *q);                /* an array of names */
struct slice query_row(const struct query *q, size_t index); /* a JSON object with these members */
/* Takes the next member off a row, and returns its value as JSON. */
struct slice query_cell_take(struct slice *row);

/* ---- the work of one scan ---- */

struct diag;
struct expr_input;
struct stream_config;
struct stream_msg;
struct query_part;
/* `fields` is the scan's member "query". Returns NULL and sets *e if it is invalid. */
struct query_part *query_part_new(
	json_t *fields, const struct stream_config *of_stream, uint64_t hash_seed, struct js_error *e);
void query_part_free(struct query_part *p); /* accepts NULL */
/* Returns the work, as expr_input_work does. */
uint64_t query_part_add(struct query_part *p, struct expr_input *in, const struct stream_msg *m);
bool query_part_is_full(const struct query_part *p);
bool query_part_is_last(const struct query_part *p); /* no scan of this partition follows */
/* Appends the member "query" of the answer, and counts the work. */
void query_part_finish(struct query_part *p, struct diag *diag, struct buf *to);

#endif
