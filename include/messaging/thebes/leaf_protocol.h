/* SPDX-License-Identifier: Apache-2.0 */
/* leaf_protocol — the lines of a leaf connection and of a gateway. Pure functions; part of the module leaf.
 *
 *   LS+ subject [queue members]        LMSG subject [reply] bytes
 *   LS- subject [queue]                LMSG subject + reply queue... bytes
 *   INFO {…}   CONNECT {…}             LMSG subject | queue... bytes
 *   PING  PONG  +OK  -ERR 'text'       HMSG: the same, with the bytes of the header before those of the whole body
 *
 * A gateway has RS+, RS- and RMSG instead, and an account before each subject. Its A+ and A- count as +OK. */
#ifndef THEBES_LEAF_PROTOCOL_H
#define THEBES_LEAF_PROTOCOL_H

#include "thebes/wire.h"

enum leaf_verb { LEAF_MSG, LEAF_SUB, LEAF_UNSUB, LEAF_PING, LEAF_PONG, LEAF_INFO, LEAF_CONNECT, LEAF_OK, LEAF_ERR };

enum {
	LEAF_LINE_BYTES_MAX = UINT16_MAX,  /* so that every word fits the records of routes and streams */
	LEAF_LOGIN_BYTES_MAX = 16 * 1024,  /* of a line before the login */
	LEAF_INFO_BYTES_MAX = 1024 * 1024, /* of the INFO of a server that was dialed, which lists permissions */
	LEAF_QUEUES_MAX = 1024,            /* of one message */
};

struct leaf_parser {
	size_t line_bytes_max; /* at least LEAF_LOGIN_BYTES_MAX; beyond LEAF_LINE_BYTES_MAX only for INFO */
	size_t body_bytes_max;
	size_t scanned; /* private: bytes of the incomplete line without an LF */
};

/* All slices are borrowed from the input, and empty if absent. */
struct leaf_op {
	enum leaf_verb verb;
	enum wire_error error; /* WIRE_BAD only */
	struct slice account;  /* leaf_parse_with_account only */
	struct slice subject, reply;
	struct slice queues; /* names between blanks (leaf_word_next); one name for LS+ and LS- */
	struct slice header, payload;
	struct slice tail; /* as in wire_op */
	struct slice args; /* INFO, CONNECT: the JSON; -ERR: the text */
	uint32_t members;  /* LS+ with a queue: at least 1 */
	size_t bytes;      /* of the whole operation, also with WIRE_BODY */
};

/* Parses the first operation of `in`, like wire_parse. After WIRE_MORE and WIRE_BODY, call it again with more bytes. */
enum wire_result leaf_parse(struct leaf_parser *p, struct slice in, struct leaf_op *op);
enum wire_result leaf_parse_with_account(struct leaf_parser *p, struct slice in, struct leaf_op *op); /* of a gateway */
/* Returns the first word of *text and removes it; empty if there is none. */
struct slice leaf_word_next(struct slice *text);

struct leaf_msg {
	struct slice subject, reply;
	struct slice stored_subject; /* of a consumer's delivery: follows the reply after an `@` */
	struct slice queues;         /* each followed by a space */
	struct slice header, payload, tail;
};
/* Returns an upper bound for leaf_msg_line. */
static inline size_t leaf_line_bytes_max(const struct leaf_msg *m)
{
	return m->subject.n + m->reply.n + m->stored_subject.n + m->queues.n + 40;
}
/* Writes the line of a message, and returns its size. Header, payload and CRLF must follow. */
size_t leaf_msg_line(uint8_t *to, const struct leaf_msg *m);
/* The same for a gateway. It needs account.n + 1 bytes more. */
size_t leaf_msg_line_with_account(uint8_t *to, struct slice account, const struct leaf_msg *m);
/* Writes the whole message: at most leaf_line_bytes_max and the bytes of header and payload. */
size_t leaf_msg_encode(uint8_t *to, const struct leaf_msg *m);

/* Splits the reply `$JS.ACK.…@subject` of a consumer's delivery. Returns false for any other reply. */
bool leaf_reply_split(struct slice reply, struct slice *ack, struct slice *stored_subject);

#endif
