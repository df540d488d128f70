/* SPDX-License-Identifier: Apache-2.0 */
#include "frame.h"

#include "thebes/auth_by_name.h"
#include "thebes/peer.h"
#include "thebes/proxy.h"

enum { AT_NUMBER = 4, AT_SIZES = 12, TEXT_COUNT = 7, HEAD_BYTES = AT_SIZES + 4 * TEXT_COUNT };

void proxy_frame_append(struct buf *to, const struct proxy_frame *f)
{
	const struct slice texts[TEXT_COUNT] = { f->account, f->pattern, f->subject, f->reply, f->user, f->actor,
		f->header };
	const uint8_t start[AT_NUMBER] = { PEER_PROXY, (uint8_t)f->op, f->flags, f->code };
	buf_append(to, start, sizeof start);
	buf_append_le64(to, f->number);
	for (size_t i = 0; i < TEXT_COUNT; i++) buf_append_le32(to, (uint32_t)texts[i].n);
	for (size_t i = 0; i < TEXT_COUNT; i++)
		if (texts[i].n) buf_append_slice(to, texts[i]);
}

/* Returns true if the text can stand between blanks in a protocol line. */
static bool text_is_word(struct slice s)
{
	for (size_t i = 0; i < s.n; i++)
		if (s.p[i] == ' ' || s.p[i] == '\t' || s.p[i] == '\r' || s.p[i] == '\n') return false;
	return s.n <= SUBJECT_BYTES_MAX;
}

static bool frame_has_valid_message(const struct proxy_frame *f)
{
	if (f->account.n == 0 || f->subject.n == 0 || !text_is_word(f->subject) || !text_is_word(f->reply) ||
		f->code > MSG_FOR_NOBODY || f->actor.n > LINEAGE_BYTES_MAX)
		return false;
	if (f->pattern.n == 0) return subject_is_private_request(f->subject);
	return subject_is_valid(f->pattern) &&
	       (subject_match(f->pattern, f->subject) || slice_has_prefix(f->pattern, SLICE(BY_NAME_MARKER_PREFIX)));
}

bool proxy_frame_decode(struct slice in, struct proxy_frame *f)
{
	if (in.n < HEAD_BYTES || in.p[0] != PEER_PROXY || in.p[1] < PROXY_PING || in.p[1] > PROXY_MESSAGE) return false;
	*f = (struct proxy_frame) { .op = (enum proxy_op)in.p[1],
		.flags = in.p[2],
		.code = in.p[3],
		.number = le64_get(in.p + AT_NUMBER),
		.payload = slice_from(in, HEAD_BYTES) };
	struct slice *const texts[TEXT_COUNT] = { &f->account, &f->pattern, &f->subject, &f->reply, &f->user, &f->actor,
		&f->header };
	for (size_t i = 0; i < TEXT_COUNT; i++) {
		size_t bytes = le32_get(in.p + AT_SIZES + 4 * i);
		if (bytes > f->payload.n) return false;
		*texts[i] = slice_first(f->payload, bytes);
		f->payload = slice_from(f->payload, bytes);
	}
	switch (f->op) {
	case PROXY_PING: return true;
	case PROXY_PONG: return f->code <= PROXY_LEAVING;
	case PROXY_OFFER:
	case PROXY_WITHDRAW: return f->account.n && subject_is_valid(f->pattern);
	case PROXY_MESSAGE: return frame_has_valid_message(f);
	}
	return false;
}
