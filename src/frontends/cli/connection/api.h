/* SPDX-License-Identifier: Apache-2.0 */
/* api — requests to the JetStream API, and their failures. */
#ifndef THEBES_CLI_API_H
#define THEBES_CLI_API_H

#include "connection/nats_conn.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"

/* ---- api.c: JetStream requests ---- */

enum {
	API_NO_REPLY = 1, /* timeout, broken connection, or no JetStream */
	API_DENIED,       /* the user lacks the permission */
	API_INVALID_REPLY,
	API_UNAVAILABLE = 10008,
	API_CONSUMER_NAME_IN_USE = 10013,
	API_CONSUMER_NOT_FOUND = 10014,
	API_NO_MESSAGE = 10037,
	API_STREAM_NAME_IN_USE = 10058,
	API_STREAM_NOT_FOUND = 10059,
	API_CONSUMER_EXISTS = 10148,
};
struct api_failure {
	unsigned code;       /* 0: none; API_*, or another err_code of the server */
	enum js_cause cause; /* CAUSE_NONE unless the server has sent an error */
	/* The details of the cause; each may be empty. */
	char field[32], right[8], group[JS_ERROR_NAME_BYTES];
	char text[2 * WHY_BYTES];
};
void api_failure_of(struct api_failure *failure, json_t *error /* of a reply; NULL: none */);
/* Like api_try, but a reply with an error is returned too, and is no failure. */
json_t *api_exchange(struct nats_conn *conn, const struct options *o, json_t *body /* taken */,
	struct api_failure *failure, const char *subject);
/* Sends a request to $JS.API.SUBJECT; body may be NULL (empty). Returns the reply, owned by the caller, or NULL. Sets
 * *failure in both cases, and prints nothing. Other messages that arrive meanwhile are dropped. */
json_t *api_try(struct nats_conn *conn, const struct options *o, json_t *body /* taken */, struct api_failure *failure,
	const char *subject_fmt, ...) printf_like(5, 6);
/* Sends a request to $JS.API.`subject`; body may be NULL (empty). Returns the reply as JSON, owned by the caller, or
 * NULL after an error message. For an API error with the `expected` code, it sets *was_expected and returns NULL
 * without a message. */
json_t *api_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body /* taken */,
	unsigned expected, bool *was_expected /* may be NULL */);
/* Appends "DESCRIPTION (CODE): what to do about it" for the error in a reply. */
void api_reason(struct buf *to, json_t *error);
/* Returns true if a scan has failed because the server has no scans. */
bool api_failure_is_lack_of_scans(const struct api_failure *failure);
/* Appends the header and the payload of a message in the reply to a get or a scan. */
void api_message_decode(json_t *message, struct buf *header, struct buf *payload /* may be NULL */);
/* Returns the server's time in stream or consumer information; without one, that of this machine. */
int64_t reply_now_ns(json_t *info);

/* ---- cluster_members.c ---- */

/* Like api_request, and repeats the request while the cluster has no leader. */
json_t *cluster_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body /* taken */);
void cluster_pause(struct nats_conn *conn); /* between two requests for progress */

#endif
