/* SPDX-License-Identifier: Apache-2.0 */
/* uv_threads — private to src/base/io: the I/O threads, and the streams that they serve (decision 9).
 *
 *   uv_offload.c  the loop's side of a stream      uv_threads.c  the threads, their queues and blocks
 *   uv_socket.c   the thread's side of a stream
 *
 * Each field belongs to the loop, belongs to the thread, or is guarded by the thread's mutex. The mutex is never held
 * during a system call on a socket, a call of a filter, or a callback. */
#ifndef THEBES_SRC_IO_UV_THREADS_H
#define THEBES_SRC_IO_UV_THREADS_H

#include <stdatomic.h>

#include "thebes/lifo.h"
#include "uv_io.h"

enum {
	UV_BLOCK_BYTES = 256 * 1024, /* input of one stream in one hand-over */
	/* While a thread's blocks take more than this, each new one holds at most UV_BLOCK_SCARCE_BYTES. Reading does
	 * not stop, because paused streams may keep their blocks for a long time. */
	UV_READ_AHEAD_BYTES_MAX = 4 * 1024 * 1024,
	UV_BLOCK_SCARCE_BYTES = 8 * 1024,
	UV_BLOCK_SPARES_MAX = 4,
	UV_WAKE_BYTES = 32 * 1024, /* work for which the other side is woken before the batch is complete */
};

static_assert((2 + UV_BLOCK_SPARES_MAX + 1) * UV_BLOCK_BYTES + UV_READ_AHEAD_BYTES_MAX <= IO_THREAD_BYTES_MAX);
static_assert(2 * UV_BLOCK_SCARCE_BYTES <= IO_THREAD_STREAM_BYTES);

/* Input on its way to the loop. */
struct uv_block {
	size_t capacity, count;
	size_t delivered; /* bytes that on_read has received */
	uint8_t data[];
};

/* Output on its way to the socket. */
struct uv_output {
	bool is_filtered;
	bool ends_filter;
	unsigned first, count; /* slices[first] is the next to write, and is shortened as that proceeds */
	struct slice slices[];
};

/*   NONE ──loop──> POSTED ──thread──> BLOCKED ──thread──> DONE ──loop──> NONE
 *                    └───────────────thread────────────────^ */
enum uv_write_state { UV_WRITE_NONE, UV_WRITE_POSTED, UV_WRITE_BLOCKED, UV_WRITE_DONE };

/* The way back to the loop. Any other mail of the loop cancels it, and the thread then watches the socket again.
 *
 *   NONE ──loop──> REQUESTED ──thread──> PARKED ──loop──> the stream has returned
 *    ^────loop, thread──┘                   │
 *    └──────────────────loop────────────────┘ */
enum uv_recall_state { UV_RECALL_NONE, UV_RECALL_REQUESTED, UV_RECALL_PARKED };

struct uv_filter {
	const struct io_filter_ops *ops; /* NULL: none */
	void *state;                     /* borrowed */
};

/* What loop and thread pass to each other about a stream; guarded by the mutex. */
struct uv_mail {
	struct list link_by_thread, link_by_loop; /* in uv_thread.to_thread and .to_loop */
	/* from the loop */
	struct uv_output *output;    /* owned until the thread takes it */
	struct uv_filter new_filter; /* until the thread takes it, `block` and `read_end` are unfiltered */
	bool is_closing;
	enum uv_recall_state recall; /* PARKED: as with is_released, until the next mail */
	/* from the thread */
	struct uv_block *block; /* owned; the thread reads only while there is none */
	bool has_more_input;    /* the thread waits for the loop to take the block */
	enum err read_end;      /* follows the block; OK: the input continues */
	enum uv_write_state write_state;
	enum err write_error; /* with UV_WRITE_DONE */
	bool is_handshake_done;
	bool is_released; /* the thread no longer uses the stream, its descriptor, its filter or its output */
};

/* The thread's side of a stream. */
struct uv_socket {
	struct list link;        /* in uv_thread.ready or .handshakes */
	struct lifo_entry entry; /* or in .new_handshakes */
	int fd;                  /* borrowed from the loop until is_released */
	struct uv_filter filter;
	struct uv_output *output; /* owned */
	struct buf unsent;        /* output of the filter that the kernel has not accepted */
	enum err read_end, write_error;
	bool is_watched; /* by epoll, edge-triggered */
	bool is_readable, has_hung_up;
	bool reads_until_empty; /* after a hang-up or urgent data, a short read does not prove an empty socket */
	bool is_blocked;        /* the kernel accepts no output */
	bool is_handshaking;
	bool has_filtered_input; /* the filter may hold input that it has not decoded */
};

