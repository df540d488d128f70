/* SPDX-License-Identifier: Apache-2.0 */
/* message — messages in requests and answers of the REST API. */
#ifndef THEBES_WEB_MESSAGE_H
#define THEBES_WEB_MESSAGE_H

#include "thebes/message_json.h"
#include "thebes/scanned_msg.h"
#include "web_call.h"

/* ---- in answers ---- */

/* Appends the members size, payload, encoding and truncated. The payload is cut to `bytes_max`. */
void web_payload_print(struct buf *to, struct slice payload, size_t bytes_max);
/* Appends the member headers, with a list of values for each name, and id and key if the block has them. */
void web_headers_print(struct buf *to, struct slice block);

struct web_message {
	unsigned partition; /* 0 in a plain stream */
	uint64_t seq, size; /* size: of the whole payload, of which `payload` may be a part */
	int64_t time_ns;
	struct buf subject, header, payload;
	struct buf place; /* the cursor after the message, or the handle of its delivery */
};
/* Both fill a zeroed `m`: with the message of a get, or of a scan. */
void web_message_read(struct web_message *m, json_t *stored);
void web_message_copy(struct web_message *m, const struct scanned_msg *scanned);
void web_message_print(struct buf *to, const struct web_message *m, size_t payload_bytes_max); /* without braces */
void web_message_deinit(struct web_message *m);

struct web_messages {
	ARRAY(struct web_message);
};
void web_messages_deinit(struct web_messages *all);

/* ---- in requests ---- */

/* Removes the first header from the result of http_header_lines. Returns false after the last. */
bool request_header_next(struct slice *lines, struct slice *name, struct slice *value);
/* Appends the headers that a request names: with the parameter `header`, and as Thebes-Header-NAME, traceparent and
 * tracestate. Returns false if it has ended the call. */
must_check bool message_headers_of_request(struct web_call *c, struct buf *block);
/* Returns false, and ends the call, if a message of so many bytes exceeds max_payload. */
must_check bool message_fits(struct web_call *c, size_t bytes);
/* Returns false, and ends the call, if the header asks for a trace without a delivery. The web port traces nothing. */
must_check bool message_check_trace(struct web_call *c, struct slice header);

#endif
