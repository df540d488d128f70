/* SPDX-License-Identifier: Apache-2.0 */
/* Runs a query as the caller, one step in a turn. */
#include "messages/partitions.h"

#include "thebes/query.h"

#define PROGRESS_INTERVAL_NS MILLIS(250)

struct web_query {
	struct query *query; /* owned */
	uint64_t held_bytes, report_ns;
	struct buf text;
};

static void web_query_deinit(void *state)
{
	struct web_query *w = state;
	query_free(w->query);
	buf_deinit(&w->text);
}

static bool web_query_has_events(const struct web_call *c) { return c->route->answer == WEB_ANSWER_EVENTS; }

/* Leaves the object open. */
static void web_query_print_progress(struct buf *to, const struct query_progress *progress)
{
	buf_clear(to);
	json_begin(to);
	json_put_u64(to, "examined", progress->examined);
	json_put_u64(to, "total", progress->total);
	json_put_u64(to, "matched", progress->matched);
}

static void web_query_print_texts(struct buf *to, json_t *columns, struct slice row)
{
	json_begin_object(to, NULL);
	for (size_t i = 0; i < json_array_size(columns); i++)
		json_put_text(to, json_string_value(json_array_get(columns, i)), query_cell_take(&row));
	json_end_object(to);
}

static void web_query_print_result(struct web_query *w, bool as_text)
{
	struct query_progress progress = query_progress(w->query);
	struct buf *to = &w->text;
	size_t count = 0;
	web_query_print_progress(to, &progress);
	json_put_u64(to, "incomplete", 0); /* the released interface requires the member */
	json_key(to, "columns");
	web_json_append(to, json_incref(query_columns(w->query)));
	json_begin_array(to, "rows");
	for (; count < progress.row_count && to->n < QUERY_REST_ANSWER_BYTES_MAX; count++) {
		if (as_text)
			web_query_print_texts(to, query_columns(w->query), query_row(w->query, count));
		else
			json_put_raw(to, NULL, query_row(w->query, count));
	}
	json_end_array(to);
	/* Clients that do not know "partial" must not take the rows for all. */
	json_put_bool(to, "has_more",
		progress.has_more || count < progress.row_count || json_get_flag(progress.lack, "partial"));
	partitions_print_lack(to, progress.lack);
	json_end_object(to);
}

static void web_query_reply(struct web_call *c)
{
	struct web_query *w = c->state;
	if (!web_query_has_events(c))
		web_reply_text(c, 200, buf_slice(&w->text));
	else if (web_event(c, "result", SLICE_NULL, buf_slice(&w->text)))
		web_stream_end(c);
	else
		web_when_room(c, web_query_reply);
}

/* The stream begins after the first scan, so that most errors have their status. A slow reader misses events. */
static void web_query_report(struct web_call *c, const struct query_progress *progress)
{
	struct web_query *w = c->state;
	uint64_t now_ns = io_now_ns(c->parts->io);
	if (now_ns < w->report_ns || (!progress->examined && !progress->has_ended)) return;
	if (!w->report_ns) web_events_begin(c);
	w->report_ns = now_ns + PROGRESS_INTERVAL_NS;
	web_query_print_progress(&w->text, progress);
	json_end_object(&w->text);
	(void)web_event(c, "progress", SLICE_NULL, buf_slice(&w->text));
}

static void web_query_on_step(struct web_call *c)
{
	struct web_query *w = c->state;
	if (web_fail_answer(c, query_error(w->query))) return;
	struct query_progress progress = query_progress(w->query);
	if (progress.memory_bytes > w->held_bytes && !web_hold_memory(c, progress.memory_bytes - w->held_bytes)) {
		web_fail(c, 429, "the account runs too many large queries at once: try again shortly");
		return;
	}
	w->held_bytes = u64_max(w->held_bytes, progress.memory_bytes);
	if (web_query_has_events(c)) web_query_report(c, &progress);
}

static void web_query_done(struct web_call *c, json_t *result)
{
	(void)result;
	web_query_print_result(c->state, json_get_flag(c->json, "as_text"));
	web_query_reply(c);
}

void rest_query_run(struct web_call *c)
{
	static const struct web_operation_ops ops = { .on_step = web_query_on_step, .done = web_query_done };
	struct web_query *w = web_state(c, sizeof *w, web_query_deinit);
	uint64_t share = web_memory_share(c);
	if (!json_get_field(c->json, "limit")) json_field_set(c->json, "limit", json_integer(QUERY_REST_ROWS_DEFAULT));
	w->query =
		query_new(json_incref(c->json), u64_min(share, QUERY_REST_MEMORY_BYTES), io_random_u64(c->parts->io));
	web_run(c, query_operation(w->query), &ops);
}

void rest_query_events(struct web_call *c) { rest_query_run(c); }
