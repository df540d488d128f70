/* SPDX-License-Identifier: Apache-2.0 */
#include "postgres_position.h"

#include "thebes/flow_ports.h"

enum {
	LOG_BYTES = 32,
	SNAPSHOT_BYTES = 76,
	ENTRY_BYTES = 12,
	RECOPY_BYTES = 20,
	OID_BYTES = 4,
	STATE_HAS_RECOPY = 0x100
};
static_assert(SNAPSHOT_BYTES + PUBLICATION_ENTRIES_MAX * ENTRY_BYTES + RECOPY_BYTES + RECOPY_TABLES_MAX * OID_BYTES <
		      FLOW_POSITION_BYTES_MAX,
	"the entries fit");

void snapshot_move_to(struct snapshot_progress *s, uint64_t table_oid)
{
	s->table_oid = table_oid;
	s->copy = COPY_EMPTY;
	s->order_digest = s->ties = 0;
	buf_clear(&s->cursor);
}

static void recopy_encode(const struct recopy_progress *r, struct buf *to)
{
	buf_append_le64(to, r->request_us);
	buf_append_le32(to, r->lacks_snapshot);
	buf_append_le32(to, (uint32_t)r->count);
	buf_append_le32(to, (uint32_t)r->copied_count);
	for (size_t i = 0; i < r->count; i++) buf_append_le32(to, r->oids[i]);
}

/* Removes the encoding from the front of *bytes. */
static bool recopy_decode(struct recopy_progress *r, struct slice *bytes)
{
	if (bytes->n < RECOPY_BYTES) return false;
	const uint32_t flag = le32_get(bytes->p + 8), count = le32_get(bytes->p + 12),
		       copied_count = le32_get(bytes->p + 16);
	*r = (struct recopy_progress) { .request_us = le64_get(bytes->p), .lacks_snapshot = flag };
	*bytes = slice_from(*bytes, RECOPY_BYTES);
	if (!r->request_us || flag > 1 || count > size_min(RECOPY_TABLES_MAX, bytes->n / OID_BYTES) ||
		copied_count > count)
		return false;
	r->copied_count = copied_count;
	for (; r->count < count; *bytes = slice_from(*bytes, OID_BYTES)) r->oids[r->count++] = le32_get(bytes->p);
	return true;
}

void postgres_position_encode(const struct postgres_position *at, struct buf *to)
{
	const struct snapshot_progress *s = &at->snapshot;
	const size_t recopy_bytes = at->recopy.request_us ? RECOPY_BYTES + at->recopy.count * OID_BYTES : 0;
	/* A key that is too long to store costs a new copy of its table, if the source fails just there. */
	const bool fits =
		s->cursor.n <= FLOW_POSITION_BYTES_MAX - SNAPSHOT_BYTES - at->entry_count * ENTRY_BYTES - recopy_bytes;
	buf_clear(to);
	buf_append_le64(to, at->system_id);
	buf_append_le64(to, at->timeline);
	buf_append_le64(to, at->log.lsn);
	buf_append_le64(to, at->log.rows);
	if (s->state == SNAPSHOT_NONE && at->entry_count == 0 && !recopy_bytes) return;
	buf_append_le32(to, s->state | (recopy_bytes ? STATE_HAS_RECOPY : 0));
	buf_append_le32(to, fits ? s->copy : COPY_STALE);
	buf_append_le64(to, s->table_oid);
	buf_append_le64(to, s->order_digest);
	buf_append_le64(to, s->ties);
	buf_append_le64(to, at->label_digest);
	buf_append_le32(to, (uint32_t)at->entry_count);
	for (size_t i = 0; i < at->entry_count; i++) {
		buf_append_le32(to, at->entries[i].oid);
		buf_append_le32(to, at->entries[i].table_oid);
		buf_append_le32(to, at->entries[i].name_hash);
	}
	if (recopy_bytes) recopy_encode(&at->recopy, to);
	if (fits) buf_append_slice(to, buf_slice(&s->cursor));
}

bool postgres_position_decode(struct slice bytes, struct postgres_position *out)
{
	struct snapshot_progress *s = &out->snapshot;
	if (bytes.n != LOG_BYTES && (bytes.n < SNAPSHOT_BYTES || bytes.n > FLOW_POSITION_BYTES_MAX)) return false;
	out->system_id = le64_get(bytes.p);
	out->timeline = le64_get(bytes.p + 8);
	out->log = (struct pgoutput_position) { le64_get(bytes.p + 16), le64_get(bytes.p + 24) };
	if (bytes.n == LOG_BYTES) return true;
	const bool has_recopy = le32_get(bytes.p + 32) & STATE_HAS_RECOPY;
	const uint32_t state = le32_get(bytes.p + 32) & ~(uint32_t)STATE_HAS_RECOPY, copy = le32_get(bytes.p + 36);
	const size_t count = le32_get(bytes.p + 72);
	if (count > PUBLICATION_ENTRIES_MAX || count * ENTRY_BYTES > bytes.n - SNAPSHOT_BYTES) return false;
	if ((state == SNAPSHOT_NONE && count == 0 && !has_recopy) || state > SNAPSHOT_DONE || copy > COPY_PARTIAL)
		return false;
	s->state = (enum snapshot_state)state;
	s->copy = (enum copy_state)copy;
	s->table_oid = le64_get(bytes.p + 40);
	s->order_digest = le64_get(bytes.p + 48);
	s->ties = le64_get(bytes.p + 56);
	out->label_digest = le64_get(bytes.p + 64);
	out->entry_count = count;
	struct slice rest = slice_from(bytes, SNAPSHOT_BYTES);
	for (size_t i = 0; i < count; i++, rest = slice_from(rest, ENTRY_BYTES))
		out->entries[i] =
			(struct publication_entry) { le32_get(rest.p), le32_get(rest.p + 4), le32_get(rest.p + 8) };
	if (has_recopy && !recopy_decode(&out->recopy, &rest)) return false;
	buf_append_slice(&s->cursor, rest);
	return true;
}
