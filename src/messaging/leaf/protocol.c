/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/leaf_protocol.h"

enum { SIZE_DIGITS_MAX = 9, ACK_DOTS_MIN = 8 };

/* ---- words ---- */

static inline bool byte_is_blank(uint8_t c) { return c <= ' ' && (c == ' ' || c == '\t' || c == '\r'); }

static inline struct slice word_take_first(struct slice *text)
{
	size_t from = 0;
	while (from < text->n && byte_is_blank(text->p[from])) from++;
	size_t to = from;
	while (to < text->n && !byte_is_blank(text->p[to])) to++;
	if (to == 0) return SLICE_NULL;
	struct slice word = slice_of(text->p + from, to - from);
	*text = slice_of(text->p + to, text->n - to);
	return word;
}

struct slice leaf_word_next(struct slice *text) { return word_take_first(text); }

static inline struct slice word_take_last(struct slice *text)
{
	size_t to = text->n;
	while (to > 0 && byte_is_blank(text->p[to - 1])) to--;
	size_t from = to;
	while (from > 0 && !byte_is_blank(text->p[from - 1])) from--;
	text->n = from;
	return slice_of(text->p + from, to - from);
}

static inline bool word_to_size(struct slice word, uint32_t *out)
{
	*out = 0;
	if (word.n == 0 || word.n > SIZE_DIGITS_MAX) return false;
	for (size_t i = 0; i < word.n; i++) {
		unsigned digit = word.p[i] - (unsigned)'0';
		if (digit > 9) return false;
		*out = *out * 10 + digit;
	}
	return true;
}

static struct slice text_trim(struct slice s)
{
	while (s.n && byte_is_blank(s.p[0])) s = slice_from(s, 1);
	while (s.n && byte_is_blank(s.p[s.n - 1])) s.n--;
	return s;
}

/* ---- parsing ---- */

static enum wire_result op_fail(struct leaf_op *op, enum wire_error e)
{
	op->error = e;
	return WIRE_BAD;
}

/* Parses what stands between the subject and the sizes. */
static bool receivers_parse(struct slice text, struct leaf_op *op)
{
	struct slice first = word_take_first(&text);
	text = text_trim(text);
	if (text.n == 0) {
		op->reply = first;
		return true;
	}
	if (first.n != 1 || (first.p[0] != '+' && first.p[0] != '|')) return false;
	if (first.p[0] == '+') op->reply = word_take_first(&text);
	op->queues = text_trim(text);
	size_t count = 0;
	while (word_take_first(&text).n) count++;
	return count <= LEAF_QUEUES_MAX;
}

static enum wire_result message_parse(
	const struct leaf_parser *p, struct slice in, struct slice args, bool has_header, struct leaf_op *op)
{
	uint32_t header_bytes = 0, body_bytes;
	op->verb = LEAF_MSG;
	op->subject = word_take_first(&args);
	struct slice last = word_take_last(&args), first = has_header ? word_take_last(&args) : last;
	if (!word_to_size(last, &body_bytes) || (has_header && !word_to_size(first, &header_bytes)) ||
		header_bytes > body_bytes || (args.n > 1 && !receivers_parse(args, op)))
		return op_fail(op, WIRE_ERROR_PROTOCOL);
	if (body_bytes > p->body_bytes_max) return op_fail(op, WIRE_ERROR_PAYLOAD);
	const uint8_t *body = in.p + op->bytes;
	op->bytes += (size_t)body_bytes + 2;
	if (in.n < op->bytes) return WIRE_BODY;
	if (body[body_bytes] != '\r' || body[body_bytes + 1] != '\n') return op_fail(op, WIRE_ERROR_UNKNOWN_OP);
	op->header = slice_of(body, header_bytes);
	op->payload = slice_of(body + header_bytes, body_bytes - header_bytes);
	bool is_plain = first.p[0] != '0' && last.p[0] != '0' && last.p + last.n + 2 == body && body[-2] == '\r' &&
			(!has_header || (first.p + first.n + 1 == last.p && last.p[-1] == ' '));
	if (is_plain) op->tail = slice_of(first.p, (size_t)(in.p + op->bytes - first.p));
	return WIRE_OP;
}

