/* SPDX-License-Identifier: Apache-2.0 */
/* Reads an ack once, so that its handlers (ack.c) look at no text. The subject names the delivery, and the payload begins
 * with the kind:
 *
 *   empty, +ACK, +OK            the job is done
 *   +NXT [request]              the same, and a pull request
 *   -NAK thebes_return [delay]  a release or snooze
 *   -NAK [delay]                the attempt has failed
 *   +TERM [reason]              the job has failed for good
 *   +WPI thebes_renew delay     a heartbeat of the worker's node
 *   +WPI                        a heartbeat of the worker
 *   +ABANDON                    the worker has stopped, and probably never started the job
 *
 * A delay is a duration such as 5s, or an object: {"delay": nanoseconds or a duration, "reason": text}. */
#include "delivery/acks.h"

#include "thebes/json.h"
#include "thebes/lease_header.h"
#include "thebes/nak_reason.h"

/* ---- the subject ---- */

static bool next_number(struct slice *tokens, uint64_t *out)
{
	ptrdiff_t dot = slice_find(*tokens, '.');
	struct slice token = dot < 0 ? *tokens : slice_first(*tokens, (size_t)dot);
	*tokens = dot < 0 ? SLICE_NULL : slice_from(*tokens, (size_t)dot + 1);
	return slice_to_u64(token, out) == OK;
}

/* Like next_number, and faster for a few digits. */
static inline bool next_counter(struct slice *tokens, uint64_t *out)
{
	enum { DIGITS_MAX = 19 }; /* cannot overflow */
	const size_t end = size_min(tokens->n, DIGITS_MAX);
	uint64_t number = 0;
	size_t n = 0;
	for (unsigned digit; n < end && (digit = tokens->p[n] - (unsigned)'0') <= 9; n++) number = number * 10 + digit;
	if (n == 0 || n == tokens->n || tokens->p[n] != '.') return next_number(tokens, out);

	*tokens = slice_from(*tokens, n + 1);
	*out = number;
	return true;
}

bool ack_subject_parse(struct delivery *d, struct slice tokens)
{
	uint64_t stored_ns;
	if (!next_counter(&tokens, &d->count) || !next_counter(&tokens, &d->sseq) || !next_counter(&tokens, &d->cseq))
		return false;
	d->stored_ns = next_number(&tokens, &stored_ns) && stored_ns <= INT64_MAX ? (int64_t)stored_ns : 0;
	return tokens.p && slice_find(tokens, '.') < 0;
}

/* ---- delays ---- */

static struct slice slice_trimmed(struct slice s)
{
	while (s.n && (s.p[0] == ' ' || s.p[0] == '\t')) s = slice_from(s, 1);
	while (s.n && (s.p[s.n - 1] == ' ' || s.p[s.n - 1] == '\t')) s.n--;
	return s;
}

static bool delay_parse_duration(struct slice text, uint64_t *delay_ns)
{
	int64_t ns = 0;
	if (duration_parse(text, &ns) != OK || ns < 0) return false;
	*delay_ns = (uint64_t)ns;
	return true;
}

static bool delay_parse_value(const json_t *value, uint64_t *delay_ns)
{
	if (json_is_string(value)) return delay_parse_duration(json_slice(value), delay_ns);
	const double ns = json_number_value(value);
	if (!json_is_number(value) || ns < 0) return false;
	*delay_ns = ns < (double)INT64_MAX ? (uint64_t)ns : INT64_MAX;
	return true;
}

/* Returns the value with which the text begins. Clients send delays beyond INT64_MAX, which jansson refuses as
 * integers. */
static json_t *ack_load_value(struct slice text)
{
	constexpr size_t flags = JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_DISABLE_EOF_CHECK;
	return json_loadb((const char *)text.p, text.n, flags, nullptr);
}

/* A client that cuts its reason, or does not escape it, makes the object invalid. That must not turn a backoff into an
 * immediate retry, so only the value after the key is read. */
