/* SPDX-License-Identifier: Apache-2.0 */
/* web_call — what the handler of a route works with.
 *
 *   Host, Origin ─> login ─> parameters ─> body ─> handler ─> a reply, an error or the end of a stream ─> destructor
 *                                                     └─ the client leaves, its login ends, the node stops ──^
 *
 * A call ends once. Its memory, body, state and local client stay valid until the end of that turn, in which a handler's
 * own local calls and subscriptions may still call back; further replies do nothing. Then the local client is closed, the
 * destructor runs, and no callback follows. Loop thread only. */
#ifndef THEBES_WEB_CALL_H
#define THEBES_WEB_CALL_H

#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/local.h"
#include "thebes/operation.h"
#include "thebes/web.h"
#include "web_route.h"

#define ROUTE(name, ...) web_handler_fn rest_##name;
#include "thebes/operations.def"

struct web_call {
	const struct web_parts *parts; /* borrowed: io, conf, monitor */
	const struct web_route *route;
	struct http_exchange *exchange; /* NULL once the call has ended */
	struct local_client client;     /* of the caller; closed in a NO_LOGIN route until web_log_in */
	struct slice body;              /* valid as long as the call */
	json_t *json;                   /* owned: a JSON_BODY. Whole numbers are integers; no string contains NUL */
	void *state;                    /* owned: see web_state */
	/* For the next web_api; see struct local_call. By default one attempt of WEB_TIMEOUT_NS. */
	uint64_t timeout_ns, repeat_for_ns;
	/* Appends the body of an error in another form than the usual one, and may change the status. May be NULL. */
	void (*print_error)(struct web_call *c, struct buf *body, unsigned *status, struct slice message);
	/* If it is set, a call whose client has left goes on, to clean up: until its handler replies or fails, but at most
	 * for a minute or until the node stops. web_has_ended is true in that time. */
	web_handler_fn *on_leave;
};
#define WEB_TIMEOUT_NS SECONDS(10)
static inline bool web_has_ended(const struct web_call *c) { return c->exchange == NULL; }

enum { WEB_SUBJECT_BYTES_MAX = 2048 };
uint64_t web_payload_bytes_max(const struct web_call *c); /* of a message with its headers, in the caller's account */
/* Sets the member "read_only" if the stream is the copy of one in another region, or is fenced. Needs JetStream. */
void web_mark_read_only(const struct web_call *c, json_t *answer, const char *stream);

/* Allocates c->state, zeroed, once for a call. `deinit` may be NULL; it does not free the state itself. */
void *web_state(struct web_call *c, size_t bytes, void (*deinit)(void *state));
/* Charges memory to the node's budget until the call ends. Returns false if the calls of the account would exceed its
 * share; a single call always passes. */
must_check bool web_hold_memory(struct web_call *c, size_t bytes);
uint64_t web_memory_share(const struct web_call *c);
/* Charges messages to the quotas of the caller. Returns false after ending the call with 429, if it has to publish less. */
must_check bool web_admit_messages(struct web_call *c, uint64_t count, uint64_t bytes);
/* Calls `then` after a time; 0: in the next turn. A call has one timer, so this replaces an earlier web_after. */
void web_after(struct web_call *c, uint64_t delay_ns, web_handler_fn *then);

/* ---- input. A name must be in the row or its pattern; the values are checked, and valid as long as the call ---- */

bool web_has(const struct web_call *c, const char *name);
const char *web_text(const struct web_call *c, const char *name);                  /* absent: "", or the first choice */
const char *web_text_at(const struct web_call *c, const char *name, size_t index); /* of P_TEXTS; NULL after the last */
uint64_t web_number(const struct web_call *c, const char *name);                   /* also a duration, in nanoseconds */
bool web_flag(const struct web_call *c, const char *name);
int64_t web_time_ns(const struct web_call *c, const char *name); /* absent: 0 */
/* Returns a header of the request, borrowed until the call ends; `p` is NULL if there is none. */
struct slice web_header(const struct web_call *c, const char *name);
/* Returns true if the Content-Type, without its parameters, is this one. */
bool web_body_is(const struct web_call *c, const char *media_type);
/* The handler of a STREAMED_BODY calls it before it returns, unless it has ended the call. */
typedef void web_part_fn(struct web_call *c, struct slice part, bool is_last);
void web_body_read(struct web_call *c, web_part_fn *on_part);
void web_body_pause(struct web_call *c, bool is_paused); /* no part arrives while it is paused */

/* ---- requests of the JetStream API. `body` is taken, and may be NULL; the subject follows "$JS.API." ---- */

/* `answer` is borrowed for the call, and has no member "type". */
typedef void web_answer_fn(struct web_call *c, json_t *answer);
/* Any failure ends the call with its error. If `then` is NULL, the answer is the reply. Several may be in progress. */
void web_api(struct web_call *c, web_answer_fn *then, json_t *body, const char *subject_format, ...) printf_like(4, 5);
/* The same, but `then` also gets each failure, never before this returns, as
 * {"error": {"code": status, "err_code": of JetStream or 0, "description": text}}. */
