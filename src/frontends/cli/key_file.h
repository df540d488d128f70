/* SPDX-License-Identifier: Apache-2.0 */
#ifndef THEBES_CLI_KEY_FILE_H
#define THEBES_CLI_KEY_FILE_H

#include "command.h"

/* Reads a key as the server does into the empty `key`, which stays empty without a path. "-" is standard input. Returns
 * false after an error message. */
must_check bool cli_key_read(const struct options *o, const char *path, struct buf *key);
static inline const char *cli_key_text(struct buf *key) { return key->n ? buf_str(key) : NULL; }

#endif
