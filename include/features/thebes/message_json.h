/* SPDX-License-Identifier: Apache-2.0 */
/* message_json — the payload and the headers of a message, as members of an answer that people read. Part of the module api. */
#ifndef THEBES_MESSAGE_JSON_H
#define THEBES_MESSAGE_JSON_H

#include "thebes/base.h"

/* Returns the start of a text, without a part of a character at its end. */
struct slice utf8_cut(struct slice text, size_t bytes_max);
/* Appends size, payload, encoding and truncated. `part` is the start of a payload of `size` bytes, and is cut to `bytes_max`. */
void json_put_payload(struct buf *to, struct slice part, uint64_t size, size_t bytes_max);
/* Appends the member headers, with a list of values for each name. */
void json_put_headers(struct buf *to, struct slice block);

#endif
