/* SPDX-License-Identifier: Apache-2.0 */
/* wire — the NATS protocol as pure functions over slices: parsing and encoding of lines, header blocks, subjects,
 * CONNECT and INFO. It has no connections and no I/O, and does not check permissions.
 *
 *   bytes ──> wire_parse ──> WIRE_OP    a complete operation, as slices of the bytes; nothing is copied
 *                       ├──> WIRE_BODY  the argument line is valid, the payload is incomplete
 *                       ├──> WIRE_MORE  the line is incomplete
 *                       └──> WIRE_BAD   op.error is the -ERR; see wire_error_closes
 *
 * The server parses with WIRE_FROM_CLIENT, the CLI and links to other servers with WIRE_FROM_SERVER. */
#ifndef THEBES_WIRE_H
#define THEBES_WIRE_H

#include "thebes/base.h"
#include "thebes/json_writer.h"

/* ---- errors of the protocol ---- */

enum wire_error {
#define WIRE_ERROR(name, closes, text) WIRE_ERROR_##name,
#include "thebes/wire_errors.def"
#undef WIRE_ERROR
	WIRE_ERROR_COUNT
};
/* Returns the text between the quotes of -ERR, with placeholders; "" if the connection is closed without -ERR.
 * Static memory. */
const char *wire_error_text(enum wire_error e);
bool wire_error_closes(enum wire_error e);
/* Appends `-ERR '<text>'\r\n` with the text's %q replaced by a and b, Go-quoted. Appends nothing if the text is
 * empty. */
void wire_error_append(struct buf *to, enum wire_error e, struct slice a, struct slice b);
/* The same for texts with any number of %q. */
void wire_error_append_all(struct buf *to, enum wire_error e, const struct slice *args, size_t count);
/* Appends s in double quotes, as Go's %q writes it. */
void wire_quoted_append(struct buf *to, struct slice s);

/* ---- parser ---- */

enum wire_verb {
	WIRE_CONNECT, /* args */
	WIRE_PUB,     /* subject, reply, payload */
	WIRE_HPUB,    /* subject, reply, header, payload */
	WIRE_SUB,     /* subject, queue, sid */
	WIRE_UNSUB,   /* sid, max */
	WIRE_PING,
	WIRE_PONG,
	WIRE_INFO, /* args */
	WIRE_OK,
	WIRE_ERR,  /* args: the text without its quotes */
	WIRE_MSG,  /* subject, sid, reply, payload */
	WIRE_HMSG, /* subject, sid, reply, header, payload */
	WIRE_VERB_COUNT
};
const char *wire_verb_name(enum wire_verb v); /* "PUB"; static memory */

#define WIRE_BIT(verb) ((uint32_t)1 << (verb))
#define WIRE_FROM_CLIENT                                                                                               \
	(WIRE_BIT(WIRE_CONNECT) | WIRE_BIT(WIRE_PUB) | WIRE_BIT(WIRE_HPUB) | WIRE_BIT(WIRE_SUB) |                      \
		WIRE_BIT(WIRE_UNSUB) | WIRE_BIT(WIRE_PING) | WIRE_BIT(WIRE_PONG) | WIRE_BIT(WIRE_INFO) |               \
		WIRE_BIT(WIRE_OK) | WIRE_BIT(WIRE_ERR))
#define WIRE_FROM_SERVER                                                                                               \
	(WIRE_BIT(WIRE_MSG) | WIRE_BIT(WIRE_HMSG) | WIRE_BIT(WIRE_PING) | WIRE_BIT(WIRE_PONG) | WIRE_BIT(WIRE_INFO) |  \
		WIRE_BIT(WIRE_OK) | WIRE_BIT(WIRE_ERR))

enum {
	WIRE_CONTROL_LINE_MAX = 4096,   /* default of max_control_line: bytes of arguments */
	WIRE_PAYLOAD_MAX = 1024 * 1024, /* default of max_payload: header and body */
};

/* One for each direction of a connection. Set the first four fields (possible between any two calls) and zero the
 * rest. */
