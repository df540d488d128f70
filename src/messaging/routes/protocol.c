/* SPDX-License-Identifier: Apache-2.0 */
#include "protocol.h"

#include "thebes/base/byte_reader.h"
#include "thebes/wire.h"

/* ---- frames ---- */

enum { FRAME_CRC_BYTES = 4, NODE_NAME_BYTES_MAX = 256 };

enum frame_result route_frame_parse(struct slice in, size_t body_bytes_max, struct route_frame *out)
{
	*out = (struct route_frame) { .bytes = 0 };
	if (in.n < FRAME_HEADER_BYTES) return FRAME_INCOMPLETE;
	size_t body_bytes = le32_get(in.p + 4);
	if (body_bytes > body_bytes_max) return FRAME_TOO_LARGE;
	out->bytes = FRAME_HEADER_BYTES + body_bytes;
	if (in.n < out->bytes) return FRAME_INCOMPLETE;
	if (crc32c(0, in.p + FRAME_CRC_BYTES, out->bytes - FRAME_CRC_BYTES) != le32_get(in.p)) return FRAME_DAMAGED;
	if (in.p[8] == 0 || in.p[8] >= ROUTE_FRAME_KIND_END) return FRAME_UNKNOWN;
	out->kind = (enum route_frame_kind)in.p[8];
	out->body = slice_of(in.p + FRAME_HEADER_BYTES, body_bytes);
	return FRAME_COMPLETE;
}

void route_frame_header(
	uint8_t to[FRAME_HEADER_BYTES], enum route_frame_kind kind, const struct slice *parts, unsigned count)
{
	size_t bytes = 0;
	for (unsigned i = 0; i < count; i++) bytes += parts[i].n;
	ASSERT(bytes <= FRAME_BODY_BYTES_MAX);
	le32_put(to + 4, (uint32_t)bytes);
	to[8] = (uint8_t)kind;
	to[9] = PROTOCOL_VERSION;
	le16_put(to + 10, 0);
	uint32_t crc = crc32c(0, to + FRAME_CRC_BYTES, FRAME_HEADER_BYTES - FRAME_CRC_BYTES);
	for (unsigned i = 0; i < count; i++)
		if (parts[i].n) crc = crc32c(crc, parts[i].p, parts[i].n);
	le32_put(to, crc);
}

/* ---- fields ---- */

static void put_u16(struct buf *to, uint16_t v)
{
	le16_put(buf_reserve(to, 2), v);
	to->n += 2;
}

static void put_text(struct buf *to, struct slice s)
{
	ASSERT(s.n <= UINT16_MAX);
	put_u16(to, (uint16_t)s.n);
	if (s.n) buf_append_slice(to, s);
}

static struct slice take_text(struct byte_reader *f) { return byte_reader_take(f, byte_reader_le16(f)); }

/* Returns true if the text can stand between blanks in a protocol line to a client. */
static bool is_word(struct slice s)
{
	for (size_t i = 0; i < s.n; i++)
		if (s.p[i] == ' ' || s.p[i] == '\t' || s.p[i] == '\r' || s.p[i] == '\n') return false;
	return true;
}

static bool is_node_id(struct slice s) { return s.n && s.n <= NODE_ID_BYTES_MAX && slice_find(s, '\0') < 0; }

/* ---- bodies ---- */

void route_hello_append(struct buf *to, const struct route_hello *h)
{
	put_u16(to, PROTOCOL_VERSION);
	put_u16(to, PROTOCOL_VERSION); /* the oldest one that it speaks */
	put_u16(to, h->channel);
	put_text(to, h->cluster);
	put_text(to, h->node_id);
	put_text(to, h->node_name);
	put_text(to, h->user);
	put_text(to, h->password);
	put_text(to, h->host);
	put_u16(to, h->port);
	put_text(to, h->client_host);
	put_u16(to, h->client_port);
}

bool route_hello_decode(struct slice body, struct route_hello *h, bool *is_compatible)
{
	struct byte_reader f = { .rest = body };
	*h = (struct route_hello) { .version = byte_reader_le16(&f) };
	h->version_oldest = byte_reader_le16(&f);
	*is_compatible = h->version_oldest <= PROTOCOL_VERSION;
	if (f.has_failed || !*is_compatible) return !f.has_failed;
	h->channel = byte_reader_le16(&f);
	h->cluster = take_text(&f);
	h->node_id = take_text(&f);
	h->node_name = take_text(&f);
	h->user = take_text(&f);
	h->password = take_text(&f);
	h->host = take_text(&f);
	h->port = byte_reader_le16(&f);
	h->client_host = take_text(&f);
	h->client_port = byte_reader_le16(&f);
	return byte_reader_is_complete(&f) && is_node_id(h->node_id) && h->node_name.n &&
	       h->node_name.n <= NODE_NAME_BYTES_MAX && is_word(h->host) && is_word(h->client_host);
}

void route_refuse_append(struct buf *to, const struct route_refuse *r)
{
	put_u16(to, (uint16_t)r->why);
	put_text(to, r->text);
}

