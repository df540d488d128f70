/* SPDX-License-Identifier: Apache-2.0 */
/* file_read — reads a file that an argument names. The name `-` stands for standard input. */
#ifndef THEBES_CLI_FILE_READ_H
#define THEBES_CLI_FILE_READ_H

#include "thebes/base.h"

/* Appends to `bytes` until it has `bytes_max` of them or the file ends; with `is_line`, until the first line ends.
 * Returns 0, or the value of errno. */
must_check int cli_file_read(const char *path, size_t bytes_max, bool is_line, struct buf *bytes);

#endif
