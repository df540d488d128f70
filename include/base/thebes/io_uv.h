/* SPDX-License-Identifier: Apache-2.0 */
/* io_uv — creates a struct io on libuv. Included only by main.c, the CLI and tests. */
#ifndef THEBES_IO_UV_H
#define THEBES_IO_UV_H

#include "thebes/io.h"

/* Creates a loop. The threads of a pool start with its first job. ERR_NO_MEMORY, ERR_FILES. Free with io_uv_free. */
must_check enum err io_uv_new(struct io **out);
/* Runs until io_uv_stop, or until no event can occur any more. */
void io_uv_run(struct io *io);
void io_uv_stop(struct io *io);
/* Polls without sleeping while events arrive within `window_ns` of each other; 0 (the default): always sleep. Uses a
 * whole processor during traffic, and nothing when idle. */
void io_uv_busy_poll(struct io *io, uint64_t window_ns);
/* Call after io_uv_run. Waits for the workers, finishes closing handles, frees. Asserts that every stream and
 * listener was closed. */
void io_uv_free(struct io *io);
/* Calls `on_signal` on the loop. At most one handler for each signal; ERR_EXISTS. */
typedef void io_uv_signal_fn(void *arg, int signum);
must_check enum err io_uv_on_signal(struct io *io, int signum, io_uv_signal_fn *on_signal, void *arg);
/* Resolves a name to numeric addresses; blocking: before the loop runs, or in a job of IO_POOL_CPU. Fills up to
 * `max` addresses and sets *count. */
must_check enum err io_uv_resolve(const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count);

#endif
