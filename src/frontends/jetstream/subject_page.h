/* SPDX-License-Identifier: Apache-2.0 */
/* subject_page — STREAM.INFO lists subjects in no order, so a page of sorted keys would need all of them. With the member
 * `thebes_page` (docs/reference/api.md) it lists only the first ones after a given subject. */
#ifndef THEBES_JETSTREAM_SUBJECT_PAGE_H
#define THEBES_JETSTREAM_SUBJECT_PAGE_H

#include "thebes/js_json.h"
#include "thebes/stream/read.h"

struct paged_subject {
	uint64_t msg_count;
	size_t n;
	uint8_t text[];
};

struct subject_page {
	struct paged_subject **subjects; /* owned, by rising name */
	size_t count;
	bool has_more;
	/* private */
	uint64_t limit, name_at;
	enum subject_collation collation;
	const char *search; /* borrowed from the request; may be NULL */
	struct buf name;
};

/* Reads the member into a zeroed page, and makes the scan fill it. Both borrow from `member`. */
must_check bool subject_page_init(
	struct subject_page *p, const struct json_t *member, struct stream_subject_scan *scan, struct js_error *e);
void subject_page_deinit(struct subject_page *p);

#endif
