/* SPDX-License-Identifier: Apache-2.0 */
/* set_aside — writes what only a replica of another history has into a file of the store (S31), as lines of JSON: the
 * messages of a stream, or the rows of the catalogue. */
#ifndef THEBES_MEMBERSHIP_SET_ASIDE_H
#define THEBES_MEMBERSHIP_SET_ASIDE_H

#include "membership_internal.h"

/* One at a time. By value in its owner, zeroed before the first use. */
struct set_aside {
	void (*done)(struct set_aside *a); /* the file is durable, unless `result` is an error or `count` is 0 */
	enum err result;
	uint64_t group, count; /* count: of its lines */
	/* private */
	struct membership *membership;
	struct buf account, stream;
	uint64_t next, last; /* indexes of the entries that are still to be read */
	struct log_read_req read;
	/* for the job alone, while it runs */
	struct io_job job;
	struct buf folder, path, lines;
	uint64_t offset;
	bool is_complete;
};

/* Saves the messages in the entries behind `shared_index`. */
void set_aside_stream(
	struct set_aside *a, struct membership *m, const struct catalogue_stream *row, uint64_t shared_index);
void set_aside_catalogue(struct set_aside *a, struct membership *m);
void set_aside_deinit(struct set_aside *a);

#endif
