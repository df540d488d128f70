/* SPDX-License-Identifier: Apache-2.0 */
/* reader — reads the partitions of a station with scans (docs/reference/api.md), and merges them by time. It creates no consumer.
 *
 * A cursor has a position for each partition, the sequence after it: `12-40-7`, or `p2-40` for partition 2 alone. So it
 * is valid in both directions, on every node, and whatever the clocks of the leaders show. A position may have the stamp of
 * its epoch, as in `12.1798761600000`, by which a scan finds that the partition was put back. */
#ifndef THEBES_WEB_READER_H
#define THEBES_WEB_READER_H

#include "messages/decode.h"
#include "messages/partitions.h"
#include "thebes/partition_scan.h"

struct reader_start { /* at most one member is set */
	struct slice cursor;
	uint64_t seq;
	bool has_time;
	int64_t time_ns;
};

/* The first member of the state of its call. */
enum { READER_REASON_BYTES = 160 };

struct reader {
	/* Set before reader_open. */
	bool is_backward;
	bool follows;      /* waits for new messages, starts at the end by default, and outlasts a change of leader */
	bool decodes;      /* opens `decoder` for each page; else the caller may open it */
	bool marks_places; /* the `place` of a message is the cursor after it */
	json_t *filter;    /* owned: members of a scan; may be NULL */
	uint64_t payload_bytes_max, msgs_max;
	web_handler_fn
		*on_page; /* `page` is complete, and `decoder` has run on it. The first one that follows is empty */

	struct web_messages page;
	struct web_decoder decoder;
	/* private */
	struct web_call *call; /* borrowed */
	struct partitions station;
	struct partition_scan *parts; /* owned */
	unsigned part_count, scan_count, pending_count;
	bool has_started; /* the first page is complete */
	bool is_single, is_collecting, is_resting;
	bool has_cursor;
	bool has_other_lack; /* a partition was left out or has returned, and no page was complete since */
	int64_t opened_ns;
	struct reader_start start;
	size_t page_bytes;
	uint64_t unevaluated_count; /* by `where`, in all scans */
	char unevaluated_reason[READER_REASON_BYTES];
};

/* Reads the parameters of a route into the settings and into `start`. Returns false if it has ended the call. */
must_check bool reader_read_params(struct reader *r, struct web_call *c, struct reader_start *start);
/* `partition` 0 means all. Returns false if it has ended the call. */
must_check bool reader_open(
	struct reader *r, struct web_call *c, const char *station, uint64_t partition, struct reader_start start);
void reader_next_page(struct reader *r); /* drops the previous one */
void reader_deinit(struct reader *r);

void reader_cursor_print(const struct reader *r, struct buf *to); /* after the page */
/* Appends the members next, previous, is_end, examined and remaining. */
void reader_progress_print(const struct reader *r, struct buf *to);
uint64_t reader_remaining(
	const struct reader *r); /* at most so many messages follow the page, where there is a leader */
bool reader_is_partial(const struct reader *r);
json_t *reader_lack_new(struct reader *r); /* returns an object that is marked with the partitions that are left out */

/* Finds the station of the path, and gets the message that the parameters seq and partition name. Returns its partition's
 * index, unless it has ended the call. */
unsigned message_request(struct web_call *c, struct partitions *station, web_answer_fn *then);

#endif
