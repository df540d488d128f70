/* SPDX-License-Identifier: Apache-2.0 */
/* Input is unmasked in place while it arrives, so a frame of any size needs no buffer. Each chunk of output is one binary
 * frame. Text frames are passed on like binary ones: the owner's protocol checks its bytes. No extensions. */
#include "websocket.h"

#include <openssl/sha.h>

#include "chunk.h"
#include "conn.h"

enum { FLAG_FINAL = 0x80, FLAGS_RESERVED = 0x70, FLAG_MASKED = 0x80, LENGTH_16 = 126, LENGTH_64 = 127, MASK_BYTES = 4 };
enum { CODE_NORMAL = 1000, CODE_PROTOCOL_ERROR = 1002, PONGS_PENDING_MAX = 16 };
_Static_assert(CHUNK_LARGE_BYTES <= UINT16_MAX + 1, "the length of a chunk fits 16 bits");

void websocket_accept_print(struct buf *out, struct slice key)
{
	uint8_t digest[SHA_DIGEST_LENGTH];
	struct buf text = { 0 };
	buf_append_slice(&text, key);
	buf_append_str(&text, "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"); /* RFC 6455 §1.3 */
	SHA1(text.p, text.n, digest);
	base64_encode(out, slice_of(digest, sizeof digest));
	buf_deinit(&text);
}

/* ---- output ---- */

void conn_start_websocket(struct conn *c)
{
	ASSERT(c->state == CONN_OPEN && !c->websocket && c->in_count == 0);
	c->websocket = NEW(struct websocket);
	c->out_end = c->out_at; /* the reply to the handshake is no frame */
}

void websocket_frame_begin(struct conn *c)
{
	c->websocket->has_open_frame = true;
	c->out_at += WEBSOCKET_OUT_HEADER_BYTES;
	c->out_bytes += WEBSOCKET_OUT_HEADER_BYTES;
}

void websocket_frame_end(struct conn *c, enum websocket_opcode opcode)
{
	bool was_open = c->websocket->has_open_frame && c->out_tail;
	c->websocket->has_open_frame = false;
	if (!was_open) return;
	uint8_t *frame = c->out_tail->data;
	size_t bytes = (size_t)(c->out_at - frame) - WEBSOCKET_OUT_HEADER_BYTES;
	frame[0] = (uint8_t)(FLAG_FINAL | (unsigned)opcode);
	if (bytes < LENGTH_16) {
		frame[1] = (uint8_t)bytes;
		memmove(frame + 2, frame + WEBSOCKET_OUT_HEADER_BYTES, bytes);
		c->out_at -= 2;
		c->out_bytes -= 2;
	} else {
		frame[1] = LENGTH_16;
		frame[2] = (uint8_t)(bytes >> 8);
		frame[3] = (uint8_t)bytes;
	}
	c->out_end = c->out_at;
}

static void websocket_write_control(struct conn *c, enum websocket_opcode opcode, const uint8_t *p, size_t n)
{
	conn_add_chunk(c, n, true);
	memcpy(c->out_at, p, n);
	c->out_at += n;
	c->out_bytes += n;
	websocket_frame_end(c, opcode);
	conn_mark_dirty(c);
}

void websocket_write_close(struct conn *c)
{
	unsigned code = c->websocket->close_code ? c->websocket->close_code : CODE_NORMAL;
	websocket_write_control(c, WEBSOCKET_CLOSE, (const uint8_t[]) { (uint8_t)(code >> 8), (uint8_t)code }, 2);
}

/* ---- input ---- */

static unsigned frame_opcode(const struct websocket *w) { return w->header[0] & 0x0fu; }
static bool frame_is_control(const struct websocket *w) { return frame_opcode(w) >= WEBSOCKET_CLOSE; }

static size_t frame_length_bytes(const struct websocket *w)
{
	unsigned length = w->header[1] & 0x7fu;
	return length == LENGTH_64 ? 8 : length == LENGTH_16 ? 2 : 0;
}

/* Checks the first two bytes of a frame. */
static bool frame_is_valid(const struct websocket *w)
{
	unsigned opcode = frame_opcode(w);
	if (w->header[0] & FLAGS_RESERVED || !(w->header[1] & FLAG_MASKED)) return false;
	if (frame_is_control(w))
		return opcode <= WEBSOCKET_PONG && w->header[0] & FLAG_FINAL && frame_length_bytes(w) == 0;
	return opcode <= WEBSOCKET_BINARY && (opcode == WEBSOCKET_CONTINUATION) == w->in_message;
}

static void frame_read_header(struct websocket *w, uint8_t byte)
{
	w->header[w->header_bytes++] = byte;
	if (w->header_bytes == 2 && !frame_is_valid(w)) w->close_code = CODE_PROTOCOL_ERROR;
	size_t length_bytes = frame_length_bytes(w);
	if (w->header_bytes < 2 + length_bytes + MASK_BYTES) return;
	w->payload_left = length_bytes ? 0 : w->header[1] & 0x7fu;
	for (size_t i = 0; i < length_bytes; i++) w->payload_left = w->payload_left << 8 | w->header[2 + i];
	if (w->payload_left > INT64_MAX) w->close_code = CODE_PROTOCOL_ERROR;
	w->in_payload = true;
	w->payload_seen = w->control_bytes = 0;
}

/* Returns the code that answers a close frame (RFC 6455 §7.4). */
static uint16_t frame_close_code(const struct websocket *w)
{
	if (w->control_bytes < 2) return w->control_bytes ? CODE_PROTOCOL_ERROR : CODE_NORMAL;
	unsigned code = (unsigned)w->control[0] << 8 | w->control[1];
	bool is_valid = (code >= 1000 && code <= 1014 && (code < 1004 || code > 1006)) || (code >= 3000 && code < 5000);
	return is_valid ? (uint16_t)code : CODE_PROTOCOL_ERROR;
}

static void frame_finish(struct conn *c)
{
	struct websocket *w = c->websocket;
	if (!c->out_head) w->pongs_pending = 0;
	if (!frame_is_control(w)) w->in_message = !(w->header[0] & FLAG_FINAL);
	if (frame_opcode(w) == WEBSOCKET_CLOSE) w->close_code = frame_close_code(w);
	/* A peer that sends pings and does not read must not fill memory. */
	if (frame_opcode(w) == WEBSOCKET_PING && w->pongs_pending < PONGS_PENDING_MAX) {
		w->pongs_pending++;
		websocket_write_control(c, WEBSOCKET_PONG, w->control, w->control_bytes);
	}
	w->in_payload = false;
	w->header_bytes = 0;
}

size_t websocket_decode(struct conn *c, uint8_t *p, size_t n)
{
	struct websocket *w = c->websocket;
	size_t data_bytes = 0;
	for (size_t at = 0; at < n && !w->close_code;) {
		if (w->in_payload) {
			size_t part = (size_t)u64_min(w->payload_left, n - at);
			const uint8_t *mask = w->header + w->header_bytes - MASK_BYTES;
			uint8_t *to = frame_is_control(w) ? w->control + w->control_bytes : p + data_bytes;
			for (size_t i = 0; i < part; i++) to[i] = p[at + i] ^ mask[(w->payload_seen + i) % MASK_BYTES];
			*(frame_is_control(w) ? &w->control_bytes : &data_bytes) += part;
			w->payload_seen += part;
			w->payload_left -= part;
			at += part;
		} else {
			frame_read_header(w, p[at++]);
		}
		if (w->in_payload && w->payload_left == 0) frame_finish(c);
	}
	return data_bytes;
}
