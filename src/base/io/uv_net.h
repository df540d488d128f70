/* SPDX-License-Identifier: Apache-2.0 */
/* uv_net — private to src/base/io: a stream, as uv_net.c and uv_offload.c share it. Loop thread only. */
#ifndef THEBES_SRC_IO_UV_NET_H
#define THEBES_SRC_IO_UV_NET_H

#include "uv_io.h"

/* One per connection, so its size matters: in idle servers this is most of the memory. */
struct uv_net_stream {
	struct io_stream base;
	uv_tcp_t tcp;                 /* owns the descriptor, also while a thread uses it */
	struct uv_net_write *pending; /* owned; while a write of libuv is pending */
	struct uv_offload *offload;   /* owned; NULL: libuv reads and writes */
	struct io_task end_task;      /* reports on_end or a failed connect, never inside a call */
	struct uv_buffer_use buffers;
	enum err end_why;
	bool is_connecting, is_connected;
	bool is_read_requested, is_reading;
	bool is_broken; /* writing is no longer possible */
	bool is_ended;  /* on_end was called or will be by end_task */
	bool is_closing;
};

static inline struct uv_net_stream *stream_of(const struct io_stream *s)
{
	return CONTAINER_OF((struct io_stream *)(uintptr_t)s, struct uv_net_stream, base);
}

/* Ends the stream because of `why`. Reported once, by a task, because this may run inside a call of the owner. */
void uv_net_end(struct uv_net_stream *s, enum err why);
/* Reports the end of the pending write to the owner. */
void uv_net_write_done(struct uv_net_stream *s, enum err e);
/* Closes the descriptor of a closing stream; on_close follows. */
void uv_net_close_handle(struct uv_net_stream *s);

/* The parts of the stream operations that differ on a thread. */
void uv_offload_read_start(struct uv_offload *o);
enum io_write uv_offload_write(struct uv_offload *o, const struct slice *v, unsigned count);
size_t uv_offload_pending_bytes(const struct uv_offload *o);
void uv_offload_close(struct uv_offload *o);

#endif
