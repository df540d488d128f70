/* SPDX-License-Identifier: Apache-2.0 */
/* Selects dead letters by a condition and by time. The operation reads one candidate after the other with the rights
 * of its sender, and changes name ids. A leader that has the schema of its station tests the condition itself. */
#include "station_operation.h"

#include "thebes/expr.h"
#include "thebes/station_dead_letters.h"

/* A request ends after the message with which it reaches one of these. */
enum { SEARCH_READ_BYTES_MAX = 8 * 1024 * 1024, SEARCH_CONDITION_WORK_MAX = 2 * EXPR_WORK_MAX };
enum { SEARCH_SCHEMA_WAITS_MAX = 60 };

struct letter_search {
	struct expr *condition;   /* owned; may be NULL */
	struct expr_input *input; /* owned */
	int64_t since_ns, until_ns;
	/* Of a resend to the station, else 0. Its messages may fail again and match again, so later failures are left out. The
	 * cursor carries the time to the next request, as PARTITION:FROM@TIME. */
	uint64_t began_ns;
	struct buf cursor;  /* without that time */
	json_t *candidates; /* owned: [{"part", "letter"}] */
	size_t at;          /* in `candidates` */
	uint64_t room, read_bytes, work, unevaluated_count;
	operation_answer_fn *take;
	unsigned schema_wait_count;
};

static void letter_search_parse_time(struct station_operation *op, const char *key, int64_t *ns)
{
	json_t *time = json_get_field(op->request, key);
	if (time && !js_json_time(time, ns))
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "%s is not an RFC 3339 time", key);
}

static void letter_search_parse_cursor(struct station_operation *op)
{
	struct letter_search *search = op->search;
	struct slice cursor = json_get_slice(op->request, "cursor");
	ptrdiff_t mark = cursor.n ? slice_find(cursor, '@') : -1;
	buf_append_slice(&search->cursor, mark < 0 ? cursor : slice_first(cursor, (size_t)mark));
	if (mark >= 0 && slice_to_u64(slice_from(cursor, (size_t)mark + 1), &search->began_ns) != OK)
		operation_fail(op, JS_DEAD_LETTER_REQUEST, PAGE_CURSOR_PROBLEM);
	if (mark >= 0 || !json_field_is(op->request, "to", "station")) return;
	for (unsigned i = 0; i < op->part_count; i++) {
		int64_t now_ns;
		json_t *now = json_get_field(op->parts[i].info, "ts");
		if (now && js_json_time(now, &now_ns)) search->began_ns = u64_max(search->began_ns, (uint64_t)now_ns);
	}
}

void letter_search_open(struct station_operation *op)
{
	if (!letters_request_searches(op->request)) return;
	struct letter_search *search = op->search = NEW(struct letter_search);
	struct expr_error error;
	struct buf problem = { 0 };
	*search =
		(struct letter_search) { .input = expr_input_new(), .until_ns = INT64_MAX, .candidates = json_array() };
	expr_input_set_dialect(search->input, EXPR_DIALECT_SEARCH);
	letter_search_parse_time(op, "since", &search->since_ns);
	letter_search_parse_time(op, "until", &search->until_ns);
	letter_search_parse_cursor(op);
	if (!json_get_field(op->request, "where")) return;
	search->condition = expr_compile(json_get_slice(op->request, "where"), EXPR_CONDITION, &error);
	if (search->condition) return;
	expr_error_print(&problem, &error);
	operation_fail(op, JS_DEAD_LETTER_REQUEST, "where: %s", buf_str(&problem));
	buf_deinit(&problem);
}

bool letters_request_searches(json_t *request)
{
	return json_get_field(request, "where") || json_get_field(request, "since") || json_get_field(request, "until");
}

const char *letter_search_cursor(struct letter_search *search) { return buf_str(&search->cursor); }

void letter_search_add(struct station_operation *op, unsigned part, json_t *letter)
{
	(void)json_array_append_new(
		op->search->candidates, json_pack("{s:i,s:O}", "part", (int)part, "letter", letter));
}

static bool letter_is_in_period(const struct letter_search *search, json_t *letter)
{
	json_t *time = json_get_field(letter, "time");
	int64_t ns;
	return time && js_json_time(time, &ns) && ns >= search->since_ns && ns < search->until_ns &&
	       (!search->began_ns || (uint64_t)ns <= search->began_ns);
}