bool route_refuse_decode(struct slice body, struct route_refuse *r)
{
	struct byte_reader f = { .rest = body };
	const uint16_t why = byte_reader_le16(&f);
	r->why = why == REFUSED_DUPLICATE || why == REFUSED_FOREIGN ? (enum refusal)why : REFUSED_OTHER;
	r->text = take_text(&f);
	return byte_reader_is_complete(&f);
}

struct slice route_affiliation_encode(uint8_t to[AFFILIATION_BYTES], const struct affiliation *a)
{
	to[0] = (uint8_t)a->kind;
	memcpy(to + 1, a->id, sizeof a->id);
	return slice_of(to, AFFILIATION_BYTES);
}

bool route_affiliation_decode(struct slice body, struct affiliation *a)
{
	if (body.n != AFFILIATION_BYTES || body.p[0] > AFFILIATION_RESOLVER) return false;
	a->kind = (enum affiliation_kind)body.p[0];
	memcpy(a->id, body.p + 1, sizeof a->id);
	return (a->kind == AFFILIATION_NONE) == slice_is_zero(slice_of(a->id, sizeof a->id));
}

void route_node_append(struct buf *to, const struct route_node *n)
{
	put_text(to, n->node_id);
	put_text(to, n->host);
	put_u16(to, n->port);
}

bool route_node_decode(struct slice body, struct route_node *n)
{
	struct byte_reader f = { .rest = body };
	n->node_id = take_text(&f);
	n->host = take_text(&f);
	n->port = byte_reader_le16(&f);
	return byte_reader_is_complete(&f) && n->node_id.n && n->node_id.n <= NODE_ID_BYTES_MAX && n->host.n && n->port;
}

enum { INTEREST_HAS_GUARDS = 2 }; /* differs from the byte that tells a hub from a spoke */

void route_interest_append(struct buf *to, const struct route_interest *i)
{
	buf_append_le32(to, i->count);
	put_text(to, i->account);
	put_text(to, i->subject);
	put_text(to, i->queue);
	if (i->leaf != SUB_NO_LEAF) {
		buf_append_byte(to, i->leaf == SUB_PEER_HUB);
		buf_append_le64(to, i->source.id);
		put_text(to, i->source.cluster);
	}
	if (i->guards.n == 0) return;
	buf_append_byte(to, INTEREST_HAS_GUARDS);
	put_text(to, i->guards);
}

bool route_interest_decode(struct slice body, struct route_interest *i)
{
	struct byte_reader f = { .rest = body };
	i->count = byte_reader_le32(&f);
	i->key = f.rest;
	i->account = take_text(&f);
	i->subject = take_text(&f);
	i->queue = take_text(&f);
	i->leaf = SUB_NO_LEAF;
	i->source = (struct sink_leaf) { 0 };
	i->guards = SLICE_NULL;
	if (f.rest.n && f.rest.p[0] != INTEREST_HAS_GUARDS) {
		struct slice head = byte_reader_take(&f, 1 + sizeof(uint64_t));
		if (f.has_failed || head.p[0] > 1) return false;
		i->leaf = head.p[0] ? SUB_PEER_HUB : SUB_PEER_SPOKE;
		i->source = (struct sink_leaf) { take_text(&f), le64_get(head.p + 1) };
	}
	if (f.rest.n && f.rest.p[0] == INTEREST_HAS_GUARDS) {
		i->key.n -= f.rest.n;
		(void)byte_reader_take(&f, 1);
		i->guards = take_text(&f);
		if (i->guards.n == 0) return false;
	}
	return byte_reader_is_complete(&f) && i->account.n && subject_is_valid(i->subject) && is_word(i->queue);
}

/* Bits beside the audience. */
enum { MESSAGE_REDIRECTS = 0x1c, MESSAGE_IS_TRACED = 0x20, MESSAGE_FOR_HUB = 0x40, MESSAGE_HAS_LEAF = 0x80 };
constexpr unsigned MESSAGE_REDIRECTS_SHIFT = 2;
static_assert(ROUTER_REDIRECTS_MAX << MESSAGE_REDIRECTS_SHIFT == MESSAGE_REDIRECTS);

void route_message_append(struct buf *to, const struct route_message *m)
{
	ASSERT(m->queue_count <= UINT16_MAX && m->redirect_count <= ROUTER_REDIRECTS_MAX);
	unsigned bits = (m->is_for_hub ? MESSAGE_FOR_HUB : 0) | (m->leaf_cluster.n ? MESSAGE_HAS_LEAF : 0) |
			(m->trace_account.n ? MESSAGE_IS_TRACED : 0) |
			(unsigned)m->redirect_count << MESSAGE_REDIRECTS_SHIFT;
	buf_append_byte(to, (uint8_t)(m->audience | bits));
	put_u16(to, (uint16_t)m->queue_count);
	buf_append_le32(to, (uint32_t)m->header.n);
	put_text(to, m->account);
	put_text(to, m->subject);
	put_text(to, m->to);
	put_text(to, m->reply);
	for (size_t i = 0; i < m->queue_count; i++) put_text(to, m->queues[i]);
	if (m->leaf_cluster.n) put_text(to, m->leaf_cluster);
	if (m->trace_account.n) put_text(to, m->trace_account);
}

