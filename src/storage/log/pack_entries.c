/* SPDX-License-Identifier: Apache-2.0 */
/* pack_entries — converts whole entries between the forms of their batch. An unpacked entry has a head of its own, so
 * its readers need not know that it was packed. */
#include "thebes/pack.h"

static struct slice entry_body(struct slice entry, const struct entry_head *h)
{
	return slice_of(entry.p + ENTRY_HEAD_BYTES, h->body_bytes);
}

/* Without the check of the head, which the readers of a plain stream should not pay for again. */
static uint64_t entry_verified_bytes(struct slice entry) { return entry_bytes(le32_get(entry.p + 8)); }

static struct entry_head entry_verified_head(struct slice entry)
{
	struct entry_head h;
	const enum err e = entry_head_decode(entry, &h);
	ASSERT(e == OK && entry_bytes(h.body_bytes) <= entry.n);
	return h;
}

bool entry_is_packed(struct slice entry)
{
	if (!batch_is_packed(slice_from(entry, ENTRY_HEAD_BYTES))) return false;
	return entry_verified_head(entry).kind == ENTRY_COMMAND;
}

void entry_append_packed(struct entry_head *h, struct slice body, struct buf *out)
{
	struct buf packed = { 0 };
	(void)batch_pack(NULL, body, PACK_ALL, &packed);
	entry_append(h, packed.n < body.n ? buf_slice(&packed) : body, out);
	buf_deinit(&packed);
}

static enum err entry_unpack(struct packer *p, struct slice entry, uint64_t seq, struct buf *out)
{
	struct entry_head h = entry_verified_head(entry);
	const size_t at = out->n;
	buf_append(out, entry.p, ENTRY_HEAD_BYTES);
	if (batch_unpack(p, entry_body(entry, &h), seq, out) != OK) {
		out->n = at;
		return ERR_CORRUPT;
	}

	const struct slice body = slice_from(buf_slice(out), at + ENTRY_HEAD_BYTES);
	h.record_count = le32_get(body.p);
	h.seq_last = le64_get(body.p + 8);
	h.body_bytes = (uint32_t)body.n;
	entry_head_write(&h, out->p + at);
	return OK;
}

/* Returns the first entries whose plain forms fit into bytes_max, and at least one. Sets *plain_bytes to their size. */
static struct slice entries_fitting(struct slice entries, uint64_t bytes_max, uint64_t *plain_bytes)
{
	struct slice in = entries;
	for (*plain_bytes = 0; in.n;) {
		const struct entry_head h = entry_verified_head(in);
		const uint64_t bytes =
			entry_bytes(h.kind == ENTRY_COMMAND ? batch_plain_bytes(entry_body(in, &h)) : h.body_bytes);
		if (*plain_bytes && *plain_bytes + bytes > bytes_max) break;
		*plain_bytes += bytes;
		in = slice_from(in, entry_bytes(h.body_bytes));
	}
	return slice_first(entries, entries.n - in.n);
}

static bool entries_have_packed(struct slice in)
{
	for (; in.n; in = slice_from(in, entry_verified_bytes(in)))
		if (entry_is_packed(in)) return true;
	return false;
}

enum err entries_unpack(
	struct packer *p, struct buf *entries, uint64_t seq, uint64_t bytes_max, struct unpacked_entries *out)
{
	const struct slice all = buf_slice(entries);
	struct buf plain = { 0 };
	uint64_t plain_bytes;
	size_t done = 0;
	*out = (struct unpacked_entries) { 0 };
	if (!entries_have_packed(all)) return OK;

	const struct slice fitting = entries_fitting(all, bytes_max, &plain_bytes);
	if (seq == 0) (void)buf_reserve(&plain, plain_bytes);
	while (done < fitting.n) {
		const struct slice in = slice_from(fitting, done);
		const struct slice entry = slice_first(in, entry_verified_bytes(in));
		if (!entry_is_packed(entry))
			buf_append_slice(&plain, entry);
		else if (entry_unpack(p, entry, seq, &plain) != OK)
			break;
		done += entry.n;
	}
	if (done == 0) {
		buf_deinit(&plain);
		return ERR_CORRUPT;
	}

	out->stored_bytes = done;
	if (done < all.n) out->next_index = entry_verified_head(slice_from(all, done)).index;
	buf_deinit(entries);
	*entries = plain;
	return OK;
}
