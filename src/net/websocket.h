/* SPDX-License-Identifier: Apache-2.0 */
/* websocket — the server's side of WebSocket frames (RFC 6455), as a filter between a conn and its TLS or socket. The
 * owner reads and writes a stream of bytes. */
#ifndef THEBES_NET_WEBSOCKET_H
#define THEBES_NET_WEBSOCKET_H

#include "thebes/net.h"

enum websocket_opcode {
	WEBSOCKET_CONTINUATION,
	WEBSOCKET_TEXT,
	WEBSOCKET_BINARY,
	WEBSOCKET_CLOSE = 8,
	WEBSOCKET_PING,
	WEBSOCKET_PONG,
};
enum {
	WEBSOCKET_HEADER_BYTES_MAX = 14,
	WEBSOCKET_OUT_HEADER_BYTES = 4, /* a chunk is one frame, and is smaller than 64 KiB */
	WEBSOCKET_CONTROL_BYTES_MAX = 125,
};

struct websocket {
	/* input */
	uint8_t header[WEBSOCKET_HEADER_BYTES_MAX], control[WEBSOCKET_CONTROL_BYTES_MAX];
	size_t header_bytes, control_bytes;
	uint64_t payload_left, payload_seen; /* of the current frame */
	bool in_payload, in_message;         /* in_message: a continuation frame must follow */
	uint16_t close_code;                 /* for our close frame; 0: the input has not ended */
	/* output */
	bool has_open_frame;    /* the last chunk of the conn begins with space for a header */
	unsigned pongs_pending; /* since the output was last empty */
};

/* Replaces n received bytes by the data in them, and returns its size. Answers pings. Sets close_code at a close frame
 * or an invalid one, and ignores what follows. */
size_t websocket_decode(struct conn *c, uint8_t *p, size_t n);
/* Makes the last chunk, which is empty, the start of a frame. */
void websocket_frame_begin(struct conn *c);
/* Completes the frame in the last chunk, if there is one. Further output needs a new chunk. */
void websocket_frame_end(struct conn *c, enum websocket_opcode opcode);
void websocket_write_close(struct conn *c);

#endif
