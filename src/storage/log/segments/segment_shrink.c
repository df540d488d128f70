/* SPDX-License-Identifier: Apache-2.0 */
/* segment_shrink — removes a file without holding up the journal. A file system that is mounted with `discard` reports
 * freed blocks to the device at once, and a sync waits for that: about 25 ms for a whole segment. */
#include "segments/segment_file.h"
#include "thebes/io_layer.h"

enum { PIECES_PER_STEP = 8, FILES_PER_PIECE = 4 };

/* Truncates the unlinked file in steps. A hard link or a reader, such as a copy in progress, needs all of it. Errors do
 * not matter: closing frees the rest. */
static void file_shrink(struct io_file *f, struct pace *pace)
{
	uint64_t bytes = 0;
	if (io_file_size(f, &bytes) != OK || bytes <= pace_piece_bytes(pace) || !io_file_is_last_reference(f)) return;
	while (bytes && !pace_is_hurried(pace)) {
		bytes -= u64_min(bytes, PIECES_PER_STEP * pace_piece_bytes(pace));
		if (io_file_truncate(f, bytes) != OK) return;
		pace_spend_piece(pace);
	}
}

enum err segment_file_remove(struct io *io, struct pace *pace, const char *path)
{
	struct io_file *f = NULL;
	if (!pace_is_hurried(pace)) (void)io_layer_open_below(io, path, IO_OPEN_READ | IO_OPEN_WRITE, &f);
	enum err e = io_path_unlink(io, path);
	if (e == OK && f) file_shrink(f, pace);
	io_file_close(f);
	pace_spend(pace, pace_piece_bytes(pace) / FILES_PER_PIECE);
	return e == ERR_NOT_FOUND ? OK : e;
}
