/* SPDX-License-Identifier: Apache-2.0 */
/* Input is unmasked in place while it arrives, so a frame of any size needs no buffer. Each chunk of output is one binary
 * frame. Text frames are passed on like binary ones: the owner's protocol checks its bytes. */
#include "websocket.h"

#include <openssl/sha.h>

#include "chunk.h"
#include "conn.h"

enum { FLAG_FINAL = 0x80, FLAG_DEFLATED = 0x40, FLAGS_RESERVED = 0x30, FLAG_MASKED = 0x80 };
enum { LENGTH_16 = 126, LENGTH_64 = 127, MASK_BYTES = 4, PONGS_PENDING_MAX = 16 };
static_assert(CHUNK_LARGE_BYTES <= UINT16_MAX + 1, "the length of a chunk fits 16 bits");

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

/* `to` may be `from`, or lie before it. `offset` is that of `from` in the frame's payload. */
static void mask_apply(uint8_t *to, const uint8_t *from, size_t n, const uint8_t *mask, uint64_t offset)
{
	uint8_t turned[sizeof(uint64_t)];
	uint64_t wide, word;
	for (size_t i = 0; i < sizeof turned; i++) turned[i] = mask[(offset + i) % MASK_BYTES];
	memcpy(&wide, turned, sizeof wide);
	size_t at = 0;
	for (; at + sizeof word <= n; at += sizeof word) {
		memcpy(&word, from + at, sizeof word);
		word ^= wide;
		memcpy(to + at, &word, sizeof word);
	}
	for (; at < n; at++) to[at] = from[at] ^ turned[at % MASK_BYTES];
}

void conn_start_websocket(struct conn *c, struct websocket_options o)
{
	ASSERT(c->state == CONN_OPEN && !c->websocket && (c->delivering_input || c->in_count == 0));
	c->websocket = NEW(struct websocket);
	c->websocket->options = o;
	c->out_end = c->out_at; /* the handshake is no frame */
}

/* ---- output ---- */

static size_t out_mask_bytes(const struct websocket *w)
{
	return w->options.is_client && !w->options.is_unmasked ? MASK_BYTES : 0;
}

static size_t out_header_bytes(const struct websocket *w, size_t payload_bytes)
{
	return (payload_bytes < LENGTH_16 ? 2 : 4) + out_mask_bytes(w);
}

void websocket_frame_begin(struct conn *c)
{
	c->websocket->has_open_frame = true;
	c->out_at += out_header_bytes(c->websocket, SIZE_MAX);
	c->out_bytes += out_header_bytes(c->websocket, SIZE_MAX);
}

void websocket_frame_end(struct conn *c, enum websocket_opcode opcode)
{
	struct websocket *w = c->websocket;
	bool was_open = w->has_open_frame && c->out_tail;
	w->has_open_frame = false;
	if (!was_open) return;
	uint8_t *frame = c->out_tail->data, *written = frame + out_header_bytes(w, SIZE_MAX);
	size_t bytes = (size_t)(c->out_at - written);
	size_t deflated =
		w->options.is_compressed && opcode == WEBSOCKET_BINARY ? websocket_deflate(c->net, written, bytes) : 0;
	if (deflated) bytes = deflated;
	frame[0] = (uint8_t)(FLAG_FINAL | (deflated ? FLAG_DEFLATED : 0) | (unsigned)opcode);
	frame[1] = (uint8_t)((out_mask_bytes(w) ? FLAG_MASKED : 0) | size_min(bytes, LENGTH_16));
	if (bytes >= LENGTH_16) {
		frame[2] = (uint8_t)(bytes >> 8);
		frame[3] = (uint8_t)bytes;
	}
	uint8_t *payload = frame + out_header_bytes(w, bytes);
	if (out_mask_bytes(w)) {
		io_random(c->net->io, payload - MASK_BYTES, MASK_BYTES);
		mask_apply(payload, written, bytes, payload - MASK_BYTES, 0);
	} else if (payload != written) {
		memmove(payload, written, bytes);
	}
	c->out_bytes -= (size_t)(c->out_at - (payload + bytes));
	c->out_end = c->out_at = payload + bytes;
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
	unsigned code = c->websocket->close_code ? c->websocket->close_code : WEBSOCKET_CODE_NORMAL;
	websocket_write_control(c, WEBSOCKET_CLOSE, (const uint8_t[]) { (uint8_t)(code >> 8), (uint8_t)code }, 2);
}

/* ---- input ---- */

static unsigned frame_opcode(const struct websocket *w) { return w->header[0] & 0x0fu; }
static bool frame_is_control(const struct websocket *w) { return frame_opcode(w) >= WEBSOCKET_CLOSE; }
static bool frame_is_masked(const struct websocket *w) { return w->header[1] & FLAG_MASKED; }

static size_t frame_length_bytes(const struct websocket *w)
{
	unsigned length = w->header[1] & 0x7fu;
	return length == LENGTH_64 ? 8 : length == LENGTH_16 ? 2 : 0;
}

