/* SPDX-License-Identifier: Apache-2.0 */
/* http_fetch — an HTTP/1.1 client for URLs that users supply (docs/internals/decisions/0011). The destination of each request
 * and of each redirect is checked against the operator's list, also on a used connection and behind a proxy. Loop thread
 * only. */
#ifndef THEBES_HTTP_FETCH_H
#define THEBES_HTTP_FETCH_H

#include "thebes/net.h"

enum { HTTP_URL_BYTES_MAX = 8 * 1024 };

/* All borrowed for the call of http_fetch. */
struct http_fetch_request {
	const char *method;
	struct slice url; /* http or https, without user and password, at most HTTP_URL_BYTES_MAX */
	/* Lines with CR LF, without Host, Connection, Content-Length and Transfer-Encoding. They may contain secrets, so a
	 * redirect to another scheme, host or port gets only Content-Type of them. */
	struct slice headers;
	struct slice body;
	struct tls_context *tls; /* for https, with is_client and verify; NULL: only http */
	/* For everything, redirects included; 0: 30 s. Progress of a large body, in either direction, renews it. */
	uint64_t timeout_ns;
	size_t body_bytes_max;  /* of the response; 0: 1 MiB */
	unsigned redirects_max; /* 0: a redirect is the result */
	bool is_trusted;        /* the URL is the operator's: its own scheme, host and port need not be on the list */
	bool is_direct;         /* never through a proxy: for a service of this machine, such as its credentials */
	/* A POST or PUT does no harm if it arrives twice, as GET and DELETE. Only such requests use idle connections. */
	bool is_repeatable;
	/* The status decides. If the rest of the response is too large, late or invalid, the result is OK with its start. */
	bool needs_only_status;
	struct mem_quota *memory; /* borrowed until the connections are closed, idle ones too; may be NULL */
};

/* Borrowed for the call of `done`. */
struct http_fetch_result {
	/* OK for a response of any status. ERR_INVALID: the request; ERR_DENIED: the operator's list, or a redirect from
	 * https to http; ERR_TIMEOUT; ERR_TOO_LARGE; ERR_LIMIT: redirects; ERR_PARSE: the response; errors of the network. */
	enum err error;
	const char *why; /* a sentence for the user, without the URL's path; "" with OK */
	unsigned status;
	unsigned proxy_status; /* with ERR_REFUSED: the status with which a proxy has refused; else 0 */
	struct slice head, body;
	struct buf *body_owner; /* NULL after an error; `done` may take its bytes, and leave it zeroed */
	bool was_repeated; /* a used connection ended without a response, so the server may have got the request twice */
};
/* Returns the first header of that name, in any case; `p` is NULL if there is none. */
struct slice http_fetch_header(const struct http_fetch_result *r, const char *name);
/* Returns the pause that a Retry-After header asks for, in seconds or as a date; 0 without a valid one. At most a year. */
uint64_t http_fetch_retry_after_ns(const struct http_fetch_result *r, int64_t wall_ns);
int64_t http_fetch_date_ns(const struct http_fetch_result *r); /* of the header Date; 0 without a valid one */

/* The part of a URL that is no secret. */
struct http_origin {
	bool is_secure;
	char host[254]; /* in lower case, without brackets */
	uint16_t port;
};
/* Returns false if http_fetch would refuse the URL as invalid. */
must_check bool http_url_origin(struct slice url, struct http_origin *out);

struct http_fetch;
typedef void http_fetch_fn(void *arg, const struct http_fetch_result *r);
/* `done` is called once, from the loop, unless the request is cancelled. The handle is invalid from that call on. */
struct http_fetch *http_fetch(struct net *n, const struct http_fetch_request *q, http_fetch_fn *done, void *arg);
void http_fetch_cancel(struct http_fetch *f);
/* Closes the connections that wait for another request. The owner of the net calls it in each turn while it stops. */
void http_fetch_close_idle(struct net *n);

/* ---- proxies ---- */

typedef const char *http_env_fn(void *arg, const char *name); /* returns a text that outlives the net, or NULL */
/* Reads HTTPS_PROXY, HTTP_PROXY and NO_PROXY, for net.proxies. A name in lower case has precedence. */
struct net_proxies http_proxies_read(http_env_fn *env, void *arg);
void http_proxies_log(const struct net_proxies *proxies, struct diag *diag); /* without logins */

#endif
