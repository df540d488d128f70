/* SPDX-License-Identifier: Apache-2.0 */
/* http_gzip — compresses the body of a response part by part. It runs on the loop, so the caller limits the bytes of a turn. */
#ifndef THEBES_HTTP_GZIP_H
#define THEBES_HTTP_GZIP_H

#include "thebes/http.h"

struct http_gzip;
bool http_accepts_gzip(const struct http_exchange *x);
/* Adds the headers to the response. Returns NULL if the client does not accept gzip. */
struct http_gzip *http_gzip_new(struct http_exchange *x);
void http_gzip_free(struct http_gzip *g); /* accepts NULL */
/* Appends the output that is ready, and after the last part all of it. Further parts must be empty. */
void http_gzip_append(struct http_gzip *g, struct buf *to, struct slice part, bool is_last);

#endif
