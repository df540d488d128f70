/* SPDX-License-Identifier: Apache-2.0 */
/* web_internal — declarations shared by the core of this module. Handlers need only web_call.h. */
#ifndef THEBES_WEB_INTERNAL_H
#define THEBES_WEB_INTERNAL_H

#include <openssl/evp.h>

#include "headers.h"
#include "thebes/objects.h"
#include "thebes/operation_runner.h"
#include "thebes/revoked_tokens.h"
#include "thebes/throttle.h"
#include "token.h"
#include "web_call.h"

#define CONSOLE_HEADER "X-Thebes-Console"
enum { WEB_JSON_DEPTH_MAX = 32, WEB_RETRY_AFTER_S = THROTTLE_INTERVAL_NS / NS_PER_S };

struct revocations {
	struct map by_id;         /* of struct revocation */
	struct list all, logouts; /* of struct revocation and struct logout (owned) */
	size_t unstored_count, logout_count;
	uint64_t pruned_ns, known_ns; /* known_ns: until then, a new node waits for the catalogue */
	struct object_watch watch;
	struct io_task task;
};

struct web {
	struct web_parts parts;
	struct http http;
	struct http_site site;
	struct http_route *routes;        /* owned: one for each of web_routes */
	struct list calls;                /* of struct call */
	struct fair_pool streams, bodies; /* of each account: its event streams, and the bytes of its large bodies */
	struct permit_pool permits;       /* of operations; their calls may take those of the API */
	struct revocations revocations;
	size_t sign_in_count; /* that wait for their provider */
	/* login.c */
	struct list attempts;
	struct map logins;       /* digest -> struct login (owned) */
	struct list login_order; /* the least recently used first */
	EVP_MD *sha256;          /* owned */
	EVP_MD_CTX *hashing;     /* owned */
	uint8_t random[TOKEN_KEY_BYTES], key[TOKEN_KEY_BYTES];
	bool has_key;
	char cookie_name[24]; /* set with the key */
	/* schemas.c and openapi.c; each is made at its first use */
	json_t *schemas;                /* owned: of all topics, by name */
	struct schema **body_schemas;   /* owned: one for each of web_routes */
	struct schema_scratch *scratch; /* owned */
	struct buf document;
};

/* ---- routes.c, and the files that the build embeds ---- */

extern const struct web_route web_routes[];
extern const size_t web_route_count;
extern const struct http_file web_console_files[], web_schema_files[];

/* ---- guard.c: where a request comes from. A refusal is a static sentence, for the status 403 ---- */

/* The client: behind a trusted proxy, the address that the proxy has forwarded. */
void guard_client_address(const struct web *w, struct http_exchange *x, struct io_addr *out);
bool guard_is_https(const struct web *w, struct http_exchange *x);
const char *guard_host_refusal(const struct web *w, struct http_exchange *x);
/* Also adds the headers that let the page of an allowed origin read the response. */
const char *guard_origin_refusal(const struct web *w, struct http_exchange *x);
const char *guard_anonymous_refusal(const struct web *w, struct http_exchange *x);
/* Answers the preflight request of an allowed origin. Returns false for any other request. */
bool guard_answer_preflight(const struct web *w, struct http_exchange *x);

/* ---- login.c ---- */

struct verdict {
	struct auth_session *session; /* borrowed until the next login; NULL: refused */
	int64_t expiry_ns;            /* of a token, since 1970 */
	struct token_id token_id;
	unsigned status;
	const char *why;
};
void logins_init(struct web *w);
void logins_clear(struct web *w);
void logins_deinit(struct web *w);
struct verdict login_by_token(struct web *w, struct http_exchange *x, struct slice token, enum web_token_kind kind);
struct verdict login_without_credentials(struct web *w, struct http_exchange *x);
/* Depends on the key, because browsers send a cookie to all ports of its host. Empty while there is no key. */
struct slice login_cookie_name(struct web *w);

/* ---- revocations.c ---- */

#define TOKEN_REVOKED "the login was ended by a logout or a revocation: log in again"
void revocations_open(struct web *w);
void revocations_close(struct web *w); /* may be called again */
void revocations_deinit(struct web *w);
bool revocations_have(const struct web *w, const struct token_id *id);
bool revocations_are_known(struct web *w);    /* false while a node that has just started may lack some */
void revocations_log_out(struct web_call *c); /* revokes the call's token, and replies */

/* ---- session.c and sign_in.c ---- */

/* Replies with the session of a call that has just logged in, and a new token or cookie. */
void session_begin(struct web_call *c, bool is_cookie, uint64_t life_ns);
void sign_in_print_providers(struct buf *b, const struct web_call *c);

