/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the phases of a query, and turns the rows of its scans into the result. */
#include "query_internal.h"

enum { STEP_WORK = 1000 * 1000, ROW_WORK = 400, BYTE_WORK = 15 }; /* about nanoseconds */

void query_advance(struct query *q)
{
	ASSERT(q->phase < QUERY_ENDED);
	q->phase++;
	q->at = 0;
}

void query_fail_with(struct query *q, json_t *error)
{
	ASSERT(error);
	if (q->error)
		json_decref(error);
	else
		q->error = error;
	q->phase = QUERY_ENDED;
}

void query_fail(struct query *q, unsigned status, const char *format, ...)
{
	struct buf text = { 0 };
	va_list arguments;
	va_start(arguments, format);
	buf_vprintf(&text, format, arguments);
	va_end(arguments);
	query_fail_with(q, json_pack("{s:{s:i,s:o}}", "error", "code", (int)status, "description",
				   json_string_nocheck(buf_str(&text))));
	buf_deinit(&text);
}

static json_t *query_columns_new(const struct query_plan *plan)
{
	json_t *columns = plan->has_windows ? json_pack("[ss]", "window_start", "window_end") : json_array();
	if (plan->has_key) (void)json_array_insert_new(columns, 0, json_string("key"));
	for (size_t i = 0; aggregate_name(plan->aggregate, i).n; i++)
		(void)json_array_append_new(columns, json_text_new(aggregate_name(plan->aggregate, i)));
	return columns;
}

static void query_open_table(struct query *q)
{
	q->table = aggregate_table_new(q->plan.aggregate, q->hash_seed);
	if (aggregate_is_plain(q->plan.aggregate) || q->plan.has_key || q->plan.has_windows) return;
	struct aggregate_row none = aggregate_row_empty(q->plan.aggregate); /* as in SQL, no messages count 0 */
	bool is_loaded = aggregate_table_load(q->table, &none);
	ASSERT(is_loaded);
}

/* The rows of a partition cannot be taken out of the table. */
void query_restart(struct query *q)
{
	ASSERT((q->phase == QUERY_LOCATE || q->phase == QUERY_SCAN) && q->unfolded.n == 0);
	for (size_t i = 0; i < q->partitions.count; i++) mem_free(q->partitions.items[i].stream);
	q->partitions.count = q->at = 0;
	q->phase = QUERY_FIND;
	q->progress = (struct query_progress) { 0 };
	q->restart_count++;
	(void)json_object_clear(q->lack);

	query_rows_clear(&q->rows);
	aggregate_table_free(q->table);
	query_open_table(q);
}

static bool query_prepare(struct query *q, struct buf *problem)
{
	size_t station_count = json_array_size(json_get_field(q->request, "from"));
	if (station_count == 0 || station_count > QUERY_STATIONS_MAX) {
		buf_printf(problem, "a query reads 1 to %d stations", QUERY_STATIONS_MAX);
		return false;
	}
	if (json_dumpb(q->fields, NULL, 0, JSON_COMPACT) > QUERY_TEXT_BYTES_MAX) {
		buf_printf(problem, "the expressions of a query have at most %d bytes together", QUERY_TEXT_BYTES_MAX);
		return false;
	}
	if (!query_plan_init(&q->plan, q->fields, problem)) return false;
	q->columns = query_columns_new(&q->plan);
	query_open_table(q);
	return query_rows_set_order(&q->rows, &q->plan, q->columns, json_get_field(q->request, "order_by"), problem);
}

struct query *query_new(json_t *request, uint64_t memory_bytes_max, uint64_t hash_seed)
{
	struct query *q = NEW(struct query);
	struct buf problem = { 0 };
	q->request = request;
	q->lack = json_object();
	q->fields = query_plan_fields_new(request);
	q->memory_bytes_max = memory_bytes_max;
	q->hash_seed = hash_seed;
	q->messages_max = json_get_field(request, "max_messages") ? json_get_count(request, "max_messages")
								  : QUERY_MESSAGES_DEFAULT;
	q->rows.limit = json_get_count(request, "limit") ? json_get_count(request, "limit") : INT64_MAX;
	if (!query_prepare(q, &problem)) query_fail(q, 400, "%s", buf_str(&problem));
	buf_deinit(&problem);
	return q;
}

void query_free(struct query *q)
{
	if (!q) return;
	json_t *values[] = { q->request, q->fields, q->columns, q->error, q->lack, q->scan.body };
	struct buf *buffers[] = { &q->scan.subject, &q->received, &q->result };
	for (size_t i = 0; i < COUNT_OF(values); i++) json_decref(values[i]);
	for (size_t i = 0; i < COUNT_OF(buffers); i++) buf_deinit(buffers[i]);
	for (size_t i = 0; i < q->partitions.count; i++) mem_free(q->partitions.items[i].stream);
	array_deinit(&q->partitions);
	operation_free(q->finder);
	aggregate_table_free(q->table);
	query_rows_deinit(&q->rows);
	query_plan_deinit(&q->plan);
	mem_free(q);
}

/* ---- rows. Each function returns its work ---- */

