/* SPDX-License-Identifier: Apache-2.0 */
/* batch — the messages of a request to produce, and the parsers of its body. They build no tree, because a batch has
 * thousands of values. Pure functions. */
#ifndef THEBES_WEB_BATCH_H
#define THEBES_WEB_BATCH_H

#include "thebes/base.h"

enum { WEB_BATCH_MSGS_MAX = 10000 };
#define WEB_BATCH_BYTES_MAX (8 * MIB) /* of a body */

struct batch_span {
	size_t at, n; /* in batch.bytes */
};
struct batch_item {
	struct batch_span payload, header, subject; /* header: a block, or empty */
	uint64_t partition;                         /* 0: none is named */
};
/* A zeroed one is empty. */
struct web_batch {
	struct buf bytes;
	ARRAY(struct batch_item);
	bool needs_priorities; /* a field has asked for one; a header alone does not */
};
void web_batch_deinit(struct web_batch *b);
struct batch_span web_batch_keep(struct web_batch *b, struct slice bytes);
void web_batch_add(struct web_batch *b, const struct batch_item *item);
static inline struct slice web_batch_slice(const struct web_batch *b, struct batch_span span)
{
	return slice_first(slice_from(buf_slice(&b->bytes), span.at), span.n);
}

enum batch_format {
	BATCH_MESSAGES, /* {"messages": [{"payload": …}, …]}, as docs/use/rest.md describes it */
	BATCH_LINES,    /* each line that is not empty is a payload */
	BATCH_OBJECTS,  /* [{…}, …]: the text of each object is a payload */
};
/* Adds the messages of a body. ERR_PARSE and ERR_TOO_LARGE (more than WEB_BATCH_MSGS_MAX) append the reason to `problem`. */
must_check enum err web_batch_parse(
	struct web_batch *b, enum batch_format format, struct slice body, struct buf *problem);

/* Appends a header to a block, which may be empty. Returns false if the name is no token, if the value has a control
 * character, or if it is an invalid key. */
must_check bool message_header_add(struct buf *block, struct slice name, struct slice value);
/* Returns NULL, or what is wrong with the delay or the time of delivery in a block. */
const char *message_timing_problem(struct slice block);

#endif
