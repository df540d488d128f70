/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of dead letters. Each is one request STATION.DLS_…. */
#include "manage.h"

#include <stdlib.h>

enum { COPIES_PER_REQUEST = 250 };

/* In a route, "group" is the exact name of a consumer if it can be one. */
static json_t *letters_body(const struct web_call *c)
{
	json_t *body = call_members(c);
	if (*json_get_text(body, "group"))
		json_field_set(body, "consumer", consumer_name_new(json_get_text(body, "group")));
	(void)json_object_del(body, "group");
	(void)json_object_del(body, "payload_bytes");
	return body;
}

static json_t *letters_body_to_read(const struct web_call *c)
{
	json_t *body = letters_body(c);
	json_field_set(body, "partial", json_true());
	return body;
}

/* Runs a request whose since and until may be durations. */
static void letters_run(struct web_call *c, enum station_request request, json_t *body, web_answer_fn *then)
{
	static const char *const times[] = { "since", "until" };
	for (size_t i = 0; i < COUNT_OF(times); i++) {
		int64_t ns;
		if (!json_get_field(body, times[i])) continue;
		if (!call_parse_time(c, times[i], json_get_text(body, times[i]), &ns)) {
			json_decref(body);
			return;
		}
		json_field_set(body, times[i], json_time_new(ns));
	}
	work_run(c, request, body, then);
}

static void letters_show(struct web_call *c, json_t *result)
{
	static const char *const members[] = { "total", "examined", "unevaluated", "next", "dead_letters", NULL };
	json_t *page = json_object();
	members_copy(page, result, members);
	partial_copy(page, result);
	web_reply(c, page);
}

void rest_dead_letters_list(struct web_call *c)
{
	json_t *body = letters_body_to_read(c);
	json_field_set(body, "total", json_true());
	letters_run(c, REQUEST_DLS_LIST, body, letters_show);
}

static void letters_show_info(struct web_call *c, json_t *result)
{
	(void)json_object_del(result, "is_station");
	(void)json_object_del(result, "missing_partition");
	web_reply(c, json_incref(result));
}

void rest_dead_letters_info(struct web_call *c)
{
	work_run(c, REQUEST_DLS_INFO, letters_body_to_read(c), letters_show_info);
}

/* ---- changes ---- */

static void job_show(struct web_call *c, json_t *result)
{
	web_reply_status(c, json_get_flag(c->json, "all") ? 202 : 200,
		json_pack("{s:O}", "job", json_object_get(result, "job")));
}

void rest_dead_letters_cancel(struct web_call *c) { work_run(c, REQUEST_DLS_CANCEL, letters_body(c), job_show); }

static json_t *change_report(json_t *change)
{
	static const char *const place[] = { "ref", "partition", "id", NULL }, *const ack[] = { "seq", "duplicate",
		NULL };
	json_t *report = json_object(), *error = json_get_field(change, "error");
	members_copy(report, change, place);
	if (error)
		json_field_set(report, "error",
			web_error_new((unsigned)json_get_number(error, "code"),
				(unsigned)json_get_number(error, "err_code"), json_get_slice(error, "description"),
				error));
	else
		members_copy(report, change, ack);
	return report;
}

static void changes_show(struct web_call *c, json_t *result)
{
	json_t *changes = json_get_field(result, "results"), *reports = work_of(c)->results;
	json_int_t failed = 0, count = (json_int_t)json_array_size(changes);
	for (size_t i = 0; i < json_array_size(changes); i++) {
		failed += json_get_field(json_array_get(changes, i), "error") != NULL;
		(void)json_array_append_new(reports, change_report(json_array_get(changes, i)));
	}
	if (json_get_field(result, "loss"))
		web_reply(c, json_pack("{s:O,s:O*}", "loss", json_get_field(result, "loss"), "plan",
				     json_get_field(result, "plan")));
	else if (!changes)
		job_show(c, result);
	else if (count && failed == count && !json_get_field(result, "examined"))
		web_fail_answer(c, json_array_get(changes, 0));
	else
		web_reply(c, json_pack("{s:I,s:I,s:O?,s:O}", "done", count - failed, "failed", failed, "next",
				     json_get_field(result, "next"), "results", reports));
}