static bool interest_parse(struct slice args, struct leaf_op *op)
{
	op->subject = word_take_first(&args);
	op->queues = word_take_first(&args);
	/* nats-server may repeat the number of members in LS-. */
	struct slice members = word_take_first(&args);
	if (op->verb == LEAF_SUB && op->queues.n && !word_to_size(members, &op->members)) return false;
	if (op->members == 0) op->members = 1;
	return op->subject.n && word_take_first(&args).n == 0;
}

static enum wire_result control_parse(
	const struct leaf_parser *p, struct slice in, bool has_account, struct leaf_op *op)
{
	static const struct {
		const char *names[2]; /* by has_account */
		enum leaf_verb verb;
	} verbs[] = { { { "LS+", "RS+" }, LEAF_SUB }, { { "LS-", "RS-" }, LEAF_UNSUB },
		{ { "PING", "PING" }, LEAF_PING }, { { "PONG", "PONG" }, LEAF_PONG }, { { "INFO", "INFO" }, LEAF_INFO },
		{ { "CONNECT", "CONNECT" }, LEAF_CONNECT }, { { "+OK", "+OK" }, LEAF_OK }, { { "+OK", "A+" }, LEAF_OK },
		{ { "+OK", "A-" }, LEAF_OK }, { { "-ERR", "-ERR" }, LEAF_ERR }, { { "LMSG", "RMSG" }, LEAF_MSG },
		{ { "HMSG", "HMSG" }, LEAF_MSG } };
	struct slice args = slice_first(in, op->bytes - 1), name = word_take_first(&args);
	size_t i = 0;
	while (i < COUNT_OF(verbs) && !slice_eq_nocase(name, slice_of_str(verbs[i].names[has_account]))) i++;
	if (i == COUNT_OF(verbs)) return op_fail(op, WIRE_ERROR_UNKNOWN_OP);
	op->verb = verbs[i].verb;
	if (op->verb != LEAF_INFO && op->bytes > LEAF_LINE_BYTES_MAX) return op_fail(op, WIRE_ERROR_CONTROL_LINE);
	if (has_account && op->verb <= LEAF_UNSUB) op->account = word_take_first(&args);
	if (op->verb == LEAF_MSG) return message_parse(p, in, args, verbs[i].names[0][0] == 'H', op);
	if (op->verb == LEAF_SUB || op->verb == LEAF_UNSUB)
		return interest_parse(args, op) ? WIRE_OP : op_fail(op, WIRE_ERROR_PROTOCOL);
	op->args = text_trim(args);
	if (op->verb == LEAF_ERR && op->args.n >= 2 && op->args.p[0] == '\'' && op->args.p[op->args.n - 1] == '\'')
		op->args = slice_of(op->args.p + 1, op->args.n - 2);
	return WIRE_OP;
}

static inline __attribute__((always_inline)) enum wire_result op_parse(
	struct leaf_parser *p, struct slice in, bool has_account, struct leaf_op *op)
{
	ASSERT(p->scanned <= in.n);
	/* One by one, because an initializer costs more than the rest of a small message. */
	op->reply = op->queues = op->tail = SLICE_NULL;
	op->members = 0;
	const uint8_t *lf = in.n > p->scanned ? memchr(in.p + p->scanned, '\n', in.n - p->scanned) : NULL;
	p->scanned = lf ? 0 : in.n;
	if (!lf) return in.n >= p->line_bytes_max ? op_fail(op, WIRE_ERROR_CONTROL_LINE) : WIRE_MORE;
	op->bytes = (size_t)(lf - in.p) + 1;
	if (op->bytes > p->line_bytes_max) return op_fail(op, WIRE_ERROR_CONTROL_LINE);
	if (op->bytes > 5 && op->bytes <= LEAF_LINE_BYTES_MAX && memcmp(in.p + 1, "MSG ", 4) == 0 &&
		(in.p[0] == (has_account ? 'R' : 'L') || in.p[0] == 'H')) {
		struct slice args = slice_of(in.p + 5, op->bytes - 6);
		if (has_account) op->account = word_take_first(&args);
		return message_parse(p, in, args, in.p[0] == 'H', op);
	}
	op->account = op->subject = op->header = op->payload = op->args = SLICE_NULL;
	return control_parse(p, in, has_account, op);
}

