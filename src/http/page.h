/* SPDX-License-Identifier: Apache-2.0 */
/* page — request and response of a page. */
#ifndef THEBES_HTTP_PAGE_H
#define THEBES_HTTP_PAGE_H

#include "thebes/http.h"

struct http_request {
	struct slice path, query; /* path without the base path; query without '?' */
};
struct http_response {
	unsigned status;
	const char *type;      /* Content-Type; static */
	struct buf *body;      /* empty at first */
	struct slice location; /* 301: the target; borrowed */
};
typedef void http_page_fn(struct http *h, const struct http_request *q, struct http_response *r);

#define HTTP_TYPE_JSON "application/json"
#define HTTP_TYPE_TEXT "text/plain; charset=utf-8"
#define HTTP_TYPE_HTML "text/html; charset=utf-8"

struct http_route {
	const char *path, *text;
	http_page_fn *page;
};
/* Returns the route of a path, or NULL. */
const struct http_route *http_route_find(struct slice path);
const struct http_route *http_route_at(unsigned index); /* NULL past the end */

http_page_fn page_index, page_varz, page_routez, page_healthz;

/* ---- varz.c: fields of JSON objects ---- */

struct json_t;
void put_time(struct json_t *o, const char *key, int64_t unix_ns);
void put_u64(struct json_t *o, const char *key, uint64_t v);
void put_i64(struct json_t *o, const char *key, int64_t v);
void put_str(struct json_t *o, const char *key, const char *s);
/* Prints the object as the body of a page, and frees it. */
void page_print_json(struct buf *body, struct json_t *o);

/* ---- url.c ---- */

/* Splits a target in origin form or absolute form into path and query. Borrowed from it. */
void http_target_split(struct slice target, struct slice *path, struct slice *query);
/* Appends the path without "//", "." and ".."; keeps a slash at the end. */
void http_path_clean(struct buf *out, struct slice path);

/* "Sun, 22 Nov 2026 19:23:05 GMT" (RFC 9110 §5.6.7). Appends. */
void http_date_print(struct buf *b, int64_t unix_ns);
/* "1d2h3m4s", as nats-server prints an uptime. Appends. */
void http_uptime_print(struct buf *b, int64_t ns);

#endif
