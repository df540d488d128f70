/* SPDX-License-Identifier: Apache-2.0 */
/* Responses: complete ones, streams, server-sent events, and the switch to WebSocket. */
#include "http_internal.h"

const char *http_status_text(unsigned status)
{
	static const struct {
		unsigned status;
		const char *text;
	} texts[] = { { 101, "Switching Protocols" }, { 200, "OK" }, { 201, "Created" }, { 202, "Accepted" },
		{ 204, "No Content" }, { 207, "Multi-Status" }, { 301, "Moved Permanently" }, { 302, "Found" },
		{ 303, "See Other" }, { 304, "Not Modified" }, { 307, "Temporary Redirect" }, { 400, "Bad Request" },
		{ 401, "Unauthorized" }, { 403, "Forbidden" }, { 404, "Not Found" }, { 405, "Method Not Allowed" },
		{ 406, "Not Acceptable" }, { 408, "Request Timeout" }, { 409, "Conflict" }, { 410, "Gone" },
		{ 412, "Precondition Failed" }, { 413, "Content Too Large" }, { 415, "Unsupported Media Type" },
		{ 422, "Unprocessable Content" }, { 426, "Upgrade Required" }, { 429, "Too Many Requests" },
		{ 431, "Request Header Fields Too Large" }, { 500, "Internal Server Error" }, { 502, "Bad Gateway" },
		{ 503, "Service Unavailable" }, { 504, "Gateway Timeout" }, { 507, "Insufficient Storage" } };
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		if (texts[i].status == status) return texts[i].text;
	return "";
}

static void append_on_one_line(struct buf *to, struct slice text)
{
	for (size_t i = 0; i < text.n; i++) buf_append_byte(to, text.p[i] < ' ' || text.p[i] == 0x7f ? ' ' : text.p[i]);
}

void http_reply_header(struct http_exchange *x, const char *name, struct slice value)
{
	struct buf *lines = &http_conn_of(x)->reply_headers;
	buf_printf(lines, "%s: ", name);
	append_on_one_line(lines, value);
	buf_append_str(lines, "\r\n");
}

static bool request_is_head(const struct http_conn *hc) { return hc->parser.method == HTTP_HEAD; }
static bool request_is_1_1(const struct http_conn *hc)
{
	return hc->parser.http_major == 1 && hc->parser.http_minor == 1;
}
/* The unread rest of a request could be taken for the next one. */
static bool request_keeps_alive(const struct http_conn *hc)
{
	return hc->is_complete && llhttp_should_keep_alive(&hc->parser);
}

/* `length` is NULL for a response without a known one. */
static void reply_write_head(
	struct http_conn *hc, unsigned status, const char *type, const size_t *length, bool keeps_alive)
{
	struct http *h = hc->exchange.http;
	struct buf head = { 0 };
	ASSERT(hc->state == HTTP_IN_HANDLER && status >= 100 && status < 600);
	h->responses[status / 100 - 1]++;
	(void)buf_reserve(&head, 1024);
	buf_printf(&head, "HTTP/1.1 %u %s\r\n", status, http_status_text(status));
	if (type) buf_printf(&head, "Content-Type: %s\r\n", type);
	if (length) buf_printf(&head, "Content-Length: %zu\r\n", *length);
	if (h->site->headers) buf_append_str(&head, h->site->headers);
	buf_append_slice(&head, buf_slice(&hc->reply_headers));
	buf_append_str(&head, "Date: ");
	http_date_print(&head, io_wall_ns(h->net->io));
	buf_append_str(&head, keeps_alive ? "\r\n\r\n" : "\r\nConnection: close\r\n\r\n");
	conn_write(&hc->conn, buf_slice(&head));
	buf_deinit(&head);
}

void http_reply(struct http_exchange *x, unsigned status, const char *type, struct slice body)
{
	struct http_conn *hc = http_conn_of(x);
	bool has_body = status != 204 && status != 304, keeps_alive = request_keeps_alive(hc);
	reply_write_head(hc, status, has_body ? type : NULL, has_body ? &body.n : NULL, keeps_alive);
	if (has_body && !request_is_head(hc)) conn_write(&hc->conn, body);
	http_exchange_end(hc, keeps_alive);
}

/* ---- streams ---- */

void http_stream_begin(struct http_exchange *x, unsigned status, const char *type)
{
	struct http_conn *hc = http_conn_of(x);
	hc->is_chunked = request_is_1_1(hc); /* else the end of the connection ends the body */
	if (hc->is_chunked) http_reply_header(x, "Transfer-Encoding", SLICE("chunked"));
	http_reply_header(x, "Cache-Control", SLICE("no-store"));
	reply_write_head(hc, status, type, NULL,
		hc->is_chunked && !request_is_head(hc) && llhttp_should_keep_alive(&hc->parser));
	hc->state = HTTP_IN_STREAM;
	if (request_is_head(hc))
		conn_close_flushed(&hc->conn); /* the stream may never end; on_cancel follows */
	else if (hc->is_complete)
		conn_resume(&hc->conn); /* only a conn that reads notices its end */
}

bool http_stream_has_room(struct http_exchange *x)
{
	struct http_conn *hc = http_conn_of(x);
	ASSERT(hc->state == HTTP_IN_STREAM);
	return conn_is_open(&hc->conn) && conn_pending_bytes(&hc->conn) <= HTTP_PENDING_BYTES_MAX;
}

static void chunk_write_size(struct http_conn *hc, size_t bytes)
{
	char line[2 * sizeof bytes + 2];
	size_t at = sizeof line;
	line[--at] = '\n';
	line[--at] = '\r';
	for (; bytes; bytes /= 16) line[--at] = "0123456789abcdef"[bytes % 16];
	conn_write(&hc->conn, slice_of(line + at, sizeof line - at));
}

