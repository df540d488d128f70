/* SPDX-License-Identifier: Apache-2.0 */
/* uv_buffers — private to src/base/io: the kernel's buffers of TCP streams (io_sockets.h). Loop thread only. */
#ifndef THEBES_SRC_IO_UV_BUFFERS_H
#define THEBES_SRC_IO_UV_BUFFERS_H

#include "thebes/io_sockets.h"

struct uv_net_stream;

/* Of one stream. */
struct uv_buffer_use {
	struct list link;                   /* in a list of uv_buffers, from the connect to the close */
	uint32_t output_bytes, input_bytes; /* at the last sample */
	uint32_t recent_read_bytes;         /* loses an eighth at each sample */
	uint32_t shrunk_bytes;              /* size of the receive buffer; 0: the kernel chooses it */
	uint32_t former_bytes;              /* its size before that */
	uint32_t unsent_bytes_max;          /* while the output is not shrunk */
	bool is_active;                     /* it is in uv_buffers.active */
	bool has_moved;                     /* it has read or written since the last sample */
	bool is_stuck;                      /* no byte has left its buffers between the last two samples */
	bool is_output_shrunk;
	bool has_dropped_output; /* it was closed with a write that the kernel had refused */
};

/* The buffers of one direction. */
struct uv_buffer_sum {
	uint64_t bytes;
	uint64_t tight_until_ns;
	bool is_tight; /* the buffers are shrunk */
};

struct uv_buffers {
	struct io_socket_limits limits;
	struct list active, idle; /* of uv_buffer_use.link; the next to be sampled first */
	size_t active_count;
	struct io_timer timer;
	struct uv_buffer_sum output, input;
	uint64_t recent_read_bytes; /* of all streams */
	uint64_t written_bytes;     /* since the last samples */
	uint64_t orphan_bytes[2];   /* output of the streams that were closed in this period, and in the one before */
	uint64_t orphan_period;
};

void uv_buffers_init(struct uv_buffers *all);
uint64_t uv_buffers_limit(struct io *io, struct io_socket_limits limits);

void uv_buffers_on_connect(struct uv_net_stream *s);
/* Also with 0 bytes, when the stream stops reading. */
void uv_buffers_on_read(struct uv_net_stream *s, size_t bytes);
/* Precedes the write. May reset any stream. */
void uv_buffers_on_write(struct uv_net_stream *s, const struct slice *v, unsigned count);
/* Precedes the close of the descriptor. */
void uv_buffers_on_close(struct uv_net_stream *s);

#endif
