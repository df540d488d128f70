/* SPDX-License-Identifier: Apache-2.0 */
/* io_sockets — the memory that the kernel holds for all TCP streams: output that peers have not acknowledged, and input
 * that was not read. Version 2 of control groups charges it to the container. docs/internals/memory.md has the rules.
 * The simulator has no such memory. All functions are for the loop thread. */
#ifndef THEBES_IO_SOCKETS_H
#define THEBES_IO_SOCKETS_H

#include "thebes/io.h"

struct io_socket_limits {
	uint64_t soft_bytes; /* of output, and of input: above it the buffers shrink. 0: nothing is measured */
	uint64_t hard_bytes; /* of both: above it streams are reset, and end with ERR_NO_MEMORY */
};
/* Sets the limits, and returns the bytes at the last measurement. */
uint64_t io_sockets_limit(struct io *io, struct io_socket_limits limits);
/* The stream's memory counts, but its buffers never shrink and it is never reset. */
void io_stream_exempt(struct io_stream *s);

#endif
