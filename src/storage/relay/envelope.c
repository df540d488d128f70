/* SPDX-License-Identifier: Apache-2.0 */
#include "envelope.h"

enum { AT_GROUP = 8, AT_TERM = 16, AT_NUMBER = 24, AT_LENGTHS = 32 };

void leader_frame_encode(uint8_t out[LEADER_FRAME_BYTES], uint64_t group, uint64_t term)
{
	le64_put(out, PEER_LEADER);
	le64_put(out + AT_GROUP, group);
	le64_put(out + AT_TERM, term);
}

bool leader_frame_decode(struct slice in, uint64_t *group, uint64_t *term)
{
	if (in.n != LEADER_FRAME_BYTES || le64_get(in.p) != PEER_LEADER) return false;
	*group = le64_get(in.p + AT_GROUP);
	*term = le64_get(in.p + AT_TERM);
	return true;
}

enum { RIGHTS_GRANTED = RELAY_MAY_PUBLISH | RELAY_MAY_MANAGE_USERS };

static bool envelope_is_forwarded(const struct relay_msg *m)
{
	return m->kind == RELAY_API && m->what < RELAY_API_FORWARDED_COUNT;
}

void envelope_encode(struct envelope *out, const struct relay_msg *m)
{
	bool is_forwarded = envelope_is_forwarded(m);
	ASSERT(is_forwarded ? !m->flags && !m->stream.n && !m->header.n : !m->rights && !m->sender.name.n);
	const struct slice texts[] = { m->account, is_forwarded ? m->sender.name : m->stream, m->subject, m->reply,
		is_forwarded ? m->sender.version : m->header, m->payload };
	const uint8_t bytes[] = { PEER_MESSAGE, (uint8_t)m->kind, m->what, is_forwarded ? m->rights : m->flags, m->hops,
		(uint8_t)m->audience, (m->rights & RIGHTS_GRANTED) != 0, (uint8_t)m->lineage.n };
	ASSERT(m->lineage.n <= UINT8_MAX && (m->kind == RELAY_API || m->client.n == 0));
	memcpy(out->head, bytes, sizeof bytes);
	le64_put(out->head + AT_GROUP, m->group);
	le64_put(out->head + AT_TERM, m->term);
	le64_put(out->head + AT_NUMBER, m->number);
	out->parts[0] = slice_of(out->head, sizeof out->head);
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		le32_put(out->head + AT_LENGTHS + 4 * i, (uint32_t)texts[i].n);
		out->parts[1 + i] = texts[i];
	}
	out->parts[1 + COUNT_OF(texts)] = m->lineage;
	out->parts[2 + COUNT_OF(texts)] = m->client;
}

/* Returns true if the text can stand between blanks in a protocol line to a client. */
static bool envelope_is_word(struct slice s)
{
	for (size_t i = 0; i < s.n; i++)
		if (s.p[i] == ' ' || s.p[i] == '\t' || s.p[i] == '\r' || s.p[i] == '\n') return false;
	return true;
}

bool envelope_decode(struct slice in, struct relay_msg *out)
{
	const uint8_t *p = in.p;
	if (in.n < ENVELOPE_HEAD_BYTES || p[0] != PEER_MESSAGE) return false;
	if (p[1] >= RELAY_KINDS || p[5] > MSG_FOR_NOBODY || p[6] > 1) return false;
	*out = (struct relay_msg) { .kind = (enum relay_kind)p[1],
		.what = p[2],
		.hops = p[4],
		.audience = (enum msg_audience)p[5],
		.group = le64_get(p + AT_GROUP),
		.term = le64_get(p + AT_TERM),
		.number = le64_get(p + AT_NUMBER) };
	bool is_forwarded = envelope_is_forwarded(out);
	if (is_forwarded)
		out->rights = p[3];
	else
		out->flags = p[3];
	if (p[6] != ((out->rights & RIGHTS_GRANTED) != 0)) return false;
	struct slice *const texts[] = { &out->account, is_forwarded ? &out->sender.name : &out->stream, &out->subject,
		&out->reply, is_forwarded ? &out->sender.version : &out->header, &out->payload };
	struct slice rest = slice_from(in, ENVELOPE_HEAD_BYTES);
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		size_t n = le32_get(p + AT_LENGTHS + 4 * i);
		if (n > rest.n) return false;
		*texts[i] = slice_first(rest, n);
		rest = slice_from(rest, n);
	}
	if (rest.n < p[7] || (rest.n > p[7] && out->kind != RELAY_API)) return false;
	out->lineage = slice_first(rest, p[7]);
	out->client = slice_from(rest, p[7]);
	return envelope_is_word(out->subject) && envelope_is_word(out->reply);
}