/* Sets *failure, which may be borrowed from the answer, as expr_test returns it. */
static bool letter_search_test(struct letter_search *search, const char *stream, json_t *answer, const char **failure)
{
	json_t *message = json_get_field(answer, "message"), *matches = json_get_field(answer, "matches");
	*failure = json_string_value(json_get_field(answer, "where_failure"));
	if (matches) {
		search->read_bytes += json_get_slice(message, "hdrs").n + json_get_slice(message, "data").n;
		search->unevaluated_count += json_get_flag(answer, "is_unevaluated");
		return json_is_true(matches);
	}
	struct buf header = { 0 }, payload = { 0 }, name = { 0 };
	station_name_external(&name, slice_of_str(stream), NULL);
	expr_input_set_source(search->input, &(struct expr_source) { .name = buf_slice(&name) });
	buf_deinit(&name);
	bool is_read = base64_decode(&header, json_get_slice(message, "hdrs")) &&
		       base64_decode(&payload, json_get_slice(message, "data"));
	expr_input_set(search->input, json_get_slice(message, "subject"), buf_slice(&header), buf_slice(&payload));
	json_t *time = json_get_field(message, "time");
	int64_t stored_ns;
	if (time && js_json_time(time, &stored_ns)) expr_input_set_time(search->input, stored_ns);
	enum expr_truth truth = EXPR_FALSE;
	if (message && is_read) *failure = expr_test(search->condition, search->input, &truth);
	search->read_bytes += header.n + payload.n;
	search->work += expr_input_work(search->input);
	search->unevaluated_count += truth != EXPR_TRUE && expr_input_warning(search->input);
	buf_deinit(&header);
	buf_deinit(&payload);
	return truth == EXPR_TRUE;
}

static json_t *letter_search_current(const struct letter_search *search) /* NULL after the last candidate */
{
	return json_get_field(json_array_get(search->candidates, search->at), "letter");
}

static void letter_search_advance(struct station_operation *op, unsigned part, bool is_match)
{
	struct letter_search *search = op->search;
	if (is_match) search->take(op, part, letter_search_current(search));
	search->room -= is_match;
	search->at++;
}

static void letter_search_end(struct station_operation *op)
{
	const struct letter_search *search = op->search;
	json_t *rest = letter_search_current(search);
	struct buf *next = &op->page.next;
	if (rest) {
		buf_clear(next);
		buf_printf(next, "%lld:%lld", json_get_number(rest, "partition"), json_get_number(rest, "id"));
	}
	if (next->n && search->began_ns) buf_printf(next, "@%llu", (unsigned long long)search->began_ns);
	json_field_set(op->result, "next", page_next_new(&op->page));
	json_field_set(op->result, "examined", json_integer((json_int_t)search->at));
	if (search->unevaluated_count)
		json_field_set(op->result, "unevaluated", json_integer((json_int_t)search->unevaluated_count));
}

static operation_answer_fn letter_search_read_done;

static void letter_search_continue(struct station_operation *op)
{
	struct letter_search *search = op->search;
	bool has_budget = search->read_bytes < SEARCH_READ_BYTES_MAX && search->work < SEARCH_CONDITION_WORK_MAX;
	for (json_t *letter; has_budget && search->room && (letter = letter_search_current(search)) != NULL;) {
		unsigned part = (unsigned)json_get_number(json_array_get(search->candidates, search->at), "part");
		bool is_in_period = letter_is_in_period(search, letter);
		if (is_in_period && search->condition) {
			operation_call(op, part,
				json_pack("{s:I,s:O}", "id", json_get_number(letter, "id"), "where",
					json_get_field(op->request, "where")),
				letter_search_read_done, "DLS.GET.%s", op->parts[part].stream);
			return;
		}
		letter_search_advance(op, part, is_in_period);
	}
	letter_search_end(op);
}

static void letter_search_read_done(struct station_operation *op, unsigned part, json_t *answer)
{
	bool is_gone = reply_is_error(answer, JS_DEAD_LETTER_NOT_FOUND);
	if (!is_gone && !operation_check(op, answer, NULL)) return;
	const char *problem = json_string_value(json_get_field(answer, "undecided"));
	if (problem && ++op->search->schema_wait_count > SEARCH_SCHEMA_WAITS_MAX) {
		operation_fail(op, JS_STORE_FAILED, "%s", problem);
		return;
	}
	if (problem) {
		letter_search_continue(op); /* reads the same letter again */
		operation_delay_last_call(op);
		return;
	}

	const char *failure = NULL;
	const bool is_match = !is_gone && letter_search_test(op->search, op->parts[part].stream, answer, &failure);
	if (failure) {
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "where cannot be computed for dead letter %lld of %s: %s",
			json_get_number(letter_search_current(op->search), "id"), op->parts[part].stream, failure);
		return;
	}
	letter_search_advance(op, part, is_match);
	letter_search_continue(op);
}

void letter_search_run(struct station_operation *op, uint64_t limit, operation_answer_fn *take)
{
	op->search->room = limit;
	op->search->take = take;
	letter_search_continue(op);
}

void letter_search_free(struct letter_search *search)
{
	if (!search) return;
	expr_free(search->condition);
	expr_input_free(search->input);
	buf_deinit(&search->cursor);
	json_decref(search->candidates);
	mem_free(search);
}