/* A stream on a thread. The loop allocates and frees it. */
struct uv_offload {
	struct uv_thread *thread;      /* borrowed; constant */
	struct uv_net_stream *stream;  /* borrowed; for the loop */
	struct uv_block *block;        /* owned by the loop: on_read has not received all of it */
	struct uv_filter filter;       /* the loop's copy */
	bool is_writing;               /* for the loop */
	bool has_postponed_input;      /* for the loop: input arrived while the stream was not reading */
	_Atomic(size_t) refused_bytes; /* of the pending write, as of the thread's last attempt */
	struct uv_mail mail;
	struct uv_socket socket;
};

struct uv_thread {
	struct uv_threads *all; /* borrowed */
	pthread_t id;
	int epoll_fd, wake_fd; /* owned */

	/* for the loop */
	size_t stream_count;
	size_t posted_bytes; /* since the thread was last woken */
	bool has_posts;

	/* for the thread */
	struct list ready, handshakes; /* of uv_socket.link: sockets with an event or mail */
	struct lifo new_handshakes;    /* of uv_socket.entry: they follow `handshakes` */
	uint64_t arrival_count;        /* of new handshakes */
	uint64_t postponed_number;     /* entries up to this one were left by an earlier round */
	struct uv_block *scratch;      /* owned: the next read goes here */
	uint8_t *raw;                  /* owned: UV_BLOCK_BYTES between the socket and a filter */
	size_t reported_bytes;         /* since the loop was last woken */
	bool has_reports;

	pthread_mutex_t mutex;
	pthread_cond_t has_tried_write;
	struct list to_thread, to_loop;               /* streams with mail */
	const struct uv_offload *awaited;             /* the loop waits for its write */
	struct uv_block *spares[UV_BLOCK_SPARES_MAX]; /* owned */
	unsigned spare_count;
	size_t read_ahead_bytes; /* capacity of the blocks that the loop has not returned */
	bool is_sleeping, is_in_handshakes, is_stopping;
};

struct uv_threads {
	struct uv_io *u;
	uv_async_t async; /* some thread has mail for the loop */
	size_t stream_count, closing_count;
	unsigned count, used_count;           /* new streams go to the first used_count threads */
	struct uv_thread *at[IO_THREADS_MAX]; /* owned */
};

static inline void uv_thread_lock(struct uv_thread *t) { pthread_mutex_lock(&t->mutex); }
static inline void uv_thread_unlock(struct uv_thread *t) { pthread_mutex_unlock(&t->mutex); }

/* With the mutex: queues the stream for the other side, which the caller must wake. */
static inline void uv_mail_to_loop(struct uv_offload *o)
{
	if (!list_is_linked(&o->mail.link_by_loop)) list_push_back(&o->thread->to_loop, &o->mail.link_by_loop);
}
static inline void uv_mail_to_thread(struct uv_offload *o)
{
	if (!list_is_linked(&o->mail.link_by_thread)) list_push_back(&o->thread->to_thread, &o->mail.link_by_thread);
}

/* Loop, without the mutex: wakes the thread when the turn ends, or at once if much work has been posted. */
void uv_thread_notify(struct uv_thread *t, size_t bytes);
/* Thread, without the mutex: the same for the loop. */
void uv_thread_report(struct uv_thread *t, size_t bytes);

/* Thread: returns a block with the first n bytes of t->scratch, which may be replaced. */
struct uv_block *uv_block_from_scratch(struct uv_thread *t, size_t n);
/* With the mutex: frees a block that was in the mail. Accepts NULL. */
void uv_block_return(struct uv_thread *t, struct uv_block *b);

/* Thread: takes the stream's mail, then writes and reads once. A handshake is left to uv_socket_handshake. */
void uv_socket_serve(struct uv_offload *o);
void uv_socket_handshake(struct uv_offload *o);
/* Loop: handles the mail of all threads. */
void uv_offload_on_mail(uv_async_t *async);

#endif
