/* SPDX-License-Identifier: Apache-2.0 */
/* channel — a connection of the HTTP client to one origin, direct or through a proxy. It serves one owner at a time, and
 * waits in the net's pool between two owners. */
#ifndef THEBES_HTTP_CHANNEL_H
#define THEBES_HTTP_CHANNEL_H

#include "thebes/http_fetch.h"

struct http_channel;

/* See struct http_fetch_request. */
struct http_channel_request {
	struct http_origin origin;
	struct tls_context *tls;  /* borrowed while the channel has this owner; NULL for http */
	struct mem_quota *memory; /* borrowed until the channel is closed */
	bool is_trusted, is_direct;
};
/* All may call http_channel_release. */
struct http_channel_ops {
	void (*on_ready)(void *owner);                   /* the request can be written */
	size_t (*on_data)(void *owner, struct slice in); /* as in struct conn_ops */
	/* The owner must release the channel. ERR_EOF: the peer has closed the connection. */
	void (*on_end)(void *owner, enum err e, const char *why);
};

/* Makes a new connection; on_ready or on_end follows, from the loop. */
struct http_channel *http_channel_open(
	struct net *n, const struct http_channel_request *q, const struct http_channel_ops *ops, void *owner);
/* Returns an idle channel that is ready, and that the operator's settings would allow as a new one; NULL if there is none. */
struct http_channel *http_channel_take(
	struct net *n, const struct http_channel_request *q, const struct http_channel_ops *ops, void *owner);

struct conn *http_channel_conn(struct http_channel *ch); /* not open before on_ready */
/* Returns true if a proxy reads the request, which then names its whole URL. Appends the proxy's header lines to
 * `headers`, which may be NULL. */
bool http_channel_is_forwarded(const struct http_channel *ch, struct buf *headers);
/* Returns the status with which a proxy has refused the tunnel, or 0. */
unsigned http_channel_proxy_status(const struct http_channel *ch);

/* Ends the callbacks. The channel waits in the pool for at most `idle_ns`; 0 closes it, unless its conn is closing. */
void http_channel_release(struct http_channel *ch, uint64_t idle_ns);

#endif