static void changes_run(struct web_call *c, enum station_request request, json_t *body)
{
	json_field_set(body, "keep_going", json_true());
	letters_run(c, request, body, changes_show);
}

void rest_dead_letters_resend(struct web_call *c) { changes_run(c, REQUEST_DLS_RESEND, letters_body(c)); }

void rest_dead_letters_drop(struct web_call *c)
{
	json_t *body = letters_body(c);
	json_field_set(body, "as_protected", json_true());
	changes_run(c, REQUEST_DLS_DROP, body);
}

void rest_dead_letter_drop(struct web_call *c)
{
	json_t *body = work_station_body(c);
	json_field_set(body, "ids", json_pack("[s]", web_text(c, "id")));
	changes_run(c, REQUEST_DLS_DROP, body);
}

void rest_dead_letters_copy(struct web_call *c)
{
	json_t *body = letters_body(c);
	if (json_get_flag(body, "all")) json_field_set(body, "limit", json_integer(COPIES_PER_REQUEST));
	changes_run(c, REQUEST_DLS_COPY, body);
}

/* ---- one dead letter ---- */

static void letter_download(struct web_call *c, json_t *answer)
{
	struct buf name = { 0 }, payload = { 0 };
	buf_printf(&name, "%s-dead-letter-%lld.bin", json_get_text(answer, "station"),
		json_get_number(answer, "dead_letter.id"));
	(void)base64_decode(&payload, slice_of_str(json_get_text(answer, "message.data")));
	web_reply_download(c, buf_slice(&name), buf_slice(&payload));
	buf_deinit(&name);
	buf_deinit(&payload);
}

void rest_dead_letter_payload(struct web_call *c)
{
	work_run(c, REQUEST_DLS_GET, letters_body_to_read(c), letter_download);
}

/* Leaves out the member "id" of a message, because a dead letter has its own. */
static json_t *headers_new(struct slice block)
{
	struct buf text = { 0 };
	json_begin(&text);
	web_headers_print(&text, block);
	json_end_object(&text);
	json_t *members = js_json_load_reply(buf_slice(&text)),
	       *headers = json_incref(json_object_get(members, "headers"));
	json_decref(members);
	buf_deinit(&text);
	return headers ? headers : json_object();
}

static void letter_show(struct web_call *c)
{
	struct station_work *w = c->state;
	struct web_message m = { 0 };
	struct buf text = { 0 };
	json_t *report = json_object_get(w->body, "dead_letter");
	web_message_read(&m, json_object_get(w->body, "message"));
	json_field_set(report, "headers", headers_new(buf_slice(&m.header)));
	char *members = json_dumps(report, JSON_COMPACT | JSON_EMBED);
	json_begin(&text);
	buf_append_str(&text, members ? members : "");
	json_put_time(&text, "stored", m.time_ns);
	web_payload_print(&text, buf_slice(&m.payload), web_number(c, "payload_bytes"));
	web_decoder_print(&w->decoder, 0, &text);
	json_end_object(&text);
	web_reply_text(c, 200, buf_slice(&text));
	free(members);
	web_message_deinit(&m);
	buf_deinit(&text);
}

static void letter_decode(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	struct buf payload = { 0 };
	w->body = json_incref(answer);
	if (web_decoder_open(&w->decoder, c, json_get_text(answer, "stream"))) {
		(void)base64_decode(&payload, slice_of_str(json_get_text(answer, "message.data")));
		web_decoder_add(&w->decoder, buf_slice(&payload), payload.n, json_get_time_ns(answer, "message.time"));
	}
	web_decoder_run(&w->decoder, c, web_number(c, "payload_bytes"), letter_show);
	buf_deinit(&payload);
}

void rest_dead_letter_show(struct web_call *c) { work_run(c, REQUEST_DLS_GET, letters_body_to_read(c), letter_decode); }