bool route_message_decode(struct slice body, struct route_message *m, struct buf *queues)
{
	struct byte_reader f = { .rest = body };
	struct slice audience = byte_reader_take(&f, 1);
	*m = (struct route_message) { .queue_count = byte_reader_le16(&f) };
	size_t header_bytes = byte_reader_le32(&f);
	m->account = take_text(&f);
	m->subject = take_text(&f);
	m->to = take_text(&f);
	m->reply = take_text(&f);
	buf_clear(queues);
	for (size_t i = 0; i < m->queue_count && !f.has_failed; i++) {
		struct slice queue = take_text(&f);
		buf_append(queues, &queue, sizeof queue);
	}
	m->queues = (const struct slice *)(const void *)queues->p;
	unsigned bits =
		f.has_failed
			? 0
			: audience.p[0] & (MESSAGE_REDIRECTS | MESSAGE_IS_TRACED | MESSAGE_FOR_HUB | MESSAGE_HAS_LEAF);
	if (bits & MESSAGE_HAS_LEAF) m->leaf_cluster = take_text(&f);
	if (bits & MESSAGE_HAS_LEAF && m->leaf_cluster.n == 0) return false;
	if (bits & MESSAGE_IS_TRACED) m->trace_account = take_text(&f);
	if (bits & MESSAGE_IS_TRACED && m->trace_account.n == 0) return false;
	m->is_for_hub = bits & MESSAGE_FOR_HUB;
	m->redirect_count = (uint8_t)((bits & MESSAGE_REDIRECTS) >> MESSAGE_REDIRECTS_SHIFT);
	m->header = byte_reader_take(&f, header_bytes);
	m->payload = f.rest;
	if (f.has_failed || (audience.p[0] ^ bits) > MSG_FOR_NOBODY) return false;
	m->audience = (enum msg_audience)(audience.p[0] ^ bits);
	return m->account.n && m->subject.n && is_word(m->subject) && is_word(m->to) && is_word(m->reply);
}

void route_link_append(struct buf *to, struct slice node_id) { put_text(to, node_id); }

bool route_links_decode(struct slice body, struct slice node_ids[LINKS_MAX], size_t *count)
{
	struct byte_reader f = { .rest = body };
	for (*count = 0; f.rest.n && *count < LINKS_MAX; ++*count) {
		node_ids[*count] = take_text(&f);
		if (!is_node_id(node_ids[*count])) return false;
	}
	return byte_reader_is_complete(&f);
}

enum { BRIDGE_AT_SESSION = 3, BRIDGE_AT_OFFSET = 11, BRIDGE_AT_NODE = 19 };

struct slice route_bridge_encode(uint8_t to[BRIDGE_HEAD_BYTES_MAX], const struct route_bridge *b)
{
	ASSERT(b->node_id.n && b->node_id.n <= NODE_ID_BYTES_MAX);
	to[0] = (uint8_t)b->op;
	to[1] = b->is_forwarded;
	to[2] = (uint8_t)b->kind;
	le64_put(to + BRIDGE_AT_SESSION, b->session);
	le64_put(to + BRIDGE_AT_OFFSET, b->offset);
	le16_put(to + BRIDGE_AT_NODE, (uint16_t)b->node_id.n);
	memcpy(to + BRIDGE_AT_NODE + 2, b->node_id.p, b->node_id.n);
	return slice_of(to, BRIDGE_AT_NODE + 2 + b->node_id.n);
}

bool route_bridge_decode(struct slice body, struct route_bridge *b)
{
	if (body.n < BRIDGE_AT_NODE) return false;
	const uint8_t *p = body.p;
	struct byte_reader f = { .rest = slice_from(body, BRIDGE_AT_NODE) };
	bool is_known = p[0] == BRIDGE_FRAME || p[0] == BRIDGE_OPEN
				? p[2] && p[2] < ROUTE_FRAME_KIND_END && p[2] != ROUTE_BRIDGE
				: (p[0] == BRIDGE_RECEIVED || p[0] == BRIDGE_CLOSE) && p[2] == 0;
	if (!is_known || p[1] > 1) return false;
	*b = (struct route_bridge) { .op = (enum bridge_op)p[0],
		.is_forwarded = p[1],
		.kind = (enum route_frame_kind)p[2],
		.session = le64_get(p + BRIDGE_AT_SESSION),
		.offset = le64_get(p + BRIDGE_AT_OFFSET),
		.node_id = take_text(&f) };
	b->body = f.rest;
	return is_node_id(b->node_id);
}

/* ---- credits: 0 u8 window, 1 u64 bytes ---- */

void route_credit_append(struct buf *to, const struct route_credit *c)
{
	buf_append_byte(to, c->window);
	buf_append_le64(to, c->bytes);
}

bool route_credit_decode(struct slice body, struct route_credit *c)
{
	if (body.n != 1 + sizeof c->bytes) return false;
	*c = (struct route_credit) { body.p[0], le64_get(body.p + 1) };
	return c->bytes <= ROUTE_CREDIT_BYTES_MAX;
}
