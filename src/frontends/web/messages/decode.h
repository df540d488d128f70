/* SPDX-License-Identifier: Apache-2.0 */
/* decode — applies a schema to payloads on a worker: it decodes protobuf and Avro to JSON, or only validates.
 *
 *   web_decoder_open ─> web_decoder_add, … ─> web_decoder_run ─> `then` ─> web_decoder_print
 *                            ^── web_decoder_open, which keeps the compiled schema ──┘ */
#ifndef THEBES_WEB_DECODE_H
#define THEBES_WEB_DECODE_H

#include "messages/message.h"
#include "thebes/schema.h"

/* Part of the state of a call, zeroed. */
struct web_decoder {
	struct decode_work *work; /* shared (ref); NULL: there is no schema */
};

/* Decodes with the schema that is attached to a stream. Returns false if that is none of protobuf or Avro, or the caller
 * may not read it; the other functions then do nothing, and web_decoder_run calls `then` at once. */
bool web_decoder_open(struct web_decoder *d, struct web_call *c, const char *stream);
bool web_decoder_may_read(struct web_call *c, struct slice schema);
/* Validates with a version of a schema (0: the active one). Returns false if it has ended the call. */
must_check bool web_decoder_open_version(struct web_decoder *d, struct web_call *c, const char *name, uint64_t version);
/* Validates with a text, which is copied. If it does not compile, web_decoder_run ends the call. */
void web_decoder_open_text(struct web_decoder *d, enum schema_type type, struct slice text, struct slice message);
void web_decoder_close(struct web_decoder *d); /* at any time; also for a zeroed one */

/* Copies a payload, which fails unless it has all its `size` bytes. `stored_ns` is 0 if it is not stored. */
void web_decoder_add(struct web_decoder *d, struct slice payload, uint64_t size, int64_t stored_ns);
void web_decoder_add_all(struct web_decoder *d, const struct web_messages *all);
/* Calls `then`, unless the call ends first. Each decoded text is cut to `bytes_max`. */
void web_decoder_run(struct web_decoder *d, struct web_call *c, size_t bytes_max, web_handler_fn *then);

/* Appends the members decoded and decoded_truncated, or decode_error, of the payload with this index. */
void web_decoder_print(const struct web_decoder *d, size_t index, struct buf *to);
void web_decoder_print_schema(const struct web_decoder *d, struct buf *to); /* the member schema, unless it is a text */
uint32_t web_decoder_version(const struct web_decoder *d);
enum schema_type web_decoder_type(const struct web_decoder *d);
/* A run ends after about SCHEMA_BUDGET_WORKER. Returns the number of payloads that it has reached; at least one. */
size_t web_decoder_reached_count(const struct web_decoder *d);
const struct schema_error *web_decoder_error(const struct web_decoder *d, size_t index); /* NULL: it is valid */

#endif
