/* SPDX-License-Identifier: Apache-2.0 */
/* journal_read — reads entries from the slots of the journal, on a worker. The entries of a group are scattered over
 * the slots. Entries that lie close to each other are fetched with one read. */
#include "log_internal.h"
#include "segments/segment_file.h"

enum { SPAN_BYTES_MAX = 1024 * 1024, SPAN_GAP_MAX = 16 * 1024 };

void fetch_items_push(struct fetch_items *l, uint64_t index, const struct entry_location *location)
{
	array_push(l, (struct fetch_item) { index, location->use, location->offset_div8, location->body_bytes });
}

static uint64_t item_end(const struct fetch_item *i)
{
	return (uint64_t)i->offset_div8 * 8 + entry_bytes(i->body_bytes);
}

/* Returns the end of a read that begins at the first item and includes the next items that lie close to it. */
static uint64_t span_end(const struct fetch_item *items, size_t count)
{
	uint64_t from = (uint64_t)items[0].offset_div8 * 8, end = item_end(&items[0]);
	for (size_t i = 1; i < count; i++) {
		uint64_t at = (uint64_t)items[i].offset_div8 * 8;
		if (items[i].use != items[0].use || at < end || at - end > SPAN_GAP_MAX) break;
		if (item_end(&items[i]) - from > SPAN_BYTES_MAX) break;
		end = item_end(&items[i]);
	}
	return end;
}

enum err fetch_entry(struct fetch *f, uint64_t group, const struct fetch_item *items, size_t count,
	struct entry_head *h, struct slice *entry)
{
	ASSERT(count > 0);
	uint64_t at = (uint64_t)items[0].offset_div8 * 8, n = entry_bytes(items[0].body_bytes);
	bool is_inside = f->use == items[0].use && at >= f->from && at + n <= f->from + f->bytes.n;
	if (!is_inside) {
		uint64_t want = span_end(items, count) - at;
		size_t got = 0;
		buf_clear(&f->bytes);
		f->use = 0;
		struct io_file *file = f->files[(items[0].use - 1) % f->slot_count];
		enum err e = io_file_read(file, at, buf_reserve(&f->bytes, want), want, &got);
		if (e == ERR_IO) {
			/* Read the entry again, without its neighbours. If this fails too, the entry is damaged. */
			got = 0;
			e = io_file_read(file, at, buf_reserve(&f->bytes, n), n, &got);
		}
		if (e == ERR_IO) e = ERR_CORRUPT;
		if (e != OK) return e;
		f->bytes.n = got;
		f->use = items[0].use;
		f->from = at;
	}
	*entry = slice_first(slice_from(buf_slice(&f->bytes), at - f->from), n);
	struct slice in = *entry, body;
	enum err e = entry_next(&in, h, &body);
	if (e != OK || in.n || h->group != group || h->index != items[0].index) return ERR_CORRUPT;
	return OK;
}

enum err fetch_copy_intact(
	const struct fetch *f, const struct segment_place *place, const struct fetch_item *item, struct buf *out)
{
	uint64_t n = entry_bytes(item->body_bytes);
	struct buf bytes = { 0 };
	struct entry_head h;
	uint8_t *p = buf_reserve(&bytes, n);
	enum err e = item->use == 0 ? partial_read(f->io, place->dir, place->group, item->index, p, n)
				    : segment_file_read_rest(f->files[(item->use - 1) % f->slot_count],
					      (uint64_t)item->offset_div8 * 8, p, n);
	bytes.n = n;
	bool is_it = e == OK && entry_head_decode(buf_slice(&bytes), &h) == OK && h.group == place->group &&
		     h.index == item->index && h.body_bytes == item->body_bytes;
	struct slice body = slice_of(bytes.p + ENTRY_HEAD_BYTES, item->body_bytes);
	if (e == OK && (!is_it || !entry_copy_intact(&h, body, out))) e = ERR_CORRUPT;
	buf_deinit(&bytes);
	return e;
}

struct io_file **fetch_files(const struct log *l)
{
	struct io_file **files = mem_alloc(l->journal.slot_count * sizeof(struct io_file *));
	for (uint32_t k = 0; k < l->journal.slot_count; k++) files[k] = l->journal.slots[k].file;
	return files;
}
