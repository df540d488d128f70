/* SPDX-License-Identifier: Apache-2.0 */
#include "former_rows.h"

enum { FORMER_ROW_HEAD_BYTES = 24 };

/* Returns the position of the first row whose group is not lower. */
static size_t former_rows_position(const struct former_rows *t, uint64_t group)
{
	size_t low = 0, high = t->count;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (t->items[middle].group < group)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct former_row *former_rows_find(const struct former_rows *t, uint64_t group)
{
	const size_t i = former_rows_position(t, group);
	return i < t->count && t->items[i].group == group ? &t->items[i] : NULL;
}

void former_rows_add(struct former_rows *t, const struct catalogue_stream *row)
{
	if (former_rows_find(t, row->group)) return;
	const size_t i = former_rows_position(t, row->group);
	array_insert(t, i, (struct former_row) { .group = row->group, .created_ns = row->created_ns });
	buf_append_slice(&t->items[i].account, row->account);
	buf_append_slice(&t->items[i].name, row->name);
}

static void former_row_deinit(struct former_row *r)
{
	buf_deinit(&r->account);
	buf_deinit(&r->name);
}

void former_rows_drop_settled(struct former_rows *t)
{
	size_t kept = 0;
	for (size_t i = 0; i < t->count; i++) {
		if (t->items[i].is_settled)
			former_row_deinit(&t->items[i]);
		else
			t->items[kept++] = t->items[i];
	}
	t->count = kept;
}

struct catalogue_stream former_row_view(const struct former_row *r)
{
	return (struct catalogue_stream) { .group = r->group,
		.created_ns = r->created_ns,
		.account = buf_slice(&r->account),
		.name = buf_slice(&r->name) };
}

void former_rows_encode(const struct former_rows *t, struct buf *out)
{
	for (size_t i = 0; i < t->count; i++) {
		const struct former_row *r = &t->items[i];
		if (r->is_settled) continue;
		buf_append_le64(out, r->group);
		buf_append_le64(out, (uint64_t)r->created_ns);
		buf_append_le32(out, (uint32_t)r->account.n);
		buf_append_le32(out, (uint32_t)r->name.n);
		buf_append_slice(out, buf_slice(&r->account));
		buf_append_slice(out, buf_slice(&r->name));
	}
}

bool former_rows_decode(struct former_rows *t, struct slice in)
{
	while (in.n >= FORMER_ROW_HEAD_BYTES) {
		const size_t account_bytes = le32_get(in.p + 16), name_bytes = le32_get(in.p + 20);
		const struct slice names = slice_from(in, FORMER_ROW_HEAD_BYTES);
		if (names.n < account_bytes + name_bytes || le64_get(in.p) <= CATALOGUE_GROUP) return false;
		former_rows_add(t, &(struct catalogue_stream) { .group = le64_get(in.p),
					   .created_ns = (int64_t)le64_get(in.p + 8),
					   .account = slice_first(names, account_bytes),
					   .name = slice_of(names.p + account_bytes, name_bytes) });
		in = slice_from(names, account_bytes + name_bytes);
	}
	return in.n == 0;
}

void former_rows_deinit(struct former_rows *t)
{
	for (size_t i = 0; i < t->count; i++) former_row_deinit(&t->items[i]);
	array_deinit(t);
}