static bool delay_parse_damaged(struct slice text, uint64_t *delay_ns)
{
	const struct slice key = SLICE("\"delay\"");
	const uint8_t *at = memmem(text.p, text.n, key.p, key.n);
	if (!at) return false;
	const struct slice rest = slice_trimmed(slice_from(text, (size_t)(at - text.p) + key.n));
	if (!slice_has_prefix(rest, SLICE(":"))) return false;

	json_t *value = ack_load_value(slice_from(rest, 1));
	const bool has_delay = delay_parse_value(value, delay_ns);
	json_decref(value);
	return has_delay;
}

/* Reads the delay in `text`, and a reason that comes with it. Returns false if there is no valid delay. */
static bool ack_parse_delay(struct ack *ack, struct slice text)
{
	if (text.n == 0) return false;
	if (text.p[0] != '{') return delay_parse_duration(text, &ack->delay_ns);

	ASSERT(!ack->object);
	ack->object = ack_load_value(text);
	if (!ack->object) return delay_parse_damaged(text, &ack->delay_ns);
	ack->reason = json_get_slice(ack->object, "reason");
	return delay_parse_value(json_get_field(ack->object, "delay"), &ack->delay_ns);
}

/* ---- the payload ---- */

/* Returns true if the payload begins with the word, and sets ack->rest to the text after it. */
static inline bool ack_take_word(struct ack *ack, struct slice payload, struct slice word)
{
	if (!slice_has_prefix(payload, word)) return false;
	ack->rest = slice_trimmed(slice_from(payload, word.n));
	return true;
}

/* A release with an invalid delay is a nak. */
static enum ack_kind ack_parse_nak(struct ack *ack, struct slice payload)
{
	const bool is_return = ack_take_word(ack, payload, SLICE(ACK_RETURN));
	ack->has_delay = ack_parse_delay(ack, ack->rest);
	if (is_return && (ack->has_delay || payload.n == SLICE(ACK_RETURN).n)) return ACK_KIND_RETURN;

	if (ack->reason.n == 0) ack->reason = nak_reason_of(ack->header);
	return ACK_KIND_NAK;
}

static enum ack_kind ack_parse_heartbeat(struct ack *ack, struct slice payload)
{
	ack->has_delay = ack_take_word(ack, payload, SLICE(ACK_RENEW)) && ack_parse_delay(ack, ack->rest);
	return ack->has_delay ? ACK_KIND_RENEW : ACK_KIND_PROGRESS;
}

static enum ack_kind ack_parse_payload(struct ack *ack, struct slice payload)
{
	if (payload.n == 0 || slice_eq(payload, SLICE("+ACK")) || slice_eq(payload, SLICE("+OK"))) return ACK_KIND_ACK;
	if (ack_take_word(ack, payload, SLICE("+NXT"))) return ACK_KIND_NEXT;
	if (ack_take_word(ack, payload, SLICE("-NAK"))) return ack_parse_nak(ack, payload);
	if (ack_take_word(ack, payload, SLICE("+WPI"))) return ack_parse_heartbeat(ack, payload);
	if (slice_eq(payload, SLICE(ACK_ABANDON))) return ACK_KIND_ABANDON;
	if (!ack_take_word(ack, payload, SLICE("+TERM"))) return ACK_KIND_UNKNOWN;

	ack->reason = ack->rest.n ? ack->rest : nak_reason_of(ack->header);
	return ACK_KIND_TERM;
}

void ack_parse(struct ack *ack, const struct consumer_ack *sent, const struct delivery *d)
{
	*ack = (struct ack) { .delivery = *d,
		.tokens = sent->tokens,
		.header = sent->header,
		.reply = sent->reply,
		.from = sent->from,
		.path = sent->path };
	ack->kind = ack_parse_payload(ack, sent->payload);
}

void ack_deinit(struct ack *ack) { json_decref(ack->object); }