/* Checks the first two bytes of a frame. */
static bool frame_is_valid(const struct websocket *w)
{
	unsigned opcode = frame_opcode(w);
	bool may_be_deflated = w->options.is_compressed && (opcode == WEBSOCKET_TEXT || opcode == WEBSOCKET_BINARY);
	if (w->header[0] & FLAGS_RESERVED || (w->header[0] & FLAG_DEFLATED && !may_be_deflated)) return false;
	if (frame_is_masked(w) ? w->options.is_client : !w->options.is_client && !w->options.is_unmasked) return false;
	if (frame_is_control(w))
		return opcode <= WEBSOCKET_PONG && w->header[0] & FLAG_FINAL && frame_length_bytes(w) == 0;
	return opcode <= WEBSOCKET_BINARY && (opcode == WEBSOCKET_CONTINUATION) == w->in_message;
}

static void frame_read_header(struct websocket *w, uint8_t byte)
{
	w->header[w->header_bytes++] = byte;
	if (w->header_bytes == 2 && !frame_is_valid(w)) w->close_code = WEBSOCKET_CODE_PROTOCOL_ERROR;
	size_t length_bytes = frame_length_bytes(w);
	if (w->header_bytes < 2 + length_bytes + (frame_is_masked(w) ? MASK_BYTES : 0)) return;
	if (!frame_is_control(w) && !w->in_message) w->is_deflated = w->header[0] & FLAG_DEFLATED;
	w->payload_left = length_bytes ? 0 : w->header[1] & 0x7fu;
	for (size_t i = 0; i < length_bytes; i++) w->payload_left = w->payload_left << 8 | w->header[2 + i];
	if (w->payload_left > INT64_MAX) w->close_code = WEBSOCKET_CODE_PROTOCOL_ERROR;
	w->in_payload = true;
	w->payload_seen = w->control_bytes = 0;
}

/* Returns the code that answers a close frame (RFC 6455 §7.4). */
static uint16_t frame_close_code(const struct websocket *w)
{
	if (w->control_bytes < 2) return w->control_bytes ? WEBSOCKET_CODE_PROTOCOL_ERROR : WEBSOCKET_CODE_NORMAL;
	unsigned code = (unsigned)w->control[0] << 8 | w->control[1];
	bool is_valid = (code >= 1000 && code <= 1014 && (code < 1004 || code > 1006)) || (code >= 3000 && code < 5000);
	return is_valid ? (uint16_t)code : WEBSOCKET_CODE_PROTOCOL_ERROR;
}

static void frame_finish(struct conn *c)
{
	struct websocket *w = c->websocket;
	if (!c->out_head) w->pongs_pending = 0;
	if (!frame_is_control(w)) w->in_message = !(w->header[0] & FLAG_FINAL);
	if (!frame_is_control(w) && !w->in_message && w->is_deflated)
		websocket_backlog_add(c, WEBSOCKET_DEFLATED_END, SLICE_NULL);
	if (frame_opcode(w) == WEBSOCKET_CLOSE) w->close_code = frame_close_code(w);
	/* A peer that sends pings and does not read must not fill memory. */
	if (frame_opcode(w) == WEBSOCKET_PING && w->pongs_pending < PONGS_PENDING_MAX) {
		w->pongs_pending++;
		websocket_write_control(c, WEBSOCKET_PONG, w->control, w->control_bytes);
	}
	w->in_payload = false;
	w->header_bytes = 0;
}

/* Takes n bytes of the payload at `from`. Returns how many bytes of data it has put at `to`. */
static size_t frame_read_payload(struct conn *c, uint8_t *to, const uint8_t *from, size_t n, bool saves)
{
	struct websocket *w = c->websocket;
	if (frame_is_control(w)) to = w->control + w->control_bytes;
	if (frame_is_masked(w))
		mask_apply(to, from, n, w->header + w->header_bytes - MASK_BYTES, w->payload_seen);
	else
		memmove(to, from, n);
	w->payload_seen += n;
	w->payload_left -= n;
	if (frame_is_control(w))
		w->control_bytes += n;
	else if (saves || w->is_deflated || w->backlog)
		websocket_backlog_add(c, w->is_deflated ? WEBSOCKET_DEFLATED : WEBSOCKET_PLAIN, slice_of(to, n));
	else
		return n;
	return 0;
}

size_t websocket_decode(struct conn *c, uint8_t *p, size_t n, bool saves)
{
	struct websocket *w = c->websocket;
	size_t data_bytes = 0;
	for (size_t at = 0; at < n && !w->close_code;) {
		if (w->in_payload) {
			size_t part = (size_t)u64_min(w->payload_left, n - at);
			data_bytes += frame_read_payload(c, p + data_bytes, p + at, part, saves);
			at += part;
		} else {
			frame_read_header(w, p[at++]);
		}
		if (w->in_payload && w->payload_left == 0 && !w->close_code) frame_finish(c);
	}
	return data_bytes;
}
