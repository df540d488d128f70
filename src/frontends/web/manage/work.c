/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the partitions of a station, and sends a request to each. */
#include "manage.h"

#include "thebes/station_loss.h"

static void work_deinit(void *state)
{
	struct station_work *w = state;
	json_t *owned[] = { w->found, w->body, w->results, w->items, w->target };
	for (size_t i = 0; i < COUNT_OF(owned); i++) json_decref(owned[i]);
	operation_free(w->op);
	settings_deinit(&w->settings);
	web_decoder_close(&w->decoder);
	buf_deinit(&w->request);
	buf_deinit(&w->consumer);
	buf_deinit(&w->page.next);
}

struct station_work *work_of(struct web_call *c)
{
	if (c->state) return c->state;
	struct station_work *w = web_state(c, sizeof *w, work_deinit);
	w->results = json_array();
	w->items = json_array();
	w->settings.given = json_copy(c->json);
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	return w;
}

json_t *work_station_body(const struct web_call *c)
{
	return json_pack("{s:s,s:b}", "station", web_text(c, "station"), "exact", web_flag(c, "exact"));
}

static void work_found(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	w->found = json_incref(answer);
	c->timeout_ns = WEB_TIMEOUT_NS;
	w->then(c);
}

void work_find(struct web_call *c, bool is_change, web_handler_fn *then)
{
	json_t *body = work_station_body(c);
	work_of(c)->then = then;
	json_field_set(body, "unambiguous", json_boolean(is_change));
	if (!is_change) json_field_set(body, "partial", json_true());
	web_api(c, work_found, body, "THEBES.STATION.INFO");
}

void work_reply(struct web_call *c, json_t *answer)
{
	partial_copy(answer, work_of(c)->found);
	web_reply(c, answer);
}

void work_choose(struct station_work *w, const char *member)
{
	for (size_t i = 0; i < json_array_size(work_infos(w)); i++)
		if (!member || json_get_field(json_array_get(work_infos(w), i), member))
			(void)json_array_append_new(w->items, json_string(work_stream(w, i)));
}

/* ---- one stream after the other ---- */

/* Returns NULL after the last one. */
static const char *work_current(const struct station_work *w)
{
	return json_string_value(json_array_get(w->items, w->at));
}

static void work_begin(struct station_work *w, const char *request, web_handler_fn *then)
{
	buf_clear(&w->request);
	buf_append_str(&w->request, request);
	w->then = then;
	w->at = 0;
}

static void work_send(struct web_call *c, json_t *body, web_answer_fn *done)
{
	struct station_work *w = c->state;
	web_api(c, done, body, "%s.%s%s%s", buf_str(&w->request), work_current(w), w->consumer.n ? "." : "",
		buf_str(&w->consumer));
}

static web_answer_fn each_answered;

static void each_continue(struct web_call *c)
{
	struct station_work *w = c->state;
	if (work_current(w))
		work_send(c, json_incref(w->body), each_answered);
	else
		w->then(c);
}

static void each_answered(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	partition_entry_append(w->results, work_current(w), answer);
	w->at++;
	each_continue(c);
}

void work_on_each(struct web_call *c, const char *request, web_handler_fn *then)
{
	work_begin(c->state, request, then);
	each_continue(c);
}

/* ---- a page over all streams ---- */

static web_answer_fn page_answered;

static void work_page_continue(struct web_call *c)
{
	struct station_work *w = c->state;
	if (work_current(w))
		work_send(c, page_body_new(&w->page, work_current(w), w->body), page_answered);
	else
		w->then(c);
}

static void page_answered(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	page_add_answer(&w->page, work_current(w), answer, w->results);
	w->at++;
	work_page_continue(c);
}

void work_read_page(struct web_call *c, const char *request, const char *cursor, web_handler_fn *then)
{
	struct station_work *w = c->state;
	work_begin(w, request, then);
	if (page_parse_cursor(&w->page, cursor))
		work_page_continue(c);
	else
		web_fail(c, 400, PAGE_CURSOR_PROBLEM);
}

/* ---- a request about a station, run here ---- */

static void work_run_on_answer(struct slice subject, json_t *answer)
{
	json_t *error = json_get_field(answer, "error");
	if (!error) return;
	const unsigned code = (unsigned)json_get_number(error, "err_code");
	const unsigned status = web_status_of(error);
	json_field_set(error, "code", json_integer(status));

	const bool is_lookup = slice_has_prefix(subject, SLICE("$JS.API.STREAM.INFO."));
	if (is_lookup && !code && (status == 403 || status == 504)) /* as from work_find */
		json_field_set(error, "err_code",
			json_integer(js_error_code(status == 403 ? JS_STATION_DENIED : JS_STATION_NO_ANSWER)));
}

static json_t *work_deny(void *arg, struct slice subject)
{
	struct web_call *c = arg;
	return local_may_publish(&c->client, subject) ? NULL : web_denial_new(c, subject);
}

static void work_run_done(struct web_call *c, json_t *result)
{
	station_operation_prefer_denial(work_of(c)->op, work_deny, c);
	if (station_result_is_own_refusal(result)) diag_count(c->parts->diag, COUNTER_protection_refusals);
	if (!web_fail_answer(c, result)) work_of(c)->op_done(c, result);
}

void work_run(struct web_call *c, enum station_request request, json_t *body, web_answer_fn *then)
{
	static const struct web_operation_ops ops = { .on_answer = work_run_on_answer, .done = work_run_done };
	struct station_work *w = work_of(c);
	ASSERT(!w->op);
	w->op = station_operation_new(request, body);
	w->op_done = then;
	c->timeout_ns = WEB_TIMEOUT_NS;
	web_run(c, w->op, &ops);
}
