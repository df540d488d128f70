/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's part of a query: turns the messages of one scan into rows. */
#include "query_internal.h"

#include "thebes/bucket_format.h"
#include "thebes/diag.h"
#include "thebes/json_writer.h"
#include "thebes/stream.h"

enum { PART_ANSWER_BYTES = 256 * 1024, PART_MESSAGE_WORK = 300, PART_ROW_BYTE_WORK = 10 };

struct part_problem {
	uint64_t count, seq; /* seq and reason: of the first message */
	const char *reason;  /* static */
};

struct query_part {
	struct query_plan plan;
	struct aggregate_table *table; /* owned; see part_folds_rows */
	struct buf rows;
	uint32_t source, partition;
	uint64_t examined, examined_bytes, examined_max, matched, matched_max;
	struct part_problem failure;
	bool skips_tombstones, skips_delete_markers;
};

struct query_part *query_part_new(
	json_t *fields, const struct stream_config *of_stream, uint64_t hash_seed, struct js_error *e)
{
	struct query_part *p = NEW(struct query_part);
	struct buf problem = { 0 };
	if (!query_plan_init(&p->plan, fields, &problem)) {
		(void)js_error_set(e, JS_STATION_REQUEST, "%s", buf_str(&problem));
		buf_deinit(&problem);
		query_part_free(p);
		return NULL;
	}
	p->table = aggregate_table_new(p->plan.aggregate, hash_seed);
	p->source = (uint32_t)json_get_count(fields, "source");
	p->partition = (uint32_t)json_get_count(fields, "partition");
	p->examined_max = json_get_count(fields, "max_messages");
	p->matched_max = json_get_count(fields, "max_matches");
	p->skips_tombstones = !p->plan.is_log && of_stream->stages.keys.is_on;
	p->skips_delete_markers = !p->plan.is_log && query_stream_is_bucket(of_stream->name);
	return p;
}

void query_part_free(struct query_part *p)
{
	if (!p) return;
	aggregate_table_free(p->table);
	query_plan_deinit(&p->plan);
	buf_deinit(&p->rows);
	mem_free(p);
}

static void part_note_problem(struct part_problem *problem, uint64_t seq, const char *reason /* NULL: none */)
{
	if (reason && problem->count++ == 0) *problem = (struct part_problem) { 1, seq, reason };
}

/* Returns NULL, or why the message has no row. */
static const char *part_append_row(struct query_part *p, struct expr_input *in, const struct stream_msg *m)
{
	const struct aggregate_order order = { m->time_ns, p->source, p->partition, m->seq };
	size_t start = p->rows.n;
	if (!aggregate_is_plain(p->plan.aggregate)) return aggregate_row_make(p->plan.aggregate, in, &order, &p->rows);
	buf_append_le64(&p->rows, (uint64_t)m->time_ns);
	buf_append_le64(&p->rows, m->seq);
	buf_append_le32(&p->rows, 0);
	const char *problem = aggregate_plain_result(p->plan.aggregate, in, &p->rows);
	size_t length = p->rows.n - start - PLAIN_HEAD_BYTES;
	le32_put(p->rows.p + start + PLAIN_LENGTH_AT, (uint32_t)length);
	return length > QUERY_ROW_BYTES_MAX ? "its row has more than 2 MiB" : problem;
}

/* Overlapping windows would multiply the rows, and distinct values can be counted only where all of them meet. */
static bool part_folds_rows(const struct query_part *p)
{
	return !aggregate_is_plain(p->plan.aggregate) && !p->plan.overlaps &&
	       !aggregate_has_distinct(p->plan.aggregate);
}

static const char *part_fold_row(struct query_part *p)
{
	struct slice bytes = buf_slice(&p->rows);
	struct aggregate_row row;
	bool is_folded = aggregate_row_take(p->plan.aggregate, &bytes, &row) &&
			 aggregate_table_fold(p->table, &row, INT64_MIN, UINT64_MAX) == AGGREGATE_FOLDED;
	buf_clear(&p->rows);
	return is_folded ? NULL : "one of its values cannot be written as JSON";
}

static bool part_skips(const struct query_part *p, const struct stream_msg *m)
{
	if (m->time_ns < p->plan.since_ns || m->time_ns >= p->plan.until_ns) return true;
	return (p->skips_tombstones && m->payload.n == 0) ||
	       (p->skips_delete_markers && m->header.n && bucket_entry_removal(m->header));
}

uint64_t query_part_add(struct query_part *p, struct expr_input *in, const struct stream_msg *m)
{
	size_t start = p->rows.n;
	p->examined++;
	p->examined_bytes += m->header.n + m->payload.n;
	if (part_skips(p, m)) return 0;
	expr_input_set(in, m->subject, m->header, m->payload);
	expr_input_set_time(in, m->time_ns);
	enum expr_truth truth = EXPR_TRUE;
	const char *failure = p->plan.where ? expr_test(p->plan.where, in, &truth) : NULL;
	const bool matches = truth == EXPR_TRUE;
	if (matches) failure = part_append_row(p, in, m);
	uint64_t work = PART_MESSAGE_WORK + expr_input_work(in) + PART_ROW_BYTE_WORK * (p->rows.n - start);
	if (matches && !failure && part_folds_rows(p)) failure = part_fold_row(p);
	p->matched += matches;
	part_note_problem(&p->failure, m->seq, failure);
	return work;
}

bool query_part_is_last(const struct query_part *p)
{
	return p->failure.count || p->examined >= p->examined_max || p->matched >= p->matched_max;
}

bool query_part_is_full(const struct query_part *p)
{
	return query_part_is_last(p) || p->rows.n + aggregate_table_usage(p->table).encoded_bytes >= PART_ANSWER_BYTES;
}

static void part_print_problem(struct buf *to, const char *key, const struct part_problem *problem)
{
	if (problem->count == 0) return;
	json_begin_object(to, key);
	json_put_u64(to, "count", problem->count);
	json_put_u64(to, "seq", problem->seq);
	json_put_str(to, "reason", problem->reason);
	json_end_object(to);
}

void query_part_finish(struct query_part *p, struct diag *diag, struct buf *to)
{
	struct aggregate_row row;
	while (aggregate_table_take_changed(p->table, &row)) aggregate_row_encode(&row, &p->rows);
	json_begin_object(to, "query");
	json_put_u64(to, "examined", p->examined);
	json_put_u64(to, "matched", p->matched);
	part_print_problem(to, "failure", &p->failure);
	if (!p->failure.count) json_put_base64(to, "rows", buf_slice(&p->rows));
	json_end_object(to);
	diag_count(diag, COUNTER_query_scans);
	diag_add(diag, COUNTER_query_messages, p->examined);
	diag_add(diag, COUNTER_query_bytes, p->examined_bytes);
}
