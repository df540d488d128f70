/* SPDX-License-Identifier: Apache-2.0 */
/* io_threads — streams whose sockets are read and written by I/O threads, and the load of the loop.
 *
 *   loop thread                                  I/O thread
 *   io_stream_write ──borrowed slices──────────> filter.encode ─> socket
 *   on_read <─────────at most two blocks──────── filter.decode <─ socket
 *
 * A stream on a thread keeps the contract of io.h, and all its callbacks run on the loop. Each write is pending until
 * the thread has made it, and io_stream_pending_bytes is 0 until the kernel has refused a part. The simulator has no
 * threads. All functions are for the loop thread. */
#ifndef THEBES_IO_THREADS_H
#define THEBES_IO_THREADS_H

#include "thebes/io.h"

enum {
	IO_THREADS_MAX = 64,
	IO_THREAD_BYTES_MAX = 6 * 1024 * 1024, /* the buffers of a thread, with the input that it has read ahead */
	IO_THREAD_STREAM_BYTES = 16 * 1024,    /* what each of its streams may add to that */
};

/* Makes io_stream_offload choose among `count` threads, and starts those that do not run yet. After an error it
 * chooses among those that run. ERR_FILES, ERR_NO_MEMORY, ERR_BUSY: too many threads; ERR_UNSUPPORTED. */
must_check enum err io_threads_use(struct io *io, unsigned count);

struct io_filter_ops;
/* Moves a connected stream without a pending write to the thread with the fewest streams; never inside on_read. Returns
 * false if there is no thread, or the stream has ended. `ops` may be NULL; otherwise the handshake of the filter is
 * complete. The other io_stream functions below need a stream that was moved. */
bool io_stream_offload(struct io_stream *s, const struct io_filter_ops *ops, void *filter);
/* Asks the thread to give the stream back to the loop, with its filter. on_return reports that. Nothing follows if any
 * input or output is on its way between the two, or the stream ends. */
void io_stream_recall(struct io_stream *s);

enum io_await {
	IO_AWAIT_BRIEFLY, /* gives up when the thread turns to handshakes */
	IO_AWAIT_FULLY,
};
/* Waits until the thread has tried the pending write; never for the peer. Returns true if the kernel accepted all of
 * it, and then no on_drain follows. */
must_check bool io_stream_await_write(struct io_stream *s, enum io_await how);

/* ---- filters ---- */

enum {
	IO_FILTER_ENCODE_BYTES_MAX = 64 * 1024, /* of one call of `encode` */
};
/* Converts between the bytes of the socket and those of the owner, after a handshake. Its functions never block, and
 * run one at a time, on any thread. They use only the filter's own memory. ERR_PARSE ends the stream, with on_end. */
struct io_filter_ops {
	/* Copies bytes that the socket has received. */
	void (*feed)(void *filter, const uint8_t *p, size_t n);
	/* Continues the handshake. OK: it is complete. ERR_AGAIN, ERR_PARSE. */
	enum err (*handshake)(void *filter);
	/* Stores 1 to `capacity` bytes for the owner, and their number. ERR_AGAIN, ERR_EOF, ERR_PARSE. */
	enum err (*decode)(void *filter, uint8_t *to, size_t capacity, size_t *n);
	/* Copies bytes of the owner. ERR_PARSE. */
	enum err (*encode)(void *filter, struct slice bytes);
	/* Adds the last output. */
	void (*finish)(void *filter);
	/* Moves up to `capacity` bytes for the socket out of the filter, and returns their number. */
	size_t (*take)(void *filter, uint8_t *to, size_t capacity);
	/* Frees buffers that an idle stream does not need. */
	void (*trim)(void *filter);
	/* On the loop, with the stream's owner: the handshake is complete. Comes before all decoded input. */
	void (*on_handshake)(void *owner);
	/* Returns the queue (lifo.h) in which the next call of `handshake` waits. NULL: it precedes all queues. */
	const void *(*queue_key)(const void *filter);
};
/* Filters all input that on_read has not received, and later writes, which must wait for on_handshake. Once for a
 * stream. The filter is borrowed until on_close or on_return, or until the write of io_stream_end_filter has
 * succeeded. */
void io_stream_filter(struct io_stream *s, const struct io_filter_ops *ops, void *filter);
/* Writes the filter's last output, like io_stream_write, and then removes the filter. */
must_check enum io_write io_stream_end_filter(struct io_stream *s);

/* ---- load ---- */

struct io_load {
	uint64_t cpu_ns;       /* processor time of the loop thread */
	uint64_t polling_ns;   /* time in which the loop polled without finding an event */
	unsigned thread_count; /* I/O threads that run */
	size_t stream_count;   /* on these threads */
	/* Of the last window, in cores: */
	double loop_cores;    /* the loop's work, without polling */
	double thread_cores;  /* the I/O threads */
	double process_cores; /* all threads */
	double allowed_cores; /* on which the process may run */
	/* Those of them that nothing used. 0 unless the loop was saturated twice in a row. */
	double idle_cores;
};
#define IO_LOAD_SATURATED_CORES 0.85
/* Returns the load in a window of a few seconds; zeroes in the simulator. */
struct io_load io_load(struct io *io);
/* Likewise, but the window is the time since the previous call. So it has only one caller. */
struct io_load io_load_since_last(struct io *io);

#endif
