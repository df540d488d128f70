/* SPDX-License-Identifier: Apache-2.0 */
/* nats_conn — the connection of a command to the server, and its login. */
#ifndef THEBES_CLI_NATS_CONN_H
#define THEBES_CLI_NATS_CONN_H

#include "connection/channel.h"
#include "thebes/wire.h"

/* ---- nats_conn.c: a NATS client ---- */

enum {
	INBOX_PREFIX_BYTES_MAX = 64,
	INBOX_SUBJECT_BYTES = INBOX_PREFIX_BYTES_MAX + 96, /* for nats_conn.inbox and the tokens that a command adds */
};
struct nats_conn {
	struct channel channel;
	struct buf in, out;
	size_t in_at;
	struct wire_parser parser;
	struct wire_info info;
	uint64_t timeout_ns;
	char id[17];                             /* random; for names that other users see */
	char inbox[INBOX_PREFIX_BYTES_MAX + 18]; /* <--inbox-prefix>.<secret token> */
	uint64_t sid_next, request_next;
	uint64_t partial_since_ns; /* when the first part of an unfinished message arrived; 0: there is none */
	uint64_t transfer_ns;      /* how long the last message took from its first part to its last */
	uint64_t ping_count, pong_count;
	struct {
		uint64_t number; /* of its last PING, among all */
		uint64_t sent_ns;
	} keep_alive;
	bool requests_open, is_broken;
	bool is_patient;     /* a request outlasts its timeout while the server answers PINGs */
	bool is_denied;      /* the last error is a refused login or a missing permission */
	bool has_timed_out;  /* the last request, or the wait for the login, ended without a reply */
	char why[WHY_BYTES]; /* message of the last error */
};
/* Connects, sends CONNECT and waits for PONG; tries several servers in turn. On failure conn->why has the reason. */
must_check bool nats_conn_open(struct nats_conn *conn, const struct options *o);
void nats_conn_close(struct nats_conn *conn);
void nats_conn_publish(
	struct nats_conn *conn, struct slice subject, struct slice reply, struct slice header, struct slice payload);
uint64_t nats_conn_subscribe(struct nats_conn *conn, struct slice subject, struct slice queue);
void nats_conn_unsubscribe(struct nats_conn *conn, uint64_t sid);
bool nats_conn_write(struct nats_conn *conn); /* sends all buffered output */
/* Returns the next MSG or HMSG within the time from now; op's slices are valid until the next call. Replies to
 * PINGs, and sends its own: a server that stays silent breaks the connection. */
enum nats_next { NATS_MSG, NATS_TIMEOUT, NATS_BROKEN };
enum nats_next nats_conn_next(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op);
/* Returns true with the next operation, if that is a MSG or HMSG which has arrived. Does not wait, and sends nothing. */
must_check bool nats_conn_next_arrived(struct nats_conn *conn, struct wire_op *op);
/* The same as nats_conn_next for a message that is due: the time counts from the last progress of a transfer. */
enum nats_next nats_conn_await(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op);
/* Returns the time that counts for a timeout: since `since_ns`, or since the last progress of a transfer. */
uint64_t nats_conn_waited_ns(const struct nats_conn *conn, uint64_t since_ns);
/* After nats_conn_ping: returns the next message, or NATS_TIMEOUT after the PONG or the timeout; *ponged tells
 * which. */
void nats_conn_ping(struct nats_conn *conn);
enum nats_next nats_conn_next_or_pong(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op, bool *ponged);
/* Waits until the server has processed everything sent so far. Returns false if it reported an error: conn->why. */
must_check bool nats_conn_flush(struct nats_conn *conn);
/* Sets conn->why and conn->is_denied from the text of an -ERR. */
void nats_conn_explain_refusal(struct nats_conn *conn, struct slice text);
/* Forgets an error that left the connection usable, so that it does not explain a later one. */
void nats_conn_forget_error(struct nats_conn *conn);
/* Sends a request and waits for the reply; *op as in nats_conn_next. NATS_BROKEN also without responders; conn->why
 * has the reason. */
enum nats_next nats_conn_request(struct nats_conn *conn, struct slice subject, struct slice header,
	struct slice payload, uint64_t timeout_ns, struct wire_op *op);

/* ---- contexts.c ---- */

/* Fills the options that are not given from --context, or from the selected connection. False after an error message. */
must_check bool context_apply(struct options *o);

/* ---- keys.c ---- */

/* The texts that CONNECT borrows for --creds, --nkey and --jwt. Zeroed before use. */
struct key_login {
	struct buf files, signature;
	char key[57];
};
must_check bool key_login_prepare(
	struct key_login *login, const struct options *o, struct slice nonce, struct wire_connect *c, char *why);
void key_login_deinit(struct key_login *login);

#endif
