/* SPDX-License-Identifier: Apache-2.0 */
/* Recognizes the format of an archive, and reads the one of nats-server 2.15. */
#include "thebes/archive.h"

enum { NAME_MAX_BYTES = UINT16_MAX }; /* the name of a message is its subject */
static const char magic[] = "NATSARC1";

void archive_entry_append(struct buf *b, const struct stream_msg *m)
{
	uvarint_append(b, m->subject.n);
	uvarint_append(b, (uint64_t)m->time_ns << 1 ^ (uint64_t)(m->time_ns >> 63));
	uvarint_append(b, m->seq);
	uvarint_append(b, m->header.n);
	uvarint_append(b, m->payload.n);
	buf_append_slice(b, m->subject);
	buf_append_slice(b, m->header);
	buf_append_slice(b, m->payload);
}

void archive_kept_append(struct buf *b, uint64_t first, uint64_t last)
{
	const struct slice name = SLICE(ARCHIVE_KEPT_NAME);
	const uint64_t head[] = { name.n, 0, 0, 0, 2 * sizeof(uint64_t) };
	ASSERT(first > 0 && first <= last);
	for (size_t i = 0; i < COUNT_OF(head); i++) uvarint_append(b, head[i]);
	buf_append_slice(b, name);
	buf_append_le64(b, first);
	buf_append_le64(b, last);
}

static void item_of_entry(struct archive_item *out, struct slice name, struct slice header, struct slice payload)
{
	const struct slice consumers = SLICE(ARCHIVE_CONSUMER_PREFIX);
	out->text = payload;
	if (out->msg.seq) {
		out->kind = ARCHIVE_MSG;
		out->msg.subject = name;
		out->msg.header = header;
		out->msg.payload = payload;
	} else if (name.n == 0) {
		out->kind = ARCHIVE_END;
	} else if (slice_eq(name, SLICE(ARCHIVE_STATE_NAME))) {
		out->kind = ARCHIVE_STATE;
	} else if (slice_eq(name, SLICE(ARCHIVE_DEAD_COUNTERS_NAME))) {
		out->kind = ARCHIVE_DEAD_COUNTERS;
	} else if (slice_eq(name, SLICE(ARCHIVE_DEAD_LETTER_NAME))) {
		out->kind = ARCHIVE_DEAD_LETTER;
	} else if (slice_eq(name, SLICE(ARCHIVE_DELAYED_NAME))) {
		out->kind = ARCHIVE_DELAYED;
	} else if (slice_eq(name, SLICE(ARCHIVE_FINISHED_NAME))) {
		out->kind = ARCHIVE_FINISHED;
	} else if (slice_eq(name, SLICE(ARCHIVE_KEPT_NAME)) && payload.n == 2 * sizeof(uint64_t)) {
		out->first = le64_get(payload.p);
		out->last = le64_get(payload.p + sizeof(uint64_t));
		if (out->first > 0 && out->first <= out->last) out->kind = ARCHIVE_KEPT;
	} else if (slice_has_prefix(name, SLICE(ARCHIVE_PARTS_PREFIX))) {
		out->kind = ARCHIVE_CONSUMER_PARTS;
		out->name = slice_from(name, strlen(ARCHIVE_PARTS_PREFIX));
	} else if (slice_has_prefix(name, consumers)) {
		out->kind = ARCHIVE_CONSUMER;
		out->name = slice_from(name, consumers.n);
	}
}

static enum err archive_entry_next(const struct archive *a, struct slice *in, struct archive_item *out)
{
	struct slice rest = *in;
	uint64_t name_n, header_n, payload_n;
	*out = (struct archive_item) { 0 };
	enum err e = uvarint_take(&rest, &name_n);
	if (e == OK) e = varint_take(&rest, &out->msg.time_ns);
	if (e == OK) e = uvarint_take(&rest, &out->msg.seq);
	if (e == OK) e = uvarint_take(&rest, &header_n);
	if (e == OK) e = uvarint_take(&rest, &payload_n);
	if (e != OK) return e;
	uint64_t most = out->msg.seq ? u64_max(ARCHIVE_MSG_MAX, a->entry_bytes_max) : ARCHIVE_TEXT_MAX;
	if (name_n > NAME_MAX_BYTES || header_n > most || payload_n > most) return ERR_TOO_LARGE;
	if (rest.n < name_n + header_n + payload_n) return ERR_AGAIN;
	struct slice name = slice_first(rest, name_n), header = slice_first(slice_from(rest, name_n), header_n);
	item_of_entry(out, name, header, slice_first(slice_from(rest, name_n + header_n), payload_n));
	*in = slice_from(rest, name_n + header_n + payload_n);
	return out->kind == ARCHIVE_NOTHING ? ERR_CORRUPT : OK;
}

enum err archive_next(struct archive *a, struct slice *in, struct archive_item *out)
{
	const size_t n = sizeof magic - 1;
	if (a->format == ARCHIVE_IS_NEW) {
		if (in->n < n) return ERR_AGAIN;
		bool has_entries = memcmp(in->p, magic, n) == 0;
		a->format = has_entries ? ARCHIVE_HAS_ENTRIES : ARCHIVE_IS_TAR;
		if (has_entries) *in = slice_from(*in, n);
	}
	return a->format == ARCHIVE_IS_TAR ? archive_tar_next(a, in, out) : archive_entry_next(a, in, out);
}
