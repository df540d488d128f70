/* SPDX-License-Identifier: Apache-2.0 */
/* conn — declarations shared by the files of this module. */
#ifndef THEBES_NET_CONN_H
#define THEBES_NET_CONN_H

#include "thebes/io_threads.h"
#include "thebes/net.h"

enum {
	NET_SCRATCH_HEAD = 64 * 1024,          /* free space in front of new input, for the rest of an earlier read */
	NET_SCRATCH_BYTES = 512 * 1024,        /* space for the new input of one read */
	NET_READ_BYTES_MIN = 16 * 1024,        /* of one read while many conns yield */
	NET_FULL_READS_OF_WAITING = 8,         /* with more conns in CONN_PAUSE_CONGESTION, reads get smaller */
	NET_THROTTLED_READ_BYTES = 128 * 1024, /* of one read of each throttled conn, all together */
	CONN_FLUSH_BYTES = 128 * 1024,         /* pending output that is written before the end of the turn */
	/* The same for the first conn with output in a turn: each write may have to wake the receiver, which costs as
	 * much as copying 100 KiB. The others have the lower limit, because a message may have many receivers. */
	CONN_FLUSH_FIRST_BYTES = 512 * 1024,
	CONN_IN_BYTES_MIN = 256,                    /* first size of a buffer for unfinished input */
	NET_RECLAIM_OUTPUT_BYTES_MIN = 1024 * 1024, /* pending output for which a conn may be closed */
	NET_RECLAIM_INPUT_BYTES_MIN = 4 * 1024,     /* unfinished input for which a conn may be closed */
};
#define CONN_MEMORY_WAIT_NS_MAX SECONDS(10) /* then a conn with much memory is closed */
#define NET_MEMORY_CHECK_NS MILLIS(200)     /* time for healthy clients to read their pending output */

/* Writes pending output until the kernel accepts no more. */
void conn_flush(struct conn *c);
/* Waits until the conn's I/O thread, if it has one, has tried the pending write. That may end the write. */
void conn_await_write(struct conn *c, enum io_await how);
/* Like conn_flush for an open conn, but waits until its I/O thread has tried the output. Returns false if a write is
 * still pending; on_drain follows then. */
must_check bool conn_flush_and_await(struct conn *c);
/* Records the result of a write. */
void conn_write_started(struct conn *c, enum io_write result);
/* For tls.c: conn_read_buffer returns where to write decrypted input (at most *n bytes), conn_input delivers it. */
uint8_t *conn_read_buffer(struct conn *c, size_t *n);
void conn_input(struct conn *c, const uint8_t *p, size_t n);
/* Appends an empty chunk to the output; `wish` is the number of bytes that will follow at least. */
void conn_add_chunk(struct conn *c, size_t wish, bool prefers_small);
/* Removes and returns the first chunk of pending output, still charged to the conn. NULL: there is none. */
struct chunk *conn_pop_chunk(struct conn *c);
/* Puts the conn on the dirty list because of output that is not in its chunks. */
void conn_mark_dirty(struct conn *c);
/* Closes a conn for a reason found in this module. */
void conn_end(struct conn *c, enum conn_end why);
void conn_pause(struct conn *c, enum conn_pause why);
/* Delivers saved input again, in this turn. */
void conn_unpause(struct conn *c, enum conn_pause why);
/* Resumes reading after memory was short. */
void conn_unblock(struct conn *c);
/* Takes over the stream of a conn whose output is written: drops its input until the peer closes it. Returns false
 * if the stream has to be closed at once. */
must_check bool net_linger(struct net *n, struct io_stream *s);
void net_linger_timer_fired(struct io_timer *t);
void net_memory_timer_fired(struct io_timer *t);
/* Arms the net's timer for the deadline of a newly memory_blocked conn. */
void net_watch(struct net *n, uint64_t deadline_ns);

/* admission.c */
void admission_on_resize(struct conn *c, size_t old_cap); /* in_cap has changed */
bool admission_is_crowded(const struct conn *c);          /* true: the conn should keep no spare capacity */
/* Returns how many of `wanted_bytes` the conn may read now; never 0. */
size_t admission_read_bytes(const struct conn *c, size_t wanted_bytes);
/* Reserves in_expected for the unfinished operation, or pauses the conn until that is possible. */
void admission_claim(struct conn *c);
void admission_release(struct conn *c);      /* ends the claim, which must exist */
void admission_grant_waiting(struct net *n); /* for the end of a turn in which any conn waits */
void admission_timer_fired(struct io_timer *t);

/* auto_threads.c; the first three need net.auto_threads */
void auto_threads_on_transfer(struct conn *c, size_t bytes); /* for each read and write */
/* Moves a conn that is_due_to_move, if it can move now. Not allowed inside a callback of its owner. */
void auto_threads_move(struct conn *c);
void auto_threads_leave(struct conn *c);        /* the conn is closing */
void auto_threads_on_return(void *conn);        /* for io_stream_ops */
void auto_threads_free(struct auto_threads *a); /* accepts NULL */

/* deadline.c */
void conn_start_deadline(struct conn *c); /* for the pending write */
/* Returns how long the kernel has not accepted the whole current write; 0 unless the conn is backed up. */
uint64_t conn_blocked_ns(const struct conn *c);
void net_blocked_timer_fired(struct io_timer *t);

/* congestion.c */
void conn_cancel_wait(struct conn *c);       /* leaves the conn paused */
void conn_free_output_queue(struct conn *c); /* resumes the conns that wait for it */
/* Arms the timer that resumes waiting conns. For the end of a turn in which any conn waits. */
void net_watch_congestions(struct net *n);
void net_congestion_timer_fired(struct io_timer *t);

#endif