enum wire_result leaf_parse(struct leaf_parser *p, struct slice in, struct leaf_op *op)
{
	return op_parse(p, in, false, op);
}

enum wire_result leaf_parse_with_account(struct leaf_parser *p, struct slice in, struct leaf_op *op)
{
	return op_parse(p, in, true, op);
}

bool leaf_reply_split(struct slice reply, struct slice *ack, struct slice *stored_subject)
{
	if (!slice_has_prefix(reply, SLICE("$JS.ACK."))) return false;
	size_t dots = 0; /* names of streams and consumers may contain an `@` */
	for (size_t i = 0; i + 1 < reply.n; i++) {
		dots += reply.p[i] == '.';
		if (reply.p[i] != '@' || dots < ACK_DOTS_MIN) continue;
		*ack = slice_first(reply, i);
		*stored_subject = slice_from(reply, i + 1);
		return true;
	}
	return false;
}

/* ---- encoding ---- */

static inline uint8_t *bytes_put(uint8_t *to, struct slice s)
{
	if (s.n) memcpy(to, s.p, s.n);
	return to + s.n;
}

/* Writes everything from the subject to the sizes. */
static inline uint8_t *message_receivers_put(uint8_t *to, const struct leaf_msg *m)
{
	to = bytes_put(to, m->subject);
	*to++ = ' ';
	if (m->queues.n) to = bytes_put(to, m->reply.n ? SLICE("+ ") : SLICE("| "));
	if (m->reply.n) {
		to = bytes_put(to, m->reply);
		if (m->stored_subject.n) *to++ = '@';
		to = bytes_put(to, m->stored_subject);
		*to++ = ' ';
	}
	return bytes_put(to, m->queues);
}

static inline uint8_t *message_head_put(uint8_t *to, const struct leaf_msg *m)
{
	return message_receivers_put(bytes_put(to, m->header.n ? SLICE("HMSG ") : SLICE("LMSG ")), m);
}

static inline uint8_t *message_sizes_put(uint8_t *at, const struct leaf_msg *m)
{
	if (m->header.n) {
		at += wire_u64_print(at, m->header.n);
		*at++ = ' ';
	}
	at += wire_u64_print(at, m->header.n + m->payload.n);
	return bytes_put(at, WIRE_CRLF);
}

size_t leaf_msg_line(uint8_t *to, const struct leaf_msg *m)
{
	return (size_t)(message_sizes_put(message_head_put(to, m), m) - to);
}

size_t leaf_msg_line_with_account(uint8_t *to, struct slice account, const struct leaf_msg *m)
{
	uint8_t *at = bytes_put(bytes_put(to, m->header.n ? SLICE("HMSG ") : SLICE("RMSG ")), account);
	*at++ = ' ';
	return (size_t)(message_sizes_put(message_receivers_put(at, m), m) - to);
}

size_t leaf_msg_encode(uint8_t *to, const struct leaf_msg *m)
{
	if (m->tail.n) return (size_t)(bytes_put(message_head_put(to, m), m->tail) - to);
	uint8_t *at = bytes_put(to + leaf_msg_line(to, m), m->header);
	return (size_t)(bytes_put(bytes_put(at, m->payload), WIRE_CRLF) - to);
}
