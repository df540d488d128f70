/* SPDX-License-Identifier: Apache-2.0 */
/* Follows a station with server-sent events. The next page is read when the client has taken the previous one, so a slow
 * client costs one page and misses nothing that the station still has. */
#include "messages/reader.h"

enum { FOLLOW_PAGE_MSGS = 256 };

struct follow {
	struct reader reader;
	size_t sent_count; /* of the page */
	bool has_begun;
	struct buf event;
	json_t *lack; /* owned: the partitions without a leader, as the client has been told; may be NULL */
};

static void follow_deinit(void *state)
{
	struct follow *f = state;
	reader_deinit(&f->reader);
	buf_deinit(&f->event);
	json_decref(f->lack);
}

/* The event "ready" has an id, so that a client which reconnects before the first message resumes here. */
static void follow_begin(struct web_call *c, struct follow *f)
{
	struct buf cursor = { 0 };
	reader_cursor_print(&f->reader, &cursor);
	json_begin(&f->event);
	json_put_text(&f->event, "cursor", buf_slice(&cursor));
	json_end_object(&f->event);
	web_events_begin(c);
	f->has_begun = true;
	if (!web_event(c, "ready", buf_slice(&cursor), buf_slice(&f->event))) web_stream_end(c);
	buf_deinit(&cursor);
}

/* Sends the event "partitions" if one was left out or has returned. Returns false if the client has no room for it. */
static bool follow_report_lack(struct web_call *c, struct follow *f)
{
	json_t *lack = reader_lack_new(&f->reader);
	bool is_told = f->lack ? json_equal(lack, f->lack) : json_object_size(lack) == 0;
	if (!is_told) {
		buf_clear(&f->event);
		json_begin(&f->event);
		if (json_object_size(lack) == 0) json_put_bool(&f->event, "partial", false);
		partitions_print_lack(&f->event, lack);
		json_end_object(&f->event);
		is_told = web_event(c, "partitions", SLICE_NULL, buf_slice(&f->event));
	}
	json_decref(is_told ? f->lack : lack);
	if (is_told) f->lack = lack;
	return is_told;
}

static void follow_read(struct web_call *c) { reader_next_page(c->state); }

static void follow_send(struct web_call *c)
{
	struct follow *f = c->state;
	struct reader *r = &f->reader;
	if (!f->has_begun) follow_begin(c, f);
	if (!follow_report_lack(c, f)) {
		if (!web_has_ended(c)) web_when_room(c, follow_send);
		return;
	}
	for (; f->sent_count < r->page.count; f->sent_count++) {
		const struct web_message *m = &r->page.items[f->sent_count];
		buf_clear(&f->event);
		json_begin(&f->event);
		web_message_print(&f->event, m, r->payload_bytes_max);
		web_decoder_print(&r->decoder, f->sent_count, &f->event);
		json_end_object(&f->event);
		if (web_event(c, "message", buf_slice(&m->place), buf_slice(&f->event))) continue;
		if (!web_has_ended(c)) web_when_room(c, follow_send);
		return;
	}
	f->sent_count = 0;
	if (!web_has_ended(c)) web_when_room(c, follow_read);
}

void rest_station_follow(struct web_call *c)
{
	struct follow *f = web_state(c, sizeof *f, follow_deinit);
	struct reader *r = &f->reader;
	struct slice last_id = web_header(c, "Last-Event-ID");
	struct reader_start start;
	r->follows = r->marks_places = true;
	r->msgs_max = FOLLOW_PAGE_MSGS;
	r->on_page = follow_send;
	if (!reader_read_params(r, c, &start)) return;
	if (last_id.n) start = (struct reader_start) { .cursor = last_id };
	if (reader_open(r, c, web_text(c, "station"), web_number(c, "partition"), start)) reader_next_page(r);
}