static uint64_t query_add_result(struct query *q, struct slice json, const struct aggregate_order *place)
{
	if (!query_rows_add(&q->rows, json, place))
		query_fail(q, 422, "a row is not a JSON object of at most %d levels", JSON_DEPTH_MAX);
	return ROW_WORK + BYTE_WORK * json.n;
}

/* These two return 0 for an invalid row. */
static uint64_t query_take_plain_row(struct query *q)
{
	const struct query_partition *p = &q->partitions.items[q->at];
	const uint8_t *head = q->unfolded.p;
	struct slice rest = slice_from(q->unfolded, PLAIN_HEAD_BYTES);
	if (rest.n == 0 || le32_get(head + PLAIN_LENGTH_AT) > rest.n) return 0;
	struct slice json = slice_first(rest, le32_get(head + PLAIN_LENGTH_AT));
	const struct aggregate_order place = { (int64_t)le64_get(head), p->source, p->number,
		le64_get(head + PLAIN_SEQ_AT) };
	q->unfolded = slice_from(rest, json.n);
	return query_add_result(q, json, &place);
}

static uint64_t query_fold_row(struct query *q)
{
	struct aggregate_row row;
	if (!aggregate_row_take(q->plan.aggregate, &q->unfolded, &row) ||
		aggregate_table_fold(q->table, &row, INT64_MIN, UINT64_MAX) != AGGREGATE_FOLDED)
		return 0;
	return (ROW_WORK + BYTE_WORK * row.accumulators.n) * aggregate_windows_of(q->plan.aggregate, row.time_ns).count;
}

static void query_fold_step(struct query *q)
{
	for (uint64_t work = 0; work < STEP_WORK && q->unfolded.n && !q->error;) {
		uint64_t more = aggregate_is_plain(q->plan.aggregate) ? query_take_plain_row(q) : query_fold_row(q);
		if (!more)
			query_fail(
				q, 503, "the leader of %s has sent an invalid row", q->partitions.items[q->at].stream);
		work += more;
	}
}

static void query_collect_step(struct query *q)
{
	struct aggregate_row row;
	for (uint64_t work = 0; work < STEP_WORK && !q->error; work += aggregate_result_work(q->plan.aggregate)) {
		if (!aggregate_table_first(q->table, &row)) {
			query_advance(q);
			return;
		}
		buf_clear(&q->result);
		if (aggregate_result(q->plan.aggregate, &row, &q->result))
			work += query_add_result(q, buf_slice(&q->result), &(struct aggregate_order) { 0 });
		const char *problem = aggregate_result_problem(q->plan.aggregate);
		if (problem)
			query_fail(q, 422, "the result for the key %.*s cannot be computed: %s", SLICE_FMT(row.key),
				problem);
		aggregate_table_remove(q->table, row.time_ns, row.key);
	}
}

static struct query *query_of(struct operation *op) { return CONTAINER_OF(op, struct query, operation); }

static struct operation_call *query_step(struct operation *op)
{
	struct query *q = query_of(op);
	ASSERT(!q->call);
	if (query_progress(q).memory_bytes > q->memory_bytes_max)
		query_fail(q, 422,
			"the query needs more than %llu MiB of memory, so it has no result: ask for fewer keys, "
			"windows or rows",
			(unsigned long long)(q->memory_bytes_max / MIB));
	switch (q->phase) {
	case QUERY_FIND: query_find_step(q); break;
	case QUERY_LOCATE: query_locate_step(q); break;
	case QUERY_SCAN:
		query_fold_step(q);
		if (!q->unfolded.n && !q->error) query_scan_step(q);
		break;
	case QUERY_COLLECT: query_collect_step(q); break;
	case QUERY_SORT:
		if (query_rows_sort_step(&q->rows)) query_advance(q);
		break;
	case QUERY_ENDED: break;
	}
	return q->call;
}

static void query_answer(struct operation *op, struct operation_call *call, json_t *answer, uint64_t now_ns)
{
	ASSERT(call == query_of(op)->call);
	query_take_answer(query_of(op), answer, now_ns);
}

static json_t *query_result(struct operation *op)
{
	const struct query *q = query_of(op);
	return q->phase != QUERY_ENDED ? NULL : q->error ? q->error : q->lack;
}

static void query_free_operation(struct operation *op) { query_free(query_of(op)); }

struct operation *query_operation(struct query *q)
{
	static const struct operation_ops ops = { query_step, query_answer, query_result, query_free_operation };
	q->operation.ops = &ops;
	return &q->operation;
}

struct query_progress query_progress(const struct query *q)
{
	struct query_progress progress = q->progress;
	progress.memory_bytes =
		(q->table ? aggregate_table_usage(q->table).memory_bytes : 0) + q->rows.bytes + q->received.cap;
	progress.lack = q->lack;
	progress.row_count = q->rows.count;
	progress.has_more = q->rows.has_more;
	progress.has_ended = q->phase == QUERY_ENDED;
	return progress;
}

json_t *query_error(const struct query *q) { return q->error; }
json_t *query_columns(const struct query *q) { return q->columns; }
