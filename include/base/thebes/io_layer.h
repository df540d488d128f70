/* SPDX-License-Identifier: Apache-2.0 */
/* io_layer — lets an encrypted store wrap its files, whichever module opens them. */
#ifndef THEBES_IO_LAYER_H
#define THEBES_IO_LAYER_H

#include "thebes/io.h"

struct io_layer {
	/* Takes the place of io_file_open, on any thread, except for files with IO_OPEN_SHARED. */
	enum err (*open)(struct io_layer *layer, struct io *io, const char *path, unsigned flags, struct io_file **out);
};
/* Sets the only layer, which is borrowed until NULL removes it. No job may open a file meanwhile. */
void io_layer_set(struct io *io, struct io_layer *layer);
must_check enum err io_layer_open_below(struct io *io, const char *path, unsigned flags, struct io_file **out);

#endif
