/* SPDX-License-Identifier: Apache-2.0 */
/* Users must look at stored messages without consuming them. These routes return a page, one message, or a schema's
 * verdict, and change nothing. */
#include "messages/reader.h"

enum { TRIAL_MSGS = 100, TRIAL_PAYLOAD_BYTES = 1024 };

static void browse_deinit(void *state) { reader_deinit(state); }

static void answer_send(struct web_call *c, struct buf *answer)
{
	json_end_object(answer);
	web_reply_text(c, 200, buf_slice(answer));
	buf_deinit(answer);
}

/* ---- a page ---- */

static void answer_add_lack(struct buf *answer, struct reader *r)
{
	json_t *lack = reader_lack_new(r);
	partitions_print_lack(answer, lack);
	json_decref(lack);
}

static void page_answer(struct web_call *c)
{
	struct reader *r = c->state;
	struct buf answer = { 0 };
	json_begin(&answer);
	json_begin_array(&answer, "messages");
	for (size_t i = 0; i < r->page.count; i++) {
		json_begin_object(&answer, NULL);
		web_message_print(&answer, &r->page.items[i], r->payload_bytes_max);
		web_decoder_print(&r->decoder, i, &answer);
		json_end_object(&answer);
	}
	json_end_array(&answer);
	reader_progress_print(r, &answer);
	answer_add_lack(&answer, r);
	if (r->station.missing && r->part_count == r->station.count) {
		if (!reader_is_partial(r)) json_put_bool(&answer, "partial", true);
		json_put_u64(&answer, "missing_partition", r->station.missing);
	}
	web_decoder_print_schema(&r->decoder, &answer);
	answer_send(c, &answer);
}

void rest_messages_browse(struct web_call *c)
{
	struct reader *r = web_state(c, sizeof *r, browse_deinit);
	struct reader_start start;
	r->is_backward = strcmp(web_text(c, "direction"), "backward") == 0;
	r->msgs_max = web_number(c, "limit");
	r->on_page = page_answer;
	if (reader_read_params(r, c, &start) &&
		reader_open(r, c, web_text(c, "station"), web_number(c, "partition"), start))
		reader_next_page(r);
}

/* ---- one message ---- */

struct single {
	struct partitions station;
	unsigned index;
	struct web_message message;
	struct web_decoder decoder;
};

static void single_deinit(void *state)
{
	struct single *s = state;
	partitions_deinit(&s->station);
	web_message_deinit(&s->message);
	web_decoder_close(&s->decoder);
}

unsigned message_request(struct web_call *c, struct partitions *station, web_answer_fn *then)
{
	const uint64_t partition = web_number(c, "partition");
	if (!partitions_find(station, c, web_text(c, "station"), PARTITION_USE_READ) ||
		!partitions_check_number(station, c, partition))
		return 0;
	if (!partition && station->count > 1) {
		web_fail(c, 400, "each partition has its own sequences, so the request needs the parameter partition");
		return 0;
	}

	const unsigned index = partition ? (unsigned)partition - 1 : 0;
	c->timeout_ns = WEB_TIMEOUT_NS / 2;
	c->repeat_for_ns = WEB_TIMEOUT_NS;
	web_api(c, then, json_pack("{s:I}", "seq", (json_int_t)web_number(c, "seq")), "STREAM.MSG.GET.%s",
		partitions_stream(station, index));
	return index;
}

static void single_get(struct web_call *c, web_answer_fn *then)
{
	struct single *s = web_state(c, sizeof *s, single_deinit);
	s->index = message_request(c, &s->station, then);
	s->message.partition = partitions_number(&s->station, s->index);
}

static void single_answer(struct web_call *c)
{
	const struct single *s = c->state;
	struct buf answer = { 0 };
	json_begin(&answer);
	web_message_print(&answer, &s->message, web_number(c, "payload_bytes"));
	web_decoder_print(&s->decoder, 0, &answer);
	web_decoder_print_schema(&s->decoder, &answer);
	answer_send(c, &answer);
}

static void single_decode(struct web_call *c, json_t *answer)
{
	struct single *s = c->state;
	web_message_read(&s->message, json_get_field(answer, "message"));
	if (strcmp(web_text(c, "decode"), "true") == 0)
		(void)web_decoder_open(&s->decoder, c, partitions_stream(&s->station, s->index));
	web_decoder_add(&s->decoder, buf_slice(&s->message.payload), s->message.size, s->message.time_ns);
	web_decoder_run(&s->decoder, c, web_number(c, "payload_bytes"), single_answer);
}

void rest_message_get(struct web_call *c) { single_get(c, single_decode); }

