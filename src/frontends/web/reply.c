/* SPDX-License-Identifier: Apache-2.0 */
/* Replies: JSON, downloads and server-sent events. */
#include "web_internal.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"
#include "thebes/station_queue.h"

#define KEEP_ALIVE_NS SECONDS(15) /* proxies close a silent connection after 30 or 60 seconds */
#define ROOM_POLL_NS MILLIS(2)
#define DOWNLOAD_TYPE "application/octet-stream"

void web_json_append(struct buf *to, json_t *value)
{
	bool is_printed = json_dump_append(to, value, JSON_COMPACT | JSON_ENCODE_ANY);
	ASSERT(is_printed);
	json_decref(value);
}

void web_reply_header(struct web_call *c, const char *name, struct slice value)
{
	if (c->exchange) http_reply_header(c->exchange, name, value);
}

static void reply_send(struct web_call *c, unsigned status, const char *type, struct slice body)
{
	struct http_exchange *x = c->exchange;
	web_reply_header(c, "Cache-Control", SLICE("no-store"));
	call_end(call_of(c));
	if (x) http_reply(x, status, type, body);
}

void web_warn_of_group(struct web_call *c, json_t *answer)
{
	struct buf *warning = &call_of(c)->warning;
	if (!json_get_flag(answer, "is_further_group")) return;
	if (warning->n) buf_append_str(warning, "; ");
	queue_print_warning(warning, json_get_text(answer, "station"), json_get_text(answer, "group.group"));
}

void web_reply_text(struct web_call *c, unsigned status, struct slice json)
{
	const struct slice warning = buf_slice(&call_of(c)->warning);
	struct buf warned = { 0 };
	if (warning.n && json.n && json.p[json.n - 1] == '}') {
		buf_append(&warned, json.p, json.n - 1);
		json_put_text(&warned, "warning", warning);
		json_end_object(&warned);
	}
	reply_send(c, status, HTTP_TYPE_JSON, warned.n ? buf_slice(&warned) : json);
	buf_deinit(&warned);
}

void web_reply_status(struct web_call *c, unsigned status, json_t *answer)
{
	struct buf text = { 0 };
	if (answer) web_json_append(&text, answer);
	if (answer || status == 204)
		web_reply_text(c, status, buf_slice(&text));
	else
		web_fail(c, 500, "the server could not encode its answer");
	buf_deinit(&text);
}

void web_reply(struct web_call *c, json_t *answer) { web_reply_status(c, c->route->statuses[0], answer); }

/* ---- downloads ---- */

static bool byte_is_safe_in_name(uint8_t c)
{
	return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '.' || c == '-' || c == '_';
}

/* RFC 6266: a name in ASCII, and the exact one. The sandbox holds even if a browser should render the content. */
static void download_add_headers(struct web_call *c, struct slice name)
{
	enum { NAME_BYTES_MAX = 255 };
	struct buf value = { 0 };
	bool is_exact = true;
	if (name.n == 0 || name.n > NAME_BYTES_MAX) name = SLICE("download");
	buf_append_str(&value, "attachment; filename=\"");
	for (size_t i = 0; i < name.n; i++) {
		is_exact &= byte_is_safe_in_name(name.p[i]);
		buf_append_byte(&value, byte_is_safe_in_name(name.p[i]) ? name.p[i] : '_');
	}
	buf_append_str(&value, is_exact ? "\"" : "\"; filename*=UTF-8''");
	for (size_t i = 0; !is_exact && i < name.n; i++) {
		uint8_t byte = name.p[i] == '/' || name.p[i] == '\\' || name.p[i] < ' ' ? '_' : name.p[i];
		buf_printf(&value, byte_is_safe_in_name(byte) ? "%c" : "%%%02X", byte);
	}
	web_reply_header(c, "Content-Disposition", buf_slice(&value));
	web_reply_header(c, "Content-Security-Policy", SLICE("sandbox"));
	buf_deinit(&value);
}

void web_reply_download(struct web_call *c, struct slice file_name, struct slice content)
{
	download_add_headers(c, file_name);
	reply_send(c, 200, DOWNLOAD_TYPE, content);
}

void web_download_begin(struct web_call *c, struct slice file_name)
{
	if (web_has_ended(c)) return;
	download_add_headers(c, file_name);
	http_stream_begin(c->exchange, 200, DOWNLOAD_TYPE);
	call_of(c)->state = CALL_DOWNLOAD;
}

/* ---- streams ---- */

bool web_write(struct web_call *c, struct slice part) { return c->exchange && http_stream_write(c->exchange, part); }

bool web_event(struct web_call *c, const char *name, struct slice id, struct slice data)
{
	call_of(c)->has_written = true;
	return c->exchange && http_stream_event(c->exchange, name, id, data);
}

/* Runs twice in each interval, so that no silence is longer than one. */
static void events_watch(struct web_call *c)
{
	struct call *k = call_of(c);
	int64_t left_ns = k->expiry_ns ? k->expiry_ns - io_wall_ns(c->parts->io) : INT64_MAX;
	if (left_ns <= 0) {
		web_fail(c, 401, "the login has expired");
		return;
	}
	k->has_written = !k->has_written && web_write(c, SLICE(":\n\n"));
	call_timer_start(&k->watch, u64_min(KEEP_ALIVE_NS / 2, (uint64_t)left_ns), events_watch);
}

void web_events_begin(struct web_call *c)
{
	if (web_has_ended(c)) return;
	web_reply_header(c, "X-Accel-Buffering", SLICE("no")); /* for nginx */
	http_stream_begin(c->exchange, 200, HTTP_TYPE_EVENTS);
	call_of(c)->state = CALL_EVENTS;
	c->parts->monitor->web_event_stream_count++;
	events_watch(c);
}

static void room_check(struct web_call *c)
{
	struct call *k = call_of(c);
	if (http_stream_has_room(c->exchange))
		k->on_room(c);
	else
		call_timer_start(&k->room, ROOM_POLL_NS, room_check);
}

void web_when_room(struct web_call *c, web_handler_fn *then)
{
	if (web_has_ended(c)) return;
	call_of(c)->on_room = then;
	call_timer_start(&call_of(c)->room, 0, room_check);
}

void web_stream_end(struct web_call *c)
{
	struct http_exchange *x = c->exchange;
	call_end(call_of(c));
	if (x) http_stream_end(x);
}
