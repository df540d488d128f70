/* SPDX-License-Identifier: Apache-2.0 */
/* partition_scan — each partition has its own sequences, but a reader of a station expects one order. So the scans of the
 * partitions (docs/reference/api.md) are merged by time: a message is next when no other partition can still have an
 * earlier one. The caller sends the scans. Part of the module stations. */
#ifndef THEBES_PARTITION_SCAN_H
#define THEBES_PARTITION_SCAN_H

#include "thebes/scanned_msg.h"
#include "thebes/stream/epochs.h"

/* The progress of a reader in one partition. A position is the place before the message with that sequence. */
struct partition_scan {
	unsigned index;          /* of the partition; for the caller, like is_pending and is_missing */
	uint64_t start, next;    /* positions: of the first scan, and after the last one */
	uint64_t stamp;          /* of `next` (thebes/stream/epochs.h); 0: none */
	struct epochs epochs;    /* as of the last scan */
	uint64_t remaining;      /* after the last scan */
	int64_t reached_ns;      /* the time of the last examined message */
	json_t *messages;        /* owned: a string with the records of the last scan; NULL if all are taken */
	struct scanned_msg head; /* the next of them to take */
	struct slice rest;       /* those after it */
	int64_t since_ns; /* for the caller: its position is not known, and the next scan starts at this time; else 0 */
	bool is_unavailable; /* the caller sets it after a failed scan. Until an answer, the merge does not wait for it */
	bool has_started, has_reached, is_pending, is_missing;
};

void partition_scan_set_from(const struct partition_scan *p, json_t *scan); /* makes a request continue at p->next */
uint64_t partition_scan_stamp(const struct partition_scan *p, uint64_t position); /* for a cursor */
/* Records the answer (borrowed) to a scan from p->next. All messages of the previous one must be taken. */
void partition_scan_add_answer(struct partition_scan *p, json_t *answer);
void partition_scan_drop_head(struct partition_scan *p);
bool partition_scan_is_at_end(const struct partition_scan *p);
/* Returns the position between the messages that are taken and the others. */
uint64_t partition_scan_position(const struct partition_scan *p, bool is_backward);

/* Returns the partition whose head is first, or NULL. Equal times keep one order in both directions. */
struct partition_scan *partition_scans_first(struct partition_scan *all, unsigned count, bool is_backward);
/* Returns true if the next scan of `p` may have a message before the head of `first`, which may be NULL. */
bool partition_scan_may_precede(const struct partition_scan *p, const struct partition_scan *first, bool is_backward);
/* Returns the limit for the next scan of one of `count` partitions, for a reader that needs `wanted` more messages. */
uint64_t partition_scan_limit(const struct partition_scan *p, unsigned count, uint64_t wanted);

#endif
