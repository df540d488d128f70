/* SPDX-License-Identifier: Apache-2.0 */
/* result_file — the temporary files into which a command of `thebes work` writes the result and the progress of its job. */
#ifndef THEBES_CLI_RESULT_FILE_H
#define THEBES_CLI_RESULT_FILE_H

#include "thebes/base.h"

/* Creates an empty file that only this user can read, and writes its name into the empty `path`. Returns 0 or an
 * errno. */
must_check int result_file_create(struct buf *path);
/* Writes the header block of the job's ack into the empty `header`, or nothing if there is no result. Returns NULL, or
 * why the result is dropped; the header then reports that. `payload_max` is the server's limit; 0: none. */
const char *result_file_read(const char *path, uint64_t payload_max, struct buf *header);
/* Appends the last line of the file to the header block of a heartbeat, unless it is empty or too long. */
void progress_file_read(const char *path, struct buf *header);
/* Removes the file, and empties `path`. Does nothing if that is empty. */
void result_file_remove(struct buf *path);

#endif