typedef void web_outcome_fn(struct web_call *c, json_t *answer, size_t tag);
void web_api_try(struct web_call *c, web_outcome_fn *then, size_t tag, json_t *body, const char *subject_format, ...)
	printf_like(5, 6);
/* Like web_api_try, for a scan of a stream. `scan` is taken. The answer is one of scan_answer_load. */
void web_scan(struct web_call *c, web_outcome_fn *then, size_t tag, json_t *scan, const char *stream);

struct web_operation_ops {
	/* May change the answer to a call, which has the form of web_api_try. May be NULL. */
	void (*on_answer)(struct slice subject, json_t *answer);
	web_handler_fn *on_step; /* may end the call; may be NULL */
	web_answer_fn *done;     /* gets the result, also of a failure */
};
/* Calls `then`, possibly at once, when the call has one of the permits for large operations, which it keeps until its end.
 * Fails with 503 if that takes too long. Uses the timer of web_after. */
void web_when_permitted(struct web_call *c, web_handler_fn *then);
/* Runs an operation as the caller, one call at a time. `op` is borrowed until `done`, or the end of the call. */
void web_run(struct web_call *c, struct operation *op, const struct web_operation_ops *ops);

/* ---- replies: each ends the call ---- */

void web_json_append(struct buf *to, json_t *value /* taken */);
void web_reply(struct web_call *c, json_t *answer /* taken */); /* with the row's first status; 204 has no body */
/* Adds the member "warning" to the JSON of the reply, if this answer to GROUP.CREATE is about a further group of a queue. */
void web_warn_of_group(struct web_call *c, json_t *answer);
void web_reply_status(struct web_call *c, unsigned status, json_t *answer /* taken */);
void web_reply_text(struct web_call *c, unsigned status, struct slice json);
void web_reply_download(struct web_call *c, struct slice file_name, struct slice content);
void web_reply_header(struct web_call *c, const char *name, struct slice value); /* before the reply */

/* ---- errors: each ends the call. In a stream of events, the error is a last event "error"; a download breaks off ---- */

void web_fail(struct web_call *c, unsigned status, const char *format, ...) printf_like(3, 4);
void web_fail_js(struct web_call *c, const struct js_error *e);
/* Fails and returns true if an answer of the API or a PubAck has an error. */
bool web_fail_answer(struct web_call *c, json_t *answer);
/* For an error of the local client: ERR_DENIED is 403, ERR_INVALID 400, ERR_TOO_LARGE 413, ERR_TIMEOUT 504, and the others,
 * such as ERR_NOT_FOUND for no responders, 503. */
void web_fail_local(struct web_call *c, enum err e, struct slice subject);
json_t *web_denial_new(struct web_call *c, struct slice subject); /* returns the answer to a call that is denied */
void web_fail_field(struct web_call *c, const char *field /* may be nullptr */, struct slice message); /* 400 */
/* Fails with 403 and returns true if it can name the permission that the denied subject needs. */
bool web_fail_missing_right(struct web_call *c, struct slice subject);

/* ---- errors in a reply that reports several outcomes ---- */

unsigned web_status_of(const json_t *error); /* of the member "error" of an answer */
/* Both make the member "error" of a reply. `source` is that of the answer, which has the cause; it may be nullptr. */
json_t *web_error_new(unsigned status, unsigned code, struct slice message, const json_t *source);
void web_error_print(struct buf *to, unsigned status, unsigned code, struct slice message, const json_t *source);

/* ---- streamed replies ---- */

void web_download_begin(struct web_call *c, struct slice file_name);
/* Server-sent events. A comment is sent at least every 15 seconds in which nothing else is. */
void web_events_begin(struct web_call *c);
/* Both return false, and write nothing, while the client has not read earlier parts, or if the call has ended. */
must_check bool web_write(struct web_call *c, struct slice part);
must_check bool web_event(struct web_call *c, const char *name, struct slice id, struct slice data);
/* Calls `then` in a later turn, when a write will succeed. Replaces an earlier web_when_room. */
void web_when_room(struct web_call *c, web_handler_fn *then);
void web_stream_end(struct web_call *c);

/* ---- logins, for NO_LOGIN routes. Each opens c->client and calls `then`, or ends the call with an error ---- */

/* On a server with a token, the token is the password. */
void web_log_in(struct web_call *c, struct slice user, struct slice password, web_handler_fn *then);
void web_log_in_with_token(struct web_call *c, struct slice token, enum web_token_kind kind, web_handler_fn *then);
/* Appends a token of the caller. Returns its lifetime, which is at most WEB_TOKEN_LIFE_NS_MAX. A node that has
 * not joined its cluster ends the call with an error instead. */
uint64_t web_token_print(struct web_call *c, struct buf *token, enum web_token_kind kind, uint64_t life_ns);

#endif