bool http_stream_write(struct http_exchange *x, struct slice part)
{
	struct http_conn *hc = http_conn_of(x);
	if (!http_stream_has_room(x)) return false;
	if (part.n == 0) return true; /* an empty chunk would end the body */
	if (hc->is_chunked) chunk_write_size(hc, part.n);
	conn_write(&hc->conn, part);
	if (hc->is_chunked) conn_write(&hc->conn, SLICE("\r\n"));
	return true;
}

/* Appends the field `data` for each line. */
static void event_append_data(struct buf *text, struct slice data)
{
	buf_append_str(text, "data: ");
	if (slice_find(data, '\n') < 0 && slice_find(data, '\r') < 0) {
		buf_append_slice(text, data);
		return;
	}
	for (size_t i = 0; i < data.n; i++) {
		if (data.p[i] == '\r' && i + 1 < data.n && data.p[i + 1] == '\n') continue;
		if (data.p[i] == '\r' || data.p[i] == '\n')
			buf_append_str(text, "\ndata: ");
		else
			buf_append_byte(text, data.p[i]);
	}
}

bool http_stream_event(struct http_exchange *x, const char *name, struct slice id, struct slice data)
{
	struct buf text = { 0 };
	(void)buf_reserve(&text, sizeof "event: \nid: \ndata: \n\n" + strlen(name) + id.n + data.n);
	if (name[0]) {
		buf_append_str(&text, "event: ");
		buf_append_str(&text, name);
		buf_append_byte(&text, '\n');
	}
	if (id.n) {
		buf_append_str(&text, "id: ");
		append_on_one_line(&text, id);
		buf_append_byte(&text, '\n');
	}
	event_append_data(&text, data);
	buf_append_str(&text, "\n\n");
	bool is_written = http_stream_write(x, buf_slice(&text));
	buf_deinit(&text);
	return is_written;
}

void http_stream_end(struct http_exchange *x)
{
	struct http_conn *hc = http_conn_of(x);
	ASSERT(hc->state == HTTP_IN_STREAM);
	if (hc->is_chunked) conn_write(&hc->conn, SLICE("0\r\n\r\n"));
	http_exchange_end(hc, hc->is_chunked && request_keeps_alive(hc));
}

void http_stream_abort(struct http_exchange *x)
{
	struct http_conn *hc = http_conn_of(x);
	ASSERT(hc->state == HTTP_IN_STREAM);
	http_exchange_end(hc, false);
}

/* ---- WebSocket (RFC 6455 §4.2) ---- */

static void upgrade_free(struct io_task *t) { http_conn_free(CONTAINER_OF(t, struct http_conn, task)); }

/* Refuses a request that is no handshake, and returns false then. */
static bool upgrade_check(struct http_conn *hc, struct slice key)
{
	enum { KEY_BYTES = 24 }; /* 16 bytes in base64 */
	struct http_exchange *x = &hc->exchange;
	bool is_offered =
		http_header_has(x, "Upgrade", SLICE("websocket")) && http_header_has(x, "Connection", SLICE("upgrade"));
	if (!is_offered || !http_header_has(x, "Sec-WebSocket-Version", SLICE("13"))) {
		http_reply_header(x, "Upgrade", SLICE("websocket"));
		http_reply_header(x, "Sec-WebSocket-Version", SLICE("13"));
		http_reply(x, 426, HTTP_TYPE_TEXT, SLICE("426 this address needs a WebSocket of version 13\n"));
		return false;
	}
	bool is_plain_get = hc->parser.method == HTTP_GET && request_is_1_1(hc) && hc->is_complete && !hc->body_bytes;
	if (is_plain_get && key.n == KEY_BYTES && conn_is_open(&hc->conn) && hc->conn.in_count == 0) return true;
	http_reply(x, 400, HTTP_TYPE_TEXT, SLICE("400 the WebSocket handshake is invalid\n"));
	return false;
}

bool http_upgrade_websocket(struct http_exchange *x, const char *protocol, struct websocket_options options,
	struct conn *to, const struct conn_ops *ops, struct mem_quota *parent)
{
	struct http_conn *hc = http_conn_of(x);
	struct slice key = http_header(x, "Sec-WebSocket-Key");
	ASSERT(hc->body_bytes_max != HTTP_STREAMED);
	if (!upgrade_check(hc, key)) return false;
	buf_append_str(&hc->reply_headers, "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: ");
	websocket_accept_print(&hc->reply_headers, key);
	buf_append_str(&hc->reply_headers, "\r\n");
	if (protocol && http_header_has(x, "Sec-WebSocket-Protocol", slice_of_str(protocol)))
		http_reply_header(x, "Sec-WebSocket-Protocol", slice_of_str(protocol));
	if (options.is_compressed)
		http_reply_header(x, "Sec-WebSocket-Extensions",
			SLICE("permessage-deflate; server_no_context_takeover; client_no_context_takeover"));
	if (options.is_unmasked) http_reply_header(x, "Nats-No-Masking", SLICE("true"));
	reply_write_head(hc, 101, NULL, NULL, true);
	conn_move(to, &hc->conn, ops, parent);
	conn_start_websocket(to, options);
	conn_resume(to);
	x->on_cancel = NULL;
	hc->state = HTTP_IN_HEAD;
	/* The caller of the handler still uses the connection. It leaves the list now, so that http_close skips it. */
	list_remove(&hc->link);
	http_place_move(hc, HTTP_NOWHERE);
	hc->task.run = upgrade_free;
	io_defer(to->net->io, &hc->task);
	return true;
}