struct wire_parser {
	uint32_t verbs; /* mask of WIRE_BIT: the verbs allowed now */
	/* The error for any other verb: WIRE_ERROR_AUTHORIZATION before login, else WIRE_ERROR_UNKNOWN_OP. */
	enum wire_error forbidden;
	/* Limit for the bytes of arguments, also of an incomplete line; the whole line may have 64 more. */
	uint32_t control_line_max;
	uint32_t connect_line_max; /* the same for CONNECT; 0: control_line_max */
	uint32_t payload_max;      /* header and payload; UINT32_MAX: limited only by nine digits */
	size_t scanned;            /* private: bytes of the incomplete line without an LF */
};

struct wire_op {
	enum wire_verb verb;
	enum wire_error error; /* WIRE_BAD only */
	/* Empty if absent. The characters are not checked: see subject_check. */
	struct slice subject, reply, queue, sid;
	struct slice header, payload; /* header: the whole received block with its blank line */
	/* Set by WIRE_OP for a message in plain form: everything from its first size to its last CRLF, which can end
	 * another message unchanged. Empty for other forms: then it must be built from header and payload. */
	struct slice tail;
	struct slice args;                  /* CONNECT, INFO: the JSON; -ERR: the text */
	uint64_t max;                       /* UNSUB: 0 = now */
	uint32_t header_bytes, total_bytes; /* in the body: header, header and payload together */
	size_t used;                        /* consumed bytes of `in` */
};

enum wire_result { WIRE_MORE, WIRE_OP, WIRE_BODY, WIRE_BAD };

/* Parses the first operation of `in`; op's slices point into it.
 * WIRE_OP:   op is complete. Drop op->used bytes and call again.
 * WIRE_MORE: nothing was consumed. Call again with the same bytes followed by more; they are not searched twice.
 * WIRE_BODY: the argument line is complete and within the limits, the body (op->total_bytes and CRLF) is not.
 *            Either keep everything and call again with op->used + op->total_bytes + 2 bytes (the line is parsed
 *            again), or copy the needed slices, drop op->used bytes (the line), collect op->total_bytes + 2 bytes
 *            and call wire_body.
 * WIRE_BAD:  op->error is set; the stream cannot be parsed any further.
 * Compatible with nats-server: verbs in any case, a bare LF ends a line, tabs separate, PING may
 * have arguments. */
enum wire_result wire_parse(struct wire_parser *p, struct slice in, struct wire_op *op);
/* Completes a WIRE_BODY operation: body.n must be op->total_bytes + 2. Returns false if the body does not end in
 * CRLF (WIRE_ERROR_UNKNOWN_OP). Else header and payload point into body. */
must_check bool wire_body(struct wire_op *op, struct slice body);

/* ---- encoders ---- */

#define WIRE_PING_LINE SLICE("PING\r\n")
#define WIRE_PONG_LINE SLICE("PONG\r\n")
#define WIRE_OK_LINE SLICE("+OK\r\n")
#define WIRE_CRLF SLICE("\r\n")

struct wire_msg {
	struct slice subject, sid, reply; /* sid: only for MSG/HMSG; reply: empty for none */
	struct slice header, payload;     /* header.n > 0 makes it HMSG or HPUB */
	struct slice tail; /* wire_op.tail of the same header and payload, or empty: _encode copies it as it is */
};
/* Returns an upper bound for wire_msg_line and wire_pub_line; add header.n + payload.n + 2 for the _encode forms. */
static inline size_t wire_line_bytes_max(const struct wire_msg *m) { return m->subject.n + m->sid.n + m->reply.n + 32; }
static inline size_t wire_encode_bytes_max(const struct wire_msg *m)
{
	return wire_line_bytes_max(m) + (m->tail.n ? m->tail.n : m->header.n + m->payload.n + 2);
}
/* Writes `MSG subject sid [reply] n\r\n` (HMSG with a header) for a body that is sent separately. Returns the bytes
 * written. */
