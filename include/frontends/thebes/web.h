/* SPDX-License-Identifier: Apache-2.0 */
/* web — the port of the REST API and the console (docs/internals/web.md). A route works through a local client with the
 * caller's session, so it can do exactly what that user can do over NATS. The HTTP API of Memphis uses the same logins.
 * Loop thread only. */
#ifndef THEBES_WEB_H
#define THEBES_WEB_H

#include "thebes/monitor.h"

struct local_clients;
struct web;

/* All borrowed until web_free. */
struct web_parts {
	struct io *io;
	struct diag *diag;
	struct net *net;
	struct mem_quota *memory;
	const struct conf *conf;
	struct auth *auth;
	struct local_clients *locals;
	struct monitor *monitor; /* its `store` is zeroed without JetStream */
};
struct web *web_new(const struct web_parts *parts);
struct http *web_port(struct web *w); /* the caller opens it, and sets its TLS */
void web_reload(struct web *w);       /* after the users or the settings have changed */
void web_close(struct web *w);        /* ends all calls; may be called again */
bool web_is_closed(const struct web *w);
void web_free(struct web *w); /* accepts NULL */

/* ---- logins ---- */

/* A token of one kind is not accepted as the other. */
enum web_token_kind { WEB_TOKEN_ACCESS, WEB_TOKEN_REFRESH };
#define WEB_TOKEN_LIFE_NS_MAX SECONDS(10ULL * 366 * 24 * 3600)
enum { WEB_DIGEST_BYTES = 32 };

/* The check of a password. The caller's memory until `done` or web_attempt_cancel, zeroed except for `done`. */
struct web_attempt {
	/* May be called before web_attempt_start returns. `session` is borrowed for the call. If it is NULL, the login is
	 * refused with a status of 401, 403, 429 or 503, and `why` is a sentence. */
	void (*done)(struct web_attempt *a, const struct auth_session *session, unsigned status, const char *why);
	/* private */
	struct web *web;
	struct http_exchange *exchange;
	struct list link; /* in web.attempts */
	struct auth_login check;
	struct auth_session session;
	struct io_task task;
	struct buf user;
	uint64_t throttle_key;
	uint8_t digest[WEB_DIGEST_BYTES];
};
/* On a server with a token, the token is the password. */
void web_attempt_start(
	struct web *w, struct web_attempt *a, struct http_exchange *x, struct slice user, struct slice password);
void web_attempt_cancel(struct web_attempt *a); /* does nothing unless it is in progress */

/* Returns the wanted lifetime, shortened so that a token ends with the credential of its session. */
uint64_t web_token_life_ns(const struct web *w, const struct auth_session *session, uint64_t wanted_ns);
/* Appends a token that stands for the session's login on every node. Returns false if this node has no key yet, because it
 * has not joined its cluster. */
must_check bool web_token_issue(struct web *w, const struct auth_session *session, enum web_token_kind kind,
	uint64_t life_ns, struct buf *token);
/* Returns the login of the request's bearer token, borrowed until the next call of this module; NULL if there is none. */
struct auth_session *web_bearer_session(struct web *w, struct http_exchange *x);

#endif