/* ---- call.c ---- */

enum call_login { CALL_BY_NOTHING, CALL_BY_PASSWORD, CALL_BY_TOKEN, CALL_BY_COOKIE };

struct call_value {
	const struct web_param *param; /* NULL: a parameter of the pattern without a declaration */
	struct slice name;
	char *text; /* owned; NULL: absent. The values of a WEB_TEXTS follow each other, each with its NUL */
	size_t count, text_bytes;
	uint64_t number;
	bool is_in_path;
};

struct call_timer {
	struct io_timer timer;
	struct call *call;
	web_handler_fn *then;
};

/*   WAITING ──> DOWNLOAD or EVENTS ──> OVER: freed when the turn ends
 *      └──> LEFT, if it has on_leave ──^ */
enum call_state { CALL_WAITING, CALL_DOWNLOAD, CALL_EVENTS, CALL_LEFT, CALL_OVER };

struct call {
	struct web_call public;
	struct web *web;
	struct list link; /* in web.calls */
	enum call_state state;
	struct io_task task;
	struct buf body;
	struct buf warning; /* for the answer */
	struct fair_claim stream_claim, body_claim;
	struct mem_quota *body_memory; /* borrowed of the account: is charged with body_claim */
	void (*state_deinit)(void *state);
	struct call_timer after, room, watch;
	web_handler_fn *on_room;
	struct list requests; /* of api.c (owned) */
	struct operation_runner runner;
	struct permit permit;         /* of web_when_permitted */
	web_handler_fn *on_permitted; /* NULL: the runner takes a permit if it needs one */
	const struct web_operation_ops *run_ops;
	bool has_written;       /* since the last keep-alive */
	uint64_t retry_after_s; /* of a 429; 0: WEB_RETRY_AFTER_S */
	/* the login */
	enum call_login login;
	int64_t expiry_ns; /* since 1970; 0: never */
	struct token_id token_id;
	bool is_logout; /* needs no CONSOLE_HEADER */
	struct web_attempt attempt;
	web_handler_fn *on_login;
	void (*on_refusal)(struct web_call *c, unsigned status, const char *why); /* NULL: the call fails */
	/* input */
	web_part_fn *on_part;
	bool is_paused, has_last_part; /* has_last_part: an empty body ended before the handler ran */
	size_t value_count;
	struct call_value *values; /* owned */
};
static inline struct call *call_of(struct web_call *c) { return CONTAINER_OF(c, struct call, public); }
static inline const struct call *const_call_of(const struct web_call *c) { return (const struct call *)c; }

struct call *call_new(struct web *w, struct http_exchange *x, const struct web_route *route);
/* Checks a request with a route, and runs its handler. */
void call_start(struct web *w, struct http_exchange *x);
/* Is called before the exchange is ended, or after it was cancelled. */
void call_end(struct call *k);
void call_timer_start(struct call_timer *t, uint64_t delay_ns, web_handler_fn *then);
void calls_close(struct web *w);

/* ---- admission.c. Each returns false after it has ended the call ---- */

must_check bool call_admit_stream(struct call *k);
/* Checks the announced size and the caller's right, before a large body is read. */
must_check bool call_admit_body(struct call *k);
must_check bool call_admit_part(struct call *k, size_t bytes); /* of such a body; it is charged to the account */

/* ---- credentials.c ---- */

/* Logs the caller in by what the request presents, and calls `then`, or ends the call with an error. */
void call_log_in(struct call *k, web_handler_fn *then);

/* ---- input.c. Both return false after they have ended the call ---- */

must_check bool call_read_params(struct call *k);
must_check bool call_read_body(struct call *k);
void call_values_free(struct call *k);

/* ---- errors.c ---- */

/* Appends the message for an error of the local client, and returns its status. */
unsigned local_error_describe(struct web_call *c, enum err e, struct slice subject, struct buf *message);

/* ---- api.c ---- */

void call_requests_free(struct call *k);

/* ---- schemas.c ---- */

json_t *schemas_of(struct web *w); /* borrowed */
enum { WEB_FIELD_BYTES = 64 };
/* Returns false, and appends the place and the broken rule, if the body does not match the route's schema. */
must_check bool schemas_check_body(struct web *w, const struct web_route *route, struct slice body, struct buf *why,
	char field[static WEB_FIELD_BYTES] /* the refused member of the body, or "" */);
/* Appends a sentence for each duration that is a number below a millisecond: it was probably meant as seconds. */
void schemas_warn_of_body(struct web *w, const struct web_route *route, json_t *body, struct buf *warning);
void schemas_deinit(struct web *w);

#endif