static void single_download(struct web_call *c, json_t *answer)
{
	struct single *s = c->state;
	struct buf name = { 0 };
	web_message_read(&s->message, json_get_field(answer, "message"));
	buf_printf(&name, "%s-%u-%llu.bin", web_text(c, "station"), s->message.partition,
		(unsigned long long)s->message.seq);
	web_reply_download(c, buf_slice(&name), buf_slice(&s->message.payload));
	buf_deinit(&name);
}

void rest_message_download(struct web_call *c) { single_get(c, single_download); }

/* ---- the verdict of a schema ---- */

static void verdict_print(struct buf *to, const struct schema_error *error)
{
	json_put_str(to, "path", error->path);
	json_put_str(to, "reason", error->reason);
}

static void trial_answer(struct web_call *c)
{
	struct reader *r = c->state;
	size_t checked = web_decoder_reached_count(&r->decoder), invalid = 0;
	struct buf answer = { 0 }, next = { 0 };
	json_begin(&answer);
	json_begin_array(&answer, "failures");
	for (size_t i = 0; i < checked; i++) {
		const struct schema_error *error = web_decoder_error(&r->decoder, i);
		if (!error) continue;
		invalid++;
		json_begin_object(&answer, NULL);
		web_message_print(&answer, &r->page.items[i], r->payload_bytes_max);
		verdict_print(&answer, error);
		json_end_object(&answer);
	}
	json_end_array(&answer);
	uint64_t remaining = reader_remaining(r) + r->page.count - checked;
	reader_cursor_print(r, &next);
	json_put_u64(&answer, "checked", checked);
	json_put_u64(&answer, "valid", checked - invalid);
	json_put_u64(&answer, "invalid", invalid);
	json_put_text(&answer, "next", buf_slice(checked < r->page.count ? &r->page.items[checked - 1].place : &next));
	json_put_bool(&answer, "is_end", remaining == 0 && !reader_is_partial(r));
	answer_add_lack(&answer, r);
	json_put_u64(&answer, "remaining", remaining);
	web_decoder_print_schema(&r->decoder, &answer);
	answer_send(c, &answer);
	buf_deinit(&next);
}

/* A text without a type has that of the stored schema. */
static bool trial_open_schema(struct reader *r, struct web_call *c)
{
	const char *type_name = json_get_text(c->json, "schema_type");
	uint64_t version = (uint64_t)json_get_number(c->json, "version");
	enum schema_type type;
	if (!json_get_field(c->json, "content"))
		return web_decoder_open_version(&r->decoder, c, web_text(c, "schema"), version);
	if (version) {
		web_fail(c, 400, "version and content both give the schema: use one of them");
		return false;
	}
	if (!schema_type_parse(slice_of_str(type_name), &type)) {
		if (!web_decoder_open_version(&r->decoder, c, web_text(c, "schema"), 0)) return false;
		type = web_decoder_type(&r->decoder);
	}
	web_decoder_open_text(&r->decoder, type, slice_of_str(json_get_text(c->json, "content")),
		slice_of_str(json_get_text(c->json, "message")));
	return true;
}

void rest_schema_trial(struct web_call *c)
{
	struct reader *r = web_state(c, sizeof *r, browse_deinit);
	const struct reader_start start = { .cursor = slice_of_str(json_get_text(c->json, "cursor")) };
	r->is_backward = r->marks_places = true;
	r->msgs_max = json_get_field(c->json, "limit") ? (uint64_t)json_get_number(c->json, "limit") : TRIAL_MSGS;
	r->payload_bytes_max = TRIAL_PAYLOAD_BYTES;
	r->on_page = trial_answer;
	if (reader_open(
		    r, c, json_get_text(c->json, "station"), (uint64_t)json_get_number(c->json, "partition"), start) &&
		trial_open_schema(r, c))
		reader_next_page(r);
}

static void check_deinit(void *state) { web_decoder_close(state); }

static void check_answer(struct web_call *c)
{
	const struct schema_error *error = web_decoder_error(c->state, 0);
	struct buf answer = { 0 };
	json_begin(&answer);
	json_put_bool(&answer, "valid", !error);
	json_put_u64(&answer, "version", web_decoder_version(c->state));
	if (error) verdict_print(&answer, error);
	answer_send(c, &answer);
}

void rest_schema_check(struct web_call *c)
{
	struct web_decoder *d = web_state(c, sizeof *d, check_deinit);
	if (!message_fits(c, c->body.n) ||
		!web_decoder_open_version(d, c, web_text(c, "schema"), web_number(c, "version")))
		return;
	web_decoder_add(d, c->body, c->body.n, 0);
	web_decoder_run(d, c, 0, check_answer);
}
