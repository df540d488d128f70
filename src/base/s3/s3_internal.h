/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of the S3 client that need no network. */
#ifndef THEBES_S3_INTERNAL_H
#define THEBES_S3_INTERNAL_H

#include "thebes/base/secrets.h"
#include "thebes/s3.h"

/* signature.c */
/* Appends the text with every byte percent-encoded that is not unreserved (RFC 3986 §2.3). */
void s3_escape(struct buf *to, struct slice text, bool keeps_slashes);
/* A request in the canonical form of Signature Version 4. */
struct s3_signed {
	const char *method;
	struct slice host, path; /* the value of the header Host; the escaped path */
	struct slice query;      /* escaped, and in the order of its names */
	struct slice headers;    /* further lines "name:value\n", in lower case and in order, all before "x-amz-" */
	struct slice body;
	const struct s3_digests *digests; /* of the body; may be NULL */
};
/* Appends the lines for `headers`, the date, the body's hash, the token and the authorization, with CR LF. */
void s3_sign(struct buf *to, const struct s3_bucket *b, const struct s3_signed *q, int64_t wall_ns);

/* answers.c */
/* Zeroed: empty. */
struct s3_listing {
	struct arena texts;
	ARRAY(struct s3_object) objects;
	struct slice next_page;
};
must_check bool s3_listing_parse(struct s3_listing *l, struct slice xml);
void s3_listing_deinit(struct s3_listing *l);
/* Appends a text of the service: without the secrets, cut, and clean. */
void s3_text_print(struct buf *to, struct slice text, const struct secrets *secrets, size_t bytes_max);
/* Replaces `code` by that of an error document, and appends code and message to `why`. Does nothing for another text. */
void s3_error_parse(struct slice xml, const struct secrets *secrets, struct buf *code, struct buf *why);
/* Parses "bytes FIRST-LAST/TOTAL". */
must_check bool s3_content_range_parse(struct slice text, uint64_t *first, uint64_t *last, uint64_t *total);
bool s3_etag_is_valid(struct slice etag);

#endif