size_t wire_msg_line(uint8_t *to, const struct wire_msg *m);
/* Writes the whole message: line, header, payload, CRLF. */
size_t wire_msg_encode(uint8_t *to, const struct wire_msg *m);
/* The same for `PUB subject [reply] n\r\n` and HPUB. */
size_t wire_pub_line(uint8_t *to, const struct wire_msg *m);
size_t wire_pub_encode(uint8_t *to, const struct wire_msg *m);
void wire_sub_append(struct buf *to, struct slice subject, struct slice queue, struct slice sid);
void wire_unsub_append(struct buf *to, struct slice sid, uint64_t max /* 0 = now */);
/* Writes v as decimal digits at `to` (at most 20) and returns their number. */
size_t wire_u64_print(uint8_t *to, uint64_t v);

/* ---- CONNECT and INFO ---- */

struct wire_connect {
	bool verbose, pedantic, tls_required, echo, headers, no_responders, new_account;
	int64_t protocol;
	/* In `text`, each NUL-terminated. */
	struct slice nkey, jwt, sig, auth_token, user, pass, name, lang, version, account;
	char *text; /* owned, NULL before the first parse; wiped before it is freed */
	size_t text_bytes;
};
/* Sets the defaults for a connection without CONNECT: verbose, pedantic, echo. */
void wire_connect_init(struct wire_connect *c);
void wire_connect_deinit(struct wire_connect *c); /* wipes the secrets, frees, zeroes */
/* Merges the JSON into c, as a repeated CONNECT does. Types must match as in Go's decoder (null changes nothing,
 * names in any case, unknown members ignored). Returns WIRE_ERROR_NONE or _CONNECT_JSON, which leaves c unchanged. */
must_check enum wire_error wire_connect_parse(struct wire_connect *c, struct slice json);
/* Checks for unsupported options, after login: WIRE_ERROR_NONE, _CONNECT_PROTOCOL, _NO_RESPONDERS. */
must_check enum wire_error wire_connect_check(const struct wire_connect *c);
/* Appends the whole `CONNECT {…}\r\n` line. */
void wire_connect_append(struct buf *to, const struct wire_connect *c);

struct wire_info {
	/* Borrowed, or in `text` after wire_info_parse. */
	struct slice server_id, server_name, version, git_commit, go, host;
	struct slice ip, client_ip, nonce, cluster, domain, remote_account, xkey;
	struct slice thebes; /* the version of Thebes; other servers do not send this member */
	int64_t proto, port, max_payload, api_level;
	int64_t route_version; /* of the protocol between nodes: only on the port for other nodes */
	uint64_t client_id;    /* 0: omitted */
	bool headers, auth_required, tls_required, tls_verify, tls_available, jetstream, cluster_dynamic, ldm,
		connect_info, acc_is_sys;
	const struct slice *connect_urls; /* borrowed, or owned after wire_info_parse */
	size_t connect_url_count;
	char *text; /* owned, only after wire_info_parse */
	size_t text_bytes;
};
/* Appends the whole `INFO {…} \r\n` line: first the members that are always present, then the others if not empty,
 * in nats-server's order. */
void wire_info_append(struct buf *to, const struct wire_info *i);
/* For clients: overwrites *i. ERR_PARSE. */
must_check enum err wire_info_parse(struct wire_info *i, struct slice json);
void wire_info_deinit(struct wire_info *i); /* only after wire_info_parse */

/* ---- header blocks: "NATS/1.0[ code[ text]]\r\n" ("Key: value\r\n")* "\r\n" ---- */

/* Returns true if the block is well-formed from the first line to the blank one, and nothing follows. */
bool header_is_valid(struct slice block);
/* Returns the status code of the first line and its text (may be NULL); 0 without a status. */
unsigned header_status(struct slice block, struct slice *text);
/* Iterates: `for (size_t at = 0; header_next(block, &at, &key, &value);)`. Skips lines without a key; ends at the
 * blank line. */
