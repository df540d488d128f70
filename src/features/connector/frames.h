/* SPDX-License-Identifier: Apache-2.0 */
/* frames — the protocol between a link and its worker, and the batch of a source. A number has 4 bytes, little-endian; a text
 * is a number and so many bytes. */
#ifndef THEBES_CONNECTOR_FRAMES_H
#define THEBES_CONNECTOR_FRAMES_H

#include "kind.h"
#include "thebes/worker.h"

enum connector_frame {
	/* to the worker */
	/* role, is_computed, limit of a message, has_distinct_keys; fields, resource, account, flow, id, position, and
	 * the inspection of a test */
	CONNECTOR_OPEN = WORKER_FRAME_FIRST,
	CONNECTOR_WRITE, /* the members of each struct flow_msg */
	CONNECTOR_READ,  /* the limit of bytes */
	CONNECTOR_SYNCED,
	CONNECTOR_MEASURE,   /* the position */
	CONNECTOR_ADDRESSES, /* a reason, or an empty text; then the allowed addresses */
	/* from it */
	CONNECTOR_OPENED,
	CONNECTOR_ALIVE,      /* each second, between two operations */
	CONNECTOR_FAILED,     /* an enum flow_trouble in one byte, and the reason; it then ends */
	CONNECTOR_LOG,        /* a line */
	CONNECTOR_REJECTED,   /* an index, and the reason */
	CONNECTOR_DONE_UNTIL, /* how many of the write's first messages are done */
	CONNECTOR_WRITTEN,
	CONNECTOR_BATCH,   /* the position; header and payload of each message */
	CONNECTOR_RESOLVE, /* a port, and the host */
	CONNECTOR_MISSED,  /* a count of 8 bytes, and the reason */
	CONNECTOR_LAG,     /* the members of struct source_lag, of 8 bytes each */
	CONNECTOR_MEASURED,
	CONNECTOR_STALLED, /* the reason; it ends a write or a read */
	CONNECTOR_WARNING, /* a finding of a test */
	CONNECTOR_SAMPLE,  /* a payload */
};

void frame_put_text(struct buf *to, struct slice text);
/* These remove their result from *left. They return false if it is too short. */
must_check bool frame_take_number(struct slice *left, uint32_t *number);
must_check bool frame_take_text(struct slice *left, struct slice *text);

/* Zeroed: empty. */
struct source_batch {
	struct buf msgs; /* as in CONNECTOR_BATCH */
	size_t count, bytes;
	size_t bytes_max, msg_bytes_max; /* set by the owner */
};
enum source_batch_verdict { BATCH_ADDED, BATCH_FULL, BATCH_OVERSIZE };
/* A message above the limit is BATCH_OVERSIZE only in an empty batch, so that all messages before it are stored first. */
enum source_batch_verdict source_batch_add(struct source_batch *b, struct slice header, struct slice payload);
void source_batch_clear(struct source_batch *b);
/* Appends the text for a message above the limit. Returns true if the user wants it skipped. */
bool source_oversize_print(struct buf *to, const struct connector_definition *d, struct slice header, size_t bytes_max);
/* Returns the number of messages, or -1 if they are malformed or exceed a limit. */
ptrdiff_t source_batch_parse(struct slice msgs, size_t msg_bytes_max, struct flow_msg out[FLOW_SOURCE_MSGS_MAX]);

#endif
