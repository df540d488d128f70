/* SPDX-License-Identifier: Apache-2.0 */
/* schemas — what the commands `thebes schema …` share. */
#ifndef THEBES_CLI_SCHEMAS_H
#define THEBES_CLI_SCHEMAS_H

#include "command.h"
#include "thebes/schema.h"

/* schema_file.c */
/* Reads a schema from a file (-: standard input) as UTF-8 with LF line ends and without a byte order mark, however it
 * was saved. Returns false after an error message. */
must_check bool schema_file_read(const struct options *o, const char *path, struct buf *text);
/* The same for the bytes of a file. Returns false, and appends a message about `name` to the empty `problem`. */
must_check bool schema_text_decode(struct slice bytes, const char *name, struct buf *text, struct buf *problem);
/* The same for a file that a schema refers to. It may be larger than a schema, because only parts of it are used. */
must_check bool schema_file_load(const char *path, struct buf *text, struct buf *problem);
/* Returns the type that the ending of the name stands for, or NULL. */
const char *schema_file_type(const char *path);

/* schema_search.c */
/* If the `text` of the file at `path` refers to other files, replaces it by a schema that includes them. Returns false
 * after an error message. */
must_check bool schema_text_bundle(const struct options *o, enum schema_type type, const char *path, struct buf *text);

/* schemas.c */
/* Returns the reply to SCHEMA.INFO for a version (0: the active one), owned by the caller; NULL after an error
 * message. */
json_t *schema_fetch(struct nats_conn *conn, const struct options *o, const char *name, uint64_t version);
/* Prints the lines of `thebes station info` about the schema in the information of a stream. */
void schema_show_attachment(json_t *info);

#endif