bool header_next(struct slice block, size_t *at, struct slice *key, struct slice *value);
/* Returns the value of the first line whose key is exactly `key`, without surrounding blanks; p == NULL if absent. */
struct slice header_get(struct slice block, struct slice key);

/* The points at which headers reserved for the server are removed from a client's message. */
enum header_edge {
	HEADER_EDGE_PUBLISH = 1, /* a client publishes: Nats-Request-Info */
	/* a stream stores: also headers that the server adds on delivery, and a status, which clients would take for
	 * the server's */
	HEADER_EDGE_STORE = 2,
};
/* Returns true if header_strip would change something. Call it first, because it copies nothing. */
bool header_has_owned(struct slice block, enum header_edge edge);
/* Copies the block without these headers to `to` (at most block.n + 2 bytes). Returns the bytes written, 0 if no
 * header and no status would remain. */
size_t header_strip(uint8_t *to, struct slice block, enum header_edge edge);
/* Returns true if the first line has more than the version. */
bool header_has_status(struct slice block);
/* Starts a block in the empty `b` with the headers of a stored block, without its status; header_append can add
 * more. A block without its blank line at the end is invalid and left out. */
void header_resume(struct buf *b, struct slice block);
/* Starts a block in `b`, which must be empty or end with a blank line (kept last). code 0: no status. */
void header_start(struct buf *b, unsigned code, const char *text /* may be NULL */);
/* Returns false and appends nothing if key or value would break the line (CR, LF, a colon or blank in the key, an
 * empty key). */
bool header_append(struct buf *b, struct slice key, struct slice value);

/* ---- texts of JSON ---- */

/* Appends the text as a JSON string. Each invalid UTF-8 byte becomes U+FFFD, as in Go's encoder. */
void json_string_print(struct buf *to, struct slice text);
/* Appends the text of the JSON string whose quote is the first byte of *in, repaired as by json_repair, and moves *in
 * behind the string. Returns false if the string is invalid. */
must_check bool json_string_parse(struct slice *in, struct buf *to);
/* Appends the JSON with U+FFFD in place of each invalid UTF-8 byte and each \uXXXX that is half of a surrogate pair, as
 * Go's decoder does. jansson would reject the whole JSON. */
void json_repair(struct buf *to, struct slice json);

/* ---- subjects ---- */

/* Records and messages between nodes have 16 bits for the length. No protocol line holds a longer subject, but a
 * JSON field or a transform can. */
enum { SUBJECT_BYTES_MAX = UINT16_MAX };

enum subject_kind {
	SUBJECT_BAD,
	SUBJECT_LITERAL,
	SUBJECT_WILDCARD, /* has a token '*' or a last token '>' */
};
/* Valid subjects have non-empty tokens, '>' only as the last token, and no space, tab, CR, LF, FF. Other bytes are
 * allowed; foo* and a>b are literal. */
enum subject_kind subject_check(struct slice s);
static inline bool subject_is_valid(struct slice s) { return subject_check(s) != SUBJECT_BAD; }
static inline bool subject_is_literal(struct slice s) { return subject_check(s) == SUBJECT_LITERAL; }
/* Iterates: `for (size_t at = 0; subject_next(s, &at, &token);)`; also returns empty tokens of malformed subjects. */
bool subject_next(struct slice s, size_t *at, struct slice *token);
size_t subject_token_count(struct slice s);
/* Returns true if the valid pattern matches the subject. Wildcards in `literal` are literal text; a subject with an
 * empty token matches nothing. */
bool subject_match(struct slice pattern, struct slice literal);
/* Returns true if b matches every subject that a matches (both valid, wildcards allowed). */
bool subject_is_subset(struct slice a, struct slice b);
/* Returns true if at least one subject matches both. */
bool subject_overlaps(struct slice a, struct slice b);
/* Returns true if any two of them overlap; their indices are then in `pair`, the lower one first. Fast for tens of
 * thousands, unless they begin with wildcards. */
bool subjects_overlap(const struct slice *subjects, size_t n, size_t pair[2]);

#endif
