/* SPDX-License-Identifier: Apache-2.0 */
/* scanned_msg — a message in the answer to a scan (docs/reference/api.md). Printing it as JSON with base64, and parsing that
 * again, costs several times as much as reading it. So a scan with `binary` returns its messages as records after the JSON:
 *
 *   answer  JSON | 0 | records
 *   record  u64 seq | i64 time | u64 size | u32 subject n | u32 header n | u32 payload n | subject | header | payload
 *
 * Part of the module stations. */
#ifndef THEBES_SCANNED_MSG_H
#define THEBES_SCANNED_MSG_H

#include "thebes/json.h"

struct scanned_msg {
	uint64_t seq;
	int64_t time_ns;
	uint64_t size;                         /* of the whole payload, of which `payload` may be a part */
	struct slice subject, header, payload; /* borrowed */
};

void scanned_msg_print(struct buf *to, const struct scanned_msg *m);  /* as an element of `messages` */
void scanned_msg_append(struct buf *to, const struct scanned_msg *m); /* as a record */
/* Removes the first record. Returns false if there is no whole one. */
must_check bool scanned_msg_take(struct slice *records, struct scanned_msg *m);

/* Parses an answer of either form; NULL if it is invalid. The result is not fit for printing. */
json_t *scan_answer_load(struct slice text);
/* Returns a string with the records of an answer, which a server without `binary` has sent as JSON. */
json_t *scan_answer_records_new(json_t *answer);

#endif
