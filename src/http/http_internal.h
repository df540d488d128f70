/* SPDX-License-Identifier: Apache-2.0 */
/* http_internal — declarations shared by the files of this module. */
#ifndef THEBES_HTTP_INTERNAL_H
#define THEBES_HTTP_INTERNAL_H

#include <llhttp/llhttp.h>

#include "thebes/http.h"
#include "url.h"

enum {
	HTTP_HEAD_BYTES_MAX = 16 * 1024,
	HTTP_IGNORED_BYTES_MAX = 64 * 1024, /* of a body that no handler reads */
	HTTP_PENDING_BYTES_MAX = 64 * 1024, /* limit of unread responses */
};

/*   HEAD ──> BODY ──> READY ──> HANDLER ──> STREAM ──> HEAD        a streamed body: HEAD ──> READY, and it is read in HANDLER
 *                                   └──────────────────────^        a cancelled exchange: any ──> HEAD, and the conn closes */
enum http_state {
	HTTP_IN_HEAD,
	HTTP_IN_BODY,
	HTTP_READY, /* the handler runs after the current event, so that it is never inside on_data */
	HTTP_IN_HANDLER,
	HTTP_IN_STREAM,
};

struct http_conn {
	struct http_exchange exchange;
	struct list link; /* in http.open */
	struct conn conn;
	struct io_timer timer; /* closes the connection if a request takes too long or none comes */
	struct io_task task;   /* ends HTTP_READY */
	llhttp_t parser;
	enum http_state state;
	bool is_begun;    /* part of a request was received: the timer limits the request */
	bool is_complete; /* the whole request was received */
	bool is_paused;   /* http_body_pause */
	bool is_chunked;  /* the response */
	unsigned refusal; /* the status that takes the place of the handler; 0: none */
	uint64_t body_bytes, body_bytes_max;
	size_t charged_bytes; /* of `body`, to http.memory */
	struct buf head, url, body, reply_headers;
	struct io_addr peer; /* empty until it is needed */
	uint8_t note[HTTP_NOTE_BYTES];
};
static inline struct http_conn *http_conn_of(struct http_exchange *x)
{
	return CONTAINER_OF(x, struct http_conn, exchange);
}

/* ---- server.c ---- */

/* Ends the exchange after its response, and reads the next request or closes the connection. */
void http_exchange_end(struct http_conn *hc, bool keeps_alive);
/* Frees a connection whose conn is closed or moved. */
void http_conn_free(struct http_conn *hc);

/* ---- routes.c ---- */

/* Sets the route and path of the exchange, or `refusal` with its headers. */
void http_route_choose(struct http_conn *hc);
/* Calls the handler, or refuses the request. */
void http_route_run(struct http_conn *hc);

#endif
